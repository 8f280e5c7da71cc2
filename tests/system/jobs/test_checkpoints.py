#!/usr/bin/env tools/python
"""The checkpoints of tasks, without an SDK.

Goal: saves, their errors and every way to run a job again behave as docs/reference/checkpoints.md describes, and an
acknowledged save survives the loss of its worker, a failover, a restart and a restore.
Method: the test is the worker of a real cluster, and uses the CLI as an operator would.
"""
import concurrent.futures
import json
import pathlib
import re
import subprocess
from typing import Any

from tests.system.lib import checks, processes
from tests.system.lib.checks import Checks
from tests.system.lib.cluster import BIN, FEATURE_LEVEL, Cluster, cli
from tests.system.lib.task_worker import TaskWorker, post

Json = dict[str, Any]
FLAGS = ("--worker.lease", "3s", "--worker.heartbeat_interval", "500ms")
LIMIT = 65536


def call(w: Cluster, method: str, **body: Any) -> Json:
    status, response = post(w.live()[0].address, method, body, w.token)
    if status >= 300:
        raise checks.Abort(f"{method}: {response}")
    return dict(response)


def submit(w: Cluster, task: str, **fields: Any) -> str:
    return str(call(w, "SubmitJob", spec={"task": {"name": task}, **fields})["job_id"])


def worker_of(w: Cluster, task: str, **fields: Any) -> TaskWorker:
    return TaskWorker(w.live()[-1].address, [task], **fields)


def save_of(assignment: Json, number: int, value: Any = None, **checkpoint: Any) -> Json:
    return {"attempt": assignment["attempt"], "outcome": "ATTEMPT_OUTCOME_SAVED", "save_number": number,
            "checkpoint": {"value": value, **checkpoint}}


def save(worker: TaskWorker, assignment: Json, number: int, value: Any = None, **checkpoint: Any) -> str:
    """Returns "stale", the error, or "" if the save was acknowledged."""
    result = worker.send(reports=[save_of(assignment, number, value, **checkpoint)])[0]
    return "stale" if result["stale"] else str(result["error"])


def value_of(job_or_assignment: Json) -> Any:
    return (job_or_assignment.get("checkpoint") or {}).get("value")


def stored(w: Cluster, job_id: str) -> Any:
    return value_of(call(w, "GetJob", job_id=job_id)["job"])


def fail_after(worker: TaskWorker, value: Any) -> Any:
    """Fails the next assignment after saving `value`. Returns the value that it has received."""
    assignment = worker.take()
    if problem := save(worker, assignment, 1, value):
        raise checks.Abort(f"save: {problem}")
    worker.report([assignment], "FAILED", message="no space")
    return value_of(assignment)


def test_saves(c: Checks, w: Cluster) -> None:
    stages = [{"name": "download", "result": {"id": 2 ** 70}}, {"name": "check", "result": None}]
    job_id = submit(w, "saves", retry={"times": 1, "delay_ms": 1})
    with worker_of(w, "saves") as worker:
        first = worker.take()
        c.equal("the first attempt has no checkpoint", first.get("checkpoint"), None)
        c.equal("a save is acknowledged", save(worker, first, 2, {"row": 2}, stages=stages), "")
        c.equal("a delayed save changes nothing", (save(worker, first, 1, "old"), stored(w, job_id)), ("", {"row": 2}))
        shown = " ".join(w.must("job", "get", job_id).split())
        c.check("job get shows the value and the stages",
                f'Saved value {{"row":2}} Stages done download: {{"id":{2 ** 70}}} check' in shown, shown)
        c.equal("a list omits it", call(w, "ListJobs", task="saves")["jobs"][0].get("checkpoint"), None)
        worker.report([first], "FAILED")
        second = worker.take()
        c.equal("the retry receives it", second["checkpoint"], {"value": {"row": 2}, "stages": stages, "saves": 0})
        c.equal("the first attempt is fenced", (save(worker, first, 3, "late"), stored(w, job_id)),
                ("stale", {"row": 2}))
        with worker_of(w, "other") as other:
            c.equal("so is another worker", save(other, second, 1, "foreign"), "stale")
        c.equal("numbers restart in each attempt", (save(worker, second, 1, 3), stored(w, job_id)), ("", 3))
        c.equal("an empty save clears it", (save(worker, second, 2), stored(w, job_id)), ("", None))
        save(worker, second, 3, 4)
        worker.report([second], "COMPLETED")
        c.equal("a completed job has none", stored(w, job_id), None)


