#!/usr/bin/python3
"""The generated files that `make docs` writes match the schemas and the built program.

Usage: check_reference.py [BUILD_DIR]
"""
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tools/generate"))

from reference import pages  # noqa: E402


def main() -> int:
    expected = pages(ROOT / (sys.argv[1] if len(sys.argv) > 1 else "build/release"))
    stale = [path for path, text in expected.items() if not path.exists() or path.read_text(encoding="utf-8") != text]
    for path in stale:
        print(f"{path.relative_to(ROOT)} is out of date; run `make docs` and commit the result")
    print(f"{len(expected)} generated files: {len(stale)} problems")
    return int(bool(stale))


if __name__ == "__main__":
    sys.exit(main())
