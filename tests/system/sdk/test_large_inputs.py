#!/usr/bin/env tools/python
"""Inputs of all sizes arrive equal through both SDKs, which divide a large response without parsing it.

The generated values contain the texts at which a response is divided. The shortcuts of the Python SDK are also compared
with a round trip through the json module.
"""
import enum
import importlib
import json
import os
import pathlib
import random
import sys
from typing import Any

from tests.system.lib import checks, node_sdk, processes
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

SDK = ROOT / "sdk/python"
TEXTS = ["plain words ", "größer", "注文", "👍", "\n", "\\", '"', ',"queue":"', ',"input":',
         '"assignments":[', "]\n", "\u2028"]
KEYS = ["a", "queue", "input", "attempt", "task", "is_cut", "é"]
NOT_JSON = [(1,), {1: 2}, float("nan"), float("inf"), "\ud800", {"\ud800": 1}, b"", {1}, enum.IntEnum("Size", "S")(1)]


def generate(rng: random.Random, size: int, strangers: list[Any] | None = None) -> Any:
    """Returns a value of roughly this size. If it contains some of the `strangers`, they are removed from the list."""
    if strangers and rng.random() < 0.05:
        return strangers.pop()
    if size < 20:
        return rng.choice([None, True, -7, 0.25, "", [], {}, rng.choice(TEXTS)])
    if rng.random() < 0.4:
        return "".join(rng.choices(TEXTS[:rng.randint(1, len(TEXTS))], k=size // 12))
    keys = rng.sample(KEYS, rng.randint(1, len(KEYS)))
    members = {key: generate(rng, size // len(keys) // 2, strangers) for key in keys}
    return members if rng.random() < 0.5 else list(members.values())


def sdk_module(name: str) -> Any:
    sys.path.insert(0, str(SDK))
    return importlib.import_module(f"chronos_tasks.{name}")


def test_inputs_arrive(c: checks.Checks) -> None:
    rng, path = random.Random(1), pathlib.Path(temporary_directory(), "cases.json")
    cases = [{"value": generate(rng, rng.choice([0, 100, 3000, 20_000, 200_000])),
              "labels": {"a": "1", "queue": "2"} if n % 50 == 0 else {}} for n in range(300)]
    path.write_text(json.dumps(cases), "ascii")
    cluster = Cluster(1, workers=False)
    env = {"PATH": os.environ["PATH"], "CHRONOS_ADDRESS": cluster.addresses, "PYTHONPATH": str(SDK)}
    for language, command in (("Python", [sys.executable, pathlib.Path(__file__).with_name("large_input_tasks.py")]),
                              ("TypeScript", ["node", node_sdk.install() / "large_inputs.mjs"])):
        code, out, err = processes.run([*command, path], seconds=120, env=env)
        c.check(f"{language}: no input has changed", (code, out.strip()) == (0, "[]"), out + err)
    cluster.stop()


def test_python_responses(c: checks.Checks) -> None:
    rng, parse, wrong, unparsed = random.Random(2), sdk_module("_worker.response").parse_response, [], 0
    for case in range(500):
        assignments = [{"attempt": {"job_id": f"j{n}", "attempt": 1}, "task": "t",
                        **({"input": generate(rng, rng.choice([10, 8000]))} if rng.random() < 0.8 else {}),
                        "queue": "q",
                        **({"inputs": generate(rng, rng.choice([50, 8000]))} if rng.random() < 0.3 else {})}
                       for n in range(rng.randint(1, 4))]
        lines = ",\n".join(json.dumps(each, ensure_ascii=False, separators=(",", ":")) for each in assignments)
        response = parse(bytearray(f'{{"cursor":"c","assignments":[\n{lines}\n],"level":10}}\n'.encode()))
        for each in response["assignments"]:
            if isinstance(each.get("input"), bytes):
                each["input"], unparsed = json.loads(each["input"]), unparsed + 1
        if response != {"cursor": "c", "assignments": assignments, "level": 10}:
            wrong.append(case)
    c.equal("each response has the same content", wrong, [])
    c.check("large inputs are left to the handler's process", unparsed > 100, unparsed)


def test_python_copies(c: checks.Checks) -> None:
    rng, plain_copy, wrong = random.Random(3), sdk_module("_common.jobs").plain_copy, []
    for case in range(2000):
        strangers = [rng.choice(NOT_JSON)]
        value = [generate(rng, 500, strangers)]
        expected = json.loads(json.dumps(value)) if strangers else None
        try:
            copy = plain_copy(value)
        except (TypeError, ValueError):
            copy = None
        if strangers and isinstance(value[0], (list, dict)):
            value[0].clear()
        if copy != expected:
            wrong.append(case)
    c.equal("exactly the plain values are copied, and a copy is independent", wrong, [])


if __name__ == "__main__":
    checks.run(test_inputs_arrive, test_python_responses, test_python_copies)
