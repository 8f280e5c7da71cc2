#!/usr/bin/env bash
# Goal: at a reboot, a crontab entry has as long to clean up as under cron, and a command has its whole kill_grace.
# The node stays up until their results are recorded.
# Method: host 1 keeps cron, and host 2 replaces it. Both reboot while the same entries run, which write to a ledger in
# /shared. The cleanups outlast the stop timeouts in the unit files. The hosts' network must be prepared with
# `tools/hosts.sh init DEB cron`. Usage: reboot_cleanup.sh
# shellcheck disable=SC2016
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
. tests/package/checks.sh
shared=${CHRONOS_HOSTS:-/var/tmp/chronos-hosts}/shared
ledger=$shared/ledger

on() { tools/hosts.sh run "$1" "$2" </dev/null; }
has() { grep -q "^server$1 $2 $3 " "$ledger"; } # HOST JOB EVENT

# Succeeds if the job $2 on host $1 lived for $3 to $4 seconds after SIGTERM.
lived() {
    awk -v host="server$1" -v job="$2" -v low="$3" -v high="$4" '
        $1 == host && $2 == job { if ($3 == "term") term = $4; last = $4 }
        END { print last - term " s"; exit !(term && last - term >= low && last - term <= high) }' "$ledger"
}

chmod 1777 "$shared"
install -m 666 /dev/null "$ledger"
install -m 755 /dev/stdin "$shared/backup" <<'SCRIPT'
#!/bin/sh
# Runs once on each host, until SIGTERM, and then cleans up. Usage: backup NAME SECONDS
exec >/dev/null 2>&1
name="$(uname -n) $1" stopped=
mkdir "/shared/$name" || exit 0
note() { echo "$name $1 $(date +%s)" >>/shared/ledger; }
trap '' HUP
trap 'stopped=yes' TERM
note start
while [ -z "$stopped" ]; do sleep 0.5; done
note term
end=$(($(date +%s) + $2))
while [ "$(date +%s)" -lt $end ]; do sleep 1; note cleaning; done
note cleaned
SCRIPT

tools/hosts.sh up 1 2
ok "host 2 replaces cron" on 2 'dpkg -i /root/*.deb && chronos cron enable --yes'
ok "an identical setup changes nothing" says 'nothing was changed' on 2 'chronos setup first --address 127.0.0.1'
for n in 1 2; do
    on $n 'printf "# chronos: %s\n* * * * * root /shared/backup %s\n" slow "slow 70" stuck "stuck 900" >/etc/cron.d/backup'
done
job=$(on 2 'chronos run --no-timeout --kill-grace 3m -- /shared/backup command 110')
for started in "1 slow" "1 stuck" "2 slow" "2 stuck" "2 command"; do
    # shellcheck disable=SC2086
    ok "host $started has started" within 130 has $started start
done

for n in 1 2; do on $n 'touch /run/before-reboot; systemctl reboot'; done
for n in 1 2; do
    ok "host $n reboots" within 300 on $n 'test ! -e /run/before-reboot && systemctl is-active multi-user.target'
    ok "its cleanup of 70 seconds has finished" has $n slow cleaned
    ok "its stuck cleanup was killed after 90 seconds" lived $n stuck 80 100
    echo "#       server$n: $(lived $n stuck 80 100)"
done
ok "the command's cleanup of 110 seconds has finished" has 2 command cleaned
ok "the command runs again" within 60 says '"state": "JOB_STATE_COMPLETED"' on 2 "chronos job get $job -o json"
ok "the history has the interrupted entry" says interrupted on 2 'chronos schedule history slow'
journal=$(on 2 'journalctl -q -b -1 -u "chronos*"')
ok "the journal has the shutdown" says 'shutdown timeout expired' echo "$journal"
ok "no unit timed out, and every result was confirmed" no grep -E 'timed out|unconfirmed results' <<<"$journal"
finish
