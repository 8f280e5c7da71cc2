#!/usr/bin/env tools/python
"""The output of running tasks, without an SDK.

Goal: `job logs` shows a task's output while it runs, through any node. It repeats nothing and reports every gap, also
when the stored output takes over or a node fails. The output is bounded, and stays out of the replicated log.
Method: the test is the worker of a real cluster. It sends output to one node, and reads it through the others.
"""
import base64
import os
import pathlib
from typing import Any

from tests.system.lib import checks, processes
from tests.system.lib.checks import Checks
from tests.system.lib.cluster import BIN, Cluster, cli
from tests.system.lib.task_worker import TaskWorker, post

PATIENCE_S = 20
PART_BYTES = 64 << 10
ATTEMPT_BYTES = 256 << 10
NODE_BYTES = 32 << 20


class Attempt:
    """The next attempt of a worker, with all output that it has written."""

    def __init__(self, worker: TaskWorker) -> None:
        self.worker = worker
        self.assignment = worker.take()
        self.job_id = str(self.assignment["attempt"]["job_id"])
        self.written = ""

    def send(self, offset: int, text: str) -> None:
        self.worker.send(running=[{"attempt": self.assignment["attempt"], "output_offset": offset,
                                   "output": base64.b64encode(text.encode()).decode()}])

    def write(self, text: str) -> None:
        self.send(len(self.written), text)
        self.written += text

    def finish(self, outcome: str, rest: str = "", **fields: Any) -> None:
        self.written += rest
        self.worker.report([self.assignment], outcome, output_bytes=len(self.written),
                           output_tail=base64.b64encode(self.written[-PART_BYTES:].encode()).decode(), **fields)


class Follower:
    """A process of `job logs --follow`."""

    def __init__(self, w: Cluster, addresses: str, job_id: str) -> None:
        self.out, self.err = (pathlib.Path(w.directory, os.urandom(8).hex()) for _ in range(2))
        with self.out.open("wb") as out, self.err.open("wb") as err:
            self.process = processes.start([BIN, "job", "logs", "--follow", job_id], stdout=out, stderr=err,
                                           env=os.environ | {"CHRONOS_ADDRESS": addresses})

    def shows(self, text: str) -> bool:
        checks.wait_for(lambda: self.out.stat().st_size >= len(text) or self.process.poll() is not None, PATIENCE_S)
        return self.out.read_text("utf-8") == text

    def result(self) -> tuple[str, list[str]]:
        """Waits for the exit. Returns the output, and the messages about gaps."""
        self.process.wait(PATIENCE_S)
        return self.out.read_text("utf-8"), [x for x in self.err.read_text("utf-8").splitlines() if "available" in x]


def submit(w: Cluster, task: str, *flags: str) -> str:
    return str(w.must("job", "submit", "--task", task, *flags).strip())


def logs(address: str, job_id: str, *flags: str) -> tuple[str, str]:
    _, out, err = cli("job", "logs", job_id, *flags, address=address)
    return out, err


def test_running(c: Checks, w: Cluster) -> None:
    job_id = submit(w, "running")
    followers = [Follower(w, n.address, job_id) for n in w.nodes]
    with TaskWorker(w.nodes[0].address, ["running"]) as worker, TaskWorker(w.nodes[0].address, ["other"]) as other:
        a = Attempt(worker)
        index = w.nodes[0].status().applied_index
        for number in range(20):
            a.write(f"line {number}\n")
        c.check("the output is not in the replicated log", w.nodes[0].status().applied_index < index + 10)
        c.check("every node streams it before the attempt ends", all(f.shows(a.written) for f in followers))
        a.send(0, a.written[:50])
        a.written += "overlap\n"
        a.send(10, a.written[10:])
        other.send(running=[{"attempt": a.assignment["attempt"], "output_offset": len(a.written), "output": "eHh4"}])
        a.write("last\n")
        c.check("repeats and other workers add nothing", all(f.shows(a.written) for f in followers))
        c.equal("job logs prints it and exits", logs(w.nodes[1].address, job_id), (a.written, ""))
        c.equal("--tail applies", logs(w.nodes[2].address, job_id, "--tail", "1")[0], "last\n")
        status, problem = post(worker.address, "workers/report", {"cursor": worker.request["cursor"], "running": [
            {"attempt": a.assignment["attempt"], "output": base64.b64encode(bytes(PART_BYTES + 1)).decode()}]})
        c.check("a larger part is rejected", status == 400 and "running[0].output" in problem["detail"], problem)
        a.finish("COMPLETED", "only in the report\n")
    c.equal("the stored output continues it", [f.result() for f in followers], [(a.written, [])] * 3)


