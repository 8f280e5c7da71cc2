"""The rules of the outbox, against a real cluster and a running worker."""
import contextvars
import json
import socket
from decimal import Decimal
from unittest import mock

from asgiref.sync import sync_to_async
from django.core.management import CommandError, call_command
from django.db import transaction
from django.test import TestCase, TransactionTestCase

from chronos_tasks import ApiError, Client, JobRequest, testing
from chronos_tasks.django import _outbox, app, submit_on_commit, submit_via_outbox
from chronos_tasks.django.models import OutboxJob
from probes.tasks import echo, order_count
from shop.models import Invoice, Order
from shop.tasks import bill

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
tenant = contextvars.ContextVar("tenant", default="none")


@app.around_submit
def add_tenant(requests):
    for request in requests:
        request.spec["labels"] = {**request.spec.get("labels", {}), "tenant": tenant.get()}
    yield


def store(request):
    """Leaves a row in the table, as a process that dies after its commit does."""
    with transaction.atomic():
        submit_via_outbox(request)
        transaction.get_connection().run_on_commit.clear()


def relay(**options):
    call_command("chronos_outbox", once=True, **options)


class Submits(TransactionTestCase):
    databases = {"default", "archive"}

    def request(self, value, **options):
        return echo.options(queue=self._testMethodName, **options).request(value)

    def jobs(self):
        return list(app.client.jobs(queue=self._testMethodName))[::-1]

    def values(self):
        return [job.input["value"] for job in self.jobs()]

    def test_outbox_rejects_what_the_cluster_never_accepts(self):
        for request, field in ((self.request("x" * 300_000), "input"),
                               (echo.options(unique="é" * 65).request(1), "key"),
                               (echo.options(unique="a\0b").request(1), "key"),
                               (self.request(1, max_delay=1), "max_delay"), (self.request(1, limit_key=7), "limit_key"),
                               (self.request(1, labels={"order": 7}), "labels"), (JobRequest.task("a b"), "name")):
            with self.assertRaisesRegex(ApiError, field):
                submit_via_outbox(request)
        self.assertFalse(OutboxJob.objects.exists())

    def test_only_commits_submit(self):
        for submit in (submit_on_commit, submit_via_outbox):
            before = self.values()
            with transaction.atomic():
                submit(self.request("rolled back"))
                transaction.set_rollback(True)
            with transaction.atomic():
                value = ["committed"]
                submit(self.request(value))
                value.append("changed later")
                with transaction.atomic():
                    submit(self.request("savepoint"))
                    transaction.set_rollback(True)
                self.assertEqual(self.values(), before)
            submit(self.request("autocommit"))
            self.assertEqual(self.values(), [*before, ["committed"], "autocommit"])

    def test_invalid_request_aborts_the_transaction(self):
        for submit in (submit_on_commit, submit_via_outbox):
            for request in (JobRequest.task("echo", object()), echo):
                with self.assertRaises(TypeError), transaction.atomic():
                    Order.objects.create()
                    submit(request)
        self.assertEqual(Order.objects.count(), 0)

    def test_other_database(self):
        with transaction.atomic(using="archive"):
            submit_on_commit(self.request("hook"), using="archive")
            submit_via_outbox(self.request("row"), using="archive")
            self.assertEqual(self.values(), [])
        self.assertEqual(self.values(), ["hook", "row"])
        with transaction.atomic():
            with transaction.atomic(using="archive"):
                submit_via_outbox(self.request("selected"), using="archive")
            transaction.set_rollback(True)
        self.assertEqual(self.values(), ["hook", "row", "selected"])

    def test_outbox_keeps_the_request(self):
        value = {"text": "a\0b", "number": 1e20}
        token = tenant.set("acme")
        store(self.request(value, traceparent=TRACEPARENT))
        tenant.reset(token)
        relay()
        job, = self.jobs()
        self.assertEqual(repr(app.client.job(job.id).result(60)), repr(value))
        self.assertEqual((job.raw["traceparent"], job.raw["spec"]["labels"]), (TRACEPARENT, {"tenant": "acme"}))

    def test_outbox_honors_idempotency_keys(self):
        for value in ("first", "first", "conflicting"):
            store(self.request(value, idempotency_key="order-1"))
        with self.assertRaisesRegex(CommandError, "remain in the outbox: 1"), self.assertLogs("chronos_tasks", "ERROR"):
            relay()
        row = OutboxJob.objects.get()
        self.assertEqual((self.values(), row.error[:14], row.retry_at), (["first"], "ALREADY_EXISTS", None))
        with testing.capture(app) as submitted:
            relay()
            self.assertEqual(submitted, [])
            OutboxJob.objects.update(retry_at=row.created_at)
            relay()
        self.assertEqual([request.spec["task"]["input"] for request in submitted], [{"value": "conflicting"}])

    def test_batch_with_a_used_key(self):
        def submit(value):
            with transaction.atomic():
                return app.client.submit_batch([self.request(value)], idempotency_key="import-1")

        self.assertEqual(submit("first").id, submit("first").id)
        with self.assertLogs("chronos_tasks", "ERROR"):
            submit("conflicting")
        row = OutboxJob.objects.get()
        self.assertRegex(row.error, "^ALREADY_EXISTS.*other members")
        self.assertIsNone(row.retry_at)

    def replacement(self, value, key="a", **options):
        return self.request(value, unique=f"{self._testMethodName}:{key}", unique_conflict="replace", delay=3600,
                            **options)

    def test_rejected_row_holds_its_key(self):
        app.client.submit(self.request("other", idempotency_key="taken"))
        store(self.replacement("suspended", "b", idempotency_key="taken"))
        store(self.replacement("b", "b"))
        store(self.replacement(1))
        OutboxJob.objects.filter(id=OutboxJob.objects.latest("id").id).update(request="{}")
        for request in (self.replacement(2), self.replacement(3), self.replacement("c", "c")):
            store(request)
        with self.assertRaisesRegex(CommandError, "remain in the outbox: 5"), self.assertLogs("chronos_tasks") as logs:
            relay()
        self.assertIn("wait for a rejected row with the same unique key: 3 ", logs.output[-1])
        self.assertEqual(self.values(), ["other", "c"])
        OutboxJob.objects.filter(error__startswith="ALREADY_EXISTS").delete()
        OutboxJob.objects.exclude(error="").update(request=json.dumps({"spec": self.replacement(1).spec, "fields": {}}))
        relay()
        self.assertEqual((self.values(), OutboxJob.objects.count()), (["other", "c", "b", 1, 2, 3], 0))

    def test_row_is_retried_while_its_unique_key_is_held(self):
        holder = app.client.submit(self.replacement("holder"))
        store(self.request("later", unique=f"{self._testMethodName}:a", unique_conflict="refuse"))
        with self.assertRaises(CommandError), self.assertLogs("chronos_tasks", "ERROR"):
            relay()
        holder.cancel()
        relay()
        self.assertEqual(self.values(), ["holder", "later"])

    def test_outage_is_not_a_rejection(self):
        for value in (1, 2):
            store(self.replacement(value))
        with mock.patch.object(app, "client", Client(self.unused_address(), timeout=0.1)), \
                self.assertRaises(CommandError), self.assertLogs("chronos_tasks") as logs:
            relay()
        self.assertRegex(logs.output[-1], "wait until the cluster can store")
        self.assertNotIn("delete", "".join(logs.output))

    def unused_address(self):
        """Returns a port that is reserved, and refuses connections."""
        reserved = socket.socket()
        self.addCleanup(reserved.close)
        reserved.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{reserved.getsockname()[1]}"

    def test_late_relay_does_not_replace_a_newer_job(self):
        for value in (1, 2):
            store(self.replacement(value))
        stale = list(OutboxJob.objects.order_by("id")[:1])
        with mock.patch("django.db.models.QuerySet._raw_delete", side_effect=SystemExit), self.assertRaises(SystemExit):
            relay()
        self.assertEqual(self.values(), [1, 2])
        relay()
        OutboxJob.objects.bulk_create(stale)  # A late relay has read the row before it was deleted.
        _outbox.submit_committed(app, app.client._calls, "default", stale, "due")
        self.assertEqual([(job.input["value"], job.state) for job in self.jobs()], [(1, "cancelled"), (2, "pending")])

    def test_commit_submits_the_earlier_rows_of_its_key(self):
        store(self.replacement(1))
        store(self.replacement("other key", "b"))
        submit_via_outbox(self.replacement(2))
        self.assertEqual((self.values(), OutboxJob.objects.count()), ([1, 2], 1))

    def test_positions_are_rejected(self):
        for submit in (submit_on_commit, submit_via_outbox):
            with self.assertRaisesRegex(ValueError, "only in submit_many"):
                submit(self.request(1, after=["#0"]))
        self.assertEqual(OutboxJob.objects.count(), 0)

    def test_unusable_rows_do_not_stop_the_relay(self):
        large = "x" * 200_000
        store(self.request(large))
        specs = (self.request(1, after=["#0"]).spec, [], {"task": large * 6}, {"a\0b": 1}, {"task": "\ud800"})
        texts = ["{", "[]", "{}", *(json.dumps({"spec": spec, "fields": {}}) for spec in specs)]
        OutboxJob.objects.bulk_create(OutboxJob(request=text) for text in texts)
        for _ in range(5):
            store(self.request(large))
        with self.assertRaisesRegex(CommandError, "remain in the outbox: 8"), self.assertLogs("chronos_tasks", "ERROR"):
            relay()
        self.assertEqual([row.error[:16] for row in OutboxJob.objects.all()], ["INVALID_ARGUMENT"] * 8)
        self.assertEqual(len(self.jobs()), 6)

    def test_rejected_row_stays(self):
        store(JobRequest.http("not a URL"))
        store(self.request("valid"))
        with self.assertRaisesRegex(CommandError, "remain in the outbox: 1"), self.assertLogs("chronos_tasks", "ERROR"):
            relay()
        self.assertEqual(self.values(), ["valid"])
        self.assertIn("INVALID_ARGUMENT", OutboxJob.objects.get().error)


class UnitTests(TestCase):
    def test_capture_and_run(self):
        with testing.capture(app) as submitted, self.captureOnCommitCallbacks(execute=True):
            self.client.post("/checkout", {"amount": "9.90"})
            submit_on_commit(echo.request(1))
            relay()
        self.assertEqual([request.spec["task"]["name"] for request in submitted], [bill.name, echo.name])
        testing.run(app, submitted[0])
        self.assertEqual(Invoice.objects.get().amount, Decimal("9.90"))

    def test_eager_tasks_share_the_transaction(self):
        @app.task
        async def count_orders() -> int:
            return await sync_to_async(Order.objects.count)()

        with testing.eager(app, propagate=True):
            self.client.post("/checkout", {"amount": "9.90"})
            relay()
            self.assertEqual((Invoice.objects.get().amount, count_orders.submit().result()), (Decimal("9.90"), 1))


class AsyncHandlers(TestCase):
    def test_run_uses_the_connection_of_the_test(self):
        Order.objects.create()
        self.assertEqual(testing.run(app, order_count.request()), Order.objects.count())
