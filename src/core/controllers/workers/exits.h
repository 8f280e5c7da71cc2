/* Polling workers whose processes are known to have exited (ADR-0066). Thread: the loop. */
#pragma once

#include "core/node/replica.h"

/* Notes that a worker's process has exited, on any node. Its attempts are then lost with its lease,
 * and it receives no jobs unless it polls again. If the worker is unknown, or memory is exhausted,
 * nothing is noted, and its attempts are lost later. */
void exits_add(struct replica *r, const char *worker_id, uint64_t incarnation);
/* Returns true if this node knows that the process has exited. */
bool exits_has(const struct replica *r, const char *worker_id, uint64_t incarnation);
/* Returns true if no leader has served since this node started. Any worker may then have exited
 * while no node was running. */
bool exits_may_be_missing(const struct replica *r);
