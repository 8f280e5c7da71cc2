#include "lib/codec/pack.h"

struct bytes *pack_bytes(const ProtobufCMessage *m) {
    struct bytes *b = bytes_new(protobuf_c_message_get_packed_size(m));

    if (b)
        (void) protobuf_c_message_pack(m, b->data);
    return b;
}

struct slice pack_slice(const ProtobufCMessage *m, struct arena *arena) {
    uint8_t *data = arena_alloc(arena, protobuf_c_message_get_packed_size(m));

    return slice_of(data, data ? protobuf_c_message_pack(m, data) : 0);
}

int pack_buf(const ProtobufCMessage *m, struct buf *b) {
    const size_t len = protobuf_c_message_get_packed_size(m);
    int r;

    buf_clear(b);
    r = buf_reserve(b, len);
    if (r < 0)
        return r;
    b->len = protobuf_c_message_pack(m, b->data);
    ASSERT(b->len == len);
    return 0;
}
