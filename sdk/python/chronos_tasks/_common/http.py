"""HTTP/1.1 for the JSON API, with a blocking and an asyncio transport that share one parser.

The standard library has no asynchronous HTTP client. A transport sends a request to one node, once.
Its callers decide whether to retry.
"""
from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import json
import os
import socket
import ssl
import threading
import time
import urllib.parse
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple, TypeVar, cast

from .credentials import Path, has_saved_login, tls_files, tls_source, token_source
from .errors import ApiError
from .release import with_upgrade_advice
from .version import __version__

T = TypeVar("T")

DEFAULT_ADDRESS = "127.0.0.1:7400"
CONNECT_TIMEOUT = 3.0
IDLE_MAX = 16  # Idle connections that a transport keeps for each node.
BODY_WEIGHT = 1 << 20
_PLAIN_CODES = {401: "UNAUTHENTICATED", 403: "PERMISSION_DENIED", 400: "INVALID_ARGUMENT"}
_CERT_HAS_EXPIRED = 10  # OpenSSL's X509_V_ERR_CERT_HAS_EXPIRED.


def weight(item: bytes) -> int:
    """Returns the share of BODY_WEIGHT that a JSON item uses. A body may contain only 50,000 objects and arrays."""
    return len(item) + 24 * (item.count(b"{") + item.count(b"["))


def fits_one_body(items: Sequence[bytes]) -> bool:
    """Returns True if the items together weigh at most BODY_WEIGHT. This is much cheaper than weighing each one."""
    return sum(map(len, items)) <= BODY_WEIGHT and weight(b"".join(items)) <= BODY_WEIGHT


class Unreachable(ApiError):
    """A node did not respond. Callers of the SDK receive Unavailable instead."""


class Node(NamedTuple):
    host: str
    port: int
    tls: bool
    authority: str
    prefix: str  # The path under which a reverse proxy serves the API.


class Request(NamedTuple):
    node: Node
    method: str
    path: str
    body: bytes
    timeout: float
    minimal: bool = False  # If it is true, the response may omit the fields that are empty, 0 or false.
    deadline: float = 0  # A client's request may wait for a free connection until this time.


def parse_address(address: str, tls: bool) -> Node:
    try:
        url = urllib.parse.urlsplit(address if "://" in address else f"{'https' if tls else 'http'}://{address}")
        port = url.port or ({"http": 80, "https": 443}[url.scheme] if "://" in address else 7400)
        if url.hostname and url.scheme in ("http", "https") and not url.username:
            return Node(url.hostname, port, url.scheme == "https", url.netloc, url.path.rstrip("/"))
    except (KeyError, ValueError):
        pass
    raise ValueError(f"invalid Chronos address {address!r}; use HOST:PORT, or an http or https URL")


class Endpoints:
    """The addresses and credentials of a cluster. Arguments that are None come from the environment."""

    def __init__(self, address: str | Sequence[str] | None, token: str | None, token_file: Path | None,
                 tls: ssl.SSLContext | None) -> None:
        self._is_default = address is None and not os.environ.get("CHRONOS_ADDRESS")
        if address is None:
            address = os.environ.get("CHRONOS_ADDRESS") or DEFAULT_ADDRESS
        wants_tls = bool(tls or any(tls_files()[:2]))
        addresses = address.split(",") if isinstance(address, str) else address
        self.nodes = [parse_address(a.strip(), wants_tls) for a in addresses or [""]]
        for node in self.nodes:
            if wants_tls and not node.tls and os.environ.get("CHRONOS_ALLOW_HTTP") != "1":
                raise ValueError(f"the Chronos address http://{node.authority} is not encrypted, but TLS is "
                                 "configured; use https://, remove the TLS settings, or set CHRONOS_ALLOW_HTTP=1")
        self.tls = tls_source(tls, any(node.tls for node in self.nodes))
        self.token = token_source(token, token_file)
        self.current = self.nodes[0]

    def credentials(self) -> object:
        """Returns a value that changes when a credential file has been replaced."""
        return self.token.get(), self.tls.get()

    def failed(self, node: Node) -> None:
        """Selects the node after `node`, unless another call has already done so."""
        if self.current is node:
            position = next(i for i, other in enumerate(self.nodes) if other is node)
            self.current = self.nodes[(position + 1) % len(self.nodes)]

    def advice(self, error: ApiError) -> str:
        """Returns a suffix for the message of `error` if the connection settings may have caused it, or else ""."""
        unreachable = isinstance(error, Unreachable)
        lacks_token = error.code == "UNAUTHENTICATED" and not self.token.get()
        if (lacks_token or (unreachable and self._is_default)) and has_saved_login():
            return ("; the SDK does not read the credentials that `chronos login` saved, so set CHRONOS_ADDRESS and "
                    "CHRONOS_TOKEN")
        if unreachable and self._is_default:
            return "; this is the default address, and CHRONOS_ADDRESS selects another"
        if unreachable and len(self.nodes) == 1:
            return "; no other address is configured, so if the cluster has more nodes, list them all for failover"
        return ""

    def encode(self, request: Request) -> bytes:
        authorization = f"Authorization: Bearer {token}\r\n" if (token := self.token.get()) else ""
        preference = f"Prefer: null-retry=none{', return=minimal' if request.minimal else ''}\r\n"
        return (f"{request.method} {request.node.prefix}{request.path} HTTP/1.1\r\nHost: {request.node.authority}\r\n"
                f"User-Agent: chronos-python/{__version__}\r\nContent-Type: application/json\r\n{authorization}"
                f"{preference}Content-Length: {len(request.body)}\r\n\r\n").encode() + request.body


