#!/usr/bin/env tools/python
"""The Go worker in examples/tasks/go builds from the generated gRPC code, runs tasks, and leaves on SIGTERM.

It is built with Debian's Go packages, and runs against a real node that requires a token.
"""
import json
import os
import pathlib
import shutil
import subprocess

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import ROOT, Cluster, silent_address, temporary_directory

GOPATH = pathlib.Path("/usr/share/gocode")
# The second path exists from version 1.4 on. With version 1.3, gRPC cannot decode the generated messages.
LIBRARIES = ("google.golang.org/grpc", "github.com/golang/protobuf/proto/wrappers.go")


def build(c):
    if not all(map(shutil.which, ("go", "protoc-gen-go", "protoc-gen-go-grpc"))) or \
            not all((GOPATH / "src" / name).exists() for name in LIBRARIES):
        raise checks.Skip("the Go packages of packages.txt are not installed")
    directory = temporary_directory()
    source = shutil.copytree(ROOT / "examples/tasks/go", f"{directory}/src/example.com/chronosworker")
    script = './generate.sh "$0" && go build -o worker && gofmt -d worker.go'
    done = subprocess.run(["sh", "-c", script, ROOT / "proto"], cwd=source, capture_output=True, text=True, check=False,
                          env=dict(os.environ, GO111MODULE="off", GOPATH=f"{directory}:{GOPATH}"))
    c.require("the worker builds and is formatted", done.returncode == 0 and not done.stdout, done.stdout + done.stderr)
    return f"{source}/worker"


def test_worker(c):
    program = build(c)
    cluster = Cluster(1, workers=False, flags=("--worker.heartbeat_interval", "250ms"))
    node = cluster.nodes[0]
    cluster.token = cluster.cli("auth", "enable")[1].strip()
    node.forget_client()
    token = cluster.cli("token", "create", "go", "--role", "worker", env={"CHRONOS_TOKEN": cluster.token})[1].strip()
    worker = processes.start([program], env={"CHRONOS_ADDRESS": f"{silent_address()},{node.address}",
                                             "CHRONOS_TOKEN": token})

    def submit(value):
        return node.client.submit(rpc.job_pb.JobSpec(task={"name": "add", "input": json.dumps(value)})).job_id

    ids = [submit({"a": i, "b": 1}) for i in range(30)] + [submit("text")]
    checks.wait_for(lambda: worker.poll() is not None or not node.client.list(states=[rpc.PENDING, rpc.RUNNING]), 30)
    c.equal("it returns the sums", [node.client.get(i).result for i in ids[:-1]], [str(i + 1) for i in range(30)])
    failed = node.client.get(ids[-1])
    c.check("it reports an error", failed.state == rpc.FAILED and "unmarshal" in failed.failure_message, failed)
    worker.terminate()
    checks.wait_for(lambda: worker.poll() is not None, 10)
    c.equal("it exits with 0 on SIGTERM", worker.returncode, 0)
    c.check("it has left the cluster", checks.poll_for(lambda: not node.status(local=False).workers, 10))


if __name__ == "__main__":
    checks.run(test_worker)
