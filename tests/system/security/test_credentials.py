#!/usr/bin/env tools/python
"""A CA and tokens from files, and settings from environment variables.

Goal: `chronos credentials` never replaces a file, a CA made by openssl works, and an unusable file or
variable stops the node with a message that names it. Method: real processes on loopback.
"""
import pathlib
import subprocess

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, cli, free_base_port, temporary_directory

USAGE, REFUSED = 2, 78
TOP = pathlib.Path(temporary_directory())
PORT = free_base_port(1)
ADDRESS = f"127.0.0.1:{PORT}"


def credentials(name):
    cli("credentials", str(TOP / name))
    return TOP / name


def settings(directory, **more):
    values = {"BOOTSTRAP": "true", "NODE_DATA_DIR": directory / "data", "NODE_LISTEN": ADDRESS,
              "NODE_PEER_LISTEN": f"127.0.0.1:{PORT + 2}", "WORKER_ENABLED": "false", "TLS_CA_DIR": directory,
              "WAL_SEGMENT_BYTES": "1MiB", "SECURITY_ADMIN_TOKEN_FILE": directory / "admin-token",
              "SECURITY_WORKER_TOKEN_FILE": directory / "worker-token", **more}
    return {f"CHRONOS_SERVER_{name}": str(value) for name, value in values.items()}


def openssl_ca(directory, *options):
    subprocess.run(["openssl", "req", "-x509", "-subj", "/CN=test", "-keyout", "ca.key", "-out", "ca.crt", *options],
                   cwd=directory, check=True, capture_output=True)


def test_command(c):
    directory = credentials("command")
    before = {p.name: p.read_bytes() for p in directory.iterdir()}
    c.equal("it creates four private files", {p.name: p.stat().st_mode & 0o777 for p in directory.iterdir()},
            dict.fromkeys(("ca.crt", "ca.key", "admin-token", "worker-token"), 0o600))
    c.equal("a second run succeeds", cli("credentials", str(directory))[0], 0)
    c.equal("and changes nothing", {p.name: p.read_bytes() for p in directory.iterdir()}, before)
    (directory / "ca.crt").unlink()
    code, _, err = cli("credentials", str(directory))
    c.check("half a CA is reported and kept", code == 1 and "missing" in err and
            (directory / "ca.key").read_bytes() == before["ca.key"], err)


def test_bad_files(c):
    other = credentials("other")
    ec = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")
    cases = {
        "is missing": lambda d: (d / "ca.key").unlink(),
        "not in PEM format": lambda d: (d / "ca.crt").write_text("text"),
        "does not belong": lambda d: (d / "ca.key").write_bytes((other / "ca.key").read_bytes()),
        "unencrypted": lambda d: openssl_ca(d, *ec, "-passout", "pass:secret"),
        "EC or RSA": lambda d: openssl_ca(d, "-newkey", "ed25519", "-nodes"),
        "self-signed CA": lambda d: openssl_ca(d, *ec, "-nodes", "-CA", other / "ca.crt", "-CAkey", other / "ca.key"),
        "other users can access": lambda d: (d / "ca.key").chmod(0o644),
        "security.admin_token_file": lambda d: (d / "admin-token").unlink(),
        "not a valid token": lambda d: (d / "worker-token").write_text("secret"),
        "use a separate token": lambda d: (d / "worker-token").write_bytes((d / "admin-token").read_bytes()),
    }
    for number, (words, spoil) in enumerate(cases.items()):
        directory = credentials(f"bad{number}")
        spoil(directory)
        code, _, err = cli("server", env=settings(directory))
        c.check(f"the node refuses to start: {words}", code == REFUSED and words in err, f"{code}: {err}")


def test_retry_with_rsa_ca(c):
    directory = credentials("rsa")
    openssl_ca(directory, "-newkey", "rsa:2048", "-nodes")
    c.equal("the first start fails", cli("server", env=settings(directory, SECURITY_ADMIN_TOKEN_FILE="/none"))[0],
            REFUSED)
    server = processes.start([BIN, "server"], env=settings(directory), stderr=subprocess.DEVNULL)
    env = {"CHRONOS_TLS_CA": str(directory / "ca.crt"), "HOME": str(TOP)}
    token = {"CHRONOS_TOKEN": (directory / "admin-token").read_text().strip()}
    c.check("the second start registers the admin token",
            checks.poll_for(lambda: cli("token", "list", address=ADDRESS, env=env | token)[0] == 0, 10))
    c.check("and requires a token", "UNAUTHENTICATED" in cli("job", "list", "-o", "json", address=ADDRESS, env=env)[2])
    server.terminate()
    server.wait()


def test_variables(c):
    for command, variables, words in (
            ("server", {"SERVER_NODE_ID": "x"}, "CHRONOS_SERVER_NODE_ID: "),
            ("server", {"SERVER_NODE_LISTEN": "0.0.0.0"}, "CHRONOS_SERVER_NODE_LISTEN: "),
            ("server", {"SERVER_NODE_DATA_DIR": "~/data"}, "CHRONOS_SERVER_NODE_DATA_DIR: ~"),
            ("server", {"SERVER_TLS_HOSTS": "a"}, "only to automatic certificates"),
            ("server", {"SERVER_TLS_CA_DIR": "d", "SERVER_TLS_HOSTS": "a:7400"}, "omit the port"),
            ("server", {"SERVER_TLS_CA_DIR": "d", "SERVER_TLS_HOSTS": "a,b,c,d,e"}, "at most 4"),
            ("server", {"SERVER_TLS_CA_DIR": "d", "SERVER_TLS_CERT": "c", "SERVER_TLS_KEY": "k"}, "with tls.cert"),
            ("server", {"SERVER_SECURITY_WORKER_TOKEN_FILE": "f"}, "requires security.admin_token_file"),
            ("worker", {"WORKER_SLOTS": "0"}, "CHRONOS_WORKER_SLOTS: "),
            ("worker", {"WORKER_NODES": "a:1"}, "did you mean CHRONOS_WORKER_NODE?")):
        code, _, err = cli(command, env={f"CHRONOS_{k}": v for k, v in variables.items()}, cwd=TOP)
        c.check(f"{variables} is rejected", code == USAGE and words in err, f"{code}: {err}")
    code, _, err = cli("server", "--print-config",
                       env={"CHRONOS_SERVER_LOG_LEVL": "debug", "CHRONOS_SERVER_OPTIONS": "x"})
    c.equal("an unknown variable is only a warning", (code, err), (0, "chronos server: ignoring the unknown variable "
            "CHRONOS_SERVER_LOG_LEVL; did you mean CHRONOS_SERVER_LOG_LEVEL?\n"))


if __name__ == "__main__":
    checks.run(test_command, test_bad_files, test_retry_with_rsa_ca, test_variables)
