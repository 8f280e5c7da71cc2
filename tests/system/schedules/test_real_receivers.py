#!/usr/bin/env tools/python
"""Delivery of notifications through a real mail server and a real proxy.

Goal: mail reaches an Exim with a self-signed certificate; a password is sent only over verified TLS;
errors quote the server; the address guard also applies behind a proxy. Method: Exim and Tinyproxy run
unprivileged on loopback ports, with their configuration in a temporary directory.
"""
import os
import pathlib
import shutil
import signal
import socket

from tests.system.lib import certificates, checks, processes
from tests.system.lib.cluster import BIN, Cluster, cli, free_base_port, temporary_directory
from tests.system.lib.receiver import Receiver

NOBODY = 65534
PASSWORD = "correct-horse"
# The resolver rejects a label of more than 63 bytes without sending a query.
UNRESOLVABLE = "x" * 64 + ".test"

EXIM_CONFIG = """
primary_hostname = mail.example.test
spool_directory = {dir}/spool
log_file_path = {dir}/%slog
keep_environment =
queue_only
host_lookup =
tls_advertise_hosts = {tls_hosts}
{certificate}
acl_smtp_connect = connect
acl_smtp_rcpt = rcpt
acl_smtp_data = data

begin acl
connect:
  accept delay = {greeting_s}s
rcpt:
  deny local_parts = unknown
       message = no such mailbox here
  defer local_parts = later
        message = greylisted, try again
  accept
data:
  deny condition = ${{if eq{{$recipients}}{{spam@example.test}}}}
       message = content looks like spam
  warn condition = ${{if eq{{$recipients}}{{slow@example.test}}}}
       logwrite = scanning slowly
       delay = 10m
  accept

begin authenticators
plain:
  driver = plaintext
  public_name = PLAIN
  server_prompts = :
  server_condition = ${{if eq{{$auth3}}{{{password}}}}}
  server_set_id = $auth2
"""


class Daemon:
    """A server that runs in the foreground as an unprivileged user."""

    def __init__(self, program):
        self.program = shutil.which(program)
        if not self.program:
            raise checks.Skip(f"{program} is not installed (tools/packages.sh test-all)")
        self.dir = pathlib.Path(temporary_directory())
        self.port = free_base_port(1)
        self.uid, self.gid = (NOBODY, NOBODY) if os.getuid() == 0 else (os.getuid(), os.getgid())

    def start(self, *args, env=None):
        for path in (self.dir, *self.dir.iterdir()):
            os.chown(path, self.uid, self.gid)
        with open(self.dir / "output", "wb") as output:
            processes.start([self.program, *args], env=env, cwd=self.dir, stdout=output, stderr=output,
                            user=self.uid, group=self.gid, extra_groups=[] if os.getuid() == 0 else None)
        if not checks.poll_for(self.listens, 20):
            raise checks.Abort(f"{self.program} did not start: {self.log()}")

    def listens(self):
        with socket.socket() as s:
            return s.connect_ex(("127.0.0.1", self.port)) == 0

    def log(self):
        return "".join(p.read_text(errors="replace") for p in (self.dir / "output", self.dir / "mainlog")
                       if p.exists())


class Exim(Daemon):
    """Without a certificate, Exim generates a self-signed one, as in a stock Debian installation."""

    def __init__(self, tls=True, certificate=None, greeting_s=0):
        super().__init__("chronos-test-exim")
        self.url = f"smtp://127.0.0.1:{self.port}"
        if certificate:
            (self.dir / "tls.pem").write_bytes(certificates.read(f"{certificate}.pem") +
                                               certificates.read(f"{certificate}.key"))
        (self.dir / "exim.conf").write_text(EXIM_CONFIG.format(
            dir=self.dir, tls_hosts="*" if tls else "", greeting_s=greeting_s, password=PASSWORD,
            certificate=f"tls_certificate = {self.dir}/tls.pem" if certificate else ""))
        (self.dir / "passwd").write_text(f"Debian-exim:x:{self.uid}:{self.gid}::{self.dir}:/bin/false\n")
        (self.dir / "group").write_text(f"Debian-exim:x:{self.gid}:\n")
        self.start("-C", f"{self.dir}/exim.conf", "-bdf", "-oX", f"127.0.0.1.{self.port}",
                   env={"LD_PRELOAD": "libnss_wrapper.so", "NSS_WRAPPER_PASSWD": f"{self.dir}/passwd",
                        "NSS_WRAPPER_GROUP": f"{self.dir}/group"})

    def received(self):
        """Returns the envelope and the headers of each queued message."""
        return [p.read_text() for p in self.dir.glob("spool/input/*-H")]


class Proxy(Daemon):
    def __init__(self):
        super().__init__("tinyproxy")
        self.url = f"http://chronos:{PASSWORD}@127.0.0.1:{self.port}"
        (self.dir / "conf").write_text(f'Port {self.port}\nListen 127.0.0.1\nLogLevel Connect\n'
                                       f'LogFile "{self.dir}/mainlog"\nBasicAuth chronos {PASSWORD}\n')
        self.start("-d", "-c", f"{self.dir}/conf")

    def requests(self):
        """Returns the method and the target of each request."""
        return [" ".join(line.split("): ")[1].split()[:2]) for line in self.log().splitlines()
                if "Request (file descriptor" in line]


class Node:
    """A single node with the given notify.* settings, for use in a with statement."""

    def __init__(self, **settings):
        self.cluster = Cluster(1, workers=False, flags=[f"--notify.{k}={v}" for k, v in settings.items()])
        self.count = 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.cluster.nodes[0].kill()

    def create(self, address):
        self.count += 1
        name = f"n{self.count}"
        self.cluster.cli("notify", "create", name, "--webhook" if "://" in address else "--email", address)
        return name

    def test(self, address):
        """Tests a new notifier. Returns "delivered" or the error."""
        name = self.create(address)
        code, _, err = self.cluster.cli("notify", "test", name)
        self.cluster.cli("notify", "delete", name)
        return "delivered" if code == 0 else err


