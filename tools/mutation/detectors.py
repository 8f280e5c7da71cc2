"""Decides whether the simulator or a test catches a mutant.

A failure counts only if it matches the mutant's pattern, and if the control run passes: the same seed or test without
the mutant. The failure of a test that uses real time must also occur twice. The limits of the simulator are in CPU
time, so the load of the machine does not affect its results.
"""
import dataclasses
import enum
import math
import pathlib
import re
import signal
import threading
from collections.abc import Callable, Iterator

from mutants import Mutant, Test
from mutation.process import Finished
from mutation.tree import BuildError, Tree

SIMULATOR = "chronos-sim"
SEED_CPU_S = 10  # The limit of one mutated simulator process. A seed takes about 0.2 s.
CONTROL_SEED_CPU_S = 120  # The limit of a control run. It is far higher, so that a slow seed is not UNDECIDED.
OTHERS_MAX = 20  # The search ends after this many failures that do not match the pattern.
CONTROL_WALL_S = 1800
SLOWDOWN = 5  # A mutant hangs if it takes this many times as long as its control run, plus a constant.
HANG = "never ended"


class Verdict(enum.Enum):
    CAUGHT = "caught"
    OTHERS = "OTHERS"  # No failure matches the mutant's pattern.
    SURVIVED = "SURVIVED"
    STALE = "STALE"  # A text to replace is not in the source.
    BROKEN = "BROKEN"  # The mutant does not compile or link.
    UNDECIDED = "UNDECIDED"  # The control run fails, or something else has killed the detector.


class Undecided(Exception):
    """A detector gave no usable result."""


@dataclasses.dataclass(frozen=True)
class Outcome:
    verdict: Verdict
    message: str
    detector: int | str | None = None  # The seed or the test that caught the mutant.
    cpu_s: float = 0.0  # It includes the control runs that no earlier mutant needed.


@dataclasses.dataclass(frozen=True)
class Search:
    """The limits of the search for a seed."""

    seeds: int
    cpu_s: float
    first: bool  # Whether to search before trying the tests of the option "else".


class Controls:
    """The control runs of all threads. Each one runs once."""

    def __init__(self) -> None:
        self._locks: dict[str, threading.Lock] = {}
        self._results: dict[str, Finished] = {}

    def require(self, name: str, run: Callable[[], Finished]) -> Finished:
        """Returns the control run of this name, and raises Undecided unless it has passed."""
        with self._locks.setdefault(name, threading.Lock()):
            if name not in self._results:
                self._results[name] = run()
        done = self._results[name]
        if done.code != 0 or done.timed_out:
            lines = re.findall(r"^(?:FAILED|SKIPPED|\[  FAILED  \]).*", done.output, re.M) or [done.output[-300:]]
            raise Undecided(f"{name} does not pass without the mutant: {lines[0]}")
        return done


def assertion_in(output: str) -> str | None:
    found = re.search(r"assertion failed: (.*?) \((?:\S*/)?(?:src|tests)/\S+?, (\w+)\)", output)
    return f"assertion {found[1]} in {found[2]}" if found else None


def seed_failure(done: Finished) -> tuple[int, str] | None:
    """Returns the seed at which the simulator has failed and the message, or None if all seeds have passed."""
    if done.code == 0:
        return None
    found = re.search(r"^FAILED seed (\d+): (.*)", done.output, re.M)
    if not found or found[2].endswith((f": {signal.strsignal(signal.SIGKILL)}",
                                       f": {signal.strsignal(signal.SIGTERM)}")):
        raise Undecided(f"the simulator was killed or could not run: {done.output[-300:]}")
    if found[2].endswith(f": {signal.strsignal(signal.SIGXCPU)}"):
        return int(found[1]), HANG
    return int(found[1]), assertion_in(done.output) or found[2].strip()


def test_failures(test: Test, done: Finished) -> list[str]:
    """Returns a message for each failed check of a system test, or for the first failed case of a test program."""
    if done.timed_out or done.code == -signal.SIGXCPU:
        return [f"{test.name}: {HANG}"]
    if done.code == 0:
        return []
    if done.code in (-signal.SIGKILL, -signal.SIGTERM):
        raise Undecided(f"{test.name} was killed")
    if test.script:
        checks = re.findall(r"^FAILED +(.*)", done.output, re.M)
        if not checks:
            raise Undecided(f"{test.name} exited with {done.code} before a check failed: {done.output[-600:]}")
        return [f"{test.name}: {check}" for check in checks]
    case, assertion = re.search(r"\[  FAILED  \] (?!\d|tests)(\S+)", done.output), assertion_in(done.output)
    return [test.name + (f": {case[1]}" if case else "") + (f", {assertion}" if assertion else "")]


