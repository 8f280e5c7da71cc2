"""Finds the threads, tasks and programs that handlers leave behind. Programs need /proc.

When an attempt ends, the process either keeps its leftovers as background work, or discards them. A kept program
that has left the handlers' process group is detached, and outlives the process and the worker.

A program's owner is recorded when it starts. An async process also gives it a tag in its environment, which identifies
the programs that it leaves in the background. A program with neither a record nor a tag may belong to every attempt
that was running at its start and has started a program. A stop of any of them ends it.
"""
from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import fcntl
import functools
import math
import os
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Iterator
from multiprocessing.process import BaseProcess
from typing import Any

from ..._common.log import log
from ..._handler import shared as _shared
from ..._handler.context import Stopped
from ..programs import KILL_WAIT, Process, children_by_parent, kill, own_children, read_file, tie_group, trees
from .cancellations import tracer
from .context import Context, running_attempt
from .tags import Tags
from .threads import SHARED, owner_of, thread_owner, track_threads

RECORD_WAITS_MAX = 100
POLL_INTERVAL = 0.02
ENV_POSITION = 10  # The index of `env` among the arguments of subprocess.Popen.


def _group_exists(group: int) -> bool:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(group, 0)
        return True
    return False


def _library_helpers() -> set[Any]:
    """Returns the ids of the processes that multiprocessing starts on first use, and keeps for later pools."""
    return {getattr(getattr(sys.modules.get(f"multiprocessing.{name}"), f"_{name}", None), attribute, None)
            for name, attribute in (("resource_tracker", "_pid"), ("forkserver", "_forkserver_pid"))}


def was_asked_to_cancel(task: asyncio.Future[Any]) -> bool | None:
    """Returns True if the task has received a call of cancel(), or None before Python 3.11."""
    return bool(cancelling()) if (cancelling := getattr(task, "cancelling", None)) else None


def _is_anyio_child(task: asyncio.Future[Any]) -> bool:
    """Returns True for a child of an anyio task group, until the group's own done callback has run.

    anyio has no public query for a finished task. In versions 3 and 4, only such a child has a parent in this table.
    """
    states = getattr(sys.modules.get("anyio._backends._asyncio"), "_task_states", {})
    return getattr(states.get(task), "parent_id", None) is not None


def _end_group_child(attempt: Context, task: asyncio.Future[Any]) -> None:
    """Marks the attempt if its group's child has been cancelled with another job, which the group ignores."""
    if tracer.is_lost(task, attempt):
        attempt._has_lost_task = True


def _has_exited(task: asyncio.Future[Any]) -> bool:
    # exception() would suppress asyncio's warning about an exception that was never retrieved.
    return isinstance(getattr(task, "_exception", None), (SystemExit, KeyboardInterrupt))


def _end_anyio_child(attempt: Context, task: asyncio.Future[Any]) -> None:
    if task.cancelled() and _is_anyio_child(task):
        _end_group_child(attempt, task)


async def cancel_tasks(tasks: Iterable[asyncio.Future[Any]], timeout: float) -> None:
    """Cancels the tasks, and gives them `timeout` seconds to end."""
    if cancelled := [task for task in list(tasks) if tracer.cancel(task)]:
        with contextlib.suppress(asyncio.CancelledError):  # A request to stop must not prevent the report.
            await asyncio.wait(cancelled, timeout=timeout)


async def wait_while(condition: Callable[[], object], timeout: float) -> None:
    """Waits until the condition is false or the time has passed. A request to stop does not interrupt it."""
    deadline = time.monotonic() + timeout
    while condition() and time.monotonic() < deadline:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(POLL_INTERVAL)


def _is_idle_in_pool(thread: threading.Thread) -> bool:
    frame = sys._current_frames().get(thread.ident or 0)
    return frame is None or (frame.f_globals.get("__name__"), frame.f_code.co_name) == (
        "concurrent.futures.thread", "_worker")


