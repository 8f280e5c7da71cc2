#!/bin/sh
# Runs `make bench`: bench.sh PROGRAM [ARGUMENT...]. See docs/benchmarks.md and docs/internals/performance.md.
#
#   steady ...    tools/steady.py
#   release ...   tools/release_costs.py, which compares with the program $OLD or else with the previous release
#   others        `chronos bench`; without arguments, it is followed by `release`
set -eu
tools=$(dirname "$0")
program=$1
shift

[ $# -gt 0 ] || { "$program" bench; set -- release; }
case $1 in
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
