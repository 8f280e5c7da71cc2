#!/usr/bin/env tools/python
"""Goal: the scripts of tests/bench accept the commands that docs/internals/performance.md gives for them.

Method: each script runs with a small load, and must print its last result. No time is checked.
"""
import re
import subprocess

from tests.system.lib import checks
from tests.system.lib.cluster import BIN, ROOT

PAGE = (ROOT / "docs/internals/performance.md").read_text("utf-8")


def run_script(c, script, documented, arguments, result):
    command = f"tests/bench/{script} build/release/chronos {documented}".strip()
    c.check(f"the page has {command}", f"    {command}\n" in PAGE)
    done = subprocess.run([f"tests/bench/{script}", BIN, *arguments], cwd=ROOT, capture_output=True, text=True,
                          check=False)
    c.check(f"{script} prints its results", done.returncode == 0 and re.search(result, done.stdout, re.M),
            done.stdout + done.stderr)


def failures(c):
    run_script(c, "failures.py", "1000000", ["1000"], r"1 jobs: \{'input_matches': 'order=7', 'task': 't7'\}")


def queue_views(c):
    run_script(c, "queue_activity.py", "views", ["views", "10000"], r"^check: median \d+ ms")


def stalls(c):
    run_script(c, "bench_stalls.py", "", ["--runs", "1", "--only", "SubmitJob: generated spec.(task|http).(name|url)"],
               r"^SubmitJob .* generated spec\.")


checks.run(failures, queue_views, stalls)
