#!/usr/bin/env tools/python
"""A Python worker replaces its processes when it must, captures logs, reloads, and keeps its client's deadlines.

Workers run the tasks of faulty_tasks.py against one node. SDK_PYTHON selects their interpreter.
"""
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading
import time
from unittest import mock

from tests.system.lib import checks, processes
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory
from tests.system.lib.http_proxy import HttpProxy
from tests.system.lib.sdk_scenario import LEASE_S

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402

HERE = pathlib.Path(__file__).resolve().parent
COMMAND = [os.environ.get("SDK_PYTHON", sys.executable), "-m", "chronos_tasks"]
WAIT_S = 60
cluster = Cluster(1, flags=("--worker.heartbeat_interval", "250ms", "--worker.lease", f"{LEASE_S}s"), workers=False)
client = sdk.Client(cluster.addresses, token="")
directory = pathlib.Path(temporary_directory())
log = directory / "log"
ENV = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT / 'sdk/python'}:{HERE}", "PYTHONDONTWRITEBYTECODE": "1",
       "CHRONOS_ADDRESS": cluster.addresses}


def start(*arguments, module="faulty_tasks", **env):
    with open(log, "wb") as file:
        return processes.start([*COMMAND, module, "-p", "1", *arguments], env={**ENV, **env}, cwd=directory,
                               stdout=file, stderr=file)


def stop(process):
    process.terminate()
    return process.wait(WAIT_S)


def submit(task, value=None, **options):
    return client.submit(sdk.JobRequest.task(task, value, **options))


def call(task, value=None, **options):
    return submit(task, value, **options).result(WAIT_S)


def logged(text):
    return poll_for(lambda: text in log.read_text(errors="replace"), WAIT_S)


def ends(pid):
    return poll_for(lambda: not processes.alive(int(pid)), WAIT_S)


def test_replacement(c):
    worker = start("--max-memory", "150")
    c.equal("a handler gets an event loop of its own", call("default_loop"), "done")
    pid = call("with_executor")
    c.equal("an idle thread pool does not cause a replacement", call("process")["pid"], pid)
    c.equal("nor do the helper processes of multiprocessing",
            [call("with_closed_pool", {"method": method}) for method in ("spawn", "forkserver")] + [
                call("process")["pid"]], [pid] * 3)
    c.check("MemoryError fails the job", "MemoryError" in submit("no_memory").wait(WAIT_S).error)
    c.check("and its process is replaced", call("process")["pid"] != pid and ends(pid))
    c.check("a process above max_memory is replaced", ends(call("grow")))

    path = directory / "blocker"
    blocker = submit("block_marked", {"path": str(path)})
    c.require("a handler blocks the event loop", poll_for(lambda: os.path.exists(f"{path}.1"), WAIT_S))
    c.equal("a job whose time passes meanwhile is not charged",
            submit("process_async", timeout=1, kill_grace=0.5).wait(WAIT_S).state, "completed")
    path.touch()
    c.equal("the blocking job completes in a process of its own", (blocker.wait(WAIT_S).state, stop(worker)),
            ("completed", 0))


def test_complete_after_stop(c):
    worker = start("--complete-after-stop", "--drain-timeout", "0.1")
    paths = [directory / task for task in ("finish_after_stop", "finish_after_stop_async")]
    jobs = [submit(path.name, {"path": str(path)}) for path in paths]
    c.require("two handlers start", poll_for(lambda: all(path.exists() for path in paths), WAIT_S))
    stop(worker)
    c.equal("with --complete-after-stop, a handler that returns at shutdown completes its job",
            [job.info().result for job in jobs], ["finished"] * 2)


def test_failing_hook(c):
    outage = directory / "outage"
    worker = start(FAIL_IF_EXISTS=str(outage))
    for task in ("echo", "process_async"):  # A hook that fails in the first process of either kind ends the worker.
        call(task)
    outage.touch()
    submit("crash").wait(WAIT_S)
    c.require("a failed replacement is tried again", logged("trying again"))
    c.check("a worker without a process leaves the cluster",
            poll_for(lambda: len(cluster.nodes[0].client.status().workers) == 1, WAIT_S))
    job = submit("echo", {"value": 1}, max_attempts=1)
    outage.unlink()
    c.equal("it returns when the hook succeeds", (job.result(WAIT_S), job.info().attempt, stop(worker)), (1, 1, 0))


