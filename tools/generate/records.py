"""Generates the field numbers, and the flat C structs through which the state machine reads records.

Usage: records.py DESCRIPTOR_SET OUTPUT_DIRECTORY

field_numbers.h   FIELD_MESSAGE_NAME for every field
records.h         one struct for each record and command item, and the union of all items
record_shapes.h   the tables that lib/codec/wire.h needs to decode and encode those structs

A struct has one member for each field, with the same name. Strings, bytes, nested messages and packed
numbers are slices that point into the encoded message. A repeated string holds its last element.
Repeated messages and maps have no member; the caller iterates over them with a wire_reader.
"""
import pathlib
import sys
from typing import Optional

from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto as Field  # type: ignore[import]

from schema import NOTICE, Schema, snake_case, write_if_changed

INTERNAL = "chronos.internal.v1."
PUBLIC = "chronos.v1."

# The messages that get a struct, besides the items of commands.
RECORDS = {
    INTERNAL + "AccessRecord": "record_access",
    INTERNAL + "AuditRecord": "record_audit",
    INTERNAL + "BufferedTick": "record_buffered",
    INTERNAL + "Caller": "item_caller",
    INTERNAL + "DecidedTick": "item_tick",
    INTERNAL + "HeldAttempt": "item_held",
    INTERNAL + "IdempotencyRecord": "record_key",
    INTERNAL + "JobRecord": "record_job",
    INTERNAL + "NodeRecord": "record_node",
    INTERNAL + "NoticeRecord": "record_notice",
    INTERNAL + "NotifierRecord": "record_notifier",
    INTERNAL + "QueueRecord": "record_queue",
    INTERNAL + "ScheduleHandover": "item_handover",
    INTERNAL + "ScheduleNameRecord": "record_name",
    INTERNAL + "ScheduleRecord": "record_schedule",
    INTERNAL + "TickRecord": "record_tick",
    INTERNAL + "TokenRecord": "record_token",
    INTERNAL + "WorkerRecord": "record_worker",
    PUBLIC + "EarlierAttempt": "record_attempt",
    PUBLIC + "JobSpec": "record_job_spec",
    PUBLIC + "Retry": "record_retry",
    PUBLIC + "ScheduleSpec": "record_schedule_spec",
    PUBLIC + "Unique": "record_unique",
}
# The item of a command is named after its field in LogCommand, unless it has a shorter name here.
ITEM_NAMES = {
    "submit_job": "item_submit", "assign_job": "item_assign", "register_worker": "item_register",
    "update_job_status": "item_update", "batch_update_job_status": "item_update", "cancel_job": "item_cancel",
    "lose_worker": "item_lose", "process_ticks": "item_ticks", "set_schedule_alarm": "item_schedule_alarm",
    "rewind_schedules": "item_rewind", "due_jobs": "item_due", "set_retention": "record_retention",
    "remove_jobs": "item_remove", "forget_workers": "item_forget", "settle_notices": "item_settle",
}
UNION_NAMES = {"item_register": "reg", "record_retention": "set_retention"}
# Members that are not stored.
EXTRA_MEMBERS = {"record_job": "size_t plain_bytes; /* this prefix of `spec` has no option; see record.h */"}
# Repeated numbers that may arrive packed or one by one. The caller reads them.
UNDECODED = {("RunSchedule", "tick_s")}

KINDS = {
    Field.TYPE_UINT32: "U32", Field.TYPE_INT32: "I32", Field.TYPE_ENUM: "I32", Field.TYPE_UINT64: "U64",
    Field.TYPE_INT64: "I64", Field.TYPE_BOOL: "BOOL", Field.TYPE_FIXED64: "FIXED64",
    Field.TYPE_STRING: "BYTES", Field.TYPE_BYTES: "BYTES", Field.TYPE_MESSAGE: "BYTES",
}
C_TYPES = {"U32": "uint32_t", "I32": "int32_t", "U64": "uint64_t", "I64": "int64_t", "BOOL": "bool",
           "FIXED64": "uint64_t", "BYTES": "struct slice"}


