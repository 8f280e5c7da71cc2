/* Checks that a node keeps nothing from the time when it was the leader.
 *
 * If a node is not the leader and none of its proposals or reads is outstanding, the state of each
 * controller must equal its initial state, except for the leading kept_bytes (see controller.h). A
 * new field, or a new controller, is therefore checked unless it is declared as kept. The simulator
 * and the world of the node tests both use this check. Thread: one. */
#pragma once

#include "core/node/replica.h"

/* Returns true, with a description, if @r has state that it should have reset. */
bool stale_controllers_found(struct replica *r, struct errtext *ret_why);
