/* How the fields of a protobuf message appear in JSON. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

#include <protobuf-c/protobuf-c.h>

/* Returns the field of @d that is called @name, as in the schema ("job_id") or in lowerCamelCase
 * ("jobId"). Returns NULL if there is none. */
const ProtobufCFieldDescriptor *json_field(const ProtobufCMessageDescriptor *d, struct slice name);

/* Returns true if @f is a map<string, ...>, which JSON represents as an object. */
bool json_is_map(const ProtobufCFieldDescriptor *f);

/* Returns true if @f is annotated with @json: a string of JSON text that appears as its value. */
bool json_is_embedded(const ProtobufCFieldDescriptor *f);

/* Returns true if @f is Retry.times. Its 0 selects the default in protobuf, but means 0 in JSON. */
bool json_is_retry_times(const ProtobufCFieldDescriptor *f);
