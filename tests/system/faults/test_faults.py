#!/usr/bin/env tools/python
"""Goal: each row of the table in docs/operations/faults.md is true, and harmless events move no worker.

Method: each case injects one fault into its own cluster while jobs arrive, and measures when work resumes and when the
views name the cause. It then ends the fault, and expects a healthy cluster. A ledger that the jobs write shows that
each has started once, including one job of each worker that runs throughout. The cases run concurrently.
"""
import base64
import concurrent.futures
import json
import random
import re
import subprocess
import time

from tests.system.faults import concurrent_cases
from tests.system.faults.frame_filter import FrameFilter
from tests.system.faults.ledger import KINDS
from tests.system.faults.world import FAR, GROUP_BASE, LARGE_BYTES, LIMIT_S
from tests.system.lib import checks, node_sdk
from tests.system.lib.cluster import ROOT, cli

CASES, ROWS = [], []
ELSEWHERE = {"Standard error blocks": "tests/system/cluster/test_blocked_log.py",
             "The backup directory hangs": "tests/system/storage/test_hung_backups.py"}
NOOP = {"spec": {"noop": {}}}
QUIET_S = 45  # This is more than twice the time after which a component counts as stalled.


def case(row=None):
    """Registers a case, and the row of the table that it tests."""
    def decorate(function):
        CASES.append(function)
        ROWS.extend([row] if row else [])
        return function
    return decorate


def attach_workers(w, node, kinds=KINDS, **options):
    """Starts workers at `node`, each with a job that runs until the end of the case."""
    w.ledger.start_workers(kinds, node, **options)
    w.ledger.run_each("held")


def expect_stalled_disk(w, node):
    w.expect_alarm("disk_stalled", node.id)
    w.within("the node is quarantined", lambda: w.get(node, "/readyz") == (503, "this node's disk is stalled\n"))
    w.expect_named(1, f"node {node.id}: disk_stalled", f'chronos_member_alarm{{node="{node.id}",name="disk_stalled"}}',
                   "ChronosDiskStalled")
    w.expect_ready([n for n in w.nodes if n is not node])


def expect_dead(w, node, limit_s=10):
    w.expect_alarm("dead", node.id, limit_s)
    w.expect_resumed(20)
    w.expect_named(1, f"node {node.id}: dead", f'chronos_member_alarm{{node="{node.id}",name="dead"}}',
                   "ChronosNodeDown", [n for n in w.nodes if n is not node])


def expect_new_leader(w, old, limit_s):
    w.within("another node leads", lambda: w.status().get("leader_id", 0) not in (0, old.id), limit_s)


# ---- processes and the network ----

@case("A node is killed")
def test_killed_node(_c, w):
    leader, other, _ = w.start()
    w.healthy = other
    attach_workers(w, leader)
    w.begin()
    leader.kill()
    w.ledger.feed()
    expect_new_leader(w, leader, 3)
    expect_dead(w, leader)
    leader.start()
    w.expect_recovery()


@case("A node's process is frozen")
def test_frozen_process(_c, w):
    _, _, node = w.start()
    attach_workers(w, node)
    w.begin()
    node.freeze()
    w.ledger.feed()
    expect_dead(w, node)
    node.thaw()
    w.expect_recovery()


@case("A node is cut off from the other nodes")
def test_isolated_node(c, w):
    _, _, node = w.start()
    attach_workers(w, node)
    w.begin()
    w.drop(node.id)
    w.ledger.feed()
    expect_dead(w, node)
    w.expect_ready([node], 503)
    c.equal("check with all addresses reports the majority's view", {w.cluster.cli("check")[0] for _ in range(5)}, {1})
    c.check("the node's errors blame the network", "cannot reach a quorum" in w.post(node, "SubmitJob", NOOP)[1])
    w.expect_recovery()


