#!/usr/bin/env tools/python
"""The warnings about approval steps.

Goal: an approver learns of every circumstance in docs/reference/approvals.md#warnings, and of nothing outside the
token's scope. A pause names the runs that it does not stop, and apply names the approvals that are misplaced.
Method: one node with authentication, driven through the CLI, with a webhook and a chat receiver.
"""
import json

from tests.system.lib import checks
from tests.system.lib.checks import Checks, wait_for
from tests.system.lib.receiver import Receiver
from tests.system.schedules.test_approvals import BUILD, PUBLISH, Json, World, file_of, gate

VERSION = [{"name": "VERSION", "default": "1.0"}]


def warnings(w: World, run: str, token: str = "") -> list[tuple[str, str]]:
    approval = w.read("workflow", "review", run, "gate", token=token)["approval"]
    return [(x["code"], x["run_id"]) for x in approval["warnings"]]


def start(w: World, name: str, *options: str) -> str:
    return w.opened(w.must("schedule", "trigger", name, "--ignore-overlap", *options).split()[0])


def test_workflow(c: Checks, w: World) -> None:
    whole = w.token("whole", "viewer", "--allow", "approve", "--schedules", "state")
    run = w.ask("state")
    c.equal("an ordinary step has no warnings", warnings(w, run), [])
    w.must("schedule", "pause", "state", "--reason", "incident 7")
    w.define("state", BUILD, gate(prompt="Changed?"), PUBLISH)
    c.equal("a pause and an edit", warnings(w, run, whole), [("paused", ""), ("edited", "")])
    for args in ("review", run), ("get", run):
        text = w.must("workflow", *args, token=whole)
        c.check(f"{args} explains them", "paused (incident 7)" in text and "schedule diff state 1 2" in text, text)
    c.check("the list names them", "paused, edited" in w.attempt("workflow", "approvals", "state")[2])
    narrow = w.must("workflow", "review", run, token=w.alice)
    c.check("a narrow scope hides them, and the review says so",
            warnings(w, run, w.alice) == [] and "outside your scope" in narrow, narrow)
    w.must("schedule", "resume", "state")
    for pause, resume in (("schedule", "pause", "--all"), ("schedule", "resume", "--all")), (
            ("cluster", "pause"), ("cluster", "resume")):
        w.must(*pause)
        c.equal(f"{pause} is reported", warnings(w, run), [("paused", ""), ("edited", "")])
        w.must(*resume)
    newer = start(w, "state")
    w.must("schedule", "delete", "state")
    c.equal("a deletion", warnings(w, run, whole), [("deleted", ""), ("newer_run", newer)])
    c.equal("is hidden from a narrow scope", warnings(w, run, w.alice), [("newer_run", newer)])
    status, _, err = w.attempt("workflow", "approve", run, token=whole)
    c.check("an approval succeeds and repeats the warning", status == 0 and "was deleted" in err, err)
    w.must("workflow", "cancel", newer)
    replaced = w.ask("latest", overlap="replace_waiting")
    newer = w.opened(w.must("schedule", "trigger", "latest").split()[0])
    w.must("schedule", "pause", "latest")
    c.equal("a replaced run names only its successor", warnings(w, replaced), [("newer_run", newer)])
    text = w.must("workflow", "get", replaced)
    c.check("and says which step waits", f"run {newer} is newer, and its step gate is waiting" in text, text)
    w.must("workflow", "cancel", newer)


def test_runs(c: Checks, w: World) -> None:
    w.define("release", params=VERSION)
    first, second, third = (start(w, "release", "--param", f"VERSION=1.{i}") for i in (1, 2, 3))
    w.must("workflow", "approve", second, token=w.bob)
    w.outcome(second)
    c.equal("the newest run and the newest approved run", warnings(w, first, w.alice),
            [("newer_run", second), ("newer_run", third)])
    c.equal("other parameters are other work", warnings(w, third), [])
    w.must("workflow", "reject", third, "--reason", "too slow", token=w.bob)
    w.outcome(third)
    rerun = w.opened(w.must("workflow", "rerun", third, "--ignore-overlap").split()[0])
    again = start(w, "release", "--param", "VERSION=1.3")
    c.equal("a rerun has the same work", warnings(w, rerun), [("newer_run", again), ("earlier_decision", third)])
    text = w.must("workflow", "review", again, token=w.alice)
    c.check("so has another trigger", f"run {third} had the same work" in text and "by bob (too slow)" in text, text)
    w.define("release", BUILD, gate(queue="legal"), PUBLISH, params=VERSION)
    hidden = start(w, "release")
    c.equal("a run outside the scope is hidden", [warnings(w, again, token)[0] for token in ("", w.alice)],
            [("edited", ""), ("earlier_decision", third)])
    c.check("but not from others", ("newer_run", hidden) in warnings(w, again))
    w.must("schedule", "delete", "release", "--cancel-open-runs")

    w.define("secret")
    rejected = start(w, "secret", "--env", "A=1", "--env", "B=2")
    w.must("workflow", "reject", rejected)
    same = start(w, "secret", "--env", "B=2", "--env", "A=1")
    c.equal("hidden variables are not compared", [warnings(w, same, token) for token in ("", w.alice)],
            [[("earlier_decision", rejected)], []])
    w.must("schedule", "delete", "secret", "--cancel-open-runs")

    legal = {"name": "legal", "approval": {"queue": "finance"}}
    run = w.ask("steps", {"name": "test", "job": {"shell": "false"}}, legal, gate(""))
    w.must("workflow", "approve", run, "legal")
    w.finish(w.step(run, "test")["job_id"])
    c.equal("the other steps of the run", [sorted(warnings(w, run, token)) for token in ("", w.alice)],
            [[("earlier_decision", ""), ("step_failed", "")], [("earlier_decision", "")]])
    w.must("schedule", "delete", "steps", "--cancel-open-runs")


