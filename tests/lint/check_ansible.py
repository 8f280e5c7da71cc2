#!/usr/bin/env tools/python
"""Goal: the Ansible role rejects a misspelled variable or a duplicate address and names the remedy.

Method: ansible-playbook runs the example's playbooks with a program that always fails in place of ssh. A host that
passes the checks is therefore reported as unreachable. tests/package/test_ansible.py runs the role on booted hosts.
"""
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import tempfile

import yaml

from tests.system.lib import checks

EXAMPLE = pathlib.Path(__file__).resolve().parents[2] / "examples/ansible"
ROLE = EXAMPLE / "roles/chronos"
ANSIBLE = os.environ.get("ANSIBLE_PLAYBOOK", "ansible-playbook")
ACCEPTED = "unreachable"


def load(path):
    return yaml.safe_load(path.read_text(encoding="utf-8"))


def results_of(tasks):
    """Yields the names of the variables that these tasks register or set."""
    for task in tasks:
        yield from [task["register"]] if "register" in task else task.get("ansible.builtin.set_fact", ())
        for key in "block", "rescue", "always":
            yield from results_of(task.get(key, ()))


RESULTS = sorted({name for path in ROLE.glob("tasks/*.yml") for name in results_of(load(path))})


def run(plays, nodes, *options):
    """Runs plays on nodes with the given variables. Returns the first error of each host that has one, or ACCEPTED."""
    with tempfile.TemporaryDirectory() as directory:
        home = pathlib.Path(directory)
        (home / "plays.yml").write_text(yaml.safe_dump(plays), encoding="utf-8")
        hosts = {name: {"chronos_address": "10.0.0.1", **variables} for name, variables in nodes.items()}
        (home / "inventory.yml").write_text(yaml.safe_dump({"chronos_nodes": {"hosts": hosts}}), encoding="utf-8")
        done = subprocess.run(
            [ANSIBLE, "-i", "inventory.yml", "plays.yml", *options], cwd=home, stdin=subprocess.DEVNULL,
            capture_output=True, text=True, check=False, timeout=300,
            env={"PATH": os.environ["PATH"], "HOME": directory, "LC_ALL": "C.UTF-8", "ANSIBLE_HOME": directory,
                 "ANSIBLE_ROLES_PATH": str(ROLE.parent), "ANSIBLE_SSH_EXECUTABLE": shutil.which("false"),
                 "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3"})
    outcomes = {}
    for line, following in itertools.pairwise([*done.stdout.splitlines(), ""]):
        if line.startswith("fatal: [") and following != "...ignoring":
            host = line.removeprefix("fatal: [").partition("]")[0].split()[0]
            error = ACCEPTED if "UNREACHABLE!" in line else json.loads(line.partition(" => ")[2])["msg"]
            outcomes.setdefault(host, error)
    if not outcomes:
        raise checks.Abort(done.stdout + done.stderr)
    return outcomes


def rejected(outcome):
    """Returns the names that an error of the role rejects."""
    return outcome.partition("does not accept ")[2].partition(". ")[0].split(", ")


def test_results(c):
    c.equal("chronos_results lists the variables that the tasks register or set",
            sorted(load(ROLE / "vars/main.yml")["chronos_results"]), RESULTS)


def test_misspelled(c):
    site, = load(EXAMPLE / "site.yml")
    found = run([{**site, "vars": {"chronos_user": []}}],
                {"one": {"chronos_notifier": {}, "chronos_cron": True}, "two": {"chronos_retries": 1}},
                "-e", "chronos_replace=1")
    c.equal("the role names the unknown variables of the inventory, the play and the command line",
            rejected(found["one"]), ["chronos_cron", "chronos_notifier", "chronos_replace", "chronos_user"])
    c.check("and lists the valid ones", all(name in found["one"] for name in load(ROLE / "defaults/main.yml")), found)
    c.check("a derived value cannot be set", "chronos_retries" in rejected(found["two"]), found)
    for playbook in "patch.yml", "upgrade.yml", "downgrade.yml", "finalize.yml":
        found = run(load(EXAMPLE / playbook), {"one": {"chronos_drain_timout": "1h"}})
        c.equal(f"{playbook} rejects one too", rejected(found["one"]), ["chronos_drain_timout"])


