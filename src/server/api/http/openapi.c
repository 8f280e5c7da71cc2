#include "server/api/http/openapi.h"

#include "server/api/api_impl.h"
#include "server/api/http/comments.h"
#include "server/api/http/pages.h"
#include "server/api/http/routes.h"
#include "server/api/http/web.h"
#include "lib/codec/json_read.h"

#include "proto_comments.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define NAME_BYTES_MAX 256
#define PROBLEM "application/problem+json"

struct document {
    json_t *comments;
    json_t *schemas; /* by short name */
    json_t *ids;     /* operationIds in use */
};

/* ---- what things are ------------------------------------------------------------------------- */

static json_t *reference(const char *name) {
    return json_pack("{s:s+}", "$ref", "#/components/schemas/", name);
}

static void describe(const struct document *d, json_t *o, const char *name) {
    json_t *text = json_object_get(d->comments, name);

    if (text)
        (void) json_object_set(o, "description", text);
}

static json_t *number(const char *format, bool is_unsigned) {
    json_t *o = json_pack("{s:s, s:s}", "type", "integer", "format", format);

    if (is_unsigned)
        (void) json_object_set_new(o, "minimum", json_integer(0));
    return o;
}

static void add_enum(struct document *d, const ProtobufCEnumDescriptor *e) {
    json_t *values;

    if (json_object_get(d->schemas, e->short_name))
        return;
    values = json_array();
    for (unsigned i = 0; i < e->n_values; i++)
        (void) json_array_append_new(values, json_string(e->values[i].name));
    (void) json_object_set_new(d->schemas, e->short_name,
                               json_pack("{s:s, s:o}", "type", "string", "enum", values));
    describe(d, json_object_get(d->schemas, e->short_name), e->name);
}

static void add_message(struct document *d, const ProtobufCMessageDescriptor *m);

static json_t *type_of(struct document *d, const ProtobufCFieldDescriptor *f) {
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
        return number("int32", false);
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_FIXED32:
        return number("uint32", true);
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
        return number("int64", false);
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
        return number("uint64", true);
    case PROTOBUF_C_TYPE_FLOAT:
    case PROTOBUF_C_TYPE_DOUBLE:
        return json_pack("{s:s}", "type", "number");
    case PROTOBUF_C_TYPE_BOOL:
        return json_pack("{s:s}", "type", "boolean");
    case PROTOBUF_C_TYPE_STRING:
        return json_pack("{s:s}", "type", "string");
    case PROTOBUF_C_TYPE_BYTES:
        return json_pack("{s:s, s:s}", "type", "string", "contentEncoding", "base64");
    case PROTOBUF_C_TYPE_ENUM:
        add_enum(d, f->descriptor);
        return reference(((const ProtobufCEnumDescriptor *) f->descriptor)->short_name);
    case PROTOBUF_C_TYPE_MESSAGE:
        add_message(d, f->descriptor);
        return reference(((const ProtobufCMessageDescriptor *) f->descriptor)->short_name);
    }
    return NULL;
}

static json_t *field_schema(struct document *d, const ProtobufCMessageDescriptor *m,
                            const ProtobufCFieldDescriptor *f) {
    const ProtobufCMessageDescriptor *entry = f->descriptor;
    char name[NAME_BYTES_MAX];
    json_t *o = NULL;

    if (json_is_map(f))
        o = json_pack("{s:s, s:o}", "type", "object", "additionalProperties",
                      type_of(d, &entry->fields[1]));
    else if (f->label == PROTOBUF_C_LABEL_REPEATED)
        o = json_pack("{s:s, s:o}", "type", "array", "items", type_of(d, f));
    else
        o = type_of(d, f);
    (void) snprintf(name, sizeof(name), "%s.%s", m->name, f->name);
    describe(d, o, name);
    return o;
}

/* No message of ours contains itself: the depth is the schema's. */
static void add_message(struct document *d, const ProtobufCMessageDescriptor *m) {
    json_t *fields = json_object();

    if (json_object_get(d->schemas, m->short_name)) {
        json_decref(fields);
        return;
    }
    (void) json_object_set_new(d->schemas, m->short_name,
                               json_pack("{s:s, s:o}", "type", "object", "properties", fields));
    for (unsigned i = 0; i < m->n_fields; i++)
        (void) json_object_set_new(fields, m->fields[i].name, field_schema(d, m, &m->fields[i]));
    if (strcmp(m->short_name, "Job") == 0)
        (void) json_object_set_new(fields, "output_text",
                                   json_pack("{s:s, s:s}", "type", "string", "description",
                                             "output_tail as text, if there is any"));
    describe(d, json_object_get(d->schemas, m->short_name), m->name);
}

