#!/usr/bin/env tools/python
"""Goal: an unchanged Celery application keeps Celery's semantics on Chronos, and its jobs show the real outcomes.

Method: this process sends the tasks of celery_app.py to stock workers. They use Debian's Celery, or that of the
interpreter in CELERY_PYTHON. A relay between a worker and the node is stopped to cut the worker off.
"""
import importlib
import os
import pathlib
import random
import signal
import sys

import celery
import kombu
from celery.exceptions import ImproperlyConfigured

from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT, Cluster, free_base_port

PYTHON = os.environ.get("CELERY_PYTHON", sys.executable)
PATHS = [str(ROOT / "sdk/python"), str(ROOT / "tests/system/sdk")]
PREFIX = "chronos_tasks.celery.Transport+http://"
SECONDS = 30
EXIT_CODES = 0, 1  # After an unrecoverable error, Celery 5.2 exits with 0, and later versions with 1.
sys.dont_write_bytecode = True
sys.path[:0] = PATHS
sdk = importlib.import_module("chronos_tasks")


class World:
    def __init__(self):
        # Only the cases that lose a worker use a short lost_after, so that a loaded machine cannot affect the others.
        flags = ["--worker.lease", "6s", "--worker.heartbeat_interval", "1s", "--worker.lost_after", "10m"]
        self.cluster = Cluster(1, workers=False, flags=flags)
        self.directory = pathlib.Path(self.cluster.directory)
        (self.directory / "results").mkdir()
        (self.directory / "ledger").touch()
        os.environ.update(APP_DIRECTORY=str(self.directory), APP_BROKER=PREFIX + self.cluster.addresses)
        self.tasks = importlib.import_module("celery_app")
        self.app = self.tasks.app
        self.client = sdk.Client(self.cluster.addresses)

    def command(self, name, *flags, **env):
        paths = os.pathsep.join([*PATHS, os.environ["PYTHONPATH"]])
        return ([PYTHON, "-B", "-m", "celery", "-A", "celery_app", "worker", "-n", f"{name}@test", *flags],
                {**os.environ, "PYTHONPATH": paths, "C_FORCE_ROOT": "1", **env})

    def start(self, name, *flags, **env):
        argv, env = self.command(name, *flags, **env)
        with open(self.directory / f"{name}.log", "ab") as log:
            return processes.start(argv, env=env, stdout=log, stderr=log)

    def send_losable(self, task, key, queue):
        with self.app.connection_for_write(f"{PREFIX}{self.cluster.addresses}?lost_after=15") as connection:
            return task.apply_async((key,), queue=queue, connection=connection)

    def ledger(self, word, key):
        """Returns the ids of the processes that have written the entry."""
        lines = map(str.split, (self.directory / "ledger").read_text().splitlines())
        return [int(line[2]) for line in lines if line[:2] == [word, key]]

    def await_start(self, key, times=1):
        return checks.wait_for(lambda: self.ledger("start", key)[times - 1:], SECONDS, 0.05)[0]

    def open(self, key):
        (self.directory / key).touch()

    def jobs(self, result):
        """Returns the jobs of a task, oldest first."""
        return list(self.client.jobs(labels={"celery.id": result.id}))[::-1]

    def job(self, result, *states):
        """Waits until the task's newest job is in one of the states, by default a terminal one."""
        states = states or ("completed", "failed", "cancelled")
        found = checks.wait_for(lambda: [j for j in self.jobs(result)[-1:] if j.state in states], SECONDS, 0.1)
        return self.client.job(found[0].id).info()

    def print_logs(self):
        for path in self.directory.glob("*.log"):
            print(f"--- {path.name}\n{path.read_text()[-4000:]}")


def value(result):
    checks.wait_for(result.ready, SECONDS, 0.05)
    return result.result


def raised(function):
    try:
        function()
    except Exception as error:
        return error
    return None


