#!/usr/bin/python3
"""Compares Chronos with other systems, under the same load and on the same disk. `make bench PEERS=1` runs it.

    graphile          the throughput of the TypeScript SDK, compared with graphile-worker on PostgreSQL
    graphile-tls      the same, but Chronos uses TLS and tokens
    graphile-latency  the time from a submit to the start of its handler, compared with graphile-worker
    bullmq            the throughput of the TypeScript SDK, compared with BullMQ on Redis
    bullmq-latency    the time from a submit to its result, compared with BullMQ
    bullmq-saves      the saves of checkpoints by 256 concurrent jobs, compared with BullMQ's updateData()
    batches           a batch with a callback, compared with plain tasks and with a BullMQ flow
    restate           tasks with stages and with children on one node, compared with Restate
    celery            the throughput of the Python SDK, compared with Celery on Redis
    rabbitmq          the life of a no-op job, compared with publish, deliver and acknowledge in a quorum queue
    etcd              job submissions, compared with etcd's Put

The systems alternate: rates in whole rounds, and the latencies of tasks in eight short blocks for each round. A ratio
is the median of the ratios of the rounds or blocks, and favors Chronos if it is above 1. Its interval contains the true
median with a confidence of at least 95%, and needs six rounds or more.

If a comparison fails, the others still run, and the table has all finished rounds. The exit code is then 1. It is also
1 if the comparison with etcd or RabbitMQ misses its target without --sync-delay, because these guard against
regressions.

Missing Debian and npm packages are installed, but their services are not used. If PATH contains `postgres`, that server
replaces Debian's. docs/benchmarks.md describes the method."""
import argparse
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import subprocess
import sys
from typing import Callable, Iterator, Optional, Sequence

import bench_restate
import sync_delay
from bench_ratios import ROUNDS, Figures, Sample, in_turns, run_comparisons
from bench_servers import (NODES, ROOT, TASKS, Client, Servers, fail, find_postgres, load, output_of, prepare_node,
                           start_chronos, start_etcd, start_postgres, start_rabbitmq, start_redis)
from sync_delay import DELAY

NODE_LOAD = ("node", TASKS / "node_load.mjs")
OUTSTANDING = (1, 16, 64, 256)
VALUE_BYTES = 128
PROCESSES = 2
# These numbers of jobs are multiplied by --seconds.
NODE_JOBS, PYTHON_JOBS, CELERY_JOBS, LATENCY_WARM_UP_JOBS = 10_000, 10_000, 1000, 125
BLOCK_JOBS = {"start": 10, "result": 25}
BLOCKS_PER_ROUND = 8
# Before a start is timed, the result of the previous job must have been synced.
PAUSE_MS, PAUSE_SYNCS = 5, 5
HISTORY_JOBS = 1_000_000
BATCH_MEMBERS = 10_000
MEMBER_COST_MAX = 1.2
GUARDS = {"etcd": 3.5, "RabbitMQ": 1.8}


def chronos_bench(options: argparse.Namespace, name: str, outstanding: Sequence[int]) -> dict[int, Figures]:
    """Runs a benchmark of `chronos bench`, and returns its figures by the number of outstanding calls."""
    with Servers(options) as scratch:
        file = scratch.directory / "chronos.json"
        with DELAY.reaching(f"chronos bench {name}"):
            output_of(options.binary, "bench", name, "--concurrency", ",".join(map(str, outstanding)),
                      "--payload", f"{VALUE_BYTES}B", "--duration", f"{options.seconds}s",
                      "--dir", scratch.directory, "--json", file)
        return {r["concurrency"]: {"per_s": r["ops_s"], "p50_us": r["p50_us"], "p99_us": r["p99_us"],
                                   "floor_us": r["floor_p50_us"]}
                for r in json.loads(file.read_text(encoding="utf-8"))
                if r["name"] == name and r["concurrency"] in outstanding}


