#!/usr/bin/env tools/python
"""Parent and child jobs, without an SDK.

Goal: the node follows the rules of docs/reference/children.md, and the CLI leads from a failing schedule to the failed
child and its repair.
Method: the test is the worker of a real cluster, and uses the CLI as an operator would. system.children_generated
covers the SDKs.
"""
import json
from typing import Any

from tests.system.lib import checks
from tests.system.lib.checks import Checks
from tests.system.lib.cluster import Cluster
from tests.system.lib.receiver import Receiver
from tests.system.lib.task_worker import TaskWorker, post

Json = dict[str, Any]
FLAGS = ("--worker.heartbeat_interval", "500ms", "--notify.allow_addresses", "127.0.0.1", "--notify.task_delay", "1s")
RETRY = {"times": 5, "delay_ms": 1}


def call(w: Cluster, method: str, token: str = "", **body: Any) -> Json:
    status, response = post(w.live()[0].address, method, body, token or w.token)
    if status >= 300:
        raise checks.Abort(f"{method}: {response}")
    return dict(response)


def submit(w: Cluster, task: str, **fields: Any) -> str:
    return str(call(w, "SubmitJob", spec={"task": {"name": task}, **fields})["job_id"])


def parent_of(assignment: Json, key: str = "") -> Json:
    return {"job_id": assignment["attempt"]["job_id"], "fencing_token": assignment["attempt"]["fencing_token"],
            "key": key}


def child(w: Cluster, assignment: Json, task: str, key: str = "", **fields: Any) -> str:
    spec = fields if "batch" in fields else {"task": {"name": task}, **fields}
    return str(call(w, "SubmitJob", spec=spec, parent=parent_of(assignment, key))["job_id"])


def batch_of(w: Cluster, assignment: Json, task: str, count: int) -> tuple[str, list[str]]:
    batch = child(w, assignment, "", batch={})
    jobs = [{"spec": {"task": {"name": task, "input": n}, "in_batch": batch}} for n in range(count)]
    members = [result["job_id"] for result in call(w, "SubmitJobs", jobs=jobs)["results"]]
    call(w, "CloseBatch", job_id=batch)
    return batch, members


def get(w: Cluster, job_id: str, token: str = "") -> Json:
    return dict(call(w, "GetJob", token, job_id=job_id)["job"])


def state(job: Json) -> str:
    return str(job["state"]).removeprefix("JOB_STATE_")


def ended(w: Cluster, job_id: str) -> Json:
    checks.wait_for(lambda: get(w, job_id)["finished_at_ms"], 20)
    return get(w, job_id)


def worker_of(w: Cluster, *tasks: str, **fields: Any) -> TaskWorker:
    return TaskWorker(w.live()[-1].address, list(tasks), **fields)


def children(w: Cluster, job_id: str, token: str = "") -> list[str]:
    return [job["id"] for job in call(w, "ListJobs", token, parent_id=job_id, oldest_first=True)["jobs"]]


def serve(worker: TaskWorker, count: int, *failing: int) -> list[int]:
    """Runs members whose inputs are numbers, and returns those inputs."""
    inputs = []
    for _ in range(count):
        a = worker.take()
        inputs.append(a["input"])
        if a["input"] in failing:
            worker.report([a], "FAILED", message=f"KeyError: customer {a['input']}")
        else:
            worker.report([a], "COMPLETED", result=a["input"])
    return inputs


def why(w: Cluster, subject: str) -> str:
    return str(w.cli("why", subject)[1])


def is_failing(w: Cluster, name: str) -> bool:
    return bool(call(w, "GetSchedule", name=name)["schedule"]["consecutive_failures"])


def trigger(w: Cluster, name: str, **spec: Any) -> str:
    call(w, "CreateSchedule", spec={"name": name, "cron": ["@manual"], **spec})
    return str(call(w, "TriggerSchedule", name=name)["outcome"]["job_id"])


