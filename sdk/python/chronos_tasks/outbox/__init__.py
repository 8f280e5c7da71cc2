"""A transactional outbox for PostgreSQL: a job is submitted if and only if its transaction commits."""
from __future__ import annotations

import asyncio
import functools
import os
from typing import Any

from .._app import App
from .._client.calls import check_thread
from .._common import repeated_start
from .._common.drivers import Driver, connect, finish, is_engine
from .._common.errors import ChronosError
from .._common.jobs import JobRequest
from .._common.log import log
from .._handler.children import parents_of, with_parent
from .._handler.hooks import submitting
from .._handler.logs import configure_default
from ._relay import DATABASE_TIMEOUT, Pause, Relay, check_primary, limits
from ._rows import sender, storable
from ._table import PostgresTable

__all__ = ["Outbox"]


def _driver(connection: object, method: str, is_async: bool) -> Driver:
    if (driver := Driver(connection)).is_async != is_async:
        kind, call = ("asynchronous", f"await outbox.{method}_async") if driver.is_async else (
            "blocking", f"outbox.{method}")
        raise TypeError(f"{type(connection).__name__} is {kind}; use {call}(...)")
    return driver


def _check_database(database: object) -> None:
    # A connection of psycopg or a scoped session of SQLAlchemy can be callable too.
    if not is_engine(database) and (not callable(database) or hasattr(database, "execute")):
        raise TypeError("a relay needs an engine of SQLAlchemy or a function that opens a new connection, such as "
                        f"`lambda: psycopg.connect(URL)`, but got {type(database).__name__}")


class Outbox:
    """Stores the jobs of an app in a table, from which a relay submits them. `table` can include a schema."""

    def __init__(self, app: App, *, table: str = "chronos_outbox") -> None:
        if not isinstance(app, App):
            raise TypeError(f"an outbox needs an App, but got {type(app).__name__}")
        self._app, self._table = app, PostgresTable.quote(table)

    def submit(self, connection: Any, /, *requests: JobRequest[Any]) -> None:
        """Inserts jobs in the current transaction of a connection or session of SQLAlchemy or psycopg.

        The submit middleware runs here. If no node would accept a job, this raises ApiError and inserts nothing.
        """
        finish(self._insert(_driver(connection, "submit", False), requests))

    async def submit_async(self, connection: Any, /, *requests: JobRequest[Any]) -> None:
        """Does the same as submit() for asyncpg, and for the asynchronous classes of SQLAlchemy and psycopg."""
        await self._insert(_driver(connection, "submit", True), requests)

    def relay_in_worker(self, database: Any) -> None:
        """Makes each worker of the app run a relay, in a process of its own.

        `database` is an engine of SQLAlchemy, or a function that opens a new connection. Both can be asynchronous.
        """
        _check_database(database)
        self._app._hooks.services.append(functools.partial(self._supervising, database))

    def run_relay(self, database: Any) -> None:
        """Runs a relay without a worker, in the main thread, until SIGTERM or SIGINT. See relay_in_worker()."""
        _check_database(database)
        if not hasattr(os, "fork"):
            raise ChronosError("a relay needs fork(), which this system lacks; run it in WSL or in a container")
        from ._process import run
        configure_default()
        run(functools.partial(self._run_process, database))

    def relay_once(self, connection: Any) -> None:
        """Submits the rows that are due and visible to the connection, even uncommitted ones. It is meant for tests.

        It does not commit. If a row is rejected, it raises that ApiError after it has tried all rows.
        """
        finish(self._relay_once(_driver(connection, "relay_once", False)))

    async def relay_once_async(self, connection: Any) -> None:
        """Does the same as relay_once() for an asynchronous connection."""
        await self._relay_once(_driver(connection, "relay_once", True))

    async def _insert(self, driver: Driver, requests: tuple[JobRequest[Any], ...]) -> None:
        if repeated_start.is_active():
            return
        with submitting(self._app._hooks.around_submit, list(requests)) as prepared:
            parents = parents_of(self._app.client._calls.recorder, prepared, are_rows=True)
            checked = list(map(with_parent, map(storable, prepared), parents))
            check_thread(request.fields.get("idempotency_key") for request in prepared)
            await PostgresTable(self._table, driver.query).insert(checked)

    async def _relay_once(self, driver: Driver) -> None:
        send = sender(self._app.async_client) if driver.is_async else sender(self._app.client)
        for error in (await Relay(PostgresTable(self._table, driver.query), send).drain()).values():
            raise error

    def _supervising(self, database: Any, *worker: Any) -> Any:
        from ._process import service
        return service(functools.partial(self._run_process, database))(*worker)

    def _run_process(self, database: Any, pause: Pause) -> None:
        asyncio.run(self._relay(database, pause))

    async def _relay(self, database: Any, pause: Pause) -> None:
        """Runs in the relay's process until it must stop or the database fails. The next process connects again."""
        from ._process import deadline

        async def query(statement: str, data: object) -> list[tuple[Any, ...]]:
            with deadline():
                async with driver.transaction():
                    check_primary((await driver.query(limits(DATABASE_TIMEOUT)))[0])
                    return await driver.query(statement, data)

        table = PostgresTable(self._table, query)
        relay, is_stopped = Relay(table, sender(self._app.client)), False
        try:
            while not is_stopped:
                with deadline():
                    driver = await connect(database)
                await table.check_writable()
                is_stopped = await relay.poll(pause)
                with deadline():
                    await driver.close()
        except Exception as error:  # Each driver has its own exceptions.
            log.error("cannot access the outbox table: %s: %s", type(error).__name__, str(error).partition("\n")[0])
