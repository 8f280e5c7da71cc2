#!/usr/bin/env tools/python
"""Goal: a hold keeps the feature level until `chronos cluster finalize`, and without one a backup precedes the rise.

Method: a cluster that is formed with a hold has the level of the previous release, so it stands for an upgraded one.
"""
import json
import os
import pathlib
import shutil
import signal

from tests.system.lib import checks, mounts
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import FEATURE_LEVEL, Cluster, cli

HELD = FEATURE_LEVEL - 1
HOLD = ["--cluster.hold_level", str(HELD)]


def held_cluster(size, disk_mib=0):
    cluster = Cluster(size, start=False, workers=False)
    for node in cluster.nodes:
        node.flags = HOLD
        if disk_mib:
            mounts.tmpfs(node.data_dir, disk_mib)
    cluster.start()
    return cluster


def restart(node):
    node.kill(signal.SIGTERM)
    node.flags = []
    node.start()
    node.cluster.await_ready()


def level(cluster):
    return json.loads(cluster.must("status", "-o", "json"))["feature_level"]


def test_finalize(c):
    cluster = held_cluster(3)
    first, second, holder = cluster.nodes
    restart(first)
    restart(second)
    job = cluster.must("run", "true").strip()
    c.equal("the hold of one member is enough", level(cluster), HELD)
    wait_for(lambda: "node 3 holds" in cluster.must("status"), 10, 0.1)
    wait_for(lambda: not first.status().feature_level_pending, 10)

    holder.kill()
    cluster.await_ready()
    restart(first)
    cluster.must("job", "get", job)
    code, _, err = cli("cluster", "finalize", address=first.address)
    c.check("an absent member prevents the finalization", code == 1 and "is unreachable" in err, err)
    c.equal("and its hold remains", level(cluster), HELD)

    holder.start()
    cluster.await_ready()
    follower = next(n for n in cluster.nodes if n is not cluster.leader())
    wait_for(lambda: cli("cluster", "finalize", address=follower.address)[0] == 0, 20, 0.2)
    c.check("a repetition changes nothing",
            f"already {FEATURE_LEVEL}" in cli("cluster", "finalize", address=follower.address)[1])
    c.check("the status no longer shows the hold", "holds" not in cluster.must("status"))
    c.check("the audit trail has the call", "FinalizeUpgrade" in cluster.must("audit"))
    cluster.await_agreement()
    cluster.stop()


def rise(disk_mib=0):
    """Removes the hold of a single node that has one job. Returns the node, and the backups in its directory."""
    cluster = held_cluster(1, disk_mib)
    node = cluster.nodes[0]
    cluster.must("run", "true")
    restart(node)
    wait_for(lambda: level(cluster) == FEATURE_LEVEL, 20, 0.1)
    node.kill(signal.SIGTERM)
    return node, list(pathlib.Path(node.data_dir).glob("*.backup*"))


def test_backup(c):
    node, files = rise()
    c.require("one backup precedes the rise", len(files) == 1, files)
    c.check("the log names it", str(files[0]) in node.log().partition(f"level={FEATURE_LEVEL}")[0], node.log())
    c.equal("it is valid", cli("backup", "verify", files[0])[0], 0)
    c.check("and has the old level", f"feature level {HELD}" in cli("backup", "inspect", files[0])[1])


def test_new_cluster(c):
    cluster = held_cluster(1)
    node, backup = cluster.nodes[0], f"{cluster.directory}/held.backup"
    cluster.must("backup", "create", backup)
    restore = "restore", backup, "--node-id", "1", "--peer-address", node.peer_address
    for args in ("recover", "--force-new-cluster", "--yes"), restore:
        node.kill(signal.SIGTERM)
        if args is restore:
            shutil.rmtree(node.data_dir)
        code, _, err = cli(*args, "--data-dir", node.data_dir)
        c.require(f"{args[0]} succeeds", code == 0, err)
        cluster.start()
        c.equal("and keeps the held level", level(cluster), HELD)
    restart(node)
    c.check("the level rises without the hold", checks.poll_for(lambda: level(cluster) == FEATURE_LEVEL, 20, 0.1))
    cluster.stop()


def test_no_room(c):
    node, files = rise(disk_mib=400)  # The default reserve is 256 MiB.
    c.equal("without room, no file remains", files, [])
    c.check("and the log reports that", "ERROR raising the feature level without a backup" in node.log(), node.log())


if __name__ == "__main__":
    if not os.environ.get("CHRONOS_TEST_MOUNTS"):
        os.environ["CHRONOS_TEST_MOUNTS"] = "private"
        checks.restart_in_namespaces("--mount")
    checks.run(test_finalize, test_backup, test_new_cluster, test_no_room)
