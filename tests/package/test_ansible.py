#!/usr/bin/env tools/python
"""Goal: the Ansible role works as docs/operations/ansible.md describes, reveals no token, and loses no tick silently.

Method: the role installs and maintains the hosts of fleet.py. Host 5 is a clone of host 4. Host 9 keeps cron, for
comparison.
"""
import os
import pathlib
import re
import threading
import time

from tests.package.fleet import (FLEET, HOOK, PLAYS, SHARED, STATE, World, ask, check_minutes, commands, drained,
                                 first_sure_minute, hosts, is_healthy, leaks, ledger, lines, minute, on,
                                 prepare_control_machine, reported_as_skipped, wait_for_tick, write)
from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT

CLONE, REFERENCE = 5, 9


class ProcessList(threading.Thread):
    """Samples the command lines of the processes of this test and its hosts, but not those of other tests."""

    def __init__(self):
        super().__init__(daemon=True)
        self.seen = set()
        self.start()

    @staticmethod
    def is_ours(pid):
        if os.readlink(f"/proc/{pid}/ns/net") == os.readlink("/proc/self/ns/net"):
            return True
        group = re.search(r"/chronos-host-\d+\b", pathlib.Path(f"/proc/{pid}/cgroup").read_text())
        return bool(group) and any(path.read_text().endswith(group[0] + "\n") for path in STATE.glob("*/cgroup"))

    def run(self):
        ages = {}
        while True:
            ages = {pid: ages.get(pid, -1) + 1 for pid in os.listdir("/proc") if pid.isdigit()}
            # A process usually starts its program soon after the fork, so it is read at growing intervals.
            for pid in (pid for pid, age in ages.items() if age & (age - 1) == 0):
                try:
                    if self.is_ours(pid):
                        self.seen.add(pathlib.Path(f"/proc/{pid}/cmdline").read_text(errors="replace"))
                except OSError:
                    pass  # The process has exited.
            time.sleep(0.25)


class WatchedWorld(World):
    """Also collects the texts in which a secret could appear."""

    def __init__(self):
        super().__init__()
        self.journals = ""
        self.process_list = ProcessList()


def test_prepare(c, w):
    prepare_control_machine(c)
    for host in REFERENCE, *FLEET:
        w.new_host(host)


def test_install(c, w):
    dry_run, install = commands("Installing a fleet")
    play = w.play(dry_run)
    c.check("--check succeeds on new hosts, and predicts changes", play.succeeded and all(play.changed.values()), play)
    c.equal("it installs nothing", [on(n, "ls -d /etc/chronos /usr/bin/chronos || true") for n in FLEET], [""] * 4)
    play = w.play("ansible-playbook site.yml --limit server2")
    c.check("a run without the first node creates no cluster", play.fails_with("include server1 in the run"), play)
    checks.wait_for(lambda: all(ledger()[host, w.first_minute[host]] for host in FLEET), 90, 0.5)

    play = w.play(install)
    c.require("the role installs the fleet", play.succeeded, play)
    status = ask("status")
    c.equal("there are three voters", [n["membership"] for n in status["nodes"]], ["voter"] * 3)
    c.equal("and four workers", sorted((x["id"], x["state"], "deploy" in x["users"])
                                       for x in status["workers"]),
            [(f"worker-server{host}", "live", True) for host in FLEET])
    c.equal("other users cannot read the settings", on(1, "stat -c '%a %G' /etc/chronos/chronos.yaml").strip(),
            "640 chronos")
    c.check("a new host has no edition", "edition" not in on(1, "cat /etc/chronos/chronos.yaml"))
    c.equal("the role has tested the notifier", len(w.receiver.of(HOOK)), 1)

    before = len(lines("calls"))
    for command in install, dry_run:
        play = w.play(command)
        c.check(f"{command}: a repetition changes nothing", play.changed_nothing(*FLEET), play)
    c.equal("and creates no token", [call for call in lines("calls")[before:] if "join-token" in call], [])
    c.equal("nor another test", len(w.receiver.of(HOOK)), 1)
    due = wait_for_tick(*FLEET, REFERENCE)
    c.equal("Chronos has replaced cron", [ledger()[host, due] for host in FLEET], [["chronos"]] * 4)


