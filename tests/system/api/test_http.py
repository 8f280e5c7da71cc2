#!/usr/bin/env tools/python
"""The HTTP API as people use it: with curl, and with the client of Python's library.

Goal: jobs, schedules, errors and events over HTTP/1.1 and HTTP/2 do what they do over gRPC; who reads
events and comes again, to another node, misses none and gets none twice while the leader is killed;
tokens go as far as their role. Method: real nodes; what a client was told is compared with itself.
"""
import contextlib
import gzip
import http.client
import json
import threading

from tests.system.lib import checks, processes
from tests.system.lib.cluster import Cluster

# After this an answer is missing, not late: nothing here is about speed.
HANGS_S = 60
DONE = ("JOB_STATE_COMPLETED", "JOB_STATE_FAILED", "JOB_STATE_CANCELLED")


def curl(node, path, *args, fails=False, stdin=None):
    """What curl prints, as JSON; without --fail, errors are answers."""
    status, out, err = processes.run(["curl", "--silent", "--show-error", "--max-time", str(HANGS_S),
                                      *args, f"http://{node.address}{path}"], seconds=HANGS_S + 5,
                                     stdin=stdin)
    if status != 0:
        raise checks.Abort(f"curl {path}: {status} {err}")
    answer = json.loads(out) if out.strip() else {}
    if not fails and "detail" in answer:
        raise checks.Abort(f"{path}: {answer}")
    return answer


def ask(node, method, path, body=None, headers=()):
    """(status, headers, body)"""
    h = http.client.HTTPConnection("127.0.0.1", node.port, timeout=HANGS_S)
    h.request(method, path, json.dumps(body) if body is not None else None,
              {"Content-Type": "application/json", **dict(headers)})
    r = h.getresponse()
    data = r.read()
    h.close()
    return r.status, r.headers, json.loads(data) if "json" in r.headers.get("Content-Type", "") else {}


def test_jobs(c, world):
    node = world.nodes[0]
    job = '{"spec": {"shell": "echo hello; exit 3"}}'
    key = ("-H", "Idempotency-Key: once", "--json", job)
    first, second = (curl(node, "/v1/jobs", *key) for _ in range(2))
    c.equal("the same key is the same job", (second["job_id"], second["existing"]),
            (first["job_id"], True))
    ended = curl(node, "/v1/jobs?wait=30s", "--http2-prior-knowledge", "--json", job)["job"]
    c.equal("waited for, over HTTP/2", (ended["state"], ended["exit_code"], ended["output_text"]),
            ("JOB_STATE_FAILED", 3, "hello\n"))
    big = json.dumps({"spec": {"noop": {}, "env": {f"A{i}": "x" * 1000 for i in range(500)}}})
    answer = curl(node, "/v1/jobs", "-H", "Expect: 100-continue", "-H", "Transfer-Encoding: chunked",
                  "--json", "@-", stdin=big.encode())
    c.check("half a megabyte in pieces, when told to go on", answer["job_id"], answer)
    status, out, err = processes.run(["curl", "-sS", f"http://{node.address}/v1/jobs/{ended['id']}/logs"])
    c.equal("its output, as it is", (status, out, err), (0, "hello\n", ""))
    seen, token = [], ""
    while True:
        page = curl(node, f"/v1/jobs?page_size=2&page_token={token}")
        seen += [j["id"] for j in page["jobs"]]
        token = page["next_page_token"]
        if not token:
            break
    c.equal("three jobs on pages of two", (len(seen), len(set(seen))), (3, 3))


def test_schedules(c, world):
    node = world.nodes[1]
    spec = {"name": "nightly", "cron": ["0 3 * * *"], "job": {"shell": "true"}}
    status, headers, made = ask(node, "POST", "/v1/schedules", {"spec": spec})
    c.require("a schedule", status == 200, made)
    tag = headers["ETag"]
    spec["cron"] = ["0 4 * * *"]
    status, headers, _ = ask(node, "PUT", "/v1/schedules/nightly", {"spec": spec}, [("If-Match", tag)])
    c.check("is changed by who knows it", status == 200 and headers["ETag"] != tag, (status, tag))
    status, _, problem = ask(node, "PUT", "/v1/schedules/nightly", {"spec": spec}, [("If-Match", tag)])
    c.equal("and not by who knows an older one", (status, problem["code"]), (412, "ABORTED"))

    def etag():
        return ask(node, "GET", "/v1/schedules/nightly")[1]["ETag"]

    def status_with(known):
        return ask(node, "GET", "/v1/schedules/nightly", None, [("If-None-Match", f'"other", W/{known}')])[0]
    c.check("an unchanged response is not sent again", checks.poll_for(lambda: status_with(etag()) == 304, 10))
    tag = etag()
    ask(node, "POST", "/v1/schedules/nightly/trigger")
    c.equal("a run changes the ETag", status_with(tag), 200)
    c.equal("but does not conflict with an update",
            ask(node, "PUT", "/v1/schedules/nightly", {"spec": spec}, [("If-Match", tag)])[0], 200)


