"""The results that a later run can use: those of the current tree, and the tracked record of detectors."""
import json
import os
import pathlib

from mutants import Mutant
from mutation.detectors import Outcome, Verdict
from mutation.tree import ROOT

RECORD = ROOT / "tools/mutants/detectors.txt"
RECORD_HEADER = ("# The seed or test that last caught each mutant, which tools/mutate.py tries first.\n"
                 "# `tools/mutate.py --record` updates this file. An outdated line costs only time.\n")


def write_atomically(path: pathlib.Path, text: str) -> None:
    temporary = path.with_name(f"{path.name}.{os.getpid()}")
    temporary.write_text(text, encoding="utf-8")
    temporary.replace(path)


def read_record(path: pathlib.Path) -> dict[str, int | str]:
    """Returns the recorded seed or test by the name of the mutant."""
    lines = path.read_text(encoding="utf-8").splitlines() if path.exists() else []
    rows = (line.partition(" ") for line in lines if line and not line.startswith("#"))
    return {name: int(detector) if detector.isdigit() else detector for name, _, detector in rows}


def update_record(path: pathlib.Path, outcomes: dict[str, Outcome], names: set[str]) -> None:
    """Records the detectors of the caught mutants, and removes the lines of mutants that are not in `names`."""
    record = read_record(path) | {name: outcome.detector for name, outcome in outcomes.items() if outcome.detector}
    write_atomically(path, RECORD_HEADER + "".join(f"{name} {record[name]}\n" for name in sorted(names & set(record))))


class Results:
    """The last detection of each mutant, in a file of its own, so that concurrent runs do not conflict."""

    def __init__(self, folder: pathlib.Path, tree_digest: str) -> None:
        self._folder, self._tree_digest = folder, tree_digest
        folder.mkdir(parents=True, exist_ok=True)

    def last(self, mutant: Mutant) -> tuple[Outcome | None, bool]:
        """Returns the last detection, and whether it is of the same entry and the same tree."""
        try:
            stored = json.loads((self._folder / f"{mutant.name}.json").read_text(encoding="utf-8"))
        except (FileNotFoundError, ValueError):  # A crash of the machine can leave an empty file.
            return None, False
        return (Outcome(Verdict.CAUGHT, stored["message"], stored["detector"], stored["cpu_s"]),
                stored["entry"] == mutant.digest and stored["tree"] == self._tree_digest)

    def store(self, mutant: Mutant, outcome: Outcome) -> None:
        path = self._folder / f"{mutant.name}.json"
        if outcome.verdict is not Verdict.CAUGHT:
            path.unlink(missing_ok=True)
            return
        write_atomically(path, json.dumps({"entry": mutant.digest, "tree": self._tree_digest, "cpu_s": outcome.cpu_s,
                                           "message": outcome.message, "detector": outcome.detector}))
