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
      {{ chronos_host_problems or chronos_own_alarms | selectattr('name', '==', 'worker_copy') | map(attribute='cause') | join('. ') }}

# The survey has missed a node that did not respond at that time.
- name: Check that the host is in the same cluster as the others
  ansible.builtin.assert:
    quiet: true
    that: chronos_surveyed.id in ['', chronos_cluster.cluster_id]
    fail_msg: "{{ inventory_hostname }} and {{ chronos_seed }} belong to different clusters. {{ chronos_adoption_advice }}"

# Only the cause of an alarm shows whether the certificate is still valid.
- name: Check the certificates
  vars:
    chronos_certificate_alarms: >-
      {{ chronos_own_alarms | selectattr('name', 'in', ['certificate', 'ca_certificate', 'worker_certificate']) | list }}
    chronos_still_valid: ' expires (in|at) [0-9]'
  block:
    - name: Report a certificate that expires soon  # noqa: ignore-errors
      ansible.builtin.fail:
        msg: "A certificate of {{ inventory_hostname }} expires soon. {{ chronos_alarm_problems }}"
      vars:
        chronos_listed_alarms: "{{ chronos_certificate_alarms | selectattr('cause', 'search', chronos_still_valid) | list }}"
      when: chronos_alarm_problems != ''
      ignore_errors: true

    - name: Check that the certificates are valid
      ansible.builtin.assert:
        quiet: true
        that: chronos_alarm_problems == ''
        fail_msg: "A certificate of {{ inventory_hostname }} is invalid. {{ chronos_alarm_problems }}"
      vars:
        chronos_listed_alarms: "{{ chronos_certificate_alarms | rejectattr('cause', 'search', chronos_still_valid) | list }}"

- name: List the drains
  ansible.builtin.import_tasks: list_drains.yml

- name: Report if the host is drained  # noqa: ignore-errors
  ansible.builtin.fail:
    msg: "{{ inventory_hostname }} is drained, and starts no jobs. {{ chronos_undrain_advice }}"
  when: chronos_own_worker.state == 'draining' or chronos_own_node.draining | default(false)
  ignore_errors: true  # A drain can be intended.
