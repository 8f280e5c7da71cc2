#!/usr/bin/env tools/python
"""The duration of a command that finishes while its worker is stopped.

Goal: every duration excludes the time until the result arrives, and the timestamps still show that arrival. Method: a
job, a schedule and a workflow finish under their keepers while the worker is dead, and the worker then restarts.
"""
import json
import re
import signal
import time
import urllib.request

from tests.system.lib import checks, rpc
from tests.system.lib.fixture import Fixture

OUTAGE_S = 4
# The part of the outage that must be excluded. The rest allows for the time that a keeper needs to notice the exit.
EXCLUDED_MS = 2000


def test_stopped_worker(c: checks.Checks) -> None:
    w = Fixture(1, workers=False)
    worker = w.cluster.start_worker("web1", "--slots", "4")

    def command(name: str, code: int = 0) -> str:
        return f"cd {w.dir}; touch {name}.up; until [ -e go ]; do sleep 0.1; done; touch {name}.done; exit {code}"

    def await_files(suffix: str) -> None:
        checks.wait_for(lambda: len(list(w.dir.glob(f"*.{suffix}"))) == 4, 30)

    def check(name: str, duration_ms: int, started_ms: int, ended_ms: int) -> None:
        c.check(f"{name} excludes the outage", 0 < duration_ms <= ended_ms - started_ms - EXCLUDED_MS,
                (duration_ms, started_ms, ended_ms))

    w.cli("schedule", "apply", "--source=test", "-", stdin=json.dumps({"schedules": [
        {"name": "plain", "cron": "@manual", "job": {"shell": command("plain")}},
        {"name": "flow", "cron": "@manual", "steps": [{"name": "a", "job": {"shell": command("flow")}}]}]}).encode())
    jobs = [w.cli("schedule", "trigger", name).split()[0] for name in ("plain", "flow")]
    jobs.append(w.submit(rpc.shell(command("job"))))
    retried = w.cli("job", "submit", "--retry", "1", "--retry-delay", "1h", "--shell", command("retried", 3)).strip()
    await_files("up")
    worker.send_signal(signal.SIGKILL)
    worker.wait()
    (w.dir / "go").touch()
    await_files("done")
    time.sleep(OUTAGE_S)
    w.cluster.start_worker("web1", "--slots", "4")
    finished = [w.wait(job) for job in jobs]
    c.equal("the first attempts complete", [(j.state, j.attempt) for j in finished], [(rpc.COMPLETED, 1)] * 3)

    job = finished[-1]
    check("a job", job.duration_ms, job.started_at_ms, job.finished_at_ms)
    job = w.wait(retried, rpc.PENDING)
    attempt = job.earlier_attempts[0]
    check("a job that awaits its retry", job.duration_ms, attempt.started_at_ms, attempt.finished_at_ms)
    shown = w.cli("job", "get", retried)
    took = re.search(r"^Took +(.+)$", shown, re.M)
    c.check("its earlier attempt shows the same duration", took and f", {took[1]}: " in shown, shown)
    flow = w.json("workflow", "get", "flow")
    for name, run in (("a step", flow["steps"][0]), ("a workflow's run", flow),
                      *((f"the last run of {s}", w.json("schedule", "get", s)["last_run"]) for s in ("plain", "flow"))):
        check(name, *(int(run[key]) for key in ("duration_ms", "started_at_ms", "ended_at_ms")))

    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://{w.node.address}/metrics", timeout=60) as response:
        total = re.search(r'^chronos_job_run_seconds_sum{queue="default"} (\S+)', response.read().decode(), re.M)
    c.equal("the metric has the same durations", total and round(float(total[1]) * 1000),
            sum(j.duration_ms for j in (*finished, job)))
    w.cluster.stop()


if __name__ == "__main__":
    checks.run(test_stopped_worker)
