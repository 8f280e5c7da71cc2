#!/usr/bin/python3
"""Programs that were written for the SDKs of earlier releases still compile and pass their tests.

Each folder of tests/released/consumers has the frozen programs of one release. They are checked with tsc and mypy in
strict mode, and then run against today's SDKs and a real node. The failures must be exactly those of breaks.toml.

Usage: check_consumers.py BUILD_DIR [VERSION SDK_DIR]

With the last two arguments, the programs of VERSION use the built SDKs in SDK_DIR, and no failure is expected.
"""
import concurrent.futures
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tomllib
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = ROOT / (sys.argv[1] if len(sys.argv) > 1 else "build/release")
sys.path[:0] = [str(ROOT), str(ROOT / "tools")]
os.environ["CHRONOS_BIN"] = str(BUILD / "chronos")

from suite import releases  # noqa: E402

from tests.system.lib.cluster import Cluster, temporary_directory  # noqa: E402

CONSUMERS = ROOT / "tests/released/consumers"
TOOLS = ROOT / "sdk/typescript/node_modules"
# No program for this release or a later one may break.
FIRST_STABLE = (0, 6, 0)


class Failure(NamedTuple):
    where: str  # FILE:LINE for a type error, FILE:TEST for a test, or FILE if the program did not finish its tests
    text: str


def execute(directory, *command, **variables):
    """Returns the exit code and the output."""
    done = subprocess.run([str(word) for word in command], cwd=directory, env={**os.environ, **variables}, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return done.returncode, done.stdout


def diagnostics(tool, pattern, code, output):
    found = [Failure(f"{file}:{line}", text) for file, line, text in re.findall(pattern, output, re.M)]
    return found if found or code == 0 else [Failure(tool, output)]


def compile_typescript(directory, files):
    """Also writes the JavaScript, which tsc does in spite of type errors."""
    return diagnostics("tsc", r"^(\S+)\((\d+),\d+\): error (.*(?:\n .*)*)", *execute(
        directory, "node", TOOLS / "typescript/bin/tsc", "--strict", "--exactOptionalPropertyTypes",
        "--noUncheckedIndexedAccess", "--noImplicitOverride", "--noPropertyAccessFromIndexSignature",
        "--noErrorTruncation", "--module", "nodenext", "--target", "es2022", "--lib", "es2022", "--types", "node",
        *files))


def check_python(directory, files, sdk):
    return diagnostics("mypy", r"^(\S+):(\d+): error: (.*)", *execute(
        directory, sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent",
        "--enable-incomplete-feature=Unpack", f"--cache-dir={BUILD / 'mypy-consumers'}", *files,
        MYPYPATH=str(sdk / "python")))


def run_program(directory, file):
    """Returns the number of tests and their failures."""
    if file.endswith(".py"):
        code, output = execute(directory, sys.executable, file, PYTHONPATH=str(directory / "sdk"),
                               PYTHONDONTWRITEBYTECODE="")
        count, failed = r"^Ran (\d+) tests", r"^(?:ERROR|FAIL): (\w+) .*\n-+\n((?:.+\n)+)"
    else:
        code, output = execute(directory, "node", "--test-reporter=tap", file.removesuffix("ts") + "js")
        count, failed = r"^# tests (\d+)", r"^not ok \d+ - (.*)\n((?: .*\n)+)"
    tests = sum(map(int, re.findall(count, output, re.M)))
    found = [Failure(f"{file}:{name}", text) for name, text in re.findall(failed, output, re.M)]
    return tests, found if tests and bool(found) == bool(code) else [Failure(file, output)]


def may_break(where):
    """Returns true if the place is in the folder of a release before FIRST_STABLE."""
    version = re.match(r"(\d+)\.(\d+)\.(\d+)/", where)
    return bool(version) and tuple(map(int, version.groups())) < FIRST_STABLE


def compare(failures, breaks):
    """Returns the problems. Each listed break accounts for exactly one failure."""
    problems, left = [], list(failures)
    for entry in breaks:
        if set(entry) != {"shows", "reason"} or not all(entry["shows"].values()):
            problems.append(f"breaks.toml: an entry needs exactly `reason` and a nonempty text in `shows`: {entry}")
            continue
        for where, text in entry["shows"].items():
            if not may_break(where):
                problems.append(f"{where}: breaks.toml may list only programs for releases before "
                                f"{'.'.join(map(str, FIRST_STABLE))}; repair the SDK")
            elif match := next((each for each in left if each.where == where and text in each.text), None):
                left.remove(match)
            else:
                problems.append(f"{where}: breaks.toml lists {text!r}, which no longer occurs; remove it")
    return problems + [f"{each.where}: {each.text}" for each in left]


def test_compare():
    def listed(where):
        return Failure(where, "TS1: missing x"), {"reason": "r", "shows": {where: "missing x"}}

    for where in ("0.6.0/a.ts:1", "0.10.0/a.ts:1", "1.0.0/a.ts:1", "tsc"):
        failure, entry = listed(where)
        assert compare([failure], [entry]), where
    failure, entry = listed("0.5.0/a.ts:1")
    assert not compare([failure], [entry])
    for failures, breaks in (([failure], []), ([], [entry]), ([failure] * 2, [entry]),
                             ([failure._replace(text="missing y")], [entry]), ([failure], [{**entry, "more": 1}])):
        assert compare(failures, breaks), (failures, breaks)


def main():
    test_compare()
    for release in releases():
        if release.has_suites and not all(any(CONSUMERS.glob(f"{release.version}/{name}")) for name in ("*.py", "*ts")):
            raise SystemExit(f"{CONSUMERS}/{release.version}: tools/releases.txt lists this release with suites; "
                             "add a Python and a TypeScript program for it")
    version, sdk = (sys.argv[2], pathlib.Path(sys.argv[3]).resolve()) if len(sys.argv) > 2 else ("*", ROOT / "sdk")
    if code := subprocess.run([ROOT / "sdk/typescript/build.sh"]).returncode:
        return code
    directory = pathlib.Path(temporary_directory())
    shutil.copytree(CONSUMERS, directory, dirs_exist_ok=True)
    shutil.copytree(sdk / "python/chronos_tasks", directory / "sdk/chronos_tasks")  # This copy can cache its bytecode.
    (directory / "node_modules").mkdir()
    (directory / "node_modules/chronos-tasks").symlink_to(sdk / "typescript")
    (directory / "node_modules/@types").symlink_to(TOOLS / "@types")
    python, typescript = ([str(path.relative_to(CONSUMERS)) for path in sorted(CONSUMERS.glob(f"{version}/{name}"))]
                          for name in ("*.py", "*ts"))
    if not python or len(python) != len(typescript):
        raise SystemExit(f"{CONSUMERS}/{version}: expected one Python and one TypeScript program for each release")

    cluster = Cluster(1, workers=False)
    os.environ.update(CHRONOS_ADDRESS=cluster.addresses, CHRONOS_TOKEN="")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        mypy = pool.submit(check_python, directory, python, sdk)
        failures = compile_typescript(directory, typescript)
        runs = [run_program(directory, file) for file in python + typescript]
        failures += mypy.result() + [failure for _, found in runs for failure in found]

    breaks = tomllib.loads((CONSUMERS / "breaks.toml").read_text(encoding="utf-8"))["break"] if version == "*" else []
    problems = compare(failures, breaks)
    print(*problems, f"{len(runs)} programs with {sum(tests for tests, _ in runs)} tests, "
          f"{sum(len(entry['shows']) for entry in breaks)} listed breaks: {len(problems)} problems", sep="\n")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
