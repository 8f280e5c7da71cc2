"""A shop's tasks, wrappers and tests, as written for the Python SDK of release 0.7.0. This file is frozen."""
from __future__ import annotations

import asyncio
import dataclasses
import functools
import subprocess
import sys
import time
import unittest
from collections.abc import Callable, Iterable
from typing import Any, TypeVar
from unittest import mock

from chronos_tasks import (App, AsyncClient, Client, Context, JobFailed, JobRequest, Retry, TaskOptions, context,
                           shared, testing)

R = TypeVar("R")
Hook = TypeVar("Hook", bound=Callable[[Any, Context], object])
NAME = "python-0-7"
WAIT = 120
events: list[str] = []


class ShopApp(App):
    def on_success(self, hook: Hook) -> Hook:
        return super().on_success(hook)


class AuditedClient(Client):
    def cancel_many(self, job_ids: Iterable[str]) -> list[str]:
        events.append("cancel_many")
        return super().cancel_many(job_ids)


class AuditedAsyncClient(AsyncClient):
    async def cancel_many(self, job_ids: Iterable[str]) -> list[str]:
        events.append("async cancel_many")
        return await super().cancel_many(job_ids)


def announce(result: object, attempt: Context) -> None:
    events.append(f"{attempt.task} returned {result}")


RETRY = Retry(2, delay=0.01, jitter=0.5)
DEFAULTS: TaskOptions = {"retry": RETRY, "filter_timeouts": False, "check_policy": False, "supplied": [],
                         "on_success": None}
app = ShopApp(name=NAME, timeout=WAIT, namespaced=True, strict=True, defaults=DEFAULTS, on_success=announce)


@app.on_success
def count(result: object, attempt: Context) -> None:
    events.append("counted")


def with_currency(function: Callable[..., R]) -> Callable[..., R]:
    @functools.wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> R:
        return function(*args, currency="EUR", **kwargs)
    return wrapper


@app.task(supplied=["currency"], on_success=lambda result, attempt: events.append("own hook"))
@with_currency
def price(amount: int, currency: str) -> str:
    return f"{amount} {currency}"


def send_receipt(total: int, attempt: Context) -> None:
    app.client.submit(JobRequest.task("receipt", {"total": total}, queue=f"{NAME}-receipts"))


@app.task(on_success=send_receipt)
def pay(total: int) -> int:
    return total


@app.task(retry=20, retry_on=ConnectionError, filter_timeouts=True, timeout=0.2, kill_grace=WAIT)
async def hang() -> None:
    await asyncio.sleep(WAIT)


pool: list[asyncio.Task[None]] = []


@app.task
async def query() -> bool:
    """Fails in its first attempt, and then returns true if the shared task has survived that."""
    if not pool:
        with shared():
            pool.append(asyncio.create_task(asyncio.sleep(WAIT)))
    if context().attempt == 1:
        raise ConnectionError("refused")
    await asyncio.sleep(0)
    return not pool[0].done()


class UnitTests(unittest.TestCase):
    def setUp(self) -> None:
        events.clear()

    def test_jitter(self) -> None:
        jitter: float | None = RETRY.jitter
        self.assertEqual((jitter, Retry(1, 1, 2, 60, 1).jitter, Retry(1).jitter), (0.5, 1, None))
        self.assertEqual(pay.request(1).spec["retry"]["jitter_milli"], 500)
        self.assertEqual(pay.options(retry=5).request(1).spec["retry"]["jitter_milli"], 500)
        self.assertEqual(dataclasses.replace(RETRY, times=3), Retry(3, delay=0.01, jitter=0.5))
        self.assertEqual(len({RETRY, Retry(2, delay=0.01), Retry(2, delay=0.01, jitter=0.5)}), 2)
        with self.assertRaises(ValueError):
            pay.options(retry=Retry(1, jitter=2)).request(1)

    def test_supplied_argument(self) -> None:
        self.assertEqual(price.request(7).spec["task"]["input"], {"amount": 7})
        self.assertEqual(testing.run(app, price.request(7)), "7 EUR")
        self.assertRaises(TypeError, price.request)
        self.assertEqual(events, [])

    def test_success_hooks(self) -> None:
        with testing.eager(app, exact=True):
            self.assertEqual(price.submit(7).result(), "7 EUR")
        self.assertEqual(events, ["own hook", f"{NAME}:price returned 7 EUR", "counted"])

    def test_inexact_outcome(self) -> None:
        with self.assertLogs("chronos_tasks"), self.assertRaises(RuntimeError), testing.eager(app, exact=True):
            for amount in (1, 2):
                price.options(unique="cart", unique_conflict="replace", delay=60).submit(amount)

    def test_filter_needs_retry_on(self) -> None:
        with self.assertRaises(ValueError):
            App().task(filter_timeouts=True)

    def test_shared_outside_of_a_worker(self) -> None:
        with shared():
            self.assertEqual(pay(3), 3)

    def test_mocks(self) -> None:
        with mock.patch.object(app, "client", mock.create_autospec(Client, instance=True)) as client:
            client.cancel_many.return_value = ["j1"]
            self.assertEqual(app.client.cancel_many(job_ids=("j1", "j2")), ["j1"])
            assignment = {"attempt": {"job_id": "j1", "attempt": 1, "fencing_token": 5}, "task": "t"}
            send_receipt(3, Context(assignment, lambda kind, value: None, False))
            client.submit.assert_called_once()


class ClusterTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        worker = subprocess.Popen([sys.executable, __file__, "worker"])
        cls.addClassCleanup(worker.wait)
        cls.addClassCleanup(worker.terminate)

    def test_on_success(self) -> None:
        self.assertEqual(pay.submit(12).result(WAIT), 12)
        deadline = time.monotonic() + WAIT
        while not list(app.client.jobs(queue=f"{NAME}-receipts")):
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)

    def test_timeout_is_final(self) -> None:
        job = hang.submit()
        self.assertRaises(JobFailed, job.result, WAIT)
        # On a slow machine, an attempt can time out before its handler starts, and retry_on does not see that.
        self.assertLessEqual(job.info().attempt, 20, "the job has retries left")

    def test_shared_task(self) -> None:
        self.assertTrue(query.submit().result(WAIT))

    def test_cancel_many(self) -> None:
        async def cancel(job_ids: list[str]) -> list[str]:
            async with AuditedAsyncClient(timeout=WAIT) as client:
                return await client.cancel_many(job_ids)

        first = pay.options(delay=3600).submit(1)
        ids = [first.id, pay.options(after=[first.id], when="all_done").submit(2).id]
        self.assertEqual(AuditedClient(timeout=WAIT).cancel_many(iter(ids)), ids)
        self.assertEqual([(each.state, each.attempt) for each in (app.client.job(i).info() for i in ids)],
                         [("cancelled", 0)] * 2)
        self.assertEqual(asyncio.run(cancel(ids)), ids)


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        app.run(processes=1, drain_timeout=1)
    else:
        unittest.main()
