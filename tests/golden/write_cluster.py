#!/usr/bin/env tools/python
"""Writes the golden cluster of a release to tests/golden/cluster/RELEASE. It overwrites nothing.

Three nodes and a worker run the load of cluster_load.py, and are killed one after the other. Node 1 stores its
state at the end of the load, and node 2 earlier. Node 3 is down during the load, and is killed as soon as it has
received the entries. Node 1 therefore has the release's own result for the entries that the other two must replay.
Usage: write_cluster.py PROGRAM
"""
import json
import lzma
import os
import pathlib
import signal
import struct
import tempfile

import grpc

from tests.golden import cluster_load
from tests.golden.cluster_load import OFFLINE, Load, Step, recorded
from tests.system.lib import checks, golden_machine, rpc
from tests.system.lib.cluster import BIN, ROOT, Node, cli
from tests.system.lib.golden_machine import GOLDEN, IDENTITY, LEDGER, WORKER_DIR, Json, Machine, as_json

RELEASE = cli("--version")[1].split()[1]
LEVEL = int(RELEASE.split(".")[1])  # Release 0.N has feature level N.
FIRST_PID = 30000  # The process ids in the journal must not be those of the test that reads it.
UPGRADE_SECOND = 35  # At this second of the last minute, the delayed jobs are due, and the next tick is not.
STARTED, ENDED = 3, 4  # These are types of records in a journal.
TICKING = [name for level, name in ((1, "first"), (2, "second"), (5, "entry")) if level <= LEVEL]


def run_steps(load: Load, steps: list[tuple[int, Step]]) -> None:
    for level, step in steps:
        if level <= LEVEL:
            print(f"#       {step.__name__}", flush=True)
            step(load)


def store_state(m: Machine, node: Node) -> None:
    if node.kill(signal.SIGTERM) != 0:
        raise checks.Abort(f"node {node.id} did not stop cleanly")
    node.start()
    m.cluster.await_ready(30)


def run_load(m: Machine, load: Load) -> Json:
    """Returns the index of the load's first entry, and the acknowledged keys and schedules."""
    one, two, three = m.cluster.nodes
    for node in m.cluster.nodes:
        node.flags = ["--notify.allow_addresses", "127.0.0.1"] if LEVEL >= 3 else []
        os.makedirs(node.data_dir, mode=0o700)
        node.start()
    m.cluster.await_ready(30)
    checks.wait_for(lambda: m.client.status().feature_level == LEVEL or LEVEL == 1, 30)
    run_steps(load, cluster_load.SETUP)
    m.cluster.await_agreement()
    three.kill()
    m.cluster.await_ready(30)
    first_index = m.client.status().applied_index + 1
    run_steps(load, cluster_load.FINISHED[:3])
    m.pass_minute(TICKING)
    load.wait_idle()
    store_state(m, two)
    run_steps(load, cluster_load.FINISHED[3:])
    keys = m.repeat_keyed(LEVEL)
    m.pass_minute(TICKING)  # No further tick is due until all nodes are down.
    checks.wait_for(lambda: all(job.state in rpc.TERMINAL for job in m.client.list() if job.schedule in TICKING), 30)
    run_steps(load, cluster_load.UNFINISHED)
    if LEVEL >= 4:
        load.expect("a task with a large input", keys["task"][0], "COMPLETED")
    store_state(m, one)
    transfer = "cluster", "transfer-leader", "--to", "1"
    checks.wait_for(lambda: m.cluster.cli(*transfer, env={"CHRONOS_TOKEN": m.cluster.token}) and
                    m.cluster.leader() is one, 30, 0.1)
    return {"first_index": first_index, "keys": keys, "schedules": m.schedules()}


