#!/usr/bin/python3
"""Tests tools/run_tests.py: every outcome is counted correctly, and tasks share the machine as
specified. The tasks are small shell commands, which run through the real scheduler."""
import contextlib
import io
import pathlib
import sys
import tempfile
import unittest
from unittest import mock

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tools"))

import run_tests  # noqa: E402
import tiers  # noqa: E402
from run_tests import FAILED, PASSED, SKIPPED, Result  # noqa: E402
from suite import Load, Task  # noqa: E402

CMOCKA_SKIP = """SKIPPED: needs root
[  SKIPPED ] test_a
[  SKIPPED ] test_b
[  PASSED  ] {} test(s).
[  SKIPPED ] 2 test(s), listed below:
[  SKIPPED ] test_a
[  SKIPPED ] test_b
"""


class RunnerTest(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.printed = self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        self.table = self.directory / "tiers.txt"
        self.table.write_text("ci *\n")
        self.enterContext(mock.patch("tiers.TABLE", str(self.table)))

    def task(self, name, script, **fields):
        return Task(name, ["sh", "-c", script, "sh"], cwd=self.directory, **fields)

    def run_tasks(self, *tests):
        scheduler = run_tests.Scheduler(run_tests.with_steps(list(tests)), self.directory, lambda *_: None)
        scheduler.run()
        return [scheduler.results[test] for test in tests]

    def statuses(self, *tests):
        return [result.status for result in self.run_tasks(*tests)]

    def main(self, tests, *arguments):
        """Runs the command line with a journal. Returns its exit status."""
        with mock.patch("tiers.all_tests", return_value=tests), \
                mock.patch("run_tests.LOGS", self.directory), mock.patch("signal.signal"), \
                mock.patch("sys.argv", ["run_tests.py", *arguments]), \
                mock.patch.dict("os.environ", CHRONOS_TEST_JOURNAL=str(self.directory / "journal")):
            return run_tests.main()

    def test_exit_statuses(self):
        scripts = ("true", "exit 1", "exit 77", "kill -9 $$", "echo SKIPPED x; exit 1")
        self.assertEqual(self.statuses(*(self.task(f"t{i}", s) for i, s in enumerate(scripts))),
                         [PASSED, FAILED, SKIPPED, FAILED, FAILED])

    def test_timeout(self):
        with mock.patch.dict(run_tests.TIMEOUT_S, {Load.TIMED: 0.1}):
            result, = self.run_tasks(self.task("hang", "sleep 600", load=Load.TIMED))
        self.assertEqual(result.status, FAILED)
        self.assertIn("timed out", result.detail)

    def test_cmocka_skips(self):
        some, every = self.run_tasks(*(self.task(f"t{n}", f"echo '{CMOCKA_SKIP.format(n)}'") for n in (3, 0)))
        self.assertEqual((some.status, some.skips), (PASSED, ["test_a: needs root", "test_b"]))
        self.assertEqual(every.status, SKIPPED)

    def test_system_test_skips(self):
        (self.directory / "t.py").write_text(
            "import sys\nfrom tests.system.lib import checks\n"
            "def skips(c): raise checks.Skip('no browser')\n"
            "def passes(c): c.check('passes', True)\n"
            "checks.run(*(globals()[name] for name in sys.argv[1:]))\n")
        script = f"'{ROOT}/tools/python' t.py"
        some, every = self.run_tasks(self.task("a", f"{script} skips passes"), self.task("b", f"{script} skips"))
        self.assertEqual((some.status, some.skips), (PASSED, ["skips: no browser"]))
        self.assertEqual(every.status, SKIPPED)

    def test_the_reaper_leaves_the_exit_status_of_a_child(self):
        # The background program keeps the pipe open, so the child is a zombie while the reaper looks.
        (self.directory / "t.py").write_text(
            "import subprocess\nfrom tests.system.lib import processes\n"
            "assert subprocess.run('sleep 0.5 & exit 3', shell=True, capture_output=True).returncode == 3\n")
        self.assertEqual(self.run_tasks(self.task("a", f"'{ROOT}/tools/python' t.py"))[0].status, PASSED)

    def test_unmet_needs(self):
        broken = self.task("broken", "exit 1", is_test=False)
        absent = self.task("absent", "exit 77", is_test=False)
        needs = ((broken,), (absent,), (absent, broken))
        tests = (self.task(f"t{i}", "touch ran", needs=n) for i, n in enumerate(needs))
        self.assertEqual(self.statuses(*tests), [FAILED, SKIPPED, FAILED])
        self.assertFalse((self.directory / "ran").exists())

    def test_build_gets_the_targets_of_its_users(self):
        build = self.task("build.x", 'echo "$@" >targets', is_test=False)
        self.run_tasks(*(self.task(name, "true", needs=(build,), targets=(name, "c")) for name in "ab"))
        self.assertEqual((self.directory / "targets").read_text(), "a b c\n")

    def test_exclusive_task_runs_alone(self):
        def timed(name):
            script = f"touch {name}.on; sleep 0.1; test ! -e x.on; s=$?; rm {name}.on; exit $s"
            return self.task(name, script, load=Load.TIMED)
        alone = self.task("x", 'touch x.on; sleep 0.2; test "$(echo *.on)" = x.on; s=$?; rm x.on; exit $s',
                          load=Load.EXCLUSIVE)
        self.assertEqual(self.statuses(timed("a"), alone, timed("b")), [PASSED] * 3)
        self.assertEqual(self.statuses(alone, timed("a")), [PASSED] * 2)
        computing = timed("c")
        computing.load, alone.load = Load.COMPUTE, Load.ALONE
        self.assertEqual(self.statuses(computing, alone), [PASSED] * 2)
        self.assertEqual(self.statuses(alone, computing), [PASSED] * 2)

    def test_exclusive_tasks_run_before_the_other_timed_tasks(self):
        self.run_tasks(self.task("a", "echo a >>ran", load=Load.TIMED),
                       *(self.task(name, f"echo {name} >>ran", load=Load.EXCLUSIVE) for name in "xy"))
        self.assertEqual((self.directory / "ran").read_text(), "x\ny\na\n")

    def test_computing_tasks_keep_a_low_priority_after_the_timed_tests(self):
        timed = self.task("timed", "true", load=Load.TIMED)
        late = self.task("late", 'test "$(nice)" = 19', needs=(timed,))
        scheduler = run_tests.Scheduler([timed, late], self.directory, lambda *_: None)
        scheduler.run()
        self.assertEqual(scheduler.results[late].status, PASSED)

    def test_user_settings_are_not_inherited(self):
        with mock.patch.dict("os.environ", CHRONOS_TOKEN="secret", SCENARIOS="drain"):
            self.assertEqual(self.statuses(self.task("t", 'test -z "$CHRONOS_TOKEN$SCENARIOS"')), [PASSED])

    def test_selection(self):
        tests = [self.task(name, "true") for name in ("unit.wal", "unit.wal_damage", "fuzz.wal", "lint.tidy")]
        self.table.write_text("system *\nci unit.* fuzz.*\nquick unit.wal\n")

        def names(tier, *only):
            return [test.name for test in tiers.select(tests, tier, list(only))]
        self.assertEqual(names("quick"), ["unit.wal"])
        self.assertEqual(names("ci"), ["unit.wal", "unit.wal_damage", "fuzz.wal"])
        self.assertEqual(names("release"), [test.name for test in tests])
        self.assertEqual(names("lint"), ["lint.tidy"])
        self.assertEqual(names("ci", "wal"), ["unit.wal", "fuzz.wal"])
        self.assertEqual(names("ci", "fuzz", "wal_*", "tidy"), ["unit.wal_damage", "fuzz.wal", "lint.tidy"])
        self.assertRaises(SystemExit, names, "ci", "wa")
        tests.append(self.task("asan.unit.wal", "true"))
        self.assertEqual(names("ci", "unit.wal"), ["unit.wal"])
        self.table.write_text("system *\nsoak asan.*\n")
        self.assertEqual((names("soak"), len(names("release"))), (["asan.unit.wal"], 4))
        self.assertEqual(names("all", "wal"), ["unit.wal", "fuzz.wal", "asan.unit.wal"])

    def test_a_pattern_is_looked_up_in_ci_before_the_later_tiers(self):
        tests = [self.task(name, "true") for name in ("unit.wal", "system.secrets", "races.secrets", "races.tokens")]
        self.table.write_text("system *\nci system.*\nquick unit.*\n")
        for pattern, name in (("secrets", "system.secrets"), ("tokens", "races.tokens"),
                              ("races.secrets", "races.secrets")):
            self.assertEqual([test.name for test in tiers.select(tests, "quick", [pattern])], [name])

    def test_the_table_must_be_complete_and_current(self):
        tests = [self.task(name, "true") for name in "ab"]
        for table, error in ((["ci a"], "b has no tier"), (["ci * c"], "no test matches c"), (["all *"], "with all")):
            self.assertRaisesRegex(SystemExit, error, tiers.assign, tests, table)

    def test_stages(self):
        run_tests.print_total([Result("build.x", PASSED, 4, 8, started=100, is_test=False),
                               Result("unit.a", PASSED, 2, 1, started=104),
                               Result("unit.b", PASSED, 5, 3, started=105)])
        rows = [line.replace(" s", "").split() for line in self.printed.getvalue().splitlines()]
        self.assertIn(["build.x", "1", "0", "4", "4", "8"], rows)
        self.assertIn(["unit", "2", "4", "10", "7", "4"], rows)
        self.assertEqual(rows[-1], ["2", "passed,", "0", "failed"])

    def test_only_a_listed_skip_with_a_reason_is_allowed(self):
        results = [Result("a", PASSED, skips=["one", "two"]), Result("b", SKIPPED, skips=["three"])]
        with mock.patch("run_tests.allowed_skips", return_value=["a: one -- a reason", "b: *"]):
            failures = run_tests.unlisted_skips(results)
        self.assertEqual([failure.name for failure in failures], ["a: two", "b: three"])

    def test_journal(self):
        tests = [self.task("a", "echo a >>ran"), self.task("b", "echo b >>ran; exit 77")]
        self.assertEqual(self.main(tests, "ci", "a"), 0)
        self.assertEqual(self.main(tests, "report"), 0)
        self.assertEqual(self.main(tests, "ci"), 0)
        self.assertEqual((self.directory / "ran").read_text(), "a\nb\n")
        self.assertEqual(self.main(tests, "report"), 1)
        self.assertTrue(self.printed.getvalue().endswith("\n1 passed, 1 failed\n"))


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
