#!/usr/bin/env tools/python
"""The commands for the status, workers, authentication and notifiers, and the names of states and events.

Goal: these names work, and appear in help, completion and man pages. Method: the CLI against a real node.
"""
import json
import pathlib
import re

from tests.system.lib import checks
from tests.system.lib.cluster import Cluster, temporary_directory


def must(w, line, **options):
    code, out, err = w.cli(*line.split(), **options)
    if code != 0:
        raise checks.Abort(f"{line}: exit code {code}: {err}")
    return out


def document(w, line, **options):
    return json.loads(must(w, f"{line} -o json", **options))


def test_documented_names(c, w):
    def listed(group):
        return re.findall(r"^  (\S+)", must(w, f"{group} --help").split("Commands:\n")[1].split("\n\n")[0], re.M)

    def completed(*words):
        return [line.split("\t")[0] for line in w.cli("completion", "words", "--", *words)[1].splitlines()]
    pages = pathlib.Path(temporary_directory())
    must(w, f"manual {pages}")
    for group, wanted in (("auth", {"enable", "disable", "status"}), ("cluster", {"status"}),
                          ("worker", {"list", "drain", "undrain", "declare-lost", "forget"}),
                          ("notify", {"rotate-secret"})):
        page = (pages / f"chronos-{group}.1").read_text(encoding="utf-8").replace("\\-", "-")
        for where, names in (("help", listed(group)), ("completion", completed(group, "")),
                             ("man page", re.findall(rf"^\.SS chronos {group} (\S+)", page, re.M))):
            c.equal(f"{group}: the {where} has the names", set(names) & wanted, wanted)
    c.check("status and auth are top-level commands", {"status", "auth"} <= set(listed("")))
    c.equal("options of the worker process complete", completed("worker", "--slots", "2", "--dat"), ["--data-dir"])
    c.check("subcommands do not complete after an option", "list" not in completed("worker", "--keep-jobs", ""))
    c.equal("worker ids complete", completed("worker", "drain", ""), [w.nodes[0].worker_id])
    c.equal("options of a shortcut complete", completed("ls", "--addr"), ["--address"])


def test_status_and_workers(c, w):
    worker = w.nodes[0].worker_id

    def state():
        return {x["id"]: x["state"] for x in document(w, "worker list")["workers"]}[worker]
    c.equal("status shows the cluster", document(w, "status")["cluster_id"],
            document(w, "cluster status")["cluster_id"])
    c.equal("worker list prints one row per worker", [row.split()[0] for row in must(w, "worker list").splitlines()],
            ["WORKER", worker])
    for drain, undrain in (("worker drain", "worker undrain"), ("cluster drain --worker", "cluster undrain --worker")):
        must(w, f"{drain} {worker} --wait")
        c.equal(drain, state(), "draining")
        must(w, f"{undrain} {worker}")
        c.equal(undrain, state(), "live")
    for command in "forget", "declare-lost":
        result = w.cli("worker", command, worker)
        c.check(f"{command} rejects a live worker", result[0] == 1 and "is connected" in result[2], result)
    code, _, err = w.cli("worker", "lst")
    c.check("a misspelled subcommand starts no worker", code == 2 and '"chronos worker list"' in err, err)
    code, _, err = w.cli("worker", "--slots", "2")
    c.check("options still go to the worker process", code == 2 and "--node" in err, err)


def test_failing_state(c, w):
    must(w, "schedule create good --cron @manual -- true")
    must(w, "schedule create bad --cron @manual -- false")
    must(w, "schedule trigger bad")
    c.require("the run fails", checks.poll_for(lambda: document(w, "schedule get bad")["consecutive_failures"], 30))
    rows = must(w, "schedule list --state failing").splitlines()[1:]
    c.equal("--state failing", [row.split()[:2] for row in rows], [["bad", "failing"]])
    c.equal("an unknown state is a usage error", w.cli("schedule", "list", "--state", "sick")[0], 2)


def test_event_names(c, w):
    def apply(events):
        text = f"schedules:\n  - {{name: file, cron: '@manual', notify_when: {events}, job: {{noop: true}}}}\n"
        return document(w, "schedule apply -f - --source test", stdin=text.encode())["plan"][0]["action"]
    stored = ["broken", "fixed"]
    for first, second in (("failed", "recovered"), ("broken", "fixed")):
        options = f"--notify-when {first} --notify-when {second}"
        must(w, f"schedule create {first} --cron @manual {options} -- true")
        c.equal(f"{first}, {second}: the API has the released names", [
            document(w, f"schedule get {first}")["spec"]["notify"]["when"],
            document(w, f"queue set {first} {options}")["queue"]["settings"]["notify"]["when"],
            document(w, f"notify rule --when {first} --when {second}")["rule"]["when"]], [stored] * 3)
    for line in ("schedule get broken", "schedule export broken", "queue get broken", "notify rule"):
        out = must(w, line)
        c.check(f"{line} prints the new names", re.search(r"failed\s+(- )?recovered", out), out)
    c.equal("a JSON export has the released names",
            document(w, "schedule export failed")["schedules"][0]["notify_when"], stored)
    c.equal("both spellings define the same schedule", [apply("[broken, fixed]"), apply("[failed, recovered]")],
            ["create", "unchanged"])
    code, _, err = w.cli("notify", "rule", "--when", "fialed")
    c.check("an unknown event is rejected with the new names", code == 2 and "failed, recovered" in err, err)


def test_secret(c, w):
    must(w, f"notify create hook --webhook http://{w.addresses}/hook")
    secrets = {must(w, "notify rotate-secret hook") for _ in range(2)}
    c.check("each rotation makes a new secret", len(secrets) == 2 and all(s.startswith("whsec_") for s in secrets))


def test_auth(c, w):
    admin = {"CHRONOS_TOKEN": must(w, "auth enable").strip()}
    code, _, err = w.cli("job", "list")
    c.check("after auth enable, a token is required", code != 0 and "requires a token" in err, err)
    c.check("auth status reports it", "is enabled" in must(w, "auth status", env=admin))
    must(w, "auth disable", env=admin)
    c.equal("after auth disable, it is not", must(w, "auth status"), "Authentication is disabled.\n")


if __name__ == "__main__":
    world = Cluster(1, flags=["--notify.allow_addresses=127.0.0.0/8"])
    checks.run(*checks.bind(world, test_documented_names, test_status_and_workers, test_failing_state, test_event_names,
                            test_secret, test_auth),
               on_failure=world.print_logs)
