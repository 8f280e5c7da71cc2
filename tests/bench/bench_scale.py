#!/usr/bin/env tools/python
"""Checks that neither a large store nor many reconnecting workers stall a cluster.

Usage: bench_scale.py CHRONOS [--jobs N] [--workers N]

Three nodes run with TLS, tokens and the default timeouts, and with loop_probe.c preloaded. The phases are:

  fill       The nodes run the labelled tasks, of which one in 50 fails.
  backup     `chronos backup create` writes to the nodes' disk, while tasks trickle in.
  retention  Nine in ten jobs are removed, while tasks trickle in and the oldest jobs are listed. Halfway, the
             leadership is transferred, so that the new leader must find the end of the removed jobs.
  reconnect  A follower is killed, and its polling workers all move to the other nodes at once.

No phase may cause another election, or an iteration above 100 ms of CPU time. Each node's stall metric must agree with
the probe, and a stall must be in its log. Other load causes elections, so run this on a quiet machine. The data is
below TMPDIR, and needs about 1 GiB for each million jobs. CHRONOS_TEST_PARTS=fill,retention runs only these phases, and
CHRONOS_KEEP=1 keeps the data and the logs.
"""
import argparse
import concurrent.futures
import contextlib
import itertools
import json
import mmap
import os
import pathlib
import random
import re
import resource
import selectors
import socket
import ssl
import struct
import subprocess
import threading
import time

import grpc

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster, cli

CPU_MS_MAX = 100
STALL_MS = 100
METRIC_ERROR_MAX = 0.2
BATCH_JOBS = 500
OUTSTANDING_JOBS = 4000
TENANTS = 5003
TASKS = ("send_mail", "resize_image", "sync_order", "build_report")


def batch(first, rng):
    """Returns an encoded request. Each job has two labels and an input of about 170 bytes."""
    request = rpc.service_pb.SubmitJobsRequest()
    for n in range(first, first + BATCH_JOBS):
        data = {"n": n, "customer": f"c{n % TENANTS}", "email": f"u{rng.getrandbits(48):x}@example.com",
                "ref": f"{rng.getrandbits(192):x}", "template": "order-confirmation-v2"}
        request.jobs.add(spec={"task": {"name": TASKS[n % 4], "input": json.dumps(data)}, "queue": f"q{n % 7}",
                               "labels": {"team": f"t{n % 11}", "tenant": f"c{n % TENANTS}"}})
    return request.SerializeToString()


