/* Errors with fields as google.rpc.Status, which gRPC's libraries hand to their callers.
 *
 * The texts of INVALID_ARGUMENT begin with the field that is wrong: "spec.env[\"A\"]: is too long".
 * From that a google.rpc.BadRequest is made; other texts have no details.
 * Source: github.com/googleapis/googleapis, google/rpc/status.proto and error_details.proto.
 * Pure. Thread: any. */
#pragma once

#include "base/defs.h"

#define ERROR_DETAILS_KEY "grpc-status-details-bin"
/* Room for the longest text of an error, three times, in base64. */
#define ERROR_DETAILS_BYTES_MAX 3000

/* The length of the field that @text begins with; 0: with none. */
size_t error_details_field(const char *text);
/* The value of ERROR_DETAILS_KEY, as HTTP/2 carries it. False when @text names no field or is too
 * long. */
bool error_details_of(unsigned code, const char *text, char ret[ERROR_DETAILS_BYTES_MAX]);