def test_links(c: Checks, w: Cluster) -> None:
    parent = submit(w, "links")
    with worker_of(w, "links") as worker:
        a = worker.take()
        own = child(w, a, "nobody")
        foreign = call(w, "SubmitJob", spec={"noop": {}}, parent=parent_of(a) | {"fencing_token": 1})["job_id"]
        worker.report([a], "COMPLETED")
    named = w.must("job", "submit", "--parent", parent, "--task", "nobody").strip()
    c.equal("a filter lists the children", children(w, parent), [own, named])
    c.equal("the attempt of another cluster is no parent", get(w, foreign)["parent_id"], "")
    c.check("job get leads both ways", f"--parent {parent}" in w.must("job", "get", parent) and
            f"Parent {parent}" in " ".join(w.must("job", "get", own).split()))
    c.check("so does why", f"--parent {parent}" in why(w, parent) and
            f"child of {parent}" in why(w, own))
    missing = w.cli("job", "submit", "--parent", "j3zzz", "--", "true")
    c.check("an unknown parent is rejected", missing[0] != 0 and "does not exist" in missing[2], missing)
    w.must("job", "cancel", "--parent", parent)
    c.equal("a filter cancels only the children", [state(get(w, j)) for j in (own, named, foreign)],
            ["CANCELLED", "CANCELLED", "PENDING"])
    w.must("job", "cancel", foreign)


def test_repeats(c: Checks, w: Cluster) -> None:
    def submit_all(a: Json) -> list[str]:
        return [child(w, a, "done", "done"), child(w, a, "nobody", "waiting"),
                child(w, a, "done", "once", max_attempts=1)]

    def same(a: Json, earlier: list[str]) -> tuple[list[bool], list[str]]:
        ids = submit_all(a)
        return [x == y for x, y in zip(ids, earlier)], ids

    parent = submit(w, "repeats", retry=RETRY)
    with worker_of(w, "repeats") as worker, worker_of(w, "done") as done:
        a = worker.take()
        ids = submit_all(a)
        done.finish("COMPLETED")
        done.finish("COMPLETED")
        c.check("another queue has its own keys", child(w, a, "nobody", "done", queue="other") not in ids)
        for name, outcome, fields, expected in (
                ("a release", "RELEASED", {}, [True, True, True]),
                ("an interruption", "SNOOZED", {"reason": "FAILURE_REASON_INTERRUPTED"}, [True, True, True]),
                ("a failure", "FAILED", {}, [False, True, True]),
                ("a release after that", "RELEASED", {}, [True, True, True]),
                ("a snooze", "SNOOZED", {}, [False, False, False])):
            worker.report([a], outcome, **fields)
            previous, a = a, worker.take()
            reused, ids = same(a, ids)
            c.equal(f"the children after {name}", reused, expected)
        c.check("a late submit from before the snooze is new work", child(w, previous, "nobody", "waiting") != ids[1])
        worker.report([a], "RELEASED")
        a = worker.take()
        c.equal("and does not replace the child", child(w, a, "nobody", "waiting"), ids[1])
        for flags, expected_again in ((), True), (("--from-start",), False):
            worker.report([a], "FAILED", final=True)
            parent = json.loads(w.must("job", "retry", parent, *flags, "-o", "json"))[0]["job_id"]
            a = worker.take()
            c.equal(f"a manual retry {flags}", child(w, a, "nobody", "waiting") == ids[1], expected_again)
        worker.report([a], "COMPLETED")


