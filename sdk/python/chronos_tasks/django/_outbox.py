"""Relays the rows of Django's outbox by the rules of outbox/_relay.py.

A row with an error and without `retry_at` is suspended: a relay ignores it until an operator sets `retry_at`.
"""
from __future__ import annotations

import contextlib
import functools
import math
import os
import re
import socket
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Literal, NamedTuple, Union, cast

from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.db import Error, connections, reset_queries, router, transaction
from django.db.models import BooleanField, Q, TextField
from django.db.models.expressions import RawSQL
from django.db.models.functions import Cast, Left
from django.utils import timezone

from .._app import App
from .._client.calls import Calls
from .._common.drivers import finish
from .._common.errors import ApiError, Unavailable
from .._common.log import log
from ..outbox._plan import Entry
from ..outbox._relay import (DATABASE_TIMEOUT, ERROR_PREFIX, PAGE_ROWS, RETRY_MAX, RETRY_MIN, Failure, Pause, ReadOnly,
                             Relay, Row, check_primary, limits)
from ..outbox._rows import Send, Submit
from . import _rows

AGE_MAX = timedelta(minutes=1)  # An older row is reported.
EARLIER_ROWS = 100  # A committing process submits at most this many rows of other transactions before its own.
SLOW_LOOKUP = 0.01  # A search for the earlier rows of a key that takes this many seconds is not repeated at once.
LOOKUP_SPACING = 100  # The time until the next complete search is this multiple of its duration.
FLOORS_MAX = 1000
_KEY_TEXT = Cast("key", TextField())  # This avoids the construction of a UUID for each row.

Guard = Callable[[], contextlib.AbstractContextManager[Any]]
Results = dict[str, Union[_rows.Outcome, ApiError]]  # The keys are those of the rows.


@contextlib.contextmanager
def _time_limit(alias: str, seconds: float) -> Iterator[None]:
    """Makes the queries of the block fail if PostgreSQL does not respond, or is no primary."""
    database = connections[alias]
    database.settings_dict["OPTIONS"].setdefault("connect_timeout", math.ceil(seconds))
    database.ensure_connection()
    with database.wrap_database_errors:
        descriptor = database.connection.fileno()
    with socket.socket(fileno=os.dup(descriptor)) as duplicate:
        def disconnect() -> None:
            log.error("cannot access the outbox table: no response within %g seconds", seconds)
            with contextlib.suppress(OSError):
                duplicate.shutdown(socket.SHUT_RDWR)

        timer = threading.Timer(seconds, disconnect)
        timer.daemon = True
        timer.start()
        try:
            with transaction.atomic(using=alias):
                with database.cursor() as cursor:
                    cursor.execute(limits(seconds))
                    check_primary(cursor.fetchone())
                yield
        finally:
            timer.cancel()


def model() -> Any:
    """Returns the model of the table. Django imports this module before it can load models."""
    if not apps.is_installed("chronos_tasks.django"):
        raise ImproperlyConfigured('a submit inside a transaction needs the outbox; add "chronos_tasks.django" to '
                                   "INSTALLED_APPS, and run `manage.py migrate`")
    return apps.get_model("chronos_tasks", "OutboxJob")


def home() -> str:
    """Returns the database to which the project's routers assign the outbox."""
    return str(router.db_for_write(model()))


def has_table(alias: str) -> bool:
    return model()._meta.db_table in connections[alias].introspection.table_names()


def old_rows(alias: str) -> str:
    """Describes the rows that have waited for too long, or returns "" if there is none."""
    rows = model().objects.using(alias).filter(created_at__lt=timezone.now() - AGE_MAX).order_by("id")
    if not (first := rows.values_list("id", "error", "retry_at").first()):
        return ""
    row_id, error, retry_at = first
    advice = [f"its last error is {error}"] if error else []
    if not error or retry_at and retry_at < timezone.now() - timedelta(seconds=RETRY_MAX):  # No relay is trying it.
        advice.append("check that the project's worker is running, and can reach the cluster")
    return (f"jobs have been in the outbox of the database {alias} for more than a minute: {rows.count()} from row "
            f"{row_id}; {'; '.join(advice)}")


class AgeReports:
    """Logs the old rows of each database at an interval."""

    def __init__(self) -> None:
        self._next: dict[str, float] = {}

    def check(self, alias: str, guard: Guard = contextlib.nullcontext) -> None:
        if time.monotonic() >= self._next.get(alias, 0):
            self._next[alias] = time.monotonic() + RETRY_MAX
            with guard():
                if problem := old_rows(alias):
                    log.error("%s", problem)


