"""Counts and purges the messages of a queue.

Both cover the Celery messages that are due and that no worker has. Other jobs in the queue, and future ETAs, stay.
"""
from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

from . import _deferred
from ._broker import ID_LABEL, QUEUE_LABEL, Broker, eta_of, unpack

DUE = ["WAIT_REASON_QUEUED"]
SHORT_BACKLOG = 100  # At most this many jobs are read to count them, because a list includes their inputs.


def _is_message(job: dict[str, Any]) -> bool:
    return ID_LABEL in job["spec"]["labels"]


def _due_jobs(broker: Broker, queue: str) -> Iterator[dict[str, Any]]:
    return filter(_is_message, broker.jobs(queue=queue, waiting=DUE))


def _has_messages(broker: Broker, queue: str, task: str) -> bool:
    """Returns True if the newest due job of a task is a message."""
    token = ""
    while True:
        page = broker.call("ListJobs", queue=queue, task=task, waiting=DUE, page_size=1, page_token=token)
        if page["jobs"] or not (token := page["next_page_token"]):
            return any(map(_is_message, page["jobs"]))


def size(broker: Broker, queue: str) -> int:
    """Returns the number of messages. In a long backlog, one job of each task decides whether that task counts."""
    page = broker.call("ListJobs", queue=queue, waiting=DUE, page_size=SHORT_BACKLOG)
    if not page["next_page_token"]:
        return sum(map(_is_message, page["jobs"]))
    known = {job["spec"]["task"]["name"] for job in page["jobs"] if _is_message(job)}
    counts = broker.call("GetQueue", name=queue, period="ACTIVITY_PERIOD_HOUR")["queue"]
    ready: dict[str, int] = {task["task"]: task["ready"] for task in counts["tasks"] if task["ready"]}
    unlisted: int = counts["activity"]["ready"] - sum(ready.values()) if counts["omitted_tasks"] else 0
    return unlisted + sum(count for task, count in ready.items() if task in known or _has_messages(broker, queue, task))


def cancel(broker: Broker, job: dict[str, Any]) -> list[str]:
    """Cancels a job unless a worker has received it, which CancelJob cannot ensure. Returns the cancelled ids."""
    spec, created_ms = job["spec"], job["created_at_ms"]
    return broker.pending("CancelJobs", "pending_job_ids", queue=spec["queue"], labels=spec["labels"],
                          created_after_ms=created_ms, created_before_ms=created_ms + 1)


def is_cancelled(broker: Broker, job: dict[str, Any]) -> bool:
    """Returns True if a client has cancelled a job. A repeated call omits the jobs that its first try has cancelled."""
    job = broker.call("GetJob", job_id=job["id"])["job"]
    return bool(job["state"] == "JOB_STATE_CANCELLED" and job["cancel_requested"])


def purge(broker: Broker, queue: str) -> int:
    """Cancels the messages of a queue, including the deferred ones. Returns their number."""
    labels, token = {QUEUE_LABEL: queue}, ""
    count = sum(len(cancel(broker, job))
                for job in broker.pending("ListJobs", "jobs", task=_deferred.TASK, labels=labels)
                if eta_of(unpack(job["spec"]["task"]["input"])) <= time.time())
    while True:
        page = broker.call("CancelMatchingJobs", request={"queue": queue, "labels": labels, "page_token": token},
                           waiting=DUE)
        count += len(page["pending_job_ids"])
        if not (token := page["next_page_token"]):
            break
    # A job that release 0.7.0 has stored lacks the label.
    return count + sum(len(cancel(broker, job)) for job in _due_jobs(broker, queue)
                       if QUEUE_LABEL not in job["spec"]["labels"])
