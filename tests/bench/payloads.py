#!/usr/bin/env tools/python
"""Measures tasks with inputs of 10 and 60 KB through both SDKs, with default options, on one and three nodes.

    tests/bench/payloads.py CHRONOS [--old PROGRAM [--old-sdk DIRECTORY]] [--rounds N]

Each measurement has a new cluster, and a producer and a worker from tests/bench/tasks. The baseline is a round trip of
the same inputs through the language's JSON library and UTF-8. By default, the inputs are equal parts of English prose,
text in other scripts, and lists of small records. The CPU time includes the start of the SDK's processes.

With --old, the two programs alternate. --old-sdk is the folder sdk of that program, with a compiled TypeScript SDK.
Each figure is the median of the rounds. The other options select measurements.
"""
import argparse
import functools
import itertools
import json
import os
import pathlib
import random
import resource
import statistics
import subprocess
import sys
import typing
from collections.abc import Callable

from tests.system.lib import node_sdk, processes
from tests.system.lib.cluster import ROOT, Cluster, remove_directory, temporary_directory

LOADS = ROOT / "tests/bench/tasks"
INPUTS = 120
ENGLISH = ("the of and to in that it for with as was on be at by this from order invoice customer shipment payment "
           "account received delivered yesterday warehouse address number please confirm because however don't").split()
OTHER_SCRIPTS = ("größer Übergabe déjà reçu señor año заказ доставка клиент оплата παραγγελία πελάτης 注文 配送しました "
                 "支払い 客户 订单已发货 주문 배송 the order 👍").split()


def sentences(rng: random.Random, words: list[str], size: int) -> str:
    text = bytearray()
    while len(text) < size:
        sentence = " ".join(rng.choices(words, k=rng.randint(5, 25))).capitalize()
        text += rng.choices((f"{sentence}. ", f"{sentence}.\n\n", f'"{sentence}," she said. '), (7, 2, 1))[0].encode()
    return text[:size].decode(errors="ignore")


def records(rng: random.Random, size: int) -> list[dict[str, object]]:
    def record() -> dict[str, object]:
        return {"id": rng.randrange(10**9), "name": " ".join(rng.choices(ENGLISH, k=2)), "paid": rng.random() < 0.5,
                "email": f"{rng.choice(ENGLISH)}{rng.randrange(1000)}@example.com", "total": rng.randrange(10**5) / 100,
                "tags": rng.choices(ENGLISH, k=2), "note": rng.choice((None, sentences(rng, ENGLISH, 70)))}

    found = []
    while size > 0:
        found.append(record())
        size -= len(json.dumps(found[-1], separators=(",", ":")))
    return found


KINDS: dict[str, Callable[[random.Random, int], object]] = {
    "prose": lambda rng, size: sentences(rng, ENGLISH, size),
    "scripts": lambda rng, size: sentences(rng, OTHER_SCRIPTS, size),
    "records": records,
}


class Release(typing.NamedTuple):
    program: str
    sdk: pathlib.Path


class Figures(typing.NamedTuple):
    """Each figure is in microseconds for one task."""
    elapsed: float
    round_trip: float
    nodes_cpu: float
    sdk_cpu: float


def write_inputs(kinds: list[str], size: int) -> pathlib.Path:
    rng, path = random.Random(size), pathlib.Path(temporary_directory(), "inputs.json")
    path.write_text(json.dumps([KINDS[kinds[i % len(kinds)]](rng, size) for i in range(INPUTS)]), "ascii")
    return path


def children_cpu_s() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def measure(release: Release, language: str, nodes: int, inputs: pathlib.Path, jobs: int) -> Figures:
    cluster = Cluster(nodes, start=False, workers=False)
    cluster.flags = ["--worker.enabled=false"]  # The other flags are those of tests.
    for node in cluster.nodes:
        node.program = release.program
    cluster.start()
    leader = cluster.leader()
    addresses = ",".join(node.address for node in sorted(cluster.nodes, key=lambda node: node is not leader))
    command = (["node", LOADS / "node_load.mjs", f"chronos:{release.sdk}/typescript", addresses, 10, jobs]
               if language == "TypeScript" else
               [sys.executable, LOADS / "python_load.py", "chronos", addresses, os.cpu_count(), jobs,
                release.sdk / "python"])

    def cpu_s() -> tuple[float, float]:
        return sum(processes.cpu_seconds(node.pid) for node in cluster.nodes), children_cpu_s()

    try:
        before = cpu_s()
        figures = json.loads(subprocess.check_output([str(word) for word in command],
                                                     env={**os.environ, "INPUT_FILE": str(inputs)}))
        cpu_us = [(end - start) * 1e6 / (jobs + jobs // 4) for start, end in zip(before, cpu_s())]
        return Figures(1e6 / figures["per_s"], figures["round_trip_us"], *cpu_us)
    finally:
        for node in cluster.live():
            node.kill()
        remove_directory(cluster.directory)


def describe(rounds: list[Figures]) -> str:
    f = Figures(*map(statistics.median, zip(*rounds)))
    return (f"{1e6 / f.elapsed:,.0f} tasks a second, {f.elapsed / f.round_trip:.1f} times as long as a JSON round trip "
            f"({f.round_trip:.0f} us); CPU time {f.nodes_cpu:.0f} us in the nodes and {f.sdk_cpu:.0f} us in the SDK")


def compare(title: str, releases: list[Release], rounds: int, run: Callable[[Release], Figures]) -> None:
    results: list[list[Figures]] = [[] for _ in releases]
    for first in range(rounds):
        for i in range(first, first + len(releases)):
            results[i % len(releases)].append(run(releases[i % len(releases)]))
    print(f"{title}: {describe(results[0])}", flush=True)
    if results[1:]:
        gains = [old.elapsed / new.elapsed for new, old in zip(*results)]
        print(f"  {statistics.median(gains):.2f} times ({min(gains):.2f} to {max(gains):.2f}) as fast as the old "
              f"program: {describe(results[1])}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("chronos")
    parser.add_argument("--old")
    parser.add_argument("--old-sdk", type=pathlib.Path, default=ROOT / "sdk")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--megabytes", type=int, default=50, help="the total size of the inputs of a measurement")
    parser.add_argument("--kilobytes", type=int, nargs="+", default=[10, 60])
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3])
    parser.add_argument("--languages", nargs="+", choices=["TypeScript", "Python"], default=["TypeScript", "Python"])
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    options = parser.parse_args()
    node_sdk.build()
    releases = [Release(options.chronos, ROOT / "sdk")]
    if options.old:
        releases.append(Release(options.old, options.old_sdk.resolve()))
    for kilobytes in options.kilobytes:
        inputs, jobs = write_inputs(options.kinds, kilobytes * 1000), options.megabytes * 1000 // kilobytes
        for language, nodes in itertools.product(options.languages, options.nodes):
            compare(f"{language}, {kilobytes} KB, {nodes} node{'s' * (nodes > 1)}", releases, options.rounds,
                    functools.partial(measure, language=language, nodes=nodes, inputs=inputs, jobs=jobs))


if __name__ == "__main__":
    main()
