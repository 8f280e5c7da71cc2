"""Wall clocks of processes' own, by a preloaded library (other_clock.c).

tools/at_time.sh runs whole tests as if on another day: their own clock may be another one than the
machine's, and is what offsets here are counted from.
"""
import os
import pathlib
import struct
import subprocess

from tests.system.lib.checks import Abort

SOURCE = pathlib.Path(__file__).with_name("other_clock.c")
FILE = "CLOCK_OFFSET_FILE"


def _read(path):
    return struct.unpack("q", pathlib.Path(path).read_bytes())[0] if path else 0


# By how much this process' own clock is off, in nanoseconds.
OWN = _read(os.environ.get(FILE))


def build(directory):
    """The library, in that directory. The compiler itself has the machine's clock."""
    library = f"{directory}/other_clock.so"
    env = {k: v for k, v in os.environ.items() if k != "LD_PRELOAD"}
    done = subprocess.run(["gcc", "-O2", "-shared", "-fPIC", "-o", library, str(SOURCE), "-ldl"],
                          capture_output=True, text=True, check=False, env=env)
    if done.returncode != 0:
        raise Abort(f"{SOURCE.name} does not compile: {done.stderr}")
    return library


class Clock:
    """A clock that processes are started under, and that can be set while they run."""

    def __init__(self, directory, name="clock", by_s=0.0):
        self.path = f"{directory}/{name}.offset"
        pathlib.Path(self.path).write_bytes(bytes(8))
        self.library = build(directory)
        self.set(by_s)

    def set(self, by_s):
        """Ahead of the test's own clock by so many seconds. In place: the file is mapped."""
        with open(self.path, "r+b") as f:
            f.write(struct.pack("q", OWN + round(by_s * 1e9)))

    @property
    def environment(self):
        return {"LD_PRELOAD": self.library, FILE: self.path}
