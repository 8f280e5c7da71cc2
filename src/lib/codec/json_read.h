/* Converts JSON to a serialized protobuf message, using the message's descriptor. It is the inverse
 * of json_from_message().
 *
 * The conversion is strict. Unknown fields, values of the wrong type or range, and two fields of
 * one oneof are rejected with the field's path. The result must still be validated like any client
 * request. Pure. Thread: any. */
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

/* Returns the field of @d that is called @name, as in the schema ("job_id") or in lowerCamelCase
 * ("jobId"). Returns NULL if there is none. */
const ProtobufCFieldDescriptor *json_field(const ProtobufCMessageDescriptor *d, const char *name);

/* Converts @j from protobuf's standard JSON in place: gives fields their names in the schema, and
 * removes those that are null. Leaves other errors for json_to_message() to report. Returns 0,
 * -ENOMEM, or ERR_PROTO with *reterr if a field appears under both of its names. */
int json_normalize(json_t *j, const ProtobufCMessageDescriptor *d,
                   struct errtext *reterr) _must_check_;

/* Appends the object @j to @out as a message of type @d. Returns 0, -ENOMEM, ERR_LIMIT, or
 * ERR_PROTO with a message such as "spec.env: must be an object" in *reterr. */
int json_to_message(const json_t *j, const ProtobufCMessageDescriptor *d, struct buf *out,
                    struct errtext *reterr) _must_check_;

/* Converts @text from a URL or header to a JSON value for @f, or for one element if @f is repeated.
 * @text must be UTF-8. Invalid text stays a string, so that json_to_message() rejects it. Returns a
 * new reference, or NULL if out of memory. */
json_t *json_of_text(const ProtobufCFieldDescriptor *f, const char *text) _must_check_;

/* Returns true if @f is a map<string, ...>, which JSON represents as an object. */
bool json_is_map(const ProtobufCFieldDescriptor *f);
