#!/usr/bin/env tools/python
"""An @reboot entry that never exits has exactly one process after its cluster has forgotten its run.

Method: the entry records its process ids. A trigger makes its run a job of the cluster, which is then replaced or
cancels the job.
"""
import json
import pathlib
import shutil
import time
import uuid

from tests.system.cron.test_cron_life_cycle import SITE, World
from tests.system.lib import checks, cron_host
from tests.system.lib.cron_host import OUT, write


def started():
    return (OUT / "pids").read_text().split()


def alive():
    return [pid for pid in started() if pathlib.Path(f"/proc/{pid}/cwd").exists()]


def start_worker(w):
    w.start("web1", "--node", w.node.address, "--keep-jobs")


def await_run(w, count):
    """Returns the id of the daemon's job, once it has started that often."""
    def running():
        return json.loads(w.cluster.must("job", "list", "--state", "running", "-o", "json"))["jobs"]

    checks.wait_for(lambda: len(started()) == count, 30, 0.2)
    return checks.wait_for(running, 30, 0.2)[0]["id"]


def replace_cluster(w):
    w.stop("web1")
    w.node.kill()
    shutil.rmtree(w.node.data_dir)
    w.cluster.start()
    start_worker(w)


def test_another_cluster(c, w):
    write(OUT / "pids", "", 0o666)
    write(SITE, f"# chronos: daemon\n@reboot root echo $$ >>{OUT}/pids; exec sleep 900\n")
    start_worker(w)
    w.must("web1", "enable", "--yes")
    w.stop("web1")
    write("/run/boot_id", f"{uuid.UUID(int=2, version=4)}\n")
    cron_host.mount("--bind", "/run/boot_id", "/proc/sys/kernel/random/boot_id")
    for mark in pathlib.Path("/run").glob("cron*.reboot"):
        mark.unlink()
    start_worker(w)
    job = await_run(w, 1)
    w.cluster.must("job", "cancel", job)
    w.cluster.cli("job", "wait", job)
    w.cluster.must("schedule", "trigger", "daemon")
    await_run(w, 2)
    replace_cluster(w)
    await_run(w, 3)
    c.check("the new cluster starts it again", checks.poll_for(lambda: alive() == started()[2:], 30), alive())


def test_drain_without_timeout(c, w):
    await_run(w, 3)
    script = f"touch {OUT}/up; until test -e {OUT}/gate; do sleep .1; done"
    job = w.cluster.must("job", "submit", "--shell", script).strip()
    checks.wait_for((OUT / "up").exists, 30)
    w.cluster.must("worker", "drain", "web1")
    time.sleep(5)  # This exceeds worker.drain_timeout.
    c.check("the daemon runs while another job does", alive())
    (OUT / "gate").touch()
    c.equal("the drain lets that job finish", w.cluster.cli("job", "wait", job)[0], 0)
    c.check("and then stops the daemon", checks.poll_for(lambda: not alive(), 30), alive())
    w.cluster.must("worker", "undrain", "web1")


def test_restart_after_disable(c, w):
    job = await_run(w, 4)
    w.disable("web1")
    w.cluster.cli("worker", "drain", "web1", "--timeout", "100ms")
    w.cluster.cli("job", "wait", job)
    w.stop("web1")
    w.cluster.must("worker", "undrain", "web1")
    start_worker(w)
    w.cluster.must("job", "wait", w.cluster.must("job", "submit", "--", "true").strip(), seconds=60)
    c.equal("a daemon that was left to cron survives the next worker", alive(), started()[3:])


if __name__ == "__main__":
    cron_host.enter()
    WORLD = World()
    checks.run(*checks.bind(WORLD, test_another_cluster, test_drain_without_timeout, test_restart_after_disable),
               on_failure=lambda: print(pathlib.Path(f"{WORLD.dir('web1')}.log").read_text()[-3000:]))
