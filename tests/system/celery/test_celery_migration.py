#!/usr/bin/env tools/python
"""Goal: an application can move from Redis to Chronos and back, and loses, doubles and revives no task.

Method: the commands of the guide run against a real Redis and stock workers, whose tasks write a ledger.
"""
import collections
import contextlib
import datetime
import importlib
import importlib.util
import json
import os
import pathlib
import shutil
import unittest.mock

import celery
import kombu
from celery.contrib.migrate import migrate_tasks
from celery.result import AsyncResult

from tests.system.lib import checks, manual, processes
from tests.system.lib.cluster import ROOT, Cluster, free_base_port
from tests.system.celery.celery_world import PATIENT, PREFIX, PYTHON, SECONDS, raised, sdk, stop

if not (shutil.which("redis-check-rdb") and importlib.util.find_spec("redis")):
    checks.skip_script("Redis or its client is not installed")

Redis = importlib.import_module("celery_generated.brokers").Redis
transport = importlib.import_module("chronos_tasks.celery")
DRAIN, MOVE = manual.blocks(manual.section("docs/guide/celery.md", "Moving the tasks"), "sh")[:2]
RESUME, = manual.blocks(manual.section("docs/guide/celery.md", "Going back"), "sh")
ORDER = "first_priority=lowest"
DISTANT = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=400)


class Brokers:
    """A cluster, a Redis server that is also the result backend, and a sending application for each."""

    def __init__(self):
        self.cluster = Cluster(1, workers=False, flags=["--worker.lease", "5m", "--worker.lost_after", "10m"])
        self.directory = pathlib.Path(self.cluster.directory)
        self.server = Redis(self.directory, free_base_port(1))
        self.redis, self.chronos = (
            celery.Celery(broker=url, backend=f"{self.server.url}/1", set_as_current=False)
            for url in (self.server.url, f"{PREFIX}http://{self.cluster.addresses}?{PATIENT}&{ORDER}"))
        self.client = sdk.Client(f"http://{self.cluster.addresses}", timeout=SECONDS)
        self.broker = self.chronos.connection_for_write().transport.broker
        (programs := self.directory / "bin").mkdir()
        (programs / "python3").write_text(f'#!/bin/sh\nexec {PYTHON} -B "$@"\n')
        (programs / "python3").chmod(0o755)
        self.env = {**os.environ, "PATH": f"{programs}:{os.environ['PATH']}", "C_FORCE_ROOT": "1",
                    "PYTHONPATH": f"{ROOT}/sdk/python:{ROOT}/tests/system/celery/celery_moving",
                    "APP_BACKEND": f"{self.server.url}/1"}

    def reset(self):
        (self.directory / "ledger").write_text("")
        (self.directory / "stop").unlink(missing_ok=True)
        self.server.client.flushall()
        self.broker.pending("CancelJobs", "pending_job_ids")

    def start(self, name, app, queues):
        """Starts a worker, and waits until it is ready."""
        path = self.directory / f"{name}.log"
        with open(path, "wb") as log:
            worker = processes.start([PYTHON, "-B", "-m", "celery", "-A", "shop", "-b", app.conf.broker_url, "worker",
                                      "-n", f"{name}@test", "-Q", queues, "-c", "2", "-l", "info"],
                                     env={**self.env, "APP_WORKER": name}, cwd=self.directory, stdout=log, stderr=log)
        checks.wait_for(lambda: " ready." in path.read_text(), SECONDS, 0.1)
        return worker

    def shell(self, c, commands, old, new, status=0):
        """Runs commands of the guide, requires the exit status `status`, and returns their output."""
        env = {**self.env, "OLD": old.conf.broker_url, "NEW": new.conf.broker_url}
        code, output, errors = processes.run(["sh", "-ec", commands], 3 * SECONDS, env=env, cwd=self.directory)
        c.require(f"`{commands.splitlines()[0]}` exits with {status}", code == status, output + errors)
        return output + errors

    def take(self, queue):
        """Receives one job as a worker, and never reports its outcome."""
        poll = {"tasks": ["note"], "queues": [queue], "slots": 1}
        while not (response := self.broker.call("PollTasks", **poll))["assignments"]:
            poll["cursor"] = response["cursor"]

    def ledger(self):
        """Returns the names of the workers that have run each key."""
        runs = collections.defaultdict(list)
        for key, worker in map(str.split, (self.directory / "ledger").read_text().splitlines()):
            runs[key].append(worker)
        return runs

    def unfinished(self, **filters):
        return list(self.client.jobs(states=["pending", "running"], **filters))[::-1]

    def messages(self, app, queues=("celery", "bulk")):
        """Returns the messages that a broker has, oldest first."""
        if app is self.chronos:
            return [transport._broker.unpack(job.raw["spec"]["task"]["input"])
                    for queue in queues for job in self.unfinished(queue=queue)]
        keys = [key for queue in queues for key in self.server.client.keys(f"{queue}*") if "meta" not in key]
        return [json.loads(text) for key in keys for text in self.server.client.lrange(key, 0, -1)[::-1]] + [
            message for _, message, _ in self.server.unacknowledged()]

    def print_logs(self):
        for path in self.directory.glob("*.log"):
            print(f"--- {path.name}\n{path.read_text()[-3000:]}")


