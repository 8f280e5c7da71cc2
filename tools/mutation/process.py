"""Runs commands with limits, and measures their CPU time. Several threads can do so at once."""
import contextlib
import dataclasses
import math
import os
import pathlib
import select
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence

CLEANUP_S = 20  # The time that a command gets to stop its own children after SIGINT.
OUTPUT_BYTES_MAX = 16 << 20  # A mutant can print without end.
# These variables would make a test run other code or other parts than its entry names.
NOT_INHERITED = "CHRONOS_BIN", "CHRONOS_TEST_CHECKOUT", "CHRONOS_TEST_PARTS", "PYTHONPATH", "SCENARIOS"
interrupted = threading.Event()


class Interrupted(Exception):
    """The user has interrupted the run, so the current command has no result."""


@dataclasses.dataclass(frozen=True)
class Finished:
    code: int  # The exit code, or the negated signal number.
    output: str
    cpu_s: float
    wall_s: float
    timed_out: bool


class Runner:
    """Runs the commands of one thread. `cpu_s` is their total CPU time, including that of their children."""

    def __init__(self) -> None:
        self.cpu_s = 0.0

    def run(self, command: Sequence[str], cwd: pathlib.Path, env: Mapping[str, str] | None = None,
            cpu_limit_s: float | None = None, wall_limit_s: float = math.inf) -> Finished:
        """Runs a command to its end. Each of its processes gets SIGXCPU at the CPU limit."""
        limit = f"ulimit -St {math.ceil(cpu_limit_s)}; " if cpu_limit_s else ""
        inherited = {name: value for name, value in os.environ.items() if name not in NOT_INHERITED}
        started = time.monotonic()
        with tempfile.TemporaryFile() as output:
            child = subprocess.Popen(["sh", "-c", f'ulimit -c 0; {limit}exec "$@"', "sh", *command], cwd=cwd,
                                     env={**inherited, **(env or {})}, stdin=subprocess.DEVNULL, stdout=output,
                                     stderr=subprocess.STDOUT, start_new_session=True)
            exited = _wait_or_stop(child.pid, started + wall_limit_s)
            _, status, usage = os.wait4(child.pid, 0)
            child.returncode = os.waitstatus_to_exitcode(status)
            output.seek(0)
            text = output.read(OUTPUT_BYTES_MAX).decode(errors="replace")
        cpu_s = usage.ru_utime + usage.ru_stime
        self.cpu_s += cpu_s
        if interrupted.is_set():
            raise Interrupted
        return Finished(child.returncode, text, cpu_s, time.monotonic() - started, timed_out=not exited)


def _wait_or_stop(pid: int, deadline: float) -> bool:
    """Returns true if the process exits before the deadline and any interruption. Its group is killed in any case."""
    def send(number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(pid, number)

    with open(os.pidfd_open(pid), "rb") as pidfd:
        exited = False
        while not exited and not interrupted.is_set() and time.monotonic() < deadline:
            exited = bool(select.select([pidfd], [], [], 0.2)[0])
        if not exited:
            send(signal.SIGINT)
            select.select([pidfd], [], [], CLEANUP_S)
    send(signal.SIGKILL)
    return exited
