"""Starts handler processes.

If the main process is safe to fork, a handler process is a copy of it. Otherwise the process runs the whole program
again, and so opens its own connections and starts its own threads. Its call of App.run() then ends in take_over().
Either way, it is a child of the main process with the same Link.
"""
from __future__ import annotations

import contextlib
import dataclasses
import marshal
import mmap
import os
import selectors
import socket
import stat
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, NoReturn

from .._common import repeated_start
from .._common.errors import ChronosError
from .._common.log import log
from .._common.log_thread import LogThread
from . import fork_safety, reload
from .async_process import run_async
from .channel import STATUS_BYTES, STOP, Link, frame
from .leaving import Exit, disown_finalizers, flush_files
from .process import Crash, Kind, Program, report_crashes
from .programs import TAG_VARIABLE, tie_group
from .sync_process import run_sync
from .system import close_terminal_input, detach, has_controlling_terminal, leave, reset_event_loop

LOG_WAIT = 0.05  # A fork blocks the event loop for at most this many seconds while a record is being written.
LOG_BLOCKED = 2.0  # After this many seconds, the worker stops waiting for its log, and does without a fork.
START_BYTES_MAX = 64  # The message "start" is shorter, and the parent sends no other one before "ready".
REMEDY = "open connections, start threads and register atexit functions only in on_process_start"
# If one of these packages has called the worker, a repeated start would run far more than the application's import.
_HOSTS = ("multiprocessing", "_pytest", "unittest", "IPython", "code")


class OwnDescriptors(selectors.DefaultSelector):
    """The selector of the parent's event loop. It remembers the worker's own sockets, which a forked child must close.

    A child keeps all other descriptors, because they belong to the application.
    """

    def __init__(self) -> None:
        super().__init__()
        self.inodes: dict[int, int] = {}

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        key = super().register(fileobj, events, data)
        self.remember(key.fd)
        return key

    def remember(self, *fds: int) -> None:
        self.inodes.update({fd: os.fstat(fd).st_ino for fd in fds})

    def close_in_child(self) -> None:
        # The parent's objects still refer to these descriptors, so their numbers must not be reused.
        null = os.open(os.devnull, os.O_RDWR)
        for fd, inode in self.inodes.items():
            with contextlib.suppress(OSError):
                if os.fstat(fd).st_ino == inode:
                    os.dup2(null, fd, inheritable=False)
        os.close(null)


class Role(NamedTuple):
    """The work of a handler process. With `crashes`, it only calls their hooks."""

    kind: Kind
    tasks: Sequence[str]
    crashes: Sequence[Crash] = ()
    is_spare: bool = False  # The process waits for the parent before its start hooks.


class Ends(NamedTuple):
    """The descriptors that a new process receives. They become its Link, apart from its end of the tie."""

    channel: int
    tickets: int
    alerts: int
    replies: int
    stop: int
    status: int
    tie: int


def unnamed_file(content: bytes) -> int:
    """Returns the descriptor of a new file without a name, which processes can map as shared memory."""
    if hasattr(os, "memfd_create"):  # It needs no writable directory.
        descriptor = os.memfd_create("chronos")
    else:
        descriptor, path = tempfile.mkstemp()
        os.unlink(path)
    try:
        with open(descriptor, "wb", closefd=False) as file:
            file.write(content)
            file.seek(0)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


@contextlib.contextmanager
def _never_returning() -> Iterator[None]:
    try:
        yield
    except BaseException:
        traceback.print_exc()
    finally:
        leave(1)


def _serve(role: Role, program: Program, ends: Ends) -> None:
    """Runs a handler process after detach(), and ends it."""
    channel, tickets, alerts, replies = (socket.socket(fileno=end) for end in ends[:4])
    for end in (channel, tickets, alerts, replies):
        end.settimeout(None)  # The application may have set a default timeout.
    link = Link(channel, tickets, alerts, replies, mmap.mmap(ends.stop, STOP.size),
                mmap.mmap(ends.status, STATUS_BYTES))
    program = dataclasses.replace(program, tasks={name: program.tasks[name] for name in role.tasks})
    if not program.debug:
        close_terminal_input()
    if role.is_spare:
        channel.sendall(frame(0, "loaded", None))
        if not channel.recv(START_BYTES_MAX):
            Exit(ends_programs=False).complete()
    if role.crashes:
        report_crashes(role.crashes, program)
    elif role.kind is Kind.SYNC:
        run_sync(link, program)
    else:
        run_async(link, program, is_isolated=role.kind is Kind.ISOLATED)


def take_over(handoff: dict[str, Any], program: Program) -> NoReturn:
    """Turns a program that has repeated its start into a handler process."""
    role = Role(Kind(handoff["kind"]), handoff["tasks"], handoff["crashes"], handoff.get("is_spare", False))
    ends = Ends(*handoff["descriptors"])
    with _never_returning():
        detach(handoff["parent"], (ends.tie,))
        for name in role.tasks:
            if name not in program.tasks or program.kind_of(program.tasks[name]) is not role.kind:
                raise ChronosError(f"task {name} is missing or has changed since the worker started; restart the "
                                   "worker, and let the program define the same tasks at each start")
        _serve(role, program, ends)
    raise AssertionError("a handler process has returned")


