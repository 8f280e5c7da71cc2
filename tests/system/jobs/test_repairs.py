#!/usr/bin/env tools/python
"""A manual retry repairs the whole failure, and nothing else.

Goal: the rules for dependents, filters, webhook-ids, the ids of runs and unique keys in docs/reference/job-rules.md.
Method: real jobs on one node. They fail until the test creates a file, and HTTP jobs call a receiver in this process.
"""
import http.client
import http.server
import json
import os
import threading
import time
from typing import Any

from tests.system.lib import checks, rpc
from tests.system.lib.fixture import Fixture


class Receiver(http.server.BaseHTTPRequestHandler):
    """Records the webhook-id of each request, and rejects the request unless its path is /ok."""
    ids: list[str] = []

    def do_GET(self) -> None:  # pylint: disable=invalid-name
        self.ids.append(self.headers["webhook-id"])
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200 if self.path == "/ok" else 404)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_POST = do_GET

    def log_message(self, *_: Any) -> None:  # pylint: disable=arguments-differ
        pass


class Repairs(Fixture):
    def __init__(self) -> None:
        super().__init__(1, flags=("--worker.http_allow", "127.0.0.1"))
        os.chmod(self.dir, 0o755)
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.url = f"http://127.0.0.1:{server.server_address[1]}"

    def needs(self, name: str) -> str:
        return f"test -e {self.dir / name}"

    def retried(self, job_id: str) -> Any:
        """Returns the finished retry of the job, or None if it has no retry."""
        new = self.client.get(job_id).retried_as
        return self.wait(new) if new else None

    def post(self, path: str, body: dict[str, Any]) -> tuple[int, Any]:
        connection = http.client.HTTPConnection(self.node.address, timeout=60)
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, json.load(response)

    def workflow(self, name: str, *steps: dict[str, Any]) -> None:
        text = json.dumps({"source": name, "schedules": [{"name": name, "cron": "@manual", "steps": steps}]})
        self.cli("schedule", "apply", "-", stdin=text.encode())

    def trigger(self, name: str, *options: str) -> str:
        return str(self.wait(self.cli("schedule", "trigger", name, *options).strip()).id)


def test_dependents(c: checks.Checks, w: Repairs) -> None:
    first, second = (w.run(rpc.shell(w.needs(queue), queue=queue)).id for queue in ("first", "second"))
    direct = w.submit(rpc.noop(after=[first]))
    indirect, both = w.submit(rpc.noop(after=[direct])), w.submit(rpc.noop(after=[first, second]))
    cleanup = w.run(rpc.noop(after=[first], when="DEPENDENCY_RULE_ALL_DONE")).id
    out = w.cli("job", "retry", "--failed", "--queue", "first", "--dry-run")
    c.equal("a dry run lists the dependents, and retries nothing",
            ([line.split()[0] for line in out.splitlines()], w.retried(first)), ([first, direct, indirect], None))
    w.cli("job", "retry", first, "--skip-dependents")
    c.equal("--skip-dependents leaves them cancelled", (w.retried(first).state, w.retried(direct)), (rpc.FAILED, None))
    (w.dir / "first").touch()
    code, _, err = w.cluster.cli("job", "retry", "--failed", "--queue", "first")
    c.equal("the retry of a retry includes the direct and indirect dependents of the first job",
            (code, w.retried(direct).state, w.retried(indirect).state), (0, rpc.COMPLETED, rpc.COMPLETED))
    c.check("a dependent of another failure is reported", f"{both} stays cancelled" in err and not w.retried(both), err)
    c.equal("a dependent that has run is not repeated", w.retried(cleanup), None)
    (w.dir / "second").touch()
    _, response = w.post(f"/v1/jobs/{second}/retry", {})
    c.equal("the other retry includes it, also over HTTP",
            ([d["retry_of"] for d in response["dependents"]], w.retried(both).state), ([both], rpc.COMPLETED))
    c.equal("a repeated call creates nothing", w.post(f"/v1/jobs/{second}/retry", {})[1]["dependents"], [])


