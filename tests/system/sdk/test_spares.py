#!/usr/bin/env tools/python
"""In the isolated workers of both SDKs, the job after a failure runs in a spare process that is already loaded.

Real workers run the programs below against one node. The programs append their events to a ledger, and an import waits
while the file `closed` exists. An import also reads the file `session`. A change of that file stands for the loss of
the import's connections, and fails the jobs that use them. SDKS selects some of python, python-async, python-repeated
and typescript.
"""
import functools
import os
import pathlib
import signal
import sys

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402

WAIT_S = 60
FORKED = ("python", "python-async")
PYTHON = """
import atexit, os, pathlib, time
import chronos_tasks
from chronos_tasks._worker import spares

def note(word):
    with open("ledger", "a") as ledger:
        ledger.write(f"{word} {os.getpid()}\\n")

def work(fails, connects=False):
    note("job")
    if fails or connects and session != pathlib.Path("session").read_text():
        raise ValueError("no")
    return os.getpid()

async def work_async(fails, connects=False):
    return work(fails, connects)

def hold():
    note("hold")
    while not os.path.exists("released"):
        time.sleep(0.02)

while os.path.exists("closed"):
    time.sleep(0.02)
session = pathlib.Path("session").read_text()
if os.environ["KIND"] == "python-repeated":
    atexit.register(note, "atexit")
    pathlib.Path(f"imported-{os.getpid()}").touch()
spares.LIFETIME = float(os.environ["LIFETIME"])
app = chronos_tasks.App(os.environ["QUEUE"])
app.task("work", isolate=True)(work_async) if os.environ["KIND"] == "python-async" else app.task(work)
if os.environ["KIND"] == "python-repeated":
    app.task(hold)
app.on_process_start(lambda: note("start"))
app.on_process_exit(lambda: note("exit"))
app.run(processes=int(os.environ["SIZE"]))
"""
NODE = """
const { appendFileSync, existsSync, readFileSync } = require('node:fs');
const note = (word) => appendFileSync('ledger', `${word} ${process.pid}\\n`);
while (existsSync('closed')) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
const session = readFileSync('session', 'ascii');
const app = new (require('./sdk.cjs').App)(process.env.QUEUE);
app.task('work', ({ fails, connects }) => {
  note('job');
  if (fails || (connects && session !== readFileSync('session', 'ascii'))) throw new Error('no');
  return process.pid;
});
app.task('hold', async () => {
  note('hold');
  while (!existsSync('released')) await require('node:timers/promises').setTimeout(20);
});
app.onProcessStart(() => note('start'));
app.onProcessExit(() => note('exit'));
app.run({ isolate: true, concurrency: Number(process.env.SIZE) });
"""


class Worker:
    """A worker with `size` processes, whose spares live for `lifetime` seconds."""

    def __init__(self, kind: str, size: int = 1, lifetime: int = 3600) -> None:
        self.directory = pathlib.Path(temporary_directory())
        self.name = self.directory.name.replace(".", "-")
        (self.directory / "ledger").touch()
        (self.directory / "session").touch()
        program, script, text = ("node", "app.cjs", NODE) if kind == "typescript" else (
            sys.executable, "app.py", PYTHON)
        (self.directory / script).write_text(text, encoding="ascii")
        if kind == "typescript":
            before, after = (node_sdk.SDK / "dist/index.cjs").read_text("utf-8").split("SPARE_LIFETIME_MS = 24e4")
            (self.directory / "sdk.cjs").write_text(f"{before}SPARE_LIFETIME_MS = {lifetime}e3{after}", "utf-8")
        env = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / "sdk/python"), "PYTHONPYCACHEPREFIX": bytecode,
               "CHRONOS_ADDRESS": cluster.addresses, "QUEUE": self.name, "KIND": kind, "SIZE": str(size),
               "LIFETIME": str(lifetime)}
        with open(self.directory / "log", "wb") as log:
            self.process = processes.start([program, script], env=env, cwd=self.directory, stdout=log, stderr=log)
        workers.append(self)

    def run(self, *failures: bool) -> list[sdk.JobInfo]:
        jobs = client.submit_many([sdk.JobRequest.task(f"{self.name}:work", {"fails": fails}, queue=self.name)
                                   for fails in failures])
        return [job.wait(WAIT_S * checks.PATIENCE_MAX) for job in jobs]

    def query(self, retry: int = 0, fails: bool = False, connects: bool = True, delay: float = 1) -> sdk.JobRequest:
        """Returns a job that by default uses the connections of the import."""
        return sdk.JobRequest.task(f"{self.name}:work", {"fails": fails, "connects": connects}, queue=self.name,
                                   retry=sdk.Retry(retry, delay=delay) if retry else 0)

    def drop_connections(self, spares: int) -> None:
        """Breaks the connections of all processes, once this many spares have loaded."""
        wait_for(lambda: len(found := self.spares()) == spares and all(map(is_loaded, found)), WAIT_S)
        with open(self.directory / "session", "a", encoding="ascii") as session:
            session.write("x")

    def events(self) -> list[tuple[str, int]]:
        words = (self.directory / "ledger").read_text(encoding="ascii").split()
        return list(zip(words[::2], map(int, words[1::2])))

    def noted(self, word: str) -> list[int]:
        return [pid for other, pid in self.events() if other == word]

    def spares(self) -> set[int]:
        return set(filter(processes.alive, processes.descendants(self.process.pid))) - set(self.noted("start"))

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(WAIT_S)


