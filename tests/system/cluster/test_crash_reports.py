#!/usr/bin/env tools/python
"""Goal: a fatal signal in a node, a worker or a keeper leaves a stack that the debug symbols resolve to source lines.

Method: each process gets a signal while it waits. CHRONOS_SYMBOLS can name the unpacked symbols of `make dist`.
By default, they are taken from the build directory.
"""
import ctypes
import json
import os
import pathlib
import re
import signal

from tests.system.lib import checks, processes
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import BIN, Cluster, cli

SYMBOLS = pathlib.Path(os.environ.get("CHRONOS_SYMBOLS") or pathlib.Path(BIN).parent)
VERSION = json.loads(cli("version", "-o", "json")[1])
REPORT = re.compile(
    r"^chronos: fatal signal: version=(\S+) build_id=(\w{40}) signal=(\d+)\nchronos: stack: (.*)\n", re.M)
PREVIOUS = "the previous process crashed"


def signal_main_thread(pid, number):
    """kill() would select another thread while the main thread blocks all signals, as it does to start a keeper."""
    if ctypes.CDLL(None, use_errno=True).tgkill(pid, pid, number) < 0:
        raise OSError(ctypes.get_errno(), "tgkill")


def check_report(c, text, number, program, source):
    report = REPORT.search(text)
    c.require(f"{program} reports the signal and a stack", report, text)
    c.equal("with its version", (report[1], int(report[3])), (VERSION["version"], number))
    symbols = next(path for path in (SYMBOLS / f"{program}.debug", SYMBOLS / program) if path.exists())
    c.check("the build id is that of the symbols", report[2] in processes.run(["readelf", "-n", symbols])[1])
    lines = processes.run(["addr2line", "-fips", "-e", symbols, *report[4].split()], seconds=120)[1]
    c.check(f"the stack has a line of {source}", re.search(f" at {source}:[1-9]", lines), lines)
    print(lines, end="")


def test_version(c):
    c.equal("the second word is the version", cli("version")[1],
            f"chronos {VERSION['version']} (commit {VERSION['commit']})\n")
    c.check("the commit is a hash, if it is known",
            re.fullmatch("[0-9a-f]{12}(-modified)?|unknown", VERSION["commit"]), VERSION)


def test_node(c):
    cluster = Cluster(1, workers=False)
    node = cluster.nodes[0]
    signal_main_thread(node.process.pid, signal.SIGSEGV)
    c.equal("the exit status shows the signal", node.wait(12), -signal.SIGSEGV)
    check_report(c, node.log(), signal.SIGSEGV, "chronos", "cmd_server.c")
    for _ in range(2):
        cluster.start()
        node.kill(signal.SIGTERM)
        c.equal("only the next start reports the crash", node.log().count(PREVIOUS), 1)


def test_worker_and_keeper(c):
    cluster = Cluster(1, workers=False)
    directory, log = pathlib.Path(cluster.directory), pathlib.Path(cluster.directory, "w.log")
    worker = cluster.start_worker("w")
    cluster.must("run", "--shell",
                 f"echo $PPID >{directory}/new; mv {directory}/new {directory}/keeper; exec sleep 600")
    wait_for((directory / "keeper").exists, 20)
    keeper = int((directory / "keeper").read_text("ascii"))
    signal_main_thread(keeper, signal.SIGBUS)
    wait_for(lambda: "keeper-crashes" in log.read_text("utf-8"), 20)
    check_report(c, (directory / "w/keeper-crashes").read_text("ascii"), signal.SIGBUS,
                 "chronos-keeper", "life.c")
    cluster.must("job", "cancel", "--queue", "default")
    signal_main_thread(worker.pid, signal.SIGABRT)
    c.equal("the worker's exit status shows the signal", worker.wait(60), -signal.SIGABRT)
    check_report(c, log.read_text("utf-8"), signal.SIGABRT, "chronos", "worker_main.c")
    cluster.start_worker("w")
    c.check("its next start reports the crash", checks.poll_for(lambda: PREVIOUS in log.read_text("utf-8"), 20))


if __name__ == "__main__":
    checks.run(test_version, test_node, test_worker_and_keeper)
