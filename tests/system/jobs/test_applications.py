#!/usr/bin/env tools/python
"""Several applications can share a cluster, and a task receives what its context needs.

Goal: shared task names and unique keys are reported, and an assignment has the job's labels, the types of its
parameters and the truth about its next retry. Method: hand-written requests to a real node.
"""
import contextlib
from typing import Any

from tests.system.lib import checks
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import TaskWorker, post

Json = dict[str, Any]


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(1, workers=False, flags=("--worker.heartbeat_interval", "200ms"))

    def post(self, path: str, body: Json) -> Json:
        status, response = post(self.node.address, path, body)
        if status != 200:
            raise checks.Abort(f"{path}: {response}")
        return dict(response)

    def job(self, job_id: str) -> Json:
        return dict(self.post("GetJob", {"job_id": job_id})["job"])

    def worker(self, app: str, tasks: str, *queues: str) -> TaskWorker:
        return TaskWorker(self.node.address, tasks.split(), queues=queues, labels={"chronos.app": app} if app else {})

    def alarms(self) -> list[Json]:
        return [a for a in self.post("GetClusterStatus", {})["active_alarms"] if a["name"] == "task_shared"]


def request(task: str, **fields: object) -> Json:
    return {"spec": {"task": {"name": task}, **fields}}


def test_shared_tasks(c: checks.Checks, w: World) -> None:
    cases: list[tuple[str, list[tuple[str, ...]], list[tuple[str, str]]]] = [
        ("two versions of one application", [("shop", "a b"), ("shop", "b c")], []),
        ("two pools of one application", [("shop", "a", "q"), ("shop", "a", "q", "r")], []),
        ("unnamed applications", [("", "a"), ("", "a b"), ("shop", "a")], []),
        ("different tasks", [("shop", "a ab"), ("blog", "b abc")], []),
        ("different queues", [("shop", "a", "shop", "s-*"), ("blog", "a", "blog", "b-*")], []),
        ("all queues", [("shop", "z m a"), ("blog", "m z b")], [("m", "default")]),
        ("one queue and all queues", [("shop", "a", "q"), ("blog", "a")], [("a", "q")]),
        ("a pattern", [("shop", "a", "x", "mail-1"), ("blog", "a", "mail-*")], [("a", "mail-1")]),
        ("a second pool", [("shop", "a", "x"), ("shop", "a", "y"), ("blog", "a", "y")], [("a", "y")]),
        ("three applications", [("shop", "a b"), ("blog", "a"), ("wiki", "b")], [("a", "default"), ("b", "default")])]
    for name, workers, expected in cases:
        with contextlib.ExitStack() as stack:
            for worker in workers:
                stack.enter_context(w.worker(*worker))
            c.equal(f"the alarms for {name}", [(a["subject"]["id"], a["subject"]["queue"]) for a in w.alarms()],
                    expected)
    with w.worker("shop", "clear"), w.worker("blog", "clear"):
        out = w.cluster.cli("check")[1]
        c.check("check names the task and the applications", "task clear" in out and "blog and shop" in out, out)
    c.equal("the alarm ends when the workers leave", w.alarms(), [])


def test_unique_key_of_another_task(c: checks.Checks, w: World) -> None:
    def job(task: str, key: str, conflict: str = "EXISTING") -> Json:
        return request(task, unique={"key": key, "on_conflict": f"UNIQUE_CONFLICT_{conflict}"})

    jobs = [job("mail", "k"), job("mail", "k"), job("sync", "k"), job("y", "r", "REPLACE")]
    first, same, other, _ = w.post("jobs/batch", {"jobs": jobs})["results"]
    c.equal("a bulk submit rejects only the job of the other task, and names the holder",
            (same["job_id"], other["code"], other["holder_id"]), (first["job_id"], 6, first["job_id"]))
    with w.worker("", "y") as worker:
        running = worker.take()
        result, = w.post("jobs/batch", {"jobs": [job("x", "r", "REPLACE")]})["results"]
        c.check("a replacement does not wait for another task", "task's name" in result["message"], result)
        worker.report([running], "COMPLETED")


def test_last_attempt(c: checks.Checks, w: World) -> None:
    policies: list[tuple[Json, int]] = [({}, 1), ({"retry": {"delay_ms": 1}}, 3),
                                        ({"retry": {"times": 1, "delay_ms": 1}}, 2),
                                        ({"retry": {"delay_ms": 3600_000}, "total_timeout_ms": 600_000}, 1)]
    with w.worker("", "fail") as worker:
        for fields, attempts in policies:
            job_id = w.post("jobs", request("fail", labels={"order": "7", "empty": ""}, **fields))["job_id"]
            worker.finish("SNOOZED", retry_after_ms=1)
            taken = [worker.finish("FAILED") for _ in range(attempts)]
            c.equal(f"only the final attempt with {fields} is the last one",
                    [a["retry_delay_ms"] < 0 or 0 < a["ends_in_ms"] <= a["retry_delay_ms"] for a in taken]
                    + [w.job(job_id)["state"]], [False] * (attempts - 1) + [True, "JOB_STATE_FAILED"])
        c.equal("an assignment has the job's labels", taken[0]["labels"], {"order": "7", "empty": ""})
        job_id = w.post("jobs", request("fail", retry={"delay_ms": 3600_000}))["job_id"]
        delay, job = worker.finish("FAILED")["retry_delay_ms"], w.job(job_id)
        c.equal("the delay is exact", job["starts_at_ms"] - job["earlier_attempts"][0]["finished_at_ms"], delay)


def test_param_types(c: checks.Checks, w: World) -> None:
    def define(name: str, **types: str) -> None:
        params = [{"name": key, "type": f"PARAM_TYPE_{kind.upper()}"} for key, kind in types.items()]
        w.post("UpdateSchedule" if name in defined else "CreateSchedule",
               {"spec": {"name": name, "cron": ["@manual"], "params": params, "job": request("typed")["spec"]}})
        defined.add(name)

    defined: set[str] = set()
    types = {"DRY": "boolean", "LIMIT": "integer", "DAY": "date", "WHO": "string"}
    values = {"DRY": "false", "LIMIT": "7", "DAY": "2030-01-02", "WHO": "true"}
    define("typed", **types)
    w.post("TriggerSchedule", {"name": "typed", "env": values})
    define("typed", DRY="string")
    with w.worker("", "typed") as worker:
        a = worker.finish("FAILED")
        c.equal("the values are strings, with the types of the run's revision", (a["params"], a["param_types"]),
                (values, types))
        w.post("jobs/retry", {"job_ids": [a["attempt"]["job_id"]]})
        c.equal("a manual retry has the same types", worker.finish("COMPLETED")["param_types"], types)


def main() -> None:
    w = World()
    checks.run(*checks.bind(w, test_shared_tasks, test_unique_key_of_another_task, test_last_attempt,
                            test_param_types),
               on_failure=w.cluster.print_logs)


if __name__ == "__main__":
    main()
