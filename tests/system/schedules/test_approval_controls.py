#!/usr/bin/env tools/python
"""Approvals as a control: second_person, on_reject and the audit trail.

Goal: an approval covers only its own run. Neither a starter nor an author can approve a step with second_person. A
rejection with on_reject: skip raises no alarm. The audit trail describes each decision and timeout without the run.
Method: nodes with authentication and real workers, driven through the CLI and plain HTTP.
"""
import hashlib
import json
from typing import Any

from tests.system.lib import checks
from tests.system.lib.checks import Checks, wait_for
from tests.system.lib.receiver import Receiver
from tests.system.schedules.test_approvals import BUILD, PUBLISH, Json, World, file_of, gate

STRICT = gate(second_person=True)
SELF = "you started or reran this run"
AUTHOR = "you wrote the revision"


def failing(code: int) -> Json:
    return PUBLISH | {"job": {"shell": f"exit {code}"}}


class People(World):
    """Ann, Ben and Cat can each start and approve runs."""

    def __init__(self, size: int) -> None:
        super().__init__(size)
        self.ann, self.ben, self.cat = (self.token(name, "submitter", "--allow", "approve")
                                        for name in ("ann", "ben", "cat"))

    def start(self, name: str, token: str, *options: str) -> str:
        return self.opened(self.must("schedule", "trigger", name, *options, token=token).split()[0])

    def rerun(self, run: str, token: str, *options: str) -> str:
        self.outcome(run)
        return self.must("workflow", "rerun", run, *options, token=token)

    def records(self, run: str, method: str) -> list[Any]:
        entries = map(json.loads, self.must("audit", "--object", run, "--json").splitlines())
        return [e for e in entries if e["method"] == method]


def test_definitions(c: Checks, w: People) -> None:
    w.must("schedule", "create", "upstream", "--cron", "@manual", "--", "true")
    for text, definition in (
            ("cannot be any_failed", file_of("bad", BUILD, STRICT | {"when": "any_failed"})),
            ("runs after other schedules", file_of("bad", BUILD, STRICT, cron=[], after="upstream")),
            ("skip", file_of("bad", BUILD, gate(on_reject="ignore")))):
        w.rejects(c, text, "schedule", "apply", "-", stdin=definition)
    w.define("exported", BUILD, gate(second_person=True, on_reject="skip"))
    for form in (), ("--json",):
        exported = w.must("schedule", "export", "exported", "--source", "exported", *form)
        c.check(f"export {form} is complete", "second_person" in exported and "skip" in exported
                and "unchanged" in w.must("schedule", "apply", "-", stdin=exported), exported)
    plan = w.attempt("schedule", "apply", "--dry-run", "-", stdin=file_of("exported", BUILD, gate()))[1]
    c.check("a plan shows their removal", "approval.second_person" in plan and "approval.on_reject" in plan, plan)


def test_removal(c: Checks, w: People) -> None:
    removed, unguarded = "removes second_person from step gate", "lets step publish start without"
    renamed = PUBLISH | {"after": "check"}
    for warning, steps in ((removed, (BUILD, gate(), PUBLISH)), (removed, (BUILD,)),
                           (removed, (BUILD, gate() | {"name": "check"}, renamed)),
                           (unguarded, (BUILD, STRICT, PUBLISH | {"after": "build"})),
                           (unguarded, (BUILD, STRICT, PUBLISH | {"when": "all_done"})),
                           ("", (BUILD, STRICT | {"name": "check"}, renamed)),
                           ("", (BUILD, STRICT, renamed, {"name": "check", "after": "gate", "job": {"noop": True}}))):
        w.define("weakened", BUILD, STRICT, PUBLISH)
        for mode in ("--dry-run",), ():
            code, _, err = w.attempt("schedule", "apply", "-", *mode, stdin=file_of("weakened", *steps))
            c.check(f"{mode} warns: {warning or 'nothing'}",
                    code == 0 and warning in err and ("second person" in err) == bool(warning), err)
    w.define("restored", BUILD, gate(), PUBLISH)
    w.define("restored", BUILD, STRICT, PUBLISH)
    err = w.attempt("schedule", "rollback", "restored", "1")[2]
    c.check("a rollback warns too", removed in err, err)