def mail_node(url, **settings):
    return Node(smtp=url, mail_from="chronos@example.test", **settings)


def login(password=PASSWORD):
    path = pathlib.Path(temporary_directory(), "password")
    path.write_text(password + "\n")
    return {"smtp_user": "chronos", "smtp_password_file": path}


def contains(c, name, text, part):
    c.check(name, part in text, text)


def test_stock_exim(c):
    exim, receiver = Exim(), Receiver()
    with mail_node(exim.url, allow_addresses="127.0.0.1") as node:
        c.equal("mail is delivered despite a self-signed certificate", node.test("ops@example.test"), "delivered")
        contains(c, "the connection was encrypted", "".join(exim.received()), "-received_protocol esmtps\n")
        for mailbox, reply in (("unknown", "550: no such mailbox here"), ("later", "451: greylisted, try again"),
                               ("spam", "550: content looks like spam")):
            contains(c, f"the error quotes the reply {reply}", node.test(f"{mailbox}@example.test"), reply)
        waiting = processes.start([BIN, "notify", "test", node.create("slow@example.test"),
                                   "--address", node.cluster.addresses])
        c.require("Exim delays its reply to the content", checks.poll_for(lambda: "slowly" in exim.log(), 20))
        waiting.kill()
        c.equal("a webhook does not wait for that reply", node.test(receiver.url), "delivered")
        c.equal("a shutdown does not wait for it either", node.cluster.nodes[0].kill(signal.SIGTERM), 0)


def test_slow_greeting(c):
    exim = Exim(tls=False, greeting_s=6)
    with mail_node(exim.url) as node:
        c.equal("mail is delivered without TLS after a slow greeting", node.test("ops@example.test"), "delivered")


def test_password(c):
    certificates.authority("ca")
    certificates.certificate("mail")
    plain, signed, ca = Exim(tls=False), Exim(certificate="mail"), certificates.path("ca.pem")
    for name, exim in (("without TLS", plain), ("with an untrusted certificate", signed)):
        for where, url, settings in (("a file", exim.url, login()),
                                     ("the URL", exim.url.replace("//", f"//chronos:{PASSWORD}@"), {})):
            with mail_node(url, **settings) as node:
                contains(c, f"a password from {where} is not sent {name}", node.test("ops@example.test"),
                         "a password requires TLS and a trusted certificate")
    c.equal("no message was accepted", plain.received() + signed.received(), [])
    with mail_node(signed.url, ca=ca, **login()) as node:
        c.equal("mail is delivered if notify.ca verifies the server", node.test("ops@example.test"), "delivered")
    contains(c, "the node has logged in", "".join(signed.received()), "-received_protocol esmtpsa\n")
    with mail_node(signed.url, ca=ca, **login("wrong")) as node:
        contains(c, "a wrong password is reported", node.test("ops@example.test"), "535: Incorrect authentication")


def test_proxy(c):
    proxy, receiver = Proxy(), Receiver()
    port = receiver.server.server_address[1]
    by_name = f"http://localhost:{port}/hook"
    with Node(proxy=proxy.url, allow_addresses="127.0.0.1") as node:
        c.equal("a webhook is delivered through the proxy", node.test(by_name), "delivered")
        c.equal("the proxy gets the checked address", proxy.requests(), [f"CONNECT 127.0.0.1:{port}"])
        c.equal("the receiver gets the name, and not the proxy's password",
                [(r.headers["Host"], "Proxy-Authorization" in r.headers) for r in receiver.requests],
                [(f"localhost:{port}", False)])
        contains(c, "a name that the node cannot resolve fails", node.test(f"http://{UNRESOLVABLE}/"), "resolve")
    with Node(proxy=proxy.url, no_proxy="127.0.0.0/8", allow_addresses="127.0.0.1") as node:
        c.equal("an address in notify.no_proxy is reached directly", node.test(by_name), "delivered")
    for resolves in ("false", "true"):
        with Node(proxy=proxy.url, proxy_resolves=resolves) as node:
            for url in (by_name, receiver.url):
                contains(c, f"the guard blocks {url} with proxy_resolves={resolves}", node.test(url),
                         "is a loopback address")
    c.equal("the proxy saw none of those requests", len(proxy.requests()), 1)
    with Node(proxy=proxy.url, proxy_resolves="true", allow_addresses="127.0.0.1,::1") as node:
        c.equal("a webhook is delivered with notify.proxy_resolves", node.test(by_name), "delivered")
        node.test(f"http://{UNRESOLVABLE}/")
        c.equal("the proxy then gets the names", proxy.requests()[1:],
                [f"POST {by_name}", f"POST http://{UNRESOLVABLE}/"])
    with Node(proxy=proxy.url.replace(f"chronos:{PASSWORD}@", ""), allow_addresses="127.0.0.1") as node:
        contains(c, "the proxy's rejection is reported", node.test(by_name), "notify.proxy returned HTTP 407")


def test_proxy_settings(c):
    for flag in ("--notify.proxy=127.0.0.1:3128", f"--notify.proxy=http://u:{PASSWORD}@127.0.0.1",
                 "--notify.no_proxy=127.0.0.1"):
        code, _, err = cli("server", "--bootstrap", "--node.data_dir", temporary_directory(), flag)
        c.check(f"{flag} is rejected", code != 0 and "notify.proxy" in err and PASSWORD not in err, err)


if __name__ == "__main__":
    checks.run(test_stock_exim, test_slow_greeting, test_password, test_proxy, test_proxy_settings)
