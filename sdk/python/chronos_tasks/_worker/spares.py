"""The spare processes of an isolated pool. They have loaded the program, and wait before their start hooks.

A spare thus opens no connection of on_process_start until the process that it replaces has exited.
"""
from __future__ import annotations

import asyncio
import time

from .._common.log import log
from .child import Child, Owner
from .launcher import Role

SPARES_MAX = 4
# A spare exits after this many seconds, because a server can close the unused connections of its import. The pool gets
# another one only if it has had an attempt within that time.
LIFETIME = 240.0
# A start blocks the event loop, so it waits this many seconds for the report and the next attempt of a replacement.
START_DELAY = 0.01
RETRY_DELAY = 60.0  # After a spare has failed, no other one starts for this many seconds.


class Spares:
    """The pool has one spare, and one more for each replacement within LIFETIME that has found none loaded."""

    def __init__(self, pool: Owner, role: Role, size: int) -> None:
        self.children: list[Child] = []  # The oldest is first.
        self.used_at = time.monotonic()  # The pool has started, or has had an attempt, at this time.
        self._pool, self._role = pool, role._replace(is_spare=True)
        self._limit = min(size, SPARES_MAX)
        self._wanted = 1
        self._taken_at = self._missed_at = self._retry_at = 0.0
        self._expiry: asyncio.TimerHandle | None = None

    def take(self, since: float) -> Child | None:
        """Promotes and returns the oldest spare that has started since this time. It may still be loading."""
        spare = next((child for child in self.children if child.usable and child.born >= since), None)
        self._taken_at = time.monotonic()
        if not (spare and spare.is_loaded):
            self._wanted, self._missed_at = min(self._wanted + 1, self._limit), self._taken_at
        if spare:
            self.children.remove(spare)
            spare.promote()
        return spare

    def discard(self, loaded_before: float) -> None:
        for child in self.children:
            if child.usable and not child.is_forked and child.loaded_at < loaded_before:
                child.retire()

    def supervise(self, is_shutting_down: bool) -> None:
        """Removes the spares that have exited, and ends those that are too old."""
        now = time.monotonic()
        for child in list(self.children):
            if (exit_text := child.reap()) is not None:
                self.children.remove(child)
                if not (child.retiring or is_shutting_down):  # SIGTERM can end an import.
                    self._failed(f"a spare handler process {exit_text}")
                continue
            if child.usable and now - child.born >= LIFETIME:
                child.retire()
            child.enforce_deadline()
        if now - self._missed_at >= LIFETIME:
            self._wanted = 1
        if self._expiry:
            self._expiry.cancel()
        if self.children:  # An idle pool is not maintained otherwise.
            delay = min(child.born + LIFETIME - now if child.usable else 0 for child in self.children)
            self._expiry = asyncio.get_running_loop().call_later(delay, self._pool.changed)

    def is_short(self) -> bool:
        now = time.monotonic()
        return len(self.children) < self._wanted and self._retry_at <= now < self.used_at + LIFETIME

    def is_due(self) -> bool:
        return time.monotonic() - self._taken_at >= START_DELAY

    def add(self) -> None:
        try:
            self.children.append(Child(self._pool, self._role))
        except OSError as error:
            self._failed(f"cannot start a spare handler process: {error}")
        self._pool.changed()

    def _failed(self, message: str) -> None:
        self._retry_at = time.monotonic() + RETRY_DELAY
        log.warning("%s; starting no other spare for %d seconds", message, RETRY_DELAY)

    def close(self) -> list[Child]:
        """Returns all spares, which the caller must end."""
        if self._expiry:
            self._expiry.cancel()
        children, self.children = self.children, []
        return children
