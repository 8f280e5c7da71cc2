/* Numbers that are never given twice. See checker_numbers.c. Thread: one. */
#pragma once

#include "sim/sim_internal.h"

/* A transition of the cluster as it was from the beginning. */
void checker_numbers_given(struct world *w, const struct replica_event *e);
/* From now on all nodes are of a cluster that was made of a backup. */
void checker_numbers_begin(struct world *w);
/* The same for it, after each turn of @n. */
void checker_numbers(struct world *w, struct sim_node *n);
