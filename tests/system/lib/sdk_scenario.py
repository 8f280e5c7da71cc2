"""The cluster, the fixture's processes and the journal that the SDK conformance scenarios use."""
import json
import os
import pathlib
import select
import signal
import subprocess

from tests.system.lib import checks, processes, rpc
from tests.system.lib.checks import Abort, poll_for, wait_for
from tests.system.lib.cluster import Cluster, temporary_directory

# A busy machine needs a longer lease, or it would lose healthy workers.
LEASE_S = round(min(1 + checks.patience(), 6))
FLAGS = ("--worker.heartbeat_interval", "250ms", "--worker.lease", f"{LEASE_S}s")
LOST_AFTER = "1h"  # No test waits this long, so a job that moves has not waited for it.
WAIT_S = 20
pb = rpc.job_pb


class Rejected(Exception):
    """The fixture's client reported an error. The arguments are its code and its message."""


class SdkCluster:
    """The cluster, with authentication on, and the fixture's command."""

    def __init__(self, command, env, isolated):
        self.command = command
        self.isolated = isolated
        self.cluster = Cluster(3, flags=(*FLAGS, "--worker.lost_after", LOST_AFTER), workers=False)
        self.cluster.token = wait_for(lambda: self.cluster.cli("auth", "enable")[1].strip(), WAIT_S)
        for node in self.cluster.nodes:
            node.forget_client()
        self.env = {**{k: v for k, v in os.environ.items() if not k.startswith("CHRONOS_")}, **env,
                    "CHRONOS_ADDRESS": self.cluster.addresses, "CHRONOS_TOKEN": self.cluster.token,
                    "FIXTURE_CALL_TIMEOUT_MS": "60000"}
        self.worker_token = self.cli("token", "create", "workers", "--role", "worker")

    def cli(self, *args):
        code, output, errors = self.cluster.cli(*args, env={"CHRONOS_TOKEN": self.cluster.token})
        if code != 0:
            raise Abort(f"chronos {' '.join(args)}: {errors}")
        return output.strip()

    @property
    def api(self):
        return self.cluster.live()[0].client


