"""An ordinary Celery application for the Celery tests. Its settings come from the environment, and its tasks append
to a ledger."""
import importlib
import os
import signal
import subprocess
import sys
import time
import unittest.mock

from celery import Celery, Task, signals
from celery.worker.control import control_command
from celery.worker.request import Request
from kombu import Exchange, Queue

DIRECTORY = os.environ["APP_DIRECTORY"]
app = Celery("shop", broker=os.environ["APP_BROKER"], backend=f"file://{DIRECTORY}/results")
app.conf.update(result_chord_retry_interval=0.1, worker_lost_wait=0.5, worker_proc_alive_timeout=120,
                result_chord_join_timeout=600, broker_read_url=os.environ["APP_BROKER"],
                broker_transport_options={"visibility_timeout": 43200, "socket_keepalive": True},
                beat_schedule={"often": {"task": "early", "args": ["beat"], "schedule": 1}})
if INSPECT_TIMEOUT := os.environ.get("APP_INSPECT_TIMEOUT"):  # A starting worker waits only a second for the others.
    inspect = app.control.inspect
    app.control.inspect = lambda **options: inspect(**{**options, "timeout": int(INSPECT_TIMEOUT)})
if QUEUE_ORDER := os.environ.get("APP_QUEUE_ORDER"):
    app.conf.broker_transport_options["queue_order_strategy"] = QUEUE_ORDER
if os.environ.get("APP_KEY_PREFIX"):
    app.conf.broker_transport_options["global_keyprefix"] = "shop"
if os.environ.get("APP_MESSAGE_TTL"):
    app.conf.task_queues = [Queue("plain"), Queue("brief", message_ttl=60)]
if os.environ.get("APP_DEFAULT_PRIORITY"):
    app.conf.task_default_priority = 5
if os.environ.get("APP_BEAT_PRIORITY"):
    app.conf.beat_schedule["often"]["options"] = {"priority": 5}
if os.environ.get("APP_DISABLE_PREFETCH"):
    app.conf.worker_disable_prefetch = True
if CONTROL_EXCHANGE := os.environ.get("APP_CONTROL_EXCHANGE"):
    app.conf.control_exchange = CONTROL_EXCHANGE
if os.environ.get("APP_SUBSCRIBES"):
    app.conf.task_queues = [Queue("plain"), Queue("own", Exchange("own"), "own"),
                            Queue("audit", Exchange("orders", "topic"), "order.#")]
    app.conf.worker_direct = True
    vars(importlib.import_module("chronos_tasks.celery._bindings"))["CHECK_SECONDS"] = 1
if os.environ.get("APP_BINDS_REGIONS"):
    app.conf.task_queues = [Queue("regions", Exchange("regions", "topic"), "eu.*")]
if os.environ.get("APP_COUNTS_CHORDS"):  # As with Redis, the member sends the body. A chord can have only one member.
    backend = type(app.backend)
    backend.implements_incr, backend.client = True, property(lambda self: self)
    backend.incr = lambda self, key: self.set(key, "1") or 1


def note(word, key):
    with open(f"{DIRECTORY}/ledger", "a", encoding="ascii") as file:
        file.write(f"{word} {key} {os.getpid()} {time.monotonic()}\n")


def hold(key):
    """Runs until the file `key` exists."""
    note("start", key)
    while not os.path.exists(f"{DIRECTORY}/{key}"):
        time.sleep(0.05)
    note("end", key)
    return key


early = app.task(name="early")(hold)
late = app.task(name="late", acks_late=True)(hold)
limited = app.task(name="limited", rate_limit="1/h")(hold)


def work(key, seconds):
    """Writes to the ledger for as long as it runs, which is at most until the file `key` exists."""
    note("start", key)
    end = time.monotonic() + seconds
    while time.monotonic() < end and not os.path.exists(f"{DIRECTORY}/{key}"):
        time.sleep(0.1)
        note("alive", key)
    note("end", key)


early_work = app.task(name="early_work", ignore_result=True)(work)
late_work = app.task(name="late_work", ignore_result=True, acks_late=True)(work)


for number in range(int(os.environ.get("APP_EXTRA_TASKS", 0))):
    app.task(name=f"accounting.invoices.background.tasks.remind_the_customer_{number:04}")(hold)


if os.environ.get("APP_NEW_RELEASE"):
    @app.task(name="added")
    def added():
        return "new"


@app.task(name="add")
def add(a, b):
    return a + b


@app.task(name="total")
def total(values):
    return sum(values)


@app.task(name="size")
def size(value):
    return len(value)


@app.task(name="fail")
def fail(order):
    raise ValueError(f"order {order} has no address")


class Unprintable(Exception):
    def __str__(self):
        return self.args[0]  # This is not a string.


@app.task(name="unprintable", autoretry_for=(Unprintable,), max_retries=1, default_retry_delay=0.05)
def unprintable():
    raise Unprintable(503)


@app.task(name="flaky", bind=True)
def flaky(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.05)
    return self.request.retries


@app.task(name="call_partner", autoretry_for=(OSError,), max_retries=1, default_retry_delay=3600)
def call_partner():
    raise OSError("the partner is down")


@app.task(name="poll_partner", bind=True, default_retry_delay=3600)
def poll_partner(self, status):
    raise self.retry(exc=status and OSError(f"status {status}"))


def retry_once(self, key):
    hold(key)
    if not self.request.retries:
        raise self.retry(countdown=0)
    return key


patient = app.task(name="patient", bind=True)(retry_once)
late_patient = app.task(name="late_patient", bind=True, acks_late=True)(retry_once)


