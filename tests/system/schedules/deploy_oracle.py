"""The rules by which test_deploy_generated.py judges each `schedule apply`.

The oracle knows which team has run a command, which the product does not. Its exceptions are those of "Which schedules
a prune deletes" in docs/reference/schedule-file.md.

Isolated  A prune deletes no schedule of another team, unless that team has applied the same path without a name, or
          the files define more than half of its schedules. In the second case, a paused or named one is kept.
Complete  After a prune, each schedule that the team has removed is gone or named. It is gone if the team has kept its
          name or path. One that was left behind is named by each later apply of the team, and by --check.
Accepted  An apply is rejected only if it defines a schedule that was applied under another name or from another path.
Atomic    A rejected apply changes nothing.
"""
import dataclasses
import re

from tests.system.lib.generated import Violation

PIPE = "pipe"


@dataclasses.dataclass(frozen=True)
class Stored:
    source: str  # The oracle only compares it with other sources.
    version: int
    paused: bool


@dataclasses.dataclass(frozen=True)
class Command:
    team: str
    name: str  # of the source, or ""
    has_key: bool  # The name is in the files, and not an option.
    origin: str  # a host, a repository or PIPE
    paths: tuple[str, ...]  # A directory has a final slash.
    files: dict[str, str]  # the path of the file that defines each schedule
    checkout: frozenset[str]  # all files of the repository; empty outside of one
    prune: bool


@dataclasses.dataclass
class Holder:
    """The apply that a schedule belongs to."""

    team: str
    name: str = ""
    origin: str = ""
    file: str = ""
    in_repository: bool = False
    is_left: bool = False  # The team must be reminded of it.


def mentions(output, schedule):
    return re.search(rf"(?<![\w/.-]){re.escape(schedule)}(?![\w/-])", output) is not None


def has_path(command, holder):
    return holder.origin == command.origin != PIPE and any(
        holder.file == path or (path.endswith("/") and holder.file.startswith(path)) for path in command.paths)


def owns(command, holder):
    return holder.name == command.name and (bool(command.name) or has_path(command, holder))


