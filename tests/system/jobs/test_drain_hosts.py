#!/usr/bin/env tools/python
"""The drain of a node stops the jobs of its own host, and disturbs no job of another host.

Method: real nodes and workers on loopback. The worker of another host has its own UTS namespace and host name.
"""
import json
import os
import pathlib
import subprocess
import sys

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import BIN, Cluster
from tests.system.lib.task_worker import TaskWorker

RENAME = "import os, socket, sys; socket.sethostname('far'); os.execv(sys.argv[1], sys.argv[1:])"


def start_far_worker(w: Cluster, address: str) -> subprocess.Popen[bytes]:
    """Starts a worker on another host, which is configured with only this address."""
    with open(f"{w.directory}/far.log", "ab") as log:
        process: subprocess.Popen[bytes] = processes.start(
            ["unshare", "--uts", sys.executable, "-c", RENAME, BIN, "worker", "--node", address, "--id", "far",
             "--data-dir", f"{w.directory}/far"], stdout=log, stderr=log)
    return process


def status_of(w: Cluster, name: str) -> tuple[int, str]:
    """Returns the node and the state of a worker."""
    leader = w.leader()
    status = leader.status(local=False) if leader else None
    return next(((x.node_id, x.state) for x in status.workers if x.id == name), (0, "")) if status else (0, "")


def run_until_gate(c: checks.Checks, w: Cluster, worker: str) -> str:
    """Starts a job that may run only once, and that ends when the file "gate" exists."""
    c.require(f"{worker} is live", checks.poll_for(lambda: status_of(w, worker)[1] == "live", 20))
    script = f"touch {w.directory}/{worker}.started; until test -e {w.directory}/gate; do sleep .05; done"
    job: str = w.must("job", "submit", "--host", worker, "--max-attempts", "1", "--shell", script).strip()
    c.require("its job starts", checks.poll_for(pathlib.Path(w.directory, f"{worker}.started").exists, 20))
    return job


def check_drain(c: checks.Checks, w: Cluster, own: list[str], far_node: list[int]) -> None:
    """Drains node 1. The workers in own must be drained, and the other host must end up on one of far_node."""
    start_far_worker(w, w.nodes[0].address)
    jobs = {name: run_until_gate(c, w, name) for name in (*own, "far")}
    with TaskWorker(w.nodes[0].address, ["t"], slots=2) as app:
        w.must("job", "submit", "--task", "t", "--max-attempts", "1")
        task = app.take()
        code, out, err = w.cli("cluster", "drain", "1", "--timeout", "1s", "--wait", "-o", "json", seconds=60)
        c.equal("the drain stops and lists only the jobs of its host",
                (code, sorted(x["worker_id"] for x in json.loads(out or '{"jobs":[]}')["jobs"])), (1, own))
        c.check("and does not warn about the other host", jobs["far"] not in err, err)
        c.check("whose worker is live on the right node",
                checks.poll_for(lambda: status_of(w, "far") in [(n, "live") for n in far_node], 20),
                status_of(w, "far"))
        c.equal("and takes new jobs", w.cli("job", "submit", "--host", "far", "--wait", "--", "true")[0], 0)
        w.must("job", "submit", "--task", "t")
        app.report([task, app.take()], "COMPLETED")
    pathlib.Path(w.directory, "gate").touch()
    client = w.nodes[0].client
    for what, job in ("the job of the other host", jobs["far"]), ("the task", task["attempt"]["job_id"]):
        c.check(f"{what} completes", checks.poll_for(lambda job=job: client.get(job).state == rpc.COMPLETED, 20),
                client.get(job))
    job = w.must("job", "submit", "--host", "far", "--", "sleep", "60").strip()
    c.require("another job runs there", checks.poll_for(lambda: client.get(job).state == rpc.RUNNING, 20))
    c.equal("which a drain of the worker itself stops",
            w.cli("worker", "drain", "far", "--timeout", "1s", "--wait", seconds=60)[0], 1)
    w.stop()


def test_moves(c: checks.Checks) -> None:
    check_drain(c, Cluster(3), own=["node1"], far_node=[2, 3])


