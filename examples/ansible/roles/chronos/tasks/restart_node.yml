---
- name: Restart one node
  any_errors_fatal: true
  block:
    - name: Wait until all nodes are up
      ansible.builtin.import_tasks: wait.yml
      vars:
        chronos_awaited: "{{ chronos_node_problems }}"

    - name: Write the node's settings
      ansible.builtin.copy:
        content: "{{ chronos_settings_text }}"
        dest: /etc/chronos/chronos.yaml
        mode: "0644"
        validate: "{{ chronos_validation }}"

    - name: Restart the services
      ansible.builtin.systemd:
        name: "{{ item }}"
        state: restarted
      loop: "{{ chronos_services }}"

    - name: Wait until the node is back
      ansible.builtin.import_tasks: wait.yml
      vars:
        chronos_awaited: "{{ chronos_node_problems }}"
