#!/usr/bin/env tools/python
"""Limits of queues hold, whatever happens to leaders.

Goal: with a limit of 10 never 11 jobs of a queue run, neither by the cluster's records nor as
processes, while the leader is killed every 3 seconds, and all of them get their turn; another queue
is not held up. The commands set, show and lift limits, and say why a job waits. Method: each job
writes a line when it begins and when it ends; the records have the same as stamps.
"""
import json
import pathlib
import time

import grpc

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster

JOBS = 400
LIMIT = 10
KILL_EVERY_S = 3


def most_at_once(moments):
    """@moments: (when, +1 or -1); what ends at an instant makes room for what begins then."""
    running = most = 0
    for _, by in sorted(moments):
        running += by
        most = max(most, running)
    return most


def attempts_of(job):
    yield from ((a.started_at_ms, a.finished_at_ms) for a in job.earlier_attempts)
    yield job.started_at_ms, job.finished_at_ms


def submit_all(cluster, line):
    """In a few calls, each of them again until it is answered."""
    ids = []
    for i in range(0, JOBS, 100):
        spec = [rpc.shell(line, queue="ceph", max_attempts=100) for _ in range(100)]
        results = cluster.nodes[0].client.submit_many(spec, timeout=30).results
        ids += [r.job_id for r in results]
    return ids


def kill_until_done(cluster, ids):
    """The leader every 3 seconds, until all jobs have ended. Returns how often."""
    kills, until = 0, time.monotonic() + 150 * checks.patience()
    while time.monotonic() < until:
        # This is the nemesis' own pace; nothing is waited for.
        time.sleep(KILL_EVERY_S)
        leader = cluster.leader()
        if not leader:
            continue
        try:
            jobs = leader.client.list(queue="ceph")
            if len(jobs) >= len(ids) and all(j.state in rpc.TERMINAL for j in jobs):
                return kills, jobs
        except grpc.RpcError:
            pass
        leader.kill()
        kills += 1
        if not cluster.leader(seconds=10, other_than=leader):
            raise checks.Abort("no other node leads")
        leader.start()
        checks.wait_for(leader.status, 10)
    return kills, []


def test_never_eleven(c):
    cluster = Cluster(3, flags=("--worker.slots", "20"))
    lines = pathlib.Path(cluster.directory, "lines")
    code, out, err = cluster.cli("queue", "set", "ceph", "--max-running", str(LIMIT))
    c.require("a limit is set by command", code == 0 and f"of {LIMIT}" in out, (code, out, err))
    ids = submit_all(cluster, f"echo + >> {lines}; sleep 0.2; echo - >> {lines}")
    other = cluster.nodes[0].client.submit(rpc.noop()).job_id
    c.check("a job of another queue does not wait for them",
            checks.poll_for(lambda: cluster.nodes[0].client.get(other).state == rpc.COMPLETED, 10))
    kills, jobs = kill_until_done(cluster, ids)
    c.equal("every job has ended", len([j for j in jobs if j.state == rpc.COMPLETED]), JOBS)
    c.check("leaders were killed meanwhile", kills >= 2, kills)
    stamps = [m for j in jobs for a, b in attempts_of(j) for m in ((a, 1), (b, -1))]
    c.equal(f"by the records {LIMIT} ran at once, never more", most_at_once(stamps), LIMIT)
    moments = [(i, 1 if x == "+" else -1) for i, x in enumerate(lines.read_text().split())]
    c.check(f"and never more than {LIMIT} processes", most_at_once(moments) <= LIMIT,
            most_at_once(moments))
    print(f"#       {JOBS} jobs, {kills} leaders killed", flush=True)
    cluster.stop()


class Small:
    """One node with much room."""

    def __init__(self):
        self.cluster = Cluster(1, flags=("--worker.slots", "20"))
        self.client = self.cluster.nodes[0].client

    def queue(self, *args):
        code, out, err = self.cluster.cli("queue", *args)
        if code != 0:
            raise checks.Abort(f"queue {args}: {code} {err}")
        return out

    def why(self, job_id):
        return self.cluster.cli("why", job_id)[1]

    def submit(self, queue, line="sleep 600", **fields):
        return self.client.submit(rpc.shell(line, queue=queue, **fields)).job_id

    def runs(self, job_id):
        return checks.poll_for(lambda: self.client.get(job_id).state == rpc.RUNNING, 20)