class Oracle:
    def __init__(self):
        self.holders = {}
        self.latest = {}  # the latest accepted command of each team
        self.violations = []

    def fail(self, kind, detail):
        self.violations.append(Violation(kind, detail))

    def create_by_hand(self, schedule):
        self.holders[schedule] = Holder("an operator")

    def left_by(self, team):
        return [schedule for schedule, holder in self.holders.items() if holder.team == team and holder.is_left]

    def defines_most(self, command, schedule, before):
        """Returns true if the files define most of the schedules of its team, of its file or of its directory."""
        holder = self.holders[schedule]
        team = [s for s, h in self.holders.items() if h.team == holder.team]
        groups = [team, [s for s in team if before[s].source == before[schedule].source]]
        if holder.origin != PIPE:
            groups.append([s for s, h in self.holders.items() if (h.origin, h.file) == (holder.origin, holder.file)])
        if holder.origin != PIPE and (len(command.paths) > 1 or command.paths[0].endswith("/")):
            directory = holder.file.rpartition("/")[0]
            names = {path.rpartition("/")[2] for path in command.paths}
            groups.append([s for s, h in self.holders.items() if (h.origin, h.name) == (holder.origin, "") and
                           h.file.rpartition("/")[0] == directory and names & {"", h.file.rpartition("/")[2]}])
        return any(2 * len(command.files.keys() & group) > len(group) for group in groups)

    def check_deletion(self, command, schedule, before):
        holder = self.holders[schedule]
        if not command.prune or schedule in command.files:
            self.fail("Isolated: a deletion that nothing asked for", schedule)
        elif owns(command, holder):
            return
        elif holder.team != command.team and (
                holder.name or command.name or not holder.origin or not self.defines_most(command, schedule, before)):
            how = ("from a pipe" if holder.origin == PIPE else "on another host" if holder.origin != command.origin else
                   "in the same repository" if command.checkout else "on the same host")
            self.fail(f"Isolated: deleted a schedule of another team {how}", f"{schedule} of {holder.team}")
        elif before[schedule].paused:
            self.fail("Isolated: deleted a paused schedule of another path", schedule)

    def check_rejection(self, command, output, before, after):
        if after != before:
            self.fail("Atomic: a rejected apply changed something", output)
        holders = [self.holders[s] for s in command.files if s in self.holders]
        if all(owns(command, h) or not h.origin or (command.has_key and not h.name and has_path(command, h))
               for h in holders):
            self.fail("Accepted: rejected without a conflict", output)
        elif "belongs to" not in output:
            self.fail("Accepted: rejected for the schedules that it does not define", output)

    def is_traceable(self, command, schedule, before):
        """Returns true if the files define another schedule of the same old file or pipe, and may have replaced it."""
        holder = self.holders[schedule]
        if holder.name or (holder.origin == command.origin and holder.file in command.checkout):
            return False
        return any(before[s].source == before[schedule].source for s in command.files if s in before)

    def check_remainder(self, command, output, before, after):
        """Judges the team's schedules that its files no longer define."""
        previous = self.latest.get(command.team)
        continues = previous and (any(s in command.files and s in self.holders and self.holders[s].team == command.team
                                      and not self.holders[s].is_left for s in previous.files) or
                                  (command.name, command.origin, command.paths) ==
                                  (previous.name, previous.origin, previous.paths) and command.origin != PIPE)
        for schedule in after.keys() & before.keys() - command.files.keys():
            holder = self.holders[schedule]
            if holder.team != command.team:
                holder.is_left &= not mentions(output, schedule)  # The other team is now reminded of it.
            elif owns(command, holder):
                holder.is_left = False
                if command.prune:
                    self.fail("Complete: kept a removed schedule of the same name or path", schedule)
            elif holder.is_left and continues:
                if not mentions(output, schedule):
                    self.fail("Complete: a later apply does not name a schedule that was left behind", schedule)
            else:
                holder.is_left = command.prune and self.is_traceable(command, schedule, before)
                if holder.is_left and not mentions(output, schedule):
                    self.fail("Complete: a move left a schedule behind silently", schedule)
                if holder.in_repository or (command.origin == PIPE and holder.origin != PIPE):
                    # If a pipe or a copy has merely repeated schedules, their file is still the deployment.
                    holder.is_left &= any(before[s].source == before[schedule].source != after[s].source
                                          for s in command.files if s in before)

    def record(self, command, before, after):
        is_pipe = command.origin == PIPE and not command.name
        joined = [s for s, h in self.holders.items() if is_pipe and (h.origin, h.name) == (PIPE, "") and
                  self.defines_most(command, s, before) and
                  any(after[d].source == before[s].source for d in command.files)]
        for schedule in joined:
            self.holders[schedule].team = command.team
        for schedule, file in command.files.items():
            if (schedule not in before or before[schedule].source != after[schedule].source or
                    owns(command, self.holders[schedule])):
                self.holders[schedule] = Holder(command.team, command.name, command.origin, file,
                                                bool(command.checkout))
            self.holders[schedule].is_left = False
        self.holders = {s: h for s, h in self.holders.items() if s in after}
        self.latest[command.team] = command

    def judge(self, command, code, output, before, after):
        """Takes the exit code and output of the command, and the stored schedules before and after it."""
        if code == 2:
            self.check_rejection(command, output, before, after)
        elif code != 0 or not command.files.keys() <= after.keys():
            self.fail("Complete: the files were not applied", f"exit code {code}: {output}")
        else:
            for schedule in before.keys() - after.keys():
                self.check_deletion(command, schedule, before)
            if any(before[s].paused and not after[s].paused for s in before.keys() & after.keys()):
                self.fail("Isolated: a pause was lost", output)
            self.check_remainder(command, output, before, after)
            self.record(command, before, after)

    def judge_check(self, team, output):
        for schedule in self.left_by(team):
            if not mentions(output, schedule):
                self.fail("Complete: --check does not name a schedule that was left behind", schedule)
