#!/usr/bin/env tools/python
"""Crontabs behave under Chronos as under Debian's cron, and migrate-cron hands them over exactly.

Method: in private namespaces with a copy of /etc, the real cron runs a set of crontabs for one
minute. migrate-cron then gives them to Chronos for the second minute, and --undo gives them back
for the third, while cron keeps running. Each entry records what it sees. The records of the first
two minutes must be equal, and every entry must have run exactly once in each minute.
"""
import collections
import email
import os
import pathlib
import resource
import shutil
import socket
import subprocess
import time

from tests.system.lib import checks, clocks, processes
from tests.system.lib.cluster import Cluster, temporary_directory
from tests.system.lib.receiver import MailServer

CRON = shutil.which("chronos-test-cron")
SPOOL = "/var/spool/cron/crontabs"
OUT = pathlib.Path("/var/spool/out")
ANN, JOHN, GONE = 61001, 61002, 61003

PROBE = """#!/bin/sh
# Records its surroundings under the name $1.
{
    id; pwd; umask; cat /proc/self/limits /proc/self/oom_score_adj
    env | grep -v '^CHRONOS_' | sort
    printf 'argument <%s>\\n' "$@"
    echo input; cat
} >"/var/spool/out/.$1" 2>&1
mv "/var/spool/out/.$1" "/var/spool/out/$1.$$"
"""
SENDMAIL = """#!/bin/sh
cat >"/var/spool/out/.mail.$$" && mv "/var/spool/out/.mail.$$" "/var/spool/mail/$$"
"""
PAM = """auth required pam_permit.so
account required pam_unix.so
session required pam_env.so
session required pam_env.so envfile=/etc/default/locale
session required pam_limits.so
"""
SYSTEM = r"""SHELL=/bin/bash
PATH=/usr/sbin:/usr/bin:/bin
* * * * * root probe system "${BASH_VERSION:+bash}"
* * * * * root echo for the default recipient
"""
REPORTS = r"""MAILTO=ops@example.test
LD_LIBRARY_PATH=/opt/client/lib
QUOTED = "two words "
TWICE="'quoted'"
LOGNAME=ignored
FROM_ENVIRONMENT=overridden
CRON_TZ=Asia/Tokyo
* * * * * ann probe input 50\% 'a\\b' 'c\d'%first line%second \% line
* * * * * ann echo WARNING: RAID degraded
* * * * * ann probe failing; echo and failed; exit 3
* * * * * gone probe expired
HOME=/nonexistent
MAILTO=""
* * * * * ann cd /; unset OLDPWD; probe homeless; echo not mailed
"""
USER = r"""* * * * * probe user
* * * * * (sleep 2; echo still here; probe background) &
@reboot probe boot
MAILTO=postmaster
* * * * * echo for an alias
"""
PROBES = {"system", "input", "failing", "homeless", "user", "background", "dotted-user", "linked"}


def write(path, text, mode=0o644, owner=0):
    pathlib.Path(path).write_text(text, encoding="utf-8")
    os.chown(path, owner, 0)
    os.chmod(path, mode)


def append(path, text):
    with open(path, "a", encoding="utf-8") as f:
        f.write(text)


def mount(*args):
    subprocess.run(["mount", *args], check=True)


def add_programs(directory, programs, work):
    """Shadows the directory with one that has links to its files and also these scripts."""
    # The real directory must not be mounted below the work directory, which is deleted recursively at exit.
    real, shadow = f"/run/real{len(directory)}", f"{work}/shadow{len(directory)}"
    for path in real, shadow:
        os.mkdir(path, 0o755)
        os.chmod(path, 0o755)
    mount("--bind", directory, real)
    for entry in os.scandir(directory):
        if entry.name not in programs:
            os.symlink(os.readlink(entry) if entry.is_symlink() else f"{real}/{entry.name}", f"{shadow}/{entry.name}")
    for name, text in programs.items():
        write(f"{shadow}/{name}", text, 0o755)
    mount("--bind", shadow, directory)


