"""The Python and Celery applications of the fault tests. ledger_app.cjs and ledger.COMMAND do the same work.

A job records its start and its end in the file LEDGER. If its key starts with "held", it runs until the file
LEDGER.release exists.
"""
import os
import time

LEDGER = os.environ["LEDGER"]


def record(event, key):
    with open(LEDGER, "a", encoding="ascii") as file:
        file.write(f"{event} {key} {time.time()}\n")


def work(key: str, padding: str) -> None:
    record("start", key)
    while key.startswith("held") and not os.path.exists(f"{LEDGER}.release"):
        time.sleep(0.5)
    record("end", key)


if "BROKER" in os.environ:
    from celery import Celery

    app = Celery("celery", broker=os.environ["BROKER"])
    app.task(name="work", acks_late=True)(work)
else:
    from chronos_tasks import App

    app = App("python", edition=2)  # The upgrade tests also run this with the SDK of release 0.9.0.
    app.task(work)
