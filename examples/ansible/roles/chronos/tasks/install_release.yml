---
# The package restarts the services, and running jobs continue. The caller sets chronos_remedy.
- name: Change the release
  block:
    - name: Replace the package
      block:
        - name: Install the package
          ansible.builtin.import_tasks: install_package.yml

      always:
        # The installation of a package file clears "apt-mark hold".
        - name: Restore apt's hold on the package
          ansible.builtin.dpkg_selections:
            name: chronos
            selection: hold
          register: chronos_apt
          until: not chronos_apt_is_locked | bool
          retries: "{{ chronos_retries }}"
          delay: 3
          when: chronos_release.selection == 'hold'

    # The package restarts only active services, and the previous release may have failed to start.
    - name: Start the services
      ansible.builtin.systemd:
        name: "{{ item }}"
        state: started
      loop: "{{ chronos_services }}"

    - name: Wait until the new worker has connected
      ansible.builtin.import_tasks: wait_for_worker.yml
      when: not ansible_check_mode

    - name: Wait until the host runs the release
      ansible.builtin.import_tasks: check_release.yml

  rescue:
    - name: Stop because the host has not returned
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} did not return with release {{ chronos_release.wanted }}, so no further host was changed. See
          the error above, and "journalctl -u {{ chronos_services | join(' -u ') }}". {{ chronos_remedy }}
