#!/usr/bin/env tools/python
"""Every step of an installation can be repeated, without a secret on a command line, and workers find the cluster.

Method: nodes and workers join on loopback, with the files that `setup` writes to temporary directories.
"""
import json
import pathlib
import re
import socket
from typing import Any

from tests.system.lib import checks
from tests.system.lib.cluster import BIN, cli, free_base_port, temporary_directory
from tests.system.lib.joining import Machines

URL = "https://example.test/hooks/"


class Host:
    """A machine whose service is started with the variables of its environment file, as systemd would."""

    def __init__(self, w: Machines, role: str, name: str) -> None:
        self.w, self.role, self.name = w, role, name
        self.etc, self.data = w.root / f"etc-{name}", w.root / name / "chronos-data"
        self.file = self.etc / ("server.env" if role == "node" else "worker.env")
        self.etc.mkdir()
        (self.etc / "chronos.yaml").write_text(
            f"{role}:\n  data_dir: {self.data}\n", encoding="utf-8")

    def setup(self, token: str) -> bool | str:
        """Returns whether the command has changed anything, or its error."""
        code, out, err = cli("setup", self.role, "-", "--dir", str(self.etc), "--json", stdin=f"{token}\n".encode())
        return bool(json.loads(out)["changed"]) if code == 0 else str(err)

    def start(self, *flags: str) -> None:
        variables = dict(re.findall(r'^(\w+)="(.*)"$', self.file.read_text(encoding="utf-8"), re.M))
        command = "server" if self.role == "node" else "worker"
        options = variables.pop(f"CHRONOS_{command.upper()}_OPTIONS").split()
        self.w.start(self.name, "sh", "-c", 'set -a; . "$0"; exec "$@"', str(self.file), BIN, command,
                     "--config", str(self.etc / "chronos.yaml"), *options, *flags)

    def command_line(self) -> str:
        return pathlib.Path(f"/proc/{self.w.running[self.name].pid}/cmdline").read_text(encoding="utf-8")


def node_flags(w: Machines, number: int) -> list[str]:
    port = w.port + 10 * (number - 1)
    return [f"--node.id={number}", f"--node.listen=127.0.0.1:{port}", f"--node.peer_listen=127.0.0.1:{port + 2}",
            "--wal.segment_bytes=1MiB", "--worker.enabled=false"]


def test_objects(c: checks.Checks, w: Machines) -> None:
    def run(*args: str) -> Any:
        code, out, err = w.cli(*args, "--idempotent", "--json")
        return json.loads(out) if code == 0 else err

    hook = "notify", "create", "ops", "--webhook"
    first, second = run(*hook, URL + "a"), run(*hook, URL + "a")
    c.check("a notifier is created with a secret", first["changed"] and first["secret"].startswith("whsec_"), first)
    c.equal("and only once", second, {"changed": False, "secret": ""})
    for name, secret in ("same", first["secret"]), ("other", "whsec_" + "A" * 32):
        (w.root / name).write_text(secret, encoding="utf-8")
    c.equal("its own secret agrees", run(*hook, URL + "a", "--secret-file", str(w.root / "same")), second)
    for args, says in (((*hook, URL + "b"), "another address"), ((*hook[:3], "--slack", URL + "a"), "another format"),
                       ((*hook, URL + "a", "--only-named"), "only"),
                       ((*hook, URL + "a", "--secret-file", str(w.root / "other")), "another secret")):
        c.check(f"a difference is named: {says}", says in str(run(*args)), run(*args))
    c.check("without the flag, the name is taken", "already exists" in w.cli(*hook, URL + "a")[2])
    w.cli("notify", "delete", "ops")

    token = "token", "create", "ci", "--role", "submitter", "-q", "a"
    first = run(*token, "-q", "b", "--allow", "shell")
    c.check("a token is created", first["changed"] and first["token"].startswith("chr_"), first)
    c.equal("and only once", run("token", "create", "ci", "-q", "b", *token[3:], "--allow", "shell"),
            {"changed": False})
    for args, says in ((("--allow", "shell"), "--queue"), (("-q", "b"), "--allow"),
                       (("-q", "b", "--allow", "shell", "--ttl", "1h"), "--ttl")):
        c.check(f"a difference is named: {says}", f"differs in {says}" in str(run(*token, *args)), run(*token, *args))
    w.cli("token", "revoke", "ci")
    c.equal("a revoked token is replaced", run(*token)["changed"], True)