def test_notification(c: Checks, w: World) -> None:
    def body(path: str, run: str) -> Json:
        return dict(json.loads(wait_for(lambda: [r.body for r in receiver.of(path)
                                                 if f"/#/runs/{run}".encode() in r.body], 30)[0]))

    receiver = Receiver()
    w.must("notify", "create", "hook", "--webhook", receiver.url + "/hook", "--only-named")
    w.must("notify", "create", "chat", "--slack", receiver.url + "/chat", "--only-named")
    first = w.ask("sent", BUILD, gate(notify_to=["hook", "chat"]), PUBLISH)
    c.check("an ordinary request has no warnings", "warnings" not in body("/hook", first)["data"])
    w.must("workflow", "reject", first, "--reason", 'not "now"', token=w.bob)
    w.must("schedule", "pause", "sent", "--reason", "confidential")
    run = start(w, "sent")
    data = body("/hook", run)["data"]
    c.equal("the webhook has the warnings", [(x["code"], x.get("run_id")) for x in data["warnings"]],
            [("paused", None), ("earlier_decision", first)])
    text = body("/chat", run)["text"]
    c.check("and so has the chat", "warning: the workflow is paused" in text and 'by bob (not "now")' in text, text)
    c.check("without the reason for the pause", "confidential" not in text + json.dumps(data))
    w.must("schedule", "delete", "sent", "--cancel-open-runs")


def test_pause(c: Checks, w: World) -> None:
    other = w.ask("other", gate("", queue="legal"), PUBLISH)
    run = w.ask("frozen")
    paused = file_of("frozen", BUILD, gate(), PUBLISH, paused=True)
    for args in (("schedule", "pause", "frozen"), ("queue", "pause", "finance"), ("schedule", "apply", "-"),
                 ("schedule", "apply", "-", "--dry-run")):
        err = w.attempt(*args, stdin=paused)[2]
        c.check(f"{args} names the run", f"workflow cancel {run}" in err and other not in err, err)
        for resume in ("schedule", "resume", "frozen"), ("queue", "resume", "finance"):
            c.check(f"{resume} does not", "approved" not in w.attempt(*resume)[2])
    more = [start(w, "frozen") for _ in range(4)]
    err = w.attempt("schedule", "pause", "--all")[2]
    c.check("a global pause names the oldest", f"runs {', '.join([other, run, *more[:3]])} and more" in err, err)
    w.must("schedule", "resume", "--all")
    for x in run, *more:
        w.must("workflow", "cancel", x)
    c.equal("a pause without approvals is quiet", w.attempt("schedule", "pause", "frozen")[2], "")


def test_apply(c: Checks, w: World) -> None:
    def said(*steps: Json) -> list[str]:
        w.attempt("schedule", "delete", "plan")
        return [w.attempt("schedule", "apply", "-", *mode, stdin=file_of("plan", *steps))[2]
                for mode in (("--dry-run",), ())]

    job = {"noop": True, "queue": "data.etl"}
    pay = {"name": "pay", "job": job}
    for warns, step in ((True, pay), (True, pay | {"after": "gate", "when": "all_done"}),
                        (True, pay | {"after": "gate", "when": "any_failed"}), (False, pay | {"after": "gate"})):
        c.equal(f"guards nothing: {step}", ["gate guards no step" in x for x in said(gate(""), step)], [warns] * 2)
    pay |= {"after": "gate"}
    c.check("no token misses the workflow yet", not any("hides" in x for x in said(gate(""), pay)))
    team = w.token("data-team", "operator", "--queue", "data.*")
    for warns, queue in (True, "finance"), (False, "data.approvals"):
        texts = said(gate("", queue=queue), pay)
        c.equal(f"hides the workflow: {queue}", [f"queue {queue} of the approval" in x for x in texts], [warns] * 2)
        c.check("without naming the token", not any("data-team" in x for x in texts))
        c.equal("which is true", w.attempt("schedule", "get", "plan", token=team)[0] != 0, warns)
    finance = w.token("other-department", "viewer", "--allow", "approve", "--schedules", "plan")
    run = w.opened(w.must("schedule", "trigger", "plan", token=team).split()[0])
    c.equal("as in the guide, only the other department decides",
            [w.attempt("workflow", "approve", run, token=token)[0] == 0 for token in (team, finance)], [False, True])


def test_pending_results(c: Checks, w: World) -> None:
    run = w.ask("early", {"name": "probe", "job": {"shell": "exit 3"}}, {"name": "slow", "job": {"shell": "sleep 600"}},
                gate() | {"after": ["probe", "slow"], "when": "any_failed"}, PUBLISH)
    c.equal("an approver learns that results are missing", warnings(w, run, w.alice), [("results_pending", "")])
    w.must("job", "cancel", w.step(run, "slow")["job_id"])
    c.check("until the step has finished", wait_for(lambda: not warnings(w, run, w.alice), 30))
    w.must("workflow", "cancel", run)


def main() -> None:
    checks.run(*checks.bind(World(1), test_workflow, test_runs, test_notification, test_pause, test_apply,
                            test_pending_results))


if __name__ == "__main__":
    main()
