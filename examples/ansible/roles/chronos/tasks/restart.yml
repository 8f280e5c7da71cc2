---
# Gives running hosts their new settings. If one of them does not return, the play stops for all hosts.
- name: Restart with new settings
  any_errors_fatal: true
  block:
    - name: Identify the worker
      ansible.builtin.import_tasks: identify.yml

    - name: Check the nodes
      ansible.builtin.import_tasks: check_nodes.yml
      when: chronos_is_node

    - name: Write the settings
      ansible.builtin.copy:
        content: "{{ chronos_settings_text }}"
        dest: /etc/chronos/chronos.yaml
        mode: "0644"
        validate: "{{ chronos_validation }}"
      diff: false

    - name: Restart the services
      ansible.builtin.systemd:
        name: "{{ item }}"
        state: restarted
      loop: "{{ chronos_services }}"

    - name: Wait until the host is back
      ansible.builtin.import_tasks: wait.yml
      vars:
        chronos_awaited: "{{ chronos_host_problems }}"
