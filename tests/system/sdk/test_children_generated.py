#!/usr/bin/env tools/python
"""A deployment or a lost worker loses no child of a job, and repeats none that its request identifies.

Each sequence builds a handler, which runs twice on the workers of each SDK: once with its deployments and once
undisturbed. All sequences share one node, and one worker for each SDK and kind of handler. That worker is replaced when
all its handlers are waiting for a deployment. The oracle reads the ledger of the handlers and their children. Its rules
are:

1. In the undisturbed run, each submit creates one child. After the handler's own failure, it creates another one,
   unless the first has not started or may start only once. After the handler's own snooze, it always does. A batch runs
   once.
2. With deployments, the same children run, and each as often as in the undisturbed run.
3. The job lists all the jobs that it has submitted as its children, and no others.
4. The job has the outcome of the child that its handler returns.
5. If an attempt makes equal submits in one stage and between two saves, each of them may add a child to those counts.
6. If the members of a batch have changed, the job fails with that cause.

The operations are:

    worker KIND       KIND is "processes" (synchronous or isolated handlers), "shared", or "other" (isolated async
                      handlers in Python, and app.start() in TypeScript)
    submit ITEM HOW   submits a job; equal items make equal requests, except for "own"; HOW is "plain", "once" (one
                      attempt), "later" (does not start before the end), "call" (waits for it), "many" (three at once)
                      or "timed" (its times differ in each attempt)
    batch HOW         submits a batch with a callback; HOW is "plain", "timed", "shuffled" (each attempt reverses the
                      members) or "growing" (each deployment adds a member, if the handler never fails or snoozes)
    stage             opens a block that is a stage
    loop COUNT        opens a block that is repeated
    cursor COUNT      the same, but it saves its position after each round, and resumes there
    outside COUNT     the same, but it has one more round, and keeps its position in a file
    together COUNT    the same, but the rounds are concurrent
    stages COUNT      the same, and each round is a stage
    end               closes a block
    save              saves a value that the handler never reads
    fail, snooze      ends the attempt in this way, once
    deploy HOW        replaces the worker; HOW is "stop" (between stages), "yield" (the handler snoozes when it sees
                      the drain), "overrun" (at the drain timeout) or "kill"
    return WHAT       WHAT is "job", "failure", "batch" or "callback"

SDKS=python or SDKS=typescript selects one SDK. CHRONOS_TEST_CHECKOUT names a built checkout with other SDKs to test.
"""
import collections
import compileall
import contextlib
import itertools
import json
import os
import pathlib
import shutil
import sys
import threading
import time
from typing import Any

from tests.system.lib import generated, node_sdk, processes
from tests.system.lib.checks import patience, poll_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory
from tests.system.lib.generated import Violation
from tests.system.sdk import fork_server

sys.path.insert(0, str(ROOT / "sdk/python"))

from chronos_tasks import Client, JobRequest  # noqa: E402

SDKS = os.environ.get("SDKS", "python,typescript").split(",")
CHECKOUT = pathlib.Path(os.environ.get("CHRONOS_TEST_CHECKOUT", ROOT))
KINDS = ("processes", "shared", "other")
BLOCKS = ("stage", "loop", "cursor", "outside", "together", "stages")
CONCURRENT = ("together", "stages")
WAIT_S = 60
PROCESSES, SHARED_SLOTS = 3, 100
RESULTS = {None: "done", "job": "returned", "callback": "summary"}
FIXED = (  # A stage with a cursor is skipped, and a stage uses the position that its caller has read.
    "stage; cursor 2; submit a plain; end; end; submit a plain; batch plain; deploy overrun; return job",
    "submit a plain; cursor 1; end; stage; cursor 3; submit a plain; deploy stop; end; end; return failure",
    "submit a timed; batch timed; batch shuffled; deploy overrun; fail",
    "submit a plain; deploy yield; deploy kill",
    "batch growing; deploy overrun",
    "outside 2; deploy overrun; submit a plain; end",
    "outside 2; submit a later; deploy kill; end",
)
numbers = itertools.count()


