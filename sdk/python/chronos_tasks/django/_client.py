"""The clients of a Django project. Inside a transaction, they store each submit in the outbox."""
from __future__ import annotations

import collections
import contextlib
import contextvars
import hashlib
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, TypeVar, cast

from asgiref.sync import sync_to_async
from django.db import connections
from django.db.transaction import TransactionManagementError

from .._app import App
from .._client import batches
from .._client.calls import Params, _parts, check_thread, param_text, uses_positions
from .._client.client import AsyncBatch, AsyncClient, AsyncJob, AsyncRun, Batch, Client, Job, Run
from .._common import repeated_start
from .._common.errors import ApiError, BatchError, BatchTypeError, BatchValueError
from .._common.jobs import JobRequest, qualified, strings, to_json, unique_key, with_bulk_key
from .._common.validate import validate
from .._handler.children import content_digest, parent_of, parents_of, with_parent, without_order
from .._handler.context import context
from .._handler.hooks import submitting
from ..outbox._rows import storable
from . import _rows
from ._deferred import IMMEDIATE, Deferred, deciding, job_content, recorder_of
from ._outbox import home
from ._transactions import (has_event_loop, is_manual, is_only_in_test, open_transactions, orm_thread,
                            transactions_of)

R = TypeVar("R")
T = TypeVar("T")
_VALID_ID = "j11"

_is_immediate = contextvars.ContextVar("chronos_tasks.immediate", default=False)


@contextlib.contextmanager
def immediate_submits() -> Iterator[None]:
    """Makes the submits of the block ignore any transaction. Their jobs can run before its commit, or without one."""
    token = _is_immediate.set(True)
    try:
        yield
    finally:
        _is_immediate.reset(token)


def _is_exempt() -> bool:
    return _is_immediate.get() or repeated_start.is_active()


def _reject_unreachable(transactions: Sequence[Any], remedy: str) -> None:
    if not all(map(is_only_in_test, transactions)):
        raise TransactionManagementError("a job was submitted on an event loop, from which the call cannot reach the "
                                         f"open transaction; {remedy}, or submit inside {IMMEDIATE}")


def followed_transactions(app: App) -> list[Any]:
    """Returns the connections on whose commit a blocking submit depends. If there is none, the submit is immediate."""
    if _is_exempt():
        return []
    if not (transactions := open_transactions()) and has_event_loop():
        _reject_unreachable(transactions_of(threading.current_thread()),
                            "run the coroutine with async_to_sync() instead of asyncio.run()")
        _reject_unreachable(transactions_of(orm_thread()), "use `await task.submit_async()` or app.async_client")
    if manual := next(filter(is_manual, transactions), None):
        # A program that has only read often never commits, and would lose its job silently.
        raise TransactionManagementError(
            f"a job was submitted inside a transaction of the database {manual.alias} while autocommit is off; submit "
            f"it after the commit, with submit_via_outbox() before the commit, or inside {IMMEDIATE}")
    if own := [each for each in transactions if not is_only_in_test(each)]:
        return deciding(own)
    # Without the testing helpers, the job of a TestCase must not reach a real cluster.
    return [] if not transactions or recorder_of(app) else [each for each in transactions if each.alias == home()]


def _checked(request: JobRequest[Any]) -> JobRequest[Any]:
    """Returns the request to store. Raises an error if no node would accept it, or if its caller needs a response."""
    if isinstance(unique := request.spec.get("unique"), dict) and unique.get("on_conflict") == "UNIQUE_CONFLICT_REFUSE":
        raise TransactionManagementError(
            'a submit with unique_conflict="refuse" cannot report a conflict inside a transaction; choose another '
            f"rule, or submit the job in transaction.on_commit() or inside {IMMEDIATE}")
    return storable(request)


