#!/usr/bin/env bash
# Goal: `chronos cron enable` makes a single server that mails its failures, and each entry then runs once a minute
# through reboots, a new address, other cron packages, and the procedures that add the server to a cluster or
# remove it. The entries also run if the network, the time and the node are missing.
# Method: the scenarios run concurrently on booted hosts with cron and Exim, which test_services.sh has prepared. Each
# run of an entry records its minute and its service. Usage: replace_cron.sh [SCENARIO...]
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
. tests/package/checks.sh
guide=docs/guide/migrating-from-cron.md

on() { tools/hosts.sh run "$@" </dev/null; }
install() { on "$1" "DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends /shared/$2/*.deb"; }
is_failing() { refuses "$2" on "$1" chronos cron status && within 40 says "$2" on "$1" chronos status; }
is_mailed() { within 90 on "$1" "grep -rqi '^Subject:.*$2' /var/mail"; }

new_host() {
    tools/hosts.sh up "$1"
    on "$1" 'dpkg -i /root/*.deb' >/dev/null 2>&1
    tools/hosts.sh run "$1" 'cat >/etc/cron.d/ledger' <<'ENTRY'
* * * * * root date -Iminutes | cut -c 12-16 | sed "s/$/ $(grep -q chronos /proc/self/cgroup && echo chronos || echo cron)/" >>/root/runs
ENTRY
}

# Leaves 40 seconds for a step that must not cross the start of a minute.
early_in_minute() { while ((EPOCHSECONDS % 60 < 5 || EPOCHSECONDS % 60 > 20)); do sleep 1; done; }

reboot_host() {
    early_in_minute
    on "$1" systemctl poweroff
    within 120 tools/hosts.sh is-off "$1" && tools/hosts.sh up "$1"
}

# On the host $1, the next minute must have one run, by $2, and no earlier minute may have two. A second run would
# have started by second 8.
next_minute() {
    local start=$((EPOCHSECONDS / 60 * 60 + 60))
    sleep $((start + 8 - EPOCHSECONDS))
    within 20 on "$1" "cat /root/runs; grep -qx '$(date -u -d "@$start" +%R) $2' /root/runs" &&
        on "$1" '! cut -c 1-5 /root/runs | uniq -d | grep .'
}