def test_many_dependents(c: checks.Checks, w: Repairs) -> None:
    top = w.submit(rpc.noop(delay_ms=3_600_000))
    unwanted = w.submit(rpc.noop(after=[top]))
    w.client.cancel(unwanted)
    last = top
    for _ in range(2):
        _, response = w.post("/v1/jobs/batch", {"jobs": [{"spec": {"noop": {}, "after": [last]}}] * 600})
        last = response["results"][-1]["job_id"]
    w.client.cancel(top)
    w.wait(last)
    out = w.cli("job", "retry", top)
    c.equal("one call retries more jobs than fit into a log entry", out.count("is retried as"), 1201)
    c.equal("the last of them runs", w.retried(last).state, rpc.COMPLETED)
    c.equal("a job that a user has cancelled stays cancelled", w.retried(unwanted), None)


def test_approvals(c: checks.Checks, w: Repairs) -> None:
    w.workflow("guarded", {"name": "ok", "approval": {}},
               {"name": "deploy", "after": "ok", "job": {"shell": "true"}})
    run = w.cli("schedule", "trigger", "guarded").strip()
    other = w.run(rpc.shell(w.needs("other"))).id
    dependent = w.submit(rpc.noop(after=[run, other]))
    w.cli("workflow", "reject", run, "--reason", "not today")
    w.wait(dependent)
    (w.dir / "other").touch()
    code, _, err = w.cluster.cli("job", "retry", run, other)
    c.equal("a retry runs nothing behind a rejected approval",
            (code, [job.id for job in w.client.list(schedule="guarded") if job.retried_as], w.retried(dependent)),
            (1, [], None))
    c.check("and reports the dependent", dependent in err, err)
    code, _, err = w.cluster.cli("job", "retry", "--failed", "--schedule", "guarded")
    c.check("a filter reports the step that it omits", code == 1 and f"workflow rerun {run}" in err, err)


def test_outdated_runs(c: checks.Checks, w: Repairs) -> None:
    runs = {}
    for name in ("covered", "paused", "deleted", "current", "stopped"):
        w.cli("schedule", "create", name, "--cron", "@manual", "--queue", "runs", "--shell", w.needs("runs"),
              *(["--pause-on-failure"] if name == "stopped" else []))
        runs[name] = w.trigger(name)
    runs["own values"] = w.trigger("covered", "--env", "ONLY=7")
    w.cli("schedule", "pause", "paused")
    w.cli("schedule", "delete", "deleted")
    (w.dir / "runs").touch()
    w.trigger("covered")
    for options in (("--dry-run",), ()):
        code, out, err = w.cluster.cli("job", "retry", "--failed", "--queue", "runs", *options)
        c.equal(f"a filter with {options} selects only the current runs, and fails",
                (code, [line.split()[0] for line in out.splitlines()]),
                (1, [runs["current"], runs["stopped"], runs["own values"]]))
        c.check("it lists the others with the remedy", "--all-runs" in err and all(
            f"{runs[name]}: omitted, because its schedule {name} " in err
            for name in ("covered", "paused", "deleted")), err)
    w.cli("job", "retry", runs["deleted"])
    w.cli("job", "retry", "--failed", "--queue", "runs", "--all-runs")
    c.equal("an id or --all-runs retries them", {w.retried(run).state for run in runs.values()}, {rpc.COMPLETED})


