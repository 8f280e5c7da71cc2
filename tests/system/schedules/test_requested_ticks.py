#!/usr/bin/env tools/python
"""Requested ticks run once each and in order, and a trigger's values reach the job and its dependents.

Method: one node. Each run appends its tick to a ledger, and then waits until the test opens its gate. A lock directory
makes a run fail if another run of its schedule is in progress.
"""
import datetime
import json

from tests.system.lib import checks
from tests.system.lib.checks import Checks
from tests.system.lib.cluster import FEATURE_LEVEL
from tests.system.lib.fixture import Fixture

POLICIES = ("skip", "buffer_one", "buffer_all", "cancel_other", "terminate_other", "allow")
DAYS = [f"2020-01-0{day}" for day in (1, 2, 3)]
RANGE = ("--from", "2020-01-01T00:00:00Z", "--until", "2020-01-04T00:00:00Z")
OLD_DAYS = ("--cron", "0 0 1-3 1 *")


class World(Fixture):
    def create(self, name, *options):
        path = self.dir / name
        self.cli("schedule", "create", name, *options, "--shell",
                 f'mkdir {path}.lock && echo "$CHRONOS_SCHEDULED_AT" >>{path} && '
                 f'until test -e {path}.gate; do sleep 0.05; done && rmdir {path}.lock')

    def open(self, name):
        (self.dir / f"{name}.gate").touch()

    def get(self, name):
        return self.json("schedule", "get", name)

    def lines(self, name):
        return (self.dir / name).read_text().split() if (self.dir / name).exists() else []

    def days(self, name, count):
        """Returns the days of the runs, once there have been `count` and none is open."""
        checks.wait_for(lambda: len(self.lines(name)) >= count and not self.get(name)["open_job_ids"], 60, 0.1)
        return [line[:10] for line in self.lines(name)]


def test_policies(c: Checks, w: World) -> None:
    for policy in POLICIES:
        w.create(policy, *OLD_DAYS, "--overlap", policy)
        w.cli("schedule", "backfill", policy, *RANGE)
        code, _, err = w.cluster.cli("schedule", "backfill", policy, *RANGE)
        c.check(f"{policy}: a repeated backfill is rejected", code == 1 and "unfinished backfill" in err, err)
        w.open(policy)
        c.equal(f"{policy}: each tick runs once, in order", w.days(policy, 3), DAYS)


def test_dependent(c: Checks, w: World) -> None:
    w.create("fast", *OLD_DAYS)
    w.create("slow", "--after", "fast", "--finish-within", "1h")
    w.open("fast")
    w.cli("schedule", "backfill", "fast", *RANGE)
    w.days("fast", 3)
    c.equal("the ticks wait in the dependent", w.get("slow")["requested_ticks"], 2)
    w.open("slow")
    c.equal("and run there in order", w.days("slow", 3), DAYS)
    history = w.cli("schedule", "history", "slow", "--json")
    c.check("they have no deadline to miss", "PROMISE_OUTCOME_BROKEN" not in history, history)


def test_paused_dependent(c: Checks, w: World) -> None:
    w.create("source", *OLD_DAYS)
    w.create("middle", "--after", "source")
    w.create("interrupted", "--after", "middle")
    w.create("excluded", "--after", "middle", "--paused")
    w.cli("schedule", "create", "failing", "--after", "source", "--pause-on-failure", "--shell",
          f'test -e {w.dir}/fixed && echo "$CHRONOS_SCHEDULED_AT" >>{w.dir}/failing')
    err = w.cluster.cli("schedule", "backfill", "source", *RANGE)[2]
    c.check("the backfill names a dependent that is already paused", "excluded is paused" in err, err)
    w.cli("schedule", "pause", "interrupted")
    for name in "source", "middle", "interrupted", "excluded":
        w.open(name)
    w.days("middle", 3)
    checks.wait_for(lambda: w.get("failing")["paused"], 60, 0.1)
    c.equal("only a later pause holds the ticks",
            [w.get(name)["requested_ticks"] for name in ("interrupted", "failing", "excluded")], [3, 2, 0])
    (w.dir / "fixed").touch()
    w.cli("schedule", "resume", "interrupted", "failing")
    c.equal("they run after the pause", (w.days("interrupted", 3), w.days("failing", 2)), (DAYS, DAYS[1:]))


