#!/usr/bin/env tools/python
"""All nodes were off for 60 days while hundreds of millions of ticks were due.

Goal: after the start there is one leader and it stays; schedules can be paused and deleted at once;
each tick of the outage has one recorded outcome, and the next ticks are on time.
Method: the cluster is formed under a clock that is 60 days behind (lib/clocks.py), then started again
under the right one. Ticks of every second and exclusions that the calendar cannot join by days are
among them. How often leaders changed is read from the term: a machine with other work may take
leadership from a node once or twice, deciding the backlog must not.
"""
import os
import time

from tests.system.lib import checks, clocks, rpc, schedules
from tests.system.lib.fixture import Fixture

S = rpc.schedule_pb
DAY_S = 86400
DAYS, COUNT, TERMS_MAX = 60, 60, 8
EXPRESSIONS = (("* * * * *", ()), ("*/5 * * * * *", ()), ("* * * * * *", ("@every 7s", "* 3 * * *")),
               ("@every 5s", ()))
EVERY_S = (60, 5, None, 5)
LATE = (S.TICK_REASON_WINDOW, S.TICK_REASON_MISSED)
POLICIES = (S.MISSED_POLICY_SKIP, S.MISSED_POLICY_ONCE)


class Outage(Fixture):
    def __init__(self):
        # Nothing needs to run here, and what is shown a clock of the past works hard.
        super().__init__(3, start=False, workers=False)
        self.calls = schedules.Calls(self.cluster)
        self.names = [f"s{i}" for i in range(COUNT)]


def spec(name, i):
    cron, exclude = EXPRESSIONS[i % len(EXPRESSIONS)]
    return S.ScheduleSpec(name=name, cron=[cron], exclude=exclude, time_zone="Europe/Berlin",
                          missed=POLICIES[i // len(EXPRESSIONS) % 2], job=rpc.noop(),
                          overlap=S.OVERLAP_POLICY_SKIP)


def test_before(c, w):
    fake = clocks.Clock(w.cluster.directory, by_s=-DAYS * DAY_S).environment
    os.environ.update(fake)
    try:
        w.cluster.start()
    finally:
        for name in fake:
            del os.environ[name]
    w.calls.create([spec(n, i) for i, n in enumerate(w.names)])
    for n in w.cluster.nodes:
        n.kill()


def test_after(c, w):
    began = time.monotonic()
    w.cluster.start()
    first = w.cluster.leader(seconds=20)
    c.require("a node leads", first is not None)
    term = first.status().term
    print(f"#       a leader {time.monotonic() - began:.1f} s after the start, term {term}")
    client = first.client
    client.schedule("PauseSchedule", name="s0", timeout=20)
    client.schedule("DeleteSchedule", name="s1", timeout=20)
    del w.names[:2]
    print(f"#       one is paused, one deleted, {time.monotonic() - began:.1f} s after it")

    def on_time():
        """Those whose newest tick was decided within 2 s."""
        last = {n: s.last_tick for n, s in w.calls.get(w.names).items()}
        return [n for n, t in last.items() if t.reason not in LATE and
                t.decided_at_ms - t.last_tick_ms <= 2000 * checks.patience()]
    c.check("the next ticks are on time",
            checks.poll_for(lambda: len(on_time()) == len(w.names), 150, 0.5), len(on_time()))
    now = w.cluster.leader(seconds=10).status()
    print(f"#       all on time {time.monotonic() - began:.1f} s after the start, term {now.term}, "
          f"{now.schedules} schedules")
    c.check("the leader stayed", now.term - term < TERMS_MAX, (term, now.term))
    c.equal("one is deleted", now.schedules, COUNT - 1)


def test_record(c, w):
    """Lines of ticks that did not run for one reason cover many; together they leave no gap."""
    for name, ticks in w.calls.ticks(w.names).items():
        every_s = EVERY_S[int(name[1:]) % len(EXPRESSIONS)]
        if every_s:
            all_s = (ticks[-1].last_tick_ms - ticks[0].tick_ms) // 1000
            c.equal(f"{name}: ticks", sum(t.count for t in ticks), all_s // every_s + 1)
            c.check(f"{name}: of 60 days", all_s >= DAYS * DAY_S - 60, all_s)
    same, text = w.cluster.digests_equal()
    c.check("digests are equal on all nodes", same, text)
    w.cluster.stop()


if __name__ == "__main__":
    world = Outage()
    checks.run(*checks.bind(world, test_before, test_after, test_record),
               on_failure=world.cluster.print_logs)
