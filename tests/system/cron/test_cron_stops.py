#!/usr/bin/env tools/python
"""No handover or import starts an entry that was stopped, or one that runs elsewhere. A stop loses no boot.

Method: the host of generated_world.py, in virtual time. Its entry `plain` runs every minute, and the ledger shows which
scheduler has started each run. test_cron_generated.py covers `cron enable` and `cron disable`.
"""
import os
import pathlib
import shutil
import signal

from tests.system.cron import generated_world
from tests.system.cron.generated_world import (BACKUP, CRON_PID, ENVIRONMENT, NODE_DIR, PEER, STATE, WORKER_DIR,
                                               Machine, World)
from tests.system.cron.test_cron_handovers import minute, mirrored_host, perform, starters
from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, ROOT
from tests.system.lib.cron_host import ANN, SPOOL, crontabs, write

PLAIN, FLAG = "/etc/cron.d/plain", "--start-stopped"
MIGRATE = f"migrate-cron --yes --without-mail --data-dir {WORKER_DIR}"
STOPS = [("schedule pause plain", "schedule resume plain"), ("schedule pause --all", "schedule resume --all"),
         ("queue pause default", "queue resume default"), ("cluster pause", "cluster resume"),
         ("worker drain web1", "worker undrain web1")]


def cron_host(machine: Machine) -> World:
    """Returns a host with a worker, whose entry still belongs to cron."""
    w = World(machine)
    w.variables["worker"] = {"CHRONOS_WORKER_USERS": "root,ann"}
    w.write_crontab("plain", True)
    perform(w, "start node; boot; until 10")
    return w


def stop_cron(w: World) -> None:
    w.facts.remove("cron")
    os.kill(int(CRON_PID.read_text()), signal.SIGTERM)
    w.settle()


def next_starters(w: World) -> list[str]:
    last = minute(w)
    perform(w, "until 10")
    return starters(w, "plain", last)


def run(w: World, arguments: list[str]) -> tuple[int, str]:
    with open(STATE / "output", "w+", encoding="utf-8") as output:
        process = processes.start(arguments, stdout=output, stderr=output, env=ENVIRONMENT)
        w.await_exit(process, "the script")
        output.seek(0)
        return process.returncode, output.read()


def rejects(c: checks.Checks, w: World, name: str, command: str, remedy: str) -> None:
    before = crontabs(), w.command("schedule export")
    code, output = w.try_command(command)
    c.check(name, code != 0 and remedy in output and (crontabs(), w.command("schedule export")) == before, output)


def test_migration(c: checks.Checks, machine: Machine) -> None:
    w = cron_host(machine)
    for stop, end in STOPS[2:4]:
        w.command(stop)
        rejects(c, w, f"after {stop}, the entry would stop", MIGRATE, "would not run")
        w.command(end)
    stop_cron(w)
    rejects(c, w, "a stopped cron prevents the migration", MIGRATE, FLAG)
    c.equal("the entry stays stopped", next_starters(w), [])
    w.command(f"{MIGRATE} {FLAG}")
    c.equal("the option starts it", next_starters(w), ["chronos"])
    c.equal("a repetition needs no option", w.try_command(MIGRATE)[0], 0)
    rejects(c, w, "the entry cannot go back to a stopped cron", f"{MIGRATE} --undo", "Start cron")
    perform(w, "start cron")
    for stop, end in STOPS:
        w.command(stop)
        rejects(c, w, f"{stop} prevents the way back", f"{MIGRATE} --undo", FLAG)
        w.command(end)
    w.command("schedule pause plain")
    w.command(f"{MIGRATE} --undo {FLAG}")
    c.equal("the option gives a paused entry to cron", next_starters(w), ["cron"])


def test_undo_of_a_comment(c: checks.Checks, machine: Machine) -> None:
    w = cron_host(machine)
    write(PLAIN, pathlib.Path(PLAIN).read_text("utf-8") + "0 0 1 1 * root /opt/yearly\n")
    w.command(MIGRATE)
    w.command("schedule pause plain")
    write(PLAIN, pathlib.Path(PLAIN).read_text("utf-8").replace("#chronos# *", "# *"))
    w.command(f"{MIGRATE} --undo")
    c.equal("a paused entry that is commented out stays stopped", next_starters(w), [])


def test_forced_undo(c: checks.Checks, machine: Machine) -> None:
    w = cron_host(machine)
    w.command(MIGRATE)
    w.command(f"{MIGRATE} --undo --force")
    c.equal("--force pauses the schedule if the cluster responds", next_starters(w), ["cron"])
    w.command(MIGRATE)
    perform(w, "stop node")
    output = w.command(f"{MIGRATE} --undo --force --timeout 2s")
    c.check("and otherwise leaves that to the user", next_starters(w) == ["cron"] and "not paused" in output, output)


