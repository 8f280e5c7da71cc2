"""Handlers that fork or exit, for test_python_fork.py. As a program, it runs the named task and prints its result."""
import asyncio
import os
import sys

import chronos_tasks as sdk

app = sdk.App()


def fork():
    """Returns in both processes. The original waits for the copy to exit, so a report by the copy would come first."""
    if pid := os.fork():
        os.waitpid(pid, 0)
    return "original" if pid else "copy"


async def fork_async():
    return fork()


async def exit_in_task():
    async def leave():
        sys.exit(3)

    await asyncio.gather(leave())


TASKS = {"sync": app.task("sync")(fork), "async": app.task("async")(fork_async), "exit": app.task("exit")(exit_in_task)}

if __name__ == "__main__":
    print(TASKS[sys.argv[1]].submit().result())
