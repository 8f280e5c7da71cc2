#!/usr/bin/env tools/python
"""Tasks as users see them: the command line, schedule files, filters, metrics, notifications, token
kinds and trace context.

Goal: input and results arrive unchanged, every view shows them, 10,000 failures cause one message,
and a token that is limited to tasks cannot start a command by any route. Method: three real nodes,
a worker that the test drives over HTTP, and a webhook receiver on loopback.
"""
import base64
import concurrent.futures
import json
import pathlib
import re
import urllib.request

from tests.system.lib import checks
from tests.system.lib.checks import poll_for
from tests.system.lib.cluster import Cluster
from tests.system.lib.receiver import Receiver
from tests.system.lib.task_worker import TaskWorker, post

PARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
TRACEBACK = 'Traceback (most recent call last):\n  File "app.py", line 3\nKeyError: 7\n'
FAILURE = {"message": "KeyError: 7", "output_tail": base64.b64encode(TRACEBACK.encode()).decode(),
           "output_bytes": len(TRACEBACK)}
background = concurrent.futures.ThreadPoolExecutor()


def cli(w, *args, token=None, env=None, **options):
    return w.cli(*args, env={"CHRONOS_TOKEN": token or w.token, **(env or {})}, **options)


def must(w, *args, **options):
    code, out, err = cli(w, *args, **options)
    if code != 0:
        raise checks.Abort(f"{args}: {err}")
    return out.strip()


def address(w):
    return w.live()[0].address


def worker(w, *tasks, **description):
    return TaskWorker(address(w), list(tasks), **description)


def get(w, job):
    return json.loads(must(w, "job", "get", job, "-o", "json"))


def listed(w, *filters):
    return [job["id"] for job in json.loads(must(w, "job", "list", "-o", "json", *filters))["jobs"]]


def test_usage(c, w):
    for args, words in ((("--tasks", "add"), "use --task add"),
                        (("--task", "4", "--", "make"), "use --tasks 4"),
                        (("--task", "add", "--", "true"), "cannot be combined"),
                        (("--input", "1", "--shell", "true"), "cannot be combined"),
                        (("--task", "add", "--http", "http://example.com"), "cannot be combined"),
                        (("--input", "1"), "requires --task"),
                        (("--task", "add", "--input", "{a: 1}"), "at byte 2"),
                        (("--task", "add", "--input", "1 2"), "not valid JSON"),
                        (("--task", "add", "--input", "@/no/such/file"), "No such file"),
                        (("--task", "add", "--input", "-"), "256KiB")):
        code, _, err = cli(w, "job", "submit", *args, stdin=json.dumps("x" * 300000).encode())
        c.check(f"{' '.join(args)} is a usage error", code == 2 and words in err, err)


def test_wait(c, w):
    value = {"id": 2 ** 64 + 1, "text": 'a "b" \\ é', "list": [1.5, None]}
    file = pathlib.Path(w.directory, "input.json")
    file.write_text(json.dumps(value, indent=2), encoding="utf-8-sig")
    code, _, err = cli(w, "job", "submit", "--task", "echo", "--input", "-", stdin="[1]".encode("utf-16"))
    c.check("an input in UTF-16 is identified", code == 2 and "UTF-16" in err, err)
    with worker(w, "echo") as app:
        for given in (json.dumps(value), f"@{file}", "-"):
            done = background.submit(cli, w, "job", "submit", "--task", "echo", "--input", given, "--wait",
                                     stdin=file.read_bytes())
            task = app.take()
            app.report([task], "COMPLETED", result=task["input"])
            code, out, err = done.result()
            c.equal(f"--input {given[0]}: only the result is printed", (code, json.loads(out), err), (0, value, ""))
        body = json.dumps({"spec": {"task": {"name": "echo", "input": json.dumps(value)}}}).encode()
        for media, expected in (("application/protobuf+json", value), ("application/json", json.dumps(value))):
            request = urllib.request.Request(f"http://{w.nodes[0].address}/v1/jobs", body, {"Content-Type": media})
            with urllib.request.urlopen(request, timeout=10) as response:
                shown = must(w, "job", "get", json.load(response)["job_id"])
            c.equal(f"a string with JSON as {media}", (app.finish("COMPLETED")["input"], "protobuf+json" in shown),
                    (expected, expected != value))
        done = background.submit(cli, w, "job", "submit", "--task", "echo", "--wait")
        app.finish("COMPLETED")
        c.equal("a missing result is null", done.result()[:2], (0, "null\n"))
        done = background.submit(cli, w, "job", "submit", "--task", "echo", "--wait")
        job = app.finish("FAILED", **FAILURE)["attempt"]["job_id"]
        c.equal("a failure prints the traceback and the message", done.result(),
                (1, "", f"{TRACEBACK}{job} Failed: KeyError: 7\n"))
        c.equal("job logs prints the traceback", cli(w, "job", "logs", job), (0, TRACEBACK, ""))
        c.equal("--tail selects its end", must(w, "job", "logs", "--tail", "1", job), "KeyError: 7")
        c.check("job list shows the error", "KeyError: 7" in must(w, "job", "list", "--task", "echo", "-n", "1"))


