#!/usr/bin/env tools/python
"""Failures by cause, the search of errors and inputs, and the output of earlier attempts.

Goal: groups are exact and agree on all nodes, actions touch only the selected jobs, and a scoped token learns nothing
about other queues. Method: the CLI and hand-written requests against three real nodes.
"""
import base64
from typing import Any

import grpc

from tests.system.lib import checks, rpc
from tests.system.lib.checks import Checks
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import TaskWorker, post

PATIENCE_S = 60
HOUR_MS = 3_600_000
Json = Any


class World(Fixture):
    def __init__(self, nodes: int) -> None:
        super().__init__(nodes)

    def post(self, path: str, body: Json, token: str = "") -> Json:
        return post(self.node.address, path, body, token or self.cluster.token)

    def job(self, job_id: str) -> Json:
        return self.post("GetJob", {"job_id": job_id})[1]["job"]

    def submit_tasks(self, task: str, inputs: list[Json], **fields: Json) -> list[str]:
        jobs = [{"spec": {"task": {"name": task, "input": x}, **fields}} for x in inputs]
        return [r["job_id"] for r in self.post("jobs/batch", {"jobs": jobs})[1]["results"]]

    def fail(self, task: str, errors: list[str], queue: str, **fields: Json) -> list[str]:
        """Submits one job for each error, and lets its first attempt fail with that error."""
        jobs = self.submit_tasks(task, list(errors), queue=queue, **fields)
        error_of = dict(zip(jobs, errors))
        with TaskWorker(self.node.address, [task], queues=[queue], slots=len(jobs)) as worker:
            taken = [worker.take()["attempt"] for _ in jobs]
            worker.poll(reports=[{"attempt": a, "outcome": "ATTEMPT_OUTCOME_FAILED", "reason": "FAILURE_REASON_ERROR",
                                  "started": True, "message": error_of[a["job_id"]]} for a in taken])
        return jobs

    def groups(self, *filters: str) -> list[Json]:
        return list(self.json("job", "list", "--state", "failed", "--group-by", "error", *filters)["groups"])

    def counts(self, *filters: str) -> list[int]:
        return [g["count"] for g in self.groups(*filters)]

    def ids(self, *filters: str) -> list[str]:
        return sorted(j["id"] for j in self.json("job", "list", "--all", *filters)["jobs"])


