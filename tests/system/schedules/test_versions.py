#!/usr/bin/env tools/python
"""Revisions of schedules, and schedules that are applied from git.

Goal: the rules of docs/reference/schedule-file.md hold, and the CI recipe of docs/guide/schedules-in-git.md works.
Method: the CLI against one node with authentication, from real git repositories. The recipe is read from the guide.
"""
import json
import os
import pathlib
import shlex
import signal

from tests.system.lib import checks, manual, processes
from tests.system.lib.cluster import BIN, Cluster, cli
from tests.system.lib.fixture import Fixture

GUIDE = "docs/guide/schedules-in-git.md"
NEVER = "0 3 29 2 *"
Result = tuple[int, str]  # the exit code, and both output streams


def document(*names: str, more: str = "", job: str = "command: [/bin/true]", source: str = "") -> str:
    items = ", ".join(f"{{name: {name}, cron: '{NEVER}', job: {{{job}}}, {more}}}" for name in names)
    return f"schedules: [{items}]\n" + f"source: {source}\n" * bool(source)


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(1, workers=False)
        self.cluster.token = self.cluster.cli("auth", "enable")[1].strip()

    def token(self, name: str, *options: str) -> str:
        return str(self.cli("token", "create", name, *options)).strip()

    def schedule(self, *args: object, token: str = "", stdin: str = "") -> Result:
        code, out, err = self.cluster.cli("schedule", *args, env={"CHRONOS_TOKEN": token or self.cluster.token},
                                          cwd=self.dir, stdin=stdin.encode())
        return code, out + err

    def write(self, path: str, text: str) -> None:
        (self.dir / path).parent.mkdir(parents=True, exist_ok=True)
        (self.dir / path).write_text(text, encoding="utf-8")

    def git(self, *commands: str) -> None:
        for command in commands:
            code, _, err = processes.run(
                ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *command.split()], cwd=self.dir,
                env={"PATH": os.environ["PATH"], "HOME": str(self.dir), "GIT_CONFIG_NOSYSTEM": "1"})
            if code != 0:
                raise checks.Abort(f"git {command}: {err}")

    def sources(self, prefix: str) -> dict[str, str]:
        found = self.json("schedule", "list", "--prefix", prefix)["schedules"]
        return {s["spec"]["name"]: s["spec"]["source"] for s in found}

    def revisions(self, name: str) -> list[tuple[int, str]]:
        return [(r["revision"], r["created_by"]) for r in self.json("schedule", "revisions", name)["revisions"]]


def expect(c: checks.Checks, name: str, result: Result, code: int, *parts: str) -> None:
    c.check(name, result[0] == code and all(part in result[1] for part in parts), result)


def test_revisions(c: checks.Checks, w: World) -> None:
    ann, bob = (w.token(name, "--role", "operator") for name in ("ann", "bob"))
    w.schedule("create", "r", "--cron", NEVER, "--overlap", "allow", "-e", "A=first", "--", "true", token=ann)
    original = w.schedule("export", "r")
    job = w.cli("schedule", "trigger", "r").strip()
    for args in (("update", "r", "-e", "A=first"), ("pause", "r"), ("resume", "r")):
        w.cli("schedule", *args)
    w.schedule("update", "r", "-e", "A=second", token=bob)
    c.equal("only changes are revisions, and each has its author", w.revisions("r"), [(2, "bob"), (1, "ann")])
    expect(c, "the list names the changed keys", w.schedule("revisions", "r"), 0, "job.env")
    expect(c, "diff shows the values", w.schedule("diff", "r"), 0, "1 -> 2", "job.env.A: first -> second")
    c.equal("export prints an old revision", w.schedule("export", "r", "--revision", "1"), original)
    w.cli("job", "cancel", job)
    later, retry = w.cli("schedule", "trigger", "r").strip(), w.cli("job", "retry", job).split()[-1]
    c.equal("runs and retries name their revision",
            [w.json("job", "get", x)["schedule_revision"] for x in (job, later, retry)], [1, 2, 1])
    c.check("job get prints it", "r, revision 2" in w.cli("job", "get", later))
    expect(c, "rollback reports the change", w.schedule("rollback", "r", "1"), 0, "as revision 3", "second -> first")
    c.equal("and restores the definition", w.schedule("export", "r"), original)
    expect(c, "repeating it adds no revision", w.schedule("rollback", "r", "1"), 0, "as revision 3")
    expect(c, "a revision must be a number", w.schedule("rollback", "r", "2x"), 2, "expected the number")
    w.cli("schedule", "create", "r-next", "--after", "r", "--", "true")
    w.cli("schedule", "rename", "r", "r2")
    expect(c, "a rename is a revision of the dependents", w.schedule("diff", "r-next"), 0, "after: r -> r2")
    expect(c, "a rollback keeps the name", w.schedule("rollback", "r2", "2"), 0, "r2 has", "as revision 5")
    w.cli("schedule", "delete", "r-next", "r2")
    w.cli("schedule", "create", "r2", "--cron", NEVER, "--", "true")
    c.equal("revisions are deleted with their schedule", [n for n, _ in w.revisions("r2")], [1])


