#!/usr/bin/env tools/python
"""Every suggestion in the banner of `chronos dev` works, and other users cannot connect.

The test runs the banner's commands in a new shell. For --private, it connects to the cluster's ports as another user,
and listens as that user on the port of a node that it has killed.
"""
import os
import pathlib
import re
import signal
import socket
import subprocess
import urllib.request

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, cli, free_base_port, temporary_directory

NOBODY = 65534


class Dev:
    def __init__(self, *options: str) -> None:
        self.port = free_base_port(3)
        log = pathlib.Path(temporary_directory(), "banner")
        with open(log, "wb") as out:
            self.process = processes.start([BIN, "dev", "--base-port", str(self.port), *options], stdout=out)
        checks.wait_for(lambda: "Ctrl-C" in log.read_text(encoding="utf-8"), 30)
        self.banner = log.read_text(encoding="utf-8")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(60)


def socket_of(uid: int) -> socket.socket:
    os.seteuid(uid)
    try:
        made = socket.socket()
    finally:
        os.seteuid(0)
    made.settimeout(30)
    return made


def receive(connection: socket.socket) -> bytes:
    try:
        return connection.recv(100)
    except ConnectionResetError:
        return b""


def test_banner(c: checks.Checks) -> None:
    dev = Dev()
    c.check("the banner fits on a screen", len(dev.banner.splitlines()) <= 22, dev.banner)
    script = "\n".join(re.findall(r"^  ([a-z].*)", dev.banner, re.M))
    code, output, errors = processes.run(["bash", "-ec", script], env={"PATH": "/usr/bin:/bin"}, cwd="/")
    c.check("its commands run a job, kill the leader and show the status",
            code == 0 and "kill -9" in script and "hello\nstill here\n" in output, (script, output, errors))
    killed = re.findall(r"^  (\d) .*\(leader\)", dev.banner, re.M)[0]
    c.check("another node is the leader", re.search(rf"^Leader +node (?!{killed})\d", output, re.M), output)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(re.findall(r"^Dashboard: (\S+)", dev.banner, re.M)[0] + "v1/cluster", timeout=30) as response:
        c.equal("the dashboard's node still responds", response.status, 200)
    dev.stop()
    dev = Dev("--nodes", "1", "--private=false")
    c.check("an open cluster names the risk, and one node has no failover",
            "Other local users can submit jobs" in dev.banner and "kill" not in dev.banner, dev.banner)
    dev.stop()


def test_private(c: checks.Checks) -> None:
    checks.need_root("act as another user")
    dev = Dev()
    for uid in (0, NOBODY):
        with socket_of(uid) as s:
            s.connect(("127.0.0.1", dev.port))
            s.sendall(b"GET /v1/cluster HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
            c.equal(f"whether user {uid} gets a response", receive(s).startswith(b"HTTP/1.1 200"), uid == 0)
    with open(BIN, "rb") as f:  # The other user may have no access to the directory.
        code, _, errors = processes.run([f"/proc/self/fd/{f.fileno()}", "status", "-a", f"127.0.0.1:{dev.port}",
                                         "--timeout", "2s"], user=NOBODY, pass_fds=[f.fileno()], env={}, cwd="/")
    c.check("a rejected user learns that the port is in use",
            code == 4 and "--base-port" in errors and "node is running" not in errors, errors)
    # The peer port stays silent for everyone, so the test observes the connections that the other nodes make.
    os.kill(int(re.findall(r"^  1 +\S+ +\S+ +(\d+)", dev.banner, re.M)[0]), signal.SIGKILL)
    for name, port in (("client", dev.port), ("peer", dev.port + 2)):
        with socket_of(NOBODY) as s:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)

            def listens(s: socket.socket = s, port: int = port) -> bool:
                try:
                    s.bind(("127.0.0.1", port))
                    s.listen()
                except OSError:
                    return False
                return True

            c.require(f"the {name} port becomes free", checks.poll_for(listens, 10))
            if name == "client":
                cli("status", "--timeout", "300ms", address=f"127.0.0.1:{port}", env={"CHRONOS_SAME_USER": "1"})
            with s.accept()[0] as connection:
                connection.settimeout(30)
                c.equal(f"another user's listener on the {name} port receives nothing", receive(connection), b"")
    dev.stop()


def test_private_http_job(c: checks.Checks) -> None:
    def request(site: str) -> tuple[int, str]:
        code, out, errors = cli("job", "submit", "--wait", "--http", f"http://{site}/v1/cluster",
                                address=f"127.0.0.1:{dev.port}")
        return code, out + errors

    checks.need_root("start a helper that switches to another user")
    dev = Dev()
    for site in f"127.0.0.1:{dev.port}", f"localhost:{dev.port + 10}", f"127.0.0.1:{dev.port + 20}":
        code, text = request(site)
        c.check(f"a request to {site} names the cause and the remedy",
                code == 1 and "as the user nobody" in text and "ordinary user" in text, text)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        code, text = request(f"127.0.0.1:{closed.getsockname()[1]}")
    c.check("another failed request does not", code == 1 and "nobody" not in text, text)
    dev.stop()


def test_slow_rejection(c: checks.Checks) -> None:
    """The server closes the first connection, and does not accept the next one before the command's time is over."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        command = processes.start([BIN, "status", "-a", f"127.0.0.1:{server.getsockname()[1]}", "--timeout", "1500ms"],
                                  stderr=subprocess.PIPE, text=True)
        server.accept()[0].close()
        errors = command.communicate(timeout=60)[1]
    c.check("the advice survives a last try that times out", "--base-port" in errors, errors)


if __name__ == "__main__":
    checks.run(test_banner, test_private, test_private_http_job, test_slow_rejection)