def _busy_threads(is_owner: Callable[[Context], bool], daemons: bool) -> bool:
    """Returns True if a thread of a selected attempt is at work. Libraries start daemon threads, and keep them."""
    return any((owner := owner_of(thread)) and is_owner(owner) and (daemons or not thread.daemon)
               and not _is_idle_in_pool(thread) for thread in threading.enumerate())


def has_threads(attempt: Context) -> bool:
    """Returns True if a thread still works for the attempt. Daemon threads count only after a request to stop."""
    for delay in (0.001, 0.01, 0):  # A thread needs a moment to exit after it has delivered its result.
        if not _busy_threads(lambda owner: owner is attempt, daemons=bool(attempt.stop_reason)):
            return False
        time.sleep(delay)
    return True


def _belongs_to_pool(process: BaseProcess) -> bool:
    """Returns True for the processes of a multiprocessing pool or a ProcessPoolExecutor."""
    target = getattr(process, "_target", None)
    return getattr(target, "__module__", "") in ("multiprocessing.pool", "concurrent.futures.process")


@functools.lru_cache(maxsize=None)
def _share_process_pools() -> None:
    """Extends shared() to the later calls of a ProcessPoolExecutor, which starts its processes on demand."""
    create = concurrent.futures.ProcessPoolExecutor.__init__

    @functools.wraps(create)
    def create_tracked(pool: concurrent.futures.ProcessPoolExecutor, *args: Any, **kwargs: Any) -> None:
        create(pool, *args, **kwargs)
        if _shared.is_sharing.get():
            setattr(pool, "submit", _shared.shared()(pool.submit))

    setattr(concurrent.futures.ProcessPoolExecutor, "__init__", create_tracked)


def _warn_of_late_program(attempt: Context, program: object) -> None:
    """Names only the executable, because the arguments may contain secrets."""
    first = program[0] if isinstance(program, (list, tuple)) and program else program
    log.warning("a thread or task of the stopped job %s may not run the program %s; if jobs share the thread or task, "
                "start it inside shared()", attempt.job_id, str(first).strip().partition(" ")[0])


def _reject_abandoned(program: object) -> None:
    """Raises Stopped in a thread or task that has outlasted its stopped attempt, and is about to start a program.

    It also records that the attempt may own programs from now on.
    """
    if not (attempt := thread_owner()):
        return
    attempt._has_launched = True
    if attempt._is_abandoned:
        _warn_of_late_program(attempt, program)
        raise Stopped(attempt.stop_reason)


def _note_fork() -> None:
    """Notices the forks that bypass the wrappers, as after `from os import fork`. Their programs have no record."""
    if attempt := thread_owner():
        attempt._has_launched = True