def generate(rng):
    def block(depth):
        steps = []
        for _ in range(rng.randint(1, 3) + (depth == 0)):
            if depth < 2 and rng.random() < 0.5:
                verb = rng.choice((*BLOCKS, "stage", "cursor", "outside"))
                steps += [f"{verb} {rng.randint(2, 3)}", *block(depth + 1), "end"]
            elif rng.random() < 0.2:
                steps.append(rng.choice((f"batch {rng.choice(('plain', 'timed', 'shuffled', 'growing'))}", "save")))
            else:
                how = rng.choice(("plain", "plain", "plain", "once", "later", "call", "many", "timed"))
                steps.append(f"submit {rng.choice(('a', 'a', 'b', 'own', 'own'))} {how}")
        return steps

    sequence = block(0)
    events = [f"deploy {rng.choice(('stop', 'yield', 'overrun', 'kill'))}" for _ in range(rng.choice((1, 1, 2)))]
    for event in events + rng.choice(([], [], [], ["fail"], ["snooze"], ["fail", "snooze"])):
        sequence.insert(rng.randint(1, len(sequence)), event)
    ending = rng.choice(((), (), ("job",), ("failure",), ("batch",), ("callback",)))
    return [f"worker {rng.choice((*KINDS, 'shared'))}", *sequence, *(f"return {what}" for what in ending)]


def flattened(steps):
    return [each for step in steps for each in (step, *flattened(step.get("body", ())))]


def protected(steps, last_cursor, has_read=False):
    """Puts a submit between two cursors into a stage, because the manual lets it be repeated after a later save."""
    result = []
    for step in steps:
        if "body" in step and step["do"] != "cursor":
            step = {**step, "body": protected(step["body"], last_cursor, has_read)}
        elif step["do"] == "submit" and has_read and step["at"] < last_cursor:
            step = {"do": "stage", "at": step["at"], "count": 1, "body": [step]}
        has_read |= step["do"] == "cursor"
        result.append(step)
    return result


class Plan:
    """The kind of worker and the handler that a sequence describes."""

    def __init__(self, sequence):
        self.kind, self.returns = "shared", None
        blocks: list[dict[str, Any]] = [{"do": "handler", "body": []}]
        has_cursor = any(operation.startswith("cursor") for operation in sequence)
        for position, (verb, *words) in enumerate(map(str.split, sequence)):
            step, around = {"do": verb, "at": position}, {block["do"] for block in blocks}
            is_concurrent = bool(around & {*CONCURRENT})
            if verb == "worker":
                self.kind = words[0]
            elif verb == "return":
                self.returns = words[0]
            elif verb == "end":
                blocks = blocks[:-1] or blocks
            elif verb in BLOCKS:
                step.update(count=1 if verb == "stage" else int(words[0]) + (verb == "outside"), body=[])
                if is_concurrent or verb == "cursor" and around & {"cursor", "loop", "outside"}:
                    step["do"] = "loop"
                blocks[-1]["body"].append(step)
                blocks.append(step)
            elif verb == "deploy":
                how = "overrun" if is_concurrent and words[0] in ("stop", "yield") else words[0]
                blocks[-1]["body"].append({**step, "how": how})
            elif verb == "submit":
                blocks[-1]["body"].append({**step, "item": words[0], "how": words[1]})
            elif verb == "batch":
                how = "plain" if words == ["growing"] and {"fail", "snooze"} & {*sequence} else words[0]
                blocks[-1]["body"].append({**step, "how": how})
            elif not (is_concurrent or verb == "save" and has_cursor):
                blocks[-1]["body"].append(step)
        cursors = [step["at"] for step in flattened(blocks[0]["body"]) if step["do"] == "cursor"]
        self.steps = protected(blocks[0]["body"], max(cursors, default=0))

    def scope(self, place):
        """Returns the part of a submit's place that ends with its innermost stage, or with a round after a save."""
        parts, steps, length = place.split("/")[1:], self.steps, 0
        for i, (position, _, turn) in enumerate(part.partition(".") for part in parts):
            if not turn:
                break
            step = next(step for step in steps if step["at"] == int(position))
            if step["do"] in ("stage", "stages") or step["do"] == "cursor" and turn != "0":
                length = i + 1
            steps = step["body"]
        return tuple(parts[:length])


def start_worker(sdk, kind, queue, generation):
    (directory := base / f"{queue}-{generation}").mkdir()
    config = json.dumps({"kind": kind, "queue": queue, "generation": generation, "slots": slots_of(sdk, kind),
                         "sdk": str(CHECKOUT / "sdk/typescript")})
    if sdk == "python":
        return forks.start([str(ROOT / "tests/system/sdk/parent_tasks.py"), config], directory)
    with open(directory / "log", "wb") as log:
        return processes.start(["node", node_sdk.PROGRAMS / "parents.mjs", config], env=environment, cwd=directory,
                               stdout=log, stderr=log)


