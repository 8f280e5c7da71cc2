"""The Python worker of test_python_checkpoints.py. Its handlers append their events to the file `ledger`.

Each handler is written once as a coroutine. With KIND=sync, a synchronous handler drives that coroutine, whose calls
then block instead of suspending it.
"""
import asyncio
import contextlib
import contextvars
import dataclasses
import enum
import inspect
import json
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import date
from decimal import Decimal

from chronos_tasks import App, CheckpointError, Final, Snooze, Stopped, context

KIND = os.environ.get("KIND", "sync")
IS_ASYNC = KIND != "sync"
app = App(namespaced=False, defaults={"isolate": KIND == "isolated"})

background: list[object] = []


@dataclasses.dataclass
class Invoice:
    day: date
    total: Decimal


class Name(str, enum.Enum):
    NOTHING = "nothing"


def note(word):
    with open("ledger", "a", encoding="ascii") as ledger:
        ledger.write(f"{context().job_id} {word}\n")


@app.on_failure
def failed(error, attempt):
    note(f"on_failure:{attempt.saved}")


@app.on_success
def succeeded(result, attempt):
    if attempt.task == "crash":
        try:
            attempt.save("late")
        except CheckpointError:
            note(f"on_success:{attempt.saved}")


def drive(value):
    if not inspect.iscoroutine(value):
        return value
    try:
        value.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a synchronous handler has been suspended")


def task(function):
    """Only the tasks that a drain must return are resumable."""
    def call(**arguments):
        return drive(function(**arguments))

    is_resumable = function.__name__ in ("drained", "overlapping")
    app.task(function.__name__, resumable=is_resumable)(function if IS_ASYNC else call)


async def save(value):
    await context().save_async(value) if IS_ASYNC else context().save(value)


async def stage(name, function, *args):
    if IS_ASYNC:
        return await context().stage_async(name, function, *args)
    if inspect.iscoroutinefunction(function):
        return context().stage(name, lambda: drive(function(*args)))
    return context().stage(name, function, *args)


async def together(*calls):
    if IS_ASYNC:
        return await asyncio.gather(*(call() for call in calls))
    with ThreadPoolExecutor(len(calls)) as pool:
        futures = [pool.submit(contextvars.copy_context().run, drive, call()) for call in calls]
        return [future.result() for future in futures]


async def until(condition):
    while not condition():
        await asyncio.sleep(0.01) if IS_ASYNC else time.sleep(0.01)


async def gate(name):
    note(name)
    await until(lambda: os.path.exists(name))


async def error_of(call):
    try:
        await call
    except CheckpointError as error:
        return str(error)
    return ""


def make_invoice(total) -> Invoice:
    note("invoice")
    return Invoice(date(2027, 1, 2), Decimal(total))


@task
async def resume():
    """It fails, snoozes and then completes."""
    earlier = context().saved
    invoice = await stage("invoice", make_invoice, "1.10")
    assert invoice == Invoice(date(2027, 1, 2), Decimal("1.10")), invoice
    assert await stage(Name.NOTHING, note, "nothing") is None
    await save([*(earlier or []), context().attempt])
    if context().attempt < 3:
        raise Snooze(0) if earlier else RuntimeError("boom")
    return context().saved


@task
async def reject():
    def fail():
        raise ValueError

    deep: list[object] = []
    for _ in range(200):
        deep = [deep]
    await save("x" * 40_000)
    await stage("first", int)
    errors = {"large": await error_of(save("x" * 70_000)), "sum": await error_of(stage("sum", lambda: "x" * 40_000)),
              "object": await error_of(save(object())), "result": await error_of(stage("result", object)),
              "twice": await error_of(stage("first", note, "twice")), "deep": await error_of(save(deep)),
              "names": [await error_of(stage(name, note, "named")) for name in ("", "a\0", "\udc80", "é" * 65, 7)]}
    try:
        await stage("again", fail)
    except ValueError:
        await stage("again", lambda: "\0é")
    assert context().saved == "x" * 40_000
    print(json.dumps(errors))
    raise RuntimeError("boom")


@task
async def unstorable(size):
    try:
        await stage("paid", lambda: note("paid") or ("x" * size if size else object()))
    except CheckpointError as error:
        if size == 70_000:
            raise RuntimeError("the pipeline has failed") from error
        raise


@task
async def concurrent():
    calls = [lambda i=i: stage(f"s{i}", int, i) for i in range(20)]
    results = await together(*calls[:10], lambda: error_of(stage("large", lambda: "x" * 65_534)), lambda: save("value"),
                             *calls[10:])
    raise RuntimeError(results[10][:40])


