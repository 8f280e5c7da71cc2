#!/usr/bin/env bash
# Goal: each download works with a real systemd (inside.sh), and so do the procedures of the manual (test_runbooks.py).
# Method: Debian 12 and 13 boot in private namespaces. On Debian 12, the package replaces that of the previous release.
# Usage: test_services.sh BUILD_DIR [RELEASE:KIND...|runbooks|downgrade|hold|cron]
set -euo pipefail
cd "$(dirname "$0")/../.."
. tests/package/checks.sh
need_root
build=$1
shift
[[ $# -gt 0 ]] || set -- bookworm:deb trixie:deb bookworm:rpm trixie:tar runbooks downgrade hold cron

work=$(mktemp -d)
root=$work/root
export CHRONOS_HOSTS=$work/hosts
trap 'tools/hosts.sh down; rm -rf --one-file-system "$work"' EXIT
tools/dist.py --build "$build" --out "$work/new" --xz-level 0 tar deb rpm >/dev/null

prepare() { # RELEASE KIND
    local previous packages=(procps libcurl4 tzdata)
    rm -rf --one-file-system "$root"
    mkdir -p "$root/test/old"
    tar -x -f "$(tools/hosts.sh plain "$1")" -C "$root"
    cp -r "$work/new" tests/package/{checks,inside}.sh "$root/test/"
    if [[ $1:$2 == bookworm:deb ]]; then
        previous=$(dirname "$(tools/previous_release.sh)")
        "$previous/../tools/dist.py" --build "$previous" --out "$root/test/old" deb >/dev/null
    else
        tools/dist.py --build "$build" --out "$root/test/old" --xz-level 0 --version 0.0.1 "$2" >/dev/null
    fi
    [[ $2 != deb ]] || packages=(procps "/test/old/$(basename "$root"/test/old/*.deb)")
    [[ $2 != rpm ]] || packages+=(rpm)
    in_root apt-get update -q=2
    apt_install "${packages[@]}" >"$work/log" 2>&1 || { cat "$work/log"; exit 1; }
    # Other distributions lack this wrapper.
    [[ $2 == deb ]] || rm "$root/usr/bin/deb-systemd-invoke"
    [[ $2 == deb ]] || in_root bash -c ". /test/checks.sh && install_download $2 /test/old" >"$work/log" 2>&1 || true
    ok "the installation names the next step" says 'chronos setup first' cat "$work/log"
    ok "and configures nothing" test ! -e "$root/etc/chronos"
}

boot() { # KIND
    cat >"$root/etc/systemd/system/test.service" <<UNIT
[Unit]
After=dbus.socket
[Service]
Type=exec
Environment=HOME=/root
ExecStart=/bin/sh -c 'bash /test/inside.sh $1 >/test/log 2>&1 && touch /test/passed; systemctl poweroff --force'
[Install]
WantedBy=multi-user.target
UNIT
    in_root systemctl --quiet enable test.service
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 nspawn --boot --private-network >"$work/log" 2>&1 || true
    sed 's/^/    /' "$root/test/log" || tail -n 30 "$work/log"
    ok "the checks on the booted host pass" test -e "$root/test/passed"
}

# 0.4.0 is the last release that cannot mirror crontabs, so a downgrade to it must return them to cron.
downgrade() {
    local old shared=$CHRONOS_HOSTS/shared
    old=$(dirname "$(tools/previous_release.sh 0.4.0)")
    "$old/../tools/deb.sh" "$old" "$work/old" >/dev/null
    tools/hosts.sh init "$work"/old/*.deb cron
    cp "$work"/new/*.deb tests/package/{checks,downgrade}.sh "$shared/"
    tools/hosts.sh up 1
    suite "the crontabs survive a downgrade" tools/hosts.sh run 1 'bash /shared/downgrade.sh /root/*.deb /shared/*.deb'
    tools/hosts.sh down
}

held_upgrade() {
    local old
    old=$(dirname "$(tools/previous_release.sh)")
    "$old/../tools/dist.py" --build "$old" --out "$work/previous" deb >/dev/null
    tools/hosts.sh init "$work"/previous/*.deb cron exim4-daemon-light
    cp "$work"/new/*.deb "$CHRONOS_HOSTS/shared/"
    suite "a single server returns from a held upgrade" tests/package/held_upgrade.sh 1
    suite "so do three nodes" tests/package/held_upgrade.sh 2 3 4
    tools/hosts.sh down
}

for part; do
    echo "== $part"
    if [[ $part == runbooks ]]; then
        tools/hosts.sh init "$work"/new/*.deb
        suite "the procedures work" tools/hosts.sh outside tests/package/test_runbooks.py "$build/chronos"
        tools/hosts.sh down
    elif [[ $part == downgrade ]]; then
        downgrade
    elif [[ $part == hold ]]; then
        held_upgrade
    elif [[ $part == cron ]]; then
        tools/hosts.sh init "$work"/new/*.deb cron exim4-daemon-light
        suite "Chronos replaces cron" tests/package/replace_cron.sh
        tools/hosts.sh down
    else
        prepare "${part%:*}" "${part#*:}"
        boot "${part#*:}"
    fi
done
finish
