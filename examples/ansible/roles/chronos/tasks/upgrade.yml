---
# Upgrades one host to chronos_package. Use it in a play with "serial: 1" and "any_errors_fatal: true".
- name: Check that the host can be upgraded
  ansible.builtin.import_tasks: check_upgrade.yml

- name: Upgrade the host
  when: chronos_release.change == 'upgrade'
  block:
    - name: Identify the worker
      ansible.builtin.import_tasks: identify.yml

    - name: Check that the cluster is healthy
      ansible.builtin.import_tasks: wait.yml
      vars:
        chronos_awaited: "{{ chronos_problems }}{{ chronos_host_problems }}"

    # The cluster has become healthy after the survey, which therefore lacks the feature level.
    - name: Check the feature level again
      ansible.builtin.include_tasks: check_level.yml
      when: chronos_members | length == 0

    - name: Back up the cluster before its first node is upgraded
      ansible.builtin.command:
        argv: [chronos, backup, create, "{{ chronos_backup_dir }}/before-upgrade.backup", --force]
      changed_when: true
      when: chronos_is_node and chronos_members | map(attribute='version') | unique | length == 1

    - name: Hold the feature level
      ansible.builtin.import_tasks: hold.yml
      when: chronos_is_node

    - name: Install the newer package
      ansible.builtin.import_tasks: install_release.yml
      vars:
        chronos_remedy: >-
          Fix the cause and repeat the run, or go back with downgrade.yml and the package of {{ chronos_release.installed }}.