def test_equal_submits(c: Checks, w: Cluster) -> None:
    def use(a: Json, key: str, request: str = "") -> str:
        spec = {"task": {"name": f"equal-{key}"}, **options.get(key, {})}
        return str(call(w, "SubmitJob", spec=spec, parent=parent_of(a, key), idempotency_key=request)["job_id"])

    def count(key: str) -> int:
        return sum(get(w, job_id)["spec"]["task"]["name"] == f"equal-{key}" for job_id in children(w, parent))

    options: dict[str, Json] = {"once": {"max_attempts": 1},
                                "exclusive": {"unique": {"key": "equal", "on_conflict": "UNIQUE_CONFLICT_REFUSE"}}}
    parent = submit(w, "equal")
    with worker_of(w, "equal") as worker:
        first = worker.take()
        ids = {key: use(first, key, f"first-{key}") for key in ("early", "late", "single", *options)}
        use(first, "early")
        worker.report([first], "RELEASED")
        second = worker.take()
        use(second, "early")
        c.equal("a key that an attempt has used twice returns no child", count("early"), 3)
        c.equal("a key with one use does", use(second, "late"), ids["late"])
        use(second, "late")
        c.equal("its second use also creates the job for the first", count("late"), 3)
        for key in options:
            call(w, "CancelJob", job_id=use(second, key))
            use(second, key)
            c.equal(f"but not if the request forbids duplicates: {key}", count(key), 2)
        for request in ("first-single", "second-single", "second-single"):
            c.equal("a request that is repeated with its idempotency key is one use",
                    (use(second, "single", request), count("single")), (ids["single"], 1))
        newer = use(second, "overtaken")
        c.equal("the late row of an earlier attempt is the same child", use(first, "overtaken"), newer)
        use(first, "overtaken")
        c.equal("but two such rows are not", count("overtaken"), 3)
        worker.report([second], "COMPLETED")


def test_return(c: Checks, w: Cluster) -> None:
    parent = submit(w, "caller", retry=RETRY, run_timeout_ms=3_600_000)
    dependent = submit(w, "after", after=[parent])
    with worker_of(w, "caller", "callee", "after", slots=1) as worker:
        a = worker.take()
        callee = child(w, a, "callee")
        report = {"attempt": a["attempt"], "outcome": "ATTEMPT_OUTCOME_COMPLETED", "child_id": callee,
                  "output_tail": "cGxhbm5lZAo="}
        c.equal("a repeated report is accepted", [worker.send(reports=[report])[0]["stale"] for _ in "12"], [False] * 2)
        b = worker.take()
        job = get(w, parent)
        c.equal("the parent waits without its slot", (b["task"], state(job), job["wait_reason"], job["child_id"]),
                ("callee", "PENDING", "WAIT_REASON_BLOCKED", callee))
        c.check("why names the child", f"waiting for its child {callee}" in why(w, parent))
        c.equal("its output is complete", w.must("job", "logs", parent), "planned\n")
        w.leader().kill()
        checks.wait_for(w.leader, 20)
        worker.address = w.live()[0].address
        value = "x" * 100_000
        worker.report([b], "COMPLETED", result=value)
        c.check("after a failover, it takes the child's result", ended(w, parent)["result"] == value)
        c.check("and passes it on", list(worker.finish("COMPLETED")["inputs"].values()) == [value])
    c.equal("the dependent completes", state(ended(w, dependent)), "COMPLETED")
    for node in w.nodes:
        if not node.running():
            node.start()
    checks.wait_for(w.wait_ready, 60)


def test_invalid_returns(c: Checks, w: Cluster) -> None:
    holder = submit(w, "nobody", unique={"key": "held"})
    cases: dict[str, Any] = {
        "did not create": lambda a: child(w, a, "nobody", unique={"key": "held"}),
        "can replace": lambda a: child(w, a, "nobody", unique={"key": "r", "on_conflict": "UNIQUE_CONFLICT_REPLACE"}),
        "none could finish": lambda a: child(w, a, "nobody", after=[a["attempt"]["job_id"]])}
    with worker_of(w, "invalid") as worker:
        for text, make in cases.items():
            parent = submit(w, "invalid", retry=RETRY)
            a = worker.take()
            worker.report([a], "COMPLETED", child_id=make(a))
            job = ended(w, parent)
            c.check(f"the job fails without a retry: {text}",
                    text in job["failure_message"] and job["attempt"] == 1, job)
    c.equal("the holder of the key is no child", get(w, holder)["parent_id"], "")