def _checked_link(request: JobRequest[Any], position: int) -> JobRequest[Any]:
    """Does the same as _checked() for a request of submit_many, which can depend on earlier positions."""
    if not uses_positions(request):
        return _checked(request)
    after = strings(request.spec["after"])
    for link in after:
        if link.startswith("#") and not (link[1:].isdecimal() and int(link[1:]) < position):
            raise ApiError("INVALID_ARGUMENT", f"spec.after: {link} is not an earlier job of this call")
    ids = [_VALID_ID if link.startswith("#") else link for link in after]
    return JobRequest(request.spec, _checked(JobRequest({**request.spec, "after": ids}, request.fields)).fields)


def _parents(app: App, requests: Sequence[JobRequest[Any]]) -> list[dict[str, Any] | None]:
    return parents_of(app.client._calls.recorder, requests, are_rows=True)


def _store_job(app: App, transactions: Sequence[Any], request: JobRequest[Any],
               check: Callable[[JobRequest[Any]], JobRequest[Any]] = _checked) -> Deferred:
    with submitting(app._hooks.around_submit, [request]) as (prepared,):
        check_thread([prepared.fields.get("idempotency_key")])
        content = job_content(app, with_parent(check(prepared), _parents(app, [prepared])[0]))
        return Deferred(app, transactions, [(content, unique_key(prepared))])


def store_explicitly(app: App, request: JobRequest[Any], using: str | None) -> None:
    """Stores a job in the transaction of a database, or by default in the open ones. It also works without one."""
    if not repeated_start.is_active():
        own = [] if using else deciding([each for each in open_transactions() if not is_only_in_test(each)])
        _store_job(app, own or [connections[using or home()]], request, storable)


def _store_many(app: App, transactions: Sequence[Any], requests: Iterable[JobRequest[Any]], key: str | None,
                partial: bool, make: Callable[..., T]) -> list[T]:
    """Stores the jobs, and returns their handles. Unless `partial` is true, an invalid job rejects all of them."""
    with submitting(app._hooks.around_submit, with_bulk_key(requests, qualified(app._prefix, key))) as prepared:
        check_thread(request.fields.get("idempotency_key") for request in prepared)
        is_linked = any(map(uses_positions, prepared))
        valid: dict[int, JobRequest[Any]] = {}
        results: dict[int, Any] = {}
        kind = BatchError
        for i, (request, parent) in enumerate(zip(prepared, _parents(app, prepared))):
            try:
                valid[i] = with_parent(_checked_link(request, i), parent)
            except ApiError as error:
                results[i] = error
            except (TypeError, ValueError, RecursionError) as error:
                results[i] = ApiError("INVALID_ARGUMENT", f"the request is not JSON: {error}")
                kind = BatchTypeError if isinstance(error, TypeError) else BatchValueError
        if results and (is_linked or not partial):
            unsent = ApiError("ABORTED", "the job was not stored, because another request is invalid", "not-sent")
            raise kind([results.get(i, unsent) for i in range(len(prepared))])
        jobs = [_rows.keyed_job(request) if is_linked else job_content(app, request, len(valid) > _rows.GROUP_JOBS)
                for request in valid.values()]
        if is_linked and len(list(_parts(list(map(to_json, jobs))))) > 1:
            raise ValueError('jobs that depend on positions such as "#0" must fit in one call: 1,000 jobs and 1 MiB')
        deferred = Deferred(app, transactions, [({"call": "submit_many", "jobs": jobs}, "")] if is_linked else
                            list(zip(jobs, map(unique_key, valid.values()))))
        for row, i in enumerate(valid):
            results[i] = make(deferred, prepared[i].decode, *((0, i) if is_linked else (row, None)))
        ordered = [results[i] for i in range(len(prepared))]
        if len(valid) < len(prepared):
            raise BatchError(ordered)
        return ordered


