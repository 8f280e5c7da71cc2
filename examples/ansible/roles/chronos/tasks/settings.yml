---
# Running nodes get new settings one at a time. A setting that breaks a node therefore reaches no other node.
- name: Create the directory of the settings
  ansible.builtin.file:
    path: /etc/chronos
    state: directory
    mode: "0755"

- name: Write the settings, or compare those of a running node
  ansible.builtin.copy:
    content: "{{ chronos_settings_text }}"
    dest: /etc/chronos/chronos.yaml
    mode: "0644"
    validate: "{{ chronos_validation }}"
  check_mode: "{{ ansible_check_mode or 'serving' in chronos_host.stdout_lines }}"
  register: chronos_written

- name: Start the services of a host that has joined
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: true
    state: "{{ 'restarted' if chronos_written.changed and 'serving' not in chronos_host.stdout_lines else 'started' }}"
  loop: "{{ chronos_services }}"
  when: "'joined' in chronos_host.stdout_lines"

# Ansible runs one inclusion after the other, and each of them applies to one node.
- name: Restart the running nodes with their new settings
  ansible.builtin.include_tasks: restart_node.yml
  loop: "{{ groups.chronos_nodes }}"
  loop_control:
    loop_var: chronos_restarting
  when:
    - chronos_restarting == inventory_hostname
    - chronos_written.changed
    - "'serving' in chronos_host.stdout_lines"
    - not ansible_check_mode
