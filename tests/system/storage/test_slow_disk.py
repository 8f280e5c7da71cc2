#!/usr/bin/env tools/python
"""Disks that neither work nor fail.

Goal: a leader whose own fdatasync hangs hands over within about a second, and jobs are acknowledged
meanwhile; syncs of 100 ms and less on every node cause no election; no acknowledgement waits for
one slow follower. Method: a small library, built here and put before libc with LD_PRELOAD,
makes a node's fdatasync take as long as a file says, or for ever until the file changes.

With CHRONOS_STRICT=1, a benchmark also compares the throughput with and without a slow follower.
It needs an idle machine.
"""
import os
import pathlib
import statistics
import subprocess
import threading
import time

import grpc

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import temporary_directory
from tests.system.lib.fixture import Fixture

SHIM = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

/* $SLOW_DISK names a file with a number of milliseconds; -1: until it says something else. */
static int wanted(void) {
    const char *path = getenv("SLOW_DISK");
    char text[32] = {0};
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;

    if (fd < 0)
        return 0;
    if (read(fd, text, sizeof(text) - 1) < 0)
        text[0] = 0;
    close(fd);
    return atoi(text);
}

int fdatasync(int fd) {
    static int (*real)(int);
    int ms = wanted();

    if (!real)
        real = (int (*)(int)) dlsym(RTLD_NEXT, "fdatasync");
    for (int waited = 0; ms < 0 || waited < ms; waited += 5) {
        usleep(5000);
        if (ms < 0)
            ms = wanted();
    }
    return real(fd);
}
"""
LOAD_S = 3
ROUNDS = 4
SUBMITS = 2000
STRICT = bool(os.environ.get("CHRONOS_STRICT"))


def build_shim(directory):
    source, library = directory + "/slow.c", directory + "/slow.so"
    pathlib.Path(source).write_text(SHIM, encoding="ascii")
    subprocess.run(["cc", "-O1", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    return library


class SlowDisks(Fixture):
    def __init__(self):
        self.directory = temporary_directory()
        super().__init__(3, start=False, workers=False)
        library = build_shim(self.directory)
        for n in self.cluster.nodes:
            self.set(n, 0)
            n.start = self._starter(n, library)
        self.cluster.start()

    def _file(self, node):
        return f"{self.directory}/delay{node.id}"

    def _starter(self, node, library):
        def start():
            node.forget_client()
            env = dict(os.environ, LD_PRELOAD=library, SLOW_DISK=self._file(node))
            with open(node.log_path, "ab") as log:
                node.process = processes.start(node.argv(), stdout=log, stderr=log, env=env)
        return start

    def set(self, node, ms):
        """In one step: the shim never sees half a number."""
        path = self._file(node)
        pathlib.Path(path + ".new").write_text(str(ms), encoding="ascii")
        os.rename(path + ".new", path)

    def term(self):
        return max(v.term for n in self.cluster.live() for v in [n.status()] if v)


class Load:
    """Closed loop through one node; counts what was acknowledged."""

    def __init__(self, node, threads=16):
        self.node, self.acknowledged, self.errors = node, [], []
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._run) for _ in range(threads)]
        for t in self._threads:
            t.start()

    def _run(self):
        client = rpc.Client(self.node.address)
        while not self._stop.is_set():
            begun = time.monotonic()
            try:
                job = client.submit(rpc.noop(name="load"), timeout=20).job_id
                self.acknowledged.append((job, begun, time.monotonic()))
            except grpc.RpcError as e:
                self.errors.append(e.code().name)
        client.close()

    def end(self):
        self._stop.set()
        for t in self._threads:
            t.join()


def throughput(node, seconds=LOAD_S):
    load = Load(node)
    time.sleep(seconds)
    load.end()
    took = [end - begun for _, begun, end in load.acknowledged]
    return len(took) / seconds, statistics.median(took), load.errors


def acked_elsewhere(cluster, but, since):
    """A job acknowledged through another node: the time it took from @since."""
    while time.monotonic() < since + 10 * checks.patience():
        for n in cluster.nodes:
            if n is not but:
                try:
                    n.client.submit(rpc.noop(name="elsewhere"), timeout=1)
                    return time.monotonic() - since
                except grpc.RpcError:
                    pass
    return None


def test_the_shim_delays(c, w):
    """Or everything below would hold without meaning anything."""
    leader = w.cluster.leader()
    for n in w.cluster.nodes:
        w.set(n, 60)
    begun = time.monotonic()
    leader.client.submit(rpc.noop(name="x"))
    took = time.monotonic() - begun
    c.require("a submit waits for the delayed sync", took >= 0.055, f"{took:.3f} s")
    for n in w.cluster.nodes:
        w.set(n, 0)


def test_hanging_leader(c, w):
    takes = []
    for _ in range(3):
        c.require("there is a leader", w.cluster.wait_ready())
        leader = w.cluster.leader()
        w.set(leader, -1)
        begun = time.monotonic()
        hanging = leader.client.submit_future(rpc.noop(name="hanging"), key=f"h{begun}")
        takes.append((w.cluster.leader(other_than=leader) and time.monotonic() - begun,
                      acked_elsewhere(w.cluster, leader, begun)))
        status = leader.status()
        c.check("the node that hangs still answers", status is not None)
        c.check("and does not lead", status and status.leader_id != leader.id, status)
        w.set(leader, 0)
        try:
            hanging.result()
        except grpc.RpcError as e:
            c.check("the submit that hung: its end is said to be unclear",
                    e.code().name in ("DEADLINE_EXCEEDED", "UNAVAILABLE"), e)
        same, text = w.cluster.digests_equal()
        c.check("it catches up", same, text)
    print("#       new leader, next acknowledgement after (s): "
          f"{[(f'{a:.2f}' if a else a, f'{b:.2f}' if b else b) for a, b in takes]}")
    # Twice the longest election timeout (600 ms) of waiting, then one exchange of messages.
    c.check("each handed over within 1.5 s", all(a and a < 1.5 * checks.patience() for a, _ in takes), takes)
    c.check("and jobs went on", all(b and b < 2 * checks.patience() for _, b in takes), takes)


def test_small_delays(c, w):
    """Slow, but working: no reason to elect anybody."""
    for ms in (10, 50, 100):
        for n in w.cluster.nodes:
            w.set(n, ms)
        before = w.term()
        rate, median, errors = throughput(w.cluster.leader())
        c.equal(f"{ms} ms on every node: errors", errors[:3], [])
        c.equal(f"{ms} ms on every node: elections", w.term() - before, 0)
        print(f"#       {ms} ms on every node: {rate:.0f} submits/s, median {median * 1000:.0f} ms")
    for n in w.cluster.nodes:
        w.set(n, 0)


def test_slow_follower(c, w):
    """While the follower's sync hangs, any acknowledgement proves that the leader does not wait for it."""
    leader = w.cluster.leader()
    slow = next(n for n in w.cluster.nodes if n is not leader)
    for ms, what in ((100, "100 ms"), (1000, "1000 ms"), (-1, "a hanging sync")):
        before = w.term()
        w.set(slow, ms)
        load = Load(leader)
        continued = checks.poll_for(lambda x=load: len(x.acknowledged) >= SUBMITS, 10)
        w.set(slow, 0)
        load.end()
        c.check(f"{what}: {SUBMITS} submits are acknowledged", continued, len(load.acknowledged))
        c.equal(f"{what}: errors", load.errors[:3], [])
        c.check(f"{what}: the slow one catches up", *w.cluster.digests_equal(20))
        c.equal(f"{what}: elections", w.term() - before, 0)


