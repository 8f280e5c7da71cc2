"""An application with an outbox: outbox_app.py DRIVER NAME COMMAND. NAME is that of its table and its queue.

tests/system/typescript/programs/libraries/outbox.mjs has the same commands.
"""
import asyncio
import contextlib
import importlib
import inspect
import os
import sqlite3
import sys
import unittest
import uuid

from chronos_tasks import ApiError, App, JobRequest, Snooze, context, testing
from chronos_tasks.outbox import Outbox

DRIVER, NAME, COMMAND = sys.argv[1:4]
IS_ASYNC = "async" in DRIVER
library = importlib.import_module(DRIVER.removesuffix("_async"))
app = App("shop", defaults={"queue": NAME})
outbox = Outbox(app, table=NAME)

if DRIVER == "sqlalchemy":
    from sqlalchemy.orm import Session
    database = library.create_engine(f"postgresql+{'psycopg2' if library.__version__ < '2' else 'psycopg'}://")
elif DRIVER == "sqlalchemy_async":
    from sqlalchemy.ext.asyncio import AsyncSession as Session, create_async_engine
    database = create_async_engine("postgresql+asyncpg://", connect_args={
        "server_settings": {"application_name": os.environ.get("PGAPPNAME", "")}})
else:
    def database():
        if DRIVER == "asyncpg":
            return library.connect(server_settings={"application_name": os.environ.get("PGAPPNAME", "")})
        if DRIVER == "psycopg_async":
            return library.AsyncConnection.connect(autocommit=True, row_factory=library.rows.dict_row)
        return library.connect("")

if "sqlalchemy" in DRIVER:
    class Write(importlib.import_module("sqlalchemy.orm").declarative_base()):
        __tablename__ = f"{NAME}_writes"
        value = library.Column(library.Text, primary_key=True)


@app.task
def echo(value):
    return value


@app.around_submit
def label(requests):
    for request in requests:
        request.spec["labels"] = {"by": "middleware"}
    yield


class Rollback(Exception):
    pass


async def resolved(value):
    return await value if inspect.isawaitable(value) else value


async def connect():
    return Session(database) if "sqlalchemy" in DRIVER else await resolved(database())


@contextlib.asynccontextmanager
async def transaction(connection):
    block = connection.begin() if "sqlalchemy" in DRIVER else (
        connection if DRIVER == "psycopg2" else connection.transaction())
    with contextlib.suppress(Rollback):
        async with contextlib.AsyncExitStack() as stack:
            await stack.enter_async_context(block) if IS_ASYNC else stack.enter_context(block)
            yield


async def submit(connection, *requests):
    await resolved((outbox.submit_async if IS_ASYNC else outbox.submit)(connection, *requests))


async def relay_once(connection):
    await resolved((outbox.relay_once_async if IS_ASYNC else outbox.relay_once)(connection))


async def rejects(kind, text, function, *arguments):
    try:
        await resolved(function(*arguments))
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no error with {text!r}")


async def store():
    """Commits the values "a", "b" and one that is hard to store, and checks the errors of wrong calls."""
    connection = await connect()
    async with transaction(connection):
        await submit(connection, echo.request("rolled back"))
        raise Rollback
    async with transaction(connection):
        await submit(connection, echo.request("captured"))
        with testing.capture(app) as captured:
            await relay_once(connection)
        assert [request.spec["task"]["input"] for request in captured] == [{"value": "captured"}], captured
        await submit(connection, JobRequest.http("not a URL"))
        await rejects(ApiError, "INVALID_ARGUMENT", relay_once, connection)
        raise Rollback
    async with transaction(connection):
        await rejects(ApiError, "spec.queue", submit, connection, echo.request(0), echo.options(queue="?").request(0))
        await rejects(ValueError, "only in submit_many", submit, connection, echo.options(after=["#0"]).request(0))
        await rejects(TypeError, "task.request", submit, connection, [echo.request(0)])
        await rejects(TypeError, "; use ", outbox.submit if IS_ASYNC else outbox.submit_async, connection)
        await rejects(TypeError, "one connection", submit, database, echo.request(0))
        await rejects(TypeError, "a new connection", outbox.relay_in_worker, connection)
        if DRIVER == "asyncpg":
            await rejects(TypeError, "one connection", submit, library.create_pool(), echo.request(0))
        for _ in range(10):
            await submit(connection)
        if DRIVER == "psycopg":  # They would fail behind PgBouncer.
            assert not connection.execute("SELECT FROM pg_prepared_statements").fetchall()
        await submit(connection, echo.request("a"), echo.options(idempotency_key=NAME).request("b"))
        await submit(connection, echo.options(idempotency_key=NAME).request("b"))
        await submit(connection, echo.request(["\0 é😀 \\u0000 ' %s :data $1 $data", 2 ** 70]))
    await resolved(connection.close())


