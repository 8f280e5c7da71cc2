#!/usr/bin/env tools/python
"""Ended jobs go, and what must stay does.

Goal: by the rules that an operator sets, the cluster removes ended jobs by itself, whoever leads; what
a key names, the last runs of a schedule and jobs that have not ended stay; whoever asks for a removed
job hears so; lists, watches and histories go on; a lost worker can be forgotten, and not before it has
nothing. Method: three nodes, ages of a second; the leader is killed in between.
"""
import random

import grpc

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import FEATURE_LEVEL, Cluster, cli
from tests.system.lib.fixture import Fixture
from tests.system.lib.ghost import Ghost

DAY_MS = 24 * 3600 * 1000


class Retention(Fixture):
    def __init__(self):
        super().__init__(3, flags=("--worker.lease", "2s", "--worker.heartbeat_interval", "300ms"))

    @property
    def client(self):
        return self.cluster.leader().client

    @property
    def addresses(self):
        return ",".join(n.address for n in self.cluster.nodes)

    def command(self, *words):
        return cli(*words, address=self.addresses, seconds=60)

    def is_gone(self, job_id):
        """Its refusal; None while it is there."""
        try:
            self.client.get(job_id)
        except (grpc.RpcError, AttributeError) as e:
            if isinstance(e, grpc.RpcError) and e.code() == grpc.StatusCode.NOT_FOUND:
                return e.details()
        return None

    def done(self, key="", **fields):
        job_id = self.client.submit(rpc.noop(**fields), key=key).job_id
        checks.wait_for(lambda: self.client.get(job_id).state == rpc.COMPLETED, 20)
        return job_id


def test_default(c, w):
    rules = w.client.status().retention
    c.equal("a new cluster has rules", (rules.ended_ms, rules.failed_ms, rules.runs_ms, rules.last_runs),
            (7 * DAY_MS, 30 * DAY_MS, 30 * DAY_MS, 100))
    code, out, _ = w.command("cluster", "retention")
    c.check("the command line shows them", code == 0 and "7d" in out and "100" in out, out)
    code, _, err = w.command("cluster", "retention", "--ended", "soon")
    c.check("a rule that is none is refused", code == 2 and "--ended" in err, err)


def test_jobs(c, w):
    keyed = w.done(key="a-key")
    automatic = w.done(key="~auto:a-key")
    plain = w.done()
    waits = w.client.submit(rpc.shell("true", delay_ms=3600 * 1000)).job_id
    watch = w.client.watch(after_index=w.client.status().applied_index)
    code, out, err = w.command("cluster", "retention", "--ended", "1s")
    c.check("rules are set", code == 0 and "1s" in out, err)
    said = checks.poll_for(lambda: w.is_gone(plain), 30)
    c.check("an old job is removed, and that is said", said and "was removed" in said and "1s" in said, said)
    c.check("what a key names stays", not w.is_gone(keyed))
    c.equal("the key still leads there", w.client.submit(rpc.noop(), key="a-key").job_id, keyed)
    c.check("a key from an SDK does not keep its job", checks.poll_for(lambda: w.is_gone(automatic), 30))
    c.equal("but it still prevents a second job", w.client.submit(rpc.noop(), key="~auto:a-key").job_id, automatic)
    c.check("what has not ended stays", not w.is_gone(waits))
    c.check("it is in no list", plain not in [j.id for j in w.client.list()])
    code, _, err = w.command("job", "get", plain)
    c.check("job get says it", code == 3 and "was removed" in err, err)
    code, _, err = w.command("why", plain)
    c.check("why says it", code == 3 and "was removed" in err, err)
    later = w.done()
    seen = []
    for message in watch:
        seen += [e.job_id for e in message.events]
        if later in seen:
            break
    c.check("a watch goes on, and tells of no removal", plain not in seen, seen)
    watch.cancel()
    w.client.cancel(waits)


def test_keys(c, w):
    c.equal("keys have no limit", w.client.status().retention.max_keys, -1)
    code, _, err = w.command("cluster", "retention", "--max-keys", "10")
    c.check("a limit that is too low is rejected", code == 2 and "--max-keys: must be 1,000 to 100,000,000" in err, (code, err))
    code, out, err = w.command("cluster", "retention", "--max-keys", "1000")
    c.require("a limit is accepted, and has no effect", code == 0 and "has no effect" in err, out + err)
    first = w.client.submit_many([rpc.noop()] * 1000, key="import-1").results
    again = w.client.submit_many([rpc.noop()] * 1000, key="import-1").results
    c.equal("a batch with a key can be repeated", [(r.job_id, r.existing) for r in again],
            [(r.job_id, True) for r in first])
    keys = {key: w.client.submit(rpc.noop(), key=key).job_id for key in ("invoice-7", "~auto:invoice-7")}
    for future in [w.client.submit_future(rpc.noop(), key=f"order-{n}") for n in range(2000)]:
        future.result()
    c.equal("other keys displace no key", {key: w.client.submit(rpc.noop(), key=key).job_id for key in keys}, keys)


