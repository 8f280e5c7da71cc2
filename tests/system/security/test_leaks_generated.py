#!/usr/bin/env tools/python
"""A secret or password that a token may not read stays hidden from it everywhere, and an operator gets exact output.

Method: the test plants a random password in each text field of JobSpec, ScheduleSpec and a trigger that is not listed
as public. The seed selects how a job prints it. Each such job runs as a submitted job, a run of a schedule, a step
before an approval, a member of a batch and a job that waits for its retry. Each kind of token then calls every route of
/openapi.json with every object and option. No response, page, plan, notification, log or metric may contain 8
consecutive bytes of a password.
Set CHRONOS_SEED for other forms.
"""
import base64
import binascii
import collections
import http.client
import http.server
import itertools
import json
import random
import re
import shlex
import string
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

from tests.system.lib import checks, rpc
from tests.system.lib.checks import Checks, wait_for
from tests.system.lib.cluster import FEATURE_LEVEL
from tests.system.lib.fixture import Fixture
from tests.system.lib.receiver import MailServer, Receiver
from tests.system.lib.task_worker import TaskWorker

Json = dict[str, Any]
QUEUE = "shop"
# Names, paths and selectors, which every token that sees the job may read. Any other text field gets a password.
PUBLIC = set("""name user working_dir mail_to queue limit_key require prefer host after after_run
    in_batch unique.key task.name http.method http.sign_with approval.prompt approval.notify_to container.image
    container.mounts""".split())
SCHEDULE_PUBLIC = set("""name description cron exclude skip_days after time_zone notify.to notify.when notify.output_to
    steps.name steps.after steps.for_each params.name params.description params.choices params.min params.max
    params.chars source trigger.name trigger.idempotency_key""".split())
ALWAYS_MASKED = {"env_file", "labels", "secrets of 16 bytes", "a URL in a log"}
TOKENS = {"viewer": "--role viewer", "runner": "--role viewer --allow run", "approver": "--role viewer --allow approve",
          "team-viewer": f"--role viewer --queue {QUEUE}", "other-team": "--role operator --queue other",
          "worker": "--role worker"}
# Each of these prints "$1" and fails.
PRINTERS = ('echo "cannot log in with $1"', 'printf "no %.5s" "$1"; sleep 0.1; echo "${1#?????}"', 'printf %s "$1" >&2',
            'printf "%0148d %s\\n" 0 "$1"', 'set -x; : "$1"; exit 1',
            'echo "$1"; seq 2000; echo "{\\"error\\": \\"$1\\"}"')


def text_fields(message: Any, prefix: str = "") -> Iterator[str]:
    for field in message.fields:
        if field.type == field.TYPE_STRING or (field.message_type and field.message_type.GetOptions().map_entry):
            yield prefix + field.name
        elif field.message_type:
            yield from text_fields(field.message_type, f"{prefix}{field.name}.")


def readable(value: Any) -> str:
    """Returns all strings of a JSON value, and the decoded form of those that are base64."""
    if isinstance(value, (dict, list)):
        return "\n".join(map(readable, value.values() if isinstance(value, dict) else value))
    try:
        return f"{value}\n{base64.b64decode(str(value), validate=True).decode('latin-1')}"
    except (binascii.Error, ValueError):
        return str(value)


