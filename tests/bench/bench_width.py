#!/usr/bin/env tools/python
"""Measures what many schedules, workers, queues and waiting jobs cost the event loop.

Usage: bench_width.py CHRONOS [--only kinds|overview|delayed] [--scale FRACTION]

Each part starts one node. All figures are CPU time of the event-loop thread, so other load on the machine has little
effect on them. The script also works with release 0.6.0.

kinds     300 busy workers finish tasks while 1 or 1,000 pairs of task and queue wait. One other worker is idle.
overview  The calls of the dashboard's overview, with 100,000 schedules, 4,000 polling workers and 1,000 queues. They
          are repeated after 1% of the schedules have failed, and after all have.
delayed   The search for queued jobs among a million delayed ones.
"""
import argparse
import asyncio
import json
import pathlib
import random
import resource
import statistics
import time

from tests.system.lib.cluster import Cluster, cli

TASKS = [f"task{k}" for k in range(50)]
RUNS = 5
POLL_S = 5  # the longest wait of a poll
OVERVIEW = ["/v1/cluster?with_verdict=true&omit_workers=true",
            "/v1/schedules?only_unwell=true&page_size=200",
            "/v1/schedules?soonest_first=true&with_recent=true&page_size=5",
            "/v1/queues?period=ACTIVITY_PERIOD_HOUR&omit_task_intervals=true&page_size=1000",
            "/v1/jobs?open_failures=true&group_by_error=true",
            "/v1/jobs?waiting=WAIT_REASON_RETRYING&group_by_error=true",
            "/v1/cluster?with_verdict=true",  # The other pages load this one.
            "/metrics"]


class Rejected(Exception):
    pass


class Link:
    """An HTTP connection. A thread for each of 4,000 workers would cost more than the node does."""

    def __init__(self, node):
        self.node, self.streams = node, None

    async def send(self, path, value=None, method="POST"):
        reader, writer = self.streams = self.streams or await asyncio.open_connection("127.0.0.1", self.node.port)
        body = b"" if value is None else json.dumps(value).encode()
        writer.write(f"{method if body else 'GET'} {path} HTTP/1.1\r\nHost: {self.node.address}\r\n"
                     "Prefer: return=minimal\r\nContent-Type: application/json\r\n"
                     f"Content-Length: {len(body)}\r\n\r\n".encode() + body)
        head = (await reader.readuntil(b"\r\n\r\n")).lower()
        text = await reader.readexactly(int(head.split(b"content-length:")[1].split()[0]))
        if head.split()[1] in (b"503", b"504") and path == "/v1/workers/poll":  # The machine is overloaded.
            return await self.send(path, value)
        if not head.split()[1].startswith(b"2"):
            raise Rejected(f"{path}: {text[:300]!r}")
        return text

    async def call(self, path, value=None):
        return json.loads(await self.send(path, value))


class Bench:
    def __init__(self):
        # The workers must stay alive while their polls are suspended.
        flags = ["--worker.lease", "10m", "--limits.connections_per_address", "8192"]
        self.node = Cluster(1, workers=False, flags=flags).nodes[0]
        self.workers = []
        self.done = 0
        self.may_poll = asyncio.Event()
        self.may_poll.set()

    def stop(self):
        for worker in self.workers:
            worker.cancel()
        self.node.kill()

    def loop_ms(self):
        path = pathlib.Path(f"/proc/{self.node.pid}/task/{self.node.pid}/schedstat")
        return int(path.read_text("ascii").split()[0]) / 1e6

    async def post_all(self, requests, width=32):
        async def post():
            link = Link(self.node)
            for path, value in requests:
                await link.send(path, value)
        await asyncio.gather(*(post() for _ in range(width)))

    async def submit(self, count, spec):
        batches = (range(first, min(first + 500, count)) for first in range(0, count, 500))
        await self.post_all((("/v1/jobs/batch", {"jobs": [{"spec": spec(k)} for k in batch]}) for batch in batches), 2)

    async def add_worker(self, tasks, slots=1, hold_s=0.0, outcome="COMPLETED"):
        link, rng = Link(self.node), random.Random(len(self.workers))
        fields = {"tasks": tasks, "slots": slots}

        async def work(response):
            while True:
                reports = [{"attempt": a["attempt"], "outcome": f"ATTEMPT_OUTCOME_{outcome}", "started": True}
                           for a in response.get("assignments", [])]
                if reports:
                    await asyncio.sleep(hold_s * rng.uniform(0.5, 1.5))
                await self.may_poll.wait()
                request = fields | {"cursor": response["cursor"], "reports": reports}
                response = await link.call("/v1/workers/poll", request)
                self.done += len(reports)
        self.workers.append(asyncio.create_task(work(await link.call("/v1/workers/poll", fields | {"no_wait": True}))))

    async def until_done(self, count):
        while self.done < count:
            for worker in self.workers:
                if worker.done():
                    worker.result()
            await asyncio.sleep(0.05)

    async def report(self, what, action):
        """Prints the lowest cost of @action."""
        costs = []
        while len(costs) < RUNS and sum(costs) < 2000:
            before = self.loop_ms()
            note = await action()
            costs.append(self.loop_ms() - before)
        print(f"{min(costs):9.1f} ms  {what}  ({note})", flush=True)

    async def report_get(self, path):
        link = Link(self.node)

        async def get():
            started = time.monotonic()
            try:
                text = await link.send(path)
            except Rejected:  # Earlier releases lack these parameters.
                text = await link.send(path.replace("with_verdict=true", "").replace("&omit_workers=true", ""))
            return f"{len(text) // 1024} KiB, {(time.monotonic() - started) * 1000:.0f} ms until the response"
        await self.report(path, get)

    async def report_command(self, *args):
        async def run():
            lines = (await asyncio.to_thread(cli, *args, address=self.node.address, seconds=300))[1].splitlines()
            counts = [word for word in "".join(lines[:1]).split() if word.startswith("broken=")]
            return ", ".join([f"{len(lines)} lines", *counts])
        await self.report("chronos " + " ".join(args), run)


