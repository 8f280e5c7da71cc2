#!/usr/bin/env tools/python
"""Generated deployments of five teams on one cluster.

Goal: `schedule apply`, the synchronizations of both SDKs, deletions and restorations obey the rules of
deploy_oracle.py. A deployment is also stable: a dry run changes nothing, and neither does a repetition.
Method: three teams edit, move, split, name, copy and roll back their files, and apply them together or one by one. A
Python and a TypeScript team declare schedules in modules, forget to import some, and start workers. All rename
schedules. An operator pauses, runs, deletes, restores, updates and exports schedules meanwhile, and some schedules tick
every second. The paths, pipes and some names of the schedules are drawn independently of the team. One node serves all
sequences.

The operations are the methods of Sequence whose names start with "op_".
"""
import collections
import copy
import dataclasses
import functools
import json
import os
import re
import shutil
import time

from tests.system.lib import generated, node_sdk, processes
from tests.system.lib.cluster import BIN
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import TaskWorker
from tests.system.schedules import deploy_apps
from tests.system.schedules.deploy_oracle import Change, Command, Oracle, Stored, has_label, is_periodic

TEAMS = ("red", "green", "blue")
APPS = {"shop": deploy_apps.Python, "blog": deploy_apps.TypeScript}
PIPE = "-"
DIRECTORIES = ("ops", "ops", "billing", "releases/41", "releases/42", PIPE)
FILES = ("schedules.yaml", "schedules.yaml", "schedules.yaml", "jobs.yaml", "more.yaml")
SHARED_NAMES = ("cleanup", "report")
MANUAL, EVERY_SECOND = "@manual", "@every 1s"
# The words of the operation "apply", with their probabilities.
APPLY_WORDS = {"prune": 0.75, "label": 0.15, "prune-paused": 0.1, "prune-whole-source": 0.1, "insist": 0.6,
               "twice": 0.2}
PERMISSIONS = ("--take-over", "--prune-paused", "--prune-whole-source", "--keep-omitted")
APP_PERMISSIONS = {"--prune-paused", "--prune-whole-source"}
PRUNE_OPTIONS = ("--prune", "--label", "--prune-paused", "--prune-whole-source")
SANITIZER_OPTIONS = {key: value for key, value in os.environ.items() if key.endswith("SAN_OPTIONS")}


