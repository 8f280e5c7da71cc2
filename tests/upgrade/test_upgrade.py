#!/usr/bin/env tools/python
"""A rolling upgrade from the previous release, under load.

Goal: the procedure of docs/operations/upgrade.md loses no job or tick and runs none twice, the old release's CLI,
SDKs and workers keep working, and the feature level rises only with the last node or, with a hold, at the finalization.
Method: three nodes and two separate workers start with the old program. Both CLIs submit jobs continuously while the
nodes are upgraded one at a time, and the old SDKs submit and run tasks. Hosts, schedule files and applications exist
with and without `edition: 2`. With a hold, all nodes also go back once. Every job appends its start and end to one
file, so the order of the lines shows lost, repeated and overlapping runs independently of the cluster's own records.
The SDKs are taken from the source tree around OLD_PROGRAM, which tools/previous_release.sh creates.
Usage: [HOLD=1] test_upgrade.py NEW_PROGRAM OLD_PROGRAM
"""
import calendar
import collections
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import threading
import time


if len(sys.argv) != 3 or not os.path.isfile(sys.argv[2]):
    sys.exit("The program of the previous release is missing. Run: make test-upgrade OLD=path/to/chronos")

from tests.system.lib import checks, processes, rpc  # noqa: E402
from tests.system.lib.checks import poll_for, wait_for  # noqa: E402
from tests.system.lib.cluster import BIN as NEW, FEATURE_LEVEL as NEW_LEVEL, Cluster, cli  # noqa: E402
from tests.system.lib.receiver import Receiver  # noqa: E402
from tests.system.lib.task_worker import TaskWorker, post  # noqa: E402
from tests.upgrade.features import FEATURES  # noqa: E402

OLD = os.path.abspath(sys.argv[2])
OLD_SDKS = pathlib.Path(OLD).parents[1] / "sdk"
VERSIONS = {program: cli("--version", program=program)[1].split()[1] for program in (OLD, NEW)}
AGE = {OLD: "old", NEW: "new"}
OLD_LEVEL = NEW_LEVEL - 1
IS_HELD = bool(os.environ.get("HOLD"))
EDITION = ("--edition", "2")
NODES_WITH_EDITION = (1, 3)
WORKERS = {"plain": (), "declared": EDITION}  # These are the separate workers, with their options.
QUEUE_LIMIT = 2
ROUND_S = 0.8  # Each CLI submits at most one round of 11 jobs in this time.
ROUNDS_PER_STAGE = 3
EXIT_CONFIG = 78
WORKFLOW = """  - name: flow-%(worker)s
    cron: "@manual"
    steps:
      - {name: count, job: {shell: 'echo 42 > "$CHRONOS_RESULT"'}}
      - {name: copy, after: [count], job: {shell: 'cp "$CHRONOS_INPUTS" "$CHRONOS_RESULT"', require: worker=%(worker)s}}
"""
# The path of the first file owns its schedule, and the source of the second.
FILES = {"plain": "schedules:\n", "declared": "edition: 2\nsource: flows\nschedules:\n"}
MANUAL = "schedules: [{name: %s, cron: '@manual', job: {noop: true}}]\n"
LARGE_INPUT = json.dumps(["x" * 5000])
BATCH = {"jobs": [{"spec": {"task": {"name": "later"}}}] * 3}


class Load(threading.Thread):
    """Submits rounds of jobs with one CLI, and records the acknowledged ids."""

    def __init__(self, world, program):
        super().__init__(daemon=True)
        self.world, self.program = world, program
        self.stopping = threading.Event()
        self.rounds = 0
        self.jobs = collections.defaultdict(set)  # kind -> ids
        self.upstream = {}
        self.errors = []

    def call(self, *args):
        code, out, err = self.world.cluster.cli(*args, program=self.program, seconds=70)
        if code != 0:
            self.errors.append((args[:2], code, err))
        return out.strip()

    def submit(self, kind, *options, body="true"):
        job = self.call("job", "submit", "--call-timeout", "60s", *options, "--shell", self.world.line(kind, body))
        self.jobs[kind].add(job)
        return job

    def run(self):
        marker = f"{self.world.cluster.directory}/tried-$CHRONOS_JOB_ID"
        while not self.stopping.is_set():
            started = time.monotonic()
            self.submit("plain", "--max-attempts", "1")
            for worker in WORKERS:
                self.submit("plain", "--host", worker)
            first = self.submit("retry", "--retry", "1", "--retry-delay", "200ms",
                                body=f"test -e {marker} || {{ touch {marker}; exit 1; }}")
            self.upstream[self.submit("dependent", "--after", first)] = first
            for _ in range(2):
                self.submit("unique", "--unique", "only-one", body="sleep 0.2")
            for _ in range(4):
                self.submit("limited", "--queue", "limited", body="sleep 0.1")
            self.call("job", "get", first, "--timeout", "60s")
            self.rounds += 1
            self.stopping.wait(started + ROUND_S - time.monotonic())


