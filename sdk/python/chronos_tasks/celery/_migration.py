"""Makes Chronos a source and a destination of `celery migrate` and move_tasks().

A worker cannot receive a job before its ETA, so a migration lists the waiting jobs instead, and cancels each one that
it acknowledges. A list reserves nothing, so the queue must have no worker.
"""
from __future__ import annotations

import hashlib
import time
import traceback
from collections.abc import Iterator
from typing import Any

from .._common.errors import ApiError, ChronosError
from .._common.log import log
from . import _backlog, _deferred
from ._broker import (CONTROL_LABEL, ID_LABEL, QUEUE_LABEL, REVOKED_HEADER, Broker, Message, check_priority, eta_of,
                      safe_name, task_spec, unpack)

INTERVAL = 0.5  # An idle migration looks for new jobs at this interval in seconds.
PAST = "2000-01-01T00:00:00+00:00"


def is_calling() -> bool:
    """Returns True if the caller is Celery's migration, which Kombu does not distinguish from other clients."""
    return any(frame.f_globals.get("__name__") == "celery.contrib.migrate" for frame, _ in traceback.walk_stack(None))


def mark_revoked(message: Message) -> None:
    """Makes any worker of either broker record the task as revoked, as it does for every expired task."""
    message["headers"].update({REVOKED_HEADER: True, "eta": None, "expires": PAST})


def submit(broker: Broker, queues: list[str], message: Message) -> None:
    """Submits a message from another broker once, even if an interrupted migration has left it there."""
    headers = message["headers"]
    if len(queues) > 1:
        raise ChronosError(f"task {headers['id']} matches the queues {', '.join(queues)}, and would be copied to each; "
                           "migrate one queue at a time with --queues")
    check_priority(broker, headers["task"], message["properties"].get("priority"))
    identity = repr((queues[0], headers["id"], headers.get("retries"), message["properties"]["delivery_tag"]))
    try:
        broker.submit(task_spec(broker, queues[0], message),
                      f"celery-migrate-{hashlib.sha256(identity.encode()).hexdigest()}")
    except ApiError as error:
        if error.code != "ALREADY_EXISTS":  # Otherwise the source has marked it as redelivered.
            raise type(error)(error.code, f"cannot move task {headers['id']} to the queue {safe_name(queues[0])}: "
                              f"{error.message}", error.reason) from None


class Source:
    """The waiting tasks of one queue, including the deferred ones and those with a future ETA."""

    def __init__(self, broker: Broker, queue: str) -> None:
        self._broker, self._queue = broker, queue
        self._seen: set[str] = set()  # These jobs are not delivered again, even if they remain in the queue.
        self._delivered: dict[str, dict[str, Any]] = {}  # The key is the delivery tag.
        self._round: Iterator[dict[str, Any]] = iter(())
        self._checked = -INTERVAL
        self._served: set[str] = set()  # Live workers move the deferred tasks of these control queues.
        self._check_access()
        self._check_workers()

    def _check_access(self) -> None:
        """Raises ApiError if the token's scope hides the queue's jobs, or if it could copy but not cancel them."""
        self._broker.call("GetQueue", name=safe_name(self._queue))
        self._broker.pending("CancelJobs", "pending_job_ids", queue=safe_name(self._queue), created_before_ms=1)

    def _check_workers(self) -> None:
        """Raises ChronosError if a worker could run a task while it is being moved."""
        workers = [worker for worker in self._broker.call("GetClusterStatus")["workers"] if worker["is_alive"]]
        for worker in workers:
            if CONTROL_LABEL in worker["labels"] and safe_name(self._queue) in worker["queues"]:
                raise ChronosError(f"the queue {self._queue} has the worker {worker['id']}, so a task could run on "
                                   "both brokers; stop the queue's workers before you migrate it")
        self._served = {queue for worker in workers if _deferred.TASK in worker["tasks"] for queue in worker["queues"]}
        self._checked = time.monotonic()

    def _jobs(self) -> Iterator[dict[str, Any]]:
        name, pending = safe_name(self._queue), {"states": ["JOB_STATE_PENDING"], "oldest_first": True}
        yield from (job for job in self._broker.jobs(queue=name, **pending) if ID_LABEL in job["spec"]["labels"])
        yield from (job for job in self._broker.jobs(task=_deferred.TASK, labels={QUEUE_LABEL: name}, **pending)
                    if job["spec"]["queue"] not in self._served)

    def count(self) -> int:
        return sum(1 for _ in self._jobs())

    def next(self) -> Message | None:
        """Returns a message that has not been delivered, or None if there is none now."""
        if message := self._continue_round():
            return message
        self._round = self._jobs()
        return self._continue_round()

    def _continue_round(self) -> Message | None:
        for listed in self._round:
            if listed["id"] in self._seen:
                continue
            if time.monotonic() - self._checked > INTERVAL:
                self._check_workers()
            job = self._broker.call("GetJob", job_id=listed["id"])["job"]  # It may have been revoked since the list.
            if job["state"] == "JOB_STATE_PENDING":
                self._seen.add(job["id"])
                try:
                    return self._deliver(job)
                except ValueError as error:
                    log.warning("job %s is not migrated: %s", job["id"], error)
        return None

    def _deliver(self, job: dict[str, Any]) -> Message:
        message = unpack(job["spec"]["task"]["input"])
        headers, properties = message["headers"], message["properties"]
        if headers.get(REVOKED_HEADER):
            mark_revoked(message)
        is_deferred = job["spec"]["task"]["name"] == _deferred.TASK  # Such a job is ready before its message is due.
        if job["wait_reason"] == "WAIT_REASON_QUEUED" and not is_deferred and eta_of(message) > time.time():
            headers["eta"] = None  # An operator has started the job early.
        properties.pop("expiration", None)  # Celery 5.2 cannot republish it, and the header `expires` remains.
        # The original exchange could route the message to other queues, which have their own copies.
        properties["delivery_info"] = {"exchange": "", "routing_key": self._queue}
        properties["delivery_tag"] = tag = f"{job['id']}-{job['created_at_ms']}"
        self._delivered[tag] = job
        return message

    def acknowledge(self, tag: str) -> None:
        """Cancels the job of a message, if this source has delivered it."""
        if not (job := self._delivered.pop(tag, None)):
            return
        try:
            is_cancelled = _backlog.cancel(self._broker, job) or _backlog.is_cancelled(self._broker, job)
        except BaseException:
            log.warning("task %s has been copied, but may also remain in Chronos; run `chronos job cancel %s` before "
                        "a worker or `celery migrate` reads its queue", job["spec"]["labels"][ID_LABEL], job["id"])
            raise
        if not is_cancelled:
            raise ChronosError(f"a worker has received job {job['id']} during its migration, so task "
                               f"{job['spec']['labels'][ID_LABEL]} may run on both brokers; stop the queue's workers")
        self._seen.remove(job["id"])