async def task_us(kinds, fair):
    b = Bench()
    for k in range(20 if fair else 0):
        await Link(b.node).send(f"/v1/queues/q{k}", {"settings": {"fair": True}}, "PUT")
    await b.submit(10000, lambda k: {"task": {"name": TASKS[k % kinds % 50]}, "queue": f"q{k % kinds // 50}"})
    await b.add_worker(["other"])
    for _ in range(300):
        await b.add_worker(TASKS, hold_s=1.0)
    await b.until_done(b.done + 600)
    costs = []
    for _ in range(RUNS):
        done, before = b.done, b.loop_ms()
        await b.until_done(done + 300)
        costs.append((b.loop_ms() - before) * 1000 / (b.done - done))
    b.stop()
    return statistics.median(costs)


async def measure_kinds(_scale):
    for fair in (False, True):
        one, many = await task_us(1, fair), await task_us(1000, fair)
        print(f"A task{' of a fair queue' if fair else ''} takes {one:.0f} µs with one kind, and {many:.0f} µs with "
              f"1,000: {many / one:.2f} times as much", flush=True)


async def measure_overview(scale):
    b, schedules, workers, queues = Bench(), int(100_000 * scale), int(4000 * scale), int(1000 * scale)
    hour = time.gmtime().tm_hour + 2  # no tick is due during the run
    before = b.loop_ms()
    await b.post_all(("/v1/schedules", {"spec": {"name": f"s{k}", "cron": [f"{k % 60} {(hour + k % 20) % 24} * * *"],
                                                 "time_zone": "UTC", "job": {"task": {"name": "tick"}}}})
                     for k in range(schedules))
    print(f"{(b.loop_ms() - before) / schedules:9.3f} ms  creating a schedule", flush=True)
    await b.submit(queues, lambda k: {"task": {"name": TASKS[k % 20]}, "queue": f"q{k}", "delay_ms": 86_400_000})
    await b.add_worker(["tick"], slots=500, outcome="FAILED")
    for _ in range(workers // 50):
        await asyncio.gather(*(b.add_worker(TASKS[:20], slots=4) for _ in range(50)))
    order = random.Random(1).sample(range(schedules), schedules)
    for failed in (0, schedules // 100, schedules):
        await b.post_all((f"/v1/schedules/s{k}/trigger", {}) for k in order[b.done:failed])
        await b.until_done(failed)
        print(f"With {schedules} schedules, of which {failed} have failed, {workers} workers and {queues} queues:")
        before, started = b.loop_ms(), time.monotonic()
        await asyncio.sleep(POLL_S)
        print(f"{(b.loop_ms() - before) / (time.monotonic() - started):9.1f} ms  one second of polls and periodic work")
        b.may_poll.clear()  # Otherwise a call that waits longer for the CPU would be charged for more polls.
        await asyncio.sleep(POLL_S)
        for path in OVERVIEW:
            await b.report_get(path)
        await b.report_command("check")
        await b.report_command("status")
        b.may_poll.set()
    b.stop()


async def measure_delayed(scale):
    b, jobs = Bench(), int(1_000_000 * scale)
    await b.submit(1, lambda k: {"task": {"name": "queued"}})
    await b.submit(jobs, lambda k: {"task": {"name": "delayed"}, "delay_ms": 86_400_000})
    print(f"With {jobs} delayed jobs:")
    await b.report_command("job", "list", "--waiting", "queued")
    b.stop()


def main():
    parts = {"kinds": measure_kinds, "overview": measure_overview, "delayed": measure_delayed}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("chronos")
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the sizes of overview and delayed")
    args = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    for name in [args.only] if args.only else parts:
        asyncio.run(parts[name](args.scale))


if __name__ == "__main__":
    main()