class Application:
    """A program that submits and runs tasks with an SDK of the old release."""

    def __init__(self, world, name, command, env):
        self.name = name
        self.output, self.log = world.directory / f"{name}.jobs", world.directory / f"{name}.log"
        with open(self.output, "wb") as output, open(self.log, "wb") as log:
            self.process = processes.start(command, stdin=subprocess.PIPE, stdout=output, stderr=log,
                                           env={**os.environ, "CHRONOS_ADDRESS": world.cluster.addresses, **env})

    @property
    def rounds(self):
        return self.output.read_text("ascii").count("\n")

    def words(self):
        """Returns the ids of the jobs that returned the right result, and then "done" if the load has ended."""
        return self.output.read_text("ascii").split()


class World:
    def __init__(self):
        self.cluster = Cluster(3, start=False,
                               flags=["--worker.keep_jobs=true", "--notify.allow_addresses", "127.0.0.1"])
        self.directory = pathlib.Path(self.cluster.directory)
        self.loads = [Load(self, OLD), Load(self, NEW)]
        self.applications = []
        self.receiver = Receiver()
        self.workers = {}
        self.files = {name: self.directory / f"{name}.yaml" for name in FILES}
        for name, file in self.files.items():
            file.write_text(FILES[name] + WORKFLOW % {"worker": name}, "ascii")
        self.made = {}
        self.long_jobs = []
        self.first_tick = self.end_tick = 0
        self.alarms = set()

    def line(self, kind, body="true"):
        """Returns a shell line that records the start of the job and, if the body succeeds, its end."""
        record = f'{kind} $CHRONOS_JOB_ID ${{CHRONOS_SCHEDULED_AT:--}} >> {self.directory}/ledger'
        return f"echo start {record}; {body}; echo end {record}"

    def ledger(self):
        """Returns the recorded (event, kind, job, tick) in the order in which they happened."""
        return [tuple(line.split()) for line in (self.directory / "ledger").read_text("ascii").splitlines()]

    def run(self, program, *args, **options):
        """Runs a command that must succeed, and returns its output."""
        code, out, err = self.cluster.cli(*args, program=program, **options)
        if code != 0:
            raise checks.Abort(f"{program} {' '.join(map(str, args))}: exit code {code}: {err}")
        return out.strip()

    def status(self):
        status = wait_for(lambda: self.cluster.leader().status(local=False), 10)
        self.alarms.update(status.alarms)
        return status

    def job(self, job_id):
        return self.cluster.leader().client.get(job_id)

    def start_worker(self, name, program):
        with open(self.directory / f"{name}.log", "ab") as log:
            self.workers[name] = processes.start(
                [program, "worker", "--node", self.cluster.addresses, "--id", name, "--keep-jobs", "--http-allow",
                 "127.0.0.1", "--data-dir", self.directory / name, *WORKERS[name]], stdout=log, stderr=log)

    def work(self, c):
        """Lets the load run for some rounds."""
        goals = {load: load.rounds + ROUNDS_PER_STAGE for load in self.loads}
        goals.update({application: application.rounds + 1 for application in self.applications})
        c.require("all clients make progress", poll_for(
            lambda: all(load.rounds >= goal for load, goal in goals.items()), 30),
            [application.log.read_text("utf-8")[-1500:] for application in self.applications])
        self.status()

    def restart(self, c, node, program):
        c.equal(f"node {node.id} stops cleanly", node.kill(signal.SIGTERM), 0)
        node.program = program
        node.start()

        def alive():
            return all(n.is_alive and n.version == VERSIONS[self.cluster.node(n.id).program]
                       for n in self.status().nodes)

        c.require(f"node {node.id} runs the {AGE[program]} program and all nodes are alive",
                  self.cluster.wait_ready(20) and poll_for(alive, 20, 0.1))
        self.work(c)

    def lead(self, c, node):
        def transfer():
            self.cluster.cli("cluster", "transfer-leader", "--to", str(node.id), program=OLD)
            return self.cluster.leader() is node

        c.require(f"node {node.id} ({AGE[node.program]}) leads", poll_for(transfer, 20, 0.1))