def test_accepted(c):
    options = {**load(ROLE / "defaults/main.yml"), "chronos_address": "10.0.0.1", "my_chronos_hook": "x"}
    earlier = {"hosts": "all", "gather_facts": False, "tasks": [
        {"ansible.builtin.import_role": {"name": "chronos", "tasks_from": "check_names"}},
        {"ansible.builtin.set_fact": dict.fromkeys(RESULTS, "")}]}
    for playbook in "site.yml", "patch.yml":
        c.equal(f"{playbook} accepts every option, and the results of an earlier play",
                run([earlier, *load(EXAMPLE / playbook)], {"one": options}), {"one": ACCEPTED})


def test_patch_keeps_release(c: checks.Checks) -> None:
    found = run(load(EXAMPLE / "patch.yml"), {"one": {"chronos_patch_keeps_release": False}})
    c.check("a patch night cannot be told to upgrade Chronos", "with upgrade.yml" in found["one"], found)


def test_address(c):
    def member(is_alive, **variables):
        return {"chronos_members": [{"id": 2, "client_address": "10.0.0.1:7400", "is_alive": is_alive}], **variables}

    found = run([{"hosts": "all", "gather_facts": False,
                  "vars": {"chronos_new_nodes": ["a"], "chronos_seed": "{{ inventory_hostname }}"},
                  "tasks": [{"ansible.builtin.import_role": {"name": "chronos", "tasks_from": "join"}}]}],
                {"running": member(True), "forced": member(True, chronos_replaces=2), "lost": member(False),
                 "replaced": member(False, chronos_replaces=2), "new": member(True, chronos_address="10.0.0.4")})
    for host in "running", "forced":
        c.equal(f"{host}: a running node is not offered for replacement", found[host],
                "Node 2 is running at 10.0.0.1:7400. If it is the node of this host, it has started during this run, "
                f"so repeat the run. Otherwise, give {host} its own chronos_address.")
    c.check("the address of a lost node suggests its replacement", "-e chronos_replaces=2" in found["lost"], found)
    c.equal("a replacement and a new address are accepted", [found["replaced"], found["new"]], [ACCEPTED] * 2)


def test_problems(c):
    """The texts of rare problems are templates that the tests on booted hosts do not reach."""
    node = {"id": 1, "client_address": "10.0.0.1:7400", "is_alive": True, "quarantined": False, "membership": "voter",
            "draining": False}
    worker = {"id": "w", "state": "live", "is_alive": True}
    alarm = {"name": "disk_full", "subject": {"kind": "node", "id": "1"}, "cause": "no space",
             "actions": [{"text": "To see more", "command": "df"}]}
    cases = {
        "healthy": ({}, ""),
        "leaderless": ({"leader_id": 0}, "no leader, or cannot be reached from leaderless"),
        "quarantined": ({"nodes": [{**node, "quarantined": True}]}, "Node 1 at 10.0.0.1:7400 is quarantined."),
        "joining": ({"nodes": [{**node, "membership": "catching_up"}]}, "is catching_up."),
        "drained": ({"nodes": [{**node, "draining": True}]}, 'Run "chronos cluster undrain 1".'),
        "absent": ({"workers": []}, 'On absent, see "journalctl -u chronos-worker".'),
        "alarmed": ({"active_alarms": [alarm]}, "Alarm disk_full of node 1: no space. To see more: df."),
    }
    healthy = {"leader_id": 1, "nodes": [node], "workers": [worker], "active_alarms": [], "open_change": ""}
    found = run([{"hosts": "all", "gather_facts": False,
                  "vars_files": [str(ROLE / "defaults/main.yml"), str(ROLE / "vars/main.yml")],
                  "tasks": [{"ansible.builtin.fail": {
                      "msg": "<{{ chronos_problems | trim }}{{ chronos_host_problems | trim }}>"}}]}],
                {name: {"chronos_status": {"stdout": json.dumps({**healthy, **changes})}}
                 for name, (changes, _) in cases.items()},
                "-e", json.dumps({"chronos_address": "10.0.0.1", "chronos_worker_id": "w"}))
    for name, (_, text) in cases.items():
        c.check(f"the problems of the case {name}", text in found[name] if text else found[name] == "<>", found[name])