def slots_of(sdk, kind):
    return PROCESSES if kind == "processes" or (sdk, kind) == ("python", "other") else SHARED_SLOTS


class Lane:
    """The worker of one SDK and kind, and the runs that it has not finished."""

    def __init__(self, sdk, kind):
        self.sdk, self.kind, self.queue = sdk, kind, f"{sdk}-{kind}"
        self.lock = threading.Lock()
        self.runs, self.generation, self.worker, self.next_check = set(), 0, None, 0

    def add(self, run, **arguments):
        with self.lock:
            self.worker = self.worker or start_worker(self.sdk, self.kind, self.queue, self.generation)
            run.job = client.submit(JobRequest.task("family:parent", arguments, queue=self.queue))
            self.runs.add(run)

    def remove(self, run):
        with self.lock:
            self.runs.remove(run)

    def waiting(self):
        """Returns the run, the kind of deployment and the marker of each handler that waits on the current worker."""
        return [(run, *event[2:]) for run in self.runs for event in run.events("waiting")[-1:]
                if int(event[1]) == self.generation]

    def is_idle(self):
        running = {job.id for job in client.jobs(queue=self.queue, states=["running"])}
        return running <= {run.job.id for run, *_ in self.waiting()}

    def deploy(self):
        """Replaces the worker if all its handlers wait for that."""
        with self.lock:
            if time.monotonic() < self.next_check:
                return
            if (count := len(self.waiting())) >= min(max(len(self.runs), 1), slots_of(self.sdk, self.kind)):
                self.replace_worker()
            elif count and self.is_idle():  # The node lets only one job that was lost run at a time.
                cluster.must("queue", "pause", self.queue)
                if self.is_idle():
                    self.replace_worker()
                cluster.must("queue", "resume", self.queue)
            self.next_check = time.monotonic() + 0.1

    def replace_worker(self):
        """Kills the worker if all its handlers want that. Otherwise it is stopped, and those handlers wait again."""
        waiting = self.waiting()
        is_kill = all(how == "kill" for _, how, _ in waiting)
        for run, how, marker in waiting:
            if (how == "kill") == is_kill:
                (run.directory / marker).touch()
        self.worker.kill() if is_kill else self.worker.terminate()
        if not poll_for(lambda: self.worker.poll() is not None, WAIT_S):
            raise RuntimeError(f"worker {self.generation} of {self.queue} does not exit")
        self.generation += 1
        self.worker = start_worker(self.sdk, self.kind, self.queue, self.generation)


class Run:
    """One job, with the ledger of its handler and its children."""

    def __init__(self, lane, plan, is_disturbed):
        self.lane, self.directory = lane, base / f"run{next(numbers)}"
        self.directory.mkdir()
        (self.directory / "ledger").touch()
        self.job = None
        lane.add(self, directory=str(self.directory), steps=plan.steps, returns=plan.returns, disturbed=is_disturbed)

    def events(self, word=None):
        lines = (self.directory / "ledger").read_text(encoding="ascii").split("\n")[:-1]
        return [event for event in map(str.split, lines) if word in (None, event[0])]

    def finish(self):
        """Waits for the job and for all that it has submitted. Returns False if the job does not finish."""
        deadline = time.monotonic() + WAIT_S * patience()
        try:
            for turn in itertools.count(1):  # The ledger is cheaper to read, but a job can fail without a line there.
                if self.events("returning") or turn % 20 == 0 and self.job.info().finished:
                    break
                if time.monotonic() > deadline:
                    break
                self.lane.deploy()
                time.sleep(0.05)
            self.info = self.job.wait(max(deadline - time.monotonic(), 0))
        except TimeoutError as error:
            self.problem = str(error)
            self.job.cancel()
            return False
        finally:
            self.lane.remove(self)
        self.submitted = {event[1]: event[2] for event in self.events("submitted")}
        for job_id, item in self.submitted.items():
            if item.endswith("-later"):
                client.job(job_id).run_now()
        self.listed = {job.id: job for job in self.job.children()}
        for job_id in self.listed.keys() - self.submitted.keys():
            if self.listed[job_id].raw["spec"].get("delay_ms", 0) > 1000:
                client.job(job_id).run_now()
        for job_id in self.listed.keys() | self.submitted.keys():
            client.job(job_id).wait(WAIT_S)
        return True

    def children(self):
        return collections.Counter(event[1] for event in self.events("ran"))


