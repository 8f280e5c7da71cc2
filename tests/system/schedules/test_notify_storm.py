#!/usr/bin/env tools/python
"""Notifications during a storm, their content, and cluster alarms.

Goal: a storm of failures is grouped and loses nothing, a notification identifies its origin, a
rejected one blocks no other, and the loss of the leader is reported once. Method: three real nodes
and a webhook receiver on loopback.
"""
import json

from tests.system.lib import checks, rpc
from tests.system.lib.fixture import Fixture
from tests.system.lib.receiver import Receiver

STORM = 250  # more than a queue can hold without grouping


class Storm(Fixture):
    def __init__(self):
        self.receiver = Receiver()
        super().__init__(3, name="prod", flags=[
            "--notify.allow_addresses", "127.0.0.1", "--notify.alarm_delay", "2s",
            "--notify.public_url", "https://chronos.example.com/"])
        self.cli("notify", "create", "ops", "--webhook", self.receiver.url + "/ops")
        self.cli("notify", "rule", "--when", "failed")  # a busy machine may cause alarms

    def notifier(self):
        return json.loads(self.cli("notify", "get", "ops", "-o", "json"))["notifier"]

    def received(self, kind):
        """Returns the data of the notifications of this type, without repeated deliveries."""
        bodies = {r.headers["webhook-id"]: json.loads(r.body) for r in self.receiver.of("/ops")}
        return [b["data"] for b in bodies.values() if b["type"] == kind]


def test_content(c, w):
    w.cli("schedule", "create", "export", "--cron", "@yearly", "--env", "PASSWORD=hunter2",
          "--shell", 'test -n "$PASSWORD" && echo no space; exit 3')
    w.cli("schedule", "trigger", "export")
    got = checks.poll_for(lambda: w.received("schedule.broken"), 10)
    c.require("the failure is reported", got)
    c.equal("it identifies the run",
            [got[0].get(k) for k in ("cluster", "schedule", "command", "exit_code", "output", "url")],
            ["prod", "export", 'test -n "$PASSWORD" && echo no space; exit 3', 3, "no space\n",
             "https://chronos.example.com/#/schedules/export"])
    c.check("it names the host", got[0]["host"].startswith("node"), got[0])
    c.check("it has no values of variables", "hunter2" not in json.dumps(got))
    code, _, err = w.cluster.cli("queue", "set", "q", "--notify-when", "alarm")
    c.check("a queue cannot select alarms", code != 0 and "chronos notify rule" in err, err)


def test_storm(c, w):
    leader = w.cluster.leader()
    w.cli("schedule", "create", "backup", "--cron", "@yearly", "--", "false")
    w.receiver.hold("/ops")
    jobs = []
    for i in range(STORM):
        jobs.append(leader.client.submit(rpc.shell("exit 1")).job_id)
        if i == 20:
            w.cli("schedule", "trigger", "backup")
    c.require("all jobs fail", checks.poll_for(lambda: leader.status().jobs_failed == STORM + 2, 20))
    w.receiver.release("/ops")
    c.require("the queue drains", checks.poll_for(lambda: w.notifier()["waiting"] == 0, 20, 0.2))
    got = w.received("job.broken")
    c.check("the failures are grouped", len(got) < 30, len(got))
    c.equal("the counts add up", sum(d.get("count", 1) for d in got), STORM)
    c.equal("every job is identified once",
            sorted(m["job_id"] for d in got for m in d.get("members", [d])), sorted(jobs))
    c.equal("the schedule's failure arrives", [d["schedule"] for d in w.received("schedule.broken")],
            ["export", "backup"])
    c.equal("nothing is lost", w.notifier()["lost"], 0)


def test_rejected(c, w):
    before = len(w.receiver.of("/ops"))
    w.receiver.answer("/ops", 400, 400, 204)
    client = w.cluster.leader().client
    client.submit(rpc.shell("exit 1"))
    checks.wait_for(lambda: len(w.receiver.of("/ops")) > before, 10)
    later = client.submit(rpc.shell("exit 1")).job_id
    c.check("a later notification overtakes a rejected one",
            checks.poll_for(lambda: later in [d["job_id"] for d in w.received("job.broken")], 15))
    c.check("the rejected one is kept", checks.poll_for(lambda: w.notifier()["waiting"] == 1, 5, 0.2))
    w.cli("notify", "test", "ops")
    c.equal("it is delivered later", (w.notifier()["waiting"], w.notifier()["lost"]), (0, 0))


def test_leader_lost(c, w):
    old = w.cluster.leader()

    def reports(kind):
        return [d for d in w.received(kind) if (d["alarm"], d.get("subject")) == ("dead", f"node {old.id}")]
    w.cli("notify", "rule", "--when", "inherit")
    old.kill()
    c.require("the new leader reports the old one", checks.poll_for(lambda: reports("alarm.raised"), 20))
    old.start()
    c.require("it reports the recovery", checks.poll_for(lambda: reports("alarm.cleared"), 20))
    c.equal("each is reported once", (len(reports("alarm.raised")), len(reports("alarm.cleared"))), (1, 1))


if __name__ == "__main__":
    world = Storm()
    checks.run(*checks.bind(world, test_content, test_storm, test_rejected, test_leader_lost),
               on_failure=world.cluster.print_logs)
