#!/usr/bin/env tools/python
"""Container jobs that fail raise the alarm queue_failing, and their dismissal clears it.

Method: real Podman, with the fixture of test_containers.py.
"""
import os
import shutil

from tests.system.jobs.test_containers import BUSYBOX, Containers
from tests.system.lib import checks


def test_alarm(c):
    w = Containers()
    w.start_worker()
    jobs = [w.run("--queue", "boxes", "--shell", "exit 3") for _ in range(5)]
    c.equal("the containers have run", [job.exit_code for job in jobs], [3] * 5)
    code, out, _ = w.cluster.cli("check", "--timeout", "60s")
    c.check("check warns", code == 1 and "queue boxes: failing since" in out, out)
    w.cli("job", "dismiss", "--failed", "--queue", "boxes")
    c.equal("a dismissal clears the alarm", w.cluster.cli("check", "--timeout", "60s")[0], 0)


def main():
    if os.geteuid() != 0:
        checks.skip_script("only root can create the namespaces for Podman")
    missing = [p for p in ("podman", "runc", "catatonit", BUSYBOX) if not shutil.which(p)]
    if missing:
        checks.skip_script(f"not installed: {', '.join(missing)}")
    if not os.environ.get("CHRONOS_TEST_UNSHARED"):
        os.environ["CHRONOS_TEST_UNSHARED"] = "1"
        checks.restart_in_namespaces("--mount", "--net")
    checks.run(test_alarm)


if __name__ == "__main__":
    main()
