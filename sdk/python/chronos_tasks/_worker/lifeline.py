"""The lifelines of a worker: one idle connection to each node, which proves the worker's exit by closing.

A node then moves the worker's jobs after the lease instead of lost_after. Once a request has been sent, this side
therefore closes its connection only after a rejection, or when no handler can run. There is no timeout for the
response. Everything here runs on the parent's event loop.
"""
from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable

from .._common.errors import ApiError
from .._common.http import CONNECT_TIMEOUT, Endpoints, Node, Request, Response, connected
from .._common.jobs import to_json
from .._common.log import log

# All times are in seconds.
RECONNECT_MIN = 0.2
RECONNECT_MAX = 5.0
RETRY_AFTER_ERROR = 10.0
KEEPALIVE = {"TCP_KEEPIDLE": 30, "TCP_KEEPINTVL": 10}


class Lifelines:
    """The lifelines of one registration. `settle` is called for each response, and once all have been tried."""

    def __init__(self, endpoints: Endpoints, cursor: Callable[[], str], settle: Callable[[], None]) -> None:
        self._endpoints = endpoints
        self._cursor = cursor
        self._settle = settle
        self._untried = set(endpoints.nodes)
        self._tasks = [asyncio.ensure_future(self._maintain(node)) for node in self._untried]

    async def close(self) -> None:
        """Closes all connections. Call it only when all handlers have ended."""
        if running := [task for task in self._tasks if task.cancel()]:
            await asyncio.wait(running)

    async def _maintain(self, node: Node) -> None:
        delay = RECONNECT_MIN
        while True:
            try:
                if not await self._hold(node):
                    return  # A proxy is in between. If this were repeated, its port would match by chance some day.
                delay = pause = RECONNECT_MIN
            except ApiError as error:
                log.debug("node %s rejected a lifeline: %s", node.authority, error)
                pause = RETRY_AFTER_ERROR
            except OSError as error:
                log.debug("the lifeline to %s failed: %r", node.authority, error)
                pause, delay = delay, min(2 * delay, RECONNECT_MAX)
            if self._untried == {node}:
                self._settle()
            self._untried.discard(node)
            await asyncio.sleep(pause)

    async def _hold(self, node: Node) -> bool:
        """Opens a lifeline. Returns False if it is not accepted, or True when it has ended after its acceptance."""
        opening = asyncio.open_connection(node.host, node.port, ssl=self._endpoints.tls.get() if node.tls else None)
        reader, writer = await connected(opening, CONNECT_TIMEOUT, lambda pair: pair[1].transport.abort())
        try:
            if writer.is_closing():
                raise ConnectionError("the node closed the connection")
            connection = writer.get_extra_info("socket")
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option in KEEPALIVE.keys() & vars(socket):
                connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), KEEPALIVE[option])
            body = to_json({"cursor": self._cursor(), "port": connection.getsockname()[1]})
            writer.write(self._endpoints.encode(Request(node, "POST", "/v1/workers/lifeline", body, 0)))
            response = Response()
            while not response.feed(await reader.read(4096)):
                pass
            self._settle()
            if not response.value(node).get("accepted"):
                return False
            with contextlib.suppress(OSError):
                while await reader.read(4096):
                    pass
            return True
        finally:
            writer.transport.abort()
