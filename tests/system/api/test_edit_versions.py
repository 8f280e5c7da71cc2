#!/usr/bin/env tools/python
"""The options --version and --create-only, for every kind of object that has them.

Goal: a stale edit, the creation of an existing name and the edit of a deleted object change nothing, also if the object
was created again. A held upgrade rejects the condition. Method: the CLI against one node, which starts at level 9.
"""
import dataclasses
import json
from collections.abc import Callable, Sequence
from http.client import HTTPConnection
from typing import Any

from tests.system.lib import checks
from tests.system.lib.checks import wait_for
from tests.system.lib.fixture import Fixture


@dataclasses.dataclass
class Kind:
    """The commands for one object. Each "{}" in their arguments, and their input, is a number that makes a change."""

    edit: str
    read: str
    versions: Callable[[Any], Sequence[int]]  # returns one element if the object exists
    delete: str = ""
    create: str = ""  # if it is empty, edit creates the object
    stdin: str = ""
    has_create_only: bool = True


def versions_in(key: str) -> Callable[[Any], Sequence[int]]:
    return lambda response: [item["version"] for item in response[key]]


KINDS = {
    "calendar": Kind("calendar set x -", "calendar list", versions_in("calendars"), "calendar delete x",
                     stdin="2099-01-0{}"),
    "secret": Kind("secret set x", "secret list", versions_in("secrets"), "secret delete x", stdin="long value {}"),
    "queue": Kind("queue set x --max-running {}", "queue list", versions_in("queues"),
                  "queue set x --max-running none"),
    "login rule": Kind("login-rule create x --claim groups=ops --role viewer --replace --ttl {}h", "login-rule list",
                       versions_in("rules"), "login-rule delete x", has_create_only=False),
    "notifier": Kind("notify rotate-secret x", "notify list", versions_in("notifiers"), "notify delete x",
                     "notify create x --webhook http://127.0.0.1:1/", has_create_only=False),
    "rule of a pattern": Kind("notify rule --queue x* --after {}", "notify rule", versions_in("queue_rules"),
                              "notify rule --queue x* --delete"),
    "rule of the cluster": Kind("notify rule --after {}", "notify rule", lambda response: [response["rule_version"]]),
    "retention": Kind("cluster retention --ended {}d", "cluster retention",
                      lambda response: [response["retention_version"]], has_create_only=False),
}


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(1, flags=["--cluster.hold_level", "9"], workers=False)

    def change(self, kind: Kind, command: str, number: int, *options: object) -> str:
        """Returns the error message, or an empty string after a success."""
        code, _, err = self.cluster.cli(*command.format(number).split(), *map(str, options),
                                        stdin=kind.stdin.format(number).encode())
        return str(err) if code != 0 else ""

    def put_queue(self, version: int) -> tuple[int, str]:
        """Changes the queue x over HTTP with If-Match. Returns the status and the body."""
        connection = HTTPConnection(self.node.address, timeout=30)
        connection.request("PUT", "/v1/queues/x", '{"settings": {"max_running": 9}}',
                           {"Content-Type": "application/json", "If-Match": f'"{version}"'})
        with connection.getresponse() as response:
            return response.status, response.read().decode()

    def version(self, kind: Kind) -> int:
        return int(max(kind.versions(json.loads(self.cli(*kind.read.split(), "--json"))), default=0))


def test_held(c: checks.Checks, w: World) -> None:
    for name, kind in KINDS.items():
        c.equal(f"{name}: is created", w.change(kind, kind.create or kind.edit, 1), "")
        error = w.change(kind, kind.edit, 2, "--version", 1)
        c.check(f"{name}: level 9 rejects the condition", "upgrade is held" in error, error)
    error = w.change(KINDS["secret"], "secret set x --queue other", 2)
    c.check("a secret moves without a version", "first change only its queues (--keep-value)" in error, error)
    w.cli("secret", "set", "x", "--queue", "other", "--keep-value")
    status, body = w.put_queue(1)
    c.check("the node rejects it too", status == 409 and "not supported by all nodes" in body, (status, body))
    w.cli("cluster", "finalize")
    c.require("the level rises", wait_for(lambda: w.version(KINDS["queue"]) > 0, 30))


def test_conditions(c: checks.Checks, w: World) -> None:
    for name, kind in KINDS.items():
        first = w.version(kind)
        c.equal(f"{name}: an object of level 9 has a version", w.change(kind, kind.edit, 2, "--version", first), "")
        second = w.version(kind)
        c.check(f"{name}: the version increases", second > first > 0, (first, second))
        for command in filter(None, (kind.edit, kind.delete)):
            error = w.change(kind, command, 3, "--version", first)
            c.check(f"{command}: is stale", f"is at version {second}" in error, error)
        if kind.has_create_only:
            c.check(f"{name}: the name is taken", "already exists" in w.change(kind, kind.edit, 3, "--create-only"))
        c.equal(f"{name}: nothing has changed", w.version(kind), second)
        if not kind.delete:
            continue
        c.equal(f"{name}: is deleted", w.change(kind, kind.delete, 0, "--version", second), "")
        error = w.change(kind, kind.edit, 3, "--version", second)
        c.check(f"{name}: stays deleted", "does not exist" in error and w.version(kind) == 0, error)
        options = ["--create-only"] if kind.has_create_only else []
        c.equal(f"{name}: is created again", w.change(kind, kind.create or kind.edit, 2, *options), "")
        c.check(f"{name}: has a new version", "is at version" in w.change(kind, kind.edit, 3, "--version", second))


def test_unchanged(c: checks.Checks, w: World) -> None:
    before = {name: w.version(kind) for name, kind in KINDS.items()}
    for name, kind in KINDS.items():
        if name != "notifier":  # each rotation generates another secret
            c.equal(f"{name}: is set to the same values", w.change(kind, kind.edit, 2), "")
    w.cli("queue", "pause", "x")
    w.cli("notify", "rule", "--queue", "other", "--after", "2")
    w.cli("notify", "rule", "--queue", "other", "--delete")
    c.equal("no version has changed", {name: w.version(kind) for name, kind in KINDS.items()}, before)


def test_if_match(c: checks.Checks, w: World) -> None:
    version = w.version(KINDS["queue"])
    c.equal("If-Match admits one of two equal requests", [w.put_queue(version)[0] for _ in range(2)], [200, 412])


def test_rename(c: checks.Checks, w: World) -> None:
    w.cli("schedule", "create", "a", "--cron", "@yearly", "--", "true")
    version = w.json("schedule", "get", "a")["version"]
    code, _, err = w.cluster.cli("schedule", "rename", "a", "b", "--version", str(version + 1))
    c.check("a stale rename fails", code != 0 and f"is at version {version}" in err, err)
    w.cli("schedule", "rename", "a", "b", "--version", str(version))


if __name__ == "__main__":
    world = World()
    checks.run(*checks.bind(world, test_held, test_conditions, test_unchanged, test_if_match, test_rename),
               on_failure=world.cluster.print_logs)
