"""Runs a released Python test unchanged, and reports its progress in its output. Usage: observe.py SCRIPT ARGUMENT...

The released checks.py does not print which parts it will run, where a check's name ends, or whether a failure ended its
part. This program wraps its functions to add those facts, as lines that compare.py reads. It alters no result, but
reports the parts that differences.toml omits as skipped, and leaves out those that a newer test repeats.
It runs in the released tree, so it must not import today's tests.
"""
import functools
import importlib
import json
import os
import pathlib
import runpy
import sys
import traceback
from collections.abc import Callable
from types import ModuleType
from typing import Any

MARK = "#released "
OMITTED = "RELEASED_OMITTED"  # This variable maps the parts that must not run to their reasons, as JSON.
REPEATED = "RELEASED_REPEATED"  # This variable lists the parts that a newer test repeats, separated by spaces.


def report(event: str, value: object) -> None:
    sys.stdout.flush()
    os.write(1, f"{MARK}{json.dumps([event, value])}\n".encode())


def observe(checks: ModuleType, script: pathlib.Path) -> None:
    real_check, real_run, real_restart = checks.Checks.check, checks.run, checks.restart_in_namespaces
    raised: list[str] = []

    def check(self: Any, name: str, condition: object, detail: object = "") -> bool:
        passed: bool = real_check(self, name, condition, detail)
        if not passed:
            # run() counts an exception as a check that is named after the part. Its line and type are more exact.
            report("failed", raised.pop() if raised else str(name))
        return passed

    def observed(part: Callable[[Any], None]) -> Callable[[Any], None]:
        @functools.wraps(part)
        def run_part(c: Any) -> None:
            raised.clear()
            report("part", part.__name__)
            try:
                if reason := json.loads(os.environ.get(OMITTED, "{}")).get(part.__name__):
                    raise checks.Skip(reason)
                part(c)
            except checks.Skip:
                report("skipped", None)
                raise
            except Exception as error:
                frames = traceback.extract_tb(error.__traceback__)
                place = next((frame for frame in frames if frame.name == part.__name__), frames[-1])
                name = f"{type(error).__name__} at {os.path.basename(place.filename)}:{place.lineno}"
                if not isinstance(error, checks.Abort):
                    raised.append(name)
                elif frames[-1].name != "require":  # After an earlier failure, run() would not count this one.
                    real_check(c, name, False, error)
                    report("failed", name)
                report("aborted" if not raised else "raised", None)
                raise
        return run_part

    def run(*parts: Callable[[Any], None], **options: Any) -> None:
        repeated = os.environ.get(REPEATED, "").split()
        # A script can select its own parts, and must run at least one.
        kept = [part for part in parts if part.__name__ not in repeated] or parts[:1]
        report("repeated", [part.__name__ for part in parts if part not in kept])
        report("parts", [part.__name__ for part in kept])
        real_run(*map(observed, kept), **options)

    def restart_in_namespaces(*kinds: str) -> None:
        sys.argv[:1] = [__file__, str(script)]
        real_restart(*kinds)

    checks.Checks.check = check
    vars(checks).update(run=run, restart_in_namespaces=restart_in_namespaces)


def main() -> None:
    del sys.argv[0]
    script = pathlib.Path(sys.argv[0])
    sys.path[0] = str(script.parent)
    library = script.parents[1] / "lib"
    if (library / "__init__.py").exists():
        observe(importlib.import_module("tests.system.lib.checks"), script)
    else:  # The scripts of 0.4.0 add the library to their path.
        sys.path.insert(0, str(library))
        observe(importlib.import_module("checks"), script)
    runpy.run_path(str(script), run_name="__main__")


if __name__ == "__main__":
    main()
