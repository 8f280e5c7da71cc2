"""The handler processes that track leftovers. They send these messages in addition to those of channel.py:

    (0, "kept", ids)                     the programs that are background work
    (0, "lingering", True or False)      the child starts or stops waiting for background work
    (0, "oversized", None)               the child waits although it has reached its memory limit
    (number, "exited", True or False)    an exit has stopped the loop; True if it fails the attempt
    (number, "excused", cause)           the end of an attempt whose failure does not count
    (number, "declined", None)           another process must run the async attempt

Such a child waits for its background work before it runs its exit hooks. The parent shuts down the socket for alerts if
the child must not wait.
"""
from __future__ import annotations

import _thread
import asyncio
import contextlib
import functools
import math
import os
import socket
import sys
import time
from collections.abc import Callable
from typing import Any, NoReturn

from ..._common.log import log
from ..._handler.context import Ending, Stopped
from .. import async_process as _async_process, gevent as _gevent, sync_process as _sync_process
from ..channel import STOP, STOP_SIGNAL, Link
from ..process import HandlerProcess, Program
from ..system import lease_time, leave
from .cancellations import tracer
from .context import EXITED, Context, explain_exit
from .leftovers import Leftovers, cancel_tasks, has_threads, wait_while, was_asked_to_cancel
from .threads import Capture

STOP_REPEAT_DELAY = 0.05  # A stop that Python has discarded is repeated after this many seconds.
LINGER_INTERVAL = 0.2
CLEANUP_MAX = 5.0  # A stopped attempt's threads have at most this many seconds to react to the end of its programs.
SPARED_CLEANUP = 2.0  # The tasks that are cancelled only at the exit have this many seconds to end.
ZOMBIES_MAX = 100
LEFTOVERS = "left a thread, an asyncio task or a program running; start those that jobs share inside shared()"
STALE_WORK = "holds shared work that was cancelled with an earlier job; await such work through asyncio.shield()"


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


class _Process(HandlerProcess[Context]):
    """The state that both kinds of process have after their start hooks."""

    _context_class = Context
    _capture_class = Capture

    def __init__(self, link: Link, program: Program, is_isolated: bool) -> None:
        super().__init__(link, program, is_isolated)
        self._is_lingering = False
        self._was_starved = False
        self.leftovers = Leftovers(self._oldest_start)

    def _oldest_start(self, finished: Context) -> float:
        """Returns the lease_time() at which the oldest other running attempt started, or infinity."""
        return next((other._assignment["started"] for other in self._contexts.values() if other is not finished),
                    math.inf)

    def _exhaustion(self, out_of_memory: bool) -> str:
        self._was_starved |= out_of_memory
        return super()._exhaustion(out_of_memory) or (
            "has many background programs that have exited" if self.leftovers.zombies >= ZOMBIES_MAX else "")

    def _exit(self) -> NoReturn:
        leave(0, self.leftovers.kept)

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
            is_allowed = bool(_gevent.raw(self._link.alerts).recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT))
        except BlockingIOError:
            is_allowed = True
        if self._is_lingering != (is_allowed and self.leftovers.has_background_work()):
            self._is_lingering = not self._is_lingering
            self.send(0, "lingering", self._is_lingering)
        if self._is_lingering and (self._was_starved or self._is_oversized()):
            self.send(0, "oversized", None)
        return self._is_lingering


class SyncProcess(_Process, _sync_process.SyncProcess[Context]):
    def __init__(self, link: Link, program: Program, is_isolated: bool) -> None:
        super().__init__(link, program, is_isolated)
        self._was_interrupted = False
        sys.unraisablehook = functools.partial(self.handle_unraisable, sys.unraisablehook)

    def handle_unraisable(self, report: Callable[[sys.UnraisableHookArgs], object],
                          lost: sys.UnraisableHookArgs) -> None:
        """Repeats a stop that has interrupted a finalizer or a hook of fork(), whose exceptions Python discards."""
        context = self._contexts.get(self._number)
        if not (isinstance(lost.exc_value, Stopped) and context and context.stop_reason and os.getpid() == self._pid):
            report(lost)
            return

        def repeat(number: int, reason: str) -> None:
            time.sleep(STOP_REPEAT_DELAY)  # An immediate signal would be handled in this hook, and discarded again.
            STOP.pack_into(self._link.stop, 0, number, reason.encode())
            os.kill(self._pid, STOP_SIGNAL)

        self._running = context
        _thread.start_new_thread(repeat, (self._number, "expired" if context._has_expired else context.stop_reason))

    def _report(self, number: int, context: Context, ending: Ending, out_of_memory: bool) -> bool:
        has_left = not self._keep(context, ending) and (self._end_programs(context) or has_threads(context))
        cause = self._exhaustion(out_of_memory)
        if context.stop_reason:  # The handler may have left locks or work in shared pools, which only the exit ends.
            cause, self._was_interrupted = "was interrupted", True
            if self.leftovers.has_background_work():
                log.warning("ending the background work of handler process %d, because its job %s was stopped",
                            self._pid, context.job_id)
        elif has_left:
            cause = LEFTOVERS
        if cause:
            self.send(0, "retire", cause)
        self.send(number, "stopped" if context.stop_reason else "end", ending)
        return not cause

    def _shut_down(self) -> NoReturn:
        while not self._was_interrupted and self.must_linger():
            time.sleep(LINGER_INTERVAL)
        super()._shut_down()


