"""The context of an attempt whose leftovers are tracked, and the effects of other jobs on its outcome."""
from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from ..._common.log import log
from ..._handler import context as _handler
from ..._handler.context import current, failure, is_final, is_out_of_memory, leaves_of, raised

EXITED = "raised SystemExit or KeyboardInterrupt in an asyncio task or callback"


class Context(_handler.Context):
    """The attempt that the current handler runs."""

    __slots__ = ("_kept", "_tasks", "_has_neighbours", "_is_abandoned", "_has_launched", "_disturbed_by", "_excuse",
                 "_tag", "_saw_stop", "_has_lost_task", "_exit", "_is_bystander")

    def __init__(self, assignment: dict[str, Any], notify: Callable[[str, Any], None], is_async: bool,
                 completes_after_stop: bool = False) -> None:
        super().__init__(assignment, notify, is_async, completes_after_stop)
        self._kept = False  # It is true if the attempt has ended, and its background work may continue.
        self._has_neighbours = False  # It is true if the process has run other attempts at the same time.
        self._is_abandoned = False  # It is true if the attempt was stopped and has ended, so it can start no program.
        self._has_launched = False  # It is true if the attempt has started a program.
        self._tag: int | None = None  # The number in the tag of the attempt's programs.
        self._disturbed_by = ""  # The last job whose asyncio tasks were cancelled while this attempt ran.
        self._saw_stop = False  # It is true if another attempt's handler was cancelled while this one ran.
        self._has_lost_task = False  # It is true if a child of its task groups was cancelled with another job.
        self._excuse = ""  # The result of excuse_for(), once the handler has raised an exception.
        self._exit: BaseException | None = None  # The exit that has stopped the event loop and fails this attempt.
        self._is_bystander = False  # It is true if the handler was stopped because the task of another attempt exited.
        self._tasks: set[asyncio.Future[Any]] = set()

    def _check_result(self) -> None:
        if self._has_lost_task and not self.stop_reason:  # A TaskGroup ignores such a task, whose work is undone.
            log.warning("discarding the result of job %s, because a child of its task group awaited work that the "
                        "worker cancelled with another job; start the tasks that jobs share inside shared(), and await "
                        "them through asyncio.shield()", self.job_id)
            raise asyncio.CancelledError

    def _is_excused(self, error: BaseException, retries_timeouts: bool) -> bool:
        self._excuse = excuse_for(self, error, retries_timeouts)
        return bool(self._excuse)

    def _stop_decides_outcome(self) -> bool:
        # A bystander reaches this point only with Final, which fails its job.
        return bool(self.stop_reason) and not (self._is_bystander and self.stop_reason == "shutdown")


def running_attempt() -> Context | None:
    """Returns the attempt of the calling code. An attempt that a testing helper runs is not tracked."""
    attempt = current.get(None)
    return attempt if isinstance(attempt, Context) else None


def excuse_for(context: Context, error: BaseException, retries_timeouts: bool) -> str:
    """Returns the event in a shared process because of which the job runs again without using a retry, or ""."""
    if context._exit or any(map(is_final, leaves_of(error))):
        return ""
    if context._is_bystander:
        return EXITED
    if context._has_neighbours and not context.stop_reason and is_out_of_memory(error):
        return "ran out of memory"
    is_cancelled = not context.stop_reason and isinstance(error, asyncio.CancelledError)
    if context._disturbed_by and (is_cancelled or context.stop_reason == "timeout" and retries_timeouts):
        return "cancelled the asyncio tasks of another job"
    if (context._saw_stop or context._has_lost_task) and is_cancelled:
        return "cancelled the handler of another job"
    return ""


def explain_exit(ending: dict[str, Any], exit_error: BaseException) -> dict[str, Any]:
    """Returns the failure with a message and an output that name the exit that has cancelled the handler."""
    cause, message = raised(exit_error), ending["message"]
    if message == "asyncio.exceptions.CancelledError":
        message += f" after {cause['message']}"
    output = f"{ending['output']}\nThe handler was cancelled, because its process {EXITED}:\n{cause['output']}"
    return {**ending, **failure(message, output=output)}
