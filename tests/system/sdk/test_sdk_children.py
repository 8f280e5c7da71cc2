#!/usr/bin/env tools/python
"""Both SDKs link, merge and return children in the cases that test_children_generated.py does not draw.

Method: the same tasks run on a worker of each SDK and inside its testing helpers, and write a ledger. A proxy makes a
real node look like one of release 0.9.0.
"""
import collections
import contextlib
import json
import os
import pathlib
import subprocess
import sys

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.checks import wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory
from tests.system.lib.http_proxy import HttpProxy

sys.path.insert(0, str(ROOT / "sdk/python"))

from chronos_tasks import Client, JobRequest  # noqa: E402

PROGRAMS = ROOT / "tests/system/sdk/children"
WAIT_S = 30


class World:
    def __init__(self, command):
        self.command, self.cluster = command, Cluster(1, workers=False)
        self.client = Client(self.cluster.addresses, token="")
        self.ledger = pathlib.Path(temporary_directory()) / "ledger"
        self.env = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / "sdk/python"), "PYTHONDONTWRITEBYTECODE": "1",
                    "SDK": str(node_sdk.SDK), "LEDGER": str(self.ledger)}

    @contextlib.contextmanager
    def worker(self, address):
        worker = processes.start(self.command, env={**self.env, "CHRONOS_ADDRESS": address}, stderr=subprocess.DEVNULL)
        try:
            yield
        finally:
            worker.terminate()
            worker.wait(WAIT_S * checks.patience())

    def run(self, task, **arguments):
        job = self.client.submit(JobRequest.task(f"family:{task}", arguments, queue="family"))
        return job.wait(WAIT_S * checks.patience())

    def events(self):
        return collections.Counter(self.ledger.read_text(encoding="ascii").splitlines())


def check_returned(c, w):
    c.equal("a caller receives the converted result of a job or callback", w.run("read_results").result, [True, True])
    parent = w.run("delegate_async")
    child = w.client.job(parent.child_id).info()
    c.equal("an awaited submit is a child too", (parent.result, child.parent_id), (child.result, parent.id))
    message = w.run("read_failure").result
    c.check("the caller's error has that of the child", "the child is broken" in message, message)
    failed, = w.client.jobs(task="family:delegate", states=["failed"])
    retry = w.client.job(failed.id).retry().wait(WAIT_S * checks.patience())
    c.equal("a retry repeats the child instead of the handler",
            (retry.state, w.events()["delegated broken"], w.events()["ran broken"]), ("completed", 1, 2))
    wait_for(lambda: w.events()[f"on_success {child.id}"] and w.events()[f"on_failure {failed.child_id}"], WAIT_S)
    c.equal("only the child has its hooks called",
            [event for event in w.events() if event.split()[1] in (parent.id, failed.id, retry.id)], [])
    for where, text in (("result", "handle of a job"), ("stage", "handle of a job"), (child.id, "did not create"),
                        ("request", "not been submitted"), ("requests", "not been submitted")):
        job = w.run("misplace", where=where)
        c.check(f"a misplaced value ({where}) fails at once", job.attempt == 1 and text in job.error, job.error)
    if w.command[0] == "node":
        c.equal("a filter lists the children", w.run("list", parentId=parent.id).result, [[child.id, parent.id]])


def check_keys(c, w):
    unreachable = HttpProxy(w.cluster.nodes[0].port)
    unreachable.partitioned = True
    w.run("repeat", case="released", address=unreachable.address)
    c.equal("the repetition of a failed submit is the same child", w.events()["ran released"], 1)
    parent = w.run("repeat", case="keyed")
    c.equal("an idempotency key decides alone, and its job is a child",
            (w.events()["ran keyed"], len(list(w.client.job(parent.id).children("completed")))), (2, 2))
    upstream, dependent = w.run("repeat", case="linked").result
    c.equal("a new upstream job gets a new dependent", w.client.job(dependent).info().raw["after"], [upstream])
    w.cluster.must("queue", "set", "full", "--max-pending", "1")
    job = w.run("continue_batch", filler=w.client.submit(JobRequest.task("other", queue="full")).id)
    c.equal("a batch is continued although a task declares other options",
            (job.error or job.result, len(list(w.client.job(job.id).children()))), (True, 1))
    w.client.job(w.run("alert").id).retry()
    c.check("each call of on_failure submits a job", checks.poll_for(lambda: w.events()["ran alert"] == 2, WAIT_S))


def check_starting_over(c, w):
    def start_over(job):
        retry_id = w.cluster.must("job", "retry", job.id, "--from-start").split()[-1]
        return w.client.job(retry_id).wait(WAIT_S * checks.patience())

    job = w.run("change_batch")
    c.check("other members after a failure name the cause and the remedy",
            "other members in an earlier attempt" in job.error and f"job retry {job.id} --from-start" in job.error,
            job.error)
    c.equal("that remedy submits the new batch once",
            (start_over(job).state, [w.events()[f"ran member{i}"] for i in (1, 2, 3)]), ("completed", [1, 0, 1]))
    job = w.run("return_batch")
    c.check("a job that starts over does not receive the batch that it has returned",
            start_over(job).child_id not in (None, job.child_id))


def check_other_cluster(c, w):
    other = Cluster(1, workers=False)
    old = HttpProxy(other.nodes[0].port)
    old.rename, old.rewrite = (b'"parent"', b'"future"'), (b"future", b"parent")
    for name, address in (("another cluster", other.addresses), ("one of release 0.9.0", old.address)):
        job = w.run("abroad", address=address)
        c.equal(f"jobs in {name} have no parent", job.error or [
            Client(other.addresses, token="").job(job_id).info().parent_id for job_id in job.result], [None] * 3)
    other.nodes[0].kill()


def check_held_upgrade(c, w):
    proxy = HttpProxy(w.cluster.nodes[0].port)
    proxy.rewrite = (rb'"level": ?\d+', b'"level":9')
    with w.worker(proxy.address):
        job = w.run("delegate", name="held")
    c.check("below level 10, a returned child fails the job", "chronos cluster finalize" in job.error, job.error)
    c.equal("its submit has no parent", list(w.client.job(job.id).children()), [])


def check_helpers(c, w):
    w.ledger.unlink()
    code, output, errors = processes.run([*w.command, "helpers"], WAIT_S, env=w.env)
    c.require("the testing helpers run the tasks", code == 0, errors)
    seen = json.loads(output)
    c.check("eager() reports the failure of a child", "the child is broken" in seen.pop("failure"))
    c.equal("run() returns a handle, and eager() links and awaits children", seen,
            {"handle": True, "children": 3, "results": [True, True]})
    c.equal("eager() repeats only the cleanup of an interrupted handler",
            [w.events()[f"ran {name}"] for name in ("before", "once", "cleanup")], [1, 1, 2])


def check_sdk(c, command):
    w = World(command)
    with w.worker(w.cluster.addresses):
        for check in (check_returned, check_keys, check_starting_over, check_other_cluster):
            check(c, w)
    check_held_upgrade(c, w)
    check_helpers(c, w)
    w.cluster.nodes[0].kill()


def test_python(c):
    check_sdk(c, [sys.executable, str(PROGRAMS / "tasks.py")])


def test_typescript(c):
    node_sdk.build()
    check_sdk(c, ["node", str(PROGRAMS / "tasks.mjs")])


if __name__ == "__main__":
    checks.run(test_python, test_typescript)