def make_host(work):
    socket.sethostname("web1")
    subprocess.run(["cp", "-a", "/etc", f"{work}/etc"], check=True)
    mount("--bind", f"{work}/etc", "/etc")
    for path in "/var/spool", "/run":
        mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", path)
    shutil.rmtree("/etc/cron.d", ignore_errors=True)
    for path in "/etc/cron.d", "/etc/security/limits.d", SPOOL, "/var/spool/home", "/var/spool/mail", OUT:
        os.makedirs(path, exist_ok=True)
        os.chmod(path, 0o777 if path in (OUT, "/var/spool/mail") else 0o755)
    add_programs("/usr/sbin", {"sendmail": SENDMAIL}, work)
    write("/var/spool/probe", PROBE, 0o755)
    for name, uid, expiry in ("ann", ANN, ""), ("john.doe", JOHN, ""), ("gone", GONE, "1"):
        append("/etc/passwd", f"{name}:x:{uid}:{uid}::/var/spool/home:/bin/bash\n")
        append("/etc/shadow", f"{name}:*:19000:0:99999:7::{expiry}:\n")
    append("/etc/group", "reports:x:61010:ann\n")
    write("/etc/pam.d/cron", PAM)
    write("/etc/environment", "FROM_ENVIRONMENT=yes\nPATH=/opt/not/used\n")
    write("/etc/default/locale", "LANG=C.utf8\n")
    write("/etc/security/limits.d/test.conf", "ann soft nofile 333\nann hard nofile 444\n@reports - fsize 5000\n")
    write("/etc/mailname", "web1.example.test\n")
    write("/etc/aliases", "postmaster: root\nroot: admin@example.test\n")


def write_crontabs():
    def tab(path, text, **options):
        write(path, text.replace("probe ", "/var/spool/probe "), **options)

    def entry(name, user="root "):
        return f"* * * * * {user}probe {name}\n"
    tab("/etc/crontab", SYSTEM)
    tab("/etc/cron.d/reports", REPORTS)
    tab(f"{SPOOL}/ann", USER, mode=0o600, owner=ANN)
    tab(f"{SPOOL}/john.doe", entry("dotted-user", ""), mode=0o600, owner=JOHN)
    tab("/var/spool/target", entry("linked"))
    os.symlink("/var/spool/target", "/etc/cron.d/linked")
    # Cron ignores all of the following.
    tab("/etc/cron.d/old.dpkg-old", entry("dotted"))
    tab("/etc/cron.d/writable", entry("writable"), mode=0o664)
    tab("/etc/cron.d/owner", entry("owner"), owner=ANN)
    tab("/etc/cron.d/newline", entry("newline").rstrip())
    tab("/etc/cron.d/stranger", entry("stranger") + entry("stranger", "nosuchuser "))
    tab("/etc/cron.d/hard", entry("hard"))
    os.link("/etc/cron.d/hard", "/etc/hard")
    tab(f"{SPOOL}/orphan", entry("orphan", ""), mode=0o600)
    tab(f"{SPOOL}/daemon", entry("mode", ""), mode=0o644)


def crontabs():
    files = [pathlib.Path("/etc/crontab"), *pathlib.Path("/etc/cron.d").iterdir(), *pathlib.Path(SPOOL).iterdir()]
    return {str(p): (p.read_bytes(), p.stat().st_mode, p.stat().st_uid, p.is_symlink()) for p in files}


class CronHost:
    def __init__(self):
        work = temporary_directory()
        os.chmod(work, 0o755)
        make_host(work)
        write_crontabs()
        self.original = crontabs()
        self.clock = clocks.Clock(work)
        self.offset = 0
        self.smtp = MailServer()
        self.cluster = None
        self.seen = set()
        self.under_cron = {}

    def now(self):
        return time.time() + self.offset

    def set_second(self, second):
        """Advances the clock of cron and Chronos to this second of a minute."""
        self.offset += (second - self.now()) % 60
        self.clock.set(self.offset)

    def start(self, *flags):
        if self.cluster:
            self.cluster.stop()
        self.cluster = Cluster(1, flags=("--worker.slots", "32", *flags))

    def migrate(self, *args):
        return self.cluster.cli("migrate-cron", *args, seconds=90, stdin=b"")

    def minute(self):
        """Waits for the next runs of all entries. Returns the new records, by the name of the entry."""
        def records():
            return {p for p in OUT.iterdir() if not p.name.startswith(".")} - self.seen
        end = self.now() // 60 * 60 + 100
        checks.wait_for(lambda: PROBES <= {p.stem for p in records()} or self.now() > end, 100, 0.1)
        # A second run of an entry would start by second 1 of the minute.
        checks.wait_for(lambda: self.now() % 60 > 5, 10, 0.1)
        found = collections.defaultdict(list)
        for path in records():
            found[path.stem].append(path.read_text("utf-8"))
            self.seen.add(path)
        return found


def test_checks(c, w):
    w.start()
    code, _, err = w.migrate("--yes")
    c.check("missing users and mail are reported together, with the fix", code == 1 and
            'users: "root,ann,gone,john.doe"' in err and "smtp: smtp://" in err, err)
    users = ("--worker.users", "root,*")
    w.start(*users, "--notify.smtp", "smtp://127.0.0.1:1", "--notify.mail_from", "chronos@example.test")
    code, _, err = w.migrate("--yes")
    c.check("a mail server that does not respond stops it", code == 1 and "mail does not work" in err, err)
    code, out, err = w.migrate()
    c.check("it needs confirmation", code == 1 and "--yes" in err and "Differences from cron" in out, (out, err))
    c.equal("none of that changed a crontab", crontabs(), w.original)
    c.equal("or created a schedule", w.cluster.cli("schedule", "list")[1].count("\n"), 1)


