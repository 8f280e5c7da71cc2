"""The text of a row in Django's outbox.

A row is a JSON object. It has a job in "spec" and "fields", or else the name and the arguments of a "call" that
submits several jobs. The idempotency keys of its jobs, or else a key that is derived from the row's own key, make each
kind safe to repeat. The first member, "project", lets a worker ignore the rows of other projects. The rows of release
0.9.0 lack it.
"""
from __future__ import annotations

import functools
import itertools
import json
import os
import secrets
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from .._client import batches
from .._client.calls import Call, Calls
from .._common.errors import ApiError
from .._common.jobs import JobRequest, bulk_key, to_json
from .._common.log import log
from ..outbox._rows import Submit, invalid_row, parse, submit_of, submit_rows

PROJECT_PREFIX = '{"project":'
# The cluster stores the idempotency keys of a group as one key. It rewrites the group for each job, and the group's 24
# hours start with its first job, so a group is small and is used only briefly.
GROUP_JOBS, GROUP_SECONDS = 100, 600
# A job, a batch or a run has the response to its submit as its outcome. A list has those of its jobs in "jobs".
Outcome = dict[str, Any]


def prefix_of(project: str) -> str:
    """Returns the start of the text of a project's rows."""
    return f"{PROJECT_PREFIX}{to_json(project).decode()},"


def encode(project: str, content: Mapping[str, Any]) -> str:
    return prefix_of(project) + to_json(content).decode()[1:]


def job(request: JobRequest[Any]) -> dict[str, Any]:
    return {"spec": request.spec, "fields": request.fields}


@functools.lru_cache(maxsize=1)
def _series(_pid: int, _period: float) -> tuple[str, Iterator[int]]:
    """Returns the random name and the counter from which a process derives its keys during one period."""
    return secrets.token_hex(16), itertools.count()


def keyed_job(request: JobRequest[Any]) -> dict[str, Any]:
    """Returns job(request), with a generated idempotency key unless the request has its own."""
    if request.fields.get("idempotency_key"):
        return job(request)
    name, counter = _series(os.getpid(), time.time() // GROUP_SECONDS)
    key = bulk_key(name, *divmod(next(counter), GROUP_JOBS))
    return {"spec": request.spec, "fields": {**request.fields, "idempotency_key": key}, "has_generated_key": True}


def _request_of(content: Mapping[str, Any], keeps_key: bool) -> JobRequest[Any]:
    fields = dict(content["fields"])
    if content.get("has_generated_key") and not keeps_key:
        del fields["idempotency_key"]
    return JobRequest(content["spec"], fields)


def _submit_list(calls: Calls, requests: Sequence[JobRequest[Any]]) -> Call[Outcome]:
    results = yield from calls.submit_many(requests)
    for result in results:
        if isinstance(result, ApiError):
            raise result
    return {"jobs": results}


def _trigger(calls: Calls, content: Mapping[str, Any], key: str | None) -> Call[Outcome]:
    try:
        return {"job_id": (yield from calls.trigger(content["name"], content["params"], content["ignore_overlap"], key,
                                                    content["run_dependents"]))}
    except ApiError as error:
        if error.reason not in ("skipped", "buffered"):
            raise
        log.warning("%s", error.message)
        return {"error": error}  # The overlap policy has decided, so the row is done.


def perform(calls: Calls, text: str, row_key: str | None) -> Call[Outcome]:
    """Makes the call that a row describes. It is safe to repeat if `row_key` is given.

    Otherwise it adds no key, because a test compares the requests that it captures with its own.
    """
    content = json.loads(text)
    key = content.get("key") or row_key and f"outbox:{row_key}"
    if "call" not in content:
        if not row_key:
            return (yield from calls.submit(_request_of(content, False)))
        outcome = (yield from submit_rows(calls, {row_key: _submit_of(row_key, content)}))[row_key]
        if isinstance(outcome, ApiError):
            raise outcome
        return outcome
    if content["call"] == "trigger":
        return (yield from _trigger(calls, content, key))
    requests = [_request_of(each, bool(row_key)) for each in content["jobs"]]
    if content["call"] == "submit_many":
        return (yield from _submit_list(calls, requests))
    if content["call"] != "submit_batch":
        raise ValueError(f"the call {content['call']!r} is unknown")
    batch = yield from batches.submit(calls, requests, content["has_callback"], content["name"], key, None,
                                      content.get("parent"), is_key_derived=not content.get("has_own_key"))
    return {"job_id": batch.batch_id, "existing": batch.existing, "batch": batch}


class StoredCall(NamedTuple):
    """A row that has a call instead of one job."""

    text: str


def _submit_of(row_key: object, content: Mapping[str, Any]) -> Submit:
    submit = submit_of(row_key, content["spec"], content["fields"])
    return Submit(submit.request, submit.body, True) if content.get("has_generated_key") else submit


def decode(row_key: object, text: str) -> Submit | StoredCall | ApiError:
    try:
        content = parse(text)
        return StoredCall(text) if "call" in content else _submit_of(row_key, content)
    except Exception as error:  # The table can contain any text, and no row may stop the relay.
        return invalid_row(repr(error))


def send(calls: Calls, rows: Mapping[str, Any]) -> Call[dict[str, Outcome | ApiError]]:
    """Submits decoded rows, and returns the outcome or the error of each by its key."""
    results = yield from submit_rows(calls, rows)
    outage = next((error for error in results.values()
                   if isinstance(error, ApiError) and error.code == "UNAVAILABLE"), None)
    for key, row in rows.items():
        if isinstance(row, StoredCall):
            try:
                results[key] = outage or (yield from perform(calls, row.text, key))
            except ApiError as error:
                results[key], outage = error, error if error.code == "UNAVAILABLE" else None
            except (AttributeError, LookupError, TypeError, ValueError) as error:
                results[key] = invalid_row(repr(error))
    return results
