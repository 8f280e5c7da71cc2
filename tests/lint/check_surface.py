#!/usr/bin/python3
"""The public names and defaults of the newest release are all still there and unchanged.

The surface of the built tree is compared with the snapshot in tests/released/surface. It may only grow, and a new
argument of an existing function needs a default. The check first tests itself on a changed copy of the sources.

Usage: check_surface.py BUILD_DIR [--write VERSION]

With --write, a passing check replaces the snapshot with the surface of the tree.
"""
import copy
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
SNAPSHOTS = ROOT / "tests/released/surface"
sys.path.insert(0, str(SNAPSHOTS))

import collect  # noqa: E402

# A change of a copied file, and the problem that it must cause.
MUTANTS = [
    ("proto/chronos/v1/job.proto", " total_timeout_ms = 22;", " whole_timeout_ms = 22;",
     "message JobSpec: total_timeout_ms is missing"),
    ("proto/chronos/v1/job.proto", "@default 5m", "@default 6m", "message JobSpec: run_timeout_ms has changed"),
    ("sdk/python/chronos_tasks/_app.py", "drain_timeout: float = 20", "drain_timeout: float = 21",
     "python App.run(): drain_timeout has changed"),
    ("sdk/python/chronos_tasks/_client.py", "def close(self)", "def close(self, how)",
     "python Client.close(): how is new and required"),
    ("sdk/typescript/src/index.ts", "export { useSentry }", "export { useSentry as sentry }",
     "typescript useSentry() is missing"),
    ("sdk/typescript/src/client.ts", "30_000", "31_000",
     "typescript ClientOptions: callTimeoutMs default 30000 is missing"),
]


def compare(old, new):
    """Yields the problems."""
    for owner, members in old.items():
        if owner not in new:
            yield f"{owner} is missing"
            continue
        for name, value in members.items():
            if name not in new[owner]:
                yield f"{owner}: {name} is missing"
            elif value not in ("required", new[owner][name]):
                yield f"{owner}: {name} has changed from {value!r} to {new[owner][name]!r}"
        yield from (f"{owner}: {name} is new and required" for name, value in new[owner].items()
                    if value == "required" and name not in members)


def test_comparison(surface):
    """Each kind of owner is collected, and the loss or change of one of its members is reported."""
    for kind in ("command chronos job submit", "settings", "metric", "message", "enum", "service", "routes", "YAML",
                 "exit codes", "python", "typescript", *collect.C_TABLES):
        owner = next(owner for owner, members in surface.items() if owner.startswith(kind) and members)
        old, name = {owner: surface[owner]}, next(iter(surface[owner]))
        smaller, changed = copy.deepcopy(old), copy.deepcopy(old)
        del smaller[owner][name]
        changed[owner][name] += "0"
        counts = [len(list(compare(*pair))) for pair in ((old, smaller), (old, changed), (smaller, old))]
        assert counts == [1, 1, 0], kind


def test_collection(surface):
    """Removed names and changed defaults in the sources reach the surface."""
    with tempfile.TemporaryDirectory() as name:
        tree = pathlib.Path(name)
        for folder in ("proto", "sdk/python", "sdk/typescript/src"):
            shutil.copytree(ROOT / folder, tree / folder)
        for file, old, new, _ in MUTANTS:
            (tree / file).write_text((tree / file).read_text("utf-8").replace(old, new), "utf-8")
        changed = dict([*collect.api(collect.Schema(tree / "proto")), *collect.sdks(tree / "sdk")])
    problems = list(compare({owner: members for owner, members in surface.items()
                             if owner.startswith(("message", "python", "typescript"))}, changed))
    for *change, expected in MUTANTS:
        assert any(problem.startswith(expected) for problem in problems), f"{change} did not cause {expected!r}"


def write(path, surface):
    lines = (f"{json.dumps(owner)}:{json.dumps(members, separators=(',', ':'))}"
             for owner, members in sorted(surface.items()))
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")


def main():
    build, *options = sys.argv[1:] or ["build/release"]
    if options and (len(options) != 2 or options[0] != "--write"):
        raise SystemExit(__doc__)
    if code := subprocess.run([ROOT / "sdk/typescript/build.sh"]).returncode:
        return code
    (snapshot,) = SNAPSHOTS.glob("*.json")
    old, new = json.loads(snapshot.read_text("utf-8")), collect.collect(ROOT, ROOT / build)
    problems = list(compare(old, new))
    print(*problems, f"{sum(map(len, old.values()))} names and defaults of release {snapshot.stem}: "
          f"{len(problems)} problems", sep="\n")
    if problems:
        return 1
    test_comparison(new)
    test_collection(new)
    if options:
        snapshot.unlink()
        write(SNAPSHOTS / f"{options[1]}.json", new)
    return 0


if __name__ == "__main__":
    sys.exit(main())
