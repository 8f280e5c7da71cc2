#!/usr/bin/env tools/python
"""Goal: a held lock and a false guard appear as skipped runs, and real failures such as a missing mount do not.

Method: schedules with --like-cron run the real flock and mountpoint. The test has its own mount namespace.
"""
import fcntl
import subprocess
from typing import Any

from tests.system.lib import checks, mounts
from tests.system.lib.fixture import Fixture


def trigger(w: Fixture, name: str) -> Any:
    job_id = w.cli("schedule", "trigger", name).strip()
    w.wait(job_id)
    return w.json("job", "get", job_id)


def create(w: Fixture, name: str, line: str, *options: str) -> None:
    w.cli("schedule", "create", name, "--cron", "@manual", "--like-cron", "--cwd", str(w.dir), "--shell", line,
          *options)


def test_lock(c: checks.Checks, w: Fixture) -> None:
    line, reason = "nice flock -n sync.lock -c 'echo ran; exit 1'", "the lock sync.lock was held"
    create(w, "sync", line)
    with open(w.dir / "sync.lock", "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        job = [trigger(w, "sync") for _ in range(3)][-1]
    c.equal("a held lock cancels the job, with only a skip reason",
            [job[key] for key in ("state", "exit_code", "skip_reason", "failure_message", "skipped")],
            ["JOB_STATE_CANCELLED", 1, reason, "", False])
    c.check("it has no result", not job.get("result"), job)
    c.equal("the stored command is unchanged", job["spec"]["shell"], line)
    for command in (("job", "get", job["id"]), ("why", job["id"]), ("why", "sync"), ("schedule", "get", "sync"),
                    ("schedule", "history", "sync")):
        text = w.cli(*command)
        c.check(f"{' '.join(command)} shows it", "skipped" in text and reason in text, text)
    c.check("schedule list shows it", "skipped" in w.cli("schedule", "list"), w.cli("schedule", "list"))
    c.check("why counts the skipped runs", "3 runs in a row have been skipped" in w.cli("why", "sync"))
    job = trigger(w, "sync")
    c.equal("the command's own exit code 1 is a failure", (job["state"], job["exit_code"], job["skip_reason"]),
            ("JOB_STATE_FAILED", 1, ""))


def test_hanging_holder(c: checks.Checks, w: Fixture) -> None:
    create(w, "hangs", "flock -n hangs.lock -c 'touch locked; sleep 600'", "--overlap", "allow", "--longer-than", "1s")
    holder = w.cli("schedule", "trigger", "hangs").strip()
    c.require("the first run takes the lock", checks.poll_for((w.dir / "locked").exists, 20))
    c.require("it is reported as too long", checks.poll_for(lambda: "hangs" in w.cluster.cli("check")[1], 20, 0.2))
    c.check("the next run is skipped", trigger(w, "hangs")["skip_reason"])
    c.check("that does not end the report", "hangs" in w.cluster.cli("check")[1])
    c.check("why names the holder", holder in w.cli("why", "hangs"), w.cli("why", "hangs"))
    w.cli("job", "cancel", holder)


def test_mount(c: checks.Checks, w: Fixture) -> None:
    disk = w.dir / "disk"
    disk.mkdir()
    create(w, "backup", "mountpoint -q disk && touch disk/copy")
    w.cli("schedule", "create", "page", "--after", "backup", "--when", "any_failed", "--shell", "true")
    job = trigger(w, "backup")
    c.equal("a missing mount is a failure, with its cause", (job["state"], job["skip_reason"], job["failure_message"]),
            ("JOB_STATE_FAILED", "", "the mount check `mountpoint -q disk` was false"))
    code, out, _ = w.cluster.cli("check")
    c.check("check reports it at once", code == 2 and "backup" in out, out)
    c.check("the handler of failures runs", w.json("schedule", "history", "page")["ticks"][0]["fired"])
    for value, state in (("optional", "CANCELLED"), ("required", "FAILED")):
        create(w, value, "mountpoint -q disk && touch disk/copy", "--env", f"CRON_MOUNTS={value}")
        job = trigger(w, value)
        c.equal(f"CRON_MOUNTS={value}", (job["state"], job["skip_reason"]),
                (f"JOB_STATE_{state}", "the guard `mountpoint -q disk` was false" if value == "optional" else ""))
        w.cli("schedule", "delete", value)
    c.check("the command has not run", not (disk / "copy").exists())
    subprocess.run(["mount", "-t", "tmpfs", "none", disk], check=True)
    job = trigger(w, "backup")
    c.equal("with the mount, it runs", (job["state"], job["skip_reason"], (disk / "copy").exists()),
            ("JOB_STATE_COMPLETED", "", True))
    subprocess.run(["umount", disk], check=True)


def test_successes_of_0_5_0(c: checks.Checks, w: Fixture) -> None:
    """A line that succeeded in release 0.5.0 still does, and one that was retried still is."""
    absent = "grep -q a /dev/null && true"
    for i, (line, options, state) in enumerate([
            ("test -d /none && true", [], "COMPLETED"), ("test -d / || true", [], "COMPLETED"),
            (absent, ["--ok-exit", "1"], "COMPLETED"), (absent, [], "CANCELLED"),
            (absent, ["--retry", "1", "--retry-delay", "1s"], "FAILED"),
            ("echo '{' >$CHRONOS_RESULT; exit 3", [], "FAILED")]):
        create(w, f"up{i}", line, *options)
        w.cli("schedule", "create", f"down{i}", "--after", f"up{i}", "--shell", "true")
        job = trigger(w, f"up{i}")
        c.equal(f"{line} {options}", (job["state"], bool(job["skip_reason"]), job["attempt"], job["failure_reason"]),
                (f"JOB_STATE_{state}", state != "FAILED", 2 if "--retry" in options else 1,
                 "FAILURE_REASON_EXIT_CODE" if state == "FAILED" else "FAILURE_REASON_UNSPECIFIED"))
        c.equal("only a success is followed", w.json("schedule", "history", f"down{i}")["ticks"][0]["fired"],
                state == "COMPLETED")
    c.equal("--wait reports no success",
            w.cluster.cli("job", "submit", "--wait", "--like-cron", "--cwd", str(w.dir), "--shell", absent)[0], 1)


def test_switches(c: checks.Checks, w: Fixture) -> None:
    """The job's variable overrides the worker's setting."""
    line = "grep -q a /dev/null && true"
    w.cluster.start_worker("plain", "--no-cron-guards")
    for host, value, is_rewritten in (("node1", "", True), ("node1", "off", False), ("plain", "", False),
                                      ("plain", "on", True)):
        job_id = w.cli("job", "submit", "--like-cron", "--host", host, "--env", f"CRON_GUARDS={value}", "--shell",
                       line).strip()
        w.wait(job_id)
        c.equal(f"CRON_GUARDS={value} on {host}", w.json("job", "get", job_id)["state"],
                "JOB_STATE_CANCELLED" if is_rewritten else "JOB_STATE_FAILED")


def main() -> None:
    mounts.own_namespace()
    checks.run(*checks.bind(Fixture(1), test_lock, test_hanging_holder, test_mount, test_successes_of_0_5_0,
                            test_switches))


if __name__ == "__main__":
    main()