def migrate(old, new, queues, **options):
    """Calls the function behind `celery migrate`, and returns the number of tasks."""
    with old.connection_for_read() as source, new.connection_for_write() as destination:
        return migrate_tasks(source, destination, app=old, queues=queues, timeout=1,
                             **{"ack_messages": True, **options}).count


def move(app, old, new, served):
    """Calls move_tasks() as if the new workers read the queues `served`. Returns its result or its error's text."""
    replies = {"active_queues": [{"name": name} for name in served], "revoked": [], "revoke": {"ok": ""},
               "stats": {"broker": {"transport_options": app.conf.broker_transport_options}}}

    def broadcast(_, connection, command, *__, **___):
        is_new = (connection.transport.driver_type == "redis") == new.conf.broker_url.startswith("redis")
        return [("new@test", replies[command])] * is_new

    with unittest.mock.patch.object(transport._move_workers, "_broadcast", broadcast):
        try:
            return transport.move_tasks(app, old.conf.broker_url, new.conf.broker_url)
        except sdk.ChronosError as error:
            return str(error)


def note(app, key, **options):
    return app.signature("note", (key,), immutable=True, **options)


def follow_procedure(c, b, old, new):
    """Moves a running application. No old worker reads the queue `bulk`, so its backlog is certain to remain.

    The new worker starts with a wrong queue, and forgets the revoked ids when it is restarted with the right ones.
    """
    b.reset()
    if old is b.chronos:  # Only the cluster knows of this revocation.
        note(old, "revoked-early", queue="bulk").delay().revoke()
    old_worker = b.start("old", old, "celery")
    for name in "a", "b":
        old.send_task("relay", (name, 0))
    old.send_task("stubborn")
    for number in range(30):
        note(old, f"backlog-{number}", queue="bulk", priority=number % 10,
             compression="zlib" if number % 2 else None).delay()
    (note(old, "link-0") | note(old, "link-1", queue="bulk") | note(old, "link-2")).delay()
    celery.chord([note(old, "member-0"), note(old, "member-1", queue="bulk")], note(old, "body"), app=old).delay()
    note(old, "soon", countdown=20).delay()
    distant, revoked_later, *revoked = (note(old, "distant", eta=DISTANT).delay() for _ in range(3))
    revoked += (note(old, "revoked", queue="bulk").delay(),
                (note(old, "first", queue="bulk") | note(old, "revoked-link")).delay())
    old.control.revoke([result.id for result in revoked], reply=True, limit=1, timeout=SECONDS)
    checks.wait_for(lambda: {"a-3", "b-3", "retry-2", "link-0", "member-0"} <= set(b.ledger()), SECONDS, 0.1)

    new_worker = b.start("new", new, "wrong")
    note(new, "switched").delay()
    new.control.revoke(revoked_later.id, reply=True, limit=1, timeout=SECONDS)
    output = b.shell(c, MOVE, old, new, status=1)
    c.check("nothing moves while an old worker is alive", "has the workers old@test; run" in output, output)
    output = b.shell(c, DRAIN, old, new)
    c.check("drain names the workers to stop", "no longer read a queue: old@test" in output, output)
    c.equal("the old worker reads no queue", old.control.inspect(timeout=SECONDS, limit=1).active_queues(),
            {"old@test": []})
    if old is b.redis:
        output = b.shell(c, MOVE, old, new, status=1)
        c.check("after drain, the remedy is to stop the worker", "stop them with SIGTERM" in output, output)
    stop(old_worker)
    output = b.shell(c, MOVE, old, new, status=1)
    c.check("a queue without a new worker is reported", "'bulk' has waiting" in output, output)
    stop(new_worker)
    new_worker = b.start("new", new, "celery,bulk")
    b.shell(c, MOVE, old, new)
    c.equal("the old broker is empty", b.messages(old), [])

    (b.directory / "stop").touch()
    expected = {"a-end", "b-end", "retry-end", "link-0", "link-1", "link-2", "member-0", "member-1", "body", "soon",
                "first", "switched", *(f"backlog-{number}" for number in range(30))}

    def outstanding():
        return expected - set(b.ledger()) or [message["headers"] for message in b.messages(new)
                                              if message["headers"]["id"] != distant.id]

    c.require("the tasks finish", checks.poll_for(lambda: not outstanding(), SECONDS, 0.2), outstanding())
    stop(new_worker)
    runs = b.ledger()
    for name in "a", "b", "retry":
        length = sum(key.startswith(f"{name}-") for key in runs) - 1
        expected.update(f"{name}-{number}" for number in range(length))
        c.equal(f"the series {name} spans both brokers", runs[f"{name}-0"] + runs[f"{name}-end"], ["old", "new"])
    c.equal("each task has run once, and no revoked task has run",
            {key: len(workers) for key, workers in runs.items()}, dict.fromkeys(expected, 1))
    c.equal("the revocations are recorded", [result.state for result in (*revoked, revoked_later)], ["REVOKED"] * 4)
    c.equal("the distant task waits once, with its ETA",
            [(message["headers"]["id"], message["headers"]["eta"]) for message in b.messages(new)],
            [(distant.id, DISTANT.isoformat())])