def test_addition(c: Checks, w: People) -> None:
    strict = file_of("tightened", BUILD, STRICT, PUBLISH)
    w.define("tightened")
    c.equal("without a run, nothing warns", w.attempt("schedule", "apply", "-", "--dry-run", stdin=strict)[2], "")
    run = w.start("tightened", w.ann)
    for mode in ("--dry-run",), ():
        err = w.attempt("schedule", "apply", "-", *mode, stdin=strict)[2]
        c.check(f"{mode} names the run that needs no second person", err.count(f"workflow cancel {run}") == 1, err)
    edited = file_of("tightened", BUILD, STRICT, failing(3))
    c.equal("another edit does not", w.attempt("schedule", "apply", "-", stdin=edited)[2], "")


def test_many_reruns(c: Checks) -> None:
    w = People(1)
    w.define("repeated", gate("", second_person=True), {"name": "pay", "after": "gate", "job": {"noop": True}})
    run, reasons = w.start("repeated", w.ann), []
    for _ in range(101):
        w.post("RejectStep", w.ben, id=run)
        run = w.post("RerunWorkflow", w.ann, id=run)[1]["run"]["id"]
        reasons.append(w.post("GetApproval", w.ben, id=run)[1]["approval"].get("cannot_approve", ""))
    c.equal("100 reruns can be approved", set(reasons[:100]), {""})
    w.rejects(c, "too many earlier reruns", "workflow", "approve", run, token=w.ben)


def test_starters(c: Checks, w: People) -> None:
    w.define("strict", BUILD, STRICT, PUBLISH, overlap="buffer_all")
    run = w.start("strict", w.ann)
    w.must("schedule", "trigger", "strict", token=w.ben)
    w.rejects(c, SELF, "workflow", "approve", run, token=w.ann)
    c.check("the attempt is audited", SELF in w.records(run, "ApproveStep")[0]["refused"])
    c.equal("the review warns only the starter",
            [SELF in w.must("workflow", "review", run, token=t) for t in (w.ann, w.ben)], [True, False])
    c.equal("only the others are told to approve",
            ["workflow approve" in w.must("workflow", "get", run, token=t) for t in (w.ann, w.ben)], [False, True])
    w.must("token", "revoke", "ann")
    w.ann = w.token("ann", "submitter", "--allow", "approve")
    for token in w.ann, w.token("ANN", "viewer", "--allow", "approve"):
        w.rejects(c, SELF, "workflow", "approve", run, token=token)
    w.must("workflow", "approve", run, token=w.ben)
    c.equal("another caller can approve", w.outcome(run), "COMPLETED")
    buffered = wait_for(lambda: w.open_runs("strict"), 20)[0]
    w.rejects(c, SELF, "workflow", "approve", buffered, token=w.ben)
    w.must("workflow", "reject", buffered, token=w.ben)
    again = w.opened(w.rerun(buffered, w.ann))
    for token in w.ann, w.ben:
        w.rejects(c, SELF, "workflow", "approve", again, token=token)
    w.must("workflow", "approve", again, token=w.cat)
    c.equal("a rerun needs a third caller", w.outcome(again), "COMPLETED")


def test_ticks(c: Checks, w: People) -> None:
    w.define("yearly", BUILD, STRICT, cron="0 0 1 1 *")
    w.must("schedule", "backfill", "yearly", "--from", "2025-12-31", "--until", "2026-01-02", token=w.ann)
    w.rejects(c, SELF, "workflow", "approve", wait_for(lambda: w.open_runs("yearly"), 20)[0], token=w.ann)
    w.define("often", BUILD, STRICT, cron="@every 1s")
    run = wait_for(lambda: w.open_runs("often"), 20)[0]
    w.rejects(c, AUTHOR, "workflow", "approve", run)
    w.must("schedule", "rename", "often", "renamed", token=w.ben)
    w.must("schedule", "rename", "renamed", "often", token=w.ben)
    w.rejects(c, AUTHOR, "workflow", "approve", run)
    c.equal("the author of a later revision can approve it", w.attempt("workflow", "approve", run, token=w.ben)[0], 0)
    for name in "yearly", "often":
        w.must("schedule", "delete", name, "--cancel-open-runs")


