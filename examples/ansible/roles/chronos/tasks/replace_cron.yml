---
# On a terminal, "cron enable" shows its plan and asks for confirmation. These tasks take the place of that review.
# Cron may have been stopped on purpose, as on a standby. A host that has no cron package is not affected.
- name: Check that the handover starts no stopped entries  # noqa: ignore-errors
  ansible.builtin.assert:
    quiet: true
    that: chronos_cron.mode == 'mirror' or chronos_cron.cron_runs or 'cron' not in chronos_host.stdout_lines
    fail_msg: >-
      Cron is stopped on {{ inventory_hostname }}, and replacing it starts its entries.
      {{ 'If they should run, start cron, or run "chronos cron enable" there. Otherwise,' if chronos_stopped_entries_fatal | bool
         else 'The run continues, because chronos_stopped_entries_fatal is false. If they should not run, run '
              '"chronos cron disable && systemctl disable --now cron" there, and' }} set chronos_replace_cron to false for this host.
  ignore_errors: "{{ not chronos_stopped_entries_fatal | bool }}"

- name: Take over the crontabs
  ansible.builtin.command: chronos cron enable {{ '--dry-run' if ansible_check_mode else '--yes' }} --output json
  register: chronos_handover
  changed_when: chronos_handover.rc == 0 and (chronos_handover.stdout | from_json).changed
  check_mode: false

- name: Show the notes and warnings of the handover  # noqa: no-handler
  ansible.builtin.debug:
    msg: "{{ chronos_handover.stderr_lines | select | list }}"
  when: chronos_handover.changed
