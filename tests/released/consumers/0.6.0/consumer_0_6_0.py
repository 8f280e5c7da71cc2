"""A shop's tasks, wrappers and tests, as written for the Python SDK of release 0.6.0. This file is frozen."""
from __future__ import annotations

import argparse
import asyncio
import os
import subprocess
import sys
import unittest
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, timezone
from typing import Any, Literal, ParamSpec, TypeVar, Union
from unittest import mock

from chronos_tasks import (ApiError, App, AsyncClient, AsyncJob, AsyncRun, Batch, BatchError, Client, Context, Job,
                           JobFailed, JobInfo, JobRequest, Options, Retry, Run, RunInfo, Step, Task, TaskOptions, cli,
                           context, testing, validate)

P = ParamSpec("P")
R = TypeVar("R")
C = TypeVar("C")
State = Literal["pending", "running", "completed", "failed", "cancelled"]
Waiting = Literal["queued", "scheduled", "retrying", "blocked"]
Params = Mapping[str, Union[str, int, bool, date]]
NAME = "python-0-6"
WAIT = 120
NOW = datetime(2030, 1, 1, tzinfo=timezone.utc)
events: list[str] = []


class LoggedTask(Task[P, R, C]):
    def request(self, /, *args: P.args, **kwargs: P.kwargs) -> JobRequest[R]:
        return super().request(*args, **kwargs)

    def parse_result(self, value: Any) -> R:
        return super().parse_result(value)

    async def submit_async(self, /, *args: P.args, **kwargs: P.kwargs) -> AsyncJob[R]:
        events.append(f"submit {self.name}")
        return await super().submit_async(*args, **kwargs)


class ShopApp(App):
    task_class = LoggedTask

    def run(self, *, processes: int | None = None, async_concurrency: int = 100,
            queues: Sequence[str] | Mapping[str, int | None] = (), labels: Mapping[str, str] | None = None,
            name: str = "python", prefetch: int = 256, drain_timeout: float = 20, token: str | None = None,
            token_file: str | os.PathLike[str] | None = None, max_jobs: int | None = None,
            max_memory: float | None = None, capture_logs: bool = True, kill_leftovers: bool | None = None,
            complete_after_stop: bool = False, plain_names: bool = False, reload: bool = False,
            exit_when_idle: float | None = None) -> None:
        events.append(f"run {queues} {exit_when_idle}")
        if sys.argv[1:] == ["worker"]:
            super().run(processes=processes, async_concurrency=async_concurrency, queues=queues, labels=labels,
                        name=name, prefetch=prefetch, drain_timeout=drain_timeout, token=token, token_file=token_file,
                        max_jobs=max_jobs, max_memory=max_memory, capture_logs=capture_logs,
                        kill_leftovers=kill_leftovers, complete_after_stop=complete_after_stop,
                        plain_names=plain_names, reload=reload, exit_when_idle=exit_when_idle)


class AuditedClient(Client):
    def submit_many(self, requests: Iterable[JobRequest[R]], *, idempotency_key: str | None = None,
                    partial: bool = False) -> list[Job[R]]:
        return super().submit_many(requests, idempotency_key=idempotency_key, partial=partial)

    def jobs(self, *, queue: str = "", task: str = "", states: Iterable[State] = (),
             labels: Mapping[str, str] | None = None, schedule: str = "",
             waiting: Iterable[Waiting] = ()) -> Iterator[JobInfo]:
        return super().jobs(queue=queue or NAME, task=task, states=states, labels=labels, schedule=schedule,
                            waiting=waiting)

    def demand(self, queue: str) -> int:
        return min(super().demand(queue), 10)

    def trigger(self, name: str, params: Params | None = None, *, ignore_overlap: bool = False,
                idempotency_key: str | None = None) -> Run:
        return super().trigger(name, params, ignore_overlap=ignore_overlap, idempotency_key=idempotency_key)


