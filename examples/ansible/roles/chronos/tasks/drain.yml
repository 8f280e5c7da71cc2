---
# Prepares one host for maintenance. Use it in a play with "serial: 1" and "any_errors_fatal: true".
- name: Check the names of the variables
  ansible.builtin.import_tasks: check_names.yml

- name: Identify the worker
  ansible.builtin.import_tasks: identify.yml

- name: Check that the cluster is healthy
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_problems }}{{ chronos_host_problems }}"

# A cluster with one voter has no other node to keep it available, so that outage is expected.
- name: Check that the cluster keeps its quorum
  ansible.builtin.assert:
    quiet: true
    that: chronos_cluster.nodes | selectattr('membership', '==', 'voter') | list | length != 2
    fail_msg: The cluster has two voters, and loses its quorum if one of them reboots. Add a third node.
  when: chronos_is_node and chronos_own_node.membership == 'voter'

# If the drain had to stop a job, the command prints its result and exits with 1.
- name: Drain the host
  ansible.builtin.command: chronos {{ item.kind }} drain {{ item.id | quote }} --wait --timeout {{ chronos_drain_timeout | quote }} --output json
  delegate_to: "{{ chronos_contact }}"
  loop: "{{ chronos_drains }}"
  register: chronos_drained
  changed_when: true
  failed_when: chronos_drained.rc != 0 and 'all_ended_by_themselves' not in chronos_drained.stdout
  when: not ansible_check_mode

- name: List the jobs that the drain has stopped
  ansible.builtin.debug:
    msg: "{{ chronos_stops | map(attribute='stdout') | map('from_json') | map(attribute='jobs') | flatten }}"
  vars:
    chronos_stops: "{{ chronos_drained.results | rejectattr('rc', '==', 0) | list }}"
  when: not ansible_check_mode and chronos_stops | length > 0

- name: Check that the host runs no job
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: >-
      {{ chronos_node_problems or ('Jobs are still running on the host.' if chronos_own_worker.running else '') }}
  when: not ansible_check_mode
