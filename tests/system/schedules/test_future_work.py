#!/usr/bin/env tools/python
"""A request that removes or changes future work says what it did.

Method: REPORTS has every write of the API that can do so, with the parts that check its commands. OTHERS has the
remaining writes, so a new method fails this test until it is classified. Each part runs commands on one node, and
looks for the facts in their output. A method can remove work in several ways, so test_endings also classifies every
field of a definition, and ends a schedule with each such field through each command.
"""
import concurrent.futures
import datetime
import json
import os
import pathlib
import re
import sys
from unittest import mock

from tests.system.lib import checks
from tests.system.lib.checks import Checks
from tests.system.lib.cluster import FEATURE_LEVEL, silent_address
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import post

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "tools" / "generate"))
from schema import Schema  # noqa: E402

WAITS = "--queue", "closed", "--", "true"  # The queue is paused, so a run stays pending.
DROPPED = "dropped 2 ticks that were waiting"
AT = "@at 2150-01-01T00:00:00Z"
NEVER = "warning: ended: .*(never fire again|calendars)"


class World(Fixture):
    def says(self, c, line, *facts, stdin=None, code=0, quiet=False):
        """Checks that the output matches each fact. If quiet is true, it must not contain a warning."""
        args = line.split() if isinstance(line, str) else line
        got, out, err = self.cluster.cli(*args, stdin=stdin and stdin.encode())
        c.check(" ".join(args), got == code and all(re.search(fact, out + err) for fact in facts)
                and not (quiet and "warning" in err), (got, out, err))

    def buffering(self, name):
        """Creates a schedule with an open run and two buffered ticks."""
        self.cli("schedule", "create", name, "--cron", "@yearly", "--overlap", "buffer_all", *WAITS)
        for _ in range(3):
            self.cli("schedule", "trigger", name)


def day(offset):
    return str(datetime.datetime.now(datetime.UTC).date() + datetime.timedelta(offset))


def files(**schedules):
    return json.dumps({"source": "team", "schedules": [
        {"name": name, "job": {"shell": "true"}, **fields} for name, fields in schedules.items()]})


def test_calendars(c: Checks, w: World) -> None:
    w.says(c, "calendar set days -", "3 dates", stdin=f"sat\n{day(-9)}\n{day(0)} Today\n{day(6)}\n", quiet=True)
    w.cli("schedule", "create", "user", "--cron", "@yearly", "--skip-days", "days", "--", "true")
    w.says(c, "calendar add days -", "2 new upcoming days, and now 4 dates",
           stdin=f"sun\n{day(0)}\n{day(7)}\n", quiet=True)
    w.says(c, "calendar get days", "sat,sun", f"{day(0)}  # Today", day(6), day(7))
    w.says(c, "calendar set days - --dry-run", f"would no longer skip them: sat, {day(0)}, {day(6)};",
           stdin=f"sun\n{day(7)}\n")
    for line in "add days", "set absent":
        w.says(c, f"calendar {line} - --dry-run", "sun", stdin="sun\n", quiet=True)
    w.says(c, f"calendar set days - --dry-run --timeout 100ms --address {silent_address()}",
           "cannot check which days", stdin="sun\n")
    for days, lost in ((f"sun\n{day(7)}\n", f"sat, {day(0)}, {day(6)}"), (f"sun\n{day(0)}..{day(7)}", "sat"),
                       (f"sat,sun\n{day(0)}\n{day(7)}\n", day(6))):
        w.says(c, "calendar set days -", "--remove-upcoming: is required", f"days: {lost};",
               "chronos calendar add days", stdin=days, code=1)
    w.says(c, "calendar set days -", "3 dates", stdin=f"sat,sun\n{day(0)}\n{day(6)}\n{day(7)}\n", quiet=True)
    w.says(c, "calendar set days - --remove-upcoming", f"no longer skip them: sat, {day(0)}, {day(6)};",
           "chronos calendar add days", stdin=f"sun\n{day(7)}\n")
    found = json.loads(w.cli("calendar", "set", "days", "-", "--remove-upcoming", "--json", stdin=day(8).encode()))
    c.equal("the response has the days", (found["removed"], found["added"]), (["sun", day(7)], [day(8)]))
    w.says(c, "calendar add typo -", "typo", stdin="sat\n", code=3)
    w.says(c, "calendar delete days", "the schedule user uses", code=1)
    dates = [day(10 + i) for i in range(24)]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        replies = list(pool.map(lambda d: post(w.node.address, "calendars/days/days", {"days": [{"date": d}]}), dates))
    c.equal("concurrent additions each report their own date", [body.get("added") for _, body in replies],
            [[d] for d in dates])
    c.equal("and keep all dates", w.cli("calendar", "get", "days").split(), [day(8), *dates])


