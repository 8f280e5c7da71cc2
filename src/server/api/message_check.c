#include "server/api/message_check.h"

#include "lib/codec/wire.h"
#include "base/utf8.h"
#include "server/api/plain_unpack.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

struct frame {
    const ProtobufCMessageDescriptor *desc;
    struct slice bytes;
    struct wire_reader reader;
    const ProtobufCFieldDescriptor *field; /* the one being looked at */
    const uint8_t *field_begin;
};

/* Returns the length of the character at @p, or 0 if it is invalid or NUL. */
static size_t utf8_sequence(const uint8_t *p, size_t left) {
    return p[0] < 0x80 ? (size_t) (p[0] != 0) : utf8_decode(p, left, NULL);
}

bool message_check_text(struct slice s) {
    return utf8_text_bytes(s) == s.len;
}

char *message_text(struct slice s, struct arena *arena) {
    static const char unknown[] = "\xef\xbf\xbd";
    char *text = arena_alloc(arena, s.len * strlen(unknown) + 1), *p = text;

    if (!text)
        return NULL;
    for (size_t i = 0; i < s.len;) {
        size_t n = utf8_sequence(s.data + i, s.len - i);

        memcpy(p, n > 0 ? (const char *) s.data + i : unknown, n > 0 ? n : strlen(unknown));
        p += n > 0 ? n : strlen(unknown);
        i += MAX(n, (size_t) 1);
    }
    *p = '\0';
    return text;
}

/* How often the frame's current field came before: its index when it is repeated. */
static size_t frame_index(const struct frame *f) {
    struct wire_reader r = wire_reader_of(f->bytes);
    struct wire_field field;
    size_t n = 0;

    while (r.p < f->field_begin && wire_next(&r, &field) == 0) {
        if (field.number == f->field->id)
            n++;
    }
    return n;
}

static void describe(const struct frame *frames, size_t depth, const char *what,
                     struct errtext *reterr) {
    char path[256];
    size_t len = 0;

    path[0] = '\0';
    for (size_t i = 0; i < depth; i++) {
        const struct frame *f = &frames[i];
        int n;

        if (f->field->label == PROTOBUF_C_LABEL_REPEATED)
            n = snprintf(path + len, sizeof(path) - len, "%s%s[%zu]", i ? "." : "", f->field->name,
                         frame_index(f));
        else
            n = snprintf(path + len, sizeof(path) - len, "%s%s", i ? "." : "", f->field->name);
        if (n > 0)
            len = MIN(len + (size_t) n, sizeof(path) - 1);
    }
    errtext_set(reterr, "%s: %s", path, what);
}

static int malformed(const struct frame *f, struct slice message, struct errtext *reterr) {
    errtext_set(reterr, "malformed %s at byte %zu", f->desc->short_name,
                (size_t) (f->reader.p - message.data));
    return MESSAGE_CHECK_BAD;
}

static void frame_open(struct frame *f, const ProtobufCMessageDescriptor *d, struct slice bytes) {
    *f = (struct frame){.desc = d, .bytes = bytes, .reader = wire_reader_of(bytes)};
}

/* Visits every string of @message. If @writable is NULL, stops at the first invalid one. Otherwise
 * @writable is the same memory as @message, and invalid strings are repaired in it. */
static int walk(const ProtobufCMessageDescriptor *d, struct slice message, uint8_t *writable,
                struct errtext *reterr) {
    struct frame frames[MESSAGE_CHECK_DEPTH_MAX];
    size_t depth = 1;

    ASSERT(d);
    if (message.len == 0)
        return 0;
    frame_open(&frames[0], d, message);
    while (depth > 0) {
        struct frame *f = &frames[depth - 1];
        struct wire_field field;
        int r;

        f->field_begin = f->reader.p;
        r = wire_next(&f->reader, &field);
        if (r < 0)
            return malformed(f, message, reterr);
        if (r == WIRE_END) {
            depth--;
            continue;
        }
        if (field.type != WIRE_LEN)
            continue;
        f->field = protobuf_c_message_descriptor_get_field(f->desc, field.number);
        if (!f->field)
            continue;
        if (f->field->type == PROTOBUF_C_TYPE_STRING && writable) {
            utf8_repair(writable + (field.bytes.data - message.data), field.bytes.len);
        } else if (f->field->type == PROTOBUF_C_TYPE_STRING && !message_check_text(field.bytes)) {
            describe(frames, depth, "must be UTF-8 text without NUL", reterr);
            return MESSAGE_CHECK_BAD;
        }
        if (f->field->type != PROTOBUF_C_TYPE_MESSAGE)
            continue;
        if (depth == MESSAGE_CHECK_DEPTH_MAX) {
            describe(frames, depth, "nested too deeply", reterr);
            return MESSAGE_CHECK_BAD;
        }
        frame_open(&frames[depth++], f->field->descriptor, field.bytes);
    }
    return 0;
}

int message_check(const ProtobufCMessageDescriptor *d, struct slice message,
                  struct errtext *reterr) {
    return walk(d, message, NULL, reterr);
}

struct bytes *message_repair(const ProtobufCMessageDescriptor *d, struct bytes *message) {
    struct bytes *copy;

    if (message_check(d, bytes_slice(message), NULL) == 0)
        return bytes_ref(message);
    copy = bytes_copy(message->data, message->len);
    if (copy)
        (void) walk(d, bytes_slice(copy), copy->data, NULL);
    return copy;
}

int message_unpack(const ProtobufCMessageDescriptor *d, struct slice message, struct arena *arena,
                   ProtobufCMessage **ret, struct errtext *reterr) {
    ProtobufCMessage *m = NULL;

    /* A failed attempt must not take capacity from protobuf-c, so it needs an empty arena. */
    if (arena->used_bytes == 0 && !(m = plain_unpack(d, message, arena)))
        arena_clear(arena);
    if (!m && message_check(d, message, reterr) != 0)
        return MESSAGE_CHECK_BAD;
    if (!m)
        m = protobuf_c_message_unpack(d, arena_pb(arena), message.len, message.data);
    if (!m) {
        errtext_set(reterr, "the request is not a valid %s", d->name);
        return MESSAGE_UNPACK_FAILED;
    }
    *ret = m;
    return 0;
}
