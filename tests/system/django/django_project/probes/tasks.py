"""Tasks that inspect or disturb the worker. None of them has a retry policy."""
import asyncio
import contextlib
import os
import pathlib
import signal
import time
from unittest import mock

from asgiref.sync import async_to_sync, sync_to_async
from django.contrib.sessions.models import Session
from django.db import connection, transaction
from django.utils import timezone, translation

from chronos_tasks import CheckpointError, RetryAfter, context
from chronos_tasks.django import app
from shop.models import Order

RELEASE = os.environ.get("SHOP_RELEASE", "1")


@app.around_task
def query_first(job):
    """Middleware of the project must find a working connection too."""
    if job.task == "shop:session":
        Order.objects.exists()
    yield


@app.task
def period():
    return [tick and tick.timestamp() for tick in (context().last_completed_tick, context().tick)]


@app.task
def session():
    """Returns the process ids of the handler and of its PostgreSQL session."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return [os.getpid(), cursor.fetchone()[0]]


@app.task
async def session_async():
    return await sync_to_async(session.function)()


@app.task
def session_in_loop():
    return asyncio.run(session_async.function())


@app.task
def leave_transaction_open(way):
    if way == "atomic":
        transaction.atomic().__enter__()
    else:
        transaction.set_autocommit(False)
    return Order.objects.count() if way == "read" else Order.objects.create().pk


@app.task
async def leave_transaction_open_async(way):
    return await sync_to_async(leave_transaction_open.function)(way)


@app.task
def slow_statement():
    try:
        with connection.cursor() as cursor:
            cursor.execute("SELECT pg_sleep(600)")
    finally:
        print("cleaned up with", Order.objects.count(), "orders")


@app.task
async def slow_statement_async():
    await sync_to_async(slow_statement.function)()


@app.task
def slow_after_stage():
    context().stage("first", int)
    slow_statement.function()


@app.task
async def slow_after_stage_async():
    await context().stage_async("first", int)
    try:
        await sync_to_async(lambda: connection.cursor().execute("SELECT pg_sleep(600)"))()
    finally:
        print("cleaned up")


@app.task
async def slow_after_stage_in_thread():
    await sync_to_async(slow_after_stage.function)()


@app.task
async def without_thread():
    with mock.patch("threading.Thread.start", side_effect=RuntimeError("can't start new thread")):
        await sync_to_async(Order.objects.create)(pk=-1)


@app.task
def change_locale():
    before = [timezone.get_current_timezone_name(), translation.get_language()]
    timezone.activate("Asia/Tokyo")
    translation.activate("de")
    return before


@app.task
def echo(value):
    return value


@app.task
def hold(path):
    """Creates PATH.started, waits until PATH exists, and returns the release and the attempt."""
    pathlib.Path(f"{path}.started").touch()
    while not os.path.exists(path):
        time.sleep(0.02)
    return [RELEASE, context().attempt]


@app.task
async def hold_async(path):
    await sync_to_async(hold.function)(path)


@app.task
def crash(whole_worker):
    """Kills its process or the whole worker, as the kernel does if memory runs out."""
    if whole_worker:
        os.kill(os.getppid(), signal.SIGKILL)
    os.kill(os.getpid(), signal.SIGKILL)


@app.task
def release(declared_by=None):
    return RELEASE


# The argument differs too, because a synchronization rejects a probable rename.
app.schedule(f"report-{RELEASE}", "@every 1s", release.request(declared_by=RELEASE))

if os.environ.get("SHOP_QUERY_AT_IMPORT"):
    session()  # The worker's processes must not inherit this connection.


def record_failure(error, attempt):
    Session.objects.create(session_key=attempt.job_id, session_data=repr(error), expire_date=timezone.now())


@app.task(on_failure=record_failure)
def give_up():
    raise KeyError


@app.task(on_failure=record_failure)
async def give_up_async():
    raise KeyError


strays = []


@app.task
async def leave_query(path):
    """Leaves a task that uses the ORM once PATH exists, and then blocks its thread until PATH.end exists.

    Before and after that, the task appends its session to PATH.sessions.
    """
    async def record():
        found = await sync_to_async(session.function)()
        with open(f"{path}.sessions", "a", encoding="ascii") as file:
            print(found[1], file=file)

    async def query():
        while not os.path.exists(path):
            await asyncio.sleep(0.02)
        await record()
        await sync_to_async(hold.function)(f"{path}.end")
        await record()

    strays.append(asyncio.create_task(query()))
    await sync_to_async(session.function)()


@app.task
async def abandon_call(path):
    """Returns while its thread has a connection, and is blocked until PATH exists."""
    await sync_to_async(session.function)()
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(asyncio.shield(sync_to_async(hold.function)(path)), 0.1)


@app.task
async def session_in_thread():
    return await asyncio.to_thread(session.function)


@app.task
async def order_count():
    return await sync_to_async(Order.objects.count)()


@app.task
def staged_order():
    """Returns the error of a save inside a transaction. Its stage contains a transaction, which is allowed."""
    context().stage("order", transaction.atomic(lambda: Order.objects.create().pk))
    try:
        with transaction.atomic():
            context().save(1)
    except CheckpointError as error:
        return str(error)
    return ""


def stage_in_transaction(way):
    """Returns the error of a stage whose row is rolled back, or "" for the way "committed"."""
    def create():
        Order.objects.create()
        if way == "committed":
            transaction.commit()

    async def create_async():
        await context().stage_async("order", sync_to_async(create))

    transaction.set_autocommit(way == "atomic")
    try:
        with transaction.atomic() if way == "atomic" else contextlib.nullcontext():
            context().stage("order", create) if way == "manual" else async_to_sync(create_async)()
    except CheckpointError as error:
        return str(error)
    finally:
        transaction.rollback()
        transaction.set_autocommit(True)
    return ""


app.task("stage_in_transaction")(stage_in_transaction)


@app.task
async def stage_in_transaction_async(way):
    return await sync_to_async(stage_in_transaction)(way)


@app.task
async def overlapping_transactions():
    """One stage is saved while the other has a transaction in the job's thread."""
    @transaction.atomic
    def slow():
        time.sleep(0.3)
        return Order.objects.create().pk

    await asyncio.gather(context().stage_async("slow", sync_to_async(slow)),
                         context().stage_async("brief", asyncio.sleep, 0.1))


@app.task(max_attempts=1)
def three():
    return 3


@app.task
def delegate(way):
    """Submits a child, fails, and returns the child of the second attempt."""
    with contextlib.nullcontext() if way == "plain" else transaction.atomic():
        child = app.client.submit_batch([three.request()], three.request()) if way == "batch" else three.submit()
    if not context().failures:
        raise RetryAfter(0)
    return child
