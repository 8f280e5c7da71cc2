#!/usr/bin/env tools/python
"""Goal: Celery's guarantees hold while nodes and workers are killed, frozen and cut off.

Method: stock workers use three nodes with TLS and tokens, and every task writes to a ledger while it runs. The test
has its own network namespace. Each node and worker has its own group id, by which iptables cuts it off. The rules
depend on bounds of real time, so the test needs a machine without much other load.
"""
import collections
import concurrent.futures
import itertools
import os
import random
import signal
import subprocess
import threading
import time
import unittest.mock

import kombu

from tests.system.lib import checks, processes
from tests.system.lib.cluster import Cluster
from tests.system.celery.celery_world import PATIENT, SECONDS, World, raised, stop, value

LOST_AFTER = 12
THAW_SECONDS = 2  # A worker that was frozen has this long to stop the tasks that it has lost.
POOL = 4
NODE_GROUP = 60000  # A node's group id is this number plus its id.
GROUPS = itertools.count(61000)


def cut_off(*groups):
    """Drops the packets of all connections of these groups, in both directions. It ends any earlier partition."""
    rules = "".join(f"-A OUTPUT -m owner --gid-owner {group} -j CONNMARK --set-mark {group}\n"
                    f"-A OUTPUT -m connmark --mark {group} -j DROP\n" for group in groups)
    subprocess.run(["iptables-restore"], input=f"*filter\n{rules}COMMIT\n", text=True, check=True)


def start_node(node):
    with open(node.log_path, "ab") as log:
        node.process = processes.start(node.argv(), stdout=log, stderr=log, group=NODE_GROUP + node.id)


def new_world():
    cluster = Cluster(3, ["--worker.heartbeat_interval", "1s", "--worker.lease", "5s", "--worker.lost_after",
                          f"{LOST_AFTER}s"], start=False, workers=False)
    secrets = f"{cluster.directory}/credentials"
    cluster.must("credentials", secrets)
    with open(f"{secrets}/admin-token", encoding="ascii") as file:
        cluster.token = file.read().strip()
    cluster.flags += ["--tls.ca_dir", secrets, "--security.admin_token_file", f"{secrets}/admin-token"]
    os.environ["CHRONOS_TLS_CA"] = f"{secrets}/ca.crt"
    for node in cluster.nodes:
        start_node(node)
    w = World(cluster, f"{PATIENT}&lost_after=cluster&first_priority=highest", "https")
    checks.wait_for(lambda: not w.call("GetClusterStatus")["feature_level_pending"], SECONDS, 0.2)
    w.env["APP_BROKER"] = w.url(cluster.must("token", "create", "celery", "--role", "submitter", "--kind", "task",
                                             "--allow", "work").strip())
    return w


def start_worker(w, *flags):
    group = next(GROUPS)
    worker = w.start(f"w{group}", *flags, group=group)
    worker.group = group
    return worker


def test_wrong_tls_settings(c, w):
    def error_of(url):
        return str(raised(w.app.connection_for_write(url).connect))

    with unittest.mock.patch.dict(os.environ):
        del os.environ["CHRONOS_TLS_CA"]
        url = w.url().replace(w.options, "timeout=3")  # The last try of a call can time out before it sees the CA.
        error = checks.wait_for(lambda: "CERTIFICATE" in (text := error_of(url)) and text, SECONDS)
        c.check("a private CA that is not configured has its remedy", "set CHRONOS_TLS_CA" in error, error)
        error = error_of(w.url().replace("https", "http"))
        c.check("so has plain HTTP", "check the scheme" in error, error)


def test_routing_and_beat(c, w):
    t, topic = w.tasks, kombu.Exchange("topic", "topic")
    w.app.amqp.queues.add(kombu.Queue("orders", topic, "orders.#"))
    for key in "low", "high", "beat":
        w.open(key)
    with concurrent.futures.ThreadPoolExecutor() as threads:  # Celery's current application is another one there.
        for key, priority in ("low", 1), ("high", 9):
            threads.submit(t.early.apply_async, (key,), exchange=topic, routing_key="orders.eu",
                           priority=priority).result()
    worker = start_worker(w, "-P", "solo", "-c", "1", "-Q", "orders,celery", "--prefetch-multiplier", "1")
    w.await_start("low")
    c.equal("a topic reaches its queue, and the highest priority runs first",
            (w.directory / "ledger").read_text().split()[:2], ["start", "high"])
    argv, env = w.command("beat", "--schedule", f"{w.directory}/beat-schedule")
    beat = processes.start(argv, env=env, stdout=subprocess.DEVNULL)
    c.equal("beat sends its task repeatedly", w.await_start("beat", times=3), worker.pid)
    stop(beat)
    stop(worker)


