#!/usr/bin/env tools/python
"""Measures how much a failed job delays the next one in the isolated processes of both SDKs.

    [SDK=path/to/sdk] [ONLY=python,python-repeated,typescript] tests/bench/failed_tasks.py CHRONOS

SDK is the directory with the folders python and typescript, and the latter must be built. Each worker has one process,
and runs against one node. The program python-repeated starts a thread, so that each of its processes repeats its start.

The delay is the median time from the end of a handler to the start of the next one, whose job is already waiting. These
pairs of jobs are apart, as with occasional failures. The rates are those of a backlog. Jobs that complete are the
baseline of each figure, and the ratio is the number of times by which the figure is worse.
"""
import os
import pathlib
import statistics
import sys
import time

from tests.system.lib import node_sdk, processes
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402

PAIRS = 7
PAIRS_APART_S = 0.5
RATE_S = 1.0  # Each rate is measured for at least this long.
WAIT_S = 30
PYTHON = """
import os, threading, time
import chronos_tasks

if "repeated" in os.environ["QUEUE"]:
    threading.Thread(target=threading.Event().wait, daemon=True).start()
app = chronos_tasks.App(os.environ["QUEUE"])

@app.task
def work(fails, is_timed):
    if is_timed:
        with open("ledger", "ab") as ledger:
            ledger.write(b"%d " % time.monotonic_ns())
    if fails:
        raise ValueError("no")

app.run(processes=1)
"""
NODE = """
const { appendFileSync } = require('node:fs');
const app = new (require(process.env.LIBRARY).App)(process.env.QUEUE);
app.task('work', ({ fails, is_timed }) => {
  if (is_timed) appendFileSync('ledger', `${process.hrtime.bigint()} `);
  if (fails) throw new Error('no');
});
app.run({ isolate: true, concurrency: 1 });
"""


class Worker:
    def __init__(self, name: str, sdks: pathlib.Path, cluster: Cluster) -> None:
        self.name, self.client = name, sdk.Client(cluster.addresses)
        directory = pathlib.Path(temporary_directory())
        self.ledger = directory / "ledger"
        self.ledger.touch()
        program, script, text = ("node", "app.cjs", NODE) if name == "typescript" else (
            sys.executable, "app.py", PYTHON)
        (directory / script).write_text(text, encoding="ascii")
        env = {"PATH": os.environ["PATH"], "CHRONOS_ADDRESS": cluster.addresses, "QUEUE": name,
               "PYTHONPATH": str(sdks / "python"), "PYTHONPYCACHEPREFIX": str(directory / "cache"),
               "LIBRARY": str(sdks / "typescript/dist/index.cjs")}
        with open(directory / "log", "wb") as log:
            self.process = processes.start([program, script], env=env, cwd=directory, stdout=log, stderr=log)
        self.run([False])

    def run(self, failures: list[bool], is_timed: bool = False) -> float:
        """Runs a job for each element, which fails if that is true. Returns the seconds until all have ended."""
        requests = [sdk.JobRequest.task(f"{self.name}:work", {"fails": fails, "is_timed": is_timed}, queue=self.name)
                    for fails in failures]
        start = time.monotonic()
        jobs = self.client.submit_many(requests)
        jobs[-1].wait(WAIT_S)
        wait_for(lambda: not self.client.demand(self.name), WAIT_S)
        elapsed = time.monotonic() - start
        states = [job.info().state for job in (jobs[0], jobs[-1])]
        assert states == ["failed" if fails else "completed" for fails in (failures[0], failures[-1])], states
        return elapsed

    def delay_ms(self, fails: bool) -> float:
        self.ledger.write_bytes(b"")
        self.run([fails, False], is_timed=True)
        first, second = map(int, self.ledger.read_bytes().split())
        return (second - first) / 1e6

    def rate(self, every: int, count: int) -> float:
        """Returns the jobs per second in backlogs of `count`. Unless `every` is 0, one of that many jobs fails."""
        times: list[float] = []
        while sum(times) < RATE_S:
            times.append(self.run([every > 0 and i % every == 0 for i in range(count)]))
        return count * len(times) / sum(times)


def measure(worker: Worker) -> None:
    pairs = []
    for _ in range(PAIRS):
        time.sleep(PAIRS_APART_S)
        pairs.append((worker.delay_ms(False), worker.delay_ms(True)))
    base, delay = map(statistics.median, zip(*pairs))
    print(f"{worker.name}, next start after a failure: {delay:.1f} ms; after a completion: {base:.1f} ms; "
          f"ratio {delay / base:.1f}", flush=True)
    base = worker.rate(0, 2000)
    for what, every, count in ("1% fail", 100, 1000), ("all fail", 1, 10):
        rate = worker.rate(every, count)
        print(f"{worker.name}, {what}: {rate:,.0f} jobs/s; none fails: {base:,.0f} jobs/s; ratio {base / rate:.1f}",
              flush=True)


def main() -> None:
    names = os.environ.get("ONLY", "python,python-repeated,typescript").split(",")
    if "typescript" in names and "SDK" not in os.environ:
        node_sdk.build()
    cluster = Cluster(1, workers=False)
    for name in names:
        worker = Worker(name, pathlib.Path(os.environ.get("SDK", ROOT / "sdk")).resolve(), cluster)
        measure(worker)
        worker.process.terminate()
        assert worker.process.wait(WAIT_S) == 0, f"the worker {name} has failed"


if __name__ == "__main__":
    main()
