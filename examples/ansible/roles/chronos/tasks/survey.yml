---
# Sets chronos_seed to a node of the cluster. Every node of the inventory is asked, also with --limit, so that a
# reinstalled first node cannot create a second cluster. If no node responds, chronos_members is empty.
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

- name: Evaluate the responses
  vars:
    chronos_reached: "{{ chronos_survey.results | selectattr('rc', 'defined') | list }}"
    chronos_answers: "{{ chronos_reached | selectattr('rc', '==', 0) | list }}"
    chronos_views: "{{ chronos_answers | map(attribute='stdout') | map('from_json') | list }}"
    chronos_ids: "{{ chronos_views | map(attribute='cluster_id') | list }}"
  block:
    - name: Check that the nodes are in one cluster
      ansible.builtin.assert:
        quiet: true
        that: chronos_ids | unique | length <= 1
        fail_msg: >-
          The nodes belong to different clusters:
          {% for id in chronos_ids %}{{ chronos_answers[loop.index0].item }} to {{ id }}{{ '.' if loop.last else ', ' }}{% endfor %}
          {{ chronos_adoption_advice }}
      run_once: true

    - name: Choose a node
      ansible.builtin.set_fact:
        chronos_seed: "{{ chronos_answers[0].item if chronos_answers else groups.chronos_nodes[0] }}"
        chronos_members: "{{ chronos_views[0].nodes if chronos_views else [] }}"
        chronos_is_new: "{{ chronos_reached | selectattr('rc', '==', 100) | list | length == groups.chronos_nodes | length }}"
        chronos_surveyed:
          id: "{{ chronos_ids[0] if chronos_ids else '' }}"
          level: "{{ chronos_views[0].feature_level if chronos_views else 0 }}"
      run_once: true
