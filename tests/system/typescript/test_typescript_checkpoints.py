#!/usr/bin/env tools/python
"""TypeScript handlers save checkpoints, resume from them, return their jobs during a drain, and show live output.

The test installs the package, and runs programs/checkpoints.mjs against a real node.
"""
import os
import re

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.cluster import BIN, Cluster


def test_cases(c: checks.Checks) -> None:
    project = node_sdk.install()
    cluster = Cluster(1, workers=False, flags=("--worker.heartbeat_interval", "250ms"))
    env = {"PATH": os.environ["PATH"], "CHRONOS_BIN": BIN, "CHRONOS_ADDRESS": cluster.addresses}
    code, output, errors = processes.run(["node", "--test-reporter=tap", "checkpoints.mjs"],
                                         seconds=600 * checks.patience(), env=env, cwd=project)
    failed = "; ".join(re.findall(r"^ +not ok \d+ - (.*)", output, re.MULTILINE))
    c.check("the cases of checkpoints pass", code == 0 and "pass" in output, f"{failed}\n{output}{errors}")


if __name__ == "__main__":
    checks.run(test_cases)
