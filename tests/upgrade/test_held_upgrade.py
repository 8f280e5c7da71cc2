#!/usr/bin/env tools/python
"""Goal: a held upgrade can be undone and repeated, and no task, crontab entry or command is lost or runs twice.

Method: the nodes and a host that replaces cron go from the previous release to this one, back, and forward again.
In each stage, a task and a command start and keep running over the next change, and a minute passes on a fake clock.
A ledger records every run. With three nodes, each program also leads nodes of the other, and the states are compared.
The hosts of three nodes declare edition 2, and a single server declares none.
Usage: [NODES=3] test_held_upgrade.py NEW_PROGRAM OLD_PROGRAM
"""
import json
import os
import re
import shutil
import signal
import sys
from unittest import mock

from tests.released.expected import ROOT, upgrade_steps
from tests.system.lib import checks, cron_host, processes, rpc
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import BIN as NEW, FEATURE_LEVEL, Cluster, cli
from tests.system.lib.cron_host import OUT, write
from tests.system.lib.joining import Machines
from tests.system.lib.task_worker import TaskWorker
from tests.upgrade.features import FEATURES

OLD = os.path.abspath(sys.argv[2])
HELD = FEATURE_LEVEL - 1
NODES = int(os.environ.get("NODES", "1"))
EDITION = ["--edition", "2"] if NODES > 1 else []
HOST_DIR = "/run/worker"
LEDGER = OUT / "ledger"
ENTRIES = f"""# chronos: minutely
* * * * * root echo entry $CHRONOS_SCHEDULED_AT >>{LEDGER}
# chronos: slow
* * * * * ann echo slow $CHRONOS_SCHEDULED_AT >>{LEDGER}; sh /var/spool/await $(cat /var/spool/stage)
"""
AWAIT = f"until test -e {OUT}/end-$1; do sleep 0.2; done; echo finished $1 >>{LEDGER}\n"


class World(cron_host.Host):
    def __init__(self):
        super().__init__()
        write("/etc/crontab", "")
        write("/etc/cron.d/app", ENTRIES)
        write("/var/spool/await", AWAIT)
        write("/var/spool/stage", "0")
        write(LEDGER, "", 0o666)
        os.environ.update(self.clock.environment, CHRONOS_SERVER_CLUSTER_HOLD_LEVEL=str(HELD))
        self.cluster = Cluster(NODES, ["--worker.lease", "10m", "--worker.lost_after", "20m", *EDITION], start=False,
                               workers=False)
        self.program, self.worker, self.tasks = OLD, None, None
        self.stage, self.jobs, self.assignments = 0, [], []

    def must(self, *args):
        return self.cluster.must(*args, program=self.program, seconds=90, stdin=b"").strip()

    def start_worker(self):
        with open(f"{self.cluster.directory}/web1.log", "ab") as log:
            self.worker = processes.start([self.program, "worker", "--node", self.cluster.addresses, "--id", "web1",
                                           "--keep-jobs", "--data-dir", HOST_DIR, *EDITION], stdout=log, stderr=log)

    def status(self):
        return wait_for(lambda: (leader := self.cluster.leader()) and leader.status(), 20)

    def runs(self, name):
        """Returns the states of the schedule's runs, or the reasons of the ticks that have none."""
        ticks = json.loads(self.must("schedule", "history", name, "-o", "json"))["ticks"]
        return [t["run"]["state"] if t.get("run") else t["reason"] for t in ticks]

    def print_logs(self):
        self.cluster.print_logs()
        print(processes.run(["tail", "-n", "40", f"{self.cluster.directory}/web1.log", LEDGER])[1])


def ledger(kind):
    return re.findall(f"^{kind} (.*)$", LEDGER.read_text("ascii"), re.M)


def start(c, w):
    w.set_second(0)
    for node in w.cluster.nodes:
        node.program = OLD
        node.start()
    w.cluster.await_ready(20)
    wait_for(lambda: w.status().feature_level == HELD, 20)
    w.start_worker()
    wait_for(lambda: any(x.is_alive for x in w.status().workers), 20)
    w.set_second(1)
    w.must("cron", "enable", "--yes", "--data-dir", HOST_DIR)
    w.tasks = TaskWorker(w.cluster.nodes[0].address, ["note"], slots=4)
    w.tasks.poll(no_wait=True)
    work(c, w)


def finish_running(w):
    (OUT / f"end-{w.stage}").touch()
    if w.stage > 0:
        w.tasks.report(w.assignments[-1:], "COMPLETED")
        wait_for(lambda: all(w.cluster.nodes[0].client.get(job).state == rpc.COMPLETED for job in w.jobs), 30, 0.1)


