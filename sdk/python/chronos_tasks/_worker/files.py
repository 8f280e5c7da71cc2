"""The flush of open files. An abandoned handler never closes its files, which can hold writes of finished stages."""
from __future__ import annotations

import contextlib
import gc
import io
import os
import stat
import threading
import time
from typing import Any

from .._common.log import log

FLUSH_TIMEOUT = 2.0  # A suspended thread can hold the lock of a file, so the wait is limited to this many seconds.
_BUFFERED = (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)


class Flusher:
    """Flushes the regular files of this process. Concurrent calls share a search, which visits every object."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._searched_at = 0.0

    def start(self) -> None:
        """Calls flush() in the background."""
        # The process may be unable to start a thread, and gevent cannot wait for that in a signal handler.
        with contextlib.suppress(RuntimeError, AssertionError):
            threading.Thread(target=self.flush, name="chronos-search", daemon=True).start()

    def flush(self) -> None:
        called_at = time.monotonic()
        with self._lock, contextlib.suppress(RuntimeError):
            if self._searched_at <= called_at:
                self._searched_at = time.monotonic()
                # isinstance() would evaluate lazy proxies.
                files = [each for each in gc.get_objects() if issubclass(type(each), _BUFFERED)]
                thread = threading.Thread(target=_flush_all, args=(files,), name="chronos-flush", daemon=True)
                thread.start()
                thread.join(FLUSH_TIMEOUT)


def _flush_all(files: list[Any]) -> None:
    for file in files:
        with contextlib.suppress(Exception):  # The file may be closed, or have no descriptor.
            if stat.S_ISREG(os.fstat(file.fileno()).st_mode):  # A pipe or a socket could block.
                try:
                    file.flush()
                except OSError as error:
                    log.warning("cannot flush the file %s: %s", getattr(file, "name", ""), error)
