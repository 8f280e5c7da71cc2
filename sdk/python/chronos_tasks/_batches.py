"""The calls that submit and read a batch, without I/O. _calls.py describes the form of a call.

A batch is submitted in four steps: create, add the members, close, and submit the callback. With a key, each step
can be repeated. The callback comes last, so a batch that is abandoned before its close never has one.
"""
from __future__ import annotations

import contextlib
import hashlib
import itertools
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from ._calls import BATCH_JOBS, Call, Calls
from ._errors import ApiError, ChronosError, Unavailable
from ._handler import Final, context, current
from ._jobs import JobRequest, State, strings, to_json, with_batch_key

MEMBERS_MAX = 100_000
COUNTS = ("total", "completed", "failed", "cancelled")
LOCAL_ID = "test-batch"


@dataclass(frozen=True)
class BatchProgress:
    """The counts of a batch. The members that have not completed, failed or been cancelled are unfinished."""

    total: int
    completed: int
    failed: int
    cancelled: int


@dataclass(frozen=True)
class Member:
    """One member of a batch, or one item of a step with for_each. Positions start at 0."""

    position: int
    job_id: str
    state: State
    result: Any = None  # This is plain JSON.
    error: str = ""  # The first 160 bytes of the error, or of the last line of output.
    item: Any = None


# While the testing helpers run a callback, these are the members of the batch LOCAL_ID.
local_members: ContextVar[Sequence[Member]] = ContextVar("chronos_tasks.local_members")


@dataclass(frozen=True)
class Submitted:
    batch_id: str
    existing: bool
    callback: dict[str, Any] | None


def upstream_batch() -> str:
    """Returns the id of the one batch that the running job depends on."""
    ids = [value["batch"] for value in context().inputs.values()
           if isinstance(value, dict) and value.keys() == {"batch", *COUNTS}]
    if len(ids) != 1:
        raise Final(f"the job depends on {len(ids)} batches instead of one; pass the id of a batch to batch()")
    return str(ids[0])


@contextlib.contextmanager
def batch_key(key: str | None, name: str) -> Iterator[str | None]:
    """Yields the caller's key, or else a key that all attempts of the running job share, or else None."""
    with_batch_key((), key)  # This checks the type.
    job = current.get(None)
    if key or not job:
        yield key
        return
    # Numbering the calls would confuse two batches if a retry omits the first one.
    if name in job._batch_names:
        raise Final("a task that submits several batches must give each one its own name or idempotency_key")
    job._batch_names.add(name)
    try:
        yield f"job {job.job_id} {name}"
    except BaseException:
        job._batch_names.remove(name)
        raise


def _derived(key: str | None, *purpose: object) -> dict[str, str]:
    if not key:
        return {}
    return {"idempotency_key": "fan-out-" + hashlib.sha256(to_json([key, *purpose])).hexdigest()[:32]}


def _member_error(error: ApiError, position: int, batch_id: str) -> ApiError:
    kind = Unavailable if isinstance(error, Unavailable) else ApiError
    result = kind(error.code, f"member {position} was not added, so batch {batch_id} remains open: {error.message}",
                  error.reason)
    result.retry_after = error.retry_after
    return result


def _fill(calls: Calls, batch_id: str, members: Sequence[JobRequest[Any]], key: str | None,
          resumed: bool) -> Call[bool]:
    """Adds the members. Returns False if the batch then has other members, or has them in another order."""
    requests: list[JobRequest[Any]] = with_batch_key(
        (JobRequest({**m.spec, "in_batch": batch_id}, m.fields) for m in members), key and f"{batch_id} {key}")
    previous = ""
    for start in range(0, len(requests), BATCH_JOBS):
        results = yield from calls.submit_many(requests[start:start + BATCH_JOBS])
        for position, result in enumerate(results, start):
            if isinstance(result, ApiError):
                if resumed and result.code == "ALREADY_EXISTS":
                    return False
                raise _member_error(result, position, batch_id)
            if (len(result["job_id"]), result["job_id"]) <= (len(previous), previous):
                return False  # Ids increase in the order of acceptance.
            previous = result["job_id"]
    return not resumed or (yield from progress(calls, batch_id)).total == len(members)


