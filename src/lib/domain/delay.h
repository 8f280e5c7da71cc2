/* By how much the runs of a schedule start after their ticks: a share of its spread that is fixed
 * for its name, and one of its jitter that differs from tick to tick. The same on every node, for
 * ever: the leader waits by it, and the state machine judges by it what was promised. Pure. */
#pragma once

#include "base/bytes.h"

uint64_t delay_name_hash(struct slice name);
/* 0 <= result < spread + jitter, or 0. */
int64_t delay_ms(int64_t spread_ms, int64_t jitter_ms, uint64_t name_hash, int64_t tick_s);