def test_definitions(c: Checks, w: World) -> None:
    cases = ((("--cron", "0 10 * * ? *"), 2, r'means ".*10.*" here.*EventBridge.*write "0 10 \* \* \*"'),
             (("--cron", "0 0 9 ? * 2-6 *"), 2, "Tuesday to Saturday.*Quartz.*mon-fri.*tue-sat"),
             (("--every", "1d", "--tz", "America/New_York"), 2, "America/New_York has no effect"),
             (("--cron", "0 9 * * *", "--exclude", "0 0 25 12 *"), 2, r'matches no tick.*"\* \* 25 12 \*"'),
             (("--cron", "0 * * * *", "--exclude", "30 * * * *"), 0, "matches no tick"),
             (("--cron", "0 9 * * mon", "--exclude", "* * * * sun"), 0, "matches no tick"),
             (("--every", "1d", "--exclude", "* 9-17 * * *"), 0, "matches no tick"),
             (("--cron", "0 0 9 ? * mon-fri"), 0, ""), (("--cron", "0 9 ? * 1-5"), 0, ""),
             (("--every", "5m", "--tz", "Europe/Berlin"), 0, ""),
             (("--cron", "0 9 * * *", "--exclude", "* * 29 2 *"), 0, ""),
             (("--cron", "0 9 * * *", "--exclude", "* * * 24 12 * 2150"), 0, ""))
    for i, (options, code, fact) in enumerate(cases):
        w.cli("schedule", "create", f"edit{i}", "--cron", "@yearly", "--paused", "--", "true")
        for args in (("create", f"doubt{i}", "--paused", *options, "--", "true"), ("update", f"edit{i}", *options),
                     ("preview", *options)):
            w.says(c, ("schedule", *args), fact, code=code, quiet=not fact and args[0] != "update")
    w.says(c, ("schedule", "describe", "0 10 * * ? *"), "EventBridge")
    for text in "15 12 ? * sun,mon *", "cron(0 1 * * ? *)":
        w.says(c, ("schedule", "create", "invalid", "--cron", text, "--", "true"), "EventBridge", code=2)
    for option in " --dry-run", "":
        w.says(c, "schedule apply -f -" + option, "aws.*EventBridge", stdin=files(aws={"cron": "0 10 * * ? *"}), code=2)
    status, body = post(w.node.address, "schedules", {"spec": {"name": "aws", "cron": ["0 10 * * ? *"],
                                                               "job": {"shell": "true"}}})
    c.check("the HTTP API rejects a mistake", status == 400 and "EventBridge" in str(body), body)
    # A later change of its calendar turns the times of this schedule into a stored mistake.
    w.cli("calendar", "set", "closed", "-", stdin=b"sun")
    stored = files(stored={"cron": "0 9 * * sat", "skip_days": "closed"})
    w.says(c, "schedule apply -f -", stdin=stored)
    w.cli("calendar", "add", "closed", "-", stdin=b"sat")
    w.says(c, "schedule apply -f -", stdin=stored)
    w.says(c, "schedule update stored --description new", "warning: .*skip every day")
    w.says(c, ("schedule", "update", "stored", "--cron", "0 8 * * sat"), "skip every day", code=2)
    for verb in "pause", "export", "delete":
        w.says(c, f"schedule {verb} stored")


