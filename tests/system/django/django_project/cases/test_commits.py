"""A job that is submitted inside a transaction exists exactly if it commits. The cluster has no worker."""
import asyncio
import contextlib
import itertools
import os
import random
import socket
import time
from datetime import timedelta
from unittest import mock

from asgiref.sync import async_to_sync, sync_to_async
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.db import DataError, connection, connections, transaction
from django.db.transaction import TransactionManagementError
from django.http import HttpResponse
from django.test import TestCase, TransactionTestCase, override_settings
from django.test.utils import CaptureQueriesContext
from django.urls import path
from django.utils import timezone
from django.utils.translation import gettext_lazy

from chronos_tasks import ApiError, BatchError, Client, JobRequest, Unavailable, context, testing
from chronos_tasks.django import _deferred, _outbox, app, immediate_submits, submit_on_commit, submit_via_outbox
from chronos_tasks.django.models import OutboxJob
from probes.tasks import echo
from shop.models import Order


def request_for(queue, value, **options):
    return echo.options(queue=queue, **options).request(value)


def view(request):
    Order.objects.create()
    app.client.submit(request_for(request.GET["queue"], request.GET["value"]))
    if request.GET["value"] == "declined":
        raise LookupError
    return HttpResponse()


async def async_view(request):
    job = await app.async_client.submit(request_for(request.GET["queue"], "outside"))
    with contextlib.suppress(LookupError):
        await sync_to_async(transaction.atomic(view))(request)
    return HttpResponse(job.id)


urlpatterns = [path("view", view), path("async", async_view)]


class OnlyDefault:
    def allow_migrate(self, database, app_label, **_):
        return database == "default"


@contextlib.contextmanager
def ending(commits, using=None):
    with transaction.atomic(using=using):
        yield
        transaction.set_rollback(not commits, using=using)


@contextlib.contextmanager
def ending_with_caught_error(using):
    """PostgreSQL rolls this transaction back, but Django reports a commit."""
    with transaction.atomic(using=using):
        yield
        with contextlib.suppress(DataError), connections[using].cursor() as cursor:
            cursor.execute("SELECT 1 / 0")


def without_commit_hooks():
    """Discards the hooks of the transaction, as the end of the process after its commit would."""
    connection.run_on_commit.clear()


class OwnQueue:
    @property
    def queue(self):
        return self._testMethodName

    def request(self, value, **options):
        return request_for(self.queue, value, **options)

    def submit(self, value, **options):
        return app.client.submit(self.request(value, **options))

    def values(self):
        return [job.input["value"] for job in app.client.jobs(queue=self.queue) if job.task][::-1]


