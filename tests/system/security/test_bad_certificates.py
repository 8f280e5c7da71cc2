#!/usr/bin/env tools/python
"""Nobody gets in with a bad certificate, at the port for clients or at the one for nodes.

Goal: each kind of bad certificate is refused at both ports, and the log names the reason; the good
one gets in before and after. Method: one node with tls.peers=required, a handshake for each kind.
"""
import socket
import ssl
import sys
import warnings

from tests.system.lib import checks
from tests.system.lib.certificates import authority, certificate, damage, path
from tests.system.lib.cluster import Cluster

# What there is, how it is made, what the log says of it.
KINDS = (
    ("none", None, "did not return a certificate"),
    ("stranger", {"by": "other"}, "issuer"),
    ("itself", None, "self-signed"),
    ("by-a-leaf", {"by": "good"}, "issuer"),
    ("expired", {"clock": "-10 days"}, "expired"),
    ("not-yet", {"clock": "+5 days"}, "not yet valid"),
    ("for-servers", {"usage": "serverAuth"}, "purpose"),
    ("for-mail", {"usage": "emailProtection"}, "purpose"),
    ("damaged", {}, "signature"),
    ("sha1", {"digest": "-sha1"}, "digest algorithm too weak"),
    ("short-key", {"key": ("-newkey", "rsa:1024")}, "certificate key too weak"),
    ("unknown-rule", {"more": "1.2.3.4=critical,ASN1:UTF8String:x\n"}, "critical extension"),
    ("old-tls", {}, "protocol"),
)


def shake_hands(port, name, old=ssl.TLSVersion.TLSv1_2):
    """What the node sends afterwards, or why it does not."""
    context = ssl.create_default_context(cafile=path("ca.pem"))
    context.set_ciphers("DEFAULT@SECLEVEL=0")  # this side takes everything
    if name == "old-tls":
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            context.minimum_version = context.maximum_version = old
    if name != "none":
        context.load_cert_chain(path(f"{name}.pem"), path(f"{name}.key"))
    try:
        with socket.create_connection(("127.0.0.1", port), 5) as raw, \
                context.wrap_socket(raw, server_hostname="127.0.0.1") as s:
            s.sendall(b"GET /readyz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            return s.recv(4096).decode()
    except OSError as e:
        return str(e)


def is_ready(node):
    return shake_hands(node.port, "good").startswith("HTTP/1.1 200")


def test_kinds(c, w):
    node = w.nodes[0]
    for name, _, words in KINDS:
        for port, line in ((node.port, "rejected a client connection"),
                           (node.peer_port, "rejected a peer connection")):
            before = len(node.log())
            answers = []

            def told(port=port, name=name, line=line, words=words, before=before, answers=answers):
                # The client port accepts TLS 1.2, and the peer port does not.
                old = ssl.TLSVersion.TLSv1_1 if port == node.port else ssl.TLSVersion.TLSv1_2
                answers.append(shake_hands(port, name, old))
                return any(line in entry and words in entry
                           for entry in node.log()[before:].splitlines())
            # The log has one such line a second from clients, and ten in ten seconds from nodes.
            ok = checks.poll_for(told, 12, 0.25)
            c.check(f"{name}, {line}: the log says why", ok, node.log()[before:][-400:])
            if port == node.port:
                c.check(f"{name}: no answer", not any("HTTP" in a for a in answers), answers)
    c.check("the good one still gets in", is_ready(node))


if __name__ == "__main__":
    authority("ca")
    authority("other")
    authority("itself", ("-addext", "extendedKeyUsage=clientAuth"))
    certificate("good", names=",URI:chronos:node:1")
    for kind, how, _ in KINDS:
        if how is not None:
            certificate(kind, **how)
    damage("damaged")
    world = Cluster(1, start=False, flags=("--tls.cert", path("good.pem"), "--tls.key",
                                           path("good.key"), "--tls.ca", path("ca.pem"),
                                           "--tls.peers", "required"))
    world.nodes[0].start()
    if not checks.poll_for(lambda: is_ready(world.nodes[0]), 15):
        world.print_logs()
        sys.exit("the node is not ready")
    checks.run(*checks.bind(world, test_kinds), on_failure=world.print_logs)
