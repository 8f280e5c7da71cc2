#!/usr/bin/env tools/python
"""Browsers reach a cluster through reverse proxies, and directly with a company certificate.

Method: three nodes with automatic certificates and authentication. Real nginx and Caddy run the configurations of the
manual, and nginx also runs one with nothing but proxy_pass. web/test/test_proxy.js uses each of them in Chromium.
"""
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl
import subprocess

from tests.system.lib import checks, manual, processes
from tests.system.lib.certificates import DIR, authority, certificate, path
from tests.system.lib.cluster import BIN, ROOT, Cluster, free_base_port

PAGE = "docs/operations/reverse-proxy.md"
NAME = "chronos.test"
CLIENT = "127.0.0.9"
PASSWORD, PASSWORD_HASH = "secret", "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"


class ProxiedCluster(Cluster):
    def __init__(self):
        authority("cluster")
        authority("company")
        certificate("public", by="company", names=f",DNS:{NAME}")  # also for localhost, like a node's certificate
        os.chmod(path("public.key"), 0o440)
        super().__init__(start=False, flags=("--tls.public_cert", path("public.pem"), "--tls.public_key",
                                             path("public.key"), "--security.trusted_proxies", "127.0.0.1,10.1.0.0/16"))
        self.node(3).flags = ["--security.session_lifetime", "3s"]
        for node in self.nodes:
            os.makedirs(f"{node.data_dir}/pki", mode=0o700)
            shutil.copy(path("cluster.pem"), f"{node.data_dir}/pki/ca.crt")
            shutil.copy(path("cluster.key"), f"{node.data_dir}/pki/ca.key")
            node.start()
        os.environ["CHRONOS_TLS_CA"] = path("cluster.pem")
        self.token = checks.wait_for(lambda: self.cli("auth", "enable")[1].strip(), 30)
        os.environ["CHRONOS_TOKEN"] = self.token
        self.proxy_port = free_base_port(1)

    def site(self, heading, language):
        """Returns a configuration of the manual. It omits node 3, whose sessions are short."""
        text = manual.blocks(manual.section(PAGE, heading), language)[0]
        text = re.sub(r" *(server )?10.0.0.3:7400;?", "", re.sub("/etc/.*/chronos-ca.crt", path("cluster.pem"), text))
        return re.sub(r"10.0.0.(\d):7400", lambda m: self.node(int(m[1])).address, text)


def curl(port, route, *options):
    """Returns the status, the headers and the body. The server must present the company certificate."""
    _, out, err = processes.run(["curl", "-sSi", "--noproxy", "*", "--cacert", path("company.pem"), "--resolve",
                                 f"{NAME}:{port}:127.0.0.1", *options, f"https://{NAME}:{port}{route}"])
    head, _, body = out.replace("\r", "").partition("\n\n")
    return int(head.split()[1]) if head else 0, head, body + err


def log_in(node, token, *options):
    """Returns the cookie as a request header, and its attributes."""
    _, head, body = curl(node.port, "/v1/login", "--json", json.dumps({"token": token}), *options)
    match = re.search(r"set-cookie: (chronos_session_.*?); (.*)", head)
    if not match:
        raise checks.Abort(f"the login failed: {head} {body}")
    return "Cookie: " + match[1], match[2]


def issuer(node, name, protocols):
    context = ssl.create_default_context(cafile=path("company.pem"))
    context.load_verify_locations(path("cluster.pem"))
    context.set_alpn_protocols(protocols)
    with socket.create_connection(("127.0.0.1", node.port), 10) as raw, \
            context.wrap_socket(raw, server_hostname=name) as s:
        return s.getpeercert()["issuer"][0][0][1], s.getpeercert()["subject"][0][0][1]


def test_company_certificate(c, w):
    node = w.node(1)
    for name, protocols, want in ((NAME, ["h2", "http/1.1"], "company"), (NAME, ["h2"], "company"),
                                  ("localhost", ["h2", "http/1.1"], "company"), ("localhost", ["h2"], "cluster"),
                                  ("127.0.0.1", ["http/1.1"], "cluster")):
        c.equal(f"the issuer for {name} with {protocols}", issuer(node, name, protocols)[0], want)
    c.equal("workers still run jobs", w.cli("job", "submit", "--wait", "--", "true")[0], 0)
    c.equal("a client needs a token", curl(node.port, "/v1/jobs")[0], 401)
    c.equal("TLS 1.2 is accepted", curl(node.port, "/readyz", "--tls-max", "1.2")[0], 200)
    c.equal("but not with CBC ciphers",
            curl(node.port, "/readyz", "--tls-max", "1.2", "--ciphers", "ECDHE-ECDSA-AES128-SHA256")[0], 0)
    certificate("renewed", by="company", days="2", more=f"subjectAltName=DNS:{NAME}\n")  # without localhost
    for suffix in ("pem", "key"):
        os.replace(path(f"renewed.{suffix}"), path(f"public.{suffix}"))
    for each in w.nodes:
        each.process.send_signal(signal.SIGHUP)
    c.check("SIGHUP loads a new certificate", checks.poll_for(lambda: issuer(node, NAME, ["h2"])[1] == "renewed", 10))
    c.check("its expiry raises an alarm",
            checks.poll_for(lambda: "public.pem expires in" in w.cli("status")[1], 10, 0.2), w.cli("status"))