def start_old_cluster(c, w):
    for node in w.cluster.nodes:
        node.program, node.flags = OLD, list(EDITION) if node.id in NODES_WITH_EDITION else []
        os.makedirs(node.data_dir, mode=0o700)
        node.start()
    for name in WORKERS:
        w.start_worker(name, OLD)
    c.require(f"the old cluster has feature level {OLD_LEVEL}", w.cluster.wait_ready() and poll_for(
        lambda: w.status().feature_level == OLD_LEVEL, 10))
    w.run(OLD, "queue", "set", "limited", "--max-running", str(QUEUE_LIMIT))
    w.run(OLD, "notify", "create", "ops", "--webhook", w.receiver.url + "/notify", "--only-named")
    w.run(OLD, "secret", "set", "password", stdin=b"open sesame")
    for file in w.files.values():
        w.run(OLD, "schedule", "apply", "-f", file)
    w.made = keyed_requests(w)
    start_applications(c, w)
    for worker in (*WORKERS, *(n.worker_id for n in w.cluster.nodes)):
        w.long_jobs.append(w.run(OLD, "job", "submit", "--host", worker, "--no-timeout", "--shell", w.line(
            "long", f"until test -e {w.directory}/finish; do sleep 0.5; done")))
    c.require("a long job runs on each worker", poll_for(
        lambda: all(w.job(job).state == rpc.RUNNING for job in w.long_jobs), 10))
    w.first_tick = int(time.time() + 2 * checks.patience())
    w.run(OLD, "schedule", "create", "first", "--cron", "@every 1s", "--start", instant(w.first_tick),
          "--missed", "all", "--overlap", "allow", "--shell", w.line("first"))
    w.run(OLD, "schedule", "create", "second", "--after", "first", "--overlap", "allow", "--shell", w.line("second"))
    c.require("both schedules exist before the first tick", time.time() < w.first_tick)
    for load in w.loads:
        load.start()
    w.work(c)
    w.run(OLD, "backup", "create", f"{w.directory}/before-upgrade.backup")


def start_applications(c, w):
    if not (OLD_SDKS / "python").is_dir():
        c.skip("the old SDKs", f"{OLD_SDKS} does not exist; omit OLD to take them from the git history")
        return
    code = subprocess.run([OLD_SDKS / "typescript/build.sh"], check=False).returncode \
        if shutil.which("node") and shutil.which("npm") else checks.EXIT_SKIPPED
    if code == checks.EXIT_SKIPPED:
        c.skip("the old SDKs", "node, npm or the TypeScript compiler is not available")
        return
    c.require("the old TypeScript SDK is built", code == 0)
    here = pathlib.Path(__file__).resolve().parent
    for kind, env in ("plain", {}), ("namespaced", {"APP_NAME": "shop"}):
        w.applications += [
            Application(w, f"{kind} Python", [sys.executable, here / "sdk_app.py", w.directory],
                        {"PYTHONPATH": f"{OLD_SDKS / 'python'}:{here}", "PYTHONDONTWRITEBYTECODE": "1", **env}),
            Application(w, f"{kind} TypeScript", ["node", here / "sdk_app.js", w.directory, OLD_SDKS / "typescript"],
                        env)]