def build_peer_load(options: argparse.Namespace) -> pathlib.Path:
    build = pathlib.Path(options.binary).parent
    output_of("cmake", build)
    output_of("cmake", "--build", build, "--target", "peer_load")
    return build / "tests/peer_load"


def compare_etcd(options: argparse.Namespace) -> Iterator[Sample]:
    program, outstanding = build_peer_load(options), (256,) if options.targets else OUTSTANDING
    with Servers(options) as servers:
        leader = start_etcd(servers)
        for ours, theirs in in_turns(options.rounds, [
                lambda: chronos_bench(options, "submit", outstanding),
                lambda: {n: load(program, "etcd", leader(), n, options.seconds) for n in outstanding}]):
            for n in outstanding:
                yield Sample(f"Submit, {n} outstanding", "etcd", GUARDS["etcd"] if n == 256 else None,
                             ours[n], theirs[n], is_guard=not DELAY.ms)


def compare_rabbitmq(options: argparse.Namespace) -> Iterator[Sample]:
    program, outstanding = build_peer_load(options), (256,) if options.targets else (1, 256)
    with Servers(options) as servers:
        address = start_rabbitmq(servers)
        for ours, theirs in in_turns(options.rounds, [
                lambda: chronos_bench(options, "e2e_noop", outstanding),
                lambda: {n: load(program, "rabbitmq", address, n, options.seconds) for n in outstanding}]):
            for n in outstanding:
                yield Sample(f"No-op job, {n} outstanding", "RabbitMQ", GUARDS["RabbitMQ"] if n == 256 else None,
                             ours[n], theirs[n], is_guard=not DELAY.ms)


@dataclasses.dataclass
class System:
    """A task queue. The load programs know it as `client`, and `start` returns the address of its new servers."""
    title: str
    client: str
    start: Callable[[Servers], str]

    def measure(self, options: argparse.Namespace, program: Sequence[object], *arguments: object) -> Figures:
        with Servers(options) as servers:
            return load(*program, self.client, self.start(servers), *arguments)


def chronos(options: argparse.Namespace, nodes: int = NODES, tls: bool = False) -> System:
    return System("1 node" if nodes == 1 else f"{nodes} nodes", "chronos",
                  lambda servers: start_chronos(servers, options, nodes, tls))


def old_chronos(options: argparse.Namespace, nodes: int) -> System:
    """Returns a cluster of the program `--old`, with the TypeScript SDK of the checkout that contains it."""
    sdk = next(folder for parent in options.old.parents if (folder := parent / "sdk/typescript").is_dir())
    output_of(sdk / "build.sh")
    cluster = chronos(argparse.Namespace(binary=options.old, follower=options.follower), nodes)
    return System(f"{cluster.title}, old", f"chronos:{sdk}", cluster.start)


def on_redis(name: str, appendfsync: str) -> System:
    if DELAY.ms:  # With any other setting, no write would wait for the disk.
        appendfsync = "always"
    return System(f"{name}, {appendfsync}", name.lower(), lambda servers: start_redis(servers, appendfsync))


GRAPHILE = System("graphile-worker", "graphile", start_postgres)


def compare_sizes(what: str, peer: System, targets: dict[int, Optional[float]], options: argparse.Namespace,
                  rounds: int, prepare: Callable[[System], Callable[[], Figures]]) -> Iterator[Sample]:
    """Compares a peer with a cluster of each size in `targets`. `prepare` returns the measurement of a system."""
    clusters = [(chronos(options, nodes), target) for nodes, target in targets.items() if target or not options.targets]
    if options.old and peer is GRAPHILE:
        clusters += [(old_chronos(options, nodes), None) for nodes in targets]
    for theirs, *results in in_turns(rounds, [prepare(peer), *(prepare(cluster) for cluster, _ in clusters)]):
        for (cluster, target), ours in zip(clusters, results):
            yield Sample(f"{what}, {cluster.title}", peer.title, target, ours, theirs)


