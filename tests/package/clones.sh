#!/usr/bin/env bash
# Goal: the procedures of docs/operations/cloning.md work. A clone that boots before its original is reported and
# repaired, and so is the clone of a node's host. Every host then runs its crontab once a minute.
# Method: booted hosts with cron, which test_services.sh has prepared. A clone has a copy of another host's disk.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
. tests/package/checks.sh

on() { tools/hosts.sh run "$@" </dev/null; }
token() { on 1 chronos cluster join-token --for worker; }
alarm() { within 60 says "$1" on 1 chronos check; }

new_host() {
    tools/hosts.sh up "$1"
    on "$1" 'dpkg -i /root/*.deb' >/dev/null 2>&1
    tools/hosts.sh run "$1" 'cat >/etc/cron.d/ledger' <<'ENTRY'
* * * * * root echo $(($(date +\%s) / 60)) $(grep -q chronos /proc/self/cgroup && echo chronos || echo cron) >>/root/runs
ENTRY
}

power_off() { on "$1" systemctl poweroff; within 120 tools/hosts.sh is-off "$1"; }

# Copies the disk of host $1, which is off, to host $2. With a third argument, the copy keeps the machine id.
copy() {
    local disk=$CHRONOS_HOSTS/$2/disk
    mkdir -p "$CHRONOS_HOSTS/$2"/{work,root}
    cp -a "$CHRONOS_HOSTS/$1/disk" "$disk"
    sed -i "s/server$1/server$2/" "$disk"/etc/{hostname,hosts}
    sed -i "s/10.0.0.$1/10.0.0.$2/" "$disk/etc/systemd/network/10-host0.network"
    [[ $# -gt 2 ]] || printf '%032x\n' "$2" >"$disk/etc/machine-id"
    rm -f "$disk/root/runs"
}

# Runs the commands under the heading $1 of the page. Its host 10.0.0.3 is the host $2.
follow() {
    local line host token='' count=0
    while read -r line; do
        if [[ $line =~ ^#\ On\ 10\.0\.0\.([0-9]) ]]; then
            host=${BASH_REMATCH[1]/3/${2:-3}}
        elif [[ -n $line ]]; then
            token=$(on "$host" "${line//TOKEN/$token}") || return
            count=$((count + 1))
        fi
    done < <(awk -v title="## $1" '/^##/ { here = $0 == title } /^```/ { code = !code; next } here && code' docs/operations/cloning.md)
    [[ $count -gt 0 ]]
}

# The host $1 must have one run in each minute from $3 to now, and the last one must be by $2.
runs_once() {
    local last=$((EPOCHSECONDS / 60))
    within 30 on "$1" "tail -n 1 /root/runs | awk '\$1 >= $last' | grep -w $2" &&
        diff <(seq "$3" "$last") <(on "$1" "awk '\$1 >= $3 && \$1 <= $last { print \$1 }' /root/runs")
}
next_minute() { sleep $((68 - EPOCHSECONDS % 60)); }

new_host 1
new_host 2
ok "the node starts" on 1 'chronos setup first && systemctl enable --now chronos chronos-worker'
within 30 on 1 chronos status
ok "a worker host joins" on 2 "chronos setup worker - <<<$(token) && systemctl enable --now chronos-worker"
ok "no process shows the token" no on 2 'ps axww | grep "chronos-[j]oin"'
ok "status does not name the node's service there" says 'runs a worker, but no node' on 2 chronos status --timeout 1s
for host in 1 2; do
    ok "host $host replaces cron" says '"changed": true' on $host chronos cron enable --yes --json
    ok "and only once" says '"changed": false' on $host chronos cron enable --json
    ok "unless its worker would not start at boot" on $host 'systemctl disable chronos-worker &&
        chronos cron enable --yes && systemctl is-enabled chronos-worker'
done

power_off 1
power_off 2
copy 2 3 with-machine-id
copy 1 4
tools/hosts.sh up 1 3 4
ok "the clone of the worker host connects first" within 60 says 'is connected' on 3 systemctl status chronos-worker
tools/hosts.sh up 2
first=$((EPOCHSECONDS / 60 + 1))
ok "the alarm names both hosts" alarm 'from host server3, and another worker with this id, on host server2'
ok "the clone of the node's host is reported" alarm 'host server4 is a clone of host server1'
ok "its node names the setting" says 'set node.listen' on 4 journalctl -u chronos
ok "the original cannot be repaired" refuses 'not a clone' on 2 chronos host repair-clone "$(token)" --yes
ok "a token for nodes changes nothing" refuses 'nothing was changed' on 3 chronos host repair-clone "$(on 1 chronos cluster join-token)" --yes
sleep 65 # A rejected clone marks itself after a minute, but the original must not.
ok "the clone is repaired" follow 'Repairing a clone'
ok "and so is that of the node's host" follow 'Repairing a clone' 4
ok "a repetition is rejected" refuses 'not a clone' on 3 chronos host repair-clone "$(token)" --yes
next_minute
ok "the cluster is healthy" within 90 on 1 chronos check
ok "no job has failed" no says Failed on 1 chronos job list --state failed
for host in 1 2 3 4; do
    ok "host $host has its own id" says "server$host" on 1 "timeout 60 chronos job submit --host worker-server$host --follow -- hostname"
    ok "and its own schedules" on $host chronos cron status
    ok "and has run its entry once a minute" runs_once $host chronos $first
done
tools/hosts.sh kill 4

# A new MAC address makes the original look like the copy that has connected before it.
power_off 3
copy 3 6 with-machine-id
tools/hosts.sh up 6
within 60 says 'is connected' on 6 systemctl status chronos-worker
tools/hosts.sh up 3
on 3 'ip link set host0 address 02:00:00:00:00:03; systemctl restart chronos-worker'
ok "an original with a new address considers itself a copy" within 150 on 3 test -e /var/lib/chronos-worker/copy
tools/hosts.sh kill 6
ok "it is told to keep its identity" on 3 chronos host keep-identity
ok "and reconnects" within 240 on 3 'systemctl show -p StatusText chronos-worker | grep "is connected"'
tools/hosts.sh kill 3

ok "a node's data is protected" refuses --delete-node-data on 1 chronos host prepare-image --yes
on 2 'mkdir -p /var/data/reports; cp /etc/chronos/chronos.yaml /root/; echo "  data_dir: /var/data" >>/etc/chronos/chronos.yaml'
ok "other files are protected" refuses '/var/data/reports does not belong' on 2 chronos host prepare-image --yes
on 2 'cp /root/chronos.yaml /etc/chronos/; ip link set host0 address 02:00:00:00:00:02'
ok "a worker host is prepared for an image" follow 'Preparing an image'
ok "it has no key or token" no on 2 'grep -rl -e "PRIVATE KEY" -e chronos-join /etc/chronos /var/lib/chronos*'
ok "a repetition changes nothing" says '"changed": false' on 2 chronos host prepare-image --yes --json
next_minute
ok "cron runs its entry" runs_once 2 cron $first
ok "its worker can be forgotten" within 60 on 1 chronos worker forget worker-server2
power_off 2
copy 2 5 with-machine-id
tools/hosts.sh up 5
ok "a copy of the image joins" on 5 "chronos setup worker $(token) --reset && systemctl enable --now chronos-worker &&
    chronos cron enable --yes"
ok "with its own id" says 'on worker worker-server5' on 5 chronos cron status
finish
