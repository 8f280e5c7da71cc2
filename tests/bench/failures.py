#!/usr/bin/env tools/python
"""Measures the CPU time of a node for failing tasks, and then for the views of their failures.

    tests/bench/failures.py CHRONOS JOBS [--completed] [--no-views]

One task in 100 has an error of its own.
"""
import argparse
import base64
import mmap
import os
import pathlib
import subprocess
import sys
import time
from typing import Any

from tests.system.lib.cluster import Cluster, Node
from tests.system.lib.task_worker import TaskWorker, post

BATCH = 1000
TRACEBACK = "Traceback (most recent call last):\n" + "".join(
    f'  File "/srv/shop/orders/{name}.py", line {len(name) * 17}, in {name}\n'
    f"    return process_{name}(order, session)\n"
    for name in ("tasks", "billing", "client", "transport"))
ERRORS = ("ConnectionRefusedError: [Errno 111] Connect call failed ('10.0.{0}.7', 5432)",
          'psycopg.errors.UniqueViolation: duplicate key value violates unique constraint "orders_pkey"\nDETAIL: {0}',
          "HTTPError: 503 Server Error: Service Unavailable for url: https://api.example.com/v1/orders/{0}")


def process_ms(pid: int) -> float:
    """Returns the CPU time of a process. The id of its clock is that of clock_getcpuclockid(3)."""
    return time.clock_gettime((~pid << 3) | 2) * 1000


def preload_probe(directory: str) -> mmap.mmap:
    """Makes new processes record their longest event-loop iteration, in nanoseconds, in the returned memory."""
    subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", f"{directory}/probe.so",
                    pathlib.Path(__file__).with_name("loop_probe.c")], check=True)
    with open(f"{directory}/probe", "w+b") as f:
        f.truncate(8)
        os.environ.update(LD_PRELOAD=f"{directory}/probe.so", LOOP_PROBE_FILE=f.name)
        return mmap.mmap(f.fileno(), 8)


def report(attempt: dict[str, Any], n: int, completed: bool) -> dict[str, Any]:
    if completed:
        return {"attempt": attempt, "outcome": "ATTEMPT_OUTCOME_COMPLETED", "started": True}
    name = "".join(chr(ord("g") + int(digit)) for digit in str(n))
    message = ERRORS[n % 3].format(n) if n % 100 else f"LookupError: no user {name}"
    output = f"{TRACEBACK}{message}\n".encode()
    return {"attempt": attempt, "outcome": "ATTEMPT_OUTCOME_FAILED", "reason": "FAILURE_REASON_ERROR", "started": True,
            "message": message, "output_tail": base64.b64encode(output).decode(), "output_bytes": len(output)}


def view(node: Node, probe: mmap.mmap, request: dict[str, Any]) -> list[Any]:
    """Reads pages until the end, or until a job is found."""
    pages: list[Any] = []
    probe[:] = bytes(8)
    start, cpu = time.monotonic(), process_ms(node.pid)
    while not pages or (pages[-1]["next_page_token"] and not pages[-1]["jobs"]):
        token = pages[-1]["next_page_token"] if pages else ""
        pages.append(post(node.address, "ListJobs", {**request, "page_token": token})[1])
    count = sum(len(p["jobs"]) + p["other_failures"] + sum(g["count"] for g in p["groups"]) for p in pages)
    print(f"{process_ms(node.pid) - cpu:5.0f} ms CPU, {(time.monotonic() - start) * 1000:5.0f} ms elapsed, longest "
          f"iteration {int.from_bytes(probe[:], sys.byteorder) / 1e6:.1f} ms, "
          f"{len(pages)} pages, {count} jobs: {request}")
    return pages


def measure_views(node: Node, probe: mmap.mmap) -> None:
    rare = view(node, probe, {"group_by_error": True})[0]["groups"][-1]["cause"]
    for filters in ({}, {"queue": "q1"}, {"task": "t3"}, {"error_contains": "503"}):
        view(node, probe, {"group_by_error": True, **filters})
    for search in ({"cause": rare}, {"error_contains": "absent"}, {"input_matches": "order=7"},
                   {"input_matches": "order=7", "task": "t7"}):
        view(node, probe, search)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("chronos")
    parser.add_argument("jobs", type=int)
    parser.add_argument("--completed", action="store_true", help="let the tasks complete")
    parser.add_argument("--no-views", action="store_true", help="measure only the tasks")
    args = parser.parse_args()
    cluster = Cluster(1, workers=False, flags=["--wal.segment_bytes", "64MiB"], start=False)
    probe = None if args.no_views else preload_probe(cluster.directory)
    cluster.start()
    node = cluster.nodes[0]
    before = process_ms(node.pid)
    with TaskWorker(node.address, [f"t{i}" for i in range(20)], slots=BATCH) as worker:
        for first in range(0, args.jobs, BATCH):
            numbers = range(first, first + BATCH)
            post(node.address, "jobs/batch", {"jobs": [
                {"spec": {"task": {"name": f"t{n % 20}", "input": {"order": n}}, "queue": f"q{n % 4}"}}
                for n in numbers]})
            worker.poll(no_wait=True, reports=[report(worker.take()["attempt"], n, args.completed) for n in numbers])
    print(f"{(process_ms(node.pid) - before) * 1000 / args.jobs:.2f} microseconds of CPU time per task")

    if probe is not None:
        measure_views(node, probe)
    cluster.stop()


if __name__ == "__main__":
    main()
