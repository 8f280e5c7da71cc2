"""A shop's tasks, wrappers and tests, as written for the Python SDK of release 0.8.0. This file is frozen."""
from __future__ import annotations

import argparse
import asyncio
import dataclasses
import os
import subprocess
import sys
import unittest
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from datetime import date, datetime, timedelta, timezone
from typing import Any, TypeVar, overload
from unittest import mock

from chronos_tasks import (ApiError, App, ApprovalInfo, ApprovalResult, AsyncBatch, AsyncClient, AsyncJob, AsyncRun,
                           Batch, Checkpoint, CheckpointError, ChronosError, Client, Context, Final, Job, JobRequest,
                           Retry, Run, Step, Stopped, TaskOptions, cli, context, testing)

R = TypeVar("R")
NAME = "python-0-8"
WAIT = 120
events: list[str] = []


class ShopApp(App):
    def __init__(self, name: str, **options: Any) -> None:
        super().__init__(name, edition=2, **options)


@dataclasses.dataclass(frozen=True)
class BoundedRetry(Retry):
    def __post_init__(self) -> None:
        if self.times > 9:
            raise ValueError("too many retries")


class AuditedClient(Client):
    def approvals(self, schedule: str = "") -> Iterator[ApprovalInfo]:
        return super().approvals(schedule)

    def run(self, run_id: str) -> Run:
        return AuditedRun(self, run_id)


class AuditedAsyncClient(AsyncClient):
    async def approvals(self, schedule: str = "") -> AsyncIterator[ApprovalInfo]:
        async for approval in super().approvals(schedule):
            yield approval

    def run(self, run_id: str) -> AsyncRun:
        return AuditedAsyncRun(self, run_id)


class AuditedRun(Run):
    def approve(self, step: str = "", *, value: object = None, reason: str = "") -> ApprovalInfo:
        return super().approve(step, value=value, reason=f"audited: {reason}")

    def reject(self, step: str = "", *, reason: str = "") -> ApprovalInfo:
        return super().reject(step, reason=f"audited: {reason}")


class AuditedAsyncRun(AsyncRun):
    async def approve(self, step: str = "", *, value: object = None, reason: str = "") -> ApprovalInfo:
        return await super().approve(step, value=value, reason=f"audited: {reason}")

    async def reject(self, step: str = "", *, reason: str = "") -> ApprovalInfo:
        return await super().reject(step, reason=f"audited: {reason}")


# Only the SDK constructs jobs and batches, so these four classes test the types alone.
class AuditedJob(Job[R]):
    def retry(self, *, from_start: bool = False) -> Job[R]:
        return super().retry(from_start=from_start)


class AuditedAsyncJob(AsyncJob[R]):
    async def retry(self, *, from_start: bool = False) -> AsyncJob[R]:
        return await super().retry(from_start=from_start)


class AuditedBatch(Batch[R]):
    def reopen(self, *, from_start: bool = False) -> Batch[R]:
        return super().reopen(from_start=from_start)


class AuditedAsyncBatch(AsyncBatch[R]):
    async def reopen(self, *, from_start: bool = False) -> AsyncBatch[R]:
        return await super().reopen(from_start=from_start)


