#!/usr/bin/env tools/python
"""Schedules skip the days of their calendars, and moved runs happen exactly once.

Goal: ticks on skipped days are recorded and do not affect health. A moved run survives a restart, a failover and edits,
and follows exclusions, ends and pauses. Calendars are protected while in use, are restored from a backup, and raise an
alarm before they end. Method: the clocks of three nodes are stepped through Easter 2027 in Berlin, which lasts from
Friday, March 26, to Monday, March 29, and includes the start of daylight saving time.
"""
import datetime
import json
import os
import time
import zoneinfo
from http.client import HTTPConnection
from typing import Any
from unittest import mock

from tests.system.lib import checks, clocks, rpc
from tests.system.lib.cluster import FEATURE_LEVEL, Cluster, cli
from tests.system.lib.fixture import Fixture

BERLIN = zoneinfo.ZoneInfo("Europe/Berlin")
EASTER = b"2027-03-26 Good Friday\n2027-03-29 Easter Monday\nsat, sun\n2027-12-24\n"
FRIDAYS = "0 9 * * fri"
MOVING = ("--on-skipped-day", "next")
SCHEDULES = {
    "skip": ("0 9 * * *", "--start-within", "1h"),
    "daily": ("0 9 * * *", *MOVING),
    "weekly": (FRIDAYS, *MOVING, "--start-within", "1h"),
    "several": ("0 9,17 26-28 3 *", *MOVING),
    "excluded": (FRIDAYS, *MOVING, "--exclude", "* * * * tue"),
    "ended": (FRIDAYS, *MOVING, "--end", "2027-03-30T00:00:00Z"),
    "paused-before": (FRIDAYS, *MOVING),
    "paused-after": (FRIDAYS, *MOVING),
    "each": (FRIDAYS, *MOVING, "--on", "each"),
    "retimed": (FRIDAYS, *MOVING),
    "dropped": (FRIDAYS, *MOVING),
}


