#!/usr/bin/env tools/python
"""Goal: `chronos support-bundle` works with and without a quorum, and includes no secret, token, input or job output.

Method: a marker is planted in each of these, and in the free text of the status, the settings and the log. The test
first checks that the unfiltered sources contain it.
"""
import pathlib
import re

from tests.system.lib import checks, processes
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import Cluster, cli

MARK = "planted"
SETTINGS = f"""notify:
  heartbeat: http://127.0.0.1:1/{MARK}-key
  proxy: http://user:{MARK}@127.0.0.1:1
worker:
  labels: {{name: {MARK}-label}}
limits:
  watches: 777
"""
LOG = f"""2026-01-01T00:00:00.000Z WARN  a delivery failed node=1 url="http://u:{MARK}@host" term=2
2026-01-01T00:00:00.000Z ERROR another failure error="x node={MARK}" token={MARK}
{{"time":"2026-01-01T00:00:00.000Z","level":"warn","msg":"a JSON line","node":1,"error":"{MARK}"}}
{{"time":"2026-01-01T00:00:00.000Z","level":"error","msg":"m","node":1,"failure":"corrupt data","reason":"{MARK}"}}
2026-01-01T00:00:00.000Z WARN  the event loop stalled ms=126 cause=other cause_ms=126
{MARK} output of a program
chronos: stack: 0x1234 0x0
"""


def test_bundle(c):
    cluster = Cluster(2, ["--worker.forward_output", "stdout", "--log.level", "debug",
                          "--worker.labels", f"name={MARK}-label"])
    directory, node = pathlib.Path(cluster.directory), cluster.nodes[0]
    (directory / "chronos.yaml").write_text(SETTINGS, "ascii")
    cluster.must("secret", "set", "password", stdin=f"{MARK}-secret".encode())
    cluster.must("run", "--task", f"{MARK}-task", "--queue", f"{MARK}-queue", "--input", f'"{MARK}-input"')
    cluster.cli("run", "--wait", "--host", node.worker_id, "--secret", "P=password",
                "--shell", f"echo {MARK}-output; exit 1")
    cluster.must("cluster", "pause", "--reason", f"{MARK}-reason")
    token = cluster.must("token", "create", "ci", "--role", "admin").strip()
    wait_for(lambda: f"{MARK}-output" in node.log(), 20)
    c.check("the status has the marker", MARK in cluster.must("status", "-o", "json"))
    code, out, err = processes.run(node.argv())  # The running node has locked the directory.
    refusal = out + err
    failure = re.search(r' failure="[^"]+"', refusal)
    c.require("a node that cannot start names the failure", code != 0 and failure, refusal)

    def bundle(name):
        (directory / "log").write_text(node.log() + refusal + LOG, "utf-8")
        code, _, err = cli("support-bundle", directory / name, "--config", directory / "chronos.yaml",
                           "--log", directory / "log", "-a", node.address,
                           env={"CHRONOS_TOKEN": token}, seconds=90)
        text = (directory / name).read_text("utf-8")
        c.equal(f"{name}: the command succeeds", code, 0)
        c.equal("no line has a planted value", [x for x in text.splitlines() if MARK in x or token[-16:] in x], [])
        c.equal("the version, settings and log are included", [x for x in (
            cli("version")[1], "watches: 777", "INFO  serving node=1", "a delivery failed node=1", "another failure",
            '"msg":"a JSON line","node":1', "chronos: stack: 0x1234",
            failure[0], '"failure":"corrupt data"') if x not in text], [])
        return text, err

    text, _ = bundle("healthy")
    c.check("the log shows the elections", re.search(r"role changed node=1 role=\w+ term=\d+ leader=\d", text))
    c.check("and the duration of a stall", "the event loop stalled ms=126" in text)
    c.check("the status is included", '"jobs_failed": 1,' in text)
    c.check("so are the metrics", "\nchronos_node_leader " in text and '\nchronos_build_info{version="' in text, text)
    c.equal("an existing file is not replaced", cli("support-bundle", directory / "healthy")[0], 1)
    cluster.nodes[1].lose_host()
    wait_for(lambda: (s := node.status()) and s.leader_id == 0, 20)
    text, _ = bundle("no-quorum")
    c.check("it shows that there is no leader", '"leader_id": 0,' in text and "no_leader" in text, text)
    c.check("and has the node's metrics", "\nchronos_node_leader 0\n" in text, text)
    node.lose_host()
    text, err = bundle("no-node")
    c.check("a missing section is reported",
            "==== status\n(unavailable)" in text and '"status" is unavailable' in err, err)


if __name__ == "__main__":
    checks.run(test_bundle)
