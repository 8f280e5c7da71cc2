#!/usr/bin/env tools/python
"""A join that was interrupted goes on at the next start, wherever it was stopped.

Goal: a new node is killed at each point between its first start and its first word from a leader;
started again with the same command it becomes a voter. An id that an operator removed meanwhile is
used up: the refusal says so, and the same directory joins under another id.
Method: real processes. Each point is held open by what the node waits for at it - nobody answers, no
majority, another change, a port that is taken, a leader that is away - so nothing depends on time.
"""
import os
import signal
import socket

from tests.system.lib import checks
from tests.system.lib.cluster import Cluster, silent_address

REFUSED = 78


def names(node):
    return sorted(os.listdir(node.data_dir))


def kill_when(c, node, what, condition):
    """Started, and killed as soon as the condition holds."""
    node.start()
    c.require(f"it gets so far: {what}", checks.poll_for(condition, 15), node.log()[-600:])
    c.check("and no further", node.running(), node.log()[-600:])
    node.kill(signal.SIGKILL)


def becomes_voter(c, w, node, after):
    node.start()
    c.check(f"stopped {after}: the next start goes on",
            checks.poll_for(lambda: w.is_voter(node.id), 20),
            f"{w.member(node.id)} {node.log()[-600:]}")


def test_nothing_written(c):
    w = Cluster(1, workers=False, room=1)
    node = w.new_node(2)
    node.join, right = silent_address(), node.join
    kill_when(c, node, "it looks for the cluster", lambda: "LOCK" in names(node))
    c.equal("nothing is written yet", names(node), ["LOCK"])
    node.join = right
    becomes_voter(c, w, node, "before anything was written")
    w.stop()


def test_identity_written(c):
    w = Cluster(3, workers=False, room=1)
    node = w.new_node(4)
    away = [n for n in w.nodes[:3] if n is not w.leader()]
    for n in away:
        n.kill(signal.SIGKILL)
    kill_when(c, node, "its identity is written", lambda: "meta" in names(node))
    for n in away:
        n.start()
    c.require("the cluster is back", checks.poll_for(w.leader, 10))
    becomes_voter(c, w, node, "after its identity was written")
    w.stop()


def test_other_change_open(c):
    w = Cluster(1, workers=False, room=1)
    node = w.new_node(2)
    c.equal("a machine that is not up yet", w.cli("cluster", "add", "7", silent_address())[0], 0)
    kill_when(c, node, "it waits for that change", lambda: "change is in progress" in node.log())
    node.start()
    c.check("the next start waits again", not checks.poll_for(
        lambda: node.process.poll() is not None, 1), node.log()[-600:])
    node.kill(signal.SIGKILL)
    c.equal("the change is taken back", w.cli("cluster", "remove", "7")[0], 0)
    becomes_voter(c, w, node, "while another change was open")
    w.stop()


def stop_at_taken_port(c, w, node):
    """The cluster has taken it, and the node ends before it has a log: its port is in use."""
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        s.bind(("127.0.0.1", node.peer_port))
        s.listen(1)
        node.start()
        c.equal("the node cannot listen: exit code", node.wait(15), 1)
    c.check("the cluster has taken it", w.member(node.id), node.log()[-600:])
    c.check("it has no log yet", not any(n.startswith("wal-") for n in names(node)), names(node))


def test_change_committed(c):
    w = Cluster(1, workers=False, room=1)
    node = w.new_node(2)
    stop_at_taken_port(c, w, node)
    becomes_voter(c, w, node, "after the change was committed")
    w.stop()


def with_empty_log(c, w, node):
    """A member that has a log and was never sent anything: whoever leads is away."""
    stop_at_taken_port(c, w, node)
    w.nodes[0].kill(signal.SIGKILL)
    join, node.join = node.join, None
    node.flags = ["--bootstrap=false"]
    kill_when(c, node, "it has a log and waits for a leader", node.status)
    node.join, node.flags = join, []
    c.check("its log is there", any(n.startswith("wal-") for n in names(node)), names(node))
    w.nodes[0].start()
    c.require("the cluster is back", checks.poll_for(w.leader, 10))


def test_log_is_empty(c):
    w = Cluster(1, workers=False, room=1)
    node = w.new_node(2)
    with_empty_log(c, w, node)
    becomes_voter(c, w, node, "before the leader spoke to it")
    w.stop()


def test_removed_meanwhile(c):
    for stop, after in ((stop_at_taken_port, "before it had a log"),
                        (with_empty_log, "with an empty log")):
        w = Cluster(1, workers=False, room=1)
        node = w.new_node(2)
        stop(c, w, node)
        c.equal("an operator removes it", w.cli("cluster", "remove", "2")[0], 0)
        before = len(node.log())
        node.start()
        c.equal(f"stopped {after}: its id is used up: exit code", node.wait(15), REFUSED)
        text = node.log()[before:]
        c.check("it says that another id is needed", "another --node.id" in text, text)
        node.id = 3
        becomes_voter(c, w, node, "and removed, under another id")
        w.stop()


if __name__ == "__main__":
    checks.run(test_nothing_written, test_identity_written, test_other_change_open,
               test_change_committed, test_log_is_empty, test_removed_meanwhile)
