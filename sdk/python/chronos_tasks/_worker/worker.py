"""The worker's parent process, which speaks the worker protocol and never runs a handler.

Synchronous, isolated async and shared async handlers have different capacities, so each kind has its own pool and
registers as a separate worker. So does each queue with its own concurrency. Everything here runs on one event loop in
the main thread.
"""
from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
import functools
import inspect
import itertools
import math
import signal
import time
from typing import Any

from .._client.calls import backoff
from .._common.errors import ApiError, ChronosError
from .._common.http import (BODY_WEIGHT, AsyncTransport, Endpoints, Request, Unreachable, connection_error,
                            fits_one_body, weight)
from .._common.jobs import declared_options, to_json
from .._common.log import log
from .._common.log_thread import LogThread
from .._common.release import DECLARATIONS_LEVEL, check_level
from .._common.version import __version__
from .._handler.context import OUTPUT_BYTES, Ending, failure
from .._handler.execute import success_hooks
from .attempt import RELEASED, Attempt, Key, State, key_of
from .channel import CONFIRMED, DRAINING, SHUTTING_DOWN
from .declared import DeclaredSchedules
from .isolated_pools import IsolatedAsyncPool, SyncPool
from .launcher import Launcher, OwnDescriptors
from .lifeline import Lifelines
from .live_output import LiveOutput
from .pool import Pool
from .process import LOST, SHUT_DOWN, TOO_LATE, Kind, Program
from .response import parse_response
from .saver import Saver
from .shared_pool import SharedPool
from .system import lease_time, restoring_terminal

# All times are in seconds.
TICK = 0.02  # The interval of the timer checks while the worker has attempts.
PREFETCH_WINDOW = 0.02  # Each process prefetches at most this much work, and that of the time to refill a slot.
REFILL_ROUND_TRIPS = 2  # A report waits for the request in progress, and then for its own.
REFILL_MAX = 0.18
STALL = 0.2  # An attempt that has waited this much longer than a refill is released, and prefetching pauses.
PREFETCH_PAUSE = 1.0
STALE_GRACE = 1.0  # A stale handler may overlap the next attempt, so it gets little time to clean up.
LOST_STOP = 0.9  # Without contact, a handler is asked to stop after this fraction of lost_after.
LOST_KILL = 0.975  # It is killed after this fraction, which leaves time for the timer and for the exit.
LIFELINE_WAIT = 1.0  # The first poll that can receive jobs waits this long for a lifeline.
LEAVE_TIMEOUT = 10.0
OUTPUT_TIMEOUT = 2.0
LOG_TIMEOUT = 5.0  # The exit waits for the log, unless no record can be written for this long.
DEADLOCK_AFTER = 1.0  # The worker warns if all its handlers have waited for other jobs this long.
# The on_success functions of a job run like a second attempt, which the cluster does not know, with these limits.
SUCCESS_LIMITS = {"run_timeout_ms": 10_000, "kill_grace_ms": 1000, "lost_after_ms": 0, "start_by": math.inf}
POLL = "/v1/workers/poll"
SLOTS_MAX = 10_000
EXPLANATIONS_MAX = 10
REPORT_WAIT_MS = 20  # The poll with the last report waits this long for the next job, which saves a request.
EXPIRY_SLACK = 0.25  # An assignment can arrive this late, which delays the worker's estimate of its total timeout.
MINIMAL_SLOTS = 32  # With this many slots, responses are large, and the worker requests their minimal form.
MINIMAL_BYTES = 16384  # It also does so after a response of this size.
FATAL = ("PERMISSION_DENIED", "INVALID_ARGUMENT")
# Neither an assignment nor the response to a release shows whether max_attempts lets the job start again. A further
# report about an attempt that has ended changes nothing, and is stale unless the job has ended as it describes.
FINAL_RELEASE = {"outcome": "ATTEMPT_OUTCOME_FAILED", "reason": "FAILURE_REASON_WORKER_LOST"}


@dataclasses.dataclass
class Settings:
    processes: int
    async_concurrency: int
    queues: list[str]
    labels: dict[str, str]
    name: str
    prefetch: int
    drain_timeout: float
    extra_queues: tuple[str, ...] = ()  # The worker serves these too, unless its token forbids that.


def _output(attempt: Attempt, traceback: str) -> dict[str, Any]:
    """Returns the fields of a report that contain the handler's log, followed by the traceback."""
    end = traceback.encode(errors="replace")[-OUTPUT_BYTES:]
    if end and attempt.log[-1:] not in b"\n":
        end = b"\n" + end[-OUTPUT_BYTES + 1:]
    if not (tail := attempt.log + end):
        return {}
    return {"output_tail": base64.b64encode(tail).decode(), "output_bytes": attempt.log_bytes + len(end),
            "output_truncated": attempt.log_bytes > len(attempt.log)}


