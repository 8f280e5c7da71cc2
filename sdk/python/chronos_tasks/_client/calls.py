"""The logic of every client call, without I/O.

A call is a generator. It yields a Request to send, a number of seconds to sleep, a Watch, a Follow or a LocalStep.
For a Request, it receives the Response, the OSError, or None if it has waited for a connection and must yield a new
Request.

Client and AsyncClient run the same generators. Every request here is safe to repeat.
The timeout applies to each request of a bulk submit, and of a call that stores schedules.
The requests of any other call share one deadline.
"""
from __future__ import annotations

import contextlib
import math
import random
import secrets
import time
from collections.abc import Awaitable, Callable, Container, Generator, Iterable, Iterator, Mapping, Sequence
from datetime import date
from typing import Any, NamedTuple, TypeVar, Union

from .._common import repeated_start
from .._common.approvals import ApprovalInfo, parse_approval
from .._common.errors import (ApiError, BatchTypeError, BatchValueError, ChronosError, JobCancelled, JobFailed,
                              ResultUnusable, Unavailable, WaitTimeout)
from .._common.http import (BODY_WEIGHT, Endpoints, Request, Response, Unreachable, connection_error, fits_one_body,
                            is_transient, weight)
from .._common.jobs import (AUTO_KEY_PREFIX, BULK_KEY_PREFIX, JobInfo, JobRequest, State, WaitReason, awaited_key,
                            parse_job, strings, task_name, to_json, unique_key)
from .._common.log import WarnOnce, log
from .._common.release import required, with_upgrade_advice, without_parents
from .._common.runs import RunInfo, parse_run, run_of_job
from .._handler import paged
from .._handler.context import Final, current


class LocalStep(NamedTuple):
    """The attempt of a task that testing.eager() runs, for the blocking client and for the asyncio client."""

    run: Callable[[], None]
    run_async: Callable[[], Awaitable[None]]


class Watch:
    """Precedes a request that would wait on the node. The call receives NoConnection if it must use Follow instead."""


class Follow(NamedTuple):
    """Holds the call until a job that was unfinished at the log index must be read again."""

    job_id: str
    log_index: int
    seconds: float  # The call is held for at most this long.


class NoConnection(TimeoutError):
    """The other calls of an AsyncClient have occupied its connections."""


T = TypeVar("T")
Call = Generator[Union[Request, float, Watch, Follow, LocalStep], Union[Response, OSError, None], T]
Params = Mapping[str, Union[str, int, bool, date]]
TraceHook = Callable[[dict[str, str]], object]

TRY_TIMEOUT = 6.0  # A node responds within its commit timeout, which is 5 seconds by default.
WAIT_MAX = 10.0
WAIT_SLACK = 1.0  # After the timeout of a wait, the last response has this long to arrive.
EXPLAIN_AFTER = 3.0  # If an awaited job is still pending after this time, the client checks that it has a worker.
BULK_JOBS = 1000
INPUT_BYTES = 256 << 10
STEP_RESULTS_BYTES = 256 << 20  # The paged results of one step are kept in memory up to this size.
# A database can store JSON with a lone surrogate or with deep nesting, and encoding it again raises these errors.
STORED_JSON_ERRORS = (UnicodeEncodeError, RecursionError)
CANCEL_LIST_MAX = 1000  # The limit of CancelJobListRequest.job_ids.
_BULK_PATH = "/v1/jobs/batch"
_NO_CONNECTION = "no-connection"
_CODES = ("OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED "
          "RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS "
          "UNAUTHENTICATED").split()


def backoff(failures: int, nodes: int) -> float:
    """Returns the delay in seconds before the next try. The first try of each node is immediate."""
    return 0.0 if failures < nodes else random.uniform(0.5, 1) * min(0.02 * 1.5 ** min(failures - nodes, 20), 1.0)


