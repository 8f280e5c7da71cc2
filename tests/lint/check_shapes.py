#!/usr/bin/env python3
"""Checks that the reopen comparison lists every field of the state machine's structs.

tests/sim/checkers/reopen_shapes.c has one table for each struct. A field that is missing from its
table would never be compared between a live and a reopened state machine.
"""
import pathlib
import re
import sys

from check_layers import ROOT, strip

TABLES = "tests/sim/checkers/reopen_shapes.c"
HEADERS = ("src/core/fsm/**/*.h", "src/base/order.h", "src/lib/cron/calendar.h")
# Structs that tools/generate writes, with the macro that lists all their members.
GENERATED = {"fsm_queue_limits": "QUEUE_LIMITS_MEMBERS"}


def members(body):
    """Returns the member names in the body of a struct. A nested union contributes its members."""
    names = set()
    for declaration in re.sub(r"\bunion\s*{|}|\[[^]]*]", " ", body).split(";"):
        function = re.search(r"\(\s*\*\s*(\w+)\s*\)", declaration)
        names.update([function[1]] if function else re.findall(r"(\w+)\s*(?::\s*\d+\s*)?(?:,|$)", declaration))
    return names


def structs():
    found = {}
    for pattern in HEADERS:
        for path in pathlib.Path(ROOT).glob(pattern):
            for name, body in re.findall(r"^struct (\w+) {(.*?)^};", strip(path.read_text("utf-8")), re.S | re.M):
                found[name] = members(body)
    return found


def main():
    known = structs()
    text = strip(pathlib.Path(ROOT, TABLES).read_text("utf-8"))
    tables = re.findall(r"#define SHAPE_TYPE struct (\w+)\nSHAPE\((.*?)#undef SHAPE_TYPE", text, re.S)
    problems = []
    if not tables or len(tables) != text.count("#define SHAPE_TYPE"):
        problems.append("each SHAPE_TYPE must be followed directly by its SHAPE")
    for name, table in tables:
        if name in GENERATED and f"{GENERATED[name]}(SAME)" in table:
            continue
        listed = set(re.findall(r"\b[A-Z0-9]+\((\w+)", table))
        if name not in known:
            problems.append(f"struct {name} is not defined in {' or '.join(HEADERS)}")
        elif listed != known[name]:
            problems.append(f"add to the table of struct {name} how to compare: "
                            f"{', '.join(sorted(listed ^ known[name]))}")
    for problem in problems:
        print(f"{TABLES}: {problem}")
    print(f"{sum(len(known.get(name, ())) for name, _ in tables)} fields of {len(tables)} structs, "
          f"{len(problems)} problems")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