class AsyncProcess(_Process, _async_process.AsyncProcess[Context]):
    def __init__(self, link: Link, program: Program, is_isolated: bool) -> None:
        super().__init__(link, program, is_isolated)
        self._handling: set[Context] = set()  # The attempts whose handlers have not ended.
        self._cancelled: set[Context] = set()  # Those of them that this process has cancelled.
        self.spared: list[Context] = []  # The failed attempts whose tasks continue until the last attempt has ended.
        self._is_spoiled = False  # It is true once an attempt has left work that ends, although others may need it.
        self.leftovers.track_tasks(self._loop)
        self.leftovers.track_forks()

    def _handle_stop_signal(self, *_: object) -> None:
        self._record_blocker()

    def _handle(self, number: int, kind: str, body: Any) -> None:
        if kind == "stop" and number in self._running:
            self._contexts[number]._assignment["stopped"] = time.monotonic()
        super()._handle(number, kind, body)

    def _start(self, number: int, assignment: dict[str, Any]) -> None:
        if self._is_spoiled:  # The parent sent the attempt before it learned that this process must be replaced.
            self.send(number, "declined", None)
            return
        assignment["started"] = lease_time()
        super()._start(number, assignment)

    def _add_attempt(self, number: int, assignment: dict[str, Any], notify: Callable[[int, str, Any], None],
                     is_async: bool) -> Context:
        context = super()._add_attempt(number, assignment, notify, is_async)
        if len(self._contexts) > 1:  # Only the first one can have been alone.
            context._has_neighbours = next(iter(self._contexts.values()))._has_neighbours = True
        context._saw_stop = bool(self._cancelled)
        self._handling.add(context)
        return context

    def _cancel_task(self, context: Context, task: asyncio.Task[Any]) -> None:
        """Cancels a handler, and marks the others, because they may await a future that it then cancels."""
        tracer.cancel(task)
        if context in self._handling:
            if not self._cancelled:  # Otherwise all of them are marked already.
                for other in self._handling:
                    other._saw_stop = True
            self._cancelled.add(context)

    def _ending_of(self, error: BaseException, context: Context) -> tuple[Ending, bool]:
        tracer.mark_handled_error()
        if context._is_bystander and isinstance(error, Stopped):  # Middleware has caught the cancellation.
            context._excuse = EXITED
        return HandlerProcess._ending_of(self, error, context)

    async def _finish_attempt(self, number: int, context: Context, ending: Ending, out_of_memory: bool) -> None:
        task = self._program.tasks[context.task]
        self._handling.remove(context)
        self._cancelled.discard(context)
        self._read_timeout(context)
        if context in self._abandoned:  # Its tasks never end, and their cancellation could run the handler's cleanup.
            context._tasks.clear()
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
        await self._closed.wait()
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

    async def _shut_down(self) -> NoReturn:
        await cancel_tasks([task for context in self.spared for task in context._tasks], SPARED_CLEANUP)
        self.leftovers.discard()
        while self.must_linger():
            await asyncio.sleep(LINGER_INTERVAL)
        await self._program.hooks.call_exit_hooks_async()
        self._exit()


def run_sync(link: Link, program: Program) -> None:
    program.hooks.call_start_hooks()
    SyncProcess(link, program, True).serve()


def run_async(link: Link, program: Program) -> None:
    """Runs attempts concurrently until the parent shuts down the socket. It then ends the process."""
    started: list[AsyncProcess] = []

    async def serve() -> None:
        tracer.install()
        await program.hooks.call_start_hooks_async()
        started.append(AsyncProcess(link, program, False))
        await started[0].serve()

    # If SystemExit stops the loop, asyncio.run() would cancel all handlers before any of them is excused.
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    try:
        loop.run_until_complete(serve())
    except (SystemExit, KeyboardInterrupt) as error:
        if started:
            started[0].wind_down(loop, error)
        raise
