"""Finds the waiting jobs that revoke_by_stamped_headers() revokes, because a starting worker does not copy stamps."""
from __future__ import annotations

from typing import Any

from kombu.utils.functional import maybe_list

from .._common.errors import ApiError
from .._common.log import log
from ._broker import CONTROL_LABEL, ID_LABEL, REVOKED_HEADER, Broker, safe_name, unpack


def _matches(job: dict[str, Any], queues: set[str], revoked: dict[str, Any]) -> bool:
    """Returns True if a job's task is revoked. As in Celery's Request.revoked(), the first common header decides."""
    try:
        if safe_name(job["spec"]["task"]["input"]["queue"]) not in queues:  # A deferred task can be for any queue.
            return False
        headers = unpack(job["spec"]["task"]["input"])["headers"]
        for name in headers.get("stamped_headers") or ():
            if name in revoked and not headers.get(REVOKED_HEADER):
                stamp = headers["stamps"][name]
                return any(value in maybe_list(revoked[name])
                           for value in (stamp if isinstance(stamp, list) else [stamp]))
    except (KeyError, TypeError, ValueError):  # A worker reports the invalid message or command.
        pass
    return False


def _own_queues(control_queue: str, workers: list[dict[str, Any]]) -> set[str]:
    """Returns the queues that have a live worker with this control queue, and no worker without it. Warns of others.

    Unlike ids, stamps are not unique. The caller's configuration cannot decide, because it also names the queues of
    other applications to which the caller sends tasks.
    """
    known, own, foreign = set(), set(), set()
    for worker in workers:
        if worker["labels"].get(CONTROL_LABEL) != control_queue:
            foreign.update(worker["queues"])
        else:
            known.update(worker["queues"])
            own.update(worker["queues"] if worker["is_alive"] else ())
    if not own:
        log.warning("revoking by stamps cancels no waiting task, because no worker of the application is alive; repeat "
                    "the call when one is, or revoke the tasks by their ids")
    elif skipped := known - (own - foreign):
        log.warning("revoking by stamps cancels no waiting task in the queues %s, because they have no live worker or "
                    "one of another application; revoke those tasks by their ids", ", ".join(sorted(skipped)))
    return own - foreign


def waiting(broker: Broker, control_queue: str, workers: list[dict[str, Any]], headers: Any) -> list[dict[str, Any]]:
    """Returns the matching jobs that no worker has. `headers` is a dictionary, or a list of strings NAME=STAMP."""
    if isinstance(headers, list):
        pairs = [str(entry).split("=")[:2] for entry in headers]
        headers = dict(pairs) if all(len(pair) == 2 for pair in pairs) else None
    jobs: list[dict[str, Any]] = []
    queues = _own_queues(control_queue, workers)
    # A deferred task moves from the control queue to its own queue, so the former comes first.
    for queue in [control_queue, *sorted(queues)] if isinstance(headers, dict) else ():
        try:
            jobs += (job for job in broker.jobs(queue=queue, states=["JOB_STATE_PENDING"])
                     if ID_LABEL in job["spec"]["labels"] and _matches(job, queues, headers))
        except ApiError as error:
            if error.code != "PERMISSION_DENIED":
                raise
            log.warning("cannot search the queue %s for revoked stamps, so a worker that starts later may run its "
                        "tasks: %s", queue, error)
    return jobs
