#!/bin/sh
# Writes the golden files of the version in CMakeLists.txt (docs/internals/formats.md). It overwrites nothing.
set -eu
cd "$(dirname "$0")/.."
ninja --quiet -C build/release chronos test_state_golden test_storage_golden
release=$(build/release/chronos --version | cut -d ' ' -f 2)
state=tests/golden/state/$release.txt
storage=tests/golden/storage/$release

export CHRONOS_GOLDEN_REWRITE=1
mkdir "$storage"
build/release/tests/test_state_golden "$state"
tools/python tests/lint/check_golden.py
build/release/tests/test_storage_golden "$storage" "$state"
tools/python tests/system/storage/test_golden.py build/release/chronos
tools/python tests/golden/write_cluster.py build/release/chronos
