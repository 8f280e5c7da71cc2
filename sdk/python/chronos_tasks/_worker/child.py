"""The parent's side of one handler process: its start, its messages, its kill and its exit.

Everything here runs on the parent's event loop and never blocks for long. channel.py describes the messages.
"""
from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import math
import mmap
import os
import signal
import socket
import time
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from .._common.log import log
from .._handler.context import Ending
from .._stages.checkpoint import ENDED
from . import gevent as _gevent
from .attempt import Attempt, Change, State, Timings
from .channel import HURRY_SIGNAL, ISOLATION, MAX_JOBS, STOP, STOP_SIGNAL, TICKET, frame, unframe
from .launcher import Ends, Launcher, Role, unnamed_file
from .process import Program
from .programs import find_tagged, kill_descendants, kill_tagged, log_detached, repeat_kill

# While a synchronous child has this many attempts, the parent reads its messages at an interval. A wake-up for each
# message would cost more than a short handler does.
BULK_ATTEMPTS = 32
BULK_INTERVAL = 0.001
STOP_INTERVAL = 0.5  # The signal to stop is repeated at this interval until a synchronous child has seen it.
START_TIMEOUT = 120.0
EXIT_TIMEOUT = 5.0  # A process has the kill_grace of its jobs to exit, but at least this many seconds.
HURRY_MAX = 2.0  # The last quarter of that time, but at most this much, is reserved for atexit functions and files.


class Outbox:
    """The parent's end of a socket for messages. It buffers them while the socket is full."""

    def __init__(self, end: socket.socket) -> None:
        end.setblocking(False)
        self._end = end
        self._loop = asyncio.get_running_loop()
        self._output = bytearray()

    def post(self, number: int, kind: str, body: object) -> None:
        if self._end.fileno() >= 0:
            self._output += frame(number, kind, body)
            self._write()

    def _write(self) -> None:
        try:
            del self._output[:self._end.send(self._output)]
        except BlockingIOError:
            pass
        except OSError:
            self._output.clear()  # The process has exited, and reap() handles its attempts.
        if self._output:
            self._loop.add_writer(self._end, self._write)
        else:
            self._loop.remove_writer(self._end.fileno())

    def close(self) -> None:
        self._loop.remove_writer(self._end.fileno())
        self._end.close()


class Owner(Protocol):
    """The parts of a Pool that its children use."""

    program: Program
    launcher: Launcher
    backlog: deque[Attempt]
    is_async: bool
    is_shared: bool
    status_file: int
    start_time: float
    changed: Callable[[], None]

    def save(self, attempt: Attempt, change: Change, /) -> None:
        ...

    def next_numbers(self, count: int) -> range:
        ...

    def started(self, seconds: float) -> None:
        ...

    def measure(self, elapsed: float, count: int, now: float) -> None:
        ...

    def conclude(self, attempt: Attempt, kind: str, ending: Ending) -> None:
        ...

    def replace(self, child: Child, cause: str) -> None:
        ...

    def dispatch(self) -> None:
        ...


