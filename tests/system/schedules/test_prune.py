#!/usr/bin/env tools/python
"""Named sources, moved deployments and simultaneous applies in edition 1.

Goal: docs/edition-1/schedule-files.md holds, also in the cases that test_deploy_generated.py permits either
way, such as a deletion after a move.
Method: the CLI against one node with authentication. Each case starts without schedules.
"""
import concurrent.futures
import json
import shutil

from tests.system.lib import checks
from tests.system.lib.fixture import Fixture

LABEL = "chronos.left-by"
JOB = {"task": "work"}


def document(names, source=None, edition=None, **keys):
    definition = keys if "steps" in keys else {"job": JOB, **keys}
    return json.dumps({**({"source": source} if source else {}), **({"edition": edition} if edition else {}),
                       "schedules": [{"name": name, "cron": "@manual", **definition} for name in names]})


class World(Fixture):
    def __init__(self):
        super().__init__(1, workers=False)
        self.cluster.token = self.cluster.cli("auth", "enable")[1].strip()
        self.client.metadata = (("authorization", f"Bearer {self.cluster.token}"),)
        self.tree = self.dir / "tree"

    def stored(self):
        return {s.spec.name: s for s in self.client.schedule("ListSchedules").schedules}

    def names(self):
        return "".join(self.stored())

    def clear(self):
        for name in self.stored():
            self.client.schedule("DeleteSchedule", name=name)
        shutil.rmtree(self.tree, ignore_errors=True)
        for repository in ("git", "fork"):
            self.write(f"{repository}/.git/config", f'[remote "origin"]\nurl = https://example.com/{repository}\n')

    def write(self, path, text):
        (self.tree / path).parent.mkdir(parents=True, exist_ok=True)
        (self.tree / path).write_text(text, encoding="utf-8")

    def apply(self, *args, stdin="", token=""):
        code, out, err = self.cluster.cli("schedule", "apply", *args, cwd=self.tree, stdin=stdin.encode(),
                                          env={"CHRONOS_TOKEN": token or self.cluster.token})
        return code, out + err

    def deploy(self, path, names, *options, token="", **keys):
        """Applies one file or pipe. Each letter of names is a schedule."""
        if path != "-":
            self.write(path, document(names, **keys))
        return self.apply("-f", path, *options, stdin=document(names, **keys), token=token)


def expect(c, name, result, code, *parts):
    c.check(name, result[0] == code and all(part in result[1] for part in parts), result)


# Each case has the earlier path, the present path, whether the earlier file is removed, and the necessary options.
MOVES = [("v1/s.yaml", "v2/s.yaml", False, ()),
         ("git/old.yaml", "git/new.yaml", True, ()),
         ("tmp.abc/s.yaml", "tmp.xyz/s.yaml", True, ()),
         ("releases/41/s.yaml", "releases/42/s.yaml", True, ("--take-over",)),
         ("\u00e9/s.yaml", "new/s.yaml", True, ("--take-over",)),
         ("git/s.yaml", "fork/s.yaml", False, ("--take-over",)),
         ("-", "-", False, ()),
         ("-", "s.yaml", False, ())]


def test_moves(c, w):
    for old, new, is_removed, options in MOVES:
        for defined, remaining in (("abc", "abcz"), ("ab", "abcdz")):
            w.clear()
            w.deploy("-", "z", "--prune")
            w.deploy(old, "abcd", "--prune")
            if is_removed:
                (w.tree / old).unlink()
            code, text = w.deploy(new, defined, "--prune", *options)
            c.equal(f"{old} becomes {new}, and defines {defined} of abcd", (code, w.names(), "source: NAME" in text),
                    (0, remaining, True))
        expect(c, "a later apply names the rest", w.deploy(new, "ab"), 0, "left behind", "  c (", "  d (")
        expect(c, "it is drift", w.deploy(new, "ab", "--check"), 1, "  c (", "drift: 2")
        w.cli("schedule", "delete", "c")
        w.deploy(new, "abd", "--prune", *options)
        expect(c, "until it is deleted or adopted", w.deploy(new, "abd", "--check"), 0)


