#!/usr/bin/env tools/python
"""Goal: each certificate has an alarm before it expires, and the manual's procedures for the CA cause no outage.

Method: real nodes, command workers and workers of both SDKs share a wall clock that the test sets. Open connections
survive any change of certificates, so each procedure ends with a restart of all nodes, but of no worker.
"""
import http.client
import json
import os
import pathlib
import shutil
import signal
import ssl
import subprocess
import sys

from tests.system.lib import certificates, checks, clocks, manual, node_sdk, processes
from tests.system.lib.cluster import BIN, ROOT, cli, free_base_port, temporary_directory

DAY = 86400
PYTHON_WORKER = """from chronos_tasks import App
app = App("py")
@app.task(name="python")
def python(): return 1
app.run()
"""
NODE_WORKER = """import { App } from 'chronos-tasks';
const app = new App('ts');
app.task('typescript', {}, () => 1);
await app.run();
"""


class World:
    def __init__(self, c, size=1):
        self.c, self.dir = c, pathlib.Path(temporary_directory())
        self.clock, self.base = clocks.Clock(self.dir), free_base_port(size)
        self.numbers, self.running, self.commands = range(1, size + 1), {}, {}
        self.client = {"CHRONOS_ADDRESS": ",".join(map(self.address, self.numbers))}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for name in reversed(list(self.running)):
            self.stop(name)

    def address(self, number, offset=0):
        return f"127.0.0.1:{self.base + 10 * (number - 1) + offset}"

    def environment(self, more):
        return {**os.environ, **self.clock.environment, "HOME": str(self.dir), **{k: str(v) for k, v in more.items()}}

    def start(self, name, argv, cwd=None, **environment):
        self.commands[name] = argv
        with open(self.dir / f"{name}.log", "ab") as log:
            self.running[name] = processes.start(list(map(str, argv)), stdout=log, stderr=log, cwd=cwd,
                                                 env=self.environment(environment))

    def stop(self, name):
        self.running[name].terminate()
        self.running.pop(name).wait(30)

    def log(self, name):
        return (self.dir / f"{name}.log").read_text()

    def nodes(self, flags):
        members = [f"--member={n}={self.address(n, 2)},{self.address(n)}" for n in self.numbers]
        for n in self.numbers:
            self.start(n, [BIN, "server", "--bootstrap", *members, f"--node.id={n}",
                           f"--node.data_dir={self.dir}/node{n}", f"--node.listen={self.address(n)}",
                           f"--node.peer_listen={self.address(n, 2)}", "--wal.segment_bytes=1MiB",
                           "--worker.enabled=false", "--cluster.raft.election_timeout=1s", *flags(n)])
        self.expect("the cluster forms", lambda: self.status().get("feature_level", 0) >= 9)

    def worker(self, name, *flags, **environment):
        self.start(name, [BIN, "worker", "--id", name, "--data-dir", self.dir / name, *flags], **environment)

    def run(self, *words, **environment):
        return cli(*map(str, words), env=self.environment(self.client | environment), seconds=70)

    def must(self, *words):
        code, out, err = self.run(*words)
        self.c.require(" ".join(map(str, words[:2])), code == 0, err)
        return out.strip()

    def status(self):
        code, out, _ = self.run("status", "-o", "json", "--timeout", "3s")
        return json.loads(out) if code == 0 else {}

    def expect(self, name, condition):
        if not self.c.check(name, checks.poll_for(condition, 40, interval=0.5)):
            raise checks.Abort(f"{self.run('check')} " + str({n: self.log(n)[-500:] for n in self.running}))

    def causes(self, name):
        """Returns the causes of the alarms with this name, or None if the cluster does not respond."""
        status = self.status()
        return [a["cause"] for a in status["active_alarms"] if a["name"] == name] if status else None

    def expect_alarms(self, name, *words):
        """Waits until there is exactly one alarm for each of the words."""
        def matches():
            causes = self.causes(name)
            return causes is not None and len(causes) == len(words) and all(w in " ".join(causes) for w in words)
        self.expect(f"{name}: {', '.join(words) or 'none'}", matches)

    def reload(self, *numbers):
        for n in numbers or self.numbers:
            before = self.log(n).count("configuration reloaded")
            self.running[n].send_signal(signal.SIGHUP)
            checks.wait_for(lambda n=n, before=before: self.log(n).count("configuration reloaded") > before, 20)

    def restart_nodes(self):
        for n in self.numbers:
            self.stop(n)
        for n in self.numbers:
            self.start(n, self.commands[n])

    def expect_work(self, when, hosts, tasks=()):
        for words in [("job", "submit", "--host", h, "--", "true") for h in hosts] + \
                     [("job", "submit", "--task", t) for t in tasks]:
            job = self.must(*words[:2], "--timeout", "40s", *words[2:])
            self.expect(f"{when}: {words[3]} runs a job",
                        lambda job=job: "COMPLETED" in self.run("job", "get", job, "-o", "json")[1])