class AuditedAsyncClient(AsyncClient):
    async def submit_many(self, requests: Iterable[JobRequest[R]], *, idempotency_key: str | None = None,
                          partial: bool = False) -> list[AsyncJob[R]]:
        return await super().submit_many(requests, idempotency_key=idempotency_key, partial=partial)

    async def jobs(self, *, queue: str = "", task: str = "", states: Iterable[State] = (),
                   labels: Mapping[str, str] | None = None, schedule: str = "",
                   waiting: Iterable[Waiting] = ()) -> AsyncIterator[JobInfo]:
        async for job in super().jobs(queue=queue or NAME, task=task, states=states, labels=labels, waiting=waiting):
            yield job

    async def trigger(self, name: str, params: Params | None = None, *, ignore_overlap: bool = False,
                      idempotency_key: str | None = None) -> AsyncRun:
        return await super().trigger(name, params, ignore_overlap=ignore_overlap, idempotency_key=idempotency_key)


class FakeJob(Job[int]):
    def __init__(self) -> None:
        self.id, self.existing = "j1", False

    def info(self) -> JobInfo:
        return JobInfo(self.id, "pending", "q", "t", None, None, 0, None, "", "", None, NOW, None, {})

    def wait(self, timeout: float | None = None) -> JobInfo:
        return self.info()

    def cancel(self) -> JobInfo:
        return self.info()

    def run_now(self) -> None:
        events.append("run_now")


class FakeBatch(Batch[int]):
    def __init__(self) -> None:
        self.id, self.existing = "j1", False

    def results(self, timeout: float | None = None, *, convert: bool = False) -> Iterator[Any]:
        return iter([convert])


class PatientRun(Run):
    def wait(self, timeout: float | None = None) -> RunInfo:
        return super().wait(timeout or WAIT)

    def rerun(self, *, current_definition: bool = False, from_steps: Sequence[str] = (),
              ignore_overlap: bool = False) -> Run:
        return super().rerun(current_definition=True, from_steps=from_steps, ignore_overlap=ignore_overlap)


def alert(error: BaseException, attempt: Context) -> None:
    events.append(f"{attempt.task} failed in attempt {attempt.attempt}: {error}")


DEFAULTS: TaskOptions = {"labels": {"team": "shop"}, "retry": Retry(2, delay=0.01), "retry_on": (ConnectionError,)}
app = ShopApp(name=NAME, timeout=WAIT, namespaced=True, strict=True, plain_names=False, defaults=DEFAULTS,
              on_failure=alert)


@app.task
def next_day(day: date) -> date:
    return date.fromordinal(day.toordinal() + 1)


@app.task(on_failure=lambda error, attempt: events.append("own hook"))
def connect(until: int) -> bool:
    if until < 0:
        raise ValueError("invalid")
    if context().attempt < until:
        raise ConnectionError("refused")
    return context().is_last_attempt


@app.task(retry_on=lambda error: isinstance(error, OSError))
async def report() -> str:
    labels: dict[str, str] = context().labels
    return f"{labels['team']} {context().typed_params} {context().inputs}"


def conflict_rule(options: Options) -> Literal["existing", "refuse", "replace", "wait"]:
    return options.get("unique_conflict", "existing")


