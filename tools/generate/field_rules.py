"""Generates the constants and the validation tables that src/lib/schema/field_rules.h uses."""
import c_text as c
from limits import CHARACTER_CLASSES, NUMBER_TYPES, Limits, Quantity, quantity
from schema import PUBLIC, Field, Message, Schema, snake_case


def constants(schema: Schema) -> str:
    """Returns SCHEMA_MESSAGE_FIELD_SUFFIX for every number and default in an annotation."""
    found = []
    for message in schema.package(PUBLIC):
        prefix = "SCHEMA_" + snake_case(message.name).upper()
        if "max_bytes" in message.tags:
            size = quantity(message, "max_bytes", message.tag("max_bytes"))
            found.append((f"{prefix}_BYTES_MAX", str(size.value)))
        for field in message.fields:
            x = Limits(schema, message, field)
            values = {"DEFAULT": x.default, "INITIAL": x.initial, "MIN": x.min, "MAX": x.max, "BYTES_MAX": x.max_bytes,
                      "KEY_BYTES_MAX": x.max_key_bytes, "ITEMS_MAX": x.max_items,
                      "LEVEL": Quantity(field.gate, field.tag("level")) if field.gate else None}
            found += [(f"{prefix}_{field.name.upper()}_{suffix}",
                       c.integer(value.value) if isinstance(value, Quantity) else c.string(value))
                      for suffix, value in values.items() if value]
    return c.header(c.defines(found))


def request_messages(schema: Schema) -> list[Message]:
    """Returns the messages that have rules. The handler of a client stream checks its own messages."""
    return schema.reachable([method.input for method in schema.methods if not method.client_streaming])


def rules_name(message: Message) -> str:
    return "rules_" + snake_case(message.name)


def expected_value(schema: Schema, x: Limits) -> str:
    """Returns the error message for a value that is out of range or too long."""
    if x.field.type == "enum":
        values = schema.enums[x.field.type_name].values
        return "must be one of " + ", ".join(value.name for number, value in values.items()
                                             if number or not (x.required or x.field.repeated))
    if x.max_bytes:
        return f"{'the value ' * x.field.is_map}must be at most {x.max_bytes.value:,} bytes"
    return f"must be {x.range_text()}" if x.has_range else ""


def number(value: object) -> int:
    return value.value if isinstance(value, Quantity) else 0


def descriptor_index(message: Message, field: Field) -> int:
    """Returns the position of a field in its descriptor, which protobuf-c sorts by number."""
    return sorted(f.number for f in message.fields).index(field.number)


def presence(message: Message, field: Field) -> str:
    """Returns the members of a rule that locate the field and show whether it is set."""
    kind, member = {"int64": "64_BITS", "uint64": "64_BITS", "string": "TEXT", "bytes": "SIZE",
                    "message": "POINTER"}.get(field.type, "32_BITS"), field.name + ".len" * (field.type == "bytes")
    if field.oneof or field.repeated:
        kind, member = ("CASE", f"{field.oneof}_case") if field.oneof else ("SIZE", f"n_{field.name}")
    return (f".index = {descriptor_index(message, field)}, .presence = FIELD_SET_IF_{kind}, "
            f".presence_offset = offsetof({c.struct_type(message.full_name)}, {member})")


def rule(schema: Schema, message: Message, field: Field) -> str:
    """Returns the initializer of a field's rule, or an empty string if it needs none."""
    x = Limits(schema, message, field)
    nested = schema.messages[field.type_name] if field.type == "message" else None
    if "checked_separately" in field.tags or nested and "checked_separately" in nested.tags:
        return ""
    if field.type not in (["string"] if field.is_map
                          else [*NUMBER_TYPES, "bool", "bytes", "enum", "message", "string"]):
        field.fail("field_rules.c does not support this type in a request")
    default = x.default if x.stores_default else None
    inner = [f for part in schema.reachable([nested] if nested else []) for f in part.fields]
    # A rule has the level even if it is no gate, because a command worker can declare any level.
    members = c.initializer(
        has_default=bool(default), has_maps=any(f.is_map for f in [field, *inner]),
        level=field.level > 1 and field.level, required=x.required, submit_only="submit_only" in field.tags,
        is_map=field.is_map, is_json="json" in field.tags,
        has_range=x.has_range, min=x.has_range and x.lowest, max=x.has_range and x.highest,
        allow=number(x.allow), bytes_max=number(x.max_bytes), key_bytes_max=number(x.max_key_bytes),
        items_max=number(x.max_items),
        chars=x.chars and "FIELD_CHARS_" + (x.chars.upper() if x.chars in CHARACTER_CLASSES else "WORD"),
        punctuation="" if x.chars in CHARACTER_CLASSES else c.string(x.chars.removeprefix("A-Za-z0-9")),
        default_number=number(default),
        default_text=c.string(default) if isinstance(default, str) else "",
        message=f"&{rules_name(nested)}" if nested else "", expected=c.string(expected_value(schema, x)),
        expected_items=c.string(f"must have {x.phrases()[0]}") if x.max_items else "")
    return "" if members == "{0}" else f"{{{presence(message, field)}, {members[1:]}"


def declarations(schema: Schema) -> str:
    return c.header("".join(f"extern const struct message_rules {rules_name(message)};\n"
                            for message in request_messages(schema)))


def tables(schema: Schema) -> str:
    messages = request_messages(schema)
    parts = [c.includes({message.file for message in messages}), "#include <stddef.h>\n"]
    for message in messages:
        name = rules_name(message)
        rows = [row for field in message.fields if (row := rule(schema, message, field))]
        level = max((field.level for part in schema.reachable([message]) for field in part.fields), default=1)
        members = c.initializer(descriptor=c.descriptor(message.full_name), fields=f"{name}_fields" if rows else "",
                                count=len(rows), level_max=level)
        parts.append((c.array(f"static const struct field_rule {name}_fields[]", rows) if rows else "")
                     + f"const struct message_rules {name} = {members};\n")
    return c.header(*parts)


def json_fields(schema: Schema) -> str:
    """Returns the table of the fields with @json, for src/lib/codec/json_schema.c."""
    found = [(message, field) for message in schema.package(PUBLIC) for field in message.fields if "json" in field.tags]
    return c.header(c.includes({message.file for message, _ in found}), c.array(
        "static const struct { const ProtobufCMessageDescriptor *message; unsigned index, id; } json_fields[]",
        [f"{{{c.descriptor(message.full_name)}, {descriptor_index(message, field)}, {field.number}}}"
         for message, field in found]))
