#!/usr/bin/env tools/python
"""Python applications share a cluster, and their workers apply the options for failures and queues.

Two workers run application_tasks.py under different names, against a real node.
"""
import asyncio
import json
import logging
import logging.handlers
import os
import pathlib
import re
import sys
from datetime import date, datetime, timezone
from typing import Any
from unittest import mock

from tests.system.lib import checks, processes
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

sys.path.insert(0, str(ROOT / "sdk/python"))
WAIT_S = 120
cluster = Cluster(1, workers=False)
directory = pathlib.Path(temporary_directory())
os.environ.update(CHRONOS_ADDRESS=cluster.addresses, CHRONOS_TOKEN="", JOURNAL=str(directory / "journal"))

from chronos_tasks import App, ChronosError, Final, JobRequest, Retry, Step, context, testing  # noqa: E402
from chronos_tasks._client import calls as _calls  # noqa: E402
from chronos_tasks._handler import execute as _execute  # noqa: E402
from chronos_tasks.testing import _eager  # noqa: E402
from tests.system.python.application_tasks import app, fail, fail_async, hold, parameters, today, whoami  # noqa: E402

log = logging.handlers.BufferingHandler(1000)
logging.getLogger("chronos_tasks").addHandler(log)


def warnings() -> list[str]:
    """Returns the messages that were logged since the last call."""
    messages = [record.getMessage() for record in log.buffer]
    log.flush()
    return messages


def start_worker(name: str, *arguments: str) -> None:
    env = {**os.environ, "APP_NAME": name, "PYTHONPATH": f"{ROOT}:{ROOT / 'sdk/python'}"}
    with open(directory / "log", "ab") as file:
        processes.start([sys.executable, "-B", "-m", "chronos_tasks", "tests.system.python.application_tasks",
                         "-p", "1", *arguments], env=env, stderr=file)


def test_namespaces(c: checks.Checks) -> None:
    blog = App("blog").task("whoami")(whoami.function)
    jobs = [task.options(unique="u", idempotency_key="k").submit() for task in (whoami, blog)]
    _calls.EXPLAIN_AFTER = 0.01
    c.check("a wait reports a job without a worker", poll_for(
        lambda: error_of(jobs[0].wait, 1) and any("still waiting" in text for text in warnings()), WAIT_S))
    start_worker("shop", "--queue", "shop", "--queue", "default", "--queue", "pair=2")
    start_worker("blog", "--queue", "blog")
    c.equal("each app runs its own task in its own queue, although the keys are the same",
            [job.result(WAIT_S) for job in jobs], [["shop", "shop", {"team": "shop"}], ["blog", "blog", {}]])
    c.equal("another program uses the qualified name",
            app.client.submit(JobRequest.task("blog:whoami")).result(WAIT_S)[0], "blog")
    c.equal("the key of an Unavailable error stays as it is",
            [whoami.options(idempotency_key=key).request().fields["idempotency_key"] for key in ("shop:k", "~auto:k")],
            ["shop:k", "~auto:k"])
    c.check("a namespace needs a name", "needs a name" in error_of(lambda: App(namespaced=True)))
    c.check("that name has no dot", "a dot" in error_of(lambda: App(name="shop.eu", namespaced=True)))
    c.equal("a schedule in another namespace must run one of its tasks",
            [error_of(app.client.schedule, "blog:7", "@manual", task.request())[:16] for task in (whoami, blog)],
            ["INVALID_ARGUMENT", ""])
    workers = cluster.must("worker", "list", "-o", "json")
    c.equal("the workers name their apps", set(re.findall(r'"chronos.app": *"(\w+)"', workers)), {"shop", "blog"})
    whoami.options(unique="shared", delay=3600).submit()
    c.equal("a key that another task holds is an error",
            error_of(parameters.options(unique="shared").submit)[:14], "ALREADY_EXISTS")


def error_of(function: Any, *arguments: object) -> str:
    try:
        function(*arguments)
    except (ChronosError, Final, RuntimeError, ValueError) as error:
        return str(error)
    return ""