def parse_json(data: bytes | bytearray) -> Any:
    try:
        return json.loads(data)
    except ValueError:
        # Python rejects integers with thousands of digits. One such input must not make a whole poll unreadable,
        # so it becomes infinity, as 1e9999 does.
        return json.loads(data, parse_int=lambda text: int(text) if len(text) <= 4300 else float(text))


class Response:
    """An incremental parser for one response."""

    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        self.body = bytearray()
        self.reusable = True
        self._buffer = bytearray()

    def feed(self, data: bytes) -> bool:
        """Consumes bytes, where none mean the end of the stream. Returns True if the response is complete."""
        self._buffer += data
        try:
            if (self.status or self._parse_head()) and self._parse_body(not data):
                return True
        except (ValueError, IndexError):
            raise ConnectionError("the response is not HTTP; check the address and the TLS settings") from None
        if not data:
            raise ConnectionError("the connection was closed before the response was complete")
        return False

    def _parse_head(self) -> bool:
        status = 0
        while status < 200:  # A proxy may send interim responses, such as 100 and 103, before the final one.
            if not b"HTTP/".startswith(self._buffer[:5]):
                raise ValueError
            end = self._buffer.find(b"\r\n\r\n")
            if end < 0:
                return False
            first, *lines = self._buffer[:end].decode("latin-1").lower().split("\r\n")
            del self._buffer[:end + 4]
            status = int(first.split()[1])
        self.status = status
        for line in lines:
            name, _, value = line.partition(":")
            self.headers[name] = value.strip()
        self.reusable = first.startswith("http/1.1") and self.headers.get("connection") != "close"
        return True

    def _parse_body(self, closed: bool) -> bool:
        buffer = self._buffer
        if self.headers.get("transfer-encoding") == "chunked":
            while (end := buffer.find(b"\r\n")) >= 0:
                size = int(buffer[:end].partition(b";")[0], 16)
                if size <= 0:
                    return buffer.endswith(b"\r\n\r\n")
                if len(buffer) < end + size + 4:
                    break
                self.body += buffer[end + 2:end + 2 + size]
                del buffer[:end + size + 4]
            return False
        self.body = buffer
        if "content-length" in self.headers:
            return len(buffer) >= int(self.headers["content-length"])
        self.reusable = False
        return closed

    def value(self, node: Node, parse: Callable[[bytearray], Any] = parse_json) -> dict[str, Any]:
        """Returns the decoded body of a response from `node`. Raises ApiError for an error response."""
        try:
            value = parse(self.body)
        except ValueError:
            value = None
        if isinstance(value, dict):
            if 200 <= self.status < 300:
                return value
            if isinstance(value.get("code"), str):
                error = ApiError(value["code"], with_upgrade_advice(value.get("detail", "")), value.get("reason", ""))
                error.holder_id = value.get("holder_id", "")
                error.existing_job_id = value.get("existing_job_id", "")
                if (delay := self.headers.get("retry-after", "")).isdecimal():
                    error.retry_after = float(delay)
                raise error
        if self.status == 413:
            raise ApiError("RESOURCE_EXHAUSTED", f"{node.authority}{node.prefix}: the request is too large for the "
                           "node (limits.message_bytes) or for a proxy in front of it")
        text = " ".join(self.body[:200].decode(errors="replace").split())
        raise ApiError(_PLAIN_CODES.get(self.status, "UNAVAILABLE"),
                       f"{node.authority}{node.prefix}: status {self.status} is not from the Chronos API: {text}")


