"""The exchange of attempts between a Celery worker and the cluster.

A session polls in a native thread of its own, so that neither a task nor a greenlet that blocks Celery's loop can
interrupt its lease. The methods of Session that are not private may be called from any thread. The session passes work
to Celery's loop through its inbox.

A poll can name only a limited number of tasks and queues. A session that offers more has several registrations, which
the cluster regards as separate workers. Their slots can total more than the worker's limit, so balance() enforces that.
"""
from __future__ import annotations

import _socket
import asyncio
import atexit
import collections
import contextlib
import dataclasses
import functools
import itertools
import math
import os
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Container, Coroutine
from typing import Any

import celery
from celery.exceptions import ImproperlyConfigured
from celery.worker import state

from .._client.calls import TRY_TIMEOUT, _parts, backoff
from .._common.errors import ApiError
from .._common.http import AsyncTransport, Node, Request, connection_error
from .._common.jobs import to_json
from .._common.log import log
from .._common.log_thread import LogThread, native
from .._worker.lifeline import Lifelines
from .._worker.system import lease_time
from .._worker.worker import FATAL, LOST_STOP
from ._broker import Broker

TICK = 0.1  # The interval in seconds at which the deadlines of attempts are checked.
REFILL_PAUSE = 0.02  # A worker with enough tasks delays its next poll by at most this many seconds.
OFFER_PAUSE = 0.02  # Celery adds its queues one by one, so an offer is sent when it has lasted for this many seconds.
SURPLUS_WAIT = 0.5  # An attempt beyond the worker's limit is returned if it has not started within this many seconds.
NAMES_MAX, NAMES_BYTES, QUEUES_MAX = 1000, 32 << 10, 100  # The limits of PollTasksRequest.
NO_TASK = "chronos:none"  # A worker without queues offers only this task, because an empty list means all queues.


@dataclasses.dataclass(eq=False)
class Registration:
    work: dict[str, Any]  # These are the tasks, queues and slots to offer.
    registered: dict[str, Any] | None = None  # The last successful poll has offered this work.
    slots_max: float = math.inf  # This is finite while the worker is at its limit.
    worker_id: str = ""
    cursor: str = ""
    heartbeat: float = 0
    lease: float = 0
    confirmed: float = 0  # The last successful poll was sent at this lease_time().
    poll: asyncio.Task[dict[str, Any] | None] | None = None
    reports: collections.deque[tuple[bytes, Attempt, Callable[[bool], None] | None]] = dataclasses.field(
        default_factory=collections.deque)
    has_reports: asyncio.Event | None = None


@dataclasses.dataclass(eq=False)
class Attempt:
    registration: Registration
    assignment: dict[str, Any]
    tag: str  # Kombu's delivery tag.
    received: float = dataclasses.field(default_factory=time.monotonic)
    request: Any = None  # Celery's Request, once the task's strategy has created it.
    is_kept: bool = False  # The task's own Strategy has the message, and has not passed it on to the worker.
    is_queued: bool = False  # The request is waiting for its admission, or is being passed to the pool.
    settlement: Callable[[], None] | None = None  # This applies Kombu's acknowledgement or rejection.
    is_interrupted: bool = False  # Celery has stopped the task because of a cold shutdown or a lost connection.
    started: bool = False  # The task has been passed to the pool.
    is_confirming: bool = False  # The task must not start before its report RECEIVED has been acknowledged.
    once: bool = False  # The task reports STARTED, so no other worker can repeat it.
    permitted_at: float = 0  # The report STARTED was acknowledged at this time.monotonic().
    cancelled: bool = False  # The cluster has asked to stop it.
    requeued: bool = False  # Celery has rejected the message, and wants it again.
    revocation: str = ""  # This is the job's message if Celery has revoked the task.
    kill_at: float = math.inf  # A cancelled task is killed at this lease_time().
    abandoned: bool = False  # Another worker may run it, so Celery must not record its end.


