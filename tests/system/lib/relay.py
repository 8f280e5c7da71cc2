"""Forwards TCP connections from one loopback port to another: relay.py FROM TO.

Stopping this process cuts the connections off as a partition does: nothing arrives, and nothing is refused.
"""
import select
import socket
import sys


def main():
    listener = socket.create_server(("127.0.0.1", int(sys.argv[1])), backlog=1024)
    other_end = {}
    while True:
        ready = select.select([listener, *other_end], [], [])[0][0]
        if ready is listener:
            client, server = listener.accept()[0], socket.socket()
            server.connect_ex(("127.0.0.1", int(sys.argv[2])))  # After a refusal, the first read fails.
            for end in client, server:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            other_end |= {client: server, server: client}
            continue
        try:
            data = ready.recv(1 << 16)
            other_end[ready].sendall(data)
        except OSError:
            data = b""
        if not data:
            for end in ready, other_end[ready]:
                del other_end[end]
                end.close()


if __name__ == "__main__":
    main()
