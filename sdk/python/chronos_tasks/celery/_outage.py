"""Makes the sends of tasks and of beat wait for the cluster, and keeps a delayed send from corrupting a result.

If a task's send raises an error, Celery ends its chain or chord in the result backend, which running the task again
cannot undo. Beat would log the error and skip the periodic task. The wait therefore has no limit of its own.
"""
from __future__ import annotations

import functools
import time
import traceback
from collections.abc import Callable
from typing import Any

from celery._state import _task_stack, get_current_worker_task
from celery.backends.base import Backend
from celery.canvas import maybe_signature
from celery.exceptions import ChordError, SoftTimeLimitExceeded
from kombu.exceptions import OperationalError

from .._common.log import log
from ._broker import Disconnected, Message, eta_of

PAUSE = 0.1  # Broker.check() can raise Disconnected without waiting.
SLOW_SECONDS = 1.0  # A send that takes longer was delayed, and a retry that is due within this time can overtake it.
_overtaken: set[tuple[str, int]] = set()  # The task id and the number of retries of each run that must not store RETRY.


def _is_in_task_function() -> bool:
    """Returns True if a task's own code is calling, and False if Celery is continuing a chain or a chord."""
    callers = {frame.f_code for frame, _ in traceback.walk_stack(None)}
    codes = [getattr(task.run, "__code__", None) for task in _task_stack.stack if task.name != "celery.chord_unlock"]
    return any(code is None or code in callers for code in codes)


def is_beat_calling() -> bool:
    """Returns True if the caller is beat's scheduler. Beat can load the transport after its signal beat_init."""
    return any(frame.f_globals.get("__name__") == "celery.beat" for frame, _ in traceback.walk_stack(None))


def _is_called_by(function: str) -> bool:
    return any(frame.f_code.co_name == function for frame, _ in traceback.walk_stack(None))


def _fail_interrupted_chord(cause: BaseException) -> None:
    """Stores the failure of the current task's chord, and calls its errbacks."""
    task = get_current_worker_task()
    try:
        raise ChordError(f"the last member was stopped while it was sending the body: {cause!r}")
    except ChordError as error:  # The backend stores the traceback of the current exception.
        try:
            task.backend.chord_error_from_stack(maybe_signature(task.request.chord, app=task.app), error)
        except Exception:
            log.exception("cannot record the failure of the chord of task %s", task.request.id)


def outlast(send: Callable[[], None], name: str) -> None:
    """Repeats an idempotent send of the task `name` until the cluster accepts or rejects it."""
    try:
        _repeat(send, name)
    except BaseException as error:
        # After SystemExit or gevent's Timeout, the backend deletes a chord's counters without recording a failure.
        if not isinstance(error, Exception) and _is_called_by("on_chord_part_return"):
            _fail_interrupted_chord(error)
        raise


def _repeat(send: Callable[[], None], name: str) -> None:
    failures = 0
    while True:
        try:
            try:
                return send()
            except Disconnected as error:
                if _is_called_by(_fail_interrupted_chord.__name__):  # A stopping task must not wait for an errback.
                    raise OperationalError(str(error)) from None
                failures += 1
                if failures & (failures - 1) == 0:
                    log.warning("waiting for the cluster to send task %s: %s", name, error)
                time.sleep(PAUSE)
        except SoftTimeLimitExceeded:
            if _is_in_task_function():  # Otherwise the task has finished within its limit.
                raise


def note_sent(message: Message, seconds: float) -> None:
    """Notes that a send has succeeded after this many seconds.

    Celery stores the state RETRY after it has sent a retry. If the send has used up the countdown, the retry can finish
    first, and that state would replace its result permanently. The state is then omitted.
    """
    if seconds > SLOW_SECONDS and (task := get_current_worker_task()):
        run, headers = (task.request.id, task.request.retries), message["headers"]
        if (headers["id"], (headers.get("retries") or 0) - 1) == run and eta_of(message) < time.time() + SLOW_SECONDS:
            _overtaken.add(run)


def _guard_retry_state() -> None:
    original = Backend.mark_as_retry

    @functools.wraps(original)
    def mark_as_retry(backend: Any, task_id: str, *args: Any, **kwargs: Any) -> Any:
        if (run := (task_id, getattr(kwargs.get("request"), "retries", -1))) in _overtaken:
            return _overtaken.discard(run)
        return original(backend, task_id, *args, **kwargs)

    Backend.mark_as_retry = mark_as_retry


_guard_retry_state()
