#!/usr/bin/env tools/python
"""Goal: the Python SDK accepts and converts the lazy annotations of Python 3.14.

Method: a worker and a client run under the interpreter that the test runner installs, or the one in SDK_PYTHON.
"""

import os

from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT, Cluster

PYTHON = os.environ.get("SDK_PYTHON", str(ROOT / "build/django6/bin/python"))


def test_lazy_annotations(c):
    if not os.path.exists(PYTHON):
        raise checks.Skip(f"{PYTHON} is not installed")
    env = {
        "PYTHONPATH": f"{ROOT / 'sdk/python'}:{ROOT / 'tests/system/sdk/porting'}",
        "PYTHONDONTWRITEBYTECODE": "1",
        "CHRONOS_ADDRESS": Cluster(1, workers=False).addresses,
    }
    worker = processes.start([PYTHON, "-m", "chronos_tasks", "lazy_annotations:app", "--processes", "1"], env=env)
    code, output, errors = processes.run(
        [PYTHON, "-c", "import lazy_annotations; lazy_annotations.main()"], seconds=120, env=env
    )
    worker.terminate()
    c.check("classes that are defined later are converted", (code, output) == (0, "2033 True 2030\n"), output + errors)
    c.check(
        "a name that exists only for type checkers is reported",
        "annotation of prices in task lazy:total" in errors,
        errors,
    )
    c.equal("the worker stops cleanly", worker.wait(), 0)


if __name__ == "__main__":
    checks.run(test_lazy_annotations)
