#!/usr/bin/env tools/python
"""`job cancel` by filter, and the method CancelJobs.

Goal: exactly the matching jobs are cancelled, whatever their dependencies, their number, the
caller's token or the fate of a node. Method: three real nodes; paused queues keep jobs pending.
"""
import json
import urllib.error
import urllib.request

import grpc

from tests.system.lib import checks, rpc
from tests.system.lib.checks import poll_for
from tests.system.lib.cluster import Cluster

PAGE = 500


def must(w, *args, token=None):
    code, out, err = w.cli(*args, env={"CHRONOS_TOKEN": token or w.token}, seconds=120)
    if code != 0:
        raise checks.Abort(f"{args}: {err}")
    return out


def cancel(w, *args, token=None):
    return json.loads(must(w, "job", "cancel", "-o", "json", *args, token=token))


def client(w):
    return w.live()[0].client


def backlog(w, queue, count, **fields):
    """Submits jobs that stay pending. Returns their ids."""
    must(w, "queue", "pause", queue)
    return [r.job_id for first in range(0, count, 1000) for r in client(w).submit_many(
        [rpc.noop(queue=queue, **fields)] * min(1000, count - first), timeout=60).results]


def states(w, ids):
    return [client(w).get(job).state for job in ids]


def cancel_page(node, **fields):
    return node.client.call("JobService", "CancelJobs", rpc.service_pb.CancelJobsRequest(**fields),
                            rpc.service_pb.CancelJobsResponse, 60)


def post(w, body):
    request = urllib.request.Request(f"http://{w.nodes[0].address}/v1/jobs/cancel",
                                     json.dumps(body).encode(), {"Content-Type": "application/json"})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as e:
        return e.code, json.load(e)


def test_rejected(c, w):
    ids = backlog(w, "safe", 1)
    for args in ((), ("--dry-run",), ("-q", ""), ("-s", "pending", "--contains", ""),
                 ("-s", "failed"), (ids[0], "-q", "safe"), (ids[0], "--dry-run"),
                 ("--since", "1970-01-01")):
        c.equal(f"job cancel {args} is a usage error", w.cli("job", "cancel", *args)[0], 2)
    pending = {"states": ["JOB_STATE_PENDING"]}
    for body in ({}, {"dry_run": True}, {"states": [], "labels": {}}, {"states": ["JOB_STATE_FAILED"]},
                 {**pending, "created_before_ms": 0}, {**pending, "page_token": "x"},
                 *({**pending, name: ""} for name in ("queue", "schedule", "worker_id",
                                                      "command_contains"))):
        c.equal(f"{body} is rejected", post(w, body)[0], 400)
    try:
        cancel_page(w.nodes[0], states=[rpc.PENDING], queue="")
        c.check("gRPC rejects an empty queue", False)
    except grpc.RpcError as e:
        c.equal("gRPC rejects an empty queue", rpc.code_of(e), "INVALID_ARGUMENT")
    c.equal("the start of time is a bound", cancel(w, "-q", "safe", "--until", "1970-01-01")["job_ids"],
            [])
    c.equal("the job is untouched", states(w, ids), [rpc.PENDING])
    status, page = post(w, {"queue": "safe"})
    c.equal("a filter over HTTP cancels it", (status, page["pending_job_ids"], states(w, ids)),
            (200, ids, [rpc.CANCELLED]))


def test_filters(c, w):
    a = backlog(w, "a", 2, labels={"team": "x"})
    named = backlog(w, "a", 1, name="needle")
    b = backlog(w, "b", 1, labels={"team": "x"})
    must(w, "schedule", "create", "report", "--cron", "@manual", "-q", "b", "--", "true")
    run = must(w, "schedule", "trigger", "report").split()
    for args, want in ((("-q", "a"), a + named), (("-l", "team=x"), a + b),
                       (("-l", "team=x", "-q", "b"), b), (("--contains", "needle"), named),
                       (("--schedule", "report"), run), (("-s", "running"), []),
                       (("--since", "1h"), a + named + b + run), (("--until", "1h"), [])):
        c.equal(f"a dry run of {args}", cancel(w, "--dry-run", *args)["job_ids"], want[::-1])
    c.equal("a dry run lists the jobs", must(w, "job", "cancel", "--contains", "needle", "--dry-run"),
            f"{named[0]}  Pending\n1 job would be cancelled: 1 pending, 0 running\n")
    c.equal("the final count", must(w, "job", "cancel", "-l", "team=x"),
            "3 jobs cancelled: 3 pending, 0 running\n")
    c.equal("only the matching jobs are cancelled", states(w, a + b + named + run),
            [rpc.CANCELLED] * 3 + [rpc.PENDING] * 2)
    c.equal("a repetition finds nothing", cancel(w, "-l", "team=x")["job_ids"], [])
    c.equal("all pending jobs", cancel(w, "-s", "pending")["job_ids"], run + named)


