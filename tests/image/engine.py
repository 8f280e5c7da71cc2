"""The image under test, and the Podman commands that its tests share."""
import os
import re

from tests.system.lib import processes
from tests.system.lib.cluster import ROOT

VERSION = re.findall(r"project\(chronos VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text(encoding="utf-8"))[0]
IMAGE = os.environ.get("CHRONOS_IMAGE") or f"chronos:{VERSION}"
NAME = f"chronos-test-{os.getpid()}"  # The name of the container, and of its volume.


def run(*argv: str) -> str:
    """Returns the output of a command. If the command fails, the result starts with "FAILED"."""
    code, out, err = processes.run(list(argv), seconds=120)
    return str(out).strip() if code == 0 else f"FAILED ({code}): {out}{err}"


def inside(*argv: str) -> str:
    return run("podman", "exec", NAME, *argv)
