#!/usr/bin/env tools/python
"""Queries that skip most records of a large cluster.

Goal: their results equal those of a plain listing, `check` counts every failing schedule, and `status` summarizes a
large fleet. Method: one real node with 3,350 schedules, 70 workers and 9,000 jobs.
"""
import json
import random
import re
from concurrent.futures import ThreadPoolExecutor

from tests.system.lib import checks
from tests.system.lib.cluster import cli
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import TaskWorker, post

DAY_MS = 86_400_000
FUTURE_MS = 44_000 * DAY_MS  # No tick is due before this day of 2090.
SCHEDULES, FAILING, WORKERS = 2000, 1100, 60


class World(Fixture):
    def post(self, path, body, token=""):
        status, response = post(self.node.address, path, body, token or self.cluster.token)
        if status >= 300:
            raise checks.Abort(f"{path}: {response}")
        return response

    def post_all(self, requests):
        with ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda request: self.post(*request), requests))

    def listing(self, method, field, token="", **filters):
        page = {"next_page_token": ""}
        while True:
            page = self.post(method, {"page_size": 300, "page_token": page["next_page_token"], **filters}, token)
            yield from page[field]
            if not page["next_page_token"]:
                return

    def check_next_runs(self, c, what, token="", **filters):
        everything = sorted((s["next_run_ms"], s["spec"]["name"])
                            for s in self.listing("ListSchedules", "schedules", token, **filters) if s["next_run_ms"])
        c.require(f"{what}: some schedules will run", everything)
        for size in (1, 5, 100):
            page = self.post("ListSchedules", {"soonest_first": True, "page_size": size, **filters}, token)
            c.equal(f"{what}: the next {size} are ordered by time and name",
                    [(s["next_run_ms"], s["spec"]["name"]) for s in page["schedules"]], everything[:size])

    def submit_tasks(self, count, **fields):
        jobs = [{"spec": {"task": {"name": "waits"}, **fields}}] * count
        return [r["job_id"] for r in self.post("jobs/batch", {"jobs": jobs})["results"]]


