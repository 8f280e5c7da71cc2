#!/usr/bin/env tools/python
"""Measures how long submits wait if the leader of three nodes is killed: failover.py CHRONOS [--trials N].

In each trial, all clients submit one job after another from before the kill until after the election. Two HTTP clients
use each follower, one with idempotency keys and one without, and never repeat a request. The CLI and the SDKs know all
nodes. The exit code is 1 if a submit fails or takes longer than a second, or if the number of jobs differs from the
number of submits. Other load on the machine distorts the result."""
import argparse
import collections
import contextlib
import functools
import http.client
import json
import pathlib
import random
import statistics
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from tests.system.lib import node_sdk
from tests.system.lib.cluster import Cluster

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "sdk/python"))
import chronos_tasks  # noqa: E402  pylint: disable=wrong-import-position,wrong-import-order

WAIT_S_MAX = 1.0
PAUSE_S = 0.001


class Failed(Exception):
    pass


def submit_http(connection, has_key):
    request = {"spec": {"task": {"name": "probe"}}, "idempotency_key": str(uuid.uuid4()) if has_key else ""}
    connection.request("POST", "/v1/jobs", json.dumps(request), {"Content-Type": "application/json"})
    response = connection.getresponse()
    text = response.read()
    if response.status >= 300:
        raise Failed(text.decode().strip())


def submit_cli(cluster):
    code, _, err = cluster.cli("job", "submit", "--", "true")
    if code != 0:
        raise Failed(err.strip())


def submit_typescript(process):
    print(file=process.stdin, flush=True)
    if (line := process.stdout.readline().strip()) != "ok":
        raise Failed(line or "the client has exited")


def keep_submitting(submit, warm, killed):
    """Submits until a submit that started after the kill has ended. Returns the duration and the error of each."""
    outcomes = []
    while True:
        is_last, started, error = killed.is_set(), time.monotonic(), None
        try:
            submit()
        except (Failed, OSError, http.client.HTTPException, chronos_tasks.ChronosError) as e:
            error = e
        outcomes.append((time.monotonic() - started, error))
        if len(outcomes) == 1:
            warm.release()
        if is_last:
            return outcomes
        time.sleep(PAUSE_S)


def trial(cluster, lasting_clients, rng):
    """Returns the outcomes of all submits by the name of their client."""
    cluster.await_ready()
    leader, clients = cluster.leader(), list(lasting_clients)
    warm, killed = threading.Semaphore(0), threading.Event()
    outcomes = collections.defaultdict(list)
    with contextlib.ExitStack() as stack:
        for node in (n for n in cluster.nodes if n is not leader):
            for name, has_key in ("HTTP without a key", False), ("HTTP with a key", True):
                connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)
                stack.callback(connection.close)
                clients.append((name, functools.partial(submit_http, connection, has_key)))
        pool = stack.enter_context(ThreadPoolExecutor(len(clients)))
        stack.callback(killed.set)
        futures = [(name, pool.submit(keep_submitting, submit, warm, killed)) for name, submit in clients]
        for _ in clients:
            warm.acquire(timeout=60)
        time.sleep(rng.uniform(0, 0.05))  # The time since the last heartbeat must vary.
        leader.kill()
    for name, future in futures:
        outcomes[name] += future.result()
    leader.start()
    return outcomes


def report(trials):
    """Prints the longest waits of the trials for each client. Returns true if all submits have succeeded in time."""
    is_good = True
    print(f"{'CLIENT':20}{'SUBMITS':>9}{'FAILED':>8}{'OVER 1 S':>10}   LONGEST OF A TRIAL: MEDIAN, WORST")
    for name in trials[0]:
        outcomes = [outcome for t in trials for outcome in t[name]]
        errors = [error for _, error in outcomes if error]
        slow = sum(seconds > WAIT_S_MAX for seconds, _ in outcomes)
        longest_ms = [1000 * max(seconds for seconds, _ in t[name]) for t in trials]
        print(f"{name:20}{len(outcomes):9}{len(errors):8}{slow:10}   "
              f"{statistics.median(longest_ms):.0f} ms, {max(longest_ms):.0f} ms")
        if errors:
            print(f"  first error: {errors[0]}")
        is_good = is_good and not errors and not slow
    return is_good


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("chronos")
    parser.add_argument("--trials", type=int, default=200, help="the number of kills")
    options = parser.parse_args()
    if options.trials < 1:
        parser.error("--trials must be at least 1")
    node_sdk.build()
    cluster, rng = Cluster(3, workers=False), random.Random(1)
    task = chronos_tasks.App(namespaced=False, address=cluster.addresses).task(name="probe")(lambda: None)
    with subprocess.Popen(["node", HERE / "tasks/node_submit.mjs", cluster.addresses], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as typescript:
        clients = [("CLI", functools.partial(submit_cli, cluster)), ("Python SDK", task.submit),
                   ("TypeScript SDK", functools.partial(submit_typescript, typescript))]
        trials = [trial(cluster, clients, rng) for _ in range(options.trials)]
    is_good = report(trials)
    cluster.await_ready()
    submits = sum(len(outcomes) for t in trials for outcomes in t.values())
    jobs = cluster.leader().status().jobs_pending
    print(f"{submits} submits in {len(trials)} trials have created {jobs} jobs.")
    return int(not is_good or jobs != submits)


if __name__ == "__main__":
    sys.exit(main())
