#!/usr/bin/env tools/python
"""A rolling upgrade from an earlier release, under load.

Goal: the procedure of docs/operations/upgrade.md loses no job or tick and runs none twice, the old release's CLI,
SDKs and worker keep working, and new features are rejected until all nodes are upgraded.
Method: three nodes and a separate worker start with the old program. Both CLIs submit jobs continuously while the nodes
are upgraded one at a time, and the old SDKs submit and run tasks. Every job appends its start and end to one file, so
the order of the lines shows lost, repeated and overlapping runs independently of the cluster's own records.
The SDKs are taken from the source tree around OLD_PROGRAM, which tools/previous_release.sh creates.
Usage: test_upgrade.py NEW_PROGRAM OLD_PROGRAM
"""
import calendar
import collections
import json
import os
import pathlib
import re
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
# Until its release, the new program has the version of the previous one.
VERSIONS = {program: cli("--version", program=program)[1].split()[1] for program in (OLD, NEW)}
AGE = {OLD: "old", NEW: "new"}
OLD_LEVEL = int(VERSIONS[OLD].split(".")[1])  # Release 0.N has feature level N.
HAS_LEVEL_4 = OLD_LEVEL >= 4  # The old release has tasks, SDKs, workflows, secrets and HTTP jobs.
HAS_LEVEL_5 = OLD_LEVEL >= 5  # It also has structured alarms, and owners, parameters and calendars for schedules.
WORKER = "separate"
QUEUE_LIMIT = 2
ROUND_S = 0.8  # Each CLI submits at most one round of 10 jobs in this time.
ROUNDS_PER_STAGE = 3
EXIT_CONFIG = 78
WORKFLOW = """schedules:
  - name: flow
    cron: "@manual"
    steps:
      - {name: count, job: {shell: 'echo 42 > "$CHRONOS_RESULT"'}}
      - {name: copy, after: [count], job: {shell: 'cp "$CHRONOS_INPUTS" "$CHRONOS_RESULT"', require: worker=%s}}
""" % WORKER
CLEANUP = """schedules:
  - name: tidy
    cron: "@manual"
    steps:
      - {name: work, job: {shell: "true"}}
      - {name: clean, after: [work], when: all_done, run_if_cancelled: true, job: {shell: "true"}}
"""
LABELLED = "schedules: [{name: %s, cron: '@manual', labels: {team: a}, job: {noop: true}}]"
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
            self.submit("plain", "--host", WORKER)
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
        self.worker = None
        self.workflow_file = self.directory / "flow.yaml"
        self.workflow_file.write_text(WORKFLOW, "ascii")
        self.cleanup_file = self.directory / "cleanup.yaml"
        self.cleanup_file.write_text(CLEANUP, "ascii")
        self.made = {}
        self.first_run = "j11"  # Until a workflow has run, any id serves for a request that must be rejected.
        self.after_run = ""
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

    def spec(self, schedule):
        return self.cluster.leader().client.schedule("GetSchedule", response="ScheduleResponse",
                                                     name=schedule).schedule.spec

    def start_worker(self, program):
        flags = ["--http-allow", "127.0.0.1"] if HAS_LEVEL_4 or program == NEW else []
        with open(self.directory / "worker.log", "ab") as log:
            self.worker = processes.start([program, "worker", "--node", self.cluster.addresses, "--id", WORKER,
                                           "--keep-jobs", "--data-dir", self.directory / "worker", *flags],
                                          stdout=log, stderr=log)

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
        node.program = OLD
        os.makedirs(node.data_dir, mode=0o700)
        node.start()
    w.start_worker(OLD)
    c.require(f"the old cluster has feature level {OLD_LEVEL}", w.cluster.wait_ready() and poll_for(
        lambda: w.status().feature_level == OLD_LEVEL, 10))
    w.run(OLD, "queue", "set", "limited", "--max-running", str(QUEUE_LIMIT))
    w.run(OLD, "schedule", "create", "spare", "--cron", "@manual", "--", "true")
    w.run(OLD, "notify", "create", "ops", "--webhook", w.receiver.url + "/notify", "--only-named")
    w.made = repeatable_submits(w)
    if HAS_LEVEL_4:
        create_workflow(w, OLD)
        start_applications(c, w)
    if HAS_LEVEL_5:
        w.after_run = {name: w.run(OLD, *args) for name, args in level_5_features(w).items()}["waiting for a run"]
    for worker in (WORKER, *(n.worker_id for n in w.cluster.nodes)):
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


