#!/usr/bin/env tools/python
"""Goal: the workers of the previous release also leave a stalled node, and a failover is as fast as in that release.

Method: cases of tests/system/faults/test_faults.py run with the previous release's workers and today's nodes. In
another case, a cluster of each release loses its leader repeatedly, in turns, so that the load affects both.

Usage: test_released_faults.py NEW_PROGRAM OLD_PROGRAM
The SDKs are taken from the source tree around OLD_PROGRAM, which tools/previous_release.sh creates.
"""
import functools
import pathlib
import statistics
import subprocess
import sys
import time

from tests.system.faults import concurrent_cases, test_faults
from tests.system.lib import checks

OLD = str(pathlib.Path(sys.argv[2]).resolve())
OLD_SDKS = pathlib.Path(OLD).parents[1] / "sdk"
ROUNDS = 9
MARGIN_S = 0.1  # An election timeout is random, between 0.15 and 0.3 seconds.


def with_old_workers(case):
    @functools.wraps(case)
    def run(c, w):
        w.worker_program, w.worker_sdks = OLD, OLD_SDKS
        case(c, w)
    return run


def failover_s(w, fault):
    """Returns the time from the leader's fault until a write is acknowledged under another leader."""
    def has_failed_over():
        is_written = w.post(other, "SubmitJob", test_faults.NOOP, timeout_s=0.05)[0] == 200
        return is_written and other.status().leader_id not in (0, leader.id)

    leader, other, _ = w.nodes
    w.lead(leader)
    w.cluster.await_agreement()
    if fault == "kill":
        leader.kill()
    else:
        w.freeze(leader.id)
    began = time.monotonic()
    checks.wait_for(has_failed_over, 10, 0.005)
    took = time.monotonic() - began
    w.end_faults()
    if not leader.running():
        leader.start()
    w.cluster.await_ready()
    return took


def test_failover_times(c, w):
    old = w.sibling()
    old.start(freezable=[1], programs=dict.fromkeys([1, 2, 3], OLD))
    w.start(freezable=[1])
    w.begin()
    for fault in "kill", "hang":
        rounds = [(failover_s(w, fault), failover_s(old, fault)) for _ in range(ROUNDS)]
        new_s, old_s = map(statistics.median, zip(*rounds))
        c.check(f"{fault}: the median failover takes {new_s:.2f} s, and {old_s:.2f} s in the previous release",
                new_s <= old_s + MARGIN_S, rounds)


if __name__ == "__main__":
    concurrent_cases.main(
        [*map(with_old_workers, [test_faults.test_hung_follower, test_faults.test_large_packets_to_node,
                                 test_faults.test_large_packets_to_worker]), test_failover_times],
        prepare=lambda: subprocess.run([OLD_SDKS / "typescript/build.sh"], check=True))
