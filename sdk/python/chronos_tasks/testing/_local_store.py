"""The Store of the testing helpers, which keeps the checkpoint of one attempt in memory."""
from __future__ import annotations

import json
import threading
from collections.abc import Callable
from typing import Any

from .._common.errors import CheckpointError
from .._handler.context import Context
from .._stages.checkpoint import ENDED, Draft
from .._stages.protocols import Done


class LocalStore:
    """It passes each new version to `stored`, as a Checkpoint of the API."""

    allows_transactions = True  # A test can run inside a transaction that it rolls back.

    def __init__(self, stored: Callable[[dict[str, Any]], None], interrupts_after: Callable[[str], bool],
                 is_draining: bool = False) -> None:
        self._stored = stored
        self._interrupts_after = interrupts_after
        self._is_draining = is_draining
        self._lock = threading.Lock()
        self._draft: Draft | None = None
        self._nested: set[str] = set()

    def is_draining(self) -> bool:
        return self._is_draining

    def is_shutting_down(self) -> bool:
        return self._is_draining

    def has_expired(self, context: Context) -> bool:
        return False

    def interrupts_after(self, stage: str) -> bool:
        return self._interrupts_after(stage)

    def stop_later(self, seconds: float) -> None:
        pass

    def time_stage(self, context: Context, stage: str, is_running: bool) -> None:
        pass

    def mark_nested(self, context: Context, stage: str) -> None:
        self._nested.add(stage)

    def check(self) -> None:
        pass

    def check_caller(self) -> None:
        pass

    async def check_caller_async(self) -> None:
        pass

    def save(self, context: Context, stage: str, data: bytes, done: Done) -> None:
        with self._lock:
            try:
                if context._has_ended:
                    raise CheckpointError(ENDED)
                draft = self._draft or Draft.of(context._assignment)
                self._draft = draft.changed(stage, data, is_nested=stage in self._nested)
            except CheckpointError as error:
                done(str(error))
            else:
                self._stored(json.loads(self._draft.encode()))
                done("")
