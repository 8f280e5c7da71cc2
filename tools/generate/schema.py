"""Reads the protobuf schemas and the annotations in their comments. proto/README.md describes the annotations."""
import dataclasses
import pathlib
import re
import subprocess
import tempfile
from typing import Any, Iterator, NoReturn, Optional

# Debian 12 has no type stubs for this module.
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorSet  # type: ignore[import]

ROOT = pathlib.Path(__file__).resolve().parents[2]
NOTICE = "Generated from proto/ by tools/generate. Do not edit."
PUBLIC = "chronos.v1."
INTERNAL = "chronos.internal.v1."
# A cluster does no work below this feature level.
LEVEL_MIN = int(re.findall(r"#define FEATURE_LEVEL_MIN (\d+)",
                           (ROOT / "src/lib/codec/release.h").read_text("utf-8"))[0])

# The annotations that each kind of declaration accepts. Those after the bar take no value.
ANNOTATIONS = {
    "service": "verify |",
    "method": "write role scope level http resume content verify max_request label explicit | "
              "filter read barrier at_any_level or_run while_stopping without_quorum",
    "message": "max_bytes | checked_separately defaults_not_stored",
    "field": "default initial min max allow max_bytes max_key_bytes max_items chars like level option "
             "schedule_option option_type option_choices option_unset yaml label not_for cli_name stored_as | "
             "json required checked_separately submit_only not_in_files reject_empty_option reject_zero_option "
             "option_has_no_default not_in_schedules",
    "command": "level summary apply | check",
    "value": "label because command target severity option_word |",
    "other": "|",
}
WHOLE_LINE = ("@option ", "@label ", "@because ", "@command ")
REPEATABLE = {"http", "summary"}


@dataclasses.dataclass
class Declaration:
    """A named part of a schema, with its comment split into text and annotations."""
    name: str
    where: str
    text: str
    tags: dict[str, list[str]]

    def tag(self, name: str, otherwise: str = "") -> str:
        return " ".join(self.tags[name]) if name in self.tags else otherwise

    def choice(self, name: str, allowed: list[str]) -> str:
        """Returns the value of a required annotation."""
        if self.tag(name) not in allowed:
            self.fail(f"@{name} must be one of: {', '.join(allowed)}")
        return self.tag(name)

    @property
    def level(self) -> int:
        """Returns the feature level that has introduced the declaration."""
        return int(self.choice("level", [str(level) for level in range(2, 11)])) if "level" in self.tags else 1

    @property
    def gate(self) -> int:
        """Returns the feature level that a client must wait for, or 0 if every working cluster has it."""
        return self.level if self.level > LEVEL_MIN else 0

    def fail(self, problem: str) -> NoReturn:
        raise SystemExit(f"{self.where}: error: {self.name}: {problem}")


@dataclasses.dataclass
class Enum(Declaration):
    values: dict[int, Declaration]

    def short_names(self) -> list[str]:
        """Returns the values as the CLI spells them: OVERLAP_POLICY_ALLOW is `allow`."""
        prefix = snake_case(self.name) + "_"
        return [value.name.lower().removeprefix(prefix) for value in self.values.values()]


@dataclasses.dataclass
class Field(Declaration):
    number: int
    type: str  # "int64", "string", "enum", "message" and so on; of a map, the type of its values
    type_name: str
    repeated: bool  # also true for a map
    is_map: bool
    oneof: Optional[str]


@dataclasses.dataclass
class Message(Declaration):
    full_name: str
    file: str
    fields: list[Field]  # in the order of their declaration


@dataclasses.dataclass
class Method(Declaration):
    service: Declaration
    package: str
    file: str
    input: Message
    output: Message
    client_streaming: bool
    server_streaming: bool


def parse_comment(name: str, where: str, comment: str, kind: str) -> Declaration:
    """Splits a comment. A line that starts with @ holds annotations, and those in WHOLE_LINE extend to its end."""
    result = Declaration(name, where, "", {})
    with_value, flags = (part.split() for part in ANNOTATIONS[kind].split("|"))
    for line in (line.strip() for line in comment.splitlines()):
        if not line.startswith("@"):
            result.text = f"{result.text} {line}".strip()
            continue
        for annotation in [line] if line.startswith(WHOLE_LINE) else re.split(r"\s+(?=@)", line):
            tag, _, value = annotation[1:].partition(" ")
            if tag not in with_value + flags:
                result.fail(f"unknown annotation @{tag}; see proto/README.md")
            if bool(value) != (tag in with_value):
                result.fail(f"@{tag} {'takes no' if value else 'needs a'} value")
            if tag in result.tags and tag not in REPEATABLE:
                result.fail(f"@{tag} is given twice")
            result.tags.setdefault(tag, []).append(value)
    return result


