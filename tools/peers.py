#!/usr/bin/python3
"""Compares Chronos with other systems, under the same load and on the same disk. `make bench PEERS=1` runs it.

    etcd      job submissions, compared with etcd's Put
    rabbitmq  the life of a no-op job, compared with publish, deliver and acknowledge in a quorum queue
    bullmq    the TypeScript SDK, compared with BullMQ on Redis
    batches   a batch with a callback, compared with plain tasks and with a BullMQ flow
    celery    the Python SDK, compared with Celery on Redis

Each round measures Chronos and then the other system, and the table shows the medians of the rounds. A ratio above 1
favors Chronos. Missing Debian and npm packages are installed, but their services are not used. docs/benchmarks.md
describes the method."""
import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from typing import Any, Callable, Iterator, NoReturn, Optional

ROOT = pathlib.Path(__file__).resolve().parent.parent
TASKS = ROOT / "tests/bench/tasks"
OUTSTANDING = (1, 16, 64, 256)
VALUE_BYTES = 128
START_S = 120
RUN_S = 600
NODES = 3
PROCESSES = 2
# These numbers of jobs are multiplied by --seconds.
NODE_JOBS, LATENCY_JOBS, PYTHON_JOBS, CELERY_JOBS = 10_000, 500, 10_000, 1000
HISTORY_JOBS = 1_000_000
BATCH_MEMBERS = 10_000
MEMBER_COST_MAX = 1.2

Figures = dict[str, float]


@dataclasses.dataclass
class Sample:
    """One round of one comparison. If the figures have no `per_s`, the ratio compares the latency."""
    what: str
    peer: str
    target: Optional[float]
    ours: Figures
    theirs: Figures


def fail(what: str) -> NoReturn:
    raise SystemExit(f"peers: {what}")


def free_ports(count: int) -> list[int]:
    """Returns distinct ports that were free a moment ago."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for s in sockets:
            s.bind(("127.0.0.1", 0))
        ports = [int(s.getsockname()[1]) for s in sockets]
    return ports


def wait_for(what: str, condition: Callable[[], object]) -> None:
    end = time.monotonic() + START_S
    while not condition():
        if time.monotonic() > end:
            fail(f"{what} is not ready after {START_S} s")
        time.sleep(0.1)


def clean_environment() -> dict[str, str]:
    """Returns the environment without the user's CHRONOS_* settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("CHRONOS_")}


def status_of(addresses: str) -> dict[str, Any]:
    """Returns the status of the cluster from the first of the addresses."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{addresses.split(',')[0]}/v1/cluster") as response:
        return dict(json.load(response))


def resident_mib(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/statm").read_text("ascii").split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


def output_of(*command: object) -> str:
    """Runs a command, and returns its standard output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, env=clean_environment(), capture_output=True, text=True, timeout=RUN_S,
                          check=False)
    if done.returncode != 0:
        fail(f"{' '.join(words)} failed: {(done.stdout + done.stderr).strip()}")
    return done.stdout


def load(*command: object) -> Figures:
    return dict(json.loads(output_of(*command)))


