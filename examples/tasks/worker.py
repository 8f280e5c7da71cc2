#!/usr/bin/env python3
"""A worker with three tasks. Install the SDK with `pip install ./sdk/python`, run this file, and submit a job:

    chronos job submit --task add --input '{"a":1,"b":2}' --wait

CHRONOS_ADDRESS and CHRONOS_TOKEN select the cluster.
"""
import asyncio
import time

from chronos_tasks import App, Final, context

app = App(namespaced=False)  # Without a namespace, the tasks have the names of their functions.


@app.task()
def add(a: float, b: float) -> float:
    return a + b


@app.task(timeout=120)
def count(to: int) -> int:
    """Counts one number each second, and reports its progress."""
    if to < 0:
        raise Final("cannot count to a negative number")
    for number in range(to):
        context().progress(number / to, f"at {number}")
        time.sleep(1)
    return to


@app.task()
async def greet(name: str) -> str:
    await asyncio.sleep(0.1)
    return f"Hello, {name}"


if __name__ == "__main__":
    app.run()