def test_why(c, w):
    w.queue("set", "a", "--max-running", "1")
    first = w.submit("a")
    c.require("the first job runs", w.runs(first))
    waits = [w.submit("a"), w.submit("a")]
    parts = json.loads(w.cluster.cli("why", waits[0], "-o", "json")[1])
    headline = f"{waits[0]} is waiting because queue a is at its concurrency limit"
    limit, submitted = "The queue is running 1 job, and the limit is 1", parts["details"][-1]
    command = "chronos queue set a --max-running N"
    c.equal("why names the limit and what would help",
            [parts[name] for name in ("headline", "details", "command_purpose", "command")],
            [headline, [limit, submitted], "To raise the limit", command])
    c.equal("each part is printed on its own line", w.why(waits[0]),
            f"{headline}\n  {limit}\n  {submitted}\nTo raise the limit:\n  {command}\n")
    c.equal("the text field contains all parts on one line", parts["text"],
            f"{headline}. {limit}. {submitted}. To raise the limit: {command}")
    c.check("and how many are in front", "1 job is ahead of it" in w.why(waits[1]), w.why(waits[1]))
    w.queue("pause", "a", "--reason", "disks")
    c.check("a pause is said as well", "queue a is paused" in w.why(waits[0]) and
            w.why(waits[0]).endswith("\n  chronos queue resume a\n"), w.why(waits[0]))
    c.check("and listed with its reason", "disks" in w.queue("get", "a"))
    w.client.cancel(first)
    w.queue("resume", "a")
    c.check("what waited starts when there is room", w.runs(waits[0]))
    for job_id in waits:
        w.client.cancel(job_id)


def test_keys(c, w):
    w.queue("set", "b", "--per-key", "1")
    first, second = w.submit("b", limit_key="x"), w.submit("b", limit_key="x")
    other = w.submit("b", limit_key="y")
    c.check("another key passes", w.runs(first) and w.runs(other))
    c.check("the key waits for its own", "limit key x" in w.why(second), w.why(second))
    for job_id in (second, first, other):
        w.client.cancel(job_id)


def test_rate(c, w):
    w.queue("set", "c", "--rate", "3/2s")
    ids = [w.submit("c", "true") for _ in range(10)]
    done = checks.poll_for(lambda: all(w.client.get(i).state == rpc.COMPLETED for i in ids), 60)
    c.require("all start in the end, without anybody's doing", done)
    at = sorted(w.client.get(i).started_at_ms for i in ids)
    c.check("never more than 3 within 2 s", all(b - a >= 2000 for a, b in zip(at, at[3:])), at)


def test_full(c, w):
    w.queue("set", "d", "--max-pending", "1")
    w.queue("pause", "d")
    first = w.submit("d", "true")
    try:
        w.submit("d", "true")
        c.check("a full queue refuses", False)
    except grpc.RpcError as e:
        c.equal("a full queue refuses with a word and a hint",
                (rpc.code_of(e), rpc.trailer(e, "chronos-reason"),
                 int(rpc.trailer(e, "retry-after-ms") or 0) > 0),
                ("RESOURCE_EXHAUSTED", "queue-full", True))
    w.client.cancel(first)


def test_unique(c, w):
    unique = rpc.job_pb.Unique(key="nightly")
    first = w.submit("e", unique=unique)
    again = w.client.submit(rpc.shell("sleep 600", queue="e", unique=unique))
    c.equal("a second one is the first", (again.job_id, again.existing), (first, True))
    unique.on_conflict = rpc.job_pb.UNIQUE_CONFLICT_REFUSE
    try:
        w.submit("e", unique=unique)
        c.check("or refused on request", False)
    except grpc.RpcError as e:
        c.check("or refused on request, with its id",
                rpc.code_of(e) == "ALREADY_EXISTS" and first in e.details(), e.details())
    w.client.cancel(first)
    checks.wait_for(lambda: w.client.get(first).state == rpc.CANCELLED, 10)
    unique.on_conflict = rpc.job_pb.UNIQUE_CONFLICT_EXISTING
    third = w.submit("e", unique=unique)
    c.check("when it has ended there is a new one", third != first)
    w.client.cancel(third)


def test_list(c, w):
    out = w.queue("list")
    c.check("queues with settings are listed", all(f"\n{q} " in out for q in "abcd"), out)
    for q in "abcd":
        w.queue("set", q, "--max-running", "none", "--per-key", "none", "--rate", "none",
                "--max-pending", "none", "--fair=false")
    w.queue("resume", "d")
    gone = checks.poll_for(lambda: "a" not in [q["name"] for q in json.loads(w.queue("list", "-o", "json"))["queues"]], 10)
    c.check("without settings and jobs, a queue is listed only as an idle one", gone and "\na " in w.queue("list"),
            w.queue("list"))
    code, _, err = w.cluster.cli("queue", "set", "a", "--rate", "5")
    c.check("a rate without a time is refused in words", code == 2 and "--rate: must be N/TIME, such as 5/1m" in err, (code, err))


if __name__ == "__main__":
    checks.run(*checks.bind(Small(), test_why, test_keys, test_rate, test_full, test_unique,
                            test_list), test_never_eleven)