def test_existing_files(c, w):
    """A file that still exists at an unrelated path keeps its schedules, even if most of them move away."""
    for old, new in (("ops/s.yaml", "billing/jobs.yaml"), ("releases/41/s.yaml", "releases/42/s.yaml"),
                     ("\u00e9/s.yaml", "git/s.yaml"), ("ops/s.yaml", "-")):
        w.clear()
        w.deploy(old, "abc", "--prune")
        expect(c, f"{new} keeps and names the rest of {old}", w.deploy(new, "ab", "--prune", "--take-over"), 0,
               "0 to delete", "  c (")
        expect(c, "which is no drift", w.deploy(new, "ab", "--check"), 0)
        expect(c, "and still belongs to its file", w.deploy(old, "c", "--prune"), 0, "1 unchanged")


def test_fail_if_left_behind(c, w):
    option = "--fail-if-left-behind"
    for old, before, new, after, options in (("-", "ab", "-", "ac", ()), ("-", "b", "-", "c", ()),
                                             ("ops/s.yaml", "abc", "new/s.yaml", "ac", ("--take-over",))):
        w.clear()
        w.deploy(old, before)
        stored = w.stored()
        for mode in (("--prune",), ("--prune", "--dry-run"), ("--check",)):
            expect(c, f"{before} of {old} becomes {after} of {new} with {mode}",
                   w.deploy(new, after, option, *mode, *options), 2, " b (", option)
        c.equal("nothing has changed", w.stored(), stored)
        w.cli("schedule", "delete", "b")
        expect(c, "the prune succeeds without that schedule", w.deploy(new, after, option, "--prune", *options), 0)
    expect(c, "a deletion leaves nothing behind", w.deploy("new/s.yaml", "a", option, "--prune"), 0, "- c")
    expect(c, "the option needs a prune", w.deploy("-", "x", option), 2, "requires --prune")


def test_similar_paths(c, w):
    """Only these need no --take-over as directories."""
    for old, new, code in (("v1", "v2", 0), ("app-1.9/etc", "app-1.10/etc", 0), ("3f2a9c1", "b07e44d", 0),
                           ("app-v1.9", "app-v2.0", 0), ("20260101120000", "20260102093000", 0), ("r1", "r2", 0),
                           ("api-v1", "api-v2", 2), ("red", "blue", 2), ("tenants/1001", "tenants/1002", 2),
                           ("10.0.0.1", "10.0.0.2", 2), ("us-east-1", "us-east-2", 2), ("git/v1", "git/v2", 2)):
        w.clear()
        w.deploy(f"{old}/s.yaml", "abc")
        w.write(f"{new}/s.yaml", document("ab"))
        c.equal(f"{old} becomes {new}", (w.apply(new, "--prune")[0], w.names()), (code, "abc" if code else "ab"))


def test_unrelated_files(c, w):
    w.clear()
    w.deploy("red/s.yaml", "abc", labels={"env": "prod"})
    before = {name: s.spec.source for name, s in w.stored().items()}
    for options in ((), ("--label", "env=prod")):
        expect(c, f"--prune {options} names the rest", w.deploy("blue/s.yaml", "ab", "--prune", *options), 0, "  c (")
        c.equal("and neither takes nor deletes", {name: s.spec.source for name, s in w.stored().items()}, before)
    expect(c, "the key adopts nothing there", w.deploy("blue/s.yaml", "ab", source="blue"), 2, "--take-over")
    w.deploy("git/billing.yaml", "mnop")
    w.cli("schedule", "update", "p", "-l", "env=prod")
    (w.tree / "git/billing.yaml").unlink()
    expect(c, "--label does not change the count", w.deploy("git/ops.yaml", "mn", "--prune", "-l", "env=prod"), 0,
           "0 to delete", "! o", "! p")
    report = json.loads(w.cli("schedule", "apply", str(w.tree / "git/ops.yaml"), "--dry-run", "-o", "json"))
    c.equal("the JSON has the marks", [(s["name"], s["gets_label"]) for s in report["left_behind"]],
            [("o", False), ("p", False)])
    w.cli("schedule", "delete", "p")
    expect(c, "a mark is no drift for its owner", w.deploy("git/billing.yaml", "o", "--check"), 0)
    w.deploy("git/billing.yaml", "o")
    w.cli("schedule", "rollback", "o", "2")
    c.check("whose apply removes it, also for a rollback", LABEL not in w.stored()["o"].spec.labels)


