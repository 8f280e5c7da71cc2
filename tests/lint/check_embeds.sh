#!/usr/bin/env bash
# Checks that no source with an .incbin directive is compiled through a compiler cache, which could embed outdated files.
# It configures a build with a launcher, and reads the commands.
set -euo pipefail
cd "$(dirname "$0")/../.."
build=$(mktemp -d)
trap 'rm -rf "$build"' EXIT
cmake -S . -B "$build" -G Ninja -DCHRONOS_TESTS=OFF -DCCACHE=/test/launcher >/dev/null
ninja -C "$build" -t commands chronos | grep '^/test/launcher ' >"$build/cached"
sources=$(grep -rlF --include='*.c' .incbin src)
if grep -oF "$sources" "$build/cached"; then
    echo "FAILED: these sources embed files. List them after EMBEDS in src/CMakeLists.txt."
    exit 1
fi
