#!/usr/bin/python3
"""Times each feature through each interface, on a small and a large input, and compares it with a baseline.

`make bench ARGS=features` runs it. Each part has a new cluster of three nodes and workers with the default settings. A
feature and its baseline alternate for N rounds. RATIO is the median of the feature's time divided by the baseline's, so
lower is better. The target is at most 3. It is only reported, but a failed part makes the exit code 1.

The last parts are separate scripts in tests/bench, which describe their own baselines, and ignore the options."""
import argparse
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import time
import traceback

sys.path.append(str(pathlib.Path(__file__).resolve().parents[3] / "tools"))

# pylint: disable=wrong-import-position
import cases  # noqa: E402
import teams  # noqa: E402
from bench_ratios import in_turns  # noqa: E402
from bench_servers import ROOT, output_of  # noqa: E402
from interfaces import Stand  # noqa: E402

PARTS = {part.__name__.replace("_", "-"): part for part in (
    cases.tasks, cases.commands, cases.http_jobs, cases.workflows, cases.for_each, cases.batches, cases.stages,
    cases.children, cases.results, cases.schedules, cases.backfills, cases.restores, cases.keys, cases.queues,
    teams.teams)}
# Each script in tests/bench has variables and arguments that keep its run short.
SCRIPTS = {"http-receivers": ("http_jobs.py", {}, ()),
           "python-client": ("python_client.py", {"ROUNDS": "3"}, ()),
           "outbox": ("outbox.py", {"ROUNDS": "1", "COUNT": "10000"}, ()),
           "failed-tasks": ("failed_tasks.py", {}, ()),
           "prefetching": ("prefetching.py", {"ROUNDS": "3"}, ()),
           "payloads": ("payloads.py", {}, ("--nodes", "3", "--megabytes", "30"))}
RATIO_MAX = 3
# Without --rounds, a case has rounds for at least SHORT_S. It has ROUNDS rounds, unless these take longer than LONG_S.
SHORT_S, LONG_S, ROUNDS = 0.3, 2, 3
ROUNDS_MAX = 200


def measure(case: cases.Case, rounds: int | None) -> float:
    """Prints the line of a case, and returns its ratio."""
    pairs, start = [], time.monotonic()
    for pair in in_turns(rounds or ROUNDS_MAX, [case.baseline, case.feature]):
        pairs.append(pair)
        if not rounds and time.monotonic() - start > (SHORT_S if len(pairs) >= ROUNDS else LONG_S):
            break
    baseline, feature = (statistics.median(side) * 1000 for side in zip(*pairs))
    ratio = statistics.median(ours / theirs for theirs, ours in pairs)
    print(f"{case.what:38}{case.interface:11}{feature:9,.1f}  {case.compared_with:25}{baseline:9,.1f}{ratio:7.2f}"
          f"{len(pairs):4}{'  over the target' if ratio > RATIO_MAX else ''}", flush=True)
    return ratio


def run_part(name: str, options: argparse.Namespace) -> list[float]:
    if name in SCRIPTS:
        script, variables, arguments = SCRIPTS[name]
        subprocess.run([ROOT / "tools/python", ROOT / "tests/bench" / script, options.binary, *arguments], check=True,
                       env={**variables, **os.environ})
        return []
    print(f"{'FEATURE':38}{'INTERFACE':11}{'MS':>9}  {'BASELINE':25}{'MS':>9}{'RATIO':>7}{'N':>4}")
    with Stand(options, workers=name != "teams") as stand:
        return [measure(case, options.rounds) for case in PARTS[name](stand)
                if not options.interface or case.interface in options.interface]


def main() -> int:
    names = [*PARTS, *SCRIPTS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=lambda path: pathlib.Path(path).resolve(), help="build/release/chronos")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"run only these parts: {', '.join(names)}")
    parser.add_argument("--interface", action="append", choices=cases.ALL, help="time only this one; can be repeated")
    parser.add_argument("--rounds", type=int, help="the rounds of each measurement; a long one defaults to one")
    parser.add_argument("--dir", default=".", help="keep the servers' data below this directory")
    parser.set_defaults(follower=False)
    options = parser.parse_intermixed_args()
    if unknown := set(options.parts) - set(names):
        parser.error(f"unknown part {min(unknown)}; select among {', '.join(names)}")
    if options.rounds is not None and options.rounds < 1:
        parser.error("--rounds must be at least 1")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Leaving a part stops its servers.
    output_of(ROOT / "sdk/typescript/build.sh")
    ratios, failed = [], []
    for name in options.parts or names:
        print(f"\n== {name}", flush=True)
        try:
            ratios += run_part(name, options)
        except (Exception, SystemExit) as error:  # pylint: disable=broad-exception-caught
            print(error if isinstance(error, SystemExit) else traceback.format_exc(), file=sys.stderr)
            failed.append(name)
    if ratios:
        print(f"\n{sum(r > RATIO_MAX for r in ratios)} of the {len(ratios)} ratios in the tables are over {RATIO_MAX}.")
    if failed:
        print(f"features: these parts have failed: {', '.join(failed)}", file=sys.stderr)
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