/* ---- what may be asked ----------------------------------------------------------------------- */

static json_t *parameter(const char *in, const char *name, const char *what, json_t *schema) {
    json_t *o = json_pack("{s:s, s:s, s:b, s:o}", "in", in, "name", name, "required",
                          strcmp(in, "path") == 0, "schema", schema);

    if (what)
        (void) json_object_set_new(o, "description", json_string(what));
    return o;
}

static json_t *text_schema(void) {
    return json_pack("{s:s}", "type", "string");
}

static bool is_in_path(const struct route *r, const char *name) {
    char braced[NAME_BYTES_MAX];

    (void) snprintf(braced, sizeof(braced), "{%s}", name);
    return strstr(r->path, braced) != NULL;
}

static void add_path_fields(const struct route *r, json_t *parameters) {
    const char *at = r->path;

    while ((at = strchr(at, '{'))) {
        char name[NAME_BYTES_MAX];

        (void) snprintf(name, sizeof(name), "%.*s", (int) strcspn(at + 1, "}"), at + 1);
        (void) json_array_append_new(parameters, parameter("path", name, NULL, text_schema()));
        at++;
    }
}

/* Single values, lists of them, and labels[team]=x. */
static void add_query_fields(struct document *d, const struct route *r,
                             const ProtobufCMessageDescriptor *m, json_t *parameters) {
    for (unsigned i = 0; i < m->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &m->fields[i];
        json_t *p, *schema;

        if (is_in_path(r, f->name) || (f->type == PROTOBUF_C_TYPE_MESSAGE && !json_is_map(f)))
            continue;
        schema = field_schema(d, m, f);
        p = parameter("query", f->name, json_string_value(json_object_get(schema, "description")),
                      schema);
        if (json_is_map(f))
            (void) json_object_set_new(p, "style", json_string("deepObject"));
        (void) json_object_del(schema, "description");
        (void) json_array_append_new(parameters, p);
    }
}

static bool has_field(const ProtobufCMessageDescriptor *m, const char *name) {
    return protobuf_c_message_descriptor_get_field_by_name(m, name) != NULL;
}

static void add_general(const struct route *r, const ProtobufCMessageDescriptor *m, json_t *out) {
    if (has_field(m, "consistency"))
        (void) json_array_append_new(
            out, parameter("query", "stale", "What this node knows, without asking the others",
                           json_pack("{s:s}", "type", "boolean")));
    if (strcmp(r->method, "SubmitJob") == 0 || strcmp(r->method, "GetJob") == 0)
        (void) json_array_append_new(
            out,
            parameter("query", "wait", "Answer when the job has ended, or after this time: 30s",
                      text_schema()));
    if (has_field(m, "idempotency_key"))
        (void) json_array_append_new(out, parameter("header", "Idempotency-Key",
                                                    "The same as idempotency_key", text_schema()));
    if (has_field(m, "version"))
        (void) json_array_append_new(
            out,
            parameter("header", "If-Match", "The ETag of what is to be changed", text_schema()));
    if (r->resume)
        (void) json_array_append_new(
            out, parameter("header", "Last-Event-ID", "Go on behind this event", text_schema()));
}

/* ---- what is answered ------------------------------------------------------------------------ */

static json_t *content(const char *type, json_t *schema) {
    return json_pack("{s:{s:o}}", type, "schema", schema);
}

static json_t *answers(struct document *d, const struct route *r,
                       const ProtobufCMethodDescriptor *types, bool is_stream) {
    json_t *good = NULL;

    add_message(d, types->output);
    good = content(is_stream ? "text/event-stream" : "application/json",
                   reference(types->output->short_name));
    if (r->content)
        (void) json_object_set_new(good, r->content, json_object());
    return json_pack("{s:{s:s, s:o}, s:{s:s, s:o}}", "200", "description",
                     is_stream ? "One event for each message, as JSON in its data" : "Done",
                     "content", good, "default", "description", "It was refused, or failed",
                     "content", content(PROBLEM, reference("Problem")));
}

/* ---- one row --------------------------------------------------------------------------------- */

static const struct api_method *method_of(const struct route *r) {
    for (size_t i = 0; i < api_methods_count; i++) {
        if (api_methods[i].service == r->service && strcmp(api_methods[i].name, r->method) == 0)
            return &api_methods[i];
    }
    return NULL;
}

static const char *role_word(enum api_right right) {
    static const char *const words[] = {
        [API_NOBODY] = "nobody",        [API_ANYBODY] = "anybody",    [API_VIEWER] = "viewers",
        [API_SUBMITTER] = "submitters", [API_OPERATOR] = "operators", [API_ADMIN] = "admins",
        [API_WORKER] = "workers"};

    return words[right];
}

