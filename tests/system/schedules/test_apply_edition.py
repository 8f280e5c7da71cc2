#!/usr/bin/env tools/python
"""The key `edition` of schedule files.

Goal: "Sources" in docs/reference/schedule-file.md and "Schedule files" in docs/reference/editions.md hold in the cases
that test_deploy_generated.py does not draw, such as overridden options, JSON, tokens and a switch of the edition.
Method: the CLI against one node with authentication. Each case starts without schedules.
"""
import fcntl
import json
import os

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN
from tests.system.schedules.test_prune import JOB, LABEL, World, document, expect

SHOP = {"source": "shop", "edition": 2}
PAUSED, WHOLE = "--prune-paused", "--prune-whole-source"


def report(w: World, path: str, *options: str) -> tuple[int, bool, list[tuple[str, str, bool]], list[str]]:
    """Returns the exit code, and the rejection, risks and left-behind schedules in the JSON."""
    code, out, err = w.cluster.cli("schedule", "apply", path, "-o", "json", *options, cwd=w.tree,
                                   env={"CHRONOS_TOKEN": w.cluster.token})
    if not out:
        raise checks.Abort(f"exit code {code}: {err}")
    plan = json.loads(out)
    return (code, plan["rejected"], [(r["name"], r["option"], r["permitted"]) for r in plan["risks"]],
            [s["name"] for s in plan["left_behind"]])


def test_key(c: checks.Checks, w: World) -> None:
    w.clear()
    for value, part in (("3", "upgrade Chronos"), ("2.0", "from 1 to 2"), ("", "such as 2"), ("''", "such as 2"),
                        ("~", "such as 2"), ("[2]", "such as 2"), ("2\nedition: 2", "duplicate key")):
        expect(c, f"edition: {value!r} is rejected",
               w.apply("-f", "-", stdin=f"source: shop\nedition: {value}\nschedules: []"), 2, "standard input:",
               "edition", part)
    c.equal("a missing edition causes no warning", w.deploy("s.yaml", "", "--prune", source="shop"),
            (0, "0 to create, 0 to change, 0 to delete, 0 unchanged\n"))
    for path in ("s.yaml", "-"):
        expect(c, f"{path} needs a source", w.deploy(path, "a", edition=2), 2, "source: is required")
    expect(c, "--source can supply it", w.deploy("-", "a", "--source", "shop", edition="2"), 0, "1 to create")
    expect(c, "--all is rejected", w.deploy("s.yaml", "a", "--prune", "--all", **SHOP), 2, "--all", "schedule delete")
    expect(c, "the permissions need a prune", w.deploy("s.yaml", "a", PAUSED, **SHOP), 2, "requires --prune")


def test_mixed_files(c: checks.Checks, w: World) -> None:
    w.clear()
    w.write("d/a.yaml", document("a", **SHOP))
    for edition in (None, 1):
        w.write("d/b.yaml", document("b", "shop", edition))
        for paths in (["d"], ["d/b.yaml", "d/a.yaml"]):
            expect(c, f"{paths} cannot mix editions 2 and {edition}", w.apply(*paths), 2, "d/a.yaml has edition 2",
                   "d/b.yaml has edition 1")
    w.write("d/b.yaml", document("bc", "blog", 2))
    expect(c, "a directory has one source", w.apply("d"), 2, "d/a.yaml", "d/b.yaml")
    expect(c, "separate arguments can have several", w.apply("d/a.yaml", "d/b.yaml", "--prune"), 0, "3 to create")
    w.write("d/b.yaml", document("x", "blog", 2))
    c.equal("and each source is guarded separately", report(w, "d/a.yaml", "d/b.yaml", "--prune"),
            (2, True, [("b", WHOLE, False), ("c", WHOLE, False)], []))
    w.write("d/a.yaml", document("a", "shop"))
    w.write("d/b.yaml", document("bc", "blog", 1))
    expect(c, "edition 1 equals no edition", w.apply("d/a.yaml", "d/b.yaml", "--check"), 0)


