#!/usr/bin/env tools/python
"""A large batch has exactly one callback although leaders are killed, and its load causes no election.

A planning task of the TypeScript SDK submits the batch to three nodes with the default timeouts, and is then retried.
The first case has no fault and must stay in one term. The second kills the leader at fixed numbers of added and
completed members, and each new leader must last until it is killed. MEMBERS sets the size; `make release-check` uses
100,000.
"""
import os
import pathlib
import subprocess
import time

from tests.system.lib import checks, node_sdk, processes, rpc
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.cluster import Cluster, temporary_directory

MEMBERS = int(os.environ.get("MEMBERS", "5000"))
WAIT_S = 60 + MEMBERS / 200


def stored(cluster: Cluster) -> tuple[int, int]:
    """Returns the numbers of all jobs and of the completed ones, as one node sees them."""
    s = cluster.live()[0].status()
    return (s.jobs_pending + s.jobs_running + s.jobs_completed, s.jobs_completed) if s else (0, 0)


def settled_term(c: checks.Checks, cluster: Cluster) -> int:
    c.require("the nodes agree on a leader", cluster.wait_ready())
    return int(wait_for(cluster.live()[0].status, WAIT_S).term)


def run_batch(c: checks.Checks, project: pathlib.Path, kills: list[tuple[float, float]]) -> None:
    """Kills the leader whenever the fractions of added and completed members reach the next pair of `kills`."""
    cluster, directory = Cluster(3, workers=False), pathlib.Path(temporary_directory())
    term, start = settled_term(c, cluster), time.monotonic()
    program = processes.start(["node", project / "large_batch.mjs", str(MEMBERS), directory], stdout=subprocess.PIPE,
                              env={"PATH": os.environ["PATH"], "CHRONOS_ADDRESS": cluster.addresses})
    for added, completed in kills:
        def is_due(goal: tuple[float, float] = (added, completed)) -> bool:
            return all(count >= fraction * (MEMBERS - 1) for count, fraction in zip(stored(cluster), goal))

        c.require("the batch advances", poll_for(is_due, WAIT_S, 0.005), stored(cluster))
        c.equal("there was no election since the last kill", settled_term(c, cluster), term)
        leader = cluster.leader()
        print(f"killing node {leader.id} in term {term}, with (stored, completed) jobs {stored(cluster)}")
        leader.kill()
        term = settled_term(c, cluster)
        leader.start()
    c.check("the callback has not started before the last member", not (directory / "callbacks").exists())
    (directory / "gate").touch()
    c.require("the application ends", poll_for(lambda: program.poll() is not None, WAIT_S, 0.1), stored(cluster))
    print(f"{MEMBERS} members and {len(kills)} kills took {time.monotonic() - start:.1f} s")
    c.equal("the callback has read every result in order", program.communicate()[0].strip(), str(MEMBERS).encode())
    c.equal("the load has caused no election", settled_term(c, cluster), term)
    callbacks = cluster.leader().client.list(task="report")
    c.equal("there is one callback, and it has run once", [(job.id, job.state) for job in callbacks],
            [(job_id, rpc.COMPLETED) for job_id in (directory / "callbacks").read_text("ascii").split()])
    c.equal("it is the only one", len(callbacks), 1)
    batch = cluster.leader().client.get(callbacks[0].spec.after[0]).batch
    c.equal("the batch has counted each member once", (batch.total, batch.completed), (MEMBERS, MEMBERS))
    status = cluster.leader().client.status()
    c.equal("the only other jobs are the planner, the batch and the callback",
            (status.jobs_completed + status.jobs_removed, status.jobs_pending, status.jobs_cancelled),
            (MEMBERS + 3, 0, 0))
    c.check("all nodes have the same state", *cluster.digests_equal(WAIT_S))
    cluster.stop()


def test_without_faults(c: checks.Checks, project: pathlib.Path) -> None:
    run_batch(c, project, [])


def test_leaders_killed(c: checks.Checks, project: pathlib.Path) -> None:
    run_batch(c, project, [(0.1, 0), (0.4, 0), (0.7, 0.3), (1, 0.8), (1, 1)])


if __name__ == "__main__":
    checks.run(*checks.bind(node_sdk.install(), test_without_faults, test_leaders_killed))
