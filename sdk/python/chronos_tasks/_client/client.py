"""The blocking client and the asyncio client. Both run the calls of calls.py."""
from __future__ import annotations

import asyncio
import contextlib
import ssl
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, TypeVar, cast

from .._common import repeated_start
from .._common.advice import check_task_filter
from .._common.approvals import ApprovalInfo
from .._common.credentials import Path
from .._common.errors import ApiError, BatchError, BatchValueError, Unavailable
from .._common.http import AsyncTransport, Endpoints, Request, Response, Transport
from .._common.jobs import (Handle, JobInfo, JobRequest, State, WaitReason, awaited_key, check_request, qualified,
                            replaced_key, with_bulk_key)
from .._common.runs import RunInfo, Step
from .._common.schedules import Namespace, Overlap, ScheduleChanges, ScheduleInfo, ScheduleRequest
from .._handler.children import linked, parent_of
from .._handler.context import Final
from .._handler.hooks import Middleware, submitting
from .._handler.types import ResultTypes
from . import batches as _batches
from . import deployment as _deployment
from . import schedules as _schedules
from .batches import BatchProgress, Member
from .calls import STORED_JSON_ERRORS, Call, Calls, Follow, LocalStep, Params, TraceHook, Watch, list_filter, result_of
from .runner import REQUESTS_MAX, WATCHES_MAX, Runner
from .submitter import Submitter

R = TypeVar("R")
T = TypeVar("T")
J = TypeVar("J", bound="_JobHandle")


class _JobHandle(Handle):
    id: str
    _has_siblings = False  # It is true if the submit has created one job for each worker.

    def _as_child(self) -> tuple[str, str]:
        if self._has_siblings:
            raise Final("a handler cannot return the several jobs of RUN_ON_EACH; wait for them, or return a dependent")
        return self.id, ""


def _handle(make: Callable[..., J], client: object, request: JobRequest[Any], response: dict[str, Any]) -> J:
    job = make(client, response["job_id"], response["existing"], request.decode)
    if len(response.get("job_ids", ())) > 1:
        job._has_siblings = True
    return job


def _handles(requests: Sequence[JobRequest[Any]], results: list[dict[str, Any] | ApiError], make: Callable[..., J],
             client: object) -> list[J]:
    jobs = [r if isinstance(r, ApiError) else _handle(make, client, request, r)
            for request, r in zip(requests, results)]
    if errors := [job for job in jobs if isinstance(job, ApiError)]:
        is_value_error = any(isinstance(error.__cause__, STORED_JSON_ERRORS) for error in errors)
        raise (BatchValueError if is_value_error else BatchError)(jobs)
    return cast("list[J]", jobs)


def _results_of(client: Client | AsyncClient, batch_id: str, convert: bool) -> _batches.Results:
    converts = (convert or client._strict) and client._results.exist()
    return _batches.Results(client._calls, batch_id, client._results.decode if converts else None)


