"""Runs the package's copy of the Ansible role, through ssh and sudo, on booted Debian 12 hosts.

The nodes are the hosts 1 to 3, and host 4 runs only a worker. Every host has a crontab entry that writes each minute to
a ledger. test_services.sh prepares the hosts' network, and starts the test on it.
"""
import base64
import collections
import json
import os
import pathlib
import re
import shlex
import shutil
import time

import yaml

from tests.system.lib import checks, manual, processes
from tests.system.lib.cluster import ROOT
from tests.system.lib.receiver import Receiver

PAGE = "docs/operations/ansible.md"
ANSIBLE = os.environ.get("ANSIBLE_PLAYBOOK", "ansible-playbook")
STATE = pathlib.Path(os.environ["CHRONOS_HOSTS"])
SHARED = STATE / "shared"
HOME = STATE / "control"
PLAYS = HOME / "usr/share/doc/chronos/examples/ansible"
FLEET = (1, 2, 3, 4)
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
# The hosts get their updates from /shared/updates, which has a later version of the package "patched".
PREPARE = """set -e
useradd -m -p '*' deploy
install -D -m 644 /shared/key.pub /home/deploy/.ssh/authorized_keys
echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy
echo 'deb [trusted=yes] file:/shared/updates ./' >/etc/apt/sources.list
rm -r /var/lib/apt/lists/*
dpkg -i /shared/updates/patched_1.deb
echo 'w+ /shared/events - - - - %H booted\\n' >/etc/tmpfiles.d/events.conf
# If a drain covered the tick of an hourly or daily entry, `check` would warn until its next run.
sed -i '/^[0-9]/d' /etc/crontab /etc/cron.d/*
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
    """Waits until the next minute has run on these hosts, and returns it."""
    due = minute() + 1
    checks.wait_for(lambda: all(ledger()[host, due] for host in numbers), 90, 0.5)
    return due


class Play:
    """One run of ansible-playbook, with the most verbose output."""

    def __init__(self, command, number):
        self.path = HOME / f"play{number}.log"
        environment = {"PATH": os.environ["PATH"], "HOME": str(HOME), "LC_ALL": "C.UTF-8",
                       "ANSIBLE_HOME": str(HOME), "ANSIBLE_SSH_ARGS": f"-F {HOME}/ssh_config",
                       "ANSIBLE_SSH_CONTROL_PATH_DIR": str(HOME), "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3"}
        environment["PYTHONUNBUFFERED"] = "1"  # Tests read the log while the play runs, and Ansible does not flush it.
        with self.path.open("wb") as log:
            self.process = processes.start([ANSIBLE, *shlex.split(command)[1:], "-vvv", "--diff"], cwd=PLAYS,
                                           env=environment, stdout=log, stderr=log)

    def finish(self):
        self.succeeded = self.process.wait(900 * checks.patience()) == 0
        self.output = self.path.read_text()
        self.changed = {int(host): int(count) for host, count in
                        re.findall(r"^server(\d+) +: ok=\d+ +changed=(\d+)", self.output, re.M)}
        return self

    def changed_nothing(self, *numbers):
        return self.succeeded and self.changed == dict.fromkeys(numbers, 0)

    def messages(self):
        return [json.loads(text) for text in re.findall(r'^ {4}"msg": (".*")', self.output, re.M)]

    def reports(self, text):
        return any(text in message for message in self.messages())

    def fails_with(self, text):
        return not self.succeeded and self.reports(text)

    def __str__(self):
        failures = re.findall(r"^(?:fatal|failed): .*?^}", self.output, re.M | re.S)
        causes = re.findall(r'^(?:fatal|failed): .*|^    "(?:msg|stderr)": .*', "\n".join(failures), re.M)
        return "\n".join([*causes, "".join(self.output.partition("PLAY RECAP")[1:]) or self.output[-2000:]])


class World:
    """The control machine, and the variables that it passes to every play."""

    def __init__(self):
        self.plays = []
        self.first_minute = {}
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


def build_update(name, version, script):
    """Builds a package whose installation runs a script, and returns its entry for the repository's index."""
    package = SHARED / f"updates/{name}_{version}.deb"
    control = f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: none\nDescription: an update\n"
    write(HOME / name / "DEBIAN/control", control)
    write(HOME / name / "DEBIAN/postinst", f"#!/bin/sh -e\n{script}\n", 0o755)
    must("dpkg-deb", "--build", HOME / name, package)
    return (f"{control}Filename: ./{package.name}\nSize: {package.stat().st_size}\n"
            f"SHA256: {must('sha256sum', package).split()[0]}\n\n")