def test_groups(c: Checks, w: World) -> None:
    refused = w.fail("mail", [f"ConnectionError: 10.0.0.{i % 250}:25 refused" for i in range(700)], "out")
    missing = w.fail("mail", [f"LookupError: no user {i}" for i in range(20)], "out", labels={"team": "a"})
    other = w.fail("sms", [f"LookupError: no user {i}" for i in range(5)], "text")
    big, small = w.groups()
    c.equal("errors that differ in numbers share a group", (big["count"], small["count"]), (700, 25))
    c.equal("a group has its first and last time, and its latest job as the example",
            [small[k] for k in ("first_failed_at_ms", "last_failed_at_ms", "job_id", "error", "task", "mixed")],
            [w.job(missing[0])["finished_at_ms"], w.job(other[-1])["finished_at_ms"], other[-1],
             "LookupError: no user 4", "sms", True])
    for filters, counts in ((("--queue", "out"), [700, 20]), (("--task", "sms"), [5]), (("--label", "team=a"), [20]),
                            (("--queue", "out", "--task", "sms"), []), (("--error-contains", "user 1"), [12]),
                            (("--since", "1h"), [700, 25]), (("--until", "1h"), []), (("--limit", "1"), [700])):
        c.equal(f"groups with {filters}", w.counts(*filters), counts)
    c.equal("the index and the records give the same groups", w.groups("--error-contains", "Error"), [big, small])
    for job_id in (refused[0], missing[0], other[0]):
        for before_ms in (w.job(job_id)["created_at_ms"] + n for n in (0, 1)):
            request = {"group_by_error": True, "created_before_ms": before_ms}
            c.equal("they also agree on an upper limit of the creation time", w.post("ListJobs", request)[1]["groups"],
                    w.post("ListJobs", {**request, "error_contains": "Error"})[1]["groups"])
    c.equal("a limit counts the rest", w.json("job", "list", "--group-by", "error", "-n", "1")["other_failures"], 25)
    table = w.cli("job", "list", "--group-by", "error")
    c.check("the table has the cause and the example", small["cause"] in table and "no user 4" in table, table)
    c.equal("--cause lists a group", w.ids("--cause", small["cause"]), missing + other)

    w.cli("job", "retry", "--cause", small["cause"], "--queue", "text")
    c.equal("a retry takes only the selected jobs out of the group", w.counts(), [700, 20])
    c.check("retried jobs are marked", w.cli("job", "list", "-s", "failed", "-q", "text").count("(retried as j") == 5)
    c.equal("and are not open", w.ids("--open", "-q", "text"), [])
    c.equal("a dry run dismisses nothing",
            (len(w.json("job", "dismiss", "--cause", big["cause"], "--dry-run")["job_ids"]), w.counts()),
            (700, [700, 20]))
    c.equal("a group is dismissed in pages", w.cli("job", "dismiss", "--cause", big["cause"]),
            "700 open failures dismissed\n")
    c.equal("dismissing by id skips jobs that are not open",
            w.json("job", "dismiss", refused[0], missing[0], other[0])["job_ids"], missing[:1])
    c.check("job get shows the mark", "dismissed" in w.cli("job", "get", refused[0]))
    c.check("the audit trail has the dismissal", "DismissJobs" in w.cli("audit"))
    c.equal("retry --failed skips dismissed jobs",
            len(w.json("job", "retry", "--failed", "--error-contains", "Error", "--dry-run")), 19)
    c.equal("--error-contains implies --failed",
            len(w.json("job", "retry", "--error-contains", "Error", "--dry-run")), 19)
    c.check("a dismissed job can be retried by id", "is retried as" in w.cli("job", "retry", refused[0]))

    before = w.groups()
    leader = w.cluster.leader()
    leader.kill()
    leader.wait(PATIENCE_S)
    leader.start()
    c.require("the cluster recovers", w.cluster.wait_ready())
    for node in w.cluster.nodes:
        c.equal(f"node {node.id} has the same groups after a restart of the leader",
                w.groups("--address", node.address), before)
    c.check("the nodes agree", w.cluster.digests_equal())


def test_bad_requests(c: Checks, w: World) -> None:
    before = w.groups()
    for args in ("list --group-by queue", "list --group-by error -s pending", "list --cause 12", "dismiss",
                 "dismiss j11 --queue out", "dismiss --cause=", "cancel --error-contains=", "cancel --input=",
                 "retry --failed --error-contains=", "cancel --cause 0123456789abcdef"):
        code, _, err = w.cluster.cli("job", *args.split())
        c.check(f"job {args} is a usage error", code == 2, err)
    for path, body in (("dismiss", {}), ("dismiss", {"filter": {"cause": ""}}), ("dismiss", {"job_ids": ["x"]}),
                       ("dismiss", {"filter": {"queue": "out", "cause": ""}}),
                       ("dismiss", {"filter": {"open_failures": True, "errorContains": ""}}),
                       ("dismiss", {"filter": {"queue": "out", "created_before_ms": 0}}),
                       ("dismiss", {"filter": {"queue": "out", "cause": None}}), ("cancel-matching", {}),
                       ("cancel-matching", {"error_contains": "", "request": {"queue": "out"}}),
                       ("cancel-matching", {"error_contains": "x", "request": {"queue": None}})):
        c.equal(f"{path} rejects {body}", w.post(f"jobs/{path}", body)[0], 400)
    for empty in ({"cause": ""}, {"task": ""}, {"error_contains": ""}, {"created_before_ms": 0}):
        request = rpc.service_pb.DismissJobsRequest(filter={"queue": "out", **empty})
        try:
            w.client.call("JobService", "DismissJobs", request, rpc.service_pb.DismissJobsResponse, 30)
            c.check(f"gRPC rejects {empty}", False)
        except grpc.RpcError as e:
            c.check(f"gRPC rejects {empty}", "must not be empty" in e.details(), e.details())
    c.equal("nothing was dismissed", w.groups(), before)


