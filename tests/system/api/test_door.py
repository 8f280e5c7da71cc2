#!/usr/bin/env tools/python
"""The client port as strangers see it: HTTP/1.1, HTTP/2 frame by frame, and what guards it.

Goal: probes get their answers over both; each rule of RFC 9113 that a client can break costs it the
stream or the connection, with the error code that the RFC names; floods and clients that do not read
cost others nothing. Method: frames made by hand against a real node; after each case a new client
must be served.
"""
import gzip
import http.client
import socket
import struct

from hpack import Decoder, Encoder

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import Cluster

DATA, HEADERS, PRIORITY, RST, SETTINGS, PUSH, PING, GOAWAY, WINDOW, CONTINUATION = range(10)
END_STREAM, ACK, END_HEADERS, PADDED = 1, 1, 4, 8
(NO_ERROR, PROTOCOL, INTERNAL, FLOW, TIMEOUT, CLOSED, SIZE, REFUSED, CANCEL, COMPRESSION, _, CALM,
 _, _) = range(14)
NAMES = {DATA: "DATA", RST: "RST_STREAM", GOAWAY: "GOAWAY"}
# After this an answer is missing, not late: nothing here is about speed.
HANGS_S = 120


class Conn:
    """One connection, frames by hand."""

    def __init__(self, port, greet=True, settings=b""):
        self.socket = socket.create_connection(("127.0.0.1", port), HANGS_S)
        self.encoder, self.decoder = Encoder(), Decoder()
        self.data = b""
        if greet:
            self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            self.send(SETTINGS, 0, 0, settings)

    def send(self, kind, flags, stream, payload=b"", length=None):
        n = len(payload) if length is None else length
        try:
            self.socket.sendall(struct.pack(">I", n)[1:] + bytes([kind, flags]) +
                                struct.pack(">I", stream) + payload)
        except OSError:
            pass  # closed by the node: the answer has been sent before

    def fields(self, path="/grpc.health.v1.Health/Check", method="POST", more=()):
        return [(":method", method), (":scheme", "http"), (":path", path), (":authority", "x"),
                ("te", "trailers"), ("content-type", "application/grpc"), *more]

    def call(self, stream, flags=END_HEADERS, fields=None, **named):
        self.send(HEADERS, flags, stream,
                  self.encoder.encode(fields or self.fields(**named), huffman=False))

    def check(self, stream):
        """A whole health check."""
        self.call(stream)
        self.send(DATA, END_STREAM, stream, bytes(5))

    def frames(self, until):
        """What comes, up to the first frame that @until wants; None at the end when none did."""
        while True:
            while len(self.data) >= 9:
                n = int.from_bytes(self.data[:3], "big")
                if len(self.data) < 9 + n:
                    break
                kind, flags = self.data[3], self.data[4]
                stream = int.from_bytes(self.data[5:9], "big")
                payload, self.data = self.data[9:9 + n], self.data[9 + n:]
                if kind == HEADERS:
                    payload = dict(self.decoder.decode(payload))
                if until(kind, flags, stream, payload):
                    return kind, flags, stream, payload
            try:
                got = self.socket.recv(65536)
            except OSError:
                got = b""
            if not got:
                return None
            self.data += got

    def error(self):
        """(kind, code) of the GOAWAY or reset that answers a mistake."""
        f = self.frames(lambda kind, *_: kind in (GOAWAY, RST))
        if not f:
            return "closed", None
        return NAMES[f[0]], int.from_bytes(f[3][-4:] if f[0] == RST else f[3][4:8], "big")

    def status(self, stream):
        f = self.frames(lambda kind, flags, s, _: kind == HEADERS and s == stream and
                        flags & END_STREAM)
        return f and f[3].get("grpc-status")