def _one_of(alias: str, column: str, literals: Sequence[str], quote: str = "") -> Q:
    """Selects the rows with one of the values. Django and psycopg would need microseconds for each parameter."""
    if not literals:
        return Q(id__in=[])
    database = connections[alias]
    if database.vendor == "postgresql":  # It parses an array much faster than a list.
        values = f"= ANY ('{{{','.join(literals)}}}')"
    else:
        values = f"IN ({quote}{f'{quote},{quote}'.join(literals)}{quote})"
    return Q(RawSQL(f"{database.ops.quote_name(column)} {values}", (), BooleanField()))


def _with_ids(alias: str, rows: Sequence[Any]) -> Q:
    return _one_of(alias, "id", [f"{row.id:d}" for row in rows])


def _among(alias: str, rows: Sequence[Any]) -> Q:
    keys = [str(row.key).replace("-", "") for row in rows]  # Every database accepts this form of a UUID.
    if not re.fullmatch("[0-9a-f]*", "".join(keys)):
        raise ValueError("the key of an outbox row is not a UUID")
    # Only the id has an index, but another row can have it after the table was emptied or restored.
    return _with_ids(alias, rows) & _one_of(alias, "key", keys, "'")


def _key_of(text: str) -> str:
    """Returns the usual form of a key that was read as _KEY_TEXT. Some databases store it without hyphens."""
    return text if len(text) == 36 else str(uuid.UUID(text))


def _pages(rows: Sequence[Any]) -> Iterator[Sequence[Any]]:
    return (rows[start:start + PAGE_ROWS] for start in range(0, len(rows), PAGE_ROWS))


class _Table:
    """The statements of a relay. Each runs inside `guard`. If `is_eager` is true, only a suspended row is not due."""

    due_column = "retry_at"

    def __init__(self, alias: str, guard: Guard = contextlib.nullcontext, is_eager: bool = False,
                 project: str | None = None) -> None:
        """If `project` is given, a scan omits the rows of other projects, which can have another cluster."""
        self._rows, self._guard, self._is_eager = model().objects.using(alias), guard, is_eager
        self._own = Q() if project is None else (
            Q(request__startswith=_rows.prefix_of(project)) | ~Q(request__startswith=_rows.PROJECT_PREFIX))

    def _select(self, entries: Sequence[Any]) -> Any:
        return self._rows.filter(_among(self._rows.db, entries))

    def entries(self, condition: Q, limit: int, order: Sequence[str] = ("id",)) -> list[Entry]:
        with self._guard():
            rows = list(self._rows.filter(self._own, condition).order_by(*order).values_list(
                "id", _KEY_TEXT, "unique_key", Left("error", ERROR_PREFIX), "retry_at")[:limit])
        now: datetime = timezone.now()

        def wait(error: str, retry_at: datetime | None) -> float:
            if retry_at is None:
                return math.inf if error else 0
            return 0 if self._is_eager else (retry_at - now).total_seconds()

        return [Entry(row_id, _key_of(key), unique_key, error or None, wait(error, retry_at))
                for row_id, key, unique_key, error, retry_at in rows]

    async def scan(self, limit: int) -> list[Entry]:
        return self.entries(Q(), limit)

    async def read(self, entries: Sequence[Entry]) -> dict[str, Row]:
        with self._guard():  # The relay ignores a row that has the id of an entry, but another key.
            rows = list(self._rows.filter(_with_ids(self._rows.db, entries)).values_list(
                _KEY_TEXT, "request", "unique_key"))
        # The relay only passes the content of a row on to _sender().
        return {(key := _key_of(key_text)): Row(cast(Submit, _rows.decode(key, text)), unique_key, len(text))
                for key_text, text, unique_key in rows}

    async def delete(self, entries: Sequence[Entry]) -> None:
        with self._guard():
            self._select(entries)._raw_delete(self._rows.db)  # The receivers of signals could submit jobs.

    async def postpone(self, failures: Sequence[Failure]) -> None:
        groups: dict[tuple[str, float | None], list[Entry]] = {}
        for entry, error, delay in failures:
            groups.setdefault((error, delay), []).append(entry)
        for (error, delay), entries in groups.items():
            retry_at = None if delay is None else timezone.now() + timedelta(seconds=delay)
            with self._guard():
                self._select(entries).update(error=error, retry_at=retry_at)


def _sender(app: App, calls: Calls, results: Results | None = None) -> Send:
    """Returns the function with which a relay submits rows. It also adds the result of each row to `results`."""
    async def send(rows: Mapping[str, Any]) -> dict[str, ApiError]:
        sent = app.client._run(_rows.send(calls, rows))
        if results is not None:
            results.update(sent)
        return {key: result for key, result in sent.items() if isinstance(result, ApiError)}

    return send


class _Floor(NamedTuple):
    """This process has submitted the rows of a unique key up to `id`. It searches only above that for some time."""

    id: int
    until: float


