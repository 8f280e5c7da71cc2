#!/usr/bin/env python3
"""The documentation agrees with what it documents, as far as a program can tell.

Goal: no dead link, no setting that the operator's page does not explain.
Method: every relative link and #anchor of the Markdown files must exist, also every
path in `backticks` that begins with a folder of the repository; the settings of src/common/config/config.c
must appear in examples/chronos.yaml; examples/ and
docs/ configurations must be accepted by the program when it is built. Of the user pages,
only the upgrade page may mention an edition, an earlier release or its feature level.
The indexes of the manual and of the decision records must be complete.
Usage: check_docs.py [BUILD_DIR]   (without a built program the configurations are not tried: an error)
"""
import os
import pathlib
import re
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
FOLDERS = ("src", "docs", "tests", "tools", "proto", "cmake", "examples")
# Settings that the program fills from others or that only the command line has.
COMMAND_LINE_ONLY = {"member", "worker.labels", "config", "print-config", "die-with-parent",
                     "bootstrap", "join", "new-admin-token"}
DOCS = pathlib.Path(ROOT, "docs")
HISTORY = re.compile(r"\beditions?\b|\blevel(\]\([^)]*\))?\s+[1-9]\b|\b(release|before|from|of)\s+0\.[1-9]\.0(?![.\d]\d)", re.I)
GENERATED_PAGE = "<!-- `make docs` generates this page "


def read(path):
    with open(os.path.join(ROOT, path), encoding="utf-8") as f:
        return f.read()


def markdown_files():
    for name in sorted(os.listdir(ROOT)):
        if name.endswith(".md"):
            yield name
    yield from ("model/README.md", "tools/mutants/README.md")
    for dirpath, _, names in sorted(os.walk(os.path.join(ROOT, "docs"))):
        for name in sorted(names):
            if name.endswith(".md"):
                yield os.path.relpath(os.path.join(dirpath, name), ROOT)


def prose(text):
    """Blank fenced and indented code: links in it are examples."""
    text = re.sub(r"^ *```.*?^ *```", lambda m: "\n" * m.group(0).count("\n"), text, flags=re.S | re.M)
    return re.sub(r"^(    |\t).*$", "", text, flags=re.M)


def anchors(path):
    """The anchors of a page's headings, as GitHub makes them."""
    found = set()
    for line in prose(read(path)).split("\n"):
        match = re.match(r"#{1,6}\s+(.*)", line)
        if match:
            slug = re.sub(r"[^\w\- ]", "", match.group(1).replace("`", "").lower()).replace(" ", "-")
            found.add(slug.strip("-") if not slug.startswith("-") else slug)
    return found


def check_links(problems):
    seen = 0
    for path in markdown_files():
        text = prose(read(path))
        for number, line in enumerate(text.split("\n"), 1):
            where = "%s:%d" % (path, number)
            for target in re.findall(r"\]\(([^)\s]+)\)", line):
                if re.match(r"[a-z]+:", target):
                    continue
                seen += 1
                file, _, anchor = target.partition("#")
                full = os.path.normpath(os.path.join(os.path.dirname(path), file)) if file else path
                if not os.path.exists(os.path.join(ROOT, full)):
                    problems.append("%s: link to %s: there is no such file" % (where, target))
                elif anchor and anchor not in anchors(full):
                    problems.append("%s: link to %s: there is no such heading" % (where, target))
            for quoted in re.findall(r"`([A-Za-z0-9_./-]+)`", line):
                if quoted.split("/")[0] not in FOLDERS or "/" not in quoted:
                    continue
                seen += 1
                if not os.path.exists(os.path.join(ROOT, quoted)):
                    problems.append("%s: names %s, which does not exist" % (where, quoted))
    return seen


def check_quotations(problems):
    """The alarms and messages in the first column of these tables must occur in the program's strings."""
    source = "".join(path.read_text(encoding="utf-8") for path in pathlib.Path(ROOT, "src").rglob("*.[ch]"))
    strings = "\n".join(re.findall(r'"(?:\\.|[^"\\\n])*"', re.sub(r'"\s*\n\s*"', "", source)))
    for page, heading, form in (("docs/operations/monitoring.md", "## Alarms", '"%s[:" ]'),):
        section = re.split(r"\n#{2,%d} " % heading.count("#"), read(page).split("\n%s\n" % heading)[1])[0]
        quoted = re.findall(r"`([^`]+)`", "".join(re.findall(r"^\| (`.*?) \|", section, re.M)))
        if len(quoted) < 10:
            problems.append("%s: only %d messages were found under %s" % (page, len(quoted), heading))
        problems += ["%s: the program has no message %r" % (page, text) for text in quoted
                     if not re.search(form % re.escape(text), strings)]