def test_leaving_redis(c, b):
    follow_procedure(c, b, b.redis, b.chronos)
    c.equal("the cluster holds the distant task until its ETA",
            [job.raw["starts_at_ms"] for job in b.unfinished(queue="celery")], [int(DISTANT.timestamp() * 1000) + 1])


def test_returning_to_redis(c, b):
    follow_procedure(c, b, b.chronos, b.redis)


def test_running_task(c, b):
    """A task that is running on Redis finishes only after `drain` has reported that it waits."""
    b.reset()
    workers = [b.start("old", b.redis, "celery"), b.start("new", b.chronos, "celery")]
    result = (b.redis.signature("hold") | note(b.redis, "successor")).delay()
    checks.wait_for(b.ledger, SECONDS, 0.1)
    with unittest.mock.patch.object(transport._move_workers, "log") as log:
        log.warning.side_effect = lambda *_: (b.directory / "stop").touch()
        transport._move.drain(b.redis, b.redis.conf.broker_url, b.chronos.conf.broker_url, 5)
    c.require("after drain, its successor is in Redis", len(b.messages(b.redis)) == 1, b.messages(b.redis))
    stop(workers[0])
    b.shell(c, MOVE, b.redis, b.chronos)
    result.get(SECONDS)
    c.equal("it runs on the new broker", b.ledger(), {"hold": ["old"], "successor": ["new"]})
    stop(workers[1])


def test_going_back(c, b):
    for old, new in (b.redis, b.chronos), (b.chronos, b.redis):
        b.reset()
        c.check("drain needs an old worker", "no worker of the old" in b.shell(c, DRAIN, old, new, status=1))
        old_worker = b.start("old", old, "celery")
        c.check("drain needs a new worker", "no worker of the new" in b.shell(c, DRAIN, old, new, status=1))
        new_worker = b.start("new", new, "celery")
        revoked = [(note(old, f"first-{n}", queue="bulk") | note(old, "revoked", queue="bulk")).delay() for n in (0, 1)]
        old.control.revoke(revoked[0].id, reply=True, limit=1, timeout=SECONDS)
        b.shell(c, DRAIN, old, new)
        b.shell(c, RESUME, old, new)
        c.equal("resume restores a worker's queues", note(old, "resumed").delay().get(SECONDS), None)
        stop(old_worker)
        new.control.revoke(revoked[1].id, reply=True, limit=1, timeout=SECONDS)
        old_worker = b.start("again", old, "unused")
        c.check("another worker needs its queues", "--queues" in b.shell(c, RESUME, old, new, status=1))
        b.shell(c, f"{RESUME.strip()} --queues bulk", old, new)
        checks.wait_for(lambda results=revoked: all(result.ready() for result in results), SECONDS, 0.1)
        c.equal("a resumed worker knows the revocations from before and after its stop",
                b.ledger(), {"resumed": ["old"], "first-0": ["again"], "first-1": ["again"]})
        stop(old_worker)
        stop(new_worker)