def follow_through(c, w, node, fault):
    """Each command starts at a random address, so there are several of each. The worker's node gets the fault."""
    attach_workers(w, node, ["command"])
    w.begin()
    job = w.cluster.must("run", "--", "sh", "-c", "echo one; sleep 25; echo two").strip()
    checks.wait_for(lambda: "one" in w.command("logs", job)[1], 20, 0.2)
    commands = [("job", "wait"), ("job", "watch"), ("logs", "-f")] * 6
    with concurrent.futures.ThreadPoolExecutor(len(commands)) as pool:
        results = [pool.submit(cli, *words, job, address=f"{node.address},{w.healthy.address}", seconds=3 * LIMIT_S,
                               env={"CHRONOS_TOKEN": w.cluster.token or ""}) for words in commands]
        time.sleep(5)
        fault()
    c.equal("every command sees the job's end", {x.result()[0] for x in results}, {0})
    c.equal("the output is complete", {x.result()[1] for x in results[2::3]}, {"one\ntwo\n"})


@case()
def test_streams_at_isolated_node(c, w):
    _, _, node = w.start()
    follow_through(c, w, node, lambda: w.drop(node.id))
    w.expect_recovery()


@case()
def test_streams_at_frozen_node(c, w):
    _, _, node = w.start()
    follow_through(c, w, node, node.freeze)
    node.thaw()
    w.expect_recovery()


@case()
def test_streams_with_tokens(c, w):
    """The node can no longer verify the tokens, which must not look like a revocation."""
    _, _, node = w.start()
    w.enable_authentication()
    follow_through(c, w, node, lambda: w.drop_outbound(node))
    w.expect_recovery()


@case()
def test_stream_with_one_address(c, w):
    _, _, node = w.start()
    attach_workers(w, w.healthy, ["command"])
    w.begin()
    job = w.cluster.must("run", "--", "sleep", "10").strip()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        result = pool.submit(cli, "job", "wait", job, address=node.address, seconds=3 * LIMIT_S)
        time.sleep(5)
        w.drop(node.id)
        time.sleep(LIMIT_S)
        w.expect_recovery()
    code, _, errors = result.result()
    c.check("the command warns, and sees the job's end later", code == 0 and "is not ready" in errors, errors)


@case()
def test_mute_follower(c, w):
    """The node hears the leader, but cannot open a connection to it."""
    _, _, node = w.start()
    attach_workers(w, node, ["command"])
    w.begin()
    w.drop_outbound(node)
    w.expect_alarm("dead", node.id)
    addresses = f"{node.address},{w.healthy.address}"
    c.equal("check reports the majority's view", {cli("check", address=addresses)[0] for _ in range(8)}, {1})
    output = w.command("status", node=node)[1]
    c.check("status at the node does not say OK", "cannot reach the leader" in output, output)
    job = w.cluster.must("run", "--", "true").strip()
    w.cluster.must("job", "wait", job)
    commands = [("job", "wait"), ("job", "get"), ("logs", "-f")] * 5
    with concurrent.futures.ThreadPoolExecutor(len(commands)) as pool:
        results = list(pool.map(lambda words: cli(*words, job, "--timeout", "3s", address=addresses), commands))
    c.equal("the errors of commands with a short timeout", {x[2] for x in results if x[0] != 0}, set())
    w.expect_recovery()


@case()
def test_deaf_leader(_c, w):
    """The new leader keeps receiving messages from the old one, but never a response."""
    leader, w.healthy, _ = w.start()
    attach_workers(w, leader, ["command"])
    w.begin()
    w.close_peer_port(leader)
    w.ledger.feed()
    expect_dead(w, leader, limit_s=LIMIT_S)
    w.expect_recovery()


@case("Large packets do not reach a node")
def test_large_packets_to_node(c, w):
    _, _, node = w.start()
    attach_workers(w, node)
    w.begin()
    w.drop(node.id, only_large=True)
    w.ledger.feed()
    expect_dead(w, node)
    seen = []
    while time.time() < w.fault_at + QUIET_S:
        seen.append(w.alarms())
        time.sleep(0.2)
    c.equal("although the node keeps reconnecting, the alarm stays", [x for x in seen if ("dead", "3") not in x], [])
    w.expect_recovery()


