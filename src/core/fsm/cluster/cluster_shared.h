/* The functions of cluster/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- nodes.c -------------------- */

struct fsm_node *nodes_find(const struct fsm *f, uint64_t id);
/* Writes the record of @n and reports the change in the apply output. */
int nodes_put(struct fsm *f, const struct fsm_node *n) _must_check_;
