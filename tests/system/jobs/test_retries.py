#!/usr/bin/env tools/python
"""Jobs that are tried again, start later, have an end, and are run again by hand.

Goal: what docs/guide/jobs.md says of them, as a user sees it at the command line. Method: real jobs on
a cluster of three nodes; those that fail leave a mark in a file, so that they know which try it is.
"""
import json
import os
import time

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import temporary_directory
from tests.system.lib.fixture import Fixture

REASON = rpc.job_pb
RETRY = rpc.job_pb.Retry


class Retries(Fixture):
    def __init__(self):
        super().__init__(3)
        self.directory = temporary_directory()
        os.chmod(self.directory, 0o777)

    def tries(self, name, good):
        """A line that fails until its try @good, on whichever host."""
        mark = f"{self.directory}/{name}"
        return f"echo x >> {mark}; n=$(wc -l < {mark}); echo try $n; [ $n -ge {good} ] || exit 7"

    def wait(self, job_id, condition, seconds=20):
        checks.wait_for(lambda: condition(self.client.get(job_id)), seconds, 0.02)
        return self.client.get(job_id)

    def end(self, job_id, seconds=20):
        return self.wait(job_id, lambda j: j.state in rpc.TERMINAL, seconds)


def test_tried_again(c, w):
    code, out, err = w.cluster.cli("job", "submit", "--retry", "5", "--retry-delay", "100ms", "--wait",
                                   "-o", "json", "--shell", w.tries("a", 3))
    job = json.loads(out) if code == 0 else {}
    c.check("a job that fails twice completes at its third try",
            code == 0 and job["attempt"] == 3 and job["failures"] == 2, (code, out, err))
    code, out, err = w.cluster.cli("job", "logs", "--attempt", "1", job["id"])
    c.equal("the output of the first try can be read", (code, out), (0, "try 1\n"))
    code, out, err = w.cluster.cli("job", "get", job["id"])
    c.check("and how it ended", code == 0 and out.count("failed, exit code 7") == 2, out)
    for options, attempts in ((("--retry", "0"), 1), ((), 3)):
        out = w.cluster.cli("job", "submit", *options, "--retry-delay", "1ms", "--wait", "-o", "json", "--", "false")[1]
        c.equal(f"the attempts with a delay and {options}", json.loads(out)["attempt"], attempts)
    text = b"schedules:\n- {name: zero, cron: '@manual', job: {shell: 'false', retry: 0, retry_delay: 1s}}\n"
    for args in (("apply", "--source=test", "-"), ("update", "zero", "--retry", "3", "--retry-delay", "1s"),
                 ("update", "zero", "--retry", "0")):
        code = w.cluster.cli("schedule", *args, stdin=text)[0]
        c.equal(f"the policy after {args}", (code, "retry" in w.cluster.cli("schedule", "export", "zero")[1]),
                (0, "3" in args))
    w.cluster.cli("schedule", "delete", "zero")


def test_between_tries(c, w):
    job_id = w.client.submit(rpc.shell("exit 4", retry=RETRY(times=1, delay_ms=3600000))).job_id
    job = w.wait(job_id, lambda j: j.failures == 1)
    c.check("between tries a job is pending and says when it goes on", job.state == rpc.PENDING and
            0.8 * 3600000 < job.starts_at_ms - job.created_at_ms < 1.2 * 3600000, job)
    code, out, _ = w.cluster.cli("why", job_id)
    c.check("why says when, and what failed", code == 0 and "will be retried at" in out and
            "exit code 4" in out and f"\n  chronos job logs --attempt 1 {job_id}\n" in out, out)
    code, out, _ = w.cluster.cli("job", "list", "--state", "pending")
    c.check("so does the list", code == 0 and "failed, retries" in out, out)
    w.client.cancel(job_id)
    c.equal("a cancel ends it at once", w.client.get(job_id).state, rpc.CANCELLED)


def test_not_again(c, w):
    job = w.end(w.client.submit(rpc.shell("exit 9", retry=RETRY(
        times=3, delay_ms=1, final_exit_codes=[9]))).job_id)
    c.equal("an exit code that is final", (job.state, job.attempt), (rpc.FAILED, 1))
    job = w.end(w.client.submit(rpc.shell("exit 75", retry=RETRY(
        times=1, delay_ms=1, final_exit_codes=[75]))).job_id)
    c.equal("75 means again later", (job.state, job.attempt), (rpc.FAILED, 2))
    job = w.end(w.client.submit(rpc.shell("exit 75")).job_id)
    c.equal("where retries are on", (job.state, job.attempt), (rpc.FAILED, 1))