class Echo(http.server.BaseHTTPRequestHandler):
    """Rejects each request, and quotes its values without their names."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        values = [self.path.partition("=")[2], *re.findall(r'[:=] ?"?(\w+)', body), self.headers.get("X-Api-Key", "")]
        text = ("rejected " + " ".join(values)).encode()
        self.send_response(503)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_POST

    def log_message(self, *_: Any) -> None:
        pass


class World(Fixture):
    def __init__(self) -> None:
        self.rng = random.Random(checks.SEED)
        self.hooks, self.mail, self.hook_path = Receiver(), MailServer(), ""
        echo = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Echo)
        threading.Thread(target=echo.serve_forever, daemon=True).start()
        self.echo = f"http://127.0.0.1:{echo.server_address[1]}"
        super().__init__(1, flags=["--notify.allow_addresses", "127.0.0.1", "--worker.http_allow", "127.0.0.1",
                                   "--notify.task_delay",
                                   "1s", "--notify.smtp", self.mail.url, "--notify.mail_from", "chronos@example.com"])
        self.cluster.token = self.cli("auth", "enable").strip()
        self.tokens = {name: self.cli("token", "create", name, *options.split()).strip() for name,
                       options in TOKENS.items()}
        self.operator = self.cli("token", "create", "operator", "--role", "operator").strip()
        self.passwords: dict[str, str] = {}  # The value is the field.
        self.parts: dict[str, str] = {}  # The parts of the first `parts_of` passwords, with their fields.
        self.parts_of = 0
        self.harmless: set[str] = set()
        self.leaks: dict[str, set[str]] = collections.defaultdict(set)
        self.exact: dict[str, str] = {}  # The password that an operator must find in the output of each job.
        self.schedules: list[Json] = []
        self.connection = http.client.HTTPConnection(self.node.address, timeout=60)

    def request(self, verb: str, path: str, body: Any = None, token: str = "") -> tuple[int, bytes]:
        self.connection.request(verb, path, None if body is None else json.dumps(body, ensure_ascii=False).encode(),
                                {"Authorization": f"Bearer {token or self.cluster.token}",
                                 "Content-Type": "application/json"})
        response = self.connection.getresponse()
        return response.status, response.read()

    def call(self, verb: str, path: str, body: Any = None, token: str = "") -> Any:
        status, text = self.request(verb, "/v1/" + path, body, token)
        if status >= 300:
            raise checks.Abort(f"{verb} {path} {body}: {text!r}")
        return json.loads(text)

    def password(self, field: str, length: int = 16) -> str:
        rest = self.rng.choices(string.ascii_letters + string.digits, k=length - 2)
        value = self.rng.choice(string.ascii_letters) + "7" + "".join(rest)
        self.passwords[value] = field
        return value

    def secret(self, field: str, length: int) -> str:
        name = f"secret-{len(self.passwords)}"
        self.cli("secret", "set", name, "--queue", QUEUE,
                 stdin=self.password(f"{field} of {length} bytes", length).encode())
        return name

    def env_file(self, text: str) -> str:
        path = self.dir / f"{len(self.passwords)}.env"
        path.write_text(text)
        return str(path)

    def printer(self) -> str:
        return self.rng.choice(PRINTERS) + "; exit 1"

    def carriers(self, field: str) -> list[Json]:
        """Returns jobs that have a password in this field, and print it."""
        def new() -> str:
            return self.password(field)

        def shell(word: str) -> Json:
            return {"shell": f"set -- {word}; {self.printer()}"}

        def task(value: Json) -> Json:
            return {"task": {"name": "login", "input": value}}

        known: dict[str, Callable[[], list[Json]]] = {
            "env": lambda: [shell('"$DB_PASSWORD"') | {"env": {"DB_PASSWORD": new()}},
                            shell('"$PGPASSWORD"') | {"env": {"PGPASSWORD": self.password("env of 6 bytes", 6)}},
                            shell('"${DB#*app:}"') | {"env": {"DB": f"postgres://app:{new()}@db/shop"}}],
            "env_file": lambda: [shell('"$DB_PASSWORD"') | {"env_file": self.env_file(f"DB_PASSWORD={new()}\n")}],
            "labels": lambda: [{"shell": "exit 1", "labels": {"api_token": new(), "db": f"mysql://app:{new()}@db"}}],
            "shell": lambda: [{"shell": f'API_TOKEN={new()}; set -- "$API_TOKEN"; {self.printer()}'},
                              shell(shlex.quote(json.dumps({"password": new()})))],
            "command.argv": lambda: [{"command": {"argv": ["sh", "-c", f"shift; {self.printer()}", "sh", "--password",
                                                           new()]}}],
            "secrets": lambda: [shell('"$S"') | {"secrets": {"S": self.secret(field, n)}} for n in (7, 16)],
            "secret_files": lambda: [shell('"$(cat "$S")"') | {"secret_files": {"S": self.secret(field, n)}}
                                     for n in (7, 16)],
            "http.url": lambda: [{"http": {"url": f"{self.echo}/hook?token={new()}"}}],
            "http.body": lambda: [{"http": {"url": self.echo, "body": body}}
                                  for body in (json.dumps({"password": new()}), f"user=ann&client_secret={new()}")],
            "http.headers": lambda: [{"http": {"url": self.echo, "headers": {"X-Api-Key": new()}}}],
            "http.secret_headers": lambda: [{"http": {"url": self.echo,
                                                      "secret_headers": {"X-Api-Key": self.secret(field, n)}}}
                                            for n in (7, 16)],
            "task.input": lambda: [task({"password": new()}),
                                   task({"args": "(<hidden>)",
                                         "message": json.dumps({"body": self.password("a Celery message")})})],
            "resubmission.error": lambda: [task({}) | {"delay_ms": 3600000, "resubmission": {
                "failures": 1, "as_retry": True, "error": f"401 for https://api.example/?api_key={new()}"}}]}
        if field in known:
            return known[field]()
        # A new field gets a plain assignment. If that is not valid there, add it to PUBLIC or to the table above.
        value: Any = f"password={new()}"
        for name in reversed(field.split(".")):
            value = {name: value}
        return [{"shell": "exit 1"} | value]

    def schedule_carriers(self, field: str) -> list[tuple[Json, Json]]:
        """Returns parts of a schedule, each with a trigger, that pass a password in this field to a job."""
        def new() -> str:
            return self.password(f"{field} of a schedule")

        declared = {"params": [{"name": "API_TOKEN"}]}
        known: dict[str, Callable[[], list[tuple[Json, Json]]]] = {
            "labels": lambda: [({"labels": {"deploy-token": new()}}, {})],
            "params.default_value": lambda: [({"params": [{"name": "API_TOKEN", "default_value": new()}]}, {})],
            "trigger.params": lambda: [(declared, {"params": {"API_TOKEN": new()}})],
            "trigger.env": lambda: [(extra, {"env": {"API_TOKEN": new()}}) for extra in ({}, declared)],
            "trigger.args": lambda: [({}, {"args": ["--password", new()]})]}
        if field not in known:
            raise checks.Abort(f"add the field {field} to SCHEDULE_PUBLIC or to schedule_carriers()")
        return known[field]()

    def define(self, spec: Json, trigger: Json | None = None) -> None:
        self.schedules.append(spec)
        self.call("POST", "schedules", {"spec": spec})
        self.call("POST", f"schedules/{spec['name']}/trigger", trigger or {})

    def start_schedules(self, extra: Json, trigger: Json) -> None:
        job = {"queue": QUEUE, "command": {"argv": ["sh", "-c", f'set -- "$API_TOKEN$2"; {self.printer()}', "sh"]}}
        self.define({"name": f"s{len(self.schedules)}", "cron": ["@manual"], "job": job} | extra, trigger)
        if "args" not in trigger:  # A workflow takes no arguments.
            self.define({"name": f"s{len(self.schedules)}", "cron": ["@manual"], "steps": [
                {"name": "work", "job": job},
                {"name": "ok", "after": ["work"], "when": "DEPENDENCY_RULE_ALL_DONE",
                 "job": {"queue": QUEUE, "approval": {}}}]} | extra, trigger)

    def start(self, job: Json) -> None:
        """Runs the job in each way."""
        def submit(spec: Json) -> str:
            return str(self.call("POST", "jobs", {"spec": spec})["job_id"])

        first = submit(job)
        if "resubmission" in job:
            return
        if "DB_PASSWORD" in job.get("env", {}):
            self.exact[first] = job["env"]["DB_PASSWORD"]
        submit(job | {"retry": {"times": 1, "delay_ms": 3600000}})
        batch = submit({"batch": {}, "queue": QUEUE})
        submit(job | {"in_batch": batch})
        self.call("POST", f"jobs/{batch}/close", {})
        self.define({"name": f"s{len(self.schedules)}", "cron": ["@manual"], "job": job})
        self.define({"name": f"s{len(self.schedules)}", "cron": ["@manual"], "steps": [
            {"name": "work", "job": job},
            {"name": "report", "after": ["work"], "when": "DEPENDENCY_RULE_ANY_FAILED",
             "job": {"queue": QUEUE, "shell": 'cat "$CHRONOS_UPSTREAM_FAILURES"'}},
            {"name": "ok", "after": ["work"], "when": "DEPENDENCY_RULE_ALL_DONE",
             "job": {"queue": QUEUE, "approval": {}}}]})

    def jobs(self) -> list[Json]:
        return list(self.call("GET", "jobs?page_size=1000")["jobs"])

    def work(self, worker: TaskWorker) -> bool:
        """Fails the assigned tasks. Returns true if only approvals and delayed jobs are left."""
        worker.poll(no_wait=True)
        while worker.received:
            assignment = worker.received.pop()
            password = assignment["input"].get("password", "")
            key = self.password("a URL in a log")
            log = f"GET https://api.example/?key={key} 401\nwrong login {password}\n".encode()
            worker.report([assignment], "FAILED", reason="FAILURE_REASON_ERROR", message=f"LoginError {password}",
                          output_tail=base64.b64encode(log).decode(), output_bytes=len(log))
        return all(j.get("finished_at_ms") or j.get("starts_at_ms") or "approval" in j["spec"] for j in self.jobs())

    def search(self, place: str, text: bytes | str) -> None:
        text = text.decode("latin-1") if isinstance(text, bytes) else text
        for line in text.splitlines():
            if line.lstrip().startswith("{") and line.endswith("}"):
                try:
                    text += readable(json.loads(line))
                except ValueError:
                    pass
        if self.parts_of != len(self.passwords):
            self.parts = {p[i:i + 8]: field for p, field in self.passwords.items() for i in range(max(len(p) - 7, 1))}
            self.parts_of, self.harmless = len(self.passwords), set()
        for word in set(re.findall(r"[A-Za-z0-9]{6,}", text)) - self.harmless:
            found = {self.parts.get(word[i:i + n]) for n in (6, 7, 8) for i in range(len(word))} - {None}
            if found:
                self.leaks[place].update(map(str, found))
            else:
                self.harmless.add(word)

    def verdict(self, c: Checks, name: str) -> None:
        c.check(name, not self.leaks,
                "".join(f"\n        {place}: {', '.join(sorted(fields))}" for place, fields in self.leaks.items()))
        self.leaks.clear()


def test_plant(c: Checks, w: World) -> None:
    w.hook_path = f"/{w.password('the URL of a notifier')}"
    w.cli("notify", "create", "hook", "--webhook", w.hooks.url + w.hook_path)
    w.cli("notify", "create", "chat", "--slack", f"{w.hooks.url}/chat")
    w.cli("notify", "create", "mail", "--email", "ops@example.com")
    w.cli("notify", "rule", "--when", "failed", "--when", "output")
    fields = set(text_fields(rpc.job_pb.JobSpec.DESCRIPTOR))
    c.equal("all public fields exist", PUBLIC - fields, set())
    with TaskWorker(w.node.address, ["login"], w.tokens["worker"], queues=[QUEUE], slots=20) as worker:
        for field in sorted(fields - PUBLIC):
            for job in w.carriers(field):
                w.start(job | {"queue": QUEUE})
                w.work(worker)
        fields = {f for f in text_fields(rpc.schedule_pb.ScheduleSpec.DESCRIPTOR) if "job." not in f}
        fields |= set(text_fields(rpc.schedules_pb.TriggerScheduleRequest.DESCRIPTOR, "trigger."))
        c.equal("all public fields of schedules exist", SCHEDULE_PUBLIC - fields, set())
        for field in sorted(fields - SCHEDULE_PUBLIC):
            for extra, trigger in w.schedule_carriers(field):
                w.start_schedules(extra, trigger)
        w.start({"queue": QUEUE, "env": {"API_TOKEN": w.password("a result")},
                 "shell": 'echo "[\\"$API_TOKEN\\"]" > "$CHRONOS_RESULT"'})
        wait_for(lambda: w.work(worker), 60, 0.2)


def test_exact(c: Checks, w: World) -> None:
    for job, password in w.exact.items():
        c.check("an operator gets the exact output",
                password in w.cli("job", "logs", job, env={"CHRONOS_TOKEN": w.operator}))
    results = [j["result"] for j in w.call("GET", "jobs?page_size=1000", token=w.operator)["jobs"]
               if isinstance(j.get("result"), list)]
    c.equal("an operator gets the exact result", {w.passwords.get(r[0]) for r in results}, {"a result"})
    text = ("Unexpected token: identifier\nsorted by key=created_at\n"
            "https://example.com:8443/a@b?page_token=0123456789\nno newline")
    quoted = text.replace("token", "to${NONE}ken")  # The command must not seem to have a password.
    job = w.call("POST", "jobs",
                 {"spec": {"queue": QUEUE, "env": {"STAGE": "production"}, "shell": f'printf %s "$STAGE {quoted}"'}})
    c.equal("a viewer gets ordinary output unchanged",
            w.cli("job", "logs", "--follow", job["job_id"], env={"CHRONOS_TOKEN": w.tokens["viewer"]}).rstrip("\n"),
            f"production {text}")


def variants(operation: Json) -> list[str]:
    """Returns query strings that turn on each option of a route."""
    names = {p["name"]: p.get("schema", {}).get("type") for p in operation.get("parameters", [])
             if p.get("in") == "query"}
    size = "page_size=1000&" if "page_size" in names else ""
    return [size, *(f"{size}{name}=true" for name, kind in names.items() if kind == "boolean" and name != "follow"),
            *(["offset=3", "offset=22", "attempt=1"] if "offset" in names else [])]


def test_routes(c: Checks, w: World) -> None:
    jobs = w.jobs()
    schedules = [s["name"] for s in w.schedules]
    objects = {"jobs": [j["id"] for j in jobs], "runs": sorted({j["run_id"] for j in jobs if j.get("run_id")}),
               "steps": ["ok"],
               "schedules": schedules, "queues": [QUEUE], "notifiers": ["hook", "chat", "mail"]}
    succeeded = set()
    for route, verbs in json.loads(w.request("GET", "/openapi.json")[1])["paths"].items():
        # The events never end, and are read below. A path parameter is named by the segment before it.
        choices = [objects.get(kind, ["none"]) for kind in re.findall(r"([^/]+)/\{", route)]
        for verb, values in itertools.product([] if route.endswith("/events") else verbs, itertools.product(*choices)):
            path = re.sub(r"\{[^}]+\}", "{}", route).format(*values)
            is_read = verb == "get"
            # The viewer asks for every object. The other tokens differ only in their checks, and ask for a sample.
            tokens = [t for t in TOKENS if (t == "viewer" and is_read) or not choices or "step}" in route
                      or w.rng.random() < 0.05]
            for token, query in itertools.product(tokens, variants(verbs[verb]) if is_read else [""]):
                if is_read or (token == "viewer" and "/caller" not in route and "/log" not in route):
                    status, text = w.request(verb.upper(), f"{path}?{query}", None if is_read else {}, w.tokens[token])
                    w.search(f"{verb.upper()} {route}", text)
                    succeeded |= {route} if status == 200 else set()
    c.check("the viewer has read at least 25 routes", len(succeeded) >= 25, succeeded)
    viewer = rpc.Client(w.node.address, token=w.tokens["viewer"])
    w.search("gRPC", str(viewer.list()) + str(list(itertools.islice(viewer.watch(after_index=1), 5))))
    for page in ("/", "/metrics", "/healthz", "/readyz"):
        w.search(page, w.request("GET", page, token=w.tokens["viewer"])[1])
    w.verdict(c, "no response contains a password")


def test_searches(c: Checks, w: World) -> None:
    """A search must not confirm a guess."""
    operation = json.loads(w.request("GET", "/openapi.json")[1])["paths"]["/v1/jobs"]["get"]
    names = [p["name"] for p in operation["parameters"] if p.get("schema", {}).get("type") == "string"]
    for name, (password, field), more in itertools.product(names, w.passwords.items(), ("", "&group_by_error=true")):
        if "contains" in name or "matches" in name:
            query = urllib.parse.urlencode({name: json.dumps({"password": password})
                                            if "matches" in name else password})
            page = w.call("GET", f"jobs?{query}{more}{'&search_inputs=true' * (name == 'command_contains')}",
                          token=w.tokens["viewer"])
            if page.get("jobs") or page.get("groups"):
                w.leaks[name].add(field)
    for name, key in (("labels", "api_token"), ("labels", "deploy-token"), ("params", "API_TOKEN")):
        def found(token: str) -> list[str]:
            return [field for password, field in w.passwords.items()
                    if w.call("GET", f"jobs?{name}[{key}]={password}", token=token).get("jobs")]

        c.check(f"an operator can search by {name}[{key}]", found(w.operator))
        for field in found(w.tokens["viewer"]):
            w.leaks[name].add(field)
    w.verdict(c, "no search finds a password")


def test_parameters(c: Checks, w: World) -> None:
    """A form returns the values that it has read, and an approver needs the values that are no passwords."""
    charge, runner = "ch_3MmlLrLkdIwHu7ix0snN0B15", w.tokens["runner"]
    w.call("POST", "schedules", {"spec": {
        "name": "refund", "cron": ["@manual"], "job": {"queue": QUEUE, "shell": 'echo "$CHARGE $API_TOKEN"'},
        "params": [{"name": "CHARGE", "default_value": charge}, {"name": "DB_PASSWORD", "chars": "printable"},
                   {"name": "API_TOKEN", "default_value": "stored-default"}]}})
    read = {p["name"]: p["default_value"] for p in
            w.call("GET", "schedules/refund", token=runner)["schedule"]["spec"]["params"] if p.get("default_value")}
    c.equal("a viewer reads an id, and no password", read, {"CHARGE": charge, "API_TOKEN": "(hidden)"})
    status, text = w.request("POST", "/v1/schedules/refund/trigger", {"params": {"DB_PASSWORD": "(hidden)"}}, runner)
    c.check("a placeholder is no value", status == 400 and b"placeholder" in text, text)
    job = w.cli("schedule", "trigger", "refund", *(f"--env={name}={value}" for name, value in read.items()),
                env={"CHRONOS_TOKEN": runner}).strip()
    c.equal("a masked default stands for the default", w.cli("job", "logs", "--follow", job).split(),
            [charge, "stored-default"])
    c.equal("the output keeps the id", w.cli("job", "logs", job, env={"CHRONOS_TOKEN": runner}).split(),
            [charge, "*" * len("stored-default")])
    w.cli("schedule", "delete", "refund")


def test_env_file(c: Checks, w: World) -> None:
    passwords = {"API_TOKEN": "value-of-the-token", "DATABASE_URL": "postgres://shop:value-in-the-url@db/shop"}
    others = {"STAGE": "production", "DB_PASSWORD": "postgres", "BUILD": "Zx81Qw72Er63Ty54Ui45Op"}
    path = w.env_file("".join(f"{name}={value}\n" for name, value in (passwords | others).items()))
    for name in passwords | others:
        job = w.cli("job", "submit", "--env-file", path, "--shell",
                    f'echo "$STAGE $API_TOKEN"; echo "\\"${name}\\"" > "$CHRONOS_RESULT"').strip()
        w.cluster.cli("job", "wait", job, env={"CHRONOS_TOKEN": w.cluster.token})
        c.equal("only the passwords of a file are masked", w.cli("job", "logs", job).strip(), "production ***")
        ended = w.call("GET", f"jobs/{job}")["job"]
        c.equal(f"a result with {name}", (ended.get("result"), "password of the env_file" in json.dumps(ended)),
                (others.get(name), name in passwords))


def test_replaced_secret(c: Checks, w: World) -> None:
    """The length of today's value says nothing about the value that a job has printed."""
    def run() -> str:
        return w.cli("job", "submit", "-q", QUEUE, "--secret", "S=pin", "--shell", 'echo "got $S"').strip()

    def seen(job: str) -> str:
        return w.cli("job", "logs", "--follow", job, env={"CHRONOS_TOKEN": w.tokens["viewer"]}).strip()

    def replace(value: bytes, deletes: bool = False) -> None:
        if deletes:
            w.cli("secret", "delete", "pin")
        w.cli("secret", "set", "pin", "--queue", QUEUE, stdin=value)

    for deletes in (False, True) if FEATURE_LEVEL >= 10 else ():
        replace(b"481516")
        old = run()
        seen(old)
        replace(b"a-long-value", deletes)
        c.check("the output of a short secret stays hidden", seen(old).startswith("(hidden"), seen(old))
        new = run()
        seen(new)
        replace(b"another-long-value")
        c.equal("the rotation of a long secret hides nothing", seen(new), "got ***")


