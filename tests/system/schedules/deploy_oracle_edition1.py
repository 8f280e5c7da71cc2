"""The rules by which test_deploy_generated.py judges each `schedule apply` of edition 1.

The oracle knows which team has run a command, which the product does not. Its exceptions are those of
docs/edition-1/schedule-files.md.

Isolated  A prune deletes no schedule of another team, unless that team has applied the same name, or the same path
          without a name, or the files define more than half of its schedules. In the last case, a paused or named one
          is kept.
Warned    A prune warns if it deletes a paused schedule, or schedules of a name of which the files define none. A pause
          therefore never ends without a warning.
Owned     Without --take-over, a file at an unrelated path loses no schedule, and an established name takes none.
          If that file still exists, it loses only the schedules that are taken over.
Complete  After a prune, each schedule that the team has removed is gone or named. It is gone if the team has kept its
          name or path. One that was left behind is named by each later apply of the team, and fails its --check.
Honest    --check fails if a prune would delete a schedule, and passes if the files match and it names no other.
Accepted  An apply is rejected only if it defines a schedule of another name or path, or omits a file of its name.
Atomic    A rejected apply changes nothing.
"""
import dataclasses
import re

from tests.system.lib.generated import Violation
from tests.system.schedules import deploy_oracle
from tests.system.schedules.deploy_oracle import has_label, mentions

PIPE = "pipe"


@dataclasses.dataclass(frozen=True)
class Command(deploy_oracle.Command):
    """A command with the places of its files. Its name is "" if the files have none."""

    has_key: bool  # The name is in the files, and not an option.
    origin: str  # a host, a repository or PIPE
    in_repository: bool
    paths: tuple[str, ...]  # A directory has a final slash.
    files: dict[str, str]  # the path of the file that defines each schedule
    disk: frozenset[str]  # all files of the origin

    @property
    def directory(self):
        return directory_of(self.paths[0])


@dataclasses.dataclass
class Holder:
    """The apply that a schedule belongs to."""

    team: str
    name: str = ""
    origin: str = ""
    file: str = ""
    is_legacy: bool = False  # Release 0.6.0 has applied it from a pipe.
    left_by: Command | None = None  # The later commands of that deployment must name it.


def warns(output, subject, schedule):
    return any(subject in warning and mentions(warning, schedule) for warning in output.split("warning:")[1:])


def is_marked(output, schedule):
    return f"! {schedule} " in output


def directory_of(path):
    return path.rpartition("/")[0]


def has_path(command, holder):
    return holder.origin == command.origin != PIPE and any(
        holder.file == path or (path.endswith("/") and holder.file.startswith(path)) for path in command.paths)


def owns(command, holder):
    return holder.name == command.name and (bool(command.name) or has_path(command, holder))


def exists(command, holder):
    return holder.origin == command.origin != PIPE and holder.file in command.disk


def is_unrelated(command, holder):
    """Returns true if the holder is a file that is not gone, and differs in more than versions and containers."""
    def general(origin, directory):
        return re.sub("^[0-9a-f]{12}$", "container", origin), re.sub(r"v\d\.\d", "version", directory)

    if holder.origin in ("", PIPE) or (holder.origin == command.origin and not exists(command, holder)):
        return False
    return general(holder.origin, directory_of(holder.file)) != general(command.origin, command.directory)


def is_live(command, holder):
    """Returns true if the holder's file exists, and its directory or its name is unrelated to those of the command."""
    names = {path.rpartition("/")[2] for path in command.paths}
    has_other_name = not names & {"", holder.file.rpartition("/")[2]}
    return exists(command, holder) and (is_unrelated(command, holder) or has_other_name)


def has_counterpart(command, holder):
    return command.paths[0].endswith("/") and command.paths[0] + holder.file.rpartition("/")[2] in command.disk


def is_omitted(command, holder):
    """Returns true if a command with the key has omitted the holder's file, which is beside its own.

    A schedule that a pipe has applied has no file, and belongs only to its name.
    """
    return (command.has_key and holder.name == command.name and PIPE not in (command.origin, holder.origin) and
            (path := f"{command.directory}/{holder.file.rpartition('/')[2]}") in command.disk and
            not command.paths[0].endswith("/") and path not in command.paths)


def is_selected(command, holder):
    """Returns true if --all or --label permits the deletion, whichever team the schedule belongs to."""
    if not command.options & {"--all", "--label"}:
        return False
    is_temporary = not (command.name or command.in_repository or command.paths[0].endswith("/"))
    return ("--take-over" in command.options or (not holder.name and (
        holder.origin in ("", PIPE) or ("--label" in command.options and is_temporary and
                                        not (exists(command, holder) and is_unrelated(command, holder))))))


