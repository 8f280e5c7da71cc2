#!/usr/bin/env bash
# Checks that every file in exempt.txt exists, so that a new file cannot inherit an exemption.
set -euo pipefail
cd "$(dirname "$0")/../.."
status=0
while read -r path; do
    [[ $path == \#* || -f $path ]] && continue
    echo "FAILED: $path does not exist. Update or remove its line in tests/lint/exempt.txt."
    status=1
done <tests/lint/exempt.txt
exit "$status"
