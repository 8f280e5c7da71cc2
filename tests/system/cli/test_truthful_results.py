#!/usr/bin/env tools/python
"""Success means that the requested work was done, and a definite error means that nothing has changed.

Method: each part provokes one way in which a command or a request can do only a part of its work, or other work than
was meant. It then compares the exit code or the HTTP status with the state of the cluster.
"""
import http.client
import json
import subprocess

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import BIN
from tests.system.lib.fixture import Fixture


def test_incomplete_output(c: checks.Checks, w: Fixture) -> None:
    whole = "".join(f"{n}\n" for n in range(1, 30_001))
    for limit in (100, 65_530, len(whole) - 1):
        code, out, err = w.cluster.cli("job", "submit", "--follow", "--output-limit", str(limit), "--", "seq", "30000")
        c.check(f"--follow fails at a limit of {limit} bytes, and prints only the job's bytes",
                code == 1 and out == whole[:limit] and "--output-limit" in err and "Completed" in err,
                (code, out[-99:], err))
        code, out, _ = w.cluster.cli("job", "logs", err.split()[1])
        c.check("so does job logs", code == 1 and out == whole[:limit], (code, out[-99:]))
        c.equal("--tail counts only the job's lines", w.cluster.cli("job", "logs", "--tail", "2", err.split()[1])[:2],
                (1, "".join(whole[:limit].splitlines(keepends=True)[-2:])))
    code, out, _ = w.cluster.cli("job", "submit", "--follow", "--output-limit", str(len(whole)), "--", "seq", "30000")
    c.check("output that just fits is complete", code == 0 and out == whole, code)


def test_waited_submit(c: checks.Checks, w: Fixture) -> None:
    watch, submit = (http.client.HTTPConnection("127.0.0.1", w.node.port, timeout=60) for _ in range(2))

    def occupy() -> bool:
        watch.close()
        watch.request("GET", "/v1/jobs/events")
        return watch.getresponse().status == 200

    checks.wait_for(occupy, 10)
    submit.request("POST", "/v1/jobs?wait=30s", json.dumps({"spec": {"noop": {}, "delay_ms": 3_600_000}}),
                   {"Content-Type": "application/json"})
    response = submit.getresponse()
    job = json.loads(response.read()).get("job", {})
    c.equal("a submit that cannot wait returns its job",
            (response.status, job.get("state")), (202, "JOB_STATE_PENDING"))
    submit.request("GET", f"/v1/jobs/{job['id']}?wait=30s")
    c.equal("a read that cannot wait is rejected", submit.getresponse().status, 429)
    options = ("job", "submit", "--wait", "--call-timeout", "500ms", "--delay", "1h", "-q", "waited", "--", "true")
    code, _, err = w.cluster.cli(*options)
    c.check("a command whose wait fails does not claim that nothing has changed",
            code == 5 and "have taken effect" in err and len(w.json("job", "list", "-q", "waited")["jobs"]) == 1,
            (code, err))
    c.equal("a command that only waits does", w.cluster.cli("job", "wait", "--timeout", "500ms", job["id"])[0], 4)
    watch.close()


def test_misspelled_queue(c: checks.Checks, w: Fixture) -> None:
    def paused() -> list[str]:
        return [q["name"] for q in w.json("queue", "list")["queues"] if q["paused"] or q["paused_tasks"]]

    w.run(rpc.noop(queue="mail"))
    w.cli("job", "submit", "-q", "shard-1", "--task", "send_invoice")
    for words, meant in (*((name, "mail") for name in ("mial", "mails", "mai", "Mail", "meil")),
                         ("shrad-1 --task send_invoice", "shard-1"), ("shard-1 --task sned_invoice", "send_invoice")):
        code, _, err = w.cluster.cli("queue", "pause", *words.split())
        c.check(f"pause {words} is rejected",
                code == 3 and f"did you mean {meant}?" in err and not paused(), (code, err))
    for words in ("mail", "shard-2", "reports", "mails --force", "shard-1 --task send_invoices --force"):
        w.cli("queue", "pause", *words.split())
    c.equal("known, numbered, new and confirmed names are paused",
            paused(), ["mail", "mails", "reports", "shard-1", "shard-2"])
    c.equal("a misspelled resume is rejected", w.cluster.cli("queue", "resume", "reprots")[0], 3)
    w.cli("queue", "resume", "reports")
    c.equal("a repeated resume succeeds", w.cluster.cli("queue", "resume", "reports")[0], 0)