def publish_update(version):
    """Offers a version of the package "patched". Its installation fails while the file /shared/broken exists.

    The repository also offers a later package of Chronos. It lacks the program, and no playbook may install it.
    """
    script = 'test ! -e /shared/broken\n[ -z "$2" ] || echo "$(uname -n) patched" >>/shared/events'
    write(SHARED / "updates/Packages", build_update("patched", version, script) + build_update("chronos", 99, "false"))


def drained():
    """Returns the ids of the drained nodes and workers."""
    status = ask("status")
    return [x["id"] for x in status["nodes"] if x["draining"]] + \
           [x["id"] for x in status["workers"] if x["state"] == "draining"]


def is_healthy(c, when):
    c.check(f"check is OK {when}", checks.poll_for(lambda: ask("check")["status"] == "OK", 150, 2), ask("check"))


def prepare_control_machine(c):
    """Unpacks the package's copy of the role, and writes the files that the hosts share."""
    print(f"#       {must('env', 'LC_ALL=C.UTF-8', ANSIBLE, '--version').splitlines()[0]}")
    (SHARED / "updates").mkdir()
    package = next(STATE.glob("*.deb"))
    must("dpkg-deb", "--extract", package, HOME)
    inventory = yaml.safe_load((PLAYS / "inventory.yml").read_text())
    c.equal("the manual shows the example's inventory",
            yaml.safe_load(manual.blocks(manual.section(PAGE, "Installing a fleet"), "yaml")[0]), inventory)
    shutil.copy(package, PLAYS / inventory["all"]["vars"]["chronos_package"])
    publish_update(1)
    publish_update(2)
    write(SHARED / "tick", TICK, 0o755)
    write(SHARED / "wrapper", WRAPPER, 0o755)
    for name in "ledger", "events", "reboots", "calls":
        write(SHARED / name, "", 0o666)
    must("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", HOME / "key")
    shutil.copy(HOME / "key.pub", SHARED)
    # All hosts have the key of their image.
    host_key = pathlib.Path((STATE / "image").read_text().strip(), "etc/ssh/ssh_host_ed25519_key.pub")
    write(HOME / "known_hosts", f"10.0.0.* {host_key.read_text()}")
    write(HOME / "ssh_config", "".join(f"Host server{n}\nHostName 10.0.0.{n}\n" for n in range(1, 9)) +
          f"Host *\nUser deploy\nIdentityFile {HOME}/key\nUserKnownHostsFile {HOME}/known_hosts\n"
          f"KexAlgorithms curve25519-sha256\nControlMaster auto\nControlPersist 60\nControlPath {HOME}/%n\n"
          "ServerAliveInterval 2\nServerAliveCountMax 15\n")


def reported_as_skipped(host, unmirrored=()):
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


def check_minutes(c, host, minutes, skipped):
    """Checks that the host's entry has one outcome in each of these minutes, and returns the outcomes."""
    runs = ledger()
    outcomes = {due: runs[host, due] + ([skipped[due]] if due in skipped else []) for due in minutes}
    print(f"#       server{host}: {' '.join('+'.join(x) or 'NONE' for x in outcomes.values())}")
    c.equal(f"server{host}: each of {len(outcomes)} ticks has run once, or is reported as skipped",
            {due: x for due, x in outcomes.items() if len(x) != 1}, {})
    return outcomes


def leaks(texts):
    """Returns the lines that contain a token, or the URL or secret of a notifier."""
    return [line[:200] for text in texts for line in text.splitlines() if SECRET.search(line)]
