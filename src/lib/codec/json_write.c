#include "lib/codec/json_write.h"

#include "base/base64.h"
#include "base/utf8.h"
#include "lib/codec/json_schema.h"
#include "lib/codec/json_valid.h"

#include "chronos/generated/schema_limits.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

struct writer {
    struct buf *out;
    bool trusts; /* @json fields are known to be valid */
    bool minimal;
    unsigned depth; /* of messages */
    int error;      /* once it is set, the output is meaningless */
};

/* Returns space for @len more bytes, or NULL after an error. */
static inline uint8_t *reserve(struct writer *w, size_t len) {
    if (w->error == 0 && w->out->cap - w->out->len < len)
        w->error = buf_reserve(w->out, len);
    /* NOLINTNEXTLINE(clang-analyzer-core.NullPointerArithm): a buffer with capacity has data. */
    return w->error == 0 ? w->out->data + w->out->len : NULL;
}

static inline void put(struct writer *w, const void *data, size_t len) {
    uint8_t *p = len > 0 ? reserve(w, len) : NULL;

    if (!p)
        return;
    memcpy(p, data, len);
    w->out->len += len;
}

static inline void put_text(struct writer *w, const char *text) {
    put(w, text, strlen(text));
}

/* ---- scalars --------------------------------------------------------------------------------- */

/* Writes the replacement for a byte that cannot appear in a string. */
static void put_escaped(struct writer *w, uint8_t c) {
    static const char plain[] = "\"\\\b\f\n\r\t";
    const char *known = strchr(plain, c);
    char text[8];

    if (c == 0 || c >= 0x80) {
        put_text(w, c == 0 ? "\xe2\x90\x80" : "\xef\xbf\xbd");
    } else if (known) {
        put(w, (const char[]){'\\', "\"\\bfnrt"[known - plain]}, 2);
    } else {
        (void) snprintf(text, sizeof(text), "\\u%04X", c);
        put_text(w, text);
    }
}

static void put_string(struct writer *w, struct slice s) {
    size_t from = 0;

    put_text(w, "\"");
    for (size_t i = 0, n; i < s.len; i += n) {
        uint8_t c = s.data[i];

        n = c < 0x80 ? c >= ' ' && c != '"' && c != '\\' : utf8_decode(s.data + i, s.len - i, NULL);
        if (n > 0)
            continue;
        put(w, s.data + from, i - from);
        put_escaped(w, c);
        from = ++i;
    }
    if (from < s.len)
        put(w, s.data + from, s.len - from);
    put_text(w, "\"");
}

static void put_base64(struct writer *w, struct slice s) {
    uint8_t *p;

    put_text(w, "\"");
    p = reserve(w, BASE64_BYTES(s.len));
    if (p)
        w->out->len += base64_encode(s.data, s.len, (char *) p);
    put_text(w, "\"");
}

/* A node stores only valid text. If another source supplies invalid text, it is written as a
 * string, so that the output is always valid. */
static void put_embedded(struct writer *w, struct slice s) {
    uint8_t stack[JSON_DEPTH_MAX / 8 + 1] = {0}; /* a job's inputs are deeper than its results */
    uint8_t *p;

    if (s.len == 0) {
        put_text(w, "null");
    } else if (!w->trusts && json_problem_deep(s, stack, sizeof(stack), NULL)) {
        put_string(w, s);
    } else if (w->trusts && !memchr(s.data, '\n', s.len)) { /* a node compacts what it stores */
        put(w, s.data, s.len);
    } else {
        p = reserve(w, s.len);
        w->out->len += p ? json_compact(s, p) : 0;
    }
}

static void put_digits(struct writer *w, uint64_t v) {
    char text[20], *p = text + sizeof(text);

    do
        *--p = (char) ('0' + v % 10);
    while ((v /= 10) > 0);
    put(w, p, (size_t) (text + sizeof(text) - p));
}

static void put_signed(struct writer *w, int64_t v) {
    put(w, "-", v < 0);
    put_digits(w, v < 0 ? 0 - (uint64_t) v : (uint64_t) v);
}

static void put_unsigned(struct writer *w, uint64_t v) {
    put(w, "\"", v > INT64_MAX);
    put_digits(w, v);
    put(w, "\"", v > INT64_MAX);
}