def test_upstream_times(c: Checks, w: World) -> None:
    def create(name, *options, code=0):
        w.says(c, ("schedule", "create", name, *options, "--paused", "--", "true"), "no tick in common" * (code != 0),
               code=code)

    for name, cron in {"two": "0 2 * * *", "three": "0 3 * * *", "hourly": "0 * * * *", "half": "30 * * * *",
                       "leap": "0 2 29 2 *", "monday": "0 2 * * mon", "manual": "@manual"}.items():
        create(name, "--cron", cron, "--tz", "Europe/Berlin")  # Once a year, 02:00 moves to 03:00.
    create("relay", "--after", "three")
    for a, b, code in (("two", "three", 2), ("two", "relay", 2), ("hourly", "half", 2), ("two", "hourly", 0),
                       ("leap", "monday", 0), ("three", "relay", 0), ("two", "manual", 0)):
        create(f"{a}-{b}", "--after", a, "--after", b, code=code)
    w.says(c, "schedule update two-hourly --merge --after half", "no tick in common", code=2)
    for name in "two", "hourly":  # Each edit but the last leaves no common tick.
        w.says(c, ("schedule", "update", name, "--cron", "15 2 * * *"))
        w.says(c, f"schedule update two-hourly --description {name}")

    apply, join = "schedule apply -f -", {"after": ["a", "b"]}
    apart = {"a": {"cron": "0 2 1 1 *"}, "b": {"cron": "0 3 1 1 *"}}
    w.says(c, apply, "no tick in common", "nothing was changed", stdin=files(**apart, join=join), code=2)
    w.says(c, apply, stdin=files(**apart))
    w.says(c, apply, "1 to create, 1 to change", stdin=files(a=apart["a"], b=apart["a"], join=join))
    w.cli("schedule", "delete", "join", "a", "b", "two-hourly", "two-manual", "two")


def test_edits(c: Checks, w: World) -> None:
    w.buffering("edited")
    w.says(c, "schedule update edited --description new", "updated, next run", quiet=True)
    w.says(c, "schedule update edited --tz Asia/Tokyo", DROPPED, "starting with that of 20",
           "from UTC to Asia/Tokyo, and the next tick moves from .*-01-01T00:00:00Z to .*-12-31T15:00:00Z")
    w.says(c, "schedule rollback edited 1", "from Asia/Tokyo to UTC", "next run")
    w.says(c, "schedule update edited --cron @manual", "no run is scheduled")
    w.cli("schedule", "create", "hashed", "--cron", "H H 1 1 *", "--", "true")
    w.says(c, "schedule rename hashed moved", "next run moves from")
    w.says(c, "schedule rename edited still", "renamed to still", quiet=True)


# For each field that can leave a schedule without a future run, the keys that do so.
ENDINGS = {"cron": {"cron": "@at 2020-01-01T00:00:00Z"}, "exclude": {"cron": AT, "exclude": "* * * * *"},
           "start_ms": {"cron": AT, "start": "2151-01-01T00:00:00Z"}, "end_ms": {"end": "2020-01-01T00:00:00Z"},
           "max_runs": {"max_runs": 1}, "day_match": {"cron": "0 0 0 1 1 wed 2020,2150", "day_match": "and"},
           "skip_days": {"skip_days": "always"}}
# These fields move, delay or handle ticks, or do not concern them.
OTHER_FIELDS = """name description on_skipped_day after when time_zone dst missed catchup_window_ms overlap
    max_per_worker pause_on_failure spread_ms jitter_ms start_within_ms finish_within_ms longer_than_ms remove_after_ms
    keep_runs keep_runs_max keep_bytes_max notify labels job steps params source"""


def test_endings(c: Checks, w: World) -> None:
    c.equal("every field of a definition is classified", sorted([*ENDINGS, *OTHER_FIELDS.split()]),
            sorted(field.name for field in Schema().messages["chronos.v1.ScheduleSpec"].fields))
    w.cli("calendar", "set", "always", "-", stdin=b"mon\ntue\nwed\nthu\nfri\nsat\n2150-01-01\n")
    w.cli("schedule", "apply", "-f", "-", stdin=files(ended={"cron": "@every 1s"}).encode())
    checks.wait_for(lambda: w.json("schedule", "get", "ended").get("fired"), 20, 0.1)
    for keys in ENDINGS.values():
        w.says(c, "schedule apply -f -", stdin=files(ended={"cron": AT}), quiet=True)
        for option in " --dry-run", "":
            w.says(c, "schedule apply -f -" + option, NEVER, stdin=files(ended={"cron": AT} | keys))
    w.says(c, ("schedule", "update", "ended", "--cron", "@at 2020-01-01T00:00:00Z"), NEVER)
    w.cli("schedule", "delete", "ended")


