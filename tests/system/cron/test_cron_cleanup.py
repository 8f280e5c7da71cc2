#!/usr/bin/env tools/python
"""A drain lets a crontab entry clean up for longer than its kill_grace, and `why` shows the stop.

Method: a host in private namespaces starts the entry itself. Its cleanup lasts until the test ends it.
"""
import json
import time

from tests.system.cron.test_cron_offline import World
from tests.system.lib import checks, cron_host
from tests.system.lib.cron_host import OUT, write

BACKUP = f"""#!/bin/sh
trap 'until test -e {OUT}/end; do sleep 0.2; done; touch {OUT}/cleaned; exit' TERM
mkdir {OUT}/started || exit 0
while :; do sleep 0.2; done
"""


def test_enable(c: checks.Checks, w: World) -> None:
    c.require("the host replaces cron", checks.poll_for(lambda: w.cron("enable", "--yes")[0] == 0, 60, 0.1))


def test_drain(c: checks.Checks, w: World) -> None:
    w.await_start("backup")
    with w.learning():
        w.must("schedule", "update", "backup", "--kill-grace", "100ms")
    w.set_second(59.5)
    checks.wait_for((OUT / "started").exists, 30)
    job = checks.wait_for(lambda: json.loads(w.must("job", "list", "--schedule", "backup", "--state", "running",
                                                    "--json"))["jobs"], 30, 0.2)[0]["id"]
    w.must("worker", "drain", "web1", "--timeout", "1ms")
    c.check("why shows the stop", checks.poll_for(lambda: "is being stopped" in w.must("why", job), 20, 0.2),
            w.must("why", job))
    w.must("worker", "undrain", "web1")
    c.check("also for the schedule, and after an undrain", "is stopping it" in w.must("why", "backup"),
            w.must("why", "backup"))
    time.sleep(3)  # This outlasts the kill_grace.
    (OUT / "end").touch()
    c.check("the cleanup finishes", checks.poll_for((OUT / "cleaned").exists, 20))


def main() -> None:
    cron_host.enter()
    w = World()
    w.set_second(5)
    write(OUT / "runs", "", 0o666)
    write("/var/spool/backup", BACKUP, 0o755)
    w.edit(backup="* * * * * root /var/spool/backup")
    checks.run(*checks.bind(w, test_enable, test_drain))


if __name__ == "__main__":
    main()
