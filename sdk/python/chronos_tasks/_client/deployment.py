"""Stores definitions of schedules, as a generator like those of calls.py. This module performs no I/O.

The node compares the definitions with the stored schedules, and returns the writes or its refusals. This module sends
them, and adds one refusal that depends on the program's modules. The timeout applies to each request.
"""
from __future__ import annotations

import random
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from .._common import repeated_start
from .._common.errors import ApiError
from .._common.jobs import to_json
from .._common.log import log
from .._common.modules import unimported
from .._common.release import DECLARATIONS_LEVEL
from .._common.schedules import (CONFIRMATIONS, MODULE_LABEL, NAMESPACE_LABEL, OWNER_LABEL, Definition, Namespace,
                                 ScheduleChanges, ScheduleRequest, with_label, with_owner)
from . import schedules
from .calls import Call, Calls, _parts, error_of

ROUNDS_MAX = 6
BACKOFF = 0.05  # Each round doubles this bound of the random wait, in seconds.
WRITES_MAX = 500
LISTED_MAX = 20  # An error names this many schedules.
SENDS_MAX = 32  # A load balancer may pass a request to nodes that do not have its plan.
CHANGES = ("PLAN_ACTION_CREATE", "PLAN_ACTION_UPDATE", "PLAN_ACTION_DELETE")
Message = dict[str, Any]


class Written(NamedTuple):
    """The successful writes of one schedule."""

    action: str  # The action of the first.
    version: int  # The version after the last.


def _send(calls: Calls, method: str, fields: Mapping[str, object], key: str, items: Sequence[bytes],
          names: Sequence[str]) -> Call[Message]:
    """Sends a request whose list `key` has encoded items. If the node cannot parse one, the error has its name."""
    body = b'{"%b":[%b],%b' % (key.encode(), b",".join(items), to_json(fields)[1:])
    try:
        return (yield from calls._send("POST", f"/v1/{method}", body))
    except ApiError as error:
        if found := re.match(rf"{key}\[(\d+)\]\.?(.*)", error.message, re.S):
            raise ApiError(error.code, f"schedule {names[int(found[1])]}: {found[2]}", error.reason) from None
        raise


def _plan(calls: Calls, deployment: Message, items: Sequence[bytes], names: Sequence[str]) -> Call[Message | None]:
    """Returns all pages of the plan as one, or None if the node that was making it has been lost."""
    parts = list(_parts(items, len(items))) or [range(0)]
    plan: Message = {"steps": [], "refusals": [], "warnings": []}
    fields: Message = {"deployment": deployment}
    while True:
        part = parts.pop(0) if parts else range(0)
        for _ in range(SENDS_MAX):
            try:
                page = yield from _send(calls, "PlanSchedules", {**fields, "more": bool(parts)}, "definitions",
                                        items[part.start:part.stop], names[part.start:part.stop])
                break
            except ApiError as error:
                if error.code != "ABORTED":
                    raise
        else:
            return None
        for key, values in plan.items():
            values += page[key]
        if not page["next_page_token"]:
            return plan
        fields = {"page_token": page["next_page_token"]}


def _refuse_unimported(calls: Calls, deployment: Message, plan: Message) -> Call[None]:
    """Adds a refusal to the plan if it deletes a schedule of a module that exists but is not imported."""
    option = "prune_whole_source"
    deleted = {step["name"] for step in plan["steps"] if step["action"] == "PLAN_ACTION_DELETE"}
    if not deleted or deployment[option] or any(refusal["option"] == option for refusal in plan["refusals"]):
        return
    filters, token = schedules.list_filter(Namespace(), "", {OWNER_LABEL: deployment["app"]}, False, False), ""
    modules: dict[str, str] = {}
    while True:
        infos, token = yield from schedules.page(calls, filters, token)
        modules.update((info.name, info.labels.get(MODULE_LABEL, "")) for info in infos if info.name in deleted)
        if not token:
            break
    omitted = unimported(set(modules.values()))
    if lines := [f"\n  {name} ({module})" for name, module in modules.items() if module in omitted]:
        others = f"\n  and {len(lines) - LISTED_MAX} more" if len(lines) > LISTED_MAX else ""
        plan["refusals"].append({"option": option, "message": (
            "the synchronization would delete the schedules of a module that exists but is not imported:"
            f"{''.join(lines[:LISTED_MAX])}{others}\nImport the module. If its schedules have been removed, add "
            f"{deployment['option_names'][option]}.")})


def _check(plan: Message) -> None:
    """Logs the warnings of a plan. Raises ApiError if it is rejected."""
    if refusals := plan["refusals"]:
        message = "\n".join(refusal["message"] for refusal in refusals)
        if error := next((step["error"] for step in plan["steps"] if step.get("error")), None):
            raise error_of({**error, "message": message})
        raise ApiError("FAILED_PRECONDITION", message, refusals[0]["option"].replace("_", "-"))
    for warning in (*plan["warnings"], *(text for step in plan["steps"] for text in step["warnings"])):
        log.warning("%s", warning)
    for step in plan["steps"]:
        if step["restores"]:
            log.warning("schedule %s was deleted by a synchronization, and is restored with its history%s",
                        step["name"], "; it is paused" if step["creates_paused"] else "")


