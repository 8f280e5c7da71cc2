"""Runs tasks in the caller's process for chronos_tasks.testing.

A Runner keeps each job in the form of the HTTP API, so the clients and the batches use their usual code.
If it notices an outcome that a cluster would not have, because no time passes, it reports a difference.
"""
from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
import functools
import inspect
import json
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from .._app import App, Task
from .._client.batches import COUNTS
from .._client.calls import Call, LocalStep
from .._common.advice import DEFAULT_TIMEOUT_MS
from .._common.errors import ApiError, WaitTimeout
from .._common.jobs import (JobInfo, JobRequest, awaited_key, declared_options, disables_retries, parse_job,
                            replaced_key, task_name, to_json, unique_key)
from .._common.log import log
from .._common.release import CHILDREN_LEVEL
from .._handler.context import RETURNED, Completion, Context, Phase, current, raised, returns_job
from .._handler.execute import call_success_hooks, call_success_hooks_async, execute, execute_async
from ._capture import Job, Recorder, queue_of
from ._local_store import LocalStore

SNOOZES_MAX = 100
KILL_GRACE_MS = 10_000  # The default of a node.
DEFAULT_RETRIES = 2
INPUTS_BYTES = 1 << 20
# These apps are inside a synchronous block of lifespan(), which cannot call their async start hooks.
lacking_async_hooks: list[App] = []


def _retry_delay(spec: dict[str, Any], failures: int) -> int:
    """Returns the retry_delay_ms of an assignment by the policy in `spec`: -1 if no retry is left, or else 1."""
    policy = spec.get("retry")
    return -1 if policy is None or failures >= (policy.get("times") or DEFAULT_RETRIES) else 1


def _with_task_options(spec: dict[str, Any], task: Task[Any, Any, Any]) -> dict[str, Any]:
    """Returns `spec` with the options that a job inherits from `task`, by the rules of TaskOptions."""
    declared = declared_options(task._spec)
    inherited, own = declared.pop("retry", None), spec.get("retry")
    result = {**spec, **{name: value for name, value in declared.items() if not spec.get(name)}}
    if disables_retries(spec):
        result.pop("retry", None)
        result["no_retry"] = True
    elif inherited is not None and spec.get("max_attempts") != 1:
        own = {name: value for name, value in (own or {}).items() if value}
        delays = own if own.keys() - {"times"} else inherited
        result["retry"] = {**delays, "times": own.get("times") or inherited.get("times") or DEFAULT_RETRIES}
    return result


@contextlib.contextmanager
def attempt_of(app: App, request: JobRequest[Any], job_id: str, number: int, failures: int,
               notify: Callable[[str, Any], None], store: LocalStore | None = None,
               **fields: Any) -> Iterator[tuple[Task[Any, Any, Any], Context]]:
    """Sets the context of an attempt, and yields the task and the context. `fields` complete the assignment."""
    spec = json.loads(to_json(request.spec))
    task = app.tasks[task_name(spec)]
    spec = _with_task_options(spec, task)
    assignment = {"attempt": {"job_id": job_id, "attempt": number, "fencing_token": number}, "task": task.name,
                  "input": spec["task"].get("input"), "queue": queue_of(request), "failures": failures,
                  "labels": spec.get("labels"), "member_of": spec.get("in_batch", ""),
                  "retry_delay_ms": _retry_delay(spec, failures),
                  "kill_grace_ms": spec.get("kill_grace_ms") or KILL_GRACE_MS,
                  "at_most_once": spec.get("max_attempts") == 1, "is_test": True, **request.fields, **fields}
    context = Context(assignment, notify, inspect.iscoroutinefunction(task.function))
    context._attach(store, task._is_resumable)
    if context.is_async and app in lacking_async_hooks:
        raise RuntimeError(f"task {task.name} needs the app's async on_process_start functions; use `async with "
                           "lifespan(app)`, and in it `await run_async()` or `await task.submit_async()`")
    token = current.set(context)
    try:
        yield task, context
    finally:
        current.reset(token)
        end_attempt(context)


def log_warning(kind: str, body: Any) -> None:
    """Receives the messages of an attempt, and logs those that a worker would add to the job's output."""
    if kind == "warning":
        log.warning("%s", body)


def end_attempt(context: Context) -> None:
    if context._phase is not Phase.FINISHED:
        context._advance(Phase.FINISHED)


