#!/usr/bin/env tools/python
"""HTTP jobs send the request that was asked for, and its response decides their outcome.

Method: real nodes and workers call receivers that run in this process on the loopback interface. Signatures are tested
in webhooks_js."""
import contextlib
import email.utils
import gzip
import http.client
import http.server
import json
import os
import pathlib
import signal
import ssl
import subprocess
import threading
import time
import urllib.request

import grpc

from tests.system.lib import certificates, checks, processes, rpc
from tests.system.lib.cluster import BIN, FEATURE_LEVEL, Cluster, silent_address, temporary_directory
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import post

RESULT_BYTES, RESULT_LIMIT = (1 << 20, "1 MiB") if FEATURE_LEVEL >= 10 else (64 << 10, "64 KiB")
PB = rpc.job_pb
QUICK = {"times": 2, "delay_ms": 10}
TRACE = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


class Server(http.server.ThreadingHTTPServer):
    daemon_threads = True
    request_queue_size = 1024
    requests: list
    scripts: dict
    closed: list
    url: str
    tls: ssl.SSLContext | None

    def get_request(self):
        connection, address = super().get_request()
        return self.tls.wrap_socket(connection, server_side=True) if self.tls else connection, address

    def shutdown_request(self, request):
        if self.tls:  # OpenSSL forgets a session of TLS 1.2 whose connection it has not shut down
            with contextlib.suppress(OSError):
                request.unwrap()
        super().shutdown_request(request)


class Handler(http.server.BaseHTTPRequestHandler):
    """Responds to a path with the next of its scripted responses. The last one is repeated."""
    protocol_version = "HTTP/1.1"
    server: Server

    def respond(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append({"method": self.command, "path": self.path, "headers": self.headers,
                                     "body": self.body, "at": time.monotonic(), "port": self.client_address[1],
                                     "resumed": getattr(self.connection, "session_reused", False)})
        script = self.server.scripts.get(self.path, [200])
        step = script.pop(0) if len(script) > 1 else script[0]
        try:
            if callable(step):
                self.close_connection = True
                step(self)
            else:
                self.send(*(step if isinstance(step, tuple) else (step,)))
        except OSError:
            self.close_connection = True

    def send(self, status, body=b"", headers=()):
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_GET = do_POST = do_PUT = do_DELETE = do_HEAD = respond

    def log_message(self, *_):  # pylint: disable=arguments-differ
        pass


def hang(handler):
    """Waits until the client closes the connection."""
    handler.rfile.read(1)
    handler.server.closed.append(handler.path)


def endless(handler):
    handler.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
    while True:
        handler.wfile.write(b"x" * 65536)


def endless_headers(handler):
    handler.wfile.write(b"HTTP/1.1 200 OK\r\n")
    while True:
        handler.wfile.write(b"X-Filler: " + b"x" * 1000 + b"\r\n")


def tls_context(name, version=ssl.TLSVersion.TLSv1_3):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.maximum_version = version
    context.load_cert_chain(certificates.path(f"{name}.pem"), certificates.path(f"{name}.key"))
    return context


def serve(tls=None):
    server = Server(("127.0.0.1", 0), Handler)
    server.requests, server.scripts, server.closed, server.tls = [], {}, [], tls
    server.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_address[1]}"
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


class HttpJobs(Fixture):
    def __init__(self):
        certificates.authority("ca")
        certificates.authority("other")
        certificates.certificate("good")
        certificates.certificate("foreign", by="other")
        self.server = serve()
        super().__init__(1, flags=("--worker.slots", "20", "--worker.http_allow", "127.0.0.1",
                                   "--worker.http_ca", certificates.path("ca.pem")))

    def submit(self, path, *script, http_fields=None, **fields):
        self.server.scripts[path] = list(script) or [200]
        url = self.server.url + path if path.startswith("/") else path
        return self.node.client.submit(PB.JobSpec(http={"url": url, **(http_fields or {})}, **fields)).job_id

    def of(self, path):
        return [r for r in self.server.requests if r["path"] == path]

    def helper(self):
        return next(p for p in processes.descendants(self.node.worker_pid)
                    if "http-helper" in str(processes.command_line(p)))


