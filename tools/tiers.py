"""Assigns each test to a tier or a part of the release check, as tests/tiers.txt specifies, and selects the tests of a
run."""
import collections
import fnmatch
import pathlib
import sys

import parts
import suite
import suite_compatibility
import suite_current
import suite_platforms
from suite import ROOT, Task

TABLE = "tests/tiers.txt"
TIERS = ("quick", "ci", "release", "soak", "all")  # Each of the first three includes those before it.
GROUPS = ("lint",)  # These select all tests whose name starts with that word.


def read_list(path: pathlib.Path) -> list[str]:
    """Returns the lines of a file, without comments and empty lines."""
    lines = (line.strip() for line in path.read_text(encoding="utf-8").splitlines())
    return [line for line in lines if line and not line.startswith("#")]


def all_tests() -> list[Task]:
    """Returns every test, in the order in which to start them."""
    steps = suite.Steps()
    own = suite.own_tests(steps)
    return [*own, *suite_compatibility.tests(steps, own), *suite_platforms.tests(steps), *suite_current.tests(steps)]


def named(tests: list[Task], *globs: str) -> list[Task]:
    return [test for test in tests if any(fnmatch.fnmatchcase(test.name, glob) for glob in globs)]


def matching(tests: list[Task], pattern: str) -> list[Task]:
    """Returns the tests whose whole name matches a glob. If there are none, returns the tests whose
    first or last name components match it."""
    return named(tests, pattern) or named(tests, f"{pattern}.*", f"*.{pattern}")


def assign(tests: list[Task], table: list[str]) -> dict[Task, str]:
    """Returns the first word of the line that decides each test's tier: quick, soak or a part. Exits
    if the table is malformed, stale or incomplete."""
    for name, count in collections.Counter(test.name for test in tests).items():
        if count > 1:
            sys.exit(f"Two tests are named {name}. Rename one of their files.")
    tiers: dict[Task, str] = {}
    words = ("quick", *parts.parts(), "soak")
    for tier, *patterns in map(str.split, table):
        if tier not in words or not patterns:
            sys.exit(f"{TABLE}: a line starts with {tier}. Write one of {', '.join(words)}, and then patterns.")
        for pattern in patterns:
            if pattern in suite.SETS:
                found = suite.SETS[pattern](tests)
            elif not (found := named(tests, pattern)):
                sys.exit(f"{TABLE}: no test matches {pattern}. Correct or remove it.")
            tiers.update(dict.fromkeys(found, tier))
    for test in tests:
        if test not in tiers:
            sys.exit(f"{TABLE}: {test.name} has no tier. Add a line for it.")
    return tiers


def by_part(tests: list[Task]) -> dict[str, list[Task]]:
    """Returns the tests of each part of the release check."""
    tiers = assign(tests, read_list(ROOT / TABLE))
    return {part: [test for test in tests if part == ("ci" if tiers[test] == "quick" else tiers[test])]
            for part in parts.parts()}


def select(tests: list[Task], selection: str, only: list[str]) -> list[Task]:
    """Returns the tests of a tier or a group, or those that match `only`. If a pattern matches none of
    these tests, it is looked up in the tier ci, and then among all tests."""
    tiers = assign(tests, read_list(ROOT / TABLE))
    if selection in GROUPS:
        members = named(tests, f"{selection}.*")
    else:
        words = {"ci": ("quick", "ci"), "release": ("quick", *parts.parts())}.get(selection, (selection,))
        members = [test for test in tests if selection == "all" or tiers[test] in words]
    in_ci = [test for test in tests if tiers[test] in ("quick", "ci")]
    chosen = set() if only else set(members)
    for pattern in only:
        found = matching(members, pattern) or matching(in_ci, pattern) or matching(tests, pattern)
        if not found:
            sys.exit(f"No test matches {pattern}. `tools/run_tests.py release --list` lists them.")
        chosen.update(found)
    return [test for test in tests if test in chosen]
