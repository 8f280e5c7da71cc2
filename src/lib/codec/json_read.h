/* JSON as the bytes of a protobuf message, by the message's descriptor: the other way of
 * json_from_message().
 *
 * What it is: strict. A field that the message does not have, a value of another type or out of
 * range, two of a choice, are refused with the path of the field and what would be right.
 * What it is not: it knows no method. The result is to be checked as any message of a client.
 * Pure. Thread: any. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

#include <jansson.h>
#include <protobuf-c/protobuf-c.h>

struct json_size {
    size_t containers; /* objects and arrays */
    size_t values;     /* of any type, containers included; an empty container counts twice */
};

/* Counts the values of a JSON text without parsing it or allocating memory. If @text is malformed,
 * the result is still an upper bound for the values that a parser creates before it fails. */
struct json_size json_measure(struct slice text);

/* Append @j, an object, to @out as a message of the type @d.
 * 0; ERR_PROTO: it is none, and @reterr is "spec.env: must be an object"; -ENOMEM, ERR_LIMIT. */
int json_to_message(const json_t *j, const ProtobufCMessageDescriptor *d, struct buf *out,
                    struct errtext *reterr) _must_check_;

/* The value that @text, from a URL or header, means for @f: an element's when @f is repeated. A new
 * reference. What means nothing stays text, for json_to_message() to refuse. NULL: no memory. */
json_t *json_of_text(const ProtobufCFieldDescriptor *f, const char *text) _must_check_;

/* map<string, ...>, which JSON has as an object. */
bool json_is_map(const ProtobufCFieldDescriptor *f);
