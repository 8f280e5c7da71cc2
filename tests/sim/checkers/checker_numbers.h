/* Checks that job ids and fencing tokens are never reused. See checker_numbers.c.
 * Single-threaded. */
#pragma once

#include "sim/sim_internal.h"

/* Records the job id and the token of a job transition as used. */
void checker_numbers_given(struct world *w, const struct replica_event *e);
/* Notes that all nodes now belong to a cluster restored from a backup. */
void checker_numbers_begin(struct world *w);
/* Checks the new transitions of a restored cluster. Call this after each event-loop iteration of
 * @n. */
void checker_numbers(struct world *w, struct sim_node *n);
