#!/usr/bin/env tools/python
"""Goal: tests/released/expected.toml excuses only the differences that it lists and that the changelog announces.

Method: the comparison runs on a small changelog, with correct and incorrect entries.
"""
import tomllib
import unittest
from typing import Any

from tests.released import expected

CHANGELOG = """# Changelog
## 0.2.0
### Before you upgrade
- The option `--old`
  is gone.
### Fixed
- A crash.
## 0.1.0
### Before you upgrade
- An earlier step.
"""
FOUND = {'command "x": --old': "the usage\nis missing"}
ENTRY = {"changelog": "`--old` is gone", "surface": {'command "x": --old': "missing"}}


def problems(found: dict[str, str], *changes: dict[str, Any]) -> str:
    return "\n".join(expected.problems("surface", found, list(changes), expected.upgrade_steps(CHANGELOG)))


class Tests(unittest.TestCase):
    def test_a_listed_difference_passes(self) -> None:
        self.assertEqual(problems(FOUND, ENTRY), "")

    def test_the_printed_entry_is_the_needed_one(self) -> None:
        entry, = tomllib.loads(problems(FOUND).partition(":\n\n")[2])["change"]
        self.assertIn("CHANGELOG.md lacks", problems(FOUND, entry))
        self.assertEqual(problems(FOUND, entry | {"changelog": "is gone"}), "")

    def test_an_entry_must_match(self) -> None:
        self.assertIn("no longer shows", problems({}, ENTRY))
        self.assertIn("no longer shows", problems(dict.fromkeys(FOUND, "has changed"), ENTRY))
        self.assertIn("no longer shows", problems(FOUND, ENTRY | {"surface": dict.fromkeys(FOUND, "")}))
        self.assertIn("must start with", problems(FOUND, ENTRY | {"surfaces": {}}))
        self.assertIn("[[change]]", problems(FOUND, {"changelog": "is gone", "console": ENTRY["surface"]}))

    def test_only_the_newest_upgrade_steps_count(self) -> None:
        for quotation in "", "A crash", "An earlier step":
            self.assertIn("CHANGELOG.md lacks", problems(FOUND, ENTRY | {"changelog": quotation}))


if __name__ == "__main__":
    unittest.main(argv=["check_expected"])
