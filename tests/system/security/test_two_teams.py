#!/usr/bin/env tools/python
"""Two teams share a cluster, and neither can read or change anything of the other, also from its hosts.

Method: two nodes issue certificates, and each team has a real worker that joined with a scoped token. The teams use
the same names and keys, apart from a prefix where a name is unique in the cluster. With each of its credentials, each
team calls every method of the schemas on the other's objects, and then tries the worker protocols. The last parts
renew, limit and revoke certificates.
"""
import base64
import concurrent.futures
import hashlib
import itertools
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import threading
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tools/generate"))

import grpc  # noqa: E402
from google.protobuf import json_format, symbol_database  # noqa: E402

from tests.system.lib import checks, processes, rpc  # noqa: E402
from tests.system.lib.cluster import BIN, FEATURE_LEVEL, Cluster  # noqa: E402
from tests.system.lib.ghost import Ghost  # noqa: E402
from schema import Method, Schema  # noqa: E402

METHODS = {m.name: m for m in Schema().methods if m.package == "chronos.v1"}
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=host")
DENIED = ("PERMISSION_DENIED", "NOT_FOUND", "UNAUTHENTICATED")


def call(client: rpc.Client, name: str, /, **fields: Any) -> tuple[str, Any]:
    """Returns the status, and the response as a dictionary or the error message. A stream yields its first message."""
    m = METHODS[name]
    request, response = (symbol_database.Default().GetSymbol(x.full_name) for x in (m.input, m.output))
    try:
        answer = client.call(m.service.name, name, json_format.ParseDict(fields, request()), response, 20,
                             "unary_stream" if m.server_streaming else "unary_unary")
        answer = next(answer) if m.server_streaming else answer
        # Unlike JSON, the text format shows the contents of bytes fields.
        return "OK", json_format.MessageToDict(answer, preserving_proto_field_name=True) | {"text": str(answer)}
    except grpc.RpcError as e:
        return rpc.code_of(e), e.details()


def must(client: rpc.Client, name: str, /, **fields: Any) -> Any:
    code, answer = call(client, name, **fields)
    if code != "OK":
        raise checks.Abort(f"{name}: {code} {answer}")
    return answer


def register(client: rpc.Client, worker_id: str, **options: Any) -> str:
    """Opens a session and leaves it. Returns its status."""
    ghost = Ghost(client, worker_id, **options)
    try:
        ghost.until("welcome")
        return "OK"
    except grpc.RpcError as e:
        return rpc.code_of(e)
    finally:
        ghost.leave()


