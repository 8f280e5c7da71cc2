"""The logic of every client call, without I/O.

A call is a generator. It yields a Request to send or a number of seconds to sleep, and receives the
Response or the OSError. Client and AsyncClient run the same generators. Every request here is safe
to repeat.
"""
from __future__ import annotations

import contextlib
import logging
import math
import random
import secrets
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeVar, Union

from ._errors import ApiError, JobCancelled, JobFailed, ResultUnusable, Unavailable, WaitTimeout
from ._handler import current
from ._http import BATCH_WEIGHT, Endpoints, Request, Response, connection_error, is_transient, weight
from ._jobs import JobInfo, JobRequest, State, parse_job, to_json
from ._runs import RunInfo, Step, parse_run

T = TypeVar("T")
Call = Generator[Union[Request, float], Union[Response, OSError, None], T]
TraceHook = Callable[[dict[str, str]], object]

TRY_TIMEOUT = 6.0  # A node responds within its commit timeout, which is 5 seconds by default.
WAIT_MAX = 10.0
BATCH_JOBS = 1000
_CODES = ("OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED "
          "RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS "
          "UNAUTHENTICATED").split()

log = logging.getLogger("chronos_tasks")


def backoff(failures: int, nodes: int) -> float:
    """Returns the delay in seconds before the next try. The first try of each node is immediate."""
    return 0.0 if failures < nodes else random.uniform(0.5, 1) * min(0.02 * 1.5 ** min(failures - nodes, 20), 1.0)


def _batches(items: Sequence[bytes]) -> Iterator[range]:
    start = total = 0
    for i, item in enumerate(items):
        size = weight(item)
        if i > start and (i - start == BATCH_JOBS or total + size > BATCH_WEIGHT):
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


def _check_request(request: object) -> None:
    if not isinstance(request, JobRequest):
        raise TypeError(f"expected a JobRequest, but got {type(request).__name__}; use task.request(...)")


def _scheduled_spec(job: JobRequest[Any]) -> dict[str, Any]:
    _check_request(job)
    if job.fields:
        raise ValueError(f"the job of a schedule cannot have the option {next(iter(job.fields))}")
    return job.spec


def _step_fields(step: Step) -> dict[str, Any]:
    if not isinstance(step, Step):
        raise TypeError(f"expected a Step, but got {type(step).__name__}; use Step(name, task.request(...))")
    fields = {"name": step.name, "job": _scheduled_spec(step.job), "after": _strings(step.after),
              "when": f"DEPENDENCY_RULE_{step.when.upper()}"}
    return {**fields, "run_if_cancelled": True} if step.run_if_cancelled else fields  # Older nodes reject the field.


def _strings(value: str | Sequence[str]) -> list[str]:
    return [value] if isinstance(value, str) else list(value)


def _new_key() -> str:
    return "~auto:" + secrets.token_urlsafe(12)  # Such a key does not exempt its job from retention.


def result_of(job: JobInfo) -> Any:
    if job.state == "failed":
        raise JobFailed(job)
    if job.state == "cancelled":
        raise JobCancelled(job)
    if job.raw.get("result_error"):
        raise ResultUnusable(job)
    return job.result


def list_filter(queue: str, task: str, states: Iterable[State], labels: Mapping[str, str] | None,
                schedule: str) -> dict[str, Any]:
    return {"queue": queue, "task": task, "states": [f"JOB_STATE_{state.upper()}" for state in states],
            "labels": dict(labels or {}), "schedule": schedule, "page_size": 500}


