#!/usr/bin/env tools/python
"""Replacing a waiting job, through the command line and the HTTP API.

Goal: every way of waiting follows a replacement, each view and error names it, and a key that receives submits without
a pause still runs, one job at a time and finally with its newest input, although the leader is killed. Method: three
real nodes with their workers. A job blocks on a gate file, and appends its input to a journal.
"""
import concurrent.futures
import json
import pathlib
import subprocess
import threading
from typing import Any

import grpc

from tests.system.lib import checks, processes, rpc
from tests.system.lib.checks import Checks, poll_for
from tests.system.lib.cluster import BIN, Cluster
from tests.system.lib.task_worker import post

REPLACE = ("--unique-conflict", "replace")
WAIT_S = 30
background = concurrent.futures.ThreadPoolExecutor(8)


def submit(w: Cluster, key: str, line: str, *options: str) -> str:
    return str(w.must("job", "submit", "--unique", key, *REPLACE, *options, "--shell", line).strip())


def get(w: Cluster, job: str) -> Any:
    return json.loads(w.must("job", "get", job, "-o", "json"))


def spec_of(key: str, **fields: object) -> dict[str, object]:
    return {"unique": {"key": key, "on_conflict": "UNIQUE_CONFLICT_REPLACE"}, **fields}


def start(w: Cluster, *args: str) -> Any:
    return processes.start([BIN, "job", args[0], "-a", w.addresses, *args[1:]], stdout=subprocess.PIPE,
                           stderr=subprocess.PIPE, text=True)


def test_waiting(c: Checks, w: Cluster) -> None:
    gate = pathlib.Path(w.directory, "gate")
    running = submit(w, "wait", f"until [ -e {gate} ]; do sleep 0.05; done; exit 1")
    c.require("the first job starts", poll_for(lambda: get(w, running)["attempt"] == 1, WAIT_S))
    follower = start(w, "submit", "--follow", "--unique", "wait", *REPLACE, "--", "echo", "old")
    first = follower.stderr.readline().split()[-1]
    why = json.loads(w.must("why", first, "-o", "json"))
    c.check("a waiting job names the holder", why["situation"] == "SITUATION_AWAITING_UNIQUE_KEY" and
            running in why["headline"], why)
    waiter, reader = start(w, "wait", first), start(w, "logs", "--follow", first)
    request = background.submit(post, w.live()[0].address, f"GetJob?wait={WAIT_S}s", {"job_id": first})
    second = submit(w, "wait", "echo middle")
    # The chain is longer than one GetJob follows.
    post(w.live()[0].address, "jobs/batch", {"jobs": [{"spec": spec_of("wait", noop={})}] * 600})
    newest = submit(w, "wait", "echo newest")
    c.equal("the jobs refer to each other", (get(w, first)["replaced_by"], get(w, second)["replaces"]), (second, first))
    for args, text in ((("job", "get", first), f"Replaced by {second}"), (("why", first), f"replaced by job {second}"),
                       (("job", "list", "--oldest-first", "-n", "2"), f"replaced by {second}")):
        out = w.must(*args)
        c.check(f"{' '.join(args[:2])} names the replacement", text in " ".join(out.split()), out)
    for command, remedy in (("cancel", "cancel that job"), ("retry", "retry that job")):
        code, _, err = w.cli("job", command, first)
        c.check(f"{command} rejects a replaced job", code != 0 and "replaced" in err and remedy in err, (code, err))
    c.equal("the newest job waits although slots are free", get(w, newest)["attempt"], 0)
    gate.touch()
    for name, process in (("submit --follow", follower), ("wait", waiter), ("logs --follow", reader),
                          ("a late wait", start(w, "wait", first))):
        out, err = process.communicate(timeout=WAIT_S)
        c.check(f"{name} follows the replacements", process.returncode == 0 and "\nnewest\n" in f"\n{out}" and
                f"was replaced by {newest}" in err, (process.returncode, out, err))
    status, body = request.result()
    c.equal("an HTTP wait follows them too", (status, body["job"]["id"]), (200, newest))
    c.equal("wait reports a failure", w.cli("job", "wait", running)[0], 1)


def test_inherited_deadline(c: Checks, w: Cluster) -> None:
    responses = []

    def warns() -> bool:
        spec = spec_of("deadline", task={"name": "unserved"}, total_timeout_ms=2000)
        responses.append(post(w.live()[0].address, "SubmitJob", {"spec": spec})[1])
        return "of the total timeout" in str(responses[-1]["warnings"])

    c.require("a replacement with little time left gets a warning", poll_for(warns, WAIT_S))
    c.equal("the first job gets none", responses[0]["warnings"], [])
    c.check("why explains its failure", poll_for(
        lambda: "a replacement keeps the deadline" in w.cli("why", responses[-1]["job_id"])[1], WAIT_S))


