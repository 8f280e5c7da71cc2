"""The Python worker of test_rollouts_generated.py. Each job does the work of its input, and writes to the ledger.

The variable CONFIG is the worker's configuration as JSON. ../typescript/programs/rollout.mjs is its TypeScript form.
"""
import asyncio
import json
import os
import shlex
import socket
import subprocess
import threading
import time

import chronos_tasks as sdk

CONFIG = json.loads(os.environ["CONFIG"])
TICK_S = 0.1
app = sdk.App("shop")
connections = []


def note(word, detail="-", attempt=None):
    name = f"{attempt.job_id} {attempt.attempt}" if attempt else "- 0"
    descriptor = os.open("ledger", os.O_WRONLY | os.O_APPEND)
    os.write(descriptor, f"{word} {name} {os.getpid()} {detail}\n".encode())
    os.close(descriptor)


def query(attempt):
    """Uses the application's connection to the test's server, which is opened on first use."""
    if not connections:
        connections.append(socket.create_connection(("127.0.0.1", CONFIG["port"]), timeout=60).makefile("rw"))
    print(attempt.job_id if attempt else "-", file=connections[0], flush=True)
    note("query", connections[0].readline().strip(), attempt)


def tick(ticks, attempt):
    for _ in range(ticks):
        time.sleep(TICK_S)
        note("work", attempt=attempt)


def deliver(attempt):
    time.sleep(10 * TICK_S)
    note("delivered", attempt=attempt)


def program(work, ticks, attempt):
    return ["sh", "-c", CONFIG["programs"][work], "sh", str(ticks), f"{attempt.job_id} {attempt.attempt}"]


def begin(work, lengths):
    """Does the work that does not wait. Returns the attempt and its number of ticks."""
    attempt = sdk.context()
    note("start", attempt.failures, attempt)
    if work == "query":
        query(attempt)
    elif work == "brief":
        time.sleep(0.002)
    elif work == "handoff":
        threading.Thread(target=deliver, args=(attempt,)).start()
    return attempt, lengths[attempt.attempt > 1]


def finish(work, attempt, exit_code):
    if exit_code and work in ("unchecked", "blocking", "staged", "busy"):
        return
    if exit_code:
        raise subprocess.CalledProcessError(exit_code, work)
    note("raise" if work == "fail" else "done", attempt=attempt)
    if work == "fail":
        raise ConnectionError


def play_blocking(work: str, lengths: list[int]) -> None:
    attempt, ticks = begin(work, lengths)
    exit_code = 0
    if work == "blocking":
        exit_code = os.system(shlex.join(program(work, ticks, attempt)))
    elif work == "staged":
        exit_code = attempt.stage("program", lambda: subprocess.call(program(work, ticks, attempt)))
    elif work in CONFIG["programs"]:
        exit_code = subprocess.run(program(work, ticks, attempt), check=False).returncode
    else:
        tick(ticks, attempt)
    finish(work, attempt, exit_code)


async def run_program(command) -> int:
    return await (await asyncio.create_subprocess_exec(*command)).wait()


async def play(work: str, lengths: list[int]) -> None:
    attempt, ticks = begin(work, lengths)
    exit_code = 0
    if work == "blocking":
        exit_code = await asyncio.to_thread(subprocess.call, program(work, ticks, attempt))
    elif work == "staged":
        exit_code = await attempt.stage_async("program", lambda: run_program(program(work, ticks, attempt)))
    elif work == "busy":
        process = await asyncio.create_subprocess_exec(*program(work, ticks, attempt))
        time.sleep(5 * TICK_S)
        exit_code = await process.wait()
    elif work in CONFIG["programs"]:
        exit_code = await run_program(program(work, ticks, attempt))
    elif work == "call":
        await asyncio.to_thread(tick, ticks, attempt)
    else:
        for _ in range(ticks):
            await asyncio.sleep(TICK_S)
            note("work", attempt=attempt)
    finish(work, attempt, exit_code)


for task, declared in CONFIG["tasks"].items():
    options = {name: value / 1000 if name in ("timeout", "kill_grace") else value for name, value in declared.items()}
    options |= {"retry": sdk.Retry(declared["retry"], delay=0.001)} if "retry" in declared else {}
    options |= {"isolate": True} if CONFIG["kind"] == "isolate" else {}
    app.task(task, **options)(play_blocking if CONFIG["kind"] == "processes" else play)
if CONFIG["is_connected"]:
    query(None)
if __name__ == "__main__":
    app.run(processes=CONFIG["slots"], async_concurrency=CONFIG["slots"], queues=[CONFIG["queue"]],
            drain_timeout=CONFIG["drain_ms"] / 1000)