def test_settings(c, w):
    def starts():
        return [on(host, "systemctl show --value -p InvocationID chronos chronos-worker") for host in FLEET]

    before = starts()
    play = w.play("ansible-playbook site.yml", chronos_settings={"worker": {"slotz": 3}})
    c.check("a misspelled setting is rejected", not play.succeeded and "slotz" in str(play), play)
    c.equal("and restarts nothing", starts(), before)

    unusable = {**w.variables["chronos_settings"], "worker": {"data_dir": "/proc/missing"}}
    play = w.play("ansible-playbook site.yml", chronos_settings=unusable, chronos_wait_seconds=15)
    c.check("a setting that keeps a worker from starting stops the run", play.fails_with("previous settings"), play)
    c.equal("at the first host", [old == new for old, new in zip(before, starts())], [False, True, True, True])
    c.check("which gets its previous settings back", "/proc/missing" not in on(1, "cat /etc/chronos/chronos.yaml"))
    is_healthy(c, "after that run")

    w.variables["chronos_settings"]["worker"] = {"slots": 3}
    other = {"ops": {"webhook": f"{w.receiver.url}{HOOK}-2"}}
    play = w.play("ansible-playbook site.yml", chronos_notifiers=other)
    c.check("a notifier that differs is reported", play.fails_with("ops"), play)
    c.equal("a new setting reaches every worker", [x["slots"] for x in ask("status")["workers"]], [3] * 4)
    outages = []
    for host in FLEET[:3]:
        times = on(host, "systemctl show --value --property=Active{Exit,Enter}TimestampMonotonic chronos")
        outages.append(sorted(map(int, times.split())))  # The hosts share the monotonic clock.
    outages.sort()
    c.check("the nodes have restarted one at a time",
            0 < outages[0][0] and sum(outages, []) == sorted(sum(outages, [])), outages)


def test_patch_night(c, w):
    command, = commands("A patch night")
    is_healthy(c, "before the patch night")
    on(2, "chronos worker drain worker-server1 && chronos worker drain worker-server4")
    play = w.play(command, chronos_wait_seconds=3)
    c.check("drained workers stop the playbook", all(play.fails_with(f"server{n} is draining") for n in (1, 4)), play)
    c.equal("which changes nothing", (play.changed, lines("events")), ({1: 0}, []))
    on(2, "chronos worker undrain worker-server1 && chronos worker undrain worker-server4")

    job = on(2, "chronos run --host server4 --max-attempts 1 --no-timeout -- "
                "sh -c 'until test -e /shared/finish; do sleep 1; done'").strip()
    play = w.start(command)
    checks.wait_for(lambda: "server3 booted" in lines("events") or play.process.poll() is not None, 600, 0.5)
    checks.wait_for(lambda: drained() == ["worker-server4"] or play.process.poll() is not None, 120, 2)
    w.drained_minute = wait_for_tick(REFERENCE)
    c.check("the playbook waits for a running job", "server4 patched" not in lines("events"), lines("events"))
    write(SHARED / "finish", "")
    c.require("the patch night succeeds", play.finish().succeeded, play)
    c.equal("one host at a time", lines("events"),
            [f"server{host} {event}" for host in FLEET for event in ("patched", "booted")])
    reports = re.findall(r"List the ticks that the drain has prevented\](.*?)^TASK ", play.output, re.M | re.S)
    c.check("the playbook reports the lost ticks", "chronos schedule run-lost" in "".join(reports), reports)
    c.equal("the job has completed", ask(f"job get {job}")["state"], "JOB_STATE_COMPLETED")
    c.equal("nothing is drained", drained(), [])
    is_healthy(c, "after the patch night")
    c.equal("each @reboot entry has run once", sorted(lines("reboots")), [f"server{host}" for host in FLEET])


def test_failed_reboot(c, w):
    """The services of a node's host, and then of a worker host, do not start at the boot."""
    for host, services, ids in (1, "chronos chronos-worker", [1]), (4, "chronos-worker", []):
        on(host, f"systemctl disable {services}")
        play = w.play(f"ansible-playbook patch.yml --limit server{host}", chronos_wait_seconds=6)
        c.require("the playbook names the drained host", play.fails_with(f"server{host} stays drained"), play)
        on(host, f"systemctl enable --now {services}")
        c.check("which is still drained when it returns",
                checks.poll_for(lambda: drained() == [*ids, f"worker-server{host}"], 60, 1), drained())
        on(2, re.search(r"run on a node: (.*?)\. Then", play.messages()[-1])[1])
        c.equal("the advised commands end the drain", drained(), [])
        is_healthy(c, "after that")


