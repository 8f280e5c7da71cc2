"""The declaration of the programs, threads and asyncio tasks that belong to a process instead of an attempt."""
from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar

is_sharing: ContextVar[bool] = ContextVar("chronos_tasks.shared", default=False)
# A handler process with track_leftovers adds a context manager, with which it observes each block.
observers: list[Callable[[], contextlib.AbstractContextManager[None]]] = []


@contextlib.contextmanager
def shared() -> Iterator[None]:
    """Declares that all jobs share the programs, threads and asyncio tasks that start inside the block.

    It matters only in an app with track_leftovers, as in edition 1. Use it there for a connection pool or a browser
    that a handler opens on first use. The worker treats them like those of on_process_start: they outlast a failed or
    stopped attempt, and end with the process, whose exit they do not delay.
    """
    token = is_sharing.set(True)
    try:
        with observers[-1]() if observers else contextlib.nullcontext():
            yield
    finally:
        is_sharing.reset(token)