class World:
    def __init__(self, options):
        self.options = options
        self.cluster = Cluster(3, start=False)
        directory = pathlib.Path(self.cluster.directory)
        secrets = directory / "credentials"
        assert cli("credentials", str(secrets))[0] == 0
        self.ca = secrets / "ca.crt"
        self.token, self.worker_token = ((secrets / f"{x}-token").read_text("ascii").strip()
                                         for x in ("admin", "worker"))
        self.cluster.flags = ["--worker.enabled=false", f"--tls.ca_dir={secrets}",
                              f"--security.admin_token_file={secrets}/admin-token",
                              f"--security.worker_token_file={secrets}/worker-token",
                              "--limits.connections_per_address=16384"]
        subprocess.run(["gcc", "-O2", "-shared", "-fPIC", "-o", directory / "probe.so",
                        pathlib.Path(__file__).with_name("loop_probe.c")], check=True)
        self.probes, self.clients = {}, {}
        for n in self.cluster.nodes:
            with open(f"{n.data_dir}.probe", "w+b") as f:
                f.truncate(16)
                self.probes[n] = mmap.mmap(f.fileno(), 16)
            os.environ.update(LD_PRELOAD=str(directory / "probe.so"), LOOP_PROBE_FILE=f.name)
            n.start()
            del os.environ["LD_PRELOAD"]
        for n in self.cluster.nodes:
            checks.wait_for(lambda n=n: "serving" in n.log(), 30)
            self.clients[n] = rpc.Client(n.address, token=self.token)
            self.clients[n].channel = grpc.secure_channel(
                n.address, grpc.ssl_channel_credentials(self.ca.read_bytes()), [("grpc.enable_http_proxy", 0)])
        checks.wait_for(lambda: all(s.feature_level > 1 and not s.feature_level_pending
                                    for s in map(self.status, self.cluster.nodes)), 30)
        self.leader = self.cluster.node(self.status(self.cluster.nodes[0]).leader_id)
        rng = random.Random(checks.SEED)
        self.batches = itertools.cycle([batch(i * BATCH_JOBS, rng) for i in range(100)])
        self.submitted = self.reported = 0
        self.lock = threading.Lock()

    def status(self, node):
        def ask():
            with contextlib.suppress(grpc.RpcError):
                return self.clients[node].status(local=True)
            return None
        return checks.wait_for(ask, 60)

    def call(self, path, request, token):
        """Sends an encoded request to the node that led at first, and repeats it until it succeeds."""
        method = self.clients[self.leader].channel.unary_unary(f"/chronos.v1.{path}")
        for attempt in itertools.count():
            try:
                return method(request, timeout=60, metadata=[("authorization", f"Bearer {token}")])
            except grpc.RpcError:
                if attempt == 200:
                    raise
                time.sleep(0.1)

    def must(self, *args):
        self.cluster.must(*args, seconds=3600, env={"CHRONOS_TOKEN": self.token, "CHRONOS_TLS_CA": str(self.ca)})

    def longest_ms(self, node):
        """Returns the CPU time of the longest iteration in this phase, and the longest elapsed time ever."""
        return [ns / 1e6 for ns in struct.unpack("QQ", self.probes[node])]

    @contextlib.contextmanager
    def phase(self, c, name, transfers=0):
        for probe in self.probes.values():
            probe[:8] = bytes(8)
        term, started, own_cpu = self.status(self.leader).term, time.monotonic(), time.process_time()
        offsets = {n: len(n.log()) for n in self.cluster.nodes}
        yield
        live = self.cluster.live()
        elections = max(self.status(n).term for n in live) - term - transfers
        cpu_ms = [round(self.longest_ms(n)[0]) for n in live]
        print(f"#       {name}: {time.monotonic() - started:.0f} s, longest iterations {cpu_ms} ms of CPU time, "
              f"{elections} elections; the load took {time.process_time() - own_cpu:.0f} CPU s", flush=True)
        if elections:
            events = [f"{line} (node {n.id})" for n in live for line in n.log()[offsets[n]:].splitlines()
                      if "role changed" in line or "stalled" in line]
            print("".join(f"#       {event}\n" for event in sorted(events)), end="", flush=True)
        c.equal(f"{name}: elections", elections, 0)
        c.check(f"{name}: no iteration above {CPU_MS_MAX} ms of CPU time", max(cpu_ms) <= CPU_MS_MAX, cpu_ms)

    @contextlib.contextmanager
    def load(self, produce):
        """Runs two workers, and calls `produce` repeatedly in another thread."""
        stop = threading.Event()

        def producer():
            while not stop.is_set():
                produce()

        with concurrent.futures.ThreadPoolExecutor() as pool:
            threads = [pool.submit(producer), pool.submit(self.work, stop), pool.submit(self.work, stop)]
            try:
                yield lambda: any(t.done() for t in threads)
            finally:
                stop.set()
            for thread in threads:
                thread.result()

    def work(self, stop):
        pb = rpc.worker_pb
        request = pb.PollTasksRequest(tasks=TASKS, slots=2 * BATCH_JOBS)
        while not request.leaving:
            request.draining = request.leaving = stop.is_set()
            response = pb.PollTasksResponse.FromString(
                self.call("WorkerService/PollTasks", request.SerializeToString(), self.worker_token))
            with self.lock:
                self.reported += len(request.reports)
            request.cursor = response.cursor
            del request.reports[:]
            for i, x in enumerate(response.assignments):
                if i % 50 == 7:
                    request.reports.add(attempt=x.attempt, started=True, outcome="ATTEMPT_OUTCOME_FAILED", final=True,
                                        message=f"Error{chr(65 + i // 50)}: the order was rejected")
                else:
                    request.reports.add(attempt=x.attempt, started=True, outcome="ATTEMPT_OUTCOME_COMPLETED",
                                        result='{"ok":true}')

    def flood(self):
        if self.submitted >= min(self.options.jobs, self.reported + OUTSTANDING_JOBS):
            time.sleep(0.005)
            return
        self.call("JobService/SubmitJobs", next(self.batches), self.token)
        self.submitted += BATCH_JOBS

    def trickle(self):
        request = rpc.service_pb.SubmitJobRequest(spec={"task": {"name": TASKS[0]}})
        self.call("JobService/SubmitJob", request.SerializeToString(), self.token)
        time.sleep(0.01)

    def await_progress(self, left, has_failed):
        """Waits until `left()` is at most 0. It must decrease at least once a minute, and is printed as often."""
        printed = time.monotonic()
        while (before := left()) > 0 and not has_failed():
            if time.monotonic() - printed >= 60:
                printed = time.monotonic()
                print(f"#       {before} jobs remain in this step", flush=True)
            checks.wait_for(lambda: left() < before or has_failed(), 60, 0.5)


def fill(c, w):
    with w.load(w.flood) as has_failed, w.phase(c, "fill"):
        w.await_progress(lambda: w.options.jobs - w.reported, has_failed)
    s = w.status(w.leader)
    c.require("the jobs have finished", s.jobs_completed + s.jobs_failed >= w.options.jobs)
    print(f"#       the state has {s.state_bytes >> 20} MiB", flush=True)


def backup(c, w):
    with w.load(w.trickle), w.phase(c, "backup"):
        w.must("backup", "create", f"{w.cluster.directory}/all.backup")


