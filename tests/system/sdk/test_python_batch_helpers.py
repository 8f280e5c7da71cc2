#!/usr/bin/env tools/python
"""The Python SDK's testing helpers run batches and items as a cluster does, and misuse of submit_batch is rejected.

No cluster is involved. conformance_batches.py checks the same behavior on real nodes.
"""
import asyncio
import sys
from datetime import date
from typing import Any, Callable

from tests.system.lib import checks
from tests.system.lib.cluster import ROOT

sys.path.insert(0, str(ROOT / "sdk/python"))

from chronos_tasks import App, context, testing  # noqa: E402

app = App(convert=True)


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
        ("ValueError: a batch has at most 100,000", lambda: app.client.submit_batch([one] * 100_001)),
        ("ValueError: a member or callback cannot",
         lambda: app.client.submit_batch([invert.options(idempotency_key="k").request(1)]))]
    for expected, call in cases:
        c.equal(expected, error_of(call)[:len(expected)], expected)


if __name__ == "__main__":
    checks.run(test_helpers, test_misuse)
