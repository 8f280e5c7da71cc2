#!/usr/bin/env tools/python
"""Goal: eager() behaves like a cluster in both SDKs, or raises an error that says that it cannot.

Method: each SDK runs the table in eager/scenarios.py on a real node, and again inside eager(). The two journals must
be the same, apart from the ids of jobs and the wording of errors. The table states the node's outcome, so that a
scenario cannot pass by failing in the same way twice. SCENARIO=TEXT selects scenarios by their titles.
"""

import asyncio
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory
from tests.system.sdk.eager.scenarios import SCENARIOS

sys.path.insert(0, str(ROOT / "sdk/python"))

from chronos_tasks import App, testing  # noqa: E402

DRIVERS = ROOT / "tests/system/sdk/eager"
SELECTED = [scenario for scenario in SCENARIOS if os.environ.get("SCENARIO", "") in scenario["title"]]
directory = pathlib.Path(temporary_directory())
table = directory / "scenarios.json"
table.write_text(json.dumps(SELECTED), encoding="ascii")


def observe(c, command, mode, address, worker_command=None):
    """Returns the events of each scenario by its title."""
    (directory / "journal").write_text("", encoding="ascii")
    env = {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": str(ROOT / "sdk/python"),
        "PYTHONDONTWRITEBYTECODE": "1",
        "CHRONOS_ADDRESS": address,
        "JOURNAL": str(directory / "journal"),
    }
    worker = worker_command and processes.start(worker_command, env=env, stderr=subprocess.DEVNULL)
    code, _, errors = processes.run([*command, mode, str(table)], seconds=300, env=env)
    if worker:
        worker.terminate()
        worker.wait()
    c.require(f"the table runs with {mode}", code == 0, errors[-3000:])
    found = {scenario["title"]: [] for scenario in SELECTED}
    for title, *event in map(json.loads, pathlib.Path(env["JOURNAL"]).read_text(encoding="utf-8").splitlines()):
        found[title].append(event)
    return found


def comparable(scenario, events):
    """Returns the events of each actor, with names in place of ids and without messages."""
    labels = {}
    for _, label, job_id in sorted(event for event in events if event[0] == "ids"):
        labels.setdefault(job_id, label)
    text = re.sub(
        r'"([\w-]+)"', lambda word: f'"<{labels[word[1]]}>"' if word[1] in labels else word[0], json.dumps(events)
    )
    events = json.loads(
        text, object_hook=lambda fields: {name: value for name, value in fields.items() if name != "message"}
    )
    actors = {actor: [event[1:] for event in events if event[0] == actor] for actor, *_ in events if actor != "ids"}
    actors["on_success"] = sorted(actors.get("on_success", []))
    return {**actors, "order": [event for event in events if scenario["ordered"] and event[1] in ("start", "end")]}


def compare(c, sdk, command, worker_command=None):
    # On a busy machine, a worker can release a job that it has not started. That changes the numbers of its attempts.
    for _ in range(5):
        address = Cluster(1, flags=("--worker.heartbeat_interval", "250ms"), workers=False).addresses
        real = observe(c, command, "node", address, worker_command)
        if not re.search("ATTEMPT_END_(?!FAILED|SNOOZED)", json.dumps(real)):
            break
    fake = observe(c, command, "eager", address)
    for scenario in SELECTED:
        title = scenario["title"]
        states = {f"{actor.split()[-1]}={state}" for actor, state, *_ in real[title] if actor.startswith("state of ")}
        expected, got = comparable(scenario, real[title]), comparable(scenario, fake[title])
        if states != set(scenario["states"].split()):
            c.equal(f"{sdk}: the node's outcome of {title}", states, scenario["states"])
        if sdk in scenario["declined_by"]:
            c.check(
                f"{sdk} declines: {title}",
                any(
                    "eager()" in text and re.search(scenario["error"], text)
                    for text in re.findall(r'"message": "[^"]*', json.dumps(fake[title]))
                ),
                str(fake[title])[:1000],
            )
        else:
            c.check(
                f"{sdk} agrees: {title}",
                got == expected,
                "".join(
                    f"\n  {actor}:\n    node  {expected.get(actor)}\n    eager {got.get(actor)}"
                    for actor in sorted({*expected, *got})
                    if expected.get(actor) != got.get(actor)
                ),
            )


def test_python(c):
    command = [sys.executable, str(DRIVERS / "driver.py")]
    compare(c, "python", command, [*command, "worker"])


def test_asyncio(c):
    """The table has only synchronous handlers."""
    app, failures, tasks = App(namespaced=False), [], []

    @app.task(retry=2, on_failure=lambda error, _: failures.append(type(error)))
    async def cancel_own_task():
        task = asyncio.create_task(asyncio.sleep(3600))
        task.cancel()
        await task

    @app.task(retry=2)
    async def cancel_caller():
        tasks[0].cancel()
        await asyncio.sleep(3600)

    @app.task
    async def leave_task(is_cancelled):
        tasks.append(asyncio.create_task(asyncio.sleep(3600)))
        if is_cancelled:
            tasks[-1].cancel()

    async def submit_and_be_cancelled():
        tasks.append(asyncio.create_task(app.async_client.submit(cancel_caller.request())))
        await asyncio.wait(tasks)

    with testing.eager(app, exact=True):
        info = cancel_own_task.submit().info()
        asyncio.run(submit_and_be_cancelled())
        leave_task.submit(True)
    c.equal("a handler's own CancelledError is its failure", (info.state, info.attempt, failures),
            ("failed", 3, [asyncio.CancelledError]))
    c.check("the cancellation of the submitting task propagates", tasks[0].cancelled())
    message = ""
    try:
        with testing.eager(app, exact=True):
            leave_task.submit(False)
    except RuntimeError as error:
        message = str(error)
    c.check("a task that ends with a synchronous submit is a difference", "left running" in message, message)


def test_typescript(c):
    node_sdk.build()
    (directory / "node_modules").mkdir()
    (directory / "node_modules/chronos-tasks").symlink_to(node_sdk.SDK)
    compare(c, "typescript", ["node", shutil.copy(DRIVERS / "driver.mjs", directory)])


if __name__ == "__main__":
    checks.run(test_python, test_asyncio, test_typescript)
