#!/usr/bin/env tools/python
"""A drain or shutdown gives a job its kill_grace, up to worker.drain_grace."""
import json
import pathlib
import shlex
import signal
import socket
import subprocess
import time

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import BIN, Cluster, cli

WARNING = "raise worker.drain_grace"
HOUR_MS = 3_600_000
SLOW = "sleep 5; touch $FILE"  # It outlasts the shortest drain_grace, and the time that a server then waits.
ENDLESS = "touch $FILE; sleep 3000"


def start(w, cleanup, kill_grace_ms=HOUR_MS, **fields):
    """Starts a job that runs `cleanup` after SIGTERM. Returns the file that the cleanup can create as $FILE."""
    path = pathlib.Path(w.directory, f"cleaned{kill_grace_ms}{len(fields)}")
    line = f"FILE={path}; trap '{cleanup}; exit' TERM; touch $FILE.up; while :; do sleep 0.2; done"
    # The outer shell exits at SIGTERM, so the cleanup outlives the job's main process.
    w.nodes[0].client.submit(rpc.shell(f"sh -c {shlex.quote(line)}; true", kill_grace_ms=kill_grace_ms, **fields))
    checks.wait_for(path.with_suffix(".up").exists, 30)
    return path


def drain(w, worker, *flags):
    return w.cli("worker", "drain", worker, "--timeout", "1ms", "--wait", *flags, seconds=120)


def test_impatient(c):
    w = Cluster(1, workers=False)
    config = pathlib.Path(w.directory, "worker.yaml")
    config.write_text("worker: {drain_timeout: 0s}\n", encoding="utf-8")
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
    log = pathlib.Path(w.directory, "slow.log").read_text(encoding="utf-8")
    c.check("and the log names that cause", "got another signal" in log and WARNING not in log, log)
    w.stop()


def check_cleanup(c: checks.Checks, is_shutdown: bool) -> None:
    w = Cluster(1, flags=["--worker.drain_timeout=0s"])
    node = w.nodes[0]
    command = start(w, SLOW)
    entry = start(w, SLOW, kill_grace_ms=100, like_cron=True)
    start(w, ENDLESS, kill_grace_ms=100)
    if is_shutdown:
        node.process.send_signal(signal.SIGTERM)
        c.equal("the server stops", node.process.wait(120), 0)
    else:
        code, out, _ = drain(w, node.worker_id)
        c.equal("the jobs are requeued, although two exit with 0", (code, out.count("waiting for a worker")), (1, 3))
    c.check("a command has its kill_grace, and a crontab entry more", command.exists() and entry.exists(), node.log())
    c.equal("only the command with a short kill_grace was killed", node.log().count(WARNING), 1)
    w.stop()


def test_drain(c: checks.Checks) -> None:
    check_cleanup(c, is_shutdown=False)


def test_shutdown(c: checks.Checks) -> None:
    check_cleanup(c, is_shutdown=True)


def test_overrides(c: checks.Checks) -> None:
    """Explicit settings override the defaults, and the cluster's limit for an attempt still holds."""
    for flag, fields in (("--worker.drain_grace=2s", {}), ("--worker.cron_grace=0s", {}),
                         ("--worker.cron_grace=1h", {"run_timeout_ms": 8000})):
        w = Cluster(1, flags=[flag])
        start(w, ENDLESS, kill_grace_ms=100, like_cron=True, **fields)
        code, out, err = drain(w, w.nodes[0].worker_id, "--wait-extra", "60s")
        c.check(f"{flag} {fields} ends an endless cleanup", code in (0, 1) and "of 1 jobs" in out, out + err)
        w.stop()


