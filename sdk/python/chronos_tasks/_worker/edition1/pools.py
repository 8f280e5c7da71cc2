"""The parent's side of the handler processes that track leftovers.

Such a process can wait for background work before it exits, and its replacement does not wait for that exit. The shared
pool also separates the attempts that run out of memory, and those that time out or raise CancelledError after their
process has cancelled the asyncio tasks of another attempt.
"""
from __future__ import annotations

import asyncio
import contextlib
import math
import socket
import time
from collections.abc import Callable
from typing import Any, cast

from ..._common.log import log
from .. import child as _child, isolated_pools as _isolated_pools, pool as _pool, shared_pool as _shared_pool
from ..attempt import RELEASED, Attempt
from ..channel import OVERSIZED, STARVED, Link
from ..child import EXIT_TIMEOUT, OwnDescriptors, Owner
from ..process import Program
from ..system import close_terminal_input, memory_of
from .processes import run_async, run_sync

LINGER_TIMEOUT = 300.0  # A replaced process waits this long for its background work.
LINGERING_EXTRA = 8  # At most this many more processes than the pool's size can do so at a time.
# Without max_memory_grace, a process above its memory limit waits this long, and the pool's size limits their number.
OVERSIZED_TIMEOUT = 5.0
OVERSIZED_MAX = 3  # While this many async processes above their memory limit finish their jobs, a replacement waits.
THROTTLE_TIMEOUT = 60.0  # It waits at most this long, because those jobs may depend on one that has not started.


class Child(_child.Child):
    def __init__(self, pool: Owner, main: Callable[[Link], None], group: int = 0, hooks_timeout: float = 0) -> None:
        self._pool = cast(_Pool, pool)
        self.lingering: asyncio.TimerHandle | None = None  # The process has retired, and waits for background work.
        self.is_oversized = False  # The process has reached its memory limit, or has run out of memory.
        self._is_hurried = False  # The wait for background work has been shortened.
        self._may_linger = True
        # After an exit has stopped the event loop, these are the numbers of the attempts that it is charged to, and of
        # those that it leaves only their kill_grace.
        self.failed_by_exit: set[int] = set()
        self.bystanders: set[int] = set()
        super().__init__(pool, main, group, hooks_timeout)

    def _prepare(self, had_terminal: bool) -> None:
        if had_terminal and not self.pool.program.debug:
            close_terminal_input()

    def lacks_memory(self) -> bool:
        """Returns True if the process is oversized. Its own measurement is as old as the end of its last attempt."""
        if self.retiring and not self.is_oversized and self.pool.program.max_memory < math.inf:
            with contextlib.suppress(OSError):
                self.is_oversized = memory_of(self.pid) >= self.pool.program.max_memory
        return self.is_oversized

    def _handle(self, number: int, kind: str, body: Any, now: float) -> bool:
        if kind == "excused":
            self._excuse(self.attempts.pop(number), body, now)
            return True
        if kind == "declined":
            self._redirect(self.attempts.pop(number))
        elif kind == "oversized":
            self._hurry()
        elif kind == "kept":
            self._kept = body
        elif kind == "lingering":
            if body and self._may_linger:
                self._linger()
            else:
                self.stop_lingering()
        elif kind == "exited":
            if attempt := self.attempts.get(number):
                self._note_exit(attempt, body, now)
        else:
            self.is_oversized |= kind == "retire" and body in (OVERSIZED, STARVED)
            return super()._handle(number, kind, body, now)
        return False

    def _excuse(self, attempt: Attempt, cause: str, now: float) -> None:
        """Releases an attempt whose failure does not count."""
        assert isinstance(self._pool, SharedPool)
        attempt.started = attempt.started or now
        ending = self._pool.separate(self, attempt, cause)
        if attempt.stop_reason == "expired":
            self._pool.queue_hooks(attempt, "")  # An excused handler has not called on_failure.
        self._pool.conclude(attempt, "excused", ending)

    def _note_exit(self, attempt: Attempt, fails: bool, now: float) -> None:
        """Limits the cleanup of an attempt after an exit in the event loop, unless that exit fails it."""
        if fails:
            self.failed_by_exit.add(attempt.number)
        elif not (attempt.stop_reason or attempt.is_success_call):
            self.bystanders.add(attempt.number)
            attempt.kill_at = now + attempt.assignment.get("kill_grace_ms", 0) / 1000
            self._call_stop_hooks(attempt)

    def _redirect(self, attempt: Attempt) -> None:
        """Passes an attempt that this process has not started to another one, unless it was stopped meanwhile."""
        if attempt.stop_reason:
            attempt.started = 0.0
            self._pool.conclude(attempt, "end", RELEASED)
        else:
            attempt.requeue()
            self._pool.backlog.appendleft(attempt)

    def _ask_to_exit(self) -> None:
        if not self.lingering:
            super()._ask_to_exit()

    def _linger(self) -> None:
        """Suspends the deadline of the exit while the process waits for background work."""
        self.deadline = math.inf
        self.lingering = self._loop.call_later(LINGER_TIMEOUT, self.stop_lingering, "it did not finish in time")
        if len(lingering := [c for c in self._pool.tracked() if c.lingering]) > self._pool.size + LINGERING_EXTRA:
            lingering[0].stop_lingering("too many replaced processes have such work")

    def _hurry(self) -> None:
        """Replaces the limit of the wait for background work, because the process holds too much memory."""
        if self._is_hurried or not self.lingering:
            return
        cause = ("it has reached its memory limit; start permanent threads and tasks inside shared(), or give other "
                 "work more time with max_memory_grace")
        grace = self.pool.program.max_memory_grace
        self.is_oversized = self._is_hurried = True
        self.lingering.cancel()
        self.lingering = self._loop.call_later(OVERSIZED_TIMEOUT if grace is None else grace, self.stop_lingering,
                                               cause)
        oversized = [c for c in self._pool.tracked() if c.lingering and c._is_hurried]
        if grace is None and len(oversized) > self._pool.size:
            oversized[0].stop_lingering(cause)

    def stop_lingering(self, cause: str = "") -> None:
        """Makes the process exit without its background work once it has retired. It logs `cause` if it has any."""
        self._may_linger = False
        with contextlib.suppress(OSError):
            self._alerts.shutdown(socket.SHUT_WR)
        if self.lingering:
            if cause:
                log.warning("ending the background work of handler process %d, because %s", self.pid, cause)
            self.lingering.cancel()
            self.lingering, self.deadline = None, time.monotonic() + EXIT_TIMEOUT
            self.pool.changed()

    def defers_kill(self, attempt: Attempt, now: float) -> bool:
        """Returns True while an overdue bystander must wait for the exited attempt, or for a longer kill_grace."""
        return attempt.number in self.bystanders and not attempt.stop_reason and any(
            number in self.failed_by_exit or number in self.bystanders and now < other.kill_at
            for number, other in self.attempts.items())

    def _clean_up(self, code: int) -> None:
        self.stop_lingering()


