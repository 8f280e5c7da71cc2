#!/usr/bin/env tools/python
"""Many schedules at once on three nodes: how late they fire, and what it costs.

Goal: a quiet cluster fires within milliseconds; 5,000 schedules due in one second all fire, soon,
and move no leadership; 4,000 that tick every 5 s are fired for minutes in flat memory. Lateness is
that of the cluster's own histogram (from the instant due until the tick is in the state) and of
the history. Method: `chronos cluster status -o json` of the leader before and after, the history of
all schedules, the resident memory of the nodes in between. How late they are and how long a leader
leads depends on what else the machine does: these figures are printed, and goals only with
CHRONOS_STRICT=1.

CHRONOS_LOAD_S: of the steady load; see tools/soak.sh for the long run.
"""
import json
import os
import time

from tests.system.lib import checks, processes, rpc, schedules
from tests.system.lib.fixture import Fixture

S = rpc.schedule_pb
SECONDS = float(os.environ.get("CHRONOS_LOAD_S", "20"))
STRICT = bool(os.environ.get("CHRONOS_STRICT"))
QUIET, BURST, STEADY = 10, 5000, 4000
STEADY_EVERY_S = 5
QUIET_P99_MS, BURST_P99_MS, STEADY_P99_MS = 20, 500, 250


class LoadedCluster(Fixture):
    def __init__(self):
        super().__init__(3, flags=("--worker.slots", "512"))
        self.calls = schedules.Calls(self.cluster)
        self.leader = self.cluster.leader()

    def status(self):
        code, out, err = self.leader.cluster.cli("cluster", "status", "-o", "json")
        if code != 0:
            raise checks.Abort(err)
        return json.loads(out)

    def term(self):
        s = self.leader.status(local=False)
        return (s.term, s.leader_id) if s else None

    def rss_mib(self):
        return [processes.rss_kib(n.pid) / 1024 for n in self.cluster.nodes]


def goal(c, what, reached, detail):
    if STRICT:
        c.check(what, reached, detail)
    elif not reached:
        print(f"#       not so: {what}: {detail}")


def spec(name, cron, **fields):
    return S.ScheduleSpec(name=name, cron=[cron], job=rpc.noop(),
                          overlap=S.OVERLAP_POLICY_ALLOW, **fields)


def show(w, what):
    """The leader's own histogram."""
    out = {x["cause"]: x for x in w.status()["lateness"]}
    for cause, x in out.items():
        print(f"#       {what}, {cause}: " + ", ".join(f"{k} {v}" for k, v in x.items()
                                                       if k != "cause"))
    return out


def test_quiet(c, w):
    begun = w.term()
    names = [f"quiet-{i}" for i in range(QUIET)]
    w.calls.create([spec(n, "@every 1s", end_ms=int(time.time() + 12) * 1000) for n in names])
    time.sleep(13)
    late = show(w, "quiet")
    c.check("the histogram tells the causes apart", bool(late) and
            set(late) <= {"on time", "failover", "catch-up", "limit"}, late)
    goal(c, f"a quiet cluster: p99 < {QUIET_P99_MS} ms",
         "on time" in late and late["on time"]["p99_ms"] < QUIET_P99_MS, late)
    goal(c, "of all ticks", sum(int(x["count"]) for x in late.values()) >= QUIET * 10, late)
    goal(c, "the load alone takes leadership from nobody", w.term() == begun, (begun, w.term()))


def test_burst(c, w):
    """All of one second, each fired once; the histogram holds those of before as well."""
    begun = w.term()
    names = [f"burst-{i:04d}" for i in range(BURST)]
    at_s = int(time.time()) + 8 + BURST // 200
    at = time.strftime("@at %Y-%m-%dT%H:%M:%SZ", time.gmtime(at_s))
    w.calls.create([spec(n, at) for n in names])
    c.require("they are created in time", time.time() < at_s - 1, time.time() - at_s)
    time.sleep(at_s - time.time() + 1)
    c.check("all fired", checks.poll_for(
        lambda: all(s.fired == 1 for s in w.calls.get(names).values()), 60, 0.5))
    ticks = w.calls.ticks(names)
    wrong = [(n, t) for n, t in ticks.items() if len(t) != 1 or not t[0].fired or
             t[0].tick_ms != at_s * 1000]
    c.check(f"each of {BURST} once, at its second", not wrong, wrong[:3])
    print(f"#       burst: {schedules.describe(schedules.lateness(ticks))} when decided")
    late = show(w, "burst and before")
    # The quiet ones before are few: at least 98 of 100 of these are within the p99 of all.
    goal(c, f"p99 < {BURST_P99_MS} ms",
         all(x["p99_ms"] < BURST_P99_MS for x in late.values()), late)
    goal(c, "the load alone takes leadership from nobody", w.term() == begun, (begun, w.term()))


def test_steady(c, w):
    begun = w.term()
    names = [f"steady-{i:04d}" for i in range(STEADY)]
    start_s = int(time.time()) + 5 + STEADY // 200
    end_s = start_s + int(SECONDS)
    # As they are: all in the same second.
    w.calls.create([spec(n, f"@every {STEADY_EVERY_S}s", start_ms=start_s * 1000,
                         end_ms=end_s * 1000) for n in names])
    c.require("they are created in time", time.time() < start_s, time.time() - start_s)
    time.sleep(start_s - time.time() + SECONDS / 3)
    early = w.rss_mib()
    time.sleep(end_s - time.time() + 1)
    last = {n: range(start_s + -start_s % STEADY_EVERY_S, end_s, STEADY_EVERY_S)[-1] * 1000
            for n in names}
    c.check("all ticks are decided", checks.poll_for(lambda: all(
        s.watermark_ms >= last[n] for n, s in w.calls.get(names).items()), 30, 0.5))
    late_mib = w.rss_mib()
    ticks = w.calls.ticks(names)
    want = len(range(start_s + -start_s % STEADY_EVERY_S, end_s, STEADY_EVERY_S))
    wrong = [(n, len(t)) for n, t in ticks.items() if sum(x.fired for x in t) != min(want, 100)]
    c.check(f"each of {STEADY} fired {want} times", not wrong, wrong[:5])
    print(f"#       steady: {schedules.describe(schedules.lateness(ticks))} when decided")
    late = show(w, "all")
    goal(c, f"p99 < {STEADY_P99_MS} ms",
         all(x["p99_ms"] < STEADY_P99_MS for x in late.values()), late)
    goal(c, "the load alone takes leadership from nobody", w.term() == begun, (begun, w.term()))
    print("#       resident memory of the nodes: " + ", ".join(
        f"{a:.0f} -> {b:.0f} MiB" for a, b in zip(early, late_mib)) +
        f" over {SECONDS * 2 / 3:.0f} s and {want * STEADY * 2 // 3} ticks")
    # 7 to 10 MiB were seen: the store's own buffers, and what 100,000 runs leave.
    room = 40
    c.check(f"memory is flat: it grew by less than {room} MiB",
            all(b - a < room for a, b in zip(early, late_mib)), (early, late_mib))
    same, text = w.cluster.digests_equal()
    c.check("digests are equal on all nodes", same, text)
    w.cluster.stop()


if __name__ == "__main__":
    world = LoadedCluster()
    checks.run(*checks.bind(world, test_quiet, test_burst, test_steady),
               on_failure=world.cluster.print_logs)