def retention(c, w):
    keep = w.options.jobs // 10

    def left():
        w.must("job", "list", "--oldest-first", "--limit", "1")
        w.must("job", "list", "--oldest-first", "--limit", "1", "--since", "24h")
        w.must("schedule", "list")
        return w.options.jobs - keep - min(w.status(n).jobs_removed for n in w.cluster.nodes)

    with w.load(w.trickle) as has_failed, w.phase(c, "retention", transfers=1):
        request = rpc.cluster_pb.SetRetentionRequest(retention={"max_jobs": keep})
        w.call("ClusterService/SetRetention", request.SerializeToString(), w.token)
        w.await_progress(lambda: left() - w.options.jobs // 2, has_failed)
        w.must("cluster", "transfer-leader")
        w.await_progress(left, has_failed)


class Link:
    """A TLS connection whose first message is computed in advance, because one process stands for many hosts.

    The methods that wait are generators, which yield the socket to await."""

    def __init__(self, context):
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing)
        self.socket = None
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.do_handshake()

    def complete(self, operation):
        while True:
            self.socket.sendall(self.outgoing.read())
            yield self.socket
            if not (data := self.socket.recv(65536)):
                raise ConnectionResetError
            self.incoming.write(data)
            with contextlib.suppress(ssl.SSLWantReadError):
                return operation()

    def poll(self, token, cursor):
        """Returns the next cursor, or None after an error response."""
        body = json.dumps({"tasks": ["idle"], "slots": 1, "cursor": cursor})
        self.tls.write(f"POST /v1/workers/poll HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n"
                       f"Authorization: Bearer {token}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        response = yield from self.complete(lambda: self.tls.read(65536))  # It fits in one record.
        return json.loads(response.partition(b"\r\n\r\n")[2]).get("cursor")


class Fleet:
    """Idle polling workers with one connection each."""

    def __init__(self, w):
        self.world = w
        # Verifying the certificate would make this process slower than the nodes.
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname, self.context.verify_mode = False, ssl.CERT_NONE
        self.selector = selectors.DefaultSelector()
        self.served = {n: set() for n in w.cluster.nodes}  # The workers whose polls each node has responded to.

    def worker(self, number, home):
        other = [n for n in self.served if n is not home][number % 2]
        routes, cursor = [(other, Link(self.context)), (home, Link(self.context))], ""
        while True:
            node, link = routes.pop() if routes else (other, Link(self.context))
            link.socket = socket.create_connection(("127.0.0.1", node.port))
            with link.socket, contextlib.suppress(ConnectionError):
                yield from link.complete(link.tls.do_handshake)
                while True:
                    if fresh := (yield from link.poll(self.world.worker_token, cursor)):
                        cursor = fresh
                        self.served[node].add(number)

    def advance(self, worker):
        self.selector.register(next(worker), selectors.EVENT_READ, (time.monotonic(), worker))

    def advance_ready(self, limit=None):
        for key, _ in sorted(self.selector.select(0.1), key=lambda ready: -ready[0].data[0])[:limit]:
            self.selector.unregister(key.fileobj)
            self.advance(key.data[1])

    def run_until(self, condition, seconds):
        """Serves the newest connections first. This process needs longer for thousands of handshakes than a node
        waits for one, so in order of arrival every handshake would time out, again and again."""
        def step():
            self.advance_ready(limit=64)
            return condition()
        checks.wait_for(step, seconds, 0)


def reconnect(c, w):
    leader = w.cluster.node(checks.wait_for(lambda: w.status(w.leader).leader_id, 30))
    home = next(n for n in w.cluster.nodes if n not in (leader, w.leader))
    fleet, count = Fleet(w), w.options.workers
    for i in range(count):
        fleet.advance(fleet.worker(i, home))
        if i % 16 == 15 or i == count - 1:
            fleet.run_until(lambda i=i: sum(map(len, fleet.served.values())) > i, 60)
    compare_metric(c, w, home)
    with w.phase(c, "reconnect"):
        home.kill()
        fleet.advance_ready()
        fleet.run_until(lambda: sum(len(fleet.served[n]) for n in w.cluster.live()) == count, 120)
    for n in w.cluster.live():
        compare_metric(c, w, n)


def compare_metric(c, w, node):
    metric_ms, probe_ms = w.status(node).turn_max_us / 1e3, w.longest_ms(node)[1]
    c.check(f"node {node.id}: the longest iteration took {probe_ms:.0f} ms, and the metric has {metric_ms:.0f} ms",
            abs(metric_ms - probe_ms) <= METRIC_ERROR_MAX * probe_ms)
    stalls = re.findall(r"the event loop stalled.* (ms=\d+ cause=\w+.*)", node.log())
    print("".join(f"#       node {node.id} has logged {stall}\n" for stall in stalls), end="", flush=True)
    if probe_ms > STALL_MS * (1 + METRIC_ERROR_MAX):
        c.check(f"node {node.id} has logged the stall and its cause", stalls)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("chronos")
    parser.add_argument("--jobs", type=int, default=500_000, help="the number of jobs in the store")
    parser.add_argument("--workers", type=int, default=1000, help="the number of workers that reconnect")
    options = parser.parse_args()
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if files_max < 2 * options.workers:
        parser.error(f"the hard limit on open files must be at least {2 * options.workers}; raise it with ulimit -n")
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    checks.run(*checks.bind(World(options), fill, backup, retention, reconnect))


if __name__ == "__main__":
    main()