def test_attempts(c, w):
    with worker(w, "report", queues=["pdf"], name="renderer") as app:
        c.check("worker list and status show the application worker", all(
            re.search(rf"{app.id} .* pdf +report", must(w, *command)) for command in (["worker", "list"], ["status"])))
        job = must(w, "job", "submit", "--task", "report", "--input", '{"pages": 50}', "-q", "pdf", "--retry", "1",
                   "--retry-delay", "1ms")
        app.finish("FAILED", **FAILURE)
        app.finish("SNOOZED", retry_after_ms=1)
        task = app.take()
        progress = [{"attempt": task["attempt"], "progress": {"done_milli": 420, "text": "page 21"}}]

        def is_on_every_node():
            app.poll(running=progress, no_wait=True)
            return all("Progress" in cli(w, "job", "get", job, "--address", node.address)[1] for node in w.nodes)

        c.require("the progress arrives", poll_for(is_on_every_node, 10))
        text = must(w, "job", "get", job)
        c.check("job get shows the input, the progress and the earlier attempts", re.search(
            r'Task +report\nInput +\{"pages":50\}\n.*Progress +42%: page 21\n.*failed \(KeyError: 7\)\n.*: snoozed',
            text, re.DOTALL), text)
        c.check("job list shows the progress", "42%: page 21" in must(w, "job", "list", "--task", "report"))
        c.equal("a running task has no output yet", cli(w, "job", "logs", job), (0, "", ""))
        c.equal("an earlier attempt prints its traceback", must(w, "job", "logs", "--attempt", "1", job),
                'Traceback (most recent call last):\n  File "app.py", line 3\nKeyError: 7')
        following = background.submit(cli, w, "job", "logs", "--follow", job)
        app.report([task], "COMPLETED", result={"url": "/a.pdf"}, output_tail=base64.b64encode(b"done\n").decode())
        c.equal("--follow prints the output when the attempt finishes", following.result(), (0, "done\n", ""))
        for command in (["get", job], ["list", "--task", "report"]):
            text = must(w, "job", *command)
            c.check(f"job {command[0]} shows the result",
                    re.search(r'\{"url": ?"/a.pdf"\}', text) and "exit code" not in text, text)
        c.equal("the metrics tell retries from snoozes",
                {k: v for k, v in samples(w, "chronos_attempts_repeated_total").items() if "pdf" in k and v},
                {'queue="pdf",reason="failed"': 1, 'queue="pdf",reason="snoozed"': 1})
        c.equal("the durations include the snoozed attempt",
                [sum(v for k, v in samples(w, f"chronos_{kind}_run_seconds_count").items() if "pdf" in k)
                 for kind in ("job", "task")], [3, 3])
        job = must(w, "job", "submit", "--task", "report", "-q", "pdf")
        app.finish("SNOOZED", retry_after_ms=3600000)
        c.check("a snoozed job shows when it continues", "snoozed until" in must(w, "job", "get", job))
        must(w, "job", "cancel", job)
        done = background.submit(cli, w, "job", "submit", "--task", "report", "-q", "pdf", "--follow")
        app.finish("COMPLETED", result=7)
        c.equal("submit --follow prints the result", done.result()[:2], (0, "7\n"))