class Client:
    """A blocking client. Threads and forked processes can share it.

    `address`, `token` and `tls` default to CHRONOS_ADDRESS, CHRONOS_TOKEN and CHRONOS_TLS_CA, _CERT and _KEY.
    Without a token, `token_file` or CHRONOS_TOKEN_FILE supplies it. All these files are read again when they change.
    A call tries the nodes in turn for `timeout` seconds, and then raises Unavailable. `trace` is called at
    each submit with a dictionary to which it can add "traceparent" and "tracestate".
    """

    def __init__(self, address: str | Sequence[str] | None = None, *, token: str | None = None,
                 token_file: Path | None = None, tls: ssl.SSLContext | None = None, timeout: float = 30,
                 trace: TraceHook | None = None) -> None:
        endpoints = Endpoints(address, token, token_file, tls)
        self._middleware: list[Middleware] = []  # An App replaces this and the next four attributes.
        self._prefix = ""
        self._namespace = Namespace()
        self._strict = False
        self._results = ResultTypes()
        self._calls = Calls(endpoints, timeout, trace)
        self._transport = Transport(endpoints)

    def _run(self, call: Call[T]) -> T:
        reply: Response | OSError | None = None
        while True:
            try:
                step = call.send(reply)
            except StopIteration as end:
                return cast(T, end.value)
            if isinstance(step, Request):
                try:
                    reply = self._transport.send(step)
                except OSError as error:
                    reply = error
            elif isinstance(step, LocalStep):
                step.run()
            elif isinstance(step, (Watch, Follow)):
                reply = None  # Each thread has its own connection.
            else:
                time.sleep(step)

    def submit(self, request: JobRequest[R]) -> Job[R]:
        """Submits a job, and returns when a majority of the nodes has stored it."""
        with submitting(self._middleware, [request]) as prepared:
            response = self._run(self._calls.submit(*linked(self._calls.recorder, prepared)))
        return _handle(Job, self, request, response)

    def submit_many(self, requests: Iterable[JobRequest[R]], *, idempotency_key: str | None = None,
                    partial: bool = False) -> list[Job[R]]:
        """Submits jobs in as few calls as possible. Raises BatchError if any of them is not submitted.

        If a request is not JSON, no job is submitted, and the BatchError is also a TypeError or a ValueError. With
        `partial`, only that request fails, as does one with a lone surrogate or too deep nesting if all requests have
        idempotency keys. For 24 hours, a call with the same `idempotency_key` and requests returns the same jobs.
        """
        key = qualified(self._prefix, idempotency_key)
        with submitting(self._middleware, with_bulk_key(requests, key)) as prepared:
            results = self._run(self._calls.submit_many(linked(self._calls.recorder, prepared), partial=partial))
            return _handles(prepared, results, Job, self)

    def submit_batch(self, members: Iterable[JobRequest[Any]], callback: JobRequest[R] | None = None, *,
                     name: str = "", idempotency_key: str | None = None) -> Batch[R]:
        """Submits up to 100,000 jobs as a batch, and a callback that runs when they have all completed.

        For 24 hours, a call with the same `idempotency_key` continues or returns the same batch. In a task, the key
        defaults to one that all retries of the job share for `name`. A batch that was left incomplete with other
        members is cancelled and replaced. If a complete one has other members or another callback, the call raises
        ApiError with ALREADY_EXISTS, or Final with the default key. If a queue is full, the call waits until the
        client's timeout passes without progress.
        """
        key = qualified(self._prefix, idempotency_key)
        with _batches.planner(key, name) as planner_id, \
                submitting(self._middleware, _batches.requests_of(members, callback)) as prepared:
            submitted = self._run(_batches.submit(
                self._calls, prepared, bool(callback), name, key, planner_id, parent_of(self._calls.recorder)))
        return Batch(self, submitted, callback.decode if callback else None)

    def batch(self, batch_id: str | None = None) -> Batch[Any]:
        """Returns a handle for a batch or a for_each step. In a callback, the default is the callback's batch."""
        return Batch(self, _batches.Submitted(_batches.upstream_batch() if batch_id is None else batch_id, True, None))

    def job(self, job_id: str) -> Job[Any]:
        """Returns a handle for a job id, without contacting the cluster."""
        return Job(self, job_id, True)

    def jobs(self, *, queue: str = "", task: str = "", states: Iterable[State] = (),
             labels: Mapping[str, str] | None = None, schedule: str = "",
             waiting: Iterable[WaitReason] = ()) -> Iterator[JobInfo]:
        """Yields the jobs that match all filters, newest first and without their output."""
        check_task_filter(self._namespace.app, self._results, task)
        yield from self._list(list_filter(queue, task, states, labels, self._namespace.resolve(schedule), waiting))

    def _list(self, filters: dict[str, Any]) -> Iterator[JobInfo]:
        token = ""
        while True:
            page, token = self._run(self._calls.page(filters, token))
            yield from page
            if not token:
                return

    def cancel_many(self, job_ids: Iterable[str]) -> list[str]:
        """Cancels the jobs together, so that none of them starts because another one is gone.

        Returns the sorted ids, without those of jobs that have completed, failed, been replaced or do not exist.
        """
        return self._run(self._calls.cancel_many(job_ids))

    def demand(self, queue: str) -> int:
        """Returns the number of running jobs in a queue, plus the ready ones that its limits would allow to start."""
        return self._run(self._calls.demand(queue))

    def schedule(self, name: str, cron: str | Sequence[str], job: JobRequest[Any] | Sequence[Step], *,
                 time_zone: str = "UTC", overlap: Overlap = "skip", spec: Mapping[str, Any] | None = None) -> None:
        """Creates a schedule or replaces its definition. A list of steps makes it a workflow.

        `spec` sets any other field of ScheduleSpec. In a namespaced app, the schedule is APP.NAME in the cluster. In
        all calls, "OTHER:NAME" names a schedule of another namespace, and ":NAME" one outside of any.
        """
        request = ScheduleRequest(name, cron, job, time_zone, overlap, spec)
        self._run(_deployment.store(self._calls, self._namespace, [request]))

    def schedule_many(self, requests: Iterable[ScheduleRequest]) -> ScheduleChanges:
        """Creates or replaces up to 100,000 schedules, and writes only those that differ. It deletes none.

        If a definition is invalid, nothing changes. After an outage, some may be stored, and the call can be repeated.
        """
        return self._run(_deployment.store(self._calls, self._namespace, requests))

    def get_schedule(self, name: str) -> ScheduleInfo | None:
        """Returns a schedule's definition and state, or None if it does not exist."""
        return self._run(_schedules.get(self._calls, self._namespace.resolve(name)))

    def schedules(self, *, prefix: str = "", labels: Mapping[str, str] | None = None, only_paused: bool = False,
                  only_unhealthy: bool = False) -> Iterator[ScheduleInfo]:
        """Yields the schedules that match all filters, ordered by name. A namespaced app lists only its namespace."""
        filters, token = _schedules.list_filter(self._namespace, prefix, labels, only_paused, only_unhealthy), ""
        while True:
            page, token = self._run(_schedules.page(self._calls, filters, token))
            yield from page
            if not token:
                return

    def next_runs(self, name: str, count: int = 10) -> list[datetime]:
        """Returns the times at which a schedule starts its next runs, at most 1,000. It omits those during a pause."""
        return self._run(_schedules.next_runs(self._calls, self._namespace.resolve(name), count))

    def pause_schedule(self, name: str, *, until: datetime | None = None, reason: str = "") -> None:
        """Skips a schedule's ticks until it is resumed, or until a time. It does not shorten a longer pause."""
        self._run(_schedules.pause(self._calls, self._namespace.resolve(name), until, reason))

    def resume_schedule(self, name: str) -> None:
        """Ends a schedule's own pause, if it has one."""
        self._run(_schedules.change(self._calls, "ResumeSchedule", self._namespace.resolve(name)))

    def delete_schedule(self, name: str) -> None:
        """Deletes a schedule if it exists."""
        self._run(_schedules.delete(self._calls, self._namespace, name))

    def trigger(self, name: str, params: Params | None = None, *, ignore_overlap: bool = False,
                idempotency_key: str | None = None, run_dependents: bool | None = None) -> Run:
        """Starts a run of a schedule. Raises ApiError if the overlap policy skips or buffers it.

        The reason is then "skipped" or "buffered". A buffered run still starts later, so do not trigger it again.
        `ignore_overlap` starts the run at once.

        `run_dependents` is required if a dependent schedule does not declare the parameters in `params`. If it is
        true, that schedule runs without them. If it is false, no dependent schedule runs.

        If the schedule has no steps, its job has the run's id, and appears as a step with the schedule's name.
        """
        key = qualified(self._prefix, idempotency_key)
        call = self._calls.trigger(self._namespace.resolve(name), params, ignore_overlap, key, run_dependents)
        return Run(self, self._run(call))

    def run(self, run_id: str) -> Run:
        """Returns a handle for the id of a workflow's run, without contacting the cluster."""
        return Run(self, run_id)

    def approvals(self, schedule: str = "") -> Iterator[ApprovalInfo]:
        """Yields the open approvals in the token's scope, or only those of one workflow, oldest first."""
        token = ""
        while True:
            page, token = self._run(self._calls.approvals(self._namespace.resolve(schedule), token))
            yield from page
            if not token:
                return

    def close(self) -> None:
        """Closes the idle connections. The client remains usable."""
        self._transport.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Job(_JobHandle, Generic[R]):
    """A submitted job. `existing` is True if an earlier submit created it, as when a key has matched."""

    def __init__(self, client: Client, job_id: str, existing: bool,
                 decode: Callable[[Any], R] | None = None) -> None:
        self._client = client
        self._decode = decode
        self.id = job_id
        self.existing = existing

    def __repr__(self) -> str:
        return f"<Job {self.id}>"

    if TYPE_CHECKING:
        def _child_result(self) -> R:
            ...

    def info(self) -> JobInfo:
        """Returns the job's current state."""
        return self._client._run(self._client._calls.get(self.id))

    def wait(self, timeout: float | None = None, *, first_step: bool = False) -> JobInfo:
        """Waits until the job or its replacement has finished. Raises WaitTimeout after `timeout` seconds.

        The first step of a workflow has the id of its run. Unless `first_step` is true, that id means the whole run,
        and the method returns the first step that is in the run's final state.
        """
        return self._client._run(self._client._calls.wait(self.id, timeout, first_step))

    def result(self, timeout: float | None = None, *, first_step: bool = False) -> R:
        """Waits for the job and returns its result. Raises JobFailed, JobCancelled, ResultUnusable or WaitTimeout."""
        job = self.wait(timeout, first_step=first_step)
        return cast(R, result_of(job, self._decode or self._client._results.of_handle(job)))

    def children(self, *states: State) -> Iterator[JobInfo]:
        """Yields the jobs and batches that this job has submitted, or only those in one of the states, newest first."""
        return self._client._list({**list_filter("", "", states, None, "", ()), "parent_id": self.id})

    def cancel(self) -> JobInfo:
        """Requests cancellation. Raises ApiError (FAILED_PRECONDITION) if the job has completed or failed."""
        return self._client._run(self._client._calls.cancel(self.id))

    def run_now(self) -> None:
        """Queues a retrying or scheduled job without using a retry. Otherwise raises ApiError (FAILED_PRECONDITION)."""
        self._client._run(self._client._calls.run_now(self.id))

    def retry(self, *, from_start: bool = False) -> Job[R]:
        """Returns a new job that repeats this failed or cancelled one, or the job that already does so.

        It resumes from the checkpoint, unless `from_start` is true.
        """
        new = self._client._run(self._client._calls.retry_one(self.id, from_start))
        return Job(self._client, new["job_id"], new["existing"], self._decode)


