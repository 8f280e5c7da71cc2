#!/usr/bin/env tools/python
"""What a node tells the service manager (Type=notify).

Goal: READY=1 when clients are served and not before, the node's part in the cluster as status, signs
of life that end when the process hangs, STOPPING=1 with enough time at the end; its worker inherits
nothing of it. Method: a real node, and this test in the place of systemd's socket.
"""
import os
import pathlib
import signal
import socket
import time

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, cli, free_base_port, temporary_directory

WATCHDOG_S = 0.3


class Manager:
    """systemd's end of the socket."""

    def __init__(self, name):
        self.name = name
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind("\0" + name[1:] if name.startswith("@") else name)
        self.said = []

    def hear(self, seconds):
        """The next message, or None."""
        self.socket.settimeout(seconds)
        try:
            text = self.socket.recv(4096).decode()
        except TimeoutError:
            return None
        self.said.append(text)
        return text

    def wait_for(self, words, seconds=15):
        end = time.monotonic() + seconds * checks.patience()
        while time.monotonic() < end:
            text = self.hear(max(end - time.monotonic(), 0.01))
            if text and words in text:
                return text
        return None

    def empty(self):
        while self.hear(0.001):
            pass


def start(manager):
    port = free_base_port(1)
    directory = temporary_directory()
    with open(f"{directory}/log", "wb") as log:
        process = processes.start(
            [BIN, "server", "--bootstrap", "--node.data_dir", f"{directory}/data", "--node.listen",
             f"127.0.0.1:{port}", "--node.peer_listen", f"127.0.0.1:{port + 2}",
             "--wal.segment_bytes", "1MiB"], stderr=log, stdout=log,
            env={**os.environ, "NOTIFY_SOCKET": manager.name, "WATCHDOG_USEC": str(int(WATCHDOG_S * 1e6))})
    return process, f"127.0.0.1:{port}", directory


def test_a_life(c):
    m = Manager(f"{temporary_directory()}/notify")
    process, address, directory = start(m)
    first = m.hear(15)
    c.require("the first word is that it serves", first and "READY=1" in first, first)
    c.equal("and it does", cli("cluster", "status", "--local", address=address)[0], 0)
    c.check("it tells what it is in the cluster", m.wait_for("STATUS=node 1: leader, term "), m.said)
    c.check("signs of life come", m.wait_for("WATCHDOG=1") and m.wait_for("WATCHDOG=1"), m.said)
    worker = checks.poll_for(lambda: pathlib.Path(f"{directory}/data/worker.pid").exists() and
                             int(pathlib.Path(f"{directory}/data/worker.pid").read_text()), 10)
    c.check("its worker has heard nothing of the socket",
            worker and b"NOTIFY_SOCKET" not in pathlib.Path(f"/proc/{worker}/environ").read_bytes())
    process.send_signal(signal.SIGSTOP)
    checks.wait_for(lambda: pathlib.Path(f"/proc/{process.pid}/stat").read_text().split()[2] == "T", 5)
    m.empty()
    c.equal("none of a node that hangs", m.hear(2 * WATCHDOG_S), None)
    process.send_signal(signal.SIGCONT)
    c.check("again when it goes on", m.wait_for("WATCHDOG=1"), m.said)
    process.send_signal(signal.SIGTERM)
    last = m.wait_for("STOPPING=1")
    c.check("it says that it stops, and how long that may take",
            last and "EXTEND_TIMEOUT_USEC=3658000000" in last, m.said)
    c.equal("and stops", process.wait(20), 0)


def test_names(c):
    """Abstract sockets, and names that are none."""
    m = Manager(f"@chronos-test-{os.getpid()}")
    process, _, _ = start(m)
    c.check("an abstract socket", m.wait_for("READY=1"), m.said)
    process.send_signal(signal.SIGTERM)
    c.equal("the node stops", process.wait(20), 0)
    m.name = "relative/name"
    process, address, _ = start(m)
    c.equal("a name that is none changes nothing",
            cli("cluster", "status", "--local", "--timeout", "15s", address=address)[0], 0)
    process.send_signal(signal.SIGTERM)
    c.equal("there, too, it stops", process.wait(20), 0)


if __name__ == "__main__":
    checks.run(test_a_life, test_names)