def work(c, w):
    """Finishes the work that the previous program has started, and starts more."""
    finish_running(w)
    w.stage += 1
    write("/var/spool/stage", str(w.stage))
    w.jobs += [w.must("job", "submit", "--task", "note"),
               w.must("job", "submit", "--no-timeout", "--shell",
                      f"echo command {w.stage} >>{LEDGER}; sh /var/spool/await {w.stage}")]
    w.assignments.append(w.tasks.take())
    wait_for(lambda: str(w.stage) in ledger("command"), 20)
    wait_for(lambda: json.loads(w.must("schedule", "get", "slow", "-o", "json")).get("cron_start", {}).get("by_host"),
             30, 0.2)
    before = len(ledger("slow"))
    w.set_second(59.5)
    wait_for(lambda: len(ledger("slow")) > before, 30)
    c.equal(f"stage {w.stage} has the old feature level", w.status().feature_level, HELD)


def install(c, w, program):
    for node in w.cluster.nodes:
        c.equal(f"node {node.id} stops cleanly", node.kill(signal.SIGTERM), 0)
        node.program = program
        node.start()
        w.cluster.await_ready(20)
        wait_for(lambda n=node: w.cluster.cli("cluster", "transfer-leader", "--to", str(n.id)) and
                 w.cluster.leader() is n, 20, 0.1)
        w.must("run", "--wait", "--", "true")
        w.cluster.await_agreement()
    if program != OLD:
        c.check("the old worker is named", "web1 runs the older release" in w.cluster.cli("worker", "list")[2])
    w.worker.terminate()
    c.equal("the worker stops cleanly", w.worker.wait(60), 0)
    w.program = program
    w.start_worker()
    w.must("run", "--wait", "--", "true")
    work(c, w)


def go_and_return(c, w):
    for program in NEW, OLD, NEW:
        install(c, w, program)
        for name, args in FEATURES.items() if program == NEW else ():
            code, _, err = w.cluster.cli(*args)
            c.check(f"{name} is rejected", code == 1 and "chronos cluster finalize" in err, err)
        if program == OLD:
            status = w.status()
            hosts = *status.nodes, *(x for x in status.workers if x.id == "web1")
            c.equal("the old programs have their edition again", {x.edition for x in hosts}, {2 if EDITION else 1})
    w.must("cluster", "finalize")
    c.equal("the finalization raises the feature level", w.status().feature_level, FEATURE_LEVEL)
    for args in FEATURES.values():
        w.must(*args)


def check_ledger(c, w):
    finish_running(w)
    stages = [str(n + 1) for n in range(w.stage)]
    c.equal("each command has started once", ledger("command"), stages)
    c.equal("each task was assigned once",
            [a["attempt"]["job_id"] for a in w.assignments + w.tasks.received], w.jobs[::2])
    c.equal("no job has a second attempt", {w.cluster.nodes[0].client.get(job).attempt for job in w.jobs}, {1})
    w.must("schedule", "pause", "minutely")
    w.must("schedule", "pause", "slow")
    for name, kind in ("minutely", "entry"), ("slow", "slow"):
        def recorded(name=name):
            return [state for state in w.runs(name) if "PAUSED" not in state]
        c.check(f"every tick of {name} has one run, which has completed", checks.poll_for(
            lambda kind=kind: recorded() == ["JOB_STATE_COMPLETED"] * len(ledger(kind)), 30, 0.2), w.runs(name))
        c.check("and no tick is in the ledger twice",
                len(set(ledger(kind))) == len(ledger(kind)) >= w.stage, ledger(kind))
    c.equal("every command and entry has run to its end", len(ledger("finished")), w.stage + len(ledger("slow")))
    c.equal("no node has diverged", [n.id for n in w.cluster.nodes if "diverged" in n.log()], [])
    w.cluster.await_agreement()
    print(LEDGER.read_text("ascii"), end="")


def settings_of(program):
    return set(re.findall(r"--([a-z]+\.[a-z_.]+[a-z])\b", cli("server", "--help", program=program)[1]))


def check_newer_settings(c, w):
    """The status must name exactly the settings that the old program lacks."""
    old, new = settings_of(OLD), settings_of(NEW)
    path = f"{w.cluster.directory}/all.yaml"
    cluster = Cluster(1, ["--config", path], start=False, workers=False)
    argv = [word for word in cluster.nodes[0].argv() if word not in ("--config", path)]
    write(path, processes.run([*argv, "--print-config"])[1])
    cluster.start()
    c.equal("the status lists the settings", set(cluster.nodes[0].status().nodes[0].newer_settings.split()), new - old)