def kind_of(message: DescriptorProto, field: Field) -> Optional[str]:
    """Returns the field's wire_kind without its prefix, or None if the decoder skips the field."""
    if (message.name, field.name) in UNDECODED:
        return None
    if field.label == Field.LABEL_REPEATED:
        return "NESTED" if field.type == Field.TYPE_MESSAGE else "BYTES"
    return KINDS[field.type]


def command_items(schema: Schema) -> dict[str, DescriptorProto]:
    """Returns the item of each command by its struct name. A body with a field `items` is a batch."""
    items = {}
    for field in schema.messages[INTERNAL + "LogCommand"].field:
        if field.HasField("oneof_index"):
            body = schema.messages[field.type_name[1:]]
            batch = [schema.messages[f.type_name[1:]] for f in body.field if f.name == "items"]
            items[ITEM_NAMES.get(field.name, "item_" + field.name)] = batch[0] if batch else body
    return items


def shape_name(struct: str) -> str:
    return "record_shape_" + (struct if struct == "item_tick" else struct.split("_", 1)[1])


def struct_text(name: str, message: DescriptorProto) -> str:
    members = [f"{C_TYPES[kind]} {field.name};" for field in message.field
               if (kind := kind_of(message, field)) in C_TYPES and kind]
    members += [EXTRA_MEMBERS[name]] if name in EXTRA_MEMBERS else []
    body = "".join(f"    {member}\n" for member in members or ["uint8_t unused;"])
    return f"/* {message.name} */\nstruct {name} {{\n{body}}};\nextern const struct record_shape {shape_name(name)};\n"


def shape_text(name: str, message: DescriptorProto) -> str:
    rows = ["[0] = {.kind = WIRE_KIND_NONE}"]
    for field in message.field:
        kind = kind_of(message, field)
        if kind == "NESTED":
            rows.append(f"[{field.number}] = {{.kind = WIRE_KIND_NESTED}}")
        elif kind:
            rows.append(f"[{field.number}] = WIRE_FIELD({name}, {field.name}, WIRE_KIND_{kind})")
    body = "".join(f"    {row},\n" for row in rows)
    return (f"static const struct wire_desc {name}_fields[] = {{\n{body}}};\n"
            f"const struct record_shape {shape_name(name)} = {{\n"
            f"    {name}_fields, ARRAY_LEN({name}_fields), sizeof(struct {name})}};\n")


def field_numbers(schema: Schema) -> str:
    """Messages of the two packages may share a name. The internal one then gets the prefix INTERNAL_."""
    lines = []
    for name, message in schema.own_messages():
        shadowed = name.startswith(INTERNAL) and PUBLIC + message.name in schema.messages
        prefix = "FIELD_" + "INTERNAL_" * shadowed + snake_case(message.name).upper()
        lines += [f"#define {prefix}_{field.name.upper()} {field.number}\n" for field in message.field]
    return "".join(lines)


def main() -> None:
    schema, out = Schema(pathlib.Path(sys.argv[1])), pathlib.Path(sys.argv[2])
    items = command_items(schema)
    structs = {struct: schema.messages[name] for name, struct in RECORDS.items()} | items
    union = "".join(f"    struct {name} {UNION_NAMES.get(name, name.split('_', 1)[1])};\n" for name in items)
    head = f"/* {NOTICE} */\n#pragma once\n\n"
    write_if_changed(out / "field_numbers.h", head + field_numbers(schema))
    write_if_changed(out / "records.h", head + "\n".join(struct_text(*x) for x in structs.items())
                     + f"\nunion record_item {{\n{union}}};\n")
    write_if_changed(out / "record_shapes.h", head + "\n".join(shape_text(*x) for x in structs.items()))


if __name__ == "__main__":
    main()
