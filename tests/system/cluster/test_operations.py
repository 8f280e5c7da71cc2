#!/usr/bin/env tools/python
"""The procedures in docs/operations work as they are written.

Their `sh` blocks run on hosts in network namespaces, and lib/services.py stands in for apt and systemd.
Where a procedure shows `chronos status`, the test waits until all nodes are live voters. After each
procedure it checks the members, the cluster id, that no acknowledged job is missing, that new jobs run, and that
`chronos check` reports no problem.
"""
import json
import re
import shutil

from tests.system.lib import hosts

hosts.own_namespace()

from tests.system.lib import checks, manual, rpc  # noqa: E402
from tests.system.lib.cluster import ROOT  # noqa: E402
from tests.system.lib.services import Servers  # noqa: E402

INSTALL, WITHOUT_SERVICES, MEMBERSHIP, UPGRADE, BACKUP, TLS, FORWARDING = (f"docs/operations/{name}.md" for name in (
    "install", "without-services", "membership", "upgrade", "backup-and-restore", "tls", "forwarding-output"))
ADMIN = ("ca.crt", "admin.crt", "admin.key")
# The procedures that other tests follow: the file of the test, and its function or command. system.examples runs all
# `console` blocks.
ELSEWHERE = {
    "On a trusted network": ("system/cluster/test_hosts.py", "On a trusted network"),
    "Running without the services": ("system/security/test_pki.py", "Running without the services"),
    "Containers": ("image/test_image.py", "test_single"),
    "Three nodes with Compose": ("image/test_image.py", "test_compose"),
    "Kubernetes": ("system/cluster/test_kubernetes.py", "test_first_start"),
    "Replacing a node that lost its volume": ("system/cluster/test_kubernetes.py", "test_lost_volume"),
    "Connecting applications": ("image/test_kubelet.sh", "chronos token create"),
    "Scaling from zero": ("image/test_kubelet.sh", "scale_from_zero"),
    "Preparing an image": ("package/clones.sh", "prepare-image"),
    "Repairing a clone": ("package/clones.sh", "repair-clone"),
    "Adopting a server": ("package/test_ansible_adoption.py", "Adopting a server"),
    "Replacing a node": ("package/test_ansible.py", "Replacing a node"),
    "A cloned host": ("package/test_ansible.py", "A cloned host"),
    "CI jobs": ("system/security/test_sign_on.py", "test_ci"),
    "A node has lost its data": ("package/replace_cron.sh", "chronos setup first --reset"),
    "No state has a majority": ("system/health/test_alarm_advice.py", "test_no_majority"),
    "Reporting a bug": ("system/security/test_support_bundle.py", "test_bundle"),
    "Downgrade": ("package/held_upgrade.sh", "dpkg -i"),
}


