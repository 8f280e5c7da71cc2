"""Submits that depend on the commit of a database transaction."""
from __future__ import annotations

import json
from typing import Any

from django.db import transaction

from .._calls import uses_positions
from .._handler import current
from .._hooks import submitting
from .._jobs import JobRequest, check_request, to_json
from ._project import app


def reject_positions(request: JobRequest[Any]) -> None:
    if uses_positions(request):
        raise ValueError('a position such as "#0" in `after` is valid only in submit_many; use a job id or a workflow')


def submit_on_commit(request: JobRequest[Any], *, using: str | None = None) -> None:
    """Submits a job after the current transaction has committed, or immediately if there is none.

    If the submit fails or the process crashes after the commit, the job is lost. The outbox avoids that.
    """
    check_request(request)
    reject_positions(request)
    # The copy is unaffected by later changes to the arguments, and an invalid argument raises before the commit.
    copy: JobRequest[Any] = JobRequest(json.loads(to_json(request.spec)), dict(request.fields))
    transaction.on_commit(lambda: app.client.submit(copy), using=using)


def submit_via_outbox(request: JobRequest[Any], *, using: str | None = None) -> None:
    """Stores a job in the current transaction. After the commit, `manage.py chronos_outbox` submits it.

    The submit middleware runs here and not in the relay, because it can depend on the caller's context.
    """
    from .models import OutboxJob  # Django imports this module before it can load models.
    with submitting(app._hooks.around_submit, [request]) as (prepared,):
        reject_positions(prepared)
        fields = prepared.fields
        if "traceparent" not in fields and (job := current.get(None)) and job.traceparent:
            fields = {**fields, "traceparent": job.traceparent, "tracestate": job.tracestate}
        OutboxJob.objects.using(using).create(request=to_json({"spec": prepared.spec, "fields": fields}).decode())
