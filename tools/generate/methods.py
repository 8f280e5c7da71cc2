"""Generates the method table and the HTTP routes of the server, and the retry rules of the client."""
import dataclasses
import re

import c_text as c
from field_rules import rules_name
from limits import quantity
from schema import Method, Schema, snake_case

ROLES = {"anyone": "API_ANYBODY", "viewer": "API_VIEWER", "submitter": "API_SUBMITTER", "operator": "API_OPERATOR",
         "admin": "API_ADMIN", "worker": "API_WORKER"}
# A request of the class "once" has no idempotency key, so the rule for keyed requests never repeats it.
RETRY_CLASSES = {"repeatable": "CALL_SETS", "keyed": "CALL_KEYED", "targeted": "CALL_MOVES", "once": "CALL_KEYED"}
HEALTH = "grpc.health.v1"
VERBS = ["GET", "POST", "PUT", "DELETE"]


@dataclasses.dataclass
class Route:
    method: Method
    verb: str
    path: str
    name: str  # the operation in OpenAPI; by default, the name of the method

    @property
    def parameters(self) -> list[str]:
        return re.findall(r"\{([\w.]+)\}", self.path)


def role(method: Method) -> str:
    return method.choice("role", list(ROLES))


def retry_class(method: Method) -> str:
    """Returns "read", or the value of @write."""
    if ("read" in method.tags) == ("write" in method.tags):
        method.fail("exactly one of @read and @write is required")
    return "read" if "read" in method.tags else method.choice("write", list(RETRY_CLASSES))


def routes(schema: Schema) -> list[Route]:
    """Returns all routes in the order of their declaration."""
    found: list[Route] = []
    for method in schema.methods:
        if ("http" in method.tags) == method.client_streaming:
            method.fail("@http is required, except for a client stream, which cannot have a route")
        for text in method.tags.get("http", []):
            match = re.fullmatch(rf"({'|'.join(VERBS)}) (/v1/\S+)(?: ([A-Z]\w+))?", text)
            if not match:
                method.fail(f"@http {text}: expected a verb and a path that starts with /v1/")
            route = Route(method, match[1], match[2], match[3] or method.name)
            if any(other.name == route.name for other in found):
                method.fail(f"@http {text}: append a unique name for this route, such as {method.name}ByName")
            for name in route.parameters + method.tags.get("resume", []):
                if name.split(".")[0] not in (field.name for field in method.input.fields):
                    method.fail(f"{method.input.name} has no field {name}")
            if route.verb == "GET" and retry_class(method) != "read":
                method.fail("a write cannot use GET, because browsers send it from other sites")
            shape = re.sub(r"\{.*?\}", "{}", route.path)
            if any(other.verb == route.verb and re.sub(r"\{.*?\}", "{}", other.path) == shape for other in found):
                method.fail(f"@http {text}: another method has this route")
            found.append(route)
    return found


def service_descriptor(method: Method) -> str:
    return c.descriptor(f"{method.package}.{method.service.name}")


def handler(method: Method) -> str:
    return ("handle_health_" if method.package == HEALTH else "handle_") + snake_case(method.name)


def scope(method: Method) -> str:
    """Returns the function that checks a scoped token, or an empty string if the method needs an unscoped one."""
    if not method.tag("scope").isidentifier():
        method.fail("@scope is required")
    return "" if method.tag("scope") == "cluster" else "scope_" + method.tag("scope")


def handlers(schema: Schema) -> str:
    lines = {f"api_handler {handler(method)};\n" for method in schema.methods}
    lines |= {f"api_scope {scope(method)};\n" for method in schema.methods if scope(method)}
    return c.header("".join(sorted(lines)))


def consistency_offset(method: Method) -> str:
    if "barrier" in method.tags and any(field.name == "consistency" for field in method.input.fields):
        return f"offsetof({c.struct_type(method.input.full_name)}, consistency)"
    return ""


def method_row(method: Method) -> str:
    size, _, long_field = method.tag("max_request").partition(" ")
    if size and not long_field:
        method.fail("@max_request needs a size and the field to name in the error")
    kind = "BIDI_STREAM" if method.client_streaming else "SERVER_STREAM" if method.server_streaming else "UNARY"
    return c.initializer(
        service=service_descriptor(method), name=c.string(method.name),
        access="STATUS_READ" if retry_class(method) == "read" else "STATUS_WRITE", right=ROLES[role(method)],
        scope=scope(method), level=method.gate,
        rules="" if method.client_streaming else "&" + rules_name(method.input),
        kind="RPC_" + kind, on_call=handler(method),
        barrier="barrier" in method.tags, consistency_offset=consistency_offset(method),
        or_run="or_run" in method.tags, while_stopping="while_stopping" in method.tags,
        at_any_level="at_any_level" in method.tags or "while_stopping" in method.tags,
        without_contact="without_quorum" in method.tags,
        request_bytes_max=size and quantity(method, "max_request", size).value, long_field=c.string(long_field))


def method_table(schema: Schema) -> str:
    return c.header(c.includes({method.file for method in schema.methods}),
                    c.array("const struct api_method api_methods[]", [method_row(method) for method in schema.methods]))


def has_filter(schema: Schema, method: Method) -> bool:
    """Returns true if the method has @filter. A write with pages changes all objects that match, so it needs that."""
    names = [field.name for message in schema.reachable([method.input]) for field in message.fields]
    if "write" in method.tags and "page_token" in names and "filter" not in method.tags:
        method.fail("a write with a page_token needs @filter")
    return "filter" in method.tags


def explicit_field(method: Method) -> str:
    """Returns the value of @explicit, or ""."""
    return method.choice("explicit", [field.name for field in method.input.fields]) if "explicit" in method.tags else ""


def route_table(schema: Schema) -> str:
    """The first matching row wins, so a literal path precedes a path with a parameter in the same place."""
    ordered = sorted(routes(schema), key=lambda route: (len(route.parameters), VERBS.index(route.verb)))
    rows = [c.initializer(verb=c.string(r.verb), path=c.string(r.path), service=service_descriptor(r.method),
                          method=c.string(r.method.name), content=c.string(r.method.tag("content")),
                          resume=c.string(r.method.tag("resume")), is_login=r.name == "Login",
                          is_logout=r.name == "Logout", filter=has_filter(schema, r.method),
                          explicit_field=c.string(explicit_field(r.method)),
                          get_by_name=r.method.server_streaming or r.method.package == HEALTH)
            for r in ordered]
    return c.header(c.includes({r.method.file for r in ordered}), c.array("const struct route routes[]", rows))


def call_rules(schema: Schema) -> str:
    rows = []
    for method in (method for method in schema.methods if not method.client_streaming):
        is_read = retry_class(method) == "read"
        verify = "" if is_read else method.tag("verify", method.service.tag("verify"))
        if not is_read and not verify:
            method.fail("a write needs @verify, on the method or on its service")
        rows.append(c.initializer(path=c.string(f"/{method.package}.{method.service.name}/{method.name}"),
                                  kind="CALL_READS" if is_read else RETRY_CLASSES[retry_class(method)],
                                  look=c.string(verify)))
    return c.header(c.array("static const struct call_rule rules[]", rows))
