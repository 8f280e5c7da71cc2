"""Job requests, their options, and the state of a job. This module performs no I/O."""
from __future__ import annotations

import base64
import functools
import hashlib
import inspect
import json
import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import MISSING, InitVar, astuple, dataclass, field, replace
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any, Generic, Literal, NoReturn, Protocol, TypedDict, TypeVar, Union, cast

if TYPE_CHECKING:
    from typing_extensions import Unpack

BULK_KEY_PREFIX = "batch-"
AUTO_KEY_PREFIX = "~auto:"  # Such a key does not exempt its job from retention.
JSON_SCALARS = frozenset({str, int, float, bool, type(None)})
_GENERATED_KEY = re.compile(f"{AUTO_KEY_PREFIX}|{BULK_KEY_PREFIX}[0-9a-f]{{32}}-")

R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)
Duration = Union[float, timedelta]  # A number is in seconds.
State = Literal["pending", "running", "completed", "failed", "cancelled"]
WaitReason = Literal["queued", "scheduled", "retrying", "blocked"]


class Handle:
    """The base of the handles of jobs and batches, which a handler can return."""

    def _as_child(self) -> tuple[str, str]:
        """Returns the child_id and the callback_id of a report."""
        raise NotImplementedError


class Child(Protocol[R_co]):
    """For type checkers, this is a handle whose job, or whose callback, has a result of the type R_co."""

    def _child_result(self) -> R_co:
        ...


class MisplacedHandle(TypeError):
    """A value that must be JSON contains a handle or a request."""


def _reject(value: object) -> NoReturn:
    if isinstance(value, Handle):
        raise MisplacedHandle("it contains the handle of a job or batch, which can only be a handler's whole result; "
                              "use its id, and to wait for several jobs, return one batch")
    if isinstance(value, JobRequest):
        raise MisplacedHandle("it contains the request of a job that has not been submitted; return the handle from "
                              "submit(), or for several jobs, from submit_batch()")
    if type(value).__module__ == "django.utils.functional":
        raise TypeError("it contains a lazy object of Django; use str() for a translation, or the id of a user")
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_reject).encode
_EXACT_SCALARS = frozenset((int, bool, type(None)))  # JSON can represent each of their values.
_CONVERT_ADVICE = ("unless its conversion is off, a task accepts and returns types such as datetime, Decimal, UUID and "
                   "dataclasses, as its annotations declare")


def _surrogate_path(value: object, path: str = "") -> str | None:
    """Returns the path of the first string or key that UTF-8 cannot represent."""
    if isinstance(value, str):
        return path if re.search("[\ud800-\udfff]", value) else None
    items = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, (list, tuple)) else ()
    paths = (found for key, item in items
             for found in (_surrogate_path(key, path), _surrogate_path(item, f"{path}.{key}")))
    return next((found for found in paths if found is not None), None)


def to_json(value: object, advice: str = _CONVERT_ADVICE) -> bytes:
    """Returns compact JSON. Raises ValueError, or TypeError with the advice, if JSON cannot represent the value."""
    try:
        # The standard encoder has a shortcut for a string, but needs microseconds to prepare for any other scalar.
        return (repr(value) if type(value) is int else _encode(value)).encode()
    except UnicodeEncodeError as error:
        place = (_surrogate_path(value) or "").lstrip(".") or "the value"
        error.reason = f"{place} contains a lone surrogate; remove it, or pass binary data in Base64"
        raise
    except MisplacedHandle:
        raise
    except TypeError as error:
        raise TypeError(f"{error}; {advice}") from None


def snapshot(value: Any) -> Any:
    """Returns a copy that later changes to the value's lists and dictionaries do not affect."""
    try:
        return _copy(value)
    except RecursionError:  # The submit rejects this value.
        return value


def _copy(value: Any) -> Any:
    if isinstance(value, dict):
        copy = value.copy() if type(value) is dict else dict(value.items())  # A subclass may override items().
        for key, item in copy.items():
            if type(item) not in JSON_SCALARS:
                copy[key] = _copy(item)
        return copy
    if isinstance(value, (list, tuple)):
        items = [item if type(item) in JSON_SCALARS else _copy(item) for item in value]
        return items if isinstance(value, list) else tuple(items)
    return value


