"""The command `manage.py chronos_outbox`, which relays the rows of the outbox to the cluster.

The relay deletes a row only after the cluster has stored its job. Each row has an idempotency key, so a row that is
submitted again, after a crash or by a concurrent relay, creates no second job. The relay therefore takes no locks,
and has no open transaction while it waits for the cluster.

A row is submitted only when no earlier row has its unique key. The earlier job is then stored, so a relay that repeats
it late cannot replace the newer job. A rejected row is never dropped in favor of a newer one, because a concurrent
relay may be submitting it.

A row with an error and without `retry_at` is suspended: the relay ignores it until an operator sets `retry_at`.
"""
from __future__ import annotations

import json
import logging
import signal
import sys
import time
from argparse import ArgumentParser
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import Error, connections, reset_queries, router
from django.db.models import Q
from django.utils import timezone

from .... import ApiError, JobRequest, Unavailable
from ...._handler import MESSAGE_BYTES, clip
from ..._project import app
from ..._transactions import reject_positions
from ...models import OutboxJob, has_earlier_row

PAGE_ROWS = 500
POLL_INTERVAL = 0.2
RETRY_MIN = timedelta(seconds=1)
RETRY_MAX = timedelta(seconds=30)
TEMPORARY_ERRORS = ("UNAVAILABLE", "RESOURCE_EXHAUSTED")  # A row with such an error may well be valid.

log = logging.getLogger("chronos_tasks")


def _request(row: OutboxJob) -> JobRequest[Any]:
    stored = json.loads(row.request)
    key = stored["fields"].get("idempotency_key") or f"outbox:{row.key}"
    request: JobRequest[Any] = JobRequest(stored["spec"], {**stored["fields"], "idempotency_key": key})
    reject_positions(request)
    return request


def _submit(rows: Sequence[OutboxJob]) -> dict[int, ApiError]:
    """Submits the rows, and returns the errors by row id."""
    requests, errors = {}, {}
    for row in rows:
        try:
            requests[row.id] = _request(row)
        except Exception as error:  # The table can contain any text, and no row may stop the relay.
            errors[row.id] = ApiError("INVALID_ARGUMENT", f"the row is not a valid request: {error!r}")
    # This call omits the submit middleware, which ran when the rows were stored.
    results = app.client._run(app.client._calls.submit_many(list(requests.values())))
    return {**errors, **{row_id: result for row_id, result in zip(requests, results) if isinstance(result, ApiError)}}


def _relay(table: Any, rows: Sequence[OutboxJob]) -> int:
    """Submits the rows and deletes them. Returns the number of rows that remain because their submit failed."""
    errors = _submit(rows)
    table.filter(id__in=[row.id for row in rows if row.id not in errors]).delete()
    failed: dict[str, list[OutboxJob]] = {}
    for row in rows:
        if row.id in errors:
            failed.setdefault(clip(str(errors[row.id]), MESSAGE_BYTES), []).append(row)
    now = timezone.now()
    for message, group in failed.items():
        log.error("cannot submit outbox rows: %d from row %d: %s", len(group), group[0].id, message)
        error = errors[group[0].id]
        # Rejected rows wait longer as they age, so that they do not delay the others.
        age = RETRY_MIN if isinstance(error, Unavailable) else now - group[-1].created_at
        # If another job has the key, a retry would succeed when the key expires, and create a duplicate.
        retry_at = None if error.code == "ALREADY_EXISTS" else now + min(max(age, RETRY_MIN), RETRY_MAX)
        table.filter(id__in=[row.id for row in group]).update(error=message, retry_at=retry_at)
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
    if cause.error.startswith(TEMPORARY_ERRORS):
        log.warning("outbox rows wait until the cluster can store an earlier row with the same unique key: %d from "
                    "row %d; the relay retries row %d", count, first.id, cause.id)
    else:
        log.error("outbox rows wait for a rejected row with the same unique key: %d from row %d; correct the cause in "
                  "the column `error` of row %d, or delete that row", count, first.id, cause.id)
    return count


class Command(BaseCommand):
    help = "Submits the jobs of the outbox to Chronos, until it is stopped."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--database", choices=list(connections), help="the database that contains the outbox")
        parser.add_argument("--once", action="store_true",
                            help="try each row once and exit, with an error if any row was not submitted")

    def handle(self, *args: str, **options: Any) -> None:
        table = OutboxJob.objects.using(options["database"] or router.db_for_write(OutboxJob)).order_by("id")
        if options["once"]:
            self._run_once(table)
        else:
            self._run(table)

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

    def _run(self, table: Any) -> None:
        logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
        is_stopped, next_report = False, 0.0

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
                    next_report = time.monotonic() + RETRY_MAX.total_seconds()
                    _report_blocked(table)
                if rows := list(_ready(table).filter(Q(retry_at=None) | Q(retry_at__lte=timezone.now()))[:PAGE_ROWS]):
                    _relay(table, rows)
                else:
                    time.sleep(POLL_INTERVAL)
            except Error as error:
                log.error("cannot access the outbox table: %s", error)
                connections[table.db].close()
                time.sleep(RETRY_MIN.total_seconds())
