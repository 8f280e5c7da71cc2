#!/usr/bin/env tools/python
"""A worker keeps its identity through renaming, copying and rebooting, and mistakes in naming it are reported.

A UTS namespace stands for a host name, and a PID namespace for a boot. A worker that is process 1
takes SIGTERM as the end of its container, which it announces like a shutdown.
"""
import json
import os
import shutil
import signal
import socket
import struct

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN
from tests.system.lib.fixture import Fixture


class World(Fixture):
    def __init__(self):
        super().__init__(3, workers=False)

    def boot(self, host, directory, node=0, *flags):
        with open(self.dir / f"{directory}.log", "ab") as log:
            return processes.start(
                ["unshare", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c",
                 'hostname "$0" && exec "$@"', host, BIN, "worker", "--node", self.cluster.nodes[node].address,
                 "--data-dir", str(self.dir / directory), "--drain", "100ms", *flags], stdout=log, stderr=log)

    def shut_down(self, host):
        os.kill(int(open(f"/proc/{host.pid}/task/{host.pid}/children").read()), signal.SIGTERM)
        host.wait(30)

    def status(self):
        return self.json("status")

    def worker(self, state="live"):
        return checks.poll_for(lambda: next((w for w in self.status()["workers"] if w["state"] == state), None), 30)


def test_identity(c, w):
    w.host = w.boot("web1", "w", 0, "--label", "zone=east")
    c.equal("the id comes from the host name", w.worker()["id"], "worker-web1")
    # The cluster can list a worker that has not finished joining. Such a worker cannot report its shutdown.
    c.require("the worker has joined", checks.poll_for(lambda: "joined a node" in (w.dir / "w.log").read_text(), 30))
    w.shut_down(w.host)
    c.check("a shutdown is recorded at once", w.status()["workers"][0]["stopped"], w.status())
    c.check("and is not a lost worker", "worker-web1" not in w.cluster.cli("check")[1])
    w.host = w.boot("web1.example.com", "w", 0, "--label", "zone=east")
    c.equal("it survives a new name", (w.worker()["id"], w.worker()["host"]), ("worker-web1", "web1.example.com"))


def test_copy(c, w):
    # The worker is running, and may rename a temporary file at any time.
    shutil.copytree(w.dir / "w", w.dir / "copy", symlinks=True, ignore=shutil.ignore_patterns("*.new"))
    copy = w.boot("clone", "copy", 1)
    c.check("a copy on another node raises an alarm",
            checks.poll_for(lambda: "on host clone" in json.dumps(w.status()["alarms"]), 30), w.status()["alarms"])
    c.equal("and the original keeps its jobs", w.cli("job", "submit", "--follow", "--", "hostname"),
            "web1.example.com\n")
    w.shut_down(copy)
    (w.dir / "copy/copy").write_text("recorded after a minute\n")
    w.shut_down(w.host)
    copy = w.boot("clone", "copy", 1)
    c.check("a known copy does not take over while the original is down",
            checks.poll_for(lambda: (w.dir / "copy.log").read_text().count("worker started") == 2 and
                            "another machine" in (w.dir / "copy.log").read_text().split("worker started")[2], 30))
    w.shut_down(copy)
    w.host = w.boot("web1.example.com", "w", 0, "--label", "zone=east")
    c.equal("so the original returns", w.worker()["host"], "web1.example.com")


def test_warnings(c, w):
    def warning(*args):
        return w.cluster.cli(*args, "--shell", "true")[2]
    c.check("a misspelled host",
            "did you mean web1?" in warning("schedule", "create", "a", "--cron", "@daily", "--host", "wbe1"))
    c.check("why repeats it", "no known worker is named wbe1" in w.cli("why", "a"))
    c.check("a misspelled selector", "did you mean zone=east?" in warning("job", "submit", "--require", "zone=esat"))
    c.check("a user that the worker does not allow",
            "worker.users" in warning("job", "submit", "--host", "web1", "--user", "nobody"))
    c.equal("a known host has none", warning("job", "submit", "--host", "web1"), "")


