"""The life of a set of handler processes: starting and replacing them, and stopping their attempts.

A pool owns an attempt from its arrival in the backlog until it passes the attempt to its `ended` callback. The
subclasses in isolated_pools.py and shared_pool.py decide which process receives an attempt. Everything here runs on
the parent's event loop.
"""
from __future__ import annotations

import abc
import asyncio
import contextlib
import math
import mmap
import os
import signal
import time
from collections import deque
from collections.abc import Callable

from .._common.errors import ChronosError
from .._common.log import log
from .._handler.context import Ending, failure
from .._handler.execute import failure_hooks
from .attempt import RELEASED, Attempt, Change, State
from .channel import SHUTTING_DOWN, STATUS_BYTES
from .child import Child
from .launcher import REMEDY, Launcher, Role, unnamed_file
from .process import Crash, Kind, Program, crash_context, needs_failure_hooks

SLOW_START = 2.0  # The worker takes no jobs for a process that needs longer than this to start or to exit.
CRASH_HOOKS_TIMEOUT = 30.0  # A process that calls crash or failure hooks has this long for each attempt.
RESTART_DELAY_MAX = 5.0


class Pool(abc.ABC):
    """The processes of one kind of handler. At most one further process calls the hooks for their crashes."""

    kind: Kind
    is_async = False
    is_shared = False  # It is true if a process runs several attempts at a time.

    def __init__(self, program: Program, size: int, launcher: Launcher) -> None:
        self.program = program
        self.size = size  # This many processes should be taking attempts.
        self.launcher = launcher
        self._start_failures = 0  # This many processes in a row have failed to start.
        self._has_started = False
        self.start_time = 0.0  # The latest process has needed this many seconds to start.
        self._restart_at = 0.0
        self._crashes: list[Crash] = []  # These wait for the crash hooks.
        self.children: list[Child] = []
        self.backlog: deque[Attempt] = deque()
        self.ended: Callable[[Attempt, Ending], None]
        self.save: Callable[[Attempt, Change], None]
        self.status_file = unnamed_file(bytes(STATUS_BYTES))
        self.status = mmap.mmap(self.status_file, STATUS_BYTES)
        self.changed: Callable[[], None]  # It is called if the pool needs maintain() soon.
        self.duration = 1.0  # A moving average of the handlers' durations, in seconds.
        self.last_end = 0.0
        self._number = 0

    @abc.abstractmethod
    def dispatch(self) -> None:
        """Sends attempts from the backlog to the processes."""

    def next_numbers(self, count: int) -> range:
        self._number += count
        return range(self._number - count + 1, self._number + 1)

    def measure(self, elapsed: float, count: int, now: float) -> None:
        self.duration += (min(elapsed / count, 1.0) - self.duration) * (1 - 0.75 ** count)
        self.last_end = now

    def started(self, seconds: float) -> None:
        self._has_started, self._start_failures, self.start_time = True, 0, seconds

    def ready(self) -> int:
        """Returns the number of regular processes that can take attempts."""
        return sum(child.ready and child.usable and not child.group for child in self.children)

    def is_degraded(self) -> bool:
        """Returns True if a process fails to start, or is slow to start or to make room for its replacement."""
        slow = time.monotonic() - SLOW_START
        return self._start_failures > 0 or any(
            not child.ready and child.born < slow or child.exiting_since < slow and not child.attempts
            for child in self.children)

    def is_settled(self) -> bool:
        """Returns True if no process is missing, starting or exiting."""
        return self.ready() == self.size == len(self.children) and not self._crashes

    def replace(self, child: Child, cause: str) -> None:
        """Handles a process that has reached one of its limits."""
        child.retire(cause)

    def maintain(self) -> None:
        """Replaces the processes that have exited or are retiring. Raises ChronosError if none has ever started."""
        for child in list(self.children):
            self._supervise(child)
        for group in self._missing():
            if time.monotonic() >= self._restart_at and self._may_start(group) and self.launcher.is_ready():
                try:
                    self.children.append(self._new_child(group))
                except OSError as error:
                    self._start_failed(f"cannot start a handler process: {error}")
        if self._crashes and not any(child.only_calls_hooks for child in self.children) and self.launcher.is_ready():
            self._report_crashes()
        self.dispatch()

    def _new_child(self, group: int) -> Child:
        return Child(self, Role(self.kind, list(self.program.tasks)), group)

    def _supervise(self, child: Child) -> None:
        """Removes the process if it has exited, and kills it if its hooks are overdue."""
        if (exit_text := child.reap()) is None:
            child.enforce_deadline()
            return
        self.children.remove(child)
        self._end_attempts(child, exit_text)
        if not (child.ready or child.retiring or self.status[SHUTTING_DOWN]):  # SIGTERM can end an import.
            advice = "check on_process_start"
            if self.launcher.obstacle:
                advice = (f"it repeats the start of the program, because the program {self.launcher.obstacle}; make "
                          f"that start repeatable, or {REMEDY}")
            self._start_failed(f"a handler process {exit_text} while it was starting; {advice}")

    def _missing(self) -> list[int]:
        """Returns the group of each process that the pool lacks."""
        return [0] * (self.size - sum(child.usable and not child.group for child in self.children))

    def _may_start(self, group: int) -> bool:
        """Returns True unless a further process would exceed the bound. A replacement waits for the exit."""
        return sum(not child.only_calls_hooks for child in self.children) < self.size

    def _report_crashes(self) -> None:
        crashes, self._crashes = self._crashes, []
        try:
            if crashes:
                self.children.append(Child(self, Role(self.kind, list(self.program.tasks), crashes),
                                           hooks_timeout=CRASH_HOOKS_TIMEOUT * len(crashes)))
        except OSError as error:
            log.warning("cannot start a process for the on_process_crash functions: %s", error)

    def _start_failed(self, message: str) -> None:
        if not self._has_started:
            self.size = 0
            raise ChronosError(message)
        self._start_failures += 1
        delay = min(0.1 * 2 ** min(self._start_failures, 10), RESTART_DELAY_MAX)
        self._restart_at = time.monotonic() + delay
        log.warning("%s; trying again in %.1f seconds", message, delay)

    def conclude(self, attempt: Attempt, kind: str, ending: Ending) -> None:
        """Ends an attempt after a message of this kind."""
        if attempt.stop_reason == "timeout":
            if kind == "stopped":
                self.queue_hooks(attempt, "")  # A handler that has blocked its event loop has not called on_failure.
            else:
                attempt.stop_reason = ""  # The handler ended before the request.
        self.ended(attempt, ending)

    def _end_attempts(self, child: Child, exit_text: str) -> None:
        """Ends the attempts of a process that has exited."""
        for attempt in child.attempts.values():
            attempt.started = attempt.started or child.born
            if attempt.deferred:
                self.conclude(attempt, *attempt.deferred)
            else:
                self._end_interrupted(child, attempt, exit_text)

    def _end_interrupted(self, child: Child, attempt: Attempt, exit_text: str) -> None:
        """Ends an attempt whose process has exited before its handler."""
        message = f"the handler's process {exit_text}"
        if attempt.stop_reason in ("", "timeout", "expired"):
            cause = "the task exceeded its time limit, and " if attempt.stop_reason else ""
            self.queue_hooks(attempt, cause + message)
        self.ended(attempt, attempt.failure or failure(message))

    def queue_hooks(self, attempt: Attempt, crash: str) -> None:
        """Arranges the calls of the hooks for a crash with this message, or for a timeout if it is empty."""
        assignment = attempt.assignment
        task = self.program.tasks[assignment["task"]]
        if not attempt.is_success_call and (crash and self.program.hooks.process_crash or failure_hooks(task) and (
                needs_failure_hooks(task, crash_context(assignment, attempt.stop_reason)))):
            self.queue_crash((assignment, attempt.stop_reason, crash))

    def queue_crash(self, crash: Crash) -> None:
        self._crashes.append(crash)
        self.changed()

    def running(self) -> list[Attempt]:
        return [first for child in self.children if (first := child.first())]

    def waiting_since(self) -> float:
        """Returns the time at which the oldest unstarted attempt arrived, or infinity."""
        queued = [a.received for child in self.children for a in child.attempts.values() if not a.started]
        return min([*queued, *(a.received for a in self.backlog)], default=math.inf)

    def take_back(self) -> None:
        """Moves all unstarted attempts to the backlog."""
        for child in self.children:
            child.take_back()

    def _child_of(self, attempt: Attempt) -> Child:
        return next(child for child in self.children if child.attempts.get(attempt.number) is attempt)

    def stop(self, attempt: Attempt, reason: str, grace: float = math.inf) -> None:
        """Ends an attempt. A handler has the job's kill_grace to stop, but at most `grace` seconds."""
        if attempt.state is not State.QUEUED:
            self._child_of(attempt).take_back()
        if attempt.state is State.QUEUED:
            attempt.stop_reason = reason
            self.backlog.remove(attempt)
            self.ended(attempt, RELEASED)
            return
        grace = min(grace, attempt.assignment.get("kill_grace_ms", 0) / 1000)
        attempt.kill_at = min(attempt.kill_at, time.monotonic() + grace)
        if attempt.state in (State.SENT, State.RUNNING):
            self._child_of(attempt).ask_to_stop(attempt, reason)

    def repeat_stop(self, attempt: Attempt, now: float) -> None:
        if attempt.state is State.STOPPING:
            self._child_of(attempt).repeat_stop(attempt, now)

    def end_overdue(self, attempt: Attempt, now: float) -> None:
        """Kills the process of an attempt whose kill_at has passed."""
        self._child_of(attempt).kill()

    async def close(self) -> None:
        """Lets the idle processes run their exit hooks, and kills the others."""
        self.size = 0
        try:
            while self._crashes and not self.launcher.is_ready():
                await asyncio.sleep(0.005)
            self._report_crashes()
            for child in self.children:
                if (child.ready or child.is_loaded) and not child.attempts:
                    child.retire()
            while exiting := [c for c in self.children
                              if c.retiring and not (c.killed or c.attempts) and time.monotonic() < c.deadline]:
                for child in exiting:
                    child.hurry_if_due()
                await asyncio.sleep(0.005)
        finally:
            children, self.children = self.children, []
            for child in children:
                child.kill()
                with contextlib.suppress(ProcessLookupError):  # gevent reaps a child as soon as it exits.
                    os.kill(child.pid, signal.SIGKILL)  # It may not have its own process group yet.
            for child in children:
                while child.reap() is None:  # It can wait for a hung disk, while other pools still run handlers.
                    await asyncio.sleep(0.002)
            os.close(self.status_file)
