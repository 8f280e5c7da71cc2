/* Builds a method's request from the path, query string, headers and body of an HTTP request. The
 * fields from all four are merged into one JSON object, which json_read.h converts to the message.
 * See web.h. Thread: any. */
#include "server/api/http/web.h"

#include "server/api/message_check.h"
#include "base/units.h"
#include "lib/codec/json_read.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <xxhash.h>

#define WAIT_MS_MAX (60ULL * 60 * 1000)
#define NAME_BYTES_MAX 128
#define TEXT_BYTES_MAX ((size_t) 8 * 1024) /* for one component of a URL */
/* These limits bound the memory needed to parse a JSON body. A batch of 1,000 jobs has at most
 * 11,002 objects and arrays. A request with more than BODY_VALUES_MAX values would not fit into the
 * scratch arena. */
#define BODY_CONTAINERS_MAX 50000
#define BODY_VALUES_MAX 1048576

struct reading {
    struct web_call *w;
    const ProtobufCMessageDescriptor *type;
    json_t *fields;
    struct errtext *why;
};

static unsigned refuse(struct reading *r, unsigned status, const char *name, const char *what) {
    errtext_set(r->why, "%.200s: %s", name, what);
    return status;
}

static unsigned no_memory(struct reading *r) {
    errtext_set(r->why, "this node is out of memory");
    return 503;
}

static bool has_field(const struct reading *r, const char *name) {
    return protobuf_c_message_descriptor_get_field_by_name(r->type, name) != NULL;
}

static bool is_method(const struct reading *r, const char *name) {
    return strcmp(r->w->route->method, name) == 0;
}

/* Converts the result of a function of json_read.h to 0 or an HTTP error status. */
static unsigned status_of_error(struct reading *r, int e) {
    if (e == ERR_LIMIT)
        return refuse(r, 413, "the request", "is too large");
    return e == -ENOMEM ? no_memory(r) : e < 0 ? 400 : 0;
}

/* ---- setting a field by name ----------------------------------------------------------------- */

/* Returns the object called @name in @o, creating it if necessary. The result is borrowed. Returns
 * NULL if the member has another type or if out of memory. */
static json_t *object_in(json_t *o, const char *name) {
    json_t *child = json_object_get(o, name);

    if (!child && json_object_set_new(o, name, json_object()) == 0)
        child = json_object_get(o, name);
    return json_is_object(child) ? child : NULL;
}

/* Sets @name in @o and takes the reference to @value. Returns 0 or an HTTP error status. */
static unsigned put(struct reading *r, json_t *o, const char *shown, const char *name,
                    json_t *value) {
    json_t *old = json_object_get(o, name);
    bool same = old && value && json_equal(old, value);

    if (!value)
        return no_memory(r);
    if (old && !same) {
        json_decref(value);
        return refuse(r, 400, shown, "is given twice with different values");
    }
    return json_object_set_new(o, name, value) == 0 ? 0 : no_memory(r);
}

static unsigned append(struct reading *r, json_t *o, const char *name, json_t *value) {
    json_t *list = json_object_get(o, name);

    if (!list && json_object_set_new(o, name, json_array()) == 0)
        list = json_object_get(o, name);
    if (!json_is_array(list)) {
        json_decref(value);
        return refuse(r, 400, name, "must be an array");
    }
    return json_array_append_new(list, value) == 0 ? 0 : no_memory(r);
}

/* Sets the field at @path ("name", "spec.name" or "labels[team]") to @text. Unknown names are kept,
 * so that json_to_message() reports them. Returns 0 or an HTTP error status. */
