/* Writes a protobuf message as compact JSON, using its descriptor. json_read.h is the inverse.
 *
 * Fields and enum values have their names from the schema, maps are objects, and bytes are base64.
 * Every scalar is present, but of a oneof only the member that is set. Integers are numbers, except
 * that a value above INT64_MAX is a string. A @json field appears as its value, or as null if it is
 * empty. "output_tail" is followed by "output_text". Pure. Thread: any. */
#pragma once

#include "base/buf.h"

#include <protobuf-c/protobuf-c.h>

/* These functions append to @out, and return 0, -ENOMEM or ERR_LIMIT. */
int json_write_message(struct buf *out, const ProtobufCMessage *m) _must_check_;

/* Writes @text as a string. Invalid UTF-8 becomes U+FFFD, and NUL becomes U+2400. */
int json_write_string(struct buf *out, struct slice text) _must_check_;

/* Like json_write_message(), but hides each @json value from a parser that would round its numbers.
 * The value becomes a string that consists of a NUL and the base64 form of its text. No other
 * string contains a NUL. */
#define JSON_WRAPPED_PREFIX "\"\\u0000"
int json_write_wrapped(struct buf *out, const ProtobufCMessage *m) _must_check_;

/* Like json_write_message(), for a message whose @json fields come from the replicated state and
 * are therefore valid. If @minimal is true, it omits empty strings and lists, zeros and false. It
 * then also starts a new line before each message in a list of @m, and before the end of that list.
 */
int json_write_trusted(struct buf *out, const ProtobufCMessage *m, bool minimal) _must_check_;
