"""The code that runs in handler processes.

The parent and a child exchange marshalled tuples on a socket, each preceded by its length:

    parent to child    (number, "run", assignments)         attempts with consecutive numbers, which increase
                       (number, "stop", reason)             a request to stop an async handler
    child to parent    (0, "ready", None)                   the start hooks have run
                       (0, "retire", cause)                 the child must be replaced
                       (0, "kept", ids)                     the programs that are background work
                       (0, "lingering", True or False)      the child starts or stops waiting for background work
                       (0, "oversized", None)               the child waits although it has reached its memory limit
                       (number, "started", None)            the event loop has started a call of on_success
                       (number, "progress", (milli, text))
                       (number, "log", bytes)
                       (number, "waiting", 1 or -1)         the handler starts or stops waiting for a job
                       (number, "failed", ending)           the job fails, and its on_failure functions start
                       (number, "timed out", ending)        the same after a time limit
                       (number, "exited", True or False)    an exit has stopped the loop; True if it fails the attempt
                       (number, "end", ending)
                       (number, "stopped", ending)          the end of an attempt that has received a request to stop
                       (number, "excused", cause)           the end of an attempt whose failure does not count
                       (number, "declined", None)           another process must run the async attempt

An assignment with the key "result" belongs to a job that has completed. It runs the on_success functions instead of
the handler.

When the parent shuts down its side of the sockets, a child waits for its background work, runs its exit hooks and
exits.

A synchronous child starts an attempt only after it has read the attempt's number, its ticket, from a
second socket. The parent holds the reading end too, so it can take back the tickets of unstarted
attempts without any help from a busy child. The kernel gives each ticket to exactly one of them.

If the app has stop hooks, a thread of the child reads the number of each attempt to stop from a third socket. The
parent shuts that socket down if the child must not wait for background work.
"""
from __future__ import annotations

import _thread
import asyncio
import contextlib
import ctypes
import functools
import inspect
import marshal
import math
import mmap
import os
import resource
import signal
import socket
import struct
import sys
import threading
import time
import traceback
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from . import _gevent, _logs
from ._calls import log
from ._cancellations import tracer
from ._errors import ChronosError
from ._execute import (Executable, call_failure_hooks, call_success_hooks, call_success_hooks_async, execute,
                       execute_async, timeout_error)
from ._handler import EXITED, Context, Ending, Stopped, current, explain_exit, is_out_of_memory, raised
from ._hooks import Hooks, logging_failure
from ._leftovers import (Leftovers, cancel_tasks, has_threads, kill_descendants, own_children, tie_group, wait_while,
                         was_asked_to_cancel)

LENGTH = struct.Struct("=I")
TICKET = struct.Struct("=Q")
# This shared memory accompanies STOP_SIGNAL. For a synchronous child, it holds the attempt to stop and the reason,
# until the child has seen them.
# An async child writes the attempt whose code the signal interrupted, which may be blocking the event loop.
STOP = struct.Struct("=Q16p")
STOP_SIGNAL = signal.SIGUSR1
STOP_REPEAT_DELAY = 0.05  # A stop that Python has discarded is repeated after this many seconds.
LEASE_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
LINGER_INTERVAL = 0.2
CLEANUP_MAX = 5.0  # A stopped attempt's threads have at most this many seconds to react to the end of its programs.
SPARED_CLEANUP = 2.0  # The tasks that are cancelled only at the exit have this many seconds to end.
ZOMBIES_MAX = 100
OVERSIZED = "reached max_memory"
STARVED = "ran out of memory"
LEFTOVERS = "left a thread, an asyncio task or a program running; start those that jobs share inside shared()"
STALE_WORK = "holds shared work that was cancelled with an earlier job; await such work through asyncio.shield()"
TOO_LATE = {"outcome": "ATTEMPT_OUTCOME_RELEASED", "started": False}  # The ending after an assignment's "start_by".
# An attempt's assignment, its stop reason, and a message. The message is empty for a timeout without a crash.
Crash = tuple[dict[str, Any], str, str]