def is_loaded(pid: int) -> bool:
    """Returns True if a spare has passed the start of its program. Its SDK then handles SIGTERM, or has a thread."""
    status = dict(line.split(":\t", 1) for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines())
    if status["Name"].startswith("python"):
        # Until its exec, a new process has the signal handlers of its parent.
        directory = pathlib.Path(f"/proc/{pid}/cwd")
        if any(directory.glob("imported-*")) and not (directory / f"imported-{pid}").exists():
            return False
        return bool(int(status["SigCgt"], 16) >> (signal.SIGTERM - 1) & 1)
    return any("WorkerThread" in name.read_text() for name in pathlib.Path(f"/proc/{pid}/task").glob("*/comm"))


def test_replacement(c: checks.Checks, kind: str) -> None:
    worker = Worker(kind)
    first = worker.run(False)[0].result
    spare, = wait_for(worker.spares, WAIT_S)
    wait_for(lambda: is_loaded(spare), WAIT_S)
    (worker.directory / "closed").touch()
    c.equal(f"{kind}: the job after a failure runs in the spare, and needs no import",
            [(job.state, job.result) for job in worker.run(True, False)], [("failed", None), ("completed", spare)])
    c.equal(f"{kind}: the spare calls its start hooks after the exit of its predecessor",
            [event for event in worker.events() if event[0] != "atexit"],
            [("start", first), ("job", first), ("job", first), ("exit", first), ("start", spare), ("job", spare)])
    following, = wait_for(worker.spares, WAIT_S)
    os.kill(following, signal.SIGKILL)
    c.check(f"{kind}: the worker logs the loss of a spare",
            poll_for(lambda: "starting no other spare" in worker.log(), WAIT_S))
    (worker.directory / "closed").unlink()
    c.equal(f"{kind}: it then starts a replacement on demand", [job.state for job in worker.run(True, False)],
            ["failed", "completed"])
    c.equal(f"{kind}: it stops", worker.stop(), 0)


def test_burst(c: checks.Checks, kind: str) -> None:
    worker = Worker(kind, size=2)
    c.equal(f"{kind}: all jobs of a burst fail", {job.state for job in worker.run(*[True] * 8)}, {"failed"})
    c.equal(f"{kind}: each has run once, in a process of its own",
            (len(worker.noted("job")), len(set(worker.noted("job")))), (8, 8))
    wait_for(lambda: len(worker.noted("start")) == 10 and worker.spares() and all(map(is_loaded, worker.spares())),
             WAIT_S)
    c.check(f"{kind}: there are at most as many spares as processes", len(worker.spares()) <= 2, worker.spares())
    children = processes.descendants(worker.process.pid)
    c.equal(f"{kind}: all processes end with the worker", (worker.stop(), list(filter(processes.alive, children))),
            (0, []))
    c.equal(f"{kind}: a spare calls no exit hook", sorted(worker.noted("exit")), sorted(worker.noted("start")))


