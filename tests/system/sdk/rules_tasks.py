"""The Python worker of test_worker_rules.py. ../typescript/programs/rules.mjs is its counterpart for TypeScript."""
import asyncio
import concurrent.futures
import contextlib
import os
import pathlib
import subprocess
import sys
import threading
import time
from os import posix_spawnp

from chronos_tasks import App, Final, context, shared
from chronos_tasks._worker import shared_pool as _shared_pool, worker as _worker
from chronos_tasks._worker.edition1 import pools as tracking

app = App()
cache, pools, lookups, futures, programs = [], [], [], [], []
turns = {}
if "SUCCESS_MS" in os.environ:
    _worker.SUCCESS_LIMITS["run_timeout_ms"] = int(os.environ["SUCCESS_MS"])
if "OVERSIZED_S" in os.environ:
    tracking.OVERSIZED_TIMEOUT = float(os.environ["OVERSIZED_S"])
if "BLOCKED_CHECKS" in os.environ:
    _shared_pool.BLOCKED_CHECKS_MAX = int(os.environ["BLOCKED_CHECKS"])
    _worker.SUCCESS_LIMITS["kill_grace_ms"] = 100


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


@app.task
async def exit_in_task():
    async def leave():
        sys.exit(os.fsdecode(b"no file \xff\0"))

    try:
        await asyncio.gather(leave())
    finally:
        await asyncio.sleep(1)  # This cleanup outlasts the kill_grace of hang_in_cleanup().


@app.task
async def report_in_background():
    asyncio.get_running_loop().run_in_executor(None, report, "wait", context())


@app.task
async def hang_in_cleanup():
    if context().attempt == 1:
        try:
            await await_turn("never")
        finally:
            await asyncio.sleep(3600)
    return context().failures


async def block(*_):
    threading.Event().wait()


@app.task(on_success=block)
async def complete_and_block():
    """Has an on_success function that blocks the event loop permanently."""


@app.task
async def wait_once():
    if context().attempt == 1:
        await await_turn("never")


class SlowFinalizer:
    def __del__(self):
        note("waiting", context().job_id)
        while True:
            time.sleep(0.05)


@app.task
def wait_in_finalizer():
    try:
        SlowFinalizer()
        time.sleep(3600)
    finally:
        note("stopped", context().job_id)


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
async def await_gate():
    note("waiting", context().job_id)
    while not os.path.exists("gate"):
        await asyncio.sleep(0.02)


@app.task
async def leave_task(way):
    """Fails its first attempt, and leaves an endless task. The retry returns True if that task has ended."""
    async def work():
        try:
            await asyncio.sleep(3600)
        finally:
            pathlib.Path(f"ended-{way}").touch()

    async def fail():
        await asyncio.sleep(0)
        raise KeyError

    if context().failures:
        return os.path.exists(f"ended-{way}")
    if way == "gather":
        await asyncio.gather(work(), fail())
    cache.append(asyncio.create_task(work()))
    await asyncio.sleep(0)
    if way == "cancelled":
        await hold()
    raise KeyError


app.task("leave_no_task", cancel_tasks_on_failure=True)(leave_task.function)


@app.task
async def look_up():
    """Shares one shielded call between concurrent jobs, as a DNS cache does."""
    if not lookups:
        lookups.append(asyncio.ensure_future(await_gate.function()))
    else:
        note("waiting", context().job_id)
    await asyncio.shield(lookups[0])


@app.task
async def cancel_own_task():
    """Cancels a task, and thereby another one that awaits it. Returns the message of the cancellation."""
    async def watch():
        await inner

    await await_gate.function()
    inner = asyncio.create_task(asyncio.sleep(3600))
    outer = asyncio.create_task(watch())
    await asyncio.sleep(0)
    inner.cancel("superseded")
    try:
        return await outer
    except asyncio.CancelledError as error:
        return str(error)


@app.task
async def share_future(recovers):
    """Awaits a future that concurrent jobs share. With `recovers`, it returns the name of the future's exception."""
    async def call():
        note("waiting", context().job_id)
        await futures[0]

    if context().attempt > 1:
        return "repeated"
    if not futures:
        futures.append(asyncio.get_running_loop().create_future())
    if not recovers:
        return await call()
    outcomes = await asyncio.gather(call(), return_exceptions=True)
    return type(outcomes[0]).__name__


@app.task
async def fail_last_attempt():
    """Leaves a task only in its second attempt."""
    if context().failures:
        cache.append(asyncio.create_task(asyncio.sleep(3600)))
        cache[-1].add_done_callback(lambda _: note("ended", "last"))
        raise KeyError
    raise ValueError


@app.task
async def use_program(fails):
    """The failing job starts a program, and the other one uses it."""
    if fails and not context().failures:
        programs.append(await asyncio.create_subprocess_exec("cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        note("program", programs[0].pid)
        raise KeyError
    if fails:
        return ""
    await await_gate.function()
    return (await programs[0].communicate(b"echo"))[0].decode()


@app.task
async def start_daemon(prefix):
    subprocess.run(f"{prefix} sh -c 'echo $$; exec sleep 300 >&-' &", shell=True, check=True,
                   stdout=(pipe := os.pipe())[1])
    note("program", int(os.read(pipe[0], 20)))
    await hold()


@app.task
async def spawn_directly():
    note("program", posix_spawnp("sleep", ["sleep", "300"], os.environ))
    await hold()


@app.task
async def show_environment():
    os.putenv("MARK", "set")
    os.system("""echo "$0 $# it's" >arguments""")
    return [*(subprocess.check_output("printf %s $MARK", shell=True, env=env, text=True)
              for env in (None, {b"MARK": b"given"})), pathlib.Path("arguments").read_text(encoding="ascii").strip()]


@app.task
async def grow_async():
    cache.append(b"x" * (64 << 20))


@app.task
async def await_child():
    await await_gate.function()
    job = await app.async_client.submit(show_environment.options(queue=context().queue).request())
    return await job.result()


@app.task
async def clean_up():
    def work(job_id):
        try:
            subprocess.run(f"echo waiting {job_id} >>ledger; exec sleep 3600", shell=True, check=True)
        finally:
            subprocess.run(f"echo cleaned {job_id} >>ledger", shell=True, check=True)

    await asyncio.to_thread(work, context().job_id)


@app.task
async def clean_up_in_task():
    async def work():
        try:
            await hold()
        finally:
            await asyncio.sleep(0.2)
            note("rolled-back", context().job_id)

    await asyncio.gather(work(), asyncio.sleep(3600))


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


@app.task
def grow_and_report():
    threading.Thread(target=report, args=("wait", context())).start()
    cache.append(b"x" * (64 << 20))