def test_cut_off_worker(c, w):
    t = w.tasks
    worker = start_worker(w, "-c", "2", "-Q", "cut")
    w.open("token")
    value(t.limited.apply_async(("token",), queue="cut"))  # The next such task must wait for an hour.
    early, late = t.early.apply_async(("early",), queue="cut"), t.program.apply_async(("late",), queue="cut")
    w.await_start("early")
    first_pid = w.await_start("late")
    pids = [first_pid, *processes.descendants(first_pid)]
    unstarted = [t.early.apply_async(("queued",), queue="cut"), t.limited.apply_async(("limited",), queue="cut")]
    for result in unstarted:
        w.job(result, "running")
    other = start_worker(w, "-P", "threads", "-c", "4", "-Q", "cut")
    cut_off(worker.group)
    w.open("queued"), w.open("limited")
    w.await_start("late", times=2)
    c.equal("a cut-off worker has killed its acks_late task and that task's program, and stores no failure",
            (list(map(processes.alive, pids)), late.state), ([False, False], "PENDING"))
    c.equal("the tasks that had not started run elsewhere", [value(r) for r in unstarted], ["queued", "limited"])
    c.equal("the started task without acks_late is lost", w.job(early).raw["failure_reason"],
            "FAILURE_REASON_WORKER_LOST")
    w.open("early")
    c.equal("but continues on its worker", value(early), "early")
    cut_off(other.group)
    w.await_start("late", times=3)
    c.equal("a cut-off pool of threads has killed its worker before the next start", other.poll(), -signal.SIGKILL)
    cut_off()
    w.open("late")
    c.equal("the acks_late task completes once", (value(late), len(w.ledger("end", "late"))), ("late", 1))
    c.equal("each other task has started once", [len(w.ledger("start", key)) for key in ("early", "queued", "limited")],
            [1] * 3)
    stop(worker)


def test_stalled_loop(c, w):
    worker = start_worker(w, "-c", "1", "-Q", "stalled")
    w.open("before"), w.open("after"), w.open("stalled")
    w.tasks.early.apply_async(("before",), queue="stalled")
    pid = w.await_start("before")
    result = w.tasks.stalling.apply_async(("stalled",), queue="stalled")
    w.await_start("stall")
    cut_off(worker.group)
    other = start_worker(w, "-P", "solo", "-Q", "stalled")
    value(result)
    stop(other)
    cut_off()
    w.open("stall")
    w.tasks.early.apply_async(("after",), queue="stalled")
    c.equal("a task that has moved is not sent to the pool's process, which runs the next task",
            (w.await_start("after"), w.ledger("start", "stalled")), (pid, [other.pid]))
    stop(worker)


def test_stubborn_task(c, w):
    worker = start_worker(w, "-c", "1", "-Q", "stubborn")
    stopping = start_worker(w, "-c", "1", "-Q", "stopping")
    running = w.tasks.late.apply_async(("stopping",), queue="stopping")
    stopping_pid = w.await_start("stopping")
    prefetched = w.tasks.add.apply_async((1, 1), queue="stopping")
    w.job(prefetched, "running")
    stopping.terminate()
    w.job(prefetched, "pending")
    w.client.job(w.jobs(running)[0].id).cancel()
    result = w.tasks.stubborn.apply_async(("stubborn",), queue="stubborn")
    pid = w.await_start("stubborn")
    w.client.job(w.jobs(result)[0].id).cancel()
    checks.wait_for(lambda: not processes.alive(pid), SECONDS)
    c.equal("a cancelled task that ignores SIGTERM is killed", w.job(result).state, "cancelled")
    c.equal("so is one whose worker is in a warm shutdown", (stopping.wait(SECONDS), processes.alive(stopping_pid)),
            (0, False))
    stop(worker)


def test_cold_shutdown(c, w):
    worker = start_worker(w, "-P", "threads", "-c", "1", "-Q", "cold")
    result = w.tasks.late.apply_async(("cold",), queue="cold")
    w.await_start("cold")
    worker.send_signal(signal.SIGQUIT)
    time.sleep(4)  # The job must not move while its thread runs.
    c.equal("a cold shutdown keeps the job of a running thread", w.jobs(result)[0].state, "running")
    w.open("cold")
    worker.wait(SECONDS)


