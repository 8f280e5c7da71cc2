#!/usr/bin/env tools/python
"""Goal: the Celery transport has the options of the manual, and matches Redis where users expect it to.

Method: this process sends the tasks of celery_app.py to stock workers.
"""
import collections
import importlib
import itertools
import os
import re
import signal
import socket
import ssl
import subprocess
import time
import unittest.mock

import celery
import kombu
from celery.concurrency import prefork
from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import OperationalError
from kombu.transport import redis

from tests.system.lib import checks, manual, processes
from tests.system.lib.cluster import Cluster
from tests.system.celery.celery_world import PATIENT, PREFIX, SECONDS, World, raised, sdk, stop, value

transport = importlib.import_module("chronos_tasks.celery")
KEEP_SECONDS = itertools.count(3600)


def app_with(w, options, **settings):
    app = celery.Celery(broker=w.url().replace(w.options, options), set_as_current=False)
    app.conf.update(settings)
    return app


def test_url(c, w):
    table = manual.section("docs/reference/celery.md", "The broker URL")
    rows = re.findall(r"^\| `(\w+)` \| (?:`(.+?)`|None) \|", table, re.M)
    c.equal("the manual has exactly the defaults of the transport", dict(rows), transport._options.DEFAULTS)

    def spec(options):
        found = w.jobs(app_with(w, f"{PATIENT}&{options}").send_task("add", queue="unserved"))[0].raw["spec"]
        return found["lost_after_ms"], found["keep_ms"]

    c.equal("a job has the defaults, unless an option overrides them",
            list(map(spec, ["", "lost_after=7", "lost_after=cluster&keep=cluster"])),
            [(3600_000, 86400_000), (7000, 86400_000), (0, 0)])
    c.equal("the options with only one value change nothing",
            spec("edition=2&confirm_receipt=true&wait_in_task=true"), spec(""))
    for option, remedy in {"edition=1": "remove it", "edition=3": "remove it", "confirm_receipt=false": "remove it",
                           "wait_in_task=false": "remove it", "kill_worker=1": "kill_worker=true|false",
                           "topics=": "topics=kombu|amqp"}.items():
        error = raised(lambda: app_with(w, option).send_task("add"))
        c.check(f"{option} is rejected",
                isinstance(error, ImproperlyConfigured) and option in str(error) and remedy in str(error), error)
    advised = str(raised(lambda: app_with(w, "edition=1").send_task("add"))).split()[-1]
    c.equal("the options that its error advises instead of edition=1 work", spec(advised), (0, 0))
    error = raised(lambda: app_with(w, PATIENT, result_backend=w.url()).send_task("add"))
    c.check("the URL is rejected as a result backend",
            isinstance(error, ImproperlyConfigured) and "set result_backend to" in str(error), error)


def test_alias(c, w):
    """Kombu 5.7 rejects the name of a class in a URL."""
    url = w.url().replace(PREFIX, "chronos+")
    app, exchange = celery.Celery(broker=url, set_as_current=False), kombu.Exchange("aliased")
    app.conf.task_queues = [kombu.Queue(name, exchange, "key") for name in ("first", "second")]
    c.equal("a URL with the alias finds its application's queues",
            sorted(job.queue for job in w.jobs(app.send_task("add", exchange=exchange, routing_key="key"))),
            ["first", "second"])
    c.equal("a connection reports that URL", app.connection_for_write().as_uri(include_password=True), url)


def test_transport_options(c, w):
    def send(url_options="", **options):
        app = app_with(w, f"{PATIENT}&{url_options}", broker_transport_options=options)
        result = app.AsyncResult(celery.uuid())
        error = raised(lambda: app.send_task("add", queue="unserved", task_id=result.id))
        return error if not w.jobs(result) else None

    rejected = {"global_keyprefix": "staging", "queue_name_prefix": "staging", "ack_emulation": False,
                "queue_order_strategy": "priority", "priority_steps": list(range(10))}
    for name, setting in rejected.items():
        error = send(**{name: setting})
        c.check(f"a sender rejects {name}", isinstance(error, ImproperlyConfigured) and name in str(error), error)
    tuning = {"sep", "unacked_key", "unacked_index_key", "unacked_mutex_key", "unacked_mutex_expire", "client_name",
              "visibility_timeout", "unacked_restore_limit", "fanout_prefix", "fanout_patterns", "socket_timeout",
              "socket_connect_timeout", "socket_keepalive", "socket_keepalive_options", "max_connections",
              "health_check_interval", "retry_on_timeout", "master_name", "min_other_sentinels", "sentinel_kwargs"}
    c.equal("this test covers every option of Kombu's Redis transport",
            set(redis.SentinelChannel.from_transport_options) - tuning - set(rejected),
            {"body_encoding", "deadletter_queue"})
    c.equal("those that only tune Redis are accepted", send(**dict.fromkeys(tuning, 1), body_encoding="base64"), None)
    c.equal("so are the default values of the others",
            send(global_keyprefix="", ack_emulation=True, queue_order_strategy="round_robin"), None)
    c.equal("and priority_steps with a chosen order", send("first_priority=lowest", priority_steps=[0, 9]), None)
    app = app_with(w, PATIENT, broker_transport_options={"deadletter_queue": "dead"})
    c.equal("deadletter_queue receives a message that matches no queue",
            [job.queue for job in w.jobs(app.send_task("add", exchange="unbound", routing_key="key"))], ["dead"])
    for variable, name in ("APP_KEY_PREFIX", "global_keyprefix"), ("APP_MESSAGE_TTL", "x-message-ttl"):
        w.start(variable, "-P", "solo", "-Q", "plain", **{variable: "1"}).wait(SECONDS)
        c.check(f"a worker with {name} exits with the remedy", f"{name}: " in w.log(variable), w.log(variable))