def test_repeated_options(c: checks.Checks, w: Fixture) -> None:
    for line in ("queue set q --rate-per-key 1/1s --rate-per-key 50/1m", "queue set q --fair --fair=false",
                 "job submit -q q --queue r -- true", "job submit -q q -e A=1 -e A=2 -- true",
                 "job submit -q q --timeout 1s --timeout=2s -- true", "job list --json -o table"):
        code, _, err = w.cluster.cli(*line.split())
        c.check(f"{line} is rejected", code == 2 and ("given twice" in err or "cannot be combined" in err), (code, err))
    c.equal("nothing has changed", [q for q in w.json("queue", "list")["queues"] if q["name"] in ("q", "r")], [])
    for line in ("job list --timeout 60s --timeout 1m --json -o json",
                 "job submit -q same -q same -e A=1 -e A=1 -e B=2 -- true"):
        c.equal(f"{line} is accepted", w.cluster.cli(*line.split())[0], 0)
    code, out, err = w.cluster.cli("server", "--node.data_dir", str(w.dir / "unused"), "--worker.slots", "3",
                                   "--worker.slots=77", "--print-config")
    c.check("a service's later option wins, with a warning", code == 0 and "77" in out and
            err.count("--worker.slots is given twice") == 1, (code, err))


def test_all_errors_of_files(c: checks.Checks, w: Fixture) -> None:
    folder = w.dir / "schedules"
    folder.mkdir()
    (folder / "a.yaml").write_text("""source: test
x-job: &job {shell: 'true', timeout: 1h}
schedules:
  - {name: one, cron: '@daily', tz: UTC, job: *job}
  - {name: two, cron: '@daily', timeout: 1h, overlap: never, job: *job}
  - {name: three, cron: '@daily', steps: [{name: a, needs: b, job: {shell: 'true', env: {A: ~, B: ~}}}]}
""", encoding="ascii")
    (folder / "b.yaml").write_text("""source: test
schedules: [{name: valid, cron: '@daily', job: {shell: 'true'}}, {name: four}]
""", encoding="ascii")
    code, _, err = w.cluster.cli("schedule", "apply", str(folder))
    expected = ["a.yaml:4: tz: unknown schedule key; use time_zone",
                "a.yaml:2: timeout: unknown job key; use run_timeout",
                "a.yaml:5: timeout: unknown schedule key; use run_timeout in the schedule's job", "a.yaml:5: overlap: ",
                "a.yaml:6: needs: ", "a.yaml:6: A: ", "a.yaml:6: B: ",
                "b.yaml:2: four: needs cron", "b.yaml:2: four: has nothing"]
    lines = err.splitlines()
    c.check("each error is reported once, with its line and key",
            code == 2 and len(lines) == len(expected) and all(text in line for text, line in zip(expected, lines)), err)
    c.equal("nothing is applied", w.cluster.cli("schedule", "get", "valid")[0], 3)


def test_lost_cluster(c: checks.Checks, w: Fixture) -> None:
    waiting = processes.start([BIN, "job", "submit", "--address", w.node.address, "--wait", "--call-timeout", "1s",
                               "--delay", "1h", "-q", "lost", "--", "true"], stderr=subprocess.PIPE, text=True)
    checks.wait_for(lambda: w.json("job", "list", "-q", "lost")["jobs"], 20)
    w.node.kill()
    err = waiting.communicate(timeout=60)[1]
    c.check("a submit that loses the cluster while it waits has an unknown outcome", waiting.returncode == 5, err)
    code, _, err = w.cluster.cli("queue", "pause", "a", "b", "--timeout", "300ms")
    c.check("a command with several names stops when nothing can be changed",
            code == 4 and "chronos: b:" not in err, err)


if __name__ == "__main__":
    checks.run(*checks.bind(Fixture(1, flags=("--limits.watches", "1")), test_incomplete_output, test_waited_submit,
                            test_misspelled_queue, test_repeated_options, test_all_errors_of_files, test_lost_cluster))