class UnitTests(unittest.TestCase):
    def setUp(self) -> None:
        events.clear()

    def test_options(self) -> None:
        ordered: Options = {"unique": "account", "unique_conflict": "wait", "labels": {"tenant": "acme"}}
        spec = connect.options(**ordered).request(1).spec
        self.assertEqual((conflict_rule(ordered), spec["unique"]["key"]), ("wait", f"{NAME}:account"))
        self.assertEqual((spec["queue"], spec["task"]["name"]), (NAME, f"{NAME}:connect"))
        self.assertEqual(spec["labels"], {"team": "shop", "tenant": "acme"})
        self.assertEqual(next_day.parse_result("2030-01-02").day, 2)

    def test_validate(self) -> None:
        validate(JobRequest.http("http://127.0.0.1/", method="PUT", body="{}"))
        self.assertRaises(ApiError, validate, JobRequest.shell("true", queue="not a name"))

    def test_run(self) -> None:
        self.assertEqual(testing.run(app, report.request(), params={"n": 2, "dry": True}),
                         "shop {'n': 2, 'dry': True} {}")
        self.assertTrue(testing.run(app, connect.request(1), attempt=3, failures=2))

    def test_eager(self) -> None:
        with testing.eager(app) as submitted:
            self.assertEqual(next_day.submit(date(2030, 1, 1)).result(), date(2030, 1, 2))
            self.assertTrue(connect.submit(3).result())
            self.assertRaises(JobFailed, connect.submit(-1).result)
        self.assertEqual((len(submitted), events), (3, ["own hook", f"{NAME}:connect failed in attempt 1: invalid"]))
        with testing.eager(app, propagate=True), self.assertRaises(ValueError):
            connect.submit(-1)

    def test_capture(self) -> None:
        with testing.capture(app) as submitted:
            asyncio.run(next_day.submit_async(date(2030, 1, 1)))
        self.assertEqual(submitted[0].spec["task"]["input"], {"day": "2030-01-01"})
        self.assertEqual(events, [f"submit {NAME}:next_day"])

    def test_mocks(self) -> None:
        with mock.patch.object(app, "client", mock.create_autospec(Client, instance=True)) as client:
            client.submit.return_value, client.batch.return_value = FakeJob(), FakeBatch()
            connect.options(retry=1, labels={"a": "b"}).submit(1).run_now()
            self.assertEqual(list(app.client.batch("j1").results(convert=True)), [True])
        self.assertEqual(events, ["run_now"])

    def test_built_context(self) -> None:
        assignment = {"attempt": {"job_id": "j1", "attempt": 2, "fencing_token": 5}, "task": "t",
                      "labels": {"team": "shop"}, "retry_delay_ms": -1}
        attempt = Context(assignment, lambda kind, value: None, False, completes_after_stop=True)
        self.assertEqual((attempt.labels, attempt.is_last_attempt, attempt.inputs), ({"team": "shop"}, True, {}))

    def test_worker_command(self) -> None:
        parser = argparse.ArgumentParser()
        cli.add_worker_arguments(parser)
        cli.execute(app, vars(parser.parse_args(["--queue", "mail=2", "--exit-when-idle", "5"])))
        self.assertEqual(events, ["run {'mail': 2} 5.0"])


class ClusterTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        worker = subprocess.Popen([sys.executable, __file__, "worker"])
        cls.addClassCleanup(worker.wait)
        cls.addClassCleanup(worker.terminate)

    def test_waiting_job(self) -> None:
        client, job = AuditedClient(timeout=WAIT), connect.options(delay=3600).submit(3)
        (info,) = client.jobs(waiting=["scheduled"])
        reason: Waiting | None = info.wait_reason
        self.assertEqual((info.id, reason, info.blocked_by, client.demand(NAME)), (job.id, "scheduled", None, 0))
        self.assertIsInstance(info.starts_at, datetime)
        job.run_now()
        self.assertTrue(job.result(WAIT))

    def test_partial_submit(self) -> None:
        requests = [JobRequest.task("unserved", value, queue=f"{NAME}-other") for value in (1, object())]
        with self.assertRaises(BatchError) as raised:
            AuditedClient(timeout=WAIT).submit_many(requests, partial=True)
        self.assertEqual([isinstance(each, Job) for each in raised.exception.results], [True, False])

    def test_workflow(self) -> None:
        steps = [Step("day", next_day.request(date(2030, 1, 1))), Step("report", report.request(), after=["day"])]
        app.client.schedule("daily", "@manual", steps, spec={"params": [{"name": "n", "type": "PARAM_TYPE_INTEGER"}]})
        client = AuditedClient(timeout=WAIT)
        run = PatientRun(client, client.trigger(f"{NAME}.daily", {"n": 2}).id).wait()
        self.assertEqual(run.steps["report"].result, "shop {'n': 2} {'day': datetime.date(2030, 1, 2)}")

    def test_async_client(self) -> None:
        async def use() -> None:
            async with AuditedAsyncClient(timeout=WAIT) as client:
                (job,) = await client.submit_many([next_day.request(date(2030, 1, 5))], partial=True)
                self.assertEqual(await job.result(WAIT), date(2030, 1, 6))
                self.assertIn(job.id, [each.id async for each in client.jobs(states=["completed"])])

        asyncio.run(use())


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        app.run(queues={NAME: 1}, kill_leftovers=True, complete_after_stop=True, drain_timeout=1)
    else:
        unittest.main()
