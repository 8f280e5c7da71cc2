"""The pools whose processes run one attempt at a time. Apart from spares, they never have more than `size` of them."""
from __future__ import annotations

import math
import time

from .attempt import Attempt
from .channel import SHUTTING_DOWN
from .child import Child
from .launcher import Launcher, Role
from .pool import Pool
from .process import Kind, Program
from .spares import Spares

BUSY_AFTER = 0.005  # A child whose handler has run for this many seconds gets no further attempts.
# A child holds at most this many attempts. Passing them on must take far less than BUSY_AFTER. Otherwise their receiver
# seems busy too, and the children keep taking them from each other.
QUEUED_MAX = 128


def _accepts(child: Child, now: float) -> bool:
    """Returns True if a synchronous child is idle, or is likely to be so soon."""
    first = child.first()
    return child.ready and child.usable and (
        first is None or now - first.started < BUSY_AFTER and not first.stop_reason)


class IsolatedPool(Pool):
    """A pool that replaces a process after each failed attempt, and so keeps spares.

    The cause of a failure may have broken the connections of a spare's import too. A retry therefore never starts in
    an early process (Child.is_early). If necessary, the pool renews one: it replaces it with a process that has started
    after the early one's promotion.
    """

    def __init__(self, program: Program, size: int, launcher: Launcher) -> None:
        super().__init__(program, size, launcher)
        self._spares = Spares(self, Role(self.kind, list(program.tasks)), size)
        self._noted_number = 0  # maintain() has seen the attempts up to this number.
        self._renewed: Child | None = None  # This early process is exiting for a retry, or has no replacement yet.

    def _new_child(self, group: int) -> Child:
        since = 0.0
        if self._renewed and self._renewed not in self.children:
            since, self._renewed = self._renewed.born, None
        if not (self._has_started and (spare := self._spares.take(since))):
            return super()._new_child(group)
        spare.is_early = not (since or spare.is_forked)
        return spare

    def _end_attempts(self, child: Child, exit_text: str) -> None:
        if child.is_early and child.attempts and not child.has_ended_attempt:
            self._spares.discard(loaded_before=child.born)  # They are likely to fail their first attempts too.
        super()._end_attempts(child, exit_text)

    def _send(self, child: Child, count: int, now: float) -> None:
        """Sends at most `count` attempts from the backlog to a process, or renews it if a retry needs its place."""
        attempts: list[Attempt] = []
        passed: list[Attempt] = []
        while self.backlog and len(attempts) < count:
            if not (child.is_early and self.backlog[0].is_retry):
                attempts.append(self.backlog.popleft())
            elif self.ready() < self.size:  # The retry waits for the replacement that is in progress.
                passed.append(self.backlog.popleft())
            else:
                if not (attempts or child.attempts):
                    self._renewed = child
                    child.retire()
                    self.changed()
                break
        self.backlog.extendleft(reversed(passed))
        if attempts:
            child.send(attempts, now)

    def _needs_spare(self) -> bool:
        return self._has_started and self.size > 0 and self._spares.is_short() and not (
            self._start_failures or self.status[SHUTTING_DOWN] or self.program.debug)

    def is_settled(self) -> bool:
        return super().is_settled() and not self._needs_spare()

    def maintain(self) -> None:
        if self.running() or self._number > self._noted_number:
            self._spares.used_at, self._noted_number = time.monotonic(), self._number
        self._spares.supervise(bool(self.status[SHUTTING_DOWN]))
        super().maintain()
        while self._needs_spare() and self._spares.is_due() and self.launcher.is_ready():
            self._spares.add()

    async def close(self) -> None:
        self.children += self._spares.close()
        await super().close()


class SyncPool(IsolatedPool):
    """The processes of the synchronous handlers. While handlers are short, attempts wait in the processes."""

    kind = Kind.SYNC

    def dispatch(self) -> None:
        """Distributes the backlog. If a child is idle, it also takes over the attempts that wait for a busy one."""
        now = time.monotonic()
        free = [child for child in self.children if _accepts(child, now)]
        if len(free) < len(self.children) and any(not child.attempts for child in free):
            for child in self.children:
                if len(child.attempts) > 1 and child not in free:
                    child.take_back()
        if self.backlog and free:
            share = math.ceil((len(self.backlog) + sum(len(child.attempts) for child in free)) / len(free))
            for child in sorted(free, key=lambda child: (len(child.attempts), child.is_early)):
                self._send(child, min(share, QUEUED_MAX) - len(child.attempts), now)


class IsolatedAsyncPool(IsolatedPool):
    """The processes of the async handlers that have the option isolate."""

    kind = Kind.ISOLATED
    is_async = True

    def dispatch(self) -> None:
        for child in sorted(self.children, key=lambda child: child.is_early):
            if child.ready and child.usable and not child.attempts:
                self._send(child, 1, time.monotonic())
