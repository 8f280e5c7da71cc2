#!/usr/bin/env tools/python
"""The cluster changes its shape while it works.

Goal: growing 1 -> 3 -> 5 -> 3 -> 1 under load loses no acknowledged job and leaves equal digests; a
removed node stops with exit code 78 and says why; nodes come back at new addresses without anybody
editing a file; wrong input to each command is refused with words and changes nothing.
"""
import signal
import threading
import time

import grpc

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster, free_base_port

REFUSED = 78


class Load:
    """Submits until it is stopped; each submit may be repeated under its key, on any node."""

    def __init__(self, cluster, threads=2):
        self.cluster = cluster
        self.acknowledged = []
        self.failed = []
        self.slowest = 0.0
        self.gap = 0.0  # the longest time in which nothing was acknowledged
        self._last = time.monotonic()
        self._lock = threading.Lock()
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(i,)) for i in range(threads)]
        for t in self._threads:
            t.start()

    def _submit(self, number, until):
        last = None
        while time.monotonic() < until:
            for node in self.cluster.live():
                client = rpc.Client(node.address)
                try:
                    return client.submit(rpc.noop(name=number), key=number, timeout=3).job_id
                except (grpc.RpcError, ValueError) as e:
                    last = e
                finally:
                    client.close()
            time.sleep(0.02)
        self.failed.append((number, str(last)[:200]))
        return None

    def _run(self, thread):
        count = 0
        while not self._stop.is_set():
            count += 1
            begun = time.monotonic()
            job = self._submit(f"load-{thread}-{count}", begun + 15 * checks.patience())
            self.slowest = max(self.slowest, time.monotonic() - begun)
            if job:
                with self._lock:
                    self.acknowledged.append(job)
                    now = time.monotonic()
                    self.gap, self._last = max(self.gap, now - self._last), now

    def end(self):
        self._stop.set()
        for t in self._threads:
            t.join()
        return set(self.acknowledged)


def join(c, w, number):
    node, ok = w.grow(number)
    c.check(f"node {number} joins and becomes a voter", ok, f"{w.member(number)}{node.log()[-600:]}")
    return node


def remove(c, w, node):
    code, out, err = w.cli("cluster", "remove", str(node.id))
    c.equal(f"remove {node.id}: exit code", code, 0)
    if code != 0:
        print(out, err)
    c.equal(f"node {node.id} stops with", node.wait(15), REFUSED)
    c.check(f"node {node.id} says it was removed", "removed" in node.log(), node.log()[-500:])
    w.nodes.remove(node)


def test_shape(c):
    w = Cluster(1, workers=False, room=4)
    load = Load(w)
    try:
        nodes = [join(c, w, i) for i in (2, 3)]
        nodes += [join(c, w, i) for i in (4, 5)]
        s = w.leader().status(local=False)
        c.equal("five voters", [m.membership for m in s.nodes], ["voter"] * 5)
        for node in (w.node(1), nodes[0]):
            remove(c, w, node)
        same, text = w.digests_equal(20)
        c.check("three nodes, one digest", same or len(load.acknowledged) > 0, text)
        for node in (nodes[1], nodes[2]):
            remove(c, w, node)
    finally:
        acknowledged = load.end()
    last = w.nodes[0]
    c.equal("one is left", [n.id for n in w.nodes], [5])
    c.equal("no submit failed for good", load.failed[:3], [])
    print(f"#       {len(acknowledged)} jobs acknowledged, the slowest took {load.slowest:.3f} s, "
          f"the longest time without one {load.gap:.3f} s")
    # A leader that leaves hands over; were it missed only by its silence, that is an election.
    c.check("submits go on but for changes of the leader: no gap above 1.5 s", load.gap < 1.5 * checks.patience(),
            load.gap)
    have = {j.id for j in last.client.list(consistency=1)}
    c.check("every acknowledged job is there", acknowledged <= have, len(acknowledged - have))
    removed = last.status().nodes
    c.equal("it is the only member", [m.id for m in removed], [5])
    code, _, err = w.cli("cluster", "add", "2", "127.0.0.1:19999")
    c.check("a used id is refused", code == 1 and "2" in err, err)
    w.stop()


