#!/usr/bin/env tools/python
"""The public interoperability cases of gRPC with the Python package as the client.

Goal: unary and streaming calls, metadata, statuses, cancelling and deadlines are as every client of
gRPC expects them. Method: the cases of github.com/grpc/grpc, doc/interop-test-descriptions.md,
against tests/unit/net/rpc/interop_server.c, which says how its messages are made.
"""
import os
import pathlib
import shutil
import struct
import subprocess
import threading

import grpc

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, temporary_directory

SERVER = pathlib.Path(BIN).parent / "tests" / "interop_server"
SPECIAL = "\t\ntest with whitespace\r\nand Unicode BMP \u263a and non-BMP \U0001f608\t\n"
CODE = grpc.StatusCode
# After this an answer is missing, not late: nothing here is about speed.
LONG_S = 120


def sizes(*n, payload=0):
    return bytes([0, len(n)]) + struct.pack(f">{len(n)}I", *n) + bytes(payload)


def status(code, text):
    return bytes([1, code]) + text.encode()


def ends(call):
    """(code, text)"""
    try:
        call()
    except grpc.RpcError as e:
        return e.code(), e.details()
    return CODE.OK, ""


def test_cases(c, channel):
    def method(kind, name):
        return getattr(channel, kind)("/grpc.testing.TestService/" + name)
    unary, duplex = method("unary_unary", "Unary"), method("stream_stream", "Duplex")
    output, given = method("unary_stream", "Output"), method("stream_unary", "Input")
    c.equal("empty_unary", unary(b"", timeout=LONG_S), b"")
    c.equal("large_unary", len(unary(sizes(314159, payload=271828 - 6), timeout=LONG_S)), 314159)
    c.equal("client_streaming", len(given(iter([bytes(n) for n in (27182, 8, 1828, 45904)]),
                                          timeout=LONG_S)), 74922)
    c.equal("server_streaming", [len(m) for m in output(sizes(31415, 9, 2653, 58979),
                                                        timeout=LONG_S)], [31415, 9, 2653, 58979])
    pairs = ((31415, 27182), (9, 8), (2653, 1828), (58979, 45904))
    seen, answers = [], None

    def requests():
        for i, (response, request) in enumerate(pairs):
            checks.wait_for(lambda i=i: len(seen) == i, LONG_S, 0.001)
            yield sizes(response, payload=request)
    answers = duplex(requests(), timeout=LONG_S)
    for m in answers:
        seen.append(len(m))
    c.equal("ping_pong", seen, [p[0] for p in pairs])
    c.equal("empty_stream", list(duplex(iter([]), timeout=LONG_S)), [])
    call = duplex(iter([sizes(10)]), timeout=LONG_S, metadata=(("echo-bin", b"\xab\xab\xab\0"),))
    c.equal("custom_metadata", (len(list(call)), dict(call.trailing_metadata()).get("echo-bin")),
            (1, b"\xab\xab\xab\0"))
    wish = status(2, "test status message")
    c.equal("status_code_and_message, unary", ends(lambda: unary(wish, timeout=LONG_S)),
            (CODE.UNKNOWN, "test status message"))
    c.equal("status_code_and_message, stream",
            ends(lambda: list(duplex(iter([wish]), timeout=LONG_S))), (CODE.UNKNOWN, "test status message"))
    c.equal("special_status_message", ends(lambda: unary(status(2, SPECIAL), timeout=LONG_S)),
            (CODE.UNKNOWN, SPECIAL))
    c.equal("unimplemented_method",
            ends(lambda: method("unary_unary", "No")(b"", timeout=LONG_S))[0], CODE.UNIMPLEMENTED)
    c.equal("unimplemented_service",
            ends(lambda: channel.unary_unary("/grpc.testing.No/Unary")(b"", timeout=LONG_S))[0],
            CODE.UNIMPLEMENTED)


def test_ends(c, channel):
    duplex = channel.stream_stream("/grpc.testing.TestService/Duplex")
    given = channel.stream_unary("/grpc.testing.TestService/Input")

    over = threading.Event()

    def waiting(*first):
        yield from first
        over.wait()
    call = given.future(waiting(), timeout=LONG_S)
    call.cancel()
    c.equal("cancel_after_begin", call.code(), CODE.CANCELLED)
    call = duplex(waiting(sizes(31415)), timeout=LONG_S)
    c.equal("cancel_after_first_response: the response", len(next(call)), 31415)
    call.cancel()
    c.equal("cancel_after_first_response", call.code(), CODE.CANCELLED)
    silent = channel.unary_unary("/grpc.testing.TestService/Silent")
    c.equal("timeout_on_sleeping_server", ends(lambda: silent(b"", timeout=0.05))[0],
            CODE.DEADLINE_EXCEEDED)
    late = duplex(waiting(sizes(9)), timeout=0.2)
    c.equal("the same for a stream that has begun", ends(lambda: list(late))[0],
            CODE.DEADLINE_EXCEEDED)
    over.set()


