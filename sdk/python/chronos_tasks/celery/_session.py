"""One registration of a Celery worker with the cluster.

A session polls in a native thread of its own, so that neither a task nor a greenlet that blocks Celery's loop can
interrupt its lease. The methods of Session that are not private may be called from any thread. The session passes work
to Celery's loop through its inbox.
"""
from __future__ import annotations

import _socket
import _thread
import asyncio
import atexit
import collections
import contextlib
import dataclasses
import functools
import math
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import Any

import celery
from celery.exceptions import ImproperlyConfigured
from celery.worker import state

from .._calls import TRY_TIMEOUT, _parts, backoff, log
from .._errors import ApiError
from .._http import AsyncTransport, Node, Request, connection_error
from .._jobs import to_json
from .._lifeline import Lifelines
from .._system import lease_time
from .._worker import FATAL, LOST_STOP
from ._broker import Broker

TICK = 0.1  # The interval in seconds at which the deadlines of attempts are checked.
REFILL_PAUSE = 0.02  # A worker with enough tasks delays its next poll by at most this many seconds.
NO_TASK = "chronos:none"  # A worker without queues offers only this task, because an empty list means all queues.


@dataclasses.dataclass(eq=False)
class Attempt:
    assignment: dict[str, Any]
    tag: str  # Kombu's delivery tag.
    request: Any = None  # Celery's Request, once the worker has accepted the message.
    started: bool = False  # The task has been passed to the pool.
    once: bool = False  # The task reports STARTED, so no other worker can repeat it.
    cancelled: bool = False  # The cluster has asked to stop it.
    requeued: bool = False  # Celery has rejected the message, and wants it again.
    revocation: str = ""  # This is the job's message if Celery has revoked the task.
    kill_at: float = math.inf  # A cancelled task is killed at this lease_time().
    abandoned: bool = False  # Another worker may run it, so Celery must not record its end.


def tag_of(reference: dict[str, Any]) -> str:
    return f"{reference['job_id']}.{reference['attempt']}"


