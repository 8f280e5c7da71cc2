/* Describes the time range of a pause or a drain that a command has just ended.
 *
 * The state has the start of only some stops. The start of the others is read from the audit trail.
 * Thread: the event loop. */
#pragma once

#include "server/api/api_impl.h"

#include "chronos/v1/pause.pb-c.h"

/* Fills and returns @out, or returns NULL if the command @res has ended no stop. */
Chronos__V1__Stop *stop_describe(struct api_call *call, const struct replica_proposed *res,
                                 Chronos__V1__Stop *out);
