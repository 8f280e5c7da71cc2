#!/usr/bin/env tools/python
"""From the package to a cluster of three servers, by the README alone.

The commands of the README create three nodes with workers, and a job runs there as the default job
user. `chronos setup` asks for missing information, rejects invalid input, and overwrites nothing unless
asked to. The hosts are network namespaces, and lib/services.py stands in for apt and systemd.
"""
import contextlib
import http.client
import json
import os
import re
import shlex
import shutil

from tests.system.lib import hosts

hosts.own_namespace()

from tests.system.lib import checks, manual  # noqa: E402
from tests.system.lib.services import Servers  # noqa: E402

MARKER = "chronos.yaml.started"


def is_whole(w):
    code, out, _ = w.run(1, "chronos status -o json")
    status = json.loads(out) if code == 0 else {"nodes": [], "workers": []}
    return [(n["membership"], n["is_alive"]) for n in status["nodes"]] == [("voter", True)] * 3 and \
        {x["id"] for x in status["workers"] if x["state"] == "live"} == {f"worker-server{n}" for n in (1, 2, 3)}


def test_unknown(c, w):
    """What cannot be known is asked for, and what is wrong is refused; nothing is written."""
    for words, says in ((("node", "chronos-join:x"), "join token is incomplete"),
                        (("node",), "missing argument: TOKEN"),
                        (("first", "--address", "0.0.0.0"), "that other machines can reach"),
                        (("first", "--address", "10.0.0.1:7400"), "without a port"),
                        (("first", "--users", "a b"), "comma-separated list")):
        code, _, err = w.run(1, shlex.join(["chronos", "setup", *words]))
        c.check(f"refused: {' '.join(words)}", code == 2 and says in err, (code, err))
    w.run(1, "ip addr add 10.0.0.77/24 dev eth0")
    code, _, err = w.run(1, "chronos setup first")
    c.check("two addresses: it asks which", code == 2 and "10.0.0.1, 10.0.0.77" in err, (code, err))
    w.run(1, "ip addr del 10.0.0.77/24 dev eth0")
    c.check("nothing was written", not os.path.exists(w.etc(1)))


def test_written(c, w):
    for where, commands in manual.steps("README.md", "Installing on servers"):
        for host in where:
            for command in commands:
                if command == "chronos status":
                    c.require("three nodes and their workers", checks.poll_for(lambda: is_whole(w), 20),
                              w.log(2)[-800:])
                code, out, err = w.type(host, command)
                c.require(f"server {host}: {command}", code == 0, (err, w.log(host)[-800:]))
                if command.startswith("chronos setup"):
                    c.check("it says the next command", "--config" in out or "systemctl" in out, out)
                    c.check("and the dashboard's URL", f"https://10.0.0.{host}:7400/" in out, out)
    c.check("a job ran", re.search(r"^server[123]$", out, re.M), out)


def test_users(c, w):
    code, out, err = w.run(2, "chronos job submit --follow -- id -un")
    c.check("jobs run as the user that jobs have", code == 0 and "nobody" in out, (code, out, err))
    code, out, err = w.run(2, "chronos job submit --wait --user root -- true")
    c.check("and nobody's as root", code != 0, (code, out, err))


def test_plain_text(c, w):
    code, _, err = w.run(4, "chronos status --address 10.0.0.1:7400 --timeout 300ms")
    c.check("the CLI is told to use TLS", code == 4 and "the node requires TLS" in err, (code, err))
    with contextlib.closing(http.client.HTTPConnection("10.0.0.1", 7400, timeout=10)) as browser:
        browser.request("GET", "/")
        response = browser.getresponse()
        c.equal("a browser, too", (response.status, b"Use https://" in response.read()), (400, True))


def test_login_string(c, w):
    """One string logs in a machine that knows nothing about the cluster."""
    def there(command):
        return w.run(4, f"export HOME=$PWD; {command}")

    string = w.run(1, "chronos token create ann --role viewer --login")[1].strip()
    c.check("it has all addresses", string.endswith("@10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400"), string)
    for how in (f"chronos login {string}", f"echo {string} | chronos login"):
        code, out, err = there(how)
        c.check(f"logged in: {how[:13]}", code == 0 and "as ann" in out, (code, out, err))
        for name, bad in (("cut", string[:200]), ("wrong CA", string[:150] + string[170:])):
            c.check(f"rejected: {name}", there(f"chronos login {bad} --timeout 300ms")[0] != 0)
        c.equal("the saved login still works", there("chronos job list")[0], 0)
        there("chronos logout")
        c.equal("logout deletes the files", os.listdir(w.home(4) / ".config/chronos"), [])


