#!/usr/bin/env tools/python
"""The Python SDK's testing helpers run jobs, batches and items as a cluster does, and misuse is rejected.

No cluster is involved. conformance_batches.py checks the same behavior on real nodes.
"""
import asyncio
import contextvars
import itertools
import sys
import threading
from datetime import date
from typing import Any, Callable

from tests.system.lib import checks
from tests.system.lib.cluster import ROOT

sys.path.insert(0, str(ROOT / "sdk/python"))

from chronos_tasks import App, JobRequest, Snooze, context, testing  # noqa: E402

app = App(namespaced=False, strict=False, convert=True)


@app.task
def invert(n: int) -> list[float]:
    return [context().position, 1 / n]


@app.task
async def report() -> list[Any]:
    batch = app.async_client.batch()
    return [(await batch.progress()).failed, [member.result async for member in batch.members("completed")]]


@app.task
def plan(names: list[str]) -> None:
    for name in names:
        app.client.submit_batch([invert.request(1)], name=name)


@app.task
def year(day: date) -> int:
    return day.year


def captured(numbers: list[int], when: Any) -> list[Any]:
    with testing.capture(app) as submitted:
        app.client.submit_batch(map(invert.request, numbers), report.options(when=when).request())
    return submitted


def error_of(call: Callable[[], object]) -> str:
    try:
        with testing.capture(app):
            call()
    except Exception as error:  # The checks compare the type and the message.
        return f"{type(error).__name__}: {error}"
    return ""


def test_helpers(c: checks.Checks) -> None:
    jobs = captured([1, 0, 2], "all_done")
    c.equal("a callback for all_done sees failed members", testing.run_batch(app, jobs), [1, [[0, 1], [2, 0.5]]])
    c.equal("the async helper does the same", asyncio.run(testing.run_batch_async(app, jobs)), [1, [[0, 1], [2, 0.5]]])
    c.check("otherwise a member's exception propagates",
            "ZeroDivisionError" in error_of(lambda: testing.run_batch(app, captured([0], "all_success"))))
    c.equal("a callback for any_failed needs a failure", testing.run_batch(app, captured([1], "any_failed")), None)
    c.equal("an item is converted like any argument", testing.run(app, year.for_item(), item="2026-05-01"), 2026)


def test_misuse(c: checks.Checks) -> None:
    one = invert.request(1)
    c.equal("a task can submit batches with different names",
            error_of(lambda: testing.run(app, plan.request(["a", "b"]))), "")
    cases: list[tuple[str, Callable[[], object]]] = [
        ("Final: a task that submits several batches", lambda: testing.run(app, plan.request(["a", "a"]))),
        ("Final: the job depends on 0 batches", lambda: testing.run(app, report.request())),
        ("ValueError: a batch has at most 100,000", lambda: app.client.submit_batch(itertools.repeat(one))),
        ("ApiError: INVALID_ARGUMENT: spec.limit_key", lambda: invert.options(limit_key=7).submit(1)),  # type: ignore
        ("BatchError: 1 of 2", lambda: app.client.submit_many([one, JobRequest.task("a b")])),
        ("ValueError: a member or callback cannot",
         lambda: app.client.submit_batch([invert.options(idempotency_key="k").request(1)]))]
    for expected, call in cases:
        c.equal(expected, error_of(call)[:len(expected)], expected)


def test_concurrent_captures(c: checks.Checks) -> None:
    def numbers(requests: list[Any]) -> list[int]:
        return [request.spec["task"]["input"]["n"] for request in requests]

    async def test(n: int, start: asyncio.Event, done: asyncio.Event) -> list[int]:
        with testing.capture(app) as submitted:
            await asyncio.sleep(0)
            await start.wait()
            await invert.submit_async(n)
            late = asyncio.ensure_future(invert.submit_async(-n))
        await late
        done.set()
        return numbers(submitted)

    async def overlap() -> Any:
        events = [asyncio.Event() for _ in range(3)]
        events[0].set()
        return await asyncio.gather(test(1, *events[:2]), test(2, *events[1:]))

    c.equal("overlapping tests receive their own submits, also late ones", asyncio.run(overlap()), [[1, -1], [2, -2]])
    with testing.capture(app):
        server = contextvars.copy_context()
    with testing.capture(app) as later:
        server.run(invert.options(after=["job-1"], after_run=["run-1"]).submit, 4)
    c.equal("a server that an earlier test started submits to the open block, with any ids", numbers(later), [4])
    with testing.capture(app) as outer, testing.capture(app) as inner:
        thread = threading.Thread(target=invert.submit, args=[3])
        thread.start()
        thread.join()
    c.equal("a thread submits to the innermost block", (numbers(outer), numbers(inner)), ([], [3]))


def test_eager(c: checks.Checks) -> None:
    events: list[Any] = []

    @app.task(retry=2, on_failure=lambda error, job: events.append(repr(error)))
    async def flaky(day: date) -> None:
        if context().attempt == 1:
            raise Snooze(3600)
        events.append((day.year, context().is_last_attempt))
        raise KeyError

    @app.task(retry=1)
    def planner() -> Any:
        batch = app.client.submit_batch(map(invert.request, [1, 0]), report.options(when="all_done").request())
        return batch.callback.result() if context().failures else 1 / 0

    @app.task(unique="again")
    def again() -> bool:
        return again.submit().existing

    async def submit_async() -> Any:
        return [await (await job).result() for job in (invert.submit_async(2), again.submit_async())]

    with testing.eager(app) as submitted:
        job = flaky.options(delay=3600).submit(date(2026, 5, 1))
        c.equal("a job is retried at once, and on_failure follows its last attempt", (events, job.info().error),
                ([(2026, False), (2026, False), (2026, True), "KeyError()"], "KeyError"))
        c.equal("its dependent is cancelled", invert.options(after=[job.id]).submit(1).info().state, "cancelled")
        submitted.clear()
        c.equal("a retried planner has one batch", (planner.submit().result(), len(submitted)), ([1, [[0, 1]]], 4))
        c.equal("the async client and unique keys work", asyncio.run(submit_async()), [[0, 0.5], True])
        c.equal("another kind of job is only recorded", app.client.submit(JobRequest.shell("true")).info().state,
                "pending")

    def propagate() -> None:
        with testing.eager(app, propagate=True):
            invert.submit(0)

    c.check("a failure can propagate to the submit", error_of(propagate).startswith("ZeroDivisionError"))


if __name__ == "__main__":
    checks.run(test_helpers, test_misuse, test_concurrent_captures, test_eager)
