#!/usr/bin/env tools/python
"""The verdict has the same causes on every node, and a scoped token gets only those of its scope.

Method: three real nodes with authentication. One team's schedule and another team's commands fail. Single nodes
cover the limit on unhealthy schedules and the metrics of a paused task. Another cluster covers the status
without the list of workers.
"""
import concurrent.futures
import json
import re
import urllib.request

from tests.system.lib import checks
from tests.system.lib.cluster import Cluster, cli
from tests.system.lib.fixture import Fixture
from tests.system.lib.teams import Teams


def test_scopes(c):
    w = Teams(3)
    tokens = {"admin": w.admin, **{queue: w.token(queue, "viewer", "--queue", queue)
                                   for queue in "abc"}}
    w.must("schedule", "create", "nightly", "--cron", "@manual", "--queue", "a", "--", "false")
    w.must("schedule", "trigger", "nightly")
    for _ in range(5):
        w.must("job", "submit", "--queue", "b", "--", "false")

    def verdict(name, node):
        run = {"address": node.address, "env": {"CHRONOS_TOKEN": tokens[name]}}
        found = json.loads(cli("status", "-o", "json", **run)[1])["verdict"]
        return (cli("check", "--timeout", "60s", **run)[0], found["severity"],
                [(cause["name"], int(cause["count"])) for cause in found["causes"]])

    schedule, queue = ("schedule_failed", 1), ("queue_failing", 1)
    for name, expected in {"admin": (2, "SEVERITY_CRITICAL", [schedule, queue]),
                           "a": (2, "SEVERITY_CRITICAL", [schedule]),
                           "b": (1, "SEVERITY_WARNING", [queue]), "c": (0, "SEVERITY_INFO", [])}.items():
        for node in w.cluster.nodes:
            c.check(f"the token {name} at {node.address}", checks.poll_for(lambda: verdict(name, node) == expected, 30),
                    verdict(name, node))
    for queue, state in ("a", "active"), ("b", "failing"):
        c.check(f"the queue {queue} is {state}", re.search(rf"^{queue} +{state} ", w.must("queue", "list"), re.M))


def test_many_unhealthy_schedules(c):
    """Each schedule has only a warning, because its last three runs were cancelled."""
    w = Fixture(1)
    w.cli("queue", "pause", "default")
    path = w.dir / "schedules.yaml"
    path.write_text(json.dumps({"schedules": [{"name": f"s{i}", "cron": "@manual", "job": {"shell": "true"}}
                                              for i in range(1001)]}))
    w.cli("schedule", "apply", "--source=test", "-f", str(path))

    def trigger(i):
        request = urllib.request.Request(f"http://{w.node.address}/v1/schedules/s{i}/trigger", b"{}",
                                         {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=60) as response:
            response.read()

    for _ in range(3):
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            list(pool.map(trigger, range(1001)))
        w.cli("job", "cancel", "--queue", "default")

    def views():
        return w.cluster.cli("check", "--timeout", "60s")[0], w.json("status")["verdict"]["severity"]

    c.equal("1,001 warnings are critical", views(), (2, "SEVERITY_CRITICAL"))
    w.cli("schedule", "delete", "s0")
    c.equal("1,000 are a warning", views(), (1, "SEVERITY_WARNING"))


def test_paused_task(c):
    w = Fixture(1)
    oldest = 'chronos_queue_oldest_pending_timestamp_seconds{queue="mail"}'
    paused = 'chronos_task_paused{queue="mail",task="send"} 1'

    def series():
        with urllib.request.urlopen(f"http://{w.node.address}/metrics", timeout=60) as response:
            page = response.read().decode()
        return [name for name in (oldest, paused) if f"\n{name}" in page]

    w.cli("job", "submit", "--queue", "mail", "--task", "send")
    w.cli("queue", "pause", "mail", "--task", "send")
    c.equal("a paused task has a series, and its jobs do not count as waiting", series(), [paused])
    w.cli("queue", "resume", "mail", "--task", "send")
    c.equal("after the pause", series(), [oldest])
    w.cli("queue", "pause", "mail", "--task", "send")
    w.cli("job", "submit", "--queue", "mail", "--task", "receive")
    c.equal("the jobs of another task still count", series(), [oldest, paused])


def test_omit_workers(c):
    cluster = Cluster(3)

    def status(node, query=""):
        with urllib.request.urlopen(f"http://{node.address}/v1/cluster?with_verdict=true{query}", timeout=60) as page:
            s = json.load(page)
        return [w["id"] for w in s["workers"]], s["worker_counts"], [cause["name"] for cause in s["verdict"]["causes"]]

    cluster.must("worker", "drain", "node1")
    counts = {"total": 3, "alive": 3, "connected": 3}
    for node in cluster.nodes:
        for query, workers in ("", ["node1", "node2", "node3"]), ("&omit_workers=true", []):
            c.check(f"node {node.id} lists {len(workers)} workers, counts three and finds one available",
                    checks.poll_for(lambda: status(node, query) == (workers, counts, []), 30), status(node, query))
    node = Cluster(1, workers=False).nodes[0]
    c.equal("the verdict without any worker", status(node, "&omit_workers=true"),
            ([], dict.fromkeys(counts, 0), ["no_live_worker"]))


if __name__ == "__main__":
    checks.run(test_scopes, test_many_unhealthy_schedules, test_paused_task, test_omit_workers)
