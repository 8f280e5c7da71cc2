---
# The services of a joined host may have been started since the first survey.
- name: Find the cluster
  ansible.builtin.import_tasks: survey.yml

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
        cmd: >-
          chronos setup first {{ chronos_edition_option }} --address {{ chronos_address | quote }}
          --users {{ chronos_users | join(',') | quote }} --output json
      register: chronos_first
      changed_when: chronos_first.rc == 0 and (chronos_first.stdout | from_json).changed

    - name: Start the first node
      ansible.builtin.systemd:
        name: "{{ item }}"
        enabled: true
        state: started
      loop: "{{ chronos_services }}"
