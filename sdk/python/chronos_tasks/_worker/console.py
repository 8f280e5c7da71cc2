"""Keeps a full log pipe from blocking the worker's main process, which must stop handlers whose lease has ended.

The main process forks, so it cannot leave the writes to a thread. It writes only what the pipe accepts at once.
"""
from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import select
import stat
import sys
import threading
from collections.abc import Iterator
from typing import Any, TextIO, cast

from .._common.log import log
from .log_watchdog import watched

BUFFER_BYTES = 2 ** 20
RETRY_INTERVAL = 0.1
EXIT_TIMEOUT = 5.0  # An exit waits for the buffered lines, unless nothing can be written for this many seconds.

_replaced: list[tuple[Any, TextIO]] = []  # Each logging handler that uses a _BufferedPipe, with its original stream.


class _BufferedPipe:
    """The stream of a logging handler. If its buffer is full, it drops lines until the buffer is empty."""

    def __init__(self, stream: TextIO, loop: asyncio.AbstractEventLoop) -> None:
        self._stream, self._loop = stream, loop
        self._buffer = bytearray()
        self._dropped = 0
        self._is_retrying = False
        self._lock = threading.RLock()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        with self._lock:
            if self._dropped or len(self._buffer) >= BUFFER_BYTES:
                self._dropped += 1
            else:
                self._buffer += text.encode(self._stream.encoding, "backslashreplace")
        self.flush()
        return len(text)

    def flush(self, timeout: float = 0) -> None:
        """Writes the buffer until the pipe has accepted nothing for `timeout` seconds."""
        with self._lock:
            fd, buffer = self._stream.fileno(), self._buffer
            try:
                while buffer and select.select([], [fd], [], timeout)[1]:
                    # Whole lines do not mix with those of the handler processes.
                    size = buffer.rfind(b"\n", 0, select.PIPE_BUF) + 1 or select.PIPE_BUF
                    del buffer[:os.write(fd, buffer[:size])]
            except BlockingIOError:
                pass
            except OSError:  # The reader is gone.
                buffer.clear()
            if (buffer or self._dropped) and not self._is_retrying:
                self._is_retrying = True
                self._loop.call_soon_threadsafe(self._loop.call_later, RETRY_INTERVAL, self._retry)

    def _retry(self) -> None:
        with self._lock:
            dropped = 0 if self._buffer else self._dropped
            self._dropped -= dropped
            self._is_retrying = False
        if dropped:
            log.warning("%d log lines were dropped, because the output was blocked", dropped)
        with watched():  # A handler process can fill the pipe between the check and the write.
            self.flush()


def _is_pipe(stream: TextIO | None) -> bool:
    try:
        return stream is not None and stat.S_IFMT(os.fstat(stream.fileno()).st_mode) in (stat.S_IFIFO, stat.S_IFSOCK)
    except (OSError, ValueError):  # It is closed.
        return False


def _restore() -> None:
    while _replaced:
        handler, stream = _replaced.pop()
        if isinstance(handler.stream, _BufferedPipe):
            handler.stream = stream


@contextlib.contextmanager
def nonblocking_logs(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    """Buffers the lines that logging handlers write to standard output or error. Forked processes write directly."""
    pipes = {stream: _BufferedPipe(stream, loop) for stream in (sys.__stdout__, sys.__stderr__)
             if stream and _is_pipe(stream)}
    os.register_at_fork(after_in_child=_restore)
    for logger in logging.root, *logging.root.manager.loggerDict.values():
        for handler in getattr(logger, "handlers", ()):
            for stream, pipe in pipes.items():
                if isinstance(handler, logging.StreamHandler) and vars(handler).get("stream") is stream:
                    _replaced.append((handler, stream))
                    handler.stream = cast(TextIO, pipe)
    try:
        yield
    finally:
        _restore()
        for pipe in pipes.values():
            pipe.flush(EXIT_TIMEOUT)
