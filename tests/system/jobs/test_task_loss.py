#!/usr/bin/env tools/python
"""When the task of a silent application worker moves.

Goal: it moves with the lease only if the worker's process is known to have exited. Otherwise the worker keeps it,
and its result counts.
Method: hand-written requests to three real nodes, with a short lease and a lost-worker timeout that outlasts the test.
"""
import pathlib
import socket
import struct
import time

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import TaskWorker, post

FLAGS = ("--worker.lease", "1500ms", "--worker.heartbeat_interval", "300ms", "--worker.lost_after", "1h")
MARGIN_S = 5  # The cluster ends an attempt this long after its time limit and grace period.


class World(Fixture):
    def __init__(self):
        super().__init__(3, workers=False, flags=FLAGS)

    def post(self, path, body):
        return checks.wait_for(lambda: (r := post(self.node.address, path, body))[0] == 200 and r[1], 30)

    def start_task(self, name, **fields):
        """Returns a worker that has received a new job, and the assignment."""
        worker = TaskWorker(self.node.address, [name]).__enter__()
        self.post("jobs", {"spec": {"task": {"name": name}, **fields}})
        return worker, worker.take()

    def job(self, assignment):
        return self.post("GetJob", {"job_id": assignment["attempt"]["job_id"]})["job"]

    def worker_state(self, worker):
        return next((w["state"] for w in self.post("GetClusterStatus", {})["workers"] if w["id"] == worker.id), None)

    def use_follower(self):
        leader = self.cluster.leader()
        self.node = next(n for n in self.cluster.live() if n is not leader)
        return leader


def moves(w, assignment):
    return checks.poll_for(lambda: w.job(assignment)["state"] == "JOB_STATE_PENDING", 30)


def test_exit(c, w):
    leader = w.use_follower()
    worker, assignment = w.start_task("follower")
    other, patient = w.start_task("leader", lost_after_ms=3_600_000)
    other.address = leader.address
    worker.crash()
    other.crash()
    c.check("a task moves if a follower has seen its worker exit", moves(w, assignment))
    c.check("or the leader, whatever the job's own timeout", moves(w, patient))


def test_no_evidence(c, w):
    def reset(connection):
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def reuse(connection):
        connection.request("GET", "/healthz")
        connection.getresponse().read()

    cases = []
    for name, options, accepted, disturb in (("was reset", {}, True, reset), ("was used again", {}, True, reuse),
                                             ("has a proxy", {"port": 1}, False, None),
                                             ("is not persistent", {"headers": {"Connection": "close"}}, False, None)):
        worker, assignment = w.start_task(f"kept{len(cases)}")
        connection, response = worker.open_lifeline(**options)
        c.equal(f"the response for a connection that {name}", response, {"accepted": accepted})
        if disturb:
            disturb(connection)
        connection.close()
        cases.append((name, worker, assignment))
    for name, worker, assignment in cases:
        c.check(f"a worker whose lifeline {name} keeps its task",
                checks.poll_for(lambda k=worker: w.worker_state(k) == "unreachable", 30), w.job(assignment))
        worker.report([assignment], "COMPLETED")
        c.equal("and its result counts", w.job(assignment)["state"], "JOB_STATE_COMPLETED")


def test_development(c, _):
    cluster = Cluster(1, workers=False, flags=(*FLAGS, "--security.development"), start=False)
    node = cluster.node(1)
    node.start()
    address, token_file = node.address, pathlib.Path(node.data_dir, "admin-token")
    checks.wait_for(token_file.exists, 30)
    token = token_file.read_text(encoding="ascii").strip()
    checks.wait_for(lambda: not post(address, "GetClusterStatus", {}, token)[1].get("feature_level_pending"), 30)
    c.equal("security.development turns authentication on", post(address, "GetClusterStatus", {})[0], 401)
    c.equal("and keeps it on", post(address, "cluster/open", {}, token)[1].get("code"), "FAILED_PRECONDITION")
    worker = TaskWorker(address, ["forwarded"], token).__enter__()
    c.equal("the same token can poll and submit",
            post(address, "jobs", {"spec": {"task": {"name": "forwarded"}}}, token)[0], 200)
    job = {"job_id": worker.take()["attempt"]["job_id"]}
    connection, response = worker.open_lifeline(port=1, headers={"Authorization": f"Bearer {token}"})
    c.equal("a lifeline is accepted from another port", response, {"accepted": True})
    connection.close()
    c.check("its end moves the task",
            checks.poll_for(lambda: post(address, "GetJob", job, token)[1]["job"]["state"] == "JOB_STATE_PENDING", 30))


def test_forged_cursor(c, w):
    with TaskWorker(w.node.address, ["idle"]) as worker:
        status, _ = post(w.node.address, "workers/lifeline", {"cursor": f"{worker.id}:1:1:1:1", "port": 1})
        c.equal("a worker's id is not enough to open its lifeline", status, 400)


def test_time_limit(c, w):
    limits = {"run_timeout_ms": 200, "kill_grace_ms": 100}
    (finished, result), (hung, overdue) = (w.start_task(name, **limits) for name in ("finished", "hung"))
    unaware, cancelled = w.start_task("cancelled", kill_grace_ms=100)
    w.post("CancelJob", {"job_id": cancelled["attempt"]["job_id"]})
    time.sleep(MARGIN_S + 2)
    c.equal("a cancelled task waits for its unreachable worker", w.job(cancelled)["state"], "JOB_STATE_RUNNING")
    c.check("and why says what follows", "is cancelled" in w.cli("why", cancelled["attempt"]["job_id"]))
    unaware.crash()
    c.check("until that worker is known to have exited",
            checks.poll_for(lambda: w.job(cancelled)["state"] == "JOB_STATE_CANCELLED", 30))
    c.equal("the task of an unreachable worker does not time out", w.job(result)["state"], "JOB_STATE_RUNNING")
    finished.report([result], "COMPLETED")
    c.equal("so its result counts", w.job(result)["state"], "JOB_STATE_COMPLETED")
    checks.wait_for(lambda: hung.poll() or w.job(overdue)["state"] != "JOB_STATE_RUNNING", 60)
    c.equal("it times out if its worker returns without a result", w.job(overdue)["failure_reason"],
            "FAILURE_REASON_TIMEOUT")
    c.check("the cluster has ended it", rpc.ENDED_BY_CLUSTER in w.job(overdue)["failure_message"], w.job(overdue))


def test_failover(c, w):
    leader = w.use_follower()
    worker, assignment = w.start_task("failover")
    worker.crash()
    leader.kill()
    c.check("a new leader learns of an earlier exit", moves(w, assignment))


def main():
    w = World()
    checks.run(*checks.bind(w, test_exit, test_no_evidence, test_development, test_forged_cursor, test_time_limit,
                            test_failover),
               on_failure=w.cluster.print_logs)


if __name__ == "__main__":
    main()
