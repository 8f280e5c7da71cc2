"""Parses the responses to a worker's requests.

A large input stays JSON text, as bytes, until Context.input parses it in the handler's process. The parent would
otherwise build its objects only to marshal them.
"""
from __future__ import annotations

import re
from typing import Any

from .._common.http import parse_json

LARGE_BYTES = 2048
# A minimal response has one assignment on each line, and its fields are in the order of the schema.
_BEFORE_INPUT = re.compile(rb'\{"attempt":\{[^}]*\},"task":"[^"]*","input":')
_AFTER_INPUT = b',"queue":"'


def parse_response(data: bytearray) -> Any:
    """Returns the same as parse_json(), except for the large inputs of assignments."""
    if len(data) < LARGE_BYTES:
        return parse_json(data)
    lines = bytes(data).split(b"\n")
    inputs: list[bytes] = []
    for i, line in enumerate(lines):
        if len(line) > LARGE_BYTES and (head := _BEFORE_INPUT.match(line)) and (end := line.rfind(_AFTER_INPUT)) > 0:
            lines[i] = b'%b%d,"is_cut":true%b' % (head[0], len(inputs), line[end:])
            inputs.append(line[head.end():end])
    if not inputs:
        return parse_json(data)
    try:
        response = parse_json(b"".join(lines))
    except ValueError:  # A later field has a member "queue" of its own, so the brackets are no longer balanced.
        return parse_json(data)
    for assignment in response["assignments"]:
        if assignment.pop("is_cut", False):
            assignment["input"] = inputs[assignment["input"]]
    return response
