#!/usr/bin/env bash
# Goal: the downloads alone resolve a crash to its source line.
# Method: the test of crash reports runs the program of the Debian package, with the released symbols.
# Usage: test_symbols.sh BUILD_DIR
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tools/dist.py --build "$1" --out "$work" --xz-level 0 deb symbols >/dev/null
dpkg-deb --extract "$work"/*.deb "$work/root"
tar -x -f "$work"/*.tar -C "$work"
CHRONOS_SYMBOLS=$work/symbols tests/system/cluster/test_crash_reports.py "$work/root/usr/bin/chronos"
