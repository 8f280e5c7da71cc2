#!/usr/bin/env tools/python
"""A timed pause never shortens another pause unless the request says so.

Method: each part pauses a schedule, all schedules, a queue and a task twice, on three nodes. A follower that is
behind is one that was frozen during the first pause, and finds the second request waiting at its port.
"""
import dataclasses
import datetime
import json
import re
import signal
import time
from typing import Any

from tests.system.cluster.test_behind import ask
from tests.system.lib import checks
from tests.system.lib.cluster import Cluster, Node, cli

Json = dict[str, Any]


@dataclasses.dataclass(frozen=True)
class Target:
    command: str  # The command line, with a placeholder for "pause" or "resume".
    path: str
    body: Json = dataclasses.field(default_factory=dict)

    def args(self, verb: str = "pause") -> list[str]:
        return self.command.format(verb).split()

    def request(self, hours: int, **more: Any) -> tuple[str, str, Json]:
        return "POST", f"/v1/{self.path}", {"until_ms": (int(time.time()) + hours * 3600) * 1000, **self.body, **more}


TARGETS = [Target("schedule {} report", "schedules/report/pause"), Target("schedule {} --all", "schedules/pause?all"),
           Target("queue {} mail", "queues/mail/pause"),
           Target("queue {} mail --task send", "queues/mail/pause-task", {"task": "send"})]


class World(Cluster):
    def __init__(self) -> None:
        super().__init__(3, workers=False)
        for name in "report", "other":
            self.must("schedule", "create", name, "--cron", "@yearly", "--label", "team=a", "--", "true")

    def run(self, *args: str) -> tuple[str, str]:
        """Returns the output and the warnings of a command."""
        code, out, err = cli(*args, address=self.nodes[0].address)
        if code != 0:
            raise checks.Abort(f"{args}: {code} {out} {err}")
        return out, err

    def stored(self, target: Target) -> tuple[bool, str]:
        """Returns whether the pause is indefinite, and its reason."""
        if target.command.startswith("queue"):
            queue = json.loads(self.must("queue", "get", "mail", "-o", "json"))["queue"]
            found = queue["tasks"][0] if target.body else queue
        else:
            found = json.loads(self.must("schedule", "get", "report", "-o", "json"))
            found = found.get("schedule", found)
        if not found["paused"]:
            raise checks.Abort(f"{target.command} is not paused")
        return int(found["paused_until_ms"]) == 0, found["pause_reason"].removeprefix("all schedules are paused: ")

    def lead(self, node: Node) -> None:
        def leads() -> bool:
            self.cli("cluster", "transfer-leader", "--to", str(node.id))
            return self.leader() is node

        if self.leader() is not node:
            checks.wait_for(leads, 30, 0.1)


def test_longer_pause_stays(c: checks.Checks, w: World) -> None:
    for t in TARGETS:
        w.run(*t.args(), "--reason", "incident")
        out, err = w.run(*t.args(), "--until", "1h", "--reason", "routine", "-o", "json")
        longer = json.loads(out)["longer_pause"]
        c.equal(f"{t.path}: the response", (longer["kept"], int(longer["until_ms"]), longer["reason"]),
                (True, 0, "incident"))
        c.check("the warning names the reason and the option",
                all(part in err for part in ("stays paused", "incident", "--shorten")), err)
        c.equal("the pause is unchanged", w.stored(t), (True, "incident"))
        _, err = w.run(*t.args(), "--until", "2h", "--reason", "repaired", "--shorten")
        c.check("--shorten replaces it, with a warning", w.stored(t) == (False, "repaired") and "now ends" in err, err)
        w.run(*t.args(), "--until", "1h", "--reason", "routine")
        c.equal("a timed pause stays too", w.stored(t), (False, "repaired"))
        _, err = w.run(*t.args(), "--until", "1h")
        end = datetime.datetime.fromisoformat(re.findall(r"schedule lost .*--until (\S+)", err)[0])
        c.check("the command for lost ticks covers that pause", end.timestamp() > time.time() + 5400, err)
        _, err = w.run(*t.args(), "--until", "3h", "--reason", "extended")
        c.check("a later end applies", w.stored(t) == (False, "extended") and "already" not in err, err)
        w.run(*t.args("resume"))


