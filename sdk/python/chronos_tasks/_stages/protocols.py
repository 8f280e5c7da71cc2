"""The interfaces through which the stages of an attempt reach its checkpoint, its context and its conversions."""
from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

Done = Callable[[str], None]  # It receives the problem of a save, or "" once the save is committed.


class Store(Protocol):
    """The connection between the attempts of a process and their checkpoints. `context` is the handler's Context."""

    allows_transactions: bool  # If true, uncommitted changes only cause a warning.

    def is_draining(self) -> bool:
        ...

    def is_shutting_down(self) -> bool:
        """Returns True during a drain that has a timeout. An operator's drain has none."""

    def has_expired(self, context: Any) -> bool:
        """Returns True if another worker may have started the job, as after a freeze of this one."""

    def check(self) -> None:
        """Raises CheckpointError if this process cannot save."""

    def check_caller(self) -> None:
        """Raises CheckpointError if the work of the calling code can still be rolled back."""

    async def check_caller_async(self) -> None:
        ...

    def save(self, context: Any, stage: str, data: bytes, done: Done) -> None:
        """Starts to save the result of a stage, or the value if `stage` is empty. Any thread may call `done`."""

    def stop_later(self, seconds: float) -> None:
        """Raises Stopped in the running synchronous handler after this time. The testing helpers cannot do that."""

    def time_stage(self, context: Any, stage: str, is_running: bool) -> None:
        """Reports that the function of a stage has started or ended."""

    def mark_nested(self, context: Any, stage: str) -> None:
        """Records in the next save of a stage that it has run inside another one."""

    def interrupts_after(self, stage: str) -> bool:
        """Returns True if a test interrupts the handler after this stage."""


class StagedContext(Protocol):
    """The members of a handler's Context that its stages use. That class documents them."""

    _assignment: dict[str, Any]
    _completes_after_stop: bool
    _is_resumable: bool
    _is_returned: bool
    _store: Store | None
    is_async: bool
    stop_reason: str | None

    @property
    def _notify(self) -> Callable[[str, Any], None]:
        ...

    @property
    def job_id(self) -> str:
        ...

    @property
    def _has_ended(self) -> bool:
        ...

    @property
    def _is_failing(self) -> bool:
        ...

    def _interruption(self, reason: str) -> BaseException:
        ...

    def _is_current(self) -> bool:
        ...

    def _may_resume(self) -> bool:
        ...

    def _return_job(self) -> BaseException:
        ...


class Conversion(Protocol):
    """The conversion of a stage's result. Both methods raise CheckpointError."""

    def to_stored(self, result: Any) -> bytes:
        ...

    def from_stored(self, value: Any) -> Any:
        ...


class Conversions(Protocol):
    """The source of the conversions of one task's stages."""

    def of_stage(self, name: str, function: Callable[..., Any]) -> Conversion:
        ...
