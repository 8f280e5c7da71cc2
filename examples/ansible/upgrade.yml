---
- name: Check all hosts before one of them is changed
  hosts: chronos_nodes:chronos_workers
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the host
      ansible.builtin.import_role:
        name: chronos
        tasks_from: check_upgrade

# The feature level is held until finalize.yml has run. Until then, downgrade.yml can go back.
- name: Upgrade Chronos to chronos_package, one host at a time
  hosts: chronos_nodes:chronos_workers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Upgrade the host
      ansible.builtin.import_role:
        name: chronos
        tasks_from: upgrade

# This play also checks the hosts that an earlier, failed run has changed.
- name: Check that all hosts run the release
  hosts: chronos_nodes:chronos_workers
  become: true
  gather_facts: false
  tasks:
    - name: Check the host
      ansible.builtin.import_role:
        name: chronos
        tasks_from: check_release
