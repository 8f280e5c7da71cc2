#!/usr/bin/env python3
"""make check runs the tests that a change can touch.

Goal: none that contains the changed file is left out, and a small change does not run them all. Method: ask tools/check.py
about files whose tests are known; the release build is there."""
import os
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(ROOT, "tools"))
import check  # noqa: E402

# A changed file, tests that contain it, tests that do not.
CASES = (
    ("src/core/fsm/jobs/jobs.c", ("unit.fsm", "unit.fsm_ticks"), ("unit.spawn", "unit.wal")),
    ("src/core/fsm/fsm.h", ("unit.fsm", "unit.fsm_ticks"), ("unit.spawn", "unit.wal")),
    ("tests/sim/fakes/sim_disk.c", ("unit.wal", "golden.storage.0.1.0"), ("unit.fsm", "unit.spawn")),
    ("tests/unit/core/fsm/fsm_fixture.h", ("unit.fsm",), ("unit.wal",)),
    ("tests/golden/raft/blank_votes.txt", ("golden.raft.blank_votes",), ("golden.raft.disk_stall", "unit.raft")),
    ("src/core/fsm/removed.c", ("unit.fsm", "unit.spawn"), ()),
    ("docs/internals/testing.md", (), ("unit.fsm",)),
)
problems = 0
for path, inside, outside in CASES:
    tests = check.tests_of([path], check.reached([path]))
    for wrong in [name for name in inside if name not in tests] + [name for name in outside if name in tests]:
        print("%s: %s is %s" % (path, wrong, "run for nothing" if wrong in tests else "left out"))
        problems += 1
print("%d changes, %d problems" % (len(CASES), problems))
sys.exit(1 if problems else 0)
