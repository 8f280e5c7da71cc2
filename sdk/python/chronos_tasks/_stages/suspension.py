"""The permanent suspension of the asyncio tasks of an abandoned handler. asyncio has no function for it."""
from __future__ import annotations

import asyncio
import contextlib
import types
from collections.abc import Coroutine, Generator
from typing import Any, NoReturn, Protocol, TypeVar

from .stages import Stages

T = TypeVar("T")
_suspended: set[asyncio.Future[None]] = set()  # These keep the suspended tasks from the garbage collector.


class Suspendable(Protocol):
    _stages: Stages | None


def _must_suspend(stages: Stages) -> bool:
    """Returns True if the handler is abandoned, and the current task is not running one of its stages."""
    return stages.is_abandoned and asyncio.current_task() not in stages.runners()


async def suspend_task() -> NoReturn:
    while True:
        _suspended.add(future := asyncio.get_running_loop().create_future())
        with contextlib.suppress(asyncio.CancelledError):  # A timeout or a task group must not resume the handler.
            await future
        _suspended.remove(future)


@types.coroutine
def await_suspendable(coroutine: Coroutine[Any, Any, T], owner: Suspendable) -> Generator[Any, None, T]:
    """Awaits a coroutine, and suspends the task before its next step if the owner's handler is abandoned."""
    error: BaseException | None = None
    while not (owner._stages and _must_suspend(owner._stages)):
        try:
            awaited = coroutine.send(None) if error is None else coroutine.throw(error)
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            error = None  # Its traceback can refer to this frame.
        try:
            yield awaited
        except BaseException as thrown:
            # This frame would appear between those of the handler.
            error = thrown.with_traceback(thrown.__traceback__ and thrown.__traceback__.tb_next)
    return (yield from suspend_task().__await__())