def test_stage_times(c: Checks, w: Cluster) -> None:
    job_id = submit(w, "times", retry={"times": 1, "delay_ms": 1})
    stages = [{"name": "download", "result": 1, "duration_ms": 61000}, {"name": "check", "result": None}]

    def report(**fields: Any) -> None:
        post(worker.address, "workers/report",
             {"cursor": worker.request["cursor"], "running": [{"attempt": a["attempt"], **fields}]})

    def jobs() -> list[Json]:
        return [post(node.address, "GetJob", {"job_id": job_id}, w.token)[1]["job"] for node in w.live()]

    def shown() -> str:
        return " ".join(w.must("job", "get", job_id).split())

    with worker_of(w, "times") as worker:
        a = worker.take()
        save(worker, a, 1, stages=stages)
        report(stage={"name": "embed", "elapsed_ms": 7200000, "others": 2})
        c.check("every node shows the stage",
                checks.poll_for(lambda: all(job.get("running_stage") for job in jobs()), 30), jobs())
        c.check("its time continues from the report",
                all(7200000 <= job["running_stage"]["elapsed_ms"] < 7800000 for job in jobs()), jobs())
        c.check("a stage is not progress", not any(job.get("progress") for job in jobs()), jobs())
        report(progress={"text": "row 5"})
        c.check("job get shows the durations and the running stage, which progress does not clear",
                re.search(r"download \(1m01s\): 1 check Running stage embed \(for 2h0.m\), and 2 more", shown()),
                shown())
        report(stage={})
        c.check("an empty name clears the stage",
                checks.poll_for(lambda: not any(job.get("running_stage") for job in jobs()), 30), jobs())
        report(stage={"name": "check"})
        c.check("every node shows the next stage",
                checks.poll_for(lambda: all(job.get("running_stage") for job in jobs()), 30), jobs())
        c.check("job get does not show a finished stage as running", "Running stage" not in shown(), shown())
        worker.report([a], "FAILED")
        a = worker.take()
        c.equal("the retry receives the durations", a["checkpoint"]["stages"], stages)
        c.check("and has no running stage", not any(job.get("running_stage") for job in jobs()), jobs())
        largest = [{"name": f"{i:03}", "result": "x" * (60 if i < 875 else 1), "duration_ms": 2 ** 32 - 1}
                   for i in range(1000)]
        largest[0]["result"] = "x" * (60 + LIMIT - 875 * 65 - 125 * 6)
        c.equal("durations do not count toward the limit", save(worker, a, 1, stages=largest), "")
        worker.report([a], "COMPLETED")


def test_errors(c: Checks, w: Cluster) -> None:
    job_id = submit(w, "errors")
    with worker_of(w, "errors") as worker:
        a = worker.take()
        largest = "x" * (LIMIT - 2)
        c.equal("64 KiB fit", save(worker, a, 1, largest), "")
        for error, number, value, stages in (
                (f"checkpoint: has {LIMIT + 1} bytes, but the limit is {LIMIT}", 2, largest + "x", []),
                (f"checkpoint: has {LIMIT + 3} bytes", 2, largest, [{"name": "ab", "result": 1}]),
                ("checkpoint.stages[0].name: is missing", 2, 1, [{}]),
                ("checkpoint.stages[0].name: must be at most 128 bytes", 2, 1, [{"name": "n" * 129}]),
                ("checkpoint.stages: must have", 2, 1, [{"name": str(i)} for i in range(1001)]),
                ("save_number: is required", 0, 1, [])):
            got = save(worker, a, number, value, stages=stages)
            c.check(f"{error}, and the previous value stays", got.startswith(error) and stored(w, job_id) == largest,
                    got)
        body = {"cursor": worker.request["cursor"], "reports": [save_of(a, 2, largest * 2), save_of(a, 3, "next")]}
        results = post(worker.address, "workers/report", body, headers={"Prefer": "return=minimal"})[1]["results"]
        c.equal("a minimal response has the error, which affects no other report",
                ([bool(r.get("error")) for r in results], stored(w, job_id)), ([True, False], "next"))
        body["reports"] = [save_of(a, 4, 1) | {"outcome": "ATTEMPT_OUTCOME_FAILED"}]
        status, problem = post(worker.address, "workers/report", body)
        c.check("another outcome cannot save", status == 400 and "reports[0].checkpoint" in problem["detail"], problem)
        worker.report([a], "COMPLETED")


