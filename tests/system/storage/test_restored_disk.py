#!/usr/bin/env tools/python
"""Goal: a node whose data directory was replaced by an old copy raises the alarm log_lost, and no other node does.

Method: three nodes. The test copies the directory of a stopped follower, lets the follower acknowledge more jobs, and
restores the copy.
"""
import pathlib
import shutil
import signal

from tests.system.lib import checks, rpc
from tests.system.lib.fixture import Fixture

MESSAGE = "this node has lost log entries that it had acknowledged"


class CopiedFollower(Fixture):
    def __init__(self):
        super().__init__(3, workers=False, room=1)
        self.node, self.other = (n for n in self.cluster.nodes if n is not self.cluster.leader())
        self.node.kill(signal.SIGTERM)
        shutil.copytree(self.node.data_dir, self.dir / "copy")
        self.node.start()
        self.cluster.await_ready()
        self.client.submit(rpc.noop())

    def await_reports(self):
        """Waits until the other nodes have heard that the follower has applied the job."""
        index = self.node.status().applied_index
        checks.wait_for(lambda: all(x.applied_index >= index for n in self.cluster.nodes
                                    for x in n.status().nodes if x.id == self.node.id), 10)

    def restore(self):
        self.node.kill()
        shutil.rmtree(self.node.data_dir)
        shutil.copytree(self.dir / "copy", self.node.data_dir)

    def alarmed(self):
        """Asks the leader, as `check` does. The node itself can know of its alarm a second earlier."""
        status = checks.wait_for(self.cluster.leader, 10).status()
        return [a.node_id for a in status.active_alarms if a.name == "log_lost"] if status else []

    def check_reported(self, c):
        c.equal("the alarm names the node", checks.poll_for(self.alarmed, 10), [self.node.id])
        c.equal("only that node logs it", [n.id for n in self.cluster.nodes if MESSAGE in n.log()], [self.node.id])


def test_restored(c):
    w = CopiedFollower()
    w.await_reports()
    c.check("an ordinary restart is not reported", MESSAGE not in w.node.log(), w.node.log())
    w.restore()
    w.node.start()
    w.check_reported(c)
    w.cluster.await_agreement()
    output = w.cluster.cli("check")[1]
    c.check("check reports it after the node has caught up", f"node {w.node.id}: log_lost" in output, output)
    w.node.kill()
    w.cluster.nodes.remove(w.node)
    old, w.node = w.node, w.cluster.new_node(4)
    w.cli("cluster", "replace", str(old.id), "4", w.node.peer_address)
    w.node.start()
    checks.wait_for(lambda: w.cluster.is_voter(4) and not w.cluster.member(old.id), 30)
    c.equal("the replacement ends the alarm", w.alarmed(), [])
    w.cluster.stop()


def test_late_witness(c):
    """All nodes restart. The only one that remembers the follower's log returns when that has caught up."""
    w = CopiedFollower()
    w.await_reports()
    leader = next(n for n in w.cluster.nodes if n not in (w.node, w.other))
    w.restore()
    for n in (w.other, leader):
        n.kill(signal.SIGTERM)
    pathlib.Path(leader.data_dir, "peer-logs").unlink()
    leader.start()
    w.node.start()
    checks.wait_for(w.cluster.leader, 10)
    w.cluster.await_agreement()
    c.equal("nothing is known yet", w.alarmed(), [])
    w.other.start()
    w.check_reported(c)
    w.node.kill(signal.SIGTERM)
    w.node.start()
    w.cluster.await_ready()
    w.client.submit(rpc.noop())
    w.await_reports()
    c.equal("a restart ends the alarm", w.alarmed(), [])
    w.cluster.stop()


if __name__ == "__main__":
    checks.run(test_restored, test_late_witness)