def test_revocations_outlast_workers(c, b):
    """All workers that have known the revoked id stop before the task arrives at one."""
    for old, new in (b.redis, b.chronos), (b.chronos, b.redis):
        b.reset()
        workers = [b.start("old", old, "celery"), b.start("new", new, "celery")]
        result = note(old, "revoked", queue="bulk", eta=DISTANT).delay()
        new.control.revoke(result.id, reply=True, limit=1, timeout=SECONDS)
        b.shell(c, DRAIN, old, new)
        for worker in workers:
            stop(worker)
        c.equal("the task moves", move(b.redis, old, new, ["bulk"]), 1)
        worker = b.start("later", new, "bulk")
        checks.wait_for(result.ready, SECONDS, 0.1)
        c.equal("a later worker records it as revoked", (result.state, b.ledger()), ("REVOKED", {}))
        stop(worker)


def test_pauses(c, b):
    for pause in ("queue", "pause", "mail"), ("queue", "pause", "mail", "--task", "note"), ("cluster", "pause"):
        b.reset()
        note(b.chronos, "x", queue="mail").delay()
        b.chronos.send_task("other", queue="mail")
        b.cluster.must(*pause)
        error = move(b.redis, b.chronos, b.redis, ["mail"])
        moved = [message["headers"]["task"] for message in b.messages(b.redis, ["mail"])]
        c.equal(f"`{' '.join(pause)}` keeps its tasks in the cluster", moved, ["other"] if "--task" in pause else [])
        b.cluster.must(*error.split("`")[1].split()[1:])
        c.equal("they move after the command in the error", move(b.redis, b.chronos, b.redis, ["mail"]), 2 - len(moved))


def test_source(c, b):
    b.reset()
    app = b.chronos
    native = b.client.submit(sdk.JobRequest.task("native", None, queue="source"))
    results = [note(app, "x", queue="source", **options).delay()
               for options in ({"expires": 86400}, {"eta": DISTANT}, {"eta": DISTANT})]
    b.cluster.must("job", "run-now", b.unfinished(labels={"celery.id": results[2].id})[0].id)
    b.cluster.must("queue", "set", "source", "--max-pending", "1")
    with unittest.mock.patch("chronos_tasks.celery._worker.sending_app", lambda: app):
        results.append(note(app, "deferred", queue="source", eta=DISTANT).delay())
    c.equal("without acknowledgements, each task is copied once, and stays",
            (migrate(app, b.redis, "source:copy", ack_messages=False), len(b.unfinished())), (4, 5))
    migrate(app, b.redis, "source")
    c.equal("the tasks move in order, a deferred one keeps its ETA, and a job that was started early has none",
            [(m["headers"]["id"], m["headers"]["eta"], bool(m["headers"]["expires"]))
             for m in b.messages(b.redis, ["source"])],
            list(zip((r.id for r in results), [None, DISTANT.isoformat()] * 2, [True, False, False, False])))
    c.equal("the job of another program stays", [job.id for job in b.unfinished()], [native.id])
    note(app, "x", queue="served", eta=DISTANT).delay()
    worker = b.start("serving", app, "served")
    checks.wait_for(lambda: any("served" in w["queues"] for w in b.broker.call("GetClusterStatus")["workers"]), SECONDS)
    c.check("a queue with a worker is not read", "stop the queue's workers" in str(raised(
        lambda: migrate(app, b.redis, "served"))) and not b.messages(b.redis, ["served"]))
    stop(worker)
    note(app, "x", queue="raced").delay()
    error = raised(lambda: migrate(app, b.redis, "raced", migrate=lambda *_, **__: b.take("raced")))
    c.check("a job that a worker receives during its move is reported, and not stopped", "may run on both" in str(error)
            and [job.raw["cancel_requested"] for job in b.unfinished(queue="raced")] == [False], error)
    with app.connection_for_read() as connection:
        error = raised(app.amqp.TaskConsumer(connection).consume)
    c.check("other consumers are still rejected", "only a Celery worker" in str(error), error)


