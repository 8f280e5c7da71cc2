"""The tags by which an async process on Linux knows the owner of a program whose parent has exited.

Each program that an attempt starts gets a tag in its environment, which its own programs inherit. As in the TypeScript
SDK, a tag ends with a slash and extends that of the worker, which may itself be the program of a job.
"""
from __future__ import annotations

import contextlib
import ctypes
import itertools
import os
import pathlib
import re
import shlex
import time
import weakref
from collections.abc import Mapping
from typing import Any

from ..programs import TAG_VARIABLE as VARIABLE
from .context import Context
from .threads import thread_owner

EXEC_WAIT = 0.1  # The environment of a process is unreadable during an exec, which may take this many seconds.


def _own_environment() -> dict[bytes, bytes]:
    """Returns the variables that a program inherits. os.environ lacks those that os.putenv() or C code has set."""
    entries: Any = ctypes.POINTER(ctypes.c_char_p).in_dll(ctypes.CDLL(None), "environ")
    pairs = (entry.partition(b"=") for entry in itertools.takewhile(lambda entry: entry is not None, entries or ()))
    return {name: value for name, _, value in pairs if name}


def _environment_of(pid: int, wait: float) -> bytes:
    """Returns the environment of a process, or b"" if it has none or it cannot be read."""
    directory, deadline = pathlib.Path(f"/proc/{pid}"), time.monotonic() + wait
    with contextlib.suppress(OSError):
        while True:
            is_active = (directory / "stat").read_bytes().rpartition(b")")[2][1:2] in (b"R", b"D")
            if (environment := (directory / "environ").read_bytes()) or not is_active or time.monotonic() > deadline:
                return environment
            time.sleep(0.002)
    return b""


class Tags:
    """The tags of one handler process. Its methods may be called from any thread."""

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._prefix = os.urandom(8).hex()
        self._numbers = itertools.count()
        self._attempts: weakref.WeakValueDictionary[int, Context] = weakref.WeakValueDictionary()
        self._empty: set[int] = set()  # These processes had no environment, so they are not awaited again.
        # This stands for each attempt to which nothing refers any more. Its remaining programs are background work.
        self._finished = Context({}, lambda *_: None, True)
        self._finished._kept = True

    def _tag(self) -> str:
        """Returns the tag of the calling attempt, or "". A forked process has none, because it may serve any job."""
        if not (attempt := thread_owner()) or os.getpid() != self._pid:
            return ""
        if attempt._tag is None:
            attempt._tag = number = next(self._numbers)
            self._attempts[number] = attempt
        return f"{os.environ.get(VARIABLE, '')}{self._prefix}-{attempt._tag}/"

    def environment(self, given: Mapping[Any, Any] | None) -> Mapping[Any, Any] | None:
        """Returns the argument `env` for a program of the calling attempt."""
        if not (tag := self._tag()):
            return given
        variables = _own_environment() if given is None else given
        return {**{name: value for name, value in variables.items() if os.fsdecode(name) != VARIABLE}, VARIABLE: tag}

    def command(self, given: Any) -> Any:
        """Returns the argument of os.system(). It needs a new shell, because /proc does not show exported variables."""
        if not (tag := self._tag()):
            return given
        return f"{VARIABLE}={shlex.quote(tag)} exec /bin/sh -c {shlex.quote(os.fsdecode(given))} sh"

    def owner_of(self, pid: int) -> Context | None:
        """Returns the attempt whose tag the process has, if any."""
        if not (environment := _environment_of(pid, 0 if pid in self._empty else EXEC_WAIT)):
            self._empty.add(pid)
        found = re.search(rf"{self._prefix}-(\d+)/".encode(), environment)
        return self._attempts.get(int(found[1]), self._finished) if found else None