def kill_nodes(m: Machine, load: Load) -> Json:
    """Gives each node a longer log than the next. Returns the jobs that had finished, and an unacknowledged request."""
    one, two, three = m.cluster.nodes
    load.wait(load.submit(), rpc.COMPLETED)
    three.start()
    m.cluster.await_agreement()
    three.kill()
    load.wait(m.client.submit(rpc.shell(recorded())).job_id, rpc.COMPLETED)
    finished = {job.id: as_json(m.client.get(job.id)) for job in m.client.list()
                if job.state in rpc.TERMINAL and job.spec.queue != "scratch"}
    if m.now() % 60 > 15:
        raise checks.Abort("the machine is too slow: the delayed jobs are nearly due")
    two.freeze()
    line = f"echo unacknowledged job >>{LEDGER}"
    try:
        m.client.submit(rpc.shell(line), "unacknowledged", timeout=1)
        raise checks.Abort("one node has acknowledged a job on its own")
    except grpc.RpcError:
        pass
    for node in two, one:
        node.kill()
    return {"finished": finished, "unacknowledged": line}


def journal(path: str, kind: int) -> list[bytes]:
    """Returns the payloads of the attempts whose last record in a journal has this type (docs/internals/formats.md)."""
    data, offset, newest = (WORKER_DIR / path).read_bytes(), 0, {}
    while len(head := data[offset:offset + 10]) == 10 and any(head):
        _, length, record_kind, id_length = struct.unpack("<IIBB", head)
        payload, reference_length = data[offset + 9:offset + 9 + length], 13 + id_length
        newest[payload[:reference_length]] = record_kind, payload[reference_length:]
        offset += 9 + length
    return [payload for record_kind, payload in newest.values() if record_kind == kind]


def work_offline(m: Machine) -> None:
    """Lets the worker record results that it cannot report, while two attempts keep running."""
    OFFLINE.touch()
    checks.wait_for(lambda: (len(journal("journal", STARTED)), len(journal("journal", ENDED))) ==
                    (2, 3 if LEVEL >= 4 else 2), 30)
    if LEVEL >= 6:  # The host starts its own crontab entries.
        m.pass_minute(["entry"])
        checks.wait_for(lambda: any(rpc.worker_pb.CronRun.FromString(run).HasField("result")
                                    for run in journal("cron/journal", ENDED)), 30)


def write(c: checks.Checks, m: Machine, private: list[str]) -> None:
    target = GOLDEN / RELEASE
    c.require(f"{target.relative_to(ROOT)} does not exist yet", not target.exists())
    pathlib.Path("/proc/sys/kernel/ns_last_pid").write_text(str(FIRST_PID), "ascii")
    m.clear()
    LEDGER.touch()
    load = Load(m, LEVEL)
    expected = run_load(m, load) | kill_nodes(m, load)
    work_offline(m)
    m.kill_all()
    archive = m.pack()
    expected |= {"level": LEVEL, "token": m.cluster.token, "ticking": TICKING, "unfinished": load.unfinished,
                 "upgrade_at_s": int(m.now()) // 60 * 60 + UPGRADE_SECOND, "positions": m.positions()}
    applied, last = ([node[key] for node in expected["positions"]] for key in ("applied", "last"))
    c.require("each node has other unapplied entries, and node 3 has applied none of the load; if not, try again",
              last[0] > last[1] > last[2] > applied[0] > applied[1] > expected.pop("first_index") > applied[2],
              expected["positions"])
    text = json.dumps(expected, indent=1, sort_keys=True).encode()
    found = [word for word in private if word.encode() in archive + text]
    c.require("the files do not name the real machine", not found, found)
    target.mkdir(parents=True)
    (target / "machine.tar.xz").write_bytes(lzma.compress(archive))
    (target / "expected.json.xz").write_bytes(lzma.compress(text))


def main() -> None:
    golden_machine.enter()
    private = [str(ROOT), os.path.dirname(BIN), tempfile.gettempdir() + "/chronos-systest",
               *(text for path in map(pathlib.Path, IDENTITY) if path.exists() and (text := path.read_text().strip()))]
    machine = Machine()

    def write_release(c: checks.Checks) -> None:
        write(c, machine, private)

    checks.run(write_release, on_failure=machine.print_logs)


if __name__ == "__main__":
    main()
