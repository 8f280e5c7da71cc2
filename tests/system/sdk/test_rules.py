#!/usr/bin/env tools/python
"""The SDKs accept exactly the submits that the node accepts.

Goal: the outbox and capture() neither keep a job that can never run, nor reject one that can. Method: seeded requests
with values at and beyond each limit go to a real node and to the validation of both SDKs. They contain nothing that
only the node checks (tools/generate/sdk_rules.py).
"""
import itertools
import json
import os
import random
import subprocess
import sys
from typing import Any, Iterator

from tests.system.lib import checks, node_sdk
from tests.system.lib.cluster import ROOT
from tests.system.lib.fixture import Fixture
from tests.system.lib.task_worker import post

Json = dict[str, Any]
SEED, COMBINATIONS, SELECTORS = 60, 800, 500
PAYLOADS: list[Json] = [{"task": {"name": "t"}}, {"shell": "true"}, {"command": {"argv": ["true"]}}, {"noop": {}},
                        {"http": {"url": "http://127.0.0.1/"}}, {"batch": {}}, {"container": {"image": "busybox"}},
                        {"approval": {}}]
# These values are valid for their fields, so that their combinations reach the rules between fields.
VALID: dict[str, list[Any]] = {
    "env": [{"A": "1"}], "secrets": [{"A": "db"}, {"B": "db"}], "secret_files": [{"A": "db"}, {"B": "db"}],
    "env_file": ["/e"], "user": ["u"], "working_dir": ["~", "/w"], "like_cron": [True], "leave_running": [True],
    "ok_exit_codes": [[1]], "mail_to": ["u"], "memory_bytes": [2**20], "cpu_milli": [10], "tasks": [1], "host": ["h"],
    "limits_optional": [True], "run_on": ["RUN_ON_EACH"], "run_at_ms": [1], "delay_ms": [5, 9], "max_delay_ms": [5, 9],
    "after": [["j1z"]], "after_run": [["j1z"]], "in_batch": ["j1z"], "when": ["DEPENDENCY_RULE_ALL_DONE"],
    "max_attempts": [2, 3], "retry": [{}, {"delay_ms": 5, "max_delay_ms": 4}, {"delay_ms": 5, "max_delay_ms": 5}],
    "unique": [{"key": "k"}, {"key": "r", "on_conflict": "UNIQUE_CONFLICT_REPLACE"},
               {"key": "w", "on_conflict": "UNIQUE_CONFLICT_WAIT"}], "labels": [{"a": ""}]}
STRINGS = ["", " ", "a", "A", "-a", "7", "a b", "a/b", "/a", "~", "~a", "~/a", "é", "a\n", "\t", "\x7f", "\x85",
           "a\x00", "\ud800", "CHRONOS_A", "HEAD", "CONNECT", "j1z", "j1i", "j10", "j2z", "#0", "jdf" + "z" * 12,
           "jdg" + "z" * 12]
OTHER_TYPES: list[Any] = [None, 7, 1.5, True, False, "x", [], [None], {}, {"a": 7}]
# Only the node knows the syntax of these fields, or the cluster's secrets.
OPAQUE = ("url", "headers", "secret_headers", "sign_with", "image", "mounts", "secrets", "secret_files")

PYTHON = """import json, sys
from chronos_tasks._common.validate import problem
print(json.dumps([problem(request) for request in json.load(sys.stdin)]))"""
TYPESCRIPT = """import { readFileSync } from 'node:fs';
import { problem } from './src/common/validate';
console.log(JSON.stringify(JSON.parse(readFileSync(0, 'utf8')).map((request) => problem(request) ?? null)));"""


