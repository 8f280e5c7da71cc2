"""The definitions of schedules. This module performs no I/O."""
from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, tzinfo
from typing import Any, Literal, NamedTuple

from .advice import check_day_fields
from .errors import ApiError
from .jobs import JobRequest, check_request, optional_time, snapshot, strings, task_name
from .release import required
from .runs import Step

Overlap = Literal["skip", "buffer_one", "buffer_all", "cancel_other", "terminate_other", "allow"]
OWNER_LABEL = "chronos.app"  # Its value is the name of the app that declares the schedule.
SDK_LABEL = "chronos.sdk"  # It distinguishes programs that were given the same name by mistake.
PROGRAM_LABEL = "chronos.program"  # Its value is the top-level module that creates the app.
MODULE_LABEL = "chronos.module"  # Its value is the module that declares the schedule, unless it also creates the app.
NAMESPACE_LABEL = "chronos.namespace"  # Its value is the name of the namespaced app that stored the schedule.
LABELS_MAX = 32
# These options confirm a synchronization that the node would reject. Each has the help text of the commands.
CONFIRMATIONS = {
    "prune_paused": "let the synchronization delete paused schedules",
    "prune_whole_source": "let the synchronization delete all schedules of the app, or of an omitted module",
    "take_over": "let the synchronization replace schedules of another app, or without an owner",
}


@dataclass(frozen=True)
class ScheduleChanges:
    """The sorted names of the schedules that a call has changed. It omits those that already matched."""

    created: list[str]
    updated: list[str]
    deleted: list[str]


@dataclass(frozen=True)
class ScheduleRequest:
    """A schedule for Client.schedule_many. The fields are the arguments of Client.schedule."""

    name: str
    cron: str | Sequence[str]
    job: JobRequest[Any] | Sequence[Step]
    time_zone: str = "UTC"
    overlap: Overlap = "skip"
    spec: Mapping[str, Any] | None = None


class Definition(NamedTuple):
    spec: dict[str, Any]  # This is the ScheduleSpec of the HTTP API.
    former: str  # This is the result of Namespace.former().
    module: str = ""  # This is the value of MODULE_LABEL.
    inheritable: Sequence[tuple[dict[str, Any], str]] = ()  # The workers declare these fields of the jobs in `spec`.


@dataclass(frozen=True)
class ScheduleInfo:
    """The state of a schedule at one moment. `raw` is the complete Schedule of the HTTP API."""

    name: str  # This is the name in the cluster, such as "shop.nightly". The calls of that app also accept it.
    cron: list[str]
    time_zone: str
    task: str | None  # It is None for a workflow, and for a job that is no task.
    input: Any  # This is plain JSON.
    labels: dict[str, str]
    paused: bool
    paused_until: datetime | None
    pause_reason: str
    next_run: datetime | None
    last_success: datetime | None
    health: Literal["ok", "warning", "critical"]
    problem: str  # It describes the most important problem, if the health is not "ok".
    raw: dict[str, Any] = field(repr=False)


def parse_schedule(item: dict[str, Any]) -> ScheduleInfo:
    spec, health = item["spec"], item["health"]
    task = (spec.get("job") or {}).get("task") or {}
    return ScheduleInfo(
        name=spec["name"], cron=spec["cron"], time_zone=spec["time_zone"], task=task.get("name"),
        input=task.get("input"), labels=spec["labels"], paused=item["paused"],
        paused_until=optional_time(item["paused_until_ms"]), pause_reason=item["pause_reason"],
        next_run=optional_time(item["next_run_ms"]), last_success=optional_time(item["last_success_ms"]),
        health=health["status"].removeprefix("HEALTH_STATUS_").lower(), problem=health["message"], raw=item)