def test_reruns(c: Checks, w: People) -> None:
    def define(announcement: str, **approval: Any) -> None:
        w.define("staged", BUILD, gate(**approval), PUBLISH,
                 {"name": "announce", "after": "publish", "job": {"shell": announcement}},
                 {"name": "tidy", "after": "announce", "when": "all_done", "job": {"noop": True}})

    def reused(run: str) -> list[str]:
        return [s["name"] for s in w.read("workflow", "get", run)["steps"] if s.get("reused")]

    for on_reject, outcome in ("fail", "FAILED"), ("skip", "CANCELLED"):
        define("exit 3", on_reject=on_reject)
        w.must("workflow", "approve", run := w.start("staged", w.ann))
        define("true", on_reject=on_reject)
        run = w.opened(w.rerun(run, w.ann, "--current"))
        c.equal("a rerun asks again, and repeats no completed step", reused(run), ["build", "publish"])
        w.must("workflow", "reject", run)
        c.equal("a rejection stops the step after the reused one",
                (w.outcome(run), w.step(run, "announce").get("attempt", 0)), (outcome, 0))
        run = w.opened(w.rerun(run, w.ann))
        c.equal("the next rerun repeats no completed step either", reused(run), ["build", "publish"])
        w.must("workflow", "approve", run)
        c.equal("an approval completes the run", (w.outcome(run), w.step(run, "announce")["attempt"]), ("COMPLETED", 1))
    run = w.rerun(run, w.ann, "--from", "tidy")
    c.equal("a cleanup needs no approval", (w.outcome(run), "gate" in reused(run)), ("COMPLETED", True))
    c.equal("--from repeats the completed steps", reused(w.opened(w.rerun(run, w.ann, "--from", "gate"))), ["build"])


def test_rerun_of_items(c: Checks, w: People) -> None:
    ledger = w.dir / "items"
    each = {"name": "each", "after": "gate", "for_each": "build",
            "job": {"shell": f"echo $CHRONOS_ITEM >>{ledger}; test $CHRONOS_ITEM = 1"}}
    w.define("items", {"name": "build", "job": {"shell": "echo [1,2] > $CHRONOS_RESULT"}}, gate(), each)
    run = w.start("items", w.ann)
    for decision in "approve", "reject":
        w.must("workflow", decision, run)
        run = w.opened(w.rerun(run, w.ann))
    w.must("workflow", "approve", run)
    w.outcome(run)
    c.equal("only the failed item runs again, once for each approval", sorted(ledger.read_text().split()),
            ["1", "2", "2"])
    for job in w.read("job", "list", "--schedule", "items")["jobs"]:
        w.rejects(c, "workflow", "job", "retry", job["id"])


def test_rerun_after_edit(c: Checks, w: People) -> None:
    run = w.ask("edited", BUILD, gate(), failing(3))
    w.must("workflow", "approve", run)
    w.outcome(run)
    w.must("schedule", "apply", "-", stdin=file_of("edited", BUILD, STRICT, failing(4)))
    w.rejects(c, "now requires an approval", "workflow", "rerun", run)
    run = w.opened(w.rerun(run, w.ben, "--current"))
    w.rejects(c, AUTHOR, "workflow", "approve", run)
    w.must("workflow", "approve", run, token=w.cat)
    w.outcome(run)
    for steps in (gate(), PUBLISH), (STRICT, PUBLISH | {"after": "build"}):
        w.define("edited", BUILD, *steps)
        w.rejects(c, "lacks an approval step of the run or its second_person", "workflow", "rerun", run, "--current")


