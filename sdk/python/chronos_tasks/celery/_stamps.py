"""Finds the waiting jobs that revoke_by_stamped_headers() revokes, because a starting worker does not copy stamps."""
from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kombu.utils.functional import maybe_list

from .._calls import log
from .._errors import ApiError
from ._broker import ID_LABEL, REVOKED_HEADER, Broker, unpack


def _matches(job: dict[str, Any], revoked: dict[str, Any]) -> bool:
    """Returns True if a job's task is revoked. As in Celery's Request.revoked(), the first common header decides."""
    try:
        headers = unpack(job["spec"]["task"]["input"])["headers"]
        for name in headers.get("stamped_headers") or ():
            if name in revoked and not headers.get(REVOKED_HEADER):
                stamp = headers["stamps"][name]
                return any(value in maybe_list(revoked[name])
                           for value in (stamp if isinstance(stamp, list) else [stamp]))
    except (KeyError, TypeError, ValueError):  # A worker reports the invalid message or command.
        pass
    return False


def _pending(broker: Broker, queue: str) -> Iterator[dict[str, Any]]:
    token = ""
    while True:
        page = broker.call("ListJobs", queue=queue, states=["JOB_STATE_PENDING"], page_size=1000, page_token=token)
        yield from (job for job in page["jobs"] if ID_LABEL in job["spec"]["labels"])
        if not (token := page["next_page_token"]):
            return


def waiting(broker: Broker, queues: list[str], headers: Any) -> list[dict[str, Any]]:
    """Returns the matching jobs that no worker has. `headers` is a dictionary, or a list of strings NAME=STAMP."""
    if isinstance(headers, list) and all("=" in str(entry) for entry in headers):
        headers = dict(str(entry).split("=")[:2] for entry in headers)
    jobs: list[dict[str, Any]] = []
    for queue in queues if isinstance(headers, dict) else ():
        try:
            jobs += (job for job in _pending(broker, queue) if _matches(job, headers))
        except ApiError as error:
            if error.code != "PERMISSION_DENIED":
                raise
            log.warning("cannot search the queue %s for revoked stamps, so a worker that starts later may run its "
                        "tasks: %s", queue, error)
    return jobs
