"""The process of async handlers, which has one event loop for its whole life.

A shared process runs many attempts at a time. It cancels only the task in which it has called a handler, and every
other task belongs to the application. The report of an attempt waits for the threads and programs that its handler was
awaiting. An isolated process runs one attempt at a time.
"""
from __future__ import annotations

import asyncio
import contextlib
import contextvars
import math
import os
import signal
import socket
import threading
import traceback
from collections.abc import Callable, Container, Iterable, Iterator
from types import FrameType
from typing import Any

from .._common.log import log
from .._handler.context import Context, Ending, Phase, current
from .._handler.execute import call_success_hooks_async, execute_async
from .._stages.waits import is_being_cancelled
from . import gevent as _gevent
from .channel import STOP, STOP_SIGNAL, Link, unframe
from .executor import DefaultExecutor, attempts_with_programs, unawaited_calls
from .leaving import Exit
from .process import TOO_LATE, HandlerProcess, Program
from .programs import children_of_main_thread, children_since, exit_mark, waits_for_program
from .system import lease_time

TASK_CLEANUP = 1.0  # At the exit, a cancelled task has this many seconds to clean up.
EXECUTOR_WAIT = 2.0  # If the loop's default executor runs no new call for this many seconds, it counts as exhausted.
LINGER_INTERVAL = 0.05
LINGER_MAX = 5.0  # A process is replaced if an ended attempt's work lasts this many seconds, or half of kill_grace.
FOREIGN_CANCELLATION = ("The worker has not stopped this job. If it has awaited a task or future that jobs share, the "
                        "stop of another job can have cancelled that; await it through asyncio.shield().\n")


def _may_run_again(context: Context, ending: dict[str, Any]) -> bool:
    if context.stop_reason in ("shutdown", "lost") or ending["outcome"] != "ATTEMPT_OUTCOME_FAILED":
        return True
    return not (context.stop_reason == "cancelled" or ending.get("final") or context.is_last_attempt)


def _frames_of(task: asyncio.Task[Any]) -> Iterator[FrameType]:
    """Yields the frames of a waiting asyncio task. Those of the running task are only on the stack of its thread."""
    coroutine: Any = task.get_coro()
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame
        coroutine = coroutine.cr_await


def _programs_of(frames: Iterable[FrameType]) -> Iterator[tuple[int, int | None]]:
    """Yields the id and the exit code of each program to which the variables of the frames refer."""
    for frame in frames:
        for value in list(frame.f_locals.values()):
            if type(value) is asyncio.subprocess.Process:
                yield value.pid, value.returncode
            elif issubclass(type(value), asyncio.SubprocessTransport):  # The program is still being started.
                yield value.get_pid(), value.get_returncode()


def _has_signalled_program(frames: Iterable[FrameType]) -> bool:
    return any(code in (None, -signal.SIGTERM) for _, code in _programs_of(frames))


def _programs_in_use() -> set[int]:
    return {pid for task in asyncio.all_tasks() for pid, _ in _programs_of(_frames_of(task))}


def _abandoned_programs(start: float) -> set[int]:
    """Returns the programs that the event loop has started since this lease_time(), and that nothing awaits.

    They can belong to another attempt than the one that started then, which costs only the replacement of the process.
    """
    running = {child.pid for child in children_since(start) if not child.is_zombie}
    return running and (running & children_of_main_thread()) - _programs_in_use()


