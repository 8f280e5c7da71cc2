#include "lib/codec/json_read.h"

#include "lib/codec/wire.h"
#include "base/base64.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DEPTH_MAX 8
#define VARINT_BYTES_MAX 10
#define PATH_BYTES_MAX 200

struct reader {
    struct buf *out;
    struct errtext *reterr;
    char path[PATH_BYTES_MAX]; /* the path of the current value */
    size_t path_len;
    unsigned depth;
};

static int message(struct reader *r, const json_t *j, const ProtobufCMessageDescriptor *d);

/* ---- paths and errors ------------------------------------------------------------------------ */

_printf_(2, 3) static size_t enter(struct reader *r, const char *fmt, ...) {
    size_t before = r->path_len;
    va_list ap;
    int n;

    va_start(ap, fmt);
    n = vsnprintf(r->path + r->path_len, sizeof(r->path) - r->path_len, fmt, ap);
    va_end(ap);
    if (n > 0)
        r->path_len = MIN(r->path_len + (size_t) n, sizeof(r->path) - 1);
    return before;
}

static void leave(struct reader *r, size_t before) {
    r->path_len = before;
    r->path[before] = '\0';
}

static int refuse(struct reader *r, const char *what) {
    if (r->path_len > 0)
        errtext_set(r->reterr, "%s: %s", r->path, what);
    else
        errtext_set(r->reterr, "the request %s", what);
    return ERR_PROTO;
}

/* ---- protobuf's wire format ------------------------------------------------------------------ */

static int put_varint(struct buf *b, uint64_t v) {
    uint8_t out[VARINT_BYTES_MAX];

    return buf_append(b, out, (size_t) (wire_put_varint(out, v) - out));
}

static int put_tag(struct reader *r, const ProtobufCFieldDescriptor *f, enum wire_type type) {
    return put_varint(r->out, (uint64_t) f->id << 3 | type);
}

static int put_text(struct reader *r, const ProtobufCFieldDescriptor *f, const void *data,
                    size_t len) {
    int e = put_tag(r, f, WIRE_LEN);

    if (e == 0)
        e = put_varint(r->out, len);
    return e == 0 ? buf_append(r->out, data, len) : e;
}

/* Inserts a length prefix before the bytes that were appended since offset @at. */
static int put_length(struct buf *b, size_t at) {
    uint8_t length[VARINT_BYTES_MAX];
    size_t len = b->len - at, n = (size_t) (wire_put_varint(length, len) - length);
    int e = buf_reserve(b, n);

    if (e < 0)
        return e;
    memmove(b->data + at + n, b->data + at, len);
    memcpy(b->data + at, length, n);
    b->len += n;
    return 0;
}

/* ---- single values --------------------------------------------------------------------------- */

/* Reads an integer in any form that protobuf's JSON allows: 100, "100", 100.0 or 1e2. Returns false
 * if @j is none of these, or if a floating-point number may have lost digits. */
static bool integer_of(const json_t *j, int64_t *ret) {
    const double exact_max = 0x1p53;
    json_t *quoted =
        json_is_string(j) ? json_loads(json_string_value(j), JSON_DECODE_ANY, NULL) : NULL;
    const json_t *number = quoted ? quoted : j;
    double real = json_real_value(number);
    bool is_real = json_is_real(number) && real > -exact_max && real < exact_max &&
                   !islessgreater(real, (double) (int64_t) real);
    bool is_integer = is_real || json_is_integer(number);

    if (is_integer)
        *ret = is_real ? (int64_t) real : json_integer_value(number);
    json_decref(quoted);
    return is_integer;
}

static int whole(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j, int64_t min,
                 int64_t max) {
    char what[96];
    int64_t v = 0;
    int e;

    if (!integer_of(j, &v) || v < min || v > max) {
        (void) snprintf(what, sizeof(what), "must be a whole number from %" PRId64 " to %" PRId64,
                        min, max);
        return refuse(r, what);
    }
    e = put_tag(r, f, WIRE_VARINT);
    return e == 0 ? put_varint(r->out, (uint64_t) v) : e;
}

/* Reads a uint64. Also accepts a string, because json_from_message() writes values above INT64_MAX
 * as strings. */
