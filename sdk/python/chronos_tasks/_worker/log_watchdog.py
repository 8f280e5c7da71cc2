"""Supervises handlers while the worker's main process is blocked in a write to its log, as on a hung disk.

The main process forks, so it cannot keep a thread. Each call that may block therefore has its own.
"""
from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator

from .._common.log import log
from . import gevent as _gevent

DELAY = 0.5  # The loop counts as blocked this many seconds after the first watched call of an iteration.
INTERVAL = 0.02
EXIT_CHECKS_MAX = 100


@dataclasses.dataclass
class _Supervisor:
    is_needed: Callable[[], bool]
    supervise: Callable[[], None]
    blocked_at: float | None = None  # It is None until the loop's current iteration makes a watched call.

    def reset(self) -> None:
        self.blocked_at = None


_supervisors: dict[asyncio.AbstractEventLoop, _Supervisor] = {}


@contextlib.contextmanager
def _in_thread(function: Callable[[], None]) -> Iterator[None]:
    """Calls the function in a native thread during the block, and then waits for the end of that thread."""
    if _gevent.has_patched_threads():
        with _gevent.in_native_thread(function):
            yield
        return
    thread = threading.Thread(target=function, name="chronos-log-watchdog")
    with contextlib.suppress(RuntimeError):  # A process limit has been reached, which the record may report.
        thread.start()
    try:
        yield
    finally:
        if thread.is_alive():
            thread.join()
        for _ in range(EXIT_CHECKS_MAX):  # Python warns of a fork until the kernel has removed the thread.
            if not os.path.exists(f"/proc/self/task/{thread.native_id}"):
                break
            os.sched_yield()


@contextlib.contextmanager
def _watchdog(supervise: Callable[[], None], delay: float) -> Iterator[None]:
    """Calls the function periodically in another thread, starting after the delay. No call outlasts the block."""
    in_block = _gevent.native_lock()

    def watch() -> None:
        timeout = delay
        while not in_block.acquire(timeout=timeout):
            supervise()
            timeout = INTERVAL

    in_block.acquire()
    with _in_thread(watch):
        try:
            yield
        finally:
            in_block.release()


def watched() -> contextlib.AbstractContextManager[None]:
    """Returns a context for a call that may block. It has an effect only on a loop that is in watching_logs()."""
    try:
        loop = asyncio.get_running_loop()
        supervisor = _supervisors[loop]
    except (RuntimeError, KeyError):  # The caller can be another thread, or a forked process.
        return contextlib.nullcontext()
    if not supervisor.is_needed():
        return contextlib.nullcontext()
    now = time.monotonic()
    if supervisor.blocked_at is None:  # Many slow calls in a row block the loop like a single long one.
        supervisor.blocked_at = now + DELAY
        loop.call_soon(supervisor.reset)
    return _watchdog(supervisor.supervise, max(supervisor.blocked_at - now, 0))


def fork() -> int:
    """Flushes standard output, and calls os.fork().

    A library's hook for forks, such as that of loguru, can wait for a thread that is blocked in a write to the log.
    Without another thread there is no such wait, and the watchdog would make Python warn of the fork.
    """
    with watched():
        sys.stdout.flush()
    has_threads = threading.active_count() > 1 and not _gevent.has_patched_threads()
    with watched() if has_threads else contextlib.nullcontext():
        return os.fork()


@contextlib.contextmanager
def watching_logs(is_needed: Callable[[], bool], supervise: Callable[[], None]) -> Iterator[None]:
    """Calls `supervise` in another thread while the running loop is blocked in the SDK's logger or in watched().

    The loop can be at any of those calls, so the function must neither log nor change the loop's data.
    """
    def handle(record: logging.LogRecord) -> None:
        with watched():
            type(log).handle(log, record)

    loop = asyncio.get_running_loop()
    _supervisors[loop] = _Supervisor(is_needed, supervise)
    vars(log)["handle"] = handle
    try:
        yield
    finally:
        vars(log).pop("handle", None)
        del _supervisors[loop]
