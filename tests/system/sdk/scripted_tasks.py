"""The Python worker of test_workers_generated.py. Each job performs the steps of its input, and writes to the ledger.

The argument is the worker's configuration as JSON. ../typescript/programs/scripted.mjs is its TypeScript form.
"""
import asyncio
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import signal
import sqlite3
import subprocess
import sys
import threading
import time

import chronos_tasks as sdk

CONFIG = json.loads(sys.argv[1])
LEDGER = pathlib.Path("ledger")
FOREVER_S = 3600
CALLS = 20
STOPS = (sdk.Stopped, asyncio.CancelledError)
app = sdk.App("shop")
pools, shared_programs = {}, []
cache: list[object] = []
if CONFIG["database"]:
    database = sqlite3.connect("shop.db", check_same_thread=False)
    database.execute("PRAGMA user_version")
    database.create_function("opener", 0, lambda pid=os.getpid(): pid)


class Unreachable(Exception):
    """The only exception that the tasks with retry_on retry."""


def note(word, detail="-", attempt=None):
    attempt = attempt or sdk.context()
    write(f"{word} {attempt.job_id} {attempt.attempt} {os.getpid()} {detail}")


def write(line):
    descriptor = os.open(LEDGER, os.O_WRONLY | os.O_APPEND)
    os.write(descriptor, f"{line}\n".encode())
    os.close(descriptor)


def is_alive(pid):
    """Returns False also for a process that has received SIGKILL, because it runs no more code."""
    with contextlib.suppress(OSError):
        status = pathlib.Path(f"/proc/{pid}/status").read_text(encoding="latin-1")
        pending = int(re.search(r"ShdPnd:\s*(\w+)", status)[1], 16)
        return not (re.search(r"State:\s*[ZX]", status) or pending >> (signal.SIGKILL - 1) & 1)
    return False


def note_programs():
    """Records which programs of this job are alive, and which are gone."""
    for pid in re.findall(rf"^program {sdk.context().job_id} \d+ (\d+)", LEDGER.read_text(encoding="ascii"), re.M):
        note("alive" if is_alive(pid) else "gone", pid)


def note_processes() -> None:
    """Records the start of this process, and how many handler processes are alive now."""
    write(f"process - 0 {os.getpid()} -")
    if CONFIG["database"]:
        write(f"database - 0 {os.getpid()} {database.execute('SELECT opener()').fetchone()[0]}")
    pids = re.findall(r"^process - 0 (\d+)", LEDGER.read_text(encoding="ascii"), re.M)
    write(f"processes - 0 {os.getpid()} {sum(map(is_alive, pids))}")


async def sleep(seconds):
    if sdk.context().is_async:
        await asyncio.sleep(seconds)
    else:
        time.sleep(seconds)


def run_in_pool(job_id, attempt):
    write(f"program {job_id} {attempt} {os.getpid()} helper")
    time.sleep(FOREVER_S)


async def start_program(way):
    attempt = sdk.context()
    script = f"echo program {attempt.job_id} {attempt.attempt} $$ {way} >>ledger; exec sleep {CONFIG['sleep']}"
    if way == "loop" and attempt.is_async:
        try:
            cache.append(await asyncio.create_subprocess_exec("sh", "-c", script))
        except asyncio.CancelledError:
            note("severed", "launch")  # asyncio starts a program in a task.
            raise
    elif way in ("direct", "loop", "session"):
        cache.append(subprocess.Popen(["sh", "-c", script], start_new_session=way == "session"))
    elif way == "spawn":
        os.posix_spawnp("sh", ["sh", "-c", script], os.environ)
    elif way == "fork":
        if not os.fork():
            os.execvp("sh", ["sh", "-c", script])
    elif way == "shell":
        following = f"echo continued {attempt.job_id} {attempt.attempt} $$ - >>ledger"
        threading.Thread(target=os.system, args=(f"sh -c '{script}'; {following}",)).start()
    elif way == "background":
        subprocess.run(f"sh -c '{script}' &", shell=True, check=True)
    elif way == "daemon":
        os.system(f"setsid sh -c '{script}' &")
    elif way == "helper":
        cache.append(executor := concurrent.futures.ProcessPoolExecutor(1))
        executor.submit(run_in_pool, attempt.job_id, attempt.attempt)
    elif not shared_programs:
        shared_programs.append(subprocess.Popen(["sleep", CONFIG["sleep"]]))


def start_task(name, work):
    """Starts an asyncio task. The ledger records its cancellation."""
    attempt, task = sdk.context(), asyncio.ensure_future(work)
    task.add_done_callback(lambda _: task.cancelled() and note("severed", name, attempt))
    cache.append(task)
    return task


def open_pool(name):
    """Starts the permanent task or thread of a connection pool on first use."""
    if name not in pools:
        if sdk.context().is_async:
            pools[name] = start_task(name, asyncio.Event().wait())
        else:
            pools[name] = concurrent.futures.Future()
            threading.Thread(target=pools[name].result, daemon=True).start()


def look_up():
    """Returns a call that concurrent jobs share, as a DNS cache does."""
    if "lookup" not in pools or pools["lookup"].done() and not pools["lookup"].cancelled():
        pools["lookup"] = start_task("lookup", asyncio.sleep(0.6))
    return pools["lookup"]


async def look_up_shielded():
    await asyncio.shield(look_up())


