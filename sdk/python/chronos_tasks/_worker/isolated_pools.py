"""The pools whose processes run one attempt at a time. Apart from spares, they never have more than `size` of them."""
from __future__ import annotations

import math
import time

from .channel import SHUTTING_DOWN
from .child import Child
from .launcher import Launcher, Role
from .pool import Pool
from .process import Kind, Program
from .spares import Spares

BUSY_AFTER = 0.005  # A child whose handler has run for this many seconds gets no further attempts.


def _accepts(child: Child, now: float) -> bool:
    """Returns True if a synchronous child is idle, or is likely to be so soon."""
    first = child.first()
    return child.ready and child.usable and (
        first is None or now - first.started < BUSY_AFTER and not first.stop_reason)


class IsolatedPool(Pool):
    """A pool that replaces a process after each failed attempt, and so keeps spares."""

    def __init__(self, program: Program, size: int, launcher: Launcher) -> None:
        super().__init__(program, size, launcher)
        self._spares = Spares(self, Role(self.kind, list(program.tasks)), size)
        self._noted_number = 0  # maintain() has seen the attempts up to this number.

    def _new_child(self, group: int) -> Child:
        return (self._spares.take() if self._has_started else None) or super()._new_child(group)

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
            for child in sorted(free, key=lambda child: len(child.attempts)):
                if (count := min(share - len(child.attempts), len(self.backlog))) > 0:
                    child.send([self.backlog.popleft() for _ in range(count)], now)


class IsolatedAsyncPool(IsolatedPool):
    """The processes of the async handlers that have the option isolate."""

    kind = Kind.ISOLATED
    is_async = True

    def dispatch(self) -> None:
        for child in self.children:
            if self.backlog and child.ready and child.usable and not child.attempts:
                child.send([self.backlog.popleft()], time.monotonic())