def test_tokens_instead_of_client_certificates(c, _):
    """With tls.ca, only tokens keep out the clients of the public certificate."""
    certificate("node", by="cluster")
    alone = Cluster(1, start=False, workers=False, flags=("--tls.cert", path("node.pem"), "--tls.key", path("node.key"),
                                                          "--tls.ca", path("cluster.pem")))
    node = alone.node(1)
    env = {"CHRONOS_TLS_CERT": path("node.pem"), "CHRONOS_TLS_KEY": path("node.key"), "CHRONOS_TOKEN": ""}
    node.start()
    c.require("a cluster without authentication starts", alone.cli("job", "list", env=env)[0] == 0, node.log())
    node.kill(signal.SIGTERM)
    node.flags = ["--tls.public_cert", path("public.pem"), "--tls.public_key", path("public.key")]
    c.check("tls.public_cert requires security.tokens", "set security.tokens" in processes.run(node.argv())[2])
    node.flags += ["--security.tokens"]
    node.start()
    checks.wait_for(lambda: curl(node.port, "/readyz")[0] == 200, 10)
    for route in ("/v1/jobs", "/metrics"):
        status, _, body = curl(node.port, route, "-H", "Host: localhost")
        c.check(f"{route} is not served while authentication is off", status == 503 and "--new-admin" in body, body)
    node.kill(signal.SIGTERM)
    node.flags += ["--new-admin-token"]
    node.start()
    file = pathlib.Path(node.data_dir, "admin-token")
    c.require("the suggested option creates a token", checks.poll_for(file.exists, 20))
    c.equal("which admits a client without a certificate",
            curl(node.port, "/v1/jobs", "--oauth2-bearer", file.read_text(encoding="ascii").strip())[0], 200)
    node.kill()


def test_sessions(c, w):
    token = w.cli("token", "create", "eve", "--role", "viewer")[1].strip()
    cookie, attributes = log_in(w.node(1), token)
    c.check("the cookie does not contain the secret", token.rpartition("_")[2][:16] not in cookie, cookie)
    c.equal("its attributes", attributes, "Path=/; Max-Age=28800; HttpOnly; SameSite=Strict; Secure")

    def statuses(header):
        return [curl(n.port, "/v1/jobs", "--http2", "-H", "Cookie: theme=dark", "-H", header)[0] for n in w.nodes]
    c.equal("every node accepts it as a second HTTP/2 header", statuses(cookie), [200] * 3)
    c.equal("it has the token's role", curl(w.node(2).port, "/v1/tokens", "-H", cookie)[0], 403)
    c.equal("an altered session is rejected",
            statuses(cookie[:-30] + ("B" if cookie[-30] == "A" else "A") + cookie[-29:]), [401] * 3)
    c.equal("a session cannot be renewed",
            curl(w.node(1).port, "/v1/login", "--json", json.dumps({"token": cookie.partition("=")[2]}))[0], 401)
    short = log_in(w.node(3), token)[0]
    c.equal("a stream ends when its session expires", curl(w.node(1).port, "/v1/jobs/events", "-H", short)[0], 200)
    c.check("and the session is then rejected", checks.poll_for(lambda: statuses(short) == [401] * 3, 2, 0.5))
    w.cli("token", "revoke", "eve")
    c.check("revoking the token ends the session", checks.poll_for(lambda: statuses(cookie) == [401] * 3, 5, 0.5))


def last_address(w, port, prefix, *options):
    """Makes a change, and returns its address in the audit trail."""
    queue = f"queue{len(w.cli('audit')[1].splitlines())}"
    result = curl(port, f"{prefix}/v1/queues/{queue}/pause", "-XPOST", "-H", f"X-Chronos-Token: {w.token}", *options)
    found = re.findall(r'"address": *"(.*?)"', w.cli("audit", "--object", queue, "-o", "json")[1])
    return found[0] if found else result


def test_client_addresses(c, w):
    port = w.node(1).port
    for hops, want in ((["192.0.2.1, 192.0.2.2, 10.1.2.3"], "192.0.2.2"), (["192.0.2.1", "192.0.2.2:80"], "192.0.2.2"),
                       (["[2001:db8::1]:80"], "[2001:db8::1]"), (["192.0.2.1, unknown"], "127.0.0.1")):
        got = last_address(w, port, "", *(f"-HX-Forwarded-For: {hop}" for hop in hops))
        c.equal(f"X-Forwarded-For: {hops}", re.sub(r":\d+$", "", str(got)), want)
    got = last_address(w, port, "", "--interface", CLIENT, "-H", "X-Forwarded-For: 192.0.2.1")
    c.check("the header of an untrusted client is ignored", str(got).startswith(CLIENT + ":"), got)

    def guess(address):
        return curl(port, "/v1/jobs", "-H", f"X-Forwarded-For: {address}", "--oauth2-bearer", "chr_wrong")[0]
    c.check("a client behind the proxy is throttled", any(guess("192.0.2.7") == 429 for _ in range(20)))
    c.equal("and the others are not", guess("192.0.2.8"), 401)