class Batch(Job[dict[str, Any]], Generic[R]):
    """A batch, which is a job whose result is its counts. R is the type of its callback's result."""

    def __init__(self, client: Client, submitted: _batches.Submitted,
                 decode: Callable[[Any], R] | None = None) -> None:
        super().__init__(client, submitted.batch_id, submitted.existing)
        self._submitted, self._decode_callback = submitted, decode

    def _as_child(self) -> tuple[str, str]:
        return self._submitted.as_child()

    if TYPE_CHECKING:
        def _child_result(self) -> R:  # type: ignore[override]
            ...

    @property
    def callback(self) -> Job[R]:
        """The callback that submit_batch() submitted or reopen() retried. Raises ApiError if reopen() could not."""
        return Job(self._client, *self._submitted.callback_job(), self._decode_callback)

    def progress(self) -> BatchProgress:
        """Returns the current counts of the members."""
        return self._client._run(_batches.progress(self._client._calls, self.id))

    def members(self, *states: State) -> Iterator[Member]:
        """Yields the members in order, or only those in one of the states. Pages are read as they are needed."""
        token = ""
        while True:
            page, token = self._client._run(_batches.page(self._client._calls, self.id, states, token))
            yield from page
            if not token:
                return

    def results(self, timeout: float | None = None, *, convert: bool = False) -> Iterator[Any]:
        """Waits for the batch and yields the results in order.

        They are plain JSON. In a strict app, or with `convert`, those of the app's own tasks are converted.
        Raises ChronosError at a member without a result, or if the batch was never closed.
        """
        self._client._run(_batches.finish(self._client._calls, self.id, timeout))
        results = _results_of(self._client, self.id, convert)
        while results.has_more:
            for member in self._client._run(results.next_page()):
                yield results.of(member)

    def reopen(self, *, from_start: bool = False) -> Batch[R]:
        """Returns a new batch that retries the members that did not complete, and then the cancelled callback.

        They resume from their checkpoints, unless `from_start` is true.
        """
        return Batch(self._client, self._client._run(_batches.reopen(self._client._calls, self.id, from_start)),
                     self._decode_callback)