def steps(heading):
    return manual.blocks(manual.section("docs/operations/expiry.md", heading), "sh")


def shell(w, script, directory):
    subprocess.run(["sh", "-ec", script], cwd=directory, env=w.environment({}), check=True, capture_output=True)


def follows(w, ca):
    """Returns True if the nodes and the joined worker have this CA file, and certificates from its first CA."""
    text = ca.read_text()
    first = text[:text.index("-----END")]
    return all((pki / "ca.crt").read_text() == text and first in (pki / "machine.crt").read_text()
               for pki in [w.dir / "joined/pki", *(w.dir / f"node{n}/pki" for n in w.numbers)])


def test_provided_ca(c):
    project = node_sdk.install()
    with World(c, 3) as w:
        dirs, copy = [w.dir / f"ca{n}" for n in w.numbers], w.dir / "copy.crt"
        dirs[0].mkdir(mode=0o700)
        certificates.openssl("req", "-x509", *certificates.EC, "-nodes", "-days", "400", "-subj", "/CN=team", "-addext",
                             "keyUsage=keyCertSign", "-keyout", dirs[0] / "ca.key", "-out", dirs[0] / "ca.crt",
                             clock="-380 days")
        w.must("credentials", dirs[0])
        w.must("credentials", dirs[0] / "new")
        for directory in dirs[1:]:
            shutil.copytree(dirs[0], directory)
        shutil.copy(dirs[0] / "ca.crt", copy)
        w.client |= {"CHRONOS_TLS_CA": dirs[0] / "ca.crt", "CHRONOS_TOKEN_FILE": dirs[0] / "admin-token"}
        w.nodes(lambda n: [f"--tls.ca_dir={dirs[n - 1]}", f"--security.admin_token_file={dirs[0]}/admin-token"])
        own = {"CHRONOS_ADDRESS": w.client["CHRONOS_ADDRESS"], "CHRONOS_TLS_CA": copy,
               "CHRONOS_TOKEN": w.must("token", "create", "workers", "--role", "worker")}
        w.worker("joined", "--join", w.must("cluster", "join-token", "--for", "worker"))
        w.worker("plain", "--node", own["CHRONOS_ADDRESS"], **own)
        places = {"python": {"PYTHONPATH": ROOT / "sdk/python"}, "typescript": {"cwd": project}}
        w.start("python", [sys.executable, "-c", PYTHON_WORKER], **places["python"], **own)
        w.start("typescript", ["node", "--input-type=module", "-e", NODE_WORKER], **places["typescript"], **own)
        everybody = ("joined", "plain"), ("py:python", "ts:typescript")
        w.expect_work("at the start", *everybody)
        w.expect_alarms("ca_certificate", *["team"] * 3)
        w.expect_alarms("worker_certificate")

        def change(name, script):
            term = w.status()["term"]
            for n, directory in zip(w.numbers, dirs):
                shell(w, script, directory)
                w.reload(n)
            w.expect(f"{name} reaches the nodes and the joined worker", lambda: follows(w, dirs[0] / "ca.crt"))
            c.equal(f"{name} causes no election", w.status()["term"], term)

        def prove(when):
            w.restart_nodes()
            w.expect_work(when, *everybody)

        create, install = steps("Renewing the CA")
        shell(w, create, dirs[0])
        for directory in dirs[1:]:
            shutil.copy(dirs[0] / "renewed.crt", directory)
        change("the renewal", install)
        w.expect_alarms("ca_certificate")
        w.clock.set(15 * DAY)
        w.expect_alarms("worker_certificate", str(copy))
        stale = shutil.copy(copy, w.dir / "stale.crt")
        shutil.copy(dirs[0] / "ca.crt", copy)
        w.expect_alarms("worker_certificate")
        w.clock.set(25 * DAY)
        prove("after the old CA's expiry")
        error = w.run("job", "list", "--timeout", "2s", CHRONOS_TLS_CA=stale)[2]
        c.check("a client with the old copy learns the remedy", f"renewed one in {stale}" in error, error)
        for name, place in places.items():
            w.start(f"stale-{name}", w.commands[name], **place, **own | {"CHRONOS_TLS_CA": stale})
            w.expect(f"so does a worker in {name}", lambda name=name: "copy of its CA" in w.log(f"stale-{name}"))
            w.stop(f"stale-{name}")

        shell(w, "cp ca.key old.key; cp new/ca.crt new/ca.key .", dirs[1])
        w.reload(2)
        w.expect_alarms("ca_certificate", "keeps its previous CA")
        shell(w, "cp old.key ca.key; cp renewed.crt ca.crt", dirs[1])
        for number, script in enumerate(steps("Replacing the CA"), 1):
            change(f"round {number}", script)
            w.expect_work(f"in round {number}", *everybody)
            shutil.copy(dirs[0] / "ca.crt", copy)
        w.expect_alarms("ca_certificate")
        w.stop("joined")
        w.start("joined", w.commands["joined"])
        prove("with the new CA and the used join token")


