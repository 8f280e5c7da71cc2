#!/usr/bin/env python3
"""Checks that released golden files are unchanged, and that the newest golden state is complete.

That state must have every log command, kind of record and kind of job. tests/golden/state_file.h describes its format.

The commands and the kinds of job come from the schema. The kinds of record come from the table in
docs/internals/state-store.md, which must in turn have every key that the schema or the source declares. Anything that
needs a higher feature level than that of the golden state belongs to a later release, and is not required.
"""
import contextlib
import dataclasses
import io
import pathlib
import re
import subprocess
import sys
import tarfile
from collections.abc import Iterable, Iterator
from typing import Any, Optional

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = str(ROOT / "tools/generate"), str(ROOT / "tools")
import suite  # noqa: E402
from schema import Schema  # noqa: E402

STATE, CLUSTER = "tests/golden/state", "tests/golden/cluster"
FROZEN = STATE, CLUSTER, "tests/golden/storage", "tests/golden/node", "tests/golden/diverged"
TABLE = "docs/internals/state-store.md"
SCHEMA = Schema()
MESSAGES = {message.name: message for name, message in SCHEMA.messages.items() if ".internal." in name} | {
    "JobSpec": SCHEMA.messages["chronos.v1.JobSpec"]}
# These fields make a kind of job, in addition to the alternatives of JobSpec.payload.
JOB_FIELDS = {"JobSpec": ("container", "like_cron", "run_on"),
              "JobRecord": ("schedule", "step", "item", "member_of", "after_batches", "host_attempt", "own_values")}


@dataclasses.dataclass(frozen=True)
class Kind:
    """A row of the table of records."""
    name: str
    prefix: bytes
    length: Optional[int]  # The length of the whole key, if the table fixes it.
    level: int


def decode(message: str, data: bytes) -> dict[str, Any]:
    """Returns the fields that are present, by name. Nested messages remain bytes."""
    names = {field.number: field.name for field in MESSAGES[message].fields}
    return {names[field.field_number]: field.data for field in UnknownFieldSet(Empty.FromString(data))}


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def stored_files(commit: str, directories: Iterable[str]) -> dict[str, bytes]:
    """Returns the files that a commit has in some directories."""
    paths = git("ls-tree", "--name-only", commit, *directories).split()
    with tarfile.open(fileobj=io.BytesIO(subprocess.check_output(["git", "archive", commit, *paths], cwd=ROOT))) as tar:
        return {member.name: content.read() for member in tar if (content := tar.extractfile(member))}


def check_released() -> Iterator[str]:
    """Compares the files with those of the newest release.

    If that release lacks a cluster, its own program has written it later, and the commit that has added it counts.
    """
    newest = suite.releases()[0]
    if not suite.is_in_history(newest):
        print(f"SKIPPED released files: the git history lacks release {newest.version} ({newest.commit})")
        return
    files = stored_files(newest.commit, FROZEN)
    for directory in (f"{CLUSTER}/{release.version}" for release in suite.releases()):
        if any(path.startswith(f"{directory}/") for path in files):
            continue
        if added := git("log", "--diff-filter=A", "--format=%H", "--", directory).split():
            files |= stored_files(added[-1], [directory])
        else:
            yield f"{directory} is not committed; write it with tests/golden/write_cluster.py"
    for path, data in files.items():
        if not (ROOT / path).is_file() or (ROOT / path).read_bytes() != data:
            yield f"{path} is missing or has changed; restore it, because it is frozen"


def record_kinds() -> list[Kind]:
    """Returns the kinds of replicated records. Those with a fixed length come first, because they match first."""
    table = (ROOT / TABLE).read_text("utf-8").partition("## Records")[2].partition("\n## ")[0]
    kinds = []
    for prefix, rest, level in re.findall(r"^\| `(\w+)`(.*?) \|.*\| (\d*) ?\|$", table, re.M):
        length = {"": len(prefix), " + one byte": len(prefix) + 1}.get(rest)
        kinds.append(Kind(f"`{prefix}`{rest}", prefix.encode(), length, int(level or 1)))
    return sorted(kinds, key=lambda kind: kind.length is None)


def declared_prefixes() -> set[bytes]:
    found = set()
    for message in MESSAGES.values():
        found.update(re.findall(r'key (?:is )?"(\w+)"', " ".join(message.text.split())))
    for path in ROOT.glob("src/core/fsm/**/*.[ch]"):
        found.update(re.findall(r"^#define \w+_KEY '(\w)'", path.read_text("utf-8"), re.M))
    return {prefix.encode() for prefix in found}


def check_commands(commands: list[bytes], level: int) -> Iterator[str]:
    present = {name for command in commands for name in decode("LogCommand", command)}
    for field in MESSAGES["LogCommand"].fields:
        if field.oneof and field.level <= level and field.name not in present:
            yield f"no entry has the command {field.name}"


def check_records(records: dict[bytes, bytes], level: int) -> Iterator[str]:
    kinds, present = record_kinds(), set()
    for prefix in sorted(declared_prefixes() | {key[:1] for key in records}):
        if prefix != b"l" and not any(kind.prefix.startswith(prefix) for kind in kinds):  # "l" is node-local.
            yield f"{TABLE} lacks the records whose keys start with {prefix.decode()}"
    for key in records:
        present.add(next((kind for kind in kinds if key.startswith(kind.prefix) and kind.length in (None, len(key))),
                         None))
    for kind in kinds:
        if kind.level <= level and kind not in present:
            yield f"no record has the key {kind.name}"


def check_jobs(records: dict[bytes, bytes], level: int) -> Iterator[str]:
    jobs = [decode("JobRecord", value) for key, value in records.items() if key.startswith(b"j")]
    present: dict[str, set[str]] = {"JobRecord": {name for job in jobs for name in job}, "JobSpec": set()}
    for job in jobs:
        with contextlib.suppress(DecodeError, KeyError):  # Some jobs below level 5 have a placeholder as their spec.
            present["JobSpec"].update(decode("JobSpec", job.get("spec", b"")))
    for message, names in JOB_FIELDS.items():
        for field in MESSAGES[message].fields:
            if (field.oneof or field.name in names) and field.level <= level and field.name not in present[message]:
                yield f"no job has {message}.{field.name}"


def main() -> int:
    path = max((ROOT / STATE).glob("*.txt"), key=lambda path: [int(n) for n in path.stem.split(".")])
    text = path.read_text("ascii")
    commands = [bytes.fromhex(data) for data in re.findall(r"^command .* (\w+)$", text, re.M)]
    records = {bytes.fromhex(key): bytes.fromhex(value) for key, value in re.findall(r"^record (.*)=(.*)", text, re.M)}
    level = decode("StateMeta", records[b"m"])["feature_level"]
    problems = [*check_commands(commands, level), *check_records(records, level), *check_jobs(records, level)]
    for problem in problems:
        print(f"{path.relative_to(ROOT)}: {problem}")
    if problems:
        print("Add the missing entries to the writer. See 'Golden files' in docs/internals/formats.md.")
    changed = list(check_released())
    for problem in changed:
        print(problem)
    return 1 if problems or changed else 0


if __name__ == "__main__":
    sys.exit(main())
