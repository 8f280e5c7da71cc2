"""Finds the threads, tasks and programs that handlers leave behind, and kills process trees. Programs need /proc.

When an attempt ends, the process either keeps its leftovers as background work, or discards them. A kept program
that has left the handlers' process group is detached, and outlives the process and the worker.
"""
from __future__ import annotations

import asyncio
import contextlib
import fcntl
import functools
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Container, Iterable
from multiprocessing.process import BaseProcess
from typing import Any, NamedTuple

from ._handler import Context, current
from ._logs import owner_of, thread_owner, track_threads


class Process(NamedTuple):
    pid: int
    group: int
    is_zombie: bool

    def is_in(self, ids: Container[int]) -> bool:
        return self.pid in ids or self.group in ids


def _children_by_parent() -> dict[int, list[Process]]:
    table: dict[int, list[Process]] = {}
    for name in filter(str.isdigit, os.listdir("/proc") if sys.platform == "linux" else ()):
        with contextlib.suppress(OSError, ValueError), open(f"/proc/{name}/stat", "rb") as file:
            state, parent, group = file.read().rpartition(b")")[2].split()[:3]
            table.setdefault(int(parent), []).append(Process(int(name), int(group), state == b"Z"))
    return table


def own_children() -> set[int]:
    """Returns the ids of this process's children, including zombies. It costs one system call if there are none."""
    if sys.platform != "linux":
        return set()
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return set()
    with contextlib.suppress(OSError):  # A thread may exit meanwhile, and not every kernel has these files.
        children: set[int] = set()
        for thread in os.listdir("/proc/self/task"):
            with open(f"/proc/self/task/{thread}/children", "rb") as file:
                children.update(map(int, file.read().split()))
        return children
    return {child.pid for child in _children_by_parent().get(os.getpid(), ())}


def _kill(pids: Iterable[int]) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, signal.SIGKILL)


def _trees(table: dict[int, list[Process]], roots: Iterable[Process],
           omit: Callable[[Process], bool] = lambda _: False) -> list[Process]:
    """Returns the processes and their descendants, except the trees of the processes that `omit` selects."""
    found = [root for root in roots if not omit(root)]
    for process in found:
        found.extend(child for child in table.get(process.pid, ()) if not omit(child))
    return found


def kill_descendants(leader: int, kept: Container[int]) -> None:
    """Kills the descendants of a handler process, also in other sessions. It spares the detached ones in `kept`."""
    table = _children_by_parent()
    _kill(p.pid for p in _trees(table, table.get(leader, ()), lambda p: p.group != leader and p.is_in(kept)))


def tie_group(group: int, pipe: tuple[int, int]) -> None:
    """Makes Linux kill the process group when either end of the pipe is closed."""
    if sys.platform == "linux":
        for end in pipe:
            fcntl.fcntl(end, fcntl.F_SETOWN, -group)
            fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)


def _group_exists(group: int) -> bool:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(group, 0)
        return True
    return False


def _library_helpers() -> set[int | None]:
    """Returns the ids of the processes that multiprocessing starts on first use, and keeps for later pools."""
    return {getattr(getattr(sys.modules.get(f"multiprocessing.{name}"), f"_{name}", None), attribute, None)
            for name, attribute in (("resource_tracker", "_pid"), ("forkserver", "_forkserver_pid"))}


async def cancel_tasks(attempt: Context, announce: Callable[[], None]) -> bool:
    """Cancels an attempt's unfinished tasks, and gives them half of kill_grace to end. Returns True if it had any.

    `announce` is called before any other code can notice the cancellation.
    """
    tasks = [task for task in list(attempt._tasks) if task.cancel()]
    if tasks:
        announce()
        with contextlib.suppress(asyncio.CancelledError):  # A request to stop must not prevent the report.
            await asyncio.wait(tasks, timeout=attempt._assignment.get("kill_grace_ms", 0) / 2000)
    return bool(tasks)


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


