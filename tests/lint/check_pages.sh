#!/usr/bin/env bash
# The sources of the dashboard have the types they say (tsc) and keep the rules of eslint. Both come from a registry,
# not from apt: without them it says so. The script also runs the unit test of the graph layout.
set -euo pipefail
cd "$(dirname "$0")/../../web"
if ! ./packages.sh all; then
    echo "SKIPPED the npm packages of web could not be installed"
    exit 77
fi
/usr/bin/python3 -B ../tools/generate/generate.py generated/types.ts generated/forms.ts generated/labels.ts
node_modules/.bin/tsc -p .
node_modules/.bin/eslint .
node test/test_layout.js
echo "ok: the sources of the dashboard"
