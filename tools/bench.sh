#!/bin/sh
# Runs `make bench`: bench.sh PROGRAM [ARGUMENT...]. See docs/benchmarks.md and docs/internals/performance.md.
#
#   features ...  tests/bench/features/run.py
#   steady ...    tools/steady.py
#   release ...   tools/release_costs.py, which compares with the program $OLD or else with the previous release
#   others        `chronos bench`; without arguments, it is followed by `features` and `release`
set -eu
tools=$(dirname "$0")
program=$1
shift

if [ $# -eq 0 ]; then
    "$program" bench
    "$0" "$program" features
    set -- release
fi
case $1 in
features)
    shift
    exec "$tools/../tests/bench/features/run.py" "$program" "$@"
    ;;
steady)
    shift
    exec "$tools/steady.py" "$program" "$@"
    ;;
release)
    shift
    old=${OLD:-$(OPTIMIZED=1 "$tools/previous_release.sh")}
    exec "$tools/release_costs.py" "$program" "$old" "$@"
    ;;
*) exec "$program" bench "$@" ;;
esac