def compare_latency(options: argparse.Namespace, mode: str, peer: System,
                    targets: dict[int, Optional[float]]) -> Iterator[Sample]:
    """Keeps all systems running and gives them short blocks of work, so that a change in speed affects all alike."""
    stack = contextlib.ExitStack()

    def prepare(system: System) -> Callable[[], Figures]:
        address = system.start(stack.enter_context(Servers(options)))
        client = stack.enter_context(Client(*NODE_LOAD, system.client, address, mode))

        def block(jobs: int) -> Figures:
            with DELAY.reaching(system.title):
                figures = client.measure(jobs, max(PAUSE_MS, PAUSE_SYNCS * DELAY.ms))
            if figures["p50_us"] < DELAY.ms * 1000:
                fail(f"the delay has not reached {system.title}: a job took {figures['p50_us']:.0f} microseconds")
            return figures

        block(LATENCY_WARM_UP_JOBS * options.seconds)
        return functools.partial(block, BLOCK_JOBS[mode] * options.seconds)

    prepare_node()
    with stack:
        yield from compare_sizes(f"Submit to {mode}", peer, targets, options, options.rounds * BLOCKS_PER_ROUND,
                                 prepare)


def compare_graphile(options: argparse.Namespace) -> Iterator[Sample]:
    prepare_node()
    print(f"  {output_of(find_postgres(), '--version').strip()}", file=sys.stderr)
    targets = {3: 2.0, 1: None if DELAY.ms else 2.8}
    return compare_sizes("Produce and consume", GRAPHILE, targets, options, options.rounds, lambda system: (
        functools.partial(system.measure, options, NODE_LOAD, "default", NODE_JOBS * options.seconds)))


def compare_graphile_tls(options: argparse.Namespace) -> Iterator[Sample]:
    prepare_node()
    clusters = [chronos(options, nodes, tls=True) for nodes in (NODES, 1)]
    for theirs, *results in in_turns(options.rounds, [
            functools.partial(system.measure, options, NODE_LOAD, "default", NODE_JOBS * options.seconds)
            for system in (GRAPHILE, *clusters)]):
        for cluster, ours in zip(clusters, results):
            yield Sample(f"TLS and tokens, {cluster.title}", GRAPHILE.title, None, ours, theirs)


def compare_graphile_latency(options: argparse.Namespace) -> Iterator[Sample]:
    return compare_latency(options, "start", GRAPHILE, {3: 2.1, 1: None})