def generate(rng):
    numbers = iter(range(1, 1000))

    def new_name():
        return rng.choice(SHARED_NAMES) if rng.random() < 0.25 else f"job{next(numbers)}"

    def add(team):
        return f"add {team} {new_name()} {rng.choice(FILES)}"

    def move(team):
        return f"move {team} {rng.choice(DIRECTORIES)} {rng.choice(('files', 'files', 'each', 'directory'))}"

    def apply(team):
        return " ".join(["apply", team, *(word for word, chance in APPLY_WORDS.items() if rng.random() < chance)])

    def name(team):
        return f"name {team} {rng.choice(('key', 'key', 'option'))}{rng.choice(('', '', '', ' ' + team + '-2'))}"

    def worker(team, chance):
        return [f"worker {team}{' allow' * (rng.random() < 0.2)}"] * (team in APPS and rng.random() < chance)

    def edit(team):
        pick, other = rng.randrange(6), rng.choice([t for t in TEAMS if t != team])
        edits = [(4, [add(team)]), (5, [f"remove {team} {pick}"]), (2, [f"remove {team} {pick}", add(team)]),
                 (4, [f"rename {team} {pick} {new_name()}"]), (2, [f"give {team} {other} {pick}", apply(other)]),
                 (5, [f"roll-back {team} {pick}", apply(team), *operate(team), f"roll-forward {team}"]),
                 (2, [f"roll-back {team} {pick}"]), (2, [f"roll-forward {team}"]),
                 (4, [f"omit {team} {rng.choice((pick, pick, 'all'))}", apply(team), *operate(team),
                      f"include {team}"])]
        if team in APPS:  # An app has fewer kinds of edit, and a forgotten import is its typical mistake.
            edits += [(12, [add(team), f"omit {team} {pick}", apply(team), f"include {team}"])]
        if team in TEAMS:
            edits += [(6, [move(team)]), (1, [f"rename-file {team} {pick} {rng.choice(FILES)}"]), (2, [name(team)]),
                      (2, [f"copy {team} {other}"])]
        weights, choices = zip(*edits)
        return rng.choices(choices, weights)[0]

    def operate(team):
        def one(pick):
            return rng.choices([f"pause {team} {pick}", f"run {team} {pick}", f"delete {team} {pick}",
                                f"restore {pick}", "wait", f"by-hand job{next(numbers)}", f"update {pick}", "export"],
                               (6, 8, 3, 4, 1, 1.5, 1, 0.5))[0]
        return [one(rng.randrange(6)) for _ in range(rng.randint(0, 3))]

    sequence, teams = [], [*TEAMS, *rng.sample(sorted(APPS), rng.randint(1, 2))]
    for team in teams:
        sequence += [*[name(team)] * (rng.random() < 0.25), move(team)] * (team in TEAMS)
        sequence += [*(add(team) for _ in range(rng.randint(1, 5))), *worker(team, 0.1), apply(team), *operate(team)]
    for _ in range(rng.randint(3, 6)):
        team = rng.choice(teams)
        for _ in range(rng.randint(1, 2)):
            sequence += edit(team)
        sequence += [*worker(team, 0.15), apply(team), *operate(team)]
    return sequence


@dataclasses.dataclass
class Deployment:
    source: str
    directory: str = PIPE
    form: str = "files"  # or "each" for a command for each file, or "directory"
    naming: str = "key"  # or "option"
    files: dict[str, str] = dataclasses.field(default_factory=dict)  # the file or module of each schedule
    jobs: dict[str, str] = dataclasses.field(default_factory=dict)  # Each job has the first name of its schedule.
    omitted: frozenset[str] = frozenset()  # These files are not passed or imported.

    def included(self):
        return {name: file for name, file in self.files.items() if file not in self.omitted}


def cron_of(job):
    return EVERY_SECOND if is_periodic(job) else MANUAL


def now_ms():
    return time.time() * 1000


@functools.cache
def world():
    node_sdk.build()
    return Fixture(1, workers=False)


