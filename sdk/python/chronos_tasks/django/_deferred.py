"""Stores submits in the caller's transaction, and submits them at its commit. See ADR-0156.

The table decides whether a job exists. The committing process only saves the time until a relay would find its rows,
so it waits briefly for the cluster, and it never raises an error after the commit.
"""
from __future__ import annotations

import copy
import dataclasses
import functools
import hashlib
import os
import threading
import time
import uuid
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError, OperationalError, ProgrammingError, connections, router, transaction
from django.db.transaction import TransactionManagementError
from django.utils import timezone

from .._app import App
from .._client.calls import Calls
from .._common.errors import ApiError, ChronosError, Unavailable
from .._common.jobs import JobRequest
from .._common.log import log
from .._handler.context import current
from ..outbox._relay import PAGE_ROWS, RETRY_FULL
from . import _outbox, _rows
from ._outbox import home, model
from ._transactions import (Hook, has_event_loop, has_failed, is_in_test, is_manual, is_only_in_request,
                            is_only_in_test, is_read_only, last_subject)

COMMIT_TIMEOUT = 2.0  # After a commit, the caller waits at most this many seconds for a response of the cluster.
WATCHED_MAX = 10_000  # A process retries this many of its rows. The others are left to the relays.
GROUPS_LEVEL = 10  # From this feature level on, a relay with another kind of token finds the keys of a group.
LEVEL_INTERVAL = 60.0  # Below that level, a process asks for it again after this many seconds.
IMMEDIATE = "`with chronos_tasks.django.immediate_submits():`"

_checked: set[str] = set()  # These databases have accepted a row.


def _cluster_of(app: App) -> Calls:
    return getattr(app.client._calls, "cluster", app.client._calls)


def _hasty_calls(app: App) -> Calls:
    calls = copy.copy(_cluster_of(app))
    calls._timeout = min(calls._timeout, COMMIT_TIMEOUT)
    return calls


def recorder_of(app: App) -> Calls | None:
    """Returns the stand-in for the cluster if the caller is inside capture() or eager()."""
    blocks = getattr(app.client._calls, "blocks", None)
    return blocks.of_caller() if blocks else None


def _insert(connection: Any, rows: Sequence[Any]) -> None:
    """Stores the rows without the signals of a model, whose receivers could submit jobs."""
    table, name = model().objects.using(connection.alias), model()._meta.db_table
    for start in range(0, len(rows), PAGE_ROWS):
        page = {row.key: row for row in rows[start:start + PAGE_ROWS]}
        try:
            table.bulk_create(page.values())
        except TransactionManagementError:
            raise
        except DatabaseError as error:
            if isinstance(error, ProgrammingError) or (
                    connection.vendor == "sqlite" and not _has_sqlite_table(connection, name)):
                raise ImproperlyConfigured(
                    f"cannot store the job in the table {name} of the database {connection.alias}: "
                    f"{str(error).splitlines()[0]}; run `manage.py migrate --database {connection.alias}`, and allow "
                    "the application to read and write that table; if a migration submits the job, add "
                    '("chronos_tasks", "0001_initial") to its dependencies') from error
            if getattr(error.__cause__, "sqlite_errorname", "").startswith("SQLITE_BUSY"):
                raise OperationalError(
                    f"{error}: a submit writes to the table {name}, and SQLite does not wait for another writer after "
                    'a transaction has read; set "transaction_mode": "IMMEDIATE" in the OPTIONS of the database '
                    f"{connection.alias}") from error
            raise
        if rows[start].id is None:  # The database does not return the ids.
            for key, row_id in table.filter(key__in=page).order_by("-id").values_list("key", "id")[:len(page)]:
                page[key].id = row_id


def _has_sqlite_table(connection: Any, name: str) -> bool:
    """Asks the driver, because Django allows no query after an error in an atomic block."""
    return bool(connection.connection.execute("SELECT 1 FROM sqlite_master WHERE name = ?", [name]).fetchone())