def values(rule: Json, messages: Json) -> Iterator[Any]:
    """Yields values for one field that are at and beyond its limits."""
    one: list[Any] = []
    if rule["type"] == "message":
        base = {"Task": {"name": "t"}, "Http": {"url": "http://127.0.0.1/"}, "Container": {"image": "busybox"},
                "Unique": {"key": "k"}}.get(rule["message"], {})
        one = [{**base, name: value} for name, field in messages[rule["message"]].items() if name not in OPAQUE
               for value in values(field, messages)] + [{**base, "unknown": 1}]
    elif rule["type"] == "int":
        one = [n + step for n in [0, -1, *rule["range"]] if abs(n) < 2**52 for step in (-1, 0, 1)] + ["300"]
    elif rule["type"] == "enum":
        one = [*rule["values"], 1, len(rule["values"])]
    elif rule["type"] == "json":
        one = ["a" * (rule["max_bytes"] - n) for n in (1, 2)] + [json.loads("[" * n + "]" * n) for n in (128, 129)]
    elif rule["type"] == "string":
        size = rule.get("max_bytes", 0)
        one = STRINGS + ["a" * size, "a" * (size + 1), "é" * (size // 2 + 1)]
    counts = [rule["max_items"], rule["max_items"] + 1] if "max_items" in rule else []
    if rule.get("shape") == "list":
        item, first = (300, []) if rule["type"] == "int" else ("j1z", ["true"] * rule.get("required", False))
        one = [[*first, x] for x in one] + [[x] for x in STRINGS] + [[item] * n for n in counts]
    elif rule.get("shape") == "map":
        keys = STRINGS + ["a" * (rule["max_key_bytes"] + n) for n in (0, 1)]
        one = [{"a": x} for x in one] + [{x: "a"} for x in keys] + [{f"a{i}": "" for i in range(n)} for n in counts]
    yield from one + OTHER_TYPES


def requests() -> list[Json]:
    rng = random.Random(SEED)
    tables: Json = {}
    exec((ROOT / "sdk/python/chronos_tasks/_common/rules.py").read_text(encoding="utf-8"), tables)
    messages = tables["MESSAGES"]
    specs: list[Json] = [{}, {"shell": "true", "runTimeoutMs": 5}, {"shell": "true", "unknown": 1}]
    for name, rule in messages["JobSpec"].items():
        base = {} if rule.get("oneof") else {"shell": "true"}
        specs += [{**base, name: value} for value in values(rule, messages) if name not in OPAQUE]
    specs += [{"shell": "true", name: {key: value}} for name in ("secrets", "secret_files")
              for key, value in (("1", "db"), ("CHRONOS_A", "db"), ("A", ""), ("A", "a b"))]
    http = [{"method": "HEAD"}, {"body": "b"}, {"send_inputs": True}, {"no_result": True}, {"require_result": True}]
    specs += [{"http": {"url": "http://127.0.0.1/", **a, **b}} for a, b in itertools.combinations(http, 2)]
    specs += [{"shell": "true", a: x, b: y} for a, b in itertools.combinations(VALID, 2)
              for x in VALID[a] for y in VALID[b]]
    specs += [{"noop": {}, "unique": VALID["unique"][1], "delay_ms": 5, "max_delay_ms": n} for n in (4, 5)]
    for _ in range(COMBINATIONS):
        payloads = rng.sample(PAYLOADS, rng.choice([1] * 6 + [2]))
        names = rng.sample(sorted(VALID), rng.randint(1, 3)) + rng.choice([[], [], ["unique", "delay_ms"]])
        specs.append({key: value for payload in payloads for key, value in payload.items()}
                     | {name: rng.choice(VALID[name]) for name in names})
    words = ["a", "a", "a", " ", " ", ",", "!", "=", "=b", "!=", " in", " not", "in", "(", ")", "(b, c)"]
    specs += [{"noop": {}, "require": "a" * rng.randint(0, 1) + "".join(rng.choices(words, k=rng.randint(1, 5)))}
              for _ in range(SELECTORS)]
    keys = values(messages["SubmitJobRequest"]["idempotency_key"], messages)
    return [{"spec": spec} for spec in specs] + [{"spec": {"noop": {}}, "idempotency_key": key} for key in keys] + [{}]


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(1, workers=False)
        self.cli("secret", "set", "db", stdin=b"value")
        self.requests = requests()
        responses = (post(self.node.address, "jobs", request)[1] for request in self.requests)
        self.problems = [x["detail"] if x.get("code") == "INVALID_ARGUMENT" else None for x in responses]

    def compare(self, c: checks.Checks, command: list[Any], **options: Any) -> None:
        problems = json.loads(subprocess.check_output(command, input=json.dumps(self.requests).encode(), **options))
        rows = zip(self.requests, self.problems, problems, strict=True)
        wrong = [f"{body!a:.200}: node: {node}; SDK: {sdk}" for body, node, sdk in rows if bool(node) != bool(sdk)]
        c.check(f"all {len(problems)} verdicts are those of the node", not wrong, "\n".join(wrong[:40]))


def test_coverage(c: checks.Checks, w: World) -> None:
    accepted = w.problems.count(None) / len(w.problems)
    c.check("the node accepts many requests and rejects many", 0.2 < accepted < 0.8, accepted)


def test_python(c: checks.Checks, w: World) -> None:
    w.compare(c, [sys.executable, "-B", "-c", PYTHON], env=os.environ | {"PYTHONPATH": str(ROOT / "sdk/python")})


def test_typescript(c: checks.Checks, w: World) -> None:
    program = w.dir / "validate.cjs"
    subprocess.run(["node_modules/.bin/esbuild", "--bundle", "--platform=node", "--log-level=error",
                    f"--outfile={program}"], input=TYPESCRIPT.encode(), cwd=node_sdk.SDK, check=True)
    w.compare(c, ["node", program])


def main() -> None:
    node_sdk.build()
    w = World()
    checks.run(*checks.bind(w, test_coverage, test_python, test_typescript), on_failure=w.cluster.print_logs)


if __name__ == "__main__":
    main()
