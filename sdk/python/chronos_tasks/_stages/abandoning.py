"""The stages of a task that is not resumable.

If the worker requeues a job, its handler is abandoned: its calls of stage() and save() never end. An exception would
run the handler's cleanup, which can undo a stage that the next attempt skips. A call from inside a running stage always
ends, so that the stage's own cleanup runs.
"""
from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, NoReturn, Protocol

from .stages import KILL_SOON, StagedContext, Stages, Store, enclosing, running_loop
from .suspension import suspend_task

TASK_POLL = 0.005  # The end of interrupted stages is checked at this interval.
Cancel = Callable[["asyncio.Task[Any]"], object]


class Process(Protocol):
    """The part of a handler process that abandons handlers. `context` is the handler's Context."""

    def drive(self, coroutine: Coroutine[Any, Any, bytes], context: Any) -> Awaitable[bytes]:
        """Awaits an async handler, which takes no further step once it is abandoned."""

    def outlives_attempts(self) -> bool:
        """Returns True if the other tasks and threads of an abandoned handler would continue."""

    def may_abandon(self) -> bool:
        """Returns False if other jobs could need the caller's thread, or the locks of its handler."""

    def intercept_stop(self, context: Any, stages: AbandoningStages, reason: str) -> bool:
        """Applies a request to stop to the stages and returns True, unless it must interrupt the handler."""

    def abandon_before_kill(self, stages: AbandoningStages) -> bool:
        """Abandons a handler that has continued outside its stages, and then returns True."""

    def abandon(self, context: Any) -> None:
        """Starts to end the attempt without its handler, unless suspend() does so. Any thread may call it."""

    def suspend(self, context: Any) -> NoReturn:
        """Blocks a thread of an abandoned handler until the process exits."""


