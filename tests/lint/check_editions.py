#!/usr/bin/env python3
"""Checks that the released editions still have the defaults in tests/released/editions.txt (ADR-0107).

It reads the tables of the manual. unit.edition, system.python_edition, system.typescript_edition and
system.celery_options compare those with the tables of the program, the SDKs and the Celery transport. An option of a
later edition has the same value in all released ones, and is ignored.
"""
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE, FROZEN = "docs/reference/editions.md", "tests/released/editions.txt"
RELEASED = 2  # The number of released editions.


def differences(page: str) -> set[str]:
    """Returns the section, the option and the values of each row in which the released editions differ."""
    rows, section, in_table = set(), "", False
    for line in page.splitlines():
        cells = [cell.strip().replace("`", "") for cell in line.split("|")[1:RELEASED + 2]]
        if line.startswith("## "):
            section = line.removeprefix("## ")
        if not line.startswith("|") or "| Edition 1 |" in line:
            in_table = line.startswith("|")
        elif in_table and len(set(cells[1:])) > 1:
            rows.add(" | ".join([section, *cells]))
    return rows


def main() -> int:
    frozen = {line for line in (ROOT / FROZEN).read_text(encoding="utf-8").splitlines() if not line.startswith("#")}
    found = differences((ROOT / PAGE).read_text(encoding="utf-8"))
    for row in sorted(frozen - found):
        print(f"{PAGE}: restore this row of the released editions: {row}")
    for row in sorted(found - frozen):
        print(f"{PAGE}: this row changes a released edition; leave it to the next edition: {row}")
    print(f"{len(frozen)} frozen rows: {len(frozen ^ found)} problems")
    return int(frozen != found)


if __name__ == "__main__":
    sys.exit(main())
