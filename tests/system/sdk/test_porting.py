#!/usr/bin/env tools/python
"""Goal: both SDKs fail or warn where a literal port from Celery or BullMQ goes wrong, and stay silent for a program
that has chosen. Retry policies have a jitter, and a Python decorator can supply an argument.

Method: the same program runs in each language against a real node, and its warnings are compared with a list.
"""

import dataclasses
import functools
import inspect
import os
import pathlib
import re
import shutil
import subprocess
import sys
from datetime import date

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.cluster import FEATURE_LEVEL, ROOT, Cluster, temporary_directory

sys.path.insert(0, str(ROOT / "sdk/python"))
from chronos_tasks import App, Client, JobRequest, Retry, testing  # noqa: E402

PROGRAMS = ROOT / "tests/system/sdk/porting"
cluster = Cluster(1, workers=False)
client = Client(cluster.addresses, token="")


def check_warnings(c, sdk, command):
    jobs = [
        client.submit(JobRequest.task(f"{sdk}:{name}", queue=sdk))
        for name in ("retried", "retried", "long", "unchecked", "confirmed")
    ]
    env = {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": str(ROOT / "sdk/python"),
        "PYTHONDONTWRITEBYTECODE": "1",
        "CHRONOS_ADDRESS": cluster.addresses,
    }
    program = processes.start(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    checks.wait_for(lambda: program.poll() is not None or all(job.info().finished for job in jobs), 120, 0.2)
    program.terminate()
    output, errors = program.communicate()
    c.require(f"{sdk}: the program runs", program.returncode == 0, errors)
    specs = [job.info().raw["spec"] for job in jobs]
    c.equal(
        "jobs that are submitted by name have the options of their tasks",
        [(spec.get("retry", {}).get("times"), spec["run_timeout_ms"]) for spec in specs],
        [(2, 0), (2, 0), (None, -1), (1, 0), (None, 0)] if FEATURE_LEVEL >= 10 else [(None, 300_000)] * 5,
    )
    c.equal("a filter without the namespace is rejected", output, "rejected 1\n")
    c.equal(
        "the jitter reaches the node",
        next(client.jobs(task=f"{sdk}:retried")).raw["spec"]["retry"]["jitter_milli"],
        250,
    )


def test_python_warnings(c):
    check_warnings(c, "python", [sys.executable, str(PROGRAMS / "tasks.py")])
    for jitter in (0, 1.5):
        c.check(
            f"the jitter {jitter} is rejected",
            "jitter must" in error_of(JobRequest.task, "t", retry=Retry(1, jitter=jitter)),
        )
    policy = dataclasses.replace(Retry(1, jitter=0.5), times=2)
    c.check(
        "a copy keeps the jitter",
        policy == Retry(2, jitter=0.5) != Retry(2) and "jitter=0.5" in repr(policy) and hash(policy),
    )
    c.check(
        "a policy without a jitter leaves it to the cluster",
        "jitter_milli" not in JobRequest.task("t", retry=Retry(1)).spec["retry"],
    )


def test_python_rejections(c):
    """tasks.mjs makes the same checks."""

    def declare(defaults, **options):
        return error_of(App("other", defaults=defaults).task("idle", **options), lambda: None)

    for error in declare({}, retry_on=OSError), declare({"retry_on": OSError}):
        c.check("retry_on needs a policy", re.search("idle has retry_on but no retry policy.*retry=3", error), error)
    c.equal(
        "either option can be a default",
        [declare({"retry_on": OSError}, retry=1), declare({"retry": 1}, retry_on=OSError)],
        ["", ""],
    )
    errors = [declare({}, cron="0 9 */2 * tue")]
    for cron, spec in (
        ("0 9 */2 * tue", None),
        ("0 9 */2 * tue", {"day_match": "DAY_MATCH_OR"}),
        (["@daily", "0 0 9 1-7 * */2"], None),
        ("0 9 */2 * */2", None),
    ):
        for owner in App("other"), client:
            errors.append(error_of(owner.schedule, "ambiguous", cron, JobRequest.task("t"), spec=spec))
    for error in errors:
        c.check("a day field with a step needs the rule", re.search("only if both the day.*MATCH_AND", error), error)
    errors = [declare({}, cron="0 9 1-7 * tue")]
    for cron in "0 9 1-7 * tue", ["@daily", "0 0 9 1-7 * tue"]:
        errors += [error_of(owner.schedule, "either", cron, JobRequest.task("t")) for owner in (App("other"), client)]
    for error in errors:
        c.check("so do two plain day fields", re.search("if either the day.*MATCH_AND.*MATCH_OR", error), error)


def test_subclasses_of_retry(c):
    """Dataclasses that extend Retry work, whether they were written with or without its jitter."""

    @dataclasses.dataclass(frozen=True)
    class Checked(Retry):
        def __post_init__(self):
            if self.times > 5:
                raise ValueError("too many retries")

    @dataclasses.dataclass(frozen=True)
    class Scaled(Checked):
        scale: dataclasses.InitVar[int] = 1

        def __post_init__(self, scale):
            object.__setattr__(self, "times", self.times * scale)
            super().__post_init__()

    @dataclasses.dataclass(frozen=True)
    class Halved(Retry):
        def __post_init__(self, jitter):
            super().__post_init__(jitter / 2)

    @dataclasses.dataclass(frozen=True)
    class Redeclared(Retry):
        jitter: float = 0.25

    policies = Checked(2), Checked(2, jitter=0.5), Scaled(2, scale=2, jitter=0.5), Halved(2, jitter=1), Redeclared(2)
    sent = [JobRequest.task("t", retry=policy).spec["retry"] for policy in policies]
    c.equal(
        "each keeps its values",
        [(retry["times"], retry.get("jitter_milli")) for retry in sent],
        [(2, None), (2, 500), (4, 500), (2, 500), (2, 250)],
    )
    c.equal("and runs its checks", [error_of(Checked, 6), error_of(Scaled, 3, scale=2)], ["too many retries"] * 2)


def test_limits_of_the_option(c):
    for option, value, limit in (("--retry-jitter", "50", "at most 1\n"), ("--retry-factor", "0.5", "1 to 100\n")):
        errors = cluster.cli("job", "submit", option, value, "--", "true")[2]
        c.check(f"the limit of {option} has the option's unit", f"{option}: must be {limit}" in errors, errors)


def test_typescript_warnings(c):
    node_sdk.build()
    directory = pathlib.Path(temporary_directory())
    (directory / "node_modules").mkdir()
    (directory / "node_modules/chronos-tasks").symlink_to(node_sdk.SDK)
    check_warnings(c, "typescript", ["node", shutil.copy(PROGRAMS / "tasks.mjs", directory)])


def error_of(function, *args, **kwargs):
    try:
        function(*args, **kwargs)
    except (TypeError, ValueError) as error:
        return str(error)
    return ""


def test_decorators(c):
    app = App("shop")

    def supplying(*supplied, **named):
        return lambda function: functools.wraps(function)(
            lambda *args, **kwargs: function(*supplied, *args, **named, **kwargs)
        )

    def welcome(connection, day: date) -> str:
        return f"{connection} {day.year}"

    def failing(connection):
        raise KeyError

    day = date(2030, 1, 2)
    first = app.task("first", supplied=["connection"])(supplying("db")(welcome))
    explicit = app.task("explicit")(functools.wraps(welcome)(lambda day: welcome("db", day)))
    keyword = app.task("keyword", supplied=["connection"])(
        supplying(connection="db")(lambda n, *, connection: [connection, n])
    )
    passing = app.task("passing")(supplying()(welcome))
    cached = app.task("cached")(functools.lru_cache(welcome))
    nightly = app.task("nightly", cron="@daily", supplied=["connection"], retry=3, retry_on=OSError)(
        supplying("db")(failing)
    )
    c.equal(
        "the other arguments are passed and converted",
        [
            testing.run(app, request)
            for request in (
                first.request(day=day),
                explicit.request(day),
                keyword.request(1),
                passing.request("db", day),
                cached.request("db", day),
            )
        ],
        ["db 2030", "db 2030", ["db", 1], "db 2030", "db 2030"],
    )
    c.check("a missing argument is rejected with the remedy", "option supplied" in error_of(passing.request, day=day))
    c.check("an unknown name is rejected", "unexpected keyword" in error_of(first.request, day, month=1))
    c.check("a wrapper with its own parameters is checked exactly", "'day'" in error_of(explicit.request))
    swapping = functools.wraps(welcome)(lambda day, connection: welcome(connection, day))
    inputs = [app.task("swapping")(swapping).request(day, "db").spec["task"]["input"]]
    swapping.__signature__ = inspect.signature(welcome)  # type: ignore[attr-defined]
    inputs.append(app.task("restored")(swapping).request("db", day).spec["task"]["input"])
    c.equal(
        "positions follow the wrapper, or else its __signature__",
        inputs,
        [{"connection": "db", "day": "2030-01-02"}] * 2,
    )
    c.equal("a supplied argument has no position", testing.run(app, first.request(day)), "db 2030")
    c.check("with the option, a missing argument is rejected", "'day'" in error_of(first.request))
    c.check(
        "the option must name parameters",
        "no parameter 'db'" in error_of(app.task("typo", supplied=["db"]), supplying("db")(welcome)),
    )
    with testing.eager(app):
        c.equal("retry_on applies to such a task", nightly.submit().info().attempt, 1)


if __name__ == "__main__":
    checks.run(
        test_python_warnings,
        test_python_rejections,
        test_subclasses_of_retry,
        test_limits_of_the_option,
        test_typescript_warnings,
        test_decorators,
    )
