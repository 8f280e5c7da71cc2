#!/usr/bin/env tools/python
"""tools/mutate.py reports a mutant as caught only if the mutant causes the expected failure.

Method: mutants with known outcomes are tried on the real simulator, and on a small system test that is added to the
copy of the tree.
"""
import argparse
import functools
import pathlib
import subprocess
import sys

from tests.system.lib import checks
from tests.system.lib.cluster import ROOT, temporary_directory

sys.path.insert(0, str(ROOT / "tools"))
import mutants  # noqa: E402
import mutate  # noqa: E402
from mutation import detectors, entries, memory, process, tree  # noqa: E402

WORK = pathlib.Path(temporary_directory())
SEED_RUN = "tests/sim/sim_range.c", "    *ret_events = r.events;\n"
MODULE, SCRIPT = "sdk/example.py", "tests/system/example/test_example.py"
SCRIPT_TEXT = """
import os, pathlib
from sdk import example

flaky = pathlib.Path(os.environ.get("ONCE", "/dev/null/none"))
if example.VALUE != 1 and not flaky.exists() or "BROKEN" in os.environ:
    if "ONCE" in os.environ:
        flaky.touch()
    print("FAILED  the value is 1")
    raise SystemExit(1)
"""


@functools.cache
def own_tree():
    files = tree.read_checkout() | {MODULE: tree.File(b"VALUE = 1\n", 0o100644),
                                    SCRIPT: tree.File(SCRIPT_TEXT.encode(), 0o100644)}
    return tree.Tree(WORK, files, tree.ReleaseBuild(process.Runner(), ["chronos", "chronos-sim"]))


def attempt(*entry, recorded=None):
    """Returns the verdict and the detector of a mutant. Only the seeds 1 and 2 are searched."""
    trial = detectors.Trial(own_tree(), mutants.Mutant(1, ("example", *entry)), detectors.Controls(),
                            detectors.Search(seeds=2, cpu_s=60, first=False))
    outcome = trial.run(recorded)
    return outcome.verdict.name, outcome.detector


def test_simulator(c):
    def at_seed(seed, statement, recorded=None, **options):
        path, line = SEED_RUN
        return attempt(path, line, f"{line}    if (seed == {seed})\n        {statement};\n",
                       {"says": "wrong"} | options, recorded=recorded)

    fail = 'problem = "wrong"'
    c.equal("a seed beyond the search", at_seed(3, fail), ("SURVIVED", None))
    c.equal("it is recorded", at_seed(3, fail, recorded=3), ("CAUGHT", 3))
    c.equal("the record is outdated", at_seed(2, fail, recorded=1), ("CAUGHT", 2))
    c.equal("another failure", at_seed(2, 'problem = "other"'), ("OTHERS", None))
    c.equal("a kill from outside", at_seed(1, "raise(SIGKILL)", says="."), ("UNDECIDED", None))
    c.equal("invalid arguments", at_seed(1, fail, says=".", sim=["--scenario", "none"]), ("UNDECIDED", None))
    c.equal("a syntax error", at_seed(1, "}"), ("BROKEN", None))
    c.equal("a file that the simulator does not contain",
            attempt("src/main/chronos.c", "#include", " #include", {"says": "."}), ("BROKEN", None))


def test_system_test(c):
    def with_value(value, variables="", says="the value is 1"):
        return attempt(MODULE, "1", value, {"by": [variables + SCRIPT], "says": says})

    c.equal("a mutant of an SDK", with_value("2"), ("CAUGHT", SCRIPT))
    c.equal("a harmless one after it", with_value("+1"), ("SURVIVED", None))
    c.equal("another failed check", with_value("2", says="another check"), ("OTHERS", None))
    c.equal("an exception before the first check", with_value("1 / 0", says="."), ("UNDECIDED", None))
    c.equal("a test that always fails", with_value("2", "BROKEN=1 "), ("UNDECIDED", None))
    c.equal("a test that fails only once", with_value("2", f"ONCE={WORK}/failed "), ("SURVIVED", None))


def test_results(c):
    mutant, edited = (mutants.Mutant(1, ("example", MODULE, "1", "2", {"says": says})) for says in "ab")
    caught, results = detectors.Outcome(detectors.Verdict.CAUGHT, "a", 7), memory.Results(WORK / "results", "tree")
    results.store(mutant, caught)
    c.equal("the same tree and entry", results.last(mutant), (caught, True))
    c.equal("another entry", results.last(edited), (caught, False))
    c.equal("another tree", memory.Results(WORK / "results", "other").last(mutant), (caught, False))
    results.store(mutant, detectors.Outcome(detectors.Verdict.SURVIVED, ""))
    c.equal("a survivor is tried again", results.last(mutant), (None, False))
    c.equal("only the lists of mutants leave the hash of a tree unchanged",
            [tree.digest({path: tree.File(b"", 0)}) == tree.digest({}) for path in ("tools/mutants/a.py", "sdk/a.py")],
            [True, False])
    by_test = detectors.Outcome(detectors.Verdict.CAUGHT, "", "test_a argument")
    memory.update_record(WORK / "record", {"a": caught, "gone": caught}, {"a", "gone"})
    memory.update_record(WORK / "record", {"b": by_test}, {"a", "b"})
    c.equal("the record keeps other mutants", memory.read_record(WORK / "record"), {"a": 7, "b": "test_a argument"})


def test_selection(c):
    known = mutants.load()
    shards = [mutate.select(known, argparse.Namespace(only=[], changed=None, shard=(k, 3))) for k in (1, 2, 3)]
    c.equal("the shards contain each mutant once", sorted(m.number for shard in shards for m in shard),
            [m.number for m in known])
    c.check("a list that is not loaded is an error", any("extra.py is never loaded" in problem for problem in
            entries.problems([], {"tools/mutants/extra.py": tree.File(b"\nMUTANTS = []", 0)})))
    done = subprocess.run([ROOT / "tools/mutate.py", "--changed", "no-such-commit"], capture_output=True, text=True,
                          check=False)
    c.check("an unknown commit is an error", done.returncode == 1 and "no-such-commit" in done.stderr, done)


def test_changed(c):
    checkout, tree.ROOT = tree.ROOT, pathlib.Path(temporary_directory())
    try:
        known = [mutants.Mutant(1, (name, f"{name}.c", "1", "2")) for name in ("same", "edited", "new")]
        for name in "same", "edited":
            (tree.ROOT / f"{name}.c").write_text("1")
        for arguments in "init -q", "add .", "-c user.name=test -c user.email=test@example.com commit -qm first":
            subprocess.run(["git", *arguments.split()], cwd=tree.ROOT, check=True)
        options = argparse.Namespace(only=[], changed="HEAD", shard=(1, 1))
        c.equal("no file has changed", mutate.select(known, options), [])
        for name in "edited", "new":
            (tree.ROOT / f"{name}.c").write_text("11")
        c.equal("an edited and a new file", [m.name for m in mutate.select(known, options)], ["edited", "new"])
    finally:
        tree.ROOT = checkout


if __name__ == "__main__":
    checks.run(test_simulator, test_system_test, test_results, test_selection, test_changed)