def _check_table(connection: Any) -> None:
    """Raises an error if the database lacks the table."""
    if connection.alias not in _checked and not is_read_only(connection):
        with transaction.atomic(using=connection.alias):
            _insert(connection, [model()(request="")])
            transaction.set_rollback(True, using=connection.alias)
        _checked.add(connection.alias)


def deciding(transactions: Sequence[Any]) -> list[Any]:
    """Returns the connections whose transactions must all commit, out of those that the application has open."""
    counted = [each for each in transactions if each.alias == home() or not is_read_only(each)]
    allowed = [each for each in counted if router.allow_migrate_model(each.alias, model())]
    # The transactions of ATOMIC_REQUESTS are rolled back together, so one of them can stand for the others.
    follows_request = any(each.settings_dict["ATOMIC_REQUESTS"] for each in allowed)
    for each in counted:
        if not (each in allowed or follows_request and is_only_in_request(each)):
            raise ImproperlyConfigured(
                f"a job was submitted inside a transaction of the database {each.alias}, but a router keeps the outbox "
                "out of that database; allow the migrations of chronos_tasks there, follow another database with "
                f"submit_via_outbox(request, using=...), or submit inside {IMMEDIATE}")
    if len(allowed) > 1:  # The rows are stored after the first commit, when an error would come too late.
        for each in allowed:
            _check_table(each)
    return allowed


@dataclasses.dataclass(eq=False)
class _Row:
    stored: Any  # This is the OutboxJob.
    result: _rows.Outcome | ApiError | None = None

    @property
    def key(self) -> str:
        return str(self.stored.key)

    @property
    def is_done(self) -> bool:
        return isinstance(self.result, dict)


class _Watcher:
    """Retries the rows that this process could not submit at their commit, in case the project runs no worker."""

    def __init__(self, app: App) -> None:
        self._app, self._lock = app, threading.Lock()
        self._rows: dict[str, dict[str, Any]] = {}  # The rows of each database by key. The thread runs unless empty.
        self.outage_until = 0.0  # Until this time, a commit does not wait for the cluster.
        self.allows_groups: bool | None = None  # It is None while the feature level is unknown.
        self._next_level_check = 0.0

    def note(self, results: _outbox.Results) -> None:
        if any(isinstance(result, Unavailable) for result in results.values()):
            self.outage_until = time.monotonic() + RETRY_FULL + _cluster_of(self._app)._timeout
        elif results:
            self.outage_until = 0
            if not self.allows_groups and time.monotonic() >= self._next_level_check:
                self._check_level()

    def _check_level(self) -> None:
        self._next_level_check = time.monotonic() + LEVEL_INTERVAL
        try:
            status = self._app.client._run(_hasty_calls(self._app)._send("GET", "/v1/cluster?only_version=true"))
        except ApiError as error:  # A node of release 0.9.0 rejects the field.
            self.allows_groups = None if isinstance(error, Unavailable) else False
        else:
            self.allows_groups = status["feature_level"] >= GROUPS_LEVEL

    def add(self, alias: str, rows: Sequence[_Row]) -> None:
        if not rows or current.get(None) is not None:  # The worker of a handler has a relay.
            return
        with self._lock:
            is_running, watched = bool(self._rows), self._rows.setdefault(alias, {})
            for row in rows[:WATCHED_MAX - len(watched)]:
                watched[row.key] = stub = copy.copy(row.stored)
                stub.request = ""
            if not is_running:
                try:
                    threading.Thread(target=self._run, name="chronos-outbox", daemon=True).start()
                except RuntimeError as error:
                    self._rows.clear()
                    log.warning("cannot start a thread, so only a worker will submit the outbox rows: %s", error)

    def _run(self) -> None:
        reports = _outbox.AgeReports()
        while True:
            time.sleep(RETRY_FULL)
            with self._lock:
                databases = {alias: list(rows.values()) for alias, rows in self._rows.items()}
            for alias, rows in databases.items():
                try:
                    connections[alias].set_autocommit(True)
                    self._retry(alias, rows)
                    reports.check(alias)
                except Exception as error:  # Test runners forbid queries with exceptions of their own.
                    log.error("cannot access the outbox table: %s", error)
            connections.close_all()
            with self._lock:
                self._rows = {alias: rows for alias, rows in self._rows.items() if rows}
                if not self._rows:
                    return

    def _retry(self, alias: str, rows: Sequence[Any]) -> None:
        self.note(_outbox.submit_committed(self._app, _cluster_of(self._app), alias, rows, "due"))
        remaining = _outbox.existing(alias, rows)
        with self._lock:
            for key in {str(row.key) for row in rows} - remaining:
                del self._rows[alias][key]


