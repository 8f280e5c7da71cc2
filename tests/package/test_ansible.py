#!/usr/bin/env tools/python
"""Goal: the Ansible role works as docs/operations/ansible.md describes, reveals no token, and loses no tick silently.

Method: Ansible runs the package's copy of the role, through ssh and sudo, on booted Debian 12 hosts: the nodes 1 to 3,
the worker host 4, and its clone 5. Every host has a crontab entry that writes each minute to a ledger. Host 9 keeps
cron, for comparison. test_services.sh prepares the hosts' network, and starts this script on it.
"""
import base64
import collections
import json
import os
import pathlib
import re
import shlex
import shutil
import threading
import time

import yaml

from tests.system.lib import checks, manual, processes
from tests.system.lib.cluster import ROOT
from tests.system.lib.receiver import Receiver

PAGE = "docs/operations/ansible.md"
STATE = pathlib.Path(os.environ["CHRONOS_HOSTS"])
SHARED = STATE / "shared"
HOME = STATE / "control"
PLAYS = HOME / "usr/share/doc/chronos/examples/ansible"
FLEET, CLONE, REFERENCE = (1, 2, 3, 4), 5, 9
HOOK = "/hooks/the-secret-part"
SIGNING_SECRET = "whsec_" + base64.b64encode(b"the signing secret of this test.").decode()
SECRET = re.compile(rf"chronos-join:|\bchr_\w{{16}}|whsec_\w{{16}}|{HOOK}")

TICK = """#!/bin/sh
# A run that is caught up belongs to the minute in which it was due.
runner=$(grep -q chronos /proc/self/cgroup && echo chronos || echo cron)
echo "$(uname -n) $(($(date -d "${CHRONOS_SCHEDULED_AT:-now}" +%s) / 60)) $runner" >>/shared/ledger
"""
# Sampling can miss a short command, so this script records the arguments of every call from the search path.
WRAPPER = """#!/bin/sh
echo "chronos $*" >>/shared/calls
exec /usr/bin/chronos "$@"
"""
# The hosts get their updates from /shared/updates, which has version 2 of the package "patched".
PREPARE = """set -e
useradd -m -p '*' deploy
install -D -m 644 /shared/key.pub /home/deploy/.ssh/authorized_keys
echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy
echo 'deb [trusted=yes] file:/shared/updates ./' >/etc/apt/sources.list
rm -r /var/lib/apt/lists/*
dpkg -i /shared/updates/patched_1.deb
echo 'w+ /shared/events - - - - %H booted\\n' >/etc/tmpfiles.d/events.conf
printf '%s root %s\\n' '* * * * *' /shared/tick @reboot 'uname -n >>/shared/reboots' >/etc/cron.d/ledger
mkdir -p /etc/dpkg/dpkg.cfg.d
echo "post-invoke='test ! -e /usr/bin/chronos || cp /shared/wrapper /usr/local/bin/chronos'" \\
    >/etc/dpkg/dpkg.cfg.d/wrapper
"""


def must(*words, **options):
    """Returns the output of a command, which must succeed."""
    code, out, err = processes.run(list(map(str, words)), seconds=180, **options)
    if code != 0:
        raise checks.Abort(f"{words}: {out}{err}")
    return out


def hosts(*words, **options):
    return must(ROOT / "tools/hosts.sh", *words, **options)


def on(host, command):
    """Runs a script as root. It is passed on standard input, because it can contain a token."""
    return hosts("run", host, stdin=f"{{ {command}\n}} </dev/null".encode())


def ask(command, host=2):
    return json.loads(on(host, f"chronos {command} -o json || true"))


def lines(name):
    return (SHARED / name).read_text().splitlines()


def write(path, text, mode=0o644):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)


def minute():
    return int(time.time()) // 60


def first_sure_minute():
    """Returns the first minute that a scheduler must run if it has just started, or has just been given an entry."""
    return (int(time.time()) + 5) // 60 + 1


def ledger():
    """Returns the runners of each (host number, minute)."""
    runs = collections.defaultdict(list)
    for name, due, runner in map(str.split, lines("ledger")):
        runs[int(name.removeprefix("server")), int(due)].append(runner)
    return runs


def wait_for_tick(*numbers):
    """Waits until the next minute has run on these hosts and on the reference host, and returns it."""
    due = minute() + 1
    checks.wait_for(lambda: all(ledger()[host, due] for host in (*numbers, REFERENCE)), 90, 0.5)
    return due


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