/* Each has to be used once, and some methods have several rows. */
static void add_id(struct document *d, json_t *operation, const char *method) {
    char id[NAME_BYTES_MAX];
    unsigned n = 1;

    (void) snprintf(id, sizeof(id), "%s", method);
    while (json_object_get(d->ids, id))
        (void) snprintf(id, sizeof(id), "%s%u", method, ++n);
    (void) json_object_set_new(d->ids, id, json_true());
    (void) json_object_set_new(operation, "operationId", json_string(id));
}

static json_t *login_body(void) {
    return json_pack("{s:s, s:{s:{s:s}}, s:[s]}", "type", "object", "properties", "token", "type",
                     "string", "required", "token");
}

static json_t *operation(struct document *d, const struct route *r) {
    const ProtobufCMethodDescriptor *types =
        protobuf_c_service_descriptor_get_method_by_name(r->service, r->method);
    const struct api_method *m = method_of(r);
    json_t *parameters = json_array(), *o = NULL, *body = NULL;
    bool has_body = strcmp(r->verb, "POST") == 0 || strcmp(r->verb, "PUT") == 0;
    char name[NAME_BYTES_MAX];

    add_path_fields(r, parameters);
    if (!has_body)
        add_query_fields(d, r, types->input, parameters);
    add_general(r, types->input, parameters);
    o = json_pack("{s:[s], s:s+, s:o, s:o}", "tags", r->service->short_name, "summary", "For ",
                  role_word(m->right), "parameters", parameters, "responses",
                  answers(d, r, types, m->kind != RPC_UNARY));
    if (has_body) {
        add_message(d, types->input);
        body = r->is_login ? login_body() : reference(types->input->short_name);
        (void) json_object_set_new(
            o, "requestBody", json_pack("{s:o}", "content", content("application/json", body)));
    }
    add_id(d, o, r->method);
    (void) snprintf(name, sizeof(name), "%s.%s", r->service->name, r->method);
    describe(d, o, name);
    return o;
}

static void add_route(struct document *d, json_t *paths, const struct route *r) {
    json_t *path = json_object_get(paths, r->path);
    char verb[8] = "";

    for (size_t i = 0; r->verb[i] != '\0' && i + 1 < sizeof(verb); i++)
        verb[i] = (char) (r->verb[i] | 0x20);
    if (!path) {
        (void) json_object_set_new(paths, r->path, json_object());
        path = json_object_get(paths, r->path);
    }
    (void) json_object_set_new(path, verb, operation(d, r));
}

/* ---- the document ---------------------------------------------------------------------------- */

static json_t *problem_schema(void) {
    static const char *const texts[][2] = {
        {"title", "The status in words"},
        {"detail", "What is wrong, and what would be right"},
        {"code", "The canonical code of gRPC"},
        {"reason", "Why it cannot be done now: docs/errors.md"},
        {"field", "Of the request: what is wrong"},
        {"job_id", "The job was submitted; waiting for it failed"},
    };
    json_t *fields = json_pack("{s:{s:s}}", "status", "type", "integer");

    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        (void) json_object_set_new(
            fields, texts[i][0],
            json_pack("{s:s, s:s}", "type", "string", "description", texts[i][1]));
    return json_pack("{s:s, s:s, s:o}", "type", "object", "description", "RFC 9457", "properties",
                     fields);
}

json_t *openapi_new(void) {
    struct document d = {.comments = comments_read(slice_of(proto_comments, proto_comments_len)),
                         .schemas = json_object(),
                         .ids = json_object()};
    json_t *paths = json_object(), *o = NULL;

    (void) json_object_set_new(d.schemas, "Problem", problem_schema());
    for (size_t i = 0; i < routes_count; i++)
        add_route(&d, paths, &routes[i]);
    o = json_pack("{s:s, s:{s:s, s:s, s:s}, s:o, s:{s:o, s:{s:{s:s, s:s}}}, s:[{s:[]}, {}]}",
                  "openapi", "3.1.0", "info", "title", "Chronos", "version", "v1", "description",
                  "A distributed job scheduler", "paths", paths, "components", "schemas", d.schemas,
                  "securitySchemes", "token", "type", "http", "scheme", "bearer", "security",
                  "token");
    json_decref(d.comments);
    json_decref(d.ids);
    return o;
}

void openapi_on_get(const struct page_call *p, struct http_answer *ret) {
    struct api *a = p->api;
    json_t *o = a->openapi ? NULL : openapi_new();

    if (!a->openapi)
        a->openapi = web_json(o);
    json_decref(o);
    if (!a->openapi) {
        ret->error = -ENOMEM;
        return;
    }
    ret->status = 200;
    http_answer_body(ret, "application/json", a->openapi);
}