def test_queue_arguments(c, w):
    def send(**attributes):
        queue = kombu.Queue(celery.uuid(), **attributes)
        return raised(lambda: w.app.send_task("add", queue=queue)), len(list(w.client.jobs(queue=queue.name)))

    cases = {f"x-{name.replace('_', '-')}": {name: 60} for name in ("message_ttl", "expires", "max_length",
                                                                    "max_length_bytes")}
    cases |= {name: {"queue_arguments": {name: "1"}} for name in ("x-dead-letter-exchange", "x-single-active-consumer")}
    for name, attributes in cases.items():
        error, count = send(**attributes)
        c.check(f"a sender rejects {name}", isinstance(error, ImproperlyConfigured) and f"{name}: " in str(error)
                and not count, error)
    c.equal("it accepts the arguments that do not change delivery",
            send(max_priority=10, queue_arguments={"x-queue-type": "quorum", "x-queue-mode": "lazy"}), (None, 1))


def test_priorities(c, w):
    error = raised(lambda: w.app.send_task("add", queue="undecided", priority=5))
    c.check("a priority is rejected unless the URL states the order", isinstance(error, sdk.ChronosError)
            and "first_priority=lowest" in str(error) and not list(w.client.jobs(queue="undecided")), error)
    c.equal("priority 0 needs no order", raised(lambda: w.app.send_task("add", queue="undecided", priority=0)), None)
    for variable in "APP_DEFAULT_PRIORITY", "APP_BEAT_PRIORITY":
        w.start(variable, "-P", "solo", "-Q", "plain", **{variable: "1"}).wait(SECONDS)
        c.check(f"a worker with {variable} exits with the remedy", "first_priority=lowest" in w.log(variable),
                w.log(variable))
    senders = {order: app_with(w, f"{PATIENT}&first_priority={order}") for order in ("lowest", "highest")}
    for order, expected in ("lowest", [0, 5, 9]), ("highest", [9, 5, 0]):
        results = {priority: senders[order].send_task("add", (1, 1), queue=order, priority=priority)
                   for priority in (5, 0, 9)}
        worker = w.start(order, "-P", "solo", "-c", "1", "-Q", order, "--prefetch-multiplier", "1", "--without-mingle")
        c.equal(f"first_priority={order} selects the order",
                sorted(results, key=lambda priority: w.job(results[priority]).raw["started_at_ms"]), expected)
        retried = w.app.AsyncResult(senders[order].send_task("flaky", queue=order, priority=5).id)
        c.equal("a worker without the option retries a task that has a priority", value(retried), 2)
        first, second = (w.tasks.add.s(*args).set(queue=order) for args in ((1, 1), (3,)))
        c.equal("and continues a chain whose later link has one", value((first | second.set(priority=7))()), 5)
        stop(worker)


def test_keep(c, w):
    kept, removed = (app_with(w, f"{PATIENT}&keep={keep}") for keep in ("cluster", 1))
    results = [kept.send_task("add", (1, 1)), removed.send_task("fail", (1,)), w.tasks.add.delay(1, 1),
               removed.send_task("add", (1, 1))]
    c.equal("by default, a job is kept for a day", [w.jobs(r)[0].raw["spec"]["keep_ms"] for r in results],
            [0, 1000, 86400_000, 1000])
    worker = w.start("keep", "-P", "solo")
    checks.wait_for(lambda: not w.jobs(results[-1]), SECONDS, 0.2)
    c.equal("keep removes a completed job, but no failed one", [w.job(result).state for result in results[:-1]],
            ["completed", "failed", "completed"])
    w.app.control.ping(timeout=SECONDS)
    c.equal("a command stays for an hour", next(w.client.jobs(queue="celery.pidbox")).raw["spec"]["keep_ms"], 3600_000)
    stop(worker)


def test_purge(c, w):
    queue = "mixed"
    app = app_with(w, PATIENT, task_default_queue=queue)
    due = [app.send_task("add"), app.send_task("add", countdown=-5)]
    future = app.send_task("add", countdown=86400)
    spec = w.jobs(due[0])[0].raw["spec"]
    old = w.call("SubmitJob", spec={"task": spec["task"], "queue": queue, "labels": {"celery.id": "old"}})["job_id"]
    others = [w.call("SubmitJob", spec={"queue": queue, **payload})["job_id"]
              for payload in ({"shell": "true"}, {"task": {"name": "add", "input": {"queue": queue}}})]
    with app.connection_for_write() as connection:
        declare = connection.default_channel.queue_declare
        c.equal("the size counts Celery's due messages, also those that release 0.7.0 has stored",
                [declare(queue, passive=True).message_count, declare(queue).message_count, tuple(declare(queue))],
                [3, 3, (queue, 3, 0)])
    c.equal("a purge removes them", (app.control.purge(), [w.jobs(result)[0].state for result in due],
                                     w.client.job(old).info().state), (3, ["cancelled"] * 2, "cancelled"))
    c.equal("and spares a future ETA, a command and a task of another SDK",
            [w.jobs(future)[0].state, *(w.client.job(job).info().state for job in others)], ["pending"] * 3)
    w.cluster.must("queue", "set", queue, "--max-pending", "1")
    with unittest.mock.patch("chronos_tasks.celery._worker.sending_app", lambda: app):
        deferred = app.send_task("add"), app.send_task("add", countdown=86400)
    c.equal("the same rule applies to deferred tasks", (app.control.purge(), [w.jobs(r)[0].state for r in deferred]),
            (1, ["cancelled", "pending"]))
    w.client.job(w.jobs(deferred[1])[0].id).cancel()