def test_all_keys(c: checks.Checks, w: World) -> None:
    """Keys outside the job are compared and restored too."""
    w.write("days.txt", "2099-01-01\n")
    w.cli("calendar", "set", "days", w.dir / "days.txt")
    cases = [("params: [{name: DAY, default: first}]", ("params", "first")),
             ("skip_days: [days], on_skipped_day: next", ("skip_days", "days", "on_skipped_day", "next"))]
    for n, (more, parts) in enumerate(cases):
        name = f"k{n}"
        expect(c, f"a schedule has {parts[0]}",
               w.schedule("apply", "-", "--source", name, stdin=document(name, more=more)), 0)
        original = w.schedule("export", name)
        w.schedule("apply", "-", "--source", name, stdin=document(name))
        expect(c, f"diff shows the removal of {parts[0]}", w.schedule("diff", name), 0, *parts)
        expect(c, "a rollback reports its return", w.schedule("rollback", name, "1"), 0, *parts)
        c.equal("and restores it", w.schedule("export", name), original)
    w.schedule("rollback", "k1", "2")
    w.cli("calendar", "delete", "days")
    expect(c, "a rollback needs its calendar", w.schedule("rollback", "k1", "1"), 1, "skip_days", "days", "calendar")
    c.equal("and otherwise changes nothing", len(w.revisions("k1")), 4)
    expect(c, "that revision stays readable", w.schedule("diff", "k1"), 0, "skip_days")


def test_limit_and_restore(c: checks.Checks, w: World) -> None:
    """The definitions are so large that the list needs several responses."""
    for n in range(1, 13):
        w.schedule("apply", "-", "--source", "big",
                   stdin=document("big", job=f"task: t, input: [{n}, {'x' * 200000}]"))
    kept = w.json("schedule", "revisions", "big")
    c.equal("the last ten are kept", [(r["revision"], r["spec"]["job"]["task"]["input"][0]) for r in kept["revisions"]],
            [(n, n) for n in range(12, 2, -1)])
    expect(c, "an older one is not found", w.schedule("rollback", "big", "2"), 3, "the oldest is 3")
    w.cli("backup", "create", w.dir / "backup")
    restored = Cluster(1, start=False, workers=False)
    restored.token, node = w.cluster.token, restored.nodes[0]
    code, _, err = cli("restore", w.dir / "backup", "--data-dir", node.data_dir, "--node-id", "1", "--peer-address",
                       node.peer_address)
    c.require("the backup is restored", code == 0, err)
    restored.start()
    c.check("with all revisions", json.loads(restored.must("schedule", "revisions", "big", "-o", "json")) == kept)
    c.check("whose numbers continue", "as revision 13" in restored.must("schedule", "rollback", "big", "3"))
    node.kill(signal.SIGTERM)


