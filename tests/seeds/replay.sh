#!/usr/bin/env bash
# Runs the simulator seeds of sim.txt, which failed in the past. Usage: replay.sh CHRONOS_SIM
set -eu
while read -r seed description; do
    [[ $seed == \#* || -z $seed ]] && continue
    options=(--seed "${seed%:*}")
    [[ $seed == *:* ]] && options+=(--scenario "${seed#*:}")
    "$1" "${options[@]}" || { echo "FAILED seed $seed: $description"; exit 1; }
done <"$(dirname "$0")/sim.txt"
