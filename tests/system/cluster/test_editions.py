#!/usr/bin/env tools/python
"""A host declares its edition or inherits it, and `setup` can be repeated in edition 2.

Method: real nodes and workers on loopback join with tokens or addresses. `setup` writes to temporary directories.
test_drain_grace.py covers the grace periods, and test_held_upgrade.py the hosts of the previous release.
"""
import base64
import json
import pathlib

from tests.system.lib import checks, processes
from tests.system.lib.cluster import Cluster, cli, silent_address, temporary_directory
from tests.system.lib.joining import Machines

NOTE = "prevents a downgrade"
FIRST = ("first", "--address", "127.0.0.1")


class Etc:
    """The configuration directory of one machine."""

    def __init__(self) -> None:
        self.path = pathlib.Path(temporary_directory(), "etc")
        self.yaml = self.path / "chronos.yaml"

    def setup(self, *args: str) -> tuple[int, str]:
        code, out, err = cli("setup", *args, "--dir", str(self.path), address=silent_address())
        return code, out + err

    def files(self) -> dict[str, tuple[int, str]]:
        return {p.name: (p.stat().st_ino, p.read_text(encoding="utf-8")) for p in self.path.iterdir()}

    def text(self) -> str:
        return self.yaml.read_text(encoding="utf-8")


def make_token(edition: int, fill: bytes = b"x", ca: bytes = bytes(32)) -> str:
    """Returns a token in the format that join_service.proto describes."""
    secret = fill * 24 + b"edition" + bytes([edition]) if edition else fill * 32
    parts = (base64.urlsafe_b64encode(data).decode().rstrip("=") for data in (ca, secret))
    return f"chronos-join:{':'.join(parts)}@127.0.0.1:1"


def test_unknown(c: checks.Checks) -> None:
    home = temporary_directory()
    for command in (("server", "--print-config"), ("worker", "--node", silent_address()), ("dev",),
                    ("setup", *FIRST, "--dir", f"{home}/etc")):
        code, _, err = cli(*command, "--edition", "3", cwd=home)
        c.check(f"{command[0]} rejects an unknown edition", code == 2 and "use a number from 1 to 2" in err, err)
    for command in ("worker", "--join", make_token(3)), ("setup", "node", make_token(3), "--dir", f"{home}/etc"):
        code, _, err = cli(*command, cwd=home)
        c.check(f"{command[0]} does not inherit one", code == 2 and "pass --edition 2" in err, (code, err))
    c.equal("nothing was written", list(pathlib.Path(home).iterdir()), [])


def test_repeated_setup(c: checks.Checks) -> None:
    etc = Etc()
    command = (*FIRST, "--edition", "2", "--users", "ann")
    results = [json.loads(cli("setup", *command, "--dir", str(etc.path), "--json")[1]) for _ in range(2)]
    c.equal("setup reports a change only once", [result["changed"] for result in results], [True, False])
    c.check("and declares the edition", "\nedition: 2\n" in etc.text(), etc.text())
    etc.yaml.write_text(etc.text() + "  slots: 7\n", encoding="utf-8")
    (etc.path / "chronos.yaml.started").touch()
    before = etc.files()
    code, out = etc.setup(*command)
    c.check("a repetition succeeds, also after an edit", code == 0 and "nothing was changed" in out, out)
    for args, says in (((*FIRST, "--edition", "2"), 'worker.users is "ann", but this command selects ""'),
                       ((*FIRST, "--users", "ann", "--idempotent"), "edition is 2, but this command selects 1"),
                       (("node", make_token(2), "--users", "ann"), "server.env: it lacks --join"),
                       (("worker", make_token(2), "--users", "ann"), "worker.env: it lacks --join"),
                       ((*command, "--idempotent=false"), "already exists"),
                       ((*FIRST, "--users", "ann"), "already exists")):
        code, out = etc.setup(*args)
        c.check(f"a different command fails with: {says}", code == 1 and says in out, out)
    c.equal("no file was touched, and the marker remains", etc.files(), before)
    (etc.path / "worker.env").unlink()
    c.equal("an interrupted setup is completed", (etc.setup(*command)[0], etc.files().keys()), (0, before.keys()))
    c.equal("and keeps the settings", etc.files()["chronos.yaml"], before["chronos.yaml"])


def test_setup_names_edition(c: checks.Checks) -> None:
    for command, edition, may_be_held in ((FIRST, 1, False), ((*FIRST, "--edition", "2"), 2, False),
                                          (("node", make_token(0)), 1, True), (("worker", make_token(2)), 2, False)):
        etc = Etc()
        output = etc.setup(*command)[1]
        c.equal(f"setup {command[0]} names edition {edition}, its drawbacks, the remedy and the risk for a hold",
                [text in output for text in (f"uses the defaults of edition {edition}", "2 seconds to clean up",
                                             f'"edition: 2" in {etc.yaml}', NOTE)],
                [True, edition == 1, edition == 1, may_be_held])
    c.check("a repetition names none", "edition" not in etc.setup(*command)[1])
    output = etc.setup("worker", make_token(0), "--reset")[1]
    c.check("--reset names the edition of the settings that it keeps", "defaults of edition 2" in output, output)


