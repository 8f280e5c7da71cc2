"""The Python worker of test_stages_generated.py. ../typescript/programs/natural.mjs is its counterpart.

Each job performs the steps of its input as an application would write them, and records its events in a ledger. The
argument is the configuration as JSON. If that has a job, the testing helpers run it instead of a worker.
"""
import asyncio
import contextlib
import json
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from chronos_tasks import App, context, testing

CONFIG = json.loads(sys.argv[1])
app = App("natural")
ledger = os.open(CONFIG["ledger"], os.O_WRONLY | os.O_APPEND)
shared = {}  # The resources that the jobs of a process share.


class Busy(Exception):
    """Another attempt holds the lock."""


def record(job, event, subject):
    os.write(ledger, f"{CONFIG['name']} {job.input['key']} {job.attempt} {event} {subject}\n".encode())


def create(job, name):
    """Creates a file that all workers see. Returns its path, or None if it exists."""
    path = f"{CONFIG['ledger']}.{job.input['key']}.{name}"
    with contextlib.suppress(FileExistsError), open(path, "xb"):
        return path
    return None


@contextlib.contextmanager
def held(job, resource):
    path = None
    if resource.startswith(("lock", "directory")) and not (path := create(job, resource)):
        raise Busy
    record(job, "acquire", resource)
    try:
        yield
    finally:
        if path:
            os.unlink(path)
        record(job, "release", resource)


@contextlib.asynccontextmanager
async def held_async(job, resource):
    """Like a connection, the resource needs a round trip for its release. A second interruption leaks it."""
    manager = held(job, resource)
    manager.__enter__()
    shared.setdefault("leaked", []).append(manager)  # The garbage collector must not release it.
    try:
        yield
    except BaseException:
        await asyncio.sleep(0.005)
        manager.__exit__(None, None, None)
        raise
    try:
        await asyncio.sleep(0.005)
    finally:
        manager.__exit__(None, None, None)


def delays(job, step, name):
    """Yields the pauses of a stage. The first run of a stage with a deployment requests it, and waits for it."""
    yield 0.002 * (1 + len(name) % 3 + int(name[-1]))
    if name == step.get("trigger") and "job" not in CONFIG and create(job, f"deployed-{name}"):
        record(job, "deploy", step["deploy"])
        while step["deploy"] in ("overrun", "deaf") or not job.draining:
            yield 0.005
        record(job, "notice", step["deploy"])


def run_stage(job, step, name, is_nested=False):
    def work():
        record(job, "start", name)
        with held(job, f"scratch-{name}"):
            for delay in delays(job, step, name):
                time.sleep(delay)
            for inner in () if is_nested else step.get("inner", ()):
                run_stage(job, step, inner, True)
        record(job, "done", name)

    record(job, "nest" if is_nested else "call", name)
    with contextlib.suppress(*[BaseException] * step["catches"]):
        job.stage(name, work)
        record(job, "saved", name)


async def run_stage_async(job, step, name, is_nested=False):
    async def work():
        record(job, "start", name)
        async with held_async(job, f"scratch-{name}"):
            for delay in delays(job, step, name):
                await asyncio.sleep(delay)
            for inner in () if is_nested else step.get("inner", ()):
                await run_stage_async(job, step, inner, True)
        record(job, "done", name)

    record(job, "nest" if is_nested else "call", name)
    try:
        await job.stage_async(name, work)
        record(job, "saved", name)
    except BaseException:
        # A loop that swallows a cancellation continues with its next stage.
        if not step["catches"]:
            raise


def remaining(job, step):
    """Returns the stages of a step that follow its cursor, each with the value to save after it."""
    cursors, key = job.saved or {}, step["stages"][0]
    return [(name, {**cursors, key: i}) for i, name in enumerate(step["stages"], 1) if i > cursors.get(key, 0)]


def run_and_release(job, step, name, semaphore):
    run_stage(job, step, name)
    semaphore.release()