class Leftovers:
    """The owners of a handler process's threads, tasks and programs. Create it after the start hooks.

    Programs can start in any thread, so the methods iterate over copies.
    """

    def __init__(self, oldest_start: Callable[[Context], float]) -> None:
        """`oldest_start` returns the start of the oldest running attempt other than its argument, or infinity."""
        self.kept: set[int] = set()  # The ids of the kept programs, and of their groups if they are detached.
        self.doubtful: set[int] = set()  # Those of them that may belong to an attempt that is still running.
        self.zombies = 0  # This many kept programs have exited. Only their owner may collect their exit status.
        self._oldest_start = oldest_start
        self._pid = os.getpid()
        self._seen = own_children()
        self._baseline = set(self._seen)  # The programs of the start hooks and of shared() belong to no attempt.
        self._owners: dict[int, Context] = {}  # The attempt that started each subprocess.
        self._pooled: set[int] = set()  # The processes of pools, which any attempt's call can start.
        self._shells: dict[int, Context] = {}  # The attempt of each thread that is in os.system(), by the kernel's id.
        self._launches = 0  # The event loop is starting this many programs, which have no record yet.
        self._ties: dict[int, tuple[int, int]] = {}  # These pipes end the groups of subprocesses if this process dies.
        self._tasks: dict[asyncio.Future[Any], Context] = {}
        self._exited: set[Context] = set()  # The tasks of these attempts have stopped the event loop.
        self._shared_tasks: weakref.WeakSet[asyncio.Future[Any]] = weakref.WeakSet()
        self._is_starting_shared = False  # It is true during the eager first step of such a task.
        self._starting = threading.local()  # Its attribute `process` is true while multiprocessing starts one.
        self._tags: Tags | None = None  # A process that runs one attempt at a time needs none.
        track_threads()
        self._track_programs()
        _shared.observers.append(self._sharing)

    def _track_programs(self) -> None:
        start_program, start_process, system = subprocess.Popen.__init__, BaseProcess.start, os.system

        @functools.wraps(start_program)
        def start_tracked_program(program: subprocess.Popen[Any], *args: Any, **kwargs: Any) -> None:
            _reject_abandoned(args[0] if args else kwargs.get("args"))
            if self._tags and len(args) <= ENV_POSITION:
                kwargs["env"] = self._tags.environment(kwargs.get("env"))
            start_program(program, *args, **kwargs)
            self._adopt(program.pid)

        @functools.wraps(start_process)
        def start_tracked_process(process: BaseProcess) -> None:
            is_pooled = _belongs_to_pool(process) and thread_owner() is not SHARED
            if attempt := thread_owner():
                attempt._has_launched = True
            self._starting.process = True
            try:
                start_process(process)
            finally:
                self._starting.process = False
            if process.pid and is_pooled:
                self._pooled.add(process.pid)
            elif process.pid:
                self._adopt(process.pid)

        @functools.wraps(system)
        def tracked_system(command: Any) -> int:
            if attempt := thread_owner():
                self._shells[threading.get_native_id()] = attempt
            try:
                _reject_abandoned(command)
                return system(self._tags.command(command) if self._tags else command)
            finally:
                self._shells.pop(threading.get_native_id(), None)

        setattr(subprocess.Popen, "__init__", start_tracked_program)
        setattr(BaseProcess, "start", start_tracked_process)
        setattr(os, "system", tracked_system)

    def _adopt(self, pid: int) -> None:
        """Assigns a new process to the calling attempt."""
        if not (attempt := thread_owner()) or os.getpid() != self._pid:
            return
        for ids in (self._baseline, self._pooled, self.kept, self.doubtful):  # The id may have been used before.
            ids.discard(pid)
        if attempt is SHARED:
            self._baseline.add(pid)
        else:
            self._owners[pid] = attempt
        self._untie(lambda group: not _group_exists(group))
        if attempt._is_abandoned:
            _warn_of_late_program(attempt, pid)
            table = children_by_parent(pid)
            kill([pid, *(p.pid for p in trees(table, table.get(pid, ())))])
        elif attempt._kept:
            self.kept.add(pid)
        elif pid not in self._ties and _group_exists(pid):
            tie_group(pid, self._ties.setdefault(pid, os.pipe()))

    def _adopt_shells(self) -> None:
        """Records the owners of the programs for which os.system() is waiting, if the kernel lists them."""
        for thread, attempt in list(self._shells.items()):
            with contextlib.suppress(OSError):
                # The list is in the order of creation. That of the main thread also receives the orphans.
                pids = [] if thread == self._pid else read_file(f"/proc/self/task/{thread}/children").split()
                for pid in set(map(int, pids[-1:])) - (self.kept - self.doubtful):
                    if attempt is SHARED:
                        self._baseline.add(pid)
                    else:
                        self._owners.setdefault(pid, attempt)

    def _adopt_orphans(self, children: Iterable[Process]) -> None:
        """Records the owners of the children that have a tag but no record."""
        known = self._known()
        for pid in (child.pid for child in children if not (child.is_zombie or child.is_in(known))):
            if not (attempt := self._tags and self._tags.owner_of(pid)):
                continue
            for ids in (self.kept, self.doubtful):
                ids.discard(pid)
            if attempt is SHARED:
                self._baseline.add(pid)
            elif attempt._kept:
                self.kept.add(pid)
            else:
                self._owners[pid] = attempt

    def _known(self) -> set[int]:
        """Returns the ids of the programs and groups whose owner is certain."""
        return {*self._baseline, *self._owners, *self._pooled, *_library_helpers(), *(self.kept - self.doubtful)}

    @contextlib.contextmanager
    def _sharing(self) -> Iterator[None]:
        """Surrounds a block of shared(), which also declares the programs that start in it without a record."""
        _share_process_pools()
        before = own_children()
        try:
            yield
        finally:
            self._adopt_shells()
            if unrecorded := own_children() - before - self._known():
                self._table()  # This reads their tags.
                unrecorded -= self._known()
            self._baseline |= unrecorded
            if unrecorded and (attempt := running_attempt()) and attempt._has_neighbours:
                log.warning("treating the processes %s as shared, although another job may have started them; start "
                            "a shared daemon in on_process_start", ", ".join(map(str, sorted(unrecorded))))

    def _untie(self, selected: Callable[[int], bool]) -> None:
        for group in filter(selected, list(self._ties)):
            for end in (pipe := self._ties.pop(group, ())):
                fcntl.fcntl(end, fcntl.F_SETFL, 0)
            for end in pipe:
                os.close(end)

    def track_tasks(self, loop: asyncio.AbstractEventLoop) -> None:
        """Records each unfinished asyncio task, and each subprocess of the loop, in the attempt that creates it."""
        factory: Any = loop.get_task_factory() or (lambda _, work, **options: asyncio.Task(work, loop=loop, **options))
        # anyio recognizes an eager factory by its code, and then calls its constructor to avoid the eager start.
        eager = getattr(asyncio, "eager_task_factory", None)
        if is_eager := eager and getattr(factory, "__code__", None) is eager.__code__:
            factory = factory.__closure__[0].cell_contents

        def create_tracked(*args: Any, **options: Any) -> Any:
            was_sharing, self._is_starting_shared = self._is_starting_shared, _shared.is_sharing.get()
            try:
                task = factory(*args, **options)
            finally:
                self._is_starting_shared = was_sharing
            if (attempt := running_attempt()) and not _shared.is_sharing.get():
                attempt._tasks.add(task)
                self._tasks[task] = attempt
                task.add_done_callback(self._end_task)
            elif attempt:
                self._shared_tasks.add(task)
                if self._group_owner(task):
                    task.add_done_callback(functools.partial(_end_anyio_child, attempt))
            return task

        async def start_tracked(start: Callable[..., Any], *args: Any, **options: Any) -> Any:
            _reject_abandoned(args[1:])
            if self._tags:
                options["env"] = self._tags.environment(options.get("env"))
            self._launches += 1
            try:
                transport, protocol = await start(*args, **options)
            finally:
                self._launches -= 1
            self._adopt(transport.get_pid())
            return transport, protocol

        loop.set_task_factory(getattr(asyncio, "create_eager_task_factory")(create_tracked) if is_eager
                              else create_tracked)
        self._track_task_groups()
        self._tags = Tags() if sys.platform == "linux" else None
        if not isinstance(loop, asyncio.BaseEventLoop):  # A loop such as uvloop does not use subprocess.Popen.
            for name in ("subprocess_exec", "subprocess_shell"):
                with contextlib.suppress(AttributeError):  # The programs of a loop without attributes have no record.
                    setattr(loop, name, functools.partial(start_tracked, getattr(loop, name)))

    def _track_task_groups(self) -> None:
        """Observes the children of asyncio.TaskGroup, which Python 3.11 introduced."""
        if not (group := getattr(asyncio, "TaskGroup", None)):
            return
        create = group.create_task

        @functools.wraps(create)
        def create_child(*args: Any, **options: Any) -> Any:
            task = create(*args, **options)
            if attempt := self._group_owner(task):
                if task.done():  # After an eager task, some versions of Python leave the group before any callback.
                    _end_group_child(attempt, task)
                else:
                    task.add_done_callback(functools.partial(_end_group_child, attempt))
            return task

        group.create_task = create_child

    def _group_owner(self, child: asyncio.Task[Any]) -> Context | None:
        """Returns the attempt that needs a new child of a task group. The groups of a shared task serve no attempt."""
        is_shared = self._is_starting_shared or asyncio.current_task(child.get_loop()) in self._shared_tasks
        return None if is_shared else running_attempt()

    def _end_task(self, task: asyncio.Future[Any]) -> None:
        attempt = self._tasks.pop(task)
        attempt._tasks.discard(task)
        if _has_exited(task):  # Unlike asyncio, uvloop runs this callback before it stops.
            self._exited.add(attempt)
        _end_anyio_child(attempt, task)

    def exited_attempts(self) -> set[Context]:
        """Returns the attempts whose tasks have raised an exception that stops the event loop."""
        return self._exited | {owner for task, owner in self._tasks.items() if _has_exited(task)}

    def track_forks(self) -> None:
        """Records the programs of os.fork() and its relatives. A process that runs one attempt needs no record."""
        def fork_tracked(fork: Callable[[], Any]) -> Any:
            if getattr(self._starting, "process", False):  # It may belong to a pool instead of the attempt.
                return fork()
            _reject_abandoned(sys.executable)
            result = fork()
            if pid := result[0] if isinstance(result, tuple) else result:
                self._adopt(pid)
            return result

        def spawn_tracked(spawn: Callable[..., int], path: Any, argv: Any, env: Any, /, **options: Any) -> int:
            _reject_abandoned(path)
            pid = spawn(path, argv, self._tags.environment(env) if self._tags else env, **options)
            self._adopt(pid)
            return pid

        wrappers: dict[str, Callable[..., Any]] = {"fork": fork_tracked, "forkpty": fork_tracked,
                                                   "posix_spawn": spawn_tracked, "posix_spawnp": spawn_tracked}
        for name, wrapper in wrappers.items():
            if original := getattr(os, name, None):
                setattr(os, name, functools.wraps(original)(functools.partial(wrapper, original)))
        os.register_at_fork(before=_note_fork)

    async def await_records(self) -> None:
        """Lets the event loop finish starting the programs of other attempts, so that their owners are known."""
        for _ in range(RECORD_WAITS_MAX):
            if not self._launches:
                return
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0.001)

    def _table(self) -> dict[int, list[Process]]:
        table = children_by_parent(self._pid) if own_children() else {}
        self._adopt_shells()
        self._adopt_orphans(table.get(self._pid, ()))
        return table

    def _programs(self, table: dict[int, list[Process]]) -> list[Process]:
        """Returns the children that handlers have started, except the shared ones."""
        helpers = _library_helpers()
        return [child for child in table.get(self._pid, ())
                if not child.is_in(self._baseline) and (child.pid not in helpers or child.pid in table)]

    def _unrecorded(self, table: dict[int, list[Process]], since: float) -> list[Process]:
        """Returns the trees of the children that have started since that time, and whose owner is not known."""
        known = self._known()
        return trees(table, [child for child in self._programs(table)
                             if child.may_follow(since) and not child.is_in(known)])

    def _owned(self, table: dict[int, list[Process]], is_owner: Callable[[Context], bool]) -> list[Process]:
        """Returns the trees of the recorded programs. Their parent can be a fork server."""
        own = {pid for pid, owner in list(self._owners.items()) if is_owner(owner)}
        return trees(table, [program for program in trees(table, self._programs(table)) if program.is_in(own)])

    def _ids(self, programs: Iterable[Process]) -> set[int]:
        return {number for program in programs for number in (program.pid, program.group)} - {self._pid}

    def keep(self, attempt: Context) -> bool:
        """Makes an attempt's leftovers background work. Returns True if `kept` has been updated."""
        attempt._kept = True
        if not (self._owners or self.doubtful) and own_children() == self._seen:
            return False
        self._untie(lambda group: group not in self._baseline and self._owners.get(group, attempt)._kept)
        self._seen = own_children()
        pooled, table = set(self._pooled), self._table()
        self._pooled -= pooled - {program.pid for children in table.values() for program in children}
        others = {pid for pid, owner in list(self._owners.items()) if not owner._kept}
        kept = trees(table, self._programs(table), lambda program: program.is_in(others))
        self.doubtful = self._ids(self._unrecorded(table, self._oldest_start(attempt)))
        self.kept = self._ids(kept)
        self.zombies = sum(program.is_zombie for program in kept)
        self._forget(lambda owner: owner._kept)
        return True

    def _forget(self, is_owner: Callable[[Context], bool]) -> None:
        for pid, owner in list(self._owners.items()):
            if is_owner(owner):
                self._owners.pop(pid, None)

    def has_programs(self, attempt: Context) -> bool:
        """Returns True if a recorded program of a finished attempt is running."""
        if not (is_running := any(not p.is_zombie for p in self._owned(self._table(), lambda owner: owner is attempt))):
            self._forget(lambda owner: owner is attempt)
        return is_running

    def interrupt(self, attempt: Context, table: dict[int, list[Process]] | None = None) -> set[int]:
        """Kills the running programs that may belong to a stopped attempt, and returns their ids."""
        table = self._table() if table is None else table
        since = attempt._assignment.get("started", math.inf) if attempt._has_launched else math.inf
        unrecorded = self._unrecorded(table, since) if attempt.is_async else self._unkept(table)
        owned = self._owned(table, lambda owner: owner is attempt)
        for program in owned:  # A killed program can become an orphan, and loses its environment before it has exited.
            self._owners.setdefault(program.pid, attempt)
        running = {p.pid for p in (*owned, *unrecorded) if not p.is_zombie}
        kill(running)
        if attempt._has_neighbours and (uncertain := sorted(running & {p.pid for p in unrecorded})):
            self._owners.update(dict.fromkeys(uncertain, attempt))  # One that exits slowly gets no second warning.
            log.warning("killed the background processes %s, which the stopped job %s or another job has started; "
                        "their environment does not show their owner", ", ".join(map(str, uncertain)), attempt.job_id)
        return running

    def end_stopped(self, attempt: Context, spares_pools: bool) -> bool:
        """Kills every program that may belong to a stopped attempt, and waits for its exit. Returns True if any ran.

        The exception is a pool, which it keeps with a warning if an earlier job or `spares_pools` has a claim to it.
        """
        attempt._is_abandoned = True
        deadline = time.monotonic() + KILL_WAIT
        killed: set[int] = set()
        while True:
            is_in_shell = attempt in list(self._shells.values())  # Its program may be about to start.
            table = self._table()
            running = self.interrupt(attempt, table)
            killed |= running
            if not (running or is_in_shell) or time.monotonic() > deadline:
                break
            time.sleep(0.002)
        pools = sorted(p.pid for p in trees(table, self._programs(table))
                       if p.pid in self._pooled and not p.is_zombie and (spares_pools or p.pid in self.kept))
        if pools:
            log.warning("kept the pool processes %s, which may still work for the stopped job %s; if jobs share the "
                        "pool, create it inside shared(), and otherwise terminate it in a finally block",
                        ", ".join(map(str, pools)), attempt.job_id)
        return bool(killed)

    def _unkept(self, table: dict[int, list[Process]]) -> list[Process]:
        return trees(table, self._owned(table, lambda owner: not owner._kept) + self._programs(table),
                     lambda program: program.is_zombie or program.is_in(self.kept))

    def discard(self) -> bool:
        """Kills all programs that are neither kept nor shared. Returns True if any ran. No attempt may be running."""
        programs = self._unkept(self._table())
        kill(program.pid for program in programs)
        self._owners.clear()
        return bool(programs)

    def has_background_work(self) -> bool:
        """Returns True if the exit of this process would end a kept thread, task or program."""
        return (any(owner._kept for owner in self._tasks.values())
                or _busy_threads(lambda owner: owner._kept, daemons=False)
                or any(p.pid in self.kept and p.group == self._pid and not p.is_zombie
                       for p in self._programs(self._table() if self.kept else {})))