def test_directories(c, w):
    w.clear()
    for path, names in (("v1/sub/a.yaml", "abcd"), ("v1/\u00e9.yaml", "ef"), ("v1/c.yaml", "g"),
                        ("v2/sub/a.yaml", "abcd"), ("v2/\u00e9.yaml", "")):
        w.write(path, document(names))
    w.apply("v1", "--prune")
    w.cli("schedule", "pause", "f")
    expect(c, "a moved directory can be applied without --prune", w.apply("v2"), 0, "  e (")
    expect(c, "its emptied file is drift", w.apply("v2", "--check"), 1, "- e")
    expect(c, "and is pruned like a removed file, except for a paused schedule", w.apply("v2", "--prune"),
           0, "- e", "- g", "2 to delete", ", paused)", "! f")
    w.write("git/ops/a.yaml", document("abcd"))
    w.apply("git/ops", "--take-over")
    expect(c, "which is still named after the next move", w.apply("git/ops", "--check"), 1, "  f (")
    w.cli("schedule", "delete", "f")
    w.write("git/ops/a.yaml", document("d"))
    w.write("git/billing/a.yaml", document("abc"))
    expect(c, "a file that is still in the checkout keeps its rest", w.apply("git/billing", "--prune", "--take-over"),
           0, "0 to delete")
    for path in ("git/billing", "git/ops"):
        expect(c, f"and {path} has no drift", w.apply(path, "--check"), 0)
    expect(c, "a path with only new schedules names those of a similar one",
           w.deploy("v1/x.yaml", "x")[0] or w.deploy("v2/x.yaml", "y", "--check"), 1, "  x (", "drift: 1")
    for names, summary in (("hi", "2 to create"), ("h", "- i")):
        expect(c, f"a path that is too long for a source prunes: {summary}",
               w.deploy("/".join(["e" * 100] * 3), names, "--prune"), 0, summary)


def test_schedules_of_older_releases(c, w):
    w.clear()
    for name in "abc":
        w.cli("schedule", "create", name, "--cron", "@manual", "--task", "work")
    expect(c, "those without an owner are kept", w.deploy("s.yaml", "ab", "--prune"), 0, "0 to delete", "schedule: c.")
    for path, source in (("s.yaml", None), ("-", None), ("-", "shop")):
        w.clear()
        w.deploy("-", "abcxy")
        for s in w.stored().values():
            s.spec.source = "standard input"
            w.client.schedule("UpdateSchedule", spec=s.spec, response="ScheduleResponse")
        expect(c, f"{path} of {source} keeps the rest of all pipes", w.deploy(path, "abc", "--prune", source=source), 0,
               "0 to delete", "! x")
        expect(c, "which is drift", w.deploy(path, "abc", "--check", source=source), 1, "  x (")
        w.deploy("-", "xy")
        expect(c, "until its own pipe is applied", w.deploy(path, "abc", "--check", source=source), 0)