static unsigned set(struct reading *r, const char *path, const char *text) {
    const ProtobufCMessageDescriptor *d = r->type;
    const ProtobufCFieldDescriptor *f = NULL;
    char name[NAME_BYTES_MAX], *rest = NULL, *end = NULL;
    json_t *o = r->fields;

    if (snprintf(name, sizeof(name), "%s", path) >= (int) sizeof(name))
        return refuse(r, 400, path, "is not a known field");
    if (!message_check_text(slice_of(path, strlen(path))) ||
        !message_check_text(slice_of(text, strlen(text))))
        return refuse(r, 400, path, "must be UTF-8 text");
    rest = name;
    /* Stop at "[", because label keys may contain dots. */
    while ((end = strpbrk(rest, ".[")) && *end == '.' && o) {
        *end = '\0';
        f = json_field(d, rest);
        if (!f || f->type != PROTOBUF_C_TYPE_MESSAGE || f->label == PROTOBUF_C_LABEL_REPEATED)
            return refuse(r, 400, path, "is not a known field");
        d = f->descriptor;
        o = object_in(o, f->name);
        rest = end + 1;
    }
    end = strchr(rest, '[');
    if (end && end[strlen(end) - 1] == ']') {
        end[strlen(end) - 1] = '\0';
        *end++ = '\0';
        f = json_field(d, rest);
        if (!f || !json_is_map(f))
            return refuse(r, 400, path, "is not a known field");
        o = o ? object_in(o, f->name) : NULL;
        return o ? put(r, o, path, end, json_string(text))
                 : refuse(r, 400, path, "has a parent field that is not an object");
    }
    if (!o)
        return refuse(r, 400, path, "has a parent field that is not an object");
    f = json_field(d, rest);
    if (!f)
        return put(r, o, path, rest, json_string(text));
    if (f->label == PROTOBUF_C_LABEL_REPEATED)
        return append(r, o, f->name, json_of_text(f, text));
    return put(r, o, path, f->name, json_of_text(f, text));
}

/* ---- the parts of the HTTP request ----------------------------------------------------------- */

static unsigned read_path(struct reading *r, const struct route_match *m) {
    char name[NAME_BYTES_MAX], text[TEXT_BYTES_MAX + 1];
    unsigned status = 0;

    for (size_t i = 0; i < m->fields_count && status == 0; i++) {
        const struct route_field *f = &m->fields[i];

        ASSERT(f->name.len < sizeof(name));
        memcpy(name, f->name.data, f->name.len);
        name[f->name.len] = '\0';
        if (f->value.len > TEXT_BYTES_MAX || !routes_decode(f->value, /* plus= */ false, text))
            return refuse(r, 400, name, "is too long or has invalid percent-encoding");
        status = set(r, name, text);
    }
    return status;
}

static bool is_off(const char *value) {
    return strcmp(value, "false") == 0;
}

/* Parses the parameter "?wait=30s". */
static unsigned read_wait(struct reading *r, const char *value) {
    struct errtext e = {""};
    uint64_t ms = 0;

    if (!is_method(r, "SubmitJob") && !is_method(r, "GetJob"))
        return refuse(r, 400, "wait", "is supported only when submitting or reading one job");
    if (units_parse_duration(value, &ms, &e) != 0 || ms == 0 || ms > WAIT_MS_MAX)
        return refuse(r, 400, "wait", "must be a duration of at most 1h, such as 30s");
    r->w->wait_end = mono_add_ns(r->w->said, ms * NS_PER_MS);
    return 0;
}

static unsigned read_parameter(struct reading *r, const char *name, const char *value) {
    if (strcmp(name, "wait") == 0)
        return read_wait(r, value);
    if (strcmp(name, "stale") == 0 && has_field(r, "consistency"))
        return is_off(value) ? 0 : set(r, "consistency", "CONSISTENCY_STALE");
    return set(r, name, value);
}

static unsigned read_query(struct reading *r, const char *query) {
    char name[TEXT_BYTES_MAX + 1], value[TEXT_BYTES_MAX + 1];
    unsigned status = 0;

    while (*query != '\0' && status == 0) {
        size_t len = strcspn(query, "&"), name_len = MIN(strcspn(query, "="), len);
        size_t from = MIN(name_len + 1, len);

        if (len > TEXT_BYTES_MAX || !routes_decode(slice_of(query, name_len), true, name) ||
            !routes_decode(slice_of(query + from, len - from), true, value))
            return refuse(r, 400, "query string",
                          "has a parameter that is too long or has invalid percent-encoding");
        if (name[0] != '\0')
            status = read_parameter(r, name, value);
        query += len + (query[len] == '&');
    }
    return status;
}

