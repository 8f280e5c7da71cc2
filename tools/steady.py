#!/usr/bin/python3
"""Measures three nodes under a lasting load from the TypeScript SDK. `make bench ARGS=steady` runs it.

Retention removes jobs, and a schedule runs every second. The exit code is 1 if a job's CPU time, memory or disk use
grows, or the leader changes. docs/benchmarks.md describes the method."""
import argparse
import contextlib
import json
import os
import pathlib
import select
import subprocess
import sys

from bench_ratios import Figures
from bench_servers import (NODES, ROOT, Servers, TASKS, clean_environment, fail, output_of, resident_mib, start_chronos,
                           status_of)

MIB = 1 << 20
CPU_PERIODS = 3  # The CPU time is compared between the first and the last so many periods after the warm-up.
CPU_GROWTH_MAX = 1.1
GROWTH_MAX = 1.15


def disk_mib(directory: pathlib.Path) -> float:
    total = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(f"{folder}/{name}").st_blocks * 512
    return total / MIB


def cpu_us(servers: Servers) -> float:
    """Returns the CPU time that all threads of all nodes have used, including the time in the kernel."""
    ticks = 0
    for node in servers.processes:
        fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text("latin-1").rpartition(") ")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks * 1e6 / os.sysconf("SC_CLK_TCK")


def cpu_us_per_job(periods: list[Figures]) -> float:
    return float(sum(p["cpu_us"] for p in periods) / sum(p["jobs"] for p in periods))


def measure(servers: Servers, addresses: str, options: argparse.Namespace) -> list[Figures]:
    """Runs the load and prints each period. Memory and disk are the peaks of any node in that period."""
    periods: list[Figures] = []
    memory = disk = 0.0
    cpu = cpu_us(servers)
    command = ["node", str(TASKS / "node_steady.mjs"), addresses, str(options.periods), str(options.seconds)]
    print("PERIOD  JOBS PER S  CPU US PER JOB  P99 MS  MEMORY MIB  DISK MIB  STORED JOBS  TICKS  LATEST TICK MS  TERM")
    with subprocess.Popen(command, env=clean_environment(), stdout=subprocess.PIPE, bufsize=0) as load:
        assert load.stdout
        while True:
            memory = max(memory, *(resident_mib(node.pid) for node in servers.processes))
            disk = max(disk, *(disk_mib(servers.directory / f"n{i}") for i in range(NODES)))
            if not select.select([load.stdout], [], [], 1)[0]:
                continue
            if not (line := load.stdout.readline()):
                break
            cpu_before, cpu = cpu, cpu_us(servers)
            status = status_of(addresses)
            p = {**json.loads(line), "memory_mib": memory, "disk_mib": disk, "term": status["term"],
                 "stored": status["jobs_completed"], "cpu_us": cpu - cpu_before}
            if p["jobs"] == 0:
                load.kill()
                fail(f"no job has run in period {len(periods) + 1}")
            periods.append(p)
            memory = disk = 0
            print(f"{len(periods):6}{p['per_s']:12,.0f}{cpu_us_per_job([p]):16.1f}{p['p99_ms']:8}"
                  f"{p['memory_mib']:12.0f}{p['disk_mib']:10.0f}{p['stored']:13,}{p['ticks']:7}{p['late_ms']:16}"
                  f"{p['term']:6}", flush=True)
    if load.returncode != 0:
        fail("the load has failed")
    return periods


def judge(periods: list[Figures], term: int) -> bool:
    """Prints the verdicts. The first period is the warm-up."""
    half = (len(periods) + 1) // 2
    growth = cpu_us_per_job(periods[-CPU_PERIODS:]) / cpu_us_per_job(periods[1:1 + CPU_PERIODS])
    verdicts = [(f"CPU time of the nodes for a job, last {CPU_PERIODS} periods to periods 2 to {1 + CPU_PERIODS}: "
                 f"{growth:.2f} (at most {CPU_GROWTH_MAX})", growth <= CPU_GROWTH_MAX)]
    for name, key in (("Memory", "memory_mib"), ("Disk", "disk_mib")):
        growth = max(p[key] for p in periods[half:]) / max(p[key] for p in periods[:half])
        verdicts.append((f"{name}, peak of the second half to that of the first: {growth:.2f} (at most {GROWTH_MAX})",
                         growth <= GROWTH_MAX))
    verdicts.append((f"Elections: {periods[-1]['term'] - term} (none)", periods[-1]["term"] == term))
    for text, met in verdicts:
        print(f"{text}: {'met' if met else 'MISSED'}")
    return all(met for _, met in verdicts)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=lambda path: pathlib.Path(path).resolve(), help="build/release/chronos")
    parser.add_argument("--periods", type=int, default=10, metavar="N")
    parser.add_argument("--seconds", type=int, default=60, help="the length of a period")
    parser.add_argument("--max-jobs", type=int, default=100_000, help="the number of finished jobs to keep")
    parser.add_argument("--follower", action="store_true", help="connect to a follower, not to the leader")
    parser.add_argument("--dir", default=".", help="keep the nodes' data below this directory")
    options = parser.parse_args()
    if options.periods <= 2 * CPU_PERIODS:
        parser.error(f"--periods must be at least {2 * CPU_PERIODS + 1}, so that the compared periods do not overlap")
    output_of(ROOT / "sdk/typescript/build.sh")
    with Servers(options) as servers:
        addresses = start_chronos(servers, options)
        output_of(options.binary, "cluster", "retention", "--address", addresses, "--max-jobs", options.max_jobs)
        term = status_of(addresses)["term"]
        return 0 if judge(measure(servers, addresses, options), term) else 1


if __name__ == "__main__":
    sys.exit(main())