def test_long_backlog(c, w):
    queue, broker = "backlog", transport._broker.Broker
    for name, count in ("total", 2), ("add", 150):
        for _ in range(count):
            w.app.send_task(name, queue=queue)
    w.app.send_task("add", queue=queue, countdown=86400)
    for payload in {"shell": "true"}, {"task": {"name": "reports.build"}}:
        w.call("SubmitJob", spec={"queue": queue, **payload})
    with w.app.connection_for_write() as connection:
        channel = connection.default_channel
        with unittest.mock.patch.object(broker, "call", autospec=True, side_effect=broker.call) as calls:
            c.equal("the size of a long backlog counts Celery's due messages",
                    channel.queue_declare(queue, passive=True).message_count, 152)
    read = sum(call.kwargs["page_size"] for call in calls.call_args_list if call.args[1] == "ListJobs")
    c.check("without reading them all", read < 152, read)


def route(w, options, key, *bindings):
    """Sends a task to a topic exchange with these pairs of a queue and a pattern. Returns its queues, or the error."""
    exchange, patterns = kombu.Exchange("topics", "topic"), collections.defaultdict(list)
    for name, pattern in bindings:
        patterns[name].append(kombu.binding(exchange, pattern))
    # Applications with the same URL share their connections and bindings, so each call has its own URL.
    app = app_with(w, f"{PATIENT}&keep={next(KEEP_SECONDS)}&{options}", task_default_queue=bindings[0][0],
                   task_queues=[kombu.Queue(name, bindings=bound) for name, bound in patterns.items()])
    result = app.AsyncResult(celery.uuid())
    error = raised(lambda: app.send_task("add", exchange=exchange, routing_key=key, task_id=result.id))
    queues = sorted(job.queue for job in w.jobs(result))
    return error if error and not queues else queues


def test_topics(c, w):
    bindings = ("one", "eu.*"), ("urgent", "eu.*.urgent"), ("all", "eu.#"), ("inner", "#.fr.#")
    keys = "eu", "eu.fr", "eu.de.urgent", "eu.de"
    c.equal("with topics=amqp, * is one word, and # is any number of words",
            [route(w, "topics=amqp", key, *bindings) for key in (*keys, "fr")],
            [["all"], ["all", "inner", "one"], ["all", "urgent"], ["all", "one"], ["inner"]])
    c.equal("with topics=kombu, each is one or more words",
            [route(w, "topics=kombu", key, *bindings) for key in keys[1:]],
            [["all", "one"], ["all", "one", "urgent"], ["all", "one"]])
    c.check("edition=2 does not choose", isinstance(route(w, "edition=2", "eu", *bindings), sdk.ChronosError))


def test_ambiguous_topics(c, w):
    for pattern, key, reading in (("eu.*", "eu.de.urgent", "kombu"), ("*", "eu.de", "kombu"), ("eu.#", "eu", "amqp"),
                                  ("#.eu", "eu", "amqp"), ("a.#.z", "a.z", "amqp"), ("eu.*", "eu.", "amqp"),
                                  ("eu*", "euu", "kombu"), ("*eu", "*eu", "amqp")):
        error = route(w, "", key, ("every", "#"), ("disputed", pattern))
        c.check(f"without a choice, {key} is sent to no queue if one has {pattern}",
                isinstance(error, sdk.ChronosError) and all(part in str(error) for part in (
                    f"key {key!r}", f"binding {pattern!r} of the queue disputed only with topics={reading}",
                    "add topics=amqp to broker_url")), error)
    bindings = ("one", "eu.*"), ("all", "eu.#"), ("exact", "eu.de"), ("other", "us.*"), ("invalid", "*eu")
    c.equal("a send works if both readings agree", [route(w, "", key, *bindings) for key in ("eu.de", "eu.*", "us.ny")],
            [["all", "exact", "one"], ["all", "one"], ["other"]])
    c.equal("also if they reach a queue through different bindings",
            [route(w, "", key, ("both", "eu.*"), ("both", "eu.#"), ("both", "eu")) for key in ("eu", "eu.de.urgent")],
            [["both"]] * 2)
    queue = kombu.Queue("regions", kombu.Exchange("regions", "topic"), "eu.*")
    result = app_with(w, f"{PATIENT}&topics=kombu").send_task("flaky", queue=queue, routing_key="eu.de.urgent")
    worker = w.start("regions", "-P", "solo", "--without-mingle", APP_BINDS_REGIONS="1")
    checks.wait_for(lambda: {"completed", "failed"} & {job.state for job in w.jobs(result)}, SECONDS, 0.1)
    c.equal("a waiting task that only Kombu's reading has routed can retry in its queue",
            [job.queue for job in w.jobs(result)], ["regions"] * 3)
    stop(worker)