@app.task(name="overtaken", bind=True)
def overtaken(self, key):
    """Fails in its retry, before its first run has stored its state."""
    if self.request.retries:
        raise ValueError(key)
    hold(key)
    retry = self.retry(countdown=1, throw=False)
    hold(f"{key}-sent")
    raise retry


@app.task(name="parent")
def parent(key):
    hold(key)
    add.apply_async((1, 1), queue="unserved")


@signals.task_prerun.connect
def hold_by_header(task, **_):
    if key := task.request.get("hold"):
        hold(key)


@app.task(name="chord_errback")
def chord_errback(_request, error, _traceback):
    note("errback", type(error).__name__)


@app.task(name="errback")
def errback(request, *_):
    note("errback", request.args[0])


@app.task(name="soft", soft_time_limit=1)
def soft():
    time.sleep(600)


@app.task(name="hard", time_limit=1)
def hard():
    time.sleep(600)


@app.task(name="crash", bind=True, acks_late=True, reject_on_worker_lost=True)
def crash(self):
    if not self.request.delivery_info["redelivered"]:
        os._exit(1)
    return "second"


def fail_connection(error):
    raise error("the connection has failed")


interrupting = app.task(name="interrupting")(hold)
stalling = app.task(name="stalling", acks_late=True)(hold)


@signals.task_received.connect
def interrupt(sender, request, **_):
    """Makes the task `interrupting` end the worker's loop once, before the pool has sent it to a process."""
    def execute(pool, original=request.execute_using_pool):
        original(pool)
        if request.args[0] == "shutdown":
            os.kill(os.getpid(), signal.SIGTERM)
        else:
            sender.hub.call_soon(fail_connection, sender.connection_errors[0])

    if request.name == "interrupting" and not request.delivery_info["redelivered"]:
        request.execute_using_pool = execute


@signals.task_received.connect
def stall(request, **_):
    """Makes the task `stalling` block the worker's loop once, before the pool has sent it to a process."""
    def execute(pool, original=request.execute_using_pool):
        original(pool)
        hold("stall")

    if request.name == "stalling" and not request.delivery_info["redelivered"]:
        request.execute_using_pool = execute


@app.task(name="vanish")
def vanish():
    raise sys.modules["greenlet"].GreenletExit


class Pooled(Task):
    """Passes a function to the pool, and acknowledges the message when it has returned, as celery-batches does."""

    def Strategy(self, task, app, consumer):
        def receive(message, _body, ack, reject, _callbacks):
            request = Request(message, on_ack=ack, on_reject=reject, app=app, task=task)
            if request.kwargs.get("executes"):  # It sends no signal, and bypasses the worker's own function.
                request.execute_using_pool(consumer.pool)
            else:
                signals.task_received.send(sender=consumer, request=request)
                consumer.pool.apply_async(hold, request.args, callback=lambda _: request.acknowledge())

        return receive


@app.task(name="pooled", base=Pooled)
def pooled(key, executes=False):
    return hold(key), executes


@app.task(name="leave")
def leave():
    sys.exit(3)


@app.task(name="starve")
def starve():
    raise MemoryError


@app.task(name="stubborn")
def stubborn(key):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    return hold(key)


@app.task(name="program", acks_late=True)
def program(key):
    """Starts a program, and runs until the file `key` exists."""
    with subprocess.Popen(["sleep", "600"]) as process:
        hold(key)
        process.kill()
    return key


@signals.celeryd_after_setup.connect
def disturb_mingle(instance, **_):
    """Makes calls fail in the worker's mingle step. APP_MINGLE_ERRORS lists them in order, as METHOD:CODE."""
    if not (errors := [entry.split(":") for entry in os.environ.get("APP_MINGLE_ERRORS", "").split()]):
        return
    broker, module = instance.app.connection_for_read().transport.broker, sys.modules["chronos_tasks.celery._broker"]
    broker.check()  # Only the first check reads the cluster's status.

    def call(method, *args, original=broker.call, **request):
        if errors and errors[0][0] == method:
            code = errors.pop(0)[1]
            note("error", instance.hostname)
            raise module.Disconnected("no leader") if code == "UNAVAILABLE" else module.Rejected(code, "injected", "")
        return original(method, *args, **request)

    broker.call = call


@signals.celeryd_after_setup.connect
def delay_checks(instance, **_):
    """With APP_SLOW_CHECKS, other greenlets can run while a starting worker checks a queue."""
    if not os.environ.get("APP_SLOW_CHECKS"):
        return
    broker = instance.app.connection_for_read().transport.broker

    def call(method, *args, original=broker.call, **request):
        time.sleep(method == "PollTasks")
        return original(method, *args, **request)

    broker.call = call


def reporting_level(application, level):
    """Returns a patch that alters the feature level in the cluster's status."""
    broker = application.connection_for_read().transport.broker

    def call(method, *args, original=broker.call, **request):
        response = original(method, *args, **request)
        return {**response, "feature_level": level} if method == "GetClusterStatus" else response

    return unittest.mock.patch.object(broker, "call", call)


@signals.celeryd_after_setup.connect
def alter_level(instance, **_):
    if level := os.environ.get("APP_FEATURE_LEVEL"):
        reporting_level(instance.app, int(level)).start()


@control_command()
def block(_):
    """Blocks the worker's loop until the file `block` exists."""
    return hold("block")


@control_command()
def lose_response(_, method="CancelJobList"):
    """Makes the worker lose the response to its next call of an API method."""
    session = sys.modules["chronos_tasks.celery._worker"].obeying.get()._commands

    async def call(name, original=session.call, **request):
        response = await original(name, **request)
        if name == method:
            del session.call
            raise ConnectionResetError
        return response

    session.call = call
    return method
