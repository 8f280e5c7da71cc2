#!/usr/bin/env tools/python
"""Generated deployments of three teams on one cluster.

Goal: `schedule apply` obeys the rules of deploy_oracle.py. It is also stable: --dry-run shows the same plan and
changes nothing, and a repetition changes nothing.
Method: the teams edit, move, split, name, copy and roll back their files, and apply them together or one by one. An
operator pauses schedules meanwhile. The paths, pipes and some names of the schedules are drawn independently of the
team. One node serves all sequences.

The operations are the methods of Sequence whose names start with "op_".
"""
import collections
import copy
import dataclasses
import functools
import json
import os
import shutil

from tests.system.lib import generated, processes
from tests.system.lib.cluster import BIN
from tests.system.lib.fixture import Fixture
from tests.system.schedules.deploy_oracle import Command, Oracle, Stored, has_label

TEAMS = ("red", "green", "blue")
PIPE = "-"
DIRECTORIES = ("ops", "ops", "billing", "releases/41", "releases/42", PIPE)
FILES = ("schedules.yaml", "schedules.yaml", "schedules.yaml", "jobs.yaml", "more.yaml")
SHARED_NAMES = ("cleanup", "report")
# The words of the operation "apply", with their probabilities.
APPLY_WORDS = {"prune": 0.85, "label": 0.15, "prune-paused": 0.1, "prune-whole-source": 0.1, "insist": 0.6,
               "twice": 0.25}
PERMISSIONS = ("--take-over", "--prune-paused", "--prune-whole-source")
PRUNE_OPTIONS = ("--prune", "--label", "--prune-paused", "--prune-whole-source")
SANITIZER_OPTIONS = {key: value for key, value in os.environ.items() if key.endswith("SAN_OPTIONS")}


def generate(rng):
    numbers = iter(range(1, 1000))

    def add(team):
        schedule = rng.choice(SHARED_NAMES) if rng.random() < 0.25 else f"job{next(numbers)}"
        return f"add {team} {schedule} {rng.choice(FILES)}"

    def move(team):
        return f"move {team} {rng.choice(DIRECTORIES)} {rng.choice(('files', 'files', 'each', 'directory'))}"

    def apply(team):
        return " ".join(["apply", team, *(word for word, chance in APPLY_WORDS.items() if rng.random() < chance)])

    def name(team):
        return f"name {team} {rng.choice(('key', 'key', 'option'))}{rng.choice(('', '', '', ' ' + team + '-2'))}"

    sequence = []
    for team in TEAMS:
        sequence += [name(team)] * (rng.random() < 0.25)
        sequence += [move(team), *(add(team) for _ in range(rng.randint(1, 5))), apply(team)]
    for _ in range(rng.randint(4, 8)):
        team, other = rng.sample(TEAMS, 2)
        for _ in range(rng.randint(1, 3)):
            pick = rng.randrange(6)
            sequence += rng.choices([
                [add(team)], [f"remove {team} {pick}"], [f"remove {team} {pick}", add(team)], [move(team)],
                [f"rename-file {team} {pick} {rng.choice(FILES)}"], [f"give {team} {other} {pick}", apply(other)],
                [f"roll-back {team} {pick}"], [f"roll-forward {team}"], [f"by-hand job{next(numbers)}"],
                [name(team)], [f"copy {team} {other}"]], (4, 5, 2, 6, 1, 2, 4, 3, 1, 2, 2))[0]
        sequence.append(apply(team))
        sequence += [f"pause {rng.choice(TEAMS)} {rng.randrange(6)}" for _ in range(rng.randint(0, 2))]
    return sequence


@dataclasses.dataclass
class Deployment:
    source: str
    directory: str = PIPE
    form: str = "files"  # or "each" for a command for each file, or "directory"
    naming: str = "key"  # or "option"
    files: dict[str, str] = dataclasses.field(default_factory=dict)  # the file of each schedule


@functools.cache
def world():
    return Fixture(1, workers=False)


