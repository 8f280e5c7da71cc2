#!/usr/bin/env tools/python
"""Jobs that ask for a place.

Goal: a job runs only on workers with the labels that it asks for, rather on those that it prefers,
and waits while there is none, saying what is missing. Method: a node and workers with labels of
their own, started and stopped.
"""
import json

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster


def submit(w, *args):
    code, out, err = w.cli("job", "submit", *args, "--", "true")
    return out.strip() if code == 0 else (code, err)


def places(w, jobs):
    """Where each ran, once all have ended."""
    client = w.nodes[0].client
    checks.wait_for(lambda: all(client.get(j).state == rpc.COMPLETED for j in jobs), 30)
    return {client.get(j).worker_id for j in jobs}


def wait_runs(w, schedule, count):
    """The runs of a schedule, once so many have completed."""
    def ended():
        return [j for j in w.nodes[0].client.list(schedule=schedule) if j.state == rpc.COMPLETED]
    checks.wait_for(lambda: len(ended()) >= count, 30)
    return ended()


def test_places(c):
    w = Cluster(1, workers=False)
    w.start_worker("plain")
    east = w.start_worker("east", "--label", "gpu=true", "--label", "zone=a")
    w.start_worker("west", "--label", "gpu=true", "--label", "zone=b")
    c.require("three workers", checks.poll_for(
        lambda: len(w.nodes[0].client.status().workers) == 3, 20))
    for args, wanted in ((("--require", "gpu=true, zone in (b,c)"), {"west"}),
                         (("--require", "!gpu"), {"plain"}), (("--host", "east"), {"east"}),
                         (("--prefer", "zone=a"), {"east"}),
                         (("--require", "gpu", "--prefer", "zone=b"), {"west"})):
        # One after the other: whoever is free decides then, and not how busy they are.
        got = set().union(*(places(w, [submit(w, *args)]) for _ in range(4)))
        c.equal(f"{args}", got, wanted)
    jobs = submit(w, "--on", "each", "--require", "gpu")
    c.equal("one for each, wherever there is room", (len(jobs.split()), places(w, jobs.split())),
            (2, {"east", "west"}))
    code, out, _ = w.cli("job", "submit", "--on", "each", "--wait", "--shell",
                         'case $PWD in */west/*) exit 3;; esac')
    c.equal("--wait is for all, and fails for one", (code, out.count("Completed"),
                                                     out.count("Failed")), (1, 2, 1))
    for args in (("sweep", "--cron", "@manual", "--on", "each", "--require", "gpu"),
                 ("report", "--after", "sweep")):
        code, out, err = w.cli("schedule", "create", *args, "--", "true")
        c.check(f"schedule {args[0]}", code == 0, out + err)
    c.equal("a tick for each", w.cli("schedule", "trigger", "sweep")[0], 0)
    runs = wait_runs(w, "report", 1)
    sweeps = wait_runs(w, "sweep", 2)
    c.equal("and what follows it runs once", (len(runs), {j.worker_id for j in sweeps}),
            (1, {"east", "west"}))
    waits = submit(w, "--require", "gpu=true, zone=c")
    text = w.cli("why", waits)[1]
    c.check("nobody has that: it waits and says what is missing",
            "waiting for a worker with gpu=true, zone=c\n"
            "  Currently, 2 of 3 workers match everything except zone=c\n" in text, text)
    c.equal("and holds up nobody", places(w, [submit(w)]) <= {"plain", "east", "west"}, True)
    east.terminate()
    east.wait(30)
    w.start_worker("south", "--label", "zone=c", "--label", "gpu=true")
    c.equal("until there is one", places(w, [waits]), {"south"})
    late = submit(w, "--prefer", "zone=a")
    c.check("a wish is no condition", places(w, [late]) <= {"plain", "west", "south"})
    got = submit(w, "--require", "zone=")
    c.check("a mistake has its place", isinstance(got, tuple) and "--require: column 6" in got[1],
            got)
    code, out, _ = w.cli("job", "get", waits, "-o", "json")
    c.equal("shown", json.loads(out)["spec"]["require"], "gpu=true, zone=c")
    w.stop()


if __name__ == "__main__":
    checks.run(test_places)