class Run:
    """A run of a workflow."""

    def __init__(self, client: Client, run_id: str) -> None:
        self._client = client
        self.id = run_id

    def __repr__(self) -> str:
        return f"<Run {self.id}>"

    def info(self) -> RunInfo:
        """Returns the current state of the run and its steps."""
        return self._client._run(self._client._calls.run("GetRun", self.id))

    def wait(self, timeout: float | None = None) -> RunInfo:
        """Waits until the run has finished in any state. Raises WaitTimeout after `timeout` seconds."""
        return self._client._run(self._client._calls.wait_for_run(self.id, timeout))

    def rerun(self, *, current_definition: bool = False, from_steps: Sequence[str] = (),
              ignore_overlap: bool = False, skip_dependents: bool = False) -> Run:
        """Starts a new run that repeats the failed steps, `from_steps`, and the steps after them.

        If the run has already been rerun, that rerun is returned. Jobs that were cancelled because the run did not
        complete are retried, unless `skip_dependents` is true.
        """
        call = self._client._calls.rerun(self.id, current_definition, from_steps, ignore_overlap, skip_dependents)
        return Run(self._client, self._client._run(call).id)

    def cancel(self) -> RunInfo:
        """Cancels all unfinished steps, except those with run_if_cancelled."""
        return self._client._run(self._client._calls.run("CancelRun", self.id))

    def approve(self, step: str = "", *, value: object = None, reason: str = "") -> ApprovalInfo:
        """Completes an open approval step. Later steps receive the approver, the reason and the JSON `value`.

        `step` may be omitted if the run has one approval step. The same caller can safely repeat the call. Raises
        ApiError (FAILED_PRECONDITION) if the step is not open yet, has expired, was cancelled or has another decision.
        """
        return self._client._run(self._client._calls.decide("ApproveStep", self.id, step, reason, value))

    def reject(self, step: str = "", *, reason: str = "") -> ApprovalInfo:
        """Fails an open approval step. The rules of approve() apply."""
        return self._client._run(self._client._calls.decide("RejectStep", self.id, step, reason))


