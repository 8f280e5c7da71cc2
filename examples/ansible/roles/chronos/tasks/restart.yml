---
# Gives running hosts their new settings. If one of them does not return, it gets its previous settings back, so that the
# next run tries the same host again. The play then stops for all hosts.
- name: Prepare the restart
  any_errors_fatal: true
  block:
    - name: Identify the worker
      ansible.builtin.import_tasks: identify.yml

    - name: Check the nodes
      ansible.builtin.import_tasks: check_nodes.yml
      when: chronos_is_node

    - name: Read the previous settings
      ansible.builtin.slurp:
        src: /etc/chronos/chronos.yaml
      register: chronos_previous
      no_log: true  # A setting can contain a password.

    # If this run is interrupted, the next one finds no difference in the settings, but must still restart the host.
    - name: Record that the host needs a restart
      ansible.builtin.file:
        path: "{{ chronos_restart_marker }}"
        state: touch
        mode: "0644"

    - name: Write the settings
      ansible.builtin.copy:
        content: "{{ chronos_settings_text }}"
        dest: /etc/chronos/chronos.yaml
        group: chronos
        mode: "0640"
        validate: "{{ chronos_validation }}"
      diff: false

- name: Restart with new settings
  block:
    - name: Restart the services
      ansible.builtin.systemd:
        name: "{{ item }}"
        state: restarted
      loop: "{{ chronos_services }}"

    - name: Wait until the new worker has connected
      ansible.builtin.import_tasks: wait_for_worker.yml

    - name: Wait until the host is back
      ansible.builtin.import_tasks: wait.yml
      vars:
        chronos_awaited: "{{ chronos_host_problems }}"

  rescue:
    - name: Restore the previous settings
      ansible.builtin.copy:
        content: "{{ chronos_previous.content | b64decode }}"
        dest: /etc/chronos/chronos.yaml
        group: chronos
        mode: "0640"
      diff: false
      register: chronos_restored

    - name: Restart the services with the previous settings  # noqa: command-instead-of-module
      ansible.builtin.shell: |
        systemctl reset-failed {{ chronos_services | join(' ') }}
        systemctl restart {{ chronos_services | join(' ') }}
      changed_when: true
      failed_when: false  # The next task must stop the play.

- name: Record that the host was restarted
  ansible.builtin.file:
    path: "{{ chronos_restart_marker }}"
    state: absent

- name: Stop if the host has not returned
  ansible.builtin.assert:
    quiet: true
    that: chronos_restored is undefined
    fail_msg: >-
      The host did not return with its new settings, and has its previous settings again. See
      "journalctl -u {{ chronos_services | join(' -u ') }}".
  any_errors_fatal: true