@case()
def test_large_messages_to_node(c, w):
    """The node keeps responding to small messages, but receives no entry."""
    leader, _, node = w.start()
    proxy = FrameFilter(w, node)
    node.kill()
    node.start()
    w.cluster.await_ready()
    attach_workers(w, leader, ["command"])
    w.begin()
    proxy.drops_large, w.ledger.padding = True, "x" * LARGE_BYTES
    w.ledger.feed()
    w.expect_alarm("replication_stalled", node.id)
    w.expect_named(1, "node 3: replication_stalled", 'chronos_member_alarm{node="3",name="replication_stalled"}',
                   "ChronosReplicationStalled")
    proxy.drops_large = False
    w.expect_recovery()


@case("Large packets do not reach a worker")
def test_large_packets_to_worker(c, w):
    """The near workers are drained at first. Otherwise, a far worker may get no further job, and so fail only once."""
    def workers():
        return {x["id"] for x in w.status()["workers"] if not x["id"].startswith("celery-control")}

    leader, follower, _ = w.start()
    attach_workers(w, follower, name="far", group=GROUP_BASE + FAR)
    far = workers()
    w.ledger.start_workers(KINDS, leader, "near")
    near = checks.wait_for(lambda: len(ids := workers() - far) == len(far) and ids, 30, 0.2)
    for name in near:
        w.cluster.must("worker", "drain", name)
    w.begin()
    w.drop(FAR, only_large=True)
    w.ledger.feed()
    w.within("an alarm names each worker", lambda: {("worker_stalled", name) for name in far} <= w.alarms())
    c.equal("the state of the workers", {w.worker(name)["state"] for name in far}, {"held_off"})
    for name in near:
        w.cluster.must("worker", "undrain", name)
    w.expect_named(1, "worker .* fail to arrive", 'chronos_worker_alarm{worker="far-command",name="worker_stalled"}',
                   "ChronosWorkerStalled")
    w.expect_resumed(45, at_least_s=3)
    w.expect_recovery(75)


@case()
def test_large_result_of_polling_worker(c, w):
    """The worker's polls are small enough to pass, but its report is not."""
    leader, _, _ = w.start()
    w.ledger.start_workers(["typescript"], leader, "far", group=GROUP_BASE + FAR)
    w.ledger.run_each()
    far, = (x["id"] for x in w.status()["workers"])
    w.begin()
    w.drop(FAR, only_large=True)
    job = w.cluster.must("run", "--task", "typescript:large").strip()
    w.expect_alarm("worker_lost", far)
    w.expect_recovery()
    c.equal("the result arrives after the fault", w.command("job", "wait", job)[0], 0)


# ---- disks that hang ----

@case("A follower's disk hangs")
def test_hung_follower(c, w):
    _, _, node = w.start(freezable=[3])
    attach_workers(w, node)
    w.begin()
    w.freeze(node.id)
    w.ledger.feed()
    expect_stalled_disk(w, node)
    w.expect_resumed(at_least_s=3)
    code, body = w.post(node, "SubmitJob", NOOP)
    c.check("the node rejects a write", code == 503 and "not submitted: this node's disk is stalled" in body, body)
    c.equal("it serves a stale read", w.post(node, "ListQueues", {"consistency": "CONSISTENCY_STALE"})[0], 200)
    c.check("its metrics show the wait", w.metric(node, "chronos_disk_wait_seconds") >= 20)
    code, output = w.command("check", node=node)
    c.check("check at that node also warns", code == 1 and "node 3: disk_stalled" in output, output)
    w.expect_recovery()


@case()
def test_views_of_hung_follower(c, w):
    """The output of a job passes through the stalled node, whose own state is old."""
    _, _, node = w.start(freezable=[3])
    attach_workers(w, node, ["command"])
    w.cluster.must("schedule", "create", "tick", "--every", "3s", "--overlap", "allow", "--", "true")
    w.begin()
    job = w.cluster.must("run", "--", "sh", "-c", "echo one; sleep 30; echo two").strip()
    checks.wait_for(lambda: "one" in w.command("logs", job)[1], 20, 0.2)
    w.freeze(node.id)
    c.equal("the other nodes commit", w.post(w.healthy, "SubmitJob", NOOP)[0], 200)
    c.equal("logs follows the job to its end",
            cli("logs", "-f", job, address=w.healthy.address, seconds=2 * LIMIT_S)[:2], (0, "one\ntwo\n"))
    output = w.command("status", node=node)[1]
    c.check("the stalled node blames no schedule", "disk_stalled" in output and "Failing" not in output, output)
    w.expect_recovery()


