"""The conformance scenarios in which one bad job or request must harm only itself."""
from tests.system.lib import processes, rpc
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.sdk_scenario import WAIT_S, Client, ends, exit_code, pb


def poison_job(c, s):
    poison, *healthy = s.client.call("submit_many", jobs=[s.job("crash"), *s.sums(9)])
    worker = s.worker(concurrency=4)

    def supervise():
        nonlocal worker
        if worker.poll() is not None:
            worker = s.worker(concurrency=4)
        return not s.jobs(states=[rpc.PENDING, rpc.RUNNING])

    wait_for(supervise, 3 * WAIT_S, 0.1)
    c.equal("a job that kills its process fails", s.get(poison).state, rpc.FAILED)
    s.check_sums(c, "the jobs that were assigned with it complete, although they have no retries", healthy)


def stopped_handler(c, s):
    worker = s.worker(drain_timeout_ms=100)
    job_id = s.started("swallow")
    s.client.call("cancel", id=job_id)
    c.equal("a handler that returns after a cancellation is cancelled", s.finished(job_id).state, rpc.CANCELLED)
    # This worker would release the next job if the replacement of its handler process started slowly.
    worker.terminate()
    exit_code(worker)
    worker = s.worker(drain_timeout_ms=100)
    job_id = s.started("swallow")
    worker.terminate()
    c.equal("a handler that returns at shutdown is released",
            (exit_code(worker), s.attempts(job_id, "stopped"), s.get(job_id).state, ends(s.get(job_id))),
            (0, [1], rpc.PENDING, [pb.ATTEMPT_END_RELEASED]))


def leftovers(c, s):
    def program_ends(job_id):
        return poll_for(lambda: not processes.alive(s.attempts(job_id, "child")[0]), WAIT_S)

    s.worker(concurrency=2)
    neighbour, job_id = s.started("hold"), s.gated("spawn")
    s.await_journal("child", job_id)
    s.client.call("cancel", id=job_id)
    c.check("the program of a stopped handler ends", program_ends(job_id))
    s.open_gate(neighbour, 1, 2)
    c.equal("another running job is not interrupted", s.result(neighbour), 1)


def recycling(c, s):
    if not s.world.isolated:
        return
    ids = s.client.call("submit_many", jobs=[s.job("pid")] * 6)
    s.worker(max_jobs=2)
    pids = [s.result(job_id) for job_id in ids]
    c.equal("each process runs max_jobs jobs", sorted(map(pids.count, set(pids))), [2, 2, 2])
    c.check("a replaced process runs its exit hook", poll_for(lambda: len(s.journal("exit")) >= 2, WAIT_S))
    c.equal("each handler ran once", sorted(job_id for job_id, _ in s.journal("start")), sorted(ids))


def batch_errors(c, s):
    s.world.cli("queue", "set", "full", "--max-pending", "1")
    client = Client(s, {"CHRONOS_TOKEN": s.world.cli("token", "create", "batched", "--role", "submitter",
                                                     "--queue", s.queue, "--queue", "full")})
    good = s.job("add", {"a": 1, "b": 2})
    client.call("submit", job={**good, "queue": "full"})
    bad = {"a field of the wrong type": {**good, "limit_key": 7}, "an invalid name": s.job("a b"),
           "a forbidden queue": {**good, "queue": "other"}, "a full queue": {**good, "queue": "full"},
           "an input above the size of a request": s.job("echo", {"value": "x" * 5_000_000})}
    results = client.call("submit_each", jobs=[job for item in bad.values() for job in (item, good)])
    c.equal("the valid jobs of a batch are submitted", sorted(result.get("id", "") for result in results[1::2]),
            sorted(job.id for job in s.jobs()))
    for (name, job), result in zip(bad.items(), results[::2]):
        code, _ = client.error("submit", job=job)
        c.equal(f"{name} gets the same error alone and in a batch", (result.get("code"), result.get("reason")),
                (code, client.reason))
    c.equal("the error has its reason", results[6].get("reason"), "queue-full")
    c.check("the error for a large input states the limit", "256 KiB" in results[8]["message"], results[8])


SCENARIOS = (poison_job, stopped_handler, leftovers, recycling, batch_errors)