def test_joining(c: checks.Checks, w: Machines) -> None:
    """The workers connect while the cluster has one node."""
    w.worker("beside", "--beside", str(w.root / "node1/chronos-data"), "--await-node")
    w.expect(c, "the worker of the first host connects", {"beside": 2})
    for host, flags, name in ((Host(w, "worker", "joined"), ["--id=joined"], "joined"),
                              (Host(w, "node", "node2"), node_flags(w, 2), 2),
                              (Host(w, "node", "node3"), node_flags(w, 3), 3)):
        lost, token = w.token(host.role), w.token(host.role)
        c.equal(f"{host.name}: a new token replaces an unused one",
                [host.setup(t) for t in (lost, lost, token, token)], [True, False, True, False])
        host.start(*flags)
        w.expect(c, "the machine joins", {name: 2})
        c.check("its command line has no token", "chronos-join" not in host.command_line(), host.command_line())
        before = host.file.read_bytes()
        c.equal("afterwards, no token changes anything",
                ([host.setup(t) for t in (token, lost, w.token(host.role))], host.file.read_bytes()),
                ([False] * 3, before))
    replacing = w.cli("cluster", "join-token", "--replace", "3")[1].strip()
    c.check("a replacement needs --reset", "contains the data of a node" in str(host.setup(replacing)))
    c.check("empty input is named", "invalid join token" in str(host.setup("")))


def test_finding(c: checks.Checks, w: Machines) -> None:
    def knows_all(name: str) -> bool:
        files = [*(w.root / name).glob("*/nodes-*"), *(w.root / name).glob("*/pki/nodes")]
        return any(f.read_text(encoding="utf-8").count(":") == 3 for f in files if f.suffix != ".new")

    def joins_other(name: str, since: int) -> bool:
        return bool(re.search(r"joined a node.*node_id=[23]", w.log(name)[since:]))

    names = "beside", "joined"
    for name in names:
        c.require(f"{name} learns of the nodes that joined later", checks.poll_for(lambda n=name: knows_all(n), 30))
    w.stop("node1")
    for name in names:
        c.check(f"{name} moves to one of them", checks.poll_for(lambda n=name: joins_other(n, 0), 30), w.log(name))
    w.stop("beside")
    since = len(w.log("beside"))
    w.worker("beside", "--beside", str(w.root / "node1/chronos-data"), "--await-node")
    c.check("also after a restart", checks.poll_for(lambda: joins_other("beside", since), 30), w.log("beside"))
    w.server(1, "--worker.enabled=false")
    c.check("it returns to its own node", checks.poll_for(lambda: "node_id=1" in w.log("beside")[since:], 30))
    w.stop("beside")
    w.stop("node1")
    cluster = w.root / "node1/chronos-data/server-cluster"
    cluster.write_text("0" * 32, encoding="utf-8")
    since = len(w.log("beside"))
    w.worker("beside", "--beside", str(w.root / "node1/chronos-data"), "--await-node")
    c.check("it waits for a node that is now in another cluster",
            checks.poll_for(lambda: "cannot connect" in w.log("beside")[since:], 30)
            and not joins_other("beside", since), w.log("beside")[since:])
    w.stop("beside")
    since = len(w.log("beside"))
    w.worker("beside", "--node", f"127.0.0.1:{w.port + 30}")
    c.check("other options discard the addresses",
            checks.poll_for(lambda: "cannot connect" in w.log("beside")[since:], 30)
            and not joins_other("beside", since), w.log("beside")[since:])


def test_new_address(c: checks.Checks, _w: Machines) -> None:
    with socket.socket() as probe:
        try:
            probe.bind(("192.0.2.1", 0))
        except OSError:
            pass
        else:
            raise checks.Skip("this machine can listen on addresses that it does not have")
    port = free_base_port()
    for clients, peers in ("192.0.2.1", "192.0.2.1"), ("192.0.2.1", "127.0.0.1"):
        _, _, err = cli("server", "--bootstrap", "--security.insecure_bind", "--worker.enabled=false",
                        "--wal.segment_bytes=1MiB", f"--node.listen={clients}:{port}",
                        f"--node.peer_listen={peers}:{port + 2}", cwd=temporary_directory())
        c.check("a node without its address names the setting", "set node.listen" in err, err)


if __name__ == "__main__":
    checks.run(*checks.bind(Machines("--worker.enabled=false", "--worker.heartbeat_interval=500ms"),
                            test_objects, test_joining, test_finding, test_new_address))