def test_tasks(c, w):
    t = w.tasks
    w.worker = w.start("main", "-c", "2")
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
    c.equal("retry() continues the task", value(flaky), 2)
    w.job(flaky, "completed")
    checks.wait_for(lambda: all(job.finished for job in w.jobs(flaky)), SECONDS)
    c.equal("its earlier jobs are cancelled", [job.state for job in w.jobs(flaky)], ["cancelled"] * 2 + ["completed"])
    w.retried = w.jobs(flaky)[0].id
    c.equal("a soft time limit is raised in the task", value(soft), "handled")
    c.equal("a hard one is a timeout", w.job(hard).raw["failure_reason"], "FAILURE_REASON_TIMEOUT")
    c.equal("reject_on_worker_lost delivers the task again", value(crash), "second")


def test_manual_retry(c, w):
    code, out, err = w.cluster.cli("job", "retry", w.retried)
    c.check("a job that retry() has continued cannot be retried", code != 0 and "ruled out" in out + err, out + err)


def test_eta_and_revoke(c, w):
    t = w.tasks
    delayed, revoked = (t.add.apply_async((1, n), countdown=86400) for n in (1, 2))
    c.equal("an ETA waits in the cluster", w.jobs(delayed)[0].raw["wait_reason"], "WAIT_REASON_SCHEDULED")
    w.client.job(w.jobs(delayed)[0].id).run_now()
    c.equal("run-now starts it", value(delayed), 2)
    revoked.revoke()
    value(revoked)
    c.equal("a waiting task is revoked at once", (revoked.state, w.job(revoked).state), ("REVOKED", "cancelled"))
    first, second = t.early.delay("first"), t.late.delay("second")
    pids = w.await_start("first"), w.await_start("second")
    active = w.app.control.inspect(timeout=SECONDS * checks.patience()).active()
    c.equal("a busy worker responds to inspect", {task["id"] for task in active["main@test"]}, {first.id, second.id})
    first.revoke(terminate=True)
    w.client.job(w.jobs(second)[0].id).cancel()
    for name, result, pid in zip(("revoke", "cancelling the job"), (first, second), pids):
        value(result)
        checks.wait_for(lambda: not processes.alive(pid), SECONDS)
        c.equal(f"{name} stops a running task", (result.state, w.job(result).state), ("REVOKED", "cancelled"))


def test_queue_operations(c, w):
    w.cluster.must("queue", "pause", "celery", "--task", "add")
    paused = w.tasks.add.delay(1, 1)
    c.equal("other tasks run while one is paused", (value(w.tasks.size.delay("ab")), w.jobs(paused)[0].state),
            (2, "pending"))
    w.cluster.must("queue", "resume", "celery", "--task", "add")
    c.equal("it runs after the pause", value(paused), 2)
    w.cluster.must("queue", "set", "small", "--max-pending", "1")
    w.tasks.add.apply_async((1, 1), queue="small")
    error = raised(lambda: w.tasks.add.apply_async((1, 1), queue="small"))
    c.equal("a full queue raises", getattr(error, "reason", error), "queue-full")
    c.equal("the waiting task is demand", w.client.demand("small"), 1)
    c.equal("purge removes it", w.app.control.purge(), 1)


def test_warm_shutdown(c, w):
    running = [w.tasks.early.delay(key) for key in ("one", "two")]
    w.await_start("one"), w.await_start("two")
    prefetched = w.tasks.early.delay("prefetched")
    w.job(prefetched, "running")
    w.worker.terminate()
    w.job(prefetched, "pending")
    w.open("one"), w.open("two")
    c.equal("the worker exits", w.worker.wait(SECONDS), 0)
    c.equal("it has finished its running tasks", [w.job(result).state for result in running], ["completed"] * 2)
    c.equal("and has not started the prefetched one", w.ledger("start", "prefetched"), [])
    c.equal("purge removes that task", w.app.control.purge(), 1)


