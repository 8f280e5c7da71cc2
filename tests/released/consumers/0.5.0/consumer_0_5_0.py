"""A shop's tasks, wrappers and tests, as written for the Python SDK of release 0.5.0. This file is frozen."""
from __future__ import annotations

import argparse
import asyncio
import dataclasses
import os
import subprocess
import sys
import unittest
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, timezone
from typing import Any, Literal, ParamSpec, TypeVar
from unittest import mock

from chronos_tasks import (App, AsyncBatch, AsyncClient, AsyncJob, AsyncRun, Batch, BatchProgress, Client, Context,
                           Final, Job, JobInfo, JobRequest, Member, Options, ResultUnusable, Retry, Run,
                           ScheduleChanges, Step, StepInfo, Task, UpstreamFailure, cli, context, testing)

P = ParamSpec("P")
R = TypeVar("R")
C = TypeVar("C")
State = Literal["pending", "running", "completed", "failed", "cancelled"]
QUEUE = "python-0-5"
WAIT = 120
NOW = datetime(2030, 1, 1, tzinfo=timezone.utc)
events: list[str] = []


class LoggedTask(Task[P, R, C]):
    def submit(self, /, *args: P.args, **kwargs: P.kwargs) -> Job[R]:
        events.append(f"submit {self.name}")
        return super().submit(*args, **kwargs)

    def for_item(self) -> JobRequest[R]:
        return super().for_item()


class ShopApp(App):
    task_class = LoggedTask

    def sync_schedules(self, *, dry_run: bool = False) -> ScheduleChanges:
        events.append("sync")
        return super().sync_schedules(dry_run=dry_run)

    def run(self, *, processes: int | None = None, async_concurrency: int = 100, queues: Sequence[str] = (),
            labels: Mapping[str, str] | None = None, name: str = "python", prefetch: int = 256,
            drain_timeout: float = 20, token: str | None = None, token_file: str | os.PathLike[str] | None = None,
            max_jobs: int | None = None, max_memory: float | None = None, capture_logs: bool = True,
            reload: bool = False) -> None:
        events.append(f"run {processes} {', '.join(queues)}")
        if sys.argv[1:] == ["worker"]:
            super().run(processes=processes, async_concurrency=async_concurrency, queues=queues, labels=labels,
                        name=name, prefetch=prefetch, drain_timeout=drain_timeout, token=token, token_file=token_file,
                        max_jobs=max_jobs, max_memory=max_memory, capture_logs=capture_logs, reload=reload)


class AuditedClient(Client):
    def submit(self, request: JobRequest[R]) -> Job[R]:
        return super().submit(request)

    def submit_many(self, requests: Iterable[JobRequest[R]], *, idempotency_key: str | None = None) -> list[Job[R]]:
        events.append("submit_many")
        return super().submit_many(requests, idempotency_key=idempotency_key)

    def submit_batch(self, members: Iterable[JobRequest[Any]], callback: JobRequest[R] | None = None, *,
                     name: str = "", idempotency_key: str | None = None) -> Batch[R]:
        events.append("submit_batch")
        return super().submit_batch(members, callback, name=name, idempotency_key=idempotency_key)

    def batch(self, batch_id: str | None = None) -> Batch[Any]:
        return super().batch(batch_id)

    def jobs(self, *, queue: str = "", task: str = "", states: Iterable[State] = (),
             labels: Mapping[str, str] | None = None, schedule: str = "") -> Iterator[JobInfo]:
        return super().jobs(queue=queue or QUEUE, task=task, states=states, labels=labels, schedule=schedule)

    def trigger(self, name: str, params: Mapping[str, str] | None = None, *, ignore_overlap: bool = False,
                idempotency_key: str | None = None) -> Run:
        events.append("trigger")
        return super().trigger(name, params, ignore_overlap=ignore_overlap, idempotency_key=idempotency_key)


class AuditedAsyncClient(AsyncClient):
    async def submit_many(self, requests: Iterable[JobRequest[R]], *,
                          idempotency_key: str | None = None) -> list[AsyncJob[R]]:
        return await super().submit_many(requests, idempotency_key=idempotency_key)

    async def trigger(self, name: str, params: Mapping[str, str] | None = None, *, ignore_overlap: bool = False,
                      idempotency_key: str | None = None) -> AsyncRun:
        return await super().trigger(name, params, ignore_overlap=ignore_overlap, idempotency_key=idempotency_key)