def check_new_variables(c, _):
    """Each new setting in the upgrade steps has a variable, which the new program reads and the old one ignores."""
    steps = upgrade_steps((ROOT / "CHANGELOG.md").read_text("utf-8"))
    variables = dict(re.findall(r"\| `([a-z_.]+)` \| `(CHRONOS_\w+)` \|", steps))
    named = {name for name in settings_of(NEW) - settings_of(OLD) if f"`{name}" in steps}
    c.equal("the changelog has the variables", set(variables), named)
    cluster = Cluster(1, start=False, workers=False)
    node = cluster.nodes[0]
    commands = {"SERVER": node.argv()[1:],
                "WORKER": ["worker", "--node", node.address, "--data-dir", f"{cluster.directory}/unused"]}
    invalid = {variable: "no-such-value" for variable in variables.values()}
    for variable, value in invalid.items():
        with mock.patch.dict(os.environ, {variable: value}):
            code, _, err = cli(*commands[variable.split("_")[1]])
        c.check(f"the new program reads {variable}", code == 2 and value in err, err)
    node.program = OLD
    with mock.patch.dict(os.environ, invalid):
        cluster.start()
        with open(f"{cluster.directory}/old.log", "ab") as log:
            worker = processes.start([OLD, *commands["WORKER"]], stdout=log, stderr=log)
    job = node.client.submit(rpc.shell("true")).job_id
    c.check("the old node and the old worker run a job",
            checks.poll_for(lambda: node.client.get(job).state == rpc.COMPLETED, 30))
    worker.terminate()
    worker.wait()
    cluster.stop()


def check_editions(c, _):
    """Machines of both releases join through each other, and inherit the edition."""
    w = Machines("--edition=2", f"--cluster.hold_level={HELD}")
    w.server(2, "--join", w.token("node"), program=OLD)
    w.worker("old", "--join", w.token("worker"), program=OLD)
    w.expect(c, "an old node and an old worker inherit edition 2", {1: 2, 2: 2, "node2": 2, "old": 2})
    checks.wait_for(lambda: w.cli("cluster", "join-token", node=2)[0] == 0, 30, 0.3)
    w.worker("via-old", "--join", w.token("worker", node=2))
    w.worker("by-old", "--join", w.token("worker", program=OLD))
    w.worker("new", "--join", re.sub("@.*", f"@127.0.0.1:{w.port + 10}", w.token("worker")))
    w.expect(c, "a token has the edition, whichever program handles it", {"via-old": 2, "by-old": 2, "new": 2})
    for name in w.running:
        w.stop(name)


def check_new_cluster(c, _):
    """The old program must open what the new one has recovered or restored from a held cluster."""
    cluster = Cluster(1, workers=False)
    node, backup = cluster.nodes[0], f"{cluster.directory}/held.backup"
    job = cluster.must("job", "submit", "true").strip()
    cluster.must("backup", "create", backup)
    restore = "restore", backup, "--node-id", "1", "--peer-address", node.peer_address
    node.program = OLD
    for args in ("recover", "--force-new-cluster", "--yes"), restore:
        node.kill(signal.SIGTERM)
        if args is restore:
            shutil.rmtree(node.data_dir)
        code, _, err = cli(*args, "--data-dir", node.data_dir)
        c.require(f"{args[0]} succeeds", code == 0, err)
        cluster.start()
        cluster.must("job", "get", job)
        c.equal("the old program serves the result", node.status().feature_level, HELD)
    cluster.stop()


def check_old_cluster(c, _):
    """The new CLI and the new worker reject a cluster below the lowest working level, until its level has risen."""
    cluster = Cluster(1, flags=["--cluster.hold_level", "8"], start=False, workers=False)
    node = cluster.nodes[0]
    node.program = OLD
    cluster.start()
    code, _, err = cluster.cli("job", "submit", "true")
    c.check("the CLI reports that the cluster is too old", code == 1 and "too old" in err, err)
    cluster.start_worker("new")
    c.check("so does the worker", checks.poll_for(lambda: "too old" in cluster.must("status"), 30, 0.1))
    job = cli("job", "submit", "true", address=node.address, program=OLD)[1].strip()
    c.equal("it takes no job", node.client.get(job).state, rpc.PENDING)
    cluster.must("cluster", "finalize")
    c.check("until the advised command has run",
            checks.poll_for(lambda: node.client.get(job).state == rpc.COMPLETED, 60))
    cluster.stop()


def check_surviving_worker(c, _):
    """The embedded worker of a killed old server is replaced, and its job continues."""
    cluster = Cluster(1, start=False)
    node, go = cluster.nodes[0], f"{cluster.directory}/go"
    node.program = OLD
    cluster.start()
    job = node.client.submit(rpc.shell(f"touch {go}.started; until test -e {go}; do sleep 0.05; done")).job_id
    wait_for(lambda: os.path.exists(f"{go}.started"), 30)
    old_pid = node.worker_pid
    node.kill()
    node.program = NEW
    cluster.start()
    c.check("the worker is replaced", checks.poll_for(lambda: node.worker_pid not in (None, 0, old_pid), 30))
    write(go, "")
    wait_for(lambda: node.client.get(job).state in rpc.TERMINAL, 30)
    c.equal("and the first attempt completes", (node.client.get(job).state, node.client.get(job).attempt),
            (rpc.COMPLETED, 1))
    cluster.stop()


if __name__ == "__main__":
    cron_host.enter()
    world = World()

    def trip(c):
        for stage in start, go_and_return, check_ledger:
            stage(c, world)

    checks.run(trip, *checks.bind(world, check_newer_settings, check_new_variables, check_editions,
                                  check_new_cluster, check_old_cluster, check_surviving_worker),
               on_failure=world.print_logs)
