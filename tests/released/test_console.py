#!/usr/bin/env tools/python
"""Goal: the `console` examples in the manual of the newest release still work, and print what that manual shows.

Method: the release's own test of its examples runs unchanged against today's program. Its failures must be exactly
those of expected.toml.
"""
import os
import re
import sys

from tests.released import checkout, expected
from tests.system.lib import processes
from tests.system.lib.cluster import BIN

SCRIPT = "tests/system/cli/test_examples.py"
# A failed example has its documented and its actual output. Any other failure has only one line.
FAILURE = re.compile(r"^FAILED  (?:((?:(?!^(?:ok|FAILED)  ).)*?): \n--- documented\n(.*?)--- actual\n(.*?)"
                     r"(?=^(?:ok {6}|FAILED  |# {7}))|([^\n]*))", re.M | re.S)


def main() -> int:
    tree = checkout.extract("README.md", "docs", "proto", "tests/system")
    code, output, errors = processes.run([sys.executable, SCRIPT, BIN], 600, cwd=tree,
                                         env={**os.environ, "PYTHONPATH": str(tree)})
    totals = re.search(r"^(\d+) passed, (\d+) failed \(", output, re.M)
    found: dict[str, str] = {}
    for example, documented, actual, other in FAILURE.findall(output):
        place = expected.one_line(example or other)
        while place in found:  # A page can repeat a command.
            place += " (again)"
        found[place] = f"\n--- documented\n{documented}--- actual\n{actual.strip() or '(no output)'}"
    if not totals or int(totals[2]) != len(found) or code != bool(found) or " ran to its end" in "".join(found):
        print(f"{output}{errors}FAILED  {SCRIPT} of release {checkout.RELEASE.version} has not run all examples")
        return 1
    return expected.report("console", found, f"{int(totals[1]) + len(found)} checks of {checkout.RELEASE.version}")


if __name__ == "__main__":
    sys.exit(main())
