"""The conformance scenarios for batches and for steps with for_each."""
from typing import Any

from tests.system.lib import rpc
from tests.system.lib.checks import Checks, wait_for
from tests.system.lib.cluster import Cluster
from tests.system.lib.http_proxy import HttpProxy
from tests.system.lib.sdk_scenario import WAIT_S, Client, Scenario

UNFINISHED = [rpc.PENDING, rpc.RUNNING]


def batches(c: Checks, s: Scenario) -> None:
    token = s.world.cli("token", "create", "batches", "--role", "submitter", "--queue", s.queue)
    proxy = HttpProxy(s.world.cluster.nodes[0].port)
    client = Client(s, {"CHRONOS_ADDRESS": proxy.address, "CHRONOS_TOKEN": token})
    request = {"members": s.sums(1100), "callback": s.job("add", {"a": 1, "b": 2}), "idempotency_key": "sums"}
    for field in ("job_id", "results", "job"):
        proxy.lose(field)
    first = client.call("submit_batch", **request)
    c.equal("a repeated call returns the same batch and callback", client.call("submit_batch", **request),
            {**first, "existing": True})
    c.equal("lost responses and the repetition create each job once", (proxy.losses, len(s.jobs())), ([], 1102))
    c.equal("middleware changes the members and the callback",
            sum(job.spec.labels.get("via") == "middleware" for job in s.jobs()), 1101)
    s.worker(concurrency=4)
    c.equal("a client waits for the results, and reads all pages in order",
            client.call("batch_results", id=first["id"]), list(range(1, 1101)))
    c.equal("the callback runs last", (s.result(first["callback"]), s.journal("start")[-1][0]), (3, first["callback"]))

    failed = client.call("submit_batch", members=[*s.sums(2), s.job("final")], callback=s.job("add", {"a": 1, "b": 2}))
    c.equal("a failed member cancels the callback", s.finished(failed["callback"]).state, rpc.CANCELLED)
    code, message = client.error("batch_results", id=failed["id"])
    c.check("the results do not omit it", code and "member 2" in message and "no such user" in message, message)
    again = client.call("reopen", id=failed["id"])
    c.equal("a reopen retries the failed member and the callback",
            (s.finished(again["id"]).batch.reused, s.finished(again["callback"]).retry_of), (2, failed["callback"]))
    late = {"members": [s.job("final")], "idempotency_key": "late"}
    client.error("submit_batch", **late, callback=s.job("pid", limit_key=1))
    c.require("a batch fails after its callback was rejected", wait_for(lambda: not s.jobs(states=UNFINISHED), WAIT_S))
    resumed = client.call("submit_batch", **late, callback=s.job("pid"))
    c.equal("a repeated call adds the callback, which is cancelled",
            (resumed["existing"], s.finished(resumed["callback"]).state), (True, rpc.CANCELLED))
    code, message = client.error("submit_batch", members=[s.job("pid"), s.job("pid", queue="other")], callback=None)
    c.check("a rejected member is named", code == "PERMISSION_DENIED" and "member 1 " in message, message)


def planning_task(c: Checks, s: Scenario) -> None:
    cluster = Cluster(1, workers=False)  # Without authentication, one token can both poll and submit.
    env = {"CHRONOS_ADDRESS": cluster.addresses, "CHRONOS_TOKEN": ""}
    api, client = cluster.nodes[0].client, Client(s, env)
    one, two, three = s.sums(3)
    invalid = {**one, "queue": "not a name"}

    def plan(*attempts: list[Any], callback: Any = s.job("collect")) -> tuple[Any, list[int]]:
        """Returns the result of the planner's only callback, and the states of its batches from the oldest."""
        before = {job.id for job in api.list()}
        job = s.job("plan", {"attempts": attempts, "callback": callback}, retry=len(attempts) - 1, retry_delay_ms=10)
        callback_id = client.call("result", id=client.call("submit", job=job), timeout_ms=60000)
        result = client.call("result", id=callback_id, timeout_ms=60000)
        c.check("its batches finish", wait_for(lambda: not api.list(states=UNFINISHED), WAIT_S))
        jobs = sorted((job for job in api.list() if job.id not in before), key=lambda job: str(job.id))
        c.equal("it has one callback", [job.id for job in jobs if job.spec.after], [callback_id])
        return result, [job.state for job in jobs if job.HasField("batch")]

    try:
        s.worker(env, concurrency=2)
        done, replaced = [rpc.COMPLETED], [rpc.CANCELLED, rpc.COMPLETED]
        c.equal("a retry after the submit keeps the first batch", plan([one, two], [three]), ([1, 2], done))
        c.equal("a retry continues an incomplete batch", plan([one, invalid], [one, two, three]), ([1, 2, 3], done))
        c.equal("it replaces one with other members", plan([one, invalid], [three, two]), ([3, 2], replaced))
        c.equal("it replaces one with more members", plan([one, two, invalid], [one]), ([1], replaced))
        c.equal("it replaces one with a gap", plan([one, invalid, three], [one, two, three]), ([1, 2, 3], replaced))
        c.equal("an empty batch has its callback", plan([]), ([], done))
        c.equal("a callback for all_done sees the failed member",
                plan([one, s.job("final")], callback=s.job("tally", when="all_done")),
                ({"failed": 1, "states": ["completed", "failed"]}, [rpc.FAILED]))
    finally:
        cluster.nodes[0].kill()


def for_each(c: Checks, s: Scenario) -> None:
    items = ["a", 0, None, [{"snake_case": 1}]]
    s.worker(concurrency=2)
    s.client.call("workflow", name="each", steps=[
        {"name": "list", "job": s.job("echo", {"value": items})},
        {"name": "pairs", "job": s.job("echo", {"value": [{"a": 1, "b": 2}, {"a": 3, "b": 4}]})},
        {"name": "plain", "for_each": "list", "job": {**s.job("item"), "input": None}},
        {"name": "sums", "for_each": "pairs", "job": {**s.job("add"), "input": None}},
        {"name": "own", "for_each": "sums", "job": s.job("item", {"value": "own"})},
        {"name": "join", "after": ["plain", "sums", "own"], "job": s.job("step")}])
    run = s.client.call("wait_run", id=s.client.call("trigger", name="each", params={}), timeout_ms=60000)
    c.require("the run completes", run["state"] == "completed", run)
    inputs = run["results"]["join"]["inputs"]
    c.equal("a task gets its item as its input and in its context", inputs["plain"],
            [[item, item, i] for i, item in enumerate(items)])
    c.equal("an object is an input like any other", inputs["sums"], [3, 7])
    c.equal("a step's own input has priority", inputs["own"], [["own", 3, 0], ["own", 7, 1]])
    c.equal("the step can be read as a batch", s.client.call("batch_results", id=run["jobs"]["sums"]), [3, 7])
    s.world.api.schedule("DeleteSchedule", name="each")


SCENARIOS = (batches, planning_task, for_each)
