"""The calls that submit and read a batch, without I/O. calls.py describes the form of a call.

A batch is submitted in four steps: create, add the members, close, and submit the callback. With a key, each step
can be repeated. A batch's callback and the batch that replaces it have the same idempotency key, so overlapping calls
create only one of the two. A batch is cancelled only after its replacement exists, and therefore never has a callback.

Without a key, nothing keeps a finished batch from retention, so the callback is submitted before the batch is closed.

If the times of a request or the options that its task declares have changed, the cluster reports other members. The
batch of a handler therefore has a hash of the rest of its requests as a label. If that matches, the batch has the
*same content*. The order matters only until the batch is closed, because the key of a member is its position.
"""
from __future__ import annotations

import contextlib
import hashlib
import itertools
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Literal

from .._common import repeated_start
from .._common.errors import ApiError, ChronosError
from .._common.jobs import JobInfo, JobRequest, State, strings, to_json, with_bulk_key
from .._common.log import log
from .._handler.children import content_digest, with_parent, without_order
from .._handler.context import Final, context, current
from . import planners
from .calls import BULK_JOBS, Call, Calls, backoff, check_thread, is_full

MEMBERS_MAX = 100_000
COUNTS = ("total", "completed", "failed", "cancelled")
LOCAL_ID = "test-batch"
REPLACES_LABEL = "replaces-batch"
CONTENT_LABEL = "batch-content"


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
local_tasks: ContextVar[Sequence[str]] = ContextVar("chronos_tasks.local_tasks")  # The task of each, or "".


@dataclass(frozen=True)
class Submitted:
    batch_id: str
    existing: bool
    callback: dict[str, Any] | ApiError | None  # It is an error if reopen() could not retry the callback.

    def as_child(self) -> tuple[str, str]:
        return self.batch_id, self.callback_job()[0] if self.callback else ""

    def callback_job(self) -> tuple[str, bool]:
        """Returns the callback's id, and True if an earlier call created it."""
        if isinstance(self.callback, ApiError):
            raise self.callback
        if not self.callback:
            raise ValueError(f"no callback was submitted with this handle of batch {self.batch_id}")
        return self.callback["job_id"], self.callback["existing"]


def is_batch_result(value: object) -> bool:
    return isinstance(value, dict) and value.keys() == {"batch", *COUNTS}


def upstream_batch() -> str:
    """Returns the id of the one batch that the running job depends on."""
    ids = [value["batch"] for value in (context()._assignment.get("inputs") or {}).values() if is_batch_result(value)]
    if len(ids) != 1:
        raise Final(f"the job depends on {len(ids)} batches instead of one; pass the id of a batch to batch()")
    return str(ids[0])


@contextlib.contextmanager
def planner(key: str | None, name: str) -> Iterator[str | None]:
    """Yields the id of the running job if the batch's key must be derived from it, or else None."""
    with_bulk_key((), key)  # This checks the type.
    job = current.get(None)
    if key or not job:
        yield None
        return
    # Numbering the calls would confuse two batches if a retry omits the first one.
    if name in job._batch_names:
        raise Final("a task that submits several batches must give each one its own name or idempotency_key")
    job._batch_names.add(name)
    try:
        yield job.job_id
    except BaseException:
        job._batch_names.remove(name)
        raise


def _derived(key: str | None, purpose: str) -> dict[str, str]:
    if not key:
        return {}
    return {"idempotency_key": "fan-out-" + hashlib.sha256(to_json([key, purpose])).hexdigest()[:32]}


def _explained(error: ApiError, problem: str) -> ApiError:
    result = type(error)(error.code, f"{problem}: {error.message}", error.reason)
    result.retry_after = error.retry_after
    return result


class _Backoff:
    """The delays before submits to a full queue. They end when the client's timeout has passed."""

    def __init__(self, calls: Calls) -> None:
        self._deadline, self._failures = calls._deadline(), 0

    def wait(self, error: ApiError) -> Call[bool]:
        """Sleeps and returns True if the submit should be repeated."""
        if not is_full(error) or (left := self._deadline - time.monotonic()) <= 0:
            return False
        self._failures += 1
        yield min(backoff(self._failures, 1), left)
        return True