def test_permissions(c: checks.Checks, w: World) -> None:
    viewer = w.token("viewer", "--role", "viewer", "--queue", "team")
    team = w.token("team", "--role", "submitter", "--queue", "team")
    w.cli("schedule", "create", "p", "--cron", NEVER, "-q", "private", "--", "/opt/classified")
    w.cli("schedule", "update", "p", "-q", "team", "-e", "KEY=classified", "--shell", "true")
    w.cli("schedule", "update", "p", "-e", "KEY=other", "--", "true")
    for args in (("revisions", "p", "-o", "json"), ("diff", "p"), ("export", "p", "--revision", "2")):
        code, text = w.schedule(*args, token=viewer)
        c.check(f"{args[0]} hides old values and queues",
                code == 0 and "classified" not in text and "private" not in text, text)
    expect(c, "no rollback to another queue", w.schedule("rollback", "p", "1", token=team), 1, "outside the scope")
    expect(c, "nor to a job that needs a right", w.schedule("rollback", "p", "2", token=team), 1, "--allow shell")
    expect(c, "nor by a viewer", w.schedule("rollback", "p", "3", token=viewer), 1, "submitter")
    expect(c, "another team's revisions are not found", w.schedule("revisions", "big", token=viewer), 3)

    w.write("mixed/own.yaml", "source: mixed\nschedules: [{name: p-own, after: p-classified, "
                              "job: {command: [/bin/true], queue: team, env: {KEY: classified}}}]")
    w.write("mixed/other.yaml", document("p-classified", source="mixed"))
    expect(c, "a directory has two teams' schedules", w.schedule("apply", "mixed"), 0, "2 to create")
    (w.dir / "mixed/other.yaml").unlink()
    result = w.schedule("apply", "mixed", "--check", token=viewer)
    expect(c, "hidden values are not drift, and --check says so", result, 0, "1 unchanged", "--allow env")
    c.check("it reveals nothing outside the scope", "classified" not in result[1], result)
    w.cli("schedule", "update", "p-own", "-e", "KEY=classified", "-e", "NEW=1")
    expect(c, "an added variable is drift", w.schedule("apply", "mixed", "--check", token=viewer), 1, "job.env.NEW")


def test_source_names(c: checks.Checks, w: World) -> None:
    def apply(*args: str) -> Result:
        return w.schedule("apply", "--source", "ops", *args)

    w.write("one/s/a.yaml", document("n-a"))
    w.write("one/s/\u00fc/b.YML", document("n-b"))
    w.write("one/s/README.md", "not a schedule")
    w.write("one/s/.hidden/c.yaml", document("n-c"))
    w.git("init one", "-C one add .", "-C one commit -m first", "clone one two")
    w.schedule("apply", "one/s", "--source", "first")
    expect(c, "a new name is another source", apply("one/s"), 2, "belongs to first:a.yaml", "--take-over")
    expect(c, "which can take over", apply("one/s", "--take-over"), 0, "2 to change", "source: ")
    c.equal("the sources name the file", w.sources("n-"), {"n-a": "ops:a.yaml", "n-b": "ops:%C3%BC/b.YML"})
    c.equal("a change of the owner is no revision", len(w.revisions("n-a")), 1)
    expect(c, "another checkout is the same source", apply("two/s/", "--check"), 0)
    (w.dir / "one/s/a.yaml").rename(w.dir / "one/s/moved.yaml")
    expect(c, "files can move", apply("one/s", "--prune"), 0, "0 to change, 0 to delete")
    c.equal("the source follows the file", w.sources("n-a"), {"n-a": "ops:moved.yaml"})
    w.write("d.conf", document("n-d"))
    expect(c, "a single file can have any name", apply("-f", "d.conf", "--keep-omitted"), 0, "1 to create")