def test_queue_order(c, w):
    def order(name, option="", **env):
        """Returns the queues in the order in which a worker runs their backlogs."""
        results = [w.tasks.add.apply_async((1, 1), queue=f"{name}-{queue}") for queue in "aaaaaaaabbbbcc"]
        worker = w.start(name, "-P", "solo", "-c", "1", "--prefetch-multiplier", "1", "-Q",
                         f"{name}-a,{name}-b,{name}-c", APP_BROKER=w.url() + option, **env)
        jobs = sorted(map(w.job, results), key=lambda job: job.raw["fencing_token"])
        stop(worker)
        return "".join(job.queue[-1] for job in jobs)

    c.equal("a worker alternates between its queues", order("unset"), "abcabcababaaaa")
    c.equal("also with the former options for the oldest task",
            order("oldest", "&queue_order_strategy=oldest", APP_QUEUE_ORDER="oldest"), "abcabcababaaaa")


def test_subscriber(c, w):
    orders = kombu.Exchange("orders", "topic")

    def send(key, *queues, **settings):
        """Returns the queues that a task reaches from a sender that knows `billing` and these queues, or the error."""
        app = app_with(w, f"{PATIENT}&keep={next(KEEP_SECONDS)}", **settings, task_default_queue="billing",
                       task_queues=[kombu.Queue(name, orders, "order.*") for name in ("billing", *queues)])
        result = app.AsyncResult(celery.uuid())
        error = raised(lambda: app.send_task("add", (1, 1), exchange=orders, routing_key=key, task_id=result.id))
        return sorted(job.queue for job in w.jobs(result)) or error

    def bindings():
        jobs = w.call("ListJobs", task="chronos:celery-binding", states=["JOB_STATE_PENDING"])["jobs"]
        return {job["spec"]["task"]["input"]["queue"]: job["id"] for job in jobs
                if job["spec"]["task"]["input"]["exchange"] != "regions"}

    def delete_audit() -> None:
        with w.app.connection_for_write() as connection:
            queue = kombu.Queue("audit", orders, "order.#", channel=connection.default_channel)
            queue.declare()
            queue.delete()

    w.app.send_task("add", queue=kombu.Queue("billing", orders, "order.new"))  # This fills the sender's cache.
    worker = w.start("subscriber", "-P", "solo", "-l", "info", APP_SUBSCRIBES="1")
    checks.wait_for(lambda: " ready." in w.log("subscriber"), SECONDS, 0.01)
    result = w.app.send_task("add", (1, 1), queue=kombu.Queue("billing", orders, "order.new"))
    c.equal("the binding of a worker that is ready applies", sorted(job.queue for job in w.jobs(result)),
            ["audit", "billing"])
    c.equal("the worker receives commands", w.app.control.ping(timeout=SECONDS), [{"subscriber@test": {"ok": "pong"}}])
    c.equal("it stores no binding of an automatic queue", sorted(bindings()), ["audit", "plain"])
    w.client.job(bindings()["audit"]).cancel()
    c.check("it restores a cancelled one", checks.poll_for(lambda: "audit" in bindings(), SECONDS, 0.1))
    stop(worker)
    c.equal("a binding outlasts its worker", send("order.new"), ["audit", "billing"])
    c.equal("a queue that both sides bind receives one copy", send("order.new", "audit"), ["audit", "billing"])
    c.check("a stored binding can be ambiguous", "'order.#' of the queue audit" in str(send("order")))
    error = send("order.new", control_exchange="production")
    c.check("a send fails if only another application binds a matching queue",
            isinstance(error, sdk.ChronosError) and "queue audit of another application" in str(error), error)
    c.equal("unless the sender binds it too", send("order.new", "audit", control_exchange="production"),
            ["audit", "billing"])
    w.cluster.must("job", "cancel", "--queue", "celery.pidbox")
    c.equal("a cancelled binding applies until a worker could restore it", send("order.new"), ["audit", "billing"])
    with unittest.mock.patch("chronos_tasks.celery._bindings.GRACE_SECONDS", 0):
        c.equal("and no longer", send("order.new"), ["billing"])
    delete_audit()
    c.equal("deleting the queue ends that time", send("order.new"), ["billing"])
    worker = w.start("successor", "-P", "solo", "-l", "info", APP_SUBSCRIBES="1")
    checks.wait_for(lambda: " ready." in w.log("successor"), SECONDS, 0.1)
    stop(worker)
    c.equal("a new worker binds the queue again", send("order.new"), ["audit", "billing"])
    delete_audit()
    c.equal("deleting the queue removes its binding", (send("order.new"), list(bindings())), (["billing"], ["plain"]))


def test_growing_pool(c, w):
    for pool in "prefork", "gevent":
        worker = w.start(pool, "-P", pool, "-c", "1", "-Q", pool)
        results = [w.tasks.early.apply_async((pool,), queue=pool) for _ in range(3)]
        w.await_start(pool)
        checks.wait_for(lambda: results[2].id in str(w.app.control.inspect(timeout=SECONDS).reserved()), SECONDS, 0.2)
        w.app.control.pool_grow(2)
        w.await_start(pool, times=3)
        results += [w.tasks.early.apply_async((pool,), queue=pool) for _ in range(9)]
        c.equal(f"a {pool} pool that grows starts the prefetched tasks, and prefetches more",
                (w.job(results[-1], "running").state, len(w.ledger("start", pool))), ("running", 3))
        w.open(pool)
        value(results[-1])
        c.equal("and exits with code 0", stop(worker), 0)


