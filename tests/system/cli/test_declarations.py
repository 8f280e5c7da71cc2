#!/usr/bin/env tools/python
"""The files and scripts of release 0.9.0 that declare edition 2 keep working, and no other value is accepted.

Method: each spelling of that release's manual is given to the program. tests/package/plain_host.sh upgrades a host.
"""
import base64
import json
import pathlib

from tests.system.cli.test_repeated_setup import FIRST, Etc, make_token
from tests.system.lib import checks, processes
from tests.system.lib.cluster import Cluster, cli, temporary_directory
from tests.system.lib.joining import Machines

ERRORS = {"1": "Before you upgrade", "3": "not a valid edition"}


def test_hosts(c: checks.Checks) -> None:
    """Each command gets past its options, and then stops for another reason or prints its settings."""
    home = pathlib.Path(temporary_directory())
    printed = "drain_grace: 1h"
    for value, error in {"2": "", "": "", **ERRORS}.items():
        (home / "c.yaml").write_text(f'edition: "{value}"\n', encoding="utf-8")
        option = ("--edition", value) if value else ()
        for args, env, otherwise in (
                (("server", "--print-config", *option), {}, printed),
                (("server", "--print-config"), {"CHRONOS_SERVER_EDITION": value}, printed),
                (("server", "--print-config", "--config", "c.yaml"), {}, printed),
                (("worker", *option), {}, "--node is missing"),
                (("worker",), {"CHRONOS_WORKER_EDITION": value}, "--node is missing"),
                (("worker", "--config", "c.yaml"), {}, "--node is missing"),
                (("dev", *option, "--nodes", "0"), {}, "out of range"),
                (("cron", "enable", *option, "--help"), {}, "Usage"),
                *((("setup", *words, *option, "--users", "a b"), {}, "comma-separated")
                  for words in (FIRST, ("node", "x"), ("worker", "x")))):
            code, out, err = cli(*args, env=env, cwd=home)
            c.check(f"{args} {env} with {value!r}", (code == 2 and error in err) if error else
                    otherwise in out + err and "edition" not in (out + err).lower(), (code, out[-200:], err))


def test_schedule_files(c: checks.Checks) -> None:
    w = Cluster(1, workers=False)
    for value, error in {"2": "", "'2'": "", **ERRORS, "[2]": "one value"}.items():
        text = f"source: shop\nedition: {value}\nschedules: [{{name: a, cron: '@manual', job: {{noop: true}}}}]"
        code, _, err = w.cli("schedule", "apply", "-", stdin=text.encode())
        c.check(f"the key with {value}",
                (code == 2 and "input:2: edition" in err and error in err) if error else code == 0, err)
    c.equal("the option of export has no effect", w.must("schedule", "export", "--edition", "2", "--source", "shop"),
            w.must("schedule", "export", "--source", "shop"))
    w.stop()


def test_unlisted(c: checks.Checks) -> None:
    pages = pathlib.Path(temporary_directory())
    cli("manual", str(pages))
    texts = {page.name: page.read_text(encoding="utf-8") for page in pages.iterdir()}
    c.require("there are man pages", "chronos-server.1" in texts, list(texts))
    for command in "server", "worker", "dev", "cron enable", "setup first", "setup restore", "schedule export":
        words = command.split()
        for args in (*words, "-h"), (*words, "--help"), (*words, "--editoin"), \
                ("completion", "words", "--", *words, "--"):
            texts[" ".join(args)] = "".join(cli(*args)[1:])
    texts["settings"] = cli("server", "--print-config")[1]
    c.equal("no help, completion or suggestion has a setting without an effect",
            [name for name, text in texts.items()
             if any(word in text for word in ("edition", "bootstrap_once", "keep_longer_pauses"))], [])


def test_setup(c: checks.Checks) -> None:
    """A downgrade must find the edition that the host had."""
    for line in "", "edition: 2\n":
        etc = Etc()
        etc.setup(*FIRST, "--edition", "2")
        c.check("a new host gets no edition", "edition" not in etc.text(), etc.text())
        etc.yaml.write_text(line + etc.text(), encoding="utf-8")
        for args in (FIRST, (*FIRST, "--edition", "2"), (*FIRST, "--replace"),
                     ("worker", make_token(), "--reset", "--edition", "2")):
            code, out = etc.setup(*args)
            c.check(f"{args[-2:]} succeeds, and keeps {line!r}",
                    code == 0 and etc.text().count("edition") == bool(line) and line in etc.text(), (out, etc.text()))


def test_reports(c: checks.Checks) -> None:
    """Programs of release 0.9.0 derive their defaults from the status and from join tokens."""
    w = Machines()
    token = w.token("worker")
    secret = base64.urlsafe_b64decode(token.split("@")[0].split(":")[2] + "=")
    c.equal("a join token has the mark", secret[24:], b"edition\x02")
    inherited = w.root / "node1/chronos-data/inherited-edition"
    w.stop("node1")
    inherited.write_text("1\n", encoding="utf-8")
    w.server(1)
    w.worker("joined", "--join", token)
    w.expect(c, "a node that has inherited edition 1 starts, and all report 2", {1: 2, "node1": 2, "joined": 2})
    c.equal("its file is kept, and no other is written", [(path, path.read_text(encoding="utf-8")) for path in
                                                          w.root.rglob("inherited-edition")], [(inherited, "1\n")])
    c.check("only the JSON has the edition", "dition" not in w.cli("status", "--verbose")[1]
            and json.loads(w.cli("status", "--json")[1])["nodes"][0]["edition"] == 2)
    processes.end_all()


if __name__ == "__main__":
    checks.run(test_hosts, test_schedule_files, test_unlisted, test_setup, test_reports)