def _ordered_keys(requests: Iterable[JobRequest[Any]]) -> set[str]:
    return {key for request in requests if (key := replaced_key(request) or awaited_key(request))}


class _LoopState(NamedTuple):
    """The part of an AsyncClient that belongs to one event loop."""

    runner: Runner
    submitter: Submitter
    last_submits: dict[str, asyncio.Future[None]]  # The end of the latest submit that replaces or awaits each key.


class AsyncClient:
    """A client for asyncio, with the arguments and methods of Client. Its number of connections is bounded."""

    def __init__(self, address: str | Sequence[str] | None = None, *, token: str | None = None,
                 token_file: Path | None = None, tls: ssl.SSLContext | None = None, timeout: float = 30,
                 trace: TraceHook | None = None) -> None:
        endpoints = Endpoints(address, token, token_file, tls)
        self._middleware: list[Middleware] = []  # An App replaces this and the next four attributes.
        self._prefix = ""
        self._namespace = Namespace()
        self._strict = False
        self._results = ResultTypes()
        self._calls = Calls(endpoints, timeout, trace)
        self._endpoints = endpoints
        self._transport = AsyncTransport(endpoints, REQUESTS_MAX + WATCHES_MAX)
        self._loops: dict[asyncio.AbstractEventLoop, _LoopState] = {}

    def _state(self) -> _LoopState:
        if not (state := self._loops.get(loop := asyncio.get_running_loop())):
            for other in list(self._loops):
                if other.is_closed():
                    self._loops.pop(other, None)
            runner = Runner(self._transport, self._endpoints)
            state = self._loops[loop] = _LoopState(runner, Submitter(loop, runner), {})
        return state

    def _run(self, call: Call[T]) -> Coroutine[Any, Any, T]:
        return self._state().runner.run(call)

    @contextlib.asynccontextmanager
    async def _in_order(self, keys: set[str]) -> AsyncIterator[set[asyncio.Future[None]]]:
        """Runs a submit after the loop's earlier submits that replace or await the same keys, including retries.

        It yields a set of futures, for which the later submits wait in addition to the block.
        """
        last_submits = self._state().last_submits
        earlier = {last_submits[key] for key in keys if key in last_submits}
        done = asyncio.get_running_loop().create_future()
        last_submits.update(dict.fromkeys(keys, done))

        def finish(_: object = None) -> None:
            done.set_result(None)
            for key in keys:
                if last_submits.get(key) is done:
                    del last_submits[key]

        try:
            # Inside testing.capture(), the timeout is 0.
            if earlier and (await asyncio.wait(earlier, timeout=self._calls._timeout or None))[1]:
                raise Unavailable("UNAVAILABLE", "the call timed out while it waited for earlier submits with the same "
                                  "unique key, and submitted nothing")
            yield earlier
        finally:
            if all(future.done() for future in earlier):
                finish()
            else:
                asyncio.gather(*earlier).add_done_callback(finish)

    def _submit(self, request: JobRequest[Any],
                abandoned: set[asyncio.Future[None]] | None = None) -> Coroutine[Any, Any, dict[str, Any]]:
        calls = self._calls
        if calls.recorder or repeated_start.is_active():
            return self._run(calls.submit(request))
        # The testing helpers choose the calls by the caller's context, which a shared request does not have.
        return self._state().submitter.submit(getattr(calls, "cluster", calls), request, abandoned)

    async def submit(self, request: JobRequest[R]) -> AsyncJob[R]:
        """See Client.submit. Concurrent calls share requests, but each has its own outcome."""
        check_request(request)
        if not (self._middleware or "unique" in request.spec or parent_of(self._calls.recorder)):
            return _handle(AsyncJob, self, request, await self._submit(request))  # The blocks below would do nothing.
        with submitting(self._middleware, [request]) as prepared:
            child, = linked(self._calls.recorder, prepared)
            async with self._in_order(_ordered_keys(prepared)) as abandoned:
                response = await self._submit(child, abandoned)
        return _handle(AsyncJob, self, request, response)

    async def submit_many(self, requests: Iterable[JobRequest[R]], *, idempotency_key: str | None = None,
                          partial: bool = False) -> list[AsyncJob[R]]:
        """See Client.submit_many."""
        key = qualified(self._prefix, idempotency_key)
        with submitting(self._middleware, with_bulk_key(requests, key)) as prepared:
            children = linked(self._calls.recorder, prepared)
            async with self._in_order(_ordered_keys(prepared)):
                results = await self._run(self._calls.submit_many(children, partial=partial))
            return _handles(prepared, results, AsyncJob, self)

    async def submit_batch(self, members: Iterable[JobRequest[Any]], callback: JobRequest[R] | None = None, *,
                           name: str = "", idempotency_key: str | None = None) -> AsyncBatch[R]:
        """See Client.submit_batch."""
        key = qualified(self._prefix, idempotency_key)
        with _batches.planner(key, name) as planner_id, \
                submitting(self._middleware, _batches.requests_of(members, callback)) as prepared:
            submitted = await self._run(_batches.submit(
                self._calls, prepared, bool(callback), name, key, planner_id, parent_of(self._calls.recorder)))
        return AsyncBatch(self, submitted, callback.decode if callback else None)

    def batch(self, batch_id: str | None = None) -> AsyncBatch[Any]:
        """See Client.batch."""
        batch_id = _batches.upstream_batch() if batch_id is None else batch_id
        return AsyncBatch(self, _batches.Submitted(batch_id, True, None))

    def job(self, job_id: str) -> AsyncJob[Any]:
        """See Client.job."""
        return AsyncJob(self, job_id, True)

    async def jobs(self, *, queue: str = "", task: str = "", states: Iterable[State] = (),
                   labels: Mapping[str, str] | None = None, schedule: str = "",
                   waiting: Iterable[WaitReason] = ()) -> AsyncIterator[JobInfo]:
        """See Client.jobs."""
        check_task_filter(self._namespace.app, self._results, task)
        filters = list_filter(queue, task, states, labels, self._namespace.resolve(schedule), waiting)
        async for job in self._list(filters):
            yield job

    async def _list(self, filters: dict[str, Any]) -> AsyncIterator[JobInfo]:
        token = ""
        while True:
            page, token = await self._run(self._calls.page(filters, token))
            for job in page:
                yield job
            if not token:
                return

    async def cancel_many(self, job_ids: Iterable[str]) -> list[str]:
        """See Client.cancel_many."""
        return await self._run(self._calls.cancel_many(job_ids))

    async def demand(self, queue: str) -> int:
        """See Client.demand."""
        return await self._run(self._calls.demand(queue))

    async def schedule(self, name: str, cron: str | Sequence[str], job: JobRequest[Any] | Sequence[Step], *,
                       time_zone: str = "UTC", overlap: Overlap = "skip",
                       spec: Mapping[str, Any] | None = None) -> None:
        """See Client.schedule."""
        request = ScheduleRequest(name, cron, job, time_zone, overlap, spec)
        await self._run(_deployment.store(self._calls, self._namespace, [request]))

    async def schedule_many(self, requests: Iterable[ScheduleRequest]) -> ScheduleChanges:
        """See Client.schedule_many."""
        return await self._run(_deployment.store(self._calls, self._namespace, requests))

    async def get_schedule(self, name: str) -> ScheduleInfo | None:
        """See Client.get_schedule."""
        return await self._run(_schedules.get(self._calls, self._namespace.resolve(name)))

    async def schedules(self, *, prefix: str = "", labels: Mapping[str, str] | None = None, only_paused: bool = False,
                        only_unhealthy: bool = False) -> AsyncIterator[ScheduleInfo]:
        """See Client.schedules."""
        filters, token = _schedules.list_filter(self._namespace, prefix, labels, only_paused, only_unhealthy), ""
        while True:
            page, token = await self._run(_schedules.page(self._calls, filters, token))
            for schedule in page:
                yield schedule
            if not token:
                return

    async def next_runs(self, name: str, count: int = 10) -> list[datetime]:
        """See Client.next_runs."""
        return await self._run(_schedules.next_runs(self._calls, self._namespace.resolve(name), count))

    async def pause_schedule(self, name: str, *, until: datetime | None = None, reason: str = "") -> None:
        """See Client.pause_schedule."""
        await self._run(_schedules.pause(self._calls, self._namespace.resolve(name), until, reason))

    async def resume_schedule(self, name: str) -> None:
        """See Client.resume_schedule."""
        await self._run(_schedules.change(self._calls, "ResumeSchedule", self._namespace.resolve(name)))

    async def delete_schedule(self, name: str) -> None:
        """See Client.delete_schedule."""
        await self._run(_schedules.delete(self._calls, self._namespace, name))

    async def trigger(self, name: str, params: Params | None = None, *, ignore_overlap: bool = False,
                      idempotency_key: str | None = None, run_dependents: bool | None = None) -> AsyncRun:
        """See Client.trigger."""
        key = qualified(self._prefix, idempotency_key)
        call = self._calls.trigger(self._namespace.resolve(name), params, ignore_overlap, key, run_dependents)
        return AsyncRun(self, await self._run(call))

    def run(self, run_id: str) -> AsyncRun:
        """See Client.run."""
        return AsyncRun(self, run_id)

    async def approvals(self, schedule: str = "") -> AsyncIterator[ApprovalInfo]:
        """See Client.approvals."""
        token = ""
        while True:
            page, token = await self._run(self._calls.approvals(self._namespace.resolve(schedule), token))
            for approval in page:
                yield approval
            if not token:
                return

    async def close(self) -> None:
        """See Client.close."""
        await self._transport.close()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class AsyncJob(_JobHandle, Generic[R]):
    """A submitted job, with the methods of Job as coroutines."""

    def __init__(self, client: AsyncClient, job_id: str, existing: bool,
                 decode: Callable[[Any], R] | None = None) -> None:
        self._client = client
        self._decode = decode
        self.id = job_id
        self.existing = existing

    def __repr__(self) -> str:
        return f"<AsyncJob {self.id}>"

    if TYPE_CHECKING:
        def _child_result(self) -> R:
            ...

    async def info(self) -> JobInfo:
        """See Job.info."""
        return await self._client._run(self._client._calls.get(self.id))

    async def wait(self, timeout: float | None = None, *, first_step: bool = False) -> JobInfo:
        """See Job.wait."""
        return await self._client._run(self._client._calls.wait(self.id, timeout, first_step))

    async def result(self, timeout: float | None = None, *, first_step: bool = False) -> R:
        """See Job.result."""
        job = await self.wait(timeout, first_step=first_step)
        return cast(R, result_of(job, self._decode or self._client._results.of_handle(job)))

    def children(self, *states: State) -> AsyncIterator[JobInfo]:
        """See Job.children."""
        return self._client._list({**list_filter("", "", states, None, "", ()), "parent_id": self.id})

    async def cancel(self) -> JobInfo:
        """See Job.cancel."""
        return await self._client._run(self._client._calls.cancel(self.id))

    async def run_now(self) -> None:
        """See Job.run_now."""
        await self._client._run(self._client._calls.run_now(self.id))

    async def retry(self, *, from_start: bool = False) -> AsyncJob[R]:
        """See Job.retry."""
        new = await self._client._run(self._client._calls.retry_one(self.id, from_start))
        return AsyncJob(self._client, new["job_id"], new["existing"], self._decode)


