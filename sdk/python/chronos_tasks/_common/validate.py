"""Checks a request by the rules of rules.py, which are generated from the schema that the nodes use.

Only a node checks the syntax of URLs, headers, images and mounts, the size of the whole job, and the cluster's state.
"""
from __future__ import annotations

import contextlib
import functools
import json
import re
from collections.abc import Iterable, Mapping
from typing import Any

from .errors import ApiError
from .jobs import JobRequest, to_json
from .rules import CONFLICTS, MESSAGES

JSON_DEPTH = 128
Rule = Mapping[str, Any]


class _Invalid(Exception):
    """The arguments are the path of a field and its problem."""


def _expect(is_valid: object, path: str, text: str) -> None:
    if not is_valid:
        raise _Invalid(path, text)


def _depth(value: Any) -> int:
    depth, level = 0, [value]
    while level := [item for item in level if isinstance(item, (dict, list, tuple))]:
        depth += 1
        level = [item for parent in level for item in (parent.values() if isinstance(parent, dict) else parent)]
    return depth


def _typed(rule: Rule, value: Any, path: str) -> Any:
    """Checks the type of one value, and returns its normal form. A field that has its default is then false."""
    kind = rule["type"]
    if kind == "message":
        return _message(rule["message"], value, path)
    if kind == "string":
        _expect(isinstance(value, str), path, "must be a string")
        _expect(not re.search("[\ud800-\udfff]", value), path, "must not contain a lone surrogate")
    elif kind == "bool":
        _expect(isinstance(value, bool), path, "must be true or false")
    elif kind == "int":
        is_convertible = re.fullmatch("-?[0-9]{1,20}", value) if isinstance(value, str) else (
            isinstance(value, float) and value.is_integer())
        _expect(is_convertible or isinstance(value, int) and not isinstance(value, bool), path, "must be an integer")
        return int(value)
    elif kind == "enum":
        if type(value) is int and 0 <= value < len(rule["values"]):
            value = rule["values"][value]
        _expect(value in rule["values"], path, rule["expected"])
        return "" if value == rule["values"][0] else value
    return value


def _check_patterns(patterns: Iterable[tuple[str, str]], text: str, path: str) -> None:
    for pattern, expected in patterns:
        _expect(re.fullmatch(pattern, text), path, expected)


def _check_limits(rule: Rule, value: Any, path: str) -> None:
    if rule["type"] == "json":
        _expect(_depth(value) <= JSON_DEPTH, path, f"must not nest more than {JSON_DEPTH} levels")
        try:
            value = to_json(value).decode()
        except (TypeError, ValueError) as error:
            raise _Invalid(path, f"must be JSON: {error}") from None
    if "max_bytes" in rule:
        _expect(len(value.encode()) <= rule["max_bytes"], path, rule["expected"])
    if "range" in rule:
        _expect(rule["range"][0] <= value <= rule["range"][1] or value == rule.get("allow"), path, rule["expected"])
    _check_patterns(rule.get("patterns", ()), value, path)


def _element(rule: Rule, value: Any, path: str) -> Any:
    _check_limits(rule, value := _typed(rule, value, path), path)
    return value


def _collection(rule: Rule, value: Any, path: str) -> Any:
    is_list = rule["shape"] == "list"
    _expect(isinstance(value, (list, tuple) if is_list else dict), path, f"must be a {rule['shape']}")
    limit = rule.get("max_items", len(value))
    _expect(len(value) <= limit, path, f"must have at most {limit:,} items")
    if is_list:
        return [_element(rule, item, f"{path}[{i}]") for i, item in enumerate(value)]
    for key in value:
        subject = f"{path}: the key {key!r}"
        size = len(_typed({"type": "string"}, key, subject).encode())
        if "max_key_bytes" in rule:
            _expect(0 < size <= rule["max_key_bytes"], subject, f"must have 1 to {rule['max_key_bytes']} bytes")
        _check_patterns(rule.get("key_patterns", ()), key, subject)
    return {key: _element(rule, item, f"{path}[{key}]") for key, item in value.items()}


@functools.lru_cache(maxsize=None)
def _spellings(message: str) -> dict[str, str]:
    """Returns the name of each field by its spellings in snake_case and lowerCamelCase."""
    return {spelling: name for name in MESSAGES[message]
            for spelling in (name, re.sub("_(.)", lambda match: match[1].upper(), name))}


def _message(message: str, value: Any, path: str) -> dict[str, Any]:
    """Checks a message, and returns the fields that are set, in their normal forms."""
    _expect(isinstance(value, dict), path or "the request", "must be an object")
    prefix, rules, fields = path and f"{path}.", MESSAGES[message], {}
    for key, item in value.items():
        _expect(name := _spellings(message).get(key, ""), f"{prefix}{key}", "is not a known field")
        rule, place = rules[name], prefix + name
        if item is None:
            continue
        if "shape" in rule:
            if items := _collection(rule, item, place):
                fields[name] = items
        elif (item := _typed(rule, item, place)) or rule["type"] == "message" or rule.get("oneof"):
            _check_limits(rule, item, place)
            fields[name] = item
    for name, rule in rules.items():
        if "required" in rule:
            _expect(name in fields, prefix + name, "is required")
    return fields


def _find(spec: Any, path: str) -> Any:
    """Returns the value at a dotted path, or None if it is not set."""
    with contextlib.suppress(LookupError):
        for part in path.split("."):
            spec = spec[int(part) if part.isdigit() else part]
        return spec
    return None


def _holds(spec: dict[str, Any], test: str, *operands: Any) -> bool:
    if test in ("set", "unset"):
        return any(_find(spec, path) is not None for path in operands) == (test == "set")
    value, other = _find(spec, operands[0]), operands[1]
    if test in ("is", "is_not"):
        return bool(value == other) == (test == "is")
    if test == "mismatch":
        return value is not None and not re.fullmatch(other, value)
    if value is None or (other := _find(spec, other)) is None:
        return False
    return bool(value < other if test == "less" else value.keys() & other.keys())


def problem(request: dict[str, Any]) -> str | None:
    """Returns the reason why every node rejects the JSON body of a SubmitJobRequest, or None if there is none."""
    try:
        spec = _message("SubmitJobRequest", request, "")["spec"]
    except _Invalid as error:
        return ": ".join(error.args)
    for conflict in CONFLICTS:
        if all(_holds(spec, *condition) for condition in conflict["when"]):
            paths = (path for path in conflict["when"][-1][1:] if _find(spec, str(path)) is not None)
            return "spec." + str(conflict["error"]).replace("{}", next(paths, ""))
    return None


def validate(request: JobRequest[Any]) -> None:
    """Raises ApiError if every node would reject the request. It does not contact the cluster."""
    if text := problem(json.loads(to_json(dict(request.fields, spec=request.spec)))):
        raise ApiError("INVALID_ARGUMENT", text)
