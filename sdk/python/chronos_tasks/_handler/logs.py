"""The job id in log records, and the capture of a handler's log as the job's output.

Nothing here runs unless a handler logs or prints.
"""
from __future__ import annotations

import contextlib
import functools
import logging
import logging.handlers
import os
import sys
import threading
from collections.abc import Iterable
from typing import Any, TextIO

from .context import Context, current

# The running attempt of a process that runs one at a time.
sole_attempt: Context | None = None


def thread_attempt() -> Context | None:
    """Returns the attempt for which this thread works, if any. A new thread inherits no context variables."""
    return current.get(None) or sole_attempt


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
        copier = _Copier(self)
        for source in sources:
            source.addFilter(_LastFilter(source, copier))
        logging.root.addHandler(copier)

    def copy(self, source: logging.Handler, record: logging.LogRecord) -> None:
        if thread_attempt() and not isinstance(getattr(source, "stream", None), _Tee) and _is_public(record, source):
            with contextlib.suppress(Exception):  # emit() has reported a record that cannot be formatted.
                self.write(source.format(record) + "\n")

    def write(self, text: str) -> None:
        if (attempt := thread_attempt()) and os.getpid() == self._pid:  # A forked process must not use the channel.
            attempt._notify("log", text.encode(errors="replace"))


class _Copier(logging.Handler):
    """The last handler of the root logger. It copies a record after its source has had the chance to redact it."""

    def __init__(self, capture: Capture) -> None:
        super().__init__()
        self._capture = capture
        self._thread = threading.local()

    def accepted(self) -> dict[logging.Handler, logging.LogRecord]:
        """Returns the record that each source has accepted in this thread since the last call of handle()."""
        records: dict[logging.Handler, logging.LogRecord] = vars(self._thread).setdefault("records", {})
        return records

    def handle(self, record: logging.LogRecord) -> bool:
        records = self.accepted()
        while records:
            self._capture.copy(*records.popitem())
        return True


class _LastFilter(logging.Filter):
    """Records that all other filters of a source have accepted a record."""

    def __init__(self, source: logging.Handler, copier: _Copier) -> None:
        super().__init__()
        self._source = source
        self._copier = copier

    def filter(self, record: logging.LogRecord) -> bool:
        if (last := self._source.filters[-1]) is self:
            self._copier.accepted()[self._source] = record
        elif not isinstance(last, _LastFilter):  # The application has added a filter, which must decide first.
            self._source.addFilter(_LastFilter(self._source, self._copier))
        return True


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