def test_idle_token(c):
    """The clock moves only while the nodes are stopped, because a token's lifetime ignores a step of the clock."""
    with World(c, 3) as w:
        def skip_to(days):
            for n in w.numbers:
                w.stop(n)
            w.clock.set(days * DAY)
            for n in w.numbers:
                w.start(n, w.commands[n])

        w.nodes(lambda n: [])
        w.client["CHRONOS_TOKEN"] = w.must("auth", "enable")
        tokens = {name: w.must("token", "create", name, "--role=viewer", f"--ttl={ttl}") for name, ttl in (
            ("monthly", "90d"), ("renewed", "90d"), ("revoked", "90d"), ("yearly", "365d"), ("guest", "1d"))}
        c.equal("the token is used once", w.run("job", "list", CHRONOS_TOKEN=tokens["monthly"])[0], 0)
        skip_to(85)
        w.expect_alarms("token", "monthly", "renewed", "revoked")
        w.must("token", "revoke", "revoked")
        for n in w.numbers:
            w.run("job", "list", CHRONOS_TOKEN=tokens["monthly"], CHRONOS_ADDRESS=w.address(n))
        w.must("cluster", "transfer-leader")
        w.expect_alarms("token", "monthly", "renewed")
        skip_to(91)
        w.expect_alarms("token", "monthly", "renewed")
        w.must("token", "create", "renewed", "--role=viewer")
        w.expect_alarms("token", "monthly")
        skip_to(98)
        w.expect_alarms("token")
        w.run("job", "list", CHRONOS_TOKEN=tokens["monthly"])
        w.expect_alarms("token", "is in use and expired")