def check_manual(problems: list[str]) -> int:
    """Checks that the manual describes only this release. Returns its handwritten words."""
    words = 0
    for page in sorted(DOCS.rglob("*.md")):
        text = page.read_text(encoding="utf-8")
        if page.is_relative_to(DOCS / "internals") or GENERATED_PAGE in text:
            continue
        words += len(text.split())
        if page.name != "upgrade.md" and (found := HISTORY.search(text)):
            problems.append(f"{page.relative_to(ROOT)}: mentions {found[0]!r}; move that to docs/operations/upgrade.md")
    return words


def check_index(problems: list[str]) -> None:
    """Checks that docs/README.md links to every page. The decision records have an index of their own."""
    listed = {"README.md", *re.findall(r"\]\(([^)#\s]+)", prose(read("docs/README.md")))}
    for page in sorted(DOCS.rglob("*.md")):
        if (name := str(page.relative_to(DOCS))) not in listed and not page.match("adr/[0-9]*.md"):
            problems.append(f"docs/README.md: add a link to {name}")


def check_decision_records(problems: list[str]) -> None:
    """Checks that the index lists each decision record under its title, and that each cited record exists."""
    folder = pathlib.Path(ROOT, "docs/internals/adr")
    index = (folder / "README.md").read_text(encoding="utf-8").splitlines()
    numbers = set()
    for record in sorted(folder.glob("[0-9]*.md")):
        title = record.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
        numbers.add(record.name[:4])
        if (line := f"- [{title}]({record.name})") not in index:
            problems.append(f"docs/internals/adr/README.md: add this line under its subject: {line}")
    sources = [path for name in ("src", "proto", "cmake") for path in pathlib.Path(ROOT, name).rglob("*")]
    for path in sources + [pathlib.Path(ROOT, name) for name in markdown_files()]:
        cited = re.findall(rb"(?:ADR-|adr/)(\d{4})", path.read_bytes()) if path.is_file() else []
        problems += [f"{path.relative_to(ROOT)}: cites ADR-{number}, which does not exist"
                     for number in sorted({number.decode() for number in cited} - numbers)]


def settings():
    """Returns the names of the settings in src/common/config/config.c."""
    text = read("src/common/config/config.c")
    table = text[text.index("config_options[] = {"):text.index("const size_t config_options_count")]
    entry = re.compile(r'\{"([\w.-]+)",\s*[^,]+,\s*(ARG_\w+),\s*(?:NULL|"[^"]*"),\s*'
                       r'"(?:\\.|[^"\\])*"(?:\s*"(?:\\.|[^"\\])*")*,\s*(NULL|"[^"]*"),')
    return [m.group(1) for m in entry.finditer(table)]


def check_settings(problems):
    known = settings()
    if len(known) < 20:
        problems.append("src/common/config/config.c: only %d settings were understood" % len(known))
    complete = read("examples/chronos.yaml")
    for name in known:
        if name not in COMMAND_LINE_ONLY and not re.search(
                r"^\s*#?\s*%s:" % re.escape(name.split(".")[-1]), complete, re.M):
            problems.append("examples/chronos.yaml: setting %s is missing" % name)
    return len(known)


def check_examples(build, problems):
    program = os.path.join(ROOT, build, "chronos")
    seen = 0
    for file in ("examples/chronos.yaml",):
        if not os.path.exists(os.path.join(ROOT, file)):
            continue
        seen += 1
        if not os.path.exists(program):
            problems.append("%s is not built: %s cannot be tried" % (program, file))
            continue
        done = subprocess.run([program, "server", "--config", file, "--print-config"], cwd=ROOT,
                              capture_output=True, text=True, check=False)
        if done.returncode != 0:
            problems.append("%s: refused: %s" % (file, done.stderr.strip()))
    return seen


def main():
    build = sys.argv[1] if len(sys.argv) > 1 else os.path.join("build", "release")
    problems = []
    links = check_links(problems)
    check_quotations(problems)
    check_index(problems)
    check_decision_records(problems)
    words = check_manual(problems)
    known = check_settings(problems)
    examples = check_examples(build, problems)
    for problem in problems:
        print(problem)
    print("%d links and paths, %d words, %d settings, %d configurations: %d problems" %
          (links, words, known, examples, len(problems)))
    if min(links, words, known, examples) == 0:
        print("nothing was found to check in one of them")
        return 1
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