def test_running(c, w):
    must(w, "schedule", "create", "everywhere", "--cron", "@manual", "--on", "each", "--", "sleep", "600")
    must(w, "schedule", "trigger", "everywhere")

    def jobs(state):
        return client(w).list(schedule="everywhere", states=[state])
    c.require("one job runs on each worker", poll_for(lambda: len(jobs(rpc.RUNNING)) == 3, 20))
    c.equal("--state pending spares them", cancel(w, "-s", "pending")["job_ids"], [])
    c.equal("--worker selects one", cancel(w, "--worker", "node2")["running"], 1)
    c.equal("--schedule selects the others", cancel(w, "--schedule", "everywhere")["running"], 2)
    c.check("all of them stop", poll_for(lambda: len(jobs(rpc.CANCELLED)) == 3, 20))
    c.check("the run is closed", must(w, "schedule", "trigger", "everywhere").startswith("j"))
    cancel(w, "--schedule", "everywhere")


def test_dependents(c, w):
    """The upstream job and its dependents are on different pages."""
    upstream = backlog(w, "chain", PAGE + 1, labels={"set": "chain"})[0]

    def dependent(rule, **fields):
        return client(w).submit(rpc.noop(after=[upstream], when=f"DEPENDENCY_RULE_{rule}",
                                         **fields)).job_id
    matching = dependent("ALL_DONE", labels={"set": "chain"})
    others = [dependent("ALL_SUCCESS"), dependent("ALL_DONE")]
    c.equal("all matching jobs are counted", cancel(w, "-l", "set=chain")["pending"], PAGE + 2)
    job = client(w).get(matching)
    c.equal("a matching dependent never starts", (job.state, job.attempt), (rpc.CANCELLED, 0))
    c.check("other dependents follow their rules",
            poll_for(lambda: states(w, others) == [rpc.CANCELLED, rpc.COMPLETED], 20), states(w, others))


def test_page_bounds(c, w):
    for _ in range(4):
        backlog(w, "large", 10, env={"A": "x" * 100_000})
    page = cancel_page(w.nodes[0], queue="large")
    c.check("a page of large jobs is shorter", 0 < len(page.pending_job_ids) < 40, page.pending_job_ids)
    backlog(w, "many", 10_600)
    code, out, err = w.cli("job", "cancel", "-q", "many", seconds=120)
    c.equal("progress and final count", (code, err.endswith(" jobs cancelled so far\n"), out),
            (0, True, "10600 jobs cancelled: 10600 pending, 0 running\n"))


def test_failover(c, w):
    ids = backlog(w, "failover", 3 * PAGE + 7)
    leader = w.leader()
    page = cancel_page(leader, queue="failover")
    c.check("a page is bounded", 0 < len(page.pending_job_ids) <= PAGE, len(page.pending_job_ids))
    cancelled = list(page.pending_job_ids)
    later = backlog(w, "failover", 1)
    leader.kill()
    c.require("another node becomes the leader", w.leader(10, other_than=leader))
    while page.next_page_token:
        page = cancel_page(w.live()[len(cancelled) // PAGE % 2], queue="failover",
                           page_token=page.next_page_token)
        cancelled += page.pending_job_ids
    c.check("other nodes continue, and report each job once", cancelled == ids[::-1], len(cancelled))
    c.equal("a job submitted after the first page stays", states(w, later), [rpc.PENDING])
    leader.start()
    c.require("the node returns", w.wait_ready())
    c.check("all nodes agree", *w.digests_equal())


def test_tokens(c, w):
    own, foreign = backlog(w, "own", 3), backlog(w, "foreign", 1)
    w.token = must(w, "auth", "enable").strip()
    for node in w.nodes:
        node.forget_client()
    team = must(w, "token", "create", "team", "--role", "submitter", "--queue", "own").strip()
    viewer = must(w, "token", "create", "viewer", "--role", "viewer").strip()
    code, _, err = w.cli("job", "cancel", "-q", "own", env={"CHRONOS_TOKEN": viewer})
    c.check("a viewer cannot cancel", code != 0 and "requires the submitter role" in err, err)
    c.equal("another team's queue appears empty",
            cancel(w, "-q", "foreign", "--dry-run", token=team)["job_ids"], [])
    cancel(w, "-s", "pending", "--dry-run", token=team)
    c.equal("a scoped token cancels only its own jobs",
            (cancel(w, "-s", "pending", token=team)["job_ids"], states(w, foreign)),
            (own[::-1], [rpc.PENDING]))
    c.equal("the jobs name who cancelled them", {client(w).get(j).cancelled_by for j in own}, {"team"})
    audit = map(json.loads, must(w, "audit", "--by", "team", "-o", "json").splitlines())
    c.equal("the audit trail has one entry for the page",
            [(e["method"], e["object"], e["more"]) for e in audit], [("CancelJobs", own[-1], 2)])


if __name__ == "__main__":
    cluster = Cluster(3)
    checks.run(*checks.bind(cluster, test_rejected, test_filters, test_running, test_dependents,
                            test_page_bounds, test_failover, test_tokens),
               on_failure=cluster.print_logs)