def test_destination(c, b):
    b.reset()
    note(b.redis, "x", queue="repeated").delay()
    migrate(b.redis, b.chronos, "repeated", ack_messages=False)
    c.equal("a task that has stayed in Redis is not doubled by the next migration",
            (migrate(b.redis, b.chronos, "repeated"), len(b.unfinished()), b.messages(b.redis, ["repeated"])),
            (1, 1, []))
    b.cluster.must("queue", "set", "repeated", "--max-pending", "1")
    note(b.redis, "y", queue="repeated").delay()
    error = raised(lambda: migrate(b.redis, b.chronos, "repeated"))
    c.equal("a rejected task stays in Redis",
            (getattr(error, "reason", error), len(b.messages(b.redis, ["repeated"]))), ("queue-full", 1))

    exchange, names = kombu.Exchange("orders", "topic"), ["audit", "mail"]
    queues = [kombu.Queue(name, exchange, "order.#") for name in names]
    for queue in queues:
        b.redis.amqp.queues.add(queue)
        b.chronos.amqp.queues.add(queue)
    b.redis.send_task("note", ("z",), exchange=exchange, routing_key="order.paid", declare=queues)
    error = raised(lambda: migrate(b.redis, b.chronos, ["audit", "mail"]))
    c.check("a task that matches two of the queues is rejected", "one queue at a time" in str(error), error)
    b.server.client.delete(*names)
    b.redis.send_task("note", ("z",), exchange=exchange, routing_key="order.paid", declare=queues)
    for old, new in (b.redis, b.chronos), (b.chronos, b.redis):
        counts = []
        for name in names:
            migrate(old, new, name)
            counts.append([len(b.messages(new, [other])) for other in names])
        c.equal("a task of a shared exchange moves only to its own queue", counts, [[1, 0], [1, 1]])


def test_transport_options(c, b):
    b.reset()
    app = celery.Celery(broker=f"{b.server.url}/3", set_as_current=False)
    app.conf.broker_transport_options = {"priority_steps": list(range(10)), "sep": ":", "global_keyprefix": "p:"}
    sent = [note(app, "x", priority=priority, expires=86400).delay().id for priority in range(3)]
    c.check("a wrong database is reported", "database's number" in move(app, b.redis, b.chronos, ["celery"]))
    error = move(b.redis, app, b.chronos, ["celery"])
    c.check("the tasks are reported if the options are missing",
            all(f"'p:celery{suffix}' has waiting" in error for suffix in ("", ":1", ":2")), error)
    c.check("the remedy is named", "--redis-options" in error, error)
    for command in DRAIN, RESUME:
        output = b.shell(c, f"{command.strip()} --timeout 0.2", app, b.chronos, status=1)
        c.check("it is also named if no worker replies", "--redis-options" in output, output)
    error = str(raised(lambda: transport.move_tasks(app, "", b.chronos.conf.broker_url)))
    c.check("an empty URL does not select the application's broker", "old broker is empty" in error, error)
    c.equal("with the options, they move in both directions",
            [move(app, app, b.chronos, ["celery"]), move(app, b.chronos, app, ["celery"])], [3, 3])
    with app.connection_for_read() as connection:
        received = [connection.default_channel.basic_get("celery") for _ in sent]
        c.equal("a consumer with the options receives them", [(m.headers["id"], m.decode()[0]) for m in received],
                [(task_id, ["x"]) for task_id in sent])
        error = move(app, app, b.chronos, ["celery"])
        c.check("unacknowledged tasks are reported", "has not returned: 3" in error, error)
        c.check("with the right options, no others are advised", "--redis-options" not in error, error)


def test_order_of_priorities(c, b):
    b.reset()
    app = celery.Celery(broker=f"{b.server.url}/4", set_as_current=False)
    note(app, "x", priority=5).delay()
    undecided = celery.Celery(broker=b.chronos.conf.broker_url.removesuffix(f"&{ORDER}"), set_as_current=False)
    error = move(app, app, undecided, ["celery"])
    c.check("a task with a priority stays in Redis unless the URL states the order",
            ORDER in str(error) and not b.unfinished(), error)
    c.equal("with the advised option, it moves", move(app, app, b.chronos, ["celery"]), 1)


