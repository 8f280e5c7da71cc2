"""The saves and stages of one attempt, as its handler sees them.

The handler sends only its changes. The Store applies them to the whole checkpoint one after another, so concurrent
changes cannot overwrite each other. Any thread may call the methods here.

A subclass decides how a stopping worker interrupts the handler: ResumableStages for a resumable task, and otherwise
AbandoningStages.
"""
from __future__ import annotations

import abc
import asyncio
import contextlib
import inspect
import json
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any, Protocol

from .._common.drivers import finish
from .._common.errors import CheckpointError, InvalidStage
from .._common.jobs import parse_checkpoint, snapshot, to_json
from .checkpoint import BYTES_MAX, ENDED, NULL, STALE, stored_in, subject_of

KILL_SOON = "kill soon"  # This reason follows a request to stop that a process may have deferred. See channel.py.
Done = Callable[[str], None]  # It receives the problem of a save, or "" once the save is committed.
enclosing: ContextVar[Stages | None] = ContextVar("chronos_tasks.stage", default=None)  # It is set inside a stage.


class Store(Protocol):
    """The connection between the attempts of a process and their checkpoints. `context` is the handler's Context."""

    allows_transactions: bool  # If true, uncommitted changes only cause a warning.

    def is_draining(self) -> bool:
        ...

    def is_shutting_down(self) -> bool:
        """Returns True during a drain that has a timeout. An operator's drain has none."""

    def has_expired(self, context: Any) -> bool:
        """Returns True if another worker may have started the job, as after a freeze of this one."""

    def check(self) -> None:
        """Raises CheckpointError if this process cannot save."""

    def check_caller(self) -> None:
        """Raises CheckpointError if the work of the calling code can still be rolled back."""

    async def check_caller_async(self) -> None:
        ...

    def save(self, context: Any, stage: str, data: bytes, done: Done) -> None:
        """Starts to save the result of a stage, or the value if `stage` is empty. Any thread may call `done`."""

    def stop_later(self, seconds: float) -> None:
        """Raises Stopped in the running synchronous handler after this time. The testing helpers cannot do that."""

    def time_stage(self, context: Any, stage: str, is_running: bool) -> None:
        """Reports that the function of a stage has started or ended."""

    def mark_nested(self, context: Any, stage: str) -> None:
        """Records in the next save of a stage that it has run inside another one."""

    def interrupts_after(self, stage: str) -> bool:
        """Returns True if a test interrupts the handler after this stage."""


class StagedContext(Protocol):
    """The members of a handler's Context that its stages use. That class documents them."""

    _assignment: dict[str, Any]
    _completes_after_stop: bool
    _is_returned: bool
    _store: Store | None
    is_async: bool
    raise_on_return: bool
    stop_reason: str | None

    @property
    def _notify(self) -> Callable[[str, Any], None]:
        ...

    @property
    def job_id(self) -> str:
        ...

    @property
    def task(self) -> str:
        ...

    @property
    def _has_ended(self) -> bool:
        ...

    @property
    def _is_failing(self) -> bool:
        ...

    def _interruption(self, reason: str) -> BaseException:
        ...

    def _is_current(self) -> bool:
        ...

    def _may_resume(self) -> bool:
        ...

    def _return_job(self) -> BaseException:
        ...


class Conversion(Protocol):
    """The conversion of a stage's result. Both methods raise CheckpointError."""

    def to_stored(self, result: Any) -> bytes:
        ...

    def from_stored(self, value: Any) -> Any:
        ...


class Conversions(Protocol):
    """The source of the conversions of one task's stages."""

    def of_stage(self, name: str, function: Callable[..., Any]) -> Conversion:
        ...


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


def _encode_value(value: object) -> bytes:
    try:
        return to_json(value, "save only plain JSON")
    except (TypeError, ValueError, RecursionError) as error:
        raise CheckpointError(f"cannot save the value: {error}") from None


