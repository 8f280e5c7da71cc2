#!/usr/bin/env bash
# Runs the system tests with connections and disks that are late by turns (tests/system/lib/lag.c):
#
#   tools/races.sh CHRONOS [ROUNDS [NAME...]]     NAME: "tokens" for tests/system/security/test_tokens.py
#
# LANES tests run at once (4). Each run draws a fresh seed, unless LAG_SEED is set.
# Logs of what failed stay in build/races. Ends with "N passed, N failed".
set -euo pipefail
[[ $# -ge 1 && -x $1 && ${2:-1} =~ ^[1-9][0-9]*$ ]] || { sed -n '2,7p' "$0"; exit 2; }
chronos=$(realpath "$1")
rounds=${2:-1}
names=("${@:3}")
cd "$(dirname "$0")/.."

if [[ ${#names[@]} -eq 0 ]]; then
    # Those that name CHRONOS_ADDRESSES want a running cluster.
    mapfile -t names < <(grep -L CHRONOS_ADDRESSES tests/system/*/test_*.py | sed 's/.*test_//; s/\.py$//')
fi
for name in "${names[@]}"; do
    compgen -G "tests/system/*/test_$name.py" >/dev/null || { echo "there is no system test named $name" >&2; exit 2; }
done

directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
chmod 755 "$directory" # some tests run processes as other users
gcc -O2 -shared -fPIC -o "$directory/lag.so" tests/system/lib/lag.c -ldl
mkdir -p build/races

one() { # name seed
    local log=build/races/$1.$2.log
    LD_PRELOAD=$directory/lag.so LAG_SEED=$2 timeout -k 10 1800 \
        tools/python tests/system/*/"test_$1.py" "$chronos" >"$log" 2>&1 </dev/null
    case $? in
    0) echo "ok      $1, seed $2" && rm "$log" ;;
    77) echo "SKIPPED $1: $(sed -n 's/^SKIPPED:* //p' "$log" | head -n 1)" && rm "$log" ;;
    *) echo "FAILED  $1, seed $2 (log: $log)" ;;
    esac
}
export -f one
export directory chronos

for ((round = 0; round < rounds; round++)); do
    for name in "${names[@]}"; do
        echo "$name ${LAG_SEED:-$SRANDOM}"
    done
done | xargs -L 1 -P "${LANES:-4}" bash -c 'one "$@"' - | tee "$directory/results"
failed=$(grep -c '^FAILED' "$directory/results" || true)
echo "$(grep -c '^ok' "$directory/results" || true) passed, $failed failed"
[[ $failed -eq 0 ]]
