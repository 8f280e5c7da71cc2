#!/usr/bin/env tools/python
"""The pods of packaging/kubernetes, without Kubernetes.

Goal: the manifests form a cluster with TLS and tokens, which recovers when all nodes restart at once
with new addresses under the same names. The procedures in docs/operations/kubernetes.md work.
Method: each pod is a process in a network namespace. Its command, variables, Secret files and probe
paths come from the manifests. The test runs the DNS server, and resolves the Service to all nodes.
"""
import json
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import threading
import time
import urllib.request

import yaml

from tests.system.lib import hosts

hosts.own_namespace()

from tests.system.lib import checks, processes  # noqa: E402
from tests.system.lib.cluster import BIN, ROOT, cli, temporary_directory  # noqa: E402

NAMESPACE = "batch"
ZONE = f"{NAMESPACE}.svc.cluster.local"
OBJECTS = {o["kind"]: o for name in ("nodes", "workers") for o in
           yaml.safe_load_all((ROOT / f"packaging/kubernetes/{name}.yaml").read_text(encoding="utf-8"))}


class Dns:
    """Answers queries for A records from self.records. Other names do not exist.

    While self.dropped is a list, queries get no response and are appended to it.
    """

    def __init__(self, directory):
        self.records = {}
        self.dropped = None
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((hosts.TEST_ADDRESS, 53))
        conf = pathlib.Path(directory, "resolv.conf")
        conf.write_text(f"nameserver {hosts.TEST_ADDRESS}\nsearch {ZONE} svc.cluster.local cluster.local\n"
                        "options ndots:5 timeout:30\n", encoding="utf-8")
        subprocess.run(["mount", "--bind", conf, "/etc/resolv.conf"], check=True)
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            query, sender = self.socket.recvfrom(512)
            at, labels = 12, []
            while query[at]:
                labels.append(query[at + 1:at + 1 + query[at]].decode())
                at += 1 + query[at]
            if (dropped := self.dropped) is not None:
                dropped.append(labels[0])
                continue
            found = self.records.get(".".join(labels))
            answers = found if found and query[at + 1:at + 3] == b"\0\1" else []
            reply = query[:2] + struct.pack(">5H", 0x8580 if found else 0x8583, 1, len(answers), 0, 0)
            reply += query[12:at + 5]
            for address in answers:
                reply += struct.pack(">3HIH", 0xc00c, 1, 1, 0, 4) + socket.inet_aton(address)
            self.socket.sendto(reply, sender)


