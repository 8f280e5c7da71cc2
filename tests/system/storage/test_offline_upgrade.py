#!/usr/bin/env tools/python
"""Goal: the offline upgrade of a killed cluster of any release loses no acknowledged work, and repeats none.

Method: this program starts on the directories of three nodes and a worker that a release has left in
tests/golden/cluster. tests/golden/write_cluster.py describes them. Each node has other unapplied entries, and node 1
has the release's own state for those of the other two, so a changed replay rule makes the nodes diverge.

expected.json.xz lists the jobs that had finished, and how each unfinished one must end: its `state`, its number of
`starts` in the ledger, its `output` and other `fields`. Each release is one part of this script.
"""
import calendar
import collections
import json
import lzma
import pathlib
import time
from collections.abc import Callable

from tests.system.lib import checks, golden_machine, rpc
from tests.system.lib.checks import poll_for
from tests.system.lib.cluster import FEATURE_LEVEL
from tests.system.lib.golden_content import differences
from tests.system.lib.golden_machine import (GOLDEN, LARGE_INPUT, SECRET, UPGRADED, Json, Machine,
                                             as_json, ledger)


class Upgrade:
    """The checks of one release, in the order of STAGES."""

    def __init__(self, c: checks.Checks, machine: Machine, directory: pathlib.Path) -> None:
        self.c, self.m, self.cluster, self.run = c, machine, machine.cluster, machine.run
        self.want: Json = json.loads(lzma.decompress((directory / "expected.json.xz").read_bytes()))
        self.level: int = self.want["level"]
        machine.unpack(directory / "machine.tar.xz")
        machine.set_time(self.want["upgrade_at_s"])
        machine.cluster.token = self.want["token"]
        machine.receiver.requests.clear()
        self.old_starts = ledger("start")

    def job(self, job_id: str) -> Json:
        return as_json(self.m.client.get(job_id))

    def unfinished(self, name: str) -> str:
        return str(self.want["unfinished"][name]["id"])

    def start(self) -> None:
        positions = self.m.positions()
        self.c.equal("the nodes have the stored indexes", positions, self.want["positions"])
        self.c.check("and each must replay entries", all(node["applied"] < node["last"] for node in positions))
        UPGRADED.touch()
        for node in self.cluster.nodes:
            node.flags = ["--notify.allow_addresses", "127.0.0.1"]
            node.start()
        self.m.start_worker(self.level)
        self.c.require(f"all nodes reach feature level {FEATURE_LEVEL}", poll_for(lambda: all(
            (status := node.status()) and status.feature_level == FEATURE_LEVEL for node in self.cluster.nodes), 30))
        self.c.require("the replay gives all nodes the same state", *self.cluster.digests_equal())

    def check_acknowledged(self) -> None:
        finished, schedules = self.want["finished"], self.want["schedules"]
        self.c.equal(f"the {len(finished)} finished jobs are unchanged",
                     [line for job, want in finished.items() for line in differences(job, self.job(job), want)], [])
        self.c.equal(f"the {len(schedules)} schedules are unchanged",
                     list(differences("schedules", self.m.schedules(), schedules)), [])
        self.c.equal("the idempotency keys name their jobs", self.m.repeat_keyed(self.level), self.want["keys"])
        if self.level >= 2:
            holder = self.run("job", "submit", "--queue", "waiting", "--unique", "held", "--", "true")
            self.c.equal("the unique key is held", holder, self.unfinished("the holder of a unique key"))

    def finish_work(self) -> None:
        """Releases the waiting jobs, and repeats the request whose outcome was unknown."""
        repeated = self.m.client.submit(rpc.shell(self.want["unacknowledged"]), "unacknowledged").job_id
        if self.level >= 2:
            self.run("queue", "resume", "waiting")
        if self.level >= 4:
            with self.m.task_worker("large", queues=["tasks"]) as worker:
                assignment = worker.finish("COMPLETED")
            self.c.equal("a task gets its large input", assignment["input"], json.loads(LARGE_INPUT))
        if self.level >= 8:
            self.run("workflow", "approve", self.unfinished("an approval"))
        self.c.require("the worker returns", poll_for(lambda: self.job(repeated)["state"] == "JOB_STATE_COMPLETED", 30))
        self.m.pass_minute(self.want["ticking"])
        for name, want in self.want["unfinished"].items():
            self.c.require(f"{name} finishes", poll_for(
                lambda job=want["id"]: self.m.client.get(job).state in rpc.TERMINAL, 30), self.job(want["id"]))
            fields = {"state": want["state"], **want.get("fields", {})}
            self.c.equal("with the expected result", list(differences(name, self.job(want["id"]), fields)), [])
            if "output" in want:
                self.c.equal("and has its output", self.m.client.logs(want["id"])[0].decode(), want["output"])

    def check_ledger(self) -> None:
        starts = collections.Counter(self.old_starts)
        for want in self.want["unfinished"].values():
            starts[want["id"]] = want.get("starts", 0)
        self.c.equal("each job has started as often as it may", collections.Counter(ledger("start")), starts)
        self.c.equal("the unacknowledged job has run once", ledger("unacknowledged"), ["job"])
        for name in self.want["ticking"]:
            def ticks(name: str = name) -> list[int]:
                return sorted(calendar.timegm(time.strptime(tick[:19], "%Y-%m-%dT%H:%M:%S")) for tick in ledger(name))

            def completed(name: str = name) -> list[int]:
                return sorted(job.tick_ms // 1000 for job in self.m.client.list()
                              if job.schedule == name and job.state == rpc.COMPLETED)

            self.c.check(f"each run of '{name}' is recorded", poll_for(lambda: completed() == ticks(), 30, 0.1),
                         (completed(), ticks()))
            self.c.equal("and each tick has run once", (found := ticks()), list(range(found[0], found[-1] + 1, 60)))

    def use_definitions(self) -> None:
        before = self.run("schedule", "export", "spare")
        self.run("schedule", "update", "spare", "--description", "edited")
        self.c.equal("an old definition becomes revision 1", self.run("schedule", "export", "spare", "--revision", "1"),
                     before)
        if self.level >= 3:
            self.run("notify", "test", "ops")
            self.c.check("the notifier delivers", any(b"test" in x.body for x in self.m.receiver.of("/notify")))
        if self.level >= 4:
            self.run("job", "submit", "--wait", "--secret", "P=password", "--shell", f'test "$P" = "{SECRET}"')
            run = self.run("schedule", "trigger", "flow").split()[0]
            step = json.loads(self.run("workflow", "get", run, "-o", "json"))["steps"][1]["job_id"]
            self.c.check("a workflow runs", poll_for(lambda: self.job(step).get("result") == '{"count":42}', 30),
                         self.job(step))

    def check_nodes(self) -> None:
        """A repair would make the digests equal again, so the logs count too."""
        self.c.check("the digests agree", *self.cluster.digests_equal())
        self.c.equal("no node has diverged", [node.id for node in self.cluster.nodes if "diverged" in node.log()], [])

    STAGES = start, check_acknowledged, finish_work, check_ledger, use_definitions, check_nodes


def part(machine: Machine, directory: pathlib.Path) -> Callable[[checks.Checks], None]:
    def test(c: checks.Checks) -> None:
        print(f"#       release {directory.name}", flush=True)
        try:
            upgrade = Upgrade(c, machine, directory)
            for stage in Upgrade.STAGES:
                stage(upgrade)
        finally:
            machine.kill_all()

    test.__name__ = directory.name
    return test


if __name__ == "__main__":
    golden_machine.enter()
    host = Machine()
    checks.run(*(part(host, directory) for directory in sorted(GOLDEN.iterdir())), on_failure=host.print_logs)
