"""Finds the uncommitted database changes of a stage or handler, which a rollback would undo after its save.

The drivers report each statement here, so a transaction is attributed to the stages that have run a statement in it,
and not to another job or a concurrent stage. The classes of psycopg2 and sqlite3 cannot be wrapped. Unless SQLAlchemy
reports their connections, they are found through the variables of the stage's function and its callers.
"""
from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import sys
import threading
import types
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from .._common.drivers import Driver, packages_of
from .._common.frames import is_own

IDLE, ACTIVE, IN_TRANSACTION, FAILED = range(4)  # These are the values of PGTransactionStatusType in libpq.
# PostgreSQL assigns the id when a transaction first changes or locks a row. A row lock takes only RowShareLock on its
# table, and a change a stronger lock.
HAS_WRITTEN = (
    "SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL AND (SELECT bool_and(mode = 'RowShareLock') FROM pg_locks "
    "WHERE pid = pg_backend_pid() AND locktype IN ('relation', 'object') AND mode <> 'AccessShareLock') IS NOT TRUE")
UNWRAPPED = ("psycopg2", "sqlite3")
ATTRIBUTE_DEPTH = 2
# Each statement of these drivers passes through one of the methods, which are listed by module and class.
WRAPPED = (
    ("psycopg", "Connection", "wait"),
    ("psycopg", "AsyncConnection", "wait"),
    ("asyncpg.connection", "Connection", "_check_open"),
    ("asyncpg.connresource", "ConnectionResource", "_check_conn_validity"),
)


class _Transaction:
    """The statements of a connection since it was last idle."""

    def __init__(self) -> None:
        self.users: weakref.WeakSet[_User] = weakref.WeakSet()
        self.is_confirmed = False  # It stays false during a single statement in autocommit mode.
        self.opener: weakref.ref[asyncio.Task[Any]] | None = None  # This task has run the first statement.
        with contextlib.suppress(RuntimeError, TypeError):  # The caller is not a task.
            self.opener = weakref.ref(asyncio.current_task())  # type: ignore[arg-type]

    def is_concurrent(self) -> bool:
        """Returns True if it belongs to another running task, and the caller has taken no part in it."""
        task = self.opener() if self.opener else None
        return task is not None and not task.done() and weakref.ref(self) not in _joined.get()


class _User:
    """A stage, or the code of a handler outside its stages."""

    def __init__(self) -> None:
        self.connections: weakref.WeakKeyDictionary[Any, None] = weakref.WeakKeyDictionary()


_transactions: weakref.WeakKeyDictionary[Any, _Transaction] = weakref.WeakKeyDictionary()
# These are the handler, followed by the stages that enclose the running code.
_users: ContextVar[tuple[_User, ...]] = ContextVar("chronos_tasks.users", default=())
# This task or thread, or the code that has started it, has used these sessions of SQLAlchemy.
_sessions: ContextVar[tuple[weakref.ref[Any], ...]] = ContextVar("chronos_tasks.sessions", default=())
# In the same way, it has run statements in these transactions.
_joined: ContextVar[tuple[weakref.ref[_Transaction], ...]] = ContextVar("chronos_tasks.joined", default=())
_watched: set[tuple[str, str]] = set()
_watching = threading.Lock()


def _driver_connection(connection: Any) -> Any:
    if "sqlalchemy" not in packages_of(connection):
        return connection
    return None if connection.closed or connection.invalidated else connection.connection.dbapi_connection


def _status(connection: Any) -> int:
    """Returns the state that the driver keeps in the client. It sends no statement."""
    with contextlib.suppress(Exception):  # A closed connection can raise any error.
        packages = packages_of(connection := _driver_connection(connection))
        if "asyncpg" in packages:
            return IN_TRANSACTION if connection.is_in_transaction() and not connection.is_closed() else IDLE
        if "sqlite3" in packages:  # With autocommit=False, a transaction is always open.
            return IN_TRANSACTION * (connection.in_transaction and getattr(connection, "autocommit", 1) is not False)
        status = connection.pgconn.transaction_status if "psycopg" in packages else connection.info.transaction_status
        return int(status) if status <= FAILED else IDLE
    return IDLE


def _is_in_pipeline(connection: Any) -> bool:
    return bool(getattr(getattr(connection, "pgconn", None), "pipeline_status", False))


def _note_statement(connection: Any) -> None:
    users = _users.get()
    if (status := _status(connection)) == IDLE:
        _transactions.pop(connection, None)
    if users:
        transaction = _transactions.get(connection) or _transactions.setdefault(connection, _Transaction())
        if weakref.ref(transaction) not in (joined := _joined.get()):
            _joined.set((*(ref for ref in joined if ref()), weakref.ref(transaction)))
        # In a pipeline of psycopg, a statement is uncommitted until the next synchronization, even in autocommit mode.
        transaction.is_confirmed |= status in (IN_TRANSACTION, FAILED) or _is_in_pipeline(connection)
        for user in users[1:] or users:
            transaction.users.add(user)
            user.connections[connection] = None


def _note_engine_statement(connection: Any, *_: object) -> None:
    if not packages_of(_driver_connection(connection)).isdisjoint(UNWRAPPED):
        _note_statement(connection)


def _note_session(session: Any, *_: object) -> None:
    if _users.get():
        others = (ref for ref in _sessions.get()
                  if (other := ref()) and other is not session and other.in_transaction())
        _sessions.set((*others, weakref.ref(session)))


