#!/usr/bin/env tools/python
"""Edition 2 of the TypeScript SDK has the defaults of the manual, and its workers leave Node.js as it is.

The test installs the package, and runs the programs in programs/ against a real node. Where it checks that edition 2
does not do something, it also checks that the same method detects it in edition 1.
"""
import json
import os
import pathlib
import re
import shutil
import subprocess

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

SOURCES = node_sdk.SDK / "src"
ESBUILD = node_sdk.SDK / "node_modules/.bin/esbuild"
# The compiler rejects the members that the types of Node.js lack, unless a cast or one of these forms hides them.
PRIVATE = re.compile(r"\._[a-zA-Z]|\[['\"`]_|node:_|\.binding\b|reallyExit|Reflect\.(get|set)\b|\bas any\b|"
                     r"\b(process|prototype) as unknown")


class World:
    def __init__(self) -> None:
        self.project = node_sdk.install()
        self.cluster = Cluster(1, workers=False, flags=("--worker.heartbeat_interval", "250ms"))

    def run(self, *argv: str | pathlib.Path, **env: str) -> tuple[int, str]:
        env |= {"PATH": os.environ["PATH"], "CHRONOS_ADDRESS": self.cluster.addresses}
        code, output, errors = processes.run(argv, seconds=300, env=env, cwd=self.project)
        return code, output + errors

    def check_cases(self, c: checks.Checks, name: str, *argv: str, **env: str) -> None:
        code, output = self.run(*argv, **env)
        c.check(name, code == 0 and "pass" in output, output)


def test_table(c: checks.Checks, w: World) -> None:
    subprocess.run([ESBUILD, SOURCES / "common/edition.ts", f"--outfile={w.project}/table.cjs", "--format=cjs",
                    "--log-level=warning"], check=True)
    table = json.loads(w.run("node", "-p", "JSON.stringify(require('./table.cjs').EDITIONS)")[1])
    page = (ROOT / "docs/reference/editions.md").read_text(encoding="utf-8")
    section = page.partition("\n## TypeScript SDK\n")[2].partition("\n## ")[0]
    rows = [re.findall(r"`(\w+)`", "|".join(line.split("|")[1:4])) for line in section.splitlines()
            if line.startswith("| `")]
    c.equal("the manual has exactly the rows of the table", [[row[0], *row[-2:]] for row in rows],
            [[name, *map(json.dumps, values)] for name, values in table.items()])
    c.equal("only the table's module reads the number of the edition",
            [path.name for path in SOURCES.rglob("*.ts")
             if re.search(r"\.edition\b|\bedition *[,}=<>]", re.sub(r"//.*|/\*(?s:.*?)\*/", "", path.read_text()))],
            ["edition.ts"])


def test_cases(c: checks.Checks, w: World) -> None:
    w.check_cases(c, "the cases of edition 2 pass", "node", "edition.mjs")


def test_faults(c: checks.Checks, w: World) -> None:
    w.check_cases(c, "a faulty handler harms only its own job", "node", "faults.mjs",
                  APP=json.dumps({"edition": 2, "namespaced": False}))


def test_private_members(c: checks.Checks, _: World) -> None:
    users = {path.relative_to(SOURCES).parts[1] for path in SOURCES.rglob("*.ts") if PRIVATE.search(path.read_text())}
    c.equal("only the code of edition 1 uses private members of Node.js", users, {"edition-1"})
    c.equal("one module refers to that code, so the poller and the watchdog lack it",
            [path.name for path in SOURCES.glob("*/*.ts") if re.search(r"'\./edition-1", path.read_text())],
            ["tracking.ts"])


def evaluated_modules(coverage: pathlib.Path) -> set[str]:
    """Returns the modules that V8 has evaluated on demand in any process. The bundler names a function after each."""
    return {function["functionName"] for path in coverage.iterdir()
            for script in json.loads(path.read_bytes())["result"] for function in script["functions"]
            if function["functionName"].startswith("src/") and function["ranges"][0]["count"]}


def test_untouched(c: checks.Checks, w: World) -> None:
    subprocess.run([ESBUILD, "untouched.mjs", "--bundle", "--minify", "--platform=node", "--format=cjs",
                    "--outfile=bundle.cjs", "--log-level=warning"], cwd=w.project, check=True)
    frozen = {f"src/worker/edition-1/{path.name}" for path in (SOURCES / "worker/edition-1").iterdir()}
    for program, options, tracks in (("untouched.mjs", {"edition": 2}, False), ("bundle.cjs", {"edition": 2}, False),
                                     ("untouched.mjs", {"edition": 2, "trackLeftovers": True}, True),
                                     ("bundle.cjs", {}, True)):
        name, coverage = f"{program} with {options}", pathlib.Path(temporary_directory())
        code, output = w.run("node", program, json.dumps(options), NODE_V8_COVERAGE=str(coverage))
        c.require(f"{name} runs", code == 0, output)
        replaced = json.loads(next(line for line in output.splitlines() if line.startswith("{")))
        c.equal(f"{name} evaluates {'all' if tracks else 'no'} modules of edition 1",
                evaluated_modules(coverage) & frozen, frozen if tracks else set())
        if tracks:
            known = {"child_process.ChildProcess.prototype.spawn", "process.binding(spawn_sync)", "stdin.write"}
            c.check(f"{name} is seen to replace functions",
                    known <= set(replaced["shared"]) & set(replaced["isolated"]), replaced)
        else:
            c.equal(f"{name} replaces no function", replaced, {"shared": [], "isolated": [], "parent": []})


def test_without_proc(c: checks.Checks, w: World) -> None:
    hide = ("unshare", "--mount", "--propagation", "private", *["--map-root-user"] * (os.geteuid() != 0),
            "sh", "-ec", 'mount -t tmpfs none /proc; exec "$@"', "sh")
    if (probe := w.run(*hide, "true"))[0] != 0:
        raise checks.Skip(f"a mount namespace cannot be created: {probe[1].strip()}")
    # The dynamic loader needs /proc to find the libraries of a Node.js that is installed below its own prefix.
    libraries = pathlib.Path(shutil.which("node") or "").resolve().parents[1] / "lib"
    for edition in "12":
        w.check_cases(c, f"edition {edition} works without /proc", *hide, "node", "without_proc.mjs", edition,
                      LD_LIBRARY_PATH=str(libraries))


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_table, test_cases, test_faults, test_private_members, test_untouched,
                            test_without_proc))
