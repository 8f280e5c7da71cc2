#!/usr/bin/python3
"""Compares Chronos with other systems, under the same load and on the same disk. `make bench PEERS=1` runs it.

    graphile          the throughput of the TypeScript SDK, compared with graphile-worker on PostgreSQL
    graphile-tls      the same, but Chronos uses TLS and tokens
    graphile-latency  the time from a submit to the start of its handler, compared with graphile-worker
    bullmq            the throughput of the TypeScript SDK, compared with BullMQ on Redis
    bullmq-latency    the time from a submit to its result, compared with BullMQ
    bullmq-saves      the saves of checkpoints by 256 concurrent jobs, compared with BullMQ's updateData()
    batches           a batch with a callback, compared with plain tasks and with a BullMQ flow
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
import math
import os
import pathlib
import select
import shutil
import signal
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.parse
import urllib.request
from typing import Any, Callable, Iterator, NoReturn, Optional, Sequence, TypeVar

import sync_delay
from sync_delay import DELAY

ROOT = pathlib.Path(__file__).resolve().parent.parent
TASKS = ROOT / "tests/bench/tasks"
NODE_LOAD = ("node", TASKS / "node_load.mjs")
OUTSTANDING = (1, 16, 64, 256)
VALUE_BYTES = 128
START_S = 120
RUN_S = 600
NODES = 3
ROUNDS = 9
CONFIDENCE = 0.95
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
# These settings suit a dedicated server with a solid-state disk. Every commit is synced, as it is by default.
POSTGRES_SETTINGS = ("shared_buffers=512MB", "max_wal_size=4GB", "random_page_cost=1.1", "jit=off", "listen_addresses=")

Figures = dict[str, float]
T = TypeVar("T")


@dataclasses.dataclass
class Sample:
    """One round or block of one comparison. If the figures have no `per_s`, the ratio compares the latency."""
    what: str
    peer: str
    target: Optional[float]
    ours: Figures
    theirs: Figures
    is_guard: bool = dataclasses.field(default=False, kw_only=True)  # If true, a missed target fails the run.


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


def status_of(addresses: str, credentials: Optional[pathlib.Path] = None) -> dict[str, Any]:
    """Returns the status of the cluster from the first of the addresses."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    if credentials:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(
            context=ssl.create_default_context(cafile=credentials / "ca.crt")))
        opener.addheaders = [("Authorization", f"Bearer {(credentials / 'admin-token').read_text('ascii').strip()}")]
    with opener.open(f"{'https' if credentials else 'http'}://{addresses.split(',')[0]}/v1/cluster") as response:
        return dict(json.load(response))


def resident_mib(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/statm").read_text("ascii").split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


def output_of(*command: object, **more: Any) -> str:
    """Runs a command, and returns its standard output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, env=clean_environment(), capture_output=True, text=True, timeout=RUN_S,
                          check=False, **more)
    if done.returncode != 0:
        fail(f"{' '.join(words)} failed: {(done.stdout + done.stderr).strip()}")
    return str(done.stdout)


def load(*command: object) -> Figures:
    with DELAY.reaching(" ".join(map(str, command))):
        return dict(json.loads(output_of(*command)))


class Servers:
    """Runs processes in a new directory. Leaving the context kills them and removes the directory."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="peers-", dir=options.dir)).resolve()
        self.processes: list[subprocess.Popen[bytes]] = []
        self.on_exit = contextlib.ExitStack()  # It is closed before the processes are killed.

    def start(self, name: str, command: list[object], **more: Any) -> None:
        with open(self.directory / f"{name}.log", "wb") as log:
            self.processes.append(subprocess.Popen([str(word) for word in command], stdout=log, stderr=log,
                                                   stdin=subprocess.DEVNULL, start_new_session=True, **more))

    def wait_for_log(self, name: str, text: str) -> None:
        """Waits until the process that was started last has logged the text."""
        def is_logged() -> bool:
            log = (self.directory / f"{name}.log").read_text("utf-8", "replace")
            if self.processes[-1].poll() is not None:
                fail(f"{name} has exited: {log.strip()}")
            return text in log

        wait_for(name, is_logged)

    def __enter__(self) -> "Servers":
        return self

    def __exit__(self, *_: object) -> None:
        self.on_exit.close()
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)


