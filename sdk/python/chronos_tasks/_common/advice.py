"""Checks of definitions and calls that are valid, but may not do what a program from Celery expects."""
from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Any

from .jobs import strings

DEFAULT_TIMEOUT_MS = 300_000


def _day_rule(expression: object) -> str:
    """Returns the rule that combines the day fields by default, or "" unless the expression restricts both."""
    fields = expression.split() if isinstance(expression, str) and not expression.lstrip().startswith("@") else []
    days = fields[2:5:2] if len(fields) == 5 else fields[3:6:2]
    if len(days) < 2 or any(day in ("*", "?", "*/1", "?/1") for day in days):
        return ""
    return "and" if any(day.startswith(("*", "?")) for day in days) else "or"


def check_day_fields(spec: Mapping[str, Any]) -> None:
    """Raises ValueError if a ScheduleSpec restricts both day fields without choosing the rule that combines them.

    Libraries differ in whether one or both must match.
    """
    chosen = spec.get("day_match", spec.get("dayMatch"))
    for expression in strings(spec["cron"] or ()):
        if _day_rule(expression) == "and" and chosen != "DAY_MATCH_AND":
            raise ValueError(
                f'schedule {spec["name"]}: "{expression}" would run only if both the day of the month and the '
                "weekday match, because one of them starts with *; to confirm that, declare it with app.schedule() "
                'and spec={"day_match": "DAY_MATCH_AND"}; to run if either matches, use one expression for each of '
                "the two fields")
        if _day_rule(expression) == "or" and chosen is None:
            raise ValueError(
                f'schedule {spec["name"]}: "{expression}" would run if either the day of the month or the weekday '
                'matches; to require both, as Celery does, declare it with app.schedule() and spec={"day_match": '
                '"DAY_MATCH_AND"}; to keep the rule, use "DAY_MATCH_OR", or one expression for each of the two fields')


def check_task_filter(app: str | None, tasks: Container[str], task: str) -> None:
    """Raises ValueError if a list of jobs names one of the app's tasks without its namespace."""
    if app and f"{app}:{task}" in tasks:
        raise ValueError(f'jobs(task="{task}") would omit the jobs of this app; pass "{app}:{task}", or use '
                         "a separate Client for jobs outside the namespace")
