---
- name: Check the names of the variables
  ansible.builtin.import_tasks: check_names.yml

- name: Check the variables
  ansible.builtin.assert:
    quiet: true
    that:
      - groups.chronos_nodes | default([]) | length > 0
      - chronos_is_node != (inventory_hostname in groups.chronos_workers | default([]))
      - not chronos_is_node or chronos_address != ''
      - chronos_users is not string
      - chronos_settings.node.listen is undefined
      - chronos_settings.node.data_dir is undefined
      - chronos_settings.worker.users is undefined
      - chronos_notifiers is mapping
    fail_msg: >-
      Put each host into either chronos_nodes or chronos_workers, and give each node a chronos_address. chronos_users
      is a list. chronos_notifiers is a dictionary, and each variable that it uses must be defined. chronos_settings
      cannot set node.listen, node.data_dir or worker.users.

- name: Examine the host
  ansible.builtin.shell: |
    if command -v chronos >/dev/null; then echo installed; fi
    if {{ chronos_is_unfinished }}; then echo unfinished; fi
    if test -e {{ '/etc/chronos/chronos.yaml.started' if chronos_is_node else '/var/lib/chronos-worker/pki/machine.crt' }}
    then
      echo joined
      if systemctl is-active --quiet {{ chronos_services[0] }}; then echo serving; fi
    fi
    if test -e /etc/chronos/chronos.yaml && ! grep -qxF {{ chronos_header | quote }} /etc/chronos/chronos.yaml
    then echo unmanaged; fi
    if test ! -e /etc/chronos/chronos.yaml; then echo unconfigured
    elif grep -qE "^edition: *.?2" /etc/chronos/chronos.yaml; then echo edition; fi
    if test -e /etc/chronos/chronos.yaml.started && { systemctl is-enabled --quiet chronos || systemctl is-active --quiet chronos; }
    then echo node; fi
    if test -e {{ chronos_restart_marker }}; then echo interrupted; fi
    if test -e /etc/chronos/worker.env && ! grep -qe --beside /etc/chronos/worker.env; then echo worker; fi
    if command -v cron >/dev/null || command -v crond >/dev/null; then echo cron; fi
    {% if chronos_is_node %}
    case $(getent ahosts {{ chronos_address | quote }}) in 127.*) echo loopback;; '::1 '*) echo loopback;; esac
    {% endif %}
  register: chronos_host
  changed_when: false
  check_mode: false

- name: Check that the role may configure the host
  ansible.builtin.assert:
    quiet: true
    that: chronos_obstacle == ''
    fail_msg: "{{ chronos_obstacles[chronos_obstacle] | default('none') }}"
  vars:
    chronos_obstacle: >-
      {{ 'unmanaged' if 'unmanaged' in chronos_host.stdout_lines
         else 'unfinished' if 'unfinished' in chronos_host.stdout_lines
         else 'node' if 'node' in chronos_host.stdout_lines and not chronos_is_node
         else 'package' if 'installed' not in chronos_host.stdout_lines and chronos_package == '' else '' }}
    chronos_obstacles:
      unmanaged: >-
        This role did not write /etc/chronos/chronos.yaml. Copy its settings to chronos_settings and chronos_users,
        and add this line to the file: "{{ chronos_header }}" (without the quotes).
        The next run then replaces the file. {{ chronos_adoption_advice }}
      unfinished: The installation of Chronos on this host was interrupted. Repeat it with "dpkg --install PACKAGE".
      node: >-
        This host has a node, but is not in chronos_nodes. Move it there, or remove the node from the cluster.
        {{ chronos_adoption_advice }}
      package: Chronos is not installed. Set chronos_package to the path of the Debian package.

# A node that has joined may have resolved the name before it changed. Hosts that share a network stack can specify a
# loopback address on purpose.
- name: Check that the other hosts can reach the node  # noqa: ignore-errors
  ansible.builtin.assert:
    quiet: true
    that: "'loopback' not in chronos_host.stdout_lines"
    fail_msg: >-
      On {{ inventory_hostname }}, {{ chronos_address }} resolves to a loopback address. If the node starts with that address,
      no other machine can reach it. Set chronos_address to an IP address of the host, or correct the name in /etc/hosts.
  when: (groups.chronos_nodes + groups.chronos_workers | default([])) | length > 1
  ignore_errors: "{{ 'joined' in chronos_host.stdout_lines or chronos_address is match('127[.]|::1$|localhost$') }}"

