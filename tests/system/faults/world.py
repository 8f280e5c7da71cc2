"""A cluster with the default settings, the faults that can be injected into it, and the views that must name them.

A disk hangs if its file system is frozen, and is slow if a preloaded library delays its syncs. Each node, and each set
of workers, has its own group id, by which iptables recognizes its connections. concurrent_cases.py provides the
namespaces.
"""
import contextlib
import functools
import http.client
import json
import os
import pathlib
import re
import subprocess
import sys
import time

from tests.system.faults.ledger import Ledger
from tests.system.health.generated_views import Prometheus
from tests.system.lib import checks, mounts, processes
from tests.system.lib.cluster import BIN, ROOT, Cluster, cli

READY = "READY"
LIMIT_S = 30  # The manual promises this time. It consists of timers, so it does not grow with the load.
FAR = 8  # the group of the workers whose path can be impaired; the group of a node is its id
GROUP_BASE = 61000
LARGE_BYTES = 1400


def iptables(*arguments):
    subprocess.run(["iptables", "--wait", *map(str, arguments)], check=True)


class World:
    def __init__(self, c):
        self.c, self.stack, self.disks, self.fault_at = c, contextlib.ExitStack(), {}, 0
        self.cluster = self.nodes = self.directory = self.ledger = self.leader = self.healthy = None
        self.worker_program, self.worker_sdks = BIN, ROOT / "sdk"

    def sibling(self):
        """Returns another World, which is closed with this one."""
        return self.stack.enter_context(contextlib.closing(World(self.c)))

    def close(self):
        if self.cluster and (self.c.failed or sys.exc_info()[0]):
            for path in sorted(self.directory.glob("*.log")):
                print(f"--- {path.name}", *path.read_text(errors="replace").splitlines()[-15:], sep="\n    ")
        self.stack.close()

    # ---- setup ----

    def start(self, size=3, freezable=(), leader=1, embedded=False, flags=(), room=0, programs=()):
        """Starts the cluster. The nodes in `freezable` get their own file systems. Jobs are submitted to the leader."""
        self.cluster = Cluster(size, list(flags), start=False, workers=embedded, room=room)
        self.nodes, self.directory = self.cluster.nodes, pathlib.Path(self.cluster.directory)
        self.ledger = Ledger(self)
        for group in *range(1, size + 1), FAR:
            iptables("-A", "OUTPUT", "-m", "owner", "--gid-owner", GROUP_BASE + group, "-j", "CONNMARK", "--or-mark",
                     1 << group)
        for node in self.nodes:
            if node.id in freezable:
                node.data_dir = str(self.new_disk(node.id).path / "data")
            node.program = dict(programs).get(node.id, node.program)
            node.start = functools.partial(self.start_node, node)
        self.cluster.start()
        self.lead(self.cluster.node(leader))
        return self.nodes

    def new_disk(self, name):
        self.disks[name] = self.stack.enter_context(mounts.freezable(1024))
        return self.disks[name]

    def start_node(self, node):
        node.forget_client()
        env = {**os.environ, "LD_PRELOAD": os.environ["SLOW_SYNC_LIBRARY"], "SLOW_SYNC": self.delay_file(node)}
        with open(node.log_path, "ab") as log:
            node.process = processes.start(node.argv(), stdout=log, stderr=log, env=env, group=GROUP_BASE + node.id)

    def lead(self, node):
        checks.wait_for(lambda: self.status(node).get("leader_id") == node.id or
                        self.post(node, "TransferLeader", {"to": node.id})[0] == 200, 20, 0.2)
        self.leader = self.healthy = node

    def enable_authentication(self):
        """The workers inherit their token from the environment."""
        self.cluster.token = self.cluster.must("auth", "enable").strip()
        os.environ["CHRONOS_TOKEN"] = self.cluster.must("token", "create", "workers", "--role", "worker").strip()

    def begin(self):
        """Waits until all cases are set up, and starts the clock. Their setup may have caused an election."""
        print(READY, flush=True)
        sys.stdin.read()
        healthy = self.healthy
        self.lead(self.leader)
        self.healthy = healthy
        self.restart_clock()

    def restart_clock(self):
        self.fault_at = time.time()

    # ---- faults ----

    def delay_file(self, node):
        return f"{self.directory}/delay{node.id}"

    def slow_down(self, nodes, ms):
        for node in nodes:
            pathlib.Path(f"{self.delay_file(node)}.new").write_text(str(ms), encoding="ascii")
            os.rename(f"{self.delay_file(node)}.new", self.delay_file(node))

    def freeze(self, *names):
        for name in names:
            self.disks[name].freeze()
        self.restart_clock()

    def drop(self, group, only_large=False):
        """Drops the packets between a node and its peers, or all those of the FAR workers, in both directions."""
        ports = ["-m", "multiport", "--ports", ",".join(str(n.peer_port) for n in self.nodes)] * (group != FAR)
        iptables("-A", "INPUT", "-p", "tcp", "-m", "connmark", "--mark", f"{1 << group}/{1 << group}", *ports,
                 *["-m", "length", "--length", f"{LARGE_BYTES}:65535"] * only_large, "-j", "DROP")
        self.ledger.padding = "x" * 4 * LARGE_BYTES * only_large
        self.restart_clock()

    def drop_outbound(self, node):
        """Drops the packets of the connections that a node opens to its peers."""
        for peer in set(self.nodes) - {node}:
            iptables("-A", "INPUT", "-p", "tcp", "-m", "connmark", "--mark", f"{1 << node.id}/{1 << node.id}",
                     "--dport", peer.peer_port, "-j", "DROP")
        self.restart_clock()

    def close_peer_port(self, node):
        """Drops the packets to a node's peer port. The node can still send to its peers."""
        iptables("-A", "INPUT", "-p", "tcp", "--dport", node.peer_port, "-j", "DROP")

    def end_faults(self):
        for disk in self.disks.values():
            disk.thaw()
        self.slow_down(self.nodes, 0)
        iptables("-F", "INPUT")

    # ---- views ----

    def request(self, node, method, path, body=None, timeout_s=15):
        """Returns the HTTP status and the body, or 0 and the error."""
        headers = {"Content-Type": "application/json"}
        if self.cluster.token:
            headers["Authorization"] = f"Bearer {self.cluster.token}"
        with contextlib.closing(http.client.HTTPConnection(node.address, timeout=timeout_s)) as connection:
            try:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                return response.status, response.read().decode()
            except OSError as error:
                return 0, str(error)

    def get(self, node, path):
        return self.request(node, "GET", path)

    def post(self, node, method, body, **options):
        return self.request(node, "POST", f"/v1/{method}", json.dumps(body), **options)

    def status(self, node=None):
        code, body = self.post(node or self.healthy, "GetClusterStatus", {"with_verdict": True})
        return json.loads(body) if code == 200 else {}

    def alarms(self):
        """Returns the name and the subject's id of each alarm."""
        return {(x["name"], x["subject"]["id"]) for x in self.status().get("active_alarms", [])}

    def worker(self, name):
        return next((x for x in self.status().get("workers", []) if x["id"] == name), {})

    def command(self, *arguments, node=None):
        code, out, err = cli(*arguments, address=(node or self.healthy).address,
                             env={"CHRONOS_TOKEN": self.cluster.token} if self.cluster.token else {})
        return code, out + err

    def metric(self, node, name):
        return float(re.search(f"^{name} (.*)", self.get(node, "/metrics")[1], re.M)[1])

    def logs(self):
        return "".join(node.log() for node in self.nodes)

    # ---- expectations ----

    def within(self, what, condition, limit_s=LIMIT_S):
        """Checks that condition() becomes true within `limit_s` of the fault, and prints the time."""
        while not (is_true := condition()) and time.time() - self.fault_at < 2 * limit_s:
            time.sleep(0.25)
        self.took(what, time.time() - self.fault_at if is_true else None, limit_s)

    def took(self, what, seconds, limit_s=LIMIT_S):
        self.c.check(f"{what} after {'never' if seconds is None else f'{seconds:.1f} s'}, at most {limit_s} s",
                     seconds is not None and seconds <= limit_s)

    def expect_alarm(self, name, subject="", limit_s=LIMIT_S):
        self.within(f"the alarm {name} {subject}".rstrip() + " is raised",
                    lambda: (name, str(subject)) in self.alarms(), limit_s)

    def expect_resumed(self, limit_s=LIMIT_S, at_least_s=0):
        """Checks when the first jobs after the fault have started. `at_least_s` proves that the fault hit them."""
        for kind in self.ledger.kinds:
            seconds = checks.poll_for(lambda k=kind: self.ledger.resumed_after(k),
                                      max(self.fault_at + 2 * limit_s - time.time(), 0), 0.25)
            self.took(f"{kind} jobs start again", seconds, limit_s)
            if at_least_s and seconds:
                self.c.check(f"the fault has affected the {kind} worker", seconds >= at_least_s)

    def expect_named(self, code, pattern, series, alert, nodes=None):
        """Checks that the first problem of `check` and `status` matches `pattern`, that a node has the metric `series`,
        and that the expression of a shipped alert is true."""
        exit_code, output = self.command("check")
        self.c.check(f"check exits with {code}, and names the cause first",
                     exit_code == code and re.search(pattern, output.split("\n")[0]), output)
        output = self.command("status")[1]
        self.c.check("status names the cause first", re.search(pattern, "".join(output.split("\n")[1:2])), output)
        pages = {node.id: self.get(node, "/metrics")[1] for node in nodes or self.cluster.live()}
        self.c.check(f"the metrics have {series}", any(f"\n{series} 1\n" in page for page in pages.values()))
        prometheus = Prometheus(0)
        prometheus.add(pages)
        alerts = {x["alertname"] for x in prometheus.alerts([0], self.directory / "alerts.json")[0]}
        self.c.check(f"the expression of {alert} is true", alert in alerts, alerts)

    def expect_ready(self, nodes, code=200):
        self.c.equal(f"/readyz of the nodes {[n.id for n in nodes]}", [self.get(n, "/readyz")[0] for n in nodes],
                     [code] * len(nodes))

    def expect_no_quarantine(self):
        self.c.check("no node was quarantined", "quarantining" not in self.logs())

    def expect_recovery(self, limit_s=LIMIT_S):
        """Ends the faults. Checks that all components return without help, and that each job has run once."""
        def is_healthy():
            s = self.status()
            return (s and not s["verdict"]["causes"] and all(x["state"] == "live" for x in s["workers"]) and
                    all(self.get(node, "/readyz")[0] == 200 for node in self.nodes))
        self.end_faults()
        self.restart_clock()
        self.within("after the fault, the cluster is healthy", is_healthy, limit_s)
        self.ledger.settle()
        code, output = self.command("check")
        self.c.check("check exits with 0", code == 0, output)