def _state(job: Job) -> str:
    return str(job["state"].removeprefix("JOB_STATE_").lower())


def _is_finished(job: Job) -> bool:
    return _state(job) not in ("pending", "running")


def _cancels(task: asyncio.Task[Any] | None) -> int | None:
    """Returns the number of requests to cancel the task, or None before Python 3.11."""
    return int(cancelling()) if (cancelling := getattr(task, "cancelling", None)) else None


def _now_ms() -> int:
    return int(time.time() * 1000)


def _finish(job: Job, state: str, **fields: Any) -> None:
    job.update(fields, state=f"JOB_STATE_{state.upper()}", finished_at_ms=_now_ms())
    job["last_error"] = job["failure_message"].partition("\n")[0] if state == "failed" else ""


def _returned(job: Job) -> list[str]:
    return list(filter(None, (job["child_id"], job["callback_id"])))


def _request_of(job: Job) -> JobRequest[Any]:
    return JobRequest(job["spec"], job["fields"])


def _held(holder: Job, problem: str = "holds the unique key") -> ApiError:
    error = ApiError("ALREADY_EXISTS", f"job {holder['id']} {problem}")
    error.holder_id = holder["id"]
    return error


def _policy_delay_ms(job: Job) -> float:
    """Returns the delay before the job's next retry, without its jitter."""
    policy = job["spec"]["retry"]
    first_ms, factor = policy.get("delay_ms") or 10_000, (policy.get("factor_milli") or 2000) / 1000
    return float(min(first_ms * factor ** min(job["failures"] - 1, 100),
                     policy.get("max_delay_ms") or max(first_ms, 300_000)))


@dataclasses.dataclass
class _Child:
    """The job that a key of a parent stands for."""

    job: Job
    attempt: tuple[str, int]  # The last attempt that has used the key.
    is_received: bool = False  # It is true if that use created no job.
    is_ambiguous: bool = False  # It is true if an attempt has used the key twice.