@override_settings(ROOT_URLCONF=__name__)
class Commits(OwnQueue, TransactionTestCase):
    databases = {"default", "archive"}

    def test_relay_does_not_race_with_commit(self):
        """A relay that polls between the commit and its hook can belong to a deployment with another cluster."""
        relayed = []

        async def send(rows):
            relayed.extend(rows)
            return {}

        with mock.patch.object(timezone, "now", return_value=timezone.now()), transaction.atomic():
            transaction.on_commit(lambda: _outbox.finish(_outbox.Relay(_outbox._Table("default"), send).drain()))
            self.submit("first")
        self.assertEqual((relayed, self.values()), ([], ["first"]))

    def test_lazy_argument(self):
        self.assertRaisesRegex(TypeError, r"use str\(\) for a translation", echo.submit, gettext_lazy("Yes"))

    def test_generated_transactions(self):
        """Nests blocks and savepoints of two databases at random. A job needs the commit of all that surround it."""
        def submit(value):
            draw.choice([
                lambda: self.submit(value), lambda: app.client.submit_many([self.request(value)]),
                lambda: app.client.submit_batch([self.request(value)]), lambda: submit_on_commit(self.request(value)),
                lambda: self.submit(value, unique=self.queue, unique_conflict="wait"),
                lambda: async_to_sync(app.async_client.submit)(self.request(value))])()

        def run(depth):
            """Returns the values of the jobs that the block has kept."""
            kept = []
            for _ in range(draw.randint(1, 3)):
                commits, using = draw.random() < 0.7, draw.choice(["default", "default", "archive"])
                if depth == 4 or draw.random() < 0.4:
                    kept.append(next(numbers))
                    submit(kept[-1])
                elif connections[using].in_atomic_block and draw.random() < 0.3:
                    savepoint, inner = transaction.savepoint(using), run(depth + 1)
                    (transaction.savepoint_commit if commits else transaction.savepoint_rollback)(savepoint, using)
                    kept += inner * commits
                elif not (commits or connections[using].in_atomic_block) and draw.random() < 0.5:
                    with ending_with_caught_error(using):
                        run(depth + 1)
                else:
                    with ending(commits, using):
                        kept += run(depth + 1) * commits
            return kept

        numbers, expected = itertools.count(), []
        for seed in range(int(os.environ.get("SEEDS", "15"))):
            draw = random.Random(seed)
            with ending(draw.random() < 0.9):
                kept = run(0)
                self.assertEqual(sorted(self.values()), expected, f"seed {seed}, before the commit")
            expected += kept * (random.Random(seed).random() < 0.9)
            self.assertEqual(sorted(self.values()), expected, f"seed {seed}")
        self.assertEqual([OutboxJob.objects.using(alias).count() for alias in self.databases], [0, 0])

    def test_atomic_requests(self):
        self.client.raise_request_exception = False
        for aliases in (["default"], ["archive"], ["default", "archive"]):
            before = self.values()
            with contextlib.ExitStack() as stack, self.assertLogs("django.request"):
                for alias in aliases:
                    stack.enter_context(mock.patch.dict(connections[alias].settings_dict, ATOMIC_REQUESTS=True))
                for value in ("declined", "accepted"):
                    self.client.get("/view", {"queue": self.queue, "value": value})
            self.assertEqual(self.values(), [*before, "accepted"])

    async def test_async_view(self):
        for value in ("declined", "accepted"):
            response = await self.async_client.get(f"/async?queue={self.queue}&value={value}")
            self.assertTrue(response.content.startswith(b"j"))
        self.assertEqual(self.values(), ["outside", "outside", "accepted"])

    def test_coroutines(self):
        async def submit_all(value):
            await app.async_client.submit_many([self.request(value)])
            await app.async_client.submit_batch([self.request(value)])
            return await app.async_client.submit(self.request(value))

        async def with_own_block(commits):
            block = ending(commits)
            await sync_to_async(block.__enter__)()
            job = await submit_all(f"own {commits}")
            await sync_to_async(block.__exit__)(None, None, None)
            await sync_to_async(connections.close_all)()
            return (await job.info()).input

        async def blocking():
            self.submit("blocking")

        for commits in (False, True):
            with ending(commits):
                async_to_sync(submit_all)(commits)
        with self.assertRaisesRegex(TransactionManagementError, "rolled back"):
            asyncio.run(with_own_block(False))
        self.assertEqual(asyncio.run(with_own_block(True)), {"value": "own True"})
        with transaction.atomic():
            with self.assertRaisesRegex(TransactionManagementError, "submit_async"):
                async_to_sync(blocking)()
            with self.assertRaisesRegex(TransactionManagementError, "instead of asyncio.run"):
                asyncio.run(submit_all("unreachable"))
        self.assertEqual(self.values(), [True] * 3 + ["own True"] * 3)

    def test_handle(self):
        ids = []
        with transaction.atomic():
            transaction.on_commit(lambda: ids.append(job.id))
            job = self.submit(1)
            transaction.on_commit(lambda: ids.append(job.id))
            for use in (lambda: job.id, job.result, job.cancel):
                self.assertRaisesRegex(TransactionManagementError, "on_commit.*immediate_submits", use)
            self.assertEqual(repr(job), "<DeferredJob without an id>")
            savepoint = transaction.savepoint()
            discarded = self.submit(2)
            transaction.savepoint_rollback(savepoint)
        self.assertEqual((ids, job.info().input, repr(job)), ([job.id] * 2, {"value": 1}, f"<Job {job.id}>"))
        self.assertRaisesRegex(TransactionManagementError, "rolled back", discarded.info)
        self.assertEqual(self.values(), [1])

    def test_caught_database_error(self):
        for blocks in ([ending_with_caught_error("default")],
                       [ending(True, "default"), ending_with_caught_error("archive")]):
            with contextlib.ExitStack() as stack:
                for block in blocks:
                    stack.enter_context(block)
                job = self.submit("rolled back")
            self.assertRaisesRegex(TransactionManagementError, "rolled back", job.info)
        with transaction.atomic(), transaction.atomic(using="archive"):
            job = self.submit("rolled back")
            self.assertRaises(DataError, connection.cursor().execute, "SELECT 1 / 0")
        self.assertRaisesRegex(TransactionManagementError, "rolled back", job.info)
        with transaction.atomic():
            self.submit("kept")
            with self.assertRaises(DataError), transaction.atomic():
                connection.cursor().execute("SELECT 1 / 0")
        self.assertEqual(self.values(), ["kept"])

    def test_handle_after_django_has_skipped_the_hook(self):
        with self.assertRaises(ZeroDivisionError), transaction.atomic():
            transaction.on_commit(lambda: 1 / 0)
            job = self.submit(1)
        call_command("chronos_outbox", once=True)
        self.assertEqual((job.info().input, self.values()), ({"value": 1}, [1]))

    def test_handle_after_a_relay_was_faster(self):
        with transaction.atomic():
            transaction.on_commit(lambda: call_command("chronos_outbox", once=True))
            job, batch = self.submit(1), app.client.submit_batch([self.request(2)], self.request(3))
        self.assertEqual([job.info().input, batch.progress().total, batch.callback.info().input, self.values()],
                         [{"value": 1}, 1, {"value": 3}, [1, 2, 3]])

    def test_relay_finishes_every_call(self):
        app.client.schedule(self.queue, "0 0 1 1 *", self.request("run"))
        self.addCleanup(app.client.delete_schedule, self.queue)
        for commits in (False, True):
            with ending(commits):
                app.client.submit_many([self.request("first"), self.request("second", after=["#0"])])
                app.client.submit_batch([self.request("member")], self.request("callback", when="all_done"))
                app.client.trigger(self.queue)
                without_commit_hooks()
        rows = list(OutboxJob.objects.all())
        for _ in range(2):  # The second relay finds the rows that a killed one has not deleted.
            call_command("chronos_outbox", once=True)
            self.assertEqual(self.values(), ["first", "second", "member", "callback", "run"])
            OutboxJob.objects.bulk_create(rows)
        *_, second, first = app.client.jobs(queue=self.queue)
        self.assertEqual(second.raw["after"], [first.id])

    def test_keys_of_a_forked_process(self):
        self.submit_in_transactions("before")
        connections.close_all()
        if not (pid := os.fork()):
            try:
                self.submit_in_transactions("child")
            finally:
                os._exit(0)
        os.waitpid(pid, 0)
        self.submit_in_transactions("parent")
        self.assertEqual(self.values(), ["before"] * 2 + ["child"] * 2 + ["parent"] * 2)

    def submit_in_transactions(self, value):
        for _ in range(2):  # The first job of a process has a key of its own.
            with transaction.atomic():
                self.submit(value)

    def test_relay_leaves_a_new_batch_to_its_process(self):
        def relay_briefly():
            pauses = iter([False, False, False, True])
            _outbox.run_relay(app, "default", lambda _: next(pauses, True))
            self.assertEqual(self.values(), [])

        with transaction.atomic():
            transaction.on_commit(relay_briefly)
            app.client.submit_batch([self.request("member")])
        self.assertEqual(self.values(), ["member"])

    def test_trigger(self):
        app.client.schedule(self.queue, "0 0 1 1 *", self.request("run"))
        self.addCleanup(app.client.delete_schedule, self.queue)
        with self.assertLogs("chronos_tasks", "WARNING"), transaction.atomic():
            run, overlapping = app.client.trigger(self.queue), app.client.trigger(self.queue)
        self.assertEqual((run.info().finished, self.values(), OutboxJob.objects.count()), (False, ["run"], 0))
        self.assertRaisesRegex(ApiError, "skipped", overlapping.info)

    def test_invalid_calls_fail_before_the_commit(self):
        valid, invalid = self.request("valid"), self.request(1, labels={"order": 7})
        with transaction.atomic():
            self.assertRaises(ApiError, app.client.submit, invalid)
            self.assertRaises(ApiError, app.client.submit_batch, [valid, invalid])
            self.assertRaises(ApiError, app.client.submit_batch, [valid], invalid)
            self.assertRaises(ApiError, app.client.trigger, "any", {"a": 1.5})
            self.assertRaises(BatchError, app.client.submit_many, [valid, invalid])
            self.assertRaises(BatchError, app.client.submit_many, [valid, self.request(1, after=["#1"])], partial=True)
            self.assertRaises(TypeError, app.client.submit_many, [valid, JobRequest({"task": object()})])
            self.assertRaises(ValueError, app.client.submit_many, [valid] * 1000 + [self.request(1, after=["#0"])])
            self.assertRaisesRegex(TransactionManagementError, "refuse", self.submit, 1, unique="a",
                                   unique_conflict="refuse")
            with self.assertRaises(BatchError) as raised:
                app.client.submit_many([invalid, self.request("partial")], partial=True)
        self.assertEqual((self.values(), raised.exception.results[1].info().input), (["partial"], {"value": "partial"}))

    def test_rejection_after_the_commit(self):
        with self.assertLogs("chronos_tasks", "ERROR"), mock.patch.object(_deferred._Watcher, "add"):
            with transaction.atomic():
                rejected, _ = app.client.submit(JobRequest.http("not a URL")), self.submit("valid")
            self.assertRaisesRegex(ApiError, "stays in the outbox", rejected.info)
        self.assertEqual((self.values(), OutboxJob.objects.get().error[:16]), (["valid"], "INVALID_ARGUMENT"))
        self.assertEqual(checks.run_checks(databases=["default"]), [])
        OutboxJob.objects.update(created_at=timezone.now() - timedelta(seconds=61))
        warning, = checks.run_checks(databases=["default"])
        self.assertRegex(warning.msg, "more than a minute: 1 .*INVALID_ARGUMENT")
        self.assertNotIn("worker is running", warning.msg)
        OutboxJob.objects.update(retry_at=timezone.now() - timedelta(seconds=31))
        self.assertRegex(checks.run_checks(databases=["default"])[0].msg, "INVALID_ARGUMENT.*worker is running")

    def test_outage(self):
        """The commit does not fail, only the first one waits, and the process submits its rows afterwards."""
        reserved = socket.socket()  # This port refuses connections.
        self.addCleanup(reserved.close)
        reserved.bind(("127.0.0.1", 0))
        unreachable = Client(f"127.0.0.1:{reserved.getsockname()[1]}", timeout=0.2)
        with mock.patch.multiple(app.client, _calls=unreachable._calls, _transport=unreachable._transport), \
                self.assertLogs("chronos_tasks", "ERROR") as logs:
            for value in range(3):
                with transaction.atomic():
                    job = self.submit(value)
            self.assertEqual(len(logs.output), 1)
            self.assertRaisesRegex(Unavailable, "do not repeat", job.info)
        deadline = time.monotonic() + 60
        while OutboxJob.objects.exists() and time.monotonic() < deadline:
            time.sleep(0.05)
        self.assertEqual(sorted(self.values()), [0, 1, 2])

    def test_transaction_is_one_call(self):
        with CaptureQueriesContext(connection) as queries, transaction.atomic():
            for value in range(50):
                self.submit(value)
        statements = [query["sql"].split()[0] for query in queries if "chronos_tasks_outbox" in query["sql"]]
        self.assertEqual((statements, self.values()), (["INSERT"] * 50 + ["SELECT", "DELETE"], list(range(50))))

    def test_immediate_submits(self):
        with ending(False):
            with immediate_submits():
                self.assertEqual(self.submit("immediate").info().state, "pending")
            self.submit("rolled back")
        self.assertEqual(self.values(), ["immediate"])

    def test_without_autocommit(self):
        transaction.set_autocommit(False)
        try:
            for end in (transaction.rollback, transaction.commit):
                Order.objects.create()
                self.assertRaisesRegex(TransactionManagementError, "autocommit is off", self.submit, 1)
                with mock.patch.object(_deferred._Watcher, "add"):
                    submit_via_outbox(self.request(end.__name__))
                end()
            self.submit("afterwards")
        finally:
            transaction.set_autocommit(True)
        call_command("chronos_outbox", once=True)
        self.assertEqual(self.values(), ["afterwards", "commit"])

    def test_databases_without_an_outbox(self):
        for alias in self.databases:
            _deferred._checked.clear()
            with ending(False, alias):
                connections[alias].cursor().execute("DROP TABLE chronos_tasks_outbox")
                self.assertRaisesRegex(ImproperlyConfigured, f"migrate --database {alias}", self.submit, 1)
            with ending(False, "default"), ending(False, "archive"):
                connections[alias].cursor().execute("DROP TABLE chronos_tasks_outbox")
                self.assertRaisesRegex(ImproperlyConfigured, f"migrate --database {alias}", self.submit, 1)

    def test_read_only_transaction(self):
        with transaction.atomic(using="archive"):
            self.submit("writable")
        with transaction.atomic(using="archive"):
            connections["archive"].cursor().execute("SET TRANSACTION READ ONLY")
            self.assertEqual(self.submit("read-only").info().state, "pending")
        self.assertEqual(self.values(), ["writable", "read-only"])

    @override_settings(DATABASE_ROUTERS=[OnlyDefault()])
    def test_database_that_a_router_excludes(self):
        """Its transaction could be rolled back although the other one commits, unless both belong to a request."""
        def assert_rejected():
            self.assertRaisesRegex(ImproperlyConfigured, "archive, but a router", self.submit, "rejected")

        with transaction.atomic(using="archive"):
            assert_rejected()
        with transaction.atomic(), transaction.atomic(using="archive"):
            assert_rejected()
            submit_via_outbox(self.request("selected"), using="default")
        with transaction.atomic(using="archive"):
            connections["archive"].cursor().execute("SET TRANSACTION READ ONLY")
            self.submit("read-only")
        with mock.patch.dict(connection.settings_dict, ATOMIC_REQUESTS=True), \
                mock.patch.dict(connections["archive"].settings_dict, ATOMIC_REQUESTS=True):
            with self.assertRaises(LookupError), self.assertLogs("django.request"):
                self.client.get("/view", {"queue": self.queue, "value": "declined"})
            self.client.get("/view", {"queue": self.queue, "value": "accepted"})
            with transaction.atomic(), transaction.atomic(using="archive"), transaction.atomic(using="archive"):
                assert_rejected()
        self.assertEqual(self.values(), ["selected", "read-only", "accepted"])

    def test_hook_of_the_application_fails_between_two_commits(self):
        with transaction.atomic(using="archive"):
            with self.assertRaises(ZeroDivisionError), transaction.atomic():
                transaction.on_commit(lambda: 1 / 0)
                with ending(False):
                    self.submit("rolled back")
                self.submit("committed")
        self.assertEqual(self.values(), ["committed"])

    def test_batch_of_a_retried_task(self):
        @app.task
        def plan(value):
            with transaction.atomic():
                app.client.submit_batch([self.request(value)])

        for value in ("same", "same", "other"):
            testing.run(app, plan.request(value))
        self.assertEqual(self.values(), ["same", "other"])


