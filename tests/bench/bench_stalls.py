#!/usr/bin/env tools/python
"""Measures how long the most expensive requests of each API method block the event loop.

Usage: bench_stalls.py CHRONOS [--only REGEX] [--runs N] [--all]

The script starts three nodes with loop_probe.c preloaded, and sends each request to the leader
over gRPC and over HTTP. It prints the longest loop iteration of the leader and of the followers in
milliseconds of thread CPU time. Each figure is the lowest of N runs. Without --all, only the worst
request of each method and those above the target are printed.

Generated requests fill one field at a time to the size limit. Handwritten requests are valid, and
make the handler, the state machine or the response as expensive as the limits allow.
"""
import argparse
import copy
import http.client
import itertools
import json
import mmap
import os
import pathlib
import re
import subprocess
import sys
import time

import grpc
from google.protobuf import json_format, symbol_database

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster

TARGET_MS = 20
FILL_BYTES = 4_000_000
FILL_VALUES = 500_000  # close to the most that a request may contain
NOOP = {"noop": {}}
# One job has at most 1 MiB, 10,000 arguments and 1,000 variables.
HEAVY = {"command": {"argv": ["true"] + ["a" * 80] * 9999},
         "env": {f"V{i * 7919 % 1000}": "x" * 100 for i in range(999)}}
SPARSE = {"cron": [f"{i} * * * * *" for i in range(16)], "time_zone": "Europe/Berlin",
          "exclude": [f"* {i} * * *" for i in range(15)] + ["* 15-23 2-31 * *"]}
YEARLY = {"cron": ["@yearly"], "job": NOOP}
# The generated requests start from these, so that they pass the first checks of a handler.
VALID = {"SubmitJob": {"spec": NOOP},
         "CreateSchedule": {"spec": {"name": "generated", **YEARLY}},
         "UpdateSchedule": {"spec": {"name": "small", **YEARLY}},
         "PreviewSchedule": {"spec": {"name": "small", **YEARLY}},
         "TriggerSchedule": {"name": "small"},
         "SetQueue": {"name": "generated", "settings": {}},
         "CreateToken": {"name": "generated", "role": "ROLE_VIEWER"}}
PAYLOADS = {field.name for field in rpc.job_pb.JobSpec.DESCRIPTOR.oneofs_by_name["payload"].fields}
LAST = ("TransferLeader", "OpenCluster")  # they change how later requests are served
MODULES = (rpc.service_pb, rpc.schedules_pb, rpc.queues_pb, rpc.notify_pb, rpc.cluster_pb,
           rpc.access_pb, rpc.join_pb, rpc.worker_pb, rpc.secret_pb, rpc.cron_pb, rpc.calendar_pb)
METHODS = {m.name: m for module in MODULES
           for service in module.DESCRIPTOR.services_by_name.values() for m in service.methods}


