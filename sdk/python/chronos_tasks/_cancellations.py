"""Traces the cancellations that an async process causes, to distinguish them from those that a job causes itself.

A cancelled future schedules its callbacks at once, through call_soon() of its loop. The tracer observes those calls,
and attributes the cancellation to the worker in these cases:

- The calling code is the worker, a stopped attempt, or a callback of a future that has been traced.
- The future is a task that has been reached, or the calling code is such a task and is handling a CancelledError. A
  task has been reached if its last CancelledError came from the worker or from a future that has been traced.
- The future is a task that a stopped attempt awaits. If it was ready to run, its cancel() has scheduled nothing.

A task that awaits a future after its cancellation schedules nothing, so it receives a marked exception instead. The
other exceptions are unchanged, because a message alters the behavior of the task groups of anyio 3. A future that is
cancelled while it has no callbacks is not observed. All code here runs in the thread of the event loop.
"""
from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import gc
import sys
import weakref
from collections.abc import Callable, Mapping
from typing import Any

from ._handler import current
from ._shared import is_sharing


class _Mark(str):
    """The message of a cancellation that the worker has caused. It equals the original message, if there was one."""


def _is_marked(error: BaseException | None) -> bool:
    return isinstance(error, asyncio.CancelledError) and (
        hasattr(error, "_chronos_mark") or any(isinstance(part, _Mark) for part in error.args))


def _is_stopped(variables: Mapping[contextvars.ContextVar[Any], Any]) -> bool:
    """Returns True if these context variables are those of a stopped attempt."""
    attempt = variables.get(current)
    return bool(attempt and attempt.stop_reason and not variables.get(is_sharing))


def _stored_errors(future: asyncio.Future[Any]) -> list[asyncio.CancelledError]:
    """Returns the CancelledError that a finished future holds, if any. result() would take it from its awaiter."""
    return [part for part in gc.get_referents(future) if isinstance(part, asyncio.CancelledError)]


def _mark(future: asyncio.Future[Any]) -> None:
    """Marks the exceptions of later awaiters. A task passes its own exception only to the first one."""
    for error in _stored_errors(future):
        setattr(error, "_chronos_mark", True)
    with contextlib.suppress(AttributeError):
        if isinstance(message := getattr(future, "_cancel_message") or "", str):
            setattr(future, "_cancel_message", _Mark(message))


class Tracer:
    """Observes the event loop from a call of cancel() until a call of stop(). At other times, it costs nothing."""

    def __init__(self) -> None:
        self._schedule: Callable[..., asyncio.Handle] | None = None  # The loop's own call_soon(), while it is replaced.
        self._traced: weakref.WeakSet[asyncio.Future[Any]] = weakref.WeakSet()  # It includes the reached tasks.
        self._is_spreading = False  # It is true while the worker or a callback of a traced future runs.

    @property
    def is_active(self) -> bool:
        return self._schedule is not None

    def cancel(self, task: asyncio.Future[Any]) -> bool:
        """Cancels a task on behalf of the worker. Returns False if it has already finished."""
        if not self.is_active:
            loop = task.get_loop()
            with contextlib.suppress(AttributeError):  # A loop without attributes cannot be observed.
                schedule = loop.call_soon
                setattr(loop, "call_soon", functools.partial(self._call_soon, schedule))
                self._schedule = schedule
        # cancel() passes the request on to the awaited tasks. One that is ready to run schedules nothing.
        awaited: list[object] = [task]
        reached = set()
        for future in awaited:
            if isinstance(future, asyncio.Future) and not (future.done() or future in reached):
                reached.add(future)
                awaited += [getattr(future, "_fut_waiter", None), *getattr(future, "_children", ())]
        self._traced.update(reached)
        return bool(self._spread(task.cancel))

    def stop(self) -> None:
        setattr(asyncio.get_running_loop(), "call_soon", self._schedule)
        self._schedule = None

    def has_traced(self, future: asyncio.Future[Any]) -> bool:
        """Returns True if the worker has caused the cancellation of this future."""
        return future in self._traced or any(map(_is_marked, _stored_errors(future)))

    def _call_soon(self, schedule: Callable[..., asyncio.Handle], callback: Callable[..., object], *args: Any,
                   **options: Any) -> asyncio.Handle:
        # gather() stores a CancelledError instead of cancelling its future.
        if not (args and isinstance(future := args[0], asyncio.Future) and (
                future.cancelled() or isinstance(future._exception, asyncio.CancelledError))):
            return schedule(callback, *args, **options)
        if self.has_traced(future) or self._is_cause(future.get_loop()) or (
                isinstance(future, asyncio.Task) and _is_stopped(options.get("context") or {})):
            self._traced.add(future)
            if isinstance(future, asyncio.Task):
                _mark(future)
            else:  # Its present awaiters wake first.
                schedule(schedule, _mark, future)
        return schedule(self._deliver, callback, *args, **options)

    def _deliver(self, callback: Callable[..., object], future: asyncio.Future[Any], *args: Any) -> object:
        """Runs a callback of a cancelled future. By now, all its callbacks have been observed."""
        is_traced = future in self._traced
        if isinstance(task := getattr(callback, "__self__", None), asyncio.Task):
            # If the task handles the exception, the cancellations that it then causes are its own.
            (self._traced.add if is_traced else self._traced.discard)(task)
        elif is_traced:
            return self._spread(callback, future, *args)
        return callback(future, *args)

    def _is_cause(self, loop: asyncio.AbstractEventLoop) -> bool:
        """Returns True if the calling code acts because of a cancellation by the worker."""
        error = sys.exc_info()[1]
        return (self._is_spreading or _is_stopped(contextvars.copy_context()) or _is_marked(error)
                or isinstance(error, asyncio.CancelledError) and asyncio.current_task(loop) in self._traced)

    def _spread(self, callback: Callable[..., object], *args: Any) -> object:
        self._is_spreading = True
        try:
            return callback(*args)
        finally:
            self._is_spreading = False


tracer = Tracer()  # A handler process has one event loop for its attempts.
