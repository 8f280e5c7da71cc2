#!/usr/bin/env tools/python
"""A dead receiver holds back only its own jobs, uses up no retries and causes one notification, across a failover.

Method: three nodes call two receivers in this process, one of which fails until the test repairs it. The receivers
count the requests."""
import json
import pathlib

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster
from tests.system.lib.receiver import Receiver

JOBS, THRESHOLD = 20, 3


def cli(cluster, *args):
    code, out, err = cluster.cli(*args)
    if code != 0:
        raise checks.Abort(f"{args}: {code} {err}")
    return out


def submit(node, receiver, count):
    spec = rpc.job_pb.JobSpec(http={"url": receiver.url + "/hook"}, queue="hooks", max_attempts=10,
                              retry={"times": 1, "delay_ms": 1000})
    return [r.job_id for r in node.client.submit_many([spec] * count).results]


def completed(node, ids):
    return checks.poll_for(lambda: all(node.client.get(i).state == rpc.COMPLETED for i in ids), 20)


def events(receiver):
    """Returns the notifications by id, because one may be delivered twice after a failover."""
    bodies = {r.headers["webhook-id"]: json.loads(r.body) for r in receiver.of("/notify")}
    return [(b["type"], b["data"].get("limit_key")) for b in bodies.values() if not b["type"].startswith("alarm")]


def test_dead_receiver(c):
    dead, alive = Receiver(), Receiver()
    key = dead.url.removeprefix("http://")
    dead.answer("/hook", 503)
    cluster = Cluster(3, flags=("--worker.http_allow", "127.0.0.1", "--notify.allow_addresses", "127.0.0.1"))
    cli(cluster, "notify", "create", "ops", "--webhook", alive.url + "/notify")
    cli(cluster, "queue", "set", "hooks", "--breaker", f"{THRESHOLD}/200ms")
    leader = cluster.leader()
    other = next(n for n in cluster.nodes if n is not leader)
    held = submit(other, dead, JOBS)
    c.require("the circuit opens", checks.poll_for(lambda: other.client.queue("hooks").open_circuits == 1, 10))
    c.check("the jobs of another receiver complete", completed(other, submit(other, alive, JOBS)))
    why = checks.poll_for(lambda: next((out for i in held if "circuit" in (out := cli(cluster, "why", i))), ""), 5)
    c.check("why names the circuit", f"the circuit for {key} in queue hooks is open" in why, why)
    c.check("so does queue get", f"{key}: since" in cli(cluster, "queue", "get", "hooks"))

    # The attempts that began before the circuit opened are not probes, and their requests can arrive late.
    for i in held:
        c.require("the first attempt has ended or has not begun",
                  checks.poll_for(lambda: (job := other.client.get(i)).attempt == 0 or job.earlier_attempts, 30))
    leader.kill(15)
    c.require("another node leads", cluster.leader(seconds=10, other_than=leader))
    before = len(dead.requests)
    circuit = other.client.queue("hooks").circuits[0]
    c.check("probes continue after a failover", checks.poll_for(lambda: len(dead.requests) >= before + 5, 20))
    c.equal("the circuit has stayed open", other.client.queue("hooks").circuits[0].opened_at_ms, circuit.opened_at_ms)
    probes = dead.requests[before:before + 5]
    c.equal("the jobs take turns as probes", len({r.headers["webhook-id"] for r in probes}), 5)
    jobs = [other.client.get(i) for i in held]
    attempts = {str(a.fencing_token): a for j in jobs for a in j.earlier_attempts}
    times = [attempts[r.headers["Chronos-Fencing-Token"]] for r in probes[:4]]
    c.check("each probe waits for the cooldown",
            all(b.started_at_ms >= a.finished_at_ms + 200 for a, b in zip(times, times[1:])), times)
    c.equal("only the failures before the circuit opened used a retry", sum(j.failures for j in jobs), THRESHOLD - 1)

    dead.answer("/hook", 200)
    c.check("all jobs complete once the receiver is back", completed(other, held))
    checks.wait_for(lambda: len(events(alive)) >= 2, 10)
    c.equal("the outage and the recovery are each reported once", events(alive),
            [("circuit.opened", key), ("circuit.closed", key)])
    c.check("the nodes agree", *cluster.digests_equal())
    cluster.stop()


def test_commands(c):
    receiver = Receiver()
    cluster = Cluster(1, flags=("--notify.allow_addresses", "127.0.0.1"))
    cli(cluster, "notify", "create", "chat", "--slack", receiver.url)
    node = cluster.nodes[0]
    flag = pathlib.Path(cluster.directory, "up")
    cli(cluster, "queue", "set", "db", "--breaker", "1/1h")
    first = node.client.submit(rpc.shell(f"test -e {flag}", queue="db", retry={"times": 1})).job_id
    c.require("a command opens the circuit of the jobs without a key",
              checks.poll_for(lambda: "1 circuit open" in cli(cluster, "queue", "list"), 10))
    sent = checks.wait_for(lambda: receiver.requests, 10)
    c.check("the notification has the error", b"the circuit in queue db has opened: exit code 1" in sent[0].body,
            sent[0].body)
    node.kill(15)
    node.start()
    cluster.await_ready()
    late = node.client.submit(rpc.noop(queue="db", queue_timeout_ms=300)).job_id
    c.check("after a restart, new jobs wait until their queue timeout", checks.poll_for(
        lambda: node.client.get(late).failure_reason == rpc.job_pb.FAILURE_REASON_QUEUE_TIMEOUT, 10))
    flag.touch()
    cli(cluster, "queue", "resume", "db")
    c.check("queue resume closes the circuit", completed(node, [first]))
    c.check("the breaker can be removed", "Breaker" not in cli(cluster, "queue", "set", "db", "--breaker", "none"))
    for value, expected in (("0", "N[/TIME]"), ("5/soon", "N[/TIME]"), ("5/2d", "--breaker: must be")):
        code, _, err = cluster.cli("queue", "set", "db", "--breaker", value)
        c.check(f"--breaker {value} is rejected", code == 2 and expected in err, (code, err))
    cluster.stop()


if __name__ == "__main__":
    checks.run(test_dead_receiver, test_commands)