def bench_slow_follower(c, w):
    leader = w.cluster.leader()
    slow = next(n for n in w.cluster.nodes if n is not leader)
    throughput(leader, 1)  # warm
    for ms in (100, 1000):
        before = w.term()
        base, rates, errors = [], [], []
        # Other processes can only lower a rate, so the highest of the alternating rounds is compared.
        for _ in range(ROUNDS):
            base.append(throughput(leader, 1)[0])
            w.set(slow, ms)
            rate, _, failed = throughput(leader, 1)
            w.set(slow, 0)
            rates.append(rate)
            errors += failed
            same, text = w.cluster.digests_equal(20)
            c.check(f"{ms} ms: the slow one catches up", same, text)
        rate, base = max(rates), max(base)
        print(f"#       one follower at {ms} ms: {rate:.0f} submits/s, {100 * rate / base:.0f}% of "
              f"{base:.0f}")
        c.equal(f"{ms} ms: errors", errors[:3], [])
        # The goal is 80%, and the line above says what it was; noise gets room. Waiting for the
        # slow one would leave 5% and less.
        c.check(f"{ms} ms: at least 40% of the throughput", rate >= 0.4 * base, rate / base)
        c.equal(f"{ms} ms: elections", w.term() - before, 0)


if __name__ == "__main__":
    world = SlowDisks()
    checks.run(*checks.bind(world, test_the_shim_delays, test_hanging_leader, test_small_delays,
                            test_slow_follower, *[bench_slow_follower] * STRICT))
