/* Checks for HTTP requests in which an omitted field would select a wider action (ADR-0147).
 *
 * Protobuf does not distinguish an omitted field from its default, so these checks apply only to
 * HTTP. A null counts as omitted. Private to api/. Thread: the event loop. */
#pragma once

#include "server/api/api_call.h"

#include "chronos/v1/queue_service.pb-c.h"

/* Returns true if @call came over HTTP, and its @request omits the field @name. */
bool omitted_field(const struct api_call *call, const ProtobufCMessage *request, const char *name);
/* Returns the name of a setting that is set in @stored and that the SetQueueRequest of @call omits
 * over HTTP. Returns NULL if there is none. */
const char *omitted_setting(const struct api_call *call, const Chronos__V1__QueueSettings *stored);
/* Checks a request that applies either to the object that its @field names, or to all objects.
 * @value and @all are the values of @field and of the field "all". Returns false if the call has
 * failed. */
bool omitted_check_target(struct api_call *call, const char *field, const char *value,
                          bool all) _must_check_;