def test_stops(c: Checks, w: Cluster) -> None:
    def start(**fields: Any) -> tuple[str, Json]:
        parent = submit(w, "stops", **fields)
        a = worker.take()
        worker.report([a], "COMPLETED", child_id=child(w, a, "stopped"))
        return parent, worker.take()

    def stop(b: Json) -> None:
        checks.wait_for(lambda: get(w, b["attempt"]["job_id"])["cancel_requested"], 20)
        c.equal("the parent outlasts its running child", state(get(w, parent)), "PENDING")
        worker.report([b], "CANCELLED")

    with worker_of(w, "stops", "stopped") as worker:
        parent, b = start()
        w.must("job", "cancel", parent)
        stop(b)
        c.equal("a cancellation reaches the child", state(ended(w, parent)), "CANCELLED")
        parent, b = start(total_timeout_ms=int(2000 * checks.patience()))
        stop(b)
        c.equal("so does the total timeout", ended(w, parent)["failure_reason"], "FAILURE_REASON_TOTAL_TIMEOUT")
        parent, b = start()
        w.must("job", "cancel", b["attempt"]["job_id"])
        stop(b)
        c.equal("a cancelled child cancels its parent", state(ended(w, parent)), "CANCELLED")


def test_nightly(c: Checks, w: Cluster) -> None:
    receiver = Receiver()
    w.must("notify", "create", "hook", "--webhook", receiver.url + "/hook")
    run = trigger(w, "nightly", job={"task": {"name": "plan"}})
    dependent = submit(w, "publish", after=[run])
    with worker_of(w, "plan", "report", "summary", "publish") as worker:
        a = worker.take()
        batch, members = batch_of(w, a, "report", 4)
        worker.report([a], "COMPLETED", child_id=batch, callback_id=child(w, a, "summary", after=[batch]))
        c.check("a trigger overlaps the waiting run", w.cli("schedule", "trigger", "nightly")[0] != 0)
        serve(worker, 4, 1, 3)
        c.equal("the run fails with its batch", ended(w, run)["failure_reason"], "FAILURE_REASON_CHILD")
        text = why(w, "nightly")
        c.check("why leads from the schedule to the member", f"job {members[1]}: KeyError: customer 1" in text, text)
        checks.wait_for(lambda: receiver.of("/hook"), 20)

        first = w.must("job", "retry", members[3])
        c.equal("the retry of one member runs only that member", serve(worker, 1), [3])
        second = ended(w, get(w, run)["retried_as"])
        c.check("it reports the batch and the run", f"{batch}  is retried as" in first and
                f"{run}  is retried as" in first, first)
        c.check("the other failure keeps the schedule failing", state(second) == "FAILED" and is_failing(w, "nightly"))

        w.must("job", "retry", second["id"])
        c.equal("the retry of the run repeats neither the handler nor completed members", serve(worker, 1), [1])
        c.equal("the summary runs", worker.finish("COMPLETED", result="all sent")["task"], "summary")
        third = ended(w, get(w, second["id"])["retried_as"])
        c.equal("the run completes with its result", (third["result"], third["attempt"]), ("all sent", 0))
        c.check("the schedule recovers", not is_failing(w, "nightly"))
        c.equal("the run's dependent is back", worker.finish("COMPLETED")["origin_id"], dependent)
    checks.wait_for(lambda: len(receiver.of("/hook")) >= 2, 20)
    c.equal("only the schedule is reported", [json.loads(r.body)["type"] for r in receiver.of("/hook")],
            ["schedule.broken", "schedule.fixed"])
    w.must("notify", "delete", "hook")


