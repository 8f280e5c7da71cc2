"""Compares the output of a released test with the expected differences in differences.toml."""
import dataclasses
import json
import re
import tomllib
from collections.abc import Collection, Mapping
from typing import Any

from tests.released.observe import MARK

BREAKS = ("changed default", "releases disagree")  # These classes can harm a program that was written for the release.
CLASSES = ("reworded text", "internal detail", "corrected wrong result", *BREAKS)
REQUIRED = {"releases": list, "check": str, "shows": str, "class": str, "reason": str}
OPTIONAL = {"part": str, "aborts": str, "omits": str, "timing": bool, "regex": bool, "way_back": str,
            "no_way_back": str, "only": str}
STABLE_SINCE = "0.6.0"  # The defaults of this release and of later ones never change.
TOTAL = re.compile(r"^\d+ passed, (\d+) failed", re.M)
# The failures of a script that does not use checks.py. The last form is an uncaught assertion in Node.js.
PLAIN_FAILURE = re.compile(r"^(?:not ok|FAILED) +(.*)|^(AssertionError\b.*)", re.M)


@dataclasses.dataclass
class Failure:
    part: str
    check: str
    output: str  # The text that the part printed since its previous failure.
    aborts: bool = False

    def __str__(self) -> str:
        return f"part {self.part!r}, check {self.check!r}{', which aborts the rest' if self.aborts else ''}"


@dataclasses.dataclass(frozen=True)
class Difference:
    """An entry of the list. The header of differences.toml describes the fields."""

    test: str
    releases: tuple[str, ...]
    part: str
    check: str
    shows: re.Pattern[str]
    aborts: str
    timing: bool
    omits: str = ""
    only: str = ""

    def matches(self, failure: Failure) -> bool:
        pattern = r"\S+".join(map(re.escape, self.check.split("{}")))
        return (self.part == failure.part and bool(re.fullmatch(pattern, failure.check))
                and bool(self.shows.search(failure.output)) and (bool(self.aborts) or not failure.aborts))


def shown(entry: dict[str, Any]) -> re.Pattern[str]:
    return re.compile(entry["shows"] if entry.get("regex") else re.escape(entry["shows"]))


