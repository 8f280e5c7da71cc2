#!/usr/bin/env tools/python
"""The container image, under Podman or Docker.

Goal: the commands of docs/operations/containers.md work, for one container, for development and for the Compose file.
Method: each engine runs in a network namespace of this test, so that the published ports and the firewall rules do not
affect the host.

Usage: test_image.py [--docker | --rootless]
Without an option, the machine's Podman runs, as root, the image that `make image` has built, or the one that
CHRONOS_IMAGE names. CONTAINERS_CONF selects its options. With an option, Docker or rootless Podman 5 runs the image of
build.sh, in the root file system of engines.sh. The test never connects to the machine's Docker engine.
"""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

from tests.image import development, host_address, host_name, rootless
from tests.image.engine import ENGINE, IMAGE, IS_DOCKER, IS_ROOTLESS, NAME, inside, logs, remove, run
from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.cluster import ROOT, temporary_directory


def get(port, path, ca, token=""):
    """Returns the status and the body. The certificate must be valid for localhost."""
    ca_file = pathlib.Path(temporary_directory(), "ca.crt")
    ca_file.write_text(ca + "\n", encoding="utf-8")
    header = ["-H", f"Authorization: Bearer {token}"] if token else []
    body, _, status = run("curl", "-sS", "-4", "--compressed", "--noproxy", "*", "--cacert", ca_file,
                          "-m", "5", "-w", "\n%{http_code}", *header,
                          f"https://localhost:{port}{path}").rpartition("\n")
    return status, body


def start_single(*options):
    return run(ENGINE, "run", "-d", "--name", NAME, "-p", "7400:7400", "-v", f"{NAME}:/data", *options, IMAGE)


def test_single(c):
    try:
        started = start_single("-e", "CHRONOS_SERVER_WORKER_SLOTS=3")
        c.require("the container starts", "FAILED" not in started, started)
        hint = checks.poll_for(lambda: re.search(rf"{ENGINE} exec \S+ cat \S+", logs()), 20)
        c.require("it prints how to log in", hint)
        c.require("that command prints a token",
                  checks.poll_for(lambda: run(*hint[0].split()).startswith("chr_"), 20, 0.5))
        token, ca = run(*hint[0].split()), inside("cat", "chronos-data/pki/ca.crt")
        c.check("the log does not contain the token", token not in logs())
        status, page = get(7400, "/", ca)
        c.check("the dashboard is served", status == "200" and "app.js" in page, page)
        c.equal("the API requires the token", [get(7400, "/v1/jobs", ca, t)[0] for t in ("", token)], ["401", "200"])
        c.check("a job runs, and not as root",
                "uid=7400" in inside("chronos", "job", "submit", "--follow", "--", "id"))
        c.check("its output is in the container's log",
                checks.poll_for(lambda: '"message":"uid=7400' in run(ENGINE, "logs", NAME), 10, 0.2))
        c.check("a variable sets the worker's slots", "0/3" in inside("chronos", "worker", "list"))
        created = inside("chronos", "schedule", "create", "nightly", "--cron", "0 3 * * *", "--tz",
                         "Europe/Berlin", "--", "true")
        c.check("time zones are installed", "FAILED" not in created, created)
        inside("chronos", "job", "submit", "--", "sleep", "600")
        run(ENGINE, "stop", NAME)
        c.equal("it stops cleanly with a running job", run(ENGINE, "inspect", "-f", "{{.State.ExitCode}}", NAME), "0")
        run(ENGINE, "rm", NAME)
        start_single("--read-only", "--cap-drop=all", "--security-opt=no-new-privileges")
        c.check("a new container keeps the data, the CA and the token",
                checks.poll_for(lambda: "nightly" in get(7400, "/v1/schedules", ca, token)[1], 20, 0.5))
        c.check("jobs run with a read-only root and no capabilities",
                "Completed" in inside("sh", "-c", "chronos job submit --follow -- true 2>&1"))
    finally:
        if c.failed:
            print(logs())
        remove()


def test_other_user(c):
    try:
        start_single("--user", "12345:0", "--read-only")
        c.check("a job runs under an arbitrary uid", checks.poll_for(lambda: "12345" in inside(
            "chronos", "job", "submit", "--follow", "--", "id", "-u"), 30, 0.5), logs())
        preview = inside("chronos", "schedule", "preview", "--cron", "0 3 * * *", "--tz", "US/Eastern")
        c.check("the older names of time zones exist", "03:00:00" in preview, preview)
    finally:
        remove()


