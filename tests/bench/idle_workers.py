#!/usr/bin/env tools/python
"""Measures what idle workers add to the CPU time of a job: idle_workers.py CHRONOS [WORKERS].

Two nodes run side by side, and only one has the idle workers. Tasks go to each in turn, one at a time. The CPU time of
the idle workers' own polls and heartbeats is measured separately and subtracted."""
import http.client
import json
import selectors
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from tests.system.lib import rpc
from tests.system.lib.cluster import Cluster

ROUNDS, JOBS = 9, 300


class Poller:
    def __init__(self, node, task):
        self.connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)
        self.fields = {"tasks": [task], "slots": 10, "cursor": ""}
        for _ in range(2):
            self.send(no_wait=True)
            self.receive()

    def send(self, **more):
        self.connection.request("POST", "/v1/workers/poll", json.dumps(self.fields | more),
                                {"Content-Type": "application/json"})

    def receive(self):
        response = json.loads(self.connection.getresponse().read())
        self.fields["cursor"] = response["cursor"]
        return [{"attempt": a["attempt"], "outcome": "ATTEMPT_OUTCOME_COMPLETED"} for a in response["assignments"]]


class Fleet:
    """Workers that poll one node, and complete every task that they receive."""

    def __init__(self, node):
        self.node = node
        self.selector = selectors.DefaultSelector()
        self.done = threading.Semaphore(0)
        self.stopping = False
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def add(self, task):
        poller = Poller(self.node, task)
        poller.send()
        self.selector.register(poller.connection.sock, selectors.EVENT_READ, poller)

    def serve(self):
        while not self.stopping:
            for key, _ in self.selector.select(0.1):
                if reports := key.data.receive():
                    key.data.send(reports=reports)
                    key.data.receive()
                key.data.send()
                for _ in reports:
                    self.done.release()

    def cpu_s(self):
        return time.clock_gettime((~self.node.pid << 3) | 2)

    def idle_share(self):
        before = self.cpu_s()
        time.sleep(5)  # Every worker polls once in this time.
        return (self.cpu_s() - before) / 5

    def job_us(self, task, idle_share):
        spec = rpc.job_pb.JobSpec(task=rpc.job_pb.Task(name=task))
        before, started = self.cpu_s(), time.monotonic()
        for _ in range(JOBS):
            self.node.client.submit(spec)
            self.done.acquire()
        return (self.cpu_s() - before - idle_share * (time.monotonic() - started)) / JOBS * 1e6


def main():
    count = int(sys.argv[2]) if len(sys.argv) > 2 else 1000
    fleets = alone, crowded = [Fleet(Cluster(1, workers=False).nodes[0]) for _ in range(2)]
    for fleet in fleets:
        fleet.add("rare")
        fleet.add("common")
    with ThreadPoolExecutor(20) as pool:
        list(pool.map(crowded.add, ["common"] * count))
    shares = [fleet.idle_share() for fleet in fleets]
    print(f"The polls of {count} idle workers take {shares[1]:.1%} of a core.")
    for task, what in (("rare", "cannot run the job"), ("common", "can all run the job")):
        rounds = [(alone.job_us(task, shares[0]), crowded.job_us(task, shares[1])) for _ in range(ROUNDS)]
        print(f"If they {what}: {statistics.median(b for _, b in rounds):.0f} µs instead of "
              f"{statistics.median(a for a, _ in rounds):.0f}, ratio {statistics.median(b / a for a, b in rounds):.2f}")
    for fleet in fleets:
        fleet.stopping = True
        fleet.thread.join()


if __name__ == "__main__":
    main()
