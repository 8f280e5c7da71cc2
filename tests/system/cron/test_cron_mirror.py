#!/usr/bin/env tools/python
"""After `chronos cron enable`, every entry runs exactly when Debian's cron runs it.

Method: a cron daemon that Chronos cannot see reads the same files as the worker's mirror. The files
are edited between the minutes, and each run records which scheduler started it. A second, visible
daemon takes part in the handovers. The cluster requires tokens, and the host has only a worker's.
"""
import collections
import json
import os
import pathlib
import quopri
import shutil
import signal
import urllib.error
import urllib.request

from tests.system.lib import checks, cron_host, forwarded, processes
from tests.system.lib.cluster import Cluster, cli
from tests.system.lib.cron_host import ANN, CRON, JOHN, OUT, SPOOL, crontabs, write

RECORD = """#!/bin/sh
echo "${CHRONOS_JOB_ID:+chronos}${HIDDEN:+hidden} $(id -un) $*" >>/var/spool/out/runs
[ "$*" != nightly ] || [ -z "$CHRONOS_JOB_ID" ] || echo nightly
"""
R = "/var/spool/record"
ANNS, APP = f"{SPOOL}/ann", "/etc/cron.d/app"

# Debian's cron accepts the first six, and ignores a file that has one of the others.
ODD_LINES = ["0 22-2 31 2 * root true", "0 0 * nov-feb 5-1 root true", "0 0 */40 2 1 root true", "my.var=1", "A-B=1",
             "0~5 0 31 2 * root true", "0 0 * * monday root true", "H 0 * * * root true", "0 0 L * * root true",
             "@Daily root true", "EMPTY=", "* * * * * root", "\r"]


def tab(path, *lines, owner=None):
    """Replaces a file as crontab(1) and dpkg do. A line without a time runs every minute."""
    text = "".join(f"{x}\n" if x[0] in "#@*0123456789" or "=" in x.split()[0] else f"* * * * * {x}\n" for x in lines)
    write("/var/spool/new", "", 0o600 if owner else 0o644, owner or 0)
    pathlib.Path("/var/spool/new").write_bytes(text.encode("utf-8", "surrogateescape"))
    temporary = f"{os.path.dirname(path)}/.new"
    shutil.move("/var/spool/new", temporary)
    os.chown(temporary, owner or 0, 0)
    os.rename(temporary, path)


class World(cron_host.Host):
    def __init__(self):
        super().__init__()
        write(R, RECORD, 0o755)
        write(OUT / "runs", "", 0o666)
        tab("/etc/crontab", f"root {R} system")
        tab(ANNS, f"{R} nightly", f"@reboot {R} boot", owner=ANN)
        os.environ.update(self.clock.environment)
        self.cluster = Cluster(1, workers=False)
        self.cluster.token = self.cluster.must("auth", "enable").strip()
        self.dir = f"{self.cluster.directory}/web1"
        self.token_file = pathlib.Path(self.cluster.directory, "token")
        self.token_file.write_text(self.cluster.must("token", "create", "hosts", "--role", "worker"))
        self.worker = self.hidden = None
        self.start_worker()
        # The time limit of sendmail passes during the other cases. Their mail would end the alarm of web1.
        self.mailer = self.cluster.start_worker("mailer", "--token-file", str(self.token_file))
        self.cluster.must("job", "submit", "--host", "mailer", "--mail-to", "hang", "--", "echo", "output")

    def start_worker(self):
        if self.worker:
            self.worker.terminate()
            self.worker.wait(30)
        self.worker = self.cluster.start_worker("web1", "--users", "*,root", "--slots", "32", "--token-file",
                                                str(self.token_file), "--forward-output", f"{self.dir}.jsonl")
        checks.wait_for(lambda: self.cron("enable", "--dry-run", "--start-stopped")[0] == 0, 30, 0.1)

    def start_hidden_cron(self):
        """Its pid file and its /etc/environment, which marks its runs, are in a mount namespace."""
        write("/var/spool/environment", "HIDDEN=yes\n")
        self.hidden = processes.start([
            "unshare", "--mount", "sh", "-ec", "mount --bind /var/spool/environment /etc/environment; "
            'touch /run/crond.pid; : >/var/spool/pid; mount --bind /var/spool/pid /run/crond.pid; exec "$0" -f', CRON])

    def cron(self, *args):
        return cli("cron", *args, "--data-dir", self.dir, seconds=60, stdin=b"")

    def settle(self):
        """Waits until the schedules match the files. Returns the status."""
        def status():
            found = json.loads(self.cron("status", "-o", "json")[1] or "{}")
            pending = [p for p in found.get("problems", []) if "differ" in p or "be compared" in p]
            return found if found and not pending else None
        return checks.wait_for(status, 20, 0.1)

    def visible_cron(self):
        text = pathlib.Path("/run/crond.pid").read_text() if os.path.exists("/run/crond.pid") else ""
        return int(text) if text.strip() and processes.alive(int(text)) else 0

    def minute(self, complete):
        """Advances to the next minute, and returns its runs by scheduler once complete(runs) holds."""
        def runs():
            found = collections.defaultdict(list)
            for line in sorted((OUT / "runs").read_text("latin-1").splitlines()):
                scheduler, _, what = line.partition(" ")
                found[scheduler or "cron"].append(what)
            return found
        write(OUT / "runs", "", 0o666)
        self.set_second(59.5)
        start = self.now() // 60 * 60 + 60
        for pid in self.hidden and self.hidden.pid, self.visible_cron():
            if pid:
                os.kill(pid, signal.SIGHUP)  # This ends its sleep.
        # Cron starts its entries at second 1, and a second run would have started by second 2.
        checks.wait_for(lambda: self.now() > start + 2 and complete(runs()), 30, 0.05)
        self.set_second(max(10, self.now() % 60 + 1))
        return runs()

    def schedules(self):
        found = json.loads(self.cluster.must("schedule", "list", "-o", "json"))
        return {s["spec"]["name"]: s for s in found["schedules"]}

    def alarms(self):
        return "\n".join(json.loads(self.cluster.must("status", "-o", "json"))["alarms"])

    def admin(self, *args):
        return self.cluster.cli(*args, env={"CHRONOS_TOKEN": self.cluster.token})


