"""Compares the differences that a test has found with those that expected.toml lists."""
import json
import pathlib
import re
import tomllib
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[2]
FILE = "tests/released/expected.toml"
TESTS = "surface", "consumers", "console", "sdks"


def one_line(text: str) -> str:
    return " ".join(text.split())


def upgrade_steps(changelog: str) -> str:
    """Returns the section "Before you upgrade" of the first version in the changelog, on one line."""
    version = changelog.split("\n## ")[1]
    return one_line(re.split(r"\n### ", version.partition("\n### Before you upgrade\n")[2])[0])


def key_line(description: str) -> str:
    """Returns the last line that names an error, or else the last line."""
    lines = description.splitlines()
    return one_line(([line for line in lines if re.search(r"Error: ", line)] or lines)[-1])


def problems(test: str, found: dict[str, str], changes: list[dict[str, Any]], steps: str) -> list[str]:
    """`found` maps the place of each difference to its description."""
    listed, result = {}, []
    for change in changes:
        quotation = one_line(change.get("changelog", ""))
        if not quotation or quotation not in steps:
            result.append(f'{FILE}: CHANGELOG.md lacks {quotation!r} under "Before you upgrade"; quote its line')
        if not (tests := change.keys() - {"changelog"}) or tests - set(TESTS):
            result.append(f"{FILE}: the keys for {quotation!r} must start with one of {', '.join(TESTS)}")
        listed |= change.get(test, {})
    matched = {place for place, text in listed.items() if text and one_line(text) in one_line(found.get(place, ""))}
    result += [f"{FILE}: {test}.{json.dumps(place)} no longer shows {listed[place]!r}; remove or correct the entry"
               for place in listed if place not in matched]
    if new := {place: text.strip() for place, text in found.items() if place not in matched}:
        result += [f"{place}: {text}" for place, text in new.items()]
        result.append(f"Restore the behavior of the release. If the break is intended, add to {FILE}:\n\n[[change]]\n"
                      'changelog = "A QUOTATION FROM BEFORE YOU UPGRADE"\n' + "".join(
                          f"{test}.{json.dumps(place)} = {json.dumps(key_line(text))}\n"
                          for place, text in new.items()))
    return result


def report(test: str, found: dict[str, str], summary: str) -> int:
    """Prints the problems, and returns the exit code of the test."""
    changes = tomllib.loads((ROOT / FILE).read_text("utf-8")).get("change", [])
    lines = problems(test, found, changes, upgrade_steps((ROOT / "CHANGELOG.md").read_text("utf-8")))
    print(*lines, f"{summary}: {len(found)} differences, {'not ' * bool(lines)}as listed in {FILE}", sep="\n")
    return int(bool(lines))