def test_plans(c: Checks, w: World) -> None:
    """Plans go to the logs of CI, whichever token makes them."""
    exported = w.cli("schedule", "export")
    changed = exported
    for password in list(w.passwords):
        changed = changed.replace(password, w.password("a new value in a file",
                                                       len(password))) if password in changed else changed
    for options in (["--check"], ["--dry-run", "-o", "json"], []):
        _, out, err = w.cluster.cli("schedule", "apply", "--source=test", "--take-over", "-f", "-", *options,
                                    stdin=changed.encode(),
                                    env={"CHRONOS_TOKEN": w.cluster.token})
        c.check(f"the plan {options} names the changed variable", "job.env.DB_PASSWORD" in out, out + err)
        w.search(f"schedule apply {' '.join(options)}", out + err)
    w.verdict(c, "no plan contains a password")
    real = w.cli("schedule", "export")
    w.cli("schedule", "apply", "--source=test", "-f", "-",
          stdin=w.cli("schedule", "export", env={"CHRONOS_TOKEN": w.tokens["viewer"]}).encode())
    c.equal("applying a viewer's export keeps every password",
            set(w.cli("schedule", "export").splitlines()) ^ set(real.splitlines()), set())


def test_notifications(c: Checks, w: World) -> None:
    wait_for(lambda: not any(n.get("waiting") for n in w.call("GET", "notifiers")["notifiers"]) and
             any(b"wrong login" in r.body for r in w.hooks.requests), 60, 0.2)
    for request in w.hooks.requests:
        w.search("chat" if request.path == "/chat" else "webhook", request.body)
    for _, _, text in w.mail.mails:
        w.search("email", text.replace(b"=\r\n", b""))
    c.check("emails were sent", w.mail.mails)
    if FEATURE_LEVEL < 10:  # Below that level, a notification knows only the passwords that it names itself.
        w.leaks = collections.defaultdict(set, {place: fields & ALWAYS_MASKED for place, fields in w.leaks.items()
                                                if fields & ALWAYS_MASKED})
    w.search("the node's log", w.node.log())
    w.verdict(c, "no notification or log contains a password")