_floors: dict[tuple[str, str], _Floor] = {}  # The key is a database and a unique key.


def _search_keys(table: _Table, alias: str, rows: Sequence[Any]) -> tuple[list[Entry], float]:
    """Returns the entries of the rows and of earlier ones with their keys, and the time until which floors may apply.

    During a long transaction, a search passes every deleted row of its keys. A floor skips those. It also skips a row
    that has committed late, but the rows of overlapping transactions have no order in any case.
    """
    start, keys, last = time.monotonic(), {row.unique_key for row in rows}, max(row.id for row in rows)
    floors = [_floors.get((alias, key), _Floor(0, 0)) for key in keys]
    floor, until = min(each.id for each in floors), min(each.until for each in floors)
    has_floor = start < until and floor < min(row.id for row in rows)
    # With an upper bound or the order of the ids, PostgreSQL can prefer the primary key, and pass the rows of all keys.
    found = table.entries(Q(unique_key__in=keys) & (Q(id__gt=floor) if has_floor else Q()), len(rows) + EARLIER_ROWS,
                          ("unique_key", "id"))
    if not has_floor:
        duration = time.monotonic() - start
        until = start + duration * LOOKUP_SPACING if duration >= SLOW_LOOKUP else 0
    return [entry for entry in found if entry.id <= last], until


def submit_committed(app: App, calls: Calls, alias: str, rows: Sequence[Any],
                     which: Literal["new", "due", "unless suspended"]) -> Results:
    """Submits and deletes rows of this process, if they are in the table. Returns the result of each row that it tried.

    Earlier rows with the same unique keys are submitted first. If there are too many, a relay submits the rest. After
    an outage has been noticed, no further page is tried.
    """
    results: Results = {}
    table = _Table(alias, is_eager=which == "unless suspended", project=app._name)
    relay = Relay(table, _sender(app, calls, results))
    for page in _pages(rows):
        plain = [row for row in page if row.unique_key is None]
        entries = ([Entry(row.id, str(row.key), None, None, 0) for row in plain] if which == "new"
                   else table.entries(_among(alias, plain), len(plain)))
        keyed = [row for row in page if row.unique_key is not None]
        ordered, until = _search_keys(table, alias, keyed) if keyed else ([], 0)
        errors = finish(relay.submit(sorted(entries + ordered, key=lambda entry: entry.id)))
        if len(_floors) > FLOORS_MAX:
            _floors.clear()
        _floors.update({(alias, row.unique_key): _Floor(row.id, until) for row in keyed
                        if until and isinstance(results.get(str(row.key)), dict)})
        if any(isinstance(error, Unavailable) for error in errors.values()):
            break
    return results


def existing(alias: str, rows: Sequence[Any]) -> set[str]:
    """Returns the keys of those of the rows that are in the table."""
    table = model().objects.using(alias)
    return {str(key) for page in _pages(rows)
            for key in table.filter(_among(alias, page)).values_list("key", flat=True)}


def take(alias: str, rows: Sequence[Any]) -> set[str]:
    """Deletes the rows, and returns the keys of those that were in the table."""
    keys = existing(alias, rows)
    for page in _pages(rows):
        finish(_Table(alias).delete(page))
    return keys


def relay_once(app: App, alias: str) -> int:
    """Tries each row that is not suspended. Returns the number of rows that have failed or follow a failed row."""
    relay = Relay(_Table(alias, is_eager=True), _sender(app, app.client._calls))
    return len(finish(relay.drain())) + relay.report()


def run_relay(app: App, alias: str, pause: Pause, timeout: float = DATABASE_TIMEOUT, only_own: bool = False) -> None:
    """Relays rows until `pause` returns True. It outlasts outages of the database and of the cluster."""
    def report_and_pause(seconds: float) -> bool:
        reports.check(alias, guard)
        reset_queries()
        return pause(seconds)

    connections[alias].settings_dict["AUTOCOMMIT"] = True
    _disconnect(alias)
    reports = AgeReports()
    guard: Guard = contextlib.nullcontext
    if connections[alias].vendor == "postgresql":
        guard = functools.partial(_time_limit, alias, timeout)
    table = _Table(alias, guard, project=app._name if only_own else None)
    while True:
        relay = Relay(table, _sender(app, app.client._calls))
        try:
            while not finish(relay.poll(report_and_pause)):
                _disconnect(alias)
            return
        except (Error, ReadOnly) as error:
            log.error("cannot access the outbox table: %s", error)
            _disconnect(alias)
        if pause(RETRY_MIN):
            return


def _disconnect(alias: str) -> None:
    """Ends the session with the server. With the option "pool", Django would keep it for the next query."""
    database = connections[alias]
    database.close()
    if database.settings_dict["OPTIONS"].get("pool"):
        database.close_pool()
