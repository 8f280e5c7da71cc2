#!/usr/bin/env tools/python
"""A clone raises an alarm that names both hosts, whichever of them starts first.

Method: each worker has its own host name and /etc/machine-id in private namespaces, and a clone has a copy of its data
directory. tests/package/clones.sh tests the commands that repair a clone and prepare an image.
"""
import os
import re
import shutil
import subprocess
from unittest import mock

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, ROOT
from tests.system.lib.fixture import Fixture


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(1, workers=False, flags=["--worker.heartbeat_interval", "200ms", "--worker.lease", "3s"])

    def on(self, host: str, machine: str) -> list[str]:
        """Returns the prefix of a command that runs on the host, whose machine id repeats one digit."""
        (self.dir / f"machine{machine}").write_text(machine * 32 + "\n")
        return ["unshare", "--uts", "--mount", "sh", "-ec",
                'hostname "$0"; mount --bind "$1" /etc/machine-id; shift; exec "$@"',
                host, str(self.dir / f"machine{machine}"), BIN]

    def start(self, host: str, machine: str, *flags: str) -> subprocess.Popen[bytes]:
        with open(self.dir / f"{host}.log", "wb") as log:
            return processes.start([*self.on(host, machine), "worker", "--data-dir", str(self.dir / host),
                                    *(flags or ("--node", self.node.address))], stdout=log, stderr=log)

    def join(self, host: str, machine: str, *flags: str) -> subprocess.Popen[bytes]:
        worker = self.start(host, machine, *flags)
        checks.wait_for(lambda: "joined a node" in (self.dir / f"{host}.log").read_text(), 30)
        return worker

    def clone(self, host: str, to: str, *flags: str) -> None:
        stop(self.join(host, "1", *flags))
        shutil.copytree(self.dir / host, self.dir / to, symlinks=True)

    def alarms(self, about: str) -> str:
        return "\n".join(a for a in self.json("status")["alarms"] if about in a and "clone" in a)


def stop(*workers: subprocess.Popen[bytes]) -> None:
    for worker in workers:
        worker.terminate()
        worker.wait(30)


def test_other_machine(c: checks.Checks, w: World) -> None:
    flags = "--node", w.node.address, "--id", "a"
    w.clone("a1", "a2", *flags)
    clone = w.join("a2", "2", *flags)
    c.check("the alarm does not need the original", "host a2 is a clone of host a1" in w.alarms("a1"), w.alarms(""))
    stop(clone)
    clone = w.join("a2", "2", *flags)
    original = w.start("a1", "1", *flags)
    c.check("it survives a restart, and reports the rejected original",
            checks.poll_for(lambda: "on host a1, was rejected" in w.alarms("a2 is a clone"), 30, 0.2), w.alarms(""))
    stop(original, clone)
    keep = [*w.on("a2", "2"), "host", "keep-identity", "--data-dir", str(w.dir / "a2"), "--json"]
    c.equal("a replacement keeps the identity", ["true" in processes.run(keep)[1] for _ in range(2)], [True, False])
    clone = w.join("a2", "2", *flags)
    c.equal("which ends the alarm", w.alarms("a2"), "")
    stop(clone)


def test_same_machine_id(c: checks.Checks, w: World) -> None:
    w.clone("b1", "b2")
    workers = w.join("b2", "1"), w.start("b1", "1")
    c.check("the alarm names both hosts",
            checks.poll_for(lambda: "on host b1" in w.alarms("from host b2"), 30, 0.2), w.alarms(""))
    stop(*workers)


def test_host_of_node(c: checks.Checks, w: World) -> None:
    flags = "--beside", str(w.node.data_dir)
    w.clone("c1", "c2", *flags)
    workers = w.join("c1", "1", *flags), w.join("c2", "2", *flags)
    c.check("a clone with a new id but the node's credentials raises the alarm",
            "host c2 is a clone of host c1" in w.alarms("worker-c2"), w.alarms(""))
    stop(*workers)


def test_no_identity_taken(c: checks.Checks, w: World) -> None:
    w.clone("d1", "d2")
    workers = w.join("d1", "1"), w.join("d2", "2")
    c.equal("a copy with a new id and without credentials raises none", w.alarms("d2"), "")
    stop(*workers)


def test_rebuilt_image(c: checks.Checks, w: World) -> None:
    flags = "--node", w.node.address, "--id", "e"
    image = dict(re.findall(r"^ENV (\w+)=(.*)", (ROOT / "Dockerfile").read_text(encoding="utf-8"), re.M))
    stop(w.join("e", "1", *flags))  # This image does not have the variable yet.
    with mock.patch.dict(os.environ, image):
        for machine in "23":
            worker = w.join("e", machine, *flags)
            c.equal("a rebuilt image raises no alarm", w.alarms("host e "), "")
            stop(worker)
        shutil.copytree(w.dir / "e", w.dir / "e2", symlinks=True)
        workers = w.join("e", "3", *flags), w.start("e2", "3", *flags)
        c.check("a copy that runs concurrently still does",
                checks.poll_for(lambda: "on host e2" in w.alarms("from host e,"), 30, 0.2), w.alarms(""))
        stop(*workers)
    with mock.patch.dict(os.environ, CHRONOS_IGNORE_MACHINE_ID="yes"):
        c.equal("an invalid value is rejected", w.start("f", "1").wait(30), 2)


def main() -> None:
    checks.need_root("to create namespaces")
    if not os.path.exists("/etc/machine-id"):
        checks.skip_script("this machine has no /etc/machine-id to mount over")
    checks.run(*checks.bind(World(), test_other_machine, test_same_machine_id, test_host_of_node,
                            test_no_identity_taken, test_rebuilt_image))


if __name__ == "__main__":
    main()
