#!/usr/bin/env tools/python
"""Empty input, "." and ".." never select everything and never change existing data.

Method: the test discovers every command from --help, every method from the schemas and every route
from /openapi.json, so new ones are covered automatically. It calls each with such input and compares
the cluster's contents before and after. The deliberate exceptions are listed below.
"""
import functools
import http.client
import json
import pathlib
import posixpath
import re

import grpc
from google.protobuf import symbol_database

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import temporary_directory
from tests.system.lib.fixture import Fixture

BLANKS = ("", ".", "..")
# Options for which an empty value is meaningful: free text, or "none".
MAY_BE_EMPTY = {
    "job submit": {"--name"}, "schedule create": {"--description", "--job-name"},
    "schedule update": {"--description", "--job-name"}, "schedule list": {"--prefix"},
    "schedule resume": {"--reason"},  # selects the pauses that have no reason
    "schedule pause": {"--reason"}, "queue pause": {"--reason"}, "cluster pause": {"--reason"},
    "worker": {"--users", "--default-user", "--cgroup", "--http-allow", "--http-ca", "--container-images",
               "--container-mounts", "--forward-output", "--scope-users"}, "setup first": {"--users"},
    "setup node": {"--users"}, "setup worker": {"--users"}, "setup restore": {"--users"}}
# Nearly all commands share the declaration of these options, so one command represents them.
COMMON_OPTIONS = {"--address", "--output", "--timeout", "--call-timeout"}
# Commands that are complete without arguments and then run indefinitely or change something.
COMPLETE_COMMANDS = {"server", "dev", "bench", "setup first", "job watch", "cluster pause",
                     "cluster resume", "auth enable"}
# Methods for which a gRPC request without any field has a documented effect.
COMPLETE_METHODS = {"PauseSchedule", "ResumeSchedule", "SetWorkPause", "SetNotifyRule",
                    "CloseCluster"}
# Methods that stream until the client disconnects.
ENDLESS_METHODS = {"WatchJobs", "Watch", "Session"}


class Inventory(Fixture):
    """One node without a worker, with at least one object of each kind."""

    def __init__(self):
        super().__init__(1, workers=False)
        self.home = pathlib.Path(temporary_directory())
        self.cwd = self.home / "work"
        self.cwd.mkdir()
        self.files = [self.home / "precious.txt", self.cwd / "precious.txt"]
        for file in self.files:
            file.write_text("keep", encoding="ascii")
        for line in ("schedule create active --cron @manual -l team=a -- true",
                     "schedule create paused --cron @manual --paused -- true",
                     "job submit -- true", "job submit -q limited -l team=a -- true",
                     "queue set limited --max-running 3", "queue pause held",
                     "notify create ops --email ops@example.com", "notify rule --after 2",
                     "token create ci --role submitter", "cluster retention --max-jobs 1000"):
            self.must(*line.split())
        self.node.client.cancel(self.node.client.submit(rpc.noop()).job_id)
        self.before = self.contents()

    def cli(self, *args, stdin=b""):
        return self.cluster.cli(*args, stdin=stdin, cwd=self.cwd,
                                env={"HOME": str(self.home), "XDG_CONFIG_HOME": str(self.home)})

    def must(self, *args, **options):
        code, out, err = self.cli(*args, **options)
        if code != 0:
            raise checks.Abort(f"{args}: {err}")
        return out

    def http(self, verb, path, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.node.port, timeout=60)
        connection.request(verb, path, None if body is None else json.dumps(body),
                           {"Content-Type": "application/json"})
        response = connection.getresponse()
        data = response.read()
        connection.close()
        return response.status, data

    def get(self, path):
        return json.loads(self.http("GET", path)[1])

    def contents(self):
        out = {file: file.exists() and file.read_text(encoding="ascii") for file in self.files}
        for kind in ("jobs", "schedules", "queues", "notifiers", "tokens"):
            for item in self.get(f"/v1/{kind}")[kind]:
                for count in ("pending", "demand"):  # a new job may join an existing queue
                    item.pop(count, None)
                out[kind, item.get("id") or item.get("name") or item["spec"]["name"]] = item
        status = self.get("/v1/cluster")
        out["cluster"] = (status["work_paused"], status["retention"], self.get("/v1/notifiers")["rule"],
                          [(n["id"], n["membership"], n["draining"]) for n in status["nodes"]])
        return out

    def changed(self):
        """Returns the initial objects that were changed or deleted since the last call."""
        before, now = self.before, self.contents()
        self.before = {key: now.get(key) for key in before}
        return [key for key in before if now.get(key) != before[key]]

    @functools.cached_property
    def commands(self):
        """Maps each command to its help text."""
        def walk(*path):
            text = self.must(*path, "--help")
            children = re.search(r"^Commands:\n((?:  .*\n)+)", text, re.M)
            found = {" ".join(path): text} if not children or "\nOptions:" in text else {}
            for line in children[1].splitlines() if children else ():
                found.update(walk(*path, line.split()[0]))
            return found
        return walk()