def use_service_defaults():
    """Gives this process the umask and the soft limits that systemd gives cron."""
    os.umask(0o022)
    for limit, soft in (resource.RLIMIT_NOFILE, 1024), (resource.RLIMIT_CORE, 0):
        resource.setrlimit(limit, (soft, resource.getrlimit(limit)[1]))


def test_cron(c, w):
    os.environ.update(w.clock.environment)
    w.start("--worker.users", "root,*", "--notify.smtp", w.smtp.url, "--notify.mail_from", "chronos@example.test")
    w.set_second(57)
    processes.start([CRON, "-f"], preexec_fn=use_service_defaults)
    w.under_cron = w.minute()
    c.require("cron runs the expected entries once", {k: len(v) for k, v in w.under_cron.items()} ==
              dict.fromkeys(PROBES | {"boot"}, 1), sorted(w.under_cron))
    c.check("with the limits of PAM", "333" in w.under_cron["user"][0], w.under_cron["user"])


def mails_of_cron():
    """Returns (recipient, output) for each mail, with the recipient that the aliases lead to."""
    mails = [email.message_from_bytes(p.read_bytes()) for p in pathlib.Path("/var/spool/mail").iterdir()]
    return sorted(("admin@example.test" if m["to"] in ("root", "postmaster") else m["to"], m.get_payload())
                  for m in mails)


def mails_of_chronos(w):
    texts = [(to[0], email.message_from_bytes(text).get_payload().replace("\r\n", "\n"))
             for _, to, text in w.smtp.mails]
    return sorted((to, text.split("\nOutput:\n\n")[1]) for to, text in texts if "\nOutput:\n\n" in text)


def test_chronos(c, w):
    by_cron = mails_of_cron()
    c.equal("cron sends four mails", len(by_cron), 4)
    code, out, err = w.migrate("--yes")
    c.require("migrate-cron", code == 0 and "+ web1-probe" in out, (out, err))
    c.check("the plan shows each entry", "/etc/cron.d/reports:9  * * * * *  ann  echo WARNING" in out, out)
    c.equal("it names each file that cron ignores", err.count(": skipped"), 8)
    found = w.minute()
    c.equal("every entry runs once, and @reboot does not", {k: len(v) for k, v in found.items()},
            dict.fromkeys(PROBES, 1))
    for name in sorted(PROBES):
        ours, theirs = (set("".join(x[name]).splitlines()) for x in (found, w.under_cron))
        c.equal(f"{name}: user, directory, limits, environment and input", ours ^ theirs, set())
    checks.wait_for(lambda: len(mails_of_chronos(w)) >= len(by_cron), 20)
    c.equal("the same output is mailed to the same recipients", mails_of_chronos(w), by_cron)
    c.check("the expired account is reported",
            "has expired" in w.cluster.cli("job", "list", "-s", "failed", "-o", "json")[1])
    code, out, _ = w.migrate("--yes")
    c.check("repeating it changes nothing", code == 0 and "0 to create, 0 to change, 0 to delete" in out, out)
    os.rename(f"{SPOOL}/ann", "/var/spool/ann")
    code, out, _ = w.migrate("--yes")
    c.check("the schedules of a missing crontab are kept", code == 0 and "0 to delete" in out and "--prune" in out, out)
    c.check("unless --prune is given", "4 to delete" in w.migrate("--dry-run", "--prune")[1])
    os.rename("/var/spool/ann", f"{SPOOL}/ann")


def test_undo(c, w):
    code, out, err = w.migrate("--undo", "--yes")
    c.require("migrate-cron --undo", code == 0, (out, err))
    c.equal("the crontabs are as they were", crontabs(), w.original)
    c.equal("every entry runs once", {k: len(v) for k, v in w.minute().items()}, dict.fromkeys(PROBES, 1))
    c.equal("and cron has mailed their output", len(mails_of_cron()), 8)


def main():
    if checks.HOST_UID != 0 or not CRON:
        checks.skip_script("this test needs root and Debian's cron")
    if not os.environ.get("CHRONOS_TEST_HOST"):
        os.environ["CHRONOS_TEST_HOST"] = "yes"
        checks.restart_in_namespaces("--mount", "--uts")
    w = CronHost()
    checks.run(*checks.bind(w, test_checks, test_cron, test_chronos, test_undo),
               on_failure=lambda: w.cluster.print_logs())


if __name__ == "__main__":
    main()
