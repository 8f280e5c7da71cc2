"""The rules by which test_deploy_generated.py judges each `schedule apply`. They have no exceptions.

A schedule belongs to the source that applied it last. A prune *removes* the schedules of its source that its files do
not define, and with --label only those that have the label.

Complete  After an apply, the schedules are as the files define them, and those that a prune removes are gone.
Isolated  Nothing else changes, and no pause ends.
Guarded   An apply is rejected if it lacks an option that it needs, and the error names such an option:
            --take-over           if the files define a schedule of another source
            --prune-paused        if it removes a paused schedule
            --prune-whole-source  if it removes a schedule, and the files define none of the source's schedules; or if
                                  the command has only single files, and it removes a schedule of a file that it
                                  lacks, and of whose schedules it defines none
Accepted  Every other apply succeeds.
Atomic    A rejected apply changes nothing.
Reported  An apply that takes schedules from another source names those that remain with it.
Honest    --check exits with 2 if the prune would be rejected, with 1 if it would change something, and else with 0.
"""
import dataclasses
import re
from collections.abc import Iterable

from tests.system.lib.generated import Violation


@dataclasses.dataclass(frozen=True)
class Stored:
    source: str  # This oracle only checks whether it has changed.
    version: int
    paused: bool
    task: str  # the team whose definition is in force


Cluster = dict[str, Stored]  # by the names of the schedules


@dataclasses.dataclass(frozen=True)
class Command:
    team: str
    name: str  # of the source
    schedules: frozenset[str]  # those that the files define
    options: frozenset[str]
    files: dict[str, str]  # the file of each schedule, which is "" for a pipe
    passed: frozenset[str] | None  # the single files, or None for a directory or a pipe

    @property
    def prune(self) -> bool:
        return "--prune" in self.options


def has_label(schedule: str) -> bool:
    """Returns true if the schedule has the label that --label selects."""
    return ord(schedule[-1]) % 2 == 0


def mentions(output: str, schedule: str) -> bool:
    return re.search(rf"(?<![\w/.-]){re.escape(schedule)}(?![\w/-])", output) is not None


class Oracle:
    def __init__(self) -> None:
        self.sources: dict[str, str] = {}  # A schedule that was created by hand has none.
        self.files: dict[str, str] = {}  # the file that has applied each schedule last
        self.violations: list[Violation] = []

    def fail(self, kind: str, detail: str) -> None:
        self.violations.append(Violation(kind, detail))

    def fail_for(self, kind: str, schedules: Iterable[str]) -> None:
        if names := sorted(schedules):
            self.fail(kind, ", ".join(names))

    def owned_by(self, source: str) -> set[str]:
        return {schedule for schedule, owner in self.sources.items() if owner == source}

    def other_sources(self, command: Command) -> set[str]:
        """Returns the other sources that own a schedule of the files."""
        return {self.sources[s] for s in command.schedules & self.sources.keys()} - {command.name}

    def removed(self, command: Command) -> set[str]:
        return {s for s in self.owned_by(command.name) - command.schedules
                if command.prune and ("--label" not in command.options or has_label(s))}

    def omits_file(self, command: Command) -> bool:
        return command.passed is not None and bool(
            {self.files[s] for s in self.removed(command)} - command.passed - {""})

    def missing_options(self, command: Command, stored: Cluster) -> list[str]:
        removed = self.removed(command)
        needs = {"--take-over": self.other_sources(command),
                 "--prune-paused": any(stored[s].paused for s in removed),
                 "--prune-whole-source": removed and (not self.owned_by(command.name) & command.schedules
                                                      or self.omits_file(command))}
        return [option for option, is_needed in needs.items() if is_needed and option not in command.options]

    def judge_rejection(self, command: Command, output: str, before: Cluster, after: Cluster) -> None:
        missing = self.missing_options(command, before)
        if not missing:
            self.fail("Accepted: rejected without a reason", output)
        elif not any(option in output for option in missing):
            self.fail("Guarded: the error does not name the option", output)
        if after != before:
            self.fail("Atomic: a rejected apply changed something", output)
            self.sources = {s: owner for s, owner in self.sources.items() if s in after}

    def judge(self, command: Command, code: int, output: str, before: Cluster, after: Cluster) -> None:
        """Takes the exit code and output of the command, and the stored schedules before and after it."""
        if code == 2:
            self.judge_rejection(command, output, before, after)
            return
        if code != 0:
            self.fail("Accepted: the command failed", f"exit code {code}: {output}")
        for option in self.missing_options(command, before):
            self.fail(f"Guarded: accepted without {option}", output)
        removed = self.removed(command)
        self.fail_for("Complete: not applied",
                      (s for s in command.schedules if s not in after or after[s].task != command.team))
        self.fail_for("Complete: not deleted", removed & after.keys())
        others = (before.keys() | after.keys()) - command.schedules - removed
        self.fail_for("Isolated: changed another schedule", (s for s in others if before.get(s) != after.get(s)))
        self.fail_for("Isolated: changed a pause",
                      (s for s in before.keys() & after.keys() if before[s].paused != after[s].paused))
        left = {s for source in self.other_sources(command) for s in self.owned_by(source)} - command.schedules
        self.fail_for("Reported: left a schedule behind silently", (s for s in left if not mentions(output, s)))
        self.sources = {s: owner for s, owner in self.sources.items() if s in after}
        self.sources |= dict.fromkeys(command.schedules, command.name)
        self.files |= command.files

    def judge_check(self, command: Command, code: int, output: str, stored: Cluster) -> None:
        """Takes the exit code and output of --check, and the stored schedules."""
        prune = dataclasses.replace(command, options=command.options - {"--label"} | {"--prune"})
        differs = self.removed(prune) or any(
            self.sources.get(s) != command.name or stored[s].task != command.team for s in command.schedules)
        expected = 2 if self.missing_options(prune, stored) else 1 if differs else 0
        if code != expected:
            self.fail(f"Honest: --check exited with {code} instead of {expected}", output)
