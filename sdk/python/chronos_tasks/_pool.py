"""The parent's side of the handler processes: starting, feeding, stopping and replacing them.

A pool owns an attempt from its arrival in the backlog until it passes the attempt to its `ended` callback.
Everything here runs on the parent's event loop and never blocks. _child.py describes the messages.

If a process dies with several async attempts, the pool cannot know which one is to blame. It releases them all and
divides their jobs into groups. When they return, each group runs in a process of its own. Only a job that crashes
a process alone fails. The same applies to attempts that run out of memory in a shared process, and to those that time
out or raise CancelledError after the process has cancelled the asyncio tasks of another attempt. Any other exception is
the failure of the handler that raised it. If the cluster fails a released job because it may start only once, the pool
calls its on_failure functions in a new process.
"""
from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import math
import mmap
import os
import selectors
import signal
import socket
import sys
import time
import traceback
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from . import _child, _gevent
from ._calls import log
from ._errors import ChronosError
from ._execute import failure_hooks
from ._handler import OUTPUT_BYTES, Ending, failure
from ._leftovers import kill_descendants

BUSY_AFTER = 0.005  # A child whose handler has run for this many seconds gets no further attempts.
# While a synchronous child has this many attempts, the parent reads its messages at an interval. A wake-up for each
# message would cost more than a short handler does.
BULK_ATTEMPTS = 32
BULK_INTERVAL = 0.001
BLOCKED_CHECKS_MAX = 60  # An overdue call of on_success may block the event loop for this many grace periods in a row.
STOP_INTERVAL = 0.5  # The signal to stop is repeated at this interval until a synchronous child has seen it.
START_TIMEOUT = 120.0
SLOW_START = 2.0  # The worker takes no jobs for a process that needs longer than this to start.
EXIT_TIMEOUT = 5.0
LINGER_TIMEOUT = 300.0  # A replaced process waits this long for its background work.
LINGERING_EXTRA = 8  # At most this many more processes than the pool's size can do so at a time.
# Without max_memory_grace, a process above its memory limit waits this long, and the pool's size limits their number.
OVERSIZED_TIMEOUT = 5.0
OVERSIZED_MAX = 3  # While this many async processes above their memory limit finish their jobs, a replacement waits.
THROTTLE_TIMEOUT = 60.0  # It waits at most this long, because those jobs may depend on one that has not started.
CRASH_HOOKS_TIMEOUT = 30.0  # A process that calls crash or failure hooks has this long for each attempt.
RESTART_DELAY_MAX = 5.0
GROUPS = 4  # The attempts of a process that died are divided into this many groups.
SUSPECTS_MAX = 10_000
RELEASED = {"outcome": "ATTEMPT_OUTCOME_RELEASED"}


class Attempt:
    __slots__ = ("number", "assignment", "key", "received", "started", "child", "progress", "stop_reason", "kill_at",
                 "log", "log_bytes", "waits", "waiting_since", "failure", "is_final", "result", "excused",
                 "fails_by_exit", "is_bystander")

    def __init__(self, assignment: dict[str, Any], now: float) -> None:
        self.number = 0  # Child.send() sets it.
        self.assignment = assignment
        self.key = key_of(assignment["attempt"])
        self.received = now
        self.started = 0.0  # It stays 0 until the handler starts.
        self.child: Child | None = None
        self.progress: tuple[int, str] | None = None
        self.stop_reason = ""
        self.kill_at = math.inf
        self.log = b""  # The end of the handler's log, which has log_bytes in total.
        self.log_bytes = 0
        self.waits = 0  # The handler is waiting for this many jobs.
        self.waiting_since = 0.0
        self.failure: Ending | None = None  # The attempt's ending, once its on_failure functions have started.
        self.is_final = False  # It is true if the attempt must not be retried after a timeout.
        self.result: bytes | None = None  # The result for the on_success functions, if the task has any.
        self.excused: _child.Crash | None = None  # The cause for on_failure, in case the attempt's release is final.
        self.fails_by_exit = False  # It is true if an exit has stopped the event loop, and is charged to this attempt.
        self.is_bystander = False  # It is true if such an exit leaves this attempt only its kill_grace.

    def add_log(self, data: bytes) -> None:
        self.log = (self.log + data)[-OUTPUT_BYTES:]
        self.log_bytes += len(data)


