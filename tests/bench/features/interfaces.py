"""A cluster with workers, and the same operations through each of its interfaces.

The first argument of an operation is its size. An operation that submits jobs waits for the last one."""
import argparse
import contextlib
import functools
import http.client
import json
import sys
import time
import uuid
from collections.abc import Callable, Sequence
from typing import Any

from bench_servers import ROOT, START_S, Client, Servers, clean_environment, fail, output_of, start_chronos

HERE = ROOT / "tests/bench/features"
APPS = {"Python": ("env", f"PYTHONPATH={ROOT}/sdk/python", sys.executable, HERE / "python_app.py"),
        "TypeScript": ("node", HERE / "node_app.mjs")}
BULK = 1000  # The most jobs or schedules in one request.
DEADLINE_S = 300
WARM_UP_CALLS = 20
HOUR_MS = 3_600_000

Json = dict[str, Any]


def task(app: str, name: str, n: int | None = None, queue: str = "") -> Json:
    return {"queue": queue or app, "task": {"name": f"{app}:{name}", **({} if n is None else {"input": {"n": n}})}}


def schedule_specs(n: int, name: str, hour: str) -> list[Json]:
    return [{"name": f"{name}.s{i}", "cron": [f"0 {hour} 29 2 *"], "job": task(name, "echo", i)} for i in range(n)]


