"""Traces the cancellations that an async process causes, to distinguish them from those that a job causes itself.

The tracer observes every call of cancel() on a future or task, whether or not anything awaits it. It attributes the
cancellation to the worker in these cases:

- The calling code is the worker, a stopped attempt that has not ended, or a callback of a traced future.
- The calling code is handling a CancelledError that came from the worker or from a future that has been traced.

The same applies to set_exception() with a CancelledError. The tracer follows a cancellation to the future's callbacks
and awaiters through call_soon() of the loop. A task that awaits the future later schedules nothing, so it receives a
marked exception instead. The other exceptions have no message, because a message alters the behavior of the task groups
of anyio 3. The wrappers run in any thread, but they trace only the futures of the handlers' event loop.
"""
from __future__ import annotations

import asyncio
import contextlib
import ctypes
import functools
import gc
import sys
import weakref
from collections.abc import Callable
from typing import Any

from ..._common.log import log
from ..._handler.shared import is_sharing
from .context import Context, running_attempt

_Method = Callable[..., object]


class _Mark(str):
    """The message of a cancellation that the worker has caused. It equals the original message, if there was one."""


def _is_marked(error: BaseException | None) -> bool:
    return isinstance(error, asyncio.CancelledError) and (
        hasattr(error, "_chronos_mark") or any(isinstance(part, _Mark) for part in error.args))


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


def _ignore(_: object) -> None:
    pass


def _wrap_method(owner: type, name: str, wrap: Callable[[_Method], _Method]) -> None:
    """Replaces a method with the function that `wrap` returns for it."""
    original = getattr(owner, name)
    method = functools.wraps(original)(wrap(original))
    try:
        setattr(owner, name, method)
    except TypeError:
        # The classes that CPython implements in C reject assignments. A subclass would miss the futures that
        # libraries create directly, and would slow down every await.
        clear_caches = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyType_Modified", ctypes.pythonapi))
        gc.get_referents(vars(owner))[0][name] = method
        clear_caches(owner)