def test_unreturned_batch(c: Checks, w: Cluster) -> None:
    with worker_of(w, "starts") as worker, worker_of(w, "mail") as mail:
        for name, fails_first in ("late", False), ("early", True):
            run = trigger(w, name, job={"task": {"name": "starts"}})
            a = worker.take()
            batch, members = batch_of(w, a, "mail", 2)
            if not fails_first:
                worker.report([a], "COMPLETED")
            serve(mail, 2, 0)
            ended(w, batch)
            if fails_first:
                worker.report([a], "COMPLETED")
            c.check(f"{name}: the job completes, and the schedule fails",
                    state(ended(w, run)) == "COMPLETED" and is_failing(w, name))
            c.check(f"{name}: why names the member", f"job {members[0]}" in why(w, name))
            w.must("job", "retry", members[0])
            serve(mail, 1)
            ended(w, get(w, batch)["retried_as"])
            c.check(f"{name}: the repair ends the failure", not is_failing(w, name))


def test_members(c: Checks, w: Cluster) -> None:
    submit(w, "owner")
    with worker_of(w, "owner", "member") as worker:
        a = worker.take()
        batch, members = batch_of(w, a, "member", 4)
        worker.report([a], "COMPLETED")
        serve(worker, 4, 0, 1, 2)
        ended(w, batch)
        w.must("job", "dismiss", members[0])
        w.must("job", "retry", "--failed", "--task", "member", "--input", "1")
        c.equal("a filter retries only its members", serve(worker, 1), [1])
        batch = ended(w, get(w, batch)["retried_as"])["id"]
        w.must("job", "reopen", batch)
        c.equal("a reopen omits the dismissed member", serve(worker, 1), [2])
        job = ended(w, get(w, batch)["retried_as"])
        c.equal("which still counts as failed", (state(job), job["batch"]["failed"]), ("FAILED", 1))
        w.must("job", "retry", members[0])
        c.equal("its id retries it", serve(worker, 1), [0])
        c.equal("the batch then completes", state(ended(w, get(w, job["id"])["retried_as"])), "COMPLETED")


def test_workflow(c: Checks, w: Cluster) -> None:
    run = trigger(w, "flow", steps=[{"name": "a", "job": {"task": {"name": "step"}}},
                                    {"name": "b", "after": ["a"], "job": {"task": {"name": "next"}}}])
    with worker_of(w, "step", "work", "next") as worker:
        a = worker.take()
        work = child(w, a, "work")
        worker.report([a], "COMPLETED", child_id=work)
        worker.finish("FAILED")
        checks.wait_for(lambda: is_failing(w, "flow"), 20)
        c.check("the retry of the child names the rerun", f"workflow rerun {run}" in w.cli("job", "retry", work)[2])
        worker.finish("FAILED")
        w.must("workflow", "rerun", run)
        c.equal("a rerun retries only the child", worker.finish("COMPLETED", result=7)["task"], "work")
        c.equal("the next step receives its result", worker.finish("COMPLETED")["inputs"], {"a": 7})


def test_retention(c: Checks, w: Cluster) -> None:
    def is_removed(job_id: str) -> bool:
        return bool(post(w.live()[0].address, "GetJob", {"job_id": job_id})[0] == 404)

    w.must("queue", "set", "brief", "--remove-after", "1s")
    submit(w, "keeper")
    with worker_of(w, "keeper", "brief", slots=2) as worker:
        a = worker.take()
        kept, other = child(w, a, "brief", "k", queue="brief"), submit(w, "brief", queue="brief")
        worker.finish("COMPLETED")
        worker.finish("COMPLETED")
        checks.wait_for(lambda: worker.poll(no_wait=True) or is_removed(other), 30, 0.1)
        worker.report([a], "RELEASED")
        a = worker.take()
        c.equal("an unfinished parent keeps its child", child(w, a, "brief", "k", queue="brief"), kept)
        worker.report([a], "COMPLETED")


def return_child(w: Cluster, worker: TaskWorker, task: str, **fields: Any) -> str:
    a = worker.take()
    job_id = child(w, a, task, **fields)
    worker.report([a], "COMPLETED", child_id=job_id)
    return job_id