async def execute(connection, statement):
    if DRIVER == "psycopg2":
        connection = connection.cursor()
    await resolved(connection.execute(getattr(library, "text", str)(statement)))


class Repository:
    """It keeps the connection out of a stage's arguments."""

    def __init__(self, connection):
        self.connection = connection

    async def write(self, value):
        await execute(self.connection, f"INSERT INTO {NAME}_writes VALUES ('{value}')")

    async def commit(self, value):
        async with transaction(self.connection):
            await self.write(value)


@app.task
async def store_rows(cases):
    """test_outbox.py describes the cases. Each has a stage, which fails so that the next attempt repeats it."""
    async def store_case(case, transactions):
        for letters in transactions:
            async with transaction(connection):
                await submit(connection, *(echo.request(f"{case} {letter}") for letter in letters.rstrip("!")))
                if letters.endswith("!"):
                    raise Rollback
        raise Rollback

    job, connection = context(), await connect()
    for name, attempts in cases.items():
        with contextlib.suppress(Rollback):
            await job.stage_async(name, store_case, name, attempts[job.attempt - 1])
    while job.attempt == 1:
        if job.draining:
            raise Snooze(0)
        await asyncio.sleep(0.02)


@app.task(resumable=True, retry=1)
async def staged(case):
    """test_outbox.py describes the cases."""
    job, connection, other = context(), await connect(), await connect()
    repository = Repository(connection)
    try:
        if case == "inside":
            await job.stage_async("write", repository.commit, case)
        elif case in ("concurrent", "branch"):
            has_written, has_saved = asyncio.Event(), asyncio.Event()

            async def slow():
                async with transaction(other):
                    await Repository(other).write(case)
                    has_written.set()
                    await has_saved.wait()

            running = asyncio.ensure_future(slow() if case == "branch" else job.stage_async("slow", slow))
            await has_written.wait()
            if case == "branch":
                await repository.commit(case)
                await job.save_async(1)
            else:  # The variables of the handler decide for psycopg2, so its stage runs in a task of its own.
                await asyncio.ensure_future(job.stage_async("fast", repository.commit, case))
            has_saved.set()
            await running
        else:
            async with transaction(connection):
                if case in ("locking", "locked_change"):
                    await execute(connection, f"SELECT 1 FROM {NAME}_writes FOR UPDATE")
                if case == "restricted":
                    await execute(connection, "SET LOCAL ROLE restricted")
                if case == "aborted":
                    with contextlib.suppress(Exception):
                        await execute(connection, "SELECT 1 / 0")
                    await job.save_async(1)
                    raise Rollback
                if case in ("reading", "locking", "restricted"):
                    await job.stage_async("read", execute, connection, "SELECT pg_advisory_xact_lock(1)")
                    await job.save_async(1)
                    await execute(connection, "SELECT 1")  # The check must not have aborted the transaction.
                elif case in ("around", "locked_change"):
                    await job.stage_async("write", lambda: repository.write(case))
                elif case == "unflushed":
                    await job.stage_async("write", lambda: connection.add(Write(value=case)))
                else:
                    await repository.write(case)
                    await job.save_async(1)
                if job.attempt == 1:
                    raise Snooze(0)  # Like a deployment, this rolls the transaction back.
    finally:
        for each in (connection, other):
            await resolved(each.close())


class Rows:
    """A file for psycopg2, which saves whenever a COPY reads or writes it."""

    def __init__(self, *lines):
        self.lines = list(lines)

    def read(self, _size=-1):
        context().save(1)
        return self.lines.pop() if self.lines else ""

    readline = read

    def write(self, _data):
        context().save(1)


async def copy_in(connection, case):
    async def records():
        yield (case,)
        await context().save_async(1)

    statement = f"COPY {NAME}_writes FROM STDIN"
    if DRIVER == "asyncpg":
        await connection.copy_records_to_table(f"{NAME}_writes", records=records())
    elif DRIVER == "psycopg_async":
        async with connection.cursor().copy(statement) as copy:
            async for record in records():
                await copy.write_row(record)
    else:
        with connection.cursor().copy(statement) as copy:
            async for record in records():
                copy.write_row(record)


