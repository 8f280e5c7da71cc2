#!/usr/bin/env tools/python
"""Goal: jobs keep their users during a held upgrade, and afterwards a worker of the previous release gets only the
commands for which its default user is right.

Method: the arguments are this program and that of the previous release, which runs the worker and one client.
"""
import signal
import sys

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, FEATURE_LEVEL
from tests.system.lib.teams import Teams

OLD = sys.argv[2]


def start_worker(w: Teams, program: str) -> processes.Process:
    return processes.start([program, "worker", "--node", w.node.address, "--id", "host", "--log-level", "error",
                            "--data-dir", str(w.dir / "host"), "--token-file", str(w.dir / "token"),
                            "--default-user", "nobody"])


def test_hold(c: checks.Checks) -> None:
    checks.need_root("run jobs as other users")
    w = Teams(1, workers=False, flags=["--cluster.hold_level", str(FEATURE_LEVEL - 1)])
    w.dir.chmod(0o711)
    (w.dir / "token").touch(0o600)
    (w.dir / "token").write_text(w.token("host", "worker"))
    team, ci = w.token("team", "submitter", "--queue", "a"), w.token("ci", "submitter", "--queue", "default")
    worker = start_worker(w, OLD)

    def old(token: str, *args: str) -> str:
        return w.cluster.must(*args, env={"CHRONOS_TOKEN": token}, program=OLD).strip()

    def apply(token: str, queue: str, *options: str) -> None:
        path = w.dir / f"{queue}.yaml"
        path.write_text(f"edition: 2\nsource: {queue}\nschedules:\n"
                        f"  - {{name: {queue}, cron: '@manual', job: {{queue: {queue}, command: [id, -un]}}}}\n")
        old(token, "schedule", "apply", "-f", str(path), *options)

    keyed = ("job", "submit", "-q", "a", "--idempotency-key", "once", "--", "id", "-un")
    first = old(team, *keyed)
    c.equal("during the hold, a team's job runs as before", w.output(first), "nobody")
    apply(team, "a")
    w.must("cluster", "finalize")
    c.equal("a repeated request returns its job", old(team, *keyed), first)
    c.equal("a stored schedule runs as before", w.output(old(team, "schedule", "trigger", "a")), "nobody")
    apply(ci, "default")
    apply(ci, "default", "--check")
    c.equal("the old worker runs the schedule of a single team",
            w.output(old(ci, "schedule", "trigger", "default")), "nobody")
    w.rejects(c, "run a current worker as root", "job", "submit", "-q", "a", "--", "true", token=team)

    worker.send_signal(signal.SIGTERM)
    worker.wait(20)
    start_worker(w, BIN)
    job = checks.wait_for(lambda: w.attempt("job", "submit", "-q", "a", "--", "id", "-u", token=team)[1].strip(),
                          20, 0.1)
    c.check("the upgraded worker gives the team its own user", int(w.output(job)) > 65535, w.output(job))
    w.cluster.stop()


checks.run(test_hold)
