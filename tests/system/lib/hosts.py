"""Hosts of a test's own: network namespaces on one bridge, 10.0.0.1, 10.0.0.2, and so on.

Each has a /var/lib/chronos of its own. The test sits on the bridge and reaches them all. Call
own_namespace() first of all: everything ends with the script.
"""
import os
import subprocess

from tests.system.lib import checks

_MARK = "CHRONOS_TEST_HOSTS"
TEST_ADDRESS = "10.0.0.254"


def own_namespace():
    if os.environ.get(_MARK) == "yes":
        return
    os.environ[_MARK] = "yes"
    checks.restart_in_namespaces("--mount", "--net")


def _command(*argv):
    p = subprocess.run(argv, capture_output=True, text=True, check=False)
    if p.returncode != 0:
        raise RuntimeError(f"{' '.join(argv)}: {p.stderr.strip() or p.returncode}")


class Hosts:
    def __init__(self, directory, count):
        """Files of host i are below directory/host<i>."""
        self.directory = directory
        for path in ("/run", "/var/lib"):
            _command("mount", "-t", "tmpfs", "-o", "mode=0755", "tmpfs", path)
        os.mkdir("/var/lib/chronos")
        _command("ip", "link", "set", "lo", "up")
        _command("ip", "link", "add", "hosts0", "type", "bridge")
        _command("ip", "link", "set", "hosts0", "up")
        _command("ip", "addr", "add", f"{TEST_ADDRESS}/24", "dev", "hosts0")
        for i in range(1, count + 1):
            self._add(i)

    def _add(self, i):
        os.mkdir(self.data(i), mode=0o700)
        _command("ip", "netns", "add", f"h{i}")
        _command("ip", "link", "add", f"v{i}", "type", "veth", "peer", "name", "eth0", "netns",
                 f"h{i}")
        _command("ip", "link", "set", f"v{i}", "master", "hosts0", "up")
        _command("ip", "-n", f"h{i}", "addr", "add", f"10.0.0.{i}/24", "dev", "eth0")
        _command("ip", "-n", f"h{i}", "link", "set", "eth0", "up")
        _command("ip", "-n", f"h{i}", "link", "set", "lo", "up")

    def data(self, i):
        """What /var/lib/chronos is there."""
        return f"{self.directory}/host{i}"

    def on(self, i, *argv):
        """The command line that runs this one on host i."""
        return ["nsenter", f"--net=/run/netns/h{i}", "--", "unshare", "--mount", "sh", "-c",
                'mount --bind "$1" /var/lib/chronos && shift && exec "$@"', "sh", self.data(i),
                *argv]
