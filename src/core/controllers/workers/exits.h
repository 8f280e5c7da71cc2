/* Polling workers whose processes are known to have exited (ADR-0066). Thread: the loop. */
#pragma once

#include "core/node/replica.h"

/* Notes that a worker's process has exited, on any node. Its attempts are then lost with its lease.
 * If the worker is unknown, or memory is exhausted, nothing is noted, and they are lost later. */
void exits_add(struct replica *r, const char *worker_id, uint64_t incarnation);
/* Returns true if this node knows that the process has exited. */
bool exits_has(const struct replica *r, const char *worker_id, uint64_t incarnation);
