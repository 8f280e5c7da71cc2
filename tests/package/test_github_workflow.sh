#!/usr/bin/env bash
# Goal: GitHub accepts the workflows, and one of them runs .ci/run.
# Method: actionlint, which conda-forge provides and Debian does not.
set -euo pipefail
cd "$(dirname "$0")/../.."
if [[ ! -x build/actionlint/bin/actionlint ]]; then
    command -v micromamba >/dev/null || { echo "SKIPPED micromamba is not installed"; exit 77; }
    micromamba create --yes --quiet --prefix "$PWD/build/actionlint" --override-channels --channel conda-forge actionlint
fi
build/actionlint/bin/actionlint .github/workflows/*.yml
grep -qE 'run: \.ci/run$' .github/workflows/ci.yml
echo "ok: the workflows are valid"
