#!/usr/bin/python3
"""Builds and runs the tests that tools/suite.py lists, and ends with "N passed, N failed".

A test passes if it exits with status 0, and is skipped if it exits with status 77. It reports a
skipped case with cmocka's skip(), or with a line that starts with "SKIPPED". The output of each
test is kept in build/test-logs.

If CHRONOS_TEST_JOURNAL names a file, results are appended to that file, tests that are already
in it do not run again, and no total is printed. `report` then prints the total of all runs, and
counts each skip that tests/skips.txt does not allow as a failure. The later tiers also
count such skips. tools/release_check.py runs the tier release in parts, and can resume.
"""
import argparse
import collections
import contextlib
import dataclasses
import fnmatch
import functools
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable

import suite
import tiers
from suite import ROOT, Load, Task
from tiers import read_list

LOGS = ROOT / "build/test-logs"
CORES = len(os.sched_getaffinity(0))
LANES = 2 * CORES  # The number of timed tasks that run concurrently.
# These limits only end a task that hangs. A low-priority task can wait long for the CPU.
TIMEOUT_S = {Load.COMPUTE: 3600, Load.TIMED: 2400, Load.EXCLUSIVE: 900, Load.ALONE: 1500}
EXIT_TIMEOUT = 124  # The exit status of timeout(1).
# Other CHRONOS_ variables would direct the tests at the user's own cluster or configuration.
INHERITED = ("CHRONOS_KEEP", "CHRONOS_COVERAGE_SEEDS", "CHRONOS_SEED")
# These variables would make a script run only some of its parts, or test another release's SDKs.
WITHHELD = ("SCENARIOS", "RELEASE")
PASSED, FAILED, SKIPPED = "ok", "FAILED", "skipped"


@dataclasses.dataclass
class Result:
    name: str
    status: str
    seconds: float = 0.0
    cpu_seconds: float = 0.0
    started: float = 0.0  # On the wall clock, because the runs of one journal can be on different boots.
    is_test: bool = True
    skips: list[str] = dataclasses.field(default_factory=list)
    detail: str = ""  # For a failure, the relevant lines of the output.


def prerequisites(task: Task) -> list[Task]:
    """Returns the steps that a task needs directly or indirectly, in the order to run them."""
    return [step for need in task.needs for step in (*prerequisites(need), need)]


def with_steps(tests: list[Task]) -> list[Task]:
    """Returns the steps that the tests need, followed by the tests. Each build step is given the
    targets of its users."""
    steps = list(dict.fromkeys(step for test in tests for step in prerequisites(test)))
    for step in steps:
        targets = sorted({name for test in tests if test.needs[:1] == (step,)
                          for name in test.targets})
        if step.name.startswith("build."):
            step.command += targets or ["build.ninja"]  # Without a target, ninja builds all.
    return steps + tests


def skips_in(output: str) -> list[str]:
    """Returns a description of each skipped case in the output of a test."""
    cases = re.findall(r"^(?:SKIPPED:? (.*)\n)?\[  SKIPPED \] (\w+)$|^SKIPPED:? (.*)$",
                       output, re.M)
    described = {case: reason for reason, case, _ in reversed(cases) if case}  # cmocka repeats.
    return sorted({f"{case}: {reason}" if reason else case for case, reason in described.items()}
                  | {line for _, _, line in cases if line})


def judge(task: Task, code: int, log: pathlib.Path) -> Result:
    """Returns the result of a task that has exited."""
    output = log.read_text(encoding="utf-8", errors="replace")
    skips = skips_in(output)
    no_case_ran = code == 0 and skips and set(re.findall(r"PASSED  \] (\d+)", output)) == {"0"}
    if code == suite.EXIT_SKIPPED or no_case_ran:
        return Result(task.name, SKIPPED, skips=skips or ["no reason was given"])
    if code == 0:
        return Result(task.name, PASSED, skips=skips)
    lines = output.splitlines()
    marked = [i for i, line in enumerate(lines)
              if re.search(r"FAILED|^not ok|ERROR|error:|Traceback", line)]
    shown = sorted({i + k for i in marked for k in range(4) if i + k < len(lines)})
    excerpt = [lines[i] for i in shown[:20]] or lines[-20:]
    cause = "timed out" if code == EXIT_TIMEOUT else f"exit status {code}"
    detail = [*(line[:300] for line in excerpt), f"{cause}; log: {os.path.relpath(log, ROOT)}"]
    return Result(task.name, FAILED, skips=skips, detail="\n".join(detail))