def test_audit(c: Checks, w: People) -> None:
    w.define("audited", BUILD, STRICT, PUBLISH, params=[{"name": "REGION", "default": "eu"}])
    run = w.start("audited", w.ann, "--param", "REGION=us")
    digest = "sha256:" + hashlib.sha256(b'{"build":41}\n[]').hexdigest()
    c.check("the review shows the digest", digest in w.must("workflow", "review", run, token=w.ben))
    w.must("workflow", "approve", run, "--reason", "ok", token=w.ben)
    work = ["workflow=audited", "revision=1", "started_by=ann", "second_person=true", "param.REGION=us"]
    c.equal("a decision names the work", w.records(run, "ApproveStep")[0]["values"],
            ["reason=ok", f"results={digest}", *work])
    c.equal("a definition names its revision", w.records("audited", "CreateSchedule")[0]["values"],
            ["revision=1", "second_person=gate"])
    w.rerun(run, w.cat, "--from", "build")
    c.equal("so does a rerun", w.records(run, "RerunWorkflow")[0]["values"],
            ["workflow=audited", "revision=1", "started_by=cat", "param.REGION=us"])
    w.define("ignored", *(gate("", timeout="1s") | {"name": name} for name in "abc"))
    run = w.must("schedule", "trigger", "ignored", "--env", "KEY=secret").split()[0]
    w.outcome(run)
    records = w.records(run, "ExpireStep")
    c.equal("each timeout has a record without a caller or a secret",
            sorted((e["detail"], e.get("name", ""), e["values"]) for e in records),
            [(name, "", ["workflow=ignored", "revision=1", "started_by=admin", "param.KEY"]) for name in "abc"])
    c.equal("and an index of its own", len({e["index"] for e in records}), 3)


def test_audit_by_object(c: Checks, w: People) -> None:
    def methods(name: str) -> list[str]:
        return [json.loads(e)["method"] for e in w.must("audit", "--object", name, "--json").splitlines()]

    w.define("traced", BUILD, STRICT, PUBLISH | {"job": {"shell": "sleep 600"}}, overlap="replace_waiting")
    old, new = (w.start("traced", w.ann) for _ in range(2))
    c.equal("a replaced run has its trigger and its replacement",
            [e.get("values", []) for e in w.records(old, "TriggerSchedule")],
            [[], ["cancelled.step=gate", f"cancelled.run={old}", "cancelled.workflow=traced"]])
    w.must("workflow", "approve", new, token=w.ben)
    w.must("workflow", "cancel", new, token=w.ben)
    w.must("workflow", "cancel", w.opened(w.rerun(new, w.ann)))
    c.equal("a run has its whole story", methods(new), ["TriggerSchedule", "ApproveStep", "CancelRun", "RerunWorkflow"])
    w.define("decoy", BUILD, params=[{"name": "workflow"}])
    w.must("schedule", "trigger", "decoy", "--param", "workflow=traced")
    c.equal("so has a workflow", methods("traced"),
            ["CreateSchedule", "TriggerSchedule", "TriggerSchedule", "ApproveStep", "CancelRun", "RerunWorkflow",
             "CancelRun"])
    c.equal("a prefix of its name finds nothing", methods("trace"), [])
    w.define("ticking", gate(""), PUBLISH, cron="@every 1s", overlap="replace_waiting")
    record = wait_for(lambda: w.records("ticking", "CancelStep"), 20)[0]
    c.equal("a replacement by a tick has no caller", (record.get("name", ""), record["detail"]), ("", "gate"))
    w.must("schedule", "delete", "ticking", "--cancel-open-runs")
    indexes = [json.loads(e)["index"] for e in w.must("audit", "--json").splitlines()]
    c.equal("each record has its own index", len(set(indexes)), len(indexes))


def test_failover(c: Checks, w: People) -> None:
    w.define("survivor", BUILD, STRICT, PUBLISH)
    run = w.start("survivor", w.ann)
    w.cluster.leader().kill()
    w.rejects(c, SELF, "workflow", "approve", run, token=w.ann)
    w.must("workflow", "approve", run, token=w.ben)


