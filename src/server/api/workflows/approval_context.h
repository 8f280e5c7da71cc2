/* Finds the circumstances that bear on the decision about an approval step: an edit of its
 * workflow, the other steps of its run, and newer runs. Thread: the event loop. */
#pragma once

#include "server/api/api_impl.h"

#include "chronos/v1/schedule.pb-c.h"

/* Sets the warnings of @status, the message for the step @seq, as far as they are in the caller's
 * scope. Returns the number of jobs that it has read, or a negative error. */
int approval_context_add(struct api_call *call, uint64_t seq,
                         Chronos__V1__ApprovalStatus *status) _must_check_;
