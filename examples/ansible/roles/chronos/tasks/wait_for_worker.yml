---
# After a restart, the cluster counts the previous process as connected until its lease expires.
- name: Wait until the worker reports its connection  # noqa: command-instead-of-module
  ansible.builtin.command: systemctl show --value --property=StatusText chronos-worker
  register: chronos_worker_status
  until: "' is connected to ' in chronos_worker_status.stdout"
  retries: "{{ chronos_retries }}"
  delay: 3
  changed_when: false