class Client:
    def __init__(self, scenario, env):
        self._process = scenario.start(["client"], env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.reason = ""  # This is the reason of the last error.
        self.holder_id = ""  # This is the holder of the unique key that the last error names.

    def send(self, op, **fields):
        self._process.stdin.write(json.dumps({"op": op, **fields}).encode() + b"\n")
        self._process.stdin.flush()

    def receive(self):
        ready = select.select([self._process.stdout], [], [], 3 * WAIT_S * checks.patience())[0]
        if not ready or not (line := self._process.stdout.readline()):
            raise Abort("the fixture's client did not respond")
        reply = json.loads(line)
        if "error" in reply:
            self.reason = reply["error"].get("reason", "")
            self.holder_id = reply["error"].get("holder_id", "")
            raise Rejected(reply["error"]["code"], reply["error"]["message"])
        return reply["ok"]

    def call(self, op, **fields):
        self.send(op, **fields)
        return self.receive()

    def error(self, op, **fields):
        """Returns the code and the message of a call that should fail."""
        try:
            return None, self.call(op, **fields)
        except Rejected as error:
            return error.args


class Scenario:
    """One scenario's queue, journal and processes."""

    def __init__(self, world, name):
        self.world = world
        self.queue = name
        self.directory = pathlib.Path(temporary_directory())
        self.log = self.directory / "log"
        self._journal = self.directory / "journal"
        self._journal.touch()
        self.gates = {}
        self._processes = []
        self.client = Client(self, {})

    def start(self, arguments, env, **options):
        with open(self.log, "ab") as log:
            process = processes.start([*self.world.command, *arguments], env={**self.world.env, **env},
                                      **{"stdout": log, "stderr": log, **options})
        self._processes.append(process)
        return process

    def worker(self, env=None, **config):
        config = {"queue": self.queue, "concurrency": 1, "drain_timeout_ms": 600000, "extra": False,
                  "max_jobs": 0, "journal": str(self._journal), **config}
        return self.start(["worker", json.dumps(config)], {"CHRONOS_TOKEN": self.world.worker_token, **(env or {})})

    def close(self):
        for process in self._processes:
            if process.poll() is None:
                signal_tree(process, signal.SIGKILL)

    def job(self, task, value=None, **options):
        return {"task": task, "input": value or {}, "queue": self.queue, **options}

    def submit(self, task, value=None, **options):
        return self.client.call("submit", job=self.job(task, value, **options))

    def sums(self, count):
        return [self.job("add", {"a": i, "b": 1}) for i in range(count)]

    def gated(self, task, **options):
        """Submits a job like `hold`, whose attempts run until open_gate() is called."""
        path = str(self.directory / f"gate{len(self.gates)}")
        job_id = self.submit(task, {"path": path}, **options)
        self.gates[job_id] = path
        return job_id

    def started(self, task, **options):
        job_id = self.gated(task, **options)
        self.await_journal("start", job_id)
        return job_id

    def started_with_short_timeout(self):
        """Starts the task `hold` in a job whose lost_after is the lease."""
        path = str(self.directory / f"gate{len(self.gates)}")
        job_id = self.world.cli("job", "submit", "--task", "hold", "--input", json.dumps({"path": path}),
                                "--queue", self.queue, "--lost-after", f"{LEASE_S}s")
        self.gates[job_id] = path
        self.await_journal("start", job_id)
        return job_id

    def open_gate(self, job_id, *attempts):
        for attempt in attempts:
            pathlib.Path(f"{self.gates[job_id]}.{attempt}").touch()

    def journal(self, word):
        """Returns the (job id, attempt) of each journal line with this word."""
        lines = (line.split() for line in self._journal.read_text(encoding="ascii").split("\n")[:-1])
        return [(job_id, int(attempt)) for first, job_id, attempt in lines if first == word]

    def journal_words(self):
        """Returns the first word of each journal line."""
        return self._journal.read_text(encoding="ascii").split()[::3]

    def attempts(self, job_id, word="start"):
        return [attempt for other, attempt in self.journal(word) if other == job_id]

    def await_journal(self, word, job_id, count=1):
        if not poll_for(lambda: len(self.attempts(job_id, word)) >= count, WAIT_S):
            raise Abort(f"the journal lacks '{word} {job_id}': {self.get(job_id)}")

    def get(self, job_id):
        return self.world.api.get(job_id)

    def finished(self, job_id):
        if not poll_for(lambda: self.get(job_id).state in rpc.TERMINAL, WAIT_S):
            raise Abort(f"the job did not finish: {self.get(job_id)}")
        return self.get(job_id)

    def result(self, job_id):
        return self.client.call("result", id=job_id, timeout_ms=round(1000 * WAIT_S * checks.patience()))

    def works(self):
        return self.result(self.submit("add", {"a": 1, "b": 2})) == 3

    def jobs(self, **filters):
        return self.world.api.list(queue=self.queue, **filters)

    def check_sums(self, c, name, ids):
        """Checks that the jobs of sums() complete with the right results."""
        wait_for(lambda: not self.world.api.list_page(queue=self.queue, states=[rpc.PENDING, rpc.RUNNING],
                                                      page_size=1).jobs, 3 * WAIT_S, 0.1)
        found = {job.id: job for job in self.jobs(task="add")}
        wrong = [found.get(job_id, job_id) for i, job_id in enumerate(ids)
                 if job_id not in found or found[job_id].result != str(i + 1)]
        c.check(name, not wrong and len(found) == len(ids), f"{len(found)} jobs, {len(wrong)} wrong: {wrong[:1]}")


def signal_tree(process, number):
    for pid in [process.pid, *processes.descendants(process.pid)]:
        processes.signal_pid(pid, number)


def exit_code(process):
    wait_for(lambda: process.poll() is not None, WAIT_S)
    return process.returncode


def ends(job):
    return [attempt.end for attempt in job.earlier_attempts]