def instant(day: int, hour: int) -> int:
    return int(datetime.datetime(2027, 3, day, hour, tzinfo=BERLIN).timestamp())


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(3, start=False)
        self.clock = clocks.Clock(self.cluster.directory, by_s=instant(26, 6) - time.time())

    def boot(self, cluster: Cluster) -> bool:
        with mock.patch.dict(os.environ, self.clock.environment):
            for node in cluster.nodes:
                if not node.running():
                    node.start()
        return bool(cluster.wait_ready(30))

    def go_to(self, at_s: int) -> None:
        self.clock.set(at_s - time.time())

    def create(self, name: str, calendar: str, cron: str, *options: str) -> None:
        self.cli("schedule", "create", name, "--cron", cron, "--tz", "Europe/Berlin", "--skip-days", calendar, *options,
                 "--", "true")

    def call(self, method: str, **fields: Any) -> Any:
        response = "ScheduleResponse" if method == "GetSchedule" else None
        return self.cluster.live()[0].client.schedule(method, response=response, **fields)

    def history(self, name: str) -> list[tuple[str, str]]:
        """Returns the local time and outcome of each line, oldest first. A busy machine may run a tick late."""
        return [(datetime.datetime.fromtimestamp(t.tick_ms // 1000, BERLIN).strftime("%d %H:%M"),
                 "ran" if t.fired else rpc.schedule_pb.TickReason.Name(t.reason)[12:])
                for t in reversed(self.call("ListTicks", name=name).ticks)]

    def decided(self, at_s: int, *names: str) -> bool:
        return bool(checks.poll_for(lambda: all(
            self.call("GetSchedule", name=n).schedule.watermark_ms >= at_s * 1000 for n in names), 30, 0.1))

    def error(self, *args: str, **options: Any) -> str:
        code, _, err = self.cluster.cli(*args, **options)
        return str(err) if code != 0 else ""


def test_definitions(c: checks.Checks, w: World) -> None:
    c.require("the cluster is ready", w.boot(w.cluster))
    c.check("a missing calendar is rejected",
            "calendar easter does not exist" in w.error("schedule", "create", "x", "-c", "@daily", "--skip-days",
                                                        "easter",
                                                        "--", "true"))
    for name in ("easter", "edited"):
        w.cli("calendar", "set", name, "-", stdin=EASTER)
    soon, last, later = (datetime.date.today() + datetime.timedelta(days=n) for n in (30, 32, 400))
    shown = w.cli("calendar", "set", "soon", "-", stdin=f"{soon}..{last} Freeze\n{later}\n".encode())
    c.check("set shows the next twelve months", shown.endswith(f"months:\n  {soon}..{last}  Freeze\n"), shown)
    w.cli("calendar", "delete", "soon")
    printed = w.cli("calendar", "get", "easter")
    c.equal("get prints the days", printed,
            "sat,sun\n2027-03-26  # Good Friday\n2027-03-29  # Easter Monday\n2027-12-24\n")
    before = w.json("calendar", "list")["calendars"]
    w.cli("calendar", "set", "easter", "-", stdin=printed.encode())
    c.equal("setting the same days changes nothing", w.json("calendar", "list")["calendars"], before)
    for name, options in SCHEDULES.items():
        w.create(name, "easter", *options)
    w.create("reopened", "edited", FRIDAYS, *MOVING)
    c.check("a crontab omits a schedule with a calendar",
            "left out: reopened: it skips the days" in w.cluster.cli("schedule", "export", "--crontab")[1])
    w.cli("schedule", "create", "report", "--after", "weekly", "--", "true")
    for options, words in ((("-c", "@daily", *MOVING), "requires"),
                           (("-c", "@manual", "--skip-days", "easter"), "@manual"),
                           (("--after", "daily", "--skip-days", "easter"), "upstream")):
        c.check(f"{options} is rejected", words in w.error("schedule", "create", "x", *options, "--", "true"))
    w.cli("calendar", "set", "workdays", "-", stdin=b"mon-fri\n")
    for verb, options, rejected in (("create", ("-c", "@daily", "--skip-days", "easter", "--skip-days", "workdays"), 1),
                                    ("create", ("-c", "@daily", "--skip-days", "easter"), 0),
                                    ("update", ("-c", "0 9 * * sat"), 1),
                                    ("update", ("-c", "0 9 * * sat", *MOVING), 0)):
        code, _, err = w.cluster.cli("schedule", verb, "never", *options, "--", "true")
        c.check(f"{verb} {options} is rejected only if no day is left",
                code == 2 * rejected and ("skip every day" in err) == rejected, err)
    w.cli("schedule", "delete", "never")
    w.cli("calendar", "delete", "workdays")
    for body, words in (({"weekdays": ["xy"]}, "weekdays[0]"), ({"days": [{"date": "2027-02-29"}]}, "not a date"),
                        ({"days": [{"date": "2027-01-01"}] * 2}, "occurs twice")):
        http = HTTPConnection(w.node.address, timeout=20)
        http.request("PUT", "/v1/calendars/x", json.dumps(body), {"Content-Type": "application/json"})
        response = http.getresponse()
        c.check(f"the API rejects {body}", response.status == 400 and words in response.read().decode())
    c.check("a calendar in use is kept", "the schedule reopened uses" in w.error("calendar", "delete", "edited"))
    w.cli("schedule", "pause", "paused-before")
    c.equal("the preview shows the skipped and the moved tick",
            [(i.local[:25], i.fires, i.note) for i in w.call("PreviewSchedule", name="weekly", count=2).instants],
            [("2027-03-26T09:00:00+01:00", False, "postponed: calendar easter"),
             ("2027-03-30T09:00:00+02:00", True, "moved from 2027-03-26"), ("2027-04-02T09:00:00+02:00", True, "")])
    c.equal("a preview that starts between them has the moved tick",
            w.call("PreviewSchedule", name="weekly", count=1, from_ms=instant(28, 0) * 1000).instants[0].tick_ms,
            instant(30, 9) * 1000)
    c.check("the CLI shows both",
            all(x in w.cli("schedule", "preview", "weekly") for x in ("postponed:", "moved from")))
    c.equal("the next run is the moved one", w.call("GetSchedule", name="weekly").schedule.next_run_ms,
            instant(30, 9) * 1000)


def test_holidays(c: checks.Checks, w: World) -> None:
    w.go_to(instant(26, 9) - 1)
    c.require("Friday is decided", w.decided(instant(26, 9), *SCHEDULES, "reopened"))
    c.check("why explains the move", "moved from a skipped day" in w.cli("why", "weekly"), w.cli("why", "weekly"))
    w.cli("schedule", "resume", "paused-before")
    w.cli("schedule", "pause", "paused-after")
    edited = w.cli("schedule", "export", "dropped").replace("on_skipped_day: next", "on_skipped_day: skip").encode()
    for args, warns in ((("update", "retimed", "--cron", "0 11 * * fri"), False),
                        (("apply", "--source=test", "-", "--dry-run"), True),
                        (("update", "dropped", "--on-skipped-day", "skip"), True)):
        code, _, err = w.cluster.cli("schedule", *args, stdin=edited)
        c.check(f"{args} warns only if it drops the postponed run",
                code == 0 and ("schedule trigger" in err) == warns, err)
    code, _, err = w.cluster.cli("schedule", "backfill", "dropped", "--only-missed", "--from", "2027-03-26T00:00:00Z",
                                 "--until", "2027-03-26T08:00:00Z")
    c.check("an empty backfill gives the reason", code == 0 and "which a backfill omits" in err, err)
    c.check("a trigger runs on a skipped day", w.call("TriggerSchedule", name="each").outcome.fired)
    for node in w.cluster.nodes:
        node.process.terminate()
        node.wait(20)
    w.go_to(instant(29, 15))
    c.require("the cluster restarts on Monday", w.boot(w.cluster) and w.decided(instant(29, 9), "skip", "daily"))
    w.cli("calendar", "set", "edited", "-", "--remove-upcoming", stdin=b"2027-03-26..2027-03-28\n")
    health = {s.spec.name: (s.health.message, s.missed) for s in w.call("ListSchedules").schedules}
    c.check("all schedules are healthy", set(health.values()) == {("", 0)}, health)
    c.equal("no skipped tick is a missed one", len(w.call("ListTicks", name="skip", only_missed=True).ticks), 0)
    c.check("a run that a pause kept from moving is one",
            "not postponed because of a pause" in w.cli("schedule", "missed", "paused-before"))
    c.check("the calendar that ends raises an alarm", checks.poll_for(
        lambda: "calendar edited is in use and has no date after 2027-03-28" in w.cluster.cli("check")[1], 20, 0.2))


def test_moved_runs(c: checks.Checks, w: World) -> None:
    w.go_to(instant(30, 9) - 1)
    c.require("Tuesday is decided", w.decided(instant(30, 9), "weekly", "several", "each", "retimed", "reopened"))
    c.require("the dependent schedule has run", checks.poll_for(lambda: len(w.history("report")) == 2, 30, 0.1))
    leader = w.cluster.leader()
    leader.kill()
    c.require("another node leads", w.cluster.leader(seconds=20, other_than=leader))
    w.go_to(instant(31, 9) - 1)
    c.require("Wednesday is decided", w.decided(instant(31, 9), "excluded", "skip", "daily"))
    postponed, skipped, moved = ("26 09:00", "POSTPONED"), ("26 09:00", "SKIPPED_DAY"), ("30 09:00", "ran")
    expected = {"skip": [skipped, moved, ("31 09:00", "ran")], "daily": [postponed, moved, ("31 09:00", "ran")],
                "weekly": [postponed, moved], "several": [postponed, moved],
                "retimed": [postponed, ("26 11:00", "POSTPONED"), moved],
                "reopened": [postponed, moved], "excluded": [postponed, ("31 09:00", "ran")], "ended": [skipped],
                "paused-before": [skipped], "paused-after": [postponed, ("30 09:00", "PAUSED")],
                "dropped": [postponed, ("26 09:00", "DELETED")], "report": [("26 09:00", "NOT_FOLLOWED"), moved]}
    for name, lines in expected.items():
        c.equal(f"the history of {name}", w.history(name), lines)
    c.equal("the moved run has a job for each worker, although a trigger came first",
            [t.run.jobs for t in w.call("ListTicks", name="each").ticks if t.tick_ms == instant(30, 9) * 1000], [3])
    for name, count in (("skip", 1), ("weekly", 1), ("dropped", 0)):
        c.equal(f"a backfill of {name} follows the calendar", w.call(
            "BackfillSchedule", name=name, from_ms=instant(26, 0) * 1000, until_ms=instant(31, 0) * 1000,
            dry_run=True).ticks, count)
    w.cli("schedule", "delete", "reopened")
    c.check("the alarm ends with the last user",
            checks.poll_for(lambda: "calendar edited" not in w.cluster.cli("check")[1], 20, 0.2))
    w.cli("calendar", "delete", "edited")
    c.check("the nodes agree after the old leader has caught up", w.boot(w.cluster) and w.cluster.digests_equal())


def test_listed_dates(c: checks.Checks, w: World) -> None:
    if FEATURE_LEVEL < 10:
        return

    def has_alarm(expected: bool) -> bool:
        words = "calendar mixed is in use and has only the dates of recurring events after 2027-04-02"
        return bool(checks.poll_for(lambda: (words in w.cluster.cli("check")[1]) == expected, 20, 0.2))

    def change(verb: str, content: str, *options: str) -> str:
        w.cli("calendar", verb, "mixed", "-", *options, stdin=content.encode(), env=w.clock.environment)
        return str(w.json("calendar", "get", "mixed")["calendar"].get("complete_until", ""))

    recurring, listed = ("BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART:" + x + "\nEND:VEVENT\nEND:VCALENDAR\n"
                         for x in ("20271225\nRRULE:FREQ=YEARLY", "20270402"))
    c.equal("recurring events alone are complete", change("set", recurring), "")
    for more in recurring.replace("1225", "1231"), "sat":
        c.equal("also after an addition without listed dates", change("add", more), "")
    c.equal("added dates limit them", change("add", "2027-04-01"), "2027-04-01")
    c.equal("listed events limit them", change("set", recurring + listed), "2027-04-02")
    w.create("mixed", "mixed", FRIDAYS)
    c.check("their end raises the alarm", has_alarm(True))
    c.equal("more recurring events do not postpone it", change("add", recurring.replace("1225", "1226")), "2027-04-02")
    c.equal("next year's dates do", change("add", "2028-04-14"), "2028-04-14")
    c.check("and end the alarm", has_alarm(False))
    c.equal("an option overrides the date", change("add", "sat", "--complete-until", "2199-01-01"), "")
    w.cli("schedule", "delete", "mixed")


def test_restore(c: checks.Checks, w: World) -> None:
    w.cli("backup", "create", str(w.dir / "backup"))
    restored = Cluster(1, start=False, workers=False)
    node = restored.nodes[0]
    code, _, err = cli("restore", str(w.dir / "backup"), "--data-dir", node.data_dir, "--node-id", "1",
                       "--peer-address",
                       node.peer_address, env=w.clock.environment)
    c.require("the backup is restored", code == 0 and w.boot(restored), err)
    c.equal("it has the calendar", restored.must("calendar", "get", "easter"), w.cli("calendar", "get", "easter"))
    c.check("which is still in use", "uses the calendar" in restored.cli("calendar", "delete", "easter")[2])
    node.kill()


def test_scopes(c: checks.Checks, w: World) -> None:
    admin = {"CHRONOS_TOKEN": w.json("auth", "enable")["token"]}
    team = {"CHRONOS_TOKEN": w.cli("token", "create", "team", "--role", "operator", "--queue", "team",
                                   "--queue", "own", "--queue", "easter", env=admin).strip()}
    w.cli("calendar", "set", "own", "-", stdin=b"sat\n", env=team)
    w.cli("schedule", "create", "own", "-c", "@yearly", "--queue", "team", "--skip-days", "own", "--", "true", env=team)
    c.equal("a team changes a calendar that only it uses",
            w.error("calendar", "set", "own", "-", "--remove-upcoming", stdin=b"sun\n", env=team), "")
    w.cli("schedule", "update", "weekly", "--unset", "skip-days", "--skip-days", "own", env=admin)
    for args in (("set", "own", "-"), ("set", "easter", "-"), ("delete", "easter")):
        error = w.error("calendar", *args, stdin=b"mon\n", env=team)
        c.check(f"{args} is denied without naming the schedule", "outside the scope" in error and "weekly" not in error,
                error)
        c.check("the error has a remedy", "ask an admin" in error, error)
    tasks = {"CHRONOS_TOKEN": w.cli("token", "create", "tasks", "--role", "operator", "--kind", "task",
                                    env=admin).strip()}
    c.check("so is a token for another kind of job",
            "outside the scope" in w.error("calendar", "set", "own", "-", stdin=b"mon\n", env=tasks))
    c.equal("the calendar is unchanged", w.cli("calendar", "get", "own", env=team), "sun\n")


if __name__ == "__main__":
    world = World()
    checks.run(*checks.bind(world, test_definitions, test_holidays, test_moved_runs, test_listed_dates, test_restore,
                            test_scopes),
               on_failure=world.cluster.print_logs)