def test_fan_in(c: Checks, w: World) -> None:
    """The ticks of an earlier backfill of one upstream schedule nearly fill the dependent's list."""
    for name in "left", "right":
        w.create(name, "--cron", "0 * * 1-2 *", "--paused")
    w.create("joined", "--after", "left", "--after", "right")
    w.open("left")
    w.open("joined")
    w.cli("schedule", "backfill", "right", "--from", "2020-01-01T00:00:00Z", "--until", "2020-02-11T16:00:00Z")
    w.cli("schedule", "cancel-backfill", "right")
    w.open("right")
    w.days("right", 1)
    for name in "left", "right":
        w.cli("schedule", "backfill", name, "--from", "2019-01-01T00:00:00Z", "--until", "2019-01-06T00:00:00Z")
    w.days("joined", 120)
    c.equal("a dependent of two schedules runs each tick of a long backfill", w.lines("joined"), w.lines("left"))


def test_held_level(c: Checks, w: World) -> None:
    """Below level 10, the ticks wait as lost ticks do, and the backfill warns if they can still be dropped."""
    for policy in POLICIES:
        w.create(policy, *OLD_DAYS, "--overlap", policy)
        code, _, err = w.cluster.cli("schedule", "backfill", policy, *RANGE)
        c.equal(f"{policy}: the exit code and the warning", (code, "can drop" in err), (0, policy.endswith("_other")))
        w.open(policy)
        c.equal(f"{policy}: each tick runs once, in order", w.days(policy, 3), DAYS)
    w.create("dependent", "--after", "skip")
    err = w.cluster.cli("schedule", "backfill", "skip", *RANGE, "--dry-run")[2]
    c.check("a dependent schedule causes the warning too", "can drop" in err, err)


def test_regular_ticks(c: Checks, w: World) -> None:
    for name, policy, place in (("turns", "skip", 1), ("spared", "terminate_other", 1), ("ordered", "buffer_all", 3)):
        w.create(name, "--cron", "* * * * * *", "--overlap", policy, "--paused")
        start = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) - datetime.timedelta(hours=1)
        ticks = [f"{start + datetime.timedelta(seconds=i):%Y-%m-%dT%H:%M:%S}" for i in range(4)]
        w.cli("schedule", "backfill", name, "--from", ticks[0] + "Z", "--until", ticks[3] + "Z")
        w.cli("schedule", "resume", name)
        checks.wait_for(lambda name=name: w.get(name)["buffered"] > 2, 60, 0.1)
        w.open(name)
        checks.wait_for(lambda name=name, last=ticks[2]: len(w.lines(name)) > 3 and last in "".join(w.lines(name)), 60)
        ran = [line[:19] for line in w.lines(name)]
        w.cli("schedule", "delete", name)
        c.equal(f"{policy}: the backfill runs whole", [t for t in ran if t in ticks], ticks[:3])
        c.equal(f"{policy}: the place of the first regular tick", [t in ticks for t in ran].index(False), place)


def test_catch_up(c: Checks, w: World) -> None:
    start = datetime.datetime.now(datetime.timezone.utc).replace(microsecond=0) + datetime.timedelta(seconds=5)
    ticks = [f"{start + datetime.timedelta(seconds=i):%Y-%m-%dT%H:%M:%S}" for i in range(5)]
    w.create("late", "--missed", "all", *(f"--cron=@at {tick}Z" for tick in ticks))
    w.cluster.node(1).freeze()
    checks.wait_for(lambda: datetime.datetime.now(start.tzinfo) > start + datetime.timedelta(seconds=7), 60, 0.1)
    w.cluster.node(1).thaw()
    checks.wait_for(lambda: w.get("late")["buffered"] == 4, 60, 0.1)
    c.check("late ticks that wait are no warning", "schedule late" not in w.cluster.cli("check")[1])
    w.open("late")
    w.days("late", 5)
    c.equal("each late tick runs once, in order", [line[:19] for line in w.lines("late")], ticks)


