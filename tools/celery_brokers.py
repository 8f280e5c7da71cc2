#!/usr/bin/python3
"""Compares the same Celery application on Chronos, on Redis and on a RabbitMQ quorum queue.

Celery supports quorum queues from 5.5 on, which Debian 12 lacks, so all programs come from one conda environment:

    micromamba create -y -p build/brokers -c conda-forge celery redis-py redis-server rabbitmq-server
    tools/celery_brokers.py build/release/chronos build/brokers

docs/benchmarks.md describes the method."""
import argparse
import collections
import functools
import os
import pathlib

import peers

MODES = "early", "late"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=lambda path: pathlib.Path(path).resolve(), help="build/release/chronos")
    parser.add_argument("prefix", type=lambda path: pathlib.Path(path).resolve(), help="the conda environment")
    parser.add_argument("--rounds", type=int, default=3, help="the number of rounds")
    parser.add_argument("--tasks", type=int, default=4000, help="the number of tasks in one measurement")
    parser.add_argument("--processes", type=int, default=4, help="the concurrency of the worker")
    parser.add_argument("--dir", default=".", help="keep the servers' data below this directory")
    options = parser.parse_args(namespace=argparse.Namespace(follower=False))
    os.environ["PATH"] = f"{options.prefix}/bin:{os.environ['PATH']}"
    samples = collections.defaultdict(list)
    with peers.Servers(options) as chronos, peers.Servers(options) as redis, peers.Servers(options) as rabbitmq:
        urls = (f"chronos_tasks.celery.Transport+http://{peers.start_chronos(chronos, options)}",
                f"redis://{peers.start_redis(redis, 'everysec')}",
                f"amqp://{peers.start_rabbitmq(rabbitmq, f'{options.prefix}/lib/rabbitmq/sbin')}")
        for mode in MODES:
            for ours, *others in peers.in_turns(options.rounds, [
                    functools.partial(peers.load, options.prefix / "bin/python", peers.TASKS / "celery_load.py", url,
                                      mode, options.processes, options.tasks) for url in urls]):
                for peer, target, theirs in zip(("Redis", "RabbitMQ"), (0.8, 1.0), others):
                    for what, key in (f"Run, {mode} acknowledgement", "run_per_s"), ("Send", "send_per_s"):
                        samples[what, peer].append(peers.Sample(what, peer, None if what == "Send" else target,
                                                                {"per_s": ours[key]}, {"per_s": theirs[key]}))
    peers.print_table([peers.summarize(samples[key]) for key in sorted(samples)])


if __name__ == "__main__":
    main()
