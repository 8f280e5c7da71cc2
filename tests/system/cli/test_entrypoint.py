#!/usr/bin/env tools/python
"""The entry point of the container image keeps the volumes for development apart from the others.

The test runs the script with the real program, and needs no image. tests/image has the other cases.
"""
import os
import pathlib

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, ROOT, temporary_directory

PATH = f"{os.path.dirname(os.path.abspath(BIN))}:{os.environ['PATH']}"


def start(files: list[str], *arguments: str) -> tuple[int, str, list[str]]:
    """Runs the script on a volume with these files. Returns its exit code, its errors and the remaining files."""
    data = pathlib.Path(temporary_directory())
    for name in files:
        (data / name).touch()
    env = {"PATH": PATH, "CHRONOS_SERVER_NODE_DATA_DIR": str(data)}
    code, _, errors = processes.run([ROOT / "packaging/container/entrypoint.sh", *arguments], env=env)
    return code, errors, sorted(os.listdir(data))


def test_server(c: checks.Checks) -> None:
    files = ["admin-token", "development", "worker-token"]
    code, _, remaining = start(files, "server", "--help")
    c.equal("server removes the marker and the tokens of a failed start with --dev", (code, remaining), (0, []))
    code, errors, remaining = start([*files, "meta"], "server", "--help")
    c.equal("it rejects a cluster for development, and leaves it intact",
            (code, "add --dev" in errors, remaining), (2, True, sorted([*files, "meta"])))
    c.equal("another command changes nothing", start(files, "worker", "--help")[2], files)


if __name__ == "__main__":
    checks.run(test_server)
