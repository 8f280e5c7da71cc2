"""The stages of a resumable task, for which an interruption is an exception.

During a drain, the call of an unfinished stage raises Stopped, and the job is returned when the handler has ended. If
other stages are running at a shutdown, the call is first *held* until they are saved. An immediate exception would make
the handler release resources that those stages are using. From the first held call on, the job cannot complete.

Stopped may end only one task or thread of the handler, for which the rest then waits, as in Queue.join(). A handler
that has not ended after half of kill_grace is therefore stopped. Until then, the drain timeout is ignored.
"""
from __future__ import annotations

import asyncio
import contextlib
import time
import weakref
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from .._common.errors import CheckpointError, InvalidStage
from .checkpoint import stored_in, subject_of
from .open_transactions import has_uncommitted_changes, watching
from .stages import StagedContext, Stages, Store, enclosing, running_loop, wait_for_callback_async

POLL = 0.01  # Waits that a request to stop must end are checked at this interval.
CANCEL_DELAY = 1.0  # Before Python 3.11, a task that may have been cancelled already has this long to clean up.
NAMES_SHOWN = 10


def is_being_cancelled(task: asyncio.Task[Any]) -> bool:
    """Returns True if the task has received a call of cancel(). Before Python 3.11, that is not known."""
    return bool(getattr(task, "cancelling", bool)())


class _Held(BaseException):
    """The call must wait for the running stages. It never reaches the handler."""


