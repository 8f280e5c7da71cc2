#!/usr/bin/env tools/python
"""Disks that fill up.

Goal: one node with a full disk fails nobody's submit: it does not lead, and passes jobs on; when all
are nearly full new jobs are refused with RESOURCE_EXHAUSTED and with words. Reads, cancels and what
runs go on all the same; it heals by itself within 10 s of there being room, without anybody touching
its files; no acknowledged job is lost, even when the disk had not one byte left. Method: each node's directory is a tmpfs of its own; a stranger's file
fills that of the leader, of a follower or of all nodes, to below the reserve or to the last byte,
while jobs come in and, in one of two worlds, a snapshot is made every second. A node that ends with
exit code 1 is started again a second later, as a service manager does.
"""
import os
import pathlib
import random
import subprocess
import threading
import time

from tests.system.lib import mounts

mounts.own_namespace()

import grpc  # noqa: E402

from tests.system.lib import checks, processes, rpc  # noqa: E402
from tests.system.lib.cluster import Cluster  # noqa: E402
from tests.system.lib.fixture import Fixture  # noqa: E402

DISK_MIB = 64
RESERVE_MIB = 8
HEALED_S = 10
STAYS_FULL_S = 20  # RocksDB retries a failed flush every 5 s
COMMON = ["--wal.segment_bytes", "1MiB", "--storage.reserve_bytes", f"{RESERVE_MIB}MiB",
          "--cluster.raft.log_bytes_kept", "1MiB"]
APPENDING = ["--cluster.raft.snapshot_interval", "1h", "--cluster.raft.log_bytes_max", "24MiB"]
SNAPSHOTS = ["--cluster.raft.snapshot_interval", "1s", "--cluster.raft.snapshot_threshold", "50",
             "--cluster.raft.log_bytes_max", "4MiB"]
SEED = checks.SEED


class SmallDisks(Fixture):
    """A cluster on small disks, a load, and a service manager."""

    def __init__(self, flags):
        super().__init__(3, flags=COMMON + flags, start=False)
        for n in self.cluster.nodes:
            mounts.tmpfs(n.data_dir, DISK_MIB)
        self.cluster.start()
        self.acknowledged = []
        self.refused = {n.id: "" for n in self.cluster.nodes}
        self.alarmed = {n.id: "" for n in self.cluster.nodes}
        self.unclear = 0
        self.restarts = 0
        self.exit_codes = set()
        self.quiet = threading.Event()  # no load, so that a node without room can stay up
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=t) for t in (self._load, self._tend, self._watch)]
        for t in self._threads:
            t.start()

    def _load(self):
        clients = {n.id: rpc.Client(n.address) for n in self.cluster.nodes}
        while not self._stop.is_set():
            if self.quiet.is_set():
                self._stop.wait(0.02)
                continue
            for n in self.cluster.nodes:
                spec = rpc.noop(name="load", env={"PAYLOAD": "x" * 20000})
                try:
                    self.acknowledged.append(clients[n.id].submit(spec, timeout=3).job_id)
                except grpc.RpcError as e:
                    if e.code() == grpc.StatusCode.RESOURCE_EXHAUSTED:
                        self.refused[n.id] = e.details()
                    else:
                        self.unclear += 1
                self._stop.wait(0.02)
        for c in clients.values():
            c.close()

    def _watch(self):
        """A node that gives back log when it is short of room may have enough a second later."""
        clients = {n.id: rpc.Client(n.address) for n in self.cluster.nodes}
        while not self._stop.wait(0.1):
            for i, client in clients.items():
                try:
                    for a in client.status(local=True, timeout=1).alarms:
                        if a.startswith(f"node {i}: disk_full") and "MiB free" in a:
                            self.alarmed[i] = a
                except grpc.RpcError:
                    pass
        for client in clients.values():
            client.close()

    def _tend(self):
        while not self._stop.wait(1):
            for n in self.cluster.nodes:
                if not n.running():
                    self.exit_codes.add(n.process.returncode)
                    self.restarts += 1
                    n.start()

    def end(self):
        self._stop.set()
        for t in self._threads:
            t.join()


def patient(call, seconds=10):
    """The answer of a call that may meet an election or a restart."""
    last = None
    until = time.monotonic() + seconds * checks.patience()
    while time.monotonic() < until:
        try:
            return call()
        except grpc.RpcError as e:
            last = e
        time.sleep(0.05)
    return f"{last.code().name}: {last.details()}" if last else None