def order(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def fault_of_class(entry: dict[str, Any], newest: str) -> str | None:
    """Returns the reason why an entry may not have its class or its way back, if there is one."""
    kind, latest = entry["class"], max(entry["releases"], key=order)
    if kind not in CLASSES:
        return f"its class must be one of: {', '.join(CLASSES)}"
    if len(entry.keys() & {"way_back", "no_way_back"}) != (kind in BREAKS):
        return f"the classes {' and '.join(map(repr, BREAKS))}, and only they, need either way_back or no_way_back"
    if re.match(r"(?i)\W*$|(none|no|nothing|n/a)\b", entry.get("way_back", "x")):
        return "way_back must name a way back; if none exists, use no_way_back"
    if order(latest) >= order(STABLE_SINCE) and (kind == "changed default" or "no_way_back" in entry):
        return f"a program for {STABLE_SINCE} or later must keep working, so make the new behavior an option"
    if kind == "releases disagree" and latest == newest:
        return f"no release is later than {newest}, so none can disagree with it"
    return None


def fault_of(test: str, entry: dict[str, Any], tests: Mapping[str, Collection[str] | None]) -> str | None:
    """Returns the reason why an entry is malformed, if it is."""
    if missing := REQUIRED.keys() - entry.keys():
        return f"it lacks {', '.join(sorted(missing))}"
    for key, value in entry.items():
        if type(value) is not (REQUIRED | OPTIONAL).get(key) or not value:
            return f"{key} is unknown, empty or of the wrong type"
    if not entry["check"].replace("{}", "").strip():
        return "it must name one check"
    if entry.get("only", "held") not in ("held", "finalized"):
        return 'only must be "held" or "finalized"'
    if "omits" in entry and "part" not in entry:
        return "omits needs a part"
    try:
        if not entry["shows"].strip() or shown(entry).search(f"FAILED  {entry['check']}: "):
            return "shows matches the name of the check, which every failure prints"
    except re.error as error:
        return f"shows is not a regular expression: {error}"
    for release in entry["releases"]:
        if release not in list(tests) or (names := tests[release]) is not None and test not in names:
            return f"release {release} has no such test"
    return fault_of_class(entry, max(tests, key=order))


def parse(text: str, tests: Mapping[str, Collection[str] | None]) -> list[Difference]:
    """Returns the entries of a list, or raises ValueError. `tests` has the names of each release's tests, or None if
    the git history lacks that release."""
    differences = []
    for test, entries in tomllib.loads(text).items():
        if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
            raise ValueError(f"start each entry of {test} with [[{test}]]")
        for entry in entries:
            if fault := fault_of(test, entry, tests):
                raise ValueError(f"the entry {entry.get('check', '')!r} of {test} is malformed: {fault}")
            differences.append(Difference(test, tuple(entry["releases"]), entry.get("part", ""), entry["check"],
                                          shown(entry), entry.get("aborts", ""), entry.get("timing", False),
                                          entry.get("omits", ""), entry.get("only", "")))
    return differences


@dataclasses.dataclass
class Outcome:
    failures: list[Failure] = dataclasses.field(default_factory=list)
    skipped: set[str] = dataclasses.field(default_factory=set)  # The parts that this machine cannot run.
    faults: list[str] = dataclasses.field(default_factory=list)  # No entry can excuse these.


def read_observed(output: str, code: int) -> Outcome:
    """Returns the outcome of a script that ran under observe.py and called checks.run()."""
    outcome = Outcome()
    planned, started, raised = [], [""], False
    pieces = re.split(f"{MARK}(.*)\n", output)
    text = ""
    for before, line in zip(pieces[::2], pieces[1::2]):
        event, value = json.loads(line)
        text += before
        if event == "parts":
            planned += value
        elif event == "part":
            started.append(value)
            text = ""
        elif event == "skipped":
            outcome.skipped.add(started[-1])
        elif event == "raised":  # Its failure follows.
            raised = True
        elif event == "aborted":  # Its failure came before.
            outcome.failures[-1].aborts = True
        else:
            outcome.failures.append(Failure(started[-1], value, text, raised))
            text, raised = "", False
    totals = TOTAL.findall(pieces[-1])
    if started[1:] != planned or not totals:
        outcome.faults.append(f"the script stopped in part {len(started) - 1} of {len(planned)}, {started[-1]!r}")
    elif int(totals[-1]) != len(outcome.failures) or code != bool(outcome.failures):
        outcome.faults.append(f"exit status {code} and {totals[-1]} failures do not agree with the failed checks")
    return outcome


def read_plain(output: str, code: int) -> Outcome:
    """Returns the outcome of any other script. Unless it prints a total, it stops at its first failure."""
    failures = [Failure("", (found[1] or found[2]).strip(), output) for found in PLAIN_FAILURE.finditer(output)]
    if code != bool(failures) or not output.strip():
        return Outcome(failures, faults=[f"the script ended with exit status {code} and {len(failures)} failed checks"])
    if failures and not TOTAL.search(output):
        failures[-1].aborts = True
    return Outcome(failures)


def problems(output: str, code: int, expected: list[Difference]) -> list[str]:
    """Returns every way in which a run differs from the entries of its test. An entry excuses one failure."""
    outcome = (read_observed if MARK in output else read_plain)(output, code)
    unused = list(expected)
    found = []
    for failure in outcome.failures:
        if entry := next((entry for entry in unused if entry.matches(failure)), None):
            unused.remove(entry)
        else:
            start = failure.output.rfind("\nFAILED  ") + 1 if failure.part and not failure.aborts else -1500
            found.append(f"unexpected: {failure}\n{failure.output[start:][:1500].rstrip()}")
    found += [f"the entry for part {entry.part!r}, check {entry.check!r} matches no failure; correct or remove it"
              for entry in unused if not entry.timing and entry.part not in outcome.skipped]
    return [*(f"{fault}\n{output[-1500:].rstrip()}" for fault in outcome.faults), *found]
