---
# Returns one host to the older chronos_package. Use it in a play with "serial: 1" and "any_errors_fatal: true".
# The new release may be the reason for going back, so neither alarms nor a failure of this host are an obstacle.
- name: Examine the package
  ansible.builtin.import_tasks: package.yml

- name: Check that the package is not newer
  ansible.builtin.assert:
    quiet: true
    that: chronos_release.change != 'upgrade'
    fail_msg: >-
      {{ inventory_hostname }} has release {{ chronos_release.installed }}, but chronos_package is {{ chronos_release.wanted }}.
      Set the variable to the package of the old release.

- name: Downgrade the host
  when: chronos_release.change == 'downgrade'
  block:
    - name: Find the cluster
      ansible.builtin.import_tasks: survey.yml

    # finalize.yml removes this file, so it shows the feature level if no node responds.
    - name: Read the hold  # noqa: command-instead-of-module
      ansible.builtin.command: sed -n 's/.*HOLD_LEVEL=//p' {{ chronos_hold_file }}
      register: chronos_hold
      changed_when: false
      failed_when: false
      check_mode: false

    # Release 0.N supports the feature levels up to N.
    - name: Check that the old release can read the data
      ansible.builtin.assert:
        quiet: true
        that: chronos_level | int > 0 and chronos_release.wanted is version('0.' ~ chronos_level, '>=')
        fail_msg: >-
          {{ 'The cluster has feature level %s, which release %s does not support. The only way back is to restore a backup. '
             'See "Downgrade" in docs/operations/upgrade.md.' % (chronos_level, chronos_release.wanted) if chronos_level | int > 0
             else 'No node responds, and %s has no hold, so the feature level is unknown. Start the nodes, or first go back '
                  'on those that have a hold, with --limit.' % inventory_hostname }}
      vars:
        chronos_level: "{{ chronos_surveyed.level | int or chronos_hold.stdout | int }}"

    - name: Let the old release read the settings
      ansible.builtin.shell: |
        set -e
        old=$(mktemp -d -p {{ chronos_package_copy | dirname }})
        trap 'rm -r "$old"' EXIT
        dpkg-deb --extract {{ chronos_package_copy | quote }} "$old"
        "$old"/usr/bin/{{ chronos_validation % '/etc/chronos/chronos.yaml' }} >/dev/null
      register: chronos_validated
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Check that the old release accepts the settings
      ansible.builtin.assert:
        quiet: true
        that: chronos_validated.rc == 0
        fail_msg: >-
          Release {{ chronos_release.wanted }} would not start on {{ inventory_hostname }}: {{ chronos_validated.stderr }}.
          Correct chronos_settings, and run site.yml first.

    - name: Check that the restart of a working node keeps the quorum
      ansible.builtin.import_tasks: wait.yml
      vars:
        # From ansible-core 2.19 on, this is also evaluated for a host that skips the block, and so the survey.
        chronos_contact: "{{ chronos_seed | default(groups.chronos_nodes[0]) }}"
        chronos_awaited: >-
          {{ chronos_node_problems if not chronos_cluster.leader_id | default(0) or chronos_own_node.is_alive | default(false) else '' }}
      when: chronos_members | length > 0

    - name: Install the older package
      ansible.builtin.import_tasks: install_release.yml
      vars:
        chronos_remedy: Fix the cause, and repeat the run.
