#!/usr/bin/env tools/python
"""The commands that a new user tries first, on a cluster that has only just started.

A cluster whose third member has not started stays at feature level 1 for two seconds. A job that is submitted then
must get the rules of the newest level. The other parts test `schedule trigger --follow`, `job logs --tail` and
`schedule delete --label`.
"""
import http.client
import json
import pathlib

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, FEATURE_LEVEL, Cluster, cli

TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


def test_first_moments(c, w):
    first = w.nodes[0]
    for node in w.nodes[:2]:
        node.start()
    c.require("the first node listens", checks.poll_for(first.status, 10))
    web = http.client.HTTPConnection(first.address, timeout=30)
    web.request("POST", "/v1/jobs",
                json.dumps({"spec": {"shell": "sleep 600", "max_attempts": 1}, "traceparent": TRACE}),
                {"content-type": "application/json"})
    response = web.getresponse()
    body = json.load(response)
    c.require("the first job waits until two of three nodes have formed the cluster", response.status < 300, body)
    c.equal("at the newest feature level", first.status().feature_level, FEATURE_LEVEL)
    job = json.loads(cli("job", "get", body["job_id"], "-o", "json", address=first.address)[1])
    c.equal("and under its rules", job.get("traceparent"), TRACE)
    cli("job", "cancel", body["job_id"], address=first.address)
    w.nodes[2].start()
    w.await_ready()


def create(c, w, name, *options):
    code, _, err = w.cli("schedule", "create", name, *options)
    c.require(f"create {name}", code == 0, err)


def test_trigger(c, w):
    create(c, w, "greet", "--cron", "@yearly", "--shell", "echo hello; exit $CODE", "--env", "CODE=0")
    c.equal("--follow prints the output", w.cli("schedule", "trigger", "greet", "--follow")[:2], (0, "hello\n"))
    c.equal("and reports a failure", w.cli("schedule", "trigger", "greet", "-f", "-e", "CODE=3")[:2], (1, "hello\n"))
    create(c, w, "everywhere", "--cron", "@yearly", "--on", "each", "--", "true")
    c.equal("it rejects a run of several jobs", w.cli("schedule", "trigger", "everywhere", "-f")[0], 2)
    create(c, w, "slow", "--cron", "@yearly", "--", "sleep", "600")
    job = w.cli("schedule", "trigger", "slow")[1].strip()
    code, _, err = w.cli("schedule", "trigger", "slow", "-f")
    c.check("it reports a run that the overlap policy prevents", code == 1 and job in err, (code, err))
    w.cli("job", "cancel", job)


def test_tail(c, w):
    for script, text in (("seq 50000", "".join(f"{n}\n" for n in range(1, 50001))),
                         (r"printf 'a\n\nb'", "a\n\nb"), ("true", "")):
        job = json.loads(w.cli("job", "submit", "--wait", "-o", "json", "--shell", script)[1])["id"]
        for lines in (0, 2, 3, 20000):
            want = "".join(text.splitlines(keepends=True)[-lines:]) if lines else ""
            code, out, err = w.cli("job", "logs", "--tail", str(lines), job)
            c.check(f"{script}: --tail {lines}", (code, out) == (0, want), (code, out[:80], err))
    c.equal("an invalid number", w.cli("job", "logs", "--tail", "-1", job)[0], 2)
    gate, seen = pathlib.Path(w.directory, "gate"), pathlib.Path(w.directory, "seen")
    job = w.cli("job", "submit", "--shell", f"seq 5; until [ -e {gate} ]; do sleep 0.05; done; echo last")[1].strip()
    c.require("a job has started", checks.poll_for(lambda: "5" in w.cli("job", "logs", job)[1], 10))
    with open(seen, "wb") as output:
        follower = processes.start([BIN, "job", "logs", "-a", w.nodes[0].address, "-f", "-n", "1", job], stdout=output)
    checks.wait_for(seen.read_text, 10)
    gate.touch()
    c.equal("--follow continues after the tail", (follower.wait(30), seen.read_text()), (0, "5\nlast\n"))


def test_delete(c, w):
    def names():
        return {s["spec"]["name"] for s in json.loads(w.cli("schedule", "list", "-o", "json")[1])["schedules"]}

    before = names()
    create(c, w, "a-upstream", "--cron", "@yearly", "--label", "team=x", "--", "true")
    create(c, w, "b-dependent", "--after", "a-upstream", "--label", "team=x", "--", "true")
    code, _, err = w.cli("schedule", "delete", "--label", "team=x")
    c.check("it lists the schedules and needs --yes", code == 1 and "b-dependent" in err and "--yes" in err, err)
    for words in ((), ("greet", "--label", "team=x"), ("--label", "team=x", "--version", "1")):
        c.equal(f"rejected: {words}", w.cli("schedule", "delete", "--yes", *words)[0], 2)
    c.equal("nothing was deleted", names(), before | {"a-upstream", "b-dependent"})
    code, _, err = w.cli("schedule", "delete", "--label", "team=x", "--yes")
    c.check("it deletes only those, in an order that works", (code, names()) == (0, before), (code, err))
    c.equal("no match", w.cli("schedule", "delete", "--label", "team=x", "--yes")[0], 3)


if __name__ == "__main__":
    checks.run(*checks.bind(Cluster(3, start=False), test_first_moments, test_trigger, test_tail, test_delete))
