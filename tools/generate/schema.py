"""Reads the protobuf schemas for the code generators."""
import pathlib
import re
from typing import Iterator

# Debian 12 has no type stubs for this module.
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorSet  # type: ignore[import]

NOTICE = "Generated from proto/ by tools/generate. Do not edit."


class Schema:
    """All messages of a FileDescriptorSet, by their full name without the leading dot."""

    def __init__(self, path: pathlib.Path) -> None:
        self.files = FileDescriptorSet.FromString(path.read_bytes()).file
        self.messages = {f"{file.package}.{message.name}": message
                         for file in self.files for message in file.message_type}

    def own_messages(self) -> Iterator[tuple[str, DescriptorProto]]:
        """Yields the messages that Chronos defines, without those of gRPC and protobuf."""
        return ((name, message) for name, message in self.messages.items() if name.startswith("chronos."))


def snake_case(name: str) -> str:
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name).lower()


def write_if_changed(path: pathlib.Path, text: str) -> None:
    """Keeps the modification time of an unchanged file, so that its users are not compiled again."""
    if not path.exists() or path.read_text(encoding="utf-8") != text:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