def test_dismissal_clears_warning(c: Checks, w: World) -> None:
    def warns() -> bool:
        return "noisy" in w.cli("cluster", "status", "-o", "json")

    jobs = w.fail("noisy", ["boom"] * 6, "noise")
    c.require("the task has a warning", checks.poll_for(warns, PATIENCE_S))
    w.cli("job", "dismiss", jobs[-1])
    c.check("one dismissal does not clear it", warns())
    w.cli("job", "dismiss", "--task", "noisy")
    c.check("dismissing all its failures does", checks.poll_for(lambda: not warns(), PATIENCE_S))

    def retry() -> None:
        w.cli("job", "retry", "--failed", "--task", "noisy")

    def rerun() -> None:
        w.cli("workflow", "rerun", "again")

    def replace() -> None:
        w.submit_tasks("noisy", [1], queue="noise", unique={"key": "k", "on_conflict": "UNIQUE_CONFLICT_REPLACE"})

    def submit() -> None:
        w.submit_tasks("noisy", [1], queue="noise")

    def trigger() -> None:
        w.cli("schedule", "trigger", "again")

    step = rpc.schedule_pb.Step(name="a", job={"queue": "noise", "task": {"name": "noisy"}})
    w.client.schedule("CreateSchedule", response="ScheduleResponse",
                      spec=rpc.schedule_pb.ScheduleSpec(name="again", cron=["@manual"], steps=[step]))
    with TaskWorker(w.node.address, ["noisy"], queues=["noise"], slots=1) as worker:
        for first, again in ((submit, retry), (trigger, rerun), (replace, replace)):
            for start in (first, *[again] * 5):
                start()
                taken = worker.take()
                worker.report([taken], "FAILED", reason="FAILURE_REASON_ERROR", message="boom")
                w.wait(taken["attempt"]["job_id"])
            c.require(f"failures after a {again.__name__} raise the warning", checks.poll_for(warns, PATIENCE_S))
            w.cli("job", "dismiss", "--task", "noisy")
            c.check("dismissing the last one clears it", checks.poll_for(lambda: not warns(), PATIENCE_S))
    w.cli("schedule", "delete", "again")


def test_cancel_by_error(c: Checks, w: World) -> None:
    jobs = w.fail("sync", ["Timeout after 3 s", "Quota exceeded"], "sync", retry={"delay_ms": 3_600_000})
    w.submit_tasks("sync", ["Timeout"], queue="sync")
    c.equal("a waiting job has the error of its last attempt", w.ids("--error-contains", "Timeout"), jobs[:1])
    c.check("why states that error", "Timeout after 3 s" in w.cli("why", jobs[0]))
    c.equal("cancel takes only that job", w.json("job", "cancel", "--error-contains", "Timeout")["job_ids"], jobs[:1])


def test_inputs(c: Checks, w: World) -> None:
    jobs = w.submit_tasks("ship", [{"order": 42}, {"order": 421}, {"to": {"name": "Müller", "order": "42"}},
                                   {"pad": "x" * 100_000, "code": "LARGE-1"}], queue="ship")
    hook = w.post("jobs", {"spec": {"http": {"url": "http://127.0.0.1:1/", "body": '{"order": 42}'},
                                    "delay_ms": 3_600_000}})[1]["job_id"]
    for text, found in (("order=42", [jobs[0], jobs[2], hook]), ("421", [jobs[1]]), ("Müller", [jobs[2]]),
                        ("name=Müller", [jobs[2]]), ('"order": 421', [jobs[1]]), ("code=LARGE-1", [jobs[3]]),
                        ("ship", [])):
        c.equal(f"--input {text}", w.ids("--input", text), found)
    c.check("a path finds nothing, and gets a hint",
            "not a path" in w.cluster.cli("job", "list", "--input", "to.order=42")[2])
    c.check("a task that no worker accepts is not ok", "no worker" in w.cli("queue", "get", "ship"))
    c.equal("--contains decodes escapes too", w.ids("--contains", "Müller"), [jobs[2]])
    c.equal("cancel by input", w.json("job", "cancel", "--input", "order=42", "-q", "ship")["job_ids"],
            [jobs[2], jobs[0]])