def test_deletions(c: Checks, w: World) -> None:
    w.buffering("deleted")
    w.cli("schedule", "pause", "deleted", "--reason", "incident")
    w.says(c, "schedule delete deleted", DROPPED, "was paused: incident")
    w.cli("schedule", "create", "labelled", "--cron", "@yearly", "--paused", "--label", "a=b", "--", "true")
    w.says(c, "schedule delete --label a=b --yes", "labelled was paused", "labelled deleted")
    yearly = {"cron": "@yearly"}
    w.cli("schedule", "apply", "-f", "-", stdin=files(kept=yearly, pruned=yearly).encode())
    w.cli("schedule", "pause", "pruned", "--reason", "pays twice")
    w.says(c, "schedule apply -f - --prune --prune-paused", "- pruned", "paused: pays twice",
           r"~ kept  cron; next run .* -> ", stdin=files(kept={"cron": "0 0 2 7 *"}))


def test_completed_ticks(c: Checks, w: World) -> None:
    daily = {"cron": "@daily", "paused": True}
    w.cli("schedule", "apply", "-f", "-", stdin=files(kept=daily, export=daily).encode())
    w.says(c, "schedule set-completed export 2020-01-05", "skip the time from the beginning to 2020-01-05")
    w.says(c, "schedule set-completed export 2020-01-03", "repeat the time from 2020-01-03.* to 2020-01-05")
    prune = "schedule apply -f - --prune --prune-paused"
    for option, remedy in (" --dry-run", "rename export renamed"), ("", "set-completed renamed 2020-01-03T00:00:00Z"):
        w.says(c, prune + option, "warning: export: .*renamed .*will not have its last completed tick",
               f"chronos schedule {remedy}", stdin=files(kept=daily, renamed=daily))

    load = {"cron": "0 3 29 2 *", "job": {"shell": "./load"}}
    w.says(c, prune, stdin=files(kept=daily, load=load))
    w.cli("schedule", "set-completed", "load", "2020-01-03")
    w.says(c, prune, "chronos schedule rename load ingest", "chronos schedule delete load",
           stdin=files(kept=daily, ingest=load), code=2)
    w.says(c, prune, "chronos schedule rename load ingest", code=2,
           stdin=files(kept=daily, ingest={"cron": "5 3 29 2 *", "job": {"shell": "./load", "retry": 3}}))
    for name, text in ("old", files(kept=daily)), ("new", json.dumps({"source": "new", "schedules": [
            {"name": "ingest", **load}]})):
        (w.dir / name).mkdir()
        (w.dir / name / "all.yaml").write_text(text, encoding="ascii")
    w.says(c, f"schedule apply {w.dir}/old {w.dir}/new --prune", "chronos schedule rename load ingest", code=2)
    w.says(c, prune + " --dry-run", "- load", stdin=files(kept=daily, ingest={**load, "paused": True}))
    w.cli("schedule", "rename", "load", "ingest")
    w.says(c, prune, "2 unchanged", stdin=files(kept=daily, ingest=load), quiet=True)

    def script(line: str) -> str:
        return files(kept=daily, fetch={**load, "job": {"shell": line}})

    w.says(c, prune, "chronos schedule rename ingest fetch", stdin=script("./fetch"), code=2)
    (w.dir / "new/all.yaml").write_text(json.dumps({"source": "new", "schedules": [
        {"name": "fetch", **load, "job": {"shell": "./fetch"}}]}), encoding="ascii")
    w.says(c, f"schedule apply {w.dir}/old {w.dir}/new --prune", "chronos schedule rename ingest fetch", code=2)
    w.says(c, prune, "- ingest", stdin=script("./load --customer 7"))

    def replace(old, new, *expected, code=0):
        w.says(c, prune, stdin=files(kept=daily, before={"cron": "0 4 29 2 *", "job": old}))
        w.cli("schedule", "set-completed", "before", "2020-01-03")
        w.says(c, prune + " --dry-run", *expected, code=code,
               stdin=files(kept=daily, later={"cron": "0 5 29 2 *", "job": new}))

    replace({"image": "registry:5000/backup:1"}, {"image": "registry:5000/report:1"}, "- before")
    replace({"image": "registry:5000/backup:1"}, {"image": "registry:5000/backup:2"}, "rename before later", code=2)
    replace({"shell": "./sync", "working_dir": "/srv/a"}, {"shell": "./sync", "working_dir": "/srv/b"}, "- before")


