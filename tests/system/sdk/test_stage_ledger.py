#!/usr/bin/env tools/python
"""No stage whose save was acknowledged starts again, and no stage is skipped.

Python and TypeScript workers run jobs of ten stages on three nodes, and record each stage in a ledger outside of the
cluster. Meanwhile, workers are killed, frozen and drained, and the leader is killed or frozen. LEDGER_JOBS sets the
number of jobs, and CHRONOS_SEED the order of the faults. The jobs with odd keys are resumable.
"""
import collections
import os
import pathlib
import random
import signal
import sys
import time
from typing import NamedTuple

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402

JOBS = int(os.environ.get("LEDGER_JOBS", "120"))
STAGES = 10
WAIT_S = 60
LOST_AFTER_S = 3
FLAGS = ("--worker.heartbeat_interval", "500ms", "--worker.lease", f"{LOST_AFTER_S}s",
         "--worker.lost_after", f"{LOST_AFTER_S}s")
CONCURRENCY = {"sync": 2, "isolated": 2, "shared": 10, "typescript": 10}
ROUNDS = max(1, JOBS // 250)  # Each round has every fault once.
FAULTS = [*((fault, kind) for fault in ("kill", "freeze", "drain") for kind in CONCURRENCY),
          ("kill", "leader"), ("freeze", "leader")]


class Event(NamedTuple):
    word: str
    key: int
    stage: int
    token: int
    worker: int
    line: int


class World:
    def __init__(self):
        self.project = node_sdk.install()
        self.cluster = Cluster(3, flags=FLAGS, workers=False)
        self.client = sdk.Client(self.cluster.addresses, token="")
        self.ledger = pathlib.Path(temporary_directory(), "ledger")
        self.ledger.touch()
        self.jobs = []
        self.kinds = {}  # The kind of each worker that has ever run, by process id.
        self.frozen = set()  # The workers that have ever been frozen.
        self.workers = {kind: self.start(kind) for kind in CONCURRENCY}
        self._events = []
        self._read_bytes = 0

    def start(self, kind):
        slots = str(CONCURRENCY[kind])
        command = ["node", "ledger_worker.mjs"] if kind == "typescript" else [
            sys.executable, "-B", "-m", "chronos_tasks", "ledger_tasks", "-p", slots, "--async-concurrency", slots]
        env = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT / 'sdk/python'}:{ROOT / 'tests/system/sdk'}",
               "CHRONOS_ADDRESS": self.cluster.addresses, "LEDGER": str(self.ledger), "STAGE_MS": "60",
               "CONCURRENCY": slots, "KIND": kind}
        with open(self.ledger.with_name(f"{kind}.log"), "ab") as log:
            process = processes.start(command, env=env, cwd=self.project, stdout=log, stderr=log)
        self.kinds[process.pid] = kind
        return process

    def events(self):
        with open(self.ledger, "rb") as file:
            file.seek(self._read_bytes)
            text = b"".join(file.read().rpartition(b"\n")[:2])
        self._read_bytes += len(text)
        for word, *fields in map(str.split, text.decode().splitlines()):
            key, stage, token, worker = map(int, fields)
            self._events.append(Event(word, key, stage, token, worker, len(self._events)))
        return self._events

    def submit(self, count):
        self.jobs += self.client.submit_many(
            sdk.JobRequest.task(f"ledger:{'resumable' if key % 2 else 'run'}", {"key": key},
                                queue="ledger", max_attempts=100)
            for key in range(len(self.jobs), len(self.jobs) + count))

    def await_work(self, kind, share):
        """Submits jobs, and waits until a worker of this kind is in the middle of one."""
        def is_working():
            return any(e.word == "start" and 0 < e.stage < STAGES // 2 and (
                kind == "leader" or e.worker == self.workers[kind].pid) for e in self.events()[seen:])

        seen, deadline = len(self.events()), time.monotonic() + WAIT_S * checks.patience()
        self.submit(share)
        while not checks.poll_for(is_working, 0.5):  # Other workers have taken all the jobs.
            if time.monotonic() > deadline or any(process.poll() is not None for process in self.workers.values()):
                raise checks.Abort(f"a worker has exited, or the {kind} worker takes no jobs")
            self.submit(4)

    def disturb_leader(self, fault):
        leader = self.cluster.leader(WAIT_S)
        leader.kill() if fault == "kill" else leader.freeze()
        wait_for(lambda: self.cluster.leader(WAIT_S, other_than=leader), WAIT_S)
        leader.start() if fault == "kill" else leader.thaw()
        self.cluster.await_ready()

    def disturb_worker(self, fault, kind):
        process = self.workers[kind]
        if fault == "freeze":
            self.frozen.add(process.pid)
            pids = [process.pid, *processes.descendants(process.pid)]
            for pid in pids:
                processes.signal_pid(pid, signal.SIGSTOP)
            time.sleep(LOST_AFTER_S + 1.5)  # Other workers take over its jobs meanwhile.
            for pid in pids:
                processes.signal_pid(pid, signal.SIGCONT)
        else:
            process.send_signal(signal.SIGKILL if fault == "kill" else signal.SIGTERM)
            process.wait(WAIT_S * checks.patience())
            self.workers[kind] = self.start(kind)


