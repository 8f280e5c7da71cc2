"""A shop's tasks, wrappers and tests, as written for the Python SDK of release 0.4.0. This file is frozen."""
from __future__ import annotations

import asyncio
import dataclasses
import subprocess
import sys
import unittest
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any, Literal, TypeVar
from unittest import mock

import chronos_tasks
from chronos_tasks import (ApiError, App, AsyncClient, AsyncJob, AsyncRun, BatchError, ChronosError, Client, Context,
                           Final, Job, JobCancelled, JobFailed, JobInfo, JobRequest, Options, Progress, Retry,
                           RetryAfter, Run, RunInfo, Snooze, Step, StepInfo, Stopped, Task, Unavailable, WaitTimeout,
                           context, testing)

R = TypeVar("R")
State = Literal["pending", "running", "completed", "failed", "cancelled"]
QUEUE = "python-0-4"
WAIT = 120
NOW = datetime(2030, 1, 1, tzinfo=timezone.utc)


class ShopApp(App):
    def run(self, *, processes: int | None = None, async_concurrency: int = 100, queues: Sequence[str] = (),
            labels: Mapping[str, str] | None = None, name: str = "python", prefetch: int = 256,
            drain_timeout: float = 20, token: str | None = None) -> None:
        super().run(processes=processes, async_concurrency=async_concurrency, queues=queues or [QUEUE], labels=labels,
                    name=name, prefetch=prefetch, drain_timeout=drain_timeout, token=token)


class AuditedClient(Client):
    def __init__(self) -> None:
        super().__init__(None, token=None, tls=None, timeout=WAIT, trace=None)
        self.audit: list[str] = []

    def submit(self, request: JobRequest[R]) -> Job[R]:
        self.audit.append("submit")
        return super().submit(request)

    def submit_many(self, requests: Iterable[JobRequest[R]]) -> list[Job[R]]:
        self.audit.append("submit_many")
        return super().submit_many(requests)

    def job(self, job_id: str) -> Job[Any]:
        return super().job(job_id.strip())

    def jobs(self, *, queue: str = "", task: str = "", states: Iterable[State] = (),
             labels: Mapping[str, str] | None = None, schedule: str = "") -> Iterator[JobInfo]:
        return super().jobs(queue=queue or QUEUE, task=task, states=states, labels=labels, schedule=schedule)

    def delete_schedule(self, name: str) -> None:
        self.audit.append("delete_schedule")
        super().delete_schedule(name)

    def trigger(self, name: str, params: Mapping[str, str] | None = None, *, ignore_overlap: bool = False,
                idempotency_key: str | None = None) -> Run:
        self.audit.append("trigger")
        return super().trigger(name, params, ignore_overlap=ignore_overlap, idempotency_key=idempotency_key)

    def run(self, run_id: str) -> Run:
        return super().run(run_id.strip())

    def close(self) -> None:
        self.audit.append("close")
        super().close()


class CountingClient(AsyncClient):
    submits = 0

    async def submit(self, request: JobRequest[R]) -> AsyncJob[R]:
        self.submits += 1
        return await super().submit(request)

    async def close(self) -> None:
        await super().close()


class PatientJob(Job[int]):
    def result(self, timeout: float | None = None) -> int:
        return super().result(timeout or WAIT)


class OutOfStock(Final):
    pass


app = ShopApp(timeout=WAIT, trace=lambda carrier: None)
BILLING: Options = {"queue": QUEUE, "retry": Retry(2, delay=timedelta(seconds=30), factor=3, max_delay=600),
                    "labels": {"team": "billing"}, "timeout": 60}


@app.task("add", queue=QUEUE)
def add(a: int, b: int = 1) -> int:
    context().progress(0.5, "adding")
    return a + b


@app.task(queue=QUEUE)
async def greet(name: str) -> str:
    return f"hello {name}"


@app.task(**BILLING)
def charge(order: int) -> str:
    if order == 0:
        raise OutOfStock("nothing to charge")
    if order == 1:
        raise RetryAfter(timedelta(seconds=5), "the bank is busy")
    if order == 2:
        raise Snooze(5)
    return describe(context())


@app.task(queue=QUEUE)
def total() -> str:
    return f"{context().params['currency']} {sum(context().inputs.values())}"


