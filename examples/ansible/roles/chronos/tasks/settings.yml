---
# A host whose service is running gets its new settings later, from restart.yml.
- name: Create the directory of the settings
  ansible.builtin.file:
    path: /etc/chronos
    state: directory
    mode: "0755"

# A setting can contain a password. This is a separate task, because a new mode needs no restart.
- name: Hide the existing settings from other users
  ansible.builtin.file:
    path: /etc/chronos/chronos.yaml
    group: chronos
    mode: "0640"
  when: "'unconfigured' not in chronos_host.stdout_lines"

- name: Write the settings, or compare those of a running host
  ansible.builtin.copy:
    content: "{{ chronos_settings_text }}"
    dest: /etc/chronos/chronos.yaml
    group: chronos
    mode: "0640"
    validate: "{{ chronos_validation }}"
  check_mode: "{{ ansible_check_mode or 'serving' in chronos_host.stdout_lines }}"
  diff: false  # A setting can contain a password.
  register: chronos_written
  changed_when: chronos_written.changed or 'interrupted' in chronos_host.stdout_lines

- name: Start the services of a host that has joined
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: true
    state: "{{ 'restarted' if chronos_written.changed and 'serving' not in chronos_host.stdout_lines else 'started' }}"
  loop: "{{ chronos_services }}"
  when: "'joined' in chronos_host.stdout_lines"