def _encode_report(attempt: Attempt, ending: Ending) -> bytes:
    ref = attempt.assignment["attempt"]
    if isinstance(ending, bytes):
        fields = b',%b' % to_json(_output(attempt, ""))[1:-1] if attempt.log else b""
        return (b'{"attempt":{"job_id":"%b","attempt":%d,"fencing_token":%d},"outcome":1,"started":true,"result":%b%b}'
                % (ref["job_id"].encode(), ref["attempt"], ref["fencing_token"], ending, fields))
    if isinstance(ending, tuple):
        ending = {"outcome": "ATTEMPT_OUTCOME_COMPLETED", "child_id": ending[0], "callback_id": ending[1]}
    report = {"started": bool(attempt.started), **ending, "attempt": ref}
    output = _output(attempt, report.pop("output", ""))
    return to_json({**report, **output})


def _after_stop(attempt: Attempt, ending: Ending, retries_timeouts: bool) -> Ending:
    """Returns the ending to report for an attempt that was asked to stop."""
    if attempt.failure:  # The attempt had already failed when the request came.
        return attempt.failure
    output = ending.get("output", "") if isinstance(ending, dict) else ""
    if attempt.stop_reason == "timeout":
        is_final = attempt.is_final or isinstance(ending, dict) and "final" in ending
        message = f"the task exceeded its time limit of {attempt.assignment['run_timeout_ms'] / 1000:g}s"
        if is_final and retries_timeouts and attempt.assignment["retry_delay_ms"] >= 0:
            message += "; the handler then raised Final, which prevented a retry"
        return failure(message, reason="FAILURE_REASON_TIMEOUT", output=output, final=is_final or not retries_timeouts)
    if not isinstance(ending, dict):  # The handler returned before the request, or complete_after_stop is set.
        return ending
    if attempt.stop_reason in ("cancelled", "expired"):
        return {"outcome": "ATTEMPT_OUTCOME_CANCELLED", "output": output}
    return SHUT_DOWN if attempt.stop_reason == "shutdown" else LOST


def _task_options(program: Program) -> list[dict[str, Any]]:
    """Returns PollTasksRequest.task_options. Tasks with equal options share an element, which keeps polls small."""
    groups: dict[bytes, dict[str, Any]] = {}
    for name, task in program.tasks.items():
        if options := declared_options(task._spec):
            groups.setdefault(to_json(options), {"tasks": [], **options})["tasks"].append(name)
    return list(groups.values())