def test_attempts(c: Checks, w: Cluster) -> None:
    """The record keeps only 4 KiB of a failed attempt's output, and none of a snoozed attempt's."""
    job_id = submit(w, "attempts", "--retry", "1", "--retry-delay", "1ms")
    with TaskWorker(w.nodes[0].address, ["attempts"]) as worker:
        for number, outcome in enumerate(("FAILED", "SNOOZED", "COMPLETED"), 1):
            a = Attempt(worker)
            follower = Follower(w, w.nodes[0].address, job_id)
            a.write(f"attempt {number}\n")
            c.check(f"attempt {number} has only its own output", follower.shows(a.written))
            a.finish(outcome, "".join(f"frame {i}\n" for i in range(1000)))
            c.equal(f"its follower gets the rest after {outcome}", follower.result(), (a.written, []))
            a.send(len(a.written), "late\n")
            c.check("another node has all of it, and nothing that came after its end", checks.poll_for(
                lambda a=a, n=number: logs(w.nodes[1].address, job_id, "--attempt", str(n)) == (a.written, ""),
                PATIENCE_S, 0.2))


def test_failover(c: Checks, w: Cluster) -> None:
    leader = w.leader()
    survivor = next(n for n in w.nodes if n is not leader)
    job_id = submit(w, "failover")
    with TaskWorker(survivor.address, ["failover"]) as worker:
        a = Attempt(worker)
        follower = Follower(w, f"{leader.address},{survivor.address}", job_id)
        a.write("before\n")
        c.check("the leader streams the output", follower.shows(a.written))
        leader.kill()
        a.write("during\n")
        c.check("the follower continues at another node", follower.shows(a.written))
        leader.start()
        w.await_ready()
        worker.address = leader.address
        checks.wait_for(lambda: leader.status().applied_index >= a.assignment["attempt"]["fencing_token"], PATIENCE_S)
        a.write("after\n")
        c.equal("a restarted node reports what it lacks", logs(leader.address, job_id),
                ("after\n", "chronos: the preceding 14 bytes are not available\n"))
        a.finish("COMPLETED")
    c.equal("the follower has no gap and no repeat", follower.result(), (a.written, []))
    c.equal("the stored output fills the node's gap", logs(leader.address, job_id), (a.written, ""))


def test_scopes(c: Checks, w: Cluster) -> None:
    def token(name: str, role: str, *queues: str) -> str:
        body = {"name": name, "role": f"ROLE_{role}", "queues": queues}
        return str(post(w.nodes[0].address, "tokens", body, w.token)[1]["token"])

    w.token = token("admin", "ADMIN")
    w.must("auth", "enable")
    job_id = submit(w, "scoped", "--queue", "mail")
    with TaskWorker(w.nodes[0].address, ["scoped"], token("worker", "WORKER", "mail")) as worker:
        Attempt(worker).write("private\n")
        for queue, expected in ("mail", "private\n"), ("billing", ""):
            env = {"CHRONOS_TOKEN": token(queue, "VIEWER", queue)}
            c.equal(f"the output for a viewer of {queue}",
                    cli("job", "logs", job_id, address=worker.address, env=env)[1], expected)


def test_bounds(c: Checks) -> None:
    w = Cluster(1, workers=False)
    address, count = w.nodes[0].address, NODE_BYTES // ATTEMPT_BYTES + 1
    post(address, "jobs/batch", {"jobs": [{"spec": {"task": {"name": "loud"}}}] * count})
    with TaskWorker(address, ["loud"], slots=count) as worker:
        first, *others = (Attempt(worker) for _ in range(count))
        for letter in "abcde":
            first.write(letter * PART_BYTES)
        c.check("a node keeps the end of an attempt's output", logs(address, first.job_id) ==
                (first.written[-ATTEMPT_BYTES:], f"chronos: the preceding {PART_BYTES} bytes are not available\n"))
        for a in others:
            for letter in "abcd":
                a.write(letter * PART_BYTES)
            worker.poll(no_wait=True)
        c.equal("beyond its limit, it drops the attempt that has been quiet longest",
                [len(logs(address, a.job_id)[0]) for a in (first, others[-1])], [0, ATTEMPT_BYTES])
        c.equal("the reader learns of that", logs(address, first.job_id)[1],
                f"chronos: the last {5 * PART_BYTES} bytes are not available\n")
        first.write("again\n")
        c.equal("that attempt can continue", logs(address, first.job_id),
                ("again\n", f"chronos: the preceding {5 * PART_BYTES} bytes are not available\n"))
        finished = others[-1]
        finished.finish("SNOOZED", retry_after_ms=3600_000)
        for letter in "abcd":
            first.write(letter * PART_BYTES)
            others[0].write(letter * PART_BYTES)
        c.equal("a finished attempt is dropped before a running one, and reports its gap",
                logs(address, finished.job_id), ("", f"chronos: the last {ATTEMPT_BYTES} bytes are not available\n"))


def main() -> None:
    w = Cluster(workers=False)
    checks.run(*checks.bind(w, test_running, test_attempts, test_failover, test_scopes), test_bounds,
               on_failure=w.print_logs)


if __name__ == "__main__":
    main()
