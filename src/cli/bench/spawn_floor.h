/* What the kernel allows: a bare loop that starts /bin/true with posix_spawn and reaps it. */
#pragma once

#include "cli/bench/bench.h"

#define SPAWN_FLOOR_OPEN 96 /* processes that are not reaped yet */

/* Starts a second, over @ms. The loop of the benchmark stands still meanwhile. 0 or BENCH_FAILED.
 */
int spawn_floor_measure(uint64_t ms, double *ret_per_s) _must_check_;
