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


def _due_jobs(broker: Broker, queue: str) -> Iterator[dict[str, Any]]:
    token = ""
    while True:
        page = broker.call("ListJobs", queue=queue, waiting=DUE, page_size=1000, page_token=token)
        yield from (job for job in page["jobs"] if ID_LABEL in job["spec"]["labels"])
        if not (token := page["next_page_token"]):
            return


def size(broker: Broker, queue: str) -> int:
    return sum(1 for _ in _due_jobs(broker, queue))


def _cancel(broker: Broker, job: dict[str, Any]) -> int:
    """Cancels a job unless a worker has received it, which CancelJob cannot ensure. Returns the number of jobs."""
    spec, created_ms = job["spec"], job["created_at_ms"]
    return len(broker.pending("CancelJobs", "pending_job_ids", queue=spec["queue"], labels=spec["labels"],
                              created_after_ms=created_ms, created_before_ms=created_ms + 1))


def purge(broker: Broker, queue: str) -> int:
    """Cancels the messages of a queue, including the deferred ones. Returns their number."""
    labels, token = {QUEUE_LABEL: queue}, ""
    count = sum(_cancel(broker, job) for job in broker.pending("ListJobs", "jobs", task=_deferred.TASK, labels=labels)
                if eta_of(unpack(job["spec"]["task"]["input"])) <= time.time())
    while True:
        page = broker.call("CancelMatchingJobs", request={"queue": queue, "labels": labels, "page_token": token},
                           waiting=DUE)
        count += len(page["pending_job_ids"])
        if not (token := page["next_page_token"]):
            break
    # A sender of release 0.7.0 omits the label.
    return count + sum(_cancel(broker, job) for job in _due_jobs(broker, queue)
                       if QUEUE_LABEL not in job["spec"]["labels"])
