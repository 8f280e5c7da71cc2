#!/usr/bin/env tools/python
"""Ephemeral workers, and the demand of queues.

Goal: workers that start on demand take no more jobs than allowed, repeat no attempt and leave nothing behind, and the
demand follows the limits of a queue on every node. Method: three real nodes without embedded workers.
"""
import json
import re
import signal
import subprocess
import urllib.request

from tests.system.lib import checks, cluster, processes, rpc
from tests.system.lib.checks import poll_for
from tests.system.lib.fixture import Fixture

WAIT_S = 60


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(3, workers=False, flags=["--worker.heartbeat_interval", "1s", "--worker.lease", "4s"])

    def demands(self, queue: str) -> set[int]:
        """Returns the values that the HTTP API and the metrics of all nodes report."""
        found = set()
        for node in self.cluster.nodes:
            with urllib.request.urlopen(f"http://{node.address}/v1/queues/{queue}", timeout=WAIT_S) as page:
                found.add(json.load(page)["queue"]["demand"])
            with urllib.request.urlopen(f"http://{node.address}/metrics", timeout=WAIT_S) as page:
                value, = re.findall(rf'^chronos_queue_demand{{queue="{queue}"}} (\d+)', page.read().decode(), re.M)
                found.add(int(value))
        return found

    def remains(self) -> list[str]:
        leader = self.cluster.leader(WAIT_S).client
        leader.queue("q")  # Unlike the status, this read waits until all committed entries are applied.
        status = leader.status()
        return [w.id for w in status.workers] + [a.name for a in status.active_alarms if "worker" in a.name]

    def lacks_worker(self) -> bool:
        return "no worker is available" in self.cluster.cli("check")[1]


def test_demand(c: checks.Checks, w: World) -> None:
    c.check("a cluster without workers is critical", w.lacks_worker())
    w.cli("queue", "set", "q", "--scale-up-within", "1h")
    c.equal("a queue without jobs has a demand of 0", w.demands("q"), {0})
    c.check("and needs no worker", not w.lacks_worker())
    jobs = [w.submit(rpc.noop(queue="q", limit_key=key)) for key in "aaaabbc"]
    w.cli("job", "submit", "-q", "q", "--delay", "1h", "--", "true")
    w.cli("job", "submit", "-q", "q", "--host", "absent", "--", "true")
    c.equal("ready jobs count, and delayed or pinned ones do not", w.demands("q"), {7})
    c.check("why expects a worker", "waiting for a worker to be started" in w.cli("why", jobs[0]))
    c.check("which is not overdue", not w.lacks_worker())
    for option, value, demand in (("--per-key", "2", 5), ("--max-running", "4", 4), ("--rate", "3/1h", 3)):
        w.cli("queue", "set", "q", option, value)
        c.equal(f"{option} limits the demand", w.demands("q"), {demand})
    c.check("the CLI shows it", re.search(r"Demand:? +3\n", w.cli("queue", "get", "q")))
    w.cli("queue", "set", "q", "--scale-up-within", "1ms")
    c.check("an overdue worker is critical", poll_for(w.lacks_worker, WAIT_S))
    c.check("and why reports it", "no worker is connected" in w.cli("why", jobs[0]))
    w.cli("queue", "pause", "q")
    c.equal("a paused queue has no demand", (w.demands("q"), w.lacks_worker()), ({0}, False))


