#!/usr/bin/python3
"""Compares the CPU time per job, the start-up time and the idle memory of two programs.

`make bench ARGS=release` runs it with the previous release. The programs alternate, and a ratio is the median of the
rounds' ratios. The exit code is 1 if a cost has grown by more than the tolerance. Each program is measured together
with the Python SDK of its own release."""
import argparse
import functools
import json
import os
import pathlib
import statistics
import subprocess
import sys
import time

import peers
from bench_ratios import Figures, in_turns
from bench_servers import ROOT, Servers, TASKS, load, output_of, resident_mib, start_chronos, status_of, wait_for

STARTS = 100
TASK_JOBS, PYTHON_JOBS = 80_000, 40_000
# The name of each benchmark of `chronos bench`, and its title.
LOADS = {"submit_batch": "a job submitted in a batch", "submit": "a job submitted alone", "e2e_noop": "a no-op job",
         "e2e_exec": "a /bin/true job"}


def start_ms(program: pathlib.Path) -> float:
    times = []
    for _ in range(STARTS):
        started = time.perf_counter()
        os.waitpid(os.posix_spawn(program, [str(program), "version"], os.environ,
                                  file_actions=[(os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)]), 0)
        times.append(time.perf_counter() - started)
    return statistics.median(times) * 1e3


def cpu_s(process: "subprocess.Popen[bytes]") -> float:
    """Returns the CPU time of a process and of the children that it has reaped."""
    fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text("ascii").rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def python_costs(options: argparse.Namespace, program: pathlib.Path, sdk: pathlib.Path) -> Figures:
    """Measures the producer and the worker of the comparison with Celery. The nodes' CPU time is not included."""
    cluster = peers.chronos(argparse.Namespace(binary=program, follower=False))
    spent = cluster.measure(options, [TASKS / "python_load.py"], peers.PROCESSES, PYTHON_JOBS, sdk)
    return {"CPU time of a task in a Python producer, µs": spent["producer_us"],
            "CPU time of a task in a Python worker, µs": spent["parent_us"] + spent["children_us"]}


def costs_of(options: argparse.Namespace, program: pathlib.Path, sdk: pathlib.Path) -> Figures:
    """Measures one round. Except for Python, both programs get their load from the first one's clients."""
    costs = {"Start of a command, ms": start_ms(program)}
    own = argparse.Namespace(binary=program, follower=False)
    for name, title in {**LOADS, **({"task": "a task from the SDK"} if options.tasks else {})}.items():
        with Servers(options) as servers:
            addresses = start_chronos(servers, own)
            if name.startswith("e2e"):
                servers.start("worker", [program, "worker", "--node", addresses, "--data-dir", servers.directory / "w",
                                         "--slots", 96 if name == "e2e_exec" else 4096], env={})
                wait_for("the worker", lambda a=addresses: status_of(a)["workers"])  # type: ignore[misc]
                costs["Idle node, MiB"] = max(resident_mib(p.pid) for p in servers.processes[:-1])
                costs["Idle worker, MiB"] = resident_mib(servers.processes[-1].pid)
            before = sum(map(cpu_s, servers.processes))
            if name == "task":
                load(*peers.NODE_LOAD, "chronos", addresses, 256, TASK_JOBS)
            else:
                output_of(options.binary, "bench", name, "--quick", "--address", addresses, "--concurrency", 256,
                          "--payload", f"{peers.VALUE_BYTES}B", "--duration", "3s")
            spent = sum(map(cpu_s, servers.processes)) - before
            status = status_of(addresses)
            jobs = status["jobs_pending"] + status["jobs_running"] + status["jobs_completed"]
            costs[f"CPU time of {title}, µs"] = spent / jobs * 1e6
    return {**costs, **(python_costs(options, program, sdk) if options.tasks else {})}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in ("binary", "other_binary"):
        parser.add_argument(name, type=lambda path: pathlib.Path(path).resolve())
    parser.add_argument("--rounds", type=int, default=3, choices=range(1, 100), metavar="N")
    parser.add_argument("--tolerance", type=float, default=1.15, help="the greatest acceptable ratio")
    parser.add_argument("--no-tasks", dest="tasks", action="store_false", help="for releases before 0.4.0")
    parser.add_argument("--other-sdk", type=pathlib.Path, metavar="DIR", help="the Python SDK of the other program; "
                        "the default is sdk/python in the source tree that contains the program")
    parser.add_argument("--python", action="store_true", help="compare only the Python SDKs")
    parser.add_argument("--dir", default=".", help="keep the nodes' data below this directory")
    parser.add_argument("--json", metavar="FILE", help="also write the rounds to this file")
    options = parser.parse_args()
    candidates = [options.other_sdk] if options.other_sdk else [p / "sdk/python" for p in options.other_binary.parents]
    other_sdk = next((path for path in candidates if (path / "chronos_tasks").is_dir()), None)
    if options.tasks or options.python:
        if not other_sdk:
            parser.error(f"cannot find the Python SDK of {options.other_binary}; pass its sdk/python with --other-sdk")
        print(f"The other Python SDK is {other_sdk}.", file=sys.stderr)
        output_of(ROOT / "sdk/typescript/build.sh")
    measure = functools.partial(python_costs if options.python else costs_of, options)
    rounds = list(in_turns(options.rounds, [lambda: measure(options.binary, ROOT / "sdk/python"),
                                            lambda: measure(options.other_binary, other_sdk)]))
    print(f"{'':44}{'THIS':>8}{'OTHER':>8}{'RATIO':>7}  RANGE")
    worst = 0.0
    for name in rounds[0][0]:
        ratios = [ours[name] / theirs[name] for ours, theirs in rounds]
        this, other = (statistics.median(side[name] for side in sides) for sides in zip(*rounds))
        ratio = statistics.median(ratios)
        worst = max(worst, ratio)
        print(f"{name:44}{this:8.1f}{other:8.1f}{ratio:7.2f}  {min(ratios):.2f}-{max(ratios):.2f}"
              f"{'  WORSE' if ratio > options.tolerance else ''}")
    if options.json:
        pathlib.Path(options.json).write_text(json.dumps(rounds, indent=1) + "\n", encoding="utf-8")
    return int(worst > options.tolerance)


if __name__ == "__main__":
    sys.exit(main())