class Runbooks(Servers):
    def __init__(self):
        super().__init__(7)
        self.jobs = set()
        self.cluster_id = ""
        self.done = set()  # (page, heading)

    def type(self, host, command):
        """The hosts share the machine's /etc and /var, so each gets its own /etc/systemd and /var/log."""
        command = command.replace("/var/log", f"{self.directory}/var-log{host}")
        return super().type(host, command.replace("/etc/systemd", f"{self.directory}/systemd{host}"))

    def status(self, host, prefix=""):
        code, out, _ = self.run(host, f"{prefix} chronos status -o json --timeout 2s")
        return json.loads(out) if code == 0 else {"nodes": [], "workers": []}

    def wait_for_voters(self, c, host, count, prefix=""):
        def states():
            return [(n["membership"], n["is_alive"]) for n in self.status(host, prefix)["nodes"]]

        if not checks.poll_for(lambda: states() == [("voter", True)] * count, 30, 0.1):
            c.require(f"host {host} sees {count} live voters", False, (states(), self.log(host)[-1500:]))

    def follow(self, c, page, heading, voters, after_command=None, instead=None):
        """Runs the commands of one section. The cluster has this many voters whenever it shows its status.

        `instead` maps hosts of the text to the hosts on which their commands run."""
        self.done.add((page, heading))
        for where, commands in manual.steps(page, heading):
            for host in ((instead or {}).get(h, h) for h in where):
                for command in commands:
                    if command == "chronos status":
                        self.wait_for_voters(c, host, voters)
                    code, out, err = self.type(host, re.sub(r"(?<=node)N\b|\bN\b", str(host), command))
                    c.require(f"{heading}, host {host}: {command.splitlines()[0][:70]}", code == 0,
                              out + err + self.log(host)[-1500:])
                    if after_command:
                        after_command(host, command)

    def credentials(self, host):
        if (self.data(host) / "pki").exists():
            return [str(self.data(host) / "pki" / file) for file in ("ca.crt", "machine.crt", "machine.key")]
        return [str(self.home(1) / file) for file in ADMIN if (self.home(1) / file).exists()]

    def admin(self):
        """Returns the variables for the client certificate, if a procedure has created one."""
        return " ".join(f"CHRONOS_TLS_{kind}={self.home(1) / file}" for kind, file in zip(("CA", "CERT", "KEY"), ADMIN)
                        if (self.home(1) / "admin.crt").exists())

    def verify(self, c, name, addresses, new_cluster=False):
        """Checks that the voters are at 10.0.0.N for N in addresses, have all jobs, and run new ones."""
        clients = {f"10.0.0.{n}:7400": rpc.Client(f"10.0.0.{n}:7400", self.credentials(1)) for n in addresses}
        first = clients["10.0.0.1:7400"]
        c.require(f"{name}: the voters are {addresses}", checks.poll_for(
            lambda: {n.client_address for n in first.status().nodes if n.membership == "voter"} == set(clients), 10),
            first.status().nodes)
        c.equal(f"{name}: the cluster id has changed", first.status().cluster_id != self.cluster_id, new_cluster)
        self.cluster_id = first.status().cluster_id
        for address, client in clients.items():
            c.equal(f"{name}: jobs missing at {address}", self.jobs - {j.id for j in client.list()}, set())
            self.jobs |= {client.submit(rpc.noop(name=name)).job_id for _ in range(5)}
        c.check(f"{name}: the jobs run",
                checks.poll_for(lambda: all(j.state in rpc.TERMINAL for j in first.list()), 30, 0.2),
                [(j.id, j.state, j.worker_id) for j in first.list() if j.state not in rpc.TERMINAL][:5])
        for client in clients.values():
            client.close()
        check = f"{self.admin()} chronos check"
        c.check(f"{name}: check is healthy", checks.poll_for(lambda: self.run(1, check)[0] == 0, 15, 0.5),
                self.run(1, check)[1])

    def procedure(self, c, page, heading, addresses, new_cluster=False, instead=None):
        self.follow(c, page, heading, len(addresses), instead=instead)
        self.verify(c, heading, addresses, new_cluster)

    def remove_workers(self, c, page, heading, *lost):
        """Runs the commands that the prose of a section gives for the workers of machines that do not return."""
        commands = re.findall(r"`(chronos worker [^`]+)`", manual.section(page, heading))
        c.require(f"{heading}: the text has the commands", commands)
        for host in lost:
            for command in commands:
                line = command.replace("WORKER", f"worker-server{host}")
                c.check(f"{heading}: {line}", checks.poll_for(lambda: self.run(1, line)[0] == 0, 30, 0.5))

    def lose(self, *lost):
        for host in lost:
            self.erase(host)

    def wait_for_worker(self, c, host):
        name = f"worker-server{host}"
        c.require(f"{name} is live", checks.poll_for(
            lambda: any(x["id"] == name and x["state"] == "live" for x in self.status(1)["workers"]), 40, 0.2),
            self.log(host)[-1500:])

    def lose_for_good(self, c, host):
        """Loses the host while it runs a job without a time limit, and waits until the cluster notices."""
        def worker():
            return next((x for x in self.status(1)["workers"] if x["id"] == f"worker-server{host}"),
                        {"state": "live", "running": 0})  # The status fails during an election.

        self.wait_for_worker(c, host)
        self.run(1, f"chronos job submit --no-timeout --max-attempts 1 --host worker-server{host} -- sleep 600")
        c.require("a job runs there", checks.poll_for(lambda: worker()["running"], 10), worker())
        self.lose(host)
        c.require("the cluster notices", checks.poll_for(lambda: worker()["state"] == "unreachable", 30, 0.2), worker())

    def run_job(self, c, host, user):
        """Checks that the host's worker runs a job as the user."""
        self.wait_for_worker(c, host)
        code, out, err = self.run(1, f"chronos job submit --follow --host worker-server{host} --user {user} -- id -un")
        c.check(f"host {host} runs a job as {user}", (code, out.strip()) == (0, user),
                out + err + self.log(host)[-800:])

    def tokens(self, host):
        """Returns the names of the valid tokens."""
        listed = json.loads(self.run(host, "chronos token list -o json")[1])["tokens"]
        return {t["name"] for t in listed if not t.get("revoked_at_ms")}

    def start_over(self):
        self.lose(*range(1, 8))
        self.jobs = set()