def takes_jobs(node):
    try:
        return node.client.submit(rpc.noop(name="probe"), timeout=2).job_id
    except (grpc.RpcError, ValueError):
        node.forget_client()
        return ""


def alarms(cluster):
    leader = cluster.leader()
    status = leader.status(local=False) if leader else None
    return list(status.alarms) if status else []


def check_refusal(c, w, case, victims, leave_bytes):
    def refused():
        for n in victims:  # a node short of room gives back log: the stranger takes that, too
            if not w.refused[n.id]:
                mounts.fill(n.data_dir, leave_bytes)
        return all(w.refused[n.id] for n in victims)

    words = checks.poll_for(refused, 5)
    c.check(f"{case}: new jobs are refused within 5 s", words, w.refused)
    text = w.refused[victims[0].id]
    c.check(f"{case}: with words", "not submitted" in text and "disk" in text, text)
    check_alarms(c, w, case, victims)


def check_passes_on(c, w, case, victim, leave_bytes):
    """The cluster has room: jobs are taken, whichever node is asked."""
    cluster = w.cluster

    def alarmed():
        if not w.alarmed[victim.id]:  # what it gave back
            mounts.fill(victim.data_dir, leave_bytes)
        return w.alarmed[victim.id]

    c.check(f"{case}: an alarm within 10 s", checks.poll_for(alarmed, 10, 0.2), alarms(cluster))
    c.check(f"{case}: another one leads", checks.poll_for(
        lambda: cluster.leader() not in (None, victim), 10))
    c.check(f"{case}: jobs are taken through it", checks.poll_for(lambda: takes_jobs(victim), 10),
            w.refused)
    ends = [cluster.cli("job", "submit", "--name", "cli", "--", "true") for _ in range(12)]
    c.check(f"{case}: 12 of 12 submits at the command line", all(e[0] == 0 for e in ends),
            [e for e in ends if e[0] != 0])


def check_alarms(c, w, case, victims):
    for n in victims:
        seen = checks.poll_for(lambda n=n: w.alarmed[n.id], 5)
        c.check(f"{case}: node {n.id}'s alarm is in the status", seen, alarms(w.cluster))


def check_service(c, w, case, victim, running, gate):
    """What does not need new room goes on, also through the node without any."""
    ended = [j for j in w.acknowledged[:1]]
    got = patient(lambda: victim.client.get(ended[0]))
    c.check(f"{case}: a linearizable read", getattr(got, "id", None) == ended[0], got)
    got = patient(lambda: victim.client.cancel(running[0]))
    c.check(f"{case}: a cancel is taken", getattr(got, "id", None) == running[0], got)
    c.check(f"{case}: and ends the job", checks.poll_for(
        lambda: getattr(patient(lambda: victim.client.get(running[0])), "state", 0) ==
        rpc.CANCELLED, 10))
    pathlib.Path(gate).touch()
    for job in running[1:]:
        c.check(f"{case}: a running job completes", checks.poll_for(
            lambda job=job: getattr(patient(lambda: victim.client.get(job)), "state", 0) ==
            rpc.COMPLETED, 15), patient(lambda job=job: victim.client.get(job)))


def one_case(c, w, mode, who, leave_mib):
    cluster = w.cluster
    case = f"{mode}, {who}, {leave_mib} MiB left"
    gate = f"{cluster.directory}/gate-{mode}-{who}-{leave_mib}"
    leader = cluster.leader()
    victims = {"leader": [leader], "all": cluster.nodes,
               "follower": [n for n in cluster.nodes if n is not leader][:1]}[who]
    wait = rpc.shell(f"while ! [ -e {gate} ]; do sleep 0.05; done", name="waits")
    # The case before may have left a node that does not take writes yet.
    running = [patient(lambda: leader.client.submit(wait)).job_id for _ in range(4)]
    c.require(f"{case}: the jobs run", checks.poll_for(
        lambda: all(leader.client.get(j).state == rpc.RUNNING for j in running), 10))
    for n in cluster.nodes:
        w.refused[n.id] = w.alarmed[n.id] = ""
    # One node does not hold the others up, and their jobs would use up its last bytes.
    if who != "all":
        w.quiet.set()
    for n in victims:
        mounts.fill(n.data_dir, leave_mib << 20)
    if who == "all":
        check_refusal(c, w, case, victims, leave_mib << 20)
    else:
        check_passes_on(c, w, case, victims[0], leave_mib << 20)
    check_service(c, w, case, victims[0], running, gate)
    for n in victims:
        os.unlink(f"{n.data_dir}/stranger")
    w.quiet.clear()
    begun = time.monotonic()
    for n in victims:
        c.check(f"{case}: node {n.id} takes jobs again within {HEALED_S} s",
                checks.poll_for(lambda n=n: takes_jobs(n), HEALED_S), n.log()[-600:])
    c.check(f"{case}: and has no alarm", checks.poll_for(
        lambda: not alarms(cluster), 10), alarms(cluster))
    print(f"#       {case}: healed in {time.monotonic() - begun:.1f} s, "
          f"{len(w.acknowledged)} acknowledged, {w.restarts} restarts so far")