def test_drain(c: Checks, w: Cluster) -> None:
    w.must("queue", "set", "single", "--max-running", "1", "--breaker", "1")
    job_id = submit(w, "drain", queue="single", max_attempts=1, unique={"key": "drain"})
    for number in 1, 2, 3:
        with worker_of(w, "drain") as worker:
            a = worker.take()
            c.equal(f"worker {number} resumes a job that may start once",
                    (value_of(a), a["failures"], a["at_most_once"]), (number - 1 or None, 0, True))
            worker.poll(draining=True, no_wait=True)
            worker.request["draining"] = True
            save(worker, a, 1, number)
            worker.report([a], "SNOOZED", message="its worker is draining")
    c.equal("the job has kept its unique key", submit(w, "drain", queue="single", unique={"key": "drain"}), job_id)
    with worker_of(w, "drain") as worker:
        worker.finish("RELEASED")
    job = call(w, "GetJob", job_id=job_id)["job"]
    c.equal("a forced stop fails it, and keeps the checkpoint", (job["state"], value_of(job)), ("JOB_STATE_FAILED", 3))


def test_operator_drain(c: Checks) -> None:
    w = Cluster(1, flags=("--worker.lease", "150s", "--worker.heartbeat_interval", "50s"), workers=False)
    returned, late = submit(w, "drained"), submit(w, "drained", max_attempts=1)
    with worker_of(w, "drained", slots=2) as worker, concurrent.futures.ThreadPoolExecutor() as threads:
        taken = {a["attempt"]["job_id"]: a for a in (worker.take(), worker.take())}
        w.must("cluster", "drain", "1")
        worker.poll(no_wait=True)
        c.equal("the drain of a node does not apply to a polling worker", worker.drained, False)
        w.must("cluster", "undrain", "1")

        poll = threads.submit(worker.poll)
        errors = pathlib.Path(w.directory, "drain.log")
        with errors.open("w", encoding="utf-8") as log:
            command = processes.start([BIN, "worker", "drain", worker.id, "--timeout", "100ms", "--wait"],
                                      env={"CHRONOS_ADDRESS": w.addresses}, stdout=subprocess.PIPE, stderr=log,
                                      text=True)
        poll.result(25)
        c.equal("a drain ends a waiting poll", worker.drained, True)
        checks.wait_for(lambda: "timeout has expired" in errors.read_text(encoding="utf-8"), 25)
        c.equal("why describes each task", [(
            "The drain does not stop the task" in text, "requeued before its next stage" in text)
            for text in (" ".join(w.cli("why", job_id)[1].split()) for job_id in (returned, late))],
            [(True, True), (True, False)])
        worker.report([taken[returned]], "SNOOZED")
        worker.report([taken[late]], "COMPLETED")
        c.equal("later responses repeat the drain", worker.drained, True)
        c.equal("the command reports each task, and succeeds",
                (sorted(command.communicate(timeout=60)[0].splitlines()[1:]), command.returncode),
                (["0 of 2 jobs finished before the drain timeout.",
                  f"{returned} requeued by its worker; waiting for a worker",
                  f"{late} Completed after the drain timeout"], 0))
        text = errors.read_text(encoding="utf-8")
        c.check("it announces no stop", "does not stop tasks" in text and "be stopped" not in text, text)

        w.must("job", "cancel", returned)
        w.must("worker", "undrain", worker.id)
        threads.submit(worker.poll).result(25)
        c.equal("a poll does not wait if the drain has ended since its cursor", worker.drained, False)

        stopped = submit(w, "drained")
        attempt = worker.take()
        with errors.open("w", encoding="utf-8") as log:
            command = processes.start([BIN, "worker", "drain", worker.id, "--timeout", "100ms", "--wait"],
                                      env={"CHRONOS_ADDRESS": w.addresses}, stdout=subprocess.PIPE, stderr=log,
                                      text=True)
        checks.wait_for(lambda: "timeout has expired" in errors.read_text(encoding="utf-8"), 25)
        worker.report([attempt], "RELEASED", started=True)
        c.equal("a task that its worker interrupts counts as stopped",
                (command.communicate(timeout=60)[0].splitlines()[-1], command.returncode),
                ("0 of 1 jobs finished before the drain timeout.", 1))
        w.must("job", "cancel", stopped)


