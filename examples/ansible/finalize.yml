---
# After this playbook, the only way back to the old release is to restore a backup.
- name: Finalize an upgrade of Chronos
  hosts: chronos_nodes:chronos_workers
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Raise the feature level, and remove the hold
      ansible.builtin.import_role:
        name: chronos
        tasks_from: finalize