class World:
    def __init__(self) -> None:
        self.cluster = Cluster(2, ["--worker.heartbeat_interval", "500ms", "--worker.lease", "3s"], start=False,
                               workers=False)
        self.dir = pathlib.Path(self.cluster.directory)
        self.ca = self.dir / "credentials/ca.crt"
        self.cluster.must("credentials", str(self.ca.parent))
        self.cluster.token = (self.ca.parent / "admin-token").read_text().strip()
        self.cluster.flags += ["--tls.ca_dir", str(self.ca.parent), "--security.admin_token_file",
                               str(self.ca.parent / "admin-token")]
        os.environ["CHRONOS_TLS_CA"] = str(self.ca)
        for node in self.cluster.nodes:
            node.start()
        self.admin = self.client(self.cluster.token)
        if not checks.poll_for(lambda: call(self.admin, "ListHosts")[0] == "OK", 30, 0.1):
            raise checks.Abort(f"the cluster did not reach feature level {FEATURE_LEVEL}")
        self.teams = [Team(self, name) for name in ("billing", "search")]

    def client(self, token: str = "", pki: str = "", node: int = 1) -> rpc.Client:
        """Returns a client with the token, the certificate in the directory `pki`, or both."""
        client = rpc.Client(self.cluster.node(node).address, token=token)
        own = [(self.dir / pki / f"machine.{end}").read_bytes() for end in ("key", "crt")] if pki else []
        client.channel = grpc.secure_channel(client.address, grpc.ssl_channel_credentials(self.ca.read_bytes(), *own),
                                             (("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)))
        return client

    def join_token(self, *options: str) -> str:
        return self.cluster.must("cluster", "join-token", "--for", "worker", *options).strip()

    def fails(self, *args: str) -> str:
        code, _, err = self.cluster.cli(*args, env={"CHRONOS_TOKEN": self.cluster.token})
        return err if code != 0 else ""

    def openssl(self, pki: str, *options: str) -> str:
        """Creates a key in a new directory, and returns its signing request or, with -x509, its certificate."""
        (self.dir / pki).mkdir()
        return subprocess.run(["openssl", "req", *NEW_KEY, "-keyout", self.dir / pki / "machine.key", *options],
                              check=True, capture_output=True, text=True).stdout

    def renew(self, client: rpc.Client, pki: str) -> str:
        code, answer = call(client, "RenewCertificate", certificate_request=self.openssl(pki))
        if code == "OK":
            (self.dir / pki / "machine.crt").write_text(answer["certificate"])
        return code

    def hosts(self) -> dict[str, tuple[list[str], bool]]:
        """Returns the scope of each host, and whether it is revoked."""
        return {h["worker_id"]: (h.get("queues", []), "revoked_at_ms" in h)
                for h in must(self.admin, "ListHosts")["hosts"]}

    def worker(self, worker_id: str) -> dict[str, Any]:
        return next((x for x in must(self.admin, "GetClusterStatus").get("workers", []) if x["id"] == worker_id), {})

    def queues_of_poll(self, client: rpc.Client, *queues: str) -> list[str]:
        """Registers a polling worker for a task without jobs, and returns the queues that it was granted."""
        request = {"tasks": ["unused"], "queues": list(queues), "no_wait": True}
        cursor = must(client, "PollTasks", **request)["cursor"]
        worker_id = must(client, "PollTasks", cursor=cursor, **request)["worker_id"]
        checks.wait_for(lambda: self.worker(worker_id), 30, 0.05)
        return self.worker(worker_id)["queues"]

    def enrol(self, worker_id: str, *queues: str) -> tuple[str, Any]:
        """Joins a host without starting it. Its certificate is in the directory `worker_id`."""
        secret = hashlib.sha256(repr((worker_id, queues)).encode()).digest()
        must(self.admin, "CreateJoinToken", secret_sha256=base64.b64encode(hashlib.sha256(secret).digest()).decode(),
             kind="MACHINE_WORKER", ttl_ms=600000, uses=1, queues=list(queues))
        shutil.rmtree(self.dir / worker_id, ignore_errors=True)
        code, answer = call(self.client(), "Join", secret=base64.b64encode(secret).decode(), kind="MACHINE_WORKER",
                            worker_id=worker_id, certificate_request=self.openssl(worker_id))
        if code == "OK":
            (self.dir / worker_id / "machine.crt").write_text(answer["certificate"])
        return code, answer

    def wait(self, job_id: str, state: str) -> None:
        if not checks.poll_for(lambda: self.admin.get(job_id).state == getattr(rpc, state), 30, 0.05):
            raise checks.Abort(f"{job_id} is not {state}: {self.admin.get(job_id)}")


class Team:
    """Every text that only this team may read contains `self.private`."""

    def __init__(self, w: World, name: str) -> None:
        self.name, self.queue, self.host, self.private = name, f"{name}.main", f"{name}-1", f"private-{name}"
        self.operator_token, self.worker_token = (
            must(w.admin, "CreateToken", name=f"{name}-{role}", role=f"ROLE_{role}", queues=[f"{name}.*"],
                 rights=["EXTRA_RIGHT_SHELL"])["token"] for role in ("OPERATOR", "WORKER"))
        self.operator, self.application = w.client(self.operator_token), w.client(self.worker_token)
        self.join_token = w.join_token("--queue", f"{name}.*")
        self.process = w.cluster.start_worker(self.host, "--join", self.join_token, "--slots", "4")
        must(self.operator, "SetSecret", name=f"{name}-db", value=f"{self.private}-value", queues=[f"{name}.*"])
        must(self.operator, "SetCalendar", name=f"{name}.days", weekdays=["sun"], sharing="CALENDAR_SHARING_PRIVATE")
        must(self.operator, "CreateSchedule", spec=self.schedule() | {"name": f"{name}-old"})
        must(self.operator, "DeleteSchedule", name=f"{name}-old")
        must(self.operator, "CreateSchedule", spec=self.schedule())
        must(self.operator, "TriggerSchedule", name=f"{name}-nightly", idempotency_key="key")
        self.failed = must(self.operator, "ListJobs")["jobs"][0]["id"]
        self.running = must(self.operator, "SubmitJob", idempotency_key="key", spec=self.job(
            shell=f"echo {self.private}; sleep 600", unique={"key": "key"}, secrets={"DB": f"{name}-db"}))["job_id"]
        self.task = must(self.operator, "SubmitJob", spec=self.job(task={"name": "add"}))["job_id"]
        w.wait(self.failed, "FAILED")
        w.wait(self.running, "RUNNING")
        self.certificate = w.client(pki=f"{self.host}/pki", node=2)

    def job(self, **fields: Any) -> dict[str, Any]:
        return {"name": "report", "queue": self.queue, "labels": {"app": "shop", "note": self.private}} | fields

    def schedule(self) -> dict[str, Any]:
        return {"name": f"{self.name}-nightly", "cron": ["0 0 29 2 *"], "skip_days": [f"{self.name}.days"],
                "steps": [{"name": "report", "job": self.job(shell=f"echo {self.private}; false")}]}

    def requests(self, m: Method) -> list[dict[str, Any]]:
        """Returns requests for the method that name the objects of this team."""
        if m.tags["scope"] == ["cluster"]:
            return [{}]
        names = {"CalendarService": f"{self.name}.days", "QueueService": self.queue,
                 "ScheduleService": f"{self.name}-nightly", "SecretService": f"{self.name}-db"}
        common = {"name": names.get(m.service.name, "app"), "id": self.failed, "new_name": "renamed",
                  "queue": self.queue, "queues": [self.queue], "value": "replaced", "weekdays": ["mon"],
                  "spec": self.schedule() if m.service.name == "ScheduleService" else self.job(noop={}),
                  "jobs": [{"spec": self.job(noop={})}], "request": {"queue": self.queue}, "tasks": ["add"],
                  "host": {"worker_id": self.host, "incarnation": 1}, "change": "CRON_CHANGE_DELETE",
                  "cursor": f"{self.host}:1:0:1:0", "from_start": True}
        if m.name in ("RestoreSchedule", "PurgeSchedule"):
            common |= {"name": f"{self.name}-old", "id": 0}
        known = {f.name for f in m.input.fields}
        requests = [{k: v for k, v in (common | {"job_id": job, "job_ids": [job]}).items() if k in known}
                    for job in (self.failed, self.running)]
        if m.tags["scope"] == ["list"] and "read" in m.tags and not m.server_streaming:
            return [requests[0], {}]
        return requests if requests[0] != requests[1] else requests[:1]

    def state(self) -> list[Any]:
        queue = must(self.operator, "GetQueue", name=self.queue)["queue"]
        return [[(j["id"], j["state"], j.get("cancel_requested"), j.get("dismissed"))
                 for j in must(self.operator, "ListJobs")["jobs"]],
                [(s["spec"], s["version"], s.get("paused")) for s in must(self.operator, "ListSchedules")["schedules"]],
                must(self.operator, "ListSecrets")["secrets"], queue.get("settings"), queue.get("paused"),
                must(self.operator, "GetCalendar", name=f"{self.name}.days")["calendar"]]


def test_every_method(c: checks.Checks, w: World) -> None:
    for team, other in w.teams, w.teams[::-1]:
        before, leaks, admitted, shown = other.state(), [], [], set()
        for m in METHODS.values():
            if m.client_streaming or m.tags["role"] == ["anyone"]:
                continue
            for request in other.requests(m):
                if "read" in m.tags and other.private in str(call(other.operator, m.name, **request)):
                    shown.add(m.name)
                for client in team.operator, team.application, team.certificate:
                    code, answer = call(client, m.name, **request)
                    if other.private in str(answer):
                        leaks.append((m.name, answer))
                    # These methods filter their results, or have an error for each item.
                    if code not in DENIED and m.tags["scope"][0] not in ("none", "list", "submits"):
                        admitted.append((m.name, code, answer))
        c.equal(f"{team.name} reads nothing of {other.name}", leaks, [])
        c.equal("each request for another team's object is denied", admitted, [])
        c.equal("and nothing has changed", other.state(), before)
        c.equal("the same requests show the objects to their owner",
                {"GetJob", "GetJobLogs", "GetSchedule", "ListJobs", "ListSchedules", "ListRevisions"} - shown, set())


def test_worker_protocols(c: checks.Checks, w: World) -> None:
    c.equal("the only client stream is the session", [m.name for m in METHODS.values() if m.client_streaming],
            ["Session"])
    for team, other in w.teams, w.teams[::-1]:
        job = w.admin.get(other.running)
        report = {"attempt": {"job_id": job.id, "attempt": job.attempt, "fencing_token": job.fencing_token},
                  "outcome": "ATTEMPT_OUTCOME_COMPLETED"}
        c.equal("a token cannot poll the other's queue",
                call(team.application, "PollTasks", tasks=["add"], queues=[other.queue])[0], "PERMISSION_DENIED")
        c.equal("and a certificate does not get it", w.queues_of_poll(team.certificate, other.queue), ["(none)"])
        for client in team.application, team.certificate:
            cursor = must(client, "PollTasks", tasks=["add"])["cursor"]
            c.check("nor report the other's job",
                    must(client, "ReportTasks", cursor=cursor, reports=[report])["results"][0].get("stale"))
            c.equal("nor use the id of the other's host",
                    call(client, "PollTasks", tasks=["add"], cursor=f"{other.host}:1:0:1:0")[0], "INVALID_ARGUMENT")
            c.check("a session cannot either", register(client, other.host) != "OK")
        polled: dict[str, Any] = {}
        while "assignments" not in polled:
            polled = must(team.certificate, "PollTasks", tasks=["add"], slots=2, cursor=polled.get("cursor", ""))
        c.equal("a certificate receives only its team's task",
                [a["attempt"]["job_id"] for a in polled["assignments"]], [team.task])
        ghost = Ghost(team.application, f"{team.name}-ghost")
        ghost.until("welcome")
        ghost.send(reports=json_format.ParseDict({"reports": [report]}, rpc.worker_pb.WorkerReports()))
        c.check("a session cannot report the other's job", ghost.until("report_ack").results[0].stale)
        ghost.leave()
        c.equal("a certificate speaks for no other id, even after a heartbeat",
                register(team.certificate, "any", first=rpc.worker_pb.WorkerMessage(heartbeat={})), "PERMISSION_DENIED")
        c.equal("it cannot be combined with the other's token",
                call(w.client(other.worker_token, f"{team.host}/pki"), "PollTasks", tasks=["add"])[0],
                "PERMISSION_DENIED")
        token = w.join_token("--queue", f"{team.name}.*")
        c.check("a join token cannot take the other's id", "outside the scope of the join token" in w.fails(
            "worker", "--join", token, "--id", other.host, "--data-dir", str(w.dir / f"{team.name}-2")))


def test_lost_worker(c: checks.Checks, w: World) -> None:
    billing, search = w.teams
    c.require("a worker is lost", checks.poll_for(lambda: w.worker("search-ghost")["state"] == "lost", 30, 0.1))
    c.equal("another team cannot take its id", register(billing.application, "search-ghost"), "PERMISSION_DENIED")
    c.equal("its own team can, from a new directory", register(search.application, "search-ghost"), "OK")
    c.check("a worker without a certificate is not revoked in vain",
            "revoke its token" in w.fails("worker", "revoke", "search-ghost"))
    c.check("nor is a misspelled one", "no such host" in w.fails("worker", "revoke", "serach-1"))


def test_placement(c: checks.Checks, w: World) -> None:
    billing, search = w.teams
    pinned = must(search.operator, "SubmitJob", spec=search.job(noop={}, host=billing.host))
    c.check("a job for the other's host gets a warning", "does not take the queue" in str(pinned), pinned)
    spec = billing.schedule() | {"name": "billing-other", "skip_days": ["search.days"]}
    c.equal("a private calendar cannot be used", call(billing.operator, "CreateSchedule", spec=spec)[0],
            "PERMISSION_DENIED")
    for options, code in ((), "PERMISSION_DENIED"), (("--sharing", "shared"), "OK"):
        w.cluster.must("calendar", "set", "search.days", "-", *options, stdin=b"sun\n")
        c.equal(f"after calendar set {options}", call(billing.operator, "CreateSchedule", spec=spec)[0], code)


def test_earlier_certificate(c: checks.Checks, w: World) -> None:
    """The certificate has the names that release 0.5.0 gives it, and the cluster has no record of it."""
    (w.dir / "old/machine.crt").write_text(w.openssl(
        "old", "-x509", "-CA", str(w.ca), "-CAkey", str(w.ca.with_suffix(".key")), "-addext",
        "basicConstraints=CA:FALSE", "-addext", "subjectAltName=URI:chronos:worker:old"))
    old = w.client(pki="old")
    job = must(w.admin, "SubmitJob", spec={"queue": "other", "noop": {}, "max_attempts": 1})["job_id"]
    ghost = Ghost(old, "old", directory=7)
    ghost.until_assigned(job)
    c.equal("it works without a scope", w.hosts()["old"], ([], False))
    w.cluster.must("worker", "limit", "old", "--queue", "legacy.*")
    c.check("a limit ends its session", ghost.has_ended())
    ghost = Ghost(old, "old", directory=7)
    ghost.until("welcome")
    c.equal("and applies to the next", w.worker("old")["queues"], ["legacy.*"])
    c.check("which does not receive an earlier assignment of another queue",
            next(m for m in ghost.stream if m.HasField("assign") or m.HasField("report_ack")).HasField("report_ack"))
    w.wait(job, "PENDING")
    host = {"worker_id": "old", "incarnation": ghost.incarnation}
    must(old, "CheckCronHost", host=host)
    must(old, "ChangeCronEntry", host=host, change="CRON_CHANGE_PUT", entry={
        "name": "old-entry", "cron": ["0 0 29 2 *"], "job": {"shell": "true"},
        "labels": {"crontab.file": "/etc/crontab", "crontab.entry": "1-1"}})
    c.equal("its crontab entries go to a queue of its scope",
            must(w.admin, "GetSchedule", name="old-entry")["schedule"]["spec"]["job"]["queue"], "legacy.cron")
    c.check("and cannot leave it",
            "outside the scope" in w.fails("schedule", "update", "old-entry", "--queue", "search.main"))
    narrow = w.client(must(w.admin, "CreateToken", name="narrow", role="ROLE_WORKER", queues=["legacy.a"])["token"],
                      "old")
    c.equal("it cannot run a schedule of another scope",
            call(narrow, "ChangeCronEntry", host=host, change="CRON_CHANGE_RUN", name="old-entry")[0], "NOT_FOUND")
    w.cluster.must("worker", "revoke", "old")
    c.check("a revocation ends its session", ghost.has_ended())
    c.equal("for ever", (register(old, "old"), w.renew(old, "old-renewed")), ("PERMISSION_DENIED",) * 2)


def test_revocation(c: checks.Checks, w: World) -> None:
    billing, search = w.teams
    c.equal("a host renews its certificate", w.renew(billing.certificate, "renewed"), "OK")
    renewed = [w.client(pki="renewed", node=node) for node in (1, 2)]

    def polls(queue: str) -> list[str]:
        return [call(client, "PollTasks", tasks=["add"], queues=[queue])[0] for client in renewed]

    c.equal("which has the same scope on every node",
            [w.queues_of_poll(client, billing.queue, search.queue) for client in renewed], [[billing.queue]] * 2)
    cursor = must(renewed[0], "PollTasks", tasks=["late"])["cursor"]
    cursor = must(renewed[0], "PollTasks", tasks=["late"], cursor=cursor, no_wait=True)["cursor"]
    task = must(billing.operator, "SubmitJob",
                spec=billing.job(task={"name": "late"}, queue="billing.other", max_attempts=1))["job_id"]
    w.wait(task, "RUNNING")
    w.cluster.must("worker", "limit", billing.host, "--queue", billing.queue)
    w.admin.get(task)  # Node 1 has then applied the limit, and does not interrupt the poll.
    c.equal("a task that was assigned before a limit is not delivered after it",
            must(renewed[0], "PollTasks", tasks=["late"], cursor=cursor, no_wait=True).get("assignments"), None)
    w.wait(task, "PENDING")
    c.check("a limited host reconnects", checks.poll_for(
        lambda: w.worker(billing.host)["queues"] == [billing.queue] and w.worker(billing.host).get("is_alive"),
        30, 0.1))
    c.equal("and keeps its job", (w.admin.get(billing.running).state, w.admin.get(billing.running).attempt),
            (rpc.RUNNING, 1))
    c.check("a revocation mentions tokens", "token revoke" in w.cluster.must("worker", "revoke", billing.host))
    c.equal("a revoked host is no longer alive", w.worker(billing.host).get("is_alive"), None)
    why = w.cluster.must("why", billing.running)
    c.check("why expects no result", "host is revoked" in why and "is accepted" not in why, why)
    c.check("the alarm names the revocation", "certificate is revoked" in str(must(w.admin, "GetClusterStatus")))
    c.equal("the listing shows it", {k: v for k, v in w.hosts().items() if k.endswith("-1")},
            {billing.host: ([billing.queue], True), search.host: (["search.*"], False)})
    c.check("so does the command", "search.*" in w.cluster.must("worker", "hosts"))
    c.check("the worker logs the cause", checks.poll_for(
        lambda: "is revoked" in (w.dir / f"{billing.host}.log").read_text(), 30, 0.1))
    c.check("and delays its attempts for longer than after a failure", checks.poll_for(
        lambda: "backoff_ms=1600" in (w.dir / f"{billing.host}.log").read_text(), 30, 0.1))
    c.check("every node rejects it", checks.poll_for(lambda: polls(billing.queue) == ["PERMISSION_DENIED"] * 2, 10))
    c.equal("it cannot renew, even with a token", w.renew(w.client(billing.worker_token, "renewed"), "again"),
            "PERMISSION_DENIED")

    billing.process.send_signal(signal.SIGKILL)
    billing.process.wait()
    (w.dir / billing.host / "pki/machine.crt").unlink()
    c.check("nor repeat its join", "was revoked after it used" in w.fails(
        "worker", "--join", billing.join_token, "--id", billing.host, "--data-dir", str(w.dir / billing.host)))
    w.cluster.start_worker(billing.host, "--join", w.join_token("--queue", "billing.*"))
    w.wait(must(billing.operator, "SubmitJob", spec=billing.job(noop={}, host=billing.host))["job_id"], "COMPLETED")
    c.equal("a new join token admits the host, but not its old certificate", polls(billing.queue),
            ["PERMISSION_DENIED"] * 2)
    for team in w.teams:
        w.admin.cancel(team.running)
        w.wait(team.running, "CANCELLED")


def test_reinstallation(c: checks.Checks, w: World) -> None:
    def run(directory: str, token: str) -> None:
        worker = w.cluster.start_worker("pod", "--join", token, data_dir=str(w.dir / directory))
        w.wait(must(w.admin, "SubmitJob", spec={"queue": "pods", "noop": {}, "host": "pod"})["job_id"], "COMPLETED")
        worker.terminate()
        worker.wait()

    token = w.join_token("--uses", "2")
    run("pod-1", token)
    run("pod-2", token)
    c.equal("a host joins again from a new directory", w.hosts()["pod"], ([], False))
    run("pod-2", w.join_token("--queue", "pods"))
    c.check("a later join token is not ignored silently", "ignoring --join" in (w.dir / "pod.log").read_text())


def test_limit_of_busy_host(c: checks.Checks, w: World) -> None:
    worker = w.cluster.start_worker("busy", "--join", w.join_token(), "--queues", "a.q,b.*", "--slots", "2")
    gate = w.dir / "gate"
    jobs = [must(w.admin, "SubmitJob", spec={
        "queue": queue, "host": "busy", "max_attempts": 1,
        "shell": f"echo start >> {w.dir}/{queue}; until test -e {gate}; do sleep 0.2; done"})["job_id"]
        for queue in ("a.q", "b.q")]
    c.require("a host runs two jobs", checks.poll_for(lambda: len(list(w.dir.glob("[ab].q"))) == 2, 30, 0.1))
    for scope, remaining in (("a.*", "b.x"), "a.q b.x"), (("c",), "(none)"):
        out = w.cluster.must("worker", "limit", "busy", *(f"--queue={queue}" for queue in scope))
        c.require(f"after a limit to {scope}, it logs its remaining queues", checks.poll_for(
            lambda: f'remaining="{remaining}"' in (w.dir / "busy.log").read_text(), 30, 0.1))
        c.check("the command mentions the option", "--queues" in out, out)
    gate.touch()
    for job in jobs:
        w.wait(job, "COMPLETED")
    c.equal("each job ran once, also outside the scope", [w.admin.get(job).attempt for job in jobs], [1, 1])
    worker.terminate()


def test_polling_host(c: checks.Checks, w: World) -> None:
    def submit(queue: str) -> str:
        return must(w.admin, "SubmitJob", spec={"queue": queue, "task": {"name": "t"}, "max_attempts": 1})["job_id"]

    def poll(**fields: Any) -> Any:
        answer = must(clients[0], "PollTasks", **request, **fields)
        request["cursor"] = answer["cursor"]
        return answer

    def until_error(client: rpc.Client, cursor: str) -> str:
        while (result := call(client, "PollTasks", tasks=["idle"], queues=["c.q"], cursor=cursor))[0] == "OK":
            cursor = result[1]["cursor"]
            if done.is_set():
                break
        return result[0]

    def during_polls(*command: str) -> set[str]:
        """Runs the command while each node has open polls, and returns the statuses with which they end."""
        firsts = [must(client, "PollTasks", tasks=["idle"]) for client in clients]
        done.clear()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            ends = [pool.submit(until_error, client, first["cursor"]) for client, first in zip(clients, firsts)]
            try:
                checks.wait_for(lambda: all(w.worker(first["worker_id"]) for first in firsts), 30, 0.05)
                w.cluster.must("worker", *command)
            finally:
                done.set()
        c.equal(f"every node is alive after worker {command[0]}",
                [call(w.client(w.cluster.token, node=node), "ListHosts")[0] for node in (1, 2)], ["OK"] * 2)
        return {end.result() for end in ends}

    w.enrol("app")
    clients, done = [w.client(pki="app", node=node) for node in (1, 2)], threading.Event()
    request: dict[str, Any] = {"tasks": ["t"], "queues": ["a.q", "b.q"], "slots": 4}
    started = submit("b.q")
    while not (assignments := poll().get("assignments")):
        pass
    c.equal("a poll that is open during a limit can be retried",
            during_polls("limit", "app", "--queue", "a.*") - {"OK", "UNAVAILABLE"}, set())
    outside, inside = submit("b.q"), submit("a.q")
    answer = poll(reports=[{"attempt": assignments[0]["attempt"], "outcome": "ATTEMPT_OUTCOME_COMPLETED"}])
    w.wait(started, "COMPLETED")
    while not answer.get("assignments"):
        answer = poll()
    c.equal("a job within the scope is delivered", [a["attempt"]["job_id"] for a in answer["assignments"]], [inside])
    c.equal("the worker keeps the queues within the scope", w.worker(answer["worker_id"])["queues"], ["a.q"])
    c.equal("a later job of another queue was never assigned to it", w.admin.get(outside).attempt, 0)
    c.equal("a revocation ends open polls",
            during_polls("revoke", "app") - {"OK", "UNAVAILABLE", "PERMISSION_DENIED"}, set())
    for job in outside, inside:
        w.admin.cancel(job)


def test_narrower_return(c: checks.Checks, w: World) -> None:
    w.enrol("wiped")
    host = w.client(pki="wiped")
    job = must(w.admin, "SubmitJob", spec={"queue": "wide", "noop": {}, "host": "wiped", "max_attempts": 1})["job_id"]
    Ghost(host, "wiped").until_assigned(job)
    w.cluster.must("worker", "limit", "wiped", "--queue", "a.*")
    c.check("a limited host returns with an empty directory while it has a job",
            checks.poll_for(lambda: register(host, "wiped") == "OK", 30, 0.1))
    w.cluster.must("worker", "revoke", "wiped")
    error = w.enrol("wiped", "a.q")[1]
    c.check("a narrower token for a revoked host names the remedy", "chronos worker forget" in error, error)
    w.cluster.must("worker", "forget", "wiped")
    c.equal("which works", w.enrol("wiped", "a.q")[0], "OK")


def test_join_after_revocation(c: checks.Checks, w: World) -> None:
    def join(secret: str, worker_id: str) -> str:
        code, answer = call(w.client(), "Join", secret=secret, kind="MACHINE_WORKER", worker_id=worker_id,
                            certificate_request=w.openssl(f"key-{next(numbers)}"))
        return code if code == "OK" else answer

    def create(secret: bytes) -> str:
        must(w.admin, "CreateJoinToken", secret_sha256=base64.b64encode(hashlib.sha256(secret).digest()).decode(),
             kind="MACHINE_WORKER", ttl_ms=600000, uses=5, queues=["fleet.*"])
        return base64.b64encode(secret).decode()

    numbers = itertools.count()
    used, older = create(b"u" * 32), create(b"o" * 32)
    c.equal("a host joins", join(used, "fleet-a"), "OK")
    name = "token=" + hashlib.sha256(b"u" * 32).hexdigest()[:8]
    c.equal("the audit trail links the join to its token",
            [(e["method"], e["detail"], e["values"]) for e in must(w.admin, "ListAudit")["entries"]
             if name in e.get("values", [])],
            [("CreateJoinToken", "fleet.*", [name, "uses=5", "ttl_ms=600000"]), ("Join", "fleet.*", [name])])
    w.cluster.must("worker", "revoke", "fleet-a")
    c.check("after its revocation, its token admits no id", "revoked after it used" in join(used, "fleet-b"))
    c.check("an older token does not readmit it", "revoked after the join token" in join(older, "fleet-a"))
    c.equal("but admits other hosts", join(older, "fleet-b"), "OK")
    c.equal("a newer token readmits it", join(create(b"n" * 32), "fleet-a"), "OK")
    c.check("which does not revive the first token", "revoked after it used" in join(used, "fleet-c"))


def test_audit_of_rules(c: checks.Checks, w: World) -> None:
    for options in ("--to", "none", "--when", "failed", "--after", "3"), ("--delete",):
        w.cluster.must("notify", "rule", "--queue", "a.*", *options)
    c.equal("the audit trail has the settings of a notification rule",
            [e["values"] for e in must(w.admin, "ListAudit")["entries"] if e["method"] == "SetNotifyRule"],
            [["queues=a.*", "to=none", "when=broken", "after=3"], ["queues=a.*", "deleted=true"]])


def test_restore(c: checks.Checks, w: World) -> None:
    hosts, node = w.hosts(), w.cluster.nodes[0]
    w.cluster.must("backup", "create", str(w.dir / "backup"))
    for old in w.cluster.nodes:
        old.kill()
    code, _, err = w.cluster.cli("restore", str(w.dir / "backup"), "--data-dir", str(w.dir / "restored"),
                                 "--node-id", "1", "--peer-address", node.peer_address)
    c.require("a restore warns about later revocations", code == 0 and "chronos worker hosts" in err, err)
    with (w.dir / "restored.log").open("wb") as log:
        processes.start([BIN, "server", "--node.data_dir", str(w.dir / "restored"), "--node.listen", node.address,
                         "--node.peer_listen", node.peer_address, "--tls.ca_dir", str(w.ca.parent),
                         "--worker.enabled=false"], stdout=log, stderr=log)
    c.require("a backup is restored with the same CA", checks.poll_for(
        lambda: call(w.admin, "ListHosts")[0] == "OK", 30, 0.1), (w.dir / "restored.log").read_text())
    c.equal("it has the scopes", w.hosts(), hosts)
    c.equal("and the revocations", register(w.client(pki="old"), "old"), "PERMISSION_DENIED")
    w.cluster.must("auth", "disable")
    c.check("a scope needs authentication",
            "authentication is off" in w.fails("cluster", "join-token", "--for", "worker", "--queue", "a"))


if __name__ == "__main__":
    world = World()
    checks.run(*checks.bind(world, test_every_method, test_worker_protocols, test_lost_worker, test_placement,
                            test_earlier_certificate, test_revocation, test_reinstallation, test_limit_of_busy_host,
                            test_polling_host, test_narrower_return, test_join_after_revocation, test_audit_of_rules,
                            test_restore),
               on_failure=world.cluster.print_logs)
