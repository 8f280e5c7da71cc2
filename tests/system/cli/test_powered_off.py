#!/usr/bin/env tools/python
"""If most hosts are powered off, a command reports the lost quorum instead of a connection timeout.

Method: two of three nodes are frozen, so that connections to them time out after 2 seconds. The third node responds
quickly. In whichever order a command tries the nodes, its time therefore ends while it waits for a frozen one.
"""
import subprocess

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, Cluster, cli


def test_lost_quorum(c: checks.Checks) -> None:
    cluster = Cluster(3, ["--limits.commit_timeout", "200ms"], workers=False)
    leader = cluster.leader()
    live = next(node for node in cluster.nodes if node is not leader)
    frozen = [node for node in cluster.nodes if node is not live]
    for node in frozen:
        node.freeze()
    checks.wait_for(lambda: "cannot reach a quorum" in cli("queue", "pause", "q", "--timeout", "1s",
                                                           address=live.address)[2], 30)
    commands = {line: processes.start([BIN, *line.split(), "-a", cluster.addresses], stderr=subprocess.PIPE, text=True)
                for line in ("job list --timeout 5500ms", "queue pause q --timeout 5500ms",
                             "schedule delete nightly --yes --timeout 5500ms", "job logs j1 --timeout 5500ms")}
    for line, process in commands.items():
        errors = process.communicate(timeout=60)[1]
        c.check(line, process.returncode == 4 and "cannot reach a quorum" in errors.splitlines()[-1],
                (process.returncode, errors))
    code, _, errors = cli("queue", "pause", "q", "--timeout", "300ms", address=frozen[0].address)
    c.check("a request that was never sent has changed nothing", code == 4 and "unknown" not in errors, (code, errors))
    for node in frozen:
        node.thaw()


if __name__ == "__main__":
    checks.run(test_lost_quorum)
