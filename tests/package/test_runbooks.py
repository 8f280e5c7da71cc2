#!/usr/bin/env tools/python
"""The procedures in docs/operations work as they are written, with the real package, apt and systemd.

The steps and checks are those of tests/system/cluster/test_operations.py, but every command runs unchanged on a
booted Debian 12. test_services.sh prepares the hosts' network with tools/hosts.sh, and starts this script on it.
"""
import os
import pathlib
import re

TESTS = pathlib.Path(__file__).resolve().parents[1]
os.environ["CHRONOS_TEST_HOSTS"] = "yes"  # This script is already on the hosts' network.

from tests.system.lib import checks, processes  # noqa: E402
from tests.system.cluster import test_operations as operations  # noqa: E402
from tests.system.lib.services import Servers  # noqa: E402

TOOL = str(TESTS.parent / "tools/hosts.sh")
STATE = pathlib.Path(os.environ["CHRONOS_HOSTS"])


def tool(*words):
    code, out, err = processes.run([TOOL, *map(str, words)], seconds=180)
    if code != 0:
        raise checks.Abort(f"hosts.sh {words}: {out}{err}")


class Machines(Servers):
    """Real hosts in place of the stand-ins. A host boots when it is first used."""

    def __init__(self, _count):
        self.booted = set()
        self.token = ""

    def home(self, host):
        return STATE / f"root{host}/root"

    def data(self, host):
        return STATE / f"root{host}/var/lib/chronos"

    def log(self, host):
        return self.run(host, "journalctl -q -n 30 -u chronos -u chronos-worker")[1]

    def run(self, host, command):
        if host not in self.booted:
            tool("up", host)
            self.booted.add(host)
            # The manual tells the reader to copy the backup, and to confirm apt's question.
            tool("run", host, "mount --bind /shared /var/backups; echo 'APT::Get::Assume-Yes 1;' >/etc/apt/apt.conf")
        return processes.run([TOOL, "run", str(host), command], seconds=120)

    def stop(self, host, service, kill=False):
        self.run(host, f"systemctl stop {service}-by-hand")

    def erase(self, host):
        tool("destroy", host)
        self.booted.discard(host)

    def move(self, host, number):
        self.run(host, f"sed -i 's/^Address=.*/Address=10.0.0.{number}\\/24/' /etc/systemd/network/10-host0.network")
        tool("kill", host)  # The host boots with its new address, on which the node does not listen yet.
        self.booted.discard(host)

    def type(self, host, command):
        if command.startswith("chronos server"):  # It stays in the foreground of another terminal.
            command = f"systemd-run --same-dir --service-type=notify --unit=chronos-by-hand {command}"
        result = self.run(host, re.sub(r"\bTOKEN\b", self.token, command))
        if "join-token" in command:
            self.token = result[1].strip()
        return result


class World(operations.Runbooks, Machines):
    type = Machines.type  # A real host has its own /etc/systemd.


if __name__ == "__main__":
    checks.run(*checks.bind(World(), operations.test_install_and_resize, operations.test_maintenance,
                            operations.test_restore, operations.test_new_machine, operations.test_same_address,
                            operations.test_failures))
