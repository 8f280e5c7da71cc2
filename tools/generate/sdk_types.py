"""Generates two files of the TypeScript SDK. They are committed, so that the SDK builds with Node.js alone.

The fields of its API types are in camelCase, unlike those of the dashboard.
"""
import dataclasses
import json
import pathlib
import re

from limits import Limits, Quantity
from schema import NOTICE, PUBLIC, ROOT, Field, Message, Schema, snake_case
from typescript import comment, member

SDK = "sdk/typescript"
ROOTS = ("GetJobResponse", "CancelJobResponse", "ListJobsRequest", "ListJobsResponse", "ScheduleResponse",
         "TriggerScheduleRequest", "TriggerScheduleResponse", "RerunWorkflowRequest", "RunResponse",
         "UpstreamFailure", "ListMembersResponse", "RetryJobsResponse", "CancelJobListResponse")
OPTIONS = ("ScheduleSpec", "ListJobsRequest")
WITH_DEFAULTS = ("JobSpec", "ScheduleSpec", "Retry")
REQUIRED = {(words[0], name) for line in (ROOT / "tools/generate/sdk_required.txt").read_text("ascii").splitlines()
            if not line.startswith("#") and (words := line.split()) for name in words[1:]}
PRELUDE = """/** The plain name of an enum value, such as 'all_done' for 'DEPENDENCY_RULE_ALL_DONE'. */
type PlainName<T> = T extends `${EnumPrefix}_${infer Name}` ? Lowercase<Name> : never;

/** The form of a message in a request, where every field is optional and an enum value can have its plain name. */
export type Input<T> = T extends (infer Item)[]
  ? readonly Input<Item>[]
  : T extends object
    ? { [K in keyof T]?: Input<T[K]> | undefined }
    : T | PlainName<T>;
"""


def camel_case(text: str) -> str:
    """Converts the snake_case names in a text."""
    return re.sub(r"(?<=[a-z0-9])_([a-z])", lambda match: match[1].upper(), text)


def declaration(schema: Schema, message: Message, field: Field) -> str:
    name = camel_case(field.name)
    text = f"  {name}?: unknown;\n" if "json" in field.tags else member(dataclasses.replace(field, name=name))
    if (message.name, name) not in REQUIRED:
        text = text.replace(f"  {name}: ", f"  {name}?: ")
    return comment(camel_case(Limits(schema, message, field).description()), "  ") + text


def interface(schema: Schema, message: Message) -> str:
    members = "".join(declaration(schema, message, field) for field in message.fields)
    if message.name == "Job":  # The HTTP API adds this field.
        members += comment("This is outputTail as text, if there is output.", "  ") + "  outputText?: string;\n"
    return comment(camel_case(message.text)) + f"export interface {message.name} {{\n{members}}}\n"


def option_tables(schema: Schema) -> str:
    """Returns the enum values and the defaults of the fields that a caller can set."""
    enums = {camel_case(field.name): schema.enums[field.type_name]
             for message in schema.reachable([schema.messages[PUBLIC + name] for name in OPTIONS])
             for field in message.fields if field.type_name in schema.enums}
    prefixes = sorted({repr(snake_case(enum.name).upper()) for enum in enums.values()})
    values = "".join(f"  {json.dumps([name, list(zip(enum.short_names(), (x.name for x in enum.values.values())))])},\n"
                     for name, enum in enums.items())
    defaults = {message.name: {camel_case(field.name): value.value if isinstance(value, Quantity) else value
                               for field in message.fields if (value := Limits(schema, message, field).default)}
                for message in (schema.messages[PUBLIC + name] for name in WITH_DEFAULTS)}
    return (f"type EnumPrefix = {' | '.join(prefixes)};\n\n"
            + comment("@internal The plain and the full name of each value of an enum field. The default is first.")
            + f"export const ENUM_VALUES = new Map<string, [string, string][]>([\n{values}]);\n\n"
            + comment("@internal The values that the node uses for unset fields.")
            + f"export const DEFAULTS = {json.dumps(defaults)};\n")


def types(schema: Schema) -> str:
    messages = schema.reachable([schema.messages[PUBLIC + name] for name in ROOTS])
    enums = [comment(enum.text)
             + f"export type {enum.name} = {' | '.join(repr(value.name) for value in enum.values.values())};\n"
             for enum in schema.enums_of(messages)]
    opaque = sorted({field.name for message in messages for field in message.fields
                     if field.is_map or "json" in field.tags})
    return "\n".join([f"/* {NOTICE} */\n", PRELUDE, *enums, *(interface(schema, message) for message in messages),
                      comment("@internal The keys within these fields are the user's data.")
                      + f"export const OPAQUE_FIELDS = new Set({json.dumps(opaque)});\n",
                      option_tables(schema)])


def root_manifest() -> str:
    """Returns the SDK's package.json for the root of the repository, where npm looks for it in a git dependency."""
    text = (ROOT / SDK / "package.json").read_text(encoding="utf-8")
    manifest = json.loads(text.replace('"./dist', f'"./{SDK}/dist'))
    del manifest["devDependencies"]  # build.mjs installs them.
    return json.dumps({"//": f"Generated from {SDK}/package.json by `make docs`, for `npm install GIT_URL`.",
                       **manifest, "private": True, "files": [f"{SDK}/dist"],
                       "scripts": {"prepare": f"node {SDK}/build.mjs"}}, indent=2) + "\n"


def files(schema: Schema) -> dict[pathlib.Path, str]:
    return {ROOT / SDK / "src/common/schema.ts": types(schema), ROOT / "package.json": root_manifest()}
