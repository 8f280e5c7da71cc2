"""The command `manage.py chronos_outbox`, which relays the rows of the outbox to the cluster.

The relay deletes a row only after the cluster has stored its job. Each row has an idempotency key, so a row that is
submitted again, after a crash or by a concurrent relay, creates no second job. The relay therefore takes no locks,
and has no open transaction while it waits for the cluster.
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
from ..._project import app
from ...models import OutboxJob

BATCH_ROWS = 500
POLL_INTERVAL = 0.2
RETRY_MIN = timedelta(seconds=1)
RETRY_MAX = timedelta(seconds=30)

log = logging.getLogger("chronos_tasks")


def _request(row: OutboxJob) -> JobRequest[Any]:
    stored = json.loads(row.request)
    key = stored["fields"].get("idempotency_key") or f"outbox:{row.key}"
    return JobRequest(stored["spec"], {**stored["fields"], "idempotency_key": key})


def _relay(table: Any, rows: Sequence[OutboxJob]) -> int:
    """Submits the rows and deletes them. Returns the number of rows that remain because their submit failed."""
    # This call omits the submit middleware, which ran when the rows were stored.
    results = app.client._run(app.client._calls.submit_many([_request(row) for row in rows]))
    done = []
    failed: dict[tuple[str, bool], list[OutboxJob]] = {}
    for row, result in zip(rows, results):
        if not isinstance(result, ApiError):
            done.append(row.id)
        elif result.code == "ALREADY_EXISTS":  # A retry would succeed when the key expires, and create a duplicate.
            log.warning("dropped an outbox row because another job has its key: row %d: %s", row.id, result)
            done.append(row.id)
        else:
            failed.setdefault((str(result), isinstance(result, Unavailable)), []).append(row)
    table.filter(id__in=done).delete()
    now = timezone.now()
    for (message, unavailable), group in failed.items():
        log.error("cannot submit outbox rows: %d from row %d: %s", len(group), group[0].id, message)
        # Rejected rows wait longer as they age, so that they do not delay the others.
        delay = RETRY_MIN if unavailable else min(max(now - group[-1].created_at, RETRY_MIN), RETRY_MAX)
        table.filter(id__in=[row.id for row in group]).update(error=message, retry_at=now + delay)
    return len(rows) - len(done)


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
        last = failures = 0
        while rows := list(table.filter(id__gt=last)[:BATCH_ROWS]):
            failures += _relay(table, rows)
            last = rows[-1].id
        if failures:
            raise CommandError(f"rows that remain in the outbox: {failures}; their column `error` has the cause")

    def _run(self, table: Any) -> None:
        logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: sys.exit(0))
        while True:
            reset_queries()
            try:
                if rows := list(table.filter(Q(retry_at=None) | Q(retry_at__lte=timezone.now()))[:BATCH_ROWS]):
                    _relay(table, rows)
                else:
                    time.sleep(POLL_INTERVAL)
            except Error as error:
                log.error("cannot access the outbox table: %s", error)
                connections[table.db].close()
                time.sleep(RETRY_MIN.total_seconds())
