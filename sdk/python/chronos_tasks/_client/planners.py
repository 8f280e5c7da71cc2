"""The history of a planner, which is a job whose batch has a key that is derived from it. The calls perform no I/O."""
from __future__ import annotations

from typing import Any

from .._common.errors import ApiError
from .._handler.context import Final, context
from .calls import Call, Calls


def _read(calls: Calls, job_id: str) -> Call[dict[str, Any]]:
    """Returns a job, or {} if it was removed or the token cannot read it."""
    try:
        return dict((yield from calls.get(job_id)).raw)
    except ApiError as error:
        if error.code not in ("NOT_FOUND", "PERMISSION_DENIED"):
            raise
        return {}


def _chain(calls: Calls) -> Call[list[dict[str, Any]]]:
    """Returns the running job and those that it retries, newest first. It is empty unless the job is a retry."""
    jobs = []
    job_id = context().job_id if context().job_id != context().origin_id else ""
    while job_id and (job := (yield from _read(calls, job_id))):
        jobs.append(job)
        job_id = job.get("retry_of", "")
    return jobs


def first_job(calls: Calls) -> Call[str]:
    """Returns the id from which the key is derived. After a returned child, a handler runs only if it starts over."""
    jobs = yield from _chain(calls)
    return next((str(job["id"]) for job, earlier in zip(jobs, jobs[1:]) if earlier.get("child_id")),
                context().origin_id)


def _subject(batch_id: str) -> str:
    return f"the task submitted batch {batch_id} with "


def conflict(batch_id: str, difference: str) -> Final:
    job = context()
    command = f"workflow rerun {job.run_id} --from {job.step}" if job.step else f"job retry {job.job_id} --from-start"
    return Final(f"{_subject(batch_id)}{difference} in an earlier attempt; `chronos {command}` submits a new batch, "
                 "which can repeat work; to prevent this error, read the items in a stage, make generated values "
                 "repeatable, or give each batch its own name")


def has_reported(calls: Calls, batch_id: str) -> Call[bool]:
    """Returns True if the planner was retried after it had failed with conflict() for this batch."""
    return any(_subject(batch_id) in job["failure_message"] for job in (yield from _chain(calls)))
