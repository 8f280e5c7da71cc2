#!/usr/bin/env bash
# Makes the Debian package of a build that is there: build/chronos_VERSION_ARCHITECTURE.deb.
#
#   tools/deb.sh [BUILD_DIR] [DIRECTORY_FOR_THE_PACKAGE]
#
# The same build gives the same package, byte by byte: its dates are those of the commit. A version of
# its own (CHRONOS_DEB_VERSION) is for tests of upgrades.
set -euo pipefail
cd "$(dirname "$0")/.."
build=$(realpath "${1:-build/release}")
mkdir -p "${2:-build}"
out=$(realpath "${2:-build}")
command -v dh >/dev/null || { echo "debhelper is missing: apt-get install debhelper" >&2; exit 2; }

version=${CHRONOS_DEB_VERSION:-$(sed -n 's/^project(chronos VERSION \([0-9.]*\).*/\1/p' CMakeLists.txt)}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y CMakeLists.txt)}
export SOURCE_DATE_EPOCH CHRONOS_BUILD=$build

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/chronos"
cp -r packaging/debian "$work/chronos/debian"
cat >"$work/chronos/debian/changelog" <<CHANGES
chronos ($version) stable; urgency=medium

  * See /usr/share/doc/chronos/CHANGELOG.md.

 -- $(sed -n 's/^Maintainer: //p' packaging/debian/control)  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
CHANGES
(umask 022 && cd "$work/chronos" && debian/rules binary) >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
mv "$work"/*.deb "$out/"
echo "$out/chronos_${version}_$(dpkg --print-architecture).deb"
