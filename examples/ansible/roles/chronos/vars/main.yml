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
chronos_results: [chronos_created, chronos_drained, chronos_first, chronos_found, chronos_handover, chronos_host,
                  chronos_is_new, chronos_local, chronos_log_end, chronos_members, chronos_new_nodes, chronos_new_workers,
                  chronos_node_token, chronos_previous, chronos_restored, chronos_seed, chronos_setup, chronos_stale_nodes,
                  chronos_stale_workers, chronos_status, chronos_survey, chronos_undrained, chronos_worker_status,
                  chronos_worker_token, chronos_written]
# hostvars lacks the variables of roles, so a derived name that appears there comes from the user.
chronos_unknown: >-
  {{ (query('ansible.builtin.varnames', '^chronos_') | difference(chronos_options + chronos_derived + chronos_results)
      + hostvars[inventory_hostname] | list | intersect(chronos_derived)) | sort }}

# This file exists while a running host may have settings that its services have not read.
chronos_restart_marker: /run/chronos-ansible-restart

chronos_header: "# Ansible overwrites this file. Change the variable chronos_settings instead."
chronos_own_settings:
  edition: 2
  node: "{{ {'data_dir': '/var/lib/chronos'} | combine({'listen': chronos_listen} if chronos_is_node else {}) }}"
  worker:
    users: "{{ chronos_users | join(',') }}"
chronos_settings_text: |
  {{ chronos_header }}
  {{ chronos_settings | combine(chronos_own_settings, recursive=true) | to_nice_yaml(indent=2, width=1000) | trim }}
# This command starts nothing. With --bootstrap, it assumes the automatic certificates that a new node does not have yet.
chronos_validation: chronos server --config %s --bootstrap --print-config

# A new worker host uses the token that was created for the first host of its group of 50.
chronos_place: "{{ 0 if chronos_is_node else chronos_new_workers.index(inventory_hostname) }}"
chronos_token: >-
  {{ chronos_node_token if chronos_is_node
     else hostvars[chronos_new_workers[chronos_place | int // 50 * 50]].chronos_worker_token }}

# The following values use the results that the tasks register as chronos_local and chronos_status.
chronos_worker_id: "{{ (chronos_local.stdout | from_json).worker }}"
chronos_cluster: "{{ chronos_status.stdout | default('{}', true) | from_json }}"
chronos_own_node: "{{ chronos_cluster.nodes | default([]) | selectattr('client_address', '==', chronos_listen) | first | default({}) }}"
chronos_own_worker: "{{ chronos_cluster.workers | default([]) | selectattr('id', '==', chronos_worker_id) | first | default({}) }}"

# The node on which the commands that concern this host run.
chronos_contact: "{{ inventory_hostname if chronos_is_node else chronos_seed | default(groups.chronos_nodes[0]) }}"

# This text is empty if the cluster has a leader, and all its nodes are up.
chronos_node_problems: >-
  {%- if not chronos_cluster.leader_id | default(0) -%}
    The cluster has no leader, or cannot be reached. {{ chronos_status.stderr | default('') }}
  {%- else -%}
    {%- for node in chronos_cluster.nodes if not node.is_alive or node.quarantined -%}
      Node {{ node.id }} at {{ node.client_address }} is {{ 'quarantined. ' if node.is_alive else 'down. ' }}
    {%- endfor -%}
    {%- for node in chronos_cluster.nodes if node.membership not in ['voter', 'learner'] -%}
      Node {{ node.id }} is {{ node.membership ~ '. ' }}
    {%- endfor -%}
    {{ chronos_cluster.open_change }}
  {%- endif -%}

# This text is empty if, in addition, nothing is drained, this host's worker takes jobs, and there is no alarm.
chronos_problems: >-
  {{- chronos_node_problems -}}
  {%- if chronos_cluster.leader_id | default(0) -%}
    {%- for node in chronos_cluster.nodes if node.draining -%}
      Node {{ node.id }} is {{ 'drained. ' }}
    {%- endfor -%}
    {%- if chronos_own_worker.state | default('') != 'live' -%}
      Worker {{ chronos_worker_id }} is {{ chronos_own_worker.state | default('unknown') ~ '. ' }}
    {%- endif -%}
    {%- for worker in chronos_cluster.workers
        if worker.state == 'draining' and worker.id not in chronos_ignored_drains + [chronos_worker_id] -%}
      Worker {{ worker.id }} is {{ 'draining. ' }}
    {%- endfor -%}
    {%- for alarm in chronos_cluster.active_alarms if alarm.name not in chronos_ignored_alarms -%}
      Alarm {{ alarm.name }}: {{ alarm.cause ~ '. ' }}
    {%- endfor -%}
  {%- endif -%}

# This text is empty if this host's node and worker are connected to the cluster. They may be drained.
chronos_host_problems: >-
  {%- if not chronos_cluster.leader_id | default(0) -%}
    {{ chronos_node_problems }}
  {%- elif chronos_is_node and not (chronos_own_node.is_alive | default(false)
                                    and chronos_own_node.membership in ['voter', 'learner']) -%}
    The cluster has no working node at {{ chronos_listen }}. See "journalctl -u chronos".
  {%- elif not chronos_own_worker.is_alive | default(false) -%}
    Worker {{ chronos_worker_id }} is not connected to the cluster. See "journalctl -u chronos-worker".
  {%- endif -%}

# The drain of a node does not always recognize the worker of its host, so that worker is also drained by name.
chronos_drains: >-
  {{ ([{'kind': 'cluster', 'id': chronos_own_node.id}] if chronos_is_node else [])
     + [{'kind': 'worker', 'id': chronos_worker_id}] }}
