#!/usr/bin/env tools/python
"""Order for each unique key, and a rate for each limit key.

Goal: both hold through retries, a cancellation and the loss of the leader with its worker, and each view names the
cause of a wait. Method: three real nodes with their workers. The jobs append to a ledger outside the cluster.
"""
import json
import pathlib
from typing import Any

from tests.system.lib import checks
from tests.system.lib.checks import Checks, poll_for
from tests.system.lib.cluster import Cluster
from tests.system.lib.task_worker import post

WAIT_S = 60
JOBS = 12
STARTS, PERIOD_MS = 3, 1000


def submit(w: Cluster, *args: str) -> str:
    return str(w.must("job", "submit", *args).strip())


def show(w: Cluster, *args: str) -> Any:
    return json.loads(w.must(*args, "-o", "json"))


def test_views(c: Checks, w: Cluster) -> None:
    ordered = "--unique", "view", "--unique-conflict", "wait"
    head, second = submit(w, *ordered, "--delay", "1h", "--", "true"), submit(w, *ordered, "--", "true")
    for args, text in ((("why", second), f"waiting for job {head}"), (("job", "get", second), f"Blocked by {head}"),
                       (("job", "list"), f"blocked by {head}")):
        c.check(f"{args} names the blocker", text in " ".join(w.must(*args).split()))
    for args, text in ((("--after", head), 'rule "wait"'), (("--queue", "other"), "in its own queue"),
                       (("--on", "each"), "cannot be combined")):
        code, _, err = w.cli("job", "submit", *ordered, *args, "--", "true")
        c.check(f"{args} is rejected", code != 0 and text in err, err)
    w.must("job", "cancel", head)
    w.must("job", "wait", second)

    c.check("the queue shows its rate", "1/1h" in w.must("queue", "set", "slow", "--rate-per-key", "1/1h"))
    first, limited, other = (submit(w, "-q", "slow", "--limit-key", key, "--", "true") for key in "aab")
    w.must("job", "wait", first)
    w.must("job", "wait", other)
    why = w.must("why", limited)
    c.check("why names the key", "limit key a in queue slow" in why and "--rate-per-key N/TIME" in why, why)
    w.must("queue", "set", "slow", "--rate-per-key", "none")
    w.must("job", "wait", limited)


def test_failover(c: Checks, w: Cluster) -> None:
    ledger, rated = pathlib.Path(w.directory, "ledger"), pathlib.Path(w.directory, "rated")
    ledger.touch()
    w.must("queue", "set", "shops", "--rate-per-key", f"{STARTS}/{PERIOD_MS}ms")

    def ordered(n: int) -> dict[str, object]:
        """Every third job fails its first attempt, and job 4 fails all of them."""
        status = "false" if n == 4 else f"[ {n % 3} != 0 -o $CHRONOS_ATTEMPT -gt 1 ]"
        return {"shell": f"echo {n} >>{ledger}; sleep 0.05; echo {n} >>{ledger}; {status}", "lost_after_ms": 1,
                "retry": {"times": 1, "delay_ms": 200}, "unique": {"key": "k", "on_conflict": "UNIQUE_CONFLICT_WAIT"}}

    flood = {"shell": f"echo $CHRONOS_JOB_ID >>{rated}", "queue": "shops", "limit_key": "flood"}
    specs: list[Any] = [*map(ordered, range(JOBS)), *[flood] * JOBS]
    specs[JOBS - 2]["delay_ms"] = 3600_000  # It cannot start before it is cancelled.
    results = post(w.live()[0].address, "jobs/batch", {"jobs": [{"spec": spec} for spec in specs]})[1]["results"]
    ids = [result["job_id"] for result in results]
    w.must("job", "cancel", ids[JOBS - 2])
    c.require("the first jobs run", poll_for(lambda: "2" in ledger.read_text("ascii").split(), WAIT_S))
    leader = w.leader()
    leader.kill()
    c.require("a new leader is elected", w.leader(WAIT_S, other_than=leader))
    leader.start()
    c.require("all jobs finish", poll_for(
        lambda: not show(w, "job", "list", "--state", "pending", "--state", "running").get("jobs"), WAIT_S))
    lines = [int(line) for line in ledger.read_text("ascii").split()]
    c.equal("the jobs ran in order, without overlap", lines, sorted(lines))
    c.equal("all but the cancelled job ran", set(lines), set(range(JOBS)) - {JOBS - 2})
    c.equal("all limited jobs ran", set(rated.read_text("ascii").split()), set(ids[JOBS:]))
    jobs = show(w, "job", "list", "--queue", "shops")["jobs"]
    starts = sorted(int(each["started_at_ms"]) for job in jobs for each in (job, *job.get("earlier_attempts", ())))
    c.check("no period exceeds the rate", all(b - a > PERIOD_MS for a, b in zip(starts, starts[STARTS:])), starts)
    c.check("the nodes agree", w.wait_ready() and w.digests_equal()[0])


if __name__ == "__main__":
    cluster = Cluster(3)
    checks.run(*checks.bind(cluster, test_views, test_failover), on_failure=cluster.print_logs)