def test_http1(c, w):
    node = w.nodes[0]

    def get(path, method="GET"):
        h = http.client.HTTPConnection("127.0.0.1", node.port, timeout=HANGS_S)
        h.request(method, path)
        r = h.getresponse()
        return r.status, r.read()
    c.equal("GET /healthz", get("/healthz"), (200, b"ok\n"))
    c.equal("GET /readyz", get("/readyz"), (200, b"ok\n"))
    c.equal("HEAD /readyz", get("/readyz", "HEAD"), (200, b""))
    c.equal("GET of what is not there is 404", get("/nothing")[0], 404)
    c.equal("POST is 405", get("/healthz", "POST")[0], 405)
    h = http.client.HTTPConnection("127.0.0.1", node.port, timeout=HANGS_S)
    for _ in range(3):
        h.request("GET", "/healthz")
        r = h.getresponse()
        c.check("one connection serves several requests", r.read() == b"ok\n" and not r.will_close)
    con = Conn(node.port)
    con.call(1, END_HEADERS | END_STREAM, path="/readyz", method="GET")
    head = con.frames(lambda kind, *_: kind == HEADERS)
    body = con.frames(lambda kind, *_: kind == DATA)
    c.check("GET /readyz over HTTP/2", head and head[3][":status"] == "200" and
            body and body[3] == b"ok\n" and body[1] & END_STREAM, (head, body))


def test_not_ready(c):
    w = Cluster(3, start=False, workers=False)
    node = w.nodes[0]
    node.start()

    def get(path):
        try:
            h = http.client.HTTPConnection("127.0.0.1", node.port, timeout=HANGS_S)
            h.request("GET", path)
            r = h.getresponse()
            return r.status, r.read()
        except OSError:
            return None
    c.check("one node of three: alive", checks.poll_for(lambda: get("/healthz"), 10) ==
            (200, b"ok\n"), node.log()[-500:])
    c.equal("and not ready", get("/readyz"), (503, b"this node has no leader\n"))
    w.stop()


# What a client may not do: a name, what is sent, the answer. RFC 9113, by section.
def rules():
    def setting(number, value):
        return struct.pack(">HI", number, value)

    def with_fields(*fields):
        return lambda k: k.call(1, fields=list(fields))

    def then(*steps):
        return lambda k: [step(k) for step in steps]

    def f(*frame, **named):
        return lambda k: k.send(*frame, **named)

    def call(k):
        k.call(1)
    usual = Conn.fields(None)
    g, r = "GOAWAY", "RST_STREAM"
    return [
        ("4.2 a frame above the limit", then(call, f(DATA, 0, 1, bytes(20000))), g, SIZE),
        ("4.3 headers that cannot be unpacked", f(HEADERS, 5, 1, b"\xff\xff\xff\xff\xff"), g,
         COMPRESSION),
        ("5.1 data on a stream that never was", f(DATA, 0, 1, b"x"), g, PROTOCOL),
        ("5.1 a reset of such a stream", f(RST, 0, 1, bytes(4)), g, PROTOCOL),
        ("5.1 data after the end", then(lambda k: k.call(1, path="/grpc.health.v1.Health/Watch"),
                                        f(DATA, END_STREAM, 1, bytes(5)), f(DATA, 0, 1, b"x")), g,
         CLOSED),
        ("5.1.1 an even number", lambda k: k.call(2), g, PROTOCOL),
        ("6.3 a priority of the connection", f(PRIORITY, 0, 0, bytes(5)), g, PROTOCOL),
        ("6.1 data of the connection", f(DATA, 0, 0, b"x"), g, PROTOCOL),
        ("6.1 more padding than data", then(call, f(DATA, PADDED, 1, b"\x09x")), g, PROTOCOL),
        ("6.2 another frame between headers", then(lambda k: k.call(1, 0), f(PING, 0, 0, bytes(8))),
         g, PROTOCOL),
        ("6.4 a reset of the connection", f(RST, 0, 0, bytes(4)), g, PROTOCOL),
        ("6.4 a short reset", then(call, f(RST, 0, 1, bytes(3))), g, SIZE),
        ("6.5 settings with an odd length", f(SETTINGS, 0, 0, bytes(5)), g, SIZE),
        ("6.5 settings of a stream", f(SETTINGS, 0, 1, b""), g, PROTOCOL),
        ("6.5 an acknowledgement with content", f(SETTINGS, ACK, 0, bytes(6)), g, SIZE),
        ("6.5.2 ENABLE_PUSH of 2", f(SETTINGS, 0, 0, setting(2, 2)), g, PROTOCOL),
        ("6.5.2 a window of 2 GiB", f(SETTINGS, 0, 0, setting(4, 1 << 31)), g, FLOW),
        ("6.5.2 frames of 100 bytes", f(SETTINGS, 0, 0, setting(5, 100)), g, PROTOCOL),
        ("6.6 a push by the client", then(call, f(PUSH, 4, 1, struct.pack(">I", 2))), g, PROTOCOL),
        ("6.7 a ping of 6 bytes", f(PING, 0, 0, bytes(6)), g, SIZE),
        ("6.7 a ping of a stream", f(PING, 0, 1, bytes(8)), g, PROTOCOL),
        ("6.8 a GOAWAY of a stream", f(GOAWAY, 0, 1, bytes(8)), g, PROTOCOL),
        ("6.9 a connection's window grows by nothing", f(WINDOW, 0, 0, bytes(4)), g, PROTOCOL),
        ("6.9 a stream's window grows by nothing", then(call, f(WINDOW, 0, 1, bytes(4))), g,
         PROTOCOL),
        ("6.9 a short one", f(WINDOW, 0, 0, bytes(3)), g, SIZE),
        ("6.9.1 a connection's window overflows", then(f(WINDOW, 0, 0, b"\x7f\xff\xff\xff"),
                                                       f(WINDOW, 0, 0, b"\x7f\xff\xff\xff")), g, FLOW),
        ("6.9.1 a stream's window overflows", then(call, f(WINDOW, 0, 1, b"\x7f\xff\xff\xff")), r,
         FLOW),
        ("6.10 a continuation of nothing", f(CONTINUATION, 4, 1, b""), g, PROTOCOL),
        ("8.2 an upper-case name", with_fields(*usual, ("X-A", "b")), r, PROTOCOL),
        ("8.2.2 a header of the connection", with_fields(*usual, ("connection", "close")), r, PROTOCOL),
        ("8.2.2 te other than trailers", with_fields(*usual[:4], ("te", "gzip")), r, PROTOCOL),
        ("8.3 an unknown pseudo-header", with_fields((":x", "y"), *usual), r, PROTOCOL),
        ("8.3 a pseudo-header behind others", with_fields(*usual[1:], usual[0]), r, PROTOCOL),
        ("8.3.1 no path", with_fields(*usual[:2], *usual[3:]), r, PROTOCOL),
        ("8.3.1 an empty path", with_fields(*usual[:2], (":path", ""), *usual[3:]), r, PROTOCOL),
        ("8.3.1 two methods", with_fields(usual[0], *usual), r, PROTOCOL),
        ("8.1.1 less data than announced", then(with_fields(*usual, ("content-length", "9")),
                                                f(DATA, END_STREAM, 1, bytes(5))), r, PROTOCOL),
    ]


