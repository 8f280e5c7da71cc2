---
- name: Check that no host has become unreachable during its maintenance
  ansible.builtin.import_tasks: check_earlier.yml
  vars:
    chronos_remedy: >-
      It may still be drained. Repair it, and end the drain with the commands that were announced above. Then repeat the
      run, with --limit for that host and the remaining ones.