def test_install_and_resize(c, w):
    w.procedure(c, INSTALL, "Installing a cluster", [1, 2, 3], new_cluster=True)
    w.procedure(c, INSTALL, "Adding a worker host", [1, 2, 3])
    w.wait_for_worker(c, 7)
    for host in (1, 2, 7):
        w.run(host, """sed -i 's/users: ""/users: daemon/' /etc/chronos/chronos.yaml""")
        w.type(host, "systemctl restart chronos-worker")
        w.run_job(c, host, "daemon")
    w.procedure(c, MEMBERSHIP, "Adding nodes", [1, 2, 3, 4, 5])
    w.procedure(c, MEMBERSHIP, "Removing nodes", [1, 2, 3])


def test_first_examples(c, w):
    """The examples at the start of these pages have the results that the text states."""
    w.follow(c, TLS, "TLS", 3)
    request = manual.steps(TLS, "TLS")[0][1][-1]
    c.equal("the request over TLS", w.run(1, request)[1].strip(), "ok")
    w.follow(c, FORWARDING, "Forwarding output", 3)
    c.check("the output is forwarded", checks.poll_for(
        lambda: '"message":"hello"' in w.type(1, "cat /var/log/chronos/jobs.jsonl")[1], 10, 0.1), w.log(1)[-800:])


def test_maintenance(c, w):
    w.procedure(c, MEMBERSHIP, "Host maintenance", [1, 2, 3])
    w.procedure(c, MEMBERSHIP, "Pausing all work", [1, 2, 3])
    w.procedure(c, UPGRADE, "Rolling upgrade", [1, 2, 3])
    w.procedure(c, UPGRADE, "Releases before 0.9.0", [1, 2, 3])  # system.offline_upgrade has their data.


def test_restore(c, w):
    in_backup = set(w.jobs)
    w.procedure(c, BACKUP, "Creating a backup", [1, 2, 3])
    w.follow(c, BACKUP, "Testing a backup", 1)
    listed = json.loads(w.run(5, "chronos job list --all -o json")[1])["jobs"]
    c.equal("the test cluster has the jobs of the backup", in_backup - {job["id"] for job in listed}, set())
    w.stop(5, "chronos")
    shutil.rmtree(w.home(5) / "chronos-data")
    w.verify(c, "the original cluster is unaffected", [1, 2, 3])
    w.jobs = in_backup
    code, _, err = w.run(1, "chronos setup restore /var/backups/chronos.backup --reset")
    c.check("a running node is not overwritten", code == 1 and "systemctl stop" in err, (code, err))
    w.procedure(c, BACKUP, "Restoring a backup", [1, 2, 3], new_cluster=True)
    for host in (1, 2, 7):  # --reset has kept their settings
        w.run_job(c, host, "daemon")


def test_new_machine(c, w):
    in_backup = set(w.jobs)
    w.run(1, "chronos backup create /var/backups/new.backup && mv /var/backups/new.backup /var/backups/chronos.backup")
    w.start_over()
    w.jobs = in_backup
    w.procedure(c, BACKUP, "Restoring on a new machine", [1], new_cluster=True)
    c.check("it has an admin token", checks.poll_for((w.data(1) / "admin-token").exists, 5))