class Sequence:
    def __init__(self):
        self.w = world()
        self.tree = self.w.dir / "tree"
        self.oracle = Oracle()
        self.teams = {team: Deployment(team) for team in TEAMS}
        self.history = collections.defaultdict(list)  # for each team, its applied deployments
        self.newest = {}  # for each team that has rolled back, the deployment before that
        self.counts = collections.Counter()
        self.trace = []
        self.paths = ()  # of the current command
        for name in self.stored():
            self.w.client.schedule("DeleteSchedule", name=name)

    def stored(self):
        return {s.spec.name: Stored(s.spec.source, s.version, s.paused, s.spec.job.task.name)
                for s in self.w.client.schedule("ListSchedules").schedules}

    def pick(self, team, number):
        names = list(self.teams[team].files)
        return names[int(number) % len(names)] if names else None

    def op_add(self, team, name, file):
        self.teams[team].files[name] = file

    def op_remove(self, team, number):
        self.teams[team].files.pop(self.pick(team, number), None)

    def op_give(self, team, other, number):
        if name := self.pick(team, number):
            self.teams[other].files[name] = self.teams[team].files.pop(name)

    def op_rename_file(self, team, number, new):
        d = self.teams[team]
        old = d.files.get(self.pick(team, number))
        d.files = {name: new if file == old else file for name, file in d.files.items()}

    def op_move(self, team, directory, form):
        self.teams[team].directory, self.teams[team].form = directory, form

    def op_name(self, team, how, source=None):
        self.teams[team].naming, self.teams[team].source = how, source or team

    def op_copy(self, team, other):
        """Rewrites the team's files from a copy of the other team's, and leaves its key "source" unchanged."""
        if self.teams[other].naming == "key":
            self.op_name(team, "key", self.teams[other].source)

    def op_roll_back(self, team, number):
        if history := self.history[team]:
            self.newest.setdefault(team, history[-1])
            self.teams[team] = copy.deepcopy(history[int(number) % len(history)])

    def op_roll_forward(self, team):
        if team in self.newest:
            self.teams[team] = copy.deepcopy(self.newest.pop(team))

    def op_pause(self, team, number):
        if (name := self.pick(team, number)) in self.stored():
            self.w.client.schedule("PauseSchedule", name=name)

    def op_by_hand(self, name):
        self.w.cli("schedule", "create", name, "--cron", "@manual", "--task", "work", "-l",
                   "env=prod" if has_label(name) else "env=test")

    def document(self, team, names):
        d = self.teams[team]
        keys = {"source": d.source} if d.naming == "key" else {}
        return json.dumps({**keys, "schedules": [
            {"name": name, "cron": "@manual", "labels": {"env": "prod" if has_label(name) else "test"},
             "job": {"task": team}} for name in names]})

    def write(self, team):
        """Writes the team's files, and returns the paths to apply."""
        d = self.teams[team]
        shutil.rmtree(self.tree, ignore_errors=True)
        (self.tree / d.directory).mkdir(parents=True)
        if d.directory == PIPE:
            return (PIPE,)
        files = {f"{d.directory}/{file}": file for file in sorted(d.files.values()) or FILES[:1]}
        for path, file in files.items():
            text = self.document(team, [name for name in d.files if d.files[name] == file])
            (self.tree / path).write_text(text, encoding="utf-8")
        return (f"{d.directory}/",) if d.form == "directory" else tuple(files)

    def run(self, command, *options):
        args = [*(f"--file={path}" for path in self.paths), *options,
                *(["--source", command.name] if self.teams[command.team].naming == "option" else [])]
        code, out, err = processes.run(
            [BIN, "schedule", "apply", *args], cwd=self.tree, stdin=self.document(command.team, command.files).encode(),
            env={"CHRONOS_ADDRESS": self.w.cluster.addresses, "HOME": str(self.w.dir), **SANITIZER_OPTIONS})
        self.trace.append(f"    apply {' '.join(args)}: exit code {code}\n{out}{err}")
        return code, out, err

    def check(self, command, stored):
        code, out, err = self.run(command, "--check", *sorted(command.options & set(PERMISSIONS)))
        self.oracle.judge_check(command, code, out + err, stored)
        self.counts.update(checks=1)
        return code

    def apply(self, command, is_twice):
        """Runs and judges the command. Returns the further options that it asks for, if it is rejected."""
        options = ["--label=env=prod" if option == "--label" else option for option in sorted(command.options)]
        before = self.stored()
        preview = self.run(command, *options, "--dry-run") if is_twice else None
        passed = is_twice and self.check(command, before) == 0
        if is_twice and self.stored() != before:
            self.oracle.fail("Stable: --dry-run or --check changed something", command.team)
        code, out, err = self.run(command, *options)
        after = self.stored()
        self.oracle.judge(command, code, out + err, before, after)
        self.counts.update(applies=1, rejections=code == 2, deletions=len(before.keys() - after.keys()))
        if passed and before.keys() - after.keys() and "--label" not in command.options:
            self.oracle.fail("Honest: --check passed before a deletion", out)
        if preview and (preview[0], preview[1].replace(" (dry run: nothing was changed)", "")) != (code, out):
            self.oracle.fail("Stable: --dry-run showed another plan", f"{preview[1]} instead of {out}")
        if code == 0 and is_twice and (self.run(command, *options)[0], self.stored()) != (0, after):
            self.oracle.fail("Stable: a repetition changed something", command.team)
        advice = {option for option in PERMISSIONS if code == 2 and option in err} - command.options
        self.counts.update({f"rejections for {option}": 1 for option in sorted(advice)})
        return advice

    def op_apply(self, team, *words):
        """With "insist", a rejected command is repeated with the options that it names. "twice" checks stability."""
        d = self.teams[team]
        paths = self.write(team)
        options = frozenset(o for o in PRUNE_OPTIONS if o[2:] in words and "prune" in words)
        for self.paths in [(path,) for path in paths] if d.form == "each" else [paths]:
            passed = None if self.paths[0].endswith(("/", PIPE)) else frozenset(map(os.path.basename, self.paths))
            files = {name: "" if d.directory == PIPE else file for name, file in d.files.items()
                     if passed is None or file in passed}
            command = Command(team, d.source, frozenset(files), options, files, passed)
            while (advice := self.apply(command, "twice" in words)) and "insist" in words:
                command = dataclasses.replace(command, options=command.options | advice)
        self.history[team].append(copy.deepcopy(d))


def execute(operations):
    s = Sequence()
    for operation in operations:
        verb, *arguments = operation.split()
        s.trace.append(operation)
        getattr(s, f"op_{verb.replace('-', '_')}")(*arguments)
    return generated.Result(s.oracle.violations, s.counts, s.trace)


if __name__ == "__main__":
    generated.main(generate, execute, range(1, 31))