def test_options(c: checks.Checks, w: World) -> None:
    """Each option overrides both editions."""
    for option, names, deleted in ((PAUSED, "ac", "b"), (WHOLE, "c", "ab")):
        for edition, words, is_permitted in ((2, (), False), (2, (option,), True), (None, (), True),
                                             (None, (f"{option}=false",), False)):
            w.clear()
            w.deploy("s.yaml", "ab", source="shop", edition=edition)
            if option == PAUSED:
                w.cli("schedule", "pause", "b", "--reason", "pays twice")
            before, case = w.stored(), f"{option} in edition {edition} with {words}"
            w.write("s.yaml", document(names, "shop", edition))
            risks = [(name, option, is_permitted) for name in deleted]
            for mode, code in ((("--prune", "--dry-run"), 0), (("--check",), 1)):
                c.equal(f"{case}: {mode}", report(w, "s.yaml", *mode, *words),
                        (code if is_permitted else 2, not is_permitted, risks, []))
            expect(c, f"{case}: the prune", w.apply("s.yaml", "--prune", *words), 0 if is_permitted else 2,
                   "warning: " if is_permitted else "nothing was changed", option,
                   "b (shop:s.yaml, paused: pays twice)" if option == PAUSED else "a (shop:s.yaml)")
            c.check(f"{case}: the result", w.names() == names if is_permitted else w.stored() == before, w.names())
    w.clear()
    expect(c, "--source-only applies to edition 1", w.deploy("s.yaml", "ab", "--source-only"), 2, "is required")
    for names, summary in (("ab", "2 to create"), ("a", "1 to delete")):
        expect(c, f"and can be turned off in edition 2: {summary}",
               w.deploy("s.yaml", names, "--prune", "--source-only=false", edition=2), 0, summary)


def test_cluster_pause(c: checks.Checks, w: World) -> None:
    w.clear()
    w.deploy("s.yaml", "ab", **SHOP)
    w.cli("cluster", "pause")
    expect(c, "a pause of the cluster may hide that of a schedule", w.deploy("s.yaml", "a", "--prune", **SHOP), 2,
           "may hide", PAUSED)
    w.cli("cluster", "resume")
    expect(c, "the prune succeeds after it", w.deploy("s.yaml", "a", "--prune", **SHOP), 0, "- b")


def test_pause_after_the_plan(c: checks.Checks, w: World) -> None:
    """The plan exceeds the capacity of the pipe, so the command waits between its plan and its changes."""
    w.clear()
    w.deploy("s.yaml", "ab", **SHOP)
    w.write("s.yaml", document(["a", *(f"{'n' * 60}{i}" for i in range(90))], **SHOP))
    reader, writer = os.pipe()
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
    command = processes.start([BIN, "schedule", "apply", "s.yaml", "--prune", "-a", w.cluster.addresses], cwd=w.tree,
                              env={"CHRONOS_TOKEN": w.cluster.token}, stdout=writer, stderr=writer)
    os.close(writer)
    with open(reader, "rb", buffering=0) as output:
        output.read(1)
        w.cluster.must("schedule", "pause", "b")
        text = output.readall().decode()
    expect(c, "the prune reports the pause", (command.wait(30), text[-500:]), 1, "paused after the plan", PAUSED)
    c.check("and keeps the schedule", "b" in w.stored())


def test_copy_without_prune(c: checks.Checks, w: World) -> None:
    w.clear()
    w.deploy("red/s.yaml", "ab", **SHOP)
    expect(c, "a copy that joins a source gets a warning", w.deploy("blue/s.yaml", "x", **SHOP), 0,
           "already has schedules", "  a (shop:s.yaml)", "  b (")
    c.check("but only once", "warning" not in w.deploy("blue/s.yaml", "xy", **SHOP)[1])