class FakeBatch(Batch[int]):
    def __init__(self) -> None:
        self.id, self.existing = "j1", False

    def progress(self) -> BatchProgress:
        return BatchProgress(total=2, completed=1, failed=1, cancelled=0)

    def members(self, *states: State) -> Iterator[Member]:
        return iter([Member(0, "j2", "completed", 4), Member(1, "j3", "failed", error="boom", item=5)])

    def results(self, timeout: float | None = None) -> Iterator[Any]:
        return iter([4])


@dataclasses.dataclass
class Order:
    number: int
    day: date


app = ShopApp(name=QUEUE, timeout=WAIT, convert=True, token_file=None)
BILLING: Options = {"queue": QUEUE, "retry": Retry(5, delay=30), "labels": {"team": "billing"},
                    "unique_conflict": "replace", "unique": "invoice", "delay": 5, "max_delay": 60}


@app.around_task
def trace_task(attempt: Context) -> Iterator[None]:
    events.append(f"start {attempt.task}")
    yield


@app.around_submit
def label_jobs(requests: list[JobRequest[Any]]) -> Iterator[None]:
    for request in requests:
        request.spec["limit_key"] = "shop"
    yield


@app.on_process_start
@app.on_process_exit
def reconnect() -> None:
    events.clear()


@app.on_process_crash
def report_crash(error: Exception, attempt: Context) -> None:
    events.append(f"{attempt.job_id} {error}")


@app.task(queue=QUEUE)
def square(n: int) -> int:
    if n < 0:
        raise Final("negative")
    return n * n


@app.task(queue=QUEUE)
def numbers() -> list[int]:
    return [1, 2]


@app.task(queue=QUEUE, cron="0 3 1 1 *", time_zone="Europe/Berlin", convert=False)
def add_up() -> int:
    return sum(member.result for member in app.client.batch().members("completed"))


@app.task(**BILLING)
def invoice(order: Order) -> Order:
    return Order(order.number + 1, order.day)


@app.task
async def cleanup() -> str:
    return describe(context())


def describe(attempt: Context) -> str:
    failed: list[str] = [failure.name for failure in attempt.upstream_failures]
    assert attempt.origin_id == attempt.job_id and isinstance(attempt.worker_id + attempt.member_of, str)
    return f"{attempt.is_async} {attempt.item} {attempt.position} {failed} {attempt.params}"


def conflict_rule(options: Options) -> Literal["existing", "refuse", "replace"]:
    return options.get("unique_conflict", "existing")


def rule_of_dependencies(options: Options) -> Literal["all_success", "all_done", "any_failed"]:
    return options.get("when", "all_success")


