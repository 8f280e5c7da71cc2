"""The statements for the outbox table of PostgreSQL.

docs/guide/outbox.md defines the table. The statements of sdk/typescript/src/outbox/table.ts must stay equivalent.
"""
from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from .._common.drivers import DATA
from .._common.errors import ApiError
from .._common.jobs import JobRequest, to_json, unique_key
from .._handler.context import clip
from ._plan import Entry
from ._relay import ERROR_PREFIX, Failure, Row
from ._rows import ROW_BYTES, Submit, invalid_row, parse, submit_of

KEY_BYTES = 1024  # A longer unique key is invalid, and might not fit into the index.
HAS_KEY = f"key = ANY (ARRAY(SELECT value::uuid FROM json_array_elements_text({DATA})))"

Query = Callable[[str, object], Awaitable[list[tuple[Any, ...]]]]


def _submit_of(key: str, spec: str | None, fields: str | None) -> Submit | ApiError:
    if spec is None or fields is None:
        return invalid_row("it is larger than 2 MiB; store the input elsewhere and pass a reference")
    try:
        return submit_of(key, parse(spec), {} if fields == "{}" else parse(fields), spec)
    except Exception as error:  # The table can contain any JSON, and no row may stop the relay.
        return invalid_row(error)


class PostgresTable:
    due_column = "due"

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
        """Raises the driver's error if the relay's role could submit rows but not delete them."""
        await self._query(f"DELETE FROM {self._name} WHERE false", None)
        await self._query(f"UPDATE {self._name} SET error = error, due = due, unique_key = NULL WHERE false", None)

    async def scan(self, limit: int) -> list[Entry]:
        return [Entry(*row) for row in await self._query(f"""
            SELECT id, key::text, unique_key, left(error, {ERROR_PREFIX}) AS error,
                date_part('epoch', due) - (SELECT date_part('epoch', statement_timestamp())) AS wait
            FROM {self._name} AS job ORDER BY job.id, job.key LIMIT {limit}""", None)]

    async def read(self, entries: Sequence[Entry]) -> dict[str, Row]:
        """Returns the rows. It also fills their column unique_key, which a plain INSERT can omit."""
        fits = f"octet_length(spec::text) + octet_length(fields::text) <= {ROW_BYTES}"
        rows, missing = {}, []
        for key, spec, fields, value in await self._query(f"""
                SELECT key::text, CASE WHEN {fits} THEN spec::text END AS spec,
                    CASE WHEN {fits} THEN fields::text END AS fields, unique_key
                FROM {self._name} WHERE {HAS_KEY}""", [entry.key for entry in entries]):
            submit = _submit_of(key, spec, fields)
            if value is None and isinstance(submit, Submit) and "unique" in submit.request.spec and (
                    value := clip(unique_key(submit.request), KEY_BYTES) or None):
                missing.append({"key": key, "value": value})
            rows[key] = Row(submit, value, len(spec) + len(fields) if spec else 0)
        if missing:
            await self._query(f"""
                UPDATE {self._name} AS job SET unique_key = item.value
                FROM json_to_recordset({DATA}) AS item(key uuid, value text) WHERE job.key = item.key""", missing)
        return rows

    async def delete(self, entries: Sequence[Entry]) -> None:
        await self._query(f"DELETE FROM {self._name} WHERE {HAS_KEY}", [entry.key for entry in entries])

    async def postpone(self, failures: Sequence[Failure]) -> None:
        items = [{"key": entry.key, "error": error, "delay": delay} for entry, error, delay in failures]
        await self._query(f"""
            UPDATE {self._name} AS job SET error = item.error,
                due = coalesce(statement_timestamp() + make_interval(secs => item.delay), 'infinity')
            FROM json_to_recordset({DATA}) AS item(key uuid, error text, delay float8)
            WHERE job.key = item.key""", items)
