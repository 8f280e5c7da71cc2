"""The cancellation of a stopped handler's SQL statements.

PostgreSQL continues a statement after its client has disconnected, and commits it in autocommit mode.
"""
from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import Any

from django.db.backends.signals import connection_created

from .. import App, Context, Stopped
from .._handler.logs import thread_attempt

log = logging.getLogger("chronos_tasks")

_running: dict[Any, Context] = {}  # The driver's connections that are executing a statement, with their attempts.
# This keeps a cancellation from reaching the next statement of the connection. A signal handler can also take it.
_cancelling = threading.RLock()


def install(app: App) -> None:
    connection_created.connect(_wrap)
    app._hooks.stop.append(_cancel_all)


def _wrap(connection: Any, **_: object) -> None:
    if hasattr(connection.connection, "cancel") and _execute not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _execute)  # An open execute_wrapper() block removes the last entry.


def _execute(execute: Callable[..., Any], sql: str, params: Any, many: bool, context: dict[str, Any]) -> Any:
    attempt, connection = thread_attempt(), context["connection"]
    if attempt is None or attempt.stop_reason:  # A stopped handler may clean up.
        return execute(sql, params, many, context)
    driver = connection.connection
    try:
        _running[driver] = attempt
        return execute(sql, params, many, context)
    except Stopped:  # Psycopg 3 stops waiting for the result, and the connection is then unusable.
        with _cancelling:
            _cancel(driver)
            _running.pop(driver, None)
        connection.close()
        raise
    finally:
        with _cancelling:
            _running.pop(driver, None)


def _cancel_all(attempt: Context) -> None:
    with _cancelling:
        for driver, owner in _running.copy().items():
            if owner is attempt:
                _cancel(driver)


def _cancel(driver: Any) -> None:
    try:
        driver.cancel()
    except Exception as error:
        log.warning("cannot cancel the statement of a stopped handler: %s", error)