def create_workflow(w, program):
    w.run(program, "schedule", "apply", "-f", w.workflow_file)
    w.run(program, "secret", "set", "password", stdin=b"open sesame")
    w.first_run = w.run(program, "schedule", "trigger", "flow")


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
    w.applications = [
        Application(w, "Python", [sys.executable, here / "sdk_app.py", w.directory],
                    {"PYTHONPATH": f"{OLD_SDKS / 'python'}:{here}", "PYTHONDONTWRITEBYTECODE": "1"}),
        Application(w, "TypeScript", ["node", here / "sdk_app.js", w.directory, OLD_SDKS / "typescript"], {})]


def instant(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def repeatable_submits(w):
    """Submits with idempotency keys of each kind, and returns the ids."""
    ids = {"command": w.run(OLD, "job", "submit", "--idempotency-key", "a-command", "--", "true")}
    if not HAS_LEVEL_4:
        return ids
    ids["task"] = w.run(OLD, "job", "submit", "--task", "add", "--input", LARGE_INPUT, "--idempotency-key", "mine")
    for key in ("a-batch", "~auto:a-batch"):
        _, response = post(w.cluster.leader().address, "jobs/batch", BATCH, headers={"Idempotency-Key": key})
        ids[key] = [result["job_id"] for result in response["results"]]
    return ids


def level_5_features(w):
    """Returns a command for each feature that needs level 5."""
    return {
        "a step that runs after a cancellation": ("schedule", "apply", "-f", w.cleanup_file),
        "waiting for a run": ("job", "submit", "--after-run", w.first_run, "--", "true"),
        "replacing a job": ("job", "submit", "--unique", "key", "--unique-conflict", "replace", "--", "true"),
        "revisions": ("schedule", "revisions", "spare"),
        "a limit for idempotency keys": ("cluster", "retention", "--max-keys", "5000"),
        "the right to run": ("token", "create", "runner", "--role", "viewer", "--allow", "run"),
        "a queue pattern in a token": ("token", "create", "team", "--role", "viewer", "--queue", "team.*"),
        **({"a queue pattern in a secret": ("secret", "set", "password", "--keep-value", "--queue", "default",
                                            "--queue", "team.*")} if HAS_LEVEL_4 else {}),
        **({} if HAS_LEVEL_4 else {"a workflow": ("schedule", "apply", "-f", w.workflow_file),
                                   "a task": ("job", "submit", "--task", "later")}),
    }


def new_features(w):
    """Returns a command for each feature that the old release lacks."""
    return ({} if HAS_LEVEL_5 else level_5_features(w)) | {
        name: args for name, (level, args) in FEATURES.items() if level > OLD_LEVEL}


def check_rejected(c, w):
    c.equal("the feature level is unchanged", w.status().feature_level, OLD_LEVEL)
    c.equal("a repeated submit returns the same jobs", repeatable_submits(w), w.made)
    for node in {n.program: n for n in w.cluster.nodes}.values():
        for name, args in new_features(w).items():
            code, out, err = cli(*args, address=node.address)
            c.check(f"through the {AGE[node.program]} program, {name} is rejected with a reference to the upgrade",
                    code != 0 and "upgrade" in err, (code, out, err))


def check_forwarded_alarms(c, w, follower, stopped):
    """Before level 5, a node cannot redact structured alarms for a scoped token, so the leader must not send them."""
    stopped.kill(signal.SIGTERM)
    c.require("an old follower reports the alarm", poll_for(lambda: follower.status(local=False).alarms, 30, 0.1))
    c.equal("as data only if it supports that", bool(follower.status(local=False).active_alarms), HAS_LEVEL_5)
    stopped.start()
    c.require("the node returns", w.cluster.wait_ready(20))


def upgrade_nodes(c, w):
    """Upgrades the leader last, but also lets a new node lead old ones, and downgrades a node once."""
    last = w.cluster.leader()
    first, second = (n for n in w.cluster.nodes if n is not last)
    w.restart(c, first, NEW)
    check_rejected(c, w)
    w.lead(c, first)
    check_forwarded_alarms(c, w, last, second)
    w.work(c)
    w.restart(c, first, OLD)
    w.restart(c, first, NEW)
    w.restart(c, second, NEW)
    w.lead(c, second)
    check_rejected(c, w)
    apply_beside_other_sources(c, w)
    w.lead(c, last)
    w.restart(c, last, NEW)
    c.require(f"the cluster reaches feature level {NEW_LEVEL}", poll_for(
        lambda: all(s and s.feature_level == NEW_LEVEL for s in (n.status() for n in w.cluster.nodes)), 20))


def check_large_inputs(c, w):
    tasks = [w.made["task"], w.run(OLD, "job", "submit", "--task", "add", "--input", LARGE_INPUT)]
    with TaskWorker(w.cluster.nodes[0].address, ["add"], slots=1) as worker:
        for _ in tasks:
            worker.finish("COMPLETED", result=3)
    c.equal("large inputs of both levels are intact", [w.job(job).spec.task.input for job in tasks], [LARGE_INPUT] * 2)


def use_new_features(c, w):
    if not HAS_LEVEL_4:
        create_workflow(w, NEW)
    if HAS_LEVEL_5:
        w.run(NEW, "schedule", "apply", "-f", w.cleanup_file, "--check")
    outputs = {name: w.run(NEW, *args) for name, args in new_features(w).items()}
    w.after_run = w.after_run or outputs["waiting for a run"]
    c.equal("the keys of the old release still name their jobs", repeatable_submits(w), w.made)
    if HAS_LEVEL_4:
        check_large_inputs(c, w)
    w.run(OLD if HAS_LEVEL_4 else NEW, "job", "cancel", "--task", "later")
    w.run(OLD, "notify", "test", "ops")
    c.check("a notifier of the old release still delivers", w.receiver.of("/notify"))
    w.run(OLD, "cluster", "retention", "--failed", "90d")
    c.equal("a change by the old CLI keeps the limit for keys", w.status().retention.max_keys, 5000)
    steps = list(w.spec("tidy").steps)
    w.run(OLD, "schedule", "update", "tidy", "--description", "edited")
    c.equal("an update by the old CLI keeps the new fields of steps",
            (w.spec("tidy").description, list(w.spec("tidy").steps)), ("edited", steps))
    exported = w.directory / "exported.yaml"
    exported.write_text(w.run(OLD, "schedule", "export", "tidy").replace("edited", "applied"), "ascii")
    if HAS_LEVEL_5:
        w.run(OLD, "schedule", "apply", "-f", exported, "--take-over")
        c.equal("an apply by the old CLI keeps them too",
                (w.spec("tidy").description, list(w.spec("tidy").steps)), ("applied", steps))
        return
    code, out, err = w.cluster.cli("schedule", "apply", "-f", exported, program=OLD)
    remedy = "upgrade the CLI" if HAS_LEVEL_4 else "use a client that supports steps"
    c.check("an apply by the old CLI does not remove them",
            code != 0 and remedy in out + err and list(w.spec("tidy").steps) == steps, (code, out, err))


def apply_beside_other_sources(c, w):
    """Both CLIs apply and prune their own files. Only a cluster with level 5 records owners."""
    old_file, directory = w.directory / "old.yaml", w.directory / "team"
    directory.mkdir(exist_ok=True)
    (directory / "a.yaml").write_text(LABELLED % "owned", "ascii")
    old_file.write_text(LABELLED % "unowned", "ascii")
    w.run(OLD, "schedule", "apply", "-f", old_file)
    c.check("a directory prunes no other schedule",
            "0 to delete" in w.run(NEW, "schedule", "apply", directory, "--prune"))
    w.run(NEW, "schedule", "apply", directory, "--check")
    old_file.write_text(LABELLED.replace("@manual", "@yearly") % "unowned", "ascii")
    c.check("the old CLI changes its own schedule",
            "1 to change" in w.run(OLD, "schedule", "apply", "-f", old_file))
    old_file.write_text("schedules: []", "ascii")
    if HAS_LEVEL_5:
        c.check("and prunes only its own", "1 to delete" in w.run(OLD, "schedule", "apply", "-f", old_file, "--prune"))
        w.run(OLD, "schedule", "apply", directory, "--check")
        return
    code, _, err = w.cluster.cli("schedule", "apply", "-f", old_file, "--prune", "-l", "team=a", program=OLD)
    left = [s.spec.name for s in w.cluster.leader().client.schedule("ListSchedules", labels={"team": "a"}).schedules]
    if w.status().feature_level == OLD_LEVEL:
        c.equal("and prunes as before", (code, left), (0, []))
        return
    c.equal("and prunes only that one", (code, left, "upgrade the CLI" in err), (1, ["owned"], True))
    old_file.write_text(LABELLED.replace("@manual", "@yearly") % "owned", "ascii")
    source = w.spec("owned").source
    w.run(OLD, "schedule", "apply", "-f", old_file)
    c.equal("it changes the other, which keeps its owner", (w.spec("owned").cron, w.spec("owned").source),
            (["@yearly"], source))
    for file, name in ((directory / "b.yaml", "foreign"), (directory / "a.yaml", "removed")):
        file.write_text(LABELLED % name, "ascii")
        w.run(NEW, "schedule", "apply", "-f", file)
    code, _, err = w.cluster.cli("schedule", "apply", "-f", old_file, "--prune", "-l", "team=a", program=OLD)
    c.equal("it prunes the schedules of the same file, and fails for those of another",
            (code, "foreign belongs to" in err, w.cluster.cli("schedule", "get", "removed")[0]), (1, True, 3))
    w.run(OLD, "schedule", "delete", "foreign")


def check_revisions(c, w):
    before = w.run(NEW, "schedule", "export", "spare")
    w.run(OLD, "schedule", "update", "spare", "--description", "edited")
    c.equal("a definition of the old release is revision 1",
            w.run(NEW, "schedule", "export", "spare", "--revision", "1"), before)
    w.run(NEW, "schedule", "create", "ping", "--cron", "@manual", "--http", w.receiver.url, "--no-result")
    w.run(OLD, "schedule", "update", "ping", "--description", "edited")
    c.check("an update by the old CLI keeps a new field of a job", w.spec("ping").job.http.no_result)
    code, _, err = w.cluster.cli("schedule", "apply", "-f", "-", program=OLD,
                                 stdin=w.run(OLD, "schedule", "export", "ping").replace("edited", "applied").encode())
    # A CLI without HTTP jobs exports an empty job, and rejects that file itself.
    want_code, reason = (0, "") if HAS_LEVEL_5 else (1, "no_result") if HAS_LEVEL_4 else (2, "job: must be a mapping")
    c.check("an apply by the old CLI cannot drop it",
            code == want_code and reason in err and w.spec("ping").job.http.no_result, (code, err))
    w.run(NEW, "calendar", "set", "days", "-", stdin=b"2099-01-01\n")
    for key, value in (("params", "[{name: DAY, default: first}]"), ("skip_days", "[days], on_skipped_day: next")):
        text = f"schedules: [{{name: {key}, cron: '@yearly', {key}: {value}, job: {{shell: 'true'}}}}]"
        w.run(NEW, "schedule", "apply", "-f", "-", stdin=text.encode())
        w.run(OLD, "schedule", "update", key, "--description", "edited")
        edited = w.run(NEW, "schedule", "export", key)
        c.check(f"an update by the old CLI keeps {key}",
                all(f"{name}:" in edited for name in re.findall(r"(\w+):", text)), edited)
        code, _, err = w.cluster.cli("schedule", "apply", "-f", "-", program=OLD,
                                     stdin=w.run(OLD, "schedule", "export", key).replace("edited", "applied").encode())
        c.equal(f"an apply by the old CLI cannot drop {key}",
                (code, f"spec.{key}" in err, w.run(NEW, "schedule", "export", key)),
                (0, False, edited.replace("edited", "applied")) if HAS_LEVEL_5 else (1, True, edited))


def upgrade_worker(c, w):
    """The worker runs the same jobs before and after its upgrade."""
    pinned = ("job", "submit", "--require", f"worker={WORKER}", "--wait")
    for age in ("old", "new"):
        if age == "new":
            w.worker.send_signal(signal.SIGTERM)
            c.equal("the old worker stops cleanly", w.worker.wait(30), 0)
            w.start_worker(NEW)
        elif not HAS_LEVEL_4:
            w.work(c)
            c.equal("a step waits for a worker that supports workflows", w.job(w.after_run).state, rpc.PENDING)
            continue
        w.run(NEW, *pinned, "--http", f"{w.receiver.url}/{age}")
        c.equal(f"the {age} worker sends a request once", len(w.receiver.of(f"/{age}")), 1)
        w.run(NEW, *pinned, "--secret", "P=password", "--shell", 'test "$P" = "open sesame"')
        run = w.run(OLD, "schedule", "trigger", "flow")
        copy = json.loads(w.run(NEW, "workflow", "get", run, "-o", "json"))["steps"][1]["job_id"]
        c.check(f"the {age} worker passes a result to a step",
                poll_for(lambda job=copy: w.job(job).result == '{"count":42}', 20), w.job(copy))
        c.check("a job that waits for the first run completes",
                poll_for(lambda: w.job(w.after_run).state == rpc.COMPLETED, 20))
        w.work(c)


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
        c.check(f"no call of the old {application.name} SDK failed, and its worker stops cleanly",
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
    c.equal("the long jobs kept their first attempt", [stored[job].attempt for job in w.long_jobs], [1] * 4)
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
    w = World()

    def upgrade(c):
        for stage in (start_old_cluster, upgrade_nodes, use_new_features, apply_beside_other_sources, check_revisions,
                      upgrade_worker, finish_load, check_jobs, check_ticks, check_nodes):
            print(f"#       {stage.__name__}", flush=True)
            stage(c, w)

    checks.run(upgrade, on_failure=w.cluster.print_logs)


if __name__ == "__main__":
    main()
