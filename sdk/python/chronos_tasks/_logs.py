"""The job id in log records, and the capture of a handler's log as the job's output.

Nothing here runs unless a handler logs or prints.
"""
from __future__ import annotations

import functools
import logging
import os
import sys
from collections.abc import Iterable
from typing import Any, TextIO

from ._handler import Context, current

# The attempt of a process that runs one at a time. The threads of a handler do not inherit its context variables.
sole_attempt: Context | None = None


def _attempt() -> Context | None:
    return current.get(None) or sole_attempt


@functools.lru_cache(maxsize=None)
def label_records() -> None:
    """Gives every LogRecord the attributes chronos_job_id and chronos_task, which are "" outside a handler.

    The prefix is necessary because logging rejects `extra={"job_id": ...}` if records have that attribute.
    """
    create = logging.getLogRecordFactory()

    def create_labelled(*args: Any, **kwargs: Any) -> logging.LogRecord:
        record, attempt = create(*args, **kwargs), _attempt()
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


class Capture(logging.Handler):
    """Copies log records and printed text to the running attempt. Create one in each handler process."""

    def __init__(self) -> None:
        # Debug records are captured only if the application writes them somewhere too.
        super().__init__(min([logging.INFO, *(handler.level for handler in logging.root.handlers)]))
        self.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
        self._pid = os.getpid()
        for logger in (logging.root, *logging.root.manager.loggerDict.values()):
            if isinstance(logger, logging.Logger) and (logger is logging.root or not logger.propagate):
                logger.addHandler(self)
        sys.stdout, sys.stderr = _Tee(sys.stdout, self), _Tee(sys.stderr, self)  # type: ignore[assignment]

    def emit(self, record: logging.LogRecord) -> None:
        try:
            if _attempt():
                self.write(self.format(record) + "\n")
        except Exception:
            self.handleError(record)

    def write(self, text: str) -> None:
        if (attempt := _attempt()) and os.getpid() == self._pid:  # A forked process must not use the channel.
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
