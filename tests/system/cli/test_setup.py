#!/usr/bin/python3
"""From the package to a cluster of three servers, by the README alone.

Goal: the commands of the README, as written, make three nodes with workers, and a job runs there as
the user that jobs have; `chronos setup` asks for what it cannot know, refuses what is wrong, and
replaces nothing by itself. Method: real processes in network namespaces of this test, started by the
command lines of the packaged services, with this test in the place of apt and systemd.
"""
import json
import os
import pathlib
import re
import shlex
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import hosts  # noqa: E402

hosts.own_namespace()

import checks  # noqa: E402
import processes  # noqa: E402
from cluster import BIN, ROOT, temporary_directory  # noqa: E402

HEADING = "## On three servers"


class World:
    def __init__(self):
        self.hosts = hosts.Hosts(temporary_directory(), 3)
        self.token = None

    def etc(self, host):
        return f"{self.hosts.directory}/etc{host}"

    def log(self, host):
        path = pathlib.Path(f"{self.hosts.directory}/log{host}")
        return path.read_text(encoding="utf-8") if path.exists() else ""

    def run(self, host, *words):
        """A command; in the place of /etc/chronos there is a directory for each host."""
        more = ["--dir", self.etc(host)] if words[1:2] == ("setup",) else []
        argv = [BIN if words[0] == "chronos" else words[0], *words[1:], *more]
        return processes.run(self.hosts.on(host, *argv), seconds=30, env={**os.environ, "HOME": "/"})

    def options(self, host, name):
        """As systemd reads an EnvironmentFile."""
        text = pathlib.Path(f"{self.etc(host)}/{name}.env").read_text(encoding="utf-8")
        return re.search(r'^CHRONOS_\w+="(.*)"$', text, re.M)[1].split()

    def start(self, host, service):
        """The service's own command line."""
        unit = (ROOT / f"packaging/systemd/{service}.service.in").read_text(encoding="utf-8")
        name = "worker" if service.endswith("worker") else "server"
        words = re.search(r"^ExecStart=(.*)$", unit, re.M)[1].split()
        assert words.pop() == f"$CHRONOS_{name.upper()}_OPTIONS"
        words = [w.replace("@CMAKE_INSTALL_PREFIX@/bin/chronos", BIN)
                 .replace("/etc/chronos", self.etc(host)).replace("chronos-jobs", "nobody")
                 .replace("/var/lib/chronos-worker", f"/var/lib/worker{host}") for w in words]
        small = ["--wal.segment_bytes", "1MiB"] if name == "server" else ["--id", f"server{host}"]
        log = open(f"{self.hosts.directory}/log{host}", "ab")  # pylint: disable=consider-using-with
        processes.start(self.hosts.on(host, *words, *self.options(host, name), *small), stdout=log,
                        stderr=log)

    def status(self):
        code, out, err = self.run(1, "chronos", "cluster", "status", "-o", "json")
        return json.loads(out) if code == 0 else {"error": err}

    def is_whole(self):
        s = self.status()
        return len([n for n in s.get("nodes", []) if n["membership"] == "voter" and
                    n["is_alive"]]) == 3 and \
            {w["id"] for w in s["workers"] if w["state"] == "live"} == \
            {"server1", "server2", "server3"}


def written():
    """(hosts, words) of each command in that part of the README, in its order."""
    text = (ROOT / "README.md").read_text(encoding="utf-8").split(f"\n{HEADING}\n", 1)[1]
    where = ()
    for line in re.search(r"^```\n(.*?)^```$", text, re.S | re.M)[1].splitlines():
        if line.startswith("# "):
            where = (1,) if "first" in line else (2, 3) if "others" in line else (3,)
        else:
            yield where, shlex.split(line)


def test_unknown(c, w):
    """What cannot be known is asked for, and what is wrong is refused; nothing is written."""
    for words, says in ((("node", "chronos-join:x"), "join token is incomplete"),
                        (("node",), "missing argument: TOKEN"),
                        (("first", "--address", "127.0.0.1"), "that other machines can reach"),
                        (("first", "--address", "10.0.0.1:7400"), "without a port"),
                        (("first", "--users", "a b"), "comma-separated list")):
        code, _, err = w.run(1, "chronos", "setup", *words)
        c.check(f"refused: {' '.join(words)}", code == 2 and says in err, (code, err))
    w.run(1, "ip", "addr", "add", "10.0.0.77/24", "dev", "eth0")
    code, _, err = w.run(1, "chronos", "setup", "first")
    c.check("two addresses: it asks which", code == 2 and "10.0.0.1, 10.0.0.77" in err, (code, err))
    w.run(1, "ip", "addr", "del", "10.0.0.77/24", "dev", "eth0")
    c.check("nothing was written", not os.path.exists(w.etc(1)))


def test_written(c, w):
    for where, words in written():
        for host in where:
            if words[0] == "apt":
                continue
            if words[0] == "systemctl":
                for service in words[3:]:
                    w.start(host, service)
                    checks.wait_for(pathlib.Path(f"{w.hosts.data(host)}/server-address").exists, 20)
                continue
            if words[1:3] == ["cluster", "status"]:
                c.require("three nodes and their workers", checks.wait_for(w.is_whole, 20),
                          (w.status(), w.log(2)[-800:]))
            code, out, err = w.run(host, *(w.token if word == "TOKEN" else word for word in words))
            c.require(f"server {host}: {' '.join(words)}", code == 0 and out, (err, w.log(host)[-800:]))
            if words[2] == "join-token":
                w.token = out.strip()
            if words[1] == "setup":
                c.check("it says the next command", "--config" in out or "systemctl" in out, out)
    c.check("a job ran", os.uname().nodename in out, out)


def test_users(c, w):
    code, out, err = w.run(2, "chronos", "job", "submit", "--follow", "--", "id", "-un")
    c.check("jobs run as the user that jobs have", code == 0 and "nobody" in out, (code, out, err))
    code, out, err = w.run(2, "chronos", "job", "submit", "--wait", "--user", "root", "--", "true")
    c.check("and nobody's as root", code != 0, (code, out, err))


def test_again(c, w):
    """A machine that is configured stays as it is, until somebody says otherwise."""
    etc = pathlib.Path(w.etc(1))
    before = {p.name: p.read_bytes() for p in etc.iterdir()}
    code, _, err = w.run(1, "chronos", "setup", "first")
    c.check("refused, with the way out", code == 1 and "--replace" in err, (code, err))
    c.equal("nothing has changed", {p.name: p.read_bytes() for p in etc.iterdir()}, before)
    code, _, err = w.run(1, "chronos", "setup", "first", "--replace", "--users", "backup,deploy")
    c.equal("--replace does it", code, 0)
    c.check("with the users", b"--users backup,deploy" in (etc / "worker.env").read_bytes())
    c.equal("and keeps the old files", {p.name[:-4]: p.read_bytes() for p in etc.glob("*.old")}, before)
    c.equal("secrets are root's", {p.name: oct(p.stat().st_mode & 0o777) for p in
                                   pathlib.Path(w.etc(2)).iterdir()},
            {"chronos.yaml": "0o644", "server.env": "0o600", "worker.env": "0o600"})


if __name__ == "__main__":
    WORLD = World()
    checks.run(*checks.bind(WORLD, test_unknown, test_written, test_users, test_again))