def start_chronos(servers: Servers, options: argparse.Namespace, nodes: int = NODES, tls: bool = False) -> str:
    """Starts nodes with the default settings, and returns their addresses. Clients use the first one.

    With `tls`, the nodes require TLS and tokens, and the result ends with "@" and the directory of the credentials."""
    credentials, security = servers.directory / "credentials" if tls else None, []
    if credentials:
        output_of(options.binary, "credentials", credentials)
        security = [f"--tls.ca_dir={credentials}", f"--security.admin_token_file={credentials}/admin-token",
                    f"--security.worker_token_file={credentials}/worker-token"]
    ports = free_ports(2 * nodes)
    clients, peers = ([f"127.0.0.1:{port}" for port in part] for part in (ports[:nodes], ports[nodes:]))
    members = [f"--member={i + 1}={peers[i]},{clients[i]}" for i in range(nodes)]
    for i in range(nodes):
        servers.start(f"n{i}", [options.binary, "server", "--bootstrap", f"--node.id={i + 1}", "--worker.enabled=false",
                                f"--node.data_dir={servers.directory}/n{i}", *members, *security], env={})

    def leader() -> int:
        with contextlib.suppress(OSError):
            status = status_of(clients[0], credentials)
            is_ready = status["feature_level"] > 1 and not status.get("feature_level_pending")
            return int(status["leader_id"]) if is_ready else 0
        return 0

    wait_for("Chronos", leader)
    first = (leader() - 1 + options.follower) % nodes
    return ",".join(clients[first:] + clients[:first]) + (f"@{credentials}" if tls else "")


def start_redis(servers: Servers, appendfsync: str) -> str:
    port = free_ports(1)[0]
    # Redis is one program, which selects its function by the name that it is given.
    servers.start("redis", ["redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", servers.directory,
                            "--save", "", "--appendonly", "yes", "--appendfsync", appendfsync],
                  executable="redis-check-rdb")
    servers.wait_for_log("redis", "Ready to accept")
    return f"127.0.0.1:{port}"


def find_postgres() -> pathlib.Path:
    """Returns the server in PATH, or else the one that tools/packages.sh has unpacked."""
    unpacked = pathlib.Path("/usr/local/lib/chronos-test-postgresql").glob("usr/lib/postgresql/*/bin/postgres")
    if not (server := shutil.which("postgres") or max(unpacked, default=None)):
        fail("PostgreSQL is missing; install it, and add the directory of `postgres` to PATH")
    return pathlib.Path(server).resolve()


def start_postgres(servers: Servers) -> str:
    """Starts a server that listens only on a Unix socket, and returns its connection string."""
    server, directory = find_postgres(), servers.directory
    account: dict[str, Any] = {"cwd": directory}
    if os.getuid() == 0:  # PostgreSQL refuses to run as root.
        account["user"] = "nobody"
        shutil.chown(directory, "nobody")
        if subprocess.run(["test", "-w", directory], check=False, user="nobody").returncode != 0:
            fail(f"PostgreSQL runs as the user nobody, who cannot reach {directory}; select another --dir")
    output_of(server.with_name("initdb"), "--pgdata", directory / "data", "--username", "bench", "--auth", "trust",
              "--no-locale", "--encoding", "UTF8", "--no-sync", **account)
    output_of("sync", "--file-system", directory)  # Otherwise the kernel would write these files during a measurement.
    servers.start("postgres", [server, "-D", directory / "data", "-p", 5432, "-k", directory,
                               *(f"--{setting}" for setting in POSTGRES_SETTINGS)], **account)
    servers.wait_for_log("postgres", "ready to accept connections")
    servers.on_exit.callback(stop_postgres, servers.processes[-1])
    return f"postgres://bench@localhost:5432/postgres?host={urllib.parse.quote(str(directory))}"


def stop_postgres(server: "subprocess.Popen[bytes]") -> None:
    """Requests an immediate shutdown. A kill would leave the server's shared memory behind."""
    server.send_signal(signal.SIGQUIT)
    server.wait(START_S)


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


