#!/usr/bin/env tools/python
"""The verdict has the same causes on every node, and a scoped token gets only those of its scope.

Method: three real nodes with authentication. One team's schedule and another team's commands fail.
"""
import json

from tests.system.lib import checks
from tests.system.lib.cluster import cli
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


if __name__ == "__main__":
    checks.run(test_scopes)