def options_with_value(text):
    """Returns (option, name of its value) for each option in a help text that takes a value."""
    return re.findall(r"^ +(?:-\w, )?(--[\w.-]+) (\S+)", text, re.M)


def test_empty_options(c, w):
    """--help follows the option, so the command does not run even if it accepts the value."""
    accepted, count = {}, 0
    for command, text in w.commands.items():
        for option, _ in options_with_value(text) if command != "server" else ():
            if option in COMMON_OPTIONS and command != "job get":
                continue
            code, _, err = w.cli(*command.split(), option, "", "--help")
            count += 1
            if code == 0 or f"{option}: the value is empty" not in err:
                accepted.setdefault(command, set()).add(option)
    c.check("the walk finds the options", count > 200, count)
    c.equal("only the listed options accept an empty value", accepted, MAY_BE_EMPTY)
    code, _, err = w.cli("server", "--node.data_dir", "", "--print-config")
    c.check("the server rejects an empty data directory", code == 2 and "is empty" in err, err)
    c.equal("an empty value turns off a server setting",
            w.cli("server", "--notify.heartbeat", "", "--print-config")[0], 0)


def run_with_arguments(w, command, word):
    """Runs the command with as many copies of the word as it needs. Returns (exit code, stderr)."""
    for count in (1, 2, 3):
        code, _, err = w.cli(*command.split(), *[word] * count)
        if "missing argument" not in err:
            break
    return code, err


def test_arguments(c, w):
    accepted, harmful = [], []
    for command, text in w.commands.items():
        code, err = run_with_arguments(w, command, "")
        if code == 0 or not re.search("argument 1 is empty|unexpected argument", err):
            accepted.append(command)
        for word in (".", ".."):
            run_with_arguments(w, command, word)
        if command not in COMPLETE_COMMANDS:
            w.cli(*command.split())
            for option, value in options_with_value(text):
                for word in (".", "..", "-", "/dev/null") if value == "FILE" else ():
                    w.cli(*command.split(), option, word)
        harmful += [(command, key) for key in w.changed()]
    c.check("the walk finds the commands", len(w.commands) > 60, len(w.commands))
    c.equal("every command rejects an empty argument", accepted, [])
    c.equal("dots, empty files and missing arguments change nothing", harmful, [])
    job = json.loads(w.must("job", "submit", "-o", "json", "--", "echo", ""))["job_id"]
    c.equal("a job's argument may be empty", list(w.node.client.get(job).spec.command.argv),
            ["echo", ""])
    w.must("schedule", "create", "blank", "--cron", "@manual", "--", "echo", "")
    w.must("schedule", "update", "blank", "--", "echo", "", "")
    w.must("schedule", "trigger", "blank", "--", "")
    c.equal("a label with an empty value does not match other values",
            (w.cli("schedule", "pause", "-l", "team=")[0], w.must("job", "cancel", "-l", "team="),
             w.changed()), (3, "0 jobs cancelled: 0 pending, 0 running\n", []))


