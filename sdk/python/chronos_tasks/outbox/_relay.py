"""The rules that the outbox of Django and the outbox for PostgreSQL share. The TypeScript SDK follows them too.

A relay deletes a row only after the cluster has stored its job. Each row has an idempotency key, so a row that is
submitted again, after a crash or by a concurrent relay, creates no second job. A relay therefore locks no rows,
and has no open transaction while it waits for the cluster. The relays of a table can have different kinds of token,
so they ask the cluster to find their keys in any scope.

A row is submitted only when no earlier row has its unique key. The earlier job is then stored, so a relay that repeats
it late cannot replace the newer job. A rejected row is never dropped in favor of a newer one, because a concurrent
relay may be submitting it.
"""
from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from .._client.calls import Call, Calls, _parts, uses_positions
from .._common.errors import ApiError, Unavailable
from .._common.jobs import JobRequest, to_json
from .._common.log import log
from .._common.validate import validate
from .._handler.context import MESSAGE_BYTES, clip, current

PAGE_ROWS = 500
ROW_BYTES = 2 << 20  # No valid job is larger, and a node may close the connection instead of rejecting such a request.
# All times are in seconds.
POLL_INTERVAL = 0.2
RETRY_MIN = 1.0
RETRY_MAX = 30.0
DATABASE_TIMEOUT = 15.0  # After this time without a response, a relay gives up its connection.
TEMPORARY_ERRORS = ("UNAVAILABLE", "RESOURCE_EXHAUSTED")  # A row with such an error may well be valid.


class Submit(NamedTuple):
    """The request of a row, and its text as a SubmitJobRequest."""

    request: JobRequest[Any]
    body: bytes
    has_row_key: bool  # The idempotency key was derived from the row's random key.


def limits(timeout: float) -> str:
    """Returns the statement that configures a transaction of a relay that gives up after `timeout` seconds.

    PostgreSQL does not notice a lost client while it waits, so it must give up first. Otherwise abandoned sessions
    would pile up behind a lock, or keep the locks of their rows. JIT compilation would take longer than the queries.
    """
    limit = f"'{round(timeout * 2000 / 3)}ms'"
    return (f"SELECT set_config('statement_timeout', {limit}, true), "
            f"set_config('idle_in_transaction_session_timeout', {limit}, true), set_config('jit', 'off', true)")


def reject_positions(request: JobRequest[Any]) -> None:
    if uses_positions(request):
        raise ValueError('a position such as "#0" in `after` is valid only in submit_many; use a job id or a workflow')


def storable(request: JobRequest[Any]) -> JobRequest[Any]:
    """Returns the request with the trace context of the running job. Raises an error if no node would accept it."""
    reject_positions(request)
    fields = request.fields
    if "traceparent" not in fields and (job := current.get(None)) and job.traceparent:
        fields = {**fields, "traceparent": job.traceparent, "tracestate": job.tracestate}
    stored: JobRequest[Any] = JobRequest(request.spec, fields)
    validate(stored)  # The caller can still roll back.
    return stored


def invalid_row(cause: object) -> ApiError:
    return ApiError("INVALID_ARGUMENT", f"the row is not a valid request: {cause}")


def submit_of(row_key: object, spec_text: str, fields: Any) -> Submit:
    """Returns the submit of a row. Raises an exception of any type if the row is invalid.

    The specification is sent as it is stored. Another spelling of a number would make it a different request.
    """
    if len(text := spec_text.encode()) > ROW_BYTES:
        raise ValueError("it is larger than 2 MiB; store the input elsewhere and pass a reference")
    if not isinstance(spec := json.loads(text), dict) or not isinstance(fields, dict) or "spec" in fields:
        raise ValueError("spec and fields must be JSON objects, and fields must not contain spec")
    fields = dict(fields)
    own_key = fields.pop("idempotencyKey", None) or fields.get("idempotency_key")
    request: JobRequest[Any] = JobRequest(spec, {**fields, "idempotency_key": own_key or f"outbox:{row_key}"})
    reject_positions(request)
    return Submit(request, b'%b,"spec":%b}' % (to_json(request.fields)[:-1], text), not own_key)


def _send(calls: Calls, submits: list[Submit]) -> Call[list[dict[str, Any] | ApiError]]:
    """Returns the outcome of each submit. Unlike in Calls.submit_many, a full queue holds back no other request."""
    bodies = [submit.body for submit in submits]
    outcomes: list[dict[str, Any] | ApiError] = []
    parts = list(_parts(bodies))[::-1]
    while parts:
        part = parts.pop()
        try:
            results = yield from calls._send_bulk(bodies[part.start:part.stop], True, keys_in_any_scope=True)
        except ApiError as error:
            return outcomes + [error] * (len(bodies) - part.start)
        if results is None:
            parts += part[len(part) // 2:], part[:len(part) // 2]
        outcomes += results or ()
    for submit, outcome in zip(submits, outcomes):
        if isinstance(outcome, dict) and outcome.get("warnings"):
            calls._log_warnings(submit.request, outcome["warnings"])
    return outcomes


def submit_rows(calls: Calls, rows: Mapping[int, Submit | ApiError]) -> Call[dict[int, ApiError]]:
    """Submits the valid rows, and returns all errors by row id. The submit middleware ran when the rows were stored."""
    valid = {row_id: row for row_id, row in rows.items() if isinstance(row, Submit)}
    errors = {row_id: row for row_id, row in rows.items() if isinstance(row, ApiError)}
    if type(calls) is Calls:
        outcomes = yield from _send(calls, list(valid.values()))
    else:  # The testing helpers take requests instead of text.
        outcomes = yield from calls.submit_many([row.request for row in valid.values()])
    for (row_id, row), outcome in zip(valid.items(), outcomes):
        # Only this row can have used its own key. Its job exists, and the row was edited or encoded differently since.
        if isinstance(outcome, ApiError) and not (row.has_row_key and outcome.existing_job_id):
            errors[row_id] = outcome
    return errors


def report_errors(errors: Mapping[int, ApiError]) -> dict[str, list[int]]:
    """Logs each distinct error once. Returns the sorted ids of the rows by the text for their column `error`."""
    groups: dict[str, list[int]] = {}
    for row_id in sorted(errors):
        groups.setdefault(clip(str(errors[row_id]), MESSAGE_BYTES), []).append(row_id)
    for message, ids in groups.items():
        log.error("cannot submit outbox rows: %d from row %d: %s", len(ids), ids[0], message)
    return groups


def retry_delay(error: ApiError, wanted: float) -> float | None:
    """Returns the seconds until a row is tried again, or None if it is suspended until an operator resumes it."""
    # If another job has the idempotency key, a retry would succeed when the key expires, and create a duplicate.
    if error.code == "ALREADY_EXISTS" and not error.holder_id:
        return None
    return RETRY_MIN if isinstance(error, Unavailable) else min(max(wanted, RETRY_MIN), RETRY_MAX)


def report_blocked(count: int, first_id: int, cause_id: int, cause_error: str) -> None:
    """Logs the rows that wait for an earlier row whose submit has failed."""
    if cause_error.startswith(TEMPORARY_ERRORS):
        log.warning("outbox rows wait until the cluster can store an earlier row with the same unique key: %d from "
                    "row %d; the relay retries row %d", count, first_id, cause_id)
    else:
        log.error("outbox rows wait for a rejected row with the same unique key: %d from row %d; correct the cause in "
                  "the column `error` of row %d, or delete that row", count, first_id, cause_id)
