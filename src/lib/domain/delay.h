/* Computes how long after its tick a run starts. The delay is a share of the schedule's spread,
 * fixed by its name, plus a share of its jitter, which varies with the tick.
 *
 * The result must be the same on every node and in every version: the leader waits for it, and the
 * state machine uses it to evaluate deadlines. Pure. */
#pragma once

#include "base/bytes.h"

uint64_t delay_name_hash(struct slice name);
/* Returns a delay in [0, spread + jitter), or 0 if both are 0. */
int64_t delay_ms(int64_t spread_ms, int64_t jitter_ms, uint64_t name_hash, int64_t tick_s);