class UnitTests(unittest.TestCase):
    def setUp(self) -> None:
        events.clear()

    def test_options(self) -> None:
        self.assertEqual((conflict_rule(BILLING), rule_of_dependencies(BILLING)), ("replace", "all_success"))
        request = square.options(after_run=["j1"], when="all_done").request(2)
        self.assertEqual(request.spec["after_run"], ["j1"])
        self.assertEqual(JobRequest(request.spec, request.fields, request.decode), request)
        self.assertEqual(JobRequest(**vars(request)).spec, request.spec)

    def test_run(self) -> None:
        order = Order(1, date(2030, 1, 2))
        self.assertEqual(testing.run(app, invoice.request(order)).day, order.day)
        self.assertEqual(testing.run(app, square.for_item(), item=3), 9)
        self.assertEqual(testing.run(app, add_up.request(), results=[1, 2, ValueError("boom")]), 3)
        self.assertEqual(events, ["start invoice", "start square", "start add_up"])
        text = testing.run(app, cleanup.request(), position=2, params={"day": "1"},
                           upstream_failures=[UpstreamFailure("load", exit_code=1, last_line="boom")])
        self.assertEqual(text, "True None 2 ['load'] {'day': '1'}")

    def test_capture(self) -> None:
        with testing.capture(app) as submitted:
            for number in (1, 2):
                invoice.submit(Order(number, date(2030, 1, 2)))
        self.assertEqual([request.spec["task"]["input"] for request in submitted],
                         [{"order": {"number": 2, "day": "2030-01-02"}}])
        self.assertEqual((submitted[0].spec["limit_key"], events), ("shop", ["submit invoice"] * 2))

    def test_capture_with_other_options(self) -> None:
        with testing.capture(app) as submitted:
            invoice.options(labels={"tenant": "acme"}, retry=1).submit(Order(1, date(2030, 1, 2)))
        self.assertEqual(submitted[0].spec["labels"], {"tenant": "acme"})

    def test_captured_batch(self) -> None:
        with testing.capture(app) as submitted:
            app.client.submit_batch(map(square.request, (1, 2, 3)), add_up.request(), name="squares")
        self.assertEqual(testing.run_batch(app, submitted), 14)
        self.assertEqual(asyncio.run(testing.run_batch_async(app, submitted)), 14)

    def test_mock_client_with_other_options(self) -> None:
        with mock.patch.object(app, "client", mock.create_autospec(Client, instance=True)) as client:
            invoice.options(retry=1).submit(Order(1, date(2030, 1, 2)))
        self.assertEqual(client.submit.call_args.args[0].spec["retry"]["times"], 1)

    def test_fake_batch(self) -> None:
        with mock.patch.object(app.client, "batch", return_value=FakeBatch()):
            self.assertEqual(list(app.client.batch("j1").results()), [4])
            self.assertEqual(dataclasses.asdict(app.client.batch("j1").progress())["failed"], 1)
        self.assertEqual(dataclasses.asdict(next(FakeBatch().members())),
                         {"position": 0, "job_id": "j2", "state": "completed", "result": 4, "error": "", "item": None})

    def test_built_context(self) -> None:
        assignment = {"attempt": {"job_id": "j1", "attempt": 2, "fencing_token": 5}, "task": "t", "queue": "q",
                      "item": 7, "position": 1, "inputs": {"a": 1}}
        attempt = Context(assignment, lambda kind, value: events.append(kind), False)
        attempt.progress(0.5)
        self.assertEqual((describe(attempt), attempt.inputs, events), ("False 7 1 [] {}", {"a": 1}, ["progress"]))

    def test_built_results(self) -> None:
        info = JobInfo("j1", "completed", "q", None, None, None, 1, None, "", "", None, NOW, NOW, {"result_error": "x"})
        self.assertIs(ResultUnusable(info).job, info)
        self.assertEqual(StepInfo("j2", "completed", False, True, "", result=3, result_omitted=False).result, 3)
        self.assertEqual(ScheduleChanges(["a"], [], []).created, ["a"])

    def test_worker_command(self) -> None:
        parser = argparse.ArgumentParser()
        cli.add_worker_arguments(parser)
        cli.execute(app, vars(parser.parse_args(["--processes", "2", "--queue", "mail"])))
        self.assertEqual(events, ["run 2 mail"])

    def test_worker_command_with_stored_options(self) -> None:
        options = {"processes": 2, "async_concurrency": 5, "queues": ["mail"], "labels": [], "name": "shop",
                   "drain_timeout": 1, "sync_schedules": False}
        cli.execute(app, options)
        self.assertEqual(events, ["run 2 mail"])


class ClusterTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        worker = subprocess.Popen([sys.executable, __file__, "worker"])
        cls.addClassCleanup(worker.wait)
        cls.addClassCleanup(worker.terminate)

    def test_batch(self) -> None:
        client = AuditedClient(timeout=WAIT)
        batch = client.submit_batch([square.request(2), square.request(3)], add_up.request(), idempotency_key=QUEUE)
        self.assertEqual(batch.callback.result(WAIT) + 1, 14)
        self.assertEqual((list(batch.results(WAIT)), client.batch(batch.id).progress().completed), ([4, 9], 2))
        self.assertEqual([job.replaced_by for job in client.jobs(task="add_up")], [None])

    def test_bulk_submit(self) -> None:
        client = AuditedClient(timeout=WAIT)
        first, second = (client.submit_many([square.request(4)], idempotency_key=f"{QUEUE}-bulk") for _ in range(2))
        self.assertEqual((second[0].id, second[0].existing, first[0].result(WAIT)), (first[0].id, True, 16))

    def test_schedules(self) -> None:
        app.schedule(QUEUE, "@manual", [Step("list", numbers.request()),
                                        Step("each", square.for_item(), for_each="list", run_if_cancelled=False)])
        self.assertEqual(sorted(app.sync_schedules().created), [QUEUE, f"{QUEUE}.add_up"])
        run = AuditedClient(timeout=WAIT).trigger(QUEUE).wait(WAIT)
        self.assertEqual(run.steps["list"].result, [1, 2])
        self.assertEqual(list(app.client.batch(run.steps["each"].job_id).results()), [1, 4])

    def test_async_client(self) -> None:
        async def use() -> None:
            async with AuditedAsyncClient(timeout=WAIT) as client:
                jobs = await client.submit_many([square.request(5)])
                self.assertEqual(await jobs[0].result(WAIT), 25)
                batch: AsyncBatch[Any] = await client.submit_batch([square.request(6)])
                self.assertEqual([result async for result in batch.results(WAIT)], [36])

        asyncio.run(use())


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        app.run(processes=1, queues=[QUEUE], max_jobs=100, max_memory=500, capture_logs=False, drain_timeout=1)
    else:
        unittest.main()