class Play:
    """One run of ansible-playbook, with the most verbose output."""

    def __init__(self, command, number):
        self.path = HOME / f"play{number}.log"
        environment = {"PATH": os.environ["PATH"], "HOME": str(HOME), "LC_ALL": "C.UTF-8",
                       "ANSIBLE_HOME": str(HOME), "ANSIBLE_SSH_ARGS": f"-F {HOME}/ssh_config",
                       "ANSIBLE_SSH_CONTROL_PATH_DIR": str(HOME), "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3"}
        with self.path.open("wb") as log:
            self.process = processes.start([*shlex.split(command), "-vvv", "--diff"], cwd=PLAYS, env=environment,
                                           stdout=log, stderr=log)

    def finish(self):
        self.succeeded = self.process.wait(900) == 0
        self.output = self.path.read_text()
        self.changed = {int(host): int(count) for host, count in
                        re.findall(r"^server(\d+) +: ok=\d+ +changed=(\d+)", self.output, re.M)}
        return self

    def changed_nothing(self, *numbers):
        return self.succeeded and self.changed == dict.fromkeys(numbers, 0)

    def fails_with(self, text):
        return not self.succeeded and any(text in message for message in re.findall(r'"msg": .*', self.output))

    def __str__(self):
        failures = re.findall(r"^(?:fatal|failed): .*?^}", self.output, re.M | re.S)
        causes = re.findall(r'^(?:fatal|failed): .*|^    "(?:msg|stderr)": .*', "\n".join(failures), re.M)
        return "\n".join([*causes, "".join(self.output.partition("PLAY RECAP")[1:]) or self.output[-2000:]])


class World:
    def __init__(self):
        self.plays = []
        self.first_minute = {}
        self.journals = ""
        self.process_list = ProcessList()
        self.receiver = Receiver("10.0.0.254")
        self.variables = {
            "chronos_users": ["deploy"], "chronos_settings": {"notify": {"allow_addresses": "10.0.0.254"}},
            "chronos_notifiers": {"ops": {"webhook": self.receiver.url + HOOK, "secret": SIGNING_SECRET}}}

    def start(self, command, **variables):
        write(PLAYS / "group_vars/all.yml", yaml.safe_dump({**self.variables, **variables}))
        self.plays.append(Play(command, len(self.plays)))
        return self.plays[-1]

    def play(self, command, **variables):
        return self.start(command, **variables).finish()

    def new_host(self, host):
        hosts("up", host)
        on(host, PREPARE)
        self.first_minute.setdefault(host, first_sure_minute())

    def follow(self, heading):
        """Runs the commands under a heading of the manual, and returns the last play."""
        host, token = None, ""
        for line in filter(None, manual.blocks(manual.section(PAGE, heading), "sh")[0].splitlines()):
            if line.startswith("#"):
                host = re.match(r"# On (?:10\.0\.0\.(\d)|the control machine)", line)[1]
            elif host:
                token = on(host, line.replace("TOKEN", token)).strip()
            else:
                self.play(line)
        return self.plays[-1]


def commands(heading):
    return manual.blocks(manual.section(PAGE, heading), "sh")[0].splitlines()


def build_updates():
    for version in 1, 2:
        write(HOME / "patched/DEBIAN/control", f"Package: patched\nVersion: {version}\nArchitecture: all\n"
              "Maintainer: none\nDescription: an update\n")
        write(HOME / "patched/DEBIAN/postinst",
              '#!/bin/sh\n[ -z "$2" ] || echo "$(uname -n) patched" >>/shared/events\n', 0o755)
        must("dpkg-deb", "--build", HOME / "patched", SHARED / f"updates/patched_{version}.deb")
    write(SHARED / "updates/Packages", (HOME / "patched/DEBIAN/control").read_text() +
          f"Filename: ./patched_2.deb\nSize: {(SHARED / 'updates/patched_2.deb').stat().st_size}\n"
          f"SHA256: {must('sha256sum', SHARED / 'updates/patched_2.deb').split()[0]}\n")


def is_healthy(c, when):
    c.check(f"check is OK {when}", checks.poll_for(lambda: ask("check")["status"] == "OK", 150, 2), ask("check"))


