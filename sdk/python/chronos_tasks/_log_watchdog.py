"""Supervises handlers while the worker's main process is blocked in a logging handler, as on a hung disk.

The main process forks, so it cannot keep a thread. Each call of the logging handlers therefore has its own.
"""
from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import threading
from collections.abc import Callable, Iterator

from ._calls import log

DELAY = 0.5  # A call counts as blocked after this many seconds.
INTERVAL = 0.02
EXIT_CHECKS_MAX = 100


@contextlib.contextmanager
def _watchdog(supervise: Callable[[], None]) -> Iterator[None]:
    """Calls the function periodically in another thread, if the block takes long. No call outlasts the block."""
    has_left = threading.Event()

    def watch() -> None:
        timeout = DELAY
        while not has_left.wait(timeout):
            supervise()
            timeout = INTERVAL

    thread = threading.Thread(target=watch, name="chronos-log-watchdog")
    with contextlib.suppress(RuntimeError):  # A process limit has been reached, which the record may report.
        thread.start()
    try:
        yield
    finally:
        has_left.set()
        if thread.is_alive():
            thread.join()
        if thread.native_id != threading.get_native_id():  # With gevent, it is only a greenlet.
            for _ in range(EXIT_CHECKS_MAX):  # Python warns of a fork until the kernel has removed the thread.
                if not os.path.exists(f"/proc/self/task/{thread.native_id}"):
                    break
                os.sched_yield()


@contextlib.contextmanager
def watching_logs(is_needed: Callable[[], bool], supervise: Callable[[], None]) -> Iterator[None]:
    """Calls `supervise` in another thread while the running loop is blocked by a record of the SDK's logger.

    The loop can be at any of its calls of the logger, so the function must neither log nor change the loop's data.
    """
    loop = asyncio.get_running_loop()

    def handle(record: logging.LogRecord) -> None:
        try:
            is_watched = asyncio.get_running_loop() is loop and is_needed()
        except RuntimeError:  # The caller is another thread, or a forked process.
            is_watched = False
        with _watchdog(supervise) if is_watched else contextlib.nullcontext():
            type(log).handle(log, record)

    vars(log)["handle"] = handle
    try:
        yield
    finally:
        vars(log).pop("handle", None)