class Api:
    """The operations through the HTTP API. Its tasks run in the TypeScript worker."""

    def __init__(self, address: str, token: str = "") -> None:
        self.address, self.token = address, token
        self.connection, self.used = http.client.HTTPConnection(address, timeout=DEADLINE_S), time.monotonic()

    def send(self, method: str, path: str, body: Json | None = None) -> Json:
        if time.monotonic() - self.used > 5:  # The node closes idle connections.
            self.connection.close()
        self.connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body).encode(), {
            "Content-Type": "application/json", "Prefer": "return=minimal",
            **({"Authorization": f"Bearer {self.token}"} if self.token else {})})
        response = self.connection.getresponse()
        reply, self.used = dict(json.load(response)), time.monotonic()
        if response.status >= 300 or any(result.get("error") for result in reply.get("results", ())):
            fail(f"{method} {path}: {str(reply)[:500]}")
        return reply

    def wait(self, job_id: str) -> Json:
        while (job := self.send("GET", f"jobs/{job_id}?wait=30s")["job"])["state"] != "JOB_STATE_COMPLETED":
            if job["state"] not in ("JOB_STATE_PENDING", "JOB_STATE_RUNNING"):
                fail(f"a job did not complete: {str(job)[:2000]}")
        return dict(job)

    def submit_all(self, jobs: Sequence[Json]) -> None:
        for first in range(0, len(jobs), BULK):
            self.send("POST", "jobs/batch", {"jobs": jobs[first:first + BULK]})

    def run_one(self, job: Json) -> Any:
        """Submits a job, waits for it, and returns its result."""
        return self.wait(self.send("POST", "jobs", job)["job_id"]).get("result")

    def submit(self, n: int, spec: Callable[[int], Json], more: Callable[[int], Json] = lambda _: {}) -> None:
        jobs = [{"spec": spec(i), **more(i)} for i in range(n)]
        self.submit_all(jobs[:-1])
        self.run_one(jobs[-1])

    def store(self, n: int) -> None:
        """Submits n jobs three times, because a job that runs needs three commits. No worker takes them."""
        for _ in range(3):
            self.submit_all([{"spec": task("unserved", "echo", i)} for i in range(n)])

    def tasks(self, n: int) -> None:
        self.submit(n, lambda i: task("ts", "echo", i))

    def commands(self, n: int) -> None:
        self.submit(n, lambda _: {"command": {"argv": ["/bin/true"]}})

    def requests(self, n: int, url: str) -> None:
        self.submit(n, lambda _: {"http": {"url": url}})

    def keys(self, n: int) -> None:
        prefix = uuid.uuid4()
        self.submit(n, lambda i: task("ts", "echo", i), lambda i: {"idempotency_key": f"{prefix}-{i}"})

    def queues(self, n: int, count: int) -> None:
        self.submit(n, lambda i: task("ts", "echo", i, f"ts-{i % count}"))

    def children(self, n: int, parent: str) -> None:
        self.submit(n, lambda i: task("ts", "echo", i), lambda _: {"parent": {"job_id": parent}})

    def sequence(self, n: int) -> None:
        for i in range(n):
            assert Api.run_one(self, {"spec": task("ts", "echo", i)}) == i

    def call(self, n: int, name: str) -> None:
        result = self.run_one({"spec": task("ts", name, n)})
        assert (len(result) if isinstance(result, str) else result) == n

    def trigger(self, _: int, name: str) -> None:
        run = self.send("POST", f"schedules/ts.{name}/trigger", {})["outcome"]["job_id"]
        self.wait(self.send("GET", f"runs/{run}")["run"]["steps"][-1]["job_id"])

    def schedules(self, n: int, name: str, hour: str) -> None:
        specs = {spec["name"]: spec for spec in schedule_specs(n, name, hour)}
        request: Json = {"deployment": {"kind": "OWNER_KIND_NONE"},
                         "definitions": [{"spec": s} for s in specs.values()]}
        writes = []
        while request:
            plan = self.send("POST", "deployments/plan", request)
            writes += [{**s["write"], "spec": specs[s["name"]]} for s in plan["steps"] if s.get("write")]
            request = {"page_token": plan["next_page_token"]} if plan["next_page_token"] else {}
        for first in range(0, len(writes), BULK):
            self.send("POST", "deployments/write", {"writes": writes[first:first + BULK]})

    def pages(self, path: str, field: str) -> list[Json]:
        page = self.send("GET", f"{path}&page_size={BULK}")
        found = list(page[field])
        while page["next_page_token"]:
            page = self.send("GET", f"{path}&page_size={BULK}&page_token={page['next_page_token']}")
            found += page[field]
        return found

    def export(self, n: int, name: str) -> None:
        assert len(self.pages(f"schedules?name_prefix={name}.", "schedules")) == n

    def backfill(self, n: int, name: str, ignore_overlap: bool) -> None:
        self.send("POST", f"schedules/{name}/backfill", {
            "from_ms": HOUR_MS, "until_ms": (n + 1) * HOUR_MS, "ignore_overlap": ignore_overlap})

    def create_each(self, n: int, name: str) -> None:
        for spec in schedule_specs(n, name, "3"):
            self.send("POST", "schedules", {"spec": spec})

    def restore(self, n: int, name: str) -> None:
        for i in range(n):
            self.send("POST", f"deleted-schedules/{name}.s{i}/restore", {})


