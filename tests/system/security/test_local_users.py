#!/usr/bin/env tools/python
"""Goal: without authentication, a node on loopback admits only its own user, root and security.local_users.

Method: root starts the nodes. An unprivileged user calls them, runs a node of the same cluster, and listens on the
ports of a node that has exited.
"""
import http.client
import json
import os
import pathlib
import socket

from tests.system.lib import checks, other_user, processes
from tests.system.lib.cluster import BIN, Cluster, cli, free_base_port, temporary_directory


def get(host: str, port: int, path: str) -> tuple[int, str]:
    """Sends a request as the other user."""
    connection = http.client.HTTPConnection("localhost")
    connection.sock = other_user.new_socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    connection.sock.connect((host, port))
    connection.request("GET", path)
    response = connection.getresponse()
    result = response.status, response.read().decode()
    connection.close()
    return result


def test_client_port(c: checks.Checks) -> None:
    checks.need_root("act as another user")
    cluster = Cluster(1)
    node = cluster.node(1)
    code, _, err = other_user.cli("job", "submit", "-a", node.address, "--", "true")
    c.check("the CLI learns why", code != 0 and f"uid {other_user.UID}" in err and "security.local_users" in err, err)
    c.equal("no job was created", json.loads(cluster.must("job", "list", "-o", "json"))["jobs"], [])
    for path in "/v1/jobs", "/v1/cluster", "/v1/tokens":
        status, body = get("127.0.0.1", node.port, path)
        c.check(f"{path} is rejected with the reason", status == 403 and "security.local_users" in body, body)
    for path in "/healthz", "/readyz", "/v1/health", "/metrics":
        c.equal(f"{path} still works", get("127.0.0.1", node.port, path)[0], 200)
    c.check("the node records the rejection", "SubmitJob" in cluster.must("audit", "--refused", "-o", "json"))
    cluster.token = cluster.must("auth", "enable").strip()
    listing = ("job", "list", "-a", node.address)
    c.equal("a token admits any user", other_user.cli(*listing, CHRONOS_TOKEN=cluster.token)[0], 0)
    cluster.must("auth", "disable")
    c.check("but only while authentication is on",
            "security.local_users" in other_user.cli(*listing, CHRONOS_TOKEN=cluster.token)[2])
    cluster.stop()


def test_setting(c: checks.Checks) -> None:
    checks.need_root("act as another user")
    for users, status in ("daemon,nobody", 200), (str(other_user.UID), 200), ("*", 200), ("daemon", 403):
        cluster = Cluster(1, workers=False, flags=(f"--security.local_users={users}",))
        c.equal(f"the status with {users}", get("127.0.0.1", cluster.node(1).port, "/v1/jobs")[0], status)
        cluster.stop()
    code, _, err = cli("server", "--print-config", "--security.local_users=no-such-user")
    c.check("an unknown user is an error", code != 0 and 'no user "no-such-user"' in err, err)


def test_ipv6(c: checks.Checks) -> None:
    checks.need_root("act as another user")
    if "0" * 31 + "1" not in pathlib.Path("/proc/net/if_inet6").read_text(encoding="ascii"):
        raise checks.Skip("this host has no IPv6 loopback address")
    port = free_base_port(1)
    node = processes.start([BIN, "server", "--bootstrap", f"--node.data_dir={temporary_directory()}/node",
                            f"--node.listen=[::1]:{port}", f"--node.peer_listen=[::1]:{port + 2}", "--log.level=error"])
    c.equal("root and the node's worker are admitted",
            cli("job", "submit", "--wait", "--timeout=20s", "--", "true", address=f"[::1]:{port}")[0], 0)
    c.equal("another user is not", get("::1", port, "/v1/jobs")[0], 403)
    node.terminate()
    node.wait(60)


def test_peer_port(c: checks.Checks) -> None:
    checks.need_root("act as another user")
    for users in "", "nobody":
        cluster = Cluster(2, start=False, workers=False, flags=(f"--security.local_users={users}",))
        first, second = cluster.nodes
        directory = pathlib.Path(temporary_directory())
        os.chown(directory, other_user.UID, -1)
        second.data_dir = str(directory / "node")
        first.start()
        with open(BIN, "rb") as program, open(directory / "log", "wb") as log:
            other = processes.start([f"/proc/self/fd/{program.fileno()}", *second.argv()[1:]], user=other_user.UID,
                                    pass_fds=[program.fileno()], cwd="/", stderr=log)
        if users:
            c.equal("nodes of listed users form a cluster",
                    cli("job", "submit", "--timeout=20s", "--", "true", address=first.address)[0], 0)
        else:
            c.check("the peer port of another user rejects a node with the reason", checks.poll_for(
                lambda d=directory: "the caller runs as uid" in (d / "log").read_text(encoding="utf-8"), 20))
            c.check("and no node sends to that user", checks.poll_for(
                lambda n=first: "the listener on that port runs as uid" in n.log(), 20))
        other.kill()
        other.wait()
        cluster.stop()


def test_listener(c: checks.Checks) -> None:
    checks.need_root("act as another user")
    cluster = Cluster(1)
    node = cluster.node(1)
    node.kill()
    with other_user.new_socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", node.port))
        listener.listen()
        with listener.accept()[0] as connection:
            connection.settimeout(30)
            c.equal("the worker sends nothing to another user's listener", connection.recv(100), b"")
    cluster.stop()


if __name__ == "__main__":
    checks.run(test_client_port, test_setting, test_ipv6, test_peer_port, test_listener)
