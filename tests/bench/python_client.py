#!/usr/bin/env tools/python
"""Compares concurrent submits of the Python SDK with a bulk submit, and its conversion of records with that by hand.

    [SDK=path/to/sdk] [OLD_SDK=path/to/sdk] [SDK_PYTHON=python] [ROUNDS=9] tests/bench/python_client.py CHRONOS

Each round times a figure and its baseline against one node. With OLD_SDK, that SDK is measured as well. The models
have the version of pydantic that SDK_PYTHON has.
"""
import json
import os
import pathlib
import subprocess

from tests.bench.comparison import OLD_SDK, PYTHON, SDK, report
from tests.system.lib import processes
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

PROGRAMS = ROOT / "tests/bench/tasks"
WAIT_S = 120


def measure(sdk: pathlib.Path, suffix: str, rounds: int) -> None:
    cluster = Cluster(1, workers=False)
    env = {**os.environ, "CHRONOS_ADDRESS": cluster.addresses, "PYTHONPATH": str(sdk / "python"),
           "PYTHONPYCACHEPREFIX": temporary_directory()}
    worker = processes.start([PYTHON, "-m", "chronos_tasks", "python_calls", "-p", "1"], env=env, cwd=PROGRAMS,
                             stderr=subprocess.DEVNULL)
    try:
        output = subprocess.check_output([PYTHON, "python_calls.py", str(rounds)], env=env, cwd=PROGRAMS,
                                         timeout=WAIT_S)
    finally:
        worker.terminate()
        worker.wait(WAIT_S)
        cluster.nodes[0].kill()
    for name, baseline, pairs in map(json.loads, output.splitlines()):
        report(name + suffix, [pair[0] for pair in pairs], baseline, [pair[1] for pair in pairs])


def main() -> None:
    rounds = int(os.environ.get("ROUNDS", "9"))
    measure(SDK, "", rounds)
    if OLD_SDK:
        measure(OLD_SDK, " with the old SDK", min(rounds, 3))


if __name__ == "__main__":
    main()
