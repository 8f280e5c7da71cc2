#!/usr/bin/env tools/python
"""Goal: the playbooks start no stopped entry silently, and handle unusual hosts and variables.

Method: of the hosts of fleet.py, 1 is the only node, and 2 is a worker host that later becomes a node. The inventory
has only variables of release 0.8.0, and a play adds later ones where it needs them.
"""
import pathlib

from tests.package.fleet import (ANSIBLE, HOME, PLAYS, World, ask, drained, hosts, lines, must, on,
                                 prepare_control_machine, write)
from tests.system.lib import checks

SITE = "ansible-playbook site.yml"
PATCH = "ansible-playbook patch.yml"
NODE = "chronos_nodes:\n  hosts:\n    server1: {chronos_address: 10.0.0.1}\n"


def test_prepare(c, w):
    prepare_control_machine(c)
    for host in 1, 2:
        w.new_host(host)
    write(PLAYS / "inventory.yml", f"{NODE}chronos_workers:\n  hosts:\n    server2:\n")
    w.variables = {"chronos_package": next(PLAYS.glob("*.deb")).name, "chronos_replace_cron": True}


def test_loopback(c, w):
    """As on most Debian hosts, /etc/hosts maps the host's own name to a loopback address."""
    play = w.play(f"{SITE} --limit server1 -e chronos_address=server1")
    c.check("a new node's name must not resolve to a loopback address",
            play.fails_with("resolves to a loopback address") and play.changed == {1: 0}, play)
    play = w.play(f"{SITE} --limit server1 -e chronos_address=127.0.0.1 --check")
    c.check("a literal loopback address is only reported", play.succeeded and play.reports("a loopback address"), play)


def test_stopped_cron(c, w):
    on(1, "echo '0 0 1 1 * root mysqldump -pSECRET' >/etc/cron.d/dump")
    on(2, "systemctl disable --now cron")
    play = w.play(SITE)
    c.check("the role does not replace a stopped cron", play.fails_with("Cron is stopped on server2"), play)
    c.equal("but it replaces a running one", [ask("cron status", host)["mode"] == "mirror" for host in (1, 2)],
            [True, False])
    shown = play.output.partition("Show the notes and warnings of the handover]")[2]
    c.check("and shows the warnings", "seems to contain a password" in shown, shown)
    play = w.play(f"{SITE} --limit server2", chronos_stopped_entries_fatal=False)
    c.check("no variable permits that", play.fails_with("must not be false"), play)
    on(2, "systemctl start cron")
    play = w.play(f"{SITE} --limit server2", chronos_stopped_entries_fatal=True)
    c.require("it replaces cron once cron is running",
              play.succeeded and ask("cron status")["mode"] == "mirror", play)


def test_expiring_certificate(c, w):
    on(1, "cd /shared; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout public.key "
          "-subj /CN=chronos.test -addext subjectAltName=DNS:chronos.test -days 3 -out public.crt && "
          "chown chronos public.key")
    play = w.play(f"{SITE} --limit server1",
                  chronos_settings={"tls": {"public_cert": "/shared/public.crt", "public_key": "/shared/public.key"}})
    c.check("a certificate that expires soon is only reported",
            play.succeeded and play.reports("server1 expires soon") and play.reports("public.crt expires in"), play)


def test_existing_notifier(c, w):
    command = f"{SITE} --limit server1"
    w.variables["chronos_settings"] = {"notify": {"allow_addresses": "10.0.0.254"}}
    w.receiver.answer("/new", 500)
    play = w.play(command, chronos_notifiers={"new": {"webhook": f"{w.receiver.url}/new"}})
    c.require("a new notifier is tested", play.fails_with("new cannot deliver"), play)
    on(1, f"chronos notify create old --webhook {w.receiver.url}/old")
    play = w.play(command, chronos_notifier_test_fatal=False,
                  chronos_notifiers={name: {"webhook": f"{w.receiver.url}/{name}"} for name in ("new", "old")})
    c.check("a failing one is tested again", play.succeeded and play.reports("new cannot deliver"), play)
    c.equal("an existing one gets no test", w.receiver.of("/old"), [])
    on(1, "chronos notify delete new")


def test_hold(c, w):
    on(2, "chronos cron hold")
    play = w.play(f"{PATCH} --limit server2")
    c.check("a patch night does not end a hold", play.fails_with("are held") and play.changed == {2: 0}, play)
    on(2, "chronos cron release")
    play = w.play(f"{PATCH} --limit server2 --check")
    c.check("after the hold, its checks pass", play.succeeded, play)


def test_last_host_unreachable(c, w):
    play = w.start(PATCH)
    checks.wait_for(lambda: "server2 patched" in lines("events") or play.process.poll() is not None, 600, 0.1)
    hosts("kill", 2)
    c.check("the playbook has announced the drain", play.finish().fails_with("server2 is being drained"), play)
    if "[core 2.14." not in play.output:  # That release runs no further play.
        c.check("and reports that the last host may be drained",
                play.reports("server2 has become unreachable") and play.reports("may still be drained"), play)
    c.equal("it has patched the first host, but not upgraded Chronos",
            on(1, "dpkg-query --show patched chronos; ls /etc/apt/preferences.d").split(),
            ["chronos", ask("version", 1)["version"], "patched", "2"])
    hosts("up", 2)
    on(2, "dpkg --configure --pending")
    on(1, "chronos worker undrain worker-server2")


def test_promotion(c, w):
    write(PLAYS / "inventory.yml", f"{NODE}    server2: {{chronos_address: 10.0.0.2}}\n")
    write(HOME / "password", "the password of this test")
    option = f"--vault-password-file {HOME}/password"
    vault = pathlib.Path(ANSIBLE).with_name("ansible-vault")
    encrypted = must("env", "LC_ALL=C.UTF-8", f"ANSIBLE_HOME={HOME}", vault, "encrypt_string", *option.split(), "3")
    write(PLAYS / "host_vars/server2.yml", f"chronos_settings:\n worker:\n  slots: {encrypted}")
    play = w.play(f"{SITE} {option} --limit server2")
    c.require("a worker host becomes a node", play.succeeded, play)
    c.equal("in the same cluster", [node["client_address"] for node in ask("status")["nodes"]],
            ["10.0.0.1:7400", "10.0.0.2:7400"])
    c.check("it has its setting from Ansible Vault", checks.poll_for(lambda: any(
        x["id"] == "worker-server2" and x["slots"] == 3 for x in ask("status")["workers"]), 30, 1), ask("status"))
    c.equal("and still runs its entries", (ask("cron status")["mode"], drained()), ("mirror", []))


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_prepare, test_loopback, test_stopped_cron, test_expiring_certificate,
                            test_existing_notifier, test_hold, test_last_host_unreachable, test_promotion))
