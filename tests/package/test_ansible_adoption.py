#!/usr/bin/env tools/python
"""Goal: the role adopts single servers as the manual describes, and reports a fleet that cannot work.

Method: of the hosts of fleet.py, 1, 2 and 4 start as single servers, and 3 is new. The fleet that results then gets a
notifier that cannot deliver, and an expired certificate.
"""
import re

from tests.package.fleet import (FLEET, HOOK, World, ask, check_minutes, commands, is_healthy, leaks, ledger, on,
                                 prepare_control_machine, wait_for_tick)
from tests.system.lib import checks, manual
from tests.system.lib.cluster import FEATURE_LEVEL

GUIDE = "docs/guide/migrating-from-cron.md"
SINGLES = (1, 2, 4)
MARK, INSTALL = (line for line in commands("Adopting a server") if line and not line.startswith("#"))
HOLD = "/etc/systemd/system/chronos.service.d/hold.conf"


def hold(level):
    on(1, f"mkdir -p $(dirname {HOLD}); echo -e '[Service]\\nEnvironment=CHRONOS_SERVER_CLUSTER_HOLD_LEVEL={level}' "
          f">{HOLD}; systemctl daemon-reload; systemctl try-restart chronos")


def settings():
    return [on(host, "cat /etc/chronos/chronos.yaml") for host in SINGLES]


def join(heading, host):
    """Follows a procedure of the guide, in which host 1 is the cluster."""
    (_, invitation), (_, steps) = manual.steps(GUIDE, heading)
    token = re.search(r"chronos-join:\S+", on(1, "\n".join(invitation)))[0]
    for command in steps:
        # The last command of a procedure shows the result, which can take a moment.
        script = f"until {command}; do sleep 1; done" if command.endswith(" status") else command
        on(host, script.replace("TOKEN", token))


def test_single_servers(c, w):
    prepare_control_machine(c)
    for host in FLEET:
        w.new_host(host)
    for host in SINGLES:
        on(host, "dpkg -i /root/*.deb")
    hold(FEATURE_LEVEL - 1)
    for host in SINGLES:
        on(host, "chronos cron enable --yes")
    w.cluster = ask("status", 1)["cluster_id"]
    w.early_job = on(1, "chronos run -- true").strip()


def test_rejections(c, w):
    play = w.play(f"{INSTALL} --limit server1")
    c.check("the role does not overwrite a foreign file", play.fails_with("did not write"), play)
    for host in SINGLES:
        on(host, MARK)
    before = settings()
    play = w.play(INSTALL)
    c.check("it rejects a single server among the worker hosts", play.fails_with("This host has a node"), play)
    c.check("and nodes of different clusters", play.fails_with(
        f"server1 to {w.cluster}, server2 to {ask('status', 2)['cluster_id']}. To move a single server"), play)
    c.equal("before it changes anything", (play.changed, settings()), (dict.fromkeys(FLEET, 0), before))


def test_adoption(c, w):
    (_, growth), _ = manual.steps(GUIDE, "Growing into a cluster")
    on(1, "\n".join(command for command in growth if "join-token" not in command))
    join("Joining a cluster as a node", 2)
    join("Joining a cluster as a worker", 4)
    on(2, "echo 'edition: 2' >>/etc/chronos/chronos.yaml")
    w.variables["chronos_settings"]["notify"]["sendmail"] = True
    play = w.play(INSTALL)
    c.require("the role adopts the servers", play.succeeded, play)
    status = ask("status", 3)
    c.equal("they are in the first server's cluster",
            (status["cluster_id"], [x["membership"] for x in status["nodes"]],
             [x["state"] for x in status["workers"]]),
            (w.cluster, ["voter"] * 3, ["live"] * 4))
    c.equal("each server keeps its edition for a downgrade, and the new host gets the safe one",
            [host for host in FLEET if "edition: 2" in on(host, "cat /etc/chronos/chronos.yaml")], [2, 3])
    c.equal("which has kept its history", ask(f"job get {w.early_job}")["state"], "JOB_STATE_COMPLETED")
    c.equal("the new node has joined with the hold", status["nodes"][-1]["hold_level"], FEATURE_LEVEL - 1)
    play = w.play(INSTALL)
    c.check("a repetition changes nothing", play.changed_nothing(*FLEET), play)


def test_notifier(c, w):
    path = f"{HOOK}-2"
    w.receiver.answer(path, 500)
    w.variables["chronos_notifiers"]["second"] = {"webhook": w.receiver.url + path}
    command, message = f"{INSTALL} --limit server1", "The notifier second cannot deliver"
    play = w.play(command, chronos_notifier_test_fatal=False)
    c.check("on request, a failed test is only reported", play.succeeded and play.reports(message), play)
    play = w.play(command)
    c.check("by default it is fatal, also in a later run", play.fails_with(message), play)
    w.receiver.answer(path, 204)
    play = w.play(command)
    c.check("the run succeeds once the receiver works", play.succeeded and not play.reports(message), play)


def test_certificate(c, w):
    on(2, "cd /shared; openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout public.key "
          "-subj /CN=chronos.test -addext subjectAltName=DNS:chronos.test | "
          "openssl x509 -req -key public.key -copy_extensions copy -days -1 -out public.crt && "
          "chown chronos public.key")
    expired = {**w.variables["chronos_settings"],
               "tls": {"public_cert": "/shared/public.crt", "public_key": "/shared/public.key"}}
    command = f"{INSTALL} --limit server2"
    for run in "the run that installs it", "a repetition":
        play = w.play(command, chronos_settings=expired)
        c.check(f"an expired certificate fails {run}",
                play.fails_with("server2 is invalid") and play.reports("public.crt has expired"), play)
    play = w.play(command)
    c.check("the role can remove it", play.succeeded, play)


def test_ledger(c, w):
    last = wait_for_tick(*FLEET)
    for host, first in w.first_minute.items():
        c.equal("Chronos has run the last one", check_minutes(c, host, range(first, last + 1), {})[last], ["chronos"])
    c.equal("no earlier tick has run twice", {k: x for k, x in ledger().items() if len(x) > 1}, {})
    is_healthy(c, "at the end")
    c.equal("Ansible's output has no secret", leaks(play.output for play in w.plays), [])


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_single_servers, test_rejections, test_adoption, test_notifier,
                            test_certificate, test_ledger))