def test_worker_settings(c, w):
    """The worker service uses the worker.* settings of chronos.yaml, and the --users of an older worker.env."""
    settings, options = w.etc(2) / "chronos.yaml", w.etc(2) / "worker.env"
    settings.write_text(settings.read_text().replace('users: ""', 'users: root\n  slots: 3\n  labels: {zone: b}'))
    options.write_text(options.read_text().replace("--beside", "--users daemon --label zone=a --beside"))
    w.type(2, "systemctl restart chronos-worker")

    def worker():
        return next(x for x in json.loads(w.run(2, "chronos status -o json")[1])["workers"]
                    if x["id"] == "worker-server2")

    c.require("slots and labels", checks.poll_for(
        lambda: (worker()["slots"], worker()["labels"].get("zone")) == (3, "b"), 10), worker())
    for user in ("root", "daemon"):
        code, out, err = w.run(2, f"chronos job submit --follow --user {user} -- id -un")
        c.check(f"a job runs as {user}", (code, out.strip()) == (0, user), (code, out, err))
    code, _, err = w.run(2, "echo 'worker: {user: x}' >bad.yaml; chronos worker --config bad.yaml --node 10.0.0.2:7400")
    c.check("an invalid file is rejected", code == 2 and "bad.yaml:1" in err, (code, err))


def test_new_address(c, w):
    """A worker that started before its node logs the failed connections, and follows the node's new address."""
    def start_worker(failure):
        start = len(w.log(3))
        w.start(3, "chronos-worker")
        c.check(f"the worker logs {failure}", checks.poll_for(
            lambda: re.search(r"cannot connect to the node.*10\.0\.0\.3:7400", w.log(3)[start:]), 10),
            w.log(3)[start:])

    w.type(3, "systemctl stop chronos-worker chronos")
    start_worker("a refused connection")
    w.type(3, "systemctl stop chronos-worker")
    w.move(3, 13)
    start_worker("an unreachable address")
    w.run(3, r"sed -i 's/^node:$/&\n  listen: 10.0.0.13:7400/' /etc/chronos/chronos.yaml")
    w.start(3, "chronos")
    c.check("it connects", checks.poll_for(
        lambda: re.search(r"joined a node.*10\.0\.0\.13:7400", w.log(3)), 20), w.log(3)[-800:])


def test_again(c, w):
    """A machine that is configured stays as it is, until somebody says otherwise."""
    etc = w.etc(1)
    before = {p.name: p.read_bytes() for p in etc.iterdir()}
    code, _, err = w.run(1, "chronos setup first --users backup,deploy")
    c.check("refused, with the way out", code == 1 and "edit chronos.yaml" in err, (code, err))
    c.equal("nothing has changed", {p.name: p.read_bytes() for p in etc.iterdir()}, before)
    code, _, err = w.run(1, "chronos setup first --replace --users backup,deploy")
    c.equal("--replace does it", code, 0)
    c.check("with the users", b'users: "backup,deploy"' in (etc / "chronos.yaml").read_bytes())
    c.check("a node with data stays marked as started", (etc / MARKER).exists())
    del before[MARKER]
    c.equal("and keeps the old files", {p.name[:-4]: p.read_bytes() for p in etc.glob("*.old")}, before)
    c.equal("secrets are root's", {p.name: oct(p.stat().st_mode & 0o777) for p in
                                   w.etc(2).iterdir() if p.name != MARKER},
            {"chronos.yaml": "0o640", "server.env": "0o600", "worker.env": "0o600"})