@task
async def other_form():
    """It saves from a thread of an async handler, or from an event loop of a synchronous one."""
    if not IS_ASYNC:
        asyncio.run(context().save_async("other"))
        return context().saved
    try:
        context().save("blocking")
    except CheckpointError as error:
        assert "await save_async()" in str(error), error
        await asyncio.to_thread(context().save, "other")
    return context().saved


@task
async def crash(always=False):
    await save(context().attempt)
    if always:
        os._exit(1)


@task
async def stale():
    await gate("stale")
    try:
        await save("stale")
    except (Stopped, asyncio.CancelledError):
        note(f"stopped:{context().stop_reason}")
        raise


@task
async def late():
    await gate("late")
    try:
        await stage("late", note, "ran")
    except (Stopped, asyncio.CancelledError):
        note(f"stopped:{context().stop_reason}")
        raise


@task
async def stopped(in_stage):
    async def swallow():
        try:
            await gate("never")
        except (Stopped, asyncio.CancelledError):
            return "partial"

    try:
        await (stage("partial", swallow) if in_stage else gate("never"))
    finally:
        with contextlib.suppress(Stopped, asyncio.CancelledError):
            await save("cleanup")
        await stage("after", note, "after")


async def await_drain():
    note("waiting")
    await until(lambda: context().draining)


@task
async def drained(catch=False):
    await stage("first", await_drain)
    try:
        await stage("second", note, "second")
    except Exception:
        note("caught")
    except BaseException:
        if not catch:
            raise
        await save("skipped")
    return context().attempt


@task
async def overlapping():
    """Calls its second stage during the drain, while the first one is running."""
    events = []

    async def first():
        events.append("first")
        await until(lambda: "calling" in events)
        end = time.monotonic() + 0.3  # An early interruption of the second call would appear in this time.
        await until(lambda: time.monotonic() > end)
        note("first")

    async def second():
        await until(lambda: events)
        await await_drain()
        events.append("calling")
        try:
            await stage("second", note, "second")
        finally:
            note("cleanup")

    await together(lambda: stage("first", first), second)


@contextlib.asynccontextmanager
async def sandbox():
    await stage("create", note, "create")
    try:
        yield
    finally:
        note("destroy")


@task
async def overdue():
    """It waits outside its stages."""
    async def use():
        try:
            await gate("overdue")
        finally:
            note("left")

    async with sandbox():
        await use()


@task
async def nested():
    """A nested stage starts a program and waits."""
    async def inner():
        program = subprocess.Popen(["sleep", "600"])
        background.append(program)
        with open("program", "w", encoding="ascii") as file:
            file.write(str(program.pid))
        await gate("overdue")

    async def outer():
        try:
            await stage("inner", inner)
        finally:
            note("left")

    async with sandbox():
        await stage("outer", outer)


@task
async def neighbour():
    await gate("neighbour")


async def pause(seconds=0.3):
    started = time.monotonic()
    await until(lambda: time.monotonic() > started + seconds)


def in_background(call):
    if IS_ASYNC:
        background.append(asyncio.ensure_future(call))
    else:
        threading.Thread(target=contextvars.copy_context().run, args=(drive, call), daemon=True).start()


@task
async def starved(final):
    """It fails while a stage waits for an event that never happens."""
    async def consume():
        started.append(True)
        await until(lambda: os.path.exists("fed"))

    started: list[bool] = []
    in_background(error_of(stage("consumer", consume)))
    await until(lambda: started)
    raise (Final if final else ValueError)("no input")


@task
async def sibling():
    """The first attempt fails while a stage is running, after which a further stage is called."""
    async def paid():
        note("paid")
        started.append(True)
        await until(lambda: failing or context().attempt > 1)
        await pause()

    async def both():
        await stage("paid", paid)
        await stage("next", note, f"next:{context().attempt}")

    started: list[bool] = []
    failing: list[bool] = []
    if context().attempt > 1:
        return await both()
    in_background(error_of(both()))
    await until(lambda: started)
    failing.append(True)
    raise RuntimeError("boom")


@task
async def cursor():
    if not context().saved:
        await await_drain()
        await save(500)
        raise Snooze(0)
    return context().saved


@task
async def talk(size=0):
    """It keeps the interpreter busy, which also blocks an event loop."""
    print("x" * size + "first")
    note("printed")
    while not os.path.exists("talk"):
        pass
    print("second")
    raise RuntimeError("boom")


@task
async def count(saves):
    for i in range(saves):
        await save(i)
    return context().saved


@task
async def plain():
    print("hello")
    await pause(1.2)