def instant(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def keyed_requests(w):
    """Sends requests with idempotency keys of each kind, as an old client does, and returns the ids of their jobs."""
    def keyed(key, *args):
        return w.run(OLD, *args[:2], "--idempotency-key", key, *args[2:])

    keyed("schedule", "schedule", "create", "keyed", "--cron", "@manual", "--", "true")
    ids = {"command": keyed("command", "job", "submit", "--retry", "1", "--", "true"),
           "task": keyed("task", "job", "submit", "--task", "add", "--input", LARGE_INPUT),
           "trigger": keyed("trigger", "schedule", "trigger", "keyed")}
    for key in ("a-batch", "~auto:a-batch"):
        _, response = post(w.cluster.leader().address, "jobs/batch", BATCH, headers={"Idempotency-Key": key})
        ids[key] = [result["job_id"] for result in response["results"]]
    return ids


def check_old_level(c, w, when):
    """The load has run since the last change, so the leader has had time to raise the level."""
    c.equal(f"{when}, every node has feature level {OLD_LEVEL}",
            [node.status().feature_level for node in w.cluster.nodes], [OLD_LEVEL] * 3)
    c.equal("a repeated keyed request returns the same jobs", keyed_requests(w), w.made)
    for node in {n.program: n for n in w.cluster.nodes}.values():
        for name, args in FEATURES.items():
            code, out, err = cli(*args, address=node.address)
            c.check(f"through the {AGE[node.program]} program, {name} is rejected with a reference to the upgrade",
                    code != 0 and "upgrade" in err, (code, out, err))


def check_forwarded_alarm(c, w, follower, stopped):
    stopped.kill(signal.SIGTERM)
    c.require("an old follower reports the alarm of a new leader", poll_for(
        lambda: "dead" in [alarm.name for alarm in follower.status(local=False).active_alarms], 30, 0.1))
    stopped.start()
    c.require("the node returns", w.cluster.wait_ready(20))


def upgrade_nodes(c, w):
    """Upgrades the leader last, but also lets a new node lead old ones, and downgrades a node once."""
    last = w.cluster.leader()
    first, second = (n for n in w.cluster.nodes if n is not last)
    w.restart(c, first, NEW)
    check_old_level(c, w, "with one new node")
    w.lead(c, first)
    check_forwarded_alarm(c, w, last, second)
    w.work(c)
    w.restart(c, first, OLD)
    w.restart(c, first, NEW)
    w.restart(c, second, NEW)
    w.lead(c, second)
    w.work(c)
    code, _, err = cli("cluster", "finalize", address=second.address)
    c.check("the finalization names the old node", code == 1 and f"node {last.id} " in err, (code, err))
    code, _, err = cli("cluster", "finalize", address=last.address)
    c.check("and fails through the old node", code == 1 and "runs an older release" in err, (code, err))
    check_old_level(c, w, "with a new leader and one old node")
    apply_with_both_clis(c, w)
    w.lead(c, last)
    w.restart(c, last, NEW)


def go_back_and_finalize(c, w):
    check_old_level(c, w, "with only new nodes")
    for node in w.cluster.nodes:
        w.restart(c, node, OLD)
    c.equal("each old node has its edition again", {n.id: n.edition for n in w.status().nodes},
            {n.id: 2 if n.id in NODES_WITH_EDITION else 1 for n in w.cluster.nodes})
    for node in w.cluster.nodes:
        w.restart(c, node, NEW)
    check_old_level(c, w, "after the way back and forward")
    w.run(NEW, "cluster", "finalize")


def check_new_level(c, w):
    c.require(f"the cluster reaches feature level {NEW_LEVEL}", poll_for(
        lambda: all(s and s.feature_level == NEW_LEVEL for s in (n.status() for n in w.cluster.nodes)), 20))
    for args in FEATURES.values():
        w.run(NEW, *args)
    w.work(c)


def use_old_cli(c, w):
    """The defaults of a request are part of its hash, and those of a definition are part of a comparison."""
    c.equal("the keys of the old release still name their jobs", keyed_requests(w), w.made)
    w.run(OLD, "job", "cancel", "--task", "later")
    with TaskWorker(w.cluster.nodes[0].address, ["add"], slots=1) as worker:
        c.equal("a large input is intact", worker.finish("COMPLETED")["input"], json.loads(LARGE_INPUT))
    w.run(OLD, "notify", "test", "ops")
    c.check("a notifier of the old release still delivers", w.receiver.of("/notify"))
    for name, file in w.files.items():
        def drift(file=file):
            return w.cluster.cli("schedule", "apply", "-f", file, "--check", program=OLD)[0]

        unchanged = drift()
        w.run(NEW, "schedule", "update", f"flow-{name}", "--description", "edited")
        edited = drift()
        w.run(OLD, "schedule", "apply", "-f", file)
        c.equal(f"apply --check of the {name} file reports only a real change", (unchanged, edited, drift()), (0, 1, 0))


def apply_with_both_clis(c, w):
    """Each CLI applies and prunes its own file."""
    old_file, new_file = w.directory / "old.yaml", w.directory / "new.yaml"
    old_file.write_text(MANUAL % "by-path", "ascii")
    new_file.write_text("source: team\n" + MANUAL % "by-source", "ascii")
    w.run(OLD, "schedule", "apply", "-f", old_file)
    c.check("the new CLI prunes no other schedule",
            "0 to delete" in w.run(NEW, "schedule", "apply", "-f", new_file, "--prune"))
    old_file.write_text("schedules: []", "ascii")
    c.check("the old CLI prunes only its own",
            "1 to delete" in w.run(OLD, "schedule", "apply", "-f", old_file, "--prune"))
    for program in OLD, NEW:
        w.run(program, "schedule", "apply", "-f", new_file, "--check")


def use_worker(c, w, name, age):
    pinned = ("job", "submit", "--require", f"worker={name}", "--wait")
    w.run(NEW, *pinned, "--http", f"{w.receiver.url}/{age}-{name}")
    c.equal(f"the {age} worker {name} sends a request once", len(w.receiver.of(f"/{age}-{name}")), 1)
    w.run(NEW, *pinned, "--secret", "P=password", "--shell", 'test "$P" = "open sesame"')
    run = w.run(OLD, "schedule", "trigger", f"flow-{name}")
    copy = json.loads(w.run(NEW, "workflow", "get", run, "-o", "json"))["steps"][1]["job_id"]
    c.check("and passes a result to a step", poll_for(lambda: w.job(copy).result == '{"count":42}', 20), w.job(copy))


def drain(c, w, name):
    """The old CLI must wait for a job that finishes during the drain."""
    def is_drained():
        return any(x.id == name and x.state == "draining" for x in w.status().workers)

    release = w.directory / f"release-{name}"
    job = w.run(OLD, "job", "submit", "--host", name, "--", "sh", "-c", f"until test -e {release}; do sleep 0.1; done")
    wait_for(lambda: w.job(job).state == rpc.RUNNING, 20)
    command = processes.start([OLD, "worker", "drain", name, "--wait", "--timeout", "1h", "-a", w.cluster.addresses],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    wait_for(is_drained, 20)
    w.run(OLD, "job", "submit", "--wait", "--", "sleep", "1")  # The command has time to return too early.
    c.equal(f"drain --wait waits for the job of {name}", command.poll(), None)
    release.touch()
    output = command.communicate(timeout=30)[0]
    c.check("and succeeds when that job has completed",
            (command.returncode, w.job(job).state, w.job(job).attempt) == (0, rpc.COMPLETED, 1), output)
    w.run(OLD, "worker", "undrain", name)


def upgrade_worker(c, w):
    """Both workers have had the old program so far. One is upgraded while its long job runs, and the other never is."""
    for name in WORKERS:
        use_worker(c, w, name, "old")
    w.workers["plain"].send_signal(signal.SIGTERM)
    c.equal("the old worker stops cleanly", w.workers["plain"].wait(30), 0)
    w.start_worker("plain", NEW)
    use_worker(c, w, "plain", "new")
    w.work(c)


def drain_workers(c, w):
    """This follows the load, because a drain would wait for the long jobs."""
    for name in WORKERS:
        drain(c, w, name)


def finish_load(c, w):
    for load in w.loads:
        load.stopping.set()
    for load in w.loads:
        load.join()
        c.equal(f"no call of the {AGE[load.program]} CLI failed", load.errors, [])
    (w.directory / "finish-tasks").touch()
    wait_for(lambda: all(a.words()[-1] == "done" or a.process.poll() is not None for a in w.applications), 70)
    for application in w.applications:
        application.process.stdin.close()
        c.check(f"no call of the {application.name} application failed, and its worker stops cleanly",
                application.process.wait(60) == 0, application.log.read_text("utf-8")[-1500:])
    (w.directory / "finish").touch()
    w.end_tick = int(time.time()) + 1
    c.require("the schedules reach the last tick", poll_for(lambda: w.end_tick in ticks(w, "end", "second"), 30, 0.2))
    w.run(OLD, "schedule", "pause", "first")
    c.require("all jobs finish", poll_for(lambda: (s := w.status()).jobs_pending + s.jobs_running == 0, 60, 0.2))


def ticks(w, event, schedule):
    """Returns the ticks, in seconds, for which the schedule's runs recorded the event."""
    return [calendar.timegm(time.strptime(tick, "%Y-%m-%dT%H:%M:%S.000Z"))
            for e, kind, _, tick in w.ledger() if (e, kind) == (event, schedule)]


def check_jobs(c, w):
    ledger = w.ledger()
    kinds = {job: kind for load in w.loads for kind, jobs in load.jobs.items() for job in jobs}
    kinds.update(dict.fromkeys(w.long_jobs, "long"))
    kinds.update({job: "task" for application in w.applications for job in application.words()[:-1]})
    print(f"#       acknowledged jobs: {len(kinds)}, {dict(collections.Counter(kinds.values()))}")
    stored = {job.id: job for job in w.cluster.leader().client.list()}
    c.equal("every acknowledged job has completed",
            [stored.get(job, job) for job in kinds if job not in stored or stored[job].state != rpc.COMPLETED], [])
    events = collections.defaultdict(list)
    for event, kind, job, _ in ledger:
        if kind not in ("first", "second"):
            events[job].append(event)
    c.equal("no other job ran", sorted(set(events) - set(kinds)), [])
    c.equal("every job ran once, or twice if its first attempt was meant to fail",
            {job: events[job] for job, kind in kinds.items()
             if events[job] != ["start"] * (2 if kind == "retry" else 1) + ["end"]}, {})
    c.equal("the long jobs kept their first attempt", {stored[job].attempt for job in w.long_jobs}, {1})
    position = {(event, job): i for i, (event, _, job, _) in enumerate(ledger)}
    c.equal("every dependent started after its upstream job had ended",
            [job for load in w.loads for job, upstream in load.upstream.items()
             if position["start", job] < position["end", upstream]], [])
    running, peak = collections.Counter(), collections.Counter()
    for event, kind, _, _ in ledger:
        running[kind] += 1 if event == "start" else -1
        peak[kind] = max(peak[kind], running[kind])
    c.equal("the queue reached its limit and never exceeded it", peak["limited"], QUEUE_LIMIT)
    c.equal("jobs with the same unique key never overlapped", peak["unique"], 1)


def check_ticks(c, w):
    expected = list(range(w.first_tick, w.end_tick + 1))
    print(f"#       ticks of each schedule: {len(expected)}")
    client = w.cluster.leader().client
    for name in ("first", "second"):
        for event in ("start", "end"):
            c.equal(f"each tick of '{name}' has one {event}",
                    sorted(t for t in ticks(w, event, name) if t <= w.end_tick), expected)
        # The history keeps only the newest outcomes.
        history = sorted((t.tick_ms // 1000, t.count, t.fired) for t in client.schedule(
            "ListTicks", name=name, page_size=1000).ticks if t.tick_ms <= w.end_tick * 1000)
        c.equal(f"the history of '{name}' has one outcome for each tick", history,
                [(t, 1, True) for t in expected[-max(len(history), 50):]])
    position = {(event, kind, tick): i for i, (event, kind, _, tick) in enumerate(w.ledger())}
    c.equal("each dependent run started after its upstream run had ended",
            [tick for (event, kind, tick), i in position.items()
             if (event, kind) == ("start", "second") and i < position["end", "first", tick]], [])


def check_nodes(c, w):
    c.check("all nodes have the same state", *w.cluster.digests_equal())
    status = w.status()
    c.equal("no divergence alarm was raised", [a for a in w.alarms if "diverged" in a or "repaired" in a], [])
    c.equal("no node was repaired or logged a divergence",
            [n.id for n in status.nodes if n.last_repair.count or "diverged" in w.cluster.node(n.id).log()], [])
    for args in (("cluster", "status"), ("cluster", "log"), ("schedule", "list"), ("schedule", "history", "second"),
                 ("schedule", "export"), ("queue", "list"), ("why", "first"), ("audit",)):
        c.check(f"the old CLI runs '{' '.join(args)}'", w.run(OLD, *args))
    node = w.cluster.nodes[0]
    node.kill(signal.SIGTERM)
    node.program = OLD
    node.start()
    c.equal("the old program refuses to open the upgraded data", node.wait(20), EXIT_CONFIG)


def main():
    if IS_HELD:
        os.environ["CHRONOS_SERVER_CLUSTER_HOLD_LEVEL"] = str(OLD_LEVEL)
    w = World()

    def upgrade(c):
        for stage in (start_old_cluster, upgrade_nodes, *([go_back_and_finalize] if IS_HELD else []), check_new_level,
                      use_old_cli, apply_with_both_clis, upgrade_worker, finish_load, drain_workers, check_jobs,
                      check_ticks, check_nodes):
            print(f"#       {stage.__name__}", flush=True)
            stage(c, w)

    checks.run(upgrade, on_failure=w.cluster.print_logs)


if __name__ == "__main__":
    main()