def test_max_jobs(c: checks.Checks, w: World) -> None:
    jobs = [w.submit(rpc.shell("seq 30000", queue="max")) for _ in range(2)]
    jobs += [w.submit(rpc.noop(queue="max")) for _ in range(20)]
    workers = [w.cluster.start_worker(f"pod{n}", "--max-jobs", str(n), "--slots", "3") for n in (1, 2, 7)]
    c.equal("workers exit at their limit", [worker.wait(WAIT_S) for worker in workers], [0, 0, 0])
    states = [w.client.get(job) for job in jobs]
    c.equal("each has completed exactly that many jobs",
            sorted(j.worker_id for j in states if j.state == rpc.COMPLETED), ["pod1"] + ["pod2"] * 2 + ["pod7"] * 7)
    c.equal("no other job was assigned", sum(j.attempt for j in states), 10)
    c.equal("no record or alarm remains", w.remains(), [])
    _, out, err = w.cluster.cli("job", "logs", jobs[0])
    c.check("the tail of the output remains", out.endswith("30000\n") and "has left the cluster" in err, err)


def test_restart(c: checks.Checks, w: World) -> None:
    jobs = [w.submit(rpc.shell(f"touch {w.dir}/began; until test -e {w.dir}/end; do sleep 0.05; done", queue="again"))
            for _ in range(3)]
    options = ("again", "--max-jobs", "1", "--queues", "again")
    worker = w.cluster.start_worker(*options)
    c.require("the first job starts", poll_for((w.dir / "began").exists, WAIT_S))
    worker.kill()
    worker.wait(WAIT_S)
    worker = w.cluster.start_worker(*options)
    (w.dir / "end").touch()
    c.equal("a predecessor's job counts toward the limit",
            (worker.wait(WAIT_S), [w.client.get(job).attempt for job in jobs]), (0, [1, 0, 0]))
    c.equal("unless its result was delivered",
            (w.cluster.start_worker(*options).wait(WAIT_S), sum(w.client.get(job).attempt for job in jobs)), (0, 2))


def test_forwarding(c: checks.Checks, w: World) -> None:
    """The reader starts only after the worker's drain timeout, or never."""
    for name in ("late", "never"):
        w.submit(rpc.shell("seq 5000", queue="forward"))
        log = w.dir / f"{name}.log"
        with open(log, "wb") as errors:
            worker = processes.start(
                [cluster.BIN, "worker", "--node", w.node.address, "--id", name, "--data-dir", f"{w.dir}/{name}",
                 "--queues", "forward", "--max-jobs", "1", "--drain", "100ms", "--forward-output", "stdout"],
                stdout=subprocess.PIPE, stderr=errors)
        c.require("the worker leaves", poll_for(lambda: "left the cluster" in log.read_text(), WAIT_S))
        if name == "late":
            c.check("it waits for the reader", not poll_for(lambda: worker.poll() is not None, 1))
            lines = worker.communicate(timeout=WAIT_S)[0].splitlines()
            c.equal("and forwards all output", (len(lines), worker.returncode), (5000, 0))
        else:
            worker.terminate()
            c.equal("if a signal ends the wait, it fails", worker.wait(WAIT_S), 1)
            c.check("and reports the loss", re.search(r"unforwarded output attempts=1 bytes=[1-9]", log.read_text()))
            worker.communicate()


def test_idle(c: checks.Checks, w: World) -> None:
    """The idle time is so short that goodbyes race with assignments."""
    jobs = []
    for n in range(6):
        jobs.append(waiting := w.submit(rpc.noop(queue="idle", max_attempts=1)))
        worker = w.cluster.start_worker("pod", "--exit-when-idle", "5ms", "--queues", "idle")
        while worker.poll() is None and len(jobs) < 20 * (n + 1):
            jobs.append(w.submit(rpc.noop(queue="idle", max_attempts=1)))
        c.equal("an idle worker exits", worker.wait(WAIT_S), 0)
        c.equal("after the job that was waiting for it", w.client.get(waiting).state, rpc.COMPLETED)
        c.equal("and is gone at once", w.remains(), [])
    c.equal("no job was assigned in vain",
            {(j.state, j.attempt) for j in map(w.client.get, jobs)} - {(rpc.COMPLETED, 1), (rpc.PENDING, 0)}, set())