def submit(calls: Calls, requests: Sequence[JobRequest[Any]], has_callback: bool, name: str,
           key: str | None) -> Call[Submitted]:
    """Submits a batch. If `has_callback` is true, the last request is the callback."""
    members, callback = (requests[:-1], requests[-1]) if has_callback else (requests, None)
    if len(members) > MEMBERS_MAX:
        raise ValueError(f"a batch has at most 100,000 members, but there are {len(members):,}; use several batches")
    if any(request.fields.get("idempotency_key") for request in requests):
        raise ValueError("a member or callback cannot have its own idempotency_key; pass one to submit_batch")
    if callback:
        to_json(callback.spec)  # An invalid argument must raise before any member runs.
    # The callback's queue is preferred, because the members can differ in a repeated call.
    owner = callback or next(iter(members), None)
    spec = {"batch": {}, "name": name, "queue": owner.spec.get("queue", "") if owner else ""}
    for generation in itertools.count():
        created = yield from calls.create_batch(JobRequest(spec, _derived(key, generation)))
        batch_id, resumed = created["job_id"], bool(key and created["existing"])
        if resumed:
            job = (yield from calls.get(batch_id)).raw
            if job["batch"]["closed"]:
                break
            if job["batch"]["expired"] or job["cancel_requested"] or job["state"] != "JOB_STATE_PENDING":
                continue
        if (yield from _fill(calls, batch_id, members, key, resumed)):
            yield from calls.close_batch(batch_id)
            break
        yield from calls.cancel(batch_id)
    if not callback:
        return Submitted(batch_id, resumed, None)
    after = [batch_id, *strings(callback.spec.get("after", ()))]
    request: JobRequest[Any] = JobRequest({**callback.spec, "after": after},
                                          {**callback.fields, **_derived(key, batch_id)})
    return Submitted(batch_id, resumed, (yield from calls.submit(request)))


def count(members: Sequence[Member]) -> BatchProgress:
    return BatchProgress(len(members), *(sum(m.state == state for m in members) for state in COUNTS[1:]))


def _batch_of(calls: Calls, batch_id: str) -> Call[dict[str, Any]]:
    if not (batch := (yield from calls.get(batch_id)).raw.get("batch")):
        raise ApiError("FAILED_PRECONDITION", f"job {batch_id} is not a batch")
    return dict(batch)


def progress(calls: Calls, batch_id: str) -> Call[BatchProgress]:
    if batch_id == LOCAL_ID:
        return count(local_members.get())
    batch = yield from _batch_of(calls, batch_id)
    return BatchProgress(*(batch[name] for name in COUNTS))


def finish(calls: Calls, batch_id: str, timeout: float | None) -> Call[None]:
    """Waits for the batch. A callback does not wait, so its worker does not warn of a deadlock."""
    if batch_id != LOCAL_ID and not (yield from calls.get(batch_id)).finished:
        yield from calls.wait(batch_id, timeout)


def page(calls: Calls, batch_id: str, states: Sequence[State], token: str) -> Call[tuple[list[Member], str]]:
    if batch_id == LOCAL_ID:
        return [m for m in local_members.get() if not states or m.state in states], ""
    response = yield from calls._send("POST", "/v1/ListMembers", to_json({
        "job_id": batch_id, "page_size": 1000, "page_token": token,
        "states": [f"JOB_STATE_{state.upper()}" for state in states]}))
    return [Member(m["position"], m["job_id"], m["state"].removeprefix("JOB_STATE_").lower(), m.get("result"),
                   m["message"], m.get("item")) for m in response["members"]], response["next_page_token"]


def result_of(member: Member, batch_id: str) -> Any:
    if member.state != "completed" or member.error:
        raise ChronosError(f"member {member.position} of batch {batch_id} has no result "
                           f"({member.error or member.state}); use members() to read the others")
    return member.result


def reopen(calls: Calls, batch_id: str) -> Call[Submitted]:
    """Retries the batch and the dependents that its failure cancelled. The first of those is the callback."""
    ids = [batch_id, *(yield from _batch_of(calls, batch_id))["cancelled_dependents"]]
    new, *dependents = yield from calls.retry(ids)
    return Submitted(new["job_id"], new["existing"], next(iter(dependents), None))