def test_setup_inherits(c: checks.Checks) -> None:
    for role in "node", "worker":
        etc = Etc()
        c.equal(f"a {role} is set up twice", [etc.setup(role, make_token(2))[0] for _ in range(2)], [0, 0])
        c.check("it has the token's edition", "\nedition: 2\n" in etc.text(), etc.text())
        code, out = etc.setup(role, make_token(2, b"y", ca=b"c" * 32))
        c.check("another cluster's token is named but not shown", code == 1 and "token of another cluster" in out
                and "chronos-join" not in out, out)
        for token, flags, lines in ((make_token(2), ["--edition", "1"], ["edition: 1"]), (make_token(0), [], []),
                                    (make_token(0), ["--edition", "2"], ["edition: 2"])):
            etc = Etc()
            etc.setup(role, token, *flags)
            c.equal(f"{flags} gives {lines}", [x for x in etc.text().splitlines() if x.startswith("edition")], lines)


def test_existing_host(c: checks.Checks) -> None:
    """A host without an edition gets one only on request, and learns that this prevents a downgrade."""
    etc = Etc()
    c.check("the settings declare no edition", etc.setup(*FIRST)[0] == 0 and "edition" not in etc.text())
    before = etc.files()
    for args in (*FIRST, "--edition", "2"), ("first", "--address", "192.0.2.1", "--edition", "2"):
        code, out = etc.setup(*args)
        c.check(f"{' '.join(args)} fails with the note", code != 0 and NOTE in out, out)
    c.equal("and changes nothing", etc.files(), before)
    etc.yaml.write_text(f"# mine\nworker: {{slots: 7, data_dir: {etc.path}/worker}}\n", encoding="utf-8")
    code, out = etc.setup("worker", make_token(2), "--reset")
    c.check("joining another cluster adds its edition", code == 0 and NOTE in out
            and etc.text().startswith("# mine\nedition: 2\nworker: {slots: 7"), out + etc.text())


def test_tokens(c: checks.Checks) -> None:
    w = Machines("--edition=2")
    w.server(2, "--join", w.token("node"))
    token = w.token("worker")
    w.worker("inherits", "--join", token)
    w.expect(c, "a node and a worker inherit the edition", {1: 2, 2: 2, "node1": 2, "node2": 2, "inherits": 2})
    c.check("the status has no remark", "dition" not in w.cli("status")[1])
    w.worker("declares", "--join", token, "--edition=1")
    w.expect(c, "an option overrides the token", {"declares": 1})
    out = w.cli("status")[1]
    c.check("the status shows the mixture",
            "edition 1: worker declares\n" in out and "edition 2: node 1, node 2," in out, out)

    for name in "inherits", "declares":
        w.stop(name)
    w.stop("node2")
    w.server(2)
    w.worker("inherits", "--node", f"127.0.0.1:{w.port}")
    w.worker("declares", "--join", token)
    # Each worker runs a job, so that the status is not that of its previous process.
    for name in "inherits", "declares", "node2":
        checks.wait_for(lambda: w.cli("run", "--wait", "--host", name, "true")[0] == 0, 60, 0.3)
    w.expect(c, "only the first join decides, and its result lasts", {2: 2, "node2": 2, "inherits": 2, "declares": 1})
    processes.end_all()


def test_addresses(c: checks.Checks) -> None:
    w = Cluster(1, start=False, workers=False, room=1)
    w.nodes[0].flags = ["--edition=2"]
    w.start()
    node, is_voter = w.grow(2)
    c.require("a node joins without a token", is_voter, node.log())
    c.equal("and inherits the edition", checks.wait_for(lambda: w.member(2).edition, 10), 2)
    w.stop()


def test_hold(c: checks.Checks) -> None:
    w = Machines("--cluster.hold_level=7")
    out = w.cli("status")[1]
    c.check("the status and the log of a held node warn of the setting", NOTE in out and NOTE in w.log("node1"), out)
    w.stop("node1")
    w.server(1, "--cluster.hold_level=7", "--edition=2")
    w.expect(c, "the host switches", {1: 2})
    c.check("the status names the setting", "before a downgrade, remove: edition" in w.cli("status")[1])
    c.check("a new join token comes with the warning", NOTE in w.cli("cluster", "join-token")[2])
    w.cli("cluster", "finalize")
    c.check("the warning ends with the hold", checks.poll_for(lambda: NOTE not in w.cli("status")[1], 10, 0.2))
    processes.end_all()
    w = Machines("--cluster.hold_level=8", "--edition=2")
    out = w.cli("status")[1] + w.cli("cluster", "join-token")[2]
    c.check("a hold for a release that has editions causes no warning", "holds" in out and NOTE not in out, out)
    processes.end_all()


if __name__ == "__main__":
    checks.run(test_unknown, test_repeated_setup, test_setup_names_edition, test_setup_inherits, test_existing_host,
               test_tokens, test_addresses, test_hold)
