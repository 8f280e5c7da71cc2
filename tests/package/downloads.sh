#!/usr/bin/env bash
# Packs the downloads that the tests of this directory share, with fast compression. The test runner runs it before them.
#
#   downloads.sh BUILD_DIR           writes the tarball and the packages to BUILD_DIR/downloads/new, and the same
#                                    program as version 0.0.1 to BUILD_DIR/downloads/older
#   downloads.sh BUILD_DIR RELEASE   writes the Debian package of an earlier release to BUILD_DIR/downloads/RELEASE,
#                                    unless it is there
set -euo pipefail
cd "$(dirname "$0")/../.."
build=$(realpath "$1")
release=${2:-}
out=$build/downloads

if [[ -z $release ]]; then
    rm -rf "$out"/{new,older}
    tools/dist.py --build "$build" --out "$out/new" --xz-level 0 tar deb rpm
    tools/dist.py --build "$build" --out "$out/older" --xz-level 0 --version 0.0.1 tar deb rpm
elif [[ ! -d $out/$release ]]; then
    program=$(tools/previous_release.sh "$release")
    old=${program%/chronos}
    rm -rf "$out/$release.new"
    # Each release is packed by its own tools.
    if [[ -f $old/../tools/dist.py ]]; then
        "$old/../tools/dist.py" --build "$old" --out "$out/$release.new" --xz-level 0 deb
    else
        DPKG_DEB_COMPRESSOR_LEVEL=0 "$old/../tools/deb.sh" "$old" "$out/$release.new"
    fi
    mv "$out/$release.new" "$out/$release"
fi