class Tracer:
    """Observes the event loop from the first call of cancel() on, because its effects can be delayed indefinitely."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        # A task is traced while its last cancellation is one that the worker has caused.
        self._traced: weakref.WeakSet[asyncio.Future[Any]] = weakref.WeakSet()
        # For a traced task that has received a call of cancel(), this is the attempt that made the call, if any.
        self._callers: weakref.WeakKeyDictionary[asyncio.Future[Any], Context | None] = weakref.WeakKeyDictionary()
        self._is_spreading = False  # It is true while the worker or a callback of a traced future runs.

    def install(self) -> None:
        """Wraps the methods that cancel. Call it before the application can store one of them as a callback."""
        try:
            _wrap_method(asyncio.Task, "cancel", self._wrap_task_cancel)
            _wrap_method(asyncio.Future, "cancel", self._wrap_future_cancel)
            _wrap_method(asyncio.Future, "set_exception", self._wrap_set_exception)
        except Exception as error:
            log.warning("cannot trace all asyncio cancellations on this version of Python (%r); a job whose task group "
                        "awaits the work of a stopped job can complete without that work; upgrade chronos-tasks, or "
                        "start the tasks that jobs share inside shared()", error)

    def cancel(self, task: asyncio.Future[Any]) -> bool:
        """Cancels a task on behalf of the worker. Returns False if it has already finished."""
        if not self._loop:
            self._loop = loop = task.get_loop()
            with contextlib.suppress(AttributeError):  # A loop without attributes cannot be observed.
                setattr(loop, "call_soon", functools.partial(self._call_soon, loop.call_soon))
        return bool(self._spread(task.cancel))

    def is_lost(self, task: asyncio.Future[Any], owner: Context) -> bool:
        """Returns True if the worker has caused a task's cancellation, unless its owner chose to cancel it."""
        return task.cancelled() and self._has_traced(task) and self._callers.get(task) is not owner

    def mark_handled_error(self) -> None:
        """Marks the current exception if the worker has caused it, because other jobs may raise it again."""
        if isinstance(error := sys.exc_info()[1], asyncio.CancelledError) and self._is_cause():
            setattr(error, "_chronos_mark", True)

    def _has_traced(self, future: asyncio.Future[Any]) -> bool:
        return future in self._traced or any(map(_is_marked, _stored_errors(future)))

    def _observes(self, future: asyncio.Future[Any]) -> bool:
        return self._loop is not None and not future.done() and future.get_loop() is self._loop

    def _wrap_task_cancel(self, original: _Method) -> _Method:
        # cancel() recurses through a chain of tasks, so it may use only one level of the recursion limit for each.
        # On Python 3.11, a call of the original with *args would use a second one.
        def cancel(task: asyncio.Task[Any], msg: object = None) -> object:
            if self._observes(task):
                if self._is_cause():
                    self._reach(task)
                    self._callers[task] = running_attempt()
                else:
                    self._traced.discard(task)
            return original(task, msg)
        return cancel

    def _wrap_future_cancel(self, original: _Method) -> _Method:
        def cancel(future: asyncio.Future[Any], *args: Any, **options: Any) -> object:
            is_traced = self._observes(future) and self._is_cause()
            result = original(future, *args, **options)
            if is_traced:
                self._trace(future)
            return result
        return cancel

    def _wrap_set_exception(self, original: _Method) -> _Method:
        cancel = self._wrap_future_cancel(original)

        def set_exception(future: asyncio.Future[Any], exception: object) -> object:
            if exception is asyncio.CancelledError or isinstance(exception, asyncio.CancelledError):
                return cancel(future, exception)
            return original(future, exception)
        return set_exception

    def _reach(self, task: asyncio.Task[Any]) -> None:
        self._traced.add(task)
        task.remove_done_callback(_ignore)
        task.add_done_callback(_ignore)  # Without a callback, the task would end unobserved.

    def _trace(self, future: asyncio.Future[Any]) -> None:
        self._traced.add(future)
        _mark(future)

    def _call_soon(self, schedule: Callable[..., asyncio.Handle], callback: Callable[..., object], *args: Any,
                   **options: Any) -> asyncio.Handle:
        self.mark_handled_error()  # The caller may be waking a task to which it passes the exception.
        # gather() stores a CancelledError instead of cancelling its future.
        if not (args and isinstance(future := args[0], asyncio.Future) and (
                future.cancelled() or isinstance(future._exception, asyncio.CancelledError))):
            return schedule(callback, *args, **options)
        if self._has_traced(future) or self._is_cause():
            self._trace(future)
        return schedule(self._deliver, callback, *args, **options)

    def _deliver(self, callback: Callable[..., object], future: asyncio.Future[Any], *args: Any) -> object:
        """Runs a callback of a cancelled future."""
        task = getattr(callback, "__self__", None)
        if future not in self._traced:
            if isinstance(task, asyncio.Task):
                self._traced.discard(task)
            return callback(future, *args)
        if isinstance(mark := getattr(future, "_cancel_message", None), _Mark):
            setattr(future, "_cancel_message", str(mark) or None)  # Only the awaiters without a callback need it.
        try:
            if not isinstance(task, asyncio.Task):
                return self._spread(callback, future, *args)
            self._reach(task)  # If the task handles the exception, its later cancellations are its own.
            return callback(future, *args)
        finally:
            _mark(future)

    def _is_cause(self) -> bool:
        """Returns True if the calling code acts because of a cancellation by the worker."""
        error, attempt = sys.exc_info()[1], running_attempt()
        # A connection keeps the context of an ended attempt, and runs the callbacks of later jobs in it.
        is_stopping = attempt and attempt.stop_reason and not attempt._is_abandoned and not is_sharing.get()
        return bool(self._is_spreading or is_stopping or _is_marked(error)
                    or isinstance(error, asyncio.CancelledError) and asyncio.current_task(self._loop) in self._traced)

    def _spread(self, callback: Callable[..., object], *args: Any) -> object:
        self._is_spreading = True
        try:
            return callback(*args)
        finally:
            self._is_spreading = False


tracer = Tracer()  # A handler process has one event loop for its attempts.
