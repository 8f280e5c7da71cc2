#!/usr/bin/env tools/python
"""The workers of both SDKs check their declared schedules.

Goal: "The check of declared schedules" in docs/reference/sdks.md holds in the cases that
test_deploy_generated.py does not draw: limited tokens, an outage, a held upgrade, many schedules and later checks.
Method: real workers on real nodes. test_node_missing_schedules.c and test_alarm_advice.py test the times of the alarm.
"""
import pathlib
from collections.abc import Iterable

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.checks import Checks, poll_for
from tests.system.lib.cluster import temporary_directory
from tests.system.lib.fixture import Fixture
from tests.system.schedules.deploy_apps import WORKER_QUEUE, Program, Python, TypeScript

WAIT_S = 30
INTERVAL_S = 60  # between two checks of a worker
MANY = 10_000


def release(program: Program, names: Iterable[str], cron: str = "@manual") -> None:
    program.write({"jobs": [{"name": name, "cron": cron, "input": {"job": name}, "description": ""} for name in names]})


def programs(w: Fixture, prefix: str, *names: str) -> list[Program]:
    """Returns an app of each SDK that declares these schedules."""
    env = {"CHRONOS_ADDRESS": w.cluster.addresses, "HOME": str(w.dir)}
    result = [sdk(f"{prefix}-{sdk.__name__}", pathlib.Path(temporary_directory()), env) for sdk in (Python, TypeScript)]
    for program in result:
        release(program, names)
    return result


def synchronize(c: Checks, program: Program) -> None:
    code, output = program.synchronize([])
    c.require(f"{program.app} is synchronized", code == 0, output)


def check_refusal(c: Checks, program: Program, worker: processes.Process, names: str) -> None:
    c.check(f"{program.app} refuses to start, and names the schedules and the command",
            worker.wait(WAIT_S) == 1 and f"{names}; " in program.log() and program.remedy in program.log()
            and "is ready" not in program.log(), program.log())


def test_unreachable(c: Checks, w: Fixture) -> None:
    fresh, synchronized, stopped = (programs(w, prefix, "purge") for prefix in ("fresh", "known", "stopped"))
    for program in synchronized:
        synchronize(c, program)
    w.node.kill()
    w.node.wait(WAIT_S)
    workers = {program: program.start_worker() for program in (*fresh, *synchronized, *stopped)}
    for program in workers:
        c.check(f"{program.app} waits for the cluster", program.logs("cannot reach the cluster"), program.log())
    for program in stopped:
        workers[program].terminate()
        c.equal(f"{program.app} can be stopped meanwhile", workers[program].wait(WAIT_S), 0)
    w.node.start()
    w.cluster.await_ready()
    for program in fresh:
        check_refusal(c, program, workers[program], f"{program.app}.purge")
    for program in synchronized:
        c.check(f"{program.app} starts without a warning",
                program.logs("is ready") and "declared" not in program.log(), program.log())
        workers[program].terminate()


def test_differences(c: Checks, w: Fixture) -> None:
    for program in programs(w, "edited", "purge"):
        synchronize(c, program)
        release(program, ["purge"], "@daily")
        code, log = program.try_worker([])
        c.check(f"{program.app} reports other times",
                code == 0 and f"other times in the cluster: {program.app}.purge" in log, log)
        release(program, ["two words"])
        code, log = program.try_worker([])
        c.check(f"{program.app} rejects an invalid name", code == 1 and "declares an invalid schedule" in log, log)


def test_many(c: Checks, w: Fixture) -> None:
    for program in programs(w, "many", *(f"customer-{i}" for i in range(MANY))):
        check_refusal(c, program, program.start_worker(), f"customer-19 and {MANY - 20} more")


def test_later_deletion(c: Checks, w: Fixture) -> None:
    workers = {}
    for program in programs(w, "later", "purge"):
        synchronize(c, program)
        workers[program] = program.start_worker()
        c.require(f"{program.app} starts", program.logs("is ready"), program.log())
        w.cli("schedule", "delete", f"{program.app}.purge")
    for program, worker in workers.items():
        c.check(f"{program.app} notices the deletion",
                program.logs(f"missing from the cluster: {program.app}.purge", INTERVAL_S + WAIT_S), program.log())
        worker.terminate()
        c.equal(f"{program.app} stops", worker.wait(WAIT_S), 0)
        c.equal(f"{program.app} can restart", program.try_worker([])[0], 0)
    c.check("the workers have not revived it", "later-" not in w.cli("schedule", "list"))


def test_tokens_during_hold(c: Checks) -> None:
    w = Fixture(1, ["--cluster.hold_level", "9"], workers=False)
    c.require("the level is held", poll_for(lambda: w.client.status().feature_level == 9, WAIT_S))
    roles = {"worker": ["--role=worker"], "app": ["--role=submitter", "--kind=task", "--allow=work"]}
    tokens = [w.cli("token", "create", name, *options, f"--queue={WORKER_QUEUE}").strip()
              for name, options in roles.items()]
    admin = w.cluster.token = w.cli("token", "create", "root", "--role=admin").strip()
    w.cli("auth", "enable")
    for program, token in zip(programs(w, "held", "purge"), tokens):
        program.env["CHRONOS_TOKEN"] = token
        check_refusal(c, program, program.start_worker(), f"{program.app}.purge")
        program.env["CHRONOS_TOKEN"] = admin
        synchronize(c, program)
        release(program, ["purge", "report"], "@daily")
        for program.env["CHRONOS_TOKEN"] in tokens:
            code, log = program.try_worker([])
            c.check(f"with a token for another queue, {program.app} names only the missing schedule",
                    code == 0 and f"missing from the cluster: {program.app}.report;" in log
                    and "other times" not in log, log)


if __name__ == "__main__":
    node_sdk.build()
    checks.run(*checks.bind(Fixture(1, workers=False), test_unreachable, test_differences, test_many,
                            test_later_deletion), test_tokens_during_hold)