@case("The leader's disk hangs")
def test_hung_leader(_c, w):
    leader, other, _ = w.start(freezable=[1])
    w.healthy = other
    attach_workers(w, leader)
    w.begin()
    w.freeze(leader.id)
    w.ledger.feed()
    expect_new_leader(w, leader, 3)
    expect_stalled_disk(w, leader)
    w.expect_resumed(at_least_s=3)
    w.expect_recovery()


@case("The disks of a majority hang")
def test_hung_majority(c, w):
    leader, follower, _ = w.start(freezable=[2, 3])
    w.enable_authentication()
    attach_workers(w, follower, ["command", "python"])
    w.begin()
    w.freeze(2, 3)
    w.ledger.feed()
    w.expect_alarm("commit_stalled")
    for number in 2, 3:
        w.expect_alarm("disk_stalled", number)
    w.expect_named(2, "node 2 has a stalled disk, node 3 has a stalled disk", 'chronos_alarm{name="commit_stalled"}',
                   "ChronosCommitsStalled")
    body = w.post(leader, "SubmitJob", NOOP)[1]
    c.check("a write times out, and names a disk",
            re.search("outcome unknown: .* disk of node [23] is slow", body), body)
    w.expect_ready(w.nodes)
    w.expect_recovery()
    w.expect_no_quarantine()


@case()
def test_hung_shared_storage(_c, w):
    """When all disks recover together, each node finds that the others commit, but must not leave its work to them."""
    leader, _, _ = w.start(freezable=[1, 2, 3])
    attach_workers(w, leader, ["command"])
    w.begin()
    w.freeze(3, 2, 1)
    w.ledger.feed()
    w.expect_alarm("commit_stalled")
    for node in w.nodes:
        w.expect_alarm("disk_stalled", node.id)
    w.expect_named(2, "node 1 has a stalled disk", 'chronos_alarm{name="disk_stalled"}', "ChronosDiskStalled")
    w.expect_recovery()
    w.expect_no_quarantine()


@case("A disk hangs while another node is down")
def test_hung_without_leader(c, w):
    leader, w.healthy, node = w.start(freezable=[3])
    w.enable_authentication()
    attach_workers(w, w.healthy, ["command"])
    w.begin()
    w.freeze(node.id)
    leader.kill()
    w.ledger.feed()
    w.expect_alarm("disk_stalled", node.id)
    w.expect_named(2, "no leader: node 3 has a stalled disk|node 3: disk_stalled", 'chronos_alarm{name="disk_stalled"}',
                   "ChronosDiskStalled")
    for asked in w.healthy, node:
        body = w.post(asked, "SubmitJob", NOOP)[1]
        c.check(f"an error of node {asked.id} names the disk", "disk of node 3" in body and "reach" not in body, body)
    w.expect_no_quarantine()
    leader.start()
    w.expect_recovery()


@case("The disk of a single node hangs")
def test_hung_single_node(c, w):
    node, = w.start(1, freezable=[1], embedded=True)
    w.ledger.kinds = ["command"]
    w.ledger.run_each("held")
    w.begin()
    w.freeze(node.id)
    w.ledger.feed()
    w.expect_alarm("disk_stalled", node.id)
    w.expect_alarm("commit_stalled")
    w.expect_named(2, "node 1 has a stalled disk", 'chronos_alarm{name="disk_stalled"}', "ChronosCommitsStalled")
    problems = json.loads(w.command("check", "-o", "json")[1])["problems"]
    c.check("the JSON output starts with the cause", "commit_stalled" in problems[0]["text"], problems)
    w.expect_ready([node])
    w.expect_recovery()
    w.expect_no_quarantine()


