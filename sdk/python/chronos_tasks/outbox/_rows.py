"""Converts between requests and the rows of an outbox, and submits rows.

The relays of a table can have different kinds of token, so they ask the cluster to find their keys in any scope.
"""
from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NamedTuple

from .._client.calls import Call, Calls, _parts, uses_positions
from .._client.client import AsyncClient, Client
from .._common.drivers import resolved
from .._common.errors import ApiError
from .._common.jobs import JobRequest, to_json
from .._common.validate import validate
from .._handler.context import current

ROW_BYTES = 2 << 20  # No valid job is larger, and a node may close the connection instead of rejecting such a request.

_decode_start = json.JSONDecoder().raw_decode

Send = Callable[[Mapping[str, "Submit | ApiError"]], Awaitable[dict[str, ApiError]]]


class Submit(NamedTuple):
    """The request of a row, and its text as a SubmitJobRequest."""

    request: JobRequest[Any]
    body: bytes
    has_row_key: bool  # The idempotency key was derived from the row's random key.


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


def parse(text: str) -> Any:
    """Does the same as json.loads(), in half of its time for a short object."""
    if text[:1] == "{":
        value, end = _decode_start(text)
        if end == len(text):
            return value
    return json.loads(text)


def submit_of(row_key: object, spec: Any, fields: Any, spec_text: str | None = None) -> Submit:
    """Returns the submit of a row. Raises an exception of any type if the row is invalid.

    `row_key` is a UUID. `spec_text` is sent as it is stored, because another spelling of a number would make it a
    different request.
    """
    if not isinstance(spec, dict) or not isinstance(fields, dict) or "spec" in fields:
        raise ValueError("spec and fields must be JSON objects, and fields must not contain spec")
    sent = dict(fields)
    own_key = sent.pop("idempotencyKey", None) or sent.get("idempotency_key")
    key = sent["idempotency_key"] = own_key or f"outbox:{row_key}"
    request: JobRequest[Any] = JobRequest(spec, sent)
    if "after" in spec:
        reject_positions(request)
    if spec_text is None:
        body = to_json({**sent, "spec": spec})
    else:
        start = to_json(sent)[:-1] if fields else f'{{"idempotency_key":"{key}"'.encode()
        body = b'%b,"spec":%b}' % (start, spec_text.encode())
    if len(body) > ROW_BYTES:
        raise ValueError("it is larger than 2 MiB; store the input elsewhere and pass a reference")
    return Submit(request, body, not own_key)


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


def submit_rows(calls: Calls, rows: Mapping[str, Submit | ApiError]) -> Call[dict[str, dict[str, Any] | ApiError]]:
    """Submits the valid rows, and returns the outcome of each row by its key. The submit middleware has run already."""
    valid = {key: row for key, row in rows.items() if isinstance(row, Submit)}
    results: dict[str, dict[str, Any] | ApiError] = {key: row for key, row in rows.items() if isinstance(row, ApiError)}
    if type(calls) is Calls:
        outcomes = yield from _send(calls, list(valid.values()))
    else:  # The testing helpers take requests instead of text.
        outcomes = yield from calls.submit_many([row.request for row in valid.values()])
    for (key, row), outcome in zip(valid.items(), outcomes):
        # Only this row can have used its own key. Its job exists, and the row was edited or encoded differently since.
        if isinstance(outcome, ApiError) and row.has_row_key and outcome.existing_job_id:
            outcome = {"job_id": outcome.existing_job_id, "existing": True}
        results[key] = outcome
    return results


def sender(client: Client | AsyncClient) -> Send:
    """Returns the function with which a relay submits rows. It suspends only if the client is asynchronous."""
    async def send(rows: Mapping[str, Submit | ApiError]) -> dict[str, ApiError]:
        outcomes = await resolved(client._run(submit_rows(client._calls, rows)))
        return {key: outcome for key, outcome in outcomes.items() if isinstance(outcome, ApiError)}

    return send