def test_imports(c: Checks, w: World) -> None:
    crontab = w.dir / "crontab"
    crontab.write_text("# chronos: one\n0 0 1 1 * true\n# chronos: two\n0 0 1 1 * false\n")
    w.says(c, f"schedule import {crontab}", r"\+ one  next run")
    crontab.write_text("# chronos: one\n0 0 2 7 * true\n")
    w.says(c, f"schedule import {crontab} --prune", r"~ one .*next run .* -> ", "- two")


def test_manual_runs(c: Checks, w: World) -> None:
    w.cli("schedule", "create", "close", "--cron", "@daily", "--tz", "Europe/Berlin", "--", "true")
    w.says(c, "schedule backfill close --from 2024-12-31 --until 2025-01-01 --dry-run",
           r"ambiguous.*2024-12-31T00:00:00\+01:00.*2024-12-31T00:00:00Z", code=2)
    w.says(c, "schedule backfill close --from 2024-12-31T00:00:00+01:00 --until 2025-01-01T00:00:00+01:00",
           "2024-12-30 23:00", quiet=True)
    for name, args in ("triggered", ()), ("filled", ("--from", "2010-01-01", "--until", "2010-02-01")):
        w.buffering(name)
        w.cli("schedule", "update", name, "--overlap", "terminate_other")
        if args and FEATURE_LEVEL >= 10:  # a backfill displaces nothing
            w.says(c, ("schedule", "backfill", name, *args), "waiting", quiet=True)
        else:
            w.says(c, ("schedule", "backfill" if args else "trigger", name, *args), DROPPED)


def test_stops(c: Checks, w: World) -> None:
    """test_lost_ticks.py checks the reports at the end of these stops."""
    w.buffering("stopped")
    w.says(c, "schedule pause stopped --drop-buffered", "2 buffered ticks dropped")
    w.says(c, "schedule pause stopped --until 1h --shorten", "warning: .*pause",
           "chronos schedule lost .* stopped")
    w.says(c, "schedule resume stopped", "stopped resumed")
    w.says(c, "cluster pause", "no jobs start and no schedules fire")
    w.says(c, "cluster resume", "has resumed")
    w.cli("schedule", "create", "held", "--cron", "@yearly", "--paused", "--", "true")
    exports = ("schedule", "export"), ("schedule", "export", "held", "stopped")
    before = [w.cli(*args) for args in exports]
    w.cli("cluster", "pause")
    c.equal("an export has the same pauses while the cluster is paused", [w.cli(*args) for args in exports], before)
    w.says(c, "schedule delete held", "held was paused;")
    w.cli("cluster", "resume")
    w.says(c, "cluster drain 1", "no new jobs")
    w.says(c, "cluster undrain 1", "new jobs again")
    for task in "", " --task send":
        w.says(c, f"queue pause mail --until 1h{task}", "paused", "chronos schedule lost --queue mail")
        w.says(c, f"queue resume mail{task}", "mail")
    w.says(c, "queue set mail --max-running 7", r"\b7\b")


def test_jobs(c: Checks, w: World) -> None:
    def submit(*options):
        return w.cli("job", "submit", "--queue", "later", "--delay", "1h", *options, "--", "true").strip()
    w.cli("queue", "pause", "later")
    job = submit()
    w.says(c, f"job run-now {job}", "1 job queued")
    w.says(c, f"job cancel {job}", f"{job}  Cancelled")
    w.says(c, f"job retry {job}", "is retried as")
    submit()
    w.says(c, "job cancel --queue later", "2 jobs .*cancelled")
    job = submit("--unique", "key")
    w.says(c, f"job get {job}", submit("--unique", "key", "--unique-conflict", "replace"))
    w.cli("secret", "set", "needed", stdin=b"a long value")
    w.cli("schedule", "create", "reader", "--cron", "@yearly", "--secret", "V=needed", "--", "true")
    w.says(c, "secret delete needed", "reader", code=1)
    for name in "used", "unused", "other":
        w.cli("secret", "set", name, "--queue", "later", stdin=b"a long value")
    users = [submit(option, "V=used") for option in ("--secret", "--secret-file")]
    submit("--secret", "V=other")
    w.says(c, "secret delete unused", "deleted", quiet=True)
    w.says(c, "secret delete used", f"2 pending jobs use the secret.*: {users[1]}, {users[0]}\n")


