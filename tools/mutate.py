#!/usr/bin/env python3
"""Inserts known bugs into a copy of the tree, one at a time, and verifies that the simulator or a test catches each.

Prints one row for each mutant, and exits with 1 unless all are caught. The results are kept in build/mutants, so
another run on the same tree skips the mutants that were caught. See tools/mutants/README.md.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import os
import pathlib
import re
import signal
import sys
import threading
import time

import mutants
from mutants import Mutant, StaleError
from mutation import entries, memory, process, tree
from mutation.detectors import SIMULATOR, Controls, Outcome, Search, Trial, Verdict

HEADER = f"{'no':>4} {'M':<3} {'mutant':<48} {'CPU s':>6}  caught by"


def parse_shard(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"(\d+)/(\d+)", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"expected K/N with K from 1 to N, such as 1/2, but got {text}")
    return int(found[1]), int(found[2])


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--only", action="append", default=[], help="select by number, by an id such as M17, or by a part of the name")
    add("--changed", metavar="COMMIT", help="select the mutants whose files differ from COMMIT")
    add("--shard", metavar="K/N", type=parse_shard, default=(1, 1), help="run the Kth of N parts of the selection")
    add("--open", action="store_true", help="include the mutants of tools/mutants/open.py")
    add("--check", action="store_true", help="only check the entries, without building")
    add("--record", action="store_true", help="write the seed or test that caught each mutant to the record")
    add("--search", action="store_true", help="ignore the record and earlier results, and search for a seed first")
    add("--seeds", type=int, default=20000, help="the last seed of a search (default: %(default)s)")
    add("--minutes", type=float, default=5, help="the CPU time of one mutant's search (default: %(default)s)")
    add("--jobs", type=int, default=os.cpu_count(), help="the number of concurrent mutants (default: one per CPU)")
    add("--work", type=pathlib.Path, default=tree.ROOT / "build/mutants", help="the directory for trees and results")
    return parser.parse_args()


def select(known: list[Mutant], options: argparse.Namespace) -> list[Mutant]:
    def is_named(mutant: Mutant, word: str) -> bool:
        return word in (str(mutant.number), mutant.known) if re.fullmatch(r"M?\d+", word) else word in mutant.name

    for word in options.only:
        if not any(is_named(mutant, word) for mutant in known):
            raise SystemExit(f"No mutant matches {word}. Pass a number, an id such as M17, or a part of a name.")
    chosen = [mutant for mutant in known if not options.only or any(is_named(mutant, word) for word in options.only)]
    if options.changed is not None:
        changed = (tree.git_paths("diff", "--name-only", "--no-renames", f"{options.changed}^{{commit}}", "--")
                   | tree.git_paths("ls-files", "--others", "--exclude-standard"))
        chosen = [mutant for mutant in chosen if changed.intersection(mutant.paths)]
    index, count = options.shard
    return chosen[index - 1::count]


def row(mutant: Mutant, outcome: Outcome) -> str:
    text = outcome.message[:150] if outcome.verdict is Verdict.CAUGHT else f"{outcome.verdict.value}: {outcome.message}"
    return f"{mutant.number:4} {mutant.known:<3} {mutant.name:<48} {outcome.cpu_s:6.1f}  {text}"


class Run:
    """Tries some mutants on the current content of the checkout."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.outcomes: dict[str, Outcome] = {}
        self._options = options
        self._files = tree.read_checkout()
        self._results = memory.Results(options.work / "results", tree.digest(self._files))
        self._recorded = {} if options.search else memory.read_record(memory.RECORD)
        self._controls = Controls()
        self._pending: collections.deque[Mutant] = collections.deque()
        self._lock = threading.Lock()

    def execute(self, chosen: list[Mutant]) -> None:
        for mutant in chosen:
            self._enqueue(mutant)
        if self.outcomes:
            print(f"{len(self.outcomes)} mutants are stale or were already caught on this tree.", flush=True)
        if self._pending:
            trees = self._prepare_trees()
            print(HEADER, flush=True)
            with concurrent.futures.ThreadPoolExecutor(len(trees)) as pool:
                list(pool.map(self._work, trees))

    def _enqueue(self, mutant: Mutant) -> None:
        """Adds a mutant to the pending ones, unless its outcome is already known."""
        try:
            entries.edited_sources(mutant, self._files)
        except StaleError as error:
            self.outcomes[mutant.name] = Outcome(Verdict.STALE, str(error))
            return
        last, is_current = (None, False) if self._options.search else self._results.last(mutant)
        if last and is_current:
            self.outcomes[mutant.name] = last
            return
        if last and last.detector:
            self._recorded[mutant.name] = last.detector
        self._pending.append(mutant)

    def _prepare_trees(self) -> list[tree.Tree]:
        runner = process.Runner()
        programs = {test.program for mutant in self._pending for test in mutant.tests}
        programs |= {SIMULATOR for mutant in self._pending if mutant.is_simulated}
        tree.update_programs(runner, programs)
        build = tree.ReleaseBuild(runner, programs)
        trees = [tree.Tree(self._options.work.resolve(), self._files, build)
                 for _ in range(max(1, min(self._options.jobs, len(self._pending))))]
        if tree.digest(tree.read_checkout()) != tree.digest(self._files):
            raise SystemExit("The checkout changed while it was built. Run the command again.")
        print(f"Trying {len(self._pending)} mutants. The build took {runner.cpu_s:.1f} CPU seconds, and the other "
              f"preparations {time.process_time():.1f}.", flush=True)
        return trees

    def _work(self, own_tree: tree.Tree) -> None:
        search = Search(self._options.seeds, self._options.minutes * 60, self._options.search)
        while True:
            with self._lock:
                if not self._pending:
                    return
                mutant = self._pending.popleft()
            outcome = Trial(own_tree, mutant, self._controls, search).run(self._recorded.get(mutant.name))
            with self._lock:
                self.outcomes[mutant.name] = outcome
                self._results.store(mutant, outcome)
                print(row(mutant, outcome), flush=True)


