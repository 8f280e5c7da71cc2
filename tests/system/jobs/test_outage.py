#!/usr/bin/env tools/python
"""Jobs whose worker nobody hears of.

Goal: when all nodes are away for longer than any silence is borne, a job that may begin only once goes
on and its result counts, and one that may begin again has ended before it does. A worker that is out of
reach is shown as that, with its jobs and with what would help; an operator gives it up, once; and a host
that was set up anew works under its name beside the jobs of the one before. Method: stopped servers, and
workers that are only a stream; a lease of 1 s and a patience of 3 s.
"""
import json
import os
import signal
import time

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster
from tests.system.lib.ghost import Ghost

LOST_AFTER_S = 3
FLAGS = ("--worker.lease", "1s", "--worker.heartbeat_interval", "200ms")
FAILED_PRECONDITION = 1


def ended(client, job_id, seconds=20):
    return checks.poll_for(lambda: client.get(job_id).state in rpc.TERMINAL, seconds)


def test_all_nodes_away(c):
    w = Cluster(3, flags=(*FLAGS, "--worker.lost_after", f"{LOST_AFTER_S}s"))
    client = w.nodes[0].client
    notes = os.path.join(w.directory, "notes")
    line = (f'echo "$CHRONOS_JOB_ID $CHRONOS_ATTEMPT begins" >> {notes}; sleep {LOST_AFTER_S + 3}; '
            f'echo "$CHRONOS_JOB_ID $CHRONOS_ATTEMPT ends" >> {notes}')
    once = client.submit(rpc.shell(line, max_attempts=1, run_timeout_ms=-1)).job_id
    often = client.submit(rpc.shell(line)).job_id
    c.require("away: both run", checks.poll_for(
        lambda: os.path.exists(notes) and len(open(notes, encoding="ascii").readlines()) == 2, 5))
    for n in w.nodes:
        n.process.send_signal(signal.SIGSTOP)
    time.sleep(LOST_AFTER_S + 1)
    for n in w.nodes:
        n.process.send_signal(signal.SIGCONT)
    c.require("away: both end", ended(client, once) and ended(client, often))
    job, other = client.get(once), client.get(often)
    c.check("away: what may begin once completed in its first attempt",
            (job.state, job.attempt) == (rpc.COMPLETED, 1), job)
    c.check("away: what may begin again completed", other.state == rpc.COMPLETED, other)
    with open(notes, encoding="ascii") as f:
        lines = f.read().splitlines()
    c.equal("away: the one began once", lines.count(f"{once} 1 begins"), 1)
    c.check("away: the other was ended before it began again, or was never ended",
            other.attempt == 1 or f"{often} 1 ends" not in lines, lines)
    w.stop()


def worker(client, worker_id):
    return next((x for x in client.status().workers if x.id == worker_id), None)


def leave(client, ghost, worker_id):
    """And wait until it gets no more work."""
    ghost.leave()
    checks.wait_for(lambda: not worker(client, worker_id).is_alive, 5)


def unreachable(w, worker_id, **fields):
    """A job whose worker has taken it and is silent since."""
    client = w.nodes[0].client
    ghost = Ghost(client, worker_id)
    ghost.until("welcome")
    job_id = client.submit(rpc.shell("true", **fields)).job_id
    ghost.until("assign")
    ghost.leave()
    if not checks.poll_for(lambda: worker(client, worker_id).state == "unreachable", 5):
        raise checks.Abort(f"{worker_id} is not unreachable: {worker(client, worker_id)}")
    return job_id


