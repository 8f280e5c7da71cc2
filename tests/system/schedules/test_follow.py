#!/usr/bin/env tools/python
"""Schedules that follow schedules.

Goal: the next run begins when the one before it has ended, once for each tick, whoever leads; what
is not run says why, in every view; files are applied in the order that they need.
Method: three real nodes and the command line; runs that wait for a file, a leader that is killed
while they do.
"""
import json
import pathlib
import signal

from tests.system.lib import checks
from tests.system.lib.cluster import Cluster

PIPELINE = """schedules:
  - name: a-report
    after: [verify, z-backup]
    when: all_done
    job: {noop: true}
  - name: verify
    after: z-backup
    job: {noop: true}
  - name: z-backup
    cron: "@manual"
    job: {noop: true}
"""


def history(w, name):
    return json.loads(w.cli("schedule", "history", name, "-o", "json")[1])["ticks"]


def get(w, name):
    return json.loads(w.cli("schedule", "get", name, "-o", "json")[1])


def create(w, name, *args):
    return w.cli("schedule", "create", name, *args)


def test_command_line(c):
    w = Cluster(3)
    go = pathlib.Path(w.directory) / "go"
    create(w, "backup", "--cron", "@manual", "--cwd", str(w.directory), "--shell",
           "while [ ! -e go ]; do sleep 0.05; done")
    made = create(w, "verify", "--after", "backup", "--", "true")
    c.equal("it says what it follows", made[1].strip(), "verify created, runs after backup")
    create(w, "alarm", "--after", "verify", "--when", "any_failed", "--", "true")
    w.cli("schedule", "trigger", "backup")
    leader = w.leader()
    leader.kill(signal.SIGKILL)
    c.require("another leader", checks.poll_for(w.leader, 20))
    c.equal("nothing has followed yet", history(w, "verify"), [])
    leader.start()
    go.touch()
    c.require("it follows", checks.poll_for(lambda: history(w, "verify"), 30))
    c.require("and is told on", checks.poll_for(lambda: history(w, "alarm"), 30))
    run, = history(w, "verify")
    c.check("once, for the same tick", run["tick_ms"] == history(w, "backup")[0]["tick_ms"] and
            run["reason"] == "TICK_REASON_FOLLOWED", run)
    missed, = history(w, "alarm")
    c.equal("what cannot start names schedule and run",
            (missed["reason"], missed["after"], missed["job_id"]),
            ("TICK_REASON_NOT_FOLLOWED", "verify", run["job_id"]))
    for args, text in ((("list",), "after backup"), (("get", "verify"), "after backup"),
                       (("preview", "verify"), "Runs after backup."),
                       (("history", "alarm"), "upstream verify did not have the required result"),
                       (("missed", "alarm"), run["job_id"])):
        out = w.cli("schedule", *args)
        c.check(f"schedule {args[0]} says so", text in out[1], out)
    c.check("why, too", "verify runs after backup" in w.cli("why", "verify")[1] and
            f"the outcome of run {run['job_id']} of verify" in w.cli("why", "alarm")[1],
            (w.cli("why", "verify"), w.cli("why", "alarm")))
    for args, text in (
            (("create", "x", "--after", "bakcup", "--", "true"), "did you mean backup?"),
            (("create", "x", "--after", "backup", "--cron", "@daily", "--", "true"), "cron"),
            (("update", "backup", "--unset", "cron", "--after", "alarm"),
             "backup depends on alarm, which depends on verify, which depends on backup"),
            (("delete", "backup"), "is a dependency of verify"),
            (("backfill", "verify", "--from", "2026-01-01", "--until", "2026-01-02"), "backup")):
        out = w.cli("schedule", *args)
        c.check(f"refused: {args}", out[0] != 0 and text in out[2], out)
    w.stop()


def test_files(c):
    w = Cluster(1)
    out = w.cli("schedule", "apply", "--source=test", "-", stdin=PIPELINE.encode())
    c.equal("what others follow is made before them", out[0], 0)
    exported = w.cli("schedule", "export")[1]
    c.check("an export is the same again", "3 unchanged" in w.cli(
        "schedule", "apply", "--source=test", "-", stdin=exported.encode())[1], exported)
    w.cli("schedule", "trigger", "z-backup")
    c.require("a fan-in runs when all have ended", checks.poll_for(
        lambda: history(w, "a-report"), 20))
    c.equal("once", [t["fired"] for t in history(w, "a-report")], [True])
    circle = PIPELINE.replace('cron: "@manual"', "after: a-report")
    out = w.cli("schedule", "apply", "--source=test", "-", stdin=circle.encode())
    c.check("a circle is refused in words", out[0] == 2 and "dependency cycle: " in out[2] and
            "which runs after" in out[2], out)
    w.cli("schedule", "update", "z-backup", "-l", "old=yes")
    before = w.cli("schedule", "export")[1]
    conflicts: list[tuple[list[tuple[str, str]], list[str], str]] = [
        ([("z-backup", "a-report")], [], "dependency cycle"),
        ([], ["--prune", "-l", "old=yes"], "would delete z-backup"),
        ([(f"n{i}", "z-backup") for i in range(98)], [], "at most 100 schedules")]
    for entries, options, expected in conflicts:
        text = "schedules:\n- {name: first, cron: '@manual', job: {shell: 'true'}}\n" + "".join(
            f"- {{name: {name}, after: {after}, job: {{shell: 'true'}}}}\n" for name, after in entries)
        for dry in ((), ("--dry-run",)):
            out = w.cli("schedule", "apply", "--source=test", "-", *options, *dry, stdin=text.encode())
            c.check(f"a conflict with stored schedules changes nothing {dry}: {expected}",
                    out[0] == 2 and expected in out[2] and w.cli("schedule", "export")[1] == before, out)
    out = w.cli("schedule", "apply", "--source=test", "--prune", "--prune-whole-source", "-", stdin=b"schedules: []\n")
    c.check("and goes after them", out[0] == 0 and "3 to delete" in out[1], out)
    c.equal("all of them", json.loads(w.cli("schedule", "list", "-o", "json")[1])["schedules"], [])
    w.stop()


if __name__ == "__main__":
    checks.run(test_command_line, test_files)
