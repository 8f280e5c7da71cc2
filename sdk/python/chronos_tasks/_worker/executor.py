"""The default executor of async handlers, which knows the calls of each attempt."""
from __future__ import annotations

import socket
import sys
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from .._handler.context import Context, current
from .programs import exit_mark, waits_for_program


class _Call:
    """A call that an attempt has passed to the executor."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.mark = exit_mark()
        self.thread: int | None = None  # This is the id of the thread, once the call has started.

    def run(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        self.thread = threading.get_ident()
        return function(*args, **kwargs)


# A future is released when the event loop has received its result.
_calls: weakref.WeakKeyDictionary[Future[Any], _Call] = weakref.WeakKeyDictionary()
_cancelled: weakref.WeakKeyDictionary[Context, weakref.WeakSet[Future[Any]]] = weakref.WeakKeyDictionary()


class DefaultExecutor(ThreadPoolExecutor):
    """It runs the calls of asyncio.to_thread(), which continue when their task is cancelled."""

    def __init__(self) -> None:
        super().__init__(thread_name_prefix="asyncio")

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        # A lookup has no effects.
        if not (context := current.get(None)) or getattr(function, "__wrapped__", function) is socket.getaddrinfo:
            return super().submit(function, *args, **kwargs)
        call = _Call(context)
        future = super().submit(call.run, function, *args, **kwargs)
        _calls[future] = call
        setattr(future, "cancel", _recording_cancel(weakref.ref(future), context))
        return future


def _recording_cancel(reference: weakref.ref[Future[Any]], context: Context) -> Callable[[], bool]:
    """Returns the method cancel() of a future. A reference cycle would keep the future's result in memory."""
    def cancel() -> bool:
        future = reference()
        assert future
        _cancelled.setdefault(context, weakref.WeakSet()).add(future)
        return Future.cancel(future)
    return cancel


def attempts_with_programs() -> set[Context]:
    """Returns the attempts for which a call is running a program, or has just returned after the exit of one."""
    frames, mark = sys._current_frames(), exit_mark()
    return {call.context for future, call in list(_calls.items()) if call.thread and (
        call.mark < mark if future.done() else waits_for_program(frames.get(call.thread), call.mark))}


def unawaited_calls(context: Context) -> list[Future[Any]]:
    """Returns the running calls whose tasks have been cancelled. Any other call may be the application's own."""
    return [future for future in _cancelled.get(context, ()) if not future.done()]