def test_options_of_new_workers(c, b):
    b.reset()
    workers = [b.start("new", b.redis, queue) for queue in ("celery", "bulk")]

    def move_with(**options):
        app = celery.Celery(set_as_current=False, broker_transport_options=options)
        return str(raised(lambda: transport.move_tasks(app, b.chronos.conf.broker_url, b.redis.conf.broker_url)))

    note(b.chronos, "x", priority=5, countdown=600 * 86400).delay()
    error = move_with(priority_steps=list(range(10)), visibility_timeout=700 * 86400)
    c.check("no task moves to a key that a worker does not read",
            "new@test has the priority_steps" in error and not b.messages(b.redis), error)
    error = move_with(visibility_timeout=700 * 86400)
    c.check("the worker's visibility timeout applies if it is below the caller's",
            "raise visibility_timeout" in error and not b.messages(b.redis), error)
    c.check("workers with the same name all count", "the new workers read bulk, celery;" in error, error)
    for worker in workers:
        stop(worker)


def test_omitted_queues(c, b):
    b.reset()
    app, queues = b.chronos, ["forgotten", "full", "mail", "mail:bulk", "old@test.dq2"]
    b.cluster.must("queue", "set", "full", "--max-pending", "1")
    native = b.client.submit(sdk.JobRequest.task("native", {"queue": "native"}, queue="full"))
    with unittest.mock.patch("chronos_tasks.celery._worker.sending_app", lambda: app):
        for queue in queues:
            note(app, "x" * 20000, queue=queue, countdown=600 if queue == "mail" else None).delay()
    with b.redis.connection_for_write() as connection:
        b.redis.amqp.queues["celery"](connection).declare()
    b.server.client.rpush("other-program", "1", "text")
    for old, new in (b.chronos, b.redis), (b.redis, b.chronos):
        error = move(app, old, new, ["mail:bulk"])
        c.equal("only a queue with a new worker moves, and each other one is reported by its name in Celery",
                [queue for queue in queues if f"{queue!r} has waiting" not in error], ["mail:bulk"])
        c.equal("the others move when they have workers", move(app, old, new, queues), 4)
        if new is b.redis:
            c.equal("the job of another program stays", [job.id for job in b.unfinished()], [native.id])
            b.cluster.must("job", "cancel", native.id)
    for old, new in (b.redis, b.chronos), (b.chronos, b.redis):
        move(app, old, new, queues)
        error = move(app, old, new, queues[1:])
        c.check("a task of the new broker is reported if its queue has no worker", "old broker" not in error
                and error.count("new broker") == 1 and "'forgotten' has waiting" in error, error)


def test_tasks_that_stay(c, b):
    b.reset()
    note(b.chronos, "x", queue="distant", eta=DISTANT).delay()
    note(b.chronos, "x", queue="held").delay()
    b.take("held")
    error = move(b.redis, b.chronos, b.redis, ["distant", "held"])
    c.check("a task that Redis could run twice stays, and a running one is reported", "visibility_timeout" in error
            and "'held' has running" in error and not b.messages(b.redis, ["distant", "held"]), error)

    exchange, names = kombu.Exchange("shared", "topic"), ["left", "right"]
    sent = b.redis.send_task("note", ("z",), exchange=exchange, routing_key="order.paid",
                             declare=[kombu.Queue(name, exchange, "order.#") for name in names])
    b.cluster.must("queue", "set", "right", "--max-pending", "1")
    note(b.chronos, "x", queue="right").delay()
    error = move(b.redis, b.redis, b.chronos, names)
    c.check("the error names a rejected task and its queue", f"task {sent.id} to the queue right:" in error, error)
    c.equal("a rejected task stays in its own queue, and is not routed again",
            [len(b.messages(app, [name])) for app in (b.redis, b.chronos) for name in names], [0, 1, 1, 1])

    celery.Celery(broker=b.server.url, set_as_current=False, task_protocol=1).send_task("note", queue="legacy")
    error = move(b.redis, b.redis, b.chronos, ["legacy"])
    c.check("a message that cannot move is reported with the cause", "not a task of task_protocol 2" in error, error)


def test_redis_password(c, b):
    b.reset()
    b.server.client.config_set("requirepass", "secret")
    try:
        app = celery.Celery(broker=b.server.url.replace("//", "//:secret@"), set_as_current=False)
        note(app, "x").delay()
        c.equal("a URL can have a password without a user", move(app, app, b.chronos, ["celery"]), 1)
    finally:
        b.server.client.config_set("requirepass", "")