def test_gevent(c, w):
    worker = w.start("gevent", "-P", "gevent", "-Q", "gevent",
                     APP_BROKER=w.env["APP_BROKER"].replace("127.0.0.1", "localhost"))
    c.equal("the gevent pool runs a task", value(w.tasks.add.apply_async((1, 2), queue="gevent")), 3)
    worker.terminate()
    c.equal("and exits after it has resolved host names", worker.wait(SECONDS), 0)


def test_recycled_processes(c, w):
    keys = [f"recycled-{n}" for n in range(200)]
    for key in keys:
        w.tasks.early_work.apply_async((key, 0), queue="recycled")
    for key in keys[10:100:20]:
        worker = start_worker(w, "-c", str(POOL), "--max-tasks-per-child", "1", "-Q", "recycled")
        checks.wait_for(lambda: w.call("GetQueue", name="recycled")["queue"]["running"], SECONDS)
        w.await_start(key)
        stop(worker)
    jobs = list(w.client.jobs(queue="recycled"))
    c.equal("warm shutdowns of a worker that replaces its processes fail no task",
            {job.state for job in jobs} - {"completed", "pending"}, set())
    c.equal("and each completed task has started once", sum(len(w.ledger("start", key)) for key in keys),
            sum(job.state == "completed" for job in jobs))


class Load(threading.Thread):
    """Sends short tasks of both kinds, and remembers which of them the cluster has acknowledged."""

    def __init__(self, w):
        super().__init__(daemon=True)
        self.w, self.acknowledged, self.stopping, self.numbers = w, [], threading.Event(), itertools.count()

    def send(self, kind, seconds):
        key = f"{kind}-{next(self.numbers)}"
        task = self.w.tasks.late_work if kind == "late" else self.w.tasks.early_work
        if not raised(lambda: task.apply_async((key, seconds), task_id=key, queue="ledger")):
            self.acknowledged.append(key)
        return key

    def run(self):
        rng = random.Random(checks.SEED)
        while not self.stopping.wait(0.05):
            self.send(rng.choice(("early", "late")), rng.choice((0, 0, 0, 0.1, 0.5)))


def fail_nodes(w, fault, count, seconds):
    """Applies a fault to the leader and `count` - 1 other nodes."""
    leader = checks.wait_for(lambda: w.call("GetClusterStatus")["leader_id"], SECONDS)
    nodes = sorted(w.cluster.nodes, key=lambda node: node.id != leader)[:count]
    if fault == "partition":
        cut_off(*(NODE_GROUP + node.id for node in nodes))
    else:
        for node in nodes:
            node.kill() if fault == "kill" else node.freeze()
    time.sleep(seconds)
    cut_off()
    for node in nodes:
        start_node(node) if fault == "kill" else node.thaw()


def fail_worker(w, load, workers, fault):
    """Applies a fault to a worker until its acks_late task has moved.

    Returns the worker, and a pair of its processes and the time at which the fault ended.
    """
    keys = [load.send("late", 600)]
    pid = w.await_start(keys[0])
    worker = next(worker for worker in workers if pid in processes.descendants(worker.pid))
    keys += [load.send("early", 600) for _ in workers]
    for key in keys:
        w.await_start(key)
    pids = processes.descendants(worker.pid)
    if fault == "partition":
        cut_off(worker.group)
    elif fault == "freeze":
        os.killpg(worker.pid, signal.SIGSTOP)
    else:
        worker.kill()  # Its processes must die with it.
    w.await_start(keys[0], times=2)
    time.sleep(1)  # A process that has survived would write to the ledger now.
    cut_off()
    thawed = time.monotonic()
    if fault == "freeze":
        os.killpg(worker.pid, signal.SIGCONT)
    time.sleep(2 * THAW_SECONDS)
    for key in keys:
        w.open(key)
    return worker, (pids, thawed)


def runs_of(w, thaws):
    """Returns the runs of each task in order, as [start, last entry, whether it has ended]."""
    runs, current = collections.defaultdict(list), {}
    for word, key, pid, at in map(str.split, (w.directory / "ledger").read_text().splitlines()):
        if word == "start":
            current[pid, key] = [float(at), float(at), False]
            runs[key].append(current[pid, key])
        run = current[pid, key]
        run[2] |= word == "end"
        if not any(int(pid) in pids and 0 <= float(at) - thawed <= THAW_SECONDS for pids, thawed in thaws):
            run[1] = float(at)
    return runs