def key_of(ref: dict[str, Any]) -> tuple[str, int]:
    return ref["job_id"], ref["fencing_token"]


class OwnDescriptors(selectors.DefaultSelector):
    """The selector of the parent's event loop. It remembers the worker's own sockets, which a child must close.

    A child keeps all other descriptors, because they belong to the application.
    """

    def __init__(self) -> None:
        super().__init__()
        self._inodes: dict[int, int] = {}

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        key = super().register(fileobj, events, data)
        self.remember(key.fd)
        return key

    def remember(self, *fds: int) -> None:
        self._inodes.update({fd: os.fstat(fd).st_ino for fd in fds})

    def close_in_child(self) -> None:
        # The parent's objects still refer to these descriptors, so their numbers must not be reused.
        null = os.open(os.devnull, os.O_RDWR)
        for fd, inode in self._inodes.items():
            with contextlib.suppress(OSError):
                if os.fstat(fd).st_ino == inode:
                    os.dup2(null, fd, inheritable=False)
        os.close(null)


class Child:
    """One handler process. With `crashes`, it only calls the crash hooks, and is retiring from the start."""

    def __init__(self, pool: Pool, group: int, crashes: Sequence[_child.Crash] = ()) -> None:
        self.pool = pool
        self.crashes = crashes
        self.group = group  # It is 0, unless the process runs only one group of suspected jobs.
        self.attempts: dict[int, Attempt] = {}  # In the order of dispatch.
        self.ready = bool(crashes)
        self.killed = False
        self.retiring = bool(crashes)  # The process takes no more attempts, and exits after its last one.
        self.lingering: asyncio.TimerHandle | None = None  # The process has retired, and waits for background work.
        self.is_oversized = False  # The process has reached its memory limit, or has run out of memory.
        self._is_hurried = False  # The wait for background work has been shortened.
        self._signalled_at = 0.0
        self._may_linger = True
        self._kept: set[int] = set()
        self.born = time.monotonic()
        # The deadline limits the start hooks, and later the exit hooks.
        self.deadline = self.born + (CRASH_HOOKS_TIMEOUT * len(crashes) if crashes else START_TIMEOUT)
        self.blocker: Attempt | None = None  # After the exit, this is the attempt that last held the event loop.
        self.given = 0  # The process has received this many attempts.
        self._loop = asyncio.get_running_loop()
        self._next_read: asyncio.TimerHandle | None = None  # While it is set, the loop does not watch the channel.
        self._input = bytearray()
        self._output = bytearray()
        self._channel, channel = socket.socketpair()
        self._tickets_in, self._tickets_out = socket.socketpair()
        self._alerts, alerts = socket.socketpair()
        tie, self._tie = os.pipe()
        self._groups = itertools.cycle(pool.next_numbers(GROUPS))
        self._stop = mmap.mmap(-1, _child.STOP.size)
        pool.descriptors.remember(
            self._channel.fileno(), self._tickets_in.fileno(), self._alerts.fileno(), self._tie)
        sys.stdout.flush()
        parent = os.getpid()
        try:
            self.pid = os.fork()
            if self.pid == 0:
                self._main(parent, channel, alerts, tie)
        except OSError:
            os.close(self._tie)
            raise
        finally:
            os.close(tie)
            alerts.close()
            channel.close()
        pool.descriptors.remember(self._tickets_out.fileno())
        self._channel.setblocking(False)
        self._loop.add_reader(self._channel, self._read)

    def _main(self, parent: int, channel: socket.socket, alerts: socket.socket, tie: int) -> None:
        try:
            _child.detach(parent, (tie, self._tie))
            self.pool.descriptors.close_in_child()
            if self.crashes:
                _child.report_crashes(self.crashes, self.pool.program)
            elif self.pool.is_async:
                _child.run_async(channel, alerts, self._stop, self.pool.program)
            else:
                _child.run_sync(channel, self._tickets_out, alerts, self._stop, self.pool.program)
            _child.leave(0)
        except BaseException:
            traceback.print_exc()
        finally:
            _child.leave(1)

    @property
    def usable(self) -> bool:
        return not (self.killed or self.retiring)

    def lacks_memory(self) -> bool:
        """Returns True if the process is oversized. Its own measurement is as old as the end of its last attempt."""
        if self.retiring and not self.is_oversized and self.pool.program.max_memory < math.inf:
            with contextlib.suppress(OSError):
                self.is_oversized = _child.memory_of(self.pid) >= self.pool.program.max_memory
        return self.is_oversized

    def first(self) -> Attempt | None:
        return next(iter(self.attempts.values()), None)

    def accepts(self, now: float) -> bool:
        if not (self.ready and self.usable):
            return False
        first = self.first()
        return self.pool.is_async or first is None or (now - first.started < BUSY_AFTER and not first.stop_reason)

    def send(self, attempts: list[Attempt], now: float) -> None:
        """Passes attempts to the process. An attempt gets a new number each time that it is sent."""
        self.given += len(attempts)
        numbers = self.pool.next_numbers(len(attempts))
        self._output += _child.frame(numbers[0], "run", [attempt.assignment for attempt in attempts])
        for number, attempt in zip(numbers, attempts):
            if self.pool.is_async and "result" in attempt.assignment:
                attempt.started = math.inf  # The process reports the start, which a blocking handler can delay.
            elif self.pool.is_async or not self.attempts:
                attempt.started = now
            attempt.number, attempt.child = number, self
            self.attempts[number] = attempt
        self._write()
        if not self.pool.is_async:
            self._tickets_in.sendall(b"".join(map(_child.TICKET.pack, numbers)))

    def take_back(self) -> list[Attempt]:
        """Removes and returns the attempts that the process has not started."""
        try:
            tickets = _gevent.raw(self._tickets_out).recv(1 << 17, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return []
        attempts = [self.attempts.pop(number) for number, in _child.TICKET.iter_unpack(tickets)]
        for attempt in attempts:
            attempt.child, attempt.started = None, 0.0
        return attempts

    def ask_to_stop(self, attempt: Attempt) -> None:
        if self.pool.is_async:
            self._output += _child.frame(attempt.number, "stop", attempt.stop_reason)
            self._write()
        else:
            _child.STOP.pack_into(self._stop, 0, attempt.number, attempt.stop_reason.encode())
        self._signal()
        self._call_stop_hooks(attempt)

    def _note_exit(self, attempt: Attempt, fails: bool, now: float) -> None:
        """Limits the cleanup of an attempt after an exit in the event loop, unless that exit fails it."""
        attempt.fails_by_exit = fails
        if not (fails or attempt.stop_reason or "result" in attempt.assignment):
            attempt.is_bystander = True
            attempt.kill_at = now + attempt.assignment.get("kill_grace_ms", 0) / 1000
            self._call_stop_hooks(attempt)

    def _call_stop_hooks(self, attempt: Attempt) -> None:
        if self.pool.program.hooks.stop:
            with contextlib.suppress(OSError):
                _gevent.raw(self._alerts).send(_child.TICKET.pack(attempt.number), socket.MSG_DONTWAIT)

    def repeat_stop(self, attempt: Attempt, now: float) -> None:
        """Repeats the signal. Python misses one that reaches another thread, or arrives just before a blocking call."""
        if not (self.pool.is_async or attempt.failure) and now - self._signalled_at >= STOP_INTERVAL and (
                _child.STOP.unpack_from(self._stop)[0] == attempt.number):
            self._signal()

    def _signal(self) -> None:
        self._signalled_at = time.monotonic()
        with contextlib.suppress(ProcessLookupError):  # gevent reaps a child as soon as it exits.
            os.kill(self.pid, _child.STOP_SIGNAL)

    def separate(self, attempt: Attempt, cause: str) -> Ending:
        """Assigns the job to a group for its next attempt, and returns the ending that releases it."""
        self.pool.suspect(attempt, next(self._groups))
        message = f"the process that the job shared {cause}"
        assignment: dict[str, Any] = {**attempt.assignment, "was_excused": True, "retry_delay_ms": -1}
        if "result" not in assignment and failure_hooks(self.pool.program.tasks[assignment["task"]]):
            attempt.excused = (assignment, "timeout", "") if attempt.stop_reason == "timeout" else (
                assignment, "", message)
        return {**RELEASED, "message": message}

    def _conclude(self, attempt: Attempt, kind: str, body: Any) -> None:
        """Ends an attempt after a message of this kind."""
        ending = self.separate(attempt, body) if kind == "excused" else body
        if attempt.stop_reason == "timeout" and kind != "stopped":
            attempt.stop_reason = ""  # The handler is excused, or it ended before the request.
        if attempt.stop_reason == "timeout" or (attempt.stop_reason, kind) == ("expired", "excused"):
            self.pool.queue_hooks(attempt, "")  # An excused or blocking handler has not called on_failure.
        self.pool.ended(attempt, ending)

    def _redirect(self, attempt: Attempt) -> None:
        """Passes an attempt that this process has not started to another one, unless it was stopped meanwhile."""
        attempt.child, attempt.started, attempt.kill_at = None, 0.0, math.inf
        attempt.fails_by_exit = attempt.is_bystander = False
        if attempt.stop_reason:
            self._conclude(attempt, "end", RELEASED)
        else:
            self.pool.backlog.appendleft(attempt)

    def retire(self, cause: str = "") -> None:
        """Gives the process no more attempts. If it has none, this also asks it to exit."""
        if cause and not self.retiring:
            log.log(logging.DEBUG if cause == "reached max_jobs" else logging.INFO,
                    "replacing handler process %d, which %s", self.pid, cause)
        self.retiring = True
        self.pool.backlog.extendleft(reversed(self.take_back()))
        if not (self.attempts or self.lingering):
            self.deadline = min(self.deadline, time.monotonic() + EXIT_TIMEOUT)
            for end in (self._channel, self._tickets_in):
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_WR)

    def _linger(self) -> None:
        """Suspends the deadline of the exit while the process waits for background work."""
        self.deadline = math.inf
        self.lingering = self._loop.call_later(LINGER_TIMEOUT, self.stop_lingering, "it did not finish in time")
        if len(lingering := [c for c in self.pool.children if c.lingering]) > self.pool.size + LINGERING_EXTRA:
            lingering[0].stop_lingering("too many replaced processes have such work")

    def _hurry(self) -> None:
        """Replaces the limit of the wait for background work, because the process holds too much memory."""
        if self._is_hurried or not self.lingering:
            return
        cause = ("it has reached its memory limit; start permanent threads and tasks inside shared(), or give other "
                 "work more time with max_memory_grace")
        grace = self.pool.program.max_memory_grace
        self.is_oversized = self._is_hurried = True
        self.lingering.cancel()
        self.lingering = self._loop.call_later(OVERSIZED_TIMEOUT if grace is None else grace, self.stop_lingering,
                                               cause)
        oversized = [c for c in self.pool.children if c.lingering and c._is_hurried]
        if grace is None and len(oversized) > self.pool.size:
            oversized[0].stop_lingering(cause)

    def stop_lingering(self, cause: str = "") -> None:
        """Makes the process exit without its background work once it has retired. It logs `cause` if it has any."""
        self._may_linger = False
        with contextlib.suppress(OSError):
            self._alerts.shutdown(socket.SHUT_WR)
        if self.lingering:
            if cause:
                log.warning("ending the background work of handler process %d, because %s", self.pid, cause)
            self.lingering.cancel()
            self.lingering, self.deadline = None, time.monotonic() + EXIT_TIMEOUT
            self.pool.changed()

    def defers_kill(self, attempt: Attempt, now: float) -> bool:
        """Returns True while an overdue bystander must wait for the exited attempt, or for a longer kill_grace."""
        return attempt.is_bystander and not attempt.stop_reason and any(
            other.fails_by_exit or other.is_bystander and now < other.kill_at for other in self.attempts.values())

    def end_overdue(self, attempt: Attempt, now: float) -> None:
        """Kills the process because the attempt has ignored a request to stop.

        A call of on_success must not make jobs run again. If jobs share its process, the kill follows their end, unless
        the call blocks the event loop. Each signal makes the process record the attempt that occupies the loop.
        """
        if not (self.pool.is_async and "result" in attempt.assignment and any(
                "result" not in other.assignment for other in self.attempts.values())):
            self.kill()
        elif (checks := attempt.assignment.get("blocked_checks", 0)) >= BLOCKED_CHECKS_MAX:
            if not self.killed:
                log.warning("killing handler process %d, because an on_success function of job %s blocks its event "
                            "loop; make blocking calls in a plain def function", self.pid, attempt.key[0])
            self.kill()
        else:
            is_blocking = _child.STOP.unpack_from(self._stop)[0] == attempt.number
            attempt.assignment["blocked_checks"] = checks + 1 if is_blocking else 0
            self._signal()
            attempt.kill_at = now + attempt.assignment["kill_grace_ms"] / 1000
            if not attempt.assignment.get("is_overdue"):
                attempt.assignment["is_overdue"] = True
                log.warning("an on_success function of job %s has not stopped, or the event loop is blocked; handler "
                            "process %d is replaced when its running jobs have ended", attempt.key[0], self.pid)
            self.retire()

    def kill(self) -> None:
        """Kills the process and the processes that its handlers started, except detached background work."""
        if not self.killed:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGSTOP)  # The handler must not react to the end of its programs.
            kill_descendants(self.pid, self._kept)
        self._kill_group()

    def _kill_group(self) -> None:
        self.killed = True
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)

    def _write(self) -> None:
        try:
            del self._output[:self._channel.send(self._output)]
        except BlockingIOError:
            pass
        except OSError:
            self._output.clear()  # The process has exited, and reap() handles its attempts.
        if self._output:
            self._loop.add_writer(self._channel, self._write)
        else:
            self._loop.remove_writer(self._channel.fileno())

    def _read(self) -> None:
        was_timed, self._next_read = self._next_read, None
        has_read = self.receive()
        self.pool.dispatch()
        if has_read and len(self.attempts) >= BULK_ATTEMPTS and not self.pool.is_async:
            if not was_timed:
                self._loop.remove_reader(self._channel)
            self._next_read = self._loop.call_later(BULK_INTERVAL, self._read)
        elif was_timed:
            self._loop.add_reader(self._channel, self._read)
        if self.retiring:
            self.pool.changed()

    def receive(self) -> bool:
        """Handles the messages that have arrived. Returns False if there were none."""
        try:
            data = self._channel.recv(1 << 16)
        except BlockingIOError:
            return False
        except OSError:
            data = b""
        if not data:
            self._loop.remove_reader(self._channel)
            self._kill_group()
            return False
        self._input += data
        now = time.monotonic()
        first, count = self.first(), 0
        for number, kind, body in _child.unframe(self._input):
            if kind in ("end", "stopped", "excused"):
                attempt = self.attempts.pop(number)
                attempt.started = attempt.started or now
                count += 1
                if attempt.stop_reason or kind == "excused":
                    self._conclude(attempt, kind, body)
                else:
                    self.pool.ended(attempt, body)
            elif kind == "declined":
                self._redirect(self.attempts.pop(number))
            elif kind == "oversized":
                self._hurry()
            elif kind == "ready":
                self.ready, self.deadline = True, math.inf
                self.pool.started()
            elif kind == "retire":
                self.is_oversized |= body in (_child.OVERSIZED, _child.STARVED)
                self.retire(body)
            elif kind == "kept":
                self._kept = body
            elif kind == "lingering":
                if body and self._may_linger:
                    self._linger()
                else:
                    self.stop_lingering()
            elif subject := self.attempts.get(number):
                if kind == "log":
                    subject.add_log(body)
                elif kind == "started":
                    subject.started = now
                elif kind == "progress":
                    subject.progress = body
                elif kind == "failed":
                    subject.failure, subject.assignment["has_called_hooks"] = body, True
                elif kind == "exited":
                    self._note_exit(subject, body, now)
                elif kind == "timed out":
                    subject.is_final, subject.assignment["has_called_hooks"] = "final" in body, True
                else:
                    subject.waiting_since = subject.waiting_since if subject.waits else now
                    subject.waits += body
        if self.retiring or (self.group and count and not self.attempts):
            self.retire()
        if first and count and not self.pool.is_async:
            self.pool.measure(now - first.started, count, now)
            if following := self.first():
                following.started = now
        return True

    def reap(self, block: bool = False) -> str | None:
        """If the process has exited, releases its resources and returns a description of the exit."""
        pid, status = os.waitpid(self.pid, 0 if block else os.WNOHANG)
        if pid == 0:
            return None
        self._kill_group()
        while not block and self.receive():
            pass
        self.stop_lingering()
        self.pool.backlog.extendleft(reversed(self.take_back()))
        if self._next_read:
            self._next_read.cancel()
        self._loop.remove_reader(self._channel)
        self._loop.remove_writer(self._channel)
        for end in (self._channel, self._tickets_in, self._tickets_out, self._alerts):
            end.close()
        os.close(self._tie)
        if self.pool.is_async:
            self.blocker = self.attempts.get(_child.STOP.unpack_from(self._stop)[0])
        self._stop.close()
        code = os.waitstatus_to_exitcode(status)
        return f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"