def test_automatic(c):
    with World(c) as w:
        pki = w.dir / "node1/pki"
        w.client |= {"CHRONOS_TLS_CA": pki / "ca.crt", "CHRONOS_TOKEN_FILE": w.dir / "node1/admin-token"}
        w.nodes(lambda n: ["--tls.automatic=true"])

        def join():
            w.worker("joined", "--join", w.must("cluster", "join-token", "--for", "worker"))
            w.expect_work("after joining", ["joined"])

        join()
        (w.dir / "joined/pki/ca.former").mkdir()  # A renewal cannot read it.
        days = iter(range(61 * DAY, 62 * DAY, 61))
        w.expect("a renewal that keeps failing has an alarm", lambda: w.clock.set(next(days)) or any(
            "ca.former" in cause for cause in pause_for_heartbeat(w)))
        w.clock.set(91 * DAY)
        w.expect_alarms("worker_locked_out", "worker joined")
        c.check("check has the remedy", "join-token" in w.run("check")[1])
        w.expect("the worker's log has the remedy", lambda: "join-token" in w.log("joined"))
        w.must("worker", "revoke", "joined")
        w.expect_alarms("worker_locked_out")
        w.restart_nodes()
        w.expect("the revoked worker tries again",
                 lambda: "certificate has expired" in w.log(1).rsplit("stopped", 1)[-1])
        c.equal("a revoked worker is not to be admitted again", w.causes("worker_locked_out"), [])
        w.stop("joined")
        (w.dir / "joined/pki/ca.former").rmdir()
        w.clock.set((30 * 365 - 20) * DAY)
        w.restart_nodes()
        w.expect_alarms("ca_certificate", "Authority")
        join()
        c.equal("setup stores a token", setup(w), (0, ""))
        shell(w, "".join(steps("Renewing the CA")), pki)
        w.reload()
        w.expect("the renewal reaches the worker", lambda: follows(w, pki / "ca.crt"))
        w.expect_alarms("ca_certificate")
        w.clock.set((30 * 365 + 5) * DAY)
        w.restart_nodes()
        w.expect_work("after 30 years", ["joined"])
        c.equal("setup accepts a token with the renewed CA", setup(w), (0, ""))

        w.must("credentials", pki / "new")
        w.client["CHRONOS_TLS_CA"] = shutil.copy(pki / "ca.crt", w.dir / "copy.crt")
        shell(w, "cp ca.key old.key; cp new/ca.crt new/ca.key .", pki)
        w.reload()
        w.expect_alarms("ca_certificate", "keeps its previous CA")
        w.stop("joined")
        w.start("joined", w.commands["joined"])
        w.expect_work("after a skipped round", ["joined"])
        shell(w, "cp old.key ca.key; cp renewed.crt ca.crt", pki)
        w.client["CHRONOS_TLS_CA"] = pki / "ca.crt"
        for number, script in enumerate(steps("Replacing the CA"), 1):
            shell(w, script, pki)
            w.reload()
            w.expect(f"round {number} reaches the worker", lambda: follows(w, pki / "ca.crt"))
        w.restart_nodes()
        w.expect_work("with the new CA", ["joined"])


def setup(w):
    """Sets up the worker `joined` with a new join token. Returns the exit code and the error."""
    etc = w.dir / "etc"
    etc.mkdir(exist_ok=True)
    (etc / "chronos.yaml").write_text(f"worker:\n  data_dir: {w.dir}/joined\n")
    token = w.must("cluster", "join-token", "--for", "worker")
    code, _, error = w.run("setup", "worker", token, "--dir", etc, "--json")
    return code, error if code else ""


def pause_for_heartbeat(w):
    """Returns the causes of worker_certificate when there are any, or after the worker's next heartbeat."""
    return checks.poll_for(lambda: w.causes("worker_certificate"), 4, interval=0.5) or []


def issue(name, age, left, by="root", **options):
    """Creates a certificate that is `age` days old and has `left` days left. Returns the client's variables."""
    certificates.certificate(name, by=by, days=str(age + left), clock=f"-{age} days", **options)
    return {"CHRONOS_TLS_CERT": certificates.path(f"{name}.pem"), "CHRONOS_TLS_KEY": certificates.path(f"{name}.key")}


