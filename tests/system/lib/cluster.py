"""A cluster of real `chronos server` processes on loopback.

Node i (from 1) listens at base + 10 (i - 1) for clients and + 2 for peers, as `chronos dev` does,
and is started again with the same command line. The binary is CHRONOS_BIN, else the script's first
argument, else build/release/chronos.
"""
import atexit
import fcntl
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import typing

import grpc

from tests.system.lib import processes
from tests.system.lib.checks import HOST_UID, Abort, Timeout, poll_for, wait_for

ROOT = pathlib.Path(__file__).resolve().parents[3]
BIN = os.environ.get("CHRONOS_BIN") or (
    sys.argv[1] if len(sys.argv) > 1 and not sys.argv[1].startswith("-") else
    str(ROOT / "build/release/chronos"))
BIN = str(pathlib.Path(BIN).resolve())
READY_S = 10
BROWSER_BLOCKED_PORT = 10080  # The highest of the ports to which browsers and fetch() refuse to connect.
# A cluster reaches the newest level that the program supports, unless the test runs as held.NAME.
FEATURE_LEVEL = int(os.environ.get("CHRONOS_SERVER_CLUSTER_HOLD_LEVEL", "10"))

_directories = []
_reserved = []  # files that are locked
_silent = []  # sockets that are bound and do not listen


def temporary_directory():
    directory = tempfile.mkdtemp(prefix="chronos-systest-")
    _directories.append(directory)
    return directory


def _mounts_below(directory):
    lines = pathlib.Path("/proc/self/mountinfo").read_text("utf-8", "surrogateescape").splitlines()
    points = (line.split()[4].replace("\\040", " ") for line in lines)
    return [p for p in points if p.startswith(os.path.realpath(directory) + "/")]


def remove_directory(directory):
    """Removes a tree, but never the content of another directory that is bind-mounted in it."""
    for point in reversed(_mounts_below(directory)):
        subprocess.run(["umount", "--lazy", point], check=False)
    if not _mounts_below(directory):
        shutil.rmtree(directory, ignore_errors=True)


@atexit.register
def _remove_directories():
    processes.end_all()
    if not os.environ.get("CHRONOS_KEEP"):
        for directory in _directories:
            remove_directory(directory)


def _is_free(port):
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            s.bind(("127.0.0.1", port))
            s.listen(1)
        except OSError:
            return False
    return True


