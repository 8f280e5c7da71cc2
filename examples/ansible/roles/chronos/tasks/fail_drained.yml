---
# Fails with the commands that end the drain. Use it as the rescue section of the tasks between drain and undrain.
- name: Stop with the host drained
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} stays drained, and starts no jobs, because of the error above. Fix its cause.
      {{ chronos_undrain_advice }} Then repeat the run, with --limit for this host and the remaining ones.
