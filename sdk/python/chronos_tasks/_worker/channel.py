"""The messages between the worker's main process, the parent, and one of its handler processes, a child.

They exchange marshalled tuples (number, kind, body) on a socket, each preceded by its length. The number is that of an
attempt, or 0 for a message about the process:

    parent to child    (number, "run", assignments)         attempts with consecutive numbers, which increase
                       (number, "stop", reason)             a request to stop an async handler
                       (0, "saved", [(save, problem)])      the replies to saves; the problem is "" after a commit
                       (0, "start", None)                   a spare child becomes a regular one
    child to parent    (0, "loaded", None)                  a spare child waits for "start"
                       (0, "ready", None)                   the start hooks have run
                       (0, "retire", cause)                 the child must be replaced
                       (number, "started", None)            the event loop has started a call of on_success
                       (number, "progress", (milli, text))
                       (number, "log", bytes)
                       (number, "warning", text)            a line for the worker's log and for the job's output
                       (number, "save", (save, stage, json))  a stage's result, or the value if the name is empty
                       (number, "stage", (stage, runs, time))  its function has started or ended, at this lease_time()
                       (number, "nested", stage)            the stage starts inside another one
                       (number, "waiting", 1 or -1)         the handler starts or stops waiting for a job
                       (number, "failed", ending)           the job fails, and its on_failure functions start
                       (number, "timed out", ending)        the same after a time limit
                       (number, "end", ending)
                       (number, "stopped", ending)          the end of an attempt that has received a request to stop
                       (number, "exiting", (kind, ending))  "end" or "stopped", to be reported after the child's exit
                       (number, "lingering", (kind, ending))  the same, unless its threads and programs end first

Child._handle() handles the messages of a child by their kind.

An assignment with the key "result" belongs to a job that has completed. It runs the on_success functions instead of
the handler.

When the parent shuts down its side of the sockets, a child runs its exit hooks and exits; see leaving.py.

A synchronous child starts an attempt only after it has read the attempt's number, its ticket, from a
second socket. The parent holds the reading end too, so it can take back the tickets of unstarted
attempts without any help from a busy child. The kernel gives each ticket to exactly one of them.

If the app has stop hooks, a thread of the child reads each request to stop, as a STOP, from a third socket.

A synchronous child does not read the channel during an attempt, so it receives "saved" on a fourth socket.
"""
from __future__ import annotations

import marshal
import mmap
import signal
import socket
import struct
from typing import Any, NamedTuple

LENGTH = struct.Struct("=I")
TICKET = struct.Struct("=Q")
# This shared memory accompanies STOP_SIGNAL. For a synchronous child, it holds the attempt to stop and the reason,
# until the child has seen them.
# An async child writes the attempt whose code the signal interrupted, which may be blocking the event loop.
STOP = struct.Struct("=Q16p")
STOP_SIGNAL = signal.SIGUSR1
# An exiting child receives this shortly before it is killed. Until it has started to exit, it ignores the signal.
HURRY_SIGNAL = signal.SIGURG
# A pool shares its status with all its children, and only the parent writes it. It has the lease_time() at which the
# last successful poll was sent, followed by one byte for each flag.
CONFIRMED = struct.Struct("d")
STATUS_BYTES = CONFIRMED.size + 2
DRAINING, SHUTTING_DOWN = range(CONFIRMED.size, STATUS_BYTES)

# These are the causes of a replacement that the parent distinguishes.
OVERSIZED = "reached max_memory"
STARVED = "ran out of memory"
MAX_JOBS = "reached max_jobs"
ISOLATION = "must not outlast its attempt"


class Link(NamedTuple):
    """A child's ends of the connections to its parent."""

    channel: socket.socket
    tickets: socket.socket
    alerts: socket.socket
    replies: socket.socket
    stop: mmap.mmap
    status: mmap.mmap


def frame(number: int, kind: str, body: Any) -> bytes:
    data = marshal.dumps((number, kind, body))
    return LENGTH.pack(len(data)) + data


def unframe(buffer: bytearray) -> list[tuple[int, str, Any]]:
    """Removes the complete messages from the buffer and returns them."""
    messages, start, size = [], 0, len(buffer)
    while (body := start + LENGTH.size) <= size and (end := body + LENGTH.unpack_from(buffer, start)[0]) <= size:
        messages.append(marshal.loads(buffer[body:end]))
        start = end
    del buffer[:start]
    return messages
