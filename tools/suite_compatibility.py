"""Lists the tests that involve the newest release: the examples of its manual, and the upgrades from it."""
import dataclasses
import shlex
from collections.abc import Iterator

from suite import CHRONOS, ROOT, Load, Steps, Task, releases, script_command, scripts


def example_tests(steps: Steps) -> Iterator[Task]:
    for path in scripts("tests/released/test_*"):
        yield Task(f"released.{path.stem.removeprefix('test_')}", [*script_command(path), CHRONOS], Load.TIMED,
                   (steps.program,), ("chronos",))


def on_held_cluster(test: Task) -> Task:
    """Returns the same system test with nodes that hold the feature level of the newest release."""
    _, level, _ = releases()[0].version.split(".")
    return dataclasses.replace(test, name=f"held.{test.name.removeprefix('system.')}",
                               command=["env", f"CHRONOS_SERVER_CLUSTER_HOLD_LEVEL={level}", *test.command])


def upgrade_tests(steps: Steps) -> Iterator[Task]:
    # This step only saves time in the exclusive test, which runs the same script and reports any failure.
    previous_sdk = Task("previous_sdk", ["sh", "-c", 'old=$(tools/previous_release.sh) && '
                                         '"${old%/build/chronos}/sdk/typescript/build.sh" || true'],
                        needs=(steps.previous,), is_test=False)

    def from_previous(name: str, script: str, load: Load, *needs: Task, variable: str = "") -> Task:
        return Task(name, ["sh", "-c", f'old=$({shlex.join(steps.previous.command)}) && {variable} exec "$@" "$old"',
                           "sh", *script_command(ROOT / "tests/upgrade" / script), CHRONOS],
                    load, (steps.program, steps.previous, *needs), ("chronos",))

    yield from_previous("upgrade", "test_upgrade.py", Load.EXCLUSIVE, previous_sdk)
    yield from_previous("upgrade.held", "test_upgrade.py", Load.EXCLUSIVE, previous_sdk, variable="HOLD=1")
    yield from_previous("upgrade.faults", "test_released_faults.py", Load.EXCLUSIVE, previous_sdk)
    yield from_previous("upgrade.users", "test_upgrade_users.py", Load.TIMED)
    yield from_previous("held_upgrade.defaults", "test_changed_defaults.py", Load.TIMED)
    yield from_previous("held_upgrade.single", "test_held_upgrade.py", Load.TIMED, variable="NODES=1")
    yield from_previous("held_upgrade.cluster", "test_held_upgrade.py", Load.TIMED, variable="NODES=3")


def tests(steps: Steps, own: list[Task]) -> list[Task]:
    """`own` has the tests of today's tree."""
    # system.hold sets and removes its own holds.
    held = (on_held_cluster(test) for test in own if test.name.startswith("system.") and test.name != "system.hold")
    return [*example_tests(steps), *held, *upgrade_tests(steps)]