@functools.lru_cache(maxsize=1)
def _watcher(app: App, _pid: int) -> _Watcher:
    """Returns the watcher of the process with this id. A forked child inherits no threads, so it needs its own."""
    return _Watcher(app)


def job_content(app: App, request: JobRequest[Any], is_bulk: bool = False) -> dict[str, Any]:
    """Returns the content of a job's row. Its key belongs to a group if the cluster's feature level allows that.

    While the level is unknown, only a bulk submit uses groups, because it could displace the keys of all users.
    """
    allows_groups = _watcher(app, os.getpid()).allows_groups
    return _rows.keyed_job(request) if allows_groups or allows_groups is None and is_bulk else _rows.job(request)


def _submit_at_commit(app: App, alias: str, waiting: list[_Row]) -> None:
    """Submits the rows of a whole transaction together, and empties the list."""
    rows, waiting[:] = [row for row in waiting if not row.is_done], []
    watcher = _watcher(app, os.getpid())
    if rows and time.monotonic() >= watcher.outage_until:
        try:
            results = _outbox.submit_committed(app, _hasty_calls(app), alias, [row.stored for row in rows], "new")
            watcher.note(results)
            for row in rows:
                row.result = results.get(row.key)
            if left := [row for row in rows if not row.result]:  # Most of these were rolled back.
                gone = {row.key for row in left} - _outbox.existing(alias, [row.stored for row in left])
                rows = [row for row in rows if row.key not in gone]
        except Exception as error:  # The transaction has committed, so its caller must not fail.
            log.error("cannot submit outbox rows at their commit, so they are submitted later: %s", error)
    watcher.add(alias, [row for row in rows if not row.is_done])


