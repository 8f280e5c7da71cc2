"""The relay of both the outbox of Django and the outbox for PostgreSQL. The TypeScript SDK follows the same rules.

A relay deletes a row only after the cluster has stored its job. Each row has an idempotency key, so a row that is
submitted again, after a crash or by a concurrent relay, creates no second job. A relay therefore takes no lock, keeps
no state in its session, and has no open transaction while it waits for the cluster. _plan.py chooses the rows.

During a backlog, a thread submits one page while the previous one is deleted and the next one is read. The pages are
still submitted one at a time.

The code is asynchronous, but it never suspends if the table and the client are blocking.
"""
from __future__ import annotations

import concurrent.futures
import math
import threading
import time
from collections.abc import Callable, Container, Coroutine, Sequence
from typing import Any, NamedTuple, Protocol

from .._common.drivers import finish
from .._common.errors import ApiError, ChronosError, Unavailable
from .._common.log import log
from .._handler.context import MESSAGE_BYTES, clip
from ._plan import Entry, Plan, blocked
from ._rows import Send, Submit

PAGE_ROWS = 500
# While a page has at most LIGHT_PAGE characters, the next one can have BACKLOG_ROWS rows, and can be read in advance.
LIGHT_PAGE, BACKLOG_ROWS = 4 << 20, 1000
SCAN_PAGES = 100  # A scan reads this many pages, in addition to the rows that must wait.
# A scan is slow if the backlog is large, or if a long transaction keeps the database from removing deleted rows. The
# time between two scans is this multiple of a scan's duration, so scans take a constant share of the relay's time.
SCAN_SPACING = 5
ERROR_PREFIX = 20  # A scan reads this many characters of an error.
TEMPORARY_ERRORS = ("UNAVAILABLE", "RESOURCE_EXHAUSTED")  # A row with such an error may well be valid.
# All times are in seconds.
POLL_INTERVAL = 0.2
POLL_MAX = 5.0
BACKLOG_DELAY = 1.0  # Full pages can delay the next scan by this much.
RETRY_MIN = 1.0
RETRY_FULL = 5.0  # While a queue stays full, its rows are tried at this interval.
RETRY_MAX = 30.0
DATABASE_TIMEOUT = 15.0  # After this time without a response, a relay gives up its connection.
# A relay replaces its connection at this interval, because the database's address may lead to a new primary by then.
CONNECTION_AGE = 30.0

Pause = Callable[[float], bool]  # It waits for at most this many seconds, and returns True if the relay must stop.


class Row(NamedTuple):
    submit: Submit | ApiError
    unique_key: str | None
    size: int  # The number of characters.


class Failure(NamedTuple):
    entry: Entry
    error: str
    delay: float | None  # It is None if the row is suspended until an operator resumes it.


class _Page(NamedTuple):
    rounds: list[list[Entry]]
    rows: dict[str, Row]
    is_light: bool


class _Submitted(NamedTuple):
    """The outcome of a page."""

    stored: list[Entry]
    failures: list[Failure]
    errors: dict[str, ApiError]  # The keys are those of the rows.


class Table(Protocol):
    """The statements of a relay. Each identifies a row by its random key."""

    due_column: str

    async def scan(self, limit: int) -> list[Entry]:
        """Returns the first rows in the order of id and key. It must use a single statement."""

    async def read(self, entries: Sequence[Entry]) -> dict[str, Row]:
        """Returns the rows that still exist, by their keys."""

    async def delete(self, entries: Sequence[Entry]) -> None: ...

    async def postpone(self, failures: Sequence[Failure]) -> None: ...


def limits(timeout: float) -> str:
    """Returns the statement that configures a transaction of a relay that gives up after `timeout` seconds.

    PostgreSQL does not notice a lost client while it waits, so it must give up first. Otherwise abandoned sessions
    would pile up behind a lock, or keep the locks of their rows. JIT compilation would take longer than the queries.
    Pass the statement's row to check_primary().
    """
    limit = f"'{round(timeout * 2000 / 3)}ms'"
    return (f"SELECT current_setting('transaction_read_only') AS read_only, "
            f"set_config('statement_timeout', {limit}, true) AS statement, set_config('jit', 'off', true) AS jit, "
            f"set_config('idle_in_transaction_session_timeout', {limit}, true) AS idle")