def _wrap(owner: Any, name: str) -> None:
    method = getattr(owner, name)

    @functools.wraps(method)
    def noting(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        _note_statement(self._connection if owner.__name__ == "ConnectionResource" else self)
        return method(self, *args, **kwargs)

    setattr(owner, name, noting)


def _new_class(module: str, name: str) -> Any:
    """Returns a class the first time that it is found, and otherwise None. Another thread may still be importing it."""
    if (module, name) in _watched or not (found := getattr(sys.modules.get(module), name, None)):
        return None
    _watched.add((module, name))
    return found


def _watch_drivers() -> None:
    with _watching:
        for module, name, method in WRAPPED:
            if owner := _new_class(module, name):
                _wrap(owner, method)
        if hasattr(sys.modules.get("sqlalchemy.engine.events"), "ConnectionEvents") and (
                engine := _new_class("sqlalchemy.engine", "Engine")):
            sys.modules["sqlalchemy.event"].listen(engine, "before_cursor_execute", _note_engine_statement)
        if hasattr(sys.modules.get("sqlalchemy.orm.events"), "SessionEvents") and (
                session := _new_class("sqlalchemy.orm", "Session")):
            for event in ("after_transaction_create", "before_attach"):
                sys.modules["sqlalchemy.event"].listen(session, event, _note_session)


@contextlib.contextmanager
def watching(is_stage: bool) -> Iterator[None]:
    """Records the statements of a handler or of one of its stages."""
    _watch_drivers()
    token = _users.set((*(_users.get() or (_User(),)), _User()) if is_stage else (_User(),))
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # The garbage collector closes a coroutine in another context.
            _users.reset(token)


def _with_attributes(value: object, names: tuple[str, ...], depth: int = ATTRIBUTE_DEPTH) -> Iterator[object]:
    """Yields a value and its attributes. Of a module or class, it yields only those that are in `names`."""
    yield value
    with contextlib.suppress(Exception):  # The value has no attributes, or is a proxy.
        members = vars(value) if depth else {}
        is_large = issubclass(type(value), (types.ModuleType, type))
        for member in list(map(members.get, names) if is_large else members.values()):
            if member is not None:
                yield from _with_attributes(member, names, depth - 1)


def _values_of(function: object) -> Iterator[object]:
    """Yields the bound arguments of a function, its object, and the outer and global variables that it names."""
    if isinstance(function, functools.partial):
        for value in (*function.args, *function.keywords.values()):
            yield from _with_attributes(value, ())
        yield from _values_of(function.func)
    elif isinstance(function, types.MethodType):
        yield from (*_with_attributes(function.__self__, ()), *_values_of(function.__func__))
    elif isinstance(function, types.FunctionType):
        values = list(map(function.__globals__.get, names := function.__code__.co_names))
        for cell in function.__closure__ or ():
            with contextlib.suppress(ValueError):  # The variable has no value yet.
                values.append(cell.cell_contents)
        for value in values:
            yield from _with_attributes(value, names)


def _values_of_callers() -> Iterator[object]:
    """Yields the variables of the functions through which the handler, task or thread has made this call."""
    frame = inspect.currentframe()
    while frame and frame.f_globals.get("__name__") not in ("chronos_tasks._handler.execute", "asyncio.events"):
        if not is_own(frame):
            for value in (*frame.f_locals.values(), *map(frame.f_globals.get, frame.f_code.co_names)):
                yield from _with_attributes(value, frame.f_code.co_names)
        frame = frame.f_back


def _unwrapped_connections(function: object) -> list[Any]:
    def classes(*names: str) -> tuple[type, ...]:
        modules = map(sys.modules.get, ("psycopg2.extensions", "sqlite3"))
        return tuple(getattr(module, name) for module, name in zip(modules, names) if hasattr(module, name))

    cursors, connections = classes("cursor", "Cursor"), classes("connection", "Connection")
    values: list[Any] = [*_values_of(function), *_values_of_callers()] if connections else []
    found = [value.connection if issubclass(type(value), cursors) else value for value in values]
    return list({id(each): each for each in found if issubclass(type(each), connections)}.values())


def _has_unflushed_objects(session: Any) -> bool:
    return bool(session and (session.new or session.deleted or any(map(session.is_modified, session.dirty))))


async def _has_written(connection: Any, status: int, may_suspend: bool) -> bool:
    """Returns True unless PostgreSQL confirms that the open transaction has only read and locked."""
    with contextlib.suppress(Exception):  # The connection is lost, or busy with another call.
        if status == IN_TRANSACTION and "sqlite3" not in packages_of(connection := _driver_connection(connection)):
            driver = Driver(connection)
            return driver.is_async and not may_suspend or bool(await driver.query(HAS_WRITTEN))
    return True


async def has_uncommitted_changes(function: Callable[[], Any] | None, may_suspend: bool) -> bool:
    """Checks the innermost stage, which has called `function`, or else the handler."""
    _watch_drivers()
    if any(_has_unflushed_objects(ref()) for ref in _sessions.get()):
        return True
    for connection in _unwrapped_connections(function):
        if (status := _status(connection)) != IDLE and await _has_written(connection, status, may_suspend):
            return True
    for user in _users.get()[-1:]:
        for connection in (ref() for ref in user.connections.keyrefs()):
            status = _status(connection)  # It is read first, because another thread can start the next transaction.
            transaction = _transactions.get(connection) if status != IDLE else None
            if not transaction or user not in transaction.users or (not function and transaction.is_concurrent()):
                continue
            if (status != ACTIVE or transaction.is_confirmed) and await _has_written(connection, status, may_suspend):
                return True
    return False