def test_omitted_file(c: checks.Checks, w: World) -> None:
    w.clear()
    w.write("d/a.yaml", document("ax", **SHOP))
    w.write("d/sub/b.yaml", document("by", **SHOP))
    w.apply("d")
    expect(c, "a prune with one file names the schedules of the other", w.apply("d/a.yaml", "--prune", "--dry-run"), 0,
           "has not read", "  b (shop:sub/b.yaml)", "  y (")
    w.write("d/sub/b.yaml", document("b", **SHOP))
    w.write("e/a.yaml", document("a", **SHOP))
    for paths in (["d/a.yaml", "d/sub/b.yaml"], ["d"], ["e"]):
        code, text = w.apply(*paths, "--prune", "--dry-run")
        c.check(f"{paths} deletes without a warning", code == 0 and "- y" in text and "warning" not in text, text)


def test_label(c: checks.Checks, w: World) -> None:
    w.clear()
    w.deploy("s.yaml", "ab", labels={"env": "prod"}, **SHOP)
    w.deploy("t.yaml", "t", labels={"env": "prod"}, source="blog", edition=2)
    w.deploy("s.yaml", "ac", **SHOP)
    w.cli("schedule", "create", "m", "--cron", "@manual", "--task", "work", "-l", "env=prod")
    w.write("s.yaml", document("a", **SHOP))
    c.equal("--label names the schedule that edition 1 would delete",
            report(w, "s.yaml", "--prune", "--take-over", "-l", "env=prod"), (0, False, [], ["m"]))
    c.equal("and deletes only from its own source", w.names(), "acmt")


def test_switch(c: checks.Checks, w: World) -> None:
    """A deployment of edition 1 removes the schedule c, and switches in the same commit."""
    for path, source in (("s.yaml", "shop"), ("-", "shop"), ("s.yaml", None), ("git/s.yaml", None), ("-", None)):
        w.clear()
        w.deploy(path, "abc", source=source)
        w.cli("schedule", "trigger", "a")
        w.cli("schedule", "pause", "a")
        before, result = w.stored()["a"], w.deploy(path, "ab", "--prune", **SHOP)
        if source:
            expect(c, f"{path} with a source needs nothing", result, 0, "- c", "0 to change")
        else:
            expect(c, f"{path} without a source is rejected", result, 2, "--take-over", "nothing was changed")
            expect(c, "--fail-if-left-behind rejects the take-over",
                   w.deploy(path, "ab", "--prune", "--take-over", "--fail-if-left-behind", **SHOP), 2, "  c (")
            expect(c, "otherwise it names the rest", w.deploy(path, "ab", "--prune", "--take-over", **SHOP), 0,
                   "0 to delete", "keep running", "  c (")
        after = w.stored()["a"]
        c.equal("the schedules keep their state",
                (after.spec.source.split(":")[0], after.paused, after.revision, after.last_tick, after.open_job_ids),
                ("shop", True, 1, before.last_tick, before.open_job_ids))
        expect(c, "and edition 1 can apply them again", w.deploy(path, "ab", source="shop"), 0, "2 unchanged")


def test_switch_leaves_nothing_unnamed(c: checks.Checks, w: World) -> None:
    w.clear()
    w.write("d/a.yaml", document("a"))
    w.write("d/b.yaml", document("b"))
    w.apply("d")
    w.write("new.yaml", document("x", **SHOP))
    c.equal("a new source names the schedules that have none", report(w, "new.yaml"), (0, False, [], ["a", "b"]))
    c.equal("but only once", report(w, "new.yaml", "--prune"), (0, False, [], []))
    w.write("new.yaml", document("ax", **SHOP))
    c.equal("a take-over names those of other files", report(w, "new.yaml", "--take-over"), (0, False, [], ["b"]))
    w.clear()
    w.deploy("s.yaml", "abc")
    w.deploy("s.yaml", "ab", "--prune", source="shop")
    expect(c, "a reminder of edition 1 continues", w.deploy("s.yaml", "ab", "--prune", **SHOP), 0, "  c (")
    w.clear()
    w.deploy("s.yaml", "ab", **SHOP)
    w.deploy("t.yaml", "a", "--take-over", source="blog")
    c.check("edition 1 labels the rest of a source", LABEL in w.stored()["b"].spec.labels)
    expect(c, "which is no drift for its owner", w.deploy("s.yaml", "b", "--check", **SHOP), 0)
    w.apply("-f", "-", stdin=w.cli("schedule", "export", "b", "--source", "shop", "--edition", "2"))
    c.check("and which its apply removes", LABEL not in w.stored()["b"].spec.labels)