def _parts(items: Sequence[bytes], count_max: int = BULK_JOBS) -> Iterator[range]:
    if 0 < len(items) <= count_max and fits_one_body(items):
        yield range(len(items))
        return
    start = total = 0
    for i, item in enumerate(items):
        size = weight(item)
        if i > start and (i - start == count_max or total + size > BODY_WEIGHT):
            yield range(start, i)
            start, total = i, 0
        total += size
    if items:
        yield range(start, len(items))


def _with_key(error: ApiError, key: str) -> ApiError:
    if isinstance(error, Unavailable):
        error = Unavailable(error.code, error.message, error.reason)
        error.idempotency_key = key
    return error


def _check_input_size(request: JobRequest[Any]) -> None:
    """Raises ApiError if the input of a task exceeds the limit."""
    task = request.spec.get("task")
    if isinstance(task, dict) and (size := len(to_json(task.get("input")))) > INPUT_BYTES:
        raise ApiError("INVALID_ARGUMENT", f"spec.task.input has {size} bytes, and the limit is 256 KiB; store it "
                       "elsewhere and pass a reference")


def _encode(request: JobRequest[Any], key: str, trace: dict[str, str]) -> bytes:
    """Returns the SubmitJobRequest. Raises ApiError for an input that could make a node drop the connection."""
    fields = request.fields if "traceparent" in request.fields else trace
    if "parent" in request.fields:
        fields = {**fields, "parent": request.fields["parent"]}
    body = to_json({**fields, "spec": request.spec, "idempotency_key": key})
    if len(body) > BODY_WEIGHT:
        _check_input_size(request)
    return body


def _outcome(result: dict[str, Any]) -> dict[str, Any] | ApiError:
    if result.get("code"):
        return error_of(result)
    result.setdefault("existing", False)  # A minimal response omits it.
    return result


def error_of(result: Mapping[str, Any]) -> ApiError:
    """Returns the error of one item of a bulk call."""
    code = _CODES[result["code"]]
    error = ApiError(code, with_upgrade_advice(result["message"]), result.get("reason", ""))
    error.retry_after = result.get("retry_after_ms", 0) / 1000
    error.holder_id = result.get("holder_id", "")
    error.existing_job_id = result.get("existing_job_id", "")
    return error


def is_full(result: object) -> bool:
    return isinstance(result, ApiError) and result.reason == "queue-full"


def uses_positions(request: JobRequest[Any]) -> bool:
    after = request.spec.get("after")
    return isinstance(after, (list, tuple)) and any(str(job).startswith("#") for job in after)


def param_text(value: object) -> object:
    """Returns a boolean, an integer or a date as the string that its type of parameter requires."""
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(int(value)) if isinstance(value, int) else value.isoformat() if isinstance(value, date) else value


@contextlib.contextmanager
def _waiting() -> Iterator[None]:
    """Notifies the worker while a handler waits for another job."""
    if job := current.get(None):
        job._notify("waiting", 1)
    try:
        yield
    finally:
        if job:
            job._notify("waiting", -1)


def _new_key() -> str:
    return AUTO_KEY_PREFIX + secrets.token_urlsafe(12)


def _keys(requests: Sequence[JobRequest[Any]]) -> list[str]:
    prefix = _new_key()  # The cluster stores the keys that differ only after the slash in one record.
    return [r.fields.get("idempotency_key") or f"{prefix}{i // BULK_JOBS}/{i % BULK_JOBS}"
            for i, r in enumerate(requests)]


def check_thread(keys: Iterable[str | None]) -> None:
    """Rejects a submit that each process of a worker would make. `keys` are its idempotency keys."""
    if not current.get(None) and not all(keys):
        repeated_start.check_thread()


def result_of(job: JobInfo, decode: Callable[[Any], Any] | None) -> Any:
    if job.state == "failed":
        raise JobFailed(job)
    if job.state == "cancelled":
        raise JobCancelled(job)
    if job.raw.get("result_error"):
        raise ResultUnusable(job)
    return decode(job.result) if decode else job.result


