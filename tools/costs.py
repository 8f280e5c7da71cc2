#!/usr/bin/env tools/python
"""What one job costs each process, counted by callgrind.

    tools/costs.py BINARY [submit | e2e_noop] [--concurrency 256] [--keep DIR]

Three nodes, a worker and `chronos bench` run under callgrind. Counts of instructions do not depend on
other work on the machine. System calls and wakeups depend on how large batches are, so compare them at
--concurrency 1. The client's counts include its start. --keep saves the profiles for callgrind_annotate."""
import argparse
import collections
import pathlib
import re
import shutil
import subprocess
import sys

from tests.system.lib import processes
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import BIN, Cluster

START_S = 120
CALLS = {"allocations": r"(malloc|calloc|realloc)\b", "copies": r"__mem(cpy|move)_(?!chk)",
         "wakeups": r"epoll_p?wait|pthread_cond_wait"}
COLUMNS = ("instructions", "allocations", "copies", "system calls", "wakeups")


def start(directory, name, command):
    with open(f"{directory}/{name}.log", "ab") as log:
        return processes.start(["valgrind", "--tool=callgrind", "--collect-systime=yes", "--compress-strings=no",
                                f"--callgrind-out-file={directory}/%p.out", *command], stdout=log, stderr=log)


def control(option, process):
    subprocess.run(["callgrind_control", option, str(process.pid)], capture_output=True, check=True)


def counts_of(path):
    text = pathlib.Path(path).read_text(encoding="utf-8")
    totals = re.search(r"^totals: (\d+) (\d+)", text, re.M)
    counts = collections.Counter({"instructions": int(totals[1]), "system calls": int(totals[2])})
    for function, calls in re.findall(r"^cfn=(.*)\ncalls=(\d+)", text, re.M):
        for name, pattern in CALLS.items():
            counts[name] += int(calls) if re.match(pattern, function) else 0
        if function.startswith("clock_gettime"):  # a system call only under valgrind
            counts["system calls"] -= int(calls)
    return counts


def measure(options):
    """The number of jobs, and the profile of each role."""
    w = Cluster(3, flags=["--cluster.raft.profile", "wan", "--cluster.raft.election_timeout", "3s"],
                start=False, workers=False)
    for node in w.nodes:
        node.process = start(w.directory, f"node{node.id}", node.argv())
    if not w.wait_ready(START_S):
        w.print_logs()
        sys.exit("costs: the cluster does not become ready")
    leader = w.leader()
    roles = {"leader": leader.process, "follower": next(n for n in w.nodes if n is not leader).process}
    if options.load == "e2e_noop":
        roles["worker"] = start(w.directory, "worker", [BIN, "worker", "--node", leader.address, "--slots", "2048",
                                                        "--data-dir", f"{w.directory}/worker"])
        wait_for(lambda: (s := leader.status()) and s.workers, START_S)
    for process in roles.values():
        control("--zero", process)
    client = start(w.directory, "client", [BIN, "bench", options.load, "--quick", "--address", w.addresses,
                                           "--concurrency", str(options.concurrency), "--payload", "128B",
                                           "--duration", "8s", "--dir", w.directory])
    if client.wait(START_S) != 0:
        sys.exit(pathlib.Path(w.directory, "client.log").read_text(encoding="utf-8"))
    for process in roles.values():
        control("--dump", process)
    status = leader.status(timeout=START_S)
    profiles = {role: f"{w.directory}/{process.pid}.out.1" for role, process in roles.items()}
    return status.jobs_pending + status.jobs_completed, {**profiles, "client": f"{w.directory}/{client.pid}.out"}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("load", nargs="?", choices=("submit", "e2e_noop"), default="submit")
    parser.add_argument("--concurrency", type=int, default=256)
    parser.add_argument("--keep")
    options = parser.parse_args()
    jobs, profiles = measure(options)
    print(f"{f'{jobs} jobs':12}" + "".join(f"{name:>14}" for name in COLUMNS))
    for role, path in profiles.items():
        counts = counts_of(path)
        print(f"{role:12}" + "".join(f"{counts[name] / jobs:14.2f}" for name in COLUMNS))
        if options.keep:
            shutil.copy(path, f"{options.keep}/{options.load}.{role}.out")


if __name__ == "__main__":
    main()
