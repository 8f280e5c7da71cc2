"""The conformance scenarios for batches and for steps with for_each."""
from typing import Any

from tests.system.lib import rpc
from tests.system.lib.checks import Checks, patience, poll_for
from tests.system.lib.cluster import Cluster
from tests.system.lib.http_proxy import HttpProxy
from tests.system.lib.sdk_scenario import WAIT_S, Client, Rejected, Scenario

UNFINISHED = [rpc.PENDING, rpc.RUNNING]


def batches(c: Checks, s: Scenario) -> None:
    token = s.world.cli("token", "create", "fan-out", "--role", "submitter", "--queue", s.queue)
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
    _, rejection = client.error("submit_batch", **late, callback=s.job("pid", limit_key=1))
    c.require("a batch fails after its callback was rejected", poll_for(lambda: not s.jobs(states=UNFINISHED), WAIT_S))
    resumed = client.call("submit_batch", **late, callback=s.job("pid"))
    c.equal("a repeated call adds the callback, which is cancelled",
            (resumed["existing"], s.finished(resumed["callback"]).state), (True, rpc.CANCELLED))
    c.check("the rejection named the running batch", f"members of batch {resumed['id']} run" in rejection, rejection)
    reopened = client.call("reopen", id=resumed["id"])
    c.equal("after a reopen, a repeated call returns the new batch and callback",
            client.call("submit_batch", **late, callback=s.job("pid")), {**reopened, "existing": True})
    code, message = client.error("submit_batch", members=[s.job("pid"), s.job("pid", queue="other")], callback=None)
    c.check("a rejected member is named", code == "PERMISSION_DENIED" and "member 1 " in message, message)


def batch_callbacks(c: Checks, s: Scenario) -> None:
    code, message = s.client.error("submit_batch", members=s.sums(1), callback=s.job("pid", replace="report"))
    c.check("a callback with a unique key is rejected before anything is submitted",
            code and "callback cannot have a unique key" in message and not s.jobs(), message)

    def submit(key: str, members: list[Any], callback: Any) -> Any:
        return s.client.call("submit_batch", members=members, callback=callback, idempotency_key=key)

    echo, other_echo = (s.job("echo", {"value": value}) for value in (1, 2))
    firsts = {key: submit(key, s.sums(1), callback) for key, callback in (("arguments", echo), ("queue", None))}
    count = len(s.jobs())
    for key, members, callback, difference in (
            ("arguments", s.sums(2), echo, "other members"), ("arguments", s.sums(1), other_echo, "another callback"),
            ("queue", [s.job("pid", queue="elsewhere")], None, "other members"), ("queue", [], None, "other members")):
        code, message = s.client.error("submit_batch", members=members, callback=callback, idempotency_key=key)
        c.check(f"a repeated call with {difference} is rejected, and names the batch",
                code == "ALREADY_EXISTS" and f"batch {firsts[key]['id']} with {difference}" in message, message)
    c.equal("an equal call still returns the batch, and no job was added",
            (submit("arguments", s.sums(1), echo), len(s.jobs())), ({**firsts["arguments"], "existing": True}, count))

    unclosed = s.world.cli("job", "submit", "--batch", "--queue", s.queue, "--close-timeout", "1s")
    code, message = s.client.error("batch_results", id=unclosed)
    c.check("a batch that was never closed has no results", code and "was never closed" in message, message)

    other = submit("other", [s.job("final")], None)
    both = submit("both", [s.job("final")], s.job("pid", after=[other["id"]]))
    for batch in (both, other):
        s.client.call("cancel", id=batch["id"])
        s.finished(batch["id"])
    again = s.client.call("reopen", id=both["id"])
    c.equal("a reopen returns the new batch although its callback waits for another failed one",
            s.get(again["id"]).retry_of, both["id"])
    c.check("the handle reports why it has no callback",
            f"dependent {both['callback']} was not retried" in again["callback"], again)

    # Retention can remove a closed batch as soon as its members have finished.
    proxy = HttpProxy(s.world.cluster.nodes[0].port)
    client, (closing, released) = Client(s, {"CHRONOS_ADDRESS": proxy.address}), proxy.hold("/v1/CloseBatch")
    client.send("submit_batch", members=s.sums(1), callback=s.job("early"))
    c.require("a call without a key is about to close its batch", poll_for(closing.is_set, WAIT_S))
    callbacks = [job.id for job in s.jobs(task="early")]
    released.set()
    c.equal("it has already submitted the callback", callbacks, [client.receive()["callback"]])


def overlapping_batches(c: Checks, s: Scenario) -> None:
    proxies = [HttpProxy(s.world.cluster.nodes[0].port) for _ in range(2)]
    old, new = (Client(s, {"CHRONOS_ADDRESS": proxy.address}) for proxy in proxies)
    one, two, three = s.sums(3)

    def race(key: str, callback: Any, winner: Client) -> list[Any]:
        """Lets `old` close its batch after `new` has decided to replace it.

        Returns the results of the winner, the loser and a third call, or the error's code and message for each.
        """
        request = {"callback": callback, "idempotency_key": key}
        closing, replacing = proxies[0].hold("/v1/CloseBatch"), proxies[1].hold("replaces-batch")
        finishing = proxies[0].hold('"after"')
        old.send("submit_batch", members=[one], **request)
        c.require("the old call is about to close", poll_for(closing[0].is_set, WAIT_S))
        new.send("submit_batch", members=[two, three], **request)
        c.require("the new call is about to replace", poll_for(replacing[0].is_set, WAIT_S))
        closing[1].set()
        c.require("the old call closes", not callback or poll_for(finishing[0].is_set, WAIT_S))
        results: list[Any] = []
        order = [(old, finishing), (new, replacing)]
        for client, (_, released) in order if winner is old else reversed(order):
            released.set()
            try:
                results.append(client.receive())
            except Rejected as error:
                results.append(error.args)
        members = [one] if callback and winner is old else [two, three]
        results.append(s.client.call("submit_batch", members=members, **request))
        return [(result["id"], result["callback"]) if isinstance(result, dict) else result for result in results]

    for key, winner, total in (("old", old, 1), ("new", new, 2)):
        first, (code, message), third = race(key, s.job(key, when="all_done"), winner)
        c.equal(f"if the {key} call wins, its repetition returns its batch and callback", third, first)
        c.check("the other call is rejected", code == "ALREADY_EXISTS" and f"batch {first[0]} " in message, message)
        c.equal("there is one callback", [(job.id, *job.spec.after) for job in s.jobs(task=key)], [first[::-1]])
        batch = s.get(first[0])
        c.equal("its batch has only the winner's members, and is not cancelled",
                (batch.batch.total, batch.state, batch.cancel_requested), (total, rpc.PENDING, False))
    replaced, replacement, third = race("no callback", None, old)
    c.equal("without a callback, a later call returns the replacement",
            (s.finished(replaced[0]).state, third), (rpc.CANCELLED, replacement))