class ResumableStages(Stages):
    def __init__(self, context: StagedContext) -> None:
        super().__init__(context)
        stored = stored_in(context._assignment).get("stages") or ()
        self._nested = {stage["name"] for stage in stored if stage.get("nested")}
        self._imitates_drain = False
        self._is_holding = False
        self._has_reported_transaction = False
        self._stop_at = 0.0  # Once the job is returned, the handler is stopped at this time.
        self._handler: asyncio.Task[Any] | None = None  # It is set while an async handler is running.
        self._has_cancelled_handler = False
        # It is true once a call has raised an interruption. If the handler swallows that, a cursor could skip work.
        self._has_interrupted = False
        self._callers: weakref.WeakSet[asyncio.Task[Any]] = weakref.WeakSet()  # These tasks have received one.

    def imitates_drain(self) -> bool:
        return self._imitates_drain

    def is_requeued(self) -> bool:
        return self._is_holding or self._is_interrupted() and self._context._may_resume()

    def _is_interrupted(self) -> bool:
        return self._context.stop_reason in ("shutdown", "lost")

    @contextlib.contextmanager
    def _calling(self, store: Store, name: str) -> Iterator[None]:
        with super()._calling(store, name), watching(is_stage=True):
            try:
                store.time_stage(self._context, name, True)
                yield
            finally:
                store.time_stage(self._context, name, False)

    async def _check_changes(self, store: Store, stage: str, call: Callable[[], Any] | None, may_suspend: bool) -> None:
        if self._has_reported_transaction or not await has_uncommitted_changes(call, may_suspend):
            return
        remedy = "commit inside the stage, and open no transaction around it" if stage else "save after the commit"
        message = (f"cannot save {subject_of(stage)}: a database transaction has uncommitted changes, which a "
                   f"deployment or failure would roll back; {remedy}")
        if not store.allows_transactions:
            raise (InvalidStage if stage else CheckpointError)(message)
        self._has_reported_transaction = True
        self._context._notify("warning", f"unless the test has opened the transaction, a worker {message}")

    def _before_stage(self, store: Store, name: str) -> None:
        if enclosing.get() is self:
            store.mark_nested(self._context, name)

    def _after_stage(self, store: Store, name: str) -> None:
        self._imitates_drain |= store.interrupts_after(name)

    def _check_drain(self, store: Store) -> None:
        self._check_hold()
        if (self._imitates_drain or store.is_draining()) and self._may_return_job() and not self._is_finishing:
            if not self._running:
                raise self._interruption()
            # A running stage may depend on a held one, and only the drain timeout ends that wait.
            if (self._imitates_drain or store.is_shutting_down()) and not self._may_be_nested():
                self._is_holding = True
                raise _Held

    def _check_hold(self) -> None:
        if self._is_holding and not self._may_be_nested():
            raise _Held

    def _check_save(self) -> None:
        if self._has_interrupted and not self._context._is_failing:
            raise self._interruption()
        with self._lock:
            self._check_hold()

    def _interruption(self) -> BaseException:
        """Returns the exception that ends a call. Unless a request to stop has come first, the job is returned."""
        context = self._context
        if context.stop_reason and not context._is_returned:
            return context._interruption(context.stop_reason)
        if not self._stop_at:
            self._stop_at = time.monotonic() + self._half_grace()
            if self._handler:
                loop = self._handler.get_loop()
                loop.call_soon_threadsafe(loop.call_later, self._half_grace(), self._cancel_handler)
            elif context._store and not context.is_async:
                context._store.stop_later(self._half_grace())
        return context._return_job()

    def _half_grace(self) -> float:
        return float(self._context._assignment["kill_grace_ms"] / 2000)

    def start_async(self) -> None:
        self._handler = asyncio.current_task()

    def _cancel_handler(self) -> None:
        if self._handler:
            self._has_cancelled_handler = self._handler.cancel()

    def intercept_stop(self, reason: str) -> bool:
        if reason == "shutdown" and (names := list(self._running)):
            self._context._notify("warning", (
                f"the drain timeout has stopped {_listed(names)} of job {self._context.job_id}, whose work will be "
                "repeated; make the timeout longer than the longest stage"))
        return not self.needs_stop_hooks(reason)

    def needs_stop_hooks(self, reason: str) -> bool:
        return super().needs_stop_hooks(reason) and not (reason == "shutdown" and time.monotonic() < self._stop_at)

    @contextlib.contextmanager
    def _noting_interruption(self) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            if self._context.stop_reason:
                self._has_interrupted = True
                if running_loop() and (task := asyncio.current_task()):
                    self._callers.add(task)
            # A library can convert the interruption of a stage to its own error, which the handler would handle.
            if isinstance(error, Exception) and self._is_interrupted():
                raise self._interruption() from error
            raise

    def _await_stages(self) -> None:
        while self._running and not self._context.stop_reason:
            time.sleep(POLL)

    def _guard(self, call: Callable[[], Any]) -> Any:
        with self._noting_interruption():
            with contextlib.suppress(_Held):
                return call()
            self._await_stages()
            raise self._interruption()

    async def _guard_async(self, call: Awaitable[Any]) -> Any:
        try:
            with self._noting_interruption():
                with contextlib.suppress(_Held):
                    return await call
                await wait_for_callback_async(self._call_when_idle)
                raise self._interruption()
        except BaseException as error:
            if self._context._is_returned and not isinstance(error, GeneratorExit):
                await asyncio.sleep(0)  # A handler that repeats the call in a loop must not block the other jobs.
            raise

    def conclude(self) -> None:
        if self._is_holding and not self._context.stop_reason:  # The handler has not waited for its held call.
            self._await_stages()
            raise self._interruption()

    async def conclude_async(self) -> None:
        handler, self._handler = self._handler, None
        if self._has_cancelled_handler:
            getattr(handler, "uncancel", bool)()  # With the testing helpers, the task is that of the test.
        try:
            if self._is_holding and not self._context.stop_reason:
                await wait_for_callback_async(self._call_when_idle)
                raise self._interruption()
            if self._has_cancelled_handler:
                raise self._interruption()
        finally:
            if self._context.stop_reason:
                await self._end_tasks()

    async def _end_tasks(self) -> None:
        """Cancels the running stages, and waits for the cleanup of the interrupted tasks, which gather() does not do.

        The wait takes at most half of kill_grace, because a task can belong to the application and continue.
        """
        started, loop = time.monotonic(), running_loop()
        cancelled: set[asyncio.Task[Any]] = set()
        while (elapsed := time.monotonic() - started) < self._half_grace():
            running = {each for each in self.runners() if isinstance(each, asyncio.Task) and each.get_loop() is loop}
            for task in running - cancelled:
                if not is_being_cancelled(task) and (hasattr(task, "cancelling") or elapsed >= CANCEL_DELAY):
                    cancelled.add(task)
                    task.cancel()
            await asyncio.sleep(POLL)  # Further tasks may reach their stages, as after the release of a semaphore.
            if all(task.done() for task in {*running, *self._callers} - {asyncio.current_task()}):
                return

    def report_unused(self) -> None:
        # A stage is saved after those that are nested in it, and skipping it skips them too.
        last_skipped = max((i for i, name in enumerate(self._earlier) if name in self._used), default=0)
        if names := [name for i, name in enumerate(self._earlier)
                     if name not in self._used and not (i < last_skipped and name in self._nested)]:
            self._context._notify("warning", (
                f"job {self._context.job_id} has completed without using the saved {_listed(names)}; if a stage was "
                "renamed, its work has run twice; this is expected for a stage whose item is no longer in its loop"))


def _listed(names: list[str]) -> str:
    others = f" and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else ""
    return f"stage{'s' * (len(names) > 1)} {', '.join(map(repr, names[:NAMES_SHOWN]))}{others}"
