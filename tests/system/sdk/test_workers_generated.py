#!/usr/bin/env tools/python
"""The workers of both SDKs follow the retry policy, call their hooks once, and end what a stopped attempt started.

Each sequence runs on a new Python worker and on a new TypeScript worker, with a queue of its own on one real node. The
handlers write a ledger. workers_oracle.py judges it for edition 1, and plain_workers_oracle.py for edition 2. A slow
machine can break only two rules: on_success has 10 seconds, and a process above max_memory has EXIT_WAIT_S to exit.
The operations are:

    worker KIND [memory] [jobs]     KIND is "processes", "loop" or "uvloop"; the words set max_memory and max_jobs
    worker KIND plain               selects edition 2, in which KIND can also be "isolate", for isolated async handlers
    worker KIND kills               sets killLeftovers in TypeScript
    job RETRIES POLICY STEP,... ENDING [recovers] [once]    submits a job that overlaps others; "once" is max_attempts=1
    pause                           waits until the last job has finished, or the worker takes no more jobs
    settle                          ends the step "gate" unless a job has the step "open", and waits for all jobs

The seed chooses the edition, unless EDITION sets it. With WORKER_EDITION=1, the sequences and the rules of edition 2
apply to workers of edition 1, which break them. SDKS=python or SDKS=typescript selects one SDK. RELEASE names the built
checkout of a release, whose SDKs are then tested in edition 1 and without the features that 0.6.0 lacks.
"""
import collections
import compileall
import contextlib
import itertools
import json
import os
import pathlib
import random
import shutil
import signal

from tests.system.lib import checks, generated, node_sdk, processes, rpc
from tests.system.lib.checks import poll_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory
from tests.system.sdk import fork_server
from tests.system.sdk import plain_workers_oracle as plain_oracle
from tests.system.sdk import workers_oracle as oracle

HERE = pathlib.Path(__file__).resolve().parent
RELEASE = os.environ.get("RELEASE")
EDITION = "1" if RELEASE else os.environ.get("EDITION")
WORKER_EDITION = int(os.environ.get("WORKER_EDITION", 2))
SDK_ROOT = pathlib.Path(RELEASE or ROOT) / "sdk"
SDKS = os.environ.get("SDKS", "python,typescript").split(",")
# Each Python worker is a fork of an interpreter that has imported these modules.
PRELOADED = ("chronos_tasks._worker.worker", "concurrent.futures.process", "concurrent.futures.thread",
             "pkgutil", "uvloop")
MEMORY_MIB = {"python": 48, "typescript": 96}  # Each is above the size of an idle handler process.
TIMEOUT_MS = 400
RECOVERY_TIMEOUT_MS = 4000  # In edition 2, a job that recovers from a timeout needs time for its steps.
RUNS_MAX = 3
LONG_MS = 3_600_000
WAIT_S = 60
EXIT_WAIT_S = 25  # A process above max_memory must exit after 5 seconds. Other replaced ones can remain for 5 minutes.
WAYS = ("direct", "loop", "shell", "background", "session", "daemon", "helper", "shared", "spawn", "fork")
ENDINGS = {"return": 7, "raise": 3, "gather": 3, "other": 1, "final": 1, "starve": 0.5, "crash": 0.4, "exit": 0.3,
           "cancel": 1, "hang": 4, "hang-final": 1.5, "hang-raise": 1, "hang-return": 1, "deaf": 1, "late": 0.7,
           "raise-timed": 2}
PLAIN_ENDINGS = {"return": 8, "raise": 2, "gather": 4, "group": 2, "other": 1, "final": 1, "snooze": 1, "starve": 0.5,
                 "crash": 0.5, "quit": 0.5, "cancel": 1, "hang": 3, "hang-final": 1, "hang-raise": 0.5,
                 "hang-return": 0.5, "deaf": 0.7, "late": 0.5}
# The jobs of a sequence share one of these, or nothing. "queue" is a p-queue whose functions run programs.
PLAIN_SHARED = ("pool", "pool", "sharedpool", "lookup", "group", "queue", "queue", "shared", "nap0")
# In half of the sequences, most jobs start with the steps of one theme, so that they interfere with each other.
THEMES = (("pool",), ("pool", "lookup"), ("lookup", "group", "directgroup"), ("strictpool",), ("flight",), ("task",),
          ("background", "daemon"))
