#!/usr/bin/env tools/python
"""Goal: an unchanged Celery application keeps Celery's semantics on Chronos, and its jobs show the real outcomes.

Method: this process sends the tasks of celery_app.py to stock workers. No case depends on a bound of real time; those
that do are in test_celery_faults.py.
"""
import contextlib
import datetime
import http.client
import http.server
import json
import os
import random
import shlex
import signal
import socket
import subprocess
import threading
import time
import unittest.mock

import celery
import kombu
from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import OperationalError

from tests.system.lib import checks, manual, processes
from tests.system.lib.cluster import Cluster
from tests.system.celery.celery_world import PREFIX, PYTHON, SECONDS, World, raised, sdk, stop, value

EXIT_CODES = 0, 1  # After an unrecoverable error, Celery 5.2 exits with 0, and later versions with 1.


def test_guide(c, w):
    text, address = manual.section("docs/guide/celery.md", "A first task"), w.cluster.addresses
    (directory := w.directory / "guide").mkdir()
    (directory / "shop.py").write_text(manual.blocks(text, "python")[0].replace("127.0.0.1:7400", address))
    (start,), (send, listing) = (map(shlex.split, block.splitlines()) for block in manual.blocks(text, "sh"))
    env = w.command()[1]
    worker = processes.start([PYTHON, "-m", *start], env=env, cwd=directory, stdout=subprocess.DEVNULL)
    checks.wait_for(lambda: processes.run([PYTHON, *send[1:]], SECONDS, env=env, cwd=directory)[0] == 0, SECONDS)
    job = checks.wait_for(lambda: list(w.client.jobs(queue="celery", states=["completed"])), SECONDS, 0.1)[0]
    c.check("the guide's command lists the job", job.id in w.cluster.must(*listing[1:]))
    c.equal("which has the name, arguments and result that the guide states",
            (job.task, job.raw["spec"]["task"]["input"]["args"], w.client.job(job.id).info().raw["result"]),
            ("shop.add", "(2, 3)", "5"))
    stop(worker)


def test_tasks(c, w):
    t = w.tasks
    w.worker = w.start("main", "-c", "2", APP_BROKER=w.url().replace("127.0.0.1", "localhost"))
    result = t.add.delay(2, 3)
    c.equal("a task returns its result", value(result), 5)
    job = w.job(result)
    c.equal("its job has its name, arguments and outcome",
            (job.task, job.raw["spec"]["task"]["input"]["args"], job.state), ("add", "(2, 3)", "completed"))
    c.equal("a chain leads into a chord",
            value((t.add.s(1, 1) | celery.group(t.add.s(n) for n in range(3)) | t.total.s()).delay()), 9)
    c.equal("a message of 1 MB is compressed", value(t.size.delay("chronos " * 125_000)), 1_000_000)
    error = raised(lambda: t.size.delay(random.Random(1).randbytes(300_000).hex()))
    c.check("a message that stays too large raises", "256 KiB" in str(error), error)
    error = raised(lambda: t.add.apply_async((1, 2), exchange=kombu.Exchange("other"), routing_key="nowhere"))
    c.check("so does an unroutable one", "no queue is bound" in str(error), error)
    foreign = w.client.submit(sdk.JobRequest.task("add", [1, 2], queue="celery")).wait(SECONDS * checks.patience())
    c.check("a job that is not a Celery message fails", "not a Celery message" in foreign.error, foreign)


def test_failures(c, w):
    t = w.tasks
    failed, flaky, soft, hard, crash = t.fail.delay(7), t.flaky.delay(), t.soft.delay(), t.hard.delay(), t.crash.delay()
    job = w.job(failed)
    c.check("a failure has its error and traceback",
            job.error == "ValueError: order 7 has no address" and "celery_app.py" in job.output, job)
    c.equal("retry() continues the task", w.job(flaky, "completed").raw["result"], "2")
    checks.wait_for(lambda: all(job.finished for job in w.jobs(flaky)), SECONDS)
    c.equal("its earlier jobs are cancelled", [job.state for job in w.jobs(flaky)], ["cancelled"] * 2 + ["completed"])
    w.retried = w.jobs(flaky)[0].id
    while w.job(soft).error.startswith("WorkerLostError"):  # On a stalled machine, the signal can precede the task.
        soft = t.soft.delay()
    c.equal("a soft time limit is raised in the task", w.job(soft).error.partition(":")[0], "SoftTimeLimitExceeded")
    c.equal("a hard one is a timeout", w.job(hard).raw["failure_reason"], "FAILURE_REASON_TIMEOUT")
    c.equal("reject_on_worker_lost delivers the task again", value(crash), "second")
    groups = w.call("ListJobs", open_failures=True, group_by_error=True, task="fail")["groups"]
    c.equal("a failure is in a group", [group["count"] for group in groups], [1])


