"""The waits of a handler's threads and asyncio tasks for a callback from any thread."""
from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable
from typing import Any

from .protocols import Done


def is_being_cancelled(task: asyncio.Task[Any]) -> bool:
    """Returns True if the task has received a call of cancel(). Before Python 3.11, that is not known."""
    return bool(getattr(task, "cancelling", bool)())


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def wait_for_callback(start: Callable[[Done], None], seconds: float = -1) -> str:
    """Passes a callback to `start`, and returns the argument with which any thread calls it.

    Unless `seconds` is negative, it returns "" after that time.
    """
    problems: list[str] = []
    finished = threading.Lock()  # Unlike an Event, it has no state that Stopped could leave inconsistent.
    finished.acquire()

    def wake(problem: str) -> None:
        problems.append(problem)
        finished.release()

    start(wake)
    return problems[0] if finished.acquire(timeout=seconds) else ""


async def wait_for_callback_async(start: Callable[[Done], None], seconds: float = -1) -> str:
    loop = asyncio.get_running_loop()
    future: asyncio.Future[str] = loop.create_future()

    def wake(problem: str) -> None:
        if running_loop() is not loop:
            with contextlib.suppress(RuntimeError):  # The loop has been closed.
                loop.call_soon_threadsafe(wake, problem)
        elif not future.done():
            future.set_result(problem)

    start(wake)
    if seconds >= 0:
        timer = loop.call_later(seconds, wake, "")
        future.add_done_callback(lambda _: timer.cancel())
    return await future
