---
# Ends the maintenance that drain.yml has started.
- name: Wait until the host is back
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_node_problems or chronos_host_problems }}"

- name: Undrain the host
  ansible.builtin.command: chronos {{ item.kind }} undrain {{ item.id | quote }}
  delegate_to: "{{ chronos_contact }}"
  loop: "{{ chronos_drains }}"
  changed_when: true

- name: Wait until the cluster is healthy
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_problems }}"
