"""Counts checks and ends a test script with "N passed, N failed".

A check that fails does not stop the script; require() does, for what the rest depends on.
A part that this machine cannot run raises Skip. The test runner counts it as skipped.
"""
import functools
import os
import subprocess
import sys
import time
import traceback

PATIENCE_MAX = 10
EXIT_SKIPPED = 77
SEED = int(os.environ.get("CHRONOS_SEED", "1"))  # The default is a constant, so that runs are repeatable.
# The user who started the test. In a user namespace, os.geteuid() returns 0 for any user.
HOST_UID = int(os.environ.setdefault("CHRONOS_TEST_UID", str(os.geteuid())))


class Abort(Exception):
    """The rest of this test makes no sense."""


class Timeout(Exception):
    """A condition did not become true in time. It is not an Abort, so that run() prints where the test waited."""


class Skip(Exception):
    """This machine cannot run this part of the test. The argument is the reason."""


def skip_script(reason):
    """Ends the script and reports it as skipped."""
    print(f"SKIPPED {reason}", flush=True)
    sys.exit(EXIT_SKIPPED)


def need_root(purpose):
    """Skips the current part unless the test runs as root."""
    if HOST_UID != 0:
        raise Skip(f"only root can {purpose}")


def restart_in_namespaces(*kinds):
    """Restarts the script under unshare(1) with these options, or skips it if that is denied."""
    unshare = ["unshare", *kinds, *([] if os.geteuid() == 0 else ["--map-root-user"])]
    probe = subprocess.run([*unshare, "true"], capture_output=True, text=True, check=False)
    if probe.returncode != 0:
        skip_script(f"namespaces cannot be created: {probe.stderr.strip()}")
    os.execvp("unshare", [*unshare, sys.executable, *sys.argv])


class Checks:
    def __init__(self):
        self.passed = 0
        self.failed = 0
        self.skipped = 0
        self.started = time.monotonic()

    def check(self, name, condition, detail=""):
        if condition:
            self.passed += 1
            print(f"ok      {name}", flush=True)
        else:
            self.failed += 1
            print(f"FAILED  {name}{': ' if detail != '' else ''}{detail}", flush=True)
        return bool(condition)

    def equal(self, name, got, want):
        return self.check(name, got == want, f"got {got!r}, expected {want!r}")

    def require(self, name, condition, detail=""):
        if not self.check(name, condition, detail):
            raise Abort(name)

    def skip(self, name, reason):
        self.skipped += 1
        print(f"SKIPPED {name}: {reason}", flush=True)

    def end(self):
        skipped = f", {self.skipped} skipped" if self.skipped else ""
        print(f"{self.passed} passed, {self.failed} failed{skipped} "
              f"({time.monotonic() - self.started:.1f} s)", flush=True)
        if self.skipped and not self.passed and not self.failed:
            return EXIT_SKIPPED
        return 0 if self.failed == 0 and self.passed > 0 else 1


def bind(world, *parts):
    """Parts that share a world: each is called with the Checks and it."""
    return [functools.wraps(p)(lambda c, p=p: p(c, world)) for p in parts]


def _selected(parts):
    """Returns the parts that CHRONOS_TEST_PARTS names, separated by commas, or all parts if it is not set."""
    names = set(os.environ.pop("CHRONOS_TEST_PARTS", "").split(",")) - {""}  # Nested scripts must not inherit it.
    if unknown := names - {part.__name__ for part in parts}:
        sys.exit(f"CHRONOS_TEST_PARTS: {sys.argv[0]} has no part {min(unknown)}. "
                 f"Its parts are {', '.join(part.__name__ for part in parts)}.")
    return [part for part in parts if not names or part.__name__ in names]


def run(*parts, on_failure=None):
    """Each part is a function of the Checks. One that raises counts as one failure."""
    c = Checks()
    for part in _selected(parts):
        begun = time.monotonic()
        failed = c.failed
        try:
            part(c)
        except Skip as e:
            c.skip(part.__name__, e)
        except Abort as e:
            if c.failed == failed:
                c.check(part.__name__, False, e)
        except Exception:  # pylint: disable=broad-except
            traceback.print_exc(file=sys.stdout)
            c.check(f"{part.__name__} ran to its end", False)
        if c.failed > failed and on_failure:
            on_failure()
        print(f"#       {part.__name__}: {time.monotonic() - begun:.1f} s", flush=True)
    sys.exit(c.end())


def patience():
    """Returns the factor by which work may take longer than on an idle machine: the runnable threads for each CPU.

    The load average lags by a minute, so the current number of runnable threads counts too. The release check sets
    CHRONOS_TEST_PATIENCE to 1 for the tests that it runs alone.
    """
    if "CHRONOS_TEST_PATIENCE" in os.environ:
        return float(os.environ["CHRONOS_TEST_PATIENCE"])
    with open("/proc/loadavg", encoding="ascii") as f:
        fields = f.read().split()
    others = int(fields[3].partition("/")[0]) - 1
    return min(max(1.0, max(float(fields[0]), others) / os.cpu_count()), PATIENCE_MAX)


def poll_for(condition, seconds, interval=0.02):
    """Returns the first true value of condition(), or its last false value at the time limit.

    The limit is for an idle machine, and grows with the load. The caller must use the result.
    """
    begun = time.monotonic()
    while True:
        # The limit is tested first, so that the last value is from after the limit even if this process is starved.
        expired = time.monotonic() - begun >= seconds * patience()
        value = condition()
        if value or expired:
            return value
        time.sleep(interval)


def wait_for(condition, seconds, interval=0.02):
    """Returns the first true value of condition(). Raises Timeout at the limit of poll_for()."""
    value = poll_for(condition, seconds, interval)
    if not value:
        raise Timeout(f"the condition is still {value!r} after {seconds} s")
    return value


def join(thread, seconds):
    """Waits for a thread to finish. Unlike Thread.join(), it raises Timeout at the limit of poll_for()."""
    wait_for(lambda: not thread.is_alive(), seconds)