def test_schedules(c, w):
    def stored():
        return json.loads(must(w, "schedule", "get", "purge", "-o", "json"))["spec"]["job"]["task"]

    must(w, "schedule", "create", "purge", "--cron", "@yearly", "--task", "purge", "--input", '{"days": 30}')
    c.check("schedule get shows the task",
            re.search(r'Task +purge\nInput +\{"days":30\}', must(w, "schedule", "get", "purge")))
    c.check("an update of the input is listed", "job.input" in must(w, "schedule", "update", "purge", "--input", "[7]"))
    must(w, "schedule", "update", "purge", "--task", "clean")
    c.equal("an update of the name keeps the input", stored(), {"name": "clean", "input": [7]})
    _, out, err = cli(w, "schedule", "export", "--crontab")
    c.check("a crontab export explains why it omits the task", "cron can run only commands" in out + err, out + err)
    file = pathlib.Path(w.directory, "schedules.yaml")
    file.write_text("schedules:\n- name: purge\n  cron: '@yearly'\n  job:\n    input:\n      zip: 007\n"
                    "      days: 30\n      dry: [true, no, ~, '1']\n    task: purge\n", encoding="utf-8")
    must(w, "schedule", "apply", "--source=test", "-f", str(file))
    with worker(w, "purge") as app:
        must(w, "schedule", "trigger", "purge")
        c.equal("the YAML value reaches the worker", app.finish("COMPLETED")["input"],
                {"zip": "007", "days": 30, "dry": [True, "no", None, "1"]})
    must(w, "schedule", "update", "purge", "--unset", "input")
    c.equal("--unset removes the input", stored().get("input"), None)
    must(w, "schedule", "delete", "purge")


def test_filters(c, w):
    start = json.loads(must(w, "job", "list", "-o", "json"))["index"]
    mail, other, longer = (must(w, "job", "submit", "--task", task, "-q", queue)
                           for task, queue in (("mail.send", "out"), ("sms", "texts"), ("mail.send2", "out")))
    c.equal("--task matches the whole name", listed(w, "--task", "mail.send"), [mail])
    c.equal("--contains searches task names", listed(w, "--contains", "mail.s"), [longer, mail])
    c.equal("cancel --task cancels only that task",
            json.loads(must(w, "job", "cancel", "--task", "mail.send", "-o", "json"))["job_ids"], [mail])
    c.equal("an empty task filter is rejected",
            post(address(w), "jobs/cancel", {"task": "", "queue": "out"})[0], 400)
    must(w, "job", "cancel", other, longer)
    _, out, _ = cli(w, "job", "watch", "--queue", "texts", "--after", str(start), "-o", "json", seconds=1)
    c.equal("watch --queue shows only that queue", [json.loads(x)["job_id"] for x in out.splitlines()], [other] * 2)
    with worker(w, "a", "b", slots=2) as app:
        jobs = [must(w, "job", "submit", "--task", task) for task in "ab"]
        app.report([app.take(), app.take()], "FAILED")
    must(w, "job", "retry", "--failed", "--task", "a")
    c.equal("retry --task retries only that task", listed(w, "-s", "pending"), [get(w, jobs[0])["retried_as"]])
    must(w, "job", "cancel", "--task", "a")


