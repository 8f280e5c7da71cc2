#!/usr/bin/env tools/python
"""What an application needs from the cluster in production, without an SDK.

Goal: one bad job harms only itself, tasks outlast outages, logs and inputs can be found, and tokens can be rotated.
Method: hand-written requests to a real node with short leases and authentication.
"""
import base64
import json
import os
import socket
import signal
import subprocess
import time

import grpc

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import BIN
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import TaskWorker, post

FLAGS = ("--worker.lease", "3s", "--worker.heartbeat_interval", "500ms", "--worker.lost_after", "2m")
PATIENCE_S = 60


class World(Fixture):
    def __init__(self, flags=FLAGS):
        super().__init__(1, workers=False, flags=flags)

    def post(self, path, body, token="", **options):
        return post(self.node.address, path, body, token or self.cluster.token, **options)

    def submit_task(self, name, value=None, **fields):
        return self.post("jobs", request(name, value, **fields))[1]["job_id"]

    def job(self, job_id):
        return self.post("GetJob", {"job_id": job_id})[1]["job"]

    def token(self, name, *options):
        return self.cluster.must("token", "create", name, *options).strip()

    def alarms(self, token=""):
        alarms = self.post("GetClusterStatus", {}, token)[1]["active_alarms"]
        return [a["cause"] for a in alarms if a["name"] == "token"]


def request(task, value=None, **fields):
    return {"spec": {"task": {"name": task, "input": value}, **fields}}


def ids(assignments):
    return [a["attempt"]["job_id"] for a in assignments]


def test_lost_tasks(c, w):
    jobs = [w.submit_task("crash", max_attempts=2) for _ in range(3)]

    def crash_with(count):
        worker = TaskWorker(w.node.address, ["crash"], slots=3).__enter__()
        taken = [worker.take() for _ in range(count)]
        return worker, ids(taken)

    def lost(worker, job_id):
        worker.crash()
        c.require("a crashed worker loses its job after the lease",
                  checks.poll_for(lambda: w.job(job_id)["state"] != "JOB_STATE_RUNNING", 30))

    lost(crash_with(3)[0], jobs[0])
    worker, taken = crash_with(1)
    c.equal("lost tasks are tried one by one", (taken, worker.received), (jobs[:1], []))
    c.check("and why explains the wait", "another lost task" in w.cluster.cli("why", jobs[1])[1])
    lost(worker, jobs[0])
    c.equal("the first loss did not count", w.job(jobs[0])["state"], "JOB_STATE_PENDING")
    worker, taken = crash_with(1)
    fresh = w.submit_task("crash")
    worker.poll()
    c.equal("after two losses, a task runs alone", (taken, worker.received), (jobs[:1], []))
    lost(worker, jobs[0])
    c.equal("and fails alone", w.job(jobs[0])["failure_reason"], "FAILURE_REASON_WORKER_LOST")
    with TaskWorker(w.node.address, ["crash"], slots=3) as worker:
        c.equal("the others complete", set(ids(worker.finish("COMPLETED") for _ in range(3))), {*jobs[1:], fresh})


def test_outage_timeouts(c, w):
    with TaskWorker(w.node.address, ["export"]) as worker:
        for fields, seconds in (({}, 120), ({"lost_after_ms": 10_000}, 10), ({"max_attempts": 1}, -1)):
            w.submit_task("export", **fields)
            got = worker.finish("COMPLETED")["lost_after_ms"]
            c.equal(f"a worker keeps a task with {fields} as long as a command",
                    round(got / 1000) if got > 0 else got, seconds)
        job_id = w.submit_task("export", max_attempts=1)
        assignment = worker.take()
        w.node.freeze()
        time.sleep(5)  # The lease expires.
        w.node.thaw()
        worker.poll()
        worker.report([assignment], "COMPLETED")
        c.equal("a task survives a frozen node", w.job(job_id)["state"], "JOB_STATE_COMPLETED")


def test_short_time_limit(c):
    """The time limit, the grace period and the margin end before the lease."""
    w = World(("--worker.lease", "8s", *FLAGS[2:]))
    time.sleep(2)  # Otherwise the time limit would end during the first lease of the new leader.
    job_id = w.submit_task("short", run_timeout_ms=1000, kill_grace_ms=100)
    worker = TaskWorker(w.node.address, ["short"]).__enter__()
    worker.take()
    worker.crash()
    c.require("the attempt ends", checks.poll_for(lambda: w.job(job_id)["state"] != "JOB_STATE_RUNNING", PATIENCE_S))
    c.equal("the task of a crashed worker moves instead of timing out", w.job(job_id)["state"], "JOB_STATE_PENDING")
    w.cluster.stop()


def test_log(c, w):
    log = b"".join(b"line %d\n" % n for n in range(10_000))
    job_id = w.submit_task("chatty")
    with TaskWorker(w.node.address, ["chatty"]) as worker:
        worker.finish("COMPLETED", output_tail=base64.b64encode(log[-65536:]).decode(), output_bytes=len(log),
                      output_truncated=True)
    c.equal("job logs prints the end of a completed task's log", w.cluster.cli("job", "logs", job_id)[1],
            log[-65536:].decode())


