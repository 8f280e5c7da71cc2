---
# Waits until the host has returned from a restart, and its node has caught up.
- name: Wait until the host is back
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_host_problems }}"

- name: Note the end of the log
  ansible.builtin.set_fact:
    chronos_log_end: "{{ chronos_cluster.commit_index }}"
  when: chronos_is_node

- name: Wait until the node has caught up
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: >-
      {{ 'The node has not caught up. See "journalctl -u chronos".'
         if chronos_own_node.applied_index | default(0) < chronos_log_end | int else '' }}
  when: chronos_is_node
