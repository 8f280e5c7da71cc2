#!/usr/bin/env tools/python
"""A mirrored entry runs as written, and its input and variables stay private.

Method: in private namespaces, each entry records the arguments of all processes, its input and its
environment. The test also receives syslog and the mail.
"""
import json
import os
import pathlib
import signal
import threading
import time

from tests.system.cron.test_cron_offline import private_syslog
from tests.system.lib import checks, cron_host, processes
from tests.system.lib.cluster import BIN, Cluster, cli
from tests.system.lib.cron_host import OUT, write

RECORDER = r"""#!/bin/sh
cd /var/spool/out && mkdir "$1" 2>/dev/null && cd "$1" || exit 0
cat /proc/[0-9]*/cmdline >arguments 2>/dev/null
test -p /dev/stdin && cat /dev/stdin >input
cat /proc/$$/environ >environment
echo done
"""
SUBMIT = """#!/bin/sh
case $CHRONOS_JOB_ID in j*) exit 0;; esac # the cluster can start the first tick
cd /var/spool/out && mkdir "submit$1" 2>/dev/null || exit 0
read start rest </proc/uptime
{chronos} job submit -a {address} --after "$CHRONOS_JOB_ID" --queue uploads --task upload >/dev/null 2>&1
code=$?
read end rest </proc/uptime
echo $code $start $end $CHRONOS_JOB_ID >>submitted
"""
WAIT_S = 4.5  # A node waits at least this long for a host's report.


class World(cron_host.Host):
    def __init__(self):
        super().__init__()
        os.environ.update(self.clock.environment)
        os.environ.pop("TZ", None)
        write("/etc/crontab", "")
        write("/var/spool/record", RECORDER, 0o755)
        self.logged = private_syslog()
        self.cluster = Cluster(1, workers=False)
        self.dir = f"{self.cluster.directory}/web1"
        self.worker = self.cluster.start_worker("web1", "--users", "*,root")
        checks.wait_for(lambda: self.cron("enable", "--dry-run")[0] == 0, 30, 0.1)

    def cron(self, *args):
        self.set_second(max(10, self.now() % 60 + 0.01) if self.now() % 60 < 40 else 10)
        return cli("cron", *cron_host.despite_stopped_cron(args), "--data-dir", self.dir, seconds=60, stdin=b"")

    def tick(self, text, has_started):
        """Hands the crontab over, and advances the clock to the next minute until the entries start."""
        pathlib.Path("/etc/cron.d/app").write_bytes(text.encode("latin-1"))
        os.chmod("/etc/cron.d/app", 0o600)
        code, out, err = self.cron("enable", "--yes")
        if code != 0:
            raise checks.Abort(f"cron enable: {out}{err}")
        self.await_start(has_started)

    def await_start(self, has_started):
        def advance():
            self.set_second(59.5)
            # The kernel does not report this step, so an edit must wake the worker.
            write("/etc/cron.d/wake", entry("wake", f"true {self.offset}", "0 0 30 1 *"))
        checks.wait_for(lambda: has_started() or advance(), 150, 1.5)


def entry(name, command, times="* * * * *"):
    return f"# chronos: {name}\n{times} ann {command}\n"


def test_privacy(c, w):
    def record(name):
        return entry(name, f"/var/spool/record {name}; true%Private input%it's 50\\% ")
    names = "plain", "bash", "packed", "both"
    text = (record("plain") + "SHELL=/bin/bash\n" + record("bash") +
            "SHELL=/bin/sh\nCHRONOS_TOKEN=Private'token\nLATIN=Private\xe9\n" + record("packed") +
            "SHELL=/bin/bash\n" + record("both"))
    w.tick(text, lambda: all(any(f"record {name};" in x for x in w.logged) for name in names))
    checks.wait_for(lambda: len(os.listdir("/var/spool/mail")) >= len(names), 90, 0.1)
    err = w.cron("enable", "--dry-run")[2]
    c.check("the warning allows for a variable", "the command or a variable seems to contain a password" in err, err)
    for name in names:
        code, _, err = w.cluster.cli("schedule", "update", name, "--image", "busybox")
        c.check(f"{name}: a container, whose arguments would have the input, is rejected",
                code != 0 and "container image" in err, err)
        arguments, given, variables = ((OUT / name / x).read_bytes() for x in ("arguments", "input", "environment"))
        c.check(f"{name}: the shell gets the command",
                f"sh\0-c\0/var/spool/record {name}; true\0".encode() in arguments)
        c.check(f"{name}: no process has a private argument", b"Private" not in arguments, arguments)
        c.equal(f"{name}: the input", given, b"Private input\nit's 50% \n")
        c.equal(f"{name}: the variables", {x for x in variables.split(b"\0") if b"Private" in x},
                {b"CHRONOS_TOKEN=Private'token", b"LATIN=Private\xe9"} if name in names[2:] else set())
    mails = [p.read_bytes() for p in pathlib.Path("/var/spool/mail").iterdir()]
    for kind, texts in ("syslog", [x.encode() for x in w.logged]), ("the mail", mails):
        c.check(f"{kind} has the commands and nothing private",
                sum(b"/var/spool/record" in x for x in texts) >= 4 and not any(b"Private" in x for x in texts), texts)