class ReadOnly(ChronosError):
    """The relay's server accepts no writes."""


def check_primary(row: Sequence[object]) -> None:
    """Raises ReadOnly if the server is no primary. Behind a pooler, that can change with each transaction."""
    if row[0] == "on":
        raise ReadOnly("the server is read-only, like a standby or a former primary; connecting again until the "
                       "relay's address leads to the primary")


def _delay(entry: Entry, error: ApiError) -> float | None:
    # If another job has the idempotency key, a retry would succeed when the key expires, and create a duplicate.
    if error.code == "ALREADY_EXISTS" and not error.holder_id:
        return None
    if isinstance(error, Unavailable) or entry.error is None:
        return RETRY_MIN
    return RETRY_FULL if error.code in TEMPORARY_ERRORS else RETRY_MAX


def _log_failures(failures: Sequence[Failure]) -> None:
    groups: dict[str, list[int]] = {}
    for failure in failures:
        groups.setdefault(failure.error, []).append(failure.entry.id)
    for message, ids in groups.items():
        log.error("cannot submit outbox rows: %d from row %d: %s", len(ids), min(ids), message)


def _in_thread(submit: Coroutine[Any, Any, _Submitted]) -> concurrent.futures.Future[_Submitted]:
    """Starts a coroutine that never suspends. Unlike a thread of an executor, it cannot delay the process's exit."""
    future: concurrent.futures.Future[_Submitted] = concurrent.futures.Future()

    def run() -> None:
        try:
            future.set_result(finish(submit))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="chronos-outbox", daemon=True).start()
    return future