def test_earlier_attempts(c: Checks, w: World) -> None:
    [job_id] = w.submit_tasks("flaky", [None], retry={"times": 9, "delay_ms": 1, "factor_milli": 1000})
    outputs = [f"{'é' * 3000}\nTraceback of attempt {n}\n".encode() for n in range(1, 7)]
    with TaskWorker(w.node.address, ["flaky"]) as worker:
        for n, output in enumerate(outputs, 1):
            worker.finish("FAILED", reason="FAILURE_REASON_ERROR", message=f"ValueError: {n}",
                          output_tail=base64.b64encode(output).decode(), output_bytes=len(output))
        worker.finish("COMPLETED")
    tails = [base64.b64decode(a["output_tail"]).decode() for a in w.job(job_id)["earlier_attempts"]]
    c.equal("the newest attempts keep the end of their output", [t[-2:] for t in tails],
            ["", "", "3\n", "4\n", "5\n", "6\n"])
    c.equal("job logs prints it, and fails because the start is missing",
            w.cluster.cli("job", "logs", job_id, "--attempt", "3")[:2], (1, tails[2]))
    c.equal("an older attempt has its error", w.cli("job", "logs", job_id, "--attempt", "1"), "ValueError: 1\n")
    shown = w.cli("job", "get", job_id)
    c.check("job get shows errors and tracebacks", "ValueError: 1" in shown and "Traceback of attempt 5" in shown)
    c.check("and refers to job logs for the output that the job lacks",
            "output of attempt 1 is no longer kept with the job" in shown
            and f"logs {job_id} --attempt 1" in shown, shown)
    for with_output in (False, True):
        [job] = w.post("ListJobs", {"task": "flaky", "with_output": with_output})[1]["jobs"]
        c.equal(f"a list with with_output={with_output}", bool(job["earlier_attempts"][5]["output_tail"]), with_output)


def test_workflow_and_retention(c: Checks, w: World) -> None:
    steps = [{"name": "a", "job": {"shell": "true", "queue": "flow"}},
             {"name": "b", "after": ["a"], "job": {"shell": "echo disk 3 is full; exit 4", "queue": "flow"}}]
    w.post("CreateSchedule", {"spec": {"name": "flow", "cron": ["0 0 1 1 *"], "steps": steps}})
    run = w.cli("schedule", "trigger", "flow").strip()
    c.require("the step fails", checks.poll_for(lambda: w.groups("--schedule", "flow"), PATIENCE_S))
    [first] = w.groups("--schedule", "flow")
    c.equal("a command's error is its last line", first["error"], "exit code 4: disk 3 is full")
    w.cli("workflow", "rerun", run)
    c.check("a rerun replaces the open failure", checks.poll_for(
        lambda: [(g["count"], g["job_id"] > first["job_id"]) for g in w.groups("-q", "flow")] == [(1, True)],
        PATIENCE_S))
    c.check("and marks the old step", w.job(first["job_id"])["rerun"])
    w.post("SetQueue", {"name": "brief", "settings": {"remove_after_ms": 1000}})
    w.fail("brief", ["gone"], "brief")
    c.check("retention empties a group", checks.poll_for(lambda: not w.groups("-q", "brief"), PATIENCE_S))


