---
# Ends the maintenance that drain.yml has started.
- name: Wait until the host is back
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_node_problems or chronos_host_problems }}"

- name: Note the end of the log
  ansible.builtin.set_fact:
    chronos_log_end: "{{ chronos_cluster.commit_index }}"
  when: chronos_is_node

- name: Wait until the node has caught up
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: >-
      {{ 'The node has not caught up.' if chronos_own_node.applied_index | default(0) < chronos_log_end | int else '' }}
  when: chronos_is_node

- name: Undrain the host
  ansible.builtin.command: chronos {{ item.kind }} undrain {{ item.id | quote }}
  delegate_to: "{{ chronos_contact }}"
  loop: "{{ chronos_drains }}"
  changed_when: true

- name: Wait until the cluster is healthy
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_problems }}"