class Trial:
    """Tries the detectors of one mutant in one tree."""

    def __init__(self, tree: Tree, mutant: Mutant, controls: Controls, search: Search) -> None:
        self._tree, self._mutant, self._controls, self._search = tree, mutant, controls, search
        self._built: pathlib.Path | None = None
        self._others: list[str] = []
        self._seeds_searched = 0

    def run(self, recorded: int | str | None) -> Outcome:
        """Returns the outcome. `recorded` is the seed or test that caught the mutant earlier."""
        started_s = self._tree.runner.cpu_s
        try:
            outcome = next(filter(None, self._attempts(recorded)), None) or self._not_caught()
        except BuildError as error:
            outcome = Outcome(Verdict.BROKEN, str(error))
        except Undecided as error:
            outcome = Outcome(Verdict.UNDECIDED, str(error))
        return dataclasses.replace(outcome, cpu_s=self._tree.runner.cpu_s - started_s)

    def _attempts(self, recorded: int | str | None) -> Iterator[Outcome | None]:
        """Tries one detector in each step. The cheapest comes first."""
        simulated = self._mutant.is_simulated
        if simulated and isinstance(recorded, int):
            yield self._try_seed(recorded)
        if simulated and self._search.first:
            yield self._search_seeds()
        for test in sorted(self._mutant.tests, key=lambda test: test.line != recorded):
            yield self._try_test(test)
        if simulated and not self._search.first:
            yield self._search_seeds()

    def _not_caught(self) -> Outcome:
        if self._others:
            return Outcome(Verdict.OTHERS, f'no failure matches "{self._mutant.says}"; the first is {self._others[0]}')
        seeds = [f"{self._seeds_searched} seeds"] if self._mutant.is_simulated else []
        return Outcome(Verdict.SURVIVED, "it passes " + ", ".join(seeds + [test.name for test in self._mutant.tests]))

    def _mutated(self, program: str) -> pathlib.Path:
        if not self._built or self._built.name != program:
            self._built = self._tree.mutated_program(program, self._mutant)
        return self._built

    def _simulate(self, program: pathlib.Path, first: int, last: int, cpu_limit_s: float = SEED_CPU_S) -> Finished:
        return self._tree.runner.run([str(program), "--jobs", "1", "--seeds", f"{first}-{last}",
                                      *self._mutant.sim_arguments], self._tree.root, cpu_limit_s=cpu_limit_s)

    def _search_seeds(self) -> Outcome | None:
        """Runs the seeds in order. A seed at which a process fails or reaches its limit is then tried alone."""
        cpu_limit_s = self._tree.runner.cpu_s + self._search.cpu_s
        while (self._seeds_searched < self._search.seeds and self._tree.runner.cpu_s < cpu_limit_s
               and len(self._others) < OTHERS_MAX):
            failure = seed_failure(self._simulate(self._mutated(SIMULATOR), self._seeds_searched + 1,
                                                  self._search.seeds))
            self._seeds_searched = failure[0] if failure else self._search.seeds
            if failure and (outcome := self._try_seed(failure[0])):
                return outcome
        return None

    def _try_seed(self, seed: int) -> Outcome | None:
        failure = seed_failure(self._simulate(self._mutated(SIMULATOR), seed, seed))
        if not failure:
            return None
        name, message = " ".join(["seed", str(seed), *self._mutant.sim_arguments]), failure[1]
        if not self._mutant.matches(message):
            self._others.append(f"{name}: {message}")
            return None
        control = self._controls.require(
            name, lambda: self._simulate(self._tree.unchanged_program(SIMULATOR), seed, seed, CONTROL_SEED_CPU_S))
        if message == HANG and control.cpu_s * SLOWDOWN > SEED_CPU_S:
            return None
        return Outcome(Verdict.CAUGHT, f"{name}: {message}", seed)

    def _run_test(self, test: Test, program: pathlib.Path, cpu_limit_s: float | None, wall_limit_s: float) -> Finished:
        root = self._tree.root
        script = [str(root / "tools/python"), str(root / test.script)] if test.script else []
        return self._tree.runner.run([*script, str(program), *test.arguments], root, dict(test.env), cpu_limit_s,
                                     wall_limit_s)

    def _try_test(self, test: Test) -> Outcome | None:
        control = self._controls.require(
            test.line, lambda: self._run_test(test, self._tree.unchanged_program(test.program), None, CONTROL_WALL_S))
        program = self._mutated(test.program)
        can_vary = self._tree.uses_real_time(test.program)
        wall_limit_s = 120 + SLOWDOWN * control.wall_s if can_vary else math.inf
        for _ in range(2 if can_vary else 1):
            with self._tree.mutated(self._mutant):
                done = self._run_test(test, program, SEED_CPU_S + SLOWDOWN * control.cpu_s, wall_limit_s)
            failures = test_failures(test, done)
            matching = [failure for failure in failures if self._mutant.matches(failure)]
            if not matching:
                self._others += failures[:1]
                return None
        return Outcome(Verdict.CAUGHT, matching[0], test.line)
