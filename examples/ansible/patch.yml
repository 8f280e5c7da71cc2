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
        # A repository can offer a newer Chronos. Only upgrade.yml installs it with a backup and a way back.
        - name: Install the updates
          block:
            - name: Exclude Chronos
              ansible.builtin.copy:
                content: "Package: chronos\nPin: version *\nPin-Priority: -1\n"
                dest: /etc/apt/preferences.d/chronos-patch
                mode: "0644"

            - name: Upgrade the system's packages
              ansible.builtin.apt:
                update_cache: true
                upgrade: safe
              register: chronos_apt
              until: not chronos_apt_is_locked | bool
              retries: "{{ chronos_retries }}"
              delay: 3

          always:
            - name: End the exclusion
              ansible.builtin.file:
                path: /etc/apt/preferences.d/chronos-patch
                state: absent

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

# Each host checks its predecessors, so only the last host is left. With ansible-core 2.14, an unreachable host
# ends the run before this play.
- name: Report if the last host has become unreachable
  hosts: chronos_nodes:chronos_workers
  gather_facts: false
  tasks:
    - name: Check the hosts  # noqa: run-once[task]
      ansible.builtin.import_role:
        name: chronos
        tasks_from: check_patched
      run_once: true