def compare_bullmq(options: argparse.Namespace) -> Iterator[Sample]:
    prepare_node()
    peer, jobs = on_redis("BullMQ", "everysec"), NODE_JOBS * options.seconds
    # Only Chronos gets the longer history, which would take BullMQ minutes and can only slow it down.
    loads = [("TypeScript, concurrency 256", 256, jobs // 4, 5), ("TypeScript, concurrency 4", 4, jobs // 4, 1),
             ("TypeScript, 256, after 1M", 256, HISTORY_JOBS, 5)]
    # With a delay, the other two would take minutes in each round.
    for what, concurrency, history, target in loads[:1] if DELAY.ms else loads:
        for ours, theirs in in_turns(options.rounds, [
                functools.partial(chronos(options).measure, options, NODE_LOAD, concurrency, jobs, history),
                functools.partial(peer.measure, options, NODE_LOAD, concurrency, jobs)]):
            yield Sample(what, peer.title, target, ours, theirs)


def compare_bullmq_latency(options: argparse.Namespace) -> Iterator[Sample]:
    return compare_latency(options, "result", on_redis("BullMQ", "always"), {3: 1.0, 1: 1.3})


def compare_bullmq_saves(options: argparse.Namespace) -> Iterator[Sample]:
    prepare_node()
    program = ("node", TASKS / "node_saves.mjs")
    return compare_sizes("Saves, 256 jobs", on_redis("BullMQ", "always"), {3: 1.0, 1: 1.0}, options, options.rounds,
                         lambda system: functools.partial(system.measure, options, program, 256, options.seconds))


def compare_batches(options: argparse.Namespace) -> Iterator[Sample]:
    def measure(mode: str) -> Figures:
        with Servers(options) as servers:
            address = start_redis(servers, "everysec") if mode == "bullmq" else start_chronos(servers, options)
            return load("node", TASKS / "node_batch.mjs", mode, address, BATCH_MEMBERS, options.seconds,
                        *(process.pid for process in servers.processes))

    prepare_node()
    for plain, batch, flow in in_turns(options.rounds, [
            functools.partial(measure, mode) for mode in ("plain", "batch", "bullmq")]):
        for what, peer, target, theirs in (("Members", "plain tasks", round(1 / MEMBER_COST_MAX, 3), plain),
                                           (f"Batch of {BATCH_MEMBERS:,}", "BullMQ flow", 3, flow)):
            yield Sample(what, peer, target, batch, theirs)
            yield Sample(f"{what}, per CPU s", peer, target, *({"per_s": 1e6 / f["cpu_us"]} for f in (batch, theirs)))


def compare_celery(options: argparse.Namespace) -> Iterator[Sample]:
    peer = on_redis("Celery", "everysec")
    for ours, theirs in in_turns(options.rounds, [
            functools.partial(system.measure, options, [TASKS / "python_load.py"], PROCESSES, jobs * options.seconds)
            for system, jobs in ((chronos(options), PYTHON_JOBS), (peer, CELERY_JOBS))]):
        yield Sample(f"Python, {PROCESSES} processes", peer.title, 15, ours, theirs)


# The first word of a name is its group in tests/bench/packages.txt.
COMPARISONS = {"graphile": compare_graphile, "graphile-tls": compare_graphile_tls,
               "graphile-latency": compare_graphile_latency, "bullmq": compare_bullmq,
               "bullmq-latency": compare_bullmq_latency, "bullmq-saves": compare_bullmq_saves,
               "batches": compare_batches, "restate": bench_restate.compare, "celery": compare_celery,
               "rabbitmq": compare_rabbitmq, "etcd": compare_etcd}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=lambda path: pathlib.Path(path).resolve(), help="build/release/chronos")
    parser.add_argument("--only", action="append", choices=COMPARISONS, help="run this comparison; can be repeated")
    parser.add_argument("--targets", action="store_true", help="run only the measurements that have a target")
    parser.add_argument("--follower", action="store_true", help="connect the SDKs to a follower, not to the leader")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="the number of rounds of each comparison")
    parser.add_argument("--seconds", type=int, default=4, help="the approximate duration of one measurement")
    parser.add_argument("--producers", type=int, default=1, metavar="N",
                        help="keep this many bulk submits of each Node.js producer outstanding")
    parser.add_argument("--worker-options", default="{}", metavar="JSON",
                        help="further options of the TypeScript worker")
    parser.add_argument("--old", type=lambda path: pathlib.Path(path).resolve(), metavar="PROGRAM",
                        help="also compare this program and the SDK of its checkout with graphile-worker")
    sync_delay.add_option(parser)
    parser.add_argument("--dir", default=".", help="keep the servers' data below this directory")
    parser.add_argument("--json", metavar="FILE", help="also write the results to this file")
    options = parser.parse_args()
    if min(options.rounds, options.seconds, options.producers) < 1:
        parser.error("--rounds, --seconds and --producers must be at least 1")
    os.environ.update(PRODUCERS=str(options.producers), WORKER_OPTIONS=options.worker_options)
    names = options.only or list(COMPARISONS)
    groups = {"bullmq" if name == "batches" else name.partition("-")[0] for name in names}
    subprocess.run([ROOT / "tools/packages.sh", *groups], check=True,
                   env={**os.environ, "CHRONOS_PACKAGES": "tests/bench/packages.txt"})
    DELAY.start(options.sync_delay)
    return run_comparisons({name: functools.partial(COMPARISONS[name], options) for name in names}, options.json)


if __name__ == "__main__":
    sys.exit(main())
