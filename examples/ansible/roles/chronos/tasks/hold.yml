---
# The node reads the hold at its next start.
- name: Create the directory of the hold
  ansible.builtin.file:
    path: "{{ chronos_hold_file | dirname }}"
    state: directory
    mode: "0755"

- name: Write the hold
  ansible.builtin.copy:
    content: |
      [Service]
      Environment=CHRONOS_SERVER_CLUSTER_HOLD_LEVEL={{ chronos_surveyed.level }}
    dest: "{{ chronos_hold_file }}"
    mode: "0644"

- name: Reload the units
  ansible.builtin.systemd:
    daemon_reload: true
