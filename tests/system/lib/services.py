"""Hosts with the Debian package installed. This module stands in for apt and systemd.

Each host has its own network address, host name and /var/lib, and a directory in place of /etc/chronos.
Services start with the command lines of the packaged units. Call hosts.own_namespace() first.
"""
import os
import pathlib
import re
import shlex
import shutil
import socket

from tests.system.lib import checks, hosts, processes
from tests.system.lib.cluster import BIN, ROOT, temporary_directory

SMALL = ["--wal.segment_bytes", "1MiB", "--worker.heartbeat_interval", "500ms", "--worker.lease", "4s",
         "--worker.lost_after", "4s"]


class Servers:
    def __init__(self, count):
        self.directory = pathlib.Path(temporary_directory())
        self.hosts = hosts.Hosts(str(self.directory), count)
        self.running = {}  # (host, service) -> process
        self.variables = {}  # host -> the assignments that its shell has run
        self.token = ""
        for folder in ("bin", "backups", *(f"home{host}" for host in range(1, count + 1))):
            (self.directory / folder).mkdir()
        (self.directory / "bin/chronos").symlink_to(BIN)
        for host in range(1, count + 1):
            os.chmod(self.hosts.data(host), 0o755)
        self.environment = {"PATH": f"{self.directory}/bin:{os.environ['PATH']}", "HOME": "/"}

    def etc(self, host):
        return self.directory / f"etc{host}"

    def home(self, host):
        """Returns the working directory of the host's shell."""
        return self.directory / f"home{host}"

    def data(self, host):
        """Returns the directory that is /var/lib/chronos on the host."""
        return pathlib.Path(self.hosts.data(host), "chronos")

    def log(self, host):
        path = self.directory / f"log{host}"
        return path.read_text(encoding="utf-8", errors="replace") if path.exists() else ""

    def _on(self, host, command):
        command = command.replace("/etc/chronos", str(self.etc(host)))
        command = command.replace("/var/backups", f"{self.directory}/backups")
        script = [f"hostname server{host}", "mount --bind /var/lib/chronos /var/lib", f"cd {self.home(host)}",
                  *self.variables.get(host, []), command]
        return self.hosts.on(host, "unshare", "--uts", "bash", "-e", "-o", "pipefail", "-c", "\n".join(script))

    def run(self, host, command):
        """Runs a shell command on the host. Returns (exit code, stdout, stderr)."""
        if command.startswith("chronos setup "):
            command += " --dir /etc/chronos"
        return processes.run(self._on(host, command), seconds=60, env=self.environment)

    def launch(self, host, service, command):
        """Starts a process and waits until it reports that it is ready, as systemd does."""
        path = self.directory / "notify"
        path.unlink(missing_ok=True)
        notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        with notify, open(self.directory / f"log{host}", "ab") as log:
            notify.bind(str(path))
            notify.settimeout(30 * checks.patience())
            argv = self._on(host, f"exec {command} {shlex.join(SMALL) if service == 'chronos' else ''}")
            self.running[host, service] = processes.start(
                argv, stdout=log, stderr=log, env={**self.environment, "NOTIFY_SOCKET": str(path)})
            try:
                while b"READY=1" not in notify.recv(4096):
                    pass
            except TimeoutError as error:
                raise checks.Abort(f"{service} did not start on host {host}:\n{self.log(host)[-1500:]}") from error

    def command(self, host, service):
        """Returns the text of the unit, and the command line that it has on the host."""
        unit = (ROOT / f"packaging/systemd/{service}.service.in").read_text(encoding="utf-8")
        file = re.search(r"^EnvironmentFile=-/etc/chronos/(.*)$", unit, re.M)[1]
        settings = (self.etc(host) / file).read_text(encoding="utf-8")
        name, options = re.search(r'^(CHRONOS_\w+)="(.*)"$', settings, re.M).groups()
        command = re.search(r"^ExecStart=@CMAKE_INSTALL_PREFIX@/bin/(.*)$", unit, re.M)[1]
        return unit, command.replace("chronos-jobs", "nobody").replace(f"${name}", options)

    def start(self, host, service):
        unit, command = self.command(host, service)
        self.launch(host, service, command)
        for post in re.findall(r"^ExecStartPost=\+(.*)$", unit.replace("\\\n", " "), re.M):
            code, _, err = self.run(host, post.replace("$$", "$"))
            if code != 0:
                raise checks.Abort(f"ExecStartPost of {service} failed on host {host}: {err}")

    def stop(self, host, service, kill=False):
        if process := self.running.pop((host, service), None):
            (process.kill if kill else process.terminate)()
            if not checks.poll_for(lambda: process.poll() is not None, 45):
                raise checks.Abort(f"{service} did not stop on host {host}:\n{self.log(host)[-1500:]}")

    def erase(self, host):
        """Kills the services and deletes their files, as if the host had been reinstalled."""
        self.stop(host, "chronos", kill=True)
        self.stop(host, "chronos-worker", kill=True)
        for directory in (self.data(host), self.data(host).with_name("chronos-worker"), self.etc(host)):
            shutil.rmtree(directory, ignore_errors=True)

    def move(self, host, number):
        """Changes the host's address to 10.0.0.NUMBER."""
        self.run(host, f"ip addr del 10.0.0.{host}/24 dev eth0; ip addr add 10.0.0.{number}/24 dev eth0")

    def type(self, host, command):
        """Runs one command of the manual, in which TOKEN is the latest join token. Returns what run() returns."""
        command = re.sub(r"\bTOKEN\b", self.token, command)
        words = command.split()
        if words[0] == "apt":
            words = ["systemctl", "restart", *(service for h, service in self.running if h == host)]
        if words[0] == "systemctl":
            for service in (word for word in words[2:] if word != "--now"):
                if words[1] in ("stop", "disable", "restart"):
                    self.stop(host, service)
                if words[1] in ("start", "enable", "restart"):
                    self.start(host, service)
        elif words[:2] == ["chronos", "server"]:
            self.stop(host, "chronos")
            self.launch(host, "chronos", command)
        elif re.match(r"export |\w+=", command):
            self.variables.setdefault(host, []).append(command)
        else:
            result = self.run(host, command)
            if "join-token" in words:
                self.token = result[1].strip()
            return result
        return 0, "", ""
