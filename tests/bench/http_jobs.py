#!/usr/bin/env tools/python
"""Compares HTTP jobs with shell jobs that run curl, and measures the memory of slow requests.

    tests/bench/http_jobs.py CHRONOS

One node with one worker calls a receiver on the same machine. The rates are medians of three interleaved rounds. The
memory is that of the worker and its helper process together, while the receiver holds 1,000 requests. The resident size
counts their shared libraries twice."""
import asyncio
import multiprocessing
import pathlib
import resource
import socket
import ssl
import statistics
import time

from tests.system.lib import certificates, checks, processes, rpc
from tests.system.lib.cluster import Cluster

ROUNDS, ROUND_S, SLOTS, SLOW = 3, 3, 32, 1000
HELD = multiprocessing.Value("i", 0)


class Receiver(asyncio.Protocol):
    """Responds at once to requests without a body, except that it never responds to /slow."""
    transport = None

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        if data.startswith(b"GET /slow"):
            HELD.value += 1
        elif data.endswith(b"\r\n\r\n"):
            self.transport.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")


def receive(plain, secure):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.path("receiver.pem"), certificates.path("receiver.key"))
    loop = asyncio.new_event_loop()
    for listener, tls in ((plain, None), (secure, context)):
        loop.run_until_complete(loop.create_server(Receiver, sock=listener, ssl=tls, backlog=2 * SLOW))
    loop.run_forever()


def start_node(slots):
    return Cluster(1, flags=("--worker.slots", str(slots), "--worker.http_allow", "127.0.0.1", "--worker.http_ca",
                             certificates.path("ca.pem"))).nodes[0]


def rate(node, spec, batch):
    """Submits batches for ROUND_S seconds, with up to two outstanding. Returns the jobs per second until all have
    completed."""
    def wait_until(completed):
        assert checks.poll_for(lambda: node.client.status().jobs_completed >= first + completed, 30, 0.01), \
            "jobs did not complete"

    first, count, start = node.client.status().jobs_completed, 0, time.monotonic()
    while time.monotonic() - start < ROUND_S:
        node.client.submit_many([spec] * batch)
        wait_until(count)
        count += batch
    wait_until(count)
    return count / (time.monotonic() - start)


def compare_rates(url):
    node = start_node(SLOTS)
    rounds = [(rate(node, rpc.job_pb.JobSpec(http={"url": url}), 500),
               rate(node, rpc.shell(f"curl -fsS --noproxy '*' {url}"), 50)) for _ in range(ROUNDS)]
    http, curl = (statistics.median(column) for column in zip(*rounds))
    print(f"HTTP jobs: {http:,.0f}/s; shell jobs with curl: {curl:,.0f}/s; {http / curl:.0f} times the rate")
    node.lose_host()


def mib(pids, field):
    lines = (line for pid in pids for line in pathlib.Path(f"/proc/{pid}/status").read_text("utf-8").splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith(field + ":")) / 1024


def measure_memory(url):
    node = start_node(SLOW)
    HELD.value = 0
    node.client.submit_many([rpc.job_pb.JobSpec(http={"url": url + "/slow"})] * SLOW)
    assert checks.poll_for(lambda: HELD.value == SLOW, 30), f"only {HELD.value} requests arrived"
    pids = {node.worker_pid, *processes.descendants(node.worker_pid)}
    print(f"{SLOW:,} slow {url.split(':')[0]} requests: {mib(pids, 'RssAnon'):.0f} MiB private, "
          f"{mib(pids, 'VmRSS'):.0f} MiB resident")
    node.lose_host()


def main():
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    certificates.authority("ca")
    certificates.certificate("receiver")
    with open(certificates.path("ca.pem"), "ab") as bundle:  # as large as a real worker's
        bundle.write(pathlib.Path("/etc/ssl/certs/ca-certificates.crt").read_bytes())
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
    plain, secure = (f"{scheme}://127.0.0.1:{s.getsockname()[1]}" for scheme, s in zip(("http", "https"), listeners))
    receiver = multiprocessing.Process(target=receive, args=listeners, daemon=True)
    receiver.start()
    try:
        compare_rates(plain)
        measure_memory(plain)
        measure_memory(secure)
    finally:
        receiver.kill()


if __name__ == "__main__":
    main()