def test_logs(c):
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        server.settimeout(WAIT_S)
        worker = start(LOG_PORT=str(server.getsockname()[1]))
        job = submit("talk", {"then_crash": True}).wait(WAIT_S)
        c.check("the output has log records and printed text, even after a crash",
                all(job.output.count(text) == 1 for text in ("shop: logged", "printed")), job.output)
        job = submit("talk").wait(WAIT_S)
        while not ((record := server.recv(65536)).count(job.id.encode()) and b"chronos_job_id" in record):
            pass
        c.check("a new process can use the application's log socket, and records have the job id", b"logged" in record)
    c.check("the output includes that of a handler's thread",
            "from a thread" in submit("with_executor").wait(WAIT_S).output)
    stop(worker)
    worker = processes.start([*COMMAND, "faulty_tasks", "-p", "1"], env=ENV, stderr=subprocess.DEVNULL)
    job = submit("chatter", timeout=0.2).wait(WAIT_S)
    c.check("a handler can be stopped while it logs", job.failure_reason == "timeout" and "Stopped" in job.output)
    stop(worker)
    worker = start("--no-capture-logs")
    job = submit("talk").wait(WAIT_S)
    c.check("without capture, only the worker's log has the text, with the job id",
            job.output == "" and logged(f"[{job.id}] logged"), job.output)
    stop(worker)


def test_private_logs(c):
    for name, expected in (*((name, "password ***\n") for name in ("root", "file", "named")), ("queue", "")):
        worker = start(module="logging_tasks", LOGGING=name)
        job = submit("secrets").wait(WAIT_S)
        c.equal(f"{name}: the output has only the text that the application's handler writes",
                (job.state, job.output), ("completed", expected))
        stop(worker)


def test_crashes(c):
    path, gate = directory / "crash", directory / "shared"
    worker = start(CRASH_FILE=str(path))
    job = submit("crash")
    c.require("the crash hook runs", poll_for(path.exists, WAIT_S))
    c.equal("it has the attempt and the cause, and follows the start hooks", path.read_text(),
            f"{job.id} ['sync'] the handler's process was killed by signal 9")
    c.equal("a slow hook delays no job", (job.wait(WAIT_S).state, call("echo", {"value": 1})), ("failed", 1))
    path.unlink()

    healthy, once = (submit("wait_async", {"path": f"{gate}{limit}"}, max_attempts=limit) for limit in (3, 1))
    c.require("two async handlers start", poll_for(lambda: all(os.path.exists(f"{gate}{n}.1") for n in (3, 1)), WAIT_S))
    job = submit("crash_async")
    c.check("the hook reports only the job that crashed a shared process",
            poll_for(path.exists, WAIT_S) and path.read_text().startswith(f"{job.id} "))
    path.unlink()
    pathlib.Path(f"{gate}3").touch()
    c.equal("another job of that process runs again, unless it has max_attempts=1",
            (healthy.result(WAIT_S), once.wait(WAIT_S).state, os.path.exists(f"{gate}1.2"), stop(worker)),
            (2, "failed", False, 0))


def test_many_short_jobs(c):
    worker, values = start(), [0, "", False, None, [], -7, *range(1000)]
    requests = [sdk.JobRequest.task("echo", {"value": value}) for value in values]
    jobs = client.submit_many([*requests[:-100], sdk.JobRequest.task("crash"), *requests[-100:]])
    c.equal("a crash among prefetched jobs fails its own job", jobs.pop(-101).wait(WAIT_S).state, "failed")
    c.equal("each other job has its own result", repr([job.result(WAIT_S) for job in jobs]), repr(values))
    c.equal("the worker then exits normally", stop(worker), 0)


def test_rate_per_key(c):
    cluster.must("queue", "set", "rated", "--rate-per-key", "1000/1h")
    jobs = client.submit_many(sdk.JobRequest.task("echo", {"value": 1}, queue="rated", limit_key="k")
                              for _ in range(1100))
    worker = start("--queue", "rated")
    c.check("the worker runs all jobs that may start", poll_for(lambda: client.demand("rated") == 0, WAIT_S))
    completed = [info.raw for info in (job.info() for job in jobs) if info.state == "completed"]
    spans = sorted((raw["started_at_ms"], raw["finished_at_ms"]) for raw in completed)
    c.check("jobs with a rate for their key are prefetched",
            any(later < end for (_, end), (later, _) in zip(spans, spans[1:])), spans)
    c.equal("as many of them start as the rate allows", len(completed), 1000)
    stop(worker)