def _store_batch(app: App, transactions: Sequence[Any], members: Iterable[JobRequest[Any]],
                 callback: JobRequest[Any] | None, name: str, key: str | None) -> Deferred:
    key = qualified(app._prefix, key)
    with batches.planner(key, name) as planner_id, \
            submitting(app._hooks.around_submit, batches.requests_of(members, callback)) as prepared:
        own, last = (prepared[:-1], prepared[-1]) if callback else (prepared, None)
        batches._check(own, last)
        check_thread([key])
        validate(JobRequest({"batch": {}, "name": name}))
        jobs = [_rows.job(_checked(member)) for member in own]
        if last:
            jobs.append(_rows.job(JobRequest(last.spec, _checked(batches._after(_VALID_ID, last, {})).fields)))
        parent = parent_of(app.client._calls.recorder)
        if planner_id:  # A retry of the task repeats an equal batch. Nothing could report a different one to it.
            digest = (without_order(content_digest(own, last)) if parent
                      else hashlib.sha256(to_json([job["spec"] for job in jobs])).hexdigest())
            key = f"job {context().origin_id} {name} {digest}"
        return Deferred(app, transactions, [({"call": "submit_batch", "jobs": jobs, "has_callback": bool(callback),
                                              "name": name, "key": key, "has_own_key": bool(key) and not planner_id,
                                              "parent": parent}, "")])


def _store_trigger(app: App, transactions: Sequence[Any], name: str, params: Params | None, ignore_overlap: bool,
                   key: str | None, run_dependents: bool | None) -> Deferred:
    key, values = qualified(app._prefix, key), {param: param_text(value) for param, value in dict(params or {}).items()}
    check_thread([key])
    if param := next((param for param, value in values.items() if not isinstance(value, str)), None):
        raise ApiError("INVALID_ARGUMENT", f"the parameter {param} must be a string, an integer, a boolean or a date")
    return Deferred(app, transactions, [({"call": "trigger", "name": app._namespace.resolve(name), "params": values,
                                          "ignore_overlap": ignore_overlap, "key": key,
                                          "run_dependents": run_dependents}, "")])


class _Handle:
    """Replaces the attributes of a handle that only the cluster can supply. `item` is a position in the row's list."""

    def __init__(self, client: Any, deferred: Deferred, decode: Any = None, row: int = 0,
                 item: int | None = None) -> None:
        self._client, self._deferred, self._row, self._item = client, deferred, row, item
        is_batch = isinstance(self, (Batch, AsyncBatch))
        vars(self).update(_decode=None if is_batch else decode, _decode_callback=decode)

    def _outcome(self) -> _rows.Outcome:
        outcome = self._deferred.outcome(self._row)
        return outcome if self._item is None else cast(_rows.Outcome, outcome["jobs"][self._item])

    def __getattr__(self, name: str) -> Any:
        if field := {"id": "job_id", "existing": "existing", "_submitted": "batch"}.get(name):
            with contextlib.suppress(KeyError):
                return self._outcome()[field]
        raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")

    def __repr__(self) -> str:
        return super().__repr__() if self._deferred.has_id(self._row) else f"<{type(self).__name__} without an id>"


class DeferredJob(_Handle, Job[Any]):
    pass


class DeferredBatch(_Handle, Batch[Any]):
    pass


class DeferredRun(_Handle, Run):
    pass


class DeferredAsyncJob(_Handle, AsyncJob[Any]):
    pass


class DeferredAsyncBatch(_Handle, AsyncBatch[Any]):
    pass


class DeferredAsyncRun(_Handle, AsyncRun):
    pass


