---
- name: Identify the worker
  ansible.builtin.import_tasks: identify.yml

- name: Check that the worker has no clone
  ansible.builtin.assert:
    quiet: true
    that: chronos_namesakes | length == 1
    fail_msg: >-
      The hosts {{ chronos_namesakes | join(' and ') }} have the same worker id, {{ chronos_worker_id }}. Give the copy
      its own host name, and run "chronos host repair-clone" there.
  vars:
    chronos_namesakes: >-
      {{ ansible_play_batch | map('extract', hostvars) | selectattr('chronos_local.stdout', 'defined')
         | selectattr('chronos_local.stdout', 'contains', chronos_worker_id | to_json) | map(attribute='inventory_hostname') | list }}

# The alarm also reveals a clone whose original is not part of this run.
- name: Wait until the cluster has the host
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: >-
      {{ chronos_host_problems or chronos_cluster.active_alarms | selectattr('name', '==', 'worker_copy')
         | selectattr('subject.id', '==', chronos_worker_id) | map(attribute='cause') | join('. ') }}
