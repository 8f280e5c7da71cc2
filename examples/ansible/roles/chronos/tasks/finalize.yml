---
# Raises the feature level, and removes the hold from the nodes.
- name: Check the names of the variables
  ansible.builtin.import_tasks: check_names.yml

# A hold that stayed behind would make downgrade.yml assume the old level.
- name: Check that the run includes all nodes
  ansible.builtin.assert:
    quiet: true
    that: groups.chronos_nodes | reject('in', ansible_play_batch) | list | length == 0
    fail_msg: The upgrade is finalized for all nodes at once. Repeat the run without --limit, or with "--limit chronos_nodes".

- name: Find the cluster
  ansible.builtin.import_tasks: survey.yml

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
  when: inventory_hostname == ansible_play_batch[0]

- name: Read the installed release
  ansible.builtin.command: chronos version --output json
  register: chronos_program
  changed_when: false
  check_mode: false

# If the new release turns out to fail on a worker host, the way back must still be open.
- name: Check that the worker hosts have the release of the nodes
  ansible.builtin.assert:
    quiet: true
    that: chronos_version == chronos_node_version
    fail_msg: >-
      {{ inventory_hostname }} has release {{ chronos_version }}, but the nodes have {{ chronos_node_version }}. Complete the
      upgrade with upgrade.yml, or finalize it regardless with "--limit chronos_nodes".
  vars:
    chronos_version: "{{ (chronos_program.stdout | from_json).version }}"
    chronos_node_version: "{{ (hostvars[chronos_seed].chronos_program.stdout | from_json).version }}"
  when: not chronos_is_node

- name: Raise the feature level
  when: inventory_hostname == ansible_play_batch[0]
  block:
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
  when: chronos_is_node

- name: Reload the units
  ansible.builtin.systemd:
    daemon_reload: true
  when: chronos_is_node