def test_rejection_as_outcome(c: Checks) -> None:
    w, receiver = People(1), Receiver()
    w.must("notify", "create", "ops", "--webhook", receiver.url + "/ops")
    steps = (gate("", on_reject="skip", notify_to="none"), PUBLISH,
             {"name": "page", "after": "publish", "when": "any_failed", "job": {"noop": True}},
             {"name": "tidy", "after": "gate", "when": "all_done",
              "job": {"shell": "cat $CHRONOS_UPSTREAM_FAILURES > $CHRONOS_RESULT"}})
    for name, cron in ("manual", "@manual"), ("often", "@every 1s"):
        w.define(name, *steps, cron=cron, pause_on_failure=True)
    w.must("schedule", "create", "next", "--after", "often", "--", "true")
    w.must("schedule", "create", "pager", "--after", "often", "--when", "any_failed", "--", "true")
    for _ in range(6):  # more than the number of cancelled runs that raises a warning
        w.trigger("manual")
        for name in "often", "manual":
            run = wait_for(lambda: w.open_runs(name), 20, 0.1)[0]
            w.must("workflow", "reject", run, "--reason", "not today", token=w.ann)
            c.equal("the run is cancelled", w.outcome(run), "CANCELLED")
    c.equal("the step is rejected, and later ones are not needed",
            [w.approval(run), *(w.step(run, name)["skipped"] for name in ("publish", "page"))],
            ["REJECTED", "STEP_SKIP_NOT_NEEDED", "STEP_SKIP_NOT_NEEDED"])
    c.check("all_done learns the reason", "rejected by ann: not today" in json.dumps(w.step(run, "tidy")["result"]))
    c.check("the rejection can be repeated", "already recorded" in w.must("workflow", "reject", run, token=w.ann))
    w.rejects(c, "already rejected by ann", "workflow", "approve", run)
    c.check("the summary counts it", "1 rejected" in w.must("workflow", "get", run))
    for args in ("workflow", "get", run), ("why", run), ("why", "manual"):
        shown = w.attempt(*args)[1]
        c.check(f"{' '.join(args)} names the rejection", "rejected" in shown.lower(), shown)
    for name in "manual", "often", "next", "pager":
        schedule = w.read("schedule", "get", name)
        c.equal(f"{name} is healthy and not paused", (schedule["health"]["status"], bool(schedule.get("paused"))),
                ("HEALTH_STATUS_OK", False))
        if name in ("next", "pager"):
            c.equal(f"{name} did not run", int(schedule.get("fired", 0)), 0)
    c.equal("nothing is reported", (w.attempt("check")[0], receiver.requests), (0, []))
    waiter = w.must("job", "submit", "--after-run", run, "--", "true")
    c.equal("a job that needs the run does not start", w.finish(waiter), "CANCELLED")
    again = w.opened(w.rerun(run, w.ann))
    w.must("workflow", "approve", again)
    c.equal("a rerun asks again", w.outcome(again), "COMPLETED")


def test_authentication_off(c: Checks) -> None:
    w = People(1)
    w.define("strict", BUILD, STRICT, overlap="allow")
    known = w.start("strict", w.ann)
    w.must("auth", "disable")
    for options in (), ("--dry-run",):
        w.rejects(c, "while authentication is off", "schedule", "apply", *options, "-",
                  stdin=file_of("new", BUILD, STRICT))
    w.rejects(c, "authentication is off", "workflow", "approve", known, token=w.ben)
    unknown = w.start("strict", w.ann)
    w.must("auth", "enable")
    w.rejects(c, "no authenticated starter", "workflow", "approve", unknown, token=w.ben)
    w.must("workflow", "approve", known, token=w.ben)


def main() -> None:
    checks.run(*checks.bind(People(3), test_definitions, test_removal, test_addition, test_starters, test_ticks,
                            test_reruns, test_rerun_of_items, test_rerun_after_edit, test_audit,
                            test_audit_by_object, test_failover),
               test_many_reruns, test_rejection_as_outcome, test_authentication_off)


if __name__ == "__main__":
    main()
