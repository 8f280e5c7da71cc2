#!/usr/bin/env tools/python
"""The pause of one task, and the jobs that wait for a job.

Goal: no kind of job of a paused task starts, the other tasks of its queue continue, each view names the pause, and it
survives the loss of the leader. Method: three real nodes with authentication, and a worker that the test drives. A job
of another task that is submitted later and is assigned first shows that the earlier jobs were passed over.
"""
import json
import pathlib
from typing import Any

from tests.system.lib import checks
from tests.system.lib.checks import Checks
from tests.system.lib.task_worker import TaskWorker, post
from tests.system.lib.teams import Teams

WAIT_S = 60
SEND = "billing", "--task", "send_invoice"
WORKFLOW = """\
schedules:
  - name: flow
    cron: "@manual"
    steps:
      - name: send
        job: {task: send_invoice, queue: billing}
"""


def submit(w: Teams, task: str, *options: str) -> str:
    return w.must("job", "submit", "--queue", "billing", "--task", task, *options)


def worker(w: Teams, token: str) -> TaskWorker:
    return TaskWorker(w.cluster.leader(WAIT_S).address, ["send_invoice", "charge_card"], token, slots=20)


def queue(w: Teams) -> Any:
    return w.read("queue", "get", "billing")["queue"]


def passes_over(c: Checks, w: Teams, app: TaskWorker, name: str) -> None:
    charge = submit(w, "charge_card")
    c.equal(name, (app.finish("COMPLETED")["attempt"]["job_id"], app.received), (charge, []))
    w.finish(charge)


def test_names(c: Checks, w: Teams) -> None:
    code, _, err = w.attempt("queue", "pause", "billing", "--task", "sned_invoice", "--force")
    c.check("an unknown task is paused with a warning", code == 0 and "no unfinished or recent jobs" in err, err)
    first, second = (w.attempt("queue", "resume", "billing", "--task", "sned_invoice")[2] for _ in range(2))
    c.check("only a needless resumption has a warning", "check both" not in first and "was not paused" in second)
    w.rejects(c, "--task", "queue", "pause", "billing", "--task", "")
    w.rejects(c, "--task", "queue", "pause", *SEND, "--task", "charge_card")
    status, _ = post(w.cluster.leader(WAIT_S).address, "queues/billing/pause", {"task": "send_invoice"}, w.admin)
    c.equal("the route for the whole queue rejects a task", (status, queue(w)["paused"]), (400, False))


def test_permissions(c: Checks, w: Teams) -> None:
    team = w.token("team", "operator", "--queue", "mail")
    w.rejects(c, "operator", "queue", "pause", *SEND, token=w.token("app", "submitter"))
    w.rejects(c, "billing", "queue", "pause", *SEND, token=team)
    w.rejects(c, "billing", "queue", "resume", *SEND, token=team)
    for verb in ("pause", "resume"):
        w.must("queue", verb, "mail", "--task", "greet", token=team)
    entries = [x for x in map(json.loads, w.must("audit", "-o", "json").splitlines()) if x["object"] == "mail"]
    c.equal("the audit trail names the task", sorted((x["method"], x["name"], x["detail"]) for x in entries),
            [("PauseTask", "team", "greet"), ("ResumeTask", "team", "greet")])


def test_pause(c: Checks, w: Teams) -> None:
    token = w.token("worker", "worker")
    with worker(w, token) as app:
        retried = submit(w, "send_invoice", "--retry", "1", "--retry-delay", "1h")
        running = app.take()
        code, _, err = w.attempt("queue", "pause", *SEND, "--until", "2h", "--reason", "bad template")
        c.equal("a known task is paused without a warning", (code, err), (0, ""))
        app.report([running], "FAILED")
        checks.wait_for(lambda: w.state(retried) == "PENDING", WAIT_S)
        why = w.must("why", retried)
        c.check("why states the retry and the pause", "will be retried" in why and "is paused" in why, why)
        c.check("run-now reports the pause", "is paused" in w.attempt("job", "run-now", retried)[2])
        plain = submit(w, "send_invoice")
        batch = w.must("job", "submit", "--queue", "billing", "--batch")
        submit(w, "send_invoice", "--in", batch)
        path = pathlib.Path(w.cluster.directory, "flow.yaml")
        path.write_text(WORKFLOW, "ascii")
        w.must("schedule", "apply", "--source=test", "-f", str(path))
        w.must("schedule", "trigger", "flow")
        passes_over(c, w, app, "a retry, a job, a member and a step wait, and the other task runs")
        elsewhere = w.must("job", "submit", "--task", "send_invoice")
        c.equal("the task runs in another queue", app.finish("COMPLETED")["attempt"]["job_id"], elsewhere)

    why, shown = w.must("why", plain), w.must("queue", "get", "billing")
    for text in ("task send_invoice is paused in queue billing", "The pause ends at", "bad template",
                 "chronos queue resume billing --task send_invoice"):
        c.check(f"why shows: {text}", text in why, why)
    target = w.read("why", plain)["actions"][0]["target"]
    c.equal("the action names the task", (target["kind"], target["id"], target["queue"]),
            ("task", "send_invoice", "billing"))
    c.check("the queue shows the pause", "partly paused" in shown and "bad template" in shown, shown)
    c.equal("paused jobs are no demand", int(queue(w)["demand"]), 0)

    w.must("queue", "set", "billing", "--max-running", "none")
    w.must("queue", "pause", "billing")
    w.must("queue", "resume", "billing")
    leader = w.cluster.leader(WAIT_S)
    leader.kill()
    c.require("a new leader is elected", w.cluster.leader(WAIT_S, other_than=leader))
    leader.start()
    checks.wait_for(lambda: w.attempt("why", plain)[0] == 0, WAIT_S)
    with worker(w, token) as app:
        passes_over(c, w, app, "the pause outlasts changes of the queue and a failover")
        # On a slow machine, the end can have passed when the request arrives.
        checks.wait_for(lambda: w.attempt("queue", "pause", *SEND, "--until", "2s", "--shorten")[0] == 0, WAIT_S)
        started = [app.finish("COMPLETED")["attempt"]["job_id"] for _ in range(4)]
        c.equal("the jobs start in order at the end of the pause", started, sorted(started))
    c.equal("the pause is gone", queue(w)["paused_tasks"], 0)


def test_waiting_jobs(c: Checks, w: Teams) -> None:
    ordered = "--unique", "account", "--unique-conflict", "wait"
    head, second, third = (submit(w, "nobody", *ordered) for _ in range(3))
    dependent = w.must("job", "submit", "--queue", "secret", "--task", "nobody", "--after", head)
    why = w.must("why", head)
    listed = f"It blocks 3 jobs: {dependent} (dependent), {second} (same unique key), {third} (same unique key)"
    c.check("why lists the waiting jobs", listed in why, why)
    c.equal("a waiting job blocks the later ones", w.read("why", second)["waiting_job_ids"], [third])
    c.equal("a scoped token sees no job of another queue",
            w.read("why", head, token=w.token("viewer", "viewer", "--queue", "billing"))["waiting_job_ids"],
            ["(hidden)", second, third])
    w.must("job", "cancel", head)
    c.equal("a finished job blocks none", w.read("why", head)["waiting_job_count"], 0)


if __name__ == "__main__":
    teams = Teams(3, workers=False)
    teams.cluster.token = teams.admin
    for node in teams.cluster.nodes:
        node.forget_client()
    checks.run(*checks.bind(teams, test_names, test_permissions, test_pause, test_waiting_jobs),
               on_failure=teams.cluster.print_logs)