def test_workflow_slots(c, w):
    steps = [{"name": name, "job": request("step")["spec"]} for name in "abcd"]
    for name, limit, running in (("wide", 0, 4), ("narrow", 2, 2)):
        w.post("schedules", {"spec": {"name": name, "cron": ["@manual"], "steps": steps, "max_per_worker": limit}})
        with TaskWorker(w.node.address, ["step"], slots=4) as worker:
            w.cluster.must("schedule", "trigger", name)
            taken = [worker.take() for _ in range(running)]
            worker.poll()
            c.equal(f"{running} independent steps start with max_per_worker {limit}", worker.received, [])
            worker.report(taken, "COMPLETED")
            for _ in range(4 - running):
                worker.finish("COMPLETED")


def test_search(c, w):
    small, large = (w.submit_task("charge", {"pad": "x" * size, "order": "ORD-42"}) for size in (0, 200_000))
    for options in ((), ("--task", "charge")):
        found = json.loads(w.cluster.cli("job", "list", "--contains", "ORD-42", "-o", "json", *options)[1])
        c.equal(f"job list {options} searches inputs", [j["id"] for j in found["jobs"]], [large, small])
    w.cluster.must("job", "cancel", "--contains", "ORD-42")
    c.equal("job cancel does not", w.job(small)["state"], "JOB_STATE_PENDING")


def same_errors(c, w, bad, token="", padding=0):
    """Submits each request of `bad` in one batch between valid jobs, and then singly."""
    good = request("mail", "x" * padding, queue="mine")
    batch = {"jobs": [good, *(x for one in bad for x in (one, good))]}
    status, answer = w.post("jobs/batch", batch, token, headers={"Idempotency-Key": f"key{len(token)}-{padding}"})
    c.require("the batch has results", status == 200, answer)
    results = answer["results"]
    c.check("the valid jobs are submitted", all(r["job_id"] and not r["existing"] for r in results[::2]), results)
    names = {3: "INVALID_ARGUMENT", 5: "NOT_FOUND", 7: "PERMISSION_DENIED", 8: "RESOURCE_EXHAUSTED"}
    for one, result in zip(bad, results[1::2]):
        single = w.post("jobs", one, token)[1]
        c.equal(f"the same error as a single job: {single['detail'][:50]}",
                (names.get(result["code"]), result["reason"], result["message"], result["job_id"]),
                (single["code"], single.get("reason", ""), single["detail"], ""))
    again = w.post("jobs/batch", batch, token, headers={"Idempotency-Key": f"key{len(token)}-{padding}"})[1]
    c.equal("a repetition creates nothing", [r["job_id"] for r in again["results"]], [r["job_id"] for r in results])
    return results


def test_batches(c, w):
    w.cluster.must("queue", "set", "full", "--max-pending", "1")
    w.submit_task("mail", queue="full")
    bad = [request("mail", limit_key=7), request("mail", colour="red"), request("mail", when="SOON"), {"spec": []},
           request("mail", name="a\0b"), request("mail", name="\ud800"), request("mail", "x" * 300_000), {},
           request("mail", max_attempts=2, maxAttempts=2), request("mail", queue="full")]
    c.check("a full queue names a delay", same_errors(c, w, bad)[-2]["retry_after_ms"] > 0)
    same_errors(c, w, bad[:6], padding=1)  # A small body is parsed on another thread than a large one.
    results = w.post("jobs/batch", {"jobs": [5, None, request("mail", after=["#0"]), request("mail")]})[1]["results"]
    c.equal("a job that depends on an invalid one is rejected too", [r["code"] for r in results], [3, 3, 3, 0])
    c.equal("an error outside the jobs rejects the call", w.post("jobs/batch", {"jobs": [bad[0]], "x": 1})[0], 400)
    with socket.create_connection(("127.0.0.1", w.node.port), PATIENCE_S) as s:
        s.sendall(b"POST /v1/jobs HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 5000000\r\n\r\n")
        problem = json.loads(s.makefile("rb").read().partition(b"\r\n\r\n")[2])
    c.equal("an oversized body gets an API error", (problem["status"], problem["code"]), (413, "RESOURCE_EXHAUSTED"))


