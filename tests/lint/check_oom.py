#!/usr/bin/env python3
"""Whatever can fail must have failed in a test: every public function of the pure folders that is
declared _must_check_ is called by a test that fails the nth allocation, for every n.

Such a test is a file of tests/unit that wraps malloc, together with the fixtures that it includes.
Headers that are not private to the state machine are public. Functions that allocate nothing today must be
called there as well, so that they stay covered if they start to allocate."""
import glob
import os
import re
import sys

HEADERS = [f"src/{folder}/**/*.h" for folder in
           ("core/raft", "core/storage", "core/fsm", "core/scheduler", "lib/cron")] + [
    f"src/**/{name}.h"
    for name in ("convert", "job_filter", "message_check", "page_token", "schedule_page", "submit_encode",
                 "validate_job", "validate_schedule", "wire", "wire_field", "job_id", "require", "delay")
]
COMMENT = re.compile(r"/\*.*?\*/", re.S)
# A declaration at the beginning of a line, up to its attribute.
DECLARATION = re.compile(r"^(?!static|typedef|#)[a-zA-Z_][\w \t*]*?\b(\w+)\(([^;{}]*?)\)\s*_must_check_", re.M)


def read(path):
    with open(path, encoding="utf-8") as f:
        return COMMENT.sub("", f.read())


def public_functions():
    found = {}
    for pattern in HEADERS:
        for path in sorted(glob.glob(pattern, recursive=True)):
            if path.endswith(("_internal.h", "_shared.h", "fsm/store.h", "fsm_state.h")) or path.startswith(("src/cli", "src/crontab", "src/worker")):
                continue
            for match in DECLARATION.finditer(read(path)):
                found[match.group(1)] = path
    return found


def with_fixtures(path):
    """Returns the text of a test and of the fixtures that it includes, directly or indirectly."""
    texts, todo = {}, [path]
    while todo:
        path = todo.pop()
        if path not in texts and os.path.exists(path):
            texts[path] = read(path)
            for stem in re.findall(r'#include "(unit/[\w/]+)\.h"', texts[path]):
                todo += [f"tests/{stem}.h", f"tests/{stem}.c"]
    return "".join(texts.values())


def test_texts():
    texts = map(with_fixtures, sorted(glob.glob("tests/unit/**/test_*.c", recursive=True)))
    return [text for text in texts if "__wrap_malloc" in text]


def main():
    functions = public_functions()
    tests = "\n".join(test_texts())
    called = set(re.findall(r"\b(\w+)\(", tests))
    missing = {f: h for f, h in functions.items() if f not in called}
    for name, header in sorted(missing.items(), key=lambda x: (x[1], x[0])):
        print(f"{header}: {name} fails in no test of failing allocations")
    print(f"{len(functions)} functions that can fail, {len(missing)} of them never without memory")
    # A parser that finds nothing would hold everything for covered.
    return 1 if missing or len(functions) < 80 else 0


if __name__ == "__main__":
    sys.exit(main())
