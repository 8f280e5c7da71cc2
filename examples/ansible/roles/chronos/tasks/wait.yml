---
# Reads the cluster's status until the text chronos_awaited is empty. If it does not become empty, the host fails.
# The next task reports the cause. The first one must not fail, because Ansible would print the whole status.
- name: Wait for the cluster
  ansible.builtin.command: chronos status --timeout 3s --output json
  delegate_to: "{{ chronos_contact }}"
  register: chronos_status
  until: chronos_awaited | trim == '' or chronos_status.attempts > chronos_retries | int
  retries: "{{ chronos_retries | int + 1 }}"
  delay: 3
  throttle: 5  # By default, sshd accepts 10 sessions on a connection.
  changed_when: false
  failed_when: false
  check_mode: false
  ignore_unreachable: true

- name: Stop if the cluster is unhealthy
  ansible.builtin.assert:
    quiet: true
    that: chronos_awaited | trim == ''
    fail_msg: "{{ chronos_awaited | trim }}"
