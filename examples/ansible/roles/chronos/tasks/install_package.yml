---
- name: Install the package and its dependencies
  ansible.builtin.apt:
    deb: "{{ chronos_package_copy }}"
    allow_downgrade: true
    update_cache: true
  register: chronos_apt
  until: not chronos_apt_is_locked | bool
  retries: "{{ chronos_retries }}"
  delay: 3