def test_blocked_loop(c, w):
    worker = w.start("blocked", "-c", "1", "-Q", "blocked", "--without-mingle")
    value(w.tasks.add.apply_async((1, 1), queue="blocked"))
    w.app.control.broadcast("block", destination=["blocked@test"])
    w.await_start("block")
    result = w.tasks.add.apply_async((1, 2), queue="blocked")
    w.job(result, "running")
    checks.wait_for(lambda: not any("blocked" in x["queues"] for x in w.call("GetClusterStatus")["workers"]), SECONDS,
                    0.5)
    c.check("a worker with a blocked loop returns its task, and warns",
            w.job(result, "pending") and "loop has been blocked" in w.log("blocked"))
    w.open("block")
    c.equal("it takes the task again when the loop continues", value(result), 3)
    stop(worker)


def test_gevent_start(c, w):
    worker = w.start("slow", "-P", "gevent", "-Q", "slow", APP_SLOW_CHECKS="1")
    checks.wait_for(lambda: w.app.control.ping(["slow@test"], SECONDS), SECONDS, 0.2)
    c.equal("a gevent worker whose first calls are slow runs tasks",
            value(w.tasks.add.apply_async((1, 2), queue="slow")), 3)
    c.equal("and registers once for tasks and once for commands",
            sum(x["is_alive"] for x in w.call("GetClusterStatus")["workers"]), 2)
    stop(worker)


def test_large_application(c, w):
    queues = [f"tenant-{n}" for n in range(200)]
    worker = w.start("large", "-P", "threads", "-c", "2", "-Q", ",".join(queues), APP_EXTRA_TASKS="2000")
    w.open("large")
    results = [w.app.send_task(f"accounting.invoices.background.tasks.remind_the_customer_{n:04}", ["large"],
                               queue=queue) for n in range(0, 2000, 333) for queue in (queues[0], queues[-1])]
    c.equal("a worker with 2,000 tasks and 200 queues runs each", [w.job(r).state for r in results], ["completed"] * 14)
    c.equal("once", len(w.ledger("start", "large")), 14)
    delayed = w.tasks.add.apply_async((1, 2), queue=queues[150], countdown=3600)
    c.equal("and lists a delayed one", [entry["request"]["id"] for entry in w.app.control.inspect(
        timeout=SECONDS).scheduled()["large@test"]], [delayed.id])
    w.app.control.add_consumer("one-more", reply=True, timeout=SECONDS)
    c.equal("it can add a queue", value(w.tasks.add.apply_async((1, 2), queue="one-more")), 3)
    c.equal("it exits", stop(worker), 0)
    c.equal("and has left the cluster", [x["id"] for x in w.call("GetClusterStatus")["workers"] if x["is_alive"]], [])


def test_prefetch_of_large_application(c, w):
    queues = [f"part-{n}" for n in range(101)]
    worker = w.start("parts", "-P", "threads", "-c", "4", "--prefetch-multiplier", "1", "-Q", ",".join(queues))

    def parts():
        return [x["queues"] for x in w.call("GetClusterStatus")["workers"] if set(x["queues"]) & set(queues)]

    checks.wait_for(lambda: sum(map(len, parts())) == len(queues), SECONDS, 0.1)
    first, last = (names[0] for names in parts())
    results = [w.tasks.early.apply_async(("parts",), queue=first) for _ in range(4)]
    w.await_start("parts", times=4)
    results += [w.tasks.late.apply_async(("parts",), queue=last) for _ in range(4)]

    def states():
        return sorted(job.state for job in w.client.jobs(queue=last))

    checks.wait_for(lambda: any(job.raw["attempt"] and job.state == "pending" for job in w.client.jobs(queue=last))
                    and states().count("running") == 1, SECONDS, 0.1)
    reserved = w.app.control.inspect(timeout=SECONDS).reserved()["parts@test"]
    c.equal("a full worker returns the tasks of another registration, except one",
            (states(), len(reserved)), (["pending"] * 3 + ["running"], 1))
    w.open("parts")
    c.equal("and runs each once later", ([w.job(r).state for r in results], len(w.ledger("start", "parts"))),
            (["completed"] * 8, 8))
    c.check("it then offers its slots again", checks.poll_for(lambda: [
        x["slots"] for x in w.call("GetClusterStatus")["workers"] if last in x["queues"]] == [4], SECONDS, 0.1))
    stop(worker)


def test_disabled_prefetch(c, w):
    worker = w.start("exact", "-P", "threads", "-c", "2", "-Q", "exact", APP_DISABLE_PREFETCH="1")
    value(w.tasks.add.apply_async((1, 2), queue="exact"))
    c.equal("with worker_disable_prefetch, a worker takes one task for each thread",
            [x["slots"] for x in w.call("GetClusterStatus")["workers"] if x["queues"] == ["exact"]], [2])
    stop(worker)


def test_patched_resolver(c, w):
    def getaddrinfo(host, port, family=0, socktype=0, proto=0, flags=0, original=socket.getaddrinfo):
        return original(host, port, family, socktype, proto, flags)

    with unittest.mock.patch.object(socket, "getaddrinfo", getaddrinfo):
        client = sdk.Client(f"localhost:{w.cluster.nodes[0].port}", timeout=SECONDS)
        c.equal("a client works if getaddrinfo() has the arguments of eventlet's", client.demand("empty"), 0)


