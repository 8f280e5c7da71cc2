#!/usr/bin/env tools/python
"""Goal: a program that was written for a release keeps working.

Method: one system test of that release runs against today's program and SDKs, with only the edits of differences.toml.
It passes if its failures are exactly those that this file lists. If a newer test repeats some of its parts but not all,
those parts are left out, unless ALL_PARTS or a hold is set. The script's own output is kept in
build/released/VERSION/build/NAME.log.
Usage: [ALL_PARTS=1] run.py PROGRAM VERSION NAME
"""
import json
import os
import pathlib
import re
import sys

from tests.released import compare, differences, observe, tree
from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, free_base_port, withhold_blocked_port

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(tree.ROOT / "tools"))

import suite  # noqa: E402
import suite_compatibility  # noqa: E402


def entries() -> list[differences.Table]:
    tests = {release.version: suite.released_scripts(release) for release in suite.releases() if release.has_suites}
    try:
        return differences.parse((HERE / "differences.toml").read_text("utf-8"), tests)
    except ValueError as error:
        sys.exit(f"FAILED  tests/released/differences.toml: {error}")


def run_script(root: pathlib.Path, script: pathlib.Path, log: pathlib.Path, variables: dict[str, str]) -> int:
    """Runs a script as the test runner of its release did, and returns its exit status."""
    if script.suffix == ".js" and not tree.install_packages(script.parent):
        checks.skip_script(f"the npm packages of {script.parent} could not be installed")
    command = [sys.executable, str(HERE / "observe.py"), str(script)] if script.suffix == ".py" else \
        suite.script_command(script)
    needs_cluster = suite.needs_cluster(script)
    command = [str(root / "tools/with_cluster.sh"), BIN, *command] if needs_cluster else [*command, BIN]
    # These variables would select only some parts.
    env = {name: value for name, value in os.environ.items() if name not in ("SCENARIOS", "CHRONOS_TEST_PARTS")}
    env |= {"PYTHONPATH": str(root), "CHRONOS_TEST_CHECKOUT": str(tree.ROOT), **variables}
    if needs_cluster or script.suffix == ".sh":  # The other scripts reserve their own ports.
        env["BASE_PORT"] = str(free_base_port())
    if script.name == "test_interop.js":  # This script ignores its argument.
        env["CHRONOS_BIN"] = BIN
    withhold_blocked_port()
    log.unlink(missing_ok=True)
    with open(log, "ab") as output:
        return processes.start(command, cwd=root, env=env, stdout=output, stderr=output).wait()


def main() -> int:
    releases = {release.version: release for release in suite.releases() if release.has_suites}
    if len(sys.argv) != 4 or sys.argv[2] not in releases:
        sys.exit(f"Usage: run.py PROGRAM {'|'.join(releases)} NAME")
    release, name = releases[sys.argv[2]], sys.argv[3]
    scripts = suite.released_scripts(release) or {}
    if name not in scripts:
        sys.exit(f"Release {release.version} has no test {name}. `tools/run_tests.py released --list` lists them.")
    is_held = "CHRONOS_SERVER_CLUSTER_HOLD_LEVEL" in os.environ
    listed = entries()
    expected = [entry for entry in differences.expected(listed) if entry.test == name
                and release.version in entry.releases and entry.only in ("", "held" if is_held else "finalized")]
    root = tree.prepare(release.version, release.commit,
                        [edit for edit in differences.edits(listed) if release.version in edit.releases])
    repeated = set() if is_held or os.environ.get("ALL_PARTS") else \
        suite_compatibility.comparison(release).dispensable_parts(scripts[name])
    log = root / "build" / f"{name}{'.held' if is_held else ''}.log"
    print(f"The output of {scripts[name]} is in {log}", flush=True)
    if repeated:
        print(f"A newer test repeats these parts: {', '.join(sorted(repeated))}", flush=True)
    code = run_script(root, root / scripts[name], log, {
        observe.OMITTED: json.dumps({entry.part: entry.omits for entry in expected if entry.omits}),
        observe.REPEATED: " ".join(repeated)})
    output = log.read_text("utf-8", "replace")
    print(*re.findall(r"^SKIPPED.*|^\d+ passed, .*", output, re.M), sep="\n")
    if code == checks.EXIT_SKIPPED:
        return code
    for entry in expected:
        print(f"expected: {entry.check}" + (f"; not run: {entry.aborts}" if entry.aborts else ""))
    problems = compare.problems(output, code, expected)
    for problem in problems:
        print(f"FAILED  {problem}")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
