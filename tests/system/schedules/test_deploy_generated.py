#!/usr/bin/env tools/python
"""Generated deployments of three teams on one cluster.

Goal: `schedule apply` obeys the rules of deploy_oracle.py, or in edition 1 those of deploy_oracle_edition1.py. It is
also stable: --dry-run shows the same plan and changes nothing, and a repetition changes nothing.
Method: the teams edit, move, split, name, copy and roll back their files, and apply them together or one by one. An
operator pauses schedules meanwhile. The hosts, paths, pipes and some names of the schedules are drawn independently of
the team. One node serves all sequences, and a UTS namespace provides host names. Each sequence draws its edition,
unless the option --edition N selects one.

The operations are the methods of Sequence whose names start with "op_".
"""
import argparse
import collections
import copy
import dataclasses
import functools
import json
import os
import shutil
import socket
import sys

from tests.system.lib import checks, generated, processes
from tests.system.lib.cluster import BIN
from tests.system.lib.fixture import Fixture
from tests.system.schedules import deploy_oracle, deploy_oracle_edition1
from tests.system.schedules.deploy_oracle import Stored, has_label
from tests.system.schedules.deploy_oracle_edition1 import PIPE, Command

TEAMS = ("red", "green", "blue")
HOSTS = ("ci", "ci", "3f9a1c27be04", "a81d44c09e7b", "77c0de41aa92")
REPOSITORIES = ("mono", "mono", "tools")
LOCAL_DIRECTORIES = ("app", "app", "svc-v1.0", "svc-v2.0", "svc-v2.1", "releases/41", "releases/42", "tmp.abc")
REPOSITORY_DIRECTORIES = ("ops", "billing", "search", "deploy")
FILES = ("schedules.yaml", "schedules.yaml", "schedules.yaml", "jobs.yaml", "more.yaml")
SHARED_NAMES = ("cleanup", "report")
# The words of the operation "apply", with their probabilities.
APPLY_WORDS = {"prune": 0.85, "label": 0.15, "all": 0.03, "prune-paused": 0.1, "prune-whole-source": 0.1, "insist": 0.6,
               "twice": 0.25}
PERMISSIONS = ("--take-over", "--prune-paused", "--prune-whole-source")
PRUNE_OPTIONS = {1: ("--prune", "--label", "--all"),
                 2: ("--prune", "--label", "--prune-paused", "--prune-whole-source")}
# Few seeds draw a pipe that gains a name while it leaves a schedule behind.
FIXED = ["add red job1 a.yaml; add red job2 a.yaml; add red job3 a.yaml; apply red; remove red 2; name red key; "
         "apply red prune twice"]
SANITIZER_OPTIONS = {key: value for key, value in os.environ.items() if key.endswith("SAN_OPTIONS")}
IN_NAMESPACE = "CHRONOS_TEST_UTS"


def draw_place(rng, kind):
    if kind == PIPE:
        return f"{PIPE} -"
    if kind == "repository":
        return f"{rng.choice(REPOSITORIES)} {rng.choice(REPOSITORY_DIRECTORIES)}"
    return f"{rng.choice(HOSTS)} {rng.choice(LOCAL_DIRECTORIES)}"


def generate(rng, edition=None):
    drawn_edition = rng.choice((1, 2))
    kinds = [rng.choice(("host", "host", "repository", "repository", PIPE)) for _ in range(2)]
    numbers = iter(range(1, 1000))

    def add(team):
        schedule = rng.choice(SHARED_NAMES) if rng.random() < 0.25 else f"job{next(numbers)}"
        return f"add {team} {schedule} {rng.choice(FILES)}"

    def move(team):
        return (f"move {team} {draw_place(rng, rng.choice(kinds))} {rng.choice(('files', 'each', 'directory'))} "
                f"{rng.choice(('copy', 'rename'))}")

    def apply(team):
        return " ".join(["apply", team, *(word for word, chance in APPLY_WORDS.items() if rng.random() < chance)])

    def name(team):
        return f"name {team} {rng.choice(('key', 'key', 'option'))}{rng.choice(('', '', '', ' ' + team + '-2'))}"

    sequence = [f"edition {edition or drawn_edition}"]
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
                ["legacy"], [name(team)], [f"copy {team} {other}"]], (4, 5, 2, 6, 1, 2, 4, 3, 1, 1, 2, 2))[0]
        sequence.append(apply(team))
        sequence += [f"pause {rng.choice(TEAMS)} {rng.randrange(6)}" for _ in range(rng.randint(0, 2))]
    return sequence