def test_drained_host(c):
    """A host that does not return from its reboot also has no status to report."""
    def status(**fields):
        return {"stdout": json.dumps({"nodes": [{"id": 3, "client_address": "10.0.0.1:7400"}], **fields})}

    def role(name):
        return {"ansible.builtin.import_role": {"name": "chronos", "tasks_from": name}}

    found = run([{"hosts": "all", "gather_facts": False,
                  "tasks": [{"ansible.builtin.set_fact": {"chronos_status": status()}}, role("list_drains"),
                            {"ansible.builtin.set_fact": {"chronos_status": "{{ later }}"}}, role("fail_drained")]}],
                {"silent": {"later": {"stdout": "", "stderr": "refused"}}, "unreachable": {"later": {"msg": "ssh"}},
                 "removed": {"later": status(nodes=[])}},
                "-e", json.dumps({"chronos_local": {"stdout": json.dumps({"worker": "w"})}}))
    for host in "silent", "unreachable", "removed":
        c.check(f"{host}: the error names the host and the commands that end its drain",
                found[host].startswith(f"{host} stays drained") and
                "chronos worker undrain w; chronos cluster undrain 3." in found[host], found[host])


def test_lost_connection(c):
    lose = {"ansible.builtin.ping": None, "when": "inventory_hostname == 'one'"}
    for playbook in "patch.yml", "upgrade.yml", "downgrade.yml":
        play = next(play for play in load(EXAMPLE / playbook) if "serial" in play)
        found = run([{**play, "order": "sorted", "tasks": [lose, *play["tasks"]]}], {"one": {}, "two": {}},
                    "-e", "chronos_package=x.deb")
        c.check(f"{playbook} does not continue with the next host",
                found.pop("one") == ACCEPTED and all(x.startswith("one has become") for x in found.values()), found)


def test_partial_finalize(c):
    found = run(load(EXAMPLE / "finalize.yml"), {"one": {}, "two": {}}, "--limit", "one")
    c.check("finalize.yml does not leave a hold on other nodes", "without --limit" in found["one"], found)


def run_locally(tasks_from, script, nodes):
    """Runs tasks of the role on this machine, where a shell script takes the place of chronos."""
    with tempfile.TemporaryDirectory() as directory:
        program = pathlib.Path(directory, "chronos")
        program.write_text(f"#!/bin/sh\n{script}\n", encoding="utf-8")
        program.chmod(0o755)
        return run([{"hosts": "all", "gather_facts": False, "connection": "local", "environment": {"PATH": directory},
                     "tasks": [{"ansible.builtin.import_role": {"name": "chronos", "tasks_from": tasks_from}}]}], nodes)


def test_failed_wait(c):
    found = run_locally("check_nodes", "echo >>$0.calls; /usr/bin/wc -l <$0.calls >&2; exit 1",
                        {"one": {"chronos_wait_seconds": 3}})
    c.check("a wait fails only with its cause", found["one"].startswith("The cluster has no leader"), found)
    c.check("after it has repeated the request", found["one"].endswith(" 2"), found)


def test_failing_notifier(c: checks.Checks) -> None:
    script = """case $2 in create) echo '{"changed": true}';; get) echo '{"notifier": {"error": ""}}';;
                *) echo 'status 500' >&2; exit 1;; esac"""
    notifier = {"chronos_seed": "one", "chronos_notifier_name": "ops", "chronos_notifiers": {"ops": {"email": "a@b"}}}
    found = run_locally("notifier", script, {"one": notifier})
    c.check("a notifier that cannot deliver stops the run", "ops cannot deliver: status 500" in found["one"], found)


def test_older_node(c):
    nodes = {name: {"chronos_surveyed": {"level": level}, "chronos_members": [], "chronos_seed": name}
             for name, level in (("held", 9), ("finalized", 10))}
    script = """test $1 = version && echo '{"version": "0.9.0"}' || { echo accepted >&2; exit 1; }"""
    found = run_locally("join", script, nodes)
    c.check("a node cannot join a cluster of a later feature level", "has release 0.9.0" in found["finalized"], found)
    c.equal("but can join during a hold", found["held"], "accepted")


def test_upgrade_level(c: checks.Checks) -> None:
    """The survey needs a node, so the inventory supplies its result."""
    check = load(ROLE / "tasks/check_level.yml")[-1]
    found = run([{"hosts": "all", "gather_facts": False, "tasks": [check, {"ansible.builtin.ping": None}]}],
                {f"level{level}": {"chronos_surveyed": {"level": level}, "chronos_members": [{"id": 1}]}
                 for level in (8, 9)})
    c.check("a rolling upgrade from below level 9 is rejected", "stop all hosts" in found["level8"], found)
    c.equal("and one from level 9 is accepted", found["level9"], ACCEPTED)


if __name__ == "__main__":
    checks.run(test_results, test_misspelled, test_accepted, test_patch_keeps_release, test_address, test_problems,
               test_drained_host, test_lost_connection, test_partial_finalize, test_failed_wait, test_failing_notifier,
               test_older_node, test_upgrade_level)