class Bench:
    def __init__(self):
        # A stall must not cause an election here: it is measured instead.
        self.cluster = Cluster(3, start=False, workers=False,
                               flags=["--cluster.raft.election_timeout", "3s"])
        library = f"{self.cluster.directory}/loop_probe.so"
        subprocess.run(["gcc", "-O2", "-shared", "-fPIC", "-o", library,
                        pathlib.Path(__file__).with_name("loop_probe.c")], check=True)
        self.probes = {}
        for n in self.cluster.nodes:
            with open(f"{n.data_dir}.probe", "w+b") as f:
                f.truncate(16)
                self.probes[n] = mmap.mmap(f.fileno(), 8)
            os.environ.update(LD_PRELOAD=library, LOOP_PROBE_FILE=f.name)
            n.start()
            del os.environ["LD_PRELOAD"]
        assert self.cluster.wait_ready(30)
        self.leader = self.cluster.leader()
        assert checks.poll_for(lambda: self.leader.status().feature_level >= 3, 30)
        self.token = ""
        self.token = self.cluster.token = self.call("CloseCluster", {})["token"]
        for n in self.cluster.nodes:
            n.forget_client()

    def post(self, name, body, token):
        """Returns the status and the body. A stream is read until it is idle."""
        connection = http.client.HTTPConnection(self.leader.address, timeout=60)
        headers = {"Content-Type": "application/json"}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        try:
            if METHODS[name].server_streaming:
                query = "&".join(f"{k}={json.dumps(v)}" for k, v in json.loads(body).items())
                connection.request("GET", f"/v1/{name}?{query}", headers=headers)
                connection.sock.settimeout(2)
            else:
                connection.request("POST", f"/v1/{name}", body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        except TimeoutError:
            return 200, b""
        except http.client.IncompleteRead:
            return "truncated", b""
        finally:
            connection.close()

    def call(self, name, fields):
        status, body = self.post(name, json.dumps(fields), self.token)
        assert status == 200, (name, body)
        return json.loads(body)

    def send_grpc(self, name, data, token, compression=None):
        method = METHODS[name]
        stub = self.leader.client.channel.unary_stream(
            f"/{method.containing_service.full_name}/{name}")
        try:
            for _ in stub(data, timeout=2 if method.server_streaming else 60,
                          compression=compression,
                          metadata=[("authorization", f"Bearer {token}")] if token else []):
                pass
            return "OK"
        except grpc.RpcError as e:
            return e.code().name

    def measure(self, send):
        """Returns the status, and the longest iteration of the leader and of the followers."""
        for probe in self.probes.values():
            probe[:] = bytes(8)
        status = send()
        index = self.leader.status(timeout=60).applied_index
        for n in self.cluster.nodes:
            assert checks.poll_for(lambda n=n: n.status(timeout=60).applied_index >= index, 60)
        ms = {n: int.from_bytes(p[:], sys.byteorder) / 1e6 for n, p in self.probes.items()}
        return status, ms.pop(self.leader), max(ms.values())

    def run(self, name, request, token, runs):
        """Yields a row for each transport. A request is a dict, or a function that returns a new
        dict for each run; bytes are sent only over gRPC, and a string only over HTTP."""
        method = METHODS[name]
        transports = {bytes: ("gRPC", "gzip"), str: ("HTTP",)}.get(type(request), ("gRPC", "HTTP"))
        for transport in transports:
            results, data = [], None
            for _ in range(runs):
                if data is None or callable(request):
                    data = request() if callable(request) else request
                    if isinstance(data, dict) and transport == "HTTP":
                        data = json.dumps(data, separators=(",", ":"))
                    elif isinstance(data, dict):
                        message = symbol_database.Default().GetSymbol(method.input_type.full_name)()
                        data = json_format.ParseDict(data, message).SerializeToString()
                compression = grpc.Compression.Gzip if transport == "gzip" else None
                if transport != "HTTP":
                    results.append(self.measure(
                        lambda: self.send_grpc(name, data, token, compression)))
                elif not method.server_streaming or len(data) < 1000:
                    results.append(self.measure(lambda: self.post(name, data, token)[0]))
            if results:
                yield (min(r[1] for r in results), min(r[2] for r in results), transport,
                       results[0][0])


def fills(message, path=()):
    """Yields the path of each field that can be made large, with a function for its value."""
    for f in message.fields:
        here = (*path, f.name)
        if f.message_type and f.message_type.GetOptions().map_entry:
            yield here, lambda: {f"k{i * 7919 % 200_000}": "" for i in range(200_000)}
        elif f.label == f.LABEL_REPEATED:
            value = {f.TYPE_STRING: "a", f.TYPE_MESSAGE: {}}.get(f.type, 1)
            value = f.enum_type.values[1].name if f.enum_type else value
            yield here, lambda v=value: [v] * min(FILL_VALUES, FILL_BYTES // (len(str(v)) + 3))
        elif f.type in (f.TYPE_STRING, f.TYPE_BYTES):
            yield here, lambda: "a" * FILL_BYTES
        elif f.message_type:
            yield from fills(f.message_type, here)


def generated(name):
    yield "unknown fields", lambda: b"\xf8\x7f\x00" * FILL_VALUES
    yield "empty objects", lambda: '{"jobs":[' + ",".join(["{}"] * (FILL_BYTES // 3)) + "]}"
    for path, value in fills(METHODS[name].input_type):
        def make(path=path, value=value):
            request = at = copy.deepcopy(VALID.get(name, {}))
            for key in path[:-1]:
                at = at.setdefault(key, {})
            if name in VALID and PAYLOADS.intersection(path[1:3]):
                (request["spec"].get("job") or request["spec"]).pop("noop", None)
            at[path[-1]] = value()
            return request
        yield ".".join(path), make


def batch(count, **spec):
    return {"jobs": [{"spec": spec}] * count}


def handwritten(b):
    """Yields a method, a label, a request and, unless it is the admin's, a token."""
    def submit(request):
        return [r["job_id"] for r in b.call("SubmitJobs", request)["results"]]

    def cancelled(ids):
        for job in ids:
            b.leader.client.cancel(job)
        return {"job_ids": ids}

    def token(role, **fields):
        return b.call("CreateToken", {"name": f"t{next(serial)}", "role": role, **fields})["token"]

    serial = itertools.count()
    viewer, scoped = token("ROLE_VIEWER"), token("ROLE_SUBMITTER", queues=["default"])
    variables = batch(1000, **NOOP, queue="env", env={f"V{i * 37 % 200}": "x" * 5 for i in range(200)})
    arguments = batch(50, queue="args", command={"argv": ["true"] + [""] * 9999})
    labels = batch(1000, **NOOP, queue="labels", labels={f"k{i}": "v" * 100 for i in range(32)})
    small, heavy = submit(batch(1000, **NOOP)), submit(batch(3, **HEAVY))
    yield "SubmitJob", "largest job", {"spec": HEAVY}
    yield "SubmitJobs", "1,000 small jobs", batch(1000, **NOOP)
    yield "SubmitJobs", "1,000 x 200 variables", variables
    yield "SubmitJobs", "the same without a token", variables, ""
    yield "SubmitJobs", "50 x 10,000 arguments", arguments
    yield "SubmitJobs", "1,000 x 32 labels", labels
    yield "SubmitJobs", "3 largest jobs", batch(3, **HEAVY)
    yield "SubmitJobs", "1,000 x 1,000 bytes of require", batch(
        1000, **NOOP, require=",".join(["a"] * 500), prefer=",".join(["a"] * 500))
    yield "SubmitJobs", "1,000 x 100 dependencies", batch(1000, **NOOP, after=small[:100])
    yield ("SubmitJobs", "the same with a scoped token",
           batch(1000, **NOOP, after=small[100:200]), scoped)
    yield "SubmitJobs", "1,000 x 100 places", {"jobs": [
        {"spec": {**NOOP, "after": [f"#{k}" for k in range(max(0, i - 100), i)]}}
        for i in range(1000)]}
    yield "SubmitJobs", "1,000 dependencies on a large finished job", batch(
        1000, **NOOP, after=cancelled(submit(batch(1, **HEAVY)))["job_ids"])
    yield "SubmitJobs", "dependencies on 100 large finished jobs", batch(1, **NOOP, after=[
        cancelled(submit(batch(1, **HEAVY)))["job_ids"][0] for _ in range(100)])
    yield "RetryJobs", "largest job 1,000 times", {
        "job_ids": cancelled(submit(batch(1, **HEAVY)))["job_ids"] * 1000}
    yield "GetJob", "largest job", {"job_id": heavy[0]}
    yield "CancelJob", "largest job", {"job_id": heavy[1]}
    yield "CancelJob", "1,000 dependents", lambda: {"job_id": submit({"jobs": [
        {"spec": {**NOOP, "after": ["#0"][:i]}} for i in range(1000)]})[0]}
    yield "RetryJobs", "1,000 x 200 variables", lambda: cancelled(submit(variables))
    yield "RetryJobs", "the same by a submitter", lambda: cancelled(submit(variables)), token(
        "ROLE_SUBMITTER")
    yield "RetryJobs", "scoped token, largest job 1,000 times", {"job_ids": heavy[2:] * 1000}, scoped
    for queue, jobs in (("env", variables), ("args", arguments), ("labels", labels)):
        submit(jobs)
        yield "ListJobs", f"full page of {queue}", {"page_size": 1000, "queue": queue}
        yield "ListJobs", f"viewer, full page of {queue}", {"page_size": 1000, "queue": queue}, viewer
    yield "CancelJobs", "full page of labels", lambda: submit(labels) and {"queue": "labels"}
    for _ in range(22):
        submit(batch(3, **HEAVY))
    yield "ListJobs", "input search in largest jobs", {"input_matches": "a" * 81}
    yield "ListJobs", "search in largest jobs", {"command_contains": "a" * 81}
    for _ in range(65):
        submit(batch(1000, **NOOP))
    yield "WatchJobs", "65,000 events", {"from_start": True}
    yield "WatchJobs", "the same with a scoped token", {"from_start": True}, scoped
    yield "ListLogEntries", "1,000 entries", {"limit": 1000}
    yield "ListAudit", "1,000 entries", {"page_size": 1000}

    def create(**spec):
        name = f"s{next(serial)}"
        b.call("CreateSchedule", {"spec": {"name": name, **spec}, "paused": True})
        return name

    now_ms = int(time.time()) * 1000
    large = {"name": create(**SPARSE, job=HEAVY), **SPARSE, "job": HEAVY}
    often = create(cron=["* * * * * *"], job={**NOOP, "env": {"A": "x" * 8000}})
    past = {"from_ms": now_ms - 1_000_000, "until_ms": now_ms, "ignore_overlap": True}
    yield "CreateSchedule", "largest", lambda: {"spec": {**large, "name": f"s{next(serial)}"}}
    yield "UpdateSchedule", "largest", {"spec": large}
    yield "GetSchedule", "largest", {"name": large["name"]}
    yield "TriggerSchedule", "largest", {"name": large["name"], "env": {"V1": "y"},
                                         "ignore_overlap": True}
    yield "PreviewSchedule", "1,000 ticks", {"spec": SPARSE, "count": 1000}
    excluded = {**SPARSE, "exclude": [f"{i}-59/16 * * * *" for i in range(15)] + ["* * 2-31 * *"]}
    yield "PreviewSchedule", "nearly all ticks excluded", {"spec": excluded, "count": 1000}
    yield "PreviewSchedule", "a year of excluded seconds", {"spec": {
        "cron": ["* * * * * *"], "exclude": ["* * * 1-11 *"], "time_zone": "Europe/Berlin"},
        "from_ms": 1893456000000}
    yield "BackfillSchedule", "1,000 ticks", {"name": often, **past}
    yield "BackfillSchedule", "long search", {"name": large["name"], **past, "from_ms": 1,
                                              "dry_run": True}
    yield "BackfillSchedule", "nearly all ticks excluded", {
        "name": create(**excluded, job=NOOP), **past, "from_ms": 1, "dry_run": True}
    b.call("BackfillSchedule", {"name": often, **past})
    yield "ListTicks", "1,000 ticks", {"name": often, "page_size": 1000}
    yield "Explain", "largest schedule", {"schedule": large["name"]}
    yield "DeleteSchedule", "1,000 open runs", lambda: {"cancel_open_runs": True, "name": [
        name := create(cron=["* * * * * *"], job=NOOP),
        b.call("BackfillSchedule", {"name": name, **past})][0]}
    names = [f"{i:064}" for i in range(100)]
    steps = [{"name": name, "after": names[:i], "job": {**NOOP, "env": {"A": "x" * 6000}}} for i,
             name in enumerate(names)]
    flow = create(cron=["@manual"], steps=steps)
    trigger = {"name": flow, "env": {"P": "x" * 32_000}, "ignore_overlap": True}

    def run(*methods):
        request = {"id": b.call("TriggerSchedule", trigger)["outcome"]["run_id"]}
        for method in methods:
            b.call(method, request)
        return request

    yield "UpdateSchedule", "largest workflow", {"spec": {"name": flow, "cron": ["@manual"], "steps": steps}}
    yield "TriggerSchedule", "largest workflow", trigger
    yield "GetRun", "largest", run()
    yield "ListRuns", "largest", {"page_size": 1000}
    yield "CancelRun", "largest", run
    yield "RerunWorkflow", "largest", lambda: {**run("CancelRun"), "ignore_overlap": True}
    for _ in range(8):
        create(**SPARSE, job=HEAVY)
    yield "ListSchedules", "largest", {"page_size": 1000, "with_recent": True}
    yield "ListSchedules", "search in largest", {"labels": {"a": "b"}}
    submit({"jobs": [{"spec": {**NOOP, "queue": f"q{i}"}} for i in range(1000)]})
    yield "ListQueues", "1,000 queues", {"page_size": 1000}
    yield "Session", "hello with 500,000 attempts", rpc.worker_pb.WorkerMessage(hello={
        "worker_id": "w", "slots": 1, "running": [{}] * FILL_VALUES}).SerializeToString(), \
        token("ROLE_WORKER")
    yield "CreateBackup", "whole state", {}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("chronos")
    parser.add_argument("--only", default="", help='regex for "METHOD: LABEL"')
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--all", action="store_true", help="print every request")
    args = parser.parse_args()
    b = Bench()
    b.call("CreateSchedule", VALID["UpdateSchedule"])
    rows = {name: [] for name in METHODS}

    def run(name, label, request, token=b.token):
        for row in b.run(name, request, token, args.runs):
            rows[name].append((*row, label))

    for name, label, *rest in handwritten(b):
        if re.search(args.only, f"{name}: {label}"):
            run(name, label, *rest)
    for name in sorted((name for name, m in METHODS.items() if not m.client_streaming),
                       key=lambda name: name in LAST):
        for label, make in generated(name):
            if re.search(args.only, f"{name}: generated {label}"):
                run(name, f"generated {label}", make())
    print(f"{'method':<22}{'leader':>7}{'follower':>9}  via   {'status':<20}request")
    for name, found in rows.items():
        found.sort(key=lambda row: -max(row[:2]))
        for i, (leader, follower, transport, status, label) in enumerate(found):
            if args.all or i == 0 or max(leader, follower) > TARGET_MS:
                print(f"{name:<22}{leader:7.1f}{follower:9.1f}  {transport}  {status:<20}{label}")
    b.cluster.stop()


if __name__ == "__main__":
    main()