@case("A worker's directory hangs")
def test_hung_worker_directory(c, w):
    leader, _, _ = w.start()
    attach_workers(w, leader, ["command"], name="hung", data_dir=w.new_disk("worker").path / "data")
    w.begin()
    w.freeze("worker")
    w.ledger.submit("command")
    w.ledger.start_workers(["command"], leader)
    w.expect_alarm("worker_lost", "hung-command")
    w.expect_named(1, "worker hung-command", 'chronos_worker_alarm{worker="hung-command",name="worker_lost"}',
                   "ChronosWorkerAway")
    expect_avoided(c, w, "hung-command")
    w.expect_recovery()


def submit_endless(w, name, *options, prints=True):
    """Submits a job whose attempts keep appending their number to a file, and returns that file."""
    path = w.directory / name
    path.touch()
    w.cluster.must("run", "--lost-after", "15s", *options, "--shell",
                   f"while echo $CHRONOS_ATTEMPT >>{path}; do {'echo tick; ' * prints}sleep 0.5; done")
    return path


def expect_no_overlap(c, path):
    checks.wait_for(lambda: path.read_text().count("2") >= 4, 2 * LIMIT_S, 0.5)
    c.check(f"the first attempt of the {path.name} job ended before the second", "2\n1" not in path.read_text())


@case()
def test_keepers_with_hung_directory(c, w):
    """One keeper blocks when it stores output, and another when it creates a socket for the next worker."""
    leader, _, _ = w.start()
    worker, = w.ledger.start_workers(["command"], leader, "hung", w.new_disk("worker").path / "data")
    w.begin()
    printing, silent = submit_endless(w, "printing"), submit_endless(w, "silent", prints=False)
    limited = submit_endless(w, "limited", "--timeout", "8s", "--max-attempts", "1")
    checks.wait_for(lambda: all(path.read_text() for path in (printing, silent, limited)), 20, 0.2)
    time.sleep(1)
    w.freeze("worker")
    worker.kill()
    w.ledger.start_workers(["command"], leader)
    expect_no_overlap(c, printing)
    expect_no_overlap(c, silent)
    before = limited.read_text()
    time.sleep(2)
    c.equal("the time limit has stopped its job", len(limited.read_text()), len(before))


@case()
def test_start_behind_hung_directory(c, w):
    """The disk recovers after the job that was about to start has moved to another worker."""
    leader, _, _ = w.start()
    attach_workers(w, leader, ["command"], name="hung", data_dir=w.new_disk("worker").path / "data")
    w.begin()
    w.freeze("worker")
    late = submit_endless(w, "late")
    w.ledger.start_workers(["command"], leader)
    checks.wait_for(late.read_text, 2 * LIMIT_S, 0.5)
    w.expect_recovery()
    c.equal("the attempts that have started", set(late.read_text().split()), {"2"})


@case()
def test_hung_log_of_application_workers(c, w):
    """The workers block when they log that they have lost contact. A handler that survives records its end."""
    def keys(event):
        return sorted(x.key for x in w.ledger.entries() if x.event == event)

    def submit_held(key, *options):
        w.cluster.must("run", "--task", "python:work", "--input", json.dumps({"key": key, "padding": ""}), *options)

    kinds, repeated = ["python", "celery"], ["held-celery", "held-python"]
    leader, _, _ = w.start()
    disk = w.new_disk("logs")
    for kind in kinds:
        (w.directory / f"far-{kind}.log").symlink_to(disk.path / kind)
    w.ledger.broker_options = "&lost_after=15"
    w.ledger.start_workers(kinds, leader, "far", group=GROUP_BASE + FAR)
    w.ledger.run_each()
    w.begin()
    w.ledger.send_to_celery("held-celery")
    submit_held("held-python", "--lost-after", "15s")
    submit_held("held-limited", "--timeout", "12s", "--kill-grace", "1s", "--max-attempts", "1")
    checks.wait_for(lambda: {*repeated, "held-limited"} <= set(keys("start")), 20, 0.2)
    w.freeze("logs")
    w.drop(FAR)
    w.ledger.start_workers(kinds, leader)
    checks.wait_for(lambda: all(keys("start").count(key) == 2 for key in repeated), 2 * LIMIT_S, 0.5)
    w.ledger.path.with_suffix(".release").touch()
    checks.wait_for(lambda: set(repeated) <= set(keys("end")), 20, 0.2)
    time.sleep(2)
    c.equal("the handlers that have reached their end", [key for key in keys("end") if "held" in key], repeated)
    w.end_faults()
    for kind in kinds:
        c.check(f"the {kind} worker's line is written later",
                checks.poll_for(lambda k=kind: "cannot reach the cluster" in (disk.path / k).read_text(), 10))


