---
# Checks that the host can be upgraded to chronos_package. It changes nothing.
- name: Examine the package
  ansible.builtin.import_tasks: package.yml

- name: Check that the package is not older
  ansible.builtin.assert:
    quiet: true
    that: chronos_release.change != 'downgrade'
    fail_msg: >-
      {{ inventory_hostname }} has release {{ chronos_release.installed }}, but chronos_package is {{ chronos_release.wanted }}.
      Correct the variable, or go back with downgrade.yml.

- name: Check the feature level
  ansible.builtin.import_tasks: check_level.yml

# The script preinst only checks the host.
- name: Let the package check the settings
  ansible.builtin.shell: |
    set -e
    script=$(dpkg-deb --info {{ chronos_package_copy | quote }} preinst)
    sh -c "$script" preinst upgrade
  register: chronos_preinst
  changed_when: false
  failed_when: false
  check_mode: false
  when: chronos_release.change == 'upgrade'

- name: Check that the package accepts the host
  ansible.builtin.assert:
    quiet: true
    that: chronos_preinst.rc == 0
    fail_msg: "Release {{ chronos_release.wanted }} cannot be installed on {{ inventory_hostname }}. {{ chronos_preinst.stderr }}"
  when: chronos_release.change == 'upgrade'