def test_ownership(c: checks.Checks, w: World) -> None:
    w.cli("schedule", "create", "o-manual", "--cron", NEVER, "--", "true")
    w.cli("schedule", "create", "o-app", "--cron", NEVER, "-l", "chronos.app=shop", "-l", "k=v", "--", "true")
    for team in ("red", "blue"):
        w.write(f"{team}/s/a.yaml", document(f"o-{team}", f"o-{team}2", more="labels: {k: v}", source=team))
        expect(c, f"{team} prunes nobody else", w.schedule("apply", f"{team}/s", "--prune", "--keep-omitted"), 0,
               "0 to delete")  # Both teams have the same jobs.
    expect(c, "nor a label", w.schedule("apply", "red/s", "--prune", "-l", "k=v"), 0, "0 to delete")
    before = w.sources("")
    (w.dir / "empty").mkdir()
    expect(c, "an empty directory is an error", w.schedule("apply", "empty", "--prune"), 2, "has no .yaml")
    expect(c, "so is a missing one", w.schedule("apply", "red/t", "--prune"), 2, "red/t: No such file")
    for what, text, parts in (("a name in two files", document("o-red", source="red"),
                               ("red/s/a.yaml:1", "red/s/b.yaml:1")),
                              ("another source's name", document("o-blue", "o-new", source="red"), ("blue:a.yaml",)),
                              ("an application's name", document("o-app", source="red"), ("the app shop",)),
                              ("an empty file", "", ("red/s/b.yaml",))):
        w.write("red/s/b.yaml", text)
        expect(c, f"and {what}", w.schedule("apply", "red/s", "--prune"), 2, *parts)
    (w.dir / "red/s/b.yaml").unlink()
    for target in ("missing", "."):
        (w.dir / "red/s/link").symlink_to(target)
        expect(c, f"and a link to {target}", w.schedule("apply", "red/s", "--prune"), 2, "red/s/link")
        (w.dir / "red/s/link").unlink()
    c.equal("none of that changed a schedule or its owner", w.sources(""), before)
    w.write("red/s/a.yaml", document("o-manual", "o-red2", source="red"))
    expect(c, "a source prunes its own schedules", w.schedule("apply", "red/s", "--prune"), 0, "1 to delete")
    c.equal("and adopts one without an owner", w.sources("o-manual"), {"o-manual": "red:a.yaml"})


def test_plain_files(c: checks.Checks, w: World) -> None:
    """--prune keeps the schedules that no file defined, and those of other sources."""
    w.schedule("import", "-", "--anywhere", "-u", "root", "--prefix", "f-cron-", stdin=f"{NEVER} /bin/true\n")
    owned = {*w.sources(""), "f-manual", "f-piped"}
    w.cli("schedule", "create", "f-manual", "--cron", NEVER, "--", "true")
    w.schedule("apply", "-f", "-", stdin=document("f-piped", source="piped"))
    c.check("a crontab entry is imported", any(name.startswith("f-cron") for name in owned), owned)
    kept = document("f-kept", source="plain")
    for path in ("-", "plain.yaml"):
        w.write(path, kept)
        for args in ((), ("--check",), ("--prune",)):
            expect(c, f"{path} {args} deletes nothing",
                   w.schedule("apply", "-f", path, *args, stdin=kept), 0, "0 to delete")
        c.equal("no schedule is gone", set(w.sources("")), owned | {"f-kept"})
        expect(c, "deleting a schedule warns of its owner", w.schedule("delete", "f-kept"), 0,
               "next apply will recreate")
    expect(c, "so does deleting by label", w.schedule("delete", "-l", "k=v", "--yes"), 0, "next apply will recreate",
           "the app shop; its next deployment will recreate")
    w.cli("schedule", "create", "f-shell", "--cron", NEVER, "--shell", "true")
    w.write("shell.yaml", w.cli("schedule", "export", "f-shell", "--source", "shell"))
    token = w.token("no-shell", "--role", "submitter", "--queue", "default")
    expect(c, "a failure to adopt a schedule is reported", w.schedule("apply", "shell.yaml", token=token), 0,
           "not recorded as its owner", "--allow shell")


def test_drift_in_a_cluster_pause(c: checks.Checks, w: World) -> None:
    def apply(name: str, paused: str, *options: str) -> Result:
        return w.schedule("apply", "-", "--source", name, *options, stdin=document(name, more=f"paused: {paused}"))

    apply("halted", "true")
    apply("active", "false")
    w.cli("cluster", "pause")
    for name, paused, other in ("halted", "true", "false"), ("active", "false", "true"):
        expect(c, f"paused: {paused} is no drift", apply(name, paused, "--check"), 0, "1 unchanged")
        expect(c, "but its change is", apply(name, other, "--check"), 1, f"paused: {paused} -> {other}")
    w.cli("schedule", "pause", "active", "--until", "1h")
    expect(c, "a timed pause is noticed", apply("active", "true", "--check"), 0, "its current pause ends at")
    expect(c, "apply can end it", apply("active", "false"), 0, "paused: true -> false")
    w.cli("cluster", "resume")
    c.equal("the pauses outlast that of the cluster",
            [w.json("schedule", "get", name)["paused"] for name in ("halted", "active")], [True, False])


