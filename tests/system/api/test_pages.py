#!/usr/bin/python3
"""The dashboard as people use it: web/test/test_pages.js in a browser, against a real node.

The packages of web/package.json come from a registry, not from apt: without them this says so.
"""
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import checks  # noqa: E402
import processes  # noqa: E402
from cluster import BIN, ROOT, Cluster  # noqa: E402


def test_in_browser(c, world):
    world.start()
    status, out, err = processes.run(
        ["node", str(ROOT / "web/test/test_pages.js")], seconds=120,
        env={**os.environ, "CHRONOS_BIN": BIN, "CHRONOS_ADDRESS": world.addresses})
    print(out, err)
    c.equal("what people do with the dashboard", status, 0)


def main():
    there = subprocess.run([str(ROOT / "web/packages.sh"), "all"], check=False)
    if there.returncode != 0:
        print("not run: the packages of web/package.json are not here")
        return
    world = Cluster(1, start=False)
    checks.run(*checks.bind(world, test_in_browser), on_failure=world.print_logs)


if __name__ == "__main__":
    main()
