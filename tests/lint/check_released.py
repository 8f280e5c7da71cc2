#!/usr/bin/env tools/python
"""Goal: `make test-released` accepts exactly the listed differences.

Method: small scripts use today's checks.py and run under the real observer. Their output is compared with small lists.
"""
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
from typing import Any
from unittest import mock

from tests.released import compare, observe, run
from tools import suite

ENTRY = {"releases": ["0.5.0"], "part": "first", "check": "a: b", "shows": "new text", "class": "reworded text",
         "reason": "New wording."}
RELEASES = {"0.4.0": ["y"], "0.5.0": ["x"], "0.6.0": ["x"], "0.10.0": ["x"]}
SCRIPT = """import os, sys
from tests.system.lib import checks
def first(c):
    {}
def second(c):
    c.check("last", True)
checks.run(first, second)
"""
FAILS = "c.check('a: b', False, 'new text')"


def entries(*changes: dict[str, Any]) -> list[compare.Difference]:
    tables = ({key: value for key, value in (ENTRY | change).items() if value is not None} for change in changes)
    text = "".join("[[x]]\n" + "".join(f"{k} = {json.dumps(v)}\n" for k, v in table.items()) for table in tables)
    return compare.parse(text, RELEASES)


def observed(body: str, omitted: str = "{}") -> tuple[str, int]:
    with tempfile.TemporaryDirectory() as directory:
        pathlib.Path(directory, "lib").symlink_to(suite.ROOT / "tests/system/lib")
        script = pathlib.Path(directory, "api/test_x.py")
        script.parent.mkdir()
        script.write_text(SCRIPT.format(body), "utf-8")
        done = subprocess.run([sys.executable, observe.__file__, script], capture_output=True, text=True, check=False,
                              env=os.environ | {observe.OMITTED: omitted})
    return done.stdout, done.returncode


class ComparisonTest(unittest.TestCase):
    def expect(self, result: tuple[str, int], changes: list[dict[str, Any]], *words: str) -> None:
        """Asserts that there is one problem for each of the words."""
        found = compare.problems(*result, entries(*changes))
        self.assertEqual(len(found), len(words), found)
        for word, problem in zip(words, found):
            self.assertIn(word, problem.splitlines()[0])

    def test_an_entry_excuses_one_check(self) -> None:
        result = observed(FAILS)
        for change in ({}, {"check": "a: {}"}, {"shows": "n.w", "regex": True}):
            self.expect(result, [change])
        self.expect(result, [], "unexpected")
        for change in ({"check": "a"}, {"part": "second"}, {"shows": "other"}, {"shows": "n.w"}):
            self.expect(result, [change], "unexpected", "matches no failure")
        self.expect(observed(f"{FAILS}; {FAILS}"), [{}], "unexpected")

    def test_an_entry_must_match(self) -> None:
        result = observed("pass")
        self.expect(result, [])
        self.expect(result, [{}], "matches no failure")
        self.expect(result, [{"timing": True}])
        self.expect(observed("raise checks.Skip('no root')"), [{}])

    def test_an_omitted_part_is_skipped(self) -> None:
        result = observed("os._exit(1)", '{"first": "too slow"}')
        self.expect(result, [{"omits": "too slow"}])
        self.assertRegex(result[0], r"(?s)SKIPPED first: too slow.*ok +last")

    def test_an_abort_must_be_listed(self) -> None:
        for body, check in (("c.require('a: b', False, 'new text')", "a: b"),
                            ("{}['new text']", "KeyError at test_x.py:4"),
                            ("raise checks.Abort('new text')", "Abort at test_x.py:4")):
            result = observed(body)
            self.expect(result, [{"check": check}], "aborts the rest", "matches no failure")
            self.expect(result, [{"check": check, "aborts": "The rest."}])
        self.expect(observed(f"{FAILS}; raise checks.Abort('no cluster')"), [{}], "Abort at")

    def test_a_script_must_finish(self) -> None:
        for ending in ("sys.exit(0)", "os._exit(1)", "os.kill(os.getpid(), 9)"):
            self.expect(observed(f"{FAILS}; {ending}"), [{}], "stopped in part 1 of 2")
        self.expect((observed("pass")[0], 124), [], "exit status 124")

    def test_other_scripts(self) -> None:
        self.expect(("ok a\n", 0), [])
        for result in (("", 0), ("Traceback\n", 1), ("ok a\n", -9)):
            self.expect(result, [], "exit status")
        self.expect(("not ok a: b\nnew text\n1 passed, 1 failed\n", 1), [{"part": None}])
        self.expect(("not ok a: b\nnew text\n", 1), [{"part": None}], "aborts the rest", "matches no failure")
        self.expect(("not ok a: b\nnew text\n", 1), [{"part": None, "aborts": "The rest."}])

    def test_malformed_entries(self) -> None:
        for change in ({"class": "break"}, {"reason": None}, {"reason": ""}, {"check": "{}"}, {"timing": "yes"},
                       {"shows": None}, {"shows": " "}, {"shows": "a: b"}, {"shows": "FAILED"}, {"way_back": "x"},
                       {"shows": ".*", "regex": True}, {"shows": "(", "regex": True}, {"omits": "x", "part": None},
                       {"no_way_back": "x"}, {"abort": "x"}, {"releases": ["0.4.0"]}, {"releases": ["3.0"]}):
            with self.subTest(change), self.assertRaisesRegex(ValueError, "malformed"):
                entries(change)

    def test_a_break_needs_a_way_back(self) -> None:
        for kind in compare.BREAKS:
            entries({"class": kind, "way_back": "--no-result"}, {"class": kind, "no_way_back": "Accept both values."})
            for change, words in (({}, "either"), ({"way_back": "x", "no_way_back": "x"}, "either"),
                                  ({"way_back": "None. See the notes."}, "use no_way_back"),
                                  ({"way_back": "-"}, "use no_way_back")):
                with self.subTest((kind, change)), self.assertRaisesRegex(ValueError, words):
                    entries({"class": kind} | change)

    def test_newer_releases_do_not_break(self) -> None:
        entries({"class": "releases disagree", "way_back": "--all", "releases": ["0.6.0"]})
        with self.assertRaisesRegex(ValueError, "none can disagree"):
            entries({"class": "releases disagree", "way_back": "--all", "releases": ["0.10.0"]})
        for releases in (["0.6.0"], ["0.10.0"], ["0.6.0", "0.5.0"]):
            for change in ({"class": "changed default", "way_back": "--all"},
                           {"class": "releases disagree", "no_way_back": "Accept both values."}):
                with self.subTest((releases, change)), self.assertRaisesRegex(ValueError, "must keep working"):
                    entries(change | {"releases": releases})

    def test_the_list_is_well_formed(self) -> None:
        run.differences()

    def test_a_missing_release_is_a_skip(self) -> None:
        step = suite.Task("step", [])
        with mock.patch.object(suite, "releases", return_value=[suite.Release("1.0", "0" * 40, True)]):
            test, = suite.released_tests(step, step, step)
        done = subprocess.run(test.command, capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, done.stdout[:7]), (suite.EXIT_SKIPPED, "SKIPPED"))


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
