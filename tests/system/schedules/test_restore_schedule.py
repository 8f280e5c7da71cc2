#!/usr/bin/env tools/python
"""Deleted schedules, and their restoration.

Goal: "Deleted schedules" in docs/reference/schedule-rules.md holds for the CLI and the API. The simulator checks the
state machine under faults, and test_deploy_generated.py draws deployments.
Method: one node with authentication and a worker. Each case has its own names.
"""
import json
import time
from typing import Any

from tests.system.lib import checks
from tests.system.lib.checks import wait_for
from tests.system.lib.fixture import Fixture
from tests.system.lib.receiver import Receiver

DAY_MS = 24 * 3600 * 1000


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(1, flags=["--notify.allow_addresses", "127.0.0.1"])
        self.cluster.token = self.cluster.cli("auth", "enable")[1].strip()
        self.client.metadata = (("authorization", f"Bearer {self.cluster.token}"),)

    def attempt(self, *args: str, token: str = "", stdin: str = "") -> tuple[int, str]:
        code, out, err = self.cluster.cli(*args, stdin=stdin.encode(),
                                          env={"CHRONOS_TOKEN": token or self.cluster.token})
        return code, out + err

    def create(self, name: str, source: str = "", queue: str = "default", **more: Any) -> Any:
        spec = {"name": name, "cron": ["@manual"], "job": {"shell": "true", "queue": queue}, "source": source, **more}
        return self.client.schedule("CreateSchedule", spec=spec, response="ScheduleResponse")

    def get(self, name: str) -> Any:
        return self.client.schedule("GetSchedule", name=name, response="ScheduleResponse").schedule

    def prune(self, name: str) -> None:
        self.client.schedule("DeleteSchedule", name=name, prune=True)

    def ticks(self, name: str) -> list[Any]:
        return list(self.client.schedule("ListTicks", name=name).ticks)

    def deleted(self, prefix: str = "") -> list[Any]:
        return list(self.client.schedule("ListDeletedSchedules", name_prefix=prefix).schedules)


def expect(c: checks.Checks, what: str, result: tuple[int, str], succeeds: bool, text: str) -> None:
    c.check(what, (result[0] == 0) == succeeds and text in result[1], result)


def test_restore(c: checks.Checks, w: World) -> None:
    w.cli("schedule", "create", "report", "--cron", "@every 1s", "--missed", "all", "--", "true")
    w.cli("schedule", "update", "report", "--description", "second")
    c.require("a tick completes", wait_for(lambda: w.get("report").last_completed_tick_ms, 20))
    w.cli("schedule", "pause", "report", "--reason", "audit")
    c.require("its runs finish", wait_for(lambda: not w.get("report").open_job_ids, 20))
    before, fired = w.get("report"), [t.job_id for t in w.ticks("report") if t.fired]
    deleted = w.client.schedule("DeleteSchedule", name="report")
    c.check("it is kept for 30 days", abs(deleted.restorable_until_ms - 30 * DAY_MS - time.time() * 1000) < 60000)
    expect(c, "why explains the name", w.attempt("why", "report"), True, "chronos schedule restore report")
    w.node.kill()
    w.node.start()
    w.cluster.await_ready()
    w.client.metadata = (("authorization", f"Bearer {w.cluster.token}"),)
    expect(c, "it is listed after a restart", w.attempt("schedule", "deleted"), True, "report")
    expect(c, "it is restored paused", w.attempt("schedule", "restore", "report"), True, "it is paused")
    after = w.get("report")
    for field in "spec", "revision", "pause_reason", "last_completed_tick_ms", "created_at_ms", "updated_at_ms":
        c.equal(f"it keeps {field}", getattr(after, field), getattr(before, field))
    c.equal("it keeps its history", [t.job_id for t in w.ticks("report") if t.fired], fired)
    c.equal("and its revisions", len(w.json("schedule", "revisions", "report")["revisions"]), 2)
    c.equal("it is no longer listed", w.deleted("report"), [])

    w.cli("schedule", "resume", "report")
    w.cli("schedule", "delete", "report")
    from_ms = time.time() * 1000
    time.sleep(2.5)  # ticks pass while it is deleted
    until_ms = time.time() * 1000
    w.cli("schedule", "restore", "report")
    c.require("it runs again", wait_for(lambda: w.get("report").last_completed_tick_ms > until_ms, 20))
    times = [t.tick_ms for t in w.ticks("report") if t.fired]
    c.equal("the time between is not caught up", [t for t in times if from_ms < t < until_ms], [])
    c.equal("no tick fires twice", len(set(times)), len(times))
    w.cli("schedule", "delete", "report")


