/* Retries the jobs that depended on a run of a workflow. See retry.c. Thread: the event loop. */
#pragma once

#include "server/api/api_call.h"

/* Receives the outcome in the scratch arena, and responds to @call. */
typedef void retry_done_fn(struct api_call *call, const Chronos__V1__RetryJobsResponse *outcome);

/* Retries the jobs that were cancelled because the run @run, or a run that it repeats, did not
 * complete. The command at the log index @index has rerun @run, which is 0 to retry nothing. This
 * function uses call->data, and the request must have been kept. It calls @done unless the call
 * fails. */
void retry_after_rerun(struct api_call *call, uint64_t run, uint64_t index, retry_done_fn *done);
