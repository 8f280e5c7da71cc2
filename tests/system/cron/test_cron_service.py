#!/usr/bin/env tools/python
"""Goal: entries get the settings, the logging, the PAM service and the mail of the host's cron, or the plan lists them.

Method: a host in private namespaces has unit files, and an idle process that passes for each daemon.
"""
import email
import email.message
import glob
import os
import pathlib
import subprocess

from tests.system.cron import test_cron_dialects
from tests.system.cron.test_cron_dialects import DEBIAN, NEVER, entry
from tests.system.cron.test_cron_offline import private_syslog
from tests.system.lib import checks, cron_host
from tests.system.lib.cron_host import write

UNITS = {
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
    w.start_daemon(DEBIAN, "-f", "-L", "6")
    plan = enable(c, w, entry("probe", PROBE, "ann"))
    c.equal("the plan lists what is kept", listed(plan, "entries keep"),
            ["UMask=0077", "Nice=19", "LimitNOFILE=200:300", "LimitFSIZE=1G"])
    c.equal("and what is lost", listed(plan, "entries lose")[:4], ["LimitCPU=", "Future=", "MemoryMax=", "-L"])
    c.equal("the entry has those settings", w.run("probe"), "0077 19 200 300 2097152\n")
    c.equal("-L without the starts logs nothing", [x for x in w.syslog if "CMD" in x], [])
    write("/etc/systemd/system/cron.service.d/60-more.conf",
          "[Unit]\nAfter=db.service\n[Service]\nExecStart=\nExecStart=/usr/bin/ionice -c3 /usr/sbin/cron -f\n")
    lost = listed(w.cron("enable", "--dry-run")[1], "entries lose")
    c.check("a mirrored host lists an ordering and a wrapper", {"After=", "ExecStart="} <= set(lost), lost)


def test_other_jobs(c: checks.Checks, w: World) -> None:
    def run(rules: str) -> list[str]:
        return str(w.cluster.must("job", "submit", "--follow", "--like-cron", "--user", "ann", "--env",
                                  f"CRON_RULES={rules}", "--shell", PROBE)).split()[-5:]

    _, nice, _, hard, _ = run("none")
    c.equal("a job that is not an entry of the host raises neither its priority nor a hard limit",
            run(f"UMask=077 Nice=-20 LimitNOFILE=100:{int(hard) + 1}")[:4], ["0077", nice, "100", hard])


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
    c.require("the output of a background process is mailed", checks.poll_for(lambda: len(mails("late")) == 2, 10))
    c.equal("after that of the command", sorted(str(m.get_payload()) for m in mails("late")), ["early\n", "late\n"])


def main() -> None:
    cron_host.enter()
    checks.run(*checks.bind(World(), test_unit, test_other_jobs, test_cronie, test_mail))


if __name__ == "__main__":
    main()