class Servers:
    """Runs processes in a new directory. Leaving the context kills them and removes the directory."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="peers-", dir=options.dir)).resolve()
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self, name: str, command: list[object], **more: Any) -> None:
        with open(self.directory / f"{name}.log", "wb") as log:
            self.processes.append(subprocess.Popen([str(word) for word in command], stdout=log, stderr=log,
                                                   stdin=subprocess.DEVNULL, start_new_session=True, **more))

    def __enter__(self) -> "Servers":
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)


def start_chronos(servers: Servers, options: argparse.Namespace) -> str:
    """Starts nodes with the default settings, and returns their addresses. Clients use the first one."""
    ports = free_ports(2 * NODES)
    clients, peers = ([f"127.0.0.1:{port}" for port in part] for part in (ports[:NODES], ports[NODES:]))
    members = [f"--member={i + 1}={peers[i]},{clients[i]}" for i in range(NODES)]
    for i in range(NODES):
        servers.start(f"n{i}", [options.binary, "server", "--bootstrap", f"--node.id={i + 1}", "--worker.enabled=false",
                                f"--node.data_dir={servers.directory}/n{i}", *members], env={})

    def leader() -> int:
        with contextlib.suppress(OSError):
            status = status_of(clients[0])
            is_ready = status["feature_level"] > 1 and not status.get("feature_level_pending")
            return int(status["leader_id"]) if is_ready else 0
        return 0

    wait_for("Chronos", leader)
    first = (leader() - 1 + options.follower) % NODES
    return ",".join(clients[first:] + clients[:first])


def start_redis(servers: Servers, appendfsync: str) -> str:
    port = free_ports(1)[0]
    # Redis is one program, which selects its function by the name that it is given.
    servers.start("redis", ["redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", servers.directory,
                            "--save", "", "--appendonly", "yes", "--appendfsync", appendfsync],
                  executable="redis-check-rdb")
    wait_for("Redis", lambda: b"Ready to accept" in (servers.directory / "redis.log").read_bytes())
    return f"127.0.0.1:{port}"


def start_etcd(servers: Servers) -> Callable[[], str]:
    """Returns a function that finds the address of the leader."""
    ports = free_ports(2 * NODES)
    clients = [f"127.0.0.1:{port}" for port in ports[:NODES]]
    peers = [f"http://127.0.0.1:{port}" for port in ports[NODES:]]
    members = ",".join(f"n{i}={url}" for i, url in enumerate(peers))
    for i in range(NODES):
        client = f"http://{clients[i]}"
        servers.start(f"n{i}", ["etcd", "--name", f"n{i}", "--data-dir", servers.directory / f"n{i}",
                                "--listen-client-urls", client, "--advertise-client-urls", client,
                                "--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i],
                                "--initial-cluster", members, "--log-level", "error"])

    def leader() -> str:
        done = subprocess.run(["etcdctl", "--endpoints", ",".join(clients), "endpoint", "status", "-w", "json"],
                              env={**os.environ, "ETCDCTL_API": "3"}, capture_output=True, text=True, check=False)
        return next((str(node["Endpoint"]) for node in (json.loads(done.stdout) if done.returncode == 0 else [])
                     if node["Status"]["leader"] == node["Status"]["header"]["member_id"]), "")

    wait_for("etcd", leader)
    return leader


def start_rabbitmq(servers: Servers) -> str:
    """Starts nodes that do not use /var/lib/rabbitmq, and returns the address of the first one."""
    directory, ports = servers.directory, free_ports(2 * NODES + 1)
    (directory / ".erlang.cookie").write_text("peers")
    os.chmod(directory / ".erlang.cookie", 0o400)
    env = {**os.environ, "HOME": str(directory), "RABBITMQ_ENABLED_PLUGINS_FILE": "/dev/null",
           "RABBITMQ_CONF_ENV_FILE": "/dev/null", "RABBITMQ_CONFIG_FILE": str(directory / "none"),
           "ERL_EPMD_PORT": str(ports[-1]), "ERL_EPMD_ADDRESS": "127.0.0.1",
           "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}"}

    def control(name: str, *words: str) -> bool:
        return subprocess.run(["/usr/lib/rabbitmq/bin/rabbitmqctl", "-n", name, *words], env=env, capture_output=True,
                              check=False).returncode == 0

    # Otherwise Erlang would start this name server on all addresses, and leave it running.
    servers.start("epmd", ["epmd"], env=env)
    names = [f"peers{os.getpid()}n{i}@localhost" for i in range(NODES)]
    for i, name in enumerate(names):
        servers.start(f"n{i}", ["/usr/lib/rabbitmq/bin/rabbitmq-server"], env={
            **env, "RABBITMQ_NODENAME": name, "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": str(ports[i]), "RABBITMQ_DIST_PORT": str(ports[NODES + i]),
            "RABBITMQ_MNESIA_BASE": str(directory / "data"), "RABBITMQ_LOG_BASE": str(directory / "log")})
    wait_for("RabbitMQ", lambda: all(control(name, "await_startup") for name in names))
    for name in names[1:]:
        for words in (["stop_app"], ["join_cluster", names[0]], ["start_app"]):
            if not control(name, *words):
                fail(f"rabbitmqctl -n {name} {' '.join(words)} failed")
    return f"127.0.0.1:{ports[0]}"


def chronos_bench(options: argparse.Namespace, name: str) -> dict[int, Figures]:
    """Runs a benchmark of `chronos bench`, and returns its figures by the number of outstanding calls."""
    with Servers(options) as scratch:
        file = scratch.directory / "chronos.json"
        output_of(options.binary, "bench", name, "--concurrency", ",".join(map(str, OUTSTANDING)), "--payload",
                  f"{VALUE_BYTES}B", "--duration", f"{options.seconds}s", "--dir", scratch.directory, "--json", file)
        return {r["concurrency"]: {"per_s": r["ops_s"], "p50_us": r["p50_us"], "p99_us": r["p99_us"],
                                   "floor_us": r["floor_p50_us"]}
                for r in json.loads(file.read_text(encoding="utf-8")) if r["name"] == name}


def build_peer_load(options: argparse.Namespace) -> pathlib.Path:
    build = pathlib.Path(options.binary).parent
    output_of("cmake", build)
    output_of("cmake", "--build", build, "--target", "peer_load")
    return build / "tests/peer_load"


def compare_etcd(options: argparse.Namespace) -> Iterator[Sample]:
    program = build_peer_load(options)
    with Servers(options) as servers:
        leader = start_etcd(servers)
        for _ in range(options.rounds):
            ours = chronos_bench(options, "submit")
            for n in (256,) if options.targets else OUTSTANDING:
                yield Sample(f"Submit, {n} outstanding", "etcd", 6 if n == 256 else None, ours[n],
                             load(program, "etcd", leader(), n, options.seconds))


def compare_rabbitmq(options: argparse.Namespace) -> Iterator[Sample]:
    program = build_peer_load(options)
    with Servers(options) as servers:
        address = start_rabbitmq(servers)
        for _ in range(options.rounds):
            ours = chronos_bench(options, "e2e_noop")
            for n in (256,) if options.targets else (1, 256):
                yield Sample(f"No-op job, {n} outstanding", "RabbitMQ", 3 if n == 256 else None, ours[n],
                             load(program, "rabbitmq", address, n, options.seconds))


def with_chronos(options: argparse.Namespace, program: list[object], *arguments: object) -> Figures:
    with Servers(options) as servers:
        return load(*program, "chronos", start_chronos(servers, options), *arguments)


def with_redis(options: argparse.Namespace, appendfsync: str, program: list[object], *arguments: object) -> Figures:
    with Servers(options) as servers:
        return load(*program, start_redis(servers, appendfsync), *arguments)


def prepare_node() -> None:
    output_of(ROOT / "sdk/typescript/build.sh")
    output_of("npm", "ci", "--prefix", TASKS, "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")


def compare_bullmq(options: argparse.Namespace) -> Iterator[Sample]:
    prepare_node()
    program: list[object] = ["node", TASKS / "node_load.mjs"]
    for _ in range(options.rounds):
        for what, mode, jobs, appendfsync, target in (("TypeScript, concurrency 256", 256, NODE_JOBS, "everysec", 5),
                                                      ("TypeScript, concurrency 4", 4, NODE_JOBS, "everysec", 1),
                                                      ("Submit to result", "latency", LATENCY_JOBS, "always", 1.2)):
            yield Sample(what, f"BullMQ, {appendfsync}", target,
                         with_chronos(options, program, mode, jobs * options.seconds),
                         with_redis(options, appendfsync, [*program, "bullmq"], mode, jobs * options.seconds))
    # Only Chronos gets the longer history, which would take BullMQ minutes and can only slow it down.
    for _ in range(options.rounds):
        jobs = NODE_JOBS * options.seconds
        yield Sample("TypeScript, 256, after 1M", "BullMQ, everysec", 5,
                     with_chronos(options, program, 256, jobs, HISTORY_JOBS),
                     with_redis(options, "everysec", [*program, "bullmq"], 256, jobs))


def compare_batches(options: argparse.Namespace) -> Iterator[Sample]:
    def measure(mode: str) -> Figures:
        with Servers(options) as servers:
            address = start_redis(servers, "everysec") if mode == "bullmq" else start_chronos(servers, options)
            return load("node", TASKS / "node_batch.mjs", mode, address, BATCH_MEMBERS, options.seconds,
                        *(process.pid for process in servers.processes))

    prepare_node()
    for _ in range(options.rounds):
        plain, batch, flow = map(measure, ("plain", "batch", "bullmq"))
        for what, peer, target, theirs in (("Members", "plain tasks", round(1 / MEMBER_COST_MAX, 3), plain),
                                           (f"Batch of {BATCH_MEMBERS:,}", "BullMQ flow", 3, flow)):
            yield Sample(what, peer, target, batch, theirs)
            yield Sample(f"{what}, per CPU s", peer, target, *({"per_s": 1e6 / f["cpu_us"]} for f in (batch, theirs)))


def compare_celery(options: argparse.Namespace) -> Iterator[Sample]:
    program: list[object] = [TASKS / "python_load.py"]
    for _ in range(options.rounds):
        yield Sample(f"Python, {PROCESSES} processes", "Celery, everysec", 5,
                     with_chronos(options, program, PROCESSES, PYTHON_JOBS * options.seconds),
                     with_redis(options, "everysec", [*program, "celery"], PROCESSES, CELERY_JOBS * options.seconds))


COMPARISONS = {"bullmq": compare_bullmq, "batches": compare_batches, "celery": compare_celery,
               "rabbitmq": compare_rabbitmq, "etcd": compare_etcd}


def ratio(ours: Figures, theirs: Figures) -> float:
    return ours["per_s"] / theirs["per_s"] if "per_s" in ours else theirs["p50_us"] / ours["p50_us"]


def summarize(rounds: list[Sample]) -> dict[str, Any]:
    """Returns the medians of the rounds of one comparison."""
    ours, theirs = ({key: statistics.median(figures[key] for figures in side) for key in side[0]}
                    for side in ([r.ours for r in rounds], [r.theirs for r in rounds]))
    return {**vars(rounds[0]), "ours": ours, "theirs": theirs, "ratio": ratio(ours, theirs),
            "round_ratios": [ratio(r.ours, r.theirs) for r in rounds]}


def print_table(rows: list[dict[str, Any]]) -> None:
    def cells(figures: Figures) -> str:
        rate = f"{figures['per_s']:,.0f}" if "per_s" in figures else ""
        latency = f"{figures['p50_us'] / 1e3:.2f} ms" if "p50_us" in figures else ""
        return f"{rate:>8}{latency:>10}"

    print(f"{'CHRONOS':28}{'PER S':>8}{'P50':>10}  {'COMPARED WITH':17}{'PER S':>8}{'P50':>10}{'RATIO':>7}"
          f"  {'RANGE':12}TARGET")
    for row in rows:
        spread = f"{min(row['round_ratios']):.2f}-{max(row['round_ratios']):.2f}"
        target = f"{row['target']}, {'met' if row['ratio'] >= row['target'] else 'missed'}" if row["target"] else ""
        print(f"{row['what']:28}{cells(row['ours'])}  {row['peer']:17}{cells(row['theirs'])}{row['ratio']:7.2f}"
              f"  {spread:12}{target}".rstrip())
    if floors := [row["ours"]["floor_us"] for row in rows if row["ours"].get("floor_us")]:
        print(f"Latency of fdatasync with three concurrent processes: {statistics.median(floors) / 1e3:.2f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=lambda path: pathlib.Path(path).resolve(), help="build/release/chronos")
    parser.add_argument("--only", action="append", choices=COMPARISONS, help="run this comparison; can be repeated")
    parser.add_argument("--targets", action="store_true", help="run only the measurements that have a target")
    parser.add_argument("--follower", action="store_true", help="connect the SDKs to a follower, not to the leader")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=4, help="the approximate duration of one measurement")
    parser.add_argument("--dir", default=".", help="keep the servers' data below this directory")
    parser.add_argument("--json", metavar="FILE", help="also write the results to this file")
    options = parser.parse_args()
    names = options.only or list(COMPARISONS)
    subprocess.run([ROOT / "tools/packages.sh", *("bullmq" if name == "batches" else name for name in names)],
                   check=True, env={**os.environ, "CHRONOS_PACKAGES": "tests/bench/packages.txt"})
    samples: dict[str, list[Sample]] = {}
    for name in names:
        print(f"Comparing with {name}...", file=sys.stderr)
        for sample in COMPARISONS[name](options):
            samples.setdefault(sample.what, []).append(sample)
            print(f"  {sample.what}: {ratio(sample.ours, sample.theirs):.2f}", file=sys.stderr)
    rows = [summarize(rounds) for rounds in samples.values()]
    print_table(rows)
    if options.json:
        pathlib.Path(options.json).write_text(json.dumps(rows, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
