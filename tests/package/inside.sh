#!/bin/bash
# Goal: what an administrator does with the installed package works with a real systemd: configuring, starting,
# upgrading under load, a node that hangs, removing, purging; and through all of it no job ends. Method: the
# commands, typed on a Debian 12 that has booted; tools/test_package.sh starts it.
set -uo pipefail
export HOME=/root LC_ALL=C
failed=0

ok() { # name command...: the command must succeed
    local name=$1 out
    shift
    if out=$("$@" 2>&1); then
        echo "ok      $name"
    else
        echo "FAILED  $name: $out" | head -n 12
        failed=$((failed + 1))
    fi
}
no() { ! "$@"; }
within() { # seconds command...
    local end=$((SECONDS + $1))
    shift
    until "$@" >/dev/null 2>&1; do
        [[ $SECONDS -lt $end ]] || { "$@"; return 1; }
        sleep 0.5
    done
}
says() { # words command...
    local words=$1 out
    shift
    out=$("$@" 2>&1)
    [[ $out == *"$words"* ]] || { echo "\"$words\" is not in: $out"; return 1; }
}
packages=(/test/*.deb)
new=$(printf '%s\n' "${packages[@]}" | grep -v before)
old=$(printf '%s\n' "${packages[@]}" | grep before)

ip link add net0 type veth peer name net1
ip addr add 10.0.0.1/24 dev net0
ip link set net0 up
ip link set net1 up

echo "== documentation"
for file in docs/operations/membership.md examples/prometheus/alerts.yml examples/prometheus/scrape.yml copyright.libc6; do
    ok "$file is installed" test -s "/usr/share/doc/chronos/$file"
done
for notice in 'Fedor Indutny' 'Jason Miller' 'LGPL-2.1'; do
    ok "the notice of $notice" grep -q "$notice" /usr/share/doc/chronos/copyright
done
ok "the source of glibc is named" says 'glibc (= ' dpkg-deb -f "$new" Built-Using

echo "== not configured"
for service in chronos chronos-worker; do
    ok "$service does not start" no systemctl start $service
    ok "$service says why" within 20 says 'chronos setup' systemctl status $service
    ok "$service is not tried again and again" says 0 systemctl show -P NRestarts $service
done

echo "== configured"
ok "setup" says 'systemctl enable --now chronos chronos-worker' chronos setup first
ok "the services start" systemctl enable --now chronos chronos-worker
ok "the node says what it is" within 60 says 'leader, term' systemctl status chronos
ok "a job runs, as the user that jobs have" says chronos-jobs chronos job submit --follow -- id -un
ok "the node's files are its own" says '700 chronos' stat -c '%a %U' /var/lib/chronos

echo "== jobs outlive their services"
plain=$(chronos job submit --no-timeout -- sleep 86401)
limits=(--memory 64MiB --tasks 10)
if ! grep -q memory /sys/fs/cgroup/cgroup.controllers; then
    echo "not run jobs with limits: this host gives no control groups of version 2 away"
    limits=()
fi
limited=$(chronos job submit --no-timeout "${limits[@]}" -- sleep 86402)
ok "a job runs" within 60 pgrep -f 'sleep 86401'
ok "another one, with limits" within 60 pgrep -f 'sleep 86402'
before=$(pgrep -f 'sleep 8640[12]$' | sort | tr '\n' ' ')
the_same() { [[ $(pgrep -f 'sleep 8640[12]$' | sort | tr '\n' ' ') == "$before" ]] || { ps ax | tail -n 20; return 1; }; }
both_run() { says Running chronos job get "$plain" && says Running chronos job get "$limited"; }
ok "systemctl restart chronos-worker" systemctl restart chronos-worker
ok "the same processes run" the_same
ok "the worker goes on with them" within 60 both_run
kill -9 "$(systemctl show -P MainPID chronos-worker)"
ok "a worker that was killed comes back" within 60 systemctl is-active chronos-worker
ok "the same processes run" the_same

echo "== an upgrade under load"
load() {
    local n=0
    while [[ ! -e /run/enough ]]; do
        n=$((n + 1))
        chronos job submit --call-timeout 60s -- true >>/run/accepted || echo "$n" >>/run/refused
    done
}
load &
ok "the upgrade" dpkg -i "$new"
ok "the new version runs" within 60 says 'leader, term' systemctl status chronos
touch /run/enough
wait
ok "no submit was refused" test ! -e /run/refused
ok "there were some" test -s /run/accepted
ok "the same processes run" the_same
ok "the worker goes on with them" within 60 both_run
ended() { [[ $(chronos job list --all -s completed | wc -l) -gt $(wc -l </run/accepted) ]]; }
ok "all that was accepted has run" within 120 ended

echo "== a node that hangs"
pid=$(systemctl show -P MainPID chronos)
kill -STOP "$pid"
another() { [[ $(systemctl show -P MainPID chronos) != "$pid" ]] && systemctl is-active chronos; }
ok "the watchdog has it started anew" within 120 another
ok "the same processes run" the_same

echo "== removed"
mkdir -p /etc/cron.d && echo '#chronos# * * * * * root true' >/etc/cron.d/migrated
ok "remove" sh -c 'dpkg -r chronos 2>/tmp/removal'
ok "it warns about migrated entries" grep -q 'sed .*/etc/cron.d/migrated' /tmp/removal
rm /etc/cron.d/migrated
ok "the services are gone" no pgrep -x chronos
ok "the data is there" test -s /var/lib/chronos/meta
ok "the configuration, too" test -s /etc/chronos/chronos.yaml
ok "the same processes run" the_same
ok "installed again" dpkg -i "$old"
ok "it starts" systemctl start chronos chronos-worker
ok "and goes on with the jobs" within 60 both_run
ok "which can be cancelled" chronos job cancel "$plain" "$limited"
ok "and end" within 60 no pgrep -f 'sleep 8640'

echo "== purged"
ok "purge" dpkg -P chronos
ok "the services are gone" no pgrep -x chronos
for path in /etc/chronos /var/lib/chronos /var/lib/chronos-worker; do
    ok "$path is gone" test ! -e $path
done

echo "== how much of the system the node sees"
dpkg -i "$new" >/dev/null 2>&1
systemd-analyze security --no-pager chronos.service | tail -n 1
[[ $failed -eq 0 ]] || journalctl --no-pager -q -u chronos -u chronos-worker | tail -n 60
echo "$failed failed"
[[ $failed -eq 0 ]]
