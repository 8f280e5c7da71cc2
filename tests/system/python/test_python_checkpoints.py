#!/usr/bin/env tools/python
"""Python handlers save checkpoints, resume from them, return their jobs during a drain, and show their output live.

Each kind of handler runs the tasks of staged_tasks.py against a real node, through a proxy that can
delay requests and drop responses. The examples of docs/guide/long-tasks.md run too.
"""
import asyncio
import contextlib
import json
import os
import pathlib
import signal
import sys
import threading
import time
from typing import Any

from tests.system.lib import checks, manual, processes
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory
from tests.system.lib.http_proxy import HttpProxy
from tests.system.lib.task_worker import post

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402
from chronos_tasks import testing  # noqa: E402

WAIT_S = 30
RETRY = sdk.Retry(1, delay=0.001)
KINDS = ("sync", "shared", "isolated")
FLAGS = ("--worker.heartbeat_interval", "1s", "--worker.lease", "1m", "--worker.lost_after", "1h")
ENV = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT / 'sdk/python'}:{ROOT / 'tests/system/python'}",
       "PYTHONDONTWRITEBYTECODE": "1"}


class Proxy(HttpProxy):
    last_poll: dict[str, Any] = {}

    def _await_release(self, request):
        if b'"slots"' in request:
            self.last_poll = json.loads(request[request.index(b"{"):])
        super()._await_release(request)


class Worker:
    """A worker with a queue, a directory and a proxy of its own."""

    def __init__(self, kind, *arguments, nodes=None):
        self.name = kind
        self.cluster = nodes or cluster
        self.client = sdk.Client(self.cluster.addresses, token="")
        self.directory = pathlib.Path(temporary_directory())
        self.proxy = Proxy(int(self.cluster.addresses.rpartition(":")[2]))
        self._command = [sys.executable, "-m", "chronos_tasks", "staged_tasks", "-p", "1", "-q", self.directory.name,
                         "--drain-timeout", "600", *arguments]
        self._env = {**ENV, "CHRONOS_ADDRESS": self.proxy.address, "KIND": kind}
        self.touch("ledger")
        self.start()
        workers.append(self)

    def start(self):
        with open(self.directory / "log", "ab") as log:
            self.process = processes.start(self._command, env=self._env, cwd=self.directory, stdout=log, stderr=log)

    def drain(self):
        self.process.terminate()
        return self.process.wait(WAIT_S * checks.patience())

    def touch(self, name):
        (self.directory / name).touch()

    def submit(self, task, value=None, **options):
        return self.client.submit(sdk.JobRequest.task(task, value, queue=self.directory.name, **options))

    def noted(self, job):
        lines = (self.directory / "ledger").read_text(encoding="ascii").splitlines()
        return [line.split()[1] for line in lines if line.split()[0] == job.id]

    def reached(self, word, task, value=None, **options):
        job = self.submit(task, value, **options)
        wait_for(lambda: word in self.noted(job), WAIT_S)
        return job

    def logs(self, job, *arguments):
        return self.cluster.cli("job", "logs", job.id, *arguments)


def finished(job):
    return job.wait(WAIT_S * checks.patience())


def is_alive(cmdline):
    with contextlib.suppress(OSError):
        return bool(cmdline.read_bytes())  # That of a zombie is empty.
    return False


def started_attempts(job):
    """The job's result is its attempt's number. A delayed poll can take a returned job, which is then released."""
    info = finished(job)
    return info.result - sum(a["end"] == "ATTEMPT_END_RELEASED" for a in info.raw["earlier_attempts"])