def _claim(calls: Calls, send: Callable[[JobRequest[Any]], Call[dict[str, Any]]],
           request: JobRequest[Any]) -> Call[dict[str, Any]]:
    """Submits a job. If its key has already created a job, returns that one, even if the requests differ."""
    delays = _Backoff(calls)
    while True:
        try:
            return (yield from send(request))
        except ApiError as error:
            if error.existing_job_id:
                return {"job_id": error.existing_job_id, "existing": True, "differs": True}
            if not (yield from delays.wait(error)):
                raise


def _fill(calls: Calls, batch_id: str, members: Sequence[JobRequest[Any]], key: str | None, known: int,
          is_same: bool = False) -> Call[bool]:
    """Adds the members to a batch that has `known` of them. Returns False if it has others, or in another order."""
    requests: list[JobRequest[Any]] = with_bulk_key(
        (JobRequest({**m.spec, "in_batch": batch_id}, m.fields) for m in members), key and f"{batch_id} {key}")
    previous, position, size, delays = "", 0, BULK_JOBS, _Backoff(calls)
    while (start := position) < len(requests):
        # The known members are compared first, so that nothing is added to a batch of other members.
        end = min(start + size, start - start % BULK_JOBS + BULK_JOBS, known if start < known else len(requests))
        error = None
        for result in (yield from calls.submit_many(requests[start:end], ordered=True)):
            if is_same and isinstance(result, ApiError) and result.existing_job_id:
                result = {"job_id": result.existing_job_id}
            if isinstance(result, ApiError):
                error = result
                break
            if (len(result["job_id"]), result["job_id"]) <= (len(previous), previous):
                return False  # Ids increase in the order of acceptance.
            previous, position = result["job_id"], position + 1
        if position > start:
            delays = _Backoff(calls)
        # Rejected members also pass through the log, so a full queue gets small requests.
        size = max(2 * (position - start), 16) if error else min(2 * size, BULK_JOBS)
        if error and not (yield from delays.wait(error)):
            if key and (error.code == "ALREADY_EXISTS" or error.code == "FAILED_PRECONDITION"
                        and (yield from _batch_of(calls, batch_id))["closed"]):
                return False
            raise _explained(error, f"member {position} was not added, so batch {batch_id} was not closed")
    return True


def _close(calls: Calls, batch_id: str, total: int) -> Call[None]:
    if (yield from calls.close_batch(batch_id)) != total:
        raise ApiError("ABORTED", f"another call added members to batch {batch_id} before this call closed it")


def _complete(calls: Calls, batch_id: str, members: Sequence[JobRequest[Any]], key: str | None,
              resumed: bool, is_same: bool) -> Call[Literal["filled", "closed", "different"]]:
    """Fills and closes the batch, unless it is closed. If it is "different", it must be replaced."""
    known = 0
    if resumed:
        job = (yield from calls.get(batch_id)).raw
        if job["batch"]["closed"]:
            return "closed"
        known = job["batch"]["total"]
        if (job["batch"]["expired"] or job["cancel_requested"] or job["state"] != "JOB_STATE_PENDING"
                or known > len(members)):
            return "different"
    if not (yield from _fill(calls, batch_id, members, key, known, is_same)):
        return "different"
    yield from _close(calls, batch_id, len(members))
    return "filled"


def _unless_rejected(call: Call[object]) -> Call[bool]:
    """Returns the truth of the call's result, or False if the cluster has no such job and would not accept one."""
    try:
        return bool((yield from call))
    except ApiError as error:
        if error.code not in ("INVALID_ARGUMENT", "PERMISSION_DENIED", "NOT_FOUND", "FAILED_PRECONDITION",
                              "ALREADY_EXISTS"):
            raise
        return False


def _has_members(calls: Calls, batch_id: str, members: Sequence[JobRequest[Any]], key: str | None) -> Call[bool]:
    """Returns True if a closed batch has exactly these members."""
    if (yield from _batch_of(calls, batch_id))["total"] != len(members):
        return False
    return (yield from _unless_rejected(_fill(calls, batch_id, members, key, len(members))))


