"""The driver of generated tests: seeds, shrinking, replay and the report.

A test supplies two functions. generate(rng) returns a sequence, which is a list of operations. Each operation is a
short text without a semicolon. execute(sequence) runs it from a fresh state, and returns a Result. It must accept any
subsequence, by skipping the operations that do not apply, because shrinking removes operations.
"""
import argparse
import collections
import concurrent.futures
import dataclasses
import itertools
import random
import shlex
import sys
import time

from tests.system.lib import checks

SHRINK_RUNS_MAX = 80


@dataclasses.dataclass(frozen=True)
class Violation:
    kind: str  # The rule and the case, without names or times. Shrinking preserves it, and the report groups by it.
    detail: str


@dataclasses.dataclass
class Result:
    violations: list[Violation]
    counts: dict[str, int] = dataclasses.field(default_factory=dict)  # What was checked. The report has the totals.
    trace: list[str] = dataclasses.field(default_factory=list)  # What happened. A replay prints it.

    def print(self):
        print("\n".join([*self.trace, *(f"{v.kind}: {v.detail}" for v in self.violations)]), flush=True)

    def find(self, kind):
        return next((v for v in self.violations if v.kind == kind), None)


def shrink(sequence, fails):
    """Returns a subsequence for which fails() is still true, by removing ever smaller parts."""
    tried = set()
    size = max(len(sequence) // 2, 1)
    while True:
        before = len(sequence)
        end = len(sequence)
        while end > 0 and len(tried) < SHRINK_RUNS_MAX:
            start = max(end - size, 0)
            shorter = sequence[:start] + sequence[end:]
            if tuple(shorter) not in tried:
                tried.add(tuple(shorter))
                sequence = shorter if fails(shorter) else sequence
            end = start
        if size == 1 and len(sequence) == before:
            return sequence
        size = max(size // 2, 1)


def _seed_range(text):
    first, dash, last = text.partition("-")
    return itertools.count(int(first)) if dash and not last else range(int(first), int(last or first) + 1)


def _parse_options(parallel):
    parser = argparse.ArgumentParser(description=sys.modules["__main__"].__doc__)
    parser.add_argument("program", nargs="?", help="the program chronos; it must be the first argument")
    parser.add_argument("--seeds", type=_seed_range, metavar="N|N-M|N-", help="run these seeds instead of those of CI")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="start no seed after this time")
    if parallel > 1:
        parser.add_argument("--parallel", type=int, metavar="N", help="run this many sequences at a time")
    parser.set_defaults(parallel=parallel)
    parser.add_argument("--keep-going", action="store_true", help="continue after a violation")
    parser.add_argument("--no-shrink", action="store_true", help="print failing sequences as they were generated")
    parser.add_argument("--trace", action="store_true", help="print what has happened in each failing sequence")
    parser.add_argument("--replay", metavar="'OPERATION; ...'", help="run this sequence, and print what happens")
    parser.add_argument("--shrink", action="store_true", help="shrink the sequence of --replay")
    return parser.parse_args()


def _report(violation, sequence, execute, options):
    """Prints the violation, with the command that repeats it."""
    def fails(shorter):
        nonlocal violation
        found = execute(shorter).find(violation.kind)
        violation = found or violation
        return found

    if not options.no_shrink:
        sequence = shrink(sequence, fails)
    command = ["tools/python", sys.argv[0], *filter(None, [options.program]), "--replay", "; ".join(sequence)]
    print(f"        {violation.kind}: {violation.detail}\n        {shlex.join(command)}", flush=True)


def _replay(c, execute, options):
    sequence = [operation.strip() for operation in options.replay.split(";") if operation.strip()]
    result = execute(sequence)
    result.print()
    c.check("the sequence violates no rule", not result.violations)
    for kind in dict.fromkeys(v.kind for v in result.violations if options.shrink):
        _report(result.find(kind), sequence, execute, options)


def _results(generate, execute, options):
    """Yields each seed with its sequence and its result, in the order of the seeds."""
    def run(seed):
        sequence = generate(random.Random(seed))
        return seed, sequence, execute(sequence)

    if options.parallel == 1:
        yield from map(run, options.seeds)
        return
    seeds, pool = iter(options.seeds), concurrent.futures.ThreadPoolExecutor(options.parallel)
    try:
        # The queue is longer than the pool, so that one slow sequence does not leave the other threads idle.
        queue = collections.deque(pool.submit(run, seed) for seed in itertools.islice(seeds, 4 * options.parallel))
        while queue:
            yield queue.popleft().result()
            queue.extend(pool.submit(run, seed) for seed in itertools.islice(seeds, 1))
    finally:
        pool.shutdown(cancel_futures=True)


def _search(c, generate, execute, options):
    totals, seeds_of, first = collections.Counter(), collections.defaultdict(list), {}
    end = time.monotonic() + options.seconds
    for number, (seed, sequence, result) in enumerate(_results(generate, execute, options), 1):
        totals.update({"sequences": 1, **result.counts})
        kinds = list(dict.fromkeys(v.kind for v in result.violations))
        c.check(f"seed {seed}", not kinds, "; ".join(kinds))
        if kinds and options.trace:
            result.print()
        for kind in kinds:
            seeds_of[kind].append(seed)
            if first.setdefault(kind, number) == number:
                _report(result.find(kind), sequence, execute, options)
        if (kinds and not options.keep_going) or time.monotonic() >= end:
            break
    for kind, seeds in seeds_of.items():
        print(f"#       {kind}: in {len(seeds)} sequences, first in number {first[kind]} (seed {seeds[0]})")
    print("#       " + ", ".join(f"{count} {name}" for name, count in totals.items()))


def main(generate, execute, seeds, fixed=(), parallel=1):
    """Runs the test as the command line requests, and exits.

    By default, it runs these seeds, and the fixed sequences, which few seeds draw. They are written as for --replay.
    If `parallel` is above 1, execute() must be thread-safe, and that many sequences run at a time.
    """
    def sequences(c):
        if options.replay is None:
            for text in fixed if options.seeds is seeds else ():
                found = execute(text.split("; ")).violations
                c.check(text, not found, "; ".join(f"{v.kind}: {v.detail}" for v in found))
            _search(c, generate, execute, options)
        else:
            _replay(c, execute, options)

    options = _parse_options(parallel)
    options.seeds = options.seeds or seeds
    checks.run(sequences)
