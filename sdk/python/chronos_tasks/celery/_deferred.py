"""Keeps the messages that continue an accepted task while their queue is full.

Rejecting such a message would lose work, and waiting in the task could block all workers. It therefore becomes a job
in the control queue, which any worker moves to the message's own queue when that has capacity.
"""
from __future__ import annotations

from typing import Any

from .._common.errors import ApiError
from ._broker import MAX_ATTEMPTS, Broker, safe_name, safe_text, task_spec, unpack
from ._session import Attempt, Session

TASK = "chronos:celery-deferred"
SNOOZE_MS = 250


def submit(broker: Broker, control_queue: str, spec: dict[str, Any], key: str, deferred: set[str]) -> None:
    """Submits a task with an idempotency key, and defers it if its queue is full. Raises ApiError or Disconnected.

    A repetition must pass the same set `deferred`, which collects the keys that may be in use in the control queue.
    """
    try:
        if key not in deferred:
            broker.submit(spec, key)
            return
    except ApiError as error:
        if error.reason != "queue-full":
            raise
    deferred.add(key)
    # Because of this key, only the oldest message for a queue is tried.
    unique = {"key": safe_name(f"{control_queue}.{spec['queue']}"), "on_conflict": "UNIQUE_CONFLICT_WAIT"}
    broker.submit({"task": {**spec["task"], "name": TASK}, "queue": control_queue, "max_attempts": MAX_ATTEMPTS,
                   "labels": spec["labels"], "unique": unique, "quiet": spec.get("quiet", False),
                   **broker.retention()}, key)


async def move(broker: Broker, session: Session, attempt: Attempt) -> None:
    """Tries once to submit the message of a deferred job. It runs in the session's thread."""
    value, job_id = attempt.assignment["input"], attempt.assignment["attempt"]["job_id"]
    try:
        spec = task_spec(broker, value["queue"], unpack(value))
        await session.call("SubmitJob", spec=spec, idempotency_key=f"celery-deferred-{job_id}")
    except Exception as error:
        code = getattr(error, "code", "UNAVAILABLE" if isinstance(error, OSError) else "INVALID_ARGUMENT")
        if code == "INVALID_ARGUMENT":
            return session.end(attempt, "FAILED", message=safe_text(error, 200))
        if code != "ALREADY_EXISTS":  # Otherwise a worker with other options in its URL has submitted the message.
            return session.end(attempt, "SNOOZED", retry_after_ms=SNOOZE_MS, message=safe_text(error, 200))
    session.end(attempt, "COMPLETED")
