"""Runs the calls of calls.py on an event loop, over a bounded number of connections."""
from __future__ import annotations

import asyncio
import collections
import time
from typing import Any, TypeVar, cast

from .._common.http import AsyncTransport, Endpoints, Request
from .calls import Call, Follow, LocalStep, NoConnection, Watch
from .streams import Streams

T = TypeVar("T")
REQUESTS_MAX = 32
WATCHES_MAX = 64  # These requests wait on the node. They have their own connections, so they delay no other call.


class Slots:
    """A semaphore that serves its waiters in order, and each for a limited time."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._waiters: collections.OrderedDict[asyncio.Future[bool], None] = collections.OrderedDict()

    def take(self) -> bool:
        """Takes a slot and returns True if one is free."""
        if not self._free:
            return False
        self._free -= 1
        return True

    async def wait(self, seconds: float) -> bool:
        """Takes a slot and returns True, unless none becomes free in time."""
        if self.take():
            return True
        loop = asyncio.get_running_loop()
        waiter: asyncio.Future[bool] = loop.create_future()

        def expire() -> None:
            if not waiter.done():
                waiter.set_result(False)

        self._waiters[waiter] = None
        timer = loop.call_later(seconds, expire)
        try:
            return await waiter
        except asyncio.CancelledError:
            if not waiter.cancelled() and waiter.result():
                self.release()
            raise
        finally:
            timer.cancel()
            self._waiters.pop(waiter, None)

    def release(self) -> None:
        while self._waiters:
            if not (waiter := self._waiters.popitem(last=False)[0]).done():
                waiter.set_result(True)
                return
        self._free += 1


class Runner:
    """Runs the calls of one client on one event loop."""

    def __init__(self, transport: AsyncTransport, endpoints: Endpoints) -> None:
        self._transport = transport
        self._streams = Streams(transport, endpoints)
        self._requests, self._watches = Slots(REQUESTS_MAX), Slots(WATCHES_MAX)

    async def run(self, call: Call[T]) -> T:
        reply: Any = None
        held: Slots | None = None  # A call keeps the slot of a watch until its next watch or its end.
        try:
            while True:
                try:
                    step, reply = call.send(reply), None
                except StopIteration as end:
                    return cast(T, end.value)
                if isinstance(step, Request):
                    if held or self._requests.take():
                        held = held or self._requests
                        try:
                            reply = await self._transport.send(step)
                        except OSError as error:
                            reply = error
                        if held is self._requests:
                            held = None
                            self._requests.release()
                    elif await self._requests.wait(step.deadline - time.monotonic()):
                        held = self._requests  # The node may have failed meanwhile, so the call makes a new request.
                    else:
                        reply = NoConnection()
                elif isinstance(step, Watch):
                    if held:
                        held.release()
                        held = None
                    if self._watches.take():
                        held = self._watches
                    else:
                        reply = NoConnection()
                elif isinstance(step, Follow):
                    await self._streams.follow(step)
                elif isinstance(step, LocalStep):
                    await step.run_async()
                else:
                    await asyncio.sleep(step)
        finally:
            if held:
                held.release()