def test_failure_callback(c: Checks, w: Cluster) -> None:
    parent = submit(w, "guarded")
    with worker_of(w, "guarded") as worker:
        a = worker.take()
        batch, _ = batch_of(w, a, "guarded", 2)
        alert = w.must("job", "submit", "--parent", parent, "--task", "nobody", "--after", batch,
                       "--when", "any_failed")
        worker.report([a], "COMPLETED", child_id=batch, callback_id=alert.strip())
        serve(worker, 2)
    job = ended(w, parent)
    c.equal("a callback for failures does not cancel the parent of a completed batch", (state(job), job["result"]),
            ("COMPLETED", get(w, batch)["result"]))


def test_partial_repair(c: Checks, w: Cluster) -> None:
    run = trigger(w, "partial", job={"task": {"name": "partial"}})
    with worker_of(w, "partial") as planner, worker_of(w, "partial-member") as worker:
        a = planner.take()
        batch, members = batch_of(w, a, "partial-member", 2)
        summary = w.must("job", "submit", "--parent", run, "--task", "partial", "--after", batch, "--when", "all_done")
        serve(worker, 2, 0, 1)
        ended(w, batch)
        planner.report([a], "COMPLETED", child_id=batch, callback_id=summary.strip())
        planner.finish("COMPLETED", result="0 of 2")
        ended(w, run)
        c.equal("a batch that fails before it is returned counts once",
                int(call(w, "GetSchedule", name="partial")["schedule"]["consecutive_failures"]), 1)
        w.must("job", "retry", members[0])
        serve(worker, 1)
        retry = ended(w, get(w, run)["retried_as"])
        c.check("why leads to the member that still fails", f"comes from job {members[1]}" in why(w, "partial"))
        w.must("job", "retry", members[1])
        serve(worker, 1)
    job = ended(w, get(w, retry["id"])["retried_as"])
    c.equal("a repaired run does not take an outdated summary", (state(job), job["result"]),
            ("COMPLETED", get(w, job["child_id"])["result"]))
    c.check("its schedule has recovered", not is_failing(w, "partial"))


def test_chain_of_children(c: Checks, w: Cluster) -> None:
    parent = submit(w, "chain")
    dependent = submit(w, "chain", after=[parent])
    with worker_of(w, "chain") as worker:
        a = worker.take()
        first = child(w, a, "chain")
        worker.report([a], "COMPLETED", child_id=child(w, a, "chain", after=[first]))
        worker.finish("FAILED", final=True)
        message = ended(w, parent)["failure_message"]
        c.check("the parent names the failed dependency of its child", first in message, message)
        ended(w, dependent)
        w.must("job", "retry", first)
        for _ in range(3):
            worker.finish("COMPLETED")
    c.equal("the retry of that dependency reaches the parent and its dependent",
            [state(ended(w, get(w, j)["retried_as"])) for j in (parent, dependent)], ["COMPLETED"] * 2)


def test_rules_of_parent(c: Checks, w: Cluster) -> None:
    def refusal(*args: str) -> str:
        return " ".join(w.cli("job", "retry", *args)[1:])

    with worker_of(w, "ruled", "part") as worker:
        run = trigger(w, "ruled", job={"task": {"name": "ruled"}})
        part = return_child(w, worker, "part")
        worker.finish("FAILED", final=True)
        ended(w, run)
        later = call(w, "TriggerSchedule", name="ruled")["outcome"]["job_id"]
        c.check("the retry of a child does not overlap a later run", "--ignore-overlap" in refusal(part))
        worker.finish("COMPLETED")
        ended(w, later)
        w.must("schedule", "delete", "ruled")
        c.check("a filter omits the child of an outdated run", "deleted" in refusal("--failed", "--task", "part"))

        parent = submit(w, "ruled", unique={"key": "ruled"})
        keyed = return_child(w, worker, "part")
        worker.finish("FAILED", final=True)
        ended(w, parent)
        submit(w, "ruled", unique={"key": "ruled"})
        c.check("the parent's unique key applies", "unique key" in refusal(keyed))
        worker.finish("COMPLETED")
        c.equal("none of these has retried the child", [get(w, j)["retried_as"] for j in (part, keyed)], ["", ""])