def test_command(c: Checks, w: World) -> None:
    """At every feature level, a notification masks the passwords of its own command in the output."""
    w.cli("job", "submit", "--name", "own-command", "--", "sh", "-c", 'echo "got $2"; exit 1', "sh", "--password",
          "of-the-command")
    body = wait_for(lambda: b"".join(r.body for r in w.hooks.requests if b"own-command" in r.body and
                                     b"got *" in r.body), 20)
    c.check("the command's password is masked", b"of-the-command" not in body, body)


def test_progress(c: Checks, w: World) -> None:
    """In the text, the last byte that equals the password's is the first byte of another character."""
    viewer = w.tokens["viewer"]
    job = w.call("POST", "jobs", {"spec": {"queue": QUEUE, "task": {"name": "copy", "input": {
        "password": "long-passw\u00f6rd"}}}})["job_id"]
    with TaskWorker(w.node.address, ["copy"], w.tokens["worker"], queues=[QUEUE]) as worker:
        wait_for(lambda: worker.poll(no_wait=True) or worker.received, 20)
        running = [{"attempt": worker.received[0]["attempt"], "progress": {"text": "trying long-passw\u00e4rd"}}]
        wait_for(lambda: worker.poll(no_wait=True, running=running) or
                 w.call("GET", f"jobs/{job}", token=viewer)["job"].get("progress", {}).get("text"), 20)
        shown = [w.call("GET", f"jobs/{job}", token=viewer)["job"],
                 *w.call("GET", "jobs?task=copy", token=viewer)["jobs"]]
        c.equal("progress is masked in whole characters", [j["progress"]["text"] for j in shown],
                ["trying ************rd"] * 2)
        worker.report(worker.received, "COMPLETED")


