#include "lib/codec/json.h"

#include "base/base64.h"
#include "base/buf.h"
#include "base/utf8.h"
#include "lib/codec/json_read.h"

#include <errno.h>
#include <string.h>

/* Our schemas nest Job -> JobSpec -> Command; deeper than this is a schema that needs thought. */
#define JSON_DEPTH_MAX 8

static json_t *base64(const ProtobufCBinaryData *d) {
    _cleanup_(freep) char *text = malloc(BASE64_BYTES(d->len));

    return text ? json_stringn(text, base64_encode(d->data, d->len, text)) : NULL;
}

json_t *json_text(const uint8_t *data, size_t len) {
    _cleanup_(buf_done) struct buf b = {.max = SIZE_MAX / 2};
    size_t copied = 0;
    int r = 0;

    for (size_t i = 0; r == 0 && i < len;) {
        size_t n = data[i] == 0 ? 0 : utf8_decode(data + i, len - i, NULL);

        if (n > 0) {
            i += n;
            continue;
        }
        r = buf_append(&b, data + copied, i - copied);
        if (r == 0)
            r = buf_append_str(&b, data[i] == 0 ? "\xe2\x90\x80" : "\xef\xbf\xbd");
        copied = ++i;
    }
    if (r == 0 && copied == 0)
        return json_stringn_nocheck(len > 0 ? (const char *) data : "", len);
    if (r == 0)
        r = buf_append(&b, data + copied, len - copied);
    return r == 0 ? json_stringn_nocheck((const char *) b.data, b.len) : NULL;
}

static json_t *from_message(const ProtobufCMessage *m, int depth);

static json_t *unsigned_value(uint64_t v) {
    char text[32];

    if (v <= INT64_MAX)
        return json_integer((json_int_t) v);
    (void) snprintf(text, sizeof(text), "%llu", (unsigned long long) v);
    return json_string(text);
}

static json_t *enum_value(const ProtobufCFieldDescriptor *f, const void *at) {
    int number = *(const int *) at;
    const ProtobufCEnumValue *v = protobuf_c_enum_descriptor_get_value(f->descriptor, number);

    return v ? json_string(v->name) : json_integer(number);
}

static json_t *string_value(const void *at) {
    const char *s = *(char *const *) at;

    if (!s)
        s = "";
    return json_text((const uint8_t *) s, strlen(s));
}

static json_t *value_of(const ProtobufCFieldDescriptor *f, const void *at, int depth) {
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
        return json_integer(*(const int32_t *) at);
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
        return json_integer(*(const int64_t *) at);
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_FIXED32:
        return json_integer(*(const uint32_t *) at);
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
        return unsigned_value(*(const uint64_t *) at);
    case PROTOBUF_C_TYPE_FLOAT:
        return json_real((double) *(const float *) at);
    case PROTOBUF_C_TYPE_DOUBLE:
        return json_real(*(const double *) at);
    case PROTOBUF_C_TYPE_BOOL:
        return json_boolean(*(const protobuf_c_boolean *) at);
    case PROTOBUF_C_TYPE_ENUM:
        return enum_value(f, at);
    case PROTOBUF_C_TYPE_STRING:
        return string_value(at);
    case PROTOBUF_C_TYPE_BYTES:
        return base64(at);
    case PROTOBUF_C_TYPE_MESSAGE:
        return from_message(*(ProtobufCMessage *const *) at, depth + 1);
    }
    return NULL;
}

static size_t type_bytes(const ProtobufCFieldDescriptor *f) {
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FLOAT:
        return 4;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_DOUBLE:
        return 8;
    case PROTOBUF_C_TYPE_BOOL:
        return sizeof(protobuf_c_boolean);
    case PROTOBUF_C_TYPE_ENUM:
        return sizeof(int);
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_MESSAGE:
        return sizeof(void *);
    case PROTOBUF_C_TYPE_BYTES:
        return sizeof(ProtobufCBinaryData);
    }
    return 0;
}

