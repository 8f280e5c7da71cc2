#!/usr/bin/env tools/python
"""Text from jobs and schedules cannot control a terminal or a shell, and does not make a response invalid.

Method: the test stores control characters in every field that accepts them, and a job writes them with invalid UTF-8.
Each command that shows jobs or schedules then runs on a pseudo-terminal.
"""
import os
import pty
import re

from tests.system.lib import checks
import grpc
from tests.system.lib import processes, rpc
from tests.system.lib.cluster import BIN, Cluster

TEXT = "\x1b[2J\x9b2J\u202e\x7f"
CONTROLS = re.compile("[\x1b\x7f-\x9f\u202e]")
SCRIPT = f"true\nforged line 2>/dev/null || true\nprintf '{TEXT} M\\374ller'; exit 1"


def on_terminal(w, *words):
    """Returns the output of a command. Raises an exception if it is not UTF-8."""
    ours, theirs = pty.openpty()
    processes.start([BIN, *words], stdout=theirs, stderr=theirs,
                    env={**os.environ, "CHRONOS_ADDRESS": w.addresses, "NO_COLOR": "1", "TERM": "dumb"})
    os.close(theirs)
    out = b""
    try:
        while chunk := os.read(ours, 65536):
            out += chunk
    except OSError:  # the command has exited
        pass
    os.close(ours)
    return out.decode()


def test_terminal(c, w):
    options = ("--env", f"A={TEXT}", "--label", "a=\u202e", "--shell", SCRIPT)
    code, _, err = w.cli("schedule", "create", "nightly", "--cron", "@daily", *options)
    c.require("a schedule is created", code == 0, err)
    w.cli("schedule", "trigger", "nightly")
    w.job = w.cli("job", "submit", "--name", "\u202e", *options)[1].strip()
    code, unstarted, err = w.cli("job", "submit", "--", "/missing/\u202e", TEXT)
    c.require("a job with a missing program is submitted", code == 0, err)
    c.require("the jobs fail", checks.poll_for(lambda: w.cli("job", "list", "-s", "failed")[1].count("\nj") == 3, 20),
              w.cli("job", "list"))
    for command in (f"job get {w.job}", f"job get {unstarted.strip()}", "job list", f"job logs {w.job}", f"why {w.job}",
                    f"why {unstarted.strip()}", "job retry --failed --dry-run", "schedule get nightly", "schedule list",
                    "schedule history nightly", "why nightly", "check", "status", "audit", "schedule export",
                    "job list --group-by error"):
        for output in ("", " -o json"):
            out = on_terminal(w, *(command + output).split())
            c.check(f"chronos {command}{output}", out and not CONTROLS.search(out) and "\nforged" not in out, repr(out))


def test_completion(c, w):
    out = w.cli("completion", "words", "--", "job", "get", w.job)[1]
    c.check("a job is one line without control characters", out.count("\n") == 1 and out.startswith(w.job + "\t")
            and not CONTROLS.search(out), repr(out))


def test_truncated_errors(c, w):
    """Error messages quote a prefix of the input, which can end inside a character."""
    for padding in ("", "x", "xx"):
        try:
            w.node(1).client.submit(rpc.shell("true", env={padding + "=" + "\u20ac" * 60: "v"}))
            c.check("an invalid variable is rejected", False)
        except grpc.RpcError as e:
            details = dict(e.trailing_metadata()).get("grpc-status-details-bin", b"")
            c.check("the message is valid UTF-8", "\ufffd" not in e.details() and e.details().encode() in details,
                    (e.details(), details))


if __name__ == "__main__":
    world = Cluster(1)
    checks.run(*checks.bind(world, test_terminal, test_completion, test_truncated_errors), on_failure=world.print_logs)
