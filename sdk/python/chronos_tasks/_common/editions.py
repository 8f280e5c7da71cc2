"""The defaults that differ between the editions. docs/reference/editions.md has the same table.

Other code reads an option from here, and never tests the number of an edition.
"""
from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class Defaults(NamedTuple):
    first_argument: str  # The keyword argument of App for which its positional argument stands.
    namespaced: bool
    strict: bool
    supplied: Sequence[str] | None
    track_leftovers: bool


EDITIONS = {
    1: Defaults(first_argument="address", namespaced=False, strict=False, supplied=None, track_leftovers=True),
    2: Defaults(first_argument="name", namespaced=True, strict=True, supplied=[], track_leftovers=False),
}


def defaults_of(edition: object) -> Defaults:
    """Returns the defaults of an edition. Raises ValueError if it is unknown."""
    if type(edition) is not int or edition not in EDITIONS:
        raise ValueError(f"unknown edition {edition!r}; use a number from 1 to {max(EDITIONS)}, or upgrade the package "
                         "chronos-tasks")
    return EDITIONS[edition]
