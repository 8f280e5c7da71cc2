---
# Only new hosts run these tasks. A join token travels on standard input, and each task that handles one has no_log.
# Such a task does not fail, because its error would be hidden. The task after it shows the error.
- name: Check that a new node does not have the address of a running node
  ansible.builtin.assert:
    quiet: true
    that: chronos_running | length == 0
    fail_msg: >-
      Node {{ chronos_running | join(', ') }} is running at {{ chronos_listen }}. If it is the node of this host, it has
      started during this run, so repeat the run. Otherwise, give {{ inventory_hostname }} its own chronos_address.
  vars:
    chronos_running: >-
      {{ chronos_members | selectattr('client_address', '==', chronos_listen) | selectattr('is_alive') | map(attribute='id') | list }}
  when: chronos_is_node

- name: Check that a new node has the address of another member only to replace it
  ansible.builtin.assert:
    quiet: true
    that: chronos_holders | length == 0 or chronos_replaces | int in chronos_holders
    fail_msg: >-
      Node {{ chronos_holders | join(', ') }} has the address {{ chronos_listen }}. If that node is lost, repeat the
      run with "--limit {{ inventory_hostname }} -e chronos_replaces={{ chronos_holders | join(', ') }}".
  vars:
    chronos_holders: "{{ chronos_members | selectattr('client_address', '==', chronos_listen) | map(attribute='id') | list }}"
  when: chronos_is_node

- name: Check that only one node replaces another
  ansible.builtin.assert:
    quiet: true
    that: chronos_new_nodes | length == 1
    fail_msg: The nodes {{ chronos_new_nodes | join(', ') }} are new. With chronos_replaces, select one with --limit.
  when: chronos_is_node and chronos_replaces | int > 0

- name: Read the installed release
  ansible.builtin.command: chronos version --output json
  register: chronos_program
  changed_when: false
  when: chronos_is_node

# Release 0.N supports the feature levels up to N.
- name: Check that a new node can read the data of the cluster
  ansible.builtin.assert:
    quiet: true
    that: chronos_version is version('0.' ~ chronos_surveyed.level, '>=')
    fail_msg: >-
      {{ inventory_hostname }} has release {{ chronos_version }}, which does not support the cluster's feature level
      {{ chronos_surveyed.level }}. Run "apt remove chronos" there, set chronos_package to the release of the cluster, and
      repeat the run.
  vars:
    chronos_version: "{{ (chronos_program.stdout | from_json).version }}"
  when: chronos_is_node

- name: Create a token for each node
  ansible.builtin.command: >-
    chronos cluster join-token {{ '--replace %d' % chronos_replaces | int if chronos_replaces | int else '' }}
  delegate_to: "{{ chronos_seed }}"
  register: chronos_node_token
  no_log: true
  changed_when: true
  failed_when: false
  when: chronos_is_node

# A token admits at most 50 machines, and a cluster has at most 32 unused tokens.
- name: Create a token for each 50 workers
  ansible.builtin.command: chronos cluster join-token --for worker --uses {{ [50, chronos_new_workers | length - chronos_place | int] | min }}
  delegate_to: "{{ chronos_seed }}"
  register: chronos_worker_token
  no_log: true
  changed_when: true
  failed_when: false
  when: not chronos_is_node and chronos_place | int % 50 == 0

- name: Check that the token was created
  ansible.builtin.assert:
    quiet: true
    that: chronos_token.rc == 0
    fail_msg: "{{ chronos_token.stderr }}"

# A worker host that becomes a node needs --reset, which keeps its settings and its worker's data.
- name: Set up the host
  ansible.builtin.command:
    cmd: >-
      chronos setup {{ 'node' if chronos_is_node else 'worker' }} - {{ chronos_edition_option }} --output json
      {{ '--reset' if chronos_is_node and 'worker' in chronos_host.stdout_lines else '--users ' ~ chronos_users | join(',') | quote }}
    stdin: "{{ chronos_token.stdout }}"
  register: chronos_setup
  no_log: true
  changed_when: chronos_setup.rc == 0 and (chronos_setup.stdout | from_json).changed
  failed_when: false

- name: Check that the host was set up
  ansible.builtin.assert:
    quiet: true
    that: chronos_setup.rc == 0
    fail_msg: "{{ chronos_setup.stderr }}"

# The feature level rises as soon as no member has a hold, so a node that joins during an upgrade needs one too.
- name: Hold the feature level
  ansible.builtin.import_tasks: hold.yml
  when: chronos_is_node and chronos_is_held

# After an interrupted run, a service may still be trying an expired token.
- name: Start the services
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: true
    state: restarted
  loop: "{{ chronos_services }}"
