---
- name: Check the notifier {{ chronos_notifier_name }}
  ansible.builtin.assert:
    quiet: true
    that: chronos_notifiers[chronos_notifier_name] | list | sort in [['email'], ['slack'], ['webhook'], ['secret', 'webhook']]
    fail_msg: A notifier has one of the keys webhook, slack and email. Only a webhook can also have a secret.

# The URL and the secret travel on standard input. The result can contain a generated secret.
- name: Create the notifier {{ chronos_notifier_name }}
  ansible.builtin.shell:
    cmd: |
      read -r target; read -r secret
      chronos notify create {{ chronos_notifier_name | quote }} --idempotent --output json \
        --{{ chronos_kind }} {{ '"$target"' if chronos_kind == 'email' else '-' }} \
        ${secret:+--secret-file /dev/fd/3} <<<"$target" 3<<<"$secret"
    executable: /bin/bash
    stdin: "{{ chronos_notifier[chronos_kind] | trim }}\n{{ chronos_notifier.secret | default('') | trim }}"
  vars:
    chronos_notifier: "{{ chronos_notifiers[chronos_notifier_name] }}"
    chronos_kind: "{{ chronos_notifier | reject('==', 'secret') | first }}"
  delegate_to: "{{ chronos_seed }}"
  register: chronos_created
  no_log: true
  changed_when: chronos_created.rc == 0 and (chronos_created.stdout | from_json).changed
  failed_when: false
  when: not ansible_check_mode

- name: Check the result for the notifier {{ chronos_notifier_name }}
  ansible.builtin.assert:
    quiet: true
    that: chronos_created.rc == 0
    fail_msg: "{{ chronos_created.stderr }}"
  when: not ansible_check_mode

- name: Read the state of the notifier {{ chronos_notifier_name }}
  ansible.builtin.command: chronos notify get {{ chronos_notifier_name | quote }} --output json
  delegate_to: "{{ chronos_seed }}"
  register: chronos_found
  no_log: true
  changed_when: false
  when: not ansible_check_mode

# A failed test is repeated in later runs, so that a repetition cannot hide the failure. A test can page someone, so an
# existing notifier that has not failed gets none.
- name: Test a notifier that is new or failing
  when:
    - not ansible_check_mode
    - chronos_created.changed or chronos_state.error != ''
  vars:
    chronos_state: "{{ (chronos_found.stdout | from_json).notifier }}"
  block:
    - name: Send a test to the notifier {{ chronos_notifier_name }}
      ansible.builtin.command: chronos notify test {{ chronos_notifier_name | quote }}
      delegate_to: "{{ chronos_seed }}"
      register: chronos_tested
      changed_when: false
      failed_when: false

    - name: Check the test of the notifier {{ chronos_notifier_name }}  # noqa: ignore-errors
      ansible.builtin.assert:
        quiet: true
        that: chronos_tested.rc == 0
        fail_msg: >-
          The notifier {{ chronos_notifier_name }} cannot deliver: {{ chronos_tested.stderr }}. Repair its receiver, or the
          notify settings in chronos_settings, and repeat the run.
      ignore_errors: "{{ not chronos_notifier_test_fatal | bool }}"
      any_errors_fatal: true

- name: Report if the cluster lacks the notifier {{ chronos_notifier_name }}
  ansible.builtin.shell: command -v chronos && chronos notify get {{ chronos_notifier_name | quote }}
  delegate_to: "{{ chronos_seed }}"
  register: chronos_found
  changed_when: chronos_found.rc != 0
  failed_when: false
  check_mode: false
  when: ansible_check_mode
