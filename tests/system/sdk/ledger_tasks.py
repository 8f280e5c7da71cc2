"""The Python worker of test_stage_ledger.py. ../typescript/programs/ledger_worker.mjs has the same stages.

It records each event in the file LEDGER, outside of the cluster. KIND selects the kind of handler.
"""
import asyncio
import os
import time

from chronos_tasks import App, context

STAGES = 10
STAGE_S = int(os.environ["STAGE_MS"]) / 1000
app = App("ledger")
ledger = os.open(os.environ["LEDGER"], os.O_WRONLY | os.O_APPEND)
worker = os.getpid()


def record(event, key, stage):
    os.write(ledger, f"{event} {key} {stage} {context().fencing_token} {worker}\n".encode())
    return context().fencing_token


def work(key, stage):
    record("start", key, stage)
    time.sleep(STAGE_S)
    return record("done", key, stage)


async def work_async(key, stage):
    record("start", key, stage)
    await asyncio.sleep(STAGE_S)
    return record("done", key, stage)


def run(key):
    tokens = []
    for stage in range(STAGES):
        tokens.append(context().stage(f"s{stage}", work, key, stage))
        record("saved", key, stage)
    return tokens


async def run_async(key):
    tokens = []
    for stage in range(STAGES):
        tokens.append(await context().stage_async(f"s{stage}", work_async, key, stage))
        record("saved", key, stage)
    return tokens


for name in ("run", "resumable"):
    app.task(name, isolate=os.environ["KIND"] == "isolated", resumable=name == "resumable")(
        run if os.environ["KIND"] == "sync" else run_async)
