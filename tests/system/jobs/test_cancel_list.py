#!/usr/bin/env tools/python
"""The cancellation of several jobs by id.

Goal: no client starts a job that it was asked to cancel, also with a scoped token. Method: the jobs share an
ordered key whose holder is delayed, so each would start as soon as the older ones are gone.
"""
import json
import subprocess
import sys
from typing import Callable

from tests.system.lib import checks, node_sdk
from tests.system.lib.checks import Checks
from tests.system.lib.cluster import ROOT
from tests.system.lib.task_worker import post
from tests.system.lib.teams import Teams

sys.path.insert(0, str(ROOT / "sdk/python"))
import chronos_tasks  # noqa: E402
from chronos_tasks import testing  # noqa: E402

SCRIPT = f"""
import {{ Client }} from '{node_sdk.SDK}/dist/index.mjs';
const [address, token, ...ids] = process.argv.slice(1);
console.log(JSON.stringify(await new Client({{ address, token }}).cancelMany(ids)));
"""


def chain(w: Teams, key: str, queue: str = "default") -> list[str]:
    options = "job", "submit", "--queue", queue, "--unique", key, "--unique-conflict", "wait"
    return [w.must(*options, *more, "--", "true") for more in (("--delay", "1h"), (), ())]


def check_none_started(c: Checks, w: Teams, name: str, ids: list[str]) -> None:
    jobs = [w.read("job", "get", job_id) for job_id in ids]
    c.equal(f"{name}: the jobs are cancelled without an attempt", [(job["state"], job["attempt"]) for job in jobs],
            [("JOB_STATE_CANCELLED", 0)] * len(ids))


def cancellations(w: Teams) -> list[str]:
    return [line for line in w.must("audit").splitlines() if "cancel" in line.lower()]


def test_cli(c: Checks, w: Teams) -> None:
    ids = chain(w, "cli")
    c.equal("the output has the order of the arguments", w.must("job", "cancel", *ids).splitlines(),
            [f"{job_id}  Cancelled" for job_id in ids])
    check_none_started(c, w, "CLI", ids)
    c.equal("the audit trail has one record", len(cancellations(w)), 1)
    finished = w.must("job", "submit", "--", "true")
    w.finish(finished)
    for bad, code, text in (finished, 1, "already finished"), ("j3999", 3, "j3999"), ("j1", 3, "chronos job list"):
        ids = chain(w, bad)
        got, _, err = w.attempt("job", "cancel", ids[0], bad, *ids[1:])
        c.check(f"the id {bad} is reported", got == code and text in err, f"{got} {err}")
        check_none_started(c, w, f"CLI with {bad}", ids)


def test_scoped_token(c: Checks, w: Teams) -> None:
    token = w.token("team", "submitter", "--queue", "team")
    own, other = chain(w, "own", "team"), chain(w, "other")
    running = w.must("job", "submit", "--queue", "team", "--", "sleep", "600")
    checks.wait_for(lambda: w.state(running) == "RUNNING", 30)
    status, body = post(w.node.address, "jobs/cancel-list", {"job_ids": [*own, *other, own[0], running]}, token)
    c.equal("the response lists each unfinished job in scope once",
            (status, body["pending_job_ids"], body["running_job_ids"]), (200, own[::-1], [running]))
    check_none_started(c, w, "HTTP", own)
    c.equal("the other jobs remain", {w.state(job_id) for job_id in other}, {"PENDING"})
    for ids in [], [own[0]] * 1001, ["x"]:
        status, _ = post(w.node.address, "jobs/cancel-list", {"job_ids": ids}, token)
        c.equal(f"a list of {len(ids)} ids such as {ids[:1]} is rejected", status, 400)


def test_sdks(c: Checks, w: Teams) -> None:
    def python(ids: list[str]) -> list[str]:
        with chronos_tasks.Client(w.node.address, token=w.admin) as client:
            return client.cancel_many(ids)

    def typescript(ids: list[str]) -> list[str]:
        command = ["node", "--input-type=module", "-e", SCRIPT, w.node.address, w.admin, *ids]
        return json.loads(subprocess.check_output(command))

    node_sdk.build()
    finished = w.must("job", "submit", "--", "true")
    w.finish(finished)
    cancel: Callable[[list[str]], list[str]]
    for cancel in python, typescript:
        name = cancel.__name__
        ids, before = chain(w, name), len(cancellations(w))
        c.equal(f"{name}: the result", cancel(ids), ids)
        c.equal(f"{name}: the audit records", len(cancellations(w)) - before, 1)
        c.equal(f"{name}: a repeated call", cancel([finished, "j3999", *ids]), ids)
        check_none_started(c, w, name, ids)


def test_eager(c: Checks, _: Teams) -> None:
    app = chronos_tasks.App("shop")
    task = app.task("step")(lambda: None)
    with testing.eager(app):
        job = app.client.submit(task.request())
        c.equal("eager() omits a job that has run", app.client.cancel_many([job.id]), [])
    try:
        task.delay()
        c.check("Celery's delay() is rejected", False)
    except AttributeError as error:
        c.check("Celery's delay() gets a hint", "use task.submit(" in str(error), error)


if __name__ == "__main__":
    teams = Teams(1)
    checks.run(*checks.bind(teams, test_cli, test_scoped_token, test_sdks, test_eager),
               on_failure=teams.cluster.print_logs)