def expect_avoided(c, w, worker):
    """Checks that new jobs run elsewhere, and that the worker does not come back while the fault lasts."""
    held = w.worker(worker)["running"]
    for _ in range(15):
        w.ledger.run_each(seconds=5)
        time.sleep(1)
    c.equal(f"the new jobs of {worker}", max(w.worker(worker)["running"] - held, 0), 0)


@case("An embedded worker's disk hangs")
def test_hung_embedded_worker(c, w):
    _, _, node = w.start(freezable=[3], embedded=True)
    w.ledger.kinds = ["command"]
    w.begin()
    w.freeze(node.id)
    w.ledger.feed()
    expect_stalled_disk(w, node)
    w.within("the worker gets no jobs", lambda: w.worker("node3")["state"] != "live")
    expect_avoided(c, w, "node3")
    w.expect_recovery()


# ---- slow disks ----

@case("One disk is much slower than the others")
def test_slow_follower(c, w):
    _, _, node = w.start()
    attach_workers(w, node, ["command", "python"])
    w.begin()
    w.slow_down([node], 3000)
    w.ledger.feed()
    expect_stalled_disk(w, node)
    c.check("the log reports the slow disk", "disk is slow" in node.log())
    w.within("the command worker has moved", lambda: w.worker("w-command")["node_id"] != node.id)
    w.nodes[1].kill()
    w.within("the other node is dead", lambda: ("dead", "2") in w.alarms(), 2 * LIMIT_S)
    time.sleep(LIMIT_S / 2)
    c.check("the disk still counts as stalled", "disk has recovered" not in node.log())
    w.nodes[1].start()
    w.expect_recovery()


@case()
def test_repeated_stalls(_c, w):
    """No single write reaches the limit, and the writes between the stalls are quick."""
    _, _, node = w.start(freezable=[3])
    attach_workers(w, node, ["command"])
    w.begin()
    w.ledger.feed()
    is_named = False
    while not is_named and time.time() < w.fault_at + 2 * LIMIT_S:
        w.disks[3].thaw()
        time.sleep(0.3)
        w.disks[3].freeze()
        is_named = checks.poll_for(lambda: ("disk_stalled", "3") in w.alarms(), 8, 0.25)
    expect_stalled_disk(w, node)
    w.within("the command worker has moved", lambda: w.worker("w-command")["node_id"] != node.id)
    w.expect_recovery()


def run_slowly(c, w, ms, while_slow):
    """Checks that the leader stays and that ticks are recorded while all syncs take `ms`."""
    w.cluster.must("schedule", "create", "tick", "--every", "10s", "--overlap", "allow", "--", "true")
    w.begin()
    term = w.status()["term"]
    w.slow_down(w.nodes, ms)
    while_slow()
    time.sleep(max(w.fault_at + 60 - time.time(), 0))
    c.equal("the term", w.status()["term"], term)
    body = w.post(w.healthy, "ListJobs", {"schedule": "tick", "consistency": "CONSISTENCY_STALE"})[1]
    jobs = json.loads(body)["jobs"]
    c.check("at least 4 of 6 ticks have created their runs so far",
            sum(job["created_at_ms"] / 1000 > w.fault_at for job in jobs) >= 4, len(jobs))
    for node in w.nodes:
        seconds = w.metric(node, "chronos_disk_write_seconds")
        c.check(f"the log and the metrics of node {node.id} show the slow disk",
                "disk is slow" in node.log() and seconds >= ms / 1000, seconds)
    c.check("no disk counts as stalled", "disk is stalled" not in w.logs())
    w.expect_ready(w.nodes)