def test_time_of_failure(c: checks.Checks, w: Repairs) -> None:
    job = w.run(rpc.shell("false", queue="late", delay_ms=1100))
    between = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(job.created_at_ms // 1000 + 1))
    for command in (("retry", "--failed", "--dry-run"), ("dismiss", "--dry-run"), ("list", "--state", "failed"),
                    ("list", "--group-by", "error")):
        c.equal(f"{command} compares the time of the failure",
                [job.id in w.cli("job", *command, "--queue", "late", bound, between)
                 for bound in ("--since", "--until")], [True, False])
    c.check("a list of all jobs compares the time of the submit",
            job.id in w.cli("job", "list", "--queue", "late", "--until", between))


def test_webhook_ids(c: checks.Checks, w: Repairs) -> None:
    job = first = w.wait(w.cli("job", "submit", "--http", f"{w.url}/charge").strip()).id
    for _ in range(2):
        w.cli("job", "retry", job)
        job = w.retried(job).id
    c.equal("manual retries keep the id", Receiver.ids, Receiver.ids[:1] * 3)
    c.equal("it names the first job", w.client.get(Receiver.ids[0]).id, first)

    def rerun(path: str, *options: str) -> None:
        w.workflow("calls", {"name": "call", "job": {"http": w.url + path}})
        w.cli("workflow", "rerun", "calls", "--current", *options)
        w.cluster.cli("workflow", "follow", "calls")

    Receiver.ids.clear()
    w.workflow("calls", {"name": "call", "job": {"http": f"{w.url}/a"}})
    w.trigger("calls")
    for path in ("/a", "/b", "/b", "/ok"):
        rerun(path)
    rerun("/ok", "--from", "call")
    c.equal("a rerun keeps the id, unless the request has changed or had completed",
            [Receiver.ids.index(x) for x in Receiver.ids], [0, 0, 2, 2, 4, 5])
    Receiver.ids.clear()
    w.workflow("items", {"name": "list", "job": {"shell": 'echo [1,2] >"$CHRONOS_RESULT"'}},
               {"name": "call", "for_each": "list", "after": "list",
                "job": {"http": f"{w.url}/item", "http_send_inputs": True}})
    w.cluster.cli("workflow", "follow", w.trigger("items"))
    w.cli("workflow", "rerun", "items")
    w.cluster.cli("workflow", "follow", "items")
    c.equal("so does each item", sorted(map(Receiver.ids.count, set(Receiver.ids))), [2, 2])


def test_run_ids(c: checks.Checks, w: Repairs) -> None:
    w.workflow("ci", {"name": "build", "job": {"shell": "true"}},
               {"name": "test", "after": "build", "job": {"shell": "false"}})
    run = w.trigger("ci")
    c.equal("job wait means the run, unless it selects the first step",
            [w.cluster.cli("job", "wait", run, *options)[0] for options in ((), ("--first-step",))], [1, 0])
    c.equal("so does --after", [w.wait(w.cli("job", "submit", "--after", run, *options, "--", "true").strip()).state
                                for options in ((), ("--first-step",))], [rpc.CANCELLED, rpc.COMPLETED])
    _, response = w.post("/v1/jobs/batch", {"jobs": [{"spec": {"noop": {}}},
                                                     {"spec": {"noop": {}, "after": [run, "#0"]}}]})
    job = w.wait(response["results"][1]["job_id"])
    c.equal("and a bulk submit", (job.state, list(job.spec.after_run)), (rpc.CANCELLED, [run]))
    w.workflow("pair", *({"name": name, "job": {"shell": "true", "queue": "pair", "require": "absent=yes"}}
                         for name in ("left", "right")))
    run = w.cli("schedule", "trigger", "pair").strip()
    advice = f"chronos workflow cancel {run}"
    c.check("job cancel reports that the other steps continue", advice in w.cluster.cli("job", "cancel", run)[2])
    w.cli("workflow", "cancel", run)
    c.check("but not for a finished run", advice not in w.cluster.cli("job", "cancel", run)[2])


def test_unique_keys(c: checks.Checks, w: Repairs) -> None:
    for rule in ("existing", "replace"):
        submit = ("job", "submit", "--unique", rule, "--unique-conflict", rule)
        holder = w.cli(*submit, "--task", "invoice").strip()
        for other in (("--task", "ship"), ("--task", "invoice", "--queue", "other"), ("--", "true")):
            code, _, err = w.cluster.cli(*submit, *other)
            c.check(f"with {rule}, {other} is rejected, and the holder stays",
                    code != 0 and f"job {holder} holds" in err and w.client.get(holder).state == rpc.PENDING, err)
        c.equal("the same task is accepted", w.cli(*submit, "--task", "invoice").strip() == holder, rule == "existing")


def test_zero_retries(c: checks.Checks, w: Repairs) -> None:
    def submit(retry: dict[str, int]) -> tuple[int, Any]:
        return w.post("/v1/jobs?wait=20s", {"spec": {"shell": "false", "retry": retry}})

    c.equal("0 retries means one attempt", submit({"times": 0})[1]["job"]["attempt"], 1)
    status, problem = submit({"times": 0, "delay_ms": 1})
    c.check("0 beside another field is rejected", status == 400 and "spec.retry.times" in problem["detail"], problem)
    job = submit({"delay_ms": 1})[1]["job"]
    c.equal("a response has the effective number", (job["attempt"], job["spec"]["retry"]["times"]), (3, 2))


if __name__ == "__main__":
    checks.run(*checks.bind(Repairs(), test_dependents, test_many_dependents, test_approvals, test_outdated_runs,
                            test_time_of_failure, test_webhook_ids, test_run_ids, test_unique_keys, test_zero_retries))