static void put_real(struct writer *w, double v) {
    char text[32];

    (void) snprintf(text, sizeof(text), "%.17g", v);
    put_text(w, isfinite(v) ? text : "null");
    if (isfinite(v) && !strpbrk(text, ".e"))
        put_text(w, ".0");
}

static void put_enum(struct writer *w, const ProtobufCFieldDescriptor *f, int number) {
    const ProtobufCEnumValue *v = protobuf_c_enum_descriptor_get_value(f->descriptor, number);

    if (!v) {
        put_signed(w, number);
        return;
    }
    put_text(w, "\"");
    put_text(w, v->name);
    put_text(w, "\"");
}

/* ---- messages -------------------------------------------------------------------------------- */

static void put_message(struct writer *w, const ProtobufCMessage *m);

static struct slice string_at(const void *at) {
    const char *s = *(char *const *) at;

    return slice_of(s, s ? strlen(s) : 0);
}

static struct slice bytes_at(const void *at) {
    const ProtobufCBinaryData *d = at;

    return slice_of(d->data, d->len);
}

/* Writes the value at @at, and returns its size in memory. */
static size_t put_value(struct writer *w, const ProtobufCFieldDescriptor *f, const void *at) {
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
        put_signed(w, *(const int32_t *) at);
        return sizeof(int32_t);
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
        put_signed(w, *(const int64_t *) at);
        return sizeof(int64_t);
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_FIXED32:
        put_digits(w, *(const uint32_t *) at);
        return sizeof(uint32_t);
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
        put_unsigned(w, *(const uint64_t *) at);
        return sizeof(uint64_t);
    case PROTOBUF_C_TYPE_FLOAT:
        put_real(w, (double) *(const float *) at);
        return sizeof(float);
    case PROTOBUF_C_TYPE_DOUBLE:
        put_real(w, *(const double *) at);
        return sizeof(double);
    case PROTOBUF_C_TYPE_BOOL:
        put_text(w, *(const protobuf_c_boolean *) at ? "true" : "false");
        return sizeof(protobuf_c_boolean);
    case PROTOBUF_C_TYPE_ENUM:
        put_enum(w, f, *(const int *) at);
        return sizeof(int);
    case PROTOBUF_C_TYPE_STRING:
        if (json_is_embedded(f))
            put_embedded(w, string_at(at));
        else
            put_string(w, string_at(at));
        return sizeof(char *);
    case PROTOBUF_C_TYPE_BYTES:
        put_base64(w, bytes_at(at));
        return sizeof(ProtobufCBinaryData);
    case PROTOBUF_C_TYPE_MESSAGE:
        put_message(w, *(ProtobufCMessage *const *) at);
        return sizeof(void *);
    }
    return 0;
}

static void put_map(struct writer *w, const ProtobufCMessageDescriptor *d,
                    const ProtobufCMessage *const *entries, size_t count) {
    put_text(w, "{");
    for (size_t i = 0; i < count; i++) {
        const char *entry = (const char *) entries[i];

        put(w, ",", i > 0);
        put_string(w, string_at(entry + d->fields[0].offset));
        put_text(w, ":");
        (void) put_value(w, &d->fields[1], entry + d->fields[1].offset);
    }
    put_text(w, "}");
}

static void put_repeated(struct writer *w, const ProtobufCFieldDescriptor *f, const void *items,
                         size_t count) {
    bool has_lines = w->minimal && w->depth == 1 && f->type == PROTOBUF_C_TYPE_MESSAGE;
    const char *at = items;

    if (json_is_map(f)) {
        put_map(w, f->descriptor, items, count);
        return;
    }
    put_text(w, "[");
    for (size_t i = 0; i < count; i++) {
        put(w, ",", i > 0);
        put(w, "\n", has_lines);
        at += put_value(w, f, at);
    }
    put(w, "\n", has_lines);
    put_text(w, "]");
}

static void put_key(struct writer *w, const char *name, bool is_first) {
    size_t len = strlen(name);
    uint8_t *p = reserve(w, len + 4);

    if (!p)
        return;
    *p = ',';
    p += !is_first;
    *p++ = '"';
    p = mempcpy(p, name, len);
    *p++ = '"';
    *p++ = ':';
    w->out->len = (size_t) (p - w->out->data);
}

