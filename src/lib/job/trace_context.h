/* Validates a W3C trace context (https://www.w3.org/TR/trace-context/). Pure. */
#pragma once

#include "base/bytes.h"

#define TRACE_PARENT_BYTES 55
#define TRACE_PARENT_BYTES_MAX 256 /* a later version may append fields */
#define TRACE_STATE_BYTES_MAX 512

struct trace_context {
    struct slice parent, state;
};

/* Returns the parts of a trace context that may be passed on. They borrow from the arguments. An
 * invalid @parent yields an empty context, and an invalid @state yields the parent alone. A long
 * @state loses whole members from its end. */
struct trace_context trace_context_accept(const char *parent, const char *state);
