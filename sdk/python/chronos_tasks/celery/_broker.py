"""The cluster as a broker: its URL, the calls to it, and the form in which it stores messages."""
from __future__ import annotations

import base64
import functools
import math
import re
import time
import zlib
from collections.abc import Iterator
from typing import Any, cast

from celery.exceptions import ImproperlyConfigured
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.exceptions import OperationalError
from kombu.utils import json
from kombu.utils.encoding import safe_repr

from .._client.calls import INPUT_BYTES, Calls, _new_key, _parts
from .._client.client import Client
from .._common.errors import ApiError, ChronosError, Unavailable
from .._common.http import Endpoints
from .._common.jobs import to_json
from .._common.release import LEVEL_MIN
from . import _options

Message = dict[str, Any]

FAILURES_MAX = 10 ** 9  # The limit of Resubmission.failures.
ERROR_PROPERTY = "chronos_error"  # In the message of a retry, this property describes the exception.
ID_LABEL = "celery.id"
CONTROL_LABEL = "celery.control"  # A worker's registration for tasks names its control queue in this label.
QUEUE_LABEL = "celery.queue"  # A purge selects jobs by this label.
REVOKED_HEADER = "chronos_revoked"  # The worker that receives a message with this header discards it as revoked.
COMPRESS_BYTES = 8 << 10
MAX_ATTEMPTS = 100  # A task with acks_late survives this many lost workers.
PRIORITY_STEP_MS = 24 * 3600 * 1000
PRIORITY_MAX = 255
URL_PREFIX = "chronos_tasks.celery.Transport+"
TOKEN = re.compile(r"(?<=//):([^@/]*)@")
URL = re.compile(r"(https?)://([^@/?]+)(/[^?]*)?(?:\?(.*))?")
# With send_timeout, a connection is only probed for this many seconds after a call has failed. Kombu's default retries
# fit into that time, and so do not multiply the timeout.
PROBING_SECONDS = 3.0
PROBE_TIMEOUT = 0.25


class Disconnected(ConnectionError):
    """No node responded in time. Kombu and Celery handle this as the loss of a connection."""


class Rejected(ApiError, OperationalError):
    """The cluster rejected a call. Applications catch OperationalError, which Kombu raises if Redis rejects one."""