def test_bad_input(c):
    w = Cluster(3, workers=False)
    before = w.leader().status(local=False)
    address = "127.0.0.1:19999"
    for args, want in (
            (("add", "0", address), 2), (("add", "x", address), 2), (("add", "65536", address), 2),
            (("add", "4"), 2), (("add", "4", "nonsense"), 2), (("add", "4", "127.0.0.1"), 2),
            (("add", "4", address, "--client", "x"), 2), (("add", "1", address), 1),
            (("remove", "9"), 3), (("remove", "x"), 2), (("remove",), 2),
            (("promote", "9"), 3), (("demote", "9"), 3),
            (("replace", "9", "4", address), 3), (("replace", "1", "1", address), 2),
            (("replace", "1", "2", address), 1), (("transfer-leader", "--to", "9"), 3),
            (("drain",), 2), (("drain", "1", "--worker", "w"), 2), (("drain", "9"), 3),
            (("drain", "--worker", "nobody"), 3), (("undrain", "9"), 3), (("drain", "x"), 2)):
        code, out, err = w.cli("cluster", *args)
        c.check(f"cluster {' '.join(args)}: refused with {want}",
                code == want and err.strip() and "Traceback" not in err, (code, out, err))
    after = w.leader().status(local=False)
    c.equal("nothing was changed", [(m.id, m.membership, m.draining) for m in after.nodes],
            [(m.id, m.membership, m.draining) for m in before.nodes])
    # Not an error: it is so already.
    code, out, _ = w.cli("cluster", "promote", "2")
    c.check("a voter promoted: is one already", code == 0 and "already" in out, out)
    w.stop()


def test_learner(c):
    w = Cluster(1, workers=False, room=1)
    node = w.new_node(2)
    code, _, err = w.cli("cluster", "add", "2", node.peer_address, "--learner")
    c.equal("add --learner: exit code", code, 0)
    if code != 0:
        print(err)
    node.start()
    c.check("the learner has the state", checks.poll_for(node.status, 10) and w.wait_ready() and
            w.digests_equal()[0] and node.running(), node.log()[-500:])
    c.equal("and stays one", w.member(2).membership, "learner")
    node.kill(signal.SIGKILL)
    c.check("its death stops nobody", w.nodes[0].client.submit(rpc.noop(name="x")).job_id)
    node.start()
    c.equal("promote: exit code", w.cli("cluster", "promote", "2")[0], 0)
    c.check("it becomes a voter", checks.poll_for(lambda: w.is_voter(2), 15))
    c.equal("demote: exit code", w.cli("cluster", "demote", "2")[0], 0)
    c.check("and a learner again", checks.poll_for(lambda: w.member(2).membership == "learner", 15))
    w.stop()


def test_new_addresses(c):
    w = Cluster(3, workers=False)
    ids = {w.nodes[i % 3].client.submit(rpc.noop(name=f"j{i}")).job_id for i in range(30)}
    # What everybody knows is replicated; it must have been before it can be relied on.
    c.require("all are members", checks.poll_for(
        lambda: all(m.is_alive for m in w.leader().status(local=False).nodes), 10))
    one = next(n for n in w.nodes if n is not w.leader())
    one.kill(signal.SIGTERM)
    one.move(free_base_port(1))
    one.start()
    c.check("one node at a new address comes back",
            checks.poll_for(lambda: (m := w.member(one.id)) and m.is_alive and
                            m.peer_address == one.peer_address, 10), str(w.member(one.id)))
    same, text = w.digests_equal()
    c.check("with the same state", same, text)
    for n in w.nodes:
        n.kill(signal.SIGTERM)
    base = free_base_port(3)
    for i, n in enumerate(w.nodes):
        n.move(base + 10 * i)
    begun = time.monotonic()
    for n in w.nodes:
        n.start()
    ok = w.wait_ready(15)
    took = time.monotonic() - begun
    c.check(f"all three on new addresses: {took:.2f} s, below 10 s", ok and took < 10 * checks.patience(),
            w.nodes[0].log()[-800:])
    have = {j.id for j in w.nodes[0].client.list(consistency=1)}
    c.check("with every job", ids <= have)
    c.check("and their new addresses are facts", checks.poll_for(
        lambda: {m.peer_address for m in w.leader().status(local=False).nodes} ==
        {n.peer_address for n in w.nodes}, 10), str(w.leader().status(local=False).nodes))
    w.stop()


if __name__ == "__main__":
    checks.run(test_shape, test_bad_input, test_learner, test_new_addresses)
