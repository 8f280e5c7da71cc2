#!/usr/bin/env tools/python
"""Did last night's jobs run?

Goal: a schedule whose runs fail is shown as broken in every view, until one completes; what was
promised and is not kept is told once, whoever leads; `chronos check` gives its four codes.
Method: three real nodes and the command line; runs that end as files say, a leader that is killed
between a failure and its end.
"""
import json
import pathlib
import signal

from tests.system.lib import checks
from tests.system.lib.cluster import Cluster


def get(w, name):
    return json.loads(w.cli("schedule", "get", name, "-o", "json")[1])


def create(w, name, shell, *args):
    return w.cli("schedule", "create", name, "--cron", "@manual", "--cwd", str(w.directory), *args,
                 "--shell", shell)


def ended(w, name, runs):
    return lambda: len(get(w, name)["recent_runs"]) == runs


def test_broken(c):
    w = Cluster(3)
    good = pathlib.Path(w.directory) / "good"
    create(w, "a-well", "true")
    create(w, "backup", r"test -e good || { printf 'a\n\033[31mdisk | full\n'; exit 3; }")
    c.equal("nothing has run, all is well", w.cli("check", "a-well", "backup")[0], 0)
    for i in (1, 2):
        w.cli("schedule", "trigger", "backup")
        c.require("it fails", checks.poll_for(ended(w, "backup", i), 20))
    seen = get(w, "backup")
    c.equal("the last run", {k: seen["last_run"][k] for k in ("state", "exit_code", "last_line")},
            {"state": "JOB_STATE_FAILED", "exit_code": 3, "last_line": "\x1b[31mdisk | full"})
    c.equal("two in a row", seen["consecutive_failures"], 2)
    lines = w.cli("schedule", "list")[1].splitlines()
    c.check("broken ones come first", lines[1].split()[:2] == ["backup", "failing"] and
            lines[2].startswith("a-well"), lines)
    for args in (("schedule", "list"), ("schedule", "history", "backup"), ("schedule", "get", "backup")):
        out = w.cli(*args)[1]
        c.check(f"{args[1]} has result and output, without colours", "exit code 3" in out and
                "disk | full" in out and r"\x1b" not in out and "\x1b" not in out, out)
    out = w.cli("why", "backup")[1]
    c.check("why, too", out.startswith("backup is failing: 2 runs in a row have failed") and
            "Last line of output: disk" in out and "\n  chronos job logs j" in out, out)
    c.check("logs of the last run", "disk | full" in w.cli("job", "logs", "backup")[1])
    code, out, _ = w.cli("check", "backup")
    c.check("check: critical, with numbers behind the only bar", code == 2 and
            out.startswith("CHRONOS CRITICAL: schedule backup: 2 runs failed in a row since ") and
            out.count("|") == 1 and "broken=1" in out, out)
    leader = w.leader()
    leader.kill(signal.SIGKILL)
    c.require("another leader", checks.poll_for(w.leader, 20))
    c.equal("who knows it as well", get(w, "backup")["broken_since_ms"], seen["broken_since_ms"])
    good.touch()
    w.cli("schedule", "trigger", "backup")
    c.require("it completes", checks.poll_for(ended(w, "backup", 3), 30))
    seen = get(w, "backup")
    c.equal("and is well again", (seen["consecutive_failures"], seen["broken_since_ms"]), (0, 0))
    c.equal("check: fine", w.cli("check", "backup")[0], 0)
    leader.start()
    w.stop()


def test_codes(c):
    w = Cluster(1)
    create(w, "long", "while [ ! -e go ]; do sleep 0.05; done", "--longer-than", "100ms")
    c.check("a multiple that promises nothing is refused",
            "greater than 1x" in create(w, "never", "true", "--longer-than", "0x")[2])
    c.equal("all is well", w.cli("check")[0], 0)
    w.cli("schedule", "trigger", "long")
    c.require("check: a warning for what takes too long",
              checks.poll_for(lambda: w.cli("check")[0] == 1, 20))
    c.check("with its reason", "is taking longer than expected" in w.cli("check")[1])
    (pathlib.Path(w.directory) / "go").touch()
    c.require("and all is well again", checks.poll_for(lambda: w.cli("check")[0] == 0, 20))
    tick = json.loads(w.cli("schedule", "history", "long", "-o", "json")[1])["ticks"][0]
    c.equal("its history knows", tick["promises"]["length"], "PROMISE_OUTCOME_BROKEN")
    code, out, _ = w.cli("check", "long", "nosuch", "-o", "json")
    c.check("unknown: a name that is none", code == 3 and
            json.loads(out)["problems"][0]["about"] == "nosuch", out)
    c.equal("unknown: a wrong option", w.cli("check", "--bogus")[0], 3)
    out = create(w, "x", "true", "--finish-within", "1m", "--start-within", "2m")
    c.check("promises that cannot be are refused", out[0] == 2 and "--finish-within:" in out[2], out)
    w.stop()
    code, out, _ = w.cli("check", "--timeout", "300ms")
    c.check("critical: no node answers", code == 2 and out.startswith("CHRONOS CRITICAL"), out)


if __name__ == "__main__":
    checks.run(test_broken, test_codes)