def test_request(c, w):
    w.server.scripts["/a?b=c"] = [(200, b'{"n": 1}')]
    code, out, err = w.cluster.cli("job", "submit", "--wait", "--http", w.server.url + "/a?b=c", "--body", '{"é": 1}',
                                   "--header", "X-One: a=b", "--header", "X-Two=c: d", "--header", "X-Empty=",
                                   "-o", "json", env={"TRACEPARENT": TRACE})
    c.require("a job is submitted and completes", code == 0, (out, err))
    got = w.of("/a?b=c")[0]
    job = w.node.client.get(got["headers"]["Chronos-Job-Id"])
    c.equal("a body selects POST", (got["method"], got["body"].decode()), ("POST", '{"é": 1}'))
    expected = {"X-One": "a=b", "X-Two": "c: d", "X-Empty": "", "Content-Type": "application/json",
                "Chronos-Attempt": "1", "Chronos-Fencing-Token": str(job.fencing_token), "webhook-signature": None}
    c.equal("the headers arrive", {name: got["headers"][name] for name in expected}, expected)
    c.equal("the response is the output and the result", (job.output_tail, json.loads(job.result)),
            (b'{"n": 1}', {"n": 1}))
    c.equal("job logs prints it", w.cluster.cli("job", "logs", job.id)[1].strip(), '{"n": 1}')
    c.check("the URL can be searched", job.id in w.cluster.cli("job", "list", "--contains", "b=c")[1])
    c.equal("a body that is not JSON gives no result", w.run("/text", (200, b"done")).result, "")
    for method, fields in (("GET", {}), ("HEAD", {"method": "HEAD"}), ("DELETE", {"method": "DELETE"})):
        state = w.run("/" + method, (200, b"x"), http_fields=fields).state
        got = w.of("/" + method)[0]
        c.equal(f"{method} has no body", (state, got["method"], got["body"], got["headers"]["Content-Type"]),
                (rpc.COMPLETED, method, b"", None))
    w.run("/big", http_fields={"method": "PUT", "body": "x" * 500_000, "headers": {"content-type": "a/b"}})
    got = w.of("/big")[0]
    c.equal("a large body arrives with the job's own type", (len(got["body"]), got["headers"].get_all("Content-Type")),
            (500_000, ["a/b"]))
    path = pathlib.Path(temporary_directory(), "body.json")
    path.write_bytes(b"[1]\n")
    for body in (f"@{path}", "@-"):
        w.cluster.cli("job", "submit", "--wait", "--http", w.server.url + "/file", "--body", body, stdin=b"@me")
    c.equal("--body reads a file or standard input", [r["body"] for r in w.of("/file")], [b"[1]\n", b"@me"])
    w.cluster.cli("job", "submit", "--wait", "--http", w.server.url + "/bom", "--body", "@-", stdin=b"\xef\xbb\xbf[1]")
    c.equal("without its byte order mark", [(r["body"], r["headers"]["Content-Type"]) for r in w.of("/bom")],
            [(b"[1]", "application/json")])
    for data in (b"a\0b", b"a\xff", "[1]".encode("utf-16")):
        code, _, err = w.cluster.cli("job", "submit", "--http", w.server.url, "--body", "@-", stdin=data)
        c.check(f"the body {data!r} is rejected", code == 2 and "UTF-8" in err, (code, err))
    follow = ("job", "submit", "--follow", "--http", w.server.url + "/text")
    done = subprocess.run([BIN, *follow, "-a", w.cluster.addresses],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=30, check=True)
    c.check("--follow prints the outcome on a line of its own", b"done" in done.stdout.splitlines(), done.stdout)
    c.equal("but adds nothing to redirected output", w.cluster.cli(*follow)[1], "done")


