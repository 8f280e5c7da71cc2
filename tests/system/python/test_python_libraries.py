#!/usr/bin/env tools/python
"""The Python SDK works with the real Sentry, OpenTelemetry, gevent and pydantic libraries, and converts values.

Debian 12 has version 1 of Sentry and pydantic, and no OpenTelemetry. The test therefore also uses the interpreter
that the test runner installs with current versions, or the one in SDK_PYTHON.
"""
import gzip
import http.server
import json
import os
import pathlib
import sys
import threading

from tests.system.lib import checks, processes
from tests.system.lib.checks import poll_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

HERE = pathlib.Path(__file__).resolve().parent
CURRENT = os.environ.get("SDK_PYTHON", str(ROOT / "build/django6/bin/python"))
INTERPRETERS = [sys.executable, *([CURRENT] if os.path.exists(CURRENT) else [])]
GEVENT = ("-c", "from gevent import monkey; monkey.patch_all(); from chronos_tasks.__main__ import main; main()")
WAIT_S = 120
cluster = Cluster(1, workers=False)
ENV = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT}:{ROOT / 'sdk/python'}", "PYTHONDONTWRITEBYTECODE": "1",
       "CHRONOS_ADDRESS": cluster.addresses}


class SentryServer(http.server.BaseHTTPRequestHandler):
    events = []

    def do_POST(self):
        lines = gzip.decompress(self.rfile.read(int(self.headers["Content-Length"]))).splitlines()
        self.events.extend(item for item in map(json.loads, lines) if "exception" in item)
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


def having(module):
    found = [python for python in INTERPRETERS if processes.run([python, "-c", f"import {module}"], WAIT_S)[0] == 0]
    if not found:
        raise checks.Skip(f"no interpreter has {module}")
    return found


def run_jobs(c, python, module="monitored_tasks", launcher=(), **env):
    """Runs a module as a worker and as a client, stops the worker, and returns the pairs that the client printed."""
    options = {"env": {**ENV, **env}, "cwd": HERE}
    log = pathlib.Path(temporary_directory(), "log")
    with open(log, "wb") as file:
        worker = processes.start([python, *(launcher or ["-m", "chronos_tasks"]), module, "-p", "1"], stderr=file,
                                 **options)
    code, output, errors = processes.run([python, f"{module}.py"], WAIT_S, **options)
    worker.terminate()
    c.require("the jobs run", (code, worker.wait(WAIT_S)) == (0, 0), errors + log.read_text()[-3000:])
    return dict(line.split() for line in output.splitlines())


def test_types(c):
    for python in INTERPRETERS:
        code, output, errors = processes.run([python, str(HERE / "typed_tasks.py")], WAIT_S, env=ENV)
        c.check(f"{python} converts values", code == 0, output + errors)
        if "SKIPPED" in output:
            c.skip("pydantic", f"{python} does not have it")


def test_generated_values(c):
    for python in having("pydantic"):
        counts = run_jobs(c, python, "generated_values")
        c.check(f"{python}: every value arrives equal or is rejected: {counts}", min(map(int, counts.values())) > 0)


def test_long_lists(c):
    for python in having("pydantic"):
        code, output, errors = processes.run([python, str(HERE / "long_lists.py")], WAIT_S, env=ENV)
        c.check(f"{python} converts long lists as it converts their items", code == 0, output + errors)


def test_sentry(c):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), SentryServer)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    pythons = having("sentry_sdk")
    if CURRENT not in pythons:
        c.skip("gevent", "the interpreter with current libraries is not installed")
    for python, launcher in [*((python, ()) for python in pythons), *[(CURRENT, GEVENT)] * (CURRENT in pythons)]:
        SentryServer.events.clear()
        ids = run_jobs(c, python, launcher=launcher, TEST_DSN=f"http://key@127.0.0.1:{server.server_port}/1")
        c.equal(f"{python}{' with gevent' * bool(launcher)}: each failure, timeout and crash is one event with its "
                "job, and a snooze is none",
                sorted((e["tags"]["chronos.task"], e["tags"]["chronos.job_id"], e["exception"]["values"][-1]["type"])
                       for e in SentryServer.events),
                [(task, ids[task], kind) for task, kind in (
                    ("crash", "ChronosError"), ("fail", "KeyError"), ("fail_async", "KeyError"), ("hang", "Stopped"),
                    ("stubborn", "ChronosError"))])


def test_opentelemetry(c):
    """The exporter is the one for gRPC, and the application's propagator carries no trace context."""
    for python in having("opentelemetry.exporter.otlp.proto.grpc"):
        path = pathlib.Path(temporary_directory(), "spans")
        with open(path, "wb") as file:
            collector = processes.start([python, str(HERE / "span_collector.py")], env=ENV, stdout=file)
        c.require("the collector starts", poll_for(lambda: path.read_text().endswith("\n"), WAIT_S))
        ids = run_jobs(c, python, TEST_COLLECTOR=path.read_text().strip(), OTEL_PROPAGATORS="baggage")
        collector.kill()
        spans = [json.loads(line) for line in path.read_text().splitlines()[1:]]
        sends = {span["id"]: span["name"] for span in spans if span["kind"] == "SPAN_KIND_PRODUCER"}
        c.equal("each attempt has a span below that of its submit, also if its process was replaced or killed",
                sorted((s["name"], sends.get(s["parent"]), s["job"], s["status"])
                       for s in spans if s["kind"] == "SPAN_KIND_CONSUMER"),
                [(f"process {task}", f"send {task}", ids[task], "UNSET" if task == "snooze" else "ERROR")
                 for task in ("crash", "fail", "fail_async", "hang", "snooze", "snooze", "stubborn")])


checks.run(test_types, test_generated_values, test_long_lists, test_sentry, test_opentelemetry)