def test_nested_options(c: checks.Checks) -> None:
    for strict in (True, False):
        owner = App(namespaced=False, strict=strict, defaults={"labels": {"a": "1"}, "retry": Retry(1, delay=1)})
        task = owner.task(labels={"b": "1"}, unique_conflict="wait")(today.function)
        spec = task.options(labels={"c": "1"}, retry=5, spec={"unique": {"key": "k"}}).request().spec
        c.equal(f"with strict={strict}, omitted parts are inherited",
                (sorted(spec["labels"]), spec["retry"].get("delay_ms")), (["a", "b", "c"], 1000))
        c.equal("a key keeps the rule wait", spec["unique"], {"key": "k", "on_conflict": "UNIQUE_CONFLICT_WAIT"})
        c.equal("an empty mapping inherits nothing", task.options(labels={}).request().spec["labels"], {})
        owner = App(namespaced=False, strict=strict,
                    defaults={"delay": 60, "spec": {"queue": "a", "labels": {"a": "1"}}})
        task = owner.task(run_at=datetime.now(timezone.utc), labels={"b": "1"})(today.function)
        c.equal("a task's options override conflicting defaults",
                (task.request().spec.get("delay_ms"), sorted(task.request().spec["labels"])), (None, ["a", "b"]))
        c.check("a delay replaces a start time", "run_at_ms" not in task.options(delay=1).request().spec)
        spec = task.options(delay=0, queue="b").request().spec
        c.equal("other conflicts are resolved", ("run_at_ms" in spec, spec["queue"]), (False, "b"))


def test_failures(c: checks.Checks) -> None:
    once, short = fail.options(retry=0), {"retry": 0, "timeout": 0.05}
    cases = [(fail.request("connection"), "3 ConnectionError"), (fail.request("other"), "1 KeyError"),
             (fail.request("final"), "1 Final"), (fail.request("later"), "3 RetryAfter"),
             (once.request("connection"), "1 ConnectionError"), (fail.request("crash"), "3 ChronosError"),
             (fail.options(**short).request("timeout"), "1 TimeoutError"),
             (fail_async.request("connection"), "3 ConnectionError"), (fail_async.request("other"), "1 KeyError"),
             (fail_async.options(**short).request("timeout"), "1 TimeoutError"),
             *((task.options(total_timeout=2).request("timeout"), "1 TimeoutError") for task in (fail, fail_async)),
             *((task.options(timeout=1, labels={"late": "1"}).request("other"), "1 KeyError")
               for task in (fail, fail_async)),
             (JobRequest.task(fail.name, {"how": 1}, retry=Retry(2, 0.001)), "3 InvalidInput"),
             (JobRequest.task(fail.name, {"new": 1}, retry=Retry(2, 0.001)), "3 TypeError")]
    c.equal("a handler knows its last attempt", fail.submit("until last").wait(WAIT_S).attempt, 3)
    jobs = [app.client.submit(request).wait(WAIT_S) for request, _ in cases]
    expected = sorted(f"{job.id} {line}" for job, (_, line) in zip(jobs, cases))
    journal = directory / "journal"
    wait_for(lambda: len(journal.read_text().splitlines()) >= len(cases), WAIT_S)
    c.equal("on_failure follows the final failure, which retry_on can bring forward",
            sorted(journal.read_text().splitlines()), expected)
    c.equal("that attempt is the job's last", [(job.state, str(job.attempt)) for job in jobs],
            [("failed", line[0]) for _, line in cases])
    c.equal("a slow hook does not hide the error", [job.error for job in jobs if "late" in job.raw["spec"]["labels"]],
            ["KeyError"] * 2)


def test_parameters(c: checks.Checks) -> None:
    declared = [{"name": name, "type": f"PARAM_TYPE_{name}"} for name in ("BOOLEAN", "DATE", "INTEGER", "STRING")]
    app.client.schedule("typed", "@manual", parameters.request(), spec={"params": declared})
    values: dict[str, Any] = {"BOOLEAN": False, "DATE": date(2026, 5, 1), "INTEGER": 7, "STRING": "7"}
    c.equal("declared parameters arrive as their types",
            app.client.trigger("typed", values).wait(WAIT_S).steps["shop.typed"].result, repr(sorted(values.items())))
    app.client.schedule("idle", "@manual", JobRequest.task("unserved"))
    c.equal("the run of a single job can be cancelled", app.client.trigger("idle").cancel().state, "cancelled")


def test_repeated_batches(c: checks.Checks) -> None:
    def plan(owner: App, *names: str, **options: Any) -> Any:
        def submit() -> Any:
            members = [JobRequest.task(name) for name in names]
            return owner.client.submit_batch(members, **options).existing

        return testing.run(owner, owner.task(f"plan{len(owner.tasks)}")(submit).request())

    lenient, strict = App(namespaced=False, strict=False), App(namespaced=False)
    plan(lenient, "a")
    warnings()
    c.equal("a repeated call returns its batch", (plan(strict, "a"), warnings()), (True, []))
    for names in (["b"], ["a", "b"], ["not a name"]):
        c.check(f"with the members {names}, it fails", "other members" in error_of(plan, lenient, *names))
    c.check("it still submits the missing callback", "other members" in error_of(
        lambda: plan(strict, "b", callback=JobRequest.task("missing"))) and list(app.client.jobs(task="missing")))
    c.check("the error names generated values", "generated values" in error_of(plan, strict, "b"))
    c.check("another callback fails too",
            "another callback" in error_of(lambda: plan(lenient, "a", callback=JobRequest.task("other"))))