@override_settings(ROOT_URLCONF=__name__)
class InTestCase(OwnQueue, TestCase):
    databases = {"default", "archive"}

    def test_job_does_not_reach_the_cluster(self):
        self.submit("test")
        with transaction.atomic():
            self.submit("block")
        self.assertEqual(self.values(), [])
        self.assertEqual(self.submit("used").info().input, {"value": "used"})
        with self.captureOnCommitCallbacks(execute=True):
            self.submit("executed")
        self.assertEqual(self.values(), ["used", "executed"])

    def test_capture(self):
        with testing.capture(app) as submitted:
            self.submit("test")
            for commits in (False, True):
                with ending(commits):
                    with transaction.atomic():
                        self.submit(commits)
                    with ending(False):
                        self.submit("savepoint")
                    self.assertEqual(len(submitted), 1)
            with transaction.atomic(savepoint=False), transaction.atomic(using="archive"):
                app.client.submit_many([self.request("two databases")])
            submit_on_commit(self.request("explicit"))
        self.assertEqual(submitted, list(map(self.request, ("test", True, "two databases", "explicit"))))
        self.assertEqual((self.values(), OutboxJob.objects.count()), ([], 0))

    def test_batch_with_other_times_and_order(self):
        values = [1, 2]

        @app.task(retry=1)
        def plan_twice():
            values.reverse()
            with transaction.atomic():
                app.client.submit_batch([self.request(value, total_timeout=100 + values[0]) for value in values])
            if values[0] == 2:
                raise ConnectionError

        with testing.eager(app):
            job = plan_twice.submit()
            self.assertEqual((job.wait().attempt, len(list(job.children()))), (2, 1))

    def test_interrupted_task(self):
        @app.task
        def store_rows(attempts):
            for value in attempts[context().attempt - 1]:
                with transaction.atomic():
                    self.submit(value.rstrip("!"))
                    transaction.set_rollback(value.endswith("!"))
            context().stage("first", int)
            context().stage("second", int)

        for first, second, expected in ((["a"], ["a", "b"], "ab"), (["a!"], ["a"], "a"), (["a!", "a"], ["a"], "a"),
                                        (["a"], ["a", "a"], "aaa"), (["a", "b"], ["c", "b"], "abbc")):
            with self.subTest(first=first, second=second), testing.eager(app, interrupt=True):
                job = store_rows.submit([first, second])
                self.assertEqual((job.wait().attempt, len(list(job.children()))), (2, len(expected)))

    def test_eager(self):
        @app.task(unique="chain", unique_conflict="wait")
        def count_down(number: int) -> int:
            with transaction.atomic():
                if number:
                    count_down.submit(number - 1)
                Order.objects.create()
            return Order.objects.count() // number

        with testing.eager(app, propagate=True):
            with transaction.atomic():
                batch = app.client.submit_batch([self.request(1)], self.request(2))
                self.assertRaises(TransactionManagementError, batch.progress)
            self.assertEqual((list(batch.results()), batch.callback.result()), ([1], 2))
            with self.assertRaises(ZeroDivisionError), transaction.atomic():
                count_down.submit(2)
        self.assertEqual(Order.objects.count(), 3)

    def test_atomic_requests_in_test(self):
        with mock.patch.dict(connection.settings_dict, ATOMIC_REQUESTS=True), testing.capture(app) as submitted:
            with self.assertRaises(LookupError), self.assertLogs("django.request"):
                self.client.get("/view", {"queue": self.queue, "value": "declined"})
            self.client.get("/view", {"queue": self.queue, "value": "accepted"})
        self.assertEqual(submitted, [self.request("accepted")])

    async def test_async_test(self):
        with testing.eager(app):
            self.assertEqual(await (await app.async_client.submit(self.request(1))).result(), 1)
            self.assertEqual(self.submit(2).result(), 2)