def test_batches(c, world):
    node = world.nodes[0]
    batch = {"jobs": [{"spec": {"noop": {}}}, {"spec": {"noop": {}, "after": ["#0"]}},
                      {"spec": {"noop": {}}, "idempotency_key": "own"}]}
    first, again, other = (ask(node, "POST", "/v1/jobs/batch", batch, [("Idempotency-Key", key)])[2]["results"]
                           for key in ("a", "a", "b"))
    c.equal("a repeated batch returns the same jobs", [(r["job_id"], r["existing"]) for r in again],
            [(r["job_id"], True) for r in first])
    c.equal("another key creates new jobs, except for a job with its own key",
            [(r["code"], r["existing"]) for r in other], [(0, False), (0, False), (0, True)])
    missing = "j3999"
    c.equal("retrying a missing job", ask(node, "POST", f"/v1/jobs/{missing}/retry")[0], 404)
    done = curl(node, f"/v1/jobs/{first[0]['job_id']}?wait=30s")["job"]["id"]
    c.equal("retrying a completed job", ask(node, "POST", f"/v1/jobs/{done}/retry")[0], 409)
    status, _, answer = ask(node, "POST", "/v1/jobs/retry", {"job_ids": [missing]})
    c.equal("a list of retries has one result for each job", (status, answer["results"][0]["code"]), (200, 5))


def test_head(c, world):
    node = world.nodes[0]
    job = ask(node, "POST", "/v1/jobs", {"spec": {"shell": "true", "delay_ms": 600000}})[2]["job_id"]
    with contextlib.closing(http.client.HTTPConnection(node.address, timeout=10)) as h:
        for path, want in (("/v1/jobs/events", 200), (f"/v1/jobs/{job}/logs?follow", 200), ("/v1/cluster/backup", 200),
                           ("/v1/health/events", 200), ("/v1/jobs/j3999/logs", 404), ("/healthz", 200)):
            h.request("HEAD", path)
            r = h.getresponse()
            c.equal(f"HEAD {path} on one connection", (r.status, r.read()), (want, b""))
            code, out, _ = processes.run(["curl", "-sI", "--http2-prior-knowledge", f"http://{node.address}{path}"])
            c.equal("and over HTTP/2", (code, out.split()[:2]), (0, ["HTTP/2", str(want)]))


def test_compression(c, world):
    with contextlib.closing(http.client.HTTPConnection(world.nodes[0].address, timeout=HANGS_S)) as h:
        for path, text in (("/v1/jobs?page_size=1", b'"jobs"'), ("/v1/jobs", b'"jobs"'), ("/metrics", b"# HELP"),
                           ("/openapi.json", b'"paths"')):
            for accepted, encoding in (("gzip", "gzip"), ("*", "gzip"), ("*, gzip;q=0", None), ("br", None)):
                h.request("GET", path, headers={"Accept-Encoding": accepted})
                r = h.getresponse()
                body = gzip.decompress(r.read()) if r.headers["Content-Encoding"] else r.read()
                c.equal(f"{path} with Accept-Encoding: {accepted}",
                        (r.headers["Content-Encoding"], r.headers["Vary"], text in body),
                        (encoding, "accept-encoding", True))


def test_errors(c, world):
    node = world.nodes[2]
    status, headers, problem = ask(node, "POST", "/v1/jobs", {"spec": {"shell": "a", "cpu_milli": -1}})
    c.equal("an error names its field", (status, headers["Content-Type"], problem["field"]),
            (400, "application/problem+json", "spec.cpu_milli"))
    status, _, problem = ask(node, "POST", "/v1/jobs", {"spec": {"shell": "a", "name": "x" * 300}})
    c.equal("also when the method finds it", (status, problem["field"]), (400, "spec.name"))
    problem = curl(node, "/v1/jobs", "-d", "{}", fails=True)
    c.check("curl -d is told what is missing", "--json" in problem["detail"], problem)


class Listener(threading.Thread):
    """Reads events from whichever node answers, and comes again as browsers do."""

    def __init__(self, world):
        super().__init__(daemon=True)
        self.world, self.last, self.events, self.begun = world, "", [], 0
        self.over = False

    def listen(self, node):
        h = http.client.HTTPConnection("127.0.0.1", node.port, timeout=HANGS_S)
        h.request("GET", "/v1/jobs/events", headers={"Last-Event-ID": self.last})
        r = h.getresponse()
        if r.status != 200:
            return
        fields = {}
        for line in r:
            name, _, value = line.decode().rstrip("\n").partition(": ")
            if name:
                fields[name] = value
                continue
            self.last = fields.get("id", self.last)
            self.events += json.loads(fields.get("data", "{}")).get("events", [])
            self.begun += bool(self.last)
            fields = {}

    def run(self):
        while not self.over:
            for node in self.world.nodes:
                try:
                    self.listen(node)
                except (OSError, http.client.HTTPException):
                    pass