def test_retries(c: Checks, w: Cluster) -> None:
    first = submit(w, "retries")
    with worker_of(w, "retries") as worker:
        a = worker.take()
        w.must("job", "cancel", first)
        c.equal("a handler can save while it is being cancelled", save(worker, a, 1, 1), "")
        worker.report([a], "CANCELLED")
        second = w.must("job", "retry", first).split()[-1]
        c.equal("a retry resumes", fail_after(worker, 2), 1)
        c.equal("each job keeps its own checkpoint", [stored(w, first), stored(w, second)], [1, 2])
        w.must("job", "retry", second, "--from-start")
        c.equal("--from-start starts over", fail_after(worker, 3), None)
        w.must("job", "retry", "--failed", "--task", "retries")
        c.equal("a filter resumes", fail_after(worker, 4), 3)
        w.must("job", "retry", "--failed", "--task", "retries", "--from-start")
        c.equal("or starts over", fail_after(worker, 5), None)
    details = [r["detail"] for r in call(w, "ListAudit")["entries"] if r["object"] in (first, second)]
    c.equal("the audit trail records the choice", details.count("from the start"), 1)


def test_batch(c: Checks, w: Cluster) -> None:
    batch = w.must("job", "submit", "--batch").strip()
    member = submit(w, "member", in_batch=batch)
    with worker_of(w, "member") as worker:
        fail_after(worker, 1)
        w.must("job", "retry", member)
        c.equal("a member of an open batch resumes", fail_after(worker, 2), 1)
        w.must("job", "close", batch)
        for flags, expected in ((), 2), (("--from-start",), None):
            w.cli("job", "wait", batch)
            old, batch = batch, w.must("job", "reopen", batch, *flags).split()[-1]
            code, out, err = w.cli("job", "retry", old, "--from-start")
            c.equal("--from-start returns only a batch that has started over", (code == 0, batch in out + err),
                    (bool(flags), True))
            c.equal(f"the member of a batch that is reopened with {flags}", fail_after(worker, 3), expected)


def retry(w: Cluster, job_id: str) -> str:
    return w.must("job", "retry", job_id).split()[-1]


def test_existing_retry(c: Checks, w: Cluster) -> None:
    first = submit(w, "existing")
    with worker_of(w, "existing") as worker:
        fail_after(worker, 1)
        second = retry(w, first)
        code, _, err = w.cli("job", "retry", first, "--from-start")
        c.check("--from-start does not return a retry that resumes", code != 0 and f"retried as {second}" in err, err)
        c.equal("a plain retry returns it", retry(w, first), second)
        c.equal("that retry resumes", fail_after(worker, 2), 1)
        third = w.must("job", "retry", second, "--from-start").split()[-1]
        c.equal("the remedy starts over", fail_after(worker, 3), None)
        code, out, err = w.cli("job", "retry", second, "--from-start")
        if FEATURE_LEVEL >= 10:
            c.equal("and can be repeated", (code, out.split()[-1:]), (0, [third]))
        else:  # A job does not record that it has started over.
            c.check("and a repetition names that retry", code != 0 and f"retried as {third}" in err, err)
    plain = submit(w, "nobody")
    w.must("job", "cancel", plain)
    again = retry(w, plain)
    c.equal("a job without earlier work has only one kind of retry",
            w.must("job", "retry", plain, "--from-start").split()[-1], again)
    w.must("job", "cancel", again)


