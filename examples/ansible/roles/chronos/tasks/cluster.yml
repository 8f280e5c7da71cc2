---
# Sets chronos_seed to a node of the cluster. Every node of the inventory is asked, also with --limit, so that a
# reinstalled first node cannot create a second cluster.
- name: Ask the nodes for their cluster
  ansible.builtin.shell: test -e /etc/chronos/chronos.yaml.started || exit 100; chronos status --output json
  delegate_to: "{{ item }}"
  loop: "{{ groups.chronos_nodes }}"
  run_once: true
  register: chronos_survey
  changed_when: false
  failed_when: false
  ignore_unreachable: true
  ignore_errors: true  # Otherwise, run_once stops the play at an unreachable node, despite ignore_unreachable.
  check_mode: false

- name: Choose a node
  ansible.builtin.set_fact:
    chronos_seed: "{{ chronos_answers[0].item | default(groups.chronos_nodes[0]) }}"
    chronos_members: "{{ (chronos_answers[0].stdout | from_json).nodes if chronos_answers else [] }}"
    chronos_is_new: "{{ chronos_reached | selectattr('rc', '==', 100) | list | length == groups.chronos_nodes | length }}"
  vars:
    chronos_reached: "{{ chronos_survey.results | selectattr('rc', 'defined') | list }}"
    chronos_answers: "{{ chronos_reached | selectattr('rc', '==', 0) | list }}"
  run_once: true

- name: Check that the cluster is available, or can be created
  ansible.builtin.assert:
    quiet: true
    that: chronos_members | length > 0 or (chronos_is_new and chronos_seed in ansible_play_batch)
    fail_msg: >-
      No node reports a working cluster. If there is a cluster, run "chronos status" on its nodes. To create a cluster,
      make all nodes reachable, and include {{ chronos_seed }} in the run.
  run_once: true

- name: Create the cluster
  when: chronos_is_new and inventory_hostname == chronos_seed and not ansible_check_mode
  any_errors_fatal: true
  block:
    - name: Set up the first node
      ansible.builtin.command:
        argv: [chronos, setup, first, --edition, "2", --address, "{{ chronos_address }}",
               --users, "{{ chronos_users | join(',') }}", --output, json]
      register: chronos_first
      changed_when: chronos_first.rc == 0 and (chronos_first.stdout | from_json).changed

    - name: Start the first node
      ansible.builtin.systemd:
        name: "{{ item }}"
        enabled: true
        state: started
      loop: "{{ chronos_services }}"