# Only TypeScript runs the jobs with these steps. The first two start a program in a callback of a shared connection,
# and the others start one in an abandoned handler.
TYPESCRIPT_STEPS = {"callback", "brief", "overrun", "drain"}
STATES = {rpc.COMPLETED: "completed", rpc.FAILED: "failed", rpc.CANCELLED: "cancelled"}
FIXED = ("worker loop; job 0 any connect deaf; job 0 any callback,nap3 return; job 1 any callback deaf recovers",
         "worker loop; job 1 any brief hang recovers",
         *(f"worker {loop}; job 0 any nap8 return; job 1 any nap1 exit recovers" for loop in ("loop", "uvloop")),
         "worker loop; job 0 any nap8 return; job 0 any nap1 exit",
         "worker loop; job 0 any helper,nap8 return; job 0 any nap3 exit",
         "worker loop; job 0 any nap8 return; job 1 listed nap1 exit",
         "worker loop; job 0 any connect hang; job 0 any listen return; job 1 any overrun deaf recovers",
         "worker loop kills; job 1 any overrun deaf recovers",
         "worker loop; job 0 any drain deaf; job 0 any callback,nap3 return",
         "worker loop memory jobs; job 2 any sharedpool,helper,grow,nap1 crash recovers; settle; "
         "job 1 any shell,grow hang-return recovers; job 2 any session,nap1 return",
         "worker loop; job 2 any pool,loop gather recovers; job 1 listed pool,nap3 final recovers; "
         "job 0 any pool,nap8 return recovers; job 1 any direct return recovers",
         "worker uvloop; job 1 any pool,nap8 return recovers; job 1 any loop,nap1 hang",
         "worker loop; job 1 any strictpool gather recovers; job 0 any nap1,flight return; "
         "job 0 any strictpool,nap8 return; job 0 any nap1,flight return once; job 1 filtered nap0 hang",
         "worker loop; job 0 any flight hang; job 0 any flight return; job 1 any spawn,nap8 return; "
         "job 1 any fork hang recovers",
         "worker loop; job 0 any lookup hang; job 0 any nap1,group return; job 1 any direct,nap1 raise recovers; "
         "settle; job 1 any nap0 gather recovers; job 0 any nap1,flight return",
         "worker uvloop; job 0 any directgroup hang; job 0 any nap1,directgroup return; "
         "settle; job 0 any nap0 gather; job 0 any nap1,flight return",
         "worker loop memory; " + "job 0 any gate return; job 0 any grow return; pause; " * 4 + "job 0 any open return")
PLAIN_FIXED = ("worker uvloop plain; job 1 any pool,queue gather recovers; job 0 any pool,queue,nap3 return; "
               "job 0 any queue hang; job 1 any group group",
               "worker isolate plain; job 1 any daemon,calls gather recovers; job 1 any session,calls crash recovers; "
               "job 1 any shell,calls hang; job 0 any background,calls snooze",
               "worker loop plain; job 1 any pool hang recovers; job 1 any pool gather; job 0 any pool,nap8 return")
numbers = itertools.count(1)


def generate_waves(rng):
    """Returns a sequence in which each process gets a job that waits for the last one, and then lacks memory."""
    wave = ["job 0 any gate return", rng.choice(("job 0 any grow return", "job 0 any nap0 starve")), "pause"]
    return [f"worker {rng.choice(('loop', 'uvloop'))} memory", *wave * rng.randint(2, oracle.OVERSIZED_MAX + 2),
            "job 0 any open return"]


def generate_callbacks(rng: random.Random) -> list[str]:
    """Returns jobs that use the callbacks of a connection, which a job or the application opens."""
    opener = rng.choice(("connect deaf", "drain deaf", "connect hang", "connect return", "connect,nap8 return",
                         "nap0 return"))
    users = ("callback,nap3 return", "brief hang", rng.choice(("callback deaf", "callback hang", "brief hang-raise")))
    chosen = [*rng.sample(users, 2), "listen return", *["overrun deaf"] * (rng.random() < 0.5)]
    return ["settle", f"job 0 any {opener}", *(f"job 1 any {user} recovers" for user in chosen)]