def _execute(calls: Calls, writes: Sequence[Message], specs: Mapping[str, bytes],
             done: dict[str, Written]) -> Call[bool]:
    """Adds each successful write to `done`. Returns False if a schedule has changed since the plan."""
    names = [write["name"] for write in writes]
    items = [to_json({key: value for key, value in write.items() if value}) for write in writes]
    items = [b'{"spec":%b,%b' % (specs[name], item[1:]) if name in specs else item for name, item in zip(names, items)]
    warned: dict[str, list[str]] = {}  # Thousands of schedules can have the same warning.
    try:
        for part in _parts(items, WRITES_MAX):
            response = yield from _send(calls, "WriteSchedules", {"after_failure": False}, "writes",
                                        items[part.start:part.stop], names[part.start:part.stop])
            failures = []
            for i, result in zip(part, response["results"]):
                if error := result.get("error"):
                    failures.append(error_of({**error, "message": f"schedule {names[i]}: {error['message']}"}))
                elif not result["skipped"]:
                    action = done[names[i]].action if names[i] in done else writes[i]["action"]
                    done[names[i]] = Written(action, result["version"])
                for warning in result["warnings"]:
                    warned.setdefault(warning, []).append(names[i])
            if any(result["conflict"] for result in response["results"]):
                return False
            if failures:
                raise failures[0]
    finally:
        for warning, (first, *others) in warned.items():
            log.warning("schedule %s%s: %s", first, f" and {len(others)} more" if others else "", warning)
    return True


def _is_settled(plan: Message | None, done: Mapping[str, Written]) -> bool:
    """Returns True if a plan that was made after the writes `done` shows no change by another client."""
    # A definition with hidden values can still differ from the version that it has written.
    return plan is not None and not plan["refusals"] and all(
        step["version"] and step["name"] in done and step["version"] == done[step["name"]].version
        for step in plan["steps"] if step.get("write"))


def _encode(namespace: Namespace, definitions: Sequence[Definition]) -> dict[str, bytes]:
    """Returns the ScheduleSpec for each name."""
    specs: dict[str, bytes] = {}
    for spec, *_ in definitions:
        if spec["name"] in specs:
            raise ValueError(f"schedule {spec['name']} is defined twice; give each schedule its own name")
        if namespace.app:
            spec = {**spec, "labels": with_label(spec.get("labels") or {}, NAMESPACE_LABEL, namespace.app)}
        specs[spec["name"]] = to_json(spec)
    return specs


def deploy(calls: Calls, namespace: Namespace, definitions: Sequence[Definition],
           deployment: Message) -> Call[ScheduleChanges]:
    """Makes the cluster match the definitions. `deployment` is the Deployment of the HTTP API."""
    if repeated_start.is_active():
        return ScheduleChanges([], [], [])
    specs = _encode(namespace, definitions)
    # If a former name has a definition too, that schedule is no earlier copy.
    items = [b'{"spec":%b,"former_name":%b}' % (specs[spec["name"]], to_json("" if former in specs else former))
             for spec, former, *_ in definitions]
    done: dict[str, Written] = {}
    for attempt in range(ROUNDS_MAX):
        if attempt:
            yield random.uniform(0, BACKOFF * 2 ** attempt)
        if (plan := (yield from _plan(calls, deployment, items, list(specs)))) is None:
            continue
        yield from _refuse_unimported(calls, deployment, plan)
        _check(plan)
        writes = [step["write"] for step in plan["steps"] if step.get("write")]
        if deployment["kind"] == "OWNER_KIND_NONE":  # Among concurrent callers, the last one wins.
            writes = [{**write, "version": 0} for write in writes]
        if deployment.get("dry_run"):
            done = {step["name"]: Written(step["action"], step["version"]) for step in plan["steps"]}
        elif not (yield from _execute(calls, writes, specs, done)):
            continue
        elif deployment["kind"] == "OWNER_KIND_APP" and writes:
            # Of several simultaneous calls, the one that writes last reads after all writes, so it detects any mixture.
            if not _is_settled((yield from _plan(calls, deployment, items, list(specs))), done):
                continue
        return ScheduleChanges(*(sorted(name for name in done if done[name].action == action) for action in CHANGES))
    raise ApiError("ABORTED", "the schedules may be only partly stored, because another client keeps changing them, "
                   "or the nodes keep losing the plan; repeat the call")


def store(calls: Calls, namespace: Namespace, requests: Iterable[ScheduleRequest]) -> Call[ScheduleChanges]:
    """Creates or replaces the schedules, whatever their owners, and deletes none.

    No deployment updates these schedules, so they omit the retries and limits that their runs can inherit from workers.
    """
    definitions = list(map(namespace.define, requests))
    inheritable = [each for definition in definitions for each in definition.inheritable]
    if inheritable and not repeated_start.is_active() and (yield from calls.has_level(DECLARATIONS_LEVEL)):
        for job, name in inheritable:
            del job[name]
    deployment = {"kind": "OWNER_KIND_NONE", "app": namespace.app or namespace.previous}
    return (yield from deploy(calls, namespace, definitions, deployment))


def synchronize(calls: Calls, namespace: Namespace, definitions: Iterable[Definition], owner: Mapping[str, str],
                options: Mapping[str, bool]) -> Call[ScheduleChanges]:
    """Makes the definitions the only schedules of their owner, which has the keys "app", "sdk" and "program"."""
    names = {option: f"--{option.replace('_', '-')} (in code, {option}=True)" for option in CONFIRMATIONS}
    labelled = [Definition(with_owner(each.spec, module=each.module, **owner), each.former) for each in definitions]
    deployment = {"kind": "OWNER_KIND_APP", "prune": True, "option_names": names, **owner, **options}
    return deploy(calls, namespace, labelled, deployment)
