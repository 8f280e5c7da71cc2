---
# Checks that the host is in the cluster, and that its services run the installed release.
- name: Identify the worker
  ansible.builtin.import_tasks: identify.yml

- name: Wait for the host
  ansible.builtin.import_tasks: wait_for_host.yml

- name: Read the installed release
  ansible.builtin.command: chronos version --output json
  register: chronos_program
  changed_when: false
  check_mode: false

- name: Wait until the cluster reports that release
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_version: "{{ (chronos_program.stdout | from_json).version }}"
    chronos_running: "{{ ([chronos_own_node] if chronos_is_node else []) + [chronos_own_worker] }}"
    chronos_awaited: >-
      {{ chronos_host_problems or ('' if chronos_running | map(attribute='version') | unique | list == [chronos_version] else
         '%s does not run the installed release %s. There, run "systemctl restart %s".'
         % (inventory_hostname, chronos_version, chronos_services | join(' '))) }}
