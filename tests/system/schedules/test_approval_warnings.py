#!/usr/bin/env tools/python
"""The warnings about approval steps.

Goal: an approver learns of every circumstance in docs/reference/approvals.md#warnings, and of nothing outside the
token's scope. A pause of a queue names the runs that it does not stop, and apply names the approvals that are
misplaced.
Method: one node with authentication, driven through the CLI.
"""
from tests.system.lib import checks
from tests.system.lib.checks import Checks, wait_for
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
    w.define("state", BUILD, gate(prompt="Changed?"), PUBLISH)
    c.equal("an edit", warnings(w, run, whole), [("edited", "")])
    for args in ("review", run), ("get", run):
        text = w.must("workflow", *args, token=whole)
        c.check(f"{args} explains it", "schedule diff state 1 2" in text, text)
    c.check("the list names it", "edited" in w.attempt("workflow", "approvals", "state")[2])
    narrow = w.must("workflow", "review", run, token=w.alice)
    c.check("a narrow scope hides it, and the review says so",
            warnings(w, run, w.alice) == [] and "outside your scope" in narrow, narrow)
    status, _, err = w.attempt("workflow", "approve", run, token=whole)
    c.check("an approval succeeds and repeats the warning", status == 0 and "was edited" in err, err)
    replaced = w.ask("latest", overlap="replace_waiting")
    newer = w.opened(w.must("schedule", "trigger", "latest").split()[0])
    w.define("latest", BUILD, gate(prompt="Changed?"), PUBLISH, overlap="replace_waiting")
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
    c.equal("the newest run has no warning", warnings(w, third), [])
    w.define("release", BUILD, gate(queue="legal"), PUBLISH, params=VERSION)
    hidden = start(w, "release")
    c.equal("a run outside the scope is hidden", [warnings(w, third, token) for token in ("", w.alice)],
            [[("edited", ""), ("newer_run", hidden)], []])
    w.must("schedule", "delete", "release", "--cancel-open-runs")

    legal = {"name": "legal", "approval": {"queue": "finance"}}
    run = w.ask("steps", {"name": "test", "job": {"shell": "false"}}, legal, gate(""))
    w.finish(w.step(run, "test")["job_id"])
    c.equal("a failed step", [warnings(w, run, token) for token in ("", w.alice)], [[("step_failed", "")], []])
    w.must("workflow", "reject", run, "legal", "--reason", "too slow", token=w.bob)
    text = w.must("workflow", "review", run, "gate", token=w.alice)
    c.check("a rejected step", "step legal of this run was rejected by bob (too slow)" in text, text)
    w.must("schedule", "delete", "steps", "--cancel-open-runs")


def test_pause(c: Checks, w: World) -> None:
    other = w.ask("other", gate("", queue="legal"), PUBLISH)
    run = w.ask("frozen")
    err = w.attempt("queue", "pause", "finance")[2]
    c.check("the pause of a queue names its run", f"workflow cancel {run}" in err and other not in err, err)
    c.check("its end does not", "approved" not in w.attempt("queue", "resume", "finance")[2])
    more = [start(w, "frozen") for _ in range(5)]
    err = w.attempt("queue", "pause", "finance")[2]
    c.check("of many runs, it names the oldest", f"runs {', '.join([run, *more[:4]])} and more" in err, err)
    w.must("queue", "resume", "finance")
    c.equal("the pause of a workflow needs no warning", w.attempt("schedule", "pause", "frozen")[2], "")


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


def test_password(c: Checks, w: World) -> None:
    for env, queue, rule, warns in (({"DB_PASSWORD": "hunter2"}, "db", "all_done", True),
                                    ({"DB_PASSWORD": "hunter2"}, "db", "any_failed", True),
                                    ({"DB_PASSWORD": "hunter2"}, "db", "all_success", False),
                                    ({"DB_PASSWORD": "hunter2"}, "finance", "all_done", False),
                                    ({"LANG": "C"}, "db", "all_done", False)):
        steps = ({"name": "dump", "job": {"shell": "true", "queue": queue, "env": env}}, BUILD | {"after": "dump"},
                 gate() | {"when": rule}, PUBLISH)
        code, _, err = w.attempt("schedule", "apply", "-", stdin=file_of("login", *steps))
        c.check(f"{env} in {queue} before {rule} warns: {warns}",
                code == 0 and ("DB_PASSWORD is not masked" in err) == warns and "hunter2" not in err, err)


def main() -> None:
    checks.run(*checks.bind(World(1), test_workflow, test_runs, test_pause, test_apply,
                            test_pending_results, test_password))


if __name__ == "__main__":
    main()