def test_import(c: checks.Checks, machine: Machine) -> None:
    w, copy = cron_host(machine), STATE / "copy"
    write(copy, pathlib.Path(PLAIN).read_text("utf-8").partition("\n")[2])
    for path in PLAIN, "/etc/cron.d", f"{copy} --user-column", f"{PLAIN} {FLAG}":
        rejects(c, w, f"importing {path} would double the entry", f"schedule import {path}", "migrate-cron")
    code, output = w.try_command(f"schedule import {PLAIN} --dry-run")
    c.check("a dry run reports that with its plan", code == 0 and "run twice" in output and "+ plain" in output, output)
    w.command(f"schedule import {copy} --user-column --host web2 --anywhere")
    w.command("schedule delete web2-plain --yes")
    w.command(f"schedule import {PLAIN} --paused")
    c.equal("a paused schedule can be imported again", w.try_command(f"schedule import {PLAIN}")[0], 0)
    c.equal("and leaves the entry to cron", next_starters(w), ["cron"])
    w.command("schedule delete plain --yes")
    stop_cron(w)
    rejects(c, w, "the entry of a stopped cron would start", f"schedule import {PLAIN}", FLAG)
    w.command(f"schedule import {PLAIN} {FLAG}")
    c.equal("the option starts it", next_starters(w), ["chronos"])
    os.unlink(PLAIN)
    rejects(c, w, "a moved file would double its schedule", f"schedule import {copy} --user-column", "as plain")
    w.command("schedule pause plain")
    w.command(f"schedule import {copy} --user-column")
    c.equal("unless that is paused", next_starters(w), ["chronos"])


def test_import_after_mirroring(c: checks.Checks, machine: Machine) -> None:
    w = cron_host(machine)
    perform(w, "enable; wait 5; disable; wait 5")
    rejects(c, w, "a schedule that has ended would double the entry", f"schedule import {PLAIN}", "run twice")
    w.command(f"schedule import {PLAIN} --paused")
    c.equal("--paused also applies to it", next_starters(w), ["cron"])
    w.command(MIGRATE)
    c.equal("until the migration", next_starters(w), ["chronos"])


def test_piped_import(c: checks.Checks, machine: Machine) -> None:
    w, line = cron_host(machine), "0 0 1 1 * /opt/yearly"
    write(f"{SPOOL}/ann", f"{line}\n", 0o600, ANN)
    for text, user, expected in (line, "ann", 2), (line, "root", 0), (f"SITE=b\n{line}", "ann", 0):
        code, output = run(w, ["sh", "-c", f'echo "$1" | {BIN} schedule import - --user {user}', "sh", text])
        c.check(f"{text!r} as {user}", code == expected and ("run twice" in output) == bool(expected), output)
    os.unlink(f"{SPOOL}/ann")


def test_export(c: checks.Checks, machine: Machine) -> None:
    w = mirrored_host(machine)
    w.command("schedule pause plain")
    w.command("cluster pause")
    exported = w.command("schedule export --crontab --user-column plain slow")
    lines = [line for line in exported.splitlines() if "/var/spool/" in line]
    c.equal("during the cluster's pause, only that schedule is a comment", [x[0] == "#" for x in lines], [True, False])
    w.command("cluster resume")


def test_removal_and_image(c: checks.Checks, machine: Machine) -> None:
    """The removal runs the packages' own function. Without systemd, it can only report that it stops the services."""
    w, settings = mirrored_host(machine), pathlib.Path("/etc/chronos/chronos.yaml")
    settings.parent.mkdir()
    write(settings, f"worker:\n  data_dir: {WORKER_DIR}\n")
    (STATE / "bin").mkdir()
    (STATE / "bin/chronos").symlink_to(BIN)
    remove = ["sh", "-ec", f'. {ROOT}/packaging/lifecycle.sh; PREFIX={STATE}; services() {{ echo "services $1"; }}; '
              "before_removal"]
    for directory in "/var/lib/chronos", WORKER_DIR:
        os.mkdir(old := f"{directory}.old-20270101T000000Z")
        rejects(c, w, f"an image must not contain the keys in {old}", "host prepare-image --yes", old)
        os.rmdir(old)
    perform(w, "hold")
    code, output = run(w, remove)
    c.check("a hold fails the removal", code == 1 and "held" in output and "services stop" not in output, output)
    rejects(c, w, "and the preparation of an image", "host prepare-image --yes", FLAG)
    perform(w, "release; begin schedule pause plain; wait 6")
    c.check("so does a pause", (result := run(w, remove))[0] == 1 and "plain  paused" in result[1], result)
    c.equal("the entry stays stopped", next_starters(w), [])
    perform(w, "remove plain")
    code, output = run(w, remove)
    c.check("the removal succeeds once the line is a comment", code == 0 and "services stop" in output, output)
    settings.unlink()
    settings.parent.rmdir()


def test_boot_during_stop(c: checks.Checks, machine: Machine) -> None:
    """The schedule `plain` is an ordinary one here. A restored cluster is paused until it is resumed."""
    w = World(machine)
    perform(w, "start node; boot; wait 5")
    # Only the keeper of --like-cron is linked dynamically, and thus follows the virtual time.
    w.command("schedule create plain --cron @reboot --host web1 --like-cron -- /var/spool/plain 1 0")
    for boots, (stop, end) in enumerate([*STOPS, ("", "cluster resume")]):
        perform(w, "wait 5")
        if stop:
            w.command(stop)
        else:
            perform(w, "backup; stop worker; kill node")
            shutil.rmtree(NODE_DIR)
            w.command(f"restore {BACKUP} --data-dir {NODE_DIR} --node-id 1 --peer-address {PEER}")
            perform(w, "start node")
        perform(w, "shutdown; boot; wait 20; shutdown; boot; wait 70")
        before = len(w.record.starts)
        w.command(end)
        perform(w, "wait 20")
        c.equal(f"two boots during {stop or 'the pause of a restore'} cause one run afterwards",
                (before, len(w.record.starts)), (boots, boots + 1))


if __name__ == "__main__":
    generated_world.enter()
    checks.run(*checks.bind(Machine(), test_migration, test_undo_of_a_comment, test_forced_undo, test_import,
                            test_import_after_mirroring, test_piped_import, test_export, test_removal_and_image,
                            test_boot_during_stop))
