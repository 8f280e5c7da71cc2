#!/usr/bin/env bash
# Installs the Debian package of a build on a plain Debian 12 and boots that, with its systemd, in namespaces of its
# own. There it is configured, loaded, upgraded, removed and purged (tests/package/inside.sh). Then the
# procedures of the manual run on several such hosts (tests/package/test_runbooks.py).
#
#   tools/test_package.sh [BUILD_DIR]
#
# Needs root, mmdebstrap and systemd-container. The host need not run systemd. The plain Debian stays in the cache
# (~/.cache/chronos-package) for the next time.
set -euo pipefail
cd "$(dirname "$0")/.."
build=${1:-build/release}
plain=$(tools/hosts.sh plain)

work=$(mktemp -d)
root=$work/root
export CHRONOS_HOSTS=$work/hosts
trap 'tools/hosts.sh down; rm -rf --one-file-system "$work"' EXIT
mkdir "$root"
tar -x -f "$plain" -C "$root"

version=$(sed -n 's/^project(chronos VERSION \([0-9.]*\).*/\1/p' CMakeLists.txt)
mkdir "$root/test"
old=$(CHRONOS_DEB_VERSION="$version~before" tools/deb.sh "$build" "$root/test")
new=$(tools/deb.sh "$build" "$root/test")
again=$(tools/deb.sh "$build" "$work")
cmp "$new" "$again" || { echo "FAILED: the same build gives two different packages" >&2; exit 1; }

echo "== apt install, on a plain Debian 12"
in_root() {
    systemd-nspawn --quiet --register=no --keep-unit --resolv-conf=copy-host --console=pipe -D "$root" \
        -E DEBIAN_FRONTEND=noninteractive -E LC_ALL=C "$@" </dev/null
}
in_root apt-get update -q=2
in_root apt-get install -q=2 --no-install-recommends "/test/$(basename "$old")" >"$work/apt.log" 2>&1 ||
    { cat "$work/apt.log"; exit 1; }
grep -q 'chronos setup first' "$work/apt.log" || { echo "FAILED: it does not say what is next" >&2; exit 1; }
in_root chronos version
[[ ! -e $root/etc/chronos ]] || { echo "FAILED: somebody configured it" >&2; exit 1; }
in_root apt-get install -q=2 --no-install-recommends procps >/dev/null 2>&1 # for the test

# What the machine does once it is up.
install -m 755 tests/package/inside.sh "$root/test/inside.sh"
cat >"$root/etc/systemd/system/test.service" <<'UNIT'
[Unit]
After=dbus.socket
[Service]
Type=exec
ExecStart=/bin/sh -c '/test/inside.sh >/test/log 2>&1; echo "exit code: $?" >>/test/log; systemctl poweroff --force'
[Install]
WantedBy=multi-user.target
UNIT
in_root systemctl --quiet enable test.service

echo "== the machine starts"
SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 timeout "${SECONDS_MAX:-900}" systemd-nspawn --quiet --register=no --keep-unit --boot \
    --private-network --console=pipe -D "$root" </dev/null >"$work/boot.log" 2>&1 || true
cat "$root/test/log" || tail -n 30 "$work/boot.log"
grep -qx 'exit code: 0' "$root/test/log"

echo "== the procedures of the manual"
tools/hosts.sh init "$new"
tools/hosts.sh outside tests/package/test_runbooks.py "$build/chronos"