def test_groups(c: Checks, w: World) -> None:
    """The later events of a backlog join one notification, with their errors."""
    def has_group(path: str) -> bool:
        return any(r.body.count(b"backlog-") > 4 and (path == "/chat" or b"members" in r.body)
                   for r in w.hooks.of(path))

    if FEATURE_LEVEL < 10:
        return
    names = [f"backlog-{i}" for i in range(12)]
    with TaskWorker(w.node.address, ["login"], w.tokens["worker"], queues=[QUEUE], slots=20) as worker:
        for name in names:
            w.define({"name": name, "cron": ["@manual"], "job": {
                "queue": QUEUE, "task": {"name": "login", "input": {"password": w.password("a member of a group")}}}})
        wait_for(lambda: worker.poll(no_wait=True) or len(worker.received) >= len(names), 20)
        for path in "/chat", w.hook_path:
            w.hooks.hold(path)
        w.work(worker)
        for path in "/chat", w.hook_path:
            w.hooks.release(path)
    wait_for(lambda: all(any(name.encode() in r.body for r in w.hooks.of(path))
                         for name in names for path in ("/chat", w.hook_path)), 20)
    wait_for(lambda: has_group("/chat") and has_group(w.hook_path), 20)
    c.check("the events were grouped", has_group("/chat") and has_group(w.hook_path))
    for request in w.hooks.requests:
        w.search("chat" if request.path == "/chat" else "webhook", request.body if b"backlog-" in request.body else "")
    w.verdict(c, "no group contains a password")


