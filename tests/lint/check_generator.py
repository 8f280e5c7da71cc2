#!/usr/bin/python3
"""A mistake in an annotation stops the build with the file, the line and the problem. A feature level produces gates
and documentation only if a working cluster can be below it.

Method: each case changes strings in a copy of proto/ and runs the generators on that copy.
"""
import pathlib
import re
import shutil
import sys
import tempfile
from typing import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tools/generate"))

from generate import OUTPUTS  # noqa: E402
from reference import job_spec_page, routes_page  # noqa: E402
from schema import LEVEL_MIN, Schema  # noqa: E402
from sdk_types import types  # noqa: E402

JOB, SERVICE, COMMAND = "v1/job.proto", "v1/job_service.proto", "internal/v1/command.proto"
QUEUE = "v1/queue_service.proto"
# file, old text, new text, part of the error
CASES = [
    (QUEUE, "@level 6 @stored_as key_rate", "@level 6", "each need the field `uint32 rate_per_key_starts`"),
    (QUEUE, "uint64 max_pending = 4;", "uint32 max_pending = 4;", "each need the field `uint32 max_pending`"),
    (COMMAND, "int64 scale_up_within_ms = 28;", "int64 scale_up_within_ms = 99;", "needs a number below 31"),
    (QUEUE, "bool fair = 3;", "string fair = 3;", "must be a number, a bool or a message"),
    (JOB, "@default 3 @max 100", "@default 3 @maximum 100", "max_attempts: unknown annotation @maximum"),
    (JOB, "@default 3 @max 100", "@default 300 @max 100", "@default is outside"),
    (JOB, "@default 3 @max 100", "@max 5m", "expected a number"),
    (JOB, "@default 3 @max 100", "@max 100 @max 10", "@max is given twice"),
    (JOB, "@default 3 @max 100", "@max_bytes 100", "@max_bytes does not apply"),
    (JOB, "@default 3 @max 100", "@max 2^40", "fits the field's type"),
    (JOB, "@default 3 @max 100", "@like JobSpec.nothing", "@like JobSpec.nothing"),
    (JOB, "@option --kill-grace TIME:", "@option kill-grace", "expected `@option"),
    (JOB, "  Retry retry = 20;", "  Retry retry = 20;\n  bool fast = 99;", "needs a comment"),
    (JOB, "  Retry retry = 20;", "  Retry retry = 20;\n  bool fast = 99;  // It is fast.", "fast: expected `@option"),
    (SERVICE, "@role submitter @scope submit ", "@scope submit ", "SubmitJob: @role must be one of"),
    (SERVICE, "@role submitter @scope submit ", "@role submitter ", "SubmitJob: @scope is required"),
    (SERVICE, "@write keyed @role submitter @scope submit ", "@role submitter @scope submit ", "@read and @write"),
    (SERVICE, "@http POST /v1/jobs/batch", "", "SubmitJobs: @http is required"),
    (SERVICE, "@http POST /v1/jobs/batch", "@http POST /v1/jobs", "another method has this route"),
    (SERVICE, "@http POST /v1/jobs/batch", "@http GET /v1/jobs/batch", "a write cannot use GET"),
    (SERVICE, "/v1/jobs/{job_id}/cancel", "/v1/jobs/{id}/cancel", "CancelJobRequest has no field id"),
    (SERVICE, "/v1/jobs/cancel @filter", "/v1/jobs/cancel", "CancelJobs: a write with a page_token needs @filter"),
    (SERVICE, "/v1/jobs/cancel @filter", "/v1/jobs/cancel @filter @explicit colour", "@explicit must be one of"),
    (COMMAND, "@summary level={level}", "@summary level={lvl}", "no printable field lvl"),
]
GENERATORS = OUTPUTS | {"job-spec.md": job_spec_page, "http-routes.md": routes_page, "schema.ts": types}
# Each place where an output shows the level <N> of the field max_attempts or the method SubmitJobs.
GATES = [
    ("schema_limits.h", r"#define SCHEMA_JOB_SPEC_MAX_ATTEMPTS_LEVEL <N>\n"),
    ("method_table.h", r'"SubmitJobs",.* \.level = <N>,'),
    ("openapi.json", r'"max_attempts":\{[^{}]*"x-feature-level":<N>\b'),
    ("openapi.json", r'"max_attempts":\{[^{}]*It requires feature level <N>\.'),
    ("openapi.json", r'"operationId":"SubmitJobs",[^{}]*It requires feature level <N>\.'),
    ("types.ts", r"It requires feature level <N>\. \*/\n  max_attempts:"),
    ("schema.ts", r"It requires feature level <N>\. \*/\n  maxAttempts\b"),
    ("forms.ts", r'"key": "max_attempts",[^{}]*"level": <N>\b'),
    ("forms.ts", r'methodLevels.*"SubmitJobs": <N>\b'),
    ("job-spec.md", r"\| Level \|.*\n(\|.*\n)*\| `max_attempts` .*\| <N> \|"),
    ("http-routes.md", r"\| Level \|.*\n(\|.*\n)*.*\| `SubmitJobs` .*\| <N> \|"),
]