def test_signals(c: checks.Checks, w: World) -> None:
    worker = w.cluster.start_worker("stopped", "--ephemeral", "--queues", "signals", "--drain", "1m")
    job = w.submit(rpc.shell(f"until test -e {w.dir}/go; do sleep 0.05; done", queue="signals"))
    c.equal("an ephemeral worker runs a job", w.wait(job, rpc.RUNNING, seconds=WAIT_S).worker_id, "stopped")
    code, _, err = w.cluster.cli("job", "submit", "-q", "signals", "--host", "stopped", "--", "true")
    c.check("but no pinned one", code != 0 and "is ephemeral" in err, err)
    _, each, err = w.cluster.cli("job", "submit", "-q", "signals", "--on", "each", "--delay", "1h", "--", "true")
    c.equal("--on each pins no job to it", w.client.get(each.strip()).spec.host, "")
    c.check("and says so", "omits ephemeral workers" in err, err)
    err = w.cluster.cli("schedule", "create", "each", "--cron", "0 0 1 1 *", "-q", "signals", "--on", "each",
                        "--", "true")[2]
    c.check("also for a schedule", "omits ephemeral workers" in err, err)
    w.cli("schedule", "delete", "each")
    worker.terminate()
    (w.dir / "go").touch()
    c.equal("after SIGTERM, it delivers its result and leaves",
            (worker.wait(WAIT_S), w.client.get(job).state, w.remains()), (0, rpc.COMPLETED, []))

    worker = w.cluster.start_worker("killed", "--ephemeral", "--queues", "signals")
    job = w.submit(rpc.shell("sleep 600", queue="signals", max_attempts=1, run_timeout_ms=-1, lost_after_ms=4000))
    w.wait(job, rpc.RUNNING, seconds=WAIT_S)
    worker.send_signal(signal.SIGKILL)
    c.equal("after SIGKILL, even a last attempt without a time limit is lost",
            w.wait(job, seconds=WAIT_S).state, rpc.FAILED)
    c.equal("and the worker is removed", w.remains(), [])


def test_options(c: checks.Checks, w: World) -> None:
    for option in (["--keep-jobs"], ["--join", "x"]):
        code, _, err = w.cluster.cli("worker", "--node", w.node.address, "--data-dir", f"{w.dir}/bad",
                                     "--max-jobs", "1", *option)
        c.check(f"{option[0]} is rejected", code == 2 and "ephemeral worker cannot" in err, err)


def test_each(c: checks.Checks, w: World) -> None:
    w.cli("queue", "set", "each", "--scale-up-within", "1h", "--rate-per-key", "7/1m")
    c.check("the list shows the rate for each key", re.search(r"^each .* 7/1m$", w.cli("queue", "list"), re.M))
    each = w.cli("job", "submit", "-q", "each", "--on", "each", "--", "true").strip()
    c.equal("--on each starts no worker", w.demands("each"), {0})
    plain = w.submit(rpc.noop(queue="each"))
    c.equal("an ephemeral worker runs only the later job",
            (w.cluster.start_worker("one", "--max-jobs", "1", "--queues", "each").wait(WAIT_S),
             w.client.get(each).attempt, w.client.get(plain).attempt), (0, 0, 1))
    worker = w.cluster.start_worker("permanent", "--queues", "each")
    c.equal("the first permanent worker runs it", w.wait(each, seconds=WAIT_S).worker_id, "permanent")
    other = w.cluster.start_worker("other", "--ephemeral", "--queues", "elsewhere")
    w.wait(w.submit(rpc.noop(queue="elsewhere")), seconds=WAIT_S)
    err = w.cluster.cli("job", "submit", "-q", "each", "--on", "each", "--", "true")[2]
    c.check("with a permanent worker, there is no warning", "ephemeral" not in err, err)
    for process in worker, other:
        process.terminate()
        process.wait(WAIT_S)


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_demand, test_max_jobs, test_restart, test_forwarding, test_idle,
                            test_signals, test_options, test_each))