static int big(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    const char *text = json_string_value(j);
    unsigned long long v;
    char *end;
    int e;

    if (!text || text[0] < '1' || text[strspn(text, "0123456789")] != '\0')
        return whole(r, f, j, 0, INT64_MAX);
    errno = 0;
    v = strtoull(text, &end, 10);
    if (errno != 0 || *end != '\0')
        return refuse(r, "must be a whole number from 0 to 18446744073709551615");
    e = put_tag(r, f, WIRE_VARINT);
    return e == 0 ? put_varint(r->out, v) : e;
}

static int truth(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    int e;

    if (!json_is_boolean(j))
        return refuse(r, "must be true or false");
    e = put_tag(r, f, WIRE_VARINT);
    return e == 0 ? put_varint(r->out, json_is_true(j)) : e;
}

static int name(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    const ProtobufCEnumDescriptor *d = f->descriptor;
    const ProtobufCEnumValue *v =
        json_is_string(j) ? protobuf_c_enum_descriptor_get_value_by_name(d, json_string_value(j))
                          : NULL;
    char what[400] = "must be one of ";
    size_t len = strlen(what);
    int64_t number = 0;
    int e;

    if (!v && integer_of(j, &number) && number >= INT32_MIN && number <= INT32_MAX)
        v = protobuf_c_enum_descriptor_get_value(d, (int) number);
    for (unsigned i = 0; !v && i < d->n_values && len < sizeof(what); i++)
        len += (size_t) snprintf(what + len, sizeof(what) - len, "%s%s", i > 0 ? ", " : "",
                                 d->values[i].name);
    if (!v)
        return refuse(r, what);
    e = put_tag(r, f, WIRE_VARINT);
    return e == 0 ? put_varint(r->out, (uint64_t) (int64_t) v->value) : e;
}

/* Decodes base64 in either alphabet, with or without padding. Returns the length, or -1. */
static ssize_t decode_base64(const char *text, size_t len, uint8_t *out) {
    _cleanup_(freep) char *url = strndup(text, len);
    size_t digits = len;

    while (digits > 0 && text[digits - 1] == '=')
        digits--;
    if (!url || (digits < len && (len % 4 != 0 || len - digits > 2)))
        return -1;
    for (char *c = url; *c; c++)
        *c = *c == '+' ? '-' : *c == '/' ? '_' : *c;
    return base64_decode_url(url, digits, out);
}

static int bytes(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    size_t len = json_string_length(j);
    uint8_t *out = malloc(len + 1);
    ssize_t n = json_is_string(j) && out ? decode_base64(json_string_value(j), len, out) : -1;
    int e = !out ? -ENOMEM : n < 0 ? refuse(r, "must be a base64 string") : 0;

    if (e == 0)
        e = put_text(r, f, out, (size_t) n);
    free(out);
    return e;
}

static int nested(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    int e = put_tag(r, f, WIRE_LEN);
    size_t at = r->out->len;

    if (e == 0)
        e = message(r, j, f->descriptor);
    return e == 0 ? put_length(r->out, at) : e;
}

/* Reads one value. The schemas use no floating-point or fixed-width types. */
static int value(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
        return whole(r, f, j, INT32_MIN, INT32_MAX);
    case PROTOBUF_C_TYPE_INT64:
        return whole(r, f, j, INT64_MIN, INT64_MAX);
    case PROTOBUF_C_TYPE_UINT32:
        return whole(r, f, j, 0, UINT32_MAX);
    case PROTOBUF_C_TYPE_UINT64:
        return big(r, f, j);
    case PROTOBUF_C_TYPE_BOOL:
        return truth(r, f, j);
    case PROTOBUF_C_TYPE_ENUM:
        return name(r, f, j);
    case PROTOBUF_C_TYPE_STRING:
        if (!json_is_string(j))
            return refuse(r, "must be a string");
        return put_text(r, f, json_string_value(j), json_string_length(j));
    case PROTOBUF_C_TYPE_BYTES:
        return bytes(r, f, j);
    case PROTOBUF_C_TYPE_MESSAGE:
        return nested(r, f, j);
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_FLOAT:
    case PROTOBUF_C_TYPE_DOUBLE:
        break;
    }
    return refuse(r, "cannot be given as JSON");
}

/* ---- arrays and maps ------------------------------------------------------------------------- */