def test_only_node(c: checks.Checks) -> None:
    w = Cluster(1)
    w.start_worker("service")
    check_drain(c, w, own=["node1", "service"], far_node=[1])


def test_stopped_node(c: checks.Checks) -> None:
    """The drains of a node apply to its host's worker after that has moved, until the node is removed."""
    w = Cluster(3, workers=False)
    with open(f"{w.directory}/own.log", "ab") as log:  # The nodes share a host, so only this id belongs to node 1.
        processes.start([BIN, "worker", "--node", w.nodes[0].address, "--id", "node1",
                         "--data-dir", f"{w.directory}/own"], stdout=log, stderr=log)
    checks.wait_for(lambda: status_of(w, "node1") == (1, "live"), 20)
    w.must("cluster", "drain", "1", "--wait")
    w.nodes[0].kill()
    checks.wait_for(lambda: status_of(w, "node1")[0] > 1, 30)
    c.equal("the moved worker is still drained", status_of(w, "node1")[1], "draining")

    w.must("cluster", "undrain", "1")
    job = run_until_gate(c, w, "node1")
    code, out, err = w.cli("cluster", "drain", "1", "--timeout", "1s", "--wait", "-o", "json", seconds=60)
    c.check("a later drain stops its job", code == 1 and f'"{job}"' in out, (code, out, err))
    job = w.must("job", "submit", "--host", "node1", "--", "true").strip()
    why = w.must("why", job)
    c.check("the advice names the node of its host", '"chronos cluster undrain 1"' in why, why)
    w.must("cluster", "remove", "1")
    c.equal("the removal of the node ends the drain", w.cli("job", "wait", job, seconds=60)[0], 0)
    w.stop()


def test_unreachable_guest(c: checks.Checks) -> None:
    w = Cluster(1, workers=False, flags=("--worker.lease", "3s", "--worker.heartbeat_interval", "300ms"))
    worker = start_far_worker(w, w.addresses)
    run_until_gate(c, w, "far")
    worker.kill()
    checks.wait_for(lambda: status_of(w, "far")[1] == "unreachable", 20)
    code, out, err = w.cli("cluster", "drain", "1", "--timeout", "1s", "--wait", "--wait-extra", "1s", seconds=60)
    c.check("a node's drain ignores an unreachable worker of another host", code == 0 and "far" not in err, out + err)
    pathlib.Path(w.directory, "gate").touch()
    w.stop()


def test_unreported_run(c: checks.Checks) -> None:
    """A run that was assigned to a silent worker has no known start or duration."""
    w = Cluster(1, workers=False, flags=("--worker.lease", "3s", "--worker.heartbeat_interval", "300ms"))
    worker = start_far_worker(w, w.addresses)
    c.require("the worker is live", checks.poll_for(lambda: status_of(w, "far")[1] == "live", 20))
    w.must("schedule", "create", "lost", "--cron", "@every 1s", "--max-runs", "1", "--max-attempts", "1",
           "--paused", "--", "true")
    worker.kill()
    w.must("schedule", "resume", "lost")
    c.require("the run is assigned", checks.poll_for(lambda: status_of(w, "far")[1] == "unreachable", 20))
    w.must("worker", "declare-lost", "far")
    row = next(x for x in w.must("schedule", "history", "lost").splitlines() if "worker lost" in x)
    c.check("the history claims no duration and no start", row.split().count("-") == 2 and "on time" not in row, row)
    title, row = w.must("job", "list").splitlines()[:2]
    c.equal("nor does the list of jobs", row[:title.index("TOOK") + 4].split()[-1], "-")
    c.check("nor the job", "Took" not in w.must("job", "get", row.split()[0]))
    w.stop()


if __name__ == "__main__":
    if not os.environ.get("CHRONOS_TEST_HOST"):  # this also grants the right to create the workers' namespaces
        os.environ["CHRONOS_TEST_HOST"] = "yes"
        checks.restart_in_namespaces("--uts")
    checks.run(test_moves, test_only_node, test_stopped_node, test_unreachable_guest, test_unreported_run)