class SourceFile:
    """Finds the comments of one file by their path, which is a sequence of descriptor field numbers and indexes."""

    def __init__(self, descriptor: Any) -> None:
        self.name: str = descriptor.name
        self.is_documented = descriptor.package + "." == PUBLIC
        self.locations = {tuple(location.path): location for location in descriptor.source_code_info.location}

    def declaration(self, name: str, path: tuple[int, ...], kind: str) -> dict[str, Any]:
        location = self.locations[path]
        found = parse_comment(name, f"proto/{self.name}:{location.span[0] + 1}",
                              location.leading_comments + location.trailing_comments, kind)
        if self.is_documented and not re.fullmatch(r"[A-Z/].*\.", found.text):
            found.fail("a public declaration needs a comment that consists of complete sentences")
        return vars(found)


class Schema:
    """All schemas under a directory. Messages and enums are found by their full names."""

    def __init__(self, directory: pathlib.Path = ROOT / "proto") -> None:
        names = sorted(str(path.relative_to(directory)) for path in directory.rglob("*.proto"))
        with tempfile.NamedTemporaryFile() as out:
            subprocess.run(["protoc", "--include_source_info", f"-o{out.name}", *names], cwd=directory, check=True)
            files = sorted(FileDescriptorSet.FromString(out.read()).file, key=lambda file: str(file.name))
        self.messages: dict[str, Message] = {}
        self.enums: dict[str, Enum] = {}
        self.methods: list[Method] = []
        sources = [(file, SourceFile(file)) for file in files]
        for file, source in sources:
            for i, message in enumerate(file.message_type):
                self._add_message(source, file.package, message, (4, i))
            for i, enum in enumerate(file.enum_type):
                self._add_enum(source, file.package, enum, (5, i))
        for file, source in sources:
            for i, service in enumerate(file.service):
                self._add_service(source, file.package, service, (6, i))

    def _add_enum(self, source: SourceFile, scope: str, enum: Any, path: tuple[int, ...]) -> None:
        values = {value.number: Declaration(**source.declaration(value.name, (*path, 2, i), "value"))
                  for i, value in enumerate(enum.value)}
        self.enums[f"{scope}.{enum.name}"] = Enum(**source.declaration(enum.name, path, "other"), values=values)

    def _add_message(self, source: SourceFile, scope: str, message: Any, path: tuple[int, ...]) -> None:
        full_name = f"{scope}.{message.name}"
        maps = {f".{full_name}.{entry.name}": entry for entry in message.nested_type if entry.options.map_entry}
        fields = []
        for i, field in enumerate(message.field):
            value = maps[field.type_name].field[1] if field.type_name in maps else field
            oneof = message.oneof_decl[field.oneof_index].name if field.HasField("oneof_index") else None
            kind = "command" if full_name == INTERNAL + "LogCommand" and oneof else "field"
            fields.append(Field(
                **source.declaration(field.name, (*path, 2, i), kind), number=field.number,
                type=FieldDescriptorProto.Type.Name(value.type).removeprefix("TYPE_").lower(),
                type_name=value.type_name[1:], repeated=field.label == FieldDescriptorProto.LABEL_REPEATED,
                is_map=value is not field, oneof=oneof))
        self.messages[full_name] = Message(**source.declaration(message.name, path, "message"),
                                           full_name=full_name, file=source.name, fields=fields)
        for i, enum in enumerate(message.enum_type):
            self._add_enum(source, full_name, enum, (*path, 4, i))

    def _add_service(self, source: SourceFile, package: str, service: Any, path: tuple[int, ...]) -> None:
        parent = Declaration(**source.declaration(service.name, path, "service"))
        self.methods += [
            Method(**source.declaration(method.name, (*path, 2, i), "method"), service=parent, package=package,
                   file=source.name, input=self.messages[method.input_type[1:]],
                   output=self.messages[method.output_type[1:]], client_streaming=method.client_streaming,
                   server_streaming=method.server_streaming)
            for i, method in enumerate(service.method)]

    def package(self, prefix: str) -> list[Message]:
        return [message for name, message in self.messages.items() if name.startswith(prefix)]

    def reachable(self, roots: list[Message]) -> list[Message]:
        """Returns the roots and all messages that they contain, each after the messages that it contains."""
        found: dict[str, Message] = {}

        def visit(message: Message, parents: list[str]) -> None:
            if message.full_name in parents:
                message.fail("an API message must not contain itself")
            for field in message.fields:
                if field.type == "message":
                    visit(self.messages[field.type_name], [*parents, message.full_name])
            found[message.full_name] = message

        for root in roots:
            visit(root, [])
        return list(found.values())

    def enums_of(self, messages: list[Message]) -> Iterator[Enum]:
        names = {field.type_name for message in messages for field in message.fields}
        return (enum for name, enum in self.enums.items() if name in names)


def snake_case(name: str) -> str:
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name).lower()


def write_if_changed(path: pathlib.Path, text: str) -> None:
    """Keeps the modification time of an unchanged file, so that its users are not compiled again."""
    if not path.exists() or path.read_text(encoding="utf-8") != text:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
