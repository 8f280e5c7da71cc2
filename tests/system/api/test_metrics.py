#!/usr/bin/env tools/python
"""What nodes tell Prometheus at /metrics.

Goal: Prometheus takes each page; the counters of all nodes together say what was done, also when the
leader was killed in between; what is in the cluster is told by the leader only; every series that an
alert or the dashboard asks for exists; nothing secret is on the page, and a closed cluster shows it to
tokens only. Method: three real nodes; jobs and runs of schedules of known number and outcome.
"""
import json
import pathlib
import re
import time
import urllib.error
import urllib.request

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import Cluster, ROOT
from tests.system.lib.task_worker import TaskWorker

SECRET = "do-not-show-1f0c"
LINE = re.compile(r'^([a-z_:]+)(?:\{(.*)\})? (\S+)$')
LABEL = re.compile(r'(\w+)="((?:\\.|[^"\\])*)"(?:,|$)')


def get(node, token=""):
    """(status, text)"""
    q = urllib.request.Request(f"http://{node.address}/metrics")
    if token:
        q.add_header("authorization", f"Bearer {token}")
    try:
        # No proxy of the environment: the node is here.
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(q, timeout=10) as r:
            return r.status, r.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()


def parse(text):
    """{(name, frozenset of labels): value}"""
    found = {}
    for line in text.splitlines():
        if not line.startswith("#"):
            name, labels, value = LINE.match(line).groups()
            found[name, frozenset(LABEL.findall(labels or ""))] = float(value)
    return found


def total(pages, name, **labels):
    """The sum over all pages and all series that have these labels."""
    return sum(v for p in pages for (n, has), v in p.items()
               if n == name and set(labels.items()) <= has)


class Watched:
    """A cluster whose pages are read, also the last one of nodes that are gone."""

    def __init__(self):
        self.cluster = Cluster(3)
        self.last = {}

    def read(self):
        for n in self.cluster.live():
            self.last[n.id] = parse(get(n)[1])
        return list(self.last.values())

    def done(self, finished):
        """Whether so many jobs have ended, by the counters of all nodes."""
        return checks.poll_for(lambda: total(self.read(), "chronos_jobs_finished_total") >= finished, 20)


def test_counts(c, w):
    client = w.cluster.nodes[0].client
    for _ in range(20):
        client.submit(rpc.shell("exit 0", queue="a.b-c_D", env={"PASSWORD": SECRET}))
    for _ in range(3):
        client.submit(rpc.shell(f"echo {SECRET}; exit 3", max_attempts=1))
    client.cancel(client.submit(rpc.noop(delay_ms=3600000)).job_id)
    client.submit(rpc.noop(delay_ms=3600000))
    c.require("24 jobs are counted as finished", w.done(24), w.last)
    pages = w.read()
    name = "chronos_jobs_finished_total"
    c.equal("completed", total(pages, name, queue="a.b-c_D", outcome="completed"), 20)
    c.equal("failed", total(pages, name, queue="default", outcome="failed", reason="exit_code"), 3)
    c.equal("cancelled", total(pages, name, queue="default", outcome="cancelled"), 1)
    c.equal("submitted", total(pages, "chronos_jobs_submitted_total"), 25)
    c.equal("each start has waited", total(pages, "chronos_job_wait_seconds_count"), 23)
    c.equal("each attempt has run", total(pages, "chronos_job_run_seconds_count"), 23)
    c.equal("held", total(pages, "chronos_jobs", state="held"), 1)
    c.equal("one node leads", total(pages, "chronos_node_leader"), 1)
    c.equal("only the leader tells of workers",
            sum(("chronos_workers", frozenset({("state", "live")})) in p for p in pages), 1)
    c.equal("three live workers", total(pages, "chronos_workers", state="live"), 3)


def test_leader_is_killed(c, w):
    leader = w.cluster.leader()
    w.read()
    leader.kill()
    c.require("another leads", w.cluster.leader(seconds=10, other_than=leader))
    client = w.cluster.live()[0].client
    for _ in range(6):
        client.submit(rpc.noop())
    c.require("30 jobs are counted as finished", w.done(30), w.last)
    c.equal("and no more", total(w.read(), "chronos_jobs_finished_total"), 30)
    c.equal("30 and the held one were submitted", total(w.read(), "chronos_jobs_submitted_total"), 31)
    leader.start()
    c.require("the old leader is back", w.cluster.wait_ready(20))
    pages = {n.id: parse(get(n)[1]) for n in w.cluster.nodes}
    c.equal("only that node reports a crash",
            [i for i, p in pages.items() if total([p], "chronos_crash_restart_timestamp_seconds") > 0], [leader.id])
    c.equal("what it applies again does not count",
            total([parse(get(leader)[1])], "chronos_jobs_finished_total"), 0)


def series(names):
    """A histogram is one, whatever of it is named."""
    return {re.sub("_(bucket|sum|count)$", "", name) for name in names}


def asked_for():
    """Names in the rules and the dashboard."""
    text = (ROOT / "examples/prometheus/alerts.yml").read_text(encoding="utf-8")
    for panel in json.loads((ROOT / "examples/grafana/chronos.json").read_text())["panels"]:
        text += " ".join(t["expr"] for t in panel["targets"])
    return series(re.findall(r"\b(?:chronos|process)_\w+", text))


