#!/usr/bin/python3
"""A mistake in an annotation stops the build with the file, the line and the problem.

Method: each case changes one string in a copy of proto/ and runs all generators on that copy.
"""
import pathlib
import re
import shutil
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tools/generate"))

from generate import OUTPUTS  # noqa: E402
from schema import Schema  # noqa: E402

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
    (SERVICE, "/v1/jobs/cancel @filter *", "/v1/jobs/cancel", "CancelJobs: a write with a page_token needs @filter"),
    (SERVICE, "/v1/jobs/cancel @filter *", "/v1/jobs/cancel @filter colour", "CancelJobs: @filter must be one of"),
    (COMMAND, "@summary level={level}", "@summary level={lvl}", "no printable field lvl"),
]


def error_of(file: str, old: str, new: str) -> str:
    with tempfile.TemporaryDirectory() as directory:
        copy = pathlib.Path(directory) / "proto"
        shutil.copytree(ROOT / "proto", copy)
        text = (copy / "chronos" / file).read_text(encoding="utf-8")
        if old not in text:
            return f"the schema no longer contains {old!r}"
        (copy / "chronos" / file).write_text(text.replace(old, new, 1), encoding="utf-8")
        try:
            schema = Schema(copy)
            for generate in OUTPUTS.values():
                generate(schema)
        except SystemExit as error:
            return str(error)
    return "no error"


def main() -> int:
    problems = 0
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
    print(f"{len(CASES)} invalid schemas: {problems} problems")
    return int(problems > 0)


if __name__ == "__main__":
    sys.exit(main())