def test_recipe(c: checks.Checks, w: World) -> None:
    recipe = manual.section(GUIDE, "A CI recipe")
    review, deploy = (w.cli(*shlex.split(line)[1:]).strip() for line in manual.blocks(recipe, "sh")[0].splitlines())
    w.write("repo/ci/schedules.sh", manual.blocks(recipe, "bash")[0])
    (w.dir / "bin").mkdir()
    (w.dir / "bin/chronos").symlink_to(BIN)
    w.git("init repo")

    def commit(text: str) -> pathlib.Path:
        """Returns a new checkout, as a CI job gets one."""
        w.write("repo/schedules/all.yaml", text + "source: billing\n")
        checkout = f"checkout{len(list(w.dir.glob('checkout*')))}"
        w.git("-C repo add .", "-C repo commit -m change", f"clone --depth 1 file://{w.dir}/repo {checkout}")
        return pathlib.Path(w.dir, checkout)

    def job(name: str, token: str) -> Result:
        code, out, err = processes.run(["sh", "ci/schedules.sh", name], cwd=tree, env={
            "PATH": f"{w.dir}/bin:{os.environ['PATH']}", "HOME": str(w.dir), "CHRONOS_TOKEN": token,
            "CHRONOS_ADDRESS": w.cluster.addresses})
        return code, out + err

    tree = commit(document("ci-a", "ci-b", job="command: [/bin/true], env: {A: one}"))
    expect(c, "review shows the plan", job("review", review), 0, "2 to create")
    expect(c, "missing schedules are drift", job("drift", review), 1, "+ ci-a")
    c.equal("neither changes anything", w.sources("ci-"), {})
    expect(c, "deploy applies it", job("deploy", deploy), 0, "2 to create")
    w.cli("schedule", "pause", "ci-a")
    expect(c, "a pause is not drift", job("drift", review), 0, "2 unchanged")
    expect(c, "a manual edit warns", w.schedule("update", "ci-a", "-e", "A=two"), 0, "next apply will undo")
    expect(c, "and is drift", job("drift", review), 1, "job.env.A: two -> one")
    expect(c, "a wrong token is not", job("drift", review[:-4] + "AAAA"), 2)
    tree = commit(document("ci-a", job="command: [/bin/true], env: {A: two}"))
    expect(c, "a removed definition is drift", job("drift", review), 1, "- ci-b", "1 unchanged")
    expect(c, "deploy deletes its schedule", job("deploy", deploy), 0, "1 to delete")
    expect(c, "then there is none", job("drift", review), 0)
    c.equal("CI is an author", w.revisions("ci-a")[-1], (1, "ci-deploy"))
    tree = commit(document("ci-a", more="paused: false", job="command: [/bin/true], env: {A: two}"))
    expect(c, "a pause is drift if the file forbids it", job("drift", review), 1, "paused: true -> false")
    expect(c, "a rename warns of the deletion", w.schedule("rename", "ci-a", "ci-new"), 0, "delete this one", "pause",
           "unless it has the new name there")
    tree = commit(document("ci-new", job="command: [/bin/true], env: {A: two}"))
    expect(c, "which renaming it in the file prevents", job("deploy", deploy), 0, "1 unchanged", "0 to delete")
    w.cli("schedule", "update", "ci-new", "--queue", "elsewhere")
    expect(c, "a schedule that left the token's scope is reported with the remedy",
           job("deploy", w.token("ci-scoped", "--role", "operator", "--queue", "default")), 1,
           "outside the scope of the token ci-scoped", "move it back")
    tree = commit(document("ci-a").replace(NEVER, "61 * * * *"))
    for name in ("review", "drift"):
        expect(c, f"{name} rejects an invalid file", job(name, review), 2, "schedules/all.yaml:1")


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_revisions, test_all_keys, test_limit_and_restore, test_permissions,
                            test_source_names, test_ownership, test_plain_files, test_drift_in_a_cluster_pause,
                            test_recipe))