def generate_plain(rng: random.Random) -> list[str]:
    """Returns a sequence for edition 2."""
    limits = [word for word, chance in (("memory", 0.15), ("jobs", 0.15)) if rng.random() < chance]
    kind = rng.choices(("processes", "isolate", "loop", "uvloop"), (2, 2, 3, 3))[0]
    sequence, common = [" ".join(["worker", kind, "plain", *limits])], rng.choice(PLAIN_SHARED)
    has_theme = rng.random() < 0.4
    for number in range(rng.randint(2, 6)):
        steps = [rng.choice(choices) for choices, chance in (
            ((common,), 0.7), (WAYS, 0.4), (("calls",), 0.3), (("grow",), 0.4 * ("memory" in limits)),
            (("nap1", "nap3", "nap8"), 0.6)) if rng.random() < chance]
        ending = rng.choices(list(PLAIN_ENDINGS), list(PLAIN_ENDINGS.values()))[0]
        if has_theme and number < 3:  # The first job opens what the jobs share, and fails while the next two use it.
            ending = rng.choice(("return", "return", "hang") if number else ("raise", "gather", "group", "hang"))
            steps = [common, "nap8"] if number else [common]
        policy = "any" if ending in ("group", "quit") else rng.choices(("any", "listed", "filtered"), (4, 1, 1))[0]
        # On a slow machine, a job with a short time limit would not recover.
        recovers = (ending not in oracle.TIMED or ending == "hang") and rng.random() < 0.5
        sequence.append(f"job {rng.choice((0, 0, 1, 1, 2))} {policy} {','.join(steps) or 'nap0'} {ending}"
                        + " recovers" * recovers + " once" * (rng.random() < 0.2))
        if rng.random() < 0.12:
            sequence.append("settle")
    return sequence


def generate(rng):
    if (EDITION or rng.choice("12")) == "2":
        return generate_plain(rng)
    if rng.random() < 0.04:
        return generate_waves(rng)
    limits = [word for word, chance in (("memory", 0.35), ("jobs", 0.15)) if rng.random() < chance]
    sequence = [" ".join(["worker", rng.choices(("processes", "loop", "uvloop"), (2, 3, 3))[0], *limits])]
    theme = rng.choice(THEMES) if rng.random() < 0.5 else ()
    for number in range(rng.randint(2, 6)):
        steps = [rng.choice(choices) for choices, chance in (
            (("pool", "pool", "strictpool", "sharedpool"), 0.4), (("task",), 0.25), (WAYS, 0.6),
            (("grow",), 0.4 * ("memory" in limits)),
            (("nap1", "nap3", "nap8", "nap8", "lookup", "flight"), 0.65)) if rng.random() < chance]
        ending = rng.choices(list(ENDINGS), list(ENDINGS.values()))[0]
        if theme and (number == 0 or rng.random() < 0.6):  # The first job does not succeed, and opens any pool.
            ending = rng.choices(("hang", "raise-timed", "gather", "return"), (1, 1, 0.5, 3 * bool(number)))[0]
            steps = [rng.choice(theme), "nap8" if ending == "return" else rng.choice(("nap1", "nap3"))]
        policy = rng.choices(("any", "listed", "filtered"), (4, 1, 1))[0]
        sequence.append(f"job {rng.choice((0, 1, 1, 2))} {policy} {','.join(steps) or 'nap0'} {ending}"
                        + " recovers" * (rng.random() < 0.5) + " once" * (rng.random() < 0.2))
        if rng.random() < 0.12:
            sequence.append("settle")
    return sequence + (generate_callbacks(rng) if rng.random() < 0.3 else [])


