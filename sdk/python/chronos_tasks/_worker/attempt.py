"""An attempt as the worker's main process sees it, from its assignment until its outcome is known."""
from __future__ import annotations

import enum
import math
from collections import deque
from collections.abc import Callable
from typing import Any, NamedTuple

from .._handler.context import OUTPUT_BYTES, Ending
from .._stages.checkpoint import Draft, stage_ms
from .process import Crash
from .system import lease_time

RELEASED = {"outcome": "ATTEMPT_OUTCOME_RELEASED"}
Key = tuple[str, int]


class State(enum.IntEnum):
    QUEUED = enum.auto()  # The attempt is in the backlog of its pool.
    SENT = enum.auto()  # A process has it, but is not known to have started it.
    RUNNING = enum.auto()  # Its time limit is running.
    STOPPING = enum.auto()  # Its process has been asked to stop it.
    EXITING = enum.auto()  # Its handler has finished, and its report waits for its threads or its process to end.
    ENDED = enum.auto()  # The pool has passed its ending to the session.


# RUNNING can return to QUEUED, because the time limit starts before a process has confirmed the start.
_NEXT_STATES = {
    State.QUEUED: (State.SENT, State.ENDED),
    State.SENT: (State.RUNNING, State.ENDED, State.QUEUED, State.STOPPING, State.EXITING),
    State.RUNNING: (State.ENDED, State.QUEUED, State.STOPPING, State.EXITING),
    State.STOPPING: (State.ENDED, State.EXITING),
    State.EXITING: (State.ENDED,),
    State.ENDED: (),
}


class Change(NamedTuple):
    """A handler's request to save the result of a stage, or its value if `stage` is empty."""

    stage: str
    data: bytes
    duration_ms: int  # It is 0 if unknown.
    is_nested: bool
    done: Callable[[str], None]  # It passes the problem, or "", to the handler.


class Saves:
    """The checkpoint of an attempt, and the changes that are not committed yet."""

    def __init__(self, stored: Draft) -> None:
        self.stored = stored
        self.waiting: deque[Change] = deque()
        self.sent: list[Change] = []  # The current save contains these. It has the following three fields.
        self.number = 0
        self.draft = stored
        self.report = b""
        self.suspects = 0  # This many changes are sent singly, to find the one that the node rejected.


class Timings:
    """The running stages of an attempt, and the durations of those that are about to be saved."""

    def __init__(self) -> None:
        self._started: dict[str, float] = {}
        self.durations_ms: dict[str, int] = {}
        self.nested: set[str] = set()  # These stages have run inside others.

    def record(self, stage: str, is_running: bool, time: float) -> None:
        if is_running:
            self._started[stage] = time
        elif stage in self._started:
            self.durations_ms[stage] = stage_ms(time - self._started.pop(stage))

    def running(self) -> dict[str, Any]:
        """Returns the RunningStage of the API."""
        for name, started in self._started.items():
            return {"name": name, "elapsed_ms": stage_ms(lease_time() - started), "others": len(self._started) - 1}
        return {}


class Attempt:
    __slots__ = ("state", "number", "assignment", "key", "received", "started", "progress", "stop_reason", "kill_at",
                 "log", "log_bytes", "waits", "waiting_since", "failure", "is_final", "result", "excused", "deferred",
                 "shown_bytes", "saves", "timings")

    def __init__(self, assignment: dict[str, Any], now: float) -> None:
        self.state = State.QUEUED  # Only advance() changes it.
        self.number = 0  # Child.send() sets it.
        self.assignment = assignment
        self.key = key_of(assignment["attempt"])
        self.received = now
        self.started = 0.0  # It stays 0 until the handler starts.
        self.progress: tuple[int, str] | None = None
        self.stop_reason = ""
        self.kill_at = math.inf
        self.log = b""  # The end of the handler's log, which has log_bytes in total.
        self.log_bytes = 0
        self.shown_bytes = 0  # A node has received the log up to this position as live output.
        self.saves: Saves | None = None
        self.timings: Timings | None = None
        self.waits = 0  # The handler is waiting for this many jobs.
        self.waiting_since = 0.0
        self.failure: Ending | None = None  # The attempt's ending, once its on_failure functions have started.
        self.is_final = False  # It is true if the attempt must not be retried after a timeout.
        self.result: bytes | None = None  # The result for the on_success functions, if the task has any.
        self.excused: Crash | None = None  # The cause for on_failure, in case the attempt's release is final.
        self.deferred: tuple[str, Ending] | None = None  # The body of the message "exiting" or "lingering".

    @property
    def is_success_call(self) -> bool:
        """True if this runs the on_success functions of a completed job instead of a handler."""
        return "result" in self.assignment

    @property
    def is_retry(self) -> bool:
        return bool(self.assignment.get("failures")) and not self.is_success_call

    def advance(self, state: State) -> None:
        assert state in _NEXT_STATES[self.state], f"job {self.key[0]} went from {self.state.name} to {state.name}"
        self.state = state

    def start(self, now: float) -> None:
        """Starts the time limit. The attempt may already have been asked to stop."""
        self.started = now
        if self.state is State.SENT:
            self.advance(State.RUNNING)

    def requeue(self) -> None:
        """Records that a process has not started the attempt, and never will."""
        self.advance(State.QUEUED)
        self.started, self.kill_at = 0.0, math.inf

    def status(self) -> dict[str, Any]:
        """Returns the attempt as a member of a request's field `running`."""
        return {"attempt": self.assignment["attempt"], **({"stage": self.timings.running()} if self.timings else {}),
                "progress": self.progress and {"done_milli": self.progress[0], "text": self.progress[1]}}

    def add_log(self, data: bytes) -> None:
        self.log = (self.log + data)[-OUTPUT_BYTES:]
        self.log_bytes += len(data)


def key_of(ref: dict[str, Any]) -> Key:
    return ref["job_id"], ref["fencing_token"]
