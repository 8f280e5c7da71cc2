/* The recent backlog of each queue: the highest number of ready jobs in each interval of the queue
 * history. Thread: the loop. */
#pragma once

#include "core/controllers/queues/history.h"

/* Returns the backlog of the queue of @row in the interval of @p that contains @at_ms, or -1 if
 * this node has no sample from that interval. */
int32_t backlog_history_at(const struct history_row *row, const struct history_period *p,
                           int64_t at_ms);
