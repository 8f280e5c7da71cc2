"""A PostgreSQL server that listens on a socket in its own temporary directory."""
import atexit
import glob
import importlib.util
import os
import signal

from tests.system.lib import checks, processes
from tests.system.lib.checks import Abort, poll_for
from tests.system.lib.cluster import temporary_directory

SERVERS = [path for root in ("/usr/local/lib/chronos-test-postgresql", "")
           for path in glob.glob(f"{root}/usr/lib/postgresql/*/bin/postgres")]
if not SERVERS or not importlib.util.find_spec("psycopg"):
    checks.skip_script("PostgreSQL or psycopg is not installed")

import psycopg  # noqa: E402

NOBODY = 65534


class Postgres:
    def __init__(self):
        self.directory = temporary_directory()
        self._options = {"cwd": self.directory}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root.
            os.chown(self.directory, NOBODY, NOBODY)
            self._options.update(user=NOBODY, group=NOBODY)
        code, _, errors = processes.run([f"{os.path.dirname(SERVERS[0])}/initdb", "--no-sync", "--no-locale", "-E",
                                         "UTF8", "-U", "test", "-A", "trust", "data"], 60, **self._options)
        if code != 0:
            raise Abort(f"initdb failed: {errors}")
        self.start()
        atexit.register(self.stop)  # Unlike SIGKILL, this lets the server remove its shared memory.

    def dsn(self, database="postgres"):
        return f"host={self.directory} user=test dbname={database}"

    def start(self):
        with open(f"{self.directory}/log", "ab") as log:
            self._server = processes.start([SERVERS[0], "-D", "data", "-k", self.directory, "-h", "", "-F"],
                                           stderr=log, **self._options)
        if not poll_for(lambda: psycopg.pq.PGconn.ping(self.dsn().encode()) == psycopg.pq.Ping.OK, 30):
            raise Abort("PostgreSQL did not start")

    def stop(self):
        """Disconnects all clients and stops the server."""
        self._server.send_signal(signal.SIGINT)
        self._server.wait(60)

    def query(self, statement, database="postgres"):
        """Runs a statement in a new session, and returns the first column of its result."""
        with psycopg.connect(self.dsn(database), autocommit=True) as connection:
            cursor = connection.execute(statement)
            return [row[0] for row in cursor] if cursor.description else []
