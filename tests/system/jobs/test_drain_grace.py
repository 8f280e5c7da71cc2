#!/usr/bin/env tools/python
"""A job that a drain stops has its whole kill_grace to clean up. Only a shutdown of the worker shortens that time."""
import pathlib
import signal

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster

CLEANUP_S = 33  # It exceeds the time that `drain --wait` allows for the reports.


def start(w, name, cleanup):
    """Starts a job that runs `cleanup` after SIGTERM. Returns the file that the cleanup can create as $FILE."""
    path = pathlib.Path(w.directory, name)
    line = f"FILE={path}; trap '{cleanup}; exit' TERM; touch $FILE.up; while :; do sleep 0.2; done"
    w.nodes[0].client.submit(rpc.shell(line, kill_grace_ms=3_600_000))
    checks.wait_for(path.with_suffix(".up").exists, 30)
    return path


def test_cleanup(c):
    w = Cluster(1)
    cleaned = start(w, "cleaned", f"sleep {CLEANUP_S}; touch $FILE")
    code, out, err = w.cli("worker", "drain", w.nodes[0].worker_id, "--timeout", "1ms", "--wait", seconds=300)
    c.check("the cleanup finishes before the command does", cleaned.exists(), out + err)
    c.check("the job is requeued", code == 1 and "waiting for a worker" in out, (code, out, err))
    w.stop()


def test_shutdown(c):
    w = Cluster(1, workers=False)
    worker = w.start_worker("leaving", "--drain", "0s")
    signalled = start(w, "signalled", "touch $FILE; sleep 3000")
    w.must("worker", "drain", "leaving", "--timeout", "1ms")
    checks.wait_for(signalled.exists, 30)
    worker.send_signal(signal.SIGTERM)
    checks.wait_for(lambda: worker.poll() is not None, 60)
    c.equal("a worker that stops during the grace period does not wait for its end", worker.returncode, 0)
    w.stop()


if __name__ == "__main__":
    checks.run(test_cleanup, test_shutdown)
