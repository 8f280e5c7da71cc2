#!/usr/bin/env tools/python
"""The isolated async handlers pass the conformance scenarios that depend on the kind of process."""
import os
import sys

from tests.system.lib import conformance
from tests.system.lib.cluster import ROOT

os.environ.setdefault("SCENARIOS", "basics,failures,cancel_and_progress,time_limits,cpu_bound,worker_killed,"
                      "worker_partitioned,drain,exit_when_idle,poison_job,stopped_handler,leftovers,recycling")
conformance.main([sys.executable, str(ROOT / "tests/system/python/fixture.py")],
                 env={"PYTHONPATH": str(ROOT / "sdk/python"), "FIXTURE_ASYNC": "1", "FIXTURE_ISOLATE": "1"})
