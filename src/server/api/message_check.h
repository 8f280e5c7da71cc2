/* What protobuf-c does not look at when it unpacks a message from outside.
 *
 * Its strings are C strings: a NUL byte inside one would silently cut it off, so that what is
 * validated is not what was sent; and it takes bytes that are not UTF-8, which proto3 forbids and
 * which clients in other languages refuse to read back. This walks the encoded message by its
 * descriptor before it is unpacked.
 * Pure, with bounded depth. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/bytes.h"
#include "base/err.h"

#include <protobuf-c/protobuf-c.h>

#define MESSAGE_CHECK_DEPTH_MAX 8 /* no request of the API is nested this deeply */

enum { MESSAGE_CHECK_BAD = 1, MESSAGE_UNPACK_FAILED };

/* 0; MESSAGE_CHECK_BAD with a sentence naming the field, or the offset of malformed bytes:
 * INVALID_ARGUMENT for the client. */
int message_check(const ProtobufCMessageDescriptor *d, struct slice message,
                  struct errtext *reterr) _must_check_;

/* Checks @message and unpacks it into @arena. Returns 0 or, with @reterr set, MESSAGE_CHECK_BAD or
 * MESSAGE_UNPACK_FAILED. The latter means that a field has the wrong wire type or that the arena is
 * full; protobuf-c does not report which. */
int message_unpack(const ProtobufCMessageDescriptor *d, struct slice message, struct arena *arena,
                   ProtobufCMessage **ret, struct errtext *reterr) _must_check_;

/* Returns a new reference to the response @message, or to a copy with "?" in place of the bytes of
 * its strings that are not UTF-8. Stored text can be truncated or come from a job or a certificate,
 * and most protobuf libraries reject the whole message for one such byte. Returns NULL if out of
 * memory. */
struct bytes *message_repair(const ProtobufCMessageDescriptor *d,
                             struct bytes *message) _must_check_;

/* @s as a string in @arena: what is no UTF-8, and NUL, as U+FFFD. NULL: memory is out. */
char *message_text(struct slice s, struct arena *arena) _must_check_;

/* True when @s is well-formed UTF-8 (RFC 3629: no surrogates, no overlong forms) without NUL. */
bool message_check_text(struct slice s);
