"""Handlers that fork or exit, for test_python_fork.py. As a program, it runs the named task and prints its result."""
import asyncio
import os
import signal
import sys

import chronos_tasks as sdk

app = sdk.App(namespaced=False)
early_signals = []


def send_early_signals():
    """Runs in a forked process before the worker's hook, because it is registered first."""
    for number in early_signals:
        os.kill(os.getpid(), number)


os.register_at_fork(after_in_child=send_early_signals)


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


def terminate_forks():
    """Sends SIGTERM to a new process, first with the signal unblocked and then with it blocked.

    Returns for each case the exit code of that process, and whether the signal is blocked here afterwards.
    """
    outcomes = []
    early_signals.append(signal.SIGTERM)
    for how in (signal.SIG_UNBLOCK, signal.SIG_BLOCK):
        signal.pthread_sigmask(how, [signal.SIGTERM])
        if (pid := os.fork()) == 0:
            os._exit(0)
        outcomes += [os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]),
                     signal.SIGTERM in signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])]
    early_signals.clear()
    return outcomes


async def terminate_forks_in_thread():
    return await asyncio.to_thread(terminate_forks)


TASKS = {name: app.task(name)(function) for name, function in {
    "sync": fork, "async": fork_async, "exit": exit_in_task, "terminate": terminate_forks,
    "terminate-in-thread": terminate_forks_in_thread}.items()}

if __name__ == "__main__":
    print(TASKS[sys.argv[1]].submit().result())
