---
# Copies the package to the host, and registers its version and the installed one.
- name: Check the names of the variables
  ansible.builtin.import_tasks: check_names.yml

- name: Check the earlier hosts
  ansible.builtin.import_tasks: check_earlier.yml
  vars:
    chronos_remedy: Repair it, and repeat the run.

- name: Check that a package is specified
  ansible.builtin.assert:
    quiet: true
    that: chronos_package != ''
    fail_msg: Set chronos_package to the path of the Debian package.

# This task writes only to apt's cache. A dry run needs the copy too.
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ chronos_package }}"
    dest: "{{ chronos_package_copy }}"
    mode: "0644"
  changed_when: false
  check_mode: false

- name: Compare the versions
  ansible.builtin.shell: |
    set -e
    installed=$(dpkg-query --show --showformat='${Version}' chronos) && test -n "$installed" ||
      { echo 'The package chronos is not installed. Run site.yml first.' >&2; exit 1; }
    wanted=$(dpkg-deb --field {{ chronos_package_copy | quote }} Version)
    if dpkg --compare-versions "$wanted" gt "$installed"; then change=upgrade
    elif dpkg --compare-versions "$wanted" lt "$installed"; then change=downgrade
    elif {{ chronos_is_unfinished }}; then change=unfinished
    else change=none; fi
    selection=$(dpkg-query --show --showformat='${db:Status-Want}' chronos)
    printf '{"installed": "%s", "wanted": "%s", "change": "%s", "selection": "%s"}' "$installed" "$wanted" "$change" "$selection"
  register: chronos_versions
  changed_when: false
  check_mode: false

- name: Check that the package is not half installed
  ansible.builtin.assert:
    quiet: true
    that: chronos_release.change != 'unfinished'
    fail_msg: >-
      The installation on {{ inventory_hostname }} was interrupted. There, run
      "dpkg --install {{ chronos_package_copy | quote }}", and repeat the run.

- name: Report if the host already has the release
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }} is not changed, because it already has {{ chronos_release.wanted }}, the release of chronos_package."
  when: chronos_release.change == 'none'