def test_command_tail(c: Checks, w: World) -> None:
    host = w.cluster.start_worker("leaving")
    spec = {"shell": "echo first try; exit 1", "host": "leaving", "retry": {"delay_ms": 3_600_000}}
    job_id = w.post("jobs", {"spec": spec})[1]["job_id"]
    c.require("the first attempt fails", checks.poll_for(lambda: w.job(job_id)["failures"], PATIENCE_S))
    c.equal("its output is its error", w.ids("--error-contains", "exit code 1: first try"), [job_id])
    host.terminate()
    host.wait(PATIENCE_S)
    c.equal("and outlives its worker", w.cli("job", "logs", job_id, "--attempt", "1"), "first try\n")


def test_many_causes_and_queues(c: Checks) -> None:
    """Exceeds the number of causes, and then the number of sources, that one page can count."""
    w = World(1)
    for first in range(0, 17_000, 1000):
        names = ("".join(chr(ord("g") + int(d)) for d in str(n)) for n in range(first, first + 1000))
        w.fail("t", [f"no user {name}" for name in names], "q")
    page: Json = {}

    def counts_in_time() -> bool:
        """On a busy machine, the node can end a page at its time limit."""
        page.update(w.post("ListJobs", {"group_by_error": True})[1])
        return not page["next_page_token"]

    checks.wait_for(counts_in_time, PATIENCE_S, 0.5)
    c.equal("the total includes the causes beyond the limit",
            (len(page["groups"]), page["other_failures"], page["next_page_token"]), (100, 16_900, ""))
    for first in range(0, 18_000, 1000):
        w.post("jobs/batch", {"jobs": [{"spec": {"task": {"name": "none"}, "queue": f"q{n}", "queue_timeout_ms": 1}}
                                       for n in range(first, first + 1000)]})
    c.require("the jobs time out", checks.poll_for(lambda: not w.ids("--state", "pending"), PATIENCE_S, 0.5))
    c.check("they need several pages", w.post("ListJobs", {"group_by_error": True})[1]["next_page_token"])
    found = w.json("job", "list", "--group-by", "error", "--limit", "1")
    c.equal("the CLI adds up the pages", (found["groups"][0]["count"], found["other_failures"]), (18_000, 17_000))
    c.check("and warns that small groups may be incomplete",
            "more jobs than shown" in w.cluster.cli("job", "list", "--group-by", "error")[2])
    c.check("the list of queues reports that it omits idle ones", "1,000 queues" in w.cluster.cli("queue", "list")[2])


def wait_reasons(w: World, queue: str) -> list[list[int]]:
    """Returns the numbers of queued, scheduled, retrying and blocked jobs of the queue and of its tasks."""
    found = w.json("queue", "get", queue)["queue"]
    return [[a[k] for k in ("ready", "scheduled", "retrying", "blocked")] for a in (found["activity"], *found["tasks"])]


