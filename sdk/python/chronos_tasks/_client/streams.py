"""Wakes waiting calls when their jobs finish. One event stream covers many jobs.

A stream starts at the log index of the calls' last reads, so it misses no event. A call reads its job again whenever it
is woken. If a stream fails, all its calls are woken, and their reads select another node or raise the error.
"""
from __future__ import annotations

import asyncio
import contextlib
import json
import math
import re
import time

from .._common.http import AsyncTransport, Endpoints, Request
from .calls import WAIT_MAX, Follow

STREAMS_MAX = 64
JOBS_PER_STREAM = 300  # Their ids fit in a URL of 8 KiB.
# After a job was added, others can join it for this long for each job of the group, whose stream is then replaced.
GATHER_SECONDS = 0.00015
FAILURE_SECONDS = 0.5
READ_SECONDS = 0.002  # After a failure, each job lengthens the delay by this much, which bounds the rate of reads.
_MESSAGE = re.compile(rb"^id: (\d+)(?:\ndata: (.*))?$", re.MULTILINE)


class _Group:
    """The calls that share one stream."""

    def __init__(self, transport: AsyncTransport, endpoints: Endpoints, may_stream: bool) -> None:
        self._transport, self._endpoints = transport, endpoints
        self.waiters: dict[str, set[asyncio.Future[None]]] = {}
        self._index = math.inf  # The stream has delivered the events up to this index.
        self._added_index = math.inf  # The oldest read of a job that the stream does not cover yet.
        self._is_open, self._has_added = asyncio.Event(), asyncio.Event()
        self.task = asyncio.ensure_future(self._run(may_stream))

    def add(self, step: Follow, waiter: asyncio.Future[None]) -> None:
        self.waiters.setdefault(step.job_id, set()).add(waiter)
        self._added_index = min(self._added_index, step.log_index)
        self._has_added.set()

    def _wake(self, job_id: str) -> None:
        for waiter in self.waiters.get(job_id, ()):
            _resolve(waiter)

    async def _run(self, may_stream: bool) -> None:
        probe_at = time.monotonic() + WAIT_MAX
        while True:
            if may_stream and await self._stream():
                if time.monotonic() >= probe_at:  # A node without a majority sends no events, but fails a read.
                    probe_at = time.monotonic() + WAIT_MAX
                    self._wake(next(iter(self.waiters)))
                continue
            await asyncio.sleep(FAILURE_SECONDS + len(self.waiters) * READ_SECONDS if may_stream else WAIT_MAX)
            self._index = self._added_index = math.inf
            self._has_added.clear()
            for job_id in self.waiters:
                self._wake(job_id)
            await self._has_added.wait()

    async def _stream(self) -> bool:
        """Receives events until the stream must be replaced. Returns False if it has failed."""
        self._index, self._added_index = min(self._index, self._added_index), math.inf
        self._is_open.clear()
        self._has_added.clear()
        path = f"/v1/jobs/events?after_index={self._index}&job_ids={'&job_ids='.join(self.waiters)}"
        receiving, outdated = asyncio.ensure_future(self._receive(path)), asyncio.ensure_future(self._outdated())
        try:
            await asyncio.wait((receiving, outdated), timeout=WAIT_MAX, return_when=asyncio.FIRST_COMPLETED)
            return self._is_open.is_set() and not receiving.done()
        finally:
            receiving.cancel()
            outdated.cancel()

    async def _receive(self, path: str) -> None:
        with contextlib.suppress(OSError):
            await self._transport.send(Request(self._endpoints.current, "GET", path, b"", 2 * WAIT_MAX), self._consume)

    async def _outdated(self) -> None:
        await self._is_open.wait()
        await self._has_added.wait()
        await asyncio.sleep(len(self.waiters) * GATHER_SECONDS)

    def _consume(self, body: bytearray) -> None:
        """Removes the complete messages from the body, and wakes the calls whose jobs have finished."""
        if (end := body.rfind(b"\n\n")) < 0:
            return
        for index, data in _MESSAGE.findall(body[:end]):
            for event in json.loads(data).get("events", ()) if data else ():
                if event["to"] not in ("JOB_STATE_PENDING", "JOB_STATE_RUNNING"):
                    self._wake(event["job_id"])
            self._index = int(index)
            self._is_open.set()
        del body[:end + 2]


def _resolve(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)


class Streams:
    """The event streams of one client on one event loop."""

    def __init__(self, transport: AsyncTransport, endpoints: Endpoints) -> None:
        self._transport, self._endpoints = transport, endpoints
        self._groups: list[_Group] = []

    async def follow(self, step: Follow) -> None:
        """Returns when the job must be read again."""
        if not (group := next((each for each in self._groups if len(each.waiters) < JOBS_PER_STREAM), None)):
            self._groups.append(group := _Group(self._transport, self._endpoints, len(self._groups) < STREAMS_MAX))
        loop = asyncio.get_running_loop()
        waiter: asyncio.Future[None] = loop.create_future()
        group.add(step, waiter)
        timer = loop.call_later(step.seconds, _resolve, waiter) if step.seconds < math.inf else None
        try:
            await waiter
        finally:
            if timer:
                timer.cancel()
            group.waiters[step.job_id].remove(waiter)
            if not group.waiters[step.job_id]:
                del group.waiters[step.job_id]
            if not group.waiters:
                self._groups.remove(group)
                group.task.cancel()
