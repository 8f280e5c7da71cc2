#!/usr/bin/env tools/python
"""Runs name their callers and values, and failures are reported even if no schedule's state reflects them.

Method: one node with its worker and authentication, and a receiver of webhooks and mail on loopback. Jobs wait for, or
fail without, marker files. Notifications arrive in order, so a test notification shows that no other one is queued.
"""
import json
from typing import Any

from tests.system.lib import checks
from tests.system.lib.receiver import MailServer, Receiver
from tests.system.lib.teams import Teams

PARAMS = [{"name": "ORDER", "type": "integer", "default": 1}, {"name": "API_TOKEN", "chars": "printable"},
          {"name": "NOTE", "max_bytes": 1000}]


class Runs(Teams):
    def __init__(self) -> None:
        self.receiver, self.mails = Receiver(), MailServer()
        super().__init__(1, flags=["--notify.allow_addresses", "127.0.0.1", "--notify.smtp", self.mails.url,
                                   "--notify.mail_from", "chronos@example.com", "--worker.slots", "8"])
        self.support = self.token("support", "submitter", "--allow", "shell")
        self.must("notify", "create", "ops", "--webhook", self.receiver.url + "/ops")

    def define(self, name: str, **keys: Any) -> None:
        self.must("schedule", "apply", "--source=test", "--keep-omitted", "-",
                  stdin=json.dumps({"schedules": [{"name": name, "cron": "@manual", **keys}]}))

    def shell(self, line: str) -> dict[str, str]:
        return {"shell": line, "working_dir": str(self.dir)}

    def trigger(self, name: str, *options: str) -> str:
        return self.must("schedule", "trigger", name, *options, token=self.support)

    def refund(self, name: str, order: int, *options: str) -> str:
        job = self.trigger(name, f"--param=ORDER={order}", *options)
        self.finish(job)
        return job

    def retry(self, job: str) -> str:
        retry = str(self.read("job", "retry", job)[0]["job_id"])
        self.finish(retry)
        return retry

    def found(self, *filters: str) -> list[str]:
        return [job["id"] for job in self.read("job", "list", *filters)["jobs"]]

    def is_failing(self, name: str) -> bool:
        return self.attempt("check", name)[0] == 2

    def news(self) -> list[dict[str, Any]]:
        """Returns the data and the type of the notifications since the last call."""
        self.must("notify", "test", "ops")
        bodies = [json.loads(request.body) for request in self.receiver.requests]
        self.receiver.requests.clear()
        return [body["data"] | {"type": body["type"]} for body in bodies if body["type"] != "test"]

    def events(self) -> list[tuple[str, str]]:
        return [(x["type"], x["job_id"]) for x in self.news()]


def test_callers_and_values(c: checks.Checks, w: Runs) -> None:
    w.must("notify", "create", "mail", "--email", "ops@example.com")
    w.define("refund", params=PARAMS, notify_after=3, job=w.shell('test "$ORDER" -lt 9000 -o -e repaired'))
    failed = w.refund("refund", 9001, "--param=API_TOKEN=hunter 2", "--param=NOTE=" + "x" * 300)
    other = w.refund("refund", 5)
    c.equal("a notification has the caller and the values, without passwords",
            [(x["type"], x["single_run"], x["started_by"], x["params"]) for x in w.news()],
            [("schedule.broken", True, "support", {"ORDER": "9001", "API_TOKEN": "(hidden)", "NOTE": "..."})])
    c.require("the mail arrives", checks.poll_for(lambda: w.mails.mails, 20))
    c.check("so has a mail",
            all(text in w.mails.mails[0][2] for text in (b"started by: support", b"parameters: ORDER")))
    w.must("notify", "delete", "mail")
    c.check("so has the history", "manual, by support, ORDER=5" in w.must("schedule", "history", "refund"))
    for filters, jobs in ((("--param", "ORDER=9001"), [failed]), (("--param", "ORDER=900"), []),
                          (("--contains", "9001"), [failed]), (("--by", "support"), [other, failed]),
                          (("--by", "sup"), []), (("--contains", "support"), [])):
        c.equal(f"job list {filters}", w.found(*filters), jobs)
    c.equal("groups obey these filters",
            w.read("job", "list", "--group-by", "error", "--param", "ORDER=5")["groups"], [])

    w.define("free", steps=[{"name": "a", "job": {"shell": "false"}}])
    w.finish(w.trigger("free", "--env", "KEY=confidential"))
    c.equal("free variables are not searched",
            w.found("--contains", "confidential") + w.found("--param", "KEY=confidential"), [])
    shown = json.dumps([w.news(), w.read("schedule", "history", "free")])
    c.check("nor shown", "support" in shown and "confidential" not in shown, shown)

    w.define("queued", overlap="buffer_one", job=w.shell("until test -e open; do sleep 0.05; done"))
    first = w.must("schedule", "trigger", "queued")
    for _ in range(2):
        w.attempt("schedule", "trigger", "queued", token=w.support)
    (w.dir / "open").touch()
    w.finish(first)
    skipped, buffered, _ = w.read("schedule", "history", "queued")["ticks"]
    c.equal("a skipped and a buffered trigger keep their caller",
            (skipped["started_by"], buffered["started_by"], w.read("job", "get", buffered["job_id"])["submitted_by"]),
            ("support",) * 3)