class Broker:
    """The client of one cluster. Threads and forked processes can share it."""

    in_worker = False  # A worker's sends continue accepted work, so send_timeout does not apply to its processes.

    def __init__(self, url: str, token: str | None, tls_files: tuple[str | None, ...]) -> None:
        if not (match := URL.fullmatch(url)):
            raise ImproperlyConfigured(f"broker_url must have the form {URL_PREFIX}https://:TOKEN@HOST:PORT,HOST:PORT")
        scheme, hosts, path, query = match.groups()
        options, tls = _options.parse(query or ""), _options.tls_context(tls_files)
        self.timeout, self._send_timeout = int(options["timeout"]), _options.seconds(options["send_timeout"])
        self.lost_after_ms = 1000 * _options.seconds(options["lost_after"])
        self._keep_ms = 1000 * _options.seconds(options["keep"])
        self.kills_worker, self.topics = options["kill_worker"] == "true", options["topics"]
        self.reports_waiting = options["report_waiting"] == "true"
        self.first_priority = options["first_priority"]
        addresses = [f"{scheme}://{host}{path or ''}" for host in hosts.split(",")]
        self._path = path or ""
        self.new_endpoints = functools.partial(Endpoints, addresses, token, None, tls)
        self._client = Client(addresses, token=token, tls=tls, timeout=self.timeout)
        self._hasty_calls, self._probes = (Calls(self._client._calls._endpoints, timeout, None)
                                           for timeout in (self._send_timeout, PROBE_TIMEOUT))
        self._probing_until, self._outage = -math.inf, ""  # `_outage` is the error that has started the probing.
        self._has_level = False

    def check(self) -> None:
        """Raises ImproperlyConfigured if the cluster cannot be a broker, or Disconnected if it may be one later."""
        try:
            # Unlike the status, this method needs a quorum.
            if time.monotonic() < self._probing_until:
                self._probe()
            else:
                self.call("ListQueues", page_size=1)
            if self._has_level:
                return
            status = self.call("GetClusterStatus")
        except ApiError as error:
            # A proxy can have such a path, so only the response shows that it is wrong.
            if error.code in ("NOT_FOUND", "UNIMPLEMENTED") and self._path.strip("/").isdecimal():
                raise ImproperlyConfigured(f"Chronos has no database numbers; remove {self._path} from broker_url, and "
                                           "give each application its own queues, control_exchange and "
                                           "event_exchange") from None
            advice = "check the scheme and path of broker_url"
            if error.code in ("UNAUTHENTICATED", "PERMISSION_DENIED"):
                advice = "Celery needs a token with --role submitter, and its workers also need --allow work"
            raise ImproperlyConfigured(f"Chronos rejects the connection: {error.message}; {advice}") from None
        if status["feature_level"] < LEVEL_MIN:
            cause = f"Celery needs feature level {LEVEL_MIN}, but the cluster has {status['feature_level']}"
            if status.get("feature_level_pending"):
                raise Disconnected(f"{cause}, and is about to raise it")
            raise ImproperlyConfigured(f"{cause}; upgrade all nodes, and run `chronos cluster finalize` if the upgrade "
                                       "is held")
        self._has_level = True

    def _probe(self) -> None:
        """Raises Disconnected with the cause of the outage if it continues. A probe is too short to learn the cause."""
        try:
            self._send(self._probes, "ListQueues", 0, {"page_size": 1})
        except Disconnected:
            raise Disconnected(self._outage) from None

    def retention(self, limit_ms: float = math.inf) -> dict[str, Any]:
        """Returns the fields of a JobSpec for the option keep."""
        return {"keep_ms": min(self._keep_ms, limit_ms)} if self._keep_ms else {}

    def health(self, message: Message) -> dict[str, Any]:
        """Returns the fields of a JobSpec that decide how a task message counts toward the health of its task."""
        headers = message["headers"]
        if headers.get(REVOKED_HEADER):
            return {"quiet": True}
        failures = headers.get("retries")
        # Celery's task chord_unlock uses retries to poll for the members of a chord.
        if not isinstance(failures, int) or failures < 1 or headers["task"] == "celery.chord_unlock":
            return {}
        error = message["properties"].get(ERROR_PROPERTY)  # A task that calls retry() only to poll has none.
        details = {"as_retry": True, "error": safe_text(error, 200)} if error and self.reports_waiting else {}
        return {"resubmission": {"failures": min(failures, FAILURES_MAX), **details}}

    def call(self, method: str, wait_ms: int = 0, **request: object) -> dict[str, Any]:
        """Calls an API method that is safe to repeat. Raises Rejected or Disconnected."""
        if self.in_worker or not self._send_timeout:
            return self._send(self._client._calls, method, wait_ms, request)
        try:
            return self._send(self._hasty_calls, method, wait_ms, request)
        except Disconnected as error:
            self._outage, self._probing_until = str(error), time.monotonic() + PROBING_SECONDS
            raise

    def _send(self, calls: Calls, method: str, wait_ms: int, request: dict[str, object]) -> dict[str, Any]:
        path = f"/v1/{method}?wait={wait_ms}ms" if wait_ms else f"/v1/{method}"
        try:
            return self._client._run(calls._send("POST", path, to_json(request), wait_ms / 1000))
        except Unavailable as error:
            raise Disconnected(error.message) from None
        except ApiError as error:
            raise Rejected(error.code, error.message, error.reason) from None

    def submit(self, spec: dict[str, Any], key: str = "") -> str:
        """Submits a job with an optional idempotency key, and returns its id. Raises Rejected or Disconnected."""
        return str(self.call("SubmitJob", spec=spec, idempotency_key=key or _new_key())["job_id"])

    def submit_together(self, requests: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
        """Submits jobs in few calls. Yields the requests to submit singly, for example because a queue is full."""
        for part in _parts(list(map(to_json, requests))):
            some = requests[part.start:part.stop]
            try:
                results = self.call("SubmitJobs", jobs=some)["results"]
            except ApiError:  # The setting limits.jobs_per_call may be lower than its default.
                yield from some
            else:
                yield from (request for request, result in zip(some, results) if result["code"])

    def jobs(self, page_size: int = 1000, /, **filters: object) -> Iterator[dict[str, Any]]:
        """Yields the matching jobs, and reads each page when it is needed."""
        token = ""
        while True:
            page = self.call("ListJobs", 0, page_size=page_size, page_token=token, **filters)
            yield from page["jobs"]
            if not (token := page["next_page_token"]):
                return

    def queues(self) -> Iterator[dict[str, Any]]:
        """Yields the queues that the token can view."""
        token = ""
        while True:
            page = self.call("ListQueues", page_size=1000, page_token=token)
            yield from page["queues"]
            if not (token := page["next_page_token"]):
                return

    def pending(self, method: str, field: str, **filters: object) -> list[Any]:
        """Calls ListJobs or CancelJobs for the matching jobs that no worker has. Returns a field of all pages."""
        items, token = [], ""
        while True:
            page = self.call(method, 0, states=["JOB_STATE_PENDING"], page_token=token, **filters)
            items += page[field]
            if not (token := page["next_page_token"]):
                return items


broker_of = functools.cache(Broker)  # Kombu creates many short-lived connections, which share one client.


def safe_name(name: str, limit: int = 128, punctuation: str = "._-") -> str:
    """Returns a valid name for a queue or worker. If the name must be changed, a checksum keeps it distinct."""
    safe = re.sub(f"[^A-Za-z0-9{punctuation}]", "_", name)
    return name if safe == name and len(name) <= limit else f"{safe[:limit - 9]}-{zlib.crc32(name.encode()):08x}"


@functools.lru_cache(1 << 14)
def task_name(name: str) -> str:
    return safe_name(name, punctuation=":/._-")


def safe_text(text: object, limit: int) -> str:
    """Returns at most `limit` characters of a value, without the characters that the API rejects."""
    return str(text)[:limit].encode(errors="replace").decode().replace("\0", "?")


def control_queue_of(app: Any) -> str:
    return safe_name(app.control.mailbox.exchange.name)


def describe(error: object) -> str:
    """Returns the type and message of an application's exception, whose __str__() can fail."""
    try:
        text = str(error)
    except Exception:
        text = safe_repr(error)
    return safe_text(f"{type(error).__name__}: {text}", 200)


def pack(message: Message) -> dict[str, Any]:
    """Returns a message as a JSON object. It is nested as a string, because headers may have Kombu's extra types."""
    text = json.dumps(message)
    if len(text) < COMPRESS_BYTES:
        return {"message": text}
    return {"message_zlib": base64.b64encode(zlib.compress(text.encode())).decode()}


def unpack(packed: dict[str, Any]) -> Message:
    """Reverses pack(). Raises ValueError for any other value."""
    try:
        text = packed["message"] if "message" in packed else zlib.decompress(base64.b64decode(packed["message_zlib"]))
        message = json.loads(text)
        if all(isinstance(part, dict) for part in (message["headers"], message["properties"]["delivery_info"])):
            return cast(Message, message)
    except (KeyError, TypeError, ValueError, zlib.error):
        pass
    raise ValueError("the input is not a Celery message; send the task with Celery")


def eta_of(message: Message) -> float:
    """Returns the timestamp of a task's ETA, or 0. As in Celery's worker, a time without a zone is in UTC."""
    eta = message["headers"].get("eta")
    return float(maybe_make_aware(maybe_iso8601(eta)).timestamp()) if eta else 0.0


def _level(priority: Any) -> int:
    return min(max(int(priority or 0), 0), PRIORITY_MAX)


def check_priority(broker: Broker, task: str, priority: Any, *, is_worker: bool = False) -> None:
    """Raises ChronosError if a task has a priority, and the URL does not state the order of priorities.

    A worker's send only warns, because an error would lose a retry, a callback or the rest of a chain or chord.
    """
    if broker.first_priority or not _level(priority):
        return
    problem = (f"task {task} has the priority {priority}, but brokers differ in the order of priorities; "
               f"{_options.PRIORITY_ADVICE}")
    if not is_worker:
        raise ChronosError(problem)
    _options.warn_once("", "priority", problem)


def _size_advice(message: Message) -> str:
    """Returns the remedy for a message that is too large."""
    if message["headers"]["task"] == "celery.chord_unlock":
        return ("it contains the id of every member of a chord, and the chord's body; split the chord, combine its "
                "members with chunks(), or use the Redis result backend, which does not need this task")
    return ("it contains the task's arguments, the results that are passed to it, and the rest of its chain or chord; "
            "store large values elsewhere and pass a reference, or split a chain or chord that has many tasks")


def task_spec(broker: Broker, queue: str, message: Message) -> dict[str, Any]:
    """Returns the JobSpec for a task message. Raises ApiError if the message is too large."""
    headers = message["headers"]
    shown = {name: safe_text(headers.get(f"{name}repr") or "", 1024) for name in ("args", "kwargs")}
    value = {**shown, "queue": queue, **pack(message)}
    if "message_zlib" in value and (size := len(to_json(value))) > INPUT_BYTES:
        raise ApiError("INVALID_ARGUMENT", f"the message of task {headers['task']} has {size} bytes after compression, "
                       f"and the limit is 256 KiB; {_size_advice(message)}")
    priority, eta = _level(message["properties"].get("priority")), eta_of(message)
    return {"task": {"name": task_name(headers["task"]), "input": value}, "queue": safe_name(queue),
            "labels": {ID_LABEL: safe_name(str(headers["id"])), QUEUE_LABEL: safe_name(queue)},
            "run_timeout_ms": -1, "max_attempts": MAX_ATTEMPTS, **broker.retention(), **broker.health(message),
            "lost_after_ms": broker.lost_after_ms, "run_at_ms": int(eta * 1000) + 1 if eta > 0 else 0,
            "head_start_ms": (-priority if broker.first_priority == "lowest" else priority) * PRIORITY_STEP_MS}