async def stream(connection):
    statement, job = "SELECT generate_series(1, 3)", context()
    if DRIVER == "asyncpg":
        # The driver hangs if the function raises an exception for the last part of the output.
        await connection.copy_from_query("SELECT generate_series(1, 500000)", output=lambda _: job.save_async(1))
    elif DRIVER == "psycopg_async":
        async with contextlib.aclosing(connection.cursor().stream(statement)) as rows:
            async for _ in rows:
                await job.save_async(1)
    else:
        with contextlib.closing(connection.cursor().stream(statement)) as rows:
            for _ in rows:
                await job.save_async(1)


@app.task(retry=1)  # A task that is not resumable is checked too.
async def streaming(case):
    """test_outbox.py describes the cases."""
    connection = await connect()
    try:
        if case == "copy":
            return await copy_in(connection, case)
        async with transaction(connection):
            await (Repository(connection).write(case) if case == "changed_stream" else execute(connection, "SELECT 1"))
            await (copy_in(connection, case) if case == "copy_in_transaction" else stream(connection))
    finally:
        await resolved(connection.close())


@app.task(resumable=True)
def staged_blocking(case):
    connection = sqlite3.connect(":memory:") if case.startswith("sqlite") else asyncio.run(connect())
    with contextlib.closing(connection):
        if case == "sqlite_reading":
            connection.execute("BEGIN")
            context().stage("read", lambda: connection.execute("SELECT 1").fetchone()[0])
        elif case == "copy_from":
            connection.cursor().copy_from(Rows(f"{case}\n"), f"{NAME}_writes")
        elif case == "copy_to":
            connection.cursor().copy_expert("COPY (SELECT 1) TO STDOUT", Rows())
        elif case == "reading_pipeline":
            with connection.pipeline():
                context().stage("read", lambda: bool(connection.execute("SELECT 1")))
        elif case == "sqlite":
            connection.execute("CREATE TABLE writes (value)")
            context().stage("write", lambda: connection.execute("INSERT INTO writes VALUES (1)").rowcount)
        elif case.startswith("pipeline"):
            with connection.pipeline():
                cursor = connection.cursor()
                read = (lambda: None) if case == "pipeline" else cursor.fetchone
                context().stage("read", lambda: cursor.execute("SELECT 1").fetchone()[0])
                statement = f"INSERT INTO {NAME}_writes VALUES ('{case}') RETURNING 1"
                connection.commit()
                context().stage("write", lambda: bool(cursor.execute(statement) and read()))
        else:
            context().stage("read", lambda: asyncio.run(execute(connection, "SELECT 1")))
            context().stage("write", lambda: asyncio.run(Repository(connection).write(case)))


async def stages():
    """Checks that a test, which may have its own transaction, only gets a warning."""
    with unittest.TestCase().assertLogs("chronos_tasks", "WARNING") as logs:
        await testing.run_async(app, staged.request("around"), attempt=2)
    assert ["cannot save the result of stage 'write'" in line for line in logs.output] == [True], logs.output


async def produce():
    """Stores each order with its job until the table `orders` is full. Every fourth transaction is rolled back."""
    connection, text = await connect(), getattr(library, "text", str)
    for number in range(sys.maxsize):
        async with transaction(connection):
            values = [f"{'lost' if number % 4 == 3 else 'kept'}-{uuid.uuid4()}" for _ in range(5)]
            await submit(connection, *map(echo.request, values))
            await resolved(connection.execute(text(f"SELECT add_orders('{','.join(values)}')")))
            if number % 4 == 3:
                raise Rollback


if COMMAND == "relay":
    outbox.run_relay(database)
elif COMMAND == "stage_worker":
    if DRIVER == "asyncpg" and os.environ.get("OTHER_VERSION"):
        # The driver still finds the method through its objects, but the class lacks it.
        resource = library.connresource.ConnectionResource
        check = resource._check_conn_validity
        del resource._check_conn_validity
        resource.__getattr__ = lambda self, name: (
            check.__get__(self) if name == check.__name__ else object.__getattribute__(self, name))
    app.run(processes=1, queues=[f"{NAME}_stages"])
elif COMMAND == "worker":
    if DRIVER == "sqlalchemy":  # The relay must not take this connection from the pool that it inherits.
        with database.begin() as inherited:
            inherited.execute(library.text("SET search_path = nowhere"))
    outbox.relay_in_worker(database)
    app.run(processes=1, queues=[NAME])
else:
    asyncio.run({"store": store, "produce": produce, "stages": stages}[COMMAND]())
