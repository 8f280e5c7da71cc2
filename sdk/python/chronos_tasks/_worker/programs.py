"""Finds and kills the programs that a handler process has started.

A program is detached if it has left the process group of the handler process. Such programs can be found only in the
/proc of Linux. Elsewhere, these functions find nothing, and the worker can kill only the process group.
"""
from __future__ import annotations

import contextlib
import fcntl
import itertools
import logging
import os
import resource
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterable
from types import FrameType
from typing import NamedTuple

KILL_WAIT = 1.0  # The worker waits this many seconds for killed programs to exit.
# Programs inherit this variable. It consists of tags that each end with a slash, because workers can be nested.
TAG_VARIABLE = "CHRONOS_OWNER_TAG"
PROGRAM_MODULES = ("subprocess", "asyncio.subprocess", "asyncio.base_subprocess")


class Process(NamedTuple):
    pid: int
    group: int
    is_zombie: bool
    start_ticks: int  # Its start, in clock ticks since the boot.


def _read_file(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:
        return file.read()


def _children_of(pid: int | str) -> list[str]:
    """Returns the ids of a process's children. Raises OSError if a thread exits, or the kernel does not list them."""
    return [child for thread in os.listdir(f"/proc/{pid}/task")
            for child in _read_file(f"/proc/{pid}/task/{thread}/children").decode().split()]


def _all_processes() -> list[str]:
    """Returns the ids of all processes, or none if the system has no /proc."""
    try:
        return list(filter(str.isdigit, os.listdir("/proc")))
    except OSError:
        return []


def _candidates(root: int) -> Iterable[str]:
    """Returns the ids of the descendants of `root`, or of all processes if they cannot be listed reliably."""
    with contextlib.suppress(OSError):
        found = _children_of(root)
        direct = set(found)
        for pid in found:
            found.extend(_children_of(pid))
        if direct == set(_children_of(root)):  # Otherwise an orphan may have moved during the search.
            return found
    return _all_processes()


def _children_by_parent(root: int) -> dict[int, list[Process]]:
    """Returns a table that includes all descendants of `root`."""
    table: dict[int, list[Process]] = {}
    for name in _candidates(root) if sys.platform == "linux" else ():
        with contextlib.suppress(OSError, ValueError, IndexError):
            fields = _read_file(f"/proc/{name}/stat").rpartition(b")")[2].split()
            process = Process(int(name), int(fields[2]), fields[0] == b"Z", int(fields[19]))
            table.setdefault(int(fields[1]), []).append(process)
    return table


def own_children() -> set[int]:
    """Returns the ids of this process's children, including zombies. It costs one system call if there are none."""
    if sys.platform != "linux":
        return set()
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return set()
    with contextlib.suppress(OSError):
        return set(map(int, _children_of("self")))
    return {child.pid for child in _children_by_parent(os.getpid()).get(os.getpid(), ())}


def kill(pids: Iterable[int]) -> None:
    """Suspends all the processes first. Otherwise a shell could run its next command when its child is killed."""
    for number, pid in itertools.product((signal.SIGSTOP, signal.SIGKILL), pids):
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _descendants(leader: int) -> list[Process]:
    table = _children_by_parent(leader)
    found = list(table.get(leader, ()))
    for process in found:
        found.extend(table.get(process.pid, ()))
    return found


def kill_descendants(leader: int) -> bool:
    """Kills the descendants of a handler process. Returns True if any ran."""
    found = _descendants(leader)
    kill(process.pid for process in found)
    return not all(process.is_zombie for process in found)


def zombie_count() -> int:
    """Returns the number of this process's children that have exited, and for which nothing has waited."""
    return sum(child.is_zombie for child in _children_by_parent(os.getpid()).get(os.getpid(), ()))


def children_since(start: float) -> list[Process]:
    """Returns the children of this process, including zombies, that have started since this lease_time()."""
    children = _children_by_parent(os.getpid()).get(os.getpid(), []) if own_children() else []
    return [child for child in children if child.start_ticks >= int(start * os.sysconf("SC_CLK_TCK"))]


def exit_mark() -> int:
    """Returns a number that increases whenever this process has waited for a program."""
    return resource.getrusage(resource.RUSAGE_CHILDREN).ru_minflt


def waits_for_program(frame: FrameType | None, mark: int) -> bool:
    """Returns True if a thread with this top frame is running a program, or if that program has only just exited.

    os.system() has no frame, and delays signal handlers until it returns. `mark` is an exit_mark() before its call.
    """
    if frame is None:
        return False
    if "system" in frame.f_code.co_names and (mark < exit_mark() or bool(own_children())):
        return True
    return any(caller.f_globals.get("__name__") in PROGRAM_MODULES for caller, _ in traceback.walk_stack(frame))


def children_of_main_thread() -> set[int]:
    """Returns the ids of the programs that the main thread has started or adopted, or else those of all threads."""
    try:
        return set(map(int, _read_file(f"/proc/self/task/{os.getpid()}/children").split()))
    except OSError:
        return own_children()


def log_detached(leader: int, pids: Iterable[int] | None = None) -> None:
    """Logs the detached programs that are about to be killed, by default those among the descendants of `leader`."""
    if pids is None:
        pids = [process.pid for process in _descendants(leader) if not process.is_zombie]
    detached = []
    for pid in pids:
        with contextlib.suppress(OSError):
            if os.getpgid(pid) != leader:
                detached.append(str(pid))
    if detached:
        logging.getLogger("chronos_tasks").warning(
            "killing the detached programs %s with handler process %d; submit work that must outlast its job as a job "
            "of its own", ", ".join(detached), leader)


def find_tagged(tag: str) -> list[int]:
    """Returns the ids of the processes whose environment contains the tag."""
    found = []
    for name in _all_processes():
        with contextlib.suppress(OSError):
            if tag.encode() in _read_file(f"/proc/{name}/environ"):
                found.append(int(name))
    return found


def kill_tagged(tag: str) -> bool:
    """Kills the processes whose environment contains the tag. Returns True if there were any."""
    kill(found := find_tagged(tag))
    return bool(found)


def repeat_kill(kill_some: Callable[[], bool]) -> None:
    """Calls the function until it finds no process, because a program can start another one during a search."""
    deadline = time.monotonic() + KILL_WAIT
    while kill_some() and time.monotonic() < deadline:
        time.sleep(0.002)


def tie_group(group: int, pipe: tuple[int, ...]) -> None:
    """Makes Linux kill the process group when either end of the pipe is closed."""
    if sys.platform == "linux":
        for end in pipe:
            fcntl.fcntl(end, fcntl.F_SETOWN, -group)
            fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)
