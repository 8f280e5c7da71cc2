"""The statements for the outbox table of PostgreSQL, and one pass of its relay. _relay.py describes the rules.

docs/guide/outbox.md defines the table. The statements of sdk/typescript/src/outbox/table.ts must stay equivalent.
"""
from __future__ import annotations

import json
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple

from .._common.drivers import DATA
from .._common.errors import ApiError
from .._common.jobs import JobRequest, to_json, unique_key
from .._common.log import log
from .._handler.context import clip
from ._relay import (RETRY_MAX, RETRY_MIN, ROW_BYTES, TEMPORARY_ERRORS, Submit, invalid_row, report_blocked,
                     report_errors, retry_delay, submit_of)

KEY_BYTES = 1024  # A longer unique key is invalid, and might not fit into the index.
RETRY_FULL = 5.0  # While a queue stays full, its rows are tried at this interval in seconds.

Query = Callable[[str, object], Awaitable[list[tuple[Any, ...]]]]
Send = Callable[[dict[int, "Submit | ApiError"]], Awaitable[dict[int, ApiError]]]


class Row(NamedTuple):
    id: int
    key: str
    spec: str | None  # It is None if the row is too large.
    fields: str | None
    unique_key: str | None
    error: str | None


def _submit_of(row: Row) -> Submit | ApiError:
    if row.spec is None or row.fields is None:
        return invalid_row("it is larger than 2 MiB; store the input elsewhere and pass a reference")
    try:
        return submit_of(row.key, row.spec, json.loads(row.fields))
    except Exception as error:  # The table can contain any JSON, and no row may stop the relay.
        return invalid_row(error)


def _delay(row: Row, error: ApiError) -> float | None:
    later = RETRY_FULL if error.code in TEMPORARY_ERRORS else RETRY_MAX
    return retry_delay(error, RETRY_MIN if row.error is None else later)


class Table:
    def __init__(self, name: str, query: Query) -> None:
        self._name, self._query = name, query

    @staticmethod
    def quote(name: str) -> str:
        if not (isinstance(name, str) and re.fullmatch(r"[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*)?", name)):
            raise ValueError(f"invalid outbox table {name!r}; use TABLE or SCHEMA.TABLE, with lowercase letters, "
                             "digits and _")
        return ".".join(f'"{part}"' for part in name.split("."))

    async def insert(self, requests: Sequence[JobRequest[Any]]) -> None:
        rows = [[to_json(request.spec).decode(), to_json(request.fields).decode(), unique_key(request) or None]
                for request in requests]
        await self._query(f"""
            INSERT INTO {self._name} (spec, fields, unique_key)
            SELECT CAST(item ->> 0 AS json), CAST(item ->> 1 AS json), item ->> 2
            FROM json_array_elements({DATA}) WITH ORDINALITY AS items(item, place) ORDER BY place""", rows)

    async def check_writable(self) -> None:
        """Raises the driver's error if the relay could submit rows but not delete them, as on a standby server."""
        await self._query(f"DELETE FROM {self._name} WHERE false", None)
        await self._query(f"UPDATE {self._name} SET error = error, due = due, unique_key = NULL WHERE false", None)

    async def ready(self, limit: int) -> list[Row]:
        """Returns new rows and rows to retry. Each kind has its own limit, so that neither can starve the other."""
        fits = f"octet_length(spec::text) + octet_length(fields::text) <= {ROW_BYTES}"
        due = f"""
            SELECT * FROM {self._name} AS job WHERE due <= statement_timestamp() AND (
                unique_key IS NULL OR id = (SELECT min(id) FROM {self._name} WHERE unique_key = job.unique_key))"""
        return [Row(*row) for row in await self._query(f"""
            SELECT id, key::text, CASE WHEN {fits} THEN spec::text END AS spec,
                CASE WHEN {fits} THEN fields::text END AS fields, unique_key, error
            FROM (({due} AND error IS NULL ORDER BY id LIMIT {limit})
                UNION ALL ({due} AND error IS NOT NULL ORDER BY due LIMIT {limit})) AS page ORDER BY id""", None)]

    async def relay(self, rows: list[Row], send: Send) -> dict[int, ApiError] | None:
        """Submits and deletes the rows, and returns the errors by row id. Returns None if the rows must be read again.

        A plain INSERT can omit the column unique_key. The rows are submitted only after that column has been filled.
        """
        submits = {row.id: _submit_of(row) for row in rows}
        if missing := [{"key": row.key, "value": key} for row in rows
                       if row.unique_key is None and isinstance(submit := submits[row.id], Submit)
                       and (key := clip(unique_key(submit.request), KEY_BYTES))]:
            await self._query(f"""
                UPDATE {self._name} AS job SET unique_key = item.value
                FROM json_to_recordset({DATA}) AS item(key uuid, value text) WHERE job.key = item.key""", missing)
            return None
        errors = await send(submits)
        if submitted := [row.key for row in rows if row.id not in errors]:
            await self._query(f"""
                DELETE FROM {self._name}
                WHERE key = ANY (ARRAY(SELECT value::uuid FROM json_array_elements_text({DATA})))""", submitted)
        by_id = {row.id: row for row in rows}
        if failed := [{"key": by_id[row_id].key, "error": message, "delay": _delay(by_id[row_id], errors[row_id])}
                      for message, ids in report_errors(errors).items() for row_id in ids]:
            await self._query(f"""
                UPDATE {self._name} AS job SET error = item.error,
                    due = coalesce(statement_timestamp() + make_interval(secs => item.delay), 'infinity')
                FROM json_to_recordset({DATA}) AS item(key uuid, error text, delay float8)
                WHERE job.key = item.key""", failed)
        return errors

    async def report(self) -> None:
        """Logs the rows that need an operator or wait for a failed row. No submit would mention them again."""
        for count, first in await self._query(f"""
                SELECT count(*), min(id) FROM {self._name} WHERE error IS NOT NULL AND due = 'infinity'
                HAVING count(*) > 0""", None):
            log.error("outbox rows are suspended: %d from row %d; correct the cause in their column `error` and set "
                      "`due` to now(), or delete them", count, first)
        for blocked in await self._query(f"""
                SELECT count(*) OVER () AS count, job.id, cause.id AS cause_id, cause.error
                FROM (SELECT DISTINCT ON (unique_key) unique_key, id, error FROM {self._name}
                    WHERE error IS NOT NULL AND unique_key IS NOT NULL ORDER BY unique_key, id) AS cause
                JOIN {self._name} AS job ON job.unique_key = cause.unique_key AND job.id > cause.id
                ORDER BY job.id LIMIT 1""", None):
            report_blocked(*blocked)