class Pod:
    def __init__(self, world, kind, name, host):
        self.world, self.name, self.host = world, name, host
        self.spec = OBJECTS[kind]["spec"]["template"]["spec"]
        self.container = self.spec["containers"][0]
        self.root = pathlib.Path(world.directory, name)  # Holds the pod's mounts.
        self.address = f"10.0.0.{host}"
        self.process = None

    def mount_volumes(self):
        shutil.rmtree(self.root / "etc", ignore_errors=True)
        volumes = {v["name"]: v for v in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            path = self.root / mount["mountPath"].lstrip("/")
            path.mkdir(parents=True, exist_ok=True)
            volume = volumes.get(mount["name"], {})
            if secret := volume.get("secret"):
                everything = [{"key": key, "path": key} for key in os.listdir(self.world.secret)]
                for item in secret.get("items", everything):
                    shutil.copy(self.world.secret / item["key"], path / item["path"])
                    (path / item["path"]).chmod(secret["defaultMode"])
            if "configMap" in volume:
                for key, value in self.world.node_ids.items():
                    (path / key).write_text(value, encoding="utf-8")

    def start(self):
        self.mount_volumes()
        fields = {"metadata.name": self.name, "metadata.namespace": NAMESPACE}
        env = {"PATH": f"{self.world.directory}/bin:/usr/sbin:/usr/bin"}

        def expand(text):
            text = re.sub(r"\$\((\w+)\)", lambda m: env.get(m[1], m[0]), text)
            return text.replace("/etc/chronos", f"{self.root}/etc/chronos")

        for v in self.container["env"]:
            env[v["name"]] = expand(v["value"]) if "value" in v else fields[v["valueFrom"]["fieldRef"]["fieldPath"]]
        command = self.container.get("command", ["tini", "--", str(ROOT / "packaging/container/entrypoint.sh")])
        argv = [*command[2:], *map(expand, self.container["args"])]  # The test reaps orphans in place of tini.
        with open(self.root / "log", "ab") as log:
            self.process = processes.start(["nsenter", f"--net=/run/netns/h{self.host}", "--", *argv],
                                           env=env, cwd=self.root / "data", stdout=log, stderr=log)

    def move(self, address):
        for words in (["flush"], ["add", f"{address}/24"]):
            subprocess.run(["ip", "-n", f"h{self.host}", "addr", *words, "dev", "eth0"], check=True)
        self.address = address

    def probe(self, name):
        """Returns True if the probe succeeds. Like the kubelet, it does not verify the certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                             urllib.request.HTTPSHandler(context=context))
        try:
            with opener.open(f"https://{self.address}:7400{self.container[name]['httpGet']['path']}", timeout=2):
                return True
        except OSError:
            return False

    def log(self):
        return (self.root / "log").read_text(encoding="utf-8")


class Pods:
    def __init__(self):
        self.directory = temporary_directory()
        hosts.Hosts(self.directory, 4)
        os.mkdir(f"{self.directory}/bin")
        os.symlink(BIN, f"{self.directory}/bin/chronos")
        self.dns = Dns(self.directory)
        self.secret = pathlib.Path(self.directory, "credentials")
        assert cli("credentials", str(self.secret))[0] == 0
        self.token = self.read("admin-token")
        self.node_ids = {}
        self.nodes = [Pod(self, "StatefulSet", f"chronos-{i}", i + 1) for i in range(3)]
        self.worker = Pod(self, "Deployment", "chronos-worker-5d9c7b6f4-x2k8p", 4)

    def read(self, name):
        return (self.secret / name).read_text(encoding="utf-8").strip()

    def publish(self, *extra):
        service = OBJECTS["StatefulSet"]["spec"]["serviceName"]
        self.dns.records = {f"chronos.{ZONE}": [n.address for n in self.nodes],
                            **{f"{n.name}.{service}.{ZONE}": [*extra, n.address] for n in self.nodes}}

    def cli(self, *args, token=None):
        env = {"CHRONOS_TLS_CA": str(self.secret / "ca.crt"), "HOME": self.directory}
        if token != "":
            env["CHRONOS_TOKEN"] = token or self.token
        return cli(*args, address=f"chronos.{NAMESPACE}.svc:7400", env=env)

    def voters(self):
        code, out, _ = self.cli("status", "-o", "json", "--timeout", "2s")
        return sorted(int(n["id"]) for n in json.loads(out)["nodes"]
                      if n["membership"] == "voter" and n.get("is_alive")) if code == 0 else []

    def is_ready(self, ids=(1, 2, 3)):
        return checks.poll_for(lambda: all(n.probe("readinessProbe") for n in self.nodes) and
                               self.voters() == list(ids), 30, 0.1)

    def runs_job(self):
        code, out, _ = self.cli("job", "submit", "--follow", "--", "echo", "it runs")
        return code == 0 and "it runs" in out

    def stop(self, pods, number):
        for pod in pods:
            pod.process.send_signal(number)
        for pod in pods:
            pod.process.wait(60)

    def restart(self, number, addresses):
        self.stop(self.nodes, number)
        for node, address in zip(self.nodes, addresses):
            node.move(address)
        for node in self.nodes:
            node.start()

    def show_logs(self):
        for pod in (*self.nodes, self.worker):
            print(f"--- {pod.name}\n{pod.log()[-2500:]}")


def test_first_start(c, w):
    w.worker.start()
    w.nodes[0].start()
    c.require("a node is live before any name resolves", checks.poll_for(lambda: w.nodes[0].probe("livenessProbe"), 10))
    c.check("it is not ready without a quorum", not w.nodes[0].probe("readinessProbe"))
    w.publish()
    code, _, err = w.cli("job", "list", "--stale", "--timeout", "1s", token="")
    c.check("it rejects anonymous calls before the tokens are committed", code == 4 and "initializing" in err, err)
    for node in w.nodes[1:]:
        node.start()
    c.require("three voters are ready", w.is_ready())
    c.check("a call without a token is rejected", "UNAUTHENTICATED" in w.cli("job", "list", "-o", "json", token="")[2])
    c.check("the worker token cannot list jobs",
            "PERMISSION_DENIED" in w.cli("job", "list", "-o", "json", token=w.read("worker-token"))[2])
    code, out, err = w.cli("job", "submit", "--follow", "--", "env")
    c.check("a job runs, without the worker's variables",
            code == 0 and "CHRONOS_JOB_ID" in out and "CHRONOS_WORKER_" not in out, out + err)
    c.check("its output is in the pod's log",
            checks.poll_for(lambda: '"message":"CHRONOS_JOB_ID=j' in w.worker.log(), 10))
    c.check("the worker is named after its pod", w.worker.name in w.cli("worker", "list")[1])
    c.equal("the worker has neither the CA key nor the admin token",
            sorted(os.listdir(w.worker.root / "etc/chronos/credentials")), ["ca.crt", "worker-token"])
    c.check("the volumes hold neither", checks.poll_for(lambda: not [
        p for n in w.nodes for p in (n.root / "data").rglob("*") if p.name == "ca.key" or "admin-token" in p.name], 5))
    code, _, err = cli("status", cwd=w.nodes[1].root / "data", env={"HOME": w.directory})
    c.check("a command in a node's pod needs no options", code == 0, err)


def test_restart_with_exchanged_addresses(c, w):
    """Each pod gets another's address, and DNS returns the old ones at first."""
    starts, release = f"{w.directory}/starts", f"{w.directory}/release"
    job = w.cli("job", "submit", "--", "sh", "-c",
                f"echo started >>{starts}; until [ -e {release} ]; do sleep 0.1; done")[1].strip()
    c.require("a job is running", checks.poll_for(lambda: os.path.exists(starts), 10))
    w.restart(signal.SIGKILL, ["10.0.0.2", "10.0.0.3", "10.0.0.1"])
    c.check("with stale names, the nodes reach the wrong peers",
            checks.poll_for(lambda: any("peer link rejected" in n.log() for n in w.nodes), 10))
    w.publish()
    begun = time.monotonic()
    c.require("the cluster recovers when the names are updated", w.is_ready())
    print(f"#       ready {time.monotonic() - begun:.1f} s after the update")
    pathlib.Path(release).touch()
    c.check("the job completes", checks.poll_for(lambda: job in w.cli("job", "list", "--state", "completed")[1], 20))
    c.equal("it ran once", pathlib.Path(starts).read_text(encoding="utf-8"), "started\n")


def test_restart_with_new_addresses(c, w):
    """The names disappear, and return with additional addresses at which nothing listens."""
    new_token = w.cli("token", "create", "alice", "--role", "admin")[1].strip()
    c.equal("the first admin token can be revoked", w.cli("token", "revoke", "admin")[0], 0)
    w.token = new_token
    w.dns.records = {}
    w.stop(w.nodes, signal.SIGTERM)
    for node in w.nodes:  # This is the effect of fsGroup with a driver that ignores fsGroupChangePolicy.
        subprocess.run(["chmod", "-R", "g+rwX", node.root / "data"], check=True)
    w.restart(signal.SIGTERM, ["10.0.0.64", "10.0.0.128", "10.0.0.192"])
    c.require("the nodes are live", checks.poll_for(lambda: all(n.probe("livenessProbe") for n in w.nodes), 10))
    unused = ["10.0.0.65", "10.0.0.129", "10.0.0.193"]  # The resolver sorts the nearest address first.
    for address in unused:
        subprocess.run(["ip", "-n", f"h{w.worker.host}", "addr", "add", f"{address}/24", "dev", "eth0"], check=True)
    w.publish(*unused)
    c.require("the cluster recovers", w.is_ready())
    w.publish()
    c.check("the worker reconnects and runs a job", w.runs_job())
    c.check("the revoked token stays revoked",
            "UNAUTHENTICATED" in w.cli("job", "list", "-o", "json", token=w.read("admin-token"))[2])


def test_lost_queries(c, w):
    """The C library repeats a query only after 30 s here. Nothing may wait for that."""
    w.dns.dropped = []
    code, _, err = cli("status", "--timeout", "1s", address="unanswered:7400", seconds=25)
    c.check("a command keeps its timeout", code == 4 and "unanswered" in w.dns.dropped, (code, err))
    w.restart(signal.SIGTERM, [n.address for n in w.nodes])
    c.require("lookups are repeated", checks.poll_for(
        lambda: all(w.dns.dropped.count(n.name) > 12 for n in w.nodes), 20), w.dns.dropped)
    w.dns.dropped = None
    c.require("the cluster recovers when DNS responds again", w.is_ready())


def test_dns_outage(c, w):
    """Running processes use the addresses that they know, and a restarted node uses those of its incoming links."""
    def check_job(name, node):
        code, _, err = processes.run(["nsenter", f"--net=/run/netns/h{node.host}", BIN, "job", "submit", "--follow",
                                      "true"], seconds=60, cwd=node.root / "data", env={"HOME": w.directory})
        c.check(name, code == 0, err)

    w.restart(signal.SIGTERM, [n.address for n in w.nodes])  # After lost queries, a node may have resolved no name.
    c.require("each node has resolved its peers", w.is_ready() and checks.poll_for(
        lambda: all(n.log().rpartition(" serving node=")[2].count("peer link up") >= 2 for n in w.nodes), 30))
    c.require("the worker is connected", w.runs_job())
    node = w.nodes[int(re.findall(r"joined a node.* node_id=(\d)", w.worker.log())[-1]) - 1]
    links = node.log().count("peer link up")
    w.dns.dropped = []
    w.stop([node], signal.SIGKILL)
    node.start()
    c.require("the worker's node restarts without DNS, and reaches both peers", checks.poll_for(
        lambda: node.log().count("peer link up") >= links + 2 and node.probe("readinessProbe"), 30, 0.1))
    c.check("it reports the failure", "the DNS server does not respond" in node.log())
    check_job("a command in its pod runs a job", node)
    w.dns.records, w.dns.dropped = {}, None
    for node in w.nodes:
        check_job(f"so does one in {node.name} if no name exists", node)
    w.publish()


def test_remembered_address_gets_no_plain_token(c, w):
    """The address may have passed to another server, and without TLS the client cannot tell."""
    for env in {}, {"CHRONOS_TOKEN": w.token}:
        w.dns.records[f"plain.{ZONE}"] = [hosts.TEST_ADDRESS]
        with socket.create_server((hosts.TEST_ADDRESS, 0)) as server:
            server.settimeout(30)
            client = processes.start([BIN, "job", "list", "-a", f"plain:{server.getsockname()[1]}", "--timeout", "60s"],
                                     env={"HOME": w.directory, **env}, stderr=subprocess.DEVNULL)
            with server.accept()[0]:
                w.dns.dropped = []
            # Each lookup sends two queries. The third lookup starts only if the client is still waiting.
            c.require("the client tries again", checks.poll_for(
                lambda: select.select([server], [], [], 0)[0] or w.dns.dropped.count("plain") > 4, 30))
            c.equal(f"whether it reconnects {'with' if env else 'without'} a token",
                    bool(select.select([server], [], [], 0)[0]), not env)
            client.kill()
            client.wait()
        w.dns.dropped = None


def test_lost_volume(c, w):
    node = w.nodes[1]
    w.stop([node], signal.SIGKILL)
    shutil.rmtree(node.root / "data")
    node.start()
    c.check("a node that lost its volume is rejected", checks.poll_for(lambda: node.process.poll() == 78, 20))
    code, _, err = w.cli("cluster", "remove", "2")
    c.require("it can be removed", code == 0, err)
    w.node_ids["chronos-1"] = "4"
    shutil.rmtree(node.root / "data")
    node.start()
    c.require("the pod joins as node 4", w.is_ready([1, 3, 4]))


def test_new_ca(c, w):
    for name in ("ca.crt", "ca.key"):
        (w.secret / name).unlink()
    cli("credentials", str(w.secret))
    w.stop([w.worker], signal.SIGTERM)
    w.restart(signal.SIGTERM, ["10.0.0.21", "10.0.0.22", "10.0.0.23"])
    w.worker.start()
    w.publish()
    c.require("the cluster recovers with a new CA and new addresses", w.is_ready([1, 3, 4]))
    c.check("a job runs", w.runs_job())


if __name__ == "__main__":
    world = Pods()
    checks.run(*checks.bind(world, test_first_start, test_restart_with_exchanged_addresses,
                            test_restart_with_new_addresses, test_lost_queries, test_dns_outage,
                            test_remembered_address_gets_no_plain_token, test_lost_volume, test_new_ca),
               on_failure=world.show_logs)
