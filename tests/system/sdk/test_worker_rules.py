#!/usr/bin/env tools/python
"""The workers of both SDKs follow their rules in the cases that test_workers_generated.py does not draw.

Those are a shutdown, a failover, faulty on_success functions, work that outlasts its attempt, and invalid options.
Real workers run the tasks of rules_tasks.py and ../typescript/programs/rules.mjs against one node.
"""
import json
import os
import pathlib
import re
import signal
import sys
import time

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory
from tests.system.lib.http_proxy import HttpProxy

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402

HERE = pathlib.Path(__file__).resolve().parent
WAIT_S = 25
FLAGS = ("--worker.lease", "5m", "--worker.lost_after", "1h")


class Worker:
    """A worker with a queue and a directory of its own. `kind` is "python", "typescript" or "isolated"."""

    def __init__(self, kind, drain_s=3600, **variables):
        self.directory = pathlib.Path(temporary_directory())
        self.queue = self.directory.name
        (self.directory / "ledger").touch()
        options = {"queues": [self.queue], "drainTimeoutMs": 1000 * drain_s, "isolate": kind == "isolated",
                   "concurrency": 1}
        command = ([sys.executable, "-B", "-m", "chronos_tasks", "rules_tasks", "-p", "1", "-q", self.queue,
                    "--drain-timeout", str(drain_s)] if kind == "python" else
                   ["node", node_sdk.PROGRAMS / "rules.mjs", node_sdk.SDK / "dist/index.mjs", json.dumps(options)])
        env = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT / 'sdk/python'}:{HERE}",
               "CHRONOS_ADDRESS": cluster.addresses, **variables}
        with open(self.directory / "log", "wb") as log:
            self.process = processes.start(command, env=env, cwd=self.directory, stdout=log, stderr=log)

    def submit(self, task, value=None, **options):
        return client.submit(sdk.JobRequest.task(task, value, queue=self.queue, **options))

    def started(self, task, value=None, **options):
        job = self.submit(task, value, **options)
        wait_for(lambda: job.id in self.noted("waiting"), WAIT_S)
        return job

    def noted(self, word):
        words = (self.directory / "ledger").read_text(encoding="ascii").split()
        return [second for first, second in zip(words[::2], words[1::2]) if first == word]

    def log(self):
        return (self.directory / "log").read_text(errors="replace")

    def stop(self):
        self.process.terminate()
        return self.process.wait(WAIT_S)


def finished(job):
    return job.wait(WAIT_S * checks.PATIENCE_MAX)


def is_killed(pid):
    """Returns True if the process has exited or has received SIGKILL."""
    try:
        status = pathlib.Path(f"/proc/{pid}/status").read_text(encoding="latin-1")
    except OSError:
        return True
    pending = int(re.search(r"ShdPnd:\s*(\w+)", status)[1], 16)
    return bool(re.search(r"State:\s*[ZX]", status) or pending >> (signal.SIGKILL - 1) & 1)


def test_final_at_shutdown(c):
    for kind in ("python", "typescript", "isolated"):
        worker = Worker(kind, drain_s=0)
        job = worker.started("final_at_stop", retry=2, kill_grace=600)
        worker.stop()
        info = job.info()
        c.equal(f"{kind}: Final at a shutdown requeues the job, and on_failure does not run",
                (info.state, worker.noted("on_failure")), ("pending", []))


def test_final_at_timeout(c):
    for kind in ("python", "typescript", "isolated"):
        worker = Worker(kind)
        jobs = [worker.submit("final_at_stop", retry=retry, timeout=1, kill_grace=600) for retry in (2, 0)]
        c.equal(f"{kind}: the error of a timeout names Final only if Final has prevented a retry",
                [(info.state, info.attempt, "Final, which prevented a retry" in info.error)
                 for info in map(finished, jobs)], [("failed", 1, True), ("failed", 1, False)])
        worker.stop()


def test_faulty_on_success(c):
    for kind in ("python", "typescript", "isolated"):
        worker, jobs = Worker(kind), []
        for value in ("raise", *(["crash"] if kind != "typescript" else []), "wait"):
            jobs.append(worker.submit("echo", {"value": value}))
            wait_for(lambda: jobs[-1].id in worker.noted("hook"), WAIT_S)  # pylint: disable=cell-var-from-loop
        worker.process.terminate()
        (worker.directory / "gate").touch()
        c.equal(f"{kind}: a shutdown waits for on_success", (worker.process.wait(WAIT_S), worker.noted("reported")),
                (0, [jobs[-1].id]))
        c.equal(f"{kind}: a faulty on_success runs once, and does not change its job",
                (worker.noted("hook"), {job.info().state for job in jobs}, worker.noted("on_failure")),
                ([job.id for job in jobs], {"completed"}, []))
        c.check(f"{kind}: the log names the fault", "on_success function failed" in worker.log()
                or "onSuccess failed" in worker.log(), worker.log())


