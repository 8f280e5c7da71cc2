/* Computes how long after its tick a run starts. The delay is the sum of two parts: a fraction of
 * the schedule's spread, derived from the schedule's name, and a fraction of its jitter, derived
 * from the name and the tick.
 *
 * The result must be the same on every node and in every version: the leader waits for it, and the
 * state machine uses it to evaluate deadlines. Pure. */
#pragma once

#include "base/bytes.h"

uint64_t delay_name_hash(struct slice name);
/* Returns a delay in [0, spread + jitter), or 0 if both are 0. */
int64_t delay_ms(int64_t spread_ms, int64_t jitter_ms, uint64_t name_hash, int64_t tick_s);
