#!/usr/bin/env python3
"""Comments stand alone: what they refer to is in the repository.

Refused in comments of C and of schemas: ids of rules that docs/internals/invariants.md does not define, and names of
texts (*.md) that are not there. Method: the ids of that page's tables are read; every comment is
searched for words that look like an id.
"""
import os
import re
import sys

from check_layers import ROOT

TOPS = ("src", "proto", "tests/unit", "tests/sim", "tests/fuzz")
# C0 and C1 are also sets of control characters.
ID = re.compile(r"\b(?!C[01] (?:control|CSI|except))([CDJMRSW]\d{1,2})\b(?!\.\d)")
TEXT = re.compile(r"(?<![\w./-])([\w./-]+\.md)\b")
COMMENT = {"c": re.compile(r"/\*.*?\*/", re.S), "proto": re.compile(r"//[^\n]*")}


def defined():
    """R7 or J1 of the first column; "R13, R15" are two."""
    found = set()
    with open(os.path.join(ROOT, "docs/internals/invariants.md"), encoding="utf-8") as f:
        for line in f:
            cell = line.split("|")[1] if line.startswith("|") and line.count("|") > 2 else ""
            found |= set(re.findall(r"\b[A-Z]\d{1,2}\b", cell))
    return found


def files():
    for top in TOPS:
        for directory, _, names in sorted(os.walk(os.path.join(ROOT, top))):
            for name in sorted(names):
                if name.endswith((".c", ".h", ".proto")):
                    yield os.path.join(directory, name)


def main():
    known, problems, comments = defined(), [], 0
    for path in files():
        with open(path, encoding="utf-8") as f:
            text = f.read()
        # What stands in a string is data.
        text = re.sub(r'"(?:\\.|[^"\\\n])*"', lambda m: " " * len(m.group(0)), text)
        for comment in COMMENT["proto" if path.endswith(".proto") else "c"].finditer(text):
            comments += 1
            where = "%s:%d" % (os.path.relpath(path, ROOT), text.count("\n", 0, comment.start()) + 1)
            for word in ID.findall(comment.group(0)):
                if word not in known:
                    problems.append("%s: %s is defined nowhere; say the rule itself" % (where, word))
            for name in TEXT.findall(comment.group(0)):
                # gRPC's own texts are in its doc/.
                if not name.startswith("doc/") and not os.path.exists(os.path.join(ROOT, name)):
                    problems.append("%s: %s is not in the repository" % (where, name))
    for problem in problems:
        print(problem)
    if len(known) < 30 or comments < 1000:
        problems.append("the search is broken: %d ids, %d comments" % (len(known), comments))
        print(problems[-1])
    print("%d comments, %d ids: %d problems" % (comments, len(known), len(problems)))
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