def test_same_address(c, w):
    w.start_over()
    w.procedure(c, "README.md", "Installing on servers", [1, 2, 3], new_cluster=True)
    w.lose_for_good(c, 3)
    w.procedure(c, MEMBERSHIP, "Replacing a failed node", [1, 2, 3])
    c.equal("the new node has a new id", [n["id"] for n in w.status(1)["nodes"]], [1, 2, 4])
    code, out, err = w.run(1, "chronos job submit --follow --host worker-server3 -- hostname")
    c.check("its worker takes over the host's jobs", (code, out) == (0, "server3\n"), out + err)


def test_failures(c, w):
    w.start_over()
    w.procedure(c, "README.md", "Installing on servers", [1, 2, 3], new_cluster=True)
    w.lose_for_good(c, 3)
    w.follow(c, MEMBERSHIP, "Replacing a failed node", 3, instead={3: 6})
    w.remove_workers(c, MEMBERSHIP, "Replacing a failed node", 3)
    w.verify(c, "Replacing a failed node", [1, 2, 6])
    w.procedure(c, MEMBERSHIP, "Replacing a node on the same machine", [1, 2, 6])
    c.equal("the new nodes have new ids", [n["id"] for n in w.status(1)["nodes"]], [1, 4, 5])
    c.check("the tokens of the old nodes are revoked", checks.poll_for(
        lambda: w.tokens(1) == {"admin-node1", "worker-node1", "worker-node4", "worker-node5"}, 10), w.tokens(1))
    w.move(6, 16)
    w.procedure(c, MEMBERSHIP, "Changing a node's address", [1, 2, 16])
    w.wait_for_worker(c, 6)
    w.procedure(c, MEMBERSHIP, "Stopping the whole cluster", [1, 2, 16])
    w.lose(2, 6)
    w.follow(c, BACKUP, "Recovering from the loss of quorum", 3)
    w.remove_workers(c, BACKUP, "Recovering from the loss of quorum", 2, 6)
    w.verify(c, "Recovering from the loss of quorum", [1, 4, 5], new_cluster=True)


def test_encryption(c, w):
    """Forms a second cluster without TLS, and encrypts it."""
    w.start_over()
    settings = manual.blocks(manual.section(WITHOUT_SERVICES, "With a fixed member list"), "yaml")[0]
    for host in (1, 2, 3):
        w.etc(host).mkdir()
        (w.etc(host) / "chronos.yaml").write_text(settings)
    w.procedure(c, WITHOUT_SERVICES, "With a fixed member list", [1, 2, 3], new_cluster=True)

    def follow_prose(host, command):
        if command.startswith("for "):
            for n in (1, 2, 3):
                for file in ("ca.crt", f"node{n}.crt", f"node{n}.key"):
                    shutil.copy(w.home(1) / file, w.etc(n))
        if command.startswith("chronos server"):
            w.wait_for_voters(c, host, 3, w.admin())

    w.follow(c, TLS, "Encrypting a running cluster", 3, follow_prose)
    w.verify(c, "Encrypting a running cluster", [1, 2, 3])


def test_coverage(c, w):
    """Every section with a script that calls `chronos` runs here, or in the test that ELSEWHERE names."""
    def is_procedure(text):
        scripts = "".join(manual.blocks(text, "sh") + manual.blocks(text, "text"))
        return "# On 10." in text or re.search(r"\bchronos [a-z]", scripts)

    for heading, (file, name) in ELSEWHERE.items():
        c.check(f"the test of {heading} exists", name in (ROOT / "tests" / file).read_text(encoding="utf-8"))
    for path in sorted((ROOT / "docs/operations").iterdir()):
        page = str(path.relative_to(ROOT))
        prose = re.sub(r"```.*?```", "", path.read_text(encoding="utf-8"), flags=re.S)
        c.equal(f"untested procedures in {page}", [
            heading for heading in re.findall(r"^#+ (.*)$", prose, re.M)
            if is_procedure(manual.section(page, heading)) and (page, heading) not in w.done
            and heading not in ELSEWHERE], [])


if __name__ == "__main__":
    checks.run(*checks.bind(Runbooks(), test_install_and_resize, test_first_examples, test_maintenance, test_restore,
                            test_new_machine, test_same_address, test_failures, test_encryption, test_coverage))