class _Pool(_pool.Pool):
    _child_class = Child

    def tracked(self) -> list[Child]:
        return cast("list[Child]", self.children)

    def is_settled(self) -> bool:
        return self.ready() == self.size == sum(not child.lingering for child in self.tracked())

    def replace(self, child: _child.Child, cause: str) -> None:
        child.retire(cause)

    def _may_start(self, group: int) -> bool:
        return True

    def _prepare_close(self) -> None:
        for child in self.tracked():
            child.stop_lingering("the worker is stopping")


class SyncPool(_Pool, _isolated_pools.SyncPool):
    def _main(self, link: Link) -> None:
        run_sync(link, self.program)


class SharedPool(_Pool, _shared_pool.SharedPool):
    def __init__(self, program: Program, descriptors: OwnDescriptors) -> None:
        super().__init__(program, descriptors)
        self._is_throttled = False  # While it is true, the regular process is missing because of OVERSIZED_MAX.
        self._throttle_ends = 0.0

    def _main(self, link: Link) -> None:
        run_async(link, self.program)

    def is_degraded(self) -> bool:
        return self._is_throttled or super().is_degraded()

    def _missing(self) -> list[int]:
        missing = super()._missing()
        self._throttle(0 in missing)
        return missing

    def _may_start(self, group: int) -> bool:
        return bool(group) or not self._is_throttled

    def _throttle(self, needs_process: bool) -> None:
        """Decides whether the replacement of the async process must wait, so that the total memory stays bounded.

        A process does not count while one of its handlers waits for a job, because that job may need the replacement.
        """
        oversized = [str(child.pid) for child in self.tracked() if child.attempts and child.lacks_memory()
                     and not any(attempt.waits for attempt in child.attempts.values())] if needs_process else []
        was_throttled, self._is_throttled = self._is_throttled, len(oversized) >= OVERSIZED_MAX
        if self._is_throttled and not was_throttled:
            self._throttle_ends = time.monotonic() + THROTTLE_TIMEOUT
            log.warning("taking no async jobs for up to %g seconds, because the handler processes %s have reached "
                        "max_memory or run out of memory, and are still running jobs; allow more memory, or give long "
                        "jobs their own worker", THROTTLE_TIMEOUT, ", ".join(oversized))
        elif time.monotonic() >= self._throttle_ends:
            self._is_throttled = False

    def _release_waiting_groups(self) -> None:
        """Does nothing, because every group gets a process."""

    def _group_of(self, attempt: Attempt) -> int:
        return self._suspects.get(attempt.key[0], 0)

    def _was_held_up(self, child: _child.Child, attempt: Attempt) -> bool:
        return attempt.number in cast(Child, child).bystanders or super()._was_held_up(child, attempt)

    def _may_be_innocent(self, child: _child.Child, attempt: Attempt) -> bool:
        assert isinstance(child, Child)
        return attempt.number in child.bystanders or (
            len(child.attempts) > 1 and attempt.number not in child.failed_by_exit)

    def end_overdue(self, attempt: Attempt, now: float) -> bool:
        return not cast(Child, self._child_of(attempt)).defers_kill(attempt, now) and super().end_overdue(attempt, now)

    def _kill_for(self, child: _child.Child, attempt: Attempt) -> None:
        child.kill()