def test_report_wait(c):
    proxy = HttpProxy(cluster.nodes[0].port)
    arrived, released = proxy.hold('"report_wait_ms"')
    released.set()
    worker = start("--prefetch", "1", CHRONOS_ADDRESS=proxy.address)
    c.check("the poll with the last report waits for the next job",
            poll_for(lambda: call("echo", {"value": 1}) == 1 and arrived.is_set(), WAIT_S))
    c.equal("the node accepts that poll", call("echo", {"value": 2}), 2)
    c.equal("the worker then exits normally", stop(worker), 0)
    proxy.close()


def test_main_process_killed(c):
    worker = start()
    paths = [directory / task for task in ("with_subprocess", "with_subprocess_async")]
    jobs = [submit(path.name, {"path": str(path)}) for path in paths]
    c.require("handlers start programs", poll_for(lambda: all(path.exists() for path in paths), WAIT_S))
    children = processes.descendants(worker.pid)
    worker.kill()
    c.check("all handlers and programs end if the main process is killed", all(map(ends, children)))
    for job in jobs:
        job.cancel()


def test_cut_off(c):
    proxy = HttpProxy(cluster.nodes[0].port)
    worker = start(CHRONOS_ADDRESS=proxy.address)
    pids = [call(task)["pid"] for task in ("process", "process_async")]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    jobs = [submit(task, max_attempts=1) for task in ("process", "process_async")]
    wait_for(lambda: all(job.info().state == "running" for job in jobs), WAIT_S)
    time.sleep(LEASE_S)
    for pid in pids:
        os.kill(pid, signal.SIGCONT)
    c.equal("an attempt that reaches its process after the lease is released without starting",
            [(job.wait(WAIT_S).state, job.info().attempt) for job in jobs], [("completed", 2)] * 2)

    paths = [directory / task for task in ("ignore_stop", "ignore_stop_async")]
    # The worker has only the last 2.5% of this time to kill the processes.
    lost_after = round(LEASE_S * checks.patience())
    jobs = [submit(path.name, {"path": str(path)}, lost_after=lost_after, kill_grace=600) for path in paths]
    c.require("two handlers start", poll_for(lambda: all(path.exists() for path in paths), WAIT_S))
    proxy.partitioned = True
    successor = start()
    c.equal("handlers that ignore the stop, their threads and their programs have ended before the next attempt",
            [job.result(lost_after + WAIT_S) for job in jobs], [[], []])
    worker.kill()
    stop(successor)


def test_reload(c):
    def write(body):
        (directory / "new").write_text("from chronos_tasks import App\napp = App(namespaced=False)\n"
                                       f"@app.task\ndef version():\n    return {body}\n", encoding="ascii")
        (directory / "new").rename(directory / "edited.py")

    write("1")
    worker = start("--reload", module="edited")
    c.equal("a reloading worker runs jobs", call("version"), 1)
    write("(")
    c.check("it outlasts a syntax error", logged("waiting for a change"))
    write("2")
    c.equal("it runs the new code", call("version"), 2)
    children = processes.descendants(worker.pid)
    c.check("it stops with all its processes", stop(worker) == 0 and all(map(ends, children)))


def test_schedules(c):
    def sync(decorator, *arguments):
        (directory / "shop.py").write_text("from chronos_tasks import App\napp = App('shop')\n"
                                           f"@app.task{decorator}\ndef purge(): pass\n", encoding="ascii")
        return processes.run([*COMMAND, "shop", "--sync-schedules", *arguments], WAIT_S, env=ENV, cwd=directory)[1]

    c.equal("a task declares its schedule", sync("(cron='@daily', time_zone='Asia/Tokyo')"), "created shop.purge\n")
    c.equal("a repetition prints nothing", sync("(cron='@daily', time_zone='Asia/Tokyo')"), "")
    c.equal("a dry run changes nothing", sync("", "--dry-run", "--prune-whole-source"),
            "would have deleted shop.purge\n")
    code, _, errors = processes.run([*COMMAND, "shop", "--sync-schedules"], WAIT_S, env=ENV, cwd=directory)
    c.check("an app without declarations is rejected", code == 1 and "--prune-whole-source" in errors, errors)
    c.check("the schedule has its time zone", "Asia/Tokyo" in cluster.must("schedule", "get", "shop.purge"))
    c.equal("the option confirms the deletion", sync("", "--prune-whole-source"), "deleted shop.purge\n")
    sync("(cron='61 * * * *')")
    errors = processes.run([*COMMAND, "shop", "--sync-schedules"], WAIT_S, env=ENV, cwd=directory)[2]
    c.check("an error names the schedule", "schedule shop.purge: spec.cron" in errors, errors)