def test_separate_work(c: checks.Checks, w: Runs) -> None:
    first, = w.found("--open", "--schedule", "refund")
    second, third = w.refund("refund", 9002), w.refund("refund", 9003)
    w.refund("refund", 1)
    c.equal("each failure is reported, and no other run is its recovery", w.events(),
            [("schedule.broken", second), ("schedule.broken", third)])
    c.check("check and why say so", all("3 open failures" in w.attempt(x, "refund")[1] for x in ("check", "why")))
    c.check("and describe the newest",
            f"run {third} failed: exit code 1" in w.attempt("check", "refund")[1]
            and f"chronos job retry {third}" in w.attempt("why", "refund")[1])
    w.must("job", "dismiss", first)
    again = w.retry(second)
    (w.dir / "repaired").touch()
    repaired = w.retry(again)
    c.equal("a retry fails or recovers", w.events(), [("schedule.broken", again), ("schedule.fixed", repaired)])
    c.check("the history names both callers",
            "by support, retried by admin, ORDER=9002" in w.must("schedule", "history", "refund"))
    c.check("the last open failure keeps the schedule failing", w.is_failing("refund"))
    w.must("schedule", "rename", "refund", "repay")
    c.equal("it is found under a new name, unlike the other jobs",
            (w.found("--open", "--schedule", "repay"), w.found("--schedule", "repay")), ([third], []))
    c.check("and is still described", f"run {third} failed" in w.attempt("check", "repay")[1])
    w.must("job", "dismiss", "--schedule", "repay")
    c.check("its dismissal ends that", not w.is_failing("repay"))
    c.equal("and is reported", [x["type"] for x in w.news()], ["schedule.fixed"])

    w.define("flow", params=PARAMS, steps=[{"name": "a", "job": w.shell("test -e flows")}])
    run = w.refund("flow", 7)
    c.check("a workflow is failing", w.is_failing("flow"))
    (w.dir / "flows").touch()
    w.finish(w.must("workflow", "rerun", run))
    c.equal("a rerun is its recovery", ([x["type"] for x in w.news()], w.is_failing("flow")),
            (["schedule.broken", "schedule.fixed"], False))

    w.define("same", params=PARAMS, job={"shell": "false"})
    jobs = [w.refund("same", 1) for _ in range(2)]
    c.equal("runs with the default values are the schedule's usual work", w.events(), [("schedule.broken", jobs[0])])
    own = w.refund("same", 2)
    c.equal("a run with its own values is reported all the same", w.events(), [("schedule.broken", own)])
    shown = w.attempt("check", "same")[1]
    c.check("and does not hide them", "default values failed" in shown and "1 open failure" in shown, shown)


