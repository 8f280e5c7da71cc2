"""Adds a delay to each sync of all programs that a benchmark starts, and verifies that it reaches them."""
import argparse
import contextlib
import ctypes
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Iterator

SOURCE = pathlib.Path(__file__).resolve().parent.parent / "tests/bench/slow_sync.c"
# A measurement has more commits than this, and the servers that wait for their turn have fewer syncs.
SYNCS_MIN = 10


class SyncDelay:
    """The delay of this process and its descendants. It is 0 until start() is called."""

    def __init__(self) -> None:
        self.ms = 0.0
        self._library: ctypes.CDLL | None = None

    def start(self, ms: float) -> None:
        """Starts the delay, unless it is 0. Programs can then no longer gain privileges, so install packages first."""
        if not ms:
            return
        with tempfile.TemporaryDirectory() as directory:
            library = f"{directory}/slow_sync.so"
            subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-pthread", "-o", library, SOURCE], check=True)
            self._library = ctypes.CDLL(library)
        if error := self._library.slow_sync_start(round(ms * 1000)):
            raise SystemExit(f"cannot delay syncs: {os.strerror(error)}; it needs Linux 5.19 or later, with seccomp")
        self.ms = ms

    @contextlib.contextmanager
    def reaching(self, what: str) -> Iterator[None]:
        """Fails if the measurement in the block was not delayed, as with a server that writes with O_DSYNC."""
        before = self._library.slow_sync_count() if self._library else 0
        yield
        if self._library and (count := self._library.slow_sync_count() - before) < SYNCS_MIN:
            raise SystemExit(f"the delay has not reached {what}: only {count} syncs were delayed")


def _milliseconds(text: str) -> float:
    if not 0 <= (ms := float(text)) <= 1000:
        raise argparse.ArgumentTypeError("specify between 0 and 1000 milliseconds")
    return ms


def add_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--sync-delay", type=_milliseconds, default=0, metavar="MS",
                        help="add this time to each sync of every system; Redis then has `appendfsync always`")


DELAY = SyncDelay()