def test_clone(c, w):
    def alarms():
        return [x["cause"] for x in ask("status")["active_alarms"] if x["name"] == "worker_copy"]

    on(4, "systemctl poweroff")
    checks.wait_for(lambda: processes.run([ROOT / "tools/hosts.sh", "is-off", "4"])[0] == 0, 120, 0.5)
    hosts("clone", 4, CLONE)
    hosts("up", CLONE)
    w.first_minute[CLONE] = first_sure_minute()
    hosts("up", 4)
    c.check("an alarm names both hosts",
            checks.poll_for(lambda: any("server4" in x and "server5" in x for x in alarms()), 90, 2), alarms())
    write(PLAYS / "inventory.yml", (PLAYS / "inventory.yml").read_text().replace("server4:", "server4:\n    server5:"))
    play = w.play("ansible-playbook site.yml --limit chronos_workers")
    c.check("the role rejects the clone", play.fails_with("server4 and server5 have the same worker id"), play)
    play = w.play("ansible-playbook site.yml --limit server5", chronos_wait_seconds=3)
    c.check("also without its original", play.fails_with("server4"), play)

    # Cron runs the entries during the repair, so the first tick must come before it.
    checks.wait_for(lambda: ledger()[CLONE, w.first_minute[CLONE]], 90, 0.5)
    play = w.follow("A cloned host")
    c.check("after the repair, the role changes nothing", play.changed_nothing(*FLEET, CLONE), play)
    wait_for_tick(4, CLONE)
    is_healthy(c, "after the repair")


def test_replace(c, w):
    cluster, events = ask("status")["cluster_id"], lines("events")
    w.journals += on(1, "journalctl -q")
    lost = minute()
    hosts("destroy", 1)
    checks.wait_for(lambda: any(x["id"] == "worker-server1" and not x["is_alive"]
                                for x in ask("status").get("workers", ())), 90, 2)
    play = w.play("ansible-playbook patch.yml --limit server2,server3", chronos_wait_seconds=3)
    c.check("a lost node stops the patch night", play.fails_with("Node 1 at 10.0.0.1:7400 is down"), play)
    c.equal("before it changes anything", (play.changed, lines("events")), ({2: 0}, events))
    play = w.play("ansible-playbook site.yml --limit server4")
    c.check("the role manages a worker host while a node is unreachable", play.changed_nothing(4), play)
    wait_for_tick(REFERENCE)

    w.new_host(1)
    play = w.play("ansible-playbook site.yml --limit server1")
    c.check("a reinstalled first node needs a decision", play.fails_with("chronos_replaces=1"), play)
    play = w.follow("Replacing a node")
    c.require("the role replaces the node", play.succeeded, play)
    w.replacement = range(lost, minute() + 1)
    status = ask("status", 1)
    c.equal("in the same cluster", (status["cluster_id"], [(n["id"], n["membership"]) for n in status["nodes"]]),
            (cluster, [(n, "voter") for n in (2, 3, 4)]))
    play = w.play("ansible-playbook site.yml")
    c.check("another run changes nothing", play.changed_nothing(*FLEET, CLONE), play)


def test_ledger(c, w):
    last = wait_for_tick(*FLEET, CLONE, REFERENCE)
    is_healthy(c, "at the end")
    runs = ledger()
    for host, first in sorted(w.first_minute.items()):
        skipped = {} if host == REFERENCE else reported_as_skipped(host, w.replacement if host == 1 else ())
        for due in w.replacement:
            if runs[host, due] == ["cron"]:  # The new machine still had cron, whose runs are not in the history.
                skipped.pop(due, None)
        outcomes = check_minutes(c, host, range(first, last + 1), skipped)
        c.equal("its first and last runs",
                (outcomes[first], outcomes[last]),
                (["chronos" if host == CLONE else "cron"], ["cron" if host == REFERENCE else "chronos"]))
        if host == 4:
            c.equal("the tick during its drain", outcomes[w.drained_minute], ["drained"])
    c.equal("no earlier tick has run twice", {k: x for k, x in runs.items() if len(x) > 1}, {})


def test_secrets(c, w):
    stored = on(2, "cat /etc/chronos/server.env") + on(4, "cat /etc/chronos/worker.env") + \
        on(2, "chronos token create probe --role viewer")
    c.equal("the search recognizes the tokens of a node, a worker and a user", len(leaks([stored])), 3)
    c.equal("Ansible's output has no secret", leaks(play.output for play in w.plays), [])
    c.equal("the calls of Chronos were recorded", {"node", "worker"} - {
        call.split()[2] for call in lines("calls") if call.startswith("chronos setup ")}, set())
    c.equal("their arguments have no secret", leaks(lines("calls")), [])
    seen = w.process_list.seen.copy()
    c.equal("the process list was sampled", [
        word for word in ("chronos\0server", "chronos\0worker", "sudo\0", "ssh\0")
        if not any(word in line for line in seen)], [])
    c.equal(f"its {len(seen)} command lines have no secret", leaks(seen), [])
    c.equal("the hosts' journals have no secret",
            leaks([w.journals, *(on(n, "journalctl -q") for n in (*FLEET, CLONE))]), [])


if __name__ == "__main__":
    checks.run(*checks.bind(WatchedWorld(), test_prepare, test_install, test_settings, test_patch_night,
                            test_failed_reboot, test_clone, test_replace, test_ledger, test_secrets))
