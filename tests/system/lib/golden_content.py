"""Fills a golden node with every kind of job and definition, and checks that a later program still returns them.

The writer records the responses of the HTTP API. A later response can have more fields, but every recorded value must
be unchanged. No notification stays queued and no schedule is due, so a node that opens the files sends nothing.
"""
import json
import pathlib
import time
import urllib.request
from collections.abc import Iterator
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
"""


def get(w: Cluster, route: str, token: str = "") -> Any:
    request = urllib.request.Request(f"http://{w.nodes[0].address}/v1/{route}",
                                     headers={"Authorization": f"Bearer {token or w.token}"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)


def stored(value: Any) -> Any:
    """Returns a response without its volatile fields."""
    if isinstance(value, dict):
        return {name: stored(field) for name, field in value.items() if name not in VOLATILE}
    return [stored(item) for item in value] if isinstance(value, list) else value


def differences(where: str, got: Any, want: Any) -> Iterator[str]:
    if isinstance(want, dict) and isinstance(got, dict):
        for name, field in want.items():
            yield from differences(f"{where}.{name}", got.get(name), field)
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
        if not checks.wait_for(lambda: client.get(job).state == state, 20):
            raise checks.Abort(f"the job has an unexpected state: {client.get(job)}")

    def wait_idle(self) -> None:
        if not checks.wait_for(lambda: (s := self.w.nodes[0].status()).jobs_pending + s.jobs_running == 0, 20):
            raise checks.Abort("some jobs have not finished")

    def write_access(self) -> list[str]:
        """Turns authentication on, and returns a scoped token and the secret of a session."""
        self.w.token = self.run("auth", "enable")
        self.w.nodes[0].forget_client()
        self.worker_token = self.run("token", "create", "workers", "--role", "worker")
        self.run("login-rule", "create", "deploy", "--role", "submitter", "--queue", "deploy", "--ttl", "1h",
                 "--issuer", self.issuer, "--audience", "chronos", "--claim", f"sub={SUBJECT}")
        claims = {"iss": self.issuer, "aud": "chronos", "sub": SUBJECT, "exp": int(time.time()) + 600}
        _, session = post(self.w.nodes[0].address, "sign-on/exchange", {"id_token": self.provider.keys[0].sign(claims)})
        return [self.run("token", "create", "team", "--role", "operator", "--queue", "team-*"), session["token"]]

    def write_settings(self) -> None:
        self.run("secret", "set", "password", stdin="open sesame")
        self.run("notify", "create", "ops", "--webhook", self.receiver.url + "/notify", "--only-named")
        self.run("notify", "test", "ops")
        self.run("notify", "rule", "--when", "failed")
        self.run("queue", "set", "imports", "--max-running", "2", "--breaker", "3/1m")
        self.run("cluster", "retention", "--max-keys", "5000")
        self.run("calendar", "set", "holidays", "-", stdin="sun\n2099-01-01 New Year\n")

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
        self.run("schedule", "update", "payroll", "--description", "edited")
        self.run("schedule", "trigger", "payroll", "--param", "LEVEL=7")
        self.run("schedule", "trigger", "hosts")
        self.run("schedule", "trigger", "fan")
        self.wait_idle()
        rerun = self.run("workflow", "rerun", "fan")
        self.submit("after a run", "--after-run", rerun, "--when", "all_done", "--", "true")
        self.wait_idle()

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
                    "audit?name=admin&page_size=1000")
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
        superseded = self.write_replacements()
        self.write_schedules()
        self.write_unfinished()
        return {"superseded": superseded, "keyed": submit_keyed(self.w), "worker_token": self.worker_token,
                "callers": {token: stored(get(self.w, "caller", token)) for token in (self.w.token, *tokens)},
                "responses": {route: stored(get(self.w, route)) for route in self.routes()}}
