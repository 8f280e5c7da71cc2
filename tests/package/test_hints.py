#!/usr/bin/env tools/python
"""Goal: a newcomer who runs a suggested command gets the latest edition, and one who omits it learns the consequences.

Method: tests/lint/edition_hints.py finds the commands in the program, the dashboard and the packages. Each one runs
on a newly booted host with the package, whose cluster then reports its editions. test_services.sh prepares the hosts.
"""
import json
import re
import shlex
import sys

from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT

sys.path.append(str(ROOT / "tests/lint"))
import edition_hints  # noqa: E402
from advice_sources import LATEST_EDITION, VALUE, mentions  # noqa: E402

TOOL = str(ROOT / "tools/hosts.sh")
# The values that the program inserts into its messages.
VALUES = {"--node.id": "1", "--node.data_dir": "/var/lib/node", "--node.peer_listen": "127.0.0.1:7402"}
OLD_NODE = "chronos server --bootstrap --node.data_dir old --worker.enabled=false --security.insecure_bind"
NOTICE = "Chronos uses the defaults of edition "
DRAWBACK = "A timed pause replaces a longer pause"


class Host:
    """A host on which the package is installed, and nothing is set up."""

    def __init__(self, c: checks.Checks, number: int = 1) -> None:
        self.c, self.number = c, str(number)
        for words in ("destroy", "1", "2"), ("up", self.number):
            code, _, err = processes.run([TOOL, *words], seconds=180)
            if code != 0:
                raise checks.Abort(f"hosts.sh {words}: {err}")
        self.must("dpkg -i /root/*.deb")

    def run(self, command: str) -> tuple[int, str]:
        code, out, err = processes.run([TOOL, "run", self.number, command], seconds=180)
        return code, out if code == 0 else out + err

    def must(self, command: str) -> str:
        code, output = self.run(command)
        if code != 0:
            self.c.require(command, False, output)
        return output

    def on_terminal(self, command: str) -> str:
        """Runs the command on a terminal, and confirms its question."""
        return self.must(f"echo yes | script -qec {shlex.quote(command)} /dev/null")

    def start(self, command: str, unit: str = "hint") -> None:
        self.must(f"systemd-run --unit {unit} --same-dir -p StandardOutput=file:/root/{unit}.log {command}")

    def editions(self, kind: str, port: str = "7400") -> set[str]:
        """Returns the editions of the "nodes" or "workers" that have reported one."""
        address = "" if port == "7400" else f"-a 127.0.0.1:{port}"
        code, output = self.run(f"chronos status --local --timeout 2s -o json {address}")
        listed = json.loads(output).get(kind, []) if code == 0 else []
        return {str(x["edition"]) for x in listed if x.get("edition")}


def find_hints() -> list[str]:
    found = {re.sub(r" +#.*", "", m.command) for m in mentions()
             if edition_hints.sets_up(m) and edition_hints.selects_latest(m)}
    return sorted({" ".join(re.sub(rf"(\S+) {VALUE}", lambda m: f"{m[1]} {VALUES[m[1]]}", x).split()) for x in found})


def follow(c: checks.Checks, hint: str) -> None:
    """Runs the hint with what it requires, and then starts the services if its output says so."""
    host, command = Host(c, 2 if "--node.id 2" in hint else 1), hint.split()[1]
    if command == "server" and "--bootstrap" not in hint:
        host.must("chronos restore /shared/chronos.backup --data-dir /var/lib/node --node-id 1 "
                  "--peer-address 127.0.0.1:7402")
    if command == "worker":
        host.must("useradd backup; useradd deploy")
        host.start(f"{OLD_NODE} --node.listen 0.0.0.0:7400 --node.advertise 10.0.0.1:7400", "node")
    if command in ("dev", "server", "worker"):
        host.start(hint)
    else:
        output = host.on_terminal(f"cp /shared/chronos.backup .; {hint}")
        c.check(f"{hint}: names its edition", NOTICE + LATEST_EDITION in output and DRAWBACK not in output, output)
        if "--dry-run" in hint:
            return
        for next_command in re.findall(r"^  (systemctl enable .*)", output.replace("\r", ""), re.M):
            host.must(next_command)
    kind = "nodes" if command in ("dev", "server") else "workers"
    port = hint.partition("--base-port ")[2] or "7400"
    c.check(hint, checks.poll_for(lambda: host.editions(kind, port) == {LATEST_EDITION}, 30, 0.3),
            host.run("cat hint.log; chronos status --local -v")[1])


def test_hints(c: checks.Checks) -> None:
    host = Host(c)
    host.start(OLD_NODE, "node")
    host.must("chronos backup create /shared/chronos.backup --timeout 30s")
    hints = find_hints()
    c.equal("the kinds of hints", {hint.split()[1] for hint in hints}, {"cron", "dev", "server", "setup", "worker"})
    for hint in hints:
        follow(c, hint)


def test_without_edition(c: checks.Checks) -> None:
    host = Host(c)
    output = host.on_terminal("chronos cron enable")
    c.check("cron enable names edition 1, its drawbacks and the remedy before it asks",
            re.search(f"{NOTICE}1.*{DRAWBACK}.*--edition {LATEST_EDITION}.*Type yes", output, re.S), output)
    c.equal("the default is unchanged", host.editions("workers"), {"1"})
    c.check("status names it on a terminal", re.search(r"Edition\S* +1; ", host.on_terminal("chronos status")))
    for command in "status", "check", "cron status", "cron enable --yes":
        output = host.run(f"chronos {command} 2>&1")[1]
        c.check(f"{command} does not name it elsewhere", "edition" not in output.lower(), output)


if __name__ == "__main__":
    checks.run(test_hints, test_without_edition)
