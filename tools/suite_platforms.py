"""Lists the tests of the downloads, the image and the other platforms."""
from suite import Load, Steps, Task, make_test, script_command, scripts


def tests(steps: Steps) -> list[Task]:
    return [
        *(Task(f"package.{path.stem.removeprefix('test_')}", [*script_command(path), "build/release"], Load.EXCLUSIVE,
               (steps.program, steps.previous, steps.old_programs["0.4.0"]), ("chronos",), timeout_s=3600)
          for path in scripts("tests/package/test_*.sh")),
        make_test(steps, "image.podman", "test-image"),
        make_test(steps, "image.kubernetes", "test-kubernetes"),
        make_test(steps, "portable.debian13", "test-portable", "ONLY=debian13"),
        make_test(steps, "portable.arm64", "test-portable", "ONLY=arm64"),
        make_test(steps, "limits", "limits"),
    ]
