#!/usr/bin/env tools/python
"""Goal: entries get the settings, the logging, the PAM service and the mail of the host's cron, or the plan lists them.

Method: a host in private namespaces has unit files, and an idle process that passes for each daemon.
"""
import email
import email.message
import glob
import json
import os
import pathlib
import socket
import subprocess

from tests.system.cron import test_cron_dialects
from tests.system.cron.test_cron_dialects import DEBIAN, NEVER, entry
from tests.system.cron.test_cron_offline import private_syslog
from tests.system.lib import checks, cron_host
from tests.system.lib.cron_host import write

UNITS = {
    "/etc/systemd/system.conf": "[Manager]\nDefaultLimitNOFILE=5000\nDefaultLimitSTACK=1M\nDefaultTasksMax=9\n",
    "/run/systemd/system.conf.d/more.conf": "[Manager]\nDefaultLimitSTACK=4M\n",
    "/etc/systemd/system/cronie.service":
        "[Unit]\nDescription=Cron\nAfter=remote-fs.target\n[Service]\nExecStart=/usr/sbin/cron -f\nUMask=0002\n"
        "IgnoreSIGPIPE=false\nKillMode=process\nCPUQuota=5%\n[Install]\nWantedBy=multi-user.target\n",
    "/etc/systemd/system/cron.service.d/10-first.conf": "[Service]\nUMask=0027\nCPUQuota=\n# Slice=none.slice\n",
    "/run/systemd/system.control/cron.service.d/20-second.conf":
        "[Service]\n UMask = 0077\nNice=\\\n  19\nLimitCPU=1h\n",
    "/etc/systemd/system/cron.service.d/30-hidden.conf": "[Service]\nUMask=0\nPrivateTmp=yes\n",
    "/run/systemd/system.control/cron.service.d/30-hidden.conf":
        "[Service]\nLimitNOFILE=200:300\nLimitFSIZE=1G\nFuture=1\n",
    "/etc/systemd/system.control/cron.service.d/50-MemoryMax.conf": "[Service]\nMemoryMax=1G\n",
}
PROBE = "echo $(umask) $(nice) $(ulimit -Sn) $(ulimit -Hn) $(ulimit -f)"


class World(test_cron_dialects.World):
    def __init__(self) -> None:
        super().__init__()
        self.syslog = private_syslog()


def enable(c: checks.Checks, w: World, text: str) -> str:
    write("/etc/cron.d/app", text)
    code, out, err = w.cron("enable", "--yes")
    c.require("enable", code == 0, (out, err))
    w.settle()
    return out


def listed(plan: str, title: str) -> list[str]:
    return [word for line in plan.splitlines() if title in line for word in line.partition(": ")[2].split()]


def mails(name: str) -> list[email.message.Message]:
    found = [email.message_from_bytes(p.read_bytes()) for p in pathlib.Path("/var/spool/mail").iterdir()]
    return [m for m in found if m["to"] == name]


def test_unit(c: checks.Checks, w: World) -> None:
    for directory in glob.glob("/etc/systemd/system*/cron*.service*"):
        subprocess.run(["rm", "-r", directory], check=True)
    for path, text in UNITS.items():
        os.makedirs(os.path.dirname(path), exist_ok=True)
        write(path, text)
    os.symlink("/dev/null", "/etc/systemd/system/cron.service")
    write("/etc/pam.d/cron", "auth required pam_permit.so\naccount required pam_permit.so\n"
          "session required pam_permit.so\n")
    write("/etc/pam.d/cronie", "account required pam_deny.so\n")

    def is_logged() -> bool:
        before = sum("CMD" in x for x in w.syslog)
        w.run("probe")
        return sum("CMD" in x for x in w.syslog) > before

    # The worker logs an entry only after the mirror has sent it.
    w.start_daemon(DEBIAN, "-f", "-L", "1")
    enable(c, w, entry("probe", PROBE, "ann"))
    c.require("-L with the starts logs them", checks.poll_for(is_logged, 60, 0.1), w.syslog)
    w.start_daemon(DEBIAN, "-f", "-L", "6")
    plan = enable(c, w, entry("probe", PROBE, "ann"))
    c.equal("the plan lists what is kept", listed(plan, "entries keep"),
            ["LimitSTACK=4M", "UMask=0077", "Nice=19", "LimitNOFILE=200:300", "LimitFSIZE=1G"])
    c.equal("and what is lost", listed(plan, "entries lose")[:4], ["LimitCPU=", "Future=", "MemoryMax=", "-L"])
    c.equal("the entry has those settings", w.run("probe"), "0077 19 200 300 2097152\n")
    c.check("-L without the starts logs nothing", checks.poll_for(lambda: not is_logged(), 60, 0.1), w.syslog)
    write("/etc/systemd/system/cron.service.d/60-more.conf",
          "[Unit]\nAfter=db.service\n[Service]\nExecStart=\nExecStart=/usr/bin/ionice -c3 /usr/sbin/cron -f\n")
    lost = listed(w.cron("enable", "--dry-run")[1], "entries lose")
    c.check("a mirrored host lists an ordering and a wrapper", {"After=", "ExecStart="} <= set(lost), lost)


