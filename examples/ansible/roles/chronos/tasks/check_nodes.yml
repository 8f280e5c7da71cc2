---
- name: Wait until all nodes are up
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_node_problems }}"