def report(chosen: list[Mutant], outcomes: dict[str, Outcome]) -> bool:
    """Prints the summary, and returns true if all mutants were caught."""
    failed = [mutant for mutant in chosen
              if mutant.name in outcomes and outcomes[mutant.name].verdict is not Verdict.CAUGHT]
    for mutant in failed:
        print(f"FAILED {mutant.name}: {outcomes[mutant.name].verdict.value}: {outcomes[mutant.name].message}")
    if len(outcomes) < len(chosen):
        print(f"Interrupted before {len(chosen) - len(outcomes)} mutants. Run the same command to resume.")
    print(f"{len(outcomes) - len(failed)} of {len(chosen)} mutants were caught, "
          f"{sum(isinstance(outcome.detector, int) for outcome in outcomes.values())} of them by the simulator, "
          f"in {sum(outcome.cpu_s for outcome in outcomes.values()):.0f} CPU seconds.")
    return not failed and len(outcomes) == len(chosen)


def main() -> int:
    options = parse_options()
    known = mutants.load(options.open)
    if options.check:
        problems = list(entries.problems(known, tree.read_checkout()))
        print("\n".join(problems) or f"{len(known)} mutants, M1-M{entries.KNOWN_BUGS} complete")
        return 1 if problems else 0
    chosen = select(known, options)
    if not chosen:
        has_other_shards = options.shard != (1, 1)
        print("Nothing to do: " + ("this shard has no mutants." if has_other_shards else
                                   f"no selected mutant is in a file that differs from {options.changed}."))
        return 0
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: process.interrupted.set())
    run = Run(options)
    try:
        with contextlib.suppress(process.Interrupted):
            run.execute(chosen)
    except tree.BuildError as error:
        raise SystemExit(f"The unchanged tree does not build: {error}") from None
    if options.record:
        memory.update_record(memory.RECORD, run.outcomes, {mutant.name for mutant in mutants.load(with_open=True)})
    return 0 if report(chosen, run.outcomes) else 1


if __name__ == "__main__":
    sys.exit(main())
