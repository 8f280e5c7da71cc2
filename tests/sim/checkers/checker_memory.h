/* Runs the checks of a node's derived memory in the simulator: reopen.h and stale_controllers.h.
 * Thread: one. */
#pragma once

#include "sim/sim_internal.h"

/* Call this after each turn of a node. It runs a check only when one is due. */
void checker_memory(struct world *w, struct sim_node *n);