def test_rules(c, w):
    port = w.nodes[0].port
    for name, act, kind, code in rules():
        con = Conn(port)
        con.frames(lambda k, flags, *_: k == SETTINGS and flags & ACK)
        act(con)
        c.equal(f"{name}: {kind} {code}", con.error(), (kind, code))
        con.socket.close()
    con = Conn(port)
    con.check(1)
    c.equal("others are served", con.status(1), "0")


def test_allowed(c, w):
    """What looks odd and is right."""
    port = w.nodes[0].port
    con = Conn(port, settings=struct.pack(">HI", 4, 3) + struct.pack(">HI", 0x7777, 1))
    con.send(0x77, 0, 0, b"unknown frame")
    con.send(PING, 0, 0, b"12345678")
    pong = con.frames(lambda kind, flags, *_: kind == PING and flags & ACK)
    c.check("a ping is answered with its own bytes", pong and pong[3] == b"12345678", pong)
    con.check(1)
    sizes = []
    for _ in range(3):
        f = con.frames(lambda kind, *_: kind == DATA)
        sizes.append(f and len(f[3]))
        con.send(WINDOW, 0, 1, struct.pack(">I", 3))
    c.check("a window of 3 bytes is kept", sizes == [3, 3, 1], sizes)
    c.equal("and the answer arrives", con.status(1), "0")
    con.call(3, 0)
    con.send(CONTINUATION, END_HEADERS, 3, con.encoder.encode([("a", "b")]))
    con.send(DATA, 0, 3, bytes(2))
    con.send(DATA, PADDED | END_STREAM, 3, b"\x04" + bytes(3) + bytes(4))
    con.send(WINDOW, 0, 3, struct.pack(">I", 100))
    c.equal("headers in two frames, a message in two, with padding", con.status(3), "0")


