#!/usr/bin/env tools/python
"""Measures the rate of HTTP jobs with default settings, and the memory of slow requests.

    tests/bench/http_jobs.py CHRONOS [EARLIER_CHRONOS]

One node with one worker calls a Node.js receiver on the same machine, which has an RSA certificate. The jobs have no
retries. The baselines are a Node.js client with keep-alive connections, shell jobs that run curl, and the earlier
program if it is given. The rates are medians of three interleaved rounds, with their ranges. The memory is that of the
worker and its helper process together, while the receiver holds 1,000 requests. The resident size counts their shared
libraries twice."""
import functools
import os
import pathlib
import resource
import statistics
import subprocess
import sys
import time
import urllib.request

from tests.system.lib import certificates, checks, processes, rpc
from tests.system.lib.cluster import BIN, Cluster

ROUNDS, ROUND_S, SLOW = 3, 1, 1000
PEER = pathlib.Path(__file__).with_name("tasks") / "http_peer.mjs"


def start_node(*flags, program=BIN):
    cluster = Cluster(1, start=False, flags=(*flags, "--worker.http_allow", "127.0.0.1", "--worker.http_ca",
                                             certificates.path("ca.pem")))
    cluster.nodes[0].program = program
    cluster.start()
    return cluster.nodes[0]


def job_rate(node, spec, batch):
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


def client_rate(url, connections):
    return float(subprocess.check_output(["node", PEER, "call", url, certificates.path("ca.pem"), str(connections),
                                          str(ROUND_S)], timeout=60))


def compare(title, contenders):
    """Prints the rate that each function in `contenders` returns, and the ratio of the first rate to the others."""
    rounds = [[measure() for measure in contenders.values()] for _ in range(ROUNDS)]
    own = statistics.median(rates[0] for rates in rounds)
    print(title)
    for i, (name, rates) in enumerate(zip(contenders, zip(*rounds))):
        median = statistics.median(rates)
        print(f"  {name}: {median:,.0f}/s ({min(rates):,.0f} to {max(rates):,.0f})"
              + (f"; the jobs have {own / median:.2f} times this rate" if i > 0 else ""), flush=True)


def compare_rates(plain, secure):
    nodes = {"jobs": start_node()}
    if len(sys.argv) > 2:
        nodes["jobs of the earlier program"] = start_node(program=os.path.abspath(sys.argv[2]))
    for node in nodes.values():  # the first request starts the helper process, which then loads the CAs
        job_rate(node, rpc.job_pb.JobSpec(http={"url": secure}), 10)

    def contenders(url, batch, connections):
        spec = rpc.job_pb.JobSpec(http={"url": url})
        return {**{name: functools.partial(job_rate, node, spec, batch) for name, node in nodes.items()},
                f"client with {connections} connections": functools.partial(client_rate, url, connections)}

    compare("HTTP, with responses after 100 ms", contenders(plain + "/delay", 100, 256))
    compare("HTTPS", contenders(secure, 200, 8))
    curl = rpc.shell(f"curl -fsS --noproxy '*' {plain}")
    compare("HTTP", {**contenders(plain, 500, 8), "jobs with curl": lambda: job_rate(nodes["jobs"], curl, 50)})
    for node in nodes.values():
        node.lose_host()


def mib(pids, field):
    lines = (line for pid in pids for line in pathlib.Path(f"/proc/{pid}/status").read_text("utf-8").splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith(field + ":")) / 1024


def held(plain):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(plain + "/held", timeout=30) as response:
        return int(response.read())


def measure_memory(url, plain):
    node = start_node("--worker.slots", str(SLOW))
    assert checks.poll_for(lambda: held(plain) == 0, 30), "earlier requests are still open"
    node.client.submit_many([rpc.job_pb.JobSpec(http={"url": url + "/hold"})] * SLOW)
    assert checks.poll_for(lambda: held(plain) == SLOW, 30), f"only {held(plain)} requests arrived"
    pids = {node.worker_pid, *processes.descendants(node.worker_pid)}
    print(f"{SLOW:,} slow {url.split(':')[0]} requests: {mib(pids, 'RssAnon'):.0f} MiB private, "
          f"{mib(pids, 'VmRSS'):.0f} MiB resident")
    node.lose_host()


def main():
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    certificates.authority("ca")
    certificates.certificate("receiver", key=("-newkey", "rsa:2048"))
    with open(certificates.path("ca.pem"), "ab") as bundle:  # as large as a real worker's
        bundle.write(pathlib.Path("/etc/ssl/certs/ca-certificates.crt").read_bytes())
    receiver = processes.start(["node", PEER, "receive", certificates.path("receiver.pem"),
                                certificates.path("receiver.key")], stdout=subprocess.PIPE)
    ports = receiver.stdout.readline().split()
    plain, secure = f"http://127.0.0.1:{int(ports[0])}", f"https://127.0.0.1:{int(ports[1])}"
    compare_rates(plain, secure)
    measure_memory(plain, plain)
    measure_memory(secure, plain)


if __name__ == "__main__":
    main()
