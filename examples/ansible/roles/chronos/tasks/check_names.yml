---
# Ansible ignores a variable that nothing reads, so a misspelled option would silently keep its default.
- name: Check the names of the variables
  ansible.builtin.assert:
    quiet: true
    that: chronos_unknown | length == 0
    fail_msg: >-
      The role does not accept {{ chronos_unknown | join(', ') }}. Correct the name, or give a variable of your own another
      prefix. The role's variables are {{ chronos_options | join(', ') }}.
  any_errors_fatal: true

- name: Check that stopped entries are not meant to start
  ansible.builtin.assert:
    quiet: true
    that: chronos_stopped_entries_fatal | bool
    fail_msg: >-
      chronos_stopped_entries_fatal must not be false, because the role never starts stopped crontab entries. Remove the
      variable.
  any_errors_fatal: true

- name: Check that a patch night is not meant to upgrade Chronos
  ansible.builtin.assert:
    quiet: true
    that: chronos_patch_keeps_release | bool
    fail_msg: >-
      chronos_patch_keeps_release must not be false, because a patch night has no backup and no way back. Remove the
      variable, and upgrade Chronos with upgrade.yml.
  any_errors_fatal: true