def test_why(c: checks.Checks) -> None:
    """Every node shows the stop, also after the drain has ended. The default of --wait-extra covers the cleanup."""
    w = Cluster(3, workers=False)
    w.start_worker("slow")
    path = start(w, 'until test -e $FILE; do sleep 0.2; done')
    job = w.must("job", "list").splitlines()[1].split()[0]

    def shown_by_all(text: str) -> bool:
        return bool(checks.poll_for(
            lambda: all(text in cli("why", job, address=n.address)[1] for n in w.nodes), 20, 0.2))

    c.check("a running job is not being stopped", shown_by_all("is running on worker slow"))
    waiting = processes.start([BIN, "worker", "drain", "slow", "--timeout=1ms", "--wait", "-a", w.addresses],
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    c.check("why shows the stop", shown_by_all("is being stopped on worker slow"), w.must("why", job))
    c.check("which is no progress", "rogress" not in w.must("job", "get", job))
    time.sleep(33)
    c.check("--wait outlasts the 30 seconds for reports", waiting.poll() is None)
    w.must("worker", "undrain", "slow")
    c.check("and an undrain does not hide it", shown_by_all("does not undo that"), w.must("why", job))
    c.equal("--wait then has only the 30 seconds, which are over", waiting.wait(20), 4)
    path.with_suffix(".up").unlink()
    path.touch()
    checks.wait_for(path.with_suffix(".up").exists, 30)
    c.check("the next attempt is running normally", shown_by_all("is running on worker slow"), w.must("why", job))
    path.unlink()
    w.must("worker", "drain", "slow", "--timeout=1h")
    w.must("job", "cancel", job)
    c.check("a cancelled job does not restart after the drain",
            shown_by_all("was cancelled and is being") and "restarts" not in w.must("why", job), w.must("why", job))
    path.touch()
    w.stop()


def test_undrain_during_cleanup(c: checks.Checks) -> None:
    w = Cluster(1)
    path = start(w, 'until test -e $FILE; do sleep 0.2; done', max_attempts=1)
    job, node = w.must("job", "list").splitlines()[1].split()[0], w.nodes[0]
    w.must("worker", "drain", node.worker_id, "--timeout=1ms")
    checks.wait_for(lambda: "is being stopped" in w.must("why", job), 20, 0.2)
    w.must("worker", "undrain", node.worker_id)
    checks.wait_for(lambda: "drain cancelled" in node.log(), 20)
    path.touch()
    w.cli("job", "wait", job)
    c.equal("the reason is that of any drain", json.loads(w.must("job", "get", job, "--json"))["failure_reason"],
            "FAILURE_REASON_WORKER_LOST")
    w.stop()


def test_undrain_during_wait(c: checks.Checks) -> None:
    w = Cluster(1)
    path, worker = pathlib.Path(w.directory, "finish"), w.nodes[0].worker_id
    job = w.nodes[0].client.submit(rpc.shell(f"until test -e {path}; do sleep 0.2; done")).job_id
    checks.wait_for(lambda: "is running" in w.must("why", job), 20, 0.2)
    waiting = processes.start([BIN, "worker", "drain", worker, "--timeout=1h", "--wait", "-a", w.addresses],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    checks.wait_for(lambda: "draining" in w.must("worker", "list"), 20, 0.2)
    w.must("worker", "undrain", worker)
    path.touch()
    out = waiting.communicate(timeout=60)[0].decode()
    c.check("--wait does not report an undrained worker as drained",
            waiting.returncode == 1 and "has ended the drain" in out and "is drained" not in out, out)
    w.stop()


def test_cancel_during_cleanup(c: checks.Checks) -> None:
    w = Cluster(1)
    path = start(w, 'until test -e $FILE; do sleep 0.2; done')
    job = w.must("job", "list").splitlines()[1].split()[0]
    waiting = processes.start([BIN, "worker", "drain", w.nodes[0].worker_id, "--timeout=1ms", "--wait", "-a",
                               w.addresses], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    for line in waiting.stderr:  # The last warning follows the command's look at the jobs after the timeout.
        if b"are still running" in line:
            break
    checks.wait_for(lambda: "is being stopped" in w.must("why", job), 20, 0.2)
    w.must("job", "cancel", job)
    why = w.must("why", job)
    c.check("why announces no restart", "was cancelled and is being" in why and "restarts" not in why
            and "returns to" not in why, why)
    path.touch()
    out = waiting.communicate(timeout=60)[0].decode()
    c.check("the job has not finished in time",
            f"{job} Cancelled after the drain timeout" in out and "0 of 1 jobs finished before" in out, out)
    w.stop()


def test_complete_after_stop(c: checks.Checks) -> None:
    w = Cluster(1, flags=["--worker.complete_after_stop"])
    jobs = []
    for code in 0, 3:
        ready = pathlib.Path(w.directory, f"ready{code}")
        line = f"trap 'exit {code}' TERM; touch {ready}; while :; do sleep 0.2; done"
        jobs.append(w.nodes[0].client.submit(rpc.shell(line)).job_id)
        checks.wait_for(ready.exists, 30)
    drain(w, w.nodes[0].worker_id)
    states = [json.loads(w.must("job", "get", job, "--json"))["state"] for job in jobs]
    c.equal("with the option, only exit code 0 completes a stopped job", states,
            ["JOB_STATE_COMPLETED", "JOB_STATE_PENDING"])
    w.stop()


if __name__ == "__main__":
    checks.run(test_drain, test_shutdown, test_impatient, test_overrides, test_why, test_undrain_during_cleanup,
               test_undrain_during_wait, test_cancel_during_cleanup, test_complete_after_stop)