bool json_is_map(const ProtobufCFieldDescriptor *f) {
    const ProtobufCMessageDescriptor *d = f->descriptor;
    size_t len;

    /* protoc turns map<string, string> into a repeated XxxEntry {key = 1; value = 2}. */
    if (f->type != PROTOBUF_C_TYPE_MESSAGE || d->n_fields != 2)
        return false;
    len = strlen(d->short_name);
    return len > 5 && strcmp(d->short_name + len - 5, "Entry") == 0 &&
           strcmp(d->fields[0].name, "key") == 0 && d->fields[0].type == PROTOBUF_C_TYPE_STRING &&
           strcmp(d->fields[1].name, "value") == 0;
}

static int array(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    int e = json_is_array(j) ? 0 : refuse(r, "must be an array");

    for (size_t i = 0; e == 0 && i < json_array_size(j); i++) {
        size_t before = enter(r, "[%zu]", i);

        e = value(r, f, json_array_get(j, i));
        leave(r, before);
    }
    return e;
}

static int map(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    const ProtobufCMessageDescriptor *d = f->descriptor;
    int e = json_is_object(j) ? 0 : refuse(r, "must be an object");
    json_t *object = (json_t *) (uintptr_t) j; /* jansson's iterators need a non-const object */

    for (void *i = json_object_iter(object); e == 0 && i; i = json_object_iter_next(object, i)) {
        const char *key = json_object_iter_key(i);
        size_t before = enter(r, "[\"%s\"]", key), at;

        e = put_tag(r, f, WIRE_LEN);
        at = r->out->len;
        if (e == 0)
            e = put_text(r, &d->fields[0], key, strlen(key));
        if (e == 0)
            e = value(r, &d->fields[1], json_object_iter_value(i));
        if (e == 0)
            e = put_length(r->out, at);
        leave(r, before);
    }
    return e;
}

static int field(struct reader *r, const ProtobufCFieldDescriptor *f, const json_t *j) {
    if (json_is_map(f))
        return map(r, f, j);
    return f->label == PROTOBUF_C_LABEL_REPEATED ? array(r, f, j) : value(r, f, j);
}

/* ---- messages -------------------------------------------------------------------------------- */

static int refuse_name(struct reader *r, const ProtobufCMessageDescriptor *d, const char *key) {
    char what[400];
    size_t len =
        (size_t) snprintf(what, sizeof(what), "is not a field of %s, which has ", d->short_name);
    size_t before = enter(r, "%s%.60s", r->path_len > 0 ? "." : "", key);

    for (unsigned i = 0; i < d->n_fields && len < sizeof(what); i++)
        len += (size_t) snprintf(what + len, sizeof(what) - len, "%s%s", i > 0 ? ", " : "",
                                 d->fields[i].name);
    (void) refuse(r, d->n_fields > 0 ? what : "is not allowed: the request has no fields");
    leave(r, before);
    return ERR_PROTO;
}

/* Rejects @f if another field of the same oneof is also set. */
static int check_choice(struct reader *r, const ProtobufCMessageDescriptor *d, const json_t *j,
                        const ProtobufCFieldDescriptor *f) {
    char what[160];

    if (!(f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF))
        return 0;
    for (unsigned i = 0; i < d->n_fields; i++) {
        const ProtobufCFieldDescriptor *other = &d->fields[i];

        if (other == f || !(other->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) ||
            other->quantifier_offset != f->quantifier_offset || !json_object_get(j, other->name))
            continue;
        (void) snprintf(what, sizeof(what), "cannot be given together with %s", other->name);
        return refuse(r, what);
    }
    return 0;
}

/* Reads a message. The recursion is bounded, because no message in the schemas contains itself. */
static int message(struct reader *r, const json_t *j, const ProtobufCMessageDescriptor *d) {
    int e = json_is_object(j) ? 0 : refuse(r, "must be an object");
    json_t *object = (json_t *) (uintptr_t) j;

    ASSERT(r->depth < DEPTH_MAX);
    r->depth++;
    for (void *i = json_object_iter(object); e == 0 && i; i = json_object_iter_next(object, i)) {
        const char *key = json_object_iter_key(i);
        const ProtobufCFieldDescriptor *f = protobuf_c_message_descriptor_get_field_by_name(d, key);
        size_t before;

        if (!f)
            return refuse_name(r, d, key);
        before = enter(r, "%s%s", r->path_len > 0 ? "." : "", key);
        e = check_choice(r, d, j, f);
        if (e == 0)
            e = field(r, f, json_object_iter_value(i));
        leave(r, before);
    }
    r->depth--;
    return e;
}