def _is_callback(calls: Calls, job: JobInfo, callback: JobRequest[Any], fields: dict[str, str]) -> Call[bool]:
    """Returns True if the job is this callback, although its batch was reopened since."""
    return _unless_rejected(calls.submit(_after(job.raw["spec"]["after"][0], callback, fields)))


def _has_content(calls: Calls, batch_id: str, content: str) -> Call[bool]:
    """Returns True if the batch has the same content in any order."""
    labels = (yield from calls.get(batch_id)).raw["spec"].get("labels") or {}
    return without_order(labels.get(CONTENT_LABEL, "")) == without_order(content)


def _key_conflict(batch_id: str, difference: str) -> ApiError:
    error = ApiError("ALREADY_EXISTS", f"the idempotency key was used for batch {batch_id} with {difference}; for new "
                                       "work, pass another idempotency_key")
    error.existing_job_id = batch_id
    return error


def _newest(calls: Calls, job_id: str) -> Call[str]:
    """Returns the id of the job's last manual retry, or else its own id."""
    while retry := (yield from calls.get(job_id)).raw["retried_as"]:
        job_id = retry
    return job_id


def _after(batch_id: str, callback: JobRequest[Any], fields: dict[str, str]) -> JobRequest[Any]:
    spec = {**callback.spec, "after": [batch_id, *strings(callback.spec.get("after", ()))]}
    return JobRequest(spec, {**callback.fields, **fields})


def _add_callback(calls: Calls, batch_id: str, callback: JobRequest[Any],
                  fields: dict[str, str]) -> Call[dict[str, Any]]:
    try:
        return (yield from _claim(calls, calls.submit, _after(batch_id, callback, fields)))
    except ApiError as error:
        raise _explained(error, f"the members of batch {batch_id} run, but the submit of its callback failed") from None


def _submit_once(calls: Calls, batch_id: str, members: Sequence[JobRequest[Any]],
                 callback: JobRequest[Any] | None) -> Call[Submitted]:
    """Completes a batch that has no key."""
    yield from _fill(calls, batch_id, members, None, 0)
    try:
        successor = (yield from _add_callback(calls, batch_id, callback, {})) if callback else None
    except ApiError:
        with contextlib.suppress(ApiError):  # The first error is the one to report.
            yield from _close(calls, batch_id, len(members))
        raise
    yield from _close(calls, batch_id, len(members))
    return Submitted(batch_id, False, successor)


def _replacement(calls: Calls, batch_id: str) -> Call[dict[str, Any] | None]:
    """Returns the batch that replaces a closed one. It is for a call that has no callback to test the key with."""
    token = ""
    while True:
        jobs, token = yield from calls.page({"labels": {REPLACES_LABEL: batch_id}}, token)
        if jobs or not token:
            return {"job_id": jobs[-1].id, "existing": True, "differs": True} if jobs else None


def requests_of(members: Iterable[JobRequest[Any]], callback: JobRequest[Any] | None) -> list[JobRequest[Any]]:
    """Returns the members, followed by any callback. It reads at most one member more than a batch can have."""
    requests = list(itertools.islice(members, MEMBERS_MAX + 1))
    if len(requests) > MEMBERS_MAX:
        raise ValueError("a batch has at most 100,000 members; use several batches")
    return [*requests, callback] if callback else requests


def _check(members: Sequence[JobRequest[Any]], callback: JobRequest[Any] | None) -> None:
    if any(request and request.fields.get("idempotency_key") for request in (*members, callback)):
        raise ValueError("a member or callback cannot have its own idempotency_key; pass one to submit_batch")
    if callback:
        if (callback.spec.get("unique") or {}).get("key"):
            raise ValueError("a callback cannot have a unique key, because another job could hold it; remove the "
                             "option unique, and use limit_key if callbacks must not overlap")
        to_json(callback.spec)  # An invalid argument must raise before any member runs.


