#!/usr/bin/env tools/python
"""The grouping of the errors that real programs print.

Goal: each kind of error forms exactly one group, whatever its ids, and the group's example states the error.
Method: Python, Node.js, psql, psycopg and shell commands run as jobs with seeded ids, and HTTP jobs call a local
server.
"""
import http.server
import json
import random
import shutil
import sys
import threading
import uuid
from typing import Any

from tests.system.lib import checks
from tests.system.lib.checks import Checks
from tests.system.lib.fixture import Fixture
from tests.system.lib.postgres import Postgres
from tests.system.lib.task_worker import post

RUNS = 3
Spec = dict[str, Any]


class Receiver(http.server.BaseHTTPRequestHandler):
    """Responds to /STATUS/ID with that status, and with a body that contains the id."""

    def do_GET(self) -> None:
        _, status, name = self.path.split("/")
        body = json.dumps({"error": "request failed", "request_id": name, "at": self.date_time_string()})
        if status == "500":
            body += " The operation could not be completed, and was rolled back." * 9
        self.send_response(int(status))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: Any) -> None:
        pass


def command(*argv: str) -> Spec:
    return {"command": {"argv": argv}}


def cases(dsn: str, url: str, rng: random.Random) -> dict[str, Spec]:
    """Returns the jobs with new ids. Each key is a text that the error of its job must contain."""
    n, name = rng.randrange(10 ** rng.randint(1, 9)), uuid.UUID(int=rng.getrandbits(128))

    def python(code: str) -> Spec:
        return command(sys.executable, "-c", code)

    def psql(statement: str) -> Spec:
        return command("psql", "-X", dsn, "-c", statement)

    return {
        "KeyError: 'email'": python("{}['email']"),
        "KeyError: 'phone'": python("{}['phone']"),
        "ValueError: invalid literal": python(f"int('{name}')"),
        "FileNotFoundError": python(f"open('/nonexistent/{name}.csv')"),
        "JSONDecodeError": python(f"import json; json.loads(' ' * {n % 999} + 'x')"),
        "is not in list": python("[].index(object())"),
        "HTTP Error 404": python(
            f"import urllib.request as r; r.build_opener(r.ProxyHandler({{}})).open('{url}/404/{n}')"),
        "UniqueViolation": python(
            f"import psycopg; psycopg.connect('{dsn}').execute('insert into t values ({n}), ({n})')"),
        "Error: ENOENT": command("node", "-e", f"require('fs').readFileSync('/nonexistent/{name}')"),
        "TypeError: Cannot read": command("node", "-e", f"{' ' * (n % 50)}undefined.id"),
        "Cannot find module": command("node", "-e", "require('left-pad-missing')"),
        "has no account": command(
            "node", "-e", f"Promise.reject(new Error('u{n}@example.com has no account at ' + Date()))"),
        "ERROR:  duplicate key": psql(f"insert into t values ({n}), ({n})"),
        'relation "orders"': psql(f"select {n} from orders"),
        'relation "users"': psql(f"select {n} from users"),
        "invalid input syntax": psql(f"select '{name}'::int"),
        "statement timeout": psql("set statement_timeout = 1; select pg_sleep(10)"),
        "cat: ": {"shell": f"echo step {n}; cat /nonexistent/{name}"},
        "unrecognized option": command("ls", f"--x{n}"),
        "not found": {"shell": "no-such-program"},
        "could not start": command(f"/nonexistent/{n}"),
        "signal 9": {"shell": f"echo {name}; kill -9 $$"},
        "exit code 7": {"shell": "exit 7"},
        "exit code 8": {"shell": "exit 8"},
        **{f"returned HTTP {status}": {"http": {"url": f"{url}/{status}/{n if n % 2 else name}", "method": "GET"}}
           for status in (404, 500, 502, 503)},
    }


def test_real_errors(c: Checks) -> None:
    w = Fixture(1, flags=["--worker.http_allow", "127.0.0.1"])
    database = Postgres()
    database.query("create table t (id bigint primary key)")
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    rng = random.Random(checks.SEED)
    runs = [cases(database.dsn(), f"http://127.0.0.1:{server.server_port}", rng) for _ in range(RUNS)]
    jobs = [{"spec": {**spec, "queue": f"q{i}"}} for run in runs for i, spec in enumerate(run.values())]
    results = post(w.node.address, "jobs/batch", {"jobs": jobs})[1]["results"]
    c.equal("the jobs are accepted", [r["message"] for r in results if r["code"]], [])

    def groups() -> list[Spec]:
        return list(w.json("job", "list", "--group-by", "error", "--all")["groups"])

    c.require("all jobs fail", checks.poll_for(lambda: sum(g["count"] for g in groups()) == len(jobs), 120, 0.5))
    print(w.cli("job", "list", "--group-by", "error", "--all"))
    found = groups()
    for i, text in enumerate(runs[0]):
        own = [g for g in found if g["queue"] == f"q{i}"]
        c.check(f"one group for {text}",
                [(g["count"], g["mixed"], text in g["error"]) for g in own] == [(RUNS, False, True)], own)


if __name__ == "__main__":
    if not shutil.which("node") or not shutil.which("psql"):
        checks.skip_script("Node.js or psql is not installed")
    checks.run(test_real_errors)
