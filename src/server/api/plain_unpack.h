/* Checks and unpacks an ordinary request in one pass. message_check() and protobuf-c need three.
 *
 * A request is plain if it passes message_check(), and has no unknown field, no list of numbers, no
 * padded tag or length, and no second value for a message field or a oneof. Pure. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/bytes.h"

#include <protobuf-c/protobuf-c.h>

/* Returns the same message as protobuf_c_message_unpack(), in @arena. Returns NULL if @message is
 * not plain or the arena is full. */
ProtobufCMessage *plain_unpack(const ProtobufCMessageDescriptor *d, struct slice message,
                               struct arena *arena) _must_check_;