def is_transient(error: ApiError) -> bool:
    """Returns True if the same request can succeed later or on another node."""
    if error.code == "RESOURCE_EXHAUSTED":
        return error.reason not in ("", "guessing")
    return error.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED", "INTERNAL", "UNKNOWN", "CANCELLED", "DATA_LOSS")


def connection_error(node: Node, error: OSError) -> ApiError:
    advice = "; if the CA is private, set CHRONOS_TLS_CA" if isinstance(error, ssl.SSLCertVerificationError) else ""
    if getattr(error, "verify_code", None) == _CERT_HAS_EXPIRED:
        advice = "; renew the node's certificate, or the copy of its CA in CHRONOS_TLS_CA"
    elif getattr(error, "reason", None) == "SSLV3_ALERT_CERTIFICATE_EXPIRED":
        advice = "; renew this client's certificate"
    return Unreachable("UNAVAILABLE", f"{node.authority}: {str(error) or type(error).__name__}{advice}")


def _left(deadline: float) -> float:
    """Returns the seconds until the deadline. Raises TimeoutError if it has passed."""
    if (left := deadline - time.monotonic()) <= 0:
        raise TimeoutError("timed out")
    return left


def _resolve(node: Node, deadline: float) -> list[Any]:
    """Returns the addresses of a node. The resolver has no timeout, so a thread looks up host names."""
    with contextlib.suppress(socket.gaierror):  # eventlet's replacement has another name for `type`.
        return socket.getaddrinfo(node.host, node.port, 0, socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    addresses: concurrent.futures.Future[list[Any]] = concurrent.futures.Future()

    def look_up() -> None:
        try:
            addresses.set_result(socket.getaddrinfo(node.host, node.port, 0, socket.SOCK_STREAM))
        except Exception as error:
            addresses.set_exception(error)

    threading.Thread(target=look_up, name="chronos-resolver", daemon=True).start()
    try:
        return addresses.result(_left(deadline))
    except concurrent.futures.TimeoutError:
        raise TimeoutError("timed out while resolving the host name") from None


def _open(node: Node, deadline: float) -> socket.socket:
    """Connects to the first address of the node that accepts. The addresses share the time."""
    addresses = _resolve(node, deadline)
    while True:
        seconds = min(_left(deadline) / len(addresses), CONNECT_TIMEOUT)
        try:
            return socket.create_connection(addresses.pop(0)[4][:2], seconds)
        except OSError:
            if not addresses:
                raise


class Transport:
    """Blocking connections. Threads can share a transport, and a forked process opens its own connections."""

    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        self._owner: object = None  # The idle connections are valid only for this process and TLS context.
        self._idle: dict[Node, list[socket.socket]] = {node: [] for node in endpoints.nodes}

    def send(self, request: Request) -> Response:
        """Returns the response. Raises OSError if the connection fails or the time is up."""
        deadline = time.monotonic() + request.timeout
        if self._owner != (owner := (os.getpid(), self._endpoints.tls.get())):
            self.close()
            self._owner = owner
        idle = self._idle[request.node]
        try:
            connection = idle.pop()
        except IndexError:
            connection = self._connect(request.node, deadline)
        response = Response()
        try:
            connection.settimeout(_left(deadline))
            connection.sendall(self._endpoints.encode(request))
            while True:
                connection.settimeout(_left(deadline))
                if response.feed(connection.recv(65536)):
                    break
        except BaseException:
            connection.close()
            self.close()  # The idle connections are probably broken too.
            raise
        if response.reusable and len(idle) < IDLE_MAX:
            idle.append(connection)
        else:
            connection.close()
        return response

    def _connect(self, node: Node, deadline: float) -> socket.socket:
        connection = _open(node, deadline)
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if node.tls and (tls := self._endpoints.tls.get()):
                connection.settimeout(min(_left(deadline), CONNECT_TIMEOUT))
                return tls.wrap_socket(connection, server_hostname=node.host)
        except BaseException:
            connection.close()
            raise
        return connection

    def close(self) -> None:
        for idle in self._idle.values():
            try:
                while True:
                    idle.pop().close()
            except IndexError:
                pass


class _Connection(asyncio.Protocol):
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self.tls = tls
        self.closed = False  # Before Python 3.11, is_closing() stays false after the peer has closed a TLS connection.
        self.response = Response()
        self.waiter: asyncio.Future[None] | None = None
        self.consume: Callable[[bytearray], None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        if self.waiter is None or self.waiter.done():
            self.closed = True
            self.transport.abort()
            return
        try:
            is_complete = self.response.feed(data)
            if self.consume and self.response.status == 200:
                self.consume(self.response.body)
            if is_complete:
                self.waiter.set_result(None)
        except OSError as error:
            self.fail(error)

    def eof_received(self) -> None:
        self.closed = True

    def connection_lost(self, error: Exception | None) -> None:
        self.closed = True
        if error:
            self.fail(ConnectionError(str(error)))
        elif self.waiter:
            self.data_received(b"")

    def fail(self, error: OSError) -> None:
        if self.waiter and not self.waiter.done():
            self.waiter.set_exception(error)


async def connected(opening: Awaitable[T], seconds: float, abort: Callable[[T], None]) -> T:
    """Returns a new connection, or raises OSError. `abort` closes one that is complete after the caller has given up.

    Before Python 3.12, wait_for() ignores a cancellation that coincides with the end of the operation.
    """
    task = asyncio.ensure_future(opening)
    try:
        if not (await asyncio.wait([task], timeout=seconds))[0]:
            raise TimeoutError("timed out while connecting")
    except (asyncio.CancelledError, TimeoutError):
        if task.cancel():
            await asyncio.wait([task])
        if not (task.cancelled() or task.exception()):
            abort(task.result())
        raise
    return task.result()


class AsyncTransport:
    """Connections for asyncio. Each event loop gets its own."""

    def __init__(self, endpoints: Endpoints, idle_max: int = IDLE_MAX) -> None:
        self._endpoints, self._idle_max = endpoints, idle_max
        self._idle: dict[tuple[asyncio.AbstractEventLoop, Node], list[_Connection]] = {}

    async def send(self, request: Request, consume: Callable[[bytearray], None] | None = None) -> Response:
        """Returns the response. Raises OSError if the connection fails or the time is up.

        If the status is 200, `consume` receives the body each time that it grows, and may remove bytes from its start.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + request.timeout
        idle = self._idle.setdefault((loop, request.node), [])
        tls = self._endpoints.tls.get() if request.node.tls else None
        while idle and (idle[-1].closed or idle[-1].tls is not tls):
            idle.pop().transport.abort()
        connection = idle.pop() if idle else await self._connect(request, tls)
        response = connection.response = Response()
        connection.waiter, connection.consume = loop.create_future(), consume
        timer = loop.call_at(deadline, connection.fail, TimeoutError("timed out"))
        try:
            connection.transport.write(self._endpoints.encode(request))
            await connection.waiter
        except BaseException:
            connection.transport.abort()
            raise
        finally:
            timer.cancel()
            connection.waiter = connection.consume = None
        if response.reusable and len(idle) < self._idle_max:
            idle.append(connection)
        else:
            connection.transport.abort()
        return response

    async def _connect(self, request: Request, tls: ssl.SSLContext | None) -> _Connection:
        for key in list(self._idle):
            if key[0].is_closed():
                self._idle.pop(key, None)
        node = request.node
        opening = asyncio.get_running_loop().create_connection(lambda: _Connection(tls), node.host, node.port, ssl=tls)
        return (await connected(opening, min(request.timeout, CONNECT_TIMEOUT), lambda pair: pair[0].abort()))[1]

    async def close(self) -> None:
        """Closes the idle connections of the running loop."""
        for node in self._endpoints.nodes:
            for connection in self._idle.pop((asyncio.get_running_loop(), node), ()):
                connection.transport.abort()
        await asyncio.sleep(0)  # The loop closes the sockets in its next iteration.