class AsyncProcess(HandlerProcess):
    """Create it in the task that has run the start hooks, and call serve() there."""

    def __init__(self, link: Link, program: Program, is_isolated: bool) -> None:
        super().__init__(link, program, is_isolated)
        self._loop = asyncio.get_running_loop()
        self._variables = contextvars.copy_context()  # Each attempt starts with these context variables.
        self._closed = asyncio.Event()  # It is set when the process must shut down.
        self._running: dict[int, asyncio.Task[None]] = {}
        self._buffer = bytearray()
        self._has_unread_stop = False
        self._earlier_tasks: set[asyncio.Task[Any]] = set()  # In an isolated process, these preceded the attempt.
        self._is_executor_exhausted = False
        self._lingering: set[int] = set()  # The reports of these attempts wait for threads or programs.

    async def serve(self) -> Exit:
        """Runs attempts until the process must exit or the parent shuts down the socket. Calls the exit hooks."""
        signal.signal(STOP_SIGNAL, self._handle_stop_signal)
        self._loop.add_reader(self._link.channel, self._receive)
        self.send(0, "ready", None)
        await self._closed.wait()
        leaving = Exit(self._is_exiting or bool(self._lingering))
        # An exit hook that closes a connection pool would wait for the attempt's tasks.
        if self._is_exiting:
            await self._cancel_tasks(self._earlier_tasks)
        await self._program.hooks.call_exit_hooks_async()
        await self._cancel_tasks({asyncio.current_task()})
        return leaving

    async def _cancel_tasks(self, exceptions: set[Any]) -> None:
        """Cancels all other tasks, and waits briefly for them."""
        # A second cancellation would interrupt a cleanup, such as the request that cancels a database statement.
        if cleaning_up := list(filter(is_being_cancelled, asyncio.all_tasks() - exceptions)):
            await asyncio.wait(cleaning_up, timeout=TASK_CLEANUP)
        if cancelled := [task for task in asyncio.all_tasks() - exceptions if task.cancel()]:
            await asyncio.wait(cancelled, timeout=TASK_CLEANUP)

    def _handle_stop_signal(self, *_: object) -> None:
        """Shows the parent which attempt is running, for as long as that attempt blocks the event loop."""
        self._has_unread_stop = True
        context = current.get(None)
        number = next((number for number, other in self._contexts.items() if other is context), 0)
        STOP.pack_into(self._link.stop, 0, number, b"")
        self._loop.call_soon_threadsafe(STOP.pack_into, self._link.stop, 0, 0, b"")

    def _attempts_with_programs(self, frame: FrameType | None) -> Container[Context | None]:
        affected: set[Context | None] = {*attempts_with_programs()}
        stack = [caller for caller, _ in traceback.walk_stack(frame)] if frame else []
        # The running task is starting a program, waits for one, or computes while one runs. The order matters,
        # because the objects of a program that is being started are incomplete.
        if waits_for_program(frame, exit_mark()) or _has_signalled_program(stack):
            affected.add(current.get(None))
        owners = {task: self._contexts.get(attempt) for attempt, task in self._running.items()}
        for task in asyncio.all_tasks(self._loop):
            if _has_signalled_program(_frames_of(task)):
                # Before Python 3.12, only the handler's own task can be attributed to its attempt.
                variables = getattr(task, "get_context", contextvars.Context)()
                affected.add(owners.get(task) or variables.get(current))
        return affected

    def _stop_for_shutdown(self, number: int) -> None:
        context = self._contexts[number]
        if not (context.stop_reason or context._is_requeued):
            context._stop("shutdown")
            self._loop.call_soon_threadsafe(self._cancel, number)

    def _receive(self) -> None:
        """Handles the messages that have arrived from the parent."""
        try:
            data = _gevent.raw(self._link.channel).recv(65536, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        if not data:
            self._loop.remove_reader(self._link.channel)
            self._store.close()
            self._closed.set()
        self._buffer += data
        for message in unframe(self._buffer):
            self._handle(*message)

    def _handle(self, number: int, kind: str, body: Any) -> None:
        if kind == "run":
            for attempt in enumerate(body, number):
                self._start(*attempt)
        elif kind == "saved":
            self._store.finish(body)
        else:
            assert kind == "stop", f"an async process has received the unexpected message {kind!r}"
            if number in self._running:
                self._stop_attempt(number, body)

    def _stop_attempt(self, number: int, reason: str) -> None:
        context = self._contexts[number]
        if not (context._stages and context._stages.intercept_stop(reason)):
            context._stop(reason)
            # A task that is cancelled before its first step would not report.
            self._loop.call_soon(self._cancel, number)

    def _start(self, number: int, assignment: dict[str, Any]) -> None:
        if (now := lease_time()) > assignment["start_by"]:
            self.send(number, "end", TOO_LATE)
        else:
            if self._is_isolated:
                self._earlier_tasks = asyncio.all_tasks()
            context = self._add_attempt(number, assignment, self.send, True)
            self._running[number] = asyncio.create_task(self._run(number, context, now))

    def _cancel(self, number: int) -> None:
        if number in self._running and not self._contexts[number]._is_failing:
            self._running[number].cancel()

    async def _run(self, number: int, context: Context, start: float) -> None:
        if number not in self._running:  # An eager task factory runs this before _start() has recorded the task.
            await asyncio.sleep(0)
        token = current.set(context)
        ending: Ending
        out_of_memory = is_interrupted = False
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
            ending, out_of_memory = self._ending_of(error, context)
            is_interrupted = isinstance(error, (asyncio.TimeoutError, TimeoutError))  # As after wait_for().
        if os.getpid() != self._pid:  # The handler forked, and its copy must not continue the other jobs.
            os._exit(1)
        current.reset(token)
        context._advance(Phase.FINISHED)
        self._read_timeout(context)
        del self._running[number]
        self._remove_attempt(number)
        if isinstance(ending, dict) and not self._is_isolated:
            await self._settle(number, context, ending, start if context.stop_reason or is_interrupted else None)
        self._report(number, context, ending, out_of_memory)
        if self._is_exiting:
            self._closed.set()

    def _ending_of(self, error: BaseException, context: Context) -> tuple[Ending, bool]:
        ending, out_of_memory = super()._ending_of(error, context)
        if isinstance(error, asyncio.CancelledError) and not (context.stop_reason or self._is_isolated):
            assert isinstance(ending, dict)
            ending["output"] = FOREIGN_CANCELLATION + ending["output"]
        return ending, out_of_memory

    async def _settle(self, number: int, context: Context, ending: dict[str, Any], start: float | None) -> None:
        """Handles the work that an incomplete attempt has left. `start` is given if its handler was interrupted."""
        def is_running() -> bool:
            return bool(unawaited_calls(context) or programs and start and programs & _abandoned_programs(start))

        if not self._is_executor_exhausted and threading.active_count() > 1:
            self._probe_executor()
        programs = _abandoned_programs(start) if start else set()
        if _may_run_again(context, ending):
            if programs or unawaited_calls(context):
                await self._linger(number, context, ending, is_running)
        elif programs:
            self.send(0, "retire", f"still runs a program of job {context.job_id}")

    async def _linger(self, number: int, context: Context, ending: Ending, is_running: Callable[[], bool]) -> None:
        """Delays the report of an attempt until its work has ended, or until the process has exited."""
        self._lingering.add(number)
        self.send(number, "lingering", ("stopped" if context.stop_reason else "end", ending))
        # After these stops, the worker's exit or another attempt is imminent.
        seconds = 0 if context.stop_reason in ("shutdown", "lost") else context._assignment["kill_grace_ms"] / 2000
        replace_at = self._loop.time() + min(seconds, LINGER_MAX)
        while is_running():
            if self._loop.time() >= replace_at:
                replace_at = math.inf
                self.send(0, "retire", f"still runs a thread or program of job {context.job_id}")
            await asyncio.sleep(LINGER_INTERVAL)
        self._lingering.remove(number)

    def _probe_executor(self) -> None:
        """Replaces the process if calls that never return have used up the threads on which later jobs depend."""
        def check() -> None:
            if not (has_run.is_set() or self._is_executor_exhausted):
                self._is_executor_exhausted = True
                log.warning("all threads of the default executor in handler process %d are busy, so it is replaced; a "
                            "stop does not end a call of asyncio.to_thread(), so give such calls their own timeout, or "
                            "give their task the option isolate", self._pid)
                self.send(0, "retire", "has no free thread in its default executor")

        has_run = threading.Event()
        with contextlib.suppress(RuntimeError):  # The executor has been shut down, or cannot start a thread.
            self._loop.run_in_executor(None, has_run.set)
            self._loop.call_later(EXECUTOR_WAIT, check)

    def _read_timeout(self, context: Context) -> None:
        """Reads the requests to stop, because a handler may have blocked the event loop beyond its time limit."""
        if self._has_unread_stop:
            self._has_unread_stop, reason = False, context.stop_reason
            self._variables.copy().run(self._receive)  # A new attempt must not inherit the variables of this one.
            if context.stop_reason != "timeout":  # Any other request has come too late for a handler that has ended.
                context.stop_reason = reason


def run_async(link: Link, program: Program, is_isolated: bool) -> None:
    """Runs the start hooks and the attempts, and ends the process."""
    async def serve() -> Exit:
        await program.hooks.call_start_hooks_async()
        return await AsyncProcess(link, program, is_isolated).serve()

    loop, pid = asyncio.new_event_loop(), os.getpid()
    asyncio.set_event_loop(loop)
    loop.set_default_executor(DefaultExecutor())
    main = loop.create_task(serve())
    while True:
        try:
            leaving = loop.run_until_complete(main)
            break
        except (SystemExit, KeyboardInterrupt) as error:
            # asyncio stops the loop for these two, but it also stores them in their task like any other exception.
            # If the loop continues, only the handler that awaits that task fails.
            if main.done() or os.getpid() != pid:
                raise
            log.warning("an asyncio task or callback raised %r; handler process %d continues", error, pid)
    leaving.complete()
