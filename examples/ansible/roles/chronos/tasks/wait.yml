---
# Reads the cluster's status until the text chronos_awaited is empty. If it does not become empty, the host fails.
- name: Wait for the cluster
  ansible.builtin.command: chronos status --timeout 3s --output json
  delegate_to: "{{ chronos_contact }}"
  register: chronos_status
  until: chronos_awaited | trim == ''
  retries: "{{ chronos_retries }}"
  delay: 3
  throttle: 5  # By default, sshd accepts 10 sessions on a connection.
  changed_when: false
  check_mode: false
  ignore_unreachable: true
  ignore_errors: true  # The next task reports the cause.

- name: Stop if the cluster is unhealthy
  ansible.builtin.assert:
    quiet: true
    that: chronos_awaited | trim == ''
    fail_msg: "{{ chronos_awaited | trim }}"
