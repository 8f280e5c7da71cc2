#!/usr/bin/env tools/python
"""Commands report the right job although its id was used before, or although it finishes during the command."""
import fcntl
import json
import os

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, Cluster
from tests.system.lib.task_worker import TaskWorker


def test_output_of_earlier_cluster(c: checks.Checks) -> None:
    """The worker keeps its directory, and both clusters give their first job the same id."""
    w = Cluster(1, workers=False)
    ids = []
    for options in [], ["--user", "no-such-user"]:
        ids.append(w.must("job", "submit", "--max-attempts", "1", *options, "--", "echo", "first").strip())
        worker = w.start_worker("kept", "--users", "*")
        w.cli("job", "wait", ids[-1])
        c.equal("only the job that has run has output", "first" in w.cli("job", "logs", ids[-1])[1], not options)
        worker.terminate()
        worker.wait(30)
        w.nodes[0].lose_disk()
        w.start()
    c.equal("the id was reused", ids[0], ids[1])
    w.stop()


def test_cancel_of_finishing_job(c: checks.Checks) -> None:
    """A full pipe blocks the command after its request, until the last of its jobs has completed."""
    w = Cluster(1, workers=False)
    others = [w.must("job", "submit", "--", "echo", "x" * 8000).strip() for _ in range(3)]
    with TaskWorker(w.nodes[0].address, ["t"]) as app:
        job = w.must("job", "submit", "--task", "t").strip()
        task = app.take()
        reader, writer = os.pipe()
        fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
        cancel = processes.start([BIN, "job", "cancel", *others, job, "--json", "-a", w.addresses], stdout=writer)
        os.close(writer)
        checks.wait_for(lambda: json.loads(w.must("job", "get", job, "--json"))["cancel_requested"], 20)
        app.report([task], "COMPLETED")
        c.equal("the task completes", w.cli("job", "wait", job)[0], 0)
    with os.fdopen(reader) as output:
        c.check("the command prints its outcome", "JOB_STATE_COMPLETED" in output.read())
    c.equal("and succeeds", cancel.wait(30), 0)
    c.equal("a later request is an error", w.cli("job", "cancel", others[0], job)[0], 1)
    w.stop()


if __name__ == "__main__":
    checks.run(test_output_of_earlier_cluster, test_cancel_of_finishing_job)
