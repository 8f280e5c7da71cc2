#!/usr/bin/env tools/python
"""examples/tasks/outbox.py submits a job exactly if its transaction commits, also if the relay crashes.

The test runs a PostgreSQL server on a socket in its own directory, and a Chronos node.
"""
import glob
import importlib.util
import os
import signal
import sys

from tests.system.lib import checks, processes
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

SERVERS = [path for root in ("/usr/local/lib/chronos-test-postgresql", "")
           for path in glob.glob(f"{root}/usr/lib/postgresql/*/bin/postgres")]
if not SERVERS or not importlib.util.find_spec("psycopg"):
    checks.skip_script("PostgreSQL or psycopg is not installed")
sys.path[:0] = [str(ROOT / "sdk/python"), str(ROOT / "examples/tasks")]

import outbox  # noqa: E402
import psycopg  # noqa: E402
from chronos_tasks import Client, JobRequest  # noqa: E402
from worker import add  # noqa: E402

NOBODY = 65534


def start_postgres(c):
    """Returns the server's process and a connection string."""
    directory = temporary_directory()
    options = {"cwd": directory}
    if os.geteuid() == 0:  # PostgreSQL refuses to run as root.
        os.chown(directory, NOBODY, NOBODY)
        options.update(user=NOBODY, group=NOBODY)
    code, _, errors = processes.run([f"{os.path.dirname(SERVERS[0])}/initdb", "--no-sync", "--no-locale", "-E", "UTF8",
                                     "-U", "test", "-A", "trust", "data"], 60, **options)
    c.require("initdb succeeds", code == 0, errors)
    server = processes.start([SERVERS[0], "-D", "data", "-k", directory, "-h", "", "-F"], **options)
    dsn = f"host={directory} user=test dbname=postgres"
    c.require("PostgreSQL starts", wait_for(lambda: psycopg.pq.PGconn.ping(dsn.encode()) == psycopg.pq.Ping.OK, 30))
    return server, dsn


def test_outbox(c):
    cluster = Cluster(1, workers=False)
    client = Client(cluster.addresses, token="")
    env = {"PYTHONPATH": str(ROOT / "sdk/python"), "CHRONOS_ADDRESS": cluster.addresses}
    server, dsn = start_postgres(c)

    def start(name, *arguments):
        return processes.start([sys.executable, str(ROOT / "examples/tasks" / name), *arguments], env=env)

    def submitted():
        return sorted(job.input["a"] for job in client.jobs())

    with psycopg.connect(dsn, autocommit=True) as admin, psycopg.connect(dsn) as application:
        admin.execute(outbox.SCHEMA)
        outbox.enqueue(application, add.request(-1, 0))
        c.equal("an open transaction submits nothing", outbox.relay(admin, client), 0)
        application.rollback()
        for i in range(10):
            outbox.enqueue(application, add.request(i, 1))
        application.commit()

        # This lock lets the relay select and submit the rows, but blocks its DELETE.
        application.execute("LOCK chronos_outbox IN SHARE MODE")
        relay = start("outbox.py", dsn)
        c.require("the relay submits the committed rows", wait_for(lambda: len(submitted()) == 10, 30))
        relay.kill()
        relay.wait()
        application.rollback()
        c.equal("it was killed before it deleted them",
                admin.execute("SELECT count(*) FROM chronos_outbox").fetchone(), (10,))

        outbox.enqueue(application, JobRequest.task("invalid name"))
        for i in range(10, 1200):
            outbox.enqueue(application, add.request(i, 1))
        application.commit()
        relays = [start("outbox.py", dsn) for _ in range(2)]
        c.check("two new relays leave only the invalid row, with its error", wait_for(
            lambda: [str(error)[:16] for error, in admin.execute("SELECT error FROM chronos_outbox")]
            == ["INVALID_ARGUMENT"], 30, 0.1))
        c.equal("each committed row became one job, and the rolled back row none", submitted(), list(range(1200)))
    for relay in relays:
        relay.kill()
    start("worker.py")
    c.check("the jobs complete", wait_for(lambda: not next(client.jobs(states=["pending", "running"]), None), 30, 0.2)
            and all(job.result == job.input["a"] + 1 for job in client.jobs()))
    server.send_signal(signal.SIGQUIT)  # Unlike SIGKILL, this lets the server remove its shared memory.
    server.wait(30)


checks.run(test_outbox)