def test_no_false_recovery(c: checks.Checks, w: Runs) -> None:
    job = w.shell('echo "order $ORDER"; test "$ORDER" = 2 -o -e mended')
    cases: dict[str, dict[str, Any]] = {"declared": {"job": job},  # With one queue, the two would share their cause.
                                        "stepped": {"steps": [{"name": "a", "job": job | {"queue": "steps"}}]}}
    for name, keys in cases.items():
        w.define(name, params=PARAMS, **keys)
        w.finish(usual := w.trigger(name))
        w.finish(w.trigger(name, "--param", "ORDER=2"))
        shown = w.attempt("check", name)[1]
        c.check(f"{name}: check omits the success", "an earlier run failed" in shown and "order" not in shown, shown)
        c.check(f"{name}: why names the failed run", f"An earlier run, {usual}, failed" in w.attempt("why", name)[1])
        w.finish(own := w.trigger(name, "--param", "ORDER=3"))
        (w.dir / "mended").touch()
        w.finish(recovery := w.trigger(name))
        (w.dir / "mended").unlink()
        for command in ("check", "why"):
            shown = w.attempt(command, name)[1]
            c.check(f"{name}: {command} shows the open failure's reason and output",
                    all(text in shown for text in (own, "exit code 1", "order 3")), shown)
        news = w.news()
        c.check(f"{name}: the notification says so", news[-1]["still_failing"] and "recovered" not in news[-1]["text"])
        c.equal(f"{name}: a success is no recovery of a run with other values",
                ([(x["type"], x["job_id"]) for x in news], w.is_failing(name)),
                ([("schedule.broken", usual), ("schedule.broken", own), ("schedule.fixed", recovery)], True))

    w.define("changed", job=job)
    w.finish(w.trigger("changed"))
    w.define("changed", params=[{"name": "ORDER", "required": True}], job=job)
    w.refund("changed", 2)
    c.equal("if no run can have the defaults any more, any success is the recovery",
            ([kind for kind, _ in w.events()], w.is_failing("changed")), (["schedule.broken", "schedule.fixed"], False))


def test_free_values(c: checks.Checks, w: Runs) -> None:
    """As in release 0.5.0, a trigger with variables or arguments is an ordinary run."""
    script = 'test "$RESULT$1" != bad'
    cases: list[tuple[str, dict[str, Any], tuple[str, str]]] = [
        ("variable", {"job": w.shell(script)}, ("--env", "RESULT=")),
        ("argument", {"job": {"command": ["sh", "-c", script, "sh"]}}, ("--", "")),
        ("steps", {"steps": [{"name": "a", "job": w.shell(script)}]}, ("--env", "RESULT="))]
    for name, keys, (option, prefix) in cases:
        w.define(name, **keys)
        failing = []
        for value in ("bad", "bad", "", "bad", "good"):
            w.finish(w.trigger(name, *([option, prefix + value] if value else [])))
            failing.append(w.is_failing(name))
        c.equal(f"{name}: any success ends the failures", failing, [True, True, False, True, False])
        c.equal(f"{name}: only the changes are notified", [kind for kind, _ in w.events()],
                ["schedule.broken", "schedule.fixed"] * 2)


def test_retry_of_a_cancelled_run(c: checks.Checks, w: Runs) -> None:
    w.must("queue", "pause", "held")
    w.define("cancelled", job={"shell": "false", "queue": "held"})
    job = w.trigger("cancelled")
    w.must("job", "cancel", job)
    w.must("queue", "resume", "held")
    retry = w.retry(job)
    c.equal("its failure is reported", w.events(), [("schedule.broken", retry)])


def test_cancelled_retry(c: checks.Checks, w: Runs) -> None:
    w.define("dropped", params=PARAMS, job={"shell": "false", "queue": "dropped"})
    jobs = [w.refund("dropped", 2), w.must("job", "submit", "-q", "dropped", "false")]
    w.finish(jobs[1])
    w.must("queue", "pause", "dropped")
    for job in jobs:
        w.must("job", "cancel", w.read("job", "retry", job)[0]["job_id"])
    c.equal("it reopens no failure", (w.found("--open", "-q", "dropped"), w.is_failing("dropped")), ([], False))
    w.news()


def test_renamed_schedule(c: checks.Checks, w: Runs) -> None:
    w.define("old", job={"shell": "false"})
    w.finish(job := w.trigger("old"))
    w.must("schedule", "rename", "old", "new")
    w.define("old", job={"shell": "false"})
    w.finish(other := w.trigger("old"))
    c.equal("each schedule has its own failure",
            [w.found("-s", "failed", "--schedule", name) for name in ("new", "old")], [[job], [other]])
    w.must("job", "dismiss", "--schedule", "old")
    w.finish(retry := w.read("job", "retry", "--failed", "--schedule", "new")[0]["job_id"])
    c.equal("a retry is found too", w.found("--open", "--schedule", "new"), [retry])
    w.news()


