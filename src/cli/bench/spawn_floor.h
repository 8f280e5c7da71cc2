/* Measures how many processes the kernel can start per second, as a baseline for benchmarks. It
 * uses a bare loop that spawns and reaps /bin/true. */
#pragma once

#include "cli/bench/bench.h"

#define SPAWN_FLOOR_OPEN 96 /* maximum number of unreaped processes */

/* Measures process starts per second for @ms, during which the benchmark's event loop is blocked.
 * Returns 0 or BENCH_FAILED. */
int spawn_floor_measure(uint64_t ms, double *ret_per_s) _must_check_;