/* Parses the If-Match header. Only the version at the start of the ETag is compared, so "5" is the
 * same as "5-1f0c". The weak form is accepted, because a proxy that compresses adds the prefix. */
static unsigned read_version(struct reading *r, const char *tag) {
    char number[24];
    int len = 0;

    if (strcmp(tag, "*") == 0)
        return 0;
    if (!has_field(r, "version"))
        return refuse(r, 400, "If-Match",
                      "is not supported by this method, which has no version field");
    tag += strncmp(tag, "W/", 2) == 0 ? 2 : 0;
    if (sscanf(tag, "\"%20[0-9]%n", number, &len) != 1 || number[0] == '0' ||
        strcmp(tag + len + (tag[len] == '-' ? strspn(tag + len, "-0123456789abcdef") : 0), "\"") !=
            0)
        return refuse(r, 400, "If-Match",
                      "must be a single ETag returned by this API, or a version such as \"5\"");
    r->w->has_version = true;
    return set(r, "version", number);
}

/* Derives a key from @key and the position for each job of a batch that has no key of its own. */
static unsigned set_batch_keys(struct reading *r, const char *key) {
    const XXH128_hash_t hash = XXH3_128bits(key, strlen(key));
    const json_t *jobs = json_object_get(r->fields, "jobs");

    for (size_t i = 0; i < json_array_size(jobs); i++) {
        json_t *job = json_array_get(jobs, i);
        const json_t *own = json_object_get(job, "idempotency_key");

        if (!json_is_object(job) || (own && (!json_is_string(own) || json_string_length(own) > 0)))
            continue;
        if (json_object_set_new(job, "idempotency_key",
                                json_sprintf("batch-%016" PRIx64 "%016" PRIx64 "-%zu", hash.high64,
                                             hash.low64, i)) != 0)
            return no_memory(r);
    }
    return 0;
}

/* Some clients send the header with every request, so a method that has no key ignores it. */
static unsigned read_idempotency_key(struct reading *r, const char *key) {
    if (is_method(r, "SubmitJobs") && key[0] != '\0')
        return set_batch_keys(r, key);
    return has_field(r, "idempotency_key") ? set(r, "idempotency_key", key) : 0;
}

static unsigned read_headers(struct reading *r, const struct http_request *q) {
    const char *key = http_request_header(q, "idempotency-key");
    const char *tag = http_request_header(q, "if-match");
    const char *last = http_request_header(q, "last-event-id");
    const char *resume = r->w->route->resume;
    unsigned status = 0;

    if (key)
        status = read_idempotency_key(r, key);
    if (status == 0 && tag)
        status = read_version(r, tag);
    if (status == 0 && last && last[0] != '\0' && resume) {
        /* A browser reconnects with the original URL and sends its position in this header. */
        (void) json_object_del(r->fields, resume);
        status = set(r, resume, last);
    }
    return status;
}

static bool is_json(const char *type) {
    size_t len = type ? strcspn(type, "; ") : 0;

    return len == strlen("application/json") && strncasecmp(type, "application/json", len) == 0;
}

static unsigned read_body(struct reading *r, const struct http_request *q, struct slice body) {
    const char *encoding = http_request_header(q, "content-encoding");
    struct json_size size;
    json_error_t e;

    r->fields = NULL;
    if (body.len == 0) {
        r->fields = json_object();
        return r->fields ? 0 : no_memory(r);
    }
    if (strcmp(q->method, "GET") == 0)
        return refuse(r, 400, "request body",
                      "is not allowed with GET; pass the fields in the query string");
    if (!is_json(http_request_header(q, "content-type")))
        return refuse(
            r, 415, "request body",
            "must be JSON, with the header \"Content-Type: application/json\" (curl --json)");
    if (encoding && strcasecmp(encoding, "identity") != 0)
        return refuse(r, 415, "request body", "must not be compressed");
    size = json_measure(body);
    if (size.containers > BODY_CONTAINERS_MAX || size.values > BODY_VALUES_MAX)
        return refuse(r, 413, "request body",
                      "must have at most 50,000 objects and arrays and 1,048,576 values; send "
                      "several smaller requests");
    r->fields = json_loadb((const char *) body.data, body.len, JSON_REJECT_DUPLICATES, &e);
    if (!r->fields && json_error_code(&e) == json_error_null_character)
        return refuse(r, 400, "request body", "must not contain the NUL character (\\u0000)");
    if (!r->fields) {
        errtext_set(r->why, "request body: is not valid JSON: line %d, column %d: %s", e.line,
                    e.column, e.text);
        return 400;
    }
    if (!json_is_object(r->fields))
        return refuse(r, 400, "request body", "must be a JSON object");
    return 0;
}