def test_waiting(c: Checks, w: World) -> None:
    long_error = "ConnectionError: request to " + "x" * 400 + " failed: Connection refused"
    retrying = w.fail("sync", [long_error] * 2 + ["KeyError: 'id'"], "wait", retry={"times": 1, "delay_ms": HOUR_MS})
    queued, = w.submit_tasks("idle", [None], queue="wait")
    scheduled, = w.submit_tasks("idle", [None], queue="wait", delay_ms=HOUR_MS)
    blocked, = w.submit_tasks("idle", [None], queue="wait", after=[queued], delay_ms=HOUR_MS)
    for reason, ids in dict(queued=[queued], scheduled=[scheduled], retrying=retrying, blocked=[blocked]).items():
        c.equal(f"the {reason} jobs", w.ids("--queue", "wait", "--waiting", reason), ids)
    c.equal("the queue and its tasks count them", wait_reasons(w, "wait"), [[1, 1, 3, 1], [1, 1, 0, 1], [0, 0, 3, 0]])
    only = ("--waiting", "retrying", "--queue", "wait")
    c.equal("the end of a long error is found", w.ids(*only, "--error-contains", "refused"), retrying[:2])
    c.check("the list has the error", "KeyError: 'id'" in w.cli("job", "list", *only))
    big, small = w.json("job", "list", *only, "--group-by", "error")["groups"]
    c.equal("retrying jobs are grouped", (big["count"], big["error"], small["count"]), (2, long_error, 1))

    for job_id, cause in ((queued, "waiting for a worker"), (blocked, f"upstream job {queued}")):
        code, _, error = w.cluster.cli("job", "run-now", job_id)
        c.check("a job that does not wait only for a time is rejected", code != 0 and cause in error, error)
    for body in ({}, {"filter": {"queue": "wait"}}, {"waiting": ["WAIT_REASON_BLOCKED"]},
                 {"waiting": ["WAIT_REASON_RETRYING"], "filter": {"queue": ""}}):
        c.equal(f"{body} is rejected", w.post("jobs/run-now", body)[0], 400)
    w.cli("queue", "pause", "wait")
    command = ("job", "run-now", *only, "--cause", big["cause"], "--idempotency-key", "k")
    code, out, error = w.cluster.cli(*command)
    c.check("a cause is run, with a warning about the pause", "2 jobs queued" in out and "is paused" in error, error)
    c.equal("the other jobs still wait", wait_reasons(w, "wait")[0], [3, 1, 1, 1])
    c.check("the audit trail has the call", "RunJobsNow" in w.cli("audit"))
    w.cli("queue", "resume", "wait")
    with TaskWorker(w.node.address, ["sync"], queues=["wait"], slots=2) as worker:
        worker.poll(reports=[{"attempt": worker.take()["attempt"], "outcome": "ATTEMPT_OUTCOME_FAILED", "started": True,
                              "reason": "FAILURE_REASON_ERROR", "message": long_error} for _ in range(2)])
    c.equal("the early attempts did not use the only retry", w.ids(*only), retrying)
    c.check("the same key runs no job again", "0 jobs queued" in w.cli(*command))
    c.equal("and reports a named job as run",
            w.post(f"jobs/{retrying[0]}/run-now", {"idempotency_key": "k"})[1]["job_ids"], retrying[:1])
    c.equal("the jobs still wait", w.ids(*only), retrying)
    with TaskWorker(w.node.address, ["sync"], queues=["wait"]) as worker:
        for _ in range(2):
            w.cli("job", "run-now", retrying[0])
            worker.finish("FAILED", reason="FAILURE_REASON_ERROR", message=long_error)
    c.equal("repeated early attempts use no retry either",
            [w.job(retrying[0])[k] for k in ("wait_reason", "failures", "extra_retries")],
            ["WAIT_REASON_RETRYING", 4, 3])
    c.equal("a delay ends too, and a repeated id counts once",
            (w.cli("job", "run-now", scheduled, scheduled).strip(), w.job(scheduled)["wait_reason"]),
            ("1 job queued", "WAIT_REASON_QUEUED"))
    for verb in ("list", "retry", "dismiss"):
        c.check(f"{verb} has a hint for the cause of retrying jobs",
                "--waiting retrying" in w.cluster.cli("job", verb, "--cause", big["cause"])[2])
    c.check("and retry has one for a retrying job", "job run-now" in w.cluster.cli("job", "retry", retrying[0])[2])
    dated, = w.submit_tasks("idle", [None], queue="dated", run_at_ms=w.job(queued)["created_at_ms"] + HOUR_MS)
    for run_now, reason in ((False, "SCHEDULED"), (True, "QUEUED"), (False, "QUEUED")):
        if run_now:
            w.cli("job", "run-now", dated)
        w.cli("job", "cancel", dated)
        dated = w.cli("job", "retry", dated).split()[-1]
        c.equal("a retry waits for the start time until that is waived", w.job(dated)["wait_reason"],
                f"WAIT_REASON_{reason}")
    w.cli("job", "cancel", *only, "--cause", small["cause"])
    c.equal("a cause can be cancelled", w.ids(*only), retrying[:2])
    job = w.job(retrying[2])
    c.equal("the duration excludes the wait for the retry", job["duration_ms"],
            max(job["earlier_attempts"][0]["finished_at_ms"] - job["started_at_ms"], 1))