def test_next_runs(c, w):
    rng = random.Random(1)
    w.post_all([("schedules", {"spec": {
        "name": f"s{k}", "cron": [f"{rng.randrange(60)} {rng.randrange(12)} * * *"], "time_zone": "UTC",
        "start_ms": FUTURE_MS, "spread_ms": rng.choice([0, 0, 600_000]), "labels": {"team": f"t{k % 100}"},
        "job": {"task": {"name": "tick"}, "queue": f"q{k % 9}"}}}) for k in rng.sample(range(SCHEDULES), SCHEDULES)])
    w.post_all([(f"schedules/s{k}/pause", {"until_ms": k % 2 * (FUTURE_MS + DAY_MS // 96)})
                for k in range(0, SCHEDULES, 7)])
    w.check_next_runs(c, "all")
    w.check_next_runs(c, "with a label", labels={"team": "t3"})


def test_simultaneous_runs(c, w):
    for days, count in ((2, 150), (4, 1200)):  # The node reads a few ties by number, and many by name.
        names = [f"tie{days}-{k:04}" for k in range(count)]
        w.post_all([("schedules", {"spec": {
            "name": name, "cron": ["0 0 * * *"], "time_zone": "UTC", "start_ms": FUTURE_MS - days * DAY_MS,
            "labels": {"team": f"t{k % 10}"}, "job": {"task": {"name": "tick"}, "queue": f"q{k % 9}"}}})
            for k, name in enumerate(random.Random(3).sample(names, count))])
        page = w.post("ListSchedules", {"soonest_first": True, "page_size": 5})
        c.equal(f"the names decide among {count} simultaneous runs", [s["spec"]["name"] for s in page["schedules"]],
                names[:5])
        w.post(f"schedules/{names[0]}/rename", {"new_name": f"z{days}"})
        w.post(f"schedules/{names[10]}/rename", {"new_name": f"a{days}"})
        w.post(f"schedules/{names[1]}/pause", {})
        w.post(f"schedules/{names[3]}/pause", {"until_ms": FUTURE_MS})
        w.post(f"schedules/{names[4]}/pause", {"until_ms": FUTURE_MS - 9 * DAY_MS})
        w.post_all([("DeleteSchedule", {"name": name}) for name in names[2::9]])
        w.check_next_runs(c, f"{count} ties, after renames, pauses and deletions")
        w.check_next_runs(c, f"{count} ties, with a label", labels={"team": "t3"})


def test_failing_schedules(c, w):
    names = sorted(f"s{k}" for k in random.Random(2).sample(range(SCHEDULES), FAILING))
    w.post_all([(f"schedules/{name}/trigger", {}) for name in names])
    with TaskWorker(w.node.address, ["tick"], slots=100) as worker:
        for _ in range(FAILING // 100):
            worker.report([worker.take() for _ in range(100)], "FAILED")
        checks.wait_for(lambda: w.node.status().jobs_failed == FAILING, 20)
    c.equal("only the unhealthy schedules are listed",
            [s["spec"]["name"] for s in w.listing("ListSchedules", "schedules", only_unwell=True)], names)
    code, out, _ = cli("check", "--timeout", "60s", "-o", "json", address=w.node.address, seconds=120)
    c.equal("check also counts those that it does not list", (code, json.loads(out)["broken"]), (2, FAILING))


def test_fleet(c, w):
    workers = [TaskWorker(w.node.address, ["other"], slots=2) for _ in range(WORKERS)]
    for worker in workers * 2:  # The second poll registers a worker.
        worker.poll(no_wait=True)

    def listed(*args):
        out = w.cli(*args)
        return sum(worker.id in out for worker in workers)
    count = len(w.json("status")["workers"])
    c.equal("status summarizes the workers",
            (listed("status"), f" of {count} workers are alive" in w.cli("status")), (0, True))
    c.equal("other views list them all",
            [listed("status", "--verbose"), listed("status", "-o", "json"), listed("worker", "list")], [WORKERS] * 3)
    w.cli("worker", "drain", workers[0].id)

    def not_accepting():
        workers[0].poll(no_wait=True)
        alive, accepting = re.search(r"(\d+) of \d+ workers are alive, and (\d+) accept", w.cli("status")).groups()
        return int(alive) - int(accepting)
    c.check("the summary shows a draining worker", checks.poll_for(not_accepting, 10))


def test_workers_of_queues(c, w):
    for queue in ("east", "west"):
        w.post("jobs/batch", {"jobs": [{"spec": {"task": {"name": task}, "queue": queue, "delay_ms": DAY_MS}}
                                       for task in "ab"]})
    offers = [(["a"], [])] * 3 + [(["a", "b"], [])] * 2 + [(["a"], ["east"])] * 4 + [(["c"], [])]
    workers = [TaskWorker(w.node.address, tasks, queues=queues) for tasks, queues in offers]
    for worker in workers * 2:
        worker.poll(no_wait=True)
    workers[0].poll(leaving=True, no_wait=True)

    def counts():
        return {q["name"]: (q["activity"]["workers"], [t["workers"] for t in q["tasks"]])
                for q in w.listing("ListQueues", "queues", period="ACTIVITY_PERIOD_HOUR") if q["name"] != "default"}
    expected = {"east": (8, [8, 2]), "west": (4, [4, 2])}
    c.equal("each queue and task counts its own workers",
            checks.poll_for(lambda: counts() == expected and expected, 20) or counts(), expected)


def test_queued_jobs(c, w):
    jobs = {"QUEUED": [], "SCHEDULED": [], "BLOCKED": []}
    for k in range(9):  # The jobs span three pieces of the index, and only the last has blocked ones.
        jobs["QUEUED"] += w.submit_tasks(2)
        jobs["SCHEDULED"] += w.submit_tasks(1000, delay_ms=DAY_MS)
        jobs["BLOCKED"] += w.submit_tasks(1, after=jobs["QUEUED"][:1]) if k == 8 else []
    for reasons in (["QUEUED"], ["QUEUED", "BLOCKED"], ["QUEUED", "RETRYING"]):
        for oldest_first in (False, True):
            found = w.listing("ListJobs", "jobs", waiting=[f"WAIT_REASON_{r}" for r in reasons],
                              oldest_first=oldest_first)
            c.equal(f"{reasons} finds its jobs, with oldest_first={oldest_first}", sorted(j["id"] for j in found),
                    sorted(job for r in reasons for job in jobs.get(r, [])))


def test_pages_and_scopes(c, w):
    names = [f"page{k}" for k in random.Random(4).sample(range(1000), 250)]
    w.post("jobs/batch", {"jobs": [{"spec": {"noop": {}, "queue": name, "delay_ms": DAY_MS}} for name in names]})
    w.cluster.token = w.cli("auth", "enable").strip()
    scoped = w.cli("token", "create", "team", "--role", "viewer", "--queue", "q3", "--queue", "page3*").strip()
    for token, prefix in (("", "page"), (scoped, "page3")):
        for size in (1, 7, 1000):
            found = [q["name"] for q in w.listing("ListQueues", "queues", token, page_size=size,
                                                  period="ACTIVITY_PERIOD_HOUR")]
            c.equal(f"pages of {size} have the queues {prefix}* in order", [x for x in found if x.startswith("page")],
                    sorted(name for name in names if name.startswith(prefix)))
    w.check_next_runs(c, "with a scoped token", scoped)


def main():
    w = World(1, workers=False, flags=["--worker.lease", "10m"])
    checks.run(*checks.bind(w, test_next_runs, test_simultaneous_runs, test_failing_schedules, test_fleet,
                            test_queued_jobs, test_workers_of_queues, test_pages_and_scopes),
               on_failure=w.cluster.print_logs)


if __name__ == "__main__":
    main()