class Pool:
    """The processes of either the synchronous or the async handlers."""

    def __init__(self, program: _child.Program, is_async: bool, size: int, descriptors: OwnDescriptors) -> None:
        self.program = program
        self.is_async = is_async
        self.size = size
        self.descriptors = descriptors
        self._start_failures = 0  # This many processes in a row have failed to start.
        self._has_started = False
        self._restart_at = 0.0
        self._is_throttled = False  # While it is true, the regular process is missing because of OVERSIZED_MAX.
        self._throttle_ends = 0.0
        self._suspects: dict[str, int] = {}  # The group of each job that was in a process that died.
        self._crashes: list[_child.Crash] = []  # These wait for the crash hooks.
        self.children: list[Child] = []
        self.backlog: deque[Attempt] = deque()
        self.ended: Callable[[Attempt, Ending], None]
        self.changed: Callable[[], None]  # It is called if the pool needs maintain() soon.
        self.duration = 1.0  # A moving average of the handlers' durations, in seconds.
        self.last_end = 0.0
        self._number = 0

    def next_numbers(self, count: int) -> range:
        self._number += count
        return range(self._number - count + 1, self._number + 1)

    def measure(self, elapsed: float, count: int, now: float) -> None:
        self.duration += (min(elapsed / count, 1.0) - self.duration) * (1 - 0.75 ** count)
        self.last_end = now

    def started(self) -> None:
        self._has_started, self._start_failures = True, 0

    def ready(self) -> int:
        """Returns the number of regular processes that can take attempts."""
        return sum(child.ready and child.usable and not child.group for child in self.children)

    def is_degraded(self) -> bool:
        """Returns True if a process fails to start, is slow to start, or may not start."""
        return self._start_failures > 0 or self._is_throttled or any(
            not child.ready and time.monotonic() - child.born > SLOW_START for child in self.children)

    def is_settled(self) -> bool:
        """Returns True if no process is missing, starting or exiting."""
        return self.ready() == self.size == sum(not child.lingering for child in self.children)

    def maintain(self) -> None:
        """Replaces the processes that have exited or are retiring. Raises ChronosError if none has ever started."""
        for child in list(self.children):
            deliberate = any(a.kill_at <= time.monotonic() for a in child.attempts.values())
            if (exit_text := child.reap()) is None:
                if time.monotonic() > child.deadline and not child.killed:
                    log.warning("killing handler process %d, because its hooks did not finish in time", child.pid)
                    child.kill()
                elif child.group and child.ready and not child.attempts and child.group not in self._wanted_groups():
                    child.retire()
                continue
            self.children.remove(child)
            self._end_attempts(child, exit_text, deliberate)
            if not child.ready and not child.retiring:
                self._start_failed(f"a handler process {exit_text} while it was starting; check on_process_start")
        missing = [0] * self.size + list(self._wanted_groups())
        for child in self.children:
            if child.usable and child.group in missing:
                missing.remove(child.group)
        self._throttle(0 in missing)
        for group in missing:
            if time.monotonic() >= self._restart_at and (group or not self._is_throttled):
                try:
                    self.children.append(Child(self, group))
                except OSError as error:
                    self._start_failed(f"cannot start a handler process: {error}")
        if not any(child.crashes for child in self.children):
            self._report_crashes()
        self.dispatch()

    def _throttle(self, needs_process: bool) -> None:
        """Decides whether the replacement of the async process must wait, so that the total memory stays bounded.

        A process does not count while one of its handlers waits for a job, because that job may need the replacement.
        """
        oversized = [str(child.pid) for child in self.children if child.attempts and child.lacks_memory()
                     and not any(attempt.waits for attempt in child.attempts.values())] if needs_process else []
        was_throttled, self._is_throttled = self._is_throttled, self.is_async and len(oversized) >= OVERSIZED_MAX
        if self._is_throttled and not was_throttled:
            self._throttle_ends = time.monotonic() + THROTTLE_TIMEOUT
            log.warning("taking no async jobs for up to %g seconds, because the handler processes %s have reached "
                        "max_memory or run out of memory, and are still running jobs; allow more memory, or give long "
                        "jobs their own worker", THROTTLE_TIMEOUT, ", ".join(oversized))
        elif time.monotonic() >= self._throttle_ends:
            self._is_throttled = False

    def _report_crashes(self) -> None:
        crashes, self._crashes = self._crashes, []
        try:
            if crashes:
                self.children.append(Child(self, 0, crashes))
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

    def _end_attempts(self, child: Child, exit_text: str, deliberate: bool) -> None:
        """Ends the attempts of a process that has exited. If `deliberate`, a handler had ignored a request to stop."""
        shared = len(child.attempts) > 1
        if shared and not deliberate:
            log.warning("the process of %d async handlers %s; their jobs will run again in separate processes",
                        len(child.attempts), exit_text)
        for attempt in child.attempts.values():
            attempt.started = attempt.started or child.born
            if attempt.stop_reason == "timeout" and (attempt.is_bystander or child.blocker not in (None, attempt)) and (
                    not attempt.assignment.get("has_called_hooks")):
                attempt.stop_reason = ""  # Its time passed after an exit, or while another handler blocked the loop.
            is_excused = attempt.is_bystander or shared and not attempt.fails_by_exit
            if is_excused and not (attempt.stop_reason or attempt.failure):
                self.ended(attempt, child.separate(attempt, exit_text))
            else:
                message = f"the handler's process {exit_text}"
                if attempt.stop_reason in ("", "timeout", "expired"):
                    cause = "the task exceeded its time limit, and " if attempt.stop_reason else ""
                    self.queue_hooks(attempt, cause + message)
                self.ended(attempt, attempt.failure or failure(message))

    def queue_hooks(self, attempt: Attempt, crash: str) -> None:
        """Arranges the calls of the hooks for a crash with this message, or for a timeout if it is empty."""
        assignment = attempt.assignment
        task = self.program.tasks[assignment["task"]]
        if "result" not in assignment and (crash and self.program.hooks.process_crash or failure_hooks(task) and (
                _child.needs_failure_hooks(task, _child.crash_context(assignment, attempt.stop_reason)))):
            self.queue_crash((assignment, attempt.stop_reason, crash))

    def queue_crash(self, crash: _child.Crash) -> None:
        self._crashes.append(crash)
        self.changed()

    def suspect(self, attempt: Attempt, group: int) -> None:
        self._suspects[attempt.key[0]] = group
        if len(self._suspects) > SUSPECTS_MAX:
            del self._suspects[next(iter(self._suspects))]

    def _wanted_groups(self) -> set[int]:
        return {self._suspects.get(attempt.key[0], 0) for attempt in self.backlog} - {0}

    def _dispatch_async(self, now: float) -> None:
        """Sends each attempt to the process of its group, until that process has received max_jobs attempts."""
        waiting, self.backlog = self.backlog, deque()
        shares: dict[Child, list[Attempt]] = {}
        free = {child.group: child for child in self.children if child.accepts(now)}
        for attempt in waiting:
            child = free.get(self._suspects.get(attempt.key[0], 0))
            if child and child.given + len(shares.setdefault(child, [])) < self.program.max_jobs:
                shares[child].append(attempt)
            else:
                self.backlog.append(attempt)
        for child, attempts in shares.items():
            if attempts:
                child.send(attempts, now)
            if child.given >= self.program.max_jobs:
                child.retire("reached max_jobs")

    def dispatch(self) -> None:
        """Distributes the backlog. If a child is idle, it also takes over the attempts that wait for a busy one."""
        now = time.monotonic()
        if self.is_async:
            self._dispatch_async(now)
            return
        free = [child for child in self.children if child.accepts(now)]
        if len(free) < len(self.children) and any(not child.attempts for child in free):
            for child in self.children:
                if len(child.attempts) > 1 and child not in free:
                    self.backlog.extendleft(reversed(child.take_back()))
        if self.backlog and free:
            share = math.ceil((len(self.backlog) + sum(len(child.attempts) for child in free)) / len(free))
            for child in sorted(free, key=lambda child: len(child.attempts)):
                if (count := min(share - len(child.attempts), len(self.backlog))) > 0:
                    child.send([self.backlog.popleft() for _ in range(count)], now)

    def running(self) -> list[Attempt]:
        if self.is_async:
            return [attempt for child in self.children for attempt in child.attempts.values()]
        return [first for child in self.children if (first := child.first())]

    def waiting_since(self) -> float:
        """Returns the time at which the oldest unstarted attempt arrived, or infinity."""
        queued = [a.received for child in self.children for a in child.attempts.values() if not a.started]
        return min([*queued, *(a.received for a in self.backlog)], default=math.inf)

    def take_back(self) -> None:
        """Moves all unstarted attempts to the backlog."""
        for child in self.children:
            self.backlog.extendleft(reversed(child.take_back()))

    def stop(self, attempt: Attempt, reason: str, grace: float = math.inf) -> None:
        """Ends an attempt. A handler has the job's kill_grace to stop, but at most `grace` seconds."""
        if child := attempt.child:
            self.backlog.extendleft(reversed(child.take_back()))
        first_request = not attempt.stop_reason
        attempt.stop_reason = attempt.stop_reason or reason
        if child is None or attempt.child is None:
            self.backlog.remove(attempt)
            self.ended(attempt, RELEASED)
            return
        grace = min(grace, attempt.assignment.get("kill_grace_ms", 0) / 1000)
        attempt.kill_at = min(attempt.kill_at, time.monotonic() + grace)
        if first_request:
            child.ask_to_stop(attempt)

    async def close(self) -> None:
        """Lets the idle processes run their exit hooks, and kills the others."""
        self.size = 0
        try:
            self._report_crashes()
            for child in self.children:
                child.stop_lingering("the worker is stopping")
                if child.ready and not child.attempts:
                    child.retire()
            while any(c.retiring and not (c.killed or c.attempts) and time.monotonic() < c.deadline
                      for c in self.children):
                await asyncio.sleep(0.005)
        finally:
            for child in self.children:
                child.kill()
                with contextlib.suppress(ProcessLookupError):  # gevent reaps a child as soon as it exits.
                    os.kill(child.pid, signal.SIGKILL)  # It may not have its own process group yet.
                child.reap(block=True)
            self.children.clear()
