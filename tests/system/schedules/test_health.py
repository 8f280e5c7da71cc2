#!/usr/bin/env tools/python
"""A schedule whose runs do not happen is failing in every view, and is notified once.

Method: three real nodes and a webhook receiver. A schedule needs a worker that is absent, and another depends on
it. The leader is killed while they are failing, and then the worker starts.
"""
import json
import re
import signal
import urllib.request

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, Cluster
from tests.system.lib.receiver import Receiver


def get(w, name):
    return json.loads(w.cli("schedule", "get", name, "-o", "json")[1])


def events(receiver, name):
    """Returns the types of the notifications about a schedule. A failover may deliver one twice."""
    bodies = {r.headers["webhook-id"]: json.loads(r.body) for r in receiver.requests}.values()
    return [b["type"] for b in bodies for x in b["data"].get("members", [b["data"]]) if x.get("schedule") == name]


def check_warnings(c, w):
    for name, cron in (("two", "0 2 * * *"), ("three", "0 3 * * *"), ("hourly", "@hourly")):
        w.cli("schedule", "create", name, "--cron", cron, "--", "true")
    w.cli("schedule", "create", "after-three", "--after", "three", "--", "true")
    create = "schedule", "create", "report", "--after", "two", "--after", "after-three", "--", "true"
    code, _, err = w.cli(*create)
    c.check("upstreams without a shared tick are rejected", code == 2 and "no tick in common" in err, err)
    w.cli("schedule", "update", "three", "--cron", "0 2 * * *")
    w.cli(*create)
    w.cli("schedule", "update", "three", "--cron", "0 3 * * *")
    c.check("why reports an edit with that effect", "no tick in common" in w.cli("why", "report")[1])
    code, _, err = w.cli("schedule", "update", "report", "--unset", "after", "--after", "two", "--after", "hourly")
    c.check("an hourly and a daily upstream cause none", code == 0 and "warning" not in err, err)
    for name in ("report", "after-three", "two", "three", "hourly"):
        w.cli("schedule", "delete", name)


def check_failing(c, w):
    code, out, _ = w.cli("check", "backup")
    c.check("check is critical and gives the reason",
            code == 2 and "waited too long" in out and "role=db" in out, out)
    out = w.cli("schedule", "list", "--state", "failing")[1]
    c.check("both are listed as failing", re.findall(r"^(\S+) +failing", out, re.M) == ["backup", "upload"], out)
    out = w.cli("why", "backup")[1]
    c.check("why starts with the problem", out.startswith("backup is failing: a run waited too long"), out)
    with urllib.request.urlopen(f"http://{w.leader().address}/metrics", timeout=10) as response:
        metrics = response.read().decode()
    c.check("the metric names it", 'chronos_schedule_broken_since_timestamp_seconds{schedule="backup"}' in metrics)


def test_absent_worker(c):
    receiver = Receiver()
    w = Cluster(3, flags=["--notify.allow_addresses", "127.0.0.1"])
    w.cli("notify", "create", "ops", "--webhook", receiver.url)
    w.cli("schedule", "create", "backup", "--cron", "@every 2s", "--require", "role=db", "--", "true")
    w.cli("schedule", "create", "upload", "--after", "backup", "--overlap", "buffer_one", "--", "true")
    seen = checks.wait_for(lambda: (s := get(w, "backup"))["open_job_ids"] and s, 20)
    c.check("the run is waiting, not running", seen["running_jobs"] == 0 and "role=db" in seen["waiting_reason"], seen)
    check_warnings(c, w)
    c.require("the dependent schedule is notified", checks.poll_for(lambda: events(receiver, "upload"), 90))
    c.equal("its reason", get(w, "upload")["health"]["reason"], "HEALTH_REASON_UPSTREAM")
    out = w.cli("why", "upload")[1]
    c.check("its explanation names the upstream schedule", "the upstream schedule backup is failing" in out, out)
    check_failing(c, w)

    leader = w.leader()
    leader.kill(signal.SIGKILL)
    leader.start()
    with open(f"{w.directory}/db.log", "ab") as log:
        processes.start([BIN, "worker", "--node", w.addresses, "--id", "db", "--label", "role=db", "--data-dir",
                         f"{w.directory}/db"], stdout=log, stderr=log)
    c.require("both recover", checks.poll_for(lambda: len(events(receiver, "upload")) > 1, 60))
    for name in ("backup", "upload"):
        c.equal(f"{name}: one failure and one recovery", events(receiver, name), ["schedule.broken", "schedule.fixed"])
    first = w.cli("schedule", "history", "backup")[1].splitlines()[-1]
    c.check("the history shows the real delay", re.search(r" ok .* waited \d+.* to start", first), first)
    w.stop()


if __name__ == "__main__":
    checks.run(test_absent_worker)