def expected_children(run):
    """Applies rule 1 to the submits that a handler has made."""
    distinct, failures, snoozes = set(), 0, 0
    for word, *details in run.events():
        failures, snoozes = failures + (word == "fail"), snoozes + (word == "snooze")
        if word == "submitted":
            _, item, place = details
            if item.endswith("-batch"):
                distinct.update((item, place, member) for member in range(2))
            else:
                distinct.add((item, place) if item.endswith("-callback") else
                             (item, place, snoozes, 0 if item.endswith(("-once", "-later")) else failures))
    return collections.Counter(each[0] for each in distinct)


def equal_submits(plan, run):
    """Counts the submits of each item to which rule 5 applies."""
    attempt, uses = 0, collections.Counter()
    for word, *details in run.events():
        attempt += word == "started"
        if word == "submitted" and not details[1].endswith(("-batch", "-callback")):
            uses[details[1], plan.scope(details[2]), attempt] += 1
    ambiguous = {key[:2] for key, count in uses.items() if count > 1}
    return collections.Counter(item for item, scope, _ in uses.elements() if (item, scope) in ambiguous)


def judge(plan, calm, disturbed):
    """Yields each rule that the two runs break, with its details."""
    wanted = expected_children(calm)
    for name, run in (("without", calm), ("with", disturbed)):
        if run.events("grown"):
            if run.info.state != "failed" or "other members" not in run.info.error:
                yield "the new members of a batch are dropped", (run.info.state, run.info.error)
            continue
        allowed = equal_submits(plan, run)
        if lost := wanted - run.children():
            yield f"a child is lost {name} deployments", dict(lost)
        if repeated := run.children() - wanted - allowed:
            yield f"a child is repeated {name} deployments", dict(repeated)
        if run.submitted.keys() - run.listed.keys() or len(run.listed) > len(run.submitted) + allowed.total():
            yield "the list of children is wrong", sorted(run.listed.keys() ^ run.submitted.keys())
        info = run.info
        if not (info.failure_reason == "child" if plan.returns == "failure" else
                info.state == "completed" and (info.result["completed"] == 2 if plan.returns == "batch" else
                                               info.result == RESULTS[plan.returns])):
            yield "the outcome is wrong", (info.state, info.result, info.error)


def execute(sequence):
    plan, result = Plan(sequence), generated.Result([], collections.Counter())
    for sdk in SDKS:
        runs, broken = [], []
        for is_disturbed in (False, True):
            runs.append(Run(lanes[sdk, plan.kind], plan, is_disturbed))
            broken += [] if runs[-1].finish() else [("the job does not finish", runs[-1].problem)]
            result.trace += [f"{sdk} {runs[-1].job.id}: {' '.join(event)}" for event in runs[-1].events()]
        result.violations += [Violation(f"{sdk}: {rule}", str(detail)) for rule, detail in broken or judge(plan, *runs)]
        result.counts.update({f"{sdk} children": runs[1].children().total(),
                              f"{sdk} deployments": len(runs[1].events("waiting"))})
    return result


if __name__ == "__main__":
    if "typescript" in SDKS:
        node_sdk.build()
    base = pathlib.Path(temporary_directory())
    # A compiled copy saves CPU time in each Python worker, and leaves no bytecode in the checkout.
    compileall.compile_dir(shutil.copytree(CHECKOUT / "sdk/python/chronos_tasks", base / "chronos_tasks"), quiet=1)
    # The jobs of a killed worker move after its lease, and those of a slow one only after lost_after.
    cluster = Cluster(1, workers=False, flags=("--worker.heartbeat_interval", "250ms", "--worker.lease", "1s",
                                               "--worker.lost_after", "1m"))
    client = Client(cluster.addresses, token="")
    environment = {"PATH": os.environ["PATH"], "CHRONOS_ADDRESS": cluster.addresses, "PYTHONPATH": str(base)}
    lanes = {(sdk, kind): Lane(sdk, kind) for sdk in SDKS for kind in KINDS}
    preloaded = ("chronos_tasks._worker.worker", "concurrent.futures.thread", "pkgutil")
    with contextlib.closing(fork_server.ForkServer(processes.start, preloaded, environment)) as forks:
        leaves = start_worker("python", "shared", "leaves", 0)
        try:
            generated.main(generate, execute, range(1, 7), FIXED, parallel=24)
        finally:
            for worker in filter(None, [leaves, *(lane.worker for lane in lanes.values())]):
                worker.kill()
