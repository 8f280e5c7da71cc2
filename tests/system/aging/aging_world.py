"""The installations that the test aging runs, their clock, and the test's own records of what expires.

libfaketime moves the wall clock and the monotonic clock of nodes and workers together, so they see time pass and not a
clock that is set. Applications and commands see only the wall clock move. They use the library of clocks.py, because
Python's time.sleep() fails under libfaketime.
"""
import dataclasses
import datetime
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

from tests.system.lib import checks, clocks, cron_host, node_sdk, processes
from tests.system.lib.cluster import BIN, ROOT
from tests.system.lib.receiver import Receiver

LIBRARIES = sorted(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
HERE = pathlib.Path(__file__).resolve().parent
HOUR, DAY, WEEK = 3600, 86400, 7 * 86400
FIRST_TICK = int(datetime.datetime(2036, 1, 6, 3, tzinfo=datetime.timezone.utc).timestamp())  # A Sunday.
START = FIRST_TICK - 2 * HOUR
WEEKLY = "0 3 * * 0"
BACKUPS_KEPT = 4
OUTPUT = "seq 13000"  # With 64 KiB for each job, a worker must trim its output and compact its journal.
PYTHON_APPLICATION = [sys.executable, "-B", str(HERE / "application.py")]
NODE_APPLICATION = ["node", str(HERE / "application.mjs"), str(node_sdk.SDK / "dist/index.mjs")]
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
# The small limits let the files reach their bounds early. The long timeouts avoid elections on a loaded machine.
SETTINGS = ("--worker.drain_timeout", "1s", "--notify.alarm_delay", "1s",
            "--notify.allow_addresses", "127.0.0.1",
            "--cluster.raft.heartbeat_timeout", "150ms", "--cluster.raft.election_timeout", "500ms",
            "--wal.segment_bytes", "1MiB", "--cluster.raft.log_bytes_kept", "0",
            "--cluster.raft.snapshot_threshold", "16")


def day_of(seconds: float) -> str:
    return time.strftime("%F", time.gmtime(seconds))


def enter() -> None:
    """Restarts the script in its own namespaces."""
    if not LIBRARIES:
        checks.skip_script("libfaketime is not installed")
    node_sdk.build()  # It may have to download the compiler, and the namespaces have no network.
    # If the machine's date is after START, libfaketime subtracts the difference from the monotonic clock too. A time
    # namespace keeps that clock positive.
    late = int(time.time() - clocks.OWN / 1e9) - START + DAY
    cron_host.enter("--net", "--pid", "--fork", "--kill-child", "--mount-proc",
                    *(["--time", f"--monotonic={late}", f"--boottime={late}"] if late > 0 else []))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class Clock:
    """The time of all programs that start with its environment. It runs in real time between the steps."""

    def __init__(self, directory: pathlib.Path) -> None:
        self.file = directory / "clock"
        self.tmpdir = directory / "tmp"
        self.wall_clock = clocks.Clock(directory)
        self.offset = 0.0
        self.daemons: list[Daemon] = []
        self.step_to(START)

    def now(self) -> float:
        return time.time() + self.offset

    def step_to(self, seconds: float) -> None:
        """Sets the time while the nodes and workers are stopped. SIGCONT makes them read their timers again."""
        pids = [pid for daemon in self.daemons if daemon.is_chronos for pid in daemon.pids()]
        for pid in pids:
            processes.signal_pid(pid, signal.SIGSTOP)
        self.offset = round(seconds - time.time(), 3)
        self.file.with_suffix(".new").write_text(f"{self.offset + clocks.OWN / 1e9:+.3f}\n")
        self.file.with_suffix(".new").replace(self.file)
        self.wall_clock.set(self.offset)
        for pid in pids:
            processes.signal_pid(pid, signal.SIGCONT)

    def environment(self, monotonic: bool = False) -> dict[str, str]:
        faketime = {"LD_PRELOAD": str(LIBRARIES[0]), "FAKETIME_TIMESTAMP_FILE": str(self.file), "NO_FAKE_STAT": "1",
                    "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_RESET": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "0"}
        return {"PATH": os.environ["PATH"], "HOME": str(self.file.parent), "TMPDIR": str(self.tmpdir), "TZ": "UTC",
                **(faketime if monotonic else self.wall_clock.environment)}


class Daemon:
    """A node, a worker or an application, with its log."""

    def __init__(self, site: "Site", name: str, argv: list[str], variables: dict[str, str]) -> None:
        self.name, self.argv, self.is_chronos = name, argv, argv[0] == BIN
        self.directory, self.log = site.directory / name, site.directory / f"{name}.log"
        self.environment = site.clock.environment(monotonic=self.is_chronos) | variables
        if self.is_chronos and "LAG_SEED" in os.environ:  # tools/races.sh has preloaded its delays.
            self.environment["LD_PRELOAD"] = f"{os.environ['LD_PRELOAD']} {self.environment['LD_PRELOAD']}"
            self.environment["LAG_SEED"] = os.environ["LAG_SEED"]
        self.read_to = 0
        site.clock.daemons.append(self)
        self.start()

    def start(self) -> None:
        with open(self.log, "ab") as log:
            self.process = processes.start(self.argv, env=self.environment, stdin=subprocess.PIPE, stdout=log,
                                           stderr=log, cwd=self.log.parent, bufsize=0)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(60)

    def restart(self) -> None:
        self.stop()
        self.start()

    def rejoin(self, token: str) -> None:
        self.argv[self.argv.index("--join") + 1] = token
        self.restart()

    def pids(self) -> list[int]:
        return [self.process.pid, *processes.descendants(self.process.pid)] if self.is_running() else []

    def is_running(self) -> bool:
        return self.process.poll() is None

    def skip_output(self) -> None:
        self.read_to = self.log.stat().st_size

    def output(self) -> str:
        """Returns the log since skip_output()."""
        with open(self.log, "rb") as f:
            f.seek(self.read_to)
            return f.read().decode(errors="replace")


@dataclasses.dataclass(eq=False)
class Credential:
    """A token, certificate or calendar that is in use. A message names it if it matches `pattern`."""
    name: str
    kind: str
    pattern: str
    days: int  # Four more than a multiple of seven, so that the last visit is four days before the expiry.
    issue: Callable[["Credential"], None]  # Replaces its files.
    holders: list[Daemon] = dataclasses.field(default_factory=list)
    issued: float = 0
    generation: int = 0
    warned: bool = False  # An alarm has named this generation before its expiry.

    @property
    def expires(self) -> float:
        return self.issued + self.days * DAY


@dataclasses.dataclass(eq=False)
class Work:
    """Something that must append the date to its ledger at each of its ticks."""
    name: str
    ledger: pathlib.Path
    daemon: Daemon
    needs: list[Credential]
    is_submitted: bool = False  # The daemon is an application, which submits the job.
    needs_cluster: bool = True

    def entries(self) -> list[str]:
        return self.ledger.read_text().splitlines() if self.ledger.exists() else []

    def days(self) -> set[str]:
        return {entry[:10] for entry in self.entries()}


class Site:
    """A cluster with its workers, its applications and a receiver of its notifications."""

    def __init__(self, name: str, clock: Clock, port: int, size: int) -> None:
        self.name, self.clock = name, clock
        self.directory = clock.file.parent / name
        self.directory.mkdir()
        self.ports = range(port, port + 10 * size, 10)
        self.address = ",".join(f"127.0.0.1:{p}" for p in self.ports)
        self.admin: dict[str, str] = {}
        self.receiver = Receiver()
        self.nodes: list[Daemon] = []
        self.credentials: list[Credential] = []
        self.work: list[Work] = []

    def path(self, name: str) -> str:
        return str(self.directory / name)

    def cli(self, *args: str, **variables: str) -> tuple[int, str, str]:
        return processes.run([BIN, *args], seconds=60, cwd=self.directory,
                             env=self.clock.environment() | {"CHRONOS_ADDRESS": self.address} | self.admin | variables)

    def must(self, *args: str, **variables: str) -> str:
        code, out, err = self.cli(*args, **variables)
        if code != 0:
            raise checks.Abort(f"{day_of(self.clock.now())}: chronos {' '.join(args)}: {out}{err}")
        return out.strip()

    def openssl(self, *args: str) -> None:
        subprocess.run(["openssl", "req", "-x509", *args], check=True, capture_output=True, cwd=self.directory,
                       env=self.clock.environment(), umask=0o077)

    def write(self, name: str, text: str) -> None:
        cron_host.write(self.path(f"{name}.new"), text, 0o600)
        os.replace(self.path(f"{name}.new"), self.path(name))

    def add(self, credential: Credential) -> Credential:
        self.credentials.append(credential)
        self.renew(credential)
        return credential

    def renew(self, credential: Credential) -> None:
        credential.generation += 1
        credential.issue(credential)
        credential.warned = False
        credential.issued = self.clock.now()

    def start_nodes(self, *options: str, **variables: str) -> None:
        members = [{"id": n, "address": f"127.0.0.1:{p + 2}", "client_address": f"127.0.0.1:{p}"}
                   for n, p in enumerate(self.ports, 1)]
        self.write("chronos.yaml", "cluster:\n  members:\n" + "".join(f"    - {json.dumps(m)}\n" for m in members))
        for n in range(1, len(members) + 1):
            self.nodes.append(Daemon(self, f"node{n}", [
                BIN, "server", "--config", self.path("chronos.yaml"), "--bootstrap", "--node.id", str(n),
                "--node.data_dir", self.path(f"node{n}"), *SETTINGS, *options], variables))
        self.await_nodes()
        self.must("notify", "create", "ops", "--webhook", self.receiver.url)
        self.must("cluster", "retention", "--last-runs", "5")

    def await_nodes(self) -> None:
        checks.wait_for(lambda: self.cli("schedule", "list")[0] == 0, 30, 0.2)

    def clients(self) -> list[Daemon]:
        return list(dict.fromkeys(work.daemon for work in self.work))

    def restart(self) -> None:
        for node in self.nodes:
            node.restart()
        self.await_nodes()
        for client in self.clients():
            client.restart()

    def start_worker(self, name: str, variables: dict[str, str], *options: str) -> Daemon:
        return Daemon(self, name, [
            BIN, "worker", "--id", name, "--label", f"name={name}", "--data-dir", self.path(name),
            "--output-keep", "1MiB", *options], variables)

    def start_application(self, name: str, argv: list[str], variables: dict[str, str],
                          needs: list[Credential]) -> Daemon:
        variables = variables | {"CHRONOS_ADDRESS": self.address, "PYTHONPATH": str(ROOT / "sdk/python")}
        application = Daemon(self, name, argv, variables)
        self.work.append(Work(name, self.directory / f"{name}.ledger", application, needs, is_submitted=True))
        return application

    def schedule(self, name: str, worker: Daemon, needs: list[Credential], *options: str) -> None:
        ledger = self.directory / f"{name}.ledger"
        self.must("schedule", "create", name, "--cron", WEEKLY, "--require", f"name={worker.name}", *options,
                  "--shell", f"{OUTPUT}; echo $CHRONOS_SCHEDULED_AT >>{ledger}")
        self.work.append(Work(name, ledger, worker, needs))

    def raised_alarms(self, since: float) -> list[str]:
        """Returns the content of each notification that has reported the start of an alarm after that day."""
        bodies = (json.loads(request.body) for request in self.receiver.requests)
        return [json.dumps(body["data"]) for body in bodies
                if body["type"] == "alarm.raised" and body["timestamp"][:10] > day_of(since)]

    def is_reported(self, pattern: str) -> bool:
        """Returns true if the receiver has been notified of a matching alarm, and not yet of its end."""
        active = {}
        for body in (json.loads(request.body) for request in self.receiver.requests):
            key = body["data"].get("alarm"), body["data"].get("subject")
            active[key] = json.dumps(body["data"]) if body["type"] == "alarm.raised" else ""
        return any(re.search(pattern, text) for text in active.values())


class MainSite(Site):
    """Three nodes that issue certificates with the owner's CA, with tokens, backups, a crontab host and both SDKs."""

    def __init__(self, clock: Clock) -> None:
        super().__init__("main", clock, 7500, 3)
        self.backups = self.directory / "backups"
        for directory in self.backups, self.directory / "ca":
            directory.mkdir(0o700)
        self.ca = self.add(Credential("team-ca", "CA", r"\bCA\b|issuer", 403, self.issue_ca))
        self.must("credentials", "ca")
        self.distribute_ca()
        self.admin = {"CHRONOS_TLS_CA": self.path("ca/ca.crt"), "CHRONOS_TOKEN_FILE": self.path("ca/admin-token")}
        self.start_nodes("--tls.ca_dir", self.path("ca"), "--security.admin_token_file", self.path("ca/admin-token"),
                         "--backup.schedule", "47 30 0 1 */2 *", "--backup.dir", str(self.backups),
                         "--backup.keep", str(BACKUPS_KEPT))
        self.ca.holders = self.nodes

        self.start_crontab_host()
        token = self.token("builder-token", 270, "--role", "worker")
        token.holders = [self.start_worker("builder", {"CHRONOS_TLS_CA": self.path("trusted.crt")},
                                           "--node", self.address, "--token-file", self.path(token.name))]
        self.schedule("build", token.holders[0], [self.ca, token])
        # Both tokens expire on the same day.
        for name, argv in ("billing", PYTHON_APPLICATION), ("mailer", NODE_APPLICATION):
            token = self.token(f"{name}-token", 179, "--role", "submitter", "--allow", "work")
            token.holders = [self.start_application(name, argv, self.client(token), [self.ca, token])]
        # This short-lived token is used once, and then left to expire.
        self.must("job", "list", CHRONOS_TOKEN_FILE="",
                  CHRONOS_TOKEN=self.must("token", "create", "visitor", "--role", "viewer", "--ttl", "1d"))

    def issue_ca(self, ca: Credential) -> None:
        key = (*NEW_KEY, "-keyout", "ca/ca.key") if ca.generation == 1 else ("-key", "ca/ca.key")
        self.openssl(*key, "-days", str(ca.days), "-subj", f"/CN={ca.name}", "-out", "ca/ca.crt",
                     "-addext", "keyUsage=keyCertSign,digitalSignature")

    def join_token(self) -> str:
        return self.must("cluster", "join-token", "--for", "worker")

    def distribute_ca(self) -> None:
        """Replaces the copy of the CA's certificate that the clients trust."""
        self.write("trusted.crt", (self.directory / "ca/ca.crt").read_text())

    def token(self, name: str, days: int, *options: str) -> Credential:
        def issue(token: Credential) -> None:
            self.write(name, self.must("token", "create", f"{name}-{token.generation}", "--ttl", f"{days}d", *options))
        return self.add(Credential(name, "token", rf"\b{name}-\d+", days, issue))

    def client(self, token: Credential) -> dict[str, str]:
        return {"CHRONOS_TLS_CA": self.path("trusted.crt"), "CHRONOS_TOKEN_FILE": self.path(token.name)}

    def start_crontab_host(self) -> None:
        ledger = self.directory / "crontab.ledger"
        variables = " ".join(f"{k}={v}" for k, v in self.clock.wall_clock.environment.items())
        cron_host.write("/etc/crontab", 'MAILTO=""\n'
                        f"# chronos: crontab\n{WEEKLY} root {OUTPUT}; {variables} date -uI >>{ledger}\n")
        self.host = self.start_worker("web1", {}, "--join", self.join_token())
        enable = "cron", "enable", "--data-dir", self.path("web1")
        checks.wait_for(lambda: self.cli(*enable, "--dry-run")[0] == 0, 60, 0.3)
        self.must(*enable, "--yes")
        self.work.append(Work("crontab", ledger, self.host, [], needs_cluster=False))
        self.schedule("report", self.host, [self.ca])


class BranchSite(Site):
    """One node, two workers and an application, with certificates that the owner issues."""

    def __init__(self, clock: Clock) -> None:
        super().__init__("branch", clock, 7600, 1)
        self.openssl(*NEW_KEY, "-days", "3650", "-subj", "/CN=branch-ca", "-keyout", "ca.key", "-out", "ca.crt")
        self.sign("admin", 3000)
        self.admin = self.client("admin")
        node = self.add(Credential("node", "node certificate", r"node\.crt", 354, lambda c: self.sign(
            "node", c.days, "-addext", "subjectAltName=URI:chronos:node:1,IP:127.0.0.1")))
        self.node_clock = clocks.Clock(self.directory)  # It is added to the common clock.
        self.set_node_clock(0)
        self.has_time_service = False
        libraries = {"LD_PRELOAD": f"{self.node_clock.library} {LIBRARIES[0]}"}
        self.start_nodes("--tls.cert", self.path("node.crt"), "--tls.key", self.path("node.key"),
                         "--tls.ca", self.path("ca.crt"), "--worker.enabled=false",
                         **self.node_clock.environment | libraries)
        node.holders = self.nodes
        worker = self.add(Credential("lab", "worker certificate", r"certificate.*\blab\b|\blab\b.*certificate", 298,
                                     lambda c: self.sign("lab", c.days)))
        worker.holders = [self.start_worker("lab", self.client("lab"), "--node", self.address)]
        self.add(Credential("holidays", "calendar", r"calendar holidays", 368, self.add_holiday))
        self.schedule("measure", worker.holders[0], [node, worker], "--skip-days", "holidays")
        client = self.add(Credential("stock", "client certificate", r"certificate.*\bstock\b", 326,
                                     lambda c: self.sign("stock", c.days)))
        client.holders = [self.start_application("stock", PYTHON_APPLICATION, self.client("stock"), [node, client])]
        self.renew_short_certificate()
        self.schedule("probe", self.start_worker("edge", self.client("edge"), "--node", self.address), [node])

    def add_holiday(self, calendar: Credential) -> None:
        self.write("holidays", day_of(self.clock.now() + calendar.days * DAY) + "\n")
        self.must("calendar", "set" if calendar.generation == 1 else "add", calendar.name, self.path("holidays"))

    def set_node_clock(self, error_s: int) -> None:
        """Sets only the node's wall clock, as ntpdate does."""
        self.node_clock.set(error_s - clocks.OWN / 1e9)

    def sign(self, name: str, days: int, *options: str) -> None:
        self.openssl(*NEW_KEY, "-days", str(days), "-subj", f"/CN={name}", "-CA", "ca.crt", "-CAkey", "ca.key",
                     "-addext", "basicConstraints=CA:FALSE", "-keyout", f"{name}.key", "-out", f"{name}.crt", *options)

    def renew_short_certificate(self) -> None:
        """Acts as an agent such as cert-manager, which replaces a certificate after two thirds of its life."""
        self.sign("edge", 11)

    def client(self, name: str) -> dict[str, str]:
        return {"CHRONOS_TLS_CA": self.path("ca.crt"), "CHRONOS_TLS_CERT": self.path(f"{name}.crt"),
                "CHRONOS_TLS_KEY": self.path(f"{name}.key")}


def build() -> tuple[Clock, MainSite, BranchSite]:
    # libfaketime leaves files in /dev/shm. The data is there too, because the speed of the disk does not matter here.
    cron_host.mount("-t", "tmpfs", "tmpfs", "/dev/shm")
    directory = pathlib.Path(tempfile.mkdtemp(dir="/dev/shm"))
    directory.chmod(0o755)
    cron_host.make_host(str(directory), {})
    (directory / "tmp").mkdir()
    (directory / "tmp").chmod(0o1777)
    clock = Clock(directory)
    return clock, MainSite(clock), BranchSite(clock)