class Child:
    """One handler process, which has this role.

    With `hooks_timeout`, it takes no attempts, and has that many seconds to call the hooks for crashes.
    """

    def __init__(self, pool: Owner, role: Role, group: int = 0, hooks_timeout: float = 0) -> None:
        self.pool = pool
        self.group = group  # It is 0, unless the process runs only one group of suspected jobs.
        self.attempts: dict[int, Attempt] = {}  # In the order of dispatch.
        self.only_calls_hooks = bool(hooks_timeout)
        self.ready = self.only_calls_hooks
        self.is_loaded = False  # The process is a spare that waits for promote().
        self._is_spare = role.is_spare
        self.killed = False
        self.retiring = self.only_calls_hooks  # The process takes no more attempts, and exits after its last one.
        self.born = time.monotonic()
        self.loaded_at = math.inf  # As a spare, the process has finished loading at this time.
        self.is_early = False  # The process has begun its own import while its predecessor was alive.
        self.has_ended_attempt = False  # An attempt has ended without ending the process.
        self._loading_time = 0.0  # As a spare, the process has spent this many seconds on its start.
        # The deadline limits the start hooks, and later the exit hooks.
        allowance = 2 * pool.start_time if hooks_timeout else 0.0  # The hooks for crashes must wait for the start.
        self.deadline = self.born + allowance + (hooks_timeout or START_TIMEOUT)
        self.given = 0  # The process has received this many attempts.
        self._grace = EXIT_TIMEOUT + allowance  # The time for the exit. It grows to the longest kill_grace.
        self.exiting_since = math.inf
        self._signalled_at = 0.0
        self._tag = f"{os.urandom(8).hex()}/"  # The programs of this process inherit it in their environment.
        self._loop = asyncio.get_running_loop()
        self._next_read: asyncio.TimerHandle | None = None  # While it is set, the loop does not watch the channel.
        self._input = bytearray()
        self._replies: list[tuple[int, str]] = []  # These are sent together at the end of the loop's iteration.
        self._channel, channel = socket.socketpair()
        own_replies, replies = socket.socketpair()
        self._outbox, self._reply_outbox = Outbox(self._channel), Outbox(own_replies)
        self._tickets_in, self._tickets_out = socket.socketpair()
        self._alerts, alerts = socket.socketpair()
        tie, self._tie = os.pipe()
        descriptors = pool.launcher.descriptors
        descriptors.remember(
            self._channel.fileno(), self._tickets_in.fileno(), self._alerts.fileno(), own_replies.fileno(), self._tie)
        with contextlib.ExitStack() as stack, channel, alerts, replies:
            stack.callback(os.close, tie)
            try:
                stack.callback(os.close, stop := unnamed_file(bytes(STOP.size)))
                self._stop = mmap.mmap(stop, STOP.size)
                ends = Ends(channel.fileno(), self._tickets_out.fileno(), alerts.fileno(), replies.fileno(), stop,
                            pool.status_file, tie)
                self.pid = pool.launcher.start(role, ends, self._tie, self._tag)
            except OSError:
                os.close(self._tie)
                raise
        self.is_forked = not pool.launcher.obstacle
        descriptors.remember(self._tickets_out.fileno())
        self._loop.add_reader(self._channel, self._read)

    @property
    def usable(self) -> bool:
        return not (self.killed or self.retiring)

    @property
    def runs_handlers(self) -> bool:
        return not all(attempt.deferred for attempt in self.attempts.values())

    def first(self) -> Attempt | None:
        return next(iter(self.attempts.values()), None)

    def blocker(self) -> Attempt | None:
        """Returns the attempt that held the event loop at the last call of signal(), if any."""
        return self.attempts.get(STOP.unpack_from(self._stop)[0])

    def promote(self) -> None:
        """Lets a spare run its start hooks. Its start counts from now."""
        assert self._is_spare and self.usable, "only a usable spare can be promoted"
        now = time.monotonic()
        self._loading_time = self._loading_time or now - self.born
        self._is_spare = self.is_loaded = False
        self.born, self.deadline = now, now + START_TIMEOUT
        self._outbox.post(0, "start", None)

    def send(self, attempts: list[Attempt], now: float) -> None:
        """Passes attempts to the process. An attempt gets a new number each time that it is sent."""
        assert self.ready and self.usable, "a process that takes no attempts has been given one"
        self.given += len(attempts)
        numbers = self.pool.next_numbers(len(attempts))
        for number, attempt in zip(numbers, attempts):
            attempt.advance(State.SENT)
            if self.pool.is_shared and attempt.is_success_call:
                attempt.started = math.inf  # The process reports the start, which a blocking handler can delay.
            elif self.pool.is_shared or not self.attempts:
                attempt.start(now)
            attempt.number = number
            self.attempts[number] = attempt
        self._grace = max(self._grace, max([attempt.assignment["kill_grace_ms"] for attempt in attempts]) / 1000)
        self._outbox.post(numbers[0], "run", [attempt.assignment for attempt in attempts])
        if not self.pool.is_async:
            self._tickets_in.sendall(b"".join(map(TICKET.pack, numbers)))

    def _reply(self, save: int, problem: str) -> None:
        if not self._replies:
            self._loop.call_soon(self._send_replies)
        self._replies.append((save, problem))

    def _send_replies(self) -> None:
        replies, self._replies = self._replies, []
        (self._outbox if self.pool.is_async else self._reply_outbox).post(0, "saved", replies)

    def take_back(self) -> None:
        """Moves the attempts that the process has not started to the front of the backlog."""
        try:
            tickets = _gevent.raw(self._tickets_out).recv(1 << 17, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        for number, in reversed(list(TICKET.iter_unpack(tickets))):
            attempt = self.attempts.pop(number)
            attempt.requeue()
            self.pool.backlog.appendleft(attempt)

    def ask_to_stop(self, attempt: Attempt, reason: str) -> None:
        attempt.advance(State.STOPPING)
        attempt.stop_reason = reason
        if self.pool.is_async:
            self._outbox.post(attempt.number, "stop", reason)
        else:
            STOP.pack_into(self._stop, 0, attempt.number, reason.encode())
        self.signal()
        if self.pool.program.hooks.stop:
            with contextlib.suppress(OSError):
                _gevent.raw(self._alerts).send(STOP.pack(attempt.number, reason.encode()), socket.MSG_DONTWAIT)

    def repeat_stop(self, attempt: Attempt, now: float) -> None:
        """Repeats the signal. Python misses one that reaches another thread, or arrives just before a blocking call."""
        if not (self.pool.is_async or attempt.failure) and now - self._signalled_at >= STOP_INTERVAL and (
                STOP.unpack_from(self._stop)[0] == attempt.number):
            self.signal()

    def signal(self) -> None:
        self._signalled_at = time.monotonic()
        with contextlib.suppress(ProcessLookupError):  # gevent reaps a child as soon as it exits.
            os.kill(self.pid, STOP_SIGNAL)

    def retire(self, cause: str = "") -> None:
        """Gives the process no more attempts. If it runs no handler, this also asks it to exit."""
        if cause and not self.retiring:
            log.log(logging.DEBUG if cause in (MAX_JOBS, ISOLATION) else logging.INFO,
                    "replacing handler process %d, which %s", self.pid, cause)
        self.retiring = True
        self.take_back()
        if not self.runs_handlers:
            self._ask_to_exit()

    def _ask_to_exit(self) -> None:
        # A report must not wait longer than its own job allows.
        graces = [attempt.assignment["kill_grace_ms"] / 1000 for attempt in self.attempts.values()]
        self.exiting_since = min(self.exiting_since, time.monotonic())
        self.deadline = min(self.deadline, self.exiting_since + max(min(graces, default=self._grace), EXIT_TIMEOUT))
        for end in (self._channel, self._tickets_in):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_WR)

    def shorten_exit(self) -> None:
        """Gives the process only the minimum time for its exit."""
        self._grace = 0
        self.deadline = min(self.deadline, self.exiting_since + EXIT_TIMEOUT)

    def hurry_if_due(self) -> None:
        """Makes an exiting process stop waiting for its threads, if it is about to be killed."""
        end = min([self.deadline, *(attempt.kill_at for attempt in self.attempts.values())])
        if self.exiting_since < math.inf and not self.killed and (
                time.monotonic() >= end - min((end - self.exiting_since) / 4, HURRY_MAX)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, HURRY_SIGNAL)

    def enforce_deadline(self) -> None:
        """Kills the process if its start or its exit is overdue."""
        if not (self.killed or self.pool.program.debug):
            self.hurry_if_due()
            if time.monotonic() > self.deadline:
                log.warning("killing handler process %d, because it did not %s in time", self.pid,
                            "exit" if self.ready or self.retiring else "start")
                self.kill()

    def kill(self) -> None:
        """Kills the process and the programs that it has started."""
        if not self.killed:
            with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS denies a signal to zombies.
                os.killpg(self.pid, signal.SIGSTOP)  # The handler must not react to the end of its programs.
            if self.attempts:
                log_detached(self.pid)
            kill_descendants(self.pid)
        self._kill_group()

    def _kill_group(self) -> None:
        self.killed = True
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)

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
        for number, kind, body in unframe(self._input):
            count += self._handle(number, kind, body, now)
        if self.retiring or (self.group and count and not self.attempts):
            self.retire()
        if first and count and not self.pool.is_async:
            self.pool.measure(now - first.started, count, now)
            if following := self.first():
                following.start(now)
        return True

    def _handle(self, number: int, kind: str, body: Any, now: float) -> bool:
        """Handles a message from the process. Returns True if it has ended an attempt."""
        if kind in ("end", "stopped"):
            attempt = self.attempts.pop(number)
            attempt.started = attempt.started or now
            self.has_ended_attempt = True
            self.pool.conclude(attempt, kind, body)
            return True
        if kind == "ready":
            self.ready, self.deadline = True, math.inf
            self.pool.started(now - self.born + self._loading_time)
        elif kind == "loaded":
            if self._is_spare and self.usable:
                self.is_loaded, self.deadline, self._loading_time = True, math.inf, now - self.born
                self.loaded_at = now
        elif kind == "retire":
            self.pool.replace(self, body)
        elif subject := self.attempts.get(number):  # A thread or task can still log after the end of its attempt.
            self._update(subject, kind, body, now)
        elif kind == "save":
            self._reply(body[0], ENDED)
        return False

    def _update(self, attempt: Attempt, kind: str, body: Any, now: float) -> None:
        """Handles a message about an attempt that the process still has."""
        if kind == "log":
            attempt.add_log(body)
        elif kind == "warning":
            log.warning("%s", body)
            attempt.add_log(f"{body}\n".encode())
        elif kind == "progress":
            attempt.progress = body
        elif kind == "save":
            duration_ms = attempt.timings.durations_ms.pop(body[1], 0) if attempt.timings else 0
            is_nested = attempt.timings is not None and body[1] in attempt.timings.nested
            self.pool.save(attempt, Change(body[1], body[2], duration_ms, is_nested,
                                           functools.partial(self._reply, body[0])))
        elif kind == "nested":
            attempt.timings = attempt.timings or Timings()
            attempt.timings.nested.add(body)
        elif kind == "stage":
            attempt.timings = attempt.timings or Timings()
            attempt.timings.record(*body)
        elif kind == "started":
            attempt.start(now)
        elif kind == "failed":
            attempt.failure, attempt.assignment["has_called_hooks"] = body, True
        elif kind == "timed out":
            attempt.is_final, attempt.assignment["has_called_hooks"] = "final" in body, True
        elif kind in ("exiting", "lingering"):
            attempt.advance(State.EXITING)
            attempt.deferred, attempt.started = body, attempt.started or now
            if kind == "exiting":
                self._ask_to_exit()
        else:
            assert kind == "waiting", f"a handler process has sent the unexpected message {kind!r}"
            attempt.waiting_since = attempt.waiting_since if attempt.waits else now
            attempt.waits += body

    def reap(self) -> str | None:
        """If the process has exited, releases its resources and returns a description of the exit."""
        pid, status = os.waitpid(self.pid, os.WNOHANG)
        if pid == 0:
            return None
        code = os.waitstatus_to_exitcode(status)
        self._kill_group()
        while self.receive():
            pass
        self.take_back()
        self._clean_up(code)
        if self._next_read:
            self._next_read.cancel()
        self._loop.remove_reader(self._channel)
        self._outbox.close()
        self._reply_outbox.close()
        for end in (self._tickets_in, self._tickets_out, self._alerts):
            end.close()
        os.close(self._tie)
        return f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"

    def _clean_up(self, code: int) -> None:
        """Kills the detached programs of a process that has died during an attempt. They have lost their parent."""
        if any(code or attempt.state is not State.EXITING for attempt in self.attempts.values()) and (
                found := find_tagged(self._tag)):
            log_detached(self.pid, found)
            repeat_kill(functools.partial(kill_tagged, self._tag))