def test_deleted_schedule(c: checks.Checks, w: Runs) -> None:
    w.define("gone", steps=[{"name": "early", "job": {"shell": "pwd; false"}},
                            {"name": "late", "job": w.shell("until test -e deleted; do sleep 0.05; done; false")}])
    w.finish(w.trigger("gone"))
    late, early = w.found("--schedule", "gone")
    w.must("schedule", "delete", "gone")
    (w.dir / "deleted").touch()
    w.finish(late)
    c.equal("the failures before and after the deletion are reported without output",
            [(x["type"], x["job_id"], x["job_name"]) for x in w.news() if "output" not in x],
            [("job.broken", early, "gone"), ("job.broken", late, "gone")])

    w.must("notify", "rule", "--queue", "loud", "--when", "output")
    job = w.shell("until test -e removed; do sleep 0.05; done; echo private") | {"queue": "loud"}
    w.define("loud", job=job)
    w.define("quiet", job=job, notify_output_to=["none"])
    loud, quiet = w.trigger("loud"), w.trigger("quiet")
    w.must("schedule", "delete", "quiet")
    (w.dir / "removed").touch()
    w.finish(loud)
    w.finish(quiet)
    c.equal("the queue's rule does not send a deleted schedule's output", [x["job_id"] for x in w.news()], [loud])


def test_items(c: checks.Checks, w: Runs) -> None:
    errors = {"export": "the disk is full", "billing": "the card was declined"}
    steps = {}
    for name, error in errors.items():
        w.define(name, steps=[
            {"name": "list", "job": {"shell": """echo '[{"id": 41}, {"id": 42}]' > "$CHRONOS_RESULT" """}},
            {"name": "work", "for_each": "list",
             "job": {"shell": f"test $CHRONOS_ITEM_INDEX = 0 || {{ echo {error}; exit 3; }}", "queue": "items"}}])
        run = w.trigger(name)
        steps[name] = w.read("workflow", "get", run)["steps"][1]["job_id"]
        w.finish(steps[name])
        c.check(f"why shows the item's error of {name}",
                all(error in w.attempt("why", x)[1] for x in (name, run, steps[name])))
        c.equal("the step is found by it", w.found("--open", "--error-contains", error), [steps[name]])
    c.equal("the steps have their items' causes",
            sorted(g["error"] for g in w.read("job", "list", "--group-by", "error", "-q", "items")["groups"]),
            sorted(f"exit code 3: {error}" for error in errors.values()))
    c.equal("the notifications have them", [(x["why"].split(": ")[-1], x["output"]) for x in w.news()],
            [(error, error + "\n") for error in errors.values()])
    c.equal("an item is found by its value", len(w.found("--input", "id=42", "--state", "failed")), 2)

    w.define("mixed", steps=[
        {"name": "list", "job": {"shell": """echo '["bad row 1", "bad row 2", "no quota"]' > "$CHRONOS_RESULT" """}},
        {"name": "work", "for_each": "list", "job": {"shell": 'echo "E: $CHRONOS_ITEM"; false'}}])
    w.finish(step := w.read("workflow", "get", w.trigger("mixed"))["steps"][1]["job_id"])
    for text in (w.attempt("why", "mixed")[1], w.news()[0]["why"]):
        c.check("each distinct error is named once", text.count("bad row") == 1 and "no quota" in text, text)
    for filters, jobs in ((("--error-contains", "row 2"), [step]), (("--input", "quota"), [step]),
                          (("--error-contains", "row 3"), [])):
        c.equal(f"the search {filters} looks into all failed items", w.found("--open", *filters), jobs)

    for queue, shown in (("default", True), ("other", False)):
        batch = w.must("job", "submit", "--batch")
        member = w.must("job", "submit", "--in", batch, "-q", queue, "--shell", "echo no route; false")
        w.must("job", "close", batch)
        w.finish(batch)
        c.equal(f"a batch's notification and the error of a member in the queue {queue}",
                ["no route" in json.dumps(x) for x in w.news()], [shown])
        c.check("why leads to the member", f"The first failed member is {member}" in w.attempt("why", batch)[1])


if __name__ == "__main__":
    world = Runs()
    checks.run(*checks.bind(world, test_callers_and_values, test_separate_work, test_no_false_recovery,
                            test_free_values, test_retry_of_a_cancelled_run, test_cancelled_retry,
                            test_renamed_schedule, test_deleted_schedule, test_items),
               on_failure=world.cluster.print_logs)