def test_outage(c):
    w = World(Cluster(1, workers=False, flags=["--worker.lease", "3s", "--worker.heartbeat_interval", "1s"]),
              f"{PATIENT}&lost_after=4&kill_worker=false")
    worker, node = w.start("threads", "-P", "threads", "-c", "2"), w.cluster.nodes[0]
    early, late = w.tasks.early.delay("early"), w.tasks.late.delay("late")
    w.await_start("early"), w.await_start("late")
    hasty = app_with(w, "")
    checks.wait_for(lambda: not raised(lambda: hasty.send_task("add", queue="unserved")), SECONDS)
    node.freeze()
    started = time.monotonic()
    with unittest.mock.patch.object(transport._broker.Calls, "_deadline", autospec=True,
                                    side_effect=transport._broker.Calls._deadline) as calls:
        error = raised(lambda: hasty.send_task("add", queue="unserved"))
    timeouts = [call.args[0]._timeout for call in calls.call_args_list]
    c.check("during an outage, a send raises Kombu's error", isinstance(error, OperationalError), error)
    c.check("its retries do not repeat the timeout", timeouts[:2] == [4, 0.25], timeouts)
    time.sleep(max(started + 6 - time.monotonic(), 0))  # The outage must outlast lost_after.
    w.open("early"), w.open("late")
    c.equal("with kill_worker=false, the running tasks finish",
            (value(early), value(late), worker.poll()), ("early", "late", None))
    node.thaw()
    c.equal("the worker continues", value(w.tasks.add.delay(1, 2)), 3)
    c.equal("the task without acks_late has run once", len(w.ledger("start", "early")), 1)
    stop(worker)


def test_sends_of_beat(c):
    w = World(Cluster(1, workers=False))
    url, node = w.url().replace(PATIENT, "send_timeout=1"), w.cluster.nodes[0]
    argv, env = w.command("--quiet", "beat", "--schedule", f"{w.directory}/schedule", "--loglevel", "info", "--logfile",
                          f"{w.directory}/beat.log", APP_BROKER=url)
    beat = processes.start(argv, env=env, stdout=subprocess.DEVNULL)

    def interrupt():
        """Stops the node until beat has waited for longer than send_timeout, or has skipped a task."""
        count = len(list(w.client.jobs()))
        checks.wait_for(lambda: len(list(w.client.jobs())) > count, SECONDS, 0.1)
        waits = w.log("beat").count("waiting for the cluster")
        node.kill()
        checks.wait_for(lambda: w.log("beat").count("waiting for the cluster") > waits + 1
                        or "Message Error" in w.log("beat"), SECONDS, 0.1)

    interrupt()
    node.start()
    interrupt()
    c.equal("beat can stop while it waits for the cluster", stop(beat), 0)
    node.start()
    c.equal("it has skipped no task", w.log("beat").count("Message Error"), 0)
    # The node may have stored the last task before it was killed.
    unsent = w.log("beat").count("Sending due task often") - len(list(w.client.jobs(task="early")))
    c.check("and has sent each one once, except the last", unsent in (0, 1), unsent)


def test_sends_of_tasks(c):
    """No process of the pool has sent a task before the outage, which outlasts Kombu's retries and the time limits."""
    w = World(Cluster(1, workers=False, flags=["--worker.lease", "5m"]))
    t, node, url = w.tasks, w.cluster.nodes[0], w.url().replace(PATIENT, "timeout=1")
    pools = "prefork", "threads", "gevent", "solo"
    workers = [w.start(pool, "-P", pool, "-c", "2", "-Q", pool, APP_BROKER=url) for pool in pools]
    staying = w.start("main", "-c", "6", APP_BROKER=url)
    for name in *pools, "main":
        checks.wait_for(lambda name=name: w.app.control.ping([f"{name}@test"], SECONDS), SECONDS, 0.2)
    limit = 8 * checks.patience()

    def chain(key, **options):
        return (t.late.s(key).set(**options) | t.size.s()).on_error(t.errback.s()).delay()

    chains = {pool: chain(pool, queue=pool) for pool in pools} | {"limited": chain("limited", soft_time_limit=limit)}
    retried = [t.late_patient.delay("late"), t.patient.delay("early")]
    limited = [t.parent.apply_async(("soft",), soft_time_limit=limit),
               t.parent.apply_async(("hard",), time_limit=limit),
               t.parent.apply_async(("green",), time_limit=limit, queue="gevent")]
    member = t.add.delay(1, 2)
    value(member)
    body = t.total.s()
    summed = body.freeze()
    keys = *chains, "late", "early", "soft", "hard", "green"
    for key in keys:
        w.await_start(key)
    # This task sends the body of a chord if the backend has no counters.
    w.app.tasks["celery.chord_unlock"].apply_async(("group", body), {"result": [member.as_tuple()]},
                                                   soft_time_limit=limit, headers={"hold": "chord"})
    w.await_start("chord")
    node.kill()
    for key in *keys, "chord":
        w.open(key)
    checks.wait_for(lambda: all("waiting for the cluster" in w.log(pool) for pool in pools), SECONDS, 0.1)
    for worker in workers:
        worker.terminate()
    c.equal("time limits end a task that waits in its own code", [type(value(r)).__name__ for r in limited[:2]],
            ["SoftTimeLimitExceeded", "TimeLimitExceeded"])
    checks.wait_for(lambda: w.log("main").count("Soft time limit") == 3 and "Hard time limit" in w.log("gevent"),
                    SECONDS, 0.1)
    c.equal("a warm shutdown waits for the send", [worker.poll() for worker in workers], [None] * 4)
    node.start()
    c.equal("and ends after the outage", [worker.wait(SECONDS) for worker in workers], [0] * 4)
    c.equal("chains continue in each pool, and after a soft time limit", {key: value(r) for key, r in chains.items()},
            {key: len(key) for key in chains})
    c.equal("without an errback or a second run",
            {(len(w.ledger("errback", key)), len(w.ledger("start", key))) for key in chains}, {(0, 1)})
    c.equal("the body of a chord runs", value(summed), 3)
    c.equal("retry() works with and without acks_late", list(map(value, retried)), ["late", "early"])
    c.equal("the jobs of the failed tasks have failed", {w.job(r).state for r in limited}, {"failed"})
    stop(staying)