def perform(job, steps):
    for step in steps:
        if resource := step.get("hold"):
            is_limited = resource.startswith("semaphore")
            slot = shared.setdefault(resource, threading.Semaphore()) if is_limited else contextlib.nullcontext()
            with slot, held(job, resource):
                perform(job, step["body"])
        elif "fail" in step:
            with contextlib.suppress(ValueError):
                job.stage(step["fail"], int, "not a number")
        elif step["how"] == "cursor":
            for name, cursors in remaining(job, step):
                run_stage(job, step, name)
                job.save(cursors)
        elif len(step["stages"]) == 1 or step.get("deploy") in ("overrun", "deaf"):  # Nothing can stop a thread.
            for name in step["stages"]:
                run_stage(job, step, name)
        elif step["how"] == "queue":
            finished = threading.Semaphore(0)
            with ThreadPoolExecutor(2) as pool:
                for name in step["stages"]:
                    pool.submit(run_and_release, job, step, name, finished)
                for _ in step["stages"]:
                    finished.acquire()
        else:
            with ThreadPoolExecutor(2 if step["how"] == "limited" else None) as pool:
                list(pool.map(lambda name, step=step: run_stage(job, step, name), step["stages"]))


async def perform_concurrently(job, step):
    limiter = asyncio.Semaphore(2 if step["how"] == "limited" else 100)

    async def branch(name):
        async with limiter, held_async(job, f"connection-{name}"):
            await run_stage_async(job, step, name)

    if step["how"] == "group" and sys.version_info >= (3, 11):
        async with asyncio.TaskGroup() as group:
            for name in step["stages"]:
                group.create_task(run_stage_async(job, step, name))
    else:
        await asyncio.gather(*map(branch, step["stages"]))


async def perform_with_consumers(job, step):
    queue = asyncio.Queue()

    async def consume():
        while True:
            await run_stage_async(job, step, await queue.get())
            queue.task_done()

    for name in step["stages"]:
        queue.put_nowait(name)
    consumers = [asyncio.create_task(consume()) for _ in range(2)]
    try:
        await queue.join()
    finally:
        for consumer in consumers:
            consumer.cancel()


async def perform_async(job, steps):
    for step in steps:
        if resource := step.get("hold"):
            async with contextlib.AsyncExitStack() as stack:
                if resource.startswith("semaphore"):
                    await stack.enter_async_context(shared.setdefault(resource, asyncio.Semaphore()))
                await stack.enter_async_context(held_async(job, resource))
                await perform_async(job, step["body"])
        elif "fail" in step:
            with contextlib.suppress(ValueError):
                await job.stage_async(step["fail"], int, "not a number")
        elif step["how"] == "cursor":
            for name, cursors in remaining(job, step):
                await run_stage_async(job, step, name)
                await job.save_async(cursors)
        elif step["how"] == "queue":
            await perform_with_consumers(job, step)
        elif len(step["stages"]) == 1:
            await run_stage_async(job, step, step["stages"][0])
        else:
            await perform_concurrently(job, step)


def handle(key, steps):
    with contextlib.suppress(Busy):
        perform(context(), steps)


async def handle_async(key, steps):
    with contextlib.suppress(Busy):
        await perform_async(context(), steps)


@app.around_task
def span(job):
    with held(job, "span"):
        yield


def run_with_helpers():
    checkpoint = None
    for attempt, trigger in enumerate([*CONFIG["triggers"], ""], 1):
        try:
            testing.run(app, task.request(**CONFIG["job"]), attempt=attempt, checkpoint=checkpoint,
                        interrupt_after=trigger)
            return
        except testing.Interrupted as interrupted:
            checkpoint = interrupted.checkpoint


task = app.task("run", isolate=CONFIG["kind"] == "other", resumable=True)(
    handle if CONFIG["kind"] == "processes" else handle_async)
if "job" in CONFIG:
    run_with_helpers()
else:
    app.run(processes=CONFIG["slots"], queues=[CONFIG["queue"]], name=CONFIG["name"], prefetch=1,
            drain_timeout=CONFIG["drainMs"] / 1000)