def test_held_keys(c, w):
    """Before feature level 10, the number of keys has a limit."""
    def alarms():
        return [a for a in w.client.status().alarms if "keys_full" in a]

    c.equal("the limit of keys has a default", w.client.status().retention.max_keys, 1000000)
    code, out, err = w.command("cluster", "retention", "--max-keys", "1000")
    c.require("the limit is set", code == 0 and "1000" in out, out + err)
    for future in [w.client.submit_future(rpc.noop(), key=f"order-{n}") for n in range(1001)]:
        future.result()
    c.check("a full table raises an alarm", checks.poll_for(alarms, 30) and "instead of 24 hours" in alarms()[0])
    w.command("cluster", "retention", "--max-keys", "5000")
    c.check("a higher limit clears it", checks.poll_for(lambda: not alarms(), 30))


def test_failover(c, w):
    plain = w.done()
    leader = w.cluster.leader()
    leader.kill()
    c.check("the next leader goes on", checks.poll_for(lambda: w.is_gone(plain), 60))
    leader.start()


def test_runs(c, w):
    code, _, err = w.command("schedule", "create", "often", "--cron", "@every 1s", "--", "true")
    c.require("a schedule is made", code == 0, err)
    w.command("cluster", "retention", "--runs", "1s", "--last-runs", "3")

    def runs():
        return [j.id for j in w.client.list(schedule="often") if j.state == rpc.COMPLETED]

    fired = checks.poll_for(lambda: w.client.schedule(
        "GetSchedule", response="ScheduleResponse", name="often").schedule.fired >= 8, 60)
    c.require("it runs", fired)
    w.command("schedule", "pause", "often")
    c.check("its last runs stay, the others go", checks.poll_for(lambda: len(runs()) == 3, 60), runs())
    code, out, err = w.command("schedule", "history", "often")
    c.check("its history tells of all", code == 0 and len(out.splitlines()) >= 8, out + err)


def test_queue(c, w):
    """What a queue says counts for its jobs alone."""
    w.command("cluster", "retention", "--ended", "1h")
    code, out, err = w.command("queue", "set", "scratch", "--keep-jobs-max", "2")
    c.require("a queue has a rule", code == 0 and "Max jobs kept     2" in out, out + err)
    other = w.done()
    jobs = [w.done(queue="scratch") for _ in range(5)]
    c.check("the last that ended stay", checks.poll_for(lambda: w.is_gone(jobs[2]), 30))
    c.equal("and no others", [bool(w.is_gone(j)) for j in jobs + [other]], [True] * 3 + [False] * 3)
    code, out, err = w.command("queue", "set", "scratch", "--keep-jobs-max", "none", "--remove-after", "1s")
    c.check("by age", checks.poll_for(lambda: w.is_gone(jobs[4]), 30), out + err)
    c.check("others stay", not w.is_gone(other))
    code, _, err = w.command("queue", "set", "scratch", "--remove-after", "soon")
    c.check("an age that is none is refused", code == 2 and "--remove-after" in err, err)


def test_worker(c, w):
    ghost = Ghost(w.client, "gone-for-good", slots=1)
    ghost.until("welcome")
    code, _, err = w.command("worker", "forget", "gone-for-good")
    c.check("a worker that is in touch is not forgotten", code == 1 and "is connected" in err, (code, err))
    ghost.leave()

    def state():
        return next((x.state for x in w.client.status().workers if x.id == "gone-for-good"), None)

    c.require("it is lost", checks.poll_for(lambda: state() == "lost", 30), state())
    code, _, err = w.command("worker", "forget", "gone-for-good")
    c.check("a lost one is", code == 0, err)
    c.equal("it is off the list", state(), None)


def test_space(c):
    """Too few jobs to fill a write buffer with their removals, on a node that is idle afterwards."""
    cluster = Cluster(1, workers=False)
    client, noise = cluster.nodes[0].client, random.Random(1)
    for _ in range(60):
        client.submit_many([rpc.job_pb.JobSpec(task={"name": "t", "input": f'"{noise.randbytes(50_000).hex()}"'},
                                               queue="bulk") for _ in range(10)])
    cluster.cli("job", "cancel", "--queue", "bulk")
    c.require("the inputs reach the disk", checks.poll_for(lambda: client.status().state_bytes > 20 << 20, 30))
    cluster.cli("queue", "set", "bulk", "--remove-after", "1s")
    c.check("their space is freed", checks.poll_for(lambda: client.status().state_bytes < 5 << 20, 60),
            client.status().state_bytes)
    cluster.stop()


if __name__ == "__main__":
    world = Retention()
    checks.run(*checks.bind(world, test_default, test_jobs, test_keys if FEATURE_LEVEL >= 10 else test_held_keys,
                            test_failover, test_runs, test_queue, test_worker), test_space)
