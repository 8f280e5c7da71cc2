#!/usr/bin/env tools/python
"""A node that waits says why.

Goal: every few seconds a node that takes no part in its cluster yet says what it waits for, with
the peers that do not answer and the last error of each; one that serves says nothing. Method: real
processes whose peers are killed, or that nobody has added.
"""
import signal

from tests.system.lib import checks
from tests.system.lib.cluster import Cluster, cli, silent_address


def says(node, before, *words):
    """All words in one line that was written since."""
    return checks.poll_for(lambda: any(all(w in line for w in words)
                                       for line in node.log()[before:].splitlines()), 20)


def test_no_majority(c):
    w = Cluster(3, workers=False)
    left, *away = w.nodes
    c.check("nobody waits in a cluster that works",
            all("waiting to take part" not in n.log() for n in w.nodes))
    for n in away:
        n.kill(signal.SIGKILL)
    before = len(left.log())
    c.check("it waits for a leader", says(left, before, "waiting to take part", "a leader; a quorum"), left.log()[-900:])
    for n in away:
        c.check(f"node {n.id} is named with its error", says(
            left, before, "peer is unreachable", f"peer={n.id}", n.peer_address, "refused"),
            left.log()[-900:])
    before = len(left.log())
    c.check("and says so again", says(left, before, "waiting to take part", "a leader; a quorum"), left.log()[-900:])
    away[0].start()
    c.require("it has a leader again", checks.poll_for(w.leader, 15))
    w.stop()


def test_not_added(c):
    w = Cluster(1, workers=False, room=1)
    node = w.new_node(2)
    dead = silent_address()
    live = w.nodes[0].address
    code = w.cli("cluster", "add", "7", silent_address())[0]
    c.equal("a machine that is not up yet", code, 0)
    node.join = f"{dead},{live}"
    node.start()
    c.check("a node that joins says what it waits for", says(
        node, 0, "waiting for the cluster to accept", "change is in progress"), node.log()[-900:])
    c.check("and what each address answers", says(node, 0, "status of a join address", dead, "refused") and
            says(node, 0, "status of a join address", live, "reachable"), node.log()[-900:])
    node.kill(signal.SIGKILL)
    # Its identity is written, nobody has added it, and it is started without --join.
    node.join, node.flags = None, ["--bootstrap=false"]
    before = len(node.log())
    node.start()
    c.check("a node that nobody adds says so", says(node, before, "waiting to take part", "node.advertise_peer",
                                                    node.peer_address), node.log()[-900:])
    w.stop()


def test_client_moves_on(c):
    """A node without any state, such as one that waits for its first snapshot, does not know the feature level."""
    healthy, forming = Cluster(1, workers=False), Cluster(3, workers=False, start=False)
    empty = forming.nodes[0]
    empty.start()
    checks.wait_for(empty.status, 20)
    addresses = f"{empty.address},{healthy.nodes[0].address}"
    results = [cli("run", "--task", "add", address=addresses) for _ in range(8)]  # Each starts at a random address.
    c.equal("the errors of submits that need the level", {errors for code, _, errors in results if code != 0}, set())
    empty.kill()
    healthy.stop()


if __name__ == "__main__":
    checks.run(test_no_majority, test_not_added, test_client_moves_on)
