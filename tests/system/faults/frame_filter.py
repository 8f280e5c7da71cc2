"""A proxy on the connections between one node and its peers, which can lose whole frames and keep the connection."""
import contextlib
import socket
import threading

from tests.system.faults.world import GROUP_BASE, LARGE_BYTES, World, iptables
from tests.system.lib.cluster import Node

HEADER_BYTES = 20  # docs/internals/peer-protocol.md describes the header.


class FrameFilter:
    """Receives the connections that are opened after its creation."""

    def __init__(self, w: World, node: Node) -> None:
        self.drops_large = False
        for target in w.nodes:
            listener = socket.create_server(("127.0.0.1", 0))
            threading.Thread(target=self.accept, args=(listener, target.peer_port), daemon=True).start()
            for source in w.nodes if target is node else [node]:
                iptables("-t", "nat", "-A", "OUTPUT", "-p", "tcp", "--dport", target.peer_port, "-m", "owner",
                         "--gid-owner", GROUP_BASE + source.id, "-j", "REDIRECT", "--to-ports",
                         listener.getsockname()[1])

    def accept(self, listener: socket.socket, port: int) -> None:
        while True:
            client = listener.accept()[0]
            try:
                server = socket.create_connection(("127.0.0.1", port))
            except OSError:
                client.close()
                continue
            for ends in (client, server), (server, client):
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError), source.makefile("rb") as stream:
            while len(header := stream.read(HEADER_BYTES)) == HEADER_BYTES:
                payload = stream.read(int.from_bytes(header[8:12], "little"))
                if not self.drops_large or len(payload) < LARGE_BYTES:
                    target.sendall(header + payload)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
