"""Time that passes only when the test advances it, for real processes (see virtual_time.c).

The test advances the time only while all other processes sleep. Their work therefore takes no time, the load of the
machine does not affect the result, and a minute costs only the work that is done in it.

The test must be the first process of a PID namespace, and must have its own /etc.
"""
import contextlib
import ctypes
import mmap
import os
import pathlib
import signal
import subprocess
import time

from tests.system.lib import checks, processes

SOURCE = pathlib.Path(__file__).with_name("virtual_time.c")
PRELOAD = pathlib.Path("/etc/ld.so.preload")  # Unlike LD_PRELOAD, it also reaches processes with an empty environment.
THREAD_IDS, CHANGES_MAX = 1 << 22, 1 << 16
MS = 1_000_000
NOW, WALL_GAP, CHANGE_COUNT, CHANGES = range(4)  # The fields of struct shared.
DEADLINES = CHANGES + 2 * CHANGES_MAX
BUSY_S = 30

_libc = ctypes.CDLL(None)


def other_processes():
    return [int(name) for name in os.listdir("/proc") if name.isdigit() and name != "1"]


class Threads:
    """The threads of all other processes. Their files in /proc stay open, because they are read very often."""

    def __init__(self):
        self.files = {}  # The descriptors of stat and schedstat for each (process, thread).
        self._last_id_file = os.open("/proc/sys/kernel/ns_last_pid", os.O_RDONLY)
        self._last_id = None  # The newest thread id when all threads last slept. Until it changes, none is new.

    def _find_new(self, last_id):
        for pid in other_processes() if last_id != self._last_id else []:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                for tid in map(int, os.listdir(f"/proc/{pid}/task")):
                    if (pid, tid) not in self.files:
                        self.files[pid, tid] = [open(f"/proc/{pid}/task/{tid}/{name}", "rb", buffering=0)
                                                for name in ("stat", "schedstat")]

    def _read(self, thread, index):
        try:
            return os.pread(self.files[thread][index].fileno(), 100, 0)
        except ProcessLookupError:
            del self.files[thread]
            return None

    def _is_active(self, thread):
        stat = self._read(thread, 0)
        return stat is not None and stat.rpartition(b") ")[2][:1] not in b"STZ"

    def _counters(self):
        last_id = os.pread(self._last_id_file, 32, 0)
        self._find_new(last_id)
        return last_id, [self._read(thread, 1) for thread in list(self.files)]

    def await_sleep(self):
        """Returns when all threads were found asleep, and the scheduler's counters show that none ran meanwhile."""
        end, before, after = time.monotonic() + BUSY_S * checks.PATIENCE_MAX, None, self._counters()
        while before != after:
            for thread in list(self.files):
                pause = 0.0005
                while self._is_active(thread):
                    after = None
                    time.sleep(pause)
                    pause = min(pause * 2, 0.01)
                    if time.monotonic() > end:
                        raise checks.Timeout(f"{processes.command_line(thread[0])} does not stop working")
            before, after = after, self._counters()
        self._last_id = after[0]


class VirtualTime:
    """Governs every dynamically linked program that starts from now on. All times are in milliseconds."""

    def __init__(self, directory):
        assert os.getpid() == 1 and " /etc " in pathlib.Path("/proc/self/mountinfo").read_text("latin-1")
        path, library = f"{directory}/virtual_time", f"{directory}/virtual_time.so"
        subprocess.run(["gcc", "-O1", "-shared", "-fPIC", f'-DCLOCK_FILE="{path}"', "-o", library, SOURCE], check=True)
        with open(path, "w+b") as f:
            f.truncate(8 * (DEADLINES + THREAD_IDS))
            self._shared = memoryview(mmap.mmap(f.fileno(), 0)).cast("q")
        os.chmod(path, 0o666)
        os.chmod(library, 0o755)
        self._shared[NOW] = 1000 * MS
        self._threads, self._stamp = Threads(), library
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
        self._threads.await_sleep()

    def advance(self, ms):
        """Lets the time pass at once, and waits for the work that has become due. Call settle() first."""
        self._shared[NOW] += ms * MS
        self._wake(self._shared[NOW])

    def set_wall(self, wall):
        """Steps the wall clock, as an administrator does. Call settle() first."""
        self._shared[WALL_GAP] = wall * MS - self._shared[NOW]
        self._wake(float("inf"))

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
        for pid, tid in self._threads.files:
            if 0 < self._shared[DEADLINES + tid] <= until_ns:
                _libc.tgkill(pid, tid, signal.SIGURG)
        self.settle()
