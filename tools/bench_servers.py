"""Starts the servers and the load programs of the benchmarks: Chronos, and the systems that it is compared with."""
import argparse
import contextlib
import functools
import json
import os
import pathlib
import select
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from typing import Any, Callable, NoReturn, Optional

from bench_ratios import Figures
from sync_delay import DELAY

ROOT = pathlib.Path(__file__).resolve().parent.parent
TASKS = ROOT / "tests/bench/tasks"
START_S = 120
RUN_S = 600
NODES = 3
# These settings suit a dedicated server with a solid-state disk. Every commit is synced, as it is by default.
POSTGRES_SETTINGS = ("shared_buffers=512MB", "max_wal_size=4GB", "random_page_cost=1.1", "jit=off", "listen_addresses=")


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


class Client:
    """A load program that runs one measurement for each line of its input. Leaving the context kills it."""

    def __init__(self, *command: object) -> None:
        self.words = [str(word) for word in command]
        self.process = subprocess.Popen(self.words, env=clean_environment(), text=True, stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE)

    def measure(self, *arguments: object) -> Figures:
        output = self.process.stdout
        assert self.process.stdin and output
        print(*arguments, file=self.process.stdin, flush=True)
        if not (select.select([output], [], [], RUN_S)[0] and (line := output.readline())):
            fail(f"{' '.join(self.words)} has failed")
        return dict(json.loads(line))

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.communicate()


@functools.cache
def prepare_node(with_restate: bool = False) -> None:
    """Builds the SDK, and installs the peers. Restate's server is large, so it is installed only on request."""
    output_of(ROOT / "sdk/typescript/build.sh")
    installed = TASKS / "node_modules/.package-lock.json"
    if (not installed.exists() or installed.stat().st_mtime < (TASKS / "package-lock.json").stat().st_mtime
            or (with_restate and not (TASKS / "node_modules/@restatedev/restate-server").exists())):
        output_of("npm", "ci", "--prefix", TASKS, "--include=dev" if with_restate else "--omit=dev", "--ignore-scripts",
                  "--prefer-offline", "--no-audit", "--no-fund")
    print(f"  Node.js {output_of('node', '--version').strip()}", file=sys.stderr)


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