def test_refusals(c, w):
    """Answers of gRPC to what is no good call."""
    con = Conn(w.nodes[0].port)

    def ends_with(stream, want, name, key="grpc-status"):
        f = con.frames(lambda kind, flags, s, _: kind == HEADERS and s == stream and
                       (flags & END_STREAM or key == ":status"))
        c.check(name, f and f[3].get(key) == want, f)
        return f and f[3]
    con.call(1, END_HEADERS | END_STREAM, path="/no/such")
    ends_with(1, "12", "an unknown method: UNIMPLEMENTED")
    con.call(5, END_HEADERS | END_STREAM)
    ends_with(5, "13", "no message: INTERNAL")
    con.call(7, fields=con.fields()[:5] + [("content-type", "text/html")])
    ends_with(7, "415", "another content type: 415", ":status")
    con.call(9, END_HEADERS | END_STREAM, more=[(f"x{i}", "y" * 1000) for i in range(16)])
    ends_with(9, "8", "headers above 16 KiB: RESOURCE_EXHAUSTED")
    con.call(11, more=[("grpc-timeout", "50m")], path="/chronos.v1.JobService/SubmitJob")
    ends_with(11, "4", "a request that does not end in its time: DEADLINE_EXCEEDED")
    con.call(13, more=[("grpc-timeout", "300m")], path="/grpc.health.v1.Health/Watch")
    con.send(DATA, END_STREAM, 13, bytes(5))
    ends_with(13, "4", "so does a stream that has begun, and not with a reset")
    con.check(15)
    ends_with(15, "0", "the connection serves on")


def test_long_header(c, w):
    """A header value of up to 64 KiB fails its call. A longer one closes the connection."""
    con = Conn(w.nodes[0].port)

    def call(stream, value_bytes):
        block = con.encoder.encode(con.fields(more=[("x", "y" * value_bytes)]), huffman=False)
        for at in range(0, len(block), 16384):
            con.send(CONTINUATION if at else HEADERS, END_HEADERS if at + 16384 >= len(block) else 0,
                     stream, block[at:at + 16384])
    call(1, 65536)
    c.equal("65,536 bytes: RESOURCE_EXHAUSTED", con.status(1), "8")
    con.check(3)
    c.equal("the connection stays open", con.status(3), "0")
    call(5, 65537)
    c.equal("65,537 bytes: COMPRESSION_ERROR", con.error(), ("GOAWAY", COMPRESSION))
    c.equal("the connection is closed", con.error(), ("closed", None))
    con = Conn(w.nodes[0].port)
    con.check(1)
    c.equal("a new connection is served", con.status(1), "0")


def message(data, packed=False):
    return bytes([packed]) + struct.pack(">I", len(data)) + data