class Oracle:
    def __init__(self):
        self.holders = {}
        self.lost_pauses = set()  # the paused schedules that were deleted without a warning
        self.violations = []

    def fail(self, kind, detail):
        self.violations.append(Violation(kind, detail))

    def create_by_hand(self, schedule):
        self.holders[schedule] = Holder("an operator")

    def make_legacy(self):
        """Returns the schedules of pipes without a name, which from now on count as applied by release 0.6.0."""
        piped = [s for s, h in self.holders.items() if (h.origin, h.name) == (PIPE, "")]
        for schedule in piped:
            self.holders[schedule].is_legacy = True
        for holder in self.holders.values():
            holder.left_by = None
        return piped

    def reminders(self, command):
        """Returns the schedules that an earlier command of the same deployment has left behind."""
        def continues(earlier):
            if earlier.name or command.name:
                return earlier.name == command.name
            if PIPE in (earlier.origin, command.origin):
                return earlier.origin == command.origin and earlier.files.keys() <= command.files.keys()
            return earlier.origin == command.origin and set(earlier.paths) <= set(command.paths)

        return [s for s, h in self.holders.items()
                if h.left_by and h.left_by.team == command.team and s not in command.files and continues(h.left_by)]

    def defines_most(self, command, schedule, before):
        """Returns true if the files define most schedules of the schedule's team.

        A team can apply each of its files, pipes and directories separately, so each may count as a deployment.
        """
        holder = self.holders[schedule]
        team = {s: h for s, h in self.holders.items() if h.team == holder.team}
        groups = [team, [s for s in team if before[s].source == before[schedule].source]]
        if has_counterpart(command, holder):
            groups.append(self.neighbors(holder, team))
        return any(2 * len(command.files.keys() & group) > len(group) for group in groups)

    @staticmethod
    def neighbors(holder, holders):
        return [s for s, h in holders.items()
                if (h.origin, h.name, directory_of(h.file)) == (holder.origin, "", directory_of(holder.file))]

    def replaces_file(self, command, holder):
        """Returns true if a moved directory has a file of the holder's name, which is like applying the same path."""
        group = self.neighbors(holder, self.holders)
        return has_counterpart(command, holder) and 2 * len(command.files.keys() & group) > len(group)

    def check_deletion(self, command, schedule, before):
        holder = self.holders[schedule]
        if not command.prune or schedule in command.files or ("--label" in command.options and not has_label(schedule)):
            self.fail("Isolated: a deletion that nothing asked for", schedule)
        elif is_omitted(command, holder):
            self.fail("Isolated: deleted from a file of the same name that was not passed", schedule)
        elif owns(command, holder) or is_selected(command, holder):
            return
        elif holder.team != command.team and (
                holder.name or command.name or not holder.origin or
                not (self.defines_most(command, schedule, before) or self.replaces_file(command, holder))):
            how = ("from a pipe" if holder.origin == PIPE else "on another host" if holder.origin != command.origin else
                   "in the same repository" if command.in_repository else "on the same host")
            self.fail(f"Isolated: deleted a schedule of another team {how}", f"{schedule} of {holder.team}")
        elif before[schedule].paused:
            self.fail("Isolated: deleted a paused schedule of another path", schedule)
        elif "--take-over" not in command.options and is_unrelated(command, holder):
            self.fail("Owned: deleted from an unrelated file without --take-over", schedule)
        elif is_live(command, holder):
            self.fail("Owned: deleted from an unrelated file that still exists", schedule)

    def check_warnings(self, command, output, before, after):
        owned = {s for s, h in self.holders.items() if command.name and h.name == command.name}
        for schedule in sorted(before.keys() - after.keys()):
            if before[schedule].paused and not warns(output, "pause", schedule):
                self.fail("Warned: deleted a paused schedule silently", schedule)
                self.lost_pauses.add(schedule)
            if schedule in owned and not owned & command.schedules and not warns(output, command.name, schedule):
                whose = "its own" if self.holders[schedule].team == command.team else "another team's"
                self.fail(f"Warned: replaced all schedules of a name silently, and deleted {whose}", schedule)
        for schedule in sorted(self.lost_pauses & after.keys()):
            self.fail("Warned: a paused schedule has returned without its pause", schedule)
            self.lost_pauses.remove(schedule)

    def check_new_owner(self, command, schedule):
        holder = self.holders[schedule]
        if ("--take-over" in command.options or owns(command, holder) or not holder.origin or holder.is_legacy or
                (not holder.name and has_path(command, holder))):
            return
        if holder.name or is_unrelated(command, holder):
            self.fail("Owned: took a schedule of a name or an unrelated file without --take-over", schedule)
        elif command.has_key and any(h.name == command.name for h in self.holders.values()):
            self.fail("Owned: an established name took a schedule without --take-over", schedule)

    def check_rejection(self, command, output, before, after):
        if after != before:
            self.fail("Atomic: a rejected apply changed something", output)
        if command.prune and "not passed" in output and any(is_omitted(command, h) for h in self.holders.values()):
            return
        holders = [self.holders[s] for s in command.files if s in self.holders]
        if all(owns(command, h) or not h.origin or (command.has_key and not h.name and has_path(command, h))
               for h in holders):
            self.fail("Accepted: rejected without a conflict", output)
        elif "belongs to" not in output:
            self.fail("Accepted: rejected for the schedules that it does not define", output)

    def predecessors(self, command, schedule, before):
        """Returns the schedules in the files that the team has applied from the same file, pipe or directory."""
        holder = self.holders[schedule]
        return [s for s, file in command.files.items() if s in before and (h := self.holders[s]).team == command.team
                and (before[s].source == before[schedule].source or (
                    command.paths[0].endswith("/") and not holder.name and holder.origin != PIPE and
                    s in self.neighbors(holder, {s: h}) and h.file.rpartition("/")[2] == file.rpartition("/")[2]))]

    def check_remainder(self, command, output, before, after):
        """Judges the team's schedules that its files no longer define."""
        reminders = self.reminders(command)
        is_established = any(owns(command, h) for h in self.holders.values())
        for schedule in after.keys() & before.keys() - command.files.keys():
            holder = self.holders[schedule]
            if owns(command, holder):
                if command.prune and ("--label" not in command.options or has_label(schedule)):
                    self.fail("Complete: kept a removed schedule of the same name or path", schedule)
                continue
            if schedule in reminders and not mentions(output, schedule):
                self.fail("Complete: a later apply does not name a schedule that was left behind", schedule)
            if schedule not in reminders and mentions(output, schedule):
                holder.left_by = None  # Another deployment may now be reminded of it.
            # A file in the checkout still defines its schedules, and two established names are two deployments.
            if (holder.team != command.team or not command.prune or (holder.name and is_established) or
                    (command.in_repository and exists(command, holder) and not has_path(command, holder))):
                continue
            found = self.predecessors(command, schedule, before)
            is_taken = any(before[s].source != after[s].source for s in found)
            if found and (is_taken or not holder.name) and not mentions(output, schedule):
                self.fail("Complete: a move left a schedule behind silently", schedule)
            # The pipes of release 0.6.0 cannot be distinguished, so a few of their schedules prove nothing.
            legacy = [s for s, h in self.holders.items() if h.is_legacy]
            is_kept = is_live(command, holder) and not is_marked(output, schedule)
            if is_taken and not is_kept and (not holder.is_legacy or 2 * len(found) > len(legacy)):
                holder.left_by = command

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
                self.holders[schedule] = Holder(command.team, command.name, command.origin, file)
            self.holders[schedule].left_by = None
        self.holders = {s: h for s, h in self.holders.items() if s in after}

    def judge(self, command, code, output, before, after):
        """Takes the exit code and output of the command, and the stored schedules before and after it."""
        if code == 2:
            self.check_rejection(command, output, before, after)
        elif code != 0 or not command.files.keys() <= after.keys():
            self.fail("Complete: the files were not applied", f"exit code {code}: {output}")
        else:
            for schedule, old in before.items():
                if schedule not in after:
                    self.check_deletion(command, schedule, before)
                elif old.source != after[schedule].source:
                    self.check_new_owner(command, schedule)
            if any(before[s].paused and not after[s].paused for s in before.keys() & after.keys()):
                self.fail("Isolated: a pause was lost", output)
            self.check_warnings(command, output, before, after)
            self.check_remainder(command, output, before, after)
            self.record(command, before, after)

    def judge_check(self, command, code, output, stored):
        """Takes the exit code and output of --check, and the stored schedules."""
        for schedule in self.reminders(command):
            if code != 2 and (code != 1 or not mentions(output, schedule)):
                self.fail("Complete: --check does not report a schedule that was left behind", schedule)
        matches = all(s in stored and stored[s].task == command.team and owns(command, self.holders[s])
                      for s in command.files)
        if code != 0 and matches and not any(mentions(output, s) for s in stored.keys() - command.files.keys()):
            self.fail("Honest: --check fails although the files match", output)