def run_world(c, mode, flags):
    w = SmallDisks(flags)
    cluster = w.cluster
    try:
        c.require(f"{mode}: under load", checks.poll_for(lambda: len(w.acknowledged) > 50, 10))
        cases = [(who, left) for who in ("leader", "follower", "all") for left in (3, 0)]
        random.Random(SEED).shuffle(cases)
        for who, left in cases:
            one_case(c, w, mode, who, left)
    finally:
        w.end()
    c.check(f"{mode}: a node that stopped said why with exit code 1", w.exit_codes <= {1},
            w.exit_codes)
    c.check(f"{mode}: all nodes run", checks.poll_for(
        lambda: len(cluster.live()) == 3 and cluster.wait_ready(1), 15))
    same, text = cluster.digests_equal(20)
    c.check(f"{mode}: equal digests", same, text)
    # The store of a node that had no byte left takes writes again some seconds later.
    begun = time.monotonic()
    have = patient(lambda: cluster.leader().client.list(consistency=1, timeout=30), HEALED_S)
    c.require(f"{mode}: jobs are listed within {HEALED_S} s", isinstance(have, list), have)
    print(f"#       {mode}: listed after {time.monotonic() - begun:.1f} s")
    lost = set(w.acknowledged) - {j.id for j in have}
    c.check(f"{mode}: all {len(w.acknowledged)} acknowledged jobs are there", not lost, len(lost))
    cluster.stop()


def test_while_appending(c):
    print(f"#       seed {SEED}")
    run_world(c, "append", APPENDING)


def test_while_snapshots_are_made(c):
    run_world(c, "snapshots", SNAPSHOTS)


def test_no_room_for_a_snapshot(c):
    """A follower that needs the whole state, and whose disk does not have the room for it."""
    cluster = Cluster(3, flags=COMMON + SNAPSHOTS, start=False, workers=False)
    for n in cluster.nodes:
        mounts.tmpfs(n.data_dir, DISK_MIB)
    cluster.start()
    leader = cluster.leader()
    behind = next(n for n in cluster.nodes if n is not leader)
    behind.kill()
    ids = set()
    for i in range(600):
        ids.add(leader.client.submit(rpc.noop(name=f"j{i}",
                                              env={"P": random.Random(SEED + i).randbytes(
                                                  8000).hex()})).job_id)
    last = behind.log().count("\n")
    c.require("the log no longer reaches back", checks.poll_for(
        lambda: leader.status().log_first_index > 200, 15), leader.status().log_first_index)
    mounts.fill(behind.data_dir, 5 << 20)
    behind.start()
    c.check("it says that the state has no room", checks.poll_for(
        lambda: "space" in "\n".join(behind.log().splitlines()[last:]), 20), behind.log()[-800:])
    c.check("the others go on", leader.client.submit(rpc.noop(name="x")).job_id)
    os.unlink(f"{behind.data_dir}/stranger")
    # What a service manager does, if it had to stop.
    begun = time.monotonic()
    if not behind.running():
        c.equal("it stopped with", behind.process.returncode, 1)
        behind.start()
    same, text = cluster.digests_equal(HEALED_S)
    c.check(f"with room it has the state {time.monotonic() - begun:.1f} s later, below "
            f"{HEALED_S} s", same, text + behind.log()[-800:])
    c.check("every job is there",
            ids <= {j.id for j in behind.client.list(consistency=1, timeout=30)})
    cluster.stop()