def test_cut_off_worker(c, w):
    t, port = w.tasks, free_base_port(1)
    relay = processes.start([sys.executable, ROOT / "tests/system/lib/relay.py", str(port),
                             w.cluster.addresses.rpartition(":")[2]])
    w.start("cut", "-c", "2", "-Q", "cut", APP_BROKER=f"{PREFIX}127.0.0.1:{port}")
    w.open("token")
    value(t.limited.apply_async(("token",), queue="cut"))  # The next such task must wait for an hour.
    early, late = w.send_losable(t.early, "early", "cut"), w.send_losable(t.late, "late", "cut")
    w.await_start("early")
    first_pid = w.await_start("late")
    unstarted = [w.send_losable(t.early, "queued", "cut"), w.send_losable(t.limited, "limited", "cut")]
    for result in unstarted:
        w.job(result, "running")
    relay.send_signal(signal.SIGSTOP)
    w.open("queued"), w.open("limited")
    checks.wait_for(lambda: not processes.alive(first_pid), SECONDS)
    c.equal("the worker stops its acks_late task, and stores no failure", late.state, "PENDING")
    w.start("other", "-P", "threads", "-c", "4", "-Q", "cut")
    w.await_start("late", times=2)
    w.open("late")
    c.equal("another worker completes that task", (value(late), len(w.ledger("end", "late"))), ("late", 1))
    c.equal("and the tasks that had not started", [value(result) for result in unstarted], ["queued", "limited"])
    c.equal("the started task without acks_late is lost", w.job(early).raw["failure_reason"],
            "FAILURE_REASON_WORKER_LOST")
    relay.send_signal(signal.SIGCONT)
    w.open("early")
    c.equal("but continues on its worker", value(early), "early")
    c.equal("each of them has started once", [len(w.ledger("start", key)) for key in ("early", "queued", "limited")],
            [1] * 3)


def test_unsupported_settings(c, w):
    argv, env = w.command("rpc", "-P", "solo", CELERY_RESULT_BACKEND="rpc://")
    code, out, err = processes.run(argv, SECONDS, env=env)
    c.check("a worker with rpc:// results does not start", code in EXIT_CODES and "cannot carry" in out + err,
            out + err)
    error = raised(lambda: w.tasks.add.apply_async((1, 2), queue=kombu.Queue("all", kombu.Exchange("all", "fanout"))))
    c.check("a broadcast is rejected", isinstance(error, ImproperlyConfigured), error)
    error = raised(lambda: w.app.connection_for_write(f"{PREFIX}{w.cluster.addresses}?lost=1").connect())
    c.check("so is an unknown option", "invalid option lost=1" in str(error), error)
    c.equal("the token is not shown", w.app.connection_for_write(f"{PREFIX}:secret@a:1,b:2").as_uri(),
            f"{PREFIX}:**@a:1,b:2")


def test_token(c, w):
    cluster = Cluster(1, workers=False)
    cluster.token = next(word for word in cluster.must("auth", "enable").split() if word.startswith("chr_"))

    def url(name, *flags):
        token = cluster.must("token", "create", name, "--role", "submitter", "--kind", "task", "--queue", "celery",
                             "--queue", "celery.pidbox", *flags).strip()
        return f"{PREFIX}:{token}@{cluster.addresses}"

    sender = url("sender")
    argv, env = w.command("denied", "-P", "solo", APP_BROKER=sender)
    code, out, err = processes.run(argv, SECONDS, env=env)
    c.check("a worker without the right to work does not start", code in EXIT_CODES and "--allow work" in out + err,
            out + err)
    w.start("allowed", "-P", "solo", APP_BROKER=url("worker", "--allow", "work"))
    with w.app.connection_for_write(sender) as connection:
        result = w.tasks.flaky.apply_async(connection=connection)
    c.equal("one token runs a task and submits its retries", value(result), 2)


if __name__ == "__main__":
    world = World()
    checks.run(*checks.bind(world, test_tasks, test_failures, test_manual_retry, test_eta_and_revoke,
                            test_queue_operations, test_warm_shutdown, test_cut_off_worker, test_unsupported_settings,
                            test_token),
               on_failure=world.print_logs)
