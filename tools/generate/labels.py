"""Generates the display texts of enum values, for C and for the dashboard."""
import json
from typing import Iterator

import c_text
from schema import NOTICE, PUBLIC, Enum, Schema, snake_case

TEXTS = ("label", "because", "command", "target")
SEVERITIES = ["warning", "critical"]
METHOD_SIGNATURE = "const char *method_label(const char *name, int is_off)"


def annotated(schema: Schema, tags: tuple[str, ...]) -> Iterator[tuple[Enum, str]]:
    """Yields each enum with each of @tags that any of its values has."""
    for enum in schema.enums.values():
        for tag in tags:
            if any(tag in value.tags for value in enum.values.values()):
                yield enum, tag


def texts(enum: Enum, tag: str) -> dict[int, str]:
    """Returns the texts by number. Every value except 0 needs a label, so that a new value cannot be overlooked."""
    for number, value in enum.values.items():
        if tag == "label" and number != 0 and tag not in value.tags:
            value.fail("@label is missing, and other values of this enum have one")
    return {number: value.tag(tag) for number, value in enum.values.items()}


def signature(enum: Enum, tag: str) -> str:
    result = "Chronos__V1__Severity " if tag == "severity" else "const char *"
    return f"{result}{snake_case(enum.name)}_{tag}({c_text.struct_type(PUBLIC + enum.name)} value)"


def of_methods(schema: Schema) -> dict[str, list[str]]:
    """Returns the label of each method that writes. A method that turns something on or off has two."""
    labels = {method.name: method.tag("label", snake_case(method.name).replace("_", " ").capitalize()).split(" | ")
              for method in schema.methods if "write" in method.tags}
    # The audit trail has these names for events without a caller.
    return labels | {"ExpireStep": ["Expire step"], "CancelStep": ["Cancel step"]}


def method_function(schema: Schema) -> str:
    results = {name: f"is_off ? {json.dumps(both[-1])} : {json.dumps(both[0])}" if len(both) > 1
               else json.dumps(both[0]) for name, both in of_methods(schema).items()}
    cases = "".join(f'    if (strcmp(name, "{name}") == 0) return {result};\n' for name, result in results.items())
    return f'#include <string.h>\n\n{METHOD_SIGNATURE} {{\n{cases}    return "";\n}}\n'


def declarations(schema: Schema) -> str:
    found = list(annotated(schema, (*TEXTS, "severity")))
    files = {enum.where.removeprefix("proto/").partition(":")[0] for enum, _ in found}
    return c_text.header(c_text.includes(files), "".join(f"{signature(enum, tag)};\n" for enum, tag in found),
                         f"{METHOD_SIGNATURE};\n")


def function(enum: Enum, tag: str, results: dict[int, str]) -> str:
    cases = "".join(f"    case {number}: return {result};\n" for number, result in results.items() if number != 0)
    cases += f"    default: return {results[0]};\n"
    return f"{signature(enum, tag)} {{\n    switch ((int) value) {{\n{cases}    }}\n}}\n"


def severities(enum: Enum) -> dict[int, str]:
    names = {number: value.choice("severity", SEVERITIES) if "severity" in value.tags else "info"
             for number, value in enum.values.items()}
    return {number: f"CHRONOS__V1__SEVERITY__SEVERITY_{name.upper()}" for number, name in names.items()}


def functions(schema: Schema) -> str:
    return c_text.header(
        method_function(schema),
        *(function(enum, tag, {number: json.dumps(text) for number, text in texts(enum, tag).items()})
          for enum, tag in annotated(schema, TEXTS)),
        *(function(enum, tag, severities(enum)) for enum, tag in annotated(schema, ("severity",))))


def typescript(schema: Schema) -> str:
    enums = [enum for enum, _ in annotated(schema, ("label",))]
    tables = {enum.name: {enum.values[number].name: text for number, text in texts(enum, "label").items()}
              for enum in enums}
    return "\n".join([f"/* {NOTICE} */", f"import type {{ {', '.join(tables)} }} from './types';",
                      *(f"export const {name[0].lower()}{name[1:]}Labels: Record<{name}, string> = "
                        f"{json.dumps(table, indent=1)};" for name, table in tables.items()), ""])