def start_rabbitmq(servers: Servers, programs: str = "/usr/lib/rabbitmq/bin") -> str:
    """Starts nodes that do not use /var/lib/rabbitmq, and returns the address of the first one."""
    directory, ports = servers.directory, free_ports(2 * NODES + 1)
    (directory / ".erlang.cookie").write_text("peers")
    os.chmod(directory / ".erlang.cookie", 0o400)
    env = {**os.environ, "HOME": str(directory), "RABBITMQ_ENABLED_PLUGINS_FILE": "/dev/null",
           "RABBITMQ_CONF_ENV_FILE": "/dev/null", "RABBITMQ_CONFIG_FILE": str(directory / "none"),
           "ERL_EPMD_PORT": str(ports[-1]), "ERL_EPMD_ADDRESS": "127.0.0.1",
           "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}"}

    def control(name: str, *words: str) -> bool:
        return subprocess.run([f"{programs}/rabbitmqctl", "-n", name, *words], env=env, capture_output=True,
                              check=False).returncode == 0

    # Otherwise Erlang would start this name server on all addresses, and leave it running.
    servers.start("epmd", ["epmd"], env=env)
    names = [f"peers{os.getpid()}n{i}@localhost" for i in range(NODES)]
    for i, name in enumerate(names):
        servers.start(f"n{i}", [f"{programs}/rabbitmq-server"], env={
            **env, "RABBITMQ_NODENAME": name, "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": str(ports[i]), "RABBITMQ_DIST_PORT": str(ports[NODES + i]),
            "RABBITMQ_MNESIA_BASE": str(directory / "data"), "RABBITMQ_LOG_BASE": str(directory / "log")})
    wait_for("RabbitMQ", lambda: all(control(name, "await_startup") for name in names))
    for name in names[1:]:
        for words in (["stop_app"], ["join_cluster", names[0]], ["start_app"]):
            if not control(name, *words):
                fail(f"rabbitmqctl -n {name} {' '.join(words)} failed")
    return f"127.0.0.1:{ports[0]}"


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


