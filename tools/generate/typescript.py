"""Generates the TypeScript types of the JSON API for the dashboard."""
from limits import Limits
from schema import NOTICE, PUBLIC, Field, Message, Schema

SCALARS = {"bool": "boolean", "string": "string", "bytes": "string"}
# A request may omit any field. A response has every field except absent messages and the unused members of a oneof.
PRELUDE = "export type Input<T> = T extends object ? { [K in keyof T]?: Input<T[K]> } : T;\n"


def comment(text: str, indent: str = "") -> str:
    return f"{indent}/** {text.replace('*/', '* /')} */\n"


def member(field: Field) -> str:
    value = field.type_name.rpartition(".")[2] or SCALARS.get(field.type, "number")
    optional = field.oneof or field.type == "message" and not field.repeated and "required" not in field.tags
    value = f"Record<string, {value}>" if field.is_map else f"{value}[]" if field.repeated else value
    return f"  {field.name}{'?' if optional else ''}: {value};\n"


def interface(schema: Schema, message: Message) -> str:
    members = "".join(comment(Limits(schema, message, field).description(), "  ") + member(field)
                      for field in message.fields)
    return comment(message.text) + f"export interface {message.name} {{\n{members}}}\n"


def types(schema: Schema) -> str:
    methods = [method for method in schema.methods if "http" in method.tags and method.package + "." == PUBLIC]
    messages = schema.reachable([message for method in methods for message in (method.input, method.output)])
    enums = [comment(enum.text)
             + f"export type {enum.name} = {' | '.join(repr(v.name) for v in enum.values.values())};\n"
             for enum in schema.enums_of(messages)]
    calls = "".join(comment(method.text, "  ")
                    + f"  {method.name}: [Input<{method.input.name}>, {method.output.name}];\n"
                    for method in methods if not method.server_streaming)
    return "\n".join([f"/* {NOTICE} */\n", PRELUDE, *enums, *(interface(schema, message) for message in messages),
                      f"export interface Methods {{\n{calls}}}\n"])