int json_to_message(const json_t *j, const ProtobufCMessageDescriptor *d, struct buf *out,
                    struct errtext *reterr) {
    struct reader r = {.out = out, .reterr = reterr};

    return message(&r, j, d);
}

/* ---- protobuf's standard JSON ---------------------------------------------------------------- */

const ProtobufCFieldDescriptor *json_field(const ProtobufCMessageDescriptor *d, const char *name) {
    const ProtobufCFieldDescriptor *f = protobuf_c_message_descriptor_get_field_by_name(d, name);
    char snake[PATH_BYTES_MAX], *p = snake;

    if (f || 2 * strlen(name) >= sizeof(snake))
        return f;
    for (; *name; name++) {
        if (isupper((unsigned char) *name))
            *p++ = '_';
        *p++ = (char) tolower((unsigned char) *name);
    }
    *p = '\0';
    return protobuf_c_message_descriptor_get_field_by_name(d, snake);
}

static int normalize_field(json_t *value, const ProtobufCFieldDescriptor *f,
                           struct errtext *reterr) {
    int e = 0;

    /* The keys of a map are data, and no map in the schemas contains messages. */
    if (f->type != PROTOBUF_C_TYPE_MESSAGE || json_is_map(f))
        return 0;
    if (f->label != PROTOBUF_C_LABEL_REPEATED)
        return json_normalize(value, f->descriptor, reterr);
    for (size_t i = 0; e == 0 && i < json_array_size(value); i++)
        e = json_normalize(json_array_get(value, i), f->descriptor, reterr);
    return e;
}

/* The schemas bound the recursion, as in message(). */
int json_normalize(json_t *j, const ProtobufCMessageDescriptor *d, struct errtext *reterr) {
    for (void *i = json_object_iter(j), *next; i; i = next) {
        const char *key = json_object_iter_key(i);
        const ProtobufCFieldDescriptor *f = json_field(d, key);
        json_t *value = json_object_iter_value(i);
        int e = f ? normalize_field(value, f, reterr) : 0;

        next = json_object_iter_next(j, i);
        if (e < 0)
            return e;
        if (!f || (!json_is_null(value) && strcmp(key, f->name) == 0))
            continue;
        if (!json_is_null(value) && json_object_get(j, f->name)) {
            errtext_set(reterr, "%s: is also given as %s; keep one of them", f->name, key);
            return ERR_PROTO;
        }
        if (!json_is_null(value) && json_object_set(j, f->name, value) != 0)
            return -ENOMEM;
        (void) json_object_del(j, key);
    }
    return 0;
}

/* ---- text ------------------------------------------------------------------------------------ */

struct json_size json_measure(struct slice text) {
    struct json_size size = {.values = 1};
    bool in_string = false;

    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];

        if (c == '"') {
            in_string = !in_string;
        } else if (in_string) {
            i += c == '\\';
        } else {
            size.containers += c == '{' || c == '[';
            size.values += c == '{' || c == '[' || c == ',';
        }
    }
    return size;
}

static json_t *number_of(const char *text) {
    long long v;
    char *end;

    errno = 0;
    v = strtoll(text, &end, 10);
    /* strtoll() would also accept leading spaces and a plus sign. */
    if (errno != 0 || *end != '\0' || (text[0] != '-' && (text[0] < '0' || text[0] > '9')))
        return json_string(text);
    return json_integer(v);
}

json_t *json_of_text(const ProtobufCFieldDescriptor *f, const char *text) {
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_UINT64:
        return number_of(text);
    case PROTOBUF_C_TYPE_BOOL:
        if (strcmp(text, "false") == 0)
            return json_false();
        /* A parameter without a value, as in "?follow", means true. */
        return strcmp(text, "true") == 0 || text[0] == '\0' ? json_true() : json_string(text);
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_FLOAT:
    case PROTOBUF_C_TYPE_DOUBLE:
    case PROTOBUF_C_TYPE_ENUM:
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_BYTES:
    case PROTOBUF_C_TYPE_MESSAGE:
        break;
    }
    return json_string(text);
}
