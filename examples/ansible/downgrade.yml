---
# The order is the reverse of upgrade.yml, so that the host at which an upgrade has failed is repaired first.
- name: Return to the older chronos_package, one host at a time
  hosts: chronos_nodes:chronos_workers
  become: true
  gather_facts: false
  order: reverse_inventory
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Downgrade the host
      ansible.builtin.import_role:
        name: chronos
        tasks_from: downgrade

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
