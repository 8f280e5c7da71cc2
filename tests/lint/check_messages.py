#!/usr/bin/env tools/python
"""Goal: no program bases a decision on the wording of a message, unless an older node sent it.

Method: the source is searched for string operations on a message. Only the files in ALLOWED may have them.
"""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
MESSAGE = r"[\w.>-]*(?:message|\bdetail|pause_reason)\b"
C = rf"\b(?:strn?cmp|strn?casecmp|str(?:case)?str|sscanf)\({MESSAGE}(?![.-])"
TYPESCRIPT = (rf"{MESSAGE}\??\.(?:includes|startsWith|endsWith|indexOf|search|match|matchAll)\("
              rf"|\.(?:test|exec)\({MESSAGE}\)|{MESSAGE}\.replace(?:All)?\(/")
PYTHON = rf"{MESSAGE}\.(?:startswith|endswith|find|index)\(|\" (?:not )?in (?:{MESSAGE}|str\()|\bre\.\w+\(.*, {MESSAGE}"
SOURCES = (("src", "*.c", C), ("web/src", "*.ts*", TYPESCRIPT), ("sdk/typescript/src", "*.ts", TYPESCRIPT),
           ("sdk/python/chronos_tasks", "*.py", PYTHON))
# The number of matching lines that each file may have.
ALLOWED = {
    # The result is only displayed.
    "src/cli/view/run_view.c": 1,
    "sdk/python/chronos_tasks/_client/deployment.py": 1,
    "sdk/typescript/src/client/deployment.ts": 1,
    # The detail of an audit record is a value, not a sentence.
    "src/cli/access/cmd_audit.c": 1,
    "src/server/api/stop.c": 1,
    # The user has written both reasons.
    "src/cli/schedule/cmd_schedule.c": 1,
    # Python's TypeError has no field for the name of the argument.
    "sdk/python/chronos_tasks/_handler/execute.py": 1,
    # The text comes from a job.
    "src/server/api/jobs/explain_job.c": 2,
    "sdk/python/chronos_tasks/django/backend.py": 1,
    # An older node has no reason for an unknown field or method. The match only adds advice to its message.
    "sdk/python/chronos_tasks/_common/release.py": 1,
    "sdk/typescript/src/common/release.ts": 1,
}


def main() -> int:
    found = {str(path.relative_to(ROOT)): [line for line in path.read_text().splitlines() if re.search(pattern, line)]
             for folder, names, pattern in SOURCES for path in (ROOT / folder).rglob(names)}
    wrong = [name for name in sorted({*found, *ALLOWED}) if len(found.get(name, ())) != ALLOWED.get(name, 0)]
    for name in wrong:
        print(f"{name}: expected {ALLOWED.get(name, 0)} lines that parse a message; use a code, reason or field",
              *found.get(name, ()), sep="\n")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
