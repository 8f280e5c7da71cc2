"""The submits of a job that has a plain name, although its app is namespaced.

Another attempt of such a job can run on a worker without the namespace. Its submits with idempotency keys therefore
use no namespace, so that the keys, queues and requests of all attempts match.
"""
from __future__ import annotations

import functools
import logging
from typing import Any

from .._common.jobs import JobRequest, R, qualified, task_name, unique_key
from .context import current


def _omitted_prefix() -> str:
    job = current.get(None)
    return job._omitted_prefix if job else ""


@functools.cache
def _warn_once(prefix: str) -> None:
    logging.getLogger("chronos_tasks").warning(
        "a job with a plain name uses keys outside the namespace %s, which do not match the app's other keys; if it "
        "submits its own successor, restart that chain from outside a job", prefix[:-1])


def call_key(prefix: str, key: str | None) -> Any:
    """Returns the idempotency key of a bulk submit, a batch or a trigger as it is sent."""
    if not (key and prefix and prefix == _omitted_prefix()):
        return qualified(prefix, key)
    _warn_once(prefix)
    return key


def repeatable(request: JobRequest[R], in_batch: bool = False) -> JobRequest[R]:
    """Returns a request without the namespace if it has a key or is in a batch, and the running job's name is plain."""
    if not (isinstance(request, JobRequest) and request._plain and (in_batch or request.fields.get("idempotency_key"))
            and (prefix := _omitted_prefix()) and (name := task_name(request.spec)).startswith(prefix)):
        return request
    _warn_once(prefix)
    plain: JobRequest[R] = JobRequest(*request._plain)
    spec, fields = dict(request.spec), dict(request.fields)
    spec["task"] = {**spec["task"], "name": name.removeprefix(prefix)}
    # The comparisons preserve any values that the caller has changed in the request.
    if spec.get("queue") in (prefix[:-1], "default"):
        spec["queue"] = plain.spec.get("queue") or ""
    if (unique := unique_key(plain)) and unique_key(request) == qualified(prefix, unique):
        spec["unique"] = {**spec["unique"], "key": unique}
    if (key := plain.fields.get("idempotency_key")) and fields.get("idempotency_key") == qualified(prefix, key):
        fields["idempotency_key"] = key
    return JobRequest(spec, fields, request.decode)
