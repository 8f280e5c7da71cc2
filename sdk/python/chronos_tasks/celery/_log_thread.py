"""Keeps a blocked log from stopping the threads of sessions, which must kill the tasks whose lease has ended."""
from __future__ import annotations

import _thread
import importlib
import logging
import os
import sys
import traceback
from typing import Any

from .._common.log import log

HANDOVER_TIMEOUT = 0.25  # A session waits for its record, which may explain a kill of the whole worker.
RECORDS_MAX = 1000


def native(name: str) -> Any:
    """Returns a function of the module _thread, even if gevent has replaced it."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey.get_original("_thread", name) if monkey else getattr(_thread, name)


def _current_thread() -> tuple[int, int]:
    return os.getpid(), native("get_ident")()  # A forked process reuses the ids of its parent's threads.


class LogThread(logging.Filter):
    """Passes the records that one thread sends to the SDK's logger on to a thread that may block."""

    def __init__(self) -> None:
        """Diverts the records of the calling thread, until close()."""
        super().__init__()
        self._owner: tuple[int, int] | None = _current_thread()
        self._records = importlib.import_module("_queue").SimpleQueue()  # gevent does not replace this class.
        self._sent = self._handled = self._dropped = 0
        self._has_thread = False
        log.filters.insert(0, self)  # The other filters must see each record only once.

    def close(self) -> None:
        self._owner = None  # A later thread can have the same id.

    def filter(self, record: logging.LogRecord) -> bool:
        if _current_thread() != self._owner:
            return True
        if not self._has_thread:
            try:
                native("start_new_thread")(self._run, ())
            except RuntimeError:  # A process limit has been reached, or the interpreter is exiting.
                return True
            self._has_thread = True
        if (backlog := self._sent - self._handled) >= RECORDS_MAX:
            self._dropped += 1
            return False
        (done := native("allocate_lock")()).acquire()
        self._records.put((record, self._dropped, done))
        self._sent, self._dropped = self._sent + 1, 0
        if not backlog:
            done.acquire(timeout=HANDOVER_TIMEOUT)
        return False

    def _run(self) -> None:
        """Never returns, because greenlet crashes if a thread ends while the interpreter exits."""
        while True:
            record, dropped, done = self._records.get()
            try:
                if dropped:
                    log.warning("%d log lines were dropped, because the output was blocked", dropped)
                log.handle(record)
            except Exception:
                traceback.print_exc()
            self._handled += 1
            done.release()
