"""Helpers for the unit tests of applications. They need no cluster."""
from __future__ import annotations

import asyncio
import contextlib
import inspect
import itertools
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, TypeVar, cast

from ._app import App, Task
from ._batches import LOCAL_ID, Member, count, local_members
from ._calls import Call, Calls
from ._errors import ApiError
from ._execute import execute, execute_async
from ._handler import Context, UpstreamFailure, current
from ._jobs import JobRequest, Progress, to_json

__all__ = ["capture", "run", "run_async", "run_batch", "run_batch_async"]

R = TypeVar("R")
_NO_ITEM: Any = object()


@contextlib.contextmanager
def _attempt(app: App, request: JobRequest[Any], attempt: int, failures: int, progress: list[Progress] | None,
             item: object, results: Sequence[object] | None,
             **workflow: Any) -> Iterator[tuple[Task[Any, Any, Any], Context]]:
    """Sets the context of an attempt, and yields the task and the context."""
    task = json.loads(to_json(request.spec["task"]))
    if item is not _NO_ITEM:
        workflow.update(item=item, member_of="test-step", step=workflow["step"] or "test")
        if task.get("input") is None:
            task["input"] = json.loads(to_json(item))
    elif "in_batch" in request.spec:
        workflow["member_of"] = request.spec["in_batch"]
    members = [Member(i, "test", "failed", error=f"{type(r).__name__}: {r}") if isinstance(r, Exception)
               else Member(i, "test", "completed", json.loads(to_json(r))) for i, r in enumerate(results or ())]
    if results is not None:
        workflow["inputs"][LOCAL_ID] = {"batch": LOCAL_ID, **vars(count(members))}
    assignment = {"attempt": {"job_id": "test", "attempt": attempt, "fencing_token": attempt}, "task": task["name"],
                  "input": task.get("input"), "queue": request.spec.get("queue", "default"), "failures": failures,
                  **request.fields, **json.loads(to_json(workflow))}

    def notify(kind: str, value: Any) -> None:
        if kind == "progress" and progress is not None:
            progress.append(Progress(value[0] / 1000, value[1]))

    registered = app.tasks[task["name"]]
    context = Context(assignment, notify, inspect.iscoroutinefunction(registered.function))
    token, members_token = current.set(context), local_members.set(members)
    try:
        yield registered, context
    finally:
        current.reset(token)
        local_members.reset(members_token)


def _result(task: Task[Any, Any, Any], result: bytes) -> Any:
    decode = task._types.result_decoder()
    return decode(json.loads(result)) if decode else json.loads(result)


def run(app: App, request: JobRequest[R], *, attempt: int = 1, failures: int = 0,
        progress: list[Progress] | None = None, inputs: Mapping[str, Any] | None = None,
        params: Mapping[str, str] | None = None, step: str = "", run_id: str = "",
        upstream_failures: Sequence[UpstreamFailure] = (), item: object = _NO_ITEM, position: int = 0,
        results: Sequence[object] | None = None) -> R:
    """Runs one attempt of a task in this thread, and returns its result.

    As on a worker, the middleware runs, and the input and the result pass through JSON. The handler's exceptions
    propagate, and an invalid input or result raises Final. Progress reports are appended to `progress`. For a
    callback, `results` are those of its batch, where an exception stands for a failed member. The other arguments
    set the context.
    """
    with _attempt(app, request, attempt, failures, progress, item, results, inputs=dict(inputs or {}),
                  params=dict(params or {}), step=step, run_id=run_id, position=position,
                  upstream_failures=list(map(vars, upstream_failures))) as call:
        task, context = call
        return cast(R, _result(task, asyncio.run(execute_async(*call)) if context.is_async else execute(*call)))


async def run_async(app: App, request: JobRequest[R], *, attempt: int = 1, failures: int = 0,
                    progress: list[Progress] | None = None, inputs: Mapping[str, Any] | None = None,
                    params: Mapping[str, str] | None = None, step: str = "", run_id: str = "",
                    upstream_failures: Sequence[UpstreamFailure] = (), item: object = _NO_ITEM, position: int = 0,
                    results: Sequence[object] | None = None) -> R:
    """Does the same as run() on the running event loop."""
    with _attempt(app, request, attempt, failures, progress, item, results, inputs=dict(inputs or {}),
                  params=dict(params or {}), step=step, run_id=run_id, position=position,
                  upstream_failures=list(map(vars, upstream_failures))) as call:
        return cast(R, _result(call[0], await execute_async(*call)))


def _unique_key(spec: Mapping[str, Any]) -> tuple[str, str | None]:
    return spec.get("queue") or "default", (spec.get("unique") or {}).get("key")


