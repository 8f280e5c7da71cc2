#!/usr/bin/env bash
# Goal: each download works with a real systemd (inside.sh), and so do the procedures of the manual (test_runbooks.py).
# Method: Debian 12 and 13 boot in private namespaces and cgroups, so scenarios can run concurrently. On Debian 12, the
# package replaces that of the previous release.
# Usage: test_services.sh BUILD_DIR SCENARIO [RELEASE], after downloads.sh. tools/suite_platforms.py lists the
# scenarios, and the earlier release with which some of them start.
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/package/checks.sh
need_root
build=$1
scenario=$2
need_downloads "$build"
old=$downloads/${3:-older}
new=$downloads/new

work=$(mktemp -d)
root=$work/root
group=$(findmnt -n -f -t cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/chronos-boot-$$
export CHRONOS_HOSTS=$work/hosts

clean_up() {
    tools/hosts.sh down
    [[ ! -d $group ]] || within 10 find "$group" -depth -type d -exec rmdir {} +
    rm -rf --one-file-system "$work"
}
trap clean_up EXIT

prepare() { # RELEASE KIND
    local packages=(procps libcurl4 tzdata)
    mkdir -p "$root/test"
    tar -x -f "$(tools/hosts.sh plain "$1")" -C "$root"
    cp -r "$new" tests/package/{checks,inside}.sh "$root/test/"
    cp -r "$old" "$root/test/old"
    [[ $2 != deb ]] || packages=(procps "/test/old/$(basename "$old"/*.deb)")
    [[ $2 != rpm ]] || packages+=(rpm)
    in_root apt-get update -q=2
    apt_install "${packages[@]}" >"$work/log" 2>&1 || { cat "$work/log"; exit 1; }
    # Other distributions lack this wrapper.
    [[ $2 == deb ]] || rm "$root/usr/bin/deb-systemd-invoke"
    [[ $2 == deb ]] || in_root bash -c ". /test/checks.sh && install_download $2 /test/old" >"$work/log" 2>&1 || true
    ok "the installation names the next step" says 'chronos setup first' cat "$work/log"
    ok "and configures nothing" test ! -e "$root/etc/chronos"
}

life_cycle() { # RELEASE KIND
    prepare "$@"
    cat >"$root/etc/systemd/system/test.service" <<UNIT
[Unit]
After=dbus.socket
[Service]
Type=exec
Environment=HOME=/root
ExecStart=/bin/sh -c 'bash /test/inside.sh $2 >/test/log 2>&1 && touch /test/passed; systemctl poweroff --force'
[Install]
WantedBy=multi-user.target
UNIT
    in_root systemctl --quiet enable test.service
    mkdir "$group"
    (
        echo $BASHPID >"$group/cgroup.procs" &&
            SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 nspawn --boot --private-network
    ) >"$work/log" 2>&1 || true
    sed 's/^/    /' "$root/test/log" || tail -n 30 "$work/log"
    ok "the checks on the booted host pass" test -e "$root/test/passed"
}
deb_debian12() { life_cycle bookworm deb; }
deb_debian13() { life_cycle trixie deb; }
rpm_debian12() { life_cycle bookworm rpm; }
tar_debian13() { life_cycle trixie tar; }

runbooks() {
    tools/hosts.sh init "$new"/*.deb
    suite "the procedures work" tools/hosts.sh outside tests/package/test_runbooks.py "$build/chronos"
}

fleet() { # NAME SCRIPT [ARGUMENT]
    tools/hosts.sh init "$new"/*.deb cron openssh-server python3 python3-apt sudo
    suite "$1" tools/hosts.sh outside "${@:2}"
}
ansible() { fleet "Ansible manages a fleet" tests/package/test_ansible.py; }
ansible_adoption() { fleet "Ansible adopts single servers" tests/package/test_ansible_adoption.py; }
ansible_hosts() { fleet "Ansible handles unusual hosts" tests/package/test_ansible_hosts.py; }
ansible_upgrade() { fleet "Ansible upgrades a fleet" tests/package/test_ansible_upgrade.py "$old"/*.deb; }

plain_host() {
    tools/hosts.sh init "$old"/*.deb cron python3
    cp "$new"/*.deb "$CHRONOS_HOSTS/shared/"
    suite "a host with the old defaults is upgraded" tests/package/plain_host.sh
}

hold() { # HOST_NUMBER...
    tools/hosts.sh init "$old"/*.deb cron exim4-daemon-light
    cp "$new"/*.deb "$CHRONOS_HOSTS/shared/"
    suite "the hosts return from a held upgrade" tests/package/held_upgrade.sh "$@"
}
hold_single() { hold 1; }
hold_cluster() { hold 2 3 4; }

cron() {
    tools/hosts.sh init "$new"/*.deb cron exim4-daemon-light
    suite "Chronos replaces cron" tests/package/replace_cron.sh
}

clones() {
    tools/hosts.sh init "$new"/*.deb cron
    suite "clones are reported and repaired" tests/package/clones.sh
}

reboot_cleanup() {
    tools/hosts.sh init "$new"/*.deb cron
    suite "cleanups finish at a reboot, as under cron" tests/package/reboot_cleanup.sh
}

run_scenario "$scenario"
