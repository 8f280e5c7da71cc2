"""Acts as an unprivileged user towards the nodes that a test has started. It needs root."""
import os
import socket

from tests.system.lib import processes
from tests.system.lib.cluster import BIN

UID = 65534


def new_socket(family: socket.AddressFamily = socket.AF_INET) -> socket.socket:
    os.seteuid(UID)
    try:
        made = socket.socket(family)
    finally:
        os.seteuid(0)
    made.settimeout(30)
    return made


def cli(*words: str, **environment: str) -> tuple[int, str, str]:
    with open(BIN, "rb") as program:  # The user may have no access to its directory.
        result: tuple[int, str, str] = processes.run([f"/proc/self/fd/{program.fileno()}", *words], user=UID,
                                                     pass_fds=[program.fileno()], env=environment, cwd="/")
    return result
