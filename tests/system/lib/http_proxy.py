"""An HTTP/1.1 proxy that passes requests to its nodes in rotation, and loses selected responses or all traffic."""
import contextlib
import json
import re
import socket
import threading


def _read_message(stream):
    """Returns the head and the body of the next message, which must have a Content-Length or no body."""
    head = b""
    while (line := stream.readline()) != b"\r\n":
        if not line:
            raise ConnectionError
        head += line
    length = re.search(rb"^content-length: *(\d+)", head, re.I | re.M)
    return head + line, stream.read(int(length[1])) if length else b""


def _relay(stream, client):
    with contextlib.suppress(OSError, ValueError):
        while data := stream.read1():
            client.sendall(data)


class HttpProxy:
    def __init__(self, *node_ports):
        self._node_ports = node_ports
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._lock = threading.Lock()
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.losses = []  # The pending calls of lose().
        self.partitioned = False  # If true, no request reaches the node.
        self.interim = b""  # These bytes precede each response.
        self.rename = (b"", b"")  # In each request, the second text replaces the first. Their lengths must be equal.
        self.rewrite = None  # A regular expression and its replacement, for the body of each response.
        self.requests = 0
        self.connections = 0  # The number of accepted connections.
        self.streams = []  # The request line of each request for an event stream.
        self._holds = []
        self._connections = [self._listener]
        threading.Thread(target=self._accept, daemon=True).start()

    def lose(self, field):
        """Closes the connection instead of passing on the next response in which this JSON field is not empty.

        A minimal acknowledgement has no such field, so "reports" selects the response to a request with reports."""
        with self._lock:
            self.losses.append(field)

    def hold(self, text):
        """Delays the requests that contain the text. Returns events for the first arrival and for releasing them."""
        arrived, released = threading.Event(), threading.Event()
        self._holds.append((text.encode(), arrived, released))
        return arrived, released

    def close(self):
        """Closes all connections in both directions, and refuses new ones."""
        self.partitioned = True
        for connection in self._connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _await_release(self, request):
        for text, arrived, released in list(self._holds):
            if text in request:
                arrived.set()
                released.wait()

    def _is_lost(self, request, response):
        with self._lock, contextlib.suppress(ValueError):
            for field in self.losses:
                if json.loads(response).get(field) or field == "reports" and json.loads(request or "{}").get(field):
                    self.losses.remove(field)
                    return True
        return False

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()
                self.connections += 1

    def _serve(self, client):
        with contextlib.suppress(OSError), client, client.makefile("rb") as requests, contextlib.ExitStack() as stack:
            nodes = [stack.enter_context(socket.create_connection(("127.0.0.1", port))) for port in self._node_ports]
            streams = [(node, stack.enter_context(node.makefile("rb"))) for node in nodes]
            self._connections += client, *nodes
            while True:
                request = _read_message(requests)
                self.requests += 1
                if request[0].startswith(b"GET /v1/jobs/events"):
                    self.streams.append(request[0].partition(b"\r\n")[0].decode())
                if self.partitioned:
                    continue
                self._await_release(b"".join(request))
                node, responses = streams[self.requests % len(streams)]
                node.sendall(b"".join(request).replace(*self.rename))
                head, body = _read_message(responses)
                if b"text/event-stream" in head:
                    client.sendall(head)
                    threading.Thread(target=_relay, args=(responses, client), daemon=True).start()
                    try:
                        requests.read(1)  # The client ends a stream by closing the connection.
                    finally:
                        node.shutdown(socket.SHUT_RDWR)
                    return
                if self._is_lost(request[1], body):
                    return
                if rewrite := self.rewrite:
                    body = re.sub(*rewrite, body)
                    head = re.sub(rb"(?im)^(content-length: *)\d+", rb"\g<1>%d" % len(body), head)
                client.sendall(self.interim + head + body)
