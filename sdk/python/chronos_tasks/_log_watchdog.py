"""Supervises handlers while the worker's main process is blocked in a write to its log, as on a hung disk.

The main process forks, so it cannot keep a thread. Each call that may block therefore has its own.
"""
from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import threading
from collections.abc import Callable, Iterator

from . import _gevent
from ._calls import log

DELAY = 0.5  # A call counts as blocked after this many seconds.
INTERVAL = 0.02
EXIT_CHECKS_MAX = 100

_supervisors: dict[asyncio.AbstractEventLoop, tuple[Callable[[], bool], Callable[[], None]]] = {}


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
def _watchdog(supervise: Callable[[], None]) -> Iterator[None]:
    """Calls the function periodically in another thread, if the block takes long. No call outlasts the block."""
    in_block = _gevent.native_lock()

    def watch() -> None:
        timeout = DELAY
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
    """Returns a context for a write that may block. It has an effect only on a loop that is in watching_logs()."""
    try:
        is_needed, supervise = _supervisors[asyncio.get_running_loop()]
    except (RuntimeError, KeyError):  # The caller can be another thread, or a forked process.
        return contextlib.nullcontext()
    return _watchdog(supervise) if is_needed() else contextlib.nullcontext()


@contextlib.contextmanager
def watching_logs(is_needed: Callable[[], bool], supervise: Callable[[], None]) -> Iterator[None]:
    """Calls `supervise` in another thread while the running loop is blocked in the SDK's logger or in watched().

    The loop can be at any of those calls, so the function must neither log nor change the loop's data.
    """
    def handle(record: logging.LogRecord) -> None:
        with watched():
            type(log).handle(log, record)

    loop = asyncio.get_running_loop()
    _supervisors[loop] = is_needed, supervise
    vars(log)["handle"] = handle
    try:
        yield
    finally:
        vars(log).pop("handle", None)
        del _supervisors[loop]
