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

# The drain that began first ends last, so that its report of lost ticks covers the whole maintenance.
- name: Undrain the host
  ansible.builtin.command: chronos {{ item.kind }} undrain {{ item.id | quote }}
  delegate_to: "{{ chronos_contact }}"
  loop: "{{ chronos_drains | reverse | list }}"
  register: chronos_undrained
  changed_when: true

- name: List the ticks that the drain has prevented
  ansible.builtin.debug:
    msg: "{{ chronos_reports }}"
  vars:
    chronos_reports: "{{ chronos_undrained.results | map(attribute='stderr_lines') | flatten }}"
  when: not ansible_check_mode and chronos_reports | length > 0

- name: Wait until the cluster is healthy
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_problems }}"