def test_exit_codes(c, w):
    def run(*args):
        job = json.loads(w.cluster.cli("job", "submit", "--wait", "-o", "json", *args)[1])
        return job["state"].removeprefix("JOB_STATE_"), job["exit_code"]
    c.equal("an accepted code", run("--ok-exit", "24", "--ok-exit", "1", "--shell", "exit 24"), ("COMPLETED", 24))
    c.equal("another code", run("--ok-exit", "24", "--shell", "exit 23"), ("FAILED", 23))
    for line, expected in [
            ("test -x /nonexistent -a \\! -d /run/systemd/system && certbot renew", 0),
            ('[ "$(echo "a && b")" = c ] && exit 5', 0),
            ("command -v nonexistent >/dev/null 2>&1 && exit 5", 0),
            ("[ -d / ] && [ -d /nonexistent ] && exit 5", 0),
            ("[ -d / ] && false", 1),
            ("[ -d /nonexistent ] && true || exit 6", 6),
            ("[ -d /nonexistent ] && true; false", 1),
            ("[ 1 -eq ] && true", 2),
            ("[ -d /nonexistent ] && true; exit $?", 1),
            ("test -d /nonexistent", 1),
            ("cd /nonexistent && true", 2)]:
        c.equal(f"as an entry: {line}", run("--like-cron", "--shell", line)[1], expected)
    c.equal("other jobs have no guards", run("--shell", "[ -d /nonexistent ] && true"), ("FAILED", 1))


def test_container_stops(c, w):
    def started():
        return len((w.dir / "starts").read_text()) if (w.dir / "starts").exists() else 0
    job = w.cli("job", "submit", "--shell", f"echo >>{w.dir}/starts; sleep 600").strip()
    for count in range(1, 6):
        c.require(f"attempt {count} starts", checks.poll_for(lambda n=count: started() == n, 30))
        w.shut_down(w.host)
        w.host = w.boot("web1", "w")
    c.check("a job outlasts five stops of its worker's container", checks.poll_for(lambda: started() == 6, 30))
    w.cli("job", "cancel", job)
    c.check("a clean reboot logs no damage", "truncated" not in (w.dir / "w.log").read_text())


def test_restarts(c, w):
    """The worker has a private /run, in which the test plays the init system."""
    def run_level(level):
        return struct.pack("hi376x", 1, ord(level))

    def stop_five_times(name, files):
        run, starts = w.dir / name, w.dir / f"{name}.starts"
        starts.touch()
        for path, content in files.items():
            (run / path).parent.mkdir(parents=True, exist_ok=True)
            (run / path).write_bytes(content)
            (run / path).chmod(0o755)
        job = w.cli("job", "submit", "--require", f"init={name}", "--shell", f"echo >>{starts}; sleep 600").strip()
        for count in range(1, 6):
            worker = w.cluster.start_worker(name, "--drain", "100ms", "--label", f"init={name}", prefix=[
                "unshare", "--mount", "sh", "-c", 'mount --bind "$0" /run && PATH=/run:$PATH exec "$@"', str(run)])
            c.require(f"{name}: attempt {count} starts",
                      checks.poll_for(lambda n=count: starts.stat().st_size == n, 30))
            worker.terminate()
            worker.wait(30)
        return w.json("job", "get", job)["state"].removeprefix("JOB_STATE_")

    for name, files, state in (
            ("running", {"systemd/system/x": b"", "systemctl": b"#!/bin/sh\necho degraded"}, "PENDING"),
            ("silent", {"systemd/system/x": b"", "systemctl": b"#!/bin/sh\nexit 1"}, "FAILED"),
            ("level2", {"utmp": run_level("2")}, "PENDING"), ("level6", {"utmp": run_level("6")}, "FAILED")):
        c.equal(f"{name}: only a possible shutdown of the host counts", stop_five_times(name, files), state)


def test_service_status(c, w):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(w.dir / "notify"))
        manager.settimeout(30)

        def wait_for(text):
            while text not in (status := manager.recv(512).decode()):
                continue
            return status
        w.cluster.start_worker("told", prefix=["env", f"NOTIFY_SOCKET={w.dir}/notify"])
        c.check("systemd learns of the connection", wait_for("told is connected to"))
        for node in w.cluster.nodes:
            node.kill()
        c.check("and of its loss", wait_for("told is not connected"))


def main():
    checks.need_root("to create namespaces")
    w = World()
    checks.run(*checks.bind(w, test_identity, test_copy, test_warnings, test_exit_codes, test_container_stops,
                            test_restarts, test_service_status),
               on_failure=lambda: print((w.dir / "w.log").read_text()[-3000:]))


if __name__ == "__main__":
    main()