@dataclass(frozen=True)
class Program:
    """The code that a handler process runs, and its limits."""

    tasks: Mapping[str, Executable]
    hooks: Hooks
    max_jobs: float
    max_memory: float  # In MiB.
    capture_logs: bool
    kill_leftovers: bool | None
    complete_after_stop: bool
    max_memory_grace: float | None  # In seconds.


def frame(number: int, kind: str, body: Any) -> bytes:
    data = marshal.dumps((number, kind, body))
    return LENGTH.pack(len(data)) + data


def unframe(buffer: bytearray) -> list[tuple[int, str, Any]]:
    """Removes the complete messages from the buffer and returns them."""
    messages, start, size = [], 0, len(buffer)
    while (body := start + LENGTH.size) <= size and (end := body + LENGTH.unpack_from(buffer, start)[0]) <= size:
        messages.append(marshal.loads(buffer[body:end]))
        start = end
    del buffer[:start]
    return messages


def _assignments(channel: socket.socket) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yields the number and the assignment of each attempt that the parent sends to a synchronous child."""
    stream = channel.makefile("rb")
    while True:
        first, _, assignments = marshal.loads(stream.read(LENGTH.unpack(stream.read(LENGTH.size))[0]))
        assignments.reverse()
        for number in range(first, first + len(assignments)):
            yield number, assignments.pop()  # The list must not keep the input of a finished job in memory.


def lease_time() -> float:
    """Returns the seconds of a clock that all processes share. Unlike time.monotonic(), it runs during a suspend."""
    return time.clock_gettime(LEASE_CLOCK)


def prctl(option: int, value: int) -> None:
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(option, ctypes.c_ulong(value))


def _reset_sigterm_in_forks() -> None:
    """Gives the processes that this one forks the default action of SIGTERM.

    A new process has this process's handler until its hook has run, and would lose a signal that arrives earlier, as
    from a multiprocessing pool that is closed at once. The forking thread therefore blocks the signal meanwhile.
    """
    forking = threading.local()

    def block() -> None:
        forking.was_blocked = signal.SIGTERM in signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])

    def restore() -> None:
        if not vars(forking).pop("was_blocked", False):  # Stopped can interrupt block().
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])

    def reset() -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        restore()

    os.register_at_fork(before=block, after_in_parent=restore, after_in_child=reset)


def detach(parent: int, tie: tuple[int, int]) -> None:
    """Gives a new child its own process group and signal handlers, and ties the group's life to the parent's.

    The child keeps one end of the pipe `tie`, and the parent the other. If either closes, Linux kills the group.
    """
    os.setpgid(0, 0)
    tie_group(os.getpid(), tie)
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # A service manager may send SIGTERM to every process, but only the parent decides when handlers stop.
    signal.signal(signal.SIGTERM, lambda *_: None)
    _reset_sigterm_in_forks()
    prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    prctl(PR_SET_CHILD_SUBREAPER, 1)  # A program that a handler starts in the background remains a descendant.
    if sys.version_info < (3, 12):  # Later versions forget the parent's event loop after a fork.
        asyncio.set_event_loop_policy(type(asyncio.get_event_loop_policy())())
    if os.getppid() != parent:
        os._exit(1)
    if reconfigure := getattr(sys.stdout, "reconfigure", None):
        reconfigure(line_buffering=True)  # A kill would lose buffered output.


def memory_of(pid: int | str) -> float:
    """Returns the resident memory of a process in MiB. Raises OSError if /proc does not show it."""
    with open(f"/proc/{pid}/statm", "rb") as file:
        return int(file.read().split()[1]) * mmap.PAGESIZE / 2 ** 20


def _memory() -> float:
    """Returns the resident memory of this process in MiB. Without /proc, it is the peak."""
    if sys.platform == "linux":
        return memory_of("self")
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (2 ** 20 if sys.platform == "darwin" else 2 ** 10)


def _ending(error: BaseException, context: Context) -> tuple[Ending, bool]:
    """Returns the ending of a handler that raised an exception, and whether the process is out of memory."""
    if out_of_memory := is_out_of_memory(error):
        traceback.clear_frames(error.__traceback__)  # The handler's variables may hold all the memory.
    return raised(error, context._is_final), out_of_memory


def _may_repeat(context: Context, ending: Ending) -> bool:
    """Returns True if the job of an attempt that was not stopped can run again after this ending.

    A circuit breaker can give a job with a retry policy another attempt after its last one.
    """
    if isinstance(ending, bytes):
        return False
    has_policy = context._assignment["retry_delay_ms"] >= 0 or context.failures > 0
    return bool(context._excuse) or ending["outcome"] == "ATTEMPT_OUTCOME_SNOOZED" or (
        has_policy and "final" not in ending)


def _grace(context: Context, fraction: float) -> float:
    """Returns the number of seconds until this fraction of kill_grace has passed, after the request to stop if any."""
    now, assignment = time.monotonic(), context._assignment
    return max(float(assignment.get("stopped", now) + assignment.get("kill_grace_ms", 0) / 1000 * fraction - now), 0)


class _Process:
    """The state that both kinds of process have after their start hooks."""

    def __init__(self, channel: socket.socket, alerts: socket.socket, program: Program) -> None:
        self._channel = channel
        self._alerts = alerts
        self._program = program
        self._is_lingering = False
        self._was_starved = False
        self._contexts: dict[int, Context] = {}  # The running attempts, by number.
        if program.hooks.stop:
            threading.Thread(target=self._call_stop_hooks, args=(alerts,), name="chronos-stop", daemon=True).start()
        self._lock = threading.RLock()  # Handlers may log and report progress from any thread.
        self.leftovers = Leftovers(self._oldest_start)
        self._pid = os.getpid()
        self._jobs = 0
        if program.capture_logs:
            _logs.Capture()

    def _call_stop_hooks(self, alerts: socket.socket) -> None:
        while alert := alerts.recv(TICKET.size):
            if (context := self._contexts.get(TICKET.unpack(alert)[0])) and not context._is_failing:
                for hook in self._program.hooks.stop:
                    hook(context)

    def _oldest_start(self, finished: Context) -> float:
        """Returns the lease_time() at which the oldest other running attempt started, or infinity."""
        return next((other._assignment["started"] for other in self._contexts.values() if other is not finished),
                    math.inf)

    def _is_oversized(self) -> bool:
        return self._program.max_memory < math.inf and _memory() >= self._program.max_memory

    def send(self, number: int, kind: str, body: object) -> None:
        with self._lock:
            self._channel.sendall(frame(number, kind, body))

    def _exhaustion(self, out_of_memory: bool) -> str:
        """Counts a finished attempt. Returns the limit that the process has reached, or ""."""
        self._jobs += 1
        if out_of_memory:
            self._was_starved = True
            return STARVED
        if self._is_oversized():
            return OVERSIZED
        if self._jobs >= self._program.max_jobs:
            return "reached max_jobs"
        if self.leftovers.zombies >= ZOMBIES_MAX:
            return "has many background programs that have exited"
        return ""

    def _keep(self, context: Context, ending: Ending) -> bool:
        """Makes the leftovers of a finished attempt background work and returns True, unless they must end."""
        kill = self._program.kill_leftovers
        if kill is None:
            kill = isinstance(ending, dict) and ending["outcome"] != "ATTEMPT_OUTCOME_SNOOZED"
        if kill or context.stop_reason:
            return False
        if self.leftovers.keep(context):
            self.send(0, "kept", self.leftovers.kept - self.leftovers.doubtful)
        return True

    def _end_programs(self, context: Context, has_neighbours: bool = False) -> bool:
        """Kills the programs of an attempt whose leftovers are not kept. Returns True if it may have had any.

        While other attempts run, they may be using a program of a failed one, so this function leaves it.
        """
        had_programs = bool(context.stop_reason) and self.leftovers.end_stopped(context, has_neighbours)
        if not has_neighbours:
            return self.leftovers.discard() or had_programs
        if had_programs or not self.leftovers.has_programs(context):
            return had_programs
        log.warning("kept the programs of job %s until the other jobs in its process have ended, so they may overlap a "
                    "retry; if jobs share them, start them inside shared(), and otherwise end them in a finally block",
                    context.job_id)
        return True

    def must_linger(self) -> bool:
        """Returns True while the exit must wait for background work, and notifies the parent of each change."""
        try:
            is_allowed = bool(_gevent.raw(self._alerts).recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT))
        except BlockingIOError:
            is_allowed = True
        if self._is_lingering != (is_allowed and self.leftovers.has_background_work()):
            self._is_lingering = not self._is_lingering
            self.send(0, "lingering", self._is_lingering)
        if self._is_lingering and (self._was_starved or self._is_oversized()):
            self.send(0, "oversized", None)
        return self._is_lingering


class _SyncProcess(_Process):
    def __init__(self, channel: socket.socket, alerts: socket.socket, program: Program, stop: mmap.mmap) -> None:
        super().__init__(channel, alerts, program)
        self._stop = stop
        self._number = 0
        self._running: Context | None = None  # It is None while Stopped must not be raised.
        self.was_interrupted = False

    def check_stop(self, *_: object) -> None:
        target, reason = STOP.unpack_from(self._stop)
        if (context := self._running) and target == self._number and not context._is_failing:
            STOP.pack_into(self._stop, 0, 0, b"")
            self._running = None
            context._stop(reason.decode())
            _gevent.raise_in_handler(Stopped(context.stop_reason))

    def handle_unraisable(self, report: Callable[[sys.UnraisableHookArgs], object],
                          lost: sys.UnraisableHookArgs) -> None:
        """Repeats a stop that has interrupted a finalizer or a hook of fork(), whose exceptions Python discards."""
        context = self._contexts.get(self._number)
        if not (isinstance(lost.exc_value, Stopped) and context and context.stop_reason and os.getpid() == self._pid):
            report(lost)
            return

        def repeat(number: int, reason: str) -> None:
            time.sleep(STOP_REPEAT_DELAY)  # An immediate signal would be handled in this hook, and discarded again.
            STOP.pack_into(self._stop, 0, number, reason.encode())
            os.kill(self._pid, STOP_SIGNAL)

        self._running = context
        _thread.start_new_thread(repeat, (self._number, "expired" if context._has_expired else context.stop_reason))

    def _notify(self, number: int, kind: str, body: object) -> None:
        """Sends a handler's message. Stopped is deferred meanwhile, because it would truncate the message."""
        if threading.current_thread() is not threading.main_thread():
            self.send(number, kind, body)
            return
        running, self._running = self._running, None
        try:
            self.send(number, kind, body)
        finally:
            self._running = running
        self.check_stop()

    def run(self, number: int, assignment: dict[str, Any]) -> bool:
        """Runs an attempt. Returns True if the process can take another one."""
        if lease_time() > assignment["start_by"]:
            self.send(number, "end", TOO_LATE)
            return True
        context = _logs.sole_attempt = Context(assignment, functools.partial(self._notify, number), False,
                                               self._program.complete_after_stop)
        self._contexts = {number: context}
        token = current.set(context)
        ending: Ending
        out_of_memory = False
        try:
            try:
                self._number, self._running = number, context
                self.check_stop()  # The signal may have arrived before this attempt started.
                if "result" in assignment:
                    ending = assignment["result"]
                    call_success_hooks(self._program.tasks[assignment["task"]], assignment["result"], context)
                else:
                    ending = execute(self._program.tasks[assignment["task"]], context)
            finally:
                self._running = None
            context._reject_late_result()
        except BaseException as error:
            ending, out_of_memory = _ending(error, context)
        if os.getpid() != self._pid:  # The handler forked, and its copy must not take jobs.
            os._exit(1)
        current.reset(token)
        _logs.sole_attempt, self._contexts = None, {}
        has_left = not self._keep(context, ending) and (self._end_programs(context) or has_threads(context))
        cause = self._exhaustion(out_of_memory)
        if context.stop_reason:  # The handler may have left locks or work in shared pools, which only the exit ends.
            cause, self.was_interrupted = "was interrupted", True
            if self.leftovers.has_background_work():
                log.warning("ending the background work of handler process %d, because its job %s was stopped",
                            self._pid, context.job_id)
        elif has_left:
            cause = LEFTOVERS
        if cause:
            self.send(0, "retire", cause)
        self.send(number, "stopped" if context.stop_reason else "end", ending)
        return not cause