class Leftovers:
    """The owners of a handler process's threads, tasks and programs. Create it after the start hooks.

    Programs can start in any thread, so the methods iterate over copies.
    """

    def __init__(self) -> None:
        self.kept: set[int] = set()  # The ids of the kept programs, and of their groups if they are detached.
        self.zombies = 0  # This many kept programs have exited. Only their owner may collect their exit status.
        self._pid = os.getpid()
        self._baseline = self._seen = own_children()  # The programs of the start hooks belong to no attempt.
        self._owners: dict[int, Context] = {}  # The attempt that started each subprocess.
        self._ties: dict[int, tuple[int, int]] = {}  # These pipes end the groups of subprocesses if this process dies.
        self._tasks: dict[asyncio.Future[Any], Context] = {}
        track_threads()
        self._track_programs()

    def _track_programs(self) -> None:
        start_program, start_process = subprocess.Popen.__init__, BaseProcess.start

        @functools.wraps(start_program)
        def start_tracked_program(program: subprocess.Popen[Any], *args: Any, **kwargs: Any) -> None:
            start_program(program, *args, **kwargs)
            self._adopt(program.pid)

        @functools.wraps(start_process)
        def start_tracked_process(process: BaseProcess) -> None:
            is_shared = _belongs_to_pool(process)  # A pool can start its processes during any attempt's call.
            start_process(process)
            if process.pid and not is_shared:
                self._adopt(process.pid)

        setattr(subprocess.Popen, "__init__", start_tracked_program)
        setattr(BaseProcess, "start", start_tracked_process)

    def _adopt(self, pid: int) -> None:
        """Assigns a new process to the calling attempt."""
        if (attempt := thread_owner()) and os.getpid() == self._pid:
            self._owners[pid] = attempt
            self._untie(lambda group: not _group_exists(group))
            if attempt._kept:
                self.kept.add(pid)
            elif _group_exists(pid):
                tie_group(pid, self._ties.setdefault(pid, os.pipe()))

    def _untie(self, selected: Callable[[int], bool]) -> None:
        for group in filter(selected, list(self._ties)):
            for end in (pipe := self._ties.pop(group, ())):
                fcntl.fcntl(end, fcntl.F_SETFL, 0)
            for end in pipe:
                os.close(end)

    def track_tasks(self, loop: asyncio.AbstractEventLoop) -> None:
        """Records each unfinished asyncio task in the attempt that creates it."""
        factory: Any = loop.get_task_factory() or (lambda _, work, **options: asyncio.Task(work, loop=loop, **options))

        def create_tracked(*args: Any, **options: Any) -> Any:
            task = factory(*args, **options)
            if attempt := current.get(None):
                attempt._tasks.add(task)
                self._tasks[task] = attempt
                task.add_done_callback(lambda done: self._tasks.pop(done)._tasks.discard(done))
            return task

        loop.set_task_factory(create_tracked)

    def _programs(self, table: dict[int, list[Process]]) -> list[Process]:
        """Returns the children that handlers have started."""
        helpers = _library_helpers()
        return [child for child in table.get(self._pid, ())
                if child.pid not in self._baseline and (child.pid not in helpers or child.pid in table)]

    def keep(self, attempt: Context) -> bool:
        """Makes an attempt's leftovers background work. Returns True if `kept` has been updated."""
        attempt._kept = True
        if not self._owners and own_children() == self._seen:
            return False
        self._untie(lambda group: self._owners.get(group, attempt)._kept)
        others = {pid for pid, owner in list(self._owners.items()) if not owner._kept}
        self._seen = own_children()
        table = _children_by_parent() if self._seen else {}
        kept = _trees(table, self._programs(table), lambda program: program.is_in(others))
        self.kept = {number for program in kept for number in (program.pid, program.group)} - {self._pid}
        self.zombies = sum(program.is_zombie for program in kept)
        for pid, owner in list(self._owners.items()):
            if owner._kept:
                self._owners.pop(pid, None)
        return True

    def discard(self, attempt: Context | None = None, kill: bool = True) -> bool:
        """Kills the subprocesses of an attempt, or else all programs that are not kept. Returns True if any ran."""
        table = _children_by_parent() if own_children() else {}
        own = {pid for pid, owner in list(self._owners.items()) if owner is attempt or not (attempt or owner._kept)}
        children = self._programs(table)
        owned = [p for p in _trees(table, children) if p.is_in(own)]  # The parent can be a fork server that is kept.
        programs = _trees(table, owned if attempt else owned + children,
                          lambda program: program.is_zombie or program.is_in(self.kept))
        if kill:
            _kill(program.pid for program in programs)
        for pid in list(self._owners) if not attempt else () if programs else own:
            self._owners.pop(pid, None)
        return bool(programs)

    def has_background_work(self) -> bool:
        """Returns True if the exit of this process would end a kept thread, task or program."""
        return (any(owner._kept for owner in self._tasks.values())
                or _busy_threads(lambda owner: owner._kept, daemons=False)
                or any(p.pid in self.kept and p.group == self._pid and not p.is_zombie
                       for p in self._programs(_children_by_parent() if self.kept else {})))