def test_generations(c: Checks, w: Cluster) -> None:
    unique = {"key": "generations", "on_conflict": "UNIQUE_CONFLICT_WAIT"}
    w.must("queue", "set", "narrow", "--max-pending", "2")
    parent = submit(w, "page", queue="narrow", unique=unique)
    with worker_of(w, "page") as worker:
        for _ in range(5):
            return_child(w, worker, "page", queue="narrow")
        last = return_child(w, worker, "nobody", queue="narrow", unique=unique)
    message = ended(w, parent)["failure_message"]
    c.check("waiting parents do not fill a queue, and cannot block their own descendant",
            "none could finish" in message, message)
    w.must("job", "cancel", last)


def test_scopes(c: Checks, w: Cluster) -> None:
    def token(name: str, role: str, *queues: str) -> str:
        return str(call(w, "CreateToken", name=name, role=f"ROLE_{role}", queues=queues)["token"])

    w.token = token("admin", "ADMIN")
    w.must("auth", "enable")
    shop, pdf = token("shop", "SUBMITTER", "shop"), token("pdf", "SUBMITTER", "pdf")
    viewer = token("viewer", "VIEWER", "shop")
    with worker_of(w, "order", "render", token=token("worker", "WORKER")) as worker:
        parent = submit(w, "order", queue="shop")
        a = worker.take()
        own, foreign = child(w, a, "nobody", queue="shop"), child(w, a, "render", queue="pdf")
        worker.report([a], "COMPLETED", child_id=foreign)
        worker.finish("FAILED", message="the other team's error")
        ended(w, parent)
        c.equal("a list has the children in scope", (children(w, parent, shop), children(w, parent, pdf)),
                ([own], [foreign]))
        for scoped, job_id, hidden in (shop, parent, (foreign, "other team")), (pdf, foreign, (parent,)):
            texts = json.dumps([get(w, job_id, scoped), call(w, "Explain", scoped, job_id=job_id)])
            c.equal(f"{job_id} does not reveal its relative", [x for x in hidden if x in texts], [])
        status, _ = post(w.live()[0].address, "SubmitJob",
                         {"spec": {"task": {"name": "t"}, "queue": "pdf"}, "parent": {"job_id": parent}}, pdf)
        c.equal("a token cannot name a parent outside its scope", status, 400)

        parent = submit(w, "order", queue="shop")
        a = worker.take()
        spec = {"task": {"name": "render", "input": {"password": "hunter2hunter2"}}, "queue": "shop"}
        worker.report([a], "COMPLETED", child_id=call(w, "SubmitJob", spec=spec, parent=parent_of(a))["job_id"])
        worker.finish("FAILED", message="login failed for hunter2hunter2")
        ended(w, parent)
        message = get(w, parent, viewer)["failure_message"]
        c.check("a viewer does not read the child's password in the parent's error",
                "login failed" in message and "hunter2" not in message, message)
        parent = submit(w, "order", queue="shop")
        worker.report([a := worker.take()], "COMPLETED", child_id=child(w, a, "order", queue="shop"))
        a = worker.take()
        worker.report([a], "COMPLETED", child_id=call(w, "SubmitJob", spec=spec, parent=parent_of(a))["job_id"])
        worker.finish("COMPLETED", result="user:hunter2hunter2@db")
        c.equal("nor in the result of an ancestor",
                ["hunter2" in json.dumps(job) for job in (ended(w, parent), get(w, parent, viewer))], [True, False])


def main() -> None:
    w = Cluster(flags=FLAGS, workers=False)
    checks.run(*checks.bind(w, test_links, test_repeats, test_equal_submits, test_return, test_invalid_returns,
                            test_stops, test_nightly, test_unreturned_batch, test_members, test_workflow,
                            test_retention,
                            test_failure_callback, test_chain_of_children, test_rules_of_parent, test_generations,
                            test_partial_repair, test_scopes),
               on_failure=w.print_logs)


if __name__ == "__main__":
    main()