def test_declared_again(c: checks.Checks, w: World) -> None:
    w.create("sync", "shop:a.yaml")
    w.cli("schedule", "pause", "sync")
    w.prune("sync")
    for source in "", "other:a.yaml":
        c.check(f"the source {source!r} starts afresh", not w.create("sync", source).schedule.paused)
        w.cli("schedule", "delete", "sync")
    again = w.create("sync", "shop:moved.yaml", description="changed")
    c.check("its owner restores it with the new definition",
            again.restored and again.schedule.paused and again.schedule.revision == 2, again)
    w.cli("schedule", "delete", "sync")
    c.check("but not after a deletion", not w.create("sync", "shop:moved.yaml").restored)

    ids = [str(d.id) for d in w.deleted("sync")]
    expect(c, "an ambiguous name needs an id", w.attempt("schedule", "restore", "sync"), False, "--id")
    expect(c, "a taken name is rejected", w.attempt("schedule", "restore", "sync", "--id", ids[0]), False, "rename")
    w.cli("schedule", "purge", "sync", "--id", ids[1])
    c.equal("a purge can select one", [str(d.id) for d in w.deleted("sync")], [ids[0], ids[2]])
    w.prune("sync")
    w.cli("schedule", "purge", "sync")
    c.check("after a purge, it starts afresh", not w.create("sync", "shop:moved.yaml").restored)


def test_rollback(c: checks.Checks, w: World) -> None:
    def deploy(names: str, *options: str) -> tuple[int, str]:
        schedules = [{"name": name, "cron": "@manual", "job": {"shell": f"echo {name}"}} for name in names.split()]
        return w.attempt("schedule", "apply", "-", "--prune", "--prune-paused", *options,
                         stdin=json.dumps({"source": "release", "schedules": schedules}))

    deploy("old new")
    w.cli("schedule", "set-completed", "new", "1h")
    w.cli("schedule", "pause", "new")
    tick_ms = w.get("new").last_completed_tick_ms
    expect(c, "a rollback deletes the schedule", deploy("old"), True, "new")
    c.equal("as a prune", [d.pruned for d in w.deleted("new")], [True])
    expect(c, "the next plan shows the restoration", deploy("old new", "--dry-run"), True, "restored")
    deploy("old new")
    c.equal("and the state returns", (w.get("new").paused, w.get("new").last_completed_tick_ms), (True, tick_ms))
    w.cli("schedule", "delete", "new")
    c.check("but not after a deletion", "restored" not in deploy("old new")[1] and not w.get("new").paused)


def test_open_run(c: checks.Checks, w: World) -> None:
    gate = w.dir / "gate"
    w.cli("schedule", "create", "long", "--cron", "@manual", "--shell", f"until test -e {gate}; do sleep 0.05; done")
    job = w.client.schedule("TriggerSchedule", name="long").outcome
    w.cli("schedule", "delete", "long")
    w.cli("schedule", "restore", "long")
    expect(c, "the overlap policy knows the run", w.attempt("schedule", "trigger", "long"), False, job.job_id)
    w.cli("schedule", "delete", "long")
    gate.touch()
    w.wait(job.job_id)
    w.cli("schedule", "restore", "long")
    s = w.get("long")
    c.equal("a run that completes meanwhile counts",
            (s.last_completed_tick_ms, list(s.open_job_ids)), (job.tick_ms, []))


def test_rule_of_open_run(c: checks.Checks, w: World) -> None:
    receiver, gate = Receiver(), w.dir / "failing"
    w.cli("notify", "create", "team", "--webhook", receiver.url)
    w.cli("notify", "rule", "--queue", "default", "--to", "team")
    w.create("muted", "shop:a.yaml", notify={"to": ["none"]},
             job={"shell": f"until test -e {gate}; do sleep 0.05; done; false"})
    job = w.client.schedule("TriggerSchedule", name="muted").outcome
    w.prune("muted")
    c.require("it is restored without its rule", w.create("muted", "shop:a.yaml").restored)
    w.prune("muted")
    gate.touch()
    c.check("after a second deletion, the run does not use the rule of the first",
            wait_for(lambda: any(job.job_id.encode() in r.body for r in receiver.requests), 20))


