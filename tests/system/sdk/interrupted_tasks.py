"""The test helpers interrupt handlers whose cleanup undoes a stage. test_python_checkpoints.py runs this program.

It prints "ok" last, so a cleanup that runs at the exit of the interpreter shows in the output.
"""
import asyncio
import contextlib
import gc
from concurrent.futures import ThreadPoolExecutor

from chronos_tasks import App, context, testing

app = App("interrupted", edition=2)
events: list[str] = []
note = events.append


@contextlib.contextmanager
def sandbox():
    try:
        yield
    finally:
        note("destroy")


@app.task
def plain(raises: bool = False):
    context().raise_on_return = raises
    with sandbox():
        for name in ("create", "use"):
            context().stage(name, note, name)


@app.task
def threaded():
    with sandbox(), ThreadPoolExecutor(1) as pool:
        for name in ("create", "use"):
            pool.submit(context().stage, name, note, name).result()


@app.task
async def awaiting():
    with sandbox():
        for name in ("create", "use"):
            await asyncio.gather(context().stage_async(name, note, name), return_exceptions=True)


def expect(*wanted):
    gc.collect()
    assert tuple(events) == wanted, events
    events.clear()


async def on_own_loop():
    with testing.eager(app, interrupt=True):
        await awaiting.submit_async()
    expect("create", "use", "destroy")


for task in (plain, threaded, awaiting):
    try:
        testing.run(app, task.request(), interrupt_after="create")
    except testing.Interrupted as interrupted:
        expect("create")
        testing.run(app, task.request(), checkpoint=interrupted.checkpoint)
    expect("use", "destroy")
    with testing.eager(app, interrupt=True, exact=True):
        assert task.submit().info().attempt == 3
    expect("create", "use", "destroy")

with contextlib.suppress(testing.Interrupted):
    testing.run(app, plain.request(raises=True), interrupt_after="create")
expect("create", "destroy")
asyncio.run(on_own_loop())
note = print
print("ok")
