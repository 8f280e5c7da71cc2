#include "server/api/plain_unpack.h"

#include "lib/codec/wire.h"
#include "server/api/message_check.h"

#include <string.h>

#define HEAD_BYTES_MAX 6 /* with a longer tag and length, protobuf-c may reject a field */

static void *unpack(const ProtobufCMessageDescriptor *d, struct slice message, struct arena *arena,
                    unsigned depth);

/* Adds an element to a list of pointers, and returns its address, or NULL if the arena is full. The
 * capacity of a list is its length, rounded up to a power of two. */
static void *append(void ***list, size_t *count, struct arena *arena) {
    if ((*count & (*count - 1)) == 0) {
        void **larger = arena_alloc(arena, MAX(2 * *count, (size_t) 1) * sizeof(void *));

        if (!larger)
            return NULL;
        *list = *count > 0 ? memcpy(larger, *list, *count * sizeof(void *)) : larger;
    }
    (*list)[*count] = NULL;
    return &(*list)[(*count)++];
}

/* Returns the address for the next value of @f in @m, or NULL if that value would not be plain. */
static void *place_of(void *m, const ProtobufCFieldDescriptor *f, struct arena *arena) {
    void *at = (char *) m + f->offset, *quantifier = (char *) m + f->quantifier_offset;

    if (f->label == PROTOBUF_C_LABEL_REPEATED)
        return f->type == PROTOBUF_C_TYPE_STRING || f->type == PROTOBUF_C_TYPE_MESSAGE
                   ? append(at, quantifier, arena)
                   : NULL;
    if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) {
        if (*(uint32_t *) quantifier != 0)
            return NULL;
        *(uint32_t *) quantifier = f->id;
    }
    return at;
}

/* This function and the next store a value at @at, and return false if it is not plain. */
static bool store_number(ProtobufCType type, uint64_t value, void *at) {
    if (type == PROTOBUF_C_TYPE_INT64 || type == PROTOBUF_C_TYPE_UINT64)
        *(uint64_t *) at = value;
    else if (type == PROTOBUF_C_TYPE_INT32 || type == PROTOBUF_C_TYPE_UINT32 ||
             type == PROTOBUF_C_TYPE_ENUM)
        *(uint32_t *) at = (uint32_t) value;
    else if (type == PROTOBUF_C_TYPE_BOOL)
        *(protobuf_c_boolean *) at = value != 0;
    else
        return false;
    return true;
}

static bool store_bytes(const ProtobufCFieldDescriptor *f, struct slice value, void *at,
                        struct arena *arena, unsigned depth) {
    void **pointer = at;

    if (f->type == PROTOBUF_C_TYPE_MESSAGE && !*pointer && depth < MESSAGE_CHECK_DEPTH_MAX) {
        *pointer = unpack(f->descriptor, value, arena, depth + 1);
        return *pointer != NULL;
    }
    if (f->type == PROTOBUF_C_TYPE_STRING && message_check_text(value)) {
        *pointer = arena_alloc(arena, value.len + 1);
        if (*pointer)
            *(char *) mempcpy(*pointer, value.data, value.len) = '\0';
        return *pointer != NULL;
    }
    if (f->type == PROTOBUF_C_TYPE_BYTES) {
        uint8_t *copy = value.len > 0 ? arena_memdup(arena, value.data, value.len) : NULL;

        *(ProtobufCBinaryData *) at = (ProtobufCBinaryData){.len = value.len, .data = copy};
        return copy || value.len == 0;
    }
    return false;
}

static void *unpack(const ProtobufCMessageDescriptor *d, struct slice message, struct arena *arena,
                    unsigned depth) {
    ProtobufCMessage *m = arena_alloc(arena, d->sizeof_message);
    struct wire_reader r = wire_reader_of(message);

    if (!m)
        return NULL;
    d->message_init(m);
    while (r.p != r.end) {
        const uint8_t *head = r.p;
        const ProtobufCFieldDescriptor *f;
        struct wire_field in;
        void *at;

        if (wire_next(&r, &in) != 0 || (head[0] & head[1]) >= 0x80) /* a tag of three bytes */
            return NULL;
        f = in.number <= d->n_fields && d->fields[in.number - 1].id == in.number
                ? &d->fields[in.number - 1]
                : protobuf_c_message_descriptor_get_field(d, in.number);
        at = f ? place_of(m, f, arena) : NULL;
        if (!at ||
            !(in.type == WIRE_LEN ? in.bytes.data - head <= HEAD_BYTES_MAX &&
                                        store_bytes(f, in.bytes, at, arena, depth)
                                  : in.type == WIRE_VARINT && store_number(f->type, in.value, at)))
            return NULL;
    }
    return m;
}

ProtobufCMessage *plain_unpack(const ProtobufCMessageDescriptor *d, struct slice message,
                               struct arena *arena) {
    return unpack(d, message, arena, 1);
}
