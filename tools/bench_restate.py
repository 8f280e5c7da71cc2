"""Compares tasks that have stages or children with Restate, one node against one node, for tools/peers.py.

Restate's telemetry is turned off. In addition, both systems run in a network namespace that has only loopback.
compare() starts this file in that namespace, and reads one sample from each line of its output."""
import argparse
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import signal
import subprocess
import sys
from collections.abc import Iterator

from bench_ratios import Sample, in_turns
from bench_servers import TASKS, Client, Servers, clean_environment, fail, free_ports, prepare_node, start_chronos
from sync_delay import DELAY

PROGRAM = ("node", TASKS / "node_stages.mjs")
CALLERS = 256
TARGET = 3.0
BLOCKS_PER_ROUND = 2
# Each load is a title, a task, its number of stages or children, and its target.
LOADS = (("No stage", "plain", 0, None), ("3 stages", "stages", 3, TARGET), ("10 stages", "stages", 10, TARGET),
         ("100 children", "parent", 100, None))


def start_restate(servers: Servers) -> str:
    """Starts a server with the default settings. Returns the ports of its ingress, its admin API and the service."""
    ingress, admin, node, service = free_ports(4)
    settings = servers.directory / "restate.toml"
    settings.write_text(f'disable-telemetry = true\nbind-ip = "127.0.0.1"\nbind-port = {node}\n'
                        f'advertised-host = "127.0.0.1"\n[admin]\nbind-address = "127.0.0.1:{admin}"\n'
                        f'[ingress]\nbind-address = "127.0.0.1:{ingress}"\n', encoding="utf-8")
    [server] = TASKS.glob("node_modules/@restatedev/restate-server-linux-*/bin/restate-server")
    servers.start("restate", [server, "--config-file", settings, "--base-dir", servers.directory / "data"],
                  env={"DO_NOT_TRACK": "1"})
    return f"{ingress},{admin},{service}"


def measure(options: argparse.Namespace) -> Iterator[Sample]:
    """Keeps both systems running, each with a worker process and a caller process, and lets them take turns."""
    with contextlib.ExitStack() as stack:
        clients = []
        for system in ("chronos", "restate"):
            servers = stack.enter_context(Servers(options))
            address = start_chronos(servers, options, nodes=1) if system == "chronos" else start_restate(servers)
            servers.start("worker", [*PROGRAM, system, address, "worker"],
                          env={**clean_environment(), "RESTATE_LOGGING": "ERROR"})
            servers.wait_for_log("worker", "the worker is ready")
            clients.append(stack.enter_context(Client(*PROGRAM, system, address, "caller")))
            clients[-1].measure("stages", 3, CALLERS, 500 * options.seconds)
        for what, task, parts, target in LOADS:
            if options.targets and not target:
                continue
            # A parent waits for its children, so more parents than the worker has slots would wait forever.
            for callers in (1,) if task == "parent" else (1, CALLERS):
                rounds, ms = (options.rounds * BLOCKS_PER_ROUND, 50) if callers == 1 else (options.rounds, 250)
                blocks = [functools.partial(client.measure, task, parts, callers, ms * options.seconds)
                          for client in clients]
                for block in blocks:  # The first block of a load is its warm-up.
                    block()
                for ours, theirs in in_turns(rounds, blocks):
                    yield Sample(f"{what}, {'1 caller' if callers == 1 else f'{callers} callers'}", "Restate", target,
                                 ours, theirs)


def compare(options: argparse.Namespace) -> Iterator[Sample]:
    prepare_node(with_restate=True)
    command = ["unshare", "--net", *(["--map-root-user"] if os.getuid() else []),
               sys.executable, __file__, json.dumps(vars(options), default=str)]
    with DELAY.reaching("Restate"), subprocess.Popen(command, stdout=subprocess.PIPE) as child:
        assert child.stdout
        try:
            yield from (Sample(**json.loads(line)) for line in child.stdout)
        except BaseException:
            child.send_signal(signal.SIGINT)  # It then stops its servers.
            raise
    if child.returncode != 0:
        fail("the comparison with Restate has failed; it needs root or user namespaces")


def main() -> None:
    if len(pathlib.Path("/proc/net/route").read_text("ascii").splitlines()) > 1:
        fail("this network namespace has a route to other hosts; run tools/peers.py --only restate")
    subprocess.run(["/bin/ip", "link", "set", "lo", "up"], check=True)
    for sample in measure(argparse.Namespace(**json.loads(sys.argv[1]))):
        print(json.dumps(dataclasses.asdict(sample)), flush=True)


if __name__ == "__main__":
    main()
