#!/usr/bin/env tools/python
"""Goal: the Python SDK works with the oldest Python that its package allows.

Method: that interpreter, which the test runner installs, compiles every module, and runs a worker and a client.
"""

import pathlib

from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

PYTHON = ROOT / "build/python_oldest/bin/python"
SDK = ROOT / "sdk/python"
PROGRAM = """
import asyncio
from chronos_tasks import App

app = App("shop")

@app.task
def add(a: int, b: int) -> int:
    return a + b

@app.task
async def magnitude(a: int) -> int:
    return await asyncio.to_thread(abs, a)

if __name__ == "__main__":
    print(add.submit(1, 2).result(60), magnitude.submit(-4).result(60))
"""


def test_oldest(c):
    if not PYTHON.exists():
        raise checks.Skip(f"{PYTHON} is not installed")
    directory = pathlib.Path(temporary_directory())
    env = {"PYTHONPATH": str(SDK), "PYTHONPYCACHEPREFIX": str(directory / "bytecode")}
    code, output, errors = processes.run([PYTHON, "-m", "compileall", "-q", SDK / "chronos_tasks"], 120, env=env)
    c.require("every module compiles", code == 0, output + errors)

    (directory / "tasks.py").write_text(PROGRAM, encoding="ascii")
    env["CHRONOS_ADDRESS"] = Cluster(1, workers=False).addresses
    worker = processes.start([PYTHON, "-m", "chronos_tasks", "tasks:app", "--processes", "1"], env=env, cwd=directory)
    code, output, errors = processes.run([PYTHON, "tasks.py"], 150, env=env, cwd=directory)
    c.check("a plain and an async handler return their results", (code, output) == (0, "3 4\n"), output + errors)
    worker.terminate()
    c.equal("the worker stops", worker.wait(60), 0)


if __name__ == "__main__":
    checks.run(test_oldest)
