"""Sends Celery's control commands as jobs, and collects the replies from their results."""
from __future__ import annotations

import collections
import socket
import time
from typing import Any

from kombu import serialization
from kombu.utils.functional import maybe_list

from .._calls import log
from . import _deferred
from ._broker import ID_LABEL, MAX_ATTEMPTS, REVOKED_HEADER, Broker, Message, pack, safe_name, task_spec, unpack
from ._session import Session

TASK = "chronos:celery-control"
NODE_LABEL = "celery.node"
SUFFIX = ".pidbox"  # The names of Kombu's exchanges and queues for commands and replies end with this.
WAIT_MS = 50

# The jobs whose replies are awaited, by reply queue. Kombu sends and collects on different connections.
awaited: dict[str, collections.deque[str]] = {}


def broadcast(broker: Broker, exchange: str, message: Message, body: str | bytes) -> None:
    """Submits one job for each live worker that the command addresses. `body` is the message's serialized body."""
    command = serialization.loads(body, message["content-type"], message["content-encoding"], force=True)
    nodes = {safe_name(node) for node in command.get("destination") or ()}
    waiting: list[dict[str, Any]] = []
    # A repeated CancelJobs omits the jobs that its first call has cancelled, so they are listed beforehand. That also
    # precedes the commands: Celery revokes the body of a failed chord, and must store the failure before a worker acts.
    if command["method"] == "revoke" and not (nodes or command.get("pattern")):
        for task_id in maybe_list(command["arguments"]["task_id"]) or ():
            waiting += broker.pending("ListJobs", "jobs", labels={ID_LABEL: safe_name(str(task_id))})
    jobs: collections.deque[str] = collections.deque()
    for worker in broker.call("GetClusterStatus")["workers"]:
        listens = worker["is_alive"] and TASK in worker["tasks"] and safe_name(exchange) in worker["queues"]
        if listens and (not nodes or worker["labels"].get(NODE_LABEL) in nodes):
            jobs.append(broker.submit({
                "task": {"name": TASK, "input": {"method": command["method"], **pack(message)}},
                "queue": safe_name(exchange), "require": _selector(worker), "max_attempts": MAX_ATTEMPTS}))
    if reply_to := command.get("reply_to"):
        awaited["{routing_key}.{exchange}".format(**reply_to)] = jobs
    for job in waiting:
        _revoke_waiting(broker, safe_name(exchange), job)


def _revoke_waiting(broker: Broker, control_queue: str, job: dict[str, Any]) -> None:
    """Replaces a waiting job with one that makes any worker record its task as revoked."""
    broker.pending("CancelJobs", "pending_job_ids", labels={ID_LABEL: job["spec"]["labels"][ID_LABEL]},
                   created_before_ms=job["created_at_ms"] + 1)
    job = broker.call("GetJob", job_id=job["id"])["job"]
    if job["state"] == "JOB_STATE_CANCELLED" and job["cancel_requested"]:  # Otherwise a worker has received it.
        message = unpack(value := job["spec"]["task"]["input"])
        message["headers"].update({REVOKED_HEADER: True, "eta": None})
        _deferred.submit(broker, control_queue, task_spec(broker, value["queue"], message),
                         f"celery-revoke-{job['id']}-{job['created_at_ms']}")


async def cancel_orphans(session: Session, queue: str) -> None:
    """Cancels the commands for workers that are no longer alive, so that they neither wait nor count as failures."""
    if jobs := (await session.call("ListJobs", queue=queue, task=TASK, states=["JOB_STATE_PENDING"]))["jobs"]:
        alive = {_selector(w) for w in (await session.call("GetClusterStatus"))["workers"] if w["is_alive"]}
        if ids := [job["id"] for job in jobs if job["spec"]["require"] not in alive]:
            await session.call("CancelJobList", job_ids=ids)


def _selector(worker: dict[str, Any]) -> str:
    return f"worker={worker['id']}"


def next_reply(broker: Broker, queue: str, deadline: float) -> Message:
    """Returns a reply. Raises socket.timeout at the deadline, or as soon as all workers have replied."""
    jobs = awaited.get(queue)
    while jobs and time.monotonic() < deadline:
        job = broker.call("GetJob", WAIT_MS, job_id=jobs[0])["job"]
        if not job["finished_at_ms"]:
            jobs.rotate(-1)
            continue
        jobs.popleft()
        if job.get("result"):
            return unpack(job["result"])
        if job["failure_message"]:
            log.warning("worker %s did not reply to a command: %s", job["worker_id"], job["failure_message"])
    raise socket.timeout()