def test_changed_namespace(c: checks.Checks) -> None:
    def version(name: str, namespaced: bool) -> tuple[App, Any]:
        owner = App(name=name, namespaced=namespaced)
        task = owner.task("a-day")(today.function)
        if namespaced:
            owner.schedule("other", "@manual", task.request())
        owner.schedule("nightly", "@manual", task.request())
        return owner, task

    def names() -> list[str]:
        return sorted(re.findall(r"\S*(?:nightly|other|user-\d)", cluster.must("schedule", "list")))

    (old, before), (new, after), (other, foreign) = version("a", False), version("a", True), version("b", True)
    old.sync_schedules()
    old.client.schedule("user-1", "@manual", before.request())
    old.client.schedule("user-2", "@manual", JobRequest.shell("true"))
    cluster.must("schedule", "pause", "nightly")
    errors = [error_of(new.sync_schedules), error_of(lambda: new.sync_schedules(dry_run=True)),
              error_of(new.client.schedule, "user-1", "@manual", after.request()),
              error_of(new.client.delete_schedule, "user-1")]
    remedies = [found[1] if (found := re.search('"chronos (.*?)"', error)) else error for error in errors]
    c.equal("an app that has added a namespace cannot store or delete a schedule that has its plain name", remedies,
            ["schedule rename nightly a.nightly"] * 2 + ["schedule rename user-1 a.user-1"] * 2)
    c.equal("nothing has changed", names(), ["nightly", "user-1", "user-2"])
    other.sync_schedules()
    other.client.schedule("user-2", "@manual", foreign.request())
    other.client.schedule("b:user-1", "@manual", foreign.request())
    c.equal("another app can use the same names", names(),
            ["b.nightly", "b.other", "b.user-1", "b.user-2", "nightly", "user-1", "user-2"])
    c.check("it does not trigger a schedule outside its namespace",
            "NOT_FOUND" in error_of(new.client.trigger, "user-2"))
    for remedy in set(remedies):
        cluster.must(*remedy.split())
    new.client.schedule("user-1", "@manual", after.request())
    c.equal("after the remedy, the synchronization updates the schedule", vars(new.sync_schedules()),
            {"created": ["a.other"], "updated": ["a.nightly"], "deleted": []})
    c.check("it stays paused", json.loads(cluster.must("schedule", "get", "a.nightly", "-o", "json"))["paused"])
    calls = ((new, "user-1"), (new, "b:user-1"), (other, ":a.nightly"))
    c.equal("a trigger finds its own and foreign schedules",
            [app.client.job(owner.client.trigger(name).id).info().task for owner, name in calls],
            ["a:a-day", "b:a-day", "a:a-day"])
    c.check("an app that has removed its namespace is rejected too",
            "rename a.nightly nightly" in error_of(old.sync_schedules)
            and "rename a.user-1 user-1" in error_of(old.client.schedule, "user-1", "@manual", before.request()))
    c.equal("queue=None selects the app's queue", after.options(queue=None).request().spec["queue"], "a")
    c.equal("the result of an old job is converted", new._results.decode(before.name, "0001-01-01"), date.min)


def test_upstream_results(c: checks.Checks) -> None:
    def day(number: int) -> date:
        return date.fromordinal(number)

    def collect() -> str:
        return repr(list(context().inputs.values()))

    for strict, expected in ((False, "0001-01-01"), (True, date.min)):
        owner = App(namespaced=False, convert=True, strict=strict)
        first, second = owner.task(day), owner.task(collect)
        with testing.eager(owner):
            batch = owner.client.submit_batch([first.request(1)])
            c.equal(f"results and inputs are converted only in a strict app ({strict}), or on request",
                    (*batch.results(), *batch.results(convert=True), second.options(after=[first.submit(1).id]).submit()
                     .result()), (expected, date.min, repr([expected])))
    batch = app.client.submit_batch([today.request(), parameters.request()] * 20)
    batch.wait(WAIT_S)
    with mock.patch.object(app.client._transport, "send", wraps=app.client._transport.send) as send:
        c.equal("each result is converted by its own task", list(batch.results(convert=True)), [date.min, "[]"] * 20)
    c.check("the number of requests does not grow with the members", send.call_count <= 5, send.call_count)

    async def read() -> str:
        return collect()

    reader = owner.task(read)
    job = owner.client.submit(JobRequest.task("unserved", after=[(upstream := today.submit()).id]))
    owner._results[today.name] = today._types
    with _eager.attempt_of(owner, reader.request(), job.id, 1, 0, print, inputs={upstream.id: "0001-01-01"}) as call, \
            mock.patch.object(owner.client._transport, "send", side_effect=AssertionError):
        c.equal("an async handler reads its inputs without a blocking request",
                asyncio.run(_execute.execute_async(*call)), b'"[datetime.date(1, 1, 1)]"')