class AsyncBatch(AsyncJob[dict[str, Any]], Generic[R]):
    """A batch, with the methods of Batch as coroutines and asynchronous iterators."""

    def __init__(self, client: AsyncClient, submitted: _batches.Submitted,
                 decode: Callable[[Any], R] | None = None) -> None:
        super().__init__(client, submitted.batch_id, submitted.existing)
        self._submitted, self._decode_callback = submitted, decode

    def _as_child(self) -> tuple[str, str]:
        return self._submitted.as_child()

    if TYPE_CHECKING:
        def _child_result(self) -> R:  # type: ignore[override]
            ...

    @property
    def callback(self) -> AsyncJob[R]:
        """See Batch.callback."""
        return AsyncJob(self._client, *self._submitted.callback_job(), self._decode_callback)

    async def progress(self) -> BatchProgress:
        """See Batch.progress."""
        return await self._client._run(_batches.progress(self._client._calls, self.id))

    async def members(self, *states: State) -> AsyncIterator[Member]:
        """See Batch.members."""
        token = ""
        while True:
            page, token = await self._client._run(_batches.page(self._client._calls, self.id, states, token))
            for member in page:
                yield member
            if not token:
                return

    async def results(self, timeout: float | None = None, *, convert: bool = False) -> AsyncIterator[Any]:
        """See Batch.results."""
        await self._client._run(_batches.finish(self._client._calls, self.id, timeout))
        results = _results_of(self._client, self.id, convert)
        while results.has_more:
            for member in await self._client._run(results.next_page()):
                yield results.of(member)

    async def reopen(self, *, from_start: bool = False) -> AsyncBatch[R]:
        """See Batch.reopen."""
        submitted = await self._client._run(_batches.reopen(self._client._calls, self.id, from_start))
        return AsyncBatch(self._client, submitted, self._decode_callback)


