"""Reads the parts of the release check from tests/parts.toml, and finds the parts that a change can affect."""
import dataclasses
import fnmatch
import functools
import pathlib
import tomllib
from collections.abc import Iterable

from suite import ROOT, Task

TABLE = "tests/parts.toml"
# These files decide how every test is run.
RUNNER = (TABLE, "tests/tiers.txt", "tests/skips.txt", "tools/run_tests.py", "tools/suite.py", "tools/tiers.py",
          "tools/suite_compatibility.py", "tools/suite_platforms.py")


@dataclasses.dataclass(frozen=True)
class Part:
    name: str
    subject: str
    packages: list[str]
    paths: list[str]


@functools.cache
def parts() -> dict[str, Part]:
    """Returns the parts by name, in the order of the table."""
    table = tomllib.loads((ROOT / TABLE).read_text(encoding="utf-8"))
    return {name: Part(name, **fields) for name, fields in table.items()}


def is_input(path: str, test: Task) -> bool:
    """Returns true if a test names a file on its command line, or if the file is the main source of its program."""
    return (path in test.command or str(ROOT / path) in test.command or
            path.endswith(".c") and pathlib.PurePosixPath(path).stem in test.targets)


def affected(paths: Iterable[str], tests: dict[str, list[Task]]) -> list[str]:
    """Returns the names of the parts that a change of these files can affect. `tests` has the tests of each part."""
    def affects(path: str, part: Part) -> bool:
        return (path in RUNNER or any(fnmatch.fnmatchcase(path, glob) for glob in part.paths) or
                any(is_input(path, test) for test in tests[part.name]))

    changed = list(paths)
    return [part.name for part in parts().values() if any(affects(path, part) for path in changed)]