def test_restrictions(c: checks.Checks, w: World) -> None:
    own = pathlib.Path("/etc/systemd/system/cron.service.d/70-restricted.conf")
    worker = pathlib.Path("/etc/systemd/system/chronos-worker.service.d/70-restricted.conf")
    worker.parent.mkdir(exist_ok=True)
    w.start_daemon(DEBIAN, "-f", "-L", "6")
    for text, key in (("[Service]\nIPAddressDeny=any\n", "IPAddressDeny="),
                      ("[Service]\nInaccessiblePaths=/srv\nInaccessiblePaths=/opt\n", "InaccessiblePaths="),
                      ("[Service]\nIPAddressAllow=localhost\nIPAddressDeny=any\n", "IPAddressAllow="),
                      ("[Service]\nExecStartPre=/bin/test -e /etc\n", "ExecStartPre="),
                      ("[Unit]\nRequiresMountsFor=/srv\n", "RequiresMountsFor="),
                      ("[Unit]\nConditionPathExists=/etc\n", "ConditionPathExists=")):
        write(own, text)
        lines = text.splitlines()
        write(worker, "\n".join([lines[0], *lines[2:], ""]))
        code, out, err = w.cron("enable", "--yes")
        c.check(f"{key} prevents the handover", code == 1 and key in err and "chronos-worker.service" in err, err)
        write(worker, text)
        code, out, err = w.cron("enable", "--dry-run")
        c.check("unless the worker has it too, which keeps it", code == 0 and key not in out, (out, err))
    worker.unlink()
    write(own, "[Service]\nProtectHome=yes\nProtectHome=no\nIPAddressDeny=any\nIPAddressDeny=\n"
               "ProtectProc=default\n")
    code, out, err = w.cron("enable", "--yes")
    c.check("a restriction that is turned off does not", code == 0, (out, err))
    write(own, "[Service]\nProtectHome=yes\n")
    c.equal("a host that is already mirrored is not affected", w.cron("enable", "--yes")[0], 0)
    own.unlink()


def test_ignored(c: checks.Checks, w: World) -> None:
    """Systemd ignores these assignments, so the earlier ones stay in effect."""
    path = pathlib.Path("/etc/systemd/system/cron.service.d/70-invalid.conf")
    before = listed(w.cron("enable", "--dry-run")[1], "entries keep")
    write(path, "LimitCORE=1\n[Unit]\nUMask=0011\n[Service]\nNice=25\nNice=-21\nUMask=77777\nUMask=-1\n"
                "LimitNOFILE=300:200\nLimitNPROC=1K\nLimitNICE=41\nLimitFSIZE=1k\n[Manager2]\nLimitAS=1G\n")
    c.equal("invalid settings change nothing", listed(w.cron("enable", "--dry-run")[1], "entries keep"), before)
    path.unlink()


def test_repeated(c: checks.Checks, w: World) -> None:
    enable(c, w, entry("probe", PROBE, "ann"))
    w.set_second(46)  # A handover would wait for the next minute.
    _, out, err = test_cron_dialects.cli("cron", "enable", "--json", "--data-dir", w.dir, stdin=b"")
    c.check("a repetition neither asks nor waits", not json.loads(out)["changed"] and "already runs" in err
            and "Waiting" not in err, (out, err))
    c.check("it warns that there is no notifier", "no notifier" in err, err)
    socket.sethostname("renamed")
    code, out, _ = w.cron("status")
    c.check("a new host name makes no entry out of date", code == 0 and "out of date" not in out, out)
    c.check("and reaches the labels",
            checks.poll_for(lambda: w.settle()["probe"]["labels"]["crontab.host"] == "renamed", 40, 1))
    socket.sethostname("web1")
    w.worker.terminate()
    w.worker.wait(30)
    code, out, err = w.cron("enable", "--dry-run", "--json")
    c.check("a host whose worker is stopped does not count as enabled", code != 0 or json.loads(out)["changed"], err)
    c.check("and its status shows that nothing runs", checks.poll_for(
        lambda: (out := w.cron("status")[1]).startswith("Nothing runs") and "no entry runs" in out, 60))


