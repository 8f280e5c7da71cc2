"""Generates the OpenAPI 3.1 document that a node serves at /openapi.json."""
import collections
import json
from typing import Any

from limits import CHARACTER_CLASSES, INT64_MAX, Limits, Quantity
from methods import Route, role, routes
from schema import Enum, Field, Message, Schema

Json = dict[str, Any]
STRING = {"type": "string"}
SCALARS: dict[str, Json] = {
    "bool": {"type": "boolean"}, "string": STRING, "bytes": {"type": "string", "contentEncoding": "base64"},
    "double": {"type": "number"}, "int32": {"type": "integer", "format": "int32"},
    "int64": {"type": "integer", "format": "int64"}, "uint32": {"type": "integer", "format": "uint32", "minimum": 0},
    "uint64": {"type": "integer", "format": "uint64", "minimum": 0}}
PROBLEM = {"type": "object", "description": "An error response, as defined by RFC 9457.", "properties": {
    "status": {"type": "integer", "description": "This is the HTTP status code."},
    **{name: {"type": "string", "description": text} for name, text in {
        "title": "This is the name of the HTTP status.",
        "detail": "This message describes the problem and its remedy.",
        "code": "This is the name of the gRPC status code.",
        "reason": "If the code has several causes, this word identifies the cause.",
        "field": "This field of the request is invalid.",
        "job_id": "If set, this job was submitted, but waiting for it failed."}.items()}}}


def reference(name: str) -> Json:
    return {"$ref": "#/components/schemas/" + name.rpartition(".")[2]}


def present(members: Json) -> Json:
    return {name: value for name, value in members.items() if value is not None and value is not False and value != ""}


def value_schema(x: Limits) -> Json:
    """Returns the schema of one value. It accepts everything that the server accepts, including 0 for "unset"."""
    field = x.field
    if field.type_name:
        return reference(field.type_name)
    optional = not (x.required or field.repeated)
    lowest = min([x.lowest] + [0] * optional + ([x.allow.value] if x.allow else []))
    return SCALARS[field.type] | present({
        "minimum": x.has_range and lowest, "maximum": x.max and x.highest != INT64_MAX and x.highest,
        "x-minimum-when-set": x.has_range and x.lowest > max(lowest, 1) and x.lowest,
        "x-special-values": x.allow and {x.allow.source: x.allow.meaning}, "x-unit": x.unit,
        # JSON Schema counts characters, so this bound is exact only for ASCII.
        "maxLength": field.type == "string" and x.max_bytes and x.max_bytes.value,
        "pattern": x.chars not in CHARACTER_CLASSES and x.chars and f"^[{x.chars}]*$"})


def field_schema(schema: Schema, message: Message, field: Field) -> Json:
    x = Limits(schema, message, field)
    result, count = value_schema(x), x.max_items and x.max_items.value
    if field.is_map:
        result = {"type": "object", "additionalProperties": result, "maxProperties": count,
                  "propertyNames": x.max_key_bytes and {"minLength": 1, "maxLength": x.max_key_bytes.value}}
    elif field.repeated:
        result = {"type": "array", "items": result, "maxItems": count}
    # The keyword `required` would be wrong for a field that the path can supply.
    return present(result | {
        "description": x.description(), "default": x.default.value if isinstance(x.default, Quantity) else x.default,
        "x-required": x.required, "x-oneof": field.oneof, "x-feature-level": field.level > 1 and field.level,
        "x-submit-only": "submit_only" in field.tags})


def message_schema(schema: Schema, message: Message) -> Json:
    properties = {field.name: field_schema(schema, message, field) for field in message.fields}
    if message.name == "Job":
        properties["output_text"] = STRING | {"description": "This is output_tail as text, if there is any."}
    size = f" The limit is {message.tag('max_bytes')}." if "max_bytes" in message.tags else ""
    return {"type": "object", "description": message.text + size, "properties": properties}


