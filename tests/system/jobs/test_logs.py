#!/usr/bin/env tools/python
"""The output of jobs, of each attempt, whatever has become of its worker.

Goal: whoever is told the end of an output finds the job ended; a disk that took nothing, or a part,
and a worker that is gone leave the kept end, marked as such and with the gap named; earlier attempts
stay readable; a job whose program is at one host only comes there, and `why` says it meanwhile.
Method: real workers, one on a small file system of its own that the test fills, one with a program
that the others do not have.
"""
import os
import pathlib
import subprocess
import sys

from tests.system.lib import mounts

mounts.own_namespace()

from tests.system.lib import checks, processes, rpc  # noqa: E402
from tests.system.lib.cluster import BIN  # noqa: E402
from tests.system.lib.fixture import Fixture  # noqa: E402

TAIL = 65536
END = rpc.job_pb


class Logs(Fixture):
    def __init__(self):
        super().__init__(3, workers=False)
        self.directory = self.cluster.directory
        self.workers = []
        checks.wait_for(lambda: self.client.status().feature_level >= 2, 10)

    def worker(self, name, slots=4, before=None):
        """A worker by itself; before: a shell line that changes what its host looks like."""
        prefix = ["unshare", "--mount", "sh", "-ec", before + '; exec "$@"', "sh"] if before else []
        process = self.cluster.start_worker(name, "--slots", str(slots), prefix=prefix)
        if not checks.poll_for(lambda: any(x.id == name and x.is_alive
                                           for x in self.client.status().workers), 10):
            raise checks.Abort(f"worker {name} does not come")
        self.workers.append(process)
        return process

    def stop_workers(self):
        for p in self.workers:
            p.terminate()
        for p in self.workers:
            p.wait()
        self.workers = []


def test_end(c, w):
    """The state is asked at another node than the output."""
    wrong = []
    for i in range(60):
        job_id = w.submit(rpc.shell(f"echo {i}; exit 3" if i % 3 else "exit 3"))
        data, last = w.cluster.nodes[i % 3].client.logs(job_id, follow=True)
        job = w.cluster.nodes[(i + 1) % 3].client.get(job_id)
        want = b"%d\n" % i if i % 3 else b""
        if not last.end or last.tail_only or data != want or job.state != rpc.FAILED:
            wrong.append((i, data, last.end, last.tail_only, job.state))
    c.equal("the end is told when the job has ended", wrong, [])


def test_earlier_attempts(c, w):
    flag = f"{w.directory}/end-first"
    job_id = w.submit(rpc.shell(
        "echo attempt $CHRONOS_ATTEMPT; [ $CHRONOS_ATTEMPT != 1 ] || "
        f"{{ while [ ! -e {flag} ]; do sleep 0.05; done; kill -9 $PPID; sleep 60; }}"))
    w.wait(job_id, rpc.RUNNING)
    c.require("the first attempt's output is there", checks.poll_for(
        lambda: w.client.logs(job_id)[0] == b"attempt 1\n", 10))
    pathlib.Path(flag).touch()
    job = w.wait(job_id)
    c.require("the first attempt ended with the process that held it, the second well",
              job.state == rpc.COMPLETED and job.attempt == 2, job)
    first = job.earlier_attempts[0]
    c.check("the job tells of the first", len(job.earlier_attempts) == 1 and first.attempt == 1 and
            first.end == END.ATTEMPT_END_RELEASED and first.fencing_token < job.fencing_token, job)
    for n in w.cluster.nodes:
        texts = [n.client.logs(job_id, attempt=i)[0] for i in (0, 1, 2)]
        c.equal(f"node {n.id} gives the output of each", texts,
                [b"attempt 2\n", b"attempt 1\n", b"attempt 2\n"])
    code, out, err = w.cluster.cli("job", "logs", "--attempt", "1", job_id)
    c.equal("job logs --attempt", (code, out, err), (0, "attempt 1\n", ""))
    code, _, err = w.cluster.cli("job", "logs", "--attempt", "7", job_id)
    c.check("one that never was", code == 3 and "latest attempt is 2" in err, (code, err))
    silent = w.submit(rpc.shell("[ $CHRONOS_ATTEMPT != 1 ] || { kill -9 $PPID; sleep 60; }"))
    w.wait(silent)
    code, _, err = w.cluster.cli("job", "logs", "--attempt", "1", silent)
    c.check("one that wrote nothing", code == 3 and "has no output for attempt 1" in err, err)
    code, out, _ = w.cluster.cli("job", "get", job_id)
    c.check("job get", code == 0 and f"1 on {first.worker_id}" in out and "requeued" in out, out)


