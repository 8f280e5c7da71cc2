"""The conformance scenarios for approval steps and for the last completed tick."""
from typing import Any

from tests.system.lib import rpc
from tests.system.lib.checks import Checks, patience, poll_for
from tests.system.lib.http_proxy import HttpProxy
from tests.system.lib.sdk_scenario import WAIT_S, Client, Scenario


def wait(s: Scenario, run_id: str) -> Any:
    return s.client.call("wait_run", id=run_id, timeout_ms=round(1000 * WAIT_S * patience()))


def opened(c: Checks, s: Scenario, run_id: str) -> Any:
    found = poll_for(lambda: [a for a in s.client.call("approvals", schedule="gated") if a["run_id"] == run_id], WAIT_S)
    c.require("the approval opens", found)
    return found[0]


def define(s: Scenario, timeout_ms: int) -> None:
    s.client.call("workflow", name="gated", steps=[
        {"name": "build", "job": s.job("add", {"a": 1, "b": 2})},
        {"name": "sign_off", "after": ["build"],
         "job": {"approval": {"prompt": "Publish é?", "timeout_ms": timeout_ms}, "queue": s.queue}},
        {"name": "publish", "after": ["sign_off"], "job": s.job("step")},
        {"name": "alert", "after": ["sign_off"], "when": "any_failed", "job": s.job("failures")}])


def approvals(c: Checks, s: Scenario) -> None:
    def client(name: str, *rights: str, **env: str) -> Client:
        token = s.world.cli("token", "create", name, "--role", "viewer", "--queue", s.queue, *rights)
        return Client(s, {"CHRONOS_TOKEN": token, **env})

    proxy = HttpProxy(s.world.cluster.nodes[0].port)
    ann = client("ann", "--allow", "approve", CHRONOS_ADDRESS=proxy.address)
    bob, viewer = client("bob", "--allow", "approve"), client("onlooker")
    define(s, 3_600_000)
    first = s.client.call("trigger", name="gated", params={})
    c.equal("an early decision is rejected", ann.error("approve", id=first)[0], "FAILED_PRECONDITION")
    s.worker()
    state = {"run_id": first, "step": "sign_off", "state": "open", "prompt": "Publish é?", "timeout_ms": 3_600_000,
             "decided_by": "", "reason": "", "value": None}
    c.equal("an open approval is listed", opened(c, s, first), state)
    c.equal("the list can select a workflow", s.client.call("approvals", schedule="other"), [])
    c.equal("a decision needs the right", viewer.error("approve", id=first)[0], "PERMISSION_DENIED")
    c.equal("a value must be JSON", ann.error("approve_unserializable", id=first)[0], "INVALID_ARGUMENT")
    value = {"snake_case": [False, None, "é"]}
    proxy.lose("approval")
    state.update(state="approved", timeout_ms=None, decided_by="ann", reason="checked", value=value)
    c.equal("an approval survives a lost response",
            (ann.call("approve", id=first, value=value, reason="checked"), proxy.losses), (state, []))
    code, message = bob.error("reject", id=first, step="sign_off")
    c.check("the second decision fails, and names the first", code == "FAILED_PRECONDITION" and "ann" in message,
            message)
    run = wait(s, first)
    c.equal("the next step receives the approver and the value", (run["state"], run["results"]["publish"]["inputs"]),
            ("completed", {"sign_off": {"approver": "ann", "reason": "checked", "value": value}}))
    c.equal("the run reports the decision", s.client.call("approvals_of_run", id=first), [state])
    c.equal("a decided approval is not listed", s.client.call("approvals", schedule=""), [])

    second = s.client.call("trigger", name="gated", params={})
    opened(c, s, second)
    c.equal("a step can be rejected", bob.call("reject", id=second, step="sign_off", reason="too few rows"),
            {**state, "run_id": second, "state": "rejected", "decided_by": "bob", "reason": "too few rows",
             "value": None})
    run = wait(s, second)
    c.equal("a rejection fails the run, and an any_failed step learns of it",
            (run["state"], run["skipped"], run["results"]["alert"]),
            ("failed", ["publish"], [["sign_off", run["jobs"]["sign_off"], "failed", "rejected", ""]]))
    third = s.client.call("rerun", id=second, **{"from": []})
    opened(c, s, third)
    bob.call("approve", id=third, value=0)
    c.equal("a rerun asks again, and a false value arrives",
            wait(s, third)["results"]["publish"]["inputs"]["sign_off"], {"approver": "bob", "reason": "", "value": 0})

    define(s, 1000)
    fourth = s.client.call("trigger", name="gated", params={})
    c.equal("an approval expires", wait(s, fourth)["results"]["alert"][0][3], "approval_timeout")
    c.equal("an approval is not a job of its own",
            s.client.error("submit", job={"approval": {}, "queue": s.queue})[0], "INVALID_ARGUMENT")
    s.world.api.schedule("DeleteSchedule", name="gated")


def last_completed_tick(c: Checks, s: Scenario) -> None:
    s.worker()
    c.equal("a submitted job has no ticks", s.result(s.submit("ticks")), [None, None])
    s.client.call("schedule", name="incremental", cron="@every 1s", job=s.job("ticks"))

    def runs() -> Any:
        return sorted(s.jobs(states=[rpc.COMPLETED], schedule="incremental"), key=lambda job: job.tick_ms)

    c.require("three runs complete", poll_for(lambda: len(runs()) >= 3, WAIT_S, 0.2))
    s.world.api.schedule("DeleteSchedule", name="incremental")
    jobs = runs()[:3]
    ticks = [job.tick_ms for job in jobs]
    c.equal("each run continues at the tick of the one before", [s.result(job.id) for job in jobs],
            [[None, ticks[0]], ticks[:2], ticks[1:]])


SCENARIOS = (approvals, last_completed_tick)