@dataclass(frozen=True)
class Namespace:
    """The schedule names of a client. `app` is empty unless the client belongs to a namespaced app."""

    app: str = ""
    has_task: Callable[[str], bool] = field(default=lambda _: False)  # It takes a name without the app's prefix.
    previous: str = ""  # The name of an app that is not namespaced. It may have been namespaced earlier.
    queue: str = ""  # The app's default queue.

    def resolve(self, name: str) -> str:
        """Returns the name in the cluster. "APP:NAME" is in another namespace, and ":NAME" is in none."""
        if not (name and isinstance(name, str)):
            return name  # The node reports the error.
        app, colon, plain = name.rpartition(":")
        app = app if colon else self.app
        return f"{app}.{plain}" if app and not plain.startswith(f"{app}.") else plain

    def list_prefix(self, prefix: str) -> str:
        """Returns the start of the listed names. A list stays in the namespace, so that resolve() keeps its names."""
        if ":" in prefix:
            raise ValueError(f'the prefix "{prefix}" names a namespace, but a list has only the client\'s own; use a '
                             "separate Client to list the schedules of the whole cluster")
        return self.resolve(prefix) or (self.app and f"{self.app}.")

    def check_target(self, name: str, spec: Mapping[str, Any]) -> None:
        """Rejects a name such as "digest:7" if it selects another namespace that has none of the schedule's tasks."""
        app = str(name).rpartition(":")[0]
        if app not in ("", self.app) and not any(task.startswith(f"{app}:") for task in _tasks(spec)):
            raise ApiError("INVALID_ARGUMENT", f"schedule {name} would be in the namespace {app}, but runs no task of "
                           f'that app; use a name without a colon, or ":{self.resolve(name)}" if that is intended')

    def former(self, name: str) -> str:
        """Returns the name that the schedule would have with the other value of `namespaced`, or "" if it is equal."""
        if self.previous:
            namespace = Namespace(self.previous)
            return namespace.resolve(namespace.former(name))
        return name if self.resolve(name) != name and ":" not in name else ""

    def owns(self, schedule: Mapping[str, Any]) -> bool:
        """Returns True if a Schedule with a former name is the app's."""
        owner, spec = required(schedule, "owner"), schedule["spec"]
        if owner["kind"] not in ("OWNER_KIND_APP", "OWNER_KIND_NONE"):
            return False
        if self.previous:
            return bool(spec["labels"].get(NAMESPACE_LABEL) == self.previous)
        if owner["kind"] == "OWNER_KIND_APP":
            return bool(owner["name"] == self.app)
        return any(task and self.has_task(task.removeprefix(f"{self.app}:")) for task in _tasks(spec))

    def define(self, request: ScheduleRequest) -> Definition:
        if not isinstance(request, ScheduleRequest):
            raise TypeError(f"expected a ScheduleRequest, but got {type(request).__name__}; use "
                            "ScheduleRequest(name, cron, task.request(...))")
        spec = schedule_spec(self, request.name, request.cron, request.job, request.time_zone, request.overlap,
                             request.spec)
        jobs = [step.job for step in request.job] if isinstance(request.job, Sequence) else [request.job]
        inheritable = [(part["job"], name) for part, job in zip(spec.get("steps") or [spec], jobs)
                       for name, value in (job._inheritable or {}).items() if (name, value) in part["job"].items()]
        return Definition(spec, self.former(request.name), inheritable=inheritable)


def _tasks(spec: Mapping[str, Any]) -> list[str]:
    """Returns the task of each job of a ScheduleSpec."""
    return [task_name(part["job"]) for part in spec.get("steps") or [spec] if part.get("job")]


def with_owner(spec: Mapping[str, Any], app: str, sdk: str, program: str, module: str) -> dict[str, Any]:
    """Returns a ScheduleSpec with the labels of the app that declares it."""
    labels = {**spec.get("labels", {}), OWNER_LABEL: app, SDK_LABEL: sdk}
    return {**spec, "labels": with_label(with_label(labels, PROGRAM_LABEL, program), MODULE_LABEL, module)}


def with_label(labels: Mapping[str, str], key: str, value: str) -> dict[str, str]:
    """Adds a label, unless the key is in use or a node would reject the label."""
    fits = len(labels) < LABELS_MAX and re.fullmatch(r"[^\x00-\x1f\x7f\ud800-\udfff]{1,63}", value)
    return {key: value, **labels} if fits else dict(labels)


def describe(changes: ScheduleChanges, dry_run: bool) -> list[str]:
    """Returns the lines that a command prints after a synchronization."""
    return [f"{'would have ' if dry_run else ''}{change} {name}"
            for change, names in vars(changes).items() for name in names]


def _job_spec(job: JobRequest[Any]) -> dict[str, Any]:
    check_request(job)
    if job.fields:
        raise ValueError(f"the job of a schedule cannot have the option {next(iter(job.fields))}")
    return dict(snapshot(job.spec))


def _step_fields(step: Step, queue: str) -> dict[str, Any]:
    if not isinstance(step, Step):
        raise TypeError(f"expected a Step, but got {type(step).__name__}; use Step(name, task.request(...))")
    job = _job_spec(step.job)
    if "approval" in job and queue:  # The queue determines who may decide.
        job.setdefault("queue", queue)
    fields = {"name": step.name, "job": job, "after": strings(step.after),
              "when": f"DEPENDENCY_RULE_{step.when.upper()}"}
    optional = {"run_if_cancelled": step.run_if_cancelled, "for_each": step.for_each}
    return {**fields, **{name: value for name, value in optional.items() if value}}


def schedule_spec(namespace: Namespace, name: str, cron: str | Sequence[str], job: JobRequest[Any] | Sequence[Step],
                  time_zone: str, overlap: str, extra: Mapping[str, Any] | None) -> dict[str, Any]:
    """Returns the ScheduleSpec of the HTTP API."""
    if isinstance(time_zone, tzinfo):
        raise TypeError(f'schedule {name}: time_zone must be a name such as "Europe/Berlin"; for a ZoneInfo, pass its '
                        "attribute key")
    work: dict[str, Any] = ({"steps": [_step_fields(step, namespace.queue) for step in job]}
                            if isinstance(job, Sequence) else {"job": _job_spec(job)})
    spec = {"name": namespace.resolve(name), "cron": strings(cron), **work, "time_zone": time_zone,
            "overlap": f"OVERLAP_POLICY_{overlap.upper()}", **(extra or {})}
    namespace.check_target(name, spec)
    check_day_fields(spec)
    if isinstance(spec.get("after"), (list, tuple)):
        spec["after"] = list(map(namespace.resolve, spec["after"]))
    return spec