# Runs the commands under the heading $1 of the guide. The further arguments are its hosts 10.0.0.1 and 10.0.0.2.
follow() {
    local line host out token='' count=0
    early_in_minute
    while read -r line; do
        if [[ $line =~ ^#\ On\ 10\.0\.0\.([12]) ]]; then
            host=${*:BASH_REMATCH[1]+1:1}
        elif [[ -n $line ]]; then
            out=$(within 30 on "$host" "{ ${line//TOKEN/$token}; } >/root/out 2>/root/errors" && on "$host" cat /root/out) ||
                { echo "$line: $(on "$host" cat /root/errors)"; return 1; }
            [[ $line != *join-token* ]] || token=$out
            count=$((count + 1))
        fi
    done < <(awk -v title="### $1" '/^##/ { here = $0 == title } /^```/ { code = !code; next } here && code' $guide)
    [[ $count -gt 0 ]]
}

single() {
    new_host 1
    on 1 'useradd -m ann; echo "* * * * * exit 3" | crontab -u ann -'
    ok "the plan names the entries and the server" says 'will become a single server' on 1 chronos cron enable --dry-run
    ok "it needs confirmation" refuses --yes on 1 chronos cron enable
    ok "and changes nothing without it" on 1 test ! -e /etc/chronos
    ok "one command takes over" says 'Chronos runs the entries' on 1 chronos cron enable --yes
    ok "Chronos runs the next minute" next_minute 1 chronos
    ok "the node listens only on loopback" on 1 'ss -Hltnp | grep chronos && ! ss -Hltunp | grep chronos | grep -v " 127.0.0.1:"'
    ok "no job can run as root" no on 1 chronos job submit --wait --user root -- true
    on 1 'install -m 644 /var/lib/chronos/pki/ca.crt /tmp/ca.crt'
    ok "another user has no access" refuses token on 1 "su ann -c 'CHRONOS_TLS_CA=/tmp/ca.crt chronos job list'"
    ok "and cannot use the socket for mail" on 1 'test -S /run/chronos-sendmail.socket && su ann -c "test ! -w /run/chronos-sendmail.socket"'
    ok "Exim delivers the failure to root" is_mailed 1 'exit.*fail'

    on 1 'sed -i s/10.0.0.1/10.0.0.11/ /etc/systemd/network/10-host0.network; echo moved >/etc/hostname; echo 127.0.1.1 moved >>/etc/hosts'
    ok "the host reboots with another address and name" reboot_host 1
    ok "which it has" says $'moved\n10.0.0.11' on 1 'hostname; hostname -I'
    ok "the entries still run" next_minute 1 chronos
    ok "with the same schedules" says server1-date on 1 chronos cron status
    on 1 'echo "no entry" >/etc/cron.d/invalid'
    ok "an alarm is mailed too" is_mailed 1 'crontab'
    on 1 rm /etc/cron.d/invalid

    new_host 2
    ok "the server grows" follow 'Growing into a cluster' 1 2
    ok "to two voters" within 60 on 2 'chronos status | grep -c voter | grep -x 2'
    ok "the entries still run" next_minute 1 chronos
    ok "and keep their history" says "$(on 1 'grep -m 1 chronos /root/runs | cut -c 1-5')" on 2 chronos schedule history server1-date
}

joins() { # HEADING SINGLE_HOST CLUSTER_HOST
    new_host "$2"
    new_host "$3"
    on "$3" 'chronos setup first && systemctl enable --now chronos chronos-worker' >/dev/null 2>&1
    ok "the single server is set up" on "$2" chronos cron enable --yes
    ok "it joins" follow "$1" "$3" "$2"
    ok "its entries still run" next_minute "$2" chronos
    ok "and have their history in the cluster" within 30 says ' ok ' on "$3" chronos schedule history "server$2-date"
    ok "it reboots" reboot_host "$2"
    ok "and runs them again" next_minute "$2" chronos
    ok "without a problem" on "$2" chronos cron status
}
worker() { joins 'Joining a cluster as a worker' 3 4; }
node() { joins 'Joining a cluster as a node' 5 6; }

handover() {
    new_host 7
    on 7 'apt-get purge -y exim4-base exim4-config' >/dev/null
    ok "a single server can be set up in advance" on 7 'chronos setup first --address 127.0.0.1 && systemctl start chronos chronos-worker'
    ok "the plan says that there is no mail" within 30 says 'NO MAIL' on 7 chronos cron enable --dry-run
    ok "services that were only started take over" on 7 chronos cron enable --yes
    ok "the host reboots" reboot_host 7
    ok "and Chronos runs the entries" next_minute 7 chronos
    ok "stopping cron fails" refuses 'systemctl status cron' on 7 systemctl stop cron
    ok "and its status names the replacement" says 'chronos cron hold' on 7 systemctl status cron

    on 7 systemctl --quiet disable chronos-worker
    ok "a disabled service is reported" is_failing 7 'chronos-worker.service is not enabled'
    ok "Postfix is installed" install 7 postfix
    ok "repeating the command adds the mail" says 'Created notifier root' on 7 'systemctl start postfix; chronos cron enable --yes'
    ok "which Postfix delivers" is_mailed 7 test
    ok "and enables the service" on 7 chronos cron status

    ok "cron can be purged" on 7 apt-get purge -y cron
    ok "and installed again" install 7 cron
    ok "the entries go back to it" on 7 chronos cron disable
    ok "the host reboots" reboot_host 7
    ok "and cron runs them" next_minute 7 cron
    ok "cron can be stopped again" on 7 systemctl stop cron
}

later_package() { # HOST PACKAGE
    early_in_minute
    ok "$2 is installed" install "$1" "$2"
    ok "and runs the entries alone" next_minute "$1" cron
    ok "which is reported" is_failing "$1" "$2 runs the crontabs"
    ok "the host reboots" reboot_host "$1"
    ok "and still runs each entry once" next_minute "$1" cron
    ok "the entries can be left to it" on "$1" 'chronos cron disable && chronos cron status'
}

others() {
    new_host 8
    ok "Chronos takes over" on 8 chronos cron enable --yes
    on 8 'systemctl unmask cron' 2>/dev/null
    ok "an unmasked cron is reported" is_failing 8 'no longer masked'
    ok "and masked again" on 8 'chronos cron enable --yes && chronos cron status'
    ok "BusyBox is installed" install 8 busybox-static
    ok "its crond starts" on 8 systemd-run --unit=other busybox crond -f
    ok "and is reported" is_failing 8 BusyBox
    ok "it prevents a takeover" refuses 'remove it first' on 8 chronos cron enable --yes
    on 8 'systemctl stop other; systemd-run --unit=user --uid=nobody bash -c "exec -a crond sleep 1000"' 2>/dev/null
    ok "a user's process of that name does not count" within 30 on 8 chronos cron status
    later_package 8 bcron
}

timers() {
    new_host 9
    ok "Chronos takes over" on 9 chronos cron enable --yes
    later_package 9 systemd-cron
}

removal() {
    new_host 10
    ok "Chronos takes over" on 10 chronos cron enable --yes
    ok "a backup is restored" on 10 'chronos backup create b && systemctl stop chronos && chronos setup restore b --reset'
    ok "the server starts" on 10 systemctl restart chronos chronos-worker
    ok "on loopback" says 127.0.0.1:7400 on 10 chronos status
    ok "it is resumed" on 10 chronos cluster resume
    ok "and still sends mail" on 10 chronos notify test root
    on 10 'echo "* * * * * root touch /root/started; sleep 600" >/etc/cron.d/long'
    on 10 'echo "bakup: {}" >>/etc/chronos/chronos.yaml; systemctl restart chronos' 2>/dev/null
    ok "a failed node is mailed" is_mailed 10 'node on server10 has failed'
    ok "the node is repaired" on 10 'sed -i /^bakup/d /etc/chronos/chronos.yaml; systemctl restart chronos'
    ok "a long entry starts" within 90 on 10 'rm /root/started && rm /etc/cron.d/long'
    ok "the package is purged during its run" says 'jobs are still running' on 10 dpkg -P chronos
    # The copy of the worker's claim stays until the next boot, so that a kept or restored directory repeats no run.
    ok "which leaves nothing in systemd" says none on 10 'find /etc/systemd /run -maxdepth 3 -name "chronos*" |
        grep -vxE "/run/chronos-cron-[0-9a-f]{16}(\.version)?" || echo none'
    ok "cron runs the entries" next_minute 10 cron
    ok "a new installation takes over" on 10 'dpkg -i /root/*.deb && chronos cron enable --yes'
    ok "and runs the entries" next_minute 10 chronos
}

finished_job() {
    new_host 11
    on 11 'echo "* * * * * root touch /root/started; until test -e /root/finish; do sleep 1; done" >/etc/cron.d/ledger'
    early_in_minute
    ok "Chronos takes over" on 11 'chronos cron enable --yes && rm -f /root/started'
    ok "an entry starts" within 90 on 11 'test -e /root/started && rm /etc/cron.d/ledger'
    on 11 'systemctl stop chronos-worker && touch /root/finish'
    ok "and finishes without a worker" within 30 no on 11 'grep -qs "/root/[f]inish" /proc/[0-9]*/cmdline'
    ok "its keeper holds the result" on 11 'grep -qs "^[c]hronos-keeper" /proc/[0-9]*/cmdline'
    ok "a purge deletes the worker's data" on 11 'dpkg -P chronos && test ! -e /var/lib/chronos-worker'
    ok "and the keeper exits" within 90 no on 11 'grep -qs "^[c]hronos-keeper" /proc/[0-9]*/cmdline'
}

# Boots the host $1 with a unit that never finishes starting, and that precedes the targets $2.
boot_blocked() {
    tools/hosts.sh run "$1" 'cat >/etc/systemd/system/blocker.service && systemctl -q enable blocker' <<UNIT
[Unit]
Before=$2
Wants=$2
[Service]
Type=oneshot
ExecStart=/bin/sleep infinity
[Install]
WantedBy=multi-user.target
UNIT
    early_in_minute
    on "$1" 'touch /run/old-boot; systemctl reboot'
    within 180 on "$1" 'test ! -e /run/old-boot && systemctl is-active chronos-worker'
}

# Succeeds if the worker of the host $1 last stopped before its node was asked to.
worker_stopped_first() {
    on "$1" 'journalctl -q -o cat _PID=1 | grep -oE "^(Stopped chronos-worker|Stopping chronos)\.service" | tail -n 2' |
        tr '\n' ' ' | grep -x 'Stopped chronos-worker.service Stopping chronos.service '
}

independent() {
    new_host 12
    ok "Chronos takes over" on 12 chronos cron enable --yes
    ok "the host boots without the network and the time" boot_blocked 12 'network.target network-online.target time-sync.target'
    ok "at the shutdown, the worker stopped before the node" worker_stopped_first 12
    ok "the entries run" next_minute 12 chronos
    ok "while the node still waits" says 'chronos.service' on 12 'systemctl list-jobs | grep waiting'
    on 12 'find /var/lib/chronos -mindepth 1 -delete; systemctl restart chronos-worker; systemctl disable -q --now blocker'
    ok "a node that has lost its data fails" within 60 on 12 systemctl is-failed chronos
    ok "and names the remedy" says 'remove /etc/chronos/chronos.yaml.started' on 12 journalctl -u chronos
    ok "the entries still run" next_minute 12 chronos
    ok "and root gets a mail" is_mailed 12 'node on server12 has failed'
    ok "the server starts again" on 12 'chronos setup first --reset && systemctl restart chronos chronos-worker'
    ok "with a notifier" says 'Created notifier root' on 12 chronos cron enable --yes
    ok "and is healthy" within 90 on 12 chronos check
    on 12 'chronos cron hold; systemctl disable -q --now chronos-worker'
    ok "a disabled worker is mailed" is_mailed 12 'no crontab entry runs'
    on 12 'systemctl show -p MainPID chronos >/root/pid'
    ok "the hold prevents the removal of the package" refuses 'nothing was stopped or removed' on 12 dpkg -r chronos
    ok "which has neither restarted the node nor started cron" on 12 'systemctl show -p MainPID chronos | cmp - /root/pid &&
        ! systemctl is-active cron'
    ok "it succeeds after the advised command" on 12 'chronos cron disable --start-stopped && dpkg -r chronos'
}

disabled() {
    new_host 15
    ok "Chronos takes over" on 15 chronos cron enable --yes
    on 15 'systemctl stop chronos-worker chronos; sleep 15; systemctl disable -q chronos-worker chronos'
    ok "a stop sends no mail" no on 15 "grep -rq 'no crontab entry runs' /var/mail"
    reboot_host 15
    ok "a boot without cron and the worker does" is_mailed 15 'no crontab entry runs'
    ok "the status agrees" refuses 'Nothing runs the crontabs' on 15 chronos cron status
    on 15 'rm /var/mail/*; systemctl enable -q --now chronos-worker'
    reboot_host 15
    ok "the entries run after the advised command" next_minute 15 chronos
    ok "and that boot has sent no mail" no on 15 "grep -rq 'no crontab entry runs' /var/mail"
}

leaves() {
    new_host 13
    new_host 14
    ok "the first node starts" on 13 'chronos setup first && systemctl enable --now chronos chronos-worker'
    ok "another joins" on 14 "chronos setup node $(within 30 on 13 chronos status && on 13 chronos cluster join-token) &&
        systemctl enable --now chronos chronos-worker"
    ok "and replaces cron" on 14 chronos cron enable --yes
    ok "its entries run" next_minute 14 chronos
    ok "its removal warns about the crontabs" says 'the host of node 2 runs its crontabs' on 13 chronos cluster remove 2
    ok "the entries can still go back to cron" on 14 'chronos cron disable && systemctl disable --now chronos chronos-worker'
    ok "which runs them" next_minute 14 cron
    ok "the worker is forgotten" within 90 on 13 chronos worker forget worker-server14
    ok "and the cluster is healthy" within 60 on 13 chronos check
}

[[ $# -gt 0 ]] || set -- single worker node handover others timers removal finished_job independent disabled leaves
[[ ! $* =~ handover|others|timers ]] || tools/hosts.sh fetch cron postfix busybox-static bcron systemd-cron || exit
scenarios=()
for scenario; do
    ("$scenario"; finish) 2>&1 | sed -u "s/^/$scenario: /" &
    scenarios+=($!)
done
for pid in "${scenarios[@]}"; do wait "$pid" || failed=1; done
[[ $failed -eq 0 ]]
