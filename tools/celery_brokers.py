#!/usr/bin/python3
"""Compares the same Celery application on Chronos, on Redis and on a RabbitMQ quorum queue.

Celery supports quorum queues from 5.5 on, which Debian 12 lacks, so all programs come from one conda environment:

    micromamba create -y -p build/brokers -c conda-forge celery redis-py redis-server rabbitmq-server
    tools/celery_brokers.py build/release/chronos build/brokers

The comparisons are:

    brokers    the rates of running and sending on the three brokers; only this one needs RabbitMQ
    fsync      the rate of sending, compared with Redis with `appendfsync always`
    monitor    the rate of running on Chronos with a monitor, and without one, compared with a worker without events

docs/benchmarks.md describes the method."""
import argparse
import functools
import os
import pathlib
import sys
from collections.abc import Iterator

import sync_delay
from bench_ratios import ROUNDS, Figures, Sample, in_turns, run_comparisons
from bench_servers import Servers, TASKS, load, start_chronos, start_rabbitmq, start_redis
from sync_delay import DELAY


def measure(options: argparse.Namespace, runs: list[tuple[str, str]]) -> Iterator[list[Figures]]:
    """Yields the figures of each round, for each pair of a broker's URL and a mode of celery_load.py."""
    return in_turns(options.rounds, [
        functools.partial(load, options.prefix / "bin/python", TASKS / "celery_load.py", url, mode,
                    options.processes, options.tasks) for url, mode in runs])


def compare_brokers(options: argparse.Namespace, chronos: str) -> Iterator[Sample]:
    with Servers(options) as redis, Servers(options) as rabbitmq:
        urls = (chronos, f"redis://{start_redis(redis, 'always' if DELAY.ms else 'everysec')}",
                f"amqp://{start_rabbitmq(rabbitmq, f'{options.prefix}/lib/rabbitmq/sbin')}")
        for mode in "early", "late":
            for ours, *others in measure(options, [(url, mode) for url in urls]):
                for peer, target, theirs in zip(("Redis", "RabbitMQ"), (0.8, 1.0), others):
                    for what, key in (f"Run, {mode} acknowledgement", "run_per_s"), ("Send", "send_per_s"):
                        yield Sample(what, peer, None if what == "Send" else target, {"per_s": ours[key]},
                                     {"per_s": theirs[key]})


def compare_fsync(options: argparse.Namespace, chronos: str) -> Iterator[Sample]:
    with Servers(options) as redis:
        urls = chronos, f"redis://{start_redis(redis, 'always')}"
        for figures in measure(options, [(url, "send") for url in urls]):
            yield Sample("Send", "Redis, always", None, *({"per_s": side["send_per_s"]} for side in figures))


def compare_monitor(options: argparse.Namespace, chronos: str) -> Iterator[Sample]:
    for plain, *others in measure(options, [(chronos, mode) for mode in ("early", "unmonitored", "monitored")]):
        for what, target, ours in zip(("Run, without a monitor", "Run, with a monitor"), (None, 0.85), others):
            yield Sample(what, "no events", target, {"per_s": ours["run_per_s"]}, {"per_s": plain["run_per_s"]})


COMPARISONS = {"brokers": compare_brokers, "fsync": compare_fsync, "monitor": compare_monitor}


def compare(name: str, options: argparse.Namespace) -> Iterator[Sample]:
    with Servers(options) as servers:
        url = f"chronos_tasks.celery.Transport+http://{start_chronos(servers, options)}?{options.query}"
        yield from COMPARISONS[name](options, url)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=lambda path: pathlib.Path(path).resolve(), help="build/release/chronos")
    parser.add_argument("prefix", type=lambda path: pathlib.Path(path).resolve(), help="the conda environment")
    parser.add_argument("--only", action="append", choices=COMPARISONS, help="run only these comparisons")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="the number of rounds")
    parser.add_argument("--tasks", type=int, default=4000, help="the number of tasks in one measurement")
    parser.add_argument("--processes", type=int, default=4, help="the concurrency of the worker")
    parser.add_argument("--query", default="", help="the options in the broker URL of Chronos")
    sync_delay.add_option(parser)
    parser.add_argument("--dir", default=".", help="keep the servers' data below this directory")
    parser.add_argument("--json", metavar="FILE", help="also write the results to this file")
    options = parser.parse_args(namespace=argparse.Namespace(follower=False))
    os.environ["PATH"] = f"{options.prefix}/bin:{os.environ['PATH']}"
    DELAY.start(options.sync_delay)
    return run_comparisons({name: functools.partial(compare, name, options)
                            for name in options.only or COMPARISONS}, options.json)


if __name__ == "__main__":
    sys.exit(main())