def test_resume(c):
    for w in lasting:
        job = w.submit("resume", retry=RETRY)
        c.equal(f"{w.name}: a value and converted results survive a failure and a snooze",
                (finished(job).result, w.noted(job), job.info().checkpoint), ([1, 2, 3], ["invoice", "nothing"], None))
        failed = w.submit("resume")
        stored = sdk.Checkpoint([1], {"invoice": {"day": "2027-01-02", "total": "1.10"}, "nothing": None})
        c.equal(f"{w.name}: a failed job shows its checkpoint", finished(failed).checkpoint, stored)
        resumed = failed.retry()
        c.equal(f"{w.name}: a manual retry resumes", (finished(resumed).result, w.noted(resumed)), ([1, 1, 2, 3], []))
        finished(failed := w.submit("resume"))
        fresh = failed.retry(from_start=True)
        c.equal(f"{w.name}: with from_start, it starts over",
                (finished(fresh).checkpoint.value, w.noted(fresh)), ([1], ["invoice", "nothing", "on_failure:[1]"]))
        c.equal(f"{w.name}: the other form of save works", finished(w.submit("other_form")).result, "other")


def test_hooks(c):
    for w in lasting:
        for always, word in ((True, "on_failure:1"), (False, "on_success:1")):
            finished(job := w.submit("crash", {"always": always}))
            c.check(f"{w.name}: a hook outside the attempt reads the last value, and notes {word}",
                    poll_for(lambda: w.noted(job) == [word], WAIT_S), w.noted(job))


def test_reopen(c):
    async def reopen(batch_id):
        async with sdk.AsyncClient(cluster.addresses, token="") as client:
            return (await client.batch(batch_id).reopen(from_start=True)).id

    w = lasting[0]
    finished(batch := w.client.submit_batch([sdk.JobRequest.task("resume", queue=w.directory.name)]))
    finished(batch := w.client.batch(asyncio.run(reopen(batch.id))))
    c.equal("reopen(from_start=True) starts a member over", [member.state for member in batch.members()], ["failed"])
    c.equal("reopen() resumes it", list(batch.reopen().results(WAIT_S)), [[1, 1, 2, 3]])


def test_errors(c):
    wanted = {"large": "70002 bytes, and the limit is 65536", "sum": "would have 80", "object": "only plain JSON",
              "result": "result of stage 'result'", "twice": "used twice", "deep": "cannot save the value"}
    for w in lasting:
        info = finished(job := w.submit("reject"))
        errors = json.loads(info.output.partition("\n")[0])
        c.check(f"{w.name}: each error names its cause", all(text in errors[name] for name, text in wanted.items())
                and all("invalid stage name" in text for text in errors["names"]), errors)
        c.check(f"{w.name}: the checkpoint stays, and no rejected stage runs", len(w.noted(job)) == 1 and (
            info.checkpoint == sdk.Checkpoint("x" * 40_000, {"first": 0, "again": "\0é"})), info.checkpoint.stages)
        jobs = [w.submit("unstorable", {"size": size}, retry=RETRY) for size in (0, 65_533, 70_000)]
        c.equal(f"{w.name}: a result that cannot be stored fails the job without a retry",
                [(finished(job).state, w.noted(job)) for job in jobs], [("failed", ["paid", "on_failure:None"])] * 3)


def test_concurrency(c):
    for w in lasting:
        w.proxy.lose("reports")
        info = finished(w.submit("concurrent"))
        c.equal(f"{w.name}: concurrent changes survive each other, a rejected one and a lost response",
                (info.checkpoint, "stage 'large'" in info.error, w.proxy.losses),
                (sdk.Checkpoint("value", {f"s{i}": i for i in range(20)}), True, []))
        info = finished(job := w.submit("sibling", retry=RETRY, kill_grace=0.01))
        c.equal(f"{w.name}: a failure waits for a running stage, and no further one starts",
                (info.state, w.noted(job)), ("completed", ["paid", "next:2"]))
    w = lasting[1]
    arrived, released = w.proxy.hold("ATTEMPT_OUTCOME_SAVED")
    jobs = [w.submit("count", {"saves": 20}) for _ in range(50)]
    wait_for(arrived.is_set, WAIT_S)
    c.equal("a waiting save does not block the event loop", finished(w.submit("count", {"saves": 0})).error, "")
    before = w.proxy.requests
    released.set()
    c.equal("all handlers receive their acknowledgements", {finished(job).result for job in jobs}, {19})
    c.check("1,000 saves share their requests", w.proxy.requests - before < 300, w.proxy.requests - before)