def test_adding_the_key(c, w):
    steps = [{"name": "first", "job": JOB}]
    for old, new in (("git/s.yaml", "git/s.yaml"), ("v1/s.yaml", "v2/s.yaml"), ("-", "-")):
        w.clear()
        w.deploy(old, "abc", steps=steps)
        w.cli("schedule", "trigger", "a")
        w.cli("schedule", "pause", "a")
        before = w.stored()["a"]
        expect(c, f"{old} gets a name as {new}", w.deploy(new, "ab", "--prune", source="shop", steps=steps), 0,
               "2 to change, 0 to delete", "  c (")
        after = w.stored()["a"]
        c.equal("its schedules keep their state",
                (after.spec.source.split(":")[0], after.paused, after.revision, after.last_tick, after.open_job_ids),
                ("shop", True, 1, before.last_tick, before.open_job_ids))
        expect(c, "the name prunes from any path", w.deploy("fork/x.yaml", "", "--prune", source="shop"), 0, "- a",
               "2 to delete", "  c (")


def test_replaced_directories(c, w):
    """The old directory is gone, and its files may have been separate deployments."""
    for name, file, names, kept in (("a file that the new directory lacks", "big.yaml", "abcde", "xyz"),
                                    ("most of one file, but not of its directory", "s.yaml", "xy", "abcdez")):
        w.clear()
        w.write("git/old/big.yaml", document("abcde"))
        w.write("git/old/ops.yaml", document("xyz"))
        w.apply("git/old")
        shutil.rmtree(w.tree / "git/old")
        w.write(f"git/new/{file}", document(names))
        expect(c, f"nothing is deleted for {name}", w.apply("git/new", "--prune"), 0, "0 to delete", f"  {kept[-1]} (")
        c.equal("and all schedules remain", sorted(w.names()), sorted(names + kept))
    w.clear()
    for path, names in (("git/old/big.yaml", "abcde"), ("git/old/ops.yaml", "xyz")):
        w.deploy(path, names)
    shutil.rmtree(w.tree / "git/old")
    w.write("git/new/big.yaml", document("abcde"))
    w.write("git/new/ops.yaml", document("q"))
    expect(c, "nor for a file that only has the same name", w.apply("git/new", "--prune"), 0, "0 to delete", "  x (")


def test_omitted_files(c, w):
    w.clear()
    for path, names in (("s/a.yaml", "a"), ("s/sub/b.yaml", "bc"), ("s/sub/d.yaml", "d")):
        w.write(path, document(names, "shop"))
    w.apply("s")
    for paths in (["s/sub/b.yaml"], ["s/sub"], ["s/a.yaml", "s/sub/b.yaml"]):
        expect(c, f"a prune of only {paths} is rejected", w.apply(*paths, "--prune"), 2, "not passed")
    w.write("s/sub/b.yaml", document("b", "shop"))
    expect(c, "other arguments can cover the same files", w.apply("s/a.yaml", "s/sub", "--prune"), 0, "- c",
           "1 to delete")
    w.write("t.yaml", document("t", "blog"))
    c.check("no hint advises deleting another name", "--all" not in w.apply("t.yaml", "--prune", "--take-over")[1])


