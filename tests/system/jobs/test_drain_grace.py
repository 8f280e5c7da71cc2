#!/usr/bin/env tools/python
"""A drain or shutdown gives a job its kill_grace, up to worker.drain_grace."""
import pathlib
import shlex
import signal
import socket

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster

WARNING = "raise worker.drain_grace"
HOUR_MS = 3_600_000
SLOW = "sleep 5; touch $FILE"  # It outlasts the default grace period, and the time that a server then waits.
ENDLESS = "touch $FILE; sleep 3000"


def start(w, cleanup, kill_grace_ms=HOUR_MS):
    """Starts a job that runs `cleanup` after SIGTERM. Returns the file that the cleanup can create as $FILE."""
    path = pathlib.Path(w.directory, f"cleaned{kill_grace_ms}")
    line = f"FILE={path}; trap '{cleanup}; exit' TERM; touch $FILE.up; while :; do sleep 0.2; done"
    # The outer shell exits at SIGTERM, so the cleanup outlives the job's main process.
    w.nodes[0].client.submit(rpc.shell(f"sh -c {shlex.quote(line)}; true", kill_grace_ms=kill_grace_ms))
    checks.wait_for(path.with_suffix(".up").exists, 30)
    return path


def drain(w, worker, *flags):
    return w.cli("worker", "drain", worker, "--timeout", "1ms", "--wait", *flags, seconds=120)


def test_default(c):
    w = Cluster(1)
    start(w, ENDLESS)
    code, out, err = drain(w, w.nodes[0].worker_id)
    c.check("by default, a long cleanup is cut short", code == 1 and "waiting for a worker" in out, out + err)
    checks.wait_for(lambda: WARNING in w.nodes[0].log(), 30)
    w.stop()


def check_cleanup(c, is_shutdown):
    w = Cluster(1, flags=["--worker.drain_grace=1h", "--worker.drain_timeout=0s"])
    node = w.nodes[0]
    cleaned = start(w, SLOW)
    start(w, ENDLESS, kill_grace_ms=100)
    if is_shutdown:
        node.process.send_signal(signal.SIGTERM)
        c.equal("the server stops", node.process.wait(120), 0)
    else:
        code, out, _ = drain(w, node.worker_id)
        c.equal("the jobs are requeued", (code, out.count("waiting for a worker")), (1, 2))
    c.check("the cleanup has finished by then", cleaned.exists(), node.log())
    c.equal("only the job with a short kill_grace was killed", node.log().count(WARNING), 1)
    w.stop()


def test_drain(c):
    check_cleanup(c, is_shutdown=False)


def test_shutdown(c):
    check_cleanup(c, is_shutdown=True)


def test_impatient(c):
    w = Cluster(1, workers=False)
    config = pathlib.Path(w.directory, "worker.yaml")
    config.write_text("worker: {drain_grace: 1h, drain_timeout: 0s}\n", encoding="utf-8")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0{w.name}")
        manager.settimeout(30)
        worker = w.start_worker("slow", "--config", str(config), prefix=["env", f"NOTIFY_SOCKET=@{w.name}"])
        start(w, ENDLESS)
        code, _, err = drain(w, "slow", "--wait-extra", "3s")
        c.check("--wait gives up after --wait-extra", code == 4 and "--wait-extra" in err, (code, err))
        job = w.must("job", "list").splitlines()[1].split()[0]
        c.check("why explains the state", "timeout has expired" in w.must("why", job))
        worker.send_signal(signal.SIGTERM)
        messages = iter(lambda: manager.recv(4096).decode().partition("="), None)
        extension = next(int(value) for name, _, value in messages if name == "EXTEND_TIMEOUT_USEC")
        c.check("the worker extends the stop timeout of systemd", extension > HOUR_MS * 1000, extension)
    checks.wait_for(lambda: b"shutdown timeout expired" in pathlib.Path(w.directory, "slow.log").read_bytes(), 30)
    worker.send_signal(signal.SIGTERM)
    c.equal("another signal ends the grace period", worker.wait(60), 0)
    w.stop()


if __name__ == "__main__":
    checks.run(test_default, test_drain, test_shutdown, test_impatient)