def test_gzip(c, w):
    """doc/compression.md of gRPC, and what unpacks to more than it may."""
    node = w.nodes[0]
    con = Conn(node.port)

    def ask(stream, data, path="/grpc.health.v1.Health/Check", **headers):
        """All headers of the answer, and its data."""
        con.call(stream, path=path, more=[(k.replace("_", "-"), v) for k, v in headers.items()])
        for at in range(0, len(data), 16384):
            con.send(DATA, END_STREAM if at + 16384 >= len(data) else 0, stream,
                     data[at:at + 16384])
        fields, body = {}, b""
        while "grpc-status" not in fields:
            f = con.frames(lambda kind, _, s, __: s == stream and kind in (HEADERS, DATA))
            if not f:
                return fields, body
            if f[0] == HEADERS:
                fields.update(f[3])
            else:
                body += f[3]
        return fields, body
    empty = message(gzip.compress(b""), True)
    said, body = ask(1, empty, grpc_encoding="gzip")
    c.check("gzip is taken; who does not say that it takes it gets plain answers",
            said.get("grpc-status") == "0" and "grpc-encoding" not in said and body[:1] == b"\0",
            (said, body))
    said, _ = ask(3, empty, grpc_encoding="deflate")
    c.equal("another encoding: UNIMPLEMENTED, and what is accepted",
            (said.get("grpc-status"), said.get("grpc-accept-encoding")), ("12", "identity,gzip"))
    c.equal("compressed, and nobody says how: INTERNAL", ask(5, empty)[0].get("grpc-status"), "13")
    c.equal("the same with `identity`", ask(7, empty, grpc_encoding="identity")[0].get(
        "grpc-status"), "13")
    c.equal("no gzip: INTERNAL", ask(9, message(b"abc", True), grpc_encoding="gzip")[0].get(
        "grpc-status"), "13")
    for _ in range(20):
        node.client.submit(rpc.shell("true # " + "x" * 500), timeout=HANGS_S)
    jobs = "/chronos.v1.JobService/ListJobs"
    said, body = ask(11, message(b""), jobs, grpc_encoding="gzip",
                     grpc_accept_encoding="identity, deflate,gzip")
    c.check("who takes it and sends it gets gzip", said.get("grpc-encoding") == "gzip" and
            body[:1] == b"\1", (said, body[:9]))
    whole = gzip.decompress(body[5:])
    c.check("which is the answer", len(rpc.service_pb.ListJobsResponse.FromString(whole).jobs) >= 20
            and len(body) < len(whole) / 5, (len(body), len(whole)))
    said, body = ask(13, message(b""), jobs, grpc_accept_encoding="identity, deflate, gzip")
    c.check("who only takes it does not", "grpc-encoding" not in said and body[:1] == b"\0", said)
    rss = processes.rss_kib(node.pid)
    bomb = message(gzip.compress(bytes(64 << 20), 1), True)
    said = [ask(i, bomb, grpc_encoding="gzip")[0].get("grpc-status") for i in range(15, 35, 2)]
    c.equal("64 MiB of zeros in 300 KiB: RESOURCE_EXHAUSTED", said, ["8"] * 10)
    grown = processes.rss_kib(node.pid) - rss
    c.check("and memory for no more than a message", grown < 16 * 1024, f"{grown} KiB")
    con.check(35)
    c.equal("the connection serves on", con.status(35), "0")


def test_floods(c, w):
    """Resets without end, and clients that do not read, beside one that works."""
    node = w.nodes[0]
    client = node.client
    rss = processes.rss_kib(node.pid)
    con = Conn(node.port)
    for i in range(3000):
        con.call(2 * i + 1)
        con.send(RST, 0, 2 * i + 1, struct.pack(">I", CANCEL))
    c.equal("3,000 resets: the connection ends", con.error()[0], "GOAWAY")
    con = Conn(node.port)
    for i in range(3000):  # each makes the node reset a stream
        con.call(2 * i + 1)
        con.send(WINDOW, 0, 2 * i + 1, b"\x7f\xff\xff\xff")
    end = con.frames(lambda kind, *_: kind == GOAWAY)
    c.check("3,000 mistakes that make the node reset: it ends, too", end and
            end[3][4:8] == struct.pack(">I", CALM), end)
    for _ in range(200):
        client.submit(rpc.shell("x" * 60000), timeout=HANGS_S)
    deaf = []
    for _ in range(20):
        k = Conn(node.port, settings=struct.pack(">HI", 4, (1 << 31) - 1))
        k.send(WINDOW, 0, 0, struct.pack(">I", 1 << 30))
        for s in range(50):
            k.call(2 * s + 1, path="/chronos.v1.JobService/ListJobs")
            k.send(DATA, END_STREAM, 2 * s + 1, b"\0\0\0\0\3\x08\xe8\x07")
        deaf.append(k)
    served = sum(bool(client.submit(rpc.noop(), timeout=HANGS_S).job_id) for _ in range(50))
    c.equal("20 clients that ask for much and do not read: others are served", served, 50)
    grown = processes.rss_kib(node.pid) - rss
    c.check("and memory is bounded", grown < 400 * 1024, f"{grown} KiB")
    for k in deaf:
        k.socket.close()


if __name__ == "__main__":
    world = Cluster(1, workers=False)
    checks.run(*checks.bind(world, test_http1, test_rules, test_allowed, test_refusals,
                             test_long_header, test_gzip, test_floods),
               test_not_ready, on_failure=world.print_logs)