def test_long_input(c, w):
    lines = "x" * 99 + "\n"
    script = f"exec <<'CRON_INPUT'\n{lines * 1000}CRON_INPUT\n"
    for command, expected in ("wc -c", "100000\n"), ("echo unread", "unread\n"):
        c.equal(f"an input above the usual capacity of a pipe: {command}",
                w.cluster.cli("job", "submit", "--follow", "--shell", script + command)[1], expected)


def test_job_id(c, w):
    """An overloaded host can miss the node's limit, so a request may fail, but only after the wait."""
    count, results = 8, OUT / "submitted"
    write("/var/spool/submit", SUBMIT.format(chronos=BIN, address=w.cluster.nodes[0].address), 0o755)
    w.tick("".join(f"* * * * * root /var/spool/submit {i}\n" for i in range(count)),
           lambda: all((OUT / f"submit{i}").exists() for i in range(count)))
    checks.wait_for(lambda: results.exists() and results.read_text("ascii").count("\n") == count, 90, 0.1)
    runs = [line.split() for line in results.read_text("ascii").splitlines()]
    c.check("a run can use its local id at once",
            all(name.startswith("cron_") and (code == "0" or float(end) - float(start) > WAIT_S)
                for code, start, end, name in runs), runs)
    unknown, start = runs[0][3] + "0", time.monotonic()
    abandoned = processes.start([BIN, "job", "watch", unknown, "-a", w.cluster.nodes[0].address])
    threading.Timer(1, abandoned.kill).start()
    code, _, err = w.cluster.cli("job", "get", unknown)
    c.check("an unknown one is rejected after the wait",
            code != 0 and "not been reported" in err and time.monotonic() - start > WAIT_S, err)


def test_late_report(c, w):
    """The host starts a run while the node is down, and is stopped before the node returns. If its report then misses
    the node's limit, the test repeats."""
    node, late = w.cluster.nodes[0], pathlib.Path("/run/late")

    def start_run():
        write(late, "")
        w.await_start(lambda: late.read_text("ascii").startswith("cron_"))
        return late.read_text("ascii").strip()

    def succeeds_after_waiting():
        node.kill()
        node.wait(30)
        run_id = start_run()
        w.worker.send_signal(signal.SIGSTOP)
        try:
            node.start()
            w.cluster.await_ready()
            request = processes.start([BIN, "job", "get", run_id, "-a", node.address])
            w.cluster.must("job", "list")
            time.sleep(0.5)  # A limit that grew with the load would use up the node's own.
            has_waited = request.poll() is None
        finally:
            w.worker.send_signal(signal.SIGCONT)
        return request.wait(60) == 0 and has_waited

    w.tick(f"* * * * * root echo $CHRONOS_JOB_ID >{late}\n", lambda: True)
    start_run()
    c.check("a request that waits finds the report", any(succeeds_after_waiting() for _ in range(8)))


