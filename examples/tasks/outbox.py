#!/usr/bin/env python3
"""A transactional outbox for PostgreSQL: a job is submitted if and only if its transaction commits.

The application calls enqueue() inside its own transaction. This program, the relay, submits the committed
rows and then deletes them. If it crashes between those steps, it submits them again with the same
idempotency keys, which creates no second job for as long as the cluster keeps the keys. Several relays
can run at once. A row waits until the earlier rows with its unique key have been submitted or deleted.
A row whose idempotency key belongs to a different job is not retried; correct it and reset `due`, or delete it.
The program needs psycopg 3:

    python3 outbox.py postgresql://localhost/shop

A Django project does not need this file, because chronos_tasks.django includes an outbox. To switch to that
outbox, keep this relay running until its table is empty.
"""
from __future__ import annotations

import logging
import sys
import time
from collections.abc import Sequence
from typing import Any

import psycopg
from psycopg.types.json import Json

from chronos_tasks import ApiError, BatchError, Client, JobRequest, validate

# The key is random, so that it stays unique if the table is restored or several databases share a cluster.
SCHEMA = """
CREATE TABLE IF NOT EXISTS chronos_outbox (
    key uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    spec json NOT NULL,
    due timestamptz NOT NULL DEFAULT now(),
    error text
);
CREATE INDEX IF NOT EXISTS chronos_outbox_due ON chronos_outbox (due);
ALTER TABLE chronos_outbox ADD COLUMN IF NOT EXISTS id bigserial, ADD COLUMN IF NOT EXISTS unique_key text;
ALTER TABLE chronos_outbox ADD COLUMN IF NOT EXISTS fields json NOT NULL DEFAULT '{}';
CREATE INDEX IF NOT EXISTS chronos_outbox_order ON chronos_outbox (unique_key, id)
"""
READY = """
SELECT key, spec, fields FROM chronos_outbox AS job
WHERE due <= now() AND NOT EXISTS (SELECT FROM chronos_outbox WHERE unique_key = job.unique_key AND id < job.id)
ORDER BY due LIMIT 500 FOR UPDATE SKIP LOCKED
"""
POSTPONE = """
UPDATE chronos_outbox SET error = %s, due = CASE WHEN %s THEN 'infinity' ELSE now() + '30s' END WHERE key = %s
"""


def enqueue(connection: psycopg.Connection[Any], request: JobRequest[Any]) -> None:
    """Adds a job to the connection's current transaction. Raises ApiError if no node would accept it."""
    validate(request)
    connection.execute("INSERT INTO chronos_outbox (spec, fields, unique_key) VALUES (%s, %s, %s)",
                       [Json(request.spec), Json(request.fields), request.spec.get("unique", {}).get("key")])


def relay(connection: psycopg.Connection[Any], client: Client) -> int:
    """Submits one batch of rows, and returns their number."""
    with connection.transaction():
        rows = connection.execute(READY).fetchall()
        results: Sequence[object]
        try:
            requests: list[JobRequest[Any]] = [
                JobRequest(spec, {**fields, "idempotency_key": fields.get("idempotency_key") or f"outbox:{key}"})
                for key, spec, fields in rows]
            results = client.submit_many(requests, partial=True)
        except BatchError as error:
            logging.warning("%s", error)
            results = error.results
        submitted = []
        for (key, *_), result in zip(rows, results):
            if isinstance(result, ApiError):  # The row remains, and blocks only its unique key.
                # If another job has the idempotency key, a retry would create a duplicate when the key expires.
                is_taken = result.code == "ALREADY_EXISTS" and result.message.startswith("idempotency_key")
                connection.execute(POSTPONE, [str(result), is_taken, key])
            else:
                submitted.append(key)
        connection.execute("DELETE FROM chronos_outbox WHERE key = ANY(%s)", [submitted])
    return len(rows)


def main() -> None:
    with psycopg.connect(sys.argv[1], autocommit=True) as connection, Client() as client:
        while True:
            if relay(connection, client) == 0:
                time.sleep(0.2)


if __name__ == "__main__":
    main()
