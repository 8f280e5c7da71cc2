"""The Store of a handler process, which passes each save to the worker's main process."""
from __future__ import annotations

import contextlib
import itertools
import os
import threading
from collections.abc import Callable

from .._common.errors import CheckpointError
from .._handler.context import Context
from .._handler.hooks import Hooks
from .._stages.checkpoint import ENDED
from .._stages.protocols import Done
from .channel import CONFIRMED, DRAINING, SHUTTING_DOWN, Link, unframe
from .system import lease_time


class RemoteStore:
    """An async process passes the replies to finish(). In a synchronous one, a thread reads them."""

    allows_transactions = False

    def __init__(self, link: Link, hooks: Hooks, stop_later: Callable[[float], None]) -> None:
        self._stop_later = stop_later
        self._link = link
        self._hooks = hooks
        self._pid = os.getpid()
        self._numbers = itertools.count(1)
        self._waiting: dict[int, Done] = {}
        self._reader = threading.Lock()  # The reading thread holds it.

    def is_draining(self) -> bool:
        return bool(self._link.status[DRAINING])

    def is_shutting_down(self) -> bool:
        return bool(self._link.status[SHUTTING_DOWN])

    def has_expired(self, context: Context) -> bool:
        silence_ms = (lease_time() - CONFIRMED.unpack_from(self._link.status)[0]) * 1000
        return bool(0 < context._assignment.get("lost_after_ms", 0) < silence_ms)

    def interrupts_after(self, stage: str) -> bool:
        return False

    def stop_later(self, seconds: float) -> None:
        self._stop_later(seconds)

    def time_stage(self, context: Context, stage: str, is_running: bool) -> None:
        if os.getpid() == self._pid:
            context._notify("stage", (stage, is_running, lease_time()))

    def mark_nested(self, context: Context, stage: str) -> None:
        context._notify("nested", stage)

    def check(self) -> None:
        if os.getpid() != self._pid:
            raise CheckpointError("a forked process cannot save; pass its result to the handler, and save it there")

    def check_caller(self) -> None:
        for hook in self._hooks.before_save:
            hook()

    async def check_caller_async(self) -> None:
        for hook in self._hooks.before_save_async:
            await hook()

    def save(self, context: Context, stage: str, data: bytes, done: Done) -> None:
        if context._has_ended:  # A stage has outlasted its handler.
            done(ENDED)
            return
        if not (context.is_async or self._reader.locked()):
            threading.Thread(target=self._read, name="chronos-saves", daemon=True).start()
        number = next(self._numbers)
        self._waiting[number] = done
        context._notify("save", (number, stage, data))

    def finish(self, replies: list[tuple[int, str]]) -> None:
        for number, problem in replies:
            if done := self._waiting.pop(number, None):
                done(problem)

    def close(self) -> None:
        """Fails the remaining saves, because no further reply can arrive."""
        self.finish([(number, ENDED) for number in list(self._waiting)])

    def _read(self) -> None:
        if self._reader.acquire(blocking=False):  # Concurrent saves may have started several threads.
            buffer = bytearray()
            with contextlib.suppress(OSError):
                while data := self._link.replies.recv(1 << 16):
                    buffer += data
                    for _, _, replies in unframe(buffer):
                        self.finish(replies)
            self.close()