class Session:
    """One registration with the cluster, and the pool that runs its attempts."""

    def __init__(self, endpoints: Endpoints, pool: Pool, settings: Settings) -> None:
        self.pool = pool
        pool.ended, pool.changed = self._ended, self._arm
        self.error: ChronosError | None = None
        self._endpoints = endpoints
        self._had_large_response = False
        self._transport = AsyncTransport(endpoints)
        self._saver = Saver(endpoints, self._post, self._save_was_stale, self._saves_settled)
        pool.save = self._saver.add
        self._live_output = LiveOutput(functools.partial(self._post, timeout=OUTPUT_TIMEOUT))
        self._settings = settings
        self._loop = asyncio.get_running_loop()
        self._capacity = settings.async_concurrency if pool.is_shared else settings.processes
        self._level = 0  # The cluster's feature level, as the last response has reported it.
        self._declarations = {"concurrency": min(self._capacity, SLOTS_MAX),
                              "task_options": _task_options(pool.program), "reads_results": True}
        self._depth = 1  # The worker has this many slots for each unit of capacity.
        self._no_prefetch_until = 0.0
        self._refill = 0.0  # A moving average of the time from the end of a handler to the next job for its slot.
        self._attempts: dict[Key, Attempt] = {}  # The attempts that the pool owns.
        self._stale: set[Key] = set()  # Those of them that must not be reported.
        self._with_success_hooks = {name for name, task in pool.program.tasks.items() if success_hooks(task)}
        self._reports: dict[Key, tuple[Attempt, bytes]] = {}  # The reports that are not acknowledged.
        self._reporting: set[Key] = set()  # Those of them that _report() is sending.
        self._inquiries: set[Key] = set()  # The attempts whose report is FINAL_RELEASE.
        self._suspects = 0  # This many reports are sent singly, to find the one that the node rejected.
        self._replaced: Key | None = None  # The last report that was replaced by a failure.
        self._cursor = ""
        self._queues = [*settings.queues, *settings.extra_queues]
        self._lifelines: Lifelines | None = None
        self._heartbeat = 5.0
        self._lease = 15.0
        self._confirmed = 0.0  # The last successful poll was sent at this lease_time().
        self._failures = 0
        self._explanations: set[str] = set()  # The nodes have responded with these errors during the current outage.
        self._rejected: object = None  # The credentials for which the worker awaits a replacement.
        self._warned: set[str] = set()  # The tasks that have had a warning about a deadlock.
        self._waiting_poll: asyncio.Task[dict[str, Any] | None] | None = None
        self._reporter: asyncio.Task[None] | None = None
        self._wakeup: asyncio.Future[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._drain_at: float | None = None  # While draining, handlers are asked to stop at this time.
        self._pausing = False  # The worker is leaving until it has a process again. A drain cannot be undone.
        self._give_up_at = math.inf
        self._active_at = math.inf  # The worker connected, or an attempt ended, at this time.
        self._retiring = False  # The worker asks for no more jobs, but runs those that are already on their way.

    async def run(self) -> None:
        """Polls until the worker has drained and left."""
        try:
            while self._drain_at is None:
                await self._register_and_poll()
        except ChronosError as error:
            self.error = self.error or error
            self.drain(0)
            while self._attempts:
                await asyncio.sleep(TICK)
        finally:
            if self._reporter:
                self._reporter.cancel()
            await self.pool.close()
            self._saver.close()
            self._live_output.close()
            await self._close_lifelines()
            await self._transport.close()

    async def _register_and_poll(self) -> None:
        """Registers when a process is ready, and leaves after a drain or when no process can start."""
        pool = self.pool
        while self._drain_at is None and pool.ready() < (1 if pool.is_degraded() else pool.size or 1):
            await asyncio.sleep(0.005)
        self._pausing = False
        while not self._is_draining() or self._attempts or self._reports:
            await self._linger()
            await self._poll()
            if self._cursor and not (self._lifelines or self._is_draining()):
                self._lifelines = Lifelines(self._endpoints, lambda: self._cursor, self._wake)
                await self._sleep(LIFELINE_WAIT)
        while self._cursor and not await self._poll(leaving=True):
            pass
        await self._close_lifelines()
        self._cursor = ""

    async def _close_lifelines(self) -> None:
        lifelines, self._lifelines = self._lifelines, None
        if lifelines:
            await lifelines.close()

    def _is_draining(self) -> bool:
        return self._pausing or self._drain_at is not None

    def drain(self, timeout: float) -> None:
        """Stops taking jobs, and gives the running handlers `timeout` seconds."""
        self._drain_at = min(self._drain_at or math.inf, time.monotonic() + timeout)
        self.pool.status[SHUTTING_DOWN] = self.pool.status[DRAINING] = True
        self._release(keep=0)
        self._poll_now()
        self._arm()

    def idle_for(self) -> float:
        """Returns the number of seconds for which the worker has been connected and has had no job."""
        is_idle = self._cursor and not (self._attempts or self._reports or self._failures)
        return max(time.monotonic() - self._active_at, 0.0) if is_idle else 0.0

    def retire(self) -> None:
        """Leaves without releasing any job."""
        self._retiring = True
        self._poll_now()

    def kill_handlers(self) -> None:
        for attempt in self.pool.running():
            self.pool.stop(attempt, "shutdown", grace=0)
        for child in self.pool.children:
            child.shorten_exit()

    def maintain(self) -> None:
        try:
            self.pool.maintain()
        except ChronosError as error:
            self.error = self.error or error
            self.drain(self._settings.drain_timeout)
        if self.pool.is_degraded() and not self.pool.ready():
            if not (self._pausing or self.pool.running()):
                self._pausing = True
                self._poll_now()
            self._release(keep=0)
        if self._attempts or not self.pool.is_settled():
            self._arm()

    # Polls and reports

    @property
    def _slots(self) -> int:
        if self.pool.is_degraded() and not (self.pool.is_shared and self.pool.ready()):
            return max(self.pool.ready(), len(self.pool.running()), 1)
        return min(self._capacity * self._depth, SLOTS_MAX)

    def _is_full(self) -> bool:
        return len(self._attempts) + len(self._reports) >= self._slots

    def _wake(self) -> None:
        if self._wakeup and not self._wakeup.done():
            self._wakeup.set_result(None)

    def _poll_now(self) -> None:
        """Abandons a poll that is waiting, because its request is out of date. The next poll repeats its cursor."""
        if self._waiting_poll:
            self._waiting_poll.cancel()
        self._wake()

    async def _linger(self) -> None:
        """Waits briefly for a report, because a poll that carries it saves a request."""
        if self._attempts and not self._reports and self.pool.duration < PREFETCH_WINDOW and self._drain_at is None:
            await self._sleep(TICK if self._is_full() else 0.002)

    async def _sleep(self, seconds: float) -> None:
        """Waits until _wake() is called or the time has passed."""
        self._wakeup = self._loop.create_future()
        timer = self._loop.call_later(seconds, self._wake)
        await self._wakeup
        timer.cancel()

    def _next_reports(self) -> list[Key]:
        """Returns the reports for the next request. Each waits for its attempt's saves, which it would make stale."""
        if not (self._reporting or self._suspects or self._saver.busy) and (
                fits_one_body([report for _, report in self._reports.values()])):
            return list(self._reports)
        keys: list[Key] = []
        total = 0
        for key, (_, report) in self._reports.items():
            if key in self._reporting or key in self._saver.busy:
                continue
            total += weight(report)
            if keys and (total > BODY_WEIGHT or self._suspects):
                break
            keys.append(key)
        return keys

    async def _poll(self, leaving: bool = False) -> bool:
        """Sends one poll and handles its response. Returns True if it succeeded."""
        sent = time.monotonic()
        if self._drain_at is not None and not self._attempts:
            self._give_up_at = min(self._give_up_at, sent + LEAVE_TIMEOUT)
        if sent > self._give_up_at:
            raise ChronosError(f"the cluster is unreachable; exiting with {len(self._reports)} unacknowledged reports")
        if sent - self.pool.last_end > PREFETCH_PAUSE:
            self._depth = 1
        settings, lease_start = self._settings, lease_time()
        # A waiting poll renews the lease only from its start, so two in a row can be too long for a short lease.
        is_urgent = bool(self._attempts) and lease_start + self._heartbeat - self._confirmed > 0.75 * self._lease
        registers = bool(self._cursor) and self._active_at == math.inf  # The response starts the idle time.
        running = [a.status() for a in self.pool.running()
                   if a.key not in self._stale and (a.progress or sent - a.started > TICK)]
        request = {"tasks": list(self.pool.program.tasks), "queues": self._queues, "labels": settings.labels,
                   "name": settings.name, "version": f"python-{__version__}", "slots": self._slots, "running": running,
                   "draining": self._is_draining() or self._retiring, "leaving": leaving,
                   "no_wait": leaving or is_urgent or registers or self._failures > 0}
        if self._level >= DECLARATIONS_LEVEL:
            request.update(self._declarations)
        keys = self._next_reports()
        is_idle = not (self._attempts or request["draining"] or self._failures) and len(keys) == len(self._reports)
        if keys and is_idle:
            request["report_wait_ms"] = REPORT_WAIT_MS
        if self._failures and self._cursor:
            request["returns_assignments"] = True
        if keys or leaving:
            response = await self._call(POLL, request, keys)
        else:
            poll = self._waiting_poll = self._loop.create_task(self._call(POLL, request, keys))
            await asyncio.wait([poll])
            self._waiting_poll = None
            response = None if poll.cancelled() else poll.result()
        if response is None:
            await asyncio.sleep(min(backoff(self._failures, len(self._endpoints.nodes)), self._heartbeat))
        elif not leaving:
            self._accept(response, lease_start)
            # An assignment that was on its way would have arrived while this poll was waiting.
            if self._retiring and request["draining"] and not (request["no_wait"] or keys or self._attempts):
                self.drain(settings.drain_timeout)
        return response is not None

    async def _report(self) -> None:
        """Sends reports while a poll is waiting. After an error, the next poll carries them."""
        try:
            while self._waiting_poll and (keys := self._next_reports()):
                self._reporting = set(keys)
                if await self._call("/v1/workers/report", {}, keys) is None:
                    self._poll_now()
                    break
            if self._is_draining() and not self._attempts:
                self._poll_now()
        except ApiError:
            self._poll_now()
        finally:
            self._reporter = None
            self._reporting = set()

    @property
    def _timeout(self) -> float:
        return self._heartbeat + max((self._lease - self._heartbeat) / 3, 1.0)

    async def _send(self, request: Request) -> dict[str, Any]:
        try:
            response = await self._transport.send(request)
        except OSError as error:
            raise connection_error(request.node, error) from None
        self._had_large_response |= len(response.body) > MINIMAL_BYTES
        return response.value(request.node, parse_response)

    async def _post(self, fields: bytes, timeout: float = 0) -> dict[str, Any]:
        """Sends saves or live output, independently of the polls. Raises ApiError."""
        body = b'{"cursor":%b,%b}' % (to_json(self._cursor), fields)
        return await self._send(
            Request(self._endpoints.current, "POST", "/v1/workers/report", body, timeout or self._timeout, True))

    async def _call(self, path: str, request: dict[str, Any], keys: list[Key]) -> dict[str, Any] | None:
        """Sends a request with reports. Returns None after a temporary error, and raises ApiError after others."""
        reports = b",".join([self._reports[key][1] for key in keys])
        body = b'%b,"reports":[%b]}' % (to_json({**request, "cursor": self._cursor})[:-1], reports)
        node, credentials, sent = self._endpoints.current, self._endpoints.credentials(), time.monotonic()
        minimal = self._slots >= MINIMAL_SLOTS or self._had_large_response
        try:
            response = await self._send(Request(node, "POST", path, body, self._timeout, minimal))
            if path == POLL:
                check_level(response)
        except ApiError as error:
            if keys and error.code in ("INVALID_ARGUMENT", "RESOURCE_EXHAUSTED") and not error.reason:
                self._isolate(keys, error)
            elif error.code == "UNAUTHENTICATED" or error.reason == "guessing":
                if not await self._await_rotation(credentials):
                    raise ApiError(error.code, error.message + self._endpoints.advice(error), error.reason) from None
            elif error.code == "PERMISSION_DENIED" and self._queues != self._settings.queues:
                self._queues = self._settings.queues
            elif error.code in FATAL:
                raise
            else:
                self._endpoints.failed(node)
                self._count_failure(error)
            return None
        if self._failures:
            log.info("reached the cluster again")
            self._active_at = time.monotonic()  # An outage is not idle time.
            self._failures = 0
            self._explanations.clear()
        if keys and "report_wait_ms" not in request:
            self._refill += (min(REFILL_ROUND_TRIPS * (time.monotonic() - sent), REFILL_MAX) - self._refill) / 4
        self._suspects = max(self._suspects - len(keys), 0)
        # A minimal response has no results unless a report was stale.
        for key, result in zip(keys, response.get("results") or itertools.repeat(None)):
            if report := self._reports.pop(key, None):
                self._acknowledged(report[0], bool(result and result.get("stale")))
        return response

    def _count_failure(self, error: ApiError) -> None:
        """Logs an outage at growing intervals, and each new explanation of a node, which another one could hide."""
        self._failures += 1
        is_news = not (isinstance(error, Unreachable) or error.message in self._explanations
                       or len(self._explanations) >= EXPLANATIONS_MAX)
        if is_news:
            self._explanations.add(error.message)
        if is_news or self._failures & (self._failures - 1) == 0:
            log.warning("cannot reach the cluster, retrying: %s%s", error, self._endpoints.advice(error))

    def _acknowledged(self, attempt: Attempt, is_stale: bool) -> None:
        """Starts the hooks that depend on the cluster's response to a report."""
        if attempt.key in self._inquiries:
            self._inquiries.remove(attempt.key)
            if attempt.excused and not is_stale:
                self.pool.queue_crash(attempt.excused)
        elif is_stale:
            log.warning("job %s no longer belongs to this worker, so its outcome was discarded", attempt.key[0])
        elif attempt.result:
            self._start_success_hooks(attempt)
        elif attempt.excused and not attempt.stop_reason:
            self._inquiries.add(attempt.key)
            self._reports[attempt.key] = attempt, _encode_report(attempt, FINAL_RELEASE)

    def _start_success_hooks(self, completed: Attempt) -> None:
        call = Attempt({**completed.assignment, **SUCCESS_LIMITS, "result": completed.result}, time.monotonic())
        self._attempts[call.key] = call
        self._stale.add(call.key)
        self.pool.backlog.appendleft(call)
        self.pool.dispatch()
        self._arm()

    async def _await_rotation(self, rejected: object) -> bool:
        """Waits briefly for a new token, which can arrive long after the revocation. Returns False to give up.

        The same token is tried again too, because a node that lags behind rejects a valid one.
        """
        endpoints, deadline = self._endpoints, time.monotonic() + self._lease / 3
        while endpoints.credentials() == rejected and time.monotonic() < deadline:
            drained = self._drain_at is not None and not (self._attempts or self._reports)
            if drained or not (self._confirmed and endpoints.token.paths):
                return False
            if self._rejected != rejected:
                self._rejected = rejected
                log.warning("the token was rejected; waiting for a new one in %s", endpoints.token.paths[0])
            await asyncio.sleep(0.1)
        return True

    def _isolate(self, keys: list[Key], error: ApiError) -> None:
        """Handles a rejected request, so that one unacceptable result fails only its own job."""
        if len(keys) > 1:
            self._suspects = len(keys)
        elif keys[0] in self._reports:
            if keys[0] == self._replaced:  # The report was not the cause.
                raise error
            self._replaced = keys[0]
            attempt = self._reports[keys[0]][0]
            attempt.result = None
            ending = failure(f"the cluster rejected the result: {error.message}", final=True)
            self._reports[keys[0]] = attempt, _encode_report(attempt, ending)

    def _accept(self, response: dict[str, Any], sent: float) -> None:
        now = time.monotonic()
        if not self._cursor:
            log.info("worker %s is ready: %s", response["worker_id"], ", ".join(self.pool.program.tasks))
        # The first poll only returns a cursor. The second one registers the worker.
        self._active_at = min(self._active_at, now) if self._cursor else math.inf
        self._cursor, self._level = response["cursor"], response["level"]
        # An operator's drain only affects what the handlers see. The worker keeps polling, and the drain can end.
        self.pool.status[DRAINING] = self._drain_at is not None or response.get("drained", False)
        self._heartbeat = response["heartbeat_interval_ms"] / 1000
        self._lease = response["lease_ms"] / 1000
        self._confirmed = sent
        # pack_into() would clear the bytes first, and a handler can read them at any time.
        self.pool.status[:CONFIRMED.size] = CONFIRMED.pack(math.inf if self.pool.program.debug else sent)
        if self._rejected:
            log.info("the cluster accepts the token again")
            self._rejected = None
        # If a response is delayed or a process is suspended, a job may move before its attempt starts.
        start_by = sent + LOST_STOP * self._lease
        for waiting in self.pool.backlog:
            if lease_time() < waiting.assignment["start_by"] < math.inf:  # The lease has not been interrupted.
                waiting.assignment["start_by"] = min(start_by, waiting.assignment.get("rate_ends", math.inf))
        common = {"worker_id": response["worker_id"], "start_by": start_by, "arrived": now, "level": self._level}
        for assignment in response.get("assignments", ()):
            assignment.update(common)
            if limit_ms := assignment.get("start_by_ms"):
                assignment["start_by"] = assignment["rate_ends"] = min(start_by, sent + limit_ms / 1000)
            if assignment.get("paged_results"):
                assignment["cursor"] = self._cursor
            attempt = Attempt(assignment, now)
            if attempt.key not in self._attempts and attempt.key not in self._reports:
                self._attempts[attempt.key] = attempt
                if assignment.get("awaits_receipt"):  # The job would lose an attempt if the worker died meanwhile.
                    self._ended(attempt, {**RELEASED, "message": "the job must not be prefetched"})
                else:
                    self.pool.backlog.append(attempt)
        for kill in response.get("kill", ()):
            if (victim := self._attempts.get(key_of(kill["attempt"]))) and not victim.is_success_call:
                if kill.get("cancelled"):
                    # A node enforces the total timeout as a cancellation.
                    expired = 0 < victim.assignment.get("ends_in_ms", 0) / 1000 <= now - victim.received + EXPIRY_SLACK
                    self.pool.stop(victim, "expired" if expired else "cancelled", 0 if kill.get("now") else math.inf)
                else:
                    self._abandon(victim)
        if self._is_draining() or lease_time() > start_by:
            self._release(keep=0)
        if response.get("no_prefetch"):  # Nothing is released, because a second start would count against the rate.
            self._depth, self._no_prefetch_until = 1, math.inf
        elif response.get("assignments"):
            self._no_prefetch_until = min(self._no_prefetch_until, now + PREFETCH_PAUSE)
        self._grow_prefetch(now)
        self.pool.dispatch()
        self._arm()

    def _abandon(self, attempt: Attempt) -> None:
        """Stops an attempt that the cluster no longer assigns to this worker, unless it may be in a debugger."""
        is_news = attempt.key not in self._stale
        self._stale.add(attempt.key)
        if not (self.pool.program.debug and attempt.started):
            self.pool.stop(attempt, "lost", STALE_GRACE)
        elif is_news:
            log.warning("the cluster has given up on this attempt of job %s; its handler continues for the debugger, "
                        "but its outcome will be discarded; to prevent that, pass timeout=None", attempt.key[0])

    def _save_was_stale(self, attempt: Attempt) -> None:
        if attempt.state is not State.ENDED:
            self._abandon(attempt)

    def _saves_settled(self, attempt: Attempt) -> None:
        if attempt.key in self._reports:
            self._send_reports()

    def _ended(self, attempt: Attempt, ending: Ending) -> None:
        attempt.advance(State.ENDED)
        del self._attempts[attempt.key]
        self._active_at = time.monotonic()
        if attempt.key in self._stale:
            self._stale.remove(attempt.key)
            self._saver.discard(attempt)
            if attempt.is_success_call and isinstance(ending, dict):
                cause = attempt.stop_reason or ending.get("message") or "no process was available"
                log.warning("the on_success functions of job %s did not finish: %s", attempt.key[0], cause)
            if self._is_draining():
                self._poll_now()
            return
        if attempt.stop_reason:
            ending = _after_stop(attempt, ending, self.pool.program.tasks[attempt.assignment["task"]]._retries_timeouts)
        if isinstance(ending, bytes):
            if self._with_success_hooks and attempt.assignment["task"] in self._with_success_hooks:
                attempt.result = ending
        elif isinstance(ending, dict) and ending["outcome"] == "ATTEMPT_OUTCOME_FAILED":
            log.warning("job %s (%s) failed: %s", attempt.key[0], attempt.assignment["task"],
                        f"{ending['message']}\n{ending.get('output', '')}".rstrip())
        elif ending == TOO_LATE:
            self._pause_prefetch()
        self._reports[attempt.key] = attempt, _encode_report(attempt, ending)
        self._send_reports()

    def _send_reports(self) -> None:
        if not self._waiting_poll:
            self._wake()
        elif not self._reporter:
            self._reporter = self._loop.create_task(self._report())

    # Prefetching and timers

    def _grow_prefetch(self, now: float) -> None:
        """Adds slots if all are in use and handlers are short. The steps are large, because each costs a log entry."""
        if not self._is_full() or now < self._no_prefetch_until:
            return
        for factor in (4, 2):
            depth = min(self._depth * factor, self._settings.prefetch)
            if depth * self.pool.duration < PREFETCH_WINDOW + self._refill:
                self._depth = depth
                return

    def _pause_prefetch(self) -> None:
        self._depth = 1
        self._no_prefetch_until = max(self._no_prefetch_until, time.monotonic() + PREFETCH_PAUSE)

    def _release(self, keep: int) -> None:
        """Releases unstarted attempts until the worker has at most `keep` attempts."""
        self.pool.take_back()
        if len(self._attempts) - len(self._stale) > keep and any(a.key not in self._stale for a in self.pool.backlog):
            self._poll_now()
            self._waiting_poll = None  # The reports must travel with the new number of slots.
            calls = []
            while self.pool.backlog and len(self._attempts) - len(self._stale) > keep:
                if (attempt := self.pool.backlog.pop()).is_success_call:
                    calls.append(attempt)
                else:
                    self._ended(attempt, RELEASED)
            self.pool.backlog.extendleft(calls)

    def _arm(self) -> None:
        if not self._timer:
            self._timer = self._loop.call_later(TICK, self._tick)

    def _tick(self) -> None:
        self._timer = None
        now = time.monotonic()
        for child in self.pool.children:
            child.receive()  # If this process was delayed, a handler may have finished in time.
        if now - self.pool.waiting_since() > STALL + self._refill:
            self._pause_prefetch()
            self._release(keep=self._slots)
        if self._drain_at is not None and now >= self._drain_at:
            for call in list(self.pool.backlog):  # A drain has released everything but the calls of on_success.
                self.pool.stop(call, "shutdown")
        running = self.pool.running()
        for attempt in running:
            self._check_limits(attempt, now)
        if now >= self._live_output.due_at and self.pool.program.capture_logs:
            self._live_output.send([attempt for attempt in running if attempt.key not in self._stale], now)
        if len(running) >= self._capacity and all(a.waits and now - a.waiting_since > DEADLOCK_AFTER for a in running):
            self._warn_of_deadlock(running)
        self.maintain()

    def _warn_of_deadlock(self, waiting: list[Attempt]) -> None:
        for attempt in waiting:
            if (task := attempt.assignment["task"]) not in self._warned:
                self._warned.add(task)
                message = (f"possible deadlock: task {task} and all other handlers of this worker are waiting for "
                           "jobs that the worker has no slot to run; instead of waiting, submit the remaining work "
                           "with after=[job.id], or use a workflow")
                log.warning("%s", message)
                attempt.add_log(f"{message}\n".encode())

    def _limits(self, attempt: Attempt) -> tuple[float, float]:
        """Returns an attempt's time limit and its lost_after in seconds. A limit that does not apply is 0."""
        if self.pool.program.debug:
            return 0, 0
        return attempt.assignment.get("run_timeout_ms", 0) / 1000, attempt.assignment.get("lost_after_ms", 0) / 1000

    def _check_limits(self, attempt: Attempt, now: float) -> None:
        if now >= attempt.kill_at:
            self.pool.end_overdue(attempt, now)
            return
        limit, lost_after = self._limits(attempt)
        silence = lease_time() - self._confirmed
        if 0 < LOST_STOP * lost_after < silence:
            # If the whole time passed during a suspend, the handler is already stale.
            self.pool.stop(attempt, "lost", STALE_GRACE if silence > lost_after else LOST_KILL * lost_after - silence)
        elif attempt.stop_reason:
            self.pool.repeat_stop(attempt, now)
        elif 0 < limit <= now - attempt.started:
            self.pool.stop(attempt, "timeout")
        elif self._drain_at is not None and now >= self._drain_at:
            # With the defaults, the whole grace period would end just when Kubernetes kills the worker.
            grace = attempt.assignment["kill_grace_ms"] / 1000
            self.pool.stop(attempt, "shutdown", grace - min(grace / 10, 1))


async def _retire_when_idle(sessions: list[Session], seconds: float) -> None:
    while (left := seconds - min(session.idle_for() for session in sessions)) > 0:
        await asyncio.sleep(left)
    log.info("exiting after %gs without a job", seconds)
    for session in sessions:
        session.retire()


async def _serve(endpoints: Endpoints, pools: list[tuple[Pool, Settings]], exit_when_idle: float | None,
                 declared: DeclaredSchedules) -> None:
    loop = asyncio.get_running_loop()
    sessions = [Session(endpoints, pool, settings) for pool, settings in pools]
    drain_timeout = pools[0][1].drain_timeout
    signals = 0
    admission = loop.create_task(declared.admit(endpoints))

    def on_stop_signal() -> None:
        nonlocal signals
        signals += 1
        admission.cancel()
        log.info("draining; another signal kills the handlers" if signals == 1 else "killing the handlers")
        for session in sessions:
            session.drain(drain_timeout)
            if signals > 1:
                session.kill_handlers()

    def on_child_exit() -> None:
        for session in sessions:
            session.maintain()

    async def serve(session: Session) -> None:
        await session.run()
        if session.error:
            for other in sessions:
                other.drain(drain_timeout)

    loop.add_signal_handler(signal.SIGTERM, on_stop_signal)
    loop.add_signal_handler(signal.SIGINT, on_stop_signal)
    loop.add_signal_handler(signal.SIGCHLD, on_child_exit)
    loop.call_soon(on_child_exit)  # This starts the first processes.
    await asyncio.wait([admission])
    refusal = None if admission.cancelled() else admission.exception()
    for session in sessions if refusal else ():
        session.drain(0)
    watches = [loop.create_task(declared.watch(endpoints))]
    if exit_when_idle:
        watches.append(loop.create_task(_retire_when_idle(sessions, exit_when_idle)))
    await asyncio.gather(*map(serve, sessions))
    for watch in watches:
        watch.cancel()
    await asyncio.wait(watches)
    if refusal:
        raise refusal
    for session in sessions:
        if session.error:
            raise session.error


def _create_pool(program: Program, kind: Kind, size: int, launcher: Launcher) -> Pool:
    if kind is Kind.SHARED:
        return SharedPool(program, launcher)
    return (SyncPool if kind is Kind.SYNC else IsolatedAsyncPool)(program, size, launcher)


def run(endpoints: Endpoints, groups: list[Settings], program: Program, exit_when_idle: float | None,
        obstacle: str, declared: DeclaredSchedules) -> None:
    """Runs the worker. Each group of queues has its own pools. `obstacle` is the reason not to fork, if any."""
    endpoints.credentials()  # If a file is unusable, this raises before any process starts.
    if all(program.kind_of(task) is Kind.SYNC for task in program.tasks.values()) and (
            any(map(inspect.iscoroutinefunction, program.hooks.process_start))):
        log.warning("the async on_process_start functions never run, because this worker has no async task; for "
                    "synchronous handlers, use a plain def function")
    descriptors, log_thread = OwnDescriptors(), LogThread()
    with contextlib.closing(asyncio.SelectorEventLoop(descriptors)) as loop, contextlib.ExitStack() as services:
        services.callback(log_thread.close, LOG_TIMEOUT)
        launcher = Launcher(program, obstacle, descriptors, log_thread)
        pools: list[tuple[Pool, Settings]] = []
        for kind in Kind:
            if own := {name: task for name, task in program.tasks.items() if program.kind_of(task) is kind}:
                part = dataclasses.replace(program, tasks=own)
                pools.extend((_create_pool(part, kind, group.processes, launcher), group) for group in groups)
        for service in program.hooks.services:
            services.enter_context(service(loop, descriptors, log_thread))
        with restoring_terminal() if program.debug else contextlib.nullcontext():
            loop.run_until_complete(_serve(endpoints, pools, exit_when_idle, declared))