class Calls:
    def __init__(self, endpoints: Endpoints, timeout: float, trace: TraceHook | None) -> None:
        self._endpoints = endpoints
        self._timeout = timeout
        self._trace = trace

    def _send(self, method: str, path: str, body: bytes = b"", wait: float = 0,
              limit: float = math.inf) -> Call[dict[str, Any]]:
        """Repeats a request until it succeeds, is rejected or times out. The node may hold it for `wait` seconds."""
        deadline = time.monotonic() + min(self._timeout + wait, limit)
        per_try = min(TRY_TIMEOUT, max(self._timeout / len(self._endpoints.nodes), 1.0)) + wait
        failures = 0
        while True:
            node = self._endpoints.current
            response = yield Request(node, method, path, body, max(min(deadline - time.monotonic(), per_try), 0.001))
            assert response is not None
            failures += 1
            delay = backoff(failures, len(self._endpoints.nodes))
            try:
                if isinstance(response, OSError):
                    raise connection_error(node, response)
                return response.value(node)
            except ApiError as error:
                if not is_transient(error) or error.reason == "queue-full":
                    raise
                if error.reason == "busy" and isinstance(response, Response):
                    hint = response.headers.get("retry-after", "")
                    delay = max(delay, float(hint) if hint.isdigit() else 0.1)
                else:
                    self._endpoints.failed(node)
                if time.monotonic() + delay >= deadline:
                    raise Unavailable("UNAVAILABLE", error.message, error.reason) from None
            yield delay

    def _trace_context(self) -> dict[str, str]:
        """Returns the caller's trace context: that of the hook, or else that of the running job."""
        carrier: dict[str, str] = {}
        if self._trace:
            self._trace(carrier)
        if "traceparent" not in carrier and (job := current.get(None)):
            carrier = {"traceparent": job.traceparent, "tracestate": job.tracestate}
        return {name: carrier[name] for name in ("traceparent", "tracestate") if carrier.get(name)}

    def _encode(self, requests: Sequence[JobRequest[Any]]) -> tuple[list[bytes], list[str]]:
        """Returns the SubmitJobRequest and the idempotency key of each job."""
        for request in requests:
            _check_request(request)
        trace = self._trace_context()
        prefix = _new_key()  # The cluster stores the keys that differ only after the slash in one record.
        keys = [r.fields.get("idempotency_key") or f"{prefix}{i // BATCH_JOBS}/{i % BATCH_JOBS}"
                for i, r in enumerate(requests)]
        fields = (r.fields if "traceparent" in r.fields else trace for r in requests)
        return [to_json({**f, "spec": r.spec, "idempotency_key": k}) for r, f, k in zip(requests, fields, keys)], keys

    def submit(self, request: JobRequest[Any]) -> Call[dict[str, Any]]:
        (body,), (key,) = self._encode([request])
        try:
            return (yield from self._send("POST", "/v1/jobs", body))
        except ApiError as error:
            raise _with_key(error, key) from None

    def submit_many(self, requests: Sequence[JobRequest[Any]]) -> Call[list[dict[str, Any] | ApiError]]:
        items, keys = self._encode(requests)
        batches = list(_batches(items))
        if len(batches) > 1 and any(job.startswith("#") for r in requests for job in r.spec.get("after", ())):
            raise ValueError('jobs that depend on positions such as "#0" must fit in one call: 1,000 jobs and 1 MiB')
        results: list[dict[str, Any] | ApiError] = []
        for batch in batches:
            body = b'{"jobs":[%b]}' % b",".join(items[batch.start:batch.stop])
            try:
                response = yield from self._send("POST", "/v1/jobs/batch", body)
            except ApiError as error:
                return results + [_with_key(error, key) for key in keys[batch.start:]]
            results += [ApiError(_CODES[r["code"]], r["message"]) if r["code"] else r for r in response["results"]]
        return results

    def get(self, job_id: str) -> Call[JobInfo]:
        return parse_job((yield from self._send("POST", "/v1/GetJob", to_json({"job_id": job_id})))["job"])

    def wait(self, job_id: str, timeout: float | None) -> Call[JobInfo]:
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while True:
            left = max(deadline - time.monotonic(), 0.001)
            wait = min(left, WAIT_MAX)
            path = f"/v1/GetJob?wait={math.ceil(wait * 1000)}ms"
            response = yield from self._send("POST", path, to_json({"job_id": job_id}), wait, left + 2)
            job = parse_job(response["job"])
            if job.finished:
                return job
            if time.monotonic() >= deadline:
                raise WaitTimeout(f"job {job_id} is still {job.state} after {timeout} seconds")

    def cancel(self, job_id: str) -> Call[JobInfo]:
        return parse_job((yield from self._send("POST", "/v1/CancelJob", to_json({"job_id": job_id})))["job"])

    def page(self, filters: dict[str, Any], token: str) -> Call[tuple[list[JobInfo], str]]:
        response = yield from self._send("POST", "/v1/ListJobs", to_json({**filters, "page_token": token}))
        return [parse_job(job) for job in response["jobs"]], response["next_page_token"]

    def schedule(self, name: str, cron: str | Sequence[str], job: JobRequest[Any] | Sequence[Step], time_zone: str,
                 overlap: str, extra: Mapping[str, Any] | None) -> Call[None]:
        work: dict[str, Any] = (
            {"steps": list(map(_step_fields, job))} if isinstance(job, Sequence) else {"job": _scheduled_spec(job)})
        spec = {"name": name, "cron": _strings(cron), **work,
                "time_zone": time_zone, "overlap": f"OVERLAP_POLICY_{overlap.upper()}", **(extra or {})}
        body = to_json({"spec": spec})
        # If another process creates the schedule between the first two steps, the third one updates it.
        for method, tolerated in (("Update", "NOT_FOUND"), ("Create", "ALREADY_EXISTS"), ("Update", "")):
            try:
                response = yield from self._send("POST", f"/v1/{method}Schedule", body)
            except ApiError as error:
                if error.code != tolerated:
                    raise
            else:
                for warning in response["warnings"]:
                    log.warning("schedule %s: %s", name, warning)
                return

    def delete_schedule(self, name: str) -> Call[None]:
        try:
            yield from self._send("POST", "/v1/DeleteSchedule", to_json({"name": name}))
        except ApiError as error:
            if error.code != "NOT_FOUND":
                raise

    def trigger(self, name: str, params: Mapping[str, str] | None, ignore_overlap: bool, key: str | None) -> Call[str]:
        key = key or _new_key()
        body = to_json({"name": name, "env": dict(params or {}), "ignore_overlap": ignore_overlap,
                        "idempotency_key": key})
        try:
            outcome = (yield from self._send("POST", "/v1/TriggerSchedule", body))["outcome"]
        except ApiError as error:
            raise _with_key(error, key) from None
        if outcome["waiting"]:
            raise ApiError("FAILED_PRECONDITION", f"the run of {name} is buffered and starts after the open run "
                           f"{outcome['job_id']}; it has no id yet", "buffered")
        if not outcome["fired"]:
            raise ApiError("FAILED_PRECONDITION", f"the run of {name} was skipped ({outcome['reason']}); to start it "
                           "while another run is open, pass ignore_overlap=True", "skipped")
        return str(outcome["run_id"] or outcome["job_id"])

    def run(self, method: str, run_id: str, **fields: Any) -> Call[RunInfo]:
        return parse_run((yield from self._send("POST", f"/v1/{method}", to_json(dict(fields, id=run_id))))["run"])

    def rerun(self, run_id: str, current: bool, steps: Sequence[str], ignore_overlap: bool) -> Call[RunInfo]:
        return self.run("RerunWorkflow", run_id, current_definition=current, ignore_overlap=ignore_overlap,
                        **{"from": _strings(steps)})

    def wait_for_run(self, run_id: str, timeout: float | None) -> Call[RunInfo]:
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while not (run := (yield from self.run("GetRun", run_id))).finished:
            unfinished = [step.job_id for step in run.steps.values() if step.state in ("pending", "running")]
            if time.monotonic() >= deadline:
                raise WaitTimeout(f"run {run_id} is still {run.state} after {timeout} seconds")
            with contextlib.suppress(WaitTimeout):
                yield from self.wait(unfinished[-1], deadline - time.monotonic())
        return run