def test_references(c: checks.Checks, w: World) -> None:
    objects = {"secret": ("set", "key", "--queue", "default"), "calendar": ("set", "closed", "-")}
    for kind, args in objects.items():
        expect(c, f"the {kind} is set", w.attempt(kind, *args, stdin="sun"), True, "")
    w.create("first")
    w.create("second", cron=[], after=["first"])
    w.cli("schedule", "create", "uses", "--cron", "@daily", "--skip-days", "closed",
          "--secret", "KEY=key", "--", "true")
    w.cli("schedule", "delete", "uses", "second", "first")
    expect(c, "a missing upstream is named", w.attempt("schedule", "restore", "second"), False, "first")
    expect(c, "both are restored in order",
           w.attempt("schedule", "restore", "first", "second"), True, "second restored")
    expect(c, "they are linked again", w.attempt("schedule", "delete", "first"), False, "second")
    for kind, args in objects.items():
        expect(c, f"the {kind} can be deleted", w.attempt(kind, "delete", args[1]), True, "")
        expect(c, f"the missing {kind} is named", w.attempt("schedule", "restore", "uses"), False, args[1])
        w.attempt(kind, *args, stdin="sun")
    expect(c, "it is restored with both", w.attempt("schedule", "restore", "uses"), True, "restored")
    expect(c, "and uses the calendar again", w.attempt("calendar", "delete", "closed"), False, "uses")


def test_scopes(c: checks.Checks, w: World) -> None:
    team, viewer = (w.cli("token", "create", role, "--role", role, "--queue", "team").strip()
                    for role in ("submitter", "viewer"))
    w.create("t-private", "shop:a.yaml", "private")
    w.create("t-own", queue="team", job={"task": {"name": "work"}, "queue": "team"})
    w.create("t-shell", queue="team")
    for name in "t-private", "t-own", "t-shell":
        w.prune(name)
    listed = json.loads(w.attempt("schedule", "deleted", "-o", "json", token=viewer)[1])["schedules"]
    c.equal("a token lists only its scope", [d["name"] for d in listed], ["t-shell", "t-own"])
    for command in ("why",), ("schedule", "restore"), ("schedule", "purge"):
        hidden, missing = (w.attempt(*command, name, token=team) for name in ("t-private", "t-nothing"))
        c.equal(f"{command} treats a hidden name as a missing one",
                (hidden[0], hidden[1].replace("t-private", "t-nothing")), missing)
    expect(c, "a viewer can explain", w.attempt("why", "t-own", token=viewer), True, "was deleted")
    expect(c, "but not restore", w.attempt("schedule", "restore", "t-own", token=viewer), False, "submitter")
    expect(c, "a restore needs the job's rights",
           w.attempt("schedule", "restore", "t-shell", token=team), False, "shell")
    expect(c, "the team restores its own", w.attempt("schedule", "restore", "t-own", token=team), True, "restored")
    document = {"source": "shop", "schedules": [
        {"name": "t-private", "cron": "@manual", "job": {"task": "work", "queue": "team"}}]}
    expect(c, "it can reuse the hidden name",
           w.attempt("schedule", "apply", "-", token=team, stdin=json.dumps(document)), True, "t-private")
    c.equal("without taking the hidden state", len(w.deleted("t-private")), 1)


def test_pages(c: checks.Checks, w: World) -> None:
    names = [f"page-{i}" for i in range(7)]
    for name in names:
        w.create(name)
    w.cli("schedule", "delete", *names)
    found, token = [], ""
    while True:
        page = w.client.schedule("ListDeletedSchedules", name_prefix="page-", page_size=3, page_token=token)
        found += [d.name for d in page.schedules]
        if not (token := page.next_page_token):
            break
    c.equal("pages list the last deletion first", found, names[::-1])
    w.cli("schedule", "restore", *(names[i] for i in (3, 0, 6, 1, 5, 2, 4)))
    c.equal("they are restored in any order",
            [s.spec.name for s in w.client.schedule("ListSchedules", name_prefix="page-").schedules], names)


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_restore, test_declared_again, test_rollback, test_open_run,
                            test_rule_of_open_run,
                            test_references, test_scopes, test_pages))