def test_next_runs(c: Checks, w: World) -> None:
    for name, year in (("soon-a", 2093), ("soon-b", 2091), ("soon-c", 2092), ("soon-d", 2090)):
        w.post("schedules", {"spec": {"name": name, "cron": ["0 0 1 1 *"], "job": {"noop": {}},
                                      "start_ms": (year - 1970) * 366 * 24 * HOUR_MS}})
    w.cli("schedule", "pause", "soon-d")
    page = w.post("ListSchedules", {"soonest_first": True, "page_size": 2, "name_prefix": "soon-"})[1]
    c.equal("the schedules that run next come first", ([s["spec"]["name"] for s in page["schedules"]],
                                                       page["next_page_token"]), (["soon-b", "soon-c"], ""))


def test_scope(c: Checks, w: World) -> None:
    mine = w.fail("pay", ["Declined: card 1111"], "mine")
    theirs = w.fail("pay", ["Declined: card 2222", "Secret plan failed"], "theirs")
    after = w.submit_tasks("pay", [None], queue="mine", after=theirs[:1])
    w.post("jobs", {"spec": {"shell": "mysql --password=hunter2", "env": {"KEY": "hunter2"}, "queue": "mine",
                             "delay_ms": 3_600_000}})
    secret = w.groups("--error-contains", "Secret")[0]["cause"]
    w.cluster.token = w.cli("auth", "enable").strip()
    viewer, submitter = (w.cli("token", "create", role, "--role", role, "--queue", "mine").strip()
                         for role in ("viewer", "submitter"))
    for more in ({}, {"error_contains": "e"}):
        page = w.post("ListJobs", {"group_by_error": True, **more}, viewer)[1]
        c.equal(f"groups with {more} count only the token's jobs",
                ([(g["count"], g["job_id"], g["mixed"]) for g in page["groups"]], page["other_failures"]),
                ([(1, mine[0], False)], 0))
        c.check("and have no other text", "2222" not in page["groups"][0]["error"])
    c.check("the dependent's message names the other job", theirs[0] in w.job(after[0])["failure_message"])
    for search in ({"cause": secret}, {"error_contains": "2222"}, {"input_matches": "2222"},
                   {"error_contains": theirs[0]}, {"input_matches": "hunter2"},
                   {"command_contains": "hunter2", "search_inputs": True}):
        c.equal(f"{search} finds nothing", w.post("ListJobs", search, viewer)[1]["jobs"], [])
    everything = {"filter": {"open_failures": True}}
    c.equal("a viewer cannot dismiss", w.post("DismissJobs", everything, viewer)[0], 403)
    c.equal("another queue's job is not found", w.post("DismissJobs", {"job_ids": theirs}, submitter)[0], 404)
    c.equal("a filter stays in the scope", w.post("DismissJobs", everything, submitter)[1]["job_ids"], mine)
    delayed = [w.submit_tasks("pay", [None], queue=queue, delay_ms=HOUR_MS)[0] for queue in ("mine", "theirs")]
    waiting = {"waiting": ["WAIT_REASON_SCHEDULED"], "filter": {"task": "pay"}}
    c.equal("a viewer cannot run jobs", w.post("RunJobsNow", waiting, viewer)[0], 403)
    c.equal("another queue's job is not run", w.post("RunJobsNow", {"job_id": delayed[1]}, submitter)[0], 404)
    c.equal("neither by a filter", w.post("RunJobsNow", waiting, submitter)[1]["job_ids"], delayed[:1])


def main() -> None:
    w = World(3)
    checks.run(*checks.bind(w, test_groups, test_bad_requests, test_dismissal_clears_warning, test_cancel_by_error,
                            test_inputs, test_earlier_attempts, test_workflow_and_retention, test_command_tail,
                            test_waiting, test_next_runs, test_scope),
               test_many_causes_and_queues, on_failure=w.cluster.print_logs)


if __name__ == "__main__":
    main()
