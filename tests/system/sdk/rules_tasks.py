"""The Python worker of test_worker_rules.py. typescript/rules.mjs has the same tasks, except those about pools."""
import asyncio
import concurrent.futures
import os
import subprocess
import threading
import time

from chronos_tasks import App, Final, context, shared

app = App()
cache, pools = [], []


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


@app.task
async def final_at_stop():
    try:
        note("waiting", context().job_id)
        await asyncio.sleep(3600)
    except asyncio.CancelledError:
        raise Final("the state is unknown") from None


@app.task
async def start_late():
    """Starts a program after the attempt has ended, in a thread that the stop cannot end."""
    def work(job_id):
        while not os.path.exists("gate"):
            time.sleep(0.02)
        try:
            subprocess.run(["sleep", "3600"], check=False)
        finally:
            note("over", job_id)

    note("waiting", context().job_id)
    await asyncio.to_thread(work, context().job_id)


@app.task
async def hold():
    note("waiting", context().job_id)
    await asyncio.sleep(3600)


@app.task
async def use_pool(hangs):
    if not pools:
        with shared():
            pools.append(concurrent.futures.ProcessPoolExecutor(1))
    pid = await asyncio.wrap_future(pools[0].submit(os.getpid))
    note("pool", pid)
    if hangs:
        await hold()
    return pid


@app.task
def grow():
    threading.Thread(target=threading.Event().wait).start()
    cache.append(b"x" * (64 << 20))
    return os.getpid()