def test_replace_first(c, w):
    """Replaces the node that has the only admin token and that a worker host was told to contact."""
    for options, exit_code in (("--replace 9", 3), ("--replace 1 --uses 2", 2), ("--replace 1 --for worker", 2)):
        c.equal(f"rejected: {options}", w.run(2, f"chronos cluster join-token {options}")[0], exit_code)
    token = w.run(2, "chronos cluster join-token --for worker")[1].strip()
    w.run(4, f"chronos setup worker {token.split('@')[0]}@10.0.0.1:7400")
    w.start(4, "chronos-worker")
    c.require("the worker host connects", checks.poll_for(lambda: "joined a node" in w.log(4), 10), w.log(4))
    old = (w.data(1) / "admin-token").read_text().strip()
    w.erase(1)
    w.type(4, "systemctl restart chronos-worker")
    c.check("after a restart, it finds another node",
            checks.poll_for(lambda: w.log(4).count("joined a node") >= 2, 15), w.log(4))
    for host, command in ((2, "chronos cluster join-token --replace 1"), (1, "chronos setup node TOKEN"),
                          (1, "systemctl start chronos")):
        c.equal(command, w.type(host, command)[0], 0)
    c.check("the old admin token is revoked", checks.poll_for(
        lambda: "revoked" in w.run(2, f"CHRONOS_TOKEN={old} chronos job list")[2], 15), w.log(1)[-800:])
    new = (w.data(1) / "admin-token").read_text().strip()
    c.equal("the new node has a new one", w.run(2, f"CHRONOS_TOKEN={new} chronos token list")[0], 0)


def test_single_server(c, w):
    """A server on loopback requires tokens, and keeps its data and settings when it grows."""
    def listeners():
        return sorted(line.split()[3] for line in w.run(5, "ss -Hltn")[1].splitlines())

    c.require("it is set up", "single server" in w.run(5, "chronos setup first --address 127.0.0.1")[1])
    c.check("but only once", "nothing was changed" in w.run(5, "chronos setup first --address 127.0.0.1")[1])
    w.type(5, "systemctl start chronos")
    c.equal("it listens on loopback", listeners(), ["127.0.0.1:7400", "127.0.0.1:7402"])
    c.equal("root needs no token", w.run(5, "chronos schedule create kept --cron @yearly -- true")[0], 0)
    code, _, err = w.run(5, "CHRONOS_TLS_CA=/var/lib/chronos/pki/ca.crt chronos job list -a 127.0.0.1:7400")
    c.check("other clients do", code != 0 and "token" in err, (code, err))
    settings = w.etc(5) / "chronos.yaml"
    settings.write_text(settings.read_text() + "  slots: 3\n")
    c.equal("it can grow", w.run(5, "chronos setup first")[0], 0)
    w.type(5, "systemctl restart chronos")
    c.equal("and then listens on its address", listeners(), ["10.0.0.5:7400", "10.0.0.5:7402"])
    c.check("with its schedules and settings",
            "kept" in w.run(5, "chronos schedule list")[1] and "slots: 3" in settings.read_text())


def test_data_of_another_cluster(c, w):
    """A node with data ignores its join token, so it would stay in its own cluster."""
    def files(host):
        return {p.name: p.read_bytes() for p in w.etc(host).iterdir()}

    w.type(2, "chronos cluster join-token")
    before = files(5)
    code, _, err = w.type(5, "chronos setup node TOKEN --replace")
    c.check("the setup is rejected, with the remedy", code == 1 and "--reset" in err, (code, err))
    c.equal("nothing has changed", files(5), before)
    code, _, err = w.type(3, "chronos setup node TOKEN --replace")
    c.equal("a node of the token's cluster can get new files", (code, err), (0, ""))


def test_lost_data(c, w):
    """The service creates a cluster in an emptied directory only on request."""
    def lose_data():
        w.stop(5, "chronos")
        shutil.rmtree(w.data(5))
        code, _, err = w.run(5, w.command(5, "chronos")[1])
        c.check("the node refuses to start, and names the remedies", code == 78 and all(
            text in err for text in ("has run before", "setup restore", f"remove {w.etc(5) / MARKER}")), (code, err))

    def is_new():
        w.start(5, "chronos")
        code, out, _ = w.run(5, "chronos schedule list")
        return code == 0 and "kept" not in out

    c.check("server.env is unchanged", '"--bootstrap"' in (w.etc(5) / "server.env").read_text())
    lose_data()
    (w.etc(5) / MARKER).unlink()
    c.check("without the marker, it creates a cluster", is_new())
    lose_data()
    code, out, _ = w.run(5, "chronos setup first --reset -o json")
    c.equal("--reset prints JSON", (code, json.loads(out)["services"]), (0, "chronos chronos-worker"))
    c.check("and also permits a new cluster", is_new())


if __name__ == "__main__":
    WORLD = Servers(5)
    checks.run(*checks.bind(WORLD, test_unknown, test_written, test_users, test_plain_text, test_login_string,
                            test_worker_settings, test_new_address, test_again, test_replace_first, test_single_server,
                            test_data_of_another_cluster, test_lost_data))
