"""Sends the concurrent submits of an event loop in shared bulk requests.

Each caller encodes its own job, with its idempotency key, parent and trace context, and has its own deadline. A job
that a shared request cannot decide is sent alone, so its caller gets the same outcome as without the others.
"""
from __future__ import annotations

import asyncio
import collections
import contextvars
import functools
import sys
from collections.abc import Sequence
from typing import Any, TypeVar, Union, cast

from .._common.errors import ApiError, Unavailable
from .._common.http import Request, is_transient
from .._common.jobs import JobRequest
from .calls import BULK_JOBS, Call, Calls, _new_key, _parts, _with_key, is_full, uses_positions
from .runner import Runner

T = TypeVar("T")
SENDERS_MAX = 16  # While this many groups are being sent, further submits collect in the next ones.
# From Python 3.12 on, a task can start at once. A group of this size is then sent without waiting for the loop's next
# iteration, so that the cluster stores it while the other callers encode their jobs.
EARLY_JOBS = 100 if sys.version_info >= (3, 12) else 0
DEADLINE_SPREAD = 0.1  # Callers whose deadlines are at most this many seconds apart give up together.

Outcome = Union[dict[str, Any], ApiError, None]  # None means that the caller must send its job alone.


class _Caller:
    __slots__ = ("body", "deadline", "outcome")

    def __init__(self, body: bytes, deadline: float, outcome: asyncio.Future[Outcome]) -> None:
        self.body, self.deadline = body, deadline
        self.outcome = outcome  # It is cancelled together with the caller.


class _Group:
    """Submits that share a request. The cluster stores their automatic keys in one record."""

    def __init__(self, finished: asyncio.Future[None]) -> None:
        self.key_prefix = _new_key()
        self.callers: list[_Caller] = []
        self.finished = finished


def _while_wanted(call: Call[T], callers: Sequence[_Caller]) -> Call[T | None]:
    """Runs a call, but returns None instead of sending a job whose caller has been cancelled."""
    reply = None
    while True:
        try:
            step = call.send(reply)
        except StopIteration as end:
            return cast(T, end.value)
        if isinstance(step, Request) and any(caller.outcome.done() for caller in callers):
            return None
        reply = yield step


def _resolve(caller: _Caller, outcome: Outcome) -> None:
    if not caller.outcome.done():
        caller.outcome.set_result(outcome)


def _deliver(calls: Calls, group: list[_Caller]) -> Call[None]:
    """Gives each caller an outcome. The callers are in the order of their deadlines."""
    parts = [group[part.start:part.stop] for part in _parts([caller.body for caller in group])][::-1]
    while parts:
        if not (callers := [caller for caller in parts.pop() if not caller.outcome.done()]):
            continue
        deadline = callers[0].deadline
        try:
            outcomes = yield from _while_wanted(calls.post_bulk([c.body for c in callers], limit=deadline), callers)
        except ApiError as error:
            if isinstance(error, Unavailable):
                for caller in callers:
                    if caller.deadline <= deadline + DEADLINE_SPREAD:
                        _resolve(caller, error)
                parts.append(callers)
            elif error.code == "UNAUTHENTICATED" or error.reason == "guessing":  # No other request would succeed.
                for caller in callers:
                    _resolve(caller, ApiError(error.code, error.message, error.reason))
            elif half := len(callers) // 2:
                parts += callers[half:], callers[:half]
            else:
                _resolve(callers[0], None)
            continue
        if outcomes is None:
            parts.append(callers)
            continue
        for caller, outcome in zip(callers, outcomes):
            is_repeated = isinstance(outcome, ApiError) and is_transient(outcome) and not is_full(outcome)
            _resolve(caller, None if is_repeated else outcome)


class Submitter:
    """Submits the single jobs of one client on one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, runner: Runner) -> None:
        self._loop, self._runner = loop, runner
        self._active = 0  # This many submits have not returned.
        self._waiting: collections.deque[_Group] = collections.deque()
        self._senders: set[asyncio.Task[None]] = set()

    async def submit(self, calls: Calls, request: JobRequest[Any],
                     abandoned: set[asyncio.Future[None]] | None = None) -> dict[str, Any]:
        """Does the same as Calls.submit().

        If the caller is cancelled while a shared request may have its job, this adds the end of that request to
        `abandoned`.
        """
        self._active += 1
        try:
            # In a shared request, a position such as "#0" would name the job of another caller.
            if self._active == 1 or uses_positions(request):
                return await self._runner.run(calls.submit(request))
            if not self._waiting or len(self._waiting[-1].callers) == BULK_JOBS:
                self._add_group(calls)
            group, deadline = self._waiting[-1], calls._deadline()
            key, body = calls.prepare(request, f"{group.key_prefix}/{len(group.callers)}")
            group.callers.append(caller := _Caller(body, deadline, self._loop.create_future()))
            if len(group.callers) == EARLY_JOBS:
                contextvars.Context().run(self._start_senders, calls)
            try:
                outcome = await caller.outcome
            except asyncio.CancelledError:
                if abandoned is not None:
                    abandoned.add(group.finished)
                raise
            if isinstance(outcome, ApiError):
                raise _with_key(outcome, key)
            if outcome is None:
                outcome = await self._runner.run(calls.post_job(key, body, deadline))
            return calls.accepted(request, outcome)
        finally:
            self._active -= 1

    def _add_group(self, calls: Calls) -> None:
        self._waiting.append(_Group(self._loop.create_future()))
        # A request belongs to no caller, so its task inherits no context.
        self._loop.call_soon(self._start_senders, calls, context=contextvars.Context())

    def _start_senders(self, calls: Calls) -> None:
        while self._waiting and len(self._senders) < SENDERS_MAX:
            group = self._waiting.popleft()
            if sys.version_info >= (3, 12):
                task = asyncio.Task(self._send(calls, group), loop=self._loop, eager_start=True)
            else:
                task = self._loop.create_task(self._send(calls, group))
            self._senders.add(task)
            task.add_done_callback(functools.partial(self._finish, calls, group))

    async def _send(self, calls: Calls, group: _Group) -> None:
        await self._runner.run(_deliver(calls, group.callers))

    def _finish(self, calls: Calls, group: _Group, task: asyncio.Task[None]) -> None:
        self._senders.remove(task)
        group.finished.set_result(None)
        self._start_senders(calls)
        if task.cancelled() or task.exception():
            for caller in group.callers:
                _resolve(caller, None)
        if not task.cancelled():
            task.result()  # The loop logs an unexpected exception.
