#!/usr/bin/python3
"""Chronos beside etcd and RabbitMQ: the same load on the same disk, in turns. make bench PEERS=1

    tools/peers.py BINARY [--rounds 3] [--seconds 4] [--dir DIR] [--json FILE]

Each has three nodes on this machine that make every write durable on a majority. Values have 128 bytes;
one client keeps 1, 16, 64 or 256 calls outstanding. Submits of Chronos stand beside etcd's Put, the
whole life of a job that does nothing beside RabbitMQ's publish, deliver and ack in a quorum queue. Each
round measures one after the other; the medians of the rounds and their ratios are printed. Those that
are not measured stay idle, which costs all the same. Debian's packages are installed when they are
missing; their own services are not used."""
import argparse
import contextlib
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

ROOT = pathlib.Path(__file__).resolve().parent.parent
OUTSTANDING = (1, 16, 64, 256)
CYCLES = (1, 256)
VALUE_BYTES = 128
START_S = 120
NODES = 3


def fail(what):
    sys.exit(f"peers: {what}")


def free_ports(count):
    """Free a moment ago, all different."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for s in sockets:
            s.bind(("127.0.0.1", 0))
        return [s.getsockname()[1] for s in sockets]


def wait_for(what, condition):
    end = time.monotonic() + START_S
    while not condition():
        if time.monotonic() > end:
            fail(f"{what} is not ready after {START_S} s")
        time.sleep(0.2)


class Peer:
    """Processes that end with this program."""

    def __init__(self, directory):
        self.directory = pathlib.Path(directory)
        self.directory.mkdir()
        self.processes = []

    def start(self, name, command, env=None):
        with open(self.directory / f"{name}.log", "wb") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                                                   env=env, start_new_session=True))

    def stop(self):
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


class Etcd(Peer):
    def __init__(self, directory):
        super().__init__(directory)
        ports = free_ports(2 * NODES)
        self.clients = [f"127.0.0.1:{p}" for p in ports[:NODES]]
        peers = [f"http://127.0.0.1:{p}" for p in ports[NODES:]]
        members = ",".join(f"n{i}={url}" for i, url in enumerate(peers))
        for i in range(NODES):
            client = f"http://{self.clients[i]}"
            self.start(f"n{i}", ["etcd", "--name", f"n{i}", "--data-dir", str(self.directory / f"n{i}"),
                                 "--listen-client-urls", client, "--advertise-client-urls", client,
                                 "--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i],
                                 "--initial-cluster", members, "--log-level", "error"])
        wait_for("etcd", lambda: self.leader() is not None)

    def leader(self):
        done = subprocess.run(["etcdctl", "--endpoints", ",".join(self.clients), "endpoint", "status", "-w", "json"],
                              env={**os.environ, "ETCDCTL_API": "3"}, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            return None
        for node in json.loads(done.stdout):
            if node["Status"]["leader"] == node["Status"]["header"]["member_id"]:
                return node["Endpoint"]
        return None


class RabbitMQ(Peer):
    """Nodes of their own user's directories: nothing of /var/lib/rabbitmq is touched."""

    def __init__(self, directory):
        super().__init__(directory)
        ports = free_ports(2 * NODES + 1)
        self.address = f"127.0.0.1:{ports[0]}"
        (self.directory / ".erlang.cookie").write_text("peers")
        os.chmod(self.directory / ".erlang.cookie", 0o400)
        self.env = {**os.environ, "HOME": str(self.directory), "RABBITMQ_ENABLED_PLUGINS_FILE": "/dev/null",
                    "RABBITMQ_CONF_ENV_FILE": "/dev/null", "RABBITMQ_CONFIG_FILE": str(self.directory / "none")}
        # Erlang would start this name server by itself, on all addresses, and leave it running.
        self.env.update(ERL_EPMD_PORT=str(ports[-1]), ERL_EPMD_ADDRESS="127.0.0.1",
                        RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-kernel inet_dist_use_interface {127,0,0,1}")
        self.start("epmd", ["epmd"], env=self.env)
        names = [f"peers{os.getpid()}n{i}@localhost" for i in range(NODES)]
        for i, name in enumerate(names):
            self.start(f"n{i}", ["/usr/lib/rabbitmq/bin/rabbitmq-server"], env={
                **self.env, "RABBITMQ_NODENAME": name, "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
                "RABBITMQ_NODE_PORT": str(ports[i]), "RABBITMQ_DIST_PORT": str(ports[NODES + i]),
                "RABBITMQ_MNESIA_BASE": str(self.directory / "data"), "RABBITMQ_LOG_BASE": str(self.directory / "log")})
        for name in names:
            wait_for("RabbitMQ", lambda name=name: self.control(name, "await_startup") == 0)
        for name in names[1:]:
            for words in (["stop_app"], ["join_cluster", names[0]], ["start_app"]):
                if self.control(name, *words) != 0:
                    fail(f"rabbitmqctl {' '.join(words)}: see {self.directory}")

    def control(self, name, *words):
        with open(self.directory / "control.log", "ab") as log:
            return subprocess.run(["/usr/lib/rabbitmq/bin/rabbitmqctl", "-n", name, *words], env=self.env,
                                  stdout=log, stderr=log, check=False).returncode


def chronos(binary, options, directory):
    """(what, outstanding) -> figures, and the floor of the disk."""
    file = f"{directory}/chronos.json"
    done = subprocess.run([binary, "bench", "submit", "e2e_noop", "--concurrency", ",".join(map(str, OUTSTANDING)),
                           "--payload", f"{VALUE_BYTES}B", "--duration", f"{options.seconds}s", "--dir", directory,
                           "--json", file], stdout=subprocess.DEVNULL, check=False)
    if done.returncode != 0:
        fail("chronos bench failed")
    return {(r["name"], r["concurrency"]): {"per_s": r["ops_s"], "p50_us": r["p50_us"], "p99_us": r["p99_us"],
                                            "floor_us": r["floor_p50_us"]}
            for r in json.loads(pathlib.Path(file).read_text(encoding="utf-8"))}


def load(binary, kind, address, outstanding, seconds):
    program = pathlib.Path(binary).parent / "tests/peer_load"
    done = subprocess.run([program, kind, address, str(outstanding), str(seconds)], capture_output=True, text=True,
                          check=False)
    if done.returncode != 0:
        fail(f"{kind}: {done.stderr.strip()}")
    return json.loads(done.stdout)


def measure(binary, options, directory):
    """One dictionary for each round: (who, outstanding) -> figures."""
    etcd = rabbit = None
    rounds = []
    try:
        etcd = Etcd(f"{directory}/etcd")
        rabbit = RabbitMQ(f"{directory}/rabbitmq")
        for i in range(options.rounds):
            print(f"round {i + 1} of {options.rounds} ...", file=sys.stderr)
            one = chronos(binary, options, directory)
            for n in OUTSTANDING:
                one["etcd", n] = load(binary, "etcd", etcd.leader(), n, options.seconds)
            for n in CYCLES:
                one["rabbitmq", n] = load(binary, "rabbitmq", rabbit.address, n, options.seconds)
            rounds.append(one)
    finally:
        for peer in (etcd, rabbit):
            if peer:
                peer.stop()
    return rounds


def table(rounds):
    def median(key, what):
        return statistics.median(r[key][what] for r in rounds)

    rows = []
    for mine, other, counts in (("submit", "etcd", OUTSTANDING), ("e2e_noop", "rabbitmq", CYCLES)):
        for n in counts:
            us, them = median((mine, n), "per_s"), median((other, n), "per_s")
            rows.append({"what": mine, "beside": other, "outstanding": n, "per_s": us, "p50_us": median((mine, n), "p50_us"),
                         "their_per_s": them, "their_p50_us": median((other, n), "p50_us"), "ratio": us / them})
    return rows


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=4)
    parser.add_argument("--dir", default=".")
    parser.add_argument("--json")
    options = parser.parse_args()
    binary = str(pathlib.Path(options.binary).resolve())
    build = pathlib.Path(binary).parent
    subprocess.run([ROOT / "tools/packages.sh"], env={**os.environ, "CHRONOS_PACKAGES": "tests/bench/packages.txt"},
                   check=True)
    subprocess.run(["cmake", str(build)], stdout=subprocess.DEVNULL, check=True)
    subprocess.run(["cmake", "--build", str(build), "--target", "peer_load"], stdout=subprocess.DEVNULL, check=True)
    directory = tempfile.mkdtemp(prefix="peers-", dir=options.dir)
    try:
        rounds = measure(binary, options, os.path.abspath(directory))
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    rows = table(rounds)
    print(f"{'':10}{'OUTSTANDING':>12}{'PER S':>10}{'P50':>10}  {'BESIDE':10}{'PER S':>10}{'P50':>10}{'RATIO':>8}")
    for r in rows:
        print(f"{r['what']:10}{r['outstanding']:12}{r['per_s']:10.0f}{r['p50_us'] / 1e3:7.2f} ms  {r['beside']:10}"
              f"{r['their_per_s']:10.0f}{r['their_p50_us'] / 1e3:7.2f} ms{r['ratio']:8.1f}")
    floor = statistics.median(r["submit", 1]["floor_us"] for r in rounds)
    print(f"Floor of the disk, fdatasync by three processes at once: {floor / 1e3:.2f} ms. Medians of {len(rounds)} rounds.")
    if options.json:
        pathlib.Path(options.json).write_text(json.dumps(rows, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