def test_mounts(c, w):
    def run(line, *options):
        job_id = w.cluster.must("job", "submit", "--like-cron", "--user", "root", "--env", "DEST=/run/disk",
                                *options, "--shell", line).strip()
        w.cluster.cli("job", "wait", job_id, seconds=90)
        job = json.loads(w.cluster.must("job", "get", job_id, "-o", "json"))
        return job["state"].removeprefix("JOB_STATE_"), job["failure_message"].partition(", and the guard `")[0]

    for path in "/run/disk", "/run/disk2", "/run/my disk":
        os.mkdir(path)
        os.chmod(path, 0o755)
    os.symlink("/run/disk", "/run/link")
    write("/etc/fstab", "# /dev/a /run/disk2 ext4 rw\n/dev/b / ext4 rw\n/dev/c none swap sw\n"
          "/dev/d\t/run/disk/ ext4 nofail\n/dev/e /run/my\\040disk ext4 rw\n/dev/f /run/link ext4 rw\n")
    lines = {"cd /run/disk && test -f .disk && true": "/run/disk",
             "sleep 0; [ -d '/run/my disk/daily' ] && true": "/run/my disk",
             "grep -q /run/disk /proc/self/mounts && grep -q a /dev/null && true": "/run/disk",
             "cd ${DEST} && test -f .disk && true": "/run/disk",
             "grep -q a /dev/null && true --to=/run/link/a": "/run/link"}
    tests = ["[ -d /run/disk/daily ] && true", '[ -d / ] && test -f "$DEST/.disk" && true',
             '[ -n "$(ls /run/disk)" ] && true']
    ambiguous = '[ -n "$(ls /run/disk | cat)" ] && true'
    for line, point in (lines | dict.fromkeys(tests, "/run/disk")).items():
        c.equal(line, run(line), ("FAILED", f"the mount point {point} is not mounted"))
    for line, state in ((ambiguous, "FAILED"), ("cd /run/disk && true", "COMPLETED"),
                        ("[ ! -d /run/disk/daily ] && true", "COMPLETED"),
                        ("[ 1 = 7 ] && ls /run/disk $DEST", "COMPLETED"),
                        ("cd /run/disk2 && test -f none && true /old/run/disk b:/run/disk /", "CANCELLED")):
        c.equal(line, run(line)[0], state)
    c.equal("a test may miss an optional disk", run(tests[0], "--env", "CRON_MOUNTS=optional")[0], "COMPLETED")
    for path in "/run/disk", "/run/my disk":
        cron_host.mount("-t", "tmpfs", "tmpfs", path)
    c.equal("with the disks, those lines are skipped", [run(line)[0] for line in lines], ["CANCELLED"] * len(lines))
    c.equal("and a false test at the start succeeds", {run(line)[0] for line in (*tests, ambiguous)}, {"COMPLETED"})


def days(w, name):
    out = w.cluster.cli("schedule", "preview", name, "--from", "2099-01-01T00:00:00Z", "-n", "3")[1]
    return [line.split()[1][5:10] for line in out.splitlines()[1:]]


def test_days(c, w):
    mondays, sundays, either = ["01-05", "02-02", "03-02"], ["01-04", "02-01", "03-01"], ["01-01", "01-02", "01-03"]
    for times, expected in ("*/100,1-7 * MON", mondays), ("1,1-7 * MON", either), ("1-7 * */7", sundays):
        write("/etc/cron.d/app", entry("monthly", "true", f"0 12 {times}"))
        c.check(times, checks.poll_for(lambda x=expected: days(w, "monthly") == x, 30, 0.1), days(w, "monthly"))
    code, _, err = w.cluster.cli("schedule", "update", "monthly", "--day-match", "or")
    c.check("the crontab determines day_match", code != 0 and "edit that file" in err, err)
    out = w.cluster.cli("schedule", "export", "--crontab", "--user-column")[1]
    c.check("the export has the star", "\n0 12 1-7 * */7 ann true\n" in out, out)


def test_refusal(c, w):
    long_list = ",".join(f"{x:09}" for x in range(60))
    for text, place, is_refused in ((entry("long", "true", f"{long_list} * * * *"), "app:2", True),
                                    ("".join(f"V{i}=1\n" for i in range(257)) + entry("many", "true"), "app:257", True),
                                    (entry("never", "true", "0 22-6 * * *"), "app:2", False),
                                    ("my.name = 1\n" + entry("odd", "7; true"), "app:1: this variable is not set",
                                     False)):
        write("/etc/cron.d/app", text)
        code, out, err = w.cron("enable", "--dry-run")
        c.check(f"{text[:20]!r} {'stops' if is_refused else 'does not stop'} the handover",
                (code, "would stop" in err) == (is_refused, is_refused) and place in (err if is_refused else out + err),
                (out, err))


def main():
    cron_host.enter("--pid", "--fork", "--kill-child", "--mount-proc")
    checks.run(*checks.bind(World(), test_refusal, test_privacy, test_job_id, test_days, test_long_input, test_mounts,
                            test_late_report))


if __name__ == "__main__":
    main()