def edited_schema(*edits: tuple[str, str, str]) -> Schema:
    """Returns the schemas after replacing, for each edit, the old text of a file with the new one."""
    with tempfile.TemporaryDirectory() as directory:
        copy = pathlib.Path(directory) / "proto"
        shutil.copytree(ROOT / "proto", copy)
        for file, old, new in edits:
            text = (copy / "chronos" / file).read_text(encoding="utf-8")
            if old not in text:
                raise SystemExit(f"the schema no longer contains {old!r}")
            (copy / "chronos" / file).write_text(text.replace(old, new, 1), encoding="utf-8")
        return Schema(copy)


def error_of(file: str, old: str, new: str) -> str:
    try:
        schema = edited_schema((file, old, new))
        for generate in OUTPUTS.values():
            generate(schema)
    except SystemExit as error:
        return str(error)
    return "no error"


def level_problems(level: int) -> Iterator[str]:
    """Gives a field and a method this level, and checks all outputs."""
    schema = edited_schema((JOB, "@default 3 @max 100", f"@default 3 @max 100 @level {level}"),
                           (SERVICE, "@http POST /v1/jobs/batch", f"@http POST /v1/jobs/batch @level {level}"))
    texts = {name: generate(schema) for name, generate in GENERATORS.items()}
    for name, pattern in GATES:
        if bool(re.search(pattern.replace("<N>", str(level)), texts[name])) != (level > LEVEL_MIN):
            yield f"{name} {'lacks' if level > LEVEL_MIN else 'has'} {pattern!r}"
    # At any level, the rule has the level for command workers, and no default that would be stored.
    if not re.search(rf"JobSpec, max_attempts\), \.level = {level},", texts["rule_tables.h"]):
        yield "the rule of max_attempts lacks the level, or has a default"
    for name, text in texts.items():
        for mention in re.finditer(r"feature\s+level\s+(\d+)", text):
            if int(mention[1]) <= LEVEL_MIN:
                yield f"{name} mentions {mention[0]}"
        for table in re.findall(r"^.*\| Level \|.*\n(?:\|.*\n)*", text, re.MULTILINE):
            column = table.split(" | ").index("Level")
            if not any(row.split(" | ")[column] for row in table.splitlines()[2:]):
                yield f"{name} has an empty column Level"


def main() -> int:
    problems = 0
    for level in LEVEL_MIN, LEVEL_MIN + 1:
        for problem in level_problems(level):
            print(f"@level {level}: {problem}")
            problems += 1
    for file, old, new, expected in CASES:
        error = error_of(file, old, new)
        if not re.match(rf"proto/chronos/{file}:\d+: error: ", error) or expected not in error:
            print(f"{new!r}: expected {expected!r}, got: {error}")
            problems += 1
    schema = Schema(ROOT / "proto")
    for header in ("schema_limits.h", "field_numbers.h"):
        macros = re.findall(r"^#define (\w+)", OUTPUTS[header](schema), re.MULTILINE)
        if len(set(macros)) < len(macros):
            print(f"{header} defines a macro twice")
            problems += 1
    print(f"{len(CASES)} invalid schemas and 2 feature levels: {problems} problems")
    return int(problems > 0)


if __name__ == "__main__":
    sys.exit(main())