class FakeContext(Context):
    """Records the stages and saves instead of storing them."""

    @property
    def saved(self) -> Any:
        return None

    @property
    def draining(self) -> bool:
        return False

    @property
    def last_completed_tick(self) -> datetime | None:
        return None

    def save(self, value: object) -> None:
        events.append(f"save {value}")

    async def save_async(self, value: object) -> None:
        self.save(value)

    def stage(self, name: str, function: Callable[..., R], /, *args: Any, **kwargs: Any) -> R:
        events.append(f"stage {name}")
        return function(*args, **kwargs)

    @overload
    async def stage_async(self, name: str, function: Callable[..., Awaitable[R]], /, *args: Any, **kwargs: Any) -> R:
        ...

    @overload
    async def stage_async(self, name: str, function: Callable[..., R], /, *args: Any, **kwargs: Any) -> R:
        ...

    async def stage_async(self, name: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        result = self.stage(name, function, *args, **kwargs)
        return await result if isinstance(result, Awaitable) else result


DEFAULTS: TaskOptions = {"isolate": False, "cancel_tasks_on_failure": False}
app = ShopApp(NAME, timeout=WAIT, defaults=DEFAULTS, debugger=False)


@dataclasses.dataclass
class Quote:
    total: int
    day: date


def ask(total: int, *, day: date) -> Quote:
    events.append("ask")
    return Quote(total, day)


def book(attempt: Context, total: int) -> str:
    quote = attempt.stage("quote", ask, total, day=date(2027, 1, 2))
    attempt.save(quote.total)
    return attempt.stage("book", lambda: f"{quote.total} in {quote.day.year}")


@app.task
def order(total: int) -> str:
    return book(context(), total)


@app.task
def locked_order(total: int) -> str:
    context().raise_on_return = True
    try:
        return book(context(), total)
    except Stopped:
        events.append("unlock")
        raise


@app.task(isolate=True)
async def count(limit: int) -> int:
    async def double(number: int) -> int:
        return 2 * number

    for done in range(context().saved or 0, limit):
        await context().save_async(done + 1)
    doubled: int = await context().stage_async("double", double, limit)
    pid: int = await context().stage_async("pid", os.getpid)
    return doubled if pid > 0 else 0


@app.task
def flaky() -> str:
    """Fails unless it resumes from its checkpoint."""
    if context().saved is None:
        context().stage("first", lambda: 1)
        context().save({"row": 5})
        raise Final("not yet")
    return "resumed"


@app.task
def period() -> list[datetime | None]:
    return [context().last_completed_tick, context().tick]


@app.task
def is_draining() -> bool:
    return context().draining


@app.task
def hoard() -> None:
    context().save("x" * 100_000)


@app.task
def deploy() -> str:
    decision: ApprovalResult = context().inputs["gate"]
    return f"{decision['value']} ({decision['reason']}, {bool(decision['approver'])})"


GATE = JobRequest.approval("Deploy?", timeout=timedelta(hours=1), notify_to="none", queue=NAME, labels={"team": "ops"})
app.schedule("release", "@manual", [Step("gate", GATE), Step("deploy", deploy.request(), after=["gate"])])


class UnitTests(unittest.TestCase):
    def setUp(self) -> None:
        events.clear()

    def test_edition(self) -> None:
        self.assertEqual((order.name, order.request(1).spec["queue"]), (f"{NAME}:order", NAME))
        self.assertRaises(TypeError, order.request)
        self.assertRaises(ValueError, App, edition=0)
        self.assertRaises(TypeError, App, "127.0.0.1:1", edition=2)
        plain = App(name="shop", edition=2, address="127.0.0.1:1", namespaced=False, strict=False, track_leftovers=True,
                    max_memory_grace=1.5)
        self.assertEqual(plain.task("t", cancel_tasks_on_failure=True)(lambda: None).name, "t")

    def test_retry_subclass(self) -> None:
        self.assertEqual(BoundedRetry(2, jitter=0.5).jitter, 0.5)
        self.assertRaises(ValueError, BoundedRetry, 10)

    def test_worker_arguments(self) -> None:
        parser = argparse.ArgumentParser()
        cli.add_worker_arguments(parser, async_concurrency=10)
        options = parser.parse_args(["--isolate", "--debugger", "--max-memory-grace", "2"])
        self.assertEqual((options.isolate, options.debugger, options.max_memory_grace), (True, True, 2))

    def test_interrupt_and_resume(self) -> None:
        with self.assertRaises(testing.Interrupted) as caught:
            testing.run(app, order.request(7), interrupt_after="quote")
        checkpoint: Checkpoint = caught.exception.checkpoint
        self.assertEqual(checkpoint.stages, {"quote": {"total": 7, "day": "2027-01-02"}})
        self.assertEqual(testing.run(app, order.request(7), checkpoint=checkpoint), "7 in 2027")
        self.assertEqual(events, ["ask"])
        self.assertEqual(testing.Interrupted(Checkpoint(value=1, stages={})).checkpoint, Checkpoint(1))

    def test_saves(self) -> None:
        saves: list[Checkpoint] = []
        resumed = testing.run_async(app, count.request(3), checkpoint=Checkpoint(1), saves=saves)
        self.assertEqual(asyncio.run(resumed), 6)
        self.assertEqual([each.value for each in saves], [2, 3, 3, 3])

    def test_draining(self) -> None:
        self.assertEqual([testing.run(app, is_draining.request(), draining=each) for each in (False, True)],
                         [False, True])
        self.assertRaises(testing.Interrupted, testing.run, app, locked_order.request(7), draining=True)
        self.assertEqual(events[-1], "unlock")

    def test_eager_interrupts(self) -> None:
        with testing.eager(app, interrupt=True):
            job = order.submit(7)
            self.assertEqual((job.result(), job.info().attempt), ("7 in 2027", 3))
        self.assertEqual(events, ["ask"])

    def test_checkpoint_error(self) -> None:
        self.assertTrue(issubclass(CheckpointError, ChronosError))
        self.assertRaises(CheckpointError, testing.run, app, hoard.request())

    def test_last_completed_tick(self) -> None:
        since, until = (datetime(2027, 1, day, tzinfo=timezone.utc) for day in (1, 2))
        self.assertEqual(testing.run(app, period.request(), last_completed_tick=since, tick=until), [since, until])
        self.assertEqual(testing.run(app, period.request()), [None, None])

    def test_lifespan(self) -> None:
        async def use() -> None:
            async with testing.lifespan(other):
                events.append("body")

        other = ShopApp("other")
        other.on_process_start(lambda: events.append("start"))
        other.on_process_exit(lambda: events.append("exit"))
        with testing.lifespan(other):
            events.append("body")
        asyncio.run(use())
        self.assertEqual(events, ["start", "body", "exit"] * 2)

    def test_fake_context(self) -> None:
        assignment = {"attempt": {"job_id": "j1", "attempt": 1, "fencing_token": 5}, "task": "t"}
        fake = FakeContext(assignment, lambda kind, value: None, False)
        self.assertEqual(book(fake, 7), "7 in 2027")
        self.assertEqual(events, ["stage quote", "ask", "save 7", "stage book"])

    def test_mocks(self) -> None:
        approval = ApprovalInfo(run_id="j1", step="gate", schedule="release", state="open", prompt="", opened_at=None,
                                expires_at=None, decided_at=None, decided_by="", reason="", value=None, can_decide=True,
                                raw={})
        with mock.patch.object(app, "client", mock.create_autospec(Client, instance=True)) as client:
            client.approvals.return_value = iter([approval])
            self.assertEqual(list(app.client.approvals(schedule="release")), [approval])
        decision: ApprovalResult = {"approver": "ann", "reason": "tested", "value": 2}
        self.assertEqual(testing.run(app, deploy.request(), inputs={"gate": decision}), "2 (tested, True)")


class ClusterTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        app.sync_schedules()
        worker = subprocess.Popen([sys.executable, __file__, "worker"])
        cls.addClassCleanup(worker.wait)
        cls.addClassCleanup(worker.terminate)

    def test_stages(self) -> None:
        self.assertEqual((order.submit(7).result(WAIT), count.submit(2).result(WAIT)), ("7 in 2027", 4))

    def test_retry(self) -> None:
        async def start_over(job_id: str) -> str:
            async with AsyncClient(timeout=WAIT) as client:
                retry = await client.job(job_id).retry(from_start=True)
                return (await retry.wait(WAIT)).state

        first, second = flaky.submit(), flaky.submit()
        first.wait(WAIT)
        self.assertEqual(first.info().checkpoint, Checkpoint({"row": 5}, {"first": 1}))
        self.assertEqual(first.retry().result(WAIT), "resumed")
        second.wait(WAIT)
        self.assertEqual(asyncio.run(start_over(second.id)), "failed")

    def test_reopen(self) -> None:
        batch: Batch[Any] = app.client.submit_batch([flaky.request()])
        batch.wait(WAIT)
        batch = batch.reopen(from_start=True)
        self.assertEqual(batch.wait(WAIT).state, "failed")
        self.assertEqual(list(batch.reopen().results(WAIT)), ["resumed"])

    def test_approve(self) -> None:
        client, run = AuditedClient(timeout=WAIT), app.client.trigger("release")
        waiting, = client.approvals(f"{NAME}.release")
        self.assertEqual((waiting.run_id, waiting.step, waiting.state, waiting.prompt, waiting.can_decide),
                         (run.id, "gate", "open", "Deploy?", True))
        assert waiting.opened_at and waiting.expires_at
        self.assertEqual(waiting.expires_at - waiting.opened_at, timedelta(hours=1))
        decided = client.run(run.id).approve("gate", value={"version": 2}, reason="tested")
        self.assertEqual((decided.state, decided.value, decided.reason),
                         ("approved", {"version": 2}, "audited: tested"))
        info = run.wait(WAIT)
        self.assertEqual((info.state, info.approvals["gate"].decided_at), ("completed", decided.decided_at))
        self.assertRaises(ApiError, client.run(run.id).reject)

    def test_reject(self) -> None:
        async def reject() -> list[str]:
            async with AuditedAsyncClient(timeout=WAIT) as client:
                return [(await client.run(each.run_id).reject(each.step, reason="too late")).state
                        async for each in client.approvals(f"{NAME}.release")]

        run = app.client.trigger("release")
        self.assertEqual(asyncio.run(reject()), ["rejected"])
        self.assertEqual(run.wait(WAIT).state, "failed")


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        app.run(processes=1, drain_timeout=1)
    else:
        unittest.main()