/* Rejects null where a missing field would select more objects for a change. Such a null usually
 * comes from an unset variable, like the empty string that these methods also reject. */
static unsigned check_null_filters(struct reading *r) {
    bool pauses = is_method(r, "PauseSchedule") || is_method(r, "ResumeSchedule");
    const char *key;
    json_t *value;

    if (!pauses && !is_method(r, "CancelJobs"))
        return 0;
    json_object_foreach(r->fields, key, value) {
        const ProtobufCFieldDescriptor *f = json_is_null(value) ? json_field(r->type, key) : NULL;

        if (f && (pauses ? strcmp(f->name, "name") == 0 : strncmp(f->name, "page_", 5) != 0))
            return refuse(r, 400, f->name,
                          "must not be null in this request; omit the field instead");
    }
    return 0;
}

/* Reads the login body {"token": "chr_..."}. The token is then treated like one from the
 * Authorization header. */
static unsigned read_login(struct reading *r) {
    const char *token = json_string_value(json_object_get(r->fields, "token"));
    size_t len = token ? strlen(token) : 0;
    struct web_call *w = r->w;

    if (len == 0 || json_object_size(r->fields) != 1 || len + 8 > WEB_TOKEN_BYTES_MAX ||
        strspn(token, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-") != len)
        return refuse(r, 400, "token",
                      "must be a well-formed token and the only field in the request");
    free(w->token);
    w->token = malloc(len + 8);
    if (!w->token)
        return no_memory(r);
    (void) snprintf(w->token, len + 8, "Bearer %s", token);
    (void) json_object_clear(r->fields);
    return 0;
}

/* Rejects "?wait=" for a submission that creates several jobs, because the response holds only
 * one. */
static unsigned check_wait(struct reading *r) {
    const json_t *spec = json_object_get(r->fields, "spec");
    const char *run_on = json_string_value(json_object_get(spec, "run_on"));

    if (r->w->wait_end.ns != MONO_NEVER.ns && run_on && strcmp(run_on, "RUN_ON_EACH") == 0)
        return refuse(r, 400, "wait",
                      "cannot be combined with RUN_ON_EACH, which creates one job for each worker");
    return 0;
}

unsigned web_request_read(struct web_call *w, const struct http_request *q,
                          const struct route_match *m, struct slice body, struct errtext *why) {
    const ProtobufCMethodDescriptor *types =
        protobuf_c_service_descriptor_get_method_by_name(m->route->service, m->route->method);
    struct reading r = {.w = w, .type = types->input, .why = why};
    const char *accept = http_request_header(q, "accept");
    unsigned status;

    w->in_events = !m->route->content || (accept && strstr(accept, "text/event-stream"));
    status = read_body(&r, q, body);
    if (status == 0 && m->route->is_login)
        status = read_login(&r);
    if (status == 0)
        status = check_null_filters(&r);
    if (status == 0)
        status = status_of_error(&r, json_normalize(r.fields, r.type, why));
    if (status == 0)
        status = read_path(&r, m);
    if (status == 0)
        status = read_query(&r, q->query);
    if (status == 0)
        status = read_headers(&r, q);
    if (status == 0)
        status = check_wait(&r);
    if (status == 0)
        status = status_of_error(&r, json_to_message(r.fields, r.type, &w->request, why));
    json_decref(r.fields);
    return status;
}
