#!/usr/bin/env tools/python
"""The TypeScript SDK, installed from its tarball, passes the conformance suite."""
from tests.system.lib import conformance, node_sdk

if __name__ == "__main__":
    conformance.main(["node", str(node_sdk.install() / "fixture.mjs")], env={}, isolated=False,
                     omitted=["leftovers"])  # The programs of a shared handler belong to the application.