def test_workers(c: Checks, _: World) -> None:
    w = World(2)
    for name, *options in (("first", "--host", "node1"), ("second", "--host", "node2"), ("anywhere",),
                           ("mail", "--queue", "mail"), ("app", "--task", "send")):
        w.cli("schedule", "create", name, "--cron", "@yearly", *options, *([] if name == "app" else ["--", "true"]))
    steps = [{"name": "a", "job": {"shell": "true", "host": "node2"}}, {"name": "b", "job": {"shell": "true"}}]
    w.cli("schedule", "apply", "--source=flow", "-",
          stdin=json.dumps({"schedules": [{"name": "flow", "cron": "@yearly", "steps": steps}]}).encode())
    w.says(c, "cluster remove 2", "2 schedules can no longer run.* node2 .*: flow, second;")
    c.require("its worker is forgotten",
              checks.wait_for(lambda: w.cluster.cli("worker", "forget", "node2")[0] == 0, 60, 0.5))
    with mock.patch.dict(os.environ, CHRONOS_TOKEN=w.cli("auth", "enable").strip()):
        w.says(c, "worker limit node1 --queue * --force", "new scope", quiet=True)
        w.says(c, "worker limit node1 --queue d* --force", "1 schedule can no longer run.*: mail;")
        w.says(c, "worker revoke node1 --force", "can no longer run.*: anywhere, first, flow")


REPORTS = {
    test_calendars: "SetCalendar AddCalendarDays DeleteCalendar",
    test_definitions: "CreateSchedule",
    test_upstream_times: "",
    test_edits: "UpdateSchedule RenameSchedule",
    test_endings: "",
    test_deletions: "WriteSchedules DeleteSchedule",
    test_completed_ticks: "SetLastCompletedTick",
    test_imports: "",
    test_manual_runs: "TriggerSchedule BackfillSchedule",
    test_stops: "PauseSchedule ResumeSchedule SetWorkPause SetDrain SetQueue PauseQueue "
                "ResumeQueue PauseTask ResumeTask",
    test_jobs: "SubmitJob SubmitJobs RunJobsNow RetryJobs CancelJob CancelJobList CancelJobs "
               "CancelMatchingJobs DeleteSecret",
    test_workers: "LimitHost RevokeHost RemoveNode",
}
# These return the changed object or the number of affected jobs, which the tests of their subjects check.
REPORTED_ELSEWHERE = """CancelRun RerunWorkflow ApproveStep RejectStep CloseBatch DeclareWorkerLost ForgetWorker
    ChangeCronEntry AcknowledgeFailure CancelBackfill RestoreSchedule PurgeSchedule"""
# These concern access, membership, notifications, finished jobs, or the reports of workers.
OTHERS = """CreateToken RevokeToken CloseCluster OpenCluster CreateLoginRule DeleteLoginRule FinishSignOn
    ExchangeIdToken CopySession SwitchSession EndSession CreateJoinToken Join SetSecret
    RotateSecretKey AddNode PromoteNode DemoteNode ReplaceNode TransferLeader FinalizeUpgrade SetRetention
    DismissJobs CreateNotifier DeleteNotifier TestNotifier ChangeNotifierSecret SetNotifyRule SendBroadcast Session
    PollTasks ReportTasks OpenLifeline"""


def test_list_is_complete(c: Checks) -> None:
    c.equal("every write of the API is classified", sorted(m.name for m in Schema().methods if "write" in m.tags),
            sorted(" ".join([*REPORTS.values(), REPORTED_ELSEWHERE, OTHERS]).split()))


if __name__ == "__main__":
    world = World(1)
    world.cli("queue", "pause", "closed")
    checks.run(test_list_is_complete, *checks.bind(world, *REPORTS), on_failure=world.cluster.print_logs)