class AbandoningStages(Stages):
    """Without a process, as in a test, a stage raises Stopped to return its job."""

    def __init__(self, context: StagedContext, process: Process | None) -> None:
        super().__init__(context)
        self._process = process
        self._is_interrupt_due = False
        self._cancelled: set[asyncio.Task[Any]] = set()  # A second cancellation would interrupt their cleanup.
        self._has_stages = bool(self._earlier)  # It is true once the job has started a stage.
        self._deferred_stop = ""  # The reason of a request to stop that only the running stages have received.
        self._has_warned = False

    def _may_return_job(self) -> bool:
        """Returns False after a failure, for which the handler may be undoing stages that a new attempt would skip."""
        return not self._failed and super()._may_return_job()

    def _check_deferred_stop(self) -> None:
        if self._deferred_stop and self._hides(self._deferred_stop):
            raise self._context._interruption(self._deferred_stop)

    def _check_drain(self, store: Store) -> None:
        context = self._context
        if self._process and not (self._has_warned or context.raise_on_return) and context._may_resume():
            self._has_warned = True
            context._notify("advice", (
                f"task {context.task} has stages but is not resumable, so a deployment skips its `finally` blocks and "
                "keeps its locks; give it resumable=True, unless that cleanup undoes a stage"))
        # While another stage runs, this one starts too. If it waited, a timeout of the handler could expire on it.
        if store.is_draining() and not self._running and self._may_return_job() and (
                context.raise_on_return or not self._process or self._process.may_abandon()):
            raise context._return_job()
        self._has_stages = True

    def _after_stage(self, store: Store, name: str) -> None:
        self._is_interrupt_due |= store.interrupts_after(name)
        if self._is_interrupt_due and not (self._running or self._is_finishing) and self._may_return_job():
            raise self._context._return_job()

    def intercept_stop(self, reason: str) -> bool:
        return self._process is not None and self._process.intercept_stop(self._context, self, reason)

    def needs_stop_hooks(self, reason: str) -> bool:
        """The hooks can cause an exception in the handler, so a deferred request defers them too."""
        if reason == KILL_SOON:
            return self._process is not None and self._process.abandon_before_kill(self)
        return self.defer_stop(reason) != []

    def exit_if_abandoned(self) -> None:
        if self.is_abandoned:
            self._suspend()

    def _hides(self, reason: str | None) -> bool:
        """Returns True if a request to stop with this reason must not reach the code outside the stages."""
        if reason == "lost" and self._process and self._process.outlives_attempts():
            return False  # Only the handler can end its other work before the next attempt starts.
        return reason in ("shutdown", "lost") and self._has_stages and self._context._may_resume() and not (
            self._is_finishing or self._context.raise_on_return)

    def defer_stop(self, reason: str) -> list[object] | None:
        """Returns the tasks and threads that a request to stop may interrupt, or None if it applies to the handler.

        A handler that is outside its stages continues until it calls one, finishes, or abandon_after_stop() is called.
        """
        with self._lock:
            if self.is_abandoned:
                return []
            if not self._hides(reason):
                return None
            self._deferred_stop = reason
            if self._runners:
                self._context.stop_reason = self._context.stop_reason or reason
            return self.runners()

    def cancel_tasks(self, cancel: Cancel = asyncio.Task.cancel) -> None:
        """Passes the task of each running stage to `cancel`, on its own event loop and at most once."""
        def interrupt(task: asyncio.Task[Any]) -> None:
            if task in self.runners() and task not in self._cancelled:  # It may have left its stage meanwhile.
                self._cancelled.add(task)
                cancel(task)

        for runner in self.runners():
            if isinstance(runner, asyncio.Task):
                with contextlib.suppress(RuntimeError):  # The loop has been closed.
                    runner.get_loop().call_soon_threadsafe(interrupt, runner)

    async def end_tasks(self, cancel: Cancel = asyncio.Task.cancel) -> None:
        """Calls cancel_tasks(), and waits for the stages of the running event loop. It ignores a cancellation."""
        self.cancel_tasks(cancel)
        while any(isinstance(each, asyncio.Task) and each.get_loop() is running_loop() for each in self.runners()):
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(TASK_POLL)

    def abandon_after_stop(self) -> bool:
        """Abandons the handler wherever it is, if a request to stop was deferred. Returns True if this call did so."""
        with self._lock:
            if self.is_abandoned or not self._hides(self._deferred_stop):
                return False
            self._context.stop_reason = self._context.stop_reason or self._deferred_stop
            return self._abandon_if_requeued()

    def _abandon_if_requeued(self) -> bool:
        """Abandons the handler if the worker requeues its job. Returns True if it is abandoned."""
        context = self._context
        is_requeued = self._hides(context.stop_reason) or (
            context._is_returned and context._may_resume() and not context.raise_on_return)
        if is_requeued and not self.is_abandoned and self._process:
            context._is_returned = self.is_abandoned = True
            self._process.abandon(context)
        return self.is_abandoned

    def _must_suspend(self, has_failed: bool) -> bool:
        """Returns True if the result or the exception of a call must not reach the caller."""
        with self._lock:
            if self._may_be_nested():
                return False
            return self._abandon_if_requeued() if has_failed or self._is_stopped() else self.is_abandoned

    def _guard(self, call: Callable[[], Any]) -> Any:
        """Makes a blocking call for the handler, and does not return if the handler is abandoned."""
        try:
            result = call()
            if not self._must_suspend(has_failed=False):
                return result
        except BaseException:
            if not self._must_suspend(has_failed=True):
                raise
        self._suspend()

    def _suspend(self) -> NoReturn:
        assert self._process
        self._process.suspend(self._context)

    async def _guard_async(self, call: Awaitable[Any]) -> Any:
        try:
            result = await call
            if not self._must_suspend(has_failed=False):
                return result
        except BaseException as error:
            if isinstance(error, GeneratorExit) or not self._must_suspend(has_failed=True):
                raise
        if not self._context.is_async:  # The suspension ends the process of a synchronous handler.
            await self.end_tasks()
            self._suspend()
        await suspend_task()

    def suspend_after_stop(self, release: Callable[[], object]) -> None:
        """Does not return if a stop hook has caused an exception outside the stages of a job that is requeued.

        Before it blocks the thread, it calls `release`.
        """
        is_on_loop = self._context.is_async and running_loop()
        if enclosing.get() is not self and not is_on_loop and self._must_suspend(has_failed=True):
            try:
                release()
            finally:
                self._suspend()