def test_statuses(c, w):
    cases = {204: 1, 301: 1, 400: 1, 404: 1, 410: 1, 408: 3, 425: 3, 429: 3, 500: 3, 503: 3}
    ids = {s: w.submit(f"/s{s}", (s, b"", {"Location": "/moved"}), retry=QUICK) for s in cases}
    for status, attempts in cases.items():
        job = w.wait(ids[status])
        c.equal(f"{status} is tried {attempts} times", (job.state, job.attempt, len(w.of(f"/s{status}"))),
                (rpc.COMPLETED if status == 204 else rpc.FAILED, attempts, attempts))
    c.equal("redirects are not followed", w.of("/moved"), [])
    job = w.run("/hook/Zk93hGt6Qw", (422, b"<p>No route /hook/Zk93hGt6Qw\x1b[2J</p>"))
    c.check("the message has the status and the body, but not the path",
            "HTTP 422: No route" in job.failure_message and "Zk93" not in job.failure_message
            and "\x1b" not in job.failure_message and job.failure_reason == PB.FAILURE_REASON_ERROR, job)
    c.equal("ok_status replaces 2xx", [w.run(f"/ok{s}", s, http_fields={"ok_status": [409]}).state for s in (409, 200)],
            [rpc.COMPLETED, rpc.FAILED])
    job = w.run(f"http://{silent_address()}/", retry=QUICK)
    c.check("a refused connection is retried", job.attempt == 3 and "connect" in job.failure_message, job)
    job = w.run("/half", lambda h: h.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n1"), 200, retry=QUICK)
    c.equal("so is an incomplete response", (job.state, job.attempt), (rpc.COMPLETED, 2))


def test_one_request(c, w):
    """The receiver reads a request and closes the connection, while other connections to it are idle."""
    for name, fields, attempts in (("none", {}, 1), ("once", {"max_attempts": 1}, 1), ("retry", {"retry": QUICK}, 3)):
        together = threading.Barrier(3)

        def meet(handler, together=together):
            together.wait(10 * checks.patience())
            handler.close_connection = False
            handler.send(200)
        for job_id in [w.submit(f"/warm-{name}", meet, retry=QUICK) for _ in range(3)]:
            w.wait(job_id)
        job = w.run(f"/drop-{name}", lambda h: None, http_fields={"body": "100"}, **fields)
        c.equal(f"each attempt sends one request ({name})",
                (job.state, [r["headers"]["Chronos-Attempt"] for r in w.of(f"/drop-{name}")]),
                (rpc.FAILED, [str(i + 1) for i in range(attempts)]))
    c.check("a job without retries does not risk an idle connection",
            w.of("/drop-none")[0]["port"] not in {r["port"] for r in w.of("/warm-none")})

    def reuses():
        for path in ("/first", "/second"):
            w.run(path, retry=QUICK)
        # Only recent requests count, because the kernel eventually gives a new connection an old port.
        return [r["port"] for r in w.server.requests[-10:]].count(w.of("/second")[-1]["port"]) > 1
    c.check("a job with retries reuses connections", checks.poll_for(reuses, 10))


def test_trace_context(c, w):
    members = [f"v{i}={'x' * 96}" for i in range(6)]
    for state, header, expected in (("a=1,\tb=2", (), "a=1,\tb=2"), (",".join(members), (), ",".join(members[:5])),
                                    ("a=1", ("--header", f"traceparent={TRACE[:-1]}0"), None)):
        code = w.cluster.cli("job", "submit", "--wait", "--http", w.server.url + "/trace", *header,
                             env={"TRACEPARENT": TRACE, "TRACESTATE": state})[0]
        c.equal(f"the tracestate {state[:10]!r} {header}", (code, w.of("/trace")[-1]["headers"]["tracestate"]),
                (0, expected))
    connection = http.client.HTTPConnection(w.node.address, timeout=15)
    body = json.dumps({"spec": {"http": {"url": w.server.url + "/trace"}}}).encode()
    connection.putrequest("POST", "/v1/jobs?wait=10s")
    for name, value in (("Content-Type", "application/json"), ("Content-Length", str(len(body))),
                        ("traceparent", TRACE), ("tracestate", "a=1"), ("tracestate", "b=2")):
        connection.putheader(name, value)
    connection.endheaders(body)
    c.equal("several tracestate headers are combined",
            (connection.getresponse().status, w.of("/trace")[-1]["headers"]["tracestate"]), (200, "a=1,b=2"))
    connection.close()


def test_dependents(c, w):
    """A dependent receives the whole response, or one of the two jobs fails."""
    def dependent(upstream, **fields):
        return rpc.shell('cat "$CHRONOS_INPUTS"', after=[upstream], **fields)

    def pair(body, second=None, **http_fields):
        path = f"/pair{len(w.server.scripts)}"
        w.server.scripts[path] = [(200, body)]
        first = PB.JobSpec(name="up", http={"url": w.server.url + path, **http_fields}, retry=QUICK)
        return [w.wait(r.job_id) for r in w.node.client.submit_many([first, second or dependent("#0")]).results]

    large = json.dumps(list(range(200000))).encode()
    for body, expected in ((b"\xef\xbb\xbf[1, 2]\r\n", [1, 2]), (b'say "ok"\n', 'say "ok"\n'), (b"\n", None)):
        c.equal(f"the response {body!r} is passed on", json.loads(pair(body)[1].output_tail), {"up": expected})
    w.cluster.cli("secret", "set", "pin", stdin=b"12345678")
    signed = {"secret_headers": {"Pin": "pin"}}
    count = 40000 if FEATURE_LEVEL >= 10 else 30000  # These bodies are within the limit of a result.
    for body, fields, why in ((large, {}, f"exceeds {RESULT_LIMIT}"), (b'{"a": 1', {}, "not valid JSON at byte 7"),
                              (b"[" + b"1," * count + b"]", {}, f"not valid JSON at byte {2 * count + 1}"),
                              (b"[12345678" + b",1" * count + b"]", signed, "secret"),
                              (b'"\xe4"', {}, "not UTF-8"), ("[1]".encode("utf-16"), {}, "not UTF-8"),
                              (gzip.compress(b"[1]", mtime=0), {}, "gzip"),
                              (b"[12345678]", signed, "secret"), (b'["12345678"]', signed, "secret")):
        first, second = pair(body, **fields)
        c.check(f"{body[:12]!r} fails the job without a retry", (first.state, first.attempt, second.state) ==
                (rpc.FAILED, 1, rpc.CANCELLED) and why in first.failure_message and
                "--no-result" in first.failure_message and not first.result, first)
        alone = w.run("/alone", (200, body), http_fields=fields)
        c.check("without a dependent, it completes and says why", alone.state == rpc.COMPLETED and
                not alone.failure_message and why in w.cluster.cli("job", "get", alone.id)[1], alone.result_error)
        late = w.wait(w.node.client.submit(dependent(alone.id)).job_id)
        c.check("and a later dependent does not start", late.failure_reason == PB.FAILURE_REASON_START and
                why in late.failure_message and alone.id in late.failure_message, late)
    page = b"<html>" + b"x" * 70_000 + b"</html>\n"
    archive = b"PK\3\4\0" * 14_000
    for body, fields in ((page, {}), (b'"a","b"\n' * 9000, {}), ("ä\n".encode() * 30_000, {}),
                         ("€".encode() * 30_000, {}), (b"pin 12345678", signed)):
        first, second = pair(body, **fields)
        c.check(f"the text {body[:12]!r} is not omitted", (first.state, second.state) == (rpc.FAILED, rpc.CANCELLED) and
                "--no-result" in first.failure_message, first)
    c.equal("unless there is no result", json.loads(pair(page, no_result=True)[1].output_tail), {"up": None})
    for body in (b"\x89PNG\r\n", archive, "<p>Café</p>".encode("latin-1"), b"\x08\x96\x01"):
        first, second = pair(body)
        c.check(f"the document {body[:12]!r} is not omitted",
                (first.state, second.state) == (rpc.FAILED, rpc.CANCELLED) and "--no-result" in first.failure_message,
                first)
    for body, strict in ((page, False), (page, True), (archive, False), (archive, True)):
        alone = w.run("/alone", (200, body), http_fields={"require_result": strict})
        c.equal(f"{body[:6]!r} and its later dependent, with require_result {strict}",
                (alone.state, bool(alone.result_error), w.wait(w.node.client.submit(dependent(alone.id)).job_id).state),
                (rpc.COMPLETED, strict, rpc.FAILED))
    c.check("job get says that there is no result",
            "no result" in w.cluster.cli("job", "get", w.run("/alone", (200, large)).id)[1])
    cleanup = dependent(w.run("/alone", (200, large)).id, when=PB.DEPENDENCY_RULE_ALL_DONE)
    c.equal("a cleanup starts without it", w.wait(w.node.client.submit(cleanup).job_id).output_tail, b"{}\n")
    w.server.scripts["/step"] = [(200, large)]
    step = f"{{name: a, job: {{queue: held, http: '{w.server.url}/step'}}}}"
    flow = f"schedules: [{{name: page, cron: '@manual', steps: [{step}]}}]"
    w.cluster.cli("queue", "pause", "held")
    w.cluster.cli("schedule", "apply", "--source=test", "-", stdin=flow.encode())
    run = json.loads(w.cluster.cli("schedule", "trigger", "page", "-o", "json")[1])["outcome"]["job_id"]
    waiter = w.node.client.submit(rpc.shell("true", after_run=[run])).job_id
    w.cluster.cli("queue", "resume", "held")
    c.equal("a job that waits for a run does not make it fail", [w.wait(run).state, w.wait(waiter).failure_reason],
            [rpc.COMPLETED, PB.FAILURE_REASON_START])
    c.check("the run says why it has no result", "No result of a: " in w.cluster.cli("workflow", "get", run)[1])
    w.cluster.cli("schedule", "delete", "page")
    c.equal("no_result passes null", json.loads(pair(large, no_result=True)[1].output_tail), {"up": None})
    for name, second, state in (
            ("a failure handler", dependent("#0", when=PB.DEPENDENCY_RULE_ANY_FAILED), rpc.CANCELLED),
            ("an HTTP job without inputs", PB.JobSpec(http={"url": w.server.url}, after=["#0"]), rpc.COMPLETED)):
        c.equal(f"{name} needs no result", [j.state for j in pair(large, second)], [rpc.COMPLETED, state])


def test_webhook_id(c, w):
    job_id = w.submit("/named", hang)
    name = checks.wait_for(lambda: w.of("/named"), 15)[0]["headers"]["webhook-id"]
    c.equal("a receiver finds the job by its webhook-id", w.node.client.get(name).id, job_id)
    prefix, created, cluster = name.rsplit("_", 2)
    for other in (f"{prefix}_{created}_{int(cluster, 16) ^ 1:016x}", f"{prefix}_{int(created) + 1}_{cluster}"):
        c.equal("the value of another cluster finds nothing",
                [post(w.node.address, path, {"job_id": other})[0] for path in ("GetJob", "CancelJob")], [404, 404])
    results = w.node.client.submit_many([rpc.noop(after=[name]), rpc.noop(after=[other])]).results
    c.equal("it names a dependency", (list(w.node.client.get(results[0].job_id).after), results[1].code), ([job_id], 3))
    with processes.start([BIN, "job", "watch", "-a", w.node.address, name], stdout=subprocess.DEVNULL) as watch:
        c.equal("job cancel accepts it", w.cluster.cli("job", "cancel", name)[0], 0)
        c.equal("job watch ends with the job", watch.wait(30), 0)
    for command in (("job", "get"), ("job", "logs"), ("job", "logs", "-f"), ("job", "wait"), ("why",)):
        expected, found = (w.cluster.cli(*command, x) for x in (job_id, name))
        c.equal(f"{command} accepts it", (found[0], "replaced" in found[2]), (expected[0], False))
    w.server.scripts["/named"] = [200]
    c.equal("job retry accepts it", w.cluster.cli("job", "retry", name)[0], 0)


def test_waiting(c, w):
    later = w.submit("/later", (429, b"", {"Retry-After": 1}), 200, retry=QUICK)
    date = email.utils.formatdate(time.time() + 3600, usegmt=True)
    distant = {3600: w.submit("/date", (503, b"", {"Retry-After": date}), retry=QUICK),
               7200: w.submit("/soon", (503, b"", {"Retry-After": "soon"}), (202, b"", {"Retry-After": "soon"}),
                              http_fields={"poll_ms": 7_200_000}, retry=QUICK),
               86400: w.submit("/year", (503, b"", {"Retry-After": 31_000_000}), retry=QUICK)}
    job = w.run("/poll", 202, 202, 202, (200, b"7"), http_fields={"poll_ms": 100})
    c.equal("202 is polled without a retry policy", (job.state, job.attempt, job.failures, job.result),
            (rpc.COMPLETED, 4, 0, "7"))
    job = w.run("/flaky", *[503, 503, 202] * 3, 200, http_fields={"poll_ms": 100}, retry=QUICK)
    c.equal("202 resets the count of failures", (job.state, job.attempt), (rpc.COMPLETED, 10))
    c.equal("all attempts have one id", len({r["headers"]["webhook-id"] for r in w.of("/flaky")}), 1)
    job = w.run("/down", 202, 503, http_fields={"poll_ms": 100}, retry=QUICK)
    c.equal("consecutive failures still use the retries", (job.state, job.attempt), (rpc.FAILED, 4))
    for value in (0, "Sun, 06 Nov 1994 08:49:37 GMT"):
        job = w.run("/now", (503, b"", {"Retry-After": value}), (202, b"", {"Retry-After": value}), 200,
                    http_fields={"poll_ms": 3_600_000}, retry={"delay_ms": 3_600_000})
        c.equal(f"Retry-After: {value} means no delay", job.state, rpc.COMPLETED)
    c.equal("without poll, 202 completes the job", w.run("/accepted", 202).attempt, 1)
    w.wait(later)
    first, second = (r["at"] for r in w.of("/later"))
    c.check("Retry-After replaces the delay", second - first >= 0.95, second - first)
    for seconds, job_id in distant.items():
        wait_s = w.node.client.get(job_id).starts_at_ms / 1000 - time.time()
        c.check(f"a distant Retry-After waits {seconds} s",
                seconds - 60 * checks.patience() < wait_s <= seconds + 1, wait_s)
        w.node.client.cancel(job_id)


def test_limits(c, w):
    job = w.run("/slow", hang, run_timeout_ms=200)
    c.equal("the time limit applies", job.failure_reason, PB.FAILURE_REASON_TIMEOUT)
    job_id = w.submit("/cancel", hang)
    checks.wait_for(lambda: w.of("/cancel"), 5)
    w.node.client.cancel(job_id)
    c.equal("a running request can be cancelled", w.wait(job_id).state, rpc.CANCELLED)
    c.check("both connections are closed", checks.poll_for(lambda: {"/slow", "/cancel"} <= set(w.server.closed), 5))
    job = w.run("/long", (200, b"x" * 20_000_000), output_limit_bytes=100_000)
    c.equal("a long body is read to its end", (job.state, job.output_truncated, job.output_bytes),
            (rpc.COMPLETED, True, 20_000_000))
    job = w.run("/endless", endless, run_timeout_ms=300)
    c.equal("an endless body does not complete the job", job.failure_reason, PB.FAILURE_REASON_TIMEOUT)
    c.check("endless headers fail the job", w.run("/headers", endless_headers).state == rpc.FAILED)
    for rest in (b"Content-Le", b""):
        job = w.run("/cut", lambda h, rest=rest: h.wfile.write(b"HTTP/1.1 200 OK\r\nServer: x\r\n" + rest))
        c.check("a response that ends within its headers fails", "before the end" in job.failure_message, job)
    job = w.run("/wide", (200, b"", {"X-Wide": "x" * 110_000}))
    c.check("so does one long header, with its limit", "exceeds 100 KiB" in job.failure_message, job)
    largest = json.dumps("x" * (RESULT_BYTES - 2)).encode()
    c.equal(f"a result has at most {RESULT_LIMIT}",
            [len(w.run(f"/r{len(b)}", (200, b)).result) for b in (largest, largest + b" ")], [RESULT_BYTES, 0])


def test_tls(c, w):
    c.equal("worker.http_ca is trusted", w.run(serve(tls_context("good")).url).state, rpc.COMPLETED)
    foreign = serve(tls_context("foreign"))
    job = w.run(foreign.url)
    c.check("another CA is not", "certificate" in job.failure_message and not foreign.requests, job.failure_message)


def test_tls_sessions(c, w):
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        server = serve(tls_context("good", version))
        states = {w.run(server.url).state for _ in range(4)}
        resumed = [r["resumed"] for r in server.requests]
        # The worker discards its sessions once a minute, which may happen here.
        c.check(f"{version.name}: jobs without retries resume a session on a new connection",
                states == {rpc.COMPLETED} and not resumed[0] and resumed.count(True) >= 2
                and all(r["headers"]["Connection"] == "close" for r in server.requests), resumed)
        server.tls = tls_context("good", version)  # as after a restart of the receiver
        job = w.run(server.url)
        c.equal("a rejected session neither fails nor repeats the request",
                (job.state, [r["resumed"] for r in server.requests[4:]]), (rpc.COMPLETED, [False]))
        server.tls = tls_context("foreign", version)
        job = w.run(server.url)
        c.check("nor does it make another CA trusted",
                "certificate" in job.failure_message and len(server.requests) == 5, job.failure_message)


def test_helper(c, w):
    job_id = w.submit("/crash", hang, 200, retry=QUICK)
    checks.wait_for(lambda: w.of("/crash"), 5)
    status = pathlib.Path(f"/proc/{w.helper()}/status").read_text(encoding="ascii")
    uids = next(line.split()[1:] for line in status.splitlines() if line.startswith("Uid:"))
    c.check("requests are not made as root", "0" not in uids, uids)
    os.kill(w.helper(), signal.SIGKILL)
    job = w.wait(job_id)
    c.check("a helper that dies is replaced",
            job.state == rpc.COMPLETED and "helper" in job.earlier_attempts[0].message, job)
    job_id = w.submit("/restart", hang, 200)
    checks.wait_for(lambda: w.of("/restart"), 5)
    helper = w.helper()
    os.kill(w.node.worker_pid, signal.SIGKILL)
    job = w.wait(job_id)
    c.equal("a request ends with its worker, and is sent again",
            (job.state, job.earlier_attempts[0].end, "/restart" in w.server.closed, processes.alive(helper)),
            (rpc.COMPLETED, PB.ATTEMPT_END_LOST, True, False))


def test_bad_input(c, w):
    url = w.server.url + "/never"
    for fields, expected in (
            ({"url": "file:///etc/hostname"}, "http.url: must start with"),
            ({"url": url + "\r\nX: y"}, "http.url: contains a space, a control"),
            ({"url": url + " HTTP/1.0"}, "http.url: contains a space"),
            ({"url": url.replace("//", "//me:pw@")}, "secret header"),
            ({"url": "http://127.0.0.1:99999/"}, "invalid port"),
            ({"url": "http://127.0.0.%31/"}, "invalid host"),
            ({"url": ""}, "http.url"),
            ({"method": "GET / HTTP/1.1\r\nX:"}, "http.method"),
            ({"method": "CONNECT"}, "http.method"),
            ({"method": "HEAD", "body": "x"}, "http.body"),
            ({"headers": {"A": "b\r\nX: y"}}, "http.headers"),
            ({"headers": {"A: b\r\nX": "y"}}, "http.headers"),
            ({"headers": {"A b": "y"}}, "not a valid header name"),
            ({"headers": {"content-length": "0"}}, "set by Chronos"),
            ({"headers": {"Webhook-Id": "x"}}, "reserved"),
            ({"headers": {"A": "1", "a": "2"}}, "given twice"),
            ({"secret_headers": {"A": "Bearer abc"}}, 'secret_headers["A"]: must be the name of a secret'),
            ({"sign_with": "whsec_abc="}, "sign_with: must be the name of a secret"),
            ({"ok_status": [99]}, "http.ok_status"),
            ({"ok_status": [202], "poll_ms": 1000}, "http.ok_status")):
        try:
            message = w.node.client.submit(PB.JobSpec(http={"url": url, **fields})).job_id
        except grpc.RpcError as e:
            message = e.details() if e.code() == grpc.StatusCode.INVALID_ARGUMENT else e.code().name
        c.check(f"{fields} is rejected", expected in message, message)
    for args, expected in ((("--method", "PUT", "--", "true"), "--method cannot be combined with a command"),
                           (("--body", "x"), "--body requires --http"),
                           (("--no-network", "--", "true"), "--no-network require --image"),
                           (("--http", url, "--shell", "true"), "--http cannot be combined with --shell"),
                           (("--http", url, "--header", "A"), "NAME=VALUE or 'NAME: VALUE'"),
                           (("--http", url, "--body", "@nonesuch"), "nonesuch: No such file"),
                           (("--http", url, "--env", "A=b"), "cannot be set for an HTTP job")):
        code, _, err = w.cluster.cli("job", "submit", *args)
        c.check(f"{args} is a usage error", code == 2 and expected in err, (code, err))
    c.equal("none of them was sent", w.of("/never"), [])


def test_schedules(c, w):
    def cli(*args, **options):
        code, out, err = w.cluster.cli("schedule", *args, **options)
        c.require(f"schedule {args[0]}", code == 0, err)
        return out

    cli("create", "ping", "--cron", "@manual", "--http", w.server.url + "/tick", "--header", "A=b", "--body", "1\n2")
    cli("update", "ping", "--method", "PUT")
    exported = cli("export")
    c.check("an export applies without changes",
            "1 unchanged" in cli("apply", "--source=test", "-", stdin=exported.encode()), exported)
    cli("trigger", "ping")
    got = checks.wait_for(lambda: w.of("/tick"), 5)[0]
    c.equal("a run names its schedule", (got["method"], got["body"], got["headers"]["Chronos-Schedule"]),
            ("PUT", b"1\n2", "ping"))
    c.check("and its tick", got["headers"]["Chronos-Tick"].endswith("Z"), got["headers"])
    code, _, err = w.cluster.cli("schedule", "apply", "--source=test", "-",
                                 stdin=(exported + "      shell: ls\n").encode())
    c.check("two kinds in one job are rejected", code != 0 and "only one of" in err, err)
    w.server.scripts["/tick"] = [(502, b"<html>\n<h1>Bad Gateway</h1>\n</html>\n")]
    w.wait(got["headers"]["Chronos-Job-Id"])
    w.wait(cli("trigger", "ping").strip())
    for args in (("schedule", "list"), ("schedule", "get", "ping"), ("schedule", "history", "ping"), ("why", "ping"),
                 ("check",)):
        out = w.cluster.cli(*args)[1]
        c.check(f"{args} shows the error, and not the end of the page", "HTTP 502: Bad Gateway" in out, out)
    cli("update", "ping", "--shell", "true")
    c.check("the kind can be changed", "http" not in cli("export"))


def test_guard(c):
    server = serve()
    cluster = Cluster(1)
    client = cluster.nodes[0].client
    port = server.server_address[1]
    for host in ("127.0.0.1", "localhost", "2130706433", "[::ffff:127.0.0.1]"):
        code, out, err = cluster.cli("job", "submit", "--wait", "--retry", "3", "--http", f"http://{host}:{port}/")
        c.check(f"{host} is blocked, and the setting is named",
                code != 0 and "worker.http_allow" in out + err, out + err)
    c.equal("nothing was sent", server.requests, [])
    processes.start([BIN, "worker", "--node", cluster.addresses, "--id", "inside", "--http-allow", "127.0.0.0/8",
                     "--data-dir", temporary_directory(), "--log-level", "error"])
    checks.wait_for(lambda: len(client.status().workers) == 2, 10)
    job_id = client.submit(PB.JobSpec(http={"url": server.url}, prefer="worker=node1", max_attempts=1)).job_id
    checks.wait_for(lambda: client.get(job_id).state in rpc.TERMINAL, 10)
    job = client.get(job_id)
    c.equal("the job moves to a worker that allows the address", (job.state, job.worker_id, job.attempt),
            (rpc.COMPLETED, "inside", 2))
    code, _, err = cluster.cli("worker", "--node", cluster.addresses, "--http-allow", "intranet", "--data-dir",
                               temporary_directory())
    c.check("an invalid list stops the worker", code == 2 and "http_allow" in err, (code, err))
    cluster.stop()


def test_ids(c):
    """A job keeps its id through a restore, and no other job has it."""
    server = serve()
    server.scripts["/old"] = [202]
    flags = ("--worker.http_allow", "127.0.0.1", "--worker.lease", "1s", "--worker.heartbeat_interval", "200ms",
             "--worker.lost_after", "1s")
    cluster = Cluster(1, flags=flags)
    node = cluster.nodes[0]

    def send(path, queue="", **fields):
        count = len([r for r in server.requests if r["path"] == path])
        job_id = node.client.submit(PB.JobSpec(http={"url": server.url + path, **fields}, queue=queue)).job_id
        checks.wait_for(lambda: len([r for r in server.requests if r["path"] == path]) > count, 15)
        return job_id

    def ids(path):
        return {r["headers"]["webhook-id"] for r in server.requests if r["path"] == path}

    old = send("/old", "polling", poll_ms=100)
    cluster.cli("queue", "pause", "polling")
    checks.wait_for(lambda: node.client.get(old).state == rpc.PENDING, 10)
    backup = pathlib.Path(temporary_directory(), "backup")
    c.require("a backup is created", cluster.cli("backup", "create", backup)[0] == 0)
    send("/new")
    node.lose_host()
    cluster = Cluster(1, flags=flags, start=False)
    node = cluster.nodes[0]
    code, _, err = processes.run([BIN, "restore", backup, "--data-dir", node.data_dir, "--node-id", "1",
                                  "--peer-address", node.peer_address])
    c.require("it is restored", code == 0, err)
    server.scripts["/old"] = [200]
    node.start()
    cluster.await_ready(30)
    cluster.must("cluster", "resume")
    cluster.cli("queue", "resume", "polling")
    c.check("the old job continues", checks.poll_for(lambda: node.client.get(old).state == rpc.COMPLETED, 30))
    send("/new")
    c.check("with the same id, which is not its job id", len(ids("/old")) == 1 and old not in ids("/old"), ids("/old"))
    c.equal("the ids of new jobs name different clusters", len({x.rsplit("_", 1)[1] for x in ids("/new")}), 2)
    cluster.stop()


def test_lease(c):
    server = serve()
    server.scripts["/"] = [hang, 200]
    cluster = Cluster(1, flags=("--worker.http_allow", "127.0.0.1", "--worker.lease", "1s",
                                "--worker.heartbeat_interval", "200ms"))
    node = cluster.nodes[0]
    job_id = node.client.submit(PB.JobSpec(http={"url": server.url + "/"})).job_id
    checks.wait_for(lambda: server.requests, 5)
    node.freeze()
    c.check("a worker that is cut off aborts its request", checks.poll_for(lambda: server.closed, 5))
    node.thaw()
    c.check("and the job runs again", checks.poll_for(lambda: node.client.get(job_id).state == rpc.COMPLETED, 15))
    cluster.stop()


def check_slots(c, flags, separate):
    """Submits more HTTP jobs than the worker can run, and then more commands."""
    def counts():
        worker = w.client.status().workers[0]
        return len(server.requests), worker.running, worker.http_running

    server, release = serve(), threading.Event()
    server.scripts["/"] = [lambda h: release.wait(60 * checks.patience()) and h.send(200)]
    w = Fixture(1, flags=(*flags, "--worker.http_allow", "127.0.0.1"))
    worker = checks.wait_for(lambda: w.client.status().workers, 10)[0]
    slots, http_slots = worker.slots, max(worker.slots, 100) if separate else 0
    c.equal(f"{flags}: the worker has {http_slots} HTTP slots", worker.http_slots, http_slots)
    requests = [w.submit(PB.JobSpec(http={"url": server.url + "/"})) for _ in range((http_slots or slots) + 1)]
    commands = [w.submit(rpc.shell("exec sleep 600")) for _ in range(slots + 1)]
    expected = (http_slots or slots, slots + http_slots, http_slots)
    checks.wait_for(lambda: counts() == expected, 20)
    c.equal("all slots are filled", counts(), expected)
    for job_id, count in ((requests[-1], http_slots or slots), (commands[-1], slots)):
        why = w.cluster.cli("why", job_id)[1]
        c.check("why counts the slots of the job's kind", f"All slots are in use ({count} slots" in why, why)
    listed = w.cli("worker", "list").split()
    c.check("the list shows the slots", f"{slots}/{slots}" + f",http:{http_slots}/{http_slots}" * separate in listed,
            listed)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{w.node.address}/metrics",
                                                                           timeout=30) as response:
        metrics = response.read().decode().splitlines()
    c.equal("so do the metrics", [line.split()[1] for line in metrics if line.startswith("chronos_worker_")
                                  and "_slots{" in line], [str(slots), "0", str(http_slots), "0"])
    release.set()
    c.equal("each request is sent once, and none waits for the commands",
            ({(job.state, job.attempt) for job in map(w.wait, requests)}, len(server.requests)),
            ({(rpc.COMPLETED, 1)}, len(requests)))
    c.equal("free HTTP slots admit no command", w.client.get(commands[-1]).state, rpc.PENDING)
    w.node.lose_host()


def test_slots(c):
    check_slots(c, (), separate=FEATURE_LEVEL >= 10)
    check_slots(c, ("--worker.slots", "3"), separate=False)


if __name__ == "__main__":
    checks.run(*checks.bind(HttpJobs(), test_request, test_statuses, test_one_request, test_trace_context,
                            test_dependents, test_webhook_id,
                            test_waiting, test_limits, test_tls, test_tls_sessions, test_bad_input, test_schedules,
                            test_helper),
               test_slots, test_guard, test_ids, test_lease)