class Sequence:
    def __init__(self, worker):
        self.w = world()
        self.worker = worker
        self.tree = self.w.dir / "tree"
        self.env = {"CHRONOS_ADDRESS": self.w.cluster.addresses, "HOME": str(self.w.dir), **SANITIZER_OPTIONS}
        self.oracle = Oracle()
        self.teams = {team: Deployment(team) for team in (*TEAMS, *APPS)}
        self.history = collections.defaultdict(list)  # for each team, its applied deployments
        self.newest = {}  # for each team that has rolled back, the deployment before that
        self.ticks = {}  # the history of a schedule, by its name and the index of its last change
        self.by_hand = []
        self.triggered = set()  # the ids of the jobs
        self.counts = self.oracle.counts
        self.trace = []
        self.paths = ()  # of the current command

    def close(self):
        """Judges the remaining ticks, and leaves no trace of the schedules in the cluster."""
        for name in self.stored():
            self.w.client.schedule("DeleteSchedule", name=name)
        self.complete_runs()
        for deleted in self.deleted():
            self.w.client.schedule("PurgeSchedule", name=deleted.name, id=deleted.id)

    def deleted(self):
        return self.w.client.schedule("ListDeletedSchedules", page_size=1000).schedules

    def stored(self):
        def state(s):
            if (key := (s.spec.name, s.updated_index)) not in self.ticks:
                ticks = self.w.client.schedule("ListTicks", name=s.spec.name, page_size=1000).ticks if s.fired else ()
                self.ticks[key] = frozenset((t.tick_ms, t.job_id) for t in ticks if t.fired)
            return Stored(s.spec.source, s.version, s.paused, s.spec.description,
                          json.loads(s.spec.job.task.input)["job"], s.last_completed_tick_ms, self.ticks[key])
        return {s.spec.name: state(s) for s in self.w.client.schedule("ListSchedules").schedules}

    def observe(self, action, *args):
        """Calls a function that returns an exit code and some output."""
        before, start_ms = self.stored(), now_ms()
        code, *output = action(*args)
        end_ms = now_ms()
        self.trace.append(f"    exit code {code}\n{''.join(output)}")
        return Change(code, "".join(output), before, self.stored(), start_ms, end_ms)

    def complete_runs(self):
        """Completes the jobs that exist now."""
        waiting = {job.id for job in self.w.client.list(states=["JOB_STATE_PENDING", "JOB_STATE_RUNNING"])}
        while waiting:
            assignments = [self.worker.take(), *self.worker.received]
            self.worker.received.clear()
            self.worker.report(assignments, "COMPLETED")
            for a in assignments:
                waiting.discard(a["attempt"]["job_id"])
                if a["attempt"]["job_id"] not in self.triggered:
                    self.oracle.judge_tick(a["schedule"], a["tick_ms"])
                    self.counts.update(ticks=1)

    def pick(self, team, number):
        names = list(self.teams[team].files)
        return names[int(number) % len(names)] if names else None

    # ---- the teams' edits ----

    def op_add(self, team, name, file):
        name = f"{team}.{name}" if team in APPS else name
        self.teams[team].files[name], self.teams[team].jobs[name] = file, name

    def op_remove(self, team, number):
        self.teams[team].files.pop(self.pick(team, number), None)

    def op_rename(self, team, number, new):
        d, new = self.teams[team], f"{team}.{new}" if team in APPS else new
        if (old := self.pick(team, number)) and new not in d.files:
            d.files[new], d.jobs[new] = d.files.pop(old), d.jobs[old]

    def op_give(self, team, other, number):
        if name := self.pick(team, number):
            self.teams[other].files[name] = self.teams[team].files.pop(name)
            self.teams[other].jobs[name] = self.teams[team].jobs[name]

    def op_omit(self, team, number):
        """Forgets to pass or import the file of one schedule, or all files."""
        d = self.teams[team]
        d.omitted = frozenset(FILES if number == "all" else [d.files.get(self.pick(team, number))])

    def op_include(self, team):
        self.teams[team].omitted = frozenset()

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

    # ---- the operator ----

    def op_pause(self, team, number):
        if (name := self.pick(team, number)) in self.stored():
            self.w.client.schedule("PauseSchedule", name=name)

    def op_run(self, team, number):
        if (name := self.pick(team, number)) in self.stored():
            self.triggered.add(self.w.client.schedule("TriggerSchedule", name=name).outcome.job_id)
            self.complete_runs()

    def op_wait(self):
        time.sleep(1.1)  # At least one tick passes.
        self.complete_runs()

    def op_delete(self, team, number):
        if (name := self.pick(team, number)) in self.stored():
            self.delete(name)

    def delete(self, name):
        self.oracle.judge_deletion(name, self.observe(self.w.cluster.cli, "schedule", "delete", name))
        self.counts.update({"deletions by hand": 1})

    def op_restore(self, number):
        if names := sorted(name for name, records in self.oracle.deleted.items() if records):
            name = names[int(number) % len(names)]
            ids = [d.id for d in self.deleted() if d.name == name]  # The last deletion comes first.
            choice = [f"--id={ids[0]}"] if len(ids) > 1 else []
            self.oracle.judge_restoration(name, self.observe(self.w.cluster.cli, "schedule", "restore", name, *choice))
            self.counts.update(restorations=1)

    def op_by_hand(self, name):
        self.by_hand.append(name)
        self.w.cli("schedule", "create", name, "--cron", MANUAL, "--task", "work", "--input",
                   json.dumps({"job": f"{name} \N{ROCKET}"}), "-l", "env=prod" if has_label(name) else "env=test")

    def op_update(self, number):
        if self.by_hand:
            name = self.by_hand[int(number) % len(self.by_hand)]
            self.w.cluster.cli("schedule", "update", name, "-l", "tier=1")
            if "env" not in self.w.client.schedule("GetSchedule", response="ScheduleResponse",
                                                   name=name).schedule.spec.labels:
                self.oracle.fail("Kept: an update removed another label", name)

    def op_export(self):
        text = self.w.cli("schedule", "export", "--source=export")
        code, out, err = self.w.cluster.cli("schedule", "apply", "--file=-", "--take-over", "--dry-run",
                                            stdin=text.encode())
        if code != 0:
            self.oracle.fail("Portable: an export was rejected", out + err)
        self.counts.update(exports=1)

    # ---- deployments ----

    def document(self, team, names):
        d = self.teams[team]
        keys = {"source": d.source} if d.naming == "key" else {}
        return json.dumps({**keys, "schedules": [
            {"name": name, "cron": cron_of(d.jobs[name]), "overlap": "allow", "description": team,
             "labels": {"env": "prod" if has_label(name) else "test"},
             "job": {"task": "work", "input": {"job": d.jobs[name]}}} for name in names]})

    def write(self, team):
        """Writes the team's files, and returns the paths to apply."""
        d = self.teams[team]
        shutil.rmtree(self.tree, ignore_errors=True)
        (self.tree / d.directory).mkdir(parents=True)
        if d.directory == PIPE:
            return (PIPE,)
        included = d.included()
        files = {f"{d.directory}/{file}": file for file in sorted(included.values()) or FILES[:1]}
        for path, file in files.items():
            text = self.document(team, [name for name in included if included[name] == file])
            (self.tree / path).write_text(text, encoding="utf-8")
        return (f"{d.directory}/",) if d.form == "directory" else tuple(files)

    def write_app(self, team):
        """Writes the team's program, and returns it with the command that synchronizes it."""
        d, modules = self.teams[team], collections.defaultdict(list)
        for name, file in d.files.items():
            modules[file.removesuffix(".yaml")].append(
                {"name": name, "cron": cron_of(d.jobs[name]), "input": {"job": d.jobs[name]}, "description": team})
        shutil.rmtree(self.tree, ignore_errors=True)
        self.tree.mkdir()
        program = APPS[team](team, self.tree, self.env)
        files, omitted = d.included(), d.omitted & set(d.files.values())
        program.write(modules, {file.removesuffix(".yaml") for file in omitted})
        return program, Command(team, team, {name: d.jobs[name] for name in files}, frozenset(), files, is_app=True,
                                unimported=omitted)

    def run(self, command, *options):
        args = [*(f"--file={path}" for path in self.paths), *options,
                *(["--source", command.name] if self.teams[command.team].naming == "option" else [])]
        self.trace.append(f"    apply {' '.join(args)}")
        return processes.run([BIN, "schedule", "apply", *args], cwd=self.tree, env=self.env,
                             stdin=self.document(command.team, command.files).encode())

    def check(self, command):
        """Returns true if --check passes."""
        change = self.observe(self.run, command, "--check", *sorted(command.options & set(PERMISSIONS)))
        self.oracle.judge_check(command, change.code, change.output, change.before)
        self.counts.update(checks=1)
        if change.after != change.before:
            self.oracle.fail("Stable: --check changed something", command.team)
        return change.code == 0

    def deploy(self, command, run, is_twice):
        """Calls run(*options) and judges it. Returns the further options that it asks for, if it is rejected."""
        options = ["--label=env=prod" if option == "--label" else option for option in sorted(command.options)]
        preview = self.observe(run, *options, "--dry-run") if is_twice else None
        passed = is_twice and not command.is_app and self.check(command)
        change = self.observe(run, *options)
        self.oracle.judge(command, change)
        deletions = len(change.before.keys() - change.after.keys())
        self.counts.update({"synchronizations" if command.is_app else "applies": 1, "rejections": change.code == 2,
                            "pruned schedules": deletions})
        if passed and deletions and "--label" not in command.options:
            self.oracle.fail("Honest: --check passed before a deletion", change.output)
        if preview and preview.after != preview.before:
            self.oracle.fail("Stable: a dry run changed something", command.team)
        if preview and (preview.code, plan_of(preview.output)) != (change.code, plan_of(change.output)):
            self.oracle.fail("Stable: a dry run showed another plan", f"{preview.output} instead of {change.output}")
        if change.code == 0 and is_twice and (run(*options)[0], self.stored()) != (0, change.after):
            self.oracle.fail("Stable: a repetition changed something", command.team)
        advice = {option for option in PERMISSIONS if change.code == 2 and option in change.output} - command.options
        self.counts.update({f"rejections for {option}": 1 for option in sorted(advice)})
        return advice & APP_PERMISSIONS if command.is_app else advice

    def deployments(self, team, words):
        """Yields each command of a deployment, with the function that runs it."""
        d = self.teams[team]
        if team in APPS:
            program, command = self.write_app(team)
            yield command, lambda *options: program.synchronize(options)
            return
        paths = self.write(team)
        options = frozenset(o for o in PRUNE_OPTIONS if o[2:] in words and "prune" in words)
        for self.paths in [(path,) for path in paths] if d.form == "each" else [paths]:
            passed = None if self.paths[0].endswith(("/", PIPE)) else frozenset(map(os.path.basename, self.paths))
            files = {name: "" if d.directory == PIPE else file for name, file in d.included().items()
                     if passed is None or file in passed}
            command = Command(team, d.source, {name: d.jobs[name] for name in files}, options, files, passed)
            yield command, functools.partial(self.run, command)

    def op_apply(self, team, *words):
        """With "insist", a rejected command is repeated with the options that it names. "twice" checks stability."""
        for command, run in self.deployments(team, words):
            while (advice := self.deploy(command, run, "twice" in words)) and "insist" in words:
                command = dataclasses.replace(command, options=command.options | advice)
            if "insist" in words and (replaced := self.oracle.replaced(command, self.stored())):
                self.counts.update({"replacements after a deletion": 1})
                for name in sorted(replaced):
                    self.delete(name)
                self.deploy(command, run, "twice" in words)
        self.history[team].append(copy.deepcopy(self.teams[team]))

    def op_worker(self, team, *words):
        """Starts a worker of the team's current code, whether or not that code is synchronized."""
        program, command = self.write_app(team)
        options = frozenset(["--allow-missing-schedules"] if "allow" in words else [])
        change = self.observe(program.try_worker, options)
        self.oracle.judge_worker(dataclasses.replace(command, options=options), program.remedy, change)
        self.counts.update({"workers that started" if change.code == 0 else "workers that refused": 1})


def plan_of(output):
    """Returns the action and the schedule of each step that a deployment or its dry run has printed."""
    return re.findall(r"^(?:would have )?([-+~]|\w+ed) (\S+)", output, re.MULTILINE)


def execute(operations):
    tasks = ["work", *(f"{app}:work" for app in APPS)]
    with TaskWorker(world().cluster.addresses, tasks, slots=1000) as worker:
        s = Sequence(worker)
        for operation in operations:
            verb, *arguments = operation.split()
            s.trace.append(operation)
            getattr(s, f"op_{verb.replace('-', '_')}")(*arguments)
        s.close()
    return generated.Result(s.oracle.violations, s.counts, s.trace)


if __name__ == "__main__":
    generated.main(generate, execute, range(1, 11))
