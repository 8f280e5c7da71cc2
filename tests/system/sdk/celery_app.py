"""An ordinary Celery application for test_celery.py. Its settings come from the environment, and its tasks append
to a ledger."""
import os
import time

from celery import Celery
from celery.exceptions import SoftTimeLimitExceeded

DIRECTORY = os.environ["APP_DIRECTORY"]
app = Celery("shop", broker=os.environ["APP_BROKER"], backend=f"file://{DIRECTORY}/results")
app.conf.update(result_chord_retry_interval=0.1, worker_lost_wait=0.5)


def note(word, key):
    with open(f"{DIRECTORY}/ledger", "a", encoding="ascii") as file:
        file.write(f"{word} {key} {os.getpid()}\n")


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


@app.task(name="flaky", bind=True)
def flaky(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.05)
    return self.request.retries


@app.task(name="soft", soft_time_limit=1)
def soft():
    try:
        time.sleep(600)
    except SoftTimeLimitExceeded:
        return "handled"


@app.task(name="hard", time_limit=1)
def hard():
    time.sleep(600)


@app.task(name="crash", bind=True, acks_late=True, reject_on_worker_lost=True)
def crash(self):
    if not self.request.delivery_info["redelivered"]:
        os._exit(1)
    return "second"
