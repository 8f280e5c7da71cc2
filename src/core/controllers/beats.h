/* Heartbeats of workers, on their way back. Thread: the loop's. */
#pragma once

#include "core/node/replica.h"

/* Leader: answer the beat @sequence of a worker whose stream ends at @node, once it is certain that
 * this node still leads. Nothing comes when it does not, or when the worker was lost meanwhile. */
void beats_take(struct replica *r, uint64_t node, const char *worker_id, uint64_t incarnation,
                uint64_t sequence, bool draining);
