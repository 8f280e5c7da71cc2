"""A shop's tasks, wrappers and tests, as written for the Python SDK of release 0.9.0. This file is frozen."""
from __future__ import annotations

import asyncio
import subprocess
import sys
import unittest
from collections.abc import Awaitable, Callable
from typing import Any, ParamSpec, TypeVar, overload
from unittest import mock

from chronos_tasks import ApiError, App, Context, JobRequest, Step, Stopped, TaskOptions, context, testing
from chronos_tasks.outbox import Outbox

P = ParamSpec("P")
R = TypeVar("R")
NAME = "python-0-9"
WAIT = 120
events: list[str] = []


class AuditedOutbox(Outbox):
    def __init__(self, app: App, *, table: str = "shop.outbox") -> None:
        super().__init__(app, table=table)

    def submit(self, connection: Any, /, *requests: JobRequest[Any]) -> None:
        events.append(f"submit {len(requests)}")
        super().submit(connection, *requests)

    async def submit_async(self, connection: Any, /, *requests: JobRequest[Any]) -> None:
        await super().submit_async(connection, *requests)

    def relay_in_worker(self, database: Any) -> None:
        super().relay_in_worker(database)

    def run_relay(self, database: Any) -> None:
        super().run_relay(database)

    def relay_once(self, connection: Any) -> None:
        super().relay_once(connection)

    async def relay_once_async(self, connection: Any) -> None:
        await super().relay_once_async(connection)


class FakeContext(Context):
    """Records the stages instead of storing them."""

    def typed_stage(self, name: str, function: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        events.append(f"stage {name}")
        return function(*args, **kwargs)

    @overload
    async def typed_stage_async(self, name: str, function: Callable[P, Awaitable[R]], /, *args: P.args,
                                **kwargs: P.kwargs) -> R:
        ...

    @overload
    async def typed_stage_async(self, name: str, function: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        ...

    async def typed_stage_async(self, name: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        result = self.typed_stage(name, function, *args, **kwargs)
        return await result if isinstance(result, Awaitable) else result


DEFAULTS: TaskOptions = {"resumable": True}
app = App(NAME, edition=2, timeout=WAIT, defaults=DEFAULTS)


def ask(total: int, *, discount: int) -> int:
    events.append("ask")
    return total - discount


def book(attempt: Context, total: int) -> str:
    price: int = attempt.typed_stage("quote", ask, total, discount=1)
    return attempt.typed_stage("book", lambda: f"booked for {price}")


@app.task
def order(total: int) -> str:
    try:
        return book(context(), total)
    except Stopped:
        events.append("stopped")
        raise
    finally:
        events.append("unlock")


@app.task(resumable=True)
async def double(number: int) -> int:
    async def add(first: int, second: int) -> int:
        return first + second

    try:
        total: int = await context().typed_stage_async("add", add, number, number)
        checked: int = await context().typed_stage_async("check", ask, total, discount=0)
        return checked
    finally:
        events.append("close")


@app.task(resumable=False)
def deploy() -> str:
    return "deployed"


def gated(gate: JobRequest[Any]) -> list[Step]:
    return [Step("gate", gate), Step("deploy", deploy.request(), after=["gate"])]


app.schedule("optional", "@manual", gated(JobRequest.approval("Deploy?", on_reject="skip")),
             spec={"overlap": "OVERLAP_POLICY_REPLACE_WAITING"})


class UnitTests(unittest.TestCase):
    def setUp(self) -> None:
        events.clear()

    def test_an_interruption_runs_the_cleanup(self) -> None:
        with self.assertRaises(testing.Interrupted) as caught:
            testing.run(app, order.request(7), interrupt_after="quote")
        self.assertEqual((caught.exception.checkpoint.stages, events), ({"quote": 6}, ["ask", "stopped", "unlock"]))
        self.assertEqual(testing.run(app, order.request(7), checkpoint=caught.exception.checkpoint), "booked for 6")
        self.assertEqual(events[3:], ["unlock"])

    def test_an_async_interruption_runs_the_cleanup(self) -> None:
        with self.assertRaises(testing.Interrupted):
            asyncio.run(testing.run_async(app, double.request(2), interrupt_after="add"))
        self.assertEqual(events, ["close"])

    def test_the_last_stage_is_not_interrupted(self) -> None:
        with testing.eager(app, interrupt=True):
            job = order.submit(7)
            self.assertEqual((job.result(), job.info().attempt), ("booked for 6", 2))
        self.assertEqual(events.count("ask"), 1)

    def test_fake_context(self) -> None:
        assignment = {"attempt": {"job_id": "j1", "attempt": 1, "fencing_token": 5}, "task": "t"}
        fake = FakeContext(assignment, lambda kind, value: None, False)
        self.assertEqual(book(fake, 7), "booked for 6")
        self.assertEqual(asyncio.run(fake.typed_stage_async("again", ask, 7, discount=2)), 5)
        self.assertEqual(events, ["stage quote", "ask", "stage book", "stage again", "ask"])

    def test_outbox_arguments(self) -> None:
        outbox = AuditedOutbox(App("other", edition=2))
        outbox.relay_in_worker(lambda: None)
        self.assertRaises(TypeError, outbox.relay_in_worker, "postgresql:///shop")
        self.assertRaises(TypeError, outbox.submit, None, order.request(7))
        self.assertEqual(events, ["submit 1"])

    def test_outbox_mock(self) -> None:
        outbox, request = mock.create_autospec(Outbox, instance=True), order.request(7)
        outbox.submit(mock.sentinel.session, request)
        asyncio.run(outbox.submit_async(mock.sentinel.session, request, request))
        outbox.submit.assert_called_once_with(mock.sentinel.session, request)


class ClusterTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        app.sync_schedules()
        worker = subprocess.Popen([sys.executable, __file__, "worker"])
        cls.addClassCleanup(worker.wait)
        cls.addClassCleanup(worker.terminate)

    def test_resumable_tasks(self) -> None:
        self.assertEqual((order.submit(7).result(WAIT), double.submit(2).result(WAIT)), ("booked for 6", 4))

    def test_a_second_person_needs_authentication(self) -> None:
        steps = gated(JobRequest.approval("Deploy?", second_person=True, on_reject="fail"))
        self.assertRaisesRegex(ApiError, "second_person", app.client.schedule, "guarded", "@manual", steps)

    def test_a_rejection_skips(self) -> None:
        run = app.client.trigger("optional")
        self.assertEqual((run.reject().state, run.wait(WAIT).state), ("rejected", "cancelled"))


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        app.run(processes=1, drain_timeout=1)
    else:
        unittest.main()
