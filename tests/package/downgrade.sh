#!/bin/bash
# Goal: after the downgrade in docs/edition-1/release-differences.md, each crontab entry runs once a minute.
# Method: one entry is migrated under 0.4.0, and another is added after the backup. Each run records its minute and
# its scheduler. test_services.sh runs this script on a booted host that has cron. Usage: downgrade.sh OLD.deb NEW.deb
set -uo pipefail
# shellcheck source=tests/package/checks.sh
. "$(dirname "$0")/checks.sh"

entry() { echo "* * * * * root echo \$(date +\\%R) $1 \${CHRONOS_JOB_ID:+chronos} >>/root/runs" >"/etc/cron.d/$1"; }
runs_at() { sed -n "s/^$1 //p" /root/runs | sort | xargs; }
ran_at() { [[ $(runs_at "$1") == "$2" ]] || { cat /root/runs; return 1; }; }

# The runs of the next minute must be $1. A second run would have started by second 10.
next_minute_runs() {
    local start=$((EPOCHSECONDS / 60 * 60 + 60))
    sleep $((start + 10 - EPOCHSECONDS))
    within 30 ran_at "$(date -d "@$start" +%R)" "$1"
}

ok "0.4.0 is installed" dpkg -i "$1"
ok "and set up" chronos setup first --users '*,root'
ok "and starts" systemctl start chronos chronos-worker
entry moved
ok "an entry is migrated" within 60 chronos migrate-cron --yes --without-mail /etc/cron.d/moved
ok "a backup is created" chronos backup create /var/backups/before-upgrade.backup
ok "the package is upgraded" dpkg -i "$2"
entry added
ok "the crontabs are mirrored" within 60 chronos cron enable --yes
ok "a reinstallation succeeds" dpkg -i "$2"
ok "and leaves cron masked" says masked systemctl is-enabled cron

# The package must return the crontabs even if "chronos cron disable" was omitted.
systemctl stop chronos-worker chronos
output=$(dpkg -i "$1" 2>&1)
echo "$output"
pause="chronos schedule pause -l crontab.host=$(uname -n)"
ok "the downgrade returns the crontabs" says 'Cron runs the entries from' echo "$output"
ok "and names the command for migrated entries" says "$pause" echo "$output"
ok "cron is running" systemctl is-active cron
ok "the backup is restored" chronos setup restore /var/backups/before-upgrade.backup --reset
ok "the node starts" systemctl start chronos
ok "the schedules are paused" within 30 sh -c "$pause"
sleep 60
ok "the worker starts" systemctl start chronos-worker
ok "cron runs each entry once" next_minute_runs 'added moved'
ok "no earlier minute has two runs of an entry" test -z "$(cut -d ' ' -f 1,2 /root/runs | sort | uniq -d)"
ok "the entry can be migrated again" chronos migrate-cron --yes --without-mail /etc/cron.d/moved
ok "and then runs only as a schedule" next_minute_runs 'added moved chronos'
finish