class Run:
    """One sequence on the worker of one SDK."""

    def __init__(self, sdk, kind="loop", *limits):  # pylint: disable=keyword-arg-before-vararg
        number = next(numbers)
        self.directory = base / str(number)
        self.directory.mkdir()
        (self.directory / "ledger").touch()
        self.is_plain = "plain" in limits
        self.is_isolated = kind in ("processes", "isolate")
        self.has_processes = sdk == "python" or self.is_isolated  # Otherwise handlers run in the worker itself.
        self.has_asyncio = sdk == "python" and kind != "processes"
        self.is_typescript = sdk == "typescript"
        self.config = {"kind": kind, "queue": f"q{number}", "timeout_ms": TIMEOUT_MS, "released": bool(RELEASE),
                       "memory": MEMORY_MIB[sdk] * ("memory" in limits and self.has_processes),
                       "jobs": 2 * ("jobs" in limits and self.has_processes), "kills": "kills" in limits,
                       "sleep": f"3600.{os.getpid()}0{number}", "module": str(SDK_ROOT / "typescript/dist/index.mjs"),
                       "plain": self.is_plain, "edition": WORKER_EDITION if self.is_plain else 1}
        self.jobs, self.cancelled = [], set()
        if sdk == "python":
            self.worker = forks.start([str(HERE / "scripted_tasks.py"), json.dumps(self.config)], self.directory)
        else:
            with open(self.directory / "log", "wb") as log:
                self.worker = processes.start(["node", node_sdk.PROGRAMS / "scripted.mjs", json.dumps(self.config)],
                                              env=environment, cwd=self.directory, stdout=log, stderr=log)

    def ledger(self):
        return oracle.parse((self.directory / "ledger").read_text(encoding="ascii"))

    def log(self):
        return (self.directory / "log").read_text(errors="replace")

    def op_job(self, retries, policy, steps, ending, *flags):
        if TYPESCRIPT_STEPS & set(steps.split(",")) and not self.is_typescript:
            return
        if ending not in (PLAIN_ENDINGS if self.is_plain else ENDINGS):  # Shrinking can remove the operation "worker".
            return
        omitted = ["grow"] * (not self.config["memory"]) + ["shared", "sharedpool"] * bool(RELEASE)
        omitted += ["task", "lookup", "group", "directgroup", "flight", "strictpool", "listen"] * (not self.has_asyncio)
        omitted += ["connect"] * (not self.has_asyncio and not self.is_typescript)
        omitted += ["queue"] * (not self.is_typescript)
        ending = "raise" if ending == "quit" and not self.has_asyncio else ending
        exits = ending == "exit" and self.has_asyncio  # sys.exit() in an asyncio task is another way to crash.
        ending = "crash" if ending == "exit" else ending
        job = oracle.Job(int(retries), "listed" if RELEASE and policy == "filtered" else policy,
                         [step for step in steps.split(",") if step not in omitted],
                         "raise" if ending == "crash" and not self.has_processes else ending, "recovers" in flags)
        job.is_once = "once" in flags
        plan = json.dumps({"steps": job.steps, "ending": "exit" if exits else job.ending, "recovers": job.recovers,
                           "is_timed": ending in oracle.TIMED})
        timeout_ms = RECOVERY_TIMEOUT_MS if self.is_plain and job.recovers else TIMEOUT_MS
        spec = rpc.job_pb.JobSpec(
            task=rpc.job_pb.Task(name="shop:" * (self.config["edition"] == 2) + job.policy, input=plan),
            queue=self.config["queue"],
            retry=rpc.job_pb.Retry(times=job.retries, delay_ms=1) if job.retries else None,
            max_attempts=1 if job.is_once else None,
            run_timeout_ms=timeout_ms if ending in oracle.TIMED else LONG_MS,
            kill_grace_ms=200 if ending == "deaf" else LONG_MS)
        job.id = api.submit(spec).job_id
        self.jobs.append(job)
        # "Subprocesses": a stop kills the programs that have started in the attempt's context until then.
        if {"connect", "drain"} & set(job.steps) and ending in oracle.TIMED:
            return self.op_pause()  # As after the operation "pause", the oracle reports a job that never finishes.

    def _has_settled(self):
        waiting = {entry.job for entry in self.ledger() if entry.word == "waiting"}
        for job in self.jobs:
            if job.ending == "cancel" and job.id in waiting - self.cancelled:
                self.cancelled.add(job.id)
                api.cancel(job.id)
        for job in (job for job in self.jobs if not job.state):
            if (info := api.get(job.id)).state not in STATES:
                return False
            job.state, job.failures, job.attempts = STATES[info.state], info.failures, info.attempt
            job.is_lost = info.failure_reason == rpc.job_pb.FAILURE_REASON_WORKER_LOST
            job.is_overdue = rpc.ENDED_BY_CLUSTER in str(info)
        return True

    def op_pause(self):
        return poll_for(lambda: not self.jobs or api.get(self.jobs[-1].id).state in STATES
                        or "taking no async jobs" in self.log(), WAIT_S, 0.1)

    def op_settle(self):
        if not any("open" in job.steps for job in self.jobs):
            (self.directory / "gate").touch()
        return poll_for(lambda: self.worker.poll() is not None or self._has_settled(), WAIT_S, 0.2)

    def finish(self):
        """Stops the worker, and returns the violations."""
        has_settled = self.op_settle()
        if self.worker.returncode is not None:
            return [generated.Violation("the worker exited by itself", self.log()[-300:])]
        if not has_settled:
            return [generated.Violation("a job did not finish", str([job for job in self.jobs if not job.state]))]
        large = {entry.pid for entry in self.ledger() if entry.word == "large"}
        has_exited = poll_for(lambda: not any(map(processes.alive, large)), EXIT_WAIT_S, 0.2)
        oversized = [] if has_exited else [pid for pid in large if processes.alive(pid)]
        self.worker.terminate()
        if not poll_for(lambda: self.worker.poll() is not None, WAIT_S, 0.1) or self.jobs and self.worker.returncode:
            return [generated.Violation("the worker did not exit normally", str(self.worker.returncode))]
        if self.is_plain:
            return plain_oracle.judge(plain_oracle.History(
                self.jobs, self.ledger(), self.is_isolated, not self.is_typescript, self.config["jobs"],
                self.config["memory"], tuple(oversized)))
        return oracle.judge(oracle.History(self.jobs, self.ledger(), self.log(), self.config["kind"] != "processes",
                                           self.config["jobs"], not RELEASE, oversized, self.has_asyncio,
                                           self.config["kills"]))

    def close(self):
        """Ends the worker and the programs that may outlive it."""
        self.worker.kill()
        self.worker.wait()
        for entry in self.ledger():
            if entry.word == "program" and self.config["sleep"] in processes.command_line(entry.pid):
                processes.signal_pid(entry.pid, signal.SIGKILL)