def test_compose(c):
    compose = ("docker", "compose") if IS_DOCKER else ("docker-compose",)
    version = run(*compose, "version", "--short")
    c.require("Compose has version 2 or later, as in Debian 13 or conda-forge",
              not re.match(r"FAILED|v?1\.", version), version)  # conda-forge's build reports "dev".
    os.environ.update(COMPOSE_PROJECT_NAME=NAME,
                      COMPOSE_FILE=str(ROOT / "packaging/container/compose.yaml"))
    if not IS_DOCKER:
        socket = pathlib.Path(temporary_directory(), "podman.sock")
        os.environ["DOCKER_HOST"] = f"unix://{socket}"
        processes.start(["podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"]])
        checks.wait_for(socket.exists, 20)

    def on(node, *argv):
        return run(*compose, "exec", "-T", node, *argv)

    def has_three_voters():
        status = on("node2", "chronos", "status", "-o", "json")
        return "FAILED" not in status and [n.get("is_alive") for n in json.loads(status)["nodes"]] == [True] * 3

    def check_job(name, node):
        output = on(node, "chronos", "job", "submit", "--follow", "--", "echo", "it runs")
        c.check(name, "it runs" in output and "FAILED" not in output, output)

    try:
        started = run(*compose, "up", "-d")
        c.require("the services start", "FAILED" not in started, started)
        c.require("three nodes form a cluster", checks.poll_for(has_three_voters, 30, 0.5))
        token, ca = (on("node1", "cat", f"/etc/chronos/credentials/{name}") for name in ("admin-token", "ca.crt"))
        c.equal("each published port requires the token",
                [get(port, "/v1/jobs", ca, t)[0] for port in (7400, 7410, 7420) for t in ("", token)],
                ["401", "200"] * 3)
        c.equal("the worker has only its own credentials", on("worker", "ls", "/etc/chronos/credentials").split(),
                ["ca.crt", "worker-token"])
        check_job("a job runs", "node1")
        run(*compose, "stop", "node1")
        check_job("a job runs while a node is stopped", "node3")
        run(*compose, "down")
        run(*compose, "up", "-d")
        c.require("new containers resume the cluster", checks.poll_for(has_three_voters, 30, 0.5))
        c.check("with the same token and jobs", "it runs" in get(7400, "/v1/jobs", ca, token)[1])
        check_job("and run jobs", "node1")
    finally:
        if c.failed:
            print(run(*compose, "logs", "--tail", "15"))
        run(*compose, "down", "--volumes")


def install_compose():
    """Adds the Compose of conda-forge to PATH, because that of Debian 12 is too old."""
    prefix = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "chronos-compose")
    if not (prefix / "bin/docker-compose").exists() and shutil.which("micromamba"):
        subprocess.run(["micromamba", "create", "--yes", "--quiet", "--prefix", prefix, "--override-channels",
                        "--channel", "conda-forge", "docker-compose"], check=True)
    os.environ["PATH"] = f"{prefix}/bin:{os.environ['PATH']}"


def restart_in_isolation():
    """Does everything that needs the network, and restarts this script without it."""
    os.environ["CHRONOS_TEST_IMAGE"] = "yes"
    node_sdk.build()
    if IS_DOCKER or IS_ROOTLESS:
        script = ROOT / "tests/image/engines.sh"
        os.execv(script, [script, *(["--docker"] if IS_DOCKER else []), "tests/image/test_image.py", sys.argv[1]])
    install_compose()
    checks.restart_in_namespaces("--net")


def main():
    if sys.argv[1:] not in ([], ["--docker"], ["--rootless"]):
        sys.exit("Usage: test_image.py [--docker | --rootless]")
    if os.geteuid() != 0:
        checks.skip_script("only root can run an engine in a private network namespace")
    if "CHRONOS_TEST_IMAGE" not in os.environ:
        restart_in_isolation()
    if run("ip", "route", "show", "default"):
        sys.exit("This test must not run in a network that has a default route. Unset CHRONOS_TEST_IMAGE.")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    parts = [test_single, test_other_user, development.test_development, host_name.test_host_name,
             host_address.test_host_address]
    if IS_ROOTLESS:
        rootless.set_up()
    else:
        parts += [development.test_tokens, development.test_mistakes, test_compose]
    if IS_DOCKER or IS_ROOTLESS:
        with open(ROOT / "build/image.tar", "rb") as archive:
            subprocess.run([ENGINE, "load", "--quiet"], stdin=archive, check=True)
    else:
        parts.append(development.test_forwarders)
        # With Netavark 1.4, the bridge's MAC address changes when containers start or stop. Unless the change is
        # announced, the other containers send their DNS queries to the old address until their ARP entries expire.
        pathlib.Path("/proc/sys/net/ipv4/conf/all/arp_notify").write_text("1", encoding="utf-8")
    print(f"#       {run(ENGINE, '--version')}", flush=True)
    checks.run(*parts)


if __name__ == "__main__":
    main()
