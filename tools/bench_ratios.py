"""Alternates the measurements of a benchmark, and prints their ratios with confidence intervals."""
import dataclasses
import json
import math
import pathlib
import statistics
import sys
import traceback
from typing import Any, Callable, Iterator, Optional, Sequence, TypeVar

ROUNDS = 9
CONFIDENCE = 0.95

Figures = dict[str, float]
T = TypeVar("T")


@dataclasses.dataclass
class Sample:
    """One round or block of one comparison. If the figures have no `per_s`, the ratio compares the latency."""
    what: str
    peer: str
    target: Optional[float]
    ours: Figures
    theirs: Figures
    is_guard: bool = dataclasses.field(default=False, kw_only=True)  # If true, a missed target fails the run.


def in_turns(rounds: int, measurements: Sequence[Callable[[], T]]) -> Iterator[list[T]]:
    """Yields the results of each round in the order of `measurements`. Each round starts with the next one."""
    count = len(measurements)
    for first in range(rounds):
        results = {i % count: measurements[i % count]() for i in range(first, first + count)}
        yield [results[i] for i in range(count)]


def ratio(sample: Sample) -> float:
    ours, theirs = sample.ours, sample.theirs
    return ours["per_s"] / theirs["per_s"] if "per_s" in ours else theirs["p50_us"] / ours["p50_us"]


def median_interval(values: Sequence[float]) -> Optional[list[float]]:
    """Returns a confidence interval of the median, or None if there are too few values.

    Each value is below the true median with probability 1/2, so the binomial distribution gives the number of values
    to drop at each end. This assumes independent rounds, but no particular distribution of their values."""
    ordered, n = sorted(values), len(values)
    dropped = [k for k in range(n // 2) if 2 * sum(math.comb(n, i) for i in range(k + 1)) / 2**n <= 1 - CONFIDENCE]
    return [ordered[dropped[-1]], ordered[-1 - dropped[-1]]] if dropped else None


def summarize(rounds: list[Sample]) -> dict[str, Any]:
    """Returns the medians of the rounds or blocks of one comparison."""
    ours, theirs = ({key: statistics.median(figures[key] for figures in side) for key in side[0]}
                    for side in ([r.ours for r in rounds], [r.theirs for r in rounds]))
    ratios = list(map(ratio, rounds))
    return {**vars(rounds[0]), "ours": ours, "theirs": theirs, "ratio": statistics.median(ratios),
            "interval": median_interval(ratios), "round_ratios": ratios}


def is_missed(row: dict[str, Any]) -> bool:
    return bool(row["target"] and row["ratio"] < row["target"])


def print_table(rows: list[dict[str, Any]]) -> None:
    def cells(figures: Figures) -> str:
        rate = f"{figures['per_s']:,.0f}" if "per_s" in figures else ""
        latency = f"{figures['p50_us'] / 1e3:.2f} ms" if "p50_us" in figures else ""
        return f"{rate:>8}{latency:>10}"

    def spread(ratios: Optional[list[float]]) -> str:
        return (f"{min(ratios):.2f}-{max(ratios):.2f}" if ratios else "-").ljust(14)

    print(f"{'CHRONOS':29}{'PER S':>8}{'P50':>10}  {'COMPARED WITH':17}{'PER S':>8}{'P50':>10}{'RATIO':>7}{'N':>4}"
          f"  {'95% INTERVAL':14}{'RANGE':14}TARGET")
    for row in rows:
        ratios = row["round_ratios"]
        target = f"{row['target']}, {'missed' if is_missed(row) else 'met'}" if row["target"] else ""
        print(f"{row['what']:29}{cells(row['ours'])}  {row['peer']:17}{cells(row['theirs'])}{row['ratio']:7.2f}"
              f"{len(ratios):4}  {spread(row['interval'])}{spread(ratios)}{target}".rstrip())
    if floors := [row["ours"]["floor_us"] for row in rows if row["ours"].get("floor_us")]:
        print(f"Latency of fdatasync with three concurrent processes: {statistics.median(floors) / 1e3:.2f} ms")


def run_comparisons(comparisons: dict[str, Callable[[], Iterator[Sample]]], file: Optional[str]) -> int:
    """Runs the comparisons, and prints the table even after a failure or an interruption. Returns the exit code.

    `file` receives the results as JSON after each sample, so that it also survives a kill."""
    samples: dict[tuple[str, str, str], list[Sample]] = {}
    rows: list[dict[str, Any]] = []
    failed = []
    try:
        for name, compare in comparisons.items():
            print(f"Running the comparison {name}...", file=sys.stderr)
            try:
                for sample in compare():
                    samples.setdefault((name, sample.what, sample.peer), []).append(sample)
                    rows = [summarize(rounds) for rounds in samples.values()]
                    if file:
                        pathlib.Path(file).write_text(json.dumps(rows, indent=1) + "\n", encoding="utf-8")
            except (Exception, SystemExit) as error:  # pylint: disable=broad-exception-caught
                print(error if isinstance(error, SystemExit) else traceback.format_exc(), file=sys.stderr)
                failed.append(name)
    finally:
        print_table(rows)
    if failed:
        print(f"peers: these comparisons have failed, and lack some or all rounds: {', '.join(failed)}",
              file=sys.stderr)
    return int(bool(failed) or any(row["is_guard"] and is_missed(row) for row in rows))
