"""Reads the JSON lines that a worker writes with --forward-output."""
import json
import pathlib
from typing import Any

Line = dict[str, Any]


def parse(data: bytes) -> list[Line]:
    """Returns the complete lines. Each must be valid JSON."""
    return [json.loads(line) for line in data.split(b"\n")[:-1]]


def read(path: pathlib.Path) -> list[Line]:
    return parse(path.read_bytes()) if path.exists() else []


def rebuild(lines: list[Line]) -> bytes:
    """Returns the output of one attempt. A byte that no line covers is "?"."""
    out = bytearray()
    for line in sorted((x for x in lines if "event" not in x), key=lambda x: x["offset"]):
        out += b"?" * (line["offset"] - len(out))
        out[line["offset"]:] = line["message"].encode() + (b"" if line.get("partial") else b"\n")
    return bytes(out)