def start_nginx(w, documented, bare):
    site = w.site("nginx", "nginx").replace("listen 443", f"listen 127.0.0.1:{documented}")
    site = re.sub(r"/etc/nginx/\S+\.key", path("public.key"), re.sub(r"/etc/nginx/\S+\.crt", path("public.pem"), site))
    directories = " ".join(f"{kind}_temp_path {DIR};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    pathlib.Path(path("users")).write_text(f"alice:{{PLAIN}}{PASSWORD}\n", encoding="ascii")
    # The second server has two faults: it interrupts idle streams, and it responds with 503 while a file exists.
    pathlib.Path(path("nginx.conf")).write_text(f"""
        daemon off; master_process off; pid {DIR}/pid; events {{}}
        http {{
            access_log {DIR}/access.log; {directories}
            auth_basic test; auth_basic_user_file {DIR}/users;
            {site}
            server {{
                listen 127.0.0.1:{bare}; auth_basic off;
                location / {{ proxy_pass https://chronos; }}
                location /v1/GetJobLogs {{
                    if (-f {DIR}/unavailable) {{ return 503; }}
                    proxy_pass https://chronos; proxy_read_timeout {round(1000 * checks.patience())}ms;
                }}
            }}
        }}""", encoding="ascii")
    processes.start(["chronos-test-nginx", "-e", "stderr", "-c", path("nginx.conf")])


def start_caddy(w, port):
    site = w.site("Caddy", "caddyfile").replace("chronos.example.com {", f"""https://{NAME}:{port} {{
        bind 127.0.0.1
        tls {path("public.pem")} {path("public.key")}
        basicauth {{
            alice {PASSWORD_HASH}
        }}""")
    options = "{\nlog {\nlevel ERROR\n}\nadmin off\nauto_https off\n}\n"
    pathlib.Path(path("Caddyfile")).write_text(options + site, encoding="ascii")
    processes.start(["chronos-test-caddy", "run", "--config", path("Caddyfile")],
                    env={"PATH": os.environ["PATH"], "HOME": DIR})


def test_proxies(c, w):
    for program in ("chronos-test-nginx", "chronos-test-caddy", "chromium"):
        if not shutil.which(program):
            raise checks.Skip(f"{program} is not installed")
    if subprocess.run([str(ROOT / "web/packages.sh"), "all"], check=False).returncode != 0:
        raise checks.Skip("the npm packages of web could not be installed")
    nginx, bare, caddy = range(w.proxy_port, w.proxy_port + 3)
    start_nginx(w, nginx, bare)
    start_caddy(w, caddy)
    user = ("-u", f"alice:{PASSWORD}")
    job = w.cli("job", "submit", "--shell", "echo live; sleep 600")[1].strip()
    for name, port in (("nginx", nginx), ("Caddy", caddy)):
        c.require(f"{name} starts", checks.poll_for(lambda p=port: curl(p, "/chronos/readyz", *user)[0] == 200, 20))
        c.equal(f"{name}: the audit trail has the client's address", last_address(
            w, port, "/chronos", *user, "--interface", CLIENT, "-H", "X-Forwarded-For: 192.0.2.1"), CLIENT)
        for route, text in (("/v1/jobs/events", "id: "), (f"/v1/jobs/{job}/logs?follow", "live")):
            body = curl(port, "/chronos" + route, *user, "-N", "-m", "1.5", "-H", f"X-Chronos-Token: {w.token}")[2]
            c.check(f"{name}: {route} is not buffered", text in body, body)
    w.cli("job", "cancel", job)
    status, out, err = processes.run(
        ["node", str(ROOT / "web/test/test_proxy.js"), DIR, f"https://{NAME}:{nginx}/chronos",
         f"https://{NAME}:{caddy}/chronos", f"http://{NAME}:{bare}/"],
        seconds=120, env={**os.environ, "CHRONOS_BIN": BIN, "CHRONOS_ADDRESS": w.addresses})
    print(out, err)
    c.equal("the dashboard works in a browser", status, 0)
    log = pathlib.Path(path("access.log")).read_text(encoding="ascii")
    c.equal("the browser never has to send the proxy's password again", re.findall(r'/chronos/v1/.*" 401 ', log), [])


def main():
    world = ProxiedCluster()
    checks.run(*checks.bind(world, test_company_certificate, test_tokens_instead_of_client_certificates, test_sessions,
                            test_client_addresses, test_proxies), on_failure=world.print_logs)


if __name__ == "__main__":
    main()
