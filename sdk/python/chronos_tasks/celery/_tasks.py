"""Passes attempts to a Celery worker, admits them to its pool, and reports their outcomes.

This file depends on interfaces that Celery does not promise: Consumer.on_task_request and the callbacks of Request.
Its functions run in Celery's loop, except that the thread pool calls the callbacks in its own threads.
"""
from __future__ import annotations

import base64
import collections
import contextlib
import functools
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable
from typing import Any

from celery.concurrency import prefork
from celery.exceptions import Ignore, Retry, TimeLimitExceeded
from celery.worker import state

from .._calls import log
from .._handler import OUTPUT_BYTES
from ._broker import Broker, Message, eta_of, safe_name, safe_text, unpack
from ._session import Attempt, Session

REQUEUE_DELAY_MS = 100
Receiver = Callable[[Message], None]


def message_of(session: Session, attempt: Attempt) -> Message | None:
    """Returns the message of an attempt. Returns None if the attempt has ended, or fails it for an invalid input."""
    try:
        message = unpack(attempt.assignment["input"])
    except ValueError as error:
        session.end(attempt, "FAILED", message=str(error))
        return None
    message["properties"]["delivery_tag"] = attempt.tag
    message["properties"]["delivery_info"]["redelivered"] = attempt.assignment["attempt"]["attempt"] > 1
    return message if attempt.tag in session.held else None


def _output(text: str) -> dict[str, Any]:
    data = text.encode(errors="replace")
    return {"output_tail": base64.b64encode(data[-OUTPUT_BYTES:]).decode(), "output_bytes": len(data)}


def _forget(request: Any) -> None:
    """Removes a request from Celery's lists. A later attempt of the same task may already be there."""
    if state.requests.get(request.id) is request:
        del state.requests[request.id]
    state.reserved_requests.discard(request)
    state.active_requests.discard(request)