def test_lost_acknowledgement(c):
    """The cluster stores a result, but its response is lost. The worker's next try reaches a new leader."""
    for kind in ("python", "typescript", "isolated"):
        nodes = Cluster(3, flags=FLAGS, workers=False)
        leader = nodes.leader(WAIT_S)
        proxy = HttpProxy(next(node.port for node in nodes.nodes if node is not leader))
        worker = Worker(kind, CHRONOS_ADDRESS=proxy.address)
        has_reported, send_report = proxy.hold('"result":')
        job = sdk.Client(nodes.addresses, token="").submit(
            sdk.JobRequest.task("echo", {"value": "plain"}, queue=worker.queue))
        wait_for(has_reported.is_set, WAIT_S)
        has_repeated, send_again = proxy.hold('"result":')
        proxy.lose("reports")
        send_report.set()
        wait_for(has_repeated.is_set, WAIT_S)
        c.equal(f"{kind}: the result is stored", (finished(job).state, worker.noted("hook")), ("completed", []))
        leader.kill()
        send_again.set()
        wait_for(lambda: worker.noted("hook"), WAIT_S)  # pylint: disable=cell-var-from-loop
        c.equal(f"{kind}: on_success runs once", (worker.stop(), worker.noted("hook")), (0, [job.id]))
        for node in nodes.live():
            node.kill()


def test_blocking_on_success(c):
    worker = Worker("python", SUCCESS_MS="200", BLOCKED_CHECKS="3")
    jobs = worker.started("wait_once"), worker.submit("complete_and_block")
    c.equal("if on_success blocks the event loop permanently, only the other job runs again",
            [(info.state, info.attempt) for info in map(finished, jobs)], [("completed", 2), ("completed", 1)])
    c.check("a warning names the cause", f"of job {jobs[1].id} blocks its event loop" in worker.log(), worker.log())
    worker.stop()


def test_slow_on_success(c):
    worker = Worker("python", SUCCESS_MS="200", BLOCKED_CHECKS="3")
    job, second = worker.started("block_loop"), worker.started("complete_second")
    first = worker.submit("complete_first")
    finished(second)
    wait_for(lambda: f"on_success function of job {first.id} has not stopped" in worker.log(), WAIT_S)
    time.sleep(1.5)  # The time limit and the grace period of the second call would pass.
    (worker.directory / "gate").touch()
    c.require("the time limit of on_success starts with the function",
              poll_for(lambda: worker.noted("reported") == [second.id], WAIT_S), worker.log())
    info = finished(job)
    c.equal("an on_success function that overruns does not end another job", (info.state, info.attempt),
            ("completed", 1))
    c.check("its process is killed after that job, with a warning", poll_for(
        lambda: is_killed(info.result) and f"functions of job {first.id} did not finish" in worker.log(), WAIT_S))
    worker.stop()


def test_hidden_programs(c):
    for prefix in ("setsid", "env -i"):
        worker = Worker("isolated")
        (worker.directory / "slow-exit").touch()
        job = worker.started("leave_program", {"prefix": prefix}, kill_grace=600)
        job.cancel()
        finished(job)
        c.check(f"a background program that {prefix} has started is killed before the report",
                is_killed(worker.noted("program")[0]))
        (worker.directory / "gate").touch()
        worker.stop()


def test_python_options(c):
    def error_of(**options):
        try:
            sdk.App("shop").task("work", **options)(lambda: None)
        except (TypeError, ValueError) as error:
            return str(error)
        return ""

    c.check("filter_timeouts needs retry_on", "needs retry_on" in error_of(filter_timeouts=True))
    c.check("its retry_on must accept a timeout",
            "must accept Stopped" in error_of(filter_timeouts=True, retry_on=lambda error: error.status))
    c.equal("only Stopped, and not OSError or TimeoutError, stands for the time limit",
            [sdk.App("shop").task("work", retry=1, filter_timeouts=True, retry_on=kind)(lambda: None)._retries_timeouts
             for kind in (sdk.Stopped, OSError, TimeoutError)], [True, False, False])
    c.check("on_success must be a function", "on_success must be a function" in error_of(on_success=1))


if __name__ == "__main__":
    node_sdk.build()
    cluster = Cluster(1, flags=FLAGS, workers=False)
    client = sdk.Client(cluster.addresses, token="")
    checks.run(test_final_at_shutdown, test_faulty_on_success, test_hidden_programs, test_python_options,
               test_slow_on_success, test_blocking_on_success, test_final_at_timeout, test_lost_acknowledgement)
