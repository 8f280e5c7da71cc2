---
# Below feature level 9, an upgraded node does no work until all nodes are upgraded.
- name: Find the cluster
  ansible.builtin.import_tasks: survey.yml

- name: Check that the cluster can be upgraded one host at a time
  ansible.builtin.assert:
    quiet: true
    that: chronos_members | length == 0 or chronos_surveyed.level | int >= 9
    fail_msg: >-
      The cluster has feature level {{ chronos_surveyed.level }}, and a rolling upgrade needs level 9. If all nodes have
      release 0.9.0, run finalize.yml first. Otherwise, remove any hold, back up the cluster, stop all hosts, install the
      package and start them, as docs/operations/upgrade.md describes.