def _native(name: str) -> Any:
    """Returns a function of the module _thread, even if gevent has replaced it."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey.get_original("_thread", name) if monkey else getattr(_thread, name)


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

    _native("start_new_thread")(look_up, ())
    if isinstance(result := await results.get(), Exception):
        raise result
    return result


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
        self.worker_id = ""
        self.inbox = Inbox()
        self.held: dict[str, Attempt] = {}  # The attempts that have not ended, by delivery tag.
        self.expects_start = False  # If true, outcomes wait up to TICK to share the commit of the next STARTED.
        self.reserve = math.inf  # A worker that holds more attempts than this has no immediate need for new ones.
        self._broker = broker
        self._endpoints = broker.new_endpoints()
        self._transport = AsyncTransport(self._endpoints)
        self._receive, self._cancel, self._kill, self._upkeep = receive, cancel, kill, upkeep
        self._upkeep_interval = upkeep_interval
        self._offer: dict[str, Any] = {"name": name, "labels": labels, "version": f"celery-{celery.__version__}"}
        self._reports: collections.deque[tuple[bytes, Callable[[bool], None] | None]] = collections.deque()
        self._cursor = ""
        self._heartbeat = self._lease = 0.0
        self._confirmed = lease_time()  # The last successful poll was sent at this time.
        self._loop: asyncio.AbstractEventLoop | None = None
        self._poll: asyncio.Task[dict[str, Any] | None] | None = None
        self._failures = 0
        self._leaving = False
        self._pid = os.getpid()
        self._ended = _native("allocate_lock")()  # It is held while the thread runs.

    def attempts(self) -> list[Attempt]:
        return list(self.held.values())  # Another thread may change the dictionary.

    def offer(self, tasks: list[str], queues: list[str], slots: int) -> None:
        """Sets the work that the worker accepts, and starts to poll. Raises an error if the cluster rejects it."""
        work: dict[str, Any] = {"tasks": tasks, "queues": queues, "slots": slots} if queues else {"tasks": [NO_TASK]}
        offer = {**self._offer, **work}
        if set(queues) - set(self._offer.get("queues", ())):
            self._check(offer)
        if offer != self._offer:
            self._offer = offer
            self._call_soon(self._interrupt_poll)

    def _check(self, offer: dict[str, Any]) -> None:
        """Sends a poll without a cursor, which registers nothing. The first one supplies the session's cursor."""
        try:
            response = self._broker.call("PollTasks", **offer)
        except ApiError as error:
            advice = "; the token needs --role submitter --allow work, and these queues"
            raise ImproperlyConfigured(f"Chronos rejects a worker for the queues {', '.join(offer['queues'])}: "
                                       f"{error.message}{advice * (error.code == 'PERMISSION_DENIED')}") from None
        if not self._cursor:
            self._offer = offer
            self._accept(response, lease_time())
            self._ended.acquire()
            _native("start_new_thread")(asyncio.run, (self._serve(),))
            atexit.register(self.leave)  # Celery may exit without stopping its worker.

    def end(self, attempt: Attempt, outcome: str, **fields: object) -> None:
        """Reports the outcome of an attempt, unless it has already ended."""
        if self.held.pop(attempt.tag, None):
            fields.setdefault("started", attempt.started)
            self.report(attempt, outcome, None, **fields)

    def report(self, attempt: Attempt, outcome: str, done: Callable[[bool], None] | None, /, **fields: object) -> None:
        """Sends a report until it is committed. Celery's loop then calls `done`, with False if the report is stale."""
        report = {"attempt": attempt.assignment["attempt"], "outcome": f"ATTEMPT_OUTCOME_{outcome}", **fields}
        self._reports.append((to_json(report), done))
        if not self.expects_start:
            self.send_reports()

    def send_reports(self) -> None:
        self.expects_start = False
        if self._reports:
            self._call_soon(lambda: self._has_reports.set())

    def leave(self) -> None:
        """Sends the remaining reports and removes the worker from the cluster, unless this is a forked process."""
        if os.getpid() == self._pid and self._cursor and not self._leaving:
            self._leaving = True
            self._call_soon(self._interrupt_poll)
            if not self._ended.acquire(timeout=self._broker.timeout):
                log.warning("the cluster is unreachable; exiting with %d unacknowledged reports", len(self._reports))

    def _call_soon(self, function: Callable[[], None]) -> None:
        if loop := self._loop:
            with contextlib.suppress(RuntimeError):  # The loop has been closed.
                loop.call_soon_threadsafe(function)

    # The remaining methods run in the session's thread.

    async def _serve(self) -> None:
        # If Celery 5.2 sees no second named thread, its signal handlers raise an exception at an arbitrary point.
        threading.current_thread().name = "chronos-session"
        self._has_reports, self._needs_refill = asyncio.Event(), asyncio.Event()
        self._loop = asyncio.get_running_loop()
        setattr(self._loop, "getaddrinfo", _resolve)
        lifelines = Lifelines(self._endpoints, lambda: self._cursor, lambda: None)
        loops = [asyncio.ensure_future(loop())
                 for loop in (self._poll_loop, self._report_loop, self._watch_loop, self._upkeep_loop)]
        done, _ = await asyncio.wait(loops, return_when=asyncio.FIRST_COMPLETED)
        if error := done.pop().exception():
            log.critical("the worker cannot continue to poll, and shuts down", exc_info=error)
            state.should_stop = 1  # This is the exit code of a warm shutdown.
            for attempt in self.attempts():
                self._abandon(attempt)
        await lifelines.close()
        await self._transport.close()
        self._ended.release()

    def _interrupt_poll(self) -> None:
        if self._poll:
            self._poll.cancel()

    async def _poll_loop(self) -> None:
        while not self._leaving:
            sent = lease_time()
            # A waiting poll renews the lease only from its start, so two in a row can be too long for a short lease.
            is_urgent = bool(self.held) and sent + self._heartbeat - self._confirmed > 0.75 * self._lease
            running = [{"attempt": a.assignment["attempt"]} for a in self.attempts() if not (a.once or a.cancelled)]
            body = to_json({**self._offer, "cursor": self._cursor, "running": running,
                            "no_wait": is_urgent or self._failures > 0})
            timeout = self._heartbeat + max((self._lease - self._heartbeat) / 3, 1.0)
            poll = self._poll = asyncio.ensure_future(self._send("/v1/workers/poll", body, timeout))
            await asyncio.wait([poll])
            if not poll.cancelled() and (response := poll.result()):
                self._accept(response, sent)
                if response["assignments"] and len(self.held) > self.reserve:
                    await self._pause()
        self._poll = None
        while self._reports:
            await asyncio.sleep(0.01)
        body = to_json({**self._offer, "cursor": self._cursor, "leaving": True})
        while await self._send("/v1/workers/poll", body, TRY_TIMEOUT) is None:
            pass

    async def _pause(self) -> None:
        """Lets more slots become free. Otherwise short tasks would need a poll and a commit for every one or two."""
        self._needs_refill.clear()
        timer = asyncio.get_running_loop().call_later(REFILL_PAUSE, self._needs_refill.set)
        await self._needs_refill.wait()
        timer.cancel()

    def _accept(self, response: dict[str, Any], sent: float) -> None:
        for assignment in response["assignments"]:
            new = Attempt(assignment, tag_of(assignment["attempt"]))
            self.held[new.tag] = new
            if assignment["task"] in self._offer["tasks"] and assignment["queue"] in self._offer["queues"]:
                self._receive(new)
            else:  # The offer has changed in the meantime, and Celery's loop may have stopped.
                self.end(new, "RELEASED")
        for kill in response["kill"]:
            attempt = self.held.get(tag_of(kill["attempt"]))
            if attempt and not kill["cancelled"]:
                self._abandon(attempt)
            elif attempt and not attempt.cancelled:
                attempt.cancelled = True
                self._cancel(attempt)
        self.worker_id, self._cursor, self._confirmed = response["worker_id"], response["cursor"], sent
        self._heartbeat, self._lease = response["heartbeat_interval_ms"] / 1000, response["lease_ms"] / 1000

    async def _report_loop(self) -> None:
        while True:
            self._has_reports.clear()
            if not self._reports:
                await self._has_reports.wait()
                continue
            reports = [report for report, _ in self._reports.copy()]
            batch = b",".join(reports[:next(_parts(reports)).stop])
            body = b'{"cursor":%b,"reports":[%b]}' % (to_json(self._cursor), batch)
            if response := await self._send("/v1/workers/report", body, TRY_TIMEOUT):
                for result in response["results"]:
                    if done := self._reports.popleft()[1]:
                        self.inbox.post(done, not result["stale"])
                if len(self.held) <= self.reserve:
                    self._needs_refill.set()

    def is_overdue(self, attempt: Attempt) -> bool:
        """Returns True if the cluster may soon give an attempt's job to another worker."""
        limit: float = attempt.assignment["lost_after_ms"] / 1000
        return 0 < LOST_STOP * limit < lease_time() - self._confirmed

    async def _watch_loop(self) -> None:
        while True:
            await asyncio.sleep(TICK)
            self.send_reports()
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

    def _abandon(self, attempt: Attempt) -> None:
        """Stops and releases an attempt, unless no other worker can repeat it."""
        if attempt.once or not self.held.pop(attempt.tag, None):
            return
        attempt.abandoned = True
        if attempt.started:
            log.warning("stopping job %s, because another worker may run it", attempt.assignment["attempt"]["job_id"])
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