def _reserve(ports):
    """Ten ports each are this script's until it ends, also while its node is down: another test may
    run beside it."""
    folder = pathlib.Path(tempfile.gettempdir()) / f"chronos-systest-ports-{HOST_UID}"
    folder.mkdir(mode=0o700, exist_ok=True)
    files = []
    for port in ports:
        files.append(open(folder / str(port), "wb"))
        try:
            fcntl.flock(files[-1], fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            for f in files:
                f.close()
            return False
    _reserved.extend(files)
    return True


def reserve_ports(base, nodes):
    """Reserves fixed ports for the nodes, waiting while another script has them."""
    if not poll_for(lambda: _reserve(range(base, base + 10 * nodes, 10)), 300, 0.2):
        raise Abort(f"the ports from {base} on stay in use")


def free_base_port(nodes=3):
    """Below the kernel's own range, so that no outgoing connection takes one of them meanwhile."""
    rng = random.SystemRandom()
    for _ in range(200):
        base = rng.randrange(BROWSER_BLOCKED_PORT + 10, 30000, 10)
        if all(_is_free(base + 10 * i + k) for i in range(nodes) for k in range(3)) and \
                _reserve(range(base, base + 10 * nodes, 10)):
            return base
    raise Abort("no free ports")


def silent_address():
    """An address of this test's own where nobody listens: connections are refused, and no other
    program can take it before the script ends."""
    s = socket.socket()
    s.bind(("127.0.0.1", 0))
    _silent.append(s)
    return f"127.0.0.1:{s.getsockname()[1]}"


def cli(*args, address=None, seconds=30, env=None, stdin=None, cwd=None, program=BIN):
    """Run the command line client. (exit code, stdout, stderr)"""
    e = {k: v for k, v in os.environ.items() if k != "CHRONOS_ADDRESS"}
    if address:
        e["CHRONOS_ADDRESS"] = address
    e.update(env or {})
    return processes.run([program, *args], seconds=seconds, env=e, stdin=stdin, cwd=cwd)


class Agreement(typing.NamedTuple):
    """The result of Cluster.digests_equal(). Unlike a plain pair, it is false if the nodes disagree."""

    same: bool
    text: str

    def __bool__(self):
        return self.same


class Node:
    def __init__(self, cluster, number, slot=None, join=None):
        """join: client addresses of the cluster it joins; else it is one of those that form it."""
        port = cluster.base_port + 10 * ((slot or number) - 1)
        self.cluster = cluster
        self.id = number
        self.join = join
        self.program = BIN
        self.flags = []
        self.port = port
        self.peer_port = port + 2
        self.address = f"127.0.0.1:{port}"
        self.peer_address = f"127.0.0.1:{port + 2}"
        self.data_dir = f"{cluster.directory}/node{number}"
        self.log_path = f"{cluster.directory}/node{number}.log"
        self.process = None
        self._client = None

    @property
    def client(self):
        if not self._client:
            # Not at the top: scripts that only use the command line need no compiled messages.
            from tests.system.lib.rpc import Client  # pylint: disable=import-outside-toplevel
            self._client = Client(self.address, token=self.cluster.token)
        return self._client

    @property
    def pid(self):
        return self.process.pid if self.process else 0

    @property
    def worker_pid(self):
        try:
            pid = int(pathlib.Path(self.data_dir, "worker.pid").read_text(encoding="ascii"))
        except (OSError, ValueError):
            return 0
        return pid if processes.alive(pid) else 0

    @property
    def worker_id(self):
        return f"node{self.id}"

    def argv(self):
        out = [self.program, "server", "--node.id", str(self.id), "--node.data_dir", self.data_dir,
               "--node.listen", self.address, "--node.peer_listen", self.peer_address,
               "--cluster.name", self.cluster.name]
        if self.join:
            out += ["--join", self.join]
        else:
            out += ["--bootstrap"]
            for n in self.cluster.nodes:
                if not n.join:
                    out += ["--member", f"{n.id}={n.peer_address},{n.address}"]
        flags = self.cluster.flags + self.flags
        if "--worker.lease" in flags and "--worker.lost_after" not in flags:
            # A test that shortens the lease does not want to wait two minutes for lost attempts.
            flags += ["--worker.lost_after", flags[len(flags) - flags[::-1].index("--worker.lease")]]
        return out + flags

    def move(self, port, host="127.0.0.1"):
        """Listen elsewhere from the next start on."""
        self.forget_client()
        self.port, self.peer_port = port, port + 2
        self.address, self.peer_address = f"{host}:{port}", f"{host}:{port + 2}"

    def start(self):
        self.forget_client()
        with open(self.log_path, "ab") as log:
            self.process = processes.start(self.argv(), stdout=log, stderr=log,
                                           env=self.cluster.environment() if self.program == BIN else None)

    def running(self):
        return self.process is not None and self.process.poll() is None

    def kill(self, number=signal.SIGKILL):
        """Sends the signal and returns the server's exit code. Raises Timeout if the server keeps running."""
        self.process.send_signal(number)
        return self.wait(12)

    def wait(self, seconds):
        """Returns the server's exit code. Raises Timeout if the server keeps running."""
        wait_for(lambda: not self.running(), seconds, 0.005)
        return self.process.returncode

    def poll_exit(self, seconds):
        """Returns the server's exit code, or None if the server keeps running."""
        return self.process.returncode if poll_for(lambda: not self.running(), seconds, 0.005) else None

    def keepers(self):
        """Ids of the processes that hold this node's jobs."""
        try:
            there = os.stat(os.path.join(self.data_dir, "worker"))
        except OSError:
            return []
        return processes.with_environment(f"CHRONOS_KEEPER={there.st_dev:x}-{there.st_ino:x}/")

    def lose_host(self):
        """All of it at once, as when the machine is lost."""
        for pid in filter(None, (self.pid, self.worker_pid)):
            processes.signal_pid(pid, signal.SIGKILL)
        while left := [pid for pid in self.keepers() if processes.alive(pid)]:  # none begins now
            for pid in left:
                processes.signal_pid(pid, signal.SIGKILL)
        self.wait(12)

    def lose_disk(self):
        """Removes the data directory, after ending the processes that could still write to it."""
        self.lose_host()
        shutil.rmtree(self.data_dir)

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def log(self):
        try:
            return pathlib.Path(self.log_path).read_text(encoding="utf-8", errors="replace")
        except OSError:
            return ""

    def status(self, local=True, timeout=2):
        """GetClusterStatus, or None when it does not answer."""
        try:
            return self.client.status(local=local, timeout=timeout)
        except grpc.RpcError as e:
            if e.code() == grpc.StatusCode.UNAVAILABLE:
                self.forget_client()  # a new connection at once instead of after a pause
            return None

    def forget_client(self):
        if self._client:
            self._client.close()
        self._client = None


class Cluster:
    def __init__(self, size=3, flags=(), name=None, start=True, workers=True, room=0, trusted_jobs=True):
        """room: so many more nodes may join() later.
        trusted_jobs: the jobs of all tokens run as the test's user, so that the test needs no root."""
        self.trusted_jobs = trusted_jobs
        self.directory = temporary_directory()
        self.base_port = free_base_port(size + room)
        self.slots = size
        self.name = name or f"systest-{self.base_port}"
        # Small segments: a node is ready sooner, and several are used.
        self.flags = ["--wal.segment_bytes", "4MiB", "--worker.drain_timeout", "3s", *flags]
        self.token = ""  # shown by the nodes' clients, where the cluster asks for one
        self.nodes = []
        for i in range(size):
            self.nodes.append(Node(self, i + 1))
        self.workers = workers
        if not workers:
            self.flags += ["--worker.enabled=false"]
        if start:
            self.start()

    def environment(self):
        """Returns the variables of the nodes and workers. An embedded worker inherits those of its node."""
        return {**os.environ, **({"CHRONOS_WORKER_TRUSTED_JOBS": "true"} if self.trusted_jobs else {})}

    def start(self):
        for n in self.nodes:
            os.makedirs(n.data_dir, mode=0o700, exist_ok=True)
            n.start()
        if not self.wait_ready():
            self.print_logs()
            raise Abort("the cluster did not become ready")
        # The features of a level are rejected until every member has reported that it supports that level.
        wait_for(lambda: all(s and not s.feature_level_pending for s in map(Node.status, self.nodes)), READY_S)

    @property
    def addresses(self):
        return ",".join(n.address for n in self.nodes)

    def node(self, number):
        return next((n for n in self.nodes if n.id == number), None)

    def new_node(self, number):
        """A node with an empty directory that will join when it is started."""
        self.slots += 1
        n = Node(self, number, slot=self.slots, join=",".join(n.address for n in self.live()))
        os.makedirs(n.data_dir, mode=0o700, exist_ok=True)
        self.nodes.append(n)
        return n

    def member(self, number):
        """The node's status as the leader sees it, or None."""
        for n in self.live():
            s = n.status(local=False)
            if s:
                return next((m for m in s.nodes if m.id == number), None)
        return None

    def is_voter(self, number):
        m = self.member(number)
        return m is not None and m.membership == "voter"

    def grow(self, number):
        """A new node, running, and whether it is a voter within 20 s."""
        node = self.new_node(number)
        node.start()
        return node, poll_for(lambda: self.is_voter(number), 20)

    def cli(self, *args, **options):
        return cli(*args, address=self.addresses, **options)

    def must(self, *args, **options):
        """Runs a command that has to succeed, with the cluster's token if it has one. Returns its output."""
        options.setdefault("env", {"CHRONOS_TOKEN": self.token} if self.token else {})
        code, out, err = self.cli(*args, **options)
        if code != 0:
            raise Abort(f"{args}: {code} {out} {err}")
        return out

    def start_worker(self, name, *flags, prefix=(), data_dir=None):
        """Starts a worker that belongs to no node, and returns its process. It logs to NAME.log."""
        with open(f"{self.directory}/{name}.log", "ab") as log:
            return processes.start([*prefix, BIN, "worker", "--node", self.addresses, "--id", name, "--data-dir",
                                    data_dir or f"{self.directory}/{name}", *flags], stdout=log, stderr=log,
                                   env=self.environment())

    def live(self):
        return [n for n in self.nodes if n.running()]

    def wait_ready(self, seconds=READY_S):
        """Returns true once all running nodes agree on a leader and have a live worker, or false at the limit."""
        def ready():
            views = [n.status() for n in self.live()]
            if not views or not all(views):
                return False
            if len({(v.leader_id, v.term) for v in views}) != 1 or views[0].leader_id == 0:
                return False
            leader = self.node(views[0].leader_id)
            if not leader or not leader.running():
                return False
            if not self.workers:
                return True
            s = leader.status(local=False)
            # By name: a worker whose node was away may be connected to another one.
            alive = {w.id for w in s.workers if w.is_alive} if s else set()
            return all(n.worker_id in alive for n in self.live())
        return poll_for(ready, seconds, 0.05)

    def await_ready(self, seconds=READY_S):
        """Like wait_ready(), but raises Timeout at the limit."""
        if not self.wait_ready(seconds):
            raise Timeout(f"the cluster is not ready after {seconds} s")

    def await_agreement(self, seconds=10):
        """Like digests_equal(), but raises Abort unless the nodes agree."""
        if not (agreement := self.digests_equal(seconds)):
            raise Abort(f"the nodes do not agree: {agreement.text}")

    def leader(self, seconds=5, other_than=None):
        """The node that leads in the newest term among those that answer, or None."""
        def find():
            views = [(n, n.status(timeout=0.5)) for n in self.live() if n is not other_than]
            views = [(v.term, n) for n, v in views if v and v.leader_id == n.id]
            return max(views, key=lambda v: v[0])[1] if views else None
        return poll_for(find, seconds, 0.01)

    def digests_equal(self, seconds=10):
        """Waits until all running nodes have applied the same index, and returns whether their digests agree."""
        seen = {}

        def same():
            views = {n.id: n.status() for n in self.live()}
            if not all(views.values()):
                return False
            seen.clear()
            seen.update({i: (v.applied_index, v.digest) for i, v in views.items()})
            indexes = {i for i, _ in seen.values()}
            # Unequal digests at one index do not heal: no need to wait for more.
            return len(indexes) == 1
        settled = poll_for(same, seconds, 0.05)
        values = set(seen.values())
        ok = settled and len(values) == 1 and all(len(d) == 32 for _, d in values) and \
            len(seen) == len(self.live())
        return Agreement(ok, str(seen))

    def stop(self):
        """End everything without ceremony."""
        for n in self.nodes:
            if n.running():
                n.process.send_signal(signal.SIGCONT)
                n.process.kill()
        for n in self.nodes:
            if n.process:
                n.wait(5)
        processes.end_all()

    def print_logs(self, lines=25):
        for n in self.nodes:
            print(f"--- the end of node {n.id}'s log")
            print("\n".join(n.log().splitlines()[-lines:]))
