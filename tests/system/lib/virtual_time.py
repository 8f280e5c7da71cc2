"""Time that passes only when the test advances it, for real processes (see virtual_time.c).

The test advances the time only while all other processes sleep. Their work therefore takes no time, the load of the
machine does not affect the result, and a minute costs only the work that is done in it.

The test must be the first process of a PID namespace, and must have its own /etc.
"""
import ctypes
import mmap
import os
import pathlib
import subprocess
import time

from tests.system.lib import checks, processes

SOURCE = pathlib.Path(__file__).with_name("virtual_time.c")
THREADS_SOURCE = SOURCE.with_name("virtual_time_threads.c")
PRELOAD = pathlib.Path("/etc/ld.so.preload")  # Unlike LD_PRELOAD, it also reaches processes with an empty environment.
THREAD_IDS, CHANGES_MAX = 1 << 22, 1 << 16
MS = 1_000_000
NOW, WALL_GAP, CHANGE_COUNT, CHANGES = range(4)  # The fields of struct shared.
DEADLINES = CHANGES + 2 * CHANGES_MAX
BUSY_S = 30
NEVER = 2**63 - 1


def other_processes():
    return [int(name) for name in os.listdir("/proc") if name.isdigit() and name != "1"]


def compile_library(source: pathlib.Path, directory: str, *options: str) -> str:
    library = f"{directory}/{source.stem}.so"
    subprocess.run(["gcc", "-O1", "-shared", "-fPIC", *options, "-o", library, source], check=True)
    os.chmod(library, 0o755)
    return library


class VirtualTime:
    """Governs every dynamically linked program that starts from now on. All times are in milliseconds."""

    def __init__(self, directory):
        assert os.getpid() == 1 and " /etc " in pathlib.Path("/proc/self/mountinfo").read_text("latin-1")
        path = f"{directory}/virtual_time"
        library = compile_library(SOURCE, directory, f'-DCLOCK_FILE="{path}"')
        with open(path, "w+b") as f:
            f.truncate(8 * (DEADLINES + THREAD_IDS))
            self._shared = memoryview(mmap.mmap(f.fileno(), 0)).cast("q")
        os.chmod(path, 0o666)
        self._shared[NOW] = 1000 * MS
        self._threads, self._stamp = ctypes.CDLL(compile_library(THREADS_SOURCE, directory)), library
        self._deadlines = (ctypes.c_int64 * THREAD_IDS).from_buffer(self._shared[DEADLINES:])
        PRELOAD.write_text(f"{library}\n")
        PRELOAD.chmod(0o644)

    @property
    def monotonic(self):
        return self._shared[NOW] // MS

    @property
    def wall(self):
        return (self._shared[NOW] + self._shared[WALL_GAP]) // MS

    def settle(self):
        """Waits until all processes sleep."""
        end = time.monotonic() + BUSY_S * checks.PATIENCE_MAX
        while busy := self._threads.threads_await_sleep():
            if time.monotonic() > end:
                raise checks.Timeout(f"{processes.command_line(busy)} does not stop working")

    def is_alive(self, pid: int) -> bool:
        """Is a faster processes.alive(). Call settle() first."""
        return self._threads.threads_is_alive(pid) != 0

    def advance(self, ms):
        """Lets the time pass at once, and waits for the work that has become due. Call settle() first."""
        self._shared[NOW] += ms * MS
        self._wake(self._shared[NOW])

    def set_wall(self, wall):
        """Steps the wall clock, as an administrator does. Call settle() first."""
        self._shared[WALL_GAP] = wall * MS - self._shared[NOW]
        self._wake(NEVER)

    def reset(self, wall):
        """Sets the wall clock, and makes all existing files very old."""
        self._shared[CHANGE_COUNT] = 0
        self.settle()
        self.set_wall(wall)

    def _file_time(self):
        os.utime(self._stamp)
        return os.stat(self._stamp).st_ctime_ns

    def _wake(self, until_ns):
        at = CHANGES + 2 * self._shared[CHANGE_COUNT]
        assert at < DEADLINES
        self._shared[at], self._shared[at + 1] = self._file_time() + 1, self._shared[NOW] + self._shared[WALL_GAP]
        self._shared[CHANGE_COUNT] += 1
        while self._file_time() < self._shared[at]:  # The kernel stamps files with a clock that moves in steps.
            time.sleep(0.001)
        if self._threads.threads_wake(self._deadlines, ctypes.c_int64(until_ns)):
            self.settle()