def test_several_schedules(c: checks.Checks, w: World) -> None:
    w.run("schedule", "pause", "report", "--reason", "incident")
    out, _ = w.run("schedule", "pause", "--label", "team=a", "--until", "1h", "--drop-buffered")
    c.equal("each schedule has its own outcome", out, "other paused\nreport already paused\n")
    c.equal("--drop-buffered leaves the longer pause", w.stored(TARGETS[0]), (True, "incident"))
    w.run("schedule", "resume", "other")
    for reason in "", "incident":
        w.run("schedule", "pause", "report", "--reason", reason)
        w.run("schedule", "pause", "--label", "team=a")
        c.equal("a pause by label keeps another reason", w.stored(TARGETS[0]), (True, reason))
        code, out, err = w.cli("schedule", "resume", "--label", "team=a")
        c.check("a resume by label rejects different reasons", code == 2 and not out and "--reason" in err, err)
        out, _ = w.run("schedule", "resume", "--label", "team=a", "--reason", "paused by label")
        c.equal("and ends only the selected pause", (out, w.stored(TARGETS[0])), ("other resumed\n", (True, reason)))
    w.run("schedule", "resume", "--label", "team=a")


def test_follower_behind(c: checks.Checks, w: World) -> None:
    for t in TARGETS:
        w.lead(w.nodes[0])
        (status, text), = ask(w.nodes[1], [t.request(1, reason="routine")],
                              lambda t=t: w.run(*t.args(), "--reason", "incident"))
        c.require(f"{t.path} succeeds", status == 200, text)
        c.equal("it reports the longer pause", json.loads(text)["longer_pause"]["kept"], True)
        c.equal("which is unchanged", w.stored(t), (True, "incident"))
        w.run(*t.args("resume"))


def pause_concurrently(w: World, t: Target) -> tuple[bool, str]:
    """Sends a long and a short pause at once. Returns whether the long one has stayed, and the other's response."""
    _, (_, text) = ask(w.nodes[1], [t.request(2, reason="long"), t.request(1, reason="short")], lambda: None)
    has_stayed = w.stored(t)[1] == "long"
    w.run(*t.args("resume"))
    return has_stayed, text


def test_concurrent_pauses(c: checks.Checks, w: World) -> None:
    for t in TARGETS:
        c.check(f"{t.path}: a concurrent pause is not shortened", *pause_concurrently(w, t))
        w.run(*t.args(), "--reason", "incident")
        w.run(*t.args(), "--until", "1h", "--keep-longer")
        c.equal("--keep-longer is the default", w.stored(t), (True, "incident"))
        first, second = w.must("audit", "-o", "json").splitlines()[-2:]
        c.check("the audit trail says so", "longer_pause" not in first and "longer_pause=kept" in second, second)
        w.run(*t.args("resume"))


def test_restart(c: checks.Checks, w: World) -> None:
    """A node replays the pauses that it has missed."""
    w.nodes[2].kill(signal.SIGKILL)
    w.await_ready()
    w.run("queue", "pause", "mail", "--reason", "incident")
    w.run("queue", "pause", "mail", "--until", "1h")
    w.nodes[2].start()
    w.await_ready()
    c.check("the nodes agree", w.digests_equal())
    c.equal("the pause is unchanged", w.stored(TARGETS[2]), (True, "incident"))
    w.run("queue", "resume", "mail")


def test_usage(c: checks.Checks, w: World) -> None:
    for options in ("--shorten",), ("--until", "1h", "--shorten", "--keep-longer"):
        for t in TARGETS[0], TARGETS[2]:
            code, _, err = w.cli(*t.args(), *options)
            c.check(f"{t.path} rejects {options}", code == 2 and "--shorten" in err, err)


if __name__ == "__main__":
    world = World()
    checks.run(*checks.bind(world, test_usage, test_longer_pause_stays, test_several_schedules, test_follower_behind,
                            test_concurrent_pauses, test_restart), on_failure=world.print_logs)