def test_overtaken_retry(c):
    w = World(Cluster(1, workers=False, flags=["--worker.lease", "5m"]))
    worker = w.start("overtaken", "-c", "2", APP_BROKER=w.url().replace(PATIENT, "timeout=2"))
    result, node = w.tasks.overtaken.delay("retry"), w.cluster.nodes[0]
    w.await_start("retry")
    node.kill()
    w.open("retry")
    checks.wait_for(lambda: "waiting for the cluster" in w.log("overtaken"), SECONDS, 0.1)
    node.start()
    w.job(result, "failed")
    w.open("retry-sent")
    checks.wait_for(lambda: w.jobs(result)[0].state == "cancelled", SECONDS, 0.1)
    c.equal("a run whose retry has waited for the cluster does not overwrite that retry's result", result.state,
            "FAILURE")
    result = w.tasks.call_partner.delay()
    checks.wait_for(lambda: w.jobs(result)[0].state == "cancelled", SECONDS, 0.1)
    c.equal("any other retry stores its state", result.state, "RETRY")
    stop(worker)


def test_interrupted_chord(c):
    """The member of each chord waits to send the body. The errback `size` has one parameter, so Celery sends it."""
    w = World(Cluster(1, workers=False, flags=["--worker.lease", "5m"]))
    worker = w.start("cold", "-c", "3", APP_BROKER=w.url().replace(PATIENT, "timeout=1"), APP_COUNTS_CHORDS="1")
    limited = w.tasks.late.apply_async(("limited",), time_limit=1, chord=w.tasks.size.s())
    c.check("after a hard time limit, the job's error allows for a pending chord",
            "may stay pending" in w.call("GetJob", job_id=w.job(limited).id)["job"]["failure_message"])
    results = []
    for key, errback in ("called", w.tasks.chord_errback), ("sent", w.tasks.size):
        body = w.tasks.size.s().on_error(errback.s())
        results.append(body.freeze())
        w.app.GroupResult(key, [w.tasks.late.apply_async((key,), group_id=key, chord=body)]).save()
        w.await_start(key)
    w.cluster.nodes[0].kill()
    w.open("called")
    w.open("sent")
    checks.wait_for(lambda: len(set(re.findall(r"(Worker-\d+)\] waiting for the cluster", w.log("cold")))) == 2,
                    SECONDS, 0.1)
    worker.send_signal(signal.SIGQUIT)
    worker.wait(SECONDS)
    c.equal("a cold shutdown fails the chords", [result.state for result in results], ["FAILURE"] * 2)
    c.equal("and calls the errback", len(w.ledger("errback", "ChordError")), 1)


def test_stopped_pool(c):
    """A cold shutdown stops the pool in a signal handler, so Celery's loop can run the transport's callbacks later."""
    consumer = unittest.mock.MagicMock(hostname="stopped", pool=prefork.TaskPool(1), strategies={},
                                       prefetch_multiplier=1)
    consumer.app.control.mailbox.exchange.name, consumer.controller.autoscaler = "celery.pidbox", None
    consumer.controller.concurrency = 1
    with unittest.mock.patch.object(transport._tasks, "Session"):
        tasks = transport._tasks.Tasks(unittest.mock.Mock(), consumer)
    attempt = unittest.mock.Mock()
    tasks.session.held = {attempt.tag: attempt}
    tasks._waiting.append(attempt)
    c.equal("the callbacks work without a pool", [raised(tasks._admit), raised(tasks.offer)], [None] * 2)
    c.equal("and admit no task", list(tasks._waiting), [attempt])
    tasks._start(attempt, True)
    c.equal("an admitted task returns to the cluster", tasks.session.end.call_args_list,
            [unittest.mock.call(attempt, "RELEASED", started=False)])


def test_stamps(c, w):
    """Celery 5.2 has no API for stamps, so this test builds the messages of later versions."""
    other = app_with(w, PATIENT, task_default_queue="foreign", control_exchange="foreign")

    def send(app, queue, **stamps):
        return app.send_task("add", (1, 1), queue=queue, countdown=86400,
                             headers={"stamped_headers": list(stamps), "stamps": stamps})

    def revoke(headers, **options):
        app = app_with(w, PATIENT, task_queues=[kombu.Queue("foreign")])  # Only the worker names the queue `stamps`.
        with unittest.mock.patch.object(transport._stamps.log, "warning") as warning:
            app.control.broadcast("revoke_by_stamped_headers", {"headers": headers}, **options)
        return "".join(call.args[0] % call.args[1:] for call in warning.call_args_list)

    worker = w.start("stamps", "-P", "solo", "-Q", "stamps,shared")
    neighbor = w.start("neighbor", "-P", "solo", "-Q", "shared", APP_CONTROL_EXCHANGE="foreign")
    value(w.tasks.add.apply_async((1, 1), queue="stamps"))
    checks.wait_for(lambda: sum("shared" in entry["queues"] for entry in w.call("GetClusterStatus")["workers"]) == 2,
                    SECONDS, 0.1)
    revoked = [send(w.app, "stamps", tenant="x"), send(w.app, "stamps", tenant=["w", "y"]),
               send(w.app, "stamps", batch="7")]
    spared = [send(w.app, "stamps", tenant="xy"), send(w.app, "stamps", owner="x"), send(w.app, "stamps"),
              send(other, "foreign", tenant="x"), send(other, "shared", tenant="x")]
    revoke({"owner": "x"}, destination=["absent@test"])
    revoke({"tenant": ["x", "y"]})
    warning = revoke(["batch=7"])
    c.check("a warning names the queue that is not searched", "in the queues shared," in warning, warning)
    stop(worker)
    stop(neighbor)
    warning = revoke({"owner": "x"})
    c.check("without a live worker, the caller is warned", "no worker of the application is alive" in warning, warning)
    c.equal("revoking by stamps cancels only the application's matching jobs",
            [w.jobs(result)[0].state for result in revoked + spared], ["cancelled"] * 3 + ["pending"] * 5)
    worker = w.start("later", "-P", "solo", "-Q", "stamps")
    c.equal("and a worker records the revocation",
            [(w.job(result).state, result.state) for result in revoked], [("cancelled", "REVOKED")] * 3)
    stop(worker)