class Deferred:
    """The rows of one call. They are submitted if the transactions of all the given connections commit.

    If there are several, the rows are stored in the last transaction, once the others have committed.
    """

    def __init__(self, app: App, transactions: Sequence[Any],
                 contents: Sequence[tuple[Mapping[str, Any], str]]) -> None:
        """`contents` has the content of each row, and the unique key of its job or ""."""
        self._app, self._recorder = app, recorder_of(app)
        # A relay must not race with the commit: with another kind of token or another cluster, it would not find the
        # row's key. A row with a unique key is due at once, because the commit of its successor must submit it first.
        later = timezone.now() + timedelta(seconds=RETRY_FULL)
        self._rows = [_Row(model()(key=uuid.uuid4(), request=_rows.encode(app._name, content),
                                   retry_at=None if key else later,
                                   unique_key=hashlib.sha256(key.encode()).hexdigest() if key else None))
                      for content, key in contents]
        self._hooks: list[Hook] = []
        self._alias = ""  # It is empty until the rows are stored.
        if len(transactions) == 1:
            self._store(transactions[0])
        elif any(map(is_manual, transactions)):
            raise TransactionManagementError("transactions are open on several databases, and autocommit is off; "
                                             "select one with submit_via_outbox(request, using=...)")
        else:
            for connection in transactions:
                self._add_hook(connection, self._store_in_last)
                self._hooks[-1].run_first()

    def _add_hook(self, connection: Any, function: Any, subject: Any = None) -> None:
        self._hooks.append(hook := Hook(connection, function, subject))
        if self._recorder:
            hook.run_after_block_in_test()

    def _store_in_last(self) -> None:
        remaining = [hook for hook in self._hooks if not hook.has_run]
        if not self._alias and len(remaining) == 1 and remaining[0].is_waiting() and (
                not has_failed(remaining[0].connection)):
            self._store(remaining[0].connection)

    def _store(self, connection: Any) -> None:
        _insert(connection, [row.stored for row in self._rows])
        self._alias = connection.alias
        if is_manual(connection):
            if not self._recorder:
                _watcher(self._app, os.getpid()).add(self._alias, self._rows)
            return
        # A test can run the hooks of a part of its transaction.
        waiting = None if is_in_test(connection) or self._recorder else last_subject(connection)
        waiting = [] if waiting is None else waiting
        waiting += self._rows
        if not connection.in_atomic_block or self._recorder and is_only_in_test(connection):
            self._commit(waiting)
        else:
            self._add_hook(connection, functools.partial(self._commit, waiting), None if self._recorder else waiting)

    def _commit(self, waiting: list[_Row]) -> None:
        if not (recorder := self._recorder or recorder_of(self._app)):
            _submit_at_commit(self._app, self._alias, waiting)
            return
        # The rows are deleted first, because a task runs during its submit, and can itself use the outbox.
        keys = _outbox.take(self._alias, [row.stored for row in self._rows])
        for row in self._rows:
            if row.key in keys and not row.is_done:
                row.result = self._app.client._run(_rows.perform(recorder, row.stored.request, None))

    def has_id(self, position: int) -> bool:
        return isinstance(result := self._rows[position].result, dict) and "error" not in result

    def outcome(self, position: int) -> _rows.Outcome:
        """Returns the outcome of a row, and submits it first if necessary. Raises an error before the commit."""
        if not (row := self._rows[position]).is_done:
            self._resolve(row)
        if isinstance(row.result, ApiError):
            raise type(row.result)(row.result.code, f"{row.result.message}; the job stays in the outbox and is tried "
                                   "again, so do not repeat the submit", row.result.reason)
        assert row.result is not None
        if error := row.result.get("error"):
            raise error
        return row.result

    def _resolve(self, row: _Row) -> None:
        calls = self._recorder or self._app.client._calls
        open_hooks = [hook for hook in self._hooks if hook.is_waiting()]
        if not all(is_only_in_test(hook.connection) for hook in open_hooks):
            raise TransactionManagementError(
                "the job does not exist until its transaction commits, so it has no id or result yet; use the handle "
                "after the atomic block or in transaction.on_commit(), link jobs with submit_many() or submit_batch(), "
                f"or submit the job regardless of the transaction inside {IMMEDIATE}")
        if self._alias and not open_hooks:
            row.result = None
            is_stored = _off_event_loop(self._submit_again, calls, row)
            if row.result:
                return
            if is_stored:
                raise ChronosError("the job has no id yet, because it waits in the outbox for its next try or for an "
                                   "earlier job with its unique key; the log has the cause")
        if not (open_hooks or self._alias and all(hook.is_committed for hook in self._hooks[-1:])):
            raise TransactionManagementError("the job does not exist, because its transaction was rolled back")
        # A relay has submitted the row, so its key returns the job. Or else a test needs the job of its transaction.
        row.result = _off_event_loop(self._app.client._run, _rows.perform(calls, row.stored.request, row.key))

    def _submit_again(self, calls: Calls, row: _Row) -> bool:
        """Tries the row even if it is not due, and returns True if it is still in the table."""
        results = _outbox.submit_committed(self._app, calls, self._alias, [row.stored], "unless suspended")
        row.result = results.get(row.key)
        return not row.is_done and bool(_outbox.existing(self._alias, [row.stored]))


def _off_event_loop(function: Any, *args: Any) -> Any:
    """Calls a function that uses the ORM, which Django forbids in the thread of an event loop."""
    if not has_event_loop():
        return function(*args)
    with ThreadPoolExecutor(1) as pool:
        try:
            return pool.submit(function, *args).result()
        finally:
            pool.submit(connections.close_all)