def enum_schema(enum: Enum) -> Json:
    return {"type": "string", "description": enum.text, "enum": [value.name for value in enum.values.values()],
            "x-enum-descriptions": [value.text for value in enum.values.values()]}


def parameter(place: str, name: str, text: str, value: Json) -> Json:
    return {"in": place, "name": name, "required": place == "path", "schema": value} | present({"description": text})


def parameters(schema: Schema, route: Route) -> list[Json]:
    method = route.method
    found = [parameter("path", name, "", STRING) for name in route.parameters]
    for field in method.input.fields if route.verb in ("GET", "DELETE") else []:
        if field.name not in route.parameters and field.type != "message":
            value = field_schema(schema, method.input, field)
            found.append(parameter("query", field.name, value.pop("description"), value)
                         | present({"style": field.is_map and "deepObject"}))
    names = {field.name for field in method.input.fields}
    general = [
        ("consistency" in names, "query", "stale", "Read without asking the leader.", SCALARS["bool"]),
        (method.name in ("SubmitJob", "GetJob"), "query", "wait", "Wait for the job, such as 30s.", STRING),
        ("idempotency_key" in names, "header", "Idempotency-Key", "This is the same as idempotency_key.", STRING),
        ("version" in names, "header", "If-Match", "Fail unless the object has this ETag.", STRING),
        ("resume" in method.tags, "header", "Last-Event-ID", "Resume after this event.", STRING)]
    return found + [parameter(place, name, text, value) for applies, place, name, text, value in general if applies]


def operation(schema: Schema, route: Route, number: int) -> Json:
    """Returns the operation of a method's number-th route."""
    method = route.method
    media_type = "text/event-stream" if method.server_streaming else "application/json"
    content = {media_type: {"schema": reference(method.output.name)}}
    content |= {method.tag("content"): {}} if "content" in method.tags else {}
    body = {"type": "object", "properties": {"token": STRING}, "required": ["token"]} if route.session == "login" \
        else reference(method.input.name)
    access = "It needs no token." if role(method) == "anyone" else f"It requires the {role(method)} role."
    return present({
        "operationId": method.name + (str(number) if number > 1 else ""), "tags": [method.service.name],
        "summary": method.text.partition(". ")[0].removesuffix("."),
        "description": f"{method.text} {access}" + f" It requires feature level {method.level}." * (method.level > 1),
        "x-role": role(method), "parameters": parameters(schema, route),
        "requestBody": route.verb in ("POST", "PUT") and {"content": {"application/json": {"schema": body}}},
        "responses": {
            "200": {"description": "Each event has one message as JSON in its data." if method.server_streaming
                    else "The call succeeded.", "content": content},
            "default": {"description": "The call was rejected or failed.",
                        "content": {"application/problem+json": {"schema": reference("Problem")}}}}})


def document(schema: Schema) -> str:
    all_routes = routes(schema)
    paths: dict[str, Json] = collections.defaultdict(dict)
    seen: collections.Counter[str] = collections.Counter()
    for route in all_routes:
        seen[route.method.name] += 1
        paths[route.path][route.verb.lower()] = operation(schema, route, seen[route.method.name])
    messages = schema.reachable([route.method.output for route in all_routes]
                                + [route.method.input for route in all_routes if route.verb in ("POST", "PUT")])
    enums = schema.enums_of(messages + [route.method.input for route in all_routes])
    schemas = {"Problem": PROBLEM} | {message.name: message_schema(schema, message) for message in messages} \
        | {enum.name: enum_schema(enum) for enum in enums}
    services = {route.method.service.name: route.method.service.text for route in all_routes}
    return json.dumps({
        "openapi": "3.1.0",
        "info": {"title": "Chronos", "version": "v1", "description":
                 "Chronos is a distributed job scheduler. Timestamps are in Unix milliseconds. A field that is 0 or "
                 "empty is unset and takes its default."},
        "tags": [{"name": name, "description": text} for name, text in services.items()], "paths": paths,
        "components": {"schemas": schemas, "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}}},
        "security": [{"token": []}, {}]}, separators=(",", ":")) + "\n"