def tag_of(reference: dict[str, Any]) -> str:
    return f"{reference['job_id']}.{reference['attempt']}"


def _split(names: list[str], count_max: int) -> list[list[str]]:
    """Returns consecutive parts of a list, each of which fits into a poll."""
    parts: list[list[str]] = []
    size = 0
    for name in names:
        if not parts or len(parts[-1]) == count_max or size + len(name) > NAMES_BYTES:
            parts.append([])
            size = 0
        parts[-1].append(name)
        size += len(name) + 1
    return parts


def _interleave(assignments: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Returns assignments with their queues in turn. The cluster sorts those of one commit by age."""
    counters: dict[str, itertools.count[int]] = collections.defaultdict(itertools.count)
    return sorted(assignments, key=lambda assignment: next(counters[assignment["queue"]]))


async def _resolve(host: str, port: int, *, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:
    """Replaces a loop's getaddrinfo(). Its executor fails during the exit, and with gevent it prevents the exit."""
    loop = asyncio.get_running_loop()
    results: asyncio.Queue[Any] = asyncio.Queue()

    def look_up() -> None:
        try:
            result: Any = _socket.getaddrinfo(host, port, family, type, proto, flags)  # gevent does not replace it.
        except (OSError, UnicodeError) as error:
            result = error
        with contextlib.suppress(RuntimeError):  # The loop has been closed.
            loop.call_soon_threadsafe(results.put_nowait, result)

    native("start_new_thread")(look_up, ())
    if isinstance(result := await results.get(), Exception):
        raise result
    return result


async def _first_of(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Runs coroutines until one of them ends, and raises its exception. The others continue until the loop ends."""
    done, _ = await asyncio.wait([asyncio.ensure_future(c) for c in coroutines], return_when=asyncio.FIRST_COMPLETED)
    done.pop().result()


class Inbox:
    """A queue of functions for Celery's loop. A pipe has one byte for each, so that the loop can wait for them."""

    def __init__(self) -> None:
        self._items: collections.deque[Callable[[], object]] = collections.deque()
        self.descriptor, self._writer = os.pipe()

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        self._items.append(functools.partial(function, *arguments))
        os.write(self._writer, b".")

    def run(self) -> None:
        """Calls the functions that are queued now. Later ones wait, so that Celery's loop can do its other work."""
        for _ in range(len(self._items)):
            os.read(self.descriptor, 1)
            self._items.popleft()()


class Session:
    """The functions are called in the session's thread. `kill` must end a started task at once. `upkeep` is called
    every `upkeep_interval` seconds."""

    def __init__(self, broker: Broker, name: str, labels: dict[str, str], *, receive: Callable[[Attempt], None],
                 cancel: Callable[[Attempt], None], kill: Callable[[Attempt], None],
                 upkeep: Callable[[], Awaitable[None]], upkeep_interval: float) -> None:
        self.can_stop_tasks = True  # If false, `kill` is not called, and a started task outlasts its attempt.
        self.confirms_receipt = False  # If true, the caller must obey the field awaits_receipt of assignments.
        self.inbox = Inbox()
        self.held: dict[str, Attempt] = {}  # The attempts that have not ended, by delivery tag.
        self.expects_start = False  # If true, outcomes wait up to TICK to share the commit of the next STARTED.
        self.reserve = math.inf  # A worker that holds more attempts than this has no immediate need for new ones.
        self.on_imbalance: Callable[[], None] | None = None  # Celery's loop calls this, which must call balance().
        self._offer: tuple[list[str], list[str], int] = [], [], 0
        self._is_balancing = self._was_below_limit = False
        self._commit_time = 0.0  # The latest report has taken this many seconds, but at most TICK.
        self._task_time = 0.0  # A moving average of the time from `permitted_at` to the end, capped at _commit_time.
        self._broker = broker
        self._endpoints = broker.new_endpoints()
        self._transport = AsyncTransport(self._endpoints)
        self._receive, self._cancel, self._kill, self._upkeep = receive, cancel, kill, upkeep
        self._upkeep_interval = upkeep_interval
        self._identity: dict[str, Any] = {"name": name, "labels": labels, "version": f"celery-{celery.__version__}"}
        self._registrations: list[Registration] = []
        self._tasks: set[str] = set()
        self._queues: set[str] = set()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._lifelines: list[Lifelines] = []
        self._failures = 0
        self._leaving = False
        self._pid = os.getpid()
        self._ended = native("allocate_lock")()  # It is held while the thread runs.

    @property
    def worker_id(self) -> str:
        return self._registrations[0].worker_id

    def worker_ids(self) -> set[str]:
        return {registration.worker_id for registration in self._registrations}

    def attempts(self) -> list[Attempt]:
        return list(self.held.values())  # Another thread may change the dictionary.

    def check(self, queue: str) -> None:
        """Raises an error if the cluster rejects a worker for a queue. A poll without a cursor registers nothing."""
        try:
            self._broker.call("PollTasks", **self._identity, tasks=[NO_TASK], queues=[queue])
        except ApiError as error:
            advice = "; the token needs --role submitter --allow work, and this queue"
            raise ImproperlyConfigured(f"Chronos rejects a worker for the queue {queue}: "
                                       f"{error.message}{advice * (error.code == 'PERMISSION_DENIED')}") from None

    def offer(self, tasks: list[str], queues: list[str], slots: int) -> None:
        """Sets the work that the worker accepts, and starts to poll."""
        parts = [(some, others) for some in _split(tasks, NAMES_MAX) for others in _split(queues, QUEUES_MAX)]
        share = min(max(slots // max(len(parts), 1), self.reserve), slots)  # One part alone must keep the pool busy.
        limits = itertools.chain((r.slots_max for r in self._registrations), itertools.repeat(math.inf))
        works = [{"tasks": some, "queues": others, "slots": min(share, limit)}
                 for (some, others), limit in zip(parts, limits)]
        works += [{"tasks": [NO_TASK]}] * (len(self._registrations) - len(works))
        self._offer, self._tasks, self._queues = (tasks, queues, slots), set(tasks), set(queues)
        is_first = not self._registrations
        for registration, work in zip(self._registrations, works):
            if registration.work != work:
                registration.work = work
                self._call_soon(functools.partial(self._interrupt_poll, registration))
        self._registrations += map(Registration, works[len(self._registrations):])
        if is_first and works:
            self._ended.acquire()
            native("start_new_thread")(self._run_thread, ())
            atexit.register(self.leave)  # Celery may exit without stopping its worker.

    def balance(self, waiting: Container[Attempt]) -> list[Attempt]:
        """Limits the slots of the registrations, and returns those of `waiting` that the caller must release.

        A registration has at least one slot, so it keeps one attempt. Each change of its slots is an entry in the log,
        so short tasks, which soon start anyway, cause none.
        """
        self._is_balancing = False
        attempts, limit, surplus = self.attempts(), self._offer[2], []
        kept = collections.Counter(attempt.registration for attempt in attempts)
        for attempt in reversed(attempts[limit:]):
            if attempt in waiting and kept[attempt.registration] > 1 and (
                    time.monotonic() - attempt.received > SURPLUS_WAIT):
                kept[attempt.registration] -= 1
                surplus.append(attempt)
        has_capacity = self._was_below_limit and len(attempts) < limit  # Otherwise a refill may be on its way.
        self._was_below_limit = len(attempts) < limit
        if surplus or has_capacity:
            for r in self._registrations:
                r.slots_max = max(kept[r], 1) if surplus else math.inf
            self.offer(*self._offer)
        # Until the cluster has the new slots, it would assign a released job to this worker again.
        return [attempt for attempt in surplus if attempt.registration.registered is attempt.registration.work]

    def await_registration(self) -> None:
        """Waits until the cluster knows the current offer, but at most for the broker's timeout."""
        deadline = time.monotonic() + self._broker.timeout
        while any(r.registered is not r.work for r in self._registrations) and time.monotonic() < deadline:
            time.sleep(0.01)

    def end(self, attempt: Attempt, outcome: str, **fields: object) -> None:
        """Reports the outcome of an attempt, unless it has already ended."""
        if self.held.pop(attempt.tag, None):
            if attempt.permitted_at:
                elapsed = min(time.monotonic() - attempt.permitted_at, self._commit_time)
                self._task_time += (elapsed - self._task_time) / 8
            fields.setdefault("started", attempt.started)
            self.report(attempt, outcome, None, **fields)

    def report(self, attempt: Attempt, outcome: str, done: Callable[[bool], None] | None, /, **fields: object) -> None:
        """Sends a report until it is committed. Celery's loop then calls `done`, with False if the report is stale."""
        report = {"attempt": attempt.assignment["attempt"], "outcome": f"ATTEMPT_OUTCOME_{outcome}", **fields}
        attempt.registration.reports.append((to_json(report), attempt, done))
        if not self.expects_start:
            self.send_reports()

    def send_reports(self) -> None:
        self.expects_start = False
        for registration in self._registrations:
            if registration.reports and registration.has_reports:
                self._call_soon(registration.has_reports.set)

    def leave(self) -> None:
        """Sends the remaining reports and removes the worker from the cluster, unless this is a forked process."""
        if os.getpid() == self._pid and self._registrations and not self._leaving:
            self._leaving = True
            for registration in self._registrations:
                self._call_soon(functools.partial(self._interrupt_poll, registration))
            if not self._ended.acquire(timeout=self._broker.timeout):
                log.warning("the cluster is unreachable; exiting with %d unacknowledged reports",
                            sum(len(registration.reports) for registration in self._registrations))

    def _call_soon(self, function: Callable[[], None]) -> None:
        if loop := self._loop:
            with contextlib.suppress(RuntimeError):  # The loop has been closed.
                loop.call_soon_threadsafe(function)

    # The remaining methods run in the session's thread.

    def _run_thread(self) -> None:
        try:
            with contextlib.closing(LogThread(handover=0.25)):  # A record may explain a kill of the worker.
                asyncio.run(self._serve())
        finally:
            self._ended.release()
        if "gevent.monkey" in sys.modules:  # greenlet crashes if a thread ends while the interpreter exits.
            lock = native("allocate_lock")()
            lock.acquire()
            lock.acquire()

    async def _serve(self) -> None:
        # If Celery 5.2 sees no second named thread, its signal handlers raise an exception at an arbitrary point.
        threading.current_thread().name = "chronos-session"
        self._needs_refill = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        setattr(self._loop, "getaddrinfo", _resolve)
        try:
            await _first_of(self._serve_registrations(), self._watch_loop(), self._upkeep_loop())
        except Exception:
            log.critical("the worker cannot continue to poll, and shuts down", exc_info=True)
            state.should_stop = 1  # This is the exit code of a warm shutdown.
            for attempt in self.attempts():
                self._abandon(attempt)
        for lifelines in self._lifelines:
            await lifelines.close()
        await self._transport.close()

    async def _serve_registrations(self) -> None:
        """Serves each registration, including later ones, until all have left."""
        served: list[asyncio.Task[None]] = []
        while not (self._leaving and all(task.done() for task in served)):
            served += [asyncio.ensure_future(_first_of(self._poll_loop(new), self._report_loop(new)))
                       for new in self._registrations[len(served):]]
            for task in (await asyncio.wait(served, timeout=TICK, return_when=asyncio.FIRST_EXCEPTION))[0]:
                task.result()

    def _interrupt_poll(self, registration: Registration) -> None:
        if registration.poll:
            registration.poll.cancel()

    async def _poll_loop(self, r: Registration) -> None:
        sent_work = None
        while not self._leaving:
            if r.work is not sent_work:
                sent_work = r.work
                await asyncio.sleep(OFFER_PAUSE)
                continue
            sent = lease_time()
            # A waiting poll renews the lease only from its start, so two in a row can be too long for a short lease.
            is_urgent = bool(self.held) and sent + r.heartbeat - r.confirmed > 0.75 * r.lease
            running = [{"attempt": a.assignment["attempt"]} for a in self.attempts()
                       if a.registration is r and not (a.once or a.cancelled)]
            options = {"confirms_receipt": self.confirms_receipt, "returns_assignments": True}
            body = to_json({**self._identity, **sent_work, **options, "cursor": r.cursor, "running": running,
                            "no_wait": is_urgent or self._failures > 0 or r.registered is not sent_work})
            timeout = r.heartbeat + max((r.lease - r.heartbeat) / 3, 1.0) if r.cursor else TRY_TIMEOUT
            poll = r.poll = asyncio.ensure_future(self._send("/v1/workers/poll", body, timeout))
            await asyncio.wait([poll])
            if not poll.cancelled() and (response := poll.result()):
                if r.cursor:
                    r.registered = sent_work
                else:
                    self._lifelines.append(Lifelines(self._endpoints, lambda: r.cursor, lambda: None))
                self._accept(r, response, sent)
                if response["assignments"] and len(self.held) > self.reserve:
                    await self._pause()
        r.poll = None
        while r.reports:
            await asyncio.sleep(0.01)
        body = to_json({**self._identity, **r.work, "cursor": r.cursor, "leaving": True})
        while r.cursor and await self._send("/v1/workers/poll", body, TRY_TIMEOUT) is None:
            pass

    async def _pause(self) -> None:
        """Lets more slots become free. Otherwise short tasks would need a poll and a commit for every one or two."""
        self._needs_refill.clear()
        timer = asyncio.get_running_loop().call_later(REFILL_PAUSE, self._needs_refill.set)
        await self._needs_refill.wait()
        timer.cancel()

    def _accept(self, r: Registration, response: dict[str, Any], sent: float) -> None:
        assignments = response["assignments"]
        for assignment in _interleave(assignments):
            new = Attempt(r, assignment, tag_of(assignment["attempt"]))
            self.held[new.tag] = new
            if assignment["task"] in self._tasks and assignment["queue"] in self._queues:
                self._receive(new)
            else:  # The offer has changed in the meantime, and Celery's loop may have stopped.
                self.end(new, "RELEASED")
        for kill in response["kill"]:
            attempt = self.held.get(tag_of(kill["attempt"]))
            if attempt and not kill["cancelled"]:
                self._abandon(attempt, is_stale=True)
            elif attempt and not attempt.cancelled:
                attempt.cancelled = True
                self._cancel(attempt)
        r.worker_id, r.cursor, r.confirmed = response["worker_id"], response["cursor"], sent
        r.heartbeat, r.lease = response["heartbeat_interval_ms"] / 1000, response["lease_ms"] / 1000

    async def _report_loop(self, r: Registration) -> None:
        has_reports = r.has_reports = asyncio.Event()
        while True:
            has_reports.clear()
            if not r.reports:
                await has_reports.wait()
                continue
            reports = [report for report, _, _ in r.reports.copy()]
            batch = b",".join(reports[:next(_parts(reports)).stop])
            body = b'{"cursor":%b,"reports":[%b]}' % (to_json(r.cursor), batch)
            sent = time.monotonic()
            if response := await self._send("/v1/workers/report", body, TRY_TIMEOUT):
                now, permitted = time.monotonic(), []
                self._commit_time = min(now - sent, TICK)
                for result in response["results"]:
                    _, attempt, done = r.reports.popleft()
                    if done and attempt.once:
                        attempt.permitted_at = now
                        permitted.append(attempt)
                    if done:
                        self.inbox.post(done, not result["stale"])
                if permitted and self._task_time < (patience := self._commit_time / 2):
                    await self._await_successors(permitted, has_reports, now + patience)
                if len(self.held) <= self.reserve:
                    self._needs_refill.set()

    async def _await_successors(self, attempts: list[Attempt], has_reports: asyncio.Event, deadline: float) -> None:
        """Delays the next report until these short tasks have ended, so that it has the starts of their successors.

        Otherwise the pool divides into two groups, and each waits for the other's commit before its own.
        """
        timer = asyncio.get_running_loop().call_later(deadline - time.monotonic(), has_reports.set)
        while time.monotonic() < deadline and (any(a.tag in self.held for a in attempts) or self.expects_start):
            has_reports.clear()
            await has_reports.wait()
        timer.cancel()

    def is_overdue(self, attempt: Attempt) -> bool:
        """Returns True if the cluster may soon give an attempt's job to another worker."""
        limit: float = attempt.assignment["lost_after_ms"] / 1000
        return 0 < LOST_STOP * limit < lease_time() - attempt.registration.confirmed

    async def _watch_loop(self) -> None:
        while True:
            await asyncio.sleep(TICK)
            self.send_reports()
            if self.on_imbalance and len(self._registrations) > 1 and not self._is_balancing and (
                    len(self.held) > self._offer[2] or self._registrations[0].slots_max < math.inf):
                self._is_balancing = True
                self.inbox.post(self.on_imbalance)
            for attempt in self.attempts():
                if attempt.started and attempt.kill_at < lease_time():
                    attempt.kill_at = math.inf
                    self._kill(attempt)
                if self.is_overdue(attempt):
                    self._abandon(attempt)

    async def _upkeep_loop(self) -> None:
        while True:
            try:
                await self._upkeep()
            except (OSError, ApiError) as error:  # The poll reports an outage, and the next round tries again.
                log.debug("the periodic check of the queues failed: %s", error)
            await asyncio.sleep(self._upkeep_interval)

    async def call(self, method: str, **request: object) -> dict[str, Any]:
        """Calls an API method once. Raises OSError or ApiError."""
        return await self._exchange(self._endpoints.current, f"/v1/{method}", to_json(request), TRY_TIMEOUT)

    async def _exchange(self, node: Node, path: str, body: bytes, timeout: float) -> dict[str, Any]:
        return (await self._transport.send(Request(node, "POST", path, body, timeout))).value(node)

    def _abandon(self, attempt: Attempt, *, is_stale: bool = False) -> None:
        """Stops and releases an attempt, unless no other worker can repeat it.

        A task that cannot be stopped keeps its attempt until the cluster has taken that away (`is_stale`).
        """
        if attempt.once or (attempt.started and not (self.can_stop_tasks or is_stale)):
            return
        if not self.held.pop(attempt.tag, None):
            return
        job_id = attempt.assignment["attempt"]["job_id"]
        if attempt.started and not self.can_stop_tasks:
            log.warning("job %s continues although another worker may run it, because this pool cannot stop a task",
                        job_id)
        else:
            attempt.abandoned = True
            if attempt.started:
                log.warning("stopping job %s, because another worker may run it", job_id)
                self._kill(attempt)
        self.report(attempt, "RELEASED", None, started=attempt.started,
                    message="the worker lost contact with the cluster")

    async def _send(self, path: str, body: bytes, timeout: float) -> dict[str, Any] | None:
        """Sends a request once. Returns None after a temporary error and a pause, and raises ApiError after others."""
        node = self._endpoints.current
        try:
            response = await self._exchange(node, path, body, timeout)
        except (OSError, ApiError) as cause:
            error = connection_error(node, cause) if isinstance(cause, OSError) else cause
            if error.code in FATAL:
                raise
            self._endpoints.failed(node)
            self._failures += 1
            if self._failures & (self._failures - 1) == 0:
                log.warning("cannot reach the cluster, retrying: %s%s", error, self._endpoints.advice(error))
            await asyncio.sleep(backoff(self._failures, len(self._endpoints.nodes)))
            return None
        self._failures = 0
        return response