- name: Examine the cluster
  ansible.builtin.import_tasks: survey.yml

- name: Install the package
  when: "'installed' not in chronos_host.stdout_lines"
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ chronos_package }}"
        dest: "{{ chronos_package_copy }}"
        mode: "0644"

    - name: Install the copy
      ansible.builtin.import_tasks: install_package.yml
      when: not ansible_check_mode

- name: Read the installed release
  ansible.builtin.command: chronos version --output json
  register: chronos_program
  changed_when: false
  failed_when: false  # A dry run does not install the program.
  check_mode: false

# Release 0.9.0 takes its defaults from this line. An existing file must neither gain nor lose it, so that a downgrade
# restores the behavior of the host. A new host needs it only if it runs that release, or can still go back to it.
- name: Decide whether the settings have an edition
  ansible.builtin.set_fact:
    chronos_has_edition: >-
      {{ 'edition' in chronos_host.stdout_lines or 'unconfigured' in chronos_host.stdout_lines
         and (chronos_surveyed.level | int == 9 or '"0.9.0"' in chronos_program.stdout | default('')) }}

- name: Apply the settings
  ansible.builtin.import_tasks: settings.yml

- name: Find or create the cluster
  ansible.builtin.import_tasks: cluster.yml

# The filters intersect and difference do not keep the order of the hosts.
- name: List the new hosts, and the running hosts that have new settings
  ansible.builtin.set_fact:
    chronos_new_nodes: "{{ chronos_new | select('in', groups.chronos_nodes) | list }}"
    chronos_new_workers: "{{ chronos_new | reject('in', groups.chronos_nodes) | list }}"
    chronos_stale_nodes: "{{ chronos_stale | select('in', groups.chronos_nodes) | list }}"
    chronos_stale_workers: "{{ chronos_stale | reject('in', groups.chronos_nodes) | list }}"
  vars:
    chronos_new: >-
      {{ ansible_play_batch | map('extract', hostvars) | rejectattr('chronos_host.stdout', 'search', 'joined')
         | map(attribute='inventory_hostname') | list }}
    chronos_stale: >-
      {{ ansible_play_batch | map('extract', hostvars) | selectattr('chronos_host.stdout', 'search', 'serving')
         | selectattr('chronos_written.changed') | map(attribute='inventory_hostname') | list }}
  run_once: true

# Ansible runs one inclusion after the other, and each of them applies to one host.
- name: Restart the nodes and the first worker host, one at a time
  ansible.builtin.include_tasks: restart.yml
  loop: "{{ chronos_stale_nodes + chronos_stale_workers[:1] }}"
  loop_control:
    loop_var: chronos_restarting
  when: chronos_restarting == inventory_hostname and not ansible_check_mode

- name: Restart the other worker hosts
  ansible.builtin.include_tasks: restart.yml
  when: inventory_hostname in chronos_stale_workers[1:] and not ansible_check_mode

- name: Add the new hosts
  ansible.builtin.include_tasks: join.yml
  when:
    - "'joined' not in chronos_host.stdout_lines"
    - not (chronos_is_new and inventory_hostname == chronos_seed)
    - not ansible_check_mode

- name: Report that the host would join
  ansible.builtin.debug:
    msg: The host would be set up as a {{ 'node' if chronos_is_node else 'worker' }}.
  changed_when: true
  when: "'joined' not in chronos_host.stdout_lines and ansible_check_mode"

- name: Check that the hosts are in the cluster
  ansible.builtin.include_tasks: verify.yml
  when: "'joined' in chronos_host.stdout_lines or not ansible_check_mode"

- name: Create the notifiers
  ansible.builtin.include_tasks: notifier.yml
  loop: "{{ chronos_notifiers | list }}"
  loop_control:
    loop_var: chronos_notifier_name
  when: inventory_hostname == ansible_play_batch[0]

- name: Replace cron
  ansible.builtin.include_tasks: replace_cron.yml
  when:
    - chronos_replace_cron | bool
    - "'joined' in chronos_host.stdout_lines or not ansible_check_mode"
