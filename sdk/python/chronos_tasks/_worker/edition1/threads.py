"""The attempt that owns each thread, and the capture of the log in a process that records those owners."""
from __future__ import annotations

import functools
import logging
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ..._handler import logs as _logs
from ..._handler.shared import is_sharing
from .context import Context, running_attempt

SHARED = Context({}, lambda *_: None, False)  # This owns everything that starts inside shared().


def owner_of(thread: threading.Thread) -> Context | None:
    """Returns the attempt that started the thread, or that submitted the last call of a pool's thread."""
    return getattr(thread, "_chronos_attempt", None)


def thread_owner() -> Context | None:
    """Returns the attempt for which this thread works, even if the attempt has ended."""
    if is_sharing.get():
        return SHARED
    return running_attempt() or owner_of(threading.current_thread())


def _assign(thread: threading.Thread, attempt: Context | None) -> None:
    setattr(thread, "_chronos_attempt", attempt)


def track_threads() -> None:
    """Assigns new threads and the calls of thread pools to the caller's attempt. They inherit no context variables."""
    start, submit = threading.Thread.start, ThreadPoolExecutor.submit

    @functools.wraps(start)
    def start_tracked(thread: threading.Thread) -> None:
        _assign(thread, thread_owner())
        start(thread)

    def call(attempt: Context | None, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        _assign(threading.current_thread(), attempt)
        return function(*args, **kwargs)

    @functools.wraps(submit)
    def submit_tracked(pool: ThreadPoolExecutor, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        if type(pool) is not ThreadPoolExecutor:  # A subclass may pickle the arguments.
            return submit(pool, function, *args, **kwargs)
        return submit(pool, call, thread_owner(), function, *args, **kwargs)

    setattr(threading.Thread, "start", start_tracked)
    setattr(ThreadPoolExecutor, "submit", submit_tracked)
    _logs.works_for = lambda attempt: owner_of(threading.current_thread()) is attempt


class Capture(_logs.Capture):
    """Observes the application's logging handlers by wrapping their method emit()."""

    def _observe(self, sources: Iterable[logging.Handler]) -> None:
        for source in sources:
            setattr(source, "emit", functools.partial(self._emit, source, source.emit))

    def _emit(self, source: logging.Handler, emit: Callable[[logging.LogRecord], None],
              record: logging.LogRecord) -> None:
        emit(record)
        self.copy(source, record)
