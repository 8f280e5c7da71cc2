"""A shop's tasks, wrappers and tests, as written for the Python SDK of release 0.10.0. This file is frozen."""
from __future__ import annotations

import asyncio
import subprocess
import sys
import unittest
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timezone
from typing import Any

from chronos_tasks import (ApiError, App, AsyncClient, Batch, Client, Job, JobRequest, Run, ScheduleChanges,
                           ScheduleInfo, ScheduleRequest, Step, testing)

NAME = "python-0-10"
WAIT = 120
events: list[str] = []


class AuditedClient(Client):
    def schedule_many(self, requests: Iterable[ScheduleRequest]) -> ScheduleChanges:
        events.append("store")
        return super().schedule_many(requests)

    def get_schedule(self, name: str) -> ScheduleInfo | None:
        return super().get_schedule(name)

    def schedules(self, *, prefix: str = "", labels: Mapping[str, str] | None = None, only_paused: bool = False,
                  only_unhealthy: bool = False) -> Iterator[ScheduleInfo]:
        return super().schedules(prefix=prefix, labels=labels, only_paused=only_paused, only_unhealthy=only_unhealthy)

    def next_runs(self, name: str, count: int = 10) -> list[datetime]:
        return super().next_runs(name, count)

    def pause_schedule(self, name: str, *, until: datetime | None = None, reason: str = "") -> None:
        events.append(f"pause {reason}")
        super().pause_schedule(name, until=until, reason=reason)

    def resume_schedule(self, name: str) -> None:
        events.append("resume")
        super().resume_schedule(name)

    def trigger(self, name: str, params: Any = None, *, ignore_overlap: bool = False,
                idempotency_key: str | None = None, run_dependents: bool | None = None) -> Run:
        return super().trigger(name, params, ignore_overlap=ignore_overlap, idempotency_key=idempotency_key,
                               run_dependents=run_dependents)


class AuditedApp(App):
    def sync_schedules(self, *, dry_run: bool = False, prune_paused: bool = False, prune_whole_source: bool = False,
                       take_over: bool = False) -> ScheduleChanges:
        events.append("synchronize")
        return super().sync_schedules(dry_run=dry_run, prune_paused=prune_paused,
                                      prune_whole_source=prune_whole_source, take_over=take_over)


app = AuditedApp(NAME, timeout=WAIT)


@app.task
def price(count: int) -> int:
    return 3 * count


@app.task
def total() -> int:
    return sum(app.client.batch().results())


@app.task
def quote(count: int) -> Job[int]:
    return price.submit(count)


@app.task
def invoice(counts: list[int]) -> Batch[int]:
    return app.client.submit_batch((price.request(count) for count in counts), total.request())


app.schedule("steps", "@manual", [Step("first", price.request(1)), Step("second", price.request(2), after=["first"])])


class UnitTests(unittest.TestCase):
    def test_a_parent_has_the_result_of_its_child(self) -> None:
        with testing.eager(app):
            results: tuple[int, int] = quote.submit(2).result(), invoice.submit([1, 2]).result()
        self.assertEqual(results, (6, 9))


class ClusterTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        app.sync_schedules()
        worker = subprocess.Popen([sys.executable, __file__, "worker"])
        cls.addClassCleanup(worker.wait)
        cls.addClassCleanup(worker.terminate)

    def setUp(self) -> None:
        events.clear()

    def test_relatives(self) -> None:
        parent = quote.submit(2)
        self.assertEqual(parent.result(WAIT), 6)
        child, = parent.children("completed")
        self.assertEqual((child.parent_id, child.id, child.result_omitted), (parent.id, parent.info().child_id, False))

    def test_the_id_of_a_run(self) -> None:
        run = app.client.trigger("steps", run_dependents=False)
        self.assertEqual(app.client.job(run.id).result(WAIT, first_step=True), 3)
        self.assertEqual(run.wait(WAIT).steps["second"].result, 6)

    def test_a_schedule_for_each_customer(self) -> None:
        client, name = AuditedClient(timeout=WAIT), "python-customer-ada"
        requests = [ScheduleRequest(name, "0 8 1 1 *", JobRequest.command(["true"]), time_zone="Europe/London")]
        self.assertEqual((client.schedule_many(requests).created, client.schedule_many(requests).updated), ([name], []))
        self.assertEqual([(run.month, run.hour) for run in client.next_runs(name, 2)], [(1, 8)] * 2)
        until = datetime(2190, 1, 1, tzinfo=timezone.utc)
        client.pause_schedule(name, until=until, reason="unpaid")
        paused, = client.schedules(prefix="python-customer-", only_paused=True)
        self.assertEqual((paused.name, paused.paused_until, paused.pause_reason), (name, until, "unpaid"))
        client.resume_schedule(name)
        found = asyncio.run(AsyncClient(timeout=WAIT).get_schedule(name))
        self.assertEqual(found and (found.paused, found.health, found.time_zone), (False, "ok", "Europe/London"))
        client.delete_schedule(name)
        self.assertIsNone(client.get_schedule(name))
        self.assertEqual(events, ["store", "store", "pause unpaid", "resume"])

    def test_deleting_all_schedules_needs_a_confirmation(self) -> None:
        before, after = (AuditedApp(f"{NAME}-other", timeout=WAIT) for _ in range(2))
        before.schedule("report", "@manual", JobRequest.command(["true"]))
        before.sync_schedules()
        self.assertRaises(ApiError, after.sync_schedules)
        self.assertEqual(after.sync_schedules(prune_whole_source=True).deleted, [f"{NAME}-other.report"])
        self.assertEqual(events, ["synchronize"] * 3)


if __name__ == "__main__":
    if sys.argv[1:] == ["worker"]:
        app.run(processes=1, drain_timeout=1)
    else:
        unittest.main()
