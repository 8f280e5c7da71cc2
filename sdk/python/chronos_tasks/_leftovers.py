"""Finds the threads, tasks and programs that handlers leave behind, and kills process trees. Programs need /proc."""
from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any

from ._handler import Context, current


def _children_by_parent() -> dict[int, list[int]]:
    table: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc") if sys.platform == "linux" else ()):
        with contextlib.suppress(OSError, IndexError), open(f"/proc/{name}/stat", "rb") as file:
            table.setdefault(int(file.read().rpartition(b")")[2].split()[1]), []).append(int(name))
    return table


def own_children() -> set[int]:
    """Returns the ids of this process's children, including zombies. It costs one system call if there are none."""
    if sys.platform == "linux":
        with contextlib.suppress(ChildProcessError):
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            return set(_children_by_parent().get(os.getpid(), ()))
    return set()


def kill_trees(roots: Iterable[int]) -> None:
    """Kills the processes and their descendants, including those in other sessions."""
    if pids := list(roots):
        table = _children_by_parent()
        for pid in pids:
            pids.extend(table.pop(pid, ()))
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)


def track_programs() -> None:
    """Records each subprocess in the attempt that starts it, for a process that runs several attempts at a time."""
    start = subprocess.Popen.__init__

    @functools.wraps(start)
    def start_tracked(program: subprocess.Popen[Any], *args: Any, **kwargs: Any) -> None:
        start(program, *args, **kwargs)
        if attempt := current.get(None):
            attempt._programs = [*(p for p in attempt._programs if p.returncode is None), program]

    setattr(subprocess.Popen, "__init__", start_tracked)


def track_tasks(loop: asyncio.AbstractEventLoop) -> None:
    """Records each unfinished asyncio task in the attempt that creates it."""
    factory: Any = loop.get_task_factory() or (lambda _, work, **options: asyncio.Task(work, loop=loop, **options))

    def create_tracked(*args: Any, **options: Any) -> Any:
        task = factory(*args, **options)
        if attempt := current.get(None):
            attempt._tasks.add(task)
            task.add_done_callback(attempt._tasks.discard)
        return task

    loop.set_task_factory(create_tracked)


async def cancel_tasks(attempt: Context, announce: Callable[[], None]) -> bool:
    """Cancels an attempt's unfinished tasks, and gives them half of kill_grace to end. Returns True if it had any.

    `announce` is called before any other code can notice the cancellation.
    """
    tasks = [task for task in list(attempt._tasks) if task.cancel()]
    if tasks:
        announce()
        with contextlib.suppress(asyncio.CancelledError):  # A request to stop must not prevent the report.
            await asyncio.wait(tasks, timeout=attempt._assignment["kill_grace_ms"] / 2000)
    return bool(tasks)


def _is_idle_in_pool(thread: threading.Thread) -> bool:
    frame = sys._current_frames().get(thread.ident or 0)
    return frame is None or (frame.f_globals.get("__name__"), frame.f_code.co_name) == (
        "concurrent.futures.thread", "_worker")


class Baseline:
    """The threads and programs that a process has after its start hooks. They belong to no attempt."""

    def __init__(self) -> None:
        self._threads = {thread for thread in threading.enumerate() if not _is_idle_in_pool(thread)}
        self._children = own_children()

    def new_programs(self) -> set[int]:
        return own_children() - self._children

    def has_new_threads(self, daemons: bool) -> bool:
        """Returns True if a new thread is at work. Libraries start daemon threads on first use, and keep them."""
        for delay in (0.001, 0.01, 0):  # A thread needs a moment to exit after it has delivered its result.
            if not any(thread not in self._threads and (daemons or not thread.daemon) and not _is_idle_in_pool(thread)
                       for thread in threading.enumerate()):
                return False
            time.sleep(delay)
        return True