def plain_copy(value: Any) -> Any:
    """Returns a snapshot of a value that consists of the exact types of JSON, and therefore arrives unchanged.

    Otherwise it raises TypeError, ValueError or RecursionError. It is much faster than a round trip through JSON.
    """
    kind = type(value)
    if kind is dict:
        "".join(value).encode()  # It fails for a lone surrogate, and for a key that is not a string.
        items = value.items()
    elif kind is list:
        items = enumerate(value)
    elif kind is float and math.isfinite(value) or kind in _EXACT_SCALARS:
        return value
    elif kind is str:
        value.encode()
        return value
    else:
        raise ValueError("the value is not plain JSON")
    copy = value.copy()
    for key, item in items:
        kind = type(item)
        if not (item.isascii() if kind is str else kind in _EXACT_SCALARS):
            copy[key] = plain_copy(item)
    return copy


def qualified(prefix: str, key: Any) -> Any:
    """Returns a name or key in an app's namespace. The key of an Unavailable error is returned unchanged."""
    if prefix and key and isinstance(key, str) and not key.startswith(prefix) and not _GENERATED_KEY.match(key):
        return prefix + key
    return key


def to_ms(duration: Duration) -> int:
    """Converts a duration to milliseconds. It rounds up, because the API treats 0 as unset."""
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    return math.ceil(round(seconds * 1000.0, 3))


def strings(value: str | Sequence[str]) -> list[str]:
    return [value] if isinstance(value, str) else list(value)


def _accepting_jitter(post_init: Callable[..., None]) -> Callable[..., None]:
    """Wraps the __post_init__ of a subclass of Retry, so that it needs no parameter for the jitter."""
    @functools.wraps(post_init)
    def wrapper(self: Retry, *values: object, **named: object) -> None:
        try:
            inspect.signature(post_init).bind(self, *values, **named)
        except TypeError:
            if values:
                object.__setattr__(self, "jitter", values[0])
                values = values[1:]
        post_init(self, *values, **named)

    return wrapper


@dataclass(frozen=True)
class Retry:
    """A retry policy with exponential backoff.

    `jitter` shortens each delay at random by up to this share, from 0.001 to 1. Without it, delays vary by 10%.
    """

    times: int
    delay: Duration = 10
    factor: float = 2
    max_delay: Duration | None = None
    jitter: float | None = None
    if not TYPE_CHECKING:  # It is not a field, because existing programs unpack the four values of astuple().
        jitter: InitVar[float | None] = None

        def __post_init__(self, jitter=MISSING, *_):  # A subclass can add InitVars, or make jitter a field.
            if jitter is not MISSING:
                object.__setattr__(self, "jitter", jitter)

        def __init_subclass__(cls, **options):
            super().__init_subclass__(**options)
            if "__post_init__" in vars(cls):
                cls.__post_init__ = _accepting_jitter(cls.__post_init__)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Retry) and (*astuple(self), self.jitter) == (*astuple(other), other.jitter)

    def __repr__(self) -> str:
        shown = (f"{name}={value!r}" for name, value in vars(self).items() if name != "jitter" or value is not None)
        return f"{type(self).__qualname__}({', '.join(shown)})"


class Options(TypedDict, total=False):
    """The options of a job. `spec` sets any other field of JobSpec by its name in the HTTP API."""

    queue: str
    retry: int | Retry
    timeout: Duration | None
    kill_grace: Duration
    max_attempts: int
    lost_after: Duration | None
    queue_timeout: Duration
    total_timeout: Duration
    delay: Duration
    max_delay: Duration
    run_at: datetime
    head_start: Duration
    unique: str
    unique_conflict: Literal["existing", "refuse", "replace", "wait"]
    limit_key: str
    labels: Mapping[str, str]
    require: str
    after: Sequence[str]
    after_run: Sequence[str]
    first_step: bool
    when: Literal["all_success", "all_done", "any_failed"]
    env: Mapping[str, str]
    secrets: Mapping[str, str]
    spec: Mapping[str, Any]
    idempotency_key: str
    traceparent: str
    tracestate: str


