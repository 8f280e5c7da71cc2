---
# Raises the feature level, and removes the hold from the nodes.
- name: Check the names of the variables
  ansible.builtin.import_tasks: check_names.yml

# A hold that stayed behind would make downgrade.yml assume the old level.
- name: Check that the run includes all nodes
  ansible.builtin.assert:
    quiet: true
    that: groups.chronos_nodes | reject('in', ansible_play_batch) | list | length == 0
    fail_msg: The upgrade is finalized for all nodes at once. Repeat the run without --limit.

- name: Find the cluster
  ansible.builtin.import_tasks: survey.yml

- name: Raise the feature level
  when: inventory_hostname == ansible_play_batch[0]
  block:
    - name: Check that all nodes are up, and have the same release
      ansible.builtin.import_tasks: wait.yml
      vars:
        chronos_contact: "{{ chronos_seed }}"
        chronos_awaited: >-
          {{- chronos_node_problems -}}
          {%- if chronos_cluster.nodes | default([]) | map(attribute='version') | unique | length > 1 -%}
            {%- for node in chronos_cluster.nodes -%}
              Node {{ node.id }} at {{ node.client_address }} has release {{ node.version ~ '. ' }}
            {%- endfor -%}
            Complete the upgrade with upgrade.yml.
          {%- endif -%}

    # A repetition must not replace the last backup that the old release can restore.
    - name: Back up the cluster
      ansible.builtin.command:
        argv: [chronos, backup, create, "{{ chronos_backup_dir }}/before-finalize.backup", --force]
      delegate_to: "{{ chronos_seed }}"
      changed_when: true
      when: chronos_cluster.nodes | selectattr('hold_level') | list | length > 0

    - name: Finalize the upgrade
      ansible.builtin.command: chronos cluster finalize --output json
      delegate_to: "{{ chronos_seed }}"
      register: chronos_finalized
      changed_when: chronos_finalized.rc == 0 and (chronos_finalized.stdout | from_json).changed

- name: Remove the hold
  ansible.builtin.file:
    path: "{{ chronos_hold_file }}"
    state: absent

- name: Reload the units
  ansible.builtin.systemd:
    daemon_reload: true