async def call_in_group(call):
    """Returns False if the call was cancelled, which a TaskGroup does not report."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(call())
    return not task.cancelled()


async def join(call):
    try:
        await asyncio.shield(call)
    except asyncio.CancelledError:
        if not sdk.context().stop_reason:
            note("disconnected")
        raise


async def keep_calling(detail: str, attempt: sdk.Context) -> None:
    """Makes calls for about a second. They are "bound" if the attempt's end must stop them, and otherwise "free"."""
    for _ in range(CALLS):
        await asyncio.sleep(0.05)
        note("call", detail, attempt)


def start_calls() -> None:
    def call_in_thread() -> None:
        for _ in range(CALLS):
            time.sleep(0.05)
            note("call", "free", attempt)

    if (attempt := sdk.context()).is_async:
        cache.append(asyncio.create_task(keep_calling("free", attempt)))
    else:
        threading.Thread(target=call_in_thread, daemon=True).start()


async def perform(step):
    if step.startswith("nap"):
        await sleep(int(step[3:]) / 10)
    elif step.endswith("pool"):
        open_pool(step)
    elif step == "lookup":
        await join(look_up())
    elif step == "calls":
        start_calls()
    elif step == "grow":
        cache.append(b"x" * (CONFIG["memory"] << 20))
        note("large")
    else:
        await start_program(step)


async def fail_soon():
    await sleep(0.2)
    note("raise", "retried")
    raise Unreachable


async def fail_while_calling(ending: str) -> None:
    """Fails in one of two concurrent calls. A task group cancels the other one, and gather() does not."""
    if not sdk.context().is_async:
        start_calls()
        await fail_soon()
    elif ending == "group":
        async with asyncio.TaskGroup() as group:
            group.create_task(fail_soon())
            group.create_task(keep_calling("bound", sdk.context()))
    else:
        await asyncio.gather(quit_soon() if ending == "quit" else fail_soon(), keep_calling("free", sdk.context()))


async def quit_soon() -> None:
    await sleep(0.05)
    note("raise", "other")
    sys.exit(0)


async def ignore_stops():
    note("deaf")
    while True:
        with contextlib.suppress(*STOPS):
            await sleep(FOREVER_S)


async def wait_for_stop(ending):
    try:
        note("waiting")
        await sleep(FOREVER_S)
    except STOPS:
        note("stopped")
        if ending == "hang-final":
            note("raise", "final")
            raise sdk.Final("the state is unknown") from None
        if ending == "hang-raise":
            raise Unreachable from None
        if ending != "hang-return":
            raise


async def end(ending):
    errors = {"raise": ("retried", Unreachable), "other": ("other", KeyError), "final": ("final", sdk.Final),
              "starve": ("memory", MemoryError)}
    if ending in errors:
        note("raise", errors[ending][0])
        raise errors[ending][1]
    if ending == "snooze" and f"snooze {sdk.context().job_id} " not in LEDGER.read_text(encoding="ascii"):
        note("snooze")
        raise sdk.Snooze(0.001)
    if ending in ("gather", "group", "quit"):
        await fail_while_calling(ending)
    elif ending == "crash":
        note("crash")
        os.kill(os.getpid(), signal.SIGKILL)
    elif ending == "deaf":
        await ignore_stops()
    elif ending == "late":
        note("late")
        time.sleep(2 * CONFIG["timeout_ms"] / 1000)
    elif ending not in ("return", "snooze"):
        await wait_for_stop(ending)
    else:
        note_programs()
        note("return")


async def play(steps, ending, recovers, is_timed):
    note("start")
    try:
        return await follow(steps, ending, recovers, is_timed)
    finally:
        note("end")


async def follow(steps, ending, recovers, is_timed):
    note_programs()
    for step in steps:
        if step != "group":
            await perform(step)
        elif not await call_in_group(look_up_shielded):
            note("disconnected")
            return sdk.context().attempt
    if any(program.poll() is not None for program in shared_programs) or (
            "sharedpool" in pools and pools["sharedpool"].done()):
        note("broken")
    if "pool" in steps and pools["pool"].done() and not sdk.context().stop_reason:
        note("disconnected", "hangs" if is_timed else "-")
        # A call to a pool without its task either hangs or raises CancelledError.
        await (wait_for_stop("hang") if is_timed else pools["pool"])
    await end("return" if recovers and sdk.context().failures else ending)
    return sdk.context().attempt


def play_blocking(steps, ending, recovers, is_timed):
    try:
        play(steps, ending, recovers, is_timed).send(None)
    except StopIteration as returned:
        return returned.value
    raise AssertionError("a synchronous handler has awaited something")


def succeeded(result, attempt):
    note("on_success", f"{result},{app.client.job(attempt.job_id).info().state}", attempt)


POLICIES = {"any": {}, "listed": {"retry": 0, "retry_on": Unreachable},
            "filtered": {"retry": 0, "retry_on": Unreachable, "filter_timeouts": True}}
app.on_success(succeeded)
for policy, options in POLICIES.items():
    options |= {"isolate": True} if CONFIG["kind"] == "isolate" else {}
    app.task(policy, **options)(play_blocking if CONFIG["kind"] == "processes" else play)
app.on_failure(lambda _, attempt: note("on_failure", attempt=attempt))
app.on_process_start(note_processes)
app.on_process_exit(lambda: write(f"exit - 0 {os.getpid()} -"))
if CONFIG["kind"] == "uvloop":
    import uvloop
    asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())
app.run(processes=2, queues=[CONFIG["queue"]], max_jobs=CONFIG["jobs"] or None, max_memory=CONFIG["memory"] or None,
        drain_timeout=FOREVER_S)
