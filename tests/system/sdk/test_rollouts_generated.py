#!/usr/bin/env tools/python
"""Ordinary application code gives the right results in both SDKs, however its jobs arrive and its workers are replaced.

Each sequence runs on Python workers and on TypeScript workers, with a queue of its own on one real node. The workers'
log is a pipe with a slow reader. The handlers write a ledger, which rollouts_oracle.py judges. The operations are:

    worker KIND [connected]       KIND is "processes", "isolate", "loop" or "embedded"; with "connected", the
                                  application uses its connection while it is imported
    job WORK LENGTH POLICY WAY    submits a job of a task of its own
    burst POLICY WAY              submits many jobs of 2 ms each, with the way "explicit" or "api"
    deploy MANAGER [early]        starts a new worker, and signals the old one like "systemd" or "kubernetes"
    kill [early]                  kills the worker and all its processes, and starts a new one

Without "early", an operation first waits until the last job, or a part of the last burst, has started.
SDKS=python or SDKS=typescript selects one SDK.
"""
import collections
import compileall
import itertools
import json
import os
import pathlib
import random
import shutil
import signal
import socketserver
import subprocess
import sys
import threading
import time

from tests.system.lib import generated, node_sdk, processes, rpc
from tests.system.lib.checks import poll_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory
from tests.system.sdk import rollouts_oracle as oracle
from tests.system.sdk.workers_oracle import parse

HERE = pathlib.Path(__file__).resolve().parent
SDKS = os.environ.get("SDKS", "python,typescript").split(",")
SLOTS = 3
BURST = 300
DRAIN_MS = 1000
WAIT_S = 120
# With the works "unchecked", "blocking" and "staged", a handler completes whatever the exit code of its program is.
# The work "busy" also blocks the event loop while its program runs. That delays other jobs, so no seed draws it.
WORKS = {"sleep": 1, "call": 3, "program": 2, "noisy": 2.5, "query": 2, "handoff": 2, "fail": 3, "unchecked": 1.5,
         "blocking": 1.5, "staged": 1.5}
# These are the ticks of 0.1 seconds of the first attempt and of later ones. A long first attempt outlasts the drain.
LENGTHS = {"short": [3, 3], "long": [30, 3], "limited": [25, 25]}
# The submit sets the options, or the task declares them and the job comes by name, or the submit overrides the task.
WAYS = ("explicit", "api", "cli", "schedule", "override")
CONTRARY = {"retry": 3, "timeout": 50, "max_attempts": 1, "kill_grace": 3_600_000}
TICKS = 'for i in $(seq $1); do {} || exit; echo work $2 $$ - >>ledger; done'
PROGRAMS = {**dict.fromkeys(("program", "unchecked", "blocking", "staged", "busy"), TICKS.format("sleep 0.1")),
            "noisy": TICKS.format("sleep 0.05 && seq 15000")}
STATES = {rpc.COMPLETED: "completed", rpc.FAILED: "failed"}
FIXED = ("worker processes connected; burst once api; kill; job program short plain schedule; deploy systemd",
         "worker loop; job call long retry override; job program limited retry cli; deploy kubernetes",
         "worker loop; job staged long plain api; job blocking long plain api; job unchecked long plain api; "
         "deploy systemd",
         "worker loop; job busy long plain api; deploy systemd")
numbers = itertools.count(1)


def generate(rng: random.Random) -> list[str]:
    kind = rng.choices(("processes", "isolate", "loop", "embedded"), (3, 2, 3, 1))[0]
    sequence = [f"worker {kind}" + " connected" * (rng.random() < 0.35)]
    for _ in range(rng.randint(1, 2)):
        for _ in range(rng.randint(1, 4)):
            work = rng.choices(list(WORKS), list(WORKS.values()))[0]
            length = "short" if work in ("handoff", "fail") else rng.choices(list(LENGTHS), (3, 3, 2))[0]
            sequence.append(f"job {work} {length} {rng.choice(('plain', 'retry', 'once'))} {rng.choice(WAYS)}")
        if has_burst := rng.random() < 0.25:
            sequence.append(f"burst {rng.choice(('plain', 'retry', 'once', 'once', 'once'))} {rng.choice(WAYS[:2])}")
        if change := rng.choices(("deploy systemd", "deploy kubernetes", "kill", ""), (4, 3, 1 + 6 * has_burst, 3))[0]:
            sequence.append(change + " early" * (rng.random() < 0.15))
    return sequence