def in_turns(rounds: int, measurements: Sequence[Callable[[], T]]) -> Iterator[list[T]]:
    """Yields the results of each round in the order of `measurements`. Each round starts with the next one."""
    count = len(measurements)
    for first in range(rounds):
        results = {i % count: measurements[i % count]() for i in range(first, first + count)}
        yield [results[i] for i in range(count)]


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
        client = stack.enter_context(subprocess.Popen(
            [*map(str, NODE_LOAD), system.client, address, mode], env=clean_environment(), text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        stack.callback(client.kill)

        def block(jobs: int) -> Figures:
            assert client.stdin and client.stdout
            with DELAY.reaching(system.title):
                print(jobs, max(PAUSE_MS, PAUSE_SYNCS * DELAY.ms), file=client.stdin, flush=True)
                if not (select.select([client.stdout], [], [], RUN_S)[0] and (line := client.stdout.readline())):
                    fail(f"the client of {system.client} has failed")
            figures = dict(json.loads(line))
            if figures["p50_us"] < DELAY.ms * 1000:
                fail(f"the delay has not reached {system.title}: a job took {figures['p50_us']:.0f} microseconds")
            return figures

        block(LATENCY_WARM_UP_JOBS * options.seconds)
        return functools.partial(block, BLOCK_JOBS[mode] * options.seconds)

    prepare_node()
    with stack:
        yield from compare_sizes(f"Submit to {mode}", peer, targets, options, options.rounds * BLOCKS_PER_ROUND,
                                 prepare)


@functools.cache
def prepare_node() -> None:
    output_of(ROOT / "sdk/typescript/build.sh")
    installed = TASKS / "node_modules/.package-lock.json"
    if not installed.exists() or installed.stat().st_mtime < (TASKS / "package-lock.json").stat().st_mtime:
        output_of("npm", "ci", "--prefix", TASKS, "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")
    print(f"  Node.js {output_of('node', '--version').strip()}", file=sys.stderr)


def compare_graphile(options: argparse.Namespace) -> Iterator[Sample]:
    prepare_node()
    print(f"  {output_of(find_postgres(), '--version').strip()}", file=sys.stderr)
    targets = {3: 2.0, 1: None if DELAY.ms else 2.8}
    return compare_sizes("Produce and consume", GRAPHILE, targets, options, options.rounds, lambda system: (
        functools.partial(system.measure, options, NODE_LOAD, 256, NODE_JOBS * options.seconds)))


def compare_graphile_tls(options: argparse.Namespace) -> Iterator[Sample]:
    prepare_node()
    clusters = [chronos(options, nodes, tls=True) for nodes in (NODES, 1)]
    for theirs, *results in in_turns(options.rounds, [
            functools.partial(system.measure, options, NODE_LOAD, 256, NODE_JOBS * options.seconds)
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
               "batches": compare_batches, "celery": compare_celery, "rabbitmq": compare_rabbitmq, "etcd": compare_etcd}


def ratio(sample: Sample) -> float:
    ours, theirs = sample.ours, sample.theirs
    return ours["per_s"] / theirs["per_s"] if "per_s" in ours else theirs["p50_us"] / ours["p50_us"]


def median_interval(values: Sequence[float]) -> Optional[list[float]]:
    """Returns a confidence interval of the median, or None if there are too few values.

    Each value is below the true median with probability 1/2, so the binomial distribution gives the number of values
    to drop at each end. This assumes independent rounds, but no particular distribution of their values."""
    ordered, n = sorted(values), len(values)
    dropped = [k for k in range(n // 2) if 2 * sum(math.comb(n, i) for i in range(k + 1)) / 2**n <= 1 - CONFIDENCE]
    return [ordered[dropped[-1]], ordered[-1 - dropped[-1]]] if dropped else None


def summarize(rounds: list[Sample]) -> dict[str, Any]:
    """Returns the medians of the rounds or blocks of one comparison."""
    ours, theirs = ({key: statistics.median(figures[key] for figures in side) for key in side[0]}
                    for side in ([r.ours for r in rounds], [r.theirs for r in rounds]))
    ratios = list(map(ratio, rounds))
    return {**vars(rounds[0]), "ours": ours, "theirs": theirs, "ratio": statistics.median(ratios),
            "interval": median_interval(ratios), "round_ratios": ratios}


def is_missed(row: dict[str, Any]) -> bool:
    return bool(row["target"] and row["ratio"] < row["target"])


def print_table(rows: list[dict[str, Any]]) -> None:
    def cells(figures: Figures) -> str:
        rate = f"{figures['per_s']:,.0f}" if "per_s" in figures else ""
        latency = f"{figures['p50_us'] / 1e3:.2f} ms" if "p50_us" in figures else ""
        return f"{rate:>8}{latency:>10}"

    def spread(ratios: Optional[list[float]]) -> str:
        return (f"{min(ratios):.2f}-{max(ratios):.2f}" if ratios else "-").ljust(14)

    print(f"{'CHRONOS':29}{'PER S':>8}{'P50':>10}  {'COMPARED WITH':17}{'PER S':>8}{'P50':>10}{'RATIO':>7}{'N':>4}"
          f"  {'95% INTERVAL':14}{'RANGE':14}TARGET")
    for row in rows:
        ratios = row["round_ratios"]
        target = f"{row['target']}, {'missed' if is_missed(row) else 'met'}" if row["target"] else ""
        print(f"{row['what']:29}{cells(row['ours'])}  {row['peer']:17}{cells(row['theirs'])}{row['ratio']:7.2f}"
              f"{len(ratios):4}  {spread(row['interval'])}{spread(ratios)}{target}".rstrip())
    if floors := [row["ours"]["floor_us"] for row in rows if row["ours"].get("floor_us")]:
        print(f"Latency of fdatasync with three concurrent processes: {statistics.median(floors) / 1e3:.2f} ms")


def run_comparisons(comparisons: dict[str, Callable[[], Iterator[Sample]]], file: Optional[str]) -> int:
    """Runs the comparisons, and prints the table even after a failure or an interruption. Returns the exit code.

    `file` receives the results as JSON after each sample, so that it also survives a kill."""
    samples: dict[tuple[str, str, str], list[Sample]] = {}
    rows: list[dict[str, Any]] = []
    failed = []
    try:
        for name, compare in comparisons.items():
            print(f"Running the comparison {name}...", file=sys.stderr)
            try:
                for sample in compare():
                    samples.setdefault((name, sample.what, sample.peer), []).append(sample)
                    rows = [summarize(rounds) for rounds in samples.values()]
                    if file:
                        pathlib.Path(file).write_text(json.dumps(rows, indent=1) + "\n", encoding="utf-8")
            except (Exception, SystemExit) as error:  # pylint: disable=broad-exception-caught
                print(error if isinstance(error, SystemExit) else traceback.format_exc(), file=sys.stderr)
                failed.append(name)
    finally:
        print_table(rows)
    if failed:
        print(f"peers: these comparisons have failed, and lack some or all rounds: {', '.join(failed)}",
              file=sys.stderr)
    return int(bool(failed) or any(row["is_guard"] and is_missed(row) for row in rows))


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