class Scheduler:
    """Runs tasks in two pools: one for computing tasks, and one for timed tasks. Timed tasks
    mostly wait, so computing tasks use the idle CPU time at a low priority."""

    def __init__(self, tasks: list[Task], logs: pathlib.Path,
                 on_result: Callable[[Result], None]) -> None:
        self.pending = list(tasks)
        self.timed_tests = [t for t in tasks if t.is_test and t.load is not Load.COMPUTE]
        self.logs = logs
        self.on_result = on_result
        self.running: dict[int, tuple[Task, subprocess.Popen[bytes], float]] = {}
        self.results: dict[Task, Result] = {}

    def has_capacity(self, task: Task) -> bool:
        loads = collections.Counter(other.load for other, _, _ in self.running.values())
        if task.load is Load.ALONE or loads[Load.ALONE]:
            return not loads
        if task.load is Load.COMPUTE:
            return loads[Load.COMPUTE] < CORES
        limit = 1 if task.load is Load.EXCLUSIVE else LANES
        return not loads[Load.EXCLUSIVE] and loads[Load.TIMED] < limit

    def can_disturb(self, task: Task) -> bool:
        """Returns true if a timed test does not have to wait for this task. Finished tests count
        too: otherwise late tasks would get a higher priority, and starve the earlier ones."""
        return any(task not in prerequisites(test) for test in self.timed_tests)

    def start(self, task: Task) -> None:
        timed = task.load is not Load.COMPUTE
        command = ["timeout", "-k", "10", str(task.timeout_s or TIMEOUT_S[task.load]), *task.command]
        if not timed and self.can_disturb(task):
            command = ["nice", "-n", "19", *command]
        env = {name: value for name, value in os.environ.items()
               if name in INHERITED or not (name.startswith("CHRONOS_") or name in WITHHELD)}
        env.pop("PYTHONDONTWRITEBYTECODE", None)  # Tests start thousands of Python processes.
        with open(self.logs / f"{task.name}.log", "wb") as log:
            # Linux can share the CPU by session (autogroups), so a timed task gets its own.
            process = subprocess.Popen(command, cwd=task.cwd, env=env, stdin=subprocess.DEVNULL,
                                       stdout=log, stderr=log, start_new_session=timed)
        self.running[process.pid] = (task, process, time.monotonic())

    def finish(self, task: Task, result: Result) -> None:
        result.is_test = task.is_test
        self.results[task] = result
        self.on_result(result)

    def start_ready(self) -> None:
        # Exclusive tests run before the other timed tests, while there are still computing tasks for the idle CPU.
        exclusive_waits = False
        for task in sorted(self.pending, key=lambda task: (task.is_test, task.load is not Load.EXCLUSIVE)):
            if not all(need in self.results for need in task.needs):
                continue
            unmet = [self.results[n] for n in task.needs if self.results[n].status != PASSED]
            if unmet:
                self.pending.remove(task)
                cause = min(unmet, key=lambda result: result.status != FAILED)
                self.finish(task, Result(task.name, cause.status, skips=cause.skips))
            elif self.has_capacity(task) and not (exclusive_waits and task.load is Load.TIMED):
                self.pending.remove(task)
                self.start(task)
            elif task.load is Load.EXCLUSIVE:
                exclusive_waits = True

    def wait_for_one(self) -> None:
        pid, status, usage = os.wait4(-1, 0)
        if pid not in self.running:  # As process 1 of a container, we also reap orphans.
            return
        task, process, started = self.running.pop(pid)
        process.returncode = os.waitstatus_to_exitcode(status)
        result = judge(task, process.returncode, self.logs / f"{task.name}.log")
        result.seconds = time.monotonic() - started
        result.started = time.time() - result.seconds
        result.cpu_seconds = usage.ru_utime + usage.ru_stime
        self.finish(task, result)

    def run(self) -> None:
        self.logs.mkdir(parents=True, exist_ok=True)
        try:
            while self.pending or self.running:
                self.start_ready()
                if self.running:
                    self.wait_for_one()
        finally:
            for _, process, _ in self.running.values():
                process.terminate()  # timeout(1) forwards the signal to its process group.
            for _, process, _ in self.running.values():
                process.wait()


def print_result(result: Result) -> None:
    print(f"{result.status:7} {result.name:44} {result.seconds:6.1f} s "
          f"{result.cpu_seconds:6.1f} s CPU")
    for line in [*(f"skipped {skip}" for skip in result.skips), *result.detail.splitlines()]:
        print(f"        | {line}")
    sys.stdout.flush()


@functools.cache
def allowed_skips() -> list[str]:
    return read_list(ROOT / "tests/skips.txt")


