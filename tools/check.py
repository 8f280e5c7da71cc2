#!/usr/bin/env python3
"""The quick answer to a small change: make check. It also names the parts of the release check that the
change can affect.

    tools/check.py [COMMIT]

Looked at is what differs from COMMIT; else from main, or from the commit before when nothing does:

- the unit and golden tests of the release build that contain it, in code or as their script
- the checks of tests/lint that take some seconds
- 300 seeds of the simulator
- the linters, on the changed files

Logs of what fails stay in build/check."""
import collections
import json
import os
import re
import subprocess
import sys
import time

import parts as release_parts
import tiers

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
BUILD = os.path.join(ROOT, "build/release")
LOGS = os.path.join(ROOT, "build/check")
SEEDS = "1-300"
# check_sim.py runs more seeds than all else here, check_packages.sh is about the machine, and
# check_touched.py wants all tests built, check_package.py packages the program, and
# check_linters.sh is slow and tests only the linters. check_typescript_sdk.sh and check_quick_build.sh are slow too.
LEFT_OUT = ("check_sim.py", "check_packages.sh", "check_touched.py", "check_package.py", "check_linters.sh",
            "check_typescript_sdk.sh", "check_quick_build.sh")
COMPILED = re.compile(r"(src|proto|tests/(unit|golden|sim|fuzz))/.*\.(c|h|proto)$|(.*/)?CMakeLists\.txt$|.*\.cmake$")


def output(*command):
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, check=False)
    return done.stdout if done.returncode == 0 else ""


def changed_files(commit):
    """Paths from the root, those of deleted files too, and what they were compared with."""
    def since(commit):
        files = output("git", "diff", "--name-only", "--no-renames", commit)
        return sorted(set((files + output("git", "ls-files", "--others", "--exclude-standard")).split("\n")) - {""})

    if commit:
        if not output("git", "rev-parse", "--verify", "--quiet", f"{commit}^{{commit}}"):
            sys.exit(f"SINCE: {commit} is not a commit; name a branch, a tag or a hash")
        return since(commit), commit
    base = output("git", "merge-base", "HEAD", "main").strip() or "HEAD"
    files = since(base)
    return (files, "main") if files else (since("HEAD~"), "the commit before")


def absolute(path):
    return os.path.normpath(os.path.join(BUILD, path))


def made_from():
    """For each file what ninja makes of it: by build.ninja, and by the headers it noted while compiling."""
    makes = collections.defaultdict(set)
    with open(os.path.join(BUILD, "build.ninja"), encoding="utf-8") as f:
        for line in f:
            edge = re.match(r"build ([^:]+): \S+(.*)", line)
            if edge:
                for path in edge[2].split("||")[0].split():  # behind it: only an order
                    makes[absolute(path)].update(absolute(out) for out in edge[1].split())
    made = None
    for line in output("ninja", "-C", BUILD, "-t", "deps").split("\n"):
        if line.startswith(" "):
            makes[absolute(line.strip())].add(made)
        elif ": #deps" in line:
            made = absolute(line.split(": #deps")[0])
    return makes


def reached(files):
    """All that is made of these files. None: ninja knows one of them not or no longer, so it may be anything."""
    makes = made_from()
    todo = [os.path.join(ROOT, path) for path in files if COMPILED.match(path)]
    if any(path not in makes or not os.path.exists(path) for path in todo):
        return None
    found = set()
    if any(path.endswith(".h") for path in todo):  # what was never compiled may include it
        found = {out for outs in makes.values() for out in outs if out.endswith(".o") and not os.path.exists(out)}
        todo += found
    while todo:
        for path in makes.get(todo.pop(), set()) - found:
            found.add(path)
            todo.append(path)
    return found


def build(*targets):
    done = subprocess.run(["ninja", "-C", BUILD, *targets], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, check=False)
    if done.returncode != 0:
        lines = [line for line in done.stdout.split("\n") if re.search(r"error|FAILED|undefined", line)]
        print("\n".join(lines[:20] or done.stdout.split("\n")[-20:]))
        sys.exit("It does not build.")


def contains(program, names):
    """Of a library a program has only the objects it needs. Each names its source in what debuggers read."""
    with open(program, "rb") as f:
        text = f.read()
    return any(name in text for name in names)