def test_retry(c: checks.Checks, kind: str) -> None:
    worker = Worker(kind)
    worker.run(False)
    if kind in FORKED:
        spare, = wait_for(worker.spares, WAIT_S)
        c.equal(f"{kind}: a retry runs in a forked spare",
                (client.submit(worker.query(1, fails=True)).wait(WAIT_S).state, worker.noted("job")[-1]),
                ("failed", spare))
    else:
        worker.drop_connections(1)
        job = client.submit(worker.query(1)).wait(WAIT_S)
        c.equal(f"{kind}: a retry gets new connections", (job.state, len(worker.noted("job"))), ("completed", 3))
        worker.drop_connections(1)
        spare, = worker.spares()
        (worker.directory / "closed").touch()
        retried, other = client.submit_many([worker.query(1), worker.query(connects=False)])
        c.equal(f"{kind}: another job needs no import meanwhile", other.wait(WAIT_S).result, spare)
        (worker.directory / "closed").unlink()
        c.equal(f"{kind}: its success does not qualify the process for the retry", retried.wait(WAIT_S).state,
                "completed")
    c.equal(f"{kind}: it stops", worker.stop(), 0)


def test_immediate_retries(c: checks.Checks, kind: str) -> None:
    worker = Worker(kind, size=2)
    jobs = client.submit_many([worker.query(2, fails=i % 4 == 0, delay=0.001) for i in range(12)])
    c.equal(f"{kind}: jobs end between immediate retries", [job.wait(WAIT_S).state for job in jobs],
            ["failed", "completed", "completed", "completed"] * 3)
    c.equal(f"{kind}: each attempt has run once", (len(worker.noted("job")), worker.stop()), (18, 0))


def test_stale_spares(c: checks.Checks, kind: str) -> None:
    worker = Worker(kind, size=3)
    worker.run(*[True] * 9)  # The burst raises the number of spares.
    wait_for(lambda: len(worker.noted("start")) == 12, WAIT_S)
    worker.drop_connections(3)
    stale = worker.spares()
    # Two regular processes get a long job each, so that only the third one and its successors take jobs.
    for _ in range(2):
        client.submit(sdk.JobRequest.task(f"{worker.name}:hold", {}, queue=worker.name))
    wait_for(lambda: len(worker.noted("hold")) == 2, WAIT_S)
    c.equal(f"{kind}: only one of three stale spares fails a job",
            [client.submit(worker.query()).wait(WAIT_S).state for _ in range(3)],
            ["failed", "failed", "completed"])
    c.check(f"{kind}: the others exit", poll_for(lambda: not any(map(processes.alive, stale)), WAIT_S))
    (worker.directory / "released").touch()
    c.equal(f"{kind}: it stops", worker.stop(), 0)


def test_idle(c: checks.Checks, kind: str) -> None:
    worker = Worker(kind, lifetime=2)
    first = worker.run(False)[0].result
    for occasion in "first", "second":
        spare, = wait_for(lambda: worker.run(False) and worker.spares(), WAIT_S)
        c.check(f"{kind}: an idle worker ends its {occasion} spare",
                poll_for(lambda pid=spare: not (processes.alive(pid) or worker.spares()), WAIT_S))
    c.equal(f"{kind}: it keeps its regular process", (worker.noted("start"), worker.stop()), ([first], 0))


if __name__ == "__main__":
    kinds = os.environ.get("SDKS", "python,python-async,python-repeated,typescript").split(",")
    if "typescript" in kinds:
        node_sdk.build()
    cluster = Cluster(1, workers=False)
    client = sdk.Client(cluster.addresses, token="")
    bytecode = temporary_directory()
    workers: list[Worker] = []
    checks.run(*(functools.update_wrapper(functools.partial(test, kind=kind), test)
                 for kind in kinds for test in (
                     test_replacement, test_burst, test_retry, test_immediate_retries, test_stale_spares, test_idle)
                 if test is not test_stale_spares or kind not in FORKED),
               on_failure=lambda: print(workers[-1].log()[-3000:]))
