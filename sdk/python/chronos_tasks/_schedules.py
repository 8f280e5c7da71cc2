"""The definitions of schedules. This module performs no I/O."""
from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from ._jobs import JobRequest, check_request, strings
from ._runs import Step

Overlap = Literal["skip", "buffer_one", "buffer_all", "cancel_other", "terminate_other", "allow"]
OWNER_LABEL = "chronos.app"  # Its value is the name of the app that declares the schedule.
SDK_LABEL = "chronos.sdk"  # It distinguishes programs that were given the same name by mistake.


@dataclass(frozen=True)
class ScheduleChanges:
    """The sorted names of the schedules that a synchronization affects. `updated` includes unchanged ones."""

    created: list[str]
    updated: list[str]
    deleted: list[str]


@dataclass(frozen=True)
class Owner:
    """The owner of a schedule. The kind is an OwnerKind of the HTTP API in lower case, such as "app" or "file"."""

    kind: str
    name: str
    sdk: str


def owner_of(schedule: Mapping[str, Any]) -> Owner:
    """Returns the owner of a Schedule of the HTTP API."""
    if owner := schedule.get("owner"):
        return Owner(owner["kind"].removeprefix("OWNER_KIND_").lower(), owner["name"], owner["sdk"])
    source, labels = schedule["spec"].get("source"), schedule["spec"]["labels"]  # The node is 0.5.0 or older.
    kind = "file" if source else "app" if OWNER_LABEL in labels else "none"
    return Owner(kind, source or labels.get(OWNER_LABEL, ""), labels.get(SDK_LABEL, ""))


def describe(changes: ScheduleChanges, dry_run: bool) -> list[str]:
    """Returns the lines that a command prints after a synchronization."""
    return [f"{'would have ' if dry_run else ''}{change} {name}"
            for change, names in vars(changes).items() for name in names]


def _job_spec(job: JobRequest[Any]) -> dict[str, Any]:
    check_request(job)
    if job.fields:
        raise ValueError(f"the job of a schedule cannot have the option {next(iter(job.fields))}")
    return job.spec


def _step_fields(step: Step) -> dict[str, Any]:
    if not isinstance(step, Step):
        raise TypeError(f"expected a Step, but got {type(step).__name__}; use Step(name, task.request(...))")
    fields = {"name": step.name, "job": _job_spec(step.job), "after": strings(step.after),
              "when": f"DEPENDENCY_RULE_{step.when.upper()}"}
    newer = {"run_if_cancelled": step.run_if_cancelled, "for_each": step.for_each}  # Older nodes reject these fields.
    return {**fields, **{name: value for name, value in newer.items() if value}}


def schedule_spec(name: str, cron: str | Sequence[str], job: JobRequest[Any] | Sequence[Step], time_zone: str,
                  overlap: str, extra: Mapping[str, Any] | None) -> dict[str, Any]:
    """Returns the ScheduleSpec of the HTTP API."""
    work: dict[str, Any] = (
        {"steps": list(map(_step_fields, job))} if isinstance(job, Sequence) else {"job": _job_spec(job)})
    return {"name": name, "cron": strings(cron), **work, "time_zone": time_zone,
            "overlap": f"OVERLAP_POLICY_{overlap.upper()}", **(extra or {})}
