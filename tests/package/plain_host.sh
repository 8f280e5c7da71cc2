#!/bin/bash
# Goal: a host that release 0.9.0 has set up without an edition loses and repeats no tick in an upgrade, and a downgrade
# restores the edition that it had. The package rejects a host on which the new release would not work.
# Method: host 1 goes from /root/*.deb to /shared/*.deb, back, and forward again. A crontab entry, a schedule that a path
# owns and an app with plain names write each tick to a ledger in /shared. Host 2 has a cluster of feature level 8.
# test_services.sh prepares the hosts' network.
# shellcheck disable=SC2016
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
. tests/package/checks.sh
shared=${CHRONOS_HOSTS:-/var/tmp/chronos-hosts}/shared
ledger=$shared/ledger
yaml=/etc/chronos/chronos.yaml
drop_ins=/etc/systemd/system/chronos.service.d
upgrade='dpkg -i /shared/*.deb'
downgrade='dpkg -i /root/*.deb'
kinds=(entry file task)

on() { tools/hosts.sh run "$1" "$2" </dev/null; }
count() { grep -c "^$1 " "$ledger"; }
has_lines() { [[ $(count "$1") -ge $2 ]]; }
hold() { on "$1" "mkdir -p $drop_ins && printf '[Service]\\nEnvironment=CHRONOS_SERVER_CLUSTER_HOLD_LEVEL=$2\\n' >$drop_ins/hold.conf"; }
has_level() { within 60 says "\"feature_level\": $2," on "$1" 'chronos status -o json'; }
state() { on "$1" 'dpkg-query -W -f "\${Version} \${db:Status-Status}\n" chronos; systemctl is-active chronos chronos-worker'; }

# The node and the worker of host 1 must run the release $1, and report the edition $2.
runs() {
    on 1 'chronos status -o json' | python3 -c 'import json, sys
status = json.load(sys.stdin)
hosts = status["nodes"] + [worker for worker in status["workers"] if worker["id"] == "worker-server1"]
found = [(host["is_alive"], host["version"], str(host["edition"])) for host in hosts]
sys.exit(None if found == [(True, *sys.argv[1:])] * 2 else str(found))' "$@"
}

# Each kind of work must get a further tick.
work() { # STAGE
    local kind wanted=()
    for kind in "${kinds[@]}"; do wanted+=($(($(count "$kind") + 1))); done
    for i in "${!kinds[@]}"; do ok "$1: the ${kinds[i]} runs" within 90 has_lines "${kinds[i]}" "${wanted[i]}"; done
}

# The upgrade of the host $1 must fail with the text $2, and leave the old release in its state. dpkg runs the
# old package's postinst after the rejection, which restarts the services.
is_rejected() {
    local before
    before=$(state "$1")
    refuses "$2" on "$1" "$upgrade" && diff <(echo "$before") <(state "$1")
}

# Each line of the kind $1 has a tick, and the ticks must be $2 seconds apart. A repeated tick has the distance 0.
is_complete() {
    sed -n "s/^$1 //p" "$ledger" | sort -n |
        awk -v step="$2" 'NR > 1 && $1 != last + step { print last, "is followed by", $1; bad = 1 } { last = $1 } END { exit bad || NR < 4 }'
}

# Synchronizes the app's schedules with the SDK in /shared/$1, and replaces its worker. $2 has more arguments of App.
deploy() {
    mkdir -p "$shared/app-$1"
    cat >"$shared/app-$1/tasks.py" <<PYTHON
from chronos_tasks import App, context

app = App(name="shop"${2:-})


@app.task
def note() -> None:
    with open("/shared/ledger", "a") as ledger:
        ledger.write(f"task {context().tick.timestamp():.0f}\n")


app.schedule("notes", "@every 5s", note.request(), overlap="allow", spec={"missed": "MISSED_POLICY_ALL"})
PYTHON
    on 1 "run() { systemd-run --quiet --working-directory /shared/app-$1 -E PYTHONPATH=/shared/$1 -E PYTHONDONTWRITEBYTECODE=1 \
            -E CHRONOS_ADDRESS=127.0.0.1:7400 -E CHRONOS_TLS_CA=/var/lib/chronos/pki/ca.crt \
            -E CHRONOS_TOKEN_FILE=/root/app-token \"\$@\"; }
        run --wait --pipe python3 -m chronos_tasks tasks:app --sync-schedules &&
            run --unit app-$1 -p KillMode=mixed python3 -m chronos_tasks tasks:app"
}

