#!/usr/bin/env tools/python
"""Jobs that follow others.

Goal: a job starts when those that it names have ended as it asks, and is cancelled, with the reason,
when that can no longer be; in one call jobs are named by their place; all of it whoever leads.
Method: three real nodes, the command line and gRPC, a leader that is killed while jobs wait.
"""
import json
import pathlib
import signal

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster


def job(w, job_id):
    return json.loads(w.cli("job", "get", job_id, "-o", "json")[1])


def state(w, job_id):
    return job(w, job_id)["state"].removeprefix("JOB_STATE_")


def submit(w, *args):
    code, out, err = w.cli("job", "submit", *args)
    return out.strip() if code == 0 else (code, err)


def ends_as(w, job_id, wanted):
    return checks.poll_for(lambda: state(w, job_id) == wanted, 30)


def test_command_line(c):
    w = Cluster(3)
    first = submit(w, "--shell", "while [ ! -e go ]; do sleep 0.05; done", "--cwd", str(w.directory))
    then = submit(w, "--after", first, "--", "true")
    both = submit(w, "--after", first, "--after", then, "--", "true")
    alarm = submit(w, "--after", both, "--when", "any_failed", "--", "true")
    clean = submit(w, "--after", alarm, "--when", "all_done", "--", "true")
    c.check("what it waits for is told", w.cli("why", both)[1].startswith(
        f"{both} is waiting for upstream job {first} and 1 more to finish\n") and
        w.cli("why", both)[1].endswith(f"\n  chronos why {first}\n"), w.cli("why", both))
    c.equal("and is in its record", job(w, both)["after"], [first, then])
    leader = w.leader()
    leader.kill(signal.SIGKILL)
    c.require("another leader", checks.poll_for(w.leader, 20))
    c.equal("nothing has started", [state(w, j) for j in (then, both, alarm, clean)],
            ["PENDING"] * 4)
    leader.start()
    (pathlib.Path(w.directory) / "go").touch()
    c.check("one after the other", ends_as(w, both, "COMPLETED"), job(w, both))
    c.check("in their order", job(w, first)["finished_at_ms"] <= job(w, then)["started_at_ms"] and
            job(w, then)["finished_at_ms"] <= job(w, both)["started_at_ms"])
    c.check("no failure to follow", ends_as(w, alarm, "CANCELLED") and
            "all its dependencies completed" in w.cli("why", alarm)[1], w.cli("why", alarm))
    c.check("but an end of any kind", ends_as(w, clean, "COMPLETED"), job(w, clean))
    bad = submit(w, "--", "false")
    c.check("it fails", ends_as(w, bad, "FAILED"))
    late = submit(w, "--after", bad, "--", "true")
    c.check("what can never start is cancelled at once and says why",
            state(w, late) == "CANCELLED" and f"dependency {bad}" in w.cli("why", late)[1],
            w.cli("why", late))
    for args, text in ((("--after", "j9zzzzzzzzz", "--", "true"), "after"),
                       (("--after", "nonsense", "--", "true"), "--after: must be a job id"),
                       (("--when", "all_done", "--", "true"), "when")):
        got = submit(w, *args)
        c.check(f"refused: {args}", isinstance(got, tuple) and text in got[1], got)
    w.stop()


def test_one_call(c):
    w = Cluster(1)
    client = w.nodes[0].client
    results = client.submit_many([rpc.shell("true"), rpc.noop(queue="no good"),
                                  rpc.shell("true", after=["#0"]), rpc.shell("true", after=["#1"]),
                                  rpc.shell("true", after=["#2", "#0"]),
                                  rpc.shell("true", after=["#9"])]).results
    ids = [r.job_id for r in results]
    c.check("a job that was refused has no followers", not ids[1] and not ids[3] and
            "#1 is a job that was rejected" in results[3].message, results)
    c.check("nor one that comes later", not ids[5] and "#9" in results[5].message, results[5])
    c.check("the others run", checks.poll_for(
        lambda: client.get(ids[4]).state == rpc.COMPLETED, 20), client.get(ids[4]))
    c.equal("by their ids", (list(client.get(ids[2]).after), list(client.get(ids[4]).after)),
            ([ids[0]], [ids[2], ids[0]]))
    w.stop()


if __name__ == "__main__":
    checks.run(test_command_line, test_one_call)
