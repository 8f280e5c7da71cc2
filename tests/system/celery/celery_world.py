"""The harness of the Celery tests. Workers use Debian's Celery, or that of the interpreter in CELERY_PYTHON."""
import contextlib
import importlib
import os
import pathlib
import sys

from kombu.exceptions import DecodeError

from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT

PYTHON = os.environ.get("CELERY_PYTHON", sys.executable)
PATHS = [str(ROOT / "sdk/python"), str(ROOT / "tests/system/celery")]
PREFIX = "chronos_tasks.celery.Transport+"
SECONDS = 120
PATIENT = f"timeout={SECONDS}&send_timeout=none"
sys.dont_write_bytecode = True
sys.path[:0] = PATHS
sdk = importlib.import_module("chronos_tasks")


class World:
    """A cluster and the application. `options` are those of the broker's URL."""

    def __init__(self, cluster, options=PATIENT, scheme="http"):
        self.cluster, self.options, self.scheme = cluster, options, scheme
        self.directory = pathlib.Path(cluster.directory)
        (self.directory / "results").mkdir()
        (self.directory / "ledger").touch()
        self.env = {"APP_DIRECTORY": str(self.directory), "APP_BROKER": self.url()}
        os.environ.update(self.env)
        sys.modules.pop("celery_app", None)
        self.tasks = importlib.import_module("celery_app")
        self.app = self.tasks.app
        self.client = sdk.Client([f"{scheme}://{node.address}" for node in cluster.nodes], token=cluster.token or None,
                                 timeout=SECONDS)

    def url(self, token="", addresses=""):
        token = token or self.cluster.token
        credentials = f":{token}@" if token else ""
        return f"{PREFIX}{self.scheme}://{credentials}{addresses or self.cluster.addresses}?{self.options}"

    def call(self, method, **request):
        with self.app.connection_for_write() as connection:
            return connection.transport.broker.call(method, **request)

    def command(self, *arguments, **env):
        paths = os.pathsep.join([*PATHS, os.environ["PYTHONPATH"]])
        return ([PYTHON, "-B", "-m", "celery", "-A", "celery_app", *arguments],
                {**os.environ, **self.env, "PYTHONPATH": paths, "C_FORCE_ROOT": "1", **env})

    def start(self, name, *flags, group=None, **env):
        """Starts a worker, optionally with another group id."""
        argv, env = self.command("worker", "-n", f"{name}@test", *flags, **env)
        with open(self.directory / f"{name}.log", "ab") as log:
            return processes.start(argv, env=env, stdout=log, stderr=log, group=group)

    def ledger(self, word, key):
        """Returns the ids of the processes that have written the entry."""
        lines = map(str.split, (self.directory / "ledger").read_text().splitlines())
        return [int(line[2]) for line in lines if line[:2] == [word, key]]

    def await_start(self, key, times=1):
        return checks.wait_for(lambda: self.ledger("start", key)[times - 1:], SECONDS, 0.05)[0]

    def open(self, key):
        (self.directory / key).touch()

    def jobs(self, result):
        """Returns the jobs of a task, oldest first."""
        return list(self.client.jobs(labels={"celery.id": result.id}))[::-1]

    def job(self, result, *states):
        """Waits until the task's newest job is in one of the states, by default a terminal one."""
        states = states or ("completed", "failed", "cancelled")
        found = checks.wait_for(lambda: [j for j in self.jobs(result)[-1:] if j.state in states], SECONDS, 0.1)
        return self.client.job(found[0].id).info()

    def log(self, name):
        return (self.directory / f"{name}.log").read_text()

    def print_logs(self):
        for path in self.directory.glob("*.log"):
            print(f"--- {path.name}\n{path.read_text()[-4000:]}")


def stop(worker):
    """Shuts a worker down, and returns its exit code."""
    worker.terminate()
    return worker.wait(SECONDS)


def value(result):
    def is_ready():
        with contextlib.suppress(DecodeError):  # The backend writes its files in place.
            return result.ready()
        return False

    checks.wait_for(is_ready, SECONDS, 0.05)
    return result.result


def raised(function):
    try:
        function()
    except Exception as error:
        return error
    return None