def _batch_in(requests: Sequence[JobRequest[Any]]) -> tuple[list[JobRequest[Any]], JobRequest[Any]]:
    """Returns the members and the callback of the one captured batch that has a callback."""
    found = [(job_id, r) for r in requests for job_id in r.spec.get("after", ()) if job_id.startswith(LOCAL_ID)]
    if len(found) != 1:
        raise ValueError(f"expected the captured jobs of one batch with a callback, but found {len(found)} callbacks")
    return [r for r in requests if r.spec.get("in_batch") == found[0][0]], found[0][1]


@contextlib.contextmanager
def _member(app: App, request: JobRequest[Any], callback: JobRequest[Any],
            results: list[object]) -> Iterator[tuple[Task[Any, Any, Any], Context]]:
    """Sets the context of the next member, and records its exception if the callback runs after failures."""
    with _attempt(app, request, 1, 0, None, _NO_ITEM, None, position=len(results)) as call:
        try:
            yield call
        except Exception as error:
            if callback.spec.get("when", "DEPENDENCY_RULE_ALL_SUCCESS") == "DEPENDENCY_RULE_ALL_SUCCESS":
                raise
            results.append(error)


def _is_needed(callback: JobRequest[Any], results: list[object]) -> bool:
    return callback.spec.get("when") != "DEPENDENCY_RULE_ANY_FAILED" or any(isinstance(r, Exception) for r in results)


def run_batch(app: App, requests: Sequence[JobRequest[Any]]) -> Any:
    """Runs each member of a batch that capture() recorded, and then its callback. Returns the callback's result.

    A member's exception propagates, unless the callback's `when` lets it run after failures. If "any_failed" is not
    met, the result is None.
    """
    members, callback = _batch_in(requests)
    results: list[object] = []
    for request in members:
        with _member(app, request, callback, results) as call:
            results.append(json.loads(asyncio.run(execute_async(*call)) if call[1].is_async else execute(*call)))
    return run(app, callback, results=results) if _is_needed(callback, results) else None


async def run_batch_async(app: App, requests: Sequence[JobRequest[Any]]) -> Any:
    """Does the same as run_batch() on the running event loop."""
    members, callback = _batch_in(requests)
    results: list[object] = []
    for request in members:
        with _member(app, request, callback, results) as call:
            results.append(json.loads(await execute_async(*call)))
    return await run_async(app, callback, results=results) if _is_needed(callback, results) else None


class _Recorder(Calls):
    _batches = itertools.count(1)

    def __init__(self) -> None:
        self._count = self._timeout = 0
        self.requests: list[JobRequest[Any]] = []

    def _send(self, *_: object, **__: object) -> Call[dict[str, Any]]:
        raise RuntimeError("only submits work inside capture(); run a captured job with chronos_tasks.testing.run")

    def submit(self, request: JobRequest[Any]) -> Call[dict[str, Any]]:
        yield 0.0
        return self._record(request)

    def submit_many(self, requests: Sequence[JobRequest[Any]], ordered: bool = False,
                    partial: bool = True) -> Call[list[dict[str, Any] | ApiError]]:
        yield 0.0
        return [self._record(request) for request in requests]

    def create_batch(self, request: JobRequest[Any]) -> Call[dict[str, Any]]:
        yield 0.0
        return {"job_id": f"{LOCAL_ID}{next(self._batches)}", "existing": False}

    def close_batch(self, batch_id: str) -> Call[int]:
        yield 0.0
        return sum(request.spec.get("in_batch") == batch_id for request in self.requests)

    def _record(self, request: JobRequest[Any]) -> dict[str, Any]:
        spec = json.loads(to_json(request.spec))
        if (spec.get("unique") or {}).get("on_conflict") == "UNIQUE_CONFLICT_REPLACE":
            if not spec["unique"].get("key"):
                raise ApiError("INVALID_ARGUMENT", "spec.unique.key: is required")
            self.requests[:] = [old for old in self.requests if _unique_key(old.spec) != _unique_key(spec)]
        self.requests.append(JobRequest(spec, request.fields))
        self._count += 1
        return {"job_id": f"test{self._count}", "existing": False}


@contextlib.contextmanager
def capture(app: App) -> Iterator[list[JobRequest[Any]]]:
    """Yields a list that receives the app's submits instead of the cluster. A replaced job leaves the list."""
    recorder = _Recorder()
    saved = app.client._calls, app.async_client._calls
    app.client._calls = app.async_client._calls = recorder
    try:
        yield recorder.requests
    finally:
        app.client._calls, app.async_client._calls = saved