def _host() -> str:
    """Returns the program within which the worker runs, if it is not one that can be started again."""
    for caller, _ in traceback.walk_stack(sys._getframe()):
        if (package := str(caller.f_globals.get("__name__")).partition(".")[0]) in _HOSTS:
            return package.lstrip("_")
    return "an interactive or embedded interpreter" if not sys.executable or sys.argv[:1] in ([], [""], ["-"]) else ""


class Launcher:
    """Starts the handler processes of one worker."""

    def __init__(self, program: Program, obstacle: str, descriptors: OwnDescriptors, log_thread: LogThread) -> None:
        """Raises ChronosError if `obstacle` prevents forks, and the program cannot be started again."""
        self.descriptors = descriptors
        self.obstacle = ""  # If the latest process has repeated the program's start, this is the reason.
        self._program = program
        self._first_obstacle = obstacle
        self._log_thread = log_thread
        self._host = _host()
        if obstacle and self._host:
            raise ChronosError(self._dilemma(obstacle))
        with contextlib.suppress(AttributeError, OSError, ValueError):  # The stream is absent or closed.
            sys.stdout.flush()
        flush_files(is_final=False)  # Each forked process would write the buffers again.

    def _dilemma(self, obstacle: str) -> str:
        return (f"the worker cannot fork, because the program {obstacle}, and it cannot start the program again "
                f"within {self._host}; run it as a separate program, as in `chronos-tasks tasks:app`, or {REMEDY}")

    def is_ready(self) -> bool:
        """Returns False while a start must wait for the log. A copy would inherit the locks of the writing thread."""
        return bool(self._first_obstacle) or not 0 < self._log_thread.busy_for(LOG_WAIT) < LOG_BLOCKED

    def start(self, role: Role, ends: Ends, own_tie: int, tag: str) -> int:
        """Starts a process, and returns its id. Raises OSError. `own_tie` is the parent's end of the tie."""
        obstacle = self._first_obstacle or ("has a blocked log" if self._log_thread.busy_for() else (
            fork_safety.obstacle_later(set(self.descriptors.inodes.values()))))
        if obstacle and self._host:
            raise OSError(self._dilemma(obstacle))
        if obstacle and not self.obstacle:
            log.info("each handler process repeats the start of the program, because the program %s; for a faster "
                     "start, %s", obstacle, REMEDY)
        self.obstacle = obstacle
        tag = os.environ.get(TAG_VARIABLE, "") + tag
        return self._spawn(role, ends, own_tie, tag) if obstacle else self._fork(role, ends, own_tie, tag)

    def _fork(self, role: Role, ends: Ends, own_tie: int, tag: str) -> int:
        parent = os.getpid()
        if (pid := fork_safety.fork()) == 0:
            with _never_returning():
                detach(parent, (ends.tie, own_tie))
                reset_event_loop()
                self.descriptors.close_in_child()
                disown_finalizers()
                os.environ[TAG_VARIABLE] = tag
                _serve(role, self._program, ends)
        return pid

    def _spawn(self, role: Role, ends: Ends, own_tie: int, tag: str) -> int:
        outputs = fork_safety.output_files()
        handoff = unnamed_file(marshal.dumps({
            "parent": os.getpid(), "kind": role.kind.value, "tasks": list(role.tasks), "crashes": list(role.crashes),
            "descriptors": tuple(ends), "ids": repeated_start.ids, "ports": fork_safety.listening_ports(),
            "outputs": outputs, "is_spare": role.is_spare}))
        try:
            # The program may need a file that it has inherited, as after `3<secret` in a shell.
            inherited = [number for number, status in fork_safety.open_descriptors()
                         if os.get_inheritable(number) and not stat.S_ISSOCK(status.st_mode)]
            group: dict[str, Any] = {"start_new_session": True}  # See detach().
            if sys.version_info >= (3, 11) and not has_controlling_terminal():
                group = {"process_group": 0}
            command, directory = reload.command()
            process = subprocess.Popen(
                command, cwd=directory, pass_fds=[handoff, *ends, *inherited, *outputs], **group,
                stdin=None if self._program.debug else subprocess.DEVNULL,  # The input is for the main process.
                env={**repeated_start.environment, TAG_VARIABLE: tag,
                     repeated_start.VARIABLE: f"{os.getpid()}:{handoff}"})
        finally:
            os.close(handoff)
        process.returncode = 0  # Otherwise the subprocess module would take the exit code from Child.reap().
        with contextlib.suppress(ProcessLookupError):
            tie_group(process.pid, (ends.tie, own_tie))
        return process.pid
