#!/usr/bin/env tools/python
"""`setup` can be repeated, and a command that differs from the first names the difference.

Method: `setup` writes to temporary directories. test_fleet.py repeats it on machines that have joined a cluster.
"""
import base64
import json
import pathlib

from tests.system.lib import checks
from tests.system.lib.cluster import cli, silent_address, temporary_directory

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


def make_token(ca: bytes = bytes(32)) -> str:
    """Returns a token in the format that join_service.proto describes."""
    parts = (base64.urlsafe_b64encode(data).decode().rstrip("=") for data in (ca, b"x" * 32))
    return f"chronos-join:{':'.join(parts)}@127.0.0.1:1"


def test_repeated_setup(c: checks.Checks) -> None:
    etc = Etc()
    command = (*FIRST, "--users", "ann")
    results = [json.loads(cli("setup", *command, "--dir", str(etc.path), "--json")[1]) for _ in range(2)]
    c.equal("setup reports a change only once", [result["changed"] for result in results], [True, False])
    etc.yaml.write_text(etc.text() + "  slots: 7\n", encoding="utf-8")
    (etc.path / "chronos.yaml.started").touch()
    before = etc.files()
    code, out = etc.setup(*command)
    c.check("a repetition succeeds, also after an edit", code == 0 and "nothing was changed" in out, out)
    for args, says in ((FIRST, 'worker.users is "ann", but this command selects ""'),
                       (("node", make_token(), "--users", "ann"), "server.env: it lacks --join"),
                       (("worker", make_token(), "--users", "ann"), "worker.env: it lacks --join")):
        code, out = etc.setup(*args)
        c.check(f"a different command fails with: {says}", code == 1 and says in out, out)
    c.equal("no file was touched, and the marker remains", etc.files(), before)
    (etc.path / "worker.env").unlink()
    c.equal("an interrupted setup is completed", (etc.setup(*command)[0], etc.files().keys()), (0, before.keys()))
    c.equal("and keeps the settings", etc.files()["chronos.yaml"], before["chronos.yaml"])


def test_joining(c: checks.Checks) -> None:
    for role in "node", "worker":
        etc = Etc()
        c.equal(f"a {role} is set up twice", [etc.setup(role, make_token())[0] for _ in range(2)], [0, 0])
        code, out = etc.setup(role, make_token(ca=b"c" * 32))
        c.check("another cluster's token is named but not shown", code == 1 and "token of another cluster" in out
                and "chronos-join" not in out, out)


if __name__ == "__main__":
    checks.run(test_repeated_setup, test_joining)