def test_redis_acl(c, b):
    b.reset()
    b.server.client.execute_command("ACL", "SETUSER", "shop", "on", ">secret", "~shop:*", "&*", "+@all")
    b.server.client.lpush("blog:celery", "a message of another application")
    b.server.client.hset("blog:unacked", "tag", "another")
    app = celery.Celery(broker=b.server.url.replace("//", "//shop:secret@"), set_as_current=False,
                        broker_transport_options={"global_keyprefix": "shop:"})
    note(app, "x").delay()
    with unittest.mock.patch.object(transport._move_redis.log, "warning") as warning:
        c.equal("the keys of other users stop no move",
                [move(app, app, b.chronos, ["celery"]), move(app, b.chronos, app, ["celery"])], [1, 1])
    c.equal("they are named", warning.call_args_list[0].args[-1], "'blog:celery', 'blog:unacked'")
    command = f"{MOVE.strip()} --timeout 0.2 --redis-options '{json.dumps(app.conf.broker_transport_options)}'"
    output = b.shell(c, command, app, b.chronos, status=1)
    c.check("the command takes the options", "'shop:celery' has waiting" in output and "blog:" in output, output)
    output = b.shell(c, MOVE, app, b.chronos, status=1)
    c.check("without them, it reports the error of Redis", "permission" in output and "Traceback" not in output, output)


def test_interrupted_move(c, b):
    b.reset()
    results = [note(b.chronos, "x", queue="cut").delay() for _ in range(2)]
    with unittest.mock.patch.object(transport._backlog, "cancel", side_effect=KeyboardInterrupt), \
            contextlib.suppress(KeyboardInterrupt):
        move(b.redis, b.chronos, b.redis, ["cut"])
    c.equal("a task is in both brokers", [len(b.messages(app, ["cut"])) for app in (b.redis, b.chronos)], [1, 2])
    move(b.redis, b.chronos, b.redis, ["cut"])
    c.equal("the next move doubles no task", [message["headers"]["id"] for message in b.messages(b.redis, ["cut"])],
            [result.id for result in results])


def test_interrupted_source(c, b):
    b.reset()
    results = [note(b.chronos, "x", queue="cut").delay() for _ in range(2)]
    with unittest.mock.patch.object(transport._backlog, "cancel", side_effect=transport.Disconnected), \
            unittest.mock.patch.object(transport._migration.log, "warning") as warning:
        c.check("an outage ends a migration", raised(lambda: migrate(b.chronos, b.redis, "cut")))
    b.cluster.must(*(warning.call_args.args[0] % warning.call_args.args[1:]).split("`")[1].split()[1:])
    migrate(b.chronos, b.redis, "cut")
    c.equal("after the command in its warning, the next one doubles no task",
            [message["headers"]["id"] for message in b.messages(b.redis, ["cut"])], [result.id for result in results])


def test_scoped_token(c, b):
    """Enables authentication, so it must be the last part."""
    b.reset()
    b.cluster.token = next(word for word in b.cluster.must("auth", "enable").split() if word.startswith("chr_"))

    def app_with(name, role, *flags):
        token = b.cluster.must("token", "create", name, "--role", role, *flags).strip()
        return celery.Celery(broker=b.chronos.conf.broker_url.replace("//", f"//:{token}@"), set_as_current=False)

    scope = "--queue", "scoped", "--queue", "celery.pidbox"
    wide, viewer = app_with("all", "submitter", "--allow", "work"), app_with("viewer", "viewer", *scope)
    scoped = app_with("scoped", "submitter", "--kind", "task", *scope)
    sent = [note(app, "x", queue="scoped", eta=DISTANT).delay().id for app in (wide, scoped)]
    error = raised(lambda: migrate(viewer, b.redis, "scoped"))
    c.equal("a token that cannot cancel copies nothing",
            (getattr(error, "code", error), b.messages(b.redis, ["scoped"])), ("PERMISSION_DENIED", []))
    note(wide, "x", queue="hidden").delay()
    error = raised(lambda: migrate(scoped, b.redis, "hidden"))
    c.equal("a queue outside the scope does not count as empty", getattr(error, "code", error), "PERMISSION_DENIED")
    c.check("move_tasks() does not trust a scoped search", "scope can hide" in move(scoped, scoped, b.redis, []))
    worker = b.start("wide", wide, "scoped,other")
    call = wide.connection_for_write().transport.broker.call
    checks.wait_for(lambda: any("scoped" in w["queues"] for w in call("GetClusterStatus")["workers"]), SECONDS)
    error = raised(lambda: migrate(scoped, b.redis, "scoped"))
    c.check("a worker that also has other queues is noticed", "stop the queue's workers" in str(error), error)
    stop(worker)
    migrate(scoped, b.redis, "scoped")
    c.equal("a scoped token moves the tasks of all senders to Redis",
            [message["headers"]["id"] for message in b.messages(b.redis, ["scoped"])], sent)
    migrate(b.redis, scoped, "scoped")
    jobs = call("ListJobs", queue="scoped", states=["JOB_STATE_PENDING"], oldest_first=True)["jobs"]
    c.equal("and back", ([job["spec"]["labels"]["celery.id"] for job in jobs], b.messages(b.redis, ["scoped"])),
            (sent, []))


