---
# The drain of a node does not always recognize the worker of its host, so that worker is also drained by name.
# The list is stored, because the status lacks the node's id if the host does not return.
- name: List the drains that apply to the host
  ansible.builtin.set_fact:
    chronos_drains: >-
      {{ ([{'kind': 'cluster', 'id': chronos_own_node.id}] if chronos_is_node else [])
         + [{'kind': 'worker', 'id': chronos_worker_id}] }}