def test_starved_stage(c):
    def within_limit(w, final, **options):
        """A worker that gets no CPU time at the decisive moment rightly reports a timeout, so the limit increases."""
        for timeout in (1, 4, 16):
            info = finished(w.submit("starved", {"final": final}, timeout=timeout, **options))
            if info.attempt == 1 and (final or info.failure_reason != "timeout"):
                break
        return info

    for w in lasting:
        brief = w.submit("starved", {"final": True}, retry=RETRY, kill_grace=0.1)
        c.check(f"{w.name}: Final waits only kill_grace for a stage",
                poll_for(lambda: brief.info().error == "no input", WAIT_S) and brief.info().attempt == 1, brief.info())
        c.equal(f"{w.name}: the wait for a stage ends before the time limit, so the exception stands",
                within_limit(w, False).error, "ValueError: no input")
        limited = within_limit(w, True, retry=RETRY, kill_grace=600)
        c.equal(f"{w.name}: Final prevents the retry if the time limit ends that wait",
                (limited.state, limited.attempt), ("failed", 1))
        w.touch("fed")


def test_stops(c):
    for w in lasting:
        for in_stage, checkpoint in ((False, sdk.Checkpoint("cleanup")), (True, None)):
            job = w.reached("never", "stopped", {"in_stage": in_stage})
            job.cancel()
            c.equal(f"{w.name}: a stopped handler starts no stage, and can save unless one was stopped ({in_stage})",
                    (finished(job).state, job.info().checkpoint, w.noted(job)), ("cancelled", checkpoint, ["never"]))
    holds = [w.proxy.hold("ATTEMPT_OUTCOME_SAVED") for w in lasting]
    # The handlers must reach their saves within the time limit.
    jobs = [w.submit("resume", timeout=3 * checks.patience(), kill_grace=600) for w in lasting]
    for w, job, (arrived, released) in zip(lasting, jobs, holds):
        wait_for(lambda: arrived.is_set() and "on_failure:None" in w.noted(job), WAIT_S)
        wait_for(lambda: f"job {job.id} (resume) failed" in (w.directory / "log").read_text(), WAIT_S)
        state = poll_for(lambda: job.info().finished, 0.2)
        released.set()
        c.equal(f"{w.name}: a time limit interrupts the wait for a save, and the report waits for that save",
                (state, finished(job).failure_reason, list((job.info().checkpoint or sdk.Checkpoint()).stages)),
                (False, "timeout", ["invoice"]))


def test_stale(c):
    """The test ends each attempt in the worker's name. The polls are delayed, so only the save shows that to it."""
    jobs = [w.reached("stale", "stale") for w in lasting]
    wait_for(lambda: all(w.proxy.last_poll["running"] for w in lasting), WAIT_S)
    holds = [w.proxy.hold('"slots"') for w in lasting]
    for w, job, (arrived, released) in zip(lasting, jobs, holds):
        wait_for(arrived.is_set, WAIT_S)
        report = {"attempt": w.proxy.last_poll["running"][0]["attempt"], "outcome": "ATTEMPT_OUTCOME_FAILED"}
        post(cluster.addresses, "ReportTasks", {"cursor": w.proxy.last_poll["cursor"], "reports": [report]}, "")
        finished(job)
        w.touch("stale")
        wait_for(lambda: len(w.noted(job)) > 1, 10)
        c.equal(f"{w.name}: a stale save stops the handler", (w.noted(job), job.info().checkpoint),
                (["stale", "stopped:lost"], None))
        released.set()