def test_prepare(c, w):
    (SHARED / "updates").mkdir()
    package = next(STATE.glob("*.deb"))
    must("dpkg-deb", "--extract", package, HOME)
    inventory = yaml.safe_load((PLAYS / "inventory.yml").read_text())
    c.equal("the manual shows the example's inventory",
            yaml.safe_load(manual.blocks(manual.section(PAGE, "Installing a fleet"), "yaml")[0]), inventory)
    shutil.copy(package, PLAYS / inventory["all"]["vars"]["chronos_package"])
    build_updates()
    write(SHARED / "tick", TICK, 0o755)
    write(SHARED / "wrapper", WRAPPER, 0o755)
    for name in "ledger", "events", "reboots", "calls":
        write(SHARED / name, "", 0o666)
    must("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", HOME / "key")
    shutil.copy(HOME / "key.pub", SHARED)
    # All hosts have the key of their image.
    host_key = pathlib.Path((STATE / "image").read_text().strip(), "etc/ssh/ssh_host_ed25519_key.pub")
    write(HOME / "known_hosts", f"10.0.0.* {host_key.read_text()}")
    write(HOME / "ssh_config", "".join(f"Host server{n}\nHostName 10.0.0.{n}\n" for n in (*FLEET, CLONE)) +
          f"Host *\nUser deploy\nIdentityFile {HOME}/key\nUserKnownHostsFile {HOME}/known_hosts\n"
          f"KexAlgorithms curve25519-sha256\nControlMaster auto\nControlPersist 60\nControlPath {HOME}/%n\n"
          "ServerAliveInterval 2\nServerAliveCountMax 15\n")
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
    c.equal("there are three voters with edition 2", [(n["membership"], n["edition"]) for n in status["nodes"]],
            [("voter", 2)] * 3)
    c.equal("and four workers", sorted((x["id"], x["state"], x["edition"], "deploy" in x["users"])
                                       for x in status["workers"]),
            [(f"worker-server{host}", "live", 2, True) for host in FLEET])
    on(2, "chronos notify test ops")
    c.check("the notifier delivers", w.receiver.of(HOOK), w.receiver)

    before = len(lines("calls"))
    for command in install, dry_run:
        play = w.play(command)
        c.check(f"{command}: a repetition changes nothing", play.changed_nothing(*FLEET), play)
    c.equal("and creates no token", [call for call in lines("calls")[before:] if "join-token" in call], [])
    due = wait_for_tick(*FLEET)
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
    def drained():
        status = ask("status")
        return [x["id"] for x in status["nodes"] if x["draining"]] + \
               [x["id"] for x in status["workers"] if x["state"] == "draining"]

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
    w.drained_minute = wait_for_tick()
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
    wait_for_tick()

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


def reported_as_skipped(host, unmirrored):
    """Returns the reason for each minute in which the history says that the host's entry did not run.

    In the minutes `unmirrored`, the host had lost its disk, so the cluster created runs that could not start.
    """
    skipped = {}
    for tick in ask(f"schedule history server{host}-tick")["ticks"]:
        failure = tick.get("run", {}).get("failure_reason")
        for due in range(tick["tick_ms"] // 60000, tick["last_tick_ms"] // 60000 + 1):
            if not tick["fired"] and tick["reason"] != "TICK_REASON_UNRECORDED":
                skipped[due] = "drained" if tick["drained"] else tick["reason"].removeprefix("TICK_REASON_").lower()
            elif due in unmirrored and failure in ("FAILURE_REASON_START", "FAILURE_REASON_QUEUE_TIMEOUT"):
                skipped[due] = "not-started"
    return skipped


def test_ledger(c, w):
    last = wait_for_tick(*FLEET, CLONE)
    is_healthy(c, "at the end")
    runs = ledger()
    for host, first in sorted(w.first_minute.items()):
        skipped = {} if host == REFERENCE else reported_as_skipped(host, w.replacement if host == 1 else ())
        for due in w.replacement:
            if runs[host, due] == ["cron"]:  # The new machine still had cron, whose runs are not in the history.
                skipped.pop(due, None)
        outcomes = {due: runs[host, due] + ([skipped[due]] if due in skipped else []) for due in range(first, last + 1)}
        print(f"#       server{host}: {' '.join('+'.join(x) or 'NONE' for x in outcomes.values())}")
        c.equal(f"server{host}: each of {len(outcomes)} ticks has run once, or is reported as skipped",
                {due: x for due, x in outcomes.items() if len(x) != 1}, {})
        c.equal("its first and last runs",
                (outcomes[first], outcomes[last]),
                (["chronos" if host == CLONE else "cron"], ["cron" if host == REFERENCE else "chronos"]))
        if host == 4:
            c.equal("the tick during its drain", outcomes[w.drained_minute], ["drained"])
    c.equal("no earlier tick has run twice", {k: x for k, x in runs.items() if len(x) > 1}, {})


def test_secrets(c, w):
    def leaks(texts):
        return [line[:200] for text in texts for line in text.splitlines() if SECRET.search(line)]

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
    checks.run(*checks.bind(World(), test_prepare, test_install, test_settings, test_patch_night, test_clone,
                            test_replace, test_ledger, test_secrets))
