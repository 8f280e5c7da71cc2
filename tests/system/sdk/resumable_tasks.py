"""The Python worker of test_resumable.py. ../typescript/programs/resumable.mjs has the same tasks.

The arguments are the kind of handler, the queue, the drain timeout in seconds, and "mixed" to add tasks without the
declaration. Each event is a line of the file "ledger".
"""
import asyncio
import contextlib
import os
import sys
import time

from chronos_tasks import App, Snooze, context

KIND, QUEUE, DRAIN_S, *MIXED = sys.argv[1:]
app = App("long", edition=2, defaults={"resumable": True})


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
    """Swallows every exception, and returns whether the code of abandonment has been imported."""
    try:
        for name, work in (("first", lambda: note("first")), ("gate", gate), ("last", lambda: note("last"))):
            with contextlib.suppress(BaseException):
                context().typed_stage(name, work)
    finally:
        note("cleanup")
    return "chronos_tasks._stages.abandoning" in sys.modules


async def gated_async():
    try:
        for name, work in (("first", lambda: note("first")), ("gate", gate_async), ("last", lambda: note("last"))):
            with contextlib.suppress(BaseException):
                await context().typed_stage_async(name, work)
    finally:
        note("cleanup")
    return "chronos_tasks._stages.abandoning" in sys.modules


async def renamed():
    await context().stage_async("kept", context().stage_async, "kept inside", int)
    await context().stage_async("charge-card" if context().attempt > 1 else "take-money", int)
    if context().attempt == 1:
        raise Snooze(0)


async def raising():
    context().raise_on_return = True
    await context().stage_async("only", int)


async def undeclared():
    await context().stage_async("only", asyncio.sleep, 0.05)


app.task("gated", on_failure=lambda *_: note("on_failure"))(gated if KIND == "isolated" else gated_async)
app.task(isolate=KIND == "isolated")(renamed)
for function in (raising, undeclared) if MIXED else ():
    app.task(resumable=False, isolate=KIND == "isolated")(function)
app.run(processes=2, queues=[QUEUE], drain_timeout=float(DRAIN_S), complete_after_stop=True)