old=$(dpkg-deb --field "$shared"/../*.deb Version)
new=$(dpkg-deb --field "$shared"/*.deb Version)
mkdir "$shared"/{old,new}
git archive "$(awk -v release="$old" '$1 == release { print $2 }' tools/releases.txt):sdk/python" chronos_tasks |
    tar -x -C "$shared/old"
cp -r sdk/python/chronos_tasks "$shared/new"
install -m 666 /dev/null "$ledger"
chmod 755 "$shared"
cat >"$shared/schedules.yaml" <<'YAML'
schedules:
  - name: by-path
    cron: "@every 5s"
    missed: all
    overlap: allow
    job: {shell: 'echo file $(date -d "$CHRONOS_SCHEDULED_AT" +%s) >>/shared/ledger'}
  - {name: stopped, cron: "@every 5s", paused: true, job: {shell: 'echo stopped >>/shared/ledger'}}
YAML
tools/hosts.sh up 1 2

ok "host 1 replaces cron with release $old" on 1 "$downgrade && "'
    echo "* * * * * root echo entry \$(date -d \"\${CHRONOS_SCHEDULED_AT:-now}\" +\\%s) >>/shared/ledger" >/root/entry &&
    chronos cron enable --yes && cp /root/entry /etc/cron.d/app'
ok "a file without a source is applied" on 1 'chronos schedule apply /shared/schedules.yaml'
ok "and its path owns the schedule" says 'server1:/shared/schedules.yaml' on 1 'chronos schedule get by-path'
ok "the app gets a token" on 1 'chronos token create shop --role submitter --queue default --allow work >/root/app-token'
ok "an app with plain names is deployed" deploy old
ok "the host has edition 1" within 30 runs "$old" 1
on 1 "cp $yaml /root/plain.yaml"
hold 1 9

while IFS='|' read -r file edit text; do
    on 1 "touch $file && cp $file /root/kept && $edit $file"
    ok "the upgrade is rejected after: $edit $file" is_rejected 1 "$text"
    on 1 "cp /root/kept $file"
done <<TABLE
$yaml|echo 'edition: 1' >>|edition 1 no longer exists
$yaml|sed -i '1i edition: "1"  # old'|$yaml:1: edition 1
$yaml|sed -i 's/^node:/&\\n  bootstrap_once: false/'|node.bootstrap_once must not be false
$yaml|sed -i 's/^node:/&\\n  keep_longer_pauses: False/'|node.keep_longer_pauses must not be false
/etc/chronos/server.env|sed -i 's/--bootstrap/& --edition 1/'|server.env:2: edition 1
/etc/chronos/worker.env|echo CHRONOS_WORKER_EDITION=1 >>|worker.env:3: edition 1
$drop_ins/hold.conf|echo Environment=CHRONOS_SERVER_NODE_BOOTSTRAP_ONCE=false >>|hold.conf:3: node.bootstrap_once
TABLE

hold 2 8
ok "host 2 creates a cluster with a hold" on 2 "$downgrade && chronos setup first && systemctl enable --now chronos chronos-worker"
ok "which has level 8" has_level 2 8
ok "its upgrade is rejected" is_rejected 2 'held at feature level 8'
on 2 "mv $drop_ins/hold.conf /root"
ok "also if only the status shows the hold" refuses 'chronos cluster finalize' on 2 'dpkg-deb --info /shared/*.deb preinst | sh -s upgrade'
on 2 "mv /root/hold.conf $drop_ins && systemctl daemon-reload && systemctl stop chronos"
ok "and if the node is stopped" is_rejected 2 "$drop_ins/hold.conf:2"
on 2 'systemctl start chronos'
ok "the old release finalizes the upgrade" within 60 on 2 'chronos cluster finalize'
ok "a label, a comment and the safe values are no obstacle, nor is the remaining hold" on 2 "
    sed -i -e 's/^worker:/&\\n  labels:\\n    edition: 1/' -e 's/^node:/&\\n  bootstrap_once: true  # not bootstrap_once: false/' $yaml &&
    $upgrade"
ok "which holds the level at 9" has_level 2 9
ok "a stopped node with that hold is accepted too" on 2 "$downgrade && systemctl stop chronos && $upgrade"
tools/hosts.sh destroy 2

work old
ok "host 1 is upgraded" on 1 "$upgrade"
ok "and has the safe defaults" within 60 runs "$new" 2
ok "its setup can be repeated" says 'nothing was changed' on 1 'chronos setup first --address 127.0.0.1 --edition 2 && chronos cron enable --yes'
ok "its settings are unchanged" on 1 "cmp $yaml /root/plain.yaml"
work upgraded
ok "it is downgraded" on 1 "$downgrade"
ok "and has edition 1 again" within 60 runs "$old" 1
work downgraded

ok "it declares edition 2, and is upgraded again" on 1 "echo 'edition: 2' >>$yaml && $upgrade"
ok "and works" within 60 runs "$new" 2
ok "its setup can be repeated without the edition" says 'nothing was changed' on 1 'chronos setup first --address 127.0.0.1'
ok "its settings are replaced, and it is downgraded" on 1 "chronos setup first --address 127.0.0.1 --replace && $downgrade"
ok "and still has edition 2" within 60 runs "$old" 2
ok "it is upgraded for the last time" on 1 "$upgrade"
ok "and the upgrade is finalized" within 60 says 'is now' on 1 'chronos cluster finalize'
work finalized

apply='chronos schedule apply /shared/schedules.yaml --prune'
ok "the file now needs a source" refuses 'source: is required' on 1 "$apply"
ok "and a take-over" refuses '--take-over' on 1 "$apply --source billing"
sed -i 's/ paused: true,//' "$shared/schedules.yaml"
ok "which adopts the schedules" says '0 to create, 2 to change, 0 to delete' on 1 "$apply --source billing --take-over"
ok "the app keeps its names with today's SDK" deploy new ', namespaced=False'
ok "and its old worker stops" on 1 'systemctl stop app-old'
work adopted

ok "the schedules are paused" on 1 'chronos schedule pause by-path notes'
ok "and their runs finish" within 60 on 1 'chronos status -o json | tr -d " \n" | grep "\"jobs_pending\":0,\"jobs_running\":0"'
ok "each minute of the crontab has run once" is_complete entry 60
ok "each tick of the file has run once" is_complete file 5
ok "each tick of the app has run once" is_complete task 5
ok "the paused schedule has never run" no grep stopped "$ledger"
for kind in "${kinds[@]}"; do echo "The ledger has $(count "$kind") ticks of the $kind."; done
finish