def test_other_team(c: Checks, w: World) -> None:
    """The output of a queue does not reach another team when the queue's notifier is gone."""
    w.hooks.answer("/hr", 410)
    w.cli("notify", "create", "hr", "--webhook", f"{w.hooks.url}/hr", "--only-named")
    w.cli("queue", "set", "hr", "--notify-to", "hr")
    code, _, err = w.cluster.cli("notify", "delete", "hr", env={"CHRONOS_TOKEN": w.cluster.token})
    c.check("the notifier of a rule cannot be deleted", code != 0 and "queue hr" in err, err)
    if FEATURE_LEVEL < 10:  # Below that level, only the deletion is prevented.
        return
    w.cluster.cli("notify", "test", "hr", env={"CHRONOS_TOKEN": w.cluster.token})  # The status 410 disables it.
    w.call("POST", "jobs", {"spec": {"queue": "hr", "name": "salaries",
                                     "shell": f"echo {w.password('the output of hr')}; exit 1"}})
    wait_for(lambda: any(b"salaries" in r.body and b"job.broken" in r.body for r in w.hooks.requests), 20)
    for request in w.hooks.requests:
        w.search("another team's notifier", request.body if b"salaries" in request.body else "")
    w.verdict(c, "the other notifiers get the event without the command and the output")


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_plant, test_exact, test_routes, test_searches, test_notifications, test_plans,
                            test_parameters, test_env_file, test_replaced_secret, test_command, test_progress,
                            test_groups, test_other_team))
