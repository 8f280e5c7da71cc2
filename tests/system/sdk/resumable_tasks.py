"""The Python worker of test_resumable.py. ../typescript/programs/resumable.mjs has the same tasks.

The arguments are the kind of handler, the queue, the drain timeout in seconds, and "ordinary" if the tasks are not
resumable. Each event is a line of the file "ledger".
"""
import asyncio
import contextlib
import os
import sys
import time

from chronos_tasks import App, Snooze, context

KIND, QUEUE, DRAIN_S, *ORDINARY = sys.argv[1:]
app = App("long", defaults={"resumable": not ORDINARY})


def note(word):
    with open("ledger", "a", encoding="ascii") as ledger:
        ledger.write(f"{context().job_id} {word}\n")


def is_closed():
    return not os.path.exists(f"open-{context().job_id}")


def gate():
    note("gate")
    while is_closed():
        time.sleep(0.01)


async def gate_async():
    note("gate")
    while is_closed():
        await asyncio.sleep(0.01)


def gated():
    """Swallows every exception."""
    try:
        for name, work in (("first", lambda: note("first")), ("gate", gate), ("last", lambda: note("last"))):
            with contextlib.suppress(BaseException):
                context().typed_stage(name, work)
    finally:
        note("cleanup")


async def gated_async():
    try:
        for name, work in (("first", lambda: note("first")), ("gate", gate_async), ("last", lambda: note("last"))):
            with contextlib.suppress(BaseException):
                await context().typed_stage_async(name, work)
    finally:
        note("cleanup")


async def renamed():
    await context().stage_async("kept", context().stage_async, "kept inside", int)
    await context().stage_async("charge-card" if context().attempt > 1 else "take-money", int)
    if context().attempt == 1:
        raise Snooze(0)


app.task("gated", on_failure=lambda *_: note("on_failure"))(gated if KIND == "isolated" else gated_async)
app.task(isolate=KIND == "isolated")(renamed)
app.run(processes=2, queues=[QUEUE], drain_timeout=float(DRAIN_S), complete_after_stop=not ORDINARY)