def batch_in_full_queue(c: Checks, s: Scenario) -> None:
    s.world.cli("queue", "set", s.queue, "--max-pending", "3")
    impatient = Client(s, {"FIXTURE_CALL_TIMEOUT_MS": str(round(1000 * patience()))})
    request = {"members": s.sums(20), "callback": s.job("pid"), "idempotency_key": "full"}
    code, message = impatient.error("submit_batch", **request)
    c.check("without progress, the call fails and names the member",
            (code, impatient.reason) == ("RESOURCE_EXHAUSTED", "queue-full") and "member 3 " in message, message)
    s.worker()
    batch = s.client.call("submit_batch", **request)
    c.equal("a repeated call adds the others as the queue drains",
            (batch["existing"], s.client.call("batch_results", id=batch["id"])), (True, list(range(1, 21))))
    c.equal("it also submits the callback", s.finished(batch["callback"]).state, rpc.COMPLETED)
    # These members need several requests, and the last ones go to a queue that is never full.
    large = [s.job("add", {"a": i, "b": 0}, queue=s.queue if i < 8 else "unlimited") for i in range(9)]
    large += [s.job("echo", {"value": "x" * 200_000}, queue="unlimited")] * 12
    batch = s.client.call("submit_batch", members=large, callback=None)
    c.equal("no member overtakes a rejected one, so the batch is not replaced",
            (s.get(batch["id"]).batch.total, sum(job.HasField("batch") for job in s.jobs())), (21, 2))
    s.client.call("cancel", id=batch["id"])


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
        c.check("its batches finish", poll_for(lambda: not api.list(states=UNFINISHED), WAIT_S))
        jobs = sorted((job for job in api.list() if job.id not in before), key=lambda job: str(job.id))
        c.equal("it has one callback", [job.id for job in jobs if job.spec.after], [callback_id])
        return result, [job.state for job in jobs if job.HasField("batch")]

    try:
        s.worker(env, concurrency=2)
        done, replaced = [rpc.COMPLETED], [rpc.CANCELLED, rpc.COMPLETED]
        c.equal("a retry after the submit keeps the first batch", plan([one, two], [one, two]), ([1, 2], done))
        c.equal("a retry continues an incomplete batch", plan([one, invalid], [one, two, three]), ([1, 2, 3], done))
        c.equal("it replaces one with other members", plan([one, invalid], [three, two]), ([3, 2], replaced))
        c.equal("it replaces one with more members", plan([one, two, invalid], [one]), ([1], replaced))
        c.equal("it replaces one with a gap", plan([one, invalid, three], [one, two, three]), ([1, 2, 3], replaced))
        c.equal("an empty batch has its callback", plan([]), ([], done))
        c.equal("a callback for all_done sees the failed member",
                plan([one, s.job("final")], callback=s.job("tally", when="all_done")),
                ({"failed": 1, "states": ["completed", "failed"]}, [rpc.FAILED]))
        job_id = client.call("submit", job=s.job("plan", {"attempts": [[one], []], "callback": s.job("pid")}))
        for _ in range(3):
            c.require("the planner fails after its submit", "boom" in client.error(
                "result", id=job_id, timeout_ms=60000)[1])
            job_id = cluster.cli("job", "retry", job_id)[1].split()[-1]
        c.equal("manual retries of the planner share one callback", len(api.list(task="pid")), 1)
        client.call("workflow", name="plan", steps=[
            {"name": "plan", "job": s.job("plan", {"attempts": [[one], []], "callback": s.job("pid")})}])
        run_id = client.call("trigger", name="plan", params={})
        for is_rerun in (False, True):
            run_id = cluster.must("workflow", "rerun", run_id).strip() if is_rerun else run_id
            c.equal("the step fails", client.call("wait_run", id=run_id, timeout_ms=60000)["state"], "failed")
        c.equal("so do the reruns of a step", len(api.list(task="pid")), 2)

        def snoozing(*attempts: list[Any]) -> Any:
            job = s.job("plan", {"attempts": attempts, "callback": s.job("collect"), "snooze": True})
            return client.error("result", id=client.call("submit", job=job), timeout_ms=60000)

        c.equal("after a snooze, the same members return the same batch", snoozing([one, two], [one, two])[0], None)
        for later in ([three, two], [one]):
            code, message = snoozing([one, two], later)
            c.check("other members fail the planner", code == "JOB_FAILED" and "other members" in message, message)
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


SCENARIOS = (batches, batch_callbacks, overlapping_batches, batch_in_full_queue, planning_task, for_each)
