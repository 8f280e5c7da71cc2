#!/usr/bin/env tools/python
"""A node that is behind the leader refuses nothing because of that.

Goal: what was acknowledged before a call counts for it on every node, be it a notifier or a feature
level; what really is not there is refused in words. Method: a follower is frozen while the others
change the cluster. A request waits at its port when it is thawed, so it sees that first.
"""
import contextlib
import http.client
import json
import os

from tests.system.lib import checks
from tests.system.lib.cluster import Cluster, cli, silent_address

JOB = {"shell": "true"}
NEWER_JOB = {"shell": "true", "queue_timeout_ms": 60000}


def schedule(name, **more):
    return {"spec": {"name": name, "cron": ["@yearly"], "job": JOB, **more}}


# Each needs more than feature level 1.
NEWER = [
    ("POST", "/v1/jobs", {"spec": NEWER_JOB}),
    ("POST", "/v1/jobs/batch", {"jobs": [{"spec": JOB}, {"spec": NEWER_JOB}]}),
    ("POST", "/v1/jobs/retry", {"job_ids": ["j11"]}),
    ("POST", "/v1/schedules", schedule("a", job=NEWER_JOB)),
    ("POST", "/v1/schedules", schedule("b", start_within_ms=60000)),
    ("POST", "/v1/schedules/old/trigger", {"env": {"A": "b"}}),
    ("PUT", "/v1/queues/q", {"settings": {"max_running": 1}}),
    ("PUT", "/v1/notifiers/rule", {"all": True, "rule": {"when": ["broken"]}}),
    ("POST", "/v1/notifiers/nobody/test", {}),
    ("POST", "/v1/cluster/workers/nobody/lost", {}),
    ("POST", "/v1/tokens", {"name": "t", "role": "ROLE_VIEWER"}),
]
TOO_NEW = "upgrade them first"


def ask(node, requests, while_frozen=None):
    """[(status, text)], each request on a connection of its own."""
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(contextlib.closing(
            http.client.HTTPConnection(node.address, timeout=60))) for _ in requests]
        for x in connections:  # a new connection would be read after the leader's
            x.request("GET", "/healthz")
            x.getresponse().read()
        if while_frozen:
            node.freeze()
            stack.callback(node.thaw)
            while_frozen()
        for x, (verb, path, body) in zip(connections, requests):
            x.request(verb, path, json.dumps(body), {"Content-Type": "application/json"})
        node.thaw()
        return [(a.status, a.read().decode()) for a in (x.getresponse() for x in connections)]


def start(node):
    os.makedirs(node.data_dir, mode=0o700)
    node.start()


def follower(cluster):
    leader = cluster.leader()
    return leader, next(n for n in cluster.live() if n is not leader)


def test_level(c, cluster):
    """The follower is frozen while the leader still waits for the third member, at level 1."""
    for n in cluster.nodes[:2]:
        start(n)
    leader, late = follower(cluster)
    c.require("the leader knows the follower's version", checks.poll_for(
        lambda: cluster.member(late.id).client_address and cluster.member(late.id).version, 10))

    def raise_level():
        start(cluster.nodes[2])
        (status, text), = ask(leader, [("POST", "/v1/schedules", schedule("old"))])
        c.require("the level rises", status < 300, text)
    for (_, path, _), (status, text) in zip(NEWER, ask(late, NEWER, raise_level)):
        c.check(f"now {path} is known", TOO_NEW not in text and status in (200, 201, 404), (status, text))


def naming(notifier):
    rule = {"to": [notifier]}
    return [("POST", "/v1/schedules", schedule(notifier, notify=rule)),
            ("PUT", "/v1/schedules/old", schedule("old", notify=rule)),
            ("PUT", "/v1/queues/q", {"settings": {"notify": rule}, "fields": ["notify"]}),
            ("PUT", "/v1/notifiers/rule", {"all": True, "rule": rule})]


def test_notifier(c, cluster):
    c.require("all nodes are there", cluster.wait_ready())
    leader, late = follower(cluster)

    def create():
        code, _, err = cli("notify", "create", "team", "--webhook", f"http://{silent_address()}/",
                           address=leader.address)
        c.require("a notifier is made", code == 0, err)
    for (_, path, _), (status, text) in zip(naming("team"), ask(late, naming("team"), create)):
        c.check(f"{path} may name it", status < 300, (status, text))
    for (_, path, _), (status, text) in zip(naming("none2"), ask(late, naming("none2"))):
        c.check(f"{path}: but no other", status == 400 and "no notifier none2" in text, (status, text))


if __name__ == "__main__":
    world = Cluster(3, flags=("--notify.allow_addresses", "127.0.0.1"), start=False, workers=False)
    checks.run(*checks.bind(world, test_level, test_notifier), on_failure=world.print_logs)
