#!/usr/bin/env tools/python
"""Measures what depends on the prefetching of both SDKs: the cost of a rate for each key, and the starts of long jobs.

    [SDK=path/to/sdk] [ROUNDS=5] [SYNC_DELAY_MS=10] tests/bench/prefetching.py CHRONOS

Each SDK has two workers with two handlers each, and one node. A backlog whose keys never reach their rate is compared
with one without a rate. Jobs of 150 ms that follow short ones are compared with the least time that four handlers need.
"""
import os
import pathlib
import subprocess
import sys
import time

from tests.bench.comparison import PYTHON, SDK, report
from tests.system.lib import node_sdk, processes
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

sys.path[:0] = [str(ROOT / "sdk/python"), str(ROOT / "tools")]

from chronos_tasks import Client, JobRequest  # noqa: E402
from sync_delay import DELAY  # noqa: E402

WORKERS = HANDLERS = 2
SHORT_JOBS, KEYS = 5000, 1000
LONG_JOBS, LONG_S = 12, 0.15
WAIT_S = 120
PYTHON_WORKER = f"""
import time
from chronos_tasks import App

app = App(namespaced=False)

@app.task(name="python")
def work(seconds):
    if seconds:
        time.sleep(seconds)

app.run(processes={HANDLERS}, queues=["plain", "rated"])
"""
NODE_WORKER = f"""
const {{ setTimeout: sleep }} = require('node:timers/promises');
const app = new (require('{SDK}/typescript/dist/index.cjs').App)({{ namespaced: false }});
app.task('typescript', async ({{ seconds }}) => void (seconds && (await sleep(1000 * seconds))));
app.run({{ concurrency: {HANDLERS}, queues: ['plain', 'rated'] }});
"""


def run(client: Client, requests: list[JobRequest]) -> float:
    """Returns the seconds until all jobs have completed."""
    start = time.monotonic()
    jobs = client.submit_many(requests)
    jobs[-1].result(WAIT_S)
    while client.demand("plain") + client.demand("rated"):
        time.sleep(0.002)
    elapsed = time.monotonic() - start
    assert all(job.info().state == "completed" for job in jobs[::100])
    return elapsed


def measure(client: Client, task: str, rounds: int) -> None:
    def short(rated_every: int) -> list[JobRequest]:
        return [JobRequest.task(task, {"seconds": 0}, limit_key=f"k{i % KEYS}",
                                queue="rated" if rated_every and i % rated_every == 0 else "plain")
                for i in range(SHORT_JOBS)]

    long = [JobRequest.task(task, {"seconds": LONG_S}, queue="plain")] * LONG_JOBS
    # The first load of a round lets the windows grow again.
    _, all_rated, plain, some_rated, after_short = zip(*(
        [run(client, requests) for requests in (short(0), short(1), short(0), short(100), long)]
        for _ in range(rounds)), strict=True)
    report(f"{task}, {SHORT_JOBS} jobs with a rate for their key", all_rated, "no rate", plain)
    report(f"{task}, 1% of them in a queue with that rate", some_rated, "no rate", plain)
    report(f"{task}, {LONG_JOBS} long jobs", after_short, "evenly and at once",
           [LONG_JOBS * LONG_S / (WORKERS * HANDLERS)] * rounds)


def main() -> None:
    if "SDK" not in os.environ:
        node_sdk.build()
    DELAY.start(float(os.environ.get("SYNC_DELAY_MS", "0")))
    cluster, directory = Cluster(1, workers=False), pathlib.Path(temporary_directory())
    cluster.must("queue", "set", "rated", "--rate-per-key", "10000/1m")
    env = {"PATH": os.environ["PATH"], "CHRONOS_ADDRESS": cluster.addresses, "PYTHONPATH": str(SDK / "python"),
           "PYTHONPYCACHEPREFIX": str(directory)}
    for task, program, script, text in (("python", PYTHON, "worker.py", PYTHON_WORKER),
                                        ("typescript", "node", "worker.cjs", NODE_WORKER)):
        (directory / script).write_text(text, encoding="utf-8")
        workers = [processes.start([program, script], env=env, cwd=directory, stderr=subprocess.DEVNULL)
                   for _ in range(WORKERS)]
        wait_for(lambda: cluster.must("worker", "list").count(task) >= WORKERS, WAIT_S)  # noqa: B023
        measure(Client(cluster.addresses), task, int(os.environ.get("ROUNDS", "5")))
        for worker in workers:
            worker.terminate()
            worker.wait(WAIT_S)


if __name__ == "__main__":
    main()
