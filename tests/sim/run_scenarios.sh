#!/usr/bin/env bash
# Runs 60 seeds of every scenario of the simulator. Usage: run_scenarios.sh CHRONOS_SIM
set -eu
mapfile -t names < <("$1" --help 2>&1 | sed -n '/^Scenarios:/,$s/^  \([a-z0-9-]*\) .*/\1/p')
[[ ${#names[@]} -ge 10 ]] || { echo "FAILED: --help lists only ${#names[@]} scenarios"; exit 1; }
for name in "${names[@]}"; do
    echo "$name"
    "$1" --scenario "$name" --seeds 1-60
done
