#!/usr/bin/env tools/python
"""No tick is lost, doubled or misreported while the crontabs of a host move between cron and Chronos.

Method: the host of generated_world.py, in virtual time. Its entries `plain`, `fixed` and `slow` run every minute, and
the ledger shows which scheduler has started each run.
"""
import json
import pathlib
import re
import shutil
import signal
import subprocess
import time

from tests.system.cron import generated_world
from tests.system.cron.generated_world import FIRST_LINES, WORKER_DIR, Machine, World
from tests.system.lib import checks, cron_host, processes
from tests.system.lib.cron_host import write

EVERY_MINUTE = "fixed", "plain", "slow"
REMEDY = "chronos cron enable"


def perform(w: World, sequence: str) -> None:
    for text in sequence.split("; "):
        w.perform(text)


def mirrored_host(machine: Machine) -> World:
    w = World(machine)
    w.set_up([])
    perform(w, "until 10")
    return w


def minute(w: World) -> int:
    return int(w.clock.wall // 60000 * 60)


def outcomes(w: World, name: str, after: int) -> list[str]:
    return [outcome for tick, outcome in sorted(w.history(name)) if tick > after]


def starters(w: World, name: str, after: int) -> list[str]:
    return ["chronos" if s.attempt else "cron" for s in w.record.starts if s.entry == name and s.tick > after]


def alarms(w: World) -> str:
    return "\n".join(json.loads(w.command("status -o json"))["alarms"])


def listed(output: str) -> dict[str, str]:
    """Returns the ticks of each entry in the warning of `cron disable`, without their dates."""
    return {name: re.sub(r"\d+-\d+-\d+ |:00 UTC", "", ticks)
            for name, ticks in re.findall(r"^  /etc/cron.d/\S+  (\S+)  (\d+ tick.*)", output, re.M)}


def clock(seconds: int) -> str:
    return time.strftime("%H:%M", time.gmtime(seconds))


def replacement_host(machine: Machine) -> World:
    w = mirrored_host(machine)
    perform(w, "crash; wait 30")
    w.command("worker declare-lost web1")
    shutil.rmtree(WORKER_DIR)
    w.facts.remove("enabled")
    perform(w, "boot; wait 5")
    return w


def test_replacement(c: checks.Checks, machine: Machine) -> None:
    w = replacement_host(machine)
    joined = minute(w)
    perform(w, "until 10; until 10")
    c.equal("the ticks that cron runs are cancelled", outcomes(w, "plain", joined), ["CANCELLED"] * 2)
    job = json.loads(w.ticks_page("plain"))["ticks"][0]["job_id"]
    c.check("their jobs name the remedy", REMEDY in (text := w.command(f"job get {job} -o json")), text)
    c.check("and so does check", (result := w.try_command("check"))[0] != 0 and REMEDY in result[1], result)
    perform(w, "stop worker; start worker; wait 10")
    c.check("the alarm outlasts a restart", "does not mirror its crontabs" in alarms(w), alarms(w))
    job = json.loads(w.command("schedule trigger fixed -o json"))["outcome"]["job_id"]
    perform(w, "wait 1")
    c.check("a trigger, which cron does not run, fails", "JOB_STATE_FAILED" in w.command(f"job get {job} -o json"))
    perform(w, "enable; wait 10")
    c.equal("the remedy ends the alarm", alarms(w), "")
    w.command("job retry --failed --schedule plain")
    w.command("schedule backfill plain --only-missed --from 10m --until 1s")
    perform(w, "until 10")
    c.equal("each tick has run once", starters(w, "plain", joined), ["cron", "cron", "chronos"])
    perform(w, "until 20")  # The crash has failed a run of `slow`, whose next one takes 70 seconds.
    c.check("check is OK", (result := w.try_command("check"))[0] == 0, result)


def test_replacement_with_a_pause(c: checks.Checks, machine: Machine) -> None:
    w = replacement_host(machine)
    w.command("schedule pause plain")
    plan = w.command(f"cron enable --dry-run --data-dir {WORKER_DIR}")
    c.equal("the plan names the entry that will stop", re.findall(r"(\S+) +changed; stays paused", plan), ["plain"])


def test_replacement_after_a_tick(c: checks.Checks, machine: Machine) -> None:
    w = mirrored_host(machine)
    last = minute(w)
    perform(w, "crash; wait 30")
    w.command("worker declare-lost web1")
    shutil.rmtree(WORKER_DIR)
    w.facts.remove("enabled")
    perform(w, "until 5; boot; wait 15")
    c.equal("a tick from before the boot fails, because cron has not run it", outcomes(w, "plain", last), ["LOST"])


def test_replacement_with_a_wrong_clock(c: checks.Checks, machine: Machine) -> None:
    """The host boots with a clock that is ahead, and the clock is then corrected."""
    w = mirrored_host(machine)
    perform(w, "crash; wait 30")
    w.command("worker declare-lost web1")
    shutil.rmtree(WORKER_DIR)
    w.facts.remove("enabled")
    joined = minute(w)
    perform(w, "stop node; step 180; boot")
    w.clock.set_wall(w.clock.wall - 180000)  # The operation `step` does not apply while cron runs.
    perform(w, "start node; until 10; until 10")
    c.equal("the ticks since the boot are cancelled", outcomes(w, "plain", joined), ["CANCELLED"] * 2)


def test_replacement_keeps_cron(c: checks.Checks, machine: Machine) -> None:
    w = replacement_host(machine)
    perform(w, "until 10")
    c.check("the alarm offers another remedy", "pause and delete" in alarms(w), alarms(w))
    for name in FIRST_LINES:
        w.command(f"schedule pause {name}")
        w.command(f"schedule delete {name} --yes")
    perform(w, "wait 130")
    c.equal("which ends it too", (alarms(w), w.try_command("check")[0]), ("", 0))


def test_lost_ticks_that_wait(c: checks.Checks, machine: Machine) -> None:
    """The overlap policy makes all but the first lost tick wait. They are still manual runs for the host."""
    w = mirrored_host(machine)
    last = minute(w)
    w.command("schedule update plain --overlap skip")
    w.command("schedule pause plain")
    perform(w, "until 10; until 10; until 10")
    w.command("schedule resume plain")
    w.command("schedule run-lost plain --from 10m")
    perform(w, "wait 20")
    c.equal("each lost tick runs", starters(w, "plain", last), ["chronos"] * 3)


def test_reboot_across_tick(c: checks.Checks, machine: Machine) -> None:
    """The cluster starts `plain`, and the host starts `fixed`."""
    w = mirrored_host(machine)
    w.command("schedule update plain --overlap skip")
    perform(w, "remove slow; until 20; until 20")  # A run of `slow` would delay the shutdown.
    last = minute(w)
    perform(w, "until -4; shutdown; until 10; boot; wait 20")
    c.equal("the host cancels the job", outcomes(w, "plain", last)[:1], ["CANCELLED"])
    code, problems = w.try_command("check")
    c.check("check reports both as one problem", code != 0 and "and 1 more: 1 tick did not run" in problems, problems)
    for name in "plain", "fixed":
        c.equal(f"{name} has not run", starters(w, name, last), [])
        c.check("check reports it", w.try_command(f"check {name}")[0] != 0)
        c.check("the tick is missed", clock(last + 60) in (text := w.command(f"schedule missed {name}")), text)
    c.check("lost refers to missed ticks", "schedule missed" in (text := w.command("schedule lost fixed")), text)
    for name in "plain", "fixed", "plain":
        w.command(f"schedule backfill {name} --only-missed --from 50s --until 1s")
        perform(w, "wait 2")
        c.equal(f"a backfill runs {name} once", starters(w, name, last), ["chronos"])
    perform(w, "until 20")
    c.check("a success ends the report", "plain" not in (text := w.try_command("check")[1]), text)


def test_drain_of_node_and_worker(c: checks.Checks, machine: Machine) -> None:
    """The Ansible role ends the two drains of a host in reverse order."""
    w = mirrored_host(machine)
    for command in "cluster drain 1", "worker drain web1":
        w.command(command)
        perform(w, "until 10")
    w.command("worker undrain web1")
    c.check("the last report has both ticks",
            "plain on web1: 2 ticks" in (text := w.command("cluster undrain 1")), text)


def daemon_host(machine: Machine, *commands: str) -> World:
    """Returns a host that runs `daemon`. The commands precede its boot."""
    w = World(machine)
    w.set_up([])
    perform(w, "remove slow; add daemon; wait 5")
    for command in commands:
        w.command(command)
    perform(w, "wait 2; shutdown; boot; until 10")
    return w


def daemons(w: World) -> tuple[int, int]:
    """Returns the number of starts of `daemon` by Chronos, and the number of its processes."""
    return starters(w, "daemon", 0).count("chronos"), sum(s.entry == "daemon" for s in w.open_starts.values())


def test_ignore_daemons(c: checks.Checks, machine: Machine) -> None:
    """The host starts the daemon, unless its schedule has a setting that needs the cluster."""
    for setting in [], ["schedule update daemon --overlap skip"]:
        w = daemon_host(machine, *setting)
        c.equal("the option needs --wait", w.try_command("worker drain web1 --ignore-daemons")[0], 2)
        perform(w, "add job09; until 15")  # Its run of this minute has 10 more seconds.
        before = w.clock.monotonic
        result = json.loads((text := w.command("worker drain web1 --wait --ignore-daemons --timeout 10m -o json"))
                            [text.index("{"):])
        c.check("the drain waits only for the other job", 9000 < w.clock.monotonic - before < 20000, text)
        c.equal("and lists both", ([j["ended_by_itself"] for j in result["jobs"]],
                                   [j["outcome"] for j in result["daemons"]], result["all_ended_by_themselves"]),
                ([True], ["still running on web1"], True))
        text = w.command("cluster drain 1 --wait --ignore-daemons --timeout 10m")
        c.check("so does the drain of the node", "(@reboot entry) still running on web1" in text, text)
        for drains, sequence, starts in ((["cluster undrain 1", "worker undrain web1"], "shutdown; boot; wait 20", 2),
                                         (["worker undrain web1"], "wait 40", 3)):
            perform(w, sequence)
            c.equal("the daemon waits for the end of the drain", daemons(w), (starts - 1, 0))
            for command in drains:
                w.command(command)
            perform(w, "wait 65")
            c.equal("and then runs again", daemons(w), (starts, 1))
            w.command("worker drain web1 --wait --ignore-daemons --timeout 30s")
        w.command("worker undrain web1")
        perform(w, "wait 40")
        c.equal("an early undrain does not disturb it", daemons(w), (3, 1))


def test_daemon_after_rollback(c: checks.Checks, machine: Machine) -> None:
    """The copy lists a job of the cluster as running, so the worker kills the daemon."""
    for kind in "triggered", "started by the cluster":
        if kind == "triggered":
            w = World(machine)
            w.set_up([])
            perform(w, "remove slow; add daemon; wait 15; trigger daemon; wait 6")
        else:
            w = daemon_host(machine, "schedule update daemon --overlap skip")
        perform(w, "snapshot; rollback; wait 220")
        c.equal(f"a daemon that was {kind} does not start a second time", daemons(w), (1, 0))
        c.check("and check reports it",
                (result := w.try_command("check"))[0] != 0 and "schedule trigger daemon" in result[1], result)
        perform(w, "trigger daemon; wait 10")
        c.equal("until it is triggered", (daemons(w), alarms(w)), ((2, 1), ""))
    for remedy in "acknowledge", "enable":
        w = World(machine)
        w.set_up([])
        perform(w, "remove slow; add daemon; wait 15; trigger daemon; wait 6; disable; snapshot; rollback; wait 40")
        c.check("after cron disable, check reports it",
                (result := w.try_command("check"))[0] != 0 and "entry daemon was stopped" in result[1], result)
        if remedy == "acknowledge":
            w.cron(remedy)
        else:
            perform(w, "enable; wait 15")
            c.check("after cron enable, it advises a trigger", "schedule trigger daemon" in alarms(w), alarms(w))
            perform(w, "trigger daemon")
        perform(w, "wait 15")
        c.equal(f"the advice after {remedy} ends the alarm", (alarms(w), daemons(w)[1]), ("", int(remedy == "enable")))


def test_disable_during_cleanup(c: checks.Checks, machine: Machine) -> None:
    for remedy in "acknowledge", "enable":
        w = daemon_host(machine)
        perform(w, "cleanup 20; begin worker drain; wait 12; disable")
        c.check("the command names the daemon", "entry daemon" in (text := w.record.disables[-1][1]), text)
        perform(w, "wait 25; end worker drain; wait 10")
        c.check("and so does check",
                (result := w.try_command("check"))[0] != 0 and "entry daemon was stopped" in result[1], result)
        if remedy == "acknowledge":
            perform(w, "stop worker; start worker; wait 240")
            c.check("the alarm outlasts a restart", "entry daemon was stopped" in alarms(w), alarms(w))
            w.cron(remedy)
        else:
            perform(w, remedy)
        perform(w, "wait 15")
        c.equal(f"{remedy} ends it", (alarms(w), daemons(w)[1]), ("", int(remedy == "enable")))


def test_boot_after_wrong_clock(c: checks.Checks, machine: Machine) -> None:
    w = mirrored_host(machine)
    perform(w, "remove slow; wait 5; shutdown; stop node; step 1200; boot; until 10; shutdown; step -1200; "
               "start node; boot; until 10")
    last = minute(w)
    perform(w, "until 10")
    c.check("check reports the entries that do not run", not starters(w, "fixed", last)[1:] and
            "entries with a fixed time do not run" in (text := w.try_command("check")[1]), text)
    perform(w, "wait 1200")
    c.equal("until they run again", alarms(w), "")


def host_with_waiting_ticks(machine: Machine) -> World:
    """Returns a host on which the first of three lost ticks of `slow` is running."""
    w = mirrored_host(machine)
    w.command("schedule pause slow")
    perform(w, "until 10; until 10; until 10")
    w.command("schedule resume slow")
    w.command("schedule run-lost slow --from 10m")
    perform(w, "wait 2")
    return w


def test_dropped_ticks(c: checks.Checks, machine: Machine) -> None:
    for times in "*/2", "#":
        w = host_with_waiting_ticks(machine)
        perform(w, "edit slow; wait 10")
        c.equal("a new command keeps the waiting ticks",
                (json.loads(w.command("schedule get slow -o json"))["buffered"], alarms(w)), (2, ""))
        write("/etc/cron.d/slow", f"# chronos: slow\n{times} * * * * root /var/spool/slow 2 70\n")
        perform(w, "wait 10")
        c.check("new times or a removal raise an alarm", "dropped 2 waiting ticks of slow" in alarms(w), alarms(w))
        if times != "#":
            lost = w.try_command("schedule lost slow")[1]
            c.check("the tick that has run is no longer lost", ": 2 ticks" in lost, lost)
        w.cron("acknowledge")
        perform(w, "wait 10")
        c.equal("which can be acknowledged", alarms(w), "")
    w = host_with_waiting_ticks(machine)
    c.check("cron disable lists them", "2 waiting ticks of slow" in (text := w.cron("disable")), text)
    perform(w, "wait 10")
    c.equal("without an alarm", alarms(w), "")


def test_disable_fails_halfway(c: checks.Checks, machine: Machine) -> None:
    """A file that is a mount point cannot be replaced. The worker continues before the command is repeated."""
    crontab, line = pathlib.Path("/etc/cron.d/old"), "0 0 1 1 * root true\n"
    for path in WORKER_DIR / "cron/entries", crontab:
        w = mirrored_host(machine)
        write(crontab, f"#chronos# {line}")
        perform(w, "wait 5; hold")
        cron_host.mount("--bind", "-o", "ro", path, path)
        code, output = w.try_command(f"cron disable --start-stopped --data-dir {WORKER_DIR}")
        subprocess.run(["umount", "--lazy", path], check=True)
        c.check(f"the command cannot write {path}", code == 1, output)
        perform(w, "wait 25")
        w.cron("disable")
        c.equal("its repetition leaves no hold and no commented line",
                (pathlib.Path("/run/chronos-cron-held").exists(), crontab.read_text()), (False, line))


def test_disable_without_writes(c: checks.Checks, machine: Machine) -> None:
    w = mirrored_host(machine)
    subprocess.run(["mount", "--bind", "-o", "ro", WORKER_DIR, WORKER_DIR], check=True)
    code, output = w.try_command(f"cron disable --data-dir {WORKER_DIR}")
    subprocess.run(["umount", "--lazy", WORKER_DIR], check=True)
    c.check("the command fails", code == 1 and "repeat the command" in output, output)
    c.check("but reports that cron runs the entries", "Cron runs the entries" in output, output)
    c.check("a repetition succeeds", "Cron runs the entries" in (output := w.cron("disable")), output)


def test_disable_without_worker(c: checks.Checks, machine: Machine) -> None:
    """With `until -2`, the worker still has its lease when the command runs."""
    for stop, count in ("stop worker; until 10; until 10", 2), ("until -2; kill worker; until 6", 1):
        w = mirrored_host(machine)
        last = minute(w)
        perform(w, f"{stop}; disable")
        output = w.record.disables[-1][1]
        ticks = f"2 ticks, from {clock(last + 60)} to {clock(last + 120)}" if count == 2 else \
            f"1 tick, at {clock(last + 60)}"
        c.equal("the warning has exactly the missed ticks", (listed(output), "cannot have run" in output),
                (dict.fromkeys(EVERY_MINUTE, ticks), True))
        perform(w, "until 10; partition; start worker; wait 10; stop worker; heal; until 10; start worker; wait 20")
        for name in "plain", "fixed":
            c.equal("so has the history", outcomes(w, name, last - 60), ["COMPLETED"] + ["MISSED"] * count)
        c.check("the schedules then end", not w.has_schedule("plain") and w.try_command("check")[0] == 0)
        c.equal("cron runs the later ticks", starters(w, "plain", last), ["cron"] * 2)


def test_disable_after_idle_worker(c: checks.Checks, machine: Machine) -> None:
    """A worker stores no minutes while no tick is near. The sequence starts at 12:00."""
    w = mirrored_host(machine)
    write("/etc/cron.d/rare", "# chronos: rare\n9 12 * * * root true\n# chronos: later\n30 12 * * * root false\n")
    perform(w, "remove plain; remove fixed; remove slow; until 10; until 10; kill worker")
    write("/etc/cron.d/other", "# chronos: never\n0 0 1 1 * root sync\n")
    perform(w, "wait 420; disable")
    c.equal("the warning names only the entry that was due", listed(w.record.disables[-1][1]),
            {"rare": "1 tick, at 12:09"})
    perform(w, "start worker; wait 20")
    c.equal("and so does the history", (outcomes(w, "rare", 0), outcomes(w, "later", 0)), (["MISSED"], []))


def test_disable_after_cron(c: checks.Checks, machine: Machine) -> None:
    w = mirrored_host(machine)
    last = minute(w)
    perform(w, "stop worker; start cron; until 10; disable")
    c.check("the warning does not deny a run of cron", "may not have run" in w.record.disables[-1][1],
            w.record.disables[-1][1])
    perform(w, "start worker; wait 20")
    c.equal("nor does the history", (starters(w, "plain", last), outcomes(w, "plain", last)),
            (["cron"], ["UNRECORDED"]))


def test_stop_after_enable(c: checks.Checks, machine: Machine) -> None:
    """The worker is stopped before it has noticed the first handover, and directly after a later one."""
    w = World(machine)
    w.write_crontab("plain", True)
    perform(w, "start node; boot; wait 3; freeze worker")
    w.take_over()
    w.programs["worker"].terminate()
    w.facts.discard("worker")
    for pid in w.frozen.pop("worker"):
        processes.signal_pid(pid, signal.SIGCONT)
    for handover in "first", "second":
        w.await_exit(w.programs["worker"], "the worker")
        last = minute(w)
        perform(w, "until 20; start worker; wait 10")
        c.equal(f"the minute after the {handover} handover is caught up", starters(w, "plain", last), ["chronos"])
        perform(w, "disable; wait 5; until 10")
        w.take_over()
        w.facts.discard("worker")
        w.programs["worker"].terminate()


if __name__ == "__main__":
    generated_world.enter()
    checks.run(*checks.bind(Machine(), test_replacement_after_a_tick, test_replacement_with_a_wrong_clock,
                            test_replacement, test_replacement_with_a_pause, test_replacement_keeps_cron,
                            test_disable_without_worker,
                            test_disable_after_idle_worker, test_disable_after_cron, test_stop_after_enable,
                            test_lost_ticks_that_wait, test_reboot_across_tick, test_disable_without_writes,
                            test_drain_of_node_and_worker, test_ignore_daemons, test_daemon_after_rollback,
                            test_disable_during_cleanup, test_boot_after_wrong_clock, test_dropped_ticks,
                            test_disable_fails_halfway))