def test_trace(c, w):
    def submit(body, **headers):
        status, response = post(address(w), "jobs", {"spec": {"task": {"name": "traced"}}, **body}, headers=headers)
        return response["job_id"] if status < 300 else response

    with worker(w, "traced") as app:
        job = submit({"idempotency_key": "traced"}, traceparent=PARENT, tracestate="a=1,b=2")
        task = app.finish("FAILED")
        c.equal("the headers reach the worker", (task["traceparent"], task["tracestate"]), (PARENT, "a=1,b=2"))
        c.equal("another context does not change the idempotent request",
                submit({"idempotency_key": "traced", "traceparent": PARENT.replace("b7", "c8")}), job)
        must(w, "job", "retry", job)
        task = app.finish("COMPLETED")
        c.equal("a manual retry keeps the context", (task["traceparent"], task["tracestate"]), (PARENT, "a=1,b=2"))
        for parent, state, kept in ((PARENT.upper(), "a=1", ""), (PARENT + "-x", "", ""), ("ff" + PARENT[2:], "", ""),
                                    ("00-" + "0" * 32 + PARENT[35:], "", ""), (PARENT[:-1], "", ""),
                                    (PARENT, "a=" + "1" * 600, PARENT), (PARENT, "a=1\r\nx: y", PARENT)):
            submit({"traceparent": parent, "tracestate": state})
            task = app.finish("COMPLETED")
            c.equal(f"a malformed part is dropped: {parent} {state[:5]!r}",
                    (task["traceparent"], task["tracestate"]), (kept, ""))
    own = PARENT.replace("b7", "c8")
    jobs = [{"spec": {"noop": {}}}, {"spec": {"noop": {}}, "traceparent": own}]
    _, response = post(address(w), "SubmitJobs", {"jobs": jobs}, headers={"traceparent": PARENT})
    c.equal("in a batch, the header applies to the jobs without a context",
            [get(w, r["job_id"])["traceparent"] for r in response["results"]], [PARENT, own])
    c.equal("the CLI passes its context on to a command",
            must(w, "job", "submit", "--follow", "--shell", 'echo "$TRACEPARENT $TRACESTATE"',
                 env={"TRACEPARENT": PARENT, "TRACESTATE": "a=1"}), f"{PARENT} a=1")


def samples(w, name):
    """Returns the sum over all nodes of each series of a metric."""
    sums = {}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for node in w.live():
        with opener.open(f"http://{node.address}/metrics") as page:
            for labels, value in re.findall(rf"^{name}\{{(.*)\}} (\d+)$", page.read().decode(), re.MULTILINE):
                sums[labels] = sums.get(labels, 0) + int(value)
    return sums


def test_storm(c, w):
    def received():
        return list({r.headers["webhook-id"]: json.loads(r.body)["data"] for r in receiver.of("/ops")}.values())

    def fail(task, count):
        for first in range(0, count, 1000):
            post(address(w), "SubmitJobs",
                 {"jobs": [{"spec": {"task": {"name": task}, "queue": "mail"}}] * min(1000, count - first)})
        with worker(w, task, slots=count) as app:
            c.require("all are assigned", poll_for(lambda: len(app.received) == count or app.poll(), 60))
            app.report(app.received, "FAILED", **FAILURE)

    receiver = Receiver()
    must(w, "notify", "create", "ops", "--webhook", receiver.url + "/ops")
    must(w, "notify", "rule", "--when", "failed")
    fail("send", 10000)
    fail("bounce", 1)
    c.equal("the metrics count by queue and task",
            {k: v for k, v in samples(w, "chronos_tasks_finished_total").items() if '"mail"' in k and v},
            {'queue="mail",task="send",outcome="failed"': 10000, 'queue="mail",task="bounce",outcome="failed"': 1})
    leader = w.leader()
    leader.kill()
    leader.start()
    w.await_ready()
    c.require("the notifications survive a failover", poll_for(lambda: len(received()) >= 2, 30))
    c.equal("10,000 failures cause one message, and another task has its own",
            [(x["task"], x["queue"], x.get("count"), x["why"], x["output"]) for x in received()],
            [("send", "mail", 10000, "KeyError: 7", TRACEBACK), ("bounce", "mail", None, "KeyError: 7", TRACEBACK)])
    c.equal("the message names the task", received()[0]["text"], "task send in queue mail has failed (10000 times)")
    must(w, "notify", "delete", "ops")
    post(address(w), "SubmitJobs",
         {"jobs": [{"spec": {"task": {"name": f"t{i}"}, "queue": "many"}} for i in range(500)]})
    submitted = samples(w, "chronos_tasks_submitted_total")
    c.check("the number of series is bounded, and no task is uncounted",
            len(submitted) <= 2 * 201 and sum(v for k, v in submitted.items() if "many" in k or "(other)" in k) == 500,
            len(submitted))
    must(w, "job", "cancel", "-q", "many")