def test_events(c, world):
    leader = world.leader()
    world.nodes.sort(key=lambda n: n is not leader)  # the listener begins with it
    listener = Listener(world)
    listener.start()
    c.require("it listens", checks.poll_for(lambda: listener.begun, 10))
    jobs = []

    def submit(node):
        status, _, answer = ask(node, "POST", "/v1/jobs", {"spec": {"noop": {}}},
                                [("Idempotency-Key", f"event-{len(jobs)}")])
        if status == 200:
            jobs.append(answer["job_id"])
        return status == 200
    for _ in range(10):
        submit(leader)
    leader.kill()
    others = world.live()
    for i in range(10):
        c.require("others take jobs", checks.poll_for(lambda i=i: submit(others[i % 2]), 20))

    def ended():
        return {e["job_id"] for e in list(listener.events) if e["to"] in DONE} >= set(jobs)
    c.check("the end of every job was told", checks.poll_for(ended, 30), (len(jobs), listener.last))
    listener.over = True
    told = [(e["index"], e["job_id"], e["to"]) for e in listener.events]
    c.equal("nothing twice", len(told), len(set(told)))
    begun = [e["job_id"] for e in listener.events if e["from"] == "JOB_STATE_UNSPECIFIED"]
    c.equal("and nothing was missed", sorted(begun), sorted(jobs))


def test_rights(c, world):
    node = world.live()[0]
    status, _, answer = ask(node, "POST", "/v1/cluster/close", {})
    c.require("the cluster is closed", status == 200, answer)
    admin = [("Authorization", f"Bearer {answer['token']}")]
    tokens = {}
    for role in ("viewer", "submitter"):
        _, _, made = ask(node, "POST", "/v1/tokens", {"name": role, "role": f"ROLE_{role.upper()}"}, admin)
        tokens[role] = [("Authorization", f"Bearer {made['token']}")]
    job = {"spec": {"noop": {}}}
    status, headers, _ = ask(node, "GET", "/v1/jobs")
    c.equal("nobody looks without a token", (status, headers["WWW-Authenticate"]),
            (401, 'Bearer realm="chronos"'))
    c.equal("a viewer looks", ask(node, "GET", "/v1/jobs", None, tokens["viewer"])[0], 200)
    c.equal("and no more", ask(node, "POST", "/v1/jobs", job, tokens["viewer"])[0], 403)
    c.equal("a submitter submits", ask(node, "POST", "/v1/jobs", job, tokens["submitter"])[0], 200)
    c.equal("the description needs one, too", ask(node, "GET", "/openapi.json")[0], 401)
    secret = tokens["submitter"][0][1].split()[1]
    status, headers, _ = ask(node, "POST", "/v1/login", {"token": secret})
    cookie = headers["Set-Cookie"] or ""
    c.check("a browser logs in", status == 200 and "HttpOnly" in cookie and "SameSite=Strict" in cookie,
            (status, cookie))
    shown = [("Cookie", "a=b; " + cookie.split(";")[0])]
    c.equal("its cookie is good for looking", ask(node, "GET", "/v1/jobs", None, shown)[0], 200)
    c.equal("and for doing, from our own pages", ask(
        node, "POST", "/v1/jobs", job, shown + [("Sec-Fetch-Site", "same-origin")])[0], 200)
    c.equal("but from no others", ask(
        node, "POST", "/v1/jobs", job, shown + [("Sec-Fetch-Site", "same-site")])[0], 403)
    c.equal("nor from nowhere", ask(node, "POST", "/v1/jobs", job, shown)[0], 401)


def test_dashboard_encoding(c, world):
    def fetch(encoding):
        with contextlib.closing(http.client.HTTPConnection(world.nodes[0].address, timeout=HANGS_S)) as h:
            h.request("GET", "/pages/app.js", headers={"Accept-Encoding": encoding})
            r = h.getresponse()
            return r.status, r.headers, r.read()
    status, packed, body = fetch("br, GZIP;q=0.5")
    if status == 404:
        c.skip("the encoding of the dashboard", "this build does not include the dashboard")
        return
    c.equal("a client that accepts gzip gets it", (packed["Content-Encoding"], packed["Vary"]),
            ("gzip", "accept-encoding"))
    for encoding in ("identity", "", "gzip;q=0.0, br;q=1", "gzipped"):
        _, headers, plain = fetch(encoding)
        c.check(f"Accept-Encoding: {encoding} gets the plain file, with its own ETag",
                plain == gzip.decompress(body) and "Content-Encoding" not in headers and
                headers["ETag"] != packed["ETag"], headers)


def main():
    world = Cluster()
    checks.run(*checks.bind(world, test_jobs, test_schedules, test_batches, test_head, test_compression, test_errors,
                            test_dashboard_encoding, test_events, test_rights),
               on_failure=world.print_logs)


if __name__ == "__main__":
    main()
