---
# These values are derived, and are evaluated at each use. They are not meant to be overridden.
chronos_is_node: "{{ inventory_hostname in groups.chronos_nodes }}"
chronos_services: "{{ ['chronos', 'chronos-worker'] if chronos_is_node else ['chronos-worker'] }}"
chronos_listen: "{{ '[' ~ chronos_address ~ ']' if ':' in chronos_address else chronos_address }}:7400"
chronos_retries: "{{ chronos_wait_seconds | int // 3 }}"

# The names that a user may set, and the names that this file defines.
chronos_options: "{{ lookup('ansible.builtin.file', role_path ~ '/defaults/main.yml') | from_yaml | list }}"
chronos_derived: "{{ lookup('ansible.builtin.file', role_path ~ '/vars/main.yml') | from_yaml | list }}"
# The tasks register or set these variables, which still exist in a later play.
chronos_results: [chronos_apt, chronos_created, chronos_drained, chronos_drains, chronos_finalized, chronos_first,
                  chronos_found, chronos_handover, chronos_has_edition, chronos_hold, chronos_host, chronos_is_new,
                  chronos_local, chronos_log_end, chronos_members, chronos_new_nodes, chronos_new_workers,
                  chronos_node_token, chronos_preinst, chronos_previous, chronos_program, chronos_restored, chronos_seed,
                  chronos_setup, chronos_stale_nodes, chronos_stale_workers, chronos_status, chronos_survey,
                  chronos_surveyed, chronos_tested, chronos_undrained, chronos_validated, chronos_versions,
                  chronos_worker_status, chronos_worker_token, chronos_written]
# hostvars lacks the variables of roles, so a derived name that appears there comes from the user.
chronos_unknown: >-
  {{ (query('ansible.builtin.varnames', '^chronos_') | difference(chronos_options + chronos_derived + chronos_results)
      + hostvars[inventory_hostname] | list | intersect(chronos_derived)) | sort }}

# This file exists while a running host may have settings that its services have not read.
chronos_restart_marker: /run/chronos-ansible-restart

chronos_hold_file: /etc/systemd/system/chronos.service.d/hold.conf
chronos_package_copy: /var/cache/apt/archives/{{ chronos_package | basename }}
# The module apt does not always wait for another process, such as unattended-upgrades.
chronos_apt_is_locked: "{{ chronos_apt is failed and chronos_apt | to_json is search('Could not get lock|locked by another') }}"
# This shell command succeeds if the installation of the package was interrupted.
chronos_is_unfinished: dpkg-query --show --showformat='${db:Status-Status}' chronos 2>/dev/null | grep -qE 'half|unpacked'
chronos_release: "{{ chronos_versions.stdout | from_json }}"
chronos_is_held: "{{ chronos_members | selectattr('hold_level', 'defined') | selectattr('hold_level') | list | length > 0 }}"
chronos_adoption_advice: To move a single server into the cluster, see "Adopting a server" in docs/operations/ansible.md.

chronos_header: "# Ansible overwrites this file. Change the variable chronos_settings instead."
chronos_edition_option: "{{ '--edition 2' if chronos_has_edition | bool else '' }}"
chronos_own_settings:
  node: "{{ {'data_dir': '/var/lib/chronos'} | combine({'listen': chronos_listen} if chronos_is_node else {}) }}"
  worker:
    users: "{{ chronos_users | join(',') }}"
# The conversion to JSON decrypts the values from Ansible Vault, and expands YAML aliases. Chronos accepts neither.
chronos_settings_text: |
  {{ chronos_header }}
  {{ chronos_settings | combine(chronos_own_settings, {'edition': 2} if chronos_has_edition | bool else {}, recursive=true)
     | to_json | from_json | to_nice_yaml(indent=2, width=1000) | trim }}
# This command starts nothing. With --bootstrap, it assumes the automatic certificates that a new node does not have yet.
chronos_validation: chronos server --config %s --bootstrap --print-config

