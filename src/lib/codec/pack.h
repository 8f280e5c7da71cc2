/* Encodes protobuf-c messages into this project's kinds of memory. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"

/* Returns a new buffer with the encoding of @m, or NULL if out of memory. */
struct bytes *pack_bytes(const ProtobufCMessage *m) _must_check_;
/* Returns the encoding of @m in @arena. Its data is NULL if the arena is full. */
struct slice pack_slice(const ProtobufCMessage *m, struct arena *arena) _must_check_;
/* Replaces the content of @b with the encoding of @m. Returns 0, -ENOMEM or ERR_LIMIT. */
int pack_buf(const ProtobufCMessage *m, struct buf *b) _must_check_;

/* Returns @s as the value of a field. The cast is safe in a message that is only encoded. */
static inline ProtobufCBinaryData pack_binary(struct slice s) {
    return (ProtobufCBinaryData){.len = s.len, .data = (uint8_t *) (uintptr_t) s.data};
}
