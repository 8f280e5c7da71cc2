"""Fills a golden node with every kind of job and definition, and checks that a later program still returns them.

The writer records the responses of the HTTP API. A later response can have more fields, but every recorded value must
be unchanged. No notification stays queued and no schedule is due, so a node that opens the files sends nothing.
"""
import contextlib
import json
import pathlib
import queue
import time
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

from tests.system.lib import certificates, checks, rpc
from tests.system.lib.cluster import Cluster
from tests.system.lib.receiver import Receiver
from tests.system.lib.task_worker import TaskWorker, post
from tests.system.security.test_sign_on import SUBJECT, Provider

Json = dict[str, Any]
# These fields describe the node or the time of the request, and are not stored.
VOLATILE = {"index"}
LARGE_INPUT = json.dumps({"text": "x" * 2000})
TENANT = ("--queue", "tenants", "--limit-key", "tenant-1")
SCHEDULES = """schedules:
  - name: fan
    cron: "@manual"
    steps:
      - {name: list, job: {shell: 'echo [1,2] > "$CHRONOS_RESULT"'}}
      - {name: each, for_each: list, job: {shell: 'test "$CHRONOS_ITEM" = 1 && echo 7 > "$CHRONOS_RESULT"'}}
      - {name: sum, after: [each], job: {noop: true}}
      - {name: clean, after: [sum], when: all_done, run_if_cancelled: true, job: {shell: "true"}}
  - name: payroll
    cron: "0 9 1 * *"
    start: 2099-01-01
    time_zone: Europe/Berlin
    skip_days: [holidays]
    on_skipped_day: next
    params:
      - {name: LEVEL, type: integer, default: 6, min: 1, max: 9}
      - {name: REGION, description: The office, default: north, choices: [north, south]}
      - {name: TAG, default: a, max_bytes: 8, chars: a-z}
    job: {shell: 'echo "$LEVEL"'}
  - {name: archive, after: payroll, job: {noop: true}}
  - {name: hosts, cron: "@manual", job: {command: ["true"], run_on: each}}
  - {name: export, cron: "@manual", params: [{name: DAY, default: a}], job: {shell: 'test "$DAY" = a'}}
  - name: guarded
    cron: "@manual"
    job: {like_cron: true, working_dir: /, shell: "grep -q a /dev/null && echo ran"}
"""
NAMED_SCHEDULES = """source: billing
schedules:
  - {name: invoices, cron: "@manual", job: {noop: true}}
"""
LEVEL_8_SCHEDULES = """source: level-8
schedules:
  - name: release
    cron: "@manual"
    steps:
      - {name: gate, approval: {prompt: "Publish?", timeout: 30d, notify_to: [none]}}
      - {name: publish, after: [gate], job: {noop: true}}
  - {name: incremental, cron: "@manual", job: {command: ["true"]}}
  - {name: fleet, cron: "@manual", job: {command: ["true"], run_on: each}}
"""
PAUSES_ROUTE = "queues/billing?period=ACTIVITY_PERIOD_HOUR"