def test_worker_directory(c, w):
    """The worker cleans the subdirectory "work", which in this home directory is the user's."""
    code, _, err = w.cli("worker", "--node", w.node.address, "--data-dir", "..")
    c.equal("a worker does not take over a directory with the user's files",
            (code, "would delete them" in err, w.changed()), (2, True, []))


def blank_requests(descriptor):
    """Yields requests, as dictionaries, in which one string field is one of BLANKS."""
    for field in descriptor.fields:
        for word in BLANKS:
            if field.type == field.TYPE_STRING:
                yield {field.name: [word] if field.label == field.LABEL_REPEATED else word}
            elif field.message_type and field.message_type.GetOptions().map_entry:
                yield {field.name: {word: word}}


def methods():
    for module in vars(rpc).values():
        if getattr(module, "__name__", "").endswith("_pb2"):
            for service in module.DESCRIPTOR.services_by_name.values():
                yield from (m for m in service.methods if m.name not in ENDLESS_METHODS)


def call_grpc(w, method, fields):
    request = symbol_database.Default().GetSymbol(method.input_type.full_name)
    call = w.node.client.channel.unary_stream(f"/{method.containing_service.full_name}/{method.name}")
    try:
        list(call(request(**fields).SerializeToString(), timeout=60))
    except grpc.RpcError:
        pass


def test_methods(c, w):
    harmful, count = [], 0
    for method in methods():
        for fields in [{}, *blank_requests(method.input_type)]:
            if method.name in COMPLETE_METHODS and "name" not in fields:
                continue
            if method.name not in COMPLETE_METHODS or fields["name"]:  # protobuf omits ""
                call_grpc(w, method, fields)
            w.http("POST", f"/v1/{method.name}", fields)
            count += 1
        harmful += [(method.name, key) for key in w.changed()]
    c.check("the walk finds the methods", count > 200, count)
    c.equal("no method changes anything for a blank field or an empty request", harmful, [])
    for field in ("queues", "schedules"):
        c.equal(f"an empty element of {field} does not make an unrestricted token", w.http(
            "POST", "/v1/tokens", {"name": field, "role": "ROLE_VIEWER", field: [""]})[0], 400)
    for path, body in (("/v1/queues/limited", {"settings": {}, "fields": [""]}),
                       ("/v1/notifiers/rule", {"all": True, "rule": {"to": [""]}})):
        c.equal(f"PUT {path} rejects an empty element", w.http("PUT", path, body)[0], 400)


def test_routes(c, w):
    """Paths are sent as they are, and as clients and proxies normalize them."""
    harmful, count = [], 0
    routes = w.get("/openapi.json")["paths"]
    for pattern, verbs in routes.items():
        for verb in verbs if "{" in pattern else ():
            for word in (*BLANKS, "%2e", "%2e%2e", "%20"):
                path = re.sub(r"{.*?}", word, pattern)
                for sent in {path, posixpath.normpath(path)}:
                    w.http(verb.upper(), sent)
                    count += 1
            harmful += [(verb, pattern, key) for key in w.changed()]
    c.check("the walk finds the routes", count > 200, count)
    c.equal("no route changes anything for a blank path segment", harmful, [])
    for action in ("pause", "resume"):
        c.equal(f"{action}?name= is rejected", w.http("POST", f"/v1/schedules/{action}?name=")[0], 400)
    for name in (".", ".."):
        code, _, err = w.cli("schedule", "create", name, "--cron", "@manual", "--", "true")
        c.check(f"a new schedule cannot be named {name}", code == 2 and "URL" in err, err)
        for args in (("set", name, "--max-running", "1"), ("pause", name)):
            code, _, err = w.cli("queue", *args)
            c.check(f"queue {args} is rejected for a new queue", code == 2 and "URL" in err, err)
        job = w.must("job", "submit", "-q", name, "--", "true").strip()
        w.must("queue", "pause", name)
        w.must("job", "cancel", job)
        c.equal(f"an existing queue {name} can be changed", w.cli("queue", "resume", name)[0], 0)