def tests_of(files, found):
    """Names of ctest whose program contains what changed, or whose arguments name it."""
    names = None
    if found is not None:  # src/CMakeFiles/chronos_fsm.dir/fsm/jobs.c.o; __ is the folder above
        objects = [re.search(r"\.dir/(?:__/)*(.*)\.o$", path) for path in found]
        names = [("/" + o[1]).encode() for o in objects if o]
    chosen = []
    for test in json.loads(output("ctest", "--test-dir", BUILD, "--show-only=json-v1") or "{}").get("tests", []):
        program, *arguments = test.get("command", [""])  # ctest omits it if the program is not built
        inside = found is None or program in found and contains(program, names)
        scripts = any(os.path.join(ROOT, path).startswith(argument) for path in files
                      for argument in arguments if argument.startswith(ROOT))
        if inside or scripts:
            chosen.append(test["name"])
    return chosen


class Part:
    """A command that runs beside the others; its output is a log."""

    def __init__(self, name, *command):
        self.name, self.log = name, os.path.join(LOGS, name + ".log")
        with open(self.log, "w", encoding="utf-8") as log:
            self.process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def fails(self):
        """Waits for its end, and says what came of it."""
        code = self.process.wait()
        print("%-7s %s%s" % ("FAILED" if code else "ok", self.name, ", killed by signal %d" % -code if code < 0 else ""),
              flush=True)
        if code:
            with open(self.log, encoding="utf-8", errors="replace") as log:
                print("".join(log.readlines()[-25:]) + "(log: %s)" % os.path.relpath(self.log, ROOT))
        return code != 0


def count(things, name):
    return "%d %s%s" % (len(things), name, "" if len(things) == 1 else "s")


def start_tests(tests):
    names = "^(%s)$" % "|".join(map(re.escape, tests))
    return Part("tests", "ctest", "--test-dir", BUILD, "-j", str(os.cpu_count()), "--timeout", "120",
                "--output-on-failure", "--no-tests=error", "-R", names)


def start_checks():
    folder = os.path.join(ROOT, "tests/lint")
    return [Part(name, "/usr/bin/python3" if name.endswith(".py") else "bash", os.path.join(folder, name),
                 "build/release")
            for name in sorted(os.listdir(folder)) if re.match(r"check_\w+\.(py|sh)$", name) and name not in LEFT_OUT]


def main():
    began = time.monotonic()
    files, base = changed_files(sys.argv[1] if len(sys.argv) > 1 else None)
    print("%d changed, compared with %s" % (len(files), base), flush=True)
    os.makedirs(LOGS, exist_ok=True)
    if not os.path.exists(os.path.join(BUILD, "build.ninja")):
        subprocess.run(["cmake", "--preset", "release"], cwd=ROOT, stdout=subprocess.DEVNULL, check=True)
    build("build.ninja")  # files that are new or gone are in its lists then

    sources = [path for path in files if re.search(r"\.(c|h|py|sh)$", path) and os.path.exists(path)]
    found = reached(files)
    programs = [os.path.relpath(path, BUILD) for path in found or [] if os.path.dirname(path) == BUILD + "/tests"]
    build(*(["all"] if found is None else ["chronos", "chronos-sim", *programs]))
    tests = tests_of(files, found)
    print("built, %.0f s" % (time.monotonic() - began), flush=True)

    parts = [Part("lint", "tools/lint.sh", "files", *sources)] if sources else []
    parts += [start_tests(tests)] if tests else []
    parts += [Part("simulator", os.path.join(BUILD, "chronos-sim"), "--seeds", SEEDS)]
    checks = start_checks()
    failed = [part.name for part in parts + checks if part.fails()]
    took = time.monotonic() - began
    if affected := release_parts.affected(files, tiers.by_part(tiers.all_tests())):
        print("The change can affect these parts of the release check: make release-check PARTS='%s'"
              % " ".join(affected))
    if failed:
        sys.exit("This change fails: %s (%.0f s)." % (", ".join(failed), took))
    print("This change holds as far as a quick look goes: %s, 300 seeds, %s of the tree, %s linted (%.0f s)."
          % (count(tests, "test"), count(checks, "check"), count(sources, "file"), took))


if __name__ == "__main__":
    main()