def violations(events, previous, stored, frozen):
    """Yields the problems of one stage, given its events in order and its result, the token of the attempt that ran it.

    A worker that is frozen just as it starts a stage records that start after it has thawed. That is excused only if it
    had left the previous stage, whose events are `previous`, before another attempt saved this one.
    """
    starts = [e.token for e in events if e.word == "start"]
    done, saved = ({e.token for e in events if e.word == word} for word in ("done", "saved"))
    if stored not in done:
        yield "skipped"
    if len(starts) > len(set(starts)) or max(starts, default=0) > stored:
        yield "started again"
    if done & saved - {stored} or min(saved, default=stored) < stored:
        yield "acknowledged and lost"
    acknowledged = next((i for i, e in enumerate(events) if e.word == "saved"), len(events))
    for late in (e for e in events[acknowledged:] if e.word == "start"):
        left = [e.line for e in previous if (e.word, e.token) == ("saved", late.token)]
        is_excused = late.worker in frozen and late.token < stored and max(left, default=0) < events[acknowledged].line
        yield "recorded after a thaw" if is_excused else "started again"


def test_ledger(c):
    rng, w = random.Random(checks.SEED), World()
    faults = [fault for _ in range(ROUNDS) for fault in rng.sample(FAULTS, len(FAULTS))]
    for position, (fault, kind) in enumerate(faults):
        print(f"#       {fault} {kind}", flush=True)
        w.await_work(kind, max((JOBS - len(w.jobs)) // (len(faults) - position), 1))
        time.sleep(rng.uniform(0, 0.06))  # The fault can hit any part of a stage or of its save.
        w.disturb_leader(fault) if kind == "leader" else w.disturb_worker(fault, kind)
    infos = [job.wait(WAIT_S * checks.patience()) for job in w.jobs]
    c.require("all jobs complete without a retry policy", all(info.state == "completed" for info in infos),
              [(info.id, info.error) for info in infos if info.state != "completed"][:5])
    for process in w.workers.values():
        process.terminate()
        process.wait(WAIT_S * checks.patience())
    by_stage, problems = collections.defaultdict(list), collections.defaultdict(list)
    for event in w.events():
        by_stage[event.key, event.stage].append(event)
    for key, info in enumerate(infos):
        for stage in range(STAGES):
            for problem in violations(by_stage[key, stage], by_stage[key, stage - 1], info.result[stage], w.frozen):
                problems[problem].append(by_stage[key, stage])
    c.equal("no stage whose save was acknowledged starts again", problems["started again"][:2], [])
    c.equal("no acknowledged save is lost", problems["acknowledged and lost"][:2], [])
    c.equal("no stage is skipped", problems["skipped"][:2], [])
    kind_of = {(e.key, e.token): w.kinds[e.worker] for e in w.events()}
    moves = collections.Counter((kind_of[key, old], kind_of[key, new]) for key, info in enumerate(infos)
                                for old, new in zip(info.result, info.result[1:]) if old != new)
    c.equal("the jobs of each kind of worker have been resumed", {old for old, _ in moves}, set(CONCURRENCY))
    c.check("some jobs have moved between the SDKs", any(pair.count("typescript") == 1 for pair in moves), moves)
    c.check("the nodes agree", w.cluster.digests_equal(WAIT_S))
    repeats = sum(e.word == "start" for e in w.events()) - len(infos) * STAGES
    print(f"#       {len(infos)} jobs, {len(faults)} faults, {sum(moves.values())} resumptions, {repeats} repeats of "
          f"unsaved stages, {len(problems['recorded after a thaw'])} starts recorded after a thaw")


if __name__ == "__main__":
    checks.run(test_ledger)
