/* A planted nondeterminism, shared by the simulator and the unit tests of the node. */
#pragma once

#include "core/fsm/fsm.h"

/* Stores a record in @f that no log entry produced, as a nondeterministic apply would. States with
 * the same @variant remain equal to each other. The record describes a removed node that never
 * existed, so it changes the digest but no decision about a job, and the other checkers still hold.
 * Returns 0 or -ENOMEM. */
int divergence_plant(struct fsm *f, unsigned variant) _must_check_;
/* Returns true if @f contains a planted record. */
bool divergence_is_planted(const struct fsm *f);
