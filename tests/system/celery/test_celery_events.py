#!/usr/bin/env tools/python
"""Goal: Celery's monitors receive each event once and in order, through any node, and events are not jobs.

Method: this process runs Celery's own receiver and state, which Flower and celery-exporter also use, against stock
workers. Some cases call the methods for broadcasts directly.
"""
import base64
import collections
import importlib
import random
import threading
import unittest.mock

import celery
from celery.exceptions import ImproperlyConfigured

from tests.system.lib import checks, processes
from tests.system.lib.cluster import Cluster
from tests.system.celery.celery_world import PYTHON, SECONDS, World, raised, stop, value

MIB = 1 << 20
transport = importlib.import_module("chronos_tasks.celery")


class Monitor(threading.Thread):
    def __init__(self, url, **options):
        super().__init__(daemon=True)
        app = celery.Celery(broker=url, set_as_current=False)
        self.state, self.events, ready = app.events.State(), [], threading.Event()
        self.receiver = app.events.Receiver(app.connection_for_read(), handlers={"*": self.receive}, **options)
        self.receiver.on_consume_ready = lambda *_, **__: ready.set()
        self.start()
        checks.wait_for(ready.is_set, SECONDS, 0.05)

    def run(self):
        self.receiver.capture()

    def receive(self, event):
        self.state.event(event)
        self.events.append(event)

    def types(self, result):
        return [event["type"].removeprefix("task-") for event in self.events if event.get("uuid") == result.id]

    def await_event(self, kind, **fields):
        checks.wait_for(lambda: any({"type": kind, **fields}.items() <= e.items() for e in self.events), SECONDS, 0.05)

    def close(self):
        self.receiver.should_stop = True
        checks.join(self, SECONDS)


def send(w, node, queue, data=b""):
    with w.app.connection_for_write(w.url(addresses=node.address)) as connection:
        return connection.transport.broker.call("SendBroadcast", name=queue, data=base64.b64encode(data).decode())


def read(w, node, queue, cursor=""):
    """Returns all broadcasts after the cursor, and the next cursor."""
    found, page = [], {"more": True, "cursor": cursor}
    with w.app.connection_for_write(w.url(addresses=node.address)) as connection:
        while page["more"]:
            page = connection.transport.broker.call("ReadBroadcasts", name=queue, cursor=page["cursor"])
            found += [base64.b64decode(broadcast["data"]) for broadcast in page["broadcasts"]]
    return found, page["cursor"]


def await_reader(w, queue):
    checks.wait_for(lambda: all(send(w, node, queue)["has_readers"] for node in w.cluster.nodes), SECONDS, 0.05)


