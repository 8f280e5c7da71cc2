"""Derives the public names and defaults of a checkout from its program, schemas, C tables and SDKs.

A surface maps each owner, such as a command or a message, to its members, and each member to a string that must not
change. The string "required" marks an argument without a default, and "required property" a property that a program
must provide.
"""
import json
import os
import pathlib
import re
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
sys.path.insert(0, str(ROOT / "tools/generate"))

from limits import Limits  # noqa: E402
from methods import routes  # noqa: E402
from reference import output, read_commands  # noqa: E402
from schema import INTERNAL, PUBLIC, Schema  # noqa: E402
from spec_options import spec_fields  # noqa: E402

# The tables that no program prints: the name of the C table, and the pattern of a row's public name.
C_TABLES = {
    "reason codes": (r"struct rpc_reason_row \w+\[", r'= \{"([a-z-]+)"'),
    "alarms": (r"struct alarm_type \{[^}]*\} \w+\[", r'\] =\s+\{\s*(?:\.name = )?"([a-z_]+)"'),
    "pages": (r"struct page pages\[", r'\{"(/[^"]*)"'),
    "command aliases": (r"struct arg_alias \w+\[", r'\{"([a-z-]+)", &'),
}


def help_defaults(name, text):
    """The parser prints the default of its table without a colon. Any other default is part of the text."""
    stated = re.search(r"\(default: ([^)]*)\)", text)
    return {f"{name} default": stated[1]} if stated else {}


def commands(program):
    for command in read_commands(program, []):
        members = {}
        for syntax, text in (option for group in command.options.values() for option in group):
            letter, name, value = re.fullmatch(r"(?:(-\w), )?(\S+)(?: (\S+))?", syntax).groups()
            default = re.search(r"\(default ([^)]*)\)", text)
            stated = default[1] if default else ""
            members[name] = f"={stated}" if value or stated == "true" else ""
            members |= help_defaults(name, text) | ({letter: name} if letter else {})
            if re.fullmatch(r"[a-z0-9_-]+(\|[a-z0-9_-]+)+", value or ""):
                members |= {f"{name} {choice}": "" for choice in value.split("|")}
        yield f"command {command.path}", members


def settings_and_metrics(rows):
    settings = {}
    for kind, name, *columns in rows:
        if kind == "metric":
            labels, type_name = columns[:2]
            yield f"metric {name}", {"is a": type_name, **dict.fromkeys(re.findall(r"\w+", labels), "")}
        elif kind == "setting":
            settings |= {name: columns[0]} | help_defaults(name, columns[-1])
    yield "settings", settings


def api(schema):
    for name, message in schema.messages.items():
        if not name.startswith(INTERNAL):
            members = {}
            for field in message.fields:
                shape = "map " if field.is_map else "repeated " if field.repeated else ""
                default = Limits(schema, message, field).default
                members[field.name] = (f"{field.number} {shape}{field.type_name.removeprefix(PUBLIC) or field.type}"
                                       + (f" ={getattr(default, 'value', default)}" if default else ""))
            yield f"message {name.removeprefix(PUBLIC)}", members
    for name, enum in schema.enums.items():
        if not name.startswith(INTERNAL):
            yield f"enum {name.removeprefix(PUBLIC)}", {value.name: str(n) for n, value in enum.values.items()}
    for m in schema.methods:
        types = ["stream " * m.client_streaming + m.input.name, "stream " * m.server_streaming + m.output.name]
        yield f"service {m.package}.{m.service.name}", {m.name: " to ".join(types)}
    yield "routes", {f"{route.verb} {route.path}": route.method.name for route in routes(schema)}
    for name in ("JobSpec", "ScheduleSpec"):
        yield f"YAML keys of {name}", {x.key: x.api_name for x in spec_fields(schema, name) if not x.submit_only}


def c_tables(sources):
    text = "".join(path.read_text(encoding="utf-8") for path in sorted(sources.rglob("*.c")))
    for owner, (start, row) in C_TABLES.items():
        for table in re.findall(start + r".*?\};", text, re.S):
            yield owner, dict.fromkeys(re.findall(row, table), "")
    yield "exit codes", dict(re.findall(r"\b(EXIT_\w+) = (\d+)", (sources / "base/exit_code.h").read_text("utf-8")))


def sdks(directory):
    for command in ([sys.executable, "-B", HERE / "python_sdk.py"],
                    ["node", HERE / "typescript_sdk.cjs", directory / "typescript",
                     ROOT / "sdk/typescript/node_modules"]):
        text = subprocess.check_output(command, env={**os.environ, "PYTHONPATH": str(directory / "python")})
        yield from json.loads(text).items()


def collect(checkout, build):
    surface = {}
    rows = [line.split("\t") for line in output(build / "tests/print_tables").splitlines()]
    for part in (commands(build / "chronos"), settings_and_metrics(rows),
                 api(Schema(checkout / "proto")), c_tables(checkout / "src"), sdks(checkout / "sdk")):
        for owner, members in part:
            surface.setdefault(owner, {}).update(members)
    return surface