def test_token_kinds(c, w):
    must(w, "schedule", "create", "backup", "--cron", "@yearly", "--", "false")
    run = json.loads(must(w, "schedule", "trigger", "backup", "-o", "json"))["outcome"]["job_id"]
    command = must(w, "job", "submit", "--", "false")
    c.require("the commands fail", poll_for(lambda: {run, command} <= set(listed(w, "-s", "failed")), 20))
    w.token = re.search(r"chr_\S+", must(w, "auth", "enable"))[0]
    shop = must(w, "token", "create", "shop", "--role", "operator", "--kind", "task", "--allow", "shell")
    c.check("token list shows the kinds", re.search(r"shop .* all \(task\)", must(w, "token", "list")))
    for args in (("--role", "admin", "--kind", "task"), ("--role", "submitter", "--kind", "tasks"),
                 ("--role", "submitter", "--kind", "")):
        c.check(f"token create {args} fails", cli(w, "token", "create", "bad", *args)[0] != 0)
    task = must(w, "job", "submit", "--task", "mine", token=shop)
    for args in (("job", "cancel", task), ("job", "retry", task),
                 ("schedule", "create", "mine", "--cron", "@yearly", "--task", "mine"),
                 ("schedule", "update", "mine", "--input", "1"), ("schedule", "trigger", "mine"),
                 ("schedule", "pause", "mine"), ("schedule", "get", "backup")):
        code, out, err = cli(w, *args, token=shop)
        c.check(f"{' '.join(args[:2])} is allowed", code == 0, out + err)
    for args in (("job", "submit", "--", "true"), ("job", "submit", "--shell", "true"),
                 ("job", "retry", command), ("job", "retry", run),
                 ("schedule", "create", "other", "--cron", "@yearly", "--", "true"),
                 ("schedule", "update", "mine", "--", "true"), ("schedule", "update", "backup", "--task", "mine"),
                 ("schedule", "trigger", "backup"), ("schedule", "rename", "backup", "old"),
                 ("schedule", "backfill", "backup", "--from", "2025-01-01", "--until", "2025-01-02"),
                 ("schedule", "pause", "backup"), ("schedule", "resume", "backup"), ("schedule", "delete", "backup")):
        code, out, err = cli(w, *args, token=shop)
        c.check(f"{' '.join(args)} is denied", code != 0 and "--kind command" in out + err, out + err)
    c.equal("all schedules cannot be resumed", post(address(w), "ResumeSchedule", {"all": True}, shop)[0], 403)
    results = post(address(w), "SubmitJobs", {
        "jobs": [{"spec": {"task": {"name": "mine"}}}, {"spec": {"noop": {}}}]}, shop)[1]["results"]
    c.equal("in a batch, only the command is denied", [(r["code"], bool(r["job_id"])) for r in results],
            [(0, True), (7, False)])
    jobs = {"command": ("--", "true"), "task": ("--task", "mine"), "http": ("--http", "http://127.0.0.1/"),
            "container": ("--image", "localhost/none", "--", "true")}
    must(w, "queue", "pause", "held")
    for kind in jobs:
        token = must(w, "token", "create", kind, "--role", "submitter", "--kind", kind)
        c.equal(f"--kind {kind} allows only that kind",
                [k for k, job in jobs.items() if cli(w, "job", "submit", "-q", "held", *job, token=token)[0] == 0],
                [kind])
    team = must(w, "token", "create", "team", "--role", "viewer", "--queue", "own")
    code, _, err = cli(w, "job", "watch", "--queue", "mail", token=team)
    c.check("a scoped token cannot watch another queue", code != 0 and "no access to the queue mail" in err, err)


if __name__ == "__main__":
    # Counters can miss events when the leader changes, so a busy machine must not cause an election.
    cluster = Cluster(3, flags=["--notify.allow_addresses", "127.0.0.1", "--notify.task_delay", "5s",
                                "--cluster.raft.election_timeout", "2s"])
    checks.run(*checks.bind(cluster, test_usage, test_wait, test_attempts, test_schedules, test_filters, test_trace,
                            test_storm, test_token_kinds), on_failure=cluster.print_logs)
