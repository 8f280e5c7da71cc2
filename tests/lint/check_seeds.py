#!/usr/bin/env python3
"""The packed seeds of the fuzz targets are what tools/seeds.py makes of them.

Goal: no seed lies where nothing replays it, and the same seeds are the same archive wherever they are packed. Method:
compare targets with archives and the members of each with what the script writes; pack, add and read some of our own."""
import contextlib
import io
import os
import sys
import tarfile
import tempfile

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
FUZZ = os.path.join(ROOT, "tests/fuzz")
sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(ROOT, "tools"))
import seeds  # noqa: E402

problems = []


def expect(good, what):
    if not good:
        problems.append(what)


def check_tree():
    targets = {name[5:-2] for name in os.listdir(FUZZ) if name.startswith("fuzz_") and name.endswith(".c")}
    packed = set(os.listdir(os.path.join(FUZZ, "seeds")))
    for name in sorted(packed - {t + ".tar.xz" for t in targets}):
        problems.append("tests/fuzz/seeds/%s is no archive of a target: tools/seeds.py adds a seed" % name)
    for target in sorted(t for t in targets if t + ".tar.xz" not in packed):
        problems.append("the target %s has no seeds" % target)
    for name in sorted(packed & {t + ".tar.xz" for t in targets}):
        with tarfile.open(os.path.join(FUZZ, "seeds", name)) as tar:
            members = tar.getmembers()
        names = [m.name for m in members]
        expect(names and names == sorted(set(names)), name + ": sorted names, each once")
        expect(all(m.isfile() and (m.mtime, m.uid, m.gid, m.mode) == (0, 0, 0, 0o644) for m in members),
               name + ": files without times and owners")
    return len(packed)


def check_script():
    with tempfile.TemporaryDirectory() as folder:
        seeds.SEEDS = os.path.join(folder, "seeds")
        os.mkdir(seeds.SEEDS)
        with open(os.path.join(folder, "fuzz_x.c"), "w", encoding="utf-8"):
            pass
        finding = os.path.join(folder, "finding")
        with open(finding, "wb") as f:
            f.write(b"\0\xff")
        for name in ("b", "a"):
            seeds.main(["add", "x", name, finding])
        first = seeds.content(seeds.archive("x"))
        expect(seeds.read(seeds.archive("x")) == {"a": b"\0\xff", "b": b"\0\xff"}, "what was added is there")
        seeds.write(seeds.archive("x"), {"a": b"\0\xff", "b": b"\0\xff"})
        expect(seeds.content(seeds.archive("x")) == first, "the same seeds are the same archive")
        for wrong in (["add", "x", "a", finding], ["add", "y", "a", finding], ["add", "x", "../a", finding], ["add"]):
            try:
                seeds.main(wrong)
                problems.append("not refused: " + " ".join(wrong))
            except SystemExit as refusal:
                expect(refusal.code, "a refusal says why")
        expect(seeds.content(seeds.archive("x")) == first, "what is refused changes nothing")


count = check_tree()
with contextlib.redirect_stdout(io.StringIO()):
    check_script()
for problem in problems:
    print(problem)
print("%d archives of seeds, %d problems" % (count, len(problems)))
sys.exit(1 if problems else 0)
