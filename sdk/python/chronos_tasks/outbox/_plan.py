"""The rule by which every relay chooses rows. sdk/typescript/src/outbox/plan.ts must stay equivalent.

A row is submitted only when the jobs of all earlier rows with its unique key are stored. A relay that repeats an
earlier row late then cannot replace a newer job. A rejected row is never dropped in favor of a newer one, because a
concurrent relay may be submitting it.

A plan is made from one *scan*: the first rows of the table by id, read by a single statement. A scan that contains a
row therefore contains every row that was committed before it. A cursor would miss the rows of a transaction that
commits late. The database only sorts, so the cost depends neither on the mix of keys nor on its query planner.
"""
from __future__ import annotations

import collections
from collections.abc import Container, Sequence
from typing import NamedTuple

ROUNDS_MAX = 50  # A page takes at most this many calls, so that a busy key cannot delay the other rows for long.


class Entry(NamedTuple):
    """A row as a scan returns it."""

    id: int  # It only orders the rows. A sequence that was reset repeats its values.
    key: str
    unique_key: str | None
    error: str | None  # This is the start of the error, or None if the row has not failed.
    wait: float  # The row is due in this many seconds. The value is infinite if the row is suspended.


class Plan:
    """Divides a scan into pages. The rows whose keys are in `skipped` count as not due."""

    def __init__(self, entries: Sequence[Entry], skipped: Container[str] = ()) -> None:
        self._entries, self._skipped = entries, skipped
        self._successors: dict[int, int] = {}  # These numbers are positions in the scan.
        self._positions: dict[str, int] = {}  # This has the position of each row that a page has included.
        self._holds: dict[str, int] = {}  # The rows of a unique key must wait from this position on.
        last: dict[str, int] = {}
        ready = []
        for position, entry in enumerate(entries):
            if entry.unique_key in last:
                self._successors[last[entry.unique_key]] = position
            elif self._is_ready(position):
                ready.append(position)
            if entry.unique_key is not None:
                last[entry.unique_key] = position
        self.waiting = len(entries) - len(ready)  # This many rows are not due, or follow another row.
        self._new = collections.deque(position for position in ready if entries[position].error is None)
        self._failed = collections.deque(sorted((position for position in ready if entries[position].error is not None),
                                                key=lambda position: entries[position].wait))

    def _is_ready(self, position: int) -> bool:
        entry = self._entries[position]
        return entry.wait <= 0 and entry.key not in self._skipped and not (
            entry.unique_key in self._holds and self._holds[entry.unique_key] <= position)

    def is_held(self, entry: Entry) -> bool:
        """Returns True if a row of a page must wait for the next scan."""
        return entry.unique_key in self._holds and self._holds[entry.unique_key] <= self._positions[entry.key]

    def hold(self, entry: Entry, unique_key: str | None) -> None:
        """Records that a row of a page stays in the table, so that the later rows of `unique_key` wait for it."""
        if unique_key is not None:
            position = self._positions[entry.key]
            self._holds[unique_key] = min(position, self._holds.get(unique_key, position))

    def next_page(self, limit: int) -> list[list[Entry]]:
        """Returns at most `limit` rows in rounds, or no round at the end. A round has at most one row of each key.

        New rows and rows to retry share a page, so that neither kind can starve the other. The keys take turns.
        """
        rounds: list[list[Entry]] = []
        depths: dict[str | None, int] = {}
        count = 0
        while count < limit and len(rounds) < ROUNDS_MAX and (self._new or self._failed):
            position = (self._failed if self._failed and (count % 2 or not self._new) else self._new).popleft()
            if not self._is_ready(position):
                continue
            entry = self._entries[position]
            if (depth := depths.get(entry.unique_key, 0)) == len(rounds):
                rounds.append([])
            rounds[depth].append(entry)
            if entry.unique_key is not None:
                depths[entry.unique_key] = depth + 1
            self._positions[entry.key] = position
            count += 1
            if position in self._successors:
                self._new.append(self._successors[position])
        return rounds


def blocked(entries: Sequence[Entry]) -> list[tuple[Entry, Entry]]:
    """Returns each row that follows a failed row with the same unique key, together with the first such row."""
    causes: dict[str, Entry] = {}
    pairs = []
    for entry in entries:
        if entry.unique_key in causes:
            pairs.append((entry, causes[entry.unique_key]))
        elif entry.unique_key is not None and entry.error is not None:
            causes[entry.unique_key] = entry
    return pairs