def test_own_certificates(c):
    path = certificates.path
    for name in ("root", "other"):
        certificates.authority(name, ("-days", "3000"))
    with World(c) as w:
        issue("node", 0, 1000, names=",URI:chronos:node:1")
        trust = {"CHRONOS_TLS_CA": shutil.copy(path("root.pem"), w.dir / "ca.crt")}
        w.client |= trust | issue("admin", 0, 1000)
        flags = [f"--tls.cert={path('node.pem')}", f"--tls.key={path('node.key')}", f"--tls.ca={w.dir}/ca.crt"]
        w.nodes(lambda n: flags)
        lives = {"brief": (8, 3), "first": (360, 5), "second": (360, 6)}
        for name, life in lives.items():  # In this order, a false alarm of `brief` would appear first.
            w.worker(name, "--node", w.address(1), **trust, **issue(name, *life))
            w.expect_work("at the start", [name])
        w.expect_alarms("worker_certificate", "first.pem", "second.pem")
        for name in lives:
            issue(name, 0, 1000)
        w.expect_alarms("worker_certificate")

        def connect(name):
            context = ssl.create_default_context(cafile=path("root.pem"))
            context.load_cert_chain(path(f"{name}.pem"), path(f"{name}.key"))
            return context, http.client.HTTPSConnection(w.address(1), context=context, timeout=30)

        def get(connection):
            connection.request("GET", "/v1/jobs")
            response = connection.getresponse()
            response.read()
            c.equal("the request succeeds", response.status, 200)

        issue("rotated", 100, 10)
        issue("forgotten", 100, 10)
        (context, rotated), (_, forgotten) = connect("rotated"), connect("forgotten")
        get(rotated)
        get(forgotten)
        w.expect_alarms("client_certificate")
        issue("rotated", 0, 1000)
        context.load_cert_chain(path("rotated.pem"), path("rotated.key"))
        w.clock.set(5 * DAY)
        for connection in (rotated, forgotten) * 2:
            get(connection)
        w.expect_alarms("client_certificate", "forgotten")
        w.run("job", "list", "--timeout", "1s", **issue("stranger", 100, 1, by="other"))
        error = w.run("job", "list", "--timeout", "2s", **issue("late", 100, 1))[2]
        c.check("a client that is locked out learns why", "get a new one" in error, error)
        w.run("job", "list", "--timeout", "1s", **issue("server", 100, 1, usage="serverAuth"))
        w.expect_alarms("client_certificate", "forgotten", "late is in use and expired")
        certificates.openssl("req", "-x509", *certificates.EC, "-nodes", "-subj", "/O=team", "-set_serial", "0x1234",
                             "-CA", "root.pem", "-CAkey", "root.key", "-keyout", "late.key", "-out", "late.pem",
                             "-days", "101", clock="-100 days")
        w.run("job", "list", "--timeout", "1s", CHRONOS_TLS_CERT=path("late.pem"), CHRONOS_TLS_KEY=path("late.key"))
        w.expect_alarms("client_certificate", "forgotten", "late", "with serial number 1234")

        # Some tools, such as easy-rsa, make a certificate name the serial number of its CA.
        w.client |= issue("admin", 0, 1000, more="authorityKeyIdentifier=keyid,issuer:always")
        shutil.copy(path("root.key"), w.dir / "ca.key")
        shell(w, "".join(steps("Renewing the CA")), w.dir)
        w.reload()
        w.expect_work("with the renewed CA", lives)

        def trust_only(*names):
            (w.dir / "ca.crt").write_bytes(b"".join(certificates.read(f"{name}.pem") for name in names))
            w.reload()

        trust_only("root", "other")
        issue("node", 0, 1000, by="other", names=",URI:chronos:node:1")
        for name in ("admin", *lives):
            issue(name, 0, 1000, by="other")
        w.reload()
        w.expect_work("between the rounds", lives)
        trust_only("other")
        w.restart_nodes()
        w.expect_work("with the new CA", lives)