# A new worker host uses the token that was created for the first host of its group of 50.
chronos_place: "{{ 0 if chronos_is_node else chronos_new_workers.index(inventory_hostname) }}"
chronos_token: >-
  {{ chronos_node_token if chronos_is_node
     else hostvars[chronos_new_workers[chronos_place | int // 50 * 50]].chronos_worker_token }}

# The following values use the results that the tasks register as chronos_local and chronos_status.
chronos_cron: "{{ chronos_local.stdout | from_json }}"
chronos_worker_id: "{{ chronos_cron.worker }}"
chronos_cluster: "{{ chronos_status.stdout | default('{}', true) | from_json }}"
chronos_own_node: "{{ chronos_cluster.nodes | default([]) | selectattr('client_address', '==', chronos_listen) | first | default({}) }}"
chronos_own_worker: "{{ chronos_cluster.workers | default([]) | selectattr('id', '==', chronos_worker_id) | first | default({}) }}"
chronos_own_alarms: >-
  {{ chronos_cluster.active_alarms | selectattr('node_id', '==', chronos_own_node.id | default(-1)) | list
     + chronos_cluster.active_alarms | selectattr('subject.kind', '==', 'worker') | selectattr('subject.id', '==', chronos_worker_id) | list }}

# The node on which the commands that concern this host run.
chronos_contact: "{{ inventory_hostname if chronos_is_node else chronos_seed | default(groups.chronos_nodes[0]) }}"

# From ansible-core 2.19 on, a template without output yields None. Each of these texts therefore starts with an empty string.

# This text is empty if the cluster has a leader, and all its nodes are up.
chronos_node_problems: >-
  {{- '' -}}
  {%- if not chronos_cluster.leader_id | default(0) -%}
    The cluster has no leader, or cannot be reached from {{ chronos_contact }}. Start its nodes, and see "journalctl -u chronos".
    {{- ' ' ~ chronos_status.stderr | default(chronos_status.msg | default('')) -}}
  {%- else -%}
    {%- for node in chronos_cluster.nodes if not node.is_alive or node.quarantined -%}
      Node {{ node.id }} at {{ node.client_address }} is {{ 'quarantined. See "chronos status". ' if node.is_alive
                                                            else 'down. Start it, or replace it if its machine is lost. ' }}
    {%- endfor -%}
    {%- for node in chronos_cluster.nodes if node.membership not in ['voter', 'learner'] -%}
      Node {{ node.id }} at {{ node.client_address }} is {{ node.membership ~ '. Wait for that change to finish. ' }}
    {%- endfor -%}
    {{ chronos_cluster.open_change }}
  {%- endif -%}

# This text is empty if no node or worker is drained.
chronos_drain_problems: >-
  {{- '' -}}
  {%- for worker in chronos_cluster.workers if worker.state == 'draining' and worker.id not in chronos_ignored_drains -%}
    Worker {{ worker.id }} is draining. Run "chronos worker undrain {{ worker.id ~ '". ' }}
  {%- endfor -%}
  {%- for node in chronos_cluster.nodes if node.draining -%}
    Node {{ node.id }} is drained. Run "chronos cluster undrain {{ node.id ~ '". ' }}
  {%- endfor -%}

# This text has the cause and the first remedy of each alarm in chronos_listed_alarms that is not ignored.
chronos_listed_alarms: "{{ chronos_cluster.active_alarms }}"
chronos_alarm_problems: >-
  {{- '' -}}
  {%- for alarm in chronos_listed_alarms if alarm.name not in chronos_ignored_alarms -%}
    Alarm {{ alarm.name }} of {{ [alarm.subject.kind, alarm.subject.id] | select | join(' ') }}: {{ alarm.cause ~ '. ' }}
    {%- for action in alarm.actions[:1] -%}
      {{ ([action.text, action.command] | select | join(': ')).rstrip('.') ~ '. ' }}
    {%- endfor -%}
  {%- endfor -%}

# This text is empty if all nodes are up, nothing is drained, this host's worker takes jobs, and there is no alarm.
chronos_problems: >-
  {{- chronos_node_problems -}}
  {%- if chronos_cluster.leader_id | default(0) -%}
    {{- chronos_drain_problems -}}
    {%- if chronos_own_worker.state | default('') != 'live' -%}
      Worker {{ chronos_worker_id }} of this host has the state {{ chronos_own_worker.state | default('unknown') ~ '. ' }}
    {%- endif -%}
    {{- chronos_alarm_problems -}}
  {%- endif -%}

# This text is empty if this host's node and worker are connected to the cluster. They may be drained.
chronos_host_problems: >-
  {{- '' -}}
  {%- if not chronos_cluster.leader_id | default(0) -%}
    {{ chronos_node_problems }}
  {%- elif chronos_is_node and not (chronos_own_node.is_alive | default(false)
                                    and chronos_own_node.membership in ['voter', 'learner']) -%}
    The cluster has no working node at {{ chronos_listen }}. On {{ inventory_hostname }}, see "journalctl -u chronos".
  {%- elif not chronos_own_worker.is_alive | default(false) -%}
    Worker {{ chronos_worker_id }} is not connected to the cluster of {{ chronos_contact }}. On {{ inventory_hostname -}}
    , see "journalctl -u chronos-worker".
  {%- endif -%}

chronos_undrain_advice: >-
  To end the drain, run on a node:
  {% for drain in chronos_drains | reverse %}chronos {{ drain.kind }} undrain {{ drain.id }}{{ '.' if loop.last else '; ' }}{% endfor %}