def test_shown(c, w):
    client = w.nodes[0].client
    job_id = unreachable(w, "web1", max_attempts=1, run_timeout_ms=300_000)
    job = client.get(job_id)
    c.check("shown: the job runs, out of reach", job.state == rpc.RUNNING and
            job.unreachable_since_ms > 0, job)
    listed = next(j for j in client.list() if j.id == job_id)
    c.equal("shown: in lists, too", listed.unreachable_since_ms, job.unreachable_since_ms)
    _, out, _ = w.cli("job", "get", job_id)
    c.check("shown: by job get", "Worker            unreachable since" in out, out)
    _, out, _ = w.cli("job", "list")
    c.check("shown: by job list", "worker unreachable" in out, out)
    _, out, _ = w.cli("why", job_id)
    c.check("shown: why says what follows", "unreachable since" in out and "then fails" in out and
            out.startswith(f"{job_id} is assigned to worker web1, which is unreachable\n") and
            out.endswith("\n  chronos worker declare-lost web1\n"
                         f"To follow its output:\n  chronos job logs -f {job_id}\n"), out)
    _, out, _ = w.cli("cluster", "status")
    c.check("shown: the alarm names worker, jobs and what would help",
            "Alarm             worker web1: unreachable since" in out and
            "1 job is still assigned to it" in out and
            "chronos worker declare-lost web1" in out, out)


def test_declared(c, w):
    client = w.nodes[0].client
    jobs = [j.id for j in client.list() if j.worker_id == "web1" and j.state == rpc.RUNNING]
    code, out, err = w.cli("worker", "declare-lost", "web1")
    c.check("declared: it says how many jobs that cost", code == 0 and "with 1 job." in out,
            (code, out, err))
    job = client.get(jobs[0])
    c.check("declared: the job failed with its worker", job.state == rpc.FAILED and
            job.failure_reason == rpc.job_pb.FAILURE_REASON_WORKER_LOST and
            "web1 was declared lost" in job.failure_message, job)
    code, out, _ = w.cli("worker", "declare-lost", "web1", "-o", "json")
    c.check("declared: again it costs nothing", code == 0 and not int(json.loads(out)["jobs"]),
            (code, out))
    c.equal("declared: it is only lost now", worker(client, "web1").state, "lost")
    code, _, err = w.cli("worker", "declare-lost", "nobody")
    c.check("declared: an unknown worker", code == 3, (code, err))
    ghost = Ghost(client, "web2")
    ghost.until("welcome")
    code, _, err = w.cli("worker", "declare-lost", "web2")
    c.check("declared: not one that is in touch", code == FAILED_PRECONDITION and "is connected" in err,
            (code, err))
    leave(client, ghost, "web2")


def test_again_elsewhere(c, w):
    """What may begin again does so after its own time, not the cluster's."""
    client = w.nodes[0].client
    begun = time.monotonic()
    job_id = unreachable(w, "web3", lost_after_ms=1500)
    other = Ghost(client, "web4")
    c.equal("elsewhere: the same job", other.until("assign").assignments[0].attempt.job_id, job_id)
    seconds = time.monotonic() - begun
    c.check("elsewhere: when its time was over", 1.4 < seconds < 1.5 + 1.5 * checks.patience(), f"{seconds:.2f} s")
    c.equal("elsewhere: as attempt 2", client.get(job_id).attempt, 2)
    client.cancel(job_id)  # or whoever comes next gets it
    leave(client, other, "web4")


def test_host_anew(c, w):
    client = w.nodes[0].client
    old = unreachable(w, "web5", max_attempts=1)
    anew = Ghost(client, "web5")
    anew.until("welcome")
    new = client.submit(rpc.shell("true")).job_id
    c.equal("anew: it gets work, and not the job of the one before",
            anew.until("assign").assignments[0].attempt.job_id, new)
    name = client.get(old).worker_id
    c.check("anew: that one is shown beside it", name.startswith("web5~") and
            worker(client, name).state == "unreachable", name)
    code, _, err = w.cli("worker", "declare-lost", name)
    c.check("anew: and can be given up", code == 0 and client.get(old).state == rpc.FAILED and
            worker(client, name) is None, err)
    c.equal("anew: the new one is untouched", worker(client, "web5").state, "live")
    anew.leave()


if __name__ == "__main__":
    streams = Cluster(1, flags=(*FLAGS, "--worker.lost_after", "1h"), workers=False)
    checks.run(*checks.bind(streams, test_shown, test_declared, test_again_elsewhere,
                            test_host_anew), test_all_nodes_away)