class AsyncRun:
    """A run of a workflow, with the methods of Run as coroutines."""

    def __init__(self, client: AsyncClient, run_id: str) -> None:
        self._client = client
        self.id = run_id

    def __repr__(self) -> str:
        return f"<AsyncRun {self.id}>"

    async def info(self) -> RunInfo:
        """See Run.info."""
        return await self._client._run(self._client._calls.run("GetRun", self.id))

    async def wait(self, timeout: float | None = None) -> RunInfo:
        """See Run.wait."""
        return await self._client._run(self._client._calls.wait_for_run(self.id, timeout))

    async def rerun(self, *, current_definition: bool = False, from_steps: Sequence[str] = (),
                    ignore_overlap: bool = False, skip_dependents: bool = False) -> AsyncRun:
        """See Run.rerun."""
        call = self._client._calls.rerun(self.id, current_definition, from_steps, ignore_overlap, skip_dependents)
        return AsyncRun(self._client, (await self._client._run(call)).id)

    async def cancel(self) -> RunInfo:
        """See Run.cancel."""
        return await self._client._run(self._client._calls.run("CancelRun", self.id))

    async def approve(self, step: str = "", *, value: object = None, reason: str = "") -> ApprovalInfo:
        """See Run.approve."""
        return await self._client._run(self._client._calls.decide("ApproveStep", self.id, step, reason, value))

    async def reject(self, step: str = "", *, reason: str = "") -> ApprovalInfo:
        """See Run.reject."""
        return await self._client._run(self._client._calls.decide("RejectStep", self.id, step, reason))
