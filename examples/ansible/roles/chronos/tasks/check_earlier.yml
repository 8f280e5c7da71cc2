---
# Despite any_errors_fatal, Ansible continues with the next host if one is unreachable. The caller sets chronos_remedy.
- name: Check that no earlier host has become unreachable
  ansible.builtin.assert:
    quiet: true
    that: chronos_lost | length == 0
    fail_msg: "{{ chronos_lost | join(', ') }} has become unreachable, so no further host was changed. {{ chronos_remedy }}"
  vars:
    chronos_lost: "{{ ansible_play_hosts_all | reject('in', ansible_play_hosts) | list }}"
