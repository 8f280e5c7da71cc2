"""Makes the sends of a running task wait for the cluster.

If such a send raises an error, Celery ends the task's chain or chord in the result backend, which running the task
again cannot undo. The wait therefore has no limit of its own.
"""
from __future__ import annotations

import time
import traceback
from collections.abc import Callable

from celery._state import _task_stack
from celery.exceptions import SoftTimeLimitExceeded

from .._calls import log
from ._broker import Disconnected

PAUSE = 0.1  # Broker.check() can raise Disconnected without waiting.


def _is_in_task_function() -> bool:
    """Returns True if a task's own code is calling, and False if Celery is continuing a chain or a chord."""
    callers = {frame.f_code for frame, _ in traceback.walk_stack(None)}
    codes = [getattr(task.run, "__code__", None) for task in _task_stack.stack if task.name != "celery.chord_unlock"]
    return any(code is None or code in callers for code in codes)


def outlast(send: Callable[[], None], name: str) -> None:
    """Repeats an idempotent send of the task `name` until the cluster accepts or rejects it."""
    failures = 0
    while True:
        try:
            try:
                return send()
            except Disconnected as error:
                failures += 1
                if failures & (failures - 1) == 0:
                    log.warning("waiting for the cluster to send task %s: %s", name, error)
                time.sleep(PAUSE)
        except SoftTimeLimitExceeded:
            if _is_in_task_function():  # Otherwise the task has finished within its limit.
                raise