def _recorded(subject: object, submitted: Submitted) -> Submitted:
    """Remembers the ids for a repeated start of the program, and returns `submitted`."""
    repeated_start.record(subject, submitted.batch_id)
    if submitted.callback:
        repeated_start.record((subject,), submitted.callback_job()[0])
    return submitted


def submit(calls: Calls, requests: Sequence[JobRequest[Any]], has_callback: bool, name: str, key: str | None,
           planner_id: str | None, parent: dict[str, Any] | None, *, is_key_derived: bool = False) -> Call[Submitted]:
    """Submits a batch. If `has_callback` is true, the last request is the callback.

    `is_key_derived` is true if `key` identifies the row of an outbox or its content, and is not from the user.
    """
    members, callback = (requests[:-1], requests[-1]) if has_callback else (requests, None)
    _check(members, callback)
    subject = ("batch", name, len(members))
    if repeated_start.is_active():
        return Submitted(repeated_start.recall(subject), True,
                         repeated_start.recall_job((subject,)) if callback else None)
    check_thread([key])
    if planner_id:
        key = f"job {(yield from planners.first_job(calls))} {name}"
    while True:
        submitted, batch_id, difference = yield from _submit(calls, members, callback, name, key, parent)
        if not (difference and planner_id and (yield from planners.has_reported(calls, batch_id))):
            break
        key = f"{key} {batch_id}"
    if difference:  # This comes last, so that the members of the earlier call have their callback in any case.
        if planner_id:
            raise planners.conflict(batch_id, difference)
        if not is_key_derived:
            raise _key_conflict(submitted.batch_id, difference)
        log.warning("an earlier call submitted batch %s with %s, so this call does not change it", batch_id, difference)
    return _recorded(subject, submitted)


def _submit(calls: Calls, members: Sequence[JobRequest[Any]], callback: JobRequest[Any] | None, name: str,
            key: str | None, parent: dict[str, Any] | None) -> Call[tuple[Submitted, str, str]]:
    """Returns the batch, its id before any reopening, and how an earlier call differs from this one, or ""."""
    content = content_digest(members, callback) if parent else ""
    callback = callback and with_parent(callback, parent)
    # The callback's queue is preferred, because the members can differ in a repeated call.
    owner = callback or next(iter(members), None)
    spec = {"batch": {}, "name": name, "queue": owner.spec.get("queue", "") if owner else ""}
    if labels := {CONTENT_LABEL: content} if content else {}:
        spec["labels"] = labels
    batch = yield from _claim(calls, calls.create_batch, with_parent(JobRequest(spec, _derived(key, "")), parent))
    if not key:
        return (yield from _submit_once(calls, batch["job_id"], members, callback)), batch["job_id"], ""
    while True:
        batch_id, resumed = batch["job_id"], batch["existing"]
        fields = _derived(key, batch_id)
        is_same = bool(content) and not batch.get("differs")
        state = yield from _complete(calls, batch_id, members, key, resumed, is_same)
        if state == "closed" and content and not is_same:
            is_same = yield from _has_content(calls, batch_id, content)
        newest_id = (yield from _newest(calls, batch_id)) if resumed else batch_id
        successor: dict[str, Any] | None
        if state == "different":
            replacement = {**spec, "labels": {**labels, REPLACES_LABEL: batch_id}}
            successor = yield from _claim(calls, calls.create_batch,
                                          with_parent(JobRequest(replacement, fields), parent))
        elif callback:
            successor = yield from _add_callback(calls, newest_id, callback, fields)
        else:
            successor = (yield from _replacement(calls, batch_id)) if resumed else None
        difference = ""
        if successor and (state == "different" or successor["existing"]):
            if (job := (yield from calls.get(successor["job_id"]))).raw.get("batch"):
                yield from calls._tolerate("FAILED_PRECONDITION", "/v1/CancelJob", {"job_id": newest_id})
                batch = successor
                continue
            if callback and successor.get("differs") and not is_same:
                difference = "" if (yield from _is_callback(calls, job, callback, fields)) else "another callback"
            successor = {**successor, "job_id": (yield from _newest(calls, successor["job_id"]))}
        if state != "filled" and not is_same and not (yield from _has_members(calls, batch_id, members, key)):
            difference = "other members"
        return Submitted(newest_id, resumed, successor), batch_id, difference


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
    """Waits for the batch, and raises ChronosError if it was never closed."""
    if batch_id == LOCAL_ID:
        return
    # A callback does not wait, so its worker does not warn of a deadlock.
    if not (job := (yield from calls.get(batch_id))).finished:
        job = yield from calls.wait(batch_id, timeout)
    if job.raw.get("batch") and not job.raw["batch"]["closed"]:
        raise ChronosError(f"batch {batch_id} was never closed, so its results may be incomplete "
                           f"({job.error or job.state}); use members() to read those that exist")


