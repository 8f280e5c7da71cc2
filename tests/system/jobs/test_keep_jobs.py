#!/usr/bin/env tools/python
"""Restarts that keep jobs.

Goal: with worker.keep_jobs a restart of a node interrupts no job: the same attempt goes on, with its
output and its exit code, although it may be started only once; a drain still moves work elsewhere.
Without the setting a stop gives the job back. Method: a job that waits for a file, on each node in
turn; SIGTERM to its node, and a new start.
"""
import pathlib
import signal

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster

FLAGS = ("--worker.lease", "4s", "--worker.heartbeat_interval", "300ms", "--worker.drain_timeout", "1s")


def running(cluster, job_id):
    """The job once it runs."""
    def there():
        job = cluster.leader().client.get(job_id)
        return job if job.state == rpc.RUNNING else None
    return checks.poll_for(there, 10, 0.02)


def ended(cluster, job_id, seconds=20):
    def there():
        try:
            job = cluster.leader().client.get(job_id)
        except (rpc.grpc.RpcError, AttributeError):
            return None
        return job if job.state in rpc.TERMINAL else None
    return checks.poll_for(there, seconds, 0.05)


def begin(c, cluster, number, **more):
    """A job that prints a line, waits for a file and prints another one."""
    go = pathlib.Path(cluster.directory, f"go{number}")
    begun = pathlib.Path(cluster.directory, f"begun{number}")
    line = (f"echo x >> {begun}; echo one; until test -e {go}; do sleep 0.02; done; echo two; exit 5")
    job_id = cluster.leader().client.submit(rpc.shell(line, **more)).job_id
    job = running(cluster, job_id)
    c.require("the job runs", job and checks.poll_for(begun.exists, 5))
    return job, go, begun


def node_of(cluster, job):
    return next(n for n in cluster.nodes if n.worker_id == job.worker_id)


def restart(c, cluster, node):
    c.equal("the node stops in order", node.kill(signal.SIGTERM), 0)
    node.start()
    c.require("the cluster is whole again", cluster.wait_ready())


def test_kept(c):
    cluster = Cluster(3, flags=(*FLAGS, "--worker.keep_jobs"))
    first, go, begun = begin(c, cluster, 1, max_attempts=1)
    node = node_of(cluster, first)
    for _ in range(2):
        restart(c, cluster, node)
        job = cluster.leader().client.get(first.id)
        c.check("kept: it runs on", job.state == rpc.RUNNING and job.attempt == 1 and
                job.fencing_token == first.fencing_token, job)
    go.touch()
    job = ended(cluster, first.id)
    c.check("kept: it ends with its own exit code", job and job.exit_code == 5 and job.attempt == 1, job)
    c.equal("kept: it was started once", begun.read_text(encoding="ascii"), "x\n")
    data, _ = node.client.logs(first.id)
    c.equal("kept: all its output is there", data, b"one\ntwo\n")
    cluster.stop()


def test_drained(c):
    """A drain hands work over, whatever the setting says."""
    cluster = Cluster(3, flags=(*FLAGS, "--worker.keep_jobs"))
    first, go, _ = begin(c, cluster, 1)
    node = node_of(cluster, first)
    code, out, err = cluster.cli("cluster", "drain", "--timeout", "1s", str(node.id))
    c.equal("drained: the command", code, 0)

    def elsewhere():
        job = cluster.leader().client.get(first.id)
        return job.state == rpc.RUNNING and job.worker_id != first.worker_id
    c.check("drained: the job runs elsewhere", checks.poll_for(elsewhere, 15), out + err)
    go.touch()
    c.check("drained: it ends there", ended(cluster, first.id))
    cluster.stop()


def test_not_kept(c):
    cluster = Cluster(3, flags=FLAGS)
    first, go, _ = begin(c, cluster, 1)
    go_on = node_of(cluster, first)
    restart(c, cluster, go_on)
    job = checks.poll_for(lambda: running(cluster, first.id), 10)
    c.check("not kept: it runs anew", job and job.fencing_token > first.fencing_token, job)
    go.touch()
    c.check("not kept: it ends", ended(cluster, first.id))
    cluster.stop()


if __name__ == "__main__":
    checks.run(test_kept, test_drained, test_not_kept)