class Tasks:
    """The task attempts of one worker. `consumer` is Celery's Consumer."""

    def __init__(self, broker: Broker, consumer: Any) -> None:
        self.session = Session(broker, safe_name(consumer.hostname.replace("@", "."), 48), {},
                               receive=self._receive, cancel=self._cancel, kill=self._kill)
        self.receivers: dict[str, Receiver] = {}  # Kombu's callback for each queue of the cluster.
        self.can_kill = isinstance(consumer.pool, prefork.TaskPool)
        self._consumer = consumer
        self._waiting: collections.deque[Attempt] = collections.deque()
        self._admitted: set[Attempt] = set()  # Each of these has a place in the pool.
        self._delivering: Attempt | None = None
        self._run_request = consumer.on_task_request
        consumer.on_task_request = self._enqueue
        consumer.update_strategies()  # The strategies have copied the previous function.

    def release(self, queue: str) -> None:
        """Returns the unstarted attempts of a queue to the cluster."""
        for attempt in self.session.attempts():
            if not attempt.started and attempt.assignment["queue"] == queue:
                self.session.end(attempt, "RELEASED")

    # From the assignment to the start

    def _receive(self, attempt: Attempt) -> None:
        if not (message := message_of(self.session, attempt)):
            return
        self._delivering = attempt
        try:
            if attempt.assignment["input"].get("revoked"):
                state.revoked.add(message["headers"]["id"])
            if eta_of(message) > time.time():  # The cluster's clock decides, and an operator can start a job early.
                message["headers"]["eta"] = None
            self.receivers[attempt.assignment["queue"]](message)
        except Exception as error:
            self._fail(attempt, error, traceback.format_exc())
            log.exception("cannot deliver job %s", attempt.assignment["attempt"]["job_id"])
        finally:
            self._delivering = None

    def settle(self, tag: str, *, rejected: bool, requeue: bool = False) -> None:
        """Handles Kombu's acknowledgement or rejection, which decides only for a message without a Request."""
        if not (attempt := self.session.held.get(tag)) or attempt.request:
            return
        if requeue:
            self.session.end(attempt, "SNOOZED", retry_after_ms=REQUEUE_DELAY_MS)
        elif attempt is self._delivering and (error := sys.exc_info()[1]):  # Celery is handling an invalid message.
            self._fail(attempt, error, traceback.format_exc())
        elif rejected:
            self.session.end(attempt, "FAILED", message="the worker rejected the message")
        else:
            self.session.end(attempt, "COMPLETED")

    def _enqueue(self, request: Any) -> None:
        """Receives a request that has passed its rate limit."""
        if attempt := self.session.held.get(request.message.delivery_tag):
            self.observe(request)
            self._waiting.append(attempt)
            self._admit()
        else:
            _forget(request)

    def _admit(self) -> None:
        pool = self._consumer.pool
        capacity = max(pool.num_processes if self.can_kill else pool.limit, 1)
        for _ in range(min(capacity - len(self._admitted), len(self._waiting))):
            attempt = self._waiting.popleft()
            self._admitted.add(attempt)
            if attempt.request.task.acks_late:
                self._start(attempt, not self.session.is_overdue(attempt))
            else:
                attempt.once = True
                self.session.report(attempt, "STARTED", functools.partial(self._start, attempt))

    def _start(self, attempt: Attempt, permitted: bool) -> None:
        # The session's thread ends an attempt before it reads this flag, so one of the two threads sees the other.
        attempt.started = permitted
        if not permitted or attempt.tag not in self.session.held:
            self.session.end(attempt, "RELEASED")
            _forget(attempt.request)
            self._vacate(attempt)
            return
        try:
            self._run_request(attempt.request)
        except Exception as error:
            self._fail(attempt, error, traceback.format_exc())
            self._vacate(attempt)
            raise

    def _vacate(self, attempt: Attempt) -> None:
        self._admitted.discard(attempt)
        self.session.inbox.post(self._admit)

    # Outcomes

    def observe(self, request: Any) -> None:
        """Wraps the callbacks of a request, unless that has been done."""
        if not (attempt := self.session.held.get(request.message.delivery_tag)) or attempt.request:
            return
        attempt.request = request
        request.on_success = functools.partial(self._finished, attempt, request.on_success, self._succeeded)
        request.on_failure = functools.partial(self._finished, attempt, request.on_failure, self._failed)
        request.on_accepted = functools.partial(self._accepted, attempt, request.on_accepted)
        request.on_timeout = functools.partial(self._timed_out, attempt, request.on_timeout)
        request.reject = functools.partial(self._rejected, attempt, request.reject)

    def _accepted(self, attempt: Attempt, original: Callable[..., None], *args: Any, **kwargs: Any) -> None:
        original(*args, **kwargs)
        if attempt.abandoned:  # The process was not known until now.
            self._kill(attempt)

    def _finished(self, attempt: Attempt, original: Callable[..., None], report: Callable[[Attempt, Any], None],
                  outcome: Any, *args: Any, **kwargs: Any) -> None:
        try:
            if attempt.abandoned:
                _forget(attempt.request)
            else:
                original(outcome, *args, **kwargs)
        finally:
            report(attempt, outcome)
            self._vacate(attempt)

    def _succeeded(self, attempt: Attempt, outcome: tuple[Any, Any, Any]) -> None:
        failed, value, _ = outcome
        if failed:
            self._failed(attempt, value)
        else:
            self.session.end(attempt, "COMPLETED", result=None if value is None else safe_text(value, 4096))

    def _failed(self, attempt: Attempt, info: Any) -> None:
        error = info.exception
        if type(error).__name__ == "ExceptionWithTraceback":  # Only some versions of billiard have this wrapper.
            error = error.exc
        if isinstance(error, Retry):
            self._withdraw(attempt, f"Celery continues the task in a new job with the same label celery.id; if that "
                           f"job fails, retry it instead. {error}", info.traceback)
        elif isinstance(error, Ignore):
            self.session.end(attempt, "COMPLETED", result="ignored or replaced")
        elif attempt.request._already_cancelled and attempt.request.task.acks_late:  # The worker is shutting down.
            self.session.end(attempt, "RELEASED")
        else:
            self._fail(attempt, error, info.traceback or "")

    def _timed_out(self, attempt: Attempt, original: Callable[..., None], soft: bool, timeout: float) -> None:
        if not attempt.abandoned:
            original(soft, timeout)
        if not soft and not self.can_kill:  # The prefork pool also calls on_failure.
            self._fail(attempt, TimeLimitExceeded(timeout), "")
            self._vacate(attempt)

    def _rejected(self, attempt: Attempt, original: Callable[..., None], requeue: bool = False) -> None:
        if requeue and not attempt.request.acknowledged:
            self.session.end(attempt, "SNOOZED", retry_after_ms=REQUEUE_DELAY_MS)
        original(requeue=requeue)

    def revoked(self, tag: str, expired: bool) -> None:
        if attempt := self.session.held.get(tag):
            self._withdraw(attempt, f"the task {'has expired' if expired else 'was revoked'}; to run it, send it again")
            self._vacate(attempt)

    def _withdraw(self, attempt: Attempt, message: str, output: str = "") -> None:
        """Cancels the job, which then counts neither as a success nor as a failure."""
        self.session.end(attempt, "CANCELLED", reason="FAILURE_REASON_START", started=False, unrepeatable=True,
                         message=safe_text(message, 1024), **_output(output))

    def _fail(self, attempt: Attempt, error: BaseException, output: str) -> None:
        in_chord = bool(attempt.request and attempt.request.chord)
        advice = " (its chord has failed; to repeat the task, send the chord again)" if in_chord else ""
        self.session.end(attempt, "FAILED", message=safe_text(f"{type(error).__name__}: {error}", 200) + advice,
                         reason=f"FAILURE_REASON_{'TIMEOUT' if isinstance(error, TimeLimitExceeded) else 'ERROR'}",
                         unrepeatable=in_chord, **_output(output))

    # Stopping

    def _cancel(self, attempt: Attempt) -> None:
        if not (request := attempt.request) or attempt.tag not in self.session.held:
            return
        state.revoked.add(request.id)
        if not attempt.started:
            request.revoked()
        elif self.can_kill:
            request.terminate(self._consumer.pool)
        else:
            log.warning("task %s was cancelled, but only the prefork pool can stop it", request.id)

    def _kill(self, attempt: Attempt) -> None:
        if not self.can_kill:
            log.critical("killing the worker, because its pool cannot stop task %s", attempt.request.id)
            os.kill(os.getpid(), signal.SIGKILL)
        elif pid := attempt.request.worker_pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