def test_revoking_many(c, b):
    b.reset()
    sent = [note(b.chronos, "x", queue="many", eta=DISTANT if n % 2 else None).delay().id for n in range(200)]
    spared = {sent[50], sent[51], sent[120]}
    calls = []

    def call(method, *args, original=b.broker.call, **request):
        if method == "CancelJobs" and method not in calls:  # A worker receives the oldest job just before that call.
            b.take("many")
        calls.append(method)
        return original(method, *args, **request)

    with unittest.mock.patch.object(b.broker, "call", call):
        b.chronos.control.revoke([task_id for task_id in sent if task_id not in spared])
    c.check("revoking 197 tasks takes few calls", len(calls) < 40, calls)
    c.equal("each waiting task is replaced once, and the tasks between them and a running one are spared",
            sorted((m["headers"]["id"], "chronos_revoked" in m["headers"]) for m in b.messages(b.chronos, ["many"])),
            sorted((task_id, task_id not in {*spared, sent[0]}) for task_id in sent))
    c.equal("the running job is not cancelled",
            [(job.state, job.raw["cancel_requested"]) for job in b.unfinished(labels={"celery.id": sent[0]})],
            [("running", False)])

    sent = [note(b.chronos, "x", queue="stepped").delay().id for _ in range(30)]

    def jobs(original=b.broker.jobs, **filters):  # After a step of the clock, a job can enter a range that was listed.
        return (job for job in original(**filters) if job["spec"]["labels"].get("celery.id") != sent[10])

    b.cluster.must("queue", "set", "stepped", "--max-pending", "20")
    with unittest.mock.patch.object(b.broker, "jobs", jobs):
        b.chronos.control.revoke(sent[:10] + sent[11:])
    c.equal("a job that was cancelled by mistake is sent again, and a full queue defers the revocations",
            sorted((m["headers"]["id"], "chronos_revoked" in m["headers"])
                   for m in b.messages(b.chronos, ["stepped", "celery.pidbox"])),
            sorted((task_id, task_id != sent[10]) for task_id in sent))


def test_huge_chord(c, b):
    app = celery.Celery(broker=b.chronos.conf.broker_url, backend=f"file://{b.directory}", set_as_current=False)
    error = raised(celery.chord([note(app, "x") for _ in range(15000)], note(app, "body"), app=app).delay)
    c.check("the error advises splitting the chord", "split the chord" in str(error) and "elsewhere" not in str(error),
            error)


if __name__ == "__main__":
    del AsyncResult.__del__  # At the exit, it would wait for the Redis server, which has been stopped.
    brokers = Brokers()
    # The parts from test_source on leave running jobs, which move_tasks() reports.
    checks.run(*checks.bind(brokers, test_leaving_redis, test_returning_to_redis, test_going_back,
                            test_revocations_outlast_workers, test_options_of_new_workers, test_pauses,
                            test_running_task, test_redis_acl, test_interrupted_move,
                            test_omitted_queues, test_transport_options, test_order_of_priorities, test_redis_password,
                            test_destination, test_huge_chord, test_source, test_interrupted_source,
                            test_revoking_many, test_tasks_that_stay, test_scoped_token),
               on_failure=brokers.print_logs)