def test_upstream_retry(c: Checks, w: Cluster) -> None:
    upstream = submit(w, "up", queue="inputs")
    job_id = submit(w, "down", queue="inputs", after=[upstream], when="DEPENDENCY_RULE_ALL_DONE",
                    retry={"times": 1, "delay_ms": 1})
    with worker_of(w, "up") as up, worker_of(w, "down") as down:
        up.finish("FAILED")
        first = down.take()
        save(down, first, 1, 1)
        retry(w, upstream)
        up.finish("FAILED")
        down.report([first], "FAILED")
        second = down.finish("FAILED")
        c.equal("an automatic retry keeps its upstream job, and resumes",
                (second["upstream_failures"], value_of(second)), (first["upstream_failures"], 1))
        job_id = retry(w, job_id)
        c.equal("a manual retry after that of its upstream job starts over", fail_after(down, 2), None)
        down.finish("FAILED")
        retry(w, job_id)
        c.equal("with the same upstream job, it resumes", fail_after(down, 3), 2)
        down.finish("FAILED")
        w.must("job", "retry", "--failed", "--queue", "inputs")
        up.finish("COMPLETED", result=7)
        last = down.finish("COMPLETED")
        c.equal("a filter that retries both starts it over", (list(last["inputs"].values()), value_of(last)),
                ([7], None))


def test_callback(c: Checks, w: Cluster) -> None:
    batch = w.must("job", "submit", "--batch").strip()
    submit(w, "part", in_batch=batch)
    callback = submit(w, "callback", after=[batch], when="DEPENDENCY_RULE_ALL_DONE")
    w.must("job", "close", batch)
    with worker_of(w, "part") as part, worker_of(w, "callback") as worker:
        part.finish("FAILED")
        fail_after(worker, 1)
        callback = retry(w, callback)
        c.equal("a callback resumes", fail_after(worker, 2), 1)
        w.must("job", "reopen", batch)
        part.finish("COMPLETED")
        retry(w, callback)
        c.equal("unless its batch was reopened", fail_after(worker, 3), None)


def test_late_upstream(c: Checks, w: Cluster) -> None:
    upstream = [submit(w, "early"), submit(w, "late"), submit(w, "late")]
    job_id = submit(w, "handler", after=upstream, when="DEPENDENCY_RULE_ANY_FAILED", retry={"times": 3, "delay_ms": 1})
    with worker_of(w, "early") as early, worker_of(w, "late") as late, worker_of(w, "handler") as worker:
        early.finish("FAILED")
        fail_after(worker, 1)
        second = worker.take()
        c.equal("a failure handler resumes while its other upstream jobs are unfinished", value_of(second), 1)
        late.finish("COMPLETED")
        save(worker, second, 1, 2)
        worker.report([second], "FAILED")
        c.equal("it starts over when one has finished, even before its last save", fail_after(worker, 3), None)
        c.equal("and then resumes again", fail_after(worker, 4), 3)
        late.finish("FAILED")
        retry(w, job_id)
        c.equal("so does its manual retry", value_of(worker.finish("COMPLETED")), None)


def test_changed_rerun(c: Checks, w: Cluster) -> None:
    def define(method: str, when: str) -> None:
        call(w, method, spec={"name": "needed", "cron": ["@manual"], "steps": [
            {"name": "first", "job": {"task": {"name": "needed"}}},
            {"name": "second", "job": {"task": {"name": "needed"}}, "after": ["first"],
             "when": f"DEPENDENCY_RULE_{when}"},
            {"name": "last", "job": {"task": {"name": "needed"}}, "after": ["second"],
             "when": "DEPENDENCY_RULE_ALL_DONE"}]})

    define("CreateSchedule", "ANY_FAILED")
    w.must("schedule", "trigger", "needed")
    with worker_of(w, "needed") as worker:
        worker.finish("COMPLETED")
        fail_after(worker, 1)
        w.must("workflow", "rerun", "needed")
        c.equal("a step resumes if its upstream step is skipped again", fail_after(worker, 2), 1)
        define("UpdateSchedule", "ALL_DONE")
        w.must("workflow", "rerun", "needed", "--current")
        worker.finish("COMPLETED")
        c.equal("it starts over if that step runs", fail_after(worker, 3), None)