class Database(socketserver.StreamRequestHandler):
    """Responds to each line with the number of the connection and that line."""
    connections = itertools.count(1)

    def handle(self):
        number = next(self.connections)
        try:
            for line in self.rfile:
                self.wfile.write(b"%d,%s" % (number, line))
        except ConnectionError:
            pass  # The worker was killed.


class Run:
    """One sequence on the workers of one SDK."""

    def __init__(self, sdk, operations):
        kind, *flags = next((arguments for verb, *arguments in operations if verb == "worker"), ["loop"])
        self.sdk, self.name, self.is_shared = sdk, f"q{next(numbers)}", kind in ("loop", "embedded")
        self.directory = base / self.name
        self.directory.mkdir()
        (self.directory / "ledger").touch()
        self.history = oracle.History([], [], SLOTS, is_python_loop=sdk == "python" and self.is_shared)
        self.workers, self.log, self.awaited = [], [], None
        tasks = {f"t{number}": self.declared(*(arguments[1:] if verb == "job" else ("short", *arguments)))
                 for number, (verb, *arguments) in enumerate(operations) if verb in ("job", "burst")}
        self.config = {"kind": kind, "is_connected": "connected" in flags, "queue": self.name, "slots": SLOTS,
                       "drain_ms": DRAIN_MS, "port": database.server_address[1], "programs": PROGRAMS,
                       "tasks": tasks or {"unused": {}}, "module": str(node_sdk.SDK / "dist/index.mjs")}

    def options(self, length, policy):
        """Returns the options that a job must get. Times are in milliseconds."""
        options = {"plain": {}, "retry": {"retry": 1}, "once": {"max_attempts": 1}}[policy]
        # After a time limit and kill_grace, a shared TypeScript handler is given up, because it may never settle.
        if length == "long" or length == "limited" and not (self.sdk == "typescript" and self.is_shared):
            options["kill_grace"] = 300
        return options | ({"timeout": 700} if length == "limited" else {})

    def declared(self, length, policy, way):
        return {"explicit": {}, "override": CONTRARY}.get(way, self.options(length, policy))

    def ledger(self):
        return parse((self.directory / "ledger").read_text(encoding="ascii"))

    def start_worker(self):
        argv = ([sys.executable, HERE / "rollout_tasks.py"] if self.sdk == "python" else
                ["node", node_sdk.PROGRAMS / "rollout.mjs"])
        worker = processes.start(argv, env={**environment, "CONFIG": json.dumps(self.config)}, cwd=self.directory,
                                 stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.workers.append(worker)
        threading.Thread(target=self.collect_log, args=(worker.stdout,), daemon=True).start()

    def collect_log(self, pipe):
        with pipe:
            while data := pipe.read1(16384):
                self.log += [line for line in data.decode(errors="replace").splitlines() if line.strip("0123456789")]
                time.sleep(0.02)

    def spec(self, task, work, lengths):
        plan = json.dumps({"work": work, "lengths": lengths})
        return rpc.job_pb.JobSpec(task=rpc.job_pb.Task(name=f"shop:{task}", input=plan), queue=self.name)

    def op_job(self, task, work, length, policy, way):
        spec = self.spec(task, work, LENGTHS[length])
        flags = ["--task", spec.task.name, "--input", spec.task.input, "--queue", self.name]
        if way in ("explicit", "override"):
            usual = {"retry": 0, "timeout": 300_000, "max_attempts": 3, "kill_grace": 10_000}
            for name, value in ((usual if way == "override" else {}) | self.options(length, policy)).items():
                flags += ["--" + name.replace("_", "-"), f"{value}{'ms' * (name in ('timeout', 'kill_grace'))}"]
            flags += ["--retry-delay", "1ms"] * (policy == "retry")
        if way == "api":
            job_id = api.submit(spec).job_id
        elif way == "schedule":
            cluster.must("schedule", "create", f"{self.name}-{task}", "--cron", "@manual", *flags)
            job_id = cluster.must("schedule", "trigger", f"{self.name}-{task}").strip()
        else:
            job_id = cluster.must("job", "submit", *flags).strip()
        self.history.jobs.append(oracle.Job(work, length, policy, job_id))
        self.awaited = self.history.jobs[-1]

    def op_burst(self, task, policy, way):
        spec = self.spec(task, "brief", [0, 0])
        if way == "explicit" and policy == "once":
            spec.max_attempts = 1
        elif way == "explicit" and policy == "retry":
            spec.retry.times = spec.retry.delay_ms = 1
        results = api.submit_many([spec] * BURST).results
        self.history.jobs += [oracle.Job("brief", "short", policy, result.job_id) for result in results]
        self.awaited = self.history.jobs[-BURST * 2 // 3]

    def stop_worker(self, number, is_whole_service, flags):
        def has_started():
            return (f"start {self.awaited.id} " in (self.directory / "ledger").read_text(encoding="ascii") or
                    api.get(self.awaited.id).state in STATES or worker.poll() is not None)

        worker = self.workers[-1]
        if self.awaited and "early" not in flags and not poll_for(has_started, WAIT_S, 0.01):
            return  # finish() reports the job.
        if worker.poll() is None:
            frozen = set()
            while number == signal.SIGKILL and (running := set(self.service(worker)) - frozen):
                for pid in running:  # A process that started during the kill would survive, unlike in a cgroup.
                    processes.signal_pid(pid, signal.SIGSTOP)
                frozen |= running
            for pid in self.service(worker) if is_whole_service else [worker.pid]:
                processes.signal_pid(pid, number)
            self.start_worker()

    def service(self, worker):
        """Returns the processes of a worker's cgroup, in the order in which systemd signals them."""
        return [worker.pid] * (worker.poll() is None) + processes.descendants(worker.pid)

    def op_deploy(self, _, manager, *flags):
        self.history.deployments += 1
        self.stop_worker(signal.SIGTERM, manager == "systemd", flags)

    def op_kill(self, _, *flags):
        self.history.kills += 1
        self.stop_worker(signal.SIGKILL, True, flags)

    def has_settled(self):
        for job in (job for job in self.history.jobs if not job.state):
            if (info := api.get(job.id)).state not in STATES:
                return False
            job.state, job.failures = STATES[info.state], info.failures
        return True

    def finish(self):
        """Stops the last worker, and returns the violations."""
        worker = self.workers[-1]
        has_settled = poll_for(lambda: worker.poll() is not None or self.has_settled(), WAIT_S, 0.2)
        if worker.returncode is not None:
            return [generated.Violation("the worker exited by itself", "\n".join(self.log[-5:]))]
        if not has_settled:
            return [generated.Violation("a job did not finish", str(next(j for j in self.history.jobs if not j.state)))]
        worker.terminate()
        if not poll_for(lambda: all(worker.poll() is not None for worker in self.workers), WAIT_S, 0.1):
            return [generated.Violation("a worker did not exit", "")]
        self.history.ledger = self.ledger()
        return oracle.judge(self.history)

    def close(self):
        for worker in self.workers:
            if worker.poll() is None:
                for pid in self.service(worker):
                    processes.signal_pid(pid, signal.SIGKILL)
                worker.wait()


def execute(sequence):
    result, operations = generated.Result([], collections.Counter()), [operation.split() for operation in sequence]
    for sdk in SDKS:
        run = Run(sdk, operations)
        try:
            run.start_worker()
            for number, (verb, *arguments) in enumerate(operations):
                if verb != "worker":
                    getattr(run, f"op_{verb}")(f"t{number}", *arguments)
            result.violations += [generated.Violation(f"{sdk}: {v.kind}", v.detail) for v in run.finish()]
        finally:
            run.close()
        history, words = run.history, collections.Counter(entry.word for entry in run.ledger())
        result.counts.update({f"on {sdk}": 1, "jobs": len(history.jobs), "runs": words["start"],
                              "interrupted runs": words["start"] - words["done"] - words["raise"],
                              "queries": words["query"], "deliveries": words["delivered"],
                              "deployments": history.deployments, "kills": history.kills})
        result.trace += [sdk, *map(str, history.jobs), *(" ".join(map(str, entry)) for entry in run.ledger()), *run.log]
    return result


if __name__ == "__main__":
    if "typescript" in SDKS:
        node_sdk.build()
    base = pathlib.Path(temporary_directory())
    # A compiled copy saves CPU time in each Python worker, and leaves no bytecode in the checkout.
    compileall.compile_dir(shutil.copytree(ROOT / "sdk/python/chronos_tasks", base / "chronos_tasks"), quiet=1)
    cluster = Cluster(1, flags=("--worker.lease", "10s", "--worker.lost_after", "30s"), workers=False)
    api = cluster.nodes[0].client
    environment = {"PATH": os.environ["PATH"], "CHRONOS_ADDRESS": cluster.addresses, "PYTHONPATH": str(base)}
    database = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Database)
    database.daemon_threads = True
    threading.Thread(target=database.serve_forever, daemon=True).start()
    generated.main(generate, execute, range(1, 13), FIXED, parallel=4)
