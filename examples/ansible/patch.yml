---
# If a step fails, the host stays drained, and no other host is touched.
- name: Patch and reboot the hosts, one at a time
  hosts: chronos_nodes:chronos_workers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Check the cluster, and drain the host
      ansible.builtin.import_role:
        name: chronos
        tasks_from: drain

    - name: Patch the host
      block:
        - name: Upgrade the system's packages
          ansible.builtin.apt:
            update_cache: true
            upgrade: safe
          register: chronos_apt
          until: not chronos_apt_is_locked | bool
          retries: "{{ chronos_retries }}"
          delay: 3

        - name: Check that no node has failed in the meantime
          ansible.builtin.import_role:
            name: chronos
            tasks_from: check_nodes

        - name: Reboot
          ansible.builtin.reboot:

      rescue:
        - name: Report that the host stays drained
          ansible.builtin.import_role:
            name: chronos
            tasks_from: fail_drained

    - name: Wait for the host, and undrain it
      ansible.builtin.import_role:
        name: chronos
        tasks_from: undrain