class Relay:
    """Moves the rows of a table to the cluster. The errors of the database propagate."""

    def __init__(self, table: Table, send: Send) -> None:
        self._table, self._send = table, send
        self._entries: list[Entry] = []
        self._waiting = 0
        # The pages start small, so that large rows on a slow connection cannot exceed the timeout every time.
        self._page_rows = 1
        self._next_report = time.monotonic() + RETRY_MIN

    async def _scan(self, skipped: Container[str] = ()) -> tuple[Plan, bool]:
        """Returns a new plan, and True if it covers the whole table. Scans grow until they pass the waiting rows."""
        limit = min(self._page_rows, PAGE_ROWS) * SCAN_PAGES + 2 * self._waiting
        self._entries = await self._table.scan(limit)
        plan = Plan(self._entries, skipped)
        self._waiting = plan.waiting
        return plan, len(self._entries) < limit

    async def _read_page(self, plan: Plan) -> _Page | None:
        """Returns the next page, or None if no page is left."""
        if not (rounds := plan.next_page(self._page_rows)):
            return None
        rows = await self._table.read([entry for entries in rounds for entry in entries])
        is_light = sum([row.size for row in rows.values()]) <= LIGHT_PAGE
        self._page_rows = min(self._page_rows * 8, BACKLOG_ROWS if is_light else PAGE_ROWS)
        return _Page(rounds, rows, is_light)

    async def _submit_page(self, plan: Plan, page: _Page) -> _Submitted:
        """Submits the rows of a page, except those that must wait for an earlier row. It does not use the table."""
        rounds, rows, _ = page
        for entries in rounds:
            for entry in entries:
                # The scan did not show the row's unique key, so only the next scan can find its place in the order.
                if (row := rows.get(entry.key)) and row.unique_key != entry.unique_key:
                    plan.hold(entry, rows.pop(entry.key).unique_key)
        stored, failures, errors = outcome = _Submitted([], [], {})
        for entries in rounds:
            if ready := [entry for entry in entries if entry.key in rows and not plan.is_held(entry)]:
                errors.update(await self._send({entry.key: rows[entry.key].submit for entry in ready}))
            for entry in ready:
                if (error := errors.get(entry.key)) is None:
                    stored.append(entry)
                else:
                    plan.hold(entry, entry.unique_key)
                    failures.append(Failure(entry, clip(str(error), MESSAGE_BYTES), _delay(entry, error)))
        return outcome

    async def _record(self, outcome: _Submitted | None) -> None:
        """Deletes the stored rows of a page, and postpones the failed ones."""
        if not outcome:
            return
        if outcome.stored:
            await self._table.delete(outcome.stored)
        if outcome.failures:
            _log_failures(outcome.failures)
            await self._table.postpone(outcome.failures)

    async def _relay_plan(self, plan: Plan) -> dict[str, ApiError]:
        errors: dict[str, ApiError] = {}
        self._page_rows = PAGE_ROWS
        while page := await self._read_page(plan):
            await self._record(outcome := await self._submit_page(plan, page))
            errors.update(outcome.errors)
        return errors

    async def _relay_until(self, plan: Plan, next_poll: float, pause: Pause) -> bool:
        """Relays pages until a new scan is due, or the relay must stop. Returns False if the plan has no page.

        A new scan replaces an unfinished plan, so that a backlog of one key does not delay new rows. While a page is
        one full call, new rows would have to wait in any case, so the plan lasts longer.
        """
        if not (page := await self._read_page(plan)):
            return False
        unrecorded: _Submitted | None = None
        while page:
            if is_full := page.is_light and len(page.rounds[0]) >= PAGE_ROWS:
                submitted = _in_thread(self._submit_page(plan, page))
                await self._record(unrecorded)
                following = await self._read_page(plan)
                unrecorded = submitted.result()
            else:
                await self._record(unrecorded)
                await self._record(await self._submit_page(plan, page))
                unrecorded = None
            if time.monotonic() >= next_poll + is_full * BACKLOG_DELAY or pause(0):
                break
            page = following if is_full else await self._read_page(plan)
        await self._record(unrecorded)
        return True

    async def submit(self, entries: Sequence[Entry]) -> dict[str, ApiError]:
        """Tries these rows, which must include all earlier rows of their unique keys. Returns the errors by row key."""
        return await self._relay_plan(Plan(entries))

    async def drain(self) -> dict[str, ApiError]:
        """Tries each row of the table once, unless it must wait. Returns the errors by row key."""
        errors: dict[str, ApiError] = {}
        while True:
            plan, is_whole = await self._scan(errors)
            if is_whole and plan.waiting == len(self._entries):
                return errors
            errors.update(await self._relay_plan(plan))

    async def poll(self, pause: Pause) -> bool:
        """Relays rows until the connection must be replaced. Returns True if the relay must stop instead.

        The client must be blocking.
        """
        end, wait = time.monotonic() + CONNECTION_AGE, 0.0
        while not pause(wait):
            if (start := time.monotonic()) >= end:
                return False
            plan, is_whole = await self._scan()
            now = time.monotonic()
            next_scan = now + (now - start) * SCAN_SPACING
            if now >= self._next_report:
                self._next_report = now + RETRY_MAX
                self.report()
            next_poll = max(next_scan, now + POLL_INTERVAL)
            if not await self._relay_until(plan, next_poll, pause):
                next_scan = next_poll
            elif not is_whole and not plan.waiting:  # The backlog continues, and no row was scanned in vain.
                next_scan = now
            wait = min(max(next_scan - time.monotonic(), 0), POLL_MAX)
        return True

    def report(self) -> int:
        """Logs the rows of the last scan that are suspended or follow a failed row. Returns the number of the latter.

        No submit would mention these rows again.
        """
        if ids := [entry.id for entry in self._entries if entry.error is not None and entry.wait == math.inf]:
            log.error("outbox rows are suspended: %d from row %d; correct the cause in their column `error` and set "
                      "`%s` to now(), or delete them", len(ids), ids[0], self._table.due_column)
        if pairs := blocked(self._entries):
            first, cause = pairs[0]
            if (cause.error or "").startswith(TEMPORARY_ERRORS):
                log.warning("outbox rows wait until the cluster can store an earlier row with the same unique key: %d "
                            "from row %d; the relay retries row %d", len(pairs), first.id, cause.id)
            else:
                log.error("outbox rows wait for a rejected row with the same unique key: %d from row %d; correct the "
                          "cause in the column `error` of row %d, or delete that row", len(pairs), first.id, cause.id)
        return len(pairs)