static json_t *map_value(const ProtobufCFieldDescriptor *f, ProtobufCMessage *const *items,
                         size_t count, int depth) {
    const ProtobufCMessageDescriptor *d = f->descriptor;
    json_t *o = json_object();

    for (size_t i = 0; o && i < count; i++) {
        const char *entry = (const char *) items[i];
        /* As a value: a key that is no UTF-8 is no key of an object. */
        json_t *key = string_value(entry + d->fields[0].offset);
        json_t *v = value_of(&d->fields[1], entry + d->fields[1].offset, depth);
        bool set = key && json_object_set_new(o, json_string_value(key), v) == 0;

        if (!key)
            json_decref(v);
        json_decref(key);
        if (!set) {
            json_decref(o);
            return NULL;
        }
    }
    return o;
}

static json_t *repeated_value(const ProtobufCFieldDescriptor *f, const char *items, size_t count,
                              int depth) {
    json_t *a = json_array();

    for (size_t i = 0; a && i < count; i++) {
        if (json_array_append_new(a, value_of(f, items + i * type_bytes(f), depth)) != 0) {
            json_decref(a);
            return NULL;
        }
    }
    return a;
}

/* Left out: an unset sub-message and the members of a oneof that were not chosen. */
static bool is_present(const ProtobufCMessage *m, const ProtobufCFieldDescriptor *f) {
    const char *at = (const char *) m;

    if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)
        return *(const uint32_t *) (const void *) (at + f->quantifier_offset) == f->id;
    if (f->type == PROTOBUF_C_TYPE_MESSAGE && f->label != PROTOBUF_C_LABEL_REPEATED)
        return *(ProtobufCMessage *const *) (const void *) (at + f->offset) != NULL;
    return true;
}

static json_t *field_value(const ProtobufCMessage *m, const ProtobufCFieldDescriptor *f,
                           int depth) {
    const char *at = (const char *) m + f->offset;
    size_t count;
    const void *items;

    if (f->label != PROTOBUF_C_LABEL_REPEATED)
        return value_of(f, at, depth);
    count = *(const size_t *) (const void *) ((const char *) m + f->quantifier_offset);
    items = *(void *const *) (const void *) at;
    if (json_is_map(f))
        return map_value(f, items, count, depth);
    return repeated_value(f, items, count, depth);
}

/* The output of a job is bytes, and mostly text: "output_text" beside "output_tail". */
static int add_text(json_t *o, const ProtobufCMessage *m, const ProtobufCFieldDescriptor *f) {
    const ProtobufCBinaryData *d = (const void *) ((const char *) m + f->offset);

    if (f->type != PROTOBUF_C_TYPE_BYTES || strcmp(f->name, "output_tail") != 0 || d->len == 0)
        return 0;
    return json_object_set_new(o, "output_text", json_text(d->data, d->len));
}

/* Depth is the schema's, not the input's: no message of ours contains itself. */
static json_t *from_message(const ProtobufCMessage *m, int depth) {
    json_t *o = json_object();

    ASSERT(m);
    ASSERT(depth < JSON_DEPTH_MAX);
    for (unsigned i = 0; o && i < m->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &m->descriptor->fields[i];

        if (!is_present(m, f))
            continue;
        if (json_object_set_new(o, f->name, field_value(m, f, depth)) != 0 ||
            add_text(o, m, f) < 0) {
            json_decref(o);
            return NULL;
        }
    }
    return o;
}

json_t *json_from_message(const ProtobufCMessage *m) {
    return from_message(m, 0);
}

int json_print(const json_t *j, bool pretty, FILE *out) {
    _cleanup_(freep) char *text = j ? json_dumps(j, pretty ? JSON_INDENT(2) : JSON_COMPACT) : NULL;
    size_t len = text ? strlen(text) : 0, written = 0;

    if (!text)
        return -ENOMEM;
    /* Jansson escapes only the C0 controls, but a terminal also acts on the others. */
    for (size_t i = 0, n; i < len; i += n) {
        uint32_t code = 0;

        n = MAX(utf8_decode((const uint8_t *) text + i, len - i, &code), (size_t) 1);
        if (code < ' ' || !utf8_is_control(code))
            continue;
        if (fprintf(out, "%.*s\\u%04x", (int) (i - written), text + written, code) < 0)
            return -EIO;
        written = i + n;
    }
    if (fputs(text + written, out) == EOF)
        return -EIO;
    if (fputc('\n', out) == EOF || fflush(out) != 0)
        return -EIO;
    return 0;
}