def get(w: Cluster, route: str, token: str = "") -> Any:
    request = urllib.request.Request(f"http://{w.nodes[0].address}/v1/{route}",
                                     headers={"Authorization": f"Bearer {token or w.token}"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)


def stored(value: Any) -> Any:
    """Returns a response without its volatile fields."""
    if isinstance(value, dict):
        volatile = VOLATILE | ({"duration_ms"} if value.get("ended_at_ms") == 0 else set())  # The run is still open.
        return {name: stored(field) for name, field in value.items() if name not in volatile}
    return [stored(item) for item in value] if isinstance(value, list) else value


def still_computed(name: str, recorded: Any) -> Any:
    """Omits the one warning of an approval that release 0.9.0 computed for each response, and never stored."""
    return [x for x in recorded if x["code"] != "earlier_decision"] if name == "warnings" else recorded


def differences(where: str, got: Any, want: Any) -> Iterator[str]:
    if isinstance(want, dict) and isinstance(got, dict):
        for name, field in want.items():
            yield from differences(f"{where}.{name}", got.get(name), still_computed(name, field))
    elif isinstance(want, list) and isinstance(got, list) and len(got) == len(want):
        for i, pair in enumerate(zip(got, want)):
            yield from differences(f"{where}[{i}]", *pair)
    elif got != want:
        yield f"{where} is {got!r:.300}, and was {want!r:.300}"


def check_sessions_ended(c: checks.Checks, w: Cluster, name: str, content: Json) -> None:
    """Checks that a restore has ended the sessions, and removes them from the expected content."""
    sessions = [token for token, caller in content["callers"].items() if caller["token"]["login_rule"]]
    c.equal(f"{name}: the session has ended",
            [post(w.nodes[0].address, "GetCaller", {}, token)[0] for token in sessions], [401])
    for token in sessions:
        del content["callers"][token]
    for rule in content["responses"]["login-rules"]["rules"]:
        rule["sessions"] = 0


def expect_resume(c: checks.Checks, w: Cluster, name: str, content: Json, resumed_ms: int) -> None:
    """Adds the traces that the resume after a restore leaves to the expected content."""
    for route, want in content["responses"].items():
        if route.startswith("audit?name=admin"):
            want["entries"].append(get(w, route)["entries"][-1])
            c.equal(f"{name}: the resume is audited", want["entries"][-1]["method"], "SetWorkPause")
        start = want.get("schedule", {}).get("cron_start") or {}
        if "cluster_resumed_ms" in start:
            start["cluster_resumed_ms"] = resumed_ms


def check(c: checks.Checks, w: Cluster, name: str, content: Json) -> None:
    """Checks a node that has opened or restored the files. The last check adds a worker and a job."""
    c.equal(f"{name}: the {len(content['responses'])} responses of the API are unchanged",
            [line for route, want in content["responses"].items() for line in differences(route, get(w, route), want)],
            [])
    c.equal(f"{name}: the tokens and the session keep their rights",
            [line for token, want in content["callers"].items()
             for line in differences("caller", get(w, "caller", token), want)], [])
    c.equal(f"{name}: the key of a batch request names its jobs", submit_keyed(w), content["keyed"])
    code, _, err = w.cli("job", "retry", content["superseded"], env={"CHRONOS_TOKEN": w.token})
    c.check(f"{name}: a superseded job cannot be retried", code != 0 and "out of date" in err, err)
    if "unrepeatable" in content:
        code, _, err = w.cli("job", "retry", content["unrepeatable"], env={"CHRONOS_TOKEN": w.token})
        c.check(f"{name}: an unrepeatable job cannot be retried", code != 0 and "ruled out" in err, err)
    token_file = pathlib.Path(w.directory, "worker-token")
    token_file.write_text(content["worker_token"], "ascii")
    token_file.chmod(0o600)
    w.start_worker("reader", "--token-file", str(token_file))
    c.equal(f"{name}: a job receives the secret", w.cli(
        "job", "submit", "--host", "reader", "--wait", "--secret", "P=password", "--shell", 'test "$P" = "open sesame"',
        env={"CHRONOS_TOKEN": w.token})[0], 0)


def submit_keyed(w: Cluster) -> list[str]:
    request = {"jobs": [{"spec": {"task": {"name": "later"}}}] * 2}
    _, response = post(w.nodes[0].address, "jobs/batch", request, w.token, {"Idempotency-Key": "two tasks"})
    return [result["job_id"] for result in response["results"]]


class Writer:
    """Creates the content on a node that has an embedded worker and is started with `flags`."""

    def __init__(self, w: Cluster) -> None:
        self.w = w
        self.worker_token = ""
        self.receiver = Receiver()
        self.provider = Provider()
        self.issuer = self.provider.url + "/ci"
        self.flags = ["--notify.allow_addresses", "127.0.0.1", "--worker.http_allow", "127.0.0.1",
                      "--oidc.ci_issuers", self.issuer, "--oidc.ca", certificates.path("ca.pem")]

    def run(self, *args: str, stdin: str = "") -> str:
        return str(self.w.must(*args, stdin=stdin.encode())).strip()

    def submit(self, name: str, *options: str) -> str:
        return self.run("job", "submit", "--name", name, *options)

    def wait(self, job: str, state: int) -> None:
        client = self.w.nodes[0].client
        if not checks.poll_for(lambda: client.get(job).state == state, 20):
            raise checks.Abort(f"the job has an unexpected state: {client.get(job)}")

    def wait_idle(self) -> None:
        if not checks.poll_for(lambda: (s := self.w.nodes[0].status()).jobs_pending + s.jobs_running == 0, 20):
            raise checks.Abort("some jobs have not finished")

    def write_access(self) -> list[str]:
        """Turns authentication on, and returns a scoped token and the secret of a session."""
        self.w.token = self.run("auth", "enable")
        self.w.nodes[0].forget_client()
        self.worker_token = self.run("token", "create", "workers", "--role", "worker")
        self.run("login-rule", "create", "deploy", "--role", "submitter", "--queue", "deploy", "--ttl", "1h",
                 "--issuer", self.issuer, "--audience", "chronos", "--claim", f"sub={SUBJECT}")
        self.run("login-rule", "create", "admins", "--role", "admin", "--no-tokens",
                 "--issuer", self.issuer, "--audience", "chronos", "--claim", "sub=admins")
        claims = {"iss": self.issuer, "aud": "chronos", "sub": SUBJECT, "exp": int(time.time()) + 600}
        _, session = post(self.w.nodes[0].address, "sign-on/exchange", {"id_token": self.provider.keys[0].sign(claims)})
        return [self.run("token", "create", "team", "--role", "operator", "--queue", "team-*", "--allow", "shell"),
                session["token"]]

    def write_settings(self) -> None:
        self.run("secret", "set", "password", stdin="open sesame")
        self.run("notify", "create", "ops", "--webhook", self.receiver.url + "/notify", "--only-named")
        self.run("notify", "test", "ops")
        self.run("notify", "rule", "--when", "failed")
        self.run("queue", "set", "imports", "--max-running", "2", "--breaker", "3/1m")
        self.run("cluster", "retention", "--max-keys", "5000")
        self.run("calendar", "set", "holidays", "-", stdin="sun\n2099-01-01 New Year\n")
        self.run("calendar", "set", "team-days", "-", "--sharing", "private", stdin="sat\n")
        self.run("notify", "rule", "--queue", "team-*", "--to", "ops")
        self.run("queue", "set", "tenants", "--rate-per-key", "1/1h", "--scale-up-within", "1h")
        self.run("worker", "limit", "web1", "--queue", "team-*", "--force")
        self.run("worker", "revoke", "web2", "--force")

    def write_jobs(self) -> None:
        self.wait(self.submit("command", "--secret", "P=password", "--", "echo", "good"), rpc.COMPLETED)
        self.wait(self.submit("like cron", "--like-cron", "--ok-exit", "24", "--shell", "exit 24"), rpc.COMPLETED)
        self.wait(self.submit("http", "--http", self.receiver.url, "--no-result"), rpc.COMPLETED)
        self.wait(self.submit("on each", "--on", "each", "--", "true"), rpc.COMPLETED)
        failed = self.submit("fails", "--queue", "imports", "--limit-key", "db1", "--retry", "1", "--retry-delay",
                             "10ms", "--shell", "echo bad; exit 3")
        self.wait(failed, rpc.FAILED)
        self.run("job", "dismiss", failed)
        self.submit("task", "--task", "add", "--input", LARGE_INPUT)
        with TaskWorker(self.w.nodes[0].address, ["add"], self.worker_token, slots=1) as worker:
            worker.finish("COMPLETED", result=3)
        batch = self.submit("batch", "--batch")
        for n in (4, 9):
            self.submit("member", "--in", batch, "--shell", f'echo {n} > "$CHRONOS_RESULT"')
        callback = self.submit("callback", "--after", batch, "--shell", 'cat "$CHRONOS_INPUTS"')
        self.run("job", "close", batch)
        self.wait(callback, rpc.COMPLETED)

    def write_level_6_jobs(self) -> None:
        self.wait(self.submit("http result", "--http", self.receiver.url, "--require-result"), rpc.COMPLETED)
        self.wait(self.submit("within the rate", *TENANT, "--", "true"), rpc.COMPLETED)
        early = self.submit("run now", "--at", "2099-01-01", "--", "true")
        self.run("job", "run-now", early)
        self.wait(early, rpc.COMPLETED)
        batch = self.submit("failed batch", "--batch")
        self.submit("failed member", "--in", batch, "--shell", "echo no such order; exit 3")
        callback = self.submit("cancelled callback", "--after", batch, "--after", early, "--", "true")
        self.run("job", "close", batch)
        self.wait(callback, rpc.CANCELLED)

    def write_level_7_jobs(self) -> tuple[str, str]:
        """Returns a token with the right to work, and a job for which its worker has ruled out a retry."""
        client = self.w.nodes[0].client
        token = self.run("token", "create", "app", "--role", "submitter", "--queue", "cards", "--allow", "work")
        self.run("queue", "pause", "billing", "--task", "send", "--until", "2099-01-01", "--reason", "wrong template")
        self.submit("paused task", "--queue", "billing", "--task", "send")
        self.run("notify", "rule", "--queue", "cards*", "--to", "none")  # Otherwise the failure would open a rollup.
        unrepeatable = self.submit("unrepeatable", "--queue", "cards", "--task", "charge")
        with TaskWorker(self.w.nodes[0].address, ["charge"], token, slots=1, queues=["cards"]) as worker:
            assignment = worker.take()
            worker.report([assignment], "STARTED")
            worker.report([assignment], "FAILED", reason="FAILURE_REASON_ERROR", message="declined", unrepeatable=True)
        self.wait(unrepeatable, rpc.FAILED)
        jitter = self.submit("jitter", "--retry", "1", "--retry-delay", "2h", "--retry-max-delay", "2h",
                             "--retry-jitter", "0.5", "--", "false")
        checks.wait_for(lambda: (j := client.get(jitter)).attempt == 1 and j.state == rpc.PENDING, 20)
        return token, unrepeatable

    def write_checkpoints(self) -> None:
        """Adds a failed task that has a checkpoint with stages, a retry that resumes it, and one that starts over."""
        self.run("notify", "rule", "--queue", "long*", "--to", "none")
        checkpoint = {"value": {"row": 17}, "stages": [{"name": "download", "result": [1, 2]}, {"name": "check"}]}
        jobs = [self.submit(name, "--queue", "long", "--task", "import") for name in ("resumes", "starts over")]
        with TaskWorker(self.w.nodes[0].address, ["import"], self.worker_token, slots=1, queues=["long"],
                        confirms_receipt=True) as worker:
            for job in jobs:
                assignment = worker.take()
                worker.report([assignment], "RECEIVED")
                worker.report([assignment], "SAVED", save_number=1, checkpoint=checkpoint)
                worker.report([assignment], "FAILED", message="no space")
                self.wait(job, rpc.FAILED)
        self.run("job", "retry", jobs[0])
        self.run("job", "retry", "--from-start", jobs[1])

    def write_level_8_runs(self) -> None:
        """Adds an approved and a rejected run, a completed tick, and a job with its own retention."""
        self.run("schedule", "apply", "-f", "-", stdin=LEVEL_8_SCHEDULES)
        for decision in ("approve", "--value", '{"limit":5}'), ("reject",):
            run = self.run("schedule", "trigger", "release").split()[0]
            self.run("workflow", decision[0], run, *decision[1:], "--reason", "the totals were compared")
            self.wait_idle()
        first = self.run("schedule", "trigger", "incremental")
        self.wait(first, rpc.COMPLETED)
        tick_ms = self.w.nodes[0].client.get(first).tick_ms
        checks.wait_for(lambda: time.time() > tick_ms / 1000 + 1.1, 5)  # The next run needs a later tick.
        second = self.run("schedule", "trigger", "incremental")
        self.wait(second, rpc.COMPLETED)
        if self.w.nodes[0].client.get(second).last_completed_tick_ms != tick_ms:
            raise checks.Abort("the second run has not received the tick of the first")
        self.wait(self.w.nodes[0].client.submit(rpc.noop(name="kept for a day", keep_ms=86_400_000)).job_id,
                  rpc.COMPLETED)

    def write_level_8_waiting(self) -> str:
        """Adds an open approval with a tick that it has skipped, and a pause that has outlasted a timed one.

        Returns a token with the right to approve.
        """
        self.run("schedule", "trigger", "release")
        self.w.cli("schedule", "trigger", "release", env={"CHRONOS_TOKEN": self.w.token})
        if not get(self.w, "schedules/release")["schedule"]["last_tick"]["awaited_approval"]:
            raise checks.Abort("the approval has not kept the next tick from running")
        self.run("queue", "pause", "frozen", "--reason", "audit")
        self.run("queue", "pause", "frozen", "--until", "1h")
        return self.run("token", "create", "approver", "--role", "viewer", "--allow", "approve")

    def write_children(self) -> None:
        """Adds a task with declared options that has its child's large result, and one that waits for its child."""
        with TaskWorker(self.w.nodes[0].address, ["plan", "part"], self.worker_token, slots=1, queues=["family"],
                        task_options=[{"tasks": ["plan"], "max_attempts": 7}]) as worker:
            def return_child(task: str) -> str:
                parent = self.submit("parent", "--queue", "family", "--task", "plan")
                assignment = worker.take()
                child = worker.submit_child(assignment, {"task": {"name": task}, "queue": "family"}, self.w.token)
                worker.report([assignment], "COMPLETED", child_id=child)
                return parent

            completed = return_child("part")
            worker.finish("COMPLETED", result="x" * 100_000)
            self.wait(completed, rpc.COMPLETED)
            return_child("later")

    def write_level_10_definitions(self, scoped_token: str) -> None:
        """Adds a deleted schedule, a backfill whose ticks wait, and a script that has its author's scope."""
        self.run("schedule", "create", "retired", "--cron", "@manual", "--", "true")
        self.run("schedule", "delete", "retired")
        self.run("schedule", "create", "history", "--cron", "@yearly", "--task", "later")
        self.run("schedule", "backfill", "history", "--from", "2023-06-01", "--until", "2026-02-01")
        self.w.must("schedule", "create", "team-script", "--cron", "@manual", "--queue", "team-a",
                    "--shell", "true\ntrue", env={"CHRONOS_TOKEN": scoped_token})

    def write_late_report(self) -> None:
        """Adds a job whose result was delayed, and a run that omits its worker, which is drained afterwards."""
        with self.session(worker_id="slow", abilities="edition:2") as exchange:
            job = self.submit("late result", "--host", "slow", "--", "true")
            attempt = exchange("assign", heartbeat={"sequence": 1}).assignments[0].attempt
            now_ms = int(time.time() * 1000)
            time.sleep(1.5)
            exchange("report_ack", reports={"reports": [{
                "attempt": attempt, "outcome": "ATTEMPT_OUTCOME_COMPLETED", "started": True,
                "started_at_ms": now_ms, "finished_at_ms": now_ms + 1}]})
            late = self.w.nodes[0].client.get(job)
            if late.duration_ms > late.finished_at_ms - late.started_at_ms - 1000:
                raise checks.Abort(f"the duration includes the delay: {late}")
            self.run("cluster", "drain", "--worker", "slow")
            self.wait(self.run("schedule", "trigger", "fleet"), rpc.COMPLETED)
            if "slow" not in get(self.w, "schedules/fleet")["schedule"]["last_tick"]["drained_worker_ids"]:
                raise checks.Abort("the run does not name the drained worker")

    def task_pauses(self) -> Json:
        """Returns the stored part of the response to PAUSES_ROUTE. Each node counts the rest of the activity itself."""
        fields = ("task", "paused", "paused_until_ms", "pause_reason")
        return {"queue": {"tasks": [{name: task[name] for name in fields}
                                    for task in get(self.w, PAUSES_ROUTE)["queue"]["tasks"]]}}

    def write_waiting(self) -> None:
        """Adds jobs that wait for the rate of their limit key, for an extra retry and for their unique key."""
        client = self.w.nodes[0].client
        self.submit("over the rate", *TENANT, "--", "true")
        unique = ("--unique", "ordered", "--unique-conflict", "wait")
        first = self.submit("first in order", *unique, "--delay", "1h", "--", "true")
        second = self.submit("second in order", *unique, "--retry", "1", "--retry-delay", "1h", "--", "false")
        self.submit("third in order", *unique, "--", "true")

        def run_now(job: str, attempt: int) -> None:
            self.run("job", "run-now", job)
            if not checks.poll_for(lambda: (j := client.get(second)).attempt == attempt and j.state == rpc.PENDING, 20):
                raise checks.Abort(f"the job does not wait for a retry: {client.get(second)}")
        run_now(first, 1)
        run_now(second, 2)

    def write_replacements(self) -> str:
        """Returns a failed job that a newer failure with the same unique key has superseded."""
        unique = ("--unique", "newest", "--unique-conflict", "replace")
        self.submit("replaced", *unique, "--delay", "1h", "--max-delay", "2h", "--", "true")
        superseded = self.submit("superseded", *unique, "--", "false")
        self.wait(superseded, rpc.FAILED)
        self.wait(self.submit("newest", *unique, "--", "false"), rpc.FAILED)
        return superseded

    def write_schedules(self) -> None:
        self.run("schedule", "apply", "-f", "-", "--source", "team", stdin=SCHEDULES)
        self.run("schedule", "apply", "-f", "-", stdin=NAMED_SCHEDULES)
        self.run("schedule", "update", "payroll", "--description", "edited")
        self.run("schedule", "trigger", "payroll", "--param", "LEVEL=7", "--run-dependents")
        self.wait(self.run("schedule", "trigger", "export", "--param", "DAY=b"), rpc.FAILED)
        self.wait(self.run("schedule", "trigger", "guarded"), rpc.CANCELLED)
        self.run("schedule", "trigger", "hosts")
        self.run("schedule", "trigger", "fan")
        self.wait_idle()
        rerun = self.run("workflow", "rerun", "fan")
        self.submit("after a run", "--after-run", rerun, "--when", "all_done", "--", "true")
        self.wait_idle()

    @contextlib.contextmanager
    def session(self, **hello: Any) -> Iterator[Callable[..., Any]]:
        """Registers a worker that has no process. Yields a function that sends a message and returns the response."""
        client = self.w.nodes[0].client
        metadata = [("authorization", f"Bearer {self.worker_token}")]
        out: queue.SimpleQueue[Any] = queue.SimpleQueue()
        stream = client.channel.stream_stream(
            "/chronos.v1.WorkerService/Session", rpc.worker_pb.WorkerMessage.SerializeToString,
            rpc.worker_pb.NodeMessage.FromString)(iter(out.get, None), metadata=metadata, timeout=60)

        def exchange(response: str, **body: Any) -> Any:
            out.put(rpc.worker_pb.WorkerMessage(**body))
            return next(getattr(message, response) for message in stream if message.HasField(response))
        try:
            exchange("welcome", hello={"incarnation": 1, "slots": 1, "level": 7, "tells_gone": True, **hello})
            yield exchange
        finally:
            out.put(None)
            stream.cancel()

    def write_workers(self) -> None:
        """Adds an ephemeral worker, and a host that reports a drained tick and a run of an @reboot entry.

        Such an entry is never due.
        """
        with self.session(worker_id="spot", queues=["spot"], ephemeral=True, max_jobs=3, jobs_taken=1):
            pass
        with self.session(worker_id="cron1", abilities="cron") as exchange:
            entry = {"name": "entry", "cron": ["@reboot"], "job": {"shell": "true"},
                     "labels": {"crontab.file": "/etc/crontab", "crontab.entry": "1"}}
            request = {"host": {"worker_id": "cron1", "incarnation": 1}, "change": "CRON_CHANGE_PUT", "entry": entry}
            status, response = post(self.w.nodes[0].address, "cron/change", request, self.worker_token)
            if status != 200:
                raise checks.Abort(f"the crontab entry was not created: {response}")
            now_s = int(time.time())
            run = {"schedule": "entry", "entry": 1, "id": now_s * 1000, "outcome": "CRON_OUTCOME_BOOTED",
                   "tick_s": now_s, "last_tick_s": now_s, "count": 1,
                   "result": {"outcome": "ATTEMPT_OUTCOME_COMPLETED", "finished_at_ms": now_s * 1000 + 1}}
            drained = {"schedule": "entry", "entry": 1, "id": now_s * 1000 - 1000, "outcome": "CRON_OUTCOME_HELD",
                       "tick_s": now_s - 1, "last_tick_s": now_s - 1, "count": 1, "drained": True}
            state = {"schedule": "entry", "entry": 1, "by_host": True, "until_s": now_s}
            ack = exchange("cron_ack", cron_report={"runs": [drained, run], "entries": [state]})
            if not ack.complete or ack.unknown_runs:
                raise checks.Abort(f"the host's report was not recorded: {ack}")
            for command in ("drain", "undrain", "drain"):  # The record keeps the end of the first drain.
                self.run("cluster", command, "--worker", "cron1")

    def write_unfinished(self) -> None:
        """Adds jobs that no worker takes. A container job needs a worker that is set up for containers."""
        self.submit("container", "--image", "example.com/box:1", "--no-network", "--", "true")
        self.submit("mail", "--mail-to", "root", "--at", "2099-01-01", "--", "true")
        batch = self.submit("open batch", "--batch")
        self.submit("pending member", "--in", batch, "--queue", "imports", "--task", "later", "--input", LARGE_INPUT)
        self.submit("pending callback", "--after", batch, "--require", "worker=none", "--", "true")
        self.run("job", "cancel", self.submit("cancelled", "--task", "later"))
        self.run("cluster", "drain", "--worker", "node1")

    def routes(self) -> Iterator[str]:
        yield from ("login-rules", "secrets", "notifiers", "calendars/holidays", "queues/imports", "runs",
                    "calendars/team-days", "queues/tenants", "queues/billing", "queues/frozen", "hosts", "approvals",
                    "deleted-schedules", "audit?name=admin&page_size=1000")
        for job in self.w.nodes[0].client.list():
            if not job.spec.name.startswith("filler"):
                yield f"jobs/{job.id}"
            if job.HasField("batch"):
                yield f"jobs/{job.id}/members"
        for run in get(self.w, "runs")["runs"]:
            yield f"runs/{run['id']}"
        for schedule in get(self.w, "schedules")["schedules"]:
            yield from (f"schedules/{schedule['spec']['name']}{part}" for part in ("", "/ticks", "/revisions"))

    def write(self) -> Json:
        """Returns the argument of check()."""
        tokens = self.write_access()
        self.write_settings()
        self.write_jobs()
        self.write_level_6_jobs()
        superseded = self.write_replacements()
        self.write_schedules()
        self.write_level_8_runs()
        self.write_late_report()
        self.write_waiting()
        work_token, unrepeatable = self.write_level_7_jobs()
        self.write_checkpoints()
        approve_token = self.write_level_8_waiting()
        self.write_children()
        self.write_level_10_definitions(tokens[0])
        self.write_workers()
        self.write_unfinished()
        return {"superseded": superseded, "keyed": submit_keyed(self.w), "worker_token": self.worker_token,
                "unrepeatable": unrepeatable,
                "callers": {token: stored(get(self.w, "caller", token))
                            for token in (self.w.token, *tokens, work_token, approve_token)},
                "responses": {PAUSES_ROUTE: self.task_pauses(),
                              **{route: stored(get(self.w, route)) for route in self.routes()}}}
