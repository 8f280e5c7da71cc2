"""Generates the table of state-machine commands from the fields of LogCommand. src/core/fsm/commands.c includes it."""
import re

import c_text as c
from records import commands, item_name, item_of, shape_name, union_member
from schema import Field, Schema

# For each field type: the printf conversion and its arguments.
CONVERSIONS = {"uint32": ("%llu", "(unsigned long long) {}"), "uint64": ("%llu", "(unsigned long long) {}"),
               "int32": ("%lld", "(long long) {}"), "int64": ("%lld", "(long long) {}"),
               "enum": ("%lld", "(long long) {}"),
               "bool": ("%s", '{} ? "on" : "off"'), "string": ("%.*s", "SHOWN({})")}


def apply_function(command: Field) -> str:
    return "apply_" + command.tag("apply", command.name)


def summary_function(schema: Schema, command: Field) -> str:
    """Returns a function that prints the command's @summary, in which {field} and {field.len} refer to the item."""
    types = {field.name: field.type for field in item_of(schema, command).fields if not field.repeated}
    arguments = []

    def convert(match: re.Match[str]) -> str:
        conversion, argument = ("%zu", "{}.len") if match[2] else CONVERSIONS.get(types.get(match[1], ""), ("", ""))
        if match[1] not in types or not conversion:
            command.fail(f"@summary: the item has no printable field {match[1]}")
        arguments.append(argument.format(f"o->{union_member(item_name(command))}.{match[1]}"))
        return conversion

    if "summary" not in command.tags:
        command.fail("@summary is required")
    text = re.sub(r"\{(\w+)(\.len)?\}", convert, command.tag("summary").replace("%", "%%"))
    return (f"static void summarize_{command.name}(const union record_item *o, char *out, size_t n) {{\n"
            f"    (void) o;\n    (void) snprintf({', '.join(['out', 'n', c.string(text), *arguments])});\n}}\n")


def declarations(schema: Schema) -> str:
    return c.header("".join(sorted({f"apply_item_fn {apply_function(command)};\n" for command in commands(schema)})))


def highest_number(schema: Schema) -> str:
    return f"#define COMMAND_BODY_MAX {max(command.number for command in commands(schema))}U\n"


def table(schema: Schema) -> str:
    functions = [summary_function(schema, command) for command in commands(schema)
                 if command.tag("summary") != "custom"]
    rows = [f"[{command.number}] = " + c.initializer(
        name=c.string(schema.messages[command.type_name].name), item="&" + shape_name(item_name(command)),
        batch=item_of(schema, command).full_name != command.type_name, level=command.level,
        apply=apply_function(command),
        describe=f"summarize_{command.name}", check="check" in command.tags and f"check_{command.name}")
        for command in commands(schema)]
    return c.header(*functions, c.array("static const struct command_kind kinds[COMMAND_BODY_MAX + 1]", rows))