def unlisted_skips(results: Iterable[Result]) -> list[Result]:
    """Returns a failure for each skip that no line "GLOB -- reason" of tests/skips.txt covers."""
    globs = [glob.strip() for glob, _, reason in (line.partition(" -- ") for line in allowed_skips())
             if reason.strip()]
    skips = (f"{result.name}: {skip}" for result in results if result.is_test for skip in result.skips)
    return [Result(skip, FAILED, detail="This skip is not listed with a reason in tests/skips.txt.")
            for skip in skips if not any(fnmatch.fnmatchcase(skip, glob) for glob in globs)]


def print_stages(results: list[Result]) -> None:
    """Prints the times of each stage. A stage is a step, or all tests whose names start with the same word."""
    stages = collections.defaultdict(list)
    ran = sorted((result for result in results if result.started), key=lambda result: result.started)
    for result in ran:
        stages[result.name.partition(".")[0] if result.is_test else result.name].append(result)
    print(f"\n{'STAGE':20} {'TASKS':>5} {'FIRST START':>13} {'LAST END':>10} {'RUNNING':>9} {'CPU':>9}")
    for name, members in [*stages.items(), ("total", ran)] if ran else []:
        start = members[0].started - ran[0].started
        end = max(member.started + member.seconds for member in members) - ran[0].started
        print(f"{name:20} {len(members):5} {start:11.0f} s {end:8.0f} s {sum(m.seconds for m in members):7.0f} s "
              f"{sum(m.cpu_seconds for m in members):7.0f} s")


def print_total(results: list[Result]) -> int:
    """Prints the stages, the skips, the failures and the total. Returns the exit status."""
    print_stages(results)
    results = [result for result in results if result.is_test or result.status == FAILED]
    print()
    for result in results:
        for skip in result.skips:
            print(f"skipped {result.name}: {skip}")
    # A test without detail did not run because its build failed; the build has the detail.
    for result in results:
        if result.detail:
            print_result(dataclasses.replace(result, skips=[]))
    count = collections.Counter(result.status for result in results)
    cases = sum(len(result.skips) for result in results if result.status != SKIPPED)
    print(f"Skipped: {count[SKIPPED]} tests, and {cases} cases of other tests.")
    print(f"{count[PASSED]} passed, {count[FAILED]} failed")
    return 0 if count[PASSED] and not count[FAILED] else 1


def read_journal(path: pathlib.Path) -> list[Result]:
    """Returns the results in a journal: every run of a step that passed, and the last result of each task."""
    results = []
    for line in read_list(path):
        with contextlib.suppress(json.JSONDecodeError):  # A crash has cut the line short, so the task runs again.
            results.append(Result(**json.loads(line)))
    last = {result.name: result for result in results}
    return [result for result in results if last[result.name] is result or not result.is_test and
            result.status == PASSED]


def append_to_journal(path: pathlib.Path, result: Result) -> None:
    with open(path, "a", encoding="utf-8") as file:
        file.write(f"\n{json.dumps(dataclasses.asdict(result))}")


def run(tests: list[Task], on_result: Callable[[Result], None]) -> None:
    """Runs tests and the steps that they need, and prints each result."""
    def record(result: Result) -> None:
        print_result(result)
        on_result(result)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    print(f"Building and running {len(tests)} tests. Logs are in build/test-logs.", flush=True)
    started = time.monotonic()
    Scheduler(with_steps(tests), LOGS, record).run()
    times = os.times()
    print(f"Finished in {time.monotonic() - started:.0f} s, using "
          f"{times.children_user + times.children_system:.0f} s of CPU time.")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tier", choices=(*tiers.TIERS, *tiers.GROUPS, "report"))
    parser.add_argument("only", nargs="*", help="test names or globs: unit.wal, tokens, 'fuzz.*'")
    parser.add_argument("--list", action="store_true", help="print the names and run nothing")
    args = parser.parse_intermixed_args()
    journal = os.environ.get("CHRONOS_TEST_JOURNAL")
    results = []
    if journal and os.path.exists(journal):
        results = read_journal(pathlib.Path(journal))
    if args.tier == "report":
        return print_total(results + unlisted_skips(results))

    done = {result.name for result in results}
    tests = [t for t in tiers.select(tiers.all_tests(), args.tier, args.only) if t.name not in done]
    if args.list:
        print("\n".join(test.name for test in tests))
        return 0

    def record(result: Result) -> None:
        results.append(result)
        if journal:
            append_to_journal(pathlib.Path(journal), result)

    run(tests, record)
    if journal:
        return int(any(result.status == FAILED for result in results))
    return print_total(results + (unlisted_skips(results) if args.tier in ("release", "soak", "all") else []))


if __name__ == "__main__":
    sys.exit(main())