def execute(sequence):
    result, operations = generated.Result([], collections.Counter()), [operation.split() for operation in sequence]
    runs = [(sdk, 1) for sdk in SDKS]
    for sdk, number in runs:
        run = Run(sdk, *next((arguments for verb, *arguments in operations if verb == "worker"), ()))
        try:
            for verb, *arguments in operations:
                if verb != "worker":
                    getattr(run, f"op_{verb}")(*arguments)
            violations = run.finish()
        finally:
            run.close()
        if number < RUNS_MAX and any(v.kind == plain_oracle.TIMELY for v in violations):
            violations = [v for v in violations if v.kind != plain_oracle.TIMELY]
            runs.append((sdk, number + 1))
        result.violations += [generated.Violation(f"{sdk}: {v.kind}", v.detail) for v in violations]
        words = collections.Counter(entry.word for entry in run.ledger())
        result.counts.update({f"on {sdk} in edition {run.config['edition']}": 1, "jobs": len(run.jobs),
                              "runs": words["start"], "calls": words["call"],
                              "stops": words["stopped"] + words["deaf"], "programs": words["program"],
                              "hooks": words["on_failure"] + words["on_success"], "large processes": words["large"],
                              "cancelled tasks": words["severed"], "disconnected runs": words["disconnected"],
                              "final releases": sum(job.is_lost for job in run.jobs),
                              "repetitions": int(number > 1), "overdue jobs": sum(job.is_overdue for job in run.jobs)})
        result.trace += [sdk, *map(str, run.jobs), *(" ".join(map(str, entry)) for entry in run.ledger()), run.log()]
    return result


if __name__ == "__main__":
    if "typescript" in SDKS and not RELEASE:
        node_sdk.build()
        try:
            node_sdk.add_libraries(node_sdk.PROGRAMS)
        except checks.Skip as reason:
            checks.skip_script(reason)
    base = pathlib.Path(temporary_directory())
    # A compiled copy saves CPU time in each Python worker, and leaves no bytecode in the checkout.
    compileall.compile_dir(shutil.copytree(SDK_ROOT / "python/chronos_tasks", base / "chronos_tasks"), quiet=1)
    # With this lease, a busy machine loses no worker.
    cluster = Cluster(1, flags=("--worker.lease", "5m", "--worker.lost_after", "1h"), workers=False)
    api = cluster.nodes[0].client
    environment = {"PATH": os.environ["PATH"], "CHRONOS_ADDRESS": cluster.addresses, "PYTHONPATH": str(base)}
    preloaded = PRELOADED * ("python" in SDKS)
    with contextlib.closing(fork_server.ForkServer(processes.start, preloaded, environment)) as forks:
        generated.main(generate, execute, range(1, 21), FIXED * (EDITION != "2") + PLAIN_FIXED * (EDITION != "1"),
                       parallel=4)