def test_no_room_for_the_log(c):
    """The others go on for so long that a full follower cannot even write the log any more."""
    w = SmallDisks(SNAPSHOTS)
    cluster = w.cluster
    try:
        leader = cluster.leader()
        full = next(n for n in cluster.nodes if n is not leader)
        mounts.fill(full.data_dir, 0)
        c.require("the full node stops", checks.poll_for(lambda: w.restarts, 30))
        c.check("and names the segment that has no room",
                "no space for a log segment" in full.log(), full.log()[-600:])
        before = len(w.acknowledged)
        c.check("the others take jobs", checks.poll_for(lambda: len(w.acknowledged) > before + 50,
                                                        10), w.refused)
        os.unlink(f"{full.data_dir}/stranger")
        begun = time.monotonic()
        back = checks.poll_for(lambda: takes_jobs(full), HEALED_S)
        c.check(f"with room it is back in {time.monotonic() - begun:.1f} s", back,
                full.log()[-600:])
    finally:
        w.end()
    c.equal("it ended each time with", w.exit_codes, {1})
    same, text = cluster.digests_equal(HEALED_S)
    c.check("equal digests", same, text)
    have = {j.id for j in full.client.list(consistency=1, timeout=30)}
    c.check(f"all {len(w.acknowledged)} acknowledged jobs are there",
            set(w.acknowledged) <= have, len(set(w.acknowledged) - have))
    cluster.stop()


def test_disk_stays_full(c):
    """The data directory, the worker's journal and the node's log file share a disk that stays
    full. Nothing restarts the node or its worker: both must survive and recover."""
    cluster = Cluster(1, flags=COMMON + SNAPSHOTS, start=False)
    node = cluster.nodes[0]
    disk, gate = f"{cluster.directory}/disk", f"{cluster.directory}/gate"
    mounts.tmpfs(disk, DISK_MIB)
    node.data_dir, node.log_path = f"{disk}/node", f"{disk}/node.log"
    cluster.start()
    job = node.client.submit(rpc.shell(f"until [ -e {gate} ]; do sleep 0.05; done; echo done"))
    c.require("the job runs", checks.poll_for(
        lambda: node.client.get(job.job_id).state == rpc.RUNNING, 10))
    worker = node.worker_pid
    mounts.fill(disk, 0)
    pathlib.Path(gate).touch()
    until = time.monotonic() + STAYS_FULL_S
    while node.running() and time.monotonic() < until:
        mounts.fill(disk, 0)  # also takes the space that the node releases
        time.sleep(0.05)
    c.require(f"the node survives {STAYS_FULL_S} s", node.running(), node.process.returncode)
    c.check("the job has finished", node.client.get(job.job_id).state in rpc.TERMINAL)
    os.unlink(f"{disk}/stranger")
    probe = checks.poll_for(lambda: takes_jobs(node), HEALED_S)
    c.require("the node accepts jobs again", probe)
    c.check("the worker runs them", checks.poll_for(
        lambda: node.client.get(probe).state == rpc.COMPLETED, 60))
    c.equal("it is the same worker process", node.worker_pid, worker)
    c.check("the state store accepts writes again",
            isinstance(patient(node.client.list, HEALED_S), list))
    cluster.stop()


class LyingDisk:
    """An ext4 that shows free space while its device fails. A buffered write then succeeds, its sync
    fails, and a second sync succeeds (reliability A1)."""

    def __init__(self, directory, path):
        checks.need_root("mount a loop device")
        self.path, self.below, self.image = path, f"{directory}/below", f"{directory}/below/image"
        mounts.tmpfs(self.below, 600)
        mounts.formatted(self.image, 512, "mkfs.ext4", "-E", "nodiscard,packed_meta_blocks=1", "-J", "size=4")
        mounts.loop(self.image, path, "loop,errors=continue")

    def shorten(self):
        """Only the metadata and the journal remain on the device. Every kernel reports EIO beyond its end."""
        mounts.limit_loop(self.path, 16)

    def exhaust(self):
        """The storage below the device is about to be full, as a thin volume can be."""
        mounts.resize(self.below, 40)

    def repair(self):
        """Returns the exit status of e2fsck."""
        mounts.resize(self.below, 600)
        mounts.limit_loop(self.path, 512)
        mounts.unmount(self.path)
        return processes.run(["e2fsck", "-fy", self.image])[0]


def test_failed_sync(c):
    """The kernel says EIO once: the node believes it, stops, and nothing acknowledged is lost."""
    check_lying_disk(c, LyingDisk.shorten, ["Input/output error"])


def test_full_thin_volume(c):
    """The error depends on the kernel, and on whether a write to the journal of ext4 fails first."""
    check_lying_disk(c, LyingDisk.exhaust, ["Input/output error", "No space left on device", "Read-only file system"])


