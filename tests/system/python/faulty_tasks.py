"""Tasks for test_python_sdk.py and test_python_worker.py that crash, block or depend on their process."""
import asyncio
import concurrent.futures
import contextlib
import functools
import json
import logging.handlers
import multiprocessing
import os
import pathlib
import subprocess
import sys
import time

from chronos_tasks import App, Stopped, context

app = App(namespaced=False)
hooks = []
executor = concurrent.futures.ThreadPoolExecutor(1)
if port := os.environ.get("LOG_PORT"):  # This handler opens its socket at the first record.
    logging.basicConfig(level=logging.INFO, format="%(name)s: %(message)s",
                        handlers=[logging.handlers.DatagramHandler("127.0.0.1", int(port)), logging.StreamHandler()])


def mark(path, text="x"):
    pathlib.Path(path + ".new").write_text(text, encoding="ascii")
    os.rename(path + ".new", path)


@app.on_process_start
def start():
    if os.environ.get("FAIL_AT_START") or os.path.exists(os.environ.get("FAIL_IF_EXISTS", "")):
        raise RuntimeError("no database")
    hooks.append("sync")


@app.on_process_start
async def start_async():
    hooks.append("async")


@app.on_process_crash
async def crashed(error, attempt):
    if path := os.environ.get("CRASH_FILE"):
        mark(path, f"{attempt.job_id} {hooks} {error}")
        while os.path.exists(path):
            await asyncio.sleep(0.01)


@app.task()
def echo(value=None):
    return value


@app.task()
def process():
    return {"pid": os.getpid(), "hooks": hooks}


@app.task()
async def process_async():
    return {"pid": os.getpid(), "hooks": hooks}


@app.task()
def crash():
    os.kill(os.getpid(), 9)


@app.task()
def leave():
    sys.exit(3)


@app.task()
def awkward(kind):
    if kind == "message":
        context().progress(7, "line\nbreak\udc80" + "é" * 300)
        raise ValueError("\0\udc80" + "é" * 100_000)
    return {"nan": float("nan"), "surrogate": "\udc80", "deep": json.loads("[" * 200 + "]" * 200),
            "arrays": [[]] * 20000}[kind]


@app.task()
def with_pool():
    with multiprocessing.get_context("fork").Pool(1) as pool:  # Leaving the block sends SIGTERM.
        pool.apply_async(time.sleep, (600,))
        return asyncio.run(asyncio.sleep(0, "done"))


@app.task()
def with_subprocess(path):
    child = subprocess.Popen(["sleep", "600"])
    mark(path, str(child.pid))
    child.wait()


@app.task
async def with_subprocess_async(path):
    await asyncio.to_thread(with_subprocess, path)


@app.task
def ignore_stop(path):
    """Records its process and a detached program in the first attempt, and then returns those that are still alive."""
    if context().attempt > 1:
        states = (pathlib.Path(f"/proc/{pid}/cmdline") for pid in pathlib.Path(path).read_text().split())
        return [str(state) for state in states if state.exists() and state.read_bytes()]
    mark(path, f"{os.getpid()} {subprocess.Popen(['sleep', '600'], start_new_session=True).pid}")
    return stubborn(f"{path}.x")


@app.task
async def ignore_stop_async(path):
    call = asyncio.ensure_future(asyncio.to_thread(ignore_stop, path))
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            return await asyncio.shield(call)


@app.task()
def stubborn(path):
    while True:
        try:
            mark(path)
            time.sleep(600)
        except BaseException:
            pass


@app.task()
def parent():
    return echo.submit().id


@app.task()
async def wait_async(path):
    mark(f"{path}.{context().attempt}")
    while not os.path.exists(path):
        await asyncio.sleep(0.01)
    return context().attempt


def logged(function):
    @functools.wraps(function)
    def wrapper(**arguments):
        return function(**arguments)
    return wrapper


@app.task()
@logged
async def decorated(seconds):
    await asyncio.sleep(seconds)
    return context().task


@app.task()
async def block_loop():
    time.sleep(600)


@app.task
def no_memory():
    raise MemoryError


@app.task
def grow():
    hooks.append(b"x" * (200 << 20))
    return os.getpid()


@app.task
def with_executor():
    executor.submit(print, "from a thread").result()
    return os.getpid()


@app.task
async def crash_async():
    crash()


@app.task
def finish_after_stop(path):
    try:
        mark(path)
        time.sleep(600)
    except Stopped:
        pass
    return "finished"


@app.task
async def finish_after_stop_async(path):
    try:
        mark(path)
        await asyncio.sleep(600)
    except asyncio.CancelledError:
        pass
    return "finished"


@app.task
def with_closed_pool(method):
    pool = multiprocessing.get_context(method).Pool(1)
    pool.apply(abs, (1,))
    pool.close()
    pool.join()
    return os.getpid()


@app.task
async def block_marked(path):
    mark(f"{path}.{context().attempt}")
    while not os.path.exists(path):
        time.sleep(0.01)


@app.task
def default_loop():
    return asyncio.get_event_loop().run_until_complete(asyncio.sleep(0, "done"))


@app.task
def talk(then_crash=False):
    logging.getLogger("shop").info("logged", extra={"job_id": 1})
    print("printed")
    if then_crash:
        crash()


@app.task
def chatter():
    while True:
        print("x" * 100_000, file=sys.stderr)