def test_workflow(c: Checks, w: Cluster) -> None:
    def define(method: str, name: str, argument: int, for_each: str, *after: str) -> None:
        step = {"name": "load", "job": {"task": {"name": "step", "input": argument}}, "for_each": for_each,
                "after": after}
        plan = [{"name": n, "job": {"task": {"name": "step"}}} for n in ("plan", "other")]
        call(w, method, spec={"name": name, "cron": ["@manual"], "steps": [*plan, step]})

    def rerun(name: str, *flags: str) -> None:
        checks.wait_for(lambda: w.cli("workflow", "rerun", name, *flags)[0] == 0, 60, 0.2)

    with worker_of(w, "step") as worker:
        for name, for_each in ("step", ""), ("item", "plan"):
            define("CreateSchedule", name, 1, for_each, "plan")
            w.must("schedule", "trigger", name)
            for _ in "plan", "other":
                worker.finish("COMPLETED", result=["a"])
            fail_after(worker, 1)
            rerun(name)
            c.equal(f"a rerun resumes a failed {name}", fail_after(worker, 2), 1)
            rerun(name, "--current")
            c.equal(f"so does --current, if the {name} is unchanged", fail_after(worker, 3), 2)
            rerun(name, "--from", "load")
            c.equal(f"--from starts the {name} over", fail_after(worker, 4), None)
            define("UpdateSchedule", name, 2, for_each, "plan")
            rerun(name, "--current")
            c.equal(f"so does another input of the {name}", fail_after(worker, 5), None)
            define("UpdateSchedule", name, 2, for_each, "plan", "other")
            rerun(name, "--current")
            c.equal(f"and another upstream step of the {name}", fail_after(worker, 6), None)


def test_faults(c: Checks, w: Cluster) -> None:
    ids = [submit(w, "faults", lost_after_ms=3000, max_attempts=10) for _ in range(300)]
    old = worker_of(w, "faults", slots=len(ids))
    old.poll(no_wait=True)
    taken = [old.take() for _ in ids]
    results = old.send(reports=[save_of(a, 1, a["attempt"]["job_id"]) for a in taken])
    c.equal("one call saves many jobs", [r["stale"] for r in results], [False] * len(ids))
    leader = w.leader()
    leader.kill()
    w.await_ready()
    with worker_of(w, "faults", slots=len(ids)) as worker:
        resumed = [worker.take() for _ in ids]
        c.equal("after the loss of the worker and the leader, each job resumes",
                sorted(value_of(a) for a in resumed), ids)
        old.address = worker.address
        c.equal("the lost worker is fenced", save(old, taken[0], 2, "late"), "stale")
        worker.request["draining"] = True
        worker.report(resumed, "SNOOZED")
    for node in w.live():
        node.kill()
    w.start()
    c.equal("a restart keeps the checkpoints", [stored(w, i) for i in ids[::50]], ids[::50])
    w.await_agreement()


def test_restore(c: Checks) -> None:
    w = Cluster(1, flags=FLAGS, workers=False)
    node, backup = w.nodes[0], f"{w.directory}/backup"
    job_id = submit(w, "restore")
    with worker_of(w, "restore") as worker:
        a = worker.take()
        save(worker, a, 1, "before")
        w.must("backup", "create", backup)
        save(worker, a, 2, "after")
    node.lose_disk()
    cli("restore", backup, "--data-dir", node.data_dir, "--node-id", "1", "--peer-address", node.peer_address)
    w.start()
    w.must("cluster", "resume")
    c.equal("a restore rewinds the checkpoint", stored(w, job_id), "before")


def test_scopes(c: Checks, w: Cluster) -> None:
    def token(name: str, role: str, *queues: str) -> str:
        return str(call(w, "CreateToken", name=name, role=f"ROLE_{role}", queues=queues)["token"])

    w.token = token("admin", "ADMIN")
    w.must("auth", "enable")
    job_id = submit(w, "scoped", queue="mail")
    with worker_of(w, "scoped", token=token("worker", "WORKER", "mail")) as worker:
        c.equal("a scoped worker saves", fail_after(worker, "private"), None)
    for queue in "mail", "billing":
        _, response = post(w.nodes[0].address, "GetJob", {"job_id": job_id}, token(queue, "VIEWER", queue))
        c.equal(f"a viewer of {queue} sees the checkpoint", "private" in json.dumps(response), queue == "mail")


def main() -> None:
    w = Cluster(flags=FLAGS, workers=False)
    checks.run(*checks.bind(w, test_saves, test_stage_times, test_errors, test_drain, test_retries, test_existing_retry,
                            test_batch, test_upstream_retry, test_callback, test_late_upstream, test_changed_rerun,
                            test_workflow, test_faults, test_scopes),
               test_operator_drain, test_restore, on_failure=w.print_logs)


if __name__ == "__main__":
    main()