def test_failed_host(c):
    """A frozen worker keeps its connections open, like one whose host has failed."""
    lease = f"{round(5 * checks.patience())}s"
    w = World(Cluster(1, workers=False, flags=["--worker.lease", lease, "--worker.heartbeat_interval", "1s"]))
    frozen = w.start("frozen", "-P", "threads", "-c", "4")
    running = w.tasks.early.delay("running-early"), w.tasks.late.delay("running-late")
    w.await_start("running-early"), w.await_start("running-late")
    frozen.send_signal(signal.SIGSTOP)
    w.open("early"), w.open("late")
    sent = w.tasks.early.delay("early"), w.tasks.late.delay("late")
    for result in sent:
        w.job(result, "running")
    other = w.start("other", "-P", "solo")
    c.equal("the tasks that a failed worker is assigned run on another one",
            [(job.state, job.raw["worker_id"].partition(".")[0]) for job in map(w.job, sent)],
            [("completed", "other")] * 2)
    checks.wait_for(lambda: sum(x["state"] == "unreachable" for x in w.call("GetClusterStatus")["workers"]) == 1,
                    SECONDS, 0.1)
    c.equal("its running tasks stay", [(job.state, job.raw["attempt"]) for result in running for job in w.jobs(result)],
            [("running", 1)] * 2)
    stop(other)
    frozen.send_signal(signal.SIGCONT)
    w.open("running-early"), w.open("running-late")
    c.equal("a worker that returns finishes its tasks, and runs new ones",
            [w.job(result).state for result in (*running, w.tasks.late.delay("running-early"))], ["completed"] * 3)
    stop(frozen)
    c.equal("it does not start the tasks that have moved",
            [len(w.ledger("start", key)) for key in ("early", "late", "running-late")], [1] * 3)


def test_use_ssl(c):
    cluster = Cluster(1, start=False, workers=False)
    secrets = f"{cluster.directory}/credentials"
    cluster.must("credentials", secrets)
    with open(f"{secrets}/admin-token", encoding="ascii") as file:
        token = file.read().strip()
    cluster.flags += ["--tls.ca_dir", secrets, "--security.admin_token_file", f"{secrets}/admin-token"]
    cluster.nodes[0].start()

    def send(use_ssl, scheme="https", options=PATIENT):
        app = celery.Celery(broker=f"{PREFIX}{scheme}://:{token}@{cluster.addresses}?{options}", set_as_current=False)
        app.conf.broker_use_ssl = use_ssl
        return raised(lambda: app.send_task("add"))

    checks.wait_for(lambda: not send({"ca_certs": f"{secrets}/ca.crt"}), SECONDS, 0.2)
    c.equal("broker_use_ssl can name the CA in the form for Redis too",
            send({"ssl_ca_certs": f"{secrets}/ca.crt", "ssl_cert_reqs": ssl.CERT_REQUIRED}), None)
    with unittest.mock.patch.dict(os.environ, CHRONOS_TLS_CA=f"{secrets}/ca.crt"):
        c.equal("True is accepted with https", send(True), None)
    error = send({"cert_reqs": ssl.CERT_NONE}, options="send_timeout=1")
    c.check("the certificate is always verified", isinstance(error, OperationalError), error)
    c.check("http is rejected", "use an https URL" in str(send(True, "http")))
    c.check("so is a missing file", "cannot load the files in broker_use_ssl" in str(send({"ca_certs": "/missing"})))


if __name__ == "__main__":
    world = World(Cluster(1, workers=False, flags=["--worker.lease", "5m", "--worker.lost_after", "10m"]))
    checks.run(*checks.bind(world, test_url, test_keep, test_purge, test_long_backlog, test_topics,
                            test_ambiguous_topics, test_subscriber, test_growing_pool, test_gevent_start,
                            test_large_application, test_blocked_loop, test_prefetch_of_large_application,
                            test_disabled_prefetch, test_patched_resolver, test_stamps, test_queue_order,
                            test_transport_options, test_queue_arguments, test_priorities, test_alias),
               test_outage, test_sends_of_beat, test_sends_of_tasks, test_interrupted_chord, test_failed_host,
               test_use_ssl, test_stopped_pool, test_overtaken_retry, on_failure=world.print_logs)