def test_repeated_filters(c, w):
    labels = "-l team=b -l team=a"
    filters = (labels, "-q other -q limited", "--schedule a --schedule b", "--since 1h --since=2h",
               "--until 1h --until 2h", "--contains a --contains true", "--input a --input b",
               "--error-contains a --error-contains b")
    for line in (*(f"job cancel {f}" for f in (*filters, "--worker a --worker b")),
                 *(f"job retry --failed {f}" for f in filters), f"schedule pause {labels}",
                 f"schedule resume {labels}", f"schedule apply --source=test - --prune {labels}",
                 "cluster drain --worker a --worker b", "cluster undrain --worker a --worker b"):
        code, _, err = w.cli(*line.split(), stdin=b"schedules: []\n")
        c.equal(f"{line} is a usage error", (code, "only one value" in err, w.changed()), (2, True, []))
    line = "job cancel --dry-run -q limited -q limited -l team=a -l team=a"
    c.check(f"{line} finds the job", "Pending" in w.must(*line.split()))
    c.equal("a key may be a prefix of another", w.cli("job", "cancel", "-l", "ab=1", "-l", "a=2")[0], 0)


def test_explicit_all(c, w):
    def is_paused():
        return w.get("/v1/schedules/active")["schedule"]["paused"]
    for way, act in (
            ("--all", lambda verb: w.must("schedule", verb, "--all")),
            ("HTTP with all", lambda verb: w.http("POST", f"/v1/schedules/{verb}?all")),
            ("gRPC without a name", lambda verb: w.node.client.schedule(
                f"{verb.title()}Schedule", response="PauseScheduleResponse"))):
        act("pause")
        paused = is_paused()
        w.cli("schedule", "resume", "")
        w.http("POST", "/v1/ResumeSchedule", {"name": ""})
        still_paused = is_paused()
        act("resume")
        c.equal(f"{way} pauses and resumes all schedules, and an empty name does not",
                (paused, still_paused, is_paused()), (True, True, False))
    w.changed()


def test_empty_files(c, w):
    for text in (b"", b"\n", b"# nothing\n", b"---\n", b"schedules:\n", b"{}", b"null"):
        code = w.cli("schedule", "apply", "--source=test", "--prune", "-f", "-", stdin=text)[0]
        c.equal(f"apply --prune rejects {text!r}", (code, w.changed()), (2, []))
    directory = w.home / "cron.d"
    directory.mkdir()
    file = directory / "tab"

    def imported(source, text, *options):
        file.unlink(missing_ok=True)
        if text is not None:
            file.write_bytes(text)
        code, _, err = w.cli("schedule", "import", "--anywhere", "--user", "ann", "--without-users", str(source),
                             *options, stdin=text)
        return code, "--allow-empty" in err, w.http("GET", "/v1/schedules/entry")[0]
    entry = b"# chronos: entry\n0 0 1 1 * /bin/true\n"
    for what, source, empty in (("standard input", "-", b""), ("file", file, b" \n"),
                                ("directory", directory, None)):
        c.equal(f"an empty {what} is accepted if it deletes nothing", imported(source, empty),
                (0, False, 404))
        imported(source, entry)
        c.equal(f"an empty {what} does not delete schedules", imported(source, empty), (2, True, 200))
        c.equal("unless --allow-empty is given", imported(source, empty, "--allow-empty"),
                (0, False, 404))
    imported(file, entry)
    c.equal("a file of comments is not empty", imported(file, b"# 0 0 1 1 * /bin/true\n", "--prune"),
            (0, False, 404))
    apply = "schedule", "apply", "--source=test", "-"
    w.must(*apply, "--take-over", stdin=w.must("schedule", "export").encode())
    w.must(*apply, "--prune", "--prune-whole-source", "--prune-paused", stdin=b"schedules: []\n")
    c.equal("an explicit empty list deletes all schedules of its source", w.get("/v1/schedules")["schedules"], [])


if __name__ == "__main__":
    checks.run(*checks.bind(Inventory(), test_empty_options, test_arguments, test_worker_directory,
                            test_methods, test_routes, test_repeated_filters, test_explicit_all,
                            test_empty_files))