class Stages(abc.ABC):
    """Its context creates it at the first use, so that other handlers do not pay for it."""

    def __init__(self, context: StagedContext) -> None:
        stored = parse_checkpoint(stored_in(context._assignment))
        self._context = context
        self._lock = threading.RLock()
        self._value = stored.value  # The last value that is known to be committed.
        self._earlier = stored.stages  # The results of the stages that earlier attempts have finished.
        self._used: set[str] = set()  # The stages that are running, or that this attempt has saved or skipped.
        self._running: dict[str, bool] = {}  # A value is true if the stage has the context variables of the handler.
        self._on_idle: list[Done] = []  # These are called when no stage is running.
        self._failed: set[str] = set()  # The last call of each of these stages has raised an exception.
        self._is_finishing = False  # It is true if the handler has raised an exception.
        self._is_stale = False
        self._runners: dict[str, object] = {}  # The asyncio task or the thread of each running stage.
        self.is_abandoned = False

    def saved(self) -> Any:
        return snapshot(self._value)

    def _store(self, is_blocking: bool = False) -> Store:
        """Returns the store, or raises an exception if the calling code cannot save."""
        if self._context._is_returned:  # A handler that has caught Stopped could record skipped stages as done.
            raise self._context._return_job()
        if self._is_stale:
            raise self._context._interruption("lost")
        if (store := self._context._store) is None or self._context._has_ended:
            raise CheckpointError(ENDED)
        store.check()
        if is_blocking:
            store.check_caller()
        return store

    async def _store_async(self) -> Store:
        await self._store().check_caller_async()
        return self._store()  # The attempt may have changed meanwhile.

    def runners(self) -> list[object]:
        """Returns the asyncio task or the thread of each running stage."""
        with self._lock:
            return list(self._runners.values())

    # The interruption of the handler

    @abc.abstractmethod
    def _guard(self, call: Callable[[], Any]) -> Any:
        """Makes a blocking call of stage() or save() for the handler."""

    @abc.abstractmethod
    async def _guard_async(self, call: Awaitable[Any]) -> Any:
        ...

    @abc.abstractmethod
    def _check_drain(self, store: Store) -> None:
        """Raises an exception if a drain keeps a stage from starting. The caller holds the lock."""

    def _before_stage(self, store: Store, name: str) -> None:
        """Is called in the caller's context when a stage has been claimed."""

    @abc.abstractmethod
    def _after_stage(self, store: Store, name: str) -> None:
        """Applies the interruption that a test has requested after a saved stage. The caller holds the lock."""

    @abc.abstractmethod
    def intercept_stop(self, reason: str) -> bool:
        """Receives a request to stop. Returns True if the process must not interrupt the handler."""

    def needs_stop_hooks(self, reason: str) -> bool:
        """Returns True if the stop hooks must be called now for a request with this reason."""
        return reason != KILL_SOON

    def exit_if_abandoned(self) -> None:
        """Ends the process of a synchronous handler that is abandoned. Only the main thread may call it."""

    def suspend_after_stop(self, release: Callable[[], object]) -> None:
        """Does not return if a stop hook has caused an exception that an abandoned handler must not see."""

    def imitates_drain(self) -> bool:
        """Returns True if a test has started a drain during this attempt."""
        return False

    def is_requeued(self) -> bool:
        """Returns True if the job resumes in another attempt, whatever the handler returns or raises."""
        return self._context._is_returned

    def start_async(self) -> None:
        """Is called in the task of a resumable async handler, before it starts."""

    def conclude(self) -> None:
        """Is called when the handler has returned or raised an exception. It can replace that outcome."""

    async def conclude_async(self) -> None:
        """Does the same as conclude() on the handler's event loop."""

    def report_unused(self) -> None:
        """Is called when the handler has a result."""

    def _reject_on_loop(self, method: str) -> None:
        if self._context.is_async and running_loop():
            raise CheckpointError(f"{method}() would block the event loop; use `await {method}_async()`")

    # Saves

    def _check_save(self) -> None:
        """Raises an exception if the handler must not save its value now."""

    async def _check_changes(self, store: Store, stage: str, call: Callable[[], Any] | None, may_suspend: bool) -> None:
        """Is called before the save of a stage, whose function is `call`, or of the value if `stage` is empty."""

    def _send(self, store: Store, stage: str, data: bytes, wake: Done) -> None:
        def done(problem: str) -> None:  # This runs even if the caller has stopped waiting.
            if problem:
                self._is_stale |= problem == STALE
                self._used.discard(stage)
            elif not stage:
                self._value = None if data == NULL else json.loads(data)
            wake(problem)

        if len(data) > BYTES_MAX:
            done(f"cannot save {subject_of(stage)}: it has {len(data)} bytes, and the limit is {BYTES_MAX}; store "
                 "large data elsewhere and save a reference to it")
        else:
            store.save(self._context, stage, data, done)

    def _raise_problem(self, stage: str, problem: str) -> None:
        if problem == STALE:
            raise self._context._interruption("lost")
        if problem:
            raise (InvalidStage if stage and problem != ENDED else CheckpointError)(problem)

    def _is_stopped(self) -> bool:
        """Returns True if a request to stop has ruled out the completion of the attempt."""
        reason = self._context.stop_reason
        return bool(reason) and (reason == "lost" or not self._context._completes_after_stop)

    def _raise_if_stopped(self) -> None:
        """Keeps a stopped attempt from starting a stage, and from saving a result that may be incomplete."""
        if (reason := self._context.stop_reason) and self._is_stopped():
            raise self._context._interruption(reason)

    def _commit(self, store: Store, stage: str, data: bytes) -> None:
        self._raise_problem(stage, wait_for_callback(lambda wake: self._send(store, stage, data, wake)))

    async def _commit_async(self, store: Store, stage: str, data: bytes) -> None:
        self._raise_problem(stage, await wait_for_callback_async(lambda wake: self._send(store, stage, data, wake)))

    def save(self, value: object) -> None:
        self._reject_on_loop("save")
        self._guard(lambda: self._save(value))

    def _save(self, value: object) -> None:
        store = self._store(is_blocking=True)
        self._check_save()
        finish(self._check_changes(store, "", None, False))
        self._commit(store, "", _encode_value(value))

    async def save_async(self, value: object) -> None:
        await self._guard_async(self._save_async(value))

    async def _save_async(self, value: object) -> None:
        store = await self._store_async()
        self._check_save()
        data = _encode_value(value)
        await self._check_changes(store, "", None, True)
        await self._commit_async(store, "", data)

    # Stages

    def _may_be_nested(self) -> bool:
        """Returns True if a running stage may be waiting for the caller. A new thread has no context variables."""
        if self._context._is_current():
            return bool(self._running) and enclosing.get() is self
        return enclosing.get() is self or any(self._running.values())

    def _may_return_job(self) -> bool:
        return not self._context.stop_reason and self._context._may_resume()

    def _check_deferred_stop(self) -> None:
        """Raises an exception if a request to stop has not reached the handler yet. The caller holds the lock."""

    def _claim(self, store: Store, name: str, runner: object) -> bool:
        """Counts a stage as running and returns True, unless an earlier attempt has finished it. May raise Stopped."""
        context = self._context
        with self._lock:
            if context._is_returned:
                raise context._return_job()
            if name in self._used:
                raise InvalidStage(f"the stage name {name!r} is used twice in one attempt; give each stage its own "
                                   "name, and in a loop, add the id of the item")
            if name in self._earlier:
                self._used.add(name)
                return False
            self._raise_if_stopped()
            self._check_deferred_stop()
            if store.has_expired(context):
                raise context._interruption("lost")
            if self._is_finishing and not (context._is_failing or self._may_be_nested()):
                raise CheckpointError(f"stage {name!r} does not start, because its handler has raised an exception")
            self._check_drain(store)
            self._used.add(name)
            self._running[name], self._runners[name] = context._is_current(), runner
        return True

    def _call_when_idle(self, wake: Done) -> None:
        with self._lock:
            if self._running:
                self._on_idle.append(wake)
                return
        wake("")

    @contextlib.contextmanager
    def _running_stage(self, store: Store, name: str) -> Iterator[None]:
        """Surrounds the call of a claimed stage and its save."""
        self._before_stage(store, name)
        token = enclosing.set(self)
        try:
            yield
            self._failed.discard(name)
        except BaseException:
            self._failed.add(name)
            raise
        finally:
            with self._lock:
                self._running.pop(name, None)
                self._runners.pop(name, None)
                waiting, self._on_idle = ([], self._on_idle) if self._running else (self._on_idle, [])
            for wake in waiting:
                wake("")
            with contextlib.suppress(ValueError):  # The garbage collector closes a coroutine in another context.
                enclosing.reset(token)
        with self._lock:
            self._after_stage(store, name)

    @contextlib.contextmanager
    def _calling(self, store: Store, name: str) -> Iterator[None]:
        """Surrounds the function of a stage."""
        try:
            yield
            self._raise_if_stopped()
        except BaseException:
            self._used.discard(name)  # The handler may repeat the stage.
            raise

    def run(self, name: str, call: Callable[[], Any], conversion: Conversion) -> Any:
        self._reject_on_loop("stage")
        return self._guard(lambda: self._run(name, call, conversion))

    async def run_async(self, name: str, call: Callable[[], Any], conversion: Conversion) -> Any:
        return await self._guard_async(self._run_async(name, call, conversion))

    def _run(self, name: str, call: Callable[[], Any], conversion: Conversion) -> Any:
        if not self._claim(store := self._store(is_blocking=True), name, threading.current_thread()):
            return conversion.from_stored(self._earlier[name])
        with self._running_stage(store, name):
            with self._calling(store, name):
                if inspect.iscoroutine(result := call()):
                    result.close()
                    raise InvalidStage(f"the function of stage {name!r} is async; use `await stage_async()`")
                data = conversion.to_stored(result)
                store.check_caller()
                finish(self._check_changes(store, name, call, False))
            self._commit(store, name, data)
        return conversion.from_stored(json.loads(data))

    async def _run_async(self, name: str, call: Callable[[], Any], conversion: Conversion) -> Any:
        if not self._claim(store := await self._store_async(), name, asyncio.current_task()):
            return conversion.from_stored(self._earlier[name])
        with self._running_stage(store, name):
            with self._calling(store, name):
                result = call()
                data = conversion.to_stored(await result if inspect.isawaitable(result) else result)
                await store.check_caller_async()
                await self._check_changes(store, name, call, True)
            await self._commit_async(store, name, data)
        return conversion.from_stored(json.loads(data))

    # The failure of the handler

    def _must_finish(self) -> bool:
        """Prevents further stages after the handler's exception. Returns True if the running ones must be awaited."""
        with self._lock:
            self._is_finishing = True
            return bool(self._running) and not self._context.stop_reason

    @contextlib.contextmanager
    def _until_stopped(self) -> Iterator[None]:
        """Lets a request to stop end the wait without replacing the handler's exception."""
        try:
            yield
        except BaseException:
            if not self._context.stop_reason:
                raise

    def finish(self, seconds: float) -> None:
        """Lets the running stages save their results, so that a retry does not repeat them."""
        with self._until_stopped():
            if self._must_finish():
                wait_for_callback(self._call_when_idle, seconds)

    async def finish_async(self, seconds: float) -> None:
        with self._until_stopped():
            if self._must_finish():
                await wait_for_callback_async(self._call_when_idle, seconds)
