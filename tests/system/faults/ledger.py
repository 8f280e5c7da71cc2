"""Workers of every kind, a steady stream of jobs for them, and the ledger in which the jobs record their attempts."""
import collections
import itertools
import json
import os
import pathlib
import sys
import threading
import time

from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT

HERE = pathlib.Path(__file__).parent
KINDS = ("command", "python", "typescript", "celery")
INTERVAL_S = 1.5
COMMAND = """note() { echo "$1 $KEY $(date +%s.%N)" >>"$LEDGER"; }
note start
case $KEY in held*) until [ -e "$LEDGER.release" ]; do sleep 1; done ;; esac
note end"""
Entry = collections.namedtuple("Entry", "event key time")


class Ledger:
    def __init__(self, w):
        self.w, self.path = w, w.directory / "ledger"
        self.path.touch()
        self.kinds, self.padding, self.broker_options = [], "", ""
        self.submitted = {}  # the time at which each acknowledged job was sent, by its key
        self.numbers, self.stopping, self.feeders, self.producer = itertools.count(), threading.Event(), [], None

    def broker(self, nodes):
        return f"chronos_tasks.celery.Transport+http://{','.join(n.address for n in nodes)}?edition=2"

    def start_workers(self, kinds, first, name="w", data_dir=None, group=None):
        """Starts workers named NAME-KIND, which use the node `first` until it fails. Returns their processes."""
        started = []
        nodes, sdks = sorted(self.w.nodes, key=lambda n: n is not first), self.w.worker_sdks
        for kind in kinds:
            worker = f"{name}-{kind}"
            env = {**os.environ, "LEDGER": str(self.path), "PYTHONDONTWRITEBYTECODE": "1",
                   "PYTHONPATH": f"{sdks}/python:{HERE}", "CHRONOS_ADDRESS": ",".join(n.address for n in nodes)}
            if kind == "celery":
                env |= {"BROKER": self.broker(nodes), "C_FORCE_ROOT": "1"}
            argv = {
                "command": [self.w.worker_program, "worker", "--node", first.address, "--id", worker,
                            "--slots", "4", "--data-dir", data_dir or self.w.directory / worker],
                "python": [sys.executable, "-m", "chronos_tasks", "ledger_app:app", "--processes", "2"],
                "typescript": ["node", HERE / "ledger_app.cjs", sdks / "typescript"],
                "celery": [sys.executable, "-m", "celery", "-A", "ledger_app", "worker", "-n", f"{worker}@test",
                           "--concurrency", "2", "--without-mingle", "--without-gossip"],
            }[kind]
            with open(self.w.directory / f"{worker}.log", "ab") as log:
                started.append(processes.start(argv, env=env, stdout=log, stderr=log, group=group))
        self.kinds += [kind for kind in kinds if kind not in self.kinds]
        return started

    def submit(self, kind, prefix="job"):
        """Submits a job through the healthy node. Returns its key, or None if the outcome is unknown."""
        key, sent = f"{prefix}{next(self.numbers)}-{kind}", time.time()
        if kind == "celery":
            self.send_to_celery(key)
        else:
            spec = ({"shell": COMMAND, "env": {"KEY": key, "LEDGER": str(self.path), "PADDING": self.padding}}
                    if kind == "command" else
                    {"task": {"name": f"{kind}:work", "input": {"key": key, "padding": self.padding}}})
            if self.w.post(self.w.healthy, "SubmitJob", {"spec": spec})[0] != 200:
                return None
        self.submitted[key] = sent
        return key

    def send_to_celery(self, key):
        if not self.producer:
            sys.dont_write_bytecode = True
            sys.path.append(str(ROOT / "sdk/python"))
            from celery import Celery  # The import takes a second, which most cases can save.
            self.producer = Celery(broker=self.broker([self.w.healthy]) + self.broker_options)
        self.producer.send_task("work", [key, self.padding])

    def run_each(self, prefix="job", seconds=30):
        """Submits one job of each kind, and waits until they have started."""
        keys = {self.submit(kind, prefix) for kind in self.kinds}
        checks.wait_for(lambda: keys <= {x.key for x in self.entries()}, seconds, 0.1)

    def feed(self):
        """Submits jobs of each kind until settle() is called."""
        def feed_kind(kind):
            while not self.stopping.is_set():
                self.submit(kind)
                self.stopping.wait(INTERVAL_S)
        self.feeders = [threading.Thread(target=feed_kind, args=[kind], daemon=True) for kind in self.kinds]
        for thread in self.feeders:
            thread.start()

    def entries(self):
        lines = self.path.read_text().split("\n")[:-1]
        return [Entry(event, key, float(at)) for event, key, at in map(str.split, lines)]

    def resumed_after(self, kind):
        """Returns the seconds from the fault until the first two jobs after it had started, or None."""
        started = {x.key: x.time for x in self.entries() if x.event == "start"}
        first = [key for key, at in dict(self.submitted).items() if key.endswith(kind) and at >= self.w.fault_at][:2]
        if len(first) < 2 or not set(first) <= set(started):
            return None
        return max(started[key] for key in first) - self.w.fault_at

    def settle(self, seconds=30):
        """Ends the stream and the held jobs. Checks that every job has run exactly once, so no attempts overlap."""
        self.stopping.set()
        for thread in self.feeders:
            checks.join(thread, 30)
        self.path.with_suffix(".release").touch()

        def unfinished():
            return sorted(set(self.submitted) - {x.key for x in self.entries() if x.event == "end"})
        self.w.c.check(f"all {len(self.submitted)} acknowledged jobs have finished",
                       checks.poll_for(lambda: not unfinished(), seconds, 0.2), json.dumps(unfinished()))
        starts = collections.Counter(x.key for x in self.entries() if x.event == "start")
        self.w.c.equal("the jobs that have started twice", [key for key, count in starts.items() if count > 1], [])
