"""Helpers for the unit tests of applications. They need no cluster."""
from __future__ import annotations

import asyncio
import contextlib
import inspect
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, TypeVar, cast

from ._app import App, Task
from ._calls import Call, Calls
from ._errors import ApiError
from ._execute import execute, execute_async
from ._handler import Context, UpstreamFailure, current
from ._jobs import JobRequest, Progress, to_json

__all__ = ["capture", "run", "run_async"]

R = TypeVar("R")


@contextlib.contextmanager
def _attempt(app: App, request: JobRequest[Any], attempt: int, failures: int, progress: list[Progress] | None,
             **workflow: object) -> Iterator[tuple[Task[Any, Any, Any], Context]]:
    """Sets the context of an attempt, and yields the task and the context."""
    task = json.loads(to_json(request.spec["task"]))
    assignment = {"attempt": {"job_id": "test", "attempt": attempt, "fencing_token": attempt}, "task": task["name"],
                  "input": task["input"], "queue": request.spec.get("queue", "default"), "failures": failures,
                  **request.fields, **json.loads(to_json(workflow))}

    def notify(kind: str, value: Any) -> None:
        if kind == "progress" and progress is not None:
            progress.append(Progress(value[0] / 1000, value[1]))

    registered = app.tasks[task["name"]]
    context = Context(assignment, notify, inspect.iscoroutinefunction(registered.function))
    token = current.set(context)
    try:
        yield registered, context
    finally:
        current.reset(token)


def _result(task: Task[Any, Any, Any], result: bytes) -> Any:
    decode = task._types.result_decoder()
    return decode(json.loads(result)) if decode else json.loads(result)


def run(app: App, request: JobRequest[R], *, attempt: int = 1, failures: int = 0,
        progress: list[Progress] | None = None, inputs: Mapping[str, Any] | None = None,
        params: Mapping[str, str] | None = None, step: str = "", run_id: str = "",
        upstream_failures: Sequence[UpstreamFailure] = ()) -> R:
    """Runs one attempt of a task in this thread, and returns its result.

    As on a worker, the middleware runs, and the input and the result pass through JSON. The handler's exceptions
    propagate, and an invalid input or result raises Final. Progress reports are appended to `progress`. The other
    arguments set the context.
    """
    with _attempt(app, request, attempt, failures, progress, inputs=dict(inputs or {}), params=dict(params or {}),
                  step=step, run_id=run_id, upstream_failures=[vars(item) for item in upstream_failures]) as call:
        task, context = call
        return cast(R, _result(task, asyncio.run(execute_async(*call)) if context.is_async else execute(*call)))


async def run_async(app: App, request: JobRequest[R], *, attempt: int = 1, failures: int = 0,
                    progress: list[Progress] | None = None, inputs: Mapping[str, Any] | None = None,
                    params: Mapping[str, str] | None = None, step: str = "", run_id: str = "",
                    upstream_failures: Sequence[UpstreamFailure] = ()) -> R:
    """Does the same as run() on the running event loop."""
    with _attempt(app, request, attempt, failures, progress, inputs=dict(inputs or {}), params=dict(params or {}),
                  step=step, run_id=run_id, upstream_failures=[vars(item) for item in upstream_failures]) as call:
        return cast(R, _result(call[0], await execute_async(*call)))


def _unique_key(spec: Mapping[str, Any]) -> tuple[str, str | None]:
    return spec.get("queue") or "default", (spec.get("unique") or {}).get("key")


class _Recorder(Calls):
    def __init__(self) -> None:
        self._count = 0
        self.requests: list[JobRequest[Any]] = []

    def _send(self, *_: object, **__: object) -> Call[dict[str, Any]]:
        raise RuntimeError("only submits work inside capture(); run a captured job with chronos_tasks.testing.run")

    def submit(self, request: JobRequest[Any]) -> Call[dict[str, Any]]:
        yield 0.0
        return self._record(request)

    def submit_many(self, requests: Sequence[JobRequest[Any]]) -> Call[list[dict[str, Any] | ApiError]]:
        yield 0.0
        return [self._record(request) for request in requests]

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