def test_drain(c):
    for kind in KINDS:
        w = Worker(kind, "-p", "4")
        calls = ("drained", None), ("drained", {"catch": True}), ("cursor", None), ("overlapping", None)
        plain, catching, cursor, overlapping = [w.reached("waiting", task, value) for task, value in calls]
        c.equal(f"{w.name}: the worker leaves without waiting for its drain timeout", w.drain(), 0)
        c.equal(f"{w.name}: a job returns between two stages without a failure, even if its handler catches that",
                [(job.info().state, job.info().raw["failures"], w.noted(job),
                  job.info().raw["earlier_attempts"][0]["message"]) for job in (plain, catching)],
                [("pending", 0, ["waiting"], "its worker is draining")] * 2)
        c.equal(f"{w.name}: that handler can no longer save", catching.info().checkpoint.value, None)
        c.equal(f"{w.name}: a handler is not interrupted while a stage runs",
                (overlapping.info().state, overlapping.info().checkpoint, w.noted(overlapping)),
                ("pending", sdk.Checkpoint(None, {"first": None}), ["waiting", "first", "cleanup"]))
        overlapping.cancel()
        w.start()
        c.equal(f"{w.name}: the next worker resumes them",
                (started_attempts(plain), started_attempts(catching), finished(cursor).result, w.noted(plain)),
                (2, 2, 500, ["waiting", "second"]))
        once, neighbour = w.reached("waiting", "drained", max_attempts=1), w.reached("waiting", "drained")
        w.process.terminate()
        c.equal(f"{w.name}: a job with max_attempts 1 is not returned", (finished(once).result, w.noted(once)),
                (1, ["waiting", "second"]))
        wait_for(lambda: neighbour.info().state != "running", WAIT_S)
        c.equal(f"{w.name}: its neighbour is", neighbour.info().state, "pending")
        w.process.wait(WAIT_S * checks.patience())


def test_lost_cleanup(c):
    """The test ends attempts in the worker's name, and the worker lives on."""
    for w in [Worker(kind, "-p", "3") for kind in KINDS]:
        jobs = [w.reached("overdue", "nested"), w.reached("overdue", "overdue")]
        neighbour = w.reached("neighbour", "neighbour", max_attempts=1)
        poll = wait_for(lambda: len((poll := w.proxy.last_poll)["running"]) == 1 + len(jobs) and poll, WAIT_S)
        reports = [{"attempt": each["attempt"], "outcome": "ATTEMPT_OUTCOME_FAILED"} for each in poll["running"]
                   if each["attempt"]["job_id"] != neighbour.id]
        post(cluster.addresses, "ReportTasks", {"cursor": poll["cursor"], "reports": reports}, "")
        c.check(f"{w.name}: the handler of a lost attempt cleans up, inside and outside its stages", poll_for(
            lambda: [w.noted(job) for job in jobs] == [["create", "overdue", "left", "destroy"]] * 2, WAIT_S))
        if w.name != "shared":
            program = pathlib.Path("/proc", (w.directory / "program").read_text(), "cmdline")
            c.check(f"{w.name}: the program of a lost attempt ends", poll_for(lambda: not is_alive(program), WAIT_S))
        c.equal(f"{w.name}: the worker takes further jobs", finished(w.submit("count", {"saves": 1})).result, 0)
        w.touch("neighbour")
        c.equal(f"{w.name}: the loss does not affect another job", finished(neighbour).state, "completed")
        w.drain()


def test_operator_drain(c):
    for kind in KINDS:
        w = Worker(kind)
        job = w.reached("waiting", "drained")
        cluster.cli("worker", "drain", worker_id := job.info().raw["worker_id"])
        wait_for(lambda: job.info().state != "running", WAIT_S)
        cluster.cli("worker", "undrain", worker_id)
        c.equal(f"{w.name}: `worker drain` returns a job, which continues afterwards",
                (started_attempts(job), w.noted(job)), (2, ["waiting", "second"]))
        w.drain()


