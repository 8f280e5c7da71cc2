"""The job id in log records, and the capture of a handler's log as the job's output.

Nothing here runs unless a handler logs, prints or uses a thread.
"""
from __future__ import annotations

import contextlib
import functools
import logging
import logging.handlers
import os
import sys
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TextIO

from ._handler import Context, current
from ._shared import is_sharing

SHARED = Context({}, lambda *_: None, False)  # This owns everything that starts inside shared().

# The running attempt of a process that runs one at a time.
sole_attempt: Context | None = None


def owner_of(thread: threading.Thread) -> Context | None:
    """Returns the attempt that started the thread, or that submitted the last call of a pool's thread."""
    return getattr(thread, "_chronos_attempt", None)


def thread_owner() -> Context | None:
    """Returns the attempt for which this thread works, even if the attempt has ended."""
    if is_sharing.get():
        return SHARED
    return current.get(None) or owner_of(threading.current_thread())


def thread_attempt() -> Context | None:
    """Returns the attempt for which this thread works. A thread can outlive its attempt, and then has none."""
    if attempt := current.get(None):
        return attempt
    return sole_attempt if owner_of(threading.current_thread()) is sole_attempt else None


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


@functools.lru_cache(maxsize=None)
def label_records() -> None:
    """Gives every LogRecord the attributes chronos_job_id and chronos_task, which are "" outside a handler.

    The prefix is necessary because logging rejects `extra={"job_id": ...}` if records have that attribute.
    """
    create = logging.getLogRecordFactory()

    def create_labelled(*args: Any, **kwargs: Any) -> logging.LogRecord:
        record, attempt = create(*args, **kwargs), thread_attempt()
        record.chronos_job_id, record.chronos_task = (attempt.job_id, attempt.task) if attempt else ("", "")
        return record

    logging.setLogRecordFactory(create_labelled)


class _WorkerFormatter(logging.Formatter):
    def formatMessage(self, record: logging.LogRecord) -> str:
        job_id = getattr(record, "chronos_job_id", "")
        return f"{self.formatTime(record)} {record.levelname} {job_id and f'[{job_id}] '}{record.message}"


def configure_default() -> None:
    """Sends the log to standard error, unless the application has configured the root logger."""
    handler = logging.StreamHandler()
    handler.setFormatter(_WorkerFormatter())
    logging.basicConfig(level=logging.INFO, handlers=[handler])


def _is_default(handler: logging.Handler) -> bool:
    return isinstance(handler.formatter, _WorkerFormatter)


def _is_console(handler: logging.Handler) -> bool:
    return isinstance(handler, logging.StreamHandler) and handler.stream is not None and (
        handler.stream in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__))


def _sources() -> set[logging.Handler]:
    """Returns the logging handlers whose text is captured.

    A handler that forwards records, such as a QueueHandler, is never one of them, because its receiver may redact them.
    """
    handlers = [handler for handler in logging.root.handlers if not _is_default(handler)]
    if not handlers:  # The application has configured only named loggers, if any.
        handlers = [handler for logger in (logging.root, *logging.root.manager.loggerDict.values())
                    if isinstance(logger, logging.Logger) for handler in logger.handlers]
    return set(filter(_is_console, handlers)) or set(
        [h for h in handlers if isinstance(h, (logging.StreamHandler, logging.handlers.SysLogHandler))][:1])


def _is_public(record: logging.LogRecord, source: logging.Handler) -> bool:
    """Returns False if the record does not propagate, or if the default handler would bypass the application's own."""
    logger = logging.getLogger(record.name)
    while logger.parent:
        if not logger.propagate or _is_default(source) and not all(
                isinstance(handler, logging.NullHandler) for handler in logger.handlers):
            return False
        logger = logger.parent
    return True


class Capture:
    """Copies log lines and printed text to the running attempt. Create one in each handler process.

    It copies a record only when one of the application's logging handlers emits it, and in that handler's format, so
    levels, filters and redaction apply.
    """

    def __init__(self) -> None:
        self._pid = os.getpid()
        sources = _sources()
        sys.stdout, sys.stderr = _Tee(sys.stdout, self), _Tee(sys.stderr, self)  # type: ignore[assignment]
        for source in sources:
            setattr(source, "emit", functools.partial(self._emit, source, source.emit))

    def _emit(self, source: logging.Handler, emit: Callable[[logging.LogRecord], None],
              record: logging.LogRecord) -> None:
        emit(record)
        if thread_attempt() and not isinstance(getattr(source, "stream", None), _Tee) and _is_public(record, source):
            with contextlib.suppress(Exception):  # emit() has reported a record that cannot be formatted.
                self.write(source.format(record) + "\n")

    def write(self, text: str) -> None:
        if (attempt := thread_attempt()) and os.getpid() == self._pid:  # A forked process must not use the channel.
            attempt._notify("log", text.encode(errors="replace"))


class _Tee:
    """A standard stream that also writes to a Capture."""

    def __init__(self, stream: TextIO, capture: Capture) -> None:
        self._stream = stream
        self._capture = capture

    def write(self, text: str) -> int:
        count = self._stream.write(text)
        self._capture.write(text)
        return count

    def writelines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.write(line)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)
