---
# The command also prints the id if it fails because a crontab has a problem.
- name: Read the worker's id
  ansible.builtin.command: chronos cron status --output json
  register: chronos_local
  changed_when: false
  failed_when: chronos_local.stdout == ''
  check_mode: false