def check_lying_disk(c, cause_fault, errors):
    cluster = Cluster(3, flags=["--wal.segment_bytes", "4MiB", "--storage.reserve_bytes", "1MiB",
                                "--cluster.raft.snapshot_interval", "1h"],
                      start=False, workers=False)
    bad = cluster.nodes[0]
    disk = LyingDisk(cluster.directory, bad.data_dir)
    cluster.start()
    if cluster.leader() is not bad:
        cluster.cli("cluster", "transfer-leader", "--to", str(bad.id))
    c.require("the node with the bad disk leads", checks.poll_for(
        lambda: cluster.leader() is bad, 10))
    acknowledged = set()
    payload = random.Random(SEED)
    until = time.monotonic() + 60 * checks.patience()
    while bad.running() and time.monotonic() < until:
        if cause_fault and len(acknowledged) >= 20:
            cause_fault(disk)
            cause_fault = None
        spec = rpc.noop(name="j", env={"PAYLOAD": payload.randbytes(50000).hex()})
        for n in cluster.live():
            try:
                acknowledged.add(n.client.submit(spec, timeout=3).job_id)
                break
            except grpc.RpcError:
                n.forget_client()
    c.require("the node stopped", checks.poll_for(lambda: not bad.running(), 5),
              mounts.free_bytes(disk.below))
    c.equal("with exit code", bad.process.returncode, 1)
    last = [line for line in bad.log().splitlines() if "after a fatal error" in line][-1:]
    print(f"#       {len(acknowledged)} acknowledged; {last}")
    c.check("because a write or sync failed", last and any(error in last[0] for error in errors),
            bad.log()[-600:])
    c.check("the disk showed free space meanwhile", mounts.free_bytes(bad.data_dir) > 64 << 20)
    leader = cluster.leader(10, other_than=bad)
    c.require("another one leads", leader)
    have = {j.id for j in leader.client.list(consistency=1, timeout=30)}
    c.check("every acknowledged job is there", acknowledged <= have, len(acknowledged - have))
    c.check("and more are taken", takes_jobs(leader))
    # A repair, and a boot: it starts on what the disk has, or refuses; it never lies.
    checked = disk.repair()
    c.require("the file system is repaired", checked <= 1, checked)
    mounts.loop(disk.image, bad.data_dir)
    bad.start()
    up = checks.poll_for(lambda: not bad.running() or cluster.digests_equal(1)[0], 20)
    if bad.running():
        c.check("started again it comes to the same state", up, bad.log()[-600:])
    else:
        c.check("started again it refuses, with words", bad.process.returncode == 78 and
                "the node refuses to start" in bad.log(), bad.log()[-600:])
    print(f"#       afterwards it {'came back' if bad.running() else 'refused to start'}")
    cluster.stop()
    mounts.unmount(bad.data_dir)


def test_inodes(c):
    """A tmpfs with nr_inodes=0 reports no inodes at all, as btrfs does."""
    cluster = Cluster(1, COMMON, start=False, workers=False)
    node = cluster.nodes[0]
    os.makedirs(node.data_dir, mode=0o700, exist_ok=True)

    def start_with(inodes):
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m,mode=0700,nr_inodes={inodes}", "tmpfs",
                        node.data_dir], check=True)
        cluster.start()
        checks.wait_for(lambda: node.status().nodes[0].disk_free_bytes, 30)
        c.check(f"with nr_inodes={inodes}, the node has no alarm", takes_jobs(node) and not alarms(cluster),
                alarms(cluster))

    def stop():
        node.kill()
        node.wait(30)
        mounts.unmount(node.data_dir)

    start_with(2000)
    fillers = [pathlib.Path(node.data_dir, f"filler{i}") for i in range(os.statvfs(node.data_dir).f_favail - 50)]
    for path in fillers:
        path.touch()
    c.check("an alarm precedes the use of the last inode", checks.poll_for(
        lambda: any(a.startswith("node 1: inodes") and "inodes free of 2000" in a for a in alarms(cluster)),
        30, 0.2), alarms(cluster))
    c.check("jobs are still accepted", takes_jobs(node))
    for path in fillers:
        path.unlink()
    c.check("deleting files ends the alarm", checks.poll_for(lambda: not alarms(cluster), 30, 0.2), alarms(cluster))
    stop()
    start_with(0)
    c.equal("that file system has no inode count", os.statvfs(node.data_dir).f_files, 0)
    stop()


if __name__ == "__main__":
    checks.run(test_while_appending, test_while_snapshots_are_made, test_no_room_for_a_snapshot,
               test_no_room_for_the_log, test_disk_stays_full, test_failed_sync, test_full_thin_volume,
               test_inodes)