def test_import(c: checks.Checks, w: World) -> None:
    write("/run/saved", f"{NEVER} true\n")
    for options, is_local in ([], True), (["--dialect", "debian"], True), (["--host", "other"], False):
        _, out, err = w.cluster.cli("schedule", "import", "/run/saved", "--user", "ann", "--yaml", "--worker", "web1",
                                    *options)
        c.equal(f"only a file of this host gets the settings: {options}", ("job:" in out, "UMask=0077" in out),
                (True, is_local))
        plan = w.cluster.cli("schedule", "import", "/run/saved", "--user", "ann", "--dry-run", "--worker", "web1",
                             *options)[2]
        for text in err, plan:
            c.equal("and its import lists what is kept and lost",
                    ("UMask=0077" in listed(text, "entries keep"), "MemoryMax=" in listed(text, "entries lose")),
                    (is_local, is_local))
    c.check("a note says that the YAML sends no mail", "job.mail_to" in err, err)


def test_upgrade(c: checks.Checks, w: World) -> None:
    """Release 0.6.0 has left a report, and has no schedule for the first Monday."""
    w.worker.terminate()
    w.worker.wait(60)
    os.unlink(f"{w.dir}/cron/compared")
    write(f"{w.dir}/cron/changes", "an earlier report")
    cron_host.append("/etc/cron.d/app", entry("monday", times="0 0 */100,1-7 * MON"))
    w.worker = w.cluster.start_worker("web1", "--users", "*,root")
    expected = "an earlier report; web1-monday now runs", "the entries now get LimitSTACK=4M UMask=0077"
    c.check("an alarm names the changes", checks.poll_for(lambda: all(x in w.alarms() for x in expected), 90, 0.1),
            w.alarms())
    w.cluster.must("cron", "acknowledge", "--data-dir", w.dir)
    c.check("until they are acknowledged", checks.poll_for(lambda: "now get" not in w.alarms(), 90, 0.1), w.alarms())


def test_own_unit(c: checks.Checks, w: World) -> None:
    link = pathlib.Path("/etc/systemd/system/multi-user.target.wants/cronie.service")
    link.parent.mkdir(exist_ok=True)
    link.symlink_to("../cronie.service")
    os.mkdir("/run/systemd/system")
    code, _, err = w.cron("enable", "--dry-run")
    os.rmdir("/run/systemd/system")
    link.unlink()
    c.check("the plan names a unit that cannot be masked", code == 1 and "cronie.service.d, and delete" in err, err)


def submit(w: World, rules: str, line: str = PROBE) -> list[str]:
    return str(w.cluster.must("job", "submit", "--follow", "--like-cron", "--user", "ann", "--env",
                              f"CRON_RULES={rules}", "--shell", line)).split()


def test_raising(c: checks.Checks, w: World) -> None:
    _, nice, _, hard, _ = submit(w, "none")[-5:]
    c.equal("a job that is not an entry of the host raises neither its priority nor a hard limit",
            submit(w, f"UMask=077 Nice=-20 LimitNOFILE=100:{int(hard) + 1}")[-5:-1], ["0077", nice, "100", hard])
    write("/etc/systemd/system/cron.service.d/60-more.conf", "[Service]\nNice=-5\n")
    enable(c, w, entry("probe", PROBE, "ann"))
    permitted = subprocess.run(["nice", "-n", str(-5 - os.nice(0)), "nice"], capture_output=True, text=True, check=True)
    c.equal("an entry gets the priority that root can have", w.run("probe").split()[1], permitted.stdout.strip())


