#!/usr/bin/env tools/python
"""An edit that sends a schedule's jobs to other workers, while a run waits for the old ones.

Goal: the waiting tick runs exactly once, with the new definition, and does not block later ticks.
Method: one node, on which no worker ever offers the old task. The test itself is the worker of the new one.
"""
import json
import pathlib
import sys
from typing import Any

from tests.system.lib import checks
from tests.system.lib.checks import Checks, wait_for
from tests.system.lib.cluster import FEATURE_LEVEL, ROOT
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import TaskWorker

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402

TWO_DAYS = "--from", "2020-01-01T00:00:00Z", "--until", "2020-01-02T12:00:00Z"
NEVER_SOON = "--cron", "0 0 * 1 *", "--tz", "UTC", "--paused"


class World(Fixture):
    def open_jobs(self, name: str) -> list[str]:
        return list(self.client.schedule("GetSchedule", response="ScheduleResponse", name=name).schedule.open_job_ids)

    def runs(self, name: str) -> list[Any]:
        """Returns the ticks that have created a job, oldest first."""
        ticks = self.client.schedule("ListTicks", name=name).ticks
        return sorted((t for t in ticks if t.fired and not t.waiting), key=lambda t: t.tick_ms)

    def update(self, name: str, *options: str) -> str:
        code, out, err = self.cluster.cli("schedule", "update", name, *options)
        if code != 0:
            raise checks.Abort(err)
        return str(out + err)


def test_renamed_task(c: Checks, w: World) -> None:
    def release(task: str) -> None:
        app = sdk.App("shop", address=w.cluster.addresses)
        app.schedule("export", "@every 1s", app.task(name=task)(lambda: None).request())
        app.sync_schedules()

    w.cli("schedule", "create", "shop.export", "--cron", "@manual", "--task", "shop:old")
    w.cli("schedule", "create", "cleanup", "--after", "shop.export", "--when", "all_done", "--overlap", "allow",
          "--task", "cleanup")
    release("old")
    first = wait_for(lambda: w.runs("shop.export"), 20)[0]
    release("new")
    replacement = w.runs("shop.export")[0]
    c.check("the line of the tick has a new job",
            replacement.tick_ms == first.tick_ms and replacement.job_id != first.job_id, replacement)
    text = w.cli("job", "get", first.job_id)
    c.check("which the old job names", f"{replacement.job_id} replaces it" in text, text)
    code, _, error = w.cluster.cli("job", "retry", first.job_id)
    c.check("a retry of the old job would run the tick twice", code == 1 and "was replaced" in error, error)
    c.equal("a dependent schedule still waits for the tick", w.runs("cleanup"), [])
    with TaskWorker(w.cluster.addresses, ["shop:new"]) as worker:
        c.equal("the new task gets the waiting tick", worker.finish("COMPLETED")["tick_ms"], first.tick_ms)
        c.check("and then later ones", worker.finish("COMPLETED")["tick_ms"] > first.tick_ms)
    c.equal("the dependent schedule runs it once", [t.tick_ms for t in w.runs("cleanup")].count(first.tick_ms), 1)
    for name in "cleanup", "shop.export":
        w.cli("schedule", "delete", name, "--cancel-open-runs")


def test_edits(c: Checks, w: World) -> None:
    w.cli("schedule", "create", "load", *NEVER_SOON, "--", "true")
    w.cli("schedule", "backfill", "load", *TWO_DAYS)
    for *options, is_reissued in (("--timeout", "1h", False), ("--", "false", False), ("--queue", "other", True),
                                  ("--require", "gpu", True), ("--description", "text", False)):
        before = w.open_jobs("load")
        text = w.update("load", *map(str, options))
        after = w.open_jobs("load")
        c.equal(f"{options} {'replaces' if is_reissued else 'keeps'} the job",
                (len(after), after != before, "1 waiting run had not started" in text), (1, is_reissued, is_reissued))
    w.update("load", "--unset", "require", "--task", "load")
    with TaskWorker(w.cluster.addresses, ["load"], queues=["other"]) as worker:
        c.equal("a backfill keeps its order", [worker.finish("COMPLETED")["tick_ms"] for _ in range(2)],
                [1577836800000, 1577923200000])


def test_kept_runs(c: Checks, w: World) -> None:
    w.cli("schedule", "create", "manual", "--cron", "@manual", "--task", "manual")
    w.cli("schedule", "trigger", "manual")
    w.cli("schedule", "create", "started", *NEVER_SOON, "--task", "started", "--retry", "3")
    w.cli("schedule", "backfill", "started", *TWO_DAYS)
    with TaskWorker(w.cluster.addresses, ["started"]) as worker:
        worker.finish("FAILED")
    for name in "manual", "started":
        before = w.open_jobs(name)
        w.update(name, "--task", "new")
        c.equal(f"a {name} run keeps its job", w.open_jobs(name), before)


def test_kept_ticks(c: Checks, w: World) -> None:
    for name, options in ("paused", ()), ("moved", ("--cron", "@yearly")), ("needed", ()):
        w.cli("schedule", "create", name, "--cron", "@every 1s", "--task", name)
        before = wait_for(lambda: w.open_jobs(name), 20)
        if name == "paused":
            w.cli("schedule", "pause", name)
        if name == "needed":
            w.cli("job", "submit", "--after", before[0], "--task", "dependent")
        w.update(name, "--task", "new", *options)
        c.equal(f"the tick of the {name} schedule keeps its job", w.open_jobs(name), before)
        w.update(name, "--description", "text")
        c.equal("also after a further edit", w.open_jobs(name), before)


def test_applied_pause(c: Checks, w: World) -> None:
    def apply(task: str, is_paused: bool) -> None:
        file = pathlib.Path(w.cluster.directory) / "staged.json"
        file.write_text(json.dumps({"source": "staged", "schedules": [
            {"name": "staged", "cron": "@every 1s", "paused": is_paused, "job": {"task": task}}]}))
        w.cli("schedule", "apply", str(file))

    apply("old", False)
    before = wait_for(lambda: w.open_jobs("staged"), 20)
    apply("new", True)
    c.equal("a file that pauses the schedule creates no job of its definition", w.open_jobs("staged"), before)


if __name__ == "__main__":
    if FEATURE_LEVEL < 10:
        checks.skip_script("an edit reissues runs from feature level 10 on")
    checks.run(*checks.bind(World(1, workers=False), test_renamed_task, test_edits, test_kept_runs,
                            test_kept_ticks, test_applied_pause))
