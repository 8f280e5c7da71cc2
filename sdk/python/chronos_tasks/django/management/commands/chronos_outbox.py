"""The command `manage.py chronos_outbox`, which relays the rows of the outbox by the rules of outbox/_relay.py.

A row with an error and without `retry_at` is suspended: the relay ignores it until an operator sets `retry_at`.
"""
from __future__ import annotations

import contextlib
import functools
import json
import logging
import os
import signal
import socket
import sys
import threading
import time
from argparse import ArgumentParser
from collections.abc import Callable, Iterator, Sequence
from datetime import timedelta
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import Error, connections, reset_queries, router, transaction
from django.db.models import Q
from django.utils import timezone

from .... import ApiError
from ...._common.jobs import to_json
from ...._common.log import log
from ....outbox._relay import (PAGE_ROWS, POLL_INTERVAL, RETRY_MAX, RETRY_MIN, Submit, invalid_row, limits,
                               report_blocked, report_errors, retry_delay, submit_of, submit_rows)
from ..._project import app
from ...models import OutboxJob, has_earlier_row

TIMEOUT_MAX = 3600
Guard = Callable[[], contextlib.AbstractContextManager[Any]]


@contextlib.contextmanager
def _time_limit(alias: str, seconds: int) -> Iterator[None]:
    """Makes the queries of the block fail if PostgreSQL does not respond."""
    database = connections[alias]
    database.settings_dict["OPTIONS"].setdefault("connect_timeout", seconds)
    database.ensure_connection()
    with database.wrap_database_errors:
        descriptor = database.connection.fileno()
    with socket.socket(fileno=os.dup(descriptor)) as duplicate:
        def disconnect() -> None:
            log.error("cannot access the outbox table: no response within %d seconds", seconds)
            with contextlib.suppress(OSError):
                duplicate.shutdown(socket.SHUT_RDWR)

        timer = threading.Timer(seconds, disconnect)
        timer.daemon = True
        timer.start()
        try:
            with transaction.atomic(using=alias):
                with database.cursor() as cursor:
                    cursor.execute(limits(seconds))
                yield
        finally:
            timer.cancel()


def _submit_of(row: OutboxJob) -> Submit | ApiError:
    try:
        stored = json.loads(row.request)
        return submit_of(row.key, to_json(stored["spec"]).decode(), stored["fields"])
    except Exception as error:  # The table can contain any text, and no row may stop the relay.
        return invalid_row(repr(error))


def _relay(table: Any, rows: Sequence[OutboxJob], guard: Guard = contextlib.nullcontext) -> int:
    """Submits the rows and deletes them. Returns the number of rows that remain because their submit failed."""
    errors = app.client._run(submit_rows(app.client._calls, {row.id: _submit_of(row) for row in rows}))
    with guard():
        table.filter(id__in=[row.id for row in rows if row.id not in errors]).delete()
    now, created_at = timezone.now(), {row.id: row.created_at for row in rows}
    for message, ids in report_errors(errors).items():
        # Rejected rows wait longer as they age, so that they do not delay the others.
        delay = retry_delay(errors[ids[0]], (now - created_at[ids[-1]]).total_seconds())
        retry_at = None if delay is None else now + timedelta(seconds=delay)
        with guard():
            table.filter(id__in=ids).update(error=message, retry_at=retry_at)
    return len(errors)


def _ready(table: Any) -> Any:
    """Returns the rows that are not suspended, and do not wait for an earlier row."""
    return table.filter(~has_earlier_row(), Q(error="") | Q(retry_at__isnull=False))


def _report_blocked(table: Any) -> int:
    """Logs the rows that wait for a row whose submit has failed, and returns their number."""
    # Without the list of keys, the database would compare all pairs of rows that have the same key.
    blocked = table.filter(has_earlier_row(error__gt=""), unique_key__in=table.exclude(error="").values("unique_key"))
    if not (first := blocked.first()):
        return 0
    count: int = blocked.count()
    cause = table.filter(unique_key=first.unique_key).first() or first
    report_blocked(count, first.id, cause.id, cause.error)
    return count


class Command(BaseCommand):
    help = "Submits the jobs of the outbox to Chronos, until it is stopped."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--database", choices=list(connections), help="the database that contains the outbox")
        parser.add_argument("--once", action="store_true",
                            help="try each row once and exit, with an error if any row was not submitted")
        parser.add_argument("--timeout", type=int, metavar="SECONDS",
                            help="replace a connection to PostgreSQL that does not respond for this time")

    def handle(self, *args: str, **options: Any) -> None:
        table = OutboxJob.objects.using(options["database"] or router.db_for_write(OutboxJob)).order_by("id")
        guard: Guard = contextlib.nullcontext
        if (seconds := options.get("timeout")) is not None:
            if not 1 <= seconds <= TIMEOUT_MAX:
                raise CommandError(f"--timeout must be from 1 to {TIMEOUT_MAX} seconds, but it is {seconds}")
            if options["once"] or connections[table.db].vendor != "postgresql":
                raise CommandError("--timeout needs PostgreSQL, and cannot be combined with --once")
            guard = functools.partial(_time_limit, table.db, seconds)
        if options["once"]:
            self._run_once(table)
        else:
            self._run(table, guard)

    def _run_once(self, table: Any) -> None:
        failures, candidates = 0, _ready(table)
        while candidates.exists():
            last = 0
            while rows := list(candidates.filter(id__gt=last)[:PAGE_ROWS]):
                failures += _relay(table, rows)
                last = rows[-1].id
            candidates = _ready(table).filter(error="")  # These rows have waited for a row of this pass.
        if failures := failures + _report_blocked(table):
            raise CommandError(f"rows that remain in the outbox: {failures}; their column `error` has the cause")

    def _run(self, table: Any, guard: Guard) -> None:
        logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
        is_stopped, next_report, limit = False, 0.0, PAGE_ROWS

        def stop(*_: object) -> None:
            nonlocal is_stopped
            is_stopped = True  # If the exit interrupts a query, a database error can replace SystemExit.
            sys.exit(0)

        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, stop)
        while not is_stopped:
            reset_queries()
            try:
                if time.monotonic() >= next_report:
                    next_report = time.monotonic() + RETRY_MAX
                    with guard():
                        _report_blocked(table)
                with guard():
                    rows = list(_ready(table).filter(Q(retry_at=None) | Q(retry_at__lte=timezone.now()))[:limit])
                limit = min(limit * 8, PAGE_ROWS)
                if rows:
                    _relay(table, rows, guard)
                else:
                    time.sleep(POLL_INTERVAL)
            except Error as error:
                log.error("cannot access the outbox table: %s", error)
                connections[table.db].close()
                limit = 1  # A page of large rows may have exceeded the time limit.
                time.sleep(RETRY_MIN)