_DURATIONS = ("kill_grace", "queue_timeout", "total_timeout", "delay", "max_delay", "head_start")
_LIMITS = {"timeout": "run_timeout_ms", "lost_after": "lost_after_ms"}
TASK_FIELDS = ("run_timeout_ms", "kill_grace_ms", "max_attempts", "lost_after_ms", "retry")  # Workers declare these.
_REQUEST_FIELDS = ("idempotency_key", "traceparent", "tracestate")


def _retry_fields(retry: int | Retry) -> dict[str, int] | None:
    """Returns JobSpec.retry, which is null for 0 retries; see "null-retry=none" in the HTTP API."""
    if not isinstance(retry, Retry):
        return {"times": retry} if retry else None
    fields = {"times": retry.times, "delay_ms": to_ms(retry.delay) or 1, "factor_milli": round(retry.factor * 1000)}
    if retry.max_delay is not None:
        fields["max_delay_ms"] = to_ms(retry.max_delay) or 1
    if retry.jitter is not None:
        if not 0.001 <= retry.jitter <= 1:
            raise ValueError(f"jitter must be 0.001 to 1, or None for the default of 10%, but it is {retry.jitter!r}")
        fields["jitter_milli"] = round(retry.jitter * 1000)
    return fields if retry.times else None


def disables_retries(spec: Mapping[str, Any]) -> bool:
    """Returns True if a JobSpec has no retries, and must not inherit any."""
    if "retry" not in spec:
        return bool(spec.get("no_retry"))
    return spec["retry"] is None or spec["retry"].get("times") == 0


