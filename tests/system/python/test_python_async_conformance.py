#!/usr/bin/env tools/python
"""The Python SDK passes the conformance suite with shared async handlers and the asyncio client."""
import sys

from tests.system.lib import conformance
from tests.system.lib.cluster import ROOT

conformance.main([sys.executable, str(ROOT / "tests/system/python/fixture.py")],
                 env={"PYTHONPATH": str(ROOT / "sdk/python"), "FIXTURE_ASYNC": "1"},
                 omitted=["leftovers"])  # The programs of a shared handler belong to the application.