@case("All syncs take 1 second")
def test_all_slow(c, w):
    def register_and_work():
        w.ledger.start_workers(KINDS, follower)
        w.ledger.feed()
        w.expect_resumed(45)

    _, follower, _ = w.start()
    run_slowly(c, w, 1000, register_and_work)
    c.equal("a write succeeds", w.post(follower, "SubmitJob", NOOP)[0], 200)
    code, output = w.command("check")
    c.check("check exits with 0", code == 0, output)
    w.expect_recovery()


@case("All syncs take 3 seconds")
def test_all_very_slow(c, w):
    _, follower, _ = w.start()
    attach_workers(w, follower, ["command"])
    run_slowly(c, w, 3000, w.ledger.feed)
    w.expect_recovery()


# ---- events that are not faults ----

def expect_undisturbed(c, w, event):
    """Checks that no stall is reported, and that no worker registers again, during event() and afterwards."""
    w.begin()
    before = {node: len(node.log()) for node in w.nodes}
    event()
    time.sleep(max(w.fault_at + QUIET_S - time.time(), 0))
    w.ledger.run_each(seconds=3)
    logs = "".join(node.log()[before.get(node, 0):] for node in w.nodes)
    c.equal("reports of stalls and new registrations",
            re.findall(".*(?:is stalled|not storing|not committing|keep failing|worker connected).*", logs), [])
    c.equal("the alarms", w.alarms(), set())
    w.ledger.settle()


@case("One sync takes 2 seconds")
def test_one_slow_sync(c, w):
    def pause():
        for node in reversed(w.nodes[:2]):
            w.slow_down([node], 2000)
            w.ledger.submit("command")
            time.sleep(1)
            w.slow_down([node], 0)
            checks.wait_for(lambda n=node: "disk is slow" in n.log(), 5)
            time.sleep(3)

    _, follower, _ = w.start()
    attach_workers(w, follower, ["command", "python"])
    expect_undisturbed(c, w, pause)


@case()
def test_idle(c, w):
    _, follower, _ = w.start()
    w.ledger.start_workers(["command", "python"], follower)
    w.ledger.run_each()
    expect_undisturbed(c, w, lambda: None)


@case()
def test_large_snapshot(c, w):
    """A new node needs over 30 seconds to receive 40 MB of state, while the log keeps growing."""
    def join():
        w.ledger.feed()
        node.start()
        checks.wait_for(lambda: "snapshot installed" in node.log(), 120, 0.5)
        c.check("the transfer has outlasted the time of a stall", time.time() - w.fault_at > 25)

    leader, _, _ = w.start(room=1, flags=["--cluster.raft.snapshot_interval", "1s", "--cluster.raft.snapshot_threshold",
                                          "16", "--cluster.raft.log_bytes_kept", "1MiB"])
    attach_workers(w, leader, ["command", "python"])
    rng = random.Random(checks.SEED)
    for _ in range(220):
        task = {"name": "ballast", "input": base64.b64encode(rng.randbytes(180_000)).decode()}
        checks.wait_for(lambda t=task: w.post(leader, "SubmitJob", {"spec": {"task": t}})[0] == 200, 10)
    w.cluster.must("job", "cancel", "--task", "ballast")
    checks.wait_for(lambda: w.status()["log_first_index"] > 100, 30, 0.2)
    node = w.cluster.new_node(4)
    for line in ("qdisc add dev lo root handle 1: htb", "class add dev lo parent 1: classid 1:1 htb rate 12mbit",
                 f"filter add dev lo parent 1: u32 match ip dport {node.peer_port} 0xffff flowid 1:1"):
        subprocess.run(["tc", *line.split()], check=True)
    expect_undisturbed(c, w, join)


def test_table(c):
    page = (ROOT / "docs/operations/faults.md").read_text(encoding="utf-8")
    c.equal("each row of the table has one test", sorted(re.findall(r"^\| \*\*(.*?)\*\* \|", page, re.M)),
            sorted([*ROWS, *ELSEWHERE]))
    for row, file in ELSEWHERE.items():
        c.check(f"the test of {row!r} exists", (ROOT / file).exists())


if __name__ == "__main__":
    concurrent_cases.main(CASES, [test_table], node_sdk.build)