class ProjectClient(Client):
    _app: App

    def submit(self, request: JobRequest[R]) -> Job[R]:
        if transactions := followed_transactions(self._app):
            return DeferredJob(self, _store_job(self._app, transactions, request), request.decode)
        return super().submit(request)

    def submit_many(self, requests: Iterable[JobRequest[R]], *, idempotency_key: str | None = None,
                    partial: bool = False) -> list[Job[R]]:
        if transactions := followed_transactions(self._app):
            return _store_many(self._app, transactions, requests, idempotency_key, partial,
                               lambda *args: DeferredJob(self, *args))
        return super().submit_many(requests, idempotency_key=idempotency_key, partial=partial)

    def submit_batch(self, members: Iterable[JobRequest[Any]], callback: JobRequest[R] | None = None, *,
                     name: str = "", idempotency_key: str | None = None) -> Batch[R]:
        if transactions := followed_transactions(self._app):
            deferred = _store_batch(self._app, transactions, members, callback, name, idempotency_key)
            return DeferredBatch(self, deferred, callback and callback.decode)
        return super().submit_batch(members, callback, name=name, idempotency_key=idempotency_key)

    def trigger(self, name: str, params: Params | None = None, *, ignore_overlap: bool = False,
                idempotency_key: str | None = None, run_dependents: bool | None = None) -> Run:
        if transactions := followed_transactions(self._app):
            return DeferredRun(self, _store_trigger(self._app, transactions, name, params, ignore_overlap,
                                                    idempotency_key, run_dependents))
        return super().trigger(name, params, ignore_overlap=ignore_overlap, idempotency_key=idempotency_key,
                               run_dependents=run_dependents)


class AsyncProjectClient(AsyncClient):
    """A coroutine is inside a transaction if the thread in which it uses the ORM is, as under async_to_sync()."""

    _app: App
    _visits: collections.Counter[threading.Thread | None] = collections.Counter()  # The calls that wait for a thread.

    async def _store(self, store: Callable[..., T], *args: Any) -> T | None:
        """Calls `store` in the caller's transactions. Returns None if there is none."""
        def visit() -> T | None:
            transactions = followed_transactions(self._app)
            return store(self._app, transactions, *args) if transactions else None

        if _is_exempt():
            return None
        if transactions_of(threading.current_thread()):
            return visit()
        thread = orm_thread()
        # A submit must not overtake one that is still waiting for the thread.
        if thread is threading.current_thread() or not (self._visits[thread] or transactions_of(thread)):
            return None
        self._visits[thread] += 1
        try:
            return cast("T | None", await sync_to_async(visit)())
        finally:
            self._visits[thread] -= 1
            if not self._visits[thread]:
                del self._visits[thread]

    async def submit(self, request: JobRequest[R]) -> AsyncJob[R]:
        if deferred := await self._store(_store_job, request):
            return DeferredAsyncJob(self, deferred, request.decode)
        return await super().submit(request)

    async def submit_many(self, requests: Iterable[JobRequest[R]], *, idempotency_key: str | None = None,
                          partial: bool = False) -> list[AsyncJob[R]]:
        jobs: list[AsyncJob[R]] | None = await self._store(_store_many, requests, idempotency_key, partial,
                                                           lambda *args: DeferredAsyncJob(self, *args))
        if jobs is not None:
            return jobs
        return await super().submit_many(requests, idempotency_key=idempotency_key, partial=partial)

    async def submit_batch(self, members: Iterable[JobRequest[Any]], callback: JobRequest[R] | None = None, *,
                           name: str = "", idempotency_key: str | None = None) -> AsyncBatch[R]:
        if deferred := await self._store(_store_batch, members, callback, name, idempotency_key):
            return DeferredAsyncBatch(self, deferred, callback and callback.decode)
        return await super().submit_batch(members, callback, name=name, idempotency_key=idempotency_key)

    async def trigger(self, name: str, params: Params | None = None, *, ignore_overlap: bool = False,
                      idempotency_key: str | None = None, run_dependents: bool | None = None) -> AsyncRun:
        if deferred := await self._store(_store_trigger, name, params, ignore_overlap, idempotency_key, run_dependents):
            return DeferredAsyncRun(self, deferred)
        return await super().trigger(name, params, ignore_overlap=ignore_overlap, idempotency_key=idempotency_key,
                                     run_dependents=run_dependents)