def page(calls: Calls, batch_id: str, states: Sequence[State], token: str) -> Call[tuple[list[Member], str]]:
    if batch_id == LOCAL_ID:
        return [m for m in local_members.get() if not states or m.state in states], ""
    response = yield from calls._send("POST", "/v1/ListMembers", to_json({
        "job_id": batch_id, "page_size": 1000, "page_token": token,
        "states": [f"JOB_STATE_{state.upper()}" for state in states]}))
    return [Member(m["position"], m["job_id"], m["state"].removeprefix("JOB_STATE_").lower(), m.get("result"),
                   m["message"], m.get("item")) for m in response["members"]], response["next_page_token"]


class Results:
    """Reads the results of a batch. `decode` converts the result of a named task, if it is given."""

    def __init__(self, calls: Calls, batch_id: str, decode: Callable[[str, Any], Any] | None) -> None:
        self._calls, self._batch_id, self._decode = calls, batch_id, decode
        self._token = ""
        self._tasks: dict[str, str] = {}  # The task of each job that has been read.
        self._created_ms = 0  # The last job that was read on its own was created at this time.
        self.has_more = True

    def next_page(self) -> Call[list[Member]]:
        members, self._token = yield from page(self._calls, self._batch_id, (), self._token)
        self.has_more = bool(self._token)
        for member in members if self._decode and self._batch_id != LOCAL_ID else ():
            if member.result is not None and member.job_id not in self._tasks:
                yield from self._read_task(member.job_id)
        return members

    def _read_task(self, job_id: str) -> Call[None]:
        """A member does not name its task. The jobs of a bulk submit have one creation time, so one list has all."""
        job = yield from self._calls.get(job_id)
        self._tasks[job_id], token = job.task or "", ""
        previous_ms, self._created_ms = self._created_ms, job.raw["created_at_ms"]
        while previous_ms == self._created_ms:
            jobs, token = yield from self._calls.page(
                {"created_after_ms": previous_ms, "created_before_ms": previous_ms + 1, "page_size": 1000}, token)
            self._tasks.update((other.id, other.task or "") for other in jobs)
            if not token:
                break

    def of(self, member: Member) -> Any:
        if member.state != "completed" or member.error:
            raise ChronosError(f"member {member.position} of batch {self._batch_id} has no result "
                               f"({member.error or member.state}); use members() to read the others")
        if not self._decode or member.result is None:
            return member.result
        is_local = self._batch_id == LOCAL_ID
        task = local_tasks.get()[member.position] if is_local else self._tasks[member.job_id]
        return self._decode(task, member.result)


def reopen(calls: Calls, batch_id: str, from_start: bool) -> Call[Submitted]:
    """Retries the batch and the dependents that its failure cancelled. The first of those is the callback."""
    ids = [batch_id, *(yield from _batch_of(calls, batch_id))["cancelled_dependents"]]
    new, *dependents = yield from calls.retry(ids, from_start)
    if isinstance(new, ApiError):
        raise new
    for i, result in enumerate(dependents):
        if isinstance(result, ApiError):
            dependents[i] = _explained(result, f"batch {batch_id} was reopened as {new['job_id']}, but its dependent "
                                       f"{ids[i + 1]} was not retried")
            log.warning("%s", dependents[i])
    return Submitted(new["job_id"], new["existing"], next(iter(dependents), None))