def test_live_output(c):
    jobs = [w.reached("printed", "talk") for w in lasting]
    for w, job in zip(lasting, jobs):
        c.check(f"{w.name}: the output of a busy handler is shown",
                poll_for(lambda: w.logs(job)[1] == "first\n", WAIT_S))
        w.touch("talk")
        finished(job)
        c.check(f"{w.name}: the stored output continues it", w.logs(job)[1].startswith("first\nsecond\nTraceback"))
    w = lasting[0]
    (w.directory / "talk").unlink()
    job = w.reached("printed", "talk", {"size": 1_000_000})
    wait_for(lambda: w.logs(job)[1].endswith("first\n"), WAIT_S)
    _, output, notice = w.logs(job)
    c.check("of a burst, the end is shown, with the size of the gap",
            len(output) == 32 << 10 and str(1_000_006 - len(output)) in notice.replace(",", ""), notice)
    w.touch("talk")
    quiet = Worker("sync", "--no-capture-logs")
    arrived, released = quiet.proxy.hold("output")
    released.set()
    c.check("--no-capture-logs sends no output", finished(quiet.submit("plain")).output == "" and not arrived.is_set())
    quiet.drain()


def test_expired_lease(c):
    """The main process is frozen, so it cannot stop the handler."""
    nodes = Cluster(1, flags=("--worker.heartbeat_interval", "500ms", "--worker.lease", "3s"), workers=False)
    frozen = [Worker(kind, nodes=nodes) for kind in KINDS[:2]]
    jobs = [w.reached("late", "late", lost_after=3) for w in frozen]
    for w in frozen:
        w.process.send_signal(signal.SIGSTOP)
    time.sleep(3)
    for w, job in zip(frozen, jobs):
        w.touch("late")
        wait_for(lambda: len(w.noted(job)) > 1, WAIT_S)
        c.equal(f"{w.name}: no stage starts after lost_after", w.noted(job), ["late", "stopped:lost"])
        w.process.send_signal(signal.SIGCONT)
        c.equal(f"{w.name}: the job runs again without a failure", (finished(job).state, w.noted(job)[2:]),
                ("completed", ["late", "ran"]))
        w.drain()
    nodes.nodes[0].kill()


def interrupted(function, *args, **options):
    try:
        return function(*args, **options)
    except testing.Interrupted as error:
        return error.checkpoint


def error_of(function, *args, **options):
    try:
        function(*args, **options)
    except ValueError as error:
        return str(error)
    return ""


def test_helpers(c):
    for resumable in (True, False):
        check_helpers(c, resumable)


def check_helpers(c, resumable):
    app, calls = sdk.App("helpers", defaults={"resumable": resumable}), []

    def work(i):
        calls.append(i)
        return i

    @app.task
    def steps(count: int, fail: bool = False):
        total = sum(sdk.context().stage(f"s{i}", work, i) for i in range(count))
        if fail:
            raise sdk.Final("boom")
        return [total, sdk.context().attempt]

    @app.task
    async def parallel():
        async def slow(i):
            await asyncio.sleep(0)
            return work(i)

        stage = sdk.context().stage_async
        return [*await asyncio.gather(stage("a", slow, 0), stage("b", slow, 1)), await stage("c", slow, 2)]

    for name, stages in (("s0", {"s0": 0}), ("s1", {"s0": 0, "s1": 1})):
        calls.clear()
        checkpoint = interrupted(testing.run, app, steps.request(3), interrupt_after=name)
        c.equal(f"run() interrupts after {name}, and resumes", (checkpoint, testing.run(
            app, steps.request(3), checkpoint=checkpoint), calls), (sdk.Checkpoint(None, stages), [3, 1], [0, 1, 2]))
    c.check("run() rejects the name of a stage that never finishes", "the stages are ['s0']" in error_of(
        testing.run, app, steps.request(1), interrupt_after="typo"))
    saves: list[sdk.Checkpoint] = []
    checkpoint = interrupted(asyncio.run, testing.run_async(app, parallel.request(), interrupt_after="a", saves=saves))
    c.equal("an interruption waits for concurrent stages", [list(each.stages) for each in (*saves, checkpoint)],
            [["a"], ["a", "b"], ["a", "b"]])
    c.equal("a drain returns a resumable job before a stage, unless max_attempts is 1",
            [interrupted(testing.run, app, task.request(1), draining=True)
             for task in (steps, steps.options(max_attempts=1))], [sdk.Checkpoint() if resumable else [0, 1], [0, 1]])
    calls.clear()
    with testing.eager(app, interrupt=True):
        c.equal("eager() interrupts before every further stage, and runs each once",
                (steps.submit(150).result()[1], parallel.submit().result(), calls),
                (150, [0, 1, 2], [*range(150), 0, 1, 2]))
    calls.clear()
    threads = []

    @app.task
    def tidy():
        try:
            sdk.context().stage("a", int)
            sdk.context().stage("b", int)
        finally:
            threads.append(threading.current_thread())

    interrupted(testing.run, app, tidy.request(), interrupt_after="a")
    c.equal("an interrupted handler runs its cleanup, in the test's thread", threads, [threading.current_thread()])
    with testing.eager(app):
        job = steps.submit(1, True)
        c.equal("a failed job of eager() has its checkpoint", job.info().checkpoint, sdk.Checkpoint(None, {"s0": 0}))
        retry = job.retry()
        c.equal("its retry resumes", (retry.info().state, calls, job.retry().id), ("failed", [0], retry.id))
        c.equal("from_start runs the stage again", (retry.retry(from_start=True).info().state, calls),
                ("failed", [0, 0]))
        c.check("the limit of stages applies", "at most 1000 stages" in steps.submit(1001).info().error)


