"""The state of an approval step, and the result that later steps receive. This module performs no I/O."""
from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, TypedDict

from .jobs import optional_time


class ApprovalResult(TypedDict):
    """The result of an approved step. The steps after it find it in `context().inputs`, under the step's name."""

    approver: str
    reason: str
    value: Any  # This is plain JSON, and None if the approver gave no value.


@dataclass(frozen=True)
class ApprovalInfo:
    """The state of an approval step at one moment. `raw` is the complete ApprovalStatus of the HTTP API."""

    run_id: str
    step: str
    schedule: str
    state: Literal["not_open", "open", "approved", "rejected", "expired", "cancelled"]
    prompt: str
    opened_at: datetime | None
    expires_at: datetime | None  # It is set only while the approval is open.
    decided_at: datetime | None
    decided_by: str
    reason: str
    value: Any
    can_decide: bool  # The caller has the right and the scope to decide, whatever the state.
    raw: dict[str, Any] = field(repr=False)


def parse_approval(item: dict[str, Any]) -> ApprovalInfo:
    return ApprovalInfo(
        run_id=item["run_id"], step=item["step"], schedule=item["schedule"], prompt=item["prompt"],
        state=item["state"].removeprefix("APPROVAL_STATE_").lower(), opened_at=optional_time(item["opened_at_ms"]),
        expires_at=optional_time(item["expires_at_ms"]), decided_at=optional_time(item["decided_at_ms"]),
        decided_by=item["decided_by"], reason=item["reason"], value=item.get("value"), can_decide=item["can_decide"],
        raw=item)