def test_modules(c: checks.Checks, w: World) -> None:
    """The modules and the keeper are one process, which runs as root."""
    def seen() -> list[str]:
        return pathlib.Path("/run/seen").read_text("ascii").split()

    permit = pathlib.Path("/etc/pam.d/cron").read_text("ascii")
    write("/run/hook", f"{PROBE} >/run/seen\n")
    write("/etc/pam.d/cron", permit + "session required pam_exec.so type=open_session /bin/sh /run/hook\n")
    submit(w, "none")
    usual = seen()
    out = submit(w, "UMask=0 Nice=19 LimitNOFILE=50 LimitFSIZE=4096", f"seq 100000; {PROBE}")
    c.equal("a submitter's settings do not reach the modules", seen(), usual)
    c.equal("they reach the job, but do not limit its log", (len(out), out[-5:]),
            (100005, ["0000", "19", "50", "50", "8"]))
    write("/etc/systemd/system/cron.service.d/60-more.conf", "[Service]\nLimitFSIZE=4096\n")
    enable(c, w, entry("probe", f"seq 100000; {PROBE}", "ann"))
    out = w.run("probe").split()
    c.equal("nor do those of the service", (len(out), out[-1]), (100005, "8"))
    c.equal("whose umask and soft limits the modules get", seen(), ["0077", usual[1], "200", usual[3], "8"])
    write("/etc/security/limits.d/test.conf", "ann hard nofile 150\nann - priority 18\nann - fsize unlimited\n")
    write("/etc/pam.d/cron", permit + "session required pam_limits.so\nsession required pam_umask.so umask=022\n")
    c.equal("the modules override the service", w.run("probe").split()[-5:], ["0022", "18", "150", "150", "unlimited"])
    c.equal("and a submitter", submit(w, "Nice=-1 LimitNOFILE=900")[-4:-1], ["18", "150", "150"])
    write("/etc/pam.d/cron", permit)
    os.unlink("/etc/systemd/system/cron.service.d/60-more.conf")


def test_cronie(c: checks.Checks, w: World) -> None:
    w.start_daemon("cronie 1.7.2", "-n")
    enable(c, w, entry("denied", "echo ran", "ann") + entry("unlogged", times=f"-{NEVER}") +
           entry("logged", "true mysqldump --password=correct-horse shop"))
    err = w.cluster.cli("schedule", "trigger", "web1-denied", "--follow")[2]
    c.check("cronie's PAM service applies, although that of cron remains", "/etc/pam.d/cronie" in err, err)

    def run_both() -> bool:
        """The worker logs an entry only after the mirror has sent it."""
        for name in "unlogged", "logged":
            w.run(name)
        return sum("--password=(hidden) shop" in x for x in w.syslog) > 1

    c.require("the password is masked in syslog", checks.poll_for(run_both, 20, 0.1), w.syslog)
    c.check("an entry with - is not logged", not any("unlogged" in x for x in w.syslog), w.syslog)


def test_mail(c: checks.Checks, w: World) -> None:
    text = b"=" + "é".encode() * 499 + b" \n.\r\n\0\n"
    pathlib.Path("/run/long").write_bytes(text)
    os.mkfifo("/run/later")
    later = "echo early; (cat /run/later; echo late) &"
    enable(c, w, "MAILTO=long\n" + entry("long", "cat /run/long") + "MAILTO=short\n" + entry("short", "seq -s, 276") +
           "MAILTO=late\n" + entry("late", later) + "MAILTO=own\nCONTENT_TRANSFER_ENCODING=binary\n" +
           entry("own", "cat /run/long"))
    for name in "long", "short", "own", "late":
        w.cluster.must("schedule", "trigger", f"web1-{name}", "--wait")
    c.equal("only a long line is encoded, unless the entry names an encoding",
            [m.get_all("content-transfer-encoding") for name in ("long", "short", "own") for m in mails(name)],
            [["quoted-printable"], ["8bit"], ["binary"]])
    c.equal("the encoding preserves the output", mails("long")[0].get_payload(decode=True), text)
    c.check("its lines are short", max(map(len, str(mails("long")[0].get_payload()).splitlines())) <= 76)
    pathlib.Path("/run/later").write_bytes(b"")
    c.require("the output of a background process is mailed", checks.poll_for(lambda: len(mails("late")) == 2, 90))
    c.equal("after that of the command", sorted(str(m.get_payload()) for m in mails("late")), ["early\n", "late\n"])


def test_large_mail(c: checks.Checks, w: World) -> None:
    pathlib.Path("/run/long").write_bytes(b"first" + "é".encode() * 1_800_000 + b"last\n")
    w.cluster.must("job", "submit", "--wait", "--like-cron", "--user", "ann", "--mail-to", "large", "--output-limit",
                   "8MiB", "--shell", "cat /run/long", seconds=90)
    mail = mails("large")[0]
    body = bytes(mail.get_payload(decode=True))
    c.check("an encoded mail fits the limit of Postfix", len(str(mail.get_payload())) < 9_000_000)
    c.equal("it keeps both ends, and marks the cut", (body[:5], body[-5:], body.count(b"is cut here")),
            (b"first", b"last\n", 1))


def main() -> None:
    cron_host.enter()
    checks.run(*checks.bind(World(), test_unit, test_restrictions, test_ignored, test_import, test_upgrade,
                            test_own_unit, test_raising, test_modules, test_cronie, test_mail, test_large_mail,
                            test_repeated))


if __name__ == "__main__":
    main()
