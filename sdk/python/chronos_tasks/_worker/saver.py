"""The requests with which the worker's main process saves the checkpoints of its attempts.

One request is in progress at a time. The changes that arrive meanwhile share the next one, in which each attempt has at
most one save. Everything here runs on the parent's event loop.
"""
from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from typing import Any

from .._client.calls import backoff
from .._common.errors import ApiError, CheckpointError
from .._common.http import BODY_WEIGHT, Endpoints, is_transient, weight
from .._stages.checkpoint import STALE, Draft, subject_of
from .attempt import Attempt, Change, Key, Saves

Post = Callable[[bytes], Awaitable[dict[str, Any]]]  # It sends the fields of a report request, or raises ApiError.


def _prepare(attempt: Attempt, saves: Saves) -> None:
    """Combines the waiting changes to the attempt's next save, and rejects those that exceed a limit."""
    draft = saves.stored
    while saves.waiting and not (saves.suspects and saves.sent):
        change = saves.waiting.popleft()
        try:
            draft = draft.changed(change.stage, change.data, change.duration_ms, change.is_nested)
            saves.sent.append(change)
        except CheckpointError as error:
            change.done(str(error))
    ref = attempt.assignment["attempt"]
    saves.draft, saves.number = draft, saves.number + 1
    saves.report = (b'{"attempt":{"job_id":"%b","attempt":%d,"fencing_token":%d},"outcome":"ATTEMPT_OUTCOME_SAVED",'
                    b'"save_number":%d,"checkpoint":%b}'
                    % (ref["job_id"].encode(), ref["attempt"], ref["fencing_token"], saves.number, draft.encode()))


def _reject(saves: Saves, message: str, is_alone: bool) -> None:
    """Fails the change that a node has rejected. If several changes may be the cause, they are sent again singly."""
    sent, saves.sent = saves.sent, []
    if is_alone and len(sent) == 1:
        saves.suspects = max(saves.suspects - 1, 0)
        sent[0].done(f"cannot save {subject_of(sent[0].stage)}: {message}")
    else:
        saves.suspects = len(sent)
        saves.waiting.extendleft(reversed(sent))


class Saver:
    """It calls `lost` for an attempt whose save is stale, and `settled` when an attempt has no save left."""

    def __init__(self, endpoints: Endpoints, post: Post, lost: Callable[[Attempt], None],
                 settled: Callable[[Attempt], None]) -> None:
        self.busy: dict[Key, tuple[Attempt, Saves]] = {}  # The attempts that have unacknowledged changes, in order.
        self._endpoints = endpoints
        self._post, self._lost, self._settled = post, lost, settled
        self._task: asyncio.Task[None] | None = None
        self._failures = 0

    def add(self, attempt: Attempt, change: Change) -> None:
        saves = attempt.saves = attempt.saves or Saves(Draft.of(attempt.assignment))
        saves.waiting.append(change)
        self.busy[attempt.key] = attempt, saves
        self._task = self._task or asyncio.create_task(self._run())

    def discard(self, attempt: Attempt) -> None:
        """Ends the saves of an attempt that no longer belongs to the worker."""
        if self.busy.pop(attempt.key, None) and (saves := attempt.saves):
            changes, saves.sent = [*saves.sent, *saves.waiting], []
            saves.waiting.clear()
            for change in changes:
                change.done(STALE)
            self._settled(attempt)

    def close(self) -> None:
        if self._task:
            self._task.cancel()

    async def _run(self) -> None:
        try:
            while self.busy:
                if batch := self._next_batch():
                    await self._send(batch)
        finally:
            self._task = None

    def _next_batch(self) -> list[tuple[Attempt, Saves]]:
        batch: list[tuple[Attempt, Saves]] = []
        total = 0
        for attempt, saves in list(self.busy.values()):
            if not saves.sent:  # Otherwise the last request has failed, and the same save is repeated.
                _prepare(attempt, saves)
            if not saves.sent:
                self._requeue(attempt, saves)
                continue
            total += weight(saves.report)
            if batch and (total > BODY_WEIGHT or saves.suspects or batch[0][1].suspects):
                break
            batch.append((attempt, saves))
        return batch

    def _requeue(self, attempt: Attempt, saves: Saves) -> None:
        del self.busy[attempt.key]
        if saves.waiting:
            self.busy[attempt.key] = attempt, saves
        else:
            self._settled(attempt)

    async def _send(self, batch: list[tuple[Attempt, Saves]]) -> None:
        node = self._endpoints.current
        try:
            response = await self._post(b'"reports":[%b]' % b",".join([saves.report for _, saves in batch]))
        except ApiError as error:
            if error.code in ("INVALID_ARGUMENT", "RESOURCE_EXHAUSTED") and not error.reason:
                for _, saves in batch:
                    _reject(saves, error.message, len(batch) == 1)
                return
            if is_transient(error):
                self._endpoints.failed(node)
                self._failures += 1
                await asyncio.sleep(backoff(self._failures, len(self._endpoints.nodes)))
            else:  # The polls handle a rejected token, and end the worker if no other one arrives.
                await asyncio.sleep(1)
            return
        self._failures = 0
        # A minimal response has no results unless a save was stale or invalid.
        for (attempt, saves), result in zip(batch, response.get("results") or itertools.repeat({})):
            if saves.sent:  # Otherwise the attempt was discarded during the request.
                self._finish(attempt, saves, result)

    def _finish(self, attempt: Attempt, saves: Saves, result: dict[str, Any]) -> None:
        if result.get("stale"):
            self._lost(attempt)
            self.discard(attempt)
            return
        if result.get("error"):
            _reject(saves, result["error"], True)
        else:
            sent, saves.sent, saves.stored = saves.sent, [], saves.draft
            saves.suspects = max(saves.suspects - 1, 0)
            attempt.assignment["checkpoint"] = saves.stored.encode()  # The hooks in other processes read it.
            for change in sent:
                change.done("")
        self._requeue(attempt, saves)
