#!/usr/bin/env tools/python
"""The alarm for a lost worker that has no jobs.

Goal: the notification, the status, the check and the metric agree while the alarm lasts and after it
ends. Method: one real node, a worker that is killed and then forgotten, and a webhook receiver on loopback.
"""
import json
import re
import urllib.request

from tests.system.lib import checks
from tests.system.lib.fixture import Fixture
from tests.system.lib.receiver import Receiver

WAIT_S = 30


def test_idle_worker(c: checks.Checks) -> None:
    receiver = Receiver()
    w = Fixture(1, flags=["--notify.allow_addresses", "127.0.0.1", "--notify.alarm_delay", "1s",
                          "--worker.heartbeat_interval", "1s", "--worker.lease", "4s"])

    def notified(kind: str) -> bool:
        bodies = [json.loads(r.body) for r in receiver.of("/ops")]
        return any(b["type"] == kind and b["data"].get("subject") == "worker web1" for b in bodies)

    def counts() -> "list[int]":
        """Returns how often the response, the status, the check and the metric report the worker."""
        with urllib.request.urlopen(f"http://{w.cluster.nodes[0].address}/metrics", timeout=WAIT_S) as page:
            metric = re.findall(r'^chronos_cluster_alarms{name="worker_lost"} (\d+)', page.read().decode(), re.M)
        return [sum(a["name"] == "worker_lost" for a in w.json("status")["active_alarms"]),
                w.cli("status").count("worker web1: "), w.cluster.cli("check")[1].count("WARNING: worker web1: "),
                int(metric[0])]

    w.cli("notify", "create", "ops", "--webhook", receiver.url + "/ops")
    worker = w.cluster.start_worker("web1")
    c.require("the worker joins", checks.poll_for(lambda: "web1" in w.cli("status"), WAIT_S))
    worker.kill()
    c.require("its loss is notified", checks.poll_for(lambda: notified("alarm.raised"), WAIT_S))
    c.equal("and reported once everywhere", counts(), [1, 1, 1, 1])
    w.cli("worker", "forget", "web1")
    c.require("the end is notified", checks.poll_for(lambda: notified("alarm.cleared"), WAIT_S))
    c.equal("and reported everywhere", counts(), [0, 0, 0, 0])


if __name__ == "__main__":
    checks.run(test_idle_worker)