def test_unregistered_task(c, w):
    result = w.app.send_task("added")
    value(w.tasks.add.delay(1, 1))
    explanation = w.cluster.must("why", w.jobs(result)[0].id)
    c.check("a task that no worker has registered waits, and `why` names it",
            w.jobs(result)[0].raw["attempt"] == 0 and "added" in explanation, explanation)
    worker = w.start("release", "-P", "solo", "--without-mingle", APP_NEW_RELEASE="1")
    c.equal("a worker of the new release runs it", value(result), "new")
    stop_new_worker(w, worker, "release")


def test_consumer_restart(c, w):
    w.open("restart")
    value(w.tasks.interrupting.delay("restart"))
    c.equal("a task on its way to a process outlasts a restart of the consumer", len(w.ledger("start", "restart")), 1)
    checks.wait_for(lambda: "Connection to broker lost" in (w.directory / "main.log").read_text(), SECONDS)
    c.equal("the worker continues", value(w.tasks.add.delay(2, 2)), 4)


def test_manual_retry(c, w):
    code, out, err = w.cluster.cli("job", "retry", w.retried)
    c.check("a job that retry() has continued cannot be retried", code != 0 and "ruled out" in out + err, out + err)
    t = w.tasks
    chord = celery.chord([t.fail.s(1), t.fail.s(2) | t.size.s()], t.total.s()).delay()
    value(chord)
    jobs = checks.wait_for(lambda: (found := list(w.client.jobs(task="fail"))[:2]) and all(j.finished for j in found)
                           and found, SECONDS)
    c.equal("nor can the failed members of a chord",
            [r["code"] != 0 for r in w.call("RetryJobs", job_ids=[job.id for job in jobs])["results"]], [True] * 2)