def describe(attempt: Context) -> str:
    tick: datetime | None = attempt.tick
    texts: list[str] = [attempt.schedule, attempt.step, attempt.run_id, attempt.traceparent, attempt.tracestate]
    assert tick is None and attempt.stop_reason is None and attempt.fencing_token >= 0 and attempt.job_id
    return f"{attempt.task} {attempt.queue} {attempt.attempt} {attempt.failures} {''.join(texts)}".strip()


def retries(options: Options) -> int:
    retry = options.get("retry", 0)
    return retry if isinstance(retry, int) else retry.times


def summary(job: JobInfo) -> tuple[State, str | None, bool]:
    created: datetime = job.created_at
    assert job.finished_at is None or job.finished_at >= created
    return job.state, job.task, job.finished


class UnitTests(unittest.TestCase):
    def test_options(self) -> None:
        self.assertEqual(retries(BILLING), 2)
        self.assertEqual(dataclasses.astuple(Retry(3)), (3, 10, 2, None))
        task: Task[..., int, int] = add
        self.assertEqual((task.name, task.app, sorted(app.tasks)), ("add", app, ["add", "charge", "greet", "total"]))
        self.assertTrue(chronos_tasks.__version__)

    def test_requests(self) -> None:
        request = add.options(delay=2, unique="k", idempotency_key="once", env={"A": "1"}, lost_after=None).request(1)
        self.assertEqual(request.spec["task"], {"name": "add", "input": {"a": 1}})
        self.assertEqual((request.spec["delay_ms"], request.spec["unique"]["key"]), (2000, "k"))
        self.assertEqual(request.fields, {"idempotency_key": "once"})
        self.assertEqual(dataclasses.replace(request, fields={}).spec, request.spec)
        self.assertEqual(JobRequest.task("t", [1], run_at=NOW).spec["run_at_ms"], NOW.timestamp() * 1000)
        self.assertEqual(JobRequest.shell("true", queue="q").spec["shell"], "true")
        self.assertEqual(JobRequest.command(["true"]).spec["command"], {"argv": ["true"]})
        self.assertEqual(JobRequest.http("http://127.0.0.1/", method="PUT").spec["http"]["method"], "PUT")
        self.assertEqual(JobRequest.container("debian", ["true"], pull="never").spec["container"]["image"], "debian")

    def test_run(self) -> None:
        reports: list[Progress] = []
        self.assertEqual(testing.run(app, add.request(2, b=3), progress=reports) + 1, 6)
        self.assertEqual(reports, [Progress(0.5, "adding")])
        self.assertEqual(testing.run(app, charge.request(7), attempt=3, failures=2), f"charge {QUEUE} 3 2")
        self.assertEqual(testing.run(app, total.request(), inputs={"a": 1, "b": 2}, params={"currency": "EUR"},
                                     step="total", run_id="j1"), "EUR 3")
        self.assertEqual(asyncio.run(testing.run_async(app, greet.request("you"))), "hello you")
        self.assertEqual(asyncio.run(greet("you")), "hello you")

    def test_outcomes(self) -> None:
        for order, error in enumerate((OutOfStock, RetryAfter, Snooze)):
            with self.assertRaises(error):
                testing.run(app, charge.request(order))
        self.assertFalse(issubclass(Stopped, Exception))

    def test_capture(self) -> None:
        with testing.capture(app) as submitted:
            job: Job[int] = add.submit(1)
            app.client.submit_many([add.request(2), add.request(3)])
            asyncio.run(greet.submit_async("you"))
        self.assertEqual((job.existing, len(submitted)), (False, 4))
        self.assertEqual(testing.run(app, submitted[2]), 4)

    def test_capture_with_other_options(self) -> None:
        with testing.capture(app) as submitted:
            charge.options(labels={"tenant": "acme"}, retry=1).submit(7)
        self.assertEqual(submitted[0].spec["labels"], {"tenant": "acme"})

    def test_mock_client(self) -> None:
        with mock.patch.object(app, "client", mock.create_autospec(Client, instance=True)) as client:
            add.submit(1)
        client.submit.assert_called_once_with(add.request(1))

    def test_mock_context(self) -> None:
        fake = mock.Mock(spec=Context, job_id="j1", task="t", queue="q", attempt=1, failures=0, fencing_token=1,
                         tick=None, stop_reason=None, schedule="", step="", run_id="", traceparent="", tracestate="")
        with mock.patch(f"{__name__}.context", return_value=fake):
            self.assertEqual(charge(7), "t q 1 0")

    def test_built_context(self) -> None:
        assignment = {"attempt": {"job_id": "j1", "attempt": 2, "fencing_token": 5}, "task": "t", "queue": "q"}
        self.assertEqual(describe(Context(assignment, lambda milli, text: None)), "t q 2 0")

    def test_built_results(self) -> None:
        info = JobInfo("j1", "failed", "q", "add", {}, None, 1, "error", "boom", "", None, NOW, NOW, {})
        self.assertEqual(summary(JobFailed(info).job), ("failed", "add", True))
        self.assertEqual(JobCancelled(dataclasses.replace(info, state="cancelled")).job.state, "cancelled")
        run = RunInfo("j1", "s", "completed", {"a": StepInfo("j2", "completed", False, False, "")}, {}, {})
        self.assertTrue(run.finished)
        error = Unavailable("UNAVAILABLE", "no node", "no-leader")
        self.assertEqual((error.code, error.reason), ("UNAVAILABLE", "no-leader"))
        self.assertEqual(BatchError([error]).results, [error])
        self.assertTrue(isinstance(error, ApiError) and issubclass(WaitTimeout, (ChronosError, TimeoutError)))


class ClusterTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        worker = subprocess.Popen([sys.executable, __file__, "worker"])
        cls.addClassCleanup(worker.wait)
        cls.addClassCleanup(worker.terminate)

    def test_jobs(self) -> None:
        with mock.patch.object(app, "client", AuditedClient()) as client, client:
            job = add.submit(1, 2)
            self.assertEqual(PatientJob(client, job.id, True).result(), 3)
            self.assertEqual([each.result(WAIT) for each in client.submit_many(map(add.request, (1, 2)))], [2, 3])
            self.assertEqual(summary(client.job(job.id).info()), ("completed", "add", True))
            self.assertIn(job.id, [each.id for each in client.jobs(task="add", states=["completed"])])
        self.assertEqual(client.audit, ["submit", "submit_many", "close"])

    def test_failures(self) -> None:
        with self.assertRaises(JobFailed) as failed:
            charge.submit(0).result(WAIT)
        self.assertIn("nothing to charge", failed.exception.job.error)
        delayed = add.options(delay=3600).submit(1)
        self.assertRaises(WaitTimeout, delayed.wait, 0.01)
        self.assertEqual(delayed.cancel().state, "cancelled")
        self.assertRaises(JobCancelled, delayed.result)
        with self.assertRaises(ApiError) as missing:
            app.client.trigger("missing")
        self.assertEqual(missing.exception.code, "NOT_FOUND")

    def test_workflow(self) -> None:
        client = AuditedClient()
        steps = [Step("a", add.request(1)), Step("b", add.request(2)), Step("sum", total.request(), ["a", "b"])]
        client.schedule(QUEUE, "@manual", steps, time_zone="UTC", overlap="allow", spec={"labels": {"team": "shop"}})
        run = client.run(client.trigger(QUEUE, {"currency": "EUR"}, idempotency_key="first").id).wait(WAIT)
        self.assertEqual((run.state, run.schedule, run.params), ("completed", QUEUE, {"currency": "EUR"}))
        self.assertEqual(client.job(run.steps["sum"].job_id).result(), "EUR 5")
        client.delete_schedule(QUEUE)

    def test_async_client(self) -> None:
        async def use() -> None:
            client = CountingClient(timeout=WAIT)
            async with client:
                job = await client.submit(greet.request("you"))
                self.assertEqual((await job.result(WAIT), client.submits), ("hello you", 1))
                found: AsyncIterator[JobInfo] = client.jobs(queue=QUEUE, task="greet")
                self.assertEqual([each.id async for each in found], [job.id])
                self.assertIsInstance(client.run("j1"), AsyncRun)

        asyncio.run(use())


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        app.run(processes=1, labels={"release": "0.4.0"}, drain_timeout=1)
    else:
        unittest.main()