class Cli(Api):
    """The operations through the CLI, which has no bulk submit. It submits the last job, and the API all others."""

    def __init__(self, program: object, address: str, token: str = "") -> None:
        super().__init__(address, token)
        self.program = program

    def run(self, *words: object, stdin: str = "") -> str:
        return output_of("env", f"CHRONOS_TOKEN={self.token}", self.program, "--address", self.address, *words,
                         input=stdin)

    def run_one(self, job: Json) -> Any:
        spec, words = job["spec"], ["job", "submit", "--wait"]
        if "idempotency_key" in job:
            words += ["--idempotency-key", job["idempotency_key"]]
        if "parent" in job:
            words += ["--parent", job["parent"]["job_id"]]
        if "task" in spec:
            return json.loads(self.run(*words, "--queue", spec["queue"], "--task", spec["task"]["name"],
                                       "--input", json.dumps(spec["task"]["input"])))
        self.run(*words, *(["--http", spec["http"]["url"]] if "http" in spec else ["--", *spec["command"]["argv"]]))
        return None

    def sequence(self, n: int) -> None:
        super().sequence(n - 1)
        self.tasks(1)

    def trigger(self, _: int, name: str) -> None:
        self.run("schedule", "trigger", f"ts.{name}", "--wait")

    def schedules(self, n: int, name: str, hour: str) -> None:
        self.run("schedule", "apply", "-f", "-", stdin=f"source: {name}\nschedules:\n" + "".join(
            f"  - name: {name}.s{i}\n    cron: 0 {hour} 29 2 *\n    labels: {{set: {name}}}\n"
            f"    job: {{queue: {name}, task: '{name}:echo', input: {{n: {i}}}}}\n" for i in range(n)))

    def export(self, n: int, name: str) -> None:
        assert self.run("schedule", "export", "--label", f"set={name}").count(f"name: {name}.s") == n

    def backfill(self, n: int, name: str, ignore_overlap: bool) -> None:
        start, end = (time.strftime("%FT%TZ", time.gmtime(hours * 3600)) for hours in (1, n + 1))
        self.run("schedule", "backfill", name, "--from", start, "--until", end,
                 *(["--ignore-overlap"] if ignore_overlap else []))

    def create_each(self, n: int, name: str) -> None:
        super().create_each(n - 1, name)
        self.run("schedule", "create", f"{name}.last", "--cron", "0 3 29 2 *", "--", "true")

    def restore(self, n: int, name: str) -> None:
        self.run("schedule", "restore", *(f"{name}.s{i}" for i in range(n)))


class Stand(contextlib.ExitStack):
    """Three nodes, a command worker and a worker of each SDK, all with their default settings."""

    def __init__(self, options: argparse.Namespace, workers: bool = True) -> None:
        super().__init__()
        self.options = options
        self.servers = self.enter_context(Servers(options))
        try:
            self.addresses = start_chronos(self.servers, options)
            self.api = Api(self.addresses.split(",")[0])
            if workers:
                self.start_workers()
        except BaseException:
            self.close()
            raise
        self.sdks: dict[str, Client] = {}

    def start_workers(self) -> None:
        self.servers.start("worker", [self.options.binary, "worker", "--node", self.addresses, "--http-allow",
                                      "127.0.0.1", "--data-dir", self.servers.directory / "worker"], env={})
        for name, program in APPS.items():
            self.servers.start(name, [*program, self.addresses, "worker"], env=clean_environment())
        for spec in task("py", "echo", 1), task("ts", "echo", 1):
            self.api.run_one({"spec": {**spec, "total_timeout_ms": START_S * 1000}})
        self.api.run_one({"spec": {"noop": {}, "total_timeout_ms": START_S * 1000}})

    def operation(self, interface: str, name: str, *arguments: object) -> Callable[[], object]:
        if interface not in APPS:
            client = Cli(self.options.binary, self.api.address) if interface == "CLI" else self.api
            return functools.partial(getattr(client, name), *arguments)
        if interface not in self.sdks:
            self.sdks[interface] = self.enter_context(Client(*APPS[interface], self.addresses, "caller"))
            self.sdks[interface].measure("sequence", WARM_UP_CALLS)
        return functools.partial(self.sdks[interface].measure, name, *arguments)

    def completed(self) -> int:
        return int(self.api.send("GET", "cluster?omit_workers=true")["jobs_completed"])

    def seconds(self, action: Callable[[], object], jobs: int = 0) -> float:
        """Returns the time until the action has returned and `jobs` jobs have completed. No other job may complete."""
        expected, start = self.completed() + jobs, time.perf_counter()
        action()
        while True:
            elapsed = time.perf_counter() - start
            if (completed := self.completed()) == expected:
                return elapsed
            if completed > expected or elapsed > DEADLINE_S:
                fail(f"{completed - expected + jobs} jobs have completed instead of {jobs}")
            time.sleep(elapsed / 50)
