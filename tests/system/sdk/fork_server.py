"""Starts Python programs by forking an interpreter that has already imported their modules, which saves CPU time.

Run as a script, this module is the server. Its arguments are the modules to import. Each line of its input requests a
program, and it responds with the program's process id. A program is the leader of a session, writes its output to the
file "log" in its directory, and exits like any script. Its parent then writes the exit code to the file "exit".
"""
import gc
import importlib
import json
import os
import pathlib
import runpy
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence


class Program:
    """A started program, with the members of subprocess.Popen that the tests use."""

    def __init__(self, pid: int, directory: pathlib.Path) -> None:
        self.pid, self.exit_file = pid, directory / "exit"
        self.returncode: int | None = None

    def poll(self) -> int | None:
        if self.returncode is None and self.exit_file.exists():
            self.returncode = int(self.exit_file.read_bytes())
        return self.returncode

    def wait(self) -> None:
        while self.poll() is None:
            time.sleep(0.01)

    def terminate(self, number: int = signal.SIGTERM) -> None:
        if self.poll() is None:
            try:
                os.kill(self.pid, number)
            except ProcessLookupError:
                pass  # It has exited since the poll.

    def kill(self) -> None:
        self.terminate(signal.SIGKILL)


class ForkServer:
    """The test's handle for the server. It is thread-safe."""

    def __init__(self, start: Callable[..., subprocess.Popen], modules: Sequence[str], env: dict[str, str]) -> None:
        self.lock = threading.Lock()
        self.server = start([sys.executable, __file__, *modules], env=env, stdin=subprocess.PIPE,
                            stdout=subprocess.PIPE, text=True)

    def start(self, argv: Sequence[str], directory: pathlib.Path) -> Program:
        assert self.server.stdin and self.server.stdout
        with self.lock:
            print(json.dumps([argv, str(directory)]), file=self.server.stdin, flush=True)
            return Program(int(self.server.stdout.readline()), directory)

    def close(self) -> None:
        """Waits for the programs and the server, so that their CPU time is added to that of the test."""
        self.server.communicate(timeout=60)


def _fork_programs() -> list[str] | None:
    """Returns the command line in each program's process, and None in the server at the end of its input."""
    parents: list[int] = []
    for line in sys.stdin:
        parents = [pid for pid in parents if not os.waitpid(pid, os.WNOHANG)[0]]
        if pid := os.fork():
            parents.append(pid)
            continue
        argv, directory = json.loads(line)
        os.chdir(directory)
        log = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        if pid := os.fork():
            print(pid, flush=True)
            pathlib.Path("exit.new").write_bytes(b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
            os.rename("exit.new", "exit")
            os._exit(0)
        os.setsid()
        for target, source in enumerate((os.open(os.devnull, os.O_RDONLY), log, log)):
            os.dup2(source, target)
        return argv
    for pid in parents:
        os.waitpid(pid, 0)
    return None


if __name__ == "__main__":
    for name in sys.argv[1:]:
        importlib.import_module(name)
    gc.freeze()  # Otherwise the garbage collector of each program copies the pages of these modules.
    if command := _fork_programs():
        sys.argv = command
        runpy.run_path(command[0], run_name="__main__")