def declared_options(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the fields of a task's JobSpec that its worker declares in TaskOptions."""
    fields = {re.sub("(?=[A-Z])", "_", name).lower(): value for name, value in spec.items()}
    if disables_retries(fields):
        fields.pop("retry", None)
    return {name: fields[name] for name in TASK_FIELDS if fields.get(name) not in (None, 0)}


def without_conflicts(base: Mapping[str, Any], options: Mapping[str, Any]) -> Mapping[str, Any]:
    """Returns `base` without the parts that would contradict or override the options."""
    if not base.keys() & {"delay", "run_at", "spec"}:
        return base
    given, result, extra = convert(options)[0], dict(base), dict(base.get("spec", {}))
    dropped = ["delay", "max_delay"] if given.get("run_at_ms") else []
    if "delay_ms" in given:
        dropped.append("run_at")
    for name in dropped:
        result.pop(name, None)
        extra.pop(name + "_ms", None)
    extra = inherit(extra, {name: given[name] for name in given.keys() & extra.keys()})
    return {**result, "spec": extra} if "spec" in base else result


def inherit(base: Mapping[str, Any], options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns `base` with the options. A mapping keeps the other entries, and a number of retries keeps the delays.

    An empty mapping and 0 retries inherit nothing.
    """
    merged = {**base, **options}
    for name in base.keys() & options.keys():
        old, new = base[name], options[name]
        if isinstance(old, Mapping) and isinstance(new, Mapping) and new:
            merged[name] = inherit(old, new)
        elif isinstance(old, Retry) and isinstance(new, int) and new and old != Retry(old.times):
            merged[name] = replace(old, times=new)
    return merged


def convert(options: Mapping[str, Any], prefix: str = "") -> tuple[dict[str, Any], dict[str, str]]:
    """Returns the fields of JobSpec and the other fields of SubmitJobRequest that the options set.

    The unique key and the idempotency key get the prefix.
    """
    spec: dict[str, Any] = {}
    fields = {}
    for name, value in options.items():
        if name in ("queue", "max_attempts", "limit_key", "require", "first_step"):
            spec[name] = value
        elif name in _REQUEST_FIELDS:
            if name == "idempotency_key" and value is not None and not isinstance(value, str):
                raise TypeError(f"idempotency_key must be a string, but it is {value!r}")
            fields[name] = qualified(prefix, value) if name == "idempotency_key" else value
        elif name == "delay" and to_ms(value) < 0:  # The delay was computed from a time that has just passed.
            spec["delay_ms"] = 1
        elif name in _DURATIONS:
            spec[name + "_ms"] = to_ms(value) or int(name == "kill_grace")  # 0 would select the default grace.
        elif name in _LIMITS:
            if value is not None and to_ms(value) <= 0:
                raise ValueError(f"{name} must be positive, or None for no limit")
            spec[_LIMITS[name]] = -1 if value is None else to_ms(value)
        elif name == "retry":
            spec[name] = _retry_fields(value)
        elif name == "run_at":
            if value.utcoffset() is None:
                raise ValueError("run_at needs a time zone, as in datetime.now(timezone.utc)")
            spec["run_at_ms"] = to_ms(value.timestamp())
        elif name == "unique":
            spec.setdefault("unique", {})["key"] = value
        elif name == "unique_conflict":
            if value not in ("existing", "refuse", "replace", "wait"):
                raise ValueError('unique_conflict must be "existing", "refuse", "replace" or "wait", but it is '
                                 f"{value!r}")
            spec.setdefault("unique", {})["on_conflict"] = "UNIQUE_CONFLICT_" + value.upper()
        elif name in ("after", "after_run"):
            spec[name] = list(value) if isinstance(value, Iterable) and not isinstance(value, str) else [value]
            if not all(isinstance(job, str) for job in spec[name]):
                what = "job" if name == "after" else "run"
                raise TypeError(f"{name} must contain {what} ids, as in {name}=[{what}.id]")
        elif name == "when":
            spec[name] = "DEPENDENCY_RULE_" + value.upper()
        elif name in ("labels", "env", "secrets"):
            spec[name] = dict(value)
        elif name != "spec":
            raise TypeError(f"unknown job option {name!r}; the options are {', '.join(Options.__annotations__)}")
    if "spec" in options:
        extra = snapshot(dict(options["spec"]))
        if options.get("unique_conflict") == "wait" and isinstance(extra.get("unique"), dict):
            extra["unique"] = {**spec["unique"], **extra["unique"]}
        spec.update(extra)
    if prefix and isinstance(unique := spec.get("unique"), dict) and "key" in unique:
        unique["key"] = qualified(prefix, unique["key"])
    return spec, fields


@dataclass
class JobRequest(Generic[R]):
    """A job that has not been submitted. R is the type of its result."""

    spec: dict[str, Any]  # The JobSpec of the HTTP API.
    fields: dict[str, str] = field(default_factory=dict)  # The idempotency key and the trace context.
    decode: Callable[[Any], R] | None = field(default=None, compare=False, repr=False)  # It converts the JSON result.
    # These parts of `spec` do not identify a child, because its caller has not specified them. It is not a field.
    _incidental = cast("dict[str, Any] | None", None)
    # The task's workers declare these fields of `spec`, so a stored schedule can omit them. It is not a field either.
    _inheritable = cast("dict[str, Any] | None", None)

    @staticmethod
    def task(name: str, input: object = None, **options: Unpack[Options]) -> JobRequest[Any]:
        """Describes a call of a task by its name. The handler can be in another program or language."""
        return _request({"task": {"name": name, "input": snapshot(input)}}, options)

    @staticmethod
    def command(argv: Sequence[str], **options: Unpack[Options]) -> JobRequest[Any]:
        """Describes a program to run without a shell."""
        if isinstance(argv, str):
            raise TypeError("argv must be a list of strings; use JobRequest.shell for a command line")
        return _request({"command": {"argv": list(argv)}}, options)

    @staticmethod
    def shell(line: str, **options: Unpack[Options]) -> JobRequest[Any]:
        """Describes a command line for /bin/sh."""
        return _request({"shell": line}, options)

    @staticmethod
    def container(image: str, argv: Sequence[str] = (), *, pull: Literal["missing", "always", "never"] = "missing",
                  mounts: Sequence[str] = (), no_network: bool = False, **options: Unpack[Options]) -> JobRequest[Any]:
        """Describes a program to run in a container. Without `argv`, the image's own command runs."""
        request = JobRequest.command(argv, **options) if argv else _request({}, options)
        request.spec["container"] = {"image": image, "pull": f"IMAGE_PULL_{pull.upper()}", "mounts": list(mounts),
                                     "no_network": no_network, **request.spec.get("container", {})}
        return request

    @staticmethod
    def http(url: str, *, method: str = "", headers: Mapping[str, str] | None = None, body: str = "",
             secret_headers: Mapping[str, str] | None = None, ok_status: Sequence[int] = (), sign_with: str = "",
             poll: Duration = 0, send_inputs: bool = False, no_result: bool = False,
             **options: Unpack[Options]) -> JobRequest[Any]:
        """Describes an HTTP request that a worker sends. `secret_headers` and `sign_with` name stored secrets."""
        return _request({"http": {
            "url": url, "method": method, "headers": dict(headers or {}), "body": body, "sign_with": sign_with,
            "secret_headers": dict(secret_headers or {}), "ok_status": list(ok_status), "poll_ms": to_ms(poll),
            "send_inputs": send_inputs, **({"no_result": True} if no_result else {}),
        }}, options)

    @staticmethod
    def approval(prompt: str = "", *, timeout: Duration | None = None, notify_to: str | Sequence[str] = (),
                 queue: str | None = None, labels: Mapping[str, str] | None = None, second_person: bool = False,
                 on_reject: Literal["fail", "skip"] = "fail") -> JobRequest[Any]:
        """Describes a wait for Run.approve() or Run.reject(). It is valid only as the job of a Step.

        The step fails after `timeout`, which is 7 days by default and 30 days at most. `notify_to` names notifiers.
        The queue determines which tokens may decide. In an app, it defaults to the app's queue.
        With `second_person`, a caller that defined, started or reran the run cannot approve it. With
        `on_reject="skip"`, a rejection skips the later steps, and is not a failure.
        """
        if on_reject not in ("fail", "skip"):
            raise ValueError(f'on_reject must be "fail" or "skip", but is {on_reject!r}')
        if timeout is not None and to_ms(timeout) <= 0:  # The API would treat 0 as the default.
            raise ValueError("the timeout of an approval must be positive; omit it for the default of 7 days")
        approval = {"prompt": prompt, "timeout_ms": to_ms(timeout or 0), "notify_to": strings(notify_to)}
        if second_person:
            approval["second_person"] = True
        if on_reject == "skip":
            approval["on_reject"] = "REJECT_POLICY_SKIP"
        return JobRequest({"approval": approval, **({"queue": queue} if queue else {}), "labels": dict(labels or {})})


def _request(payload: dict[str, Any], options: Options) -> JobRequest[Any]:
    spec, fields = convert(options)
    for name, value in payload.items():  # The option `spec` can add fields to the payload.
        spec[name] = {**value, **spec[name]} if isinstance(spec.get(name), Mapping) else value
    return JobRequest(spec, fields)


def check_request(request: object) -> None:
    if not isinstance(request, JobRequest):
        raise TypeError(f"expected a JobRequest, but got {type(request).__name__}; use task.request(...)")


def task_name(spec: Mapping[str, Any]) -> str:
    """Returns the name of the job's task, or "" for another kind of job."""
    task = spec.get("task")
    return str(task.get("name") or "") if isinstance(task, Mapping) else ""


def unique_key(request: JobRequest[Any]) -> str:
    """Returns the job's unique key, or "" if it has none."""
    unique = request.spec.get("unique")
    return str(unique.get("key") or "") if isinstance(unique, Mapping) else ""


def replaced_key(request: JobRequest[Any]) -> str:
    """Returns the job's unique key if the job replaces others, or else ""."""
    key = unique_key(request)
    return key if key and request.spec["unique"].get("on_conflict") == "UNIQUE_CONFLICT_REPLACE" else ""


def awaited_key(request: JobRequest[Any]) -> str:
    """Returns the job's unique key if the job waits for its older holders, or else ""."""
    key = unique_key(request)
    return key if key and request.spec["unique"].get("on_conflict") == "UNIQUE_CONFLICT_WAIT" else ""


def bulk_key(name: str, group: int, position: int) -> str:
    """Returns an idempotency key. The cluster stores the keys of a group as one. `position` must be below 1,000."""
    return f"{BULK_KEY_PREFIX}{hashlib.sha256(f'{group}:{name}'.encode()).hexdigest()[:32]}-{position}"


def with_bulk_key(requests: Iterable[JobRequest[R]], key: str | None) -> list[JobRequest[R]]:
    """Derives a key from `key` for each request that has none. The cluster stores a thousand of them as one key."""
    result = list(requests)
    if key is not None and not (isinstance(key, str) and key):
        raise TypeError(f"idempotency_key must be a string that is not empty, but it is {key!r}")
    for i, request in enumerate(result if key else ()):
        if isinstance(request, JobRequest) and not request.fields.get("idempotency_key"):
            derived = bulk_key(str(key), *divmod(i, 1000))
            result[i] = replace(request, fields={**request.fields, "idempotency_key": derived})
    return result


@dataclass(frozen=True)
class Progress:
    """The progress of a running job. `fraction` is between 0 and 1."""

    fraction: float
    text: str


@dataclass(frozen=True)
class Checkpoint:
    """The value that a job has saved, and the result of each finished stage in order. All of them are plain JSON."""

    value: Any = None
    stages: dict[str, Any] = field(default_factory=dict)


def parse_checkpoint(stored: Mapping[str, Any]) -> Checkpoint:
    return Checkpoint(stored.get("value"), {stage["name"]: stage.get("result") for stage in stored.get("stages") or ()})


@dataclass(frozen=True)
class JobInfo:
    """The state of a job at one moment. `raw` is the complete Job of the HTTP API."""

    id: str
    state: State
    queue: str
    task: str | None
    input: Any
    result: Any
    attempt: int
    failure_reason: str | None  # Such as "error", "timeout" or "worker_lost".
    error: str
    output: str
    progress: Progress | None
    created_at: datetime
    finished_at: datetime | None
    raw: dict[str, Any] = field(repr=False)

    @property
    def finished(self) -> bool:
        return self.state not in ("pending", "running")

    @property
    def replaced_by(self) -> str | None:
        """The id of the job that replaced this one, which is then cancelled."""
        return self.raw.get("replaced_by") or None

    @property
    def parent_id(self) -> str | None:
        """The id of the job whose handler submitted this one."""
        return self.raw.get("parent_id") or None

    @property
    def child_id(self) -> str | None:
        """The id of the job or batch that this job's handler has returned."""
        return self.raw.get("child_id") or None

    @property
    def blocked_by(self) -> str | None:
        """The id of the oldest job with the same unique key, if this job waits for it."""
        return self.raw.get("blocked_by") or None

    @property
    def wait_reason(self) -> WaitReason | None:
        """Why the job is pending. It is None in other states."""
        reason = self.raw.get("wait_reason", "").removeprefix("WAIT_REASON_").lower()
        return None if reason == "unspecified" else reason or None

    @property
    def last_error(self) -> str:
        """The error of the job, or of its latest failed attempt if it has not completed, in one line."""
        return str(self.raw.get("last_error", ""))

    @property
    def result_omitted(self) -> bool:
        """True if a list has omitted the result, because it exceeds 64 KiB. `client.job(id)` has it."""
        return bool(self.raw.get("result_omitted"))

    @property
    def checkpoint(self) -> Checkpoint | None:
        """The checkpoint from which the job resumes. A completed job has none, and neither has a job in a list."""
        return parse_checkpoint(self.raw["checkpoint"]) if self.raw.get("checkpoint") else None

    @property
    def starts_at(self) -> datetime | None:
        """The start time of a scheduled job, or the time of the next retry."""
        return optional_time(self.raw.get("starts_at_ms"))


def parse_job(job: dict[str, Any]) -> JobInfo:
    task = job["spec"].get("task") or {}
    progress = job.get("progress")
    state = job["state"].removeprefix("JOB_STATE_").lower()
    return JobInfo(
        id=job["id"], state=state, queue=job["spec"]["queue"], task=task.get("name"), input=task.get("input"),
        result=job.get("result"), attempt=job["attempt"], error=job["failure_message"],
        failure_reason=job["failure_reason"].removeprefix("FAILURE_REASON_").lower() if state == "failed" else None,
        output=base64.b64decode(job.get("output_tail", "")).decode(errors="replace"),
        progress=Progress(progress["done_milli"] / 1000, progress["text"]) if progress else None,
        created_at=_time(job["created_at_ms"]),
        finished_at=optional_time(job["finished_at_ms"]), raw=job)


def _time(ms: int) -> datetime:
    return datetime.fromtimestamp(ms / 1000, timezone.utc)


def optional_time(ms: int | None) -> datetime | None:
    """Converts a timestamp of the API, where 0 means that there is none."""
    return _time(ms) if ms else None
