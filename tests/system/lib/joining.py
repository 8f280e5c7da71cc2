"""A cluster with automatic certificates on loopback, which machines join with tokens."""
import json
import pathlib
import subprocess
from typing import Any

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, cli, free_base_port, temporary_directory


class Machines:
    """Each machine is a directory in which its commands run. Node 1 creates the cluster."""

    def __init__(self, *flags: str, program: str = BIN) -> None:
        self.root = pathlib.Path(temporary_directory())
        self.port = free_base_port(4)
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.server(1, "--bootstrap", "--tls.automatic", *flags, program=program)
        checks.wait_for(lambda: (s := self.status()).get("leader_id") and not s.get("feature_level_pending"), 30, 0.2)

    def start(self, name: str, *argv: str) -> None:
        (self.root / name).mkdir(exist_ok=True)
        with open(self.root / f"{name}.log", "ab") as log:
            self.running[name] = processes.start(list(argv), cwd=self.root / name, stdout=log, stderr=log)

    def server(self, number: int, *flags: str, program: str = BIN) -> None:
        port = self.port + 10 * (number - 1)
        self.start(f"node{number}", program, "server", f"--node.id={number}", f"--node.listen=127.0.0.1:{port}",
                   f"--node.peer_listen=127.0.0.1:{port + 2}", "--wal.segment_bytes=1MiB", "--worker.slots=1", *flags)

    def worker(self, name: str, *flags: str, program: str = BIN) -> None:
        self.start(name, program, "worker", "--id", name, "--slots=1", *flags)

    def stop(self, name: str) -> None:
        self.running[name].terminate()
        checks.wait_for(lambda: self.running[name].poll() is not None, 60)

    def log(self, name: str) -> str:
        return (self.root / f"{name}.log").read_text(encoding="utf-8")

    def cli(self, *args: str, node: int = 1, program: str = BIN) -> tuple[int, str, str]:
        """Runs a command with the certificate of the node, which has the rights of an admin."""
        pki = self.root / f"node{node}/chronos-data/pki"
        env = {"CHRONOS_TLS_CA": f"{pki}/ca.crt", "CHRONOS_TLS_CERT": f"{pki}/machine.crt",
               "CHRONOS_TLS_KEY": f"{pki}/machine.key", "HOME": str(self.root)}
        return cli(*args, address=f"127.0.0.1:{self.port + 10 * (node - 1)}", env=env, program=program)

    def token(self, kind: str, node: int = 1, program: str = BIN) -> str:
        code, out, err = self.cli("cluster", "join-token", "--for", kind, "--uses", "5", node=node, program=program)
        if code != 0:
            raise checks.Abort(f"join-token: {err}")
        return out.strip()

    def status(self) -> dict[str, Any]:
        code, out, _ = self.cli("status", "-o", "json", "--timeout", "2s")
        return dict(json.loads(out)) if code == 0 else {}

    def editions(self) -> dict[int | str, int]:
        """Returns the editions of the live voters by their number, and of the live workers by their id."""
        status = self.status()
        voters = [n for n in status.get("nodes", []) if n["membership"] == "voter"]
        return {x["id"]: x["edition"] for x in voters + status.get("workers", []) if x["is_alive"]}

    def expect(self, c: checks.Checks, name: str, editions: dict[int | str, int]) -> None:
        """Waits until the named nodes and workers are alive and have these editions."""
        c.require(name, checks.poll_for(lambda: editions.items() <= self.editions().items(), 40, 0.3),
                  (self.editions(), {machine: self.log(machine)[-400:] for machine in self.running}))
