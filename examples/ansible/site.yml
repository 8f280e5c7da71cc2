---
- name: Install Chronos
  hosts: chronos_nodes:chronos_workers
  become: true
  gather_facts: false
  roles:
    - chronos