def list_filter(queue: str, task: str, states: Iterable[State], labels: Mapping[str, str] | None,
                schedule: str, waiting: Iterable[WaitReason]) -> dict[str, Any]:
    reasons = [f"WAIT_REASON_{reason.upper()}" for reason in waiting]
    return {"queue": queue, "task": task, "states": [f"JOB_STATE_{state.upper()}" for state in states],
            "labels": dict(labels or {}), "schedule": schedule, "page_size": 500, "waiting": reasons}


class Calls:
    recorder: object = None  # The testing helpers set this to the object that replaces the cluster.

    def __init__(self, endpoints: Endpoints, timeout: float, trace: TraceHook | None) -> None:
        self._endpoints = endpoints
        self._timeout = timeout
        self._trace = trace
        self._warn_once = WarnOnce()
        self._read_at = -math.inf  # A wait has last received its job at this time.
        self._explain_at: dict[str, float] = {}  # For each task, one of the waits that use Follow checks for a worker.
        self._level = 0  # The cluster is known to have reached this feature level.

    def has_level(self, level: int) -> Call[bool]:
        """Returns True if the cluster has reached a feature level."""
        if self._level < level:
            self._level = (yield from self._send("GET", "/v1/cluster"))["feature_level"]
        return self._level >= level

    def _log_warnings(self, request: JobRequest[Any], warnings: Iterable[str]) -> None:
        name, key = task_name(request.spec), unique_key(request)
        subject = (f"task {name}" if name else "a job") + (f" with the unique key {key}" if key else "")
        for warning in warnings:
            self._warn_once(name, warning, f"submit of {subject}: {warning}")

    def _deadline(self) -> float:
        return time.monotonic() + self._timeout

    def _send(self, method: str, path: str, body: bytes = b"", wait: float = 0,
              limit: float = math.inf) -> Call[dict[str, Any]]:
        """Repeats a request until it succeeds, is rejected or times out, at the latest at the time `limit`.

        The node may hold the request for `wait` seconds.
        """
        repeated_start.check_request(path, body)
        deadline = min(self._deadline() + wait, limit)
        per_try = min(TRY_TIMEOUT, max(self._timeout / len(self._endpoints.nodes), 1.0)) + wait
        failures, last_response, has_waited = 0, "", False
        while True:
            node, credentials = self._endpoints.current, self._endpoints.credentials()
            timeout = max(min(deadline - time.monotonic(), per_try), 0.001)
            if (response := (yield Request(node, method, path, body, timeout, path == _BULK_PATH, deadline))) is None:
                has_waited = True
                continue
            if isinstance(response, NoConnection) or (
                    has_waited and isinstance(response, TimeoutError) and timeout < per_try):
                suffix = f"; the last response was: {last_response}" if last_response else ""
                raise Unavailable("UNAVAILABLE", "the call timed out, after the client's other calls had occupied all "
                                  f"its connections to {node.authority}{suffix}", _NO_CONNECTION)
            failures += 1
            delay = backoff(failures, len(self._endpoints.nodes))
            try:
                if isinstance(response, OSError):
                    raise connection_error(node, response)
                if not (unlinked := without_parents(body, value := response.value(node))):
                    return value
                body = unlinked
                continue
            except ApiError as error:
                if unlinked := without_parents(body, {"message": error.message}):
                    body = unlinked
                    continue
                rotated = error.code == "UNAUTHENTICATED" and credentials != self._endpoints.credentials()
                if not (is_transient(error) or rotated) or error.reason == "queue-full":
                    if advice := self._endpoints.advice(error):
                        raise ApiError(error.code, error.message + advice, error.reason) from None
                    raise
                if error.reason == "busy":
                    delay = max(delay, error.retry_after or 0.1)
                else:
                    self._endpoints.failed(node)
                if not isinstance(error, Unreachable):
                    last_response = error.message
                if time.monotonic() + delay >= deadline:
                    message = error.message + self._endpoints.advice(error)
                    if last_response and isinstance(error, Unreachable):  # It can name the cause of the outage.
                        message += f"; the last response was: {last_response}"
                    raise Unavailable("UNAVAILABLE", message, error.reason) from None
            yield delay

    def _trace_context(self) -> dict[str, str]:
        """Returns the caller's trace context: that of the hook, or else that of the running job."""
        carrier: dict[str, str] = {}
        if not (self._trace or current.get(None)):
            return carrier
        if self._trace:
            self._trace(carrier)
            if carrier.keys() - {"traceparent", "tracestate", "baggage"} and "traceparent" not in carrier:
                self._warn_once("", "trace", "the trace function sets no traceparent, which is the only format that "
                                "Chronos carries; use chronos_tasks.opentelemetry, which works with any propagator")
        if "traceparent" not in carrier and (job := current.get(None)):
            carrier = {"traceparent": job.traceparent, "tracestate": job.tracestate}
        return {name: carrier[name] for name in ("traceparent", "tracestate") if carrier.get(name)}

    def submit(self, request: JobRequest[Any]) -> Call[dict[str, Any]]:
        if repeated_start.is_active():
            return repeated_start.recall_job(request.spec)
        deadline = self._deadline()
        key, body = self.prepare(request, f"{_new_key()}0/0")
        return self.accepted(request, (yield from self.post_job(key, body, deadline)))

    def prepare(self, request: JobRequest[Any], automatic_key: str) -> tuple[str, bytes]:
        """Returns the idempotency key and the SubmitJobRequest of one job. It must run in the caller's context."""
        check_thread((own_key := request.fields.get("idempotency_key"),))
        key = own_key or automatic_key
        return key, _encode(request, key, self._trace_context())

    def post_job(self, key: str, body: bytes, deadline: float) -> Call[dict[str, Any]]:
        try:
            return (yield from self._send("POST", "/v1/jobs", body, limit=deadline))
        except ApiError as error:
            raise _with_key(error, key) from None

    def accepted(self, request: JobRequest[Any], response: dict[str, Any]) -> dict[str, Any]:
        """Logs the warnings of one job and remembers its id. Returns the response."""
        if response.get("warnings"):
            self._log_warnings(request, response["warnings"])
        repeated_start.record(request.spec, response["job_id"])
        return response

    def submit_many(self, requests: Sequence[JobRequest[Any]], ordered: bool = False,
                    partial: bool = True) -> Call[list[dict[str, Any] | ApiError]]:
        """Returns the outcome of each job. If `ordered` is true, no request follows one that met a full queue.

        If `partial` is false and a request is not JSON, this sends nothing and raises BatchError. Requests that may
        come from an outbox are exempt, because one row would block all others. Their keys make a repetition safe.
        """
        if repeated_start.is_active():
            return [repeated_start.recall_job(request.spec) for request in requests]
        check_thread(request.fields.get("idempotency_key") for request in requests)
        ordered = ordered or any(map(awaited_key, requests))  # A later job must not overtake a rejected one.
        keys, trace = _keys(requests), self._trace_context()
        results: dict[int, dict[str, Any] | ApiError] = {}
        items = []
        unencodable: Exception | None = None
        has_keys = all((key := request.fields.get("idempotency_key")) and not key.startswith(BULK_KEY_PREFIX)
                       for request in requests)
        for i, request in enumerate(requests):
            try:
                items.append(_encode(request, keys[i], trace))
            except (ApiError, TypeError, ValueError, RecursionError) as error:
                if isinstance(error, ApiError):
                    results[i] = error
                else:
                    results[i] = rejection = ApiError("INVALID_ARGUMENT", f"the request is not JSON: {error}")
                    if has_keys and isinstance(error, STORED_JSON_ERRORS):
                        rejection.__cause__ = error
                    else:
                        unencodable = unencodable or error
                items.append(b"{}")  # The node rejects this placeholder, which keeps the positions of the others.
        if unencodable and not partial:
            unsent = ApiError("ABORTED", "the job was not sent, because another request is not JSON; correct that "
                              "request, or pass partial=True", "not-sent")
            kind = BatchTypeError if isinstance(unencodable, TypeError) else BatchValueError
            raise kind([results.get(i, unsent) for i in range(len(items))]) from unencodable
        parts, divisible = list(_parts(items))[::-1], not any(map(uses_positions, requests))
        if len(parts) > 1 and not divisible:
            raise ValueError('jobs that depend on positions such as "#0" must fit in one call: 1,000 jobs and 1 MiB')
        while parts:
            part = parts.pop()
            try:
                outcomes = yield from self._send_bulk(items[part.start:part.stop], divisible)
            except ApiError as error:
                outcomes = [_with_key(error, key) for key in keys[part.start:]]
                parts.clear()
            if outcomes is None:
                parts += part[len(part) // 2:], part[:len(part) // 2]
            elif ordered and parts and (full := next(filter(is_full, outcomes), None)):
                outcomes += [full] * (len(items) - part.stop)
                parts.clear()
            for i, outcome in enumerate(outcomes or (), part.start):
                results.setdefault(i, outcome)
                if isinstance(outcome, dict) and outcome.get("warnings"):
                    self._log_warnings(requests[i], outcome["warnings"])
        for i, request in enumerate(requests[:repeated_start.capacity()]):
            if isinstance(outcome := results[i], dict):
                repeated_start.record(request.spec, outcome["job_id"])
        return [results[i] for i in range(len(items))]

    def _send_bulk(self, items: list[bytes], divisible: bool,
                   keys_in_any_scope: bool = False) -> Call[list[dict[str, Any] | ApiError] | None]:
        """Returns the outcome of each job, or None if the list must be divided to find the job that was rejected.

        A node rejects a whole body that it cannot parse. Raises ApiError for an error that no other request would
        avoid.
        """
        try:
            return (yield from self.post_bulk(items, keys_in_any_scope))
        except ApiError as error:
            if error.code not in ("INVALID_ARGUMENT", "RESOURCE_EXHAUSTED") or error.reason == "guessing" or (
                    not divisible):
                raise
            return [error] if len(items) == 1 else None

    def post_bulk(self, items: list[bytes], keys_in_any_scope: bool = False,
                  limit: float = math.inf) -> Call[list[dict[str, Any] | ApiError]]:
        """Sends one bulk submit, and returns the outcome of each job."""
        body = b'{%b"jobs":[%b]}' % (b'"keys_in_any_scope":true,' * keys_in_any_scope, b",".join(items))
        response = yield from self._send("POST", _BULK_PATH, body, limit=limit)
        return list(map(_outcome, response["results"]))

    def _tolerate(self, code: str, path: str, request: object,
                  deadline: float = math.inf) -> Call[dict[str, Any] | None]:
        """Sends a request, and returns None if it fails with this code."""
        try:
            return (yield from self._send("POST", path, to_json(request), limit=deadline))
        except ApiError as error:
            if error.code != code:
                raise
        return None

    def get(self, job_id: str) -> Call[JobInfo]:
        return parse_job((yield from self._send("POST", "/v1/GetJob", to_json({"job_id": job_id})))["job"])

    def wait(self, job_id: str, timeout: float | None, first_step: bool = False) -> Call[JobInfo]:
        options: dict[str, Any] = {"first_step": True} if first_step else {}
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        explain_at = time.monotonic() + EXPLAIN_AFTER
        with _waiting():
            while True:
                may_wait = not (yield Watch())
                now = time.monotonic()
                wait = max(min(min(deadline, explain_at) - now, WAIT_MAX), 0.001) if may_wait else 0
                is_explained = now + wait >= explain_at - 0.001
                limit, step = max(deadline, now) + WAIT_SLACK, None
                try:
                    if may_wait:
                        job = yield from self._await_job(job_id, options, wait, limit)
                    else:
                        job, step = yield from self._read_job(job_id, first_step, limit)
                except Unavailable as error:
                    if error.reason != _NO_CONNECTION or (now := time.monotonic()) < deadline:
                        raise
                    # The job may have finished long ago, so the wait keeps trying while other waits make progress.
                    if now < min(self._read_at + WAIT_SLACK, deadline + self._timeout):
                        continue
                    break
                self._read_at = now = time.monotonic()
                if job.finished and not step:
                    return job
                job_id = job.id  # The node follows replacements, and keeps a replaced job only for an hour.
                why, situation = "", ""
                if job.state == "pending" and (now >= deadline or is_explained):
                    why, situation = yield from self._why(job_id, limit)
                if now >= deadline:
                    state = "running" if job.finished else job.state  # Only the first step of a run has finished.
                    raise WaitTimeout(f"job {job_id} is still {state} after {timeout} seconds{why}")
                if situation == "SITUATION_NO_WORKER":
                    self._warn_once(job.task or "", situation, f"still waiting for job {job_id}{why}")
                if is_explained or (step and not self._claim_explanation(job.task or "", explain_at)):
                    explain_at = math.inf
                if step:
                    yield Follow(*step, min(deadline, explain_at) - time.monotonic())
        raise WaitTimeout(f"job {job_id} could not be read within {timeout} seconds, because the client's other calls "
                          "occupied all its connections")

    def _await_job(self, job_id: str, options: dict[str, Any], wait: float, limit: float) -> Call[JobInfo]:
        path, body = f"/v1/GetJob?wait={math.ceil(wait * 1000)}ms", to_json({"job_id": job_id, **options})
        return parse_job((yield from self._send("POST", path, body, wait, limit))["job"])

    def _read_job(self, job_id: str, first_step: bool, limit: float) -> Call[tuple[JobInfo, tuple[str, int] | None]]:
        """Returns the job and, unless the wait is over, the id of the job to follow and the log index of the read.

        Even the shortest wait would occupy the connection until the node's next tick.
        """
        while True:
            body = to_json({"job_id": job_id, "follow_replacements": True})
            response = yield from self._send("POST", "/v1/GetJob", body, limit=limit)
            if not (job := parse_job(response["job"])).replaced_by:
                break
            job_id = job.replaced_by
        if job.finished and job.raw.get("run_id") == job.id and not first_step:
            for step in reversed((yield from self.run("GetRun", job.id, limit)).steps.values()):
                if step.state in ("pending", "running"):
                    return job, (step.job_id, response["index"])
            job = yield from self._await_job(job.id, {}, 0.001, limit)  # Only a wait reports the whole run.
        return job, None if job.finished else (job.id, response["index"])

    def _claim_explanation(self, task: str, at: float) -> bool:
        """Returns True if no other wait is about to check that the task has a worker."""
        if at < math.inf and self._explain_at.get(task, 0) < time.monotonic():
            self._explain_at[task] = at
        return self._explain_at.get(task) == at

    def _why(self, job_id: str, limit: float) -> Call[tuple[str, str]]:
        """Returns the cluster's explanation of a job as the suffix of a message, and its Situation. Both can be ""."""
        try:
            why = yield from self._send("POST", "/v1/Explain", to_json({"job_id": job_id}), limit=limit)
        except ApiError:
            return "", ""
        return ": " + ". ".join([why["headline"], *why["details"]]), why.get("situation", "")

    def input_tasks(self, job_id: str, run_id: str, keys: Container[str]) -> Call[dict[str, str]]:
        """Returns the task that produced each of a job's inputs. That of a step with for_each has the suffix "[]"."""
        if run_id:
            steps = (yield from self.run("GetRun", run_id)).steps
            upstream = [(step.job_id, name) for name, step in steps.items() if name in keys]
        else:
            upstream = [(other, "") for other in (yield from self.get(job_id)).raw["after"]]
        tasks = {}
        for other, step in upstream:
            if found := (yield from self._tolerate("NOT_FOUND", "/v1/GetJob", {"job_id": other})):
                job = found["job"]
                key = step or (job["id"] if job["id"] in keys else job.get("step") or job["spec"].get("name", ""))
                tasks[key] = task_name(job["spec"]) + ("[]" if job.get("batch") else "")
        return tasks

    def paged_results(self, assignment: paged.Assignment, incomplete: bool) -> Call[None]:
        """Adds the results of the completed or the incomplete upstream steps that an assignment only names."""
        for step in paged.unread(assignment, incomplete):
            try:
                paged.store(assignment, step, (yield from self._step_results(assignment, step)))
            except (ChronosError, Final) as error:  # It matters only if the handler uses the results.
                paged.store(assignment, step, paged.Unreadable(error))

    def _step_results(self, assignment: paged.Assignment, step: dict[str, Any]) -> Call[list[Any]]:
        request = {"cursor": assignment["cursor"], "attempt": assignment["attempt"], "job_id": step["job_id"]}
        results: list[Any] = []
        size = 0
        while len(results) < step["total"]:
            body = to_json({**request, "position": len(results)})
            page = (yield from self._send("POST", "/v1/workers/results", body))["results"]
            if (size := size + len(to_json(page))) > STEP_RESULTS_BYTES:
                raise Final(f"the results of the step {step['name']} exceed 256 MiB, so they are not kept in memory; "
                            f"iterate over client.batch({step['job_id']!r}).members() instead")
            results += page
        return results

    def cancel(self, job_id: str) -> Call[JobInfo]:
        return parse_job((yield from self._send("POST", "/v1/CancelJob", to_json({"job_id": job_id})))["job"])

    def cancel_many(self, job_ids: Iterable[str]) -> Call[list[str]]:
        if isinstance(job_ids, str):
            raise TypeError("job_ids must be a list of ids, not one string")
        ids = sorted(set(job_ids), reverse=True)  # A job waits only for jobs with smaller ids.
        cancelled: set[str] = set()
        for start in range(0, len(ids), CANCEL_LIST_MAX):
            part = ids[start:start + CANCEL_LIST_MAX]
            response = yield from self._send("POST", "/v1/CancelJobList", to_json({"job_ids": part}))
            cancelled.update(response["pending_job_ids"], response["running_job_ids"])
            for job_id in part:  # This finds the jobs that were cancelled before.
                if job_id not in cancelled and (yield from self._try_cancel(job_id)):
                    cancelled.add(job_id)
        return sorted(cancelled)

    def _try_cancel(self, job_id: str) -> Call[bool]:
        try:
            yield from self.cancel(job_id)
        except ApiError as error:
            if error.code not in ("NOT_FOUND", "FAILED_PRECONDITION"):
                raise
            return False
        return True

    def run_now(self, job_id: str) -> Call[None]:
        yield from self._send("POST", "/v1/RunJobsNow", to_json({"job_id": job_id, "idempotency_key": _new_key()}))

    def demand(self, queue: str) -> Call[int]:
        found = (yield from self._send("POST", "/v1/GetQueue", to_json({"name": queue})))["queue"]
        return int(required(found, "demand"))

    def retry(self, job_ids: Sequence[str], from_start: bool) -> Call[list[dict[str, Any] | ApiError]]:
        request = {"job_ids": job_ids, "from_start": from_start}
        response = yield from self._send("POST", "/v1/RetryJobs", to_json(request))
        for warning in response.get("warnings", ()):
            log.warning("retry of job %s: %s", job_ids[0], warning)
        return list(map(_outcome, response["results"]))

    def retry_one(self, job_id: str, from_start: bool) -> Call[dict[str, Any]]:
        result, = yield from self.retry([job_id], from_start)
        if isinstance(result, ApiError):
            raise result
        return result

    def create_batch(self, request: JobRequest[Any]) -> Call[dict[str, Any]]:
        return self.submit(request)

    def close_batch(self, batch_id: str) -> Call[int]:
        """Returns the number of members."""
        response = yield from self._send("POST", "/v1/CloseBatch", to_json({"job_id": batch_id}))
        return int(response["job"]["batch"]["total"])

    def page(self, filters: dict[str, Any], token: str) -> Call[tuple[list[JobInfo], str]]:
        response = yield from self._send("POST", "/v1/ListJobs", to_json({**filters, "page_token": token}))
        return [parse_job(job) for job in response["jobs"]], response["next_page_token"]

    def trigger(self, name: str, params: Params | None, ignore_overlap: bool, key: str | None,
                run_dependents: bool | None) -> Call[str]:
        check_thread([key])
        key = key or _new_key()
        env = {param: param_text(value) for param, value in dict(params or {}).items()}
        choice = {} if run_dependents is None else {"run_dependents" if run_dependents else "skip_dependents": True}
        body = to_json({"name": name, "env": env, "ignore_overlap": ignore_overlap, "idempotency_key": key, **choice})
        if repeated_start.is_active():
            return repeated_start.recall((name, env))
        try:
            outcome = (yield from self._send("POST", "/v1/TriggerSchedule", body))["outcome"]
        except ApiError as error:
            raise _with_key(error, key) from None
        if outcome["waiting"]:
            raise ApiError("FAILED_PRECONDITION", f"the run of {name} is buffered and starts after the open run "
                           f"{outcome['job_id']}; it has no id yet", "buffered")
        if not outcome["fired"]:  # a node of the previous release does not fail the call
            raise ApiError("FAILED_PRECONDITION", f"the run of {name} was skipped ({outcome['reason']}); to start it "
                           "while another run is open, pass ignore_overlap=True", "skipped")
        repeated_start.record((name, env), run_id := str(outcome["run_id"] or outcome["job_id"]))
        return run_id

    def run(self, method: str, run_id: str, limit: float = math.inf, **fields: Any) -> Call[RunInfo]:
        try:
            response = yield from self._send("POST", f"/v1/{method}", to_json(dict(fields, id=run_id)), limit=limit)
        except ApiError as error:
            if error.code != "FAILED_PRECONDITION" or method == "RerunWorkflow":
                raise
            if not (job := (yield from self.get(run_id))).raw["schedule"] or job.raw.get("step"):
                raise
            return run_of_job((yield from self.cancel(run_id)) if method == "CancelRun" else job)
        for warning in response.get("warnings", ()):
            log.warning("rerun of %s: %s", run_id, warning)
        return parse_run(response["run"])

    def rerun(self, run_id: str, current: bool, steps: Sequence[str], ignore_overlap: bool,
              skip_dependents: bool) -> Call[RunInfo]:
        options = {"skip_dependents": True} if skip_dependents else {}
        return self.run("RerunWorkflow", run_id, math.inf, current_definition=current, ignore_overlap=ignore_overlap,
                        **{"from": strings(steps)}, **options)

    def approvals(self, schedule: str, token: str) -> Call[tuple[list[ApprovalInfo], str]]:
        page = yield from self._send("POST", "/v1/ListApprovals", to_json({"schedule": schedule, "page_token": token}))
        return list(map(parse_approval, page["approvals"])), page["next_page_token"]

    def decide(self, method: str, run_id: str, step: str, reason: str, value: object = None) -> Call[ApprovalInfo]:
        request: dict[str, object] = {"id": run_id, "step": step, "reason": reason}
        if value is not None:
            request["value"] = value
        body = to_json(request, "the value of an approval must be plain JSON")
        return parse_approval((yield from self._send("POST", f"/v1/{method}", body))["approval"])

    def wait_for_run(self, run_id: str, timeout: float | None) -> Call[RunInfo]:
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while not (run := (yield from self.run("GetRun", run_id, deadline + WAIT_SLACK))).finished:
            unfinished = [step.job_id for step in run.steps.values() if step.state in ("pending", "running")]
            if time.monotonic() >= deadline:
                raise WaitTimeout(f"run {run_id} is still {run.state} after {timeout} seconds")
            with contextlib.suppress(WaitTimeout):
                yield from self.wait(unfinished[-1], deadline - time.monotonic())
        return run
