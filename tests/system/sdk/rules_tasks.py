"""The Python worker of test_worker_rules.py. ../typescript/programs/rules.mjs is its counterpart for TypeScript."""
import asyncio
import contextlib
import os
import pathlib
import threading
import time

from chronos_tasks import App, Final, context
from chronos_tasks._worker import shared_pool, worker

app = App(namespaced=False)
turns = {}
if "SUCCESS_MS" in os.environ:
    worker.SUCCESS_LIMITS["run_timeout_ms"] = int(os.environ["SUCCESS_MS"])
if "BLOCKED_CHECKS" in os.environ:
    shared_pool.BLOCKED_CHECKS_MAX = int(os.environ["BLOCKED_CHECKS"])
    worker.SUCCESS_LIMITS["kill_grace_ms"] = 100


def note(*words):
    with open("ledger", "a", encoding="ascii") as ledger:
        ledger.write(" ".join(map(str, words)) + "\n")


def report(result, attempt):
    note("hook", attempt.job_id)
    if result == "raise":
        raise KeyError
    if result == "crash":
        os._exit(1)
    while result == "wait" and not os.path.exists("gate"):
        time.sleep(0.02)
    note("reported", attempt.job_id)


app.on_failure(lambda _, attempt: note("on_failure", attempt.job_id))


@app.task(on_success=report)
def echo(value):
    return value


async def await_turn(name):
    turns[name] = asyncio.Event()
    note("waiting", context().job_id)
    await turns[name].wait()


async def overrun(*_):
    turns["complete"].set()
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(3600)


@app.task(on_success=overrun)
async def complete_first():
    """Has an on_success function that lets complete_second() return, and then ignores its time limit."""


async def report_async(_, attempt):
    note("reported", attempt.job_id)


@app.task(on_success=report_async)
async def complete_second():
    """Makes block_loop() block the event loop before the on_success function of this job can start."""
    await await_turn("complete")
    turns["block"].set()


@app.task
async def block_loop():
    if context().attempt == 1:
        await await_turn("block")
    while not os.path.exists("gate"):
        time.sleep(0.02)
    while "reported" not in pathlib.Path("ledger").read_text(encoding="ascii"):
        await asyncio.sleep(0.02)
    return os.getpid()


async def block(*_):
    threading.Event().wait()


@app.task(on_success=block)
async def complete_and_block():
    """Has an on_success function that blocks the event loop permanently."""


@app.task
async def wait_once():
    if context().attempt == 1:
        await await_turn("never")


@app.task
async def final_at_stop():
    try:
        note("waiting", context().job_id)
        await asyncio.sleep(3600)
    except asyncio.CancelledError:
        raise Final("the state is unknown") from None