BOTH = ["ann nightly", "root system"]


def test_hanging_mail(c, w):
    c.check("a sendmail that hangs raises the alarm",
            checks.poll_for(lambda: "sendmail did not exit within" in w.alarms(), 60, 0.5), w.alarms())
    c.check("and is killed", checks.poll_for(lambda: not processes.alive(int((OUT / "hanging").read_text())), 10))


def test_long_mail(c, w):
    def body(name, size, *options, source="cat /dev/zero"):
        w.cluster.must("job", "submit", "--host", "mailer", "--mail-to", name, *options,
                       "--shell", f"{source} | head -c {size}; echo last")
        mails = checks.poll_for(lambda: [m for p in pathlib.Path("/var/spool/mail").iterdir()
                                         if f"To: {name}\n".encode() in (m := p.read_bytes())], 30)
        text = quopri.decodestring(mails[0].partition(b"\n\n")[2])  # The long line is encoded.
        return text.count(0), text.endswith(b"last\n")
    mib, tail = 1 << 20, 65536 - len("last\n")
    c.equal("a mail has the output up to its limit, and its end", body("cut", 2 * mib), (mib + tail, True))
    c.equal("without repeating a part", body("near", mib + 9), (mib + 9, True))
    # These lines need no encoding, which would count towards the limit. Half of their bytes are zero.
    c.equal("and at most 8 MiB before the end",
            body("large", 9 * mib, "--output-limit", "16MiB", source="yes | tr y '\\0'"), ((8 * mib + tail) // 2, True))
    w.mailer.terminate()
    w.mailer.wait(30)


def test_enable(c, w):
    w.set_second(10)
    processes.run(["/usr/sbin/cron"])
    checks.wait_for(lambda: "boot" in (OUT / "runs").read_text(), 10)
    before = crontabs()
    code, out, err = w.cron("enable")
    c.check("it shows the plan and needs confirmation", code == 1 and "web1-record" in out and "--yes" in err,
            (out, err))
    c.equal("cron runs the entries", w.minute(lambda r: len(r["cron"]) >= 2), {"cron": BOTH})
    w.cluster.must("worker", "drain", "web1")
    c.check("it refuses a drained worker", "is drained" in w.cron("enable", "--yes")[2])
    w.cluster.must("worker", "undrain", "web1")
    code, out, err = w.cron("enable", "--yes")
    c.require("enable succeeds with the worker's token", code == 0, (out, err))
    c.equal("cron is stopped", w.visible_cron(), 0)
    c.equal("no crontab has changed", crontabs(), before)
    c.equal("Chronos runs the next minute, without @reboot", w.minute(lambda r: len(r["chronos"]) >= 2),
            {"chronos": BOTH})
    c.equal("status", w.cron("status")[0], 0)
    c.check("the output of an entry is forwarded with its schedule", checks.poll_for(lambda: [
        x for x in forwarded.read(pathlib.Path(f"{w.dir}.jsonl"))
        if x["message"] == "nightly" and x["schedule"].startswith("web1-record")], 10))


def edits():
    """Edits the files, and yields after each edit what it was and the number of entries that then run."""
    tab(APP, "LEVEL=1", f"root {R} app $LEVEL", f"ann {R} twin", f"ann {R} twin", f"0 0 31 2 * root {R} never")
    yield "a package adds a file", 5
    tab(APP, "LEVEL=2", f"root {R} app $LEVEL", f"john.doe {R} twin")
    shutil.copy(APP, f"{APP}.dpkg-old")
    tab(ANNS, f"#* * * * * {R} nightly", f"{R} added", owner=ANN)
    yield "a variable, a user and a comment change", 4
    tab(APP, f"root {R} app", f"61 * * * * root {R} typo")
    tab(ANNS, f"{R} nightly", "CHRONOS_ADDRESS=db:1", "NAME=caf\udce9", f"{R} $CHRONOS_ADDRESS $NAME M\udcfcller",
        owner=ANN)
    yield "an invalid line, a restored line, and Latin-1", 3
    tab(APP, f"root {R} app")
    os.chmod(ANNS, 0o644)
    tab(f"{SPOOL}/john.doe", "# chronos: web1-record", f"test -f /nonexistent && {R} guarded", f"{R} john", owner=JOHN)
    yield "an unsafe mode, and a new user's crontab", 3
    os.unlink(APP)
    os.unlink(f"{SPOOL}/john.doe")
    for i, line in enumerate(ODD_LINES):
        write(f"/etc/cron.d/odd{i}", f"{line}\n* * * * * root {R} odd{i}\n")
    tab(ANNS, "# chronos: same", f"{R} one", "# chronos: same", f"{R} two", f"{R} two", owner=ANN)
    tab(APP, f"9-5,0-59 *-5 * * * root {R} odd", f"* 0-23.5 * * * root {R} odd", f"* * * * mon-sun root {R} never")
    yield "lines that only one of them accepts, and a repeated name", 12
    os.unlink(APP)
    for i in range(len(ODD_LINES)):
        os.unlink(f"/etc/cron.d/odd{i}")
    tab(ANNS, f"{R} nightly", owner=ANN)
    yield "files are removed", 2


def test_edits(c, w):
    w.start_hidden_cron()
    checks.wait_for(lambda: os.path.exists("/var/spool/pid") and os.path.getsize("/var/spool/pid"), 10)
    for what, count in edits():
        status = w.settle()
        runs = w.minute(lambda r, n=count: min(len(r["hidden"]), len(r["chronos"])) >= n)
        c.check(f"{what}: both run the same", runs["chronos"] == runs["hidden"] and len(runs["hidden"]) == count,
                (runs, status))
        if "invalid" in what:
            c.check("the alarm names the line", checks.poll_for(
                lambda: f"{APP}:2 has an invalid minute" in w.alarms(), 10), w.alarms())
            c.equal("and status fails", w.cron("status")[0], 1)
    w.hidden.terminate()
    w.hidden = None
    c.check("the alarm ends", checks.poll_for(lambda: "crontab" not in w.alarms(), 10), w.alarms())
    c.check("no entry is unhealthy", "broken=0 late=0 missed=0" in w.admin("check")[1], w.admin("check"))


def test_overrides(c, w):
    tab(APP, "0 3 * * * root /opt/backup --full")
    w.settle()
    w.cluster.must("schedule", "update", "web1-backup", "--timeout", "2h")
    code, _, err = w.admin("schedule", "update", "web1-backup", "--shell", "true")
    c.check("the command cannot be changed in the cluster", code != 0 and f"{APP} on worker web1" in err, err)
    c.check("or the schedule deleted", "remove the entry there" in w.admin("schedule", "delete", "web1-backup")[2])
    tab(APP, "30 4 * * * root /opt/backup --incremental", "@reboot root /opt/warm")
    w.settle()
    spec = w.schedules()["web1-backup"]["spec"]
    c.equal("an edit keeps the timeout", (spec["cron"], spec["job"]["shell"], int(spec["job"]["run_timeout_ms"])),
            (["30 4 * * *"], "/opt/backup --incremental", 7200000))
    w.cluster.must("schedule", "update", "web1-backup", "--exclude", "* * 1 * *")
    tab(APP, "30 4 * * * root /opt/backup --other", "@reboot root /opt/warm")
    c.check("an edit under an exclusion is reported",
            "web1-backup has the setting exclude" in str(w.settle()["problems"]))
    os.unlink(APP)
    w.settle()
    c.check("a removed entry keeps its schedule", int(w.schedules()["web1-backup"]["spec"]["end_ms"]) > 0)
    c.check("which is finished, also for @reboot", checks.poll_for(lambda: w.schedules()["web1-warm"]["finished"], 10))


def test_dry_run(c, w):
    def apply(old, new, *options, token=w.cluster.token):
        exported = w.cluster.cli("schedule", "export", "planned", env={"CHRONOS_TOKEN": token})[1]
        c.require(f"the export contains {old}", old in exported, exported)
        write("/run/planned.yaml", exported.replace(old, new))
        code, _, err = w.cluster.cli("schedule", "apply", "-f", "/run/planned.yaml", "--source", "app", *options,
                                     env={"CHRONOS_TOKEN": token})
        return code, err

    tab(APP, "KEY=right", "# chronos: planned", "0 3 31 1 * root /opt/planned")
    w.settle()
    for old, new, remedy in (("0 3 31 1 *", "0 4 31 1 *", "edit that file"), ("/opt/planned", "true", "edit that file"),
                             ("right", "wrong", "edit that file"),
                             ("name: planned", "name: copy", "remove that label")):
        for options in ["--dry-run"], []:
            code, err = apply(old, new, *options)
            c.check(f"{new} is rejected with {options}", code == 1 and remedy in err, (code, err))
    viewer = w.cluster.must("token", "create", "planner", "--role", "viewer").strip()
    c.equal("a viewer's plan is checked too", apply("0 3 31 1 *", "0 4 31 1 *", "--dry-run", token=viewer)[0], 1)
    spec = w.schedules()["planned"]["spec"]
    for value in "right", "wrong", "(hidden)":
        spec["job"]["env"]["KEY"] = value
        c.equal(f"but its preview does not depend on the hidden value: {value}",
                rpc_status(w, viewer, "/v1/schedules/preview", {"spec": spec}), 200)
    for options in ["--dry-run"], []:
        c.equal(f"a setting is accepted with {options}", apply("timeout: none", "timeout: 1h", *options)[0], 0)
    os.unlink(APP)
    w.settle()


def test_pause_follows_its_entry(c, w):
    def paused():
        return [s["spec"]["job"]["shell"] for s in w.schedules().values() if s["paused"]]
    tab(APP, "0 2 31 1 * root rsync -a /srv/a /mnt/a", "0 4 31 1 * root rsync -a /srv/b /mnt/b")
    w.settle()
    w.cluster.must("schedule", "pause", "web1-rsync-2")
    tab(APP, "0 2 31 1 * root rsync -a /srv/a /mnt/a", "0 5 31 1 * root rsync -a /srv/b /mnt/b")
    c.equal("a new time is no problem", w.settle()["problems"], [])
    os.rename(APP, f"{APP}-renamed")
    c.equal("the pause follows a renamed file",
            (w.settle()["problems"], "web1-rsync-3" in w.schedules(), w.schedules()["web1-rsync-2"]["finished"]),
            ([], False, False))
    os.rename(f"{APP}-renamed", APP)
    w.settle()
    tab(APP, "0 1 31 1 * root rsync -aH /srv/c /mnt/c", "0 2 31 1 * root rsync -aH /srv/b /mnt/b",
        "0 5 31 1 * root rsync -aH /srv/a /mnt/a")
    w.settle()
    c.equal("the pause stays with the most similar command", paused(), ["rsync -aH /srv/b /mnt/b"])
    c.check("an alarm reports the changed command",
            checks.poll_for(lambda: f"{APP}:2: the entry has changed" in w.alarms(), 10), w.alarms())
    c.check("and so does status, after the update", "schedule resume web1-rsync-2" in w.cron("status")[1])
    tab(APP, "# chronos: web1-rsync-2", "0 2 31 1 * root rsync -aH /srv/b /mnt/b")
    c.equal("a comment confirms the pause", (w.settle()["problems"], len(paused())), ([], 1))
    tab(APP, "0 2 31 1 * root rsync -aH /srv/d /mnt/d")
    c.check("another job in its place is reported", "the entry has changed" in str(w.settle()["problems"]))
    tab(APP, "0 2 31 1 * root /opt/wrap rsync -aH /srv/d /mnt/d")
    c.check("so is another program", f"but {APP}:1 (web1-wrap) runs" in str(w.settle()["problems"]), w.cron("status"))
    w.cluster.must("schedule", "resume", "web1-rsync-2")
    os.unlink(APP)
    w.settle()
    c.check("the alarm ends", checks.poll_for(lambda: "crontab" not in w.alarms(), 10), w.alarms())


def test_adopted_pause(c, w):
    """A restore of a backup from before `cron enable` also leaves ordinary schedules for active lines."""
    lines = ["0 2 31 1 * root /opt/held", "0 2 31 1 * root /opt/waiting"]
    w.worker.terminate()
    w.worker.wait(30)
    tab("/etc/cron.d/adopted", *lines)
    w.cluster.must("schedule", "import", "/etc/cron.d/adopted", "--worker", "web1", "--paused")
    w.cluster.must("schedule", "pause", "web1-held")
    tab("/etc/cron.d/adopted", lines[0] + " --all", lines[1])
    c.check("an import reports a changed paused entry", "because web1-held is paused" in
            w.admin("schedule", "import", "/etc/cron.d/adopted", "--paused", "--dry-run")[2])
    tab("/etc/cron.d/adopted", *lines)
    w.start_worker()
    problems = str(w.settle()["problems"])
    c.equal("the mirror ends only the pause of the import",
            [w.schedules()[name]["paused"] for name in ("web1-held", "web1-waiting")], [True, False])
    c.check("and reports the other", "taken over, and does not run because web1-held" in problems, problems)
    os.unlink("/etc/cron.d/adopted")
    w.settle()


def test_credential(c, w):
    w.cluster.must("schedule", "create", "other", "--cron", "@daily", "--host", "web1", "--shell", "true")
    incarnation = int(pathlib.Path(w.dir, "connection").read_text().split("\n")[1], 16)
    token = w.token_file.read_text().strip()

    def change(number, **fields):
        body = {"host": {"worker_id": "web1", "incarnation": str(number)}, **fields}
        return rpc_status(w, token, "/v1/cron/change", body)
    c.equal("the host cannot delete another schedule", change(incarnation, change="CRON_CHANGE_DELETE", name="other"),
            404)
    c.equal("another host cannot act for it", change(incarnation ^ 1, change="CRON_CHANGE_RUN", name="web1-record"),
            409)
    entry = {"name": "forged", "cron": ["@daily"], "labels": {"crontab.file": APP, "crontab.entry": "x"},
             "job": {"shell": "true", "host": "db1", "queue": "billing"}}
    c.equal("it can create an entry", change(incarnation, change="CRON_CHANGE_PUT", entry=entry), 200)
    job = w.schedules()["forged"]["spec"]["job"]
    c.equal("but only on itself, in the default queue", (job["host"], job["queue"]), ("web1", "default"))
    c.check("a command under a copied label does not run", copied_label_is_refused(w, incarnation, change))
    w.cluster.must("schedule", "trigger", "forged")
    c.check("and the worker runs only what its files contain", checks.poll_for(
        lambda: "no longer have this version" in w.cluster.must("job", "list", "--schedule", "forged", "-o", "json"),
        10))


def test_stale_boot_entry(c, w):
    """A boot starts the stored version of an entry that was edited while the worker was stopped."""
    tab(APP, "# chronos: booted", f"@reboot root {R} old")
    w.settle()
    w.worker.terminate()
    w.worker.wait(30)
    run = w.cluster.must("schedule", "trigger", "booted").strip()
    tab(APP, "# chronos: booted", f"@reboot root {R} new")
    w.start_worker()
    w.admin("job", "wait", run)
    job = json.loads(w.cluster.must("job", "get", run, "-o", "json"))
    c.check("the run is cancelled", job["state"] == "JOB_STATE_CANCELLED" and
            "no longer have this version" in job["failure_message"], job)
    w.settle()
    c.check("the schedule is healthy", "broken=0" in w.admin("check")[1], w.admin("check"))
    os.unlink(APP)
    w.settle()


def copied_label_is_refused(w, incarnation, change):
    spec = w.schedules()["web1-record"]["spec"]
    job = {"shell": "true", **{key: spec["job"][key] for key in ("user", "working_dir", "mail_to")}}
    entry = {"name": "copied", "cron": ["@daily"], "labels": spec["labels"], "job": job}
    change(incarnation, change="CRON_CHANGE_PUT", entry=entry)
    run = w.cluster.must("schedule", "trigger", "copied").strip()
    return checks.poll_for(lambda: "no longer have this version" in w.cluster.must("job", "get", run), 10)


def rpc_status(w, token, path, body):
    request = urllib.request.Request(f"http://{w.cluster.addresses}{path}", json.dumps(body).encode(),
                                     {"Authorization": f"Bearer {token}", "Content-Type": "application/json"})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as response:
            return response.status
    except urllib.error.HTTPError as e:
        return e.code


def test_cron_returns(c, w):
    processes.run(["/usr/sbin/cron"])
    c.check("a daemon that runs again raises an alarm", checks.poll_for(lambda: "daemon runs again" in w.alarms(), 10))
    c.equal("and nothing runs twice", w.minute(lambda r: len(r["cron"]) >= 2), {"cron": BOTH})
    c.equal("enable takes over again", w.cron("enable", "--yes")[0], 0)
    c.equal("without a gap", w.minute(lambda r: len(r["chronos"]) >= 2), {"chronos": BOTH})


def test_other_implementation(c, w):
    """A cron without a pid file is found by its executable. A process that only has its name does not count."""
    cron_host.mount("-t", "tmpfs", "tmpfs", "/usr/local/sbin")
    shutil.copy(CRON, "/usr/local/sbin/cron")
    namesake = processes.start(["bash", "-c", "exec -a crond sleep 60"])
    c.equal("a name is not enough", w.cron("status")[0], 0)
    other = processes.start(["env", "/usr/local/sbin/cron", "-f"])
    c.require("the daemon starts", checks.poll_for(w.visible_cron, 10))
    os.unlink("/run/crond.pid")
    c.check("an alarm reports it", checks.poll_for(lambda: "without a pid file" in w.alarms(), 30), w.alarms())
    c.check("enable refuses", "remove it first" in w.cron("enable", "--yes")[2])
    for process in namesake, other:
        process.kill()
        process.wait(10)
    c.equal("enable takes over when it is gone", w.cron("enable", "--yes")[0], 0)


def test_restore(c, w):
    node, backup = w.cluster.nodes[0], f"{w.cluster.directory}/backup"
    w.cluster.must("backup", "create", backup)
    tab(ANNS, f"{R} later", owner=ANN)
    w.settle()
    node.kill()
    shutil.rmtree(node.data_dir)
    code, _, err = cli("restore", backup, "--data-dir", node.data_dir, "--node-id", "1", "--peer-address",
                       node.peer_address)
    c.check("restore lists the tokens that are valid again", code == 0 and "hosts" in err and "revoke" in err, err)
    node.start()
    w.cluster.must("cluster", "resume")
    w.settle()
    c.equal("the files win", w.minute(lambda r: len(r["chronos"]) >= 2), {"chronos": ["ann later", "root system"]})


def test_reinstall(c, w):
    w.worker.terminate()
    w.worker.wait(30)
    shutil.rmtree(w.dir)
    tab(ANNS, f"30 5 * * * {R} unrelated", owner=ANN)
    w.start_worker()
    c.check("status names the remedy", checks.poll_for(
        lambda: "the cluster has mirrored schedules" in w.cron("status")[1], 30), w.cron("status"))
    code, out, err = w.cron("enable", "--yes", "--start-stopped")
    c.check("a reinstalled host reports the earlier entries", code == 0 and "earlier installation" in out, (out, err))
    _, out, err = w.cluster.cli("schedule", "export", "--crontab", "--user-column",
                                env={"CHRONOS_TOKEN": w.cluster.token})
    c.check("and they can be exported", f"{R} later" in out, (out, err))
    # A handover ends at least five seconds before the next minute, and minute() skips that time.
    checks.wait_for(pathlib.Path(w.dir, "cron/claim").exists, 30, 0.05)  # The worker has read the entries.
    c.equal("only the files' entries run", w.minute(lambda r: r["chronos"]), {"chronos": ["root system"]})


def test_disable(c, w):
    os.chmod("/usr/sbin/cron", 0o644)
    c.check("without a daemon, Chronos keeps the entries", "still runs" in w.cron("disable")[2] and
            w.cron("status")[0] == 0)
    os.chmod("/usr/sbin/cron", 0o755)
    tab(f"{SPOOL}/john.doe", *(f"V{i}={chr(0xdce9) * 900}" for i in range(250)), *["0 0 1 1 * true"] * 300, owner=JOHN)
    c.check("a huge crontab affects only itself", "exceed 8 MiB" in w.cron("status")[1])
    os.unlink(f"{SPOOL}/john.doe")
    node = w.cluster.nodes[0]
    node.kill()
    code, out, _ = w.cron("status")
    c.check("status shows the local state without the cluster",
            code == 1 and "Chronos runs the crontabs" in out and "cannot be compared" in out, out)
    code, out, err = w.cron("disable", "--yes")
    c.require("disable works without the cluster", code == 0 and w.visible_cron(), (out, err))
    c.check("and says that it cannot list the paused entries", "cannot be listed" in out, out)
    node.start()
    c.check("the worker ends the schedules later",
            checks.poll_for(lambda: not pathlib.Path(w.dir, "cron/mode").read_text(), 30))
    c.equal("cron runs the entries", w.minute(lambda r: r["cron"]), {"cron": ["root system"]})


def test_migrated_host(c, w):
    def migrate():
        return w.admin("migrate-cron", "--yes", "--data-dir", w.dir)
    tab(APP, f"root {R} app", "root /bin/echo gone")
    original = crontabs()
    code, out, err = migrate()
    c.require("migrate-cron", code == 0, (out, err))
    tab(APP, f"root {R} app", "# * * * * * root /bin/echo gone")
    code, out, _ = w.cron("status")
    c.check("status reports a restored and a disabled line", code == 1 and "runs twice" in out and
            "commented out" in out, out)
    c.check("and so does an alarm", checks.poll_for(lambda: "runs twice" in w.alarms(), 10), w.alarms())
    c.check("migrate-cron pauses the disabled entry", "web1-echo is paused" in migrate()[1])
    c.equal("which ends the disagreement", w.cron("status")[0], 0)
    name = next(name for name, s in w.schedules().items() if s["spec"]["job"].get("shell") == f"{R} app" and
                not int(s["spec"]["end_ms"]))
    w.cluster.must("schedule", "update", name, "--cron", "@daily")
    err = w.cron("enable", "--yes")[2]
    c.check("mirroring would revert an update, so it is refused", "other times" in err and "migrate-cron" in err, err)
    c.equal("migrate-cron reverts it", (migrate()[0], w.schedules()[name]["spec"]["cron"]), (0, ["* * * * *"]))
    code, out, err = w.cron("enable", "--yes")
    c.check("the host can switch to mirroring", code == 0 and "taken over" in out, (out, err))
    c.equal("its lines are entries again", crontabs()["/etc/crontab"], original["/etc/crontab"])
    c.equal("and each runs once", w.minute(lambda r: len(r["chronos"]) >= 2), {"chronos": ["root app", "root system"]})
    w.cluster.must("schedule", "pause", name)
    err = w.cron("disable")[2]
    c.check("disable rejects the paused entry", err.endswith(f"are:\n  {APP}:1  {name}  paused\n"), err)
    w.cron("disable", "--start-stopped")
    c.equal("ended schedules are no problem", w.cron("status")[0], 0)
    tab("/etc/cron.d/imported", "0 0 1 1 * root /opt/yearly")
    w.cluster.must("schedule", "import", "/etc/cron.d/imported", "--paused")
    w.cluster.must("schedule", "resume", "web1-yearly")
    code, out, _ = w.cron("status")
    c.check("status reports an imported entry that cron also runs",
            code == 1 and "imported:1: the entry runs twice" in out, out)


def main():
    cron_host.enter()
    w = World()
    checks.run(*checks.bind(w, test_enable, test_edits, test_overrides, test_dry_run, test_pause_follows_its_entry,
                            test_adopted_pause, test_credential, test_cron_returns, test_other_implementation,
                            test_hanging_mail,
                            test_long_mail, test_stale_boot_entry, test_restore,
                            test_reinstall, test_disable, test_migrated_host),
               on_failure=lambda: print(pathlib.Path(f"{w.dir}.log").read_text()[-4000:]))


if __name__ == "__main__":
    main()
