#!/usr/bin/env tools/python
"""Every suggestion in the banner of `chronos dev` works, and other users cannot connect.

The test runs the banner's commands in a new shell. test_local_users.py covers the check of Unix users in detail.
"""
import pathlib
import re
import socket
import subprocess
import urllib.request

from tests.system.lib import checks, other_user, processes
from tests.system.lib.cluster import BIN, cli, free_base_port, temporary_directory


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


def status_for_another_user(dev: Dev) -> tuple[int, str]:
    code, _, errors = other_user.cli("job", "list", "-a", f"127.0.0.1:{dev.port}")
    return code, errors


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
    dev = Dev("--nodes", "1")
    code, errors = status_for_another_user(dev)
    c.check("a rejected user learns how to start another cluster", code != 0 and "--base-port" in errors, errors)
    code, out, errors = cli("job", "submit", "--follow", "--http", f"http://127.0.0.1:{dev.port}/v1/cluster",
                            address=f"127.0.0.1:{dev.port}")
    c.check("so does an HTTP job, which root's worker sends as nobody",
            code == 1 and "security.local_users" in out + errors, out + errors)
    dev.stop()
    dev = Dev("--nodes", "1", "--private=false")
    c.equal("--private=false admits another user", status_for_another_user(dev), (0, ""))
    dev.stop()


def test_slow_rejection(c: checks.Checks) -> None:
    """The server closes the first connection, and does not accept the next one before the command's time is over."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        command = processes.start([BIN, "status", "-a", f"127.0.0.1:{server.getsockname()[1]}", "--timeout", "1500ms"],
                                  stderr=subprocess.PIPE, text=True)
        server.accept()[0].close()
        errors = command.communicate(timeout=60)[1]
    c.check("the advice survives a last try that times out", "limits.connections" in errors, errors)


if __name__ == "__main__":
    checks.run(test_banner, test_private, test_slow_rejection)