/* Returns true if a field that is not in a oneof is empty, zero or false. */
static bool is_default(const ProtobufCFieldDescriptor *f, const void *at, const void *quantifier) {
    if (f->label == PROTOBUF_C_LABEL_REPEATED)
        return *(const size_t *) quantifier == 0;
    if (f->type == PROTOBUF_C_TYPE_STRING)
        return !*(char *const *) at || **(char *const *) at == '\0';
    if (f->type == PROTOBUF_C_TYPE_INT64 || f->type == PROTOBUF_C_TYPE_UINT64)
        return *(const uint64_t *) at == 0;
    return (f->type == PROTOBUF_C_TYPE_INT32 || f->type == PROTOBUF_C_TYPE_UINT32 ||
            f->type == PROTOBUF_C_TYPE_BOOL) &&
           *(const uint32_t *) at == 0;
}

/* The recursion is bounded, because no message in the schemas contains itself. */
static void put_message(struct writer *w, const ProtobufCMessage *m) {
    const ProtobufCFieldDescriptor *f;
    bool is_first = true;

    ASSERT(m);
    w->depth++;
    put_text(w, "{");
    f = m->descriptor->fields;
    for (unsigned left = m->descriptor->n_fields; left > 0; left--, f++) {
        const void *at = (const char *) m + f->offset;
        const void *quantifier = (const char *) m + f->quantifier_offset;
        bool is_repeated = f->label == PROTOBUF_C_LABEL_REPEATED;

        if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF
                ? *(const uint32_t *) quantifier != f->id
                : (f->type == PROTOBUF_C_TYPE_MESSAGE && !is_repeated && !*(void *const *) at) ||
                      (w->minimal && is_default(f, at, quantifier)))
            continue;
        put_key(w, f->name, is_first);
        is_first = false;
        if (is_repeated)
            put_repeated(w, f, *(void *const *) at, *(const size_t *) quantifier);
        else if (json_is_retry_times(f) && *(const uint32_t *) at == 0)
            put_digits(w, SCHEMA_RETRY_TIMES_DEFAULT);
        else
            (void) put_value(w, f, at);
        if (f->type == PROTOBUF_C_TYPE_BYTES && strcmp(f->name, "output_tail") == 0 &&
            bytes_at(at).len > 0) {
            put_key(w, "output_text", false);
            put_string(w, bytes_at(at));
        }
    }
    put_text(w, "}");
    w->depth--;
}

int json_write_trusted(struct buf *out, const ProtobufCMessage *m, bool minimal) {
    struct writer w = {.out = out, .trusts = true, .minimal = minimal};

    put_message(&w, m);
    return w.error;
}

int json_write_message(struct buf *out, const ProtobufCMessage *m) {
    struct writer w = {.out = out};

    put_message(&w, m);
    return w.error;
}

static void put_member(struct writer *w, const struct json_member *m) {
    if (m->as == JSON_AS_NOTHING)
        return;
    put(w, ",", w->out->len > 0 && !strchr("{[", w->out->data[w->out->len - 1]));
    if (m->key) {
        put_string(w, slice_of_text(m->key));
        put_text(w, ":");
    }
    put(w, "[", m->as == JSON_AS_LIST);
    if (m->as == JSON_AS_STRING)
        put_string(w, m->text);
    else if (m->as == JSON_AS_NUMBER)
        put_signed(w, m->number);
    else if (m->as == JSON_AS_MESSAGE)
        put_message(w, m->message);
    else
        put(w, m->text.data, m->text.len);
    put(w, "]", m->as == JSON_AS_LIST);
}

int json_write_members(struct buf *out, const struct json_member *members, size_t count) {
    struct writer w = {.out = out};

    for (size_t i = 0; i < count; i++)
        put_member(&w, &members[i]);
    return w.error;
}

int json_write_object(struct buf *out, const struct json_member *members, size_t count) {
    int r = json_write_members(out, JSON_MEMBERS(AS_TEXT(NULL, "{")));

    r = r == 0 ? json_write_members(out, members, count) : r;
    return r == 0 ? buf_append_str(out, "}") : r;
}

int json_write_string(struct buf *out, struct slice text) {
    struct writer w = {.out = out};

    put_string(&w, text);
    return w.error;
}
