"""The requests that show the output of running attempts.

The main process sends them, so a handler that is blocked or busy cannot delay them. They need no memory beyond the end
of the log that each attempt keeps for its report.
"""
from __future__ import annotations

import asyncio
import base64
import time

from .._common.errors import ApiError
from .._common.http import BODY_WEIGHT, weight
from .._common.jobs import to_json
from .attempt import Attempt
from .saver import Post

INTERVAL = 0.5  # In seconds. An attempt that ends sooner sends its output only with its report.
ERROR_PAUSE = 1.0


def _encode(attempt: Attempt) -> bytes:
    unsent = attempt.log[-(attempt.log_bytes - attempt.shown_bytes):]
    return to_json({**attempt.status(), "output": base64.b64encode(unsent).decode(),
                    "output_offset": attempt.log_bytes - len(unsent)})


class LiveOutput:
    def __init__(self, post: Post) -> None:
        self.due_at = 0.0  # The session calls send() from this time on.
        self._post = post
        self._task: asyncio.Task[None] | None = None

    def send(self, running: list[Attempt], now: float) -> None:
        """Starts to send the new output of these attempts, unless earlier requests are still in progress."""
        if not self._task:
            self.due_at = now + INTERVAL
            if attempts := [a for a in running if a.log_bytes > a.shown_bytes and now - a.started >= INTERVAL / 2]:
                self._task = asyncio.create_task(self._send(attempts))

    def close(self) -> None:
        if self._task:
            self._task.cancel()

    async def _send(self, attempts: list[Attempt]) -> None:
        try:
            while attempts:
                sizes: list[tuple[Attempt, int]] = []
                parts: list[bytes] = []
                total = 0
                while attempts and total < BODY_WEIGHT:
                    attempt = attempts.pop()
                    sizes.append((attempt, attempt.log_bytes))
                    parts.append(_encode(attempt))
                    total += weight(parts[-1])
                await self._post(b'"running":[%b]' % b",".join(parts))
                for attempt, size in sizes:
                    attempt.shown_bytes = size
        except ApiError:  # The polls report an outage, and select another node.
            self.due_at = time.monotonic() + ERROR_PAUSE
        finally:
            self._task = None