def test_queue_concurrency(c: checks.Checks) -> None:
    gate = directory / "gate"
    jobs = app.client.submit_many([hold.options(queue="pair").request(str(gate))] * 3)
    c.check("a queue runs as many jobs as its concurrency",
            poll_for(lambda: [job.info().state for job in jobs] == ["running", "running", "pending"], WAIT_S))
    c.equal("the other queues have their own processes", whoami.submit().result(WAIT_S)[0], "shop")
    c.equal("the third job still waits", jobs[2].info().state, "pending")
    gate.touch()


def test_synchronization(c: checks.Checks) -> None:
    def program(module: str, *names: str, **options: Any) -> Any:
        other = eval("App('twin')", {"App": App, "__name__": module})
        for name in names:
            other.task(name, cron="0 3 1 1 *", **options)(lambda: None)
        return other

    program("shop.tasks", "a", "b", retry=3).sync_schedules()
    c.equal("a dry run reports only real changes", [
        program("shop.tasks", "a", "b", **options).sync_schedules(dry_run=True).updated
        for options in ({"retry": 3}, {"retry": 4}, {})], [[], ["twin.a", "twin.b"], ["twin.a", "twin.b"]])
    c.check("another program with the same app name changes nothing",
            "prune_whole_source=True" in error_of(program("blog.tasks", "c").sync_schedules))
    c.equal("another module of the program can delete some schedules",
            program("shop.jobs", "a").sync_schedules().deleted, ["twin.b"])


def test_approvals(c: checks.Checks) -> None:
    """The conformance suite covers the decisions."""
    for name, options, queue in (("gate1", {}, "gate1"), ("gate2", {"namespaced": False}, "default"),
                                 ("gate3", {"defaults": {"queue": "team", "retry": 3}}, "team")):
        owner = App(name=name, **{"namespaced": True, **options})
        owner.schedule(f"{name}-flow", "@manual", [Step("own", JobRequest.approval()),
                                                   Step("other", JobRequest.approval(queue="legal"))])
        owner.sync_schedules()
        run = owner.client.trigger(f"{name}-flow")
        c.equal(f"{name}: an approval is in the app's queue by default",
                [item.raw["queue"] for item in owner.client.approvals(f"{name}-flow")], [queue, "legal"])
        c.equal(f"{name}: the stored definition is the declared one", owner.sync_schedules(dry_run=True).updated, [])
    c.check("an ambiguous step is not guessed", "step" in error_of(run.approve))
    c.check("a timeout of 0 does not select the default",
            "positive" in error_of(lambda: JobRequest.approval(timeout=0)))
    for helper in (testing.capture, testing.eager):
        with helper(owner):
            for call in (run.approve, run.reject, lambda: list(owner.client.approvals()),
                         lambda: owner.client.trigger("gate3-flow")):
                c.check(f"{helper.__name__}() declines", f"inside {helper.__name__}()" in error_of(call))
            c.check(f"{helper.__name__}() rejects an approval outside a workflow",
                    "step" in error_of(lambda: owner.client.submit(JobRequest.approval())))
    c.equal("the helpers have decided nothing", {item.state for item in run.info().approvals.values()}, {"open"})


def test_ticks_in_helpers(c: checks.Checks) -> None:
    since, until = datetime(2026, 1, 1, tzinfo=timezone.utc), datetime(2026, 1, 2, tzinfo=timezone.utc)
    owner, seen = App("ticks"), []
    task = owner.task("period")(lambda: seen.append((context().last_completed_tick, context().tick)))
    testing.run(owner, task.request(), last_completed_tick=since, tick=until)
    asyncio.run(testing.run_async(owner, task.request(), last_completed_tick=since, tick=until))
    testing.run(owner, task.request())
    with testing.eager(owner):
        task.submit()
    c.equal("a test sets the ticks, which are otherwise absent", seen, [(since, until)] * 2 + [(None, None)] * 2)
    c.check("a tick needs a time zone", "last_completed_tick needs a time zone" in error_of(
        lambda: testing.run(owner, task.request(), last_completed_tick=datetime(2026, 1, 1))))


checks.run(test_namespaces, test_failures, test_parameters, test_repeated_batches, test_upstream_results,
           test_changed_namespace, test_queue_concurrency, test_synchronization, test_nested_options,
           test_approvals, test_ticks_in_helpers,
           on_failure=lambda: print((directory / "log").read_text(errors="replace")[-3000:]))
