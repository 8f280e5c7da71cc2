/* Encodes field errors as google.rpc.Status, which gRPC libraries expose to their callers.
 *
 * An INVALID_ARGUMENT message starts with the invalid field, as in "spec.env[\"A\"]: is too long".
 * Such a message is converted to a google.rpc.BadRequest. Other messages have no details.
 *
 * Source: github.com/googleapis/googleapis, google/rpc/status.proto and error_details.proto.
 *
 * Pure. Thread: any. */
#pragma once

#include "base/defs.h"

#define ERROR_DETAILS_KEY "grpc-status-details-bin"
/* Large enough for three copies of the longest error message, in base64. */
#define ERROR_DETAILS_BYTES_MAX 3000

/* Returns the length of the field path at the start of @text, or 0 if there is none. */
size_t error_details_field(const char *text);
/* Stores the value of the ERROR_DETAILS_KEY trailer in @ret, in base64. Returns false if @text
 * names no field or is too long. */
bool error_details_of(unsigned code, const char *text, char ret[ERROR_DETAILS_BYTES_MAX]);