def test_client(c):
    def results(value, kind, keys=("", ""), **options):
        try:
            client.submit_many([sdk.JobRequest.task("none", v, queue="json", idempotency_key=key or None)
                                for v, key in zip((1, value), keys)], **options)
        except sdk.BatchError as error:
            if isinstance(error, kind) and "request 1: INVALID_ARGUMENT: the request is not JSON" in str(error):
                return [getattr(result, "code", "job") for result in error.results], len([*client.jobs(queue="json")])
        return None

    for value, kind, keys in (({1}, TypeError, "ab"), (float("nan"), ValueError, "ab"),
                              ("\ud800", ValueError, ("", "b"))):
        c.equal(f"the input {value!r} raises {kind.__name__}, and nothing is submitted", results(value, kind, keys),
                (["ABORTED", "INVALID_ARGUMENT"], 0))
    c.equal("with partial, it fails only its request", results({1}, sdk.BatchError, partial=True),
            (["job", "INVALID_ARGUMENT"], 1))
    c.equal("so does a lone surrogate if all requests have keys", results("\ud800", ValueError, "ab"),
            (["job", "INVALID_ARGUMENT"], 2))

    with mock.patch.dict(os.environ, CHRONOS_TLS_CA="unused.pem", CHRONOS_ALLOW_HTTP="1"):
        c.check("CHRONOS_ALLOW_HTTP permits an http:// address with TLS settings",
                list(sdk.Client(f"http://{cluster.addresses}", token="").jobs(queue="json")))

    slow, timeouts = sdk.App(namespaced=False, address=cluster.addresses, name="slow", token="", timeout=30), []
    send = slow.client._transport.send
    slow.client._transport.send = lambda request: timeouts.append(request.timeout) or send(request)
    for name in "abc":
        slow.schedule(name, "@manual", sdk.JobRequest.task("none"))
    with mock.patch("chronos_tasks._client.calls.time", monotonic=lambda: 12 * len(timeouts)):  # A request takes 12 s.
        jobs = slow.client.submit_many(sdk.JobRequest.task("none", delay=86400) for _ in range(3001))
        c.check("each request of a large batch has the whole timeout", len(jobs) == 3001 and min(timeouts) > 1)
        c.check("so has each request of a synchronization",
                slow.sync_schedules().created == list("abc") and min(timeouts) > 1)

    cluster.must("queue", "set", "full", "--max-pending", "1")
    submit("none", queue="full")
    for name, function in (("a job", client.submit), ("a job in a batch", lambda job: client.submit_many([job]))):
        try:
            error = function(sdk.JobRequest.task("none", queue="full"))
        except sdk.ChronosError as raised:
            error = getattr(raised, "results", [raised])[0]
        c.check(f"the rejection of {name} has the node's delay", getattr(error, "retry_after", 0) > 0, error)

    answered = threading.Event()

    def resolve(*_, flags=0, **__):
        if not flags:
            answered.wait()
        raise socket.gaierror

    with mock.patch("socket.getaddrinfo", resolve):
        try:
            sdk.Client("localhost:1", timeout=0.1).job("j1").info()
        except sdk.Unavailable as error:
            c.check("the timeout covers name resolution", "resolving" in str(error), error)
        answered.set()


checks.run(test_replacement, test_complete_after_stop, test_failing_hook, test_logs, test_private_logs, test_crashes,
           test_reload, test_schedules, test_client, test_cut_off, test_many_short_jobs, test_rate_per_key,
           test_report_wait, test_main_process_killed,
           on_failure=lambda: print(log.read_text(errors="replace")[-3000:]))