def test_pause_and_cancel(c: Checks, w: World) -> None:
    for name, target in (("held", "held"), ("all-held", "--all")):
        w.create(name, *OLD_DAYS)
        w.cli("schedule", "backfill", name, *RANGE)
        w.cli("schedule", "pause", target)
        w.open(name)
        c.equal(f"pause {target} holds the waiting ticks", (w.days(name, 1), w.get(name)["requested_ticks"]),
                (DAYS[:1], 2))
        w.cli("schedule", "update", name, "--cron", "0 1 1-3 1 *")
        w.cli("schedule", "resume", target)
        c.equal("they run after the pause, despite an edit", w.days(name, 3), DAYS)
    w.create("repaired", *OLD_DAYS, "--paused")
    w.cli("schedule", "backfill", "repaired", *RANGE)
    w.open("repaired")
    c.equal("an earlier pause does not hold them", w.days("repaired", 3), DAYS)
    history = w.cli("schedule", "history", "repaired").splitlines()[1:]
    c.equal("a backfilled tick that has waited is not late", [line.split()[5] for line in history], ["-"] * 3)
    w.create("cancelled", *OLD_DAYS)
    w.cli("schedule", "backfill", "cancelled", *RANGE)
    c.check("the backfill is visible", "2 ticks waiting" in w.cluster.cli("schedule", "get", "cancelled")[1])
    c.equal("two ticks are cancelled", w.cli("schedule", "cancel-backfill", "cancelled").strip(),
            f"cancelled: 2 waiting ticks cancelled, from {DAYS[1]}T00:00:00Z")
    w.open("cancelled")
    c.equal("the current run finishes", w.days("cancelled", 1), DAYS[:1])
    reasons = [t["reason"] for t in w.json("schedule", "history", "cancelled")["ticks"]]
    c.equal("the history has the others", reasons.count("TICK_REASON_CANCELLED"), 2)


def test_skipped_trigger(c: Checks, w: World) -> None:
    w.create("busy", "--cron", "@manual")
    first = w.json("schedule", "trigger", "busy")["outcome"]["job_id"]
    for attempt in ("a skipped trigger", "its repetition"):
        code, out, err = w.cluster.cli("schedule", "trigger", "busy", "--json", "--idempotency-key", "second")
        c.check(f"{attempt} fails, and names the open run", code == 1 and first in err and "outcome" not in out, err)
    w.open("busy")


def test_values(c: Checks, w: World) -> None:
    def schedule(name, params, **when):
        return {"name": name, "overlap": "buffer_all", **when,
                "params": [{"name": param, "type": "boolean", "default": "false"} for param in params],
                "job": {"shell": f"echo ${{DRY:-none}} >>{w.dir / name}"}}
    (w.dir / "s.yaml").write_text(json.dumps({"source": "s", "schedules": [
        schedule("export", ["DRY", "FULL"], cron="@manual"), schedule("publish", ["DRY"], after=["export"]),
        schedule("announce", ["DRY"], after=["publish"])]}))
    w.cli("schedule", "apply", "-f", str(w.dir / "s.yaml"))
    w.cli("schedule", "trigger", "export", "-p", "DRY=true", "--wait")
    c.equal("all dependents receive the value", w.days("announce", 1) + w.lines("publish"), ["true", "true"])
    code, _, err = w.cluster.cli("schedule", "trigger", "export", "-p", "FULL=true")
    c.check("a value that one would miss needs a choice", code == 1 and "publish" in err and "--skip-dependents" in err,
            err)
    w.cli("schedule", "trigger", "export", "-p", "FULL=true", "--skip-dependents", "--wait")
    w.cli("schedule", "trigger", "export", "-p", "FULL=true", "--run-dependents", "--wait")
    c.equal("they run only if asked to", w.days("announce", 2) + w.lines("publish"), ["true", "false"] * 2)
    w.create("plain", "--cron", "@manual")
    w.create("next", "--after", "plain")
    c.equal("a variable needs a choice too", w.cluster.cli("schedule", "trigger", "plain", "-e", "DRY=1")[0], 1)


def test_env_file(c: Checks, w: World) -> None:
    (w.dir / "app.env").write_text("DRY=file\nOTHER=file\n")
    job = {"env_file": str(w.dir / "app.env"), "shell": f"echo $DRY $OTHER >>{w.dir / 'purge'}"}
    (w.dir / "e.yaml").write_text(json.dumps({"source": "e", "schedules": [
        {"name": "purge", "cron": "@manual", "job": job},
        {"name": "flow", "cron": "@manual", "steps": [{"name": "only", "job": job}]}]}))
    w.cli("schedule", "apply", "-f", str(w.dir / "e.yaml"))
    for name in ("purge", "flow"):
        w.cli("schedule", "trigger", name, "-e", "DRY=trigger", "--wait")
    c.equal("the trigger overrides the file, in a job and in a step", w.lines("purge"), ["trigger", "file"] * 2)


if __name__ == "__main__":
    world = World(1)
    parts = [test_policies, test_dependent, test_paused_dependent, test_fan_in, test_regular_ticks,
             test_pause_and_cancel, test_values, test_env_file, test_catch_up]
    checks.run(*checks.bind(world, test_skipped_trigger, *(parts if FEATURE_LEVEL >= 10 else [test_held_level])),
               on_failure=world.cluster.print_logs)