def test_errors(c: Checks, w: Cluster) -> None:
    holder = submit(w, "errors", "true", "--delay", "1h")
    mine = ("--unique", "errors", *REPLACE)
    for options, text in (((*mine, "--queue", "other"), "another queue"),
                          ((*mine, "--after", holder), "cannot be combined"),
                          (("--after", holder), "no job can depend"),
                          ((*mine, "--max-delay", "1m"), "requires --delay"),
                          (("--delay", "1s", "--max-delay", "1m"), "replace"),
                          ((*mine, "--delay", "2m", "--max-delay", "1m"), "must not be less than --delay"),
                          (REPLACE, "--unique")):
        code, _, err = w.cli("job", "submit", *options, "--", "true")
        c.check(f"{' '.join(options)} is rejected", code != 0 and text in err, (code, err))
    request, node = {"spec": spec_of("errors", noop={}, queue="other")}, w.nodes[0]
    c.equal("the rejection has the holder in a field",
            (post(node.address, "jobs", request)[1]["holder_id"],
             post(node.address, "jobs/batch", {"jobs": [request]})[1]["results"][0]["holder_id"]), (holder, holder))
    metadata = {}
    try:
        node.client.submit(rpc.job_pb.JobSpec(**request["spec"]))
    except grpc.RpcError as e:
        metadata = dict(e.trailing_metadata())
    c.equal("and over gRPC in the metadata", metadata.get("chronos-holder-id"), holder)
    first = post(node.address, "jobs", {"spec": {"noop": {}}, "idempotency_key": "used"})[1]["job_id"]
    request = {"spec": {"noop": {}, "name": "different"}, "idempotency_key": "used"}
    for error in (post(node.address, "jobs", request)[1],
                  post(node.address, "jobs/batch", {"jobs": [request]})[1]["results"][0]):
        c.equal("a used idempotency key has its job in another field",
                (error["existing_job_id"], error.get("holder_id", "")), (first, ""))
    c.equal("the kind of a missing object is in a field",
            [post(node.address, path, {})[1].get("missing") for path in ("jobs/j3zzz/cancel", "schedules/no/pause")],
            ["job", "schedule"])
    w.must("queue", "set", "default", "--max-pending", "1")
    c.equal("a full queue accepts a replacement", get(w, submit(w, "errors", "true"))["replaces"], holder)
    w.must("queue", "set", "default", "--max-pending", "none")
    started = submit(w, "full", "sleep 600", "--queue", "full")
    c.require("a holder starts", poll_for(lambda: get(w, started)["attempt"] == 1, WAIT_S))
    w.must("queue", "set", "full", "--max-pending", "1")
    w.must("job", "submit", "--queue", "full", "--delay", "1h", "--", "true")
    why = w.must("why", submit(w, "full", "true", "--queue", "full"))
    c.check("a full queue accepts its successor, whose explanation has the holder's state",
            f"Job {started} is running" in why, why)
    w.must("job", "cancel", "--queue", "full")


def test_bulk_retry(c: Checks, w: Cluster) -> None:
    def run(key: str, line: str) -> str:
        job = submit(w, key, line, "--queue", "sync")
        w.cli("job", "wait", job)
        return job

    old, _, _, last = run("a", "false"), run("a", "true"), run("b", "false"), run("b", "false")
    retried = json.loads(w.must("job", "retry", "--failed", "--queue", "sync", "-o", "json"))
    c.equal("only the last input of a key is retried", [r["retry_of"] for r in retried], [last])
    code, _, err = w.cli("job", "retry", old)
    c.check("an older input is rejected", code == 1 and "out of date" in err, (code, err))


def test_busy_key(c: Checks, w: Cluster) -> None:
    """The delay alone would never end. Two clients submit without a pause."""
    journal, stop = pathlib.Path(w.directory, "journal"), threading.Event()
    journal.touch()

    def line(value: str) -> str:
        return f"echo start {value} >>{journal}; sleep 0.05; echo end {value} >>{journal}"

    def hammer(client: rpc.Client) -> None:
        spec = rpc.shell(line("busy"), unique={"key": "busy", "on_conflict": "UNIQUE_CONFLICT_REPLACE"},
                         delay_ms=200, max_delay_ms=200)
        while not stop.is_set():
            for future in [client.submit_future(spec) for _ in range(8)]:
                future.exception()  # Submits fail during the failover.

    def runs() -> int:
        return journal.read_text("ascii").count("end")

    leader = w.leader()
    clients = [background.submit(hammer, node.client) for node in w.nodes if node is not leader]
    try:
        c.check("a busy key runs", poll_for(lambda: runs() >= 3, WAIT_S))
        leader.kill()
        c.require("a new leader is elected", w.leader(WAIT_S, other_than=leader))
        leader.start()
        before = runs()
        c.check("it also runs after a failover", poll_for(lambda: runs() >= before + 3, WAIT_S))
    finally:
        stop.set()
    for client in clients:
        client.result()
    w.must("job", "wait", submit(w, "busy", line("last")))
    lines = journal.read_text("ascii").splitlines()
    c.equal("no runs overlap, and the newest input runs last", lines,
            ["start busy", "end busy"] * (len(lines) // 2 - 1) + ["start last", "end last"])
    c.check("the nodes agree", w.wait_ready() and w.digests_equal()[0])


if __name__ == "__main__":
    cluster = Cluster(3)
    checks.run(*checks.bind(cluster, test_waiting, test_inherited_deadline, test_errors, test_bulk_retry,
                            test_busy_key), on_failure=cluster.print_logs)