def test_chains(c):
    """The node and a worker each have an intermediate, and another worker has a CA of its own."""
    path = certificates.path
    certificates.authority("root", ("-days", "3000"))
    certificates.openssl("req", "-x509", *certificates.EC, "-nodes", "-days", "400", "-subj", "/CN=staff",
                         "-keyout", "staff.key", "-out", "staff.pem", clock="-390 days")
    issue("mid", 395, 5, more="basicConstraints=CA:TRUE")
    with World(c) as w:
        def join(target, *names):
            (w.dir / target).write_bytes(b"".join(certificates.read(f"{name}.pem") for name in names))
            return w.dir / target

        def renew_mid(*signer):
            certificates.openssl("req", "-x509", "-key", "mid.key", "-subj", "/CN=mid", *signer, "-days", "900",
                                 "-out", "new.pem")

        issue("node", 0, 1000, by="mid", names=",URI:chronos:node:1")
        trust = {"CHRONOS_TLS_CA": join("trust.crt", "root")}
        w.client |= trust | issue("admin", 0, 1000)
        flags = [f"--tls.cert={join('node.crt', 'node', 'mid')}", f"--tls.key={path('node.key')}",
                 f"--tls.ca={join('ca.crt', 'root', 'staff')}"]
        w.nodes(lambda n: flags)
        chained = issue("chained", 0, 1000, by="mid") | {"CHRONOS_TLS_CERT": join("chained.crt", "chained", "mid")}
        w.worker("chained", "--node", w.address(1), **trust, **chained)
        w.expect_alarms("ca_certificate", f"mid (see {w.dir}/node.crt)")
        w.expect_alarms("worker_certificate", f"renewed one in {w.dir}/chained.crt")

        renew_mid()
        join("node.crt", "node", "new")
        w.reload()
        c.check("a broken chain is not loaded", "no longer verifies" in w.log(1))
        renew_mid("-CA", "root.pem", "-CAkey", "root.key")
        join("node.crt", "node", "new")
        join("chained.crt", "chained", "new")
        w.reload()
        w.expect_alarms("worker_certificate")
        w.expect_alarms("ca_certificate")

        w.worker("apart", "--node", w.address(1), **trust, **issue("apart", 0, 1000, by="staff"))
        w.expect_work("with both CAs", ["chained", "apart"])
        w.reload()
        w.expect_alarms("ca_certificate", f"staff (see {w.dir}/ca.crt)")
        join("ca.crt", "root")
        w.reload()
        w.expect_alarms("ca_certificate")


def test_public_certificate(c):
    path = certificates.path
    certificates.authority("root", ("-days", "3000"))
    with World(c) as w:
        issue("node", 0, 5)
        issue("public", 0, 6)
        w.client |= {"CHRONOS_TLS_CA": path("root.pem"), "CHRONOS_TOKEN_FILE": w.dir / "node1/admin-token"}
        w.nodes(lambda n: ["--security.tokens=true", f"--tls.cert={path('node.pem')}", f"--tls.key={path('node.key')}",
                           f"--tls.public_cert={path('public.pem')}", f"--tls.public_key={path('public.key')}"])
        w.reload()
        w.expect_alarms("certificate", "node.pem", "public.pem")
        for name, left in (("node", ["public.pem"]), ("public", [])):
            issue(name, 0, 90)
            w.reload()
            w.expect_alarms("certificate", *left)

        def subjects():
            """Returns the file and the related object of each alarm. The latter tells their notifications apart."""
            return sorted(("public.pem" in a["cause"], [x["id"] for x in a["related"]])
                          for a in w.status()["active_alarms"] if a["name"] == "certificate")

        for name in ("public", "node"):
            issue(name, 0, 6 if name == "public" else 5)
            w.reload()
        c.equal("the later alarm has its own subject", subjects(), [(False, ["tls.cert of node 1"]), (True, [])])
        issue("public", 0, 90)
        w.reload()
        c.equal("and keeps it", subjects(), [(False, ["tls.cert of node 1"])])


if __name__ == "__main__":
    checks.run(test_public_certificate, test_chains, test_own_certificates, test_idle_token, test_automatic,
               test_provided_ca)
