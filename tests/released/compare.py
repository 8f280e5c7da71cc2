"""Compares the output of a released test with the expected differences in differences.toml."""
import dataclasses
import json
import re

from tests.released.differences import Expected
from tests.released.observe import MARK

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

    def matches(self, entry: Expected) -> bool:
        pattern = r"\S+".join(map(re.escape, entry.check.split("{}")))
        return (entry.part == self.part and bool(re.fullmatch(pattern, self.check))
                and bool(entry.shows.search(self.output)) and (entry.is_last or bool(entry.aborts) or not self.aborts))


@dataclasses.dataclass
class Outcome:
    failures: list[Failure] = dataclasses.field(default_factory=list)
    skipped: set[str] = dataclasses.field(default_factory=set)  # The parts that did not run.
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
        elif event == "repeated":
            outcome.skipped.update(value)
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


def problems(output: str, code: int, expected: list[Expected]) -> list[str]:
    """Returns every way in which a run differs from the entries of its test. An entry excuses one failure."""
    outcome = (read_observed if MARK in output else read_plain)(output, code)
    unused = list(expected)
    found = []
    for failure in outcome.failures:
        if entry := next((entry for entry in unused if failure.matches(entry)), None):
            unused.remove(entry)
        else:
            start = failure.output.rfind("\nFAILED  ") + 1 if failure.part and not failure.aborts else -1500
            found.append(f"unexpected: {failure}\n{failure.output[start:][:1500].rstrip()}")
    found += [f"the entry for part {entry.part!r}, check {entry.check!r} matches no failure; correct or remove it"
              for entry in unused if not entry.timing and entry.part not in outcome.skipped]
    return [*(f"{fault}\n{output[-1500:].rstrip()}" for fault in outcome.faults), *found]
