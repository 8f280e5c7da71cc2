---
# Ends the maintenance that drain.yml has started.
- name: Wait for the host, and undrain it
  block:
    - name: Wait for the host
      ansible.builtin.import_tasks: wait_for_host.yml

    - name: Check the other nodes
      ansible.builtin.import_tasks: check_nodes.yml

    # The drain that began first ends last, so that its report of lost ticks covers the whole maintenance.
    - name: Undrain the host
      ansible.builtin.command: chronos {{ item.kind }} undrain {{ item.id | quote }}
      delegate_to: "{{ chronos_contact }}"
      loop: "{{ chronos_drains | reverse | list }}"
      register: chronos_undrained
      changed_when: true

  rescue:
    - name: Report that the host stays drained
      ansible.builtin.import_tasks: fail_drained.yml

- name: List the ticks that the drain has prevented
  ansible.builtin.debug:
    msg: "{{ chronos_reports }}"
  vars:
    chronos_reports: "{{ chronos_undrained.results | map(attribute='stderr_lines') | flatten }}"
  when: not ansible_check_mode and chronos_reports | length > 0

- name: Wait until the cluster is healthy
  ansible.builtin.import_tasks: wait.yml
  vars:
    chronos_awaited: "{{ chronos_problems }}"
