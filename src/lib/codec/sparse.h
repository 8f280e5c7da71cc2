/* Encodes protobuf-c messages in which most fields are unset, such as job specifications and log
 * commands. The results are those of protobuf_c_message_get_packed_size() and
 * protobuf_c_message_pack(), which make two function calls for each unset field.
 *
 * It supports proto3 with the types that the schemas use: not float, double, sint or fixed32.
 * Thread: any. */
#pragma once

#include "base/defs.h"

#include <protobuf-c/protobuf-c.h>

/* Returns the length of the encoding of @m. */
size_t sparse_size(const ProtobufCMessage *m);
/* Encodes @m at @out, which must have space for sparse_size() bytes. Returns that length. */
size_t sparse_pack(const ProtobufCMessage *m, uint8_t *out);
/* Encodes @m at @out without measuring it first, and returns the end of the output. Returns NULL if
 * the encoding exceeds @capacity bytes, and possibly if it comes within 15 bytes of that. */
uint8_t *sparse_try_pack(const ProtobufCMessage *m, uint8_t *out, size_t capacity);
