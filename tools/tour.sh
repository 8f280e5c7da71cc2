#!/usr/bin/env bash
# A guided tour: a local cluster, a few real commands through different nodes, then it stays up.
# ONCE=1 ends it after the tour. tools/tour.sh PATH-TO-chronos
set -euo pipefail
chronos=$(realpath "${1:?the chronos binary}")
once=${ONCE:-}
base=${BASE_PORT:-7400}
work=$(mktemp -d)
dev=

finish() {
    local code=$?
    trap - EXIT INT TERM
    if [[ -n $dev ]] && kill -0 "$dev" 2>/dev/null; then
        kill -TERM "$dev"
        wait "$dev" || true
    fi
    rm -rf "$work"
    exit "$code"
}
trap finish EXIT
trap 'exit 0' INT TERM

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }
[[ -t 1 && -z ${NO_COLOR:-} ]] || say() { printf '\n%s\n' "$*"; }
show() { # print the command as one would type it, then run it
    local line= word
    for word in "$@"; do
        [[ $word =~ ^[A-Za-z0-9_./:,=@+-]+$ ]] && line+=" $word" || line+=" '${word//\'/\'\\\'\'}'"
    done
    printf '$ chronos%s\n' "$line"
    "$chronos" "$@"
}

say "Starting a cluster of three nodes"
"$chronos" dev --base-port "$base" >"$work/banner" &
dev=$!
until grep -qs Ctrl-C "$work/banner"; do
    kill -0 "$dev" 2>/dev/null || { echo "the cluster did not start" >&2; exit 1; }
    sleep 0.1
done
node() { echo "127.0.0.1:$((base + 10 * $1))"; }
all="$(node 0),$(node 1),$(node 2)"
sed -n '/^Dashboard/q;p' "$work/banner"

say "Submit a job to node 1 and wait for it to finish"
show job submit --wait -a "$(node 0)" --name greeting -- echo "hello from a replicated log"

say "Submit a shell command to node 2 and follow its output"
show job submit --follow -a "$(node 1)" --name counting \
    --shell 'for i in 1 2 3; do echo "step $i in $(basename "$PWD")"; sleep 0.2; done'

say "Submit a failing job to node 3; the exit code reports the failure"
show job submit --wait -a "$(node 2)" --name failing -- sh -c 'echo "no luck" >&2; exit 3' ||
    echo "(exit code $?)"

say "Submit twenty jobs across all nodes, and read the output of the last one"
for i in $(seq 1 20); do
    "$chronos" job submit -a "$(node $((i % 3)))" --name "batch-$i" -- sh -c "echo $((i * i))" \
        >>"$work/ids" || exit 1
done
last=$(tail -n 1 "$work/ids")
deadline=$((SECONDS + 30))
while "$chronos" job list -a "$all" -s pending -s running -n 1 -o json | grep -q '"state"'; do
    [[ $SECONDS -lt $deadline ]] || { echo "the jobs did not finish in time" >&2; exit 1; }
    sleep 0.1
done
show job logs -a "$all" "$last"

say "Create a schedule that runs every second, pause it, and show its history"
show schedule create pulse -a "$(node 0)" --cron '@every 1s' -- \
    sh -c 'echo "tick of $CHRONOS_SCHEDULED_AT"'
deadline=$((SECONDS + 30))
until [[ $("$chronos" schedule history pulse -a "$all" -o json | grep -c '"fired": *true') -ge 3 ]]; do
    [[ $SECONDS -lt $deadline ]] || { echo "the schedule did not fire in time" >&2; exit 1; }
    sleep 0.1
done
show schedule pause pulse -a "$(node 1)"
show schedule history pulse -a "$(node 2)"
show why pulse -a "$(node 1)"

say "List the jobs, using node 2"
show job list -a "$(node 1)" --limit 12

say "Show the cluster status, using node 3"
show status -a "$(node 2)"

if [[ -n $once ]]; then
    say "End of the tour."
    exit 0
fi
say "The cluster keeps running"
sed -n '/^Dashboard/,$p' "$work/banner"
wait "$dev"