def test_workflows_and_calendars(c: checks.Checks, w: World) -> None:
    w.clear()
    keys = {"steps": [{"name": "first", "job": JOB}], "cron": "0 3 29 2 *", "skip_days": ["holidays"], **SHOP}
    expect(c, "a missing calendar stops the apply", w.deploy("s.yaml", "ab", "--prune", **keys), 1, "holidays")
    w.write("days.txt", "2099-12-25\n")
    w.cli("calendar", "set", "holidays", str(w.tree / "days.txt"))
    w.deploy("s.yaml", "ab", "--prune", **keys)
    w.cli("schedule", "pause", "b")
    expect(c, "a workflow is guarded like any schedule", w.deploy("s.yaml", "", "--prune", **keys), 2, PAUSED, WHOLE)
    expect(c, "one permission is not enough", w.deploy("s.yaml", "", "--prune", WHOLE, **keys), 2, PAUSED)
    expect(c, "both delete the whole source", w.deploy("s.yaml", "", "--prune", WHOLE, PAUSED, **keys), 0, "2 to del")
    c.check("a prune deletes no calendar", "holidays" in w.cli("calendar", "list"))


def test_scoped_tokens(c: checks.Checks, w: World) -> None:
    w.clear()
    deploy, review = (w.cli("token", "create", role, "--role", role, "--queue", "default").strip()
                      for role in ("submitter", "viewer"))
    w.deploy("s.yaml", "ab", **SHOP)
    w.deploy("s.yaml", "p", job={**JOB, "queue": "private"}, **SHOP)
    for token, options in ((review, ("--dry-run",)), (deploy, ())):
        code, text = w.deploy("s.yaml", "x", "--prune", *options, token=token, **SHOP)
        c.check(f"the guard {options} names only schedules in the scope",
                code == 2 and WHOLE in text and "  a (" in text and "  p (" not in text, text)
    w.deploy("s.yaml", "x", "--prune", WHOLE, token=deploy, **SHOP)
    c.equal("and the prune deletes only those", w.names(), "px")


def test_export(c: checks.Checks, w: World) -> None:
    w.clear()
    w.deploy("s.yaml", "ab", **SHOP)
    c.check("an export has no edition by default", "edition" not in w.cli("schedule", "export", "--source", "shop"))
    for options in ((), ("-o", "json")):
        text = w.cli("schedule", "export", "--edition", "2", "--source", "shop", *options)
        expect(c, f"export {options} can be applied", w.apply("-f", "-", "--check", stdin=text), 0, "2 unchanged")
        expect(c, "and has edition 2", w.apply("-f", "-", "--prune", "--all", stdin=text), 2, "edition 2")
    for options, part in ((("2",), "requires --source"), (("3",), "upgrade Chronos"), (("1", "--crontab"), "combined")):
        code, _, err = w.cluster.cli("schedule", "export", "--edition", *options)
        expect(c, f"export --edition {options} is rejected", (code, err), 2, part)


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_key, test_mixed_files, test_options, test_cluster_pause,
                            test_pause_after_the_plan, test_copy_without_prune, test_omitted_file, test_label,
                            test_switch, test_switch_leaves_nothing_unnamed, test_workflows_and_calendars,
                            test_scoped_tokens, test_export))
