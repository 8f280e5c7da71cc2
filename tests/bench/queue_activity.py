#!/usr/bin/env tools/python
"""Measures the cost of the queue history.

    tests/bench/queue_activity.py CHRONOS views [JOBS]
    tests/bench/queue_activity.py CHRONOS instructions

`views` fails JOBS tasks (1,000,000) of 1,000 names in 10 queues, and times the requests that show them.
`instructions` runs three nodes under Callgrind, and prints the instructions that each spends on a task.
"""
import pathlib
import re
import subprocess
import sys
import time
from collections.abc import Callable

from tests.system.lib.cluster import BIN, Cluster
from tests.system.lib.task_worker import TaskWorker, post

BATCH = 1000


def run_tasks(address: str, count: int, names: int, outcome: str) -> None:
    for queue in range(10):
        tasks = [f"app.task{queue}_{i}" for i in range(names // 10)]
        jobs = [{"spec": {"task": {"name": tasks[i % len(tasks)]}, "queue": f"q{queue}"}} for i in range(BATCH)]
        with TaskWorker(address, tasks, slots=BATCH, no_wait=True) as app:
            for _ in range(count // BATCH // 10):
                status, response = post(address, "SubmitJobs", {"jobs": jobs})
                assert status == 200, response
                app.report([app.take() for _ in jobs], outcome)


def print_time(name: str, request: Callable[[], object]) -> None:
    times = []
    for _ in range(5):
        start = time.monotonic()
        request()
        times.append(time.monotonic() - start)
    print(f"{name}: median {sorted(times)[2] * 1000:.0f} ms, slowest {max(times) * 1000:.0f} ms")


def views(count: int) -> None:
    cluster = Cluster(1)
    address = cluster.nodes[0].address
    run_tasks(address, count, 1000, "FAILED")
    print(cluster.must("queue", "list").split("\n\n")[0])
    print_time("the request of the Queues page", lambda: post(address, "ListQueues", {"period": 1}))
    print_time("queue list", lambda: cluster.must("queue", "list"))
    print_time("check", lambda: cluster.cli("check"))


def instructions() -> None:
    count = 10000
    cluster = Cluster(3, flags=["--cluster.raft.election_timeout", "10s"], workers=False, start=False)
    wrapper = pathlib.Path(cluster.directory, "callgrind")
    wrapper.write_text(f'#!/bin/sh\nexec valgrind --tool=callgrind --callgrind-out-file={wrapper}.%p {BIN} "$@"\n')
    wrapper.chmod(0o755)
    for node in cluster.nodes:
        node.program = str(wrapper)
        node.start()
    cluster.await_ready(300)
    leader = cluster.leader(60)
    pids = [str(node.pid) for node in cluster.nodes]
    subprocess.run(["callgrind_control", "--zero", *pids], check=True, capture_output=True)
    run_tasks(leader.address, count, 10, "COMPLETED")
    cluster.await_agreement(60)
    subprocess.run(["callgrind_control", "--dump", *pids], check=True, capture_output=True)
    for node in cluster.nodes:
        total = re.findall(r"^summary: (\d+)", pathlib.Path(f"{wrapper}.{node.pid}.1").read_text("utf-8"), re.M)[0]
        print("leader" if node is leader else "follower", int(total) // count)


if __name__ == "__main__":
    if sys.argv[2:] == ["instructions"]:
        instructions()
    elif sys.argv[2:3] == ["views"]:
        views(int(sys.argv[3]) if sys.argv[3:] else 1000000)
    else:
        sys.exit(__doc__)