def test_ledger(c, w):
    flags = "-c", str(POOL), "-Q", "ledger"
    workers, killed, thaws, load = [start_worker(w, *flags) for _ in range(3)], [], [], Load(w)
    load.start()
    faults = list(itertools.product(("kill", "freeze", "partition"), ("leader", "majority", "worker", "worker")))
    random.Random(checks.SEED).shuffle(faults)
    for fault, target in faults:
        print(f"#       {fault} of the {target}", flush=True)
        if target == "worker":
            worker, thaw = fail_worker(w, load, workers, fault)
            thaws += [thaw] * (fault == "freeze")
            if fault == "kill":
                killed.append(f"w{worker.group}.")
                workers[workers.index(worker)] = start_worker(w, *flags)
        else:
            held = load.send("late", 600)
            w.await_start(held)
            fail_nodes(w, fault, *((1, 6) if target == "leader" else (2, LOST_AFTER + 3)))
            time.sleep(4)
            w.open(held)
    load.stopping.set()
    checks.join(load, SECONDS)
    checks.wait_for(lambda: not any(w.call("GetQueue", name="ledger")["queue"][n] for n in ("pending", "running")),
                    SECONDS, 0.5)
    c.equal("the workers that were not killed are running", [worker.poll() for worker in workers], [None] * 3)
    for worker in workers:
        # Celery can lose a signal that arrives while it forks its pool.
        checks.wait_for(lambda: w.app.control.ping([f"w{worker.group}@test"], SECONDS), SECONDS, 0.1)
        stop(worker)
    judge(c, load.acknowledged, list(w.client.jobs(queue="ledger")), runs_of(w, thaws), tuple(killed))


def judge(c, acknowledged, jobs, runs, killed):
    """`killed` has the prefixes of the ids of the killed workers."""
    keys = [job.raw["spec"]["labels"]["celery.id"] for job in jobs]
    c.check("each acknowledged task has one job", len(set(keys)) == len(keys) and set(acknowledged) <= set(keys))
    early, late = ({key: job for key, job in zip(keys, jobs) if key.startswith(kind)} for kind in ("early", "late"))
    c.equal("no task without acks_late starts twice", [key for key in early if len(runs[key]) > 1], [])
    # The guide has this exception: a worker can die between the record of a start and the start.
    unstarted = [job for key, job in early.items() if not runs[key]]
    c.equal("each of them starts, unless its worker was killed",
            [job for job in unstarted if job.state != "failed" or not job.raw["worker_id"].startswith(killed)], [])
    c.check("which affects at most one for each process", len(unstarted) <= POOL * len(killed), unstarted)
    c.equal("each completed task has run to its end",
            [key for key, job in zip(keys, jobs) if job.state == "completed" and not any(r[2] for r in runs[key])], [])
    c.equal("each acks_late task completes", [job for job in late.values() if job.state != "completed"], [])
    c.equal("and never overlaps itself",
            {key: runs[key] for key in late if any(a[1] >= b[0] for a, b in zip(runs[key], runs[key][1:]))}, {})
    lost = sum(job.state == "failed" for job in early.values())
    repeated = sum(len(runs[key]) > 1 for key in late)
    c.check("the faults have hit tasks of both kinds", lost > 0 and repeated >= 6, (lost, repeated))
    print(f"#       {len(early)} tasks without acks_late: {lost} lost, {len(unstarted)} of them before their start; "
          f"{len(late)} with acks_late: {repeated} repeated; {len(keys) - len(acknowledged)} not acknowledged")


if __name__ == "__main__":
    if checks.HOST_UID != 0:
        checks.skip_script("only root can give processes other group ids")
    if not os.environ.get("CELERY_TEST_NAMESPACE"):
        os.environ["CELERY_TEST_NAMESPACE"] = "1"
        checks.restart_in_namespaces("--net")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    world = new_world()
    checks.run(*checks.bind(world, test_wrong_tls_settings, test_routing_and_beat, test_cut_off_worker,
                            test_stalled_loop, test_stubborn_task, test_cold_shutdown, test_gevent,
                            test_recycled_processes, test_ledger),
               on_failure=world.print_logs)