class Runner(Recorder):
    """Runs the app's own tasks for one block of eager(). Other jobs stay pending."""

    def __init__(self, outer: Recorder | None, app: App, propagate: bool, interrupts: bool,
                 differences: list[str]) -> None:
        super().__init__(outer)
        self._app, self._propagate, self._differences = app, propagate, differences
        self._interrupts = interrupts
        self._jobs: dict[str, Job] = {}
        self._waiting: dict[str, Job] = {}  # These jobs start or finish when their dependencies or members have.
        self._members: dict[str, list[Job]] = {}
        self._keys: dict[str, tuple[str, Job]] = {}  # The job id and the requested spec of each idempotency key.
        self._holders: dict[str, list[Job]] = {}  # The unfinished jobs and the last job of each key, oldest first.
        self._early: set[str] = set()  # These jobs have a delay, and the application has not read them.
        self._nested_ms: dict[str, float] = {}  # The time that each running attempt has spent in other jobs.
        self._skipped_ms: dict[str, float] = {}  # The sum of the delays between the attempts of each job.
        self._children: dict[str, dict[tuple[str, str], _Child]] = {}  # The children of each job, by queue and key.

    def _differs(self, difference: str) -> None:
        self._differences.append(f"eager() differs from a cluster: {difference}")
        log.warning("%s; test this case with a cluster", self._differences[-1])

    def _job(self, job_id: str) -> Job:
        if job_id not in self._jobs:
            raise ApiError("NOT_FOUND", f"job {job_id} was not submitted inside this block of eager()")
        job = self._jobs[job_id]
        if job["batch"]:
            states = list(map(_state, self._members[job_id]))
            job["batch"].update({name: states.count(name) for name in COUNTS}, total=len(states))
        return job

    def _send(self, method: str, path: str, body: bytes = b"", wait: float = 0, limit: float = 0) -> Call[Job]:
        yield 0.0
        request = json.loads(body or "{}")
        if path == "/v1/ListMembers":
            members = [{"position": job["position"], "job_id": job["id"], "state": job["state"],
                        "result": job["result"], "message": job["failure_message"]}
                       for job in self._members[self._job(request["job_id"])["id"]]
                       if job["state"] in (request["states"] or [job["state"]])]
            return {"members": json.loads(to_json(members)), "next_page_token": ""}
        if path == "/v1/CancelJobList":
            pending = [job_id for job_id in request["job_ids"]
                       if job_id in self._jobs and _state(self._jobs[job_id]) == "pending"]
            for job_id in pending:
                self._request_cancel(self._job(job_id))
            yield from self._settle()
            return {"pending_job_ids": pending, "running_job_ids": []}
        if path == "/v1/RetryJobs" and not any(self._job(job_id)["batch"] for job_id in request["job_ids"]):
            results = [self._retry(self._job(job_id), request.get("from_start")) for job_id in request["job_ids"]]
            yield from self._settle()
            return {"results": results}
        if path == "/v1/CancelJob":
            self._request_cancel(self._job(request["job_id"]))
            yield from self._settle()
        elif path == "/v1/GetJob":
            if not (reader := current.get(None)) or reader.job_id != request["job_id"]:  # It is not the job's own hook.
                self._early.discard(request["job_id"])
        else:
            raise RuntimeError(f"the call {path.removeprefix('/v1/')} needs a cluster, so it fails inside eager()")
        return {"job": json.loads(to_json(self._job(request["job_id"])))}

    def _retry(self, job: Job, from_start: bool) -> Job:
        if job["retried_as"]:
            return {"code": 0, "job_id": job["retried_as"], "existing": True}
        if _state(job) not in ("failed", "cancelled"):
            raise ApiError("FAILED_PRECONDITION", f"job {job['id']} is {_state(job)}, so it cannot be retried")
        if job["child_id"] or any(job["id"] in _returned(other) for other in self._jobs.values()):
            raise RuntimeError("the retry of a returned child or of its parent needs a cluster, so it fails inside "
                               "eager()")
        has_dependents = any(job["id"] in other["spec"]["after"] and _state(other) == "cancelled"
                             for other in self._jobs.values())
        if job["spec"]["after"] or has_dependents or job["spec"].get("in_batch") or unique_key(_request_of(job)):
            raise RuntimeError("the retry of a job with dependencies, cancelled dependents, a batch or a unique key "
                               "needs a cluster, so it fails inside eager()")
        spec = {name: value for name, value in job["spec"].items() if name not in ("delay_ms", "run_at_ms")}
        with self._lock:
            new = self._jobs[self._create(JobRequest(spec, job["fields"]), [])]
            new.update(origin_id=job["origin_id"] or job["id"], checkpoint=None if from_start else job["checkpoint"])
            job["retried_as"], new["parent_id"] = new["id"], job["parent_id"]
            self._children[new["id"]] = {} if from_start else self._kept_children(job)
        return {"code": 0, "job_id": new["id"], "existing": False}

    def _kept_children(self, job: Job) -> dict[tuple[str, str], _Child]:
        """Returns the children that a job does not submit again after its own failure."""
        return {key: child for key, child in self._children.get(job["id"], {}).items()
                if child.is_ambiguous or not child.job["attempt"] or child.job["spec"].get("max_attempts") == 1}

    def _request_cancel(self, job: Job) -> None:
        if _state(job) == "pending":
            self._cancel(job, "")
            for child in map(self._job, _returned(job)):
                if _state(child) == "pending":
                    self._request_cancel(child)
        elif _state(job) == "running":
            self._differs(f"it cannot cancel job {job['id']}, which is running")
            raise ApiError("FAILED_PRECONDITION", f"job {job['id']} is already running, and eager() cannot stop it")
        elif _state(job) != "cancelled" or job["replaced_by"]:
            if job["id"] in self._early:
                self._differs(f"job {job['id']} ran before its delay had passed, so it cannot be cancelled")
            raise ApiError("FAILED_PRECONDITION", f"job {job['id']} is already {_state(job)}")

    def page(self, filters: dict[str, Any], token: str) -> Call[tuple[list[JobInfo], str]]:
        yield 0.0
        if filters.get("waiting"):
            raise RuntimeError("the filter `waiting` needs a cluster, so it fails inside eager()")
        jobs = [parse_job(json.loads(to_json({**job, "checkpoint": None})))
                for job in reversed(list(self._jobs.values()))]
        return [job for job in jobs if not filters.get("schedule") and filters.get("parent_id") in (None, job.parent_id)
                and filters.get("task") in (None, "", job.task) and filters.get("queue") in (None, "", job.queue)
                and job.raw["state"] in (filters.get("states") or [job.raw["state"]])
                and filters.get("labels", {}).items() <= (job.raw["spec"].get("labels") or {}).items()], ""

    def wait(self, job_id: str, timeout: float | None, first_step: bool = False) -> Call[JobInfo]:
        while (job := (yield from self.get(job_id))).replaced_by:
            job_id = job.replaced_by or ""
        if not job.finished:
            raise WaitTimeout(f"job {job_id} is still {job.state}; eager() runs only the tasks of its app, when their "
                              "dependencies have finished")
        return job

    def create_batch(self, request: JobRequest[Any]) -> Call[Job]:
        return self.submit(request)

    def close_batch(self, batch_id: str) -> Call[int]:
        self._job(batch_id)["batch"]["closed"] = True
        yield from self._settle()
        return len(self._members[batch_id])

    def _accept(self, request: JobRequest[Any], earlier: Sequence[Job | ApiError]) -> Call[Job]:
        parent: Any = request.fields.get("parent", {})
        request = self._checked(request)
        with self._lock:
            if "key" in parent and request.fields.get("idempotency_key") not in self._keys:
                job_id, existing = self._admit_keyed(request, earlier, parent)
            else:
                job_id, existing = self._admit(request, earlier, parent)
            if key := request.fields.get("idempotency_key"):
                self._keys[key] = job_id, request.spec
        yield from self._settle()
        return {"job_id": job_id, "existing": existing}

    def _admit(self, request: JobRequest[Any], earlier: Sequence[Job | ApiError], parent: Any) -> tuple[str, bool]:
        """Returns the id of the request's job, and True if that job already existed."""
        if existing := self._existing(request):
            return existing, True
        job_id = self._create(request, earlier)
        self._jobs[job_id]["parent_id"] = parent.get("job_id", "")
        return job_id, False

    def _admit_keyed(self, request: JobRequest[Any], earlier: Sequence[Job | ApiError],
                     parent: Any) -> tuple[str, bool]:
        """Does the same as _admit() for a submit that can receive the child of an earlier attempt."""
        children = self._children.setdefault(parent["job_id"], {})
        place, attempt = (queue_of(request), parent["key"]), (parent["job_id"], parent["fencing_token"])
        if known := children.get(place):
            known.is_ambiguous |= known.attempt == attempt
            if not known.is_ambiguous:
                known.attempt, known.is_received = attempt, True
                return known.job["id"], True
            forbids_duplicates = request.spec.get("max_attempts") == 1 or \
                request.spec.get("unique", {}).get("on_conflict") == "UNIQUE_CONFLICT_REFUSE"
            if known.is_received and not forbids_duplicates:  # That submit may have been meant for other work.
                known.is_received = False
                self._admit(request, earlier, parent)
        job_id, existing = self._admit(request, earlier, parent)
        if not (known or existing):
            children[place] = _Child(self._jobs[job_id], attempt)
        return job_id, existing

    def _existing(self, request: JobRequest[Any]) -> str:
        """Returns the id of the job that has the request's idempotency key or holds its unique key, or ""."""
        if known := self._keys.get(request.fields.get("idempotency_key", "")):
            if known[1] != request.spec:
                error = ApiError("ALREADY_EXISTS", "the idempotency key was used with a different request")
                error.existing_job_id = known[0]
                raise error
            return known[0]
        if not (holders := self._holders_of(unique_key(request))):
            return ""
        if request.spec["unique"].get("on_conflict") == "UNIQUE_CONFLICT_REFUSE":
            raise _held(holders[0])
        if holders[0]["spec"]["queue"] != queue_of(request):
            raise _held(holders[0], "holds the unique key in another queue")
        holder = holders[-1 if replaced_key(request) else 0]
        if not awaited_key(request) and task_name(holder["spec"]) != task_name(request.spec):
            raise _held(holder, "holds the unique key for another task")
        if not (replaced_key(request) or awaited_key(request)):
            return str(holder["id"])
        if (awaited_key if replaced_key(request) else replaced_key)(_request_of(holders[-1])):
            raise _held(holders[-1], 'holds the unique key, and the rules "wait" and "replace" cannot be mixed')
        return ""

    def _holders_of(self, key: str) -> list[Job]:
        return [job for job in self._holders.get(key, ()) if not _is_finished(job)]

    def _take_key(self, job: Job, key: str, earlier: Sequence[Job | ApiError]) -> None:
        holders, request = self._holders_of(key), _request_of(job)
        if (last := self._holders.get(key, [job])[-1]) is not job and not holders and not awaited_key(request) and (
                last["id"] in self._early or {"job_id": last["id"], "existing": False} in earlier):
            self._differs(f"job {last['id']} has run at once, but would still hold the unique key {key}")
        if replaced_key(request) and holders and not holders[-1]["attempt"]:
            holders[-1]["replaced_by"] = job["id"]
            self._cancel(holders[-1], f"replaced by {job['id']}")
        self._holders[key] = [*holders, job]

    def _dependency(self, reference: str, earlier: Sequence[Job | ApiError]) -> str:
        if not reference.startswith("#"):
            return str(self._job(reference)["id"])
        if (position := int(reference[1:])) >= len(earlier) or isinstance(result := earlier[position], ApiError):
            raise ApiError("INVALID_ARGUMENT", f"spec.after: {reference} is not an earlier job of this call")
        return str(result["job_id"])

    def _create(self, request: JobRequest[Any], earlier: Sequence[Job | ApiError]) -> str:
        after = dict.fromkeys(self._dependency(reference, earlier) for reference in request.spec.get("after") or ())
        spec: Job = {**request.spec, "queue": queue_of(request), "after": list(after)}
        if (batch_id := spec.get("in_batch", "")) and (
                batch_id not in self._members or self._jobs[batch_id]["batch"]["closed"]):
            raise ApiError("FAILED_PRECONDITION", f"job {batch_id} is not an open batch")
        job: Job = {
            "id": f"test{next(self._numbers)}", "spec": spec, "fields": request.fields, "state": "JOB_STATE_PENDING",
            "attempt": 0, "failures": 0, "earlier_attempts": [], "worker_id": "", "position": 0, "result": None,
            "failure_reason": "FAILURE_REASON_ERROR", "failure_message": "", "cancel_requested": False,
            "retried_as": "", "replaced_by": "", "created_at_ms": _now_ms(), "started_at_ms": 0, "finished_at_ms": 0,
            "origin_id": "", "checkpoint": None, "interruptions": 0, "parent_id": "", "child_id": "", "callback_id": "",
            "batch": {"closed": False, "expired": False, "cancelled_dependents": []} if "batch" in spec else None}
        self._jobs[job["id"]] = job
        if job["batch"]:
            self._members[job["id"]] = []
        else:
            self.requests.append(request)
        if batch_id:
            job["position"] = len(self._members[batch_id])
            self._members[batch_id].append(job)
        if key := unique_key(request):
            self._take_key(job, key, earlier)
        if spec.get("delay_ms") or (spec.get("run_at_ms") or 0) > _now_ms():
            self._early.add(job["id"])
        if task_name(spec) and task_name(spec) not in self._app.tasks:
            self._app._load_tasks()
        if job["batch"] or task_name(spec) in self._app.tasks and not spec.get("after_run"):
            self._waiting[job["id"]] = job
        return str(job["id"])

    def _cancel(self, job: Job, message: str) -> None:
        self._waiting.pop(job["id"], None)
        _finish(job, "cancelled", failure_message=message)

    def _is_ready(self, job: Job) -> bool:
        if job["child_id"]:
            return all(_is_finished(self._jobs[child_id]) for child_id in _returned(job))
        if job["batch"]:
            return bool(job["batch"]["closed"]) and all(map(_is_finished, self._members[job["id"]]))
        holders = self._holders.get(unique_key(_request_of(job)), [job])
        if next(other for other in holders if not _is_finished(other)) is not job:
            return False
        states = {_state(self._jobs[job_id]) for job_id in job["spec"]["after"]}
        is_decided = job["spec"].get("when") != "DEPENDENCY_RULE_ALL_DONE" and states & {"failed", "cancelled"}
        return bool(is_decided) or not states & {"pending", "running"}

    def _settle(self) -> Call[None]:
        """Runs, finishes or cancels every job that no longer waits for another."""
        while True:
            with self._lock:
                if not (job := next(filter(self._is_ready, self._waiting.values()), None)):
                    return
                del self._waiting[job["id"]]
            if job["child_id"]:
                self._take_outcome(job)
                continue
            if job["batch"]:
                counts = {name: self._job(job["id"])["batch"][name] for name in COUNTS}
                if others := [member for member in self._members[job["id"]] if _state(member) != "completed"]:
                    job.update(failure_reason="FAILURE_REASON_MEMBERS", failure_message=(
                        f"{len(others)} of {counts['total']} members did not complete: {others[0]['failure_message']}"))
                _finish(job, "failed" if others else "completed", result={"batch": job["id"], **counts})
                continue
            succeeded = all(_state(self._jobs[job_id]) == "completed" for job_id in job["spec"]["after"])
            rule = job["spec"].get("when", "DEPENDENCY_RULE_ALL_SUCCESS")
            if rule == ("DEPENDENCY_RULE_ANY_FAILED" if succeeded else "DEPENDENCY_RULE_ALL_SUCCESS"):
                self._cancel(job, "its dependencies did not finish as `when` requires")
                continue
            while not (_is_finished(job) or job["child_id"]):
                yield LocalStep(functools.partial(self._run, job), functools.partial(self._run_async, job))

    def _take_outcome(self, job: Job) -> None:
        children = [self._jobs[child_id] for child_id in _returned(job)]
        if other := next((child for child in children if _state(child) != "completed"), None):
            _finish(job, "failed", failure_reason="FAILURE_REASON_CHILD",
                    failure_message=f"its child {other['id']} did not complete: {other['failure_message']}")
        else:
            _finish(job, "completed", result=children[-1]["result"], checkpoint=None)

    def _origin(self, job_id: str) -> str:
        return job_id and str(self._jobs[job_id]["origin_id"] or job_id)

    def _complete(self, job: Job, context: Context, result: Completion) -> None:
        """Completes a job, or lets it wait for the child that its handler has returned."""
        end_attempt(context)
        if isinstance(result, bytes):
            _finish(job, "completed", result=json.loads(result), checkpoint=None)
        elif all(self._origin(self._jobs.get(child_id, {}).get("parent_id", "")) == self._origin(job["id"])
                 for child_id in filter(None, result)):
            job.update(state="JOB_STATE_PENDING", child_id=result[0], callback_id=result[1])
            self._waiting[job["id"]] = job
        else:
            _finish(job, "failed", failure_message=f"the handler has returned job {result[0]}, which is not its child")

    def _upstream(self, job: Job) -> dict[str, Any]:
        """Returns the fields of an assignment that describe the job's dependencies."""
        jobs = [self._jobs[job_id] for job_id in job["spec"]["after"]]
        names = [other["spec"].get("name") for other in jobs]
        keyed = {name if name and names.count(name) == 1 else other["id"]: other for name, other in zip(names, jobs)}
        done = {key: other for key, other in keyed.items() if _state(other) == "completed" or other["batch"]}
        inputs = to_json({key: other["result"] for key, other in done.items()})
        if sum(len(to_json(other["result"])) for other in done.values() if other["result"] is not None) > INPUTS_BYTES:
            self._differs(f"the inputs of job {job['id']} exceed the limit of 1 MiB")
        return {"inputs": json.loads(inputs),
                "input_tasks": {key: task_name(other["spec"]) for key, other in done.items()},
                "upstream_failures": [
                    {**other, "name": other["spec"].get("name", ""), "job_id": other["id"], "exit_code": 0,
                     "term_signal": 0, "last_line": other["failure_message"]}
                    for other in jobs if _state(other) in ("failed", "cancelled")]}

    @contextlib.contextmanager
    def _attempt(self, job: Job) -> Iterator[tuple[Task[Any, Any, Any], Context]]:
        """Starts the job's next attempt, and handles the exception of its handler as a worker and a node would."""
        job["spec"] = _with_task_options(job["spec"], self._app.tasks[task_name(job["spec"])])
        job.update(state="JOB_STATE_RUNNING", attempt=job["attempt"] + 1, started_at_ms=_now_ms(), worker_id="test")
        store = LocalStore(lambda stored: job.update(checkpoint=stored if any(
            (stored["value"] is not None, stored["stages"])) else None), lambda _: self._interrupts)
        with attempt_of(self._app, _request_of(job), job["id"], job["attempt"], job["failures"], log_warning, store,
                        position=job["position"], worker_id="test", origin_id=job["origin_id"], level=CHILDREN_LEVEL,
                        recorder=self, checkpoint=job["checkpoint"] and to_json(job["checkpoint"]),
                        **self._upstream(job)) as call:
            try:
                yield call
                return
            except BaseException as error:
                context = call[1]
                if isinstance(error, KeyboardInterrupt) or not (
                        context._is_returned or isinstance(error, (Exception, SystemExit, asyncio.CancelledError))):
                    raise
                if isinstance(error, asyncio.CancelledError) and context.is_async and _cancels(
                        asyncio.current_task()) != 0:
                    raise  # The submitting task may have been cancelled.
                ending: Job = RETURNED if returns_job(context, error) else raised(error, context._is_final)
                job["interruptions"] += context._is_returned or context.draining
                is_failure = ending["outcome"] == "ATTEMPT_OUTCOME_FAILED"
                job["failures"] += is_failure and job["spec"].get("retry") is not None
                if is_failure and (ending.get("final") or context.is_last_attempt):
                    _finish(job, "failed", failure_message=ending["message"],
                            output_tail=base64.b64encode(ending["output"].encode(errors="replace")).decode())
                    if self._propagate:
                        raise
                    log.warning("job %s (%s) failed: %s\n%s", job["id"], context.task, ending["message"],
                                ending["output"].rstrip())
                    return
        if ending is not RETURNED:
            self._children[job["id"]] = self._kept_children(job) if is_failure else {}
        skipped_ms = self._skipped_ms.get(job["id"], 0)
        delay_ms = ending.get("retry_after_ms") or (_policy_delay_ms(job) if is_failure else 0)
        self._skipped_ms[job["id"]] = skipped_ms + delay_ms
        if skipped_ms < (job["spec"].get("total_timeout_ms") or 0) <= self._skipped_ms[job["id"]]:
            self._differs(f"job {job['id']} runs again, although the delay would exceed its total timeout")
        job["earlier_attempts"].append({
            "attempt": job["attempt"], "worker_id": "test", "started_at_ms": job["started_at_ms"],
            "finished_at_ms": _now_ms(), "message": ending.get("message", ""),
            "end": "ATTEMPT_END_FAILED" if is_failure else "ATTEMPT_END_SNOOZED"})
        if job["attempt"] - job["failures"] - job["interruptions"] > SNOOZES_MAX:
            raise RuntimeError(f"task {context.task} has snoozed more than {SNOOZES_MAX} times inside eager(), which "
                               "does not wait; test it with chronos_tasks.testing.run")

    @contextlib.contextmanager
    def _timed(self, job: Job, caller: Context | None) -> Iterator[None]:
        """Compares the duration of a handler with its time limit. The jobs that run inside its submits do not count."""
        started, self._nested_ms[job["id"]] = time.monotonic(), 0
        try:
            yield
        finally:
            elapsed_ms = (time.monotonic() - started) * 1000
            if caller and caller.job_id in self._nested_ms:
                self._nested_ms[caller.job_id] += elapsed_ms
            limit_ms = job["spec"].get("run_timeout_ms") or DEFAULT_TIMEOUT_MS
            if 0 < limit_ms < elapsed_ms - self._nested_ms.pop(job["id"]):
                self._differs(f"job {job['id']} was not stopped at its time limit")

    def _is_async(self, job: Job) -> bool:
        return inspect.iscoroutinefunction(self._app.tasks[task_name(job["spec"])].function)

    def _run(self, job: Job) -> None:
        if self._is_async(job):
            self._app._hooks.run_coroutine(functools.partial(self._run_in_loop, job))
            return
        caller = current.get(None)
        with self._attempt(job) as (task, context):
            with self._timed(job, caller):
                result = execute(task, context)
            self._complete(job, context, result)
            if isinstance(result, bytes):
                call_success_hooks(task, result, context)

    async def _run_in_loop(self, job: Job) -> None:
        """Runs an async job for a synchronous submit. An event loop that has no other task ends with the job."""
        before = asyncio.all_tasks()
        await self._run_async(job)
        if len(before) == 1 and _state(job) == "completed" and not all(map(_cancels, asyncio.all_tasks() - before)):
            self._differs(f"the asyncio tasks that job {job['id']} left running end with its synchronous submit")

    async def _run_async(self, job: Job) -> None:
        if not self._is_async(job):
            await self._app._hooks.run_in_thread(functools.partial(self._run, job))
            return
        caller = current.get(None)
        with self._attempt(job) as (task, context):
            with self._timed(job, caller):
                result = await execute_async(task, context)
            self._complete(job, context, result)
            if isinstance(result, bytes):
                await call_success_hooks_async(task, result, context)
