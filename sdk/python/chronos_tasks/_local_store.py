"""The Store of the testing helpers, which keeps the checkpoint of one attempt in memory.

A test cannot end its process to abandon a handler. A handler that may be interrupted therefore runs in a daemon thread,
or in a task of the caller's event loop, which then stays suspended.
"""
from __future__ import annotations

import asyncio
import concurrent.futures.thread
import contextlib
import contextvars
import json
import queue
import threading
from collections.abc import Awaitable, Callable
from typing import Any

from ._calls import log
from ._checkpoint import ENDED, Draft
from ._errors import CheckpointError
from ._handler import Context
from ._hooks import Hooks
from ._stages import Done, running_loop

_suspended: list[asyncio.Future[Any]] = []  # The garbage collector must not finalize the abandoned handlers.
_blocked: set[threading.Thread] = set()  # The threads of abandoned handlers.


def _exempt_blocked_threads() -> None:
    """Keeps Python from joining them. At its exit, it joins the threads of all executors, even if they are daemons."""
    for thread in list(_blocked):
        vars(concurrent.futures.thread).get("_threads_queues", {}).pop(thread, None)


# This runs before the function of concurrent.futures. The module atexit would run it too late.
getattr(threading, "_register_atexit", id)(_exempt_blocked_threads)


class LocalStore:
    """It passes each new version to `stored`, as a Checkpoint of the API."""

    def __init__(self, stored: Callable[[dict[str, Any]], None], interrupts_after: Callable[[str], bool] | None,
                 is_draining: bool = False) -> None:
        self._stored = stored
        self._interrupts_after = interrupts_after
        self._is_draining = is_draining
        self._lock = threading.Lock()
        self._draft: Draft | None = None
        self._loop: asyncio.AbstractEventLoop | None = None  # It is set if the handler runs on the caller's loop.
        self._end: Callable[[bytes | BaseException], None]  # It passes an outcome to the caller. The first one counts.

    def run(self, hooks: Hooks, handler: Callable[[], bytes]) -> bytes:
        """Calls the handler, and returns its result. Raises Stopped if it is abandoned."""
        if not (self._interrupts_after or self._is_draining):
            return handler()

        def main() -> None:
            try:
                for prepare in preparations:
                    prepare()
                self._end(handler())
            except BaseException as error:
                self._end(error)

        outcomes: queue.SimpleQueue[bytes | BaseException] = queue.SimpleQueue()
        self._end = outcomes.put
        with contextlib.ExitStack() as stack:
            preparations = [stack.enter_context(share()) for share in hooks.share_with_thread]
            threading.Thread(target=contextvars.copy_context().run, args=(main,), name="chronos-handler",
                             daemon=True).start()
            outcome = outcomes.get()
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    async def run_async(self, handler: Callable[[], Awaitable[bytes]]) -> bytes:
        """Does the same as run() on the running event loop."""
        if not (self._interrupts_after or self._is_draining):
            return await handler()

        async def main() -> None:
            try:
                self._end(await handler())
            except BaseException as error:
                self._end(error)

        outcomes: asyncio.Queue[bytes | BaseException] = asyncio.Queue()
        self._loop, self._end = asyncio.get_running_loop(), outcomes.put_nowait
        task = asyncio.create_task(main())
        try:
            outcome = await outcomes.get()
        except asyncio.CancelledError:
            task.cancel()
            await asyncio.wait([task])
            raise
        if not task.done():
            _suspended.append(task)
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    def may_abandon(self) -> bool:
        return True

    def _can_suspend(self) -> bool:
        """Returns False in a thread for which the test's process or event loop waits at its end."""
        return running_loop() is self._loop if self._loop else threading.current_thread().daemon

    def abandon(self, context: Context) -> bool:
        if can_suspend := self._can_suspend():
            if not self._loop:
                _blocked.add(threading.current_thread())  # The test can exit before this thread reaches suspend().
            self._end(context._return_job())
        else:
            log.warning("a test cannot suspend the thread %s, so its stage raises Stopped; on a worker, the cleanup of "
                        "task %s would not run", threading.current_thread().name, context.task)
        return can_suspend

    def suspend(self, context: Context) -> None:
        if not self._loop and self._can_suspend():
            _blocked.add(threading.current_thread())
            threading.Event().wait()

    async def suspend_async(self, context: Context) -> None:
        if self._loop and self._can_suspend():
            _suspended.append(future := self._loop.create_future())
            await future  # A loop that is closing cancels its tasks, and waits for them.
        self.suspend(context)

    def is_draining(self) -> bool:
        return self._is_draining

    def has_expired(self, context: Context) -> bool:
        return False

    def interrupts_after(self, stage: str) -> bool:
        return bool(self._interrupts_after and self._interrupts_after(stage))

    def check(self) -> None:
        pass

    def check_caller(self) -> None:
        pass

    async def check_caller_async(self) -> None:
        pass

    def save(self, context: Context, stage: str, data: bytes, done: Done) -> None:
        with self._lock:
            try:
                if context._has_ended:
                    raise CheckpointError(ENDED)
                self._draft = (self._draft or Draft.of(context._assignment)).changed(stage, data)
            except CheckpointError as error:
                done(str(error))
            else:
                self._stored(json.loads(self._draft.encode()))
                done("")