def test_guide(c):
    """The examples form one module, apart from the test. A worker then runs their tasks."""
    directory = pathlib.Path(temporary_directory())
    blocks = [block for page in ("guide/long-tasks.md", "reference/checkpoints.md")
              for block in manual.blocks((ROOT / "docs" / page).read_text(encoding="utf-8"), "python")]
    (directory / "tasks.py").write_text("\n".join(block for block in blocks if "testing." not in block))
    (directory / "pipeline.py").write_text(
        "import types\nreserve = release = update_rows = print\ndef ship(item):\n    raise OSError('no stock')\n"
        "def embed(document):\n    return [0.125] * 20_000\nstorage = types.SimpleNamespace(put={}.__setitem__)\n")
    env = {**ENV, "CHRONOS_ADDRESS": cluster.addresses}
    tests = "\n".join(["from tasks import *", *(block for block in blocks if "testing." in block)])
    code, _, errors = processes.run([sys.executable, "-c", tests], 60 * checks.patience(), cwd=directory, env=env)
    c.check("the test of the guide passes", code == 0, errors)
    worker = processes.start([sys.executable, "-m", "chronos_tasks", "tasks", "-p", "1"], cwd=directory, env=env,
                             stdout=(log := open(directory / "log", "wb")), stderr=log)
    code, output, errors = processes.run([sys.executable, "-c", """
from tasks import *
print(len(embed_all.submit(["a", "b", "c"]).result()), backfill.submit(30_000).wait().output.split())
"""], 60 * checks.patience(), cwd=directory, env=env)
    c.check("a worker runs its tasks", output == "3 ['0', '10000', '10000', '20000', '20000', '30000']\n",
            output + errors)
    job = sdk.Client(cluster.addresses, token="").submit(
        sdk.JobRequest.task("shop:order", {"item": "book"}, queue="shop", retry=RETRY))
    c.equal("a failed order is undone, and not retried",
            (finished(job).error, job.info().checkpoint, job.info().attempt),
            ("cannot ship book: no stock", sdk.Checkpoint("no stock", {"reserve": None, "release": None}), 1))
    worker.terminate()
    log.close()


if __name__ == "__main__":
    cluster = Cluster(1, flags=FLAGS, workers=False)
    workers: list[Worker] = []
    lasting = [Worker(kind) for kind in KINDS]
    checks.run(test_resume, test_hooks, test_reopen, test_errors, test_concurrency, test_starved_stage, test_stops,
               test_stale, test_drain, test_lost_cleanup, test_operator_drain,
               test_live_output, test_expired_lease, test_helpers, test_guide,
               on_failure=lambda: print((workers[-1].directory / "log").read_text()[-2000:]))