def test_names(c, w):
    w.clear()
    w.deploy("s.yaml", "abc", source="shop")
    for keys in ({"source": "blog"}, {}):
        expect(c, f"the same path with {keys} is another source", w.deploy("s.yaml", "ab", description="x", **keys), 2,
               "belongs to shop:s.yaml")
    w.deploy("blog.yaml", "x", source="blog")
    w.deploy("blog.yaml", "xa", "--prune", "--take-over", source="blog")
    expect(c, "an established name leaves nothing behind", w.deploy("blog.yaml", "xa", "--check", source="blog"), 0)
    expect(c, "a name loses only what is taken over", w.deploy("s.yaml", "ab", "--prune", "--take-over"), 0,
           "0 to delete")
    expect(c, "a new deployment is reminded of the rest", w.deploy("s.yaml", "ab", "--check"), 1, "  c (")
    expect(c, "--source alone adopts nothing", w.deploy("s.yaml", "ab", "--source", "shop"), 2, "--take-over")
    expect(c, "it must equal the key", w.deploy("s.yaml", "c", "--source", "blog", source="shop"), 2, "differs from")
    for value in ("", "~", "''", "a b", "a:b", "[a]", "a\nsource: a", "x" * 255):
        expect(c, f"source: {value[:12]!r} is rejected",
               w.apply("-f", "-", stdin=f"source: {value}\nschedules: [{{name: a, cron: '@manual', job: {JOB}}}]"), 2,
               "standard input:" if len(value) < 255 else "255 bytes", "source")
    w.write("d/a.yaml", document("c", "shop"))
    for other in ("blog", None):
        w.write("d/b.yaml", document("d", other))
        expect(c, f"a directory has one name, not also {other}", w.apply("d"), 2, "d/a.yaml", "d/b.yaml")
    expect(c, "--source names its other files", w.apply("d", "--source", "shop"), 0, "1 to create")
    w.write("d/b.yaml", document("d", "shop"))
    expect(c, "a prune needs all files of the name", w.apply("d/a.yaml", "--prune"), 2, "shop:b.yaml", "not passed")
    expect(c, "except with --source alone", w.deploy("d/a.yaml", "c", "--prune", "--dry-run", "--source", "shop"), 0,
           "- d")
    for options in ((), ("-o", "json")):
        text = w.cli("schedule", "export", "c", "d", "--source", "shop", *options)
        expect(c, f"export {options} writes the name", w.apply("-f", "-", "--check", stdin=text), 0, "2 unchanged")
        expect(c, "as the key", w.apply("-f", "-", "--source", "blog", stdin=text), 2, "source: shop differs")


def test_label(c, w):
    w.clear()
    token = w.cli("token", "create", "team", "--role", "submitter", "--queue", "default").strip()
    w.write("v1/s.yaml", json.dumps({"schedules": [
        {"name": name, "cron": "@manual", "job": job}
        for name, job in (("a", JOB), ("b", JOB), ("c", {"shell": "true"}), ("d", {**JOB, "queue": "private"}))]}))
    w.apply("v1")
    expect(c, "a token reports a label that it may not write", w.deploy("v2/s.yaml", "a", "--prune", token=token), 0,
           "0 to delete", "c: was not marked", "--allow shell")
    c.equal("and marks the others in its scope", [n for n, s in w.stored().items() if LABEL in s.spec.labels], ["b"])
    w.write("git/b.yaml", w.cli("schedule", "export", "b"))
    w.apply("git/b.yaml", "--take-over")
    c.check("adopting an export removes the label", LABEL not in w.stored()["b"].spec.labels)


def test_simultaneous(c, w):
    """Each pair starts from a third state, and has creations, changes, pauses and deletions."""
    files = {"one": "abcdefghijklmnop", "two": "ijklmnopqrstuvwx"}
    for name, names in files.items():
        w.write(f"{name}/s.yaml", document(names, "shop", description=name, paused=name == "one"))
    for n in range(5):
        w.deploy("-", "aeimquyz", "--prune", "--all", "--take-over", source="shop")
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            results = list(pool.map(lambda name: w.apply(name, "--prune"), files))
        state = {name: (s.spec.description, s.paused) for name, s in w.stored().items()}
        is_whole = any(state == dict.fromkeys(names, (name, name == "one")) for name, names in files.items())
        gave_up = [code == 1 and "repeat this command" in text for code, text in results]
        c.check(f"pair {n} leaves the result of one command, or both ask for a repetition",
                all(gave_up) or (is_whole and all(g or r[0] == 0 for g, r in zip(gave_up, results))), (results, state))


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_moves, test_existing_files, test_fail_if_left_behind, test_similar_paths,
                            test_unrelated_files, test_directories, test_schedules_of_older_releases,
                            test_replaced_directories, test_omitted_files, test_adding_the_key, test_names, test_label,
                            test_simultaneous))
