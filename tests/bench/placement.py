#!/usr/bin/env tools/python
"""Measures how placement copes with pinned jobs and with a backlog that no worker can run.

    tests/bench/placement.py CHRONOS

Two single-node clusters have 40 workers each. The second one also holds 1,000,000 jobs for absent hosts and
labels. In each round, 20,000 no-op jobs run on each cluster in turn. The ratios are medians over the rounds."""
import statistics
import time

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, Cluster, temporary_directory
from tests.system.lib.rpc import noop

HOSTS, JOBS_PER_HOST, BACKLOG, ROUNDS = 40, 500, 1_000_000, 9


def start_cluster():
    node = Cluster(1, workers=False).nodes[0]
    for host in range(HOSTS):
        processes.start([BIN, "worker", "--node", node.address, "--id", f"h{host}", "--slots", "8", "--drain", "1s",
                         "--data-dir", temporary_directory(), "--log-level", "error"])
    assert checks.poll_for(lambda: len(node.client.status().workers) == HOSTS, 60), "the workers did not connect"
    return node


def run_jobs(node, pinned):
    """Returns the seconds from the first submit to the last completion."""
    batches = [[noop(host=f"h{host}" if pinned else "")] * JOBS_PER_HOST for host in range(HOSTS)]
    goal = node.client.status().jobs_completed + HOSTS * JOBS_PER_HOST
    start = time.monotonic()
    for batch in batches:
        node.client.submit_many(batch)
    assert checks.poll_for(lambda: node.client.status().jobs_completed >= goal, 120, 0.005), "jobs did not finish"
    return time.monotonic() - start


def report(title, ratios):
    print(f"{title}: {statistics.median(ratios):.2f} times as long ({min(ratios):.2f} to {max(ratios):.2f})")


def main():
    empty, loaded = start_cluster(), start_cluster()
    for i in range(BACKLOG // 1000):
        loaded.client.submit_many([noop(host=f"absent{i}") if i % 2 else noop(require="gpu=true")] * 1000, timeout=60)
    pinned, behind = [], []
    for number in range(ROUNDS):
        cases = [(empty, False), (empty, True), (loaded, False)]
        seconds = {case: run_jobs(*case) for case in cases[number % 3:] + cases[:number % 3]}
        pinned.append(seconds[empty, True] / seconds[empty, False])
        behind.append(seconds[loaded, False] / seconds[empty, False])
    report("Jobs pinned to hosts, compared with unpinned ones", pinned)
    report(f"Jobs behind {BACKLOG:,} unplaceable ones, compared with an empty cluster", behind)


if __name__ == "__main__":
    main()