def test_later(c, w):
    code, out, err = w.cluster.cli("job", "submit", "--delay", "1s", "--wait", "-o", "json", "true")
    job = json.loads(out) if code == 0 else {"started_at_ms": 0, "created_at_ms": 0}
    c.check("--delay", int(job["started_at_ms"]) >= int(job["created_at_ms"]) + 1000, (out, err))
    at_ms = int(time.time() * 1000) + 1000
    job = w.end(w.client.submit(rpc.noop(run_at_ms=at_ms)).job_id)
    c.check("run_at", job.state == rpc.COMPLETED and job.started_at_ms >= at_ms, job)


def test_ends(c, w):
    job = w.end(w.client.submit(rpc.shell("sleep 300", total_timeout_ms=500)).job_id)
    c.check("total_timeout ends what runs, and says how to raise it", job.state == rpc.FAILED and
            job.failure_reason == REASON.FAILURE_REASON_TOTAL_TIMEOUT and
            "total_timeout" in job.failure_message, job)
    w.cluster.cli("cluster", "pause")
    job_id = w.client.submit(rpc.shell("true", queue_timeout_ms=300)).job_id
    job = w.end(job_id)
    w.cluster.cli("cluster", "resume")
    c.check("queue_timeout ends what nobody takes", job.state == rpc.FAILED and
            job.failure_reason == REASON.FAILURE_REASON_QUEUE_TIMEOUT and
            "queue_timeout" in job.failure_message and job.attempt == 0, job)


def test_by_hand(c, w):
    ids = [w.client.submit(rpc.shell(w.tries(f"hand{i}", 2), labels={"db": "main"})).job_id
           for i in range(3)]
    other = w.client.submit(rpc.shell("exit 1", labels={"db": "test"})).job_id
    for job_id in ids + [other]:
        w.end(job_id)
    which = ("job", "retry", "--failed", "--since", "1h", "--label", "db=main")
    code, out, err = w.cluster.cli(*which, "--dry-run")
    c.check("--dry-run names them and does nothing", code == 0 and
            [line.split()[0] for line in out.splitlines()] == ids and
            not w.client.get(ids[0]).retried_as, (out, err))
    code, out, err = w.cluster.cli(*which)
    again = [line.split()[-1] for line in out.splitlines()]
    c.check("all that the filter names are run again", code == 0 and len(again) == 3, (out, err))
    c.equal("as new jobs that point to the old ones", [w.end(i).retry_of for i in again], ids)
    c.check("which complete", all(w.client.get(i).state == rpc.COMPLETED for i in again))
    code, out, err = w.cluster.cli(*which)
    c.equal("once", (code, out), (0, ""))
    code, out, err = w.cluster.cli("job", "retry", ids[0])
    c.check("also by id", code == 0 and out.split()[-1] == again[0], (out, err))
    code, out, err = w.cluster.cli("job", "retry", again[0])
    c.check("what has completed is not", code == 1 and "has completed" in err, (out, err))


def test_schedule(c, w):
    code, _, err = w.cluster.cli("schedule", "create", "s", "--cron", "@every 1s", "--overlap", "skip",
                                 "--pause-on-failure", "--retry", "1", "--retry-delay", "2s", "--",
                                 "false")
    c.check("a schedule whose runs are tried again", code == 0, err)

    def get():
        return w.client.schedule("GetSchedule", response="ScheduleResponse", name="s").schedule

    checks.wait_for(lambda: get().paused, 30, 0.05)
    schedule = get()
    runs = w.client.list(schedule="s")
    c.check("its run is open between tries, and it pauses after the last one", schedule.paused and
            [(j.state, j.attempt) for j in runs] == [(rpc.FAILED, 2)], (schedule, runs))


if __name__ == "__main__":
    checks.run(*checks.bind(Retries(), test_tried_again, test_between_tries, test_not_again, test_later,
                            test_ends, test_by_hand, test_schedule))