class _AsyncProcess(_Process):
    def __init__(self, channel: socket.socket, alerts: socket.socket, program: Program) -> None:
        super().__init__(channel, alerts, program)
        self.closed = asyncio.Event()
        self._running: dict[int, asyncio.Task[None]] = {}
        self._buffer = bytearray()
        self._has_unread_stop = False
        self._handling: set[Context] = set()  # The attempts whose handlers have not ended.
        self._cancelled: set[Context] = set()  # Those of them that this process has cancelled.
        self.spared: list[Context] = []  # The failed attempts whose tasks continue until the last attempt has ended.
        self._is_spoiled = False  # It is true once an attempt has left work that ends, although others may need it.

    def note_current(self, stop: mmap.mmap, *_: object) -> None:
        self._has_unread_stop = True
        context = current.get(None)
        STOP.pack_into(stop, 0, next((n for n, other in self._contexts.items() if other is context), 0), b"")

    def receive(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            data = _gevent.raw(self._channel).recv(65536, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        if not data:
            loop.remove_reader(self._channel)
            self.closed.set()
        self._buffer += data
        for number, kind, body in unframe(self._buffer):
            if kind == "run":
                for attempt in enumerate(body, number):
                    self._start(*attempt)
            elif number in self._running:
                self._contexts[number]._stop(body)
                self._contexts[number]._assignment["stopped"] = time.monotonic()
                # A task that is cancelled before its first step would not report.
                loop.call_soon(self._cancel, number)

    def _start(self, number: int, assignment: dict[str, Any]) -> None:
        if self._is_spoiled:  # The parent sent the attempt before it learned that this process must be replaced.
            self.send(number, "declined", None)
            return
        now = assignment["started"] = lease_time()
        if now > assignment["start_by"]:
            self.send(number, "end", TOO_LATE)
            return
        context = Context(assignment, functools.partial(self.send, number), True, self._program.complete_after_stop)
        if self._contexts:  # Only the first one can have been alone.
            context._has_neighbours = next(iter(self._contexts.values()))._has_neighbours = True
        context._saw_stop = bool(self._cancelled)
        self._contexts[number] = context
        self._handling.add(context)
        self._running[number] = asyncio.create_task(self._run(number, context))

    def _cancel(self, number: int) -> None:
        """Cancels a handler, and marks the others, because they may await a future that it then cancels."""
        if number in self._running and not (context := self._contexts[number])._is_failing:
            tracer.cancel(self._running[number])
            if context in self._handling:
                if not self._cancelled:  # Otherwise all of them are marked already.
                    for other in self._handling:
                        other._saw_stop = True
                self._cancelled.add(context)

    async def _run(self, number: int, context: Context) -> None:
        if number not in self._running:  # An eager task factory runs this before _start() has recorded the task.
            await asyncio.sleep(0)
        token = current.set(context)
        ending: Ending
        out_of_memory = False
        task, assignment = self._program.tasks[context.task], context._assignment
        try:
            if "result" in assignment:
                ending = assignment["result"]
                self.send(number, "started", None)
                await call_success_hooks_async(task, assignment["result"], context)
            else:
                ending = await execute_async(task, context)
            context._reject_late_result()
        except BaseException as error:
            tracer.mark_handled_error()
            if context._is_bystander and isinstance(error, Stopped):  # Middleware has caught the cancellation.
                context._excuse = EXITED
            ending, out_of_memory = _ending(error, context)
        if os.getpid() != self._pid:  # The handler forked, and its copy must not continue the other jobs.
            os._exit(1)
        current.reset(token)
        self._handling.remove(context)
        self._cancelled.discard(context)
        if self._has_unread_stop:
            self._read_timeout(context)
        if context._exit and isinstance(ending, dict) and "output" in ending:
            ending = explain_exit(ending, context._exit)
        elif context._disturbed_by and isinstance(ending, dict) and "output" in ending:
            ending["output"] = (f"The worker cancelled the asyncio tasks of job {context._disturbed_by} during this "
                                f"attempt. If jobs share those tasks, start them inside shared().\n{ending['output']}")
        is_kept = self._keep(context, ending)
        if not is_kept and (context.stop_reason or isinstance(ending, dict)):
            await self._clean_up(context, task._cancels_tasks or _may_repeat(context, ending))
        del self._running[number], self._contexts[number]
        cause = self._exhaustion(out_of_memory)
        if context._has_lost_task and not (context._saw_stop or context._disturbed_by):
            cause = cause or STALE_WORK  # The work was cancelled before this attempt, so later ones would find it too.
        if not is_kept and (self._end_programs(context, bool(self._running)) or has_threads(context)):
            self._spoil()
        if cause:
            self.send(0, "retire", cause)
        if context._excuse:
            self.send(number, "excused", context._excuse)
        else:
            self.send(number, "stopped" if context.stop_reason else "end", ending)

    def _read_timeout(self, context: Context) -> None:
        """Reads the requests to stop, because a handler may have blocked the event loop beyond its time limit."""
        self._has_unread_stop, reason = False, context.stop_reason
        self.receive()
        if context.stop_reason != "timeout":  # Any other request has come too late for a handler that has ended.
            context.stop_reason = reason

    def wind_down(self, loop: asyncio.AbstractEventLoop, error: BaseException) -> None:
        """Cancels the tasks after an exit has stopped the event loop, and runs the loop until they have ended.

        The attempt that owns the exited task fails, and the others are excused. If none owns it, all of them fail.
        """
        if os.getpid() != self._pid:
            return
        self._spoil(EXITED)
        owners, tasks = self.leftovers.exited_attempts(), asyncio.all_tasks(loop)
        for number, context in self._contexts.items():
            if context.stop_reason or context._is_failing or context not in self._handling or (
                    "result" in context._assignment):  # A cancellation would interrupt its cleanup or its hooks.
                tasks -= {self._running[number], *context._tasks}
            elif context in owners or not owners:
                context._exit = error
            else:
                context._is_bystander = True
                context._stop("shutdown")
            self._running[number].add_done_callback(functools.partial(self._decline_unstarted, number))
            self.send(number, "exited", bool(context._exit))
        for task in tasks:
            task.cancel()
        finish = loop.create_task(self._finish(tasks, [c for c in self._contexts.values() if not c._exit]))
        while not finish.done():
            with contextlib.suppress(SystemExit, KeyboardInterrupt):  # A task group raises the exit again.
                loop.run_until_complete(finish)

    def _decline_unstarted(self, number: int, task: asyncio.Task[None]) -> None:
        if task.cancelled() and number in self._running:  # After its start, _run() handles every cancellation.
            self._handling.discard(self._contexts.pop(number))
            del self._running[number]
            self.send(number, "declined", None)

    async def _finish(self, cancelled: set[asyncio.Task[Any]], others: list[Context]) -> None:
        """Waits for all attempts, and then for the same work as asyncio.run(). The parent limits the time.

        `others` are the attempts that the exit does not fail. Their threads would overlap their next attempts.
        """
        await self.closed.wait()
        self.leftovers.discard()
        while self.must_linger():
            await asyncio.sleep(LINGER_INTERVAL)
        if any(context.stop_reason and has_threads(context) for context in others):
            return
        await wait_while(lambda: not all(task.done() for task in cancelled), math.inf)
        await asyncio.get_running_loop().shutdown_asyncgens()
        await asyncio.get_running_loop().shutdown_default_executor()

    def _spoil(self, cause: str = LEFTOVERS) -> None:
        if not self._is_spoiled:
            self._is_spoiled = True
            self.send(0, "retire", cause)

    async def _clean_up(self, context: Context, must_end: bool) -> None:
        """Ends the work of a failed or stopped attempt. Other attempts may need it, so it ends only if it must."""
        if any(not task.done() for task in context._tasks):  # A finished task remains until its callback has run.
            self._spoil()
            if context.stop_reason or must_end or not self._handling:
                await self._end_tasks(context)
            else:
                self.spared.append(context)
        if context.stop_reason:
            await self._await_cleanup(context)

    async def _end_tasks(self, context: Context) -> None:
        """Cancels the tasks of a failed or stopped attempt, and marks the running handlers, which may need them."""
        # A second cancellation would interrupt a cleanup, such as the request that cancels a database statement.
        await wait_while(lambda: any(map(was_asked_to_cancel, context._tasks)), _grace(context, 1 / 4))
        for fraction in (1 / 2, 3 / 4):  # A task can ignore its first cancellation, or start others to clean up.
            others = [other for other in self._handling if not other.stop_reason]
            if others and any(not task.done() for task in context._tasks):
                log.warning("cancelling the asyncio tasks of job %s, which the jobs %s may be using; start the tasks "
                            "that jobs share inside shared()",
                            context.job_id, ", ".join(sorted(other.job_id for other in others)))
                for other in others:
                    other._disturbed_by = context.job_id
            await cancel_tasks(context._tasks, _grace(context, fraction))

    async def _await_cleanup(self, context: Context) -> None:
        """Kills a stopped attempt's programs, and waits for its threads, which may run further programs to clean up.

        The threads and tasks of a lost attempt would overlap the next one. If they outlast the grace period, the
        parent kills this process.
        """
        await self.leftovers.await_records()
        if context.stop_reason == "lost":
            if self.leftovers.end_stopped(context, True):
                self._spoil()
            await wait_while(lambda: context._tasks or has_threads(context), math.inf)
        elif self.leftovers.interrupt(context):
            self._spoil()
            await wait_while(lambda: has_threads(context), min(_grace(context, 3 / 4), CLEANUP_MAX))
        if context._is_bystander:  # Its threads end with the process, which must first wait for the other handlers.
            await wait_while(lambda: self._handling and has_threads(context), math.inf)
        await self.leftovers.await_records()


def _synchronous(hooks: list[Callable[[], object]]) -> list[Callable[[], object]]:
    return [hook for hook in hooks if not inspect.iscoroutinefunction(hook)]


def run_sync(channel: socket.socket, tickets: socket.socket, alerts: socket.socket, stop: mmap.mmap,
             program: Program) -> None:
    """Runs one attempt at a time until the process must be replaced or the parent shuts down the sockets."""
    for hook in _synchronous(program.hooks.process_start):
        hook()
    process = _SyncProcess(channel, alerts, program, stop)
    signal.signal(STOP_SIGNAL, process.check_stop)
    sys.unraisablehook = functools.partial(process.handle_unraisable, sys.unraisablehook)
    process.send(0, "ready", None)
    assignments = _assignments(channel)
    number, usable = 0, True
    while usable and (ticket := tickets.recv(TICKET.size)):
        wanted = TICKET.unpack(ticket)[0]
        while number != wanted:  # The parent has taken back the attempts that are skipped here.
            number, assignment = next(assignments)
        usable = process.run(number, assignment)
    while not process.was_interrupted and process.must_linger():
        time.sleep(LINGER_INTERVAL)
    _run_exit_hooks(program.hooks)
    leave(0, process.leftovers.kept)


def _run_exit_hooks(hooks: Hooks) -> None:
    for hook in reversed(_synchronous(hooks.process_exit)):
        with logging_failure("on_process_exit"):
            hook()


def needs_failure_hooks(task: Executable, context: Context) -> bool:
    """Returns True if a crash or a timeout fails the job, and its handler's process has not called on_failure."""
    return not context._assignment.get("has_called_hooks") and (
        context._has_expired or context.is_last_attempt
        or context.stop_reason == "timeout" and not task._retries_timeouts)


def crash_context(assignment: dict[str, Any], stop_reason: str) -> Context:
    context = Context(assignment, lambda *_: None, False)
    context._stop(stop_reason)
    return context


def report_crashes(crashes: Sequence[Crash], program: Program) -> None:
    """Calls the crash hooks, and the failure hooks of last attempts, in a process that takes no attempts.

    In the parent, they could block the polls, or open connections that later children would inherit.
    """
    hooks = program.hooks
    for start in _synchronous(hooks.process_start):
        with logging_failure("on_process_start"):
            start()
    for assignment, stop_reason, message in crashes:
        context = crash_context(assignment, stop_reason)
        token = current.set(context)
        task = program.tasks[context.task]
        is_crash = message and not (context._has_expired or assignment.get("was_excused"))
        for hook in hooks.process_crash if is_crash else ():
            with logging_failure("on_process_crash"):
                if inspect.iscoroutine(value := hook(ChronosError(message), context)):
                    asyncio.run(value)
        if needs_failure_hooks(task, context):
            call_failure_hooks(task, ChronosError(message) if message else timeout_error(), context)
        current.reset(token)
    _run_exit_hooks(hooks)


def run_async(channel: socket.socket, alerts: socket.socket, stop: mmap.mmap, program: Program) -> None:
    """Runs attempts concurrently until the parent shuts down the socket. It then ends the process."""
    started: list[_AsyncProcess] = []
    # If SystemExit stops the loop, asyncio.run() would cancel all handlers before any of them is excused.
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    try:
        loop.run_until_complete(_serve(channel, alerts, stop, program, started.append))
    except (SystemExit, KeyboardInterrupt) as error:
        if started:
            started[0].wind_down(loop, error)
        raise


async def _serve(channel: socket.socket, alerts: socket.socket, stop: mmap.mmap, program: Program,
                 on_start: Callable[[_AsyncProcess], None]) -> None:
    tracer.install()
    for hook in program.hooks.process_start:
        if inspect.isawaitable(value := hook()):
            await value
    process = _AsyncProcess(channel, alerts, program)
    on_start(process)
    process.leftovers.track_tasks(asyncio.get_running_loop())
    process.leftovers.track_forks()
    signal.signal(STOP_SIGNAL, functools.partial(process.note_current, stop))
    asyncio.get_running_loop().add_reader(channel, process.receive)
    process.send(0, "ready", None)
    await process.closed.wait()
    await cancel_tasks([task for context in process.spared for task in context._tasks], SPARED_CLEANUP)
    process.leftovers.discard()
    while process.must_linger():
        await asyncio.sleep(LINGER_INTERVAL)
    for hook in reversed(program.hooks.process_exit):
        with logging_failure("on_process_exit"):
            if inspect.isawaitable(value := hook()):
                await value
    leave(0, process.leftovers.kept)


def leave(code: int, kept: Container[int] = ()) -> None:
    """Ends this process with all its threads and programs, except the detached programs in `kept`."""
    try:
        if own_children():
            kill_descendants(os.getpid(), kept)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)
