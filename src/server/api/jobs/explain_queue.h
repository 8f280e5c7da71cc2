/* What of its queue keeps a job waiting, and what would help: a part of Explain's line.
 * Thread: the loop's. */
#pragma once

#include "core/fsm/fsm.h"

#define EXPLAIN_QUEUE_BYTES_MAX 700

/* False: nothing does. */
bool explain_queue(const struct fsm *f, const struct fsm_job *j, int64_t now_ms,
                   char ret[EXPLAIN_QUEUE_BYTES_MAX]);