def test_compressed(c, port):
    """client_compressed_unary, client_compressed_streaming and their answers; deflate, which is not
    taken."""
    def channel(how):
        return grpc.insecure_channel(f"127.0.0.1:{port}", compression=how)
    with channel(grpc.Compression.Gzip) as to:
        unary = to.unary_unary("/grpc.testing.TestService/Unary")
        c.equal("client_compressed_unary", [len(unary(sizes(n, payload=271828), timeout=LONG_S))
                                            for n in (5, 20000, 314159)], [5, 20000, 314159])
        given = to.stream_unary("/grpc.testing.TestService/Input")
        c.equal("client_compressed_streaming", len(given(iter([bytes(27182), bytes(45904)]),
                                                         timeout=LONG_S)), 73086)
        output = to.unary_stream("/grpc.testing.TestService/Output")
        c.equal("server_compressed_streaming", [len(m) for m in output(
            sizes(31415, 9, 92653), timeout=LONG_S)], [31415, 9, 92653])
        c.equal("more than a message may have", ends(lambda: unary(bytes(5 << 20), timeout=LONG_S))[
            0], CODE.RESOURCE_EXHAUSTED)
    with channel(grpc.Compression.Deflate) as to:
        unary = to.unary_unary("/grpc.testing.TestService/Unary")
        c.equal("deflate is refused", ends(lambda: unary(sizes(5, payload=5000), timeout=LONG_S))[
            0], CODE.UNIMPLEMENTED)


def test_large_metadata(c, channel):
    """Oversized metadata fails only its call, unless one header exceeds nghttp2's 64 KiB."""
    unary = channel.unary_unary("/grpc.testing.TestService/Unary")
    duplex = channel.stream_stream("/grpc.testing.TestService/Duplex")
    go_on = threading.Event()

    def requests():
        yield sizes(7)
        go_on.wait()
        yield sizes(8)
    other = duplex(requests(), timeout=LONG_S)
    c.equal("a stream has begun", len(next(other)), 7)
    for name, metadata in (("200 keys of 1,000 bytes", [(f"x{i}", "y" * 1000) for i in range(200)]),
                           ("one value of 60,000 bytes", [("x", "y" * 60000)]),
                           ("40,000 bytes in binary", [("x-bin", b"y" * 40000)]),
                           ("20,000 bytes", [("x", "y" * 20000)])):
        c.equal(name, ends(lambda m=metadata: unary(b"", metadata=m, timeout=LONG_S)),
                (CODE.RESOURCE_EXHAUSTED, "the request metadata is too large"))
    go_on.set()
    c.equal("the stream goes on", [len(m) for m in other], [8])
    c.equal("one value of 200,000 bytes closes the connection",
            ends(lambda: unary(b"", metadata=[("x", "y" * 200000)], timeout=LONG_S))[0],
            CODE.UNAVAILABLE)
    c.equal("the client reconnects", len(unary(sizes(9), timeout=LONG_S, wait_for_ready=True)), 9)


def test_go(c, directory, plain, sealed, cert):
    """The same cases with Debian's gRPC for Go, where it is installed."""
    gopath = pathlib.Path("/usr/share/gocode")
    if not shutil.which("go") or not (gopath / "src/google.golang.org/grpc").exists():
        raise checks.Skip("golang-go and golang-google-grpc-dev are not installed")
    source = pathlib.Path(__file__).parent / "client_go" / "interop.go"
    built = subprocess.run(
        ["go", "build", "-o", f"{directory}/interop", str(source)], capture_output=True, text=True,
        env=dict(os.environ, GO111MODULE="off", GOPATH=str(gopath), GOFLAGS="-p=1"))
    if not c.check("Go: the client builds", built.returncode == 0, built.stderr[-500:]):
        return
    for name, args in (("plain", [f"127.0.0.1:{plain}"]), ("TLS", [f"localhost:{sealed}", cert])):
        done = subprocess.run([f"{directory}/interop", *args], capture_output=True, text=True,
                              timeout=LONG_S)
        c.check(f"Go, {name}: {done.stdout.count('ok ')} cases", done.returncode == 0,
                done.stdout + done.stderr[-500:])


def certificate(directory):
    """The paths of a certificate for localhost that signed itself, and of its key."""
    cert, key = f"{directory}/cert.pem", f"{directory}/key.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                    "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", "/CN=localhost",
                    "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1", "-keyout", key, "-out",
                    cert], check=True, capture_output=True)
    return cert, key


def start(*files):
    server = processes.start([str(SERVER), *files], stdout=subprocess.PIPE, text=True)
    return int(server.stdout.readline())


if __name__ == "__main__":
    scratch = temporary_directory()
    files = certificate(scratch)
    plain, sealed = start(), start(*files)
    trust = grpc.ssl_channel_credentials(pathlib.Path(files[0]).read_bytes())
    with grpc.insecure_channel(f"127.0.0.1:{plain}") as to_plain, \
            grpc.secure_channel(f"localhost:{sealed}", trust) as to_sealed:
        checks.run(*checks.bind(to_plain, test_cases, test_ends, test_large_metadata),
                   lambda c: test_compressed(c, plain),
                   *checks.bind(to_sealed, test_cases, test_ends),
                   lambda c: test_go(c, scratch, plain, sealed, files[0]))