def test_eta_and_revoke(c, w):
    t = w.tasks
    delayed, revoked = (t.add.apply_async((1, n), countdown=86400) for n in (1, 2))
    c.equal("an ETA waits in the cluster", w.jobs(delayed)[0].raw["wait_reason"], "WAIT_REASON_SCHEDULED")
    naive = t.add.apply_async((1, 3), eta=datetime.datetime(2200, 1, 1))
    c.equal("an ETA without a zone is in UTC", w.jobs(naive)[0].raw["spec"]["run_at_ms"] // 1000, 7258118400)
    w.client.job(w.jobs(naive)[0].id).cancel()
    w.client.job(w.jobs(delayed)[0].id).run_now()
    c.equal("run-now starts it", value(delayed), 2)
    revoked.revoke()
    value(revoked)
    c.equal("a waiting task is revoked at once", (revoked.state, w.job(revoked).state), ("REVOKED", "cancelled"))
    first, second = t.early.delay("first"), t.late.delay("second")
    pids = w.await_start("first"), w.await_start("second")
    inspect = w.app.control.inspect(timeout=SECONDS)
    active = checks.wait_for(lambda: len(tasks := inspect.active()["main@test"]) == 2 and tasks, SECONDS, 0.2)
    c.equal("a busy worker responds to inspect", {task["id"] for task in active}, {first.id, second.id})
    first.revoke(terminate=True)
    w.client.job(w.jobs(second)[0].id).cancel()
    for name, result, pid in zip(("revoke", "cancelling the job"), (first, second), pids):
        value(result)
        checks.wait_for(lambda: not processes.alive(pid), SECONDS)
        c.equal(f"{name} stops a running task", (result.state, w.job(result).state), ("REVOKED", "cancelled"))


def purge(w, *queues):
    """Purges queues as `celery purge -Q` does. After Celery 5.6, control.purge() omits the unconfigured queues."""
    with w.app.connection_for_write() as connection:
        for queue in queues:
            connection.default_channel.queue_purge(queue)


def test_queue_operations(c, w):
    w.cluster.must("queue", "pause", "celery", "--task", "add")
    paused = w.tasks.add.delay(1, 1)
    c.equal("other tasks run while one is paused", (value(w.tasks.size.delay("ab")), w.jobs(paused)[0].state),
            (2, "pending"))
    w.cluster.must("queue", "resume", "celery", "--task", "add")
    c.equal("it runs after the pause", value(paused), 2)
    w.cluster.must("queue", "set", "small", "--max-pending", "1")
    waiting = w.tasks.add.apply_async((1, 1), queue="small")
    error = raised(lambda: w.tasks.add.apply_async((1, 1), queue="small"))
    c.check("a full queue raises Kombu's error", isinstance(error, OperationalError) and error.reason == "queue-full",
            error)
    c.equal("the waiting task is demand", w.client.demand("small"), 1)
    w.cluster.must("queue", "pause", "celery.pidbox")  # No worker must have the deferred job during the purge.
    deferred = (w.tasks.add.s(1, 1) | w.tasks.add.s(1).set(queue="small")).delay()
    w.job(deferred.parent)
    purge(w, "small")
    c.equal("purge removes it and a deferred task", [w.jobs(r)[0].state for r in (waiting, deferred)],
            ["cancelled"] * 2)
    w.cluster.must("queue", "resume", "celery.pidbox")


def test_full_queue(c, w):
    t = w.tasks
    results = t.patient.delay("full"), (t.early.s("full") | celery.group(t.size.s() for _ in range(3))).delay()
    w.await_start("full", times=2)
    filler = t.add.apply_async((1, 1), countdown=86400)
    w.cluster.must("queue", "set", "celery", "--max-pending", "1")
    w.open("full")
    c.equal("a task whose queue is full can retry and continue its chain",
            [w.job(results[1].parent).state, checks.wait_for(lambda: w.jobs(results[0])[1:], SECONDS)[0].task],
            ["completed", "chronos:celery-deferred"])
    c.equal("the limit holds", w.call("GetQueue", name="celery")["queue"]["pending"], 1)
    filler.revoke()
    c.equal("the deferred tasks run when it has capacity", list(map(value, [results[0], *results[1].results])),
            ["full", 4, 4, 4])
    c.equal("and the retry has started once", len(w.ledger("start", "full")), 3)
    w.job(filler, "cancelled")
    w.cluster.must("queue", "set", "celery", "--max-pending", "none")
    revoked, other = (t.add.apply_async((1, 1), countdown=86400) for _ in range(2))
    w.cluster.must("queue", "set", "celery", "--max-pending", "1")
    w.app.control.revoke([revoked.id] * 2)
    c.equal("a revocation is deferred too, and only once", [job.task for job in w.jobs(revoked)],
            ["add", "chronos:celery-deferred"])
    w.cluster.must("queue", "set", "celery", "--max-pending", "none")
    value(revoked)
    c.equal("and then takes effect", (revoked.state, w.job(revoked, "cancelled").task), ("REVOKED", "add"))
    w.client.job(w.jobs(other)[0].id).cancel()


def test_repeated_deferral(c, w):
    exchange = kombu.Exchange("both")
    for name in "both-1", "both-2":
        w.app.amqp.queues.add(kombu.Queue(name, exchange, "both"))
    w.cluster.must("queue", "set", "both-1", "--max-pending", "1")
    w.client.submit(sdk.JobRequest.task("native", None, queue="both-1"))
    with w.app.connection_for_write() as connection:
        broker, errors = connection.transport.broker, [connection.connection_errors[0]("the connection has failed")]

    def submit(spec, key, original=broker.submit):
        if spec["queue"] == "both-2" and errors:
            raise errors.pop()
        return original(spec, key)

    with unittest.mock.patch.object(broker, "submit", submit), \
            unittest.mock.patch("chronos_tasks.celery._worker.sending_app", lambda: w.app):
        result = w.tasks.add.apply_async((1, 1), exchange=exchange, routing_key="both")
    c.equal("a message that is published again after its deferral has one job for each queue",
            ([job.queue for job in w.jobs(result)], errors), (["celery.pidbox", "both-2"], []))
    purge(w, "both-1", "both-2")
    del w.app.amqp.queues["both-1"], w.app.amqp.queues["both-2"]


def test_cluster_pause(c, w):
    t, inspect = w.tasks, w.app.control.inspect(timeout=SECONDS)
    running, chain = t.late.delay("terminated"), (t.early.s("paused") | t.size.s()).delay()
    pid = w.await_start("terminated")
    w.await_start("paused")
    waiting = t.add.apply_async((1, 1), countdown=86400)
    w.cluster.must("queue", "set", "celery", "--max-pending", "1")
    w.cluster.must("cluster", "pause")
    try:
        c.require("a worker replies during a pause of the cluster", inspect.ping() == {"main@test": {"ok": "pong"}})
        c.equal("it also does if the response to its cancellation of the command is lost",
                (w.app.control.broadcast("lose_response", reply=True, timeout=SECONDS), inspect.ping()),
                ([{"main@test": "CancelJobList"}], {"main@test": {"ok": "pong"}}))
        ids = [random.Random(n).randbytes(1000).hex() for n in range(30)]
        w.app.control.revoke(ids, destination=["main@test"], reply=True, timeout=SECONDS)
        c.check("a large command and a large reply arrive whole", set(ids) <= set(inspect.revoked()["main@test"]))
        running.revoke(terminate=True)
        checks.wait_for(lambda: not processes.alive(pid), SECONDS)
        c.equal("revoke() stops a running task", w.job(running).state, "cancelled")
        w.open("paused")
        w.job(chain.parent)
        c.equal("a deferred task waits", [(job.task, job.state) for job in w.jobs(chain)],
                [("chronos:celery-deferred", "pending")])
        checks.wait_for(lambda: all(job.finished for job in w.client.jobs(task="chronos:celery-control")), SECONDS, 0.2)
        c.equal("no command remains for the end of the pause, and none has failed",
                [job for job in w.client.jobs(queue="celery.pidbox") if job.state == "failed"], [])
        waiting.revoke()
    finally:
        w.cluster.must("queue", "set", "celery", "--max-pending", "none")
        w.cluster.must("cluster", "resume")
    c.equal("the deferred task runs after the pause", value(chain), len("paused"))
    value(waiting)
    c.equal("a task that was revoked during the pause does not", (waiting.state, w.job(waiting).state),
            ("REVOKED", "cancelled"))


def test_revoke_race(c, w):
    result = w.tasks.add.apply_async((1, 1), queue="race")
    with w.app.connection_for_write() as connection:
        broker = connection.transport.broker

    def pending(method, *args, original=broker.pending, **filters):
        if method == "CancelJobs":  # A worker receives the job and releases it, just before the cancellation.
            poll = {"tasks": ["add"], "queues": ["race"], "slots": 1}
            while not (response := broker.call("PollTasks", **poll))["assignments"]:
                poll["cursor"] = response["cursor"]
            report = {"attempt": response["assignments"][0]["attempt"], "outcome": "ATTEMPT_OUTCOME_RELEASED"}
            broker.call("PollTasks", **{**poll, "cursor": response["cursor"]}, reports=[report], leaving=True)
            w.job(result, "pending")
        return original(method, *args, **filters)

    with unittest.mock.patch.object(broker, "pending", pending):
        result.revoke()
    c.equal("a job that is released during revoke() is replaced by its revocation",
            [job.state for job in w.jobs(result)], ["cancelled", "pending"])
    with unittest.mock.patch.object(broker, "call", wraps=broker.call) as call:
        w.app.control.revoke(["unsent-1", "unsent-2"])
    c.equal("without a waiting job, revoke() returns as soon as it has sent the command", call.call_args.args,
            ("SubmitJob",))


def stop_new_worker(w, worker, name):
    """Stops a worker once it has registered. Otherwise its first poll could arrive after it has left."""
    checks.wait_for(lambda: worker.poll() is not None or w.app.control.ping([f"{name}@test"], SECONDS), SECONDS, 0.1)
    worker.terminate()
    worker.wait(SECONDS)


def test_new_worker(c, w):
    rng, revoked = random.Random(1), []
    for _ in range(3):  # The first reply exceeds a job's result, and the last also its input.
        revoked += [rng.randbytes(32).hex() for _ in range(3000)]
        w.app.control.revoke(revoked[-3000:], destination=["main@test"], reply=True, timeout=SECONDS)
        c.check(f"`inspect revoked` has {len(revoked)} ids",
                set(revoked) <= set(w.app.control.inspect(timeout=SECONDS).revoked()["main@test"]))
    w.app.control.revoke("sent-later", reply=True, timeout=SECONDS)
    worker = w.start("new", "-P", "solo", "-Q", "new", APP_INSPECT_TIMEOUT=str(SECONDS))
    result = w.tasks.add.apply_async((1, 1), queue="new", task_id="sent-later")
    c.equal("a new worker copies the revoked ids from the others", w.job(result).state, "cancelled")
    stop_new_worker(w, worker, "new")
    ids = [random.Random(1).randbytes(300_000).hex()]
    c.equal("a rejection of that exchange does not raise",
            raised(lambda: w.app.control.inspect().hello("new@test", ids)), None)


def test_mingle_errors(c, w):
    cases = {"status": "GetClusterStatus:INTERNAL", "reply": "GetJob:NOT_FOUND",
             "outage": "GetClusterStatus:UNAVAILABLE SubmitJob:UNAVAILABLE GetJob:UNAVAILABLE"}
    w.app.control.revoke(list(cases), reply=True, timeout=SECONDS)
    for name, errors in cases.items():
        worker = w.start(name, "-P", "solo", "-Q", name, APP_MINGLE_ERRORS=errors, APP_INSPECT_TIMEOUT=str(SECONDS))
        result = w.tasks.add.apply_async((1, 1), queue=name, task_id=name)
        checks.wait_for(lambda: worker.poll() is not None or w.jobs(result)[0].finished, SECONDS, 0.1)
        c.equal(f"a worker starts despite {errors}", (worker.poll(), len(w.ledger("error", f"{name}@test"))),
                (None, len(errors.split())))
        if name == "outage":
            c.equal("it copies the revoked ids after the outage", w.jobs(result)[0].state, "cancelled")
        else:
            c.check("it logs a warning", "revoked tasks may run" in (w.directory / f"{name}.log").read_text())
        stop_new_worker(w, worker, name)


def test_mingle_timeout(c, w):
    w.worker.send_signal(signal.SIGSTOP)
    try:
        worker = w.start("alone", "-P", "solo", "-Q", "alone")
        stop_new_worker(w, worker, "alone")
    finally:
        w.worker.send_signal(signal.SIGCONT)
    c.check("a missing reply causes a warning", "no reply in time" in (w.directory / "alone.log").read_text())


def test_warm_shutdown(c, w):
    running = [w.tasks.early.delay(key) for key in ("one", "two")]
    w.await_start("one"), w.await_start("two")
    admitted = w.tasks.interrupting.delay("shutdown")  # It stops the worker as soon as its start is recorded.
    w.job(admitted, "running")
    prefetched = w.tasks.early.delay("prefetched")
    w.job(prefetched, "running")
    revoked = w.tasks.early.delay("revoked")
    checks.wait_for(lambda: revoked.id in str(w.app.control.inspect(timeout=SECONDS).reserved()), SECONDS, 0.2)
    w.app.control.revoke(revoked.id, reply=True, timeout=SECONDS)
    w.open("one")
    w.job(prefetched, "pending")
    w.open("two")
    c.equal("the worker exits", w.worker.wait(SECONDS), 0)
    c.equal("it has finished its running tasks", [w.job(result).state for result in running], ["completed"] * 2)
    c.equal("and has returned the others",
            [w.job(result, "pending", "failed").state for result in (admitted, prefetched)], ["pending"] * 2)
    c.equal("without starting them", w.ledger("start", "shutdown") + w.ledger("start", "prefetched"), [])
    c.equal("it has discarded a revoked one", (revoked.state, w.jobs(revoked)[0].state), ("REVOKED", "cancelled"))
    c.equal("it has left the cluster", [x["id"] for x in w.call("GetClusterStatus")["workers"] if x["is_alive"]], [])


def test_shutdown_without_backend(c, w):
    (results := w.directory / "lost-results").mkdir()
    worker = w.start("backend", "-c", "1", "-Q", "backend", CELERY_RESULT_BACKEND=f"file://{results}")
    w.tasks.early_work.apply_async(("backend", 3600), queue="backend")
    w.await_start("backend")
    revoked, other = (w.tasks.add.apply_async((1, 1), queue="backend") for _ in range(2))
    checks.wait_for(lambda: other.id in str(w.app.control.inspect(timeout=SECONDS).reserved()), SECONDS, 0.2)
    w.app.control.revoke(revoked.id, reply=True, timeout=SECONDS)
    results.rename(w.directory / "moved-results")
    worker.terminate()
    w.job(other, "pending")
    w.open("backend")
    c.equal("a worker exits while its result backend is down", worker.wait(SECONDS), 0)
    c.check("it logs the error", "cannot record the revocation" in (w.directory / "backend.log").read_text())
    c.equal("it discards a revoked task, and returns the other one", [w.jobs(r)[0].state for r in (revoked, other)],
            ["cancelled", "pending"])


def test_custom_strategy(c, w):
    worker = w.start("custom", "-c", "1", "-Q", "custom", "--without-mingle")
    killed = w.tasks.pooled.apply_async(("executed",), {"executes": True}, queue="custom")
    os.kill(w.await_start("executed"), signal.SIGKILL)
    c.equal("a killed request fails although it was acknowledged", w.job(killed).state, "failed")
    running = w.tasks.pooled.apply_async(("pooled",), queue="custom")
    w.await_start("pooled")
    worker.terminate()
    checks.wait_for(lambda: not any("custom" in x["queues"] for x in w.call("GetClusterStatus")["workers"]), SECONDS)
    w.open("pooled")
    worker.wait(SECONDS)
    c.equal("a strategy's task completes during a warm shutdown", w.job(running, "completed", "pending").state,
            "completed")


def patient_world():
    """With these times, a stall of the machine cannot make the cluster lose a worker."""
    return World(Cluster(1, workers=False, flags=["--worker.lease", "5m", "--worker.lost_after", "10m"]))


def test_killed_greenlet(c):
    w = patient_world()  # In a shared one, inspect would keep waiting for the killed worker.
    worker = w.start("green", "-P", "gevent", "-Q", "green", "--without-mingle")
    c.equal("a greenlet that exits fails", w.job(w.tasks.vanish.apply_async(queue="green")).state, "failed")
    early, late = (task.apply_async((f"green-{task.name}",), queue="green") for task in (w.tasks.early, w.tasks.late))
    w.await_start("green-early"), w.await_start("green-late")
    worker.send_signal(signal.SIGQUIT)
    worker.wait(SECONDS)
    c.equal("a cold shutdown fails a task, unless it has acks_late",
            [w.job(result, "pending", "failed", "completed").state for result in (early, late)], ["failed", "pending"])


def test_retry_without_binding(c, w):
    queue = kombu.Queue("mail", kombu.Exchange("jobs"), "mail.send")
    worker = w.start("mail", "-P", "solo", "-Q", "mail", "--without-mingle")
    result = w.tasks.flaky.apply_async(queue=queue, exchange="jobs", routing_key="mail.send")
    c.equal("retry() reaches a queue that the worker knows only from -Q", value(result), 2)
    stop(worker)


def test_embedded_workers(c):
    w = patient_world()  # These workers also exit without leaving the cluster.
    script = """if True:
        import os, sys
        from celery.contrib.testing.worker import start_worker
        from celery_app import app
        def start(name):
            return start_worker(app, perform_ping_check=False, queues=[name])
        with start("outer") as outer, start("inner"):
            print(len(app.control.broadcast("ping", None, [outer.hostname] * 2, reply=True, timeout=120)), flush=True)
            sys.stdin.read()
            os._exit(0)
        """
    with processes.start([PYTHON, "-Bc", script], env=w.command()[1], stdin=subprocess.PIPE,
                         stdout=subprocess.PIPE) as process:
        c.equal("both workers of a process reply", process.stdout.readline(), b"2\n")
        c.equal("the older one completes tasks",
                w.job(w.tasks.add.apply_async((1, 2), queue="outer")).state, "completed")


def test_closed_channel(c, w):
    channel = w.app.connection_for_read().channel()
    channel.close()
    c.equal("cancelling on a closed channel does nothing", raised(lambda: channel.basic_cancel("1")), None)


def test_unsupported_settings(c, w):
    argv, env = w.command("worker", "-P", "solo", CELERY_RESULT_BACKEND="rpc://")
    code, out, err = processes.run(argv, SECONDS, env=env)
    c.check("a worker with rpc:// results does not start", code in EXIT_CODES and "cannot carry" in out + err,
            out + err)
    error = raised(lambda: w.tasks.add.apply_async((1, 2), queue=kombu.Queue("all", kombu.Exchange("all", "fanout"))))
    c.check("a broadcast is rejected", isinstance(error, ImproperlyConfigured), error)
    error = raised(lambda: w.app.connection_for_write(w.url() + "&lost=1").connect())
    c.check("so is an unknown option", "invalid option lost=1" in str(error), error)
    error = raised(lambda: w.app.connection_for_write(w.url().replace("?", "/0?")).connect())
    c.check("and a database number", "no database numbers; remove /0 from broker_url" in str(error), error)
    error = raised(lambda: w.app.connection_for_write(w.url().replace("?", "/jobs?")).connect())
    c.check("and a wrong path, without advice on tokens", str(error).endswith("path of broker_url"), error)
    c.equal("the token is not shown", w.app.connection_for_write(f"{PREFIX}http://:secret@a:1,b:2").as_uri(),
            f"{PREFIX}http://:**@a:1,b:2")


def test_token(c, w):
    purge(w, *w.app.amqp.queues)
    w.cluster.token = next(word for word in w.cluster.must("auth", "enable").split() if word.startswith("chr_"))

    def url(name, *flags):
        return w.url(w.cluster.must("token", "create", name, "--role", "submitter", "--kind", "task", "--queue",
                                    "celery", "--queue", "celery.pidbox", *flags).strip())

    sender, worker = url("sender"), url("worker", "--allow", "work")
    argv, env = w.command("worker", "-P", "solo", APP_BROKER=sender)
    code, out, err = processes.run(argv, SECONDS, env=env)
    c.check("a worker without the right to work does not start", code in EXIT_CODES and "--allow work" in out + err,
            out + err)
    w.start("allowed", "-P", "solo", APP_BROKER=worker)
    app = celery.Celery(broker=sender, backend=w.app.conf.result_backend, set_as_current=False)
    c.equal("one token runs a task and submits its retries", value(app.send_task("flaky")), 2)
    c.equal("it can send to an exchange",
            value(app.send_task("add", (1, 2), exchange="celery", routing_key="celery")), 3)
    narrow = w.cluster.must("token", "create", "narrow", "--role", "submitter", "--kind", "task", "--queue", "celery")
    blind = celery.Celery(broker=w.url(narrow.strip()), set_as_current=False)
    error = raised(lambda: blind.send_task("add", (1, 2), exchange="celery", routing_key="celery"))
    c.check("a token that hides the bindings cannot", "add the queue celery.pidbox" in str(error), error)
    c.equal("the first token can purge its queue", app.control.purge(), 0)
    inspect = app.control.inspect(timeout=SECONDS)
    replies = checks.wait_for(inspect.stats, SECONDS, 0.2), inspect.conf(), inspect.report()
    c.check("the replies to inspect do not contain the token", all(replies) and "chr_" not in str(replies), replies)
    w.cluster.must("cluster", "pause")
    c.equal("the tokens suffice for commands during a pause", list(inspect.ping()), ["allowed@test"])


def test_old_cluster(c, w):
    """The node's status is altered, because no cluster of this release works below feature level 9."""
    url = f"{w.url()}&keep=7"  # No other case has checked the cluster with this URL.
    app = celery.Celery(broker=url, set_as_current=False)
    with w.tasks.reporting_level(app, 8):
        error = raised(lambda: app.send_task("add", queue="old"))
    c.require("below feature level 9, a send raises with the remedy",
              isinstance(error, ImproperlyConfigured) and "chronos cluster finalize" in str(error), error)
    argv, env = w.command("worker", "-P", "solo", APP_BROKER=url, APP_FEATURE_LEVEL="8")
    code, out, err = processes.run(argv, SECONDS, env=env)
    c.check("and a worker does not start",
            code in EXIT_CODES and "needs feature level 9, but the cluster has 8" in out + err, out + err)
    with w.tasks.reporting_level(app, 9):
        c.equal("the same sender works after the upgrade", w.jobs(app.send_task("add", queue="old"))[0].state,
                "pending")


class WaitingNode(http.server.BaseHTTPRequestHandler):
    """Responds like a node whose cluster cannot raise its feature level yet."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        body = json.dumps({"code": "UNAVAILABLE", "detail": "the cluster waits for node 3"}).encode()
        self.send_response(503)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def test_waiting_cluster(c, w):
    """The missing member accepts connections, but never responds."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), WaitingNode) as node, \
            socket.create_server(("127.0.0.1", 0)) as missing:
        threading.Thread(target=node.serve_forever, daemon=True).start()
        addresses = f"127.0.0.1:{node.server_port},127.0.0.1:{missing.getsockname()[1]}"
        url = w.url(addresses=addresses).replace(w.options, "timeout=3")
        worker = w.start("waiting", "-P", "solo", APP_BROKER=url)
        error = raised(lambda: celery.Celery(broker=url, set_as_current=False).send_task("add"))
        c.check("a send raises the node's message",
                isinstance(error, OperationalError) and "waits for node 3" in str(error), error)
        c.check("a worker logs it, and keeps trying", checks.poll_for(
            lambda: w.log("waiting").count("waits for node 3") > 1, SECONDS, 0.2) and worker.poll() is None)
        worker.kill()
        node.shutdown()


def test_unreachable_cluster(c):
    w = World(cluster := Cluster(1, workers=False))
    app = celery.Celery(broker=w.url().replace(w.options, "timeout=1"), set_as_current=False)
    checks.wait_for(lambda: not raised(lambda: app.send_task("add")), SECONDS)
    cluster.nodes[0].kill()
    error = raised(lambda: app.send_task("add", retry_policy={"max_retries": 1, "interval_start": 0}))
    c.check("an unreachable cluster raises Kombu's error", isinstance(error, OperationalError), error)


def test_slow_commits(c):
    """A proxy delays the responses to reports, as a slow disk does."""
    w, starts, early_starts = World(Cluster(1, workers=False)), [], []

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            with contextlib.closing(http.client.HTTPConnection(w.cluster.addresses)) as node:
                node.request("POST", self.path, body, {"Content-Type": "application/json"})
                response = node.getresponse()
                content = response.read()
            if count := body.count(b"ATTEMPT_OUTCOME_STARTED"):
                time.sleep(0.1)
                early_starts.append(len(w.ledger("start", "short") + w.ledger("start", "long")) > sum(starts))
                starts.append(count)
            with contextlib.suppress(OSError):  # The worker can abandon a poll.
                self.send_response_only(response.status)
                self.send_header("Content-Length", str(len(content)))
                self.send_header("Connection", "close")
                self.end_headers()
                self.wfile.write(content)

    def run_short_tasks():
        results = [w.tasks.early_work.delay("short", 0) for _ in range(32)]
        return {w.job(result).state for result in results}

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        worker = w.start("slow", "-c", "4", "--without-mingle",
                         APP_BROKER=w.url(addresses=f"127.0.0.1:{proxy.server_port}"))
        c.check("the starts of all processes share consecutive commits", checks.poll_for(
            lambda: run_short_tasks() and (4, 4, 4) in zip(starts, starts[1:], starts[2:]), SECONDS), starts)
        long = w.tasks.early.delay("long")
        w.await_start("long")
        c.equal("the other processes do not wait for the end of a long task", run_short_tasks(), {"completed"})
        w.open("long")
        c.equal("no task starts before the response to its report", (value(long), any(early_starts)), ("long", False))
        stop(worker)
        proxy.shutdown()


def test_killed_worker(c):
    # The lifeline moves the jobs after the lease, long before lost_after.
    w = World(Cluster(1, workers=False, flags=["--worker.lease", "3s", "--worker.heartbeat_interval", "1s"]))
    worker = w.start("killed", "-c", "2")
    early, late = w.tasks.early.delay("early"), w.tasks.late.delay("late")
    pids = w.await_start("early"), w.await_start("late")
    prefetched = w.tasks.early.delay("prefetched")
    w.job(prefetched, "running")
    worker.kill()
    checks.wait_for(lambda: not any(map(processes.alive, pids)), SECONDS)
    w.app.control.rate_limit("add", "1/s")  # The cluster still regards the worker as alive.
    for key in "early", "late", "prefetched":
        w.open(key)
    w.start("other", "-P", "threads", "-c", "2")
    c.equal("another worker runs the acks_late task and the prefetched one", [value(late), value(prefetched)],
            ["late", "prefetched"])
    c.equal("the started task without acks_late is lost", w.job(early).raw["failure_reason"],
            "FAILURE_REASON_WORKER_LOST")
    c.equal("only the acks_late task has started twice",
            [len(w.ledger("start", key)) for key in ("early", "late", "prefetched")], [1, 2, 1])
    c.check("a task that calls sys.exit() in a thread fails", "SystemExit" in w.job(w.tasks.leave.delay()).error)
    c.check("so does one that runs out of memory", "MemoryError" in w.job(w.tasks.starve.delay()).error)
    checks.wait_for(lambda: all(job.finished for job in w.client.jobs(queue="celery.pidbox")), SECONDS, 0.2)
    c.equal("a command for the dead worker is not a failure",
            [job for job in w.client.jobs(queue="celery.pidbox") if job.state == "failed"], [])


if __name__ == "__main__":
    os.environ["TZ"] = "EST5"
    time.tzset()
    world = patient_world()
    checks.run(*checks.bind(world, test_guide, test_tasks, test_failures, test_unregistered_task, test_manual_retry,
                            test_eta_and_revoke, test_queue_operations, test_full_queue, test_repeated_deferral,
                            test_cluster_pause, test_revoke_race, test_consumer_restart, test_new_worker,
                            test_mingle_errors, test_mingle_timeout, test_warm_shutdown, test_shutdown_without_backend,
                            test_custom_strategy, test_retry_without_binding, test_closed_channel,
                            test_unsupported_settings, test_old_cluster, test_waiting_cluster, test_token),
               test_killed_greenlet, test_embedded_workers, test_unreachable_cluster, test_slow_commits,
               test_killed_worker,
               on_failure=world.print_logs)