@dataclasses.dataclass
class Deployment:
    origin: str = PIPE
    directory: str = "-"
    form: str = "files"  # or "each" for a command for each file, or "directory"
    naming: str = ""  # "key" or "option"
    source: str = ""
    files: dict[str, str] = dataclasses.field(default_factory=dict)  # the file of each schedule


@functools.cache
def world():
    return Fixture(1, workers=False)


class Sequence:
    def __init__(self):
        self.w = world()
        self.tree = self.w.dir / "tree"
        self.edition = 1
        self.oracle = deploy_oracle_edition1.Oracle()
        self.teams = collections.defaultdict(Deployment)
        self.disks = collections.defaultdict(dict)  # for each origin, the team and the text of each path
        self.history = collections.defaultdict(list)  # for each team, its applied deployments with their disks
        self.newest = {}  # for each team that has rolled back, the deployment and the disk before that
        self.counts = collections.Counter()
        self.trace = []
        for name in self.stored():
            self.w.client.schedule("DeleteSchedule", name=name)

    def stored(self):
        return {s.spec.name: Stored(s.spec.source, s.version, s.paused, s.spec.job.task.name)
                for s in self.w.client.schedule("ListSchedules").schedules}

    def pick(self, team, number):
        names = list(self.teams[team].files)
        return names[int(number) % len(names)] if names else None

    def remove_files(self, team):
        d = self.teams[team]
        self.disks[d.origin] = {path: file for path, file in self.disks[d.origin].items()
                                if file[0] != team or not path.startswith(f"{d.directory}/")}

    def op_edition(self, number):
        """This is the first operation. In edition 2, each team starts with a source of its own."""
        self.edition = int(number)
        if self.edition == 2:
            self.oracle = deploy_oracle.Oracle()
            for team in TEAMS:
                self.op_name(team, "key")

    def op_add(self, team, name, file):
        self.teams[team].files[name] = file

    def op_remove(self, team, number):
        self.teams[team].files.pop(self.pick(team, number), None)

    def op_give(self, team, other, number):
        if name := self.pick(team, number):
            self.teams[other].files[name] = self.teams[team].files.pop(name)
            self.write(team)

    def op_rename_file(self, team, number, new):
        d = self.teams[team]
        old = d.files.get(self.pick(team, number))
        d.files = {name: new if file == old else file for name, file in d.files.items()}

    def op_move(self, team, origin, directory, form, how):
        if how == "rename":
            self.remove_files(team)
        d = self.teams[team]
        d.origin, d.directory, d.form = origin, directory, form

    def op_name(self, team, how, source=None):
        self.teams[team].naming, self.teams[team].source = how, source or team

    def op_copy(self, team, other):
        """Rewrites the team's files from a copy of the other team's, and leaves its key "source" unchanged."""
        if self.teams[other].naming == "key":
            self.op_name(team, "key", self.teams[other].source)

    def restore(self, team, version):
        """Returns to another version of a deployment. In a repository, that includes the files of the other teams."""
        d, disk = copy.deepcopy(version)
        self.teams[team] = d
        if d.origin in REPOSITORIES:
            self.disks[d.origin] = disk

    def op_roll_back(self, team, number):
        if history := self.history[team]:
            self.newest.setdefault(team, history[-1])
            self.restore(team, history[int(number) % len(history)])

    def op_roll_forward(self, team):
        if team in self.newest:
            self.restore(team, self.newest.pop(team))

    def op_pause(self, team, number):
        if (name := self.pick(team, number)) in self.stored():
            self.w.client.schedule("PauseSchedule", name=name)

    def op_by_hand(self, name):
        self.w.cli("schedule", "create", name, "--cron", "@manual", "--task", "work", "-l",
                   "env=prod" if has_label(name) else "env=test")
        if self.edition == 1:
            self.oracle.create_by_hand(name)

    def op_legacy(self):
        """Gives the schedules of all pipes the one source that release 0.6.0 records."""
        piped = self.oracle.make_legacy() if self.edition == 1 else []
        for s in self.w.client.schedule("ListSchedules").schedules:
            if s.spec.name in piped:
                s.spec.source = "standard input"
                self.w.client.schedule("UpdateSchedule", spec=s.spec, response="ScheduleResponse")

    def document(self, team, names):
        d = self.teams[team]
        keys = ({"edition": 2} if self.edition == 2 else {}) | ({"source": d.source} if d.naming == "key" else {})
        return json.dumps({**keys, "schedules": [
            {"name": name, "cron": "@manual", "labels": {"env": "prod" if has_label(name) else "test"},
             "job": {"task": team}} for name in names]})

    def write(self, team):
        """Replaces the team's files on its disk, and returns the paths to apply."""
        d = self.teams[team]
        self.remove_files(team)
        disk = self.disks[d.origin]
        files = {f"{d.directory}/{file}": file for file in sorted(d.files.values()) or FILES[:1]}
        if d.form == "directory":
            for path in [path for path in disk if path.startswith(f"{d.directory}/")]:
                del disk[path]
        for path, file in files.items():
            disk[path] = team, self.document(team, [name for name in d.files if d.files[name] == file])
        return ("-",) if d.origin == PIPE else (f"{d.directory}/",) if d.form == "directory" else tuple(files)

    def enter(self, origin):
        """Gives the test the files and the host name of the origin."""
        shutil.rmtree(self.tree, ignore_errors=True)
        self.tree.mkdir()
        files = {path: text for path, (_, text) in self.disks[origin].items() if origin != PIPE}
        if origin in REPOSITORIES:
            files[".git/config"] = f'[remote "origin"]\nurl = https://git.example.com/acme/{origin}.git\n'
        for path, text in files.items():
            (self.tree / path).parent.mkdir(parents=True, exist_ok=True)
            (self.tree / path).write_text(text, encoding="utf-8")
        socket.sethostname(origin)

    def run(self, command, *options):
        args = [*(f"--file={path}" for path in command.paths), *options,
                *(["--source", command.name] if command.name and not command.has_key else [])]
        code, out, err = processes.run(
            [BIN, "schedule", "apply", *args], cwd=self.tree, stdin=self.document(command.team, command.files).encode(),
            env={"CHRONOS_ADDRESS": self.w.cluster.addresses, "HOME": str(self.w.dir), **SANITIZER_OPTIONS})
        self.trace.append(f"    on {command.origin}: apply {' '.join(args)}: exit code {code}\n{out}{err}")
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
        if passed and before.keys() - after.keys() and not command.options & {"--all", "--label"}:
            self.oracle.fail("Honest: --check passed before a deletion", out)
        if preview and (preview[0], preview[1].replace(" (dry run: nothing was changed)", "")) != (code, out):
            self.oracle.fail("Stable: --dry-run showed another plan", f"{preview[1]} instead of {out}")
        if code == 0 and is_twice and (self.run(command, *options)[0], self.stored()) != (0, after):
            self.oracle.fail("Stable: a repetition changed something", command.team)
        if code == 0 and self.edition == 1 and self.oracle.reminders(command):
            self.counts.update(reminders=1)
            self.check(command, after)
        advice = {option for option in PERMISSIONS if code == 2 and option in err} - command.options
        self.counts.update({f"rejections for {option}": 1 for option in sorted(advice)})
        return advice

    def op_apply(self, team, *words):
        """With "insist", a rejected command is repeated with the options that it names. "twice" checks stability."""
        d = self.teams[team]
        paths = self.write(team)
        self.enter(d.origin)
        options = frozenset(o for o in PRUNE_OPTIONS[self.edition] if o[2:] in words and "prune" in words)
        for passed in [(path,) for path in paths] if d.form == "each" else [paths]:
            files = {name: path for name, file in d.files.items()
                     if (path := f"{d.directory}/{file}") in passed or passed[0].endswith(("/", "-"))}
            command = Command(team, d.source, frozenset(files), options, d.naming == "key", d.origin,
                              d.origin in REPOSITORIES, passed, files, frozenset(self.disks[d.origin]))
            while (advice := self.apply(command, "twice" in words)) and "insist" in words:
                command = dataclasses.replace(command, options=command.options | advice)
        self.history[team].append(copy.deepcopy((d, self.disks[d.origin])))


def execute(operations):
    s = Sequence()
    for operation in operations:
        verb, *arguments = operation.split()
        s.trace.append(operation)
        getattr(s, f"op_{verb.replace('-', '_')}")(*arguments)
    return generated.Result(s.oracle.violations, s.counts, s.trace)


if __name__ == "__main__":
    if not os.environ.get(IN_NAMESPACE):
        os.environ[IN_NAMESPACE] = "yes"
        checks.restart_in_namespaces("--uts")
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--edition", type=int, choices=PRUNE_OPTIONS)
    selected, sys.argv[1:] = parser.parse_known_args()
    generated.main(functools.partial(generate, edition=selected.edition), execute, range(1, 31), FIXED)