def check_whole_batch(c, w, token):
    def submit(*jobs, **headers):
        status, answer = w.post("jobs/batch", {"jobs": jobs}, token, headers=headers)
        return status, answer.get("field"), [r["code"] for r in answer.get("results", ())]

    good, denied, malformed = request("whole", queue="mine"), request("whole"), request("whole", colour="red")
    c.equal("a forbidden batch fails", submit(denied, denied), (403, "spec.queue", [7, 7]))
    c.equal("a malformed batch fails", submit(denied, malformed), (400, "jobs[1].spec.colour", [7, 3]))
    c.equal("other rejections are only results", submit({"spec": {"queue": "mine"}}), (200, None, [3]))
    for name, value, status in (("Prefer", "handling=lenient", 200), ("Prefer", "return=minimal", 200),
                                ("User-Agent", "chronos-python/0.9.0", 200), ("User-Agent", "curl/8.0", 403)):
        c.equal(f"the status with {value}", submit(denied, denied, **{name: value})[::2], (status, [7, 7]))
    c.equal("strict handling rejects the valid jobs too",
            [submit(good, bad, Prefer="handling=strict")[0] for bad in (denied, malformed)], [403, 400])
    c.equal("and submits none", w.post("ListJobs", {"task": "whole"})[1]["jobs"], [])
    jobs = rpc.service_pb.SubmitJobsRequest(jobs=[{"spec": rpc.noop()}])
    with grpc.insecure_channel(w.node.address) as channel:
        call = channel.unary_unary("/chronos.v1.JobService/SubmitJobs")
        codes = [call.future(jobs.SerializeToString(), PATIENCE_S, [("authorization", f"Bearer {token}"), *more]).code()
                 for more in ([], [("prefer", "handling=lenient")])]
    c.equal("gRPC has the same rules", codes, [grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.OK])


def test_scoped_token(c, w):
    w.cluster.token = w.cluster.must("auth", "enable").strip()
    token = w.token("app", "--role", "submitter", "--queue", "mine")
    foreign = w.submit_task("mail", "ORD-77", queue="theirs")
    same_errors(c, w, [request("mail", queue="theirs"), {"spec": {"shell": "true", "queue": "mine"}},
                       request("mail", queue="mine", after=[foreign])], token)
    check_whole_batch(c, w, token)
    c.equal("no denied job was created", len(w.post("ListJobs", {"queue": "theirs"})[1]["jobs"]), 1)
    search = {"command_contains": "ORD-77", "search_inputs": True}
    c.equal("a search finds no input outside the scope",
            [len(w.post("ListJobs", search, t)[1]["jobs"]) for t in (token, "")], [0, 1])


def test_token_alarm(c, w):
    scoped = w.token("team", "--role", "viewer", "--queue", "mine")
    w.token("unused", "--role", "viewer", "--ttl", "10s")
    token = w.token("expiring", "--role", "viewer", "--ttl", "40s")
    c.equal("a new token causes no alarm", w.alarms(token), [])
    alarms = checks.poll_for(lambda: w.alarms(token), PATIENCE_S)
    c.check("a token in use causes one before it expires", alarms and "expiring" in alarms[0], alarms)
    c.check("a scoped token does not learn its name", [("expiring" in a) for a in w.alarms(scoped)] == [False])
    w.alarms(token)
    out = w.cluster.cli("check", env={"CHRONOS_TOKEN": w.cluster.token})[1]
    c.check("check warns", any(x.startswith("WARNING") and "expiring" in x for x in out.splitlines()), out)
    c.check("the alarm ends after the last use", checks.poll_for(lambda: not w.alarms(), PATIENCE_S))


def test_token_files(c, w):
    def rotate(name, role):
        (w.dir / "new").write_text(w.token(name, "--role", role))
        (w.dir / "new").replace(w.dir / role)

    rotate("worker1", "worker")
    rotate("viewer1", "viewer")
    w.cluster.start_worker("host", "--token-file", str(w.dir / "worker"))
    script = f"echo started; until [ -e {w.dir}/go ]; do sleep 0.1; done; echo finished"
    job_id = w.post("jobs", {"spec": {"shell": script, "max_attempts": 1}})[1]["job_id"]
    env = os.environ | {"CHRONOS_ADDRESS": w.node.address, "CHRONOS_TOKEN": "",
                        "CHRONOS_TOKEN_FILE": str(w.dir / "viewer")}
    logs = processes.start([BIN, "job", "logs", "--follow", job_id], env=env, stdout=subprocess.PIPE)
    c.require("a command uses CHRONOS_TOKEN_FILE", logs.stdout.readline() == b"started\n")
    for role in ("worker", "viewer"):
        rotate(f"{role}2", role)
    # A revocation would end the command's open stream, so the node restarts first, while the command cannot reconnect.
    logs.send_signal(signal.SIGSTOP)
    w.node.kill()
    w.node.start()
    for role in ("worker", "viewer"):
        w.cluster.must("token", "revoke", f"{role}1")
    logs.send_signal(signal.SIGCONT)
    (w.dir / "go").touch()
    c.equal("the command and the worker continue with the new tokens", (logs.stdout.read(), logs.wait()),
            (b"finished\n", 0))
    code, _, err = w.cluster.cli("job", "list", env={"CHRONOS_TOKEN_FILE": str(w.dir / "missing")})
    c.check("a missing file is reported", code == 1 and "CHRONOS_TOKEN_FILE" in err, err)


def main():
    w = World()
    checks.run(*checks.bind(w, test_lost_tasks, test_outage_timeouts, test_log, test_workflow_slots, test_search,
                            test_batches, test_scoped_token, test_token_alarm, test_token_files),
               test_short_time_limit, on_failure=w.cluster.print_logs)


if __name__ == "__main__":
    main()
