#!/usr/bin/env tools/python
"""Two builds of Chronos side by side: is this one faster or slower than that one?

    tools/compare.py BINARY OTHER_BINARY [--rounds 9] [--dir DIR]

Each build measures a cluster of its own with its own `chronos bench --quick`. They take turns, and
each round begins with the other one, so a machine that changes its speed harms both alike. BINARY is
also measured with TLS on every connection, beside itself in plain text.

A ratio is the median of the rounds' own ratios; the least and the greatest stand beside it. On a
virtual machine the last line says how much processor time the host took away. Above a few percent
the figures say little."""
import argparse
import collections
import functools
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys

from tests.system.lib import certificates
from tests.system.lib.cluster import BIN, Cluster

# As long as without --quick: the rate of a shorter run differs too much from one run to the next.
SUBMIT = ("submit", "--concurrency", "256", "--duration", "4500ms")
# The title, the arguments of the bench, the row of its answer, the figure in that row.
Figure = collections.namedtuple("Figure", "title arguments name concurrency field")
BETWEEN_BUILDS = (
    Figure("submits a second, 256 outstanding", SUBMIT, "submit", 256, "ops_s"),
    Figure("linearizable reads a second, 256 outstanding", ("read",), "read", 256, "ops_s"),
    # Under a lease the leader asks no other node, so this is the time of a call alone.
    Figure("a trivial read at one client, p50 in us", ("read", "--lease-reads"), "read", 1, "p50_us"),
    Figure("failover, p50 in us", ("failover",), "failover", None, "p50_us"),
    Figure("transfer of leadership, p50 in us", ("transfer",), "transfer", None, "p50_us"),
)
WITH_TLS = BETWEEN_BUILDS[:2]


def bench(binary, figure, directory, more=(), env=None):
    done = subprocess.run([binary, "bench", "--quick", "--dir", directory, "--json", "-", *figure.arguments, *more],
                          env={**os.environ, **(env or {})}, capture_output=True, text=True, check=False)
    if done.returncode != 0 or not done.stdout.startswith("["):
        sys.exit(f"compare: {binary} bench {' '.join(figure.arguments)} gave no figures. {done.stderr.strip()}")
    return next(row[figure.field] for row in json.loads(done.stdout)
                if row["name"] == figure.name and figure.concurrency in (None, row["concurrency"]))


def bench_cluster(is_tls, figure, directory):
    """The bench has no certificates for nodes of its own, so it is given a running cluster."""
    files = {"ca": "ca.pem", "cert": "nodes.pem", "key": "nodes.key"} if is_tls else {}
    flags = [f"--tls.{name}={certificates.path(file)}" for name, file in files.items()]
    env = {f"CHRONOS_TLS_{name.upper()}": certificates.path(file) for name, file in files.items()}
    world = Cluster(3, start=False, workers=False, flags=["--wal.segment_bytes=16MiB", *flags])
    for node in world.nodes:
        node.start()
    try:
        status, _, err = world.cli("job", "list", env=env)  # waits for a leader
        if status != 0:
            sys.exit(f"compare: the cluster does not become ready: {err.strip()}")
        return bench(BIN, figure, directory, ("--address", world.addresses), env)
    finally:
        for node in world.nodes:
            node.kill()
        shutil.rmtree(world.directory)


def in_turns(rounds, first, second):
    """The figures of both, a pair for each round."""
    pairs = []
    for i in range(rounds):
        order = -1 if i % 2 else 1
        pairs.append([measure() for measure in (first, second)[::order]][::order])
    return pairs


def show(title, pairs):
    ratios = [a / b for a, b in pairs]
    first, second = (statistics.median(side) for side in zip(*pairs))
    print(f"{title:46}{first:10.0f}{second:10.0f}{statistics.median(ratios):8.2f}"
          f"  {min(ratios):.2f}-{max(ratios):.2f}", flush=True)


def processor_ticks():
    """All of them, and those that the host took away."""
    ticks = [int(word) for word in pathlib.Path("/proc/stat").read_text(encoding="ascii").split()[1:9]]
    return sum(ticks), ticks[7]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("other_binary")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--dir", default=".")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be 1 or more")
    for path in (options.binary, options.other_binary):
        if not shutil.which(os.path.abspath(path)):
            parser.error(f"{path} is not a program; name the chronos of a build")
    builds = BIN, os.path.abspath(options.other_binary)
    certificates.authority("ca")
    certificates.certificate("nodes", names="".join(f",URI:chronos:node:{i}" for i in (1, 2, 3)))
    before = processor_ticks()

    print(f"{'':46}{'THIS':>10}{'OTHER':>10}{'RATIO':>8}  ROUNDS")
    for figure in BETWEEN_BUILDS:
        sides = (functools.partial(bench, build, figure, options.dir) for build in builds)
        show(figure.title, in_turns(options.rounds, *sides))
    print(f"{'':46}{'TLS':>10}{'PLAIN':>10}")
    for figure in WITH_TLS:
        sides = (functools.partial(bench_cluster, is_tls, figure, options.dir) for is_tls in (True, False))
        show(figure.title, in_turns(options.rounds, *sides))
    ticks, taken = (now - then for now, then in zip(processor_ticks(), before))
    print(f"The host took {100 * taken / ticks:.1f}% of the processor time away.")


if __name__ == "__main__":
    main()