def test_page(c, w):
    client = w.cluster.leader().client
    for name, line in (("bad.one", "exit 1"), ("late_one", "sleep 30")):
        client.schedule("CreateSchedule", response="ScheduleResponse",
                        spec=rpc.schedule_pb.ScheduleSpec(name=name, cron=["@manual"], longer_than_ms=1000,
                                                          job=rpc.shell(line, max_attempts=1)))
        client.schedule("TriggerSchedule", name=name)
    w.cluster.cli("queue", "set", "slow", "--max-running", "7")
    w.cluster.cli("queue", "pause", "slow")
    w.cluster.must("queue", "pause", "slow", "--task", "idle")
    for _ in range(5):
        w.cluster.must("job", "submit", "--task", "broken")
    with TaskWorker(w.cluster.leader().address, ["broken"], slots=5) as app:
        app.report([app.take() for _ in range(5)], "FAILED")
    texts = []

    def troubles():
        texts[:] = [get(n)[1] for n in w.cluster.live()]
        return {(name, dict(labels)["schedule"]) for p in map(parse, texts) for name, labels in p
                if name.startswith("chronos_schedule_") and "last_success" not in name}
    want = {("chronos_schedule_broken_since_timestamp_seconds", "bad.one"),
            ("chronos_schedule_late", "late_one")}
    c.check("what is wrong with schedules has their names",
            checks.poll_for(lambda: troubles() == want, 10), troubles())
    for line in ('chronos_queue_limit{queue="slow",state="running"} 7', 'chronos_queue_paused{queue="slow"} 1'):
        c.check(line, f"\n{line}\n" in "".join(texts))
    for labels in ('queue="default",cause="task_failing",severity="warning"',
                   'queue="default",cause="schedule",severity="critical"'):
        c.check(labels, f"\nchronos_queue_health_causes{{{labels}}} 1\n" in "".join(texts))
    for text in texts:
        code, out, err = processes.run(["promtool", "check", "metrics"], stdin=text.encode())
        c.equal("promtool takes the page", (code, out, err), (0, "", ""))
    names = series(name for text in texts for name, _ in parse(text))
    # While nothing waits, or without certificates, there is nothing to tell. A queue takes minutes to stall.
    absent = {"chronos_member_alarm", "chronos_worker_alarm",
              "chronos_certificate_expiry_timestamp_seconds", "chronos_queue_stalled_since_timestamp_seconds",
              "chronos_queue_oldest_pending_timestamp_seconds", "chronos_schedule_missed_ticks",
              "chronos_queue_failing_since_timestamp_seconds"}
    c.equal("alerts and dashboard ask for what there is", asked_for() - names - absent, set())
    manual = (ROOT / "docs/reference/metrics.md").read_text(encoding="utf-8")
    c.equal("the manual has every series", {n for n in names if f"`{n}" not in manual}, set())
    c.check("nothing secret", SECRET not in "".join(texts))


def test_schedule_series(c, w):
    def value(name):
        return parse(get(w.cluster.leader())[1]).get(
            (f"chronos_schedule_last_success_{name}_seconds", frozenset({("schedule", "books")})))

    def trigger():
        before = total(w.read(), "chronos_jobs_finished_total", queue="nightly")
        w.cluster.leader().client.schedule("TriggerSchedule", name="books")
        return checks.poll_for(lambda: total(w.read(), "chronos_jobs_finished_total", queue="nightly") > before, 20)
    mark = pathlib.Path(w.cluster.directory, "ran")
    w.cluster.cli("schedule", "create", "books", "--cron", "@manual", "--queue", "nightly", "--shell",
                  f"mkdir {mark} && sleep 0.3")
    failed = ("chronos_jobs_finished_total",
              frozenset({("queue", "nightly"), ("outcome", "failed"), ("reason", "timeout")}))
    c.check("every node has the counters of the schedule's queue before its first run",
            checks.poll_for(lambda: [p.get(failed) for p in w.read()] == [0, 0, 0], 10))
    c.equal("there is no last success yet", (value("timestamp"), value("duration")), (0, None))
    started = time.time()
    c.require("a run succeeds", trigger())
    success = value("timestamp"), value("duration")
    c.check("its time and duration are reported",
            started - 1 <= success[0] <= time.time() + 1 and 0.3 <= success[1] <= time.time() - started, success)


def test_closed(c, w):
    code, out, err = w.cluster.cli("auth", "enable")
    admin = re.search(r"chr_\w+", out)
    c.require("the cluster is closed", code == 0 and admin, (code, out, err))
    node = w.cluster.live()[0]
    c.check("nobody sees the page without a token",
            checks.poll_for(lambda: get(node)[0] == 401, 5), get(node))
    code, out, err = w.cluster.cli("token", "create", "prometheus", "--role", "viewer",
                                   env={"CHRONOS_TOKEN": admin[0]})
    c.require("a viewer's token", code == 0, (code, out, err))
    status, text = get(node, re.search(r"chr_\w+", out)[0])
    c.check("a viewer does", status == 200 and "chronos_node_leader" in text, (status, text[:200]))


def test_hold(c):
    cluster = Cluster(1, flags=["--cluster.hold_level", "9"])
    c.require("the node is ready", cluster.wait_ready(20))

    def levels():
        return [total([parse(get(cluster.nodes[0])[1])], f"chronos_feature_level{name}") for name in ("", "_hold")]
    c.check("a node holds the level", checks.poll_for(lambda: levels() == [9, 9], 20), levels())
    cluster.must("cluster", "finalize")
    highest = total([parse(get(cluster.nodes[0])[1])], "chronos_feature_level_supported")
    c.check("until it is finalized", highest > 9 and checks.poll_for(lambda: levels() == [highest, 0], 20), levels())


def main():
    checks.run(*checks.bind(Watched(), test_counts, test_leader_is_killed, test_page, test_schedule_series,
                            test_closed), test_hold)


if __name__ == "__main__":
    main()
