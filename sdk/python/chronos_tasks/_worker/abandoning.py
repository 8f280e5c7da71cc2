"""The steps with which each kind of handler process abandons a handler. The classes implement stages.Process."""
from __future__ import annotations

import asyncio
import contextvars
import functools
import os
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Generic, NoReturn, TypeVar, cast

from .._handler.context import RETURNED, Context, Ending, Phase
from .._stages.abandoning import AbandoningStages, Process
from .._stages.stages import running_loop
from .._stages.suspension import await_suspendable
from .async_process import AsyncProcess
from .channel import SHUTTING_DOWN, STOP_SIGNAL
from .files import Flusher
from .process import LOST, HandlerProcess
from .sync_process import SyncProcess
from .system import exit_process

P = TypeVar("P", bound=HandlerProcess[Any])
SIGNAL_INTERVAL = 0.5  # Python can miss a signal, so a suspended thread repeats it at this interval.


def _current_task() -> asyncio.Task[Any] | None:
    return asyncio.current_task() if running_loop() else None


def _call_without_loop(function: Callable[..., object], *args: object) -> None:
    """Calls a function in this thread, or in a new one if the handler is running an event loop here."""
    if running_loop():
        thread = threading.Thread(target=function, args=args, name="chronos-exit")
        thread.start()
        thread.join()
    else:
        function(*args)


def _ending_of(context: Context) -> Ending:
    return dict(LOST if context.stop_reason == "lost" else RETURNED)


class _Abandoner(Generic[P]):
    def __init__(self, process: P) -> None:
        self._process = process
        self._flusher = Flusher()

    def _prepare_report(self, context: Context) -> None:
        """Completes the work that must precede the report of an abandoned attempt. It can block."""
        self._process._call_stop_hooks(context)
        self._flusher.flush()

    def drive(self, coroutine: Coroutine[Any, Any, bytes], context: Context) -> Awaitable[bytes]:
        return await_suspendable(coroutine, context)

    def outlives_attempts(self) -> bool:
        return not self._process._is_isolated

    def abandon_before_kill(self, stages: AbandoningStages) -> bool:
        return not stages.runners() and stages.abandon_after_stop()


class SyncAbandoner(_Abandoner[SyncProcess[Any]]):
    def __init__(self, process: SyncProcess[Any]) -> None:
        super().__init__(process)
        self._variables = contextvars.copy_context()  # These are the context variables outside of attempts.

    def may_abandon(self) -> bool:
        return True

    def intercept_stop(self, context: Context, stages: AbandoningStages, reason: str) -> bool:
        if (runners := stages.defer_stop(reason)) is None or (
                threading.main_thread() in runners or _current_task() in runners):
            return False
        stages.cancel_tasks()
        if reason == "lost" and not runners and stages.abandon_after_stop():
            self._exit_without_handler(context)
        self._flusher.start()  # The process may be killed.
        return True

    def abandon_before_kill(self, stages: AbandoningStages) -> bool:
        if is_abandoned := super().abandon_before_kill(stages):
            os.kill(self._process._pid, STOP_SIGNAL)
        return is_abandoned

    def abandon(self, context: Context) -> None:
        """Does nothing, because suspend() ends the attempt."""

    def suspend(self, context: Context) -> NoReturn:
        if threading.current_thread() is threading.main_thread():
            self._exit_without_handler(self._process._contexts[self._process._number])
        while True:  # The signal makes the main thread leave the handler, wherever it is.
            os.kill(self._process._pid, STOP_SIGNAL)
            time.sleep(SIGNAL_INTERVAL)

    def _exit_without_handler(self, context: Context) -> NoReturn:
        """Reports an abandoned attempt, and ends the process while the handler is still on the stack."""
        process = self._process
        process._running = None
        try:
            _call_without_loop(self._prepare_report, context)
            context._advance(Phase.FINISHED)
            process._remove_attempt(process._number)
            process._report(process._number, context, _ending_of(context), False)
            _call_without_loop(self._variables.run, process._program.hooks.call_exit_hooks)
            process._exit()
        finally:
            exit_process(1)


class AsyncAbandoner(_Abandoner[AsyncProcess[Any]]):
    def may_abandon(self) -> bool:
        """Returns True if every job that may need the locks of a handler is requeued at the drain timeout.

        In a shared process, it returns False in any other thread, because an executor would lose that thread.
        """
        process = self._process
        return process._is_isolated or bool(process._link.status[SHUTTING_DOWN]) and (
            running_loop() is process._loop) and not any(
            context._assignment.get("at_most_once") for context in process._contexts.values())

    def intercept_stop(self, context: Context, stages: AbandoningStages, reason: str) -> bool:
        if stages.defer_stop(reason) is None:
            return False
        if reason == "lost":  # The job cannot complete.
            stages.abandon_after_stop()
        else:
            stages.cancel_tasks(functools.partial(self._cancel_stage, context))
            self._flusher.start()  # The process may be killed.
        return True

    def _cancel_stage(self, context: Context, task: asyncio.Task[Any]) -> None:
        if task.get_loop() is self._process._loop:
            self._process._cancel_task(context, task)

    def abandon(self, context: Context) -> None:
        self._process._loop.call_soon_threadsafe(self._detach_handler, context, context=self._process._variables.copy())

    def suspend(self, context: Context) -> NoReturn:
        while True:
            threading.Event().wait()

    def _detach_handler(self, context: Context) -> None:
        """Keeps the task of an abandoned handler, and leaves the end of its attempt to a new task."""
        process = self._process
        number = next((number for number, other in process._contexts.items() if other is context), 0)
        if number and not context._has_ended:  # Otherwise the handler has ended without awaiting its stage.
            process._abandoned[context] = process._running[number], asyncio.create_task(self._end(number, context))

    async def _end(self, number: int, context: Context) -> None:
        """Ends the running stages, and then takes the same steps as after any other handler."""
        await asyncio.sleep(0)  # An eager task factory runs this before _detach_handler() has recorded the attempt.
        await cast(AbandoningStages, context._stages).end_tasks(functools.partial(self._cancel_stage, context))
        try:
            thread = ThreadPoolExecutor(1)  # The default executor may have no free thread.
            prepared = self._process._loop.run_in_executor(thread, self._prepare_report, context)
            thread.shutdown(wait=False)
            await prepared
        finally:
            await self._process._finish_attempt(number, context, _ending_of(context), False)


def create_abandoner(process: SyncProcess[Any] | AsyncProcess[Any]) -> Process:
    if isinstance(process, SyncProcess):
        return SyncAbandoner(process)
    return AsyncAbandoner(process)