def test_broadcasts(c, w):
    first, second, third = w.cluster.nodes
    c.equal("without a reader, a broadcast is discarded", send(w, first, "news", b"early")["has_readers"], False)
    _, cursor = read(w, second, "news")
    read(w, second, "other")
    await_reader(w, "news"), await_reader(w, "other")
    send(w, first, "other", b"foreign"), send(w, first, "news", b"\0late")
    found, cursor = checks.wait_for(lambda: (page := read(w, second, "news", cursor))[0] and page, SECONDS, 0.05)
    c.equal("a reader receives those of its queue from another node, once", (found, read(w, second, "news", cursor)[0]),
            ([b"\0late"], []))
    c.equal("a third node repeats them", checks.wait_for(lambda: read(w, third, "news", cursor)[0], SECONDS), found)
    c.equal("a new reader starts at the end", read(w, second, "news", read(w, second, "news")[1])[0], [])
    c.check("an invalid cursor is rejected", "cursor: must be" in str(raised(lambda: read(w, first, "news", "1"))))
    c.check("so is a large message", "262,144" in str(raised(lambda: send(w, first, "news", bytes(MIB // 4 + 1)))))
    for number in range(80):
        read(w, second, "news")
        send(w, second, "news", bytes([number]) * (MIB // 4))
    numbers = [data[0] for data in read(w, second, "news", cursor)[0]]
    c.check("a node keeps only the newest 16 MiB", 0 < len(numbers) < 64 and numbers == list(range(80))[-len(numbers):],
            numbers)


def test_monitor(c, w):
    first, second, third = (w.url(addresses=node.address) for node in w.cluster.nodes)
    monitor, of_workers, t = Monitor(third), Monitor(third, routing_key="worker.#"), w.tasks
    await_reader(w, "celeryev")
    workers = [w.start("one", "-c", "1", "-E", APP_BROKER=first), w.start("two", "-P", "solo", APP_BROKER=second)]
    for name in "one@test", "two@test":
        monitor.await_event("worker-online", hostname=name)
    checks.wait_for(lambda: len(w.app.control.enable_events(reply=True, timeout=SECONDS)) == 2, SECONDS, 0.2)
    w.app.conf.task_send_sent_event = True
    added, failed, revoked = t.add.delay(2, 3), t.fail.delay(7), t.add.apply_async((1, 1), countdown=86400)
    retried = [t.flaky.delay() for _ in range(10)]
    revoked.revoke()
    send(w, w.cluster.nodes[2], "celeryev", b"not an event")
    for result in added, *retried:
        monitor.await_event("task-succeeded", uuid=result.id)
    monitor.await_event("task-failed", uuid=failed.id), monitor.await_event("task-revoked", uuid=revoked.id)
    task = monitor.state.tasks[added.id]
    c.equal("a task has its events in order", (monitor.types(added), task.name, task.args, task.result),
            (["sent", "received", "started", "succeeded"], "add", "(2, 3)", "5"))
    c.check("the workers are alive", all(monitor.state.workers[name].heartbeats for name in ("one@test", "two@test")))
    for worker, name in zip(workers, ("one@test", "two@test")):
        stop(worker)
        monitor.await_event("worker-offline", hostname=name)
    c.equal("the monitor has the final states, also of tasks that were retried on both workers",
            [monitor.state.tasks[result.id].state for result in (failed, revoked, *retried)],
            ["FAILURE", "REVOKED", *["SUCCESS"] * 10])
    c.equal("a receiver's routing key selects its events", {e["type"].partition("-")[0] for e in of_workers.events},
            {"worker"})
    code = "from celery_app import *; app.conf.task_send_sent_event = 1; print(app.send_task('add', queue='idle').id)"
    monitor.await_event("task-sent", uuid=processes.run([PYTHON, "-c", code], SECONDS, env=w.command()[1])[1].strip())
    c.equal("events are not jobs, and cause no entry in the list of queues",
            ({job.queue for job in w.client.jobs()}, [queue["name"] for queue in w.call("ListQueues")["queues"]]),
            ({"celery", "celery.pidbox", "idle"}, ["idle"]))
    monitor.close(), of_workers.close()


def test_failover(c, w):
    leader = w.call("GetClusterStatus")["leader_id"]
    nodes = sorted(w.cluster.nodes, key=lambda node: node.id != leader)
    url = w.url(addresses=",".join(node.address for node in nodes))
    monitor = Monitor(url)
    await_reader(w, "celeryev")
    w.app.conf.task_send_sent_event = True
    worker = w.start("failover", "-c", "1", "-E", APP_BROKER=url)
    results = [w.tasks.add.delay(1, n) for n in range(5)]
    monitor.await_event("task-succeeded", uuid=results[-1].id)
    nodes[0].kill()
    results += [w.tasks.add.delay(2, n) for n in range(5)]
    monitor.await_event("task-succeeded", uuid=results[-1].id)  # The result can precede the task's events.
    stop(worker)
    monitor.await_event("worker-offline", hostname="failover@test")
    c.equal("a monitor receives each event once, although its node and the leader has failed",
            [collections.Counter(monitor.types(result)) for result in results],
            [dict.fromkeys(("sent", "received", "started", "succeeded"), 1)] * 10)
    monitor.close()


def test_large_events(c, w):
    monitor = Monitor(w.url())
    texts = [random.Random(n).randbytes(size).hex() for n, size in enumerate((90_000, 300_000, 90_000))]
    with w.app.events.default_dispatcher() as dispatcher:
        for number, text in enumerate(texts):
            dispatcher.send("report-ready", number=number, text=text)
    monitor.await_event("report-ready", number=2)
    c.check("an event that is too large does not affect the others",
            [event["text"] for event in monitor.events if "text" in event] == texts[::2])
    monitor.close()


def test_rejected_batch(c, w):
    monitor, broker, rejected = Monitor(w.url()), transport._broker.Broker, threading.Event()
    await_reader(w, "celeryev")

    def call(self, method, *arguments, original=broker.call, **request):
        if method == "SendBroadcast" and len(request.get("data", "")) > 50_000:  # This is the limit of a proxy.
            rejected.set()
            raise transport._broker.Rejected("RESOURCE_EXHAUSTED", "the request is too large", "")
        return original(self, method, *arguments, **request)

    with unittest.mock.patch.object(broker, "call", call), w.app.events.default_dispatcher() as dispatcher:
        dispatcher.send("export-ready", text=random.Random(0).randbytes(90_000).hex())
        checks.wait_for(rejected.is_set, SECONDS)
        dispatcher.send("export-ready", text="small")
        monitor.await_event("export-ready")
    c.equal("a rejected batch does not affect the next one",
            [event["text"] for event in monitor.events if event["type"] == "export-ready"], ["small"])
    monitor.close()


def test_restart(c):
    w = World(Cluster(1, workers=False))
    monitor, node, events = Monitor(w.url()), w.cluster.nodes[0], transport._events
    is_held, may_read = threading.Event(), threading.Event()

    def read_later(self, original=events.Monitor._read):
        is_held.set()
        checks.wait_for(may_read.is_set, SECONDS)
        original(self)

    with w.app.events.default_dispatcher() as dispatcher:
        dispatcher.send("import-ready", number=0)
        monitor.await_event("import-ready")
        sender = list(events._senders.values())[-1]
        with unittest.mock.patch.object(events.Monitor, "_read", read_later), \
                unittest.mock.patch.object(events, "READER_WAIT", SECONDS):
            checks.wait_for(is_held.is_set, SECONDS)
            node.kill()
            dispatcher.send("import-ready", number=1)
            node.start()
            checks.wait_for(lambda: not sender._has_readers, SECONDS)
        dispatcher.send("import-ready", number=2)
        may_read.set()
        monitor.await_event("import-ready", number=2)
    c.equal("the events of an outage arrive, although their sender reconnects before the monitor",
            [event["number"] for event in monitor.events if event["type"] == "import-ready"], [0, 1, 2])
    monitor.close()


def error_of_monitor(url):
    app = celery.Celery(broker=url, set_as_current=False)
    error = raised(lambda: app.events.Receiver(app.connection_for_read()).capture(timeout=SECONDS, wakeup=False))
    return isinstance(error, ImproperlyConfigured) and str(error)


def test_tokens(c):
    w = World(Cluster(1, workers=False))
    w.cluster.token = next(word for word in w.cluster.must("auth", "enable").split() if word.startswith("chr_"))

    def url(name, *flags):
        return w.url(w.cluster.must("token", "create", name, "--queue", "celery", *flags).strip())

    narrow = url("narrow", "--role", "submitter", "--allow", "work", "--queue", "celery.pidbox")
    c.check("a token without their queue cannot read events", "the queue celeryev" in error_of_monitor(narrow))
    viewer = url("viewer", "--role", "viewer", "--queue", "celeryev")
    monitor = Monitor(viewer)
    with w.app.connection_for_write(viewer) as connection:
        error = raised(lambda: connection.transport.broker.call("SendBroadcast", name="celeryev"))
    c.equal("a viewer cannot send them", error.code, "PERMISSION_DENIED")
    wide = url("wide", "--role", "submitter", "--allow", "work", "--queue", "celery.pidbox", "--queue", "celeryev")
    for name, token in ("narrow", narrow), ("wide", wide):
        worker = w.start(name, "-P", "solo", "-E", APP_BROKER=token)
        value(celery.Celery(broker=narrow, backend=w.app.conf.result_backend).send_task("add", (1, 1)))
        stop(worker)
    monitor.await_event("worker-offline")
    c.equal("a viewer receives the events of a token with the queue", list(monitor.state.workers), ["wide@test"])
    c.check("the other worker gives the remedy", "use a token that includes the queue celeryev" in w.log("narrow"))
    monitor.close()


if __name__ == "__main__":
    world = World(Cluster(3, workers=False, flags=["--worker.lease", "5m", "--worker.lost_after", "10m"]))
    checks.run(*checks.bind(world, test_broadcasts, test_monitor, test_large_events, test_rejected_batch,
                            test_failover),
               test_restart, test_tokens, on_failure=world.print_logs)