def test_not_the_end(c, w):
    """Who asks for an attempt that has not been is told so while the job runs, and who has followed
    one that was given back is told that the job goes on. Of a job that may begin once, the worker's
    own words say why that was its end."""
    flag = f"{w.directory}/not-the-end"
    job_id = w.submit(rpc.shell(
        f"echo $CHRONOS_ATTEMPT; while [ ! -e {flag}-$CHRONOS_ATTEMPT ]; do sleep 0.05; done; "
        "[ $CHRONOS_ATTEMPT != 1 ] || { kill -9 $PPID; sleep 60; }"))
    p = processes.start([BIN, "job", "logs", "-f", "-a", w.cluster.addresses, job_id],
                        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    c.equal("the first attempt is followed", p.stdout.readline(), "1\n")
    code, out, err = w.cluster.cli("job", "logs", "--attempt", "7", job_id)
    c.check("an attempt that has not been", code == 3 and out == "" and "latest attempt is 1" in err,
            (code, out, err))
    pathlib.Path(f"{flag}-1").touch()
    _, err = p.communicate(timeout=20)
    c.check("the job goes on", p.returncode == 0 and "but the job has not" in err, err)
    pathlib.Path(f"{flag}-2").touch()
    c.equal("the second one ends it", w.wait(job_id).state, rpc.COMPLETED)
    job = w.wait(w.submit(rpc.shell("kill -9 $PPID; sleep 60", max_attempts=1)))
    c.equal("why a last attempt that was given back is lost", job.failure_message,
            "its keeper, the process that supervises the job, was killed, and the job may be started "
            "only once")


def test_full_disk(c, w):
    """Both jobs run when the disk is filled; then one writes for the first time, one goes on."""
    directory, flag = f"{w.directory}/full", f"{w.directory}/go"
    w.stop_workers()
    mounts.tmpfs(directory, 8)
    process = w.worker("full")
    wait = f"while [ ! -e {flag} ]; do sleep 0.05; done; "
    small = w.submit(rpc.shell(wait + "echo the result is 42"))
    large = w.submit(rpc.shell("seq 1 2000; " + wait + "seq 2001 200000",
                               output_limit_bytes=2 << 20))
    w.wait(small, rpc.RUNNING)
    w.wait(large, rpc.RUNNING)
    c.require("the first lines are there", checks.poll_for(
        lambda: w.client.logs(large)[0].endswith(b"\n2000\n"), 10))
    mounts.fill(directory, 0)
    pathlib.Path(flag).touch()
    data, last = w.client.logs(large, follow=True)
    whole = b"".join(b"%d\n" % i for i in range(1, 200001))
    c.check("followed: what was kept, and the end", last.end and last.tail_only and
            data.startswith(whole[:8000]) and data.endswith(whole[-TAIL:]) and
            last.offset == len(whole) - TAIL, (len(data), last.end, last.offset))
    c.equal("the small one completed", w.wait(small).state, rpc.COMPLETED)
    data, last = w.client.logs(small)
    c.equal("nothing was kept: all of it is in the result", (data, last.end, last.tail_only),
            (b"the result is 42\n", True, True))
    code, out, err = w.cluster.cli("job", "logs", large)
    text = w.cluster.cli("job", "get", large)[1]
    c.check("job get: it was the disk, not the limit", "could not write all of it to disk" in text, text[:600])
    c.check("job logs names the gap", code == 1 and out.endswith("\n200000\n") and
            out.startswith("1\n2\n") and "are not available" in err, (code, out[-50:], err))
    process.kill()
    process.wait()
    data, last = w.client.logs(small)
    c.equal("the same when the worker is gone", (data, last.end, last.tail_only),
            (b"the result is 42\n", True, True))


def test_unlike_hosts(c, w):
    """The program is at one worker that has one slot."""
    only = f"{w.directory}/only"
    os.mkdir(only)
    w.worker("with", slots=1, before=(
        f"mount -t tmpfs tmpfs {only}; printf '#!/bin/sh\\nsleep 1; echo ran' > {only}/program; "
        f"chmod 755 {only}/program"))
    jobs = [w.submit(rpc.job_pb.JobSpec(command=rpc.job_pb.Command(argv=[f"{only}/program"]),
                                        max_attempts=1)) for _ in range(4)]

    def said():
        texts = [w.cluster.cli("why", j)[1] for j in jobs]
        return next((t for t in texts if "is waiting" in t and "could not start on first" in t), None)
    text = checks.poll_for(said, 3)
    c.check("why: it waits for the one that may have it", text and
            "All slots are in use (1 slot on 1 eligible worker)" in text, text)
    ended = [w.wait(j) for j in jobs]
    c.check("all ran where the program is", all(
        j.state == rpc.COMPLETED and j.worker_id == "with" and j.output_tail == b"ran\n"
        for j in ended), ended)
    c.check("and some were refused by the other worker", any(
        x.end == END.ATTEMPT_END_REFUSED and x.worker_id == "first"
        for j in ended for x in j.earlier_attempts), ended)


def main():
    world = Logs()
    world.worker("first")
    return checks.run(*checks.bind(world, test_end, test_earlier_attempts, test_not_the_end,
                                   test_unlike_hosts, test_full_disk),
                      on_failure=world.cluster.print_logs)


if __name__ == "__main__":
    sys.exit(main())
